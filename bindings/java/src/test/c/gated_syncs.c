/* For LD_PRELOAD on Linux: a sync waits while the file $SYNCS_HELD exists, and then fails if $SYNCS_FAIL exists. It syncs nothing. */
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

static int exists(const char *variable) {
    const char *path = getenv(variable); /* NOLINT(concurrency-mt-unsafe): nothing changes the environment. */
    return path != NULL && access(path, F_OK) == 0;
}

int fsync(int fd) {
    (void)fd;
    while (exists("SYNCS_HELD")) {
        poll(NULL, 0, 1);
    }
    if (exists("SYNCS_FAIL")) {
        errno = EIO;
        return -1;
    }
    return 0;
}

int fdatasync(int fildes) {
    return fsync(fildes);
}
