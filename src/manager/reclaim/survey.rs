//! Reads the state of a log for the planner.

use std::sync::Arc;

use super::memory::LogMemory;
use super::state::{Keeper, LogState, RAISE_LIMIT, SegmentState, Table};
use crate::config::{BrokerConfig, LogConfig, OnFull};
use crate::error::Result;
use crate::io::{Bound, Budget};
use crate::log::{Log, SegmentList, Slack, TimeTarget, with_limits};
use crate::manager::cleaning::Availability;
use crate::manager::for_store::keeper::StoreKeeper;
use crate::types::{Offset, TimestampMs};

/// One log at one moment.
pub(super) struct Survey<'a> {
    log: &'a Log,
    config: Arc<LogConfig>,
    segments: Arc<SegmentList>,
    /// The position of the slowest group in `klog.retention.groups`.
    slowest_position: Option<Offset>,
    pub(super) state: LogState,
}

impl<'a> Survey<'a> {
    /// Starts with a log that can free nothing.
    pub(super) fn new(log: &'a Log, availability: Availability) -> Self {
        let truncations = log.truncation_count();
        let config = log.config();
        // The position and the name of the slowest group in `klog.retention.groups`.
        let group = log.holding_group();
        // The end is read first, so that it covers no segment that the list lacks.
        let end = log.end_offset();
        let segments = log.segments();
        let states =
            with_limits(segments.as_slice(), Offset::MAX).map(|(segment, next)| SegmentState {
                base: segment.base_offset(),
                end: next.min(end),
                bytes: segment.size_bytes(),
                is_active: next == Offset::MAX,
                can_split: false,
                times: (i64::MIN, i64::MIN),
            });
        let store_keeper = StoreKeeper::of(log, &config, group.as_ref(), end);
        let keeper = match (store_keeper, &group) {
            _ if availability == Availability::Paused => Keeper::Paused,
            _ if log.high_watermark() < end => Keeper::HighWatermark,
            _ if config.deletes_when_full() => Keeper::TooLittle,
            (Some(keeper), _) => Keeper::Store(keeper),
            (_, Some((position, group))) if *position < end => {
                Keeper::Group(group.clone(), *position)
            }
            _ if config.cleanup_policy.compact => keeper_of_latest(log),
            (_, Some(_)) => Keeper::TooLittle,
            (_, None) => Keeper::NoGroups,
        };
        let state = LogState {
            partition: log.partition().clone(),
            availability,
            truncations,
            segments: states
                .filter(|segment| segment.bytes > 0 || !segment.is_active)
                .collect(),
            slack: Slack::default(),
            has_expired: false,
            spent_below: Offset::NONE,
            spent_bytes: 0,
            deletable_below: Offset::NONE,
            is_compacted: config.cleanup_policy.compact,
            table: None,
            sparse: Vec::new(),
            idle_ms: None,
            keeper,
        };
        Self {
            log,
            config,
            segments,
            slowest_position: group.map(|(position, _)| position),
            state,
        }
    }

    /// Whether retention may delete records of the log.
    fn deletes(&self) -> bool {
        self.config.deletion.is_managed && self.config.cleanup_policy.delete
    }

    /// Finds out whether a background retention pass would delete a segment.
    pub(super) fn find_expired(&mut self) -> Result<()> {
        self.state.has_expired = self.config.deletion.is_managed && {
            let config = self.config.in_background();
            self.log.expired_under(&config)?.segments > 0
        };
        Ok(())
    }

    /// Finds the offset below which all records are spent, and the age of the segments below it.
    pub(super) fn find_spent(&mut self, memory: &mut LogMemory) -> Result<()> {
        let consumed = match self.slowest_position {
            Some(position) if self.deletes() => position,
            _ => self.log.start_offset(),
        };
        self.state.spent_below = consumed.min(self.log.high_watermark());
        let spent = self.state.below(self.state.spent_below).len();
        let states = self.state.segments.iter_mut().take(spent);
        for (state, segment) in states.zip(self.segments.iter()) {
            // Deleted records have no age, and go before all others.
            if state.end > self.log.start_offset() {
                let last = unless_corrupt(segment.largest_timestamp().map(Some))?;
                state.times.1 = memory.date_of(self.log, last.unwrap_or(TimestampMs::NONE));
            }
        }
        Ok(())
    }

    /// Finds what is spent, deletable and splittable under a budget.
    pub(super) fn find_candidates(&mut self, budget: Budget, memory: &mut LogMemory) -> Result<()> {
        let is_ring = self.deletes() && self.config.deletes_when_full();
        match budget.bound {
            // Another program may take whatever is freed on a disk, so unread records would be lost for nothing.
            Bound::Disk { .. } if is_ring => self.state.keeper = Keeper::Unread,
            _ if is_ring => self.state.deletable_below = self.log.high_watermark(),
            _ => {}
        }
        self.state.spent_bytes = self.spent_bytes()?;
        let mut remaining_bytes = self.state.bytes();
        let states = self.state.segments.iter_mut();
        for (nth, (state, segment)) in states.zip(self.segments.iter()).enumerate() {
            // The planner may want to split an oversized segment, a first segment that starts with spent records, or a segment with most of
            // a ring's remaining bytes.
            let is_large = state.bytes > budget.segment_bytes();
            let is_candidate = is_large
                || nth == 0 && self.state.spent_bytes > 0
                || is_ring && state.is_most_of(remaining_bytes);
            remaining_bytes -= state.bytes;
            state.can_split =
                is_candidate && !memory.is_corrupt(state.base) && segment.has_several_batches();
            // The planner deletes the oldest segments of all rings first, so it needs their timestamps.
            if is_ring && state.bytes > 0 {
                let last = unless_corrupt(segment.largest_timestamp().map(Some))?
                    .unwrap_or(TimestampMs::NONE);
                let first = if state.can_split {
                    segment.first_batch_timestamp()?
                } else {
                    None
                };
                let first = first.filter(|first| first.is_some()).unwrap_or(last);
                state.times = (
                    memory.date_of(self.log, first),
                    memory.date_of(self.log, last),
                );
            }
        }
        Ok(())
    }

    /// The offset of the first record whose timestamp is at most `ms` old. `None` if there is none, or corruption hides it.
    fn first_newer_than(&self, ms: i64) -> Result<Option<Offset>> {
        let since = TimestampMs(self.log.now().0.saturating_sub(ms).max(0));
        let found = unless_corrupt(self.log.offset_for_timestamp(TimeTarget::At(since)))?;
        Ok(found.map(|found| found.offset))
    }

    /// The byte position of `offset` in the segment at `base`, or 0 if the offset is not inside that segment.
    fn position(&self, base: Offset, offset: Offset) -> Result<u64> {
        match self.segments.floor(offset) {
            Some(segment) if segment.base_offset() == base && base < offset => {
                Ok(unless_corrupt(segment.position_of(offset, segment.size_bytes()))?.unwrap_or(0))
            }
            _ => Ok(0),
        }
    }

    /// The spent or expired bytes at the start of the first segment, if that has other records too.
    fn spent_bytes(&self) -> Result<u64> {
        let first = match self.state.segments.first() {
            Some(first) if first.end > self.state.spent_below => first,
            _ => return Ok(0),
        };
        let mut below = self.state.spent_below;
        let mut surplus = 0;
        if self.deletes() && first.end <= self.log.high_watermark() {
            let config = self.config.in_background();
            let may_expire = self.slowest_position.is_none() || config.rules.has_strict_max_age;
            if let Some(ms) = config.retention_ms
                && may_expire
            {
                let young = self.first_newer_than(ms)?.unwrap_or(Offset::MAX);
                // Retention by age also stops at a job that a store's queue has given up as dead.
                let kept_from = young.min(self.log.first_dead_job());
                if kept_from < first.end {
                    below = below.max(kept_from);
                }
            }
            if let Some(limit) = config.retention_bytes
                && config.on_full != Some(OnFull::Refuse)
            {
                surplus = self.state.bytes().saturating_sub(limit);
            }
        }
        // `surplus` is the size beyond `retention.bytes`. If it covers the whole segment, retention deletes that without a split.
        let partial_surplus = if surplus < first.bytes { surplus } else { 0 };
        Ok(self.position(first.base, below)?.max(partial_surplus))
    }

    /// Returns two offsets. The first is the first record that compaction must not touch. The second is where a pass ends: the base offset
    /// of that record's segment, or the log end offset if all records are cleanable.
    ///
    /// Updates the keeper if a transaction or the compaction lag sets the first offset.
    pub(super) fn cleanable_end(&mut self) -> Result<(Offset, Offset)> {
        let (end, watermarks) = self.log.ends();
        let stable = watermarks.last_stable_offset();
        let lag_ms = self.config.min_compaction_lag_ms;
        let consumed = self.slowest_position.unwrap_or(end.offset);
        let mut bound = consumed.min(watermarks.high_watermark);
        if stable < bound {
            (bound, self.state.keeper) = (stable, Keeper::Transaction(stable));
        }
        if lag_ms > 0
            && let Some(young) = self.first_newer_than(lag_ms - 1)?
            && young < bound
        {
            (bound, self.state.keeper) = (young, Keeper::Lag(lag_ms));
        }
        match self.segments.floor(bound) {
            Some(segment) if bound < end.offset => Ok((bound, segment.base_offset())),
            _ => Ok((bound, bound)),
        }
    }

    /// Finds what a compaction of the log can reach, and what keeps its remaining records.
    pub(super) fn find_table(&mut self, memory: &LogMemory) -> Result<()> {
        let (bound, end) = self.cleanable_end()?;
        let segments = self.state.below(end);
        let cleanable: u64 = segments.iter().map(|segment| segment.bytes).sum();
        // The size of the cleanable start of the segment at which a pass ends.
        let held = self.position(end, bound)?;
        // If most of the log is cleanable, it is the latest values that take the space, and not what holds the rest.
        if cleanable > self.state.bytes() / 2
            && !self.config.cleanup_policy.delete
            && self.state.availability != Availability::Paused
        {
            self.state.keeper = keeper_of_latest(self.log);
        }
        if matches!(self.state.keeper, Keeper::LatestValues)
            && memory.tombstone_bytes() > cleanable / 4
        {
            self.state.keeper = Keeper::Tombstones(self.config.delete_retention_ms);
        }
        self.state.table = Some(Table {
            has_changed: cleanable > 0 && !memory.is_settled(self.log, end),
            clean_bytes: memory.clean_bytes(),
            dirty_bytes: cleanable.saturating_sub(memory.clean_bytes()),
            held: (held > 0
                && !memory.is_corrupt(end)
                && !memory.is_useless_split(end, held, self.log.now()))
            .then_some((end, held)),
        });
        Ok(())
    }
}

/// Why a log's records would stay at the limit, as far as its files show that.
pub(crate) fn why_records_stay(log: &Log, broker: &BrokerConfig) -> Result<String> {
    let mut survey = Survey::new(log, Availability::Free);
    if let Some(why) = survey.config.forbids_deletion() {
        survey.state.keeper = Keeper::Failure(why.to_string());
    } else if &*log.partition().topic == crate::format::offset_commit::OFFSETS_TOPIC {
        survey.state.keeper = Keeper::Commits;
    } else if survey.state.is_compacted && !broker.cleaner.enable {
        survey.state.keeper = Keeper::CleanerDisabled;
    } else if survey.state.is_compacted {
        survey.cleanable_end()?;
    }
    Ok(match survey.state.keeper {
        Keeper::TooLittle if survey.config.deletes_when_full() => {
            "klog.on.full=delete deletes the oldest records".to_owned()
        }
        Keeper::TooLittle => {
            "all records are consumed, and are deleted when space is needed".to_owned()
        }
        keeper => keeper.describe(RAISE_LIMIT),
    })
}

/// What keeps the records that compaction leaves.
fn keeper_of_latest(log: &Log) -> Keeper {
    StoreKeeper::of_latest(log).map_or(Keeper::LatestValues, Keeper::Store)
}

/// Turns corruption into `None`. Corruption only rules out a split. The segment can still be deleted.
fn unless_corrupt<T>(found: Result<Option<T>>) -> Result<Option<T>> {
    match found {
        Err(e) if e.is_corrupt_data() => Ok(None),
        found => found,
    }
}
