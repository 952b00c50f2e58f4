//! Structs about managers and their logs.

use std::ffi::c_char;

use super::*;

/// Options of klog_manager_open. Set struct_size, dirs and dir_count; the other fields default to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_manager_options {
    /// sizeof(klog_manager_options).
    pub struct_size: u32,
    /// KLOG_OPEN_ bits.
    pub flags: u32,
    /// NUL-terminated paths of the log directories. If dir_count is 0, log.dirs from config is used.
    pub dirs: *const *const c_char,
    /// Number of entries in dirs.
    pub dir_count: u64,
    /// A broker config (copied), or null for the defaults.
    pub config: klog_config,
    /// Nonzero: run the background threads even with KLOG_OPEN_MANUAL_CLOCK. Other managers run them by default, unless
    /// they only read. KLOG_OPEN_NO_BACKGROUND declines them, and needs 0 here.
    pub background_threads: u32,
    /// Threads per directory that load and close logs. Default: num.recovery.threads.per.data.dir.
    pub recovery_threads: u32,
    /// The initial time, used with KLOG_OPEN_MANUAL_CLOCK.
    pub now_ms: i64,
    /// Used with KLOG_OPEN_HAS_BROKER_EPOCH.
    pub broker_epoch: i64,
    /// NUL-terminated lines of KEY=VALUE, as for klog_config_load, or null. They override those of config.
    pub properties: *const c_char,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// Statistics of a manager.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_manager_info {
    /// In: sizeof(klog_manager_info).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// Logs that are open.
    pub logs: u64,
    /// Segments recovered at startup.
    pub segments_recovered: u64,
    /// Bytes truncated by recovery.
    pub bytes_truncated: u64,
    /// Segments whose indexes were rebuilt.
    pub indexes_rebuilt: u64,
    /// Number of online directories.
    pub dirs_online: u32,
    /// Number of offline directories.
    pub dirs_offline: u32,
    /// Handles of this process that are open, of every kind.
    pub open_handles: u64,
    /// Bytes that the views of this manager's logs hold.
    pub pinned_bytes: u64,
    /// Reserved; must be 0.
    pub reserved: [u64; 8],
}

/// Options of klog_log_open.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_log_options {
    /// sizeof(klog_log_options).
    pub struct_size: u32,
    /// KLOG_LOG_ bits.
    pub flags: u32,
    /// The topic's id with KLOG_LOG_HAS_TOPIC_ID.
    pub topic_id: [u8; 16],
    /// A topic config that replaces the topic's overrides; null leaves them. It is copied.
    pub config: klog_config,
    /// The directory in which to create the log. Default: the one with the fewest logs, or the next if that fails.
    pub dir: *const c_char,
    /// Bytes of dir, or KLOG_NTS.
    pub dir_len: u64,
    /// NUL-terminated lines of KEY=VALUE, or null. They act as a config with these keys, and override those of config.
    pub properties: *const c_char,
    /// Reserved; must be 0.
    pub reserved: [u64; 3],
}

/// A segment of a log: an entry of klog_segments.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_segment {
    /// No record of the segment has a lower offset. In the first segment, it may be below the log start offset.
    pub base_offset: i64,
    /// The base offset of the next segment or, for the active segment, the log end offset.
    pub end_offset: i64,
    /// The size of its batches. A preallocated file is longer.
    pub bytes: u64,
    /// The largest timestamp of its records, or -1 if they have none.
    pub max_timestamp_ms: i64,
    /// Its .log file. The text ends with a NUL, and is stored in the caller's buffer.
    pub path: *const c_char,
    /// Bytes of path, without the NUL.
    pub path_len: u64,
    /// 1 for the segment that receives the appends, which is the last; otherwise 0.
    pub is_active: u32,
    /// Reserved; 0.
    pub reserved0: u32,
    /// Reserved; 0.
    pub reserved: [u64; 2],
}

/// The state of a producer in one log, as in Kafka's DescribeProducers.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_producer_state {
    /// In: sizeof(klog_producer_state).
    pub struct_size: u32,
    /// Its current epoch.
    pub producer_epoch: i32,
    /// The last sequence number of its last batch, or -1 if it has none in this epoch.
    pub last_sequence: i32,
    /// The coordinator epoch of its last transaction marker, or -1 if it has none.
    pub coordinator_epoch: i32,
    /// The last offset of its last batch, or -1 if it has none in this epoch.
    pub last_offset: i64,
    /// The time of its last append, by which it expires. It is the timestamp of its last batch or marker during a
    /// transaction, in a broker's partition, and with klog.defaults=kafka.
    pub last_timestamp_ms: i64,
    /// The first offset of its open transaction, or -1 if it has none.
    pub txn_first_offset: i64,
    /// Reserved; 0.
    pub reserved: [u64; 3],
}

/// A consistent snapshot of a log's offsets and sizes.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_log_info {
    /// In: sizeof(klog_log_info).
    pub struct_size: u32,
    /// KLOG_LOG_HAS_TOPIC_ID if topic_id is valid.
    pub flags: u32,
    /// The partition.
    pub partition: i32,
    /// The latest leader epoch, -1 for none.
    pub latest_epoch: i32,
    /// The topic's id.
    pub topic_id: [u8; 16],
    /// The first offset that can be read.
    pub log_start_offset: i64,
    /// The high watermark. It equals the log end offset unless the caller manages it.
    pub high_watermark: i64,
    /// Readers of committed transactions stop here.
    pub last_stable_offset: i64,
    /// The next offset to be assigned.
    pub log_end_offset: i64,
    /// All records below this offset have been flushed.
    pub recovery_point: i64,
    /// The first offset not yet compacted; -1 if the log was never compacted or is read-only.
    pub first_dirty_offset: i64,
    /// Number of segments.
    pub segments: u64,
    /// Bytes of all .log files.
    pub bytes: u64,
    /// Number of known producers.
    pub producers: u64,
    /// Reserved; must be 0.
    pub reserved: [u64; 8],
}
