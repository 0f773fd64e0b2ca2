#include "platform.h"
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#if GREPVINE_LINUX
#include <sys/syscall.h>
#endif

_Static_assert(EAGAIN == EWOULDBLOCK, "callers compare only with EAGAIN");

static void set_option(int fd, int level, int option, int value) {
    setsockopt(fd, level, option, &value, sizeof value);
}

/// Disables Nagle's algorithm and enables TCP keepalive to detect dead peers. POSIX has no options
/// for the keepalive times.
static void configure_tcp(int fd) {
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
#if GREPVINE_LINUX
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, 30);
#elif GREPVINE_DARWIN
    set_option(fd, IPPROTO_TCP, TCP_KEEPALIVE, 30);
    // Darwin's own way to suppress SIGPIPE, which is older than its MSG_NOSIGNAL.
    set_option(fd, SOL_SOCKET, SO_NOSIGPIPE, 1);
#endif
#if GREPVINE_LINUX || GREPVINE_DARWIN
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, 10);
    set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, 3);
#endif
}

// The next four functions are system calls that return -1 and set errno when they fail.
#if GREPVINE_LINUX
static int open_socket(int family) {
    return socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

static int accept_socket(int fd, struct sockaddr *peer, socklen_t *length) {
    return accept4(fd, peer, length, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

// Raw system calls, because libc's `recv` and `send` each spend two atomic operations on supporting
// thread cancellation.
static ssize_t receive_bytes(int fd, void *bytes, size_t count, int flags) {
    return syscall(SYS_recvfrom, fd, bytes, count, flags, NULL, NULL);
}

static ssize_t send_bytes(int fd, const void *bytes, size_t count) {
    return syscall(SYS_sendto, fd, bytes, count, MSG_NOSIGNAL, NULL, 0);
}
#else
static int configure_socket(int fd) {
    if (fd < 0) return -1;
    int result = configure_descriptor(fd);
    if (result < 0) errno = -result;
    return result < 0 ? -1 : fd;
}

static int open_socket(int family) { return configure_socket(socket(family, SOCK_STREAM, 0)); }

static int accept_socket(int fd, struct sockaddr *peer, socklen_t *length) {
    return configure_socket(accept(fd, peer, length));
}

static ssize_t receive_bytes(int fd, void *bytes, size_t count, int flags) {
    return recv(fd, bytes, count, flags);
}

static ssize_t send_bytes(int fd, const void *bytes, size_t count) {
    return send(fd, bytes, count, MSG_NOSIGNAL);
}
#endif

static int open_stream(const struct grepvine_address *address) {
    int fd = open_socket(address->family == 6 ? AF_INET6 : AF_INET);
    return fd < 0 ? -errno : fd;
}

int grepvine_listen(const struct grepvine_address *address, int backlog) {
    int fd = open_stream(address);
    if (fd < 0) return fd;
    set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    if (address->family == 6) set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    struct sockaddr_storage storage;
    socklen_t length = grepvine_to_sockaddr(address, address->family, &storage);
    if (bind(fd, (struct sockaddr *)&storage, length) < 0) return close_with_errno(fd);
    return listen(fd, backlog) < 0 ? close_with_errno(fd) : fd;
}

int grepvine_accept(int fd, struct grepvine_address *peer) {
    struct sockaddr_storage storage;
    socklen_t length = sizeof storage;
    int accepted;
    do accepted = accept_socket(fd, (struct sockaddr *)&storage, &length);
    while (accepted < 0 && (errno == EINTR || errno == ECONNABORTED));
    if (accepted < 0) return -errno;
    configure_tcp(accepted);
    // The kernel would otherwise hold megabytes for each client that does not read.
    grepvine_limit_unsent(accepted, 256 << 10);
    grepvine_from_sockaddr(&storage, peer);
    return accepted;
}

int grepvine_connect(const struct grepvine_address *address, int segment, int *pending) {
    int fd = open_stream(address);
    if (fd < 0) return fd;
    configure_tcp(fd);
#if GREPVINE_LINUX
    if (segment > 0) set_option(fd, IPPROTO_TCP, TCP_MAXSEG, segment);
#else
    (void)segment;
#endif
    struct sockaddr_storage storage;
    socklen_t length = grepvine_to_sockaddr(address, address->family, &storage);
    *pending = connect(fd, (struct sockaddr *)&storage, length) < 0;
    if (*pending && errno != EINPROGRESS && errno != EINTR) return close_with_errno(fd);
    return fd;
}

int grepvine_set_tcp_user_timeout(int fd, int milliseconds) {
#if GREPVINE_LINUX
    int code = setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &milliseconds, sizeof milliseconds);
    return code < 0 ? -errno : 0;
#else
    (void)fd;
    (void)milliseconds;
    return -ENOTSUP;
#endif
}

void grepvine_limit_unsent(int fd, int bytes) {
#if GREPVINE_LINUX || GREPVINE_DARWIN
    set_option(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, bytes);
#else
    (void)fd;
    (void)bytes;
#endif
}

int grepvine_connect_result(int fd) {
    int code = 0;
    socklen_t length = sizeof code;
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &code, &length) < 0) return -errno;
    return -code;
}

int grepvine_local_address(int fd, struct grepvine_address *address) {
    struct sockaddr_storage storage;
    socklen_t length = sizeof storage;
    if (getsockname(fd, (struct sockaddr *)&storage, &length) < 0) return -errno;
    grepvine_from_sockaddr(&storage, address);
    return 0;
}

static int64_t receive(int fd, void *bytes, size_t count, int flags) {
    ssize_t received;
    do received = receive_bytes(fd, bytes, count, flags);
    while (received < 0 && errno == EINTR);
    return received < 0 ? -errno : received;
}

int64_t grepvine_receive(int fd, void *bytes, size_t count) { return receive(fd, bytes, count, 0); }

int64_t grepvine_peek(int fd, void *bytes, size_t count) {
    return receive(fd, bytes, count, MSG_PEEK);
}

int64_t grepvine_send(int fd, const void *bytes, size_t count) {
    ssize_t sent;
    do sent = send_bytes(fd, bytes, count);
    while (sent < 0 && errno == EINTR);
    return sent < 0 ? -errno : sent;
}

int grepvine_shutdown_sending(int fd) { return shutdown(fd, SHUT_WR) < 0 ? -errno : 0; }

int grepvine_shutdown_receiving(int fd) { return shutdown(fd, SHUT_RD) < 0 ? -errno : 0; }

int grepvine_close(int fd) { return close(fd) < 0 ? -errno : 0; }
