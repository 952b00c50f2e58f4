/* Atomic writes beside SQLite transactions with synchronous=FULL. Usage: atomic DIR */
#include "events.h"

#include <pthread.h>

/* The 16 logs alone fill the journal about eight times. */
enum { ROUNDS = 25, LOGS = 16, SMALL = 1000, LARGE = 200, SAMPLES = ROUNDS * SMALL };

static klog_manager manager;
static klog_log input, logs[LOGS];
static int64_t consumed;

static struct work {
    const char *name;
    int logs, commits, count;
    size_t samples;
    double klog[SAMPLES], sqlite[SAMPLES];
} works[] = {
    {.name = "one record", .logs = 1, .count = SMALL},
    {.name = "two outputs and a commit", .logs = 2, .commits = 1, .count = SMALL},
    {.name = "16 logs", .logs = LOGS, .count = LARGE},
};

static void write_klog(klog_write_batch batch, const klog_log *to, const struct work *work, int n) {
    OK(klog_write_batch_clear(batch, &err));
    for (int i = 0; i < work->logs; i++) {
        OK(klog_write_batch_append(batch, to[i], &events[(n + i) % EVENTS], 1, &err));
    }
    if (work->commits) {
        OK(klog_write_batch_commit_offset(batch, input, "billing", KLOG_NTS, ++consumed, &err));
    }
    OK(klog_write(batch, NULL, &err));
}

static void write_sqlite(const database *db, const struct work *work, int n) {
    if (work->logs == 1) {
        insert_event(db, &events[n % EVENTS]);
        return;
    }
    step(db->begin);
    for (int i = 0; i < work->logs; i++) {
        insert_event(db, &events[(n + i) % EVENTS]);
    }
    if (work->commits) {
        step(db->advance);
    }
    step(db->commit);
}

/* Returns klog's mean time in microseconds. */
static double run_round(struct work *work, klog_write_batch batch, const database *db) {
    double *klog = &work->klog[work->samples], *sqlite = &work->sqlite[work->samples], totals[2] = {0, 0};
    for (int n = 0; n < work->count; n++) {
        double start = wall_ns();
        write_klog(batch, logs, work, n);
        totals[0] += klog[n] = (wall_ns() - start) / 1e3;
    }
    for (int n = 0; n < work->count; n++) {
        double start = wall_ns();
        write_sqlite(db, work, n);
        totals[1] += sqlite[n] = (wall_ns() - start) / 1e3;
    }
    work->samples += work->count;
    add_round(work->name, 1, totals[0] / work->count, totals[1] / work->count);
    return totals[0] / work->count;
}

static void *write_own_log(void *log) {
    klog_write_batch batch;
    OK(klog_write_batch_open(manager, &batch, &err));
    for (int n = 0; n < LARGE; n++) {
        write_klog(batch, log, &works[0], n);
    }
    klog_write_batch_close(batch);
    return NULL;
}

static double run_threads(void) {
    pthread_t threads[LOGS];
    double start = wall_ns();
    for (int i = 0; i < LOGS; i++) {
        require(pthread_create(&threads[i], NULL, write_own_log, &logs[i]) == 0, "pthread_create", "it failed");
    }
    for (int i = 0; i < LOGS; i++) {
        pthread_join(threads[i], NULL);
    }
    return (wall_ns() - start) / 1e3 / (LOGS * LARGE);
}

static void print_latency(const char *name, const char *side, double *times, size_t count) {
    double middle = median(times, count), total = 0;
    for (size_t i = 0; i < count; i++) {
        total += times[i];
    }
    printf("%-26s %-7s %8.0f %8.0f %8.0f %8.0f %8.0f\n", name, side, total / (double)count, middle, times[count * 99 / 100],
           times[count * 999 / 1000], times[count - 1]);
}

int main(int argc, char **argv) {
    require(argc == 2, "usage", "atomic DIR");
    make_events();
    manager = open_manager(argv[1], "klog");
    database db = create_database(argv[1], "sqlite", "full");
    input = create_log(manager, "input", 0);
    for (int n = 0; n < SAMPLES; n++) {
        OK(klog_append(input, &events[n % EVENTS], 1, NULL, NULL, &err));
    }
    OK(klog_flush(input, -1, 0, &err));
    for (int i = 0; i < LOGS; i++) {
        logs[i] = create_log(manager, "output", i);
    }
    klog_write_batch batch;
    OK(klog_write_batch_open(manager, &batch, &err));
    for (int round = 0; round < ROUNDS; round++) {
        double alone = run_round(&works[0], batch, &db);
        run_round(&works[1], batch, &db);
        run_round(&works[2], batch, &db);
        add_round("16 threads on separate logs / one thread", 4, run_threads(), alone);
    }
    printf("%-34s %8s %8s %8s %8s %8s\n", "microseconds", "mean", "median", "99%", "99.9%", "max");
    for (struct work *work = works; work < works + 3; work++) {
        print_latency(work->name, "klog", work->klog, work->samples);
        print_latency(work->name, "SQLite", work->sqlite, work->samples);
    }
    close_database(&db);
    OK(klog_manager_close(manager, 0, -1, &err));
    return report();
}
