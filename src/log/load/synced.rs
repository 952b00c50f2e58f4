//! Decides when loading may skip the *synced part* of the active segment, although the log was not shut down cleanly. That part ends at
//! the newest producer snapshot at or below the recovery point. The snapshot supplies its producer state, and the index files its index
//! entries. After a clean shutdown, loading skips the flushed records anyway.
//!
//! The synced part is skipped in two cases:
//! - Another process opens the log read-only, or for a dry run, while the owner is running.
//! - The log is recovered after a crash, the snapshot shows no transactions, and the setting `ActiveScan` allows it.
//!
//! The owner keeps the snapshot and the index files recent: once another 4 MiB of the active segment are durable, the next checkpoint of
//! the recovery points writes them and flushes the log (`src/log/writer/summary.rs`). A store requests such a checkpoint after every 12
//! MiB.

use super::Loader;
use crate::error::Result;
use crate::format::txn_index::AbortedTxn;
use crate::log::corruption_rules::ActiveScan;
use crate::log::producer_log::ProducerLog;
use crate::log::{Custody, Shutdown};
use crate::segment::{Prefix, Segment, is_unusable_index};
use crate::types::Offset;

/// While the owner is running, another process scans a segment in full if it is smaller than this.
const READ_ONLY_BYTES_MIN: u64 = 1 << 20;
/// Recovery after a crash scans a segment in full if it is smaller than this.
const RECOVERED_BYTES_MIN: u64 = 4 << 20;

/// What the owner has stored about the synced part of a segment, so that loading need not scan it.
pub(super) struct SyncedPart {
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
    ) -> Result<Option<SyncedPart>> {
        let snapshot = producers.snapshot_until(self.options.recovery_point);
        // The snapshot must be inside this segment. One at the base offset would skip nothing.
        let Some(end) = snapshot.filter(|end| *end > segment.base_offset() && *end < limit) else {
            return Ok(None);
        };
        let may_skip_after_crash = match self.rules.active_scan {
            // This setting applies only to the owner's recovery.
            ActiveScan::Unsynced => matches!(self.rules.custody, Custody::Quarantine),
            // The caller, such as a backup, verifies every batch itself.
            ActiveScan::LeftToCaller => true,
            // These settings ask for a full scan.
            ActiveScan::AfterCrash | ActiveScan::Always => false,
        };
        // The offset below which the index files can be trusted.
        let trusted_below = match self.rules.custody {
            // The owner is running, because the `.lock` file of the log directory is locked. It writes the index files together with the
            // snapshot, so they are trusted up to `end`.
            Custody::ReadOnly | Custody::DryRun(_)
                if segment.size_bytes() >= READ_ONLY_BYTES_MIN
                    && self.fs.is_locked(&self.dir.with_file_name(".lock"))? =>
            {
                Ok(end)
            }
            // After a crash, power loss may have shortened the index files. A shortened transaction index cannot be detected, so the
            // skipped part must need none. The other indexes are trusted up to the last time index entry.
            _ if may_skip_after_crash
                && segment.size_bytes() >= RECOVERED_BYTES_MIN
                && needs_no_txn_index(segment, end, producers)? =>
            {
                segment.time_index_end().map(|timed| timed.min(end))
            }
            _ => return Ok(None),
        };
        // The scan starts at the last offset index entry below `trusted_below`. There is no prefix if that entry is missing, or if the
        // indexes contradict the segment.
        let prefix = trusted_below.and_then(|trusted_below| segment.indexed_prefix(trusted_below));
        let synced = prefix.and_then(|prefix| {
            let mut aborted = segment.aborted_txns()?.to_vec();
            aborted.retain(|txn| txn.last_offset < end);
            Ok(prefix.map(|prefix| SyncedPart {
                end,
                prefix,
                aborted,
            }))
        });
        match synced {
            // If the owner has just changed the files, or an index is corrupt or unreadable, the whole segment is scanned.
            Err(e) if is_unusable_index(&e) => Ok(None),
            synced => synced,
        }
    }

    /// Whether the snapshot of the roll to `segment` is durable. A flush syncs it before any record of the segment, so it is if the
    /// recovery point has passed the base offset. Deleting records also raises that point, but only to the log start offset.
    pub(super) fn is_roll_flushed(&self, segment: &Segment) -> bool {
        self.options.recovery_point > segment.base_offset().max(self.options.log_start)
    }

    /// Returns the checkpointed recovery point if `segment` is the last one, and its records below that point are certainly durable. If
    /// the log turns out to end exactly there, recovery need not sync it.
    pub(super) fn synced_below(&self, segment: &Segment, limit: Offset) -> Option<Offset> {
        let point = self.options.recovery_point;
        let base = segment.base_offset();
        let is_last = limit == Offset::MAX;
        // The recovery point is in this segment, so no earlier one needs recovery. And no segment was rolled without a sync.
        let is_only_unflushed = point >= base && self.unsynced_from == Offset::MAX;
        let is_normal_loading = matches!(self.rules.custody, Custody::Quarantine);
        // The recovery point can be checkpointed without a flush in two ways, and both must be ruled out.
        //
        // First, deleting records raises it to the log start offset. So it must be above that offset. It may also be at `base`, because
        // the segment then has no records below it that could be unsynced.
        let is_flushed = point > self.options.log_start || point == base;
        // Second, a truncation lowers it. A truncation removes the offset index before it shortens the segment, so this segment must have
        // had its index at startup.
        let proves_sync = is_flushed && self.last_indexed_base == Some(base);
        // An unclean shutdown of the log directory has not affected a log that has just been created.
        let is_after_crash =
            self.options.shutdown == Shutdown::Unclean && self.options.new_name.is_none();
        (is_last && is_after_crash && is_normal_loading && is_only_unflushed && proves_sync)
            .then_some(point)
    }
}

/// Whether neither the producer snapshot at `end` nor the files of `segment` show a transaction. If an aborted one is missed nevertheless,
/// for example because its producer has expired, the audit of the first committed read finds it (`src/log/read/txn_audit.rs`).
fn needs_no_txn_index(segment: &Segment, end: Offset, producers: &ProducerLog) -> Result<bool> {
    if producers.is_snapshot_empty(end)? {
        return Ok(true);
    }
    // A marker with the coordinator epoch -1 leaves no trace in the snapshot, so the segment must not have a transaction index either.
    Ok(!segment.has_txn_index()? && producers.has_no_transactions(end)?)
}
