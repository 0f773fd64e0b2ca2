#include "CTeddy.h"

#include <string.h>

#define INLINE static inline __attribute__((always_inline))

void grepvine_teddy_init(grepvine_teddy *teddy, const uint8_t *tables, uint8_t length) {
    *teddy = (grepvine_teddy){tables, tables + 256 * length, length};
    for (int entry = 0; entry < 256 * length; entry++) {
        if (!tables[entry]) continue;
        teddy->nibbles[entry >> 8][0][entry & 15] |= tables[entry];
        teddy->nibbles[entry >> 8][1][entry >> 4 & 15] |= tables[entry];
    }
}

void grepvine_teddy_add_probe(grepvine_teddy *teddy, uint8_t offset) {
    teddy->offsets[teddy->probe_count++] = offset;
}

INLINE int starts_with_sequence(const grepvine_teddy *teddy, const uint8_t *text, long count) {
    uint8_t alive = 0xff;
    for (long offset = 0; alive && offset < count; offset++) {
        alive &= teddy->accepting[offset * 256 + text[offset]];
        if (!(alive & teddy->ending[offset])) continue;
        if (!teddy->ends_word || text[0] >= 0x80 || offset + 1 == count) return 1;
        uint8_t next = text[offset + 1];
        if ((uint8_t)((next | 0x20) - 'a') >= 26 && (uint8_t)(next - '0') >= 10) return 1;
        alive &= ~teddy->ending[offset];
    }
    return 0;
}

INLINE long find_bytewise(const grepvine_teddy *teddy, const uint8_t *text, long at, long count) {
    while (at < count && !starts_with_sequence(teddy, text + at, count - at)) at++;
    return at < count ? at : count;
}

#if defined(__x86_64__)
#include <immintrin.h>
#define WIDTH 32
#define HAS_VECTORS __builtin_cpu_supports("avx2")
#define TARGET __attribute__((target("avx2")))
#define LOOK_UP(table, indexes) \
    _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(_mm_loadu_si128((const void *)table)), indexes)
#elif defined(__aarch64__)
#include <arm_neon.h>
#define WIDTH 16
#define HAS_VECTORS 1
#define TARGET
#define LOOK_UP(table, indexes) vqtbl1q_u8(vld1q_u8(table), indexes)
#endif

#ifdef WIDTH
typedef uint8_t vector __attribute__((ext_vector_type(WIDTH), aligned(1), may_alias));
typedef _Bool vector_bits __attribute__((ext_vector_type(WIDTH)));

// Like `memchr`, the loop reads beyond the text but not beyond its last page. Those bytes cannot
// change the result, and short texts need no second loop.
#define UNCHECKED __attribute__((no_sanitize("address", "thread")))

#define LANES(alive) \
    __builtin_bit_cast(unsigned _BitInt(WIDTH), __builtin_convertvector(alive, vector_bits))
enum { prefetch_distance = 2048 };

// Returns the sequences that may start at each of `WIDTH` places, judging by one of their offsets.
TARGET UNCHECKED INLINE vector test(const grepvine_teddy *teddy, const uint8_t *text, int offset) {
    vector bytes = *(const vector *)(text + offset);
    return (vector)LOOK_UP(teddy->nibbles[offset][0], bytes & 15)
        & (vector)LOOK_UP(teddy->nibbles[offset][1], bytes >> 4);
}

// Like `test`, but slower and exact for ASCII. Judging by its nibbles, almost every byte belongs to
// a scattered class such as `\W`.
TARGET UNCHECKED INLINE vector test_exactly(
    const grepvine_teddy *teddy, const uint8_t *text, int offset) {
    vector bytes = *(const vector *)(text + offset);
    vector alive = test(teddy, text, offset) & (vector)(bytes >= 0x80);
    for (uint8_t high = 0; high < 8; high++) {
        const uint8_t *row = teddy->accepting + offset * 256 + high * 16;
        alive |= (vector)LOOK_UP(row, bytes & 15) & (vector)(bytes >> 4 == high);
    }
    return alive;
}

TARGET UNCHECKED INLINE long find_with(
    int probes, const grepvine_teddy *teddy, const uint8_t *text, long count) {
    long readable = count + (-(uintptr_t)(text + count) & 4095);
    long limit = readable - teddy->length - WIDTH + 2, at = 0;
    for (limit = limit < count ? limit : count; at < limit; at += WIDTH) {
        if (at < count - prefetch_distance) __builtin_prefetch(text + at + prefetch_distance);
        vector alive = 0xff;
        for (int probe = 0; probe < probes; probe++) {
            alive &= test(teddy, text + at, teddy->offsets[probe]);
        }
        uint32_t lanes = LANES(alive);
        if (__builtin_expect(lanes == 0, 1)) continue;
        // Runs of a class pass the probes in many places, which are cheaper to test together.
        int is_dense = __builtin_popcount(lanes) > WIDTH * 3 / 4;
        for (int offset = 0; offset < teddy->length && (lanes & (lanes - 1)); offset++) {
            const uint8_t *block = text + at;
            alive &= is_dense ? test_exactly(teddy, block, offset) : test(teddy, block, offset);
            lanes = LANES(alive);
        }
        for (; lanes != 0; lanes &= lanes - 1) {
            long start = at + __builtin_ctz(lanes);
            if (starts_with_sequence(teddy, text + start, count - start)) return start;
        }
    }
    return find_bytewise(teddy, text, at, count);
}

TARGET UNCHECKED static long find_with_vectors(
    const grepvine_teddy *teddy, const uint8_t *text, long count) {
    switch (teddy->probe_count) {
    case 1: return find_with(1, teddy, text, count);
    case 2: return find_with(2, teddy, text, count);
    case 3: return find_with(3, teddy, text, count);
    default: return find_with(4, teddy, text, count);
    }
}
#endif

long grepvine_teddy_find(const grepvine_teddy *teddy, const void *text, long count) {
#ifdef WIDTH
    if (HAS_VECTORS) return find_with_vectors(teddy, text, count);
#endif
    return find_bytewise(teddy, text, 0, count);
}

long grepvine_teddy_find_record(
    const grepvine_teddy *teddy, long min_length, grepvine_record_layout layout, const void *log,
    long start, long end, const void *memo, uint8_t max_entry) {
    while (start < end) {
        const uint8_t *record = (const uint8_t *)log + start;
        uint32_t length;
        uint16_t key_length, flags;
        memcpy(&length, record + layout.value_length, 4);
        memcpy(&key_length, record + layout.key_length, 2);
        memcpy(&flags, record + layout.flags, 2);
        if (flags & layout.other_flags || record[layout.type] >= layout.first_other_type) break;
        if (memo) {
            const uint8_t *byte = (const uint8_t *)memo + start / 128;
            uint8_t entries = __atomic_load_n(byte, __ATOMIC_RELAXED);
            if ((uint8_t)((entries >> (start >> 4 & 6) & 3) - 1) >= max_entry) break;
        }
        long value = layout.header_size + key_length + (flags & layout.expiry_flag ? 8 : 0)
            + (flags & layout.stamp_flag ? 8 : 0);
        // Prefetching this far ahead hides the latency of memory.
        for (int line = 0; line < 4; line++) __builtin_prefetch(record + 4096 + 64 * line);
        for (long ahead = 256; ahead + 64 < length && ahead < 2048; ahead += 64) {
            __builtin_prefetch(record + 4096 + ahead);
        }
        if (length >= min_length
            && (!teddy || grepvine_teddy_find(teddy, record + value, length) < length)) break;
        start += (value + length + 8) & ~7L;
    }
    return start;
}
