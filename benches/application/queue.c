/* A queue from the append to the consumer's commit, beside SQLite and inotify. Usage: queue DIR [backlog|in-step|limited|delivery|idle] */
#include "events.h"

#include <fcntl.h>
#include <sys/inotify.h>
#include <sys/wait.h>
#include <unistd.h>

enum { ROUNDS = 5, DELIVERIES = 101, IDLE_LOGS = 200, IDLE_MS = 5000, POLL_MS = 20 };

static const char *root;

/* One log with its owner, and the same queue in SQLite. */
typedef struct {
    char dir[4096];
    klog_manager owner;
    klog_log log;
    database db;
    sqlite3_stmt *next;
} queue;

typedef struct {
    const char *group;
    klog_log log;
    klog_cursor cursor;
} worker;

static queue create_queue(const char *properties) {
    static int serial;
    char name[32];
    queue q;
    snprintf(name, sizeof name, "klog-%d", serial);
    snprintf(q.dir, sizeof q.dir, "%s/%s", root, name);
    q.owner = open_manager_with(root, name, properties);
    q.log = create_log(q.owner, "jobs", 0);
    snprintf(name, sizeof name, "sqlite-%d", serial++);
    /* Like klog's default, this level may lose the last commits in a power cut, but corrupts nothing. */
    q.db = create_database(root, name, "normal");
    q.next = prepare(&q.db, "select key, value, headers from log, position where id = next + 1");
    return q;
}

static void close_manager(klog_manager manager) { OK(klog_manager_close(manager, 0, -1, &err)); }

static void close_queue(const queue *q) {
    close_manager(q->owner);
    close_database(&q->db);
}

static klog_manager open_consumer(const queue *q) {
    const char *dir = q->dir;
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = &dir;
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CONSUMER;
    OK(klog_manager_open(&options, &manager, &err));
    return manager;
}

static worker start_worker(klog_manager manager, const char *group, uint32_t reset) {
    worker w = {.group = group};
    klog_read_options options = KLOG_INIT(klog_read_options);
    options.timeout_ms = 10000;
    OK(klog_log_open(manager, "jobs", KLOG_NTS, 0, NULL, &w.log, &err));
    OK(klog_cursor_resume(w.log, group, KLOG_NTS, reset, &options, &w.cursor, &err));
    return w;
}

static void produce(klog_log log, int n) {
    klog_record event = events[n % EVENTS];
    event.timestamp_ms = KLOG_TIMESTAMP_NOW;
    OK(klog_append(log, &event, 1, NULL, NULL, &err));
}

static int64_t receive(const worker *w) {
    klog_read_result result = KLOG_INIT(klog_read_result);
    klog_record record;
    OK(klog_cursor_next(w->cursor, &record, 1, &result, &err));
    return record.offset;
}

static void work(const worker *w, uint32_t durability) { OK(klog_group_commit(w->log, w->group, KLOG_NTS, receive(w) + 1, durability, &err)); }

static void backlog(void) {
    queue q = create_queue("");
    for (int n = 0; n < 11000; n++) {
        produce(q.log, n);
        insert_event(&q.db, &events[n % EVENTS]);
    }
    OK(klog_flush(q.log, -1, 0, &err));
    klog_manager consumer = open_consumer(&q);
    worker inside = start_worker(q.owner, "inside", KLOG_RESET_EARLIEST), outside = start_worker(consumer, "outside", KLOG_RESET_EARLIEST);
    double klog, sqlite;
    MEASURE(sqlite, 10000, step(q.next), step(q.db.advance));
    MEASURE(klog, 10000, work(&inside, KLOG_DURABILITY_PAGE_CACHE));
    add_round("read and commit, owner / SQLite", 4, klog, sqlite);
    MEASURE(klog, 10000, work(&outside, KLOG_DURABILITY_PAGE_CACHE));
    add_round("read and commit, consumer / SQLite", 3, klog, sqlite);
    execute(&q.db, "pragma synchronous=full");
    MEASURE(sqlite, 1000, step(q.next), step(q.db.advance));
    MEASURE(klog, 1000, work(&inside, KLOG_DURABILITY_FSYNC));
    add_round("read and synced commit, owner / SQLite", 1, klog, sqlite);
    MEASURE(klog, 1000, work(&outside, KLOG_DURABILITY_FSYNC));
    add_round("read and synced commit, consumer / SQLite", 1, klog, sqlite);
    close_manager(consumer);
    close_queue(&q);
}

/* The worker takes each event as soon as it is appended. */
static void compare_in_step(const char *name, double target, const queue *q, klog_manager reader, int deletes) {
    worker w = start_worker(reader, "workers", KLOG_RESET_LATEST);
    sqlite3_stmt *trim = prepare(&q->db, "delete from log where id < (select next from position)");
    double klog, sqlite;
    MEASURE(klog, deletes ? 50000 : 10000, produce(q->log, i), work(&w, KLOG_DURABILITY_PAGE_CACHE));
    MEASURE(sqlite, 5000, insert_event(&q->db, &events[i % EVENTS]), step(q->next), step(q->db.advance);
            if (deletes && i % 1000 == 0) step(trim));
    add_round(name, target, klog, sqlite);
}

static void in_step(void) {
    queue q = create_queue("");
    compare_in_step("append, read, commit; owner / SQLite", 4, &q, q.owner, 0);
    close_queue(&q);
    for (int segments = 0; segments <= 300; segments += 300) {
        q = create_queue("");
        for (int n = 0; n < segments; n++) {
            produce(q.log, n);
            OK(klog_roll(q.log, NULL, &err));
        }
        klog_manager consumer = open_consumer(&q);
        compare_in_step(segments > 0 ? "the same after 300 segments" : "append, read, commit; consumer / SQLite", 1.5, &q, consumer, 0);
        close_manager(consumer);
        close_queue(&q);
    }
}

static void limited(void) {
    queue q = create_queue("klog.dir.max.bytes=10000000\ntopic.jobs.klog.retention.groups=workers");
    compare_in_step("append, read, commit within 10 MB; owner / SQLite", 3, &q, q.owner, 1);
    close_queue(&q);
}

/* The child process. It waits for klog and for the plain file in turn, and reports when it is ready and when each event arrives. */
static void report_arrivals(const queue *q, const char *plain, int report) {
    worker w = start_worker(open_consumer(q), "workers", KLOG_RESET_EARLIEST);
    int notices = inotify_init(), file = open(plain, O_RDONLY);
    char buffer[4096];
    require(inotify_add_watch(notices, plain, IN_MODIFY) >= 0, plain, "cannot watch it");
    for (int n = 0; n <= 2 * DELIVERIES; n++) {
        if (n % 2 == 1) {
            receive(&w);
        } else if (n > 0) {
            require(read(notices, buffer, sizeof buffer) > 0 && read(file, buffer, sizeof buffer) > 0, plain, "cannot read it");
        }
        double arrived = wall_ns();
        require(write(report, &arrived, sizeof arrived) > 0, "pipe", "the parent has ended");
    }
    _exit(0);
}

static double arrival(int report) {
    double arrived;
    require(read(report, &arrived, sizeof arrived) > 0, "pipe", "the child has ended");
    return arrived;
}

static void delivery(void) {
    queue q = create_queue("");
    char plain[4200];
    double klog[DELIVERIES], inotify[DELIVERIES];
    snprintf(plain, sizeof plain, "%s.plain", q.dir);
    int report[2], file = open(plain, O_WRONLY | O_CREAT, 0600);
    require(pipe(report) == 0, "pipe", "cannot create it");
    if (fork() == 0) {
        report_arrivals(&q, plain, report[1]);
    }
    close(report[1]);
    arrival(report[0]);
    for (int n = 0; n < DELIVERIES; n++) {
        usleep(5000);
        double sent = wall_ns();
        produce(q.log, n);
        klog[n] = arrival(report[0]) - sent;
        usleep(5000);
        sent = wall_ns();
        require(write(file, events[n].value, events[n].value_len) > 0, plain, "cannot write it");
        inotify[n] = arrival(report[0]) - sent;
    }
    wait(NULL);
    add_round("delivery to another process / inotify", 0.5, median(klog, DELIVERIES), median(inotify, DELIVERIES));
    close(report[0]);
    close(file);
    close_queue(&q);
}

/* CPU time per second, once all logs are watched. SQLite cannot wait, so it is polled. */
static void idle(void) {
    queue q = create_queue("");
    for (int n = 0; n < IDLE_LOGS; n++) {
        klog_log log = create_log(q.owner, "jobs", n);
        produce(log, n);
        /* The owner shares this process, so its background sync would count as the consumer's CPU time. */
        OK(klog_flush(log, -1, 0, &err));
    }
    klog_manager consumer = open_consumer(&q);
    klog_wait_options options = KLOG_INIT(klog_wait_options);
    klog_waiter waiter;
    klog_ready ready;
    options.offset = 1;
    options.timeout_ms = -1;
    OK(klog_waiter_open(consumer, &waiter, NULL, &err));
    for (int n = 0; n < IDLE_LOGS; n++) {
        klog_log log;
        OK(klog_log_open(consumer, "jobs", KLOG_NTS, n, NULL, &log, &err));
        OK(klog_waiter_arm(waiter, log, &options, n, &err));
    }
    sleep(1);
    double start = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
    require(klog_waiter_poll(waiter, &ready, 1, NULL, IDLE_MS, &err) == KLOG_ERR_TIMED_OUT, "idle", "a log became ready");
    double klog = (clock_ns(CLOCK_PROCESS_CPUTIME_ID) - start) * 1000 / IDLE_MS;
    klog_waiter_close(waiter);
    close_manager(consumer);
    start = cpu_ns();
    for (int n = 0; n < 1000 / POLL_MS; n++) {
        usleep(POLL_MS * 1000);
        step(q.next);
    }
    add_round("idle consumer of 200 logs, CPU / SQLite polled", 1, klog, cpu_ns() - start);
    close_queue(&q);
}

int main(int argc, char **argv) {
    static const part parts[] = {{"backlog", backlog, ROUNDS}, {"in-step", in_step, ROUNDS}, {"limited", limited, ROUNDS},
                                 {"delivery", delivery, ROUNDS}, {"idle", idle, ROUNDS}};
    root = argv[1];
    run_parts(parts, sizeof parts / sizeof *parts, argc, argv);
    puts("nanoseconds per event, or per second if idle");
    return report();
}
