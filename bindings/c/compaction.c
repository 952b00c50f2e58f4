/* Compacts a log of price updates to the latest record of each key, after a dry run. It changes only its own topic, sample-prices. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

enum { ARTICLES = 50, TEXT_SIZE = 24 };

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status, const char *what) {
    if (status != KLOG_OK) {
        fprintf(stderr, "compaction: %s: %s\n", what, err.message);
        exit(1);
    }
}

/* Copies a key or value, which has no closing NUL, into a string. A null one becomes empty. */
static void copy_text(char text[TEXT_SIZE], const void *bytes, uint64_t len) {
    snprintf(text, TEXT_SIZE, "%.*s", (int)len, bytes ? (const char *)bytes : "");
}

/* Reads the log as a table of prices, which compaction must not change. */
static void describe(klog_log log, const char *when) {
    char prices[ARTICLES][TEXT_SIZE] = {{0}};
    unsigned records = 0;
    klog_cursor cursor;
    must(klog_cursor_open(log, KLOG_OFFSET_EARLIEST, NULL, &cursor, &err), "cursor");
    for (;;) {
        klog_record record;
        klog_read_result result = KLOG_INIT(klog_read_result);
        klog_status status = klog_cursor_next(cursor, &record, 1, &result, &err);
        if (status == KLOG_ERR_END) {
            break;
        }
        must(status, "read");
        records++;
        char key[TEXT_SIZE];
        unsigned article;
        copy_text(key, record.key, record.key_len);
        if (sscanf(key, "article-%u", &article) == 1 && article < ARTICLES) {
            copy_text(prices[article], record.value, record.value_len);
        }
    }
    klog_cursor_close(cursor);

    unsigned articles = 0;
    for (int article = 0; article < ARTICLES; article++) {
        if (prices[article][0] != '\0') {
            articles++;
        }
    }
    klog_log_info info = KLOG_INIT(klog_log_info);
    must(klog_log_get_info(log, &info, &err), "info");
    printf("sample-prices-0 %s: %u records, %" PRIu64 " bytes, %u articles, article-8 costs %s\n",
           when, records, info.bytes, articles, prices[8]);
}

int main(int argc, char **argv) {
    if (argc != 2 || argv[1][0] == '-') {
        fputs("Usage: compaction DIR\nAppends 5001 records to sample-prices-0 in DIR, then compacts it.\n", stderr);
        return 2;
    }
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    /* Background work is declined, because it could compact the log before the calls below do. */
    options.flags = KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_NO_BACKGROUND;
    klog_log_options create = KLOG_INIT(klog_log_options);
    create.flags = KLOG_LOG_CREATE;
    klog_manager manager;
    klog_log log;
    must(klog_manager_open(&options, &manager, &err), "open");
    create.properties = "cleanup.policy=compact";
    must(klog_log_open(manager, "sample-prices", KLOG_NTS, 0, &create, &log, &err), "sample-prices-0");

    for (int n = 0; n < 5000; n++) {
        char key[TEXT_SIZE], price[TEXT_SIZE];
        size_t key_len = (size_t)snprintf(key, sizeof key, "article-%d", n % ARTICLES);
        size_t price_len = (size_t)snprintf(price, sizeof price, "%d", 100 + n / ARTICLES);
        must(klog_append_one(log, key, key_len, price, price_len, KLOG_TIMESTAMP_NOW, NULL, &err), "append");
    }
    /* A null value is a tombstone. It deletes its key, and is itself removed after delete.retention.ms. */
    must(klog_append_one(log, "article-7", 9, NULL, 0, KLOG_TIMESTAMP_NOW, NULL, &err), "tombstone");
    describe(log, "before");

    /* The active segment is never compacted, so roll it first. */
    klog_clean_options clean = KLOG_INIT(klog_clean_options);
    clean.flags = KLOG_CLEAN_ROLL | KLOG_DRY_RUN;
    klog_clean_result result = KLOG_INIT(klog_clean_result);
    must(klog_clean(manager, log, &clean, &result, &err), "dry run");
    printf("dry run: would remove %" PRIu64 " records\n", result.records_read - result.records_kept);
    clean.flags = KLOG_CLEAN_ROLL;
    must(klog_clean(manager, log, &clean, &result, &err), "clean");
    printf("read %" PRIu64 " records: %" PRIu64 " kept, %" PRIu64 " superseded\n",
           result.records_read, result.records_kept, result.dropped_superseded);
    describe(log, "after");

    klog_log_close(log);
    must(klog_manager_close(manager, 0, -1, &err), "close");
    return 0;
}
