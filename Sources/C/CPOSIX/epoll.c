// The poller and the wakeup on Linux: epoll and eventfd. Other systems use poll.c instead.
#include "platform.h"

#if GREPVINE_LINUX
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <time.h>

#define BATCH 256

struct grepvine_poller {
    int fd;
};

static uint32_t to_epoll_events(uint32_t interest) {
    return (interest & grepvine_readable ? (uint32_t)EPOLLIN : 0)
        | (interest & grepvine_writable ? (uint32_t)EPOLLOUT : 0)
        | (interest & grepvine_edges ? (uint32_t)(EPOLLET | EPOLLRDHUP) : 0);
}

static uint32_t from_epoll_events(uint32_t events) {
    return (events & EPOLLIN ? grepvine_readable : 0) | (events & EPOLLOUT ? grepvine_writable : 0)
        | (events & EPOLLRDHUP ? grepvine_peer_closed : 0)
        | (events & (EPOLLHUP | EPOLLERR) ? grepvine_hung_up : 0);
}

static int control(int poll, int operation, int fd, uint64_t token, uint32_t interest) {
    struct epoll_event event = {.events = to_epoll_events(interest), .data.u64 = token};
    return epoll_ctl(poll, operation, fd, &event) < 0 ? -errno : 0;
}

int grepvine_poll_create(grepvine_poller **poller) {
    int fd = epoll_create1(EPOLL_CLOEXEC);
    if (fd < 0) return -errno;
    *poller = malloc(sizeof **poller);
    if (!*poller) return close_with_errno(fd);
    (*poller)->fd = fd;
    return 0;
}

void grepvine_poll_destroy(grepvine_poller *poller) {
    close(poller->fd);
    free(poller);
}

int grepvine_poll_add(grepvine_poller *poller, int fd, uint64_t token, uint32_t interest) {
    return control(poller->fd, EPOLL_CTL_ADD, fd, token, interest);
}

int grepvine_poll_modify(grepvine_poller *poller, int fd, uint64_t token, uint32_t interest) {
    return control(poller->fd, EPOLL_CTL_MOD, fd, token, interest);
}

int grepvine_poll_remove(grepvine_poller *poller, int fd) {
    return control(poller->fd, EPOLL_CTL_DEL, fd, 0, 0);
}

// Uses epoll_pwait2 for nanosecond timeouts. Before Linux 5.11, rounds up to milliseconds.
static int wait_for_events(int poll, struct epoll_event *batch, int capacity, int64_t nanoseconds) {
    if (nanoseconds > 0 && nanoseconds % 1000000 != 0) {
        struct timespec timeout = {nanoseconds / 1000000000, nanoseconds % 1000000000};
        long count = syscall(SYS_epoll_pwait2, poll, batch, capacity, &timeout, NULL, 0);
        if (count >= 0 || errno != ENOSYS) return (int)count;
    }
    int milliseconds = nanoseconds < 0 ? -1 : (int)((nanoseconds + 999999) / 1000000);
    return epoll_wait(poll, batch, capacity, milliseconds);
}

int grepvine_poll_wait(
    grepvine_poller *poller, struct grepvine_event *events, int capacity, int64_t nanoseconds) {
    struct epoll_event batch[BATCH];
    if (capacity > BATCH) capacity = BATCH;
    int count = wait_for_events(poller->fd, batch, capacity, nanoseconds);
    if (count < 0) return errno == EINTR ? 0 : -errno;
    for (int index = 0; index < count; index++) {
        events[index].token = batch[index].data.u64;
        events[index].ready = from_epoll_events(batch[index].events);
    }
    return count;
}

int grepvine_wakeup_create(struct grepvine_wakeup *wakeup) {
    int fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (fd < 0) return -errno;
    *wakeup = (struct grepvine_wakeup){.reader = fd, .writer = fd};
    return 0;
}

void grepvine_wakeup_destroy(struct grepvine_wakeup wakeup) { close(wakeup.reader); }
#endif
