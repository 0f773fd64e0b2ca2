// Checks and replacements for standard Lua functions. The system's Lua lacks the patches that Redis
// and Valkey apply to their copies (docs/design/data-types.md).
#include "interpreter.h"
#include <lua5.1/lauxlib.h>
#include <lua5.1/lualib.h>
#include <math.h>
#include <stdint.h>
#include <sys/random.h>

int grepvine_lua_proceed(lua_State *state) {
    return lua_tocfunction(state, lua_upvalueindex(1))(state);
}

// Keeps the indexes of `unpack` small enough for its `int` arithmetic.
static int unpack(lua_State *state) {
    luaL_checktype(state, 1, LUA_TTABLE);
    lua_Number first = luaL_optnumber(state, 2, 1);
    lua_Number last = luaL_optnumber(state, 3, (lua_Number)lua_objlen(state, 1));
    if (!(fabs(first) < 1e9 && fabs(last) < 1e9))
        return luaL_error(state, "index of unpack is out of range");
    return grepvine_lua_proceed(state);
}

// Guards `string.rep`, so that the size of its result bounds its time.
static int repeat(lua_State *state) {
    size_t length;
    luaL_checklstring(state, 1, &length);
    luaL_checkinteger(state, 2);
    if (length > 0) return grepvine_lua_proceed(state);
    lua_settop(state, 1);
    return 1;
}

static int is_less(lua_State *state) {
    lua_pushboolean(state, lua_lessthan(state, 1, 2));
    return 1;
}

// Makes `table.sort` call a function for each comparison, so that the time limit applies.
static int sort(lua_State *state) {
    if (lua_isnoneornil(state, 2)) {
        lua_settop(state, 1);
        lua_pushcfunction(state, is_less);
    }
    return grepvine_lua_proceed(state);
}

// Bounds the work of `table.insert`, which cannot be interrupted.
static int insert(lua_State *state) {
    if (lua_gettop(state) == 3 && (double)lua_objlen(state, 1) - luaL_checkint(state, 2) > 1 << 22)
        return luaL_error(state, "position is out of range");
    return grepvine_lua_proceed(state);
}

// Bounds the work of `table.remove` likewise.
static int remove_element(lua_State *state) {
    if (lua_objlen(state, 1) > 1 << 22) return luaL_error(state, "table is too long");
    return grepvine_lua_proceed(state);
}

// Implements `xpcall`. The handler runs after the stack has unwound, so that the time limit
// always applies to it. Scripts have no `debug` library with which to see the difference.
static int xpcall(lua_State *state) {
    luaL_checkany(state, 2);
    lua_settop(state, 2);
    lua_insert(state, 1);
    int failed = lua_pcall(state, 0, LUA_MULTRET, 0);
    if (failed) {
        lua_pushvalue(state, 1);
        lua_insert(state, 2);
        // If the handler fails too, its error is the result.
        lua_pcall(state, 1, 1, 0);
    }
    luaL_checkstack(state, 1, "too many results");
    lua_pushboolean(state, !failed);
    lua_replace(state, 1);
    return lua_gettop(state);
}

static int randomseed(lua_State *state) {
    owner(state)->random = (uint64_t)luaL_checkinteger(state, 1);
    owner(state)->is_seeded = 1;
    return 0;
}

// Implements `math.random` with SplitMix64.
static int random_number(lua_State *state) {
    grepvine_lua *lua = owner(state);
    if (!lua->is_seeded && getentropy(&lua->random, sizeof lua->random) != 0)
        return luaL_error(state, "cannot seed the random number generator");
    lua->is_seeded = 1;
    uint64_t bits = lua->random += 0x9e3779b97f4a7c15;
    bits = (bits ^ bits >> 30) * 0xbf58476d1ce4e5b9;
    bits = (bits ^ bits >> 27) * 0x94d049bb133111eb;
    lua_Number fraction = (lua_Number)((bits ^ bits >> 31) >> 11) * 0x1p-53;
    int count = lua_gettop(state);
    if (count > 2) return luaL_error(state, "wrong number of arguments");
    if (count == 0) {
        lua_pushnumber(state, fraction);
        return 1;
    }
    lua_Number low = count == 2 ? (lua_Number)luaL_checkinteger(state, 1) : 1;
    lua_Number high = (lua_Number)luaL_checkinteger(state, count);
    luaL_argcheck(state, low <= high, count, "interval is empty");
    lua_pushnumber(state, low + floor(fraction * (high - low + 1)));
    return 1;
}

void grepvine_lua_guard(lua_State *state, const char *name, lua_CFunction check) {
    lua_getfield(state, -1, name);
    if (!lua_iscfunction(state, -1)) {
        // `string.gfind` is a compile-time option of Lua.
        lua_pop(state, 1);
        return;
    }
    lua_pushcclosure(state, check, 1);
    lua_setfield(state, -2, name);
}

void grepvine_lua_install_guards(lua_State *state) {
    lua_pushvalue(state, LUA_GLOBALSINDEX);
    grepvine_lua_guard(state, "unpack", unpack);
    grepvine_lua_guard(state, "xpcall", xpcall);

    lua_getglobal(state, LUA_STRLIBNAME);
    grepvine_lua_guard_patterns(state);
    grepvine_lua_guard(state, "rep", repeat);

    lua_getglobal(state, LUA_TABLIBNAME);
    grepvine_lua_guard(state, "sort", sort);
    grepvine_lua_guard(state, "insert", insert);
    grepvine_lua_guard(state, "remove", remove_element);

    lua_getglobal(state, LUA_MATHLIBNAME);
    grepvine_lua_guard(state, "random", random_number);
    grepvine_lua_guard(state, "randomseed", randomseed);
    lua_pop(state, 4);
}
