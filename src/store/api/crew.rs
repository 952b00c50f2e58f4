//! The threads of one call of [`Topic::work`](super::Topic::work).
//!
//! Each *worker* receives a job and runs the handler itself. A *supervisor* watches them, and replaces a worker whose handler has not
//! returned a second after its job was lost: because the owner has found that its time limit has passed, or because an operator has *revoked* the job by
//! retrying or discarding it. The replaced worker's thread ends when its handler returns.

use std::cell::RefCell;
use std::sync::Arc;
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;

use super::{Store, Subscription};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::io::thread::{Permit, join_all};
use crate::io::{Deadline, Stopwatch};
use crate::service::{Ending, Patience, TokenWatch};
use crate::store::{Delivery, Nack, Position, Token};

/// How long a handler may run after its job was lost before its worker is replaced.
const HUNG_AFTER: Duration = Duration::from_secs(1);
/// How often the supervisor asks whether the jobs that have run for this long were revoked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// With a time limit: how often it asks about the jobs that are overdue, and looks for the stop, which must reach the owner in time.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// So many more handlers than there are workers may hang after their time limit.
const EXTRA_HUNG_MAX: usize = 16;

thread_local! {
    /// The worker whose handler this thread is running.
    static CURRENT: RefCell<Option<Arc<Worker>>> = const { RefCell::new(None) };
}

struct Worker {
    store: Store,
    stop: Option<TokenWatch>,
    state: Mutex<WorkerState>,
}

#[derive(Default)]
struct WorkerState {
    running: Option<Running>,
    is_replaced: bool,
}

struct Running {
    token: Token,
    position: Position,
    since: Stopwatch,
    /// When the job was found to be lost.
    lost_since: Option<Stopwatch>,
    is_revoked: bool,
    /// Whether the handler is changing jobs, or has revoked its own. It is not replaced for that.
    is_spared: bool,
}

impl Running {
    fn start(job: &Delivery) -> Self {
        Self {
            token: job.token,
            position: Position {
                partition: job.partition,
                offset: job.offset,
            },
            since: Stopwatch::start(),
            lost_since: None,
            is_revoked: false,
            is_spared: false,
        }
    }
}

/// Runs a job's handler outside a crew, with its writes marked as in one. `handle` must not panic.
pub(super) fn unsupervised<T>(store: &Store, job: &Delivery, handle: impl FnOnce() -> T) -> T {
    let worker = Worker {
        store: store.clone(),
        stop: None,
        state: Mutex::new(WorkerState {
            running: Some(Running::start(job)),
            is_replaced: false,
        }),
    };
    let outer = CURRENT.replace(Some(Arc::new(worker)));
    let outcome = handle();
    CURRENT.set(outer);
    outcome
}

fn current() -> Option<Arc<Worker>> {
    CURRENT.try_with(|current| current.borrow().clone()).ok()?
}

/// The job whose handler this thread is running.
pub(super) fn current_job() -> Option<Token> {
    Some(current()?.state.lock().running.as_ref()?.token)
}

/// Whether this thread is running a handler whose work was told to stop.
pub(super) fn is_stopping() -> bool {
    current().is_some_and(|worker| worker.stop.as_ref().is_some_and(TokenWatch::is_fired))
}

/// Runs a retry or a discard. If a handler revokes its own job in this way, its worker is not replaced.
pub(super) fn sparing_own_job<T>(change: impl FnOnce() -> T) -> T {
    let Some(worker) = current() else {
        return change();
    };
    let set_spared = |is_spared| {
        let mut state = worker.state.lock();
        let running = state.running.as_mut()?;
        Some((
            running.token,
            std::mem::replace(&mut running.is_spared, is_spared),
        ))
    };
    let before = set_spared(true);
    let outcome = change();
    if let Some((token, false)) = before {
        set_spared(worker.is_revoked(token).unwrap_or(false));
    }
    outcome
}

impl Worker {
    fn is_revoked(&self, token: Token) -> Result<bool> {
        self.store.is_revoked(token, &Patience::of(CHECK_INTERVAL))
    }

    fn spare_attempt(&self) -> Result<()> {
        let token = self
            .state
            .lock()
            .running
            .as_ref()
            .map(|running| running.token);
        token.map_or(Ok(()), |token| {
            self.store
                .spare_attempt(token, &Patience::of(CHECK_INTERVAL))
        })
    }

    /// Notes if the running job is lost. One that has not run for its `time_limit` is checked only if the regular check `is_due`.
    /// Fails if the owner does not answer.
    fn check_job(&self, time_limit: Option<Duration>, is_due: bool) -> Result<()> {
        let state = self.state.lock();
        let Some(running) = state
            .running
            .as_ref()
            .filter(|running| running.lost_since.is_none())
        else {
            return Ok(());
        };
        let (token, age) = (running.token, running.since.elapsed());
        let may_be_revoked = is_due && !running.is_spared && age >= CHECK_INTERVAL;
        drop(state);
        let is_overdue = time_limit.is_some_and(|limit| age >= limit);
        let is_lost = if is_overdue {
            // The stop must not wait for an owner that hangs.
            self.stop.as_ref().is_some_and(TokenWatch::is_fired)
                || self.store.has_ended(token, &Patience::of(CHECK_INTERVAL))?
        } else {
            may_be_revoked && self.is_revoked(token)?
        };
        if is_lost
            && let Some(running) = &mut self.state.lock().running
            && running.token == token
            && (is_overdue || !running.is_spared)
        {
            running.lost_since = Some(Stopwatch::start());
            running.is_revoked = !is_overdue;
        }
        Ok(())
    }
}

pub(super) struct Crew<'a> {
    pub(super) topic: &'a str,
    pub(super) subscription: &'a Subscription,
    /// Runs the handler. `None` acknowledges.
    pub(super) answer_for: &'a (dyn Fn(&Delivery) -> Option<Nack> + Sync),
    pub(super) time_limit: Option<Duration>,
    /// Ends with the caller's token, and with `failure`.
    pub(super) patience: &'a Patience<'a>,
    pub(super) failure: &'a Ending,
    pub(super) shift: Shift,
}

/// The workers of a crew at one moment.
#[derive(Default)]
pub(super) struct Shift {
    state: Mutex<ShiftState>,
    /// Signals that no worker is left.
    ended: Permit,
}

#[derive(Default)]
struct ShiftState {
    /// Without those that have ended or were replaced.
    workers: Vec<Arc<Worker>>,
    /// Those that were replaced after their time limit.
    hung: Vec<Arc<Worker>>,
    first_error: Option<Error>,
}

impl Crew<'_> {
    /// The calling thread is one of the workers. Returns after every handler has.
    pub(super) fn run(&self, count: usize) -> Result<()> {
        std::thread::scope(|scope| {
            let own = self.add_worker(&mut self.shift.state.lock());
            // The supervisor has the scope of the other workers, so that the caller has one thread to join.
            let supervisor = spawn(scope, || self.run_others(count));
            let supervisor = supervisor.map_err(|e| self.fail(&mut self.shift.state.lock(), e));
            self.work(&own);
            join_all(supervisor);
        });
        self.shift
            .state
            .lock()
            .first_error
            .take()
            .map_or(Ok(()), Err)
    }

    fn run_others(&self, count: usize) {
        std::thread::scope(|scope| {
            let start = |_| self.start_worker(scope, &mut self.shift.state.lock());
            if let Err(error) = (1..count).try_for_each(start) {
                self.fail(&mut self.shift.state.lock(), error);
            }
            self.supervise(scope, count);
        });
    }

    fn add_worker(&self, shift: &mut ShiftState) -> Arc<Worker> {
        let worker = Arc::new(Worker {
            store: self.subscription.store.clone(),
            stop: self.patience.watch_token(),
            state: Mutex::default(),
        });
        shift.workers.push(Arc::clone(&worker));
        worker
    }

    fn start_worker<'s>(&'s self, scope: &'s Scope<'s, '_>, shift: &mut ShiftState) -> Result<()> {
        let worker = self.add_worker(shift);
        spawn(scope, move || self.work(&worker))
            .map(drop)
            .inspect_err(|_| drop(shift.workers.pop()))
    }

    /// Lets the other workers end after their running jobs.
    fn fail(&self, shift: &mut ShiftState, error: Error) {
        shift.first_error.get_or_insert(error);
        self.failure.come();
    }

    fn work(&self, worker: &Arc<Worker>) {
        let outcome = self.run_jobs(worker);
        let mut shift = self.shift.state.lock();
        if let Err(error) = outcome {
            self.fail(&mut shift, error);
        }
        shift.workers.retain(|other| !Arc::ptr_eq(other, worker));
        if shift.workers.is_empty() {
            self.shift.ended.give();
        }
    }

    fn run_jobs(&self, worker: &Arc<Worker>) -> Result<()> {
        let mut next = None;
        loop {
            let job = match next
                .take()
                .map_or_else(|| self.subscription.receive(self.patience), Ok)
            {
                Err(e) if e.kind() == ErrorKind::End || self.patience.check().is_err() => {
                    return Ok(());
                }
                received => received?,
            };
            worker.state.lock().running = Some(Running::start(&job));
            // A handler may itself call `work`.
            let outer = CURRENT.replace(Some(Arc::clone(worker)));
            let answer = (self.answer_for)(&job);
            let mut state = worker.state.lock();
            state.running = None;
            let is_replaced = state.is_replaced;
            drop(state);
            let answered = match answer {
                _ if is_replaced => Ok(()),
                None if self.patience.check().is_err() => {
                    worker.store.ack(job.token, &Patience::ENDLESS)
                }
                None => (self.subscription.ack_and_receive(&[job.token]))
                    .map(|mut jobs| next = jobs.pop()),
                Some(nack) => worker.store.nack(job.token, nack, &Patience::ENDLESS),
            };
            CURRENT.set(outer);
            match answered {
                Err(e) if e.kind() != ErrorKind::NotHeld => return Err(e),
                _ if is_replaced => return Ok(()),
                _ => {}
            }
        }
    }

    fn supervise<'s>(&'s self, scope: &'s Scope<'s, '_>, count: usize) {
        let mut checked = Stopwatch::start();
        let mut shift = self.shift.state.lock();
        loop {
            let mut sleep = CHECK_INTERVAL.saturating_sub(checked.elapsed());
            for worker in shift.workers.clone() {
                sleep = sleep.min(self.replace_if_hung(scope, &mut shift, &worker, count));
            }
            if shift.workers.is_empty() {
                return;
            }
            if self.time_limit.is_some() {
                sleep = sleep.min(POLL_INTERVAL);
            }
            drop(shift);
            self.shift.ended.take(Deadline::within(sleep));
            let workers = self.shift.state.lock().workers.clone();
            // After a failure the next round asks again. Without an owner no replacement would get a job either.
            if self.time_limit.is_some() && self.patience.check().is_err() {
                let _ = workers.iter().try_for_each(|worker| worker.spare_attempt());
            }
            let is_due = checked.elapsed() >= CHECK_INTERVAL;
            let _ = workers
                .iter()
                .try_for_each(|worker| worker.check_job(self.time_limit, is_due));
            if is_due {
                checked = Stopwatch::start();
            }
            shift = self.shift.state.lock();
        }
    }

    /// Returns how long the worker may still run its job.
    fn replace_if_hung<'s>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        shift: &mut ShiftState,
        worker: &Arc<Worker>,
        count: usize,
    ) -> Duration {
        let mut state = worker.state.lock();
        let Some(running) = &state.running else {
            return Duration::MAX;
        };
        let left = running.lost_since.map_or(Duration::MAX, |since| {
            HUNG_AFTER.saturating_sub(since.elapsed())
        });
        if !left.is_zero() {
            return left;
        }
        let (position, is_revoked) = (running.position, running.is_revoked);
        state.is_replaced = true;
        drop(state);
        shift.workers.retain(|other| !Arc::ptr_eq(other, worker));
        // Time limits can pass without end, but each revoked job has cost an operator a call.
        if !is_revoked {
            shift.hung.push(Arc::clone(worker));
            shift
                .hung
                .retain(|hung| hung.state.lock().running.is_some());
        }
        let replaced = if is_revoked || shift.hung.len() < count.saturating_add(EXTRA_HUNG_MAX) {
            self.start_worker(scope, shift)
        } else {
            Err(self.too_many_hung(shift.hung.len(), position))
        };
        if let Err(error) = replaced {
            self.fail(shift, error);
        }
        Duration::MAX
    }

    /// Also warns, because the caller gets the error only once the handlers have returned.
    fn too_many_hung(&self, count: usize, last: Position) -> Error {
        let text = format!(
            "the work ends, because {count} handlers have not returned after their time limit; the last runs the job at offset {} of {}-{}",
            last.offset, self.topic, last.partition
        );
        self.subscription
            .store
            .node()
            .inbox
            .warn_throttled("hung", &text);
        Error::new(ErrorKind::TimedOut, text)
    }
}

fn spawn<'s>(
    scope: &'s Scope<'s, '_>,
    run: impl FnOnce() + Send + 's,
) -> Result<ScopedJoinHandle<'s, ()>> {
    let spawned = std::thread::Builder::new().spawn_scoped(scope, run);
    spawned.map_err(|e| {
        Error::new(
            ErrorKind::NoMemory,
            format!("cannot start a thread for the work: {e}"),
        )
    })
}
