/* Loaded into the klog command: after each sync of a file that is not empty, appends its path to the file KLOG_SYNCS. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int noted(int fd, long result) {
    char link[64];
    char path[4096] = {0};
    struct stat status;
    const char *list = getenv("KLOG_SYNCS");
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (list && result == 0 && fstat(fd, &status) == 0 && status.st_size > 0 && readlink(link, path, sizeof path - 1) > 0) {
        FILE *file = fopen(list, "a");
        if (file) {
            fprintf(file, "%s\n", path);
            fclose(file);
        }
    }
    return (int)result;
}

int fsync(int fd) { return noted(fd, syscall(SYS_fsync, fd)); }
int fdatasync(int fd) { return noted(fd, syscall(SYS_fdatasync, fd)); }
