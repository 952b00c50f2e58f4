//! The key index for the command, which reads logs without a store.

use std::ops::Range;
use std::sync::Arc;

use super::{Direction, Found, KeyIndex, KeyRange, PageSize, TAIL_BYTES, Visible};
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::format::record::Record;
use crate::log::Log;
use crate::log_table::TableRecord;
use crate::types::{Offset, TimestampMs};

const PAGE_BYTES: usize = 1 << 20;

/// Looks up keys in the read-only partitions of one topic. It uses the index files that match them, and memory for the rest.
#[derive(Debug)]
pub struct KeyReader {
    index: KeyIndex,
    /// The timestamps of the records that it does not return.
    expired: Range<i64>,
    /// That of its scans and of its reads of one key.
    direction: Direction,
}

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
        Self {
            index: KeyIndex::new(logs, TAIL_BYTES, batch_bytes_max),
            expired: 0..0,
            direction: Direction::Forward,
        }
    }

    pub(crate) fn hiding(self, expired: Range<i64>) -> Self {
        Self { expired, ..self }
    }

    pub(crate) fn reading(self, direction: Direction) -> Self {
        Self { direction, ..self }
    }

    fn look<T>(&self, look: impl FnOnce(Visible<'_>) -> T) -> T {
        look(Visible {
            is_expired: &|time: TimestampMs| self.expired.contains(&time.0),
            ..Visible::ALL
        })
    }

    /// Whether a store has written index files for a partition. They may be stale.
    pub fn has_files(&self) -> bool {
        let mut partitions = self.index.partitions.iter();
        partitions.any(|one| one.lane.log.key_files().is_present())
    }

    /// The latest record of a key, unless that is a tombstone.
    pub fn get(&self, key: &[u8]) -> Result<Option<TableRecord>> {
        Ok(self.look(|visible| self.index.get(key, visible))?.0)
    }

    /// The latest records of the first 1 to `limit` keys in `range`, or none if it has no key.
    pub fn scan(&self, range: &KeyRange, limit: usize) -> Result<Vec<TableRecord>> {
        Ok(self
            .look(|visible| {
                self.index
                    .scan(range, self.direction, page_of(limit), visible)
            })?
            .records)
    }

    /// The number of keys in `range`.
    pub fn count(&self, range: &KeyRange) -> Result<u64> {
        self.look(|visible| self.index.count(range, visible))
    }

    /// The first 1 to `limit` records of a key from the offset `start` on, or none if it has none.
    pub fn read_key(&self, key: &[u8], start: Offset, limit: usize) -> Result<Vec<TableRecord>> {
        let (page, _) = self.look(|visible| {
            self.index
                .read_key(key, start, self.direction, page_of(limit), visible, false)
        })?;
        Ok(page.records)
    }
}
