/* What the C programs share. Include it first. */
#ifndef KLOG_BENCH_COMMON_H
#define KLOG_BENCH_COMMON_H

#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "klog.h"

enum { KEY_BYTES = 14, VALUE_BYTES = 100, BATCH_MAX = 1000, FETCH_BYTES = 1 << 20, INDEX_INTERVAL_BYTES = 4096 };

/* Multiples of this number are spread evenly over any range. */
#define SCATTER INT64_C(2654435761)

static klog_error err = KLOG_INIT(klog_error);

static inline void require(int holds, const char *what, const char *problem) {
    if (!holds) {
        fprintf(stderr, "%s: %s\n", what, problem);
        exit(2);
    }
}

#define OK(call) require((call) == KLOG_OK, #call, err.message)

static inline double nanoseconds(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return (double)time.tv_sec * 1e9 + (double)time.tv_nsec;
}

/* Sets `result` to the CPU time of `statement` in nanoseconds, divided by `count`. */
#define MEASURE(result, count, statement) \
    do { \
        double start = nanoseconds(CLOCK_PROCESS_CPUTIME_ID); \
        statement; \
        (result) = (nanoseconds(CLOCK_PROCESS_CPUTIME_ID) - start) / (double)(count); \
    } while (0)

/* The manager has Kafka's defaults, and no background thread, so the costs of the process are those of its calls. */
static inline klog_manager open_manager(const char *dir, const char *properties) {
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = &dir;
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_NO_BACKGROUND;
    OK(klog_config_create(KLOG_CONFIG_BROKER, &options.config, &err));
    OK(klog_config_load(options.config, "klog.defaults=kafka", KLOG_NTS, &err));
    OK(klog_config_load(options.config, properties, KLOG_NTS, &err));
    OK(klog_manager_open(&options, &manager, &err));
    klog_config_close(options.config);
    return manager;
}

/* Opens or creates a partition of the topic "t". */
static inline klog_log open_log(klog_manager manager, int partition) {
    klog_log log;
    klog_log_options options = KLOG_INIT(klog_log_options);
    options.flags = KLOG_LOG_CREATE;
    OK(klog_log_open(manager, "t", KLOG_NTS, partition, &options, &log, &err));
    return log;
}

/* The fields compress to about a third. */
static inline void fill_with_json(char *to, size_t bytes) {
    static const char *const names[] = {"customer", "order_id", "status", "amount", "currency", "warehouse", "created_at", "channel"};
    static const char *const words[] = {"accepted", "shipped", "returned", "EUR", "USD", "north-east", "mobile-app", "web-shop"};
    for (size_t at = 0, n = 0; at < bytes; n++) {
        char field[80];
        size_t length = n % 3 ? sprintf(field, "\"%s\":\"%s\",", names[n % 8], words[random() % 8])
                              : sprintf(field, "\"%s\":%ld,", names[n % 8], random() % 1000000);
        memcpy(to + at, field, length < bytes - at ? length : bytes - at);
        at += length;
    }
}

#endif
