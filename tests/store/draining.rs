//! `Topic::drain` runs the due jobs on the calling thread, and passes the first failure on.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{Message, Nack, Setting, SubscribeOptions, When};
use klog::{Clock, TimestampMs};

use crate::setup::*;

const LONG_MS: u64 = 3_600_000;

#[test]
fn the_due_jobs_and_their_sends_run() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        let send_after = |value: &str, delay_ms: u64| {
            let when = When::After(Duration::from_millis(delay_ms));
            queue
                .send_later(Message::new("k", value), when, None, &soon())
                .unwrap();
        };
        send(&queue, "first");
        send_after("later", LONG_MS);
        let options = SubscribeOptions::default();
        let mut seen = Vec::new();
        let count = queue.drain("w", &options, |job| {
            seen.push(text(job).to_owned());
            match text(job) {
                "first" => send(&queue, "sent"),
                "sent" => send_after("due", 0),
                _ => store.nack(job.token, Nack::Reject("no".into()), NOW)?,
            }
            Ok(())
        });
        assert_eq!(count.unwrap(), 3);
        assert_eq!(seen, ["first", "sent", "due"]);
        assert_eq!(queue.drain("w", &options, |_| Ok(())).unwrap(), 0);
    });
}

#[test]
fn the_first_failure_costs_an_attempt_and_reaches_the_caller() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        send(&queue, "error panic good");
        let failed = queue.drain("w", &retries(1, LONG_MS), |_| Err("refused".into()));
        assert_eq!(failed.unwrap_err().to_string(), "refused");
        let options = retries(2, LONG_MS);
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            queue.drain("w", &options, |_| panic!("wrong"))
        }));
        assert_eq!(panicked.unwrap_err().downcast_ref::<&str>(), Some(&"wrong"));
        assert_eq!(queue.drain("w", &options, |_| Ok(())).unwrap(), 1);
        let group = group_status(store);
        assert_eq!((group.dead, group.delayed), (1, 1));
    });
}

#[test]
fn only_the_handler_has_its_share_of_a_full_queue() {
    both(|store, _| {
        let full = declare(store, "full", Queue, |options| {
            options.max_bytes = Setting::Limit(1 << 20);
            options.groups = vec!["slow".to_owned()];
        })
        .unwrap();
        let fits = || {
            full.send_all(vec![Message::unkeyed(vec![b'-'; 8000])], NOW)
                .is_ok()
        };
        while fits() {}
        let queue = store.topic("q", Queue).unwrap();
        send(&queue, "job");
        let count = queue.drain("w", &SubscribeOptions::default(), |_| {
            assert!(fits());
            Ok(())
        });
        assert_eq!(count.unwrap(), 1);
        assert!(!fits());
    });
}

#[test]
fn a_slow_handler_runs_once_despite_a_time_limit() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "slow");
    let mut options = retries(3, 0);
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_secs(1));
    let count = queue.drain("w", &options, |_| {
        sim.clock.advance(5000);
        Ok(())
    });
    assert_eq!(count.unwrap(), 1);
    assert_eq!(group_status(process.store()).failed_attempts, 0);
}

/// The bindings round a time up to the next millisecond, so that no send is early.
#[test]
fn a_job_that_was_sent_for_the_present_time_runs() {
    both_with(&limited(16 << 20), |store, _| {
        for kind in [Queue, History, Ring, Table] {
            let topic = store.topic(kind.name(), kind).unwrap();
            for _ in 0..100 {
                let now = When::At(TimestampMs(klog::SystemClock.now().0 + 1));
                topic
                    .send_later(Message::new("k", "v"), now, None, &soon())
                    .unwrap();
                let count = topic.drain("w", &SubscribeOptions::default(), |_| Ok(()));
                assert_eq!(count.unwrap(), 1);
            }
        }
    });
}
