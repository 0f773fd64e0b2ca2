// Wrappers for Linux features that Swift's Glibc module lacks or imports badly: epoll, eventfd,
// socket flags, batched datagrams, prefetch and CRC32C. Unless documented otherwise, a function
// that fails returns -errno.
#pragma once
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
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

/// CRC32C (Castagnoli) of `count` bytes, continuing from `crc` (0 to start).
uint32_t grepvine_crc32c(uint32_t crc, const void *bytes, size_t count);

/// An IP address and port. `family` is 4 or 6; `high` and `low` hold the address bytes in network
/// order (only the first four for family 4); `port` is in host order.
struct grepvine_address {
    uint64_t high, low;
    uint32_t scope;
    uint16_t port;
    uint8_t family;
};

/// Bit flags for `interest` and `ready`. A hang-up is always reported, even if not requested.
static const uint32_t grepvine_readable = 1;
static const uint32_t grepvine_writable = 2;
static const uint32_t grepvine_hung_up = 4;
/// Requests edge-triggered notification (EPOLLET). Valid in `interest` only.
static const uint32_t grepvine_edges = 8;
/// The peer has shut down its sending side (EPOLLRDHUP). Reported only with `grepvine_edges`.
static const uint32_t grepvine_peer_closed = 16;

struct grepvine_event {
    uint64_t token;
    uint32_t ready;
};

// epoll, level-triggered unless `grepvine_edges` is set.
int grepvine_poll_create(void);
int grepvine_poll_add(int poll, int fd, uint64_t token, uint32_t interest);
int grepvine_poll_modify(int poll, int fd, uint64_t token, uint32_t interest);
int grepvine_poll_remove(int poll, int fd);
/// Waits for up to `capacity` events (at most 256 per call) and returns their number. A negative
/// `nanoseconds` means no timeout.
int grepvine_poll_wait(
    int poll, struct grepvine_event *events, int capacity, int64_t nanoseconds);

// eventfd, non-blocking.
int grepvine_wakeup_create(void);
int grepvine_wakeup_signal(int fd);
int grepvine_wakeup_clear(int fd);

// TCP, non-blocking and close-on-exec.
int grepvine_listen(const struct grepvine_address *address, int backlog);
int grepvine_accept(int fd, struct grepvine_address *peer);
/// Starts a connection and returns its socket; `*pending` is set if the handshake is still in
/// progress. `segment` is the TCP maximum segment size in bytes, or 0 for the system's choice.
int grepvine_connect(const struct grepvine_address *address, int segment, int *pending);
/// Sets TCP_USER_TIMEOUT: the connection fails when sent data stays unacknowledged for this long.
/// By default the kernel retransmits for about 15 minutes.
int grepvine_set_tcp_user_timeout(int fd, int milliseconds);
/// Returns 0 if a non-blocking connect succeeded, otherwise -errno.
int grepvine_connect_result(int fd);
int grepvine_local_address(int fd, struct grepvine_address *address);
int64_t grepvine_receive(int fd, void *bytes, size_t count);
int64_t grepvine_send(int fd, const void *bytes, size_t count);
int grepvine_shutdown_sending(int fd);
int grepvine_close(int fd);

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

/// Parses a numeric IP address. Returns 0, or -1 if `text` is not one.
int grepvine_address_parse(const char *text, uint16_t port, struct grepvine_address *address);
/// Writes the numeric host (without port) into `text`; `size` of at least 64 always suffices.
int grepvine_address_format(const struct grepvine_address *address, char *text, size_t size);
/// Resolves `host`, blocking the caller. Returns the number of addresses stored (at most
/// `capacity`), or a negative getaddrinfo error code.
int grepvine_resolve(
    const char *host, uint16_t port, struct grepvine_address *addresses, int capacity);
const char *grepvine_resolve_error(int code);

/// Names the calling thread for tools such as top; at most 15 bytes.
void grepvine_name_thread(const char *name);

/// Raises the calling thread's nice value by `steps`. Five steps reduce its scheduling weight to a
/// third; 39 steps always reach the lowest priority.
void grepvine_lower_thread_priority(int steps);

/// Requests a short time slice for the calling thread, which lowers its wake-up latency without
/// changing its CPU share. Has no effect before Linux 6.12.
void grepvine_shorten_time_slice(void);

/// Raises the soft limit on open files to the hard limit and returns the resulting limit.
int64_t grepvine_raise_descriptor_limit(void);

/// Records the first SIGINT, SIGTERM or SIGHUP instead of ending the process, until a child is
/// spawned. Signals that are ignored stay ignored.
void grepvine_defer_signals(void);
/// Returns the signal that `grepvine_defer_signals` recorded, or 0.
int grepvine_deferred_signal(void);
/// Spawns a child process from the null-terminated argument vector `words`, searching PATH. SIGINT,
/// SIGTERM and SIGHUP are forwarded to the child from then on. Returns its pid, or -errno.
int64_t grepvine_spawn_process(char *const *argv);
/// Waits for a child process to exit. Returns its exit code, 128 plus the signal number if it was
/// killed (as shells do), or -1 if waiting fails.
int grepvine_wait_process(int64_t process);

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

/// Prefaults the page at `address`, as a write would. Does nothing if the address is not mapped
/// writable, or before Linux 5.14.
void grepvine_prefault(uintptr_t address);
/// Installs a SIGBUS handler that prints a diagnostic before the process terminates. SIGBUS is
/// raised when a mapped file cannot be read.
void grepvine_install_sigbus_handler(void);
