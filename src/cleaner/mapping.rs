//! Adds the keys of batches to the offset map, in the first phase of a [pass](super::pass).

use super::offset_map::{KeyHash, OffsetMap};
use super::pass::CHUNK_RECORDS;
use super::stats::Stats;
use super::superseded::Superseded;
use super::transactions::CleanedTransactions;
use crate::error::Result;
use crate::format::batch::Batch;
use crate::format::decoder::RecordDecoder;
use crate::types::Offset;

/// The state of the mapping phase.
pub(super) struct Mapping {
    pub(super) transactions: CleanedTransactions,
    pub(super) decoder: RecordDecoder,
    /// Up to [`CHUNK_RECORDS`] records of the current batch: the offset of each, and the hash of its key if it is to be mapped.
    pub(super) keys: Vec<(Offset, Option<KeyHash>)>,
    /// The bitmap of the offsets for which a later record with the same key was found.
    pub(super) superseded: Superseded,
    /// Whether a transactional batch was seen.
    pub(super) has_txns: bool,
}

/// Whether the offset map has space for another key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MapSpace {
    Available,
    Full,
}

impl Mapping {
    /// Adds the keys of a batch to the offset map. Skips control batches, aborted batches and records below `start`.
    pub(super) fn add_batch(
        &mut self,
        batch: &Batch<'_>,
        start: Offset,
        map: &mut OffsetMap,
        stats: &mut Stats,
    ) -> Result<MapSpace> {
        let header = batch.header();
        self.has_txns |= header.attributes.is_transactional();
        if header.attributes.is_control() {
            self.transactions.on_control(batch)?;
            stats.mapped_records += 1;
            return Ok(MapSpace::Available);
        }
        let is_aborted = self.transactions.on_data(header);
        if is_aborted {
            stats.mapped_records += u64::try_from(header.record_count).unwrap_or(0);
            return Ok(MapSpace::Available);
        }
        self.decoder.begin(batch)?;
        // Each iteration decodes a chunk of records into `keys`, and then maps them. The cache misses of a chunk can thus overlap.
        loop {
            self.keys.clear();
            // The fast path takes the keys from the stored bytes, so the batch must not be compressed. It may stop early.
            if !self.decoder.is_inflating() {
                self.decoder
                    .next_on_fast_path(batch, CHUNK_RECORDS, |parts| {
                        let hash = match parts.key.of(batch.bytes()) {
                            Some(key) if parts.offset >= start => Some(map.hash(key)),
                            _ => None,
                        };
                        self.keys.push((parts.offset, hash));
                    });
            }
            while self.keys.len() < CHUNK_RECORDS
                && let Some(record) = self.decoder.next(batch)?
            {
                let hash = match record.key {
                    Some(key) if record.offset >= start => Some(map.hash(key)),
                    _ => None,
                };
                self.keys.push((record.offset, hash));
            }
            if self.keys.is_empty() {
                return Ok(MapSpace::Available);
            }
            map.warm(self.keys.iter().filter_map(|(_, hash)| *hash));
            for &(offset, hash) in &self.keys {
                if let Some(hash) = hash {
                    if map.is_full() {
                        return Ok(MapSpace::Full);
                    }
                    // This record supersedes the one to which its key was mapped before.
                    let previous = map.replace(hash, offset)?;
                    self.superseded.note(offset, previous);
                }
                stats.mapped_records += 1;
            }
        }
    }
}
