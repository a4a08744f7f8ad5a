// A preload library that imitates a network volume: a sync, or a positioned write with O_DSYNC, takes
// at least SYNC_MICROS, which is defined at compile time. Calls from different threads overlap freely.
//
// It sleeps after the real call, so it is for measuring speed and proves nothing about crashes.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

_Static_assert(sizeof(long) == 8, "a file offset must fit in one argument of a system call");

static const long NANOS_PER_SECOND = 1000000000;

static long slow_call(long number, int fd, const void *data, size_t count, off_t offset) {
    struct timespec due;
    clock_gettime(CLOCK_MONOTONIC, &due);
    long nanos = due.tv_nsec + SYNC_MICROS * 1000L;
    due.tv_sec += nanos / NANOS_PER_SECOND;
    due.tv_nsec = nanos % NANOS_PER_SECOND;

    long result = syscall(number, fd, data, count, offset, 0L);
    if (result < 0) {
        return result;
    }
    // By default, Linux lets a timer fire 50 microseconds late. The server's own timers keep their slack.
    long slack = prctl(PR_GET_TIMERSLACK);
    prctl(PR_SET_TIMERSLACK, 1L);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL) == EINTR) {
    }
    prctl(PR_SET_TIMERSLACK, slack);
    return result;
}

static long write_at(long number, int fd, const void *data, size_t count, off_t offset) {
    if (fcntl(fd, F_GETFL) & O_DSYNC) {
        return slow_call(number, fd, data, count, offset);
    }
    return syscall(number, fd, data, count, offset, 0L);
}

int fsync(int fd) {
    return slow_call(SYS_fsync, fd, NULL, 0, 0);
}

int fdatasync(int fd) {
    return slow_call(SYS_fdatasync, fd, NULL, 0, 0);
}

ssize_t pwrite(int fd, const void *bytes, size_t count, off_t offset) {
    return write_at(SYS_pwrite64, fd, bytes, count, offset);
}

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t offset) {
    return write_at(SYS_pwritev, fd, parts, count, offset);
}

ssize_t pwrite64(int, const void *, size_t, off64_t) __attribute__((alias("pwrite")));
ssize_t pwritev64(int, const struct iovec *, int, off64_t) __attribute__((alias("pwritev")));
