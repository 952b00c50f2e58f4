/* A preloaded library that gives Linux the behaviours of macOS that matter to klog. Use it with the feature `portable`. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* From inside a data region, SEEK_DATA skips to the next one. */
off_t lseek(int fd, off_t offset, int whence) {
    if (whence == SEEK_DATA && offset > 0) {
        offset = syscall(SYS_lseek, fd, offset, SEEK_HOLE);
    }
    return syscall(SYS_lseek, fd, offset, whence);
}

/* The birth time is never after the modification time. */
int statx(int dirfd, const char *path, int flags, unsigned mask, struct statx *buf) {
    int status = (int)syscall(SYS_statx, dirfd, path, flags, mask, buf);
    if (status == 0 && buf->stx_mtime.tv_sec < buf->stx_btime.tv_sec) {
        buf->stx_btime = buf->stx_mtime;
    }
    return status;
}

/* Unlinking a directory fails with EPERM. */
int unlink(const char *path) {
    int status = (int)syscall(SYS_unlinkat, AT_FDCWD, path, 0);
    if (status != 0 && errno == EISDIR) {
        errno = EPERM;
    }
    return status;
}

/* AT_SYMLINK_NOFOLLOW works. glibc needs /proc for it. */
int fchmodat(int dirfd, const char *path, mode_t mode, int flags) {
    struct stat found;
    if (fstatat(dirfd, path, &found, flags) != 0) {
        return -1;
    }
    return S_ISLNK(found.st_mode) ? 0 : (int)syscall(SYS_fchmodat, dirfd, path, mode);
}

/* This stands for F_FULLFSYNC. It fails with the number in FULL_SYNC_ERRNO, so that a test can tell whether klog calls it. */
int fdatasync(int fd) {
    const char *number = getenv("FULL_SYNC_ERRNO");
    if (number) {
        errno = (int)strtol(number, NULL, 10);
        return -1;
    }
    return (int)syscall(SYS_fdatasync, fd);
}

/* A socket holds 8 KiB. Linux doubles the number, and limits a Unix socket by the sender's buffer alone. */
static int with_small_buffer(long fd) {
    int bytes = 4096;
    if (fd >= 0) {
        syscall(SYS_setsockopt, fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes);
    }
    return (int)fd;
}

int socket(int domain, int type, int protocol) { return with_small_buffer(syscall(SYS_socket, domain, type, protocol)); }

int accept4(int fd, __SOCKADDR_ARG address, socklen_t *len, int flags) {
    return with_small_buffer(syscall(SYS_accept4, fd, address, len, flags));
}

/* The buffers stay small, as when the system is short of memory, unless BUFFERS_CAN_GROW is set. */
int setsockopt(int fd, int level, int name, const void *value, socklen_t len) {
    if (level == SOL_SOCKET && (name == SO_SNDBUF || name == SO_RCVBUF) && !getenv("BUFFERS_CAN_GROW")) {
        errno = ENOBUFS;
        return -1;
    }
    return (int)syscall(SYS_setsockopt, fd, level, name, value, len);
}

/* Shutting the reading side down discards what has arrived. */
int shutdown(int fd, int how) {
    char discarded[4096];
    int status = (int)syscall(SYS_shutdown, fd, how);
    while (status == 0 && how != SHUT_WR && recv(fd, discarded, sizeof discarded, MSG_DONTWAIT) > 0) {
    }
    return status;
}
