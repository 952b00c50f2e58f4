/*
 * What the store costs in a deployment, beside SQLite: as the owner and as a client, on a fast and a slow disk, in short runs and when idle.
 * Usage: costs DIR [calls|idle|short|takeover|workers|beside|deferred|hot|rewrites|history|waiters|neighbour]
 */
#include "store.h"

#include "slow_disk.h"

#include <ftw.h>
#include <signal.h>

enum { TOPICS = 100, CALLS = 2000, SLOW_CALLS = 100, WORKERS = 8, JOBS_EACH = 30, CONTENDERS = 40, INCREMENTS = 10, WAITERS = 80 };

/* Counters. A cost is the difference of two readings. */

static double syncs(void) { return (double)disk->syncs; }

static double wake_ups(void) {
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (double)usage.ru_nvcsw;
}

static double process_cpu_ns(void) { return clock_ns(CLOCK_PROCESS_CPUTIME_ID); }

static double bytes_read(void) {
    char line[64];
    FILE *file = fopen("/proc/self/io", "r");
    require(file != NULL && fgets(line, sizeof line, file) != NULL, "/proc/self/io", "cannot read it");
    fclose(file);
    return strtod(line + strlen("rchar:"), NULL);
}

/* Runs the statements COUNT times, and stores by how much one run raises the counter. */
#define COST(result, counter, count, ...) \
    do { \
        const double before = counter(); \
        for (int i = 0; i < (count); i++) { \
            __VA_ARGS__; \
        } \
        (result) = (counter() - before) / (count); \
    } while (0)

static double tree_bytes;

static int add_file(const char *path, const struct stat *file, int type, struct FTW *place) {
    (void)path, (void)type, (void)place;
    tree_bytes += (double)file->st_blocks * 512;
    return 0;
}

static double bytes_on_disk(const char *path) {
    tree_bytes = 0;
    nftw(path, add_file, 16, FTW_PHYS);
    return tree_bytes;
}

/* The two contestants */

static void reopen_database(const char *synchronous) {
    char text[4096];
    snprintf(text, sizeof text, "%s/%s", root, db_name);
    require(sqlite3_open(text, &db.handle) == SQLITE_OK, text, "SQLite cannot open it");
    snprintf(text, sizeof text, "pragma synchronous=%s", synchronous);
    execute(&db, text);
    db.insert = prepare(&db, "insert into log values(null, ?, ?, ?)");
    db.begin = prepare(&db, "begin");
    db.commit = prepare(&db, "commit");
}

/* Replaces the insert statement by one that keeps the latest value of each key. */
static void use_table(void) {
    execute(&db, "create table if not exists t(key primary key, value, headers)");
    db.insert = prepare(&db, "insert or replace into t values(?, ?, ?)");
}

static void insert_events(const klog_record *first, int count) {
    step(db.begin);
    for (int n = 0; n < count; n++) {
        insert_event(&db, &first[n]);
    }
    step(db.commit);
}

static void get(const char *topic, const klog_record *event) {
    klog_message found;
    OK(klog_store_get(store, topic, KLOG_NTS, event->key, event->key_len, NULL, &found, &err));
    require(found.record.value != NULL, "get", "no record");
}

static void select_key(sqlite3_stmt *select, const klog_record *event) {
    sqlite3_bind_blob64(select, 1, event->key, event->key_len, SQLITE_STATIC);
    require(sqlite3_step(select) == SQLITE_ROW, "select", "no row");
    sqlite3_reset(select);
}

/* Runs `prepare_child` in a child process, which then waits for its kill. This process must have nothing open. */
static pid_t other_process(void (*prepare_child)(void)) {
    int pair[2];
    char ready = 0;
    require(pipe(pair) == 0, "pipe", "it failed");
    const pid_t child = fork();
    if (child == 0) {
        prepare_child();
        require(write(pair[1], &ready, 1) == 1, "pipe", "cannot write");
        pause();
    }
    close(pair[1]);
    require(read(pair[0], &ready, 1) == 1, "a child process", "it failed");
    close(pair[0]);
    return child;
}

/* Returns when it is dead. It is reaped by `reap`, which adds its reads to those of this process. */
static void kill_process(pid_t child) {
    siginfo_t info;
    kill(child, SIGKILL);
    waitid(P_PID, (id_t)child, &info, WEXITED | WNOWAIT);
}

static void reap(pid_t child) { waitpid(child, NULL, 0); }

/* Single calls */

static void add_call(const char *call, const char *setting, double target, double klog, double sqlite) {
    char name[64];
    snprintf(name, sizeof name, "%s: %s, µs", setting, call);
    add_round(name, target, klog / 1e3, sqlite / 1e3);
}

static void calls_as(int is_client, int is_slow) {
    static const char *const settings[2][2] = {{"owner, fast disk", "owner, slow disk"}, {"client, fast disk", "client, slow disk"}};
    const char *setting = settings[is_client][is_slow];
    double klog, sqlite;
    begin("full");
    load(2 * CALLS);
    declare("t", KLOG_TOPIC_TABLE);
    send_events("t", events, EVENTS);
    use_table();
    insert_events(events, EVENTS);
    end();
    const pid_t owner = is_client ? other_process(open_store) : 0;
    open_store();
    reopen_database("full");
    disk->is_slow = is_slow;

    const int sends = is_slow ? SLOW_CALLS : CALLS;
    MEASURE(klog, sends, send_events("q", &events[i], 1));
    MEASURE(sqlite, sends, insert_event(&db, &events[i]));
    add_call("send", setting, 0, klog, sqlite);

    execute(&db, "pragma synchronous=normal; alter table log add attempts default 0");
    sqlite3_stmt *next = prepare(&db, NEXT);
    sqlite3_stmt *advance = prepare(&db, "update position set next = next + 1");
    klog_subscription group = subscribe("g", 0);
    klog_subscription jobs = subscribe("w", KLOG_SUBSCRIBE_WORK);
    MEASURE(klog, CALLS, ack(receive(group)));
    MEASURE(sqlite, CALLS, step(next), step(advance));
    add_call("receive", setting, is_client ? 1 : 3, klog, sqlite);

    sqlite3_stmt *claim = prepare(&db, CLAIM);
    sqlite3_stmt *finish = prepare(&db, FINISH);
    MEASURE(klog, CALLS, ack(receive(jobs)));
    MEASURE(sqlite, CALLS, claim_and_finish(claim, finish));
    add_call("job", setting, is_client ? 1 / 1.5 : 3, klog, sqlite);

    sqlite3_stmt *select = prepare(&db, "select value, headers from t where key = ?");
    get("t", events);
    MEASURE(klog, CALLS, get("t", &events[i * 7919 % EVENTS]));
    MEASURE(sqlite, CALLS, select_key(select, &events[i * 7919 % EVENTS]));
    add_call("get", setting, is_client ? 0.25 : 1, klog, sqlite);

    disk->is_slow = 0;
    end();
    if (is_client) {
        kill_process(owner);
        reap(owner);
    }
}

static void calls(void) {
    for (int setting = 0; setting < 4; setting++) {
        calls_as(setting / 2, setting % 2);
    }
}

/* Topics that are not used */

static const char *topic_name(int number) {
    static char name[16];
    snprintf(name, sizeof name, "q%d", number);
    return name;
}

static void begin_with_topics(void) {
    char sql[96];
    begin("full");
    send_events("q", events, 1);
    for (int n = 0; n < TOPICS; n++) {
        declare(topic_name(n), KLOG_TOPIC_QUEUE);
        send_events(topic_name(n), events, 1);
        snprintf(sql, sizeof sql, "create table q%d(value); insert into q%d values(1)", n, n);
        execute(&db, sql);
    }
}

static void idle(void) {
    enum { SECONDS = 4 };
    double klog, sqlite;
    begin_with_topics();
    sleep(2);
    COST(klog, wake_ups, 1, sleep(SECONDS));
    close_store();
    COST(sqlite, wake_ups, 1, sleep(SECONDS));
    close_database(&db);
    add_cost("idle: wake-ups per second", 5, (klog - 1) / SECONDS, (sqlite - 1) / SECONDS);
}

static void open_and_send(void) {
    open_store();
    declare("q", KLOG_TOPIC_QUEUE);
    send_events("q", events, 1);
}

static void open_and_insert(void) {
    reopen_database("full");
    insert_event(&db, events);
}

static void use_both(void) {
    open_and_send();
    open_and_insert();
}

static void short_runs(void) {
    double klog, sqlite;
    begin_with_topics();
    end();
    COST(klog, syncs, 1, open_and_send(), close_store());
    COST(sqlite, syncs, 1, open_and_insert(), close_database(&db));
    add_cost("open, send and close, 100 topics: syncs", 10, klog, sqlite);
    const pid_t killed = other_process(use_both);
    kill_process(killed);
    reap(killed);
    COST(klog, syncs, 1, open_and_send());
    COST(sqlite, syncs, 1, open_and_insert());
    add_cost("open and send after a kill: syncs", 15, klog, sqlite);
    end();
}

static void write_history(void) {
    enum { HISTORY_BYTES = 200000000, EVENT_BYTES = 750 };
    use_both();
    declare("h", KLOG_TOPIC_HISTORY);
    for (int n = 0; n < HISTORY_BYTES / EVENT_BYTES; n += 1000) {
        send_events("h", events, 1000);
        insert_events(events, 1000);
    }
}

static void takeover(void) {
    double klog, sqlite;
    begin("full");
    end();
    const pid_t owner = other_process(write_history);
    use_both();
    COST(klog, bytes_read, 1, kill_process(owner), send_events("q", events, 1));
    COST(sqlite, bytes_read, 1, insert_event(&db, events));
    add_cost("takeover with 200 MB of history: MB read", 45, klog / 1e6, sqlite / 1e6);
    reap(owner);
    end();
}

/* Threads on a slow disk */

static atomic_int next_key, runs;

/* Rewrites a key that it has read, and finishes the job if there is one. */
static void update(const klog_record *record, const klog_message *job) {
    klog_txn txn;
    klog_message found;
    klog_status status;
    OK(klog_txn_begin(store, &txn, &err));
    do {
        runs++;
        OK(klog_txn_get(txn, "t", KLOG_NTS, record->key, record->key_len, NULL, &found, &err));
        OK(klog_txn_send(txn, "t", KLOG_NTS, record, 1, &err));
        OK(job == NULL ? KLOG_OK : klog_txn_ack(txn, &job->delivery, &err));
        status = klog_txn_commit(txn, 0, NULL, &err);
    } while (status == KLOG_ERR_KEY_MISMATCH);
    OK(status);
    klog_txn_close(txn);
}

static void *finish_jobs(void *jobs) {
    const klog_record *own = &events[next_key++ % EVENTS];
    for (int n = 0; n < JOBS_EACH; n++) {
        const klog_message job = receive(*(klog_subscription *)jobs);
        update(own, &job);
    }
    return NULL;
}

/* One connection behind a mutex is the fastest way for threads to write to SQLite. */
static void *delete_jobs(void *delete) {
    const klog_record *own = &events[next_key++ % EVENTS];
    for (int n = 0; n < JOBS_EACH; n++) {
        pthread_mutex_lock(&db_lock);
        step(db.begin);
        insert_event(&db, own);
        step(delete);
        step(db.commit);
        pthread_mutex_unlock(&db_lock);
    }
    return NULL;
}

static void begin_with_table(const char *synchronous) {
    begin(synchronous);
    load(10 * WORKERS * JOBS_EACH);
    declare("t", KLOG_TOPIC_TABLE);
    send_events("t", events, 1);
    use_table();
    insert_event(&db, events);
    disk->is_slow = 1;
}

static void end_slow(void) {
    disk->is_slow = 0;
    end();
}

static void workers(void) {
    enum { JOBS = WORKERS * JOBS_EACH };
    double klog, sqlite, klog_ns = 0, sqlite_ns = 0;
    begin_with_table("full");
    klog_subscription jobs = subscribe("w", KLOG_SUBSCRIBE_WORK);
    sqlite3_stmt *delete = prepare(&db, "delete from log where id = (select min(id) from log)");
    COST(klog, syncs, 1, klog_ns = in_threads(WORKERS, finish_jobs, &jobs));
    COST(sqlite, syncs, 1, sqlite_ns = in_threads(WORKERS, delete_jobs, delete));
    add_cost("job with a transaction, 8 workers, slow: syncs", 0.3, klog / JOBS, sqlite / JOBS);
    add_round("  µs", 0, klog_ns / JOBS / 1e3, sqlite_ns / JOBS / 1e3);
    end_slow();
}

static void *contend(void *unused) {
    for (int n = 0; n < INCREMENTS; n++) {
        update(events, NULL);
    }
    return unused;
}

/* SQLite's writers take a lock first, and run once. */
static void hot_key(void) {
    begin_with_table("full");
    runs = 0;
    in_threads(CONTENDERS, contend, NULL);
    add_cost("40 threads on one key, slow: runs per transaction", 2, (double)runs / CONTENDERS / INCREMENTS, 1);
    end_slow();
}

static atomic_bool is_sending;

static void *keep_sending(void *to_sqlite) {
    while (is_sending) {
        to_sqlite != NULL ? insert_event(&db, events) : send_events("t", events, 1);
    }
    return NULL;
}

/* `select` is null for klog. */
static double get_beside_sender(sqlite3_stmt *select) {
    double times[SLOW_CALLS];
    pthread_t sender;
    is_sending = 1;
    require(pthread_create(&sender, NULL, keep_sending, select) == 0, "thread", "cannot start it");
    for (int n = 0; n < SLOW_CALLS; n++) {
        usleep(500);
        MEASURE(times[n], 1, select != NULL ? select_key(select, events) : get("t", events));
    }
    is_sending = 0;
    pthread_join(sender, NULL);
    return median(times, SLOW_CALLS);
}

static void beside(void) {
    begin_with_table("full");
    const database writer = db;
    reopen_database("full");
    const database reader = db;
    db = writer;
    sqlite3_stmt *select = prepare(&reader, "select value, headers from t where key = ?");
    add_cost("get beside a sender, slow: µs", 50, get_beside_sender(NULL) / 1e3, get_beside_sender(select) / 1e3);
    close_database(&reader);
    end_slow();
}

static void *keep_finishing(void *jobs) {
    while (is_sending) {
        const klog_message job = receive(*(klog_subscription *)jobs);
        update(events, &job);
    }
    return NULL;
}

static double job_after_pause(klog_subscription jobs) {
    double times[SLOW_CALLS];
    for (int n = 0; n < SLOW_CALLS; n++) {
        usleep(500);
        MEASURE(times[n], 1, ack(receive(jobs)));
    }
    return median(times, SLOW_CALLS);
}

/* All groups store their progress in one log, which a transaction with an acknowledgement holds during its sync. */
static void neighbour(void) {
    pthread_t thread;
    begin_with_table("full");
    klog_subscription busy = subscribe("w", KLOG_SUBSCRIBE_WORK);
    klog_subscription other = subscribe("other", KLOG_SUBSCRIBE_WORK);
    const double alone = job_after_pause(other);
    is_sending = 1;
    require(pthread_create(&thread, NULL, keep_finishing, &busy) == 0, "thread", "cannot start it");
    add_round("job beside transactions / alone, slow: µs", 0, job_after_pause(other) / 1e3, alone / 1e3);
    is_sending = 0;
    pthread_join(thread, NULL);
    end_slow();
}

/* Deferred syncs */

static void reopen_deferring(void) {
    klog_store_options options = KLOG_INIT(klog_store_options);
    options.flags = KLOG_STORE_DEFER_SYNC;
    close_store();
    OK(klog_store_open(dir, KLOG_NTS, &options, NULL, &store, &err));
}

static void send_to_all_topics(void) {
    for (int n = 0; n < TOPICS; n++) {
        send_events(topic_name(n), events, 1);
    }
}

static void deferred(void) {
    double klog, sqlite;
    begin_with_table("normal");
    reopen_deferring();
    send_events("t", events, 20);
    usleep(300000);
    COST(klog, syncs, 10, send_events("t", events, 20));
    close_store();
    COST(sqlite, syncs, 10, insert_events(events, 20));
    add_cost("deferred send of 20 table records, slow: syncs", 0, klog, sqlite);
    disk->is_slow = 0;
    close_database(&db);

    begin_with_topics();
    reopen_deferring();
    /* The first send to a topic after a start waits for the sync of its writer history. */
    send_to_all_topics();
    usleep(600000);
    disk->is_slow = 1;
    const double start = wall_ns();
    const long all_synced = disk->syncs + TOPICS;
    send_to_all_topics();
    while (disk->syncs < all_synced) {
        usleep(200);
    }
    add_cost("deferred sends to 100 topics, slow: ms until synced", 100, (wall_ns() - start) / 1e6, 0);
    end_slow();
}

/* Space and reads */

static void rewrites(void) {
    enum { RUNS = 100, RECORDS = 1333 };
    char path[4096];
    begin("full");
    end();
    for (int run = 0; run < RUNS; run++) {
        open_store();
        declare("t", KLOG_TOPIC_TABLE);
        send_events("t", events, RECORDS);
        reopen_database("full");
        use_table();
        insert_events(events, RECORDS);
        end();
    }
    snprintf(path, sizeof path, "%s/%s", root, db_name);
    add_cost("a 1 MB table after 100 short runs: MB on disk", 8, bytes_on_disk(dir) / 1e6, bytes_on_disk(path) / 1e6);
}

static void history(void) {
    enum { KEYS = 20000, GETS = 1000 };
    static klog_record records[KEYS];
    static int keys[KEYS];
    double klog, sqlite;
    for (int n = 0; n < KEYS; n++) {
        keys[n] = n;
        records[n] = events[n % EVENTS];
        records[n].key = &keys[n];
        records[n].key_len = sizeof *keys;
    }
    begin("full");
    declare("h", KLOG_TOPIC_HISTORY);
    send_events("h", records, KEYS);
    insert_events(records, KEYS);
    execute(&db, "create index by_key on log(key)");
    sqlite3_stmt *select = prepare(&db, "select value, headers from log where key = ?");
    get("h", records);
    COST(klog, bytes_read, GETS, get("h", &records[i * 7919 % KEYS]));
    COST(sqlite, bytes_read, GETS, select_key(select, &records[i * 7919 % KEYS]));
    add_cost("get from a history loaded in bulk: KB read", 32, klog / 1e3, sqlite / 1e3);
    end();
}

/* Idle workers */

static void *work_until_closed(void *jobs) {
    klog_message job;
    while (klog_subscription_receive(*(klog_subscription *)jobs, NULL, &job, 1, NULL, &err) == KLOG_OK &&
           klog_store_ack(store, &job.delivery, NULL, &err) == KLOG_OK) {
    }
    return NULL;
}

static double cpu_per_job(int count) {
    pthread_t threads[WAITERS];
    double cpu;
    begin("off");
    klog_subscription jobs = subscribe("w", KLOG_SUBSCRIBE_WORK);
    for (int n = 0; n < count; n++) {
        require(pthread_create(&threads[n], NULL, work_until_closed, &jobs) == 0, "thread", "cannot start it");
    }
    usleep(100000);
    COST(cpu, process_cpu_ns, 2 * WAITERS, send_events("q", events, 1), usleep(3000));
    end();
    for (int n = 0; n < count; n++) {
        pthread_join(threads[n], NULL);
    }
    return cpu / 1e3;
}

static void waiters(void) { add_round("CPU µs per job, 80 idle workers / one", 0.7, cpu_per_job(WAITERS), cpu_per_job(1)); }

int main(int argc, char **argv) {
    static const part parts[] = {{"calls", calls, 5},       {"idle", idle, 1},         {"short", short_runs, 1}, {"takeover", takeover, 1},
                                 {"workers", workers, 3},   {"hot", hot_key, 3},       {"beside", beside, 3},    {"deferred", deferred, 3},
                                 {"rewrites", rewrites, 1}, {"history", history, 1},   {"waiters", waiters, 3},   {"neighbour", neighbour, 3}};
    root = argv[1];
    run_parts(parts, sizeof parts / sizeof *parts, argc, argv);
    return report();
}
