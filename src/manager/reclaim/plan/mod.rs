//! The rules for freeing space: from the state of the logs and a request to the next steps, or to the reason for refusing. No I/O.
//!
//! Cheap steps that lose nothing come first. Unread records are deleted only if that makes the write fit. What a compaction frees is
//! unknown beforehand, so the caller plans again after each list of steps.
//!
//! `Planner::STEPS` has all steps. Under a size limit, a write takes these main ones until there is enough space:
//!
//! 1. It removes deleted files, expired and consumed segments, zeros, the copy of an interrupted move, and old producer snapshots.
//! 2. It compacts the segments of a store's queues that are at least half finished, or the others if that frees an eighth of the
//!    limit. Then it compacts the compacted topics that have grown by a quarter.
//! 3. It splits partly consumed segments if that frees about an eighth of the limit, and shortens a store's journal.
//! 4. It deletes the oldest records of the topics with `klog.on.full=delete`, whichever topic the write is for, if that frees enough.
//! 5. It compacts the queues if that frees a 64th of the limit, or anything for a handler's write and one that frees space.
//! 6. It compacts any compacted topic that has changed, or whose tombstones have expired.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use super::state::{FREE_DISK, Keeper, LogState, RAISE_LIMIT, SegmentState, State};
use crate::io::{Bound, Budget, Rank, Request, Usage};
use crate::manager::cleaning::Availability;
use crate::manager::for_store::queues::{Sparse, choose};
use crate::types::Offset;

/// The most that a rewrite may take from the reserve of a full disk.
const RESERVED_REWRITE_BYTES: u64 = 256 << 10;

/// What a store's journal keeps when it shrinks.
const JOURNAL_BYTES_MIN: u64 = 16 << 10;
/// If the consumers of a queue have finished nothing for this long, they are not about to free a whole segment.
const QUEUE_IDLE_MS: u64 = 200;
/// As [`QUEUE_IDLE_MS`], before a rewrite that may free only a single job.
const URGENT_IDLE_MS: u64 = 1000;
/// A pass over a table with few new records rewrites all of it. So consumers must be idle for a second per megabyte, up to this.
const TABLE_IDLE_MS_MAX: u64 = 10_000;

/// What to do with one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Delete the segments that retention would delete.
    Expire,
    /// Delete the segments below this offset, whose records are consumed or deleted.
    DeleteSpent(Offset),
    /// Delete the segments below this offset, read or not.
    DeleteOldest(Offset),
    /// Split the segment with this base offset near a position.
    Split(Offset, u64),
    Compact,
    /// Remove the finished records from a segment of a queue.
    CompactQueue(Sparse),
    TrimZeros,
    DropSnapshots,
}

/// Each step has the index of its log.
pub(super) type Steps = Vec<(usize, Step)>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Run(Steps),
    /// Delete the copy of an interrupted move.
    DropFuture,
    /// Shorten a store's journal to this length.
    ShrinkJournal(u64),
    /// Another thread's compaction, retention or move may free space.
    Wait,
    /// The write may take this much of the headroom, which no rewrite needs.
    Lend(u64),
    /// What holds the space, and the remedy.
    Refuse(String),
}

/// The plan that takes `steps`, or `None` if there are none.
fn run(steps: impl IntoIterator<Item = (usize, Step)>) -> Option<Plan> {
    let steps = Steps::from_iter(steps);
    (!steps.is_empty()).then_some(Plan::Run(steps))
}

/// Plans for a full disk that has no budget, or for a log at its own limit. No unread record is deleted, because another process may take whatever is
/// freed. Only a segment with few unfinished jobs is rewritten, because a full disk has no space for more.
pub(super) fn without_headroom(state: &State) -> Plan {
    let small = state
        .sparse()
        .filter(|(_, sparse)| sparse.kept() <= RESERVED_REWRITE_BYTES)
        .map(|(at, sparse)| (at, sparse.with_spent_as_finished()));
    free_without_rewrite(state, 1)
        .or_else(|| compact_queue(small, u64::MAX))
        .or_else(|| state.has_busy_log().then_some(Plan::Wait))
        .unwrap_or_else(|| Plan::Refuse(state.explain(0, RAISE_LIMIT)))
}

/// Plans for a write that does not fit under `klog.dir.max.bytes`, on the disk of a store, or under the limit of a store's topic.
pub(super) fn at_limit(state: &State, usage: Usage, request: &Request) -> Plan {
    let planner = Planner::new(state, usage, request);
    for step in Planner::STEPS {
        if let Some(plan) = step(&planner) {
            return plan;
        }
    }
    Plan::Refuse(planner.explain())
}

/// Plans for a directory that appends have brought close to `klog.dir.max.bytes`. The steps that only avoid a refusal are left out.
pub(super) fn ahead_of_writers(state: &State, usage: Usage, request: &Request) -> Plan {
    let planner = Planner::new(state, usage, request);
    // No write needs this space yet, so it is not worth most of a small ring, or the copy of a move that may be resumed.
    let is_ring_large = planner.deletable() >= 4 * planner.gap;
    let count = Planner::LOSSLESS_STEPS + usize::from(is_ring_large);
    match Planner::STEPS[..count]
        .iter()
        .find_map(|step| step(&planner))
    {
        None | Some(Plan::DropFuture) => Plan::Refuse(String::new()),
        Some(plan) => plan,
    }
}

/// The steps that need no space and lose nothing that a reader may still want.
fn free_without_rewrite(state: &State, wanted: u64) -> Option<Plan> {
    let each = |step, applies: fn(&LogState) -> bool| {
        let logs = state.available().filter(|(_, log)| applies(log));
        run(logs.map(|(at, _)| (at, step)))
    };
    each(Step::Expire, |log| log.has_expired)
        .or_else(|| delete_spent(state, wanted))
        .or_else(|| each(Step::TrimZeros, |log| log.slack.zeros > 0))
        .or_else(|| state.has_future.then_some(Plan::DropFuture))
}

/// Compacts the best of `all` segments. One that writes more than it frees is taken only if all together free `worthwhile` bytes.
fn compact_queue(
    all: impl Iterator<Item = (usize, Sparse)> + Clone,
    worthwhile: u64,
) -> Option<Plan> {
    run(choose(all, worthwhile).map(|(at, sparse)| (at, Step::CompactQueue(sparse))))
}

/// Deletes spent segments, the oldest of all logs first, until `wanted` bytes are freed.
fn delete_spent(state: &State, wanted: u64) -> Option<Plan> {
    let mut all = Vec::new();
    for (at, log) in state.available() {
        // A segment cannot go before an earlier one of its log, so it counts as no older than those.
        let (mut time, mut left) = (i64::MIN, log.bytes());
        for segment in log.below(log.spent_below) {
            time = time.max(segment.times.1);
            all.push((time, left, at, segment));
            left -= segment.bytes;
        }
    }
    // An active segment frees the least, because its log needs another. Of equally old ones, that of the longer log comes first.
    all.sort_by_key(|(time, left, _, segment)| (segment.is_active, *time, Reverse(*left)));
    let mut ends = BTreeMap::new();
    let mut freed = 0;
    for (_, _, at, segment) in all {
        if freed >= wanted {
            break;
        }
        freed += segment.bytes;
        ends.insert(at, Step::DeleteSpent(segment.end));
    }
    run(ends)
}

struct Planner<'a> {
    state: &'a State,
    usage: Usage,
    budget: Budget,
    request: &'a Request,
    /// The bytes that must be freed.
    gap: u64,
}

impl<'a> Planner<'a> {
    fn new(state: &'a State, usage: Usage, request: &'a Request) -> Self {
        Self {
            state,
            usage,
            budget: usage.budget,
            request,
            gap: usage.shortfall(request),
        }
    }
}

/// The steps. The comment on each gives the reason for its place in the order.
impl Planner<'_> {
    /// The first step that returns a plan is taken.
    const STEPS: [fn(&Self) -> Option<Plan>; 18] = [
        Self::free_without_rewrite,
        Self::await_rewrite,
        Self::drop_many_snapshots,
        Self::compact_sparse_queues,
        Self::compact_grown,
        Self::split_much_spent,
        Self::shrink_journal,
        Self::delete_oldest,
        Self::compact_thin_queues,
        Self::lend_to_crowded,
        Self::compact_any_queue,
        Self::split_any_spent,
        Self::lend_for_few_changes,
        Self::compact_changed,
        Self::split_held,
        Self::drop_few_snapshots,
        Self::await_other_thread,
        Self::lend,
    ];

    /// How many steps there are before `delete_oldest`.
    const LOSSLESS_STEPS: usize = 7;

    /// Takes the steps that need no space. A little more than the gap saves a plan for each small segment.
    fn free_without_rewrite(&self) -> Option<Plan> {
        free_without_rewrite(self.state, self.gap.max(self.budget.segment_bytes() / 4))
    }

    /// Waits for another thread's rewrite, because its files inflate the gap.
    fn await_rewrite(&self) -> Option<Plan> {
        self.state.is_rewriting.then_some(Plan::Wait)
    }

    /// Old producer snapshots must not cost a deleting topic more than an eighth of the limit. Dropping them takes a checkpoint for each log.
    fn drop_many_snapshots(&self) -> Option<Plan> {
        self.drop_snapshots(self.budget.scale() / 8)
    }

    /// Compacts a segment of a queue. This writes no more than it frees, or keeps finished jobs from costing a ring more than an eighth of
    /// the limit.
    fn compact_sparse_queues(&self) -> Option<Plan> {
        compact_queue(self.state.sparse(), self.budget.scale() / 8)
    }

    /// Half of the limit is guaranteed to live records, so consumed records must not take it.
    fn split_much_spent(&self) -> Option<Plan> {
        self.split_spent(false)
    }

    /// Returns the space of finished jobs to producers, once there is enough of it to justify several rewrites.
    fn compact_thin_queues(&self) -> Option<Plan> {
        self.compact_thin(self.budget.scale() / 64)
    }

    /// Lends headroom in a store that was opened with its reserve in use. Old data has taken the reserve, so each write would otherwise
    /// rewrite a segment for the little that the last one has freed.
    fn lend_to_crowded(&self) -> Option<Plan> {
        if !self.may_borrow_all() {
            return None;
        }
        self.lend()
    }

    /// Compacts a queue for any gain, if the write is urgent. The space of finished jobs may be spread over all segments, and the next job
    /// needs all of it.
    fn compact_any_queue(&self) -> Option<Plan> {
        if !self.is_urgent() {
            return None;
        }
        self.compact_thin(0)
    }

    /// As [`Self::compact_any_queue`], for a log that is not a store's queue.
    fn split_any_spent(&self) -> Option<Plan> {
        self.split_spent(self.is_urgent())
    }

    /// Lends headroom instead of compacting tables that have hardly changed. A consumer that writes to a table would otherwise compact it
    /// for each record.
    fn lend_for_few_changes(&self) -> Option<Plan> {
        if !self.has_hardly_changed() {
            return None;
        }
        self.lend()
    }

    /// Each drop costs a checkpoint, so a few snapshots are deleted only to avoid a refusal.
    fn drop_few_snapshots(&self) -> Option<Plan> {
        self.drop_snapshots(self.gap.min(self.budget.segment_bytes() / 8))
    }

    /// The other steps have left out a log on which another thread works.
    fn await_other_thread(&self) -> Option<Plan> {
        self.state.has_busy_log().then_some(Plan::Wait)
    }

    /// Whether the write is worth a rewrite for any gain.
    fn is_urgent(&self) -> bool {
        self.request.rank != Rank::Plain && !self.waits_for_any(URGENT_IDLE_MS)
    }

    /// The reason for a refusal: what holds the space, and the remedy.
    fn explain(&self) -> String {
        let (taken, more) = match self.budget.bound {
            Bound::Limit => (self.usage.taken, RAISE_LIMIT),
            Bound::Disk { .. } => (self.usage.taken, FREE_DISK),
            Bound::Topic { .. } => (0, RAISE_LIMIT),
        };
        let holders = self.state.explain(taken, more);
        if self.request.rank != Rank::Retained {
            return holders;
        }
        format!(
            "{holders}. This write frees too little to use the remaining headroom; a tombstone stays for delete.retention.ms, so delete or shrink larger values first"
        )
    }

    /// Whether the write can wait, and the consumers of `log` have finished a record within `idle_ms`. They will soon free a
    /// whole segment, so it is better refused for now than served by a costly step.
    fn waits_for(&self, log: &LogState, idle_ms: u64) -> bool {
        self.request.can_wait && log.idle_ms.is_some_and(|idle| idle < idle_ms)
    }

    fn waits_for_any(&self, idle_ms: u64) -> bool {
        let logs = &self.state.logs;
        logs.iter().any(|log| self.waits_for(log, idle_ms))
    }

    /// Compacts a segment of a queue although that writes more than it frees, if all such segments together free `worthwhile` bytes.
    fn compact_thin(&self, worthwhile: u64) -> Option<Plan> {
        let thin = self
            .state
            .sparse()
            .filter(|(at, _)| !self.waits_for(&self.state.logs[*at], QUEUE_IDLE_MS))
            .map(|(at, sparse)| (at, sparse.with_spent_as_finished()));
        compact_queue(thin, worthwhile)
    }

    /// Shortens a store's journal. The journal has grown for speed while there was space. It keeps enough for a small write, or for this
    /// one.
    fn shrink_journal(&self) -> Option<Plan> {
        let uses_journal = self.request.reused > 0;
        let own = if uses_journal { self.request.bytes } else { 0 };
        let kept = (own + JOURNAL_BYTES_MIN).next_multiple_of(self.budget.block);
        (self.state.journal_bytes > kept && !self.waits_for_any(QUEUE_IDLE_MS))
            .then_some(Plan::ShrinkJournal(kept))
    }

    /// Drops the old producer snapshots of all logs, if together they have `least` bytes or more.
    fn drop_snapshots(&self, least: u64) -> Option<Plan> {
        let logs = self
            .state
            .available()
            .filter(|(_, log)| log.slack.snapshots > 0);
        let total: u64 = logs.clone().map(|(_, log)| log.slack.snapshots).sum();
        if total < least {
            return None;
        }
        run(logs.map(|(at, _)| (at, Step::DropSnapshots)))
    }

    /// The compacted logs that have changed since their last pass, with their new and their clean bytes.
    fn changed(&self) -> impl Iterator<Item = (usize, u64, u64)> + Clone {
        self.state.available().filter_map(|(at, log)| {
            let table = log.table.filter(|table| table.has_changed)?;
            Some((at, table.dirty_bytes, table.clean_bytes))
        })
    }

    /// Compacts before a deleting topic loses records, if the gain is likely to be worth the rewrite.
    fn compact_grown(&self) -> Option<Plan> {
        let deletable = self.deletable();
        let grown = self.changed().filter(|&(_, dirty, clean)| {
            dirty > self.budget.roll_bytes() && dirty >= (clean / 4).min(deletable)
        });
        let total: u64 = grown.clone().map(|(_, dirty, _)| dirty).sum();
        if total < self.budget.segment_bytes() {
            return None;
        }
        let (at, ..) = grown.max_by_key(|(_, dirty, _)| *dirty)?;
        run([(at, Step::Compact)])
    }

    /// Whether tables have changed, but each by less than a roll takes, and no other thread works on a log.
    fn has_hardly_changed(&self) -> bool {
        let dirty = self.changed().map(|(_, dirty, _)| dirty).max();
        !self.state.has_busy_log() && dirty.is_some_and(|dirty| dirty < self.budget.roll_bytes())
    }

    /// Compacts the table with the most new bytes. No write is refused while a table holds replaced values, unless consumers are about to
    /// free space more cheaply.
    fn compact_changed(&self) -> Option<Plan> {
        let is_worthwhile = |&(_, dirty, clean): &(usize, u64, u64)| {
            dirty > self.budget.scale() / 32
                || !self.waits_for_any(((dirty + clean) / 1000).min(TABLE_IDLE_MS_MAX))
        };
        let worthwhile = self.changed().filter(is_worthwhile);
        let (at, ..) = worthwhile.max_by_key(|(_, dirty, _)| *dirty)?;
        run([(at, Step::Compact)])
    }

    /// What the files of the new segments take once the first part of a split segment is deleted.
    fn split_cost(&self, segment: &SegmentState) -> u64 {
        self.budget.block + u64::from(segment.is_active) * self.budget.roll_bytes()
    }

    fn has_room_to_split(&self, segment: &SegmentState) -> bool {
        let needed = segment.bytes + self.budget.roll_bytes() + self.split_cost(segment);
        self.usage.taken + needed <= self.usage.upkeep_ceiling()
    }

    /// Whether so much is stuck in partly used segments that refusing a write could break the guarantee for half of the limit.
    fn has_much_stuck(&self) -> bool {
        let mut stuck = 0;
        for (_, log) in self.state.available() {
            let (_, held_bytes) = log.table.and_then(|table| table.held).unwrap_or_default();
            stuck += log.spent_bytes.max(held_bytes);
        }
        // The guarantee applies only to a limit. A store's share of its disk says nothing about how much is live.
        let is_disk = matches!(self.budget.bound, Bound::Disk { .. });
        !is_disk && self.usage.taken.saturating_sub(stuck) <= self.budget.limit / 4 * 3
            || stuck >= self.budget.scale() / 8
    }

    /// Splits off the spent records of a segment. An ordinary write waits instead for its consumers to finish the segment.
    fn split_spent(&self, is_urgent: bool) -> Option<Plan> {
        let has_much_stuck = self.has_much_stuck();
        let gains = self.state.available().filter_map(|(at, log)| {
            let first = log.segments.first().filter(|first| first.can_split)?;
            let gain = log.spent_bytes.saturating_sub(self.split_cost(first));
            let is_worthwhile = has_much_stuck && log.spent_bytes >= first.bytes / 16
                || is_urgent && self.has_room_to_split(first);
            let split = Step::Split(first.base, log.spent_bytes);
            (gain > 0 && is_worthwhile).then_some((gain, at, split))
        });
        let total: u64 = gains.clone().map(|(gain, ..)| gain).sum();
        let tables: u64 = self.changed().map(|(_, dirty, clean)| dirty + clean).sum();
        if total + tables + self.deletable() + self.excess_headroom() < self.gap {
            return None;
        }
        let (_, at, step) = gains.max_by_key(|(gain, ..)| *gain)?;
        run([(at, step)])
    }

    /// Splits off the records of a compacted segment that precede a group's position, a transaction or the compaction lag.
    fn split_held(&self) -> Option<Plan> {
        let logs = self.state.available();
        let parts = logs.filter_map(|(at, log)| Some((at, log.table?.held?)));
        let (at, (base, bytes)) = parts.max_by_key(|(_, (_, bytes))| *bytes)?;
        let cost = 2 * self.budget.roll_bytes();
        // The split may free nothing, so its files must stay out of the headroom.
        let fits = self.usage.taken + cost <= self.usage.ceiling(Rank::Relief { loan: 0 }, 0);
        let is_needed = self.has_much_stuck() || self.request.rank != Rank::Plain;
        let is_worthwhile = bytes > cost && (fits || bytes >= self.budget.segment_bytes() / 2);
        run((is_needed && is_worthwhile).then_some((at, Step::Split(base, bytes))))
    }

    /// A lower bound of what deleting a segment frees.
    fn gain(&self, segment: &SegmentState) -> u64 {
        let blocks = segment.bytes.max(1).next_multiple_of(self.budget.block);
        if segment.is_active {
            blocks - self.budget.block
        } else {
            blocks + 2 * self.budget.block
        }
    }

    /// What the deleting topics can free.
    fn deletable(&self) -> u64 {
        self.state
            .available()
            .flat_map(|(_, log)| log.below(log.deletable_below))
            .map(|segment| self.gain(segment))
            .sum()
    }

    /// The segments for which the directory keeps more than the ordinary headroom, with their sizes and logs.
    fn large(&self) -> impl Iterator<Item = (u64, usize, &SegmentState)> {
        let all = self.state.logs.iter().enumerate().flat_map(|(at, log)| {
            let rewritten = log
                .segments
                .iter()
                .filter(|segment| log.is_compacted || segment.can_split);
            rewritten.map(move |segment| (segment.bytes, at, segment))
        });
        all.filter(|(bytes, ..)| *bytes > self.budget.segment_bytes() && self.budget.covers(*bytes))
    }

    fn may_split(&self, at: usize, segment: &SegmentState) -> bool {
        segment.can_split && self.state.logs[at].availability == Availability::Free
    }

    /// The headroom that is no longer needed once the large segments are split.
    fn excess_headroom(&self) -> u64 {
        let headroom = |is_splittable| {
            let mut largest = self.request.rewrite;
            for (bytes, at, segment) in self.large() {
                if self.may_split(at, segment) == is_splittable {
                    largest = largest.max(bytes);
                }
            }
            self.budget.rewrite_headroom(largest)
        };
        headroom(true).saturating_sub(headroom(false))
    }

    /// Closes the gap with the oldest records of the deleting topics. Splits come first, so that their failure loses nothing.
    fn delete_oldest(&self) -> Option<Plan> {
        let is_busy = |log: &LogState| {
            log.availability == Availability::Busy && !log.below(log.deletable_below).is_empty()
        };
        if self.state.logs.iter().any(is_busy) {
            return Some(Plan::Wait);
        }
        let excess_headroom = self.excess_headroom();
        let mut wanted = self.gap.saturating_sub(excess_headroom);
        if self.gap == 0 || wanted > 0 && self.deletable() < wanted + self.deletion_margin() {
            return None;
        }
        let mut ends = BTreeMap::new();
        for (at, segment, is_halved) in self.oldest_first() {
            if wanted == 0 {
                break;
            }
            if is_halved {
                return run([(at, Step::Split(segment.base, segment.bytes / 2))]);
            }
            if wanted < segment.bytes && self.is_large(segment) {
                return run([(at, Step::Split(segment.base, wanted))]);
            }
            wanted = wanted.saturating_sub(self.gain(segment));
            ends.insert(at, segment.end);
        }
        let remains =
            |at, segment: &SegmentState| ends.get(&at).is_none_or(|end| *end <= segment.base);
        let large = self.large().filter(|(_, at, segment)| {
            excess_headroom > 0 && self.may_split(*at, segment) && remains(*at, segment)
        });
        match large.max_by_key(|(bytes, ..)| *bytes) {
            Some((_, at, segment)) => run([(at, Step::Split(segment.base, segment.bytes))]),
            None => run(ends
                .into_iter()
                .map(|(at, end)| (at, Step::DeleteOldest(end)))),
        }
    }

    /// What must remain deletable. The write is checked again with its exact size and after each roll, and must not be refused
    /// then. So its first deletion leaves this much, and the later ones may use it.
    fn deletion_margin(&self) -> u64 {
        if self.state.has_losses {
            return 0;
        }
        self.request.rolls * (self.budget.roll_bytes() + self.budget.block)
            + self.usage.demand.snapshots
            + self.request.unknown
    }

    fn is_large(&self, segment: &SegmentState) -> bool {
        segment.can_split && segment.bytes > self.budget.segment_bytes()
    }

    /// Whether a segment has most of the `left` bytes of its log, and so loses only its older half.
    fn is_halved(&self, segment: &SegmentState, left: u64) -> bool {
        segment.can_split
            && segment.is_most_of(left)
            && left - segment.bytes < self.budget.limit
            && (self.is_large(segment)
                || segment.bytes / 2 > self.split_cost(segment) && self.has_room_to_split(segment))
    }

    /// The deletable segments by age, and whether each is halved. Of equally old ones, that of the longer log comes first.
    fn oldest_first(&self) -> impl Iterator<Item = (usize, &SegmentState, bool)> {
        let entry = |at: usize, nth: usize, left: u64| {
            let log = &self.state.logs[at];
            let segment = log.below(log.deletable_below).get(nth)?;
            let (first, last) = segment.times;
            let mut time = last;
            if self.is_halved(segment, left) {
                time = first.midpoint(last);
            }
            Some((Reverse(time), left, at, nth))
        };
        let mut heads: BinaryHeap<_> = self
            .state
            .available()
            .filter_map(|(at, log)| entry(at, 0, log.bytes()))
            .collect();
        std::iter::from_fn(move || {
            let (_, left, at, nth) = heads.pop()?;
            let segment = &self.state.logs[at].segments[nth];
            heads.extend(entry(at, nth + 1, left - segment.bytes));
            Some((at, segment, self.is_halved(segment, left)))
        })
    }

    /// Whether a store was opened with its reserve in use, so that its rewrites may exceed the limit and need no headroom. Tombstones
    /// are no reason for that, because they expire.
    fn may_borrow_all(&self) -> bool {
        let has_tombstones = |log: &LogState| matches!(log.keeper, Keeper::Tombstones(_));
        self.usage.is_crowded
            && self.usage.demand.partitions > 0
            && !self.state.logs.iter().any(has_tombstones)
    }

    /// Lets a write that leads to freed space use the headroom that the present segments do not need.
    fn lend(&self) -> Option<Plan> {
        let granted = self.request.rank.loan()?;
        let largest = |log: &LogState| {
            let sizes = log.segments.iter().map(|segment| segment.bytes);
            sizes.max().unwrap_or(0)
        };
        // With few logs, whole segments free enough, and none needs a split.
        let splits = self.state.logs.iter().map(largest).sum::<u64>() > self.budget.limit / 4;
        let needed = self.state.logs.iter().map(|log| match log.table {
            Some(_) => log.bytes(),
            // A queue must be compacted to return the loan.
            None if log.idle_ms.is_some() => largest(log) + self.request.bytes,
            None => u64::from(splits) * largest(log),
        });
        let needed = needed.max().unwrap_or(0) + self.request.rewrite + self.usage.demand.snapshots;
        let headroom = self.budget.rewrite_headroom(self.usage.demand.rewrite);
        let loan = if self.may_borrow_all() {
            headroom + self.budget.obsolete_commit_bytes()
        } else {
            headroom.saturating_sub(needed)
        };
        (self.gap > 0 && loan >= granted + self.gap).then_some(Plan::Lend(loan))
    }
}
