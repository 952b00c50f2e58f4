//! Each kind of topic at the store's limit, at its own, and on a full disk.

use klog::TopicKind::{self, History, Queue, Ring, Table};
use klog::store::{Message, Setting, StoreOptions, Topic};
use klog::unstable::admin;
use klog::{ErrorKind, Store};

use crate::setup::*;
use crate::support::random::Random;

const LIMIT: u64 = 2 << 20;
const RECORD_BYTES: usize = 20_000;

pub(crate) fn numbered(number: usize) -> Vec<Message> {
    vec![Message::new(
        number.to_string(),
        format!("{number}{}", " ".repeat(RECORD_BYTES)),
    )]
}

/// Sends until the topic is full, and returns how many records it took.
pub(crate) fn fill(topic: &Topic) -> usize {
    let is_full = |e: klog::Error| {
        matches!(e.kind(), ErrorKind::LogFull | ErrorKind::NoSpace) || panic!("{e}")
    };
    (0..10_000)
        .position(|number| topic.send_all(numbered(number), NOW).is_err_and(is_full))
        .unwrap()
}

/// Runs a test under the store's limit and under the topic's own.
fn at_each_limit(kind: TopicKind, test: impl Fn(&Store, &Topic)) {
    for (options, own) in [
        (limited(LIMIT), Setting::Keep),
        (StoreOptions::default(), Setting::Limit(LIMIT)),
    ] {
        both_with(&options, |store, _| {
            test(
                store,
                &declare(store, "q", kind, |options| {
                    (options.partitions, options.max_bytes) = (Some(3), own);
                })
                .unwrap(),
            );
            assert!(store.status(NOW).unwrap().bytes <= LIMIT);
        });
    }
}

/// Only one job fits, so each send is refused at about the time at which the last job is finished.
#[test]
fn a_send_that_meets_the_last_acknowledgement_is_not_hopeless() {
    const JOBS: usize = 100;
    both_with(&limited(LIMIT), |store, _| {
        let topic = declare(store, "q", Queue, |_| {}).unwrap();
        let group = topic.subscribe("g").unwrap();
        let job = || vec![Message::new("k", vec![0; 700_000])];
        std::thread::scope(|threads| {
            threads.spawn(|| (0..JOBS).for_each(|_| drop(topic.send_all(job(), &soon()).unwrap())));
            let mut random = Random::new(1);
            for _ in 0..JOBS {
                let token = group.receive(&soon()).unwrap().token;
                std::thread::sleep(std::time::Duration::from_micros(random.below(2000) as u64));
                store.ack(token, NOW).unwrap();
            }
        });
    });
}

#[test]
fn a_full_queue_waits_for_its_slowest_group() {
    at_each_limit(Queue, |store, topic| {
        let count = fill(topic);
        assert!(count * RECORD_BYTES > LIMIT as usize / 2, "{count}");
        fails(
            topic.send_all(numbered(count), NOW),
            ErrorKind::LogFull,
            "without a group",
        );
        let (fast, _slow) = (
            topic.subscribe("fast").unwrap(),
            topic.subscribe("slow").unwrap(),
        );
        for record in drain(&fast) {
            store.ack(record.token, NOW).unwrap();
        }
        fails(
            topic.send_all(numbered(count), NOW),
            ErrorKind::LogFull,
            "group slow",
        );
        std::thread::scope(|threads| {
            threads.spawn(|| {
                (0..200)
                    .for_each(|number| drop(topic.send_all(numbered(number), &soon()).unwrap()));
            });
            topic.delete_group("slow", NOW).unwrap();
            for _ in 0..200 {
                store
                    .ack(fast.receive(&soon()).unwrap().token, NOW)
                    .unwrap();
            }
        });
    });
}

#[test]
fn a_full_history_refuses_at_once_and_loses_nothing() {
    at_each_limit(History, |store, topic| {
        let (member, count) = (topic.subscribe("g").unwrap(), fill(topic));
        for record in drain(&member) {
            store.ack(record.token, NOW).unwrap();
        }
        fails(
            topic.send("k", vec![0; 3 * RECORD_BYTES]),
            ErrorKind::LogFull,
            "a history keeps all records",
        );
        assert_eq!(read(topic).len(), count);
    });
}

#[test]
fn a_full_ring_drops_its_oldest_records_and_counts_them() {
    at_each_limit(Ring, |_, topic| {
        let member = topic.subscribe("g").unwrap();
        for number in 0..250 {
            topic.send_all(numbered(number), NOW).unwrap();
        }
        let kept = drain(&member);
        assert_eq!(
            kept.iter().map(|record| 1 + record.missed).sum::<u64>(),
            250
        );
        assert!(
            (220..250).all(|number| kept.iter().any(|record| text(record) == number.to_string()))
        );
    });
}

#[test]
fn a_send_that_its_topic_refuses_deletes_nothing_of_a_ring() {
    let process = Sim::new().start_with(limited(LIMIT));
    let queue = declare(process.store(), "q", Queue, |options| {
        options.max_bytes = Setting::Limit(LIMIT / 8);
    })
    .unwrap();
    fill(&queue);
    let ring = process.store().topic("r", Ring).unwrap();
    for number in 0..250 {
        ring.send_all(numbered(number), NOW).unwrap();
        let kept = topic_status(process.store(), "r").records;
        fails(
            queue.send_all(numbered(0), NOW),
            ErrorKind::LogFull,
            "topic q",
        );
        assert_eq!(topic_status(process.store(), "r").records, kept);
    }
}

/// Lets two other topics displace a ring from a store.
fn displace_a_ring(seed: u64) {
    let mut random = Random::new(seed);
    let process = Sim::new().start_with(limited(LIMIT));
    let store = process.store();
    let partitions = *random.pick(&[1, 2, 5]);
    let ring = declare(store, "r", Ring, |options| {
        options.max_bytes = *random.pick(&[Setting::Keep, Setting::Limit(LIMIT / 8)]);
    })
    .unwrap();
    let [queue, other] =
        [("q", Queue), ("h", *random.pick(&[History, Table]))].map(|(name, kind)| {
            declare(store, name, kind, |options| {
                options.partitions = Some(partitions);
            })
            .unwrap()
        });
    // The handlers' share follows the size of the queue.
    let queue_odds = *random.pick(&[2, 30, 1000]);
    let size_max = *random.pick(&[3_000, 12_000, 40_000]);
    let (mut refusals, mut step) = (0, 0);
    while refusals < 40 {
        step += 1;
        let topic = match random.below(3) {
            0 => &ring,
            _ if random.once_in(queue_odds) => &queue,
            _ => &other,
        };
        let messages = (0..*random.pick(&[1, 1, 5]))
            .map(|at| Message::new(format!("{step}-{at}"), vec![0; random.below(size_max)]));
        let (messages, before) = (messages.collect(), topic_status(store, "r").records);
        if let Err(e) = topic.send_all(messages, NOW) {
            assert_eq!(e.kind(), ErrorKind::LogFull, "seed {seed}: {e}");
            assert_eq!(
                topic_status(store, "r").records,
                before,
                "seed {seed}, step {step}: {e}"
            );
            refusals += 1;
        }
    }
}

#[test]
fn no_refused_send_deletes_a_record_of_a_ring() {
    (0..300).for_each(displace_a_ring);
}

#[test]
fn a_ring_gives_way_to_a_send_of_many_rows() {
    let process = Sim::new().start_with(limited(LIMIT));
    let store = process.store();
    store
        .topic("q", Queue)
        .unwrap()
        .send("k", "pending")
        .unwrap();
    let (ring, table) = (
        store.topic("r", Ring).unwrap(),
        store.topic("t", Table).unwrap(),
    );
    for round in 0..3 {
        for number in 0..100 {
            ring.send_all(numbered(number), NOW).unwrap();
        }
        let rows = (0..200).map(|at| Message::new(format!("{round}-{at}"), vec![0; 600]));
        table.send_all(rows.collect(), NOW).unwrap();
    }
}

#[test]
fn a_refused_transaction_deletes_nothing_of_a_ring_at_its_own_limit() {
    let process = Sim::new().start_with(limited(LIMIT));
    let store = process.store();
    let ring = declare(store, "r", Ring, |options| {
        options.max_bytes = Setting::Limit(LIMIT / 16);
    })
    .unwrap();
    let history = store.topic("h", History).unwrap();
    for number in 0..50 {
        history.send_all(numbered(number), NOW).unwrap();
    }
    for number in 0..20 {
        ring.send_all(numbered(number), NOW).unwrap();
        let kept = topic_status(store, "r").records;
        let both = store.update(NOW, |tx| {
            tx.send_all(&ring, numbered(0))?;
            tx.send(&history, "k", vec![0; 400_000])
        });
        fails(both, ErrorKind::LogFull, "topic h");
        assert_eq!(topic_status(store, "r").records, kept);
    }
}

#[test]
fn a_table_takes_updates_for_ever_and_deletes_when_it_is_full() {
    at_each_limit(Table, |_, topic| {
        for number in 0..200 {
            topic.send_all(numbered(number % 5), NOW).unwrap();
        }
        let count = fill(topic);
        topic
            .send_all(
                (1..count)
                    .map(|number| Message::tombstone(number.to_string()))
                    .collect(),
                NOW,
            )
            .unwrap();
        topic.send_all(numbered(count), NOW).unwrap();
        assert!(topic.get("0", NOW).unwrap().is_some() && topic.get("1", NOW).unwrap().is_none());
    });
}

#[test]
fn a_ring_with_a_lower_limit_keeps_its_newest_records() {
    let process = Sim::new().start_with(limited(100 << 20));
    let ring = process.store().topic("r", Ring).unwrap();
    for number in 0..100 {
        ring.send_all(numbered(number), NOW).unwrap();
    }
    send(
        &declare(process.store(), "r", Ring, |options| {
            options.max_bytes = Setting::Limit(1_000_000);
        })
        .unwrap(),
        "a",
    );
    assert!((40..=50).contains(&read(&ring).len()));
}

#[test]
fn a_queue_frees_consumed_records_without_a_limit_and_no_others() {
    let sim = Sim::new();
    let process = sim.start();
    let (store, topic) = (process.store(), process.store().topic("q", Queue).unwrap());
    topic
        .send_all((0..60).flat_map(numbered).collect(), NOW)
        .unwrap();
    let left = || {
        sim.clock.advance(YEAR_MS);
        process.tick();
        topic_status(store, "q").records
    };
    assert_eq!(left(), 60);
    declare(store, "q", Queue, |options| {
        options.groups = vec!["later".into()];
    })
    .unwrap();
    for (group, expected) in [("first", 60), ("later", 0)] {
        let member = topic.subscribe(group).unwrap();
        store.ack(drain(&member)[59].token, NOW).unwrap();
        assert_eq!(left(), expected);
    }
}

#[test]
fn the_limit_changes_while_the_store_is_in_use() {
    both_with(&limited(LIMIT), |store, dir| {
        let topic = store.topic("q", Queue).unwrap();
        store.topic("r", Ring).unwrap();
        let (jobs, count) = (worker(&topic, &retries(1, 0)), fill(&topic));
        let job = jobs.receive(NOW).unwrap();
        fails(
            admin::set_limit(store, Some(1000)),
            ErrorKind::InvalidConfig,
            "too small",
        );
        fails(
            admin::set_limit(store, None),
            ErrorKind::InvalidConfig,
            "the ring r",
        );
        std::thread::scope(|threads| {
            threads.spawn(|| {
                topic
                    .send_all((900..909).flat_map(numbered).collect(), &soon())
                    .unwrap()
            });
            Store::open_with(dir, &limited(2 * LIMIT), &soon()).unwrap();
        });
        store.ack(job.token, NOW).unwrap();
        assert_eq!(
            (store.status(NOW).unwrap().max_bytes, drain(&jobs).len()),
            (Some(2 * LIMIT), count + 8)
        );
    });
}

#[test]
fn a_queue_that_has_filled_the_disk_can_be_drained() {
    for bytes in [900_000, 4_000_000] {
        let sim = Sim::new();
        sim.fs.set_volume(klog::unstable::io::Volume {
            bytes,
            block_bytes: 4096,
        });
        sim.fs.set_capacity(bytes);
        let count = fill(&sim.start().store().topic("q", Queue).unwrap());
        let process = sim.start();
        let topic = process.store().topic("q", Queue).unwrap();
        let jobs = worker(&topic, &retries(1, 0));
        for _ in 0..count {
            process
                .store()
                .ack(jobs.receive(NOW).unwrap().token, NOW)
                .unwrap();
        }
        assert!(fill(&topic) > count / 2);
    }
}

#[test]
fn a_producer_that_outruns_its_consumers_does_not_lock_out_their_results() {
    for (kind, is_atomic, is_parallel, lowered) in [
        (Table, false, true, 8),
        (Queue, false, false, 8),
        (History, true, true, 8),
        (Table, true, true, 7),
        (Table, true, true, 6),
    ] {
        let process = Sim::new().start_with(limited(8 << 20));
        let (store, queue) = (process.store(), process.store().topic("q", Queue).unwrap());
        let out = store.topic("out", kind).unwrap();
        let produce = || {
            (0..1000)
                .take_while(|_| {
                    queue
                        .send_all(vec![Message::unkeyed([0; 200]); 100], NOW)
                        .is_ok()
                })
                .count()
        };
        produce();
        admin::set_limit(store, Some(lowered << 20)).unwrap();
        let (input, mut produced) = (
            if is_parallel {
                worker(&queue, &retries(1, 0))
            } else {
                queue.subscribe("g").unwrap()
            },
            0,
        );
        let next_stage = out.subscribe("g").unwrap();
        for number in 0..6000 {
            let (job, result) = (input.receive(NOW).unwrap(), || {
                vec![Message::new("k", [0; 20])]
            });
            let stored = if is_atomic {
                store.update(NOW, |tx| tx.send_all(&out, result()).and(tx.ack(job.token)))
            } else {
                out.send_all(result(), NOW)
                    .and_then(|_| store.ack(job.token, NOW))
            };
            stored
                .unwrap_or_else(|e| panic!("job {number} with a {kind} under {lowered} MiB: {e}"));
            if number % 200 == 199 {
                store
                    .ack(drain(&next_stage).last().unwrap().token, NOW)
                    .unwrap();
                produced += produce();
            }
        }
        assert!(produced > 0 || lowered < 8, "{kind}");
    }
}

#[test]
fn a_job_that_deletes_an_absent_key_finishes_in_a_store_beyond_its_limit() {
    let sim = Sim::new();
    let first = sim.start();
    let table = first.store().topic("t", Table).unwrap();
    let queue = first.store().topic("q", Queue).unwrap();
    let records = |count| {
        (0..count)
            .map(|key: usize| Message::new(key.to_string(), [1; 1000]))
            .collect()
    };
    table.send_all(records(10_000), NOW).unwrap();
    queue.send_all(records(20), NOW).unwrap();
    // These would use up a renewed reserve.
    let absent = (0..300).map(|key| Message::tombstone(format!("{key:1000}")));
    table.send_all(absent.collect(), NOW).unwrap();
    worker(&queue, &retries(3, 0)).close();
    first.store().close().unwrap();
    sim.start_with(limited(8 << 20)).store().close().unwrap();

    let process = sim.start_with(limited(8 << 20));
    let (store, table) = (process.store(), process.store().named("t"));
    let jobs = worker(&store.named("q"), &retries(3, 0));
    for _ in 0..20 {
        let job = jobs.receive(NOW).unwrap();
        let finished = store.update(NOW, |tx| {
            tx.send_all(&table, vec![Message::tombstone("absent")])?;
            tx.ack(job.token)
        });
        finished.unwrap();
    }
    assert_eq!(topic_status(store, "q").groups[0].lag, 0);
}
