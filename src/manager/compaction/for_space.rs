//! Compactions and splits whose caller waits for the space that they free: a commit, or a write that has hit a limit. A *split* copies a
//! segment into several, so that a part of it can be deleted or compacted.

use std::sync::Arc;

use super::{CleanOptions, Compaction, Persist, Roll};
use crate::cleaner::examine::Active;
use crate::cleaner::split::split;
use crate::cleaner::stats::Cleaned;
use crate::cleaner::watch::CancelCheck;
use crate::error::{ErrorKind, Result};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::log::{Log, LogEnd};
use crate::manager::cleaning::Work;
use crate::manager::{Pass, Task};
use crate::types::{Offset, TimestampMs};

pub(super) fn unthrottled() -> CleanOptions<'static> {
    CleanOptions {
        io_bytes_per_second: Some(f64::INFINITY),
        ..CleanOptions::default()
    }
}

impl Compaction {
    /// Takes the directory's headroom, the space that is kept free for one rewrite at a time. Under a size limit and in a store, waits
    /// until no other rewrite uses the headroom. The offsets log has headroom of its own.
    pub(in crate::manager) fn take_headroom(
        log: &Log,
        work: &Work<'_>,
        cancel: Option<CancelCheck<'_>>,
    ) -> Result<()> {
        if log.dir_health().space().any_budget().is_none()
            || &*log.partition().topic == OFFSETS_TOPIC
        {
            return Ok(());
        }
        work.take_headroom(log.dir_health().path(), || {
            cancel.map_or(Ok(()), |check| check())
        })
    }

    /// Compacts a whole partition of `__consumer_offsets`. A failure is reported as an event.
    pub(in crate::manager) fn compact_now(&self, log: &Arc<Log>) {
        if let Err(error) = self.compact(log, Roll::First, None)
            && !matches!(error.kind(), ErrorKind::Busy | ErrorKind::Closed)
        {
            self.context.emit_task_failed(Task::Cleaner, &error);
        }
    }

    /// Runs one pass at full speed, and removes the replaced files at once. `first_dirty` overrides the cleaner checkpoint. Returns `None`
    /// if there is nothing to clean.
    pub(in crate::manager) fn compact(
        &self,
        log: &Arc<Log>,
        roll: Roll,
        first_dirty: Option<Offset>,
    ) -> Result<Option<Cleaned>> {
        if roll == Roll::First {
            log.roll_for_upkeep()?;
        }
        log.flush()?;
        let options = CleanOptions {
            first_dirty,
            ..unthrottled()
        };
        let cleaned = self.clean(log, &options, Persist::Now)?;
        log.remove_due(TimestampMs(i64::MAX)).map(|_| cleaned)
    }

    /// A dry run of the pass that could follow a roll. `None` if there is nothing to clean.
    pub(in crate::manager) fn preview(&self, log: &Arc<Log>) -> Result<Option<Cleaned>> {
        let options = CleanOptions {
            roll: Roll::First,
            pass: Some(Pass::DryRun),
            ..unthrottled()
        };
        self.clean(log, &options, Persist::Now)
    }

    /// A dry run of the pass that could follow a split of the segment at `base` before the batch at `position`. Also returns that batch's
    /// base offset. `None` if there is no such segment or batch.
    pub(in crate::manager) fn preview_split(
        &self,
        log: &Arc<Log>,
        base: Offset,
        position: u64,
    ) -> Result<Option<(Cleaned, Offset)>> {
        let work = self.cleaning.begin_or_fail(log.partition())?;
        let examined = self.examine(log, self.dirs.cleaner_offset(log)?, Active::AsItIs)?;
        let segments = log.segments();
        let segment = segments
            .floor(base)
            .filter(|found| found.base_offset() == base);
        let next = segment.and_then(|found| found.batches_in(position..found.size_bytes()).next());
        let Some(next) = next.transpose()? else {
            return Ok(None);
        };
        let examined = examined.split_at(LogEnd {
            offset: next.header.base_offset,
            segment_base: base,
            position,
        });
        let options = CleanOptions {
            pass: Some(Pass::DryRun),
            ..unthrottled()
        };
        self.run_pass(log, work, examined, &options, Persist::Now)
            .map(|pass| Some((pass, next.header.base_offset)))
    }

    /// Splits the segment at `base` near the byte `position`. The caller has taken the log as `work`.
    pub(in crate::manager) fn split(
        &self,
        log: &Log,
        work: &Work<'_>,
        base: Offset,
        position: u64,
    ) -> Result<()> {
        Self::take_headroom(log, work, None)?;
        if work.watch().is_aborted() {
            return Err(self.cleaning.not_free(log.partition()));
        }
        split(log, base, position).map_err(|e| log.dir_health().record_error(e))
    }
}
