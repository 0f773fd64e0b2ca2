#include "interpreter.h"
#include <lua5.1/lauxlib.h>
#include <lua5.1/lua-cjson.h>
#include <lua5.1/lualib.h>
#include <stdlib.h>
#include <time.h>

// The values that stay at the bottom of the main thread's stack, where no script can reach them:
// the real table of globals, and a table from the source of each script to its function.
enum { globals_index = 1, compiled_index = 2 };

// An interpreter that holds more than this after a run is closed, which bounds its compiled
// scripts and its garbage.
static const size_t max_retained_bytes = 8 << 20;
static const int max_compiled_count = 1024;

static void *allocate(void *context, void *old, size_t old_size, size_t size) {
    grepvine_lua *lua = context;
    if (size == 0) {
        free(old);
        lua->used -= old_size;
        return NULL;
    }
    size_t available = lua->used < lua->limit ? lua->limit - lua->used : 0;
    if (size > old_size && size - old_size > available) {
        lua->is_tainted = 1;
        if (!lua->decoding) return NULL;
        grepvine_lua_end_decoding(lua->decoding);
    }
    void *new = realloc(old, size);
    if (new) lua->used = lua->used - old_size + size;
    return new;
}

// The number of instructions between two checks. One of them can copy or compare megabytes.
static const int stride = 32;

// The hook for instructions and function calls.
static void check(lua_State *state, lua_Debug *debug) {
    grepvine_lua_spend(state, debug->event == LUA_HOOKCOUNT ? stride : 4);
}

// A script can catch the error with `pcall`, so the hook then raises it on every instruction until
// it reaches the top level.
void grepvine_lua_spend(lua_State *state, int steps) {
    grepvine_lua *lua = owner(state);
    if (lua->spend(lua->context, steps)) return;
    lua->is_tainted = 1;
    lua_sethook(state, check, LUA_MASKCOUNT | LUA_MASKCALL, 1);
    luaL_error(state, "ERR script was stopped");
}

// Passes the arguments on the stack to the Swift callback. Returns 1 if the callback pushed an
// error message.
static int invoke_host(lua_State *state) {
    grepvine_lua *lua = owner(state);
    luaL_checkstack(state, 64, "too many arguments");
    // An allocation failure must not unwind through Swift frames, so the memory limit is lifted
    // during the callback and checked afterwards.
    lua->limit = (size_t)-1;
    int failed = lua->call(lua->context, state, lua_gettop(state));
    int is_over_limit = lua->used > lua->ceiling;
    if (is_over_limit) {
        lua->is_tainted = 1;
        lua_settop(state, 0);
        lua_pushliteral(state, "ERR script exceeded the memory limit");
    }
    lua->limit = lua->ceiling;
    return is_over_limit ? lua_error(state) : failed;
}

static size_t measure_all(lua_State *state);

// Implements `redis.call`, which raises errors, and `redis.pcall`, which returns them as a table.
static int call(lua_State *state) {
    int count = lua_gettop(state);
    if (count == 0) return luaL_error(state, "ERR redis.call requires a command name");
    for (int index = 1; index <= count; index++) {
        if (!lua_isstring(state, index))
            return luaL_error(state, "ERR arguments of redis.call must be strings or numbers");
    }
    measure_all(state);
    if (!invoke_host(state)) return 1;
    if (lua_toboolean(state, lua_upvalueindex(1))) return lua_error(state);
    lua_createtable(state, 0, 1);
    lua_insert(state, -2);
    lua_setfield(state, -2, "err");
    return 1;
}

// Implements `redis.error_reply` and `redis.status_reply`, which return a table with one field.
static int reply(lua_State *state) {
    luaL_checkstring(state, 1);
    lua_createtable(state, 0, 1);
    lua_pushvalue(state, 1);
    lua_setfield(state, -2, lua_tostring(state, lua_upvalueindex(1)));
    return 1;
}

static int ignore(lua_State *state) {
    (void)state;
    return 0;
}

// Implements `redis.replicate_commands`. A script's effects are always replicated, never its text.
static int confirm(lua_State *state) {
    lua_pushboolean(state, 1);
    return 1;
}

// Subtracts the estimated encoded size of a value from `*left`, and raises an error if the value is
// too large or too deep. A table counts once per reference: tables can be shared or cyclic, and the
// encoders limit neither their time nor their output.
static void measure(lua_State *state, int index, size_t *left, int depth) {
    size_t size = lua_type(state, index) == LUA_TSTRING ? lua_objlen(state, index) + 8 : 32;
    if (size > *left || depth > 200) {
        luaL_error(state, "ERR value exceeds the size or nesting limit");
    }
    *left -= size;
    if (lua_type(state, index) != LUA_TTABLE) return;
    luaL_checkstack(state, 4, "value is nested too deeply");
    lua_pushnil(state);
    while (lua_next(state, index)) {
        int top = lua_gettop(state);
        measure(state, top - 1, left, depth + 1);
        measure(state, top, left, depth + 1);
        lua_settop(state, top - 1);
    }
}

// Returns the estimated encoded size of all arguments.
static size_t measure_all(lua_State *state) {
    size_t left = owner(state)->memory;
    for (int index = 1; index <= lua_gettop(state); index++) measure(state, index, &left, 0);
    return owner(state)->memory - left;
}

// Calls a library function that is implemented in Swift. The callback receives the function's name,
// then the script's arguments.
static int library(lua_State *state) {
    measure_all(state);
    lua_pushvalue(state, lua_upvalueindex(1));
    lua_insert(state, 1);
    int count = lua_gettop(state);
    return invoke_host(state) ? lua_error(state) : lua_gettop(state) - count;
}

// Wraps `cjson.encode` with a size check, because cjson aborts the process when it runs out of
// memory. cjson keeps its output buffer, which the allocator does not count, until it is closed.
static int encode(lua_State *state) {
    if (measure_all(state) > max_retained_bytes / 8) owner(state)->is_tainted = 1;
    lua_pushvalue(state, lua_upvalueindex(1));
    lua_insert(state, 1);
    lua_call(state, lua_gettop(state) - 1, 1);
    return 1;
}

// Implements `os.clock`, the only `os` function available to scripts: process CPU time in seconds.
static int seconds(lua_State *state) {
    lua_pushnumber(state, (lua_Number)clock() / CLOCKS_PER_SEC);
    return 1;
}

// Compiles source text into a function. Bytecode, which starts with ESC, is rejected because Lua
// does not verify it. The caller must keep `name` alive as a Lua string, because the parser does
// not protect its own reference from the garbage collector.
static int compile(lua_State *state, const char *text, size_t length, const char *name) {
    if (length > 0 && text[0] == '\x1b') {
        lua_pushliteral(state, "ERR loading Lua bytecode is not allowed");
        return 1;
    }
    return luaL_loadbuffer(state, text, length, name);
}

// Implements `loadstring`. Returns the compiled function, or nil and an error message.
static int load_string(lua_State *state) {
    size_t length;
    const char *text = luaL_checklstring(state, 1, &length);
    lua_pushstring(state, luaL_optstring(state, 2, text));
    if (compile(state, text, length, lua_tostring(state, -1)) == 0) return 1;
    lua_pushnil(state);
    lua_insert(state, -2);
    return 2;
}

// Metamethods of the globals table. As in Redis, a script can neither read an undefined global nor
// create one.
static int read_undefined(lua_State *state) {
    return luaL_error(
        state, "Script attempted to access nonexistent global variable '%s'",
        luaL_checkstring(state, 2));
}

static int write_undefined(lua_State *state) {
    return luaL_error(
        state, "Script attempted to create global variable '%s'", luaL_checkstring(state, 2));
}

static void protect_globals(lua_State *state) {
    lua_createtable(state, 0, 2);
    lua_pushcfunction(state, read_undefined);
    lua_setfield(state, -2, "__index");
    lua_pushcfunction(state, write_undefined);
    lua_setfield(state, -2, "__newindex");
    lua_setmetatable(state, LUA_GLOBALSINDEX);
}

static void add(lua_State *state, const char *name, lua_CFunction function) {
    lua_pushcclosure(state, function, 1);
    lua_setfield(state, -2, name);
}

static void open_library(lua_State *state, lua_CFunction library, const char *name) {
    lua_pushcfunction(state, library);
    lua_pushstring(state, name);
    lua_call(state, 1, 0);
}

static const char script_name[] = "@user_script";

// Builds the sandbox, given the values of `redis.REDIS_VERSION` and `redis.REDIS_VERSION_NUM`.
// Returns the values that stay on the stack.
static int prepare(lua_State *state) {
    // The registry keeps the name alive for `compile`.
    lua_pushboolean(state, 1);
    lua_setfield(state, LUA_REGISTRYINDEX, script_name);
    open_library(state, luaopen_base, "");
    open_library(state, luaopen_table, LUA_TABLIBNAME);
    open_library(state, luaopen_string, LUA_STRLIBNAME);
    open_library(state, luaopen_math, LUA_MATHLIBNAME);
    // Remove the globals that could escape the sandbox: they read files, run bytecode or modify
    // other functions.
    static const char *const unsafe[] = {
        "dofile", "loadfile", "load", "print", "getfenv", "setfenv",
        "collectgarbage", "gcinfo", "newproxy", "module", "require", NULL};
    for (const char *const *name = unsafe; *name; name++) {
        lua_pushnil(state);
        lua_setglobal(state, *name);
    }
    lua_pushcfunction(state, load_string);
    lua_setglobal(state, "loadstring");
    lua_getglobal(state, LUA_STRLIBNAME);
    lua_pushnil(state);
    lua_setfield(state, -2, "dump");
    lua_pop(state, 1);

    lua_newtable(state);
    lua_pushboolean(state, 1);
    add(state, "call", call);
    lua_pushboolean(state, 0);
    add(state, "pcall", call);
    lua_pushliteral(state, "err");
    add(state, "error_reply", reply);
    lua_pushliteral(state, "ok");
    add(state, "status_reply", reply);
    lua_pushnil(state);
    add(state, "log", ignore);
    lua_pushliteral(state, " sha1hex");
    add(state, "sha1hex", library);
    lua_pushnil(state);
    add(state, "replicate_commands", confirm);
    lua_pushliteral(state, " setresp");
    add(state, "setresp", library);
    // These functions are no-ops: a script's writes always go to all replicas, and there is no
    // debugger.
    static const char *const ignored[] = {"set_repl", "breakpoint", "debug", NULL};
    for (const char *const *name = ignored; *name; name++) {
        lua_pushnil(state);
        add(state, *name, ignore);
    }
    // The constants of each row have the values 0 to 3.
    static const char *const constants[] = {
        "REPL_NONE", "REPL_AOF", "REPL_SLAVE", "REPL_ALL",
        "LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING", NULL};
    for (int index = 0; constants[index]; index++) {
        lua_pushinteger(state, index % 4);
        lua_setfield(state, -2, constants[index]);
    }
    lua_pushvalue(state, 1);
    lua_setfield(state, -2, "REDIS_VERSION");
    lua_pushvalue(state, 2);
    lua_setfield(state, -2, "REDIS_VERSION_NUM");
    lua_pushvalue(state, -1);
    lua_setglobal(state, "server");
    lua_setglobal(state, "redis");

    lua_pushcfunction(state, luaopen_cjson);
    lua_call(state, 0, 1);
    lua_getfield(state, -1, "encode");
    add(state, "encode", encode);
    grepvine_lua_guard_json(state);
    // Remove the functions that would let a script raise cjson's depth and length limits.
    static const char *const bounds[] = {
        "new", "encode_max_depth", "decode_max_depth", "encode_sparse_array", NULL};
    for (const char *const *name = bounds; *name; name++) {
        lua_pushnil(state);
        lua_setfield(state, -2, *name);
    }
    lua_setglobal(state, "cjson");
    lua_newtable(state);
    lua_pushliteral(state, " pack");
    add(state, "pack", library);
    lua_pushliteral(state, " unpack");
    add(state, "unpack", library);
    lua_pushliteral(state, " unpack_one");
    add(state, "unpack_one", library);
    lua_pushliteral(state, " unpack_limit");
    add(state, "unpack_limit", library);
    lua_setglobal(state, "cmsgpack");
    lua_newtable(state);
    lua_pushnil(state);
    add(state, "clock", seconds);
    lua_setglobal(state, "os");
    grepvine_lua_open_numbers(state);
    grepvine_lua_install_guards(state);
    protect_globals(state);
    grepvine_lua_isolate(state);
    lua_newtable(state);
    return 2;
}

grepvine_lua *grepvine_lua_open(
    size_t memory, const char *version, int version_number, grepvine_lua_call call,
    grepvine_lua_meter spend) {
    grepvine_lua *lua = calloc(1, sizeof(grepvine_lua));
    if (!lua) return NULL;
    lua->limit = (size_t)-1;
    lua->memory = memory;
    lua->spend = spend;
    lua->call = call;
    lua->state = lua_newstate(allocate, lua);
    if (lua->state) {
        lua_pushcfunction(lua->state, prepare);
        lua_pushstring(lua->state, version);
        lua_pushinteger(lua->state, version_number);
        if (lua_pcall(lua->state, 2, compiled_index, 0) == 0) return lua;
    }
    grepvine_lua_close(lua);
    return NULL;
}

void grepvine_lua_close(grepvine_lua *lua) {
    if (lua->state) lua_close(lua->state);
    free(lua);
}

lua_State *grepvine_lua_begin(grepvine_lua *lua, void *context) {
    lua->context = context;
    lua->ceiling = lua->used + lua->memory;
    lua->is_seeded = 0;
    return lua->state;
}

// Compiles a script, skipping a Redis shebang line such as `#!lua flags=no-writes`.
static int compile_script(grepvine_lua *lua, const char *text, size_t length) {
    size_t start = 0;
    if (length > 1 && text[0] == '#' && text[1] == '!')
        while (start < length && text[start] != '\n') start++;
    // `compile` pushes this error outside a protected call, where an allocation must not fail.
    int is_bytecode = start < length && text[start] == LUA_SIGNATURE[0];
    if (!is_bytecode) lua->limit = lua->ceiling;
    int failed = compile(lua->state, text + start, length - start, script_name);
    lua->limit = (size_t)-1;
    return failed;
}

int grepvine_lua_load(grepvine_lua *lua, const char *text, size_t length) {
    lua_State *state = lua->state;
    lua_pushlstring(state, length > 0 ? text : "", length);
    lua_pushvalue(state, -1);
    lua_rawget(state, compiled_index);
    if (lua_isnil(state, -1)) {
        lua_pop(state, 1);
        // The copy of the source does not count towards the script's memory.
        lua->ceiling += length;
        if (compile_script(lua, text, length)) return 1;
        lua_pushvalue(state, -2);
        lua_pushvalue(state, -2);
        lua_rawset(state, compiled_index);
        lua->compiled_count++;
    }
    lua_replace(state, -2);
    return 0;
}

int grepvine_lua_run(grepvine_lua *lua) {
    lua_State *state = lua->state;
    static const char *const names[] = {"ARGV", "KEYS", NULL};
    for (const char *const *name = names; *name; name++) {
        lua_pushstring(state, *name);
        lua_insert(state, -2);
        lua_rawset(state, globals_index);
    }
    lua_sethook(state, check, LUA_MASKCOUNT | LUA_MASKCALL, stride);
    lua->limit = lua->ceiling;
    int failed = lua_pcall(state, 0, 1, 0);
    lua_sethook(state, NULL, 0, 0);
    // Lift the memory limit, because the caller may allocate strings while it reads the result.
    lua->limit = (size_t)-1;
    return failed != 0;
}

int grepvine_lua_end(grepvine_lua *lua) {
    lua_settop(lua->state, compiled_index);
    lua->context = NULL;
    return !lua->is_tainted && lua->used <= max_retained_bytes
        && lua->compiled_count < max_compiled_count && grepvine_lua_proxies_are_empty(lua->state);
}
