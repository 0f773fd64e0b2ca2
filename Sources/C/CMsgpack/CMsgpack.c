#include "CMsgpack.h"
#include <stdlib.h>

struct buffered_packer {
    /// First, so that it has the address of the allocation.
    msgpack_packer packer;
    msgpack_sbuffer buffer;
};

msgpack_packer *grepvine_packer_create(void) {
    struct buffered_packer *both = malloc(sizeof *both);
    if (!both) return NULL;
    msgpack_sbuffer_init(&both->buffer);
    msgpack_packer_init(&both->packer, &both->buffer, msgpack_sbuffer_write);
    return &both->packer;
}

void grepvine_packer_destroy(msgpack_packer *packer) {
    msgpack_sbuffer_destroy(packer->data);
    free(packer);
}

const msgpack_object *grepvine_unpack(
    msgpack_unpacked *unpacked, const void *bytes, size_t count, size_t *offset) {
    msgpack_unpack_return result = msgpack_unpack_next(unpacked, bytes, count, offset);
    return result == MSGPACK_UNPACK_SUCCESS ? &unpacked->data : NULL;
}
