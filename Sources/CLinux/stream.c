#include "address.h"
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/syscall.h>
#include <unistd.h>

static int close_with_errno(int fd) {
    int code = errno;
    close(fd);
    return -code;
}

static void set_option(int fd, int level, int option, int value) {
    setsockopt(fd, level, option, &value, sizeof value);
}

/// Disables Nagle's algorithm and enables TCP keepalive to detect dead peers.
static void configure_tcp(int fd) {
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, 30);
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, 10);
    set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, 3);
}

static int open_stream(const struct grepvine_address *address) {
    int family = address->family == 6 ? AF_INET6 : AF_INET;
    int fd = socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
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
    do accepted = accept4(fd, (struct sockaddr *)&storage, &length, SOCK_NONBLOCK | SOCK_CLOEXEC);
    while (accepted < 0 && (errno == EINTR || errno == ECONNABORTED));
    if (accepted < 0) return -errno;
    configure_tcp(accepted);
    grepvine_from_sockaddr(&storage, peer);
    return accepted;
}

int grepvine_connect(const struct grepvine_address *address, int segment, int *pending) {
    int fd = open_stream(address);
    if (fd < 0) return fd;
    configure_tcp(fd);
    if (segment > 0) set_option(fd, IPPROTO_TCP, TCP_MAXSEG, segment);
    struct sockaddr_storage storage;
    socklen_t length = grepvine_to_sockaddr(address, address->family, &storage);
    *pending = 0;
    if (connect(fd, (struct sockaddr *)&storage, length) == 0) return fd;
    if (errno != EINPROGRESS && errno != EINTR) return close_with_errno(fd);
    *pending = 1;
    return fd;
}

int grepvine_set_tcp_user_timeout(int fd, int milliseconds) {
    unsigned value = (unsigned)milliseconds;
    int code = setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &value, sizeof value);
    return code < 0 ? -errno : 0;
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

// Raw system calls, because libc's `recv` and `send` each spend two atomic operations on supporting
// thread cancellation.
int64_t grepvine_receive(int fd, void *bytes, size_t count) {
    ssize_t received;
    do received = syscall(SYS_recvfrom, fd, bytes, count, 0, NULL, NULL);
    while (received < 0 && errno == EINTR);
    return received < 0 ? -errno : received;
}

int64_t grepvine_send(int fd, const void *bytes, size_t count) {
    ssize_t sent;
    do sent = syscall(SYS_sendto, fd, bytes, count, MSG_NOSIGNAL, NULL, 0);
    while (sent < 0 && errno == EINTR);
    return sent < 0 ? -errno : sent;
}

int grepvine_shutdown_sending(int fd) { return shutdown(fd, SHUT_WR) < 0 ? -errno : 0; }

int grepvine_close(int fd) { return close(fd) < 0 ? -errno : 0; }
