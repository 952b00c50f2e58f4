//! What an operator does to the jobs of a group of workers: retry, discard and skip them. `dead` has the changes to all dead jobs.
//!
//! A *job* is a record that the group has read and not finished. A `Source` is one of the group's logs: a partition, or its dead-letter
//! queue. A job that has failed for good is *dead*. It is called *failed* until it is moved to that queue, where it is a *letter*. To
//! *requeue* letters, or put them back, is to let the group read them as new jobs.
//!
//! A group knows which records are finished only below the offset up to which it has read a log. To change a later record, it reads up to
//! that record, and keeps those that it passes as jobs. For example, to discard the third of three letters, it creates jobs for the first
//! two, which stay dead, and reads past the third. The *window* limits how many jobs a group may have.

use std::sync::Arc;

use super::chosen::{Chosen, Part};
use super::state::{KeyHash, is_dead};
use super::stored::StoredJobs;
use super::{Source, alerts, window};
use crate::error::{Error, ErrorKind, Result};
use crate::log::Log;
use crate::store::job_list::after_partial_change;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::read::{Cursors, MaxAge, OnCorruption, count_records, live_start};
use crate::types::{Offset, to_usize};

/// What happens to selected jobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// They run as soon as possible, and a dead one gets new attempts.
    Retry,
    /// They are finished without running.
    Discard,
}

/// One operator's change to a locked group.
pub(super) struct Operator<'a> {
    pub(super) cursors: &'a Cursors,
    pub(super) group: StoredGroup<'a>,
    pub(super) stored: &'a mut StoredJobs,
}

/// Syncs the partition of `__consumer_offsets` in which a change was stored. `None` means that nothing was written.
pub(super) fn sync(offsets_log: Option<Arc<Log>>) -> Result<()> {
    offsets_log.map_or(Ok(()), |log| log.flush())
}

impl Operator<'_> {
    /// Durably finishes the records of a log below `end`, and leaves the later jobs and the dead ones as they are.
    pub(super) fn skip_below(self, source: Source, end: Offset) -> Result<()> {
        let state = self.stored.jobs().state_of(source);
        let before = state.jobs().take_while(|job| job.offset < end);
        let skipped: Vec<_> = before
            .filter(|job| !is_dead(*job))
            .map(|job| job.offset)
            .collect();
        // The stored state must not refer to records that a power cut can still undo.
        self.stored
            .log(source)
            .flush_appended(state.next().max(end))?;
        sync(
            self.stored
                .change_source(self.group, source, &skipped, |change| {
                    change.jobs_mut().read_up_to(source, end);
                    Ok(())
                })?,
        )
    }

    /// Retries or discards the chosen records, and returns their number. It changes none unless the window has space for all.
    pub(super) fn apply(mut self, chosen: &Chosen, action: Action) -> Result<u64> {
        self.stored.set_time();
        self.check_window(chosen, action)?;
        let mut count = 0;
        for part in chosen.parts() {
            let offsets: Vec<_> = part.offsets().collect();
            let was_read = self.has_read(part.source, offsets[0]);
            let outcome = if was_read {
                self.apply_to_jobs(part.source, &offsets, action)
            } else {
                self.read_through(part.source, &offsets, action)
            };
            // A change in memory is stored with the next write if this one has failed. Only the end of a job is stored first.
            if outcome.is_ok() || !was_read || action == Action::Retry {
                count += offsets
                    .iter()
                    .filter(|offset| self.has_read(part.source, **offset))
                    .count() as u64;
            }
            outcome.map_err(|error| after_partial_change(error, count))?;
        }
        Ok(count)
    }

    fn has_read(&self, source: Source, offset: Offset) -> bool {
        offset < self.stored.jobs().state_of(source).next()
    }

    fn apply_to_jobs(&mut self, source: Source, offsets: &[Offset], action: Action) -> Result<()> {
        let stored = match action {
            Action::Discard => self.stored.finish(self.group, source, offsets),
            Action::Retry => self
                .stored
                .change_source(self.group, source, &[], |change| {
                    for offset in offsets {
                        change.jobs_mut().retry_now(source.job(*offset));
                    }
                    Ok(())
                }),
        };
        stored.map(drop)
    }

    /// The offset from which the records of a log are dead letters that were not put back.
    fn dead_from(&self, source: Source) -> Offset {
        if source.is_dead_letters() {
            self.stored.jobs().state_of(source).requeued()
        } else {
            Offset::MAX
        }
    }

    /// Fails if reading up to the chosen records would leave the group with more unfinished jobs than it may have.
    fn check_window(&self, chosen: &Chosen, action: Action) -> Result<()> {
        let mut passed = 0;
        let mut selected = 0;
        let mut furthest = None;
        for of_source in chosen.parts().chunk_by(|a, b| a.source == b.source) {
            let source = of_source[0].source;
            let unread: Vec<&Part> = of_source
                .iter()
                .filter(|part| !self.has_read(source, part.span().start))
                .collect();
            let Some(end) = unread.last().map(|last| last.span().end) else {
                continue;
            };
            let log = self.stored.log(source);
            let start = self
                .stored
                .jobs()
                .state_of(source)
                .next()
                .max(live_start(log));
            let own = unread.iter().flat_map(|part| part.offsets()).count();
            passed += to_usize(count_records(
                self.stored.context().manager(),
                log,
                start..end,
            ))
            .saturating_sub(own);
            selected += own;
            furthest = Some(source.job(end + -1));
        }
        let added = match action {
            Action::Retry => passed + selected,
            Action::Discard => passed,
        };
        if let Some(furthest) =
            furthest.filter(|_| added > 0 && !window::admits(self.stored, added))
        {
            let text = format!(
                "group {} cannot keep track of the {passed} records before the job at {}; first handle those, or free space in the store",
                self.group.name(),
                alerts::describe(self.stored, furthest)
            );
            return Err(Error::new(ErrorKind::Busy, text));
        }
        Ok(())
    }

    /// Reads a log up to the last of the `selected` records. A selected dead letter becomes a waiting job, unless it is discarded.
    pub(super) fn read_through(
        &mut self,
        source: Source,
        selected: &[Offset],
        action: Action,
    ) -> Result<()> {
        let log = Arc::clone(self.stored.log(source));
        let end = end_of(selected);
        let dead_from = self.dead_from(source);
        let max_age = MaxAge::of(&log);
        // The stored state must not refer to records that a power cut can still undo.
        log.flush_appended(end)?;
        loop {
            let first = self.stored.jobs().state_of(source).next();
            if first >= end {
                return Ok(());
            }
            let records = self
                .cursors
                .read_range(&log, first..end, OnCorruption::Fail)?;
            // Each read is stored by itself, which bounds the size of a write.
            self.stored
                .change_source(self.group, source, &[], |change| {
                    for record in &records {
                        let id = source.job(record.offset);
                        if max_age.has_passed(record.timestamp) {
                            change.count_gone(id);
                            continue;
                        }
                        let jobs = change.jobs_mut();
                        let key = KeyHash::of(record.key.as_deref());
                        match selected.binary_search(&record.offset) {
                            // A record that was read and has no job counts as finished.
                            Ok(_) if action == Action::Discard => {}
                            Err(_) if record.offset >= dead_from => jobs.admit_letter(id, key),
                            _ => jobs.admit(id, key),
                        }
                    }
                    change.jobs_mut().read_up_to(
                        source,
                        records.last().map_or(end, |last| last.offset.next()),
                    );
                    Ok(())
                })?;
        }
    }
}

fn end_of(selected: &[Offset]) -> Offset {
    selected.last().map_or(Offset::ZERO, |last| last.next())
}
