/*
 * Prints the lines of recorder.c from a time on, each after its timestamp. The recorder may be running.
 * Usage: replay DIR TIME, where TIME is in milliseconds since 1970
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "replay: %s\n", err.message);
        exit(1);
    }
}

static void replay(klog_log log, int64_t time_ms) {
    klog_timestamp_offset first = KLOG_INIT(klog_timestamp_offset);
    must(klog_offset_for_timestamp(log, time_ms, &first, &err));
    if (first.offset == -1) {
        return; /* No record is that recent. */
    }
    klog_cursor cursor;
    klog_record record;
    klog_read_result result = KLOG_INIT(klog_read_result);
    klog_status status;
    must(klog_cursor_open(log, first.offset, NULL, &cursor, &err));
    while ((status = klog_cursor_next(cursor, &record, 1, &result, &err)) != KLOG_ERR_END) {
        must(status);
        printf("%" PRId64 " ", record.timestamp_ms);
        if (record.value != NULL) {
            fwrite(record.value, 1, (size_t)record.value_len, stdout);
        }
        putchar('\n');
    }
    klog_cursor_close(cursor);
}

int main(int argc, char **argv) {
    char *end = NULL;
    const int64_t time_ms = argc == 3 ? strtoll(argv[2], &end, 10) : -1;
    if (time_ms < 0 || end == argv[2] || *end != '\0') {
        fputs("Usage: replay DIR TIME\nTIME is in milliseconds since 1970.\n", stderr);
        return 2;
    }
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_READ_ONLY;
    must(klog_manager_open(&options, &manager, &err));

    klog_log log;
    must(klog_log_open(manager, "sample-lines", KLOG_NTS, 0, NULL, &log, &err));
    replay(log, time_ms);
    klog_log_close(log);
    must(klog_manager_close(manager, 0, -1, &err));
    if (fflush(stdout) != 0 || ferror(stdout)) {
        fputs("replay: cannot write the output\n", stderr);
        return 1;
    }
    return 0;
}
