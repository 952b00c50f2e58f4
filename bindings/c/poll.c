/*
 * klog in an event loop on Linux or macOS. The waiter's descriptor is readable when a log has new records. Whenever the
 * loop is idle, it appends a record; it ends after three. Usage: poll DIR
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(int ok, const char *what) {
    if (!ok) {
        fprintf(stderr, "%s: %s\n", what, err.message);
        exit(1);
    }
}

int main(int argc, char **argv) {
    klog_manager_options options = {sizeof options, .flags = KLOG_OPEN_CREATE_DIRS, .dirs = (const char **)&argv[1], .dir_count = 1};
    klog_log_options create = KLOG_INIT(klog_log_options);
    klog_wait_options next = KLOG_INIT(klog_wait_options);
    klog_read_result result = KLOG_INIT(klog_read_result);
    struct pollfd watched = {.events = POLLIN};
    klog_log_info info = KLOG_INIT(klog_log_info);
    klog_manager manager;
    klog_log log;
    klog_cursor cursor;
    klog_waiter waiter;

    must(argc == 2, "Usage: poll DIR");
    create.flags = KLOG_LOG_CREATE;
    must(klog_manager_open(&options, &manager, &err) == KLOG_OK, "open");
    must(klog_log_open(manager, "orders", KLOG_NTS, 0, &create, &log, &err) == KLOG_OK, "orders-0");
    must(klog_log_get_info(log, &info, &err) == KLOG_OK, "info");
    must(klog_cursor_open(log, info.log_end_offset, NULL, &cursor, &err) == KLOG_OK, "cursor");
    must(klog_waiter_open(manager, &waiter, &watched.fd, &err) == KLOG_OK, "waiter");

    next.offset = info.log_end_offset;
    next.timeout_ms = -1;
    while (next.offset < info.log_end_offset + 3) {
        klog_ready ready;
        klog_record record;
        must(klog_waiter_arm(waiter, log, &next, 0, &err) == KLOG_OK, "arm");
        while (poll(&watched, 1, 10) == 0) {
            must(klog_append_one(log, NULL, 0, "tick", 4, KLOG_TIMESTAMP_NOW, NULL, &err) == KLOG_OK, "append");
        }
        must(klog_waiter_poll(waiter, &ready, 1, NULL, 0, &err) == KLOG_OK, "poll");
        while (klog_cursor_next(cursor, &record, 1, &result, &err) == KLOG_OK) {
            printf("%d: %.*s\n", (int)record.offset, (int)record.value_len, (const char *)record.value);
            next.offset = record.offset + 1;
        }
    }
    must(klog_manager_close(manager, 0, -1, &err) == KLOG_OK, "close");
    return klog_waiter_close(waiter) != KLOG_OK || klog_cursor_close(cursor) != KLOG_OK || klog_log_close(log) != KLOG_OK;
}
