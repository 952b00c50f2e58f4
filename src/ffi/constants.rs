//! The constants of klog.h. Plain literals: cbindgen copies them as they stand.

/// The ABI version. A header and a library with different ABI versions are incompatible.
pub const KLOG_ABI: u32 = 0;

/// A config of broker keys and topic overrides, for klog_manager_open.
pub const KLOG_CONFIG_BROKER: u32 = 0;
/// A config of topic keys, for klog_log_open.
pub const KLOG_CONFIG_TOPIC: u32 = 1;

/// klog_manager_open: use a manual clock that starts at klog_manager_options.now_ms and is set by klog_tick.
pub const KLOG_OPEN_MANUAL_CLOCK: u32 = 1;
/// klog_manager_open: write klog_manager_options.broker_epoch to the clean-shutdown files.
pub const KLOG_OPEN_HAS_BROKER_EPOCH: u32 = 2;
/// klog_manager_open: create missing log directories instead of returning KLOG_ERR_LOG_DIR_NOT_FOUND.
pub const KLOG_OPEN_CREATE_DIRS: u32 = 4;
/// klog_manager_open: load high watermarks from replication-offset-checkpoint and let the caller move them with
/// klog_high_watermark_set. By default they follow the log end offset. Each log that is opened stores the choice, as
/// with KLOG_LOG_MANUAL_HW.
pub const KLOG_OPEN_HW_FROM_CHECKPOINT: u32 = 8;
/// klog_manager_open: open read-only. No lock is taken and nothing is written, so another process, such as a running
/// broker, may own the directories. Recovery happens in memory. Calls that would modify a log return
/// KLOG_ERR_READ_ONLY, and background tasks change no files. Call klog_manager_refresh to see the owner's later
/// changes. A log is also refreshed while a call or a waiter waits for it.
pub const KLOG_OPEN_READ_ONLY: u32 = 16;
/// klog_manager_open: never memory-map files; views become copies. Use it on network file systems, or if another
/// process may truncate the files: accessing a mapping beyond the end of its file raises SIGBUS.
pub const KLOG_OPEN_NO_MMAP: u32 = 32;
/// klog_manager_open: like KLOG_OPEN_READ_ONLY, but the manager can commit offsets, whether or not the owner is
/// running. The first klog_cursor_resume or klog_group_commit for a group creates a small file in the partition
/// directory, and locks it until the manager is closed. It cannot be combined with KLOG_OPEN_READ_ONLY.
/// A cursor at the log end refreshes its log, even without a timeout.
pub const KLOG_OPEN_CONSUMER: u32 = 64;
/// klog_manager_open: has no effect. The defaults that it selected apply to every manager.
pub const KLOG_OPEN_APPLICATION: u32 = 128;
/// klog_manager_open: start no background threads. The program must call klog_tick instead, or nothing is synced or
/// compacted in the background.
pub const KLOG_OPEN_NO_BACKGROUND: u32 = 256;
/// klog_manager_open: print no warnings to standard error. Read them with klog_events_open instead.
pub const KLOG_OPEN_QUIET: u32 = 512;

/// klog_manager_close: write nothing and drop the records queued in appenders, as a crash would; the next open
/// recovers.
pub const KLOG_CLOSE_ABANDON: u32 = 1;
/// klog_appender_close: discard records that are still queued.
pub const KLOG_CLOSE_DISCARD: u32 = 2;
/// klog_appender_close: keep the handle valid for klog_appender_wait. Close it again without this flag to release it.
pub const KLOG_CLOSE_KEEP_RESULTS: u32 = 4;

/// klog_backup_start_with: replace a log in the target that is another log of the same name, or that holds records
/// which the source lacks. Also discard the offsets that consumers have committed in the target.
pub const KLOG_BACKUP_OVERWRITE: u32 = 1;
/// klog_backup_start_with: remove the logs that the source does not have, if everything else succeeds.
pub const KLOG_BACKUP_PRUNE: u32 = 2;

/// klog_log_open: create the log if it does not exist.
pub const KLOG_LOG_CREATE: u32 = 1;
/// klog_log_open: use klog_log_options.topic_id.
pub const KLOG_LOG_HAS_TOPIC_ID: u32 = 2;
/// In klog_log_options.flags: the caller moves the log's high watermark, with klog_high_watermark_set. It resumes at its
/// last checkpoint, or else at the log start offset. A log that klog has created stores the choice, and every
/// later open honours it, with or without the flag, until klog_high_watermark_release.
pub const KLOG_LOG_MANUAL_HW: u32 = 4;
/// klog_log_open: like KLOG_LOG_CREATE, but also while a log directory is offline. The caller guarantees that no earlier
/// run has created the log, or tried to, unless it was deleted since. Otherwise it may exist twice when the directory is
/// back. Pass the topic's config too, because its stored overrides may be offline. Kafka calls this isNew.
pub const KLOG_LOG_NEW: u32 = 8;
/// klog_log_open: klog_log_options.dir points to a directory id (klog_manager_dir_id) instead of a path, and dir_len is 16.
/// As in Kafka, an id that no directory has is ignored.
pub const KLOG_LOG_DIR_ID: u32 = 16;

/// klog_retain, klog_clean: report what would be removed, and change nothing.
pub const KLOG_DRY_RUN: u32 = 1;
/// klog_clean: roll first, so that the records of the active segment are compacted too. Requires a log.
pub const KLOG_CLEAN_ROLL: u32 = 2;
/// klog_clean: use klog_clean_options.first_dirty_offset. Requires a log.
pub const KLOG_CLEAN_HAS_FIRST_DIRTY: u32 = 4;

/// Cleaner phase: no pass is running.
pub const KLOG_CLEAN_PHASE_IDLE: u32 = 0;
/// Cleaner phase: building the offset map from the dirty section.
pub const KLOG_CLEAN_PHASE_MAP: u32 = 1;
/// Cleaner phase: rewriting segments.
pub const KLOG_CLEAN_PHASE_COPY: u32 = 2;
/// Cleaner phase: swapping in the new segments.
pub const KLOG_CLEAN_PHASE_SWAP: u32 = 3;

/// Append origin: a client; offsets are assigned.
pub const KLOG_ORIGIN_CLIENT: u32 = 0;
/// Append origin: a follower; offsets are kept.
pub const KLOG_ORIGIN_REPLICATION: u32 = 1;
/// Append origin: a transaction or group coordinator.
pub const KLOG_ORIGIN_COORDINATOR: u32 = 2;
/// Append origin: the leader of a Raft log.
pub const KLOG_ORIGIN_RAFT_LEADER: u32 = 3;

/// Durability: written to the page cache, as in Kafka. Survives a process crash. Background work syncs it later: after
/// flush.ms, or by default after 1 second, and up to 30 seconds with many active logs. A broker's partition, and any log
/// with klog.defaults=kafka, has no such default.
pub const KLOG_DURABILITY_PAGE_CACHE: u32 = 0;
/// Durability: synced to disk. Survives power loss.
pub const KLOG_DURABILITY_FSYNC: u32 = 1;

/// Compression: the topic's compression.type; "producer" there means none.
pub const KLOG_COMPRESSION_CONFIG: i32 = 0;
/// Compression: none. This and the following values are Kafka's codec id plus 1.
pub const KLOG_COMPRESSION_NONE: i32 = 1;
/// Compression: gzip.
pub const KLOG_COMPRESSION_GZIP: i32 = 2;
/// Compression: snappy.
pub const KLOG_COMPRESSION_SNAPPY: i32 = 3;
/// Compression: lz4.
pub const KLOG_COMPRESSION_LZ4: i32 = 4;
/// Compression: zstd.
pub const KLOG_COMPRESSION_ZSTD: i32 = 5;

/// Append: use producer_id, producer_epoch and base_sequence.
pub const KLOG_APPEND_HAS_PRODUCER: u32 = 1;
/// Append: use leader_epoch. The default is the log's latest epoch, or 0.
pub const KLOG_APPEND_HAS_EPOCH: u32 = 2;
/// Append: accept a leader epoch below the log's latest and drop the later epochs, as Kafka does.
pub const KLOG_APPEND_ANY_EPOCH: u32 = 4;
/// Append: fail with KLOG_ERR_LOG_END_MISMATCH unless the log end offset is expected_log_end.
pub const KLOG_APPEND_IF_LOG_END: u32 = 8;
/// In klog_append_options.flags, with KLOG_APPEND_HAS_PRODUCER: the records belong to the producer's transaction.
pub const KLOG_APPEND_TRANSACTIONAL: u32 = 16;
/// Append: markers in encoded batches use transaction version 2, which bumps the producer epoch with each transaction.
/// The default is version 1.
pub const KLOG_APPEND_TXN_V2: u32 = 32;
/// For klog_append, klog_append_packed and klog_append_batches: only write to the page cache. An append that may sync,
/// roll, free space or wait for another thread's sync returns KLOG_ERR_WOULD_BLOCK and changes nothing. Repeat it without
/// this flag on a thread that may block. Only a write that the disk has failed still syncs, to undo itself.
pub const KLOG_APPEND_NONBLOCK: u32 = 64;

/// Record: timestamp_ms is valid. Set by reads. If it is not set, an append uses the current time.
pub const KLOG_RECORD_HAS_TIMESTAMP: u32 = 1;
/// Record: a control record. Set by reads; not for appends.
pub const KLOG_RECORD_CONTROL: u32 = 2;
/// Record: belongs to a transaction. Set by reads, ignored by appends.
pub const KLOG_RECORD_TRANSACTIONAL: u32 = 4;
/// Record: its timestamp is the time of the append. Set by reads, ignored by appends.
pub const KLOG_RECORD_LOG_APPEND_TIME: u32 = 8;

/// The default isolation: a cursor or a get skips aborted records, and reads up to the first open transaction. If that
/// stops it before the log end, a call that does not wait returns KLOG_ERR_WOULD_BLOCK. For encoded batches, and with
/// klog.defaults=kafka, this is KLOG_ISOLATION_LOG_END.
pub const KLOG_ISOLATION_DECIDED: u32 = 0;
/// Isolation: read up to the log end offset, with the records of open and aborted transactions.
pub const KLOG_ISOLATION_LOG_END: u32 = 3;
/// Isolation: read up to the high watermark.
pub const KLOG_ISOLATION_HIGH_WATERMARK: u32 = 1;
/// Isolation: read up to the last stable offset (read_committed).
pub const KLOG_ISOLATION_TXN_COMMITTED: u32 = 2;

/// Read: return the first batch only if it fits in max_bytes (Kafka's minOneMessage = false). A max_bytes of 0 still
/// selects the default, so skip the read when a fetch has no bytes left.
pub const KLOG_READ_NO_MIN_ONE: u32 = 1;
/// Cursor: also return control records.
pub const KLOG_READ_CONTROL: u32 = 2;
/// Read: return exactly the bytes that Kafka's log would. max_bytes is taken literally, even 0, so the last batch may
/// be partial. A smaller cap returns KLOG_ERR_BUFFER_TOO_SMALL. Not for cursors.
pub const KLOG_READ_SLICE: u32 = 4;
/// klog_cursor_next_packed, klog_decode_packed: put an entry of kind 2, with the batch header, before the first
/// returned record of each batch. For message formats 0 and 1, both of its offsets are the stored offset.
/// klog_cursor_next ignores the flag.
pub const KLOG_READ_BATCH_INFO: u32 = 8;
/// Read: check leader_epoch against the log's latest epoch. An older one returns KLOG_ERR_FENCED_LEADER_EPOCH, a newer
/// one KLOG_ERR_UNKNOWN_LEADER_EPOCH.
pub const KLOG_READ_HAS_EPOCH: u32 = 16;
/// klog_view_open: read only the batch headers at both ends of the view, as Kafka does for a fetch. The cost is then the
/// same for any size. The view may contain a corrupt range, so its reader must validate the batches, and continue
/// after its last valid one instead of at next_offset.
pub const KLOG_READ_UNCHECKED: u32 = 32;
/// klog_cursor_next_packed: entries may have the positions of their key and value in place of a copy
/// (docs/reference/format.md). This is for bindings; klog_pack.h does not read such entries.
pub const KLOG_READ_IN_PLACE: u32 = 64;

/// As the offset of a cursor, klog_read, klog_view_open or klog_aborted_txns: the log start offset.
pub const KLOG_OFFSET_EARLIEST: i64 = -101;
/// As a cursor's offset: the end of what its isolation can read, so that it returns only new records.
pub const KLOG_OFFSET_LATEST: i64 = -102;
/// As a cursor's offset: the last record that it can return, or else KLOG_OFFSET_LATEST. Finding it reads the log.
pub const KLOG_OFFSET_LAST: i64 = -103;

/// klog_table_open: all partitions of the topic, including those that are created later.
pub const KLOG_ALL_PARTITIONS: i32 = -1;
/// As the expected offset of a key: the key has no record, or its latest one is a tombstone.
pub const KLOG_KEY_ABSENT: i64 = -1;

/// A topic's cursor: wait for new records at the end, instead of returning KLOG_ERR_END.
pub const KLOG_CURSOR_FOLLOW: u32 = 1;
/// A topic's cursor: merge the partitions by timestamp.
pub const KLOG_CURSOR_MERGE: u32 = 2;

/// klog_cursor_resume without a valid position: start at KLOG_OFFSET_EARLIEST.
pub const KLOG_RESET_EARLIEST: u32 = 0;
/// klog_cursor_resume without a valid position: start at KLOG_OFFSET_LATEST.
pub const KLOG_RESET_LATEST: u32 = 1;
/// klog_cursor_resume without a valid position: return KLOG_ERR_OFFSET_OUT_OF_RANGE.
pub const KLOG_RESET_ERROR: u32 = 2;

/// klog_read_result.flags: the first batch is larger than max_bytes.
pub const KLOG_READF_FIRST_INCOMPLETE: u32 = 1;

/// klog_wait_options.kind: wait for the log end offset.
pub const KLOG_WAIT_LOG_END: u32 = 0;
/// klog_wait_options.kind: wait for the high watermark.
pub const KLOG_WAIT_HIGH_WATERMARK: u32 = 1;
/// klog_wait_options.kind: wait for the last stable offset.
pub const KLOG_WAIT_LAST_STABLE: u32 = 2;
/// klog_wait_options.kind: wait for the offset below which a sync or an atomic write has made the records durable.
pub const KLOG_WAIT_DURABLE: u32 = 3;
/// klog_wait_options.kind: wait as klog_wait_for_space does, for min_bytes. offset must be 0, and the result is the log end offset.
/// A waiter runs one thread while it has such entries.
pub const KLOG_WAIT_SPACE: u32 = 4;
/// klog_wait_options.kind: wait for the offset at which a cursor with KLOG_ISOLATION_DECIDED stops.
pub const KLOG_WAIT_DECIDED: u32 = 5;

/// Store: only read. It never becomes the owner, has no groups, and also sees records that are not synced yet.
pub const KLOG_STORE_READ_ONLY: u32 = 1;
/// Store: this handle's sends return before they are synced, which follows within 100 ms, and it receives such records.
pub const KLOG_STORE_DEFER_SYNC: u32 = 2;
/// Store: other processes cannot open it, and get KLOG_ERR_DIR_LOCKED.
pub const KLOG_STORE_EXCLUSIVE: u32 = 4;
/// Store: whenever this handle recovers the files, it drops corrupt ranges instead of failing their topic.
pub const KLOG_STORE_SALVAGE: u32 = 8;
/// Store: enable klog_store_events, which then gets the warnings in place of standard error.
pub const KLOG_STORE_EVENTS: u32 = 16;
/// Call: instead of waiting for records or space, return KLOG_ERR_WOULD_BLOCK, and emit an event when the call should be repeated.
/// It needs KLOG_STORE_EVENTS, and has no effect with a timeout of 0.
pub const KLOG_CALL_NOTIFY: u32 = 1;
/// Call: the caller is running a job, so its write may use the handlers' share of a full store. If only the waiting jobs could free
/// space, it fails with KLOG_ERR_LOG_FULL after 5 seconds; postpone the job then. Prefer KLOG_CALL_FOR_JOB. Other calls
/// ignore it, except klog_store_is_revoked.
pub const KLOG_CALL_IN_HANDLER: u32 = 2;
/// Call: the caller keeps the records of klog_subscription_receive for later. It gets one at a time from a topic with a maximum
/// age, so that none expires in its buffer. Other calls ignore it.
pub const KLOG_CALL_READ_AHEAD: u32 = 4;
/// Call: a scan starts at the highest key, and a read of one key at its latest record. See klog_store_scan and
/// klog_store_read_key. Other calls ignore it.
pub const KLOG_CALL_REVERSE: u32 = 8;
/// Call: as KLOG_CALL_IN_HANDLER, and the klog_call is the first member of a klog_job_call, which names the job. If the job's time
/// limit passes while a write waits for space, that costs no attempt, and the write fails with KLOG_ERR_NOT_HELD.
pub const KLOG_CALL_FOR_JOB: u32 = 16;
/// Topic: whatever kind it has.
pub const KLOG_TOPIC_EXISTING: u32 = 0;
/// Topic: keeps a record until every group has acknowledged it.
pub const KLOG_TOPIC_QUEUE: u32 = 1;
/// Topic: deletes its oldest records when space is needed. It or the store needs a size limit.
pub const KLOG_TOPIC_RING: u32 = 2;
/// Topic: keeps every record.
pub const KLOG_TOPIC_HISTORY: u32 = 3;
/// Topic: keeps the latest record of each key.
pub const KLOG_TOPIC_TABLE: u32 = 4;
/// Subscription: share the group with other workers, and answer each record. Records with one key run one at a time, in order.
pub const KLOG_SUBSCRIBE_WORK: u32 = 1;
/// Subscription: return KLOG_ERR_END after the records that the topic has now. For work, once no record is unfinished.
pub const KLOG_SUBSCRIBE_STOP_AT_END: u32 = 2;
/// Subscription: count corrupt records as missed, instead of failing at them.
pub const KLOG_SUBSCRIBE_SKIP_CORRUPT: u32 = 4;
/// Start: at the oldest record.
pub const KLOG_START_EARLIEST: u32 = 0;
/// Start: after the newest record.
pub const KLOG_START_LATEST: u32 = 1;
/// Start: at an offset, in each partition.
pub const KLOG_START_OFFSET: u32 = 2;
/// Start: at the first record with at least this timestamp.
pub const KLOG_START_TIME: u32 = 3;
/// Nack: the attempt has failed. The record is delivered again after its delay, or becomes a dead letter after the last attempt.
pub const KLOG_NACK_RETRY: u32 = 0;
/// Nack: the record becomes a dead letter now.
pub const KLOG_NACK_REJECT: u32 = 1;
/// Nack: the record is delivered again after delay_ms, and the attempt does not count.
pub const KLOG_NACK_POSTPONE: u32 = 2;
/// Nack: an exception has left the loop of the subscription that received the record. If that still holds exactly one record,
/// whichever it is, its attempt has failed. Otherwise nothing changes.
pub const KLOG_NACK_ABANDON: u32 = 3;
/// Nack: as KLOG_NACK_RETRY, for a failure after the program has begun to stop. A last attempt then does not count, so the record
/// becomes no dead letter.
pub const KLOG_NACK_IN_SHUTDOWN: u32 = 4;
/// Nack: the program has begun to stop, and the attempt continues. If it is the last, it no longer counts, so that its time limit
/// makes no dead letter.
pub const KLOG_NACK_SPARE: u32 = 5;
/// Commit: store nothing, and only check the gets. Use it before reporting a failure that may rest on outdated values.
pub const KLOG_TXN_DISCARD: u32 = 1;
/// klog_when: once, after a delay.
pub const KLOG_WHEN_AFTER: u32 = 0;
/// klog_when: once, at a time.
pub const KLOG_WHEN_AT: u32 = 1;
/// klog_when: a schedule with an interval. Its first send follows after one interval.
pub const KLOG_WHEN_EVERY: u32 = 2;
/// klog_when: a schedule with a cron expression, in which Sunday is 0 or 7.
pub const KLOG_WHEN_CRON: u32 = 3;
/// klog_when: added to one of the other kinds, it makes each firing a unique send, as by klog_store_send_unique.
pub const KLOG_WHEN_UNIQUE: u32 = 256;
/// Job state: any.
pub const KLOG_JOBS_ANY: u32 = 0;
/// Job state: a send for later, or a schedule. It belongs to no group.
pub const KLOG_JOBS_SCHEDULED: u32 = 1;
/// Job state: due, and waiting for a member or for an earlier job of its key.
pub const KLOG_JOBS_WAITING: u32 = 2;
/// Job state: held by a worker.
pub const KLOG_JOBS_RUNNING: u32 = 3;
/// Job state: waiting for its next attempt.
pub const KLOG_JOBS_DELAYED: u32 = 4;
/// Job state: a dead letter.
pub const KLOG_JOBS_DEAD: u32 = 5;

/// klog_checkpoint: recovery points.
pub const KLOG_CHECKPOINT_RECOVERY_POINT: u32 = 1;
/// klog_checkpoint: log start offsets.
pub const KLOG_CHECKPOINT_LOG_START: u32 = 2;

/// klog_features: gzip is built in.
pub const KLOG_FEATURE_GZIP: u64 = 1;
/// klog_features: snappy is built in.
pub const KLOG_FEATURE_SNAPPY: u64 = 2;
/// klog_features: lz4 is built in.
pub const KLOG_FEATURE_LZ4: u64 = 4;
/// klog_features: zstd is built in.
pub const KLOG_FEATURE_ZSTD: u64 = 8;
/// klog_features: views, klog.read.mmap and klog.append.mmap can map segments into memory.
pub const KLOG_FEATURE_MMAP: u64 = 16;

/// klog_metric.type: a gauge.
pub const KLOG_METRIC_GAUGE: u32 = 0;
/// klog_metric.type: a counter (a meter in Kafka). It starts when its manager, log or topic is opened.
pub const KLOG_METRIC_COUNTER: u32 = 1;
/// klog_metric.type: the number of samples of a timer.
pub const KLOG_METRIC_TIMER_COUNT: u32 = 2;
/// klog_metric.type: the total duration of a timer's samples.
pub const KLOG_METRIC_TIMER_SUM: u32 = 3;

/// Format of klog_metrics_text: OpenMetrics, version 1.0.0.
pub const KLOG_METRICS_OPENMETRICS: u32 = 0;

/// Event "lost": the stream was full and dropped count events here. Delivered regardless of the mask.
pub const KLOG_EVENT_LOST: u64 = 1;
/// Event "recovered": a log was recovered at startup and may have been truncated.
pub const KLOG_EVENT_RECOVERED: u64 = 2;
/// Event "repaired": a missing or corrupt index, checkpoint or metadata file was rebuilt.
pub const KLOG_EVENT_REPAIRED: u64 = 4;
/// Event "ignored": an unknown file or directory was found and left unchanged.
pub const KLOG_EVENT_IGNORED: u64 = 8;
/// Event "config": a configuration warning, such as an ignored or adjusted key.
pub const KLOG_EVENT_CONFIG: u64 = 16;
/// Event "load-failed": a log could not be opened.
pub const KLOG_EVENT_LOAD_FAILED: u64 = 32;
/// Event "dir-offline": a log directory and its logs went offline.
pub const KLOG_EVENT_DIR_OFFLINE: u64 = 64;
/// Event "log-created": a log was created.
pub const KLOG_EVENT_LOG_CREATED: u64 = 128;
/// Event "log-deleted": a log was deleted.
pub const KLOG_EVENT_LOG_DELETED: u64 = 256;
/// Event "rolled": a new segment starts at offset.
pub const KLOG_EVENT_ROLLED: u64 = 512;
/// Event "segments-deleted": retention deleted count segments of size bytes; offset is the new log start offset.
pub const KLOG_EVENT_SEGMENTS_DELETED: u64 = 1024;
/// Event "truncated": a log was truncated to offset.
pub const KLOG_EVENT_TRUNCATED: u64 = 2048;
/// Event "cleaned": a log was compacted.
pub const KLOG_EVENT_CLEANED: u64 = 4096;
/// Event "moved": a log was moved to another directory.
pub const KLOG_EVENT_MOVED: u64 = 8192;
/// Event "task-failed": a background task failed. The text starts with the task's name.
pub const KLOG_EVENT_TASK_FAILED: u64 = 16384;

/// klog_error.flags: the same call may succeed later.
pub const KLOG_ERRF_RETRIABLE: u32 = 1;
/// klog_error.flags: close the manager.
pub const KLOG_ERRF_FATAL: u32 = 2;
/// klog_error.flags: the log's directory went offline.
pub const KLOG_ERRF_DIR_OFFLINE: u32 = 4;
/// klog_error.flags: the caller misused the API.
pub const KLOG_ERRF_CALLER_BUG: u32 = 8;
/// klog_error.flags: message was truncated.
pub const KLOG_ERRF_MESSAGE_CUT: u32 = 16;
/// klog_error.flags: path was truncated.
pub const KLOG_ERRF_PATH_CUT: u32 = 32;
/// klog_error.flags: a truncation removed records that the cursor had passed; see klog_cursor_next.
pub const KLOG_ERRF_LOG_TRUNCATED: u32 = 64;

// The statuses. Names equal Kafka's wherever Kafka has the error.
/// Success.
pub const KLOG_OK: i32 = 0;
/// A required pointer argument of the C ABI was null.
pub const KLOG_ERR_NULL_ARGUMENT: i32 = 1;
/// An argument is invalid or out of range.
pub const KLOG_ERR_INVALID_ARGUMENT: i32 = 2;
/// The `struct_size` of a struct is not supported by this library.
pub const KLOG_ERR_STRUCT_SIZE: i32 = 3;
/// The caller's header is incompatible with this library.
pub const KLOG_ERR_ABI: i32 = 4;
/// A Kafka feature that klog does not support.
pub const KLOG_ERR_UNSUPPORTED: i32 = 5;
/// A C handle is null.
pub const KLOG_ERR_NULL_HANDLE: i32 = 10;
/// A C handle names an object of another kind.
pub const KLOG_ERR_WRONG_KIND: i32 = 11;
/// A C handle names an object that was closed.
pub const KLOG_ERR_STALE_HANDLE: i32 = 12;
/// The call was made in a forked child.
pub const KLOG_ERR_FORKED: i32 = 13;
/// The object or its parent is closed or closing.
pub const KLOG_ERR_CLOSED: i32 = 14;
/// Another call is using a handle that is not thread-safe, or the log is being moved or compacted.
pub const KLOG_ERR_BUSY: i32 = 15;
/// Called from inside a callback of the same handle.
pub const KLOG_ERR_REENTRANT: i32 = 16;
/// The manager is read-only.
pub const KLOG_ERR_READ_ONLY: i32 = 17;
/// The timeout expired.
pub const KLOG_ERR_TIMED_OUT: i32 = 20;
/// The caller's cancel token fired.
pub const KLOG_ERR_CANCELLED: i32 = 21;
/// The call cannot complete without blocking, or an open transaction stops a reader that does not wait.
pub const KLOG_ERR_WOULD_BLOCK: i32 = 22;
/// A bounded queue is full.
pub const KLOG_ERR_QUEUE_FULL: i32 = 23;
/// The end of the data or list was reached; not a failure.
pub const KLOG_ERR_END: i32 = 24;
/// The caller's buffer is too small; not a failure.
pub const KLOG_ERR_BUFFER_TOO_SMALL: i32 = 25;
/// Below the log start offset or above the log end offset.
pub const KLOG_ERR_OFFSET_OUT_OF_RANGE: i32 = 30;
/// A batch is corrupt: its checksum, size or magic byte is invalid.
pub const KLOG_ERR_CORRUPT_MESSAGE: i32 = 31;
/// A record or batch breaks a rule of its format or of the log.
pub const KLOG_ERR_INVALID_RECORD: i32 = 32;
/// A timestamp is outside the bounds that the topic allows.
pub const KLOG_ERR_INVALID_TIMESTAMP: i32 = 33;
/// A batch is larger than `max.message.bytes`.
pub const KLOG_ERR_MESSAGE_TOO_LARGE: i32 = 34;
/// An append is larger than a segment.
pub const KLOG_ERR_RECORD_LIST_TOO_LARGE: i32 = 35;
/// A length above 2^31 - 1.
pub const KLOG_ERR_TOO_LARGE: i32 = 36;
/// Message format 0 or 1 where 2 is required.
pub const KLOG_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT: i32 = 37;
/// The compression codec is unknown or not allowed here.
pub const KLOG_ERR_UNSUPPORTED_COMPRESSION_TYPE: i32 = 38;
/// The offsets of a follower append do not increase.
pub const KLOG_ERR_OFFSETS_OUT_OF_ORDER: i32 = 39;
/// A follower append starts below the log end offset.
pub const KLOG_ERR_UNEXPECTED_APPEND_OFFSET: i32 = 40;
/// An offset does not fit a segment's 31-bit relative range.
pub const KLOG_ERR_SEGMENT_OVERFLOW: i32 = 41;
/// A producer's sequence number does not follow its last one.
pub const KLOG_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER: i32 = 42;
/// Reserved: Kafka 4.4.0's storage never raises it.
pub const KLOG_ERR_DUPLICATE_SEQUENCE_NUMBER: i32 = 43;
/// A producer epoch below the current one.
pub const KLOG_ERR_INVALID_PRODUCER_EPOCH: i32 = 44;
/// Reserved: Kafka 4.4.0's storage never raises it.
pub const KLOG_ERR_PRODUCER_FENCED: i32 = 45;
/// Reserved: Kafka 4.4.0's storage never raises it.
pub const KLOG_ERR_UNKNOWN_PRODUCER_ID: i32 = 46;
/// The producer's transaction is in a state that does not allow this.
pub const KLOG_ERR_INVALID_TXN_STATE: i32 = 47;
/// A transaction marker of an older coordinator.
pub const KLOG_ERR_TRANSACTION_COORDINATOR_FENCED: i32 = 48;
/// The log end is not the one that the caller expected.
pub const KLOG_ERR_LOG_END_MISMATCH: i32 = 49;
/// A leader epoch below the log's latest.
pub const KLOG_ERR_FENCED_LEADER_EPOCH: i32 = 50;
/// A leader epoch above the log's latest.
pub const KLOG_ERR_UNKNOWN_LEADER_EPOCH: i32 = 51;
/// No such log, or it was deleted.
pub const KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION: i32 = 52;
/// A topic name outside `[a-zA-Z0-9._-]{1,249}`, or `.` or `..`. Also an attempt to create or write
/// `__cluster_metadata`, a name that differs from another only in case on a file system that ignores case, and a name
/// that is too long for a move.
pub const KLOG_ERR_INVALID_TOPIC_EXCEPTION: i32 = 53;
/// A negative partition number.
pub const KLOG_ERR_INVALID_PARTITIONS: i32 = 54;
/// The log has another topic id.
pub const KLOG_ERR_INCONSISTENT_TOPIC_ID: i32 = 55;
/// A configuration value that Kafka or klog refuses.
pub const KLOG_ERR_INVALID_CONFIG: i32 = 56;
/// A configuration key that neither Kafka nor klog knows.
pub const KLOG_ERR_UNKNOWN_CONFIG: i32 = 57;
/// One partition was found in two directories.
pub const KLOG_ERR_DUPLICATE_LOG: i32 = 58;
/// The offset lives in remote storage only.
pub const KLOG_ERR_OFFSET_MOVED_TO_TIERED_STORAGE: i32 = 59;
/// An I/O error.
pub const KLOG_ERR_KAFKA_STORAGE_ERROR: i32 = 60;
/// The disk or quota is full.
pub const KLOG_ERR_NO_SPACE: i32 = 61;
/// An earlier I/O error took the log directory offline.
pub const KLOG_ERR_DIR_OFFLINE: i32 = 62;
/// Another process or manager owns the directory.
pub const KLOG_ERR_DIR_LOCKED: i32 = 63;
/// A log directory does not exist or is not a directory.
pub const KLOG_ERR_LOG_DIR_NOT_FOUND: i32 = 64;
/// The process or system has no file descriptor left.
pub const KLOG_ERR_NO_FILES: i32 = 65;
/// An index is corrupt and could not be rebuilt.
pub const KLOG_ERR_CORRUPT_INDEX: i32 = 66;
/// A checkpoint, snapshot or metadata file is malformed.
pub const KLOG_ERR_CORRUPT_STATE: i32 = 67;
/// The append would exceed klog.dir.max.bytes, or retention.bytes with klog.on.full=refuse. See klog_wait_for_space.
pub const KLOG_ERR_LOG_FULL: i32 = 68;
/// The latest offset of a key is not the one that the caller expected.
pub const KLOG_ERR_KEY_MISMATCH: i32 = 69;
/// A cleaning pass was aborted.
pub const KLOG_ERR_CLEAN_ABORTED: i32 = 70;
/// Cleaning of the log is paused.
pub const KLOG_ERR_CLEAN_PAUSED: i32 = 71;
/// A write of a store was submitted, and may or may not be stored.
pub const KLOG_ERR_OUTCOME_UNKNOWN: i32 = 72;
/// The record is finished, or its subscription no longer holds it.
pub const KLOG_ERR_NOT_HELD: i32 = 73;
/// Out of memory.
pub const KLOG_ERR_NO_MEMORY: i32 = 80;
/// A limit on pins, handles or queues was reached.
pub const KLOG_ERR_LIMIT: i32 = 81;
/// A bug in klog: a panic was caught.
pub const KLOG_ERR_PANIC: i32 = 90;
/// An earlier panic poisoned the manager.
pub const KLOG_ERR_POISONED: i32 = 91;
/// A bug in klog: an internal invariant was violated.
pub const KLOG_ERR_BUG: i32 = 92;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    #[test]
    fn every_status_has_a_constant_of_its_number() {
        let text = include_str!("constants.rs");
        assert_eq!(KLOG_OK, 0);
        for kind in ErrorKind::ALL {
            let line = format!("pub const {}: i32 = {};", kind.name(), kind.status());
            assert!(text.contains(&line), "{line}");
        }
    }
}
