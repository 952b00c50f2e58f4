/* The life cycle of the log API, with and without background threads. */
#include <string.h>

#include "cycle.h"
#include "ledger.h"
#include "require.h"

/* With an index entry for each batch, this many appends grow both indexes beyond 4 KiB. */
enum { INDEXED_APPENDS = 560, VALUE_SIZE = 40, LOGS = TRIMMED + 1 };

static const char *const configs[LOGS] = {
    [EVENTS] = "index.interval.bytes=1",
    [TABLE] = "cleanup.policy=compact\nfile.delete.delay.ms=0",
    [TRIMMED] = "internal.segment.bytes=2048\nfile.delete.delay.ms=0",
};
static klog_manager manager;
static klog_log logs[LOGS];

static klog_manager open_manager(uint32_t flags) {
    const char *dir = "data";
    klog_manager opened = {0};
    klog_manager_options options = {.struct_size = sizeof options, .flags = flags, .dirs = &dir, .dir_count = 1};
    TRY(klog_manager_open(&options, &opened, &error));
    return opened;
}

static klog_log create_log(const char *name, const char *config) {
    klog_log log = {0};
    klog_log_options options = {.struct_size = sizeof options, .flags = KLOG_LOG_CREATE};
    TRY(klog_config_create(KLOG_CONFIG_TOPIC, &options.config, &error));
    TRY(klog_config_load(options.config, config, strlen(config), &error));
    TRY(klog_log_open(manager, name, KLOG_NTS, 0, &options, &log, &error));
    TRY(klog_config_close(options.config));
    return log;
}

static void open_all(uint32_t flags) {
    manager = open_manager(flags | KLOG_OPEN_CREATE_DIRS);
    for (int topic = 0; topic < LOGS; topic++) logs[topic] = create_log(topic_names[topic], configs[topic]);
}

static void close_all(void) {
    begin_phase("close");
    for (int topic = 0; topic < LOGS; topic++) TRY(klog_log_close(logs[topic]));
    TRY(klog_manager_close(manager, 0, -1, &error));
}

static bool append(enum topic topic, int count, uint32_t durability) {
    klog_append_options options = {.struct_size = sizeof options, .durability = durability};
    klog_append_result result = KLOG_INIT(klog_append_result);
    if (!OK(klog_append(logs[topic], next_records(topic, count, VALUE_SIZE), count, &options, &result, &error))) return false;
    acknowledge(topic, count, result.first_offset);
    return true;
}

static void append_through_appender(void) {
    klog_appender appender;
    klog_append_result result = KLOG_INIT(klog_append_result);
    uint64_t ticket;
    if (!OK(klog_appender_open(logs[EVENTS], NULL, &appender, &error))) return;
    if (OK(klog_appender_add(appender, next_records(EVENTS, 5, VALUE_SIZE), 5, -1, &ticket, &error)) &&
        OK(klog_appender_wait(appender, ticket, -1, (klog_cancel){0}, &result, &error))) {
        acknowledge(EVENTS, 5, result.first_offset);
    }
    TRY(klog_appender_close(appender, 0, &error));
}

static void append_atomically(void) {
    klog_write_batch batch;
    if (!OK(klog_write_batch_open(manager, &batch, &error))) return;
    if (OK(klog_write_batch_append(batch, logs[EVENTS], next_records(EVENTS, 2, VALUE_SIZE), 2, &error)) &&
        OK(klog_write_batch_append(batch, logs[TABLE], next_records(TABLE, 2, VALUE_SIZE), 2, &error)) &&
        OK(klog_write(batch, NULL, &error))) {
        acknowledge(EVENTS, 2, -1);
        acknowledge(TABLE, 2, -1);
    }
    TRY(klog_write_batch_close(batch));
}

static void scan(enum topic topic) {
    klog_cursor cursor;
    klog_record records[64];
    klog_read_result result = KLOG_INIT(klog_read_result);
    bool seen[RECORDS_MAX] = {false};
    if (!OK(klog_cursor_open(logs[topic], KLOG_OFFSET_EARLIEST, NULL, &cursor, &error))) return;
    for (;;) {
        klog_status status = STATUS(klog_cursor_next(cursor, records, COUNT(records), &result, &error), KLOG_ERR_END);
        if (status == KLOG_ERR_END) check_complete(topic, seen);
        if (status != KLOG_OK) break;
        for (uint32_t i = 0; i < result.records; i++) {
            int number = check_record(topic, &records[i]);
            if (number >= 0) seen[number] = true;
        }
    }
    TRY(klog_cursor_close(cursor));
}

/* Finds one event by offset, by time and through a view. The view's memory may raise SIGBUS, so it is not read. */
static void find_event(int number) {
    const struct entry *entry = &ledger->topics[EVENTS].entries[number];
    if (!entry->must_exist) return;
    char bytes[512];
    klog_record record;
    klog_read_result result = KLOG_INIT(klog_read_result);
    if (OK(klog_read(logs[EVENTS], entry->offset, NULL, bytes, sizeof bytes, &result, &error)) &&
        (!OK(klog_decode(bytes, result.bytes, 0, &record, 1, NULL, 0, &result, &error)) ||
         check_record(EVENTS, &record) != number)) {
        violation("a read at offset %ld did not return record %d", (long)entry->offset, number);
    }
    klog_timestamp_offset found = KLOG_INIT(klog_timestamp_offset);
    if (OK(klog_offset_for_timestamp(logs[EVENTS], ledger->first_timestamp + number, &found, &error)) &&
        found.offset != entry->offset) {
        violation("a lookup by time returned offset %ld, expected %ld", (long)found.offset, (long)entry->offset);
    }
    klog_view view;
    klog_view_info info = KLOG_INIT(klog_view_info);
    if (!OK(klog_view_open(logs[EVENTS], entry->offset, NULL, &view, &info, &error))) return;
    if (info.first_offset != entry->offset) violation("a view starts at %ld, expected %ld", (long)info.first_offset, (long)entry->offset);
    TRY(klog_view_close(view));
}

static void look_up_keys(void) {
    klog_table table;
    if (!OK(klog_table_open(manager, topic_names[TABLE], KLOG_NTS, 0, NULL, &table, &error))) return;
    for (int key = 0; key < TABLE_KEYS; key += 99) {
        uint64_t buffer[64];
        klog_record record;
        klog_status status = STATUS(klog_table_get(table, &key, sizeof key, buffer, sizeof buffer, &record, NULL, &error), KLOG_ERR_END);
        if (status == KLOG_OK || status == KLOG_ERR_END) check_lookup(key, status == KLOG_OK ? &record : NULL);
    }
    TRY(klog_table_close(table));
}

static void read_all(void) {
    begin_phase("read");
    for (int number = 10; number < INDEXED_APPENDS; number += 270) find_event(number);
    for (int topic = 0; topic < LOGS; topic++) scan(topic);
    look_up_keys();
}

/* Lets one wait expire, and ends another with an append. */
static void wait_for_event(klog_manager reader) {
    klog_log log;
    klog_waiter waiter;
    klog_ready ready;
    klog_wait_options options = {.struct_size = sizeof options, .timeout_ms = 2};
    int64_t reached;
    size_t count;
    int fd;
    if (!OK(klog_log_open(reader, topic_names[EVENTS], KLOG_NTS, 0, NULL, &log, &error))) return;
    TRY(klog_log_end_offset(log, &options.offset));
    options.offset++;
    STATUS(klog_wait(log, &options, &reached, &error), KLOG_ERR_TIMED_OUT);
    options.timeout_ms = -1;
    if (OK(klog_waiter_open(reader, &waiter, &fd, &error))) {
        if (OK(klog_waiter_arm(waiter, log, &options, 0, &error)) && append(EVENTS, 2, KLOG_DURABILITY_FSYNC) &&
            OK(klog_waiter_poll(waiter, &ready, 1, &count, -1, &error))) {
            TRY(ready.status);
        }
        TRY(klog_waiter_close(waiter));
    }
    TRY(klog_log_close(log));
}

static void consume_beside_owner(void) {
    klog_manager consumer = open_manager(KLOG_OPEN_CONSUMER);
    klog_log log;
    wait_for_event(consumer);
    if (OK(klog_log_open(consumer, topic_names[EVENTS], KLOG_NTS, 0, NULL, &log, &error))) {
        TRY(klog_group_commit(log, "outside", KLOG_NTS, 3, KLOG_DURABILITY_FSYNC, &error));
        TRY(klog_log_close(log));
    }
    TRY(klog_manager_close(consumer, 0, -1, &error));
}

static void trim(void) {
    for (int i = 0; i < 8; i++) append(TRIMMED, 15, KLOG_DURABILITY_PAGE_CACHE);
    begin_phase("delete records and apply retention");
    release(TRIMMED, 0, 35);
    TRY(klog_delete_records(logs[TRIMMED], 35, NULL, &error));
    TRY(klog_retain(manager, logs[TRIMMED], 0, NULL, &error));
    begin_phase("truncate");
    release(TRIMMED, 75, INT64_MAX);
    TRY(klog_truncate_to(logs[TRIMMED], 75, NULL, &error));
    append(TRIMMED, 15, KLOG_DURABILITY_FSYNC);
}

static void compact(void) {
    klog_clean_options options = {.struct_size = sizeof options, .flags = KLOG_CLEAN_ROLL};
    /* The background cleaner may be working on the log. */
    STATUS(klog_clean(manager, logs[TABLE], &options, NULL, &error), KLOG_ERR_BUSY);
}

static void delete_log(void) {
    klog_log log = create_log("deleted", "");
    TRY(klog_append_one(log, NULL, 0, "value", 5, KLOG_TIMESTAMP_NOW, NULL, &error));
    TRY(klog_log_delete(log, 0, &error));
    TRY(klog_log_close(log));
    TRY(klog_tick(manager, -1, 0, NULL, &error));
}

static void finish_job(klog_job job) {
    TRY(klog_job_wait(job, -1, NULL, &error));
    TRY(klog_job_close(job));
}

static void read_back(uint32_t flags) {
    int64_t offset;
    begin_phase("reopen");
    open_all(flags);
    read_all();
    if (ledger->committed_offset && OK(klog_group_fetch(logs[EVENTS], "group", KLOG_NTS, &offset, &error)) &&
        offset != ledger->committed_offset) {
        violation("the committed offset is %ld, expected %ld", (long)offset, (long)ledger->committed_offset);
    }
    close_all();
}

static void run(uint32_t flags) {
    klog_job job;
    begin_phase("open");
    open_all(flags);
    begin_phase("append");
    for (int i = 0; i < INDEXED_APPENDS; i++) append(EVENTS, 1, KLOG_DURABILITY_PAGE_CACHE);
    begin_phase("roll and sync");
    TRY(klog_roll(logs[EVENTS], NULL, &error));
    for (int i = 0; i < 3; i++) append(TABLE, 200, KLOG_DURABILITY_FSYNC);
    append_through_appender();
    TRY(klog_flush(logs[EVENTS], -1, 0, &error));
    begin_phase("write atomically and commit");
    append_atomically();
    if (OK(klog_group_commit(logs[EVENTS], "group", KLOG_NTS, 7, KLOG_DURABILITY_FSYNC, &error))) ledger->committed_offset = 7;
    read_all();
    begin_phase("wait");
    wait_for_event(manager);
    consume_beside_owner();
    begin_phase("fill segments");
    trim();
    begin_phase("compact");
    compact();
    begin_phase("delete a log");
    delete_log();
    begin_phase("back up");
    if (OK(klog_backup_start("data", KLOG_NTS, "backup", KLOG_NTS, &job, &error))) finish_job(job);
    begin_phase("verify");
    if (OK(klog_verify_start("data", KLOG_NTS, &job, &error))) finish_job(job);
    close_all();
    read_back(flags);
}

static void run_plain(void) { run(KLOG_OPEN_NO_BACKGROUND); }
static void read_back_plain(void) { read_back(KLOG_OPEN_NO_BACKGROUND); }
const struct cycle log_cycle = {"log", run_plain, read_back_plain};

static void run_background(void) { run(0); }
static void read_back_background(void) { read_back(0); }
const struct cycle background_cycle = {"background", run_background, read_back_background};
