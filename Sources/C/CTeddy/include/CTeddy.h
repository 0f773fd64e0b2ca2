// The inner loop of `Prefilter`. It is written in C because Swift has no byte shuffle, and cannot
// choose instructions at run time.
#include <stdint.h>

enum { grepvine_teddy_max_probes = 4, grepvine_teddy_max_length = 64 };

// Up to eight sequences of byte sets. Each has one bit in every byte of the tables.
typedef struct {
    // For each offset, 256 entries: the sequences that accept a byte there, or are shorter.
    const uint8_t *_Nonnull accepting;
    // For each offset, the sequences that end there.
    const uint8_t *_Nonnull ending;
    // The length of the longest sequence, and the offsets that the vector loop tests first.
    uint8_t length, probe_count, offsets[grepvine_teddy_max_probes];
    // Whether a sequence that begins with an ASCII byte must not be followed by a letter or digit.
    _Bool ends_word;
    // For each offset, `accepting` by the low and by the high nibble of a byte.
    uint8_t nibbles[grepvine_teddy_max_length][2][16];
} grepvine_teddy;

// `tables` holds `accepting` and then `ending`, and must outlive `teddy`.
void grepvine_teddy_init(
    grepvine_teddy *_Nonnull teddy, const uint8_t *_Nonnull tables, uint8_t length);

// Makes the vector loop test one more offset.
void grepvine_teddy_add_probe(grepvine_teddy *_Nonnull teddy, uint8_t offset);

// Returns the offset of the first sequence that lies within `count` bytes, or `count`.
long grepvine_teddy_find(
    const grepvine_teddy *_Nonnull teddy, const void *_Nonnull text, long count);

// The parts of `RecordLayout` that lead from a record to its value and to the next record.
typedef struct {
    // Offsets in the header, and its size.
    uint8_t value_length, key_length, flags, type, header_size;
    // A record is a string in place if it has a lower type and none of the other flags.
    uint8_t first_other_type;
    uint16_t other_flags, expiry_flag, stamp_flag;
} grepvine_record_layout;

// Passes over the records of a log from the offset `start`, as long as they are strings in place
// that are shorter than `min_length` or have no sequence. Without `teddy`, only the length counts.
// Returns the offset of the first other record, or of the first one from `end`.
//
// `memo` is that of `RecordMemo`. If given, a record must also have an entry from 1 to `max_entry`.
long grepvine_teddy_find_record(
    const grepvine_teddy *_Nullable teddy, long min_length, grepvine_record_layout layout,
    const void *_Nonnull log, long start, long end, const void *_Nullable memo, uint8_t max_entry);
