#include "CLinux.h"
#include <errno.h>
#include <stdint.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

void grepvine_lower_thread_priority(void) {
    // On Linux the nice value is per thread. The kernel clamps values that are out of range.
    id_t thread = (id_t)syscall(SYS_gettid);
    errno = 0;
    int nice = getpriority(PRIO_PROCESS, thread);
    if (errno == 0) setpriority(PRIO_PROCESS, thread, nice + 5);
}

void grepvine_shorten_time_slice(void) {
    // Layout of `struct sched_attr`, which older C libraries do not declare.
    struct {
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t runtime, deadline, period;
    } attributes = {
        .size = sizeof attributes,
        .flags = 8,  // SCHED_FLAG_KEEP_POLICY: preserve the inherited policy
        .runtime = 100000,  // nanoseconds; the minimum that the kernel accepts
    };
    errno = 0;
    attributes.nice = getpriority(PRIO_PROCESS, 0);
    if (errno == 0) syscall(SYS_sched_setattr, 0, &attributes, 0);
}
