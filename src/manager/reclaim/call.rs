//! The state of one call to free space: the bound that a change has hit, the logs that can free space for it, and whether it fits yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::plan::Step;
use super::state::{LogState, SegmentState};
use crate::error::Error;
use crate::io::{Bound, Budget, Request, Usage};
use crate::log::{Log, Losses, Need};
use crate::manager::dirs::LogDir;
use crate::types::TopicPartition;

/// A write that does not fit under the limit of a store's topic.
#[derive(Clone, Copy)]
pub(crate) struct TopicNeed<'a> {
    /// The partitions of the topic. There is at least one.
    pub(crate) logs: &'a [Arc<Log>],
    pub(crate) limit: u64,
    /// How far this write may fill the topic.
    pub(crate) ceiling: u64,
    /// The space that the write needs. Its bytes include those of concurrent writes.
    pub(crate) request: Request,
}

impl TopicNeed<'_> {
    /// The usage under the topic's limit, which counts only the segments of its partitions.
    fn usage(&self) -> Usage {
        // The last write to a segment may take it beyond the size at which it rolls.
        let segment_bytes = 2 * u64::from(self.logs[0].config().roll_bytes());
        let budget = Budget {
            bound: Bound::Topic { segment_bytes },
            limit: self.limit,
            block: 1,
        };
        let taken = self.logs.iter().map(|log| log.size_bytes()).sum();
        Usage::of(budget, self.ceiling, taken)
    }
}

/// The bound that has refused a change.
#[derive(Clone, Copy)]
pub(super) enum Shortage<'a> {
    /// `klog.dir.max.bytes` or the disk of a store, checked before anything was written.
    Limit(&'a LogDir),
    /// `klog.dir.max.bytes`, hit while writing a file whose size was not known beforehand.
    Headroom(&'a LogDir),
    Topic(TopicNeed<'a>),
    /// A `retention.bytes` that refuses appends.
    OwnLimit(&'a Log),
    /// A disk that has failed a write. Log directories may share it, so all of them give up space.
    Disk,
}

/// The progress of one call.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Call<'a> {
    pub(super) shortage: Shortage<'a>,
    /// The change that was refused: its log, and the space that it requests.
    pub(super) need: Need<'a>,
    /// The budget of the bound at the last survey. It can change: a store may first hit its limit, and then fill its disk.
    pub(super) budget: Option<Budget>,
    /// Whether no change was refused yet, and the call only keeps space free for the next ones.
    pub(super) is_ahead: bool,
    /// Whether the call has changed or waited for something, so that the write is worth another attempt.
    pub(super) has_acted: bool,
    /// Whether an attempt to delete a future log has deleted none.
    pub(super) has_tried_futures: bool,
    /// Whether the planner may split ordinary segments. It becomes false when an optional split finds the disk full (see
    /// `is_optional_split`). Such segments are then deleted whole.
    pub(super) may_split: bool,
    /// For each log, how many steps have changed nothing.
    pub(super) noop_steps: BTreeMap<TopicPartition, u32>,
    /// The logs on which a survey or a step has failed. The call leaves them alone.
    pub(super) failures: BTreeMap<TopicPartition, Error>,
}

impl<'a> Call<'a> {
    pub(super) fn new(shortage: Shortage<'a>, need: Need<'a>) -> Self {
        Self {
            shortage,
            need,
            budget: None,
            is_ahead: false,
            has_acted: false,
            has_tried_futures: false,
            may_split: true,
            noop_steps: BTreeMap::new(),
            failures: BTreeMap::new(),
        }
    }

    /// The log directory that is short of space, if the bound belongs to one.
    pub(super) fn dir(&self) -> Option<&'a LogDir> {
        match self.shortage {
            Shortage::Limit(dir) | Shortage::Headroom(dir) => Some(dir),
            Shortage::Topic(_) | Shortage::OwnLimit(_) | Shortage::Disk => None,
        }
    }

    /// Whether the bound ignores all files but the segments.
    pub(super) fn counts_only_records(&self) -> bool {
        matches!(self.shortage, Shortage::Topic(_) | Shortage::OwnLimit(_))
    }

    /// Whether the log counts against the bound, so that shrinking it helps.
    pub(super) fn covers(&self, log: &Log) -> bool {
        match self.shortage {
            Shortage::OwnLimit(own) => std::ptr::eq(own, log),
            Shortage::Topic(topic) => log.partition().topic == topic.logs[0].partition().topic,
            _ => log.is_online() && self.dir().is_none_or(|dir| dir.holds(log)),
        }
    }

    /// The usage under the bound that refuses the change. `None` has two meanings:
    ///
    /// - For `Limit` and `Topic`, the change fits by now.
    /// - For the other shortages, there is no budget to measure against.
    ///
    /// While a call runs, it counts the requested bytes as taken in its directory, so that other writers cannot take what it frees. The
    /// result does not include these bytes.
    pub(super) fn usage(&self) -> Option<Usage> {
        let request = &self.need.request;
        match self.shortage {
            Shortage::Limit(dir) => dir.health().space().refusing(request, request.bytes),
            Shortage::Headroom(dir) => dir.health().space().usage().map(|usage| Usage {
                taken: usage.taken - request.bytes,
                ..usage
            }),
            Shortage::Topic(topic) => {
                let usage = topic.usage();
                (usage.shortfall(request) > 0).then_some(usage)
            }
            Shortage::OwnLimit(_) | Shortage::Disk => None,
        }
    }

    /// Whether unread records were already deleted for this write, in any of its attempts. The write should then no longer be refused,
    /// because they would have been lost for nothing.
    pub(super) fn has_losses(&self) -> bool {
        self.need.losses.is_some_and(Losses::has_any)
    }

    /// Whether `step` is a split that the call can skip if the disk is full, and delete the whole segment instead. Both must hold:
    ///
    /// - The write has already cost unread records (`has_losses`), so it should not fail now.
    /// - The segment is ordinary: it is no larger than the budget's segment size. An oversized one, from before the limit was set, may hold
    ///   most of the log. Losing that is worse than a late refusal.
    pub(super) fn is_optional_split(&self, step: Step, log: &LogState) -> bool {
        let (Step::Split(base, _), Some(budget)) = (step, self.budget) else {
            return false;
        };
        let is_ordinary = |segment: &SegmentState| {
            segment.base == base && segment.bytes <= budget.segment_bytes()
        };
        self.has_losses() && log.segments.iter().any(is_ordinary)
    }

    /// Whether the change is worth another attempt now.
    pub(super) fn has_space(&self) -> bool {
        self.has_space_at(self.usage())
    }

    /// Whether the change is worth another attempt. `usage` is the result of [`Self::usage`].
    pub(super) fn has_space_at(&self, usage: Option<Usage>) -> bool {
        match self.shortage {
            Shortage::Limit(_) | Shortage::Topic(_) => usage.is_none(),
            Shortage::OwnLimit(log) => log.check_own_limit(self.need.request.bytes).is_ok(),
            // The size is unknown, so only the next attempt shows whether it fits.
            Shortage::Headroom(_) | Shortage::Disk => self.has_acted,
        }
    }
}
