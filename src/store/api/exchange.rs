//! Lets the workers of one subscription share a request that acknowledges their jobs and takes their next ones: an *exchange*.
//!
//! One exchange runs at a time. Workers that finish a job meanwhile queue up, and the first to find none running *leads* the next for
//! all of them. Each of them is free by then, so no job is claimed for a busy worker.

use std::sync::Arc;
use std::time::Duration;

use crate::error::Result;
use crate::io::Deadline;
use crate::io::sync::Mutex;
use crate::io::thread::Permit;
use crate::store::{Delivery, Token};

/// How long a worker waits for another's request before it acknowledges alone. A slow request then delays no other worker's answer,
/// and the waits for a hanging owner do not add up.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(20);

/// What an exchange has done for one worker, or for all.
#[derive(Debug)]
pub(super) enum Exchanged {
    /// With the next jobs.
    Done(Vec<Delivery>),
    /// The jobs may not be acknowledged. Each worker must do that alone.
    Declined,
}

type Outcome = Result<Exchanged>;

#[derive(Debug, Default)]
pub(super) struct Exchanges(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    is_running: bool,
    /// The workers that no exchange has taken on yet.
    queue: Vec<Arc<Worker>>,
}

#[derive(Debug)]
struct Worker {
    /// Several if its thread calls for several handlers.
    tokens: Vec<Token>,
    outcome: Mutex<Option<Outcome>>,
    /// Given with the outcome, and when it should lead.
    woken: Permit,
}

/// A running exchange. Dropping it lets the next one start and wakes its workers, also after a panic.
struct Running<'a> {
    exchanges: &'a Exchanges,
    leader: &'a Arc<Worker>,
    workers: Vec<Arc<Worker>>,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let mut state = self.exchanges.0.lock();
        state.is_running = false;
        let next_leader = state.queue.first().cloned();
        drop(state);
        for worker in &self.workers {
            worker.outcome.lock().get_or_insert(Ok(Exchanged::Declined));
            if !Arc::ptr_eq(worker, self.leader) {
                worker.woken.give();
            }
        }
        next_leader.inspect(|worker| worker.woken.give());
    }
}

impl Exchanges {
    /// Has the jobs of `tokens` take part in an exchange. If this worker leads it, `request` gets the tokens of all its workers, and
    /// returns at most one job for each.
    pub(super) fn join(
        &self,
        tokens: &[Token],
        request: impl FnOnce(&[Token]) -> Outcome,
    ) -> Outcome {
        let own = Arc::new(Worker {
            tokens: tokens.to_vec(),
            outcome: Mutex::default(),
            woken: Permit::default(),
        });
        let mut state = self.0.lock();
        state.queue.push(Arc::clone(&own));
        let mut gives_up = None;
        while let Some(place) = state.queue.iter().position(|one| Arc::ptr_eq(one, &own)) {
            if !state.is_running {
                state.is_running = true;
                let workers = std::mem::take(&mut state.queue);
                drop(state);
                let running = Running {
                    exchanges: self,
                    leader: &own,
                    workers,
                };
                running.lead(request);
                return own.await_outcome();
            }
            let until = *gives_up.get_or_insert_with(|| Deadline::within(WAIT_MAX));
            if until.has_passed() {
                state.queue.remove(place);
                return Ok(Exchanged::Declined);
            }
            drop(state);
            own.woken.take(until);
            state = self.0.lock();
        }
        drop(state);
        own.await_outcome()
    }
}

impl Running<'_> {
    fn lead(self, request: impl FnOnce(&[Token]) -> Outcome) {
        let tokens: Vec<_> = self
            .workers
            .iter()
            .flat_map(|worker| &worker.tokens)
            .copied()
            .collect();
        let mut jobs = match request(&tokens) {
            Ok(Exchanged::Done(jobs)) => Ok(jobs.into_iter()),
            Ok(Exchanged::Declined) => return,
            Err(error) => Err(error),
        };
        for worker in &self.workers {
            *worker.outcome.lock() = Some(match &mut jobs {
                Ok(jobs) => Ok(Exchanged::Done(jobs.take(worker.tokens.len()).collect())),
                Err(error) => Err(error.clone()),
            });
        }
    }
}

impl Worker {
    /// It must have left the queue.
    fn await_outcome(&self) -> Outcome {
        loop {
            if let Some(outcome) = self.outcome.lock().take() {
                return outcome;
            }
            self.woken.take(Deadline::NEVER);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread::scope;

    use super::*;
    use crate::error::Error;
    use crate::io::thread::sleep;
    use crate::store::Message;

    fn token(offset: i64) -> Token {
        Token {
            offset,
            ..Token::default()
        }
    }

    #[test]
    fn each_job_of_an_exchange_goes_to_one_of_its_workers() {
        let (exchanges, acknowledged) = (Exchanges::default(), Mutex::new(Vec::new()));
        let request = |tokens: &[Token]| {
            acknowledged
                .lock()
                .extend(tokens.iter().map(|one| one.offset));
            sleep(Duration::from_micros(50));
            let next = |token: &Token| Delivery {
                token: *token,
                ..Delivery::unstored(Message::default())
            };
            match tokens[0].offset % 10 {
                0 => Err(Error::invalid_argument("failed")),
                _ => Ok(Exchanged::Done(tokens.iter().map(next).collect())),
            }
        };
        let work = |first| {
            for offset in first..first + 200 {
                let outcome = exchanges.join(&[token(offset)], request);
                let mut acknowledged = acknowledged.lock();
                let count = acknowledged.extract_if(.., |one| *one == offset).count();
                match outcome {
                    Ok(Exchanged::Done(jobs)) => {
                        assert_eq!((jobs.len(), jobs[0].token.offset, count), (1, offset, 1));
                    }
                    Ok(Exchanged::Declined) => assert_eq!(count, 0),
                    Err(_) => assert_eq!(count, 1),
                }
            }
        };
        scope(|scope| (0..8).for_each(|worker| drop(scope.spawn(move || work(worker * 1000)))));
        assert!(acknowledged.lock().is_empty());
    }

    #[test]
    fn a_slow_exchange_holds_up_no_other_worker() {
        let exchanges = &Exchanges::default();
        let ((started, has_started), (ended, has_ended)) = (channel(), channel::<()>());
        scope(|scope| {
            scope.spawn(move || {
                exchanges.join(&[token(0)], |_| {
                    started.send(()).unwrap();
                    has_ended.recv().unwrap_err();
                    Ok(Exchanged::Declined)
                })
            });
            has_started.recv().unwrap();
            let outcome =
                exchanges.join(&[token(1)], |_| Err(Error::invalid_argument("it has led")));
            assert!(matches!(outcome, Ok(Exchanged::Declined)));
            drop(ended);
        });
    }
}
