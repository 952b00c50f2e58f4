//! A worker's acknowledgement and its next job in one request.

use std::collections::BTreeMap;
use std::iter::successors;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog::TopicKind::Queue;
use klog::store::{Message, Nack, SimProcess};
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{
    CancelToken, ConfigSet, ErrorKind, Manager, ManagerOptions, Offset, Patience, Store,
    TopicPartition, WriteDurability,
};

use crate::setup::*;
use crate::support::random::Random;

#[test]
fn a_job_takes_one_write_and_its_acknowledgement_survives_a_kill() {
    for is_client in [false, true] {
        let sim = Sim::new();
        let owner = is_client.then(|| sim.start());
        let process = sim.start();
        let topic = process.store().topic("q", Queue).unwrap();
        topic
            .send_all(vec![Message::unkeyed("x"); 300], NOW)
            .unwrap();
        let jobs = worker(&topic, &retries(5, 0));
        let mut job = jobs.receive(NOW).unwrap();
        let before = sim.fs.counts();
        for _ in 0..200 {
            job = jobs.ack_and_receive(&[job.token]).unwrap().remove(0);
        }
        let after = sim.fs.counts();
        assert!(after.writes - before.writes <= 210, "{before:?} {after:?}");
        assert_eq!(
            (after.syncs, group_status(process.store()).running),
            (before.syncs, 1)
        );
        owner.inspect(SimProcess::kill);
        process.kill();
        let process = sim.start();
        let next = worker(&process.store().named("q"), &retries(5, 0))
            .receive(NOW)
            .unwrap();
        assert_eq!(
            (next.offset.0, group_status(process.store()).lag),
            (200, 100)
        );
    }
}

#[test]
fn it_only_acknowledges_if_no_job_may_start() {
    both(|store, _| {
        let topic = store.topic("q", Queue).unwrap();
        send(&topic, "a1 a2 a3 b1 c1 d1");
        let (jobs, stop) = (worker(&topic, &retries(5, 0)), CancelToken::default());
        let receive = || jobs.receive(&soon().cancelled_by(&stop)).unwrap();
        let (a1, b1) = (receive(), receive());
        topic.pause_group("w", NOW).unwrap();
        assert_eq!(jobs.ack_and_receive(&[a1.token]).unwrap(), []);
        topic.resume_group("w", NOW).unwrap();
        stop.fire();
        assert_eq!(jobs.ack_and_receive(&[b1.token]).unwrap(), []);
        let status = group_status(store);
        assert_eq!(
            (status.running, texts(&drain(&jobs))),
            (0, "a2 c1 d1".to_owned())
        );
    });
}

#[test]
fn it_fails_as_an_acknowledgement_does_and_then_starts_nothing() {
    both(|store, _| {
        let topic = store.topic("q", Queue).unwrap();
        send(&topic, "a b c");
        let [jobs, other] = [0; 2].map(|_| worker(&topic, &retries(5, 3_600_000)));
        let job = jobs.receive(NOW).unwrap();
        fails(
            other.ack_and_receive(&[job.token]),
            ErrorKind::InvalidArgument,
            "not a job of this",
        );
        store
            .nack(job.token, Nack::Retry("it broke".into()), NOW)
            .unwrap();
        fails(
            jobs.ack_and_receive(&[job.token]),
            ErrorKind::NotHeld,
            "answered",
        );
        assert_eq!(group_status(store).running, 0);
        let job = jobs.receive(NOW).unwrap();
        jobs.close();
        fails(
            jobs.ack_and_receive(&[job.token]),
            ErrorKind::Closed,
            "closed",
        );
    });
}

#[test]
fn a_job_that_cannot_be_read_does_not_fail_the_acknowledgement() {
    let sim = Sim::new();
    let process = sim.start();
    let topic = process.store().topic("q", Queue).unwrap();
    send(&topic, "a");
    let jobs = worker(&topic, &retries(5, 0));
    let job = jobs.receive(NOW).unwrap();
    send(&topic, "b");
    sim.fs
        .inject(Fault::once(OpKind::Read, "q-0", libc::ENOMEM));
    assert_eq!(jobs.ack_and_receive(&[job.token]).unwrap(), []);
    let next = jobs.receive(NOW).unwrap();
    assert_eq!(
        (text(&next), next.attempt, group_status(process.store()).lag),
        ("b", 1, 1)
    );
}

#[test]
fn workers_that_share_requests_run_each_job_once_and_in_the_order_of_its_key() {
    const WORKERS: usize = 8;
    let mut random = Random::from_env("exchanges");
    both(|store, _| {
        let topic = store.topic("q", Queue).unwrap();
        let sent: Vec<_> = (0..3000)
            .map(|_| Message::new([random.below(40) as u8], "x"))
            .collect();
        topic.send_all(sent, &Patience::ENDLESS).unwrap();
        let last_by_key = Mutex::new(BTreeMap::new());
        let (faults, runs) = (Mutex::new(Vec::new()), Mutex::new(0));
        let mut options = retries(2, 0);
        options.stop_at_end = true;
        let done = topic.work("w", WORKERS, &options, &CancelToken::default(), |job| {
            if job.offset.0 % 97 == 0 && job.attempt == 1 {
                return Err("it broke".into());
            }
            let last = last_by_key
                .lock()
                .unwrap()
                .insert(job.key.clone(), job.offset);
            let has_too_many =
                job.offset.0 % 50 == 0 && group_status(store).running > WORKERS as u64;
            if last >= Some(job.offset) || has_too_many || job.attempt > 1 && job.offset.0 % 97 != 0
            {
                faults.lock().unwrap().push((job.offset, job.attempt, last));
            }
            *runs.lock().unwrap() += 1;
            Ok(())
        });
        done.unwrap();
        assert_eq!(
            (faults.into_inner().unwrap(), runs.into_inner().unwrap()),
            (vec![], 3000)
        );
        assert_eq!(group_status(store).lag, 0);
    });
}

#[test]
fn one_worker_gets_the_jobs_in_the_order_of_their_offsets() {
    both(|store, _| {
        let topic = store.topic("q", Queue).unwrap();
        send(&topic, "a1 a2 a3 b1 b2 c1");
        let jobs = worker(&topic, &retries(5, 0));
        let first = jobs.receive(NOW).ok();
        let all = successors(first, |job| {
            jobs.ack_and_receive(&[job.token]).unwrap().pop()
        });
        assert_eq!(texts(&all.collect::<Vec<_>>()), "a1 a2 a3 b1 b2 c1");
    });
}

#[test]
fn an_acknowledgement_after_a_failed_exchange_is_stored() {
    let sim = Sim::new();
    let process = sim.start();
    let topic = process.store().topic("q", Queue).unwrap();
    send(&topic, "a b");
    let jobs = worker(&topic, &retries(5, 0));
    let job = jobs.receive(NOW).unwrap();
    let mut fault = Fault::once(OpKind::Write, "__consumer_offsets", libc::ENOSPC);
    fault.times = u64::MAX;
    sim.fs.inject(fault);
    jobs.ack_and_receive_within(&[job.token], NOW).unwrap_err();
    process.store().ack(job.token, NOW).unwrap_err();
    sim.fs.clear_faults();
    process.store().ack(job.token, NOW).unwrap();
    process.kill();
    let process = sim.start();
    let left = drain(&worker(&process.store().named("q"), &retries(5, 0)));
    assert_eq!((&*texts(&left), left[0].attempt), ("b", 1));
}

#[test]
fn a_consumer_that_claims_the_group_keeps_its_commit_and_costs_no_attempt() {
    for (position, expected) in [(1, "b c d e f"), (4, "e f")] {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let topic = store.topic("q", Queue).unwrap();
        send(&topic, "a b c d e f");
        let jobs = worker(&topic, &retries(5, 0));
        let first = jobs.receive(NOW).unwrap();
        let second = jobs.ack_and_receive(&[first.token]).unwrap().remove(0);
        let config = Arc::new(ConfigSet::broker().resolve().unwrap());
        let options = ManagerOptions::new(vec![dir.path().into()], config);
        let consumer = Manager::open_consumer(options).unwrap();
        let log = consumer.log(&TopicPartition::new("q", 0)).unwrap();
        let commit =
            |offset| consumer.commit_offset(&log, "w", Offset(offset), WriteDurability::Synced);
        commit(1).unwrap();
        let refusal = jobs.ack_and_receive(&[second.token]).unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::Busy);
        drop(jobs);
        commit(position).unwrap();
        consumer.close().unwrap();
        let left = drain(&worker(&topic, &retries(5, 0)));
        assert_eq!((&*texts(&left), left[0].attempt), (expected, 1));
    }
}

#[test]
fn a_stop_while_the_owner_hangs_starts_no_job() {
    let dir = tempfile::tempdir().unwrap();
    drop(Store::open(dir.path()).unwrap());
    let owner = owner_of(dir.path());
    let store = Store::open(dir.path()).unwrap();
    let topic = store.topic("q", Queue).unwrap();
    send(&topic, "a b");
    let (jobs, stop) = (worker(&topic, &retries(5, 0)), CancelToken::default());
    let job = jobs.receive(&soon().cancelled_by(&stop)).unwrap();
    let process = owner_id(&store);
    signal(process, "STOP");
    std::thread::scope(|scope| {
        let next = scope.spawn(|| jobs.ack_and_receive(&[job.token]));
        std::thread::sleep(Duration::from_millis(100));
        stop.fire();
        signal(process, "CONT");
        assert_eq!(next.join().unwrap().unwrap(), []);
    });
    let left = jobs.receive(&soon()).unwrap();
    assert_eq!((text(&left), left.attempt), ("b", 1));
    store.close().unwrap();
    owner.end();
}
