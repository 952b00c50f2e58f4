//! A group fails once if compaction has removed a tombstone of a table that the group has not read.

use std::collections::BTreeSet;

use klog::TopicKind::Table;
use klog::store::{Message, SimProcess, Subscription, Topic};
use klog::{ErrorKind, Offset};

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
        for _ in 0..40 {
            put(&owner.store().named("t"), b'z', Some(&"v".repeat(20_000)));
        }
        sim.clock.advance(2 * DAY_MS);
        owner.tick();
    }
}

fn join(process: &SimProcess) -> Subscription {
    process.store().named("t").subscribe("cache").unwrap()
}

#[test]
fn a_group_fails_once_and_then_continues_also_after_a_restart() {
    let sim = Sim::new();
    let owner = start(&sim);
    let topic = owner.store().topic("t", Table).unwrap();
    put(&topic, b'a', Some("1"));
    let cache = join(&owner);
    let first = cache.receive(NOW).unwrap();
    owner.store().ack(first.token, NOW).unwrap();
    cache.close();
    put(&topic, b'a', None);
    expire_tombstones(&sim, &owner);
    assert!(read(&topic).iter().all(|record| record.offset > Offset(1)));
    drop(owner);

    let owner = start(&sim);
    fails(
        join(&owner).receive(NOW),
        ErrorKind::OffsetOutOfRange,
        "group cache: compaction has removed tombstones of t-0 up to offset 1",
    );
    drop(owner);
    let owner = start(&sim);
    assert!(!drain(&join(&owner)).is_empty());
    let new = owner.store().named("t").subscribe("new").unwrap();
    assert!(!drain(&new).is_empty());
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
                                cached.remove(&b'z');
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
