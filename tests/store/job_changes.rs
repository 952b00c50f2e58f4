//! A change to jobs does what it reports, and a record that is gone leaves every count.

use std::time::Duration;

use klog::TopicKind::Queue;
use klog::store::{JobFilter, JobState, Message, Nack, Setting, StoreOptions, Topic};
use klog::unstable::admin;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{Access, ErrorKind, Offset, Store, TopicPartition};

use crate::setup::*;
use crate::support::random::Random;

fn filter(change: impl FnOnce(&mut JobFilter)) -> JobFilter {
    with(|filter: &mut JobFilter| {
        filter.group = Some("w".into());
        change(filter);
    })
}

fn ids(queue: &Topic, filter: &JobFilter) -> Vec<String> {
    let page = queue.list_jobs(filter, None, usize::MAX, NOW).unwrap();
    page.jobs.into_iter().map(|job| job.id).collect()
}

fn partitioned(store: &Store, partitions: u32) -> Topic {
    declare(store, "q", Queue, |options| {
        options.partitions = Some(partitions);
    })
    .unwrap()
}

/// The number of jobs that an error admits to have changed.
fn admitted_count(error: &klog::Error) -> usize {
    let words: Vec<_> = error.message().split(' ').collect();
    let before = words
        .windows(2)
        .find(|pair| pair[0] == "changed" && pair[1].parse::<usize>().is_ok());
    before.map_or(0, |pair| pair[1].parse().unwrap())
}

#[test]
fn a_discard_removes_exactly_the_jobs_that_it_reports() {
    let mut outcomes = std::collections::BTreeSet::new();
    for seed in 0..60 {
        let (sim, mut random) = (Sim::new(), Random::new(seed));
        let process = sim.start_with(limited(1 << 20));
        let queue = partitioned(process.store(), *random.pick(&[1, 3]));
        let is_ordered = random.once_in(4);
        let member = if is_ordered {
            queue.subscribe("w").unwrap()
        } else {
            worker(&queue, &retries(5, 60_000))
        };
        let others = *random.pick(&[0, 3, 3, 500]);
        for _ in 0..25 {
            let mut records = vec![Message::unkeyed("x"); others];
            records.push(Message::new("k", "x"));
            queue.send_all(records, NOW).unwrap();
        }
        for job in member.receive_many(1 + random.below(4), NOW).unwrap() {
            if !is_ordered && random.once_in(2) {
                process
                    .store()
                    .nack(job.token, Nack::Reject(String::new()), NOW)
                    .unwrap();
            }
        }
        let selected = if random.once_in(3) {
            filter(|filter| filter.state = Some(JobState::Waiting))
        } else {
            filter(|filter| filter.key = Some(b"k".into()))
        };
        let count = |filter: &JobFilter| ids(&queue, filter).len();
        let all_before = count(&filter(|_| ()));
        let listed = queue.list_jobs(&selected, None, usize::MAX, NOW).unwrap();
        let states = listed.jobs.iter().map(|job| job.state);
        let selected_before = states.filter(|state| *state != JobState::Running).count();
        let has_fault = random.once_in(3);
        if has_fault {
            let skip = random.below(3) as u64;
            sim.fs.inject(Fault {
                skip,
                ..Fault::once(OpKind::Write, "", libc::ENOSPC)
            });
        }
        let outcome = queue.discard_jobs(&selected, NOW);
        sim.fs.clear_faults();
        let reported = outcome
            .as_ref()
            .map_or_else(admitted_count, |count| *count as usize);
        assert_eq!(
            all_before - count(&filter(|_| ())),
            reported,
            "seed {seed}: {outcome:?}"
        );
        let expected = if outcome.is_ok() { selected_before } else { 0 };
        assert!(
            reported == expected || has_fault && outcome.is_err(),
            "seed {seed}: {outcome:?}"
        );
        outcomes.insert(outcome.err().map(|e| e.kind() as u32));
    }
    for kind in [
        None,
        Some(ErrorKind::Busy as u32),
        Some(ErrorKind::InvalidArgument as u32),
    ] {
        assert!(outcomes.contains(&kind), "{outcomes:?}");
    }
}

#[test]
fn an_ordered_member_gets_no_discarded_record_and_keeps_its_other_partitions() {
    both(|store, _| {
        let queue = partitioned(store, 2);
        let words = "abcdefgh"
            .chars()
            .map(|key| Message::new(key.to_string(), key.to_string()));
        queue.send_all(words.collect(), NOW).unwrap();
        let member = queue.subscribe("w").unwrap();
        let held = member.receive(&soon()).unwrap();
        let other = 1 - held.partition;
        let first = filter(|filter| filter.id = Some(format!("{other}:0")));
        assert_eq!(queue.discard_jobs(&first, &soon()).unwrap(), 1);
        store.ack(held.token, &soon()).unwrap();
        let second = filter(|filter| filter.id = Some(format!("{}:1", held.partition)));
        assert_eq!(queue.discard_jobs(&second, &soon()).unwrap(), 1);
        let mut places: Vec<_> = drain(&member)
            .iter()
            .map(|one| format!("{}:{}", one.partition, one.offset))
            .collect();
        places.sort();
        assert_eq!((places.len(), &places), (5, &ids(&queue, &filter(|_| ()))));
    });
}

#[test]
fn a_refused_subscription_leaves_the_mode_of_its_group() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a b c");
    let member = queue.subscribe("w").unwrap();
    queue
        .subscribe_with(Some("w"), &retries(1, 0), NOW)
        .unwrap_err();
    drop(member);
    process.kill();
    let process = sim.start();
    assert_eq!(process.store().status(NOW).unwrap().topics.len(), 1);
    let second = filter(|filter| filter.id = Some("0:1".into()));
    fails(
        process.store().named("q").discard_jobs(&second, NOW),
        ErrorKind::InvalidArgument,
        "only its first",
    );
}

#[test]
fn an_expired_job_leaves_every_count() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = declare(process.store(), "q", Queue, |options| {
        options.max_age_ms = Setting::Limit(60_000);
    })
    .unwrap();
    let (jobs, _in_order) = (
        worker(&queue, &retries(5, 3_600_000)),
        queue.subscribe("z").unwrap(),
    );
    send(&queue, "a b c");
    let job = jobs.receive(NOW).unwrap();
    process
        .store()
        .nack(job.token, Nack::Retry(String::new()), NOW)
        .unwrap();
    sim.clock.advance(40_000);
    send(&queue, "d");
    sim.clock.advance(40_000);
    for group in topic_status(process.store(), "q").groups {
        let counts = (group.lag, group.waiting, group.delayed, group.oldest_age_ms);
        assert_eq!(counts, (1, 1, 0, Some(40_000)), "{}", group.name);
    }
    assert_eq!(ids(&queue, &filter(|_| ())), ["0:3"]);
}

#[test]
fn an_erased_job_leaves_every_count_and_blocks_nothing() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a1 b a2");
    let jobs = worker(&queue, &retries(5, 3_600_000));
    let job = jobs.receive(NOW).unwrap();
    process
        .store()
        .nack(job.token, Nack::Retry(String::new()), NOW)
        .unwrap();
    process.store().close().unwrap();
    let manager = sim.manager(Access::Own, &[]);
    let log = manager.log(&TopicPartition::new("q", 0)).unwrap();
    manager
        .erase_key(&log, b"a", klog::Pass::Apply, None)
        .unwrap();
    manager.close().unwrap();
    let process = sim.start();
    let queue = process.store().named("q");
    let group = group_status(process.store());
    assert_eq!((group.waiting, group.delayed), (1, 0));
    send(&queue, "a3");
    assert_eq!(texts(&drain(&worker(&queue, &retries(5, 0)))), "b a3");
}

#[test]
fn a_reset_and_a_deletion_treat_requeued_jobs_like_waiting_ones() {
    for (target, expected) in [
        (Some(Offset(0)), "a b c"),
        (None, "a b c"),
        (Some(Offset(2)), "a c"),
    ] {
        let process = Sim::new().start();
        let queue = process.store().topic("q", Queue).unwrap();
        send(&queue, "a b c");
        let jobs = worker(&queue, &retries(1, 0));
        let job = jobs.receive(NOW).unwrap();
        process
            .store()
            .nack(job.token, Nack::Reject(String::new()), NOW)
            .unwrap();
        drop(jobs);
        assert_eq!(queue.requeue("w", NOW).unwrap(), 1);
        admin::reset(&queue, "w", vec![(0, target)]).unwrap();
        let jobs = worker(&queue, &retries(1, 0));
        let mut ran = Vec::new();
        while let Ok(job) = jobs.receive(NOW) {
            process.store().ack(job.token, NOW).unwrap();
            ran.push(job);
        }
        ran.sort_by_key(|job| job.offset);
        assert_eq!(texts(&ran), expected, "{target:?}");
    }
}

#[test]
fn a_reset_that_fails_between_two_partitions_runs_no_job_twice() {
    let mut partial_count = 0;
    for skip in 0..2 {
        for target in [Some(Offset(0)), None] {
            let sim = Sim::new();
            let process = sim.start();
            let queue = partitioned(process.store(), 2);
            send(&queue, "a b c d e f");
            let jobs = worker(&queue, &retries(1, 0));
            // A second group keeps the originals, so that the reset replays them.
            let _reader = queue.subscribe("z").unwrap();
            for job in drain(&jobs) {
                let rejection = Nack::Reject(String::new());
                process.store().nack(job.token, rejection, NOW).unwrap();
            }
            drop(jobs);
            assert_eq!(queue.requeue("w", NOW).unwrap(), 6);
            queue.pause_group("w", NOW).unwrap();
            sim.fs.inject(Fault {
                skip,
                ..Fault::once(OpKind::Write, "__consumer_offsets", libc::EMFILE)
            });
            let outcome = admin::reset(&queue, "w", vec![(0, target), (1, Some(Offset(0)))]);
            sim.fs.clear_faults();
            let is_partial = |error: klog::Error| error.message().contains("first 1 partitions");
            partial_count += usize::from(outcome.is_err_and(is_partial));
            let jobs = worker(&queue, &retries(1, 0));
            assert_eq!(texts(&drain(&jobs)), "", "the group is still paused");
            queue.resume_group("w", NOW).unwrap();
            let mut ran = Vec::new();
            while let Ok(job) = jobs.receive(NOW) {
                process.store().ack(job.token, NOW).unwrap();
                ran.push(job);
            }
            ran.sort_by(|a, b| a.value.cmp(&b.value));
            assert_eq!(texts(&ran), "a b c d e f", "{skip} {target:?}");
        }
    }
    assert_eq!(partial_count, 2);
}

#[test]
fn a_read_only_handle_sees_an_attempt_end_as_soon_as_the_owner_does() {
    for is_killed in [true, false] {
        let sim = Sim::new();
        let (owner, client) = (sim.start(), sim.start());
        let queue = owner.store().topic("q", Queue).unwrap();
        send(&queue, "a");
        let mut options = retries(5, 60_000);
        options.work.as_mut().unwrap().time_limit = Some(Duration::from_secs(1));
        let jobs = worker(&client.store().named("q"), &options);
        jobs.receive(&soon()).unwrap();
        if is_killed {
            client.kill();
        } else {
            sim.clock.advance(2000);
        }
        let listed = |store: &Store| {
            let page = store.named("q").list_jobs(&filter(|_| ()), None, 9, NOW);
            page.unwrap().jobs
        };
        // A new member makes the owner notice, and asks for no job.
        let mut members = Vec::new();
        eventually(|| {
            members.push(worker(&queue, &options));
            listed(owner.store())[0].error.is_some()
        });
        let reader = sim.start_with(with(|options: &mut StoreOptions| options.read_only = true));
        assert_eq!(listed(reader.store()), listed(owner.store()));
    }
}

#[test]
fn a_member_stays_one_through_a_takeover() {
    for is_worker in [true, false] {
        let sim = Sim::new();
        let (owner, successor, client) = (sim.start(), sim.start(), sim.start());
        let queue = client.store().topic("q", Queue).unwrap();
        let member = if is_worker {
            worker(&queue, &retries(1, 0))
        } else {
            queue.subscribe("w").unwrap()
        };
        owner.kill();
        let seen = successor.store().named("q");
        fails(
            seen.rename_group("w", "v", NOW),
            ErrorKind::Busy,
            "has members",
        );
        assert_eq!(group_status(successor.store()).members, 1);
        drop(member);
        seen.rename_group("w", "v", NOW).unwrap();
    }
}
