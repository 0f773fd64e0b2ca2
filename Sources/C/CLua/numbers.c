// The `bit` (Lua BitOp) and `struct` libraries that Redis provides to scripts.
#include "interpreter.h"
#include <lua5.1/lauxlib.h>
#include <stdint.h>
#include <string.h>

// Converts an argument to an integer modulo 2^32. Adding 2^52 + 2^51 moves the integer part into
// the low bits of the double's mantissa.
static uint32_t word(lua_State *state, int index) {
    double sum = luaL_checknumber(state, index) + 6755399441055744.0;
    return (uint32_t)__builtin_bit_cast(uint64_t, sum);
}

static int push_result(lua_State *state, uint32_t bits) {
    lua_pushnumber(state, (int32_t)bits);
    return 1;
}

static int tobit(lua_State *state) { return push_result(state, word(state, 1)); }
static int bnot(lua_State *state) { return push_result(state, ~word(state, 1)); }
static int bswap(lua_State *state) { return push_result(state, __builtin_bswap32(word(state, 1))); }

static int band(lua_State *state) {
    uint32_t bits = word(state, 1);
    for (int index = 2; index <= lua_gettop(state); index++) bits &= word(state, index);
    return push_result(state, bits);
}

static int bor(lua_State *state) {
    uint32_t bits = word(state, 1);
    for (int index = 2; index <= lua_gettop(state); index++) bits |= word(state, index);
    return push_result(state, bits);
}

static int bxor(lua_State *state) {
    uint32_t bits = word(state, 1);
    for (int index = 2; index <= lua_gettop(state); index++) bits ^= word(state, index);
    return push_result(state, bits);
}

static int lshift(lua_State *state) {
    return push_result(state, word(state, 1) << (word(state, 2) & 31));
}

static int rshift(lua_State *state) {
    return push_result(state, word(state, 1) >> (word(state, 2) & 31));
}

static int arshift(lua_State *state) {
    return push_result(state, (uint32_t)((int32_t)word(state, 1) >> (word(state, 2) & 31)));
}

static int rol(lua_State *state) {
    uint32_t bits = word(state, 1), count = word(state, 2) & 31;
    return push_result(state, bits << count | bits >> (-count & 31));
}

static int ror(lua_State *state) {
    uint32_t bits = word(state, 1), count = word(state, 2) & 31;
    return push_result(state, bits >> count | bits << (-count & 31));
}

// Implements `bit.tohex`. The second argument is the number of digits (default 8); a negative
// number selects upper case.
static int tohex(lua_State *state) {
    uint32_t bits = word(state, 1);
    int32_t count = lua_isnone(state, 2) ? 8 : (int32_t)word(state, 2);
    const char *digits = count < 0 ? "0123456789ABCDEF" : "0123456789abcdef";
    int length = count < -8 || count > 8 ? 8 : count < 0 ? -count : count;
    char text[8];
    for (int place = length; place-- > 0; bits >>= 4) text[place] = digits[bits & 15];
    lua_pushlstring(state, text, length);
    return 1;
}

// One field of a `struct` format string.
struct item {
    // 'i' or 'u' for an integer, 'f' for a float, 's' or 'c' for a string, 'x' for a padding byte,
    // and 0 at the end of the format.
    char kind;
    size_t size;
    // Number of padding bytes that precede the field to align it.
    size_t padding;
};

struct format {
    const char *rest;
    int is_big;
    size_t alignment;
};

static const size_t max_length = 1 << 20;

// Parses the number that follows a format letter. Returns `otherwise` if there is none.
static size_t number(lua_State *state, struct format *format, size_t otherwise) {
    if (*format->rest < '0' || *format->rest > '9') return otherwise;
    size_t number = 0;
    while (*format->rest >= '0' && *format->rest <= '9') {
        number = number * 10 + (size_t)(*format->rest++ - '0');
        if (number > max_length) luaL_error(state, "size in format string is too large");
    }
    return number;
}

static struct item next(lua_State *state, struct format *format, size_t position) {
    for (;;) {
        struct item item = {0, 0, 0};
        char letter = *format->rest;
        if (letter == 0) return item;
        format->rest++;
        switch (letter) {
        case ' ': continue;
        case '<': format->is_big = 0; continue;
        case '>': format->is_big = 1; continue;
        case '!':
            format->alignment = number(state, format, 8);
            if (format->alignment == 0 || (format->alignment & (format->alignment - 1)))
                luaL_error(state, "alignment is not a power of 2");
            continue;
        case 'b': item.kind = 'i'; item.size = 1; break;
        case 'B': item.kind = 'u'; item.size = 1; break;
        case 'h': item.kind = 'i'; item.size = 2; break;
        case 'H': item.kind = 'u'; item.size = 2; break;
        case 'l': item.kind = 'i'; item.size = 8; break;
        case 'L': case 'T': item.kind = 'u'; item.size = 8; break;
        case 'i': item.kind = 'i'; item.size = number(state, format, 4); break;
        case 'I': item.kind = 'u'; item.size = number(state, format, 4); break;
        case 'f': item.kind = 'f'; item.size = 4; break;
        case 'd': item.kind = 'f'; item.size = 8; break;
        case 's': item.kind = 's'; return item;
        case 'x': item.kind = 'x'; item.size = 1; return item;
        case 'c': item.kind = 'c'; item.size = number(state, format, 1); return item;
        default: luaL_error(state, "invalid format option '%c'", letter);
        }
        if (item.size == 0 || item.size > 8) {
            luaL_error(state, "integer size must be between 1 and 8 bytes");
        }
        size_t multiple = item.size < format->alignment ? item.size : format->alignment;
        // Same formula as in Redis. It aligns correctly only if the size is a power of two.
        item.padding = (multiple - (position & (multiple - 1))) & (multiple - 1);
        return item;
    }
}

static struct format begin(lua_State *state) {
    return (struct format){luaL_checkstring(state, 1), 0, 1};
}

// Returns the bit pattern of a numeric argument in the representation that `item` specifies.
static uint64_t bits_of(lua_State *state, int index, struct item item) {
    double value = luaL_checknumber(state, index);
    if (item.kind == 'f' && item.size == 4) return __builtin_bit_cast(uint32_t, (float)value);
    if (item.kind == 'f') return __builtin_bit_cast(uint64_t, value);
    if (!(value > -9223372036854775809.0 && value < 18446744073709551616.0))
        luaL_error(state, "number has no integer representation");
    return value < 0 ? (uint64_t)(int64_t)value : (uint64_t)value;
}

static void push(lua_State *state, uint64_t bits, struct item item) {
    if (item.kind == 'f' && item.size == 4) {
        lua_pushnumber(state, __builtin_bit_cast(float, (uint32_t)bits));
    } else if (item.kind == 'f') {
        lua_pushnumber(state, __builtin_bit_cast(double, bits));
    } else if (item.kind == 'i') {
        int unused = 64 - 8 * (int)item.size;
        lua_pushnumber(state, (lua_Number)((int64_t)(bits << unused) >> unused));
    } else {
        lua_pushnumber(state, (lua_Number)bits);
    }
}

static int pack(lua_State *state) {
    struct format format = begin(state);
    int argument = 2;
    size_t position = 0;
    luaL_Buffer buffer;
    luaL_buffinit(state, &buffer);
    struct item item;
    while ((item = next(state, &format, position)).kind) {
        for (size_t index = 0; index < item.padding; index++) luaL_addchar(&buffer, 0);
        position += item.padding;
        if (item.kind == 'x') {
            luaL_addchar(&buffer, 0);
        } else if (item.kind == 's' || item.kind == 'c') {
            size_t length;
            const char *text = luaL_checklstring(state, argument++, &length);
            if (item.kind == 's' || item.size == 0) item.size = length;
            if (length < item.size) return luaL_error(state, "string too short");
            luaL_addlstring(&buffer, text, item.size);
            if (item.kind == 's') {
                luaL_addchar(&buffer, 0);
                item.size++;
            }
        } else {
            uint64_t bits = bits_of(state, argument++, item);
            for (size_t index = 0; index < item.size; index++) {
                size_t place = format.is_big ? item.size - 1 - index : index;
                luaL_addchar(&buffer, (char)(bits >> (8 * place)));
            }
        }
        position += item.size;
    }
    luaL_pushresult(&buffer);
    return 1;
}

// Implements `struct.unpack`. Returns the decoded values, followed by the position of the first
// unread byte.
static int unpack(lua_State *state) {
    struct format format = begin(state);
    size_t length;
    const char *text = luaL_checklstring(state, 2, &length);
    double first = luaL_optnumber(state, 3, 1);
    if (!(first >= 1 && first <= (double)length + 1)) {
        return luaL_error(state, "offset is out of range");
    }
    size_t position = (size_t)first - 1;
    int top = lua_gettop(state);
    struct item item;
    while ((item = next(state, &format, position)).kind) {
        luaL_checkstack(state, 2, "too many results");
        if (item.kind == 'c' && item.size == 0) {
            if (lua_gettop(state) == top || !lua_isnumber(state, -1))
                return luaL_error(state, "format 'c0' needs a previous size");
            double size = lua_tonumber(state, -1);
            if (!(size >= 0 && size <= (double)length))
                return luaL_error(state, "data string too short");
            item.size = (size_t)size;
            lua_settop(state, -2);
        }
        if (item.kind == 's') {
            const char *end = memchr(text + position, 0, length - position);
            if (!end) return luaL_error(state, "unfinished string in data");
            lua_pushlstring(state, text + position, (size_t)(end - text) - position);
            position = (size_t)(end - text) + 1;
            continue;
        }
        if (item.padding + item.size > length - position)
            return luaL_error(state, "data string too short");
        position += item.padding;
        if (item.kind == 'c') {
            lua_pushlstring(state, text + position, item.size);
        } else if (item.kind != 'x') {
            uint64_t bits = 0;
            for (size_t index = 0; index < item.size; index++) {
                size_t place = format.is_big ? item.size - 1 - index : index;
                bits |= (uint64_t)(unsigned char)text[position + index] << (8 * place);
            }
            push(state, bits, item);
        }
        position += item.size;
    }
    lua_pushnumber(state, (lua_Number)(position + 1));
    return lua_gettop(state) - top;
}

static int size(lua_State *state) {
    struct format format = begin(state);
    size_t position = 0;
    struct item item;
    while ((item = next(state, &format, position)).kind) {
        if (item.kind == 's' || (item.kind == 'c' && item.size == 0))
            return luaL_error(state, "variable-size format");
        position += item.padding + item.size;
    }
    lua_pushnumber(state, (lua_Number)position);
    return 1;
}

static void open(lua_State *state, const char *name, const luaL_Reg *functions) {
    lua_newtable(state);
    luaL_register(state, NULL, functions);
    lua_setglobal(state, name);
}

void grepvine_lua_open_numbers(lua_State *state) {
    static const luaL_Reg bit[] = {
        {"tobit", tobit}, {"tohex", tohex}, {"bnot", bnot}, {"band", band}, {"bor", bor},
        {"bxor", bxor}, {"lshift", lshift}, {"rshift", rshift}, {"arshift", arshift},
        {"rol", rol}, {"ror", ror}, {"bswap", bswap}, {NULL, NULL}};
    static const luaL_Reg structures[] = {
        {"pack", pack}, {"unpack", unpack}, {"size", size}, {NULL, NULL}};
    open(state, "bit", bit);
    open(state, "struct", structures);
}
