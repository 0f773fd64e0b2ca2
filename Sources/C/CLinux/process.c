#include "CLinux.h"
#include <errno.h>
#include <signal.h>
#include <spawn.h>
#include <sys/resource.h>
#include <sys/wait.h>

extern char **environ;

int64_t grepvine_raise_descriptor_limit(void) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) < 0) return -errno;
    struct rlimit raised = {.rlim_cur = limit.rlim_max, .rlim_max = limit.rlim_max};
    if (limit.rlim_cur < limit.rlim_max && setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
    return limit.rlim_cur > INT64_MAX ? INT64_MAX : (int64_t)limit.rlim_cur;
}

static const int forwarded[] = {SIGINT, SIGTERM, SIGHUP};
static volatile sig_atomic_t deferred_signal;
static volatile pid_t child_pid;

static void defer_signal(int signal) { deferred_signal = signal; }

void grepvine_defer_signals(void) {
    struct sigaction action = {.sa_handler = defer_signal, .sa_flags = SA_RESTART | SA_RESETHAND};
    struct sigaction previous;
    for (size_t index = 0; index < sizeof forwarded / sizeof *forwarded; index++)
        if (sigaction(forwarded[index], NULL, &previous) == 0 && previous.sa_handler != SIG_IGN)
            sigaction(forwarded[index], &action, NULL);
}

int grepvine_deferred_signal(void) { return deferred_signal; }

static void forward_signal(int signal) {
    int saved_errno = errno;
    if (child_pid > 0) kill(child_pid, signal);
    errno = saved_errno;
}

int64_t grepvine_spawn_process(char *const *argv) {
    sigset_t default_signals, empty_mask;
    sigemptyset(&empty_mask);
    sigemptyset(&default_signals);
    sigaddset(&default_signals, SIGPIPE);
    posix_spawnattr_t attributes;
    int error = posix_spawnattr_init(&attributes);
    if (error) return -error;
    posix_spawnattr_setsigdefault(&attributes, &default_signals);
    posix_spawnattr_setsigmask(&attributes, &empty_mask);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK);
    pid_t process;
    error = posix_spawnp(&process, argv[0], NULL, &attributes, argv, environ);
    posix_spawnattr_destroy(&attributes);
    if (error) return -error;
    child_pid = process;
    struct sigaction action = {.sa_handler = forward_signal, .sa_flags = SA_RESTART};
    for (size_t index = 0; index < sizeof forwarded / sizeof *forwarded; index++)
        sigaction(forwarded[index], &action, NULL);
    return process;
}

int grepvine_wait_process(int64_t process) {
    int status;
    while (waitpid((pid_t)process, &status, 0) < 0)
        if (errno != EINTR) return -1;
    child_pid = 0;
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
