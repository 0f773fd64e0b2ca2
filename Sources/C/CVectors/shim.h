// Vector tests. Those of 16 bytes return one bit for each byte, the first byte in the lowest.
// Swift 6.3 compiles the same comparisons of ranges to scalar code.
#include <stdint.h>

typedef uint8_t grepvine_bytes __attribute__((ext_vector_type(16), aligned(1), may_alias));
typedef int8_t grepvine_mask __attribute__((ext_vector_type(16)));

static inline uint16_t grepvine_mask_bits(grepvine_mask mask) {
    typedef _Bool bits __attribute__((ext_vector_type(16)));
    return __builtin_bit_cast(uint16_t, __builtin_convertvector(mask, bits));
}

// The bytes from `low` to `high`.
static inline uint16_t grepvine_lanes_between(const void *start, uint8_t low, uint8_t high) {
    grepvine_bytes bytes = *(const grepvine_bytes *)start;
    return grepvine_mask_bits((grepvine_mask)((bytes >= low) & (bytes <= high)));
}

// The characters of both base64 alphabets.
static inline uint16_t grepvine_lanes_of_base64(const void *start) {
    grepvine_bytes bytes = *(const grepvine_bytes *)start;
    return grepvine_mask_bits((grepvine_mask)(
        ((bytes | 0x20) - 'a' < 26) | (bytes - '/' < 11) | (bytes == '+') | (bytes == '-')
        | (bytes == '_')));
}

// The quotes, backslashes and control characters.
static inline uint16_t grepvine_lanes_of_json(const void *start) {
    grepvine_bytes bytes = *(const grepvine_bytes *)start;
    return grepvine_mask_bits((grepvine_mask)((bytes < 0x20) | (bytes == '"') | (bytes == '\\')));
}

// A superset of the bytes at which a stream of zlib, zstd, bzip2, gzip, LZ4 or xz starts. Reads 17
// bytes.
static inline uint16_t grepvine_lanes_of_magic(const void *start) {
    grepvine_bytes first = *(const grepvine_bytes *)start;
    grepvine_bytes second = *(const grepvine_bytes *)((const uint8_t *)start + 1);
    return grepvine_mask_bits((grepvine_mask)(
        (((first == 0x78) | (first == 0x28)) & ((second - 32 > 94) | (second == 0x5e)))
        | ((first == 'B') & (second == 'Z')) | (first == 0x1f) | (first == 0x04)
        | (first == 0xfd)));
}

// What `grepvine_classify_text` has found.
typedef struct {
    // Whether all bytes are printable ASCII other than the backslash.
    _Bool is_unescaped_ascii;
    _Bool has_capital;
} grepvine_text_class;

// Classifies at least 16 bytes in one pass. It may stop at the first other byte.
static inline grepvine_text_class grepvine_classify_text(const void *start, long count) {
    grepvine_mask capitals = 0;
    for (long offset = 0; offset < count; offset += 16) {
        // The final block overlaps the one before it.
        long block = offset < count - 16 ? offset : count - 16;
        // The values of a segment are classified in order, at the speed of memory.
        __builtin_prefetch((const uint8_t *)start + block + 4096);
        grepvine_bytes bytes = *(const grepvine_bytes *)((const uint8_t *)start + block);
        if (grepvine_mask_bits((grepvine_mask)((bytes - 32 > 94) | (bytes == '\\')))) {
            return (grepvine_text_class){0, 0};
        }
        capitals |= (grepvine_mask)(bytes - 'A' < 26);
    }
    return (grepvine_text_class){1, grepvine_mask_bits(capitals) != 0};
}

// Sixteen bytes with their ASCII letters in lower case.
typedef uint8_t grepvine_vector __attribute__((ext_vector_type(16)));
static inline grepvine_vector grepvine_lowercased(const void *start) {
    grepvine_bytes bytes = *(const grepvine_bytes *)start;
    return bytes | ((grepvine_vector)(bytes - 'A' < 26) & 0x20);
}

// Starts loading a cache line. The address need not be valid.
static inline void grepvine_prefetch_line(const void *address) { __builtin_prefetch(address); }

// The offset of the first `byte` in `count` bytes, or `count`. The C library has wider vectors.
static inline long grepvine_offset_of(const void *start, uint8_t byte, long count) {
    const char *found = __builtin_memchr(start, byte, count);
    return found ? found - (const char *)start : count;
}

// Whether two ranges have the same bytes. With a constant `count`, this compares whole words.
static inline _Bool grepvine_are_equal(const void *first, const void *second, long count) {
    return __builtin_memcmp(first, second, count) == 0;
}
