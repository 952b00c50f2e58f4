/*
 * A recorder: one thread appends 50,000 events a second to many partitions, in a directory that is at its limit. Each sync takes 10 ms more.
 *
 * Usage: recorder DIR [PARTITIONS MEGABYTES]. The default is 200 and 500, and then 2,000 and 5,000.
 */
#define SLOW_SYNC_US 10000
#include "slow_disk.h"

/* The run is long enough to include a periodic checkpoint. */
enum { EVENT_BYTES = 150, EVENTS_PER_SECOND = 50000, SECONDS = 70, FILL_BATCH = 50, LONGEST_APPEND_MS = 100 };

static klog_record batch[FILL_BATCH];

static int has_deleted(klog_log log) {
    klog_log_info info = KLOG_INIT(klog_log_info);
    OK(klog_log_get_info(log, &info, &err));
    return info.log_start_offset > 0;
}

/* Fills the directory on the fast disk, until its limit has deleted from the first and the last partition. */
static void fill(const klog_log *logs, int count) {
    while (!has_deleted(logs[0]) || !has_deleted(logs[count - 1])) {
        for (int i = 0; i < count; i++) {
            OK(klog_append(logs[i], batch, FILL_BATCH, NULL, NULL, &err));
        }
    }
    for (int i = 0; i < count; i++) {
        OK(klog_flush(logs[i], -1, 0, &err));
    }
}

/* Appends single events at a steady rate. After a stall it catches up at full speed. */
static void record(const klog_log *logs, int count, const char *name) {
    const double began = wall_ns();
    double now = began, longest = 0;
    long appended = 0;
    while (now - began < SECONDS * 1e9) {
        if ((double)appended >= (now - began) / 1e9 * EVENTS_PER_SECOND) {
            usleep(1000);
            now = wall_ns();
            continue;
        }
        const double before = now;
        OK(klog_append(logs[appended++ % count], batch, 1, NULL, NULL, &err));
        now = wall_ns();
        longest = now - before > longest ? now - before : longest;
    }
    char row[64];
    snprintf(row, sizeof row, "%s, us per event / its turn", name);
    add_round(row, 0.99, (now - began) / 1e3 / (double)appended, 1e6 / EVENTS_PER_SECOND);
    snprintf(row, sizeof row, "%s, longest append in ms", name);
    add_cost(row, LONGEST_APPEND_MS, longest / 1e6, 0);
}

static void run(const char *root, int count, long megabytes) {
    char name[32], properties[100];
    snprintf(name, sizeof name, "%d logs in %ld MB", count, megabytes);
    snprintf(properties, sizeof properties, "klog.dir.max.bytes=%ld000000\ntopic.t.klog.on.full=delete", megabytes);
    klog_manager manager = open_manager_with(root, name, properties);
    klog_log *logs = calloc((size_t)count, sizeof *logs);
    require(logs != NULL, "calloc", "it failed");
    for (int i = 0; i < count; i++) {
        logs[i] = create_log(manager, "t", i);
    }
    fill(logs, count);
    disk->is_slow = 1;
    record(logs, count, name);
    disk->is_slow = 0;
    for (int i = 0; i < count; i++) {
        klog_log_close(logs[i]);
    }
    free(logs);
    OK(klog_manager_close(manager, 0, -1, &err));
}

int main(int argc, char **argv) {
    static const char value[EVENT_BYTES];
    require(argc == 2 || argc == 4, "usage", "recorder DIR [PARTITIONS MEGABYTES]");
    for (int i = 0; i < FILL_BATCH; i++) {
        batch[i] = (klog_record){.value = value, .value_len = EVENT_BYTES};
    }
    if (argc == 4) {
        run(argv[1], (int)strtol(argv[2], NULL, 10), strtol(argv[3], NULL, 10));
    } else {
        run(argv[1], 200, 500);
        run(argv[1], 2000, 5000);
    }
    return report();
}
