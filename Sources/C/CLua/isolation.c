// Isolation of the runs that share an interpreter (docs/design/data-types.md). A script reaches
// each shared table only through a proxy: an empty table with a hidden metatable. A write takes
// effect, but taints the interpreter, which is then closed after the run.
//
// The registry maps each proxy to its table, and lists the proxies under the keys 1 to n.
#include "interpreter.h"
#include <lua5.1/lauxlib.h>
#include <lua5.1/lualib.h>

// Replaces argument 1 by its table if it is a proxy. Returns 1 if it was.
static int unwrap(lua_State *state) {
    if (!lua_getmetatable(state, 1)) return 0;
    lua_pushvalue(state, 1);
    lua_rawget(state, LUA_REGISTRYINDEX);
    int is_proxy = lua_istable(state, 1) && lua_istable(state, -1);
    if (is_proxy) lua_replace(state, 1);
    lua_pop(state, is_proxy ? 1 : 2);
    return is_proxy;
}

// The `__newindex` metamethod of a proxy.
static int assign(lua_State *state) {
    owner(state)->is_tainted = 1;
    unwrap(state);
    lua_settable(state, 1);
    return 0;
}

// Guards `rawset`.
static int write_raw(lua_State *state) {
    if (unwrap(state)) owner(state)->is_tainted = 1;
    return grepvine_lua_proceed(state);
}

// Guards `rawget` and `next`, which do not return their first argument.
static int read_raw(lua_State *state) {
    unwrap(state);
    return grepvine_lua_proceed(state);
}

// Implements `pairs` with the guarded `next`, which is upvalue 1.
static int pairs(lua_State *state) {
    luaL_checktype(state, 1, LUA_TTABLE);
    lua_pushvalue(state, lua_upvalueindex(1));
    lua_pushvalue(state, 1);
    lua_pushnil(state);
    return 3;
}

// Guards a function that changes the settings of cjson, which are not in any table.
static int configure(lua_State *state) {
    owner(state)->is_tainted = 1;
    lua_pushvalue(state, lua_upvalueindex(1));
    lua_insert(state, 1);
    lua_call(state, lua_gettop(state) - 1, LUA_MULTRET);
    return lua_gettop(state);
}

static void push_new_proxy(lua_State *state, int table) {
    lua_newtable(state);
    lua_createtable(state, 0, 3);
    lua_pushvalue(state, table);
    lua_setfield(state, -2, "__index");
    lua_pushcfunction(state, assign);
    lua_setfield(state, -2, "__newindex");
    lua_pushboolean(state, 0);
    lua_setfield(state, -2, "__metatable");
    lua_setmetatable(state, -2);
    lua_pushvalue(state, -1);
    lua_pushvalue(state, table);
    lua_rawset(state, LUA_REGISTRYINDEX);
    lua_pushvalue(state, -1);
    lua_rawseti(state, LUA_REGISTRYINDEX, ++owner(state)->proxy_count);
}

// Replaces the table on top of the stack, and all tables in it, by their proxies. The table at
// index `known` holds the proxies that exist already.
static void wrap(lua_State *state, int known) {
    luaL_checkstack(state, 8, "libraries are nested too deeply");
    int table = lua_gettop(state);
    lua_pushvalue(state, table);
    lua_rawget(state, known);
    if (lua_isnil(state, -1)) {
        lua_pop(state, 1);
        push_new_proxy(state, table);
        lua_pushvalue(state, table);
        lua_pushvalue(state, -2);
        lua_rawset(state, known);
        for (lua_pushnil(state); lua_next(state, table); lua_settop(state, table + 2)) {
            if (!lua_istable(state, -1)) continue;
            wrap(state, known);
            lua_pushvalue(state, -2);
            lua_insert(state, -2);
            lua_rawset(state, table);
        }
    }
    lua_replace(state, table);
}

static void guard_access(lua_State *state) {
    lua_pushvalue(state, LUA_GLOBALSINDEX);
    grepvine_lua_guard(state, "rawset", write_raw);
    grepvine_lua_guard(state, "rawget", read_raw);
    grepvine_lua_guard(state, "next", read_raw);
    lua_getfield(state, -1, "next");
    lua_pushcclosure(state, pairs, 1);
    lua_setfield(state, -2, "pairs");
    lua_getfield(state, -1, "cjson");
    static const char *const settings[] = {
        "encode_number_precision", "encode_invalid_numbers", "decode_invalid_numbers", NULL};
    for (const char *const *name = settings; *name; name++)
        grepvine_lua_guard(state, *name, configure);
    lua_pop(state, 2);
}

void grepvine_lua_isolate(lua_State *state) {
    guard_access(state);
    lua_pushvalue(state, LUA_GLOBALSINDEX);
    lua_newtable(state);
    int known = lua_gettop(state);
    lua_pushvalue(state, LUA_GLOBALSINDEX);
    wrap(state, known);
    lua_replace(state, LUA_GLOBALSINDEX);
    // `getmetatable` returns the field `__metatable` in place of the metatable of strings.
    lua_pushliteral(state, "");
    lua_getmetatable(state, -1);
    lua_pushvalue(state, -1);
    wrap(state, known);
    lua_setfield(state, -2, "__metatable");
    lua_settop(state, known - 1);
}

int grepvine_lua_proxies_are_empty(lua_State *state) {
    int top = lua_gettop(state);
    int is_empty = 1;
    for (int index = owner(state)->proxy_count; index > 0 && is_empty; index--) {
        lua_rawgeti(state, LUA_REGISTRYINDEX, index);
        lua_pushnil(state);
        is_empty = !lua_next(state, -2);
        lua_settop(state, top);
    }
    return is_empty;
}
