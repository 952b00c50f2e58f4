/*
 * The floor of a scan: it reads a segment, computes checksums, decompresses LZ4 and fills klog_records. It checks no bound, and
 * knows only records that have a key, a value and at most three headers.
 */
#ifndef KLOG_BENCH_BARE_SCAN_H
#define KLOG_BENCH_BARE_SCAN_H

#include "common.h"

#include <lz4.h>
#include <nmmintrin.h>
#include <unistd.h>

/* Positions in a batch. Its length does not count the bytes before LENGTH_END. */
enum { LENGTH_AT = 8, LENGTH_END = 12, ATTRIBUTES_AT = 21, COUNT_AT = 57, BATCH_HEADER_BYTES = 61 };
enum { CODEC_MASK = 7, LZ4_HEADER_BYTES = 7, LZ4_BLOCK_BYTES = 64 << 10, CHUNK_BYTES = 256 << 10, HEADERS = 3 };

/* Keeps the compiler from removing a computation. */
static volatile uint64_t sink;

/* The work of a CRC-32C in three streams. It leaves out the last step, which combines them. */
__attribute__((target("sse4.2"))) static void checksum(const unsigned char *bytes, long count) {
    const uint64_t *words = (const uint64_t *)bytes;
    uint64_t a = 0, b = 0, c = 0;
    for (long i = 0, third = count / 24; i < third; i++) {
        a = _mm_crc32_u64(a, words[i]);
        b = _mm_crc32_u64(b, words[third + i]);
        c = _mm_crc32_u64(c, words[2 * third + i]);
    }
    sink = a ^ b ^ c;
}

static inline long big_endian32(const unsigned char *at) { return __builtin_bswap32(*(const uint32_t *)at); }

/* Reads a number that is not negative, and advances the pointer. */
static inline long varint(const unsigned char **at) {
    uint64_t value = 0;
    for (int shift = 0;; shift += 7) {
        unsigned byte = *(*at)++;
        value |= (uint64_t)(byte & 127) << shift;
        if (byte < 128) {
            return (long)(value >> 1);
        }
    }
}

/* Reads a length and skips that many bytes. Returns their start. */
static inline const void *field(const unsigned char **at, size_t *length) {
    *length = varint(at);
    const void *start = *at;
    *at += *length;
    return start;
}

static inline void decode_record(const unsigned char **at, klog_record *record, klog_header *headers) {
    varint(at); /* The length. */
    ++*at;      /* The attributes. */
    *record = (klog_record){.timestamp_ms = varint(at), .headers = headers};
    record->offset = varint(at);
    record->key = field(at, &record->key_len);
    record->value = field(at, &record->value_len);
    record->header_count = varint(at);
    for (klog_header *header = headers; header < headers + record->header_count; header++) {
        header->key = field(at, &header->key_len);
        header->value = field(at, &header->value_len);
    }
}

/* The result is valid until the next call. */
static const unsigned char *decompress(const unsigned char *frame) {
    static char plain[1 << 20];
    const char *block = (const char *)frame + LZ4_HEADER_BYTES;
    char *to = plain;
    for (int bytes; (bytes = *(const int *)block) != 0; block += sizeof bytes + bytes) {
        to += LZ4_decompress_safe(block + sizeof bytes, to, bytes, LZ4_BLOCK_BYTES);
    }
    return (const unsigned char *)plain;
}

/* Fills the BATCH_MAX `records` again and again. Returns the number of records in the file. */
static inline long bare_scan(int file, klog_record *records) {
    static unsigned char chunk[CHUNK_BYTES];
    static klog_header headers[BATCH_MAX][HEADERS];
    long seen = 0;
    for (long position = 0, held; (held = pread(file, chunk, sizeof chunk, position)) > 0;) {
        const unsigned char *batch = chunk, *end = chunk + held;
        while (end - batch >= BATCH_HEADER_BYTES) {
            long size = LENGTH_END + big_endian32(batch + LENGTH_AT);
            if (size > end - batch) {
                break;
            }
            checksum(batch + ATTRIBUTES_AT, size - ATTRIBUTES_AT);
            const unsigned char *at = batch + BATCH_HEADER_BYTES;
            if (batch[ATTRIBUTES_AT + 1] & CODEC_MASK) {
                at = decompress(at);
            }
            for (long left = big_endian32(batch + COUNT_AT); left > 0; left--, seen++) {
                decode_record(&at, &records[seen % BATCH_MAX], headers[seen % BATCH_MAX]);
            }
            batch += size;
        }
        position += batch - chunk;
    }
    return seen;
}

#endif
