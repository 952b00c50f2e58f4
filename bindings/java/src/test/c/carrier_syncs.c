/* For LD_PRELOAD on Linux: prints where each sync is made, on a carrier of virtual threads or elsewhere. It syncs nothing. */
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>

int fsync(int descriptor);
int fdatasync(int descriptor);

int fsync(int descriptor) {
    char thread[16] = "";
    (void)descriptor;
    prctl(PR_GET_NAME, thread);
    return fputs(strstr(thread, "ForkJoinPool") ? "sync on a carrier\n" : "sync elsewhere\n", stderr) < 0 ? -1 : 0;
}

int fdatasync(int descriptor) {
    return fsync(descriptor);
}
