//! Structs about tables.

use super::*;

/// Handle of a table: the latest record of each key in a log or a topic.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_table {
    /// Opaque.
    pub id: u64,
}

/// Handle of an iteration over a table.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_table_cursor {
    /// Opaque.
    pub id: u64,
}

/// Table options. Every field except struct_size defaults to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_table_options {
    /// sizeof(klog_table_options).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// The memory limit of the index, which takes at most 40 bytes per key. Default: none.
    pub max_bytes: u64,
    /// Cancels klog_table_open.
    pub cancel: klog_cancel,
    /// Reserved; must be 0.
    pub reserved: [u64; 5],
}

/// The partition and the size of a table's record.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_table_result {
    /// In: sizeof(klog_table_result).
    pub struct_size: u32,
    /// The partition that holds the record.
    pub partition: i32,
    /// The buffer size that the record needs.
    pub bytes_needed: u64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}
