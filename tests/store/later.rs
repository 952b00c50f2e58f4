//! Sends for later, and schedules.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use klog::TopicKind::{History, Queue, Table};
use klog::store::{JobFilter, JobInfo, JobState, Message, Setting, SimMishap, Topic, When};
use klog::{BackupOptions, Clock, ErrorKind, Store, SystemClock, TimestampMs};

use crate::setup::*;

const HOUR_MS: i64 = 3_600_000;

fn after(ms: i64) -> When {
    When::After(Duration::from_millis(ms as u64))
}

fn every(ms: i64) -> When {
    When::Every(Duration::from_millis(ms as u64))
}

fn set(topic: &Topic, value: &str, when: When, id: Option<&str>) -> bool {
    topic
        .send_later(Message::new("k", value), when, id, &soon())
        .unwrap()
}

fn scheduled(topic: &Topic) -> Vec<JobInfo> {
    let page = topic.list_jobs(&JobFilter::default(), None, usize::MAX, &soon());
    page.unwrap().jobs
}

#[test]
fn a_send_is_made_at_its_time_with_its_key_and_headers() {
    both(|store, _| {
        let queue = declare(store, "q", Queue, |options| options.partitions = Some(3)).unwrap();
        let jobs = queue.subscribe("g").unwrap();
        let mut record = Message::new("ada", "soon");
        record.headers.push((b"trace".into(), Some(b"1f".into())));
        let start = SystemClock.now().0;
        set(&queue, "far", after(HOUR_MS), None);
        queue
            .send_later(record.clone(), after(50), None, &soon())
            .unwrap();
        let job = jobs.receive(&soon()).unwrap();
        assert!(job.timestamp.unwrap() >= start + 50);
        assert_eq!((&job.key, &job.headers), (&record.key, &record.headers));
        assert_eq!(job.partition, klog::partition_for_key(b"ada", 3).unwrap());
        assert_eq!(scheduled(&queue).len(), 1);
        let metrics = store.metrics(&soon()).unwrap();
        assert!(metrics.contains("klog_store_scheduled_records{topic=\"q\"} 1\n"));
    });
}

#[test]
fn an_id_replaces_and_cancels_and_tells_when_it_is_too_late() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        let other = store.topic("other", Queue).unwrap();
        assert!(!queue.cancel_send("a", &soon()).unwrap());
        assert!(!set(&queue, "first", after(HOUR_MS), Some("a")));
        assert!(!set(&other, "apart", after(HOUR_MS), Some("a")));
        assert!(set(&queue, "second", When::At(TimestampMs(1)), Some("a")));
        assert_eq!(
            text(&reader(&queue, |_| ()).receive(&soon()).unwrap()),
            "second"
        );
        assert!(!queue.cancel_send("a", &soon()).unwrap());
        assert!(other.cancel_send("a", &soon()).unwrap());
        assert_eq!((scheduled(&queue), scheduled(&other)), (vec![], vec![]));
    });
}

#[test]
fn a_transaction_stores_its_timers_with_the_rest_or_not_at_all() {
    let sim = Sim::new();
    let (owner, client) = (sim.start(), sim.start());
    let store = client.store();
    let queue = store.topic("q", Queue).unwrap();
    let orders = store.topic("orders", Table).unwrap();
    send(&queue, "order");
    let jobs = worker(&queue, &retries(3, 0));
    let job = jobs.receive(NOW).unwrap();
    let place = || {
        store.update(NOW, |tx| {
            assert!(
                !tx.send_later(&queue, Message::unkeyed("x"), after(5), Some("r"), NOW)?
                    || scheduled(&queue).len() == 1
            );
            assert!(tx.send_later(
                &queue,
                Message::unkeyed("remind"),
                after(10),
                Some("r"),
                NOW
            )?);
            tx.send(&orders, "7", "open")?;
            tx.ack(job.token)
        })
    };
    place().unwrap();
    let due = scheduled(&queue)[0].due_ms;
    sim.clock.advance(1);
    fails(place(), ErrorKind::NotHeld, "finished");
    assert_eq!(scheduled(&queue)[0].due_ms, due);

    // The reminder fires between the cancellation and its commit.
    let mut results = Vec::new();
    let paid = store.update(NOW, |tx| {
        results.push(tx.cancel_send(&queue, "r", NOW)?);
        sim.clock.advance(HOUR_MS);
        owner.tick();
        tx.send(&orders, "7", "paid")
    });
    paid.unwrap();
    assert_eq!(results, [true, false]);
    assert_eq!(texts(&drain(&jobs)), "remind");
}

#[test]
fn a_write_whose_owner_died_sets_its_timer_once() {
    for steps in 0..40 {
        let sim = Sim::new();
        let (owner, client) = (sim.start(), sim.start());
        let queue = client.store().topic("q", Queue).unwrap();
        set(&queue, "first", after(10), None);
        owner.die_after(steps);
        set(&queue, "second", after(10), None);
        owner.kill();
        client.set_mishap(Some(SimMishap::BreakBeforeReply));
        assert_eq!(scheduled(&queue).len(), 2, "{steps}");
    }
}

#[test]
fn bad_input_is_refused_at_once() {
    both(|store, _| {
        let queue = declare(store, "q", Queue, |options| {
            options.max_bytes = Setting::Limit(1 << 16);
        })
        .unwrap();
        let table = store.topic("t", Table).unwrap();
        let cron = |expression: &str, zone: &str| When::Cron(expression.into(), zone.into());
        let invalid = |when, id, part| {
            let outcome = queue.send_later(Message::unkeyed("x"), when, id, &soon());
            fails(outcome, ErrorKind::InvalidArgument, part);
        };
        invalid(
            cron("61 * * * *", "UTC"),
            Some("a"),
            "invalid cron expression",
        );
        invalid(cron("* * *", "UTC"), Some("a"), "invalid cron expression");
        invalid(cron("0 0 30 2 *", "UTC"), Some("a"), "no time matches");
        invalid(
            cron("@daily", "Europe/Atlantis"),
            Some("a"),
            "unknown time zone",
        );
        invalid(
            cron("@daily", "Etc/Unknown"),
            Some("a"),
            "unknown time zone",
        );
        invalid(every(0), Some("a"), "interval");
        invalid(every(5), None, "needs an id");
        invalid(When::At(TimestampMs(-1)), None, "1970");
        invalid(after(1), Some(""), "invalid id");
        let refused = |topic: &Topic, record, kind, part| {
            fails(
                topic.send_later(record, after(1), None, &soon()),
                kind,
                part,
            );
        };
        let stamped = with(|record: &mut Message| record.timestamp = Some(1));
        refused(&queue, stamped, ErrorKind::InvalidArgument, "timestamp");
        refused(
            &queue,
            Message::unkeyed(vec![0; 1 << 17]),
            ErrorKind::RecordListTooLarge,
            "never fit",
        );
        refused(
            &table,
            Message::unkeyed("x"),
            ErrorKind::InvalidRecord,
            "no key",
        );
        refused(
            &store.named("none"),
            Message::unkeyed("x"),
            ErrorKind::UnknownTopicOrPartition,
            "none",
        );
        set(&queue, "x", after(HOUR_MS), None);
        fails(
            store.named("__klog_timers").send("q/a", "x"),
            ErrorKind::InvalidTopic,
            "internal",
        );
        assert_eq!(scheduled(&queue).len(), 1);
    });
}

#[test]
fn a_schedule_fires_once_however_many_declare_it_and_once_after_downtime() {
    let sim = Sim::new();
    let start = sim.now().0;
    let run = |value: &str, when: When| {
        let processes = [sim.start(), sim.start()];
        for process in &processes {
            set(
                &process.store().topic("q", Queue).unwrap(),
                value,
                when.clone(),
                Some("s"),
            );
            processes[0].tick();
        }
        let queue = processes[0].store().named("q");
        (
            texts(&read(&queue)),
            scheduled(&queue)[0].due_ms.unwrap() - start,
        )
    };
    assert_eq!(run("a", every(100)), (String::new(), 100));
    sim.clock.advance(99);
    assert_eq!(run("b", every(100)), (String::new(), 100));
    sim.clock.advance(1);
    assert_eq!(run("b", every(100)), ("b".into(), 200));
    sim.clock.advance(950);
    assert_eq!(run("b", every(100)), ("b b".into(), 1100));
    // The simulated clock started at 08:00 UTC.
    let daily = When::Cron("0 10 * * *".into(), "Europe/Berlin".into());
    assert_eq!(run("c", daily.clone()), ("b b".into(), HOUR_MS));
    sim.clock.advance(72 * HOUR_MS);
    assert_eq!(run("c", daily), ("b b c".into(), 73 * HOUR_MS));
}

#[test]
fn an_uneven_cron_step_is_accepted_with_a_warning_in_the_callers_process() {
    let sim = Sim::new();
    let _owner = sim.start();
    let client = sim.start_with(recording());
    let queue = client.store().topic("q", Queue).unwrap();
    let cron = |expression: &str| When::Cron(expression.into(), "Asia/Tokyo".into());
    set(&queue, "x", cron("5/15 * * * *"), Some("s"));
    let [job] = &scheduled(&queue)[..] else {
        panic!("one schedule is pending");
    };
    // The simulated clock starts on the hour.
    assert_eq!(job.due_ms, Some(sim.now().0 + 5 * 60_000));
    assert_eq!(job.schedule.as_deref(), Some("5-59/15 * * * * Asia/Tokyo"));
    assert!(warnings_about("Asia/Tokyo").is_empty());

    set(&queue, "x", cron("*/45 * * * *"), Some("s"));
    let [warning] = &warnings_about("Asia/Tokyo")[..] else {
        panic!("one warning is logged");
    };
    let times = "Fri 2027-01-15 17:45:00, Fri 2027-01-15 18:00:00, Fri 2027-01-15 18:45:00";
    assert!(
        warning.contains("every 45 minutes") && warning.ends_with(times),
        "{warning}"
    );
}

#[test]
fn an_ambiguous_cron_expression_is_refused() {
    let process = Sim::new().start();
    let queue = process.store().topic("q", Queue).unwrap();
    for (ambiguous, clear) in [
        ("*/90 * * * *", "0 * * * *"),
        ("0 6 */2 * MON", "0 6 1-31/2 * MON"),
        ("*/45 6 */2 * MON", "0,45 6 */2 * +MON"),
        ("0 0 18 ? * 6L", "0 0 18 ? * FRIL"),
        ("0 6 * * MON/2", "0 6 * * MON,WED,FRI"),
    ] {
        let send = |expression: &str| {
            let when = When::Cron(expression.into(), "UTC".into());
            queue.send_later(Message::unkeyed("x"), when, Some("s"), &soon())
        };
        assert_eq!(
            send(ambiguous).unwrap_err().kind(),
            ErrorKind::InvalidArgument
        );
        send(clear).unwrap();
    }
}

#[test]
fn each_of_many_doubtful_cron_expressions_gets_its_warning() {
    let process = Sim::new().start_with(recording());
    let queue = process.store().topic("q", Queue).unwrap();
    for minute in 0..30 {
        let when = When::Cron(format!("{minute} */5 * * *"), "Asia/Seoul".into());
        set(&queue, "x", when, Some("s"));
    }
    assert_eq!(warnings_about("Asia/Seoul").len(), 30);
}

#[test]
fn a_small_step_back_repeats_nothing_and_a_large_one_restarts_delays_and_schedules() {
    let sim = Sim::new();
    let start = sim.now().0;
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    let at = |ms| {
        sim.clock.set_error(ms);
        process.tick();
        texts(&read(&queue))
    };
    set(&queue, "s", every(HOUR_MS), Some("s"));
    assert_eq!(at(HOUR_MS), "s");
    assert_eq!((at(0), at(HOUR_MS)), ("s".into(), "s".into()));
    // The clock is wrong by a year for a moment.
    assert_eq!(at(YEAR_MS), "s s");
    set(&queue, "delay", after(HOUR_MS / 2), None);
    set(
        &queue,
        "time",
        When::At(TimestampMs(start + YEAR_MS + 1)),
        None,
    );
    assert_eq!(at(2 * HOUR_MS), "s s");
    assert_eq!(at(2 * HOUR_MS + HOUR_MS / 2), "s s");
    assert_eq!(at(3 * HOUR_MS - 1), "s s delay");
    assert_eq!(at(3 * HOUR_MS), "s s delay s");
}

#[test]
fn a_full_topic_delays_only_its_own_timers() {
    let sim = Sim::new();
    let process = sim.start_with(recording());
    let store = process.store();
    let full = declare(store, "brimming", Queue, |options| {
        options.max_bytes = Setting::Limit(1 << 16);
    })
    .unwrap();
    let jobs = full.subscribe("g").unwrap();
    let free = store.topic("q", Queue).unwrap();
    while full
        .send_all(vec![Message::unkeyed(vec![b'x'; 500])], NOW)
        .is_ok()
    {}
    full.send_later(Message::unkeyed(vec![b'y'; 1000]), after(1), None, NOW)
        .unwrap();
    set(&free, "passes", after(2), None);
    sim.clock.advance(10);
    process.tick();
    assert_eq!(
        (scheduled(&full).len(), texts(&read(&free))),
        (1, "passes".into())
    );
    assert_eq!(warnings_about("topic brimming are overdue").len(), 1);
    store.ack(drain(&jobs).last().unwrap().token, NOW).unwrap();
    process.tick();
    assert_eq!(drain(&jobs).len(), 1);
}

#[test]
fn a_store_that_is_full_of_timers_fires_them_all() {
    for (limit, bytes) in [(1 << 20, 100), (4 << 20, 60_000)] {
        let sim = Sim::new();
        let process = sim.start_with(limited(limit));
        let history = process.store().topic("h", History).unwrap();
        let record = || Message::unkeyed(vec![b'x'; bytes]);
        let mut count = 0;
        while history.send_later(record(), after(1), None, NOW).is_ok() {
            count += 1;
        }
        assert!((count * (bytes + 150)) as u64 > limit / 3, "{count}");
        fails(
            history.send_later(record(), after(1), None, &soon()),
            ErrorKind::LogFull,
            "sends for later stay",
        );
        // Other writes take the space that the timers have left.
        let other = process.store().topic("other", History).unwrap();
        while bytes == 100 && other.send_all(vec![record()], NOW).is_ok() {}
        sim.clock.advance(10);
        process.tick();
        assert_eq!(read(&history).len(), count);
    }
}

#[test]
fn the_largest_send_fires_in_a_store_full_of_timers_and_holds_up_none_in_one_full_of_records() {
    for is_full_of_timers in [true, false] {
        let sim = Sim::new();
        let process = sim.start_with(limited(8 << 20));
        let store = process.store();
        let queue = store.topic("q", Queue).unwrap();
        let history = store.topic("h", History).unwrap();
        let later =
            |bytes, when| queue.send_later(Message::unkeyed(vec![b'x'; bytes]), when, None, NOW);
        fails(
            later(1 << 18, after(1)),
            ErrorKind::MessageTooLarge,
            "send at most 262144",
        );
        later(262_000, after(1)).unwrap();
        later(5, after(2)).unwrap();
        for bytes in [50_000, 500] {
            let fill = || {
                if is_full_of_timers {
                    return later(bytes, after(HOUR_MS)).is_ok();
                }
                let messages = vec![Message::unkeyed(vec![0; bytes])];
                history.send_all(messages, NOW).is_ok()
            };
            while fill() {}
        }
        sim.clock.advance(5000);
        process.tick();
        let sizes: Vec<_> = read(&queue).iter().map(|job| text(job).len()).collect();
        assert!(
            sizes == [262_000, 5] || sizes == [5] && !is_full_of_timers,
            "{sizes:?}"
        );
    }
}

#[test]
fn a_schedule_that_waits_for_space_counts_as_overdue() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let full = declare(store, "q", Queue, |options| {
        options.max_bytes = Setting::Limit(1 << 16);
    })
    .unwrap();
    while full.send_all(vec![Message::new("k", "s")], NOW).is_ok() {}
    set(&full, "s", every(100), Some("s"));
    sim.clock.advance(5100);
    process.tick();
    assert!(
        store
            .metrics(NOW)
            .unwrap()
            .contains("klog_store_overdue_ms{topic=\"q\"} 5000\n")
    );
}

#[test]
fn timers_that_are_due_together_share_syncs() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let topics: Vec<_> = (0..10)
        .map(|n| store.topic(&format!("q{n}"), Queue).unwrap())
        .collect();
    let stored = store.update(NOW, |tx| {
        for n in 0..2000 {
            tx.send_later(
                &topics[n % 10],
                Message::unkeyed(n.to_string()),
                after(5),
                None,
                NOW,
            )?;
        }
        klog::Result::Ok(())
    });
    stored.unwrap();
    for topic in &topics {
        send(topic, "first");
    }
    process.tick();
    sim.clock.advance(10);
    let before = sim.fs.counts().syncs;
    process.tick();
    let syncs = sim.fs.counts().syncs - before;
    assert!(syncs <= 3, "{syncs}");
    let expected: Vec<_> = (0..200).map(|n| (10 * n + 3).to_string()).collect();
    assert_eq!(texts(&read(&topics[3])[1..]), expected.join(" "));
}

#[test]
fn a_short_run_gets_the_sends_that_are_due_at_its_start() {
    let sim = Sim::new();
    set(
        &sim.start().store().topic("q", Queue).unwrap(),
        "due",
        after(5),
        None,
    );
    sim.clock.advance(10);
    let process = sim.start();
    let once = reader(&process.store().named("q"), |options| {
        options.stop_at_end = true;
    });
    assert_eq!(text(&once.receive(NOW).unwrap()), "due");
}

#[test]
fn deleting_a_topic_deletes_its_timers() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        set(&queue, "x", after(HOUR_MS), None);
        set(&queue, "x", every(HOUR_MS), Some("s"));
        store.delete_topic("q", &soon()).unwrap();
        assert_eq!(scheduled(&store.topic("q", Queue).unwrap()), []);
    });
}

#[test]
fn deleting_a_queue_deletes_the_timers_of_its_dead_letters() {
    both(|store, _| {
        for is_first in [true, false] {
            let queue = store.topic("q", Queue).unwrap();
            drop(worker(&queue, &retries(1, 0)));
            let letters = queue.dead_letters("w");
            if is_first {
                set(&letters, "x", every(HOUR_MS), Some("s"));
                store.delete_topic("q", &soon()).unwrap();
            } else {
                assert_eq!(scheduled(&letters), []);
            }
        }
    });
}

#[test]
fn scheduled_sends_are_listed_in_pages_and_made_early_or_discarded() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        for n in (1..=5).rev() {
            let record = Message::new(["even", "odd"][n % 2], n.to_string());
            queue
                .send_later(
                    record,
                    after(n as i64 * HOUR_MS),
                    Some(&format!("n{n}")),
                    &soon(),
                )
                .unwrap();
        }
        set(&queue, "daily", every(24 * HOUR_MS), Some("s"));
        let all = JobFilter::default();
        let first = queue.list_jobs(&all, None, 4, &soon()).unwrap();
        let rest = queue
            .list_jobs(&all, first.next.as_deref(), 4, &soon())
            .unwrap();
        let ids: Vec<_> = first
            .jobs
            .iter()
            .chain(&rest.jobs)
            .map(|job| job.id.as_str())
            .collect();
        assert_eq!(
            (ids.join(" "), &rest.next),
            ("n1 n2 n3 n4 n5 s".into(), &None)
        );
        assert_eq!(rest.jobs[1].schedule.as_deref(), Some("every 1d"));

        let by_id = |id: &str| with(|filter: &mut JobFilter| filter.id = Some(id.into()));
        let even = with(|filter: &mut JobFilter| filter.key = Some(b"even".into()));
        let by_state = with(|filter: &mut JobFilter| filter.state = Some(JobState::Scheduled));
        assert_eq!(queue.retry_jobs(&by_id("n3"), &soon()).unwrap(), 1);
        assert_eq!(queue.retry_jobs(&by_id("s"), &soon()).unwrap(), 1);
        assert_eq!(queue.discard_jobs(&even, &soon()).unwrap(), 2);
        assert_eq!(queue.retry_jobs(&by_state, &soon()).unwrap(), 2);
        assert_eq!(queue.discard_jobs(&by_state, &soon()).unwrap(), 0);
        assert_eq!(texts(&read(&queue)), "3 daily 1 5");
        assert_eq!(scheduled(&queue), rest.jobs[1..]);
    });
}

#[test]
fn a_cancellation_that_races_with_the_firing_tells_the_truth() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        let race = |thread: usize| {
            let ids = (0..60).map(move |n| (n % 4, format!("{thread}-{n}")));
            let too_late = ids.filter(|(delay_ms, id)| {
                set(&queue, id, after(*delay_ms), Some(id));
                !queue.cancel_send(id, &soon()).unwrap()
            });
            too_late.map(|(_, id)| id).collect::<Vec<_>>()
        };
        let mut expected = std::thread::scope(|scope| {
            let threads = [0, 1, 2].map(|thread| scope.spawn(move || race(thread)));
            threads.map(|thread| thread.join().unwrap()).concat()
        });
        let mut fired: Vec<_> = read(&queue)
            .iter()
            .map(|job| text(job).to_owned())
            .collect();
        fired.sort();
        expected.sort();
        assert_eq!((fired, scheduled(&queue)), (expected, vec![]));
    });
}

#[test]
fn a_backup_beside_firings_and_compactions_holds_each_timer_or_its_send() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open_with(root.path().join("d"), &limited(8 << 20), &soon()).unwrap();
    let history = store.topic("h", History).unwrap();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // Large replaced timers keep the cleaner busy.
            for n in (0..20_000).take_while(|_| !is_done.load(SeqCst)) {
                history
                    .send_later(
                        Message::unkeyed(n.to_string()),
                        after(n % 30),
                        None,
                        &soon(),
                    )
                    .unwrap();
                history
                    .send_later(
                        Message::unkeyed(vec![0; 20_000]),
                        after(HOUR_MS),
                        Some("pad"),
                        &soon(),
                    )
                    .unwrap();
            }
        });
        let backups = scope.spawn(|| {
            for round in 0..8 {
                eventually(|| read(&history).len() > 60 * round);
                let copy = root.path().join("copy");
                store
                    .backup(&copy, BackupOptions::default(), &soon())
                    .unwrap();
                let options =
                    with(|options: &mut klog::store::StoreOptions| options.read_only = true);
                let restored = Store::open_with(&copy, &options, &soon())
                    .unwrap()
                    .named("h");
                let pending = scheduled(&restored)
                    .into_iter()
                    .filter(|job| job.id != "pad");
                let sent = read(&restored)
                    .into_iter()
                    .map(|record| record.message.value);
                let values = pending.map(|job| job.value).chain(sent).flatten();
                let mut numbers: Vec<usize> = values
                    .map(|value| String::from_utf8(value).unwrap().parse().unwrap())
                    .collect();
                numbers.sort_unstable();
                assert!(numbers.iter().copied().eq(0..numbers.len()), "{numbers:?}");
            }
        });
        let outcome = backups.join();
        is_done.store(true, SeqCst);
        outcome.unwrap();
    });
}

#[test]
fn after_downtime_all_sends_of_a_topic_keep_the_order_of_their_due_times() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    set(&queue, "c", after(3 * HOUR_MS), None);
    set(&queue, "b", every(2 * HOUR_MS), Some("b"));
    set(&queue, "a", after(HOUR_MS), Some("z"));
    process.kill();
    sim.clock.advance(7 * HOUR_MS / 2);
    let process = sim.start();
    process.tick();
    assert_eq!(texts(&read(&process.store().named("q"))), "a b c");
}

#[test]
fn a_schedule_that_a_transaction_cancels_and_sets_starts_again() {
    let sim = Sim::new();
    let (owner, client) = (sim.start(), sim.start());
    let queue = client.store().topic("q", Queue).unwrap();
    set(&queue, "s", every(HOUR_MS), Some("s"));
    sim.clock.advance(HOUR_MS / 2);
    let restarted = client.store().update(NOW, |tx| {
        tx.cancel_send(&queue, "s", NOW)?;
        tx.send_later(
            &queue,
            Message::unkeyed("s"),
            every(HOUR_MS),
            Some("s"),
            NOW,
        )
    });
    restarted.unwrap();
    for expected in ["", "s"] {
        sim.clock.advance(HOUR_MS / 2);
        owner.tick();
        assert_eq!(texts(&read(&queue)), expected);
    }
}
