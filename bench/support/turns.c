// A library for LD_PRELOAD that keeps the CPU time of the longest turn of a server's event loop:
// the time of its main thread between two waits for events. The result is in nanoseconds, in the
// eight bytes of the file $LONGEST_TURN_DIRECTORY/PID. Another process may reset it to zero.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *longest;
static __thread int is_main_thread;
static int64_t turn_start;

__attribute__((constructor)) static void map_result(void) {
    char *path;
    if (asprintf(&path, "%s/%d", getenv("LONGEST_TURN_DIRECTORY"), getpid()) < 0) abort();
    int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0 || ftruncate(file, sizeof *longest) < 0) abort();
    longest = mmap(NULL, sizeof *longest, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (longest == MAP_FAILED) abort();
    is_main_thread = 1;
}

static int64_t cpu_time(void) {
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return now.tv_sec * 1000000000 + now.tv_nsec;
}

static void end_turn(void) {
    if (!is_main_thread || turn_start == 0) return;
    int64_t length = cpu_time() - turn_start;
    if (length > *longest) *longest = length;
}

static void begin_turn(void) {
    if (is_main_thread) turn_start = cpu_time();
}

int epoll_wait(int poller, struct epoll_event *events, int capacity, int milliseconds) {
    end_turn();
    int count = epoll_pwait(poller, events, capacity, milliseconds, NULL);
    begin_turn();
    return count;
}

// Grepvine calls epoll_pwait2 this way, because older C libraries lack it.
long syscall(long number, ...) {
    static long (*next)(long, ...);
    if (!next) next = dlsym(RTLD_NEXT, "syscall");
    long words[6];
    va_list arguments;
    va_start(arguments, number);
    for (int index = 0; index < 6; index++) words[index] = va_arg(arguments, long);
    va_end(arguments);
    if (number == SYS_epoll_pwait2) end_turn();
    long result = next(number, words[0], words[1], words[2], words[3], words[4], words[5]);
    if (number == SYS_epoll_pwait2) begin_turn();
    return result;
}
