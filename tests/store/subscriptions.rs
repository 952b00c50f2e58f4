//! Subscriptions in order, and plain readers.

use std::sync::Mutex;
use std::time::Duration;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{
    Message, Nack, Setting, Start, StoreOptions, SubscribeOptions, Subscription, Topic,
};
use klog::unstable::admin;
use klog::{CancelToken, ErrorKind, Offset, Patience, Store, TimestampMs};

use crate::setup::*;
use crate::support::engine::{Home, t0};
use crate::support::producing::step;

#[test]
fn an_acknowledgement_covers_the_earlier_records_and_can_be_repeated() {
    both(|store, _| {
        let topic = store.topic("q", Queue).unwrap();
        send(&topic, "a b c");
        let (active, standby) = (topic.subscribe("g").unwrap(), topic.subscribe("g").unwrap());
        assert_eq!(drain(&standby), []);
        let records = drain(&active);
        for index in [1, 1, 0] {
            store.ack(records[index].token, NOW).unwrap();
        }
        assert_eq!(
            (group_status(store).lag, group_status(store).members),
            (1, 2)
        );
        fails(
            store.nack(records[2].token, Nack::Retry(String::new()), NOW),
            ErrorKind::InvalidArgument,
            "only a worker",
        );
        fails(
            store.ack(read(&topic)[0].token, NOW),
            ErrorKind::InvalidArgument,
            "with a group",
        );
        fails(
            topic.subscribe_with(Some("g"), &retries(1, 0), NOW),
            ErrorKind::Busy,
            "in order",
        );
        active.close();
        fails(
            store.ack(records[2].token, NOW),
            ErrorKind::Closed,
            "subscription is closed",
        );
        assert_eq!(texts(&drain(&standby)), "c");
    });
}

#[test]
fn a_reader_starts_and_stops_where_it_asks() {
    both(|store, _| {
        let topic = store.topic("h", History).unwrap();
        let at = |time: i64| {
            with(|record: &mut Message| {
                (record.value, record.timestamp) = (Some(time.to_string().into()), Some(time));
            })
        };
        topic.send_all(vec![at(10), at(20), at(30)], NOW).unwrap();
        let starts = [
            Start::Earliest,
            Start::Offset(Offset(1)),
            Start::Time(TimestampMs(21)),
            Start::Latest,
            Start::Offset(Offset(9)),
        ];
        let (readers, bounded) = (
            starts.map(|start| reader(&topic, |options| options.start = start)),
            reader(&topic, |options| options.stop_at_end = true),
        );
        send(&topic, "x");
        assert_eq!(
            readers.map(|reader| texts(&drain(&reader))),
            ["10 20 30 x", "20 30 x", "30 x", "x", "x"]
        );
        assert_eq!(texts(&bounded.receive_many(9, NOW).unwrap()), "10 20 30");
        fails(bounded.receive(&soon()), ErrorKind::End, "");
    });
}

#[test]
fn an_open_transaction_is_not_the_end_of_a_reader() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    for text in ["P 1", "T 7/0 0+1", "P 1"] {
        step(text).append(&t0(&manager)).unwrap();
    }
    let options = with(|options: &mut StoreOptions| options.read_only = true);
    let store = Store::open_with(&home.dir, &options, &soon()).unwrap();
    let bounded = reader(&store.named("t"), |options| options.stop_at_end = true);
    assert_eq!(bounded.receive(&soon()).unwrap().offset, Offset(0));
    fails(bounded.receive(&soon()), ErrorKind::Busy, "producer 7");

    for text in ["A 7/0 0", "P 1"] {
        step(text).append(&t0(&manager)).unwrap();
    }
    assert_eq!(bounded.receive(&soon()).unwrap().offset, Offset(2));
    fails(bounded.receive(&soon()), ErrorKind::End, "");
}

#[test]
fn an_open_transaction_is_not_the_end_of_workers() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    for text in ["P 1", "T 7/0 0+1", "P 1"] {
        step(text).append(&t0(&manager)).unwrap();
    }
    manager.close().unwrap();
    let store = Store::open(&home.dir).unwrap();
    let mut options = retries(1, 0);
    options.stop_at_end = true;
    let jobs = worker(&store.topic("t", History).unwrap(), &options);
    store
        .ack(jobs.receive(&soon()).unwrap().token, NOW)
        .unwrap();
    fails(jobs.receive(&soon()), ErrorKind::Busy, "producer 7");
}

#[test]
fn a_backlog_starves_no_other_partition() {
    both(|store, _| {
        let topic = declare(store, "q", Queue, |options| options.partitions = Some(2)).unwrap();
        for count in [3000, 1] {
            topic
                .send_all(vec![Message::unkeyed([0; 600]); count], NOW)
                .unwrap();
        }
        assert!(
            drain(&topic.subscribe("g").unwrap())
                .iter()
                .position(|record| record.partition == 1)
                .unwrap()
                <= 256
        );
    });
}

#[test]
fn a_wait_ends_at_its_timeout_its_token_and_a_close() {
    both(|store, dir| {
        let (topic, other, token) = (
            store.topic("q", Queue).unwrap(),
            Store::open(dir).unwrap(),
            CancelToken::default(),
        );
        let [cancelled, closed, deleted] =
            ["a", "b", "c"].map(|group| topic.subscribe(group).unwrap());
        let plain = reader(&other.named("q"), |_| ());
        std::thread::scope(|threads| {
            threads.spawn(|| {
                fails(
                    cancelled.receive(&soon().cancelled_by(&token)),
                    ErrorKind::Cancelled,
                    "",
                );
            });
            threads.spawn(|| fails(closed.receive(&soon()), ErrorKind::Closed, "subscription"));
            threads.spawn(|| fails(deleted.receive(&soon()), ErrorKind::Closed, "was deleted"));
            threads.spawn(|| fails(plain.receive(&soon()), ErrorKind::Closed, "store"));
            fails(
                closed.receive(&Patience::of(Duration::from_millis(30))),
                ErrorKind::TimedOut,
                "topic q",
            );
            token.fire();
            closed.close();
            other.close().unwrap();
            topic.delete_group("c", NOW).unwrap();
        });
    });
}

#[test]
fn members_take_over_from_each_other_under_load() {
    both(|store, dir| {
        let (topic, next) = (
            declare(store, "q", Queue, |options| options.partitions = Some(4)).unwrap(),
            Mutex::new([0; 4]),
        );
        std::thread::scope(|threads| {
            for _ in 0..4 {
                threads.spawn(|| {
                    let own = Store::open(dir).unwrap();
                    for _ in 0..10 {
                        let member = own.named("q").subscribe("g").unwrap();
                        for _ in 0..25 {
                            let record = member.receive(&soon()).unwrap();
                            let next = &mut next.try_lock().unwrap()[record.partition as usize];
                            assert_eq!(std::mem::replace(next, *next + 1), record.offset.0);
                            own.ack(record.token, NOW).unwrap();
                        }
                    }
                });
            }
            for _ in 0..200 {
                topic.send_all(vec![Message::unkeyed("x"); 5], NOW).unwrap();
            }
        });
        assert_eq!(next.into_inner().unwrap(), [250; 4]);
    });
}

#[test]
fn a_reset_reaches_a_running_member() {
    both(|store, _| {
        let topic = store.topic("q", Queue).unwrap();
        send(&topic, "a b c d");
        let member = topic.subscribe("g").unwrap();
        let first = member.receive(NOW).unwrap();
        admin::reset(&topic, "g", vec![(0, Some(Offset(2)))]).unwrap();
        store.ack(first.token, NOW).unwrap();
        let third = member.receive(NOW).unwrap();
        admin::reset(&topic, "g", vec![(0, Some(Offset(1)))]).unwrap();
        fails(store.ack(third.token, NOW), ErrorKind::NotHeld, "offset 2");
        assert_eq!(texts(&drain(&member)), "b c d");
    });
}

#[test]
fn a_skip_leaves_the_later_jobs_as_they_are_even_if_it_is_repeated() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let queue = store.topic("q", Queue).unwrap();
    send(&queue, "a1 b c d a2");
    let jobs = worker(&queue, &retries(3, 60_000));
    let held = drain(&jobs);
    let postpone = || klog::store::Nack::Postpone(std::time::Duration::from_hours(1));
    store.nack(held[0].token, postpone(), NOW).unwrap();
    store.ack(held[1].token, NOW).unwrap();
    store.nack(held[2].token, postpone(), NOW).unwrap();
    let below = |offset| {
        vec![klog::store::Position {
            partition: 0,
            offset: Offset(offset),
        }]
    };
    for offset in [1, 1, 2, 0] {
        admin::skip(&queue, "w", below(offset)).unwrap();
    }
    fails(
        admin::skip(&queue, "w", below(6)),
        ErrorKind::OffsetOutOfRange,
        "no offset 6: it ends at ",
    );
    let restarted = sim.with_disk(sim.fs.after_power_cut(1)).start();
    let again = worker(&restarted.store().named("q"), &retries(3, 0));
    assert_eq!(texts(&drain(&again)), "d a2");
    assert_eq!(texts(&drain(&jobs)), "a2");
    store.ack(held[3].token, NOW).unwrap();
    let status = group_status(store);
    assert_eq!((status.running, status.delayed), (1, 1));
}

#[test]
fn a_maximum_age_deletes_unread_records_and_reports_them_once() {
    let sim = Sim::new();
    let process = sim.start();
    let topic = declare(process.store(), "q", Queue, |options| {
        options.max_age_ms = Setting::Limit(60_000);
    })
    .unwrap();
    let all = [
        topic.subscribe("g").unwrap(),
        worker(&topic, &retries(1, 0)),
        reader(&topic, |_| ()),
    ];
    for words in ["a b c", "d e"] {
        send(&topic, words);
        sim.clock.advance(40_000);
        process.tick();
    }
    for subscription in all {
        assert_eq!(
            drain(&subscription)
                .iter()
                .map(|record| (text(record), record.missed))
                .collect::<Vec<_>>(),
            [("d", 3), ("e", 0)]
        );
    }
}

#[test]
fn a_transaction_of_one_send_is_synced_although_its_handle_defers_syncs() {
    for is_owner in [true, false] {
        let sim = Sim::new();
        let _owner = (!is_owner).then(|| sim.start());
        let process = sim.start_with(with(|options: &mut StoreOptions| options.defer_sync = true));
        let table = process.store().topic("t", Table).unwrap();
        let sent = process.store().update(NOW, |tx| tx.send(&table, "a", "1"));
        sent.unwrap();
        for seed in 0..10 {
            let restarted = sim.with_disk(sim.fs.after_power_cut(seed)).start();
            assert_eq!(read(&restarted.store().named("t")).len(), 1, "{seed}");
        }
    }
}

#[test]
fn a_default_handle_sees_deferred_sends_only_once_they_are_synced() {
    let (sim, deferring) = (
        Sim::new(),
        with(|options: &mut StoreOptions| options.defer_sync = true),
    );
    let (safe, fast) = (sim.start(), sim.start_with(deferring.clone()));
    let [seen, table] = [&safe, &fast].map(|process| process.store().topic("t", Table).unwrap());
    send(&table, "a1");
    assert_eq!((read(&table).len(), read(&seen).len()), (1, 0));
    safe.tick();
    assert_eq!(read(&seen).len(), 1);
    table.send_all(vec![Message::tombstone("a")], NOW).unwrap();
    assert_eq!(seen.get("a", NOW).unwrap(), None);
    for seed in 0..10 {
        assert_eq!(
            read(
                &sim.with_disk(sim.fs.after_power_cut(seed))
                    .start()
                    .store()
                    .named("t")
            )
            .len(),
            2
        );
    }
    both_with(&deferring, |store, dir| {
        send(&store.topic("q", Queue).unwrap(), "a");
        assert_eq!(
            text(
                &reader(&Store::open(dir).unwrap().named("q"), |_| ())
                    .receive(&soon())
                    .unwrap()
            ),
            "a"
        );
    });
}

#[test]
fn the_correction_of_a_commit_leaves_the_group_to_its_member() {
    let sim = Sim::new();
    let first = sim.start_with(with(|options: &mut StoreOptions| options.defer_sync = true));
    let topic = first.store().topic("q", Queue).unwrap();
    let member = topic.subscribe("g").unwrap();
    send(&topic, "lost");
    first
        .store()
        .ack(member.receive(NOW).unwrap().token, NOW)
        .unwrap();
    first.kill();
    klog::FileSystem::open(
        &sim.fs,
        "/data/q-0/00000000000000000000.log".as_ref(),
        klog::unstable::io::OpenMode::Truncate,
    )
    .unwrap();
    let (owner, client) = (sim.start(), sim.start());
    let member = client.store().named("q").subscribe("g").unwrap();
    send(&owner.store().named("q"), "new");
    let record = member.receive(NOW).unwrap();
    drop(owner);
    client.store().ack(record.token, NOW).unwrap();
}

fn from_latest(topic: &Topic) -> klog::Result<Subscription> {
    let options = with(|options: &mut SubscribeOptions| options.start = Start::Latest);
    topic.subscribe_with(Some("g"), &options, NOW)
}

#[test]
fn a_group_that_has_lost_its_offsets_skips_no_record() {
    for kind in [Queue, Ring, History, Table] {
        let dir = tempfile::tempdir().unwrap();
        let open = || Store::open_with(dir.path(), &limited(8 << 20), &soon()).unwrap();
        let store = open();
        let topic = declare(&store, "q", kind, |options| options.partitions = Some(2)).unwrap();
        from_latest(&topic).unwrap().close();
        send(&topic, "a b c d");
        store.close().unwrap();
        std::fs::remove_dir_all(dir.path().join("__consumer_offsets-0")).unwrap();

        let store = open();
        let refused = from_latest(&store.topic("q", kind).unwrap()).map(drop);
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::CorruptState);
        store.close().unwrap();

        let mut options = limited(8 << 20);
        options.salvage = true;
        let store = Store::open_with(dir.path(), &options, &soon()).unwrap();
        let topic = store.topic("q", kind).unwrap();
        assert_eq!(drain(&from_latest(&topic).unwrap()).len(), 4, "{kind}");
        topic.delete_group("g", NOW).unwrap();
        let recreated = from_latest(&topic).unwrap();
        send(&topic, "e");
        assert_eq!(texts(&drain(&recreated)), "e", "{kind}");
    }
}

#[test]
fn a_group_whose_creation_was_interrupted_still_starts_at_the_latest_record() {
    for kind in [Queue, History] {
        let sim = Sim::new();
        let process = sim.start();
        let store = process.store();
        let topic = declare(store, "q", kind, |options| options.partitions = Some(2)).unwrap();
        send(&topic, "a b c d");
        sim.fs.record_moments();
        let _member = from_latest(&topic).unwrap();
        let moments = sim.fs.take_moments();
        assert!(moments.len() > 2);
        for (seed, moment) in (0..).zip(moments) {
            for disk in [moment.after_kill(), moment.after_power_cut(seed)] {
                let process = sim.with_disk(disk).start();
                let topic = process.store().named("q");
                let member = from_latest(&topic).unwrap();
                send(&topic, "e");
                assert_eq!(texts(&drain(&member)), "e", "{kind} {seed}");
            }
        }
    }
}
