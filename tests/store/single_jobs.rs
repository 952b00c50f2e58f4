//! Listing, retrying and discarding the jobs of a group, and pausing and renaming the group.

use std::time::Duration;

use klog::TopicKind::Queue;
use klog::store::{Delivery, JobFilter, JobInfo, JobState, Message, Nack, Subscription, Topic};
use klog::unstable::admin;
use klog::{ErrorKind, Offset, Store};

use crate::setup::*;

const HOUR_MS: u64 = 3_600_000;

fn of(group: &str, change: impl FnOnce(&mut JobFilter)) -> JobFilter {
    with(|filter: &mut JobFilter| {
        filter.group = Some(group.into());
        change(filter);
    })
}

fn by_id(offset: i64) -> JobFilter {
    of("w", |filter| filter.id = Some(format!("0:{offset}")))
}

fn in_state(state: JobState) -> JobFilter {
    of("w", |filter| filter.state = Some(state))
}

/// Lists in pages of two.
fn listed(queue: &Topic, filter: &JobFilter) -> Vec<JobInfo> {
    let mut page = queue.list_jobs(filter, None, 2, &soon()).unwrap();
    let mut jobs = page.jobs;
    while let Some(next) = page.next {
        page = queue.list_jobs(filter, Some(&next), 2, &soon()).unwrap();
        jobs.extend(page.jobs);
    }
    jobs
}

fn summary(queue: &Topic, group: &str) -> String {
    let line = |job: &JobInfo| {
        let error = job.error.as_deref().unwrap_or("-");
        format!("{} {} {} {error}", job.id, job.state.name(), job.attempts)
    };
    let lines: Vec<_> = listed(queue, &of(group, |_| ())).iter().map(line).collect();
    lines.join(", ")
}

const BUSY: &str = "0:1 delayed 1 slow, 0:3 running 1 -, 0:6 waiting 0 -, 0:7 waiting 0 -, 0:2 dead 1 bad, 0:4 dead 1 worse, 0:5 dead 1 worst";

/// The jobs of [`BUSY`]. Job 6 waits for the key of job 1.
fn busy(store: &Store) -> (Topic, Subscription, Delivery) {
    let queue = store.topic("q", Queue).unwrap();
    send(&queue, "a0 b1 c2 d3 e4 f5");
    let jobs = worker(&queue, &retries(3, HOUR_MS));
    let mut held = drain(&jobs);
    store.ack(held[0].token, NOW).unwrap();
    store
        .nack(held[1].token, Nack::Retry("slow".into()), NOW)
        .unwrap();
    for (at, error) in [(2, "bad"), (4, "worse"), (5, "worst")] {
        store
            .nack(held[at].token, Nack::Reject(error.into()), NOW)
            .unwrap();
    }
    send(&queue, "b6 g7");
    (queue, jobs, held.remove(3))
}

#[test]
fn a_listing_has_every_state_with_its_facts() {
    both(|store, _| {
        let (queue, _jobs, _) = busy(store);
        assert_eq!(summary(&queue, "w"), BUSY);
        assert_eq!(
            listed(&queue, &by_id(3))[0].holder,
            Some(std::process::id())
        );
        let delayed = &listed(&queue, &in_state(JobState::Delayed))[0];
        assert!(delayed.due_ms.is_some() && delayed.value.as_deref() == Some(b"b1"));
        assert_eq!(
            listed(&queue, &of("w", |filter| filter.key = Some(b"b".into()))).len(),
            2
        );
        assert_eq!(listed(&queue, &by_id(4))[0].key.as_deref(), Some(&b"e"[..]));
        assert_eq!(listed(&queue, &by_id(0)), []);

        let invalid = |filter: &JobFilter, after, part| {
            fails(
                queue.list_jobs(filter, after, 1, NOW),
                ErrorKind::InvalidArgument,
                part,
            );
        };
        invalid(&of("typo", |_| ()), None, "no group typo");
        invalid(
            &of("w", |filter| filter.id = Some("17".into())),
            None,
            "invalid job id",
        );
        invalid(&by_id(1), Some("s1.1"), "cannot continue");
        invalid(
            &with(|filter: &mut JobFilter| filter.state = Some(JobState::Dead)),
            None,
            "name it",
        );
        fails(
            queue.discard_jobs(&of("w", |_| ()), NOW),
            ErrorKind::InvalidArgument,
            "no job is selected",
        );
    });
}

#[test]
fn one_job_of_each_state_is_retried_or_discarded_and_no_other_changes() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let (queue, jobs, running) = busy(store);
    assert_eq!(queue.discard_jobs(&by_id(7), NOW).unwrap(), 1);
    assert_eq!(queue.discard_jobs(&by_id(7), NOW).unwrap(), 0);
    assert_eq!(queue.retry_jobs(&by_id(6), NOW).unwrap(), 0);
    assert_eq!(queue.retry_jobs(&by_id(5), NOW).unwrap(), 1);
    assert_eq!(queue.discard_jobs(&by_id(4), NOW).unwrap(), 1);
    assert_eq!(queue.retry_jobs(&by_id(1), NOW).unwrap(), 1);
    let expected =
        "0:1 waiting 1 slow, 0:3 running 1 -, 0:6 waiting 0 -, 0:2 dead 1 bad, 0:5 waiting 0 worst";
    assert_eq!(summary(&queue, "w"), expected);
    let restarted = sim.with_disk(sim.fs.after_power_cut(1)).start();
    assert_eq!(
        summary(&restarted.store().named("q"), "w"),
        expected.replace("running", "waiting")
    );
    let status = group_status(store);
    assert_eq!((status.waiting, status.running, status.dead), (3, 1, 1));
    assert_eq!(texts(&read(&queue.dead_letters("w"))), "c2");

    // Only its id or its state selects a running job.
    let by_key = of("w", |filter| filter.key = Some(b"d".into()));
    assert_eq!(queue.discard_jobs(&by_key, NOW).unwrap(), 0);
    assert_eq!(queue.retry_jobs(&by_id(3), NOW).unwrap(), 1);
    fails(store.ack(running.token, NOW), ErrorKind::NotHeld, "");
    let mut done = Vec::new();
    while let Ok(job) = jobs.receive(NOW) {
        done.push(format!("{}@{}", text(&job), job.attempt));
        store.ack(job.token, NOW).unwrap();
    }
    done.sort();
    assert_eq!(done.join(" "), "b1@2 b6@1 d3@1 f5@1");
    assert_eq!(
        (group_status(store).lag, queue.requeue("w", NOW).unwrap()),
        (0, 1)
    );
    assert_eq!(texts(&drain(&jobs)), "c2");
}

#[test]
fn a_key_or_a_state_is_discarded() {
    both(|store, _| {
        let (queue, jobs, _) = busy(store);
        let discard = |filter| queue.discard_jobs(&filter, &soon()).unwrap();
        assert_eq!(discard(of("w", |filter| filter.key = Some(b"b".into()))), 2);
        assert_eq!(discard(by_id(5)), 1);
        assert_eq!(discard(in_state(JobState::Dead)), 2);
        queue
            .send_all(vec![Message::unkeyed("x"); 3000], &soon())
            .unwrap();
        assert_eq!(discard(in_state(JobState::Waiting)), 3001);
        assert_eq!(discard(in_state(JobState::Running)), 1);
        assert_eq!(
            (summary(&queue, "w"), drain(&jobs)),
            (String::new(), vec![])
        );
    });
}

#[test]
fn deleting_the_dead_letters_covers_those_before_a_retried_one() {
    both(|store, _| {
        let (queue, _jobs, _) = busy(store);
        queue.retry_jobs(&by_id(5), &soon()).unwrap();
        store.delete_topic("q.dead.w", &soon()).unwrap();
        assert_eq!(listed(&queue, &in_state(JobState::Dead)), []);
        assert_eq!(listed(&queue, &by_id(5)).len(), 1);
    });
}

#[test]
fn a_discard_that_would_fill_the_window_is_refused() {
    let sim = Sim::new();
    let process = sim.start_with(limited(1 << 20));
    let queue = process.store().topic("q", Queue).unwrap();
    let _jobs = worker(&queue, &retries(1, 0));
    queue
        .send_all(vec![Message::unkeyed("x"); 10_000], NOW)
        .unwrap();
    fails(
        queue.discard_jobs(&by_id(9999), NOW),
        ErrorKind::Busy,
        "9999 records before",
    );
    assert_eq!(queue.discard_jobs(&by_id(2000), NOW).unwrap(), 1);
    assert_eq!(group_status(process.store()).waiting, 9999);
}

#[test]
fn an_ordered_group_discards_only_its_first_records() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        send(&queue, "a b c");
        let member = queue.subscribe("w").unwrap();
        fails(
            queue.discard_jobs(&by_id(1), &soon()),
            ErrorKind::InvalidArgument,
            "only its first",
        );
        assert_eq!(queue.discard_jobs(&by_id(0), &soon()).unwrap(), 1);
        assert_eq!(summary(&queue, "w"), "0:1 waiting 0 -, 0:2 waiting 0 -");
        assert_eq!(texts(&drain(&member)), "b c");
    });
}

#[test]
fn a_pause_outlasts_a_reset_and_a_resume_wakes_the_members() {
    both(|store, _| {
        let (queue, jobs, running) = busy(store);
        let in_order = queue.subscribe("z").unwrap();
        for group in ["w", "z"] {
            queue.pause_group(group, &soon()).unwrap();
        }
        store.ack(running.token, &soon()).unwrap();
        admin::reset(&queue, "z", vec![(0, Some(Offset(7)))]).unwrap();
        assert_eq!((drain(&jobs), drain(&in_order)), (vec![], vec![]));
        for group in topic_status(store, "q").groups {
            assert_eq!(group.blocked.as_deref(), Some("it is paused"));
        }
        std::thread::scope(|scope| {
            let waiting =
                [&jobs, &in_order].map(|member| scope.spawn(|| member.receive(&soon()).unwrap()));
            std::thread::sleep(Duration::from_millis(20));
            for group in ["w", "z"] {
                queue.resume_group(group, &soon()).unwrap();
            }
            assert_eq!(
                texts(&waiting.map(|thread| thread.join().unwrap())),
                "g7 g7"
            );
        });
    });
}

/// Leaves a requeued letter between two dead ones, and returns the summary.
fn stopped_group(store: &Store) -> String {
    let (queue, jobs, _) = busy(store);
    queue.retry_jobs(&by_id(4), NOW).unwrap();
    queue.pause_group("w", NOW).unwrap();
    fails(
        queue.rename_group("w", "v", NOW),
        ErrorKind::Busy,
        "has members",
    );
    drop(jobs);
    summary(&queue, "w")
}

fn check_renamed(store: &Store, expected: &str) {
    let queue = store.named("q");
    let names = |status: klog::store::Status| {
        let topics = status.topics.into_iter();
        topics.flat_map(|topic| {
            [topic.name]
                .into_iter()
                .chain(topic.groups.into_iter().map(|group| group.name))
        })
    };
    assert_eq!(
        names(store.status(NOW).unwrap()).collect::<Vec<_>>(),
        ["q", "v", "q.dead.v"]
    );
    assert_eq!(summary(&queue, "v"), expected);
    let jobs = queue
        .subscribe_with(Some("v"), &retries(3, 0), NOW)
        .unwrap();
    assert_eq!(drain(&jobs), []);
    queue.resume_group("v", NOW).unwrap();
    let mut values: Vec<_> = drain(&jobs)
        .iter()
        .map(|job| text(job).to_owned())
        .collect();
    values.sort();
    assert_eq!(values, ["d3", "e4", "g7"]);
}

#[test]
fn a_renamed_group_keeps_its_jobs_and_dead_letters() {
    both(|store, _| {
        let expected = stopped_group(store);
        let queue = store.named("q");
        drop(queue.subscribe("taken").unwrap());
        fails(
            queue.rename_group("w", "taken", NOW),
            ErrorKind::InvalidArgument,
            "already has",
        );
        fails(
            queue.rename_group("w", "a b", NOW),
            ErrorKind::InvalidArgument,
            "invalid group name",
        );
        queue.delete_group("taken", NOW).unwrap();
        queue.rename_group("w", "v", &soon()).unwrap();
        check_renamed(store, &expected);
    });
}

#[test]
fn a_rename_that_a_power_cut_interrupts_is_completed_by_repeating_it() {
    let sim = Sim::new();
    let process = sim.start();
    let expected = stopped_group(process.store());
    process.tick();
    sim.fs.record_moments();
    process
        .store()
        .named("q")
        .rename_group("w", "v", NOW)
        .unwrap();
    let moments = sim.fs.take_moments();
    assert!(moments.len() > 20);
    for (seed, moment) in moments.iter().chain([&sim.fs]).enumerate() {
        let restarted = sim.with_disk(moment.after_power_cut(seed as u64)).start();
        let store = restarted.store();
        if let Err(error) = store.named("q").rename_group("w", "v", NOW) {
            assert!(
                error.message().contains("has no group w"),
                "{seed}: {error}"
            );
        }
        check_renamed(store, &expected);
    }
}

#[test]
fn a_rename_outlasts_the_death_of_the_owner() {
    for steps in (0..150).step_by(3) {
        let sim = Sim::new();
        let (owner, client) = (sim.start(), sim.start());
        let expected = stopped_group(client.store());
        owner.die_after(steps);
        client
            .store()
            .named("q")
            .rename_group("w", "v", &soon())
            .unwrap();
        owner.kill();
        check_renamed(client.store(), &expected);
    }
}

#[test]
fn a_rename_keeps_the_limits_of_the_dead_letters_and_spares_their_readers() {
    both(|store, _| {
        stopped_group(store);
        let queue = store.named("q");
        let dead = queue.dead_letters("w");
        admin::configure(
            &dead,
            vec![("retention.ms".into(), Some(HOUR_MS.to_string()))],
        )
        .unwrap();
        drop(dead.subscribe("alerts").unwrap());
        fails(
            queue.rename_group("w", "v", NOW),
            ErrorKind::InvalidArgument,
            "group alerts reads",
        );
        dead.delete_group("alerts", NOW).unwrap();
        queue.rename_group("w", "v", &soon()).unwrap();
        assert_eq!(topic_status(store, "q.dead.v").max_age_ms, Some(HOUR_MS));
    });
}

#[test]
fn a_pause_ends_only_with_the_whole_group() {
    both(|store, _| {
        let queue = declare(store, "q", Queue, |options| options.partitions = Some(2)).unwrap();
        drop(queue.subscribe("w").unwrap());
        queue.pause_group("w", NOW).unwrap();
        admin::reset(&queue, "w", vec![(0, None)]).unwrap();
        assert!(group_status(store).blocked.is_some());
        admin::reset(&queue, "w", vec![(1, None)]).unwrap();
        drop(queue.subscribe("w").unwrap());
        assert_eq!(group_status(store).blocked, None);
    });
}
