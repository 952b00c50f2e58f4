//! Runs a handler on several workers.

use std::cell::Cell;
use std::iter::successors;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Subscription, Topic};
use crate::error::{Error, ErrorKind, Result};
use crate::service::{CancelToken, Ending, Patience};
use crate::store::{Delivery, Nack, SubscribeOptions};

const FULL_DELAY: Duration = Duration::from_millis(100);
/// How long after its time limit a handler counts as hung.
const HUNG_AFTER: Duration = Duration::from_secs(1);
/// So many more handlers than there are workers may hang.
const EXTRA_HUNG_MAX: usize = 16;
/// A chain of sources can be circular.
const SOURCES_MAX: usize = 16;

type Handled = std::result::Result<(), Box<dyn std::error::Error>>;

thread_local! {
    static IS_IN_HANDLER: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is running a handler.
pub(super) fn is_in_handler() -> bool {
    IS_IN_HANDLER.get()
}

impl Topic {
    /// Runs `handler` for the records of a group, on `workers` threads. Returning acknowledges the record, unless the handler has
    /// answered it. An error or a panic retries it. A full store, or a cancellation by `stop`, postpones it, also as the source of
    /// another error.
    ///
    /// Once `stop` is fired, the running jobs finish and the call succeeds.
    ///
    /// A handler that still runs a second after its time limit is hung, and another thread replaces it. If 16 more handlers hang
    /// than there are workers, the work ends with a warning and TIMED_OUT. The call returns only after every handler has.
    pub fn work(
        &self,
        group: &str,
        workers: usize,
        options: &SubscribeOptions,
        stop: &CancelToken,
        handler: impl Fn(&Delivery) -> Handled + Sync,
    ) -> Result<()> {
        if workers == 0 {
            return Err(Error::invalid_argument("work needs at least 1 worker"));
        }
        let policy = options.work.clone().unwrap_or_default();
        let time_limit = policy.time_limit;
        let options = SubscribeOptions {
            work: Some(policy),
            ..options.clone()
        };
        let failure = Ending::default();
        let patience = Patience::ENDLESS.cancelled_by(stop).ended_by(&failure);
        let subscription = match self.subscribe_with(Some(group), &options, &patience) {
            Err(e) if e.kind() == ErrorKind::Cancelled => return Ok(()),
            subscribed => subscribed?,
        };
        let answer_for = |job: &Delivery| answer_of(&handler, job, stop);
        std::thread::scope(|scope| {
            let crew = Crew {
                topic: self,
                subscription: &subscription,
                answer_for: &answer_for,
                time_limit,
                scope,
                hung: Mutex::default(),
                hung_max: workers.saturating_add(EXTRA_HUNG_MAX),
            };
            let run = || crew.work(&patience).inspect_err(|_| failure.come());
            std::thread::scope(|inner| {
                let others: Vec<_> = (1..workers).map(|_| inner.spawn(run)).collect();
                others
                    .into_iter()
                    .filter_map(|thread| thread.join().ok())
                    .fold(run(), Result::and)
            })
        })
    }
}

/// Runs the handler. `None` acknowledges.
fn answer_of(
    handler: &dyn Fn(&Delivery) -> Handled,
    job: &Delivery,
    stop: &CancelToken,
) -> Option<Nack> {
    let was_in_handler = IS_IN_HANDLER.replace(true);
    let outcome = catch_unwind(AssertUnwindSafe(|| handler(job)));
    IS_IN_HANDLER.set(was_in_handler);
    let error = match outcome {
        Ok(handled) => handled.err()?,
        Err(panic) => {
            let text = panic
                .downcast_ref::<&str>()
                .copied()
                .or_else(|| panic.downcast_ref().map(String::as_str));
            return Some(Nack::Retry(format!("panic: {}", text.unwrap_or_default())));
        }
    };
    let mut sources = successors(Some(&*error), |error| error.source()).take(SOURCES_MAX);
    let own = sources.find_map(|source| source.downcast_ref::<Error>());
    Some(match own {
        Some(own) if own.lacks_space() => Nack::Postpone(FULL_DELAY),
        Some(own) if own.kind() == ErrorKind::Cancelled && stop.check().is_err() => {
            Nack::Postpone(Duration::ZERO)
        }
        _ => Nack::Retry(error.to_string()),
    })
}

/// What the workers of one call share.
struct Crew<'scope, 'env> {
    topic: &'env Topic,
    subscription: &'env Subscription,
    answer_for: &'env (dyn Fn(&Delivery) -> Option<Nack> + Sync),
    time_limit: Option<Duration>,
    scope: &'scope Scope<'scope, 'env>,
    hung: Mutex<Vec<ScopedJoinHandle<'scope, ()>>>,
    hung_max: usize,
}

/// A thread that runs the handler for one worker, which can thus leave it at a time limit.
struct Runner<'scope> {
    jobs: Sender<Delivery>,
    answers: Receiver<Option<Nack>>,
    thread: ScopedJoinHandle<'scope, ()>,
}

impl<'scope> Crew<'scope, '_> {
    fn work(&self, patience: &Patience<'_>) -> Result<()> {
        let store = &self.subscription.store;
        let mut idle_runner = None;
        loop {
            let job = match self.subscription.receive(patience) {
                Err(e) if e.kind() == ErrorKind::End || patience.check().is_err() => return Ok(()),
                received => received?,
            };
            let token = job.token;
            let answer = if let Some(limit) = self.time_limit {
                let runner = idle_runner.take().unwrap_or_else(|| self.start_runner());
                let name = format!(
                    "offset {} of {}-{}",
                    job.offset, self.topic.name, job.partition
                );
                // The runner ends only once its sender is dropped.
                let _ = runner.jobs.send(job);
                let Ok(answer) = runner
                    .answers
                    .recv_timeout(limit.saturating_add(HUNG_AFTER))
                else {
                    self.abandon(runner, &name)?;
                    continue;
                };
                idle_runner = Some(runner);
                answer
            } else {
                (self.answer_for)(&job)
            };
            let answered = match answer {
                None => store.ack(token, &Patience::ENDLESS),
                Some(nack) => store.nack(token, nack, &Patience::ENDLESS),
            };
            match answered {
                Err(e) if e.kind() != ErrorKind::NotHeld => return Err(e),
                _ => {}
            }
        }
    }

    fn start_runner(&self) -> Runner<'scope> {
        let (jobs, received) = channel::<Delivery>();
        let (answered, answers) = channel();
        let answer_for = self.answer_for;
        let thread = self.scope.spawn(move || {
            for job in received {
                // The worker has left if the time limit has passed.
                let _ = answered.send(answer_for(&job));
            }
        });
        Runner {
            jobs,
            answers,
            thread,
        }
    }

    /// Fails if too many handlers hang.
    fn abandon(&self, runner: Runner<'scope>, job: &str) -> Result<()> {
        let mut hung = self.hung.lock();
        hung.retain(|thread| !thread.is_finished());
        hung.push(runner.thread);
        if hung.len() < self.hung_max {
            return Ok(());
        }
        let text = format!(
            "the work ends, because {} handlers have not returned after their time limit; the last runs the job at {job}",
            hung.len()
        );
        self.topic.store.node().inbox.warn_throttled("hung", &text);
        Err(Error::new(ErrorKind::TimedOut, text))
    }
}
