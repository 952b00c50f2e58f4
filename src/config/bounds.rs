//! The segment sizes and ages that klog derives from a log's limits.
//!
//! Retention deletes whole segments, and compaction skips the active one. So a limit holds only if segments are small beside it.
//! docs/reference/topic-configuration.md states the resulting bounds.

use super::log_config::LogConfig;
use super::topic_keys::{
    FILE_DELETE_DELAY_MS, INTERNAL_SEGMENT_BYTES, RETENTION_MS, SEGMENT_BYTES, SEGMENT_MS,
};

/// The least size at which a compacted log rolls. Smaller segments would cost a cleaner pass, with its syncs, for too few bytes.
pub(crate) const COMPACTED_ROLL_BYTES_MIN: u64 = 4 << 20;

/// The size at which a compacted log rolls, if its other segments have `closed_bytes`. It grows with the log, so that a large log has
/// few segments.
pub(crate) fn compacted_roll_bytes(closed_bytes: u64) -> u64 {
    COMPACTED_ROLL_BYTES_MIN.max(closed_bytes / 8)
}

/// The time that a segment may span under a maximum age. The cleaner merges segments within one such period, so a record outlives
/// the maximum age by at most two of them, which is a quarter.
pub(crate) fn segment_ms_within(age_ms: i64) -> i64 {
    (age_ms / 8).max(1000)
}

impl LogConfig {
    /// Derives the roll size, the roll age and the deletion delay, unless they are stated.
    pub(super) fn fit_bounds(&mut self) {
        if !self.states(&FILE_DELETE_DELAY_MS.def) {
            self.file_delete_delay_ms = 0;
        }
        if let Some(bytes) = self.derived_roll_bytes()
            && !self.states_segment_bytes()
        {
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            self.grown_roll_bytes_max = self.roll_bytes();
            self.segment_bytes_max = self.segment_bytes_max.min(bytes);
        }
        if let Some(age_ms) = self.retention_ms
            && self.cleanup_policy.delete
            && !self.states(&SEGMENT_MS.def)
        {
            debug_assert!(self.states(&RETENTION_MS.def));
            self.segment_ms = self.segment_ms.min(segment_ms_within(age_ms));
        }
    }

    pub(super) fn states_segment_bytes(&self) -> bool {
        self.states(&SEGMENT_BYTES.def) || self.states(&INTERNAL_SEGMENT_BYTES.def)
    }

    /// The roll size that keeps the log within a quarter of `retention.bytes` and 1 MiB.
    ///
    /// Three segments come on top of the limit: the oldest, which is only partly beyond it; one that waits for the background thread;
    /// and the active one. The cleaner's copy is a fourth. They share a fifth of the limit and 768 KiB. The rest is for the indexes.
    fn derived_roll_bytes(&self) -> Option<u64> {
        let limit = self
            .retention_bytes
            .filter(|_| self.cleanup_policy.delete)?;
        let segments = if self.cleanup_policy.compact { 4 } else { 3 };
        Some((limit / 5 + (768 << 10)) / segments)
    }

    /// The roll size of a log with these segments, if its size limit has had to yield, and otherwise 0. It grows with the excess, so that
    /// a stalled consumer does not leave countless small segments.
    pub(crate) fn grown_roll_bytes(&self, segments: usize, bytes: u64) -> u64 {
        // A log within its bound has about twenty.
        let Some(limit) = self.retention_bytes.filter(|_| segments > 64) else {
            return 0;
        };
        (bytes.saturating_sub(limit) / 16).min(self.grown_roll_bytes_max.into())
    }

    /// The bytes of producer snapshots for which the bound of `retention.bytes` has space beside the indexes.
    pub(crate) fn snapshot_bytes_max(&self) -> Option<u64> {
        let limit = self
            .retention_bytes
            .filter(|_| self.cleanup_policy.delete)?;
        Some(limit / 50 + (64 << 10))
    }

    /// How many bytes of concurrent writes the bound of `retention.bytes` allows in one append.
    pub(crate) fn group_bytes_max(&self) -> Option<u64> {
        if !self.rules.retains_on_roll {
            return None;
        }
        self.derived_roll_bytes().map(|roll_bytes| roll_bytes / 4)
    }

    /// Whether a log of `size_bytes` needs retention before it fills another segment. See [`Self::derived_roll_bytes`].
    pub(crate) fn needs_retention_at(&self, size_bytes: u64) -> bool {
        match (self.retention_bytes, self.derived_roll_bytes()) {
            (Some(limit), Some(roll_bytes)) => size_bytes > limit.saturating_add(2 * roll_bytes),
            _ => false,
        }
    }
}
