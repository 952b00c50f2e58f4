#ifndef KLOG_H
#define KLOG_H
#include <stdint.h>
#include <stddef.h>
#if defined(__cplusplus)
#define KLOG_STATIC_ASSERT(condition, text) static_assert(condition, text)
#elif defined(__STDC_VERSION__) && __STDC_VERSION__ >= 201112L
#define KLOG_STATIC_ASSERT(condition, text) _Static_assert(condition, text)
#else
#define KLOG_STATIC_ASSERT(condition, text) extern char klog_static_assertion[(condition) ? 1 : -1]
#endif
KLOG_STATIC_ASSERT(sizeof(void *) == 8, "klog is for 64-bit targets");
#if defined(__cplusplus) && __cplusplus >= 201703L
#define KLOG_NODISCARD [[nodiscard]]
#elif defined(__GNUC__)
#define KLOG_NODISCARD __attribute__((warn_unused_result))
#else
#define KLOG_NODISCARD
#endif
#if defined(__cplusplus)
template <typename Struct>
inline Struct klog_init() {
    Struct value = Struct();
    value.struct_size = static_cast<uint32_t>(sizeof(Struct));
    return value;
}
#define KLOG_INIT(type) klog_init<type>()
#else
#define KLOG_INIT(type) { .struct_size = (uint32_t)sizeof(type) }
#endif
#define KLOG_NTS ((size_t)-1)
#define KLOG_TIMESTAMP_NONE ((int64_t)-1)
#define KLOG_TIMESTAMP_NOW INT64_MIN
#define KLOG_TIMESTAMP_LATEST ((int64_t)-1)
#define KLOG_TIMESTAMP_EARLIEST ((int64_t)-2)
#define KLOG_TIMESTAMP_MAX ((int64_t)-3)
#ifdef __cplusplus
extern "C" {
#endif
#define KLOG_OK 0
typedef int32_t klog_status;
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    int64_t max_bytes;
    uint64_t reserved[4];
} klog_store_options;
typedef struct {
    uint64_t id;
} klog_cancel;
typedef struct {
    int64_t timeout_ms;
    klog_cancel cancel;
    uint32_t flags;
    uint32_t reserved;
} klog_call;
typedef struct {
    uint64_t id;
} klog_store;
typedef struct {
    uint32_t struct_size;
    klog_status status;
    int32_t kafka_code;
    int32_t os_errno;
    uint32_t flags;
    int32_t partition;
    int64_t offset;
    int64_t position;
    int32_t record_index;
    uint32_t message_len;
    uint32_t path_len;
    uint32_t reserved0;
    uint64_t reserved1;
    char message[448];
    char path[512];
} klog_error;
KLOG_NODISCARD
klog_status klog_store_open(const char *dir, size_t dir_len, const klog_store_options *opts, const klog_call *call, klog_store *out, klog_error *err);
#define KLOG_STORE_READ_ONLY 1
#define KLOG_STORE_DEFER_SYNC 2
#define KLOG_STORE_EXCLUSIVE 4
#define KLOG_STORE_SALVAGE 8
#define KLOG_STORE_EVENTS 16
typedef struct {
    uint32_t struct_size;
    uint32_t partitions;
    int64_t max_bytes;
    int64_t max_age_ms;
    const char *groups;
    const char *config;
    uint64_t reserved[4];
} klog_topic_options;
KLOG_NODISCARD
klog_status klog_store_declare(klog_store store, const char *topic, size_t topic_len, uint32_t kind, const klog_topic_options *opts, const klog_call *call, klog_error *err);
#define KLOG_TOPIC_EXISTING 0
#define KLOG_TOPIC_QUEUE 1
#define KLOG_TOPIC_RING 2
#define KLOG_TOPIC_HISTORY 3
#define KLOG_TOPIC_TABLE 4
typedef struct {
    const char *key;
    uint64_t key_len;
    const void *value;
    uint64_t value_len;
} klog_header;
typedef struct {
    const void *key;
    uint64_t key_len;
    const void *value;
    uint64_t value_len;
    const klog_header *headers;
    uint64_t header_count;
    int64_t offset;
    int64_t timestamp_ms;
    int32_t leader_epoch;
    int32_t sequence;
    uint32_t flags;
    uint32_t reserved;
} klog_record;
typedef struct {
    int64_t offset;
    int32_t partition;
    uint32_t reserved;
} klog_position;
KLOG_NODISCARD
klog_status klog_store_send(klog_store store, const char *topic, size_t topic_len, const klog_record *records, size_t count, const klog_call *call, klog_position *positions, klog_error *err);
typedef struct {
    uint64_t token[4];
    uint64_t missed;
    int32_t partition;
    uint32_t attempt;
} klog_delivery;
typedef struct {
    klog_record record;
    klog_delivery delivery;
} klog_message;
KLOG_NODISCARD
klog_status klog_store_get(klog_store store, const char *topic, size_t topic_len, const void *key, size_t key_len, const klog_call *call, klog_message *out, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint32_t start;
    uint32_t attempts;
    int64_t start_at;
    int64_t time_limit_ms;
    const int64_t *delays_ms;
    uint64_t delay_count;
    uint64_t reserved[4];
} klog_subscribe_options;
typedef struct {
    uint64_t id;
} klog_subscription;
KLOG_NODISCARD
klog_status klog_store_subscribe(klog_store store, const char *topic, size_t topic_len, const char *group, size_t group_len, const klog_subscribe_options *opts, const klog_call *call, klog_subscription *out, klog_error *err);
#define KLOG_SUBSCRIBE_WORK 1
#define KLOG_SUBSCRIBE_STOP_AT_END 2
#define KLOG_SUBSCRIBE_SKIP_CORRUPT 4
#define KLOG_START_EARLIEST 0
#define KLOG_START_LATEST 1
#define KLOG_START_OFFSET 2
#define KLOG_START_TIME 3
KLOG_NODISCARD
klog_status klog_subscription_receive(klog_subscription subscription, const klog_call *call, klog_message *out, size_t max, size_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_ack(klog_store store, const klog_delivery *delivery, const klog_call *call, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_nack(klog_store store, const klog_delivery *delivery, uint32_t how, int64_t delay_ms, const char *reason, size_t reason_len, const klog_call *call, klog_error *err);
#define KLOG_NACK_RETRY 0
#define KLOG_NACK_REJECT 1
#define KLOG_NACK_POSTPONE 2
#define KLOG_NACK_ABANDON 3
#define KLOG_NACK_IN_SHUTDOWN 4
#define KLOG_NACK_SPARE 5
KLOG_NODISCARD
klog_status klog_subscription_ack_and_receive(klog_subscription subscription, const klog_delivery *deliveries, size_t count, klog_message *out, size_t *received, klog_error *err);
klog_status klog_subscription_close(klog_subscription subscription);
klog_status klog_store_close(klog_store store, klog_error *err);
typedef struct {
    uint64_t id;
} klog_config;
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    const char *const *dirs;
    uint64_t dir_count;
    klog_config config;
    uint32_t background_threads;
    uint32_t recovery_threads;
    int64_t now_ms;
    int64_t broker_epoch;
    uint64_t reserved[5];
} klog_manager_options;
typedef struct {
    uint64_t id;
} klog_manager;
KLOG_NODISCARD
klog_status klog_manager_open(const klog_manager_options *opts, klog_manager *out, klog_error *err);
#define KLOG_OPEN_MANUAL_CLOCK 1
#define KLOG_OPEN_HAS_BROKER_EPOCH 2
#define KLOG_OPEN_CREATE_DIRS 4
#define KLOG_OPEN_HW_FROM_CHECKPOINT 8
#define KLOG_OPEN_READ_ONLY 16
#define KLOG_OPEN_NO_MMAP 32
#define KLOG_OPEN_CONSUMER 64
#define KLOG_OPEN_APPLICATION 128
#define KLOG_OPEN_NO_BACKGROUND 256
#define KLOG_OPEN_QUIET 512
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint8_t topic_id[16];
    klog_config config;
    const char *dir;
    uint64_t dir_len;
    uint64_t reserved[4];
} klog_log_options;
typedef struct {
    uint64_t id;
} klog_log;
KLOG_NODISCARD
klog_status klog_log_open(klog_manager manager, const char *topic_name, size_t topic_len, int32_t partition, const klog_log_options *opts, klog_log *out, klog_error *err);
#define KLOG_LOG_CREATE 1
#define KLOG_LOG_HAS_TOPIC_ID 2
#define KLOG_LOG_MANUAL_HW 4
#define KLOG_LOG_NEW 8
#define KLOG_LOG_DIR_ID 16
typedef struct {
    int32_t record_index;
    int32_t kafka_code;
} klog_record_error;
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint32_t reserved0;
    uint32_t origin;
    int32_t leader_epoch;
    int32_t compression;
    int32_t compression_level;
    int32_t base_sequence;
    int64_t producer_id;
    int32_t producer_epoch;
    uint32_t durability;
    klog_record_error *record_errors;
    uint64_t record_errors_cap;
    int64_t expected_log_end;
    uint64_t reserved[5];
} klog_append_options;
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    int64_t first_offset;
    int64_t last_offset;
    int64_t log_start_offset;
    int64_t log_append_time_ms;
    int64_t max_timestamp;
    uint64_t bytes_appended;
    uint32_t records;
    uint32_t record_error_count;
    int32_t hw_change;
    uint32_t reserved0;
    uint64_t reserved[4];
} klog_append_result;
KLOG_NODISCARD
klog_status klog_append(klog_log log, const klog_record *records, size_t count, const klog_append_options *opts, klog_append_result *out, klog_error *err);
#define KLOG_APPEND_HAS_PRODUCER 1
#define KLOG_APPEND_HAS_EPOCH 2
#define KLOG_APPEND_ANY_EPOCH 4
#define KLOG_APPEND_IF_LOG_END 8
#define KLOG_APPEND_TRANSACTIONAL 16
#define KLOG_APPEND_TXN_V2 32
#define KLOG_APPEND_NONBLOCK 64
#define KLOG_DURABILITY_PAGE_CACHE 0
#define KLOG_DURABILITY_FSYNC 1
#define KLOG_COMPRESSION_CONFIG 0
#define KLOG_COMPRESSION_NONE 1
#define KLOG_COMPRESSION_GZIP 2
#define KLOG_COMPRESSION_SNAPPY 3
#define KLOG_COMPRESSION_LZ4 4
#define KLOG_COMPRESSION_ZSTD 5
#define KLOG_ORIGIN_CLIENT 0
#define KLOG_ORIGIN_REPLICATION 1
#define KLOG_ORIGIN_COORDINATOR 2
#define KLOG_ORIGIN_RAFT_LEADER 3
KLOG_NODISCARD
klog_status klog_flush(klog_log log, int64_t upto_offset, uint32_t flags, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint32_t reserved0;
    uint32_t isolation;
    uint64_t max_bytes;
    uint32_t max_records;
    int32_t leader_epoch;
    uint64_t min_bytes;
    int64_t timeout_ms;
    klog_cancel cancel;
    uint64_t reserved[6];
} klog_read_options;
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint64_t bytes;
    uint64_t bytes_needed;
    uint32_t records;
    uint32_t batches;
    int64_t first_offset;
    int64_t next_offset;
    int64_t log_start_offset;
    int64_t high_watermark;
    int64_t last_stable_offset;
    int64_t log_end_offset;
    uint32_t aborted_txns;
    uint32_t reserved0;
    int64_t segment_base_offset;
    uint64_t position;
    int64_t aborted_upto;
    uint64_t reserved[3];
} klog_read_result;
KLOG_NODISCARD
klog_status klog_read(klog_log log, int64_t start_offset, const klog_read_options *opts, void *buf, size_t cap, klog_read_result *out, klog_error *err);
#define KLOG_READ_NO_MIN_ONE 1
#define KLOG_READ_CONTROL 2
#define KLOG_READ_SLICE 4
#define KLOG_READ_BATCH_INFO 8
#define KLOG_READ_HAS_EPOCH 16
#define KLOG_READ_UNCHECKED 32
#define KLOG_READF_FIRST_INCOMPLETE 1
#define KLOG_ISOLATION_LOG_END 3
#define KLOG_ISOLATION_HIGH_WATERMARK 1
#define KLOG_ISOLATION_TXN_COMMITTED 2
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    double min_dirty_ratio;
    uint64_t map_bytes;
    uint64_t io_bytes_per_second;
    uint32_t max_logs;
    uint32_t reserved0;
    int64_t timeout_ms;
    klog_cancel cancel;
    int64_t first_dirty_offset;
    uint64_t reserved[3];
} klog_clean_options;
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint64_t logs_cleaned;
    uint64_t bytes_read;
    uint64_t bytes_written;
    uint64_t records_read;
    uint64_t records_kept;
    uint64_t dropped_superseded;
    uint64_t dropped_tombstones;
    uint64_t dropped_no_key;
    uint64_t dropped_aborted;
    uint64_t dropped_markers;
    uint64_t map_slots;
    uint64_t map_slots_used;
    uint64_t elapsed_ms;
    uint64_t throttled_ms;
    int64_t first_dirty_offset;
    uint64_t reserved[4];
} klog_clean_result;
KLOG_NODISCARD
klog_status klog_clean(klog_manager manager, klog_log only, const klog_clean_options *opts, klog_clean_result *out, klog_error *err);
#define KLOG_DRY_RUN 1
#define KLOG_CLEAN_ROLL 2
#define KLOG_CLEAN_HAS_FIRST_DIRTY 4
klog_status klog_log_close(klog_log log);
klog_status klog_manager_close(klog_manager manager, uint32_t flags, int64_t timeout_ms, klog_error *err);
#define KLOG_CLOSE_ABANDON 1
KLOG_NODISCARD
klog_status klog_cancel_create(klog_cancel *out, klog_error *err);
klog_status klog_cancel_fire(klog_cancel cancel);
klog_status klog_cancel_close(klog_cancel cancel);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    const void *prefix;
    uint64_t prefix_len;
    const void *start;
    uint64_t start_len;
    const void *end;
    uint64_t end_len;
    const void *after;
    uint64_t after_len;
    uint64_t reserved[4];
} klog_key_range;
KLOG_NODISCARD
klog_status klog_store_scan(klog_store store, const char *topic, size_t topic_len, const klog_key_range *range, const klog_call *call, klog_message *out, size_t max, size_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_count_keys(klog_store store, const char *topic, size_t topic_len, const klog_key_range *range, const klog_call *call, uint64_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_read_key(klog_store store, const char *topic, size_t topic_len, const void *key, size_t key_len, int64_t start, const klog_call *call, klog_message *out, size_t max, size_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_wait_for_key(klog_store store, const char *topic, size_t topic_len, const void *key, size_t key_len, int64_t after, uint64_t wait_id, const klog_call *call, klog_message *out, klog_error *err);
typedef struct {
    uint64_t id;
} klog_txn;
KLOG_NODISCARD
klog_status klog_txn_begin(klog_store store, klog_txn *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_get(klog_txn txn, const char *topic, size_t topic_len, const void *key, size_t key_len, const klog_call *call, klog_message *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_read_key(klog_txn txn, const char *topic, size_t topic_len, const void *key, size_t key_len, int64_t start, const klog_call *call, klog_message *out, size_t max, size_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_send(klog_txn txn, const char *topic, size_t topic_len, const klog_record *records, size_t count, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_ack(klog_txn txn, const klog_delivery *delivery, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_commit(klog_txn txn, uint32_t flags, const klog_call *call, klog_error *err);
#define KLOG_TXN_DISCARD 1
KLOG_NODISCARD
klog_status klog_txn_positions(klog_txn txn, klog_position *buf, size_t cap, size_t *count, klog_error *err);
klog_status klog_txn_close(klog_txn txn);
KLOG_NODISCARD
klog_status klog_store_send_unique(klog_store store, const char *topic, size_t topic_len, const klog_record *record, const klog_call *call, uint32_t *stored, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_send_unique(klog_txn txn, const char *topic, size_t topic_len, const klog_record *record, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t kind;
    int64_t ms;
    const char *id;
    const char *expression;
    const char *zone;
    uint64_t reserved[4];
} klog_when;
KLOG_NODISCARD
klog_status klog_store_send_later(klog_store store, const char *topic, size_t topic_len, const klog_record *record, const klog_when *when, const klog_call *call, uint32_t *replaced, klog_error *err);
#define KLOG_WHEN_AFTER 0
#define KLOG_WHEN_AT 1
#define KLOG_WHEN_EVERY 2
#define KLOG_WHEN_CRON 3
#define KLOG_WHEN_UNIQUE 256
KLOG_NODISCARD
klog_status klog_store_cancel_send(klog_store store, const char *topic, size_t topic_len, const char *id, size_t id_len, const klog_call *call, uint32_t *cancelled, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_send_later(klog_txn txn, const char *topic, size_t topic_len, const klog_record *record, const klog_when *when, const klog_call *call, uint32_t *replaced, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_cancel_send(klog_txn txn, const char *topic, size_t topic_len, const char *id, size_t id_len, const klog_call *call, uint32_t *cancelled, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_ack_many(klog_store store, const klog_delivery *deliveries, size_t count, const klog_call *call, klog_error *err);
typedef struct {
    klog_call call;
    klog_delivery job;
} klog_job_call;
KLOG_NODISCARD
klog_status klog_store_is_revoked(klog_store store, const klog_delivery *delivery, const klog_call *call, uint32_t *revoked, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t state;
    const char *group;
    const char *id;
    const void *key;
    uint64_t key_len;
    uint64_t reserved[4];
} klog_job_filter;
KLOG_NODISCARD
klog_status klog_store_list_jobs(klog_store store, const char *topic, size_t topic_len, const klog_job_filter *filter, const char *after, uint32_t limit, const klog_call *call, char *buf, size_t cap, size_t *needed, klog_error *err);
#define KLOG_JOBS_ANY 0
#define KLOG_JOBS_SCHEDULED 1
#define KLOG_JOBS_WAITING 2
#define KLOG_JOBS_RUNNING 3
#define KLOG_JOBS_DELAYED 4
#define KLOG_JOBS_DEAD 5
KLOG_NODISCARD
klog_status klog_store_retry_jobs(klog_store store, const char *topic, size_t topic_len, const klog_job_filter *filter, const klog_call *call, uint64_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_discard_jobs(klog_store store, const char *topic, size_t topic_len, const klog_job_filter *filter, const klog_call *call, uint64_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_requeue(klog_store store, const char *topic, size_t topic_len, const char *group, size_t group_len, const klog_call *call, uint64_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_pause_group(klog_store store, const char *topic, size_t topic_len, const char *group, size_t group_len, uint32_t paused, const klog_call *call, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_rename_group(klog_store store, const char *topic, size_t topic_len, const char *group, size_t group_len, const char *name, size_t name_len, const klog_call *call, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_delete_group(klog_store store, const char *topic, size_t topic_len, const char *group, size_t group_len, const klog_call *call, klog_error *err);
#define KLOG_CALL_NOTIFY 1
#define KLOG_CALL_IN_HANDLER 2
#define KLOG_CALL_READ_AHEAD 4
#define KLOG_CALL_REVERSE 8
#define KLOG_CALL_FOR_JOB 16
KLOG_NODISCARD
klog_status klog_store_fd(klog_store store, int32_t *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_events(klog_store store, const klog_call *call, char *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_end_wait(klog_store store, uint64_t wait_id, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_status(klog_store store, const klog_call *call, char *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_metrics(klog_store store, const klog_call *call, char *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_backup(klog_store store, const char *target, size_t target_len, uint32_t flags, const klog_call *call, klog_error *err);
#define KLOG_BACKUP_OVERWRITE 1
#define KLOG_BACKUP_PRUNE 2
KLOG_NODISCARD
klog_status klog_store_verify(klog_store store, const klog_call *call, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_end_offsets(klog_store store, const char *topic, size_t topic_len, const klog_call *call, klog_position *buf, size_t cap, size_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_delete_topic(klog_store store, const char *topic, size_t topic_len, const klog_call *call, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_send_packed(klog_store store, const char *topic, size_t topic_len, const void *buf, size_t len, const klog_call *call, klog_position *positions, klog_error *err);
KLOG_NODISCARD
klog_status klog_subscription_receive_packed(klog_subscription subscription, const klog_call *call, klog_delivery *out, size_t max, void *buf, size_t cap, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_get_packed(klog_store store, const char *topic, size_t topic_len, const void *key, size_t key_len, const klog_call *call, klog_delivery *out, void *buf, size_t cap, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_scan_packed(klog_store store, const char *topic, size_t topic_len, const klog_key_range *range, const klog_call *call, klog_delivery *out, size_t max, void *buf, size_t cap, uint32_t *more, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_read_key_packed(klog_store store, const char *topic, size_t topic_len, const void *key, size_t key_len, int64_t start, const klog_call *call, klog_delivery *out, size_t max, void *buf, size_t cap, uint32_t *more, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_wait_for_key_packed(klog_store store, const char *topic, size_t topic_len, const void *key, size_t key_len, int64_t after, uint64_t wait_id, const klog_call *call, klog_delivery *out, void *buf, size_t cap, klog_error *err);
KLOG_NODISCARD
klog_status klog_subscription_ack_and_receive_packed(klog_subscription subscription, const klog_delivery *deliveries, size_t count, klog_delivery *out, void *buf, size_t cap, size_t *received, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_send_later_packed(klog_store store, const char *topic, size_t topic_len, const void *buf, size_t len, const klog_when *when, const klog_call *call, uint32_t *replaced, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_get_packed(klog_txn txn, const char *topic, size_t topic_len, const void *key, size_t key_len, const klog_call *call, klog_delivery *out, void *buf, size_t cap, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_read_key_packed(klog_txn txn, const char *topic, size_t topic_len, const void *key, size_t key_len, int64_t start, const klog_call *call, klog_delivery *out, size_t max, void *buf, size_t cap, uint32_t *more, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_send_packed(klog_txn txn, const char *topic, size_t topic_len, const void *buf, size_t len, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_send_later_packed(klog_txn txn, const char *topic, size_t topic_len, const void *buf, size_t len, const klog_when *when, const klog_call *call, uint32_t *replaced, klog_error *err);
KLOG_NODISCARD
klog_status klog_store_send_unique_packed(klog_store store, const char *topic, size_t topic_len, const void *buf, size_t len, const klog_call *call, uint32_t *stored, klog_error *err);
KLOG_NODISCARD
klog_status klog_txn_send_unique_packed(klog_txn txn, const char *topic, size_t topic_len, const void *buf, size_t len, klog_error *err);
#define KLOG_CONFIG_BROKER 0
#define KLOG_CONFIG_TOPIC 1
KLOG_NODISCARD
klog_status klog_config_create(uint32_t kind, klog_config *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_config_set(klog_config config, const char *key, size_t key_len, const char *value, size_t value_len, klog_error *err);
KLOG_NODISCARD
klog_status klog_config_set_topic(klog_config config, const char *topic_name, size_t topic_len, const char *key, size_t key_len, const char *value, size_t value_len, klog_error *err);
KLOG_NODISCARD
klog_status klog_config_load(klog_config config, const char *properties, size_t len, klog_error *err);
KLOG_NODISCARD
klog_status klog_config_get(klog_config config, const char *key, size_t key_len, char *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_config_describe(uint32_t index, char *buf, size_t cap, size_t *needed, klog_error *err);
klog_status klog_config_close(klog_config config);
KLOG_NODISCARD
klog_status klog_manager_set_config(klog_manager manager, klog_config changes, klog_error *err);
KLOG_NODISCARD
klog_status klog_log_set_config(klog_log log, klog_config overrides, klog_error *err);
KLOG_NODISCARD
klog_status klog_log_alter_config(klog_log log, klog_config set, const char *delete_keys, size_t delete_keys_len, klog_error *err);
KLOG_NODISCARD
klog_status klog_log_describe_config(klog_log log, char *buf, size_t cap, size_t *needed, klog_error *err);
typedef struct {
    klog_log log;
    const klog_record *records;
    uint64_t count;
    int64_t first_offset;
    int64_t last_offset;
    int64_t log_append_time_ms;
    klog_status status;
    int32_t kafka_code;
    uint64_t reserved;
} klog_append_item;
KLOG_NODISCARD
klog_status klog_append_packed(klog_log log, const void *packed, size_t len, const klog_append_options *opts, klog_append_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_append_batches(klog_log log, const void *batches, size_t len, const klog_append_options *opts, klog_append_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_append_one(klog_log log, const void *key, size_t key_len, const void *value, size_t value_len, int64_t timestamp_ms, int64_t *offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_append_marker(klog_log log, int64_t producer_id, int32_t producer_epoch, uint32_t commit, int32_t coordinator_epoch, klog_append_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_append_marker_with(klog_log log, int64_t producer_id, int32_t producer_epoch, uint32_t commit, int32_t coordinator_epoch, const klog_append_options *opts, klog_append_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_append_many(klog_manager manager, klog_append_item *items, size_t count, const klog_append_options *opts, klog_error *err);
typedef struct {
    klog_log log;
    const void *packed;
    uint64_t len;
    int64_t first_offset;
    int64_t last_offset;
    int64_t log_append_time_ms;
    klog_status status;
    int32_t kafka_code;
    uint64_t reserved;
} klog_packed_item;
KLOG_NODISCARD
klog_status klog_append_many_packed(klog_manager manager, klog_packed_item *items, size_t count, const klog_append_options *opts, klog_error *err);
KLOG_NODISCARD
klog_status klog_partition_for_key(const void *key, size_t key_len, int32_t partitions, int32_t *out, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    const klog_append_options *append;
    uint64_t batch_bytes;
    uint64_t queue_bytes;
    int64_t linger_us;
    uint64_t reserved[6];
} klog_appender_options;
typedef struct {
    uint64_t id;
} klog_appender;
KLOG_NODISCARD
klog_status klog_appender_open(klog_log log, const klog_appender_options *opts, klog_appender *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_appender_add(klog_appender appender, const klog_record *records, size_t count, int64_t timeout_ms, uint64_t *ticket, klog_error *err);
KLOG_NODISCARD
klog_status klog_appender_add_packed(klog_appender appender, const void *packed, size_t len, int64_t timeout_ms, uint64_t *ticket, klog_error *err);
KLOG_NODISCARD
klog_status klog_appender_wait(klog_appender appender, uint64_t ticket, int64_t timeout_ms, klog_cancel cancel, klog_append_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_appender_flush(klog_appender appender, int64_t timeout_ms, klog_error *err);
klog_status klog_appender_close(klog_appender appender, uint32_t flags, klog_error *err);
#define KLOG_CLOSE_DISCARD 2
#define KLOG_CLOSE_KEEP_RESULTS 4
typedef struct {
    uint64_t id;
} klog_write_batch;
KLOG_NODISCARD
klog_status klog_write_batch_open(klog_manager manager, klog_write_batch *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_write_batch_append(klog_write_batch batch, klog_log log, const klog_record *records, size_t count, klog_error *err);
KLOG_NODISCARD
klog_status klog_write_batch_append_packed(klog_write_batch batch, klog_log log, const void *packed, size_t len, klog_error *err);
KLOG_NODISCARD
klog_status klog_write_batch_commit_offset(klog_write_batch batch, klog_log log, const char *group, size_t group_len, int64_t offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_write_batch_expect_end(klog_write_batch batch, klog_log log, int64_t offset, klog_error *err);
typedef struct {
    uint64_t id;
} klog_table;
KLOG_NODISCARD
klog_status klog_write_batch_expect_key(klog_write_batch batch, klog_table table, klog_log log, const void *key, size_t key_len, int64_t expected_offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_write_batch_result(klog_write_batch batch, size_t item, klog_append_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_write_batch_clear(klog_write_batch batch, klog_error *err);
klog_status klog_write_batch_close(klog_write_batch batch);
KLOG_NODISCARD
klog_status klog_write(klog_write_batch batch, int64_t *failed_item, klog_error *err);
typedef struct {
    uint64_t id;
} klog_cursor;
KLOG_NODISCARD
klog_status klog_cursor_open(klog_log log, int64_t start_offset, const klog_read_options *opts, klog_cursor *out, klog_error *err);
#define KLOG_OFFSET_EARLIEST -101
#define KLOG_OFFSET_LATEST -102
#define KLOG_OFFSET_LAST -103
#define KLOG_RESET_EARLIEST 0
#define KLOG_RESET_LATEST 1
#define KLOG_RESET_ERROR 2
#define KLOG_RECORD_HAS_TIMESTAMP 1
#define KLOG_RECORD_CONTROL 2
#define KLOG_RECORD_TRANSACTIONAL 4
#define KLOG_RECORD_LOG_APPEND_TIME 8
KLOG_NODISCARD
klog_status klog_cursor_next(klog_cursor cursor, klog_record *records, size_t cap, klog_read_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_cursor_next_packed(klog_cursor cursor, void *buf, size_t cap, klog_read_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_cursor_seek(klog_cursor cursor, int64_t offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_cursor_seek_tail(klog_cursor cursor, uint64_t count, klog_error *err);
KLOG_NODISCARD
klog_status klog_cursor_position(klog_cursor cursor, int64_t *offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_cursor_skipped(klog_cursor cursor, uint64_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_cursor_get(klog_cursor cursor, int64_t offset, klog_record *record, klog_error *err);
klog_status klog_cursor_close(klog_cursor cursor);
KLOG_NODISCARD
klog_status klog_cursor_resume(klog_log log, const char *group, size_t group_len, uint32_t reset, const klog_read_options *opts, klog_cursor *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_get(klog_log log, int64_t offset, uint32_t isolation, void *buf, size_t cap, klog_record *record, size_t *needed, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    const void *data;
    uint64_t len;
    int64_t first_offset;
    int64_t next_offset;
    int64_t segment_base_offset;
    uint64_t position;
    int32_t fd;
    uint32_t reserved0;
    uint64_t reserved[3];
} klog_view_info;
typedef struct {
    uint64_t id;
} klog_view;
KLOG_NODISCARD
klog_status klog_view_open(klog_log log, int64_t start_offset, const klog_read_options *opts, klog_view *out, klog_view_info *info, klog_error *err);
klog_status klog_view_close(klog_view view);
KLOG_NODISCARD
klog_status klog_group_commit(klog_log log, const char *group, size_t group_len, int64_t offset, uint32_t durability, klog_error *err);
KLOG_NODISCARD
klog_status klog_group_fetch(klog_log log, const char *group, size_t group_len, int64_t *offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_group_delete(klog_log log, const char *group, size_t group_len, klog_error *err);
KLOG_NODISCARD
klog_status klog_group_list(klog_manager manager, char *buf, size_t cap, size_t *needed, klog_error *err);
#define KLOG_ALL_PARTITIONS -1
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint64_t max_bytes;
    klog_cancel cancel;
    uint64_t reserved[5];
} klog_table_options;
KLOG_NODISCARD
klog_status klog_table_open(klog_manager manager, const char *topic_name, size_t topic_len, int32_t partition, const klog_table_options *opts, klog_table *out, klog_error *err);
typedef struct {
    uint32_t struct_size;
    int32_t partition;
    uint64_t bytes_needed;
    uint64_t reserved[4];
} klog_table_result;
KLOG_NODISCARD
klog_status klog_table_get(klog_table table, const void *key, size_t key_len, void *buf, size_t cap, klog_record *record, klog_table_result *out, klog_error *err);
#define KLOG_KEY_ABSENT -1
KLOG_NODISCARD
klog_status klog_table_count(klog_table table, uint64_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_table_append_if(klog_table table, klog_log log, const void *key, size_t key_len, int64_t expected_offset, const klog_record *records, size_t count, const klog_append_options *opts, klog_append_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_table_append_if_packed(klog_table table, klog_log log, const void *key, size_t key_len, int64_t expected_offset, const void *packed, size_t len, const klog_append_options *opts, klog_append_result *out, klog_error *err);
klog_status klog_table_close(klog_table table);
typedef struct {
    uint64_t id;
} klog_table_cursor;
KLOG_NODISCARD
klog_status klog_table_cursor_open(klog_table table, klog_table_cursor *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_table_cursor_next(klog_table_cursor cursor, void *buf, size_t cap, klog_record *record, klog_table_result *out, klog_error *err);
klog_status klog_table_cursor_close(klog_table_cursor cursor);
#define KLOG_WAIT_LOG_END 0
#define KLOG_WAIT_HIGH_WATERMARK 1
#define KLOG_WAIT_LAST_STABLE 2
#define KLOG_WAIT_DURABLE 3
#define KLOG_WAIT_SPACE 4
typedef struct {
    uint32_t struct_size;
    uint32_t kind;
    int64_t offset;
    uint64_t min_bytes;
    int64_t timeout_ms;
    klog_cancel cancel;
    uint64_t reserved[2];
} klog_wait_options;
KLOG_NODISCARD
klog_status klog_wait(klog_log log, const klog_wait_options *opts, int64_t *offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_wait_for_space(klog_log log, uint64_t bytes, int64_t timeout_ms, klog_cancel cancel, klog_error *err);
typedef struct {
    uint64_t id;
} klog_waiter;
KLOG_NODISCARD
klog_status klog_waiter_open(klog_manager manager, klog_waiter *out, int *fd, klog_error *err);
KLOG_NODISCARD
klog_status klog_waiter_arm(klog_waiter waiter, klog_log log, const klog_wait_options *opts, uint64_t user_data, klog_error *err);
typedef struct {
    klog_log log;
    uint64_t user_data;
    int64_t offset;
    uint32_t kind;
    klog_status status;
} klog_ready;
KLOG_NODISCARD
klog_status klog_waiter_poll(klog_waiter waiter, klog_ready *buf, size_t cap, size_t *count, int64_t timeout_ms, klog_error *err);
klog_status klog_waiter_close(klog_waiter waiter);
KLOG_NODISCARD
klog_status klog_log_end_offset(klog_log log, int64_t *out);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    int32_t partition;
    int32_t latest_epoch;
    uint8_t topic_id[16];
    int64_t log_start_offset;
    int64_t high_watermark;
    int64_t last_stable_offset;
    int64_t log_end_offset;
    int64_t recovery_point;
    int64_t first_dirty_offset;
    uint64_t segments;
    uint64_t bytes;
    uint64_t producers;
    uint64_t reserved[8];
} klog_log_info;
KLOG_NODISCARD
klog_status klog_log_get_info(klog_log log, klog_log_info *out, klog_error *err);
typedef struct {
    int64_t base_offset;
    int64_t end_offset;
    uint64_t bytes;
    int64_t max_timestamp_ms;
    const char *path;
    uint64_t path_len;
    uint32_t is_active;
    uint32_t reserved0;
    uint64_t reserved[2];
} klog_segment;
KLOG_NODISCARD
klog_status klog_segments(klog_log log, klog_segment *buf, size_t cap, size_t *count, size_t *needed, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    int64_t timestamp_ms;
    int64_t offset;
    int32_t leader_epoch;
    uint32_t reserved0;
} klog_timestamp_offset;
KLOG_NODISCARD
klog_status klog_offset_for_timestamp(klog_log log, int64_t timestamp_ms, klog_timestamp_offset *out, klog_error *err);
typedef struct {
    uint32_t struct_size;
    int32_t leader_epoch;
    int64_t end_offset;
} klog_epoch_offset;
KLOG_NODISCARD
klog_status klog_offset_for_epoch(klog_log log, int32_t epoch, klog_epoch_offset *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_epoch_assign(klog_log log, int32_t epoch, int64_t start_offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_high_watermark_set(klog_log log, int64_t hw, int64_t *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_high_watermark_raise(klog_log log, int64_t hw, int64_t *out, klog_error *err);
typedef struct {
    uint32_t struct_size;
    int32_t producer_epoch;
    int32_t last_sequence;
    int32_t coordinator_epoch;
    int64_t last_offset;
    int64_t last_timestamp_ms;
    int64_t txn_first_offset;
    uint64_t reserved[3];
} klog_producer_state;
KLOG_NODISCARD
klog_status klog_producer_get(klog_log log, int64_t producer_id, klog_producer_state *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_producers(klog_log log, char *buf, size_t cap, size_t *needed, klog_error *err);
typedef struct {
    int64_t producer_id;
    int64_t first_offset;
    int64_t last_offset;
    int64_t last_stable_offset;
} klog_aborted_txn;
KLOG_NODISCARD
klog_status klog_aborted_txns(klog_log log, int64_t from, int64_t upto, klog_aborted_txn *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_delete_records(klog_log log, int64_t before_offset, int64_t *log_start_offset, klog_error *err);
KLOG_NODISCARD
klog_status klog_truncate_to(klog_log log, int64_t offset, uint32_t *truncated, klog_error *err);
KLOG_NODISCARD
klog_status klog_truncate_exactly(klog_log log, int64_t offset, uint32_t *truncated, klog_error *err);
KLOG_NODISCARD
klog_status klog_truncate_fully(klog_log log, int64_t new_offset, int64_t log_start_offset, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint64_t segments_deleted;
    uint64_t bytes_deleted;
    int64_t log_start_offset;
    uint64_t reserved[4];
} klog_retain_result;
KLOG_NODISCARD
klog_status klog_retain(klog_manager manager, klog_log only, uint32_t flags, klog_retain_result *out, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t tasks_run;
    int64_t next_due_ms;
    uint64_t reserved[2];
} klog_tick_result;
KLOG_NODISCARD
klog_status klog_tick(klog_manager manager, int64_t now_ms, int64_t budget_us, klog_tick_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_roll(klog_log log, int64_t *new_base_offset, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint32_t phase;
    uint32_t reserved0;
    uint64_t bytes_done;
    uint64_t bytes_total;
    int64_t first_dirty_offset;
    int64_t end_offset;
    int64_t started_ms;
    uint64_t reserved[3];
} klog_clean_progress;
KLOG_NODISCARD
klog_status klog_clean_get_progress(klog_log log, klog_clean_progress *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_clean_pause(klog_log log, klog_error *err);
KLOG_NODISCARD
klog_status klog_clean_resume(klog_log log, klog_error *err);
KLOG_NODISCARD
klog_status klog_clean_await(klog_log log, int64_t offset, int64_t timeout_ms, klog_cancel cancel, klog_error *err);
#define KLOG_CLEAN_PHASE_IDLE 0
#define KLOG_CLEAN_PHASE_MAP 1
#define KLOG_CLEAN_PHASE_COPY 2
#define KLOG_CLEAN_PHASE_SWAP 3
KLOG_NODISCARD
klog_status klog_log_delete(klog_log log, uint32_t flags, klog_error *err);
KLOG_NODISCARD
klog_status klog_manager_refresh(klog_manager manager, klog_log only, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint64_t logs;
    uint64_t segments_recovered;
    uint64_t bytes_truncated;
    uint64_t indexes_rebuilt;
    uint32_t dirs_online;
    uint32_t dirs_offline;
    uint64_t open_handles;
    uint64_t pinned_bytes;
    uint64_t reserved[8];
} klog_manager_info;
KLOG_NODISCARD
klog_status klog_manager_get_info(klog_manager manager, klog_manager_info *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_manager_report(klog_manager manager, char *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_manager_list(klog_manager manager, char *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_manager_dir_info(klog_manager manager, uint32_t index, char *buf, size_t cap, size_t *needed, klog_status *state, klog_error *err);
KLOG_NODISCARD
klog_status klog_manager_dir_id(klog_manager manager, uint32_t index, uint8_t *id, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint64_t logs_total;
    uint64_t logs_left;
    uint64_t segments_left;
    uint64_t bytes_total;
    uint64_t bytes_done;
    uint64_t reserved[4];
} klog_open_progress;
KLOG_NODISCARD
klog_status klog_manager_open_progress(const char *dir, size_t dir_len, klog_open_progress *out, char *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_flush_all(klog_manager manager, uint32_t flags, klog_error *err);
KLOG_NODISCARD
klog_status klog_checkpoint(klog_manager manager, uint32_t which, klog_error *err);
#define KLOG_CHECKPOINT_RECOVERY_POINT 1
#define KLOG_CHECKPOINT_LOG_START 2
KLOG_NODISCARD
klog_status klog_meta_create(klog_manager manager, uint32_t dir, const char *cluster_id, size_t cluster_id_len, int32_t node_id, const uint8_t *directory_id, klog_error *err);
KLOG_NODISCARD
klog_status klog_log_retry(klog_manager manager, const char *topic_name, size_t topic_len, int32_t partition, klog_error *err);
KLOG_NODISCARD
klog_status klog_log_move(klog_log log, uint32_t to_dir, int64_t timeout_ms, klog_cancel cancel, klog_error *err);
KLOG_NODISCARD
klog_status klog_log_promote(klog_manager manager, const char *topic_name, size_t topic_len, int32_t partition, klog_error *err);
KLOG_NODISCARD
klog_status klog_manager_resolve(klog_manager manager, const char *topic_name, size_t topic_len, int32_t partition, uint32_t drop_dir, klog_error *err);
typedef struct {
    uint64_t id;
} klog_job;
KLOG_NODISCARD
klog_status klog_verify_start(const char *dir, size_t dir_len, klog_job *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_backup_start(const char *dir, size_t dir_len, const char *target, size_t target_len, klog_job *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_backup_start_with(const char *dir, size_t dir_len, const char *target, size_t target_len, uint32_t flags, klog_job *out, klog_error *err);
typedef struct {
    uint32_t struct_size;
    uint32_t flags;
    uint64_t bytes_total;
    uint64_t bytes_read;
    uint64_t bytes_written;
    uint64_t reserved[4];
} klog_job_progress;
KLOG_NODISCARD
klog_status klog_job_wait(klog_job job, int64_t timeout_ms, klog_job_progress *progress, klog_error *err);
KLOG_NODISCARD
klog_status klog_job_report(klog_job job, char *buf, size_t cap, size_t *needed, klog_error *err);
klog_status klog_job_close(klog_job job);
typedef struct {
    uint32_t struct_size;
    uint32_t type;
    const char *name;
    const char *unit;
    const char *help;
} klog_metric;
KLOG_NODISCARD
klog_status klog_metric_describe(uint32_t index, klog_metric *out, klog_error *err);
#define KLOG_METRIC_GAUGE 0
#define KLOG_METRIC_COUNTER 1
#define KLOG_METRIC_TIMER_COUNT 2
#define KLOG_METRIC_TIMER_SUM 3
KLOG_NODISCARD
klog_status klog_metrics_read(klog_manager manager, klog_log only, uint64_t *values, size_t cap, size_t *count, klog_error *err);
KLOG_NODISCARD
klog_status klog_metrics_list(klog_manager manager, klog_log only, char *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_metrics_text(klog_manager manager, uint32_t format, char *buf, size_t cap, size_t *needed, klog_error *err);
#define KLOG_METRICS_OPENMETRICS 0
typedef struct {
    uint64_t id;
} klog_events;
KLOG_NODISCARD
klog_status klog_events_open(klog_manager manager, uint64_t mask, size_t capacity, klog_events *out, int *fd, klog_error *err);
KLOG_NODISCARD
klog_status klog_events_poll(klog_events events, void *buf, size_t cap, size_t *count, int64_t timeout_ms, klog_cancel cancel, klog_error *err);
klog_status klog_events_close(klog_events events);
#define KLOG_EVENT_LOST 1
#define KLOG_EVENT_RECOVERED 2
#define KLOG_EVENT_REPAIRED 4
#define KLOG_EVENT_IGNORED 8
#define KLOG_EVENT_CONFIG 16
#define KLOG_EVENT_LOAD_FAILED 32
#define KLOG_EVENT_DIR_OFFLINE 64
#define KLOG_EVENT_LOG_CREATED 128
#define KLOG_EVENT_LOG_DELETED 256
#define KLOG_EVENT_ROLLED 512
#define KLOG_EVENT_SEGMENTS_DELETED 1024
#define KLOG_EVENT_TRUNCATED 2048
#define KLOG_EVENT_CLEANED 4096
#define KLOG_EVENT_MOVED 8192
#define KLOG_EVENT_TASK_FAILED 16384
KLOG_NODISCARD
klog_status klog_decode(const void *batches, size_t len, uint32_t flags, klog_record *records, size_t cap, void *buf, size_t buf_cap, klog_read_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_decode_packed(const void *batches, size_t len, uint32_t flags, void *buf, size_t cap, klog_read_result *out, klog_error *err);
KLOG_NODISCARD
klog_status klog_encode(const klog_record *records, size_t count, const klog_append_options *opts, int64_t base_offset, void *buf, size_t cap, size_t *needed, klog_error *err);
KLOG_NODISCARD
klog_status klog_encode_packed(const void *packed, size_t len, const klog_append_options *opts, int64_t base_offset, void *buf, size_t cap, size_t *needed, klog_error *err);
uint32_t klog_version_number(void);
const char *klog_version_string(void);
uint64_t klog_features(void);
#define KLOG_FEATURE_GZIP 1
#define KLOG_FEATURE_SNAPPY 2
#define KLOG_FEATURE_LZ4 4
#define KLOG_FEATURE_ZSTD 8
#define KLOG_FEATURE_MMAP 16
KLOG_NODISCARD
klog_status klog_abi_check(uint32_t abi, uint64_t layout_hash_of_header, klog_error *err);
#define KLOG_ABI 0
#define KLOG_LAYOUT_HASH 8261190019004695908
const char *klog_status_name(klog_status status);
const char *klog_kafka_error_name(int32_t kafka_code);
#define KLOG_ERR_NULL_ARGUMENT 1
#define KLOG_ERR_INVALID_ARGUMENT 2
#define KLOG_ERR_STRUCT_SIZE 3
#define KLOG_ERR_ABI 4
#define KLOG_ERR_UNSUPPORTED 5
#define KLOG_ERR_NULL_HANDLE 10
#define KLOG_ERR_WRONG_KIND 11
#define KLOG_ERR_STALE_HANDLE 12
#define KLOG_ERR_FORKED 13
#define KLOG_ERR_CLOSED 14
#define KLOG_ERR_BUSY 15
#define KLOG_ERR_REENTRANT 16
#define KLOG_ERR_READ_ONLY 17
#define KLOG_ERR_TIMED_OUT 20
#define KLOG_ERR_CANCELLED 21
#define KLOG_ERR_WOULD_BLOCK 22
#define KLOG_ERR_QUEUE_FULL 23
#define KLOG_ERR_END 24
#define KLOG_ERR_BUFFER_TOO_SMALL 25
#define KLOG_ERR_OFFSET_OUT_OF_RANGE 30
#define KLOG_ERR_CORRUPT_MESSAGE 31
#define KLOG_ERR_INVALID_RECORD 32
#define KLOG_ERR_INVALID_TIMESTAMP 33
#define KLOG_ERR_MESSAGE_TOO_LARGE 34
#define KLOG_ERR_RECORD_LIST_TOO_LARGE 35
#define KLOG_ERR_TOO_LARGE 36
#define KLOG_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT 37
#define KLOG_ERR_UNSUPPORTED_COMPRESSION_TYPE 38
#define KLOG_ERR_OFFSETS_OUT_OF_ORDER 39
#define KLOG_ERR_UNEXPECTED_APPEND_OFFSET 40
#define KLOG_ERR_SEGMENT_OVERFLOW 41
#define KLOG_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER 42
#define KLOG_ERR_DUPLICATE_SEQUENCE_NUMBER 43
#define KLOG_ERR_INVALID_PRODUCER_EPOCH 44
#define KLOG_ERR_PRODUCER_FENCED 45
#define KLOG_ERR_UNKNOWN_PRODUCER_ID 46
#define KLOG_ERR_INVALID_TXN_STATE 47
#define KLOG_ERR_TRANSACTION_COORDINATOR_FENCED 48
#define KLOG_ERR_LOG_END_MISMATCH 49
#define KLOG_ERR_FENCED_LEADER_EPOCH 50
#define KLOG_ERR_UNKNOWN_LEADER_EPOCH 51
#define KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION 52
#define KLOG_ERR_INVALID_TOPIC_EXCEPTION 53
#define KLOG_ERR_INVALID_PARTITIONS 54
#define KLOG_ERR_INCONSISTENT_TOPIC_ID 55
#define KLOG_ERR_INVALID_CONFIG 56
#define KLOG_ERR_UNKNOWN_CONFIG 57
#define KLOG_ERR_DUPLICATE_LOG 58
#define KLOG_ERR_OFFSET_MOVED_TO_TIERED_STORAGE 59
#define KLOG_ERR_KAFKA_STORAGE_ERROR 60
#define KLOG_ERR_NO_SPACE 61
#define KLOG_ERR_DIR_OFFLINE 62
#define KLOG_ERR_DIR_LOCKED 63
#define KLOG_ERR_LOG_DIR_NOT_FOUND 64
#define KLOG_ERR_NO_FILES 65
#define KLOG_ERR_CORRUPT_INDEX 66
#define KLOG_ERR_CORRUPT_STATE 67
#define KLOG_ERR_LOG_FULL 68
#define KLOG_ERR_KEY_MISMATCH 69
#define KLOG_ERR_CLEAN_ABORTED 70
#define KLOG_ERR_CLEAN_PAUSED 71
#define KLOG_ERR_OUTCOME_UNKNOWN 72
#define KLOG_ERR_NOT_HELD 73
#define KLOG_ERR_NO_MEMORY 80
#define KLOG_ERR_LIMIT 81
#define KLOG_ERR_PANIC 90
#define KLOG_ERR_POISONED 91
#define KLOG_ERR_BUG 92
#define KLOG_ERRF_RETRIABLE 1
#define KLOG_ERRF_FATAL 2
#define KLOG_ERRF_DIR_OFFLINE 4
#define KLOG_ERRF_CALLER_BUG 8
#define KLOG_ERRF_MESSAGE_CUT 16
#define KLOG_ERRF_PATH_CUT 32
#define KLOG_ERRF_LOG_TRUNCATED 64
#ifdef __cplusplus
}
#endif
#endif
