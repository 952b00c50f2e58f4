//! The metrics of one log, counted as Kafka's broker counts them. Implements tests/spec/manager.md 14 (BrokerTopicMetrics).
//!
//! Each log has its own counters, so that appends to different logs share no cache line. The totals of a topic and of the manager are
//! added up when they are requested.
//!
//! All accesses are `Relaxed`. Each counter is independent and guards no other memory, and a reader of several counters may see each
//! at a different moment. A counter may lag, so no decision about the log is ever based on one.

use std::ops::AddAssign;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::AppendResult;
use crate::error::{Error, ErrorKind};

/// The counters of one log since it was opened.
///
/// The field order and the padding keep `bytes_out`, which readers update, on a different cache line from the writer's counters and
/// the other fields of the log. An alignment attribute would do that too, but wastes 250 bytes of heap for each log.
#[derive(Debug, Default)]
#[repr(C)]
pub(crate) struct LogCounters {
    messages_in: AtomicU64,
    bytes_in: AtomicU64,
    bytes_rejected: AtomicU64,
    no_key: AtomicU64,
    invalid_magic: AtomicU64,
    invalid_checksum: AtomicU64,
    invalid_offset_or_sequence: AtomicU64,
    unread_deleted: AtomicU64,
    retention_percent: AtomicU64,
    /// Whether a `klog_clean` of this log has ended since the log was opened, and since the last pass.
    is_pass_reported: AtomicBool,
    bytes_out: AtomicU64,
    _padding: [u64; 7],
}

/// A snapshot of the counters of one log, or the sum for several logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogCounts {
    /// The number of records in leader appends.
    pub messages_in: u64,
    /// The bytes of the batches in leader appends, as the caller passed them.
    pub bytes_in: u64,
    /// The bytes of the batches that were read.
    pub bytes_out: u64,
    /// The bytes of the appends that were rejected for a batch larger than `max.message.bytes`.
    pub bytes_rejected: u64,
    /// The number of records that a compacted topic rejected because they had no key.
    pub no_key_records: u64,
    /// The number of records and batches that were rejected because their magic byte differed from that of the enclosing batch.
    pub invalid_magic_records: u64,
    /// The number of rejections for a wrong checksum.
    pub invalid_checksum_records: u64,
    /// The number of batches that were rejected for invalid offsets or sequence numbers.
    pub invalid_offset_or_sequence_records: u64,
    /// The number of offsets that were deleted before a group in `klog.retention.groups` had committed past them.
    pub unread_records_deleted: u64,
}

impl AddAssign for LogCounts {
    fn add_assign(&mut self, other: Self) {
        self.messages_in += other.messages_in;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.bytes_rejected += other.bytes_rejected;
        self.no_key_records += other.no_key_records;
        self.invalid_magic_records += other.invalid_magic_records;
        self.invalid_checksum_records += other.invalid_checksum_records;
        self.invalid_offset_or_sequence_records += other.invalid_offset_or_sequence_records;
        self.unread_records_deleted += other.unread_records_deleted;
    }
}

impl LogCounters {
    /// Counts a successful leader append. As in a broker, an idempotent producer's duplicate batch counts too, and the number of records
    /// is taken from the range of offsets.
    pub(super) fn appended(&self, done: &AppendResult, bytes: u64) {
        let records = done.last_offset.next() - done.first_offset;
        let records = u64::try_from(records).unwrap_or(0);
        self.messages_in.fetch_add(records, Ordering::Relaxed);
        self.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts an append of `bytes` that was rejected with `error`.
    #[cold]
    pub(super) fn refused(&self, error: &Error, bytes: u64) {
        if error.kind() == ErrorKind::MessageTooLarge {
            self.bytes_rejected.fetch_add(bytes, Ordering::Relaxed);
        }
        let invalid = error.flaws();
        for (counter, count) in [
            (&self.no_key, invalid.no_key),
            (&self.invalid_magic, invalid.magic),
            (&self.invalid_checksum, invalid.checksum),
            (&self.invalid_offset_or_sequence, invalid.offset_or_sequence),
        ] {
            counter.fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Counts offsets that were deleted before a group in `klog.retention.groups` had committed past them.
    pub(super) fn deleted_unread(&self, offsets: u64) {
        self.unread_deleted.fetch_add(offsets, Ordering::Relaxed);
    }

    pub(super) fn count_read(&self, bytes: usize) {
        self.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Sets the log's size after the last retention pass, in percent of `retention.bytes`.
    pub(super) fn set_retention_percent(&self, percent: u64) {
        self.retention_percent.store(percent, Ordering::Relaxed);
    }

    /// Returns the value of [`Self::set_retention_percent`], or 0 before the first retention pass.
    pub(super) fn retention_percent(&self) -> u64 {
        self.retention_percent.load(Ordering::Relaxed)
    }

    pub(super) fn swap_pass_reported(&self, is_reported: bool) -> bool {
        self.is_pass_reported.swap(is_reported, Ordering::Relaxed)
    }

    pub(super) fn counts(&self) -> LogCounts {
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        LogCounts {
            messages_in: of(&self.messages_in),
            bytes_in: of(&self.bytes_in),
            bytes_out: of(&self.bytes_out),
            bytes_rejected: of(&self.bytes_rejected),
            no_key_records: of(&self.no_key),
            invalid_magic_records: of(&self.invalid_magic),
            invalid_checksum_records: of(&self.invalid_checksum),
            invalid_offset_or_sequence_records: of(&self.invalid_offset_or_sequence),
            unread_records_deleted: of(&self.unread_deleted),
        }
    }
}

/// Returns a log's size in percent of `retention.bytes`, or 0 if that is unlimited or zero (tests/spec/manager.md 14).
pub(super) fn retention_percent(size_bytes: u64, retention_bytes: Option<u64>) -> u64 {
    let Some(limit) = retention_bytes.filter(|&limit| limit > 0) else {
        return 0;
    };
    let percent = u128::from(size_bytes) * 100 / u128::from(limit);
    u64::try_from(percent).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::RecordFlaws;

    #[test]
    fn manager_md_14_retention_size_in_percent_is_0_without_a_limit_and_never_overflows() {
        assert_eq!(retention_percent(500, Some(1000)), 50);
        assert_eq!(retention_percent(999, Some(1000)), 99);
        assert_eq!(retention_percent(2001, Some(1000)), 200);
        assert_eq!(retention_percent(500, Some(0)), 0);
        assert_eq!(retention_percent(500, None), 0);
        assert_eq!(retention_percent(u64::MAX, Some(100)), u64::MAX);
        assert_eq!(retention_percent(u64::MAX, Some(1)), u64::MAX);
    }

    #[test]
    fn only_an_append_that_is_too_large_counts_its_bytes_as_rejected() {
        let counters = LogCounters::default();
        counters.refused(&Error::new(ErrorKind::MessageTooLarge, ""), 70);
        counters.refused(&Error::new(ErrorKind::RecordListTooLarge, ""), 700);
        let flaws = RecordFlaws {
            no_key: 3,
            magic: 2,
            checksum: 1,
            offset_or_sequence: 4,
        };
        counters.refused(&Error::invalid_record("").with_flaws(flaws), 7000);
        let counts = counters.counts();
        assert_eq!(
            counts,
            LogCounts {
                bytes_rejected: 70,
                no_key_records: 3,
                invalid_magic_records: 2,
                invalid_checksum_records: 1,
                invalid_offset_or_sequence_records: 4,
                ..LogCounts::default()
            }
        );
    }
}
