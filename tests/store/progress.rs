//! One dead process, dead job or deleted record holds up no other job, and no failure is silent.

use std::path::Path;
use std::time::Duration;

use klog::TopicKind::Queue;
use klog::store::{Message, Nack, Position, Retries, SubscribeOptions};
use klog::unstable::admin;
use klog::unstable::io::{OpenMode, Volume};
use klog::{ErrorKind, FileSystem, Offset};

use crate::setup::*;

fn limited_to(seconds: u64, attempts: u32) -> SubscribeOptions {
    let mut options = retries(attempts, 0);
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_secs(seconds));
    options
}

/// Starts a process that receives all it can, and kills it.
fn kill_a_worker(sim: &Sim, options: &SubscribeOptions) -> String {
    let process = sim.start();
    let jobs = worker(&process.store().named("q"), options);
    let held = drain(&jobs);
    process.kill();
    texts(&held)
}

#[test]
fn the_jobs_of_a_killed_process_run_in_parallel_again() {
    let sim = Sim::new();
    let owner = sim.start();
    let queue = owner.store().topic("q", Queue).unwrap();
    send(&queue, "a b c");
    kill_a_worker(&sim, &retries(5, 60_000));
    send(&queue, "d");
    let held = drain(&worker(&queue, &retries(5, 60_000)));
    let attempts: Vec<_> = held.iter().map(|job| (text(job), job.attempt)).collect();
    assert_eq!(attempts, [("a", 2), ("b", 2), ("c", 2), ("d", 1)]);
}

#[test]
fn jobs_that_run_alone_hold_up_only_one_process() {
    let sim = Sim::new();
    let processes = [0; 2].map(|_| sim.start());
    let stores = processes.each_ref().map(klog::store::SimProcess::store);
    let queue = stores[0].topic("q", Queue).unwrap();
    let options = retries(5, 0);
    let workers = stores.map(|store| worker(&store.named("q"), &options));
    send(&queue, "x y");
    let busy = workers.each_ref().map(|jobs| jobs.receive(NOW).unwrap());
    send(&queue, "a b");
    for _ in 0..2 {
        assert_eq!(kill_a_worker(&sim, &options), "a b");
    }
    send(&queue, "c");
    assert_eq!(
        workers.each_ref().map(|jobs| texts(&drain(jobs))),
        ["", "c"]
    );
    let why = group_status(stores[0]).blocked.unwrap();
    assert!(why.contains("offset 2 of q-0 must run alone"), "{why}");
    stores[0].ack(busy[0].token, NOW).unwrap();
    for suspect in ["a", "b"] {
        send(&queue, &format!("n{suspect}").to_uppercase()[1..]);
        let held = workers.each_ref().map(drain);
        assert_eq!(
            held.each_ref().map(|jobs| texts(jobs)),
            [suspect.to_owned(), suspect.to_uppercase()]
        );
        stores[0].ack(held[0][0].token, NOW).unwrap();
    }
    assert_eq!(group_status(stores[0]).blocked, None);
}

#[test]
fn a_death_makes_no_dead_letter_of_a_neighbour_whose_time_limit_has_passed() {
    let sim = Sim::new();
    send(&sim.start().store().topic("q", Queue).unwrap(), "poison a");
    let options = limited_to(2, 1);
    for running in ["poison a", "poison"] {
        assert_eq!(kill_a_worker(&sim, &options), running);
        sim.clock.advance(3000);
    }
    let queue = sim.start().store().named("q");
    assert_eq!(texts(&drain(&worker(&queue, &options))), "a");
    assert_eq!(texts(&read(&queue.dead_letters("w"))), "poison");
}

#[test]
fn a_step_of_the_clock_does_not_change_a_time_limit() {
    for step_ms in [-3_600_000, 3_600_000] {
        let sim = Sim::new();
        let process = sim.start();
        let queue = process.store().topic("q", Queue).unwrap();
        send(&queue, "a");
        let jobs = worker(&queue, &limited_to(5, 5));
        jobs.receive(NOW).unwrap();
        sim.clock.set_error(step_ms);
        sim.clock.advance(4999);
        assert_eq!(drain(&jobs), []);
        sim.clock.advance(1);
        assert_eq!(jobs.receive(NOW).unwrap().attempt, 2);
    }
}

#[test]
fn one_requeue_ends_an_outage_that_has_filled_the_store() {
    let process = Sim::new().start_with(limited(1 << 20));
    process.store().topic("q", Queue).unwrap();
    end_outage(process.store());
}

#[test]
fn one_requeue_ends_an_outage_that_has_filled_the_disk() {
    let sim = Sim::new();
    sim.fs.set_volume(Volume {
        bytes: 1 << 30,
        block_bytes: 4096,
    });
    let process = sim.start();
    drop(worker(
        &process.store().topic("q", Queue).unwrap(),
        &retries(1, 0),
    ));
    let used = sim.fs.bytes_used_below(Path::new("/"));
    sim.fs.set_capacity(used + (1 << 20));
    end_outage(process.store());
}

fn end_outage(store: &klog::Store) {
    let queue = store.named("q");
    let mut sent = 0;
    while queue
        .send_all(vec![Message::new("k", [b'x'; 200]); 50], NOW)
        .is_ok()
    {
        sent += 50;
    }
    let jobs = worker(&queue, &retries(1, 0));
    while let Ok(job) = jobs.receive(NOW) {
        store
            .nack(job.token, Nack::Retry("down; ".repeat(80)), NOW)
            .unwrap();
    }
    let dead = group_status(store).dead;
    assert!(dead > read(&queue.dead_letters("w")).len() as u64);
    assert_eq!(queue.requeue("w", NOW).unwrap(), dead);
    let mut done = Vec::new();
    while let Ok(job) = jobs.receive(NOW) {
        store.ack(job.token, NOW).unwrap();
        done.push(job.offset.0);
    }
    done.sort_unstable();
    assert_eq!(done, (0..sent).collect::<Vec<_>>());
    send(&queue, "a");
}

#[test]
fn a_deleted_job_releases_its_key() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        send(&queue, "a1 b1 a2 b2");
        let jobs = worker(&queue, &retries(5, 3_600_000));
        let held = drain(&jobs);
        store
            .nack(held[0].token, Nack::Retry(String::new()), NOW)
            .unwrap();
        let below = Position {
            partition: 0,
            offset: Offset(2),
        };
        admin::delete_records(&queue, vec![below]).unwrap();
        let next = drain(&jobs);
        assert_eq!((&*texts(&next), next[0].missed), ("a2", 1));
        store.update(NOW, |tx| tx.ack(held[1].token)).unwrap();
        assert_eq!(texts(&drain(&jobs)), "b2");
    });
}

#[test]
fn a_corrupt_dead_job_is_skipped_on_request() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a1 a2");
    let mut options = retries(1, 0);
    options.skip_corrupt = true;
    let jobs = worker(&queue, &options);
    let job = jobs.receive(NOW).unwrap();
    let path = Path::new("/data/q-0/00000000000000000000.log");
    let segment = sim.fs.open(path, OpenMode::ReadWrite).unwrap();
    segment.write_at(b"!", 68).unwrap();
    process
        .store()
        .nack(job.token, Nack::Reject(String::new()), NOW)
        .unwrap();
    let next = jobs.receive(NOW).unwrap();
    assert_eq!((text(&next), next.missed), ("a2", 1));
}

#[test]
fn failures_are_logged_by_the_worker_at_a_bounded_rate() {
    let sim = Sim::new();
    let _owner = sim.start();
    let client = sim.start_with(recording());
    let store = client.store();
    let queue = store.topic("noisy", Queue).unwrap();
    queue
        .send_all(vec![Message::unkeyed("v"); 30], NOW)
        .unwrap();
    let jobs = worker(&queue, &limited_to(1, 2));
    for job in &drain(&jobs)[1..] {
        store
            .nack(job.token, Nack::Retry("no route".into()), NOW)
            .unwrap();
    }
    sim.clock.advance(1000);
    let again = jobs.receive(NOW).unwrap();
    store
        .nack(again.token, Nack::Retry("gone".into()), NOW)
        .unwrap();
    client.tick();
    let warnings = warnings_about("noisy-0");
    assert_eq!(
        warnings[9..],
        [
            "group w: attempt 1 of the job at offset 10 of noisy-0 failed: no route",
            "group w: attempt 1 of the job at offset 0 of noisy-0 failed: the time limit passed",
            "group w: attempt 2 of the job at offset 0 of noisy-0 failed, so it is a dead letter: gone",
            "19 similar warnings were omitted; the last: group w: attempt 1 of the job at offset 29 of noisy-0 failed: no route",
        ]
    );
}

#[test]
fn a_blocked_group_is_logged_once_a_minute() {
    let sim = Sim::new();
    let mut options = limited(1 << 20);
    options.on_warning = recording().on_warning;
    let process = sim.start_with(options);
    let queue = process.store().topic("stuck", Queue).unwrap();
    // The jobs of one key fill the group's window.
    for _ in 0..20 {
        let records = vec![Message::new("a", "a"); 1000];
        queue.send_all(records, NOW).unwrap();
    }
    let jobs = worker(&queue, &retries(1, 0));
    assert_eq!(texts(&drain(&jobs)), "a");
    for (ms, count) in [(9999, 0), (1, 1), (59_999, 1), (1, 2)] {
        sim.clock.advance(ms);
        fails(jobs.receive(NOW), ErrorKind::TimedOut, "");
        assert_eq!(
            warnings_about("group w of topic stuck is blocked").len(),
            count
        );
    }
}

#[test]
fn a_new_group_is_warned_of_the_records_that_others_have_finished() {
    let process = Sim::new().start_with(recording());
    let queue = process.store().topic("renamed", Queue).unwrap();
    send(&queue, "a b c");
    let old = queue.subscribe("mail").unwrap();
    process.store().ack(drain(&old)[1].token, NOW).unwrap();
    for _ in 0..2 {
        assert_eq!(texts(&drain(&queue.subscribe("mailer").unwrap())), "a b c");
    }
    let warnings = warnings_about("topic renamed");
    assert!(
        warnings.len() == 1
            && warnings[0].contains("mailer of topic renamed starts with 2 records"),
        "{warnings:?}"
    );
}

#[test]
fn a_new_group_is_warned_although_an_earlier_job_still_waits() {
    let process = Sim::new().start_with(recording());
    let queue = process.store().topic("overtaken", Queue).unwrap();
    send(&queue, "a b c");
    let old = worker(&queue, &retries(5, 0));
    for job in &drain(&old)[1..] {
        process.store().ack(job.token, NOW).unwrap();
    }
    queue.subscribe("mailer").unwrap();
    assert_eq!(
        warnings_about("topic overtaken starts with 2 records").len(),
        1
    );
}

#[test]
fn only_jobs_that_are_due_count_as_waiting_too_long() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    let jobs = worker(&queue, &retries(5, 60_000));
    let after = |ms| {
        sim.clock.advance(ms);
        let metrics = process.store().metrics(NOW).unwrap();
        let name = "klog_store_oldest_due_ms{topic=\"q\",group=\"w\"} ";
        let value = metrics.lines().find_map(|line| line.strip_prefix(name));
        value.unwrap().parse::<u64>().unwrap()
    };
    send(&queue, "a");
    assert_eq!(after(500), 500);
    let job = jobs.receive(NOW).unwrap();
    assert_eq!(after(500), 0);
    process
        .store()
        .nack(job.token, Nack::Retry(String::new()), NOW)
        .unwrap();
    assert_eq!([after(59_000), after(4000)], [0, 3000]);
}

#[test]
fn a_million_jobs_of_one_key_hold_up_no_other() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    for count in [100_000; 10].into_iter().chain([39_999]) {
        queue
            .send_all(vec![Message::new("a", "a"); count], NOW)
            .unwrap();
    }
    send(&queue, "b c");
    assert_eq!(texts(&drain(&worker(&queue, &retries(5, 0)))), "a b");
    process.kill();
    let process = sim.start();
    let queue = process.store().named("q");
    let jobs = worker(&queue, &retries(5, 0));
    let held = drain(&jobs);
    assert_eq!(texts(&held), "a b");
    let why = group_status(process.store()).blocked.unwrap();
    assert!(why.starts_with("1040000 records are unfinished"), "{why}");
    process.store().ack(held[1].token, NOW).unwrap();
    assert_eq!(texts(&drain(&jobs)), "c");
    queue.delete_group("w", NOW).unwrap();
}

#[test]
fn a_restart_reads_the_backlog_once() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    let records = (0..9000).map(|key: u32| Message::new(key.to_be_bytes(), [0; 100]));
    queue.send_all(records.collect(), NOW).unwrap();
    let jobs = worker(&queue, &retries(5, 1000));
    for job in drain(&jobs) {
        process
            .store()
            .nack(job.token, Nack::Retry(String::new()), NOW)
            .unwrap();
    }
    drop(jobs);
    let bytes = topic_status(process.store(), "q").bytes;
    sim.clock.advance(1000);
    let before = sim.fs.counts().bytes_read;
    let jobs = worker(&queue, &retries(5, 0));
    assert!(sim.fs.counts().bytes_read - before < 2 * bytes);
    assert_eq!(drain(&jobs).len(), 9000);
    assert!(sim.fs.counts().bytes_read - before < 4 * bytes);
}

#[test]
fn a_first_death_after_a_failure_lets_the_jobs_run_in_parallel() {
    let sim = Sim::new();
    let options = retries(5, 0);
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a b");
    let jobs = worker(&queue, &options);
    for job in drain(&jobs) {
        process
            .store()
            .nack(job.token, Nack::Retry(String::new()), NOW)
            .unwrap();
    }
    process.kill();
    let running = [0; 3].map(|_| kill_a_worker(&sim, &options));
    assert_eq!(running, ["a b", "a b", "a"]);
}

#[test]
fn the_count_of_missed_jobs_survives_a_restart() {
    let sim = Sim::new();
    let queue = sim.start().store().topic("q", Queue).unwrap();
    send(&queue, "a b c");
    let jobs = worker(&queue, &retries(5, 0));
    let below = Position {
        partition: 0,
        offset: Offset(3),
    };
    admin::delete_records(&queue, vec![below]).unwrap();
    assert_eq!(drain(&jobs), []);
    drop((jobs, queue));
    for missed in [3, 0] {
        let queue = sim.start().store().named("q");
        send(&queue, "d");
        assert_eq!(
            worker(&queue, &retries(5, 0)).receive(NOW).unwrap().missed,
            missed
        );
    }
}

#[test]
fn discarding_dead_letters_spares_the_requeued_ones() {
    for has_worker in [false, true] {
        let process = Sim::new().start();
        let store = process.store();
        let queue = store.topic("q", Queue).unwrap();
        send(&queue, "a b c");
        let jobs = worker(&queue, &retries(1, 0));
        for job in drain(&jobs) {
            if text(&job) == "c" {
                assert_eq!(queue.requeue("w", NOW).unwrap(), 2);
            }
            store
                .nack(job.token, Nack::Reject(String::new()), NOW)
                .unwrap();
        }
        let _jobs = has_worker.then_some(jobs);
        store.delete_topic("q.dead.w", NOW).unwrap();
        assert_eq!(
            (group_status(store).dead, queue.requeue("w", NOW).unwrap()),
            (0, 0)
        );
        assert_eq!(read(&queue.dead_letters("w")), []);
        assert_eq!(texts(&drain(&worker(&queue, &retries(1, 0)))), "a b");
    }
}

#[test]
fn only_the_default_delays_have_jitter() {
    let defaults = with(|options: &mut SubscribeOptions| options.work = Some(Retries::default()));
    for (options, has_jitter) in [(defaults, true), (retries(5, 1000), false)] {
        let sim = Sim::new();
        let process = sim.start();
        let store = process.store();
        let queue = store.topic("q", Queue).unwrap();
        queue
            .send_all(vec![Message::unkeyed("x"); 200], NOW)
            .unwrap();
        let jobs = worker(&queue, &options);
        for job in drain(&jobs) {
            store
                .nack(job.token, Nack::Retry(String::new()), NOW)
                .unwrap();
        }
        let [early, middle, late] = [799, 101, 100].map(|step_ms| {
            sim.clock.advance(step_ms);
            drain(&jobs).len()
        });
        assert_eq!((early, middle + late), (0, 200));
        assert!(
            if has_jitter {
                (70..130).contains(&middle)
            } else {
                middle == 0
            },
            "{middle}"
        );
    }
}
