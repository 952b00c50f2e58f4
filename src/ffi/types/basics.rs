//! What every call knows: the status, handles, the error, records.

use std::ffi::{c_char, c_void};

/// The result of a call: KLOG_OK or a KLOG_ERR_ constant.
pub type klog_status = i32;

/// Handle of a configuration. Handles can be copied freely; id 0 is the null handle.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_config {
    /// Opaque.
    pub id: u64,
}

/// Handle of a manager: a set of open log directories.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_manager {
    /// Opaque.
    pub id: u64,
}

/// Handle of a log: one partition.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_log {
    /// Opaque.
    pub id: u64,
}

/// Handle of a cursor: a read position in a log.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_cursor {
    /// Opaque.
    pub id: u64,
}

/// Handle of a cursor over all partitions of a topic.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_topic_cursor {
    /// Opaque.
    pub id: u64,
}

/// Handle of a cancellation token (klog_cancel_create).
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_cancel {
    /// Opaque.
    pub id: u64,
}

/// Handle of a manager's event stream.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_events {
    /// Opaque.
    pub id: u64,
}

/// Handle of a view: zero-copy access to stored batches.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_view {
    /// Opaque.
    pub id: u64,
}

/// Handle of a waiter, which waits for many logs at once.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_waiter {
    /// Opaque.
    pub id: u64,
}

/// Handle of an appender, which batches small appends to one log.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_appender {
    /// Opaque.
    pub id: u64,
}

/// Handle of a verification or a backup, which runs in a thread of the library.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_job {
    /// Opaque.
    pub id: u64,
}

/// Error details. The caller allocates the struct and sets struct_size. It is written only when a call does not return
/// KLOG_OK. It contains no pointers and needs no cleanup.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct klog_error {
    /// In: size of the caller's struct; a multiple of 8, from 64 to 65536.
    pub struct_size: u32,
    /// The status that the call returned.
    pub status: klog_status,
    /// Kafka 4.4.0's error code for the same failure, or 0 if there is none.
    pub kafka_code: i32,
    /// The errno value, or 0.
    pub os_errno: i32,
    /// KLOG_ERRF_ bits.
    pub flags: u32,
    /// Partition concerned, -1 if none.
    pub partition: i32,
    /// Record offset concerned, -1 if none.
    pub offset: i64,
    /// Byte position concerned, in a file or buffer; -1 if none.
    pub position: i64,
    /// Index of the record in the input, or line of a text; -1 if none.
    pub record_index: i32,
    /// Bytes of message, without its NUL.
    pub message_len: u32,
    /// Bytes of path, without its NUL.
    pub path_len: u32,
    /// Reserved; must be 0.
    pub reserved0: u32,
    /// Reserved; must be 0.
    pub reserved1: u64,
    /// One sentence in English, NUL-terminated UTF-8. Every status has one, also KLOG_ERR_END.
    pub message: [c_char; 448],
    /// File or directory concerned, raw bytes, NUL-terminated; empty if none.
    pub path: [c_char; 512],
}

/// One header of a record.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_header {
    /// The header's name, in UTF-8. May be null only if key_len is 0.
    pub key: *const c_char,
    /// Length of key in bytes.
    pub key_len: u64,
    /// The header's value; may be null.
    pub value: *const c_void,
    /// Length of value in bytes.
    pub value_len: u64,
}

/// A record. A null key means no key, and a null value is a tombstone. A non-null pointer with length 0 is empty.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_record {
    /// The key.
    pub key: *const c_void,
    /// Bytes of the key.
    pub key_len: u64,
    /// The value.
    pub value: *const c_void,
    /// Bytes of the value.
    pub value_len: u64,
    /// The headers, in order.
    pub headers: *const klog_header,
    /// Number of headers.
    pub header_count: u64,
    /// The record's offset. Set by reads, ignored by appends.
    pub offset: i64,
    /// Milliseconds since 1970. An append uses it only with KLOG_RECORD_HAS_TIMESTAMP. Without that flag it must be 0 or
    /// KLOG_TIMESTAMP_NOW, and both mean now.
    pub timestamp_ms: i64,
    /// Leader epoch of its batch, -1 for none. Set by reads, ignored by appends.
    pub leader_epoch: i32,
    /// Its sequence number, -1 for none. Set by reads, ignored by appends.
    pub sequence: i32,
    /// KLOG_RECORD_ bits.
    pub flags: u32,
    /// Reserved; must be 0.
    pub reserved: u32,
}
