//! The key index for the command, which reads logs without a store.

use std::sync::Arc;

use super::{Found, KeyIndex, KeyRange, PageSize, TAIL_BYTES, Visible};
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::format::record::Record;
use crate::log::Log;
use crate::log_table::TableRecord;
use crate::types::Offset;

const PAGE_BYTES: usize = 1 << 20;

/// Looks up keys in the read-only partitions of one topic. It uses the index files that match them, and memory for the rest.
#[derive(Debug)]
pub struct KeyReader(KeyIndex);

impl Found for TableRecord {
    const NEEDS_BATCH: bool = true;

    fn copy_of(partition: i32, record: &Record<'_>, batch: Option<&BatchHeader>) -> Option<Self> {
        Some(Self::new(partition, record, *batch?))
    }

    fn bytes(&self) -> usize {
        self.record().payload_bytes()
    }
}

fn page_of(records: usize) -> PageSize {
    PageSize {
        records,
        bytes: PAGE_BYTES,
    }
}

impl KeyReader {
    /// Takes at least one log, in the order of their partitions. `batch_bytes_max` is that of [`crate::CursorOptions`].
    pub fn new(logs: &[Arc<Log>], batch_bytes_max: usize) -> Self {
        Self(KeyIndex::new(logs, TAIL_BYTES, batch_bytes_max))
    }

    /// Whether a store has written index files for a partition. They may be stale.
    pub fn has_files(&self) -> bool {
        let mut partitions = self.0.partitions.iter();
        partitions.any(|one| one.lane.log.key_files().is_present())
    }

    /// The latest record of a key, unless that is a tombstone.
    pub fn get(&self, key: &[u8]) -> Result<Option<TableRecord>> {
        Ok(self.0.get(key, Visible::ALL)?.0)
    }

    /// The latest records of the first 1 to `limit` keys in `range`, or none if it has no key.
    pub fn scan(&self, range: &KeyRange, limit: usize) -> Result<Vec<TableRecord>> {
        Ok(self.0.scan(range, page_of(limit), Visible::ALL)?.records)
    }

    /// The number of keys in `range`.
    pub fn count(&self, range: &KeyRange) -> Result<u64> {
        self.0.count(range, Visible::ALL)
    }

    /// The first 1 to `limit` records of a key from the offset `start` on, or none if it has none.
    pub fn read_key(&self, key: &[u8], start: Offset, limit: usize) -> Result<Vec<TableRecord>> {
        let (page, _) = self
            .0
            .read_key(key, start, page_of(limit), Visible::ALL, false)?;
        Ok(page.records)
    }
}
