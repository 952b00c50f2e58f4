//! The records of one call of a cursor, as positions in its buffers.

use crate::format::batch::BatchHeader;
use crate::format::record::{BatchFacts, Record, RecordParts};

/// A decoded record, and the index of its batch in `batch_infos`.
#[derive(Clone, Copy)]
pub(super) struct DecodedRecord {
    pub(super) parts: RecordParts,
    pub(super) batch_index: u32,
}

/// What the records of one batch share.
#[derive(Clone, Copy)]
pub(super) struct BatchInfo {
    pub(super) header: BatchHeader,
    /// The values from the header that are needed to build each [`Record`].
    pub(super) facts: BatchFacts,
    /// The position of the batch in the buffer; `None` if its records were decompressed.
    pub(super) batch_start: Option<usize>,
}

/// The records of one call of a cursor. They borrow its buffers, so they are valid until its next call.
#[derive(Clone, Copy)]
pub struct RecordSlice<'c> {
    pub(super) decoded: &'c [DecodedRecord],
    pub(super) batch_infos: &'c [BatchInfo],
    pub(super) buffer: &'c [u8],
    /// The decompressed records.
    pub(super) inflated: &'c [u8],
}

impl<'c> RecordSlice<'c> {
    /// Returns the number of records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.decoded.len()
    }

    /// Whether there are no records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.decoded.is_empty()
    }

    /// Returns the record at `index`, or `None` if that is out of range.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<Record<'c>> {
        self.decoded.get(index).map(|decoded| self.record(decoded))
    }

    /// Returns the records at these indexes.
    #[inline]
    pub(crate) fn part(self, indexes: std::ops::Range<usize>) -> Self {
        let decoded = self.decoded.get(indexes).unwrap_or_default();
        Self { decoded, ..self }
    }

    /// Iterates over the records in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Record<'c>> + use<'c> {
        let slice = *self;
        // The records of a batch are adjacent, so the batch is looked up only when it changes.
        let mut last_batch = None;
        self.decoded.iter().map(move |decoded| {
            let (source, facts) = match last_batch {
                Some((index, source, facts)) if index == decoded.batch_index => (source, facts),
                _ => {
                    let info = slice.batch_info(decoded);
                    let source = slice.source(info);
                    last_batch = Some((decoded.batch_index, source, &info.facts));
                    (source, &info.facts)
                }
            };
            decoded.parts.of(source, facts)
        })
    }

    /// Iterates over the records batch by batch, so that a loop over one batch computes only once what its records share.
    pub(crate) fn batches(&self) -> impl Iterator<Item = BatchSlice<'c>> + use<'c> {
        let slice = *self;
        let batches = self
            .decoded
            .chunk_by(|one, next| one.batch_index == next.batch_index);
        batches.map(move |decoded| {
            let info = slice.batch_info(&decoded[0]);
            BatchSlice {
                header: &info.header,
                facts: info.facts,
                source: slice.source(info),
                decoded,
            }
        })
    }

    /// Returns the total number of record headers.
    #[must_use]
    pub fn header_count(&self) -> usize {
        let count = |record: &DecodedRecord| record.parts.header_count() as usize;
        self.decoded.iter().map(count).sum()
    }

    /// Returns the header of the batch that holds the record at `index`.
    #[must_use]
    pub fn batch_of(&self, index: usize) -> Option<&'c BatchHeader> {
        let decoded = self.decoded.get(index)?;
        Some(&self.batch_info(decoded).header)
    }

    #[inline]
    fn batch_info(&self, decoded: &DecodedRecord) -> &'c BatchInfo {
        let Some(info) = self.batch_infos.get(decoded.batch_index as usize) else {
            unreachable!("a record is given with its batch")
        };
        info
    }

    #[inline]
    fn record(&self, decoded: &DecodedRecord) -> Record<'c> {
        let info = self.batch_info(decoded);
        decoded.parts.of(self.source(info), &info.facts)
    }

    /// Returns the bytes that the records of a batch point into.
    #[inline]
    fn source(&self, info: &BatchInfo) -> &'c [u8] {
        match info.batch_start {
            Some(start) => self.buffer.get(start..).unwrap_or_default(),
            None => self.inflated,
        }
    }
}

/// The records of a [`RecordSlice`] that belong to one batch. There is at least one.
pub(crate) struct BatchSlice<'c> {
    pub(crate) header: &'c BatchHeader,
    pub(crate) facts: BatchFacts,
    /// The bytes that the records point into.
    pub(crate) source: &'c [u8],
    decoded: &'c [DecodedRecord],
}

impl<'c> BatchSlice<'c> {
    pub(crate) fn parts(&self) -> impl ExactSizeIterator<Item = &'c RecordParts> + use<'c> {
        self.decoded.iter().map(|decoded| &decoded.parts)
    }
}
