// The poller and the wakeup on POSIX systems: poll(2) and a pipe. Linux uses epoll.c instead.
#include "platform.h"

#if !GREPVINE_LINUX
#include <limits.h>
#include <poll.h>
#include <stdlib.h>

/// The registered descriptors and their tokens, in parallel arrays. A client has about one
/// descriptor for each node, so a linear search suffices.
struct grepvine_poller {
    struct pollfd *entries;
    uint64_t *tokens;
    size_t count, capacity;
    /// The entry at which the next report starts, so that none is starved by a small event array.
    size_t next;
};

int grepvine_poll_create(grepvine_poller **poller) {
    *poller = calloc(1, sizeof **poller);
    return *poller ? 0 : -ENOMEM;
}

void grepvine_poll_destroy(grepvine_poller *poller) {
    free(poller->entries);
    free(poller->tokens);
    free(poller);
}

/// Returns the index of the entry for `fd`, or the number of entries if there is none.
static size_t find_entry(const grepvine_poller *poller, int fd) {
    size_t index = 0;
    while (index < poller->count && poller->entries[index].fd != fd) index++;
    return index;
}

static int reserve_entry(grepvine_poller *poller) {
    if (poller->count < poller->capacity) return 0;
    size_t capacity = poller->capacity ? 2 * poller->capacity : 8;
    struct pollfd *entries = realloc(poller->entries, capacity * sizeof *entries);
    if (!entries) return -ENOMEM;
    poller->entries = entries;
    uint64_t *tokens = realloc(poller->tokens, capacity * sizeof *tokens);
    if (!tokens) return -ENOMEM;
    poller->tokens = tokens;
    poller->capacity = capacity;
    return 0;
}

static void set_entry(
    grepvine_poller *poller, size_t index, int fd, uint64_t token, uint32_t interest) {
    int events = (interest & grepvine_readable ? POLLIN : 0)
        | (interest & grepvine_writable ? POLLOUT : 0);
    poller->entries[index] = (struct pollfd){.fd = fd, .events = (short)events};
    poller->tokens[index] = token;
}

static void remove_entry(grepvine_poller *poller, size_t index) {
    poller->count--;
    poller->entries[index] = poller->entries[poller->count];
    poller->tokens[index] = poller->tokens[poller->count];
}

int grepvine_poll_add(grepvine_poller *poller, int fd, uint64_t token, uint32_t interest) {
    if (interest & grepvine_edges) return -ENOTSUP;
    if (fcntl(fd, F_GETFD) < 0) return -errno;
    // An entry with this number belongs to a descriptor that was closed without being removed.
    size_t index = find_entry(poller, fd);
    if (index == poller->count) {
        int code = reserve_entry(poller);
        if (code < 0) return code;
        poller->count++;
    }
    set_entry(poller, index, fd, token, interest);
    return 0;
}

int grepvine_poll_modify(grepvine_poller *poller, int fd, uint64_t token, uint32_t interest) {
    if (interest & grepvine_edges) return -ENOTSUP;
    size_t index = find_entry(poller, fd);
    if (index == poller->count) return -ENOENT;
    set_entry(poller, index, fd, token, interest);
    return 0;
}

int grepvine_poll_remove(grepvine_poller *poller, int fd) {
    size_t index = find_entry(poller, fd);
    if (index == poller->count) return -ENOENT;
    remove_entry(poller, index);
    return 0;
}

static uint32_t from_poll_events(short events) {
    return (events & POLLIN ? grepvine_readable : 0) | (events & POLLOUT ? grepvine_writable : 0)
        | (events & (POLLHUP | POLLERR) ? grepvine_hung_up : 0);
}

static int to_milliseconds(int64_t nanoseconds) {
    if (nanoseconds < 0) return -1;
    int64_t milliseconds = nanoseconds / 1000000 + (nanoseconds % 1000000 != 0);
    return milliseconds > INT_MAX ? INT_MAX : (int)milliseconds;
}

int grepvine_poll_wait(
    grepvine_poller *poller, struct grepvine_event *events, int capacity, int64_t nanoseconds) {
    if (poll(poller->entries, (nfds_t)poller->count, to_milliseconds(nanoseconds)) < 0) {
        return errno == EINTR || errno == EAGAIN ? 0 : -errno;
    }
    // Closed descriptors are dropped, or every later call would return at once.
    for (size_t index = poller->count; index-- > 0;) {
        if (poller->entries[index].revents & POLLNVAL) remove_entry(poller, index);
    }
    int count = 0;
    size_t first = poller->next;
    for (size_t step = 0; step < poller->count && count < capacity; step++) {
        size_t index = (first + step) % poller->count;
        uint32_t ready = from_poll_events(poller->entries[index].revents);
        if (!ready) continue;
        events[count++] = (struct grepvine_event){.token = poller->tokens[index], .ready = ready};
        poller->next = index + 1;
    }
    return count;
}

int grepvine_wakeup_create(struct grepvine_wakeup *wakeup) {
    int ends[2];
    if (pipe(ends) < 0) return -errno;
    int reader = configure_descriptor(ends[0]), writer = configure_descriptor(ends[1]);
    if (reader >= 0 && writer >= 0) {
        *wakeup = (struct grepvine_wakeup){.reader = reader, .writer = writer};
        return 0;
    }
    if (reader >= 0) close(reader);
    if (writer >= 0) close(writer);
    return reader < 0 ? reader : writer;
}

void grepvine_wakeup_destroy(struct grepvine_wakeup wakeup) {
    close(wakeup.writer);
    close(wakeup.reader);
}
#endif
