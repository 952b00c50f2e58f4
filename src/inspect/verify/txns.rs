//! Transactions of a log as its batches tell them, and the transaction index of each segment beside it.

use super::Report;
use super::index::Entries;
use super::words::{ABORTED, STARTUP};
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader};
use crate::format::txn_index::{self, AbortedTxn};
use crate::log::TxnReplay;
use crate::types::Offset;

/// Beyond so many open transactions none is followed any more: a hostile log opens one a batch.
const OPEN_MAX: usize = 50_000;
/// Further entries that point ahead are accepted unchecked, which bounds the work per batch.
const AHEAD_MAX: usize = 256;

/// The open transactions while a log is walked.
pub(super) struct Transactions {
    replay: TxnReplay,
    /// Transactions may have started unseen below this offset.
    pub(super) known_from: Offset,
}

impl Transactions {
    pub(super) fn new(known_from: Offset) -> Self {
        Self {
            replay: TxnReplay::default(),
            known_from,
        }
    }

    /// Ends a transaction without checking its index entry.
    pub(super) fn pass_marker(&mut self, batch: &Batch<'_>) {
        self.replay.batch(batch.header(), Some(batch));
    }

    /// Skips a batch below the log start offset, because a load may have forgotten its transaction.
    pub(super) fn data(&mut self, header: &BatchHeader) {
        if header.last_offset < self.known_from {
            return;
        }
        if self.replay.producers() >= OPEN_MAX {
            *self = Self::new(header.base_offset);
        }
        self.replay.batch(header, None);
    }
}

/// The transaction index of a segment, walked beside it.
pub(super) struct TxnCheck {
    entries: Option<Entries>,
    path: std::path::PathBuf,
    base: Offset,
    next: Option<(u64, AbortedTxn)>,
    /// Where the marker of the entry before lies.
    last: Option<Offset>,
    /// Whether compaction may have taken markers.
    is_compacted: bool,
    /// Compaction may have removed a transaction's first batches below this offset, also in an earlier segment.
    cleaned_upto: Offset,
    /// Entries whose last stable offset is beyond their marker. A follower writes one if another producer starts a
    /// transaction at that offset in the same append.
    ahead: Vec<(u64, AbortedTxn)>,
}

impl TxnCheck {
    pub(super) fn new(
        entries: Option<Entries>,
        path: std::path::PathBuf,
        base: Offset,
        cleaned_upto: Offset,
    ) -> Self {
        Self {
            entries,
            path,
            base,
            next: None,
            last: None,
            is_compacted: base < cleaned_upto,
            cleaned_upto,
            ahead: Vec::new(),
        }
    }

    /// Checks the entries that point ahead against a batch of transactional data.
    pub(super) fn data(&mut self, header: &BatchHeader, report: &mut Report) {
        let of_others = |(_, txn): &mut (u64, AbortedTxn)| txn.producer_id != header.producer_id;
        for (position, txn) in self.ahead.extract_if(.., of_others) {
            if txn.last_stable_offset != header.base_offset {
                report.damage(&self.path, Some(position), wrong_stable(&txn), ABORTED);
            }
        }
    }

    pub(super) fn step(&mut self, report: &mut Report) -> Result<()> {
        self.next = None;
        while let Some(entries) = &mut self.entries {
            let Some((position, bytes)) = entries.next()? else {
                return Ok(());
            };
            let txn = match txn_index::parse(bytes) {
                Ok(parsed) => parsed.first().copied(),
                Err(e) => {
                    report.damage(&self.path, Some(position), e.to_string(), STARTUP);
                    self.entries = None;
                    return Ok(());
                }
            };
            let Some(txn) = txn else {
                return Ok(());
            };
            if let Some(before) = self.last.filter(|before| *before >= txn.last_offset) {
                // As whoever loads it: what is behind counts no more, be it gigabytes of zeros.
                let what = format!(
                    "a transaction aborted at {} follows one aborted at {before}: the offsets must increase",
                    txn.last_offset
                );
                report.damage(&self.path, Some(position), what, ABORTED);
                self.entries = None;
                return Ok(());
            }
            self.last = Some(txn.last_offset);
            if txn.last_offset >= self.base && txn.first_offset <= txn.last_offset {
                self.next = Some((position, txn));
                return Ok(());
            }
            let what = format!(
                "an aborted transaction {}..{} in the segment at {}",
                txn.first_offset, txn.last_offset, self.base
            );
            report.damage(&self.path, Some(position), what, ABORTED);
        }
        Ok(())
    }

    /// A marker in the log.
    pub(super) fn marker(
        &mut self,
        batch: &Batch<'_>,
        is_abort: bool,
        txns: &mut Transactions,
        report: &mut Report,
    ) -> Result<()> {
        let header = batch.header();
        let first = txns
            .replay
            .batch(header, Some(batch))
            .map(|txn| txn.first_offset);
        let at = header.last_offset;
        self.pass_below(at, report)?;
        let entry = self.next.filter(|(_, txn)| txn.last_offset == at);
        match (entry, is_abort) {
            (None, false) => {}
            (Some((position, txn)), false) => {
                let what = format!("producer {} did not abort at {at}", txn.producer_id);
                report.damage(&self.path, Some(position), what, ABORTED);
                self.step(report)?;
            }
            (None, true) => {
                if let Some(first) = first
                    && self.entries.is_some() | self.next.is_none()
                {
                    let what = format!(
                        "the transaction {first}..{at} that producer {} aborted is missing",
                        header.producer_id
                    );
                    report.damage(&self.path, None, what, ABORTED);
                }
            }
            (Some((position, txn)), true) => {
                let stable = txns.replay.first_open().unwrap_or(at.saturating_next());
                let known_from = txns.known_from.max(self.cleaned_upto);
                let is_first_wrong = first.is_some_and(|first| {
                    let may_be_unseen =
                        self.is_compacted || (Offset::ZERO..known_from).contains(&txn.first_offset);
                    first != txn.first_offset && !(may_be_unseen && txn.first_offset < first)
                });
                let is_stable_known = known_from == Offset::ZERO;
                let is_ahead = is_stable_known && stable > at && txn.last_stable_offset > stable;
                if is_ahead && self.ahead.len() < AHEAD_MAX {
                    self.ahead.push((position, txn));
                }
                let is_wrong = txn.producer_id != header.producer_id
                    || is_first_wrong
                    || txn.last_stable_offset.0 < 0
                    || (is_stable_known && !is_ahead && txn.last_stable_offset != stable);
                if is_wrong {
                    let what = format!(
                        "the entry says producer {} {}..{} stable {}, the log producer {} {}..{at} stable {stable}",
                        txn.producer_id,
                        txn.first_offset,
                        txn.last_offset,
                        txn.last_stable_offset,
                        header.producer_id,
                        first.map_or_else(|| "?".to_owned(), |f| f.to_string()),
                    );
                    report.damage(&self.path, Some(position), what, ABORTED);
                }
                self.step(report)?;
            }
        }
        Ok(())
    }

    /// Passes the entries of a corrupt range that ends before `offset`.
    pub(super) fn skip_to(&mut self, offset: Offset, report: &mut Report) -> Result<()> {
        self.ahead.clear();
        while self.next.is_some_and(|(_, txn)| txn.last_offset < offset) {
            self.step(report)?;
        }
        Ok(())
    }

    /// Tells of entries that no marker below `at` stands for.
    fn pass_below(&mut self, at: Offset, report: &mut Report) -> Result<()> {
        while let Some((position, txn)) = self.next.filter(|(_, txn)| txn.last_offset < at) {
            if !self.is_compacted {
                let what = format!("no transaction was aborted at {}", txn.last_offset);
                report.damage(&self.path, Some(position), what, ABORTED);
            }
            self.step(report)?;
        }
        Ok(())
    }

    pub(super) fn end(&mut self, is_whole: bool, next: Offset, report: &mut Report) -> Result<()> {
        if !is_whole {
            return Ok(());
        }
        for (position, txn) in self.ahead.drain(..) {
            report.damage(&self.path, Some(position), wrong_stable(&txn), ABORTED);
        }
        self.pass_below(next, report)?;
        while let Some((position, txn)) = self.next {
            let what = format!(
                "a transaction aborted at {}, beyond the end of the segment",
                txn.last_offset
            );
            report.damage(&self.path, Some(position), what, ABORTED);
            self.step(report)?;
        }
        Ok(())
    }
}

fn wrong_stable(txn: &AbortedTxn) -> String {
    format!(
        "the transaction aborted at {} has the last stable offset {}, expected {} or the start of the next transaction",
        txn.last_offset,
        txn.last_stable_offset,
        txn.last_offset.saturating_next()
    )
}

/// Opens a transaction index.
pub(super) fn open(
    fs: &dyn crate::io::FileSystem,
    path: &std::path::Path,
    report: &mut Report,
) -> Result<Option<Entries>> {
    Entries::open(fs, path, txn_index::ENTRY_BYTES, report)
}
