/* Preload this to count the syncs of a process, in the first 8 bytes of the open file whose descriptor is $SYNC_COUNTER. */
#define _GNU_SOURCE
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_long *counter;

__attribute__((constructor)) static void map_counter(void) {
    const char *descriptor = getenv("SYNC_COUNTER");
    counter = mmap(NULL, sizeof *counter, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor ? (int)strtol(descriptor, NULL, 10) : -1, 0);
    if (counter == MAP_FAILED) {
        perror("SYNC_COUNTER");
        exit(2);
    }
}

static int counted(long call, int file) {
    ++*counter;
    return (int)syscall(call, file);
}

/* These replace the functions of the C library. */
int fsync(int fd) { return counted(SYS_fsync, fd); }

int fdatasync(int fildes) { return counted(SYS_fdatasync, fildes); }

int syncfs(int fd) { return counted(SYS_syncfs, fd); }
