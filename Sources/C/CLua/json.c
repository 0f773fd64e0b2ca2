// Guards that keep cjson from leaking. It holds buffers from malloc while it calls Lua, and frees
// them after its own errors, but not when Lua raises one for lack of memory.
#include "interpreter.h"
#include <lua5.1/lauxlib.h>
#include <stdlib.h>
#include <string.h>

struct json_input {
    // The bytes of a Lua string. Nothing but the decoder runs while they are erased.
    char *text;
    size_t length;
    // A copy of the bytes, once they are erased.
    char *saved;
};

// cjson cannot be interrupted, and its tables can be 30 times the size of their text. It reads the
// text in place, however, and takes a zero for the end.
void grepvine_lua_end_decoding(struct json_input *input) {
    if (input->saved || !(input->saved = malloc(input->length + 1))) return;
    memcpy(input->saved, input->text, input->length);
    memset(input->text, 0, input->length);
}

// Guards `cjson.decode`. The allocator refuses nothing meanwhile, but ends the decoding at the limit.
static int decode(lua_State *state) {
    luaL_argcheck(state, lua_gettop(state) == 1, 1, "expected 1 argument");
    struct json_input input = {0};
    input.text = (char *)luaL_checklstring(state, 1, &input.length);
    lua_pushvalue(state, lua_upvalueindex(1));
    lua_pushvalue(state, 1);
    grepvine_lua *lua = owner(state);
    lua->decoding = &input;
    int failed = lua_pcall(state, 1, 1, 0);
    lua->decoding = NULL;
    if (input.saved) {
        memcpy(input.text, input.saved, input.length);
        free(input.saved);
        // This is the error of any other allocation beyond the limit.
        lua_pushliteral(state, "not enough memory");
        return lua_error(state);
    }
    if (!failed) return 1;
    // cjson names the position of its caller, which is no longer the script.
    return luaL_error(state, "%s", lua_tostring(state, -1));
}

// Implements `cjson.encode_keep_buffer`. The interpreter always keeps the buffer, and so frees it.
static int keep_buffer(lua_State *state) {
    lua_pushboolean(state, 1);
    return 1;
}

void grepvine_lua_guard_json(lua_State *state) {
    grepvine_lua_guard(state, "decode", decode);
    grepvine_lua_guard(state, "encode_keep_buffer", keep_buffer);
}
