#include "CLinux.h"
#include <string.h>

// Reflected Castagnoli polynomial.
#define POLYNOMIAL 0x82f63b78u

static uint32_t table[256];

__attribute__((constructor)) static void build_table(void) {
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (crc & 1 ? POLYNOMIAL : 0);
        table[byte] = crc;
    }
}

static uint32_t by_table(uint32_t crc, const unsigned char *bytes, size_t count) {
    while (count--) crc = (crc >> 8) ^ table[(crc ^ *bytes++) & 0xff];
    return crc;
}

#if defined(__x86_64__)
// The instruction takes three cycles, and one can begin in each. So long inputs are summed in three
// lanes of this many bytes side by side.
#define LANE 256

// What LANE zeroes make of each byte of a sum. A CRC is linear, so this joins the lanes.
static uint32_t past_lane[4][256];

static uint32_t skip_lane(uint32_t crc) {
    return past_lane[0][crc & 0xff] ^ past_lane[1][(crc >> 8) & 0xff]
        ^ past_lane[2][(crc >> 16) & 0xff] ^ past_lane[3][crc >> 24];
}

static uint64_t word_at(const unsigned char *bytes) {
    uint64_t word;
    memcpy(&word, bytes, 8);
    return word;
}

__attribute__((target("sse4.2"))) static uint32_t by_instruction(
    uint32_t crc, const unsigned char *bytes, size_t count) {
    uint64_t wide = crc;
    for (; count >= 3 * LANE; count -= 3 * LANE, bytes += 3 * LANE) {
        uint64_t second = 0, third = 0;
        for (size_t at = 0; at < LANE; at += 8) {
            wide = __builtin_ia32_crc32di(wide, word_at(bytes + at));
            second = __builtin_ia32_crc32di(second, word_at(bytes + LANE + at));
            third = __builtin_ia32_crc32di(third, word_at(bytes + 2 * LANE + at));
        }
        wide = skip_lane(skip_lane((uint32_t)wide) ^ (uint32_t)second) ^ third;
    }
    for (; count >= 8; count -= 8, bytes += 8) wide = __builtin_ia32_crc32di(wide, word_at(bytes));
    crc = (uint32_t)wide;
    for (; count; count--) crc = __builtin_ia32_crc32qi(crc, *bytes++);
    return crc;
}

static int has_instruction;
__attribute__((constructor)) static void look_for_instruction(void) {
    __builtin_cpu_init();
    has_instruction = __builtin_cpu_supports("sse4.2");
    if (!has_instruction) return;
    static const unsigned char zeroes[LANE];
    for (int place = 0; place < 4; place++) {
        for (uint32_t byte = 0; byte < 256; byte++) {
            past_lane[place][byte] = by_instruction(byte << (8 * place), zeroes, LANE);
        }
    }
}
#endif

uint32_t grepvine_crc32c(uint32_t crc, const void *bytes, size_t count) {
    crc = ~crc;
#if defined(__x86_64__)
    if (has_instruction) return ~by_instruction(crc, bytes, count);
#endif
    return ~by_table(crc, bytes, count);
}
