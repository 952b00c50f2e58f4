//! Fires the *timers*, a store's sends for later, when they are due: makes each send, and deletes the timer in the same atomic write.
//! A *schedule* is stored again with its next time instead. A timer whose [provisional time](crate::store::owner::clock) must be
//! added or dropped is stored again too, and sends nothing yet.
//!
//! A *round* reads the due timers, and *claims* them: it locks their ids against changes. The sends to all topics then share one write,
//! and so one sync. If that is refused, it is divided until the refusal is down to one topic or one timer. Only that one waits: a topic
//! *backs off*, and a timer is *postponed* in memory while the others pass it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::due::DueEntry;
use super::index::TimerReader;
use super::pending::PendingTimer;
use super::{TimerLog, Timers};
use crate::error::{Error, ErrorKind, Result};
use crate::io::{Stopwatch, thread};
use crate::log::lock_order::{Held, Level};
use crate::store::owner::clock::Now;
use crate::store::owner::space::Author;
use crate::types::{Offset, to_usize};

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
    /// Lets the next topic of this name start without a backoff, and with its own warnings.
    pub(super) fn forget_failures(&self, topic: &str) {
        let _order = Held::enter(Level::FiringRound);
        let mut backoffs = self.backoffs.lock();
        backoffs.until_ms.remove(topic);
        backoffs.warned_ms.remove(topic);
    }

    /// Makes the sends that are due now, also to the topics that back off. With a `topic`, only those.
    pub(crate) fn fire_all_due(&self, topic: Option<&str>) -> Result<()> {
        let Some(timer_log) = self.log()?.filter(|_| !self.context.is_read_only()) else {
            return Ok(());
        };
        // The bindings round a time up, so a send for the present time is due only in the next millisecond. It must not be early.
        let at_ms = timer_log.now().wall_ms.saturating_add(1);
        let offset = Offset::ZERO;
        let next = (timer_log.index()?.due)
            .of(topic.unwrap_or_default(), DueEntry { at_ms, offset })
            .next();
        if next.is_some_and(|next| next.at_ms == at_ms) {
            thread::sleep(Duration::from_millis(1));
        }
        // The time is fixed, so that the loop ends although a schedule becomes due again.
        let now_ms = timer_log.now().wall_ms;
        self.backoffs.lock().until_ms.clear();
        while matches!(timer_log.fire_round(topic, now_ms)?, Round::Progress) {}
        Ok(())
    }
}

/// Keeps the timers of each topic up to the first that is not wanted, so that no send passes an earlier one.
fn retain_first(timers: &mut Vec<PendingTimer>, is_wanted: impl Fn(&PendingTimer) -> bool) {
    let mut stopped_topic = None;
    timers.retain(|timer| {
        if stopped_topic.as_ref() != Some(&timer.topic) && !is_wanted(timer) {
            stopped_topic = Some(timer.topic.clone());
        }
        stopped_topic.as_ref() != Some(&timer.topic)
    });
}

impl TimerLog<'_> {
    /// Fires some of the timers that are due at `now_ms`.
    pub(super) fn fire_round(&self, only: Option<&str>, now_ms: i64) -> Result<Round> {
        let timers = self.timers;
        let _order = Held::enter(Level::FiringRound);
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
        let claim = timers.claims.any(due.iter().map(|timer| timer.hash));
        let was_empty = due.is_empty();
        // A timer that a running write has claimed is left for later. The end of that claim wakes the thread.
        retain_first(&mut due, |timer| claim.has(&timer.hash));
        if due.is_empty() && !was_empty {
            return Ok(wait);
        }
        let index = self.index()?;
        retain_first(&mut due, |timer| {
            index.due.get(timer.hash).map(|now| now.offset) == Some(timer.entry.offset)
        });
        drop(index);
        self.fire(&due.iter().collect::<Vec<_>>(), &mut backoffs)?;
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
    fn fire(&self, timers: &[&PendingTimer], backoffs: &mut Backoffs) -> Result<()> {
        let Some(first) = timers.first() else {
            return Ok(());
        };
        if backoffs.until_ms.contains_key(&first.topic)
            && timers.iter().all(|timer| timer.topic == first.topic)
        {
            return Ok(());
        }
        let now = self.now();
        // A single send deletes its timer, and so may use the *reserve*, the space that a full store keeps for writes that free space.
        // A timer that is stored again adds data.
        let (ending, staying): (Vec<_>, Vec<_>) =
            timers.iter().partition(|timer| timer.ends_by(now));
        let author = if staying.is_empty() {
            Author::Timer
        } else {
            Author::Sender
        };
        let stopwatch = Stopwatch::start();
        let Err(error) = self.store_fired(timers, author, now) else {
            return Ok(());
        };
        self.timers.context.manager().health().check()?;
        let by_topic = || timers.chunk_by(|a, b| a.topic == b.topic);
        // A refusal may have cost a compaction, which must leave time for the consumers.
        let backoff_ms =
            BACKOFF_MS.max(stopwatch.elapsed().as_millis().try_into().unwrap_or(0) * 4);
        // Such an error concerns the whole topic. Any other is caused by one timer, which halving the write finds.
        let is_about_topic = error.lacks_space()
            && !Self::may_fit_in_halves(timers.len(), author, &error)
            || error.kind() == ErrorKind::UnknownTopicOrPartition;
        let is_store_full = error.is_directory_full();
        if by_topic().nth(1).is_some() {
            return by_topic().try_for_each(|own| self.fire(own, backoffs));
        } else if is_store_full && !ending.is_empty() && !staying.is_empty() {
            // A send may pass an earlier one of its topic here, because a full store must be able to get rid of its timers.
            self.fire(&ending, backoffs)?;
            self.fire(&staying, backoffs)?;
        } else if is_about_topic
            && (!is_store_full
                || author == Author::Timer && first.record.bytes() as u64 <= self.write_bytes())
        {
            self.back_off(&first.topic, &error, backoff_ms, backoffs);
        } else if is_about_topic || timers.len() == 1 {
            // Smaller timers, or single sends, may still fit.
            self.postpone(timers, &error, backoff_ms.max(RETRY_MS), backoffs);
        } else {
            let (earlier, later) = timers.split_at(timers.len() / 2);
            self.fire(earlier, backoffs)?;
            self.fire(later, backoffs)?;
        }
        Ok(())
    }

    /// Whether a write of `count` timers was refused because it is larger than the store's reserve, which covers any single one.
    pub(super) fn may_fit_in_halves(count: usize, author: Author, error: &Error) -> bool {
        count > 1 && author == Author::Timer && error.is_directory_full()
    }

    fn store_fired(&self, timers: &[&PendingTimer], author: Author, now: Now) -> Result<()> {
        let calendar = &self.timers.calendar;
        let mut sends = Vec::new();
        let mut changes = Vec::new();
        let mut continuing = BTreeSet::new();
        for own in timers.chunk_by(|a, b| a.topic == b.topic) {
            let mut due = Vec::new();
            for timer in own {
                if timer.timing.fires_ms(now) <= now.wall_ms {
                    due.push(*timer);
                    changes.push(if timer.when.is_schedule() {
                        timer.after_firing(calendar, now)?
                    } else {
                        timer.tombstone()
                    });
                } else if timer.timing.is_outdated(now) {
                    changes.push(timer.stored_again(calendar, now)?);
                    continuing.insert(timer.hash);
                } else {
                    // The clock was set since the timer was found due.
                    let at_ms = timer.timing.next_check_ms(now);
                    self.timers.index.lock().move_to(timer, at_ms);
                }
            }
            sends.push((self.timers.catalog.topic(&own[0].topic)?, due));
        }
        if continuing.is_empty() {
            return self.store_sends(&sends, &changes, author);
        }
        self.timers.index.lock().continuing = continuing;
        let stored = self.store_sends(&sends, &changes, author);
        // The index must see these records while their timers are claimed. After a failure their delays only start again.
        drop(self.index());
        self.timers.index.lock().continuing.clear();
        stored
    }

    /// Lets the other timers of the topic pass these.
    fn postpone(
        &self,
        timers: &[&PendingTimer],
        error: &Error,
        length_ms: i64,
        backoffs: &mut Backoffs,
    ) {
        let now = self.now();
        for timer in timers {
            let mut index = self.timers.index.lock();
            index.move_to(timer, now.wall_ms.saturating_add(length_ms));
            let late = (timer.topic.clone(), timer.timing.fires_ms(now));
            index.postponed.insert(timer.entry.offset, late);
        }
        // A timer that only lacks its provisional time is not late.
        let is_due = |timer: &&PendingTimer| timer.timing.fires_ms(now) <= now.wall_ms;
        if let Some(first) = timers.iter().copied().find(is_due) {
            self.warn(&first.topic, &error.clone().context(&first.id), backoffs);
        }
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
