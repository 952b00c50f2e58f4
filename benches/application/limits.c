/*
 * The cost of keeping to a limit: appends beside the same limit with klog.defaults=kafka, and the cleaner's writes.
 *
 * Usage: limits DIR [ROUNDS]. A round writes about 12 GB. The cleaner's writes are read from /proc, so this needs Linux.
 */
#include "events.h"

#include <ftw.h>
#include <unistd.h>

enum { BATCH = 100, VALUE_BYTES = 100, SHORT_KEY_BYTES = 14 };

#define MB 1000000LL

static const char *root;
static char keys[BATCH][SHORT_KEY_BYTES + 1];
static klog_record records[BATCH];

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *place) {
    (void)status;
    (void)kind;
    return place->level == 0 ? 0 : remove(path);
}

/* Empties the directory and waits for the disk, so that no contestant pays for the previous one. */
static void settle(void) {
    require(nftw(root, remove_entry, 16, FTW_DEPTH | FTW_PHYS) == 0, root, "cannot empty it");
    sync();
}

/* Returns the bytes that the batch takes in the log. */
static long long append(klog_log log, int count) {
    klog_append_result result = KLOG_INIT(klog_append_result);
    OK(klog_append(log, records, (size_t)count, NULL, &result, &err));
    return (long long)result.bytes_appended;
}

/* Nanoseconds per record: until the last append has returned, and until the close has made all records durable. */
typedef struct {
    double appended, closed;
} cost;

static cost cost_of_appends(const char *defaults, long long limit, int batch, long long bytes) {
    char properties[200];
    snprintf(properties, sizeof properties, "%stopic.t.retention.bytes=%lld", defaults, limit);
    settle();
    klog_manager manager = open_manager_with(root, "data", properties);
    klog_log log = create_log(manager, "t", 0);
    double count = 0, start = wall_ns();
    for (long long written = 0; written < bytes; count += batch) {
        written += append(log, batch);
    }
    cost result = {.appended = (wall_ns() - start) / count};
    klog_log_close(log);
    OK(klog_manager_close(manager, 0, -1, &err));
    result.closed = (wall_ns() - start) / count;
    return result;
}

static void compare(const char *name, double target, long long limit, int batch, long long bytes) {
    char row[64];
    cost kafka = cost_of_appends("klog.defaults=kafka\n", limit, batch, bytes);
    cost own = cost_of_appends("", limit, batch, bytes);
    snprintf(row, sizeof row, "%s, batches of %d", name, batch);
    add_round(row, 0, own.appended, kafka.appended);
    snprintf(row, sizeof row, "%s, batches of %d, with the close", name, batch);
    add_round(row, target, own.closed, kafka.closed);
}

static long long written_by_process(void) {
    char line[100];
    FILE *file = fopen("/proc/self/io", "r");
    require(file != NULL, "/proc/self/io", "cannot open it");
    long long bytes = -1;
    while (fgets(line, sizeof line, file) != NULL) {
        if (strncmp(line, "wchar: ", 7) == 0) bytes = strtoll(line + 7, NULL, 10);
    }
    fclose(file);
    return bytes;
}

/* Overwrites random keys. A tick after each append runs every pass as soon as it is due, which is when passes write most. */
static void print_cleaner_writes(long long live_bytes) {
    const long key_count = (long)(live_bytes / (SHORT_KEY_BYTES + VALUE_BYTES));
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = &root;
    options.dir_count = 1;
    options.flags = KLOG_OPEN_NO_BACKGROUND;
    settle();
    OK(klog_config_create(KLOG_CONFIG_BROKER, &options.config, &err));
    OK(klog_config_load(options.config, "topic.t.cleanup.policy=compact", KLOG_NTS, &err));
    OK(klog_manager_open(&options, &manager, &err));
    klog_config_close(options.config);
    klog_log log = create_log(manager, "t", 0);
    long long appended = 0, largest = 0, before = 0;
    for (long n = 0; appended < 6 * live_bytes + 100 * MB; n += BATCH) {
        for (int i = 0; i < BATCH; i++) {
            snprintf(keys[i], sizeof keys[i], "%014u", (unsigned)(n + i < key_count ? n + i : random() % key_count));
        }
        long long bytes = append(log, BATCH);
        OK(klog_tick(manager, -1, 0, NULL, &err));
        if (n < key_count) {
            before = written_by_process();
            continue;
        }
        klog_log_info info = KLOG_INIT(klog_log_info);
        OK(klog_log_get_info(log, &info, &err));
        largest = (long long)info.bytes > largest ? (long long)info.bytes : largest;
        appended += bytes;
    }
    printf("%lld MB of live data: the cleaner writes %.2f bytes per byte appended, and the log has at most %lld MB\n", live_bytes / MB,
           (double)(written_by_process() - before - appended) / (double)appended, largest / MB);
    klog_log_close(log);
    OK(klog_manager_close(manager, 0, -1, &err));
}

int main(int argc, char **argv) {
    static const char value[VALUE_BYTES];
    require(argc >= 2, "usage", "limits DIR [ROUNDS]");
    root = argv[1];
    int rounds = argc > 2 ? (int)strtol(argv[2], NULL, 10) : 5;
    for (int i = 0; i < BATCH; i++) {
        records[i] = (klog_record){.key = keys[i], .key_len = SHORT_KEY_BYTES, .value = value, .value_len = VALUE_BYTES};
    }
    for (int round = 0; round < rounds; round++) {
        compare("no limit", 0.9, -1, 1, 200 * MB);
        compare("no limit", 0.9, -1, BATCH, 1000 * MB);
        compare("1 GiB", 0.9, 1LL << 30, 1, 1600 * MB);
        compare("1 GiB", 0.9, 1LL << 30, BATCH, 3000 * MB);
        compare("5 MB", 0, 5 * MB, 1, 100 * MB);
        compare("5 MB", 0, 5 * MB, BATCH, 200 * MB);
    }
    print_cleaner_writes(MB);
    print_cleaner_writes(100 * MB);
    return report();
}
