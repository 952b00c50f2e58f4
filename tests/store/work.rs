//! Work queues: order by key, attempts, crashes and dead letters.

use std::sync::Mutex;
use std::time::Duration;

use klog::TopicKind::{History, Queue};
use klog::store::{Delivery, Message, Nack, Retries, SubscribeOptions};
use klog::{Access, CancelToken, ErrorKind, Offset, Store, TopicPartition, WriteDurability};

use crate::limits::{fill, numbered};
use crate::setup::*;

fn retry(store: &Store, job: &Delivery) {
    store
        .nack(job.token, Nack::Retry("it broke".into()), NOW)
        .unwrap();
}

#[test]
fn a_key_runs_in_order_while_the_others_continue() {
    both(|store, _| {
        let topic = store.topic("q", Queue).unwrap();
        send(&topic, "a1 a2 b1 b2");
        topic.send_all(vec![Message::unkeyed("x"); 2], NOW).unwrap();
        let [one, other] = [0; 2].map(|_| worker(&topic, &retries(5, 3_600_000)));
        let first = drain(&one);
        assert_eq!((&*texts(&first), drain(&other)), ("a1 b1 x x", vec![]));
        retry(store, &first[0]);
        fails(
            store.ack(first[0].token, NOW),
            ErrorKind::NotHeld,
            "answered",
        );
        store.ack(first[1].token, NOW).unwrap();
        let status = group_status(store);
        assert_eq!(
            (
                status.lag,
                status.waiting,
                status.running,
                status.delayed,
                status.oldest_age_ms.is_some()
            ),
            (6, 2, 2, 1, true)
        );
        let metrics = store.metrics(NOW).unwrap();
        assert!(
            metrics.contains("klog_store_delayed_records{topic=\"q\",group=\"w\"} 1\n")
                && metrics.ends_with("# EOF\n")
        );
        one.close();
        assert_eq!(
            drain(&other)
                .iter()
                .map(|job| (text(job), job.attempt))
                .collect::<Vec<_>>(),
            [("b2", 1), ("x", 1), ("x", 1)]
        );
    });
}

#[test]
fn the_default_delays_and_attempts_survive_kills() {
    let (sim, options) = (
        Sim::new(),
        with(|options: &mut SubscribeOptions| options.work = Some(Retries::default())),
    );
    send(&sim.start().store().topic("q", Queue).unwrap(), "a1 a2");
    for (attempt, delay_ms) in (1..).zip([0, 1000, 10_000, 120_000, 900_000]) {
        let process = sim.start();
        let jobs = worker(&process.store().named("q"), &options);
        let jitter_ms = delay_ms / 5;
        sim.clock.advance(delay_ms - jitter_ms - 1);
        assert!(attempt == 1 || drain(&jobs).is_empty());
        sim.clock.advance(jitter_ms + 1);
        let job = jobs.receive(NOW).unwrap();
        assert_eq!((text(&job), job.attempt), ("a1", attempt));
        retry(process.store(), &job);
        process.kill();
    }
    let topic = sim.start().store().named("q");
    assert_eq!(texts(&drain(&worker(&topic, &options))), "a2");
    let letter = &read(&topic.dead_letters("w"))[0];
    let headers = ["topic", "partition", "offset", "attempts", "error"]
        .map(|name| str::from_utf8(letter.header(&format!("klog.{name}")).unwrap()).unwrap());
    assert_eq!(headers, ["q", "0", "0", "5", "it broke"]);
}

#[test]
fn a_time_limit_costs_an_attempt_and_a_postponement_does_not() {
    let (sim, mut options) = (Sim::new(), retries(5, 0));
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_secs(5));
    let process = sim.start();
    let (store, topic) = (process.store(), process.store().topic("q", Queue).unwrap());
    send(&topic, "a");
    let jobs = worker(&topic, &options);
    let late = jobs.receive(NOW).unwrap();
    sim.clock.advance(5000);
    let second = jobs.receive(NOW).unwrap();
    fails(
        store.update(NOW, |tx| tx.ack(late.token)),
        ErrorKind::NotHeld,
        "time limit",
    );
    store
        .nack(second.token, Nack::Postpone(Duration::from_secs(9)), NOW)
        .unwrap();
    // A clock that is set back does not lengthen the delay.
    sim.clock.advance(-YEAR_MS);
    assert_eq!(drain(&jobs), []);
    sim.clock.advance(9000);
    assert_eq!((second.attempt, jobs.receive(NOW).unwrap().attempt), (2, 2));
}

#[test]
fn a_job_that_kills_its_process_takes_no_neighbour_with_it() {
    let (sim, mut done, mut deaths) = (Sim::new(), Vec::new(), 0);
    for (name, words) in [("q", "a poison b c"), ("other", "d e")] {
        send(&sim.start().store().topic(name, Queue).unwrap(), words);
    }
    for _ in 0..6 {
        let process = sim.start();
        let workers =
            ["q", "other"].map(|name| worker(&process.store().named(name), &retries(3, 0)));
        while let running @ [_, ..] = &workers.iter().flat_map(drain).collect::<Vec<_>>()[..] {
            if texts(running).contains("poison") {
                deaths += 1;
                process.kill();
                break;
            }
            for job in running {
                process.store().ack(job.token, NOW).unwrap();
                done.push((text(job).to_owned(), job.attempt));
            }
        }
    }
    done.sort();
    assert_eq!(
        (deaths, done),
        (
            3,
            ["a", "b", "c", "d", "e"]
                .map(|job| (job.to_owned(), 3))
                .to_vec()
        )
    );
    assert_eq!(
        texts(&read(&sim.start().store().named("q").dead_letters("w"))),
        "poison"
    );
}

#[test]
fn dead_letters_return_only_to_their_group_and_keep_their_size() {
    both(|store, _| {
        let topic = store.topic("q", Queue).unwrap();
        fails(
            reader(&topic.dead_letters("w"), |options| {
                options.stop_at_end = true;
            })
            .receive(NOW),
            ErrorKind::End,
            "",
        );
        let largest = (1_048_480..1_048_510)
            .rfind(|bytes| topic.send("k", vec![b'x'; *bytes]).is_ok())
            .unwrap();
        let (jobs, other) = (
            worker(&topic, &retries(5, 0)),
            topic.subscribe("z").unwrap(),
        );
        for _ in 0..3 {
            let job = jobs.receive(NOW).unwrap();
            assert_eq!((text(&job).len(), job.attempt), (largest, 1));
            assert!(
                job.headers.is_empty()
                    || job.headers.len() == 5 && job.header("klog.offset") == Some(b"0")
            );
            store
                .nack(job.token, Nack::Reject("\u{20ac}".repeat(50_000)), NOW)
                .unwrap();
            assert_eq!((drain(&jobs), group_status(store).dead), (vec![], 1));
            assert_eq!([0; 2].map(|_| topic.requeue("w", NOW).unwrap()), [1, 0]);
            assert_eq!(read(&topic.dead_letters("w")).len(), 0);
        }
        assert_eq!(drain(&other).len(), 1);
        store
            .nack(
                jobs.receive(NOW).unwrap().token,
                Nack::Reject(String::new()),
                NOW,
            )
            .unwrap();
        assert_eq!(read(&topic.dead_letters("w")).len(), 1);
        store.delete_topic("q.dead.w", NOW).unwrap();
        assert_eq!(
            (group_status(store).dead, topic.requeue("w", NOW).unwrap()),
            (0, 0)
        );
    });
}

#[test]
fn a_handler_runs_on_all_workers_and_its_failures_are_retried() {
    both(|store, _| {
        let (topic, mut options, done) = (
            store.topic("q", Queue).unwrap(),
            retries(3, 5),
            Mutex::new(Vec::new()),
        );
        send(&topic, "error panic full always");
        options.stop_at_end = true;
        topic
            .work("w", 4, &options, &CancelToken::default(), |job| {
                let runs = {
                    let mut done = done.lock().unwrap();
                    done.push(text(job).to_owned());
                    done.iter().filter(|run| *run == text(job)).count()
                };
                match (text(job), runs) {
                    ("error", 1) | ("always", _) => Err("no".into()),
                    ("panic", 1) => panic!("as planned"),
                    ("full", ..4) => Err(klog::Error::new(ErrorKind::LogFull, "full").into()),
                    _ => Ok(()),
                }
            })
            .unwrap();
        assert_eq!(
            (
                done.lock().unwrap().len(),
                &*texts(&read(&topic.dead_letters("w")))
            ),
            (11, "always")
        );
        send(&topic, "a b c d e");
        let (stop, all_run) = (CancelToken::default(), std::sync::Barrier::new(4));
        topic
            .work("w", 4, &options, &stop, |_| {
                all_run.wait();
                stop.fire();
                Ok(())
            })
            .unwrap();
        assert_eq!(group_status(store).lag, 1);
    });
}

#[test]
fn a_group_reads_ahead_as_far_as_the_state_of_its_jobs_fits() {
    for (hot, is_blocked) in [(4000, false), (40_000, true)] {
        let process = Sim::new().start_with(limited(2_000_000));
        let (store, topic) = (process.store(), process.store().topic("q", Queue).unwrap());
        for _ in 0..hot / 4000 {
            topic
                .send_all(vec![Message::new("a", "a"); 4000], NOW)
                .unwrap();
        }
        send(&topic, "b");
        let jobs = worker(&topic, &retries(5, 0));
        let first = drain(&jobs);
        assert_eq!(texts(&first), if is_blocked { "a" } else { "a b" });
        let why = group_status(store).blocked;
        assert_eq!(why.is_some(), is_blocked);
        if let Some(why) = why {
            let (count, rest) = why.split_once(' ').unwrap();
            assert!(
                count.parse::<u32>().unwrap() >= 2000,
                "one for each KB: {why}"
            );
            assert!(rest.starts_with(
                "records are unfinished, and the first unfinished record is offset 0 of q-0"
            ));
        }
        store.ack(first[0].token, NOW).unwrap();
        assert_eq!(texts(&drain(&jobs)), "a");
    }
}

#[test]
fn in_a_full_store_a_dead_letter_waits_unless_it_frees_its_record() {
    let sim = Sim::new();
    let process = sim.start_with(limited(4 << 20));
    let (store, topic) = (process.store(), process.store().topic("q", Queue).unwrap());
    let (holder, count) = (topic.subscribe("z").unwrap(), fill(&topic) as u64);
    let jobs = worker(&topic, &retries(1, 0));
    for job in drain(&jobs) {
        retry(store, &job);
    }
    let status = group_status(store);
    let letters = || read(&topic.dead_letters("w")).len() as u64;
    assert_eq!((status.dead, letters()), (count, 0));
    // A dead job without a letter blocks the group only while the window is full.
    assert!(
        status
            .blocked
            .is_none_or(|why| why.contains("records are unfinished"))
    );
    store
        .ack(drain(&holder).last().unwrap().token, NOW)
        .unwrap();
    sim.clock.advance(1000);
    assert_eq!((drain(&jobs), group_status(store).dead), (vec![], count));
    assert_eq!(letters(), count);
}

#[test]
fn a_worker_that_waits_for_space_gives_way_to_the_record_that_holds_it() {
    both_with(&limited(4 << 20), |store, _| {
        let (topic, out, mut options) = (
            store.topic("q", Queue).unwrap(),
            store.topic("h", History).unwrap(),
            retries(2, 300),
        );
        let count = fill(&topic);
        fill(&store.topic("filler", History).unwrap());
        options.stop_at_end = true;
        topic
            .work("w", 1, &options, &CancelToken::default(), |job| {
                match (text(job), job.attempt) {
                    ("0", 1) => Err("later".into()),
                    _ => Ok(store.update(&soon(), |tx| {
                        tx.send(&out, "k", [0; 2000]).and(tx.ack(job.token))
                    })?),
                }
            })
            .unwrap();
        assert_eq!(read(&out).len(), count);
        topic.send_all(numbered(0), NOW).unwrap();
    });
}

/// Finishes all of "a b c d" but b, lets a manager change the directory, and returns what is delivered afterwards.
pub(crate) fn after_change(
    change: impl FnOnce(&klog::Manager, &std::sync::Arc<klog::Log>),
) -> (String, bool) {
    thread_local!(static HAS_WARNED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });
    let sim = Sim::new();
    let store = sim.start().store().clone();
    let topic = store.topic("q", Queue).unwrap();
    send(&topic, "a b c d");
    let jobs = worker(&topic, &retries(5, 0));
    for job in drain(&jobs).iter().filter(|job| text(job) != "b") {
        store.ack(job.token, NOW).unwrap();
    }
    store.close().unwrap();
    let manager = sim.manager(Access::Own, &[]);
    let log = manager.log(&TopicPartition::new("q", 0)).unwrap();
    assert_eq!(
        manager.committed_offset(&log, "w").unwrap(),
        Some(Offset(1))
    );
    change(&manager, &log);
    manager.close().unwrap();
    let process = sim.start_with(with(|options: &mut klog::store::StoreOptions| {
        options.on_warning = Some(|text| HAS_WARNED.set(text.contains("unreadable")));
    }));
    (
        texts(&drain(&worker(&process.store().named("q"), &retries(5, 0)))),
        HAS_WARNED.take(),
    )
}

#[test]
fn the_state_holds_only_for_its_commit_and_its_records() {
    assert_eq!(after_change(|_, _| ()), ("b".into(), false));
    assert_eq!(
        after_change(|manager, log| manager
            .commit_offset(log, "w", Offset(1), WriteDurability::Synced)
            .unwrap()),
        ("b c d".into(), false)
    );
    let replace_tail = |manager: &klog::Manager, log: &_| {
        manager.truncate_to(log, Offset(3)).unwrap();
        log.append_one(None, Some(b"new")).unwrap();
    };
    assert_eq!(after_change(replace_tail), ("b new".into(), false));
}

#[test]
fn unreadable_state_repeats_records_with_a_warning() {
    // A lost page, one of a later version, a truncated one, and one that lists other records.
    for page in [
        None,
        Some(&[2, 2, 0][..]),
        Some(&[1, 2]),
        Some(&[1, 2, 0, 2, 0]),
    ] {
        let replace = |manager: &klog::Manager, _: &_| {
            let offsets = manager
                .log(&TopicPartition::new("__consumer_offsets", 0))
                .unwrap();
            offsets
                .append_one(Some(b"kl\0\x01w\0\x01q\0\0\0\0\0\x02"), page)
                .unwrap();
        };
        assert_eq!(after_change(replace), ("b c d".into(), true));
    }
}

#[test]
fn transactions_drain_a_store_that_another_topic_has_filled() {
    let process = Sim::new().start_with(limited(8 << 20));
    let store = process.store();
    let (queue, table, filler) = (
        store.topic("q", Queue).unwrap(),
        store.topic("t", klog::TopicKind::Table).unwrap(),
        store.topic("h", History).unwrap(),
    );
    for topic in [&queue, &filler] {
        while topic
            .send_all(vec![Message::unkeyed([0; 200]); 5], NOW)
            .is_ok()
        {}
    }
    let jobs = worker(&queue, &retries(1, 0));
    for number in 0..3000 {
        let job = jobs.receive(NOW).unwrap();
        store
            .update(NOW, |tx| {
                tx.send(&table, "k", [0; 20]).and(tx.ack(job.token))
            })
            .unwrap_or_else(|e| panic!("job {number}: {e}"));
    }
}
