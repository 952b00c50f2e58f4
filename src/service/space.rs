//! Waiting for space. Commits, deletions, compactions and changes of the configuration wake the waiters.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use super::patience::{Look, Patience, wait_for};
use crate::error::Result;
use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline, Stopwatch, thread};
use crate::log::{Condition, Log, WaitKind, Wake};
use crate::types::Offset;

/// Space also comes from the clock and from other processes, which wake nobody. The pause between two checks for that grows with the
/// time waited.
const RECHECK_MIN: Duration = Duration::from_millis(2);
const RECHECK_MAX: Duration = Duration::from_millis(500);

/// Holds for no log, so it wakes its waiter only when the log is closed, deleted or offline, or is truncated.
pub(super) const NEVER: Condition = Condition {
    kind: WaitKind::LogEnd,
    offset: Offset::MAX,
    min_bytes: 0,
};

/// Spaces out the checks of one waiting thread.
struct Pace {
    waited: Stopwatch,
    /// A busy consumer would otherwise cause a check with each commit, and be slowed by it.
    rest_until: Deadline,
}

impl Pace {
    fn new() -> Self {
        Self {
            waited: Stopwatch::start(),
            rest_until: Deadline::AT_ONCE,
        }
    }

    /// Runs a check. Also returns when the next one is due without a wake-up.
    fn check<T>(&mut self, check: impl FnOnce() -> T) -> (T, Deadline) {
        if !self.rest_until.has_passed() {
            let bell = Bell::default();
            bell.sleep(bell.listen(), self.rest_until);
        }
        let stopwatch = Stopwatch::start();
        let outcome = check();
        let took = Duration::from_nanos(stopwatch.elapsed_ns());
        self.rest_until = Deadline::within((took * 4).min(5 * RECHECK_MIN));
        let pause =
            Duration::from_nanos(self.waited.elapsed_ns() / 4).clamp(RECHECK_MIN, RECHECK_MAX);
        (outcome, Deadline::within(pause.max(took)))
    }
}

/// Waits until the log has space for an append of `bytes`; 0 stands for its last append or atomic write that failed with LOG_FULL or
/// NO_SPACE. It frees space as that write would. Another writer may take the space first, so write in a loop.
///
/// TIMED_OUT, CANCELLED, CLOSED by `patience`. RECORD_LIST_TOO_LARGE if the append can never fit.
pub fn wait_for_space(log: &Log, bytes: u64, patience: &Patience<'_>) -> Result<()> {
    let enlist = |bell: &Arc<Bell>| {
        log.space_waiters().enlist(bell);
        log.published()
            .enlist(&log.published().watch(NEVER), Arc::clone(bell) as _)
    };
    let mut pace = Pace::new();
    wait_for(patience, "the log had no space", enlist, || {
        let (fits, again) = pace.check(|| log.free_space(bytes));
        Ok(if fits? {
            Look::There(())
        } else {
            Look::NotBefore(again)
        })
    })
}

/// The entry of a [`super::Waiter`] that waits for space.
#[derive(Debug)]
pub(super) struct SpaceWait {
    log: Arc<Log>,
    bytes: u64,
    outcome: OnceLock<Result<()>>,
}

impl SpaceWait {
    pub(super) fn new(log: &Arc<Log>, bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            log: Arc::clone(log),
            bytes,
            outcome: OnceLock::new(),
        })
    }

    pub(super) fn condition(&self) -> Condition {
        Condition {
            offset: Offset::NONE,
            min_bytes: self.bytes,
            ..NEVER
        }
    }

    /// Returns the log end offset once there is space. Does no I/O.
    pub(super) fn outcome(&self) -> Result<Option<Offset>> {
        self.log.check_open()?;
        self.log.dir_health().check()?;
        Ok(self
            .outcome
            .get()
            .cloned()
            .transpose()?
            .map(|()| self.log.end_offset()))
    }

    pub(super) fn check_now(&self) {
        match self.log.free_space(self.bytes) {
            Ok(false) => {}
            ended => _ = self.outcome.set(ended.map(drop)),
        }
    }
}

type Entry = (Weak<SpaceWait>, Arc<dyn Wake>);

/// All such entries of one waiter. Freeing space can take a compaction, so a thread of their own does it while there are any.
#[derive(Debug, Default)]
pub(super) struct SpaceWaits {
    /// Only that thread removes entries, and it ends with the last one.
    entries: Mutex<Vec<Entry>>,
    bell: Arc<Bell>,
}

impl SpaceWaits {
    /// Calls `wake` when the wait has an outcome, unless it is dropped first.
    pub(super) fn add(self: &Arc<Self>, wait: &Arc<SpaceWait>, wake: Arc<dyn Wake>) -> Result<()> {
        let mut entries = self.entries.lock();
        if entries.is_empty() {
            let waits = Arc::clone(self);
            thread::spawn("klog-space", move || waits.serve())?;
        }
        entries.push((Arc::downgrade(wait), wake));
        self.wake();
        Ok(())
    }

    pub(super) fn wake(&self) {
        self.bell.ring();
    }

    fn serve(&self) {
        let mut pace = Pace::new();
        loop {
            let heard = self.bell.listen();
            let ((), again) = pace.check(|| self.check_all());
            let mut entries = self.entries.lock();
            entries.retain(|(wait, _)| {
                wait.upgrade()
                    .is_some_and(|wait| wait.outcome.get().is_none())
            });
            if entries.is_empty() {
                return;
            }
            drop(entries);
            self.bell.sleep(heard, again);
        }
    }

    fn check_all(&self) {
        let entries = self.entries.lock().clone();
        let mut all: Vec<_> = entries
            .iter()
            .filter_map(|(wait, wake)| Some((wait.upgrade()?, wake)))
            .collect();
        let wish = |wait: &SpaceWait| (Arc::as_ptr(&wait.log), wait.bytes);
        all.sort_by_key(|(wait, _)| wish(wait));
        for same in all.chunk_by(|(a, _), (b, _)| wish(a) == wish(b)) {
            let first = &same[0].0;
            first.log.space_waiters().enlist(&self.bell);
            first.check_now();
            let Some(outcome) = first.outcome.get() else {
                continue;
            };
            for (wait, wake) in same {
                wait.outcome.get_or_init(|| outcome.clone());
                wake.wake();
            }
        }
    }
}
