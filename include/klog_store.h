/*
 * klog_store.h: durable queues, event histories and tables on klog's log.
 *
 * A send is durable when it returns, and several processes may share the directory. docs/using/store.md introduces the store.
 * klog.h includes this file, and has the conventions of all calls, the statuses and the shared types.
 *
 * This file is generated from src/ffi by `make header`. Do not edit it.
 *
 * CONTENTS
 *
 *  1. Open, send, receive, acknowledge
 *  2. Keys and tables
 *  3. Transactions
 *  4. Unique jobs
 *  5. Scheduled sends
 *  6. Jobs and groups
 *  7. Event loops and warnings
 *  8. Status, backup and topics
 *  9. For a binding: packed records
 */

#ifndef KLOG_STORE_H
#define KLOG_STORE_H

#include "klog.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ==============================================================================================================
 * 1. Open, send, receive, acknowledge
 * ============================================================================================================== */

/**
 * Options of a store. Every field except struct_size defaults to zero.
 */
typedef struct {
    /**
     * sizeof(klog_store_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_STORE_ bits.
     */
    uint32_t flags;
    /**
     * The size limit, at least 1 MiB. It is stored: 0 keeps the stored one, and -1 removes it.
     */
    int64_t max_bytes;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_store_options;

/**
 * How long a call of a store waits for records or space. A null pointer means no limit.
 *
 * If another process owns the store, a call waits for its answer up to 2 seconds beyond a positive timeout or a cancellation, and
 * at most 30 seconds. It then fails with KLOG_ERR_TIMED_OUT or KLOG_ERR_CANCELLED, and a write with KLOG_ERR_OUTCOME_UNKNOWN.
 * Without a timeout, the calls of a subscription and a commit that acknowledges wait on, with a warning, until the subscription is
 * closed or the token of its latest receive is fired. They also wait while the store recovers from an I/O error.
 */
typedef struct {
    /**
     * 0: do not wait. -1: no limit.
     */
    int64_t timeout_ms;
    /**
     * A token that ends the call, or the null handle.
     */
    klog_cancel cancel;
    /**
     * KLOG_CALL_ bits.
     */
    uint32_t flags;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved;
} klog_call;

/**
 * Handle of a store.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_store;

/**
 * Opens the store in dir, which is created and recovered as necessary. Several processes may open it at once. The call
 * waits while the command has the directory, and returns KLOG_ERR_DIR_LOCKED if a manager or an exclusive store has it.
 * A broker's directory opens read-only.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). dir and out are required; opts, call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_open(const char *dir,
                            size_t dir_len,
                            const klog_store_options *opts,
                            const klog_call *call,
                            klog_store *out,
                            klog_error *err);

/**
 * Store: only read. It never becomes the owner, has no groups, and also sees records that are not synced yet.
 */
#define KLOG_STORE_READ_ONLY 1

/**
 * Store: this handle's sends return before they are synced, which follows within 100 ms, and it receives such records.
 */
#define KLOG_STORE_DEFER_SYNC 2

/**
 * Store: other processes cannot open it, and get KLOG_ERR_DIR_LOCKED.
 */
#define KLOG_STORE_EXCLUSIVE 4

/**
 * Store: whenever this handle recovers the files, it drops corrupt ranges instead of failing their topic.
 */
#define KLOG_STORE_SALVAGE 8

/**
 * Store: enable klog_store_events, which then gets the warnings in place of standard error.
 */
#define KLOG_STORE_EVENTS 16

/**
 * What a declaration states about a topic. A zero field keeps what is stored.
 */
typedef struct {
    /**
     * sizeof(klog_topic_options).
     */
    uint32_t struct_size;
    /**
     * The number of partitions, which cannot change. A new topic has 1 by default.
     */
    uint32_t partitions;
    /**
     * The size limit of all its partitions together, or -1 for none.
     */
    int64_t max_bytes;
    /**
     * The age at which records are deleted, read or not, or -1 for none.
     */
    int64_t max_age_ms;
    /**
     * Groups that will subscribe later, separated by commas. NUL-terminated; may be null.
     */
    const char *groups;
    /**
     * Lines of KEY=VALUE with the Kafka keys compression.type, compression.*.level, max.message.bytes and delete.retention.ms.
     * NUL-terminated; may be null.
     */
    const char *config;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_topic_options;

/**
 * Creates a topic of a KLOG_TOPIC_ kind, or changes what opts states. Call it at each start. Another kind or partition
 * count than the stored one is KLOG_ERR_INVALID_CONFIG. With KLOG_TOPIC_EXISTING the topic must exist, and may have any
 * kind or none.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic is required; opts, call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_declare(klog_store store,
                               const char *topic,
                               size_t topic_len,
                               uint32_t kind,
                               const klog_topic_options *opts,
                               const klog_call *call,
                               klog_error *err);

/**
 * Topic: whatever kind it has.
 */
#define KLOG_TOPIC_EXISTING 0

/**
 * Topic: keeps a record until every group has acknowledged it.
 */
#define KLOG_TOPIC_QUEUE 1

/**
 * Topic: deletes its oldest records when space is needed. It or the store needs a size limit.
 */
#define KLOG_TOPIC_RING 2

/**
 * Topic: keeps every record.
 */
#define KLOG_TOPIC_HISTORY 3

/**
 * Topic: keeps the latest record of each key.
 */
#define KLOG_TOPIC_TABLE 4

/**
 * Where a record is stored.
 */
typedef struct {
    /**
     * Its offset.
     */
    int64_t offset;
    /**
     * Its partition.
     */
    int32_t partition;
    /**
     * Reserved; 0.
     */
    uint32_t reserved;
} klog_position;

/**
 * Stores all records or none, durably. Keys choose the partitions. In a table a null value deletes its key. positions
 * receives one entry for each record.
 *
 * The call waits while the store is full. It returns KLOG_ERR_LOG_FULL, or KLOG_ERR_NO_SPACE for a full disk, at the
 * timeout, and at once if no consumer or expiry can free space. After KLOG_ERR_OUTCOME_UNKNOWN the records may be
 * stored; after any other error they are not.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and records are required; call, positions and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_send(klog_store store,
                            const char *topic,
                            size_t topic_len,
                            const klog_record *records,
                            size_t count,
                            const klog_call *call,
                            klog_position *positions,
                            klog_error *err);

/**
 * One delivery of a record. It has no pointers, and can be copied and kept.
 */
typedef struct {
    /**
     * Opaque. It identifies the delivery to klog_store_ack.
     */
    uint64_t token[4];
    /**
     * How many records before this one were deleted unread, or skipped as corrupt.
     */
    uint64_t missed;
    /**
     * The record's partition.
     */
    int32_t partition;
    /**
     * The number of this attempt in a work queue, from 1. Otherwise 1.
     */
    uint32_t attempt;
} klog_delivery;

/**
 * A record that a store returns.
 */
typedef struct {
    /**
     * Its key, value, headers, offset and timestamp.
     */
    klog_record record;
    /**
     * Its partition, and what acknowledges it.
     */
    klog_delivery delivery;
} klog_message;

/**
 * Returns the latest record of a key in a table or a history. If the key is absent, out->record.value is null. The
 * pointers are valid until this thread's next klog_store_get or klog_txn_get returns.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, key and out are required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_get(klog_store store,
                           const char *topic,
                           size_t topic_len,
                           const void *key,
                           size_t key_len,
                           const klog_call *call,
                           klog_message *out,
                           klog_error *err);

/**
 * Options of a subscription. Every field except struct_size defaults to zero.
 */
typedef struct {
    /**
     * sizeof(klog_subscribe_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_SUBSCRIBE_ bits.
     */
    uint32_t flags;
    /**
     * Where a plain reader or a new group starts: a KLOG_START_ constant.
     */
    uint32_t start;
    /**
     * With KLOG_SUBSCRIBE_WORK, the attempts before a record becomes a dead letter. Default: 5.
     */
    uint32_t attempts;
    /**
     * The offset or the time for start.
     */
    int64_t start_at;
    /**
     * With KLOG_SUBSCRIBE_WORK, how long a worker may hold a record before the attempt counts as failed. Default: no limit.
     */
    int64_t time_limit_ms;
    /**
     * With KLOG_SUBSCRIBE_WORK, the delays after the first, second and later failed attempts. The last one repeats.
     */
    const int64_t *delays_ms;
    /**
     * The number of delays. With 0 they are 1 s, 10 s, 2 min and 15 min.
     */
    uint64_t delay_count;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_subscribe_options;

/**
 * Handle of a subscription to a topic of a store.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_subscription;

/**
 * Subscribes to a whole topic from the position of group, which is created if necessary. A group has one active member,
 * which receives each partition in order; the others wait until it leaves. With KLOG_SUBSCRIBE_WORK all members receive
 * records, and a group cannot be used both ways at once (KLOG_ERR_BUSY). An empty group gives a plain reader, which
 * acknowledges nothing.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, group and out are required; opts, call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_subscribe(klog_store store,
                                 const char *topic,
                                 size_t topic_len,
                                 const char *group,
                                 size_t group_len,
                                 const klog_subscribe_options *opts,
                                 const klog_call *call,
                                 klog_subscription *out,
                                 klog_error *err);

/**
 * Subscription: share the group with other workers, and answer each record. Records with one key run one at a time, in order.
 */
#define KLOG_SUBSCRIBE_WORK 1

/**
 * Subscription: return KLOG_ERR_END after the records that the topic has now. For work, once no record is unfinished.
 */
#define KLOG_SUBSCRIBE_STOP_AT_END 2

/**
 * Subscription: count corrupt records as missed, instead of failing at them.
 */
#define KLOG_SUBSCRIBE_SKIP_CORRUPT 4

/**
 * Start: at the oldest record.
 */
#define KLOG_START_EARLIEST 0

/**
 * Start: after the newest record.
 */
#define KLOG_START_LATEST 1

/**
 * Start: at an offset, in each partition.
 */
#define KLOG_START_OFFSET 2

/**
 * Start: at the first record with at least this timestamp.
 */
#define KLOG_START_TIME 3

/**
 * Waits for a record, and returns 1 to max of them. A subscription in order reads ahead, so max can be 1. Each record that
 * a worker receives starts an attempt.
 *
 * The pointers are valid until this thread's next klog_subscription_receive returns, or the thread ends. Those of a
 * worker also stay valid, for any thread, until the record is answered or klog_subscription_close is called. An answer is
 * an acknowledgement, a nack that ends this record's attempt, or the commit of a transaction that acknowledges it. One that
 * returns KLOG_ERR_NOT_HELD counts too, except for a commit with several acknowledgements. Beyond 256 MiB of
 * unanswered records, a subscription drops those that it has kept for longer than its time limit.
 *
 * Returns KLOG_ERR_TIMED_OUT without a record, and KLOG_ERR_END with KLOG_SUBSCRIBE_STOP_AT_END. count may be omitted if
 * max is 1.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). out is required; call, count and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_subscription_receive(klog_subscription subscription,
                                      const klog_call *call,
                                      klog_message *out,
                                      size_t max,
                                      size_t *count,
                                      klog_error *err);

/**
 * Acknowledges a record. In a subscription in order this covers the earlier records of its partition. It survives a
 * crash, is synced within 100 ms, and can be repeated. Returns KLOG_ERR_NOT_HELD if the record will be delivered again,
 * because its time limit has passed or its group was reset, and KLOG_ERR_CLOSED if its subscription is closed.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). delivery is required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_ack(klog_store store,
                           const klog_delivery *delivery,
                           const klog_call *call,
                           klog_error *err);

/**
 * Ends a worker's attempt without acknowledging the record. how is a KLOG_NACK_ constant. reason goes into the dead
 * letter, and may be empty. delay_ms is for KLOG_NACK_POSTPONE, and otherwise 0. Returns KLOG_ERR_NOT_HELD if the
 * attempt has already ended.
 *
 * After a write of the job has failed for lack of space, postpone it with a delay_ms of -1 and the error's text as the
 * reason. The store then chooses the delay, warns, and reports the group as blocked.
 *
 * A rejected job, or one without a further attempt, becomes a dead letter in the topic TOPIC.dead.GROUP. It has the
 * additional headers klog.topic, klog.partition, klog.offset, klog.attempts and klog.error.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). delivery and reason are required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_nack(klog_store store,
                            const klog_delivery *delivery,
                            uint32_t how,
                            int64_t delay_ms,
                            const char *reason,
                            size_t reason_len,
                            const klog_call *call,
                            klog_error *err);

/**
 * Nack: the attempt has failed. The record is delivered again after its delay, or becomes a dead letter after the last attempt.
 */
#define KLOG_NACK_RETRY 0

/**
 * Nack: the record becomes a dead letter now.
 */
#define KLOG_NACK_REJECT 1

/**
 * Nack: the record is delivered again after delay_ms, and the attempt does not count.
 */
#define KLOG_NACK_POSTPONE 2

/**
 * Nack: an exception has left the loop of the subscription that received the record. If that still holds exactly one record,
 * whichever it is, its attempt has failed. Otherwise nothing changes.
 */
#define KLOG_NACK_ABANDON 3

/**
 * Nack: as KLOG_NACK_RETRY, for a failure after the program has begun to stop. A last attempt then does not count, so the record
 * becomes no dead letter.
 */
#define KLOG_NACK_IN_SHUTDOWN 4

/**
 * Nack: the program has begun to stop, and the attempt continues. If it is the last, it no longer counts, so that its time limit
 * makes no dead letter.
 */
#define KLOG_NACK_SPARE 5

/**
 * Acknowledges count jobs of a worker, and receives up to as many, as far as they can start at once. That takes one request and
 * one write, which the threads of this subscription share. received gets their number; call klog_subscription_receive for
 * the rest. The pointers are valid as if that had returned them.
 *
 * It waits for the owner and fails as klog_store_ack_many does with a null call, and then receives nothing. Once the cancel
 * token of the subscription's latest receive is fired, it only acknowledges. deliveries may point into out.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). deliveries, out and received are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_subscription_ack_and_receive(klog_subscription subscription,
                                              const klog_delivery *deliveries,
                                              size_t count,
                                              klog_message *out,
                                              size_t *received,
                                              klog_error *err);

/**
 * Leaves the group. Records that are not acknowledged are delivered again, at no cost of an attempt. Waiting calls
 * return KLOG_ERR_CLOSED.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O).
 */
klog_status klog_subscription_close(klog_subscription subscription);

/**
 * Closes a store. Its subscriptions leave their groups, and waiting calls return KLOG_ERR_CLOSED. If other processes
 * have the store open, one of them takes over. The handle is closed even if the call fails. Handles of subscriptions and
 * transactions must still be closed.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
 */
klog_status klog_store_close(klog_store store,
                             klog_error *err);

/* ==============================================================================================================
 * 2. Keys and tables
 * ============================================================================================================== */

/**
 * Selects the keys that match every key here that is not null. Keys compare as unsigned bytes.
 */
typedef struct {
    /**
     * sizeof(klog_key_range).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * What the keys start with.
     */
    const void *prefix;
    /**
     * Its length.
     */
    uint64_t prefix_len;
    /**
     * The lowest key.
     */
    const void *start;
    /**
     * Its length.
     */
    uint64_t start_len;
    /**
     * The key before which the range ends.
     */
    const void *end;
    /**
     * Its length.
     */
    uint64_t end_len;
    /**
     * The key after which the range starts. It may point into the records of the previous scan.
     */
    const void *after;
    /**
     * Its length.
     */
    uint64_t after_len;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_key_range;

/**
 * Returns what klog_store_get would for the first max keys in a range, in the order of their bytes. count receives their
 * number, which is below max only at the end. To continue, set range->after to the last key. The pointers are valid until
 * this thread's next klog_store_scan, klog_store_read_key or klog_txn_read_key returns.
 *
 * With KLOG_CALL_REVERSE in call->flags, it starts at the highest key of the range, and continues below range->after.
 *
 * A scan holds up no writer. It returns once each key that exists throughout it, with a record that was its latest
 * meanwhile.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, out and count are required; range, call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_scan(klog_store store,
                            const char *topic,
                            size_t topic_len,
                            const klog_key_range *range,
                            const klog_call *call,
                            klog_message *out,
                            size_t max,
                            size_t *count,
                            klog_error *err);

/**
 * Counts the keys that klog_store_scan would return, without reading their records.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and count are required; range, call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_count_keys(klog_store store,
                                  const char *topic,
                                  size_t topic_len,
                                  const klog_key_range *range,
                                  const klog_call *call,
                                  uint64_t *count,
                                  klog_error *err);

/**
 * Returns the first max records of a key in a history, in order, from the offset start on. Records with a null value are
 * included. count and the pointers are as for klog_store_scan.
 *
 * With KLOG_CALL_REVERSE in call->flags, it returns the last max records below the offset start, the latest first. Pass
 * INT64_MAX to start at the latest record, and the offset of the last record returned to continue.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, key, out and count are required; call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_read_key(klog_store store,
                                const char *topic,
                                size_t topic_len,
                                const void *key,
                                size_t key_len,
                                int64_t start,
                                const klog_call *call,
                                klog_message *out,
                                size_t max,
                                size_t *count,
                                klog_error *err);

/**
 * Returns what klog_store_get would, as soon as the key has a record beyond the offset after. Pass -1 for any record.
 * A deletion does not end the wait, and neither does a takeover. Records of other keys do not wake it. The pointers are as
 * for klog_store_get, and both calls end the validity of earlier ones.
 *
 * Returns KLOG_ERR_TIMED_OUT at the timeout, KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if the topic is deleted, and
 * KLOG_ERR_READ_ONLY in a read-only store. A restore can change offsets, so do not store after.
 *
 * wait_id is 0, unless an event loop uses KLOG_CALL_NOTIFY. It is then a number that no other open wait of this store
 * has. After KLOG_ERR_WOULD_BLOCK the wait stays open: repeat the call with the same wait_id after its "key" event. Finish
 * each such wait with klog_store_end_wait, which is optional after a record or a timeout.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, key and out are required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_wait_for_key(klog_store store,
                                    const char *topic,
                                    size_t topic_len,
                                    const void *key,
                                    size_t key_len,
                                    int64_t after,
                                    uint64_t wait_id,
                                    const klog_call *call,
                                    klog_message *out,
                                    klog_error *err);

/* ==============================================================================================================
 * 3. Transactions
 * ============================================================================================================== */

/**
 * Handle of a transaction of a store.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_txn;

/**
 * Begins a transaction: gets, sends and acknowledgements that klog_txn_commit stores as one atomic write. It holds no
 * lock.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_begin(klog_store store,
                           klog_txn *out,
                           klog_error *err);

/**
 * As klog_store_get. It sees the transaction's own sends, with the offset -1. The commit fails if the key has changed by
 * then. After such conflicts, transactions take turns with the key: without KLOG_CALL_NOTIFY, the call waits up to 50 ms
 * for each earlier one.
 *
 * Thread class T1 (one thread at a time), cost class C4 (may wait). topic, key and out are required; call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_get(klog_txn txn,
                         const char *topic,
                         size_t topic_len,
                         const void *key,
                         size_t key_len,
                         const klog_call *call,
                         klog_message *out,
                         klog_error *err);

/**
 * As klog_store_read_key. The commit fails if the key has got another record by then, and the call takes turns as
 * klog_txn_get does. It returns only stored records, and not the transaction's own sends.
 *
 * Thread class T1 (one thread at a time), cost class C4 (may wait). topic, key, out and count are required; call and err
 * are nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_read_key(klog_txn txn,
                              const char *topic,
                              size_t topic_len,
                              const void *key,
                              size_t key_len,
                              int64_t start,
                              const klog_call *call,
                              klog_message *out,
                              size_t max,
                              size_t *count,
                              klog_error *err);

/**
 * Copies records into the transaction. The commit checks them.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). topic and records are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_send(klog_txn txn,
                          const char *topic,
                          size_t topic_len,
                          const klog_record *records,
                          size_t count,
                          klog_error *err);

/**
 * Adds an acknowledgement. The commit fails with KLOG_ERR_NOT_HELD if the record is finished or no longer held by then.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). delivery is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_ack(klog_txn txn,
                         const klog_delivery *delivery,
                         klog_error *err);

/**
 * Stores the transaction, and waits and fails as klog_store_send does. Returns KLOG_ERR_KEY_MISMATCH if a key that it
 * got has changed: run the transaction again. The transaction is empty afterwards and can be reused, except after
 * KLOG_ERR_WOULD_BLOCK, which keeps it for another commit. flags are KLOG_TXN_ bits.
 *
 * Thread class T1 (one thread at a time), cost class C4 (may wait). call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_commit(klog_txn txn,
                            uint32_t flags,
                            const klog_call *call,
                            klog_error *err);

/**
 * Commit: store nothing, and only check the gets. Use it before reporting a failure that may rest on outdated values.
 */
#define KLOG_TXN_DISCARD 1

/**
 * Writes where the last commit has stored its records, in the order in which they were added. There are none if it has
 * failed, and none for sends for later. count receives their number, also with KLOG_ERR_BUFFER_TOO_SMALL.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). buf is required; count and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_positions(klog_txn txn,
                               klog_position *buf,
                               size_t cap,
                               size_t *count,
                               klog_error *err);

/**
 * Closes a transaction, and drops what it has not committed.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O).
 */
klog_status klog_txn_close(klog_txn txn);

/* ==============================================================================================================
 * 4. Unique jobs
 * ============================================================================================================== */

/**
 * Stores a job in a queue, unless one of its key is still to start: waiting or delayed in every group. Either way, a job
 * of that key will start after the call. stored receives 1, or 0 if the record was dropped. A running or dead job does
 * not count, and in doubt the record is stored.
 *
 * The record needs a key. The call waits and fails as klog_store_send does.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and record are required; call, stored and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_send_unique(klog_store store,
                                   const char *topic,
                                   size_t topic_len,
                                   const klog_record *record,
                                   const klog_call *call,
                                   uint32_t *stored,
                                   klog_error *err);

/**
 * Copies a record into the transaction, as for klog_store_send_unique. The commit decides whether it is stored, and
 * klog_txn_positions then gives a dropped record the offset -1. The job that starts sees all that the transaction stores.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). topic and record are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_send_unique(klog_txn txn,
                                 const char *topic,
                                 size_t topic_len,
                                 const klog_record *record,
                                 klog_error *err);

/* ==============================================================================================================
 * 5. Scheduled sends
 * ============================================================================================================== */

/**
 * When the store makes a send. Times follow the wall clock.
 */
typedef struct {
    /**
     * sizeof(klog_when).
     */
    uint32_t struct_size;
    /**
     * A KLOG_WHEN_ constant, optionally with `| KLOG_WHEN_UNIQUE`.
     */
    uint32_t kind;
    /**
     * The delay, the time since 1970 or the interval, in milliseconds. 0 with KLOG_WHEN_CRON.
     */
    int64_t ms;
    /**
     * Names the send within its topic, with 1 to 512 bytes. A schedule needs one. NUL-terminated; may be null.
     */
    const char *id;
    /**
     * With KLOG_WHEN_CRON, an expression such as "30 7 * * MON-FRI", NUL-terminated. Otherwise null.
     */
    const char *expression;
    /**
     * With KLOG_WHEN_CRON, an IANA time zone such as "Europe/Berlin". NUL-terminated; null is UTC.
     */
    const char *zone;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_when;

/**
 * Durably stores a send that the store makes later, exactly once and never early, or a schedule that repeats it. With
 * when->id it replaces the pending send of that id in this topic; replaced receives 1 if there was one, and otherwise 0.
 * Declare a schedule at each start: it keeps its next time unless its rule has changed.
 *
 * The record must have no timestamp. The call waits and fails as klog_store_send does, and waits for its
 * sync even with KLOG_STORE_DEFER_SYNC.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, record and when are required; call, replaced and err
 * are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_send_later(klog_store store,
                                  const char *topic,
                                  size_t topic_len,
                                  const klog_record *record,
                                  const klog_when *when,
                                  const klog_call *call,
                                  uint32_t *replaced,
                                  klog_error *err);

/**
 * klog_when: once, after a delay.
 */
#define KLOG_WHEN_AFTER 0

/**
 * klog_when: once, at a time.
 */
#define KLOG_WHEN_AT 1

/**
 * klog_when: a schedule with an interval. Its first send follows after one interval.
 */
#define KLOG_WHEN_EVERY 2

/**
 * klog_when: a schedule with a cron expression, in which Sunday is 0 or 7.
 */
#define KLOG_WHEN_CRON 3

/**
 * klog_when: added to one of the other kinds, it makes each firing a unique send, as by klog_store_send_unique.
 */
#define KLOG_WHEN_UNIQUE 256

/**
 * Durably cancels a send for later, or a schedule. cancelled receives 1, or 0 if none of this id is pending: it is too
 * late.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and id are required; call, cancelled and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_cancel_send(klog_store store,
                                   const char *topic,
                                   size_t topic_len,
                                   const char *id,
                                   size_t id_len,
                                   const klog_call *call,
                                   uint32_t *cancelled,
                                   klog_error *err);

/**
 * Adds a send for later, as for klog_store_send_later. The commit checks it. With an id, the commit returns
 * KLOG_ERR_KEY_MISMATCH if replaced no longer holds by then.
 *
 * Thread class T1 (one thread at a time), cost class C4 (may wait). topic, record and when are required; call, replaced
 * and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_send_later(klog_txn txn,
                                const char *topic,
                                size_t topic_len,
                                const klog_record *record,
                                const klog_when *when,
                                const klog_call *call,
                                uint32_t *replaced,
                                klog_error *err);

/**
 * Adds a cancellation, as for klog_store_cancel_send. The commit returns KLOG_ERR_KEY_MISMATCH if cancelled no longer
 * holds by then, for example because the send was made.
 *
 * Thread class T1 (one thread at a time), cost class C4 (may wait). topic and id are required; call, cancelled and err
 * are nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_cancel_send(klog_txn txn,
                                 const char *topic,
                                 size_t topic_len,
                                 const char *id,
                                 size_t id_len,
                                 const klog_call *call,
                                 uint32_t *cancelled,
                                 klog_error *err);

/* ==============================================================================================================
 * 6. Jobs and groups
 * ============================================================================================================== */

/**
 * Acknowledges count records, on all their partitions. For a subscription in order that takes one step for each partition.
 * It is not atomic: after KLOG_ERR_NOT_HELD the other records are acknowledged, and after another error only some may be.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). deliveries is required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_ack_many(klog_store store,
                                const klog_delivery *deliveries,
                                size_t count,
                                const klog_call *call,
                                klog_error *err);

/**
 * A call that stores the output of a received record. Pass the address of its first member.
 */
typedef struct {
    /**
     * Its flags must have KLOG_CALL_FOR_JOB.
     */
    klog_call call;
    /**
     * The delivery of that record.
     */
    klog_delivery job;
} klog_job_call;

/**
 * Asks whether a job was taken from its worker, as by klog_store_retry_jobs or klog_store_discard_jobs, so that a long
 * handler can stop. revoked receives 1 or 0. It is 0 once the worker has answered the job, and from a second before its time
 * limit on.
 *
 * From the time limit on, pass KLOG_CALL_IN_HANDLER. revoked is then 1 once the attempt is over for any reason. That may be
 * later than by the caller's clock, because the time in which the owner could not answer does not count.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). delivery is required; call, revoked and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_is_revoked(klog_store store,
                                  const klog_delivery *delivery,
                                  const klog_call *call,
                                  uint32_t *revoked,
                                  klog_error *err);

/**
 * Selects the jobs of a topic that match every field that is not zero.
 */
typedef struct {
    /**
     * sizeof(klog_job_filter).
     */
    uint32_t struct_size;
    /**
     * A KLOG_JOBS_ constant.
     */
    uint32_t state;
    /**
     * The group whose unfinished and dead jobs are selected. NUL-terminated; null selects the scheduled sends.
     */
    const char *group;
    /**
     * "PARTITION:OFFSET" of one job, or the id of a scheduled send. NUL-terminated; may be null.
     */
    const char *id;
    /**
     * The key of their records; may be null.
     */
    const void *key;
    /**
     * Its length.
     */
    uint64_t key_len;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_job_filter;

/**
 * Lists up to limit jobs, as lines in the form of klog_store_events. A group's jobs come by partition and offset, and
 * then its dead letters. Scheduled sends come by due time. -1 means none. Later releases may add lines and trailing
 * fields. The text can grow between two calls.
 *
 * - "job", id, state ("scheduled", "waiting", "running", "delayed" or "dead"), key, the first 1,024 bytes of the value,
 *   attempts, due time in ms since 1970, the process id of the holder, last error (or empty), the rule of a schedule (or
 *   empty). Key and value are hexadecimal, or "-" for null.
 * - "next", what to pass as after to get the following page. The last page lacks this line.
 *
 * after is NUL-terminated. Thread class T0 (thread-safe), cost class C4 (may wait). topic is required; buf may be null
 * with cap 0; filter, after, call, needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_list_jobs(klog_store store,
                                 const char *topic,
                                 size_t topic_len,
                                 const klog_job_filter *filter,
                                 const char *after,
                                 uint32_t limit,
                                 const klog_call *call,
                                 char *buf,
                                 size_t cap,
                                 size_t *needed,
                                 klog_error *err);

/**
 * Job state: any.
 */
#define KLOG_JOBS_ANY 0

/**
 * Job state: a send for later, or a schedule. It belongs to no group.
 */
#define KLOG_JOBS_SCHEDULED 1

/**
 * Job state: due, and waiting for a member or for an earlier job of its key.
 */
#define KLOG_JOBS_WAITING 2

/**
 * Job state: held by a worker.
 */
#define KLOG_JOBS_RUNNING 3

/**
 * Job state: waiting for its next attempt.
 */
#define KLOG_JOBS_DELAYED 4

/**
 * Job state: a dead letter.
 */
#define KLOG_JOBS_DEAD 5

/**
 * Durably makes the selected jobs due now. A scheduled send is made, a delayed job stops waiting, and a dead one gets new
 * attempts. The filter needs a state, a key or an id. A schedule is affected only by its id, and a running job by its id
 * or state. count receives their number.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and filter are required; call, count and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_retry_jobs(klog_store store,
                                  const char *topic,
                                  size_t topic_len,
                                  const klog_job_filter *filter,
                                  const klog_call *call,
                                  uint64_t *count,
                                  klog_error *err);

/**
 * Durably finishes jobs without running them. It selects them as klog_store_retry_jobs does, and also waiting ones. It
 * does not stop a running handler. count receives their number.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and filter are required; call, count and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_discard_jobs(klog_store store,
                                    const char *topic,
                                    size_t topic_len,
                                    const klog_job_filter *filter,
                                    const klog_call *call,
                                    uint64_t *count,
                                    klog_error *err);

/**
 * Puts the dead letters of a group back for its workers, with new attempts. count receives their number.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and group are required; call, count and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_requeue(klog_store store,
                               const char *topic,
                               size_t topic_len,
                               const char *group,
                               size_t group_len,
                               const klog_call *call,
                               uint64_t *count,
                               klog_error *err);

/**
 * Durably stops the deliveries to a group, or resumes them if paused is 0. Its members can still answer the records that
 * they have.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and group are required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_pause_group(klog_store store,
                                   const char *topic,
                                   size_t topic_len,
                                   const char *group,
                                   size_t group_len,
                                   uint32_t paused,
                                   const klog_call *call,
                                   klog_error *err);

/**
 * Gives a group another name, with its offsets, jobs and dead letters. Returns KLOG_ERR_BUSY while it has members. After
 * a crash, repeat the call.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, group and name are required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_rename_group(klog_store store,
                                    const char *topic,
                                    size_t topic_len,
                                    const char *group,
                                    size_t group_len,
                                    const char *name,
                                    size_t name_len,
                                    const klog_call *call,
                                    klog_error *err);

/**
 * Deletes a group of a topic, so that a queue no longer keeps records for it. Its dead letters stay. Its subscriptions
 * fail with KLOG_ERR_CLOSED. Returns KLOG_ERR_LOG_FULL if a full store has no space for the letters of its dead jobs.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and group are required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_delete_group(klog_store store,
                                    const char *topic,
                                    size_t topic_len,
                                    const char *group,
                                    size_t group_len,
                                    const klog_call *call,
                                    klog_error *err);

/* ==============================================================================================================
 * 7. Event loops and warnings
 * ============================================================================================================== */

/**
 * Call: instead of waiting for records or space, return KLOG_ERR_WOULD_BLOCK, and emit an event when the call should be repeated.
 * It needs KLOG_STORE_EVENTS, and has no effect with a timeout of 0.
 */
#define KLOG_CALL_NOTIFY 1

/**
 * Call: the caller is running a job, so its write may use the handlers' share of a full store. If only the waiting jobs could free
 * space, it fails with KLOG_ERR_LOG_FULL after 5 seconds; postpone the job then. Prefer KLOG_CALL_FOR_JOB. Other calls
 * ignore it, except klog_store_is_revoked.
 */
#define KLOG_CALL_IN_HANDLER 2

/**
 * Call: the caller keeps the records of klog_subscription_receive for later. It gets one at a time from a topic with a maximum
 * age, so that none expires in its buffer. Other calls ignore it.
 */
#define KLOG_CALL_READ_AHEAD 4

/**
 * Call: a scan starts at the highest key, and a read of one key at its latest record. See klog_store_scan and
 * klog_store_read_key. Other calls ignore it.
 */
#define KLOG_CALL_REVERSE 8

/**
 * Call: as KLOG_CALL_IN_HANDLER, and the klog_call is the first member of a klog_job_call, which names the job. If the job's time
 * limit passes while a write waits for space, that costs no attempt, and the write fails with KLOG_ERR_NOT_HELD.
 */
#define KLOG_CALL_FOR_JOB 16

/**
 * Returns a descriptor that is readable while klog_store_events has an event. Only poll it; the store closes it.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_store_fd(klog_store store,
                          int32_t *out,
                          klog_error *err);

/**
 * Takes the events of a store that was opened with KLOG_STORE_EVENTS, and waits for the first one. Returns as many lines
 * as fit, or KLOG_ERR_BUFFER_TOO_SMALL if none does. A tab separates the fields, in which a backslash, tab or newline is
 * escaped. Ignore unknown lines.
 *
 * - "warning", text: something to log.
 * - "records", topic: repeat the receives from that topic that returned KLOG_ERR_WOULD_BLOCK.
 * - "key", wait_id: repeat that call of klog_store_wait_for_key. The wait may have ended meanwhile.
 * - "space": repeat the sends and commits that returned KLOG_ERR_WOULD_BLOCK.
 *
 * The event may come before such a call has returned. Returns KLOG_ERR_TIMED_OUT without events, and KLOG_ERR_CLOSED
 * after a close.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). buf may be null with cap 0; call, needed and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_events(klog_store store,
                              const klog_call *call,
                              char *buf,
                              size_t cap,
                              size_t *needed,
                              klog_error *err);

/**
 * Ends a wait for which klog_store_wait_for_key has returned KLOG_ERR_WOULD_BLOCK, and frees it in the store's owner. It
 * does nothing if no such wait is open, and does not wait for the owner. No call with this wait_id may be running.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_store_end_wait(klog_store store,
                                uint64_t wait_id,
                                klog_error *err);

/* ==============================================================================================================
 * 8. Status, backup and topics
 * ============================================================================================================== */

/**
 * Describes the store, its topics and their groups, as lines in the form of klog_store_events. -1 means none. Later
 * releases may add lines and trailing fields. The text can grow between two calls.
 *
 * - "store", bytes, max bytes, the owner's process id, how full it is in thousandths.
 * - "topic", name, kind (empty if undeclared), partitions, bytes, records, max bytes, max age in ms, error (or empty).
 * - "group", topic, name, members, lag, waiting, running, delayed, dead, age of the oldest unfinished record in ms,
 *   what blocks it (or empty), how long its oldest waiting record has been due in ms, and its finished jobs, failed
 *   attempts and dead letters since the owner started.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). buf may be null with cap 0; call, needed and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_status(klog_store store,
                              const klog_call *call,
                              char *buf,
                              size_t cap,
                              size_t *needed,
                              klog_error *err);

/**
 * Returns the metrics of the store and its logs as OpenMetrics text. The text can grow between two calls.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). buf may be null with cap 0; call, needed and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_metrics(klog_store store,
                               const klog_call *call,
                               char *buf,
                               size_t cap,
                               size_t *needed,
                               klog_error *err);

/**
 * Copies the store to the directory target while it is in use, or brings an earlier backup up to date. The backup is a
 * store that can be opened. flags are KLOG_BACKUP_ bits. The next backup completes one that timed out or was cancelled.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). target is required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_backup(klog_store store,
                              const char *target,
                              size_t target_len,
                              uint32_t flags,
                              const klog_call *call,
                              klog_error *err);

/**
 * klog_backup_start_with: replace a log in the target that is another log of the same name, or that holds records
 * which the source lacks. Also discard the offsets that consumers have committed in the target.
 */
#define KLOG_BACKUP_OVERWRITE 1

/**
 * klog_backup_start_with: remove the logs that the source does not have, if everything else succeeds.
 */
#define KLOG_BACKUP_PRUNE 2

/**
 * Checks every file of the store. Returns KLOG_ERR_CORRUPT_MESSAGE with the first corruption.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_verify(klog_store store,
                              const klog_call *call,
                              klog_error *err);

/**
 * Writes for each partition the offset after its last record. That covers every send that has returned before the call.
 * count receives the number of partitions, also with KLOG_ERR_BUFFER_TOO_SMALL.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and buf are required; call, count and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_end_offsets(klog_store store,
                                   const char *topic,
                                   size_t topic_len,
                                   const klog_call *call,
                                   klog_position *buf,
                                   size_t cap,
                                   size_t *count,
                                   klog_error *err);

/**
 * Deletes a topic with its records, groups and dead letters. For the dead-letter queue of an existing group,
 * TOPIC.dead.GROUP, it deletes only the records.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic is required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_store_delete_topic(klog_store store,
                                    const char *topic,
                                    size_t topic_len,
                                    const klog_call *call,
                                    klog_error *err);

/* ==============================================================================================================
 * 9. For a binding: packed records
 * ============================================================================================================== */

/**
 * As klog_store_send, for a packed buffer.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and buf are required; call, positions and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_send_packed(klog_store store,
                                   const char *topic,
                                   size_t topic_len,
                                   const void *buf,
                                   size_t len,
                                   const klog_call *call,
                                   klog_position *positions,
                                   klog_error *err);

/**
 * As klog_subscription_receive, but writes a packed buffer, and for each of its records an entry of out. Records that do
 * not fit stay for the next call. With KLOG_ERR_BUFFER_TOO_SMALL, err->position is the size needed.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). out and buf are required; call and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_subscription_receive_packed(klog_subscription subscription,
                                             const klog_call *call,
                                             klog_delivery *out,
                                             size_t max,
                                             void *buf,
                                             size_t cap,
                                             klog_error *err);

/**
 * As klog_store_get, but writes a packed buffer with one record, whose value is null if the key is absent. With
 * KLOG_ERR_BUFFER_TOO_SMALL, err->position is the size needed.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, key, out and buf are required; call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_get_packed(klog_store store,
                                  const char *topic,
                                  size_t topic_len,
                                  const void *key,
                                  size_t key_len,
                                  const klog_call *call,
                                  klog_delivery *out,
                                  void *buf,
                                  size_t cap,
                                  klog_error *err);

/**
 * As klog_store_scan, but writes a packed buffer, and for each of its records an entry of out. It may return fewer than
 * max records before the end, but at least one. more receives 1 if further records follow, and otherwise 0. With
 * KLOG_ERR_BUFFER_TOO_SMALL, err->position is the size needed.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, out, buf and more are required; range, call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_scan_packed(klog_store store,
                                   const char *topic,
                                   size_t topic_len,
                                   const klog_key_range *range,
                                   const klog_call *call,
                                   klog_delivery *out,
                                   size_t max,
                                   void *buf,
                                   size_t cap,
                                   uint32_t *more,
                                   klog_error *err);

/**
 * As klog_store_read_key, with the result of klog_store_scan_packed.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, key, out, buf and more are required; call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_read_key_packed(klog_store store,
                                       const char *topic,
                                       size_t topic_len,
                                       const void *key,
                                       size_t key_len,
                                       int64_t start,
                                       const klog_call *call,
                                       klog_delivery *out,
                                       size_t max,
                                       void *buf,
                                       size_t cap,
                                       uint32_t *more,
                                       klog_error *err);

/**
 * As klog_store_wait_for_key, with the result of klog_store_get_packed.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, key, out and buf are required; call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_wait_for_key_packed(klog_store store,
                                           const char *topic,
                                           size_t topic_len,
                                           const void *key,
                                           size_t key_len,
                                           int64_t after,
                                           uint64_t wait_id,
                                           const klog_call *call,
                                           klog_delivery *out,
                                           void *buf,
                                           size_t cap,
                                           klog_error *err);

/**
 * As klog_subscription_ack_and_receive, but writes a packed buffer unless received is 0. Jobs that do not fit stay for the next
 * receives.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). deliveries, out, buf and received are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_subscription_ack_and_receive_packed(klog_subscription subscription,
                                                     const klog_delivery *deliveries,
                                                     size_t count,
                                                     klog_delivery *out,
                                                     void *buf,
                                                     size_t cap,
                                                     size_t *received,
                                                     klog_error *err);

/**
 * As klog_store_send_later, for a packed buffer with one record.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic, buf and when are required; call, replaced and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_send_later_packed(klog_store store,
                                         const char *topic,
                                         size_t topic_len,
                                         const void *buf,
                                         size_t len,
                                         const klog_when *when,
                                         const klog_call *call,
                                         uint32_t *replaced,
                                         klog_error *err);

/**
 * As klog_txn_get, with the result of klog_store_get_packed.
 *
 * Thread class T1 (one thread at a time), cost class C4 (may wait). topic, key, out and buf are required; call and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_get_packed(klog_txn txn,
                                const char *topic,
                                size_t topic_len,
                                const void *key,
                                size_t key_len,
                                const klog_call *call,
                                klog_delivery *out,
                                void *buf,
                                size_t cap,
                                klog_error *err);

/**
 * As klog_txn_read_key, with the result of klog_store_scan_packed.
 *
 * Thread class T1 (one thread at a time), cost class C4 (may wait). topic, key, out, buf and more are required; call and
 * err are nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_read_key_packed(klog_txn txn,
                                     const char *topic,
                                     size_t topic_len,
                                     const void *key,
                                     size_t key_len,
                                     int64_t start,
                                     const klog_call *call,
                                     klog_delivery *out,
                                     size_t max,
                                     void *buf,
                                     size_t cap,
                                     uint32_t *more,
                                     klog_error *err);

/**
 * As klog_txn_send, for a packed buffer.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). topic and buf are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_send_packed(klog_txn txn,
                                 const char *topic,
                                 size_t topic_len,
                                 const void *buf,
                                 size_t len,
                                 klog_error *err);

/**
 * As klog_txn_send_later, for a packed buffer with one record.
 *
 * Thread class T1 (one thread at a time), cost class C4 (may wait). topic, buf and when are required; call, replaced and
 * err are nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_send_later_packed(klog_txn txn,
                                       const char *topic,
                                       size_t topic_len,
                                       const void *buf,
                                       size_t len,
                                       const klog_when *when,
                                       const klog_call *call,
                                       uint32_t *replaced,
                                       klog_error *err);

/**
 * As klog_store_send_unique, for a packed buffer with one record.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). topic and buf are required; call, stored and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_store_send_unique_packed(klog_store store,
                                          const char *topic,
                                          size_t topic_len,
                                          const void *buf,
                                          size_t len,
                                          const klog_call *call,
                                          uint32_t *stored,
                                          klog_error *err);

/**
 * As klog_txn_send_unique, for a packed buffer with one record.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). topic and buf are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_txn_send_unique_packed(klog_txn txn,
                                        const char *topic,
                                        size_t topic_len,
                                        const void *buf,
                                        size_t len,
                                        klog_error *err);

#ifdef __cplusplus
}
#endif

#endif  /* KLOG_STORE_H */
