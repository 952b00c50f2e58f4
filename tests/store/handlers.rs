//! What `work` does with a handler that fails, stops or hangs.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Barrier, Mutex, RwLock};
use std::time::Duration;
use std::{fmt, thread};

use klog::TopicKind::Queue;
use klog::store::{JobFilter, JobState, Message, Nack, SubscribeOptions};
use klog::{CancelToken, Error, ErrorKind, Store};

use crate::setup::*;

#[derive(Debug)]
struct Wrapped(Error);

impl fmt::Display for Wrapped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cannot save the order")
    }
}

impl std::error::Error for Wrapped {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.0)
    }
}

fn wrapped(kind: ErrorKind) -> Box<dyn std::error::Error> {
    Box::new(Wrapped(Error::new(kind, "")))
}

#[test]
fn each_outcome_of_a_handler_has_the_effect_in_the_table() {
    let lines = include_str!("../data/handler-outcomes.txt").lines();
    let rows = lines.filter(|line| !line.starts_with('#'));
    let expected: BTreeMap<_, _> = rows
        .filter_map(|row| row.split_once(' '))
        .map(|(name, attempts)| (name.to_owned(), attempts.to_owned()))
        .collect();
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        queue
            .send_all(
                expected.keys().cloned().map(Message::unkeyed).collect(),
                NOW,
            )
            .unwrap();
        let mut options = retries(2, 0);
        options.stop_at_end = true;
        let runs = Mutex::new(BTreeMap::<String, String>::new());
        let worked = queue.work("w", 4, &options, &CancelToken::default(), |job| {
            let mut all = runs.lock().unwrap();
            let attempts = all.entry(text(job).to_owned()).or_default();
            attempts.push_str(&job.attempt.to_string());
            let name = if attempts.len() == 1 {
                text(job)
            } else {
                "return"
            };
            drop(all);
            let nack = |nack| Ok(store.nack(job.token, nack, NOW)?);
            match name {
                "return" => Ok(()),
                "fail" => Err("no route".into()),
                "full" => Err(Error::new(ErrorKind::LogFull, "").into()),
                "wrapped-full" => Err(wrapped(ErrorKind::NoSpace)),
                "wrapped-failure" => Err(wrapped(ErrorKind::Busy)),
                "stray-cancellation" => Err(wrapped(ErrorKind::Cancelled)),
                "retry" => nack(Nack::Retry(String::new())),
                "reject" => nack(Nack::Reject(String::new())),
                "postpone" => nack(Nack::Postpone(Duration::ZERO)),
                "transaction" => Ok(store.update(NOW, |tx| tx.ack(job.token))?),
                _ => panic!("{name}"),
            }
        });
        worked.unwrap();
        assert_eq!(runs.into_inner().unwrap(), expected);
    });
}

#[test]
fn a_handler_that_the_stop_has_cancelled_costs_no_attempt() {
    let process = Sim::new().start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a");
    let stop = CancelToken::default();
    let worked = queue.work("w", 1, &retries(1, 0), &stop, |_| {
        stop.fire();
        Err(wrapped(ErrorKind::Cancelled))
    });
    worked.unwrap();
    assert_eq!(
        worker(&queue, &retries(1, 0)).receive(NOW).unwrap().attempt,
        1
    );
}

#[test]
fn hung_handlers_are_replaced_up_to_a_bound() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open_with(&dir, &recording(), NOW).unwrap();
    let queue = store.topic("hanging", Queue).unwrap();
    queue
        .send_all(vec![Message::unkeyed("v"); 100], NOW)
        .unwrap();
    let mut options: SubscribeOptions = retries(1, 0);
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_millis(10));
    let gate = RwLock::new(());
    let closed = gate.write().unwrap();
    let started = Mutex::new(0);
    thread::scope(|threads| {
        let work = threads.spawn(|| {
            queue.work("w", 16, &options, &CancelToken::default(), |_| {
                *started.lock().unwrap() += 1;
                drop(gate.read());
                Ok(())
            })
        });
        eventually(|| !warnings_about("have not returned after their time limit").is_empty());
        drop(closed);
        fails(work.join().unwrap(), ErrorKind::TimedOut, "of hanging-0");
    });
    assert!((32..48).contains(&started.into_inner().unwrap()));
}

#[test]
fn a_panic_that_leaves_a_receive_loop_costs_an_attempt() {
    let process = Sim::new().start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "poison");
    let mut attempts = Vec::new();
    for panics in [false, true, true, false] {
        let run = AssertUnwindSafe(|| {
            let jobs = worker(&queue, &retries(5, 0));
            attempts.push(jobs.receive(NOW).unwrap().attempt);
            assert!(!panics);
        });
        assert_eq!(catch_unwind(run).is_err(), panics);
    }
    assert_eq!(attempts, [1, 1, 2, 3]);
}

#[test]
fn a_failure_after_the_stop_makes_no_dead_letter_but_a_rejection_does() {
    let process = Sim::new().start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "fail reject");
    let (stop, both_run) = (CancelToken::default(), Barrier::new(2));
    let worked = queue.work("w", 2, &retries(1, 0), &stop, |job| {
        both_run.wait();
        stop.fire();
        if text(job) == "reject" {
            process
                .store()
                .nack(job.token, Nack::Reject(String::new()), NOW)?;
        }
        Err("the connection pool is closed".into())
    });
    worked.unwrap();
    assert_eq!(texts(&read(&queue.dead_letters("w"))), "reject");
    assert_eq!(texts(&drain(&worker(&queue, &retries(1, 0)))), "fail");
}

#[test]
fn a_time_limit_that_passes_after_the_stop_makes_no_dead_letter() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a");
    let mut options = retries(1, 0);
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_hours(1));
    let stop = CancelToken::default();
    let attempts = || queue.list_jobs(&running_jobs(), None, 1, NOW).unwrap().jobs[0].attempts;
    let worked = queue.work("w", 1, &options, &stop, |_| {
        stop.fire();
        eventually(|| attempts() == 0);
        sim.clock.advance(3_600_000);
        Ok(())
    });
    worked.unwrap();
    assert_eq!(worker(&queue, &options).receive(NOW).unwrap().attempt, 1);
}

fn running_jobs() -> JobFilter {
    with(|filter: &mut JobFilter| {
        (filter.group, filter.state) = (Some("w".into()), Some(JobState::Running));
    })
}

#[test]
fn the_handler_of_a_discarded_or_retried_job_is_replaced() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        send(&queue, "a b");
        let (gate, stop) = (RwLock::new(()), CancelToken::default());
        let closed = gate.write().unwrap();
        let started = Mutex::new(String::new());
        thread::scope(|threads| {
            let work = threads.spawn(|| {
                queue.work("w", 1, &retries(5, 0), &stop, |job| {
                    started.lock().unwrap().push_str(text(job));
                    drop(gate.read());
                    Ok(())
                })
            });
            eventually(|| *started.lock().unwrap() == "a");
            assert_eq!(queue.discard_jobs(&running_jobs(), &soon()).unwrap(), 1);
            eventually(|| *started.lock().unwrap() == "ab");
            assert_eq!(queue.retry_jobs(&running_jobs(), &soon()).unwrap(), 1);
            eventually(|| *started.lock().unwrap() == "abb");
            stop.fire();
            drop(closed);
            work.join().unwrap().unwrap();
        });
        assert_eq!(group_status(store).lag, 0);
    });
}

#[test]
fn a_handler_that_discards_its_own_job_keeps_its_worker() {
    let process = Sim::new().start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a b");
    let mut options = retries(1, 0);
    options.stop_at_end = true;
    let ended = Mutex::new(String::new());
    let worked = queue.work("w", 1, &options, &CancelToken::default(), |job| {
        if text(job) == "a" {
            queue.discard_jobs(&running_jobs(), NOW)?;
            // Longer than a replacement takes.
            thread::sleep(Duration::from_millis(2500));
        }
        ended.lock().unwrap().push_str(text(job));
        Ok(())
    });
    worked.unwrap();
    assert_eq!(ended.into_inner().unwrap(), "ab");
}
