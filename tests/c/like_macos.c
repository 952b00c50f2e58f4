/* A preloaded library that gives Linux two behaviours of macOS. */
#define _GNU_SOURCE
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
