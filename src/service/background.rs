//! Threads that do what is due, for programs that do not want to call [`Manager::tick`] themselves.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline, Heard, thread};
use crate::log::Log;
use crate::manager::Manager;

/// The longest that the thread sleeps: the clock may be set, and keys may change.
const LONGEST_WAIT_MS: i64 = 1000;

/// How often the thread of the tasks checks whether cleaners are needed, which visits all logs.
const CLEANER_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long the thread that frees space rests if it could not free enough. Otherwise each append would start another survey.
const FREEING_BACKOFF_MS: u64 = 100;

/// A thread that runs a manager's tasks when they are due, one that frees space under `klog.dir.max.bytes`, and `log.cleaner.threads`
/// that clean its logs, more or fewer when that changes. They end when this is dropped, after the task that runs; a pass of the cleaner ends early.
#[derive(Debug)]
pub struct Background {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    is_stopped: AtomicBool,
    /// Wakes the cleaner's threads.
    wake: Arc<Bell>,
    /// Wakes only the thread that ticks. A roll rings it too.
    wake_tasks: Arc<Bell>,
    /// Wakes the thread that frees space, if there is one.
    near_limit: Option<Arc<Bell>>,
    /// The failure of the last tick that failed.
    failure: Mutex<Option<Error>>,
    has_panicked: Arc<AtomicBool>,
    /// The threads that clean, by number.
    cleaners: Mutex<Vec<JoinHandle<()>>>,
}

impl Background {
    /// Starts the threads. They hold no manager that its program has dropped. If a task panics its thread ends, and
    /// `has_panicked` is set.
    pub fn start(manager: &Arc<Manager>, has_panicked: Arc<AtomicBool>) -> Result<Self> {
        let wake = Arc::default();
        let shared = Arc::new(Shared {
            has_panicked,
            wake_tasks: manager.start_background(&wake),
            wake,
            near_limit: manager.near_limit_bell(),
            ..Shared::default()
        });
        let mut started = Self {
            shared: Arc::clone(&shared),
            threads: Vec::new(),
        };
        if manager.config().broker.cleaner.enable {
            manager.clean_in_threads();
            shared.adjust_cleaners(manager)?;
        }
        if let Some(bell) = shared.near_limit.clone() {
            let (weak, shared) = (Arc::downgrade(manager), Arc::clone(&shared));
            let work = move || free_ahead(&weak, &shared, &bell);
            started.threads.push(thread::spawn("klog-space", work)?);
        }
        let weak = Arc::downgrade(manager);
        let work = move || run(&weak, &shared);
        started
            .threads
            .push(thread::spawn("klog-background", work)?);
        Ok(started)
    }

    /// What the last task that failed met. A task is tried again in its time; a directory that a failure took offline says so
    /// itself.
    #[must_use]
    pub fn last_failure(&self) -> Option<Error> {
        self.shared.failure.lock().clone()
    }

    /// How many threads clean now.
    #[must_use]
    pub fn cleaner_threads(&self) -> usize {
        let cleaners = self.shared.cleaners.lock();
        cleaners.iter().filter(|c| !c.is_finished()).count()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        self.shared.wake.ring();
        self.shared.wake_tasks.ring();
        if let Some(bell) = &self.shared.near_limit {
            bell.ring();
        }
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        for thread in self.shared.cleaners.lock().drain(..) {
            let _ = thread.join();
        }
    }
}

impl Shared {
    /// Lets as many threads clean as the configuration says. One that is too many ends after its pass; one that ended by a
    /// defect is not replaced.
    fn adjust_cleaners(self: &Arc<Self>, manager: &Arc<Manager>) -> Result<()> {
        let cleaner = &manager.config().broker.cleaner;
        if !cleaner.enable || self.has_panicked.load(Ordering::SeqCst) {
            return Ok(());
        }
        let mut cleaners = self.cleaners.lock();
        // Many programs have no compacted log, and need no cleaner. The thread of the tasks checks again within a second.
        let is_compacted = |log: &Arc<Log>| log.config().cleanup_policy.compact;
        if cleaners.is_empty() && !manager.logs().iter().any(is_compacted) {
            return Ok(());
        }
        // Those with the highest numbers end first.
        while cleaners.last().is_some_and(JoinHandle::is_finished) {
            if let Some(ended) = cleaners.pop() {
                let _ = ended.join();
            }
        }
        for number in cleaners.len()..cleaner.threads as usize {
            let (weak, shared) = (Arc::downgrade(manager), Arc::clone(self));
            cleaners.push(thread::spawn(
                &format!("klog-cleaner-{number}"),
                move || {
                    clean(&weak, &shared, number);
                },
            )?);
        }
        Ok(())
    }

    /// Waits, unless the cleaner was woken since `heard`. Returns whether the threads are stopped.
    fn is_over_after(&self, heard: Heard, wait_ms: u64) -> bool {
        if !self.is_stopped.load(Ordering::SeqCst) {
            self.wake
                .sleep(heard, Deadline::within(Duration::from_millis(wait_ms)));
        }
        self.is_stopped.load(Ordering::SeqCst)
    }

    fn fail(&self, error: Error) {
        *self.failure.lock() = Some(error);
    }

    fn note_panic(&self) {
        self.has_panicked.store(true, Ordering::SeqCst);
        self.fail(Error::new(
            ErrorKind::Panic,
            "a background task failed with an internal error",
        ));
    }
}

/// A thread of the cleaner: turn after turn, with a pause when there is nothing to clean.
fn clean(manager: &Weak<Manager>, shared: &Shared, number: usize) {
    let cancel = || {
        if shared.is_stopped.load(Ordering::SeqCst) {
            return Err(Error::new(
                ErrorKind::Cancelled,
                "the thread of the cleaner was asked to end",
            ));
        }
        Ok(())
    };
    loop {
        let heard = shared.wake.listen();
        let wait_ms = {
            let Some(manager) = manager.upgrade() else {
                return;
            };
            if number >= manager.config().broker.cleaner.threads as usize {
                return;
            }
            let turn = catch_unwind(AssertUnwindSafe(|| manager.clean_turn(Some(&cancel))));
            let backoff_ms = manager.config().broker.cleaner.backoff_ms;
            match turn {
                Err(_) => {
                    manager.note_dead_cleaner();
                    return shared.note_panic();
                }
                Ok(Ok(true)) => 0,
                Ok(Ok(false)) => backoff_ms,
                Ok(Err(e)) if e.kind() == ErrorKind::Closed => return,
                Ok(Err(e)) => {
                    shared.fail(e);
                    backoff_ms
                }
            }
        };
        if shared.is_over_after(heard, u64::try_from(wait_ms).unwrap_or(0)) {
            return;
        }
    }
}

/// The thread that frees space ahead of the writers. It is not the one that ticks, because a compaction would delay the flushes.
fn free_ahead(manager: &Weak<Manager>, shared: &Shared, near_limit: &Bell) {
    loop {
        let heard = near_limit.listen();
        if shared.is_stopped.load(Ordering::SeqCst) {
            return;
        }
        let Some(manager) = manager.upgrade() else {
            return;
        };
        let Ok(has_freed_all) = catch_unwind(AssertUnwindSafe(|| manager.free_ahead())) else {
            return shared.note_panic();
        };
        drop(manager);
        if !has_freed_all {
            shared.is_over_after(shared.wake.listen(), FREEING_BACKOFF_MS);
        }
        near_limit.sleep(heard, Deadline::within_or_never(None));
    }
}

fn run(manager: &Weak<Manager>, shared: &Arc<Shared>) {
    let mut cleaner_check = Deadline::within(Duration::ZERO);
    loop {
        let heard = shared.wake_tasks.listen();
        let wait_ms = {
            let Some(manager) = manager.upgrade() else {
                return;
            };
            if cleaner_check.has_passed() {
                cleaner_check = Deadline::within(CLEANER_CHECK_INTERVAL);
                if let Err(e) = shared.adjust_cleaners(&manager) {
                    shared.fail(e);
                }
            }
            let Ok(ticked) = catch_unwind(AssertUnwindSafe(|| manager.tick())) else {
                return shared.note_panic();
            };
            match ticked {
                Ok(_) => {}
                Err(e) if e.kind() == ErrorKind::Closed => return,
                Err(e) => shared.fail(e),
            }
            manager.next_task_in_ms().unwrap_or(LONGEST_WAIT_MS)
        };
        let wait_ms = u64::try_from(wait_ms.clamp(1, LONGEST_WAIT_MS)).unwrap_or(1);
        if !shared.is_stopped.load(Ordering::SeqCst) {
            shared
                .wake_tasks
                .sleep(heard, Deadline::within(Duration::from_millis(wait_ms)));
        }
        if shared.is_stopped.load(Ordering::SeqCst) {
            return;
        }
    }
}
