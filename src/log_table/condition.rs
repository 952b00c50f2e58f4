//! Appends on the condition that a key is unchanged.
//!
//! The condition is evaluated with no lock of the log held. Under the append lock, only the records that were appended since are
//! searched for the key. Records of other keys therefore neither fail an append nor make it start again.
//!
//! The search under the lock includes the earlier atomic writes that share this one's sync. The append starts again if it finds the
//! key, or if the log's version has changed.

use std::fmt;
use std::sync::Arc;

use super::{SpareCursors, Table};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batches::Batches;
use crate::format::builder::BatchBuilder;
use crate::format::decoder::RecordDecoder;
use crate::format::record::Record;
use crate::log::{AppendContext, AppendOptions, AppendResult, Log, Precondition, Version};
use crate::types::{Offset, ProducerId};

/// An index that can evaluate a [`KeyCondition`].
pub(crate) trait KeyLookup: fmt::Debug + Send + Sync {
    /// Catches up, and returns what it knows of `key` for an append to `log`.
    fn state_of(&self, log: &Arc<Log>, key: &[u8]) -> Result<KeyState>;

    fn cursors(&self) -> &SpareCursors;
}

/// A key at the moment when a log had `version` and ended at `end`.
pub(crate) struct KeyState {
    /// An index may leave out a tombstone.
    pub(crate) latest: Option<LatestRecord>,
    pub(crate) version: Version,
    pub(crate) end: Offset,
    /// A producer whose open transaction has a later record of the key.
    pub(crate) open_writer: Option<ProducerId>,
}

#[derive(Clone, Copy)]
pub(crate) struct LatestRecord {
    pub(crate) partition: i32,
    pub(crate) offset: Offset,
    pub(crate) is_tombstone: bool,
}

/// What the latest record of a key must be.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expected {
    At(Offset),
    /// None, or a tombstone.
    Absent,
    NoRecord,
}

impl From<Option<Offset>> for Expected {
    fn from(offset: Option<Offset>) -> Self {
        offset.map_or(Self::Absent, Self::At)
    }
}

/// The condition that a key has an offset, or is absent.
#[derive(Clone, Debug)]
pub(crate) struct KeyCondition {
    index: Arc<dyn KeyLookup>,
    key: Arc<[u8]>,
    expected: Expected,
}

/// A condition that held when its log ended at `end`.
#[derive(Debug)]
pub(crate) struct Unchanged {
    condition: KeyCondition,
    log: Arc<Log>,
    version: Version,
    end: Offset,
}

impl Precondition for Unchanged {
    fn check(&mut self, end: Offset, pending: &[u8]) -> Result<()> {
        self.log.check_open()?;
        let is_untouched = if self.end < end {
            self.lacks_key_below(end)
        } else {
            Ok(true)
        };
        if self.log.version() != self.version || !is_untouched? || self.is_in(pending)? {
            return Err(Error::new(
                ErrorKind::WouldBlock,
                "the key may have changed",
            ));
        }
        self.end = end;
        Ok(())
    }
}

impl Unchanged {
    fn is_key_of(&self, record: &Record<'_>) -> bool {
        !record.is_control && record.key == Some(&self.condition.key)
    }

    fn is_in(&self, batches: &[u8]) -> Result<bool> {
        let (mut batches, mut decoder) = (Batches::new(batches), RecordDecoder::new());
        while let Some(batch) = batches.next_batch()? {
            decoder.begin(&batch)?;
            while let Some(record) = decoder.next(&batch)? {
                if self.is_key_of(&record) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn lacks_key_below(&self, end: Offset) -> Result<bool> {
        self.condition
            .index
            .cursors()
            .with(&self.log, self.end, |cursor| {
                while cursor.position() < end {
                    let records = cursor.next_records(256)?;
                    if records.is_empty() {
                        break;
                    }
                    if records.iter().any(|record| self.is_key_of(&record)) {
                        return Ok(false);
                    }
                }
                Ok(true)
            })
    }
}

impl Table {
    /// As [`Log::append`], but only if the latest record of `key` is at the offset `expected`, or the key is absent for `None`.
    /// `log` is one of the table's logs, and all writers of the key must use the same one. The records may have any keys.
    ///
    /// Fails with KEY_MISMATCH otherwise, and [`Error::offset`] is then the key's offset if it has one. Fails with
    /// INVALID_TXN_STATE while an open transaction has a later record of the key.
    pub fn append_if(
        &self,
        log: &Arc<Log>,
        key: &[u8],
        expected: Option<Offset>,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        log.check_owned()?;
        let condition = KeyCondition::new(self, key, expected);
        loop {
            let mut evaluated = condition.evaluate(log)?;
            let mut context = AppendContext::new(options);
            context.precondition = Some(&mut evaluated);
            match log.append_records(builder, log.now(), context) {
                Err(e) if e.kind() == ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
        }
    }
}

impl KeyLookup for Table {
    fn state_of(&self, log: &Arc<Log>, key: &[u8]) -> Result<KeyState> {
        let hash = self.hash(key);
        let name = log.partition();
        let (found, state) = self.find(hash, Some(key), |state| {
            let Some(partition) = state.partition(name.partition).filter(|p| Arc::ptr_eq(&p.log, log)) else {
                log.check_open()?;
                let source = &self.0.settings.source;
                let text = format!("the log {name} is not part of this table of {source}; use a table of that log, from the same manager");
                return Err(Error::invalid_argument(text).in_partition(name.partition));
            };
            let latest = state.index().get(hash).iter().find(|entry| entry.partition() == name.partition);
            Ok(KeyState {
                latest: None,
                version: partition.version,
                end: partition.position,
                open_writer: partition.open_writer(hash, latest.map_or(Offset::NONE, |entry| entry.offset)),
            })
        })?;
        let latest = found.map(|found| LatestRecord {
            partition: found.partition(),
            offset: found.offset(),
            is_tombstone: false,
        });
        Ok(KeyState { latest, ..state })
    }

    fn cursors(&self) -> &SpareCursors {
        &self.0.settings.cursors
    }
}

impl KeyCondition {
    pub(crate) fn new(table: &Table, key: &[u8], expected: Option<Offset>) -> Self {
        Self::in_index(Arc::new(table.clone()), key, expected.into())
    }

    pub(crate) fn in_index(index: Arc<dyn KeyLookup>, key: &[u8], expected: Expected) -> Self {
        Self {
            index,
            key: key.into(),
            expected,
        }
    }

    /// Fails as [`Table::append_if`] does, unless the condition holds now. The caller holds no lock of the manager or a log.
    pub(crate) fn evaluate(&self, log: &Arc<Log>) -> Result<Unchanged> {
        let name = log.partition();
        let error = |kind, text: String| Error::new(kind, text).in_partition(name.partition);
        let KeyState {
            latest,
            version,
            end,
            open_writer,
        } = self.index.state_of(log, &self.key)?;
        let present = latest.filter(|latest| !latest.is_tombstone);
        if let Some(other) = present
            .map(|found| found.partition)
            .filter(|&other| other != name.partition)
        {
            let text = format!(
                "the key is stored in partition {other}, not in {name}; append to that partition"
            );
            return Err(error(ErrorKind::InvalidArgument, text));
        }
        let (found, expected) = match self.expected {
            Expected::At(offset) => (latest, Some(offset)),
            Expected::Absent => (present, None),
            Expected::NoRecord => (latest, None),
        };
        let offset = found.map(|found| found.offset);
        if offset != expected {
            let describe = |offset: Option<Offset>| {
                offset.map_or("absent".to_owned(), |at| format!("at offset {at}"))
            };
            let (is, expected) = (describe(offset), describe(expected));
            let text = format!(
                "the key is {is} in {name}, but was expected to be {expected}; get it again and retry"
            );
            return Err(offset
                .into_iter()
                .fold(error(ErrorKind::KeyMismatch, text), Error::at_offset));
        }
        if let Some(producer) = open_writer {
            let text = format!(
                "the open transaction of producer {producer} has changed the key in {name}; retry once it has ended"
            );
            return Err(error(ErrorKind::InvalidTxnState, text));
        }
        Ok(Unchanged {
            condition: self.clone(),
            log: Arc::clone(log),
            version,
            end,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::builder::BatchOptions;

    #[test]
    fn only_a_later_record_of_the_key_or_a_removal_voids_a_check() {
        let dir = tempfile::tempdir().unwrap();
        let manager = crate::Manager::open_dir(dir.path()).unwrap();
        let log = manager
            .get_or_create_log(
                &crate::TopicPartition::new("t", 0),
                &crate::CreateOptions::default(),
            )
            .unwrap();
        let table = log.table(&crate::TableOptions::default()).unwrap();
        let append = |key: &[u8]| log.append_one(Some(key), Some(b"v")).unwrap();
        let evaluate = |expected| {
            KeyCondition::new(&table, b"a", expected)
                .evaluate(&log)
                .unwrap()
        };
        let mut absent = evaluate(None);
        for key in [b"a", b"b"] {
            let mut pending = BatchBuilder::new();
            pending
                .push(log.now(), Some(key), None, std::iter::empty())
                .unwrap();
            let options = BatchOptions {
                codec: crate::Codec::Lz4,
                ..BatchOptions::default()
            };
            assert_eq!(
                absent
                    .check(append(b"b").next(), pending.finish(&options).unwrap())
                    .is_err(),
                key == b"a"
            );
        }
        let offset = append(b"a");
        assert!(absent.check(offset.next(), &[]).is_err());
        let mut present = evaluate(Some(offset));
        manager.truncate_to(&log, offset).unwrap();
        assert!(present.check(append(b"b").next(), &[]).is_err());
    }
}
