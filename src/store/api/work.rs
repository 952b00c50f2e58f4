//! Runs a handler on several workers.

use std::iter::successors;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::Topic;
use super::crew::{Crew, Shift};
use crate::error::{Error, ErrorKind, Result};
use crate::service::{CancelToken, Ending, Patience};
use crate::store::{Delivery, Nack, SubscribeOptions, Token};

const FULL_DELAY: Duration = Duration::from_millis(100);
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
        let answer_for = |job: &Delivery| answer_of(&handler, job, stop);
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
}

/// Runs the handler. `None` acknowledges.
fn answer_of(
    handler: &dyn Fn(&Delivery) -> Handled,
    job: &Delivery,
    stop: &CancelToken,
) -> Option<Nack> {
    let error = match catch_unwind(AssertUnwindSafe(|| handler(job))) {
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
