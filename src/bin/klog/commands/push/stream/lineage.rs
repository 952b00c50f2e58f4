//! Keeps track of which records in the cluster belong to a store's log, and where they are.

use std::collections::BTreeMap;
use std::ops::Range;

use klog::unstable::admin::LogSnapshot;
use klog::{Offset, Result, TopicKind};

use super::Stream;
use crate::cluster::fault::Outcome;
use crate::cluster::fingerprint::{committed_cursor, in_range};
use crate::cluster::lineage::{End, Lineage};
use crate::cluster::offset_map::{OffsetMap, Run};
use crate::cluster::ranges::RANGES_MAX;
use crate::cluster::sender::Sender;
use crate::cluster::state::{LogState, Unconsumed, drops_finished};

/// The most foreign ranges of a store that has no state. Many such stores may feed one topic, and each progress record has the ranges.
const PLAIN_RANGES_MAX: usize = 16;

/// The keys that a table must send again, each with the offset of its latest record. A key without one gets a tombstone.
pub(crate) type Corrections = BTreeMap<Vec<u8>, Option<Offset>>;

/// The records of a log that a snapshot needs.
#[derive(Clone)]
pub(crate) struct Needs {
    pub(super) records: Unconsumed,
    /// Whether the stream passes what retention has deleted, without a new session.
    pub(super) skips_deleted: bool,
    /// The log's truncation counter when the snapshot was taken.
    pub(super) truncations: u64,
}

impl Needs {
    pub(crate) fn of(log: &LogSnapshot, truncations: u64, skips_deleted: bool) -> Self {
        let records = if drops_finished(&log.declaration) {
            Unconsumed::of(&log.groups, log.offsets.end)
        } else {
            Unconsumed::all_from(log.offsets.start)
        };
        Self {
            records,
            skips_deleted,
            truncations,
        }
    }
}

impl Stream {
    /// Makes a resumed stream note where its records are. `stored` is its log in the latest state.
    pub(crate) fn begin_tracking(&mut self, stored: Option<&LogState>) {
        let Some(lineage) = &self.progress.lineage else {
            return;
        };
        let stored = stored.filter(|stored| stored.lineage == lineage.id);
        let mut map = stored.map_or_else(OffsetMap::default, |stored| stored.map.clone());
        map.insert(Run {
            local: Offset::ZERO..lineage.restored_below,
            records: lineage.restored_below.0,
            target: 0,
        });
        map.truncate(self.progress.next);
        self.state.map = Some(map);
        self.state.is_restorable = true;
        self.is_dirty |= !lineage.has_states;
    }

    /// Adds what the cluster has acknowledged to the progress. The transaction has sent the offsets from `from` on. `is_alone` says that
    /// no other log of the directory has the same target.
    pub(crate) fn note_acknowledged(&mut self, sender: &Sender, from: Offset, is_alone: bool) {
        let before = self.progress.target_range().end;
        if let Some((map, runs)) = self.state.map.as_mut().zip(sender.take_runs(&self.target)) {
            // A check may have moved the stream back, to offsets that were reused.
            let from = runs.first().map_or(from, |run| run.local.start.min(from));
            map.truncate(from);
            map.cover(from..self.progress.next, before, runs);
        }
        let progress = &mut self.progress;
        progress.target_next = progress.target_next.max(sender.end_of(&self.target));
        let sent = sender.offsets_in(&self.target);
        if let Some(lineage) = &mut progress.lineage {
            if is_alone && sent.iter().next().is_some() {
                lineage
                    .gaps
                    .add_transaction(before, lineage.end == End::Marked, &sent);
                if sender.is_transactional {
                    lineage.end = End::Marked;
                }
            } else if !is_alone {
                lineage.gaps.known_from = progress.target_next.max(lineage.gaps.known_from);
            }
            lineage.gaps.bound_foreign(if self.state.is_restorable {
                RANGES_MAX
            } else {
                PLAIN_RANGES_MAX
            });
            lineage.counts.add(self.records);
            if lineage.end == End::Open {
                lineage.end = End::Unmarked;
            }
            // A push that has sent nothing leaves the latest state valid.
            lineage.has_states =
                self.state.map.is_some() || lineage.has_states && self.records == 0;
        }
    }

    /// Sends the log again, after the records that the cluster has. A state then has none of those.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.restart_at(self.progress.target_range().end)
    }

    /// As [`Self::restart`], in a partition that ends at `target_end`.
    pub(crate) fn restart_at(&mut self, target_end: i64) -> Result<()> {
        let new = Lineage::starting_at(target_end)?;
        self.progress.lineage = Some(match self.progress.lineage.take() {
            Some(earlier) => new.after(earlier),
            None => new,
        });
        self.state.corrections.clear();
        self.progress.complete_at = None;
        self.progress.last = None;
        self.progress.epoch = None;
        self.move_to(self.log.start_offset());
        self.gaps_known_below = self.log.end_offset();
        if let Some(timers) = &mut self.state.timers {
            timers.must_restart = false;
        }
        self.is_dirty = true;
        Ok(())
    }

    /// Warns, and [restarts](Self::restart) a log whose records in the cluster can no longer make up a state.
    pub(crate) fn send_again(&mut self, why: &str) -> Result<()> {
        let name = self.log.partition();
        eprintln!("klog: warning: {name} is sent again from its start, because {why}");
        self.restart()
    }

    /// Completes the lineage of a resumed stream. The cluster's partition ends at `end`, and `others` has the offsets of other sources.
    pub(crate) fn catch_up(&mut self, end: i64, others: &[Range<i64>]) {
        let recorded = self.progress.target_range().end;
        let Some(lineage) = &mut self.progress.lineage else {
            return;
        };
        if lineage.end == End::Open {
            // These may be records that an interrupted push has sent, and that will be sent again.
            let unrecorded = recorded.max(lineage.gaps.known_from)..end;
            lineage.gaps.foreign.insert(unrecorded.clone());
            lineage.has_diverged |= !lineage.gaps.undo(Some(unrecorded));
            lineage.end = End::Unmarked;
            self.progress.target_next = recorded.max(end);
            self.is_dirty = true;
        }
        if lineage.gaps.prune(others) {
            lineage.counts.kept = None;
        }
        self.state.ranges_at_start = lineage.gaps.foreign_count();
    }

    /// Whether a new session should prune the foreign ranges, before the bound drops one of another source.
    pub(crate) fn needs_pruning(&self) -> bool {
        let count = self
            .progress
            .lineage
            .as_ref()
            .map_or(0, |lineage| lineage.gaps.foreign_count());
        // Each session gets half of what is left, until that is not worth another.
        let left = RANGES_MAX.saturating_sub(self.state.ranges_at_start);
        left >= RANGES_MAX / 16 && count >= self.state.ranges_at_start + left / 2
    }

    /// Notes that records will follow without a transaction. Returns whether the cluster must get that progress first, so that a restore
    /// takes no unrecorded one for another client's.
    pub(crate) fn open_end(&mut self) -> bool {
        let lineage = self.progress.lineage.as_mut();
        lineage.map(|lineage| lineage.end = End::Open).is_some()
    }

    /// Sends the corrections. They have no local offsets of their own, so they must be acknowledged before other records are tracked.
    pub(crate) fn send_corrections(&mut self, sender: &Sender) -> Outcome<()> {
        if self.state.corrections.is_empty() {
            return Ok(());
        }
        for (key, latest) in std::mem::take(&mut self.state.corrections) {
            let Some(offset) = latest else {
                sender.send_tombstone(&self.target, &key)?;
                self.records += 1;
                continue;
            };
            let mut cursor = committed_cursor(&self.log, offset);
            // If it has been compacted away since, a later record of its key will follow.
            if let Some(record) = cursor
                .next_records(1)?
                .get(0)
                .filter(|record| record.offset == offset)
            {
                sender.send(&self.target, &record)?;
                self.records += 1;
            }
        }
        sender.flush()?;
        if let Some(lineage) = &mut self.progress.lineage {
            lineage
                .corrected
                .extend(sender.offsets_in(&self.target).iter());
            lineage.has_diverged |= lineage.corrected.keep_last(RANGES_MAX).is_some();
        }
        Ok(())
    }

    /// Whether the snapshot needs records that an earlier state has given up.
    pub(crate) fn needs_dropped(&self) -> bool {
        let Some((lineage, needs)) = self
            .progress
            .lineage
            .as_ref()
            .zip(self.state.needs.as_ref())
        else {
            return false;
        };
        let is_back = |offsets: Range<Offset>| {
            needs.records.has_any_in(&offsets)
                && in_range(&self.log, offsets)
                    .next()
                    .is_some_and(|found| found.is_ok())
        };
        lineage
            .dropped
            .iter()
            .any(|range| is_back(Offset(range.start)..Offset(range.end)))
    }

    /// Whether an offset of the cluster may have one of the log's records, in its order.
    pub(crate) fn may_have_sent(&self, offset: i64) -> bool {
        let lineage = self.progress.lineage.as_ref();
        lineage.is_none_or(|lineage| {
            offset >= lineage.floor
                && !lineage.gaps.contains(offset)
                && !lineage.corrected.contains(offset)
        })
    }

    pub(crate) fn must_restart_timers(&self) -> bool {
        self.state
            .timers
            .as_ref()
            .is_some_and(|timers| timers.must_restart)
    }

    /// Notes offsets without a record. Among the timers they may have had the tombstone of one that the cluster has.
    pub(super) fn note_gap(&mut self, gap: &Range<Offset>) {
        self.state.is_outdated |= if self.log.config().kind() == Some(TopicKind::Table) {
            // Only a record before the active segment supersedes another, and the snapshot has those.
            let segments = self.log.segments();
            segments
                .last()
                .is_none_or(|active| active.base_offset() > self.state.bound)
        } else {
            self.state
                .needs
                .as_ref()
                .is_none_or(|needs| needs.records.has_any_in(gap))
        };
        if let Some(timers) = &mut self.state.timers {
            timers.must_restart |= gap.end > self.gaps_known_below;
            self.state.is_outdated |= timers.must_restart;
        }
    }

    /// Notes that the cluster's records no longer add up to the log.
    pub(crate) fn note_divergence(&mut self) {
        if let Some(lineage) = &mut self.progress.lineage {
            lineage.has_diverged = true;
        }
    }

    /// Whether the record with this key is the timer of a topic that is not pushed.
    pub(super) fn is_foreign_timer(&self, key: Option<&[u8]>) -> bool {
        let topics = self.state.timers.as_ref().map(|timers| &timers.topics);
        let Some(topics) = topics.filter(|topics| !topics.is_empty()) else {
            return false;
        };
        let topic = key.and_then(klog::unstable::admin::timer_topic);
        topics.iter().all(|name| Some(&**name) != topic)
    }
}
