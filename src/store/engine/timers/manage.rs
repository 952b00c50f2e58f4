//! Lists the scheduled sends of a topic, makes them early, and discards them.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::change::check_id;
use super::index::Reading;
use super::{Book, Pending};
use crate::error::Result;
use crate::store::engine::Parts;
use crate::store::engine::admin::admit;
use crate::store::engine::jobs::{parse_place, write_place};
use crate::store::engine::receipts::Recorder;
use crate::store::engine::write::{Growth, store_own};
use crate::store::job_list::describe_schedule;
use crate::store::protocol::receipt::Intent;
use crate::store::state::Appointment;
use crate::store::{JobFilter, JobInfo, JobPage, JobState};
use crate::types::{Offset, to_usize};

/// One step reads at most so many timers.
const STEP_TIMERS: usize = 4096;

fn describe(timer: &Pending) -> JobInfo {
    JobInfo {
        due_ms: Some(timer.due_ms),
        schedule: describe_schedule(&timer.when),
        ..JobInfo::new(timer.id.clone(), JobState::Scheduled, &timer.record)
    }
}

impl Book<'_> {
    /// Up to `max` timers that match, from `first` on, and where to continue.
    fn select(
        &self,
        topic: &str,
        filter: &JobFilter,
        first: Appointment,
        max: usize,
    ) -> Result<(Vec<Pending>, Option<Appointment>)> {
        let mut reading = Reading::new(self);
        let matches = |timer: &Pending| filter.allows_key(timer.record.key.as_deref());
        if let Some(id) = &filter.id {
            let found = reading.find(topic, id)?.filter(matches);
            return Ok((found.into_iter().collect(), None));
        }
        let appointments: Vec<_> = self
            .index()?
            .agenda
            .of(topic, first)
            .take(STEP_TIMERS + 1)
            .collect();
        let bytes_max = to_usize(self.write_bytes());
        let mut found = Vec::new();
        let mut bytes = 0;
        for (read, appointment) in appointments.into_iter().enumerate() {
            if read == STEP_TIMERS || found.len() == max || bytes >= bytes_max {
                return Ok((found, Some(appointment)));
            }
            if let Some(timer) = reading.read(topic, appointment)?.filter(matches) {
                bytes += timer.record.bytes() + timer.id.len();
                found.push(timer);
            }
        }
        Ok((found, None))
    }

    /// Claims the timers that match and are `wanted`, some at a time, and passes them to `change`. Returns their number.
    fn change_each(
        &self,
        topic: &str,
        filter: &JobFilter,
        is_wanted: impl Fn(&Pending) -> bool,
        change: impl Fn(&[Pending]) -> Result<()>,
    ) -> Result<u64> {
        // Timers that are set from now on are left alone, so that the loop ends.
        let end = self.topic.logs[0].end_offset();
        let mut next = Some(Appointment::default());
        let mut count = 0;
        while let Some(first) = next {
            let mut found;
            (found, next) = self.select(topic, filter, first, usize::MAX)?;
            found.retain(|timer| {
                (filter.id.is_some() || timer.appointment.offset < end) && is_wanted(timer)
            });
            let _claim = self
                .parts
                .timers
                .claims
                .all(found.iter().map(|timer| timer.hash).collect());
            // A timer that was replaced meanwhile is read again, as a schedule is with each firing.
            let mut reading = Reading::new(self);
            let mut current = Vec::new();
            for timer in found {
                let hash = timer.hash;
                let now = self.index()?.agenda.get(hash);
                current.extend(match now {
                    Some(now) if now.offset == timer.appointment.offset => Some(timer),
                    Some(now) => reading.read(topic, now)?.filter(|timer| {
                        filter.allows_key(timer.record.key.as_deref()) && is_wanted(timer)
                    }),
                    None => None,
                });
            }
            if !current.is_empty() {
                change(&current)?;
            }
            count += current.len() as u64;
        }
        Ok(count)
    }

    fn delete(&self, timers: &[Pending]) -> Result<()> {
        let tombstones: Vec<_> = timers.iter().map(Pending::tombstone).collect();
        let sends = [(Arc::clone(&self.topic), tombstones.iter().collect())];
        store_own(self.parts, &sends, Growth::None)
    }
}

pub(in crate::store::engine) fn is_pending(parts: &Parts, topic: &str, id: &str) -> Result<bool> {
    check_id(id)?;
    let Some(book) = Book::find(parts)? else {
        return Ok(false);
    };
    Ok(Reading::new(&book).find(topic, id)?.is_some())
}

pub(in crate::store::engine) fn list(
    parts: &Parts,
    topic: &str,
    filter: &JobFilter,
    after: Option<&str>,
    max: usize,
) -> Result<JobPage> {
    let (at_ms, offset) = after.map_or(Ok((0, Offset::ZERO)), |text| parse_place('s', text))?;
    let Some(book) = Book::find(parts)? else {
        return Ok(JobPage::default());
    };
    let (found, next) = book.select(topic, filter, Appointment { at_ms, offset }, max)?;
    Ok(JobPage {
        jobs: found.iter().map(describe).collect(),
        next: next.map(|next| write_place('s', next.at_ms, next.offset)),
    })
}

/// Makes the sends now. A schedule keeps its next time.
pub(in crate::store::engine) fn send_now(
    parts: &Parts,
    topic: &str,
    filter: &JobFilter,
    recorder: Option<&Arc<Recorder>>,
) -> Result<u64> {
    let Some(book) = Book::find(parts)? else {
        return Ok(0);
    };
    let target = parts.catalog.topic(topic)?;
    // Small writes fit in a topic with a small limit.
    let bytes_max = to_usize(target.config().retention_bytes.unwrap_or(u64::MAX) / 16);
    let send = |timers: &[Pending]| {
        let largest = timers.iter().map(|timer| timer.record.bytes()).max();
        for some in timers.chunks((bytes_max / largest.unwrap_or(1)).max(1)) {
            let single = some.iter().filter(|timer| !timer.when.is_schedule());
            let tombstones: Vec<_> = single.map(Pending::tombstone).collect();
            let growth = if tombstones.len() < some.len() {
                admit(recorder, Intent::Change)?;
                Growth::Lasting
            } else {
                Growth::None
            };
            let sends = [
                (
                    Arc::clone(&target),
                    some.iter().map(|timer| &timer.record).collect(),
                ),
                (Arc::clone(&book.topic), tombstones.iter().collect()),
            ];
            store_own(parts, &sends, growth)?;
        }
        Ok(())
    };
    book.change_each(
        topic,
        filter,
        |timer| filter.retries(&describe(timer)),
        send,
    )
}

pub(in crate::store::engine) fn discard(
    parts: &Parts,
    topic: &str,
    filter: &JobFilter,
) -> Result<u64> {
    let Some(book) = Book::find(parts)? else {
        return Ok(0);
    };
    let is_wanted = |timer: &Pending| filter.discards(&describe(timer));
    book.change_each(topic, filter, is_wanted, |timers| book.delete(timers))
}

/// Discards the schedules too.
pub(in crate::store::engine) fn discard_all(parts: &Parts, topic: &str) -> Result<()> {
    let Some(book) = Book::find(parts)? else {
        return Ok(());
    };
    let all = JobFilter::default();
    book.change_each(topic, &all, |_| true, |timers| book.delete(timers))
        .map(drop)
}

/// Adds the timers' gauges to OpenMetrics text. They have no values while a new owner loads the timers, or if those cannot be read.
pub(in crate::store::engine) fn write_metrics(parts: &Parts, out: &mut String) {
    let mut counts = "# TYPE klog_store_scheduled_records gauge\n# HELP klog_store_scheduled_records Sends for later, and schedules.\n".to_owned();
    let mut delays = "# TYPE klog_store_overdue_ms gauge\n# HELP klog_store_overdue_ms How late the first scheduled send is.\n".to_owned();
    if !parts.timers.is_loading.load(SeqCst)
        && let Ok(Some(book)) = Book::find(parts)
        && let Ok(index) = book.index()
    {
        for (topic, first, count) in index.agenda.topics() {
            let postponed = index.postponed.values().filter(|(own, _)| own == topic);
            let due_ms = postponed
                .map(|(_, due_ms)| *due_ms)
                .fold(first.at_ms, i64::min);
            let late_ms = (book.now_ms() - due_ms).max(0);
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
