//! How full a store is: the one figure that its metrics, the command and the report show.
//!
//! It is in thousandths: 0 for an empty store, and 1000 when a send to the largest queue finds no space under the size limit or on the disk.

use std::sync::Arc;

use crate::config::TopicKind;
use crate::error::Result;
use crate::io::{Demand, Hold, Rank, Space, Usage};
use crate::log::Log;
use crate::manager::count_files;
use crate::store::owner::context::Context;
use crate::store::owner::space::{Backlog, WriteKind, queued_bytes};

/// A small store on a large disk is measured against this much of it. Its own size says nothing about when other programs will have
/// filled the disk, and neither does the size of the volume.
const DISK_BYTES_MIN: u64 = 1 << 30;

/// The files of a store, counted against its bounds.
pub(crate) struct Fullness<'a> {
    context: &'a Context,
    space: Arc<Space>,
    /// What the logs of a read-only store would demand.
    _demand: Option<Hold>,
}

impl<'a> Fullness<'a> {
    /// The owner keeps count. A read-only store counts the files now, against the stored `limit`. It does not know the space that the
    /// owner holds for timers and for the state of jobs.
    pub(crate) fn of(context: &'a Context, limit: Option<u64>) -> Result<Self> {
        let manager = context.manager();
        if !context.is_read_only() {
            return Ok(Self {
                context,
                space: Arc::clone(manager.space()),
                _demand: None,
            });
        }
        let space = count_files(manager.disk(), context.dir(), limit)?;
        let mut logs = manager.logs();
        logs.retain(|log| {
            matches!(
                log.config().kind(),
                Some(TopicKind::Queue | TopicKind::Table)
            )
        });
        let merges = |log: &&Arc<Log>| {
            space
                .any_budget()
                .is_some_and(|budget| log.merges_when_compacted(budget))
        };
        let mut demand = Hold::new(&space);
        demand.set(Demand {
            partitions: logs.len() as u64,
            merging: logs.iter().filter(merges).count() as u64,
            ..Demand::default()
        });
        Ok(Self {
            context,
            space,
            _demand: Some(demand),
        })
    }

    /// What counts against the size limit, if there is one.
    pub(crate) fn used_bytes(&self) -> Option<u64> {
        self.space.used()
    }

    /// Returns `None` if the store has no limit, and the free space of its disk is unknown. `obsolete_bytes` count as free.
    pub(crate) fn thousandths(&self, obsolete_bytes: u64) -> Option<u32> {
        let logs = self.context.manager().logs();
        let topics = logs.chunk_by(|a, b| a.partition().topic == b.partition().topic);
        let largest = Backlog::of(topics.map(queued_bytes).max().unwrap_or(0));
        let queued = queued_bytes(&logs);
        let margin =
            |usage: Usage| WriteKind::Adds.margin(largest, queued.min(usage.budget.margin_max()));
        let limited = self.space.usage().map(|usage| {
            // Under a limit, a ring gives up its records for any send.
            let rings = logs.iter().filter(|log| log.config().deletes_when_full());
            let taken = usage
                .taken
                .saturating_sub(obsolete_bytes + rings.map(|log| log.size_bytes()).sum::<u64>());
            let ceiling = usage.ceiling(Rank::Plain, margin(usage));
            ratio(ceiling.saturating_sub(taken), ceiling)
        });
        let free = self.context.fs().free_bytes(self.context.dir());
        let on_disk = free
            .and_then(|free| self.space.whole_disk_usage(free))
            .map(|usage| disk_ratio(usage, margin(usage), obsolete_bytes));
        limited.max(on_disk)
    }
}

fn disk_ratio(usage: Usage, margin: u64, obsolete_bytes: u64) -> u32 {
    let ceiling = usage.ceiling(Rank::Plain, margin);
    let left = ceiling.saturating_sub(usage.taken.saturating_sub(obsolete_bytes));
    // The budget of a disk has the size of the volume, or the store's limit if that is lower.
    let least = usage
        .budget
        .limit
        .min(DISK_BYTES_MIN)
        .saturating_sub(usage.capacity - ceiling);
    ratio(left, ceiling.max(least))
}

/// The part of `all` that is not `left`.
fn ratio(left: u64, all: u64) -> u32 {
    let all = u128::from(all.max(1));
    let left = (u128::from(left) * 1000 + all / 2) / all;
    1000 - u32::try_from(left.min(1000)).unwrap_or(0)
}
