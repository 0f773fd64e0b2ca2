#include "CLinux.h"
#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define BATCH 32

int grepvine_datagram_bind(const struct grepvine_address *address) {
    int family = address->family == 6 ? AF_INET6 : AF_INET;
    int fd = socket(family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return -errno;
    int off = 0;
    if (family == AF_INET6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
    struct sockaddr_storage storage;
    socklen_t length = grepvine_to_sockaddr(address, address->family, &storage);
    if (bind(fd, (struct sockaddr *)&storage, length) < 0) {
        int code = errno;
        close(fd);
        return -code;
    }
    return fd;
}

/// Points each message header at its buffer in `slab` and at its address.
static void prepare_headers(
    struct mmsghdr *headers, struct iovec *vectors, struct sockaddr_storage *names,
    const uint8_t *slab, size_t slot, int count) {
    memset(headers, 0, sizeof *headers * (size_t)count);
    for (int index = 0; index < count; index++) {
        vectors[index].iov_base = (void *)(slab + slot * (size_t)index);
        vectors[index].iov_len = slot;
        headers[index].msg_hdr.msg_iov = &vectors[index];
        headers[index].msg_hdr.msg_iovlen = 1;
        headers[index].msg_hdr.msg_name = &names[index];
        headers[index].msg_hdr.msg_namelen = sizeof names[index];
    }
}

int grepvine_datagram_receive(
    int fd, uint8_t *slab, size_t slot, struct grepvine_datagram *datagrams, int count) {
    struct mmsghdr headers[BATCH];
    struct iovec vectors[BATCH];
    struct sockaddr_storage names[BATCH];
    if (count > BATCH) count = BATCH;
    prepare_headers(headers, vectors, names, slab, slot, count);
    int received;
    do received = recvmmsg(fd, headers, (unsigned)count, MSG_DONTWAIT, NULL);
    while (received < 0 && errno == EINTR);
    if (received < 0) return -errno;
    for (int index = 0; index < received; index++) {
        grepvine_from_sockaddr(&names[index], &datagrams[index].peer);
        datagrams[index].length = headers[index].msg_len;
        datagrams[index].truncated = (headers[index].msg_hdr.msg_flags & MSG_TRUNC) != 0;
    }
    return received;
}

int grepvine_datagram_send(
    int fd, int family, const uint8_t *slab, size_t slot,
    const struct grepvine_datagram *datagrams, int count) {
    struct mmsghdr headers[BATCH];
    struct iovec vectors[BATCH];
    struct sockaddr_storage names[BATCH];
    if (count > BATCH) count = BATCH;
    prepare_headers(headers, vectors, names, slab, slot, count);
    for (int index = 0; index < count; index++) {
        vectors[index].iov_len = datagrams[index].length;
        headers[index].msg_hdr.msg_namelen =
            grepvine_to_sockaddr(&datagrams[index].peer, family, &names[index]);
    }
    int sent;
    do sent = sendmmsg(fd, headers, (unsigned)count, MSG_DONTWAIT | MSG_NOSIGNAL);
    while (sent < 0 && errno == EINTR);
    return sent < 0 ? -errno : sent;
}
