// msgpack-c, and functions for those uses of it that need the addresses of struct members.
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

/// Allocates a packer together with its growable output buffer, the `msgpack_sbuffer` in `data`.
msgpack_packer *grepvine_packer_create(void);
void grepvine_packer_destroy(msgpack_packer *packer);
/// Unpacks the object at `*offset` and advances the offset; returns null on failure. The object is
/// valid until the next call. The caller must validate the input's structure first, because
/// msgpack-c allocates an array's declared length before checking that the elements exist.
const msgpack_object *grepvine_unpack(
    msgpack_unpacked *unpacked, const void *bytes, size_t count, size_t *offset);
/// Returns a pointer to the `size` elements of an array, or to the 2 × `size` alternating keys and
/// values of a map.
static inline const msgpack_object *grepvine_elements(const msgpack_object *object) {
    _Static_assert(
        sizeof(msgpack_object_kv) == 2 * sizeof(msgpack_object), "a pair is two objects");
    return object->type == MSGPACK_OBJECT_MAP ? (const msgpack_object *)object->via.map.ptr
                                              : object->via.array.ptr;
}
