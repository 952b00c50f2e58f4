/* Counts the syncs of klog and SQLite, and can make each take longer. The child processes share the state. */
#ifndef KLOG_BENCH_SLOW_DISK_H
#define KLOG_BENCH_SLOW_DISK_H

#include "events.h"

#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef SLOW_SYNC_US
#define SLOW_SYNC_US 2000
#endif

static struct {
    atomic_bool is_slow;
    atomic_long syncs;
} *disk;

__attribute__((constructor)) static void share_disk(void) {
    disk = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    require(disk != MAP_FAILED, "mmap", "it failed");
}

static int sync_with(long call, int file) {
    if (disk->is_slow) {
        usleep(SLOW_SYNC_US);
    }
    const int result = (int)syscall(call, file);
    disk->syncs++;
    return result;
}

/* These replace the functions of the C library. */
int fsync(int fd) { return sync_with(SYS_fsync, fd); }

int fdatasync(int fildes) { return sync_with(SYS_fdatasync, fildes); }

#endif
