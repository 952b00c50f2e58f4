/*
 * Calls on small batches with default options, interleaved with their floors or with the same call on a short log. Prints
 * "ROW|KLOG|OTHER" for each round, in nanoseconds of the process's CPU time.
 *
 * Usage: small DIR
 */
#include "bare_scan.h"

#include <fcntl.h>
#include <pthread.h>
#include <sys/uio.h>

enum { ROUNDS = 11, APPENDS = 50000, GETS = 5000, BATCHES = 3000, VIEWS = 200, PRODUCED_RECORDS = 5, VIEW_READ_BYTES = 64 << 10 };

static const char *dir;
static klog_manager manager;
static int partitions;
static char text[2 << 20];
static klog_record records[BATCH_MAX];
static unsigned char buffer[CHUNK_BYTES];

static void print_row(const char *row, double klog_cost, double other_cost) { printf("%s|%.1f|%.1f\n", row, klog_cost, other_cost); }

static void make_records(int count, int value_bytes) {
    static long serial;
    for (int i = 0; i < count; i++) {
        const char *value = text + serial++ * value_bytes % (sizeof text / 2);
        records[i] = (klog_record){.key = value + value_bytes, .key_len = KEY_BYTES, .value = value, .value_len = value_bytes};
    }
}

static int open_file(const char *name, int flags) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    int file = open(path, flags, 0600);
    require(file >= 0, path, "cannot open it");
    return file;
}

static long batch_bytes(const unsigned char *batch) { return LENGTH_END + big_endian32(batch + LENGTH_AT); }

/* Appends */

/* The floor reads the clock, takes a lock, copies the key and value behind a header, and computes a checksum. */
static void bare_append(int file, long *position) {
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    /* The other fields of the record take 9 bytes. */
    const long bytes = BATCH_HEADER_BYTES + 9 + KEY_BYTES + VALUE_BYTES;
    sink = (uint64_t)nanoseconds(CLOCK_REALTIME);
    pthread_mutex_lock(&lock);
    memcpy(mempcpy(buffer + BATCH_HEADER_BYTES + 9, records->key, KEY_BYTES), records->value, VALUE_BYTES);
    checksum(buffer + ATTRIBUTES_AT, bytes - ATTRIBUTES_AT);
    *position += pwrite(file, buffer, bytes, *position);
    pthread_mutex_unlock(&lock);
}

/* The floor verifies and decodes a producer's batch, and writes it behind its new offset. */
static void bare_produce(int file, long *position, unsigned char *batch) {
    klog_header headers[HEADERS];
    struct iovec parts[] = {{position, sizeof *position}, {batch + LENGTH_AT, batch_bytes(batch) - LENGTH_AT}};
    const unsigned char *at = batch + BATCH_HEADER_BYTES;
    checksum(batch + ATTRIBUTES_AT, batch_bytes(batch) - ATTRIBUTES_AT);
    for (int i = 0; i < PRODUCED_RECORDS; i++) {
        decode_record(&at, &records[PRODUCED_RECORDS + i], headers);
    }
    *position += pwritev(file, parts, 2, *position);
}

static void compare_appends(void) {
    static unsigned char batch[4096];
    size_t bytes;
    make_records(PRODUCED_RECORDS, VALUE_BYTES);
    OK(klog_encode(records, PRODUCED_RECORDS, NULL, 0, batch, sizeof batch, &bytes, &err));
    for (int round = 0; round < ROUNDS; round++) {
        klog_log log = open_log(manager, partitions++);
        const int file = open_file("floor", O_WRONLY | O_CREAT | O_TRUNC);
        long position = 0;
        double klog, bare;
        MEASURE(klog, APPENDS, for (int n = 0; n < APPENDS; n++) OK(klog_append(log, records, 1, NULL, NULL, &err)));
        MEASURE(bare, APPENDS, for (int n = 0; n < APPENDS; n++) bare_append(file, &position));
        print_row("append, one record / floor", klog, bare);
        MEASURE(klog, APPENDS, for (int n = 0; n < APPENDS; n++) OK(klog_append_batches(log, batch, bytes, NULL, NULL, &err)));
        MEASURE(bare, APPENDS, for (int n = 0; n < APPENDS; n++) bare_produce(file, &position, batch));
        print_row("append, a producer's batches of 5 / floor", klog, bare);
        close(file);
        OK(klog_log_delete(log, 0, &err));
    }
}

/* Reads */

/* A log of BATCHES batches, with its segment and the position of each batch. */
typedef struct {
    klog_log log;
    int file, per_batch;
    long positions[BATCHES + 1];
} indexed_log;

static void fill(indexed_log *filled, int per_batch, int value_bytes, int compression) {
    klog_append_options options = KLOG_INIT(klog_append_options);
    klog_append_result result = KLOG_INIT(klog_append_result);
    char name[64];
    options.compression = compression;
    snprintf(name, sizeof name, "t-%d/%020d.log", partitions, 0);
    *filled = (indexed_log){.log = open_log(manager, partitions++), .per_batch = per_batch};
    for (int n = 0; n < BATCHES; n++) {
        make_records(per_batch, value_bytes);
        OK(klog_append(filled->log, records, per_batch, &options, &result, &err));
        filled->positions[n + 1] = filled->positions[n] + (long)result.bytes_appended;
    }
    OK(klog_flush(filled->log, -1, 0, &err));
    filled->file = open_file(name, O_RDONLY);
}

static void get(klog_log log, long offset, uint32_t isolation) {
    char copy[4096];
    OK(klog_get(log, offset, isolation, copy, sizeof copy, records, NULL, &err));
}

/* The floor reads the batches between two entries of Kafka's index. It verifies its own, and skips the earlier records by their lengths. */
static void bare_get(const indexed_log *filled, long offset) {
    klog_header headers[HEADERS];
    const long *positions = filled->positions;
    const long number = offset / filled->per_batch, per_entry = INDEX_INTERVAL_BYTES / positions[1] + 1, first = number - number % per_entry;
    sink = pread(filled->file, buffer, positions[first + per_entry] - positions[first], positions[first]);
    const unsigned char *batch = buffer + (positions[number] - positions[first]), *at = batch + BATCH_HEADER_BYTES;
    checksum(batch + ATTRIBUTES_AT, batch_bytes(batch) - ATTRIBUTES_AT);
    if (batch[ATTRIBUTES_AT + 1] & CODEC_MASK) {
        at = decompress(at);
    }
    for (long skipped = offset % filled->per_batch; skipped > 0; skipped--) {
        const long length = varint(&at);
        at += length;
    }
    decode_record(&at, records, headers);
}

static void compare_gets(const char *row, int value_bytes, int compression) {
    static indexed_log filled;
    fill(&filled, 100, value_bytes, compression);
    for (int round = 0; round < ROUNDS; round++) {
        double klog, bare;
        MEASURE(klog, GETS, for (long n = 0; n < GETS; n++) get(filled.log, n * SCATTER % (100L * BATCHES), 0));
        MEASURE(bare, GETS, for (long n = 0; n < GETS; n++) bare_get(&filled, n * SCATTER % (100L * BATCHES)));
        print_row(row, klog, bare);
    }
}

static void view(klog_log log, long offset) {
    klog_read_options options = KLOG_INIT(klog_read_options);
    klog_view_info info = KLOG_INIT(klog_view_info);
    klog_view opened;
    options.max_bytes = FETCH_BYTES;
    OK(klog_view_open(log, offset, &options, &opened, &info, &err));
    klog_view_close(opened);
}

/* The floor reads through the range, and visits each batch header. */
static void bare_view(int file, long start) {
    for (long position = start; position < start + FETCH_BYTES;) {
        const long held = pread(file, buffer, VIEW_READ_BYTES, position);
        long at = 0;
        while (at + BATCH_HEADER_BYTES <= held) {
            at += batch_bytes(buffer + at);
        }
        position += at;
    }
}

static void compare_views(void) {
    static indexed_log filled;
    fill(&filled, 10, VALUE_BYTES, KLOG_COMPRESSION_NONE);
    for (int round = 0; round < ROUNDS; round++) {
        double klog, bare;
        MEASURE(klog, VIEWS, for (long n = 0; n < VIEWS; n++) view(filled.log, 10 * (n * SCATTER % (BATCHES / 2))));
        MEASURE(bare, VIEWS, for (long n = 0; n < VIEWS; n++) bare_view(filled.file, filled.positions[n * SCATTER % (BATCHES / 2)]));
        print_row("default view of 1 MiB, batches of 10 / floor", klog, bare);
    }
}

/* Transactions */

static long end_of(klog_log log) {
    int64_t end;
    require(klog_log_end_offset(log, &end) == KLOG_OK, "klog_log_end_offset", "it failed");
    return end;
}

/* Each transaction has one record and its marker. With `aborts`, the first of each two is aborted. */
static void transact(klog_log log, long count, int aborts) {
    klog_append_options options = KLOG_INIT(klog_append_options);
    options.flags = KLOG_APPEND_HAS_PRODUCER | KLOG_APPEND_TRANSACTIONAL;
    make_records(1, VALUE_BYTES);
    for (long n = 0; n < count; n++) {
        options.base_sequence = (int32_t)(end_of(log) / 2);
        OK(klog_append(log, records, 1, &options, NULL, &err));
        OK(klog_append_marker(log, 0, 0, !aborts || n % 2, 0, NULL, &err));
    }
}

static void get_committed(klog_log log) {
    const long last = end_of(log) - 2;
    for (long n = 0; n < GETS; n++) {
        get(log, last - 4 * (n * SCATTER % 50), KLOG_ISOLATION_TXN_COMMITTED);
    }
}

static void compare_transactions(void) {
    klog_log many = open_log(manager, partitions++), few = open_log(manager, partitions++), none = open_log(manager, partitions++);
    transact(many, 60000, 1);
    transact(few, 200, 1);
    for (int round = 0; round < ROUNDS; round++) {
        double klog, other;
        MEASURE(klog, GETS, get_committed(many));
        MEASURE(other, GETS, get_committed(few));
        print_row("committed get after 30,000 aborts / after 100", klog, other);
        MEASURE(klog, 1000, transact(many, 1000, 1));
        MEASURE(other, 1000, transact(none, 1000, 0));
        print_row("transactions after 30,000 aborts, half abort / none abort", klog, other);
    }
}

int main(int argc, char **argv) {
    require(argc == 2, "usage", "small DIR");
    dir = argv[1];
    fill_with_json(text, sizeof text);
    klog_manager_options options = {sizeof options, .dirs = &dir, .dir_count = 1};
    OK(klog_manager_open(&options, &manager, &err));
    compare_appends();
    compare_gets("random get, batches of 100, 10-byte values / floor", 10, KLOG_COMPRESSION_NONE);
    compare_gets("random get, LZ4 batches of 100 / floor", VALUE_BYTES, KLOG_COMPRESSION_LZ4);
    compare_views();
    compare_transactions();
    OK(klog_manager_close(manager, KLOG_CLOSE_ABANDON, -1, &err));
    return 0;
}
