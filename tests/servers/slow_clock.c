// A library for LD_PRELOAD that slows the monotonic clock of an event loop while it works. Caller: callgrind.py.
//
// Under callgrind a time slice would end after a command or two, and the rest of a pipeline would be parsed again.
// The clock catches up at each epoll_wait, so timers fire on time. Threads without an event loop keep the true
// clock, because they give the kernel absolute deadlines.
#define _GNU_SOURCE
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Callgrind is about 50 times slower than the CPU. The rest is room for a busy machine.
#define SLOWDOWN 1000
#define NS_PER_SECOND 1000000000

// When this thread last returned from epoll_wait, or 0.
static __thread int64_t woke_ns __attribute__((tls_model("initial-exec")));

static int64_t true_ns(void) {
    struct timespec now;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    return now.tv_sec * NS_PER_SECOND + now.tv_nsec;
}

int epoll_wait(int epoll, struct epoll_event *events, int count_max, int timeout_ms) {
    int count = epoll_pwait(epoll, events, count_max, timeout_ms, NULL);
    woke_ns = true_ns();
    return count;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (clock != CLOCK_MONOTONIC || woke_ns == 0) return syscall(SYS_clock_gettime, clock, now);
    int64_t slow_ns = woke_ns + (true_ns() - woke_ns) / SLOWDOWN;
    now->tv_sec = slow_ns / NS_PER_SECOND;
    now->tv_nsec = slow_ns % NS_PER_SECOND;
    return 0;
}
