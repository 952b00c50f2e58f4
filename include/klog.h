/*
 * klog.h: Apache Kafka's log as a C library.
 *
 * Opens Kafka log directories in process to append, read, compact and recover. A stock Kafka 4.4.0 broker can load what
 * klog writes.
 *
 * This is the log API, which docs/using/guide.md introduces. The store, which builds queues and tables on it, is in
 * klog_store.h. This file includes that one.
 *
 * This file is generated from src/ffi by `make header`. Do not edit it. docs/reference/bindings.md shows how to call it from another
 * language.
 *
 * CONTENTS
 *
 * Most programs need only the first five sections, which have the calls of the samples append.c, fetch.c, retention.c and
 * compaction.c. A type is defined before the first function that uses it.
 *
 *  1. Open and close
 *  2. Append
 *  3. Fetch
 *  4. Retention
 *  5. Compaction
 *  6. More ways to append
 *  7. More ways to read
 *  8. Reading a whole topic
 *  9. Consumer groups
 * 10. Waiting and cancellation
 * 11. Tables
 * 12. Atomic writes
 * 13. More configuration
 * 14. Truncation, deletion and background work
 * 15. Directories
 * 16. Verification and backup
 * 17. Metrics and events
 * 18. Statuses and versions
 * 19. For a binding: packed records
 * 20. For a broker: encoded batches
 * 21. For a broker: producers, replication and directory ids
 *
 * CONVENTIONS
 *
 * Errors. A function that can fail returns a klog_status: KLOG_OK (0) or a positive KLOG_ERR_ constant. Details are written
 * to the caller's klog_error, which may be null and is untouched on success. errno is unspecified after a call.
 *
 * Handles. klog_config, klog_manager, klog_log, klog_cursor, klog_view, klog_appender, klog_waiter, klog_cancel, klog_job,
 * klog_events, klog_table, klog_table_cursor, klog_topic_cursor, klog_write_batch and the store's handles are opaque values that can be copied;
 * id 0 is null.
 * Close every handle that you open. Using or closing a closed handle returns KLOG_ERR_STALE_HANDLE. Handles of a closed manager
 * return KLOG_ERR_CLOSED.
 *
 * Ownership. The library keeps no pointer to the caller's memory after a call, and returns nothing that the caller must
 * free. A cursor's records are valid until the next call on that cursor. A view's bytes are valid until the view is closed,
 * even after its manager is closed.
 *
 * Structs. Set struct_size to the size of the struct. Zero is the default of every other field, and reserved fields must be
 * zero: `klog_append_options options = KLOG_INIT(klog_append_options);` does both.
 *
 * Strings. Inputs are a pointer and a length; the length KLOG_NTS means NUL-terminated. Outputs use (buf, cap, *needed) and
 * include a NUL. If cap is too small, only *needed is written and the call returns KLOG_ERR_BUFFER_TOO_SMALL.
 *
 * Outputs are written only on KLOG_OK, unless the function says otherwise. An output handle is null on failure.
 *
 * Pointers are either nullable or required. A null required pointer returns KLOG_ERR_NULL_ARGUMENT. Arguments are checked in
 * this order: null pointers, struct sizes, flags and ranges, handle, state, data.
 *
 * Thread safety. T0: thread-safe, even against a concurrent close. T1: one call at a time per handle; a concurrent call
 * returns KLOG_ERR_BUSY. T2: thread-safe, serialized internally. T3: thread-safe and async-signal-safe.
 *
 * Latency. C0: no lock or system call. C1: no file I/O. C2: reads or writes the page cache. C3: may block on disk I/O (fsync,
 * recovery, scans). C4: waits if the caller asks for it. A C1 or C2 call can wait for a lock that another thread holds during
 * a sync, and a C2 call syncs a file if it must close one to stay within klog.max.open.files. docs/reference/c-abi.md lists the cases.
 *
 * Retention. Only a stated limit deletes records, and it holds: see docs/reference/topic-configuration.md.
 *
 * Panics. A panic inside the library returns KLOG_ERR_PANIC and poisons the manager: writes return KLOG_ERR_POISONED, reads
 * continue, closing writes no clean-shutdown file, and the next open runs recovery.
 *
 * Fork. In a forked child, calls with an inherited handle return KLOG_ERR_FORKED. Closing it succeeds and touches no file.
 *
 * Threads. Every call works in an atexit handler, a static destructor and a thread's key destructor. A call needs up to
 * 128 KiB of stack. Do not use pthread_cancel on a thread that is inside a call, or that makes one while the request is
 * pending: that aborts the process. End its wait with a klog_cancel, or disable cancellation around the call with
 * pthread_setcancelstate. Do not leave a call by longjmp or pthread_exit from a signal handler.
 *
 * Timeouts. timeout_ms is 0 to not wait, -1 for no limit, or milliseconds on the monotonic clock; expiry returns
 * KLOG_ERR_TIMED_OUT. Firing a klog_cancel ends the calls that use it with KLOG_ERR_CANCELLED. Closing the object that a call
 * waits on ends it with KLOG_ERR_CLOSED. In each case an accepted append completes and a cursor keeps its position. Signals
 * do not interrupt calls.
 *
 * Process. The library installs no signal handler and reads no environment variable, except
 * KLOG_PLAIN_FSYNC on macOS. It runs threads only during a call, for background work, for a job, while a waiter is armed
 * for a read-only log, and to finish a close that timed out. They block signals, and their names start with klog-. A store
 * also runs threads while it is open, and prints its warnings on standard error unless its events are enabled. A manager
 * prints them unless it has KLOG_OPEN_QUIET.
 */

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

/** The caller must check the result. */
#if defined(__cplusplus) && __cplusplus >= 201703L
#define KLOG_NODISCARD [[nodiscard]]
#elif defined(__GNUC__)
#define KLOG_NODISCARD __attribute__((warn_unused_result))
#else
#define KLOG_NODISCARD
#endif

/** Initializes a struct: sets struct_size and zeroes the other fields. */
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

/** As a string length: the string is NUL-terminated. */
#define KLOG_NTS ((size_t)-1)
/** A record timestamp: none. */
#define KLOG_TIMESTAMP_NONE ((int64_t)-1)
/** A record timestamp: the time of the append. */
#define KLOG_TIMESTAMP_NOW INT64_MIN
/** klog_offset_for_timestamp: the log end. */
#define KLOG_TIMESTAMP_LATEST ((int64_t)-1)
/** klog_offset_for_timestamp: the log start. */
#define KLOG_TIMESTAMP_EARLIEST ((int64_t)-2)
/** klog_offset_for_timestamp: the first record with the largest timestamp. */
#define KLOG_TIMESTAMP_MAX ((int64_t)-3)

#ifdef __cplusplus
extern "C" {
#endif

/* ==============================================================================================================
 * 1. Open and close
 * ============================================================================================================== */

/**
 * Success.
 */
#define KLOG_OK 0

/**
 * The result of a call: KLOG_OK or a KLOG_ERR_ constant.
 */
typedef int32_t klog_status;

/**
 * Handle of a configuration. Handles can be copied freely; id 0 is the null handle.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_config;

/**
 * Options of klog_manager_open. Set struct_size, dirs and dir_count; the other fields default to zero.
 */
typedef struct {
    /**
     * sizeof(klog_manager_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_OPEN_ bits.
     */
    uint32_t flags;
    /**
     * NUL-terminated paths of the log directories. If dir_count is 0, log.dirs from config is used.
     */
    const char *const *dirs;
    /**
     * Number of entries in dirs.
     */
    uint64_t dir_count;
    /**
     * A broker config (copied), or null for the defaults.
     */
    klog_config config;
    /**
     * Nonzero: run the background threads even with KLOG_OPEN_MANUAL_CLOCK. Other managers run them by default, unless
     * they only read. KLOG_OPEN_NO_BACKGROUND declines them, and needs 0 here.
     */
    uint32_t background_threads;
    /**
     * Threads per directory that load and close logs. Default: num.recovery.threads.per.data.dir.
     */
    uint32_t recovery_threads;
    /**
     * The initial time, used with KLOG_OPEN_MANUAL_CLOCK.
     */
    int64_t now_ms;
    /**
     * Used with KLOG_OPEN_HAS_BROKER_EPOCH.
     */
    int64_t broker_epoch;
    /**
     * NUL-terminated lines of KEY=VALUE, as for klog_config_load, or null. They override those of config.
     */
    const char *properties;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_manager_options;

/**
 * Handle of a manager: a set of open log directories.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_manager;

/**
 * Error details. The caller allocates the struct and sets struct_size. It is written only when a call does not return
 * KLOG_OK. It contains no pointers and needs no cleanup.
 */
typedef struct {
    /**
     * In: size of the caller's struct; a multiple of 8, from 64 to 65536.
     */
    uint32_t struct_size;
    /**
     * The status that the call returned.
     */
    klog_status status;
    /**
     * Kafka 4.4.0's error code for the same failure, or 0 if there is none.
     */
    int32_t kafka_code;
    /**
     * The errno value, or 0.
     */
    int32_t os_errno;
    /**
     * KLOG_ERRF_ bits.
     */
    uint32_t flags;
    /**
     * Partition concerned, -1 if none.
     */
    int32_t partition;
    /**
     * Record offset concerned, -1 if none.
     */
    int64_t offset;
    /**
     * Byte position concerned, in a file or buffer; -1 if none.
     */
    int64_t position;
    /**
     * Index of the record in the input, or line of a text; -1 if none.
     */
    int32_t record_index;
    /**
     * Bytes of message, without its NUL.
     */
    uint32_t message_len;
    /**
     * Bytes of path, without its NUL.
     */
    uint32_t path_len;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved1;
    /**
     * One sentence in English, NUL-terminated UTF-8. Every status has one, also KLOG_ERR_END.
     */
    char message[448];
    /**
     * File or directory concerned, raw bytes, NUL-terminated; empty if none.
     */
    char path[512];
} klog_error;

/**
 * Locks the log directories, then loads and recovers their logs. A directory or log that fails to load is left
 * unchanged and listed by klog_manager_report; the others are served. With KLOG_OPEN_READ_ONLY nothing is locked or
 * written. Another thread can watch with klog_manager_open_progress. Retention does not run here, so the
 * program can first pass each log's configuration to klog_log_open.
 *
 * Only a stated limit deletes records. Background threads sync, retain and compact the logs, unless the manager has
 * KLOG_OPEN_NO_BACKGROUND or a manual clock, or only reads. Warnings go to standard error, unless it has KLOG_OPEN_QUIET.
 *
 * Each directory stores a stated klog.dir.max.bytes. Later opens keep to it, until one states another value or -1.
 *
 * Fails, and changes nothing, if no directory is usable (KLOG_ERR_LOG_DIR_NOT_FOUND, KLOG_ERR_KAFKA_STORAGE_ERROR) or
 * if another manager or a broker has locked one (KLOG_ERR_DIR_LOCKED).
 *
 * Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). opts and out are required; out is
 * null on failure; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_manager_open(const klog_manager_options *opts,
                              klog_manager *out,
                              klog_error *err);

/**
 * klog_manager_open: use a manual clock that starts at klog_manager_options.now_ms and is set by klog_tick.
 */
#define KLOG_OPEN_MANUAL_CLOCK 1

/**
 * klog_manager_open: write klog_manager_options.broker_epoch to the clean-shutdown files.
 */
#define KLOG_OPEN_HAS_BROKER_EPOCH 2

/**
 * klog_manager_open: create missing log directories instead of returning KLOG_ERR_LOG_DIR_NOT_FOUND.
 */
#define KLOG_OPEN_CREATE_DIRS 4

/**
 * klog_manager_open: load high watermarks from replication-offset-checkpoint and let the caller move them with
 * klog_high_watermark_set. By default they follow the log end offset. Each log that is opened stores the choice, as
 * with KLOG_LOG_MANUAL_HW.
 */
#define KLOG_OPEN_HW_FROM_CHECKPOINT 8

/**
 * klog_manager_open: open read-only. No lock is taken and nothing is written, so another process, such as a running
 * broker, may own the directories. Recovery happens in memory. Calls that would modify a log return
 * KLOG_ERR_READ_ONLY, and background tasks change no files. Call klog_manager_refresh to see the owner's later
 * changes. A log is also refreshed while a call or a waiter waits for it.
 */
#define KLOG_OPEN_READ_ONLY 16

/**
 * klog_manager_open: never memory-map files; views become copies. Use it on network file systems, or if another
 * process may truncate the files: accessing a mapping beyond the end of its file raises SIGBUS.
 */
#define KLOG_OPEN_NO_MMAP 32

/**
 * klog_manager_open: like KLOG_OPEN_READ_ONLY, but the manager can commit offsets, whether or not the owner is
 * running. The first klog_cursor_resume or klog_group_commit for a group creates a small file in the partition
 * directory, and locks it until the manager is closed. It cannot be combined with KLOG_OPEN_READ_ONLY.
 * A cursor at the log end refreshes its log, even without a timeout.
 */
#define KLOG_OPEN_CONSUMER 64

/**
 * klog_manager_open: has no effect. The defaults that it selected apply to every manager.
 */
#define KLOG_OPEN_APPLICATION 128

/**
 * klog_manager_open: start no background threads. The program must call klog_tick instead, or nothing is synced or
 * compacted in the background.
 */
#define KLOG_OPEN_NO_BACKGROUND 256

/**
 * klog_manager_open: print no warnings to standard error. Read them with klog_events_open instead.
 */
#define KLOG_OPEN_QUIET 512

/**
 * Options of klog_log_open.
 */
typedef struct {
    /**
     * sizeof(klog_log_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_LOG_ bits.
     */
    uint32_t flags;
    /**
     * The topic's id with KLOG_LOG_HAS_TOPIC_ID.
     */
    uint8_t topic_id[16];
    /**
     * A topic config that replaces the topic's overrides; null leaves them. It is copied.
     */
    klog_config config;
    /**
     * The directory in which to create the log. Default: the one with the fewest logs, or the next if that fails.
     */
    const char *dir;
    /**
     * Bytes of dir, or KLOG_NTS.
     */
    uint64_t dir_len;
    /**
     * NUL-terminated lines of KEY=VALUE, or null. They act as a config with these keys, and override those of config.
     */
    const char *properties;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[3];
} klog_log_options;

/**
 * Handle of a log: one partition.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_log;

/**
 * Opens a log, or creates it with KLOG_LOG_CREATE. All handles of a partition share one log. A new log survives power
 * loss once it has been flushed (even if empty) or the manager has been closed. Returns
 * KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if the log does not exist, or the error with which it failed to load. Creating
 * __cluster_metadata returns KLOG_ERR_INVALID_TOPIC_EXCEPTION.
 *
 * While a log directory is offline, a log that is not loaded may be in it. The call then returns KLOG_ERR_DIR_OFFLINE, or
 * with KLOG_LOG_CREATE KLOG_ERR_KAFKA_STORAGE_ERROR. A caller that knows the log to be new passes KLOG_LOG_NEW.
 *
 * opts->config replaces the topic's overrides, as klog_log_set_config does. Retention runs for this log before its first
 * append and after each roll, unless klog.retention.on.roll is false. Logs that the program does not open wait for the
 * first periodic pass.
 *
 * The call syncs if it changes the topic's stored overrides, gives an existing log a topic id, or
 * creates a log whose predecessor left committed offsets.
 *
 * Thread class T2 (thread-safe, serialized), cost class C2 (page cache I/O) or, if it syncs, C3 (may block on disk
 * I/O). topic and out are required; opts may be null; out is null on failure; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_log_open(klog_manager manager,
                          const char *topic_name,
                          size_t topic_len,
                          int32_t partition,
                          const klog_log_options *opts,
                          klog_log *out,
                          klog_error *err);

/**
 * klog_log_open: create the log if it does not exist.
 */
#define KLOG_LOG_CREATE 1

/**
 * klog_log_open: use klog_log_options.topic_id.
 */
#define KLOG_LOG_HAS_TOPIC_ID 2

/**
 * In klog_log_options.flags: the caller moves the log's high watermark, with klog_high_watermark_set. It resumes at its
 * last checkpoint, or else at the log start offset. A log that klog has created stores the choice, and every
 * later open honours it, with or without the flag, until klog_high_watermark_release.
 */
#define KLOG_LOG_MANUAL_HW 4

/**
 * klog_log_open: like KLOG_LOG_CREATE, but also while a log directory is offline. The caller guarantees that no earlier
 * run has created the log, or tried to, unless it was deleted since. Otherwise it may exist twice when the directory is
 * back. Pass the topic's config too, because its stored overrides may be offline. Kafka calls this isNew.
 */
#define KLOG_LOG_NEW 8

/**
 * klog_log_open: klog_log_options.dir points to a directory id (klog_manager_dir_id) instead of a path, and dir_len is 16.
 * As in Kafka, an id that no directory has is ignored.
 */
#define KLOG_LOG_DIR_ID 16

/**
 * Closes the handle; the log stays open in its manager. Waits and waiter entries that use this handle end with
 * KLOG_ERR_CLOSED.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
 */
klog_status klog_log_close(klog_log log);

/**
 * Shuts down cleanly: appends the records queued in appenders, flushes all logs, writes checkpoints and clean-shutdown
 * files, and unlocks the directories. With KLOG_CLOSE_ABANDON nothing is written and queued records are dropped.
 * Running calls finish first. Waiting calls, and later calls on the manager's logs, cursors, appenders and waiters,
 * return KLOG_ERR_CLOSED; an event stream first returns its unread warnings. The handle is closed even if an append or
 * a write fails, and the first error is returned. After a failed write the next open runs recovery. A directory that
 * went offline after the open returns its error again; one that was offline from the start does not.
 *
 * Returns KLOG_ERR_TIMED_OUT after timeout_ms (0: only start the shutdown, -1: no limit). The shutdown then continues
 * in a library thread, and other calls return KLOG_ERR_CLOSED. Call this function again to wait for the result; flags
 * are then ignored.
 *
 * Thread class T2 (thread-safe, serialized), cost class C4 (may wait). err is nullable.
 */
klog_status klog_manager_close(klog_manager manager,
                               uint32_t flags,
                               int64_t timeout_ms,
                               klog_error *err);

/**
 * klog_manager_close: write nothing and drop the records queued in appenders, as a crash would; the next open
 * recovers.
 */
#define KLOG_CLOSE_ABANDON 1

/* ==============================================================================================================
 * 2. Append
 * ============================================================================================================== */

/**
 * Appends one record without headers and writes its offset to *offset. A null pointer stores a null key or value.
 *
 * timestamp_ms is in milliseconds since 1970, or KLOG_TIMESTAMP_NONE. Both 0 and KLOG_TIMESTAMP_NOW mean now.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
 * disk I/O). key and value are required unless their length is 0; offset and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_append_one(klog_log log,
                            const void *key,
                            size_t key_len,
                            const void *value,
                            size_t value_len,
                            int64_t timestamp_ms,
                            int64_t *offset,
                            klog_error *err);

/**
 * One header of a record.
 */
typedef struct {
    /**
     * The header's name, in UTF-8. May be null only if key_len is 0.
     */
    const char *key;
    /**
     * Length of key in bytes.
     */
    uint64_t key_len;
    /**
     * The header's value; may be null.
     */
    const void *value;
    /**
     * Length of value in bytes.
     */
    uint64_t value_len;
} klog_header;

/**
 * A record. A null key means no key, and a null value is a tombstone. A non-null pointer with length 0 is empty.
 */
typedef struct {
    /**
     * The key.
     */
    const void *key;
    /**
     * Bytes of the key.
     */
    uint64_t key_len;
    /**
     * The value.
     */
    const void *value;
    /**
     * Bytes of the value.
     */
    uint64_t value_len;
    /**
     * The headers, in order.
     */
    const klog_header *headers;
    /**
     * Number of headers.
     */
    uint64_t header_count;
    /**
     * The record's offset. Set by reads, ignored by appends.
     */
    int64_t offset;
    /**
     * Milliseconds since 1970. An append uses it only with KLOG_RECORD_HAS_TIMESTAMP. Without that flag it must be 0 or
     * KLOG_TIMESTAMP_NOW, and both mean now.
     */
    int64_t timestamp_ms;
    /**
     * Leader epoch of its batch, -1 for none. Set by reads, ignored by appends.
     */
    int32_t leader_epoch;
    /**
     * Its sequence number, -1 for none. Set by reads, ignored by appends.
     */
    int32_t sequence;
    /**
     * KLOG_RECORD_ bits.
     */
    uint32_t flags;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved;
} klog_record;

/**
 * The error for one rejected record of an append.
 */
typedef struct {
    /**
     * Index of the record in the input.
     */
    int32_t record_index;
    /**
     * Kafka's error code.
     */
    int32_t kafka_code;
} klog_record_error;

/**
 * Append options. Every field except struct_size defaults to zero.
 */
typedef struct {
    /**
     * sizeof(klog_append_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_APPEND_ bits.
     */
    uint32_t flags;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * KLOG_ORIGIN_ constant.
     */
    uint32_t origin;
    /**
     * Used with KLOG_APPEND_HAS_EPOCH.
     */
    int32_t leader_epoch;
    /**
     * KLOG_COMPRESSION_ constant. Not used for encoded batches.
     */
    int32_t compression;
    /**
     * Compression level, as in Kafka. 0 selects the codec's default, or the topic's with KLOG_COMPRESSION_CONFIG.
     */
    int32_t compression_level;
    /**
     * Used with KLOG_APPEND_HAS_PRODUCER.
     */
    int32_t base_sequence;
    /**
     * Used with KLOG_APPEND_HAS_PRODUCER.
     */
    int64_t producer_id;
    /**
     * Used with KLOG_APPEND_HAS_PRODUCER.
     */
    int32_t producer_epoch;
    /**
     * KLOG_DURABILITY_ constant.
     */
    uint32_t durability;
    /**
     * Receives the errors of rejected records; may be null.
     */
    klog_record_error *record_errors;
    /**
     * Capacity of record_errors.
     */
    uint64_t record_errors_cap;
    /**
     * Used with KLOG_APPEND_IF_LOG_END.
     */
    int64_t expected_log_end;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[5];
} klog_append_options;

/**
 * The result of an append.
 */
typedef struct {
    /**
     * In: sizeof(klog_append_result).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * First offset assigned, -1 if nothing was appended.
     */
    int64_t first_offset;
    /**
     * Last offset assigned, -1 if nothing was appended.
     */
    int64_t last_offset;
    /**
     * The first offset that can be read.
     */
    int64_t log_start_offset;
    /**
     * The append time if the topic uses LogAppendTime, otherwise -1.
     */
    int64_t log_append_time_ms;
    /**
     * The largest timestamp, -1 for none.
     */
    int64_t max_timestamp;
    /**
     * Bytes written.
     */
    uint64_t bytes_appended;
    /**
     * Number of records.
     */
    uint32_t records;
    /**
     * Number of entries written to record_errors.
     */
    uint32_t record_error_count;
    /**
     * 1 if the append advanced the high watermark, otherwise 0.
     */
    int32_t hw_change;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_append_result;

/**
 * Appends records atomically as one batch. The records are copied. If count is 0, the call succeeds with offsets of
 * -1. A rejected or failed append changes nothing.
 *
 * KLOG_APPEND_HAS_PRODUCER makes the batch idempotent, and KLOG_APPEND_TRANSACTIONAL adds it to the producer's
 * transaction. A duplicate of one of the producer's last five batches returns KLOG_OK with the original offsets.
 * Errors of individual records are written to opts->record_errors, up to its capacity.
 *
 * Errors: KLOG_ERR_MESSAGE_TOO_LARGE, KLOG_ERR_RECORD_LIST_TOO_LARGE, KLOG_ERR_INVALID_RECORD,
 * KLOG_ERR_INVALID_TIMESTAMP, KLOG_ERR_LOG_END_MISMATCH, KLOG_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER,
 * KLOG_ERR_INVALID_PRODUCER_EPOCH, KLOG_ERR_INVALID_TXN_STATE, KLOG_ERR_TOO_LARGE, KLOG_ERR_FENCED_LEADER_EPOCH,
 * KLOG_ERR_NO_SPACE, KLOG_ERR_KAFKA_STORAGE_ERROR, KLOG_ERR_DIR_OFFLINE, KLOG_ERR_CLOSED.
 *
 * An append syncs with KLOG_DURABILITY_FSYNC, when flush.messages is reached, when it starts a leader epoch, and at
 * some rolls (docs/reference/c-abi.md). So does the first append after the log was loaded or truncated, after klog_roll, and
 * after a full disk. With KLOG_APPEND_NONBLOCK those return KLOG_ERR_WOULD_BLOCK instead.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs, C3 (may block on disk I/O). records
 * is required unless count is 0; opts, out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_append(klog_log log,
                        const klog_record *records,
                        size_t count,
                        const klog_append_options *opts,
                        klog_append_result *out,
                        klog_error *err);

/**
 * Record: timestamp_ms is valid. Set by reads. If it is not set, an append uses the current time.
 */
#define KLOG_RECORD_HAS_TIMESTAMP 1

/**
 * Record: a control record. Set by reads; not for appends.
 */
#define KLOG_RECORD_CONTROL 2

/**
 * Record: belongs to a transaction. Set by reads, ignored by appends.
 */
#define KLOG_RECORD_TRANSACTIONAL 4

/**
 * Record: its timestamp is the time of the append. Set by reads, ignored by appends.
 */
#define KLOG_RECORD_LOG_APPEND_TIME 8

/**
 * Append: use producer_id, producer_epoch and base_sequence.
 */
#define KLOG_APPEND_HAS_PRODUCER 1

/**
 * Append: use leader_epoch. The default is the log's latest epoch, or 0.
 */
#define KLOG_APPEND_HAS_EPOCH 2

/**
 * Append: accept a leader epoch below the log's latest and drop the later epochs, as Kafka does.
 */
#define KLOG_APPEND_ANY_EPOCH 4

/**
 * Append: fail with KLOG_ERR_LOG_END_MISMATCH unless the log end offset is expected_log_end.
 */
#define KLOG_APPEND_IF_LOG_END 8

/**
 * In klog_append_options.flags, with KLOG_APPEND_HAS_PRODUCER: the records belong to the producer's transaction.
 */
#define KLOG_APPEND_TRANSACTIONAL 16

/**
 * Append: markers in encoded batches use transaction version 2, which bumps the producer epoch with each transaction.
 * The default is version 1.
 */
#define KLOG_APPEND_TXN_V2 32

/**
 * For klog_append, klog_append_packed and klog_append_batches: only write to the page cache. An append that may sync,
 * roll, free space or wait for another thread's sync returns KLOG_ERR_WOULD_BLOCK and changes nothing. Repeat it without
 * this flag on a thread that may block. Only a write that the disk has failed still syncs, to undo itself.
 */
#define KLOG_APPEND_NONBLOCK 64

/**
 * Durability: written to the page cache, as in Kafka. Survives a process crash. Background work syncs it later: after
 * flush.ms, or by default after 1 second, and up to 30 seconds with many active logs. A broker's partition, and any log
 * with klog.defaults=kafka, has no such default.
 */
#define KLOG_DURABILITY_PAGE_CACHE 0

/**
 * Durability: synced to disk. Survives power loss.
 */
#define KLOG_DURABILITY_FSYNC 1

/**
 * Compression: the topic's compression.type; "producer" there means none.
 */
#define KLOG_COMPRESSION_CONFIG 0

/**
 * Compression: none. This and the following values are Kafka's codec id plus 1.
 */
#define KLOG_COMPRESSION_NONE 1

/**
 * Compression: gzip.
 */
#define KLOG_COMPRESSION_GZIP 2

/**
 * Compression: snappy.
 */
#define KLOG_COMPRESSION_SNAPPY 3

/**
 * Compression: lz4.
 */
#define KLOG_COMPRESSION_LZ4 4

/**
 * Compression: zstd.
 */
#define KLOG_COMPRESSION_ZSTD 5

/**
 * Syncs all records below upto_offset (-1: the whole log) to disk and advances the recovery point. A failure takes the
 * log directory offline.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). flags is 0; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_flush(klog_log log,
                       int64_t upto_offset,
                       uint32_t flags,
                       klog_error *err);

/* ==============================================================================================================
 * 3. Fetch
 * ============================================================================================================== */

/**
 * Handle of a cancellation token (klog_cancel_create).
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_cancel;

/**
 * Read options. Every field except struct_size defaults to zero.
 */
typedef struct {
    /**
     * sizeof(klog_read_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_READ_ bits.
     */
    uint32_t flags;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * KLOG_ISOLATION_ constant.
     */
    uint32_t isolation;
    /**
     * Maximum bytes per read. Default: the buffer size; a cursor starts at 16 KiB and grows to 256 KiB.
     */
    uint64_t max_bytes;
    /**
     * Maximum records per cursor call. Default: no limit.
     */
    uint32_t max_records;
    /**
     * The reader's current leader epoch, used with KLOG_READ_HAS_EPOCH. Otherwise 0.
     */
    int32_t leader_epoch;
    /**
     * With timeout_ms: the number of bytes to wait for. Default: 1.
     */
    uint64_t min_bytes;
    /**
     * Time to wait for min_bytes: 0 does not wait, -1 waits indefinitely.
     */
    int64_t timeout_ms;
    /**
     * Cancellation token; may be null.
     */
    klog_cancel cancel;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[6];
} klog_read_options;

/**
 * Handle of a cursor: a read position in a log.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_cursor;

/**
 * Opens a cursor at start_offset, which may be inside a batch. The offset is checked by the first read. The options
 * apply to every read: with a nonzero timeout_ms the cursor waits for new records. opts->cancel applies for as long as
 * the token is open. start_offset may also be a KLOG_OFFSET_ constant.
 *
 * If the cursor lags so far that compaction removes a tombstone which it has yet to read, one read returns
 * KLOG_ERR_OFFSET_OUT_OF_RANGE. The next read continues at the same position.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O) or, with KLOG_OFFSET_LAST, C2 (page cache I/O).
 * opts and err are nullable; out is required, null on failure.
 */
KLOG_NODISCARD
klog_status klog_cursor_open(klog_log log,
                             int64_t start_offset,
                             const klog_read_options *opts,
                             klog_cursor *out,
                             klog_error *err);

/**
 * As the offset of a cursor, klog_read, klog_view_open or klog_aborted_txns: the log start offset.
 */
#define KLOG_OFFSET_EARLIEST -101

/**
 * As a cursor's offset: the end of what its isolation can read, so that it returns only new records.
 */
#define KLOG_OFFSET_LATEST -102

/**
 * As a cursor's offset: the last record that it can return, or else KLOG_OFFSET_LATEST. Finding it reads the log.
 */
#define KLOG_OFFSET_LAST -103

/**
 * The result of a read.
 */
typedef struct {
    /**
     * In: sizeof(klog_read_result).
     */
    uint32_t struct_size;
    /**
     * KLOG_READF_ bits.
     */
    uint32_t flags;
    /**
     * Bytes in the buffer.
     */
    uint64_t bytes;
    /**
     * With KLOG_ERR_BUFFER_TOO_SMALL: the required buffer size.
     */
    uint64_t bytes_needed;
    /**
     * Number of records (cursor).
     */
    uint32_t records;
    /**
     * Number of batches (klog_read).
     */
    uint32_t batches;
    /**
     * The first offset returned. For klog_read it may be below the requested offset.
     */
    int64_t first_offset;
    /**
     * The offset at which to continue reading.
     */
    int64_t next_offset;
    /**
     * The first offset that can be read.
     */
    int64_t log_start_offset;
    /**
     * As in klog_log_info.
     */
    int64_t high_watermark;
    /**
     * As in klog_log_info.
     */
    int64_t last_stable_offset;
    /**
     * The next offset to be assigned.
     */
    int64_t log_end_offset;
    /**
     * With KLOG_ISOLATION_TXN_COMMITTED: the number of aborted transactions that klog_aborted_txns lists (klog_read).
     */
    uint32_t aborted_txns;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * Base offset of the segment that was read, or -1 if no data was returned (klog_read).
     */
    int64_t segment_base_offset;
    /**
     * Byte position of the data in that segment (klog_read).
     */
    uint64_t position;
    /**
     * With KLOG_ISOLATION_TXN_COMMITTED: the upto argument for klog_aborted_txns (klog_read). Otherwise -1.
     */
    int64_t aborted_upto;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[3];
} klog_read_result;

/**
 * Returns up to min(cap, max_records) records. Their keys, values and headers are valid until the next call on the
 * cursor. out->records is the number of records, and out->next_offset the cursor's new position.
 *
 * At the end of the readable data, returns KLOG_ERR_END if timeout_ms is 0, or KLOG_ERR_WOULD_BLOCK if an open
 * transaction stops the default isolation there. Otherwise it waits for opts->min_bytes; when the timeout expires it
 * returns the available records, or KLOG_ERR_TIMED_OUT if there are none. out is written in all these cases. A wait
 * can also end with KLOG_ERR_CANCELLED or KLOG_ERR_CLOSED. The cursor keeps its position.
 *
 * Checksums are verified. Corruption is reported once, after the records that precede it, and the next call resumes
 * after it.
 *
 * A truncation drops the records that the cursor has read ahead. If it removed records below the cursor's position,
 * one call returns KLOG_ERR_OFFSET_OUT_OF_RANGE with KLOG_ERRF_LOG_TRUNCATED, even if cap is 0. err->offset is then the
 * first offset that was removed, and the next call resumes at out->next_offset.
 *
 * Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with timeout_ms, C4 (may wait). records
 * is required unless cap is 0; out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_cursor_next(klog_cursor cursor,
                             klog_record *records,
                             size_t cap,
                             klog_read_result *out,
                             klog_error *err);

/**
 * Closes the cursor and invalidates its records. A call waiting on it returns KLOG_ERR_CLOSED.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
 */
klog_status klog_cursor_close(klog_cursor cursor);

/**
 * Reads complete batches from one segment, as a broker's fetch does, starting with the batch that contains
 * start_offset. Returns up to min(max_bytes, cap) bytes, but the first batch may exceed max_bytes. At the end of the
 * log, returns KLOG_OK with 0 bytes. Continue at out->next_offset.
 *
 * start_offset may be KLOG_OFFSET_EARLIEST. The first batch can hold records below start_offset, even deleted ones.
 *
 * With a nonzero opts->timeout_ms, first waits until opts->min_bytes are available or the timeout expires. The result
 * may still be smaller at the end of a segment. If there is no data, returns KLOG_ERR_TIMED_OUT (out still has the
 * offsets), KLOG_ERR_CANCELLED, KLOG_ERR_CLOSED or KLOG_ERR_DIR_OFFLINE.
 *
 * Errors: KLOG_ERR_OFFSET_OUT_OF_RANGE; KLOG_ERR_FENCED_LEADER_EPOCH and KLOG_ERR_UNKNOWN_LEADER_EPOCH with
 * KLOG_READ_HAS_EPOCH; KLOG_ERR_BUFFER_TOO_SMALL, with out->bytes_needed, if the first batch exceeds cap. Unlike a
 * cursor, this call does not verify checksums. If start_offset is in a batch whose length or offsets are corrupt, it
 * returns KLOG_ERR_CORRUPT_MESSAGE and sets out->next_offset to the offset to resume at.
 * The contents of buf are unspecified beyond out->bytes and after an
 * error.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, with opts->timeout_ms, C4 (may wait). buf may be
 * null with cap 0; opts and err are nullable; out is required.
 */
KLOG_NODISCARD
klog_status klog_read(klog_log log,
                      int64_t start_offset,
                      const klog_read_options *opts,
                      void *buf,
                      size_t cap,
                      klog_read_result *out,
                      klog_error *err);

/**
 * Read: return the first batch only if it fits in max_bytes (Kafka's minOneMessage = false). A max_bytes of 0 still
 * selects the default, so skip the read when a fetch has no bytes left.
 */
#define KLOG_READ_NO_MIN_ONE 1

/**
 * Cursor: also return control records.
 */
#define KLOG_READ_CONTROL 2

/**
 * Read: return exactly the bytes that Kafka's log would. max_bytes is taken literally, even 0, so the last batch may
 * be partial. A smaller cap returns KLOG_ERR_BUFFER_TOO_SMALL. Not for cursors.
 */
#define KLOG_READ_SLICE 4

/**
 * klog_cursor_next_packed, klog_decode_packed: put an entry of kind 2, with the batch header, before the first
 * returned record of each batch. For message formats 0 and 1, both of its offsets are the stored offset.
 * klog_cursor_next ignores the flag.
 */
#define KLOG_READ_BATCH_INFO 8

/**
 * Read: check leader_epoch against the log's latest epoch. An older one returns KLOG_ERR_FENCED_LEADER_EPOCH, a newer
 * one KLOG_ERR_UNKNOWN_LEADER_EPOCH.
 */
#define KLOG_READ_HAS_EPOCH 16

/**
 * klog_view_open: read only the batch headers at both ends of the view, as Kafka does for a fetch. The cost is then the
 * same for any size. The view may contain a corrupt range, so its reader must validate the batches, and continue
 * after its last valid one instead of at next_offset.
 */
#define KLOG_READ_UNCHECKED 32

/**
 * klog_cursor_next_packed: entries may have the positions of their key and value in place of a copy
 * (docs/reference/format.md). This is for bindings; klog_pack.h does not read such entries.
 */
#define KLOG_READ_IN_PLACE 64

/**
 * klog_read_result.flags: the first batch is larger than max_bytes.
 */
#define KLOG_READF_FIRST_INCOMPLETE 1

/**
 * The default isolation: a cursor or a get skips aborted records, and reads up to the first open transaction. If that
 * stops it before the log end, a call that does not wait returns KLOG_ERR_WOULD_BLOCK. For encoded batches, and with
 * klog.defaults=kafka, this is KLOG_ISOLATION_LOG_END.
 */
#define KLOG_ISOLATION_DECIDED 0

/**
 * Isolation: read up to the log end offset, with the records of open and aborted transactions.
 */
#define KLOG_ISOLATION_LOG_END 3

/**
 * Isolation: read up to the high watermark.
 */
#define KLOG_ISOLATION_HIGH_WATERMARK 1

/**
 * Isolation: read up to the last stable offset (read_committed).
 */
#define KLOG_ISOLATION_TXN_COMMITTED 2

/**
 * Returns the log end offset: the next offset to be assigned.
 *
 * Thread class T0 (thread-safe), cost class C0 (lock-free). out is required.
 */
KLOG_NODISCARD
klog_status klog_log_end_offset(klog_log log,
                                int64_t *out);

/**
 * A consistent snapshot of a log's offsets and sizes.
 */
typedef struct {
    /**
     * In: sizeof(klog_log_info).
     */
    uint32_t struct_size;
    /**
     * KLOG_LOG_HAS_TOPIC_ID if topic_id is valid.
     */
    uint32_t flags;
    /**
     * The partition.
     */
    int32_t partition;
    /**
     * The latest leader epoch, -1 for none.
     */
    int32_t latest_epoch;
    /**
     * The topic's id.
     */
    uint8_t topic_id[16];
    /**
     * The first offset that can be read.
     */
    int64_t log_start_offset;
    /**
     * The high watermark. It equals the log end offset unless the caller manages it.
     */
    int64_t high_watermark;
    /**
     * Readers of committed transactions stop here.
     */
    int64_t last_stable_offset;
    /**
     * The next offset to be assigned.
     */
    int64_t log_end_offset;
    /**
     * All records below this offset have been flushed.
     */
    int64_t recovery_point;
    /**
     * The first offset not yet compacted; -1 if the log was never compacted or is read-only.
     */
    int64_t first_dirty_offset;
    /**
     * Number of segments.
     */
    uint64_t segments;
    /**
     * Bytes of all .log files.
     */
    uint64_t bytes;
    /**
     * Number of known producers.
     */
    uint64_t producers;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[8];
} klog_log_info;

/**
 * Returns a consistent snapshot of a log's offsets, epoch and sizes. The first call for a directory reads its cleaner
 * checkpoint. Waits while another thread holds the log's append lock; klog_log_end_offset never does.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_log_get_info(klog_log log,
                              klog_log_info *out,
                              klog_error *err);

/* ==============================================================================================================
 * 4. Retention
 * ============================================================================================================== */

/**
 * Creates an empty configuration: KLOG_CONFIG_BROKER for klog_manager_open, KLOG_CONFIG_TOPIC for klog_log_open.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O). out is required, null on failure; err is
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_config_create(uint32_t kind,
                               klog_config *out,
                               klog_error *err);

/**
 * A config of broker keys and topic overrides, for klog_manager_open.
 */
#define KLOG_CONFIG_BROKER 0

/**
 * A config of topic keys, for klog_log_open.
 */
#define KLOG_CONFIG_TOPIC 1

/**
 * Parses text in the server.properties format (ISO-8859-1 with \uXXXX escapes). topic.NAME.KEY lines set topic
 * overrides. An invalid value changes nothing and returns an error with the line in err->record_index.
 *
 * So does an unknown key, with KLOG_ERR_UNKNOWN_CONFIG. In a broker config that applies to topic keys, and to keys that
 * start with log., klog. or topic. Any other may be a plug-in's, and is only a warning when the config is used.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). properties is required unless len is 0; err is
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_config_load(klog_config config,
                             const char *properties,
                             size_t len,
                             klog_error *err);

/**
 * Replaces all overrides of the log's topic with the given topic config. They apply to every partition of the topic,
 * which becomes managed, and are durable on KLOG_OK. If they omit cleanup.policy=compact or a longer retention, the
 * topic gets limits of -1, so that no inherited limit starts deleting (docs/reference/topic-configuration.md). A limit of
 * -1 stays if they omit it. klog_log_alter_config changes single keys.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable. KLOG_ERR_INVALID_CONFIG if
 * they contradict each other.
 */
KLOG_NODISCARD
klog_status klog_log_set_config(klog_log log,
                                klog_config overrides,
                                klog_error *err);

/**
 * Closes a configuration. Managers and logs opened with it keep their own copy.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
 */
klog_status klog_config_close(klog_config config);

/**
 * The result of a retention pass.
 */
typedef struct {
    /**
     * In: sizeof(klog_retain_result).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * Segments deleted (in a dry run: that would be deleted).
     */
    uint64_t segments_deleted;
    /**
     * Their size in bytes.
     */
    uint64_t bytes_deleted;
    /**
     * The resulting log start offset; -1 for a pass over all logs.
     */
    int64_t log_start_offset;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_retain_result;

/**
 * Applies retention to one log or, with a null log (id 0), to all managed logs that are not compacted. Deletes the
 * oldest segments that are below the log start offset or exceed retention.bytes or retention.ms. Files are renamed
 * immediately and removed after file.delete.delay.ms; reads in progress continue. KLOG_DRY_RUN deletes nothing.
 *
 * docs/reference/topic-configuration.md defines which logs are managed. Retention applies to a named log even if it is
 * unmanaged. Only stated limits apply.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_retain(klog_manager manager,
                        klog_log only,
                        uint32_t flags,
                        klog_retain_result *out,
                        klog_error *err);

/**
 * klog_retain, klog_clean: report what would be removed, and change nothing.
 */
#define KLOG_DRY_RUN 1

/**
 * Starts a new segment at the log end and writes its base offset to *new_base_offset.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). new_base_offset and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_roll(klog_log log,
                      int64_t *new_base_offset,
                      klog_error *err);

/**
 * Durably advances the log start offset to before_offset, like DeleteRecords, and writes the result to
 * *log_start_offset. Retention frees the space later. To delete all records, pass the result of klog_log_end_offset.
 * Returns KLOG_ERR_OFFSET_OUT_OF_RANGE if before_offset is negative or above the high watermark.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). log_start_offset and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_delete_records(klog_log log,
                                int64_t before_offset,
                                int64_t *log_start_offset,
                                klog_error *err);

/* ==============================================================================================================
 * 5. Compaction
 * ============================================================================================================== */

/**
 * Compaction options. Fields left at zero use the configuration.
 */
typedef struct {
    /**
     * In: sizeof(klog_clean_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_DRY_RUN, KLOG_CLEAN_ROLL, KLOG_CLEAN_HAS_FIRST_DIRTY.
     */
    uint32_t flags;
    /**
     * When no log is given: compact only logs above this dirty ratio. Default: each log's min.cleanable.dirty.ratio.
     */
    double min_dirty_ratio;
    /**
     * Size of the offset map, at 24 bytes per slot. Default: log.cleaner.dedupe.buffer.size / log.cleaner.threads.
     */
    uint64_t map_bytes;
    /**
     * Limit on read and write throughput. Default: log.cleaner.io.max.bytes.per.second.
     */
    uint64_t io_bytes_per_second;
    /**
     * When no log is given: the maximum number of passes. Default: no limit.
     */
    uint32_t max_logs;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * Time limit in ms. Default: no limit.
     */
    int64_t timeout_ms;
    /**
     * Cancellation token; may be null.
     */
    klog_cancel cancel;
    /**
     * Start of the dirty section, used with KLOG_CLEAN_HAS_FIRST_DIRTY. Default: the cleaner checkpoint.
     */
    int64_t first_dirty_offset;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[3];
} klog_clean_options;

/**
 * The result of compaction, summed over all passes.
 */
typedef struct {
    /**
     * In: sizeof(klog_clean_result).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * Number of passes.
     */
    uint64_t logs_cleaned;
    /**
     * Bytes read.
     */
    uint64_t bytes_read;
    /**
     * Bytes written to the new segments.
     */
    uint64_t bytes_written;
    /**
     * Records read.
     */
    uint64_t records_read;
    /**
     * Records retained.
     */
    uint64_t records_kept;
    /**
     * Records superseded by a later record with the same key.
     */
    uint64_t dropped_superseded;
    /**
     * Expired tombstones.
     */
    uint64_t dropped_tombstones;
    /**
     * Records without a key.
     */
    uint64_t dropped_no_key;
    /**
     * Records of aborted transactions.
     */
    uint64_t dropped_aborted;
    /**
     * Markers of transactions with no remaining records.
     */
    uint64_t dropped_markers;
    /**
     * Capacity of the largest offset map.
     */
    uint64_t map_slots;
    /**
     * Slots used in that map.
     */
    uint64_t map_slots_used;
    /**
     * Elapsed time.
     */
    uint64_t elapsed_ms;
    /**
     * Time spent throttled.
     */
    uint64_t throttled_ms;
    /**
     * The new first dirty offset; -1 if no log was given, or no pass has compacted it since the last such call.
     */
    int64_t first_dirty_offset;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_clean_result;

/**
 * Compacts one log in a single pass, whatever its dirty ratio. With a null log (id 0), compacts all managed logs that
 * are dirty enough, dirtiest first. With KLOG_DRY_RUN, examines each log once and changes nothing.
 *
 * Errors: KLOG_ERR_INVALID_CONFIG if cleanup.policy does not include compact; KLOG_ERR_CLEAN_PAUSED;
 * KLOG_ERR_CLEAN_ABORTED if the log was truncated, deleted or paused during the pass;
 * KLOG_ERR_CORRUPT_MESSAGE for a corrupt batch, which leaves the log unchanged. With several logs, the first
 * error is returned after the others are compacted. After KLOG_ERR_TIMED_OUT or KLOG_ERR_CANCELLED, completed work is
 * kept.
 *
 * The call waits for another pass over a named log. It returns KLOG_ERR_BUSY instead for a broker's partition, and
 * with klog.defaults=kafka.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). opts, out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_clean(klog_manager manager,
                       klog_log only,
                       const klog_clean_options *opts,
                       klog_clean_result *out,
                       klog_error *err);

/**
 * klog_clean: roll first, so that the records of the active segment are compacted too. Requires a log.
 */
#define KLOG_CLEAN_ROLL 2

/**
 * klog_clean: use klog_clean_options.first_dirty_offset. Requires a log.
 */
#define KLOG_CLEAN_HAS_FIRST_DIRTY 4

/* ==============================================================================================================
 * 6. More ways to append
 * ============================================================================================================== */

/**
 * One append of klog_append_many. log, records and count are inputs; the other fields are outputs.
 */
typedef struct {
    /**
     * Where to append.
     */
    klog_log log;
    /**
     * The records of one batch.
     */
    const klog_record *records;
    /**
     * Number of records.
     */
    uint64_t count;
    /**
     * Out: first offset assigned, -1 if nothing was appended.
     */
    int64_t first_offset;
    /**
     * Out: last offset assigned, -1 if nothing was appended.
     */
    int64_t last_offset;
    /**
     * Out: the append time if the topic uses LogAppendTime, otherwise -1.
     */
    int64_t log_append_time_ms;
    /**
     * Out: the status of this append.
     */
    klog_status status;
    /**
     * Out: Kafka's error code, or 0.
     */
    int32_t kafka_code;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved;
} klog_append_item;

/**
 * Appends to many logs of a manager in one call. Each item becomes one batch, as with klog_append, and gets its own
 * status. Items are appended in order, and a failure does not stop the rest. With KLOG_DURABILITY_FSYNC each log is
 * synced once, at the end.
 *
 * Returns KLOG_OK, or the status of the first failed item, which err describes. The outputs of every item are set,
 * unless the call's own arguments are invalid; then nothing is appended. KLOG_APPEND_IF_LOG_END and record_errors are
 * not allowed (KLOG_ERR_INVALID_ARGUMENT).
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
 * disk I/O). items is required unless count is 0; opts and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_append_many(klog_manager manager,
                             klog_append_item *items,
                             size_t count,
                             const klog_append_options *opts,
                             klog_error *err);

/**
 * Returns the partition that Kafka's Java producer chooses for a key in a topic with that many partitions.
 * Returns KLOG_ERR_INVALID_PARTITIONS if there is not at least one.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). key is required unless key_len is 0; out is required; err is
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_partition_for_key(const void *key,
                                   size_t key_len,
                                   int32_t partitions,
                                   int32_t *out,
                                   klog_error *err);

/**
 * Appender options. Every field except struct_size defaults to zero.
 */
typedef struct {
    /**
     * sizeof(klog_appender_options).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * Options for each batch (copied), or null for the defaults. The origin must be KLOG_ORIGIN_CLIENT;
     * KLOG_APPEND_IF_LOG_END and record_errors are not allowed.
     */
    const klog_append_options *append;
    /**
     * Uncompressed size at which a batch is closed, also limited by max.message.bytes. Default: 65536.
     */
    uint64_t batch_bytes;
    /**
     * Number of pending bytes at which klog_appender_add blocks. Default: 16777216.
     */
    uint64_t queue_bytes;
    /**
     * Time that a partial batch waits for more records. Default: no delay.
     */
    int64_t linger_us;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[6];
} klog_appender_options;

/**
 * Handle of an appender, which batches small appends to one log.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_appender;

/**
 * Opens an appender, which combines small appends from many threads into larger batches for higher throughput. With
 * KLOG_DURABILITY_FSYNC they share one fsync (group commit). Records reach the log in ticket order.
 *
 * A caller that waits for a ticket, flushes or finds the queue full appends all pending records, unless another thread
 * is already doing so. If the manager has background threads, a library thread also appends batches when they are full
 * or after opts->linger_us. Otherwise, records that nobody waits for stay queued until the queue is full, or the
 * appender or its manager is closed.
 *
 * With KLOG_APPEND_HAS_PRODUCER, sequence numbers start at base_sequence and continue across batches. A rejected batch
 * uses none.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O). opts and err are nullable; out is required, null
 * on failure. KLOG_ERR_INVALID_ARGUMENT with KLOG_APPEND_IF_LOG_END, record_errors or another origin than
 * KLOG_ORIGIN_CLIENT.
 */
KLOG_NODISCARD
klog_status klog_appender_open(klog_log log,
                               const klog_appender_options *opts,
                               klog_appender *out,
                               klog_error *err);

/**
 * Queues records to be appended atomically and in order. The records are copied and validated; errors that depend on
 * the log are reported by klog_appender_wait and reject only this add. *ticket identifies the records, and is 0 if
 * count is 0. Blocks only while the queue is full (opts->queue_bytes bytes are pending).
 *
 * If the queue is full, this call drains it, unless another thread is doing so. In that case it returns
 * KLOG_ERR_QUEUE_FULL if timeout_ms is 0, or KLOG_ERR_TIMED_OUT after timeout_ms (-1: no limit). Returns
 * KLOG_ERR_CLOSED if the appender or manager is closed. After an error nothing has been queued.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). records is required unless count is 0; ticket and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_appender_add(klog_appender appender,
                              const klog_record *records,
                              size_t count,
                              int64_t timeout_ms,
                              uint64_t *ticket,
                              klog_error *err);

/**
 * Waits until a ticket's records are appended and, with KLOG_DURABILITY_FSYNC, synced. out->first_offset, last_offset
 * and records describe the ticket; the other fields describe its batch. Any thread may wait for a ticket, repeatedly,
 * and after the manager is closed. At least the last 16000 results are kept.
 *
 * Returns the error of the records' append, if any. After KLOG_ERR_TIMED_OUT (timeout_ms 0: do not wait, -1: no limit)
 * or KLOG_ERR_CANCELLED the records are still queued, and the caller can wait again. An append in progress is not
 * interrupted. Returns KLOG_ERR_CLOSED if KLOG_CLOSE_DISCARD or KLOG_CLOSE_ABANDON dropped the records, and
 * KLOG_ERR_INVALID_ARGUMENT for an unknown or expired ticket.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). cancel may be null; out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_appender_wait(klog_appender appender,
                               uint64_t ticket,
                               int64_t timeout_ms,
                               klog_cancel cancel,
                               klog_append_result *out,
                               klog_error *err);

/**
 * Waits until all records added so far are appended and, with KLOG_DURABILITY_FSYNC, synced. Returns the first error
 * since the last flush, including errors of tickets that nobody waited for.
 *
 * Returns KLOG_ERR_TIMED_OUT after timeout_ms (0: do not wait, -1: no limit). After the manager is closed, returns
 * KLOG_OK if every record was appended.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_appender_flush(klog_appender appender,
                                int64_t timeout_ms,
                                klog_error *err);

/**
 * Flushes and closes the appender. With KLOG_CLOSE_DISCARD, queued records are dropped and their waiters get
 * KLOG_ERR_CLOSED. If the flush fails, the handle is still closed and the error is returned. An appender may be closed
 * after its manager: klog_manager_close appends the queued records, except with KLOG_CLOSE_ABANDON.
 *
 * Thread class T2 (thread-safe, serialized), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3
 * (may block on disk I/O). err is nullable.
 */
klog_status klog_appender_close(klog_appender appender,
                                uint32_t flags,
                                klog_error *err);

/**
 * klog_appender_close: discard records that are still queued.
 */
#define KLOG_CLOSE_DISCARD 2

/**
 * klog_appender_close: keep the handle valid for klog_appender_wait. Close it again without this flag to release it.
 */
#define KLOG_CLOSE_KEEP_RESULTS 4

/* ==============================================================================================================
 * 7. More ways to read
 * ============================================================================================================== */

/**
 * Copies the record at offset or, with KLOG_OFFSET_LAST, the last record into buf, without waiting. The key, value and
 * headers of *record point into buf. If record is null, buf receives a packed buffer (docs/reference/format.md) instead.
 * isolation is a KLOG_ISOLATION_ constant. Checksums are verified.
 *
 * Returns KLOG_ERR_END at the log end, and if the record was compacted away, is a control record or is hidden by the
 * isolation. Returns KLOG_ERR_OFFSET_OUT_OF_RANGE outside the log. With the default isolation, returns
 * KLOG_ERR_WOULD_BLOCK from the first offset of an open transaction on, and for the last record. *needed receives the
 * buffer size that the record needs; if cap is less, returns KLOG_ERR_BUFFER_TOO_SMALL.
 *
 * The manager keeps the batches of its last 16 gets, up to 8 MiB, so another get from one of them needs no I/O.
 * Gets of consecutive offsets read ahead, as a cursor does.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O). buf may be null with cap 0; record, needed and err are
 * nullable.
 *
 * # Safety
 *
 * Each pointer that is not null must be valid for writing; buf for cap bytes.
 */
KLOG_NODISCARD
klog_status klog_get(klog_log log,
                     int64_t offset,
                     uint32_t isolation,
                     void *buf,
                     size_t cap,
                     klog_record *record,
                     size_t *needed,
                     klog_error *err);

/**
 * Returns the record at offset or, with KLOG_OFFSET_LAST, the last record, without waiting. It is valid until the next
 * call on the cursor, which continues after it. Returns KLOG_ERR_END at the log end, and if the record was compacted
 * away or is hidden by the cursor's options. Returns KLOG_ERR_OFFSET_OUT_OF_RANGE outside the log, and
 * KLOG_ERR_WOULD_BLOCK as klog_get does. A record in the same batch as the last one needs no I/O.
 *
 * Thread class T1 (one thread at a time), cost class C2 (page cache I/O). record is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_cursor_get(klog_cursor cursor,
                            int64_t offset,
                            klog_record *record,
                            klog_error *err);

/**
 * Moves the cursor to offset, which is checked by the next read. Records returned earlier become invalid. offset may
 * also be a KLOG_OFFSET_ constant. Earlier truncations are no longer reported.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O) or, with KLOG_OFFSET_LAST, C2 (page cache I/O). err
 * is nullable.
 */
KLOG_NODISCARD
klog_status klog_cursor_seek(klog_cursor cursor,
                             int64_t offset,
                             klog_error *err);

/**
 * Moves the cursor to the first of the last count records that it can return, or to the log start offset if there are
 * fewer. It counts records, so the offsets that compaction, markers and its isolation leave out do not matter. Corrupt
 * records are not counted, and the read that reaches them reports them. Otherwise it acts like klog_cursor_seek.
 *
 * Thread class T1 (one thread at a time), cost class C2 (page cache I/O). err is nullable.
 *
 * # Safety
 *
 * err must be null or valid for writing.
 */
KLOG_NODISCARD
klog_status klog_cursor_seek_tail(klog_cursor cursor,
                                  uint64_t count,
                                  klog_error *err);

/**
 * Returns the offset at which the next read continues.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). offset is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_cursor_position(klog_cursor cursor,
                                 int64_t *offset,
                                 klog_error *err);

/**
 * Returns how many offsets klog_cursor_resume skipped because retention had deleted the group's position. A group in
 * klog.retention.groups that has never committed counts from offset 0. For any other cursor the count is 0.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). count is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_cursor_skipped(klog_cursor cursor,
                                uint64_t *count,
                                klog_error *err);

/**
 * The result of a lookup by timestamp.
 */
typedef struct {
    /**
     * In: sizeof(klog_timestamp_offset).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * The record's timestamp; -1 for the earliest and latest offsets.
     */
    int64_t timestamp_ms;
    /**
     * The record's offset; -1 if no record matches.
     */
    int64_t offset;
    /**
     * Leader epoch of its batch, -1 for none.
     */
    int32_t leader_epoch;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
} klog_timestamp_offset;

/**
 * Finds the first record at or after timestamp_ms. Special values: -1 latest, -2 and -4 earliest, -3 the largest
 * timestamp; -5 and -6 return KLOG_ERR_UNSUPPORTED. If no record matches, returns KLOG_OK with offset -1. Unlike in
 * Kafka, the search continues after a segment whose matching records were deleted or compacted.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_offset_for_timestamp(klog_log log,
                                      int64_t timestamp_ms,
                                      klog_timestamp_offset *out,
                                      klog_error *err);

/* ==============================================================================================================
 * 8. Reading a whole topic
 * ============================================================================================================== */

/**
 * Options of klog_topic_cursor_open. Set struct_size; the other fields default to zero.
 */
typedef struct {
    /**
     * sizeof(klog_topic_cursor_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_CURSOR_ bits.
     */
    uint32_t flags;
    /**
     * Where a partition starts unless the group has a commit: 0 for its log start offset, KLOG_OFFSET_LATEST for its end, or
     * a time in ms since 1970 for its first record with at least that timestamp. A partition that is newer than the cursor,
     * or than the group's commits in the topic, does not start at its end.
     */
    int64_t from_ms;
    /**
     * Nonzero: each partition ends before its first record with at least this timestamp, and following ends at this time.
     */
    int64_t until_ms;
    /**
     * The NUL-terminated name of the consumer group at whose commits the cursor starts, or null.
     */
    const char *group;
    /**
     * The memory for the records of all partitions, beside one batch that is larger. Default: 64 MiB.
     */
    uint64_t memory_bytes;
    /**
     * KLOG_ISOLATION_ constant.
     */
    uint32_t isolation;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_topic_cursor_options;

/**
 * Handle of a cursor over all partitions of a topic.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_topic_cursor;

/**
 * Opens a cursor over all partitions of a topic. It returns each partition's records in offset order, and finds new
 * partitions within a second, also in a read-only manager. By default it starts at the log start offsets, and the
 * partitions take turns.
 *
 * With KLOG_CURSOR_MERGE it returns the record with the lowest timestamp among those that are next in their
 * partitions. It never waits for an idle partition, so a record that arrives late is returned late.
 *
 * With KLOG_CURSOR_FOLLOW, *fd receives a descriptor for poll, select or epoll; do not read, write or close it.
 * After a read has returned KLOG_ERR_TIMED_OUT, it becomes readable when it is time for the next. Otherwise *fd is -1.
 *
 * Returns KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if the topic has no partition. With a group it fails as
 * klog_cursor_resume does.
 *
 * Thread class T2 (thread-safe, serialized), cost class C2 (page cache I/O). topic and out are required; opts may be
 * null; out is null on failure; fd and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_topic_cursor_open(klog_manager manager,
                                   const char *topic_name,
                                   size_t topic_len,
                                   const klog_topic_cursor_options *opts,
                                   klog_topic_cursor *out,
                                   int *fd,
                                   klog_error *err);

/**
 * A topic's cursor: wait for new records at the end, instead of returning KLOG_ERR_END.
 */
#define KLOG_CURSOR_FOLLOW 1

/**
 * A topic's cursor: merge the partitions by timestamp.
 */
#define KLOG_CURSOR_MERGE 2

/**
 * Returns up to cap records, and writes their number to *count. partitions receives the partition of each. Their
 * keys, values and headers are valid until the next read of the cursor.
 *
 * Returns KLOG_ERR_END at the end of all partitions. A cursor that follows waits there for up to timeout_ms (0: do not
 * wait, -1: no limit), and then returns KLOG_ERR_TIMED_OUT. A wait can also end with KLOG_ERR_CANCELLED or
 * KLOG_ERR_CLOSED.
 *
 * An error of one partition has err->partition, and the next call continues. Records that retention has deleted before
 * they were read fail one call with KLOG_ERR_OFFSET_OUT_OF_RANGE; err->offset is the first of them, and
 * err->position their count. Corruption, truncations and open transactions are reported as by klog_cursor_next.
 *
 * Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with timeout_ms, C4 (may wait). records,
 * partitions and count are required; cancel and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_topic_cursor_next(klog_topic_cursor cursor,
                                   klog_record *records,
                                   int32_t *partitions,
                                   size_t cap,
                                   size_t *count,
                                   int64_t timeout_ms,
                                   klog_cancel cancel,
                                   klog_error *err);

/**
 * Commits for the cursor's group the positions after the records that it has returned, in all partitions. Those records
 * stay valid. durability and the errors are those of klog_group_commit.
 *
 * Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with KLOG_DURABILITY_FSYNC, C3 (may block
 * on disk I/O). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_topic_cursor_commit(klog_topic_cursor cursor,
                                     uint32_t durability,
                                     klog_error *err);

/**
 * Closes the cursor and its descriptor, and invalidates its records. It commits nothing. A call waiting on it returns
 * KLOG_ERR_CLOSED.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
 */
klog_status klog_topic_cursor_close(klog_topic_cursor cursor);

/* ==============================================================================================================
 * 9. Consumer groups
 * ============================================================================================================== */

/**
 * Like klog_cursor_open, but starts at a group's committed offset. reset is the KLOG_RESET_ constant that applies if
 * the group has none, or retention has deleted it; klog_cursor_skipped then returns how many offsets it has lost.
 * Reading commits nothing: call klog_group_commit. With KLOG_OPEN_CONSUMER the call refreshes the log and may
 * block on disk I/O, and returns KLOG_ERR_BUSY if another consumer has the group in this log.
 *
 * If compaction has removed a tombstone that the group has not read, one call returns KLOG_ERR_OFFSET_OUT_OF_RANGE:
 * this one, or a read of the cursor. The group keeps its position, and the next call continues there. State that was
 * built from the log may still have the deleted key, so rebuild it from the log start. A broker's partition, and any
 * log with klog.defaults=kafka, does not report this.
 *
 * Thread class T2 (thread-safe, serialized), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first
 * call, which replays __consumer_offsets. opts and err are nullable; group and out are required; out is null on
 * failure.
 */
KLOG_NODISCARD
klog_status klog_cursor_resume(klog_log log,
                               const char *group,
                               size_t group_len,
                               uint32_t reset,
                               const klog_read_options *opts,
                               klog_cursor *out,
                               klog_error *err);

/**
 * klog_cursor_resume without a valid position: start at KLOG_OFFSET_EARLIEST.
 */
#define KLOG_RESET_EARLIEST 0

/**
 * klog_cursor_resume without a valid position: start at KLOG_OFFSET_LATEST.
 */
#define KLOG_RESET_LATEST 1

/**
 * klog_cursor_resume without a valid position: return KLOG_ERR_OFFSET_OUT_OF_RANGE.
 */
#define KLOG_RESET_ERROR 2

/**
 * Stores the next offset that a consumer group will read from the log. group is any UTF-8 name; group_len may be
 * KLOG_NTS. durability is a KLOG_DURABILITY_ constant; KLOG_DURABILITY_FSYNC syncs the records below the offset too.
 * The first commit creates the topic __consumer_offsets, and an occasional one compacts it.
 *
 * Returns KLOG_ERR_OFFSET_OUT_OF_RANGE for an offset that is negative or beyond the log end, and KLOG_ERR_UNSUPPORTED
 * in a directory of a cluster with several brokers. Returns KLOG_ERR_BUSY if another manager with KLOG_OPEN_CONSUMER
 * has the group in this log. Such a manager syncs only its commit, not the records.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). group is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_group_commit(klog_log log,
                              const char *group,
                              size_t group_len,
                              int64_t offset,
                              uint32_t durability,
                              klog_error *err);

/**
 * Returns a group's committed offset in the log, or -1 if it has none. If a power cut or a truncation has shortened
 * the log, the offset is lowered with it.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
 * replays __consumer_offsets. group and offset are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_group_fetch(klog_log log,
                             const char *group,
                             size_t group_len,
                             int64_t *offset,
                             klog_error *err);

/**
 * Durably deletes a group's committed offset in the log, if it has one.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). group is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_group_delete(klog_log log,
                              const char *group,
                              size_t group_len,
                              klog_error *err);

/**
 * Lists all committed offsets, sorted: group TAB topic TAB partition TAB offset TAB log end offset LF. The log end
 * offset is -1 if the manager does not have the partition. Names are escaped as in klog_manager_report.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
 * replays __consumer_offsets. buf may be null with cap 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_group_list(klog_manager manager,
                            char *buf,
                            size_t cap,
                            size_t *needed,
                            klog_error *err);

/**
 * klog_table_open: all partitions of the topic, including those that are created later.
 */
#define KLOG_ALL_PARTITIONS -1

/* ==============================================================================================================
 * 10. Waiting and cancellation
 * ============================================================================================================== */

/**
 * klog_wait_options.kind: wait for the log end offset.
 */
#define KLOG_WAIT_LOG_END 0

/**
 * klog_wait_options.kind: wait for the high watermark.
 */
#define KLOG_WAIT_HIGH_WATERMARK 1

/**
 * klog_wait_options.kind: wait for the last stable offset.
 */
#define KLOG_WAIT_LAST_STABLE 2

/**
 * klog_wait_options.kind: wait for the offset below which a sync or an atomic write has made the records durable.
 */
#define KLOG_WAIT_DURABLE 3

/**
 * klog_wait_options.kind: wait as klog_wait_for_space does, for min_bytes. offset must be 0, and the result is the log end offset.
 * A waiter runs one thread while it has such entries.
 */
#define KLOG_WAIT_SPACE 4

/**
 * klog_wait_options.kind: wait for the offset at which a cursor with KLOG_ISOLATION_DECIDED stops.
 */
#define KLOG_WAIT_DECIDED 5

/**
 * Wait options. Every field except struct_size defaults to zero.
 */
typedef struct {
    /**
     * sizeof(klog_wait_options).
     */
    uint32_t struct_size;
    /**
     * KLOG_WAIT_ constant: the log offset to watch.
     */
    uint32_t kind;
    /**
     * Wait until the watched offset is greater than this.
     */
    int64_t offset;
    /**
     * Also wait until this many stored bytes follow offset. Default: no minimum.
     */
    uint64_t min_bytes;
    /**
     * Time to wait: 0 does not wait, -1 waits indefinitely.
     */
    int64_t timeout_ms;
    /**
     * Cancellation token; may be null.
     */
    klog_cancel cancel;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[2];
} klog_wait_options;

/**
 * Waits until the offset selected by opts->kind is greater than opts->offset and opts->min_bytes are available, then
 * writes its value to *offset.
 *
 * A reader passes the next offset that it wants to read; an offset beyond the log end is allowed too. By the time the
 * call returns, the log may have grown or been truncated. In a read-only manager the log is refreshed
 * during the wait.
 *
 * Errors: KLOG_ERR_TIMED_OUT; KLOG_ERR_CANCELLED; KLOG_ERR_CLOSED if the handle or manager is closed;
 * KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if the log is deleted; KLOG_ERR_OFFSET_OUT_OF_RANGE if truncation removes
 * opts->offset during the wait (err->offset is the offset truncated to); KLOG_ERR_DIR_OFFLINE.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). opts is required; offset and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_wait(klog_log log,
                      const klog_wait_options *opts,
                      int64_t *offset,
                      klog_error *err);

/**
 * Waits until the log has space for an append of this many stored bytes. 0 stands for its last append or atomic write
 * that failed with KLOG_ERR_LOG_FULL or KLOG_ERR_NO_SPACE. The call frees space as that write would. Commits, deletions and
 * compactions wake it; it notices expiry and the changes of other processes within 500 ms. A waiter takes KLOG_WAIT_SPACE.
 * Another writer may take the space first, so append in a loop.
 *
 * timeout_ms: 0 does not wait, -1 waits indefinitely.
 *
 * Errors: KLOG_ERR_TIMED_OUT; KLOG_ERR_CANCELLED; KLOG_ERR_CLOSED if the handle or manager is closed;
 * KLOG_ERR_RECORD_LIST_TOO_LARGE if the append can never fit; KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION; KLOG_ERR_READ_ONLY;
 * KLOG_ERR_DIR_OFFLINE.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). cancel and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_wait_for_space(klog_log log,
                                uint64_t bytes,
                                int64_t timeout_ms,
                                klog_cancel cancel,
                                klog_error *err);

/**
 * Handle of a waiter, which waits for many logs at once.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_waiter;

/**
 * Opens a waiter, which waits for thousands of logs at once. Register logs with klog_waiter_arm and collect the ready
 * ones with klog_waiter_poll.
 *
 * *fd receives a descriptor for poll, select or epoll; do not read, write or close it. It is readable while
 * klog_waiter_poll would return entries (including expired ones) or KLOG_ERR_CLOSED. It is an epoll descriptor that
 * contains an eventfd and a timer.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O). out is required, null on failure; fd and err are
 * nullable. KLOG_ERR_NO_FILES without descriptors left.
 */
KLOG_NODISCARD
klog_status klog_waiter_open(klog_manager manager,
                             klog_waiter *out,
                             int *fd,
                             klog_error *err);

/**
 * Registers a one-shot wait. When klog_wait with these options would return, klog_waiter_poll returns an entry with
 * user_data. After opts->timeout_ms (-1: no limit) the entry has KLOG_ERR_TIMED_OUT, so 0 produces an entry at the
 * next poll. A log may be armed several times and may belong to another manager.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O) or, with min_bytes above 1, C2 (page cache I/O). opts is
 * required; opts->cancel must be null (to cancel, close the waiter or the log handle); err is nullable.
 */
KLOG_NODISCARD
klog_status klog_waiter_arm(klog_waiter waiter,
                            klog_log log,
                            const klog_wait_options *opts,
                            uint64_t user_data,
                            klog_error *err);

/**
 * A log that a waiter found ready.
 */
typedef struct {
    /**
     * The handle that was armed.
     */
    klog_log log;
    /**
     * The value passed to klog_waiter_arm.
     */
    uint64_t user_data;
    /**
     * Current value of the watched offset; -1 unless status is KLOG_OK.
     */
    int64_t offset;
    /**
     * KLOG_WAIT_ constant.
     */
    uint32_t kind;
    /**
     * KLOG_OK, or the error that ended the wait.
     */
    klog_status status;
} klog_ready;

/**
 * Returns as many ready entries as fit, oldest first, and writes their number to *count. Waits up to timeout_ms for
 * the first (0: do not wait, -1: no limit). Each entry has the status and offset that klog_wait would return, and is
 * no longer armed.
 *
 * Returns KLOG_ERR_TIMED_OUT if no entry is ready, and KLOG_ERR_CLOSED once the waiter or manager is closed.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). buf is required unless cap is 0; count and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_waiter_poll(klog_waiter waiter,
                             klog_ready *buf,
                             size_t cap,
                             size_t *count,
                             int64_t timeout_ms,
                             klog_error *err);

/**
 * Closes the waiter and its descriptor, and drops its entries. Calls waiting on it return KLOG_ERR_CLOSED.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
 */
klog_status klog_waiter_close(klog_waiter waiter);

/**
 * Creates a cancellation token. Once it is fired, calls that were given the token return KLOG_ERR_CANCELLED: blocked
 * calls wake up, running calls stop soon, and later calls return immediately. Completed work is kept. A token cannot
 * be reset.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_cancel_create(klog_cancel *out,
                               klog_error *err);

/**
 * Cancels current and future calls that use the token. It takes no lock, allocates nothing and preserves errno, so a
 * signal handler may call it.
 *
 * Thread class T3 (async-signal-safe); cost class C0 (lock-free), with a system call if a call sleeps.
 */
klog_status klog_cancel_fire(klog_cancel cancel);

/**
 * Closes a token. Calls that use it continue and can no longer be cancelled.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O).
 */
klog_status klog_cancel_close(klog_cancel cancel);

/* ==============================================================================================================
 * 11. Tables
 * ============================================================================================================== */

/**
 * Table options. Every field except struct_size defaults to zero.
 */
typedef struct {
    /**
     * sizeof(klog_table_options).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * The memory limit of the index, which takes at most 40 bytes per key. Default: none.
     */
    uint64_t max_bytes;
    /**
     * Cancels klog_table_open.
     */
    klog_cancel cancel;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[5];
} klog_table_options;

/**
 * Handle of a table: the latest record of each key in a log or a topic.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_table;

/**
 * Reads a partition, or a whole topic for KLOG_ALL_PARTITIONS, and indexes its keys in memory. Nothing is written.
 * Every later call on the table sees all appends that the manager has acknowledged or, if it is read-only, refreshed.
 * A key whose latest record is a tombstone is absent. Records without a key, and those of open and aborted
 * transactions, are ignored. See docs/using/tables.md.
 *
 * Returns KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if there is no such log, and KLOG_ERR_CANCELLED if opts->cancel fires.
 * This and every later call return KLOG_ERR_LIMIT if the keys exceed opts->max_bytes, and KLOG_ERR_CORRUPT_MESSAGE if a
 * corrupt batch may hold the result.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). opts and err are nullable; topic and out are
 * required; out is null on failure.
 */
KLOG_NODISCARD
klog_status klog_table_open(klog_manager manager,
                            const char *topic_name,
                            size_t topic_len,
                            int32_t partition,
                            const klog_table_options *opts,
                            klog_table *out,
                            klog_error *err);

/**
 * The partition and the size of a table's record.
 */
typedef struct {
    /**
     * In: sizeof(klog_table_result).
     */
    uint32_t struct_size;
    /**
     * The partition that holds the record.
     */
    int32_t partition;
    /**
     * The buffer size that the record needs.
     */
    uint64_t bytes_needed;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_table_result;

/**
 * Copies the latest record of a key into buf. The key, value and headers of *record point into buf. If record is null,
 * buf receives a packed buffer (docs/reference/format.md) instead.
 *
 * Returns KLOG_ERR_END if the key is absent. Returns KLOG_ERR_BUFFER_TOO_SMALL, and writes out, if cap is less than
 * out->bytes_needed.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) after a truncation or a
 * move, when it reads the log again. key is required unless key_len is 0; buf may be null with cap 0; record, out and
 * err are nullable.
 */
KLOG_NODISCARD
klog_status klog_table_get(klog_table table,
                           const void *key,
                           size_t key_len,
                           void *buf,
                           size_t cap,
                           klog_record *record,
                           klog_table_result *out,
                           klog_error *err);

/**
 * As the expected offset of a key: the key has no record, or its latest one is a tombstone.
 */
#define KLOG_KEY_ABSENT -1

/**
 * Returns the number of keys.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) after a truncation, a move
 * or compaction, when it may read the log again. count is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_table_count(klog_table table,
                             uint64_t *count,
                             klog_error *err);

/**
 * Like klog_append, but only if the latest record of key is at expected_offset, or the key is absent for
 * KLOG_KEY_ABSENT. log is one of the table's logs, and all writers of the key must use the same one. The records may
 * have any keys. Appends of other keys never make it fail.
 *
 * Returns KLOG_ERR_KEY_MISMATCH otherwise, with the key's offset or -1 in err->offset. Returns
 * KLOG_ERR_INVALID_TXN_STATE while an open transaction has a later record of the key.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, as klog_table_get and klog_append, C3 (may block on
 * disk I/O). key is required unless key_len is 0; records is required unless count is 0; opts, out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_table_append_if(klog_table table,
                                 klog_log log,
                                 const void *key,
                                 size_t key_len,
                                 int64_t expected_offset,
                                 const klog_record *records,
                                 size_t count,
                                 const klog_append_options *opts,
                                 klog_append_result *out,
                                 klog_error *err);

/**
 * Closes a table. Its memory is freed once its cursors are closed too.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O).
 */
klog_status klog_table_close(klog_table table);

/**
 * Handle of an iteration over a table.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_table_cursor;

/**
 * Starts an iteration that returns one record for each key that the table has now. For a key that changes meanwhile it
 * returns the old record or a newer one, or none if the key was deleted. It takes 24 bytes per key.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable; out is required, null on
 * failure.
 */
KLOG_NODISCARD
klog_status klog_table_cursor_open(klog_table table,
                                   klog_table_cursor *out,
                                   klog_error *err);

/**
 * Returns the next record as klog_table_get does, or KLOG_ERR_END after the last one. After any error except
 * corruption, the next call returns the same key.
 *
 * Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, as klog_table_get, C3 (may block on disk
 * I/O). buf may be null with cap 0; record, out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_table_cursor_next(klog_table_cursor cursor,
                                   void *buf,
                                   size_t cap,
                                   klog_record *record,
                                   klog_table_result *out,
                                   klog_error *err);

/**
 * Ends an iteration.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O).
 */
klog_status klog_table_cursor_close(klog_table_cursor cursor);

/* ==============================================================================================================
 * 12. Atomic writes
 * ============================================================================================================== */

/**
 * Handle of a write batch: the items of an atomic write.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_write_batch;

/**
 * Opens an empty write batch: appends, commits and conditions that klog_write applies together. Each is an item, numbered
 * from 0 in the order of the calls. A call that fails adds no item.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_write_batch_open(klog_manager manager,
                                  klog_write_batch *out,
                                  klog_error *err);

/**
 * Adds an append of records to a log, as one record batch with the topic's compression.type. The records are copied, and
 * klog_write validates them.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). records is required unless count is 0; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_write_batch_append(klog_write_batch batch,
                                    klog_log log,
                                    const klog_record *records,
                                    size_t count,
                                    klog_error *err);

/**
 * Adds a commit of the next offset that a group will read from a log, as klog_group_commit stores it. That log may be in any
 * directory of the manager. group_len may be KLOG_NTS.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). group is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_write_batch_commit_offset(klog_write_batch batch,
                                           klog_log log,
                                           const char *group,
                                           size_t group_len,
                                           int64_t offset,
                                           klog_error *err);

/**
 * Adds the condition that a log ends at offset before the write. Otherwise klog_write returns KLOG_ERR_LOG_END_MISMATCH, with
 * the log end offset in err->offset.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_write_batch_expect_end(klog_write_batch batch,
                                        klog_log log,
                                        int64_t offset,
                                        klog_error *err);

/**
 * Adds the condition of klog_table_append_if: before the write, the latest record of key is at expected_offset in log, or the
 * key is absent for KLOG_KEY_ABSENT. Otherwise klog_write returns KLOG_ERR_KEY_MISMATCH. The key is copied, and the batch keeps
 * the table's memory until it is cleared.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). key is required unless key_len is 0; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_write_batch_expect_key(klog_write_batch batch,
                                        klog_table table,
                                        klog_log log,
                                        const void *key,
                                        size_t key_len,
                                        int64_t expected_offset,
                                        klog_error *err);

/**
 * Applies all items of a batch or none, across errors, kills and power loss. They are durable when the call returns, and
 * concurrent writes share one sync. The batch keeps its items until klog_write_batch_clear.
 *
 * The logs of all appends and conditions must be in one log directory, and so must __consumer_offsets if there is a commit;
 * otherwise the call returns KLOG_ERR_INVALID_ARGUMENT. A write holds at most 64 MiB. failed_item receives the item that
 * caused a failure, or -1. A failed call stores nothing, except that after KLOG_ERR_KAFKA_STORAGE_ERROR reopening the manager
 * may complete the whole write.
 *
 * Thread class T1 (one thread at a time), cost class C3 (may block on disk I/O). failed_item and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_write(klog_write_batch batch,
                       int64_t *failed_item,
                       klog_error *err);

/**
 * Returns the offsets that the last klog_write has assigned to an item. Returns KLOG_ERR_INVALID_ARGUMENT if that write has
 * appended nothing for it.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_write_batch_result(klog_write_batch batch,
                                    size_t item,
                                    klog_append_result *out,
                                    klog_error *err);

/**
 * Removes all items, and keeps the memory for the next ones.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_write_batch_clear(klog_write_batch batch,
                                   klog_error *err);

/**
 * Closes a write batch. It writes nothing.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O).
 */
klog_status klog_write_batch_close(klog_write_batch batch);

/* ==============================================================================================================
 * 13. More configuration
 * ============================================================================================================== */

/**
 * Sets a key. Returns KLOG_ERR_INVALID_CONFIG for an invalid value, or KLOG_ERR_UNKNOWN_CONFIG with the closest known
 * key; the configuration is then unchanged. Lengths may be KLOG_NTS.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). key and value are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_config_set(klog_config config,
                            const char *key,
                            size_t key_len,
                            const char *value,
                            size_t value_len,
                            klog_error *err);

/**
 * Sets a topic override in a broker config. A null key of length 0 gives the topic an empty set of overrides, so that
 * it is managed with the defaults. Either way it is a topic config, as for klog_log_open.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). topic is required, key and value unless key_len is
 * 0; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_config_set_topic(klog_config config,
                                  const char *topic_name,
                                  size_t topic_len,
                                  const char *key,
                                  size_t key_len,
                                  const char *value,
                                  size_t value_len,
                                  klog_error *err);

/**
 * Returns a key's value or default, or an empty string if it has neither. *needed is the size including the NUL; a
 * smaller cap returns KLOG_ERR_BUFFER_TOO_SMALL.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). key is required; buf may be null with cap 0; needed
 * and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_config_get(klog_config config,
                            const char *key,
                            size_t key_len,
                            char *buf,
                            size_t cap,
                            size_t *needed,
                            klog_error *err);

/**
 * Describes the key at index in labelled lines: `key: `, `scope: `, `type: `, `default: `, `range: ` (if any),
 * `dynamic: `, further attributes, and `doc: `. Returns KLOG_ERR_END after the last key.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_config_describe(uint32_t index,
                                 char *buf,
                                 size_t cap,
                                 size_t *needed,
                                 klog_error *err);

/**
 * Atomically changes broker keys at run time. They apply to the manager, and to topics that do not override them.
 * changes is a broker config that contains only the keys to change. If a log's cleanup policy loses compact, the call
 * waits for its running compaction to stop.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable. Returns
 * KLOG_ERR_INVALID_CONFIG for an invalid value or a key that is not dynamic.
 */
KLOG_NODISCARD
klog_status klog_manager_set_config(klog_manager manager,
                                    klog_config changes,
                                    klog_error *err);

/**
 * Sets and deletes single overrides of the log's topic and keeps the others, like Kafka's incremental alter. set is a
 * topic config, possibly empty. delete_keys is a comma-separated list; a deleted key takes its inherited value.
 * delete_keys_len may be KLOG_NTS. On KLOG_OK the changes are durable and apply to all partitions; on failure none is
 * made. Returns KLOG_ERR_UNKNOWN_CONFIG for an unknown key, and KLOG_ERR_INVALID_CONFIG if the result is contradictory
 * or the topic is in a broker's metadata.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). delete_keys is required unless its length is
 * 0; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_log_alter_config(klog_log log,
                                  klog_config set,
                                  const char *delete_keys,
                                  size_t delete_keys_len,
                                  klog_error *err);

/**
 * Writes the log's effective configuration, one topic key a line: key TAB value TAB source TAB suspension LF.
 * The source is DYNAMIC_TOPIC_CONFIG, INTERNAL_TOPIC_CONFIG, DYNAMIC_BROKER_CONFIG, DYNAMIC_DEFAULT_BROKER_CONFIG,
 * STATIC_BROKER_CONFIG or DEFAULT_CONFIG. The suspension is "-", or says why background work does not apply a cleanup
 * policy or a retention limit: not-stated, built-in, unmanaged, no-metadata, unreadable or tiered.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_log_describe_config(klog_log log,
                                     char *buf,
                                     size_t cap,
                                     size_t *needed,
                                     klog_error *err);

/* ==============================================================================================================
 * 14. Truncation, deletion and background work
 * ============================================================================================================== */

/**
 * Durably truncates the log, so that offset is the next one assigned. The high watermark, recovery point and log start
 * offset are lowered if necessary. *truncated is 1 if anything was removed, otherwise 0.
 *
 * An offset inside a batch is refused, as by klog_truncate_exactly. Only a replica, or a log under
 * klog.defaults=kafka, loses that whole batch. Until its next append, a restart then moves its log end offset back to
 * the end of the last remaining batch.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). truncated and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_truncate_to(klog_log log,
                             int64_t offset,
                             uint32_t *truncated,
                             klog_error *err);

/**
 * As klog_truncate_to, but never removes a record before offset, even in a replica. If the batch that contains offset
 * has one, changes nothing and returns KLOG_ERR_OFFSET_OUT_OF_RANGE, with the batch's first offset in err->offset.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). truncated and err are nullable.
 *
 * # Safety
 *
 * truncated and err must be null or writable.
 */
KLOG_NODISCARD
klog_status klog_truncate_exactly(klog_log log,
                                  int64_t offset,
                                  uint32_t *truncated,
                                  klog_error *err);

/**
 * Durably deletes all records and restarts the log at new_offset. The log start offset becomes log_start_offset, or
 * new_offset if that is -1. A follower passes a higher one if its leader's log starts inside a batch.
 *
 * As in Kafka, a restart raises a lower start to new_offset, and a log end offset that is still below the start to that.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_truncate_fully(klog_log log,
                                int64_t new_offset,
                                int64_t log_start_offset,
                                klog_error *err);

/**
 * Deletes a log. When the call returns, the name can be reused and the log's handles return
 * KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION; reads in progress continue. The files are removed by klog_tick after the
 * default file.delete.delay.ms, or by the next manager that opens the directory.
 *
 * Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). flags is 0; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_log_delete(klog_log log,
                            uint32_t flags,
                            klog_error *err);

/**
 * The result of klog_tick.
 */
typedef struct {
    /**
     * In: sizeof(klog_tick_result).
     */
    uint32_t struct_size;
    /**
     * Number of tasks run.
     */
    uint32_t tasks_run;
    /**
     * When the next task or sync is due, in ms since 1970; INT64_MAX if there is none.
     */
    int64_t next_due_ms;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[2];
} klog_tick_result;

/**
 * Syncs rolled segments and runs the background tasks that are due, in the calling thread: retention, compaction,
 * syncs, checkpoints, file removal and producer expiry. A compaction pass can take long; with background threads
 * the cleaner threads run it instead. If a task fails, the others still run and the first error is returned. A
 * read-only manager only expires producers.
 *
 * The intervals come from Kafka's configuration keys, and out->next_due_ms says when to call again. A flush.ms sync is
 * due that long after a log's first unsynced append, and next_due_ms is never more than the shortest flush.ms ahead,
 * so it also covers later appends. If log.flush.scheduler.interval.ms is set, flush.ms is checked only at that
 * interval. If neither is stated, the sync is due after 1 second, or up to 30 seconds with many active logs.
 *
 * With KLOG_OPEN_MANUAL_CLOCK, the clock is first set to now_ms unless that is -1; otherwise now_ms must be -1.
 * budget_us must be 0.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_tick(klog_manager manager,
                      int64_t now_ms,
                      int64_t budget_us,
                      klog_tick_result *out,
                      klog_error *err);

/**
 * The progress of a cleaner pass.
 */
typedef struct {
    /**
     * In: sizeof(klog_clean_progress).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * KLOG_CLEAN_PHASE_.
     */
    uint32_t phase;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * Bytes read in this phase.
     */
    uint64_t bytes_done;
    /**
     * Bytes to read in this phase.
     */
    uint64_t bytes_total;
    /**
     * Start of the dirty section; -1 if no pass is running.
     */
    int64_t first_dirty_offset;
    /**
     * End of the range being compacted; -1 if no pass is running.
     */
    int64_t end_offset;
    /**
     * When the pass began, in ms since 1970; -1 if none runs.
     */
    int64_t started_ms;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[3];
} klog_clean_progress;

/**
 * Returns the progress of the cleaner pass on a log. The phase is KLOG_CLEAN_PHASE_IDLE if none is running.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). err is nullable; out is required.
 */
KLOG_NODISCARD
klog_status klog_clean_get_progress(klog_log log,
                                    klog_clean_progress *out,
                                    klog_error *err);

/**
 * Pauses compaction and retention of a log; only a klog_retain that names the log still deletes from it. Aborts a running
 * pass and waits for it to stop. Pauses nest: each needs a klog_clean_resume. They end when the log is deleted or the
 * manager is closed.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_clean_pause(klog_log log,
                             klog_error *err);

/**
 * Undoes one klog_clean_pause. Returns KLOG_ERR_INVALID_ARGUMENT if the log is not paused.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_clean_resume(klog_log log,
                              klog_error *err);

/**
 * Waits until the log's cleaner checkpoint has reached an offset. timeout_ms 0 does not wait, -1 waits indefinitely.
 *
 * Errors: KLOG_ERR_TIMED_OUT, KLOG_ERR_CANCELLED. cancel may be null.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_clean_await(klog_log log,
                             int64_t offset,
                             int64_t timeout_ms,
                             klog_cancel cancel,
                             klog_error *err);

/**
 * Cleaner phase: no pass is running.
 */
#define KLOG_CLEAN_PHASE_IDLE 0

/**
 * Cleaner phase: building the offset map from the dirty section.
 */
#define KLOG_CLEAN_PHASE_MAP 1

/**
 * Cleaner phase: rewriting segments.
 */
#define KLOG_CLEAN_PHASE_COPY 2

/**
 * Cleaner phase: swapping in the new segments.
 */
#define KLOG_CLEAN_PHASE_SWAP 3

/* ==============================================================================================================
 * 15. Directories
 * ============================================================================================================== */

/**
 * Refreshes a read-only manager with the changes that the owning process has made since the last refresh, for one log
 * or, with a null log (id 0), for all. An unchanged log costs no I/O, among the first 4,096. A partly written batch is
 * not yet visible. A log is refreshed automatically while it is waited for, and by a read that is beyond its end or whose
 * segment has been deleted. New partitions and changes of the stored topic configuration need this call.
 *
 * Handles stay valid, also when the log moves between the manager's directories. Cursors keep their position unless
 * the log was truncated below it; see klog_cursor_next. Handles of a deleted log return
 * KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION, even if it was re-created. If one log fails, the others are still refreshed and
 * the first error is returned. On a writable manager the call does nothing.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) if a new or truncated log
 * must be loaded. err is nullable.
 */
KLOG_NODISCARD
klog_status klog_manager_refresh(klog_manager manager,
                                 klog_log only,
                                 klog_error *err);

/**
 * Statistics of a manager.
 */
typedef struct {
    /**
     * In: sizeof(klog_manager_info).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * Logs that are open.
     */
    uint64_t logs;
    /**
     * Segments recovered at startup.
     */
    uint64_t segments_recovered;
    /**
     * Bytes truncated by recovery.
     */
    uint64_t bytes_truncated;
    /**
     * Segments whose indexes were rebuilt.
     */
    uint64_t indexes_rebuilt;
    /**
     * Number of online directories.
     */
    uint32_t dirs_online;
    /**
     * Number of offline directories.
     */
    uint32_t dirs_offline;
    /**
     * Handles of this process that are open, of every kind.
     */
    uint64_t open_handles;
    /**
     * Bytes that the views of this manager's logs hold.
     */
    uint64_t pinned_bytes;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[8];
} klog_manager_info;

/**
 * Returns a manager's statistics, including the work done by recovery.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_manager_get_info(klog_manager manager,
                                  klog_manager_info *out,
                                  klog_error *err);

/**
 * Returns the load report, one finding per line: kind TAB directory TAB topic-partition or "-" TAB status or "-" TAB
 * text LF. Kinds: recovered, repaired, ignored, config, failed. Tab, LF and backslash are escaped as \t, \n, \\.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_manager_report(klog_manager manager,
                                char *buf,
                                size_t cap,
                                size_t *needed,
                                klog_error *err);

/**
 * Lists all logs, sorted: topic-partition TAB directory TAB topic id or "-" TAB flags LF. flags is "-", "unmanaged"
 * (background retention and compaction skip it) or "failed" (the log failed to load).
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_manager_list(klog_manager manager,
                              char *buf,
                              size_t cap,
                              size_t *needed,
                              klog_error *err);

/**
 * Returns the path of the directory at index. *state is KLOG_OK, or the error that took it offline. Returns
 * KLOG_ERR_END after the last directory.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed, state and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_manager_dir_info(klog_manager manager,
                                  uint32_t index,
                                  char *buf,
                                  size_t cap,
                                  size_t *needed,
                                  klog_status *state,
                                  klog_error *err);

/**
 * The progress of loading a log directory.
 */
typedef struct {
    /**
     * In: sizeof(klog_open_progress).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * Logs found; 0 until the directory has been listed.
     */
    uint64_t logs_total;
    /**
     * Logs not loaded yet.
     */
    uint64_t logs_left;
    /**
     * Segments left to recover in the logs being loaded.
     */
    uint64_t segments_left;
    /**
     * Bytes to recover in the logs examined so far. It grows until all logs have been examined.
     */
    uint64_t bytes_total;
    /**
     * Bytes recovered.
     */
    uint64_t bytes_done;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_open_progress;

/**
 * Returns the progress of a klog_manager_open that is running in another thread. dir is the path as it was passed to
 * that call. buf, if given, receives one line per log being loaded: topic-partition TAB thread number TAB segments
 * left TAB bytes to read TAB bytes read LF.
 *
 * Returns KLOG_ERR_END if this process is not currently loading the directory.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). dir and out are required; buf may be null with cap 0; needed
 * and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_manager_open_progress(const char *dir,
                                       size_t dir_len,
                                       klog_open_progress *out,
                                       char *buf,
                                       size_t cap,
                                       size_t *needed,
                                       klog_error *err);

/**
 * Syncs every log to disk.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). flags is 0; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_flush_all(klog_manager manager,
                           uint32_t flags,
                           klog_error *err);

/**
 * A segment of a log: an entry of klog_segments.
 */
typedef struct {
    /**
     * No record of the segment has a lower offset. In the first segment, it may be below the log start offset.
     */
    int64_t base_offset;
    /**
     * The base offset of the next segment or, for the active segment, the log end offset.
     */
    int64_t end_offset;
    /**
     * The size of its batches. A preallocated file is longer.
     */
    uint64_t bytes;
    /**
     * The largest timestamp of its records, or -1 if they have none.
     */
    int64_t max_timestamp_ms;
    /**
     * Its .log file. The text ends with a NUL, and is stored in the caller's buffer.
     */
    const char *path;
    /**
     * Bytes of path, without the NUL.
     */
    uint64_t path_len;
    /**
     * 1 for the segment that receives the appends, which is the last; otherwise 0.
     */
    uint32_t is_active;
    /**
     * Reserved; 0.
     */
    uint32_t reserved0;
    /**
     * Reserved; 0.
     */
    uint64_t reserved[2];
} klog_segment;

/**
 * Lists the log's segments as of one moment, by ascending offset. buf receives *count entries, followed by their paths,
 * so cap and *needed are in bytes. If cap is less than *needed, returns KLOG_ERR_BUFFER_TOO_SMALL. The log may roll
 * before the next call, so repeat until the list fits.
 *
 * Retention, compaction, a truncation or a move may change the files afterwards. klog_clean_pause prevents the first
 * two, and klog_flush makes the files durable.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O), and waits for the log's append lock. buf may be null
 * with cap 0; count is required; needed and err are nullable.
 *
 * # Safety
 *
 * Each pointer that is not null must be valid for writing; buf for cap bytes.
 */
KLOG_NODISCARD
klog_status klog_segments(klog_log log,
                          klog_segment *buf,
                          size_t cap,
                          size_t *count,
                          size_t *needed,
                          klog_error *err);

/**
 * Retries loading a log that failed at startup, with recovery. Call it after fixing the cause or resolving a duplicate
 * partition. Returns KLOG_OK if the log is already loaded, KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if it does not exist,
 * or the new load error.
 *
 * Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). topic is required; err is
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_log_retry(klog_manager manager,
                           const char *topic_name,
                           size_t topic_len,
                           int32_t partition,
                           klog_error *err);

/**
 * Moves a log to another directory of its manager, given by its index in klog_manager_dir_info. Appends and reads
 * continue, apart from a short pause at the end, and handles stay valid. The old files are removed after the default
 * file.delete.delay.ms.
 *
 * After a timeout or cancellation the partial copy is kept and the next call resumes it; to abandon it, move the log
 * to its current directory. After other errors the log stays in place, unless only the old directory failed in the
 * last step, in which case it has moved.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). timeout_ms -1 is no limit; cancel may be null,
 * err is nullable. KLOG_ERR_BUSY if the log is being moved already; KLOG_ERR_LOG_DIR_NOT_FOUND if there is no such
 * directory.
 */
KLOG_NODISCARD
klog_status klog_log_move(klog_log log,
                          uint32_t to_dir,
                          int64_t timeout_ms,
                          klog_cancel cancel,
                          klog_error *err);

/* ==============================================================================================================
 * 16. Verification and backup
 * ============================================================================================================== */

/**
 * Handle of a verification or a backup, which runs in a thread of the library.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_job;

/**
 * Starts a job that checks every file of a log directory, as `klog verify` does. It writes nothing and takes no lock,
 * so the directory may be open. klog_job_wait returns KLOG_ERR_CORRUPT_MESSAGE if any file is corrupt.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O). dir and out are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_verify_start(const char *dir,
                              size_t dir_len,
                              klog_job *out,
                              klog_error *err);

/**
 * Starts a job that backs up a log directory, as `klog copy` does. dir may be open and take appends. target is
 * created, or brought up to date, and then holds at least the records appended before this call. A log in target that
 * holds other records is left unchanged, and fails the job. The next backup completes a cancelled one.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O). dir, target and out are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_backup_start(const char *dir,
                              size_t dir_len,
                              const char *target,
                              size_t target_len,
                              klog_job *out,
                              klog_error *err);

/**
 * As klog_backup_start, with KLOG_BACKUP_* flags. klog_job_report names each log that only target has: as "ignored",
 * or as "repaired" if it was pruned.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O). dir, target and out are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_backup_start_with(const char *dir,
                                   size_t dir_len,
                                   const char *target,
                                   size_t target_len,
                                   uint32_t flags,
                                   klog_job *out,
                                   klog_error *err);

/**
 * As klog_backup_start_with, for a target that keeps more than dir, as `klog copy --keep --group` does.
 *
 * A positive keep_ms makes target a history: its logs keep their records for that long, whatever dir deletes, and with -1
 * forever. target stores the choice, and 0 leaves it as it is. Compacted logs still follow their source. Records that dir
 * has deleted before they were copied fail one job with KLOG_ERR_OFFSET_OUT_OF_RANGE.
 *
 * With a group, the job then commits the end of each copied log for it in dir. A topic that lists the group in
 * klog.retention.groups keeps the records that are not copied yet.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O). dir, target and out are required; group and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_backup_start_keeping(const char *dir,
                                      size_t dir_len,
                                      const char *target,
                                      size_t target_len,
                                      uint32_t flags,
                                      int64_t keep_ms,
                                      const char *group,
                                      size_t group_len,
                                      klog_job *out,
                                      klog_error *err);

/**
 * The progress of a verification or a backup, in bytes of segment files.
 */
typedef struct {
    /**
     * In: sizeof(klog_job_progress).
     */
    uint32_t struct_size;
    /**
     * Reserved; must be 0.
     */
    uint32_t flags;
    /**
     * The size of the source when the job started.
     */
    uint64_t bytes_total;
    /**
     * A verification reads about bytes_total. A backup reads both sides, partly more than once.
     */
    uint64_t bytes_read;
    /**
     * A backup writes what the target lacks.
     */
    uint64_t bytes_written;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[4];
} klog_job_progress;

/**
 * Waits for a job. Returns KLOG_OK only if the directory is intact or the backup is complete, and otherwise the first
 * failure. Returns KLOG_ERR_TIMED_OUT after timeout_ms (0: do not wait, -1: no limit) while the job continues.
 * progress is written in all these cases.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). progress and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_job_wait(klog_job job,
                          int64_t timeout_ms,
                          klog_job_progress *progress,
                          klog_error *err);

/**
 * Returns everything that a finished job found, in the format of klog_manager_report. The kind is "failed",
 * "ignored" for a warning, or "repaired" for a pruned log. The text is empty while the job runs.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_job_report(klog_job job,
                            char *buf,
                            size_t cap,
                            size_t *needed,
                            klog_error *err);

/**
 * Closes a job. A running job is cancelled first, and calls that wait for it return KLOG_ERR_CANCELLED.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O).
 */
klog_status klog_job_close(klog_job job);

/* ==============================================================================================================
 * 17. Metrics and events
 * ============================================================================================================== */

/**
 * The description of a metric. Its strings are static.
 */
typedef struct {
    /**
     * In: sizeof(klog_metric).
     */
    uint32_t struct_size;
    /**
     * KLOG_METRIC_ constant.
     */
    uint32_t type;
    /**
     * Kafka's MBean name, without tags.
     */
    const char *name;
    /**
     * Its unit; empty for a plain number.
     */
    const char *unit;
    /**
     * A one-sentence description.
     */
    const char *help;
} klog_metric;

/**
 * Describes the metric at index. Returns KLOG_ERR_END after the last one. The strings are static. Later versions add
 * metrics at the end.
 *
 * Thread class T0 (thread-safe), cost class C0 (lock-free). out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_metric_describe(uint32_t index,
                                 klog_metric *out,
                                 klog_error *err);

/**
 * klog_metric.type: a gauge.
 */
#define KLOG_METRIC_GAUGE 0

/**
 * klog_metric.type: a counter (a meter in Kafka). It starts when its manager, log or topic is opened.
 */
#define KLOG_METRIC_COUNTER 1

/**
 * klog_metric.type: the number of samples of a timer.
 */
#define KLOG_METRIC_TIMER_COUNT 2

/**
 * klog_metric.type: the total duration of a timer's samples.
 */
#define KLOG_METRIC_TIMER_SUM 3

/**
 * Reads all metrics, in the order of klog_metric_describe, and writes their number to *count. With a log, each value
 * has the narrowest available scope: log, topic, directory or manager. With a null log (id 0), values are summed over
 * the manager, except that RetentionSizeInPercent is the maximum. Lag is that of the slowest group. Returns
 * KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION for a deleted log or one of another manager.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
 * replays __consumer_offsets. values is required unless cap is 0; count and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_metrics_read(klog_manager manager,
                              klog_log only,
                              uint64_t *values,
                              size_t cap,
                              size_t *count,
                              klog_error *err);

/**
 * Lists every value with its labels, such as topic, partition and group: the index for klog_metric_describe TAB value,
 * then TAB name TAB text for each label, then LF. Texts are escaped as in klog_manager_report. With a log, lists only
 * the values of its topic and partition; a null log (id 0) lists all. The list can grow between calls.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
 * replays __consumer_offsets. buf may be null with cap 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_metrics_list(klog_manager manager,
                              klog_log only,
                              char *buf,
                              size_t cap,
                              size_t *needed,
                              klog_error *err);

/**
 * Returns all metrics as text; format must be KLOG_METRICS_OPENMETRICS. *needed is the size including the NUL. The
 * text can grow between calls, so allocate some extra space.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
 * replays __consumer_offsets. buf may be null with cap 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_metrics_text(klog_manager manager,
                              uint32_t format,
                              char *buf,
                              size_t cap,
                              size_t *needed,
                              klog_error *err);

/**
 * Format of klog_metrics_text: OpenMetrics, version 1.0.0.
 */
#define KLOG_METRICS_OPENMETRICS 0

/**
 * Handle of a manager's event stream.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_events;

/**
 * Opens an event stream. mask selects KLOG_EVENT_ bits (0: all), and capacity is the queue size (0: 1024). A full
 * stream drops and counts new events; it never blocks the log. The stream starts with the findings of
 * klog_manager_report and the directories that are already offline.
 *
 * Warnings are the kinds recovered, repaired, config, load-failed, dir-offline and task-failed. The manager keeps up
 * to 256 that no stream has received, and delivers each to the first stream whose mask selects it. A lost event counts
 * any further ones.
 *
 * *fd receives an eventfd that is readable while klog_events_poll would return events or KLOG_ERR_CLOSED. Poll it, but
 * do not read or close it. If fd is null, no eventfd is created.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O). out is required, null on failure; fd and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_events_open(klog_manager manager,
                             uint64_t mask,
                             size_t capacity,
                             klog_events *out,
                             int *fd,
                             klog_error *err);

/**
 * Returns as many events as fit, oldest first. Waits up to timeout_ms for the first (0: do not wait, -1: no limit).
 * buf receives *count lines and a NUL: kind TAB ms since 1970 TAB directory TAB topic-partition TAB status TAB offset
 * TAB count TAB bytes TAB text LF. An empty field is "-"; tab, LF and backslash are escaped as \t, \n, \\.
 *
 * Errors: KLOG_ERR_TIMED_OUT, KLOG_ERR_CANCELLED, and KLOG_ERR_CLOSED once the manager is closed and the stream has
 * returned its unread warnings. If the first event does not fit, it stays queued, and the call returns
 * KLOG_ERR_BUFFER_TOO_SMALL with the required size in err->position.
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). buf is required; cancel may be null; count and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_events_poll(klog_events events,
                             void *buf,
                             size_t cap,
                             size_t *count,
                             int64_t timeout_ms,
                             klog_cancel cancel,
                             klog_error *err);

/**
 * Closes the stream and its eventfd. Calls waiting on it return KLOG_ERR_CLOSED.
 *
 * Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
 */
klog_status klog_events_close(klog_events events);

/**
 * Event "lost": the stream was full and dropped count events here. Delivered regardless of the mask.
 */
#define KLOG_EVENT_LOST 1

/**
 * Event "recovered": a log was recovered at startup and may have been truncated.
 */
#define KLOG_EVENT_RECOVERED 2

/**
 * Event "repaired": a missing or corrupt index, checkpoint or metadata file was rebuilt.
 */
#define KLOG_EVENT_REPAIRED 4

/**
 * Event "ignored": an unknown file or directory was found and left unchanged.
 */
#define KLOG_EVENT_IGNORED 8

/**
 * Event "config": a configuration warning, such as an ignored or adjusted key.
 */
#define KLOG_EVENT_CONFIG 16

/**
 * Event "load-failed": a log could not be opened.
 */
#define KLOG_EVENT_LOAD_FAILED 32

/**
 * Event "dir-offline": a log directory and its logs went offline.
 */
#define KLOG_EVENT_DIR_OFFLINE 64

/**
 * Event "log-created": a log was created.
 */
#define KLOG_EVENT_LOG_CREATED 128

/**
 * Event "log-deleted": a log was deleted.
 */
#define KLOG_EVENT_LOG_DELETED 256

/**
 * Event "rolled": a new segment starts at offset.
 */
#define KLOG_EVENT_ROLLED 512

/**
 * Event "segments-deleted": retention deleted count segments of size bytes; offset is the new log start offset.
 */
#define KLOG_EVENT_SEGMENTS_DELETED 1024

/**
 * Event "truncated": a log was truncated to offset.
 */
#define KLOG_EVENT_TRUNCATED 2048

/**
 * Event "cleaned": a log was compacted.
 */
#define KLOG_EVENT_CLEANED 4096

/**
 * Event "moved": a log was moved to another directory.
 */
#define KLOG_EVENT_MOVED 8192

/**
 * Event "task-failed": a background task failed. The text starts with the task's name.
 */
#define KLOG_EVENT_TASK_FAILED 16384

/* ==============================================================================================================
 * 18. Statuses and versions
 * ============================================================================================================== */

/**
 * Returns the static name of a status, such as "KLOG_ERR_STALE_HANDLE", or "KLOG_ERR_?" if it is unknown.
 *
 * Thread class T3 (async-signal-safe), cost class C0 (lock-free).
 */
const char *klog_status_name(klog_status status);

/**
 * Returns the static name of a Kafka error code, such as "OFFSET_OUT_OF_RANGE", or "UNKNOWN_SERVER_ERROR" if it is
 * unknown.
 *
 * Thread class T3 (async-signal-safe), cost class C0 (lock-free).
 */
const char *klog_kafka_error_name(int32_t kafka_code);

/**
 * A required pointer argument of the C ABI was null.
 */
#define KLOG_ERR_NULL_ARGUMENT 1

/**
 * An argument is invalid or out of range.
 */
#define KLOG_ERR_INVALID_ARGUMENT 2

/**
 * The `struct_size` of a struct is not supported by this library.
 */
#define KLOG_ERR_STRUCT_SIZE 3

/**
 * The caller's header is incompatible with this library.
 */
#define KLOG_ERR_ABI 4

/**
 * A Kafka feature that klog does not support.
 */
#define KLOG_ERR_UNSUPPORTED 5

/**
 * A C handle is null.
 */
#define KLOG_ERR_NULL_HANDLE 10

/**
 * A C handle names an object of another kind.
 */
#define KLOG_ERR_WRONG_KIND 11

/**
 * A C handle names an object that was closed.
 */
#define KLOG_ERR_STALE_HANDLE 12

/**
 * The call was made in a forked child.
 */
#define KLOG_ERR_FORKED 13

/**
 * The object or its parent is closed or closing.
 */
#define KLOG_ERR_CLOSED 14

/**
 * Another call is using a handle that is not thread-safe, or the log is being moved or compacted.
 */
#define KLOG_ERR_BUSY 15

/**
 * Called from inside a callback of the same handle.
 */
#define KLOG_ERR_REENTRANT 16

/**
 * The manager is read-only.
 */
#define KLOG_ERR_READ_ONLY 17

/**
 * The timeout expired.
 */
#define KLOG_ERR_TIMED_OUT 20

/**
 * The caller's cancel token fired.
 */
#define KLOG_ERR_CANCELLED 21

/**
 * The call cannot complete without blocking, or an open transaction stops a reader that does not wait.
 */
#define KLOG_ERR_WOULD_BLOCK 22

/**
 * A bounded queue is full.
 */
#define KLOG_ERR_QUEUE_FULL 23

/**
 * The end of the data or list was reached; not a failure.
 */
#define KLOG_ERR_END 24

/**
 * The caller's buffer is too small; not a failure.
 */
#define KLOG_ERR_BUFFER_TOO_SMALL 25

/**
 * Below the log start offset or above the log end offset.
 */
#define KLOG_ERR_OFFSET_OUT_OF_RANGE 30

/**
 * A batch is corrupt: its checksum, size or magic byte is invalid.
 */
#define KLOG_ERR_CORRUPT_MESSAGE 31

/**
 * A record or batch breaks a rule of its format or of the log.
 */
#define KLOG_ERR_INVALID_RECORD 32

/**
 * A timestamp is outside the bounds that the topic allows.
 */
#define KLOG_ERR_INVALID_TIMESTAMP 33

/**
 * A batch is larger than `max.message.bytes`.
 */
#define KLOG_ERR_MESSAGE_TOO_LARGE 34

/**
 * An append is larger than a segment.
 */
#define KLOG_ERR_RECORD_LIST_TOO_LARGE 35

/**
 * A length above 2^31 - 1.
 */
#define KLOG_ERR_TOO_LARGE 36

/**
 * Message format 0 or 1 where 2 is required.
 */
#define KLOG_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT 37

/**
 * The compression codec is unknown or not allowed here.
 */
#define KLOG_ERR_UNSUPPORTED_COMPRESSION_TYPE 38

/**
 * The offsets of a follower append do not increase.
 */
#define KLOG_ERR_OFFSETS_OUT_OF_ORDER 39

/**
 * A follower append starts below the log end offset.
 */
#define KLOG_ERR_UNEXPECTED_APPEND_OFFSET 40

/**
 * An offset does not fit a segment's 31-bit relative range.
 */
#define KLOG_ERR_SEGMENT_OVERFLOW 41

/**
 * A producer's sequence number does not follow its last one.
 */
#define KLOG_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER 42

/**
 * Reserved: Kafka 4.4.0's storage never raises it.
 */
#define KLOG_ERR_DUPLICATE_SEQUENCE_NUMBER 43

/**
 * A producer epoch below the current one.
 */
#define KLOG_ERR_INVALID_PRODUCER_EPOCH 44

/**
 * Reserved: Kafka 4.4.0's storage never raises it.
 */
#define KLOG_ERR_PRODUCER_FENCED 45

/**
 * Reserved: Kafka 4.4.0's storage never raises it.
 */
#define KLOG_ERR_UNKNOWN_PRODUCER_ID 46

/**
 * The producer's transaction is in a state that does not allow this.
 */
#define KLOG_ERR_INVALID_TXN_STATE 47

/**
 * A transaction marker of an older coordinator.
 */
#define KLOG_ERR_TRANSACTION_COORDINATOR_FENCED 48

/**
 * The log end is not the one that the caller expected.
 */
#define KLOG_ERR_LOG_END_MISMATCH 49

/**
 * A leader epoch below the log's latest.
 */
#define KLOG_ERR_FENCED_LEADER_EPOCH 50

/**
 * A leader epoch above the log's latest.
 */
#define KLOG_ERR_UNKNOWN_LEADER_EPOCH 51

/**
 * No such log, or it was deleted.
 */
#define KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION 52

/**
 * A topic name outside `[a-zA-Z0-9._-]{1,249}`, or `.` or `..`. Also an attempt to create or write
 * `__cluster_metadata`, a name that differs from another only in case on a file system that ignores case, and a name
 * that is too long for a move.
 */
#define KLOG_ERR_INVALID_TOPIC_EXCEPTION 53

/**
 * A negative partition number.
 */
#define KLOG_ERR_INVALID_PARTITIONS 54

/**
 * The log has another topic id.
 */
#define KLOG_ERR_INCONSISTENT_TOPIC_ID 55

/**
 * A configuration value that Kafka or klog refuses.
 */
#define KLOG_ERR_INVALID_CONFIG 56

/**
 * A configuration key that neither Kafka nor klog knows.
 */
#define KLOG_ERR_UNKNOWN_CONFIG 57

/**
 * One partition was found in two directories.
 */
#define KLOG_ERR_DUPLICATE_LOG 58

/**
 * The offset lives in remote storage only.
 */
#define KLOG_ERR_OFFSET_MOVED_TO_TIERED_STORAGE 59

/**
 * An I/O error.
 */
#define KLOG_ERR_KAFKA_STORAGE_ERROR 60

/**
 * The disk or quota is full.
 */
#define KLOG_ERR_NO_SPACE 61

/**
 * An earlier I/O error took the log directory offline.
 */
#define KLOG_ERR_DIR_OFFLINE 62

/**
 * Another process or manager owns the directory.
 */
#define KLOG_ERR_DIR_LOCKED 63

/**
 * A log directory does not exist or is not a directory.
 */
#define KLOG_ERR_LOG_DIR_NOT_FOUND 64

/**
 * The process or system has no file descriptor left.
 */
#define KLOG_ERR_NO_FILES 65

/**
 * An index is corrupt and could not be rebuilt.
 */
#define KLOG_ERR_CORRUPT_INDEX 66

/**
 * A checkpoint, snapshot or metadata file is malformed.
 */
#define KLOG_ERR_CORRUPT_STATE 67

/**
 * The append would exceed klog.dir.max.bytes, or retention.bytes with klog.on.full=refuse. See klog_wait_for_space.
 */
#define KLOG_ERR_LOG_FULL 68

/**
 * The latest offset of a key is not the one that the caller expected.
 */
#define KLOG_ERR_KEY_MISMATCH 69

/**
 * A cleaning pass was aborted.
 */
#define KLOG_ERR_CLEAN_ABORTED 70

/**
 * Cleaning of the log is paused.
 */
#define KLOG_ERR_CLEAN_PAUSED 71

/**
 * A write of a store was submitted, and may or may not be stored.
 */
#define KLOG_ERR_OUTCOME_UNKNOWN 72

/**
 * The record is finished, or its subscription no longer holds it.
 */
#define KLOG_ERR_NOT_HELD 73

/**
 * Out of memory.
 */
#define KLOG_ERR_NO_MEMORY 80

/**
 * A limit on pins, handles or queues was reached.
 */
#define KLOG_ERR_LIMIT 81

/**
 * A bug in klog: a panic was caught.
 */
#define KLOG_ERR_PANIC 90

/**
 * An earlier panic poisoned the manager.
 */
#define KLOG_ERR_POISONED 91

/**
 * A bug in klog: an internal invariant was violated.
 */
#define KLOG_ERR_BUG 92

/**
 * klog_error.flags: the same call may succeed later.
 */
#define KLOG_ERRF_RETRIABLE 1

/**
 * klog_error.flags: close the manager.
 */
#define KLOG_ERRF_FATAL 2

/**
 * klog_error.flags: the log's directory went offline.
 */
#define KLOG_ERRF_DIR_OFFLINE 4

/**
 * klog_error.flags: the caller misused the API.
 */
#define KLOG_ERRF_CALLER_BUG 8

/**
 * klog_error.flags: message was truncated.
 */
#define KLOG_ERRF_MESSAGE_CUT 16

/**
 * klog_error.flags: path was truncated.
 */
#define KLOG_ERRF_PATH_CUT 32

/**
 * klog_error.flags: a truncation removed records that the cursor had passed; see klog_cursor_next.
 */
#define KLOG_ERRF_LOG_TRUNCATED 64

/**
 * Returns the version of the loaded library: (MAJOR << 16) | (MINOR << 8) | PATCH.
 *
 * Thread class T3 (async-signal-safe), cost class C0 (lock-free).
 */
uint32_t klog_version_number(void);

/**
 * Returns the version of the loaded library as a static string.
 *
 * Thread class T3 (async-signal-safe), cost class C0 (lock-free).
 */
const char *klog_version_string(void);

/**
 * Returns the KLOG_FEATURE_ bits of this build.
 *
 * Thread class T3 (async-signal-safe), cost class C0 (lock-free).
 */
uint64_t klog_features(void);

/**
 * klog_features: gzip is built in.
 */
#define KLOG_FEATURE_GZIP 1

/**
 * klog_features: snappy is built in.
 */
#define KLOG_FEATURE_SNAPPY 2

/**
 * klog_features: lz4 is built in.
 */
#define KLOG_FEATURE_LZ4 4

/**
 * klog_features: zstd is built in.
 */
#define KLOG_FEATURE_ZSTD 8

/**
 * klog_features: views, klog.read.mmap and klog.append.mmap can map segments into memory.
 */
#define KLOG_FEATURE_MMAP 16

/**
 * Checks that the library supports the caller's header: call `klog_abi_check(KLOG_ABI, KLOG_LAYOUT_HASH, &err)` first.
 * The library accepts its own header and that of every earlier release with the same KLOG_ABI. Any other returns
 * KLOG_ERR_ABI.
 *
 * Thread class T0 (thread-safe), cost class C0 (lock-free). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_abi_check(uint32_t abi,
                           uint64_t layout_hash_of_header,
                           klog_error *err);

/**
 * The ABI version. A header and a library with different ABI versions are incompatible.
 */
#define KLOG_ABI 0

/**
 * Identifies the struct layouts and constants of this header, for klog_abi_check.
 */
#define KLOG_LAYOUT_HASH 3569260965609634521

/* ==============================================================================================================
 * 19. For a binding: packed records
 * ============================================================================================================== */

/**
 * Like klog_append, but takes a packed buffer of len bytes (see docs/reference/format.md). A malformed buffer returns
 * KLOG_ERR_INVALID_ARGUMENT with err->record_index and err->position, and nothing is appended.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
 * disk I/O). packed is required; opts, out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_append_packed(klog_log log,
                               const void *packed,
                               size_t len,
                               const klog_append_options *opts,
                               klog_append_result *out,
                               klog_error *err);

/**
 * Like klog_append_packed, but takes count packed buffers that follow each other, and appends each as a batch of its own.
 * They share one write and one sync, so a binding can combine the appends of many callers. A failed call appends none,
 * and the metrics count none as rejected; append them one at a time to find the cause. results receives one result for each.
 * More than a 64th of the directory's limit returns KLOG_ERR_RECORD_LIST_TOO_LARGE.
 *
 * A count of 0, a buffer without records, a producer, another origin than the client, KLOG_APPEND_NONBLOCK,
 * KLOG_APPEND_IF_LOG_END and record_errors return KLOG_ERR_INVALID_ARGUMENT.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
 * disk I/O). packed and results are required; opts and err are nullable. Each element of results must have been
 * initialised with KLOG_INIT.
 */
KLOG_NODISCARD
klog_status klog_append_each_packed(klog_log log,
                                    const void *packed,
                                    size_t len,
                                    const klog_append_options *opts,
                                    klog_append_result *results,
                                    size_t count,
                                    klog_error *err);

/**
 * One append of klog_append_many_packed. log, packed and len are inputs; the other fields are outputs.
 */
typedef struct {
    /**
     * Where to append.
     */
    klog_log log;
    /**
     * A packed buffer with the records of one batch.
     */
    const void *packed;
    /**
     * Length of packed in bytes.
     */
    uint64_t len;
    /**
     * Out: first offset assigned, -1 if nothing was appended.
     */
    int64_t first_offset;
    /**
     * Out: last offset assigned, -1 if nothing was appended.
     */
    int64_t last_offset;
    /**
     * Out: the append time if the topic uses LogAppendTime, otherwise -1.
     */
    int64_t log_append_time_ms;
    /**
     * Out: the status of this append.
     */
    klog_status status;
    /**
     * Out: Kafka's error code, or 0.
     */
    int32_t kafka_code;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved;
} klog_packed_item;

/**
 * Like klog_append_many, but each item is a packed buffer.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
 * disk I/O). items is required unless count is 0; opts and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_append_many_packed(klog_manager manager,
                                    klog_packed_item *items,
                                    size_t count,
                                    const klog_append_options *opts,
                                    klog_error *err);

/**
 * Like klog_appender_add, but takes a packed buffer of len bytes (see docs/reference/format.md).
 *
 * Thread class T0 (thread-safe), cost class C4 (may wait). packed is required; ticket and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_appender_add_packed(klog_appender appender,
                                     const void *packed,
                                     size_t len,
                                     int64_t timeout_ms,
                                     uint64_t *ticket,
                                     klog_error *err);

/**
 * Like klog_write_batch_append, but takes a packed buffer.
 *
 * Thread class T1 (one thread at a time), cost class C1 (no I/O). packed is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_write_batch_append_packed(klog_write_batch batch,
                                           klog_log log,
                                           const void *packed,
                                           size_t len,
                                           klog_error *err);

/**
 * Like klog_table_append_if, but takes a packed buffer of len bytes, as klog_append_packed does.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, as klog_table_get and klog_append, C3 (may block on
 * disk I/O). key is required unless key_len is 0; packed is required; opts, out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_table_append_if_packed(klog_table table,
                                        klog_log log,
                                        const void *key,
                                        size_t key_len,
                                        int64_t expected_offset,
                                        const void *packed,
                                        size_t len,
                                        const klog_append_options *opts,
                                        klog_append_result *out,
                                        klog_error *err);

/**
 * Like klog_cursor_next, but writes a packed buffer of at most cap bytes. out->bytes is the size written. out->records
 * does not count the batch entries of KLOG_READ_BATCH_INFO. If the first record does not fit, returns
 * KLOG_ERR_BUFFER_TOO_SMALL and sets out->bytes_needed. The contents of buf are unspecified beyond out->bytes.
 *
 * Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with timeout_ms, C4 (may wait). buf and
 * out are required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_cursor_next_packed(klog_cursor cursor,
                                    void *buf,
                                    size_t cap,
                                    klog_read_result *out,
                                    klog_error *err);

/**
 * Like klog_topic_cursor_next, but writes the records as a packed buffer of at most size bytes. If the first record does
 * not fit, returns KLOG_ERR_BUFFER_TOO_SMALL, and err->position is the size that it needs.
 *
 * Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with timeout_ms, C4 (may wait). buf,
 * partitions and count are required; cancel and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_topic_cursor_next_packed(klog_topic_cursor cursor,
                                          void *buf,
                                          size_t size,
                                          int32_t *partitions,
                                          size_t cap,
                                          size_t *count,
                                          int64_t timeout_ms,
                                          klog_cancel cancel,
                                          klog_error *err);

/**
 * Like klog_decode, but writes a packed buffer of at most cap bytes, whose header holds its length. out->bytes is the
 * input consumed. flags may include KLOG_READ_BATCH_INFO.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). batches is required unless len is 0; buf and out are
 * required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_decode_packed(const void *batches,
                               size_t len,
                               uint32_t flags,
                               void *buf,
                               size_t cap,
                               klog_read_result *out,
                               klog_error *err);

/**
 * Like klog_encode, but takes a packed buffer of len bytes.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). packed is required; buf may be null with cap 0; opts, needed
 * and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_encode_packed(const void *packed,
                               size_t len,
                               const klog_append_options *opts,
                               int64_t base_offset,
                               void *buf,
                               size_t cap,
                               size_t *needed,
                               klog_error *err);

/* ==============================================================================================================
 * 20. For a broker: encoded batches
 * ============================================================================================================== */

/**
 * Appends encoded record batches. The input is not modified. If it ends inside a batch, the call appends nothing and
 * returns KLOG_ERR_CORRUPT_MESSAGE. KLOG_ORIGIN_REPLICATION ignores such a batch instead. If there is nothing to
 * append, the call returns KLOG_OK with the offsets -1.
 *
 * With KLOG_ORIGIN_CLIENT, pass one batch as a producer sends it, or messages of magic 0 or 1, which are converted to
 * one batch. Every record is validated, and offsets and the leader epoch are assigned. The topic's timestamp type and
 * codec apply. A duplicate of one of the producer's last five batches returns KLOG_OK with the original offsets.
 *
 * With KLOG_ORIGIN_REPLICATION, pass any number of batches; they keep their offsets and epochs. With
 * KLOG_APPEND_HAS_EPOCH, batches with an epoch above opts->leader_epoch are skipped. A follower is not fenced: a
 * batch of an older epoch removes the log's later epochs.
 *
 * With KLOG_ORIGIN_RAFT_LEADER, the batches keep their offsets too, and each must have the epoch of the append
 * (default: the log's latest, or 0). An older epoch returns KLOG_ERR_FENCED_LEADER_EPOCH, as for a client.
 *
 * Errors: those of klog_append, KLOG_ERR_CORRUPT_MESSAGE, KLOG_ERR_UNSUPPORTED_COMPRESSION_TYPE and
 * KLOG_ERR_TRANSACTION_COORDINATOR_FENCED; for a follower also KLOG_ERR_UNEXPECTED_APPEND_OFFSET and
 * KLOG_ERR_OFFSETS_OUT_OF_ORDER.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
 * disk I/O). batches is required unless len is 0; opts, out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_append_batches(klog_log log,
                                const void *batches,
                                size_t len,
                                const klog_append_options *opts,
                                klog_append_result *out,
                                klog_error *err);

/**
 * Append origin: a client; offsets are assigned.
 */
#define KLOG_ORIGIN_CLIENT 0

/**
 * Append origin: a follower; offsets are kept.
 */
#define KLOG_ORIGIN_REPLICATION 1

/**
 * Append origin: a transaction or group coordinator.
 */
#define KLOG_ORIGIN_COORDINATOR 2

/**
 * Append origin: the leader of a Raft log.
 */
#define KLOG_ORIGIN_RAFT_LEADER 3

/**
 * The data of a view, both as memory and as a file region.
 */
typedef struct {
    /**
     * In: sizeof(klog_view_info).
     */
    uint32_t struct_size;
    /**
     * KLOG_READF_ bits.
     */
    uint32_t flags;
    /**
     * The batches: read-only, valid until klog_view_close. Null if there are none.
     */
    const void *data;
    /**
     * Length of data in bytes.
     */
    uint64_t len;
    /**
     * Base offset of the first batch, which may be below the requested offset. The requested offset if there is no
     * complete batch.
     */
    int64_t first_offset;
    /**
     * The offset at which to continue reading.
     */
    int64_t next_offset;
    /**
     * Base offset of the segment, or -1 if there was nothing to read.
     */
    int64_t segment_base_offset;
    /**
     * Where the bytes begin in the segment file, for sendfile.
     */
    uint64_t position;
    /**
     * Descriptor of the segment file, or -1 if the view is empty. The view owns it: do not close it or write to it.
     * It has its own file position, unless the process can no longer open the file. Seek before you use that position.
     */
    int32_t fd;
    /**
     * Reserved; must be 0.
     */
    uint32_t reserved0;
    /**
     * Reserved; must be 0.
     */
    uint64_t reserved[3];
} klog_view_info;

/**
 * Handle of a view: zero-copy access to stored batches.
 */
typedef struct {
    /**
     * Opaque.
     */
    uint64_t id;
} klog_view;

/**
 * Opens a zero-copy view of the batches that klog_read would return, up to max_bytes (0: the end of the segment). info
 * describes them as memory, and as a file region for sendfile. Both stay valid until klog_view_close, even if the log
 * is truncated, compacted or deleted, or the manager is closed. At the end of the log the view has len 0 and must
 * still be closed.
 *
 * To end before a batch whose length or offsets are corrupt, the call reads every batch header. KLOG_READ_UNCHECKED
 * saves that time.
 *
 * The memory is a read-only mapping, so an I/O error raises SIGBUS. With KLOG_OPEN_NO_MMAP, or where mapping is
 * unsupported, it is a copy. Checksums are not verified; klog_decode does that. With KLOG_ISOLATION_TXN_COMMITTED,
 * call klog_aborted_txns from start_offset to info->next_offset. Each view holds a file descriptor.
 *
 * With a nonzero opts->timeout_ms, waits like klog_read and can return KLOG_ERR_TIMED_OUT, KLOG_ERR_CANCELLED,
 * KLOG_ERR_CLOSED or KLOG_ERR_DIR_OFFLINE.
 *
 * Other errors: KLOG_ERR_OFFSET_OUT_OF_RANGE, KLOG_ERR_NO_FILES, KLOG_ERR_NO_MEMORY.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, with opts->timeout_ms, C4 (may wait). opts and err
 * are nullable; out, null on failure, and info are required.
 */
KLOG_NODISCARD
klog_status klog_view_open(klog_log log,
                           int64_t start_offset,
                           const klog_read_options *opts,
                           klog_view *out,
                           klog_view_info *info,
                           klog_error *err);

/**
 * Releases a view's memory and descriptor. It may be called after the log is deleted or the manager is closed.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O) or, if it frees the last reference to a deleted segment, C3
 * (may block on disk I/O).
 */
klog_status klog_view_close(klog_view view);

/**
 * Decodes as many complete batches, of any magic, as fit in cap records and buf_cap bytes. Records point into batches,
 * or into buf for decompressed data and header arrays. out->records is the number of records, and out->bytes the input
 * consumed. Returns KLOG_ERR_END, and still writes out, if no complete batch is left. A trailing partial batch (see
 * KLOG_READ_SLICE) is ignored.
 *
 * Control records are skipped unless flags has KLOG_READ_CONTROL, so out->records may be 0. If the first batch does
 * not fit, returns KLOG_ERR_BUFFER_TOO_SMALL with the required cap in out->records and buf_cap in out->bytes_needed.
 * Checksums are verified. Decoding stops before a corrupt batch; if it is the first, the call returns
 * KLOG_ERR_CORRUPT_MESSAGE, KLOG_ERR_INVALID_RECORD or KLOG_ERR_UNSUPPORTED_COMPRESSION_TYPE with err->position.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). batches, records and buf are required unless their size is 0;
 * out is required; err is nullable.
 */
KLOG_NODISCARD
klog_status klog_decode(const void *batches,
                        size_t len,
                        uint32_t flags,
                        klog_record *records,
                        size_t cap,
                        void *buf,
                        size_t buf_cap,
                        klog_read_result *out,
                        klog_error *err);

/**
 * Encodes records as one magic 2 batch that starts at base_offset, for a follower append or for the network. These
 * options apply: compression (KLOG_COMPRESSION_CONFIG means none) and its level, the producer fields,
 * KLOG_APPEND_TRANSACTIONAL, and the leader epoch (default: -1, as a producer sends it). The others must be 0. Records
 * without a timestamp get the system time.
 *
 * Writes the batch size to *needed (0 for no records), and returns KLOG_ERR_BUFFER_TOO_SMALL if cap is smaller.
 * KLOG_ERR_TOO_LARGE, KLOG_ERR_INVALID_TIMESTAMP and KLOG_ERR_INVALID_ARGUMENT set err->record_index.
 *
 * A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). records is required unless count is 0; buf may be null with
 * cap 0; opts, needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_encode(const klog_record *records,
                        size_t count,
                        const klog_append_options *opts,
                        int64_t base_offset,
                        void *buf,
                        size_t cap,
                        size_t *needed,
                        klog_error *err);

/* ==============================================================================================================
 * 21. For a broker: producers, replication and directory ids
 * ============================================================================================================== */

/**
 * Appends the marker that ends a producer's transaction: commit is 1 to commit, 0 to abort. Returns
 * KLOG_ERR_INVALID_PRODUCER_EPOCH for an outdated producer epoch, and KLOG_ERR_TRANSACTION_COORDINATOR_FENCED for a
 * coordinator epoch below that of the producer's last marker.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
 * disk I/O). out and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_append_marker(klog_log log,
                               int64_t producer_id,
                               int32_t producer_epoch,
                               uint32_t commit,
                               int32_t coordinator_epoch,
                               klog_append_result *out,
                               klog_error *err);

/**
 * Like klog_append_marker, with options: the leader epoch, KLOG_APPEND_TXN_V2 for transaction version 2, the durability
 * and the expected log end. Options that do not apply to a marker, such as a producer or a codec, return
 * KLOG_ERR_INVALID_ARGUMENT.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
 * disk I/O). opts, out and err are nullable.
 *
 * # Safety
 *
 * opts must be null or valid for reading, and out and err null or valid for writing.
 */
KLOG_NODISCARD
klog_status klog_append_marker_with(klog_log log,
                                    int64_t producer_id,
                                    int32_t producer_epoch,
                                    uint32_t commit,
                                    int32_t coordinator_epoch,
                                    const klog_append_options *opts,
                                    klog_append_result *out,
                                    klog_error *err);

/**
 * The state of a producer in one log, as in Kafka's DescribeProducers.
 */
typedef struct {
    /**
     * In: sizeof(klog_producer_state).
     */
    uint32_t struct_size;
    /**
     * Its current epoch.
     */
    int32_t producer_epoch;
    /**
     * The last sequence number of its last batch, or -1 if it has none in this epoch.
     */
    int32_t last_sequence;
    /**
     * The coordinator epoch of its last transaction marker, or -1 if it has none.
     */
    int32_t coordinator_epoch;
    /**
     * The last offset of its last batch, or -1 if it has none in this epoch.
     */
    int64_t last_offset;
    /**
     * The time of its last append, by which it expires. It is the timestamp of its last batch or marker during a
     * transaction, in a broker's partition, and with klog.defaults=kafka.
     */
    int64_t last_timestamp_ms;
    /**
     * The first offset of its open transaction, or -1 if it has none.
     */
    int64_t txn_first_offset;
    /**
     * Reserved; 0.
     */
    uint64_t reserved[3];
} klog_producer_state;

/**
 * Returns the state of one producer, with its open transaction. Returns KLOG_ERR_END if the log does not know the
 * producer, or its id has expired.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. out is required; err is
 * nullable.
 *
 * # Safety
 *
 * Each pointer that is not null must be valid for writing.
 */
KLOG_NODISCARD
klog_status klog_producer_get(klog_log log,
                              int64_t producer_id,
                              klog_producer_state *out,
                              klog_error *err);

/**
 * Lists the log's producers by ascending id, each with its most recent batches:
 *
 * producer ID epoch=E last_seq=S last_offset=O offset_delta=D ts=T coordinator_epoch=C txn_first=F
 *
 * pbatch ID seq=A..B offset=A..B ts=T
 *
 * txn_first is the first offset of an open transaction, or "-". *needed is the length with its NUL.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. buf may be null with cap
 * 0; needed and err are nullable.
 */
KLOG_NODISCARD
klog_status klog_producers(klog_log log,
                           char *buf,
                           size_t cap,
                           size_t *needed,
                           klog_error *err);

/**
 * A transaction that was aborted.
 */
typedef struct {
    /**
     * The producer id.
     */
    int64_t producer_id;
    /**
     * Its first offset.
     */
    int64_t first_offset;
    /**
     * The offset of its marker.
     */
    int64_t last_offset;
    /**
     * The last stable offset when it ended: all transactions that began below had ended then.
     */
    int64_t last_stable_offset;
} klog_aborted_txn;

/**
 * Returns the aborted transactions that a read_committed reader of raw batches must skip: those that start below upto
 * and whose marker is at or above from, in index order. For the list that Kafka would send, pass the fetch offset and
 * the read result's aborted_upto. *needed is the number of transactions.
 *
 * Thread class T0 (thread-safe), cost class C2 (page cache I/O). buf is required unless cap is 0; needed and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_aborted_txns(klog_log log,
                              int64_t from,
                              int64_t upto,
                              klog_aborted_txn *buf,
                              size_t cap,
                              size_t *needed,
                              klog_error *err);

/**
 * Where a leader epoch ends.
 */
typedef struct {
    /**
     * In: sizeof(klog_epoch_offset).
     */
    uint32_t struct_size;
    /**
     * The log's highest epoch at or below the requested one; -1 if the epoch is unknown.
     */
    int32_t leader_epoch;
    /**
     * The offset after that epoch's last record; -1 if the epoch is unknown.
     */
    int64_t end_offset;
} klog_epoch_offset;

/**
 * Returns the end of a leader epoch, like OffsetsForLeaderEpoch: the log's highest epoch at or below the given one,
 * and the offset after its last record. Both are -1 if the epoch is unknown.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. out is required; err is
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_offset_for_epoch(klog_log log,
                                  int32_t epoch,
                                  klog_epoch_offset *out,
                                  klog_error *err);

/**
 * Records that a leader epoch starts at an offset, and removes the entries that conflict with it. As in Kafka, a restart
 * forgets an epoch without records, so store an election elsewhere, or append a record in the new epoch and flush it.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_epoch_assign(klog_log log,
                              int32_t epoch,
                              int64_t start_offset,
                              klog_error *err);

/**
 * Sets the high watermark, which may move backwards. hw is clamped to the valid range, and the result is written to
 * *out. Returns KLOG_ERR_INVALID_ARGUMENT unless KLOG_LOG_MANUAL_HW or KLOG_OPEN_HW_FROM_CHECKPOINT is in effect,
 * or the log has stored that choice.
 *
 * The value is stored by a close, by klog_checkpoint, and by background work every
 * replica.high.watermark.checkpoint.interval.ms. After a crash the log has the last stored value.
 *
 * If hw is inside a batch, cursors return the records below it, and raw reads stop before that batch.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. out and err are
 * nullable.
 */
KLOG_NODISCARD
klog_status klog_high_watermark_set(klog_log log,
                                    int64_t hw,
                                    int64_t *out,
                                    klog_error *err);

/**
 * Like klog_high_watermark_set, but never lowers the high watermark, even if several threads call it at once. A leader
 * uses it when its followers report their progress. The resulting high watermark is written to *out. As in Kafka, an hw
 * beyond the log end offset returns KLOG_ERR_INVALID_ARGUMENT.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. out and err are
 * nullable.
 *
 * # Safety
 *
 * Each pointer that is not null must be valid for writing.
 */
KLOG_NODISCARD
klog_status klog_high_watermark_raise(klog_log log,
                                      int64_t hw,
                                      int64_t *out,
                                      klog_error *err);

/**
 * Ends a log's time as a replica: durably clears the mark that KLOG_LOG_MANUAL_HW or KLOG_OPEN_HW_FROM_CHECKPOINT has
 * stored, and makes the high watermark follow the log end offset. All its records are committed from then on.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
 *
 * # Safety
 *
 * Each pointer that is not null must be valid for writing.
 */
KLOG_NODISCARD
klog_status klog_high_watermark_release(klog_log log,
                                        klog_error *err);

/**
 * Writes the checkpoint files of all directories. Takes KLOG_CHECKPOINT_ bits; the files are always written together.
 *
 * Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
 */
KLOG_NODISCARD
klog_status klog_checkpoint(klog_manager manager,
                            uint32_t which,
                            klog_error *err);

/**
 * klog_checkpoint: recovery points.
 */
#define KLOG_CHECKPOINT_RECOVERY_POINT 1

/**
 * klog_checkpoint: log start offsets.
 */
#define KLOG_CHECKPOINT_LOG_START 2

/**
 * Writes a directory's meta.properties (version 1), so that a broker of that cluster accepts it. The library never
 * writes this file otherwise. dir is the index used by klog_manager_dir_info. directory_id has 16 bytes, or is null
 * for a random id. A matching file is left unchanged.
 *
 * Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). cluster_id is required;
 * directory_id and err are nullable. Returns KLOG_ERR_INVALID_ARGUMENT if the existing file differs, or another
 * directory belongs to a different cluster or node.
 */
KLOG_NODISCARD
klog_status klog_meta_create(klog_manager manager,
                             uint32_t dir,
                             const char *cluster_id,
                             size_t cluster_id_len,
                             int32_t node_id,
                             const uint8_t *directory_id,
                             klog_error *err);

/**
 * Writes the id of the directory at index to the 16 bytes at id: the directory.id of its meta.properties. They are all
 * zero if it has none (klog_meta_create assigns one), or if that file could not be read. Returns KLOG_ERR_END after the
 * last directory.
 *
 * Thread class T0 (thread-safe), cost class C1 (no I/O). id is required; err is nullable.
 *
 * # Safety
 *
 * id must be valid for writing 16 bytes, and err null or valid for writing.
 */
KLOG_NODISCARD
klog_status klog_manager_dir_id(klog_manager manager,
                                uint32_t index,
                                uint8_t *id,
                                klog_error *err);

/**
 * Promotes the future log of an unfinished move, when the source directory is lost or not part of this manager. The
 * promoted log may lack the most recent records.
 *
 * Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). topic is required; err is
 * nullable. Returns KLOG_ERR_INVALID_ARGUMENT if there is no future log, or the original still exists.
 */
KLOG_NODISCARD
klog_status klog_log_promote(klog_manager manager,
                             const char *topic_name,
                             size_t topic_len,
                             int32_t partition,
                             klog_error *err);

/**
 * Resolves a partition that exists in several directories by deleting the copy in the given one, as klog_log_delete
 * would. When one copy is left, load it with klog_log_retry.
 *
 * Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). topic is required; err is
 * nullable. Returns KLOG_ERR_INVALID_ARGUMENT if the partition is not duplicated, is not in this directory, or this is
 * its last copy.
 */
KLOG_NODISCARD
klog_status klog_manager_resolve(klog_manager manager,
                                 const char *topic_name,
                                 size_t topic_len,
                                 int32_t partition,
                                 uint32_t drop_dir,
                                 klog_error *err);

#ifdef __cplusplus
}
#endif

#include "klog_store.h"

#endif  /* KLOG_H */
