#pragma once
#include <lua5.1/lua.h>

// Replaces the standard functions that are unsafe for untrusted scripts in Lua 5.1.5.
void grepvine_lua_install_guards(lua_State *state);

// Replaces a function of the table on top of the stack by `check`, which gets it as upvalue 1.
void grepvine_lua_guard(lua_State *state, const char *name, lua_CFunction check);

// Counts work of about `steps` instructions, and raises an error if the script must stop.
void grepvine_lua_spend(lua_State *state, int steps);

// Continues in the guarded function, which must use no upvalues itself.
int grepvine_lua_proceed(lua_State *state);
