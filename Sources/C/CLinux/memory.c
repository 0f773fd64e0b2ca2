#include "CLinux.h"
#include <malloc.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static uintptr_t page_size(void) { return (uintptr_t)getpagesize(); }

int grepvine_is_resident(const void *start, size_t count) {
    const uintptr_t page = page_size();
    uintptr_t first = (uintptr_t)start & ~(page - 1);
    uintptr_t end = (uintptr_t)start + count;
    while (first < end) {
        unsigned char pages[64];
        size_t bytes = end - first;
        if (bytes > sizeof pages * page) bytes = sizeof pages * page;
        if (mincore((void *)first, bytes, pages) != 0) return 1;
        for (size_t index = 0; index < (bytes + page - 1) / page; index++) {
            if (!(pages[index] & 1)) return 0;
        }
        first += bytes;
    }
    return 1;
}

void grepvine_prefetch_pages(const void *start, size_t count) {
    uintptr_t first = (uintptr_t)start & ~(page_size() - 1);
    madvise((void *)first, (uintptr_t)start + count - first, MADV_WILLNEED);
}

void grepvine_load_pages(const void *start, size_t count) {
    const uintptr_t page = page_size();
    const volatile char *bytes = start;
    for (size_t offset = 0; offset < count; offset += page) (void)bytes[offset];
    if (count > 0) (void)bytes[count - 1];
}

void grepvine_prefault(uintptr_t address) {
#ifdef MADV_POPULATE_WRITE
    madvise((void *)(address & ~(page_size() - 1)), page_size(), MADV_POPULATE_WRITE);
#else
    (void)address;
#endif
}

void grepvine_limit_heap_blocks(int size) {
#ifdef __GLIBC__
    mallopt(M_MMAP_THRESHOLD, size);
    mallopt(M_TRIM_THRESHOLD, 2 * size);
#else
    (void)size;
#endif
}

void grepvine_disable_fast_bins(void) {
#ifdef __GLIBC__
    mallopt(M_MXFAST, 0);
#endif
}

void grepvine_trim_heap(void) {
#ifdef __GLIBC__
    // malloc_trim does not shrink the top of a per-thread arena, which can hold 64 MiB. Allocate
    // that space in blocks and release their pages with madvise.
    enum { count = 64, size = 1 << 20 };
    const uintptr_t page = page_size();
    void *blocks[count];
    for (int index = 0; index < count; index++) {
        if (!(blocks[index] = malloc(size))) continue;
        uintptr_t first = ((uintptr_t)blocks[index] + page - 1) & ~(page - 1);
        // The kernel rounds a length up, which would erase the header of the next block.
        uintptr_t end = ((uintptr_t)blocks[index] + size) & ~(page - 1);
        if (first < end) madvise((void *)first, end - first, MADV_DONTNEED);
    }
    for (int index = 0; index < count; index++) free(blocks[index]);
    malloc_trim(0);
#endif
}

static void handle_sigbus(int number) {
    static const char text[] =
        "grepvine: cannot read a mapped file in the data directory: the disk has failed, or the"
        " file was truncated while the node was running\n";
    ssize_t written = write(STDERR_FILENO, text, sizeof text - 1);
    (void)written;
    signal(number, SIG_DFL);
    raise(number);
}

void grepvine_install_sigbus_handler(void) {
    struct sigaction action = {.sa_handler = handle_sigbus};
    sigaction(SIGBUS, &action, NULL);
}
