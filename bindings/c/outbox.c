/*
 * Appends orders and delivers each to two consumer groups. After a crash a group resumes at its last commit.
 * Usage: outbox DIR [COUNT]
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
}

static void deliver(klog_log outbox, const char *group) {
    klog_read_result result = KLOG_INIT(klog_read_result);
    klog_cursor cursor;
    klog_record record;
    klog_status status;

    must(klog_cursor_resume(outbox, group, KLOG_NTS, KLOG_RESET_EARLIEST, NULL, &cursor, &err));
    while ((status = klog_cursor_next(cursor, &record, 1, &result, &err)) != KLOG_ERR_END) {
        must(status);
        printf("%s %" PRId64 " %.*s\n", group, record.offset, (int)record.value_len, (const char *)record.value);
        if (fflush(stdout) != 0) {
            exit(1);
        }
        /* Commit after the delivery: a crash in between repeats the record and does not lose it. */
        must(klog_group_commit(outbox, group, KLOG_NTS, record.offset + 1, KLOG_DURABILITY_PAGE_CACHE, &err));
    }
    klog_cursor_close(cursor);
}

int main(int argc, char **argv) {
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    klog_log_options create = KLOG_INIT(klog_log_options);
    klog_manager manager;
    klog_log outbox;

    if (argc < 2) {
        fputs("usage: outbox DIR [COUNT]\n", stderr);
        return 2;
    }
    options.dirs = (const char *const *)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS;
    must(klog_manager_open(&options, &manager, &err));
    create.flags = KLOG_LOG_CREATE;
    must(klog_log_open(manager, "outbox", KLOG_NTS, 0, &create, &outbox, &err));
    for (long count = argc > 2 ? strtol(argv[2], NULL, 10) : 3; count > 0; count--) {
        char order[32];
        int64_t next;
        must(klog_log_end_offset(outbox, &next));
        int length = snprintf(order, sizeof order, "order-%" PRId64, next);
        must(klog_append_one(outbox, NULL, 0, order, (size_t)length, KLOG_TIMESTAMP_NOW, NULL, &err));
        deliver(outbox, "mail");
        deliver(outbox, "audit");
    }
    klog_log_close(outbox);
    must(klog_manager_close(manager, 0, -1, &err));
    return 0;
}
