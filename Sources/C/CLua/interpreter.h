// The state of an interpreter, and the functions that the files of this module share.
#pragma once
#include "CLua.h"
#include <stdint.h>

struct grepvine_lua {
    lua_State *state;
    size_t used;
    // The limit in force: `ceiling` while a script is compiled or runs, and none while Swift code
    // calls Lua. `used` can therefore exceed it.
    size_t limit;
    // The bytes that a run may allocate, and their sum with the bytes in use when it began.
    size_t memory;
    size_t ceiling;
    grepvine_lua_meter spend;
    grepvine_lua_call call;
    void *context;
    // The state of `math.random`. Lua's own uses the C library's generator, which all scripts of
    // the process would share.
    uint64_t random;
    int is_seeded;
    int compiled_count;
    int proxy_count;
    // Whether a run has changed shared state or reached a limit, so that no other run may follow.
    int is_tainted;
    // The input of the running `cjson.decode`, or null.
    struct json_input *decoding;
};

static inline grepvine_lua *owner(lua_State *state) {
    void *context;
    lua_getallocf(state, &context);
    return context;
}

// Replaces the standard functions that are unsafe for untrusted scripts in Lua 5.1.5.
void grepvine_lua_install_guards(lua_State *state);

// Replaces a function of the table on top of the stack by `check`, which gets it as upvalue 1.
void grepvine_lua_guard(lua_State *state, const char *name, lua_CFunction check);

// Counts work of about `steps` instructions, and raises an error if the script must stop.
void grepvine_lua_spend(lua_State *state, int steps);

// Continues in the guarded function, which must use no upvalues itself.
int grepvine_lua_proceed(lua_State *state);

// Guards the pattern functions of the string library, which is on top of the stack.
void grepvine_lua_guard_patterns(lua_State *state);

// Puts the globals, the libraries and the metatable of strings behind proxies, and leaves the real
// table of globals on the stack. Nothing may be added to the libraries afterwards.
void grepvine_lua_isolate(lua_State *state);

// Returns 1 if no script has stored anything in a proxy itself, as `table.insert` would.
int grepvine_lua_proxies_are_empty(lua_State *state);

// Guards the decoder and the buffer of cjson, which is on top of the stack.
void grepvine_lua_guard_json(lua_State *state);

// Makes the running `cjson.decode` end at its next token.
void grepvine_lua_end_decoding(struct json_input *input);

// Registers the `bit` and `struct` libraries as globals.
void grepvine_lua_open_numbers(lua_State *state);
