/*
 * One path, so many times: for a count of its instructions (tests/run/counted). The work is the same in every run.
 *
 * Usage: counted DIR PATH TIMES, where PATH is a name in the file bounds
 *
 * With the prefix event_, records have 600 bytes and three headers.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

#define LOT 100
#define LOTS 40
#define TIME 1700000000000LL
/* Segments of the log of time_many, and partitions of the directory of open. */
#define MANY 100

static const char *dir;
static int is_limited;
static klog_manager manager;
static klog_error err = KLOG_INIT(klog_error);
static char keys[LOT][16];
static char value[100];
static klog_record records[LOT];
static char buffer[1 << 16];
static klog_record places[LOT];

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
}

static void make_records(void) {
    memset(value, 'v', sizeof value);
    for (int i = 0; i < LOT; i++) {
        records[i].key = keys[i];
        records[i].key_len = (uint64_t)snprintf(keys[i], sizeof keys[i], "key-%010d", i);
        records[i].value = value;
        records[i].value_len = sizeof value;
        records[i].flags = KLOG_RECORD_HAS_TIMESTAMP;
        records[i].timestamp_ms = TIME + i;
    }
}

static void make_events(void) {
    static char json[600];
    static const klog_header headers[] = {{"traceparent", 11, json, 55}, {"content-type", 12, json, 16}, {"source", 6, json, 8}};

    memset(json, 'j', sizeof json);
    for (int i = 0; i < LOT; i++) {
        records[i].value = json;
        records[i].value_len = sizeof json;
        records[i].headers = headers;
        records[i].header_count = 3;
    }
}

static void append(klog_log log) {
    must(klog_append(log, records, LOT, NULL, NULL, &err));
}

static void scan(klog_log log, int lots) {
    klog_cursor cursor;
    klog_read_result result = KLOG_INIT(klog_read_result);

    must(klog_cursor_open(log, 0, NULL, &cursor, &err));
    for (int left = lots * LOT; left > 0; left -= (int)result.records) {
        must(klog_cursor_next(cursor, places, LOT, &result, &err));
    }
    must(klog_cursor_close(cursor));
}

/* Opens the directory; everything is set up in it before, and what time it is plays no part. */
static void open_manager(void) {
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    klog_config config;

    must(klog_config_create(KLOG_CONFIG_BROKER, &config, &err));
    must(klog_config_set_topic(config, "compacted", KLOG_NTS, "cleanup.policy", KLOG_NTS, "compact", KLOG_NTS, &err));
    must(klog_config_set(config, "num.recovery.threads.per.data.dir", KLOG_NTS, "1", KLOG_NTS, &err));
    if (is_limited) {
        must(klog_config_load(config, "klog.dir.max.bytes=1000000000\nlog.retention.bytes=500000000\nklog.on.full=refuse\n",
                              KLOG_NTS, &err));
    }
    options.dirs = &dir;
    options.dir_count = 1;
    /* A thread would add instructions that depend on the time. */
    options.flags = KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_NO_BACKGROUND;
    options.config = config;
    must(klog_manager_open(&options, &manager, &err));
    must(klog_config_close(config));
}

static klog_log open_log(const char *topic, int partition) {
    klog_log_options create = KLOG_INIT(klog_log_options);
    klog_log log;

    create.flags = KLOG_LOG_CREATE;
    must(klog_log_open(manager, topic, KLOG_NTS, partition, &create, &log, &err));
    return log;
}

/* The time of the last record of a log whose lots are a second apart. */
static void find_last(klog_log log, int lots) {
    klog_timestamp_offset found = KLOG_INIT(klog_timestamp_offset);
    int64_t wanted = TIME + 1000LL * (lots - 1) + LOT - 1;

    must(klog_offset_for_timestamp(log, wanted, &found, &err));
    if (found.timestamp_ms != wanted) {
        exit(1);
    }
}

/* Lots of which each has later times than those before; each in a segment of its own if so wanted. */
static void append_later(klog_log log, int lots, int roll) {
    for (int i = 0; i < lots; i++) {
        for (int n = 0; n < LOT; n++) {
            records[n].timestamp_ms = TIME + 1000LL * i + n;
        }
        append(log);
        if (roll && i + 1 < lots) {
            must(klog_roll(log, NULL, &err));
        }
    }
}

/* Each of these producers writes one record. */
static void add_producers(klog_log log, int count) {
    klog_append_options options = KLOG_INIT(klog_append_options);

    options.flags = KLOG_APPEND_HAS_PRODUCER;
    for (options.producer_id = 0; options.producer_id < count; options.producer_id++) {
        must(klog_append(log, records, 1, &options, NULL, &err));
    }
}

/* Looks up MANY producers, whose ids are `step` apart. */
static void get_producers(klog_log log, int step) {
    klog_producer_state state = KLOG_INIT(klog_producer_state);

    for (int64_t i = 0; i < MANY; i++) {
        must(klog_producer_get(log, i * step, &state, &err));
        if (state.last_offset != i * step) {
            exit(1);
        }
    }
}

/* Appends the records of one lot as single batches. */
static void append_singly(klog_log log) {
    for (int i = 0; i < LOT; i++) {
        must(klog_append(log, &records[i], 1, NULL, NULL, &err));
    }
}

/* Gets LOT records whose offsets are `step` apart. */
static void get(klog_log log, int step) {
    for (int i = 0; i < LOT; i++) {
        must(klog_get(log, i * step % (LOT * LOTS), 0, buffer, sizeof buffer, places, NULL, &err));
    }
}

static void view(klog_log log, uint32_t flags) {
    klog_read_options options = KLOG_INIT(klog_read_options);
    klog_view_info info = KLOG_INIT(klog_view_info);
    klog_view opened;

    options.flags = flags;
    options.max_bytes = 1 << 18;
    must(klog_view_open(log, LOT, &options, &opened, &info, &err));
    must(klog_view_close(opened));
}

/* Aborts a transaction of one record, and then gets a new record as a committed reader does. */
static void abort_and_get(klog_log log) {
    static int32_t sequence;
    klog_append_options options = KLOG_INIT(klog_append_options);
    klog_append_result result = KLOG_INIT(klog_append_result);

    options.flags = KLOG_APPEND_HAS_PRODUCER | KLOG_APPEND_TRANSACTIONAL;
    options.base_sequence = sequence++;
    must(klog_append(log, records, 1, &options, NULL, &err));
    must(klog_append_marker(log, 0, 0, 0, 0, NULL, &err));
    must(klog_append(log, records, 1, NULL, &result, &err));
    must(klog_get(log, result.first_offset, KLOG_ISOLATION_TXN_COMMITTED, buffer, sizeof buffer, places, NULL, &err));
}

/* Appends a producer's batch of five records. */
static void produce(klog_log log) {
    static size_t bytes;

    if (bytes == 0) {
        must(klog_encode(records, 5, NULL, 0, buffer, sizeof buffer, &bytes, &err));
    }
    must(klog_append_batches(log, buffer, bytes, NULL, NULL, &err));
}

/* LOTS lots with the keys of one, and a pass that leaves one of them. */
static void clean(klog_log log) {
    klog_clean_options options = KLOG_INIT(klog_clean_options);
    klog_clean_result result = KLOG_INIT(klog_clean_result);

    options.flags = KLOG_CLEAN_ROLL;
    options.map_bytes = 1 << 20;
    for (int i = 0; i < LOTS; i++) {
        append(log);
    }
    must(klog_clean(manager, log, &options, &result, &err));
}

static void work(const char *what, klog_log log) {
    klog_read_result read = KLOG_INIT(klog_read_result);
    size_t needed;

    if (strcmp(what, "append") == 0) {
        append(log);
    } else if (strcmp(what, "append_one") == 0 || is_limited) {
        must(klog_append_one(log, keys[0], 14, value, sizeof value, TIME, NULL, &err));
    } else if (strcmp(what, "encode") == 0) {
        must(klog_encode(records, LOT, NULL, 0, buffer, sizeof buffer, &needed, &err));
    } else if (strcmp(what, "produce") == 0) {
        produce(log);
    } else if (strcmp(what, "scan") == 0 || strcmp(what, "single_scan") == 0) {
        scan(log, LOTS);
    } else if (strcmp(what, "get") == 0) {
        get(log, 1237);
    } else if (strcmp(what, "single_next") == 0) {
        get(log, 1);
    } else if (strcmp(what, "single_view") == 0) {
        view(log, 0);
    } else if (strcmp(what, "unchecked") == 0) {
        view(log, KLOG_READ_UNCHECKED);
    } else if (strncmp(what, "abort", 5) == 0) {
        abort_and_get(log);
    } else if (strcmp(what, "read") == 0) {
        must(klog_read(log, LOT * LOTS / 2 + LOT / 2, NULL, buffer, sizeof buffer / 4, &read, &err));
    } else if (strcmp(what, "time") == 0) {
        find_last(log, LOTS);
    } else if (strcmp(what, "time_many") == 0) {
        find_last(log, MANY);
    } else if (strcmp(what, "producer") == 0) {
        get_producers(log, 1);
    } else if (strcmp(what, "producer_many") == 0) {
        get_producers(log, MANY);
    } else if (strcmp(what, "clean") == 0) {
        clean(log);
    } else if (strcmp(what, "recover") == 0) {
        must(klog_manager_close(manager, KLOG_CLOSE_ABANDON, -1, &err));
        open_manager();
    } else if (strcmp(what, "open") == 0) {
        must(klog_manager_close(manager, 0, -1, &err));
        open_manager();
    } else {
        exit(2);
    }
}

/* What the path works on. */
static klog_log prepare(const char *what) {
    klog_log log = open_log(strcmp(what, "clean") == 0 ? "compacted" : "counted", 0);

    if (strcmp(what, "time_many") == 0) {
        append_later(log, MANY, 1);
    } else if (strcmp(what, "producer") == 0) {
        add_producers(log, MANY);
    } else if (strcmp(what, "producer_many") == 0) {
        add_producers(log, MANY * MANY);
    } else if (strncmp(what, "single_", 7) == 0) {
        for (int i = 0; i < LOTS; i++) {
            append_singly(log);
        }
    } else if (strncmp(what, "abort", 5) == 0) {
        for (int i = strcmp(what, "abort_many") == 0 ? MANY * MANY / 2 : MANY; i > 0; i--) {
            abort_and_get(log);
        }
    } else if (strcmp(what, "open") == 0) {
        for (int i = 0; i < MANY; i++) {
            append(open_log("counted", i));
        }
    } else {
        append_later(log, LOTS, 0);
    }
    return log;
}

/* A queue in a store that this process owns: each job is sent, received by a worker and acknowledged. */
static void run_jobs(int times) {
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_store store;
    klog_subscription worker;
    klog_message job;

    options.flags = KLOG_SUBSCRIBE_WORK;
    must(klog_store_open(dir, KLOG_NTS, NULL, NULL, &store, &err));
    must(klog_store_declare(store, "jobs", KLOG_NTS, KLOG_TOPIC_QUEUE, NULL, NULL, &err));
    must(klog_store_subscribe(store, "jobs", KLOG_NTS, "workers", KLOG_NTS, &options, NULL, &worker, &err));
    for (int i = 0; i < times; i++) {
        must(klog_store_send(store, "jobs", KLOG_NTS, &records[i % LOT], 1, NULL, NULL, &err));
        must(klog_subscription_receive(worker, NULL, &job, 1, NULL, &err));
        must(klog_store_ack(store, &job.delivery, NULL, &err));
    }
    must(klog_subscription_close(worker));
    must(klog_store_close(store, &err));
}

int main(int argc, char **argv) {
    klog_log log;

    if (argc != 4) {
        return 2;
    }
    dir = argv[1];
    is_limited = strcmp(argv[2], "limited") == 0;
    make_records();
    if (strncmp(argv[2], "event_", 6) == 0) {
        make_events();
        argv[2] += 6;
    }
    if (strcmp(argv[2], "job") == 0) {
        run_jobs((int)strtol(argv[3], NULL, 10));
        return 0;
    }
    open_manager();
    log = prepare(argv[2]);
    for (int i = atoi(argv[3]); i > 0; i--) {
        work(argv[2], log);
    }
    must(klog_manager_close(manager, KLOG_CLOSE_ABANDON, -1, &err));
    return 0;
}
