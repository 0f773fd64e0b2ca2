#pragma once
#include <lua.h>

// Registers the `bit` and `struct` libraries as globals.
void grepvine_lua_open_numbers(lua_State *state);
