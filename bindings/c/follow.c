/*
 * Prints the lines of recorder.c as they arrive, each after its partition and offset. The next run continues where this one stopped.
 * Usage: follow DIR
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

enum { RECORDS_MAX = 100 };

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "follow: %s\n", err.message);
        exit(1);
    }
}

static void print(int32_t partition, const klog_record *record) {
    printf("%" PRId32 " %" PRId64 " ", partition, record->offset);
    if (record->value != NULL) {
        fwrite(record->value, 1, (size_t)record->value_len, stdout);
    }
    if (puts("") < 0 || fflush(stdout) != 0) {
        perror("follow");
        exit(1);
    }
}

int main(int argc, char **argv) {
    if (argc != 2 || argv[1][0] == '-') {
        fputs("Usage: follow DIR\n", stderr);
        return 2;
    }
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CONSUMER;
    must(klog_manager_open(&options, &manager, &err));

    klog_topic_cursor cursor;
    klog_topic_cursor_options follow = KLOG_INIT(klog_topic_cursor_options);
    follow.flags = KLOG_CURSOR_FOLLOW;
    follow.group = "sample-follower";
    must(klog_topic_cursor_open(manager, "sample-lines", KLOG_NTS, &follow, &cursor, NULL, &err));
    for (;;) {
        klog_record records[RECORDS_MAX];
        int32_t partitions[RECORDS_MAX];
        size_t count = 0;
        klog_status status = klog_topic_cursor_next(cursor, records, partitions, RECORDS_MAX, &count, -1, (klog_cancel){0}, &err);
        if (status != KLOG_OK) {
            fprintf(stderr, "follow: %s\n", err.message);
        }
        for (size_t n = 0; n < count; n++) {
            print(partitions[n], &records[n]);
        }
        /* A commit also passes the deleted or corrupt records that an error has reported. */
        must(klog_topic_cursor_commit(cursor, KLOG_DURABILITY_PAGE_CACHE, &err));
        if (status != KLOG_OK && status != KLOG_ERR_OFFSET_OUT_OF_RANGE) {
            return 1;
        }
    }
}
