// The time limit for Lua patterns. Lua's matcher backtracks and cannot be interrupted, so each
// search is preceded by a dry run that takes the same steps and can be (docs/design/data-types.md).
#include "interpreter.h"
#include <ctype.h>
#include <lua5.1/lauxlib.h>
#include <string.h>

typedef const unsigned char *position;

typedef struct {
    lua_State *state;
    position start, end;
    size_t steps;
    // The captures. One that is open or captures a position has no end.
    struct { position start, end; int is_open; } captures[LUA_MAXCAPTURES];
} search;

// Bounds the recursion of the matcher, which has no limit of its own.
static const int max_operators = 1000;

static void count(search *run, size_t steps) {
    if ((run->steps += steps) < 4096) return;
    grepvine_lua_spend(run->state, (int)run->steps);
    run->steps = 0;
}

// Whether `byte` matches the escape sequence `%name`.
static int is_in_class(int byte, int name) {
    static const char names[] = "acdlpsuwx";
    static int (*const tests[])(int) = {
        isalpha, iscntrl, isdigit, islower, ispunct, isspace, isupper, isalnum, isxdigit};
    const char *found = memchr(names, tolower(name), sizeof names - 1);
    if (!found && tolower(name) != 'z') return byte == name;
    return !(found ? tests[found - names](byte) : byte == 0) == !islower(name);
}

// Returns the end of a pattern item that matches one byte.
static position item_end(search *run, position item) {
    if (*item == '%' && !item[1]) luaL_error(run->state, "malformed pattern (ends with '%%')");
    if (*item != '[') return item + (*item == '%' ? 2 : 1);
    item += item[1] == '^' ? 2 : 1;
    do {
        if (!*item) luaL_error(run->state, "malformed pattern (missing ']')");
        item += *item == '%' && item[1] ? 2 : 1;
    } while (*item != ']');
    return item + 1;
}

static int accepts(search *run, position item, position end, int byte) {
    count(run, (size_t)(end - item));
    if (*item == '%') return is_in_class(byte, item[1]);
    if (*item != '[') return *item == '.' || *item == byte;
    int is_negated = item[1] == '^', is_found = 0;
    for (item += 1 + is_negated; item < end - 1 && !is_found; item++) {
        int low = *item;
        if (low != '%' && item[1] == '-' && item + 3 < end) item += 2;
        is_found = low == '%' ? is_in_class(byte, *++item) : low <= byte && byte <= *item;
    }
    return is_found != is_negated;
}

// Matches `%b` with two delimiters.
static position balanced(search *run, position text, position pair) {
    if (!pair[0] || !pair[1]) luaL_error(run->state, "unbalanced pattern");
    if (*text != pair[0]) return NULL;
    for (int depth = 1; ++text < run->end; count(run, 1)) {
        depth += *text == pair[1] ? -1 : *text == pair[0];
        if (depth == 0) return text + 1;
    }
    return NULL;
}

// Matches a back reference.
static position repeated(search *run, position text, int index, int captures) {
    if (index < 0 || index >= captures || run->captures[index].is_open)
        luaL_error(run->state, "invalid capture index");
    position start = run->captures[index].start, end = run->captures[index].end;
    if (!end || end - start > run->end - text) return NULL;
    count(run, (size_t)(end - start) / 16);
    return memcmp(start, text, (size_t)(end - start)) ? NULL : text + (end - start);
}

// Returns the end of the match that begins at `text`, or null. Lua strings end with a zero byte.
static position match(search *run, position text, position item, int captures) {
    while (text && *item) {
        count(run, 1);
        if (*item == '(') {
            if (captures == LUA_MAXCAPTURES) luaL_error(run->state, "too many captures");
            run->captures[captures].start = text;
            run->captures[captures].end = NULL;
            run->captures[captures++].is_open = item[1] != ')';
            item += item[1] == ')' ? 2 : 1;
        } else if (*item == ')') {
            int index = captures - 1;
            while (index >= 0 && !run->captures[index].is_open) index--;
            if (index < 0) luaL_error(run->state, "invalid pattern capture");
            run->captures[index].end = text;
            run->captures[index].is_open = 0;
            text = match(run, text, item + 1, captures);
            run->captures[index].is_open = 1;
            return text;
        } else if (*item == '$' && !item[1]) {
            return text == run->end ? text : NULL;
        } else if (*item == '%' && item[1] == 'b') {
            text = balanced(run, text, item + 2);
            item += 4;
        } else if (*item == '%' && isdigit(item[1])) {
            text = repeated(run, text, item[1] - '1', captures);
            item += 2;
        } else if (*item == '%' && item[1] == 'f') {
            position set = item + 2;
            if (*set != '[') luaL_error(run->state, "missing '[' after '%%f' in pattern");
            item = item_end(run, set);
            int previous = text == run->start ? 0 : text[-1];
            if (accepts(run, set, item, previous) || !accepts(run, set, item, *text)) return NULL;
        } else {
            position end = item_end(run, item), last = text, found;
            if (*end == '-') {
                while (!(found = match(run, text, end + 1, captures))
                       && accepts(run, item, end, *text) && text < run->end) text++;
                return found;
            }
            int repeats = *end == '*' || *end == '+';
            while ((repeats || last == text) && accepts(run, item, end, *last) && last < run->end)
                last++;
            if (*end != '*' && *end != '?' && last == text++) return NULL;
            item = end + (repeats || *end == '?');
            for (; last > text; last--)
                if ((found = match(run, last, item, captures))) return found;
        }
    }
    return text;
}

enum syntax { plain, unanchored, full };

// Searches argument 1 from index `first` for up to `limit` matches of argument 2, and then
// continues in the guarded function.
static int dry_run(lua_State *state, lua_Integer first, int limit, enum syntax syntax) {
    size_t length, size;
    position text = (position)luaL_checklstring(state, 1, &length);
    const char *pattern = luaL_checklstring(state, 2, &size), *rest = pattern;
    for (int operators = 0; syntax != plain && (rest = strpbrk(rest, "?*+-()")); rest++)
        if (++operators > max_operators) return luaL_error(state, "pattern too complex");
    // The search for a short literal takes linear time.
    if (syntax == plain && size <= 64) return grepvine_lua_proceed(state);
    search run = {.state = state, .start = text, .end = text + length};
    if (first < 0) first += (lua_Integer)length + 1;
    if (first > 0) text += (size_t)first > length ? length : (size_t)first - 1;
    int is_anchored = syntax == full && *pattern == '^';
    while (limit > 0 && run.end - text >= (syntax == plain ? (ptrdiff_t)size : 0)) {
        count(&run, syntax == plain && *text == (unsigned char)*pattern ? size / 16 : 1);
        position end = syntax != plain ? match(&run, text, (position)pattern + is_anchored, 0)
            : memcmp(text, pattern, size) ? NULL : text;
        limit = is_anchored ? 0 : limit - (end != NULL);
        text = end && end > text ? end : text + 1;
    }
    return grepvine_lua_proceed(state);
}

static int find(lua_State *state) {
    int is_plain = lua_toboolean(state, 4) || !strpbrk(luaL_checkstring(state, 2), "^$*+?.([%-");
    return dry_run(state, luaL_optinteger(state, 3, 1), 1, is_plain ? plain : full);
}

static int match_first(lua_State *state) {
    return dry_run(state, luaL_optinteger(state, 3, 1), 1, full);
}

static int match_all(lua_State *state) { return dry_run(state, 1, INT_MAX, unanchored); }

static int substitute(lua_State *state) {
    // The dry run does not cover the expansion of the replacement, so that has its own bound.
    size_t length, references = 0;
    luaL_checklstring(state, 1, &length);
    size_t size = lua_type(state, 3) == LUA_TSTRING ? lua_objlen(state, 3) : 0;
    for (position text = size ? (position)lua_tostring(state, 3) : NULL; size > 1; size--, text++)
        references += text[0] == '%' && isdigit(text[1]);
    if (references * length > 1 << 25) return luaL_error(state, "replacement too complex");
    return dry_run(state, 1, luaL_optint(state, 4, INT_MAX), full);
}

void grepvine_lua_guard_patterns(lua_State *state) {
    grepvine_lua_guard(state, "find", find);
    grepvine_lua_guard(state, "match", match_first);
    grepvine_lua_guard(state, "gmatch", match_all);
    grepvine_lua_guard(state, "gfind", match_all);
    grepvine_lua_guard(state, "gsub", substitute);
}
