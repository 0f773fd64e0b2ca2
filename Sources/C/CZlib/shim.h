// Function wrappers for zlib's initialisers, which are macros that Swift cannot import.
#pragma once
#include <string.h>
#include <zlib.h>

static inline int grepvine_deflate_init(z_stream *stream, int level) {
    memset(stream, 0, sizeof *stream);
    return deflateInit2(stream, level, Z_DEFLATED, 15, 8, Z_DEFAULT_STRATEGY);
}

// Accepts either only the gzip format (RFC 1952) or only the zlib format.
static inline int grepvine_inflate_init(z_stream *stream, _Bool is_gzip) {
    memset(stream, 0, sizeof *stream);
    return inflateInit2(stream, is_gzip ? 16 + 15 : 15);
}
