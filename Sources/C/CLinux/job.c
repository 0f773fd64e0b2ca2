// The job of `grepvine lock`, and the process that supervises it (docs/design/client.md).
//
// The supervisor is a fork of a process with threads, so it calls only the C library.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "CLinux.h"
#include "CPOSIX.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))

static const int64_t millisecond = 1000000;
/// The longest wait between two looks at the clock. A timeout does not count a machine's suspension.
static const int64_t max_wait = 250 * millisecond;
/// The wait between two rounds of SIGKILL. A round misses the processes that are created during it.
static const int64_t kill_interval = 10 * millisecond;
/// How long processes may outlive the command before the supervisor reports them.
static const int64_t linger_time = 1000 * millisecond;
/// The search for new processes takes at most this fraction of the time: one in a hundred.
static const int64_t search_period_ratio = 100;

/// A message to the supervisor: a signal for the job, or else new deadlines.
struct order {
    int signal;
    /// Whether the terminal has already sent the signal to the job's process group.
    int is_from_terminal;
    int64_t stop_at, kill_at;
};

// Processes

/// Fields of /proc/PID/stat, numbered as in proc(5).
enum { parent_field = 4, group_field = 5, start_field = 22, ignored_field = 33, argv_field = 48 };

/// Reads the numeric fields up to the end of the arguments. Returns false if the process is gone.
static bool read_stat(pid_t pid, uint64_t fields[static argv_field + 2]) {
    char text[2048];
    snprintf(text, sizeof text, "/proc/%d/stat", pid);
    int fd = open(text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return false;
    ssize_t length = read(fd, text, sizeof text - 1);
    close(fd);
    if (length <= 0) return false;
    text[length] = 0;
    // The name can contain any character, and the state is one letter.
    char *rest = strrchr(text, ')');
    if (!rest || strlen(rest) < 4) return false;
    rest += 3;
    for (int field = parent_field; field < argv_field + 2; field++)
        fields[field] = strtoull(rest, &rest, 10);
    return true;
}

struct process {
    pid_t pid, parent, group;
    uint64_t start, ignored_signals;
};

/// The descendants that get a signal. Zero selects all.
struct selection {
    pid_t except_group;
    /// Only those that ignore this signal.
    int ignoring;
    /// Only those under a child that started at this clock tick or later.
    uint64_t since;
};

/// Lists the descendants of this process under the children that started at the clock tick `since`
/// or later, parents first. Returns their number, including those that have ended and were not
/// waited for. The caller frees the list.
static size_t list_descendants(uint64_t since, struct process **list) {
    *list = NULL;
    DIR *directory = opendir("/proc");
    if (!directory) return 0;
    struct process *all = NULL;
    size_t count = 0, capacity = 0;
    for (struct dirent *entry; (entry = readdir(directory));) {
        uint64_t fields[argv_field + 2];
        pid_t pid = atoi(entry->d_name);
        if (pid <= 0 || !read_stat(pid, fields)) continue;
        if (count == capacity) {
            capacity = 2 * capacity + 256;
            struct process *grown = realloc(all, capacity * sizeof *all);
            if (!grown) break;
            all = grown;
        }
        all[count++] = (struct process){
            pid, (pid_t)fields[parent_field], (pid_t)fields[group_field], fields[start_field],
            fields[ignored_field]};
    }
    closedir(directory);
    // A breadth-first search, which moves the descendants to the front.
    size_t found = 0;
    for (size_t visited = 0; visited <= found; visited++) {
        pid_t parent = visited == 0 ? getpid() : all[visited - 1].pid;
        for (size_t index = found; index < count; index++) {
            struct process process = all[index];
            if (process.parent != parent || process.start < since) continue;
            all[index] = all[found];
            all[found++] = process;
        }
    }
    *list = all;
    return found;
}

/// Sends a signal to descendants, parents first, so that a script does not begin its next step.
/// Returns the number that `list_descendants` has found.
static size_t signal_descendants(int signal, struct selection selection) {
    struct process *list;
    size_t count = list_descendants(selection.since, &list);
    for (size_t index = 0; index < count; index++) {
        struct process process = list[index];
        if (selection.except_group && process.group == selection.except_group) continue;
        if (selection.ignoring && !(process.ignored_signals >> (selection.ignoring - 1) & 1))
            continue;
        kill(process.pid, signal);
    }
    free(list);
    return count;
}

// Kill switches

/// A pair of sockets that makes the kernel kill a process when this one ends, however it ends.
/// Closing either socket is an event on the other, whose owner gets the signal of F_SETSIG.
struct kill_switch {
    pid_t pid;
    uint64_t start;
    int ends[2];
};

static struct kill_switch switches[1024];
static size_t switch_count;

static bool has_switch(struct process process) {
    for (size_t index = 0; index < switch_count; index++)
        if (switches[index].pid == process.pid && switches[index].start == process.start)
            return true;
    return false;
}

/// Gives a process a switch, unless that would use a descriptor that reading /proc may need.
static void add_switch(struct process process, rlim_t max_files) {
    enum { spare_files = 8 };
    struct kill_switch added = {.pid = process.pid, .start = process.start};
    if (switch_count == COUNT(switches) || 2 * switch_count + spare_files > max_files ||
        socketpair(AF_UNIX, SOCK_STREAM, 0, added.ends) < 0)
        return;
    for (size_t end = 0; end < COUNT(added.ends); end++)
        if (fcntl(added.ends[end], F_SETSIG, SIGKILL) == 0 &&
            fcntl(added.ends[end], F_SETOWN, process.pid) == 0)
            fcntl(added.ends[end], F_SETFL, O_ASYNC);
    switches[switch_count++] = added;
}

/// Closes the switches of the processes that are gone, and gives one to each new descendant.
static void update_switches(void) {
    // A listing can miss a process whose parent is ending, so it must not decide what is closed.
    for (size_t index = switch_count; index-- > 0;) {
        if (kill(switches[index].pid, 0) == 0 || errno != ESRCH) continue;
        close(switches[index].ends[0]);
        close(switches[index].ends[1]);
        switches[index] = switches[--switch_count];
    }
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) < 0) return;
    files.rlim_cur = files.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &files) < 0) getrlimit(RLIMIT_NOFILE, &files);
    struct process *list;
    size_t count = list_descendants(0, &list);
    for (size_t index = 0; index < count; index++)
        if (!has_switch(list[index])) add_switch(list[index], files.rlim_cur);
    free(list);
}

// Signals to `grepvine lock`

static const int forwarded[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
static volatile sig_atomic_t deferred_signal;
static volatile sig_atomic_t forwarding_socket = -1;

static bool is_ignored(int signal) {
    struct sigaction action;
    return sigaction(signal, NULL, &action) == 0 && action.sa_handler == SIG_IGN;
}

/// Sets the action of the forwarded signals, except those that are ignored, as under `nohup`.
static void set_forwarded(struct sigaction action) {
    for (size_t index = 0; index < COUNT(forwarded); index++)
        if (!is_ignored(forwarded[index])) sigaction(forwarded[index], &action, NULL);
}

static void send_order(int socket, struct order order) {
    send(socket, &order, sizeof order, MSG_NOSIGNAL | MSG_DONTWAIT);
}

static void defer_signal(int signal) { deferred_signal = signal; }

static void forward_signal(int signal, siginfo_t *info, void *context) {
    (void)context;
    int saved_errno = errno;
    // The SIGHUP of a terminal may go to the session leader alone.
    bool is_from_terminal = info->si_code == SI_KERNEL && signal != SIGHUP;
    if (forwarding_socket >= 0)
        send_order(
            forwarding_socket,
            (struct order){.signal = signal, .is_from_terminal = is_from_terminal});
    errno = saved_errno;
}

void grepvine_defer_signals(void) {
    set_forwarded(
        (struct sigaction){.sa_handler = defer_signal, .sa_flags = SA_RESTART | SA_RESETHAND});
}

int grepvine_deferred_signal(void) { return deferred_signal; }

// The supervisor

static void report(int socket, enum grepvine_job_event_kind kind, int number) {
    struct grepvine_job_event event = {kind, number};
    send(socket, &event, sizeof event, MSG_NOSIGNAL);
}

static _Noreturn void fail(int socket) {
    report(socket, grepvine_job_failed, errno);
    _exit(127);
}

static _Noreturn void run_command(int socket, char *const *argv, pid_t supervisor) {
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0) fail(socket);
    if (getppid() != supervisor) _exit(127);
    set_forwarded((struct sigaction){.sa_handler = SIG_DFL});
    signal(SIGPIPE, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    execvp(argv[0], argv);
    fail(socket);
}

/// Gives up what this process shares with its parent, so that a signal to the process group or a
/// kill by name does not end both.
static void detach(int socket, int children) {
    static const char title[] = "job-supervisor";
    setsid();
    prctl(PR_SET_NAME, title);
    uint64_t fields[argv_field + 2];
    if (read_stat(getpid(), fields) && fields[argv_field + 1] > fields[argv_field]) {
        size_t size = fields[argv_field + 1] - fields[argv_field];
        char *arguments = (char *)(uintptr_t)fields[argv_field];
        memset(arguments, 0, size);
        memcpy(arguments, title, size > sizeof title ? sizeof title : size - 1);
    }
    DIR *directory = opendir("/proc/self/fd");
    if (!directory) return;
    for (struct dirent *entry; (entry = readdir(directory));) {
        int fd = atoi(entry->d_name);
        if (entry->d_name[0] != '.' && fd != socket && fd != children && fd != dirfd(directory))
            close(fd);
    }
    closedir(directory);
}

struct supervisor {
    int socket;
    pid_t command, group;
    int64_t stop_at, kill_at;
    /// Whether the job has had SIGTERM for the end of its lease. No later deadline then counts.
    bool is_stopping;
    /// The command's exit code; -1 while it runs.
    int code;
    /// The last signal that was forwarded, until the processes that ignore it have had SIGTERM.
    int signal;
    int64_t report_at;
    /// When the descendants are next listed for their kill switches.
    int64_t search_at;
};

/// Waits for the processes that have ended. Returns whether any is left.
static bool reap(struct supervisor *self) {
    int status;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG | __WALL)) > 0) {
        if (pid != self->command || self->code >= 0) continue;
        self->code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
        self->report_at = grepvine_monotonic_time() + linger_time;
    }
    return pid == 0;
}

static void obey(struct supervisor *self, struct order order) {
    if (order.signal) {
        pid_t group = order.is_from_terminal ? self->group : 0;
        signal_descendants(order.signal, (struct selection){.except_group = group});
        // A stopped process handles no signal.
        signal_descendants(SIGCONT, (struct selection){.except_group = group});
        self->signal = order.signal;
        // The command has succeeded, but what it left behind is interrupted.
        if (self->code == 0) self->code = 128 + order.signal;
    } else if (!self->is_stopping || order.kill_at < self->kill_at) {
        self->stop_at = order.stop_at;
        self->kill_at = order.kill_at;
    }
}

/// Sends the signals and reports that are due. Returns when to call it again.
static int64_t enforce(struct supervisor *self, int64_t now) {
    if (now >= self->kill_at) {
        self->is_stopping = true;
        signal_descendants(SIGKILL, (struct selection){0});
        return now + kill_interval;
    }
    if (now >= self->stop_at && !self->is_stopping) {
        self->is_stopping = true;
        signal_descendants(SIGTERM, (struct selection){0});
    }
    // A script's background steps ignore SIGINT, and would keep the lock after Ctrl-C.
    if (self->signal && self->code >= 0) {
        signal_descendants(SIGTERM, (struct selection){.ignoring = self->signal});
        self->signal = 0;
    }
    if (now >= self->report_at) {
        self->report_at = INT64_MAX;
        report(self->socket, grepvine_job_lingers, 0);
    }
    return self->is_stopping ? self->kill_at : self->stop_at;
}

static int64_t processor_time(void) {
    struct timespec time = {0};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    return time.tv_sec * 1000 * millisecond + time.tv_nsec;
}

/// Updates the kill switches if that is due.
static void search(struct supervisor *self) {
    int64_t start = grepvine_monotonic_time();
    if (start < self->search_at || self->is_stopping) return;
    int64_t work = processor_time();
    update_switches();
    self->search_at = start + search_period_ratio * (processor_time() - work);
}

/// Runs the command, and exits once all its descendants have ended. All signals are blocked.
static _Noreturn void supervise(int socket, char *const *argv, int64_t stop_at, int64_t kill_at) {
    struct supervisor self = {
        .socket = socket, .group = getpgrp(), .stop_at = stop_at, .kill_at = kill_at, .code = -1,
        .report_at = INT64_MAX};
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    signal(SIGCHLD, SIG_DFL);
    int children = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
    if (children < 0 || prctl(PR_SET_CHILD_SUBREAPER, 1) < 0) fail(socket);
    if (grepvine_monotonic_time() >= stop_at) {
        report(socket, grepvine_job_stopped, 0);
        _exit(0);
    }
    pid_t supervisor = getpid();
    self.command = fork();
    if (self.command < 0) fail(socket);
    if (self.command == 0) run_command(socket, argv, supervisor);
    detach(socket, children);
    struct pollfd inputs[] = {{.fd = socket, .events = POLLIN}, {.fd = children, .events = POLLIN}};
    while (reap(&self)) {
        search(&self);
        int64_t now = grepvine_monotonic_time();
        int64_t wait = enforce(&self, now) - now;
        poll(inputs, COUNT(inputs), (int)((wait < max_wait ? wait : max_wait) / millisecond) + 1);
        struct signalfd_siginfo info;
        while (read(children, &info, sizeof info) > 0) continue;
        if (!inputs[0].revents) continue;
        struct order order;
        if (recv(socket, &order, sizeof order, 0) == sizeof order) {
            obey(&self, order);
        } else {
            // The holder of the lease has died.
            inputs[0].fd = -1;
            self.kill_at = 0;
        }
    }
    report(socket, self.is_stopping ? grepvine_job_stopped : grepvine_job_exited, self.code);
    _exit(0);
}

// The holder of the lease

struct grepvine_job {
    int socket;
    pid_t supervisor;
    /// The clock tick at which the supervisor started.
    uint64_t start;
    /// Whether the job began in the foreground of a terminal, which then had these modes.
    bool has_terminal, has_modes;
    struct termios modes;
};

int grepvine_job_start(char *const *argv, int64_t stop_at, int64_t kill_at, grepvine_job **result) {
    char link[32] = {0};
    if (readlink("/proc/self", link, sizeof link - 1) < 0 || atoi(link) != getpid())
        return -ENOTSUP;
    // The job becomes this process's if the supervisor is killed.
    if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0) return -errno;
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0) return -errno;
    grepvine_job *job = calloc(1, sizeof *job);
    if (!job) abort();
    job->socket = ends[0];
    job->has_terminal = tcgetpgrp(STDIN_FILENO) == getpgrp();
    // In a pipeline, the modes may be those of a pager.
    job->has_modes =
        job->has_terminal && isatty(STDOUT_FILENO) && tcgetattr(STDIN_FILENO, &job->modes) == 0;
    sigset_t all, previous;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    job->supervisor = fork();
    int error = errno;
    if (job->supervisor == 0) {
        close(ends[0]);
        supervise(ends[1], argv, stop_at, kill_at);
    }
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    close(ends[1]);
    if (job->supervisor < 0) {
        grepvine_job_destroy(job);
        return -error;
    }
    uint64_t fields[argv_field + 2];
    if (read_stat(job->supervisor, fields)) job->start = fields[start_field];
    forwarding_socket = job->socket;
    set_forwarded(
        (struct sigaction){.sa_sigaction = forward_signal, .sa_flags = SA_RESTART | SA_SIGINFO});
    *result = job;
    return 0;
}

void grepvine_job_set_deadlines(grepvine_job *job, int64_t stop_at, int64_t kill_at) {
    send_order(job->socket, (struct order){.stop_at = stop_at, .kill_at = kill_at});
}

/// Takes the terminal back from a process group that has ended, and resets its modes if asked to.
static void restore_terminal(grepvine_job *job, bool resets_modes) {
    if (!job->has_terminal) return;
    sigset_t set, previous;
    sigemptyset(&set);
    sigaddset(&set, SIGTTOU);
    pthread_sigmask(SIG_BLOCK, &set, &previous);
    pid_t foreground = tcgetpgrp(STDIN_FILENO);
    if (foreground > 1 && kill(-foreground, 0) < 0 && errno == ESRCH)
        tcsetpgrp(STDIN_FILENO, getpgrp());
    if (resets_modes && job->has_modes && tcgetpgrp(STDIN_FILENO) == getpgrp())
        tcsetattr(STDIN_FILENO, TCSANOW, &job->modes);
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
}

struct grepvine_job_event grepvine_job_next_event(grepvine_job *job) {
    struct grepvine_job_event event;
    ssize_t size;
    // A supervisor that exits with unread orders causes one ECONNRESET before its last message.
    do size = recv(job->socket, &event, sizeof event, 0);
    while (size < 0 && (errno == EINTR || errno == ECONNRESET));
    if (size == sizeof event && event.kind == grepvine_job_lingers) return event;
    while (waitpid(job->supervisor, NULL, 0) < 0 && errno == EINTR) continue;
    if (size != sizeof event) {
        event = (struct grepvine_job_event){grepvine_job_unsupervised, 0};
        while (signal_descendants(SIGKILL, (struct selection){.since = job->start}) > 0) {
            poll(NULL, 0, (int)(kill_interval / millisecond));
            while (waitpid(-1, NULL, WNOHANG | __WALL) > 0) continue;
        }
    }
    restore_terminal(job, event.kind != grepvine_job_exited || event.number > 128);
    return event;
}

void grepvine_job_destroy(grepvine_job *job) {
    if (forwarding_socket == job->socket) forwarding_socket = -1;
    close(job->socket);
    free(job);
}
