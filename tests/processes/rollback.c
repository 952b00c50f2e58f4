/* One run of a program whose logs have klog.defaults=application. The script `rollback` links it with two releases.
 * Usage: rollback DIR DAY PARTITIONS BROKER-CONFIG [TOPIC TOPIC-CONFIG]...
 * It opens or creates the partitions on that day, runs retention in every way, and appends two segments to each new partition. Prints the
 * load report, and a line for each log. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

#define DAY_MS INT64_C(86400000)

static klog_error err = KLOG_INIT(klog_error);
static char text[1 << 16];

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "%s\n", err.message);
        exit(1);
    }
}

static klog_config config_of(uint32_t kind, const char *properties) {
    klog_config config;
    must(klog_config_create(kind, &config, &err));
    must(klog_config_load(config, properties, KLOG_NTS, &err));
    return config;
}

static klog_log_info info_of(klog_log log) {
    klog_log_info info = KLOG_INIT(klog_log_info);
    must(klog_log_get_info(log, &info, &err));
    return info;
}

/* Passes no configuration if `properties` is empty. */
static klog_log open_log(klog_manager manager, const char *topic, int partition, const char *properties) {
    klog_log_options options = KLOG_INIT(klog_log_options);
    klog_log log;
    options.flags = KLOG_LOG_CREATE;
    if (*properties != '\0') {
        options.config = config_of(KLOG_CONFIG_TOPIC, properties);
    }
    must(klog_log_open(manager, topic, KLOG_NTS, partition, &options, &log, &err));
    if (*properties != '\0') {
        must(klog_config_close(options.config));
    }
    return log;
}

static void fill(klog_log log) {
    const klog_record record = {.value = "kept", .value_len = 4};
    must(klog_append(log, &record, 1, NULL, NULL, &err));
    must(klog_roll(log, NULL, &err));
    must(klog_append(log, &record, 1, NULL, NULL, &err));
}

/* Prints the offsets, and why retention.ms is suspended. */
static void print_log(klog_log log, const char *topic, int partition) {
    const klog_log_info info = info_of(log);
    char why[64];
    must(klog_log_describe_config(log, text, sizeof text, NULL, &err));
    const char *line = strstr(text, "\nretention.ms\t");
    if (line == NULL || sscanf(line, "%*s %*s %*s %63s", why) != 1) {
        fprintf(stderr, "the configuration lacks retention.ms: %s\n", text);
        exit(1);
    }
    printf("%s-%d %" PRId64 "..%" PRId64 " %s\n", topic, partition, info.log_start_offset, info.log_end_offset, why);
}

int main(int argc, char **argv) {
    const char *dir = argv[1];
    const long partitions = strtol(argv[3], NULL, 10);
    klog_manager_options open = KLOG_INIT(klog_manager_options);
    klog_manager manager;
    must(klog_abi_check(KLOG_ABI, KLOG_LAYOUT_HASH, &err));
    open.dirs = &dir;
    open.dir_count = 1;
    open.flags = KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_MANUAL_CLOCK;
    open.now_ms = INT64_C(1700000000000) + (strtol(argv[2], NULL, 10) * DAY_MS);
    open.config = config_of(KLOG_CONFIG_BROKER, argv[4]);
    must(klog_manager_open(&open, &manager, &err));
    must(klog_config_close(open.config));
    must(klog_manager_report(manager, text, sizeof text, NULL, &err));
    fputs(text, stdout);

    for (int at = 5; at + 1 < argc; at += 2) {
        for (int partition = 0; partition < partitions; partition++) {
            const klog_log log = open_log(manager, argv[at], partition, argv[at + 1]);
            /* The periodic pass is then due. */
            open.now_ms += 600000;
            must(klog_tick(manager, open.now_ms, 0, NULL, &err));
            must(klog_retain(manager, log, 0, NULL, &err));
            if (info_of(log).log_end_offset == 0) {
                fill(log);
            }
            print_log(log, argv[at], partition);
        }
    }
    must(klog_manager_close(manager, 0, -1, &err));
    return 0;
}
