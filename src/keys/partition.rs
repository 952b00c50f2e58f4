//! Keeps the index of one log up to date for lookups.
//!
//! A lookup reads the tail under the lock of the state. It builds runs there only if the upkeep has not: at first, in a read-only
//! log, or when that lags. It reads runs and records without the lock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};

use super::build::Builder;
use super::follow::Lane;
use super::gaps::STORED_GAPS_MAX;
use super::run::Run;
use super::state::State;
use super::{Fault, Outcome};
use crate::error::Result;
use crate::format::key_index::{Gap, RunId};
use crate::io::sync::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use crate::log::Version;
use crate::log_table::SpareCursors;
use crate::types::Offset;

/// A lookup builds runs itself at so many times the backlog at which the upkeep does.
const LAG_MAX: u64 = 4;

pub(super) struct Partition {
    pub(super) lane: Lane,
    pub(super) cursors: Arc<SpareCursors>,
    /// The backlog at which the upkeep builds a run.
    pub(super) tail_bytes: u64,
    /// `None` until it is first needed, and after a run was rejected.
    pub(super) state: RwLock<Option<Box<State>>>,
    /// The runs that have proved unusable. Their files may be out of reach for a removal.
    rejected: Mutex<BTreeSet<RunId>>,
    /// Held while stale runs are rebuilt, and taken before the state.
    pub(super) rebuilding: Mutex<()>,
    /// The starts of the gaps that scans have found since the last run was built. A leaf lock.
    found_gaps: Mutex<BTreeSet<Vec<u8>>>,
    is_looked_up: AtomicBool,
    /// After a failure the upkeep leaves it alone until this time on the monotonic clock.
    pub(super) rests_until_ms: AtomicI64,
}

impl Partition {
    pub(super) fn new(lane: Lane, cursors: &Arc<SpareCursors>, tail_bytes: u64) -> Self {
        Self {
            lane,
            cursors: Arc::clone(cursors),
            tail_bytes,
            state: RwLock::default(),
            rejected: Mutex::default(),
            rebuilding: Mutex::default(),
            found_gaps: Mutex::default(),
            is_looked_up: false.into(),
            rests_until_ms: i64::MIN.into(),
        }
    }

    pub(super) fn is_looked_up(&self) -> bool {
        self.is_looked_up.load(SeqCst)
    }

    pub(super) fn builder<'a>(&'a self, between: &'a dyn Fn() -> Result<()>) -> Builder<'a> {
        Builder {
            lane: &self.lane,
            cursors: &self.cursors,
            may_use_memory: self.is_looked_up(),
            found_gaps: &self.found_gaps,
            between,
        }
    }

    /// Keeps the gaps that a scan has found, unless the tail has started again since its snapshot.
    pub(super) fn add_gaps(&self, gaps: Vec<Gap>, tail_id: &Arc<()>, seen_by_all: Offset) {
        let mut slot = self.state.write();
        let Some(state) = slot
            .as_mut()
            .filter(|state| Arc::ptr_eq(&state.tail_id, tail_id))
        else {
            return;
        };
        let mut found = self.found_gaps.lock();
        for gap in gaps {
            if found.len() < STORED_GAPS_MAX {
                found.insert(gap.from.clone());
            }
            state.add_gap(gap, seen_by_all);
        }
    }

    fn check_readable(&self) -> Result<()> {
        self.lane.log.check_open()?;
        self.lane.log.published().check_not_blocked()
    }

    /// Returns the state, once it covers everything that was appended before the call.
    pub(super) fn current(&self) -> Outcome<MappedRwLockReadGuard<'_, State>> {
        let log = &self.lane.log;
        if !self.is_looked_up() {
            self.is_looked_up.store(true, SeqCst);
        }
        let is_current = |state: &&State| {
            state.follower.position >= log.end_offset()
                && state.version == log.version()
                && self.check_readable().is_ok()
        };
        if let Ok(state) =
            RwLockReadGuard::try_map(self.state.read(), |slot| slot.as_deref().filter(is_current))
        {
            return Ok(state);
        }
        let mut slot = self.state.write();
        self.in_one_version(|version| self.catch_up(self.updated(&mut slot, version)?))?;
        RwLockReadGuard::try_map(RwLockWriteGuard::downgrade(slot), Option::as_deref)
            .map_err(|_| Fault::Changed)
    }

    /// Runs `work`, which reads the log. Its failure counts only if the log has had no change but appends, and its success only if
    /// no offset was reused.
    pub(super) fn in_one_version<T>(&self, work: impl FnOnce(Version) -> Outcome<T>) -> Outcome<T> {
        let log = &self.lane.log;
        log.complete_refresh()?;
        self.check_readable()?;
        let before = log.version();
        let outcome = work(before);
        let after = log.version();
        match outcome {
            Err(Fault::Failed(_)) if after != before => Err(Fault::Changed),
            Ok(_) if after.truncations != before.truncations => Err(Fault::Changed),
            outcome => self.check_readable().map_err(Fault::from).and(outcome),
        }
    }

    /// Loads the state, or applies the changes of the log other than appends.
    pub(super) fn updated<'s>(
        &self,
        slot: &'s mut Option<Box<State>>,
        version: Version,
    ) -> Result<&'s mut State> {
        let state = match slot.take().filter(|state| !state.is_void_in(version)) {
            Some(state) => state,
            None => Box::new(State::load(&self.lane, version, &self.rejected.lock())?),
        };
        let state = slot.insert(state);
        state.update(&self.lane, version)?;
        self.lane.log.key_files().note_updated(version);
        Ok(state)
    }

    fn catch_up(&self, state: &mut State) -> Outcome<()> {
        let log = &self.lane.log;
        if state.backlog(log) >= (LAG_MAX * self.tail_bytes).max(2 * state.stuck_backlog) {
            let builder = self.builder(&|| Ok(()));
            let mut runs = state.runs().to_vec();
            let before = state.runs_end();
            let limit = builder.limit();
            let extended = builder.extend(&mut runs, limit);
            // A corrupt batch then does not make each lookup read all before it again.
            state.set_runs(&self.lane, runs);
            extended?;
            if state.runs_end() == before && before < limit {
                state.stuck_backlog = state.backlog(log);
            }
        }
        Ok(state.read_tail(&self.lane, &self.cursors)?)
    }

    /// Puts consecutive runs in the place of those with their offsets. `version` is that of the log before they were built. Fails
    /// if they no longer fit.
    pub(super) fn install(&self, new: &[Arc<Run>], version: Version) -> Outcome<()> {
        let mut slot = self.state.write();
        let (Some(state), Some(first), Some(last)) = (slot.as_mut(), new.first(), new.last())
        else {
            return Err(Fault::Changed);
        };
        let offsets = first.offsets().start..last.offsets().end;
        let old = Arc::clone(state.runs());
        let before = old.partition_point(|run| run.offsets().end <= offsets.start);
        let fits = match before.checked_sub(1) {
            Some(previous) => old[previous].offsets().end == offsets.start,
            None => offsets.start <= state.version.start,
        };
        let rejected = self.rejected.lock();
        if !fits
            || state.version.truncations != version.truncations
            || new.iter().any(|run| rejected.contains(&run.id()))
        {
            return Err(Fault::Changed);
        }
        drop(rejected);
        let after = old
            .iter()
            .position(|run| run.offsets().start == offsets.end);
        let later = after.map_or(&[][..], |after| &old[after..]);
        let all = [&old[..before], new, later].concat();
        let kept = all
            .into_iter()
            .filter(|run| run.offsets().end > state.version.start);
        state.set_runs(&self.lane, kept.collect());
        // The next update checks the new runs against the compactions since.
        state.version.rewrites = state.version.rewrites.min(version.rewrites);
        Ok(())
    }

    /// Rejects a run whose file is gone, if it has one.
    pub(super) fn reject_vanished(&self) {
        let runs = self
            .state
            .read()
            .as_ref()
            .map(|state| Arc::clone(state.runs()));
        if let Some(run) = runs
            .iter()
            .flat_map(|runs| runs.iter())
            .find(|run| run.has_vanished())
        {
            self.reject(run.id());
        }
    }

    /// Stops using a run and returns it, if it is one of this partition. The next lookup builds it again.
    pub(super) fn reject(&self, id: RunId) -> Option<Arc<Run>> {
        let find = |state: &State| state.runs().iter().find(|run| run.id() == id).cloned();
        let run = self.state.read().as_deref().and_then(find)?;
        self.rejected.lock().insert(id);
        if run.is_new && !run.is_in_memory() && !run.is_stale() {
            // The disk does not keep what is written.
            self.lane.log.key_files().pause();
        }
        self.state.write().take_if(|state| find(state).is_some());
        Some(run)
    }
}
