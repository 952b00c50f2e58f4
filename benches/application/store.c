/* The store beside SQLite at equal durability. Usage: store DIR [send|receive|transfer|get|work|processes|takeover|delivery|memory|waiting|waits] */
#include "store.h"

#include <malloc.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/socket.h>

enum { THREADS = 16, PROCESSES = 4, SENDS = 1000, BACKLOG = 20000, KEYS = 100000, WAITING = 1000000, DELIVERIES = 201 };

/* Shared with the child processes. */
static double *samples;

static struct rusage await_child(void) {
    int status;
    struct rusage usage;
    require(wait3(&status, 0, &usage) > 0 && status == 0, "a child process", "it failed");
    return usage;
}

/* One connection behind a mutex is the fastest way for threads to write to SQLite. */
static void *sender(void *to_sqlite) {
    for (int n = 0; n < SENDS / 5; n++) {
        if (to_sqlite != NULL) {
            pthread_mutex_lock(&db_lock);
            insert_event(&db, &events[n]);
            pthread_mutex_unlock(&db_lock);
        } else {
            send_events("q", &events[n], 1);
        }
    }
    return NULL;
}

static void sends(void) {
    double klog, sqlite;
    begin("full");
    MEASURE(klog, 3 * SENDS, send_events("q", &events[i % EVENTS], 1));
    MEASURE(sqlite, 3 * SENDS, insert_event(&db, &events[i % EVENTS]));
    add_round("a durable send / SQLite", 1.1, klog, sqlite);
    klog = in_threads(THREADS, sender, NULL) * 5 / SENDS / THREADS;
    add_round("sixteen senders / SQLite", 4, klog, in_threads(THREADS, sender, &db) * 5 / SENDS / THREADS);
    end();
}

static void receives(void) {
    double klog, sqlite;
    begin("normal");
    load(BACKLOG);
    klog_subscription group = subscribe("g", 0);
    sqlite3_stmt *next = prepare(&db, NEXT);
    MEASURE(klog, BACKLOG, ack(receive(group)));
    MEASURE(sqlite, BACKLOG, step(next), step(db.advance));
    add_round("receive and acknowledge / SQLite", 3, klog, sqlite);
    end();
}

/* Takes a request, changes two balances, and keeps the request in a history. */
static void transfer(klog_subscription requests, klog_txn txn, int n) {
    klog_message request = receive(requests), found;
    for (int side = 0; side < 2; side++) {
        int64_t balance = 0;
        klog_record account = {.key = events[n % 100 * 2 + side].key, .key_len = KEY_BYTES, .value = &balance, .value_len = sizeof balance};
        OK(klog_txn_get(txn, "balances", KLOG_NTS, account.key, KEY_BYTES, NULL, &found, &err));
        if (found.record.value != NULL) {
            memcpy(&balance, found.record.value, sizeof balance);
        }
        balance += 2 * side - 1;
        OK(klog_txn_send(txn, "balances", KLOG_NTS, &account, 1, &err));
    }
    OK(klog_txn_send(txn, "history", KLOG_NTS, &request.record, 1, &err));
    OK(klog_txn_ack(txn, &request.delivery, &err));
    OK(klog_txn_commit(txn, 0, NULL, &err));
}

static void change_balance(sqlite3_stmt *change, int account) {
    sqlite3_bind_blob(change, 1, events[account].key, KEY_BYTES, SQLITE_STATIC);
    sqlite3_bind_int(change, 2, account % 2 * 2 - 1);
    step(change);
}

static void transfers(void) {
    double klog, sqlite;
    klog_txn txn;
    begin("full");
    load(3 * SENDS);
    declare("balances", KLOG_TOPIC_TABLE);
    declare("history", KLOG_TOPIC_HISTORY);
    execute(&db, "create table balances(key primary key, amount) without rowid");
    sqlite3_stmt *next = prepare(&db, NEXT), *change = prepare(&db, "insert into balances values(?1, ?2) on conflict do update set amount = amount + ?2");
    klog_subscription requests = subscribe("g", 0);
    OK(klog_txn_begin(store, &txn, &err));
    MEASURE(klog, 3 * SENDS, transfer(requests, txn, i));
    MEASURE(sqlite, 3 * SENDS, step(db.begin), step(next), change_balance(change, i % 100 * 2), change_balance(change, i % 100 * 2 + 1),
            insert_event(&db, &events[i % EVENTS]), step(db.advance), step(db.commit));
    add_round("a transfer / SQLite", 1, klog, sqlite);
    end();
}

static void table_gets(void) {
    static char keys[KEYS][KEY_BYTES + 1];
    static klog_record bulk[SENDS];
    double klog, sqlite;
    klog_message found;
    begin("normal");
    declare("t", KLOG_TOPIC_TABLE);
    step(db.begin);
    for (int n = 0; n < KEYS; n++) {
        snprintf(keys[n], sizeof *keys, "%08x%028d", (unsigned)random(), n);
        bulk[n % SENDS] = events[n % EVENTS];
        bulk[n % SENDS].key = keys[n];
        insert_event(&db, &bulk[n % SENDS]);
        if (n % SENDS == SENDS - 1) {
            send_events("t", bulk, SENDS);
        }
    }
    execute(&db, "create unique index by_key on log(key); commit; pragma wal_checkpoint(truncate)");
    sqlite3_stmt *select = prepare(&db, "select value, headers from log where key = ?");
    OK(klog_store_get(store, "t", KLOG_NTS, keys[0], KEY_BYTES, NULL, &found, &err));
    MEASURE(klog, KEYS, OK(klog_store_get(store, "t", KLOG_NTS, keys[random() % KEYS], KEY_BYTES, NULL, &found, &err)),
            require(found.record.value != NULL, "get", "no record"));
    MEASURE(sqlite, KEYS, sqlite3_bind_blob(select, 1, keys[random() % KEYS], KEY_BYTES, SQLITE_STATIC),
            require(sqlite3_step(select) == SQLITE_ROW, "select", "no row"), sqlite3_reset(select));
    add_round("a get from a table loaded in bulk / SQLite", 1, klog, sqlite);
    end();
}

static void *sleeping_worker(void *subscription) {
    for (int n = 0; n < 100; n++) {
        klog_message job = receive(*(klog_subscription *)subscription);
        usleep(5000);
        ack(job);
    }
    return NULL;
}

static void work(void) {
    double klog, sqlite;
    begin("normal");
    load(BACKLOG + 100 * (THREADS + 1));
    execute(&db, "alter table log add attempts default 0");
    sqlite3_stmt *claim = prepare(&db, CLAIM);
    sqlite3_stmt *finish = prepare(&db, FINISH);
    klog_subscription jobs = subscribe("w", KLOG_SUBSCRIBE_WORK);
    MEASURE(klog, BACKLOG, ack(receive(jobs)));
    MEASURE(sqlite, BACKLOG, claim_and_finish(claim, finish));
    add_round("a job / SQLite claim and delete", 3, klog, sqlite);
    klog = in_threads(THREADS, sleeping_worker, &jobs) / 100 / THREADS;
    add_round("jobs of 5 ms, 16 workers / one", 14, klog, in_threads(1, sleeping_worker, &jobs) / 100);
    end();
}

static void send_from_process(int is_sqlite, double *latencies) {
    char path[4096];
    if (is_sqlite) {
        snprintf(path, sizeof path, "%s/%s", root, db_name);
        require(sqlite3_open(path, &db.handle) == SQLITE_OK, path, "SQLite cannot open it");
        execute(&db, "pragma busy_timeout=60000; pragma synchronous=full");
        db.insert = prepare(&db, "insert into log values(null, ?, ?, ?)");
    } else {
        open_store();
    }
    for (int n = 0; n < 2 * SENDS; n++) {
        MEASURE(latencies[n], 1, is_sqlite ? insert_event(&db, &events[n % EVENTS]) : send_events("q", &events[n % EVENTS], 1));
    }
    is_sqlite ? close_database(&db) : close_store();
    _exit(0);
}

/* The time includes opening, closing and the changes of the owner. */
static void processes(void) {
    enum { ALL = 2 * SENDS * PROCESSES };
    double each[2];
    begin("full");
    end();
    for (size_t side = 0; side < 2; side++) {
        double start = wall_ns();
        for (size_t n = 0; n < PROCESSES; n++) {
            if (fork() == 0) {
                send_from_process((int)side, &samples[side * ALL + n * 2 * SENDS]);
            }
        }
        for (int n = 0; n < PROCESSES; n++) {
            await_child();
        }
        each[side] = (wall_ns() - start) / ALL;
    }
    add_round("durable sends from four processes / SQLite", 1.2, each[0], each[1]);
    add_round("  median latency", 0, median(samples, ALL), median(samples + ALL, ALL));
    add_round("  99th percentile", 0, samples[ALL - ALL / 100], samples[2 * ALL - ALL / 100]);
    add_round("  maximum", 0, samples[ALL - 1], samples[2 * ALL - 1]);
}

/* The time from the owner's kill to the next send: by a client, or by a process that opens the store then. */
static double after_kill(int is_client) {
    int status;
    double took;
    begin("off");
    end();
    pid_t owner = fork();
    if (owner == 0) {
        open_store();
        MEASURE(took, 100, send_events("q", events, 100));
        raise(SIGSTOP);
        pause();
    }
    waitpid(owner, &status, WUNTRACED);
    kill(owner, SIGCONT);
    if (is_client) {
        open_store();
    }
    MEASURE(took, 1, kill(owner, SIGKILL), waitpid(owner, &status, 0), is_client ? (void)0 : open_store(), send_events("q", events, 1));
    close_store();
    return took;
}

static void takeover(void) { add_round("a takeover / opening the directory", 0.5, after_kill(1), after_kill(0)); }

/* From the start of an unsynced send in the owner until a client has the record. */
static void delivery(void) {
    int pair[2];
    double now = 0, *trips = samples + DELIVERIES;
    klog_store_options options = KLOG_INIT(klog_store_options);
    options.flags = KLOG_STORE_DEFER_SYNC;
    begin("off");
    end();
    OK(klog_store_open(dir, KLOG_NTS, &options, NULL, &store, &err));
    require(socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0, "socketpair", "it failed");
    if (fork() == 0) {
        OK(klog_store_open(dir, KLOG_NTS, &options, NULL, &store, &err));
        klog_subscription group = subscribe("g", 0);
        for (int n = 0; n < DELIVERIES; n++) {
            require(read(pair[1], &now, sizeof now) > 0 && write(pair[1], &now, sizeof now) > 0, "echo", "it failed");
            receive(group);
            samples[n] = wall_ns() - samples[n];
        }
        _exit(0);
    }
    for (int n = 0; n < DELIVERIES; n++) {
        MEASURE(trips[n], 1, require(write(pair[0], &now, sizeof now) > 0 && read(pair[0], &now, sizeof now) > 0, "echo", "it failed"));
        usleep(1000);
        samples[n] = wall_ns();
        send_events("q", events, 1);
        usleep(1000);
    }
    await_child();
    add_round("delivery to another process / a socket round trip", 0, median(samples, DELIVERIES), median(trips, DELIVERIES));
    close_store();
}

/* The peak memory of a process that consumes a backlog, in order and as jobs, while the first job keeps failing. */
static double peak_kib(int count) {
    begin("off");
    end();
    if (fork() == 0) {
        const klog_record failing = {.key = "bad", .key_len = 3};
        const int64_t delay_ms = 10;
        klog_subscribe_options options = {.struct_size = sizeof options, .flags = KLOG_SUBSCRIBE_WORK, .attempts = UINT32_MAX,
                                          .delays_ms = &delay_ms, .delay_count = 1};
        open_store();
        klog_subscription jobs, group = subscribe("g", 0);
        OK(klog_store_subscribe(store, "q", KLOG_NTS, "w", KLOG_NTS, &options, NULL, &jobs, &err));
        send_events("q", &failing, 1);
        for (int n = 0; n < count; n += 100) {
            send_events("q", events, 100);
        }
        while (count > 0) {
            klog_message job = receive(jobs);
            if (job.record.offset == 0) {
                OK(klog_store_nack(store, &job.delivery, KLOG_NACK_RETRY, 0, "", 0, NULL, &err));
                continue;
            }
            ack(job);
            ack(receive(group));
            count--;
        }
        _exit(0);
    }
    return (double)await_child().ru_maxrss;
}

static void memory(void) { add_round("KiB for a backlog of 1,000,000 / 100,000", 0.8, peak_kib(10 * KEYS), peak_kib(KEYS)); }

static double heap_bytes(void) {
    const struct mallinfo2 heap = mallinfo2();
    return (double)(heap.uordblks + heap.hblkhd);
}

/* Sends jobs with one key, or each with its own, and fails all that can run. */
static void send_waiting(klog_subscription jobs, int is_one_key) {
    static klog_record batch[SENDS];
    static int keys[SENDS];
    for (int first = 0; first < WAITING; first += SENDS) {
        for (int n = 0; n < SENDS; n++) {
            keys[n] = is_one_key ? 0 : first + n;
            batch[n] = (klog_record){.key = &keys[n], .key_len = sizeof *keys, .value = "job", .value_len = 3};
        }
        send_events("q", batch, SENDS);
    }
    const klog_call at_once = {0};
    for (klog_message job; klog_subscription_receive(jobs, &at_once, &job, 1, NULL, &err) == KLOG_OK;) {
        OK(klog_store_nack(store, &job.delivery, KLOG_NACK_RETRY, 0, "the destination is down", KLOG_NTS, NULL, &err));
    }
}

static double job_ns(klog_subscription jobs) {
    double time;
    for (int n = 0; n < 5 * BACKLOG; n += 100) {
        send_events("q", &events[n % (EVENTS - 100)], 100);
    }
    MEASURE(time, 5 * BACKLOG, ack(receive(jobs)));
    return time;
}

static void waiting(void) {
    static const char *const rates[] = {"a job beside a million delayed ones / alone", "a job beside a million of one key / alone"};
    static const char *const sizes[] = {"bytes per delayed job / 100", "bytes per job of one key / 100"};
    for (int is_one_key = 0; is_one_key < 2; is_one_key++) {
        begin("off");
        const int64_t day_ms = 86400000;
        klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
        options.flags = KLOG_SUBSCRIBE_WORK;
        options.delays_ms = &day_ms;
        options.delay_count = 1;
        klog_subscription jobs;
        OK(klog_store_subscribe(store, "q", KLOG_NTS, "w", KLOG_NTS, &options, NULL, &jobs, &err));
        const double alone = job_ns(jobs), before = heap_bytes();
        send_waiting(jobs, is_one_key);
        add_round(sizes[is_one_key], 1, (heap_bytes() - before) / WAITING, 100);
        add_round(rates[is_one_key], 0.7, job_ns(jobs), alone);
        end();
    }
}

/* Opens waits for keys that no send has, or ends them. */
static void set_key_waits(int are_open) {
    enum { KEY_WAITS = 10000 };
    const klog_call notify = {.timeout_ms = -1, .flags = KLOG_CALL_NOTIFY};
    klog_message found;
    for (uint64_t id = 1; id <= KEY_WAITS; id++) {
        char key[KEY_BYTES + 1];
        snprintf(key, sizeof key, "awaited-%028d", (int)id);
        if (are_open) {
            const klog_status status = klog_store_wait_for_key(store, "t", KLOG_NTS, key, KEY_BYTES, -1, id, &notify, &found, &err);
            require(status == KLOG_ERR_WOULD_BLOCK, "a wait for a key", "it has ended");
        } else {
            OK(klog_store_end_wait(store, id, &err));
        }
    }
    /* The owner learns of the ends in the background. */
    static char metrics[1 << 20];
    for (; !are_open; usleep(1000)) {
        OK(klog_store_metrics(store, NULL, metrics, sizeof metrics, NULL, &err));
        if (strstr(metrics, "\nklog_store_key_waits 0\n") != NULL) {
            break;
        }
    }
}

/* Sends to a table with and without waits for other keys of it. The two alternate, so that both meet the same disk and the same logs. */
static void key_waits(void) {
    static const char *const names[] = {"a durable send beside 10,000 waits / alone", "an unsynced send beside 10,000 waits / alone"};
    for (int defers = 0; defers < 2; defers++) {
        double time, total[2] = {0, 0};
        klog_store_options options = KLOG_INIT(klog_store_options);
        options.flags = KLOG_STORE_EVENTS | (defers ? KLOG_STORE_DEFER_SYNC : 0);
        begin("off");
        end();
        OK(klog_store_open(dir, KLOG_NTS, &options, NULL, &store, &err));
        declare("t", KLOG_TOPIC_TABLE);
        for (int turn = 0; turn < 8; turn++) {
            const int has_waits = (turn + 1) / 2 % 2;
            set_key_waits(has_waits);
            MEASURE(time, defers ? BACKLOG : SENDS, send_events("t", &events[i % EVENTS], 1));
            total[has_waits] += time / 4;
        }
        add_round(names[defers], 0.9, total[1], total[0]);
        close_store();
    }
}

int main(int argc, char **argv) {
    static const part parts[] = {{"memory", memory, 1}, {"send", sends, 5}, {"receive", receives, 5},
                                 {"transfer", transfers, 5}, {"get", table_gets, 3}, {"work", work, 5},
                                 {"processes", processes, 5}, {"takeover", takeover, 5}, {"delivery", delivery, 5},
                                 {"waiting", waiting, 3}, {"waits", key_waits, 5}};
    root = argv[1];
    samples = mmap(NULL, sizeof *samples * 4 * SENDS * PROCESSES, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    run_parts(parts, sizeof parts / sizeof *parts, argc, argv);
    puts("nanoseconds per event");
    return report();
}
