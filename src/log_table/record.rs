//! The records that a table returns.

use crate::format::batch::BatchHeader;
use crate::format::record::{OwnedRecord, Record};
use crate::log::Cursor;
use crate::types::Offset;

/// A copy of the latest record of a key.
#[derive(Clone, Debug)]
pub struct TableRecord {
    partition: i32,
    record: OwnedRecord,
    batch: BatchHeader,
}

impl TableRecord {
    /// Copies the record that `cursor` has just returned.
    pub(super) fn last_of(cursor: &Cursor) -> Option<Self> {
        let records = cursor.given_last();
        let partition = cursor.log().partition().partition;
        Some(Self::new(
            partition,
            &records.get(0)?,
            *records.batch_of(0)?,
        ))
    }

    pub(crate) fn new(partition: i32, record: &Record<'_>, batch: BatchHeader) -> Self {
        Self {
            partition,
            record: OwnedRecord::new(record),
            batch,
        }
    }

    /// The partition that holds it.
    #[must_use]
    pub fn partition(&self) -> i32 {
        self.partition
    }

    /// Its offset, which [`super::Table::append_if`] takes as the expected one.
    #[must_use]
    pub fn offset(&self) -> Offset {
        self.record().offset
    }

    /// Its key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.record().key.unwrap_or_default()
    }

    /// Its value.
    #[must_use]
    pub fn value(&self) -> &[u8] {
        self.record().value.unwrap_or_default()
    }

    /// The whole record, with its timestamp and headers.
    #[must_use]
    pub fn record(&self) -> Record<'_> {
        self.record.get()
    }

    /// The header of its batch.
    #[must_use]
    #[doc(hidden)]
    pub fn batch(&self) -> &BatchHeader {
        &self.batch
    }
}
