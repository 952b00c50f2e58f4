/* Deletes the segments of a log that are older than retention.ms, after a dry run. It changes only its own topic, sample-readings. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status, const char *what) {
    if (status != KLOG_OK) {
        fprintf(stderr, "retention: %s: %s\n", what, err.message);
        exit(1);
    }
}

static void describe(klog_log log, const char *when) {
    klog_log_info info = KLOG_INIT(klog_log_info);
    must(klog_log_get_info(log, &info, &err), "info");
    printf("sample-readings-0 %s: %" PRIu64 " segments, %" PRIu64 " bytes, start offset %" PRId64 ", end offset %" PRId64 "\n",
           when, info.segments, info.bytes, info.log_start_offset, info.log_end_offset);
}

int main(int argc, char **argv) {
    if (argc != 2 || argv[1][0] == '-') {
        fputs("Usage: retention DIR\nAppends 300 records to sample-readings-0 in DIR, then deletes its oldest segments.\n", stderr);
        return 2;
    }
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    /* Background work is declined, because it could delete the segments before the calls below do. */
    options.flags = KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_NO_BACKGROUND;
    klog_log_options create = KLOG_INIT(klog_log_options);
    create.flags = KLOG_LOG_CREATE;
    klog_manager manager;
    klog_log log;
    must(klog_manager_open(&options, &manager, &err), "open");

    /* The config replaces the topic's stored overrides. It states no limit, so every record is kept for now. */
    must(klog_config_create(KLOG_CONFIG_TOPIC, &create.config, &err), "config");
    must(klog_config_load(create.config, "cleanup.policy=delete", KLOG_NTS, &err), "config");
    must(klog_log_open(manager, "sample-readings", KLOG_NTS, 0, &create, &log, &err), "sample-readings-0");

    /* Retention stops at the first unexpired segment, so discard the records of earlier runs. */
    int64_t end = 0;
    must(klog_log_end_offset(log, &end), "end offset");
    must(klog_delete_records(log, end, NULL, &err), "delete records");

    /* Write three segments that are 4, 2 and 0 hours old. A log normally rolls by itself, as its limits require. */
    for (int64_t hours = 4; hours >= 0; hours -= 2) {
        int64_t timestamp_ms = (time(NULL) - hours * 3600) * 1000;
        for (int n = 0; n < 100; n++) {
            must(klog_append_one(log, "sensor", 6, "21.5", 4, timestamp_ms, NULL, &err), "append");
        }
        must(klog_roll(log, NULL, &err), "roll");
    }
    describe(log, "before");

    /* Keep records for an hour; retention.bytes would limit the size. */
    must(klog_config_load(create.config, "retention.ms=3600000", KLOG_NTS, &err), "config");
    must(klog_log_set_config(log, create.config, &err), "set config");
    klog_config_close(create.config);

    klog_retain_result result = KLOG_INIT(klog_retain_result);
    must(klog_retain(manager, log, KLOG_DRY_RUN, &result, &err), "dry run");
    printf("dry run: would delete %" PRIu64 " segments, %" PRIu64 " bytes\n", result.segments_deleted, result.bytes_deleted);
    describe(log, "after the dry run");

    /* A segment expires when its newest record is older than retention.ms. */
    must(klog_retain(manager, log, 0, &result, &err), "retain");
    printf("deleted %" PRIu64 " segments, %" PRIu64 " bytes\n", result.segments_deleted, result.bytes_deleted);
    describe(log, "after");

    klog_log_close(log);
    must(klog_manager_close(manager, 0, -1, &err), "close");
    return 0;
}
