//! Structs about appending.

use std::ffi::c_void;

use super::*;

/// The error for one rejected record of an append.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_record_error {
    /// Index of the record in the input.
    pub record_index: i32,
    /// Kafka's error code.
    pub kafka_code: i32,
}

/// Append options. Every field except struct_size defaults to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_append_options {
    /// sizeof(klog_append_options).
    pub struct_size: u32,
    /// KLOG_APPEND_ bits.
    pub flags: u32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// KLOG_ORIGIN_ constant.
    pub origin: u32,
    /// Used with KLOG_APPEND_HAS_EPOCH.
    pub leader_epoch: i32,
    /// KLOG_COMPRESSION_ constant. Not used for encoded batches.
    pub compression: i32,
    /// Compression level, as in Kafka. 0 selects the codec's default, or the topic's with KLOG_COMPRESSION_CONFIG.
    pub compression_level: i32,
    /// Used with KLOG_APPEND_HAS_PRODUCER.
    pub base_sequence: i32,
    /// Used with KLOG_APPEND_HAS_PRODUCER.
    pub producer_id: i64,
    /// Used with KLOG_APPEND_HAS_PRODUCER.
    pub producer_epoch: i32,
    /// KLOG_DURABILITY_ constant.
    pub durability: u32,
    /// Receives the errors of rejected records; may be null.
    pub record_errors: *mut klog_record_error,
    /// Capacity of record_errors.
    pub record_errors_cap: u64,
    /// Used with KLOG_APPEND_IF_LOG_END.
    pub expected_log_end: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 5],
}

/// The result of an append.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_append_result {
    /// In: sizeof(klog_append_result).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// First offset assigned, -1 if nothing was appended.
    pub first_offset: i64,
    /// Last offset assigned, -1 if nothing was appended.
    pub last_offset: i64,
    /// The first offset that can be read.
    pub log_start_offset: i64,
    /// The append time if the topic uses LogAppendTime, otherwise -1.
    pub log_append_time_ms: i64,
    /// The largest timestamp, -1 for none.
    pub max_timestamp: i64,
    /// Bytes written.
    pub bytes_appended: u64,
    /// Number of records.
    pub records: u32,
    /// Number of entries written to record_errors.
    pub record_error_count: u32,
    /// 1 if the append advanced the high watermark, otherwise 0.
    pub hw_change: i32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// One append of klog_append_many. log, records and count are inputs; the other fields are outputs.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_append_item {
    /// Where to append.
    pub log: klog_log,
    /// The records of one batch.
    pub records: *const klog_record,
    /// Number of records.
    pub count: u64,
    /// Out: first offset assigned, -1 if nothing was appended.
    pub first_offset: i64,
    /// Out: last offset assigned, -1 if nothing was appended.
    pub last_offset: i64,
    /// Out: the append time if the topic uses LogAppendTime, otherwise -1.
    pub log_append_time_ms: i64,
    /// Out: the status of this append.
    pub status: klog_status,
    /// Out: Kafka's error code, or 0.
    pub kafka_code: i32,
    /// Reserved; must be 0.
    pub reserved: u64,
}

/// One append of klog_append_many_packed. log, packed and len are inputs; the other fields are outputs.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_packed_item {
    /// Where to append.
    pub log: klog_log,
    /// A packed buffer with the records of one batch.
    pub packed: *const c_void,
    /// Length of packed in bytes.
    pub len: u64,
    /// Out: first offset assigned, -1 if nothing was appended.
    pub first_offset: i64,
    /// Out: last offset assigned, -1 if nothing was appended.
    pub last_offset: i64,
    /// Out: the append time if the topic uses LogAppendTime, otherwise -1.
    pub log_append_time_ms: i64,
    /// Out: the status of this append.
    pub status: klog_status,
    /// Out: Kafka's error code, or 0.
    pub kafka_code: i32,
    /// Reserved; must be 0.
    pub reserved: u64,
}

/// Appender options. Every field except struct_size defaults to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_appender_options {
    /// sizeof(klog_appender_options).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// Options for each batch (copied), or null for the defaults. The origin must be KLOG_ORIGIN_CLIENT;
    /// KLOG_APPEND_IF_LOG_END and record_errors are not allowed.
    pub append: *const klog_append_options,
    /// Uncompressed size at which a batch is closed, also limited by max.message.bytes. Default: 65536.
    pub batch_bytes: u64,
    /// Number of pending bytes at which klog_appender_add blocks. Default: 16777216.
    pub queue_bytes: u64,
    /// Time that a partial batch waits for more records. Default: no delay.
    pub linger_us: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 6],
}

/// Handle of a write batch: the items of an atomic write.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_write_batch {
    /// Opaque.
    pub id: u64,
}
