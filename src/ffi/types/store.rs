//! The handles and structs of the store.

use std::ffi::{c_char, c_void};

use super::*;

/// Handle of a store.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_store {
    /// Opaque.
    pub id: u64,
}

/// Handle of a subscription to a topic of a store.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_subscription {
    /// Opaque.
    pub id: u64,
}

/// Handle of a transaction of a store.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct klog_txn {
    /// Opaque.
    pub id: u64,
}

/// How long a call of a store waits for records or space. A null pointer means no limit.
///
/// If another process owns the store, a call waits for its answer up to 2 seconds beyond a positive timeout or a cancellation, and
/// at most 30 seconds. It then fails with KLOG_ERR_TIMED_OUT or KLOG_ERR_CANCELLED, and a write with KLOG_ERR_OUTCOME_UNKNOWN.
/// Without a timeout, the calls of a subscription and a commit that acknowledges wait on, with a warning, until the subscription is
/// closed or the token of its latest receive is fired. They also wait while the store recovers from an I/O error.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_call {
    /// 0: do not wait. -1: no limit.
    pub timeout_ms: i64,
    /// A token that ends the call, or the null handle.
    pub cancel: klog_cancel,
    /// KLOG_CALL_ bits.
    pub flags: u32,
    /// Reserved; must be 0.
    pub reserved: u32,
}

/// A call that stores the output of a received record. Pass the address of its first member.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_job_call {
    /// Its flags must have KLOG_CALL_FOR_JOB.
    pub call: klog_call,
    /// The delivery of that record.
    pub job: klog_delivery,
}

/// Options of a store. Every field except struct_size defaults to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_store_options {
    /// sizeof(klog_store_options).
    pub struct_size: u32,
    /// KLOG_STORE_ bits.
    pub flags: u32,
    /// The size limit, at least 1 MiB. It is stored: 0 keeps the stored one, and -1 removes it.
    pub max_bytes: i64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// What a declaration states about a topic. A zero field keeps what is stored.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_topic_options {
    /// sizeof(klog_topic_options).
    pub struct_size: u32,
    /// The number of partitions, which cannot change. A new topic has 1 by default.
    pub partitions: u32,
    /// The size limit of all its partitions together, or -1 for none.
    pub max_bytes: i64,
    /// The age at which records are deleted, read or not, or -1 for none.
    pub max_age_ms: i64,
    /// Groups that will subscribe later, separated by commas. NUL-terminated; may be null.
    pub groups: *const c_char,
    /// Lines of KEY=VALUE with the Kafka keys compression.type, compression.*.level, max.message.bytes and delete.retention.ms.
    /// NUL-terminated; may be null.
    pub config: *const c_char,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// Options of a subscription. Every field except struct_size defaults to zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_subscribe_options {
    /// sizeof(klog_subscribe_options).
    pub struct_size: u32,
    /// KLOG_SUBSCRIBE_ bits.
    pub flags: u32,
    /// Where a plain reader or a new group starts: a KLOG_START_ constant.
    pub start: u32,
    /// With KLOG_SUBSCRIBE_WORK, the attempts before a record becomes a dead letter. Default: 5.
    pub attempts: u32,
    /// The offset or the time for start.
    pub start_at: i64,
    /// With KLOG_SUBSCRIBE_WORK, how long a worker may hold a record before the attempt counts as failed. Default: no limit.
    pub time_limit_ms: i64,
    /// With KLOG_SUBSCRIBE_WORK, the delays after the first, second and later failed attempts. The last one repeats.
    pub delays_ms: *const i64,
    /// The number of delays. With 0 they are 1 s, 10 s, 2 min and 15 min.
    pub delay_count: u64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// Where a record is stored.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_position {
    /// Its offset.
    pub offset: i64,
    /// Its partition.
    pub partition: i32,
    /// Reserved; 0.
    pub reserved: u32,
}

/// One delivery of a record. It has no pointers, and can be copied and kept.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_delivery {
    /// Opaque. It identifies the delivery to klog_store_ack.
    pub token: [u64; 4],
    /// How many records before this one were deleted unread, or skipped as corrupt.
    pub missed: u64,
    /// The record's partition.
    pub partition: i32,
    /// The number of this attempt in a work queue, from 1. Otherwise 1.
    pub attempt: u32,
}

/// A record that a store returns.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_message {
    /// Its key, value, headers, offset and timestamp.
    pub record: klog_record,
    /// Its partition, and what acknowledges it.
    pub delivery: klog_delivery,
}

/// When the store makes a send. Times follow the wall clock.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_when {
    /// sizeof(klog_when).
    pub struct_size: u32,
    /// A KLOG_WHEN_ constant, optionally with `| KLOG_WHEN_UNIQUE`.
    pub kind: u32,
    /// The delay, the time since 1970 or the interval, in milliseconds. 0 with KLOG_WHEN_CRON.
    pub ms: i64,
    /// Names the send within its topic, with 1 to 512 bytes. A schedule needs one. NUL-terminated; may be null.
    pub id: *const c_char,
    /// With KLOG_WHEN_CRON, an expression such as "30 7 * * MON-FRI", NUL-terminated. Otherwise null.
    pub expression: *const c_char,
    /// With KLOG_WHEN_CRON, an IANA time zone such as "Europe/Berlin". NUL-terminated; null is UTC.
    pub zone: *const c_char,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// Selects the jobs of a topic that match every field that is not zero.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_job_filter {
    /// sizeof(klog_job_filter).
    pub struct_size: u32,
    /// A KLOG_JOBS_ constant.
    pub state: u32,
    /// The group whose unfinished and dead jobs are selected. NUL-terminated; null selects the scheduled sends.
    pub group: *const c_char,
    /// "PARTITION:OFFSET" of one job, or the id of a scheduled send. NUL-terminated; may be null.
    pub id: *const c_char,
    /// The key of their records; may be null.
    pub key: *const c_void,
    /// Its length.
    pub key_len: u64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}

/// Selects the keys that match every key here that is not null. Keys compare as unsigned bytes.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct klog_key_range {
    /// sizeof(klog_key_range).
    pub struct_size: u32,
    /// Reserved; must be 0.
    pub flags: u32,
    /// What the keys start with.
    pub prefix: *const c_void,
    /// Its length.
    pub prefix_len: u64,
    /// The lowest key.
    pub start: *const c_void,
    /// Its length.
    pub start_len: u64,
    /// The key before which the range ends.
    pub end: *const c_void,
    /// Its length.
    pub end_len: u64,
    /// The key after which the range starts. It may point into the records of the previous scan.
    pub after: *const c_void,
    /// Its length.
    pub after_len: u64,
    /// Reserved; must be 0.
    pub reserved: [u64; 4],
}
