/* Appends and scans of events, beside SQLite and the bare codecs. Usage: events DIR [unsynced|lz4|zstd|synced] */
#include "events.h"

#include "slow_disk.h"

#include <lz4.h>
#include <unistd.h>
#include <zstd.h>

enum { ROUNDS = 11, BATCH = 100, LOGS = 16 };

static const char *root;
static klog_manager manager, mapped;
static int serial;

static database new_database(const char *synchronous) {
    char name[32];
    snprintf(name, sizeof name, "sqlite-%d", serial++);
    return create_database(root, name, synchronous);
}

static void delete_database(const database *db) {
    char *path = strdup(sqlite3_db_filename(db->handle, "main"));
    close_database(db);
    unlink(path);
    free(path);
}

static void insert_many(const database *db, const klog_record *first, int count) {
    step(db->begin);
    for (int n = 0; n < count; n++) {
        insert_event(db, &first[n]);
    }
    step(db->commit);
}

static const klog_record *batch_of(int n) { return &events[n * BATCH % (EVENTS - BATCH)]; }

static double scan(klog_log log, long expected) {
    static klog_record records[1000];
    klog_read_result result = KLOG_INIT(klog_read_result);
    klog_cursor cursor;
    long seen = 0;
    OK(klog_cursor_open(log, 0, NULL, &cursor, &err));
    double start = wall_ns();
    while (klog_cursor_next(cursor, records, 1000, &result, &err) == KLOG_OK) {
        seen += result.records;
    }
    double took = wall_ns() - start;
    require(seen == expected && records[0].header_count == HEADERS, "scan", "it lost records");
    klog_cursor_close(cursor);
    return took / (double)seen;
}

static void select_all(sqlite3_stmt *query) {
    while (sqlite3_step(query) == SQLITE_ROW) {
        for (int column = 0; column < 3; column++) {
            sqlite3_column_blob(query, column);
        }
    }
}

static double append_singly(klog_manager to) {
    double took;
    klog_log log = create_log(to, "events", serial++);
    MEASURE(took, 40000, OK(klog_append(log, &events[i % EVENTS], 1, NULL, NULL, &err)));
    OK(klog_log_delete(log, 0, &err));
    return took;
}

static void unsynced(void) {
    double klog = append_singly(manager), sqlite;
    add_round("append 1, mapped / default", 3, append_singly(mapped), klog);
    database db = new_database("off");
    MEASURE(sqlite, 10000, insert_event(&db, &events[i % EVENTS]));
    add_round("append 1 / SQLite", 7, klog, sqlite);
    delete_database(&db);

    klog_log log = create_log(manager, "events", serial++);
    db = new_database("off");
    MEASURE(klog, 600, OK(klog_append(log, batch_of(i), BATCH, NULL, NULL, &err)));
    MEASURE(sqlite, 600, insert_many(&db, batch_of(i), BATCH));
    add_round("append 100 / SQLite", 5, klog / BATCH, sqlite / BATCH);
    sqlite3_stmt *query = prepare(&db, "select key, value, headers from log");
    klog = scan(log, 600L * BATCH);
    MEASURE(sqlite, 1, select_all(query));
    add_round("scan / SQLite", 3, klog, sqlite / (600 * BATCH));
    delete_database(&db);
    OK(klog_log_delete(log, 0, &err));
}

/* The bare codec gets the same events at the same level, without framing, checksum or I/O. */
static void compressed(int is_lz4) {
    static char packed[1 << 18], plain[1 << 18];
    ZSTD_CCtx *encoder = ZSTD_createCCtx();
    ZSTD_DCtx *decoder = ZSTD_createDCtx();
    klog_append_options options = KLOG_INIT(klog_append_options);
    options.compression = is_lz4 ? KLOG_COMPRESSION_LZ4 : KLOG_COMPRESSION_ZSTD;
    klog_log log = create_log(manager, "events", serial++);
    double klog, codec;
    int size = 0;
    MEASURE(klog, 300, OK(klog_append(log, batch_of(i), BATCH, &options, NULL, &err)));
    MEASURE(codec, 300, {
        const char *from = batch_of(i)->key, *to = batch_of(i)[BATCH].key;
        size = is_lz4 ? LZ4_compress_default(from, packed, (int)(to - from), sizeof packed)
                      : (int)ZSTD_compressCCtx(encoder, packed, sizeof packed, from, to - from, 3);
    });
    add_round(is_lz4 ? "append 100, lz4 / bare codec" : "append 100, zstd / bare codec", 0.75, klog / BATCH, codec / BATCH);
    klog = scan(log, 300L * BATCH);
    if (is_lz4) {
        MEASURE(codec, 300, LZ4_decompress_safe(packed, plain, size, sizeof plain));
        add_round("scan, lz4 / bare codec", 0.42, klog, codec / BATCH);
    } else {
        MEASURE(codec, 300, ZSTD_decompressDCtx(decoder, plain, sizeof plain, packed, size));
        add_round("scan, zstd / bare codec", 0.6, klog, codec / BATCH);
    }
    ZSTD_freeCCtx(encoder);
    ZSTD_freeDCtx(decoder);
    OK(klog_log_delete(log, 0, &err));
}

static void lz4(void) { compressed(1); }

static void zstd(void) { compressed(0); }

static void synced(void) {
    klog_append_options options = KLOG_INIT(klog_append_options);
    options.durability = KLOG_DURABILITY_FSYNC;
    klog_log log = create_log(manager, "events", serial++);
    database db = new_database("full");
    double klog, sqlite;
    /* After these, SQLite overwrites its WAL. */
    for (int n = 0; n < 1100; n++) {
        OK(klog_append(log, &events[n], 1, &options, NULL, &err));
        insert_event(&db, &events[n]);
    }
    MEASURE(klog, 1000, OK(klog_append(log, &events[i], 1, &options, NULL, &err)));
    MEASURE(sqlite, 1000, insert_event(&db, &events[i]));
    add_round("synced append / SQLite", 1.1, klog, sqlite);
    klog_append_item items[LOGS];
    for (int n = 0; n < LOGS; n++) {
        items[n] = (klog_append_item){.log = create_log(manager, "events", serial++), .records = &events[n], .count = 1};
    }
    OK(klog_append_many(manager, items, LOGS, &options, &err));
    MEASURE(klog, 200, OK(klog_append_many(manager, items, LOGS, &options, &err)));
    MEASURE(sqlite, 200, insert_many(&db, events, LOGS));
    add_round("synced append to 16 logs / SQLite", 0.2, klog, sqlite);
    disk->is_slow = 1;
    OK(klog_append_many(manager, items, LOGS, &options, &err));
    MEASURE(klog, 40, OK(klog_append_many(manager, items, LOGS, &options, &err)));
    MEASURE(sqlite, 40, insert_many(&db, events, LOGS));
    add_round("  on a slow disk", 0.5, klog, sqlite);
    disk->is_slow = 0;
    delete_database(&db);
}

int main(int argc, char **argv) {
    static const struct {
        const char *name;
        void (*run)(void);
    } parts[] = {{"unsynced", unsynced}, {"lz4", lz4}, {"zstd", zstd}, {"synced", synced}};
    require(argc >= 2, "usage", "log DIR [PART]");
    root = argv[1];
    make_events();
    manager = open_manager_with(root, "klog", "log.segment.delete.delay.ms=0");
    mapped = open_manager_with(root, "mapped", "log.segment.delete.delay.ms=0\nklog.append.mmap=true");
    for (size_t part = 0; part < sizeof parts / sizeof *parts; part++) {
        for (int round = 0; round < ROUNDS && (argc == 2 || strcmp(argv[2], parts[part].name) == 0); round++) {
            parts[part].run();
        }
    }
    require(rows->rounds > 0, argv[argc - 1], "expected unsynced, lz4, zstd or synced");
    OK(klog_manager_close(manager, 0, -1, &err));
    OK(klog_manager_close(mapped, 0, -1, &err));
    puts("nanoseconds per event, or per call if synced");
    return report();
}
