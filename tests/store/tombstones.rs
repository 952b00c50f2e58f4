//! One subscription of a group fails if compaction has removed a tombstone of a table that the group has not read.

use std::collections::BTreeSet;
use std::sync::Arc;

use klog::TopicKind::Table;
use klog::store::{Message, Position, SimProcess, StoreOptions, Subscription, Topic};
use klog::unstable::admin;
use klog::unstable::inspect::Selection;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{BackupOptions, ConfigSet, ErrorKind, FileSystem};

use crate::setup::*;
use crate::support::random::Random;

const DAY_MS: i64 = 86_400_000;

fn put(topic: &Topic, key: u8, value: Option<&str>) {
    let record = with(|record: &mut Message| {
        (record.key, record.value) = (Some(vec![key]), value.map(Into::into));
    });
    topic.send_all(vec![record], NOW).unwrap();
}

/// The limit of the store makes it compact.
fn start(sim: &Sim) -> SimProcess {
    sim.start_with(limited(1 << 20))
}

fn expire_tombstones(sim: &Sim, owner: &SimProcess) {
    for _ in 0..3 {
        for filler in 0..40 {
            let key = b"uvwxyz"[filler % 6];
            put(&owner.store().named("t"), key, Some(&"v".repeat(20_000)));
        }
        sim.clock.advance(2 * DAY_MS);
        owner.tick();
    }
}

fn join(process: &SimProcess) -> Subscription {
    process.store().named("t").subscribe("cache").unwrap()
}

/// A table whose groups `cache` and `w` have acknowledged the value of `a` in each partition, and have not seen its tombstone.
fn with_missed_tombstones(sim: &Sim) -> SimProcess {
    let owner = start(sim);
    let topic = declare(owner.store(), "t", Table, |options| {
        options.partitions = Some(2);
    })
    .unwrap();
    for key in b'a'..b'i' {
        put(&topic, key, Some("1"));
    }
    for member in [join(&owner), worker(&topic, &retries(1, 0))] {
        for record in drain(&member) {
            owner.store().ack(record.token, NOW).unwrap();
        }
    }
    for key in b'a'..b'i' {
        put(&topic, key, None);
    }
    expire_tombstones(sim, &owner);
    assert!(read(&topic).iter().all(|record| record.value.is_some()));
    owner
}

#[track_caller]
fn assert_told(member: &Subscription) {
    // A reply may be lost, so the error stays.
    for _ in 0..2 {
        let text =
            "needs a new subscription: compaction or an erasure has removed tombstones of t-";
        fails(member.receive(NOW), ErrorKind::OffsetOutOfRange, text);
    }
    member.close();
}

#[test]
fn one_subscription_of_each_group_fails_and_the_next_continues() {
    for restarts in [false, true] {
        let sim = Sim::new();
        let mut owner = with_missed_tombstones(&sim);
        for is_first in [true, false] {
            if restarts {
                drop(owner);
                owner = start(&sim);
            }
            let topic = owner.store().named("t");
            for member in [join(&owner), worker(&topic, &retries(1, 0))] {
                if is_first {
                    assert_told(&member);
                } else {
                    assert!(!drain(&member).is_empty());
                }
            }
        }
        let new = owner.store().named("t").subscribe("new").unwrap();
        assert!(!drain(&new).is_empty());
    }
}

#[test]
fn a_group_that_starts_from_the_beginning_is_not_told() {
    let sim = Sim::new();
    let owner = start(&sim);
    let topic = owner.store().topic("t", Table).unwrap();
    topic.subscribe("idle").unwrap().close();
    put(&topic, b'a', Some("1"));
    let member = join(&owner);
    owner
        .store()
        .ack(member.receive(NOW).unwrap().token, NOW)
        .unwrap();
    member.close();
    put(&topic, b'a', None);
    expire_tombstones(&sim, &owner);
    let first = read(&topic)[0].offset;
    admin::delete_records(
        &topic,
        vec![Position {
            partition: 0,
            offset: first,
        }],
    )
    .unwrap();
    admin::reset(&topic, "cache", vec![(0, Some(first))]).unwrap();
    for member in [join(&owner), topic.subscribe("idle").unwrap()] {
        assert_eq!(member.receive(NOW).unwrap().offset, first);
    }
}

#[test]
fn a_renamed_group_is_still_told() {
    let sim = Sim::new();
    let owner = with_missed_tombstones(&sim);
    let topic = owner.store().named("t");
    topic.rename_group("cache", "renamed", NOW).unwrap();
    assert!(!drain(&join(&owner)).is_empty());
    drop((topic, owner));
    assert_told(&start(&sim).store().named("t").subscribe("renamed").unwrap());
}

#[test]
fn a_member_that_has_acknowledged_nothing_is_told_by_the_next_owner() {
    let sim = Sim::new();
    let (owner, client) = (start(&sim), start(&sim));
    let topic = owner.store().topic("t", Table).unwrap();
    put(&topic, b'a', Some("1"));
    let member = join(&client);
    member.receive(NOW).unwrap();
    put(&topic, b'a', None);
    expire_tombstones(&sim, &owner);
    drop((topic, owner));
    assert_told(&member);
}

/// The group keeps the keys that it has seen, and rebuilds them after an error.
#[test]
fn a_group_keeps_no_deleted_key_without_an_error() {
    let mut random = Random::from_env("tombstones");
    let mut errors = 0;
    for _ in 0..30 {
        let sim = Sim::new();
        let mut owner = start(&sim);
        owner.store().topic("t", Table).unwrap();
        let mut member = join(&owner);
        let (mut present, mut cached) = (BTreeSet::new(), BTreeSet::new());
        for step in 0..60 {
            let (topic, key) = (owner.store().named("t"), b'a' + random.below(4) as u8);
            match if step < 59 { random.below(10) } else { 9 } {
                0..3 => {
                    put(&topic, key, Some("v"));
                    present.insert(key);
                }
                3..5 => {
                    put(&topic, key, None);
                    present.remove(&key);
                }
                5 => expire_tombstones(&sim, &owner),
                6 => {
                    member.close();
                    drop(owner);
                    owner = start(&sim);
                    member = join(&owner);
                }
                kind => {
                    let wanted = if kind == 9 { usize::MAX } else { 1 };
                    for _ in 0..wanted {
                        match member.receive(NOW) {
                            Ok(record) => {
                                let key = record.key.as_ref().unwrap()[0];
                                if record.value.is_some() {
                                    cached.insert(key);
                                } else {
                                    cached.remove(&key);
                                }
                                owner.store().ack(record.token, NOW).unwrap();
                            }
                            Err(e) if e.kind() == ErrorKind::OffsetOutOfRange => {
                                errors += 1;
                                cached.clear();
                                member.close();
                                topic.delete_group("cache", NOW).unwrap();
                                member = join(&owner);
                            }
                            Err(e) => {
                                assert_eq!(e.kind(), ErrorKind::TimedOut, "{e}");
                                cached.retain(|key| *key < b'u');
                                assert_eq!(cached, present);
                                break;
                            }
                        }
                    }
                }
            }
        }
    }
    assert!(errors > 10, "{errors}");
}

#[test]
fn a_subscription_without_a_group_fails_only_if_it_lags() {
    for restarts in [false, true] {
        let sim = Sim::new();
        let mut owner = start(&sim);
        let client = start(&sim);
        let topic = client.store().topic("t", Table).unwrap();
        put(&topic, b'a', Some("1"));
        let (slow, late) = (reader(&topic, |_| ()), reader(&topic, |_| ()));
        assert_eq!(drain(&slow).len(), 1);
        put(&topic, b'a', None);
        expire_tombstones(&sim, &owner);
        if restarts {
            drop(owner);
            owner = start(&sim);
        }
        assert_told(&slow);

        // The gaps that compaction has left fail neither a reader that begins now, nor one that keeps up.
        assert!(drain(&late).iter().all(|record| record.value.is_some()));
        put(&topic, b'u', None);
        assert_eq!(drain(&late).len(), 1);
        sim.clock.advance(2 * DAY_MS);
        owner.tick();
        put(&topic, b'a', Some("2"));
        assert_eq!(drain(&late).len(), 1);
    }
}

#[test]
fn a_subscription_without_a_group_is_judged_rightly_after_the_clock_was_set_back() {
    let sim = Sim::new();
    let owner = with_missed_tombstones(&sim);
    sim.clock.advance(-100 * DAY_MS);
    let topic = owner.store().named("t");
    put(&topic, b'a', Some("2"));
    let slow = reader(&topic, |_| ());
    assert!(!drain(&slow).is_empty());
    put(&topic, b'a', None);
    expire_tombstones(&sim, &owner);
    assert_told(&slow);
}

#[test]
fn a_subscription_to_a_copy_fails_while_an_update_removes_a_tombstone() {
    let sim = Sim::new();
    let update_copy = || {
        let fs: Arc<dyn FileSystem> = Arc::new(sim.fs.clone());
        let config = ConfigSet::broker().resolve().unwrap();
        let source = Selection::new(vec![sim.dir.clone().into()], Vec::new());
        source.copy(&fs, &["/copy".into()], &config, BackupOptions::default())
    };
    let owner = start(&sim);
    let topic = owner.store().topic("t", Table).unwrap();
    put(&topic, b'a', Some("1"));
    update_copy().unwrap();
    put(&topic, b'a', None);
    expire_tombstones(&sim, &owner);
    sim.clock.advance(DAY_MS);

    let copy = Sim::on(sim.fs.clone(), "/copy", sim.now());
    let viewer = copy.start_with(with(|options: &mut StoreOptions| options.read_only = true));
    let slow = reader(&viewer.store().named("t"), |_| ());
    assert_eq!(drain(&slow).len(), 1);
    // The update stops after it has replaced the segments.
    sim.fs.inject(Fault {
        skip: 1,
        ..Fault::once(OpKind::Rename, "/copy/t-0/klog.properties", libc::EIO)
    });
    drop(update_copy());
    fails(
        slow.receive(NOW),
        ErrorKind::OffsetOutOfRange,
        "after `klog erase` or `klog copy` has completed",
    );

    update_copy().unwrap();
    let rebuilt = read(&viewer.store().named("t"));
    assert_eq!(
        rebuilt
            .iter()
            .filter(|record| record.key.as_deref() == Some(b"a"))
            .count(),
        0
    );
    assert!(!rebuilt.is_empty());
}
