//! The work on an index that no lookup waits for: new runs for the backlog, merges, and runs in place of stale ones.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::build::{Builder, RUNS_MAX, due_for_merge, end_of};
use super::gaps::first_with_removed_key;
use super::partition::Partition;
use super::run::Run;
use super::state::{Runs, State, backlog_after};
use super::{Fault, KeyIndex, Outcome};
use crate::config::TopicKind;
use crate::error::{ErrorKind, Result};
use crate::log::{Log, Version};
use crate::types::Offset;

/// A failure is mostly a lack of space or a corrupt batch. A lookup reports the latter.
const REST_MS: i64 = 10_000;
/// A closing store leaves a larger backlog, and a larger merge, to its next owner.
const CLOSING_BACKLOG_MAX: u64 = 256 << 20;
const CLOSING_MERGE_BYTES_MAX: u64 = 16 << 20;
/// It builds a run at this part of the usual backlog, so that the next owner has little to read.
const CLOSING_TAIL_DIVISOR: u64 = 16;

/// How much of the upkeep to do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    /// Only new runs for the backlog, during other work that takes long.
    Backlog,
    /// What a closing store has time for.
    Closing,
}

pub(crate) struct Upkeep<'a> {
    pub(crate) scope: Scope,
    /// Whether a log is being compacted. New runs for it would soon be stale too.
    pub(crate) is_compacting: &'a dyn Fn(&Log) -> bool,
    /// Runs between the steps of the work, and can end it.
    pub(crate) between: &'a dyn Fn() -> Result<()>,
    /// As `between`, in the work that takes long.
    pub(crate) meanwhile: &'a dyn Fn() -> Result<()>,
}

impl KeyIndex {
    /// Does no I/O, and waits for no lookup.
    pub(crate) fn needs_upkeep(&self) -> bool {
        self.partitions.iter().any(|one| one.is_due(Scope::All))
    }

    /// A failure only leaves more to the lookups.
    pub(crate) fn run_upkeep(&self, upkeep: &Upkeep<'_>) {
        for partition in self
            .partitions
            .iter()
            .filter(|one| one.is_due(upkeep.scope))
        {
            match partition.run_upkeep(upkeep) {
                Ok(()) | Err(Fault::Changed) => {}
                Err(Fault::Unusable(id)) => _ = partition.reject(id),
                Err(Fault::Failed(e)) if e.kind() == ErrorKind::Cancelled => return,
                Err(Fault::Failed(_)) => {
                    let until_ms = partition.now_ms().saturating_add(REST_MS);
                    partition.rests_until_ms.store(until_ms, SeqCst);
                }
            }
        }
    }
}

impl Partition {
    fn now_ms(&self) -> i64 {
        self.lane.log.key_files().now().0
    }

    /// A table always has an index, and another topic from its first lookup on.
    fn is_wanted(&self) -> bool {
        let log = &self.lane.log;
        !log.has_read_only_manager()
            && (self.is_looked_up()
                || log.key_files().is_present()
                || log.config().kind() == Some(TopicKind::Table))
    }

    fn backlog_min(&self, scope: Scope) -> u64 {
        if scope == Scope::Closing {
            self.tail_bytes / CLOSING_TAIL_DIVISOR
        } else {
            self.tail_bytes
        }
    }

    fn has_backlog(&self, state: &State, scope: Scope) -> bool {
        state.backlog(&self.lane.log) >= self.backlog_min(scope).max(2 * state.stuck_backlog)
    }

    /// The first of the runs that should be built again: the stale ones, and those in memory once their files fit.
    fn first_to_rebuild(&self, runs: &[Arc<Run>]) -> Option<usize> {
        let in_memory = runs.iter().position(|run| run.is_in_memory());
        let in_memory = in_memory.filter(|first| {
            let bytes: u64 = runs[*first..].iter().map(|run| run.bytes()).sum();
            // Twice, for the next merge.
            self.lane.log.key_files().has_space(2 * bytes)
        });
        let stale = runs.iter().position(|run| run.is_stale());
        stale.into_iter().chain(in_memory).min()
    }

    fn is_due(&self, scope: Scope) -> bool {
        let log = &self.lane.log;
        if !self.is_wanted() || self.now_ms() < self.rests_until_ms.load(SeqCst) {
            return false;
        }
        let Some(slot) = self.state.try_read() else {
            return false;
        };
        let version = log.version();
        let is_due = match slot.as_deref() {
            None if log.key_files().is_outdated(version) => true,
            // The index of a log that this owner has not changed waits for a lookup.
            None => {
                (log.counts().bytes_in > 0 || version.rewrites > 0)
                    && (log.key_files().is_present()
                        || backlog_after(log, None) >= self.backlog_min(scope))
            }
            Some(state) if scope == Scope::Backlog => self.has_backlog(state, scope),
            Some(state) => {
                state.version != version
                    || state.has_unchecked_gaps
                    || self.has_backlog(state, scope)
                    || due_for_merge(state.runs(), u64::MAX).is_some()
                    || self.first_to_rebuild(state.runs()).is_some()
            }
        };
        is_due && (self.is_looked_up() || log.key_files().has_space(0))
    }

    /// Runs `inspect` on the state, once that is loaded and has the changes of the log other than appends.
    fn inspect<T>(&self, inspect: impl FnOnce(&mut State) -> T) -> Outcome<T> {
        let mut slot = self.state.write();
        self.in_one_version(|version| Ok(inspect(self.updated(&mut slot, version)?)))
    }

    fn runs(&self) -> Outcome<(Runs, Version)> {
        self.inspect(|state| (Arc::clone(state.runs()), state.version))
    }

    fn run_upkeep(&self, upkeep: &Upkeep<'_>) -> Outcome<()> {
        let log = &self.lane.log;
        if upkeep.scope == Scope::Backlog {
            return self.clear_backlog(upkeep);
        }
        let is_closing = upkeep.scope == Scope::Closing;
        let (runs, _) = self.runs()?;
        let first_rebuilt = self.first_to_rebuild(&runs);
        let last_kept = runs[..first_rebuilt.unwrap_or(runs.len())].last();
        if is_closing
            && (backlog_after(log, last_kept.map(|run| &**run)) > CLOSING_BACKLOG_MAX
                || !log.key_files().has_space(0))
        {
            return Ok(());
        }
        drop(runs);
        if !(upkeep.is_compacting)(log)
            && let Some(_alone) = self.rebuilding.try_lock()
        {
            self.rebuild(|runs| self.first_to_rebuild(runs), upkeep.meanwhile)?;
        }
        self.clear_backlog(upkeep)?;
        let (runs, version) = self.runs()?;
        let bytes_max = if is_closing && runs.len() < RUNS_MAX / 2 {
            CLOSING_MERGE_BYTES_MAX
        } else {
            u64::MAX
        };
        if let Some(first) = due_for_merge(&runs, bytes_max) {
            let builder = self.builder(upkeep.meanwhile);
            let merged = self.in_one_version(|_| builder.merge(&runs[first..]))?;
            self.install(&[Arc::new(merged)], version)?;
        }
        drop(runs);
        if !(upkeep.is_compacting)(log)
            && let Some(_alone) = self.rebuilding.try_lock()
            && self.inspect(|state| std::mem::take(&mut state.has_unchecked_gaps))?
        {
            self.drop_removed_keys(upkeep).inspect_err(|_| {
                if let Some(state) = self.state.write().as_mut() {
                    state.has_unchecked_gaps = true;
                }
            })?;
        }
        Ok(())
    }

    /// Builds the runs again whose gaps name a key that has left the index. The next load checks what a close has no time for.
    fn drop_removed_keys(&self, upkeep: &Upkeep<'_>) -> Outcome<()> {
        let (runs, _) = self.runs()?;
        let Some(first) = first_with_removed_key(&runs)? else {
            return Ok(());
        };
        let backlog = backlog_after(&self.lane.log, runs[..first].last().map(|run| &**run));
        if upkeep.scope == Scope::Closing && backlog > CLOSING_BACKLOG_MAX {
            return Ok(());
        }
        let start = runs[first].offsets().start;
        drop(runs);
        let holding = |runs: &[Arc<Run>]| runs.iter().position(|run| run.offsets().end > start);
        self.rebuild(holding, upkeep.meanwhile)
    }

    /// Extends the `kept` runs up to `until`, and returns those that are new.
    fn build_after(
        &self,
        kept: &[Arc<Run>],
        until: Offset,
        builder: &Builder<'_>,
    ) -> Outcome<Vec<Arc<Run>>> {
        let mut runs = kept.to_vec();
        self.in_one_version(|_| builder.extend(&mut runs, until))?;
        runs.retain(|run| kept.iter().all(|known| known.id() != run.id()));
        Ok(runs)
    }

    /// Builds runs for the records that are durable now, one at a time, so that a close or a kill loses little.
    fn clear_backlog(&self, upkeep: &Upkeep<'_>) -> Outcome<()> {
        let builder = self.builder(upkeep.between);
        let limit = builder.limit();
        while self.inspect(|state| self.has_backlog(state, upkeep.scope))? {
            let (old, version) = self.runs()?;
            let end = end_of(&old, version.start);
            if end >= limit {
                break;
            }
            let runs = self.build_after(&old, end.saturating_next(), &builder)?;
            if runs.is_empty() {
                return self.inspect(|state| state.stuck_backlog = state.backlog(&self.lane.log));
            }
            self.install(&runs, version)?;
        }
        Ok(())
    }

    /// Replaces the stale runs. Afterwards the index has no key that was removed before the call.
    pub(super) fn make_exact(&self) -> Outcome<()> {
        let log = &self.lane.log;
        let first_stale = |runs: &[Arc<Run>]| runs.iter().position(|run| run.is_stale());
        if first_stale(self.current()?.runs()).is_none() {
            return Ok(());
        }
        let _alone = self.rebuilding.lock();
        let started = log.now();
        self.rebuild(first_stale, &|| Ok(()))?;
        // A compaction meanwhile does no harm, unless a tombstone had the time to expire before it was read.
        let may_lack_tombstone =
            log.now().0.saturating_sub(started.0) >= log.config().delete_retention_ms;
        if may_lack_tombstone && first_stale(self.current()?.runs()).is_some() {
            return Err(Fault::Changed);
        }
        Ok(())
    }

    /// Builds the runs from the one that `choose` returns on again, while lookups use the old ones.
    fn rebuild(
        &self,
        choose: impl Fn(&[Arc<Run>]) -> Option<usize>,
        between: &dyn Fn() -> Result<()>,
    ) -> Outcome<()> {
        let (old, version) = self.runs()?;
        let Some(first) = choose(&old) else {
            return Ok(());
        };
        let end = end_of(&old, version.start);
        let runs = self.build_after(&old[..first], end, &self.builder(between))?;
        if runs.is_empty() {
            // No run can end in what compaction has left, so the tail takes that.
            return self.inspect(|state| {
                let kept = state
                    .runs()
                    .iter()
                    .take_while(|run| run.id() != old[first].id());
                state.set_runs(&self.lane, kept.cloned().collect());
            });
        }
        self.install(&runs, version)
    }
}
