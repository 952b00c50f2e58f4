//! Structs about reading, finding offsets, and waiting.

use std::ffi::c_void;

use super::*;

/// Read options. Every field except struct_size defaults to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_read_options {
    /// sizeof(klog_read_options).
    pub struct_size: u32,
    /// KLOG_READ_ bits.
    pub flags: u32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// KLOG_ISOLATION_ constant.
    pub isolation: u32,
    /// Maximum bytes per read. Default: the buffer size; a cursor starts at 16 KiB and grows to 256 KiB.
    pub max_bytes: u64,
    /// Maximum records per cursor call. Default: no limit.
    pub max_records: u32,
    /// The reader's current leader epoch, used with KLOG_READ_HAS_EPOCH. Otherwise 0.
    pub leader_epoch: i32,
    /// With timeout_ms: the number of bytes to wait for. Default: 1.
    pub min_bytes: u64,
    /// Time to wait for min_bytes: 0 does not wait, -1 waits indefinitely.
    pub timeout_ms: i64,
    /// Cancellation token; may be null.
    pub cancel: klog_cancel,
    /// Reserved; must be 0.
    pub reserved: [u64; 6],
}

/// The result of a read.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_read_result {
    /// In: sizeof(klog_read_result).
    pub struct_size: u32,
    /// KLOG_READF_ bits.
    pub flags: u32,
    /// Bytes in the buffer.
    pub bytes: u64,
    /// With KLOG_ERR_BUFFER_TOO_SMALL: the required buffer size.
    pub bytes_needed: u64,
    /// Number of records (cursor).
    pub records: u32,
    /// Number of batches (klog_read).
    pub batches: u32,
    /// The first offset returned. For klog_read it may be below the requested offset.
    pub first_offset: i64,
    /// The offset at which to continue reading.
    pub next_offset: i64,
    /// The first offset that can be read.
    pub log_start_offset: i64,
    /// As in klog_log_info.
    pub high_watermark: i64,
    /// As in klog_log_info.
    pub last_stable_offset: i64,
    /// The next offset to be assigned.
    pub log_end_offset: i64,
    /// With KLOG_ISOLATION_TXN_COMMITTED: the number of aborted transactions that klog_aborted_txns lists (klog_read).
    pub aborted_txns: u32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// Base offset of the segment that was read, or -1 if no data was returned (klog_read).
    pub segment_base_offset: i64,
    /// Byte position of the data in that segment (klog_read).
    pub position: u64,
    /// With KLOG_ISOLATION_TXN_COMMITTED: the upto argument for klog_aborted_txns (klog_read). Otherwise -1.
    pub aborted_upto: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 3],
}

/// The data of a view, both as memory and as a file region.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_view_info {
    /// In: sizeof(klog_view_info).
    pub struct_size: u32,
    /// KLOG_READF_ bits.
    pub flags: u32,
    /// The batches: read-only, valid until klog_view_close. Null if there are none.
    pub data: *const c_void,
    /// Length of data in bytes.
    pub len: u64,
    /// Base offset of the first batch, which may be below the requested offset. The requested offset if there is no
    /// complete batch.
    pub first_offset: i64,
    /// The offset at which to continue reading.
    pub next_offset: i64,
    /// Base offset of the segment, or -1 if there was nothing to read.
    pub segment_base_offset: i64,
    /// Where the bytes begin in the segment file, for sendfile.
    pub position: u64,
    /// Descriptor of the segment file, or -1 if the view is empty. The view owns it: do not close it or write to it.
    /// It has its own file position, unless the process can no longer open the file. Seek before you use that position.
    pub fd: i32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// Reserved; must be 0.
    pub reserved: [u64; 3],
}

/// Wait options. Every field except struct_size defaults to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_wait_options {
    /// sizeof(klog_wait_options).
    pub struct_size: u32,
    /// KLOG_WAIT_ constant: the log offset to watch.
    pub kind: u32,
    /// Wait until the watched offset is greater than this.
    pub offset: i64,
    /// Also wait until this many stored bytes follow offset. Default: no minimum.
    pub min_bytes: u64,
    /// Time to wait: 0 does not wait, -1 waits indefinitely.
    pub timeout_ms: i64,
    /// Cancellation token; may be null.
    pub cancel: klog_cancel,
    /// Reserved; must be 0.
    pub reserved: [u64; 2],
}

/// A log that a waiter found ready.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_ready {
    /// The handle that was armed.
    pub log: klog_log,
    /// The value passed to klog_waiter_arm.
    pub user_data: u64,
    /// Current value of the watched offset; -1 unless status is KLOG_OK.
    pub offset: i64,
    /// KLOG_WAIT_ constant.
    pub kind: u32,
    /// KLOG_OK, or the error that ended the wait.
    pub status: klog_status,
}

/// The result of a lookup by timestamp.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_timestamp_offset {
    /// In: sizeof(klog_timestamp_offset).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// The record's timestamp; -1 for the earliest and latest offsets.
    pub timestamp_ms: i64,
    /// The record's offset; -1 if no record matches.
    pub offset: i64,
    /// Leader epoch of its batch, -1 for none.
    pub leader_epoch: i32,
    /// Reserved; must be 0.
    pub reserved0: u32,
}

/// Where a leader epoch ends.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_epoch_offset {
    /// In: sizeof(klog_epoch_offset).
    pub struct_size: u32,
    /// The log's highest epoch at or below the requested one; -1 if the epoch is unknown.
    pub leader_epoch: i32,
    /// The offset after that epoch's last record; -1 if the epoch is unknown.
    pub end_offset: i64,
}

/// A transaction that was aborted.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_aborted_txn {
    /// The producer id.
    pub producer_id: i64,
    /// Its first offset.
    pub first_offset: i64,
    /// The offset of its marker.
    pub last_offset: i64,
    /// The last stable offset when it ended: all transactions that began below had ended then.
    pub last_stable_offset: i64,
}

/// Options of klog_topic_cursor_open. Set struct_size; the other fields default to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_topic_cursor_options {
    /// sizeof(klog_topic_cursor_options).
    pub struct_size: u32,
    /// KLOG_CURSOR_ bits.
    pub flags: u32,
    /// Where a partition starts unless the group has a commit: 0 for its log start offset, KLOG_OFFSET_LATEST for its end, or
    /// a time in ms since 1970 for its first record with at least that timestamp. A partition that is newer than the cursor,
    /// or than the group's commits in the topic, does not start at its end.
    pub from_ms: i64,
    /// Nonzero: each partition ends before its first record with at least this timestamp, and following ends at this time.
    pub until_ms: i64,
    /// The NUL-terminated name of the consumer group at whose commits the cursor starts, or null.
    pub group: *const std::ffi::c_char,
    /// The memory for the records of all partitions, beside one batch that is larger. Default: 64 MiB.
    pub memory_bytes: u64,
    /// KLOG_ISOLATION_ constant.
    pub isolation: u32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}
