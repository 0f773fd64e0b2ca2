#pragma once
#include <lua5.1/lua.h>

// Guards the pattern functions of the string library, which is on top of the stack.
void grepvine_lua_guard_patterns(lua_State *state);
