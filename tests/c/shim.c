/* Loaded into the klog command: at the nth call that changes the file system, before it is made, the process sends itself a
 * signal. KLOG_DIE_AT is n, KLOG_DIE_BY the signal. When the process ends by itself the number of such calls goes into the file
 * KLOG_CALLS, and the peak of its resident memory in KiB into the file KLOG_PEAK. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <unistd.h>

static atomic_long calls;

static void step(void) {
    const char *at = getenv("KLOG_DIE_AT"), *by = getenv("KLOG_DIE_BY");
    long n = atomic_fetch_add(&calls, 1) + 1;
    if (at && by && n == atol(at)) {
        struct sigaction act;
        /* A shell that starts something in the background lets it ignore interrupts, and so all that this starts. */
        if (sigaction(atoi(by), NULL, &act) == 0 && act.sa_handler == SIG_IGN) {
            signal(atoi(by), SIG_DFL);
        }
        kill(getpid(), atoi(by));
        for (;;) {
            pause();
        }
    }
}

__attribute__((destructor)) static void tell(void) {
    const char *path = getenv("KLOG_CALLS");
    FILE *file = path ? fopen(path, "w") : NULL;
    if (file) {
        fprintf(file, "%ld", atomic_load(&calls));
        fclose(file);
    }
    path = getenv("KLOG_PEAK");
    file = path ? fopen(path, "w") : NULL;
    FILE *status = fopen("/proc/self/status", "r");
    if (file && status) {
        char line[200];
        long kib;
        while (fgets(line, sizeof line, status)) {
            if (sscanf(line, "VmHWM: %ld", &kib) == 1) {
                fprintf(file, "%ld", kib);
            }
        }
    }
    if (status) {
        fclose(status);
    }
    if (file) {
        fclose(file);
    }
}

#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

ssize_t pwrite64(int fd, const void *bytes, size_t n, off64_t at) { step(); return NEXT(pwrite64)(fd, bytes, n, at); }
int ftruncate64(int fd, off64_t len) { step(); return NEXT(ftruncate64)(fd, len); }
int fsync(int fd) { step(); return NEXT(fsync)(fd); }
int fdatasync(int fd) { step(); return NEXT(fdatasync)(fd); }
int rename(const char *from, const char *to) { step(); return NEXT(rename)(from, to); }
int unlink(const char *path) { step(); return NEXT(unlink)(path); }
int renameat2(int from_dir, const char *from, int to_dir, const char *to, unsigned flags) { step(); return NEXT(renameat2)(from_dir, from, to_dir, to, flags); }
int mkdir(const char *path, mode_t mode) { step(); return NEXT(mkdir)(path, mode); }
/* The command ends so when it would take too much memory: no destructor runs then. */
void _exit(int status) { tell(); NEXT(_exit)(status); abort(); }
