// A sandboxed Lua 5.1 interpreter with memory and instruction limits. Lua raises errors with
// longjmp, which must not cross Swift frames, so every function that can raise one is written in C.
#pragma once
#include <lua.h>
#include <stddef.h>

/// Callback that executes one `redis.call`. It reads `count` strings from stack index 1 onwards and
/// pushes the result. A name that starts with a space denotes a library function, which may take
/// arguments of any type and push several results. Returns 1 if it pushed an error message,
/// otherwise 0.
typedef int (*grepvine_lua_call)(void *context, lua_State *state, int count);

typedef struct grepvine_lua grepvine_lua;

/// Creates an interpreter with the table, string and math libraries and no I/O. A script may use at
/// most `memory` bytes and `steps` instructions. Returns null if allocation fails.
grepvine_lua *grepvine_lua_open(size_t memory, int steps, grepvine_lua_call call, void *context);
void grepvine_lua_close(grepvine_lua *lua);
lua_State *grepvine_lua_state(grepvine_lua *lua);

/// Runs a script and leaves its result on the stack. Returns 1 if the result is an error, otherwise
/// 0.
int grepvine_lua_run(grepvine_lua *lua, const char *text, size_t length);

/// Compiles a script without running it. On a syntax error, returns 1 and leaves the message on the
/// stack.
int grepvine_lua_check(grepvine_lua *lua, const char *text, size_t length);
