#pragma once
#include <lua5.1/lua.h>

// Registers the `bit` and `struct` libraries as globals.
void grepvine_lua_open_numbers(lua_State *state);
