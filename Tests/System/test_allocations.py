"""The allocations that three nodes make for common writes, counted by a preloaded library."""

import os
import sys

from harness import Connection, require

COUNTER = """
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>

void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t);
void *__libc_realloc(void *, size_t), *__libc_memalign(size_t, size_t);

static long early, *count = &early;

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("ALLOCATION_COUNT"), O_RDWR);
    count = mmap(0, sizeof *count, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
}

static void *counted(void *block) {
    __atomic_fetch_add(count, 1, __ATOMIC_RELAXED);
    return block;
}

void *malloc(size_t size) { return counted(__libc_malloc(size)); }
void *calloc(size_t number, size_t size) { return counted(__libc_calloc(number, size)); }
void *realloc(void *block, size_t size) { return counted(__libc_realloc(block, size)); }
void *aligned_alloc(size_t unit, size_t size) { return counted(__libc_memalign(unit, size)); }

int posix_memalign(void **block, size_t unit, size_t size) {
    return (*block = aligned_alloc(unit, size)) ? 0 : ENOMEM;
}
"""

SETEX = [("SETEX", f"page:{n}", 100, "x" * 100) for n in range(10)]
INCR = [("INCR", f"counter:{n}") for n in range(10)]

# The commands of one call, and the most allocations for it on all nodes together. The counts are
# about 6, 61 and 114.
BOUNDS = {
    "ten SETEX in a pipeline": (SETEX, 14),
    "ten INCR in a pipeline": (INCR, 85),
    "ten SETEX in MULTI": ([("MULTI",), *SETEX, ("EXEC",)], 150),
}
CALLS = 100


def test_writes_stay_within_their_bounds_on_allocations(new_cluster, tmp_path):
    source, library, count = (tmp_path / name for name in ("counter.c", "counter.so", "count"))
    source.write_text(COUNTER)
    count.write_bytes(bytes(8))
    require("clang", "-shared", "-fPIC", "-o", library, source)
    environment = os.environ | dict(LD_PRELOAD=str(library), ALLOCATION_COUNT=str(count))
    node, *_ = new_cluster().start(3, env=environment)

    def total():
        return int.from_bytes(count.read_bytes(), sys.byteorder)

    def measure(client, commands):
        before = total()
        for _ in range(CALLS):
            replies = client.pipeline(commands)
            results = replies[-1] if commands[-1] == ("EXEC",) else replies
            assert all(each == b"OK" or isinstance(each, int) for each in results), replies
        return (total() - before) / CALLS

    assert total() > 0, "the library counts nothing"
    with Connection(node.resp) as client:
        # Periodic work and growing buffers only add to a count, so the lowest one is the truest.
        counts = {
            name: min(measure(client, commands) for _ in range(5))
            for name, (commands, _) in BOUNDS.items()}
    print(counts)
    assert all(counts[name] <= bound for name, (_, bound) in BOUNDS.items()), counts
