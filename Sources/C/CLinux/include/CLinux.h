// The Linux interfaces that only a node and the command line use: batched datagrams, scheduling,
// memory mappings and processes. Unless documented otherwise, a function that fails returns -errno.
#pragma once
#ifndef __linux__
#error "A Grepvine node needs Linux. Only the Grepvine library builds on other systems."
#endif
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "CPOSIX.h"
#include <stddef.h>
#include <stdint.h>

/// Prefetches the cache line that contains `address`. Never faults.
static inline void grepvine_prefetch(const void *address) { __builtin_prefetch(address, 0, 3); }

/// Compares 8 hash table slots at once. Bit `i` of the result is set if the top 16 bits of
/// `slots[i]` equal `fingerprint`.
static inline uint32_t grepvine_match_slots(const uint64_t *slots, uint16_t fingerprint) {
    _Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "requires a little-endian target");
    typedef uint32_t halves __attribute__((ext_vector_type(16), aligned(8), may_alias));
    typedef _Bool bits __attribute__((ext_vector_type(8)));
    halves line = *(const halves *)slots;
    bits found = __builtin_convertvector(line.odd >> 16 == (uint32_t)fingerprint, bits);
    return __builtin_bit_cast(uint8_t, found);
}

/// Describes one datagram of a batch. Its payload is in the slab's buffer with the same index.
struct grepvine_datagram {
    struct grepvine_address peer;
    uint32_t length;
    uint32_t truncated;
};

/// Maximum number of datagrams per call.
static const int grepvine_datagram_batch = 32;

int grepvine_datagram_bind(const struct grepvine_address *address);
/// Receives up to `count` datagrams into `slab`, one every `slot` bytes.
int grepvine_datagram_receive(
    int fd, uint8_t *slab, size_t slot, struct grepvine_datagram *datagrams, int count);
/// Sends `count` datagrams from `slab` and returns how many the kernel accepted. `family` is the
/// socket's address family; on an IPv6 socket, IPv4 peers get IPv4-mapped addresses.
int grepvine_datagram_send(
    int fd, int family, const uint8_t *slab, size_t slot,
    const struct grepvine_datagram *datagrams, int count);

/// Raises the calling thread's nice value by 5, which reduces its scheduling weight to a third. At
/// a much lower priority, a thread starves on a busy machine, and delays the exit of its process.
void grepvine_lower_thread_priority(void);

/// Requests a short time slice for the calling thread, which lowers its wake-up latency without
/// changing its CPU share. Has no effect before Linux 6.12.
void grepvine_shorten_time_slice(void);

/// Holds back the partial segments of a TCP socket until its sending side is shut down, or for at
/// most 200 ms (TCP_CORK).
void grepvine_cork(int descriptor);

/// Raises the soft limit on open files to the hard limit and returns the resulting limit.
int64_t grepvine_raise_descriptor_limit(void);

/// Records the first SIGINT, SIGTERM, SIGHUP or SIGQUIT instead of ending the process, until a job
/// is started. Signals that are ignored stay ignored.
void grepvine_defer_signals(void);
/// Returns the signal that `grepvine_defer_signals` recorded, or 0.
int grepvine_deferred_signal(void);

/// A command and all its descendants, under a supervisor process that kills them if the caller dies.
typedef struct grepvine_job grepvine_job;

/// Every event but the first says that no process of the job is left.
enum grepvine_job_event_kind {
    /// The command has exited, and other processes still run.
    grepvine_job_lingers,
    /// `number` is the command's exit code, or 128 plus the number of the signal that ended it.
    grepvine_job_exited,
    /// The command could not be started, and `number` is the errno value.
    grepvine_job_failed,
    /// A deadline has passed.
    grepvine_job_stopped,
    /// The supervisor was killed.
    grepvine_job_unsupervised,
};

struct grepvine_job_event {
    enum grepvine_job_event_kind kind;
    int number;
};

/// Starts a job from a null-terminated argument vector, searching PATH, and forwards the four signals
/// to it from then on. Its processes get SIGTERM at `stop_at` and SIGKILL at `kill_at`, both values
/// of `grepvine_monotonic_time`. Returns -ENOTSUP if /proc does not show the caller.
int grepvine_job_start(char *const *argv, int64_t stop_at, int64_t kill_at, grepvine_job **job);
/// Replaces the deadlines. Once `stop_at` has passed, `kill_at` can only be brought forward.
void grepvine_job_set_deadlines(grepvine_job *job, int64_t stop_at, int64_t kill_at);
/// Waits for the next event.
struct grepvine_job_event grepvine_job_next_event(grepvine_job *job);
void grepvine_job_destroy(grepvine_job *job);

/// Returns whether `count` bytes of a mapped file are resident in memory, so that reading them
/// needs no disk I/O.
int grepvine_is_resident(const void *start, size_t count);
/// Starts read-ahead of a range of a mapped file (MADV_WILLNEED) and returns immediately.
void grepvine_prefetch_pages(const void *start, size_t count);
/// Touches every page of a mapped range, blocking until each has been read from disk.
void grepvine_load_pages(const void *start, size_t count);
/// Returns freed heap memory to the operating system. glibc otherwise retains tens of megabytes for
/// reuse.
void grepvine_trim_heap(void);
/// Makes `free` return blocks of at least this size to the operating system at once, and retain up
/// to twice as much for each thread. glibc's own thresholds depend on the history of the heap.
void grepvine_limit_heap_blocks(int size);
/// Makes glibc merge small blocks when they are freed, and not before each large allocation, when
/// they have left the cache. That saves a tenth of the CPU time of pipelined atomic commands.
void grepvine_disable_fast_bins(void);

/// Prefaults the page at `address`, as a write would. Does nothing if the address is not mapped
/// writable, or before Linux 5.14.
void grepvine_prefault(uintptr_t address);
/// Installs a SIGBUS handler that prints a diagnostic before the process terminates. SIGBUS is
/// raised when a mapped file cannot be read.
void grepvine_install_sigbus_handler(void);
