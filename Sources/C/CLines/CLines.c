#include "CLines.h"
#include <string.h>

typedef uint8_t vector __attribute__((vector_size(16)));
typedef uint64_t halves __attribute__((vector_size(16)));

static inline vector load(const uint8_t *address) {
    vector bytes;
    memcpy(&bytes, address, sizeof(bytes));
    return bytes;
}

ptrdiff_t grepvine_count_byte(const uint8_t *text, ptrdiff_t start, ptrdiff_t end, uint8_t byte) {
    ptrdiff_t count = 0;
    while (start + 16 <= end) {
        // A match compares as -1, and a lane can count to 255.
        vector sums = {0};
        for (int step = 0; step < 255 && start + 16 <= end; step++, start += 16)
            sums -= (vector)(load(text + start) == byte);
        for (int lane = 0; lane < 16; lane++) count += sums[lane];
    }
    for (; start < end; start++) count += text[start] == byte;
    return count;
}

__attribute__((always_inline)) static inline ptrdiff_t count_bits(
    const uint8_t *bytes, ptrdiff_t length) {
    ptrdiff_t count = 0, at = 0;
    for (uint64_t word; at + 8 <= length; at += 8) {
        memcpy(&word, bytes + at, sizeof word);
        count += __builtin_popcountll(word);
    }
    for (; at < length; at++) count += __builtin_popcount(bytes[at]);
    return count;
}

#if defined(__x86_64__)
__attribute__((target("avx2,popcnt"))) static ptrdiff_t count_bits_avx2(
    const uint8_t *bytes, ptrdiff_t length) {
    return count_bits(bytes, length);
}
#endif

ptrdiff_t grepvine_count_bits(const void *bytes, ptrdiff_t length) {
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2")) return count_bits_avx2(bytes, length);
#endif
    return count_bits(bytes, length);
}

ptrdiff_t grepvine_skip_lines(
    const uint8_t *text, ptrdiff_t start, ptrdiff_t end, ptrdiff_t count) {
    enum { block = 512 };
    for (; count > 8 && start + block <= end; start += block) {
        ptrdiff_t lines = grepvine_count_byte(text, start, start + block, '\n');
        if (lines >= count) break;
        count -= lines;
    }
    for (; count > 0 && start < end; count--) {
        const uint8_t *feed = memchr(text + start, '\n', end - start);
        start = feed ? feed + 1 - text : end;
    }
    return start;
}

static inline int has_name(const uint8_t *line, const uint8_t *name, ptrdiff_t length) {
    return (line[length] == '\t' || line[length] == '\n')
        && (length == 0 || memcmp(line, name, length) == 0);
}

/// Two vectors at any address, which are one register with AVX2.
typedef uint8_t wide __attribute__((vector_size(32), aligned(1)));
typedef uint64_t quarters __attribute__((vector_size(32)));

__attribute__((always_inline)) static inline ptrdiff_t find_line(
    const uint8_t *text, ptrdiff_t start, ptrdiff_t end, const uint8_t *name, ptrdiff_t length) {
    if (start + length < end && has_name(text + start, name, length)) return start;
    // Four bytes rule out most offsets: the line feed before the name, its last two bytes, and the
    // separator after it, which is a tab or the next code. With one byte of the name, every tenth
    // line would be a candidate if the names end in digits.
    ptrdiff_t inner = length > 1 ? length - 1 : 0;
    uint8_t last = length > 0 ? name[length - 1] : '\n';
    uint8_t previous = length > 1 ? name[length - 2] : '\n';
    for (; start + length + 33 <= end; start += 32) {
        const uint8_t *feed = text + start;
        quarters lanes = (quarters)((*(const wide *)feed == '\n')
            & (*(const wide *)(feed + inner) == previous) & (*(const wide *)(feed + length) == last)
            & ((wide)(*(const wide *)(feed + length + 1) - '\t') < 2));
        if (__builtin_expect((lanes[0] | lanes[1] | lanes[2] | lanes[3]) == 0, 1)) continue;
        for (int quarter = 0; quarter < 4; quarter++)
            for (uint64_t bits = lanes[quarter] & 0x0101010101010101; bits; bits &= bits - 1) {
                ptrdiff_t line = start + 1 + 8 * quarter + __builtin_ctzll(bits) / 8;
                if (has_name(text + line, name, length)) return line;
            }
    }
    for (; start + length + 1 < end; start++)
        if (text[start] == '\n' && has_name(text + start + 1, name, length)) return start + 1;
    return -1;
}

#if defined(__x86_64__)
__attribute__((target("avx2"))) static ptrdiff_t find_line_avx2(
    const uint8_t *text, ptrdiff_t start, ptrdiff_t end, const uint8_t *name, ptrdiff_t length) {
    return find_line(text, start, end, name, length);
}
#endif

ptrdiff_t grepvine_find_line(
    const uint8_t *text, ptrdiff_t start, ptrdiff_t end, const uint8_t *name, ptrdiff_t length) {
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2")) return find_line_avx2(text, start, end, name, length);
#endif
    return find_line(text, start, end, name, length);
}

/// Returns the number of bytes before the first tab, line feed or `other`.
static inline ptrdiff_t run_length(const uint8_t *text, ptrdiff_t length, uint8_t other) {
    ptrdiff_t run = 0;
    for (; run + 16 <= length; run += 16) {
        vector bytes = load(text + run);
        halves lanes = (halves)(((vector)(bytes - '\t') < 2) | (bytes == other));
        if (lanes[0]) return run + __builtin_ctzll(lanes[0]) / 8;
        if (lanes[1]) return run + 8 + __builtin_ctzll(lanes[1]) / 8;
    }
    while (run < length && text[run] != '\t' && text[run] != '\n' && text[run] != other) run++;
    return run;
}

ptrdiff_t grepvine_column_end(const uint8_t *text, ptrdiff_t start, ptrdiff_t end) {
    return start + run_length(text + start, end - start, '\n');
}

ptrdiff_t grepvine_plain_end(const uint8_t *text, ptrdiff_t start, ptrdiff_t end) {
    return start + run_length(text + start, end - start, '\\');
}

ptrdiff_t grepvine_count_escapes(const uint8_t *bytes, ptrdiff_t length) {
    ptrdiff_t at = run_length(bytes, length, '\\');
    if (at == length) return 0;
    return grepvine_count_byte(bytes, at, length, '\t') + grepvine_count_byte(bytes, at, length, '\n')
        + grepvine_count_byte(bytes, at, length, '\\');
}

/// Copies a run that is followed by `rest` more bytes, for which `output` has room too. A short
/// one is copied with them as one vector, because a call would take longer than the copy.
static inline void copy_run(uint8_t *output, const uint8_t *bytes, ptrdiff_t run, ptrdiff_t rest) {
    if (run <= 16 && run + rest >= 16) memcpy(output, bytes, 16);
    else memcpy(output, bytes, run);
}

ptrdiff_t grepvine_escape(const uint8_t *bytes, ptrdiff_t length, uint8_t *output) {
    ptrdiff_t written = 0;
    for (ptrdiff_t at = 0; at < length; at++) {
        ptrdiff_t run = run_length(bytes + at, length - at, '\\');
        copy_run(output + written, bytes + at, run, length - at - run);
        written += run;
        if ((at += run) == length) break;
        output[written++] = '\\';
        output[written++] = bytes[at] == '\t' ? 't' : bytes[at] == '\n' ? 'n' : '\\';
    }
    return written;
}

ptrdiff_t grepvine_unescape(const uint8_t *text, ptrdiff_t length, uint8_t *output) {
    ptrdiff_t written = 0;
    for (ptrdiff_t at = 0; at < length; at++) {
        ptrdiff_t run = run_length(text + at, length - at, '\\');
        copy_run(output + written, text + at, run, length - at - run);
        written += run;
        if ((at += run + 1) >= length) break;
        output[written++] = text[at] == 't' ? '\t' : text[at] == 'n' ? '\n' : text[at];
    }
    return written;
}
