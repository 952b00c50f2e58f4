/*
 * The key index of a store beside SQLite with an index, at two sizes. A record has a key of 36 bytes and a value of 100. The keys
 * of a prefix, and the events of an entity, are spread over the whole topic. All data is in the page cache. By default it needs 9 GB
 * of disk and of memory.
 *
 * Usage: keys DIR [RECORDS], where the larger size is ten times RECORDS
 */
#include "store.h"

#include <ftw.h>
#include <malloc.h>
#include <signal.h>
#include <stdatomic.h>

enum { ROUNDS = 7, SHORT_ROUNDS = 21, BATCH = 100, VALUE_BYTES = 100, GROUP_BYTES = 17, PREFIX_KEYS = 100, ENTITY_EVENTS = 20 };
enum { GETS = 20000, LISTS = 500, SENDS_BEFORE_KILL = 30000, BULK_SENDS = 200000, SINGLE_SENDS = 2000 };

/* The milliseconds of a first get, and of the open before it. */
typedef struct {
    double open, get;
} start_cost;

typedef struct {
    start_cost restart[SHORT_ROUNDS], kill[SHORT_ROUNDS];
} start_costs;

/* The size that is being measured. */
static long records;
static _Atomic double heap_peak;
static atomic_bool is_watching;

static uint64_t mixed(long n) { return (uint64_t)(n + 1) * 0x9e3779b97f4a7c15U; }

static void write_hex(char *out, uint64_t number) {
    for (int i = 0; i < 16; i++) {
        out[i] = "0123456789abcdef"[number >> (60 - 4 * i) & 15];
    }
}

/* The first GROUP_BYTES of a key are those of its group. */
static void write_key(char *key, long group, long member) {
    memset(key, '/', KEY_BYTES);
    write_hex(key, mixed(group));
    write_hex(key + GROUP_BYTES, mixed(member));
}

static void table_key(char *key, long n) { write_key(key, n % (records / PREFIX_KEYS), n); }

static void entity_key(char *key, long n) { write_key(key, n % (records / ENTITY_EVENTS), 0); }

static void other_entity_key(char *key, long n) { write_key(key, records + n % (records / ENTITY_EVENTS), 0); }

static void send_range(const char *topic, void (*key_of)(char *, long), long first, long count, int batch) {
    char keys[BATCH][KEY_BYTES];
    klog_record all[BATCH];
    for (long n = first; n < first + count; n += batch) {
        for (int i = 0; i < batch; i++) {
            key_of(keys[i], n + i);
            all[i] = (klog_record){.key = keys[i], .key_len = KEY_BYTES, .value = events[(n + i) % EVENTS].value, .value_len = VALUE_BYTES};
            all[i].timestamp_ms = KLOG_TIMESTAMP_NOW;
        }
        send_events(topic, all, batch);
    }
}

static void load_rows(const char *name, void (*key_of)(char *, long)) {
    char sql[160];
    char key[KEY_BYTES];
    snprintf(sql, sizeof sql, "create table %s(id integer primary key, key, value)", name);
    execute(&db, sql);
    snprintf(sql, sizeof sql, "insert into %s values(null, ?, ?)", name);
    sqlite3_stmt *insert = prepare(&db, sql);
    step(db.begin);
    for (long n = 0; n < records; n++) {
        key_of(key, n);
        sqlite3_bind_blob(insert, 1, key, KEY_BYTES, SQLITE_STATIC);
        sqlite3_bind_blob(insert, 2, events[n % EVENTS].value, VALUE_BYTES, SQLITE_STATIC);
        step(insert);
    }
    step(db.commit);
    snprintf(sql, sizeof sql, "create index %s_by_key on %s(key)", name, name);
    execute(&db, sql);
}

static void *watch_heap(void *unused) {
    while (is_watching) {
        const struct mallinfo2 heap = mallinfo2();
        const double megabytes = (double)(heap.uordblks + heap.hblkhd) / 1e6;
        if (megabytes > heap_peak) {
            heap_peak = megabytes;
        }
        usleep(10000);
    }
    return unused;
}

static pthread_t start_watching(void) {
    pthread_t thread;
    is_watching = 1;
    require(pthread_create(&thread, NULL, watch_heap, NULL) == 0, "thread", "cannot start it");
    return thread;
}

/* Returns the most megabytes of heap since the start. */
static double stop_watching(pthread_t thread) {
    is_watching = 0;
    pthread_join(thread, NULL);
    return atomic_exchange(&heap_peak, 0);
}

/* Waits until the store has no background work. */
static void settle(void) {
    double before = 0;
    do {
        before = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
        usleep(1500000);
    } while (clock_ns(CLOCK_PROCESS_CPUTIME_ID) - before > 1e8);
}

/* Also waits for the compactions that start after the cleaner's pause of 15 seconds. Its map is not part of the index. */
static void await_cleaner(void) {
    double before = 0;
    do {
        settle();
        before = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
        sleep(16);
    } while (clock_ns(CLOCK_PROCESS_CPUTIME_ID) - before > 1e9);
}

static int read_file(const char *path, const struct stat *found, int kind) {
    static char buffer[1 << 20];
    FILE *file = kind == FTW_F && S_ISREG(found->st_mode) ? fopen(path, "rb") : NULL;
    while (file != NULL && fread(buffer, 1, sizeof buffer, file) > 0) {
    }
    return file != NULL ? fclose(file) : 0;
}

/* Reads the files below a path into the page cache, from which some systems evict idle pages. It uses another process,
 * because closing a file would release this one's locks on it. */
static void warm(const char *path) {
    const pid_t child = fork();
    require(child >= 0, "fork", "it has failed");
    if (child == 0) {
        _exit(ftw(path, read_file, 16));
    }
    waitpid(child, NULL, 0);
}

static void get(const char *topic, const char *key) {
    klog_message found;
    OK(klog_store_get(store, topic, KLOG_NTS, key, KEY_BYTES, NULL, &found, &err));
    require(found.record.value_len == VALUE_BYTES, "get", "no record");
}

/* Steps through a statement that takes the first `len` bytes of a key, and reads every column. */
static void select_rows(sqlite3_stmt *select, const char *key, int len, int expected) {
    int count = 0;
    sqlite3_bind_blob(select, 1, key, len, SQLITE_STATIC);
    while (sqlite3_step(select) == SQLITE_ROW) {
        count += sqlite3_column_blob(select, 0) != NULL && sqlite3_column_blob(select, 1) != NULL;
    }
    sqlite3_reset(select);
    require(count == expected, "select", "wrong number of rows");
}

static void select_prefix(sqlite3_stmt *select, const char *key) {
    char end[GROUP_BYTES];
    memcpy(end, key, GROUP_BYTES);
    end[GROUP_BYTES - 1]++;
    sqlite3_bind_blob(select, 2, end, GROUP_BYTES, SQLITE_STATIC);
    select_rows(select, key, GROUP_BYTES, PREFIX_KEYS);
}

static void scan_prefix(const char *key) {
    klog_message found[2 * PREFIX_KEYS];
    size_t count = 0;
    klog_key_range range = KLOG_INIT(klog_key_range);
    range.prefix = key;
    range.prefix_len = GROUP_BYTES;
    OK(klog_store_scan(store, "t", KLOG_NTS, &range, NULL, found, sizeof found / sizeof *found, &count, &err));
    require(count == PREFIX_KEYS, "scan", "wrong number of keys");
}

static void read_entity(const char *key) {
    klog_message found[2 * ENTITY_EVENTS];
    size_t count = 0;
    OK(klog_store_read_key(store, "h", KLOG_NTS, key, KEY_BYTES, 0, NULL, found, sizeof found / sizeof *found, &count, &err));
    require(count == ENTITY_EVENTS, "read_key", "wrong number of events");
}

static const char *row_name(const char *what) {
    static char name[64];
    snprintf(name, sizeof name, "%ld: %s", records, what);
    return name;
}

static void measure_lookups(void) {
    sqlite3_stmt *by_key = prepare(&db, "select key, value from t where key = ?");
    sqlite3_stmt *by_prefix = prepare(&db, "select key, value from t where key >= ? and key < ? order by key");
    sqlite3_stmt *by_entity = prepare(&db, "select key, value from h where key = ? order by id");
    char key[KEY_BYTES];
    double own = 0;
    double other = 0;
    for (int round = 0; round < ROUNDS; round++) {
        warm(root);
        MEASURE(own, GETS, table_key(key, random() % records), get("t", key));
        MEASURE(other, GETS, table_key(key, random() % records), select_rows(by_key, key, KEY_BYTES, 1));
        add_round(row_name("get, ns"), 1.5, own, other);
        MEASURE(own, LISTS, table_key(key, random() % records), scan_prefix(key));
        MEASURE(other, LISTS, table_key(key, random() % records), select_prefix(by_prefix, key));
        add_round(row_name("prefix of 100 keys, ns"), 0.7, own, other);
        MEASURE(own, LISTS, entity_key(key, random() % records), read_entity(key));
        MEASURE(other, LISTS, entity_key(key, random() % records), select_rows(by_entity, key, KEY_BYTES, ENTITY_EVENTS));
        add_round(row_name("20 events of an entity, ns"), 1, own, other);
    }
}

/* Sends to the indexed history, beside one that nobody looks up. */
static void measure_sends(const char *what, long count, int batch) {
    double own = 0;
    double other = 0;
    for (int round = 0; round < SHORT_ROUNDS; round++) {
        MEASURE(other, 1, send_range("plain", other_entity_key, round * count, count, batch));
        MEASURE(own, 1, send_range("h", other_entity_key, round * count, count, batch));
        add_round(row_name(what), 0.9, own / (double)count, other / (double)count);
        usleep(300000);
    }
}

/* Opens the store, and gets a key. */
static start_cost measure_start(void) {
    char key[KEY_BYTES];
    start_cost cost;
    table_key(key, random() % records);
    MEASURE(cost.open, 1, open_store());
    MEASURE(cost.get, 1, get("t", key));
    return (start_cost){cost.open / 1e6, cost.get / 1e6};
}

static void send_and_die(int round) {
    const pid_t child = fork();
    require(child >= 0, "fork", "it has failed");
    if (child == 0) {
        open_store();
        send_range("t", table_key, records + (long)round * SENDS_BEFORE_KILL, SENDS_BEFORE_KILL, BATCH);
        raise(SIGKILL);
    }
    waitpid(child, NULL, 0);
}

static start_costs measure_size(void) {
    char key[KEY_BYTES];
    begin("off");
    execute(&db, "pragma journal_mode=off");
    load_rows("t", table_key);
    load_rows("h", entity_key);
    execute(&db, "pragma journal_mode=wal");
    declare("t", KLOG_TOPIC_TABLE);
    declare("h", KLOG_TOPIC_HISTORY);
    declare("plain", KLOG_TOPIC_HISTORY);
    pthread_t watcher = start_watching();
    send_range("t", table_key, 0, records, BATCH);
    await_cleaner();
    add_round(row_name("most heap while the table is compacted, MB"), 0, stop_watching(watcher), 0);
    close_store();
    open_store();
    await_cleaner();
    watcher = start_watching();
    send_range("h", entity_key, 0, records, BATCH);
    entity_key(key, 0);
    double build = 0;
    MEASURE(build, 1, get("h", key));
    add_round(row_name("first build of a history's index, ns per record"), 0, build / (double)records, 0);
    table_key(key, 0);
    get("t", key);
    settle();
    sync();
    measure_lookups();
    add_cost(row_name("most heap, with both indexes, MB"), 64, stop_watching(watcher), 0);
    measure_sends("sends of 100 / without an index, ns per record", BULK_SENDS, BATCH);
    measure_sends("single sends / without an index, ns", SINGLE_SENDS, 1);
    settle();
    end();
    start_costs costs;
    char table_dir[sizeof dir + 4];
    snprintf(table_dir, sizeof table_dir, "%s/t-0", dir);
    for (int round = 0; round < SHORT_ROUNDS; round++) {
        warm(table_dir);
        costs.restart[round] = measure_start();
        close_store();
        send_and_die(round);
        costs.kill[round] = measure_start();
        close_store();
    }
    return costs;
}

int main(int argc, char **argv) {
    records = argc > 2 ? strtol(argv[2], NULL, 10) : 1000000;
    require(argc > 1 && records > 0 && records % BATCH == 0, "usage", "keys DIR [RECORDS], where RECORDS is a multiple of 100");
    root = argv[1];
    make_events();
    const start_costs small = measure_size();
    records *= 10;
    const start_costs large = measure_size();
    for (int round = 0; round < SHORT_ROUNDS; round++) {
        add_round("first get after a restart / at a tenth, ms", 0.5, large.restart[round].get, small.restart[round].get);
        add_round("first get after a kill / at a tenth, ms", 0.5, large.kill[round].get, small.kill[round].get);
        add_round("the open before it, after a restart / at a tenth, ms", 0, large.restart[round].open, small.restart[round].open);
        add_round("the open before it, after a kill / at a tenth, ms", 0, large.kill[round].open, small.kill[round].open);
    }
    return report();
}
