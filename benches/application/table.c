/*
 * Tables beside SQLite with an index on the key, and beside a scan of the log. Times are thread CPU time, with all data in the
 * page cache. The last rows use ten times the keys; by default they need 9 GB of disk and of memory.
 *
 * A cold get is the first one in its batch since the table was opened. A warm get reads a random record of a batch that has had two.
 *
 * Usage: table DIR [KEYS]
 */
#include "events.h"

#include <malloc.h>

enum { ROUNDS = 5, BATCH_MAX = 100, GETS = 10000 };

/* As in benches/growth, an exponent of up to 1.15 is linear. This is 10 to the power of -0.15. */
static const double LINEAR_RATIO = 0.71;

/* A log in which each key has one record. */
typedef struct {
    const char *topic;
    int batch, compression;
    long keys;
    klog_log log;
} workload;

typedef struct {
    double cold, warm;
} get_costs;

typedef struct {
    double scan, build, bytes;
    get_costs get;
} costs;

static klog_manager manager;

/* Returns event n with a key of its own, which is stored in `key`. Successive keys are not sorted. */
static klog_record event_of(long n, char *key) {
    klog_record event = events[n % EVENTS];
    uint32_t unique = (uint32_t)n * 2654435761U;
    event.key = memcpy(key, event.key, KEY_BYTES);
    for (int i = 0; i < 8; i++) {
        key[i] = "0123456789abcdef"[unique >> (28 - 4 * i) & 15];
    }
    return event;
}

static void fill(workload *w) {
    char keys[BATCH_MAX][KEY_BYTES];
    klog_record batch[BATCH_MAX];
    klog_append_options options = KLOG_INIT(klog_append_options);
    options.compression = w->compression;
    w->log = create_log(manager, w->topic, 0);
    for (long n = 0; n < w->keys; n += w->batch) {
        for (int i = 0; i < w->batch; i++) {
            batch[i] = event_of(n + i, keys[i]);
        }
        OK(klog_append(w->log, batch, w->batch, &options, NULL, &err));
    }
}

static double time_scan(const workload *w) {
    static klog_record records[1000];
    klog_cursor cursor;
    klog_read_result result = KLOG_INIT(klog_read_result);
    double start = cpu_ns();
    OK(klog_cursor_open(w->log, 0, NULL, &cursor, &err));
    for (long seen = 0; seen < w->keys; seen += result.records) {
        OK(klog_cursor_next(cursor, records, 1000, &result, &err));
    }
    klog_cursor_close(cursor);
    return (cpu_ns() - start) / (double)w->keys;
}

/* Each of these reads and checks event n. */
static void get_from_table(void *table, long n) {
    char key[KEY_BYTES], buffer[2048];
    klog_record event = event_of(n, key), found;
    OK(klog_table_get(*(klog_table *)table, key, KEY_BYTES, buffer, sizeof buffer, &found, NULL, &err));
    require(found.offset == n && found.value_len == event.value_len, "get", "wrong record");
}

static void get_from_sqlite(void *select, long n) {
    char key[KEY_BYTES];
    klog_record event = event_of(n, key);
    sqlite3_bind_blob(select, 1, key, KEY_BYTES, SQLITE_STATIC);
    require(sqlite3_step(select) == SQLITE_ROW && sqlite3_column_blob(select, 0) && sqlite3_column_blob(select, 1) &&
                sqlite3_column_bytes(select, 0) == (int)event.value_len, "select", "wrong row");
    sqlite3_reset(select);
}

/* Makes three passes over the same scattered batches. A pass gets one random record of each. */
static get_costs time_gets(const workload *w, void (*get)(void *, long), void *from) {
    /* Multiples of a larger prime visit no batch twice. */
    const long prime = 2654435761, batches = w->keys / w->batch, first = random() % batches;
    const long count = batches < GETS ? batches : GETS;
    double passes[3];
    for (int pass = 0; pass < 3; pass++) {
        double start = cpu_ns();
        for (long i = 0; i < count; i++) {
            get(from, (first + i * prime) % batches * w->batch + random() % w->batch);
        }
        passes[pass] = (cpu_ns() - start) / (double)count;
    }
    return (get_costs){.cold = passes[0], .warm = passes[2]};
}

static double heap_bytes(void) {
    struct mallinfo2 heap = mallinfo2();
    return (double)(heap.uordblks + heap.hblkhd);
}

static void add(const workload *w, const char *what, double target, double klog, double other) {
    char name[64];
    snprintf(name, sizeof name, "%s: %s", w->topic, what);
    add_round(name, target, klog, other);
}

static costs measure(const workload *w) {
    klog_table table;
    uint64_t count;
    costs c = {.scan = time_scan(w)};
    double heap = heap_bytes(), start = cpu_ns();
    OK(klog_table_open(manager, w->topic, KLOG_NTS, 0, NULL, &table, &err));
    c.build = (cpu_ns() - start) / (double)w->keys;
    c.get = time_gets(w, get_from_table, &table);
    c.bytes = (heap_bytes() - heap) / (double)w->keys;
    OK(klog_table_count(table, &count, &err));
    require(count == (uint64_t)w->keys, "count", "wrong number of keys");
    klog_table_close(table);
    add(w, "build / scan, ns per record", 0.5, c.build, c.scan);
    add(w, "memory / limit, bytes per key", 1, c.bytes, 40);
    return c;
}

int main(int argc, char **argv) {
    long keys = argc > 2 ? strtol(argv[2], NULL, 10) : 1000000;
    require(argc > 1 && keys > 0 && keys % BATCH_MAX == 0, "usage", "table DIR [KEYS], where KEYS is a multiple of 100");
    make_events();
    manager = open_manager(argv[1], "klog");

    database db = create_database(argv[1], "sqlite", "off");
    for (long n = 0; n < keys; n += BATCH_MAX) {
        step(db.begin);
        for (int i = 0; i < BATCH_MAX; i++) {
            char key[KEY_BYTES];
            klog_record event = event_of(n + i, key);
            insert_event(&db, &event);
        }
        step(db.commit);
    }
    execute(&db, "create unique index by_key on log(key); pragma wal_checkpoint(truncate)");
    sqlite3_stmt *select = prepare(&db, "select value, headers from log where key = ?");

    workload all[] = {
        {"single", 1, KLOG_COMPRESSION_NONE, keys, {0}},
        {"100", BATCH_MAX, KLOG_COMPRESSION_NONE, keys, {0}},
        {"100-lz4", BATCH_MAX, KLOG_COMPRESSION_LZ4, keys, {0}},
        {"100-zstd", BATCH_MAX, KLOG_COMPRESSION_ZSTD, keys, {0}},
    };
    for (workload *w = all; w < all + sizeof all / sizeof *all; w++) {
        fill(w);
        for (int round = 0; round < ROUNDS; round++) {
            get_costs klog = measure(w).get;
            /* This empties SQLite's own cache, as opening the database would. */
            sqlite3_db_release_memory(db.handle);
            get_costs sqlite = time_gets(w, get_from_sqlite, select);
            add(w, "cold get / SQLite, ns", w->batch == 1, klog.cold, sqlite.cold);
            add(w, "warm get / SQLite, ns", w->batch == 1, klog.warm, sqlite.warm);
        }
    }
    close_database(&db);

    workload large = {"100-tenfold", BATCH_MAX, KLOG_COMPRESSION_NONE, 10 * keys, {0}};
    fill(&large);
    for (int round = 0; round < ROUNDS; round++) {
        costs small = measure(&all[1]), tenfold = measure(&large);
        add(&large, "build / at a tenth, ns per record", LINEAR_RATIO, tenfold.build, small.build);
        add(&large, "cold get / at a tenth, ns", 0, tenfold.get.cold, small.get.cold);
        add(&large, "warm get / at a tenth, ns", 0, tenfold.get.warm, small.get.warm);
    }
    OK(klog_manager_close(manager, KLOG_CLOSE_ABANDON, -1, &err));
    return report();
}
