/* Copies the closed segments of sample-audit-0 to an archive, and only then deletes them. It is safe to run again after a crash. */
#define _POSIX_C_SOURCE 200809L
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status, const char *what) {
    if (status != KLOG_OK) {
        fprintf(stderr, "archive: %s: %s\n", what, err.message);
        exit(1);
    }
}

/* Returns the result of a system call, unless it has failed. */
static int must_os(long result, const char *what) {
    if (result < 0) {
        fprintf(stderr, "archive: %s: %s\n", what, strerror(errno));
        exit(1);
    }
    return (int)result;
}

/* Copies a segment durably. The copy gets its name only when it is complete. */
static void copy(const klog_segment *segment, int archive, const char *name) {
    static char buffer[65536];
    int from = must_os(open(segment->path, O_RDONLY), segment->path);
    int to = must_os(openat(archive, "segment.tmp", O_WRONLY | O_CREAT | O_TRUNC, 0666), "create segment.tmp");
    /* A preallocated file is longer than its batches. */
    for (uint64_t done = 0; done < segment->bytes;) {
        uint64_t left = segment->bytes - done;
        int count = must_os(pread(from, buffer, left < sizeof buffer ? left : sizeof buffer, (off_t)done), segment->path);
        if (count == 0) {
            fprintf(stderr, "archive: %s has fewer than %" PRIu64 " bytes\n", segment->path, segment->bytes);
            exit(1);
        }
        done += must_os(write(to, buffer, count), "write segment.tmp");
    }
    must_os(fsync(to), "sync segment.tmp");
    must_os(close(to), "close segment.tmp");
    must_os(renameat(archive, "segment.tmp", archive, name), "rename segment.tmp");
    must_os(fsync(archive), "sync the archive");
    close(from);
}

int main(int argc, char **argv) {
    if (argc != 3 || argv[1][0] == '-') {
        fputs("Usage: archive DIR ARCHIVE\nAppends 300 records to sample-audit-0 in DIR, then moves its closed segments to ARCHIVE.\n",
              stderr);
        return 2;
    }
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_NO_BACKGROUND;
    klog_manager manager;
    must(klog_manager_open(&options, &manager, &err), "open");

    /* Without a limit, retention deletes only the segments below the log start offset, which are archived. */
    klog_log_options create = KLOG_INIT(klog_log_options);
    create.flags = KLOG_LOG_CREATE;
    klog_log log;
    must(klog_config_create(KLOG_CONFIG_TOPIC, &create.config, &err), "config");
    must(klog_config_load(create.config, "cleanup.policy=delete", KLOG_NTS, &err), "config");
    must(klog_log_open(manager, "sample-audit", KLOG_NTS, 0, &create, &log, &err), "sample-audit-0");
    klog_config_close(create.config);

    /* Close two segments. A log normally rolls by itself. */
    for (int n = 1; n <= 300; n++) {
        must(klog_append_one(log, "user", 4, "login", 5, KLOG_TIMESTAMP_NOW, NULL, &err), "append");
        if (n == 100 || n == 200) must(klog_roll(log, NULL, &err), "roll");
    }
    /* Without a flush, a power loss could take archived records from the log, which would then reuse their offsets. */
    must(klog_flush(log, -1, 0, &err), "flush");

    /* The archive's own directory entry must be durable too. */
    if (mkdir(argv[2], 0777) != 0 && errno != EEXIST) must_os(-1, argv[2]);
    int archive = must_os(open(argv[2], O_RDONLY | O_DIRECTORY), argv[2]);
    int parent = must_os(openat(archive, "..", O_RDONLY), "open the archive's parent");
    must_os(fsync(parent), "sync the archive's parent");
    close(parent);

    klog_segment *segments = NULL;
    size_t size = 0, count = 0;
    klog_status status;
    while ((status = klog_segments(log, segments, size, &count, &size, &err)) == KLOG_ERR_BUFFER_TOO_SMALL) {
        free(segments);
        if ((segments = malloc(size)) == NULL) must_os(-1, "allocate the list");
    }
    must(status, "list the segments");

    for (size_t i = 0; segments != NULL && i < count && !segments[i].is_active; i++) {
        const klog_segment *segment = &segments[i];
        const char *name = strrchr(segment->path, '/') + 1;
        copy(segment, archive, name);
        must(klog_delete_records(log, segment->end_offset, NULL, &err), "delete records");
        printf("archived %s: offsets %" PRId64 " to %" PRId64 ", %" PRIu64 " bytes\n", name, segment->base_offset,
               segment->end_offset - 1, segment->bytes);
    }
    free(segments);
    close(archive);

    klog_retain_result result = KLOG_INIT(klog_retain_result);
    must(klog_retain(manager, log, 0, &result, &err), "retain");
    printf("deleted %" PRIu64 " segments, start offset %" PRId64 "\n", result.segments_deleted, result.log_start_offset);
    klog_log_close(log);
    must(klog_manager_close(manager, 0, -1, &err), "close");
    return 0;
}
