//! The jobs of a topic that must not start yet, because a write that relies on them is not visible yet.
//!
//! A writer *pins* a job before it asks the groups about it, and a consumer looks for pins under its group's lock. So either the writer
//! finds that the job has started, or the consumer finds the pin.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use super::Topic;
use crate::io::sync::Mutex;
use crate::types::Offset;

/// A consumer that was held back may never return for its job. Beyond this many entries, those without a pin are forgotten.
const ENTRIES_MAX: usize = 4096;

/// A log index and an offset.
type JobId = (usize, Offset);

#[derive(Default)]
pub(crate) struct Pins {
    /// The number of entries. A consumer of a topic without any reads nothing else.
    count: AtomicUsize,
    /// A leaf lock.
    jobs: Mutex<BTreeMap<JobId, Entry>>,
}

#[derive(Default)]
struct Entry {
    pins: usize,
    /// Whether it has held a consumer back. It then takes no further pin, or overlapping writes could keep it from starting for ever.
    is_wanted: bool,
}

/// While it exists, its job starts in no group.
pub(crate) struct Pin<'a> {
    topic: &'a Topic,
    job: JobId,
}

impl Pins {
    fn change<T>(&self, change: impl FnOnce(&mut BTreeMap<JobId, Entry>) -> T) -> T {
        let mut jobs = self.jobs.lock();
        let result = change(&mut jobs);
        self.count.store(jobs.len(), SeqCst);
        result
    }

    /// The first of these offsets for which [`Self::holds_back`] is true.
    pub(crate) fn first_held_back(
        &self,
        log_index: usize,
        offsets: Range<Offset>,
    ) -> Option<Offset> {
        if self.count.load(SeqCst) == 0 || offsets.is_empty() {
            return None;
        }
        let mut jobs = self.jobs.lock();
        let mut within = jobs.range((log_index, offsets.start)..(log_index, offsets.end));
        let (&(_, offset), _) = within.find(|(_, entry)| entry.pins > 0)?;
        jobs.get_mut(&(log_index, offset))?.is_wanted = true;
        Some(offset)
    }

    /// Whether a consumer must wait for this job. The topic's signal then wakes it when the last pin ends.
    pub(crate) fn holds_back(&self, log_index: usize, offset: Offset) -> bool {
        let job = (log_index, offset);
        self.count.load(SeqCst) > 0
            && self.change(|jobs| {
                if let Some(entry) = jobs.get_mut(&job).filter(|entry| entry.pins > 0) {
                    entry.is_wanted = true;
                    return true;
                }
                jobs.remove(&job);
                false
            })
    }
}

impl<'a> Pin<'a> {
    /// Returns `None` if a consumer is waiting to start the job.
    pub(crate) fn new(topic: &'a Topic, log_index: usize, offset: Offset) -> Option<Self> {
        let job = (log_index, offset);
        let is_pinned = topic.pins().change(|jobs| {
            let entry = jobs.entry(job).or_default();
            entry.pins += usize::from(!entry.is_wanted);
            !entry.is_wanted
        });
        is_pinned.then(|| Self { topic, job })
    }
}

impl Drop for Pin<'_> {
    fn drop(&mut self) {
        let wakes = self.topic.pins().change(|jobs| {
            let entry = jobs.entry(self.job).or_default();
            entry.pins -= 1;
            let (is_last, is_wanted) = (entry.pins == 0, entry.is_wanted);
            if is_last && !is_wanted {
                jobs.remove(&self.job);
            } else if is_last && jobs.len() > ENTRIES_MAX {
                jobs.retain(|_, entry| entry.pins > 0);
            }
            is_last && is_wanted
        });
        if wakes {
            self.topic.signal().wake();
        }
    }
}
