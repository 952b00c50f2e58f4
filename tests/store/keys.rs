//! Scans, counts and the reads of one key, as a caller sees them. `key_index.rs` has the files behind them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Delivery, KeyRange, Message, Position, Setting, Topic};
use klog::unstable::admin;
use klog::{BatchBuilder, ErrorKind, Offset, Store, TimestampMs};

use crate::setup::*;
use crate::support::random::Random;

pub(crate) fn keys_of(records: &[Delivery]) -> Vec<Vec<u8>> {
    records.iter().map(|one| one.key.clone().unwrap()).collect()
}

pub(crate) fn all(topic: &Topic) -> Vec<Delivery> {
    topic.scan(&KeyRange::default(), usize::MAX, NOW).unwrap()
}

pub(crate) fn count(topic: &Topic) -> u64 {
    topic.count_keys(&KeyRange::default(), NOW).unwrap()
}

pub(crate) fn events(topic: &Topic, key: impl Into<Vec<u8>>) -> Vec<Delivery> {
    topic.read_key(key, Offset::ZERO, usize::MAX, NOW).unwrap()
}

fn partitioned(store: &Store, name: &str, kind: klog::TopicKind) -> Topic {
    declare(store, name, kind, |options| options.partitions = Some(3)).unwrap()
}

#[test]
fn a_scan_returns_a_range_in_key_order_across_partitions_and_pages() {
    both(|store, _| {
        let table = partitioned(store, "t", Table);
        let mut random = Random::new(1);
        let key = |random: &mut Random| -> Vec<u8> {
            let len = random.below(5);
            (0..len)
                .map(|_| *random.pick(&[0, 1, b'a', 0xff]))
                .collect()
        };
        let mut map = BTreeMap::new();
        let mut changes = Vec::new();
        for number in 0..1500 {
            let key = key(&mut random);
            if random.once_in(4) {
                map.remove(&key);
                changes.push(Message::tombstone(key));
            } else {
                // The table then needs several pages.
                let value = format!("{number:9000}").into_bytes();
                map.insert(key.clone(), value.clone());
                changes.push(Message::new(key, value));
            }
        }
        table.send_all(changes, NOW).unwrap();
        let listed = all(&table).into_iter();
        let listed = listed.map(|one| (one.message.key.unwrap(), one.message.value.unwrap()));
        assert!(listed.eq(map.clone()));
        for _ in 0..100 {
            let bound = |random: &mut Random| random.once_in(2).then(|| key(random));
            let mut range = KeyRange::prefix(bound(&mut random).unwrap_or_default());
            range.start = bound(&mut random);
            range.end = bound(&mut random);
            range.after = bound(&mut random);
            let is_in = |key: &&Vec<u8>| {
                key.starts_with(&range.prefix)
                    && range.start.as_ref().is_none_or(|start| *key >= start)
                    && range.end.as_ref().is_none_or(|end| *key < end)
                    && range.after.as_ref().is_none_or(|after| *key > after)
            };
            let expected: Vec<_> = map.keys().filter(is_in).cloned().collect();
            assert_eq!(
                table.count_keys(&range, NOW).unwrap(),
                expected.len() as u64
            );
            for page in expected.chunks(7).chain([&[][..]]) {
                assert_eq!(
                    keys_of(&table.scan(&range, 7, NOW).unwrap()),
                    page,
                    "{range:?}"
                );
                range.after = page.last().cloned();
            }
        }
    });
}

#[test]
fn a_scan_returns_each_lasting_key_once_beside_writes_and_compactions() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    let table = declare(&store, "t", Table, |options| {
        options.partitions = Some(2);
        options.max_bytes = Setting::Limit(6 << 20);
    })
    .unwrap();
    let record = |number: usize| Message::new(format!("{number:05}"), vec![0; 500]);
    let lasting: Vec<_> = (0..4000).step_by(2).map(record).collect();
    table.send_all(lasting.clone(), NOW).unwrap();
    let expected: Vec<_> = lasting.into_iter().map(|one| one.key.unwrap()).collect();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut random = Random::new(2);
            let mut change = || match random.below(4000) {
                odd if odd % 2 == 1 && random.once_in(2) => Message::tombstone(format!("{odd:05}")),
                number => record(number),
            };
            // Four times the limit, so the table is compacted again and again.
            let sent = (0..250).try_for_each(|_| {
                let changes = (0..250).map(|_| change()).collect();
                table.send_all(changes, &soon()).map(drop)
            });
            is_done.store(true, SeqCst);
            sent.unwrap();
        });
        while !is_done.load(SeqCst) {
            let mut range = KeyRange::default();
            let mut keys = Vec::new();
            while let page @ [.., last] = &keys_of(&table.scan(&range, 300, NOW).unwrap())[..] {
                range.after = Some(last.clone());
                keys.extend_from_slice(page);
            }
            assert!(keys.is_sorted_by(|a, b| a < b));
            keys.retain(|key| key[4] % 2 == 0);
            assert_eq!(keys, expected);
            assert!((2000..=4000).contains(&count(&table)));
        }
        writer.join().unwrap();
    });
}

#[test]
fn lookups_pass_a_send_that_waits_for_its_sync_and_ignore_it() {
    let sim = Sim::new();
    let process = sim.start();
    for (name, kind) in [("t", Table), ("h", History)] {
        let topic = process.store().topic(name, kind).unwrap();
        send(&topic, "a1 b1");
        let changes = vec![
            Message::new("a", "a2"),
            Message::tombstone("b"),
            Message::new("c", "c1"),
        ];
        let sender = || topic.send_all(changes, NOW).unwrap();
        sim.gate.hold([sender], || {
            assert!(sim.gate.is_holding());
            assert_eq!(texts(&all(&topic)), "a1 b1");
            assert_eq!(count(&topic), 2);
            assert_eq!(topic.end_offsets(NOW).unwrap()[0].offset, Offset(2));
            assert!(kind == Table || texts(&events(&topic, "a")) == "a1");
        });
        assert_eq!(texts(&all(&topic)), "a2 c1");
    }
}

#[test]
fn the_records_of_a_key_come_in_order_from_an_offset() {
    both(|store, _| {
        let history = partitioned(store, "h", History);
        // The key fills several sections of a run, and continues in the tail.
        let key_of = |number: usize| {
            if number.is_multiple_of(8) {
                "other"
            } else {
                "hot"
            }
        };
        let records = (0..70_000).map(|number| Message::new(key_of(number), number.to_string()));
        history.send_all(records.collect(), NOW).unwrap();
        assert_eq!(events(&history, "other").len(), 8750);
        history
            .send_all(vec![Message::tombstone("hot")], NOW)
            .unwrap();
        let hot = events(&history, "hot");
        let expected = (0..70_000).filter(|number| key_of(*number) == "hot");
        let expected = expected.map(|number| Some(number.to_string().into_bytes()));
        assert!(
            hot.iter()
                .map(|one| one.value.clone())
                .eq(expected.chain([None]))
        );
        for at in [0, 1, 16_383, 16_384, 40_000, hot.len() - 2] {
            let read = history.read_key("hot", hot[at].offset, 3, NOW).unwrap();
            assert_eq!(read, hot[at..hot.len().min(at + 3)]);
        }
        assert_eq!(
            history.read_key("hot", Offset(1 << 40), 3, NOW).unwrap(),
            []
        );
        assert_eq!(events(&history, "ho"), []);
        assert_eq!(keys_of(&all(&history)), [b"other"]);
    });
}

#[test]
fn a_read_of_a_key_is_a_condition_of_its_transaction() {
    both(|store, _| {
        let history = partitioned(store, "h", History);
        let null = || Message::tombstone("k");
        let rivals = [
            null(),
            null(),
            Message::new("k", "v"),
            Message::new("k", "v"),
        ];
        for (round, rival) in rivals.into_iter().enumerate() {
            let mut meanwhile = vec![Message::new("other", "v"), rival];
            let mut seen = Vec::new();
            let update = store.update(&soon(), |tx| {
                seen.push(tx.read_key(&history, "k", Offset::ZERO, 99, NOW)?.len());
                // A first page alone is a condition too.
                tx.read_key(&history, "k", Offset::ZERO, 1, NOW)?;
                history.send_all(meanwhile.pop().into_iter().collect(), NOW)?;
                tx.send(&history, "result", "v")
            });
            update.unwrap();
            assert_eq!(seen, [round, round + 1]);
        }
        assert_eq!(events(&history, "result").len(), 4);
    });
}

#[test]
fn expired_records_are_not_listed_counted_or_read() {
    let sim = Sim::new();
    let process = sim.start();
    let history = declare(process.store(), "h", History, |options| {
        options.max_age_ms = Setting::Limit(10_000);
    })
    .unwrap();
    send(&history, "a1 b1");
    sim.clock.advance(6000);
    send(&history, "a2");
    sim.clock.advance(6000);
    assert_eq!(texts(&all(&history)), "a2");
    assert_eq!(count(&history), 1);
    assert_eq!(
        texts(&history.read_key("a", Offset::ZERO, 1, NOW).unwrap()),
        "a2"
    );
}

#[test]
fn a_key_outside_its_partition_is_found() {
    let sim = Sim::new();
    let process = sim.start();
    let history = partitioned(process.store(), "h", History);
    let home = klog::partition_for_key(b"k", 3).unwrap();
    let append = |partition: i32, time: i64, value: &str| {
        let mut builder = BatchBuilder::new();
        let value = Some(value.as_bytes());
        builder
            .push(TimestampMs(time), Some(b"k"), value, [].into_iter())
            .unwrap();
        let batch = builder
            .finish(&klog::unstable::format::builder::BatchOptions::default())
            .unwrap();
        admin::append(&history, partition, batch.to_vec(), false).unwrap();
    };
    append((home + 1) % 3, 5, "first");
    append((home + 1) % 3, 9, "latest");
    assert_eq!(texts(&events(&history, "k")), "first latest");
    append(home, 7, "older");
    assert_eq!(text(&history.get("k", NOW).unwrap().unwrap()), "latest");
    assert_eq!(texts(&all(&history)), "latest");
    let reversed = history.scan_reverse(&KeyRange::default(), 9, NOW);
    assert_eq!(texts(&reversed.unwrap()), "latest");
    let read = history.read_key("k", Offset::ZERO, 9, NOW);
    fails(read, ErrorKind::InvalidArgument, "no common order");
}

#[test]
fn bad_lookups_say_what_to_do() {
    both(|store, _| {
        let invalid = ErrorKind::InvalidArgument;
        let every = &KeyRange::default();
        let queue = store.topic("q", Queue).unwrap();
        fails(
            queue.scan(every, 1, NOW),
            invalid,
            "q is a queue, and only a table",
        );
        fails(queue.count_keys(every, NOW), invalid, "q is a queue");
        let table = store.topic("t", Table).unwrap();
        fails(table.scan(every, 0, NOW), invalid, "at least 1");
        fails(
            table.read_key("k", Offset::ZERO, 1, NOW),
            invalid,
            "use a history",
        );
        let history = store.topic("h", History).unwrap();
        fails(history.read_key("k", Offset(-1), 1, NOW), invalid, "use 0");
        let missing = store.named("missing").end_offsets(NOW);
        fails(missing, ErrorKind::UnknownTopicOrPartition, "declare it");
    });
}

#[test]
fn a_transaction_returns_its_positions_and_a_topic_its_ends() {
    both(|store, _| {
        let history = partitioned(store, "h", History);
        let queue = store.topic("q", Queue).unwrap();
        let sends = [
            (&history, "a"),
            (&queue, "b"),
            (&history, "c"),
            (&queue, "d"),
            (&history, "a"),
        ];
        let mut runs = 0;
        let stored = store.update_with_positions(&soon(), |tx| {
            tx.get(&history, "a", NOW)?;
            runs += 1;
            if runs == 1 {
                history.send("a", "rival")?;
            }
            let mut numbered = sends.iter().enumerate();
            numbered.try_for_each(|(number, (topic, key))| tx.send(topic, *key, number.to_string()))
        });
        let positions = stored.unwrap();
        assert_eq!((runs, positions.len()), (2, 5));
        let position_of = |one: &Delivery| Position {
            partition: one.partition,
            offset: one.offset,
        };
        for (number, (topic, _)) in sends.iter().enumerate() {
            let records = read(topic);
            let own = records.iter().find(|one| text(one) == number.to_string());
            assert_eq!(own.map(position_of), Some(positions[number]));
        }
        let records = read(&history);
        let ends = (0..3).map(|partition| Position {
            partition,
            offset: Offset(
                records
                    .iter()
                    .filter(|one| one.partition == partition)
                    .count() as i64,
            ),
        });
        assert_eq!(history.end_offsets(NOW).unwrap(), ends.collect::<Vec<_>>());
    });
}

#[test]
fn a_batch_is_acknowledged_on_all_its_partitions() {
    both(|store, _| {
        let queue = partitioned(store, "q", Queue);
        let subscriptions = [
            queue.subscribe("g").unwrap(),
            worker(&queue, &retries(3, 0)),
        ];
        let records = (0..40).map(|number| Message::new(number.to_string(), "v"));
        queue.send_all(records.collect(), NOW).unwrap();
        for subscription in &subscriptions {
            let batch = drain(subscription);
            assert_eq!(batch.len(), 40);
            store
                .ack_many(batch.iter().rev().map(|one| one.token), NOW)
                .unwrap();
        }
        let groups = topic_status(store, "q").groups;
        assert_eq!(
            groups.iter().map(|group| group.lag).collect::<Vec<_>>(),
            [0, 0]
        );
    });
}

#[test]
fn a_read_only_store_looks_keys_up_in_a_recreated_table() {
    let sim = Sim::new();
    let owner = sim.start();
    owner
        .store()
        .topic("t", Table)
        .unwrap()
        .send("k", "old")
        .unwrap();
    let viewer = sim.start_with(with(|options: &mut klog::store::StoreOptions| {
        options.read_only = true;
    }));
    let table = viewer.store().named("t");
    assert_eq!(text(&table.get("k", NOW).unwrap().unwrap()), "old");
    owner.store().delete_topic("t", NOW).unwrap();
    partitioned(owner.store(), "t", Table)
        .send("k", "new")
        .unwrap();
    assert_eq!(text(&table.get("k", NOW).unwrap().unwrap()), "new");
}
