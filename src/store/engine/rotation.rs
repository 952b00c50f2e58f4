//! How long the workers of a group stay with one partition.
//!
//! The partitions usually take turns job by job. In a nearly full store that would finish a few jobs in every segment and free
//! none, until the results have used the consumers' reserve. There a turn lasts until it has started an eighth of the limit.

use super::group::Scope;
use crate::io::Request;

#[derive(Default)]
pub(super) struct Rotation {
    lane: usize,
    /// What the lane has started in its turn.
    bytes: u64,
}

impl Rotation {
    /// Counts a job that starts. Returns the lane that comes next, if the store is nearly full.
    pub(super) fn note_start(
        &mut self,
        scope: Scope<'_>,
        lane: usize,
        bytes: usize,
    ) -> Option<usize> {
        let limit = nearly_reached_limit(scope)?;
        if std::mem::replace(&mut self.lane, lane) != lane {
            self.bytes = 0;
        }
        self.bytes += bytes as u64;
        if self.bytes < limit / 8 {
            return Some(lane);
        }
        self.bytes = 0;
        Some(lane + 1)
    }
}

/// The limit of the store or of the topic, if less than a quarter of it is free.
fn nearly_reached_limit(scope: Scope<'_>) -> Option<u64> {
    if scope.topic.logs.len() == 1 {
        return None;
    }
    let usage = scope.parts.manager.usage();
    let tight = usage.filter(|usage| usage.shortfall(&Request::of(usage.budget.limit / 4)) > 0);
    tight.map(|usage| usage.budget.limit).or_else(|| {
        let own = scope.topic.config().retention_bytes;
        own.filter(|limit| scope.topic.bytes() > limit - limit / 4)
    })
}
