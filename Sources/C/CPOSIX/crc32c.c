#include "platform.h"
#include <string.h>

#if defined(__x86_64__) && !defined(GREPVINE_POSIX_ONLY)
#define HAS_CRC_INSTRUCTION
#include <cpuid.h>
#endif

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

static uint32_t crc_software(uint32_t crc, const unsigned char *bytes, size_t count) {
    while (count--) crc = (crc >> 8) ^ table[(crc ^ *bytes++) & 0xff];
    return crc;
}

#ifdef HAS_CRC_INSTRUCTION
// The CRC32 instruction has a latency of three cycles and a throughput of one per cycle, so long
// inputs are processed as three interleaved lanes of this many bytes.
#define LANE 256

// Lookup table that advances a CRC over LANE zero bytes, one row per byte of the CRC. CRCs are
// linear, so this table combines the results of the lanes.
static uint32_t shift_table[4][256];

static uint32_t shift_lane(uint32_t crc) {
    return shift_table[0][crc & 0xff] ^ shift_table[1][(crc >> 8) & 0xff]
        ^ shift_table[2][(crc >> 16) & 0xff] ^ shift_table[3][crc >> 24];
}

static uint64_t load64(const unsigned char *bytes) {
    uint64_t word;
    memcpy(&word, bytes, 8);
    return word;
}

__attribute__((target("sse4.2,crc32"))) static uint32_t crc_hardware(
    uint32_t crc, const unsigned char *bytes, size_t count) {
    uint64_t first = crc;
    for (; count >= 3 * LANE; count -= 3 * LANE, bytes += 3 * LANE) {
        uint64_t second = 0, third = 0;
        for (size_t offset = 0; offset < LANE; offset += 8) {
            first = __builtin_ia32_crc32di(first, load64(bytes + offset));
            second = __builtin_ia32_crc32di(second, load64(bytes + LANE + offset));
            third = __builtin_ia32_crc32di(third, load64(bytes + 2 * LANE + offset));
        }
        first = shift_lane(shift_lane((uint32_t)first) ^ (uint32_t)second) ^ third;
    }
    for (; count >= 8; count -= 8, bytes += 8) first = __builtin_ia32_crc32di(first, load64(bytes));
    crc = (uint32_t)first;
    for (; count; count--) crc = __builtin_ia32_crc32qi(crc, *bytes++);
    return crc;
}

static int has_sse42;
__attribute__((constructor)) static void detect_sse42(void) {
    unsigned eax, ebx, ecx, edx;
    has_sse42 = __get_cpuid(1, &eax, &ebx, &ecx, &edx) && (ecx & bit_SSE4_2);
    if (!has_sse42) return;
    static const unsigned char zeroes[LANE];
    for (int position = 0; position < 4; position++) {
        for (uint32_t byte = 0; byte < 256; byte++) {
            shift_table[position][byte] = crc_hardware(byte << (8 * position), zeroes, LANE);
        }
    }
}
#endif

uint32_t grepvine_crc32c(uint32_t crc, const void *bytes, size_t count) {
    crc = ~crc;
#ifdef HAS_CRC_INSTRUCTION
    if (has_sse42) return ~crc_hardware(crc, bytes, count);
#endif
    return ~crc_software(crc, bytes, count);
}
