//! Salvage: drops the corrupt batches of a log and keeps all others at their offsets.
//!
//! An empty batch (a *filler*) takes the place of the lost offsets, as after compaction. So the log end offset is unchanged, and consumers
//! advance past the loss.
//!
//! A transaction whose marker may be lost gets a new marker at one of the lost offsets. It is a commit only if other files prove that
//! ([`outcome`]). If there are too few lost offsets for all new markers, the batches of the remaining transactions become fillers too.
//!
//! Records can also be *missing*: their segment, or the end of the log, is gone. Salvage *accepts* such a loss: it marks it in the
//! manifest, so that the log loads again ([`missing`]).

mod markers;
mod missing;
mod outcome;
mod splice;

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

pub(super) use markers::{LostMarkers, end_marker, proven_markers};
pub(crate) use missing::proven_end;
pub(crate) use splice::Rewrite;

use super::Shutdown;
use super::epoch_file::EpochFile;
use super::load::{check_layout, missing_tail, open_all};
use super::manifest_file::{self, Evidence};
use super::replay::{OpenTxn, TxnReplay};
use super::segments::with_limits;
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader, stamp};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::check;
use crate::format::manifest::Manifest;
use crate::format::names::SegmentFileKind;
use crate::io::FileSystem;
use crate::segment::{Consumer, Corruption, Scanned, Segment, Step};
use crate::state::epochs::EpochCache;
use crate::types::{LeaderEpoch, MAX_RELATIVE_OFFSET, Offset, ProducerId, TimestampMs};
use outcome::Outcome;

/// The plan for salvaging one log. Creating it writes nothing.
#[derive(Debug, Default)]
pub(crate) struct Salvage {
    /// The segments that change, by base offset.
    pub(crate) rewrites: BTreeMap<Offset, Rewrite>,
    /// One line of text for each corrupt range and each affected transaction.
    pub(crate) notes: Vec<String>,
    /// The number of offsets in corrupt ranges. Each held at most one record.
    pub(crate) unreadable: u64,
    /// The number of intact records in transactions that salvage aborts or removes.
    pub(crate) aborted: u64,
    /// The number of intact records after the first corrupt range, which a truncation would remove.
    pub(crate) rescued: u64,
    /// The log's manifest, with all losses that were found.
    manifest: Manifest,
    /// If the end of the log is missing, the log end offset that it had, which salvage restores.
    missing_end: Option<Offset>,
}

/// Whether a batch is a filler that salvage left in place of lost offsets. A filler has no timestamp, whereas compaction keeps the
/// timestamp of a batch that it empties.
pub(crate) fn is_filler(header: &BatchHeader) -> bool {
    header.record_count == 0
        && header.max_timestamp == TimestampMs::NONE
        && !header.has_producer_id()
}

impl Salvage {
    /// Reads the whole log in `dir` and plans its salvage. The caller passes `shutdown` because loading may already have removed
    /// the clean-shutdown marker.
    pub(crate) fn plan(
        fs: &Arc<dyn FileSystem>,
        dir: &Path,
        recovery_point: Offset,
        shutdown: Shutdown,
    ) -> Result<Self> {
        let dir = Arc::from(dir);
        let mut segments = open_all(fs, &dir)?;
        // Ignore the empty segments that a failed roll has left inside the offset range of an earlier one.
        let shadowed = check_layout(&segments)?;
        segments.retain(|segment| !shadowed.contains(&segment.base_offset()));
        let epochs = EpochFile::open(fs, &dir)?.0.cache().clone();
        let mut planner = Planner {
            fs: &**fs,
            dir: &dir,
            segments: &segments,
            // Fillers and new markers need a leader epoch, or a follower rejects them. The epoch cache does not cover offsets below the log
            // start offset. Until an intact batch supplies an epoch, use the cache's earliest one for those.
            last_epoch: epochs
                .earliest()
                .map_or(LeaderEpoch(0), |first| first.epoch),
            epochs,
            txns: TxnReplay::default(),
            txn_batches: HashMap::new(),
            plan: Self {
                manifest: manifest_file::read_reconciled(&**fs, &dir, Evidence::Manifest)?,
                ..Self::default()
            },
        };
        let proven_end = missing::proven_end(&manifest_file::read(&**fs, &dir)?, recovery_point);
        // The offset after the batches and corrupt ranges so far.
        let mut next = Offset::ZERO;
        for (index, (segment, limit)) in with_limits(&segments, Offset::MAX).enumerate() {
            // No CRC covers a base offset, and the last batch of the log has no successor to confirm its own. The reader therefore checks
            // it against `end`, an offset at which a batch is known to end. After a clean shutdown, the recovery point is such an offset.
            // After a crash, `proven_end` returns the recovery point only if the segment's files prove that, and otherwise `Offset::NONE`.
            let end = match shutdown {
                Shutdown::Clean => recovery_point,
                Shutdown::Unclean => segment.proven_end(limit, recovery_point)?,
            };
            let mut reader = segment
                .reader(limit, Consumer::Inspection)
                .with_recovery_point(end);
            next = segment.base_offset();
            loop {
                match reader.step()? {
                    Step::Batch(scanned) => {
                        next = scanned.header.last_offset.next();
                        planner.keep_batch(index, &scanned, reader.marker_of(&scanned)?.as_ref());
                    }
                    Step::Corrupt(mut lost) => {
                        lost.offsets.end = known_end(&lost, segment, recovery_point);
                        next = lost.offsets.end;
                        planner.drop_range(index, &lost)?;
                    }
                    Step::End => break,
                }
            }
            // Missing records between this segment and the next may have included transaction markers.
            let precedes_missing = planner
                .plan
                .missing()
                .any(|lost| lost.offsets.start < limit && lost.offsets.end > next);
            if limit < Offset::MAX && precedes_missing {
                planner.end_txns_in_gap(index, next..limit)?;
            }
        }
        // So may the synced records that are missing at the end of the log.
        if missing_tail(&**fs, &dir, next, Offset::ZERO, proven_end)?.is_some() {
            if let Some(last) = segments.len().checked_sub(1) {
                planner.end_txns_in_gap(last, next..proven_end)?;
            }
            planner.plan.add_missing_end(next, proven_end);
        }
        Ok(planner.plan)
    }
}

/// Returns the offset after a corrupt range, limited to the offsets that the segment can hold.
///
/// At the end of the log no later batch bounds the range, and `lost.offsets.end` is [`Offset::MAX`]. The result is then the recovery point,
/// or the end that the corrupt batch's header states, if that header is plausible and its end is higher.
pub(super) fn known_end(lost: &Corruption, segment: &Segment, recovery_point: Offset) -> Offset {
    let end = match lost.header {
        // A later batch or segment bounds the range.
        _ if lost.offsets.end < Offset::MAX => lost.offsets.end,
        // `is_dense` checks that the header starts at the first lost offset, and that its record count confirms its last offset.
        Some(header) if check::is_dense(&header, &lost.offsets) => {
            header.last_offset.next().max(recovery_point)
        }
        _ => recovery_point,
    };
    end.min(highest_offset(segment)).max(lost.offsets.start)
}

/// Returns the highest offset that the segment can hold.
fn highest_offset(segment: &Segment) -> Offset {
    let base = segment.base_offset().0;
    Offset(base.saturating_add(i64::from(MAX_RELATIVE_OFFSET)))
}

/// Builds a [`Salvage`] from the batches and corrupt ranges of a log, in offset order.
struct Planner<'a> {
    fs: &'a dyn FileSystem,
    dir: &'a Path,
    segments: &'a [Arc<Segment>],
    epochs: EpochCache,
    /// The leader epoch of the last intact batch, for new batches at offsets that `epochs` does not cover.
    last_epoch: LeaderEpoch,
    /// The transactions that are open at the current offset.
    txns: TxnReplay,
    /// The batches of each open transaction, with the index of their segment.
    txn_batches: HashMap<ProducerId, Vec<(usize, Scanned)>>,
    plan: Salvage,
}

/// Returns the number of records in a batch, or 1 if the header has no valid count.
fn record_count(header: &BatchHeader) -> u64 {
    u64::try_from(header.record_count).unwrap_or(1)
}

impl Planner<'_> {
    /// Accounts for an intact batch of the segment at `index`.
    fn keep_batch(&mut self, index: usize, scanned: &Scanned, marker: Option<&Batch<'_>>) {
        let header = &scanned.header;
        self.last_epoch = header.leader_epoch;
        // `rewrites` is empty until the first corrupt range, so this counts only the records after that range.
        if !self.plan.rewrites.is_empty() {
            self.plan.rescued += record_count(header);
        }
        self.txns.batch(header, marker);
        if marker.is_some() {
            self.txn_batches.remove(&header.producer_id);
        } else if header.attributes.is_transactional() {
            self.txn_batches
                .entry(header.producer_id)
                .or_default()
                .push((index, *scanned));
        }
    }

    /// Plans to replace a corrupt range of the segment at `index` with fillers, and with the markers that it may have held.
    fn drop_range(&mut self, index: usize, lost: &Corruption) -> Result<()> {
        debug_assert!(
            lost.offsets.start <= lost.offsets.end,
            "`known_end` has bounded the lost offsets"
        );
        let segment = &self.segments[index];
        let path = segment.path(SegmentFileKind::Log);
        self.plan.notes.push(format!("{}: {lost}", path.display()));
        self.plan.unreadable += lost.offsets.end.0.abs_diff(lost.offsets.start.0);
        // Preallocated zeros at the end of the file held no marker, so they are not examined.
        let written = lost
            .clone()
            .without_zeros(segment.file(), lost.offsets.end)?;
        let markers = match LostMarkers::of(segment, &written)? {
            LostMarkers::None => BTreeMap::new(),
            LostMarkers::Restored(marker) => {
                let offset = self.end_txn(&marker)?.base_offset;
                self.plan.notes.push(format!(
                    "the transaction marker at offset {offset} is restored from its checksum"
                ));
                [(offset, marker)].into()
            }
            LostMarkers::Unknown => self.end_open_txns(index, &lost.offsets)?,
        };
        self.replace_with_fillers(index, lost.bytes.clone(), lost.offsets.clone(), markers)
    }

    /// Plans markers for the transactions that may have ended in the missing `offsets` after the segment at `index`. Without any, the
    /// offsets stay a gap, and the segment needs no rewrite.
    fn end_txns_in_gap(&mut self, index: usize, offsets: Range<Offset>) -> Result<()> {
        let segment = &self.segments[index];
        let offsets = offsets.start..offsets.end.min(highest_offset(segment));
        if offsets.is_empty() {
            return Ok(());
        }
        let size = segment.size_bytes();
        let markers = self.end_open_txns(index, &offsets)?;
        match markers.keys().next_back() {
            Some(last) => {
                self.replace_with_fillers(index, size..size, offsets.start..last.next(), markers)
            }
            None => Ok(()),
        }
    }

    /// Replaces a `range` of bytes with each marker at its offset, and with fillers for the other `offsets`.
    fn replace_with_fillers(
        &mut self,
        index: usize,
        range: Range<u64>,
        offsets: Range<Offset>,
        markers: BTreeMap<Offset, Vec<u8>>,
    ) -> Result<()> {
        let mut bytes = Vec::new();
        let mut next = offsets.start;
        for (offset, mut marker) in markers {
            bytes.extend(self.filler(next..offset)?);
            stamp(&mut marker, offset, self.epoch_at(offset));
            bytes.extend(marker);
            next = offset.next();
        }
        bytes.extend(self.filler(next..offsets.end)?);
        self.replace(index, range, bytes);
        Ok(())
    }

    /// Returns a marker, by offset, for each open transaction that may have ended in `lost`. If it were left open, the transaction
    /// would share the outcome of its producer's next transaction.
    fn end_open_txns(
        &mut self,
        index: usize,
        lost: &Range<Offset>,
    ) -> Result<BTreeMap<Offset, Vec<u8>>> {
        let segments = &self.segments[index..];
        let mut outcomes = outcome::of_txns(self.fs, self.dir, segments, self.txns.open(), lost)?;
        // Proven aborts come first, because their markers have fixed offsets. The other markers take any lost offset that is free.
        outcomes.sort_by_key(|(_, outcome)| *outcome);
        let mut markers = BTreeMap::new();
        let mut free_offsets = (lost.start.0..lost.end.0).map(Offset);
        for (txn, outcome) in outcomes {
            let offset = match outcome {
                Outcome::StillOpen => continue,
                Outcome::AbortedAt(offset) => Some(offset),
                _ => free_offsets.find(|offset| !markers.contains_key(offset)),
            };
            let batches = self
                .txn_batches
                .remove(&txn.producer_id)
                .unwrap_or_default();
            let commit = outcome == Outcome::Committed;
            // Replaying the marker ends the transaction in `self.txns`. That is needed even if no offset is free. The marker is then not
            // stored, and `lost.start` is only a placeholder.
            let marker = end_marker(&txn, commit, offset.unwrap_or(lost.start))?;
            self.end_txn(&marker)?;
            // Count the records that salvage itself takes from consumers: it aborts them without proof, or it removes them below.
            if outcome == Outcome::Unknown || offset.is_none() {
                self.plan.aborted += batches
                    .iter()
                    .map(|(_, batch)| record_count(&batch.header))
                    .sum::<u64>();
            }
            self.plan.notes.push(describe(&txn, outcome, offset));
            if let Some(offset) = offset {
                debug_assert!(
                    lost.contains(&offset),
                    "a new marker takes one of the lost offsets"
                );
                markers.insert(offset, marker);
                continue;
            }
            // No offset is free for a marker, so the batches of the transaction are removed instead.
            for (index, batch) in batches {
                let filler =
                    self.filler(batch.header.base_offset..batch.header.last_offset.next())?;
                self.replace(index, batch.position..batch.end(), filler);
            }
        }
        Ok(markers)
    }

    /// Replays a new or restored marker, and returns its header.
    fn end_txn(&mut self, marker: &[u8]) -> Result<BatchHeader> {
        let batch = Batch::new(marker)?;
        self.txns.batch(batch.header(), Some(&batch));
        self.txn_batches.remove(&batch.header().producer_id);
        Ok(*batch.header())
    }

    fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        self.epochs
            .epoch_for_offset(offset)
            .unwrap_or(self.last_epoch)
    }

    /// Builds an empty batch that covers `offsets`. Returns no bytes for an empty range.
    fn filler(&self, offsets: Range<Offset>) -> Result<Vec<u8>> {
        if offsets.is_empty() {
            return Ok(Vec::new());
        }
        let options = BatchOptions {
            base_offset: offsets.start,
            leader_epoch: self.epoch_at(offsets.start),
            last_offset_delta: i32::try_from(offsets.end - offsets.start - 1).ok(),
            max_timestamp: Some(TimestampMs::NONE),
            ..BatchOptions::default()
        };
        Ok(BatchBuilder::new().finish(&options)?.to_vec())
    }

    /// Plans to replace a `range` of the file of the segment at `index` with `bytes`.
    fn replace(&mut self, index: usize, range: Range<u64>, bytes: Vec<u8>) {
        let segment = &self.segments[index];
        let rewrite = self.plan.rewrites.entry(segment.base_offset());
        rewrite
            .or_insert_with(|| Rewrite::new(segment))
            .replace(range, bytes);
    }
}

/// Returns the line of the report for a transaction whose new marker is at the offset `marker`, or which has none.
fn describe(txn: &OpenTxn, outcome: Outcome, marker: Option<Offset>) -> String {
    let what = match (outcome, marker) {
        (_, None) => {
            "no offset is free for a new marker, so its records are quarantined".to_owned()
        }
        (Outcome::Committed, Some(at)) => {
            format!("the transaction index proves a commit, so it is committed at offset {at}")
        }
        (Outcome::AbortedAt(_), Some(at)) => {
            format!("the transaction index proves an abort, so it is aborted at offset {at}")
        }
        (_, Some(at)) => format!("its outcome is unknown, so it is aborted at offset {at}"),
    };
    format!(
        "the transaction of producer {} from offset {} may have lost its marker: {what}",
        txn.producer_id, txn.first_offset
    )
}
