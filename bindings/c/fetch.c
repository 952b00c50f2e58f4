/* Reads a partition's batches as a broker does, then prints its records. It writes nothing, so a broker may be running. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

/* The count that reads to the log end without waiting. */
enum { ALL = -1 };

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status, const char *what) {
    if (status != KLOG_OK) {
        fprintf(stderr, "fetch: %s: %s\n", what, err.message);
        exit(1);
    }
}

static void usage(void) {
    fputs("Usage: fetch DIR [COUNT|all [TOPIC [PARTITION]]]\n"
          "Prints all records, or the first COUNT, waiting for more if needed [default: all orders 0].\n", stderr);
    exit(2);
}

static int parse_number(const char *text) {
    size_t digits = strspn(text, "0123456789");
    if (digits == 0 || digits > 9 || text[digits] != '\0') {
        usage();
    }
    return atoi(text);
}

/* Reads whole batches from the log start offset, which retention moves forward. */
static void fetch_batches(klog_log log) {
    klog_log_info info = KLOG_INIT(klog_log_info);
    must(klog_log_get_info(log, &info, &err), "info");
    uint64_t batches = 0, bytes = 0;
    size_t capacity = 65536;
    void *buffer = malloc(capacity);
    int64_t offset = info.log_start_offset;
    while (offset < info.log_end_offset) {
        klog_read_result result = KLOG_INIT(klog_read_result);
        klog_status status = klog_read(log, offset, NULL, buffer, capacity, &result, &err);
        if (status == KLOG_ERR_BUFFER_TOO_SMALL) {
            /* A read never splits a batch, so the buffer must grow. */
            capacity = result.bytes_needed;
            buffer = realloc(buffer, capacity);
            continue;
        }
        must(status, "read");
        if (result.bytes == 0) {
            break;
        }
        batches += result.batches;
        bytes += result.bytes;
        offset = result.next_offset;
    }
    free(buffer);
    printf("fetched %" PRIu64 " batches, %" PRIu64 " bytes, start offset %" PRId64 ", end offset %" PRId64,
           batches, bytes, info.log_start_offset, info.log_end_offset);
}

/* Keys and values are bytes without a closing NUL. A null one differs from an empty one. */
static void print_escaped(const unsigned char *bytes, uint64_t len) {
    if (bytes == NULL) {
        fputs("(null)", stdout);
        return;
    }
    for (uint64_t i = 0; i < len; i++) {
        int is_plain = bytes[i] >= ' ' && bytes[i] <= '~' && bytes[i] != '\\';
        printf(is_plain ? "%c" : "\\x%02x", bytes[i]);
    }
}

/* A cursor decompresses batches and skips transaction markers. A record is valid until the next call. */
static void print_records(klog_log log, int count) {
    klog_read_options options = KLOG_INIT(klog_read_options);
    options.timeout_ms = count == ALL ? 0 : -1; /* -1 waits at the log end without a limit */
    klog_cursor cursor;
    must(klog_cursor_open(log, KLOG_OFFSET_EARLIEST, &options, &cursor, &err), "cursor");
    for (int64_t printed = 0; count == ALL || printed < count; printed++) {
        klog_record record;
        klog_read_result result = KLOG_INIT(klog_read_result);
        klog_status status = klog_cursor_next(cursor, &record, 1, &result, &err);
        if (status == KLOG_ERR_END) {
            break;
        }
        must(status, "read");
        printf("%" PRId64 " ", record.offset);
        print_escaped(record.key, record.key_len);
        putchar('=');
        print_escaped(record.value, record.value_len);
        putchar('\n');
    }
    klog_cursor_close(cursor);
}

int main(int argc, char **argv) {
    if (argc < 2 || argc > 5 || argv[1][0] == '-') {
        usage();
    }
    int count = argc > 2 && strcmp(argv[2], "all") != 0 ? parse_number(argv[2]) : ALL;
    int is_named = argc > 3;
    const char *topic = is_named ? argv[3] : "orders";
    int partition = argc > 4 ? parse_number(argv[4]) : 0;
    setvbuf(stdout, NULL, _IOLBF, BUFSIZ); /* so that a pipe receives each line before the cursor waits */

    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_READ_ONLY;
    klog_manager manager;
    klog_log log;
    klog_status status = klog_manager_open(&options, &manager, &err);
    if (status == KLOG_OK) {
        status = klog_log_open(manager, topic, KLOG_NTS, partition, NULL, &log, &err);
    }
    if (status == KLOG_ERR_LOG_DIR_NOT_FOUND || status == KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION) {
        fprintf(stderr, "fetch: no partition %s-%d in %s%s\n", topic, partition, argv[1], is_named ? "" : " yet; append creates it");
        return is_named ? 1 : 0;
    }
    must(status, "open");

    fetch_batches(log);
    if (count != ALL) {
        printf("; waiting for the first %d records", count);
    }
    putchar('\n');
    print_records(log, count);
    klog_log_close(log);
    must(klog_manager_close(manager, 0, -1, &err), "close");
    if (fflush(stdout) != 0 || ferror(stdout)) {
        fputs("fetch: cannot write the output\n", stderr);
        return 1;
    }
    return 0;
}
