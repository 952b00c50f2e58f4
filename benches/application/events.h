/*
 * What the programs of this folder share: realistic events, klog and SQLite (in WAL mode) with their default settings, and
 * a report of medians over interleaved rounds. Include it first.
 */
#ifndef KLOG_BENCH_EVENTS_H
#define KLOG_BENCH_EVENTS_H

#define _GNU_SOURCE
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "klog.h"

enum { EVENTS = 2000, KEY_BYTES = 36, HEADERS = 3, ROUNDS_MAX = 32, ROWS_MAX = 64 };

static _Thread_local klog_error err = KLOG_INIT(klog_error);

static inline void require(int holds, const char *what, const char *problem) {
    if (!holds) {
        fprintf(stderr, "%s: %s\n", what, problem);
        exit(2);
    }
}

#define OK(call) require((call) == KLOG_OK, #call, err.message)

/* Events */

/* Each has a UUID as its key, about 600 bytes of JSON and three headers. */
static klog_record events[EVENTS];

static inline void make_events(void) {
    static const char *const names[HEADERS] = {"traceparent", "content-type", "source"};
    static klog_header headers[EVENTS][HEADERS];
    static char bytes[EVENTS * 1024];
    char *at = bytes;
    for (int i = 0; i < EVENTS; i++) {
        klog_record *event = &events[i];
        *event = (klog_record){.key = at, .key_len = KEY_BYTES, .headers = headers[i], .header_count = HEADERS};
        at += sprintf(at, "%08lx-%04lx-4%03lx-a%03lx-%012lx", random(), random() % 65536, random() % 4096, random() % 4096, random());
        event->value = at;
        at += sprintf(at, "{\"order\":%ld,\"customer\":\"c-%ld\",\"status\":\"paid\",\"currency\":\"EUR\",\"items\":[", random(),
                      random() % 90000);
        for (int n = 0; n < 6; n++) {
            at += sprintf(at, "%s{\"sku\":\"SKU-%06ld\",\"quantity\":%ld,\"unit_price\":%ld.%02ld,\"warehouse\":\"north-%ld\"}",
                          n > 0 ? "," : "", random() % 999999, random() % 9, random() % 500, random() % 100, random() % 20);
        }
        at += sprintf(at, "],\"created\":\"2026-03-%02ldT10:%02ld:%02ldZ\"}", random() % 28 + 1, random() % 60, random() % 60);
        event->value_len = at - (const char *)event->value;
        char trace[64];
        sprintf(trace, "00-%016lx%016lx-%016lx-01", random(), random(), random());
        const char *values[HEADERS] = {trace, "application/json", "checkout"};
        for (int n = 0; n < HEADERS; n++) {
            headers[i][n] = (klog_header){at, strlen(names[n]), at + strlen(names[n]), strlen(values[n])};
            at += sprintf(at, "%s%s", names[n], values[n]);
        }
    }
}

/* klog */

/* Opens ROOT/NAME, with a background thread. */
static inline klog_manager open_manager_with(const char *root, const char *name, const char *properties) {
    char path[4096];
    const char *dir = path;
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    snprintf(path, sizeof path, "%s/%s", root, name);
    options.dirs = &dir;
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS;
    OK(klog_config_create(KLOG_CONFIG_BROKER, &options.config, &err));
    OK(klog_config_load(options.config, properties, KLOG_NTS, &err));
    OK(klog_manager_open(&options, &manager, &err));
    klog_config_close(options.config);
    return manager;
}

static inline klog_manager open_manager(const char *root, const char *name) { return open_manager_with(root, name, ""); }

static inline klog_log create_log(klog_manager manager, const char *topic, int partition) {
    klog_log log;
    klog_log_options options = KLOG_INIT(klog_log_options);
    options.flags = KLOG_LOG_CREATE;
    OK(klog_log_open(manager, topic, KLOG_NTS, partition, &options, &log, &err));
    OK(klog_flush(log, -1, 0, &err));
    return log;
}

/* SQLite */

/* A table `log` of events, and a table `position` with one consumer offset, which `advance` raises. */
typedef struct {
    sqlite3 *handle;
    sqlite3_stmt *insert, *begin, *commit, *advance;
} database;

static inline int check_sql(sqlite3 *handle, int code) {
    if (code != SQLITE_OK && code != SQLITE_ROW && code != SQLITE_DONE) {
        require(0, "SQLite", sqlite3_errmsg(handle));
    }
    return code;
}

static inline void execute(const database *db, const char *sql) { check_sql(db->handle, sqlite3_exec(db->handle, sql, NULL, NULL, NULL)); }

static inline sqlite3_stmt *prepare(const database *db, const char *sql) {
    sqlite3_stmt *statement;
    check_sql(db->handle, sqlite3_prepare_v2(db->handle, sql, -1, &statement, NULL));
    return statement;
}

static inline void step(sqlite3_stmt *statement) {
    check_sql(sqlite3_db_handle(statement), sqlite3_step(statement));
    sqlite3_reset(statement);
}

/* Creates ROOT/NAME. `synchronous` is "off", "normal" or "full". */
static inline database create_database(const char *root, const char *name, const char *synchronous) {
    char text[4096];
    database db = {0};
    snprintf(text, sizeof text, "%s/%s", root, name);
    require(sqlite3_open(text, &db.handle) == SQLITE_OK, text, "SQLite cannot open it");
    snprintf(text, sizeof text, "pragma journal_mode=wal; pragma synchronous=%s", synchronous);
    execute(&db, text);
    execute(&db, "create table log(id integer primary key, key, value, headers);"
                 "create table position(next); insert into position values(0)");
    db.insert = prepare(&db, "insert into log values(null, ?, ?, ?)");
    db.advance = prepare(&db, "update position set next = next + 1");
    db.begin = prepare(&db, "begin");
    db.commit = prepare(&db, "commit");
    return db;
}

static inline void close_database(const database *db) {
    while (sqlite3_next_stmt(db->handle, NULL) != NULL) {
        sqlite3_finalize(sqlite3_next_stmt(db->handle, NULL));
    }
    check_sql(db->handle, sqlite3_close(db->handle));
}

/* The headers of an event are adjacent in memory, and are stored as one column. */
static inline void insert_event(const database *db, const klog_record *event) {
    const klog_header *first = event->headers, *last = &first[HEADERS - 1];
    sqlite3_bind_blob64(db->insert, 1, event->key, event->key_len, SQLITE_STATIC);
    sqlite3_bind_blob64(db->insert, 2, event->value, event->value_len, SQLITE_STATIC);
    sqlite3_bind_blob64(db->insert, 3, first->key, (const char *)last->value + last->value_len - first->key, SQLITE_STATIC);
    step(db->insert);
}

/* Measurements */

static inline double clock_ns(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return (double)time.tv_sec * 1e9 + (double)time.tv_nsec;
}

static inline double wall_ns(void) { return clock_ns(CLOCK_MONOTONIC); }

/* Runs the statements COUNT times, and stores the nanoseconds of one run. */
#define MEASURE(result, count, ...) \
    do { \
        double start = wall_ns(); \
        for (int i = 0; i < (count); i++) { \
            __VA_ARGS__; \
        } \
        (result) = (wall_ns() - start) / (count); \
    } while (0)

/* For work that does not wait for the disk. Other processes disturb it less. */
static inline double cpu_ns(void) { return clock_ns(CLOCK_THREAD_CPUTIME_ID); }

static inline int by_value(const void *a, const void *b) {
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

/* Sorts the values. */
static inline double median(double *values, size_t count) {
    qsort(values, count, sizeof *values, by_value);
    return values[count / 2];
}

static struct row {
    char name[64];
    size_t rounds;
    /* Whether the target is the most that klog may cost, instead of the least ratio. */
    int is_bound;
    double target, klog[ROUNDS_MAX], other[ROUNDS_MAX], ratio[ROUNDS_MAX];
} rows[ROWS_MAX];

/* Adds one round's costs to a row. Its ratio, other / klog, must reach the target. */
static inline struct row *add_round(const char *name, double target, double klog, double other) {
    struct row *row = rows;
    while (row < rows + ROWS_MAX && row->rounds > 0 && strcmp(row->name, name) != 0) {
        row++;
    }
    require(row < rows + ROWS_MAX && row->rounds < ROUNDS_MAX, name, "too many rows or rounds");
    snprintf(row->name, sizeof row->name, "%s", name);
    row->target = target;
    row->klog[row->rounds] = klog;
    row->other[row->rounds] = other;
    row->ratio[row->rounds++] = other / klog;
    return row;
}

/* As add_round, for a cost of klog that must not exceed the bound. */
static inline void add_cost(const char *name, double bound, double klog, double other) { add_round(name, bound, klog, other)->is_bound = 1; }

typedef struct {
    const char *name;
    void (*run)(void);
    int rounds;
} part;

/* Runs the part that the second argument names, or all. */
static inline void run_parts(const part *parts, size_t count, int argc, char **argv) {
    require(argc >= 2, "usage", "PROGRAM DIR [PART]");
    make_events();
    for (const part *at = parts; at < parts + count; at++) {
        for (int round = 0; round < at->rounds && (argc == 2 || strcmp(argv[2], at->name) == 0); round++) {
            at->run();
        }
    }
    require(rows->rounds > 0, argv[argc - 1], "unknown part; the first line of the program lists them");
}

/* Prints the medians. Returns the exit status: 1 if a row misses its target. */
static inline int report(void) {
    int missed = 0;
    printf("%-56s %11s %11s %7s %7s\n", "", "klog", "other", "ratio", "target");
    for (struct row *row = rows; row < rows + ROWS_MAX && row->rounds > 0; row++) {
        if (row->is_bound) {
            const double cost = median(row->klog, row->rounds);
            printf("%-56s %11.2f %11.2f %7s %7.2f%s\n", row->name, cost, median(row->other, row->rounds), "at most", row->target,
                   cost > row->target ? " missed" : "");
            missed |= cost > row->target;
            continue;
        }
        double ratio = median(row->ratio, row->rounds);
        printf("%-56s %11.1f %11.1f %7.2f", row->name, median(row->klog, row->rounds), median(row->other, row->rounds), ratio);
        if (row->target > 0) {
            printf(" %7.2f%s", row->target, ratio < row->target ? " missed" : "");
        }
        putchar('\n');
        missed |= ratio < row->target;
    }
    return missed;
}

#endif
