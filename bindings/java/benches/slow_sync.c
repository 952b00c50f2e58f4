/* For LD_PRELOAD: every sync takes 2 ms, whatever the disk, and syncs nothing. */
#include <time.h>

int fsync(int descriptor);
int fdatasync(int descriptor);

int fsync(int descriptor) {
    struct timespec left = { 0, 2000000 };
    (void)descriptor;
    while (nanosleep(&left, &left) != 0) {
    }
    return 0;
}

int fdatasync(int descriptor) {
    return fsync(descriptor);
}
