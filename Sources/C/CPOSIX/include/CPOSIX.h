// The client library's only access to the operating system. The declarations are the same on every
// system; the implementation is POSIX, with faster calls on Linux (docs/design/client.md). Unless
// documented otherwise, a function that fails returns -errno.
#pragma once
#include <errno.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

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

struct sockaddr_storage;
/// Converts `address` for a socket of `socket_family` (4 or 6) and returns the length of `storage`.
uint32_t grepvine_to_sockaddr(
    const struct grepvine_address *address, int socket_family, struct sockaddr_storage *storage);
/// Converts a kernel address. An IPv4-mapped IPv6 address becomes an IPv4 address.
void grepvine_from_sockaddr(
    const struct sockaddr_storage *storage, struct grepvine_address *address);

/// Bit flags for `interest` and `ready`. A hang-up is always reported, even if not requested.
static const uint32_t grepvine_readable = 1;
static const uint32_t grepvine_writable = 2;
static const uint32_t grepvine_hung_up = 4;
/// Requests edge-triggered notification. Valid in `interest` only; -ENOTSUP except on Linux.
static const uint32_t grepvine_edges = 8;
/// The peer has shut down its sending side. Reported only with `grepvine_edges`.
static const uint32_t grepvine_peer_closed = 16;

struct grepvine_event {
    uint64_t token;
    uint32_t ready;
};

/// A set of descriptors to wait for, level-triggered unless `grepvine_edges` is set. Only one
/// thread at a time may use it.
typedef struct grepvine_poller grepvine_poller;

int grepvine_poll_create(grepvine_poller **poller);
void grepvine_poll_destroy(grepvine_poller *poller);
int grepvine_poll_add(grepvine_poller *poller, int fd, uint64_t token, uint32_t interest);
int grepvine_poll_modify(grepvine_poller *poller, int fd, uint64_t token, uint32_t interest);
int grepvine_poll_remove(grepvine_poller *poller, int fd);
/// Waits for up to `capacity` events and returns their number. A negative `nanoseconds` means no
/// timeout. Except on Linux, the timeout is rounded up to a millisecond.
int grepvine_poll_wait(
    grepvine_poller *poller, struct grepvine_event *events, int capacity, int64_t nanoseconds);

/// Non-blocking descriptors with which one thread wakes another: the two ends of a pipe, or the
/// same descriptor twice on Linux. `reader` is readable from a signal until it is cleared.
struct grepvine_wakeup {
    int reader, writer;
};

int grepvine_wakeup_create(struct grepvine_wakeup *wakeup);
void grepvine_wakeup_destroy(struct grepvine_wakeup wakeup);
int grepvine_wakeup_signal(struct grepvine_wakeup wakeup);
int grepvine_wakeup_clear(struct grepvine_wakeup wakeup);
/// Blocks until `reader` is readable, `milliseconds` have passed (never, if negative) or a signal
/// is handled. Returns 1 in the first case, otherwise 0. It needs no poller, which could be refused.
int grepvine_wakeup_wait(int reader, int milliseconds);

// TCP, non-blocking and close-on-exec.
int grepvine_listen(const struct grepvine_address *address, int backlog);
int grepvine_accept(int fd, struct grepvine_address *peer);
/// Starts a connection and returns its socket; `*pending` is set if the handshake is still in
/// progress. `segment` is the TCP maximum segment size in bytes, or 0 for the system's choice; it
/// is ignored except on Linux.
int grepvine_connect(const struct grepvine_address *address, int segment, int *pending);
/// Makes the connection fail when sent data stays unacknowledged for this long. By default the
/// kernel retransmits for about 15 minutes. Returns -ENOTSUP except on Linux.
int grepvine_set_tcp_user_timeout(int fd, int milliseconds);
/// Limits the unsent output that the kernel holds for a TCP socket, where that is supported.
void grepvine_limit_unsent(int fd, int bytes);
/// Returns 0 if a non-blocking connect succeeded, otherwise -errno.
int grepvine_connect_result(int fd);
int grepvine_local_address(int fd, struct grepvine_address *address);
int64_t grepvine_receive(int fd, void *bytes, size_t count);
/// Copies received bytes without consuming them.
int64_t grepvine_peek(int fd, void *bytes, size_t count);
/// Sends bytes, and never raises SIGPIPE.
int64_t grepvine_send(int fd, const void *bytes, size_t count);
int grepvine_shutdown_sending(int fd);
int grepvine_shutdown_receiving(int fd);
int grepvine_close(int fd);

/// Parses a numeric IP address. Returns 0, or -1 if `text` is not one.
int grepvine_address_parse(const char *text, uint16_t port, struct grepvine_address *address);
/// Writes the numeric host (without port) into `text`; `size` of at least 64 always suffices.
int grepvine_address_format(const struct grepvine_address *address, char *text, size_t size);
/// Resolves `host`, blocking the caller. Returns the number of addresses stored (at most
/// `capacity`), or a negative code for `grepvine_resolve_error`.
int grepvine_resolve(
    const char *host, uint16_t port, struct grepvine_address *addresses, int capacity);
const char *grepvine_resolve_error(int code);

/// Names the calling thread for tools such as top; at most 15 bytes.
void grepvine_name_thread(const char *name);
/// Starts a thread that runs `body`, and stores its identifier. It must be joined or detached.
int grepvine_thread_create(uint64_t *thread, void *(*body)(void *), void *argument);
void grepvine_thread_join(uint64_t thread);
void grepvine_thread_detach(uint64_t thread);

typedef struct grepvine_mutex grepvine_mutex;

/// Returns a new pthread mutex, or null if there is no memory.
grepvine_mutex *grepvine_mutex_create(void);
void grepvine_mutex_destroy(grepvine_mutex *mutex);
// Both return 0, or a positive errno value.
int grepvine_mutex_lock(grepvine_mutex *mutex);
int grepvine_mutex_try_lock(grepvine_mutex *mutex);
int grepvine_mutex_unlock(grepvine_mutex *mutex);

/// Nanoseconds since an arbitrary start. On Linux and Darwin they include the time for which the
/// machine was suspended, so that leases and cached values expire during it.
int64_t grepvine_monotonic_time(void);
/// Monotonic nanoseconds that are cheap to read, and may advance only with each scheduler tick.
int64_t grepvine_coarse_time(void);
/// The CPU time of the calling thread in nanoseconds, up to 10 ms out of date.
int64_t grepvine_thread_time(void);
/// Nanoseconds since 1970.
int64_t grepvine_wall_time(void);

/// Writes the host name to `name`, without a terminator if it does not fit.
int grepvine_host_name(char *name, size_t size);
/// Returns 1 if `path` exists, and otherwise 0.
int grepvine_file_exists(const char *path);
/// Returns 0 if the process may read `path`.
int grepvine_check_readable(const char *path);
/// The description of a positive errno value.
const char *grepvine_error_text(int code);
