//! A cache of the records of a group's next jobs. A job itself keeps only its offset, and without this each would read its batch.

use std::collections::BTreeMap;

use super::{JobId, Source};
use crate::store::Delivery;

const BYTES_MAX: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Prefetch {
    records: BTreeMap<JobId, Delivery>,
    bytes: usize,
}

fn bytes_of(record: &Delivery) -> usize {
    record.bytes() + size_of::<Delivery>()
}

impl Prefetch {
    /// Keeps the records of one read from a log.
    pub(super) fn add(&mut self, source: Source, records: impl IntoIterator<Item = Delivery>) {
        // The records that have stayed so far belong to blocked jobs, which may wait for long. So they all make way.
        if self.bytes > BYTES_MAX {
            *self = Self::default();
        }
        for record in records {
            self.bytes += bytes_of(&record);
            let replaced = self.records.insert(source.job(record.offset), record);
            self.bytes -= replaced.as_ref().map_or(0, bytes_of);
        }
    }

    pub(super) fn take(&mut self, id: JobId) -> Option<Delivery> {
        let record = self.records.remove(&id)?;
        self.bytes -= bytes_of(&record);
        Some(record)
    }
}
