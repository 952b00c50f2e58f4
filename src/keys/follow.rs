//! Turns the records of a log into entries. It resolves transactions itself, so that an open one hides no other record.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::Result;
use crate::format::control;
use crate::format::crc::crc32c;
use crate::format::key_index::{Locator, Stored, offset_of, put_offset, put_stem, stem_of};
use crate::format::partitioner::partition_for_key;
use crate::format::record::Record;
use crate::log::{Cursor, Log};
use crate::types::{Offset, ProducerId};

const RECORDS_AT_ONCE: usize = 256;

/// A log as one of the partitions of its topic.
#[derive(Clone)]
pub(super) struct Lane {
    pub(super) log: Arc<Log>,
    /// The number of the topic's logs, and the index of this one.
    pub(super) count: u32,
    pub(super) index: usize,
}

/// The index of the log that Kafka's partitioner chooses among `count`.
pub(crate) fn lane_of(key: &[u8], count: usize) -> usize {
    match i32::try_from(count) {
        Ok(count @ 2..) => {
            partition_for_key(key, count).map_or(0, |lane| lane.unsigned_abs() as usize)
        }
        _ => 0,
    }
}

/// A place between two batches at which no transaction is open. Only there can a run end.
#[derive(Clone, Copy)]
pub(super) struct Boundary {
    pub(super) offset: Offset,
    /// The number of entries before it.
    pub(super) entries: usize,
}

pub(super) struct Follower {
    /// The next offset to read.
    pub(super) position: Offset,
    /// The last one that it has passed.
    pub(super) boundary: Option<Boundary>,
    /// Whether it has read a key that the partitioner puts into another lane.
    pub(super) has_foreign_keys: bool,
    /// The entries of each open transaction.
    open: BTreeMap<ProducerId, Vec<(Vec<u8>, Locator)>>,
    /// The offset after the batch of the last record.
    batch_end: Option<Offset>,
    entries: usize,
}

impl Follower {
    pub(super) fn new(position: Offset) -> Self {
        Self {
            position,
            boundary: None,
            has_foreign_keys: false,
            open: BTreeMap::new(),
            batch_end: None,
            entries: 0,
        }
    }

    /// The offset and the producer of the last record with this stem in an open transaction.
    pub(super) fn last_open_write(&self, stem: &[u8]) -> Option<(Offset, ProducerId)> {
        let writes = self.open.iter().filter_map(|(producer, entries)| {
            let (sort_key, _) = entries.iter().rfind(|entry| stem_of(&entry.0) == stem)?;
            Some((offset_of(sort_key), *producer))
        });
        writes.max()
    }

    /// Reads some records below `end` from a cursor at its position, and passes the entries of the committed ones to `put`.
    /// Returns whether more remain. After a failure it resumes at the same record, with a new cursor.
    pub(super) fn step(
        &mut self,
        lane: &Lane,
        cursor: &mut Cursor,
        end: Offset,
        mut put: impl FnMut(&[u8], Locator),
    ) -> Result<bool> {
        cursor.next_records(RECORDS_AT_ONCE)?;
        let records = cursor.given_last();
        let mut sort_key = Vec::new();
        for (at, record) in records.iter().enumerate() {
            let Some(batch) = records.batch_of(at).filter(|_| record.offset < end) else {
                break;
            };
            self.note_boundary(record.offset);
            self.batch_end = Some(batch.last_offset.saturating_next());
            let producer = Some(batch.producer_id).filter(|_| batch.has_producer_id());
            if record.is_control {
                for (sort_key, locator) in self.end_transaction(lane, producer, &record)? {
                    self.entries += 1;
                    put(&sort_key, locator);
                }
            } else if let Some(key) = record.key {
                self.has_foreign_keys |= lane_of(key, lane.count as usize) != lane.index;
                sort_key.clear();
                put_stem(&mut sort_key, key);
                put_offset(&mut sort_key, record.offset);
                let stored = batch.is_v2().then(|| stored(cursor, &record));
                let locator = Locator {
                    timestamp: record.timestamp,
                    is_tombstone: record.value.is_none(),
                    stored: stored.flatten().unwrap_or_default(),
                };
                if let Some(producer) = producer.filter(|_| record.is_transactional) {
                    let entries = self.open.entry(producer).or_default();
                    entries.push((sort_key.clone(), locator));
                } else {
                    self.entries += 1;
                    put(&sort_key, locator);
                }
            }
            self.position = record.offset.saturating_next();
        }
        self.position = self.position.max(cursor.position().min(end));
        self.note_boundary(self.position);
        Ok(!records.is_empty() && self.position < end)
    }

    /// All records below `next` were read.
    fn note_boundary(&mut self, next: Offset) {
        if let Some(offset) = self.batch_end.filter(|end| *end <= next)
            && self.open.is_empty()
        {
            self.boundary = Some(Boundary {
                offset,
                entries: self.entries,
            });
        }
    }

    /// Returns the entries that a control record commits.
    fn end_transaction(
        &mut self,
        lane: &Lane,
        producer: Option<ProducerId>,
        marker: &Record<'_>,
    ) -> Result<Vec<(Vec<u8>, Locator)>> {
        let Some(producer) = producer else {
            return Ok(Vec::new());
        };
        let partition = lane.log.partition().partition;
        let key = control::parse_key(marker.key)
            .map_err(|e| e.in_partition(partition).at_offset(marker.offset))?;
        let ends = matches!(key.control_type, control::COMMIT | control::ABORT);
        let entries = ends.then(|| self.open.remove(&producer)).flatten();
        Ok(entries
            .filter(|_| key.control_type == control::COMMIT)
            .unwrap_or_default())
    }
}

/// Where a record of magic 2 is in its segment, unless it is compressed.
fn stored(cursor: &Cursor, record: &Record<'_>) -> Option<Stored> {
    let (position, rest) = cursor.stored_from(record.key?)?;
    let bytes = record.bytes_from_key_on(rest)?;
    Some(Stored {
        position: position.try_into().ok()?,
        len: bytes.len().try_into().ok()?,
        checksum: crc32c(bytes),
    })
}
