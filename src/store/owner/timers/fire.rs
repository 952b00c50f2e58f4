//! Fires the *timers*, a store's sends for later, when they are due: makes each send, and deletes the timer in the same atomic write.
//! A *schedule* is stored again with its next time instead. A *misdated* timer got its due time before the clock was corrected. It is
//! stored again with a new time, and sends nothing yet.
//!
//! A *round* reads the due timers, and *claims* them: it locks their ids against changes. The sends to all topics then share one write,
//! and so one sync. If that is refused, it is divided until the refusal is down to one topic or one timer. Only that one waits: a topic
//! *backs off*, and a timer is *postponed* in memory while the others pass it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::due::DueEntry;
use super::index::TimerReader;
use super::pending::{PendingTimer, is_misdated};
use super::{TimerLog, Timers};
use crate::error::{Error, ErrorKind, Result};
use crate::io::Stopwatch;
use crate::store::Message;
use crate::store::owner::space::WriteKind;
use crate::types::to_usize;

/// One round fires about so many timers, which bounds how long it holds their claims.
const ROUND_TIMERS: usize = 4096;
/// Each topic of a round gets at least one timer, until they take this much.
const ROUND_BYTES_MAX: usize = 16 << 20;
/// How long a full or missing topic is left alone, at least.
const BACKOFF_MS: i64 = 250;
/// How long a timer waits after a failure of its own.
const RETRY_MS: i64 = 1000;
const WARNING_INTERVAL_MS: i64 = 60_000;

/// The topics whose sends have failed. Times are on the monotonic clock.
#[derive(Default)]
pub(super) struct Backoffs {
    /// Until when each is left alone.
    until_ms: BTreeMap<String, i64>,
    warned_ms: BTreeMap<String, i64>,
}

/// What a round has left.
pub(super) enum Round {
    /// It has stored or postponed timers, and more may be due.
    Progress,
    /// Nothing can be done for this long, or until a claim ends.
    Wait(Option<Duration>),
}

impl Timers {
    /// Makes the sends that are due now, also to the topics that back off. With a `topic`, only those.
    pub(crate) fn fire_all_due(&self, topic: Option<&str>) -> Result<()> {
        let Some(timer_log) = self.log()?.filter(|_| !self.context.is_read_only()) else {
            return Ok(());
        };
        // The time is fixed, so that the loop ends although a schedule becomes due again.
        let now_ms = timer_log.now_ms();
        self.backoffs.lock().until_ms.clear();
        while matches!(timer_log.fire_round(topic, now_ms)?, Round::Progress) {}
        Ok(())
    }
}

impl TimerLog<'_> {
    /// Fires some of the timers that are due at `now_ms`.
    pub(super) fn fire_round(&self, only: Option<&str>, now_ms: i64) -> Result<Round> {
        let timers = self.timers;
        let mut backoffs = timers.backoffs.lock();
        let monotonic_ms = self.timers.context.monotonic().0;
        backoffs
            .until_ms
            .retain(|_, until_ms| *until_ms > monotonic_ms);
        let mut due_topics = Vec::new();
        let mut wait_ms = None;
        for (topic, first, _) in self.index()?.due.topics() {
            let backoff_ms = backoffs
                .until_ms
                .get(topic)
                .map_or(0, |until_ms| until_ms - monotonic_ms);
            match (first.at_ms - now_ms).max(backoff_ms) {
                _ if only.is_some_and(|only| only != topic) => {}
                0 => due_topics.push((first, topic.to_owned())),
                left_ms => wait_ms = Some(wait_ms.unwrap_or(left_ms).min(left_ms)),
            }
        }
        let wait = Round::Wait(wait_ms.map(|ms: i64| Duration::from_millis(ms.unsigned_abs())));
        if due_topics.is_empty() {
            return Ok(wait);
        }
        due_topics.sort();
        let mut due = self.read_due(&due_topics, now_ms, &mut backoffs);
        // A timer that a running write has claimed is left for later. The end of that claim wakes the thread.
        let claim = timers.claims.any(due.iter().map(|timer| timer.hash));
        if !due.is_empty() && !due.iter().any(|timer| claim.has(timer.hash)) {
            return Ok(wait);
        }
        due.retain(|timer| claim.has(timer.hash));
        self.retain_unchanged(&mut due)?;
        // A single send deletes its timer, and so may use the *reserve*, the space that a full store keeps for writes that free space.
        // A timer that is stored again adds data. It gets a separate write, so that its refusal does not hold up the single sends.
        let (renewed, single): (Vec<_>, Vec<_>) = due.into_iter().partition(|timer| {
            timer.when.is_schedule() || is_misdated(&timer.when, timer.set_ms, now_ms)
        });
        self.fire(&single, WriteKind::Settles, &mut backoffs)?;
        self.fire(&renewed, WriteKind::Adds, &mut backoffs)?;
        Ok(Round::Progress)
    }

    /// Reads an equal share of each topic's due timers, so that a backlog in one topic does not delay the others.
    fn read_due(
        &self,
        topics: &[(DueEntry, String)],
        now_ms: i64,
        backoffs: &mut Backoffs,
    ) -> Vec<PendingTimer> {
        let share = self.write_bytes() / topics.len() as u64;
        let mut reader = TimerReader::new(self);
        let mut due = Vec::new();
        let mut total = 0;
        for (first, name) in topics {
            let target = self.timers.catalog.find(name).ok().flatten();
            let own_limit = target.and_then(|target| target.config().retention_bytes);
            // A write that is large for a topic's own limit would wait until the topic is nearly empty.
            let share = to_usize(share.min(own_limit.unwrap_or(u64::MAX) / 16));
            let entries: Vec<_> = (self.timers.index.lock().due)
                .of(name, *first)
                .take_while(|entry| entry.at_ms <= now_ms)
                .take(ROUND_TIMERS.div_ceil(topics.len()))
                .collect();
            let mut bytes = 0;
            for entry in entries {
                match reader.read(name, entry) {
                    Ok(Some(timer)) if bytes > 0 && bytes + timer.record.bytes() > share => break,
                    Ok(Some(timer)) => {
                        bytes += timer.record.bytes();
                        due.push(timer);
                    }
                    Ok(None) => {}
                    Err(error) => {
                        self.back_off(name, &error, RETRY_MS, backoffs);
                        break;
                    }
                }
            }
            total += bytes;
            if total >= ROUND_BYTES_MAX {
                break;
            }
        }
        due
    }

    /// Stores the `timers`, which are claimed and grouped by topic. After a refusal it finds those that can be stored without the others.
    fn fire(
        &self,
        timers: &[PendingTimer],
        kind: WriteKind,
        backoffs: &mut Backoffs,
    ) -> Result<()> {
        let Some(first) = timers.first() else {
            return Ok(());
        };
        if backoffs.until_ms.contains_key(&first.topic)
            && timers.iter().all(|timer| timer.topic == first.topic)
        {
            return Ok(());
        }
        let stopwatch = Stopwatch::start();
        let Err(error) = self.store_fired(timers, kind) else {
            return Ok(());
        };
        self.timers.context.manager().health().check()?;
        let by_topic = || timers.chunk_by(|a, b| a.topic == b.topic);
        // A refusal may have cost a compaction, which must leave time for the consumers.
        let backoff_ms =
            BACKOFF_MS.max(stopwatch.elapsed().as_millis().try_into().unwrap_or(0) * 4);
        // Such an error concerns the whole topic. Any other is caused by one timer, which halving the write finds.
        let is_about_topic = error.lacks_space() && !self.may_fit_in_halves(timers, kind, &error)
            || error.kind() == ErrorKind::UnknownTopicOrPartition;
        if by_topic().nth(1).is_some() {
            return by_topic().try_for_each(|own| self.fire(own, kind, backoffs));
        } else if is_about_topic
            && kind == WriteKind::Settles
            && !self.is_too_large_for_reserve(first, &error)
        {
            self.back_off(&first.topic, &error, backoff_ms, backoffs);
        } else if is_about_topic || timers.len() == 1 {
            self.postpone(timers, &error, backoff_ms.max(RETRY_MS), backoffs);
        } else {
            let (earlier, later) = timers.split_at(timers.len() / 2);
            self.fire(earlier, kind, backoffs)?;
            self.fire(later, kind, backoffs)?;
        }
        Ok(())
    }

    /// Whether a write of `timers` was refused because it is larger than the store's reserve, which covers any single one.
    pub(super) fn may_fit_in_halves(
        &self,
        timers: &[PendingTimer],
        kind: WriteKind,
        error: &Error,
    ) -> bool {
        timers.len() > 1
            && kind == WriteKind::Settles
            && error.lacks_space()
            && self.timers.context.is_store_refusal(error)
    }

    /// Whether the store, and not the topic, has refused a timer that is larger than a usual write. Smaller ones may still fit.
    fn is_too_large_for_reserve(&self, timer: &PendingTimer, error: &Error) -> bool {
        self.timers.context.is_store_refusal(error)
            && timer.record.bytes() as u64 > self.write_bytes()
    }

    fn store_fired(&self, timers: &[PendingTimer], kind: WriteKind) -> Result<()> {
        let calendar = &self.timers.calendar;
        let now_ms = self.now_ms();
        let mut sends = Vec::new();
        let mut changes = Vec::new();
        for own in timers.chunk_by(|a, b| a.topic == b.topic) {
            let mut records: Vec<&Message> = Vec::new();
            for timer in own {
                if is_misdated(&timer.when, timer.set_ms, now_ms) {
                    changes.push(timer.with_due_time(calendar.first(&timer.when, now_ms)?));
                } else if timer.due_ms > now_ms {
                    // The clock was set back since the timer was found due.
                    self.move_to(timer, timer.due_ms);
                } else if timer.when.is_schedule() {
                    changes.push(timer.with_due_time(calendar.next(
                        &timer.when,
                        timer.due_ms,
                        now_ms,
                    )?));
                    records.push(&timer.record);
                } else {
                    changes.push(timer.tombstone());
                    records.push(&timer.record);
                }
            }
            sends.push((self.timers.catalog.topic(&own[0].topic)?, records));
        }
        sends.push((Arc::clone(&self.topic), changes.iter().collect()));
        self.timers.sends.store_own(&sends, kind)
    }

    fn move_to(&self, timer: &PendingTimer, at_ms: i64) {
        let entry = DueEntry {
            at_ms,
            ..timer.entry
        };
        let mut index = self.timers.index.lock();
        index.due.set(&timer.topic, timer.hash, Some(entry));
    }

    /// Lets the other timers of the topic pass these.
    fn postpone(
        &self,
        timers: &[PendingTimer],
        error: &Error,
        length_ms: i64,
        backoffs: &mut Backoffs,
    ) {
        let at_ms = self.now_ms().saturating_add(length_ms);
        for timer in timers {
            self.move_to(timer, at_ms);
            let mut index = self.timers.index.lock();
            index
                .postponed
                .insert(timer.hash, (timer.topic.clone(), timer.due_ms));
        }
        self.warn(
            &timers[0].topic,
            &error.clone().context(&timers[0].id),
            backoffs,
        );
    }

    fn back_off(&self, topic: &str, error: &Error, length_ms: i64, backoffs: &mut Backoffs) {
        let now_ms = self.timers.context.monotonic().0;
        backoffs
            .until_ms
            .insert(topic.to_owned(), now_ms + length_ms);
        self.warn(topic, error, backoffs);
    }

    fn warn(&self, topic: &str, error: &Error, backoffs: &mut Backoffs) {
        let now_ms = self.timers.context.monotonic().0;
        let warned = &mut backoffs.warned_ms;
        warned.retain(|_, warned_ms| now_ms - *warned_ms < WARNING_INTERVAL_MS);
        if !warned.contains_key(topic) {
            warned.insert(topic.to_owned(), now_ms);
            let text = format_args!(
                "scheduled sends to topic {topic} are overdue, and are tried again: {error}"
            );
            self.timers.context.warn(text);
        }
    }
}
