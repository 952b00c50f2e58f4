//! What an operator does with the *timers* of a topic, its sends for later: list them, make them early, and discard them.
//!
//! Each is a record in the timers' log, which a tombstone deletes. A *schedule* is a timer that repeats. A change works on a few at a
//! time, and *claims* their ids first, which keeps them from firing or being set meanwhile.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::change::check_id;
use super::due::DueEntry;
use super::index::TimerReader;
use super::pending::PendingTimer;
use super::{TimerLog, Timers};
use crate::error::Result;
use crate::store::job_list::{after_partial_change, describe_schedule};
use crate::store::owner::clock::Now;
use crate::store::owner::continuation::Continuation;
use crate::store::owner::receipts::{Receipt, record_intent};
use crate::store::owner::space::Author;
use crate::store::owner::topics::Topic;
use crate::store::protocol::receipt::Intent;
use crate::store::{JobFilter, JobInfo, JobPage, JobState};
use crate::types::to_usize;

/// One step reads at most so many timers.
const STEP_TIMERS: usize = 4096;
/// Starts the `next` of a page of scheduled sends.
const LISTING: char = 's';

fn describe(timer: &PendingTimer, now: Now) -> JobInfo {
    JobInfo {
        due_ms: Some(timer.timing.listed_ms(now)),
        schedule: describe_schedule(&timer.when),
        ..JobInfo::new(timer.id.clone(), JobState::Scheduled, &timer.record)
    }
}

impl TimerLog<'_> {
    /// Up to `max` timers that match, from `first` on, and where to continue.
    fn select(
        &self,
        topic: &str,
        filter: &JobFilter,
        first: DueEntry,
        max: usize,
    ) -> Result<(Vec<PendingTimer>, Option<DueEntry>)> {
        let mut reader = TimerReader::new(self);
        let matches = |timer: &PendingTimer| filter.allows_key(timer.record.key.as_deref());
        if let Some(id) = &filter.id {
            let found = reader.find(topic, id)?.filter(matches);
            return Ok((found.into_iter().collect(), None));
        }
        let entries: Vec<_> = self
            .index()?
            .due
            .of(topic, first)
            .take(STEP_TIMERS + 1)
            .collect();
        let bytes_max = to_usize(self.write_bytes());
        let mut found = Vec::new();
        let mut bytes = 0;
        for (read, entry) in entries.into_iter().enumerate() {
            if read == STEP_TIMERS || found.len() == max || bytes >= bytes_max {
                return Ok((found, Some(entry)));
            }
            if let Some(timer) = reader.read(topic, entry)?.filter(matches) {
                bytes += timer.record.bytes() + timer.id.len();
                found.push(timer);
            }
        }
        Ok((found, None))
    }

    /// Claims the timers that match and are `wanted`, some at a time, and passes them to `change`.
    fn change_each(
        &self,
        topic: &str,
        filter: &JobFilter,
        is_wanted: impl Fn(&PendingTimer) -> bool,
        mut change: impl FnMut(&[PendingTimer]) -> Result<()>,
    ) -> Result<()> {
        // Timers that are set from now on are left alone, so that the loop ends.
        let end = self.topic.first_log().end_offset();
        // The index sorts a topic's timers by due time, and each step continues at an entry of it.
        let mut next = Some(DueEntry::default());
        while let Some(first) = next {
            let mut found;
            (found, next) = self.select(topic, filter, first, usize::MAX)?;
            found.retain(|timer| {
                (filter.id.is_some() || timer.entry.offset < end) && is_wanted(timer)
            });
            let _claim = self
                .timers
                .claims
                .all(found.iter().map(|timer| timer.hash).collect());
            // A timer that was replaced meanwhile is read again, as a schedule is with each firing.
            let mut reader = TimerReader::new(self);
            let mut current = Vec::new();
            for timer in found {
                let hash = timer.hash;
                let now = self.index()?.due.get(hash);
                current.extend(match now {
                    Some(now) if now.offset == timer.entry.offset => Some(timer),
                    Some(now) => reader.read(topic, now)?.filter(|timer| {
                        filter.allows_key(timer.record.key.as_deref()) && is_wanted(timer)
                    }),
                    None => None,
                });
            }
            if !current.is_empty() {
                change(&current)?;
            }
        }
        Ok(())
    }

    /// Deletes those of the `timers` that are not schedules after sending all to `target`. Without one, it deletes all.
    ///
    /// It adds the timers that it has changed to `count`, also if it then fails.
    fn end(
        &self,
        timers: &[PendingTimer],
        target: Option<&Arc<Topic>>,
        author: Author,
        count: &mut u64,
    ) -> Result<()> {
        let ended = timers
            .iter()
            .filter(|timer| target.is_none() || !timer.when.is_schedule());
        let tombstones: Vec<_> = ended.map(PendingTimer::tombstone).collect();
        let due = target.map(|target| (Arc::clone(target), timers.iter().collect()));
        match self.store_sends(due.as_slice(), &tombstones, author) {
            Err(error) if Self::may_fit_in_halves(timers.len(), author, &error) => {
                let (earlier, later) = timers.split_at(timers.len() / 2);
                self.end(earlier, target, author, count)?;
                self.end(later, target, author, count)
            }
            stored => stored.map(|()| *count += timers.len() as u64),
        }
    }

    /// Deletes the timers that match and are `wanted`, and returns their number.
    fn delete(
        &self,
        topic: &str,
        filter: &JobFilter,
        is_wanted: impl Fn(&PendingTimer) -> bool,
    ) -> Result<u64> {
        let mut count = 0;
        let outcome = self.change_each(topic, filter, is_wanted, |timers| {
            self.end(timers, None, Author::Timer, &mut count)
        });
        outcome
            .map(|()| count)
            .map_err(|error| after_partial_change(error, count))
    }
}

impl Timers {
    pub(crate) fn is_pending(&self, topic: &str, id: &str) -> Result<bool> {
        check_id(id)?;
        let Some(timer_log) = self.log()? else {
            return Ok(false);
        };
        Ok(TimerReader::new(&timer_log).find(topic, id)?.is_some())
    }

    pub(crate) fn list(
        &self,
        topic: &str,
        filter: &JobFilter,
        after: Option<&str>,
        max: usize,
    ) -> Result<JobPage> {
        let first = Continuation::parse(LISTING, after)?;
        let Some(timer_log) = self.log()? else {
            return Ok(JobPage::default());
        };
        let (found, next) = timer_log.select(
            topic,
            filter,
            DueEntry {
                at_ms: first.number,
                offset: first.offset,
            },
            max,
        )?;
        let now = timer_log.now();
        Ok(JobPage {
            jobs: found.iter().map(|timer| describe(timer, now)).collect(),
            next: next.map(|next| {
                Continuation {
                    number: next.at_ms,
                    offset: next.offset,
                }
                .write(LISTING)
            }),
        })
    }

    /// Makes the matching sends now, and returns their number. A schedule keeps its next time.
    ///
    /// The `receipt` records the attempt, so that it is detected if the client repeats the call after a lost reply.
    pub(crate) fn send_now(
        &self,
        topic: &str,
        filter: &JobFilter,
        receipt: Receipt<'_>,
    ) -> Result<u64> {
        let Some(timer_log) = self.log()? else {
            return Ok(0);
        };
        let target = self.catalog.topic(topic)?;
        // Small writes fit in a topic with a small limit.
        let bytes_max = to_usize(target.config().retention_bytes.unwrap_or(u64::MAX) / 16);
        let mut count = 0;
        let send = |timers: &[PendingTimer]| {
            let largest = timers.iter().map(|timer| timer.record.bytes()).max();
            for some in timers.chunks((bytes_max / largest.unwrap_or(1)).max(1)) {
                let author = if some.iter().any(|timer| timer.when.is_schedule()) {
                    // A schedule's extra send changes nothing else, so a repeated call would make it twice.
                    record_intent(receipt, Intent::Change)?;
                    Author::Sender
                } else {
                    Author::Timer
                };
                timer_log.end(some, Some(&target), author, &mut count)?;
            }
            Ok(())
        };
        let is_wanted = |timer: &PendingTimer| filter.retries(&describe(timer, timer_log.now()));
        let outcome = timer_log.change_each(topic, filter, is_wanted, send);
        outcome
            .map(|()| count)
            .map_err(|error| after_partial_change(error, count))
    }

    pub(crate) fn discard(&self, topic: &str, filter: &JobFilter) -> Result<u64> {
        let Some(timer_log) = self.log()? else {
            return Ok(0);
        };
        let is_wanted = |timer: &PendingTimer| filter.discards(&describe(timer, timer_log.now()));
        timer_log.delete(topic, filter, is_wanted)
    }

    /// Discards all timers of a topic, including its schedules, and forgets their failures.
    pub(crate) fn discard_all(&self, topic: &str) -> Result<()> {
        self.forget_failures(topic);
        let Some(timer_log) = self.log()? else {
            return Ok(());
        };
        timer_log
            .delete(topic, &JobFilter::default(), |_| true)
            .map(drop)
    }

    /// Adds the timers' gauges to OpenMetrics text. They have no values while the timers are being loaded, or if those cannot be read.
    pub(crate) fn write_metrics(&self, out: &mut String) {
        let mut counts = "# TYPE klog_store_scheduled_records gauge\n# HELP klog_store_scheduled_records Sends for later, and schedules.\n".to_owned();
        let mut delays = "# TYPE klog_store_overdue_ms gauge\n# HELP klog_store_overdue_ms How late the first scheduled send is.\n".to_owned();
        if !self.is_loading.load(SeqCst)
            && let Ok(Some(timer_log)) = self.log()
            && let Ok(index) = timer_log.index()
        {
            for (topic, first, count) in index.due.topics() {
                let postponed = index.postponed.values().filter(|(own, _)| own == topic);
                let due_ms = postponed
                    .map(|(_, due_ms)| *due_ms)
                    .fold(first.at_ms, i64::min);
                let late_ms = (timer_log.now().wall_ms - due_ms).max(0);
                // Writing to a string cannot fail.
                let _ = writeln!(
                    counts,
                    "klog_store_scheduled_records{{topic=\"{topic}\"}} {count}"
                );
                let _ = writeln!(
                    delays,
                    "klog_store_overdue_ms{{topic=\"{topic}\"}} {late_ms}"
                );
            }
        }
        out.extend([counts, delays]);
    }
}
