//! Runs a handler on several workers, or on a test's own thread.

use std::iter::successors;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use super::crew::{Crew, Shift, unsupervised};
use super::{Store, Topic};
use crate::error::{Error, ErrorKind, Result};
use crate::service::{CancelToken, Ending, Patience};
use crate::store::{Delivery, Nack, SubscribeOptions, Token};

/// A chain of sources can be circular.
const SOURCES_MAX: usize = 16;

type Handled = std::result::Result<(), Box<dyn std::error::Error>>;

impl Patience<'_> {
    /// Marks a write as the output of a received record, so that it may use the handlers' share of a full store. [`Topic::work`] does
    /// this on a handler's own thread. Once a write has waited for space, it fails with NOT_HELD if the job is taken from its worker.
    #[must_use]
    pub fn for_job(self, token: Token) -> Self {
        self.with_job(Some(token.to_words()))
    }
}

impl Topic {
    /// Runs `handler` for the records of a group, on `workers` threads. Returning acknowledges the record, unless the handler has
    /// answered it. An error or a panic retries it. A full store, or a cancellation by `stop`, postpones it, also as the source of
    /// another error.
    ///
    /// Once `stop` is fired, the running jobs finish and the call succeeds. A failure then makes no dead letter.
    ///
    /// A handler that still runs a second after its time limit is hung, and another thread replaces it. If 16 more handlers hang
    /// than there are workers, the work ends with a warning and TIMED_OUT. A handler is also replaced a second after
    /// someone else has retried or discarded its job, which never ends the work. The call returns only after every handler has.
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
        let answer_for = |job: &Delivery| {
            let outcome = catch_unwind(AssertUnwindSafe(|| handler(job)));
            answer_of(&outcome, Some(stop))
        };
        let crew = Crew {
            topic: &self.name,
            subscription: &subscription,
            answer_for: &answer_for,
            time_limit,
            patience: &patience,
            failure: &failure,
            shift: Shift::default(),
        };
        crew.run(workers)
    }

    /// For tests: runs the jobs that are due on the calling thread, including those that they send to this topic, and returns their
    /// number. It waits for no retry and no send for later, and ignores a time limit.
    ///
    /// The handler's first failure has the same effect on its job as in [`Self::work`]. An error is then returned, and a panic
    /// continues in the caller.
    pub fn drain(
        &self,
        group: &str,
        options: &SubscribeOptions,
        mut handler: impl FnMut(&Delivery) -> Handled,
    ) -> std::result::Result<u64, Box<dyn std::error::Error>> {
        let mut retries = options.work.clone().unwrap_or_default();
        // Nothing could interrupt the handler, so its job would fail and run again unnoticed.
        retries.time_limit = None;
        let options = SubscribeOptions {
            work: Some(retries),
            // With this, subscribing makes the scheduled sends that are due. The handlers of a round may add more.
            stop_at_end: true,
            ..options.clone()
        };
        let mut total = 0;
        loop {
            let before = total;
            let jobs = self.subscribe_with(Some(group), &options, &Patience::ENDLESS)?;
            loop {
                let job = match jobs.receive(&Patience::NONE) {
                    Err(e) if matches!(e.kind(), ErrorKind::End | ErrorKind::TimedOut) => break,
                    received => received?,
                };
                run_in_caller(&jobs.store, &job, &mut handler)?;
                total += 1;
            }
            if total == before {
                return Ok(total);
            }
        }
    }
}

/// Runs and answers a job. A failure of the handler takes precedence over one of the answer.
fn run_in_caller(
    store: &Store,
    job: &Delivery,
    handler: &mut dyn FnMut(&Delivery) -> Handled,
) -> Handled {
    let outcome = unsupervised(store, job, || {
        catch_unwind(AssertUnwindSafe(|| handler(job)))
    });
    let answered = match answer_of(&outcome, None) {
        None => store.ack(job.token, &Patience::ENDLESS),
        Some(nack) => store.nack(job.token, nack, &Patience::ENDLESS),
    };
    outcome.unwrap_or_else(|panic| resume_unwind(panic))?;
    match answered {
        Err(e) if e.kind() != ErrorKind::NotHeld => Err(e.into()),
        _ => Ok(()),
    }
}

/// `None` acknowledges.
fn answer_of(outcome: &std::thread::Result<Handled>, stop: Option<&CancelToken>) -> Option<Nack> {
    let error = match outcome {
        Ok(handled) => handled.as_ref().err()?,
        Err(panic) => {
            let text = panic
                .downcast_ref::<&str>()
                .copied()
                .or_else(|| panic.downcast_ref().map(String::as_str));
            return Some(Nack::Retry(format!("panic: {}", text.unwrap_or_default())));
        }
    };
    let mut sources = successors(Some(&**error), |error| error.source()).take(SOURCES_MAX);
    let own = sources.find_map(|source| source.downcast_ref::<Error>());
    let is_stopping = stop.is_some_and(|stop| stop.check().is_err());
    Some(match own {
        Some(own) if own.lacks_space() => Nack::AwaitSpace(own.to_string()),
        Some(own) if own.kind() == ErrorKind::Cancelled && is_stopping => {
            Nack::Postpone(Duration::ZERO)
        }
        _ => Nack::Retry(error.to_string()),
    })
}
