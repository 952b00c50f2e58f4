//! Makes the sends that are due. Those of all topics share one atomic write, and a failure delays only its own topic or timer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::index::Reading;
use super::{Book, Pending, is_misdated};
use crate::error::{Error, ErrorKind, Result};
use crate::io::Stopwatch;
use crate::store::Message;
use crate::store::engine::Parts;
use crate::store::engine::write::{Growth, store_own};
use crate::store::state::Appointment;
use crate::types::to_usize;

const ROUND_TIMERS: usize = 4096;
/// Each topic of a round gets at least one timer, until they take this much.
const ROUND_BYTES_MAX: usize = 16 << 20;
/// How long a full or missing topic is left alone, at least.
const REST_MS: i64 = 250;
/// How long a timer waits after a failure of its own.
const RETRY_MS: i64 = 1000;
const WARNING_INTERVAL_MS: i64 = 60_000;

/// The topics whose sends have failed. Times are on the monotonic clock.
#[derive(Default)]
pub(super) struct Rests {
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

/// Makes the sends that are due now, also to the topics that rest. With a `topic`, only those.
pub(in crate::store::engine) fn fire_all_due(parts: &Parts, topic: Option<&str>) -> Result<()> {
    let Some(book) = Book::find(parts)?.filter(|_| !parts.is_read_only()) else {
        return Ok(());
    };
    let now_ms = book.now_ms();
    parts.timers.rests.lock().until_ms.clear();
    while matches!(book.fire_round(topic, now_ms)?, Round::Progress) {}
    Ok(())
}

impl Book<'_> {
    /// Fires some of the timers that are due at `now_ms`.
    pub(super) fn fire_round(&self, only: Option<&str>, now_ms: i64) -> Result<Round> {
        let timers = &self.parts.timers;
        let mut rests = timers.rests.lock();
        let monotonic_ms = self.parts.manager.clock().monotonic().0;
        rests
            .until_ms
            .retain(|_, until_ms| *until_ms > monotonic_ms);
        let mut due_topics = Vec::new();
        let mut wait_ms = None;
        for (topic, first, _) in self.index()?.agenda.topics() {
            let rest_ms = rests
                .until_ms
                .get(topic)
                .map_or(0, |until_ms| until_ms - monotonic_ms);
            match (first.at_ms - now_ms).max(rest_ms) {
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
        let mut due = self.read_due(&due_topics, now_ms, &mut rests);
        let claim = timers.claims.any(due.iter().map(|timer| timer.hash));
        if !due.is_empty() && !due.iter().any(|timer| claim.has(timer.hash)) {
            return Ok(wait);
        }
        due.retain(|timer| claim.has(timer.hash));
        self.retain_unchanged(&mut due)?;
        let (renewed, single): (Vec<_>, Vec<_>) = due.into_iter().partition(|timer| {
            timer.when.is_schedule() || is_misdated(&timer.when, timer.set_ms, now_ms)
        });
        self.fire(&single, Growth::None, &mut rests)?;
        self.fire(&renewed, Growth::Lasting, &mut rests)?;
        Ok(Round::Progress)
    }

    /// Reads an equal share of each topic's due timers, topic after topic.
    fn read_due(
        &self,
        topics: &[(Appointment, String)],
        now_ms: i64,
        rests: &mut Rests,
    ) -> Vec<Pending> {
        let share = self.write_bytes() / topics.len() as u64;
        let mut reading = Reading::new(self);
        let mut due = Vec::new();
        let mut total = 0;
        for (first, name) in topics {
            let target = self.parts.catalog.find(name).ok().flatten();
            let own_limit = target.and_then(|target| target.config().retention_bytes);
            let share = to_usize(share.min(own_limit.unwrap_or(u64::MAX) / 16));
            let appointments: Vec<_> = (self.parts.timers.index.lock().agenda)
                .of(name, *first)
                .take_while(|appointment| appointment.at_ms <= now_ms)
                .take(ROUND_TIMERS.div_ceil(topics.len()))
                .collect();
            let mut bytes = 0;
            for appointment in appointments {
                match reading.read(name, appointment) {
                    Ok(Some(timer)) if bytes > 0 && bytes + timer.record.bytes() > share => break,
                    Ok(Some(timer)) => {
                        bytes += timer.record.bytes();
                        due.push(timer);
                    }
                    Ok(None) => {}
                    Err(error) => {
                        self.rest(name, &error, RETRY_MS, rests);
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
    fn fire(&self, timers: &[Pending], growth: Growth, rests: &mut Rests) -> Result<()> {
        let Some(first) = timers.first() else {
            return Ok(());
        };
        let stopwatch = Stopwatch::start();
        let Err(error) = self.store_fired(timers, growth) else {
            return Ok(());
        };
        self.parts.manager.health().check()?;
        let by_topic = || timers.chunk_by(|a, b| a.topic == b.topic);
        // A refusal may have cost a compaction, which must leave time for the consumers.
        let rest_ms = REST_MS.max(stopwatch.elapsed().as_millis().try_into().unwrap_or(0) * 4);
        let is_topics = error.lacks_space() || error.kind() == ErrorKind::UnknownTopicOrPartition;
        if by_topic().nth(1).is_some() {
            return by_topic().try_for_each(|own| self.fire(own, growth, rests));
        } else if is_topics
            && growth == Growth::None
            && !self.is_too_large_for_reserve(first, &error)
        {
            self.rest(&first.topic, &error, rest_ms, rests);
        } else if is_topics || timers.len() == 1 {
            self.postpone(timers, &error, rest_ms.max(RETRY_MS), rests);
        } else {
            let (earlier, later) = timers.split_at(timers.len() / 2);
            self.fire(earlier, growth, rests)?;
            self.fire(later, growth, rests)?;
        }
        Ok(())
    }

    /// Whether the store, and not the topic, has refused a timer that is larger than a usual write. Smaller ones may still fit.
    fn is_too_large_for_reserve(&self, timer: &Pending, error: &Error) -> bool {
        error.path() == Some(&self.parts.dir) && timer.record.bytes() as u64 > self.write_bytes()
    }

    fn store_fired(&self, timers: &[Pending], growth: Growth) -> Result<()> {
        let calendar = &self.parts.timers.calendar;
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
            sends.push((self.parts.catalog.topic(&own[0].topic)?, records));
        }
        sends.push((Arc::clone(&self.topic), changes.iter().collect()));
        store_own(self.parts, &sends, growth)
    }

    fn move_to(&self, timer: &Pending, at_ms: i64) {
        let appointment = Appointment {
            at_ms,
            ..timer.appointment
        };
        let mut index = self.parts.timers.index.lock();
        index
            .agenda
            .set(&timer.topic, timer.hash, Some(appointment));
    }

    /// Lets the other timers of the topic pass these.
    fn postpone(&self, timers: &[Pending], error: &Error, length_ms: i64, rests: &mut Rests) {
        let at_ms = self.now_ms().saturating_add(length_ms);
        for timer in timers {
            self.move_to(timer, at_ms);
            let mut index = self.parts.timers.index.lock();
            index
                .postponed
                .insert(timer.hash, (timer.topic.clone(), timer.due_ms));
        }
        self.warn(
            &timers[0].topic,
            &error.clone().context(&timers[0].id),
            rests,
        );
    }

    fn rest(&self, topic: &str, error: &Error, length_ms: i64, rests: &mut Rests) {
        let now_ms = self.parts.manager.clock().monotonic().0;
        rests.until_ms.insert(topic.to_owned(), now_ms + length_ms);
        self.warn(topic, error, rests);
    }

    fn warn(&self, topic: &str, error: &Error, rests: &mut Rests) {
        let now_ms = self.parts.manager.clock().monotonic().0;
        let warned = &mut rests.warned_ms;
        warned.retain(|_, warned_ms| now_ms - *warned_ms < WARNING_INTERVAL_MS);
        if !warned.contains_key(topic) {
            warned.insert(topic.to_owned(), now_ms);
            let text = format_args!(
                "scheduled sends to topic {topic} are overdue, and are tried again: {error}"
            );
            self.parts.warnings.warn(text);
        }
    }
}
