#pragma once
#include <lua5.1/lua.h>

// Puts the globals, the libraries and the metatable of strings behind proxies, and leaves the real
// table of globals on the stack. Nothing may be added to the libraries afterwards.
void grepvine_lua_isolate(lua_State *state);

// Returns 1 if no script has stored anything in a proxy itself, as `table.insert` would.
int grepvine_lua_proxies_are_empty(lua_State *state);
