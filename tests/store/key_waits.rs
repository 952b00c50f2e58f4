//! Waits for a key: each ends with the right record, and nothing else wakes it.
#![allow(
    clippy::undocumented_unsafe_blocks,
    reason = "each block is one call of the C ABI, with pointers to local values"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CStr;
use std::path::Path;
use std::ptr::{null, null_mut};
use std::time::Duration;

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Delivery, Message, Setting, SimProcess, StoreOptions, Topic, When};
use klog::unstable::admin;
use klog::unstable::ffi::constants::*;
use klog::unstable::ffi::store::{keys::*, lifecycle::*};
use klog::unstable::ffi::types::{
    klog_call, klog_cancel, klog_status, klog_store, klog_store_options,
};
use klog::unstable::format::builder::{BatchBuilder, BatchOptions};
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{CancelToken, ErrorKind, Offset, Patience, Store};

use crate::setup::*;
use crate::support::random::Random;

fn delete(topic: &Topic, key: &str) {
    let tombstone = with(|record: &mut Message| record.key = Some(key.into()));
    topic.send_all(vec![tombstone], NOW).unwrap();
}

/// Waits for the key `k` on another thread, and runs `meanwhile` once the owner has that wait.
fn wait_during(
    store: &Store,
    after: Option<Offset>,
    patience: &Patience<'_>,
    meanwhile: impl FnOnce(),
) -> klog::Result<Delivery> {
    std::thread::scope(|scope| {
        let wait = scope.spawn(|| store.named("t").wait_for_key("k", after, patience));
        eventually(|| key_waits(store) == 1);
        meanwhile();
        wait.join().unwrap()
    })
}

/// Starts the wait with id 1 for the key `k`, which must find nothing.
fn start_wait(process: &SimProcess) {
    assert_eq!(repeat_wait(process).unwrap(), None);
    assert!(!process.is_woken(1));
}

fn repeat_wait(process: &SimProcess) -> klog::Result<Option<Delivery>> {
    process.try_wait_for_key(1, "t", b"k", None)
}

#[test]
fn a_record_that_reuses_a_lost_offset_ends_the_wait() {
    let sim = Sim::new();
    let owner = sim.start();
    let waiter = sim.start_with(with(|options: &mut StoreOptions| options.defer_sync = true));
    send(&owner.store().topic("t", History).unwrap(), "kept");
    let topic = waiter.store().named("t");
    let lost = topic.send("k", "lost").unwrap().offset;
    let attempt = |id, after| waiter.try_wait_for_key(id, "t", b"k", Some(after)).unwrap();
    let future = Offset(9);
    assert_eq!((attempt(1, lost), attempt(2, future)), (None, None));
    sim.fs.inject(Fault::once(OpKind::Sync, ".log", libc::EIO));
    owner.tick();
    assert_eq!((attempt(1, lost), attempt(2, future)), (None, None));
    assert_eq!(topic.send("k", "new").unwrap().offset, lost);
    assert_eq!(text(&attempt(1, lost).unwrap()), "new");
    assert_eq!(attempt(2, future), None);
}

#[test]
fn it_returns_the_first_value_beyond_an_offset_and_ignores_deletions() {
    both(|store, _| {
        for kind in [Table, History] {
            let topic = store.topic("t", kind).unwrap();
            let first = wait_during(store, None, &soon(), || {
                delete(&topic, "k");
                send(&topic, "other k1");
            });
            let first = first.unwrap();
            assert_eq!(text(&first), "k1");
            assert_eq!(topic.wait_for_key("k", None, NOW).unwrap(), first);
            let after = Some(first.offset);
            let none = topic.wait_for_key("k", after, NOW);
            fails(none, ErrorKind::TimedOut, "no new record");
            let second = wait_during(store, after, &soon(), || {
                delete(&topic, "k");
                send(&topic, "k2");
            });
            assert_eq!(text(&second.unwrap()), "k2");
            assert_eq!(key_waits(store), 0);
            store.delete_topic("t", NOW).unwrap();
        }
    });
}

#[test]
fn a_wait_that_ends_without_a_record_leaves_nothing_in_the_owner() {
    both(|store, dir| {
        let topic = store.topic("t", Table).unwrap();
        let briefly = Patience::of(Duration::from_millis(50));
        let late = topic.wait_for_key("k", None, &briefly);
        fails(late, ErrorKind::TimedOut, "no new record");
        eventually(|| key_waits(store) == 0);

        let token = CancelToken::default();
        let cancelled = wait_during(store, None, &soon().cancelled_by(&token), || token.fire());
        fails(cancelled, ErrorKind::Cancelled, "");
        eventually(|| key_waits(store) == 0);

        let other = Store::open(dir).unwrap();
        let closed = wait_during(&other, None, &soon(), || other.close().unwrap());
        fails(closed, ErrorKind::Closed, "");
        eventually(|| key_waits(store) == 0);

        let deleted = wait_during(store, None, &soon(), || {
            store.delete_topic("t", NOW).unwrap();
        });
        fails(deleted, ErrorKind::UnknownTopicOrPartition, "topic t");
        assert_eq!(key_waits(store), 0);
    });
}

#[test]
fn it_names_what_cannot_be_waited_for() {
    both(|store, dir| {
        let wait = |topic: Topic, after| topic.wait_for_key("k", after, &soon());
        let (queue, table) = (store.topic("q", Queue), store.topic("t", Table));
        fails(
            wait(queue.unwrap(), None),
            ErrorKind::InvalidArgument,
            "only a table",
        );
        fails(
            wait(table.unwrap(), Some(Offset(-2))),
            ErrorKind::InvalidArgument,
            "-2",
        );
        fails(
            wait(store.named("u"), None),
            ErrorKind::UnknownTopicOrPartition,
            "u",
        );
        let options = with(|options: &mut StoreOptions| options.read_only = true);
        let reader = Store::open_with(dir, &options, NOW).unwrap();
        fails(
            wait(reader.named("t"), None),
            ErrorKind::ReadOnly,
            "open it for writing",
        );
        assert_eq!(key_waits(store), 0);
    });
}

#[test]
fn it_continues_through_a_takeover() {
    for is_killed in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let owner = owner_of(dir.path());
        let [store, sender] = [(); 2].map(|()| Store::open(dir.path()).unwrap());
        store.topic("t", Table).unwrap();
        let found = wait_during(&store, None, &soon(), || {
            if is_killed {
                owner.kill();
            } else {
                owner.end();
            }
            eventually(|| key_waits(&sender) == 1);
            send(&sender.named("t"), "k1");
        });
        assert_eq!(text(&found.unwrap()), "k1");
    }
}

#[test]
fn every_kind_of_write_wakes_the_wait_for_its_key_and_no_other() {
    type Writer = fn(&Sim, &SimProcess, &str);
    let writers: [Writer; 5] = [
        |_, owner, key| send(&owner.store().named("t"), key),
        |_, owner, key| {
            let (store, table) = (owner.store(), owner.store().named("t"));
            let sent = store.update(NOW, |tx| {
                tx.get(&table, key, NOW)?;
                tx.send(&table, key, key)
            });
            sent.unwrap();
        },
        |sim, owner, key| {
            let (table, when) = (
                owner.store().named("t"),
                When::After(Duration::from_secs(1)),
            );
            table
                .send_later(Message::new(key, key), when, None, NOW)
                .unwrap();
            sim.clock.advance(2000);
            owner.tick();
        },
        |sim, _, key| {
            let deferring =
                sim.start_with(with(|options: &mut StoreOptions| options.defer_sync = true));
            send(&deferring.store().named("t"), key);
            deferring.kill();
        },
        |sim, owner, key| {
            let (mut builder, bytes) = (BatchBuilder::new(), Some(key.as_bytes()));
            builder
                .push(sim.now(), bytes, bytes, [].into_iter())
                .unwrap();
            let batch = builder.finish(&BatchOptions::default()).unwrap();
            admin::append(&owner.store().named("t"), 0, batch.to_vec(), false).unwrap();
        },
    ];
    for (number, write) in writers.into_iter().enumerate() {
        let sim = Sim::new();
        let (owner, client) = (sim.start(), sim.start());
        owner.store().topic("t", Table).unwrap();
        for process in [&owner, &client] {
            start_wait(process);
        }
        write(&sim, &owner, "o");
        owner.store().topic("t", Table).unwrap();
        assert!(!owner.is_woken(1) && !client.is_woken(1), "{number}");
        write(&sim, &owner, "k");
        for process in [&client, &owner] {
            assert!(process.is_woken(1), "{number}");
            assert_eq!(text(&repeat_wait(process).unwrap().unwrap()), "k");
        }
        // What a wait has returned is durable.
        let after_cut = sim.with_disk(sim.fs.after_power_cut(0)).start();
        assert!(repeat_wait(&after_cut).unwrap().is_some(), "{number}");
    }
}

#[test]
fn a_send_whose_sync_has_failed_wakes_the_wait_if_a_get_finds_it() {
    for errno in [libc::ENOSPC, libc::EIO] {
        let sim = Sim::new();
        let (owner, client) = (sim.start(), sim.start());
        let table = owner.store().topic("t", Table).unwrap();
        send(&table, "other");
        start_wait(&client);
        sim.fs.inject(Fault::once(OpKind::Sync, "/t-0/", errno));
        fails(table.send("k", "v"), ErrorKind::OutcomeUnknown, "");
        let found = client.store().named("t").get("k", &soon()).unwrap();
        assert!(client.is_woken(1));
        assert_eq!(repeat_wait(&client).unwrap(), found);
    }
}

#[test]
fn a_change_of_the_topic_wakes_its_waits() {
    let sim = Sim::new();
    let (owner, client) = (sim.start(), sim.start());
    let store = owner.store();
    let keep = |ms| {
        declare(store, "t", Table, |options| {
            options.max_age_ms = Setting::Limit(ms);
        })
    };
    send(&keep(1000).unwrap(), "k1");
    sim.clock.advance(2000);
    start_wait(&client);
    keep(60_000).unwrap();
    assert!(client.is_woken(1));
    assert_eq!(text(&repeat_wait(&client).unwrap().unwrap()), "k1");

    delete(&store.named("t"), "k");
    start_wait(&client);
    store.delete_topic("t", NOW).unwrap();
    assert!(client.is_woken(1));
    send(&store.topic("t", Table).unwrap(), "k2");
    fails(
        repeat_wait(&client),
        ErrorKind::UnknownTopicOrPartition,
        "during the wait",
    );
}

/// A wait is woken exactly if its key has got a value since its last attempt, and each attempt returns what a get does.
#[test]
fn no_wake_up_is_lost_or_spurious() {
    for seed in 0..20 {
        let (mut random, sim) = (Random::new(seed), Sim::new());
        let defers = with(|options: &mut StoreOptions| options.defer_sync = true);
        let processes = [sim.start(), sim.start(), sim.start_with(defers)];
        let kind = *random.pick(&[Table, History]);
        declare(processes[0].store(), "t", kind, |options| {
            options.partitions = Some(2);
        })
        .unwrap();
        let mut waits = BTreeMap::<u64, (usize, [u8; 1], Option<Offset>)>::new();
        for id in 1..300 {
            let (at, key) = (random.below(3), [random.below(8) as u8]);
            let topic = processes[at].store().named("t");
            let (mut written, mut due) = (BTreeSet::new(), Vec::new());
            match random.below(5) {
                0 | 1 => {
                    let after = random.once_in(2).then(|| Offset(random.between(0, id)));
                    waits.insert(id as u64, (at, key, after));
                    due.push(id as u64);
                }
                2 | 3 => {
                    let records = (0..=random.below(3)).map(|_| {
                        let key = [random.below(8) as u8];
                        let mut record = Message::new(key, id.to_string());
                        record.value.take_if(|_| random.once_in(3));
                        written.extend(record.value.as_ref().map(|_| key));
                        record
                    });
                    topic.send_all(records.collect(), NOW).unwrap();
                }
                _ => {
                    if let Some((oldest, (at, ..))) = waits.pop_first() {
                        processes[at].end_wait(oldest);
                        processes[at].tick();
                    }
                }
            }
            for (id, (at, key, _)) in &waits {
                let is_woken = processes[*at].is_woken(*id);
                assert_eq!(is_woken, written.contains(key), "seed {seed}");
                due.extend(is_woken.then_some(*id));
            }
            for id in due {
                let (at, key, after) = waits[&id];
                let found = processes[at]
                    .try_wait_for_key(id, "t", &key, after)
                    .unwrap();
                let latest = topic.get(key, NOW).unwrap();
                assert_eq!(
                    found,
                    latest.filter(|one| Some(one.offset) > after),
                    "seed {seed}"
                );
                if found.is_some() {
                    waits.remove(&id);
                }
            }
            assert_eq!(key_waits(processes[0].store()), waits.len(), "seed {seed}");
        }
    }
}

/// Two threads answer each other, so that each send races with the start of the wait for it.
#[test]
fn a_send_that_races_with_the_start_of_a_wait_is_not_missed() {
    let options = with(|options: &mut StoreOptions| options.defer_sync = true);
    both_with(&options, |store, _| {
        let topic = store.topic("t", Table).unwrap();
        let play = |own: &str, other: &str| {
            let mut after = None;
            for turn in 0..2000 {
                if own == "a" {
                    topic.send(own, turn.to_string()).unwrap();
                }
                let answer = topic.wait_for_key(other, after, &soon()).unwrap();
                assert_eq!(text(&answer), turn.to_string());
                after = Some(answer.offset);
                if own == "b" {
                    topic.send(own, turn.to_string()).unwrap();
                }
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(|| play("a", "b"));
            play("b", "a");
        });
    });
}

/// A handle of the C ABI whose waits use events. The wait with the id N is for the key N.
struct EventLoop(klog_store);

impl EventLoop {
    fn open(dir: &Path) -> Self {
        // SAFETY: integers, for which zero is a value.
        let mut options: klog_store_options = unsafe { std::mem::zeroed() };
        options.struct_size = size_of::<klog_store_options>() as u32;
        options.flags = KLOG_STORE_EVENTS;
        let (dir, mut store) = (dir.to_str().unwrap(), klog_store { id: 0 });
        let name = dir.as_ptr().cast();
        let status = unsafe {
            klog_store_open(
                name,
                dir.len(),
                &raw const options,
                null(),
                &raw mut store,
                null_mut(),
            )
        };
        assert_eq!(status, KLOG_OK);
        Self(store)
    }

    fn call(flags: u32) -> klog_call {
        klog_call {
            timeout_ms: 60_000,
            cancel: klog_cancel { id: 0 },
            flags,
            reserved: 0,
        }
    }

    fn attempt(&self, id: u64, key: u64) -> klog_status {
        // SAFETY: integers and pointers, for which zero is a value.
        let mut found = unsafe { std::mem::zeroed() };
        let (key, call) = (key.to_string(), Self::call(KLOG_CALL_NOTIFY));
        unsafe {
            klog_store_wait_for_key(
                self.0,
                c"t".as_ptr(),
                1,
                key.as_ptr().cast(),
                key.len(),
                -1,
                id,
                &raw const call,
                &raw mut found,
                null_mut(),
            )
        }
    }

    /// The ids in the next events, until there are at least so many.
    fn woken(&self, count: usize) -> Vec<u64> {
        let (mut ids, mut text, call) = (Vec::new(), [0u8; 4096], Self::call(0));
        while ids.len() < count {
            let status = unsafe {
                klog_store_events(
                    self.0,
                    &raw const call,
                    text.as_mut_ptr().cast(),
                    text.len(),
                    null_mut(),
                    null_mut(),
                )
            };
            assert_eq!(status, KLOG_OK);
            let lines = CStr::from_bytes_until_nul(&text)
                .unwrap()
                .to_str()
                .unwrap()
                .lines();
            ids.extend(
                lines.map(|line| line.strip_prefix("key\t").unwrap().parse::<u64>().unwrap()),
            );
        }
        ids
    }
}

#[test]
fn one_handle_has_ten_thousand_waits_and_each_gets_only_its_own_event() {
    const WAITS: u64 = 10_000;
    for is_client in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let owner = is_client.then(|| owner_of(dir.path()));
        let events = EventLoop::open(dir.path());
        let store = Store::open(dir.path()).unwrap();
        let topic = store.topic("t", Table).unwrap();
        let send_keys = |keys: &[u64]| {
            let records = keys.iter().map(|key| Message::new(key.to_string(), "v"));
            topic.send_all(records.collect(), NOW).unwrap();
        };
        for id in 1..=WAITS {
            assert_eq!(events.attempt(id, id), KLOG_ERR_WOULD_BLOCK);
        }
        assert_eq!(events.attempt(0, 1), KLOG_ERR_INVALID_ARGUMENT);
        assert_eq!(events.attempt(1, 2), KLOG_ERR_INVALID_ARGUMENT);
        assert_eq!(key_waits(&store) as u64, WAITS);

        send_keys(&(WAITS + 1..2 * WAITS).collect::<Vec<_>>());
        let (served, cancelled): (Vec<_>, Vec<_>) = (1..=WAITS).partition(|id| id % 2 == 0);
        send_keys(&served);
        assert_eq!(events.woken(served.len()), served);
        for id in served {
            assert_eq!(events.attempt(id, id), KLOG_OK);
        }
        assert_eq!(key_waits(&store), cancelled.len());
        for id in cancelled {
            assert_eq!(
                unsafe { klog_store_end_wait(events.0, id, null_mut()) },
                KLOG_OK
            );
        }
        eventually(|| key_waits(&store) == 0);
        store.close().unwrap();
        assert_eq!(unsafe { klog_store_close(events.0, null_mut()) }, KLOG_OK);
        owner
            .into_iter()
            .for_each(crate::support::child::Worker::end);
    }
}
