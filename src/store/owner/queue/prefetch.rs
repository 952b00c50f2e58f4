//! A cache of the records of the jobs that a group of workers will start next.
//!
//! A *job* is a record that the group has read and not finished, and a `Source` is the log that it comes from. A job keeps only its
//! record's offset, so without this cache each delivery would read a whole batch again.

use std::collections::BTreeMap;

use super::{JobId, Source};
use crate::store::Delivery;

/// A cache beyond this size is emptied before the next records are added.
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
        // A record is removed when it is delivered. The remaining ones thus belong to blocked jobs, which may wait for long, so all of them
        // are evicted.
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
