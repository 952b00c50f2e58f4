//! Checks transaction indexes against the log before a committed read or the cleaner relies on them.
//!
//! A `.txnindex` has no checksum and exists only if a transaction was aborted, so a truncated, missing or altered file looks healthy.
//! Each segment is therefore scanned once, at first use. The corrections are kept in memory, and no file is changed.
//!
//! Only index entries that were read from files are in doubt, not those that this process has added itself. The files are read when the
//! log is loaded. They may be read again after a truncation, or after an *erasure*: a replacement of closed segments that may have removed
//! any record. A read-only log counts every reopening of closed segments as an erasure.
//!
//! The scan may also meet corrupt bytes while a transaction is open. They may have held its marker, so it may seem to stay open forever.
//! Such ranges are remembered, so that a committed read which stops at that transaction can report the corruption.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::Reader;
use super::committed::entries_searched;
use super::txn_claims::Claims;
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::Batch;
use crate::format::names::SegmentFileKind;
use crate::format::txn_index::{self, AbortedTxn};
use crate::log::dir::{Event, EventKind};
use crate::log::replay::TxnReplay;
use crate::log::salvage::LostMarkers;
use crate::log::segments::{SegmentList, with_limits};
use crate::segment::{BatchReader, Consumer, Corruption, Segment, Step};
use crate::types::Offset;

/// The results of the checks so far. A truncation discards them.
#[derive(Debug, Default)]
pub(super) struct TxnAudit {
    /// The log's truncation counter for which these results are valid.
    truncations: u64,
    /// The number that identifies the log's last erasure. When it changes, all segments must be checked again.
    last_erasure: u64,
    /// The log end offset when `truncations` or `last_erasure` last changed. The indexes below it may have been read from their files
    /// again.
    reloaded_below: Offset,
    /// The base offsets of the segments that were checked.
    checked: BTreeSet<Offset>,
    /// The aborted transactions that the indexes lack, sorted by the offset of their marker.
    unindexed: Vec<AbortedTxn>,
    /// The index entries that the log contradicts.
    disproved: Vec<AbortedTxn>,
    /// The error for each corrupt range that may have held the marker of a transaction, by the first offset of the range.
    lost_markers: BTreeMap<Offset, Error>,
}

/// What the transaction indexes get wrong about a range of offsets.
#[derive(Debug, Default)]
pub(crate) struct Corrections {
    /// The aborted transactions that they lack.
    pub(crate) missing: Vec<AbortedTxn>,
    /// The entries that must be ignored.
    pub(crate) disproved: Vec<AbortedTxn>,
}

impl Reader {
    /// Returns what the transaction indexes get wrong about `offsets`. First scans the segments that hold them, unless that was done
    /// before.
    pub(crate) fn index_corrections(
        &self,
        segments: &SegmentList,
        offsets: Range<Offset>,
    ) -> Result<Corrections> {
        let mut audit = self.audit.lock();
        let audit = audit.get_or_insert_default();
        let truncations = self.published.truncations();
        if audit.truncations != truncations {
            **audit = TxnAudit {
                truncations,
                reloaded_below: self.published.end_offset(),
                ..TxnAudit::default()
            };
        }
        let last_erasure = self.published.rewrites().last_erasure;
        if audit.last_erasure != last_erasure {
            audit.checked.clear();
            audit.lost_markers.clear();
            audit.last_erasure = last_erasure;
            audit.reloaded_below = self.published.end_offset();
        }
        // This process has indexed the transactions after the last load itself, so only the segments below that offset are checked.
        let loaded_below = self.loaded_below.max(audit.reloaded_below);
        let mut doubted = offsets.start..offsets.end.min(loaded_below);
        // But the segment that was active then has both kinds of entries, and a corrupt one may seem to reach the later transactions.
        if offsets.start >= loaded_below
            && let Some(segment) = segments.floor(offsets.start)
            && segment.base_offset() < loaded_below
        {
            // The entries from the file come first, so only the first one that reaches these offsets can be one of them.
            let entries = segment.aborted_txns()?;
            let first = txn_index::ending_from(&entries, offsets.start).first();
            if first.is_some_and(|txn| txn.first_offset < loaded_below) {
                doubted.start = segment.base_offset();
            }
        }
        while !doubted.is_empty() {
            let disproved_before = audit.disproved.len();
            for segment in segments.range(doubted.start, doubted.end) {
                if !audit.checked.contains(&segment.base_offset()) {
                    self.audit_segment(segments, segment.base_offset(), audit)?;
                    audit.checked.insert(segment.base_offset());
                }
            }
            if audit.disproved.len() == disproved_before {
                break;
            }
            // The checks so far have trusted an entry that is now disproved, and may have missed an abort because of it. Repeat them.
            audit.checked.clear();
        }
        debug_assert!(
            audit.unindexed.is_sorted_by_key(|txn| txn.last_offset),
            "unindexed aborts are sorted by their markers"
        );
        let overlaps =
            |txn: &&AbortedTxn| txn.last_offset >= offsets.start && txn.first_offset < offsets.end;
        Ok(Corrections {
            missing: audit.unindexed.iter().filter(overlaps).copied().collect(),
            disproved: audit.disproved.clone(),
        })
    }

    /// Fails if the transaction at the last stable offset may be open only because its marker is corrupt. Committed reads stop
    /// before the corrupt range, so nothing else would report it.
    pub(crate) fn check_no_lost_marker(&self) -> Result<()> {
        let watermarks = self.published.ends().1;
        let stable = watermarks.last_stable_offset();
        // No open transaction holds committed reads back.
        if stable >= watermarks.high_watermark {
            return Ok(());
        }
        // Called only to check the segment that holds `stable`, which fills `lost_markers`.
        self.index_corrections(&self.published.segments(), stable..stable.saturating_next())?;
        let audit = self.audit.lock();
        // The transaction starts at `stable`, so its marker can be in any corrupt range from there on.
        let lost = audit
            .as_ref()
            .and_then(|audit| audit.lost_markers.range(stable..).next());
        match lost {
            Some((_, error)) => Err(error.clone().at_offset(stable)),
            None => Ok(()),
        }
    }

    /// Checks the segment at `base`: follows each transaction with records in it to its marker, which may be in a later segment.
    /// Records the aborts that the indexes lack, and the entries that the markers contradict.
    fn audit_segment(&self, all: &SegmentList, base: Offset, audit: &mut TxnAudit) -> Result<()> {
        let end = self.published.ends().0;
        let segments = all.from_floor(base);
        let next_base = segments
            .get(1)
            .map_or(end.offset, |next| next.base_offset());
        // What the index entries claim about the markers. The scan confirms or disproves each claim (`txn_claims.rs`).
        let mut claims = Claims::new(entries_searched(all, base..next_base, &audit.disproved)?);
        let (unindexed, disproved) = (&mut audit.unindexed, &mut audit.disproved);
        let mut txns = TxnReplay::default();
        let start = self.published.start_offset();
        for (i, (segment, limit)) in with_limits(segments, end.offset).enumerate() {
            // The first segment is read in full. Later ones are read only while a transaction is open, to find its marker.
            let is_first = i == 0;
            if !is_first && txns.first_open().is_none() {
                break;
            }
            let wrong_before = unindexed.len() + disproved.len();
            let mut indexed = segment.aborted_txns()?;
            if !disproved.is_empty() {
                Arc::make_mut(&mut indexed).retain(|entry| !disproved.contains(entry));
            }
            let offsets = segment.base_offset()..limit;
            let len = end.bytes_of(segment);
            let mut reader = BatchReader::of_file(segment.file(), len, offsets, Consumer::Lookup);
            while is_first || txns.first_open().is_some() {
                let step = reader.step()?;
                if matches!(step, Step::Corrupt(_)) {
                    // Stop checking the claims: the index may be the only evidence of a marker in those bytes.
                    claims = Claims::default();
                }
                let scanned = match step {
                    Step::Batch(scanned) => scanned,
                    // Without an open transaction, no marker that matters can have been lost.
                    Step::Corrupt(_) if txns.first_open().is_none() => continue,
                    Step::Corrupt(lost) => {
                        // The size and the CRC of the corrupt bytes may show that they held no marker, or restore the one they held.
                        match LostMarkers::of(segment, &lost)? {
                            LostMarkers::None => {}
                            LostMarkers::Restored(marker) => {
                                let marker = Batch::new(&marker)?;
                                if let Some(txn) = txns.batch(marker.header(), Some(&marker)) {
                                    add_if_missing(txn, &indexed, unindexed);
                                }
                            }
                            // The markers are lost, so stop following the open transactions. Only the index can say how they ended.
                            LostMarkers::Unknown => {
                                audit
                                    .lost_markers
                                    .insert(lost.offsets.start, lost_marker_error(segment, &lost));
                                txns = TxnReplay::default();
                            }
                        }
                        continue;
                    }
                    Step::End => break,
                };
                let marker = reader.marker_of(&scanned)?;
                // Any marker can end a transaction. But only the batches of the first segment, from the log start offset on, may open one.
                let may_open_txn = is_first && scanned.header.last_offset >= start;
                if (marker.is_some() || may_open_txn)
                    && let Some(txn) = txns.batch(&scanned.header, marker.as_ref())
                {
                    add_if_missing(txn, &indexed, unindexed);
                }
                claims.check(
                    &scanned.header,
                    marker.as_ref(),
                    txns.first_open(),
                    disproved,
                );
            }
            if unindexed.len() + disproved.len() > wrong_before {
                self.local.emit(EventKind::Repaired, |event| Event {
                    text: format!(
                        "{} lacks aborted transactions or has wrong ones, so they are now taken from the log; `klog repair` rebuilds the file",
                        segment.path(SegmentFileKind::TxnIndex).display()
                    ),
                    ..event
                });
            }
        }
        Ok(())
    }
}

fn lost_marker_error(segment: &Segment, lost: &Corruption) -> Error {
    let path = segment.path(SegmentFileKind::Log);
    let text = format!(
        "{}: {lost}; committed reads stop at an open transaction whose marker may have been there; commit or abort that transaction again",
        path.display()
    );
    Error::new(ErrorKind::CorruptMessage, text)
        .in_file(&path)
        .at_position(lost.bytes.start)
}

/// Adds `txn` to `unindexed`, unless `indexed` has an entry that covers it. Both lists are sorted by the offset of the marker.
fn add_if_missing(txn: AbortedTxn, indexed: &[AbortedTxn], unindexed: &mut Vec<AbortedTxn>) {
    let find = |list: &[AbortedTxn]| {
        list.binary_search_by_key(&txn.last_offset, |entry| entry.last_offset)
    };
    let covers = |entry: &AbortedTxn| {
        entry.producer_id == txn.producer_id && entry.first_offset <= txn.first_offset
    };
    if find(indexed).is_ok_and(|at| covers(&indexed[at])) {
        return;
    }
    match find(unindexed) {
        // The checks of two segments can find the same transaction. Keep its earliest offset.
        Ok(at) => unindexed[at].first_offset = unindexed[at].first_offset.min(txn.first_offset),
        // An entry also has the last stable offset at its marker. That is unknown, because the transactions of earlier segments were not
        // followed. 0 is safe: the value only lets a search for aborted transactions stop early, and 0 never does.
        Err(at) => unindexed.insert(
            at,
            AbortedTxn {
                last_stable_offset: Offset::ZERO,
                ..txn
            },
        ),
    }
}
