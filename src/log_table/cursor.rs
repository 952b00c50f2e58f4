//! Iteration over the current records of a table.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::index::Entry;
use super::{Table, TableRecord};
use crate::error::{Error, ErrorKind, Result};
use crate::log::{Cursor, Log, Version};
use crate::types::Offset;

/// The most offsets that are read and skipped on the way to the next record. A seek would decode its batch again.
const SKIPPED_OFFSETS_MAX: i64 = 256;

/// Returns one record for each key that a table had when [`Table::cursor`] was called, as a rule in the order of partitions and
/// offsets. For a key that changes meanwhile it returns the old record or a newer one, or none if the key was deleted.
pub struct TableCursor {
    table: Table,
    /// The next one last. The entry of a key that is in several partitions has no offset.
    entries: Vec<Entry>,
    /// The logs by partition, with the truncation counter for which the offsets are valid.
    logs: BTreeMap<i32, (Arc<Log>, u64)>,
    /// With the version of the log that it has read ahead in.
    reader: Option<(Box<Cursor>, Version)>,
}

impl Table {
    /// Opens a cursor over the current records. It takes 24 bytes per key, outside the table's memory limit.
    pub fn cursor(&self) -> Result<TableCursor> {
        let state = self.current()?;
        let (mut entries, len) = (Vec::new(), state.index().len() - state.index().tombstones());
        entries.try_reserve_exact(len).map_err(|_| {
            Error::new(
                ErrorKind::NoMemory,
                format!("no memory to iterate over {len} keys"),
            )
        })?;
        entries.extend(state.index().keys().filter_map(|of_key| {
            let mut entry = *of_key.iter().find(|entry| !entry.is_tombstone())?;
            if of_key.len() > 1 {
                entry.offset = Offset::NONE;
            }
            Some(entry)
        }));
        let partitions = state.partitions().iter();
        let logs = partitions
            .map(|p| {
                (
                    p.log.partition().partition,
                    (Arc::clone(&p.log), p.version.truncations),
                )
            })
            .collect();
        drop(state);
        entries.sort_unstable_by_key(|entry| Reverse((entry.partition(), entry.offset)));
        Ok(TableCursor {
            table: self.clone(),
            entries,
            logs,
            reader: None,
        })
    }
}

impl TableCursor {
    /// Returns the next record, or `None` after the last one. After a failure the next call tries the same key again, unless
    /// the failure was corruption.
    pub fn next_record(&mut self) -> Result<Option<TableRecord>> {
        while let Some(entry) = self.entries.pop() {
            if let Some(record) = self.read_in_order(entry) {
                return Ok(Some(record));
            }
            match self.table.find(entry.hash(), None, |_| Ok(())) {
                Ok((None, ())) => {}
                Ok((record, ())) => return Ok(record),
                Err(error) => {
                    self.entries
                        .extend((!error.is_corrupt_data()).then_some(entry));
                    return Err(error);
                }
            }
        }
        Ok(None)
    }

    /// Reads on to the record of `entry`. Returns `None` if that fails in any way, which a lookup then resolves or reports.
    fn read_in_order(&mut self, entry: Entry) -> Option<TableRecord> {
        let (log, truncations) = self.logs.get(&entry.partition())?;
        let version = log.version();
        if version.truncations != *truncations
            || entry.offset < version.start
            || log.check_open().is_err()
        {
            return None;
        }
        let is_near = |cursor: &Cursor| {
            Arc::ptr_eq(cursor.log(), log)
                && (0..=SKIPPED_OFFSETS_MAX).contains(&(entry.offset - cursor.position()))
        };
        let cursor =
            match self.reader.take() {
                Some((cursor, read_in)) if read_in == version && is_near(&cursor) => cursor,
                other => self.table.0.settings.cursors.at(
                    other.map(|(cursor, _)| cursor),
                    log,
                    entry.offset,
                ),
            };
        let (cursor, _) = self.reader.insert((cursor, version));
        while cursor.next_records(1).ok()?.get(0)?.offset < entry.offset {}
        TableRecord::last_of(cursor).filter(|found| {
            found.offset() == entry.offset
                && log.version() == version
                && self.table.hash(found.key()) == entry.hash()
        })
    }
}
