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
};

static inline grepvine_lua *owner(lua_State *state) {
    void *context;
    lua_getallocf(state, &context);
    return context;
}
