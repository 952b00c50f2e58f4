/*
 * What cgo cannot say: options that hold a pointer to Go memory are put together here, on the C stack, so that nothing must
 * be pinned.
 */
#ifndef KLOG_GO_SHIM_H
#define KLOG_GO_SHIM_H

#include <fcntl.h>

#if __has_include("klog.h")
#include "klog.h"
#else
#error "this copy of the Go binding lacks klog's header and library. In a checkout of klog, run `make go-lib` and use its bindings/go, \
or build a complete module with `make dist PACKAGES=go GO_MODULE=PATH`. For an installed klog, build with -tags klog_dynamic"
#endif

/* A descriptor of the library's for Go's runtime to wait on: not to block in a read that nobody does. */
static inline int klog_go_dup(int fd) {
    int own = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (own >= 0) {
        fcntl(own, F_SETFL, fcntl(own, F_GETFL) | O_NONBLOCK);
    }
    return own;
}

static inline klog_status klog_go_append_packed(klog_log log, const char *packed, size_t len,
                                                const klog_append_options *opts, klog_record_error *refused,
                                                uint64_t refused_cap, klog_append_result *out, klog_error *err) {
    klog_append_options with = *opts;
    with.record_errors = refused;
    with.record_errors_cap = refused_cap;
    return klog_append_packed(log, packed, len, &with, out, err);
}

static inline klog_status klog_go_append_batches(klog_log log, const char *batches, size_t len,
                                                 const klog_append_options *opts, klog_record_error *refused,
                                                 uint64_t refused_cap, klog_append_result *out, klog_error *err) {
    klog_append_options with = *opts;
    with.record_errors = refused;
    with.record_errors_cap = refused_cap;
    return klog_append_batches(log, batches, len, &with, out, err);
}

static inline klog_status klog_go_log_get(klog_log log, int64_t offset, uint32_t isolation, char *buf, size_t cap,
                                          uint64_t *needed, klog_error *err) {
    size_t size = 0;
    klog_status status = klog_get(log, offset, isolation, buf, cap, NULL, &size, err);
    *needed = size;
    return status;
}

static inline klog_status klog_go_table_cursor_next(klog_table_cursor cursor, char *buf, size_t cap, klog_table_result *out,
                                                    klog_error *err) {
    return klog_table_cursor_next(cursor, buf, cap, NULL, out, err);
}

static inline klog_status klog_go_table_get(klog_table table, const char *key, size_t key_len, char *buf, size_t cap,
                                            klog_table_result *out, klog_error *err) {
    return klog_table_get(table, key, key_len, buf, cap, NULL, out, err);
}

static inline klog_status klog_go_table_append_if(klog_table table, klog_log log, const char *key, size_t key_len,
                                                  int64_t expected, const char *packed, size_t len,
                                                  const klog_append_options *opts, klog_record_error *refused,
                                                  uint64_t refused_cap, klog_append_result *out, klog_error *err) {
    klog_append_options with = *opts;
    with.record_errors = refused;
    with.record_errors_cap = refused_cap;
    return klog_table_append_if_packed(table, log, key, key_len, expected, packed, len, &with, out, err);
}

static inline klog_status klog_go_expect_key(klog_write_batch batch, klog_table table, klog_log log, const char *key,
                                             size_t key_len, int64_t expected, klog_error *err) {
    return klog_write_batch_expect_key(batch, table, log, key, key_len, expected, err);
}

static inline klog_status klog_go_appender_open(klog_log log, const klog_appender_options *opts,
                                                const klog_append_options *append, klog_appender *out, klog_error *err) {
    klog_appender_options with = *opts;
    with.append = append;
    return klog_appender_open(log, &with, out, err);
}

/* These take the caller's slices as char pointers, which cgo does not search for Go pointers. */

static inline klog_status klog_go_append_one(klog_log log, const char *key, size_t key_len, const char *value,
                                             size_t value_len, int64_t timestamp_ms, int64_t *offset, klog_error *err) {
    return klog_append_one(log, key, key_len, value, value_len, timestamp_ms, offset, err);
}

static inline klog_status klog_go_read(klog_log log, int64_t from, const klog_read_options *opts, char *buf, size_t cap,
                                       klog_read_result *out, klog_error *err) {
    return klog_read(log, from, opts, buf, cap, out, err);
}

static inline klog_status klog_go_decode_packed(const char *batches, size_t len, uint32_t flags, void *buf, size_t cap,
                                                klog_read_result *out, klog_error *err) {
    return klog_decode_packed(batches, len, flags, buf, cap, out, err);
}

static inline klog_status klog_go_encode_packed(const void *packed, size_t len, const klog_append_options *opts,
                                                int64_t base, char *buf, size_t cap, size_t *needed, klog_error *err) {
    return klog_encode_packed(packed, len, opts, base, buf, cap, needed, err);
}

static inline klog_status klog_go_partition_for_key(const char *key, size_t len, int32_t partitions, int32_t *out,
                                                    klog_error *err) {
    return klog_partition_for_key(key, len, partitions, out, err);
}

static inline klog_status klog_go_declare(klog_store store, const char *topic, size_t topic_len, uint32_t kind,
                                          klog_topic_options opts, const char *groups, const char *config,
                                          const klog_call *call, klog_error *err) {
    opts.groups = groups;
    opts.config = config;
    return klog_store_declare(store, topic, topic_len, kind, &opts, call, err);
}

static inline klog_status klog_go_subscribe(klog_store store, const char *topic, size_t topic_len, const char *group,
                                            size_t group_len, klog_subscribe_options opts, const int64_t *delays_ms,
                                            const klog_call *call, klog_subscription *out, klog_error *err) {
    opts.delays_ms = delays_ms;
    return klog_store_subscribe(store, topic, topic_len, group, group_len, &opts, call, out, err);
}

/* Gets in txn, unless that is the null handle. */
static inline klog_status klog_go_get(klog_store store, klog_txn txn, const char *topic, size_t topic_len, const char *key,
                                      size_t key_len, const klog_call *call, klog_delivery *out, char *buf, size_t cap,
                                      klog_error *err) {
    return txn.id != 0 ? klog_txn_get_packed(txn, topic, topic_len, key, key_len, call, out, buf, cap, err)
                       : klog_store_get_packed(store, topic, topic_len, key, key_len, call, out, buf, cap, err);
}

static inline klog_status klog_go_wait_for_key(klog_store store, const char *topic, size_t topic_len, const char *key,
                                               size_t key_len, int64_t after, uint64_t wait_id, const klog_call *call,
                                               klog_delivery *out, char *buf, size_t cap, klog_error *err) {
    return klog_store_wait_for_key_packed(store, topic, topic_len, key, key_len, after, wait_id, call, out, buf, cap, err);
}

/* Reads in txn, unless that is the null handle. */
static inline klog_status klog_go_read_key(klog_store store, klog_txn txn, const char *topic, size_t topic_len,
                                           const char *key, size_t key_len, int64_t start, const klog_call *call,
                                           klog_delivery *out, size_t max, char *buf, size_t cap, uint32_t *more,
                                           klog_error *err) {
    return txn.id != 0
               ? klog_txn_read_key_packed(txn, topic, topic_len, key, key_len, start, call, out, max, buf, cap, more, err)
               : klog_store_read_key_packed(store, topic, topic_len, key, key_len, start, call, out, max, buf, cap, more, err);
}

static inline klog_status klog_go_scan_keys(klog_store store, const char *topic, size_t topic_len, klog_key_range range,
                                            const char *prefix, const char *start, const char *end, const char *after,
                                            const klog_call *call, klog_delivery *out, size_t max, char *buf, size_t cap,
                                            uint32_t *more, klog_error *err) {
    range.prefix = prefix;
    range.start = start;
    range.end = end;
    range.after = after;
    return klog_store_scan_packed(store, topic, topic_len, &range, call, out, max, buf, cap, more, err);
}

static inline klog_status klog_go_count_keys(klog_store store, const char *topic, size_t topic_len, klog_key_range range,
                                             const char *prefix, const char *start, const char *end, const char *after,
                                             const klog_call *call, uint64_t *count, klog_error *err) {
    range.prefix = prefix;
    range.start = start;
    range.end = end;
    range.after = after;
    return klog_store_count_keys(store, topic, topic_len, &range, call, count, err);
}

/* Sends in txn, unless that is the null handle. */
static inline klog_status klog_go_send_later(klog_store store, klog_txn txn, const char *topic, size_t topic_len,
                                             const char *buf, size_t len, klog_when when, const char *id, const char *cron,
                                             const char *zone, const klog_call *call, uint32_t *replaced, klog_error *err) {
    when.id = id;
    when.expression = cron;
    when.zone = zone;
    return txn.id != 0 ? klog_txn_send_later_packed(txn, topic, topic_len, buf, len, &when, call, replaced, err)
                       : klog_store_send_later_packed(store, topic, topic_len, buf, len, &when, call, replaced, err);
}

static inline klog_status klog_go_list_jobs(klog_store store, const char *topic, size_t topic_len, klog_job_filter filter,
                                            const char *group, const char *id, const char *key, const char *after,
                                            uint32_t limit, const klog_call *call, char *buf, size_t cap, size_t *needed,
                                            klog_error *err) {
    filter.group = group;
    filter.id = id;
    filter.key = key;
    return klog_store_list_jobs(store, topic, topic_len, &filter, after, limit, call, buf, cap, needed, err);
}

static inline klog_status klog_go_change_jobs(klog_store store, const char *topic, size_t topic_len, klog_job_filter filter,
                                              const char *group, const char *id, const char *key, int discards,
                                              const klog_call *call, uint64_t *count, klog_error *err) {
    filter.group = group;
    filter.id = id;
    filter.key = key;
    return discards ? klog_store_discard_jobs(store, topic, topic_len, &filter, call, count, err)
                    : klog_store_retry_jobs(store, topic, topic_len, &filter, call, count, err);
}

/* cgo looks up the target of a void pointer in the heap at each call, but not that of a char pointer. */
static inline klog_status klog_go_ack_and_receive(klog_subscription subscription, klog_delivery *deliveries, size_t count,
                                                  char *buf, size_t cap, size_t *received, klog_error *err) {
    return klog_subscription_ack_and_receive_packed(subscription, deliveries, count, deliveries, buf, cap, received, err);
}

#endif
