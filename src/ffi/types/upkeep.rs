//! Structs about retention, compaction, and what a manager tells of itself.

use std::ffi::c_char;

use super::*;

/// The result of a retention pass.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_retain_result {
    /// In: sizeof(klog_retain_result).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// Segments deleted (in a dry run: that would be deleted).
    pub segments_deleted: u64,
    /// Their size in bytes.
    pub bytes_deleted: u64,
    /// The resulting log start offset; -1 for a pass over all logs.
    pub log_start_offset: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// The result of klog_tick.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_tick_result {
    /// In: sizeof(klog_tick_result).
    pub struct_size: u32,
    /// Number of tasks run.
    pub tasks_run: u32,
    /// When the next task or sync is due, in ms since 1970; INT64_MAX if there is none.
    pub next_due_ms: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 2],
}

/// Compaction options. Fields left at zero use the configuration.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_clean_options {
    /// In: sizeof(klog_clean_options).
    pub struct_size: u32,
    /// KLOG_DRY_RUN, KLOG_CLEAN_ROLL, KLOG_CLEAN_HAS_FIRST_DIRTY.
    pub flags: u32,
    /// When no log is given: compact only logs above this dirty ratio. Default: each log's min.cleanable.dirty.ratio.
    pub min_dirty_ratio: f64,
    /// Size of the offset map, at 24 bytes per slot. Default: log.cleaner.dedupe.buffer.size / log.cleaner.threads.
    pub map_bytes: u64,
    /// Limit on read and write throughput. Default: log.cleaner.io.max.bytes.per.second.
    pub io_bytes_per_second: u64,
    /// When no log is given: the maximum number of passes. Default: no limit.
    pub max_logs: u32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// Time limit in ms. Default: no limit.
    pub timeout_ms: i64,
    /// Cancellation token; may be null.
    pub cancel: klog_cancel,
    /// Start of the dirty section, used with KLOG_CLEAN_HAS_FIRST_DIRTY. Default: the cleaner checkpoint.
    pub first_dirty_offset: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 3],
}

/// The result of compaction, summed over all passes.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_clean_result {
    /// In: sizeof(klog_clean_result).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// Number of passes.
    pub logs_cleaned: u64,
    /// Bytes read.
    pub bytes_read: u64,
    /// Bytes written to the new segments.
    pub bytes_written: u64,
    /// Records read.
    pub records_read: u64,
    /// Records retained.
    pub records_kept: u64,
    /// Records superseded by a later record with the same key.
    pub dropped_superseded: u64,
    /// Expired tombstones.
    pub dropped_tombstones: u64,
    /// Records without a key.
    pub dropped_no_key: u64,
    /// Records of aborted transactions.
    pub dropped_aborted: u64,
    /// Markers of transactions with no remaining records.
    pub dropped_markers: u64,
    /// Capacity of the largest offset map.
    pub map_slots: u64,
    /// Slots used in that map.
    pub map_slots_used: u64,
    /// Elapsed time.
    pub elapsed_ms: u64,
    /// Time spent throttled.
    pub throttled_ms: u64,
    /// The new first dirty offset; -1 if no log was given, or no pass has compacted it since the last such call.
    pub first_dirty_offset: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// The progress of a cleaner pass.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_clean_progress {
    /// In: sizeof(klog_clean_progress).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// KLOG_CLEAN_PHASE_.
    pub phase: u32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// Bytes read in this phase.
    pub bytes_done: u64,
    /// Bytes to read in this phase.
    pub bytes_total: u64,
    /// Start of the dirty section; -1 if no pass is running.
    pub first_dirty_offset: i64,
    /// End of the range being compacted; -1 if no pass is running.
    pub end_offset: i64,
    /// When the pass began, in ms since 1970; -1 if none runs.
    pub started_ms: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 3],
}

/// The description of a metric. Its strings are static.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_metric {
    /// In: sizeof(klog_metric).
    pub struct_size: u32,
    /// KLOG_METRIC_ constant.
    pub r#type: u32,
    /// Kafka's MBean name, without tags.
    pub name: *const c_char,
    /// Its unit; empty for a plain number.
    pub unit: *const c_char,
    /// A one-sentence description.
    pub help: *const c_char,
}

/// The progress of loading a log directory.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_open_progress {
    /// In: sizeof(klog_open_progress).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// Logs found; 0 until the directory has been listed.
    pub logs_total: u64,
    /// Logs not loaded yet.
    pub logs_left: u64,
    /// Segments left to recover in the logs being loaded.
    pub segments_left: u64,
    /// Bytes to recover in the logs examined so far. It grows until all logs have been examined.
    pub bytes_total: u64,
    /// Bytes recovered.
    pub bytes_done: u64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// The progress of a verification or a backup, in bytes of segment files.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_job_progress {
    /// In: sizeof(klog_job_progress).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// The size of the source when the job started.
    pub bytes_total: u64,
    /// A verification reads about bytes_total. A backup reads both sides, partly more than once.
    pub bytes_read: u64,
    /// A backup writes what the target lacks.
    pub bytes_written: u64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}
