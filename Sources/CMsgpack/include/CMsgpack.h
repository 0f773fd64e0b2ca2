// Function wrappers for msgpack-c, whose macros and callback-based inline packers Swift cannot use
// directly.
#pragma once
#if !__has_include(<msgpack.h>)
#error "Grepvine needs msgpack-c: install libmsgpack-dev (Debian) or msgpack (Homebrew)."
#endif
#include <msgpack.h>
#include <stddef.h>
#include <stdint.h>

#if MSGPACK_VERSION_MAJOR >= 6
#include "../../CMsgpackLibrary/link-msgpack-c.h"
#else
#include "../../CMsgpackLibrary/link-msgpackc.h"
#endif

/// A msgpack-c packer and its growable output buffer, heap-allocated for a stable address.
typedef struct grepvine_packer grepvine_packer;

grepvine_packer *grepvine_packer_create(void);
void grepvine_packer_destroy(grepvine_packer *packer);
/// Empties the output buffer without freeing its memory.
void grepvine_packer_clear(grepvine_packer *packer);
const void *grepvine_packer_bytes(const grepvine_packer *packer);
size_t grepvine_packer_count(const grepvine_packer *packer);

// Each function returns 0, or -1 if out of memory.
int grepvine_pack_nil(grepvine_packer *packer);
int grepvine_pack_bool(grepvine_packer *packer, int value);
int grepvine_pack_int(grepvine_packer *packer, int64_t value);
int grepvine_pack_uint(grepvine_packer *packer, uint64_t value);
int grepvine_pack_double(grepvine_packer *packer, double value);
int grepvine_pack_string(grepvine_packer *packer, const void *bytes, size_t count);
int grepvine_pack_binary(grepvine_packer *packer, const void *bytes, size_t count);
int grepvine_pack_array(grepvine_packer *packer, size_t count);
int grepvine_pack_map(grepvine_packer *packer, size_t count);

/// Owns the memory of one unpacked object tree. Strings and binaries point into the input.
typedef struct grepvine_unpacker grepvine_unpacker;

grepvine_unpacker *grepvine_unpacker_create(void);
void grepvine_unpacker_destroy(grepvine_unpacker *unpacker);
/// Unpacks the object at `*offset` and advances the offset; returns null on failure. The object is
/// valid until the next call. The caller must validate the input's structure first, because
/// msgpack-c allocates an array's declared length before checking that the elements exist.
const msgpack_object *grepvine_unpack(
    grepvine_unpacker *unpacker, const void *bytes, size_t count, size_t *offset);
/// Returns a pointer to the `size` elements of an array, or to the 2 × `size` alternating keys and
/// values of a map.
static inline const msgpack_object *grepvine_elements(const msgpack_object *object) {
    _Static_assert(
        sizeof(msgpack_object_kv) == 2 * sizeof(msgpack_object), "a pair is two objects");
    return object->type == MSGPACK_OBJECT_MAP ? (const msgpack_object *)object->via.map.ptr
                                              : object->via.array.ptr;
}
