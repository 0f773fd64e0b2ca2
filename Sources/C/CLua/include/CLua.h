// A sandboxed Lua 5.1 interpreter with memory and time limits. Lua raises errors with
// longjmp, which must not cross Swift frames, so every function that can raise one is written in C.
#pragma once
#if !__has_include(<lua5.1/lua.h>) || !__has_include(<lua5.1/lua-cjson.h>)
#error "GrepvineScripting needs Lua 5.1 and lua-cjson: install liblua5.1-0-dev and lua-cjson-dev."
#endif
#include <lua5.1/lua.h>
#include <stddef.h>

/// Callback that executes one `redis.call`. It reads `count` strings from stack index 1 onwards and
/// pushes the result. A name that starts with a space denotes a library function, which may take
/// arguments of any type and push several results. Returns 1 if it pushed an error message,
/// otherwise 0.
typedef int (*grepvine_lua_call)(void *context, lua_State *state, int count);

/// Callback that counts work of about `steps` instructions. Returns 0 to stop the script.
typedef int (*grepvine_lua_meter)(void *context, int steps);

typedef struct grepvine_lua grepvine_lua;

/// Creates an interpreter with the table, string and math libraries and no I/O. Each run may use at
/// most `memory` bytes. `version` and `version_number` are the Redis
/// version that scripts see. Returns null if allocation fails.
grepvine_lua *grepvine_lua_open(
    size_t memory, const char *version, int version_number, grepvine_lua_call call,
    grepvine_lua_meter spend);
void grepvine_lua_close(grepvine_lua *lua);

/// Begins a run, whose callbacks receive `context`. The caller must not change the values that are
/// on the stack already.
lua_State *grepvine_lua_begin(grepvine_lua *lua, void *context);

/// Pushes the function of a script, which is compiled unless an earlier run has done so. Returns 1
/// if it pushed an error message instead, otherwise 0.
int grepvine_lua_load(grepvine_lua *lua, const char *text, size_t length);

/// Pops a script's function and the tables `KEYS` and `ARGV`, which were pushed in this order, runs
/// the script and pushes its result. Returns 1 if the result is an error, otherwise 0.
int grepvine_lua_run(grepvine_lua *lua);

/// Ends a run. Returns 1 if the interpreter may be used again; otherwise the caller must close it.
int grepvine_lua_end(grepvine_lua *lua);
