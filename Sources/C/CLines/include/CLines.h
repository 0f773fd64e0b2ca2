// Searches and escapes in the text of a collection, which has one element on each line. They are
// written in C so that they are optimised in a debug build too.
#pragma once
#include <stddef.h>
#include <stdint.h>

/// Returns how often `byte` occurs between the offsets `start` and `end`.
ptrdiff_t grepvine_count_byte(const uint8_t *text, ptrdiff_t start, ptrdiff_t end, uint8_t byte);

/// Returns the number of set bits in `length` bytes. Swift cannot choose POPCNT at run time.
ptrdiff_t grepvine_count_bits(const void *bytes, ptrdiff_t length);

/// Returns the offset just past `count` lines from `start`, or `end` if there are fewer.
ptrdiff_t grepvine_skip_lines(const uint8_t *text, ptrdiff_t start, ptrdiff_t end, ptrdiff_t count);

/// Returns the offset of the first line that begins with `name` and a tab or a line feed, or -1.
/// `start` must be the beginning of a line.
ptrdiff_t grepvine_find_line(
    const uint8_t *text, ptrdiff_t start, ptrdiff_t end, const uint8_t *name, ptrdiff_t length);

/// Writes the bytes to `output` with tabs, line feeds and backslashes escaped, and returns how many
/// it has written. `output` must have room for `length` bytes, and one more for each escape.
ptrdiff_t grepvine_escape(const uint8_t *bytes, ptrdiff_t length, uint8_t *output);

/// Writes the text to `output` with its escapes replaced, and returns the size of the result.
/// The text is one column. `output` must have room for `length` bytes. A final backslash is dropped.
ptrdiff_t grepvine_unescape(const uint8_t *text, ptrdiff_t length, uint8_t *output);

/// Returns the number of tabs, line feeds and backslashes.
ptrdiff_t grepvine_count_escapes(const uint8_t *bytes, ptrdiff_t length);

/// Returns the offset of the first tab or line feed from `start`, or `end` if there is none.
ptrdiff_t grepvine_column_end(const uint8_t *text, ptrdiff_t start, ptrdiff_t end);

/// Does the same, but also stops at a backslash.
ptrdiff_t grepvine_plain_end(const uint8_t *text, ptrdiff_t start, ptrdiff_t end);
