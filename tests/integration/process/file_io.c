/* Usage: file_io PROGRAM [ARGUMENT]...
 *
 * Runs the server in this process, and traces its command thread from a child. Once that thread is in its event loop,
 * this creates `file-io.log`, and adds a line for each of its system calls on a file, before the call runs.
 * LD_PRELOAD would miss the calls that do not go through the C library. */
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* The argument that names the file: a path, or a descriptor. An empty second argument means the descriptor before it. */
enum subject { FIRST_PATH, SECOND_PATH, DESCRIPTOR };
#define CALL(name, subject) { SYS_##name, #name, subject }
static const struct { unsigned long number; const char *name; enum subject subject; } CALLS[] = {
#ifdef SYS_open
    CALL(open, FIRST_PATH), CALL(creat, FIRST_PATH), CALL(stat, FIRST_PATH), CALL(lstat, FIRST_PATH),
    CALL(access, FIRST_PATH), CALL(rename, FIRST_PATH), CALL(mkdir, FIRST_PATH), CALL(rmdir, FIRST_PATH),
    CALL(link, FIRST_PATH), CALL(unlink, FIRST_PATH), CALL(symlink, FIRST_PATH), CALL(readlink, FIRST_PATH),
    CALL(chmod, FIRST_PATH), CALL(chown, FIRST_PATH),
#endif
    CALL(statfs, FIRST_PATH), CALL(truncate, FIRST_PATH), CALL(chdir, FIRST_PATH),
    CALL(openat, SECOND_PATH), CALL(openat2, SECOND_PATH), CALL(statx, SECOND_PATH), CALL(newfstatat, SECOND_PATH),
    CALL(faccessat, SECOND_PATH), CALL(faccessat2, SECOND_PATH), CALL(renameat, SECOND_PATH), CALL(renameat2, SECOND_PATH),
    CALL(mkdirat, SECOND_PATH), CALL(linkat, SECOND_PATH), CALL(unlinkat, SECOND_PATH), CALL(symlinkat, FIRST_PATH),
    CALL(readlinkat, SECOND_PATH), CALL(fchmodat, SECOND_PATH), CALL(fchownat, SECOND_PATH), CALL(utimensat, SECOND_PATH),
    CALL(read, DESCRIPTOR), CALL(readv, DESCRIPTOR), CALL(pread64, DESCRIPTOR), CALL(preadv, DESCRIPTOR),
    CALL(write, DESCRIPTOR), CALL(writev, DESCRIPTOR), CALL(pwrite64, DESCRIPTOR), CALL(pwritev, DESCRIPTOR),
    CALL(preadv2, DESCRIPTOR), CALL(pwritev2, DESCRIPTOR), CALL(copy_file_range, DESCRIPTOR), CALL(getdents64, DESCRIPTOR),
    CALL(fsync, DESCRIPTOR), CALL(fdatasync, DESCRIPTOR), CALL(syncfs, DESCRIPTOR), CALL(sync_file_range, DESCRIPTOR),
    CALL(fstat, DESCRIPTOR), CALL(fstatfs, DESCRIPTOR), CALL(ftruncate, DESCRIPTOR), CALL(fallocate, DESCRIPTOR),
    CALL(fchmod, DESCRIPTOR), CALL(flock, DESCRIPTOR), CALL(close, DESCRIPTOR),
};

static void fail(const char *what) {
    perror(what);
    exit(1);
}

static pid_t command_thread(pid_t server) {
    char path[300], name[32];
    for (; getppid() == server; usleep(500)) {
        snprintf(path, sizeof path, "/proc/%d/task", server);
        DIR *tasks = opendir(path);
        for (struct dirent *task; tasks && (task = readdir(tasks));) {
            snprintf(path, sizeof path, "/proc/%d/task/%s/comm", server, task->d_name);
            int file = open(path, O_RDONLY);
            int is_found = read(file, name, sizeof name) == 5 && !memcmp(name, "core\n", 5);
            close(file);
            if (is_found) return atoi(task->d_name);
        }
        if (tasks) closedir(tasks);
    }
    exit(0);
}

static int starts_with(const char *text, const char *start) { return !strncmp(text, start, strlen(start)); }

static void report(int log, pid_t thread, int memory, const struct __ptrace_syscall_info *call) {
    for (size_t at = 0; at < sizeof CALLS / sizeof *CALLS; at++) {
        if (CALLS[at].number != call->entry.nr) continue;
        char path[512] = "", link[64];
        if (CALLS[at].subject != DESCRIPTOR)
            (void)!pread(memory, path, sizeof path - 1, call->entry.args[CALLS[at].subject == SECOND_PATH]);
        if (!path[0]) {
            snprintf(link, sizeof link, "/proc/%d/fd/%d", thread, (int)call->entry.args[0]);
            memset(path, 0, sizeof path);
            /* Sockets and pipes have no path. */
            if (readlink(link, path, sizeof path - 1) < 0 || path[0] != '/') return;
        }
        /* The kernel answers for these without a disk. */
        if (!starts_with(path, "/proc/") && !starts_with(path, "/sys/") && !starts_with(path, "/dev/"))
            dprintf(log, "%s %s\n", CALLS[at].name, path);
    }
}

static int is_event_wait(unsigned long number) {
#ifdef SYS_epoll_wait
    if (number == SYS_epoll_wait) return 1;
#endif
    return number == SYS_epoll_pwait;
}

static void trace(pid_t server) {
    pid_t thread = command_thread(server);
    if (ptrace(PTRACE_SEIZE, thread, 0, PTRACE_O_TRACESYSGOOD) || ptrace(PTRACE_INTERRUPT, thread, 0, 0)) fail("ptrace");
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/mem", thread);
    int memory = open(path, O_RDONLY), log = -1, status;
    if (memory < 0) fail(path);
    while (waitpid(thread, &status, __WALL) == thread && WIFSTOPPED(status)) {
        int is_call = WSTOPSIG(status) == (SIGTRAP | 0x80);
        struct __ptrace_syscall_info call;
        if (is_call && ptrace(PTRACE_GET_SYSCALL_INFO, thread, sizeof call, &call) > 0 && call.op == PTRACE_SYSCALL_INFO_ENTRY) {
            if (log >= 0) report(log, thread, memory, &call);
            else if (is_event_wait(call.entry.nr)) log = open("file-io.log", O_WRONLY | O_CREAT | O_APPEND, 0644);
        }
        long signal = is_call || status >> 16 ? 0 : WSTOPSIG(status);
        ptrace(PTRACE_SYSCALL, thread, 0, signal);
    }
}

int main(int count, char **arguments) {
    if (count < 2) return 2;
    pid_t server = getpid(), tracer = fork();
    if (tracer < 0) fail("fork");
    if (tracer == 0) {
        trace(server);
        return 0;
    }
    /* This fails without Yama, and is not needed then. */
    prctl(PR_SET_PTRACER, tracer, 0, 0, 0);
    execv(arguments[1], arguments + 1);
    fail(arguments[1]);
}
