#define _GNU_SOURCE
#include "kinds.h"

#include <fcntl.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "ledger.h"
#include "require.h"

static bool on_file(const struct call *call) { return descriptor_target(call, call->args[0])[0] == '/'; }
static bool on_socket(const struct call *call) { return strncmp(descriptor_target(call, call->args[0]), "socket:", 7) == 0; }
static bool on_directory(const struct call *call) {
    struct stat status;
    return stat(descriptor_target(call, call->args[0]), &status) == 0 && S_ISDIR(status.st_mode);
}
static bool exclusive(const struct call *call) { return call->args[2] & O_EXCL; }
static bool creating(const struct call *call) { return call->args[2] & O_CREAT; }
static bool directory(const struct call *call) { return call->args[2] & O_DIRECTORY; }
static bool of_file(const struct call *call) { return !(call->args[3] & MAP_ANONYMOUS); }
static bool of_stack(const struct call *call) { return call->args[3] & MAP_STACK; }
static bool nonblocking(const struct call *call) { return call->args[2] & GRND_NONBLOCK; }
static bool adding(const struct call *call) { return (int)call->args[1] == EPOLL_CTL_ADD; }
static bool duplicating(const struct call *call) { return (int)call->args[1] == F_DUPFD || (int)call->args[1] == F_DUPFD_CLOEXEC; }
static bool locking(const struct call *call) {
    int command = (int)call->args[1];
    return (command >= F_GETLK && command <= F_SETLKW) || (command >= F_OFD_GETLK && command <= F_OFD_SETLKW);
}

#define ANY(name, subject, ...) {SYS_##name, #name, subject, NULL, {__VA_ARGS__}}
#define WHEN(name, test, subject, ...) {SYS_##name, #name "/" #test, subject, test, {__VA_ARGS__}}

/* On FUSE and network file systems, any call that reaches the file system can return EINTR or EIO. */
#define READING EINTR, EIO
#define WRITING EINTR, EIO, ENOSPC, EDQUOT
#define LOOKUP EINTR, EIO, EACCES, ENOMEM
#define REMOVING LOOKUP, (EINTR | AFTER_EFFECT)
#define NAMING REMOVING, ENOSPC
#define NEW_FD EMFILE, ENFILE, ENOMEM
#define RECEIVING EINTR, ENOMEM, ECONNRESET
#define SENDING RECEIVING, ENOBUFS, EPIPE

/* The first matching row is used. */
static const struct kind kinds[] = {
    WHEN(openat, exclusive, PATH_1, NAMING, EMFILE),
    WHEN(openat, creating, PATH_1, LOOKUP, EMFILE, ENOSPC),
    WHEN(openat, directory, PATH_1, LOOKUP, EMFILE),
    ANY(openat, PATH_1, LOOKUP, EMFILE),
    /* Linux releases the descriptor even if close fails. */
    WHEN(close, on_directory, FD_0, EINTR | AFTER_EFFECT, EIO | AFTER_EFFECT),
    WHEN(close, on_file, FD_0, EINTR | AFTER_EFFECT, EIO | AFTER_EFFECT, ENOSPC | AFTER_EFFECT),
    ANY(close, FD_0, EINTR | AFTER_EFFECT),
    WHEN(read, on_file, FD_0, READING),
    WHEN(read, on_socket, FD_0, RECEIVING),
    ANY(read, FD_0, EINTR),
    WHEN(write, on_file, FD_0, WRITING),
    WHEN(write, on_socket, FD_0, SENDING),
    ANY(write, FD_0, EINTR),
    WHEN(writev, on_socket, FD_0, SENDING),
    ANY(writev, FD_0, WRITING),
    ANY(pread64, FD_0, READING),
    ANY(pwrite64, FD_0, WRITING),
    ANY(pwritev, FD_0, WRITING),
    ANY(copy_file_range, FD_0, WRITING, ENOMEM),
    ANY(fsync, FD_0, WRITING),
    ANY(fdatasync, FD_0, WRITING),
    ANY(sync_file_range, FD_0, WRITING, ENOMEM),
    ANY(fallocate, FD_0, WRITING),
    ANY(ftruncate, FD_0, EINTR, EIO),
    ANY(getdents64, FD_0, READING),
    ANY(statx, PATH_1, LOOKUP),
    ANY(newfstatat, PATH_1, LOOKUP),
    ANY(fstat, FD_0, READING, ENOMEM),
    ANY(statfs, PATH_0, LOOKUP),
    ANY(fstatfs, FD_0, READING, ENOMEM),
    ANY(faccessat, PATH_1, LOOKUP),
    ANY(faccessat2, PATH_1, LOOKUP),
    ANY(readlinkat, PATH_1, LOOKUP),
    ANY(getcwd, NOTHING, EACCES, ENOMEM),
    ANY(utimensat, FD_0, LOOKUP),
    ANY(fchmod, FD_0, EINTR, EIO, EPERM),
    ANY(fchmodat, PATH_1, LOOKUP, EPERM),
    {452, "fchmodat2", PATH_1, NULL, {LOOKUP, EPERM}},
    ANY(fchown, FD_0, EINTR, EIO, EPERM),
    ANY(fchownat, PATH_1, LOOKUP, EPERM),
    ANY(renameat, PATH_1, NAMING),
    ANY(renameat2, PATH_1, NAMING),
    ANY(mkdirat, PATH_1, NAMING),
    ANY(linkat, PATH_1, NAMING),
    ANY(unlinkat, PATH_1, REMOVING),
    WHEN(fcntl, locking, FD_0, EINTR, ENOLCK),
    WHEN(fcntl, duplicating, FD_0, EMFILE),
    ANY(flock, FD_0, EINTR, ENOLCK),
    ANY(dup3, FD_0, EINTR),
    WHEN(mmap, of_file, FD_4, ENOMEM, ENODEV, EAGAIN),
    WHEN(mmap, of_stack, NOTHING, ENOMEM),
    ANY(clone, NOTHING, EAGAIN, ENOMEM),
    ANY(clone3, NOTHING, EAGAIN, ENOMEM),
    WHEN(getrandom, nonblocking, NOTHING, EINTR, EAGAIN, ENOSYS),
    ANY(getrandom, NOTHING, EINTR, ENOSYS),
    ANY(sched_getaffinity, NOTHING, EINVAL),
    ANY(clock_nanosleep, NOTHING, EINTR),
    ANY(pipe2, NOTHING, EMFILE, ENFILE),
    ANY(eventfd2, NOTHING, NEW_FD),
    ANY(timerfd_create, NOTHING, NEW_FD),
    ANY(epoll_create1, NOTHING, NEW_FD),
    WHEN(epoll_ctl, adding, NOTHING, ENOMEM, ENOSPC),
    ANY(epoll_pwait, NOTHING, EINTR),
    ANY(ppoll, NOTHING, EINTR, ENOMEM),
    ANY(inotify_init1, NOTHING, NEW_FD),
    ANY(inotify_add_watch, PATH_1, EACCES, ENOMEM, ENOSPC),
    ANY(socket, NOTHING, NEW_FD, EACCES),
    ANY(socketpair, NOTHING, NEW_FD),
    ANY(bind, NOTHING, LOOKUP),
    ANY(listen, NOTHING, EADDRINUSE),
    ANY(connect, NOTHING, EINTR, EACCES, EAGAIN, ECONNREFUSED),
    ANY(accept, NOTHING, EINTR, NEW_FD, ECONNABORTED),
    ANY(accept4, NOTHING, EINTR, NEW_FD, ECONNABORTED),
    ANY(getsockopt, NOTHING, ENOBUFS),
    ANY(setsockopt, NOTHING, ENOMEM),
    ANY(sendto, NOTHING, SENDING),
    ANY(sendmsg, NOTHING, SENDING),
    ANY(recvfrom, NOTHING, RECEIVING),
    ANY(recvmsg, NOTHING, RECEIVING),
#ifdef __x86_64__
    ANY(access, PATH_0, LOOKUP),
    ANY(stat, PATH_0, LOOKUP),
    ANY(lstat, PATH_0, LOOKUP),
    ANY(readlink, PATH_0, LOOKUP),
    ANY(chmod, PATH_0, LOOKUP, EPERM),
    ANY(lchown, PATH_0, LOOKUP, EPERM),
    ANY(rename, PATH_0, NAMING),
    ANY(mkdir, PATH_0, NAMING),
    ANY(link, PATH_0, NAMING),
    ANY(unlink, PATH_0, REMOVING),
    ANY(rmdir, PATH_0, REMOVING),
    ANY(dup2, FD_0, EINTR),
    ANY(poll, NOTHING, EINTR, ENOMEM),
    ANY(epoll_wait, NOTHING, EINTR),
#endif
};

static const int spared[] = {
    /* The allocator's memory. */
    SYS_brk, SYS_mmap, SYS_mremap, SYS_mprotect, SYS_madvise, SYS_munmap,
    /* Calls that fail only for invalid arguments, apart from the uses above. */
    SYS_clock_gettime, SYS_epoll_ctl, SYS_exit, SYS_exit_group, SYS_fadvise64, SYS_fcntl, SYS_getegid, SYS_geteuid, SYS_getgid,
    SYS_getpid, SYS_getppid, SYS_gettid, SYS_getuid, SYS_inotify_rm_watch, SYS_ioctl, SYS_lseek, SYS_prctl, SYS_prlimit64,
    SYS_restart_syscall, SYS_rseq, SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_sched_yield, SYS_set_robust_list, SYS_shutdown,
    SYS_capget, SYS_getgroups, SYS_sigaltstack, SYS_sysinfo, SYS_tgkill, SYS_timerfd_settime, SYS_uname,
};

const struct kind *kind_of(const struct call *call) {
    for (int i = 0; i < COUNT(kinds); i++) {
        if (kinds[i].number == call->number && (!kinds[i].applies || kinds[i].applies(call))) return &kinds[i];
    }
    for (int i = 0; i < COUNT(spared); i++) {
        if (spared[i] == call->number) return NULL;
    }
    violation("system call %ld is unknown: add it to tests/c/host/kinds.c", call->number);
    return NULL;
}

const char *subject_of(const struct kind *kind, const struct call *call) {
    if (kind->subject == NOTHING) return "";
    if (kind->subject == PATH_0) return child_string(call, call->args[0]);
    if (kind->subject == PATH_1) {
        const char *path = child_string(call, call->args[1]);
        if (path[0]) return path;
    }
    return descriptor_target(call, call->args[kind->subject == FD_4 ? 4 : 0]);
}
