/*
 * Measures a topic's cursor, or the update of a history, with default options. Prints "ROW|KLOG|OTHER" for each round.
 * Usage: topics DIR cursor PARTITIONS, which leaves the topic in DIR for the other languages, or topics DIR history GB
 */
#include "common.h"

#include <limits.h>

enum { ROUNDS = 7, RECORDS = 2000000, PER_BATCH = 10, IDLE_MS = 3000 };

static char text[1 << 20];
static klog_record records[BATCH_MAX];
static volatile uint64_t sink;

static klog_manager open_by_default(const char *dir, uint32_t flags, const char *properties) {
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = &dir;
    options.dir_count = 1;
    options.flags = flags;
    options.properties = properties;
    OK(klog_manager_open(&options, &manager, &err));
    return manager;
}

/* Consecutive timestamps are in different partitions, which is the most work for a merge. */
static void write_topic(const char *dir, int partitions) {
    const klog_manager manager = open_by_default(dir, KLOG_OPEN_CREATE_DIRS, NULL);
    const int64_t first_ms = time(NULL) * 1000 - RECORDS;
    for (int partition = 0; partition < partitions; partition++) {
        const klog_log log = open_log(manager, partition);
        for (int64_t n = 0; n < RECORDS / partitions; n++) {
            records[n % PER_BATCH] = (klog_record){.value = text + n, .value_len = VALUE_BYTES, .flags = KLOG_RECORD_HAS_TIMESTAMP};
            records[n % PER_BATCH].timestamp_ms = first_ms + n * partitions + partition;
            if ((n + 1) % PER_BATCH == 0) {
                OK(klog_append(log, records, PER_BATCH, NULL, NULL, &err));
            }
        }
        klog_log_close(log);
    }
    OK(klog_manager_close(manager, 0, -1, &err));
}

static long use_records(size_t count) {
    uint64_t sum = 0;
    for (size_t n = 0; n < count; n++) {
        sum += *(const unsigned char *)records[n].value;
    }
    sink = sum;
    return (long)count;
}

static void read_in_turn(klog_manager manager, int partitions) {
    long seen = 0;
    for (int partition = 0; partition < partitions; partition++) {
        klog_log log;
        klog_cursor cursor;
        klog_read_result result = KLOG_INIT(klog_read_result);
        OK(klog_log_open(manager, "t", KLOG_NTS, partition, NULL, &log, &err));
        OK(klog_cursor_open(log, KLOG_OFFSET_EARLIEST, NULL, &cursor, &err));
        while (klog_cursor_next(cursor, records, BATCH_MAX, &result, &err) == KLOG_OK) {
            seen += use_records(result.records);
        }
        klog_cursor_close(cursor);
        klog_log_close(log);
    }
    require(seen == RECORDS, "records are missing", err.message);
}

static klog_topic_cursor open_topic(klog_manager manager, uint32_t flags, int64_t from_ms) {
    klog_topic_cursor cursor;
    klog_topic_cursor_options options = KLOG_INIT(klog_topic_cursor_options);
    options.flags = flags;
    options.from_ms = from_ms;
    OK(klog_topic_cursor_open(manager, "t", KLOG_NTS, &options, &cursor, NULL, &err));
    return cursor;
}

/* Returns the number of records before the end or a timeout. */
static long drain(klog_topic_cursor cursor, int64_t timeout_ms) {
    static int32_t partitions[BATCH_MAX];
    long seen = 0;
    size_t count;
    while (klog_topic_cursor_next(cursor, records, partitions, BATCH_MAX, &count, timeout_ms, (klog_cancel){0}, &err) == KLOG_OK) {
        seen += use_records(count);
    }
    return seen;
}

static void read_topic(klog_manager manager, uint32_t flags) {
    const klog_topic_cursor cursor = open_topic(manager, flags, 0);
    require(drain(cursor, 0) == RECORDS, "records are missing", err.message);
    klog_topic_cursor_close(cursor);
}

static void compare_cursors(const char *dir, int partitions) {
    write_topic(dir, partitions);
    const klog_manager manager = open_by_default(dir, KLOG_OPEN_READ_ONLY, NULL);
    for (int round = 0; round < ROUNDS; round++) {
        double in_turn, fair, merged;
        MEASURE(in_turn, RECORDS, read_in_turn(manager, partitions));
        MEASURE(fair, RECORDS, read_topic(manager, 0));
        MEASURE(merged, RECORDS, read_topic(manager, KLOG_CURSOR_MERGE));
        printf("C topic of %d partitions / in turn|%.1f|%.1f\n", partitions, fair, in_turn);
        printf("C merge of %d partitions / in turn|%.1f|%.1f\n", partitions, merged, in_turn);
    }
    const klog_topic_cursor cursor = open_topic(manager, KLOG_CURSOR_FOLLOW, KLOG_OFFSET_LATEST);
    drain(cursor, IDLE_MS);
    for (int round = 0; round < 3; round++) {
        double percent;
        MEASURE(percent, IDLE_MS * 1e4, drain(cursor, IDLE_MS));
        printf("C following %d idle partitions, %% of a core / 1%%|%.3f|1\n", partitions, percent);
    }
    OK(klog_manager_close(manager, 0, -1, &err));
}

/* Appends `mb` megabytes, and returns the milliseconds of the update that copies them. */
static double append_and_copy(klog_log log, int mb, const char *source, const char *history) {
    for (int n = 0; n < mb * 100; n++) {
        OK(klog_append_one(log, NULL, 0, text, 10000, KLOG_TIMESTAMP_NOW, NULL, &err));
    }
    klog_job job;
    const double began = nanoseconds(CLOCK_MONOTONIC);
    OK(klog_backup_start_keeping(source, KLOG_NTS, history, KLOG_NTS, 0, -1, NULL, 0, &job, &err));
    OK(klog_job_wait(job, -1, NULL, &err));
    klog_job_close(job);
    return (nanoseconds(CLOCK_MONOTONIC) - began) / 1e6;
}

static void compare_updates(const char *dir, int gb) {
    char source[PATH_MAX], history[PATH_MAX];
    snprintf(source, sizeof source, "%s/source", dir);
    snprintf(history, sizeof history, "%s/history", dir);
    const klog_manager manager = open_by_default(source, KLOG_OPEN_CREATE_DIRS, "log.retention.bytes=200000000");
    const klog_log log = open_log(manager, 0);
    double small[ROUNDS] = {0};
    for (int tenths = 1; tenths <= 10 * gb; tenths++) {
        append_and_copy(log, 100, source, history);
        for (int round = 0; tenths == gb && round < ROUNDS; round++) {
            small[round] = append_and_copy(log, 1, source, history);
        }
    }
    for (int round = 0; round < ROUNDS; round++) {
        const double large = append_and_copy(log, 1, source, history);
        printf("1 MB more in a history of %d GB, ms / in a tenth of it|%.1f|%.1f\n", gb, large, small[round]);
    }
    OK(klog_manager_close(manager, 0, -1, &err));
}

int main(int argc, char **argv) {
    require(argc == 4, "usage", "topics DIR cursor PARTITIONS, or topics DIR history GB");
    const int size = (int)strtol(argv[3], NULL, 10);
    fill_with_json(text, sizeof text);
    if (strcmp(argv[2], "cursor") == 0) {
        compare_cursors(argv[1], size);
    } else {
        compare_updates(argv[1], size);
    }
    return 0;
}
