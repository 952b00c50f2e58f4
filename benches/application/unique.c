/*
 * Unique sends beside plain ones, each to a queue with a backlog of distinct keys and one group that has not started. A record has a
 * key of 36 bytes and a value of 100. The plain sends are also compared with those in a store that has never had a unique send.
 * SQLite does the same with `insert or ignore` and a unique index.
 *
 * Usage: unique DIR [BACKLOG]
 */
#include "store.h"

enum { ROUNDS = 21, BATCH = 100, VALUE_BYTES = 100, SYNCED_SENDS = 500, DEFERRED_SENDS = 5000 };

static long backlog;
/* The number of the next new key. */
static long next;
/* The store without unique sends. */
static klog_store untouched;
static sqlite3_stmt *insert;

static klog_record job(char *key, long n) {
    char text[KEY_BYTES + 1];
    snprintf(text, sizeof text, "%016llx/%019ld", (unsigned long long)(n + 1) * 0x9e3779b97f4a7c15U, n);
    memcpy(key, text, KEY_BYTES);
    return (klog_record){
        .key = key, .key_len = KEY_BYTES, .value = events[n % EVENTS].value, .value_len = VALUE_BYTES, .timestamp_ms = KLOG_TIMESTAMP_NOW};
}

static void fill(const char *topic) {
    klog_topic_options options = KLOG_INIT(klog_topic_options);
    options.groups = "work";
    OK(klog_store_declare(store, topic, KLOG_NTS, KLOG_TOPIC_QUEUE, &options, NULL, &err));
    char keys[BATCH][KEY_BYTES];
    klog_record all[BATCH];
    for (long n = 0; n < backlog; n += BATCH) {
        for (int i = 0; i < BATCH; i++) {
            all[i] = job(keys[i], n + i);
        }
        send_events(topic, all, BATCH);
    }
}

static void send_plain(void) {
    char key[KEY_BYTES];
    const klog_record record = job(key, next++);
    send_events("plain", &record, 1);
}

static void send_unique(long n) {
    char key[KEY_BYTES];
    const klog_record record = job(key, n);
    uint32_t stored = 0;
    OK(klog_store_send_unique(store, "q", KLOG_NTS, &record, NULL, &stored, &err));
    require(stored == (n >= backlog), "send_unique", "wrong result");
}

static void insert_unique(long n) {
    char key[KEY_BYTES];
    const klog_record record = job(key, n);
    sqlite3_bind_blob(insert, 1, key, KEY_BYTES, SQLITE_TRANSIENT);
    sqlite3_bind_blob(insert, 2, record.value, VALUE_BYTES, SQLITE_STATIC);
    step(insert);
}

static void fill_database(void) {
    execute(&db, "create table jobs(id integer primary key, key blob unique, value blob); begin");
    insert = prepare(&db, "insert or ignore into jobs(key, value) values(?, ?)");
    for (long n = 0; n < backlog; n++) {
        insert_unique(n);
    }
    execute(&db, "commit; pragma wal_checkpoint(truncate)");
}

static void measure_sqlite(const char *stored, const char *absorbed, int sends) {
    double own = 0;
    double other = 0;
    for (int round = 0; round < ROUNDS; round++) {
        MEASURE(own, sends, send_unique(next++));
        MEASURE(other, sends, insert_unique(next++));
        add_round(stored, 0, own, other);
        MEASURE(own, sends, send_unique(random() % backlog));
        MEASURE(other, sends, insert_unique(random() % backlog));
        add_round(absorbed, 0, own, other);
    }
}

/* Opens the store without unique sends, in a directory beside the other. */
static void open_untouched(const klog_store_options *options) {
    char path[sizeof dir + sizeof "-untouched"];
    snprintf(path, sizeof path, "%s-untouched", dir);
    OK(klog_store_open(path, KLOG_NTS, options, NULL, &untouched, &err));
}

static void swap_stores(void) {
    const klog_store other = store;
    store = untouched;
    untouched = other;
}

static void measure(const char *stored, const char *absorbed, const char *plain, double target, int sends) {
    double own = 0;
    double other = 0;
    for (int round = 0; round < ROUNDS; round++) {
        double alone = 0;
        swap_stores();
        MEASURE(alone, sends, send_plain());
        swap_stores();
        MEASURE(other, sends, send_plain());
        add_round(plain, 0.95, other, alone);
        MEASURE(own, sends, send_unique(next++));
        add_round(stored, target, own, other);
        MEASURE(own, sends, send_unique(random() % backlog));
        add_round(absorbed, target, own, other);
    }
}

int main(int argc, char **argv) {
    backlog = argc > 2 ? strtol(argv[2], NULL, 10) : 1000000;
    require(argc > 1 && backlog > 0 && backlog % BATCH == 0, "usage", "unique DIR [BACKLOG], where BACKLOG is a multiple of 100");
    root = argv[1];
    next = backlog;
    make_events();
    begin("full");
    fill_database();
    fill("q");
    fill("plain");
    open_untouched(NULL);
    swap_stores();
    fill("plain");
    swap_stores();
    double first = 0;
    MEASURE(first, 1, send_unique(0));
    add_round("the first unique send, which builds the index, ms", 0, first / 1e6, 0);
    sync();
    measure("stored / a plain send, ns", "absorbed / a plain send, ns", "plain / in a store without unique sends, ns", 0.7, SYNCED_SENDS);
    measure_sqlite("stored / SQLite, ns", "absorbed / SQLite, ns", SYNCED_SENDS);
    close_store();
    OK(klog_store_close(untouched, &err));
    klog_store_options options = KLOG_INIT(klog_store_options);
    options.flags = KLOG_STORE_DEFER_SYNC;
    OK(klog_store_open(dir, KLOG_NTS, &options, NULL, &store, &err));
    open_untouched(&options);
    measure("with defer_sync: stored / a plain send, ns", "with defer_sync: absorbed / a plain send, ns",
            "with defer_sync: plain / in a store without, ns", 0, DEFERRED_SENDS);
    execute(&db, "pragma synchronous=off");
    measure_sqlite("with defer_sync: stored / SQLite, ns", "with defer_sync: absorbed / SQLite, ns", DEFERRED_SENDS);
    OK(klog_store_close(untouched, &err));
    end();
    return report();
}
