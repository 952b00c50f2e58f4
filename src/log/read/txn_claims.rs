//! Compares the entries of the transaction indexes with the markers in the log, for `txn_audit.rs`.
//!
//! An entry *claims* that the next marker of its producer after its first offset is an abort at its last offset. A false claim would hide
//! committed records from readers, and let compaction remove them.

use crate::format::batch::{Batch, BatchHeader};
use crate::format::control::{self, ControlBatch};
use crate::format::decoder::RecordDecoder;
use crate::format::txn_index::AbortedTxn;
use crate::types::Offset;

/// The claims that a scan has yet to decide.
#[derive(Default)]
pub(super) struct Claims {
    /// Those that the scan has not reached, sorted so that the next one is last.
    upcoming: Vec<AbortedTxn>,
    /// Those that it has reached.
    open: Vec<AbortedTxn>,
    decoder: Option<RecordDecoder>,
}

/// The lowest offset that an entry names. A corrupt one may end before it starts.
fn lowest_offset(entry: &AbortedTxn) -> Offset {
    entry.first_offset.min(entry.last_offset)
}

impl Claims {
    pub(super) fn new(mut entries: Vec<AbortedTxn>) -> Self {
        entries.sort_by_key(|entry| std::cmp::Reverse(lowest_offset(entry)));
        Self {
            upcoming: entries,
            ..Self::default()
        }
    }

    /// Advances to the next batch of the scan, and adds the entries that it contradicts to `disproved`. `marker` is the batch if it may
    /// be a marker, and `first_open` is the start of the oldest transaction that is open after it.
    pub(super) fn check(
        &mut self,
        header: &BatchHeader,
        marker: Option<&Batch<'_>>,
        first_open: Option<Offset>,
        disproved: &mut Vec<AbortedTxn>,
    ) {
        let offset = header.last_offset;
        while let Some(entry) = self.upcoming.pop_if(|entry| lowest_offset(entry) <= offset) {
            self.open.push(entry);
        }
        if self.open.is_empty() {
            return;
        }
        let is_abort = marker.and_then(|marker| self.is_abort(marker));
        self.open.retain(|entry| {
            let ends_producers_txn = is_abort.is_some() && entry.producer_id == header.producer_id;
            let is_undecided = !ends_producers_txn && offset < entry.last_offset;
            if is_undecided {
                return true;
            }
            // This batch must be the abort that the entry names. Also, the entry's last stable offset must not be beyond an open
            // transaction, or the search for that one's abort would end too early.
            let is_confirmed = ends_producers_txn
                && is_abort == Some(true)
                && entry.first_offset < offset
                && entry.last_offset == offset
                && first_open.is_none_or(|open| !entry.completes(open.saturating_next()));
            if !is_confirmed {
                disproved.push(*entry);
            }
            false
        });
    }

    /// Returns whether the marker `batch` is an abort and not a commit, or `None` if it ends no transaction.
    fn is_abort(&mut self, batch: &Batch<'_>) -> Option<bool> {
        let decoder = self.decoder.get_or_insert_with(control::marker_decoder);
        match control::read_control_batch(batch, decoder) {
            Ok(ControlBatch::EndTxn(marker, _)) => Some(!marker.commit),
            _ => None,
        }
    }
}
