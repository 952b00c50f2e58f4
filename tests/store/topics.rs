//! Declaring, sending, getting and deleting, and what other users of the directory may do to a topic.

use std::path::Path;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{Message, Setting, StoreOptions, TopicOptions};
use klog::unstable::admin;
use klog::unstable::io::OpenMode;
use klog::{
    Access, ConfigSet, CreateOptions, ErrorKind, FileSystem, Offset, Pass, Store, TopicPartition,
    WriteDurability,
};

use crate::setup::*;

#[test]
fn a_send_keeps_its_fields_and_partitions_keys_as_kafka_does() {
    both(|store, _| {
        let topic = declare(store, "h", History, |options| options.partitions = Some(4)).unwrap();
        let mut records: Vec<_> = (0..40)
            .map(|n| Message::new(format!("k{n}"), vec![n; 60_000]))
            .chain([Message::unkeyed(""), Message::tombstone("")])
            .collect();
        for (time, record) in (1000..).zip(&mut records) {
            (record.timestamp, record.headers) = (
                Some(time),
                vec![(b"a".into(), None), (b"b".into(), Some(vec![]))],
            );
        }
        let (positions, found) = (topic.send_all(records.clone(), NOW).unwrap(), read(&topic));
        assert_eq!(found.len(), records.len());
        for (record, at) in records.iter().zip(positions) {
            assert!(
                record
                    .key
                    .as_ref()
                    .is_none_or(|key| klog::partition_for_key(key, 4).unwrap() == at.partition)
            );
            assert!(found.iter().any(|one| (one.partition, one.offset)
                == (at.partition, at.offset)
                && one.message == *record));
        }
        assert_eq!(topic.get("k7", NOW).unwrap().unwrap().message, records[7]);
        assert_eq!(topic.send_all(vec![], NOW).unwrap(), []);
    });
}

#[test]
fn bad_input_changes_nothing() {
    both(|store, _| {
        let table = declare(store, "t", Table, |options| options.partitions = Some(2)).unwrap();
        let (queue, before) = (store.topic("q", Queue).unwrap(), store.status(NOW).unwrap());
        let with_good = |bad| {
            table.send_all(
                vec![Message::new("a", "1"), Message::new("d", "1"), bad],
                NOW,
            )
        };
        fails(
            with_good(Message::unkeyed("x")),
            ErrorKind::InvalidRecord,
            "record 2 has no key",
        );
        fails(
            with_good(Message::new("b", vec![0; 2 << 20])),
            ErrorKind::MessageTooLarge,
            "max.message.bytes",
        );
        fails(
            with_good(Message::new("b", vec![0; 33 << 20])),
            ErrorKind::RecordListTooLarge,
            "fewer records",
        );
        fails(
            with_good(with(|late: &mut Message| {
                (late.key, late.timestamp) = (Some(vec![]), Some(i64::MAX / 2));
            })),
            ErrorKind::InvalidTimestamp,
            "4611686018427387903 is outside the allowed range",
        );
        fails(
            queue.get("a", NOW),
            ErrorKind::InvalidArgument,
            "is a queue",
        );
        fails(
            queue.subscribe("a b"),
            ErrorKind::InvalidArgument,
            "group name",
        );
        fails(
            queue.delete_group("typo", NOW),
            ErrorKind::InvalidArgument,
            "no group typo",
        );
        fails(store.topic("a/b", Queue), ErrorKind::InvalidTopic, "");
        fails(
            store.declare("new", None, &TopicOptions::default(), NOW),
            ErrorKind::UnknownTopicOrPartition,
            "declare",
        );
        for (outcome, part) in [
            (store.topic("t", Queue), "it is a table"),
            (
                declare(store, "t", Table, |options| options.partitions = Some(3)),
                "it has 2 partitions",
            ),
            (
                declare(store, "new", Table, |options| options.partitions = Some(0)),
                "1 to 1024",
            ),
            (
                declare(store, "new", Queue, |options| {
                    options.max_bytes = Setting::Limit(5);
                }),
                "at least",
            ),
            (
                declare(store, "new", Queue, |options| {
                    options.config = vec![("cleanup.policy".into(), "compact".into())];
                }),
                "cleanup.policy",
            ),
            (
                declare(store, "new", Queue, |options| {
                    options.config = vec![("compression.type".into(), "zip".into())];
                }),
                "zip",
            ),
            (store.topic("new", Ring), "needs a size limit"),
            (store.topic("__consumer_offsets", Queue), "Kafka's"),
        ] {
            fails(outcome, ErrorKind::InvalidConfig, part);
        }
        assert_eq!(store.status(NOW).unwrap(), before);
    });
}

#[test]
fn a_declaration_changes_only_what_it_states() {
    both(|store, _| {
        let topic = declare(store, "q", Queue, |options| {
            (options.partitions, options.max_bytes, options.groups) =
                (Some(2), Setting::Limit(1 << 20), vec!["a".into()]);
        })
        .unwrap();
        admin::configure(&topic, vec![("retention.ms".into(), Some("5000".into()))]).unwrap();
        fails(
            admin::configure(
                &topic,
                vec![("cleanup.policy".into(), Some("compact".into()))],
            ),
            ErrorKind::InvalidConfig,
            "is a queue",
        );
        declare(store, "q", Queue, |options| {
            options.groups = vec!["b".into()];
        })
        .unwrap();
        let status = topic_status(store, "q");
        assert_eq!(
            (
                status.partitions,
                status.max_bytes,
                status.max_age_ms,
                status.groups.len()
            ),
            (2, Some(1 << 20), Some(5000), 2)
        );
        declare(store, "q", Queue, |options| {
            options.max_age_ms = Setting::Unlimited;
        })
        .unwrap();
        assert_eq!(topic_status(store, "q").max_age_ms, None);
    });
}

#[test]
fn a_deleted_topic_ends_its_subscriptions_and_leaves_nothing_to_its_successor() {
    both(|store, _| {
        let topic = declare(store, "q", Queue, |options| options.partitions = Some(2)).unwrap();
        let jobs = worker(&topic, &retries(1, 0));
        send(&topic, "a");
        let job = jobs.receive(NOW).unwrap();
        std::thread::scope(|threads| {
            threads.spawn(|| {
                fails(
                    jobs.receive(&soon()),
                    ErrorKind::UnknownTopicOrPartition,
                    "",
                );
            });
            store.delete_topic("q", NOW).unwrap();
        });
        assert_eq!(store.status(NOW).unwrap().topics, []);
        send(
            &declare(store, "q", History, |options| options.partitions = Some(2)).unwrap(),
            "a2",
        );
        fails(
            store.ack(job.token, NOW),
            ErrorKind::UnknownTopicOrPartition,
            "deleted",
        );
        assert_eq!(
            worker(&topic, &retries(1, 0)).receive(NOW).unwrap().attempt,
            1
        );
    });
}

#[test]
fn a_power_cut_leaves_a_topic_whole_or_absent() {
    let sim = Sim::new();
    let process = sim.start();
    let create =
        |store| declare(store, "q", Queue, |options| options.partitions = Some(3)).unwrap();
    sim.fs.record_moments();
    create(process.store())
        .send_all((0..9).map(|n| Message::new([n], "x")).collect(), NOW)
        .unwrap();
    process.store().delete_topic("q", NOW).unwrap();
    for (seed, moment) in (0..).zip(sim.fs.take_moments()) {
        let process = sim.with_disk(moment.after_power_cut(seed)).start();
        for topic in process.store().status(NOW).unwrap().topics {
            assert!(
                matches!(
                    (topic.kind, topic.partitions, topic.records, &topic.error),
                    (None, _, 0, None) | (Some(Queue), 3, 0 | 9, None)
                ),
                "{topic:?}"
            );
        }
        send(
            &declare(process.store(), "q", Queue, |options| {
                options.partitions = Some(3);
            })
            .unwrap(),
            "a",
        );
    }
}

#[test]
fn the_topics_of_a_manager_lose_nothing_until_they_are_declared() {
    let sim = Sim::new();
    let manager = sim.manager(Access::Own, &[("topic.q.retention.ms", "1000")]);
    let log = manager
        .get_or_create_log(&TopicPartition::new("q", 0), &CreateOptions::default())
        .unwrap();
    for value in ["a", "b"] {
        log.append_one(None, Some(value.as_bytes())).unwrap();
        log.roll().unwrap();
    }
    manager
        .commit_offset(&log, "old", Offset(1), WriteDurability::Synced)
        .unwrap();
    manager.close().unwrap();
    let process = sim.start();
    let topic = process
        .store()
        .declare("q", None, &TopicOptions::default(), NOW)
        .unwrap();
    fails(
        topic.send("k", "v"),
        ErrorKind::InvalidConfig,
        "has no kind",
    );
    for expected in ["a b", "b"] {
        sim.clock.advance(YEAR_MS);
        process.tick();
        assert_eq!(texts(&read(&topic)), expected);
        process.store().topic("q", Queue).unwrap();
    }
}

#[test]
fn a_manager_keeps_to_the_kinds_and_the_stored_limit() {
    let sim = Sim::new();
    send(
        &sim.start_with(limited(2 << 20))
            .store()
            .topic("h", History)
            .unwrap(),
        "a1 a2",
    );
    sim.clock.advance(YEAR_MS);
    let keys = [
        ("log.retention.ms", "1"),
        ("klog.on.full", "delete"),
        ("topic.h.cleanup.policy", "compact"),
        ("topic.h.klog.retention.groups", "g"),
    ];
    let (manager, partition) = (sim.manager(Access::Own, &keys), TopicPartition::new("h", 0));
    let log = manager.log(&partition).unwrap();
    manager
        .commit_offset(&log, "g", Offset(2), WriteDurability::Synced)
        .unwrap();
    manager.set_config(&ConfigSet::broker()).unwrap();
    manager.retain(&log, Pass::Apply).unwrap();
    fails(
        (0..50).try_for_each(|_| {
            log.append_one(Some(b"b"), Some(&vec![b'b'; 50_000]))
                .map(drop)
        }),
        ErrorKind::LogFull,
        "a history keeps",
    );
    manager.close().unwrap();
    let manager = sim.manager(Access::Own, &[("klog.dir.max.bytes", "-1")]);
    manager
        .log(&partition)
        .unwrap()
        .append_one(None, Some(&vec![0; 500_000]))
        .unwrap();
    fails(
        manager.get_or_create_log(&TopicPartition::new("h", 1), &CreateOptions::default()),
        ErrorKind::InvalidPartitions,
        "1 partitions",
    );
    manager.close().unwrap();
    let process = sim.start();
    assert_eq!(
        process.store().status(NOW).unwrap().max_bytes,
        Some(2 << 20)
    );
    assert_eq!(texts(&read(&process.store().named("h"))[..2]), "a1 a2");
}

#[test]
fn corruption_fails_a_topic_unchanged_unless_it_is_salvaged() {
    let (sim, segment) = (Sim::new(), Path::new("/data/q-0/00000000000000000000.log"));
    send(&sim.start().store().topic("q", Queue).unwrap(), "a b c");
    let process = sim.start();
    sim.fs
        .open(segment, OpenMode::ReadWrite)
        .unwrap()
        .write_at(b"!", 135)
        .unwrap();
    let topic = process.store().named("q");
    let strict = topic.subscribe("g").unwrap();
    assert_eq!(text(&strict.receive(NOW).unwrap()), "a");
    for _ in 0..2 {
        fails(strict.receive(NOW), ErrorKind::CorruptMessage, "");
    }
    let skipping = drain(&reader(&topic, |options| options.skip_corrupt = true));
    assert_eq!((&*texts(&skipping), skipping[1].missed), ("a c", 1));
    process.kill();
    let (size, process) = (sim.fs.stat(segment).unwrap().len, sim.start());
    fails(
        process.store().topic("q", Queue),
        ErrorKind::CorruptMessage,
        "salvage",
    );
    fails(
        process.store().named("q").subscribe("g"),
        ErrorKind::CorruptMessage,
        "salvage",
    );
    assert!(
        topic_status(process.store(), "q").error.is_some()
            && sim.fs.stat(segment).unwrap().len == size
    );
    drop(process);
    let process = sim.start_with(with(|options: &mut StoreOptions| options.salvage = true));
    let topic = process.store().topic("q", Queue).unwrap();
    let worker = crate::support::jobs::worker(process.store(), "q");
    for records in [read(&topic), drain(&topic.subscribe("g").unwrap())] {
        assert_eq!(
            (&*texts(&records), records[0].missed, records[1].missed),
            ("a c", 0, 1)
        );
    }
    assert_eq!(drain(&worker).iter().map(|job| job.missed).sum::<u64>(), 1);
}

#[test]
fn after_the_last_checkpoint_recovery_truncates_only_what_a_crash_may_have_torn() {
    let (segment, value) = (
        Path::new("/data/q-0/00000000000000000000.log"),
        "x".repeat(1200),
    );
    // All are in the second batch: a changed byte, a lost sector, and a sector that was written too early.
    for (at, bytes, is_torn) in [
        (1600, &b"!"[..], false),
        (1536, &[0; 512], true),
        (2040, &[0; 8], true),
    ] {
        let sim = Sim::new();
        let process = sim.start();
        send(
            &process.store().topic("q", Queue).unwrap(),
            &format!("{value} {value} c"),
        );
        process.kill();
        sim.fs
            .open(segment, OpenMode::ReadWrite)
            .unwrap()
            .write_at(bytes, at)
            .unwrap();
        let (before, process) = (sim.fs.files_below(segment), sim.start());
        let topic = process.store().topic("q", Queue);
        if is_torn {
            assert_eq!(texts(&read(&topic.unwrap())), value);
        } else {
            fails(topic, ErrorKind::CorruptMessage, "salvage");
            assert!(sim.fs.files_below(segment) == before);
        }
    }
}

#[test]
fn a_topic_that_lacks_a_partition_does_not_look_smaller() {
    let dir = tempfile::tempdir().unwrap();
    declare(&Store::open(&dir).unwrap(), "q", Queue, |options| {
        options.partitions = Some(2);
    })
    .unwrap();
    std::fs::remove_dir_all(dir.path().join("q-1")).unwrap();
    let store = Store::open(&dir).unwrap();
    fails(
        store.topic("q", Queue),
        ErrorKind::CorruptState,
        "has 2 partitions",
    );
    store.delete_topic("q", NOW).unwrap();
    store.topic("q", Queue).unwrap();
}

#[test]
fn a_read_only_handle_follows_and_changes_nothing() {
    both(|store, dir| {
        let other = Store::open_with(
            dir,
            &with(|options: &mut StoreOptions| options.read_only = true),
            NOW,
        )
        .unwrap();
        let (table, seen) = (
            store.topic("t", Table).unwrap(),
            other.topic("t", Table).unwrap(),
        );
        let changes = reader(&seen, |_| ());
        for word in ["a1", "a2", "a3"] {
            std::thread::scope(|threads| {
                threads.spawn(|| assert_eq!(text(&changes.receive(&soon()).unwrap()), word));
                send(&table, word);
                assert_eq!(text(&seen.get("a", NOW).unwrap().unwrap()), word);
            });
        }
        fails(seen.send("a", "b"), ErrorKind::ReadOnly, "read-only");
        fails(seen.subscribe("g"), ErrorKind::ReadOnly, "without a group");
        assert_eq!(
            other.status(NOW).unwrap().topics,
            store.status(NOW).unwrap().topics
        );
    });
}

#[test]
fn a_declaration_warns_of_names_that_rule_out_workers() {
    let sim = Sim::new();
    let long = "g".repeat(245);
    for (name, kind, group, is_warned) in [
        ("named-1.dead", Queue, None, true),
        ("named-2.dead", Queue, Some("mail"), true),
        ("named-3.dead", History, Some("mail"), true),
        ("named-4.dead", Ring, Some("mail"), true),
        ("named-5.dead", Table, Some("mail"), true),
        ("named-6", Queue, Some(&*long), true),
        ("named-7.dead", Table, None, false),
        ("named-8.deadline", Queue, Some("dead.mail"), false),
    ] {
        // A handle limits the rate of its warnings.
        let process = sim.start_with(recording());
        let topic = declare(process.store(), name, kind, |options| {
            options.max_bytes = Setting::Limit(1 << 20);
            options.groups.extend(group.map(str::to_owned));
        })
        .unwrap();
        if group.is_some() {
            let joined = topic.subscribe_with(group, &retries(1, 0), NOW);
            assert_eq!(joined.is_err(), is_warned);
        }
        process.store().close().unwrap();
        assert_eq!(warnings_about(name).len(), usize::from(is_warned), "{name}");
    }
}
