/* Reads a partition's batches as a broker does, then prints its records. It writes nothing, so a broker may be running. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

/* Returns whether a call succeeded. Exits on any error but the one that the caller handles. */
static int check(klog_status status, klog_status handled) {
    if (status != KLOG_OK && status != handled) {
        fprintf(stderr, "fetch: %s\n", err.message);
        exit(1);
    }
    return status == KLOG_OK;
}

static int parse_number(const char *text) { return *text && strlen(text) < 10 && !text[strspn(text, "0123456789")] ? atoi(text) : -1; }

static void print_escaped(const unsigned char *bytes, uint64_t len, char end) {
    for (uint64_t i = 0; i < len; i++) {
        printf(bytes[i] >= ' ' && bytes[i] <= '~' && bytes[i] != '\\' ? "%c" : "\\x%02x", bytes[i]);
    }
    printf("%s%c", bytes ? "" : "(null)", end);
}

/* Reads whole batches from the log start offset, which retention moves forward. The buffer grows if a batch does not fit. */
static void fetch_batches(klog_log log) {
    klog_log_info info = KLOG_INIT(klog_log_info);
    check(klog_log_get_info(log, &info, &err), KLOG_OK);
    klog_read_result result = KLOG_INIT(klog_read_result);
    uint64_t batches = 0, bytes = 0, capacity = 65536;
    void *buffer = malloc(capacity);
    for (int64_t offset = info.log_start_offset, more = 1; more; offset = result.next_offset, more = result.bytes > 0) {
        while (!check(klog_read(log, offset, NULL, buffer, capacity, &result, &err), KLOG_ERR_BUFFER_TOO_SMALL)) {
            free(buffer);
            buffer = malloc(capacity = result.bytes_needed);
        }
        batches += result.batches;
        bytes += result.bytes;
    }
    free(buffer);
    printf("fetched %" PRIu64 " batches, %" PRIu64 " bytes, start offset %" PRId64 ", end offset %" PRId64,
           batches, bytes, info.log_start_offset, info.log_end_offset);
}

int main(int argc, char **argv) {
    const char *topic = argc > 3 ? argv[3] : "orders";
    int follow = argc > 2 && strcmp(argv[2], "all") != 0;
    int count = follow ? parse_number(argv[2]) : 0, partition = argc > 4 ? parse_number(argv[4]) : 0;
    if (argc < 2 || argc > 5 || argv[1][0] == '-' || count < 0 || partition < 0) {
        fputs("Usage: fetch DIR [COUNT|all [TOPIC [PARTITION]]]\n"
              "Prints all records, or the first COUNT, waiting for more if needed [default: all orders 0].\n", stderr);
        return 2;
    }
    klog_manager_options options = {sizeof options, .flags = KLOG_OPEN_READ_ONLY, .dirs = (const char **)&argv[1], .dir_count = 1};
    klog_manager manager;
    klog_log log;
    if (!check(klog_manager_open(&options, &manager, &err), KLOG_ERR_LOG_DIR_NOT_FOUND)
        || !check(klog_log_open(manager, topic, KLOG_NTS, partition, NULL, &log, &err), KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION)) {
        fprintf(stderr, "fetch: no partition %s-%d in %s%s\n", topic, partition, argv[1], argc > 3 ? "" : " yet; append creates it");
        return argc > 3;
    }
    setvbuf(stdout, NULL, _IOLBF, BUFSIZ); /* so that a pipe receives each line before the cursor waits */
    fetch_batches(log);
    printf(follow ? "; waiting for the first %d records\n" : "\n", count);
    /* A cursor decompresses batches and skips transaction markers. A record is valid until the next call. */
    klog_read_options reading = {sizeof reading, .timeout_ms = follow ? -1 : 0};
    klog_read_result result = KLOG_INIT(klog_read_result);
    klog_cursor cursor;
    check(klog_cursor_open(log, KLOG_OFFSET_EARLIEST, &reading, &cursor, &err), KLOG_OK);
    for (klog_record r; (!follow || count-- > 0) && check(klog_cursor_next(cursor, &r, 1, &result, &err), KLOG_ERR_END);) {
        printf("%" PRId64 " ", r.offset);
        print_escaped(r.key, r.key_len, '=');
        print_escaped(r.value, r.value_len, '\n');
    }
    return klog_cursor_close(cursor) || klog_log_close(log) || !check(klog_manager_close(manager, 0, -1, &err), KLOG_OK);
}
