//! Checks an append against two size limits. One is the limit of the log's directory (`klog.dir.max.bytes`). The other is the log's *own
//! limit*: `retention.bytes`, for a log that refuses appends at that size instead of deleting unconsumed records.
//!
//! A full directory must still be able to free space, which itself takes space. So appends must leave a part of the limit unused.
//! `io/space/mod.rs` describes the whole mechanism. The terms are:
//!
//! - *Rewrite*: the compaction of a segment, or its *split* into two so that the first part can be deleted. Both need space for a copy.
//! - *Headroom*: space that the directory keeps free for rolls, offset commits and rewrites. The *ordinary* headroom is enough to rewrite
//!   one segment of the budget's segment size.
//! - *Demand*: the additional headroom and reserve that one log needs, such as space to rewrite an oversized segment. This file
//!   computes it, and registers it with the directory.
//! - *Reserve*: further free space, for the writes that free at least what they add, such as tombstones.
//! - *Rank*: how much of the reserve and the headroom a write may use. An *essential* write, such as a commit, may use all.
//! - *Budget*: the sizes of these parts under one limit, and the segment size that suits that limit. A *store* (a directory of klog's
//!   `Store` API) treats the size of its disk as a limit too, so it has a budget even without `klog.dir.max.bytes`.

use super::WriterGuard;
use crate::config::LogConfig;
use crate::error::SpaceBound;
use crate::error::{ErrorKind, Result};
use crate::format::snapshot;
use crate::io::{Budget, Demand, Hold, Rank, Request, Space, is_essential};
use crate::log::SegmentList;
use crate::log::local::LocalLog;
use crate::types::Offset;

#[derive(Debug)]
pub(super) struct Limits {
    /// An upper bound for the bytes of all segments but the active one; `u64::MAX` if they are unknown. They are counted again only if an
    /// append seems to exceed the log's own limit.
    closed_bytes: u64,
    /// The log's registration with the space of its directory, which holds the log's demand.
    hold: Hold,
}

/// The bytes that a log can free without losing a record.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Slack {
    /// The zeros that were written ahead of the end of the active segment.
    pub(crate) zeros: u64,
    /// The producer snapshots of older segments, which only make a truncation faster.
    pub(crate) snapshots: u64,
}

/// Returns the space request for an append of `batches` batches with a total of `bytes`. The request also says how many of these bytes
/// a later rewrite may have to copy. That is all of them if the log is compacted, or if there are several batches, because a segment can
/// be split between any two. Otherwise it is none.
#[inline]
pub(crate) fn request_for(bytes: u64, batches: usize, config: &LogConfig, rank: Rank) -> Request {
    let rewrite = if config.cleanup_policy.compact || batches > 1 {
        bytes
    } else {
        0
    };
    Request {
        rewrite,
        rank,
        ..Request::of(bytes)
    }
}

impl Limits {
    pub(super) fn new(local: &LocalLog) -> Self {
        Self {
            closed_bytes: u64::MAX,
            hold: Hold::new(local.health().space()),
        }
    }

    #[inline]
    pub(super) fn space(&self) -> &Space {
        self.hold.space()
    }

    /// Makes the next check count the closed segments again.
    pub(super) fn segment_closed(&mut self) {
        self.closed_bytes = u64::MAX;
    }

    /// The size at which the active segment is full.
    #[inline]
    pub(super) fn roll_bytes(&self, config: &LogConfig) -> u64 {
        roll_bytes_in(self.space(), config)
    }
}

/// The size at which a log rolls in the directory that has this `space`. For a log that is not compacted, the manager may choose a
/// smaller size than the configured one, to fit the directory's limit. It chooses one size for the logs that delete their oldest records at
/// that limit (`deletes_when_full`), and one for those that refuse appends.
#[inline]
pub(crate) fn roll_bytes_in(space: &Space, config: &LogConfig) -> u64 {
    let configured = u64::from(config.roll_bytes());
    if config.cleanup_policy.compact {
        return configured;
    }
    configured.min(space.roll_bytes(config.deletes_when_full()))
}

/// Whether compaction is sure to merge the last two segments of a log. If so, the directory need not keep space for another roll of
/// that log. There are three conditions:
///
/// - The log has the rule `counts_on_merging`, as the tables of a store do.
/// - The log has no maximum age (the cleanup policy `delete`). Otherwise retention may delete the first of the two segments at any time.
/// - Both segments together fit into half a segment. That leaves the other half for the writes that use the reserve.
pub(in crate::log) fn merges_when_compacted(
    segments: &SegmentList,
    config: &LogConfig,
    budget: Budget,
) -> bool {
    let [.., previous, active] = segments.as_slice() else {
        return false;
    };
    let roll_bytes = budget.segment_bytes().min(config.roll_bytes().into());
    config.rules.counts_on_merging
        && !config.cleanup_policy.delete
        && previous.size_bytes() + active.size_bytes() <= roll_bytes / 2
}

impl WriterGuard<'_> {
    /// Claims space in the directory for an append of `bytes`, and returns the amount that the caller must pass to
    /// [`Self::release_space`] after the write. Fails with LOG_FULL at a limit, and with NO_SPACE on a full disk.
    #[inline]
    pub(super) fn claim_space(
        &mut self,
        bytes: u64,
        batches: usize,
        config: &LogConfig,
        rank: Rank,
    ) -> Result<u64> {
        self.check_own_limit(bytes, config)?;
        let request = request_for(bytes, batches, config, rank);
        let claimed = self
            .state
            .limits
            .space()
            .claim(&request)
            .map_err(|e| self.local.record_failure("append to", e))?;
        // `claimed` is 0 in a directory that does not track its space, where demand does not matter. Elsewhere the append can raise the
        // log's demand in two ways: it adds bytes that a later rewrite must copy, or the log has producers, whose snapshot may have grown.
        if claimed > 0 && (request.rewrite > 0 || !self.producers().is_empty()) {
            self.raise_demand(request.rewrite);
        }
        Ok(claimed)
    }

    /// Raises the log's demand so that it covers a rewrite of `rewrite` bytes, and a snapshot of the current producers.
    #[inline]
    pub(crate) fn raise_demand(&mut self, rewrite: u64) {
        if let Some(budget) = self.demand_budget() {
            self.set_demand(budget, rewrite.max(self.state.limits.hold.demand().rewrite));
        }
    }

    /// Returns the budget against which this log's demand is computed, or `None` if the log registers no demand.
    ///
    /// With `klog.dir.max.bytes`, every log uses the budget of that limit (`budget`). Without it, only a store has a budget, that of its
    /// disk (`any_budget`). Headroom under a limit is only counted, but on a disk a reserve file must occupy it. So a log registers a
    /// demand there only if it cannot free space without a rewrite (`reserves_rewrite_space`).
    fn demand_budget(&self) -> Option<Budget> {
        let space = self.state.limits.space();
        if let Some(budget) = space.budget() {
            return Some(budget);
        }
        let disk_budget = space.any_budget()?;
        let reserves_rewrite_space = self.local.config().rules.reserves_rewrite_space;
        reserves_rewrite_space.then_some(disk_budget)
    }

    /// Registers the log's demand. `rewrite` is the size of its largest segment that may be rewritten.
    fn set_demand(&mut self, budget: Budget, rewrite: u64) {
        // The size of the producer snapshot that a shutdown writes. It is rounded down to whole disk blocks, because the directory
        // already sets aside one block for the snapshot of each partition.
        let snapshots = snapshot::size_bytes(self.producers().len()) / budget.block * budget.block;
        // Writing that snapshot counts as a rewrite too. The ordinary headroom already covers a rewrite of up to the budget's segment size,
        // so only a larger one is registered.
        let largest = rewrite.max(snapshots);
        let rewrite = if largest > budget.segment_bytes() {
            largest
        } else {
            0
        };
        let dir_rules = self.state.limits.space().rules();
        let config = self.local.config();
        // A store (`treats_disk_as_limit`) enlarges its reserve for each log that only a rewrite can shrink, because that rewrite needs a
        // roll first.
        let is_rewritten = dir_rules.treats_disk_as_limit && config.rules.reserves_rewrite_space;
        // The store adds less for such a log if the rewrite will merge its last two segments.
        let merges =
            is_rewritten && merges_when_compacted(&self.published.segments(), &config, budget);
        self.state.limits.hold.set(Demand {
            rewrite,
            snapshots,
            // The directory sums these two over its logs, so this log contributes 0 or 1 to each.
            partitions: is_rewritten.into(),
            merging: merges.into(),
            // `relief` is extra reserve, for which a log itself does not ask.
            relief: 0,
        });
    }

    /// Recomputes the log's demand from its segments, producers and cleanup policy, and registers it. Unlike [`Self::raise_demand`], this
    /// can also lower it.
    pub(crate) fn update_demand(&mut self) {
        let Some(budget) = self.demand_budget() else {
            return;
        };
        if self.local.is_deleted() {
            return self.state.limits.hold.set(Demand::default());
        }
        let is_compacted = self.local.config().cleanup_policy.compact;
        // Find the largest segment that may be rewritten. Sizes up to the budget's segment size need no more than the ordinary headroom.
        let mut largest = budget.segment_bytes();
        for segment in self.published.segments().iter() {
            let bytes = segment.size_bytes();
            // A segment that is too large to keep headroom for was written before the limit was set. Any other segment may be rewritten if
            // the log is compacted, or if it has several batches, between which it can be split.
            if bytes > largest
                && budget.covers(bytes)
                && (is_compacted || segment.has_several_batches())
            {
                largest = bytes;
            }
        }
        self.set_demand(budget, largest);
    }

    /// Returns the bytes that the log could free without losing a record.
    pub(crate) fn slack(&self) -> Slack {
        let budget = self.state.limits.space().any_budget();
        let block = budget.map_or(1, |budget| budget.block);
        // Older snapshots are assumed to be as large as the current one.
        let snapshot_bytes = snapshot::size_bytes(self.producers().len()).next_multiple_of(block);
        let base = self.active().base_offset();
        // Count the snapshots up to the active segment, except one, which recovery needs.
        let count = self.state.producers.snapshots_upto(base).skip(1).count();
        Slack {
            zeros: self.state.active.zero_bytes() / block * block,
            snapshots: count as u64 * snapshot_bytes,
        }
    }

    /// Removes old producer snapshots. The latest one at or below `base` is kept, with all later ones, because a recovery from `base`
    /// would start with it.
    pub(crate) fn remove_snapshots_before(&mut self, base: Offset) -> Result<()> {
        self.check_writable()?;
        let producers = &mut self.state.producers;
        let needed = producers.snapshot_until(base).unwrap_or(Offset::ZERO);
        producers
            .remove_below(needed)
            .map_err(|e| self.local.record_error(e))
    }

    /// Undoes [`Self::remove_snapshots_before`] for the producers of deleted batches, unless there is no space for that.
    pub(crate) fn restore_first_snapshot(&mut self) -> Result<()> {
        // The truncation that follows resumes a suspended log, or reports the error.
        if self.check_writable().is_err() {
            return Ok(());
        }
        let range = self.rebuild_range();
        match self.state.producers.restore_first_snapshot(range) {
            Err(e) if !e.lacks_space() => Err(self.local.record_error(e)),
            _ => Ok(()),
        }
    }

    #[inline]
    pub(super) fn release_space(&self, bytes: u64) {
        self.state.limits.space().release(bytes);
    }

    /// Fails with LOG_FULL if an append of `bytes` would exceed the log's own limit (`refuses_above`), if it has one.
    #[inline]
    pub(crate) fn check_own_limit(&mut self, bytes: u64, config: &LogConfig) -> Result<()> {
        match config.refuses_above {
            Some(limit) if self.size_with(bytes) > limit => self.recount_and_check(bytes, limit),
            _ => Ok(()),
        }
    }

    /// Returns an upper bound for the size of the log after an append of `bytes`.
    #[inline]
    fn size_with(&self, bytes: u64) -> u64 {
        let active = self.active().size_bytes() + bytes;
        self.state.limits.closed_bytes.saturating_add(active)
    }

    /// Counts the bytes of the segments again, because retention or compaction may have freed some, and then checks the limit.
    #[cold]
    fn recount_and_check(&mut self, bytes: u64, limit: u64) -> Result<()> {
        let segments = self.published.segments();
        let size: u64 = segments.iter().map(|segment| segment.size_bytes()).sum();
        self.state.limits.closed_bytes = size.saturating_sub(self.active().size_bytes());
        let partition = self.local.partition();
        // An essential write may exceed the limit.
        if size + bytes <= limit || is_essential() {
            Ok(())
        } else if bytes > limit {
            let text = format!(
                "an append of {bytes} bytes can never fit in {partition}, which has retention.bytes={limit}; append less at \
                 once, or raise the limit"
            );
            Err(self.local.error(ErrorKind::RecordListTooLarge, text))
        } else {
            let text = format!("the log {partition} has reached retention.bytes={limit}");
            let bound = SpaceBound::Topic(partition.topic.clone());
            Err(self.local.error(ErrorKind::LogFull, text).at_bound(bound))
        }
    }
}
