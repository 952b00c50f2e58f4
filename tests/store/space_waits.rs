//! Waiting for space is fair, and is no failure.

use std::sync::Mutex;
use std::time::Duration;

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Message, Nack, Setting, Store, Subscription, Topic, When};
use klog::{CancelToken, ErrorKind, Patience};

use crate::setup::*;

const LIMIT: u64 = 4 << 20;
const JOB_BYTES: usize = 20_000;

fn send_one(topic: &Topic, bytes: usize, patience: &Patience<'_>) -> klog::Result<()> {
    topic
        .send_all(vec![Message::unkeyed(vec![b'-'; bytes])], patience)
        .map(drop)
}

/// Returns how many jobs fit.
fn fill(topic: &Topic, patience: &Patience<'_>) -> usize {
    (0..10_000)
        .take_while(|_| send_one(topic, JOB_BYTES, patience).is_ok())
        .count()
}

fn queue_with_limit(store: &Store, name: &str, bytes: u64) -> Topic {
    declare(store, name, Queue, |options| {
        options.max_bytes = Setting::Limit(bytes);
    })
    .unwrap()
}

/// Whether a refused send would wait, if it had this `patience`.
fn would_wait(topic: &Topic, patience: Patience<'static>) -> bool {
    let cancel = CancelToken::default();
    std::thread::scope(|scope| {
        let sender =
            scope.spawn(|| send_one(topic, 10 * JOB_BYTES, &patience.cancelled_by(&cancel)));
        for _ in 0..200 {
            if !sender.is_finished() {
                std::thread::sleep(Duration::from_millis(10));
            }
        }
        cancel.fire();
        match sender.join().unwrap().unwrap_err().kind() {
            ErrorKind::Cancelled => true,
            ErrorKind::LogFull => false,
            other => panic!("{other:?}"),
        }
    })
}

#[test]
fn a_time_limit_that_passes_in_a_wait_costs_no_attempt_and_stores_nothing() {
    for way in ["send", "transaction", "second handle"] {
        both(|store, dir| {
            let writer = if way == "second handle" {
                Store::open(dir).unwrap()
            } else {
                store.clone()
            };
            let (jobs, output) = (
                store.topic("q", Queue).unwrap(),
                queue_with_limit(store, "out", 256 << 10),
            );
            let consumer = output.subscribe("g").unwrap();
            let backlog = fill(&output, &Patience::NONE.in_handler(true));
            send(&jobs, "a");
            let mut options = retries(1, 0);
            options.work.as_mut().unwrap().time_limit = Some(Duration::from_secs(1));
            options.stop_at_end = true;
            let outcomes = Mutex::new(Vec::new());
            let store_result = || {
                let result = vec![Message::unkeyed(vec![b'r'; JOB_BYTES])];
                if way == "transaction" {
                    store.update(&soon(), |tx| tx.send_all(&output, result.clone()))
                } else {
                    writer.named("out").send_all(result, &soon()).map(drop)
                }
            };
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    eventually(|| !outcomes.lock().unwrap().is_empty());
                    let records = drain(&consumer);
                    assert_eq!(records.len(), backlog);
                    store.ack(records[backlog - 1].token, NOW).unwrap();
                });
                let worked = jobs.work("w", 1, &options, &CancelToken::default(), |job| {
                    let outcome = store_result();
                    outcomes
                        .lock()
                        .unwrap()
                        .push((job.attempt, outcome.as_ref().err().map(klog::Error::kind)));
                    Ok(outcome?)
                });
                worked.unwrap();
            });
            let outcomes = outcomes.into_inner().unwrap();
            assert_eq!(outcomes[0], (1, Some(ErrorKind::NotHeld)));
            assert!(outcomes.contains(&(1, None)), "{outcomes:?}");
            let stored = outcomes.iter().filter(|(_, error)| error.is_none()).count();
            assert_eq!(
                (drain(&consumer).len(), group_status(store).dead),
                (stored, 0)
            );
        });
    }
}

#[test]
fn a_refusal_without_a_wait_excuses_no_handler_that_hangs() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let (jobs, output) = (
        store.topic("q", Queue).unwrap(),
        queue_with_limit(store, "out", 256 << 10),
    );
    send(&jobs, "a");
    let mut options = retries(2, 0);
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_secs(1));
    let member = worker(&jobs, &options);
    fill(
        &output,
        &Patience::NONE.for_job(member.receive(NOW).unwrap().token),
    );
    sim.clock.advance(1500);
    assert_eq!(member.receive(NOW).unwrap().attempt, 2);
}

#[test]
fn small_sends_do_not_overtake_a_large_one_for_ever() {
    for is_own_limit in [false, true] {
        both_with(&limited(LIMIT), |store, _| {
            let jobs = if is_own_limit {
                queue_with_limit(store, "q", LIMIT / 2)
            } else {
                store.topic("q", Queue).unwrap()
            };
            let member = worker(&jobs, &retries(1, 0));
            fill(&jobs, NOW);
            std::thread::scope(|scope| {
                let large = scope.spawn(|| send_one(&jobs, 600_000, &soon()).unwrap());
                while !large.is_finished() {
                    store
                        .ack(member.receive(&soon()).unwrap().token, NOW)
                        .unwrap();
                    fill(&jobs, NOW);
                }
            });
        });
    }
}

#[test]
fn a_large_send_holds_up_no_handler_and_lets_go_without_progress() {
    let sim = Sim::new();
    let process = sim.start_with(limited(LIMIT));
    let store = process.store();
    let (jobs, results) = (
        store.topic("q", Queue).unwrap(),
        store.topic("h", History).unwrap(),
    );
    let member = worker(&jobs, &retries(1, 0));
    fill(&jobs, NOW);
    let cancel = CancelToken::default();
    let (is_held_back, result, has_let_go) = std::thread::scope(|scope| {
        scope.spawn(|| send_one(&jobs, 600_000, &soon().cancelled_by(&cancel)));
        let is_held_back = (0..200).any(|_| {
            for job in member.receive_many(10, NOW).unwrap() {
                store.ack(job.token, NOW).unwrap();
            }
            sim.clock.advance(300);
            process.tick();
            std::thread::sleep(Duration::from_millis(50));
            fill(&jobs, NOW) == 0
        });
        let result = send_one(
            &results,
            1000,
            &Patience::NONE.for_job(member.receive(NOW).unwrap().token),
        );
        sim.clock.advance(5100);
        let has_let_go = (0..2).any(|_| {
            let has_sent = fill(&jobs, NOW) > 0;
            // The large send may have noticed the last progress only now.
            sim.clock.advance(5100);
            has_sent
        });
        cancel.fire();
        (is_held_back, result, has_let_go)
    });
    assert!(is_held_back && has_let_go, "{is_held_back} {has_let_go}");
    result.unwrap();
}

#[test]
fn a_send_waits_behind_the_timers_that_are_due_within_its_timeout() {
    let sim = Sim::new();
    let process = sim.start_with(limited(LIMIT));
    let jobs = process.store().topic("q", Queue).unwrap();
    let later = When::After(Duration::from_mins(10));
    while jobs
        .send_later(
            Message::unkeyed(vec![0; JOB_BYTES]),
            later.clone(),
            None,
            NOW,
        )
        .is_ok()
    {}
    fill(&process.store().topic("h", History).unwrap(), NOW);
    assert!(!would_wait(&jobs, Patience::ENDLESS));
    assert!(!would_wait(&jobs, Patience::of(Duration::from_mins(9))));
    assert!(would_wait(&jobs, Patience::of(Duration::from_mins(11))));
    sim.clock.advance(550_000);
    assert!(would_wait(&jobs, Patience::ENDLESS));
}

#[test]
fn a_send_waits_for_dead_letters_only_once_they_are_requeued() {
    let sim = Sim::new();
    let process = sim.start_with(limited(LIMIT));
    let jobs = process.store().topic("q", Queue).unwrap();
    let member = worker(&jobs, &retries(1, 0));
    while fill(&jobs, NOW) > 0 {
        for job in drain(&member) {
            process
                .store()
                .nack(job.token, Nack::Reject("down".into()), NOW)
                .unwrap();
        }
        sim.clock.advance(2000);
    }
    assert!(!would_wait(&jobs, Patience::ENDLESS));
    jobs.requeue("w", NOW).unwrap();
    assert!(would_wait(&jobs, Patience::ENDLESS));
}

#[test]
fn records_expire_behind_one_from_a_clock_that_was_ahead() {
    for kind in [Table, History, Queue] {
        let sim = Sim::new();
        let process = sim.start_with(limited(LIMIT));
        let results = declare(process.store(), "r", kind, |options| {
            options.max_age_ms = Setting::Limit(1000);
        })
        .unwrap();
        sim.clock.set_error(YEAR_MS);
        send(&results, "first");
        sim.clock.set_error(0);
        for number in 0..500 {
            sim.clock.advance(100);
            let record = Message::new(number.to_string(), vec![0; JOB_BYTES]);
            results
                .send_all(vec![record], NOW)
                .unwrap_or_else(|e| panic!("{kind:?}, send {number}: {e}"));
        }
    }
}

/// A store whose queue `out` refuses a handler, and a worker on the one job of `q`.
fn blocked_worker(store: &Store, time_limit_seconds: u64) -> (Subscription, Topic) {
    let (jobs, output) = (
        store.topic("q", Queue).unwrap(),
        queue_with_limit(store, "out", 256 << 10),
    );
    fill(&output, &Patience::NONE.in_handler(true));
    send(&jobs, "a");
    let mut options = retries(2, 0);
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_secs(time_limit_seconds));
    (worker(&jobs, &options), output)
}

#[test]
fn a_write_that_has_waited_is_abandoned_unless_its_worker_has_answered_in_time() {
    for is_in_time in [false, true] {
        let sim = Sim::new();
        let process = sim.start();
        let store = process.store();
        let (member, output) = blocked_worker(store, 60);
        let token = member.receive(NOW).unwrap().token;
        let send_result = || {
            send_one(
                &output,
                JOB_BYTES,
                &Patience::of(Duration::from_millis(500)).for_job(token),
            )
        };
        assert_eq!(send_result().unwrap_err().kind(), ErrorKind::LogFull);
        if !is_in_time {
            sim.clock.advance(61_000);
            // The write had given up, and then the handler hung.
            assert_eq!(member.receive(NOW).unwrap().attempt, 2);
        }
        assert_eq!(
            store.nack(token, Nack::Reject("full".into()), NOW).is_ok(),
            is_in_time
        );
        let consumer = output.subscribe("g").unwrap();
        store
            .ack(drain(&consumer).last().unwrap().token, NOW)
            .unwrap();
        assert_eq!(
            send_result().err().map(|e| e.kind()),
            (!is_in_time).then_some(ErrorKind::NotHeld)
        );
    }
}

#[test]
fn a_job_that_is_queued_behind_a_blocked_one_loses_no_attempt() {
    let sim = Sim::new();
    let process = sim.start();
    let (member, output) = blocked_worker(process.store(), 1);
    send(&process.store().named("q"), "b");
    let token = drain(&member)[1].token;
    let attempts = || {
        drain(&member)
            .iter()
            .map(|job| job.attempt)
            .collect::<Vec<_>>()
    };
    // The store's clock stands still, so for the owner this write waits beyond the time limit.
    send_one(
        &output,
        JOB_BYTES,
        &Patience::of(Duration::from_secs(2)).for_job(token),
    )
    .unwrap_err();
    sim.clock.advance(1000);
    assert_eq!(attempts(), [1, 1]);
    sim.clock.advance(61_000);
    assert_eq!(attempts(), [2, 2]);
}
