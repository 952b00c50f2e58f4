//! Readiness of many logs at once: each is armed for one condition, and those whose condition holds are taken together, by
//! a thread that waits or by a program that waits on a descriptor.
//!
//! Being armed costs an entry in the list of those who wait for that log; nothing is scanned. What is taken was looked at
//! then and there: an entry that was woken for nothing is armed again, and never given. Only while read-only
//! logs are armed does a thread run, which refreshes them. Likewise one thread frees the space that entries wait for.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fmt::Debug;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::patience::{Ending, Look, Patience, wait_for};
use super::sleepers::Sleepers;
use super::space::{NEVER, SpaceWait, SpaceWaits};
use crate::error::{Error, ErrorKind, Result};
use crate::io::changes::{self, AsOf};
use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline, Stopwatch, WaitFd, thread};
use crate::log::{Condition, Enlisted, Event, EventListener, Log, Monitor, Wake, Watch};
use crate::manager::Manager;
use crate::types::Offset;

/// Polls that are due within this time share a round.
const POLL_SLACK: Duration = Duration::from_millis(10);

/// Many logs that are waited for at once. `T` is what comes back with each.
///
/// It is closed with its manager, and when it is dropped. Any number of threads may use it.
///
/// ```
/// use klog::{AppendOptions, BatchBuilder, Condition, ConfigSet, CreateOptions, Deadline, Manager, ManagerOptions};
/// use klog::{Offset, Patience, TimestampMs, TopicPartition, WaitKind, Waiter};
///
/// # fn main() -> klog::Result<()> {
/// # let temporary = tempfile::tempdir().expect("a temporary directory");
/// # let data_dir = temporary.path().to_path_buf();
/// let config = std::sync::Arc::new(ConfigSet::broker().resolve()?);
/// let manager = Manager::open(ManagerOptions::new(vec![data_dir], config))?;
/// let log = manager.get_or_create_log(&TopicPartition::new("orders", 0), &CreateOptions::default())?;
/// let waiter = Waiter::open(&manager)?;
/// let first = Condition { kind: WaitKind::LogEnd, offset: Offset(0), min_bytes: 0 };
/// waiter.arm(&log, first, Deadline::NEVER, "orders", None)?;
/// let mut builder = BatchBuilder::new();
/// builder.push(TimestampMs(1), None, Some(b"an order"), [].into_iter())?;
/// log.append(&mut builder, &AppendOptions::default())?;
/// let ready = waiter.poll(100, &Patience::ENDLESS)?;
/// assert_eq!((ready[0].tag, ready[0].outcome.clone()?), ("orders", Offset(1)));
/// # manager.close()
/// # }
/// ```
#[derive(Debug)]
pub struct Waiter<T: Tag> {
    shared: Arc<Shared<T>>,
    monitor: Arc<Monitor>,
    process: u32,
}

/// What can come back with a log that is ready.
pub trait Tag: Clone + Debug + Send + Sync + 'static {}

impl<T: Clone + Debug + Send + Sync + 'static> Tag for T {}

/// A log whose condition holds, or never will.
#[derive(Clone, Debug)]
pub struct Ready<T> {
    /// What it was armed with.
    pub tag: T,
    /// What was waited for.
    pub condition: Condition,
    /// Where the end is that was waited for; or what [`super::wait`] fails with, TIMED_OUT among it.
    pub outcome: Result<Offset>,
}

#[derive(Debug)]
struct Shared<T: Tag> {
    state: Mutex<State<T>>,
    /// Wakes the thread that refreshes read-only logs.
    refresher: Arc<Bell>,
    fd: WaitFd,
    pollers: Sleepers,
    space: Arc<SpaceWaits>,
}

#[derive(Debug)]
struct State<T: Tag> {
    next_id: u64,
    armed: HashMap<u64, Arc<Armed<T>>>,
    /// Those to be looked at, the first woken first.
    woken: VecDeque<u64>,
    /// When those with a timeout are to be looked at.
    timeouts: BTreeSet<(Deadline, u64)>,
    /// What the descriptor's timer is set to.
    timer: Deadline,
    is_closed: bool,
    is_refreshing: bool,
}

#[derive(Debug)]
struct Armed<T: Tag> {
    id: u64,
    log: Arc<Log>,
    tag: T,
    deadline: Deadline,
    ending: Option<Arc<Ending>>,
    watch: Mutex<Watch>,
    /// Present if it waits for space. The watch then only wakes it when the log ends.
    space: Option<Arc<SpaceWait>>,
    is_woken: AtomicBool,
    /// Why its read-only log could not be refreshed.
    failure: Mutex<Option<Error>>,
    places: Mutex<Places>,
    shared: Weak<Shared<T>>,
}

/// Where it is enlisted.
#[derive(Debug, Default)]
struct Places {
    at_log: Option<Enlisted>,
    at_ending: Option<u64>,
}

/// What the lists hold: not the entry itself, which holds its places in them.
#[derive(Debug)]
struct Caller<T: Tag>(Weak<Armed<T>>);

impl<T: Tag> Wake for Caller<T> {
    fn wake(&self) {
        if let Some(armed) = self.0.upgrade() {
            armed.wake();
        }
    }
}

impl<T: Tag> Armed<T> {
    fn wake(&self) {
        let Some(shared) = self.shared.upgrade() else {
            return;
        };
        if self.is_woken.swap(true, Ordering::SeqCst) {
            return;
        }
        {
            let mut state = shared.state.lock();
            if !state.armed.contains_key(&self.id) {
                return;
            }
            state.woken.push_back(self.id);
            shared.fd.set();
        }
        shared.pollers.wake_all();
    }

    /// Lets it be woken from now on, and wakes it if there is something already.
    fn enlist(self: &Arc<Self>) {
        let caller = || Arc::new(Caller(Arc::downgrade(self))) as Arc<dyn Wake>;
        let watch = self.watch.lock().clone();
        let at_log = self.log.published().enlist(&watch, caller());
        let before = {
            let mut places = self.places.lock();
            if places.at_ending.is_none()
                && let Some(ending) = &self.ending
            {
                places.at_ending = Some(ending.sleepers().add(caller()));
            }
            places.at_log.replace(at_log)
        };
        drop(before);
        if self.deadline.has_passed() || self.look().is_some() {
            self.wake();
        }
    }

    /// What it ends with, if it ends.
    fn look(&self) -> Option<Result<Offset>> {
        let ended = self.ending.as_ref().map_or(Ok(()), |ending| ending.check());
        if let Some(space) = &self.space {
            return ended.and_then(|()| space.outcome()).transpose();
        }
        match ended.and_then(|()| self.log.published().check_watch(&mut self.watch.lock())) {
            Ok(found) => found
                .map(Ok)
                .or_else(|| self.failure.lock().clone().map(Err)),
            Err(e) => Some(Err(e)),
        }
    }
}

impl<T: Tag> Drop for Armed<T> {
    fn drop(&mut self) {
        if let (Some(ending), Some(id)) = (&self.ending, self.places.get_mut().at_ending) {
            ending.sleepers().remove(id);
        }
    }
}

impl<T: Tag> Shared<T> {
    fn close(&self) {
        let armed = {
            let mut state = self.state.lock();
            state.is_closed = true;
            state.woken.clear();
            state.timeouts.clear();
            self.fd.set();
            std::mem::take(&mut state.armed)
        };
        self.refresher.ring();
        // Not under the lock: each leaves its lists.
        drop(armed);
        self.space.wake();
        self.pollers.wake_all();
    }

    /// Lets the descriptor tell when the next timeout has come.
    fn set_timer(&self, state: &mut State<T>) {
        let next = state
            .timeouts
            .first()
            .map_or(Deadline::NEVER, |(at, _)| *at);
        if state.timer != next {
            state.timer = next;
            self.fd.set_time(next);
        }
    }

    /// Up to `max` entries to be looked at, which are armed no more.
    fn take_woken(&self, max: usize) -> Result<Vec<Arc<Armed<T>>>> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(closed());
        }
        while let Some(&(at, id)) = state.timeouts.first()
            && at.has_passed()
        {
            state.timeouts.remove(&(at, id));
            let is_new = state
                .armed
                .get(&id)
                .is_some_and(|armed| !armed.is_woken.swap(true, Ordering::SeqCst));
            if is_new {
                state.woken.push_back(id);
            }
        }
        let mut taken = Vec::new();
        while taken.len() < max
            && let Some(id) = state.woken.pop_front()
        {
            if let Some(armed) = state.armed.remove(&id) {
                state.timeouts.remove(&(armed.deadline, id));
                taken.push(armed);
            }
        }
        if state.woken.is_empty() {
            self.fd.clear();
        } else {
            self.fd.set();
        }
        self.set_timer(&mut state);
        Ok(taken)
    }

    /// Refreshes the read-only logs that are armed and due. Returns when the next one is due, if any is armed.
    fn refresh(&self) -> Option<Deadline> {
        let mut state = self.state.lock();
        let mut followed: Vec<_> = state
            .armed
            .values()
            .filter(|armed| armed.log.has_read_only_manager())
            .cloned()
            .collect();
        state.is_refreshing = !followed.is_empty();
        drop(state);
        changes::check();
        let mut next = Deadline::NEVER;
        followed.sort_by_key(|armed| Arc::as_ptr(&armed.log));
        for entries in followed.chunk_by(|a, b| Arc::ptr_eq(&a.log, &b.log)) {
            let log = &entries[0].log;
            log.wake_on_change(&self.refresher);
            let is_due = log.next_poll().left().is_some_and(|left| left < POLL_SLACK);
            let polled = if is_due {
                log.poll_owner(AsOf::LastCheck)
            } else {
                Ok(())
            };
            if polled.is_ok() {
                next = next.or_earlier(log.next_poll());
            }
            if let Err(error) = polled {
                for armed in entries {
                    *armed.failure.lock() = Some(error.clone());
                    armed.wake();
                }
            }
        }
        (!followed.is_empty()).then_some(next)
    }

    /// The thread that refreshes read-only logs.
    fn keep_refreshing(shared: &Weak<Self>, bell: &Arc<Bell>) {
        loop {
            let (heard, stopwatch) = (bell.listen(), Stopwatch::start());
            let Some(next) = shared.upgrade().and_then(|shared| shared.refresh()) else {
                return;
            };
            // Thousands of logs must not keep a core busy.
            if stopwatch.elapsed() > Duration::from_millis(1) {
                thread::sleep((stopwatch.elapsed() * 4).min(Duration::from_secs(1)));
            }
            changes::sleep(bell, heard, next);
        }
    }

    /// Arms an entry, for the first time or again.
    fn arm(&self, armed: &Arc<Armed<T>>) -> Result<()> {
        {
            let mut state = self.state.lock();
            if state.is_closed {
                return Err(closed());
            }
            if armed.log.has_read_only_manager() && !state.is_refreshing {
                let (shared, bell) = (Weak::clone(&armed.shared), Arc::clone(&self.refresher));
                thread::spawn("klog-refresh", move || {
                    Self::keep_refreshing(&shared, &bell);
                })?;
                state.is_refreshing = true;
            }
            armed.is_woken.store(false, Ordering::SeqCst);
            state.armed.insert(armed.id, Arc::clone(armed));
            if armed.deadline < Deadline::NEVER {
                state.timeouts.insert((armed.deadline, armed.id));
                self.set_timer(&mut state);
            }
        }
        if armed.log.has_read_only_manager() {
            self.refresher.ring();
        }
        // One that sleeps is to know of the new timeout.
        if armed.deadline < Deadline::NEVER {
            self.pollers.wake_all();
        }
        armed.enlist();
        Ok(())
    }

    fn poll(&self, max: usize) -> Result<Look<Vec<Ready<T>>>> {
        let mut ready = Vec::new();
        loop {
            let woken = self.take_woken(max - ready.len())?;
            if woken.is_empty() {
                break;
            }
            for armed in woken {
                let outcome = match armed.look() {
                    Some(outcome) => outcome,
                    None if armed.deadline.has_passed() => Err(timed_out(&armed.log)),
                    None => {
                        self.arm(&armed)?;
                        continue;
                    }
                };
                ready.push(Ready {
                    tag: armed.tag.clone(),
                    condition: armed.space.as_ref().map_or_else(
                        || *armed.watch.lock().condition(),
                        |space| space.condition(),
                    ),
                    outcome,
                });
            }
        }
        if !ready.is_empty() || max == 0 {
            return Ok(Look::There(ready));
        }
        let next = self.state.lock().timeouts.first().map(|(at, _)| *at);
        Ok(next.map_or(Look::NotYet, Look::NotBefore))
    }
}

impl<T: Tag> EventListener for Shared<T> {
    fn wanted(&self) -> u64 {
        0
    }

    fn receive(&self, _: &Arc<Event>) {}

    fn end(&self) {
        self.close();
    }
}

impl<T: Tag> Waiter<T> {
    /// Opens one. CLOSED if the manager is; NO_FILES without the three descriptors that it needs.
    pub fn open(manager: &Manager) -> Result<Self> {
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                next_id: 0,
                armed: HashMap::new(),
                woken: VecDeque::new(),
                timeouts: BTreeSet::new(),
                timer: Deadline::NEVER,
                is_closed: false,
                is_refreshing: false,
            }),
            refresher: Arc::default(),
            fd: WaitFd::new()?,
            pollers: Sleepers::default(),
            space: Arc::default(),
        });
        manager.listen(&(Arc::clone(&shared) as Arc<dyn EventListener>))?;
        Ok(Self {
            shared,
            monitor: Arc::clone(manager.monitor()),
            process: std::process::id(),
        })
    }

    /// Arms it for a log, once: when the condition holds, or never will, or the deadline has passed, or `ending` has come, the
    /// next poll gives it, with `tag`. A log may be armed several times.
    pub fn arm(
        &self,
        log: &Arc<Log>,
        condition: Condition,
        deadline: Deadline,
        tag: T,
        ending: Option<Arc<Ending>>,
    ) -> Result<()> {
        self.shared
            .arm(&self.entry(log, condition, None, deadline, tag, ending))
    }

    /// As [`Self::arm`], for what [`super::wait_for_space`] waits for. The outcome is the log end offset. The condition that comes back
    /// has the offset -1, and `bytes` as its minimum.
    pub fn arm_for_space(
        &self,
        log: &Arc<Log>,
        bytes: u64,
        deadline: Deadline,
        tag: T,
        ending: Option<Arc<Ending>>,
    ) -> Result<()> {
        log.check_owned()?;
        let space = SpaceWait::new(log, bytes);
        let armed = self.entry(log, NEVER, Some(Arc::clone(&space)), deadline, tag, ending);
        if deadline.has_passed() {
            space.check_now();
        } else {
            self.shared
                .space
                .add(&space, Arc::new(Caller(Arc::downgrade(&armed))))?;
        }
        self.shared.arm(&armed)
    }

    fn entry(
        &self,
        log: &Arc<Log>,
        condition: Condition,
        space: Option<Arc<SpaceWait>>,
        deadline: Deadline,
        tag: T,
        ending: Option<Arc<Ending>>,
    ) -> Arc<Armed<T>> {
        let watch = log.published().watch(condition);
        let id = {
            let mut state = self.shared.state.lock();
            state.next_id += 1;
            state.next_id
        };
        Arc::new(Armed {
            space,
            id,
            log: Arc::clone(log),
            tag,
            deadline,
            ending,
            watch: Mutex::new(watch),
            is_woken: AtomicBool::new(false),
            failure: Mutex::default(),
            places: Mutex::default(),
            shared: Arc::downgrade(&self.shared),
        })
    }

    /// Takes up to `max` of those that are ready, the first woken first, and waits for the first one. TIMED_OUT if none was
    /// in time; CLOSED if this, or its manager, is closed.
    pub fn poll(&self, max: usize, patience: &Patience<'_>) -> Result<Vec<Ready<T>>> {
        wait_for(
            patience,
            "no log became ready",
            |bell| self.shared.pollers.enlist(Arc::clone(bell) as _),
            || self.shared.poll(max),
        )
    }

    /// Makes its descriptor readable at `deadline`, until the next poll, although that may return nothing.
    pub(super) fn set_alarm(&self, deadline: Deadline) {
        let mut state = self.shared.state.lock();
        // No entry has the id 0.
        state.timeouts.insert((deadline, 0));
        self.shared.set_timer(&mut state);
    }

    /// The number of its descriptor, which is readable while [`Self::poll`] has something to answer. It is closed when this is
    /// dropped.
    #[must_use]
    pub fn raw_fd(&self) -> RawFd {
        self.shared.fd.raw_fd()
    }

    /// Ends it, for calls that wait in it too. What was armed is armed no more.
    pub fn close(&self) {
        self.shared.close();
    }
}

impl<T: Tag> Drop for Waiter<T> {
    fn drop(&mut self) {
        if self.process == std::process::id() {
            self.shared.close();
            self.monitor.events().tidy();
        } else {
            // In a forked child its locks may be held for ever: it is left as it is.
            std::mem::forget(Arc::clone(&self.shared));
        }
    }
}

fn closed() -> Error {
    Error::new(ErrorKind::Closed, "the waiter, or its manager, is closed")
}

fn timed_out(log: &Log) -> Error {
    Error::new(
        ErrorKind::TimedOut,
        format!(
            "the log {} did not reach the offset within the timeout",
            log.partition()
        ),
    )
    .in_partition(log.partition().partition)
}
