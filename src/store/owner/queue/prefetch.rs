//! A cache of the records of the jobs that a group of workers will start next.
//!
//! A *job* is a record that the group has read and not finished, and a `Source` is the log that it comes from. A job keeps only its
//! record's offset, so without this cache each delivery would read a whole batch again.

use std::collections::BTreeMap;

use super::{JobId, Source};
use crate::store::Delivery;

/// A pool beyond this size is emptied before the next records are added.
const BYTES_MAX: usize = 2 << 20;
/// Each running job may have a key with a backlog, and each read for that key costs a whole batch. So the pool of the records that are
/// read again grows by this much for each running job, up to `GROWN_BYTES_MAX`.
const BYTES_PER_RUNNING_JOB: usize = 256 << 10;
const GROWN_BYTES_MAX: usize = 64 << 20;

/// A search for ready jobs can pass megabytes of blocked ones. It has its own pool, so that it evicts nothing of the running keys.
#[derive(Default)]
pub(super) struct Prefetch {
    read_ahead: Pool,
    read_again: Pool,
    /// The size of the latest record that was taken.
    record_bytes: usize,
    /// The most jobs that have run at once. The present number is too low while the workers start a new round.
    running_max: usize,
}

impl Prefetch {
    /// Keeps the records of new jobs.
    pub(super) fn add_new(&mut self, source: Source, records: Vec<Delivery>) {
        self.read_ahead.add(source, records, BYTES_MAX);
    }

    /// Keeps the records that were read for a job which the cache lacked.
    pub(super) fn add_again(&mut self, source: Source, records: impl Iterator<Item = Delivery>) {
        self.read_again.add(source, records, self.grown_bytes());
    }

    /// Removes the record of a job that starts beside `running` others.
    pub(super) fn take(&mut self, id: JobId, running: usize) -> Option<Delivery> {
        self.running_max = self.running_max.max(running);
        let record = self.read_ahead.take(id).or(self.read_again.take(id))?;
        self.record_bytes = bytes_of(&record);
        Some(record)
    }

    /// How many records to read for one key, if the keys of the other running jobs need as many. A quarter of the pool is left for
    /// records that turn out larger.
    pub(super) fn share(&self) -> usize {
        (self.grown_bytes() / 4 * 3 / (self.running_max + 1) / self.record_bytes.max(1)).max(1)
    }

    fn grown_bytes(&self) -> usize {
        (self.running_max.saturating_mul(BYTES_PER_RUNNING_JOB)).clamp(BYTES_MAX, GROWN_BYTES_MAX)
    }
}

#[derive(Default)]
struct Pool {
    records: BTreeMap<JobId, Delivery>,
    bytes: usize,
}

fn bytes_of(record: &Delivery) -> usize {
    record.bytes() + size_of::<Delivery>()
}

impl Pool {
    fn add(
        &mut self,
        source: Source,
        records: impl IntoIterator<Item = Delivery>,
        bytes_max: usize,
    ) {
        // A record is removed when it is delivered. The remaining ones thus belong to blocked jobs, which may wait for long, so all of them
        // are evicted.
        if self.bytes > bytes_max {
            *self = Self::default();
        }
        for record in records {
            self.bytes += bytes_of(&record);
            let replaced = self.records.insert(source.job(record.offset), record);
            self.bytes -= replaced.as_ref().map_or(0, bytes_of);
        }
    }

    fn take(&mut self, id: JobId) -> Option<Delivery> {
        let record = self.records.remove(&id)?;
        self.bytes -= bytes_of(&record);
        Some(record)
    }
}
