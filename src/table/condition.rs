//! Appends on the condition that a key is unchanged.
//!
//! The condition is evaluated with no lock of the log held. Under the append lock, only the records that were appended since are
//! searched for the key. Records of other keys therefore neither fail an append nor make it start again.

use std::sync::Arc;

use super::{Table, TableRecord};
use crate::error::{Error, ErrorKind, Result};
use crate::format::builder::BatchBuilder;
use crate::log::{AppendOptions, AppendResult, Log, Version};
use crate::types::Offset;

/// The result of a condition that held when its log ended at `end`.
pub(crate) struct Unchanged<'a> {
    table: &'a Table,
    log: &'a Arc<Log>,
    key: &'a [u8],
    version: Version,
    end: Offset,
}

impl Unchanged<'_> {
    /// Returns whether the condition still holds now that the log ends at `end`. If not, it must be evaluated again. Takes no
    /// lock, so the caller may hold the append lock.
    pub(crate) fn holds_at(&mut self, end: Offset) -> Result<bool> {
        let is_untouched = if self.end < end {
            self.lacks_key_below(end)
        } else {
            Ok(true)
        };
        if self.log.version() != self.version || !is_untouched? {
            return Ok(false);
        }
        self.end = end;
        Ok(true)
    }

    fn lacks_key_below(&self, end: Offset) -> Result<bool> {
        self.table.with_cursor(self.log, self.end, |cursor| {
            while cursor.position() < end {
                let records = cursor.next_records(256)?;
                if records.is_empty() {
                    break;
                }
                if records
                    .iter()
                    .any(|record| !record.is_control && record.key == Some(self.key))
                {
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
        loop {
            let mut unchanged = self.check_key(log, key, expected)?;
            if let Some(done) =
                log.append_if(builder, options, &mut |end| unchanged.holds_at(end))?
            {
                return Ok(done);
            }
        }
    }

    /// Evaluates the condition of [`Self::append_if`]. The caller holds no lock of the manager or the log.
    pub(crate) fn check_key<'a>(
        &'a self,
        log: &'a Arc<Log>,
        key: &'a [u8],
        expected: Option<Offset>,
    ) -> Result<Unchanged<'a>> {
        let (hash, name) = (self.hash(key), log.partition());
        let error = |kind, text: String| Error::new(kind, text).in_partition(name.partition);
        let (found, (version, end, open_writer)) = self.find(hash, Some(key), |state| {
            let Some(partition) = state.partition(name.partition).filter(|p| Arc::ptr_eq(&p.log, log)) else {
                log.check_open()?;
                let source = &self.0.settings.source;
                let text = format!("the log {name} is not part of this table of {source}; use a table of that log, from the same manager");
                return Err(error(ErrorKind::InvalidArgument, text));
            };
            let latest = state.index().get(hash).iter().find(|entry| entry.partition() == name.partition);
            let open_writer = partition.open_writer(hash, latest.map_or(Offset::NONE, |entry| entry.offset));
            Ok((partition.version, partition.position, open_writer))
        })?;
        let offset = found.as_ref().map(TableRecord::offset);
        if let Some(other) = found
            .map(|found| found.partition())
            .filter(|&other| other != name.partition)
        {
            let text = format!(
                "the key is stored in partition {other}, not in {name}; append to that partition"
            );
            return Err(error(ErrorKind::InvalidArgument, text));
        }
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
            table: self,
            log,
            key,
            version,
            end,
        })
    }
}

#[cfg(test)]
mod tests {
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
        let mut absent = table.check_key(&log, b"a", None).unwrap();
        assert!(absent.holds_at(append(b"b").next()).unwrap());
        let offset = append(b"a");
        assert!(!absent.holds_at(offset.next()).unwrap());
        let mut present = table.check_key(&log, b"a", Some(offset)).unwrap();
        manager.truncate_to(&log, offset).unwrap();
        assert!(!present.holds_at(append(b"b").next()).unwrap());
    }
}
