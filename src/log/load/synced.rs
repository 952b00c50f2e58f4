//! Decides when loading may skip the *synced part* of the active segment, although the log was not shut down cleanly. That part ends at
//! the newest producer snapshot at or below the recovery point. The snapshot supplies its producer state, and the index files its index
//! entries. After a clean shutdown, loading skips the flushed records anyway.
//!
//! The *owner* of a log is the process that writes it; it loads with `Custody::Quarantine`. The synced part is skipped in two cases:
//! - Another process opens the log read-only while the owner is running.
//! - The log is recovered after a crash, it has no producers, and `ActiveScan` allows it.
//!
//! The owner keeps the snapshot and the index files recent: once another 4 MiB of the active segment are durable, the next checkpoint of
//! the recovery points writes them and flushes the log (`src/log/writer/summary.rs`). A store (klog's API for applications) requests such
//! a checkpoint after every 12 MiB.

use super::Loader;
use crate::error::{ErrorKind, Result};
use crate::format::txn_index::AbortedTxn;
use crate::log::corruption_rules::{ActiveScan, StrictRecovery};
use crate::log::producer_log::ProducerLog;
use crate::log::{Custody, Shutdown};
use crate::segment::{Prefix, Segment};
use crate::types::Offset;

/// A read-only load scans a segment in full if it is smaller than this.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;
/// Recovery scans a segment in full if it is smaller than this.
const RECOVERED_BYTES_MIN: u64 = 4 << 20;

/// What the owner has stored about the synced part of a segment, so that the load need not scan it.
pub(super) struct Synced {
    /// The offset of the producer snapshot at which the synced part ends.
    pub(super) end: Offset,
    /// The bytes that the scan skips, with their index entries.
    pub(super) prefix: Prefix,
    /// The entries of the transaction index below `end`.
    pub(super) aborted: Vec<AbortedTxn>,
}

impl Loader<'_> {
    /// Returns the part of `segment` that the scan may skip, or `None` if the whole segment must be scanned. `limit` is the base offset
    /// of the next segment.
    pub(super) fn synced_part(
        &self,
        segment: &Segment,
        limit: Offset,
        producers: &ProducerLog,
    ) -> Result<Option<Synced>> {
        let snapshot = producers.snapshot_until(self.options.recovery_point);
        let Some(end) = snapshot.filter(|end| *end > segment.base_offset() && *end < limit) else {
            return Ok(None);
        };
        // Whether the synced part may be skipped even if no owner is running. With `LeftToCaller`, the caller verifies every batch itself.
        let may_skip = match self.rules.active_scan {
            ActiveScan::Unsynced => matches!(self.rules.custody, Custody::Quarantine),
            ActiveScan::LeftToCaller => true,
            ActiveScan::AfterCrash | ActiveScan::Always => false,
        };
        // The offset below which the index files can be trusted.
        let indexed = match self.rules.custody {
            // A locked `.lock` file shows that the owner is running.
            Custody::ReadOnly | Custody::DryRun(_)
                if segment.size_bytes() >= SEGMENT_BYTES_MIN
                    && self.fs.is_locked(&self.dir.with_file_name(".lock"))? =>
            {
                Ok(end)
            }
            // Power loss may have shortened the indexes. In the transaction index that would go unnoticed, so the log must have no
            // producers. The other indexes are trusted up to the last entry of the time index.
            _ if may_skip
                && segment.size_bytes() >= RECOVERED_BYTES_MIN
                && producers.is_snapshot_empty(end)? =>
            {
                segment.time_index_end().map(|timed| timed.min(end))
            }
            _ => return Ok(None),
        };
        let prefix = indexed.and_then(|indexed| segment.indexed_prefix(indexed));
        let synced = prefix.and_then(|prefix| {
            let mut aborted = segment.aborted_txns()?.to_vec();
            aborted.retain(|txn| txn.last_offset < end);
            Ok(prefix.map(|prefix| Synced {
                end,
                prefix,
                aborted,
            }))
        });
        match synced {
            // If the owner has just changed the files, or an index is corrupt, the whole segment is scanned.
            Err(e) if e.is_changed_meanwhile() || e.kind() == ErrorKind::CorruptIndex => Ok(None),
            synced => synced,
        }
    }

    /// Returns the checkpointed recovery point if `segment` is the last one, and its records below that point are certainly durable. If
    /// the log turns out to end exactly there, recovery need not sync it.
    pub(super) fn synced_below(&self, segment: &Segment, limit: Offset) -> Option<Offset> {
        let point = self.options.recovery_point;
        let base = segment.base_offset();
        let is_last = limit == Offset::MAX;
        // No earlier segment needs recovery, and no roll has left one unsynced.
        let is_only_unflushed = point >= base && self.unsynced_from == Offset::MAX;
        let is_owner = matches!(self.rules.custody, Custody::Quarantine);
        // Deleting records raises the recovery point to the log start offset without a sync, so only a higher one proves a flush. At `base`
        // no proof is needed, because the segment has no records below it.
        let is_flushed = point > self.options.log_start || point == base;
        // A truncation lowers the checkpoint too, but removes the offset index before it shortens the segment. So the checkpoint is
        // a proof only if the index exists.
        let is_proof = is_flushed && self.last_indexed == Some(base);
        // A log with a `new_name` has just been created.
        let is_after_crash =
            self.options.shutdown == Shutdown::Unclean && self.options.new_name.is_none();
        (is_last && is_after_crash && is_owner && is_only_unflushed && is_proof).then_some(point)
    }

    /// Whether the load advances the recovery point past the records that recovery has synced. Only a store's own load does. In Kafka
    /// that is left to the next flush.
    pub(super) fn trusts_recovered(&self) -> bool {
        matches!(self.rules.strict, StrictRecovery::Always)
            && matches!(self.rules.custody, Custody::Quarantine)
    }
}
