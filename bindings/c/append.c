/* Appends to the partition orders-0 in three ways: a single record, a compressed batch, and a conditional append. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status, const char *what) {
    if (status != KLOG_OK) {
        fprintf(stderr, "append: %s: %s\n", what, err.message);
        exit(1);
    }
}

int main(int argc, char **argv) {
    if (argc != 2 || argv[1][0] == '-') {
        fputs("Usage: append DIR\nAppends five records to the partition orders-0 in DIR.\n", stderr);
        return 2;
    }
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    klog_log_options create = KLOG_INIT(klog_log_options);
    klog_manager manager;
    klog_log log;
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS;
    must(klog_manager_open(&options, &manager, &err), "open");
    create.flags = KLOG_LOG_CREATE;
    must(klog_log_open(manager, "orders", KLOG_NTS, 0, &create, &log, &err), "orders-0");

    /* A null key means no key, and a null value is a tombstone. */
    int64_t offset;
    must(klog_append_one(log, "order-1", 7, "paid", 4, KLOG_TIMESTAMP_NOW, &offset, &err), "single record");
    printf("appended 1 record at offset %" PRId64 "\n", offset);

    /* A batch is atomic: either all of its records are appended, or none. */
    const klog_header source = {"source", 6, "sample", 6};
    const klog_record batch[] = {
        {.key = "order-2", .key_len = 7, .value = "new", .value_len = 3, .headers = &source, .header_count = 1},
        {.key = "order-3", .key_len = 7, .value = "new", .value_len = 3, .headers = &source, .header_count = 1},
        {.key = "order-4", .key_len = 7, .value = "new", .value_len = 3, .headers = &source, .header_count = 1},
    };
    klog_append_options zstd = KLOG_INIT(klog_append_options);
    zstd.compression = KLOG_COMPRESSION_ZSTD;
    klog_append_result result = KLOG_INIT(klog_append_result);
    must(klog_append(log, batch, 3, &zstd, &result, &err), "batch");
    printf("appended %" PRIu32 " records at offsets %" PRId64 " to %" PRId64 "\n", result.records, result.first_offset, result.last_offset);

    /* A conditional append requires the log to end at the expected offset. The first attempt is stale on purpose. */
    const klog_record record = {.key = "order-2", .key_len = 7, .value = "new", .value_len = 3};
    klog_append_options conditional = KLOG_INIT(klog_append_options);
    conditional.flags = KLOG_APPEND_IF_LOG_END;
    conditional.expected_log_end = offset;
    klog_status status = klog_append(log, &record, 1, &conditional, &result, &err);
    if (status == KLOG_ERR_LOG_END_MISMATCH) {
        printf("conditional append rejected: the end offset is %" PRId64 ", not %" PRId64 "\n", err.offset, offset);
        conditional.expected_log_end = err.offset;
        status = klog_append(log, &record, 1, &conditional, &result, &err);
    }
    must(status, "conditional append");
    printf("appended 1 record at offset %" PRId64 "\n", result.first_offset);

    /* After the flush, the records survive power loss. */
    must(klog_flush(log, -1, 0, &err), "flush");
    klog_log_info info = KLOG_INIT(klog_log_info);
    must(klog_log_get_info(log, &info, &err), "info");
    printf("flushed orders-0: %" PRIu64 " bytes, end offset %" PRId64 "\n", info.bytes, info.log_end_offset);

    klog_log_close(log);
    must(klog_manager_close(manager, 0, -1, &err), "close");
    return 0;
}
