//! Runs a handler on several workers.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::{Subscription, Topic};
use crate::error::{Error, ErrorKind, Result};
use crate::service::{CancelToken, Ending, Patience};
use crate::store::{Delivery, Nack, SubscribeOptions};

const FULL_DELAY: Duration = Duration::from_millis(100);

type Handled = std::result::Result<(), Box<dyn std::error::Error>>;

impl Topic {
    /// Runs `handler` for the records of a group, on `workers` threads. Returning acknowledges the record, unless the handler has
    /// answered it. An error or a panic retries it, and a full store postpones it.
    ///
    /// Once `stop` is fired, the running jobs finish and the call succeeds.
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
        let options = SubscribeOptions {
            work: Some(options.work.clone().unwrap_or_default()),
            ..options.clone()
        };
        let failure = Ending::default();
        let patience = Patience::ENDLESS.cancelled_by(stop).ended_by(&failure);
        let subscription = match self.subscribe_with(Some(group), &options, &patience) {
            Err(e) if e.kind() == ErrorKind::Cancelled => return Ok(()),
            subscribed => subscribed?,
        };
        let run = || work(&subscription, &patience, &handler).inspect_err(|_| failure.come());
        std::thread::scope(|scope| {
            let others: Vec<_> = (1..workers).map(|_| scope.spawn(run)).collect();
            others
                .into_iter()
                .filter_map(|thread| thread.join().ok())
                .fold(run(), Result::and)
        })
    }
}

fn work(
    subscription: &Subscription,
    patience: &Patience<'_>,
    handler: &dyn Fn(&Delivery) -> Handled,
) -> Result<()> {
    let (store, endless) = (&subscription.store, &Patience::ENDLESS);
    loop {
        let job = match subscription.receive(patience) {
            Err(e) if e.kind() == ErrorKind::End || patience.check().is_err() => return Ok(()),
            received => received?,
        };
        let answered = match catch_unwind(AssertUnwindSafe(|| handler(&job))) {
            Ok(Ok(())) => store.ack(job.token, endless),
            Ok(Err(e)) if e.downcast_ref().is_some_and(Error::lacks_space) => {
                store.nack(job.token, Nack::Postpone(FULL_DELAY), endless)
            }
            Ok(Err(e)) => store.nack(job.token, Nack::Retry(e.to_string()), endless),
            Err(panic) => {
                let text = panic
                    .downcast_ref::<&str>()
                    .copied()
                    .or_else(|| panic.downcast_ref().map(String::as_str));
                store.nack(
                    job.token,
                    Nack::Retry(format!("panic: {}", text.unwrap_or_default())),
                    endless,
                )
            }
        };
        answered.or_else(|e| {
            if e.kind() == ErrorKind::NotHeld {
                Ok(())
            } else {
                Err(e)
            }
        })?;
    }
}
