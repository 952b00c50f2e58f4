/*
 * Keeps the stock of each article in a compacted log, and changes it by conditional appends.
 * Usage: stock DIR
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

/* Exits unless the status is KLOG_OK or the allowed one. Returns whether it is KLOG_OK. */
static int check(klog_status status, klog_status allowed) {
    if (status != KLOG_OK && status != allowed) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
    return status == KLOG_OK;
}

/* Any number of threads may call this: if another one changes the article first, it tries again. */
static void add(klog_table table, klog_log log, const char *article, long amount) {
    klog_status status;
    do {
        char buffer[256], text[24] = "0";
        klog_record old = {.offset = KLOG_KEY_ABSENT}, changed = {.key = article, .key_len = strlen(article), .value = text};
        if (check(klog_table_get(table, article, strlen(article), buffer, sizeof buffer, &old, NULL, &err), KLOG_ERR_END)) {
            snprintf(text, sizeof text, "%.*s", (int)old.value_len, (const char *)old.value);
        }
        changed.value_len = (uint64_t)snprintf(text, sizeof text, "%ld", strtol(text, NULL, 10) + amount);
        status = klog_table_append_if(table, log, article, strlen(article), old.offset, &changed, 1, NULL, NULL, &err);
    } while (!check(status, KLOG_ERR_KEY_MISMATCH));
}

int main(int argc, char **argv) {
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    klog_log_options create = KLOG_INIT(klog_log_options);
    klog_manager manager;
    klog_log log;
    klog_table table;
    klog_table_cursor cursor;
    klog_record r;
    uint64_t count;
    char buffer[256];

    if (argc != 2) {
        fputs("usage: stock DIR\n", stderr);
        return 2;
    }
    options.dirs = (const char *const *)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS;
    check(klog_manager_open(&options, &manager, &err), KLOG_OK);
    create.flags = KLOG_LOG_CREATE;
    create.properties = "cleanup.policy=compact";
    check(klog_log_open(manager, "stock", KLOG_NTS, 0, &create, &log, &err), KLOG_OK);
    check(klog_table_open(manager, "stock", KLOG_NTS, 0, NULL, &table, &err), KLOG_OK);
    add(table, log, "tea", 10);
    add(table, log, "rice", 4);
    add(table, log, "tea", -3);
    check(klog_table_count(table, &count, &err), KLOG_OK);
    printf("%" PRIu64 " articles\n", count);
    check(klog_table_cursor_open(table, &cursor, &err), KLOG_OK);
    while (check(klog_table_cursor_next(cursor, buffer, sizeof buffer, &r, NULL, &err), KLOG_ERR_END)) {
        printf("%.*s %.*s\n", (int)r.key_len, (const char *)r.key, (int)r.value_len, (const char *)r.value);
    }
    klog_table_cursor_close(cursor);
    klog_table_close(table);
    klog_log_close(log);
    check(klog_manager_close(manager, 0, -1, &err), KLOG_OK);
    return 0;
}
