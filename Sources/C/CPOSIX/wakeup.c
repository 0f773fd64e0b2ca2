// Signalling, clearing and awaiting a wakeup, which are the same for a counter and for a pipe.
#include "platform.h"
#include <poll.h>

int grepvine_wakeup_signal(struct grepvine_wakeup wakeup) {
    uint64_t one = 1;
    ssize_t written;
    do written = write(wakeup.writer, &one, sizeof one);
    while (written < 0 && errno == EINTR);
    return written < 0 && errno != EAGAIN ? -errno : 0;
}

int grepvine_wakeup_clear(struct grepvine_wakeup wakeup) {
    // A pipe holds a few signals at most. Any that remain cause one more wakeup.
    uint64_t signals[8];
    ssize_t received;
    do received = read(wakeup.reader, signals, sizeof signals);
    while (received < 0 && errno == EINTR);
    return received < 0 && errno != EAGAIN ? -errno : 0;
}

int grepvine_wakeup_wait(int reader, int milliseconds) {
    struct pollfd entry = {.fd = reader, .events = POLLIN};
    int count = poll(&entry, 1, milliseconds);
    // poll fails while the limit on open files is 0. A pause keeps the caller from spinning.
    if (count < 0 && errno != EINTR && milliseconds != 0) poll(NULL, 0, 10);
    return count > 0;
}
