/* What the programs that measure the store share: one store and one database with the same events. Include it first. */
#ifndef KLOG_BENCH_STORE_H
#define KLOG_BENCH_STORE_H

#include "events.h"

#include <pthread.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum { THREADS_MAX = 64 };

static const char NEXT[] = "select key, value, headers from log, position where id = next + 1";
static const char CLAIM[] = "update log set attempts = 1 where id = (select id from log where attempts = 0 order by id limit 1) returning *";
static const char FINISH[] = "delete from log where id = ?";

static const char *root;
static char dir[4096], db_name[32];
static klog_store store;
static database db;
__attribute__((unused)) static pthread_mutex_t db_lock = PTHREAD_MUTEX_INITIALIZER;

static inline void open_store(void) { OK(klog_store_open(dir, KLOG_NTS, NULL, NULL, &store, &err)); }

static inline void close_store(void) { OK(klog_store_close(store, &err)); }

static inline void declare(const char *topic, uint32_t kind) { OK(klog_store_declare(store, topic, KLOG_NTS, kind, NULL, NULL, &err)); }

/* A new store with the queue "q", and a new database. */
static inline void begin(const char *synchronous) {
    static int serial;
    snprintf(dir, sizeof dir, "%s/klog-%d", root, serial);
    snprintf(db_name, sizeof db_name, "sqlite-%d", serial++);
    open_store();
    declare("q", KLOG_TOPIC_QUEUE);
    db = create_database(root, db_name, synchronous);
}

static inline void end(void) {
    close_store();
    close_database(&db);
}

static inline void send_events(const char *topic, const klog_record *first, size_t count) {
    OK(klog_store_send(store, topic, KLOG_NTS, first, count, NULL, NULL, &err));
}

/* Puts the same events into the queue and into the table "log". */
static inline void load(int count) {
    step(db.begin);
    for (int n = 0; n < count; n++) {
        insert_event(&db, &events[n % EVENTS]);
        if (n % 100 == 0) {
            send_events("q", &events[n % (EVENTS - 100)], 100);
        }
    }
    step(db.commit);
}

static inline klog_subscription subscribe(const char *group, uint32_t flags) {
    klog_subscription subscription;
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    options.flags = flags;
    OK(klog_store_subscribe(store, "q", KLOG_NTS, group, KLOG_NTS, &options, NULL, &subscription, &err));
    return subscription;
}

static inline klog_message receive(klog_subscription subscription) {
    klog_message message;
    OK(klog_subscription_receive(subscription, NULL, &message, 1, NULL, &err));
    return message;
}

static inline void ack(klog_message message) { OK(klog_store_ack(store, &message.delivery, NULL, &err)); }

/* Returns the nanoseconds until all threads have ended. */
static inline double in_threads(int count, void *(*run)(void *), void *argument) {
    pthread_t threads[THREADS_MAX];
    double start = wall_ns();
    for (int n = 0; n < count; n++) {
        require(pthread_create(&threads[n], NULL, run, argument) == 0, "thread", "cannot start it");
    }
    for (int n = 0; n < count; n++) {
        pthread_join(threads[n], NULL);
    }
    return wall_ns() - start;
}

static inline void claim_and_finish(sqlite3_stmt *claim, sqlite3_stmt *finish) {
    require(sqlite3_step(claim) == SQLITE_ROW, "claim", "no row");
    sqlite3_bind_int64(finish, 1, sqlite3_column_int64(claim, 0));
    step(claim);
    step(finish);
}

#endif
