#include "platform.h"
#include <string.h>
#include <time.h>

static int64_t read_clock(clockid_t clock) {
    struct timespec time = {0};
    clock_gettime(clock, &time);
    return (int64_t)time.tv_sec * 1000000000 + time.tv_nsec;
}

int64_t grepvine_coarse_time(void) {
#if GREPVINE_LINUX
    return read_clock(CLOCK_MONOTONIC_COARSE);
#else
    return read_clock(CLOCK_MONOTONIC);
#endif
}

int64_t grepvine_monotonic_time(void) {
#if GREPVINE_LINUX
    // Linux's CLOCK_MONOTONIC stops while the machine is suspended. Darwin's does not.
    return read_clock(CLOCK_BOOTTIME);
#else
    return read_clock(CLOCK_MONOTONIC);
#endif
}

int64_t grepvine_wall_time(void) { return read_clock(CLOCK_REALTIME); }

int64_t grepvine_thread_time(void) {
#if GREPVINE_LINUX
    // The CPU clock needs a system call, so it is read once per tick of the coarse clock.
    static _Thread_local int64_t tick, used;
    int64_t now = read_clock(CLOCK_MONOTONIC_COARSE);
    if (now >> 20 != tick) used = read_clock(CLOCK_THREAD_CPUTIME_ID);
    tick = now >> 20;
    return used;
#else
    return read_clock(CLOCK_THREAD_CPUTIME_ID);
#endif
}

int grepvine_host_name(char *name, size_t size) { return gethostname(name, size) < 0 ? -errno : 0; }

int grepvine_file_exists(const char *path) { return access(path, F_OK) == 0; }

int grepvine_check_readable(const char *path) { return access(path, R_OK) < 0 ? -errno : 0; }

const char *grepvine_error_text(int code) { return strerror(code); }
