/*
 * Keeps settings in a compacted log. It sets KEY, or deletes it if there is no VALUE, and then prints all settings.
 * Usage: changelog DIR [KEY [VALUE]]
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "changelog: %s\n", err.message);
        exit(1);
    }
}

/* C has no map, so a table restores the latest record of each key. Its cursor returns them in the log's order. */
static void print_settings(klog_manager manager) {
    static char buffer[2 << 20]; /* More than max.message.bytes. */
    klog_table table;
    klog_table_cursor cursor;
    klog_record record;
    klog_status status;
    must(klog_table_open(manager, "sample-settings", KLOG_NTS, 0, NULL, &table, &err));
    must(klog_table_cursor_open(table, &cursor, &err));
    while ((status = klog_table_cursor_next(cursor, buffer, sizeof buffer, &record, NULL, &err)) != KLOG_ERR_END) {
        must(status);
        printf("%.*s=%.*s\n", (int)record.key_len, (const char *)record.key, (int)record.value_len, (const char *)record.value);
    }
    klog_table_cursor_close(cursor);
    klog_table_close(table);
}

int main(int argc, char **argv) {
    if (argc < 2 || argc > 4 || argv[1][0] == '-') {
        fputs("Usage: changelog DIR [KEY [VALUE]]\n", stderr);
        return 2;
    }
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS;
    must(klog_manager_open(&options, &manager, &err));

    klog_log log;
    klog_log_options create = KLOG_INIT(klog_log_options);
    create.flags = KLOG_LOG_CREATE;
    create.properties = "cleanup.policy=compact";
    must(klog_log_open(manager, "sample-settings", KLOG_NTS, 0, &create, &log, &err));

    if (argc > 2) {
        const char *key = argv[2], *value = argc > 3 ? argv[3] : NULL; /* A null value is a tombstone. */
        must(klog_append_one(log, key, strlen(key), value, value ? strlen(value) : 0, KLOG_TIMESTAMP_NOW, NULL, &err));
        must(klog_flush(log, -1, 0, &err));
    }
    print_settings(manager);
    klog_log_close(log);
    must(klog_manager_close(manager, 0, -1, &err));
    if (fflush(stdout) != 0 || ferror(stdout)) {
        fputs("changelog: cannot write the output\n", stderr);
        return 1;
    }
    return 0;
}
