//! The records of a parallel group's next jobs. A job itself keeps only its offset, and without this each would read its batch.

use std::collections::BTreeMap;

use crate::store::Delivery;
use crate::store::state::JobId;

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
    /// Keeps the records of one read. They replace all others once the memory is used up, as those may wait for long.
    pub(super) fn add(&mut self, lane: usize, records: impl IntoIterator<Item = Delivery>) {
        if self.bytes > BYTES_MAX {
            *self = Self::default();
        }
        for record in records {
            self.bytes += bytes_of(&record);
            let replaced = self.records.insert((lane, record.offset), record);
            self.bytes -= replaced.as_ref().map_or(0, bytes_of);
        }
    }

    pub(super) fn take(&mut self, id: JobId) -> Option<Delivery> {
        let record = self.records.remove(&id)?;
        self.bytes -= bytes_of(&record);
        Some(record)
    }
}
