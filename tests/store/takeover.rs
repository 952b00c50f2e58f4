//! Calls whose owner dies before it replies, on the simulated machine.

use std::sync::Arc;

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Message, Nack, Position, SimMishap, SimProcess};
use klog::unstable::admin;
use klog::unstable::format::builder::BatchOptions;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{Access, BatchBuilder, CleanOptions, ErrorKind, Offset, Roll, Store, TopicPartition};

use crate::setup::*;

/// Runs `test` in a client, and kills its owner at each step in turn from where `test` calls the function that it is given.
fn with_a_death_at_each_step(test: impl Fn(&Store, &dyn Fn())) {
    for steps in 0.. {
        let sim = Sim::new();
        let owner = sim.start();
        let client = sim.start();
        test(client.store(), &|| owner.die_after(steps));
        if !owner.is_dead() {
            return assert!(steps > 3);
        }
    }
}

fn position(partition: i32, offset: i64) -> Position {
    Position {
        partition,
        offset: Offset(offset),
    }
}

#[test]
fn a_send_is_stored_once_and_returns_its_positions() {
    for count in [1, 9] {
        with_a_death_at_each_step(|store, doom| {
            let topic =
                declare(store, "h", History, |options| options.partitions = Some(3)).unwrap();
            topic
                .send_all(vec![Message::unkeyed("earlier")], NOW)
                .unwrap();
            let record = |n: usize| match n % 3 {
                0 => Message::unkeyed(n.to_string()),
                _ => Message::new(n.to_string(), n.to_string()),
            };
            doom();
            let positions = topic
                .send_all((0..count).map(record).collect(), NOW)
                .unwrap();
            let mut stored = read(&topic);
            stored.retain(|record| text(record) != "earlier");
            stored.sort_by_key(|record| text(record).to_owned());
            let found = stored
                .iter()
                .map(|record| position(record.partition, record.offset.0));
            assert_eq!(positions, found.collect::<Vec<_>>());
        });
    }
}

#[test]
fn a_transaction_is_stored_once_with_or_without_records() {
    for writes in [true, false] {
        with_a_death_at_each_step(|store, doom| {
            let table = store.topic("t", Table).unwrap();
            let queue = store.topic("q", Queue).unwrap();
            send(&queue, "a");
            let jobs = worker(&queue, &retries(5, 0));
            let job = jobs.receive(NOW).unwrap();
            doom();
            let mut runs = 0;
            store
                .update(NOW, |tx| {
                    runs += 1;
                    if tx.get(&table, "k", NOW)?.is_none() && writes {
                        tx.send(&table, "k", "v")?;
                    }
                    tx.ack(job.token)
                })
                .unwrap();
            assert_eq!((runs, read(&table).len()), (1, usize::from(writes)));
            assert_eq!(group_status(store).lag, 0);
        });
    }
}

#[test]
fn deletions_a_requeue_and_the_commands_append_succeed_once() {
    let with_dead_letters = |store: &Store| {
        let queue = declare(store, "q", Queue, |options| options.partitions = Some(2)).unwrap();
        send(&queue, "a b");
        let jobs = worker(&queue, &retries(5, 0));
        for job in drain(&jobs) {
            store
                .nack(job.token, Nack::Reject("bad".into()), NOW)
                .unwrap();
        }
        queue
    };
    with_a_death_at_each_step(|store, doom| {
        let queue = with_dead_letters(store);
        doom();
        assert_eq!(queue.requeue("w", NOW).unwrap(), 2);
        assert_eq!(group_status(store).waiting, 2);
    });
    with_a_death_at_each_step(|store, doom| {
        with_dead_letters(store);
        doom();
        store.delete_topic("q.dead.w", NOW).unwrap();
        assert_eq!(group_status(store).dead, 0);
    });
    with_a_death_at_each_step(|store, doom| {
        let queue = with_dead_letters(store);
        doom();
        queue.delete_group("w", NOW).unwrap();
        assert!(topic_status(store, "q").groups.is_empty());
    });
    with_a_death_at_each_step(|store, doom| {
        with_dead_letters(store);
        doom();
        store.delete_topic("q", NOW).unwrap();
        assert!(store.status(NOW).unwrap().topics.is_empty());
    });
    with_a_death_at_each_step(|store, doom| {
        let topic = store.topic("h", History).unwrap();
        send(&topic, "a");
        let mut builder = BatchBuilder::new();
        builder
            .push(klog::TimestampMs(1), None, Some(b"b"), std::iter::empty())
            .unwrap();
        let batch = builder.finish(&BatchOptions::default()).unwrap().to_vec();
        doom();
        assert_eq!(admin::append(&topic, 0, batch, false).unwrap(), Offset(1));
        assert_eq!(texts(&read(&topic)), "a b");
    });
}

/// Runs `call` in a client of a store with the table `t`. Its owner dies at each step in turn, and `others` runs before the client
/// notices. Returns each result with the values of the table afterwards, or `None` if that is gone.
fn with_a_paused_client<T>(
    others: fn(&Sim),
    call: impl Fn(&Store) -> T,
) -> Vec<(T, Option<String>)> {
    let mut results = Vec::new();
    loop {
        let sim = Arc::new(Sim::new());
        let owner = sim.start();
        let client = sim.start();
        client.store().topic("t", Table).unwrap();
        let machine = Arc::clone(&sim);
        client.pause_when_disconnected(move || others(&machine));
        owner.die_after(results.len() as u64);
        let result = call(client.store());
        if !owner.is_dead() {
            return results;
        }
        let exists = !client.store().status(NOW).unwrap().topics.is_empty();
        results.push((
            result,
            exists.then(|| texts(&read(&client.store().named("t")))),
        ));
    }
}

#[test]
fn a_paused_client_learns_the_outcome_after_compaction_and_further_owners() {
    let others = |sim: &Sim| {
        for _ in 0..3 {
            let process = sim.start();
            process.store().named("t").send("k", "later").unwrap();
            process.kill();
        }
        let manager = sim.manager(Access::Own, &[]);
        let log = manager.log(&TopicPartition::new("t", 0)).unwrap();
        let options = with(|options: &mut CleanOptions<'_>| options.roll = Roll::First);
        assert!(manager.clean(&log, &options).unwrap().is_some());
    };
    let mut results = with_a_paused_client(others, |store| {
        store.named("t").send("k", "own").unwrap().offset.0
    });
    results.dedup();
    // A write that was not stored comes last. One that was stays overwritten.
    assert_eq!(
        results,
        [(3, Some("later own".into())), (0, Some("later".into()))]
    );
}

#[test]
fn a_repeated_deletion_spares_a_new_topic_of_that_name() {
    let others = |sim: &Sim| {
        let process = sim.start();
        if process.store().status(NOW).unwrap().topics.is_empty() {
            send(&process.store().topic("t", Table).unwrap(), "new");
        }
    };
    let mut results = with_a_paused_client(others, |store| store.delete_topic("t", NOW).unwrap());
    results.dedup();
    assert_eq!(results, [((), None), ((), Some("new".into()))]);
}

#[test]
fn without_proof_the_outcome_is_unknown() {
    let recreate = |sim: &Sim| {
        let process = sim.start();
        process.store().delete_topic("t", NOW).unwrap();
        process.store().topic("t", Table).unwrap();
    };
    let remove_session_files = |sim: &Sim| {
        for (path, _) in sim.fs.files_below(sim.dir.as_ref()) {
            if path.to_string_lossy().contains("klog.session.") {
                klog::FileSystem::remove_file(&sim.fs, &path).unwrap();
            }
        }
        // Another process is the owner, so that the client need not wait for a restore to go on.
        std::mem::forget(sim.start());
    };
    for others in [recreate, remove_session_files] {
        let mut results = with_a_paused_client(others, |store| store.named("t").send("k", "v"));
        assert!(
            results
                .iter()
                .all(|(_, values)| values.as_deref() != Some("v v"))
        );
        fails(results.pop().unwrap().0, ErrorKind::OutcomeUnknown, "");
    }
}

#[test]
fn a_failed_write_does_not_claim_the_records_that_took_its_offsets() {
    for (file, count) in [("h-0/0", 1), ("klog.journal", 2)] {
        let sim = Sim::new();
        let owner = sim.start();
        let client = sim.start();
        let topic = declare(client.store(), "h", History, |options| {
            options.partitions = Some(2);
        })
        .unwrap();
        let key_in = |partition| {
            (0..=255)
                .find(|key| klog::partition_for_key(&[*key], 2).unwrap() == partition)
                .unwrap()
        };
        let records = |value: &str| -> Vec<_> {
            (0..count)
                .map(|partition| Message::new([key_in(partition)], value))
                .collect()
        };
        topic.send_all(records("first"), NOW).unwrap();
        let (own, other) = (owner.store().named("h"), records("other"));
        client.pause_when_disconnected(move || drop(own.send_all(other, NOW).unwrap()));
        client.set_mishap(Some(SimMishap::BreakBeforeReply));
        sim.fs.inject(Fault::once(OpKind::Write, file, libc::EPERM));
        assert_eq!(
            topic.send_all(records("own"), NOW).unwrap()[0],
            position(0, 2)
        );
        assert_eq!(texts(&read(&topic)[..3]), "first other own");
    }
}

#[test]
fn receipts_cost_no_sync_and_a_write_needs_none_on_a_full_disk() {
    let sim = Sim::new();
    let owner = sim.start();
    let client = sim.start();
    send(&owner.store().topic("h", History).unwrap(), "a");
    let syncs_of = |process: &SimProcess| {
        let before = sim.fs.counts();
        (0..50).for_each(|_| send(&process.store().named("h"), "a"));
        let after = sim.fs.counts();
        (
            after.syncs - before.syncs,
            after.dir_syncs - before.dir_syncs,
        )
    };
    assert_eq!(syncs_of(&client), syncs_of(&owner));
    let files = sim.fs.files_below(sim.dir.as_ref());
    let sessions = files
        .iter()
        .filter(|(path, _)| path.to_string_lossy().contains("klog.session."));
    assert!((1..100).contains(&sessions.map(|(_, content)| content.len()).sum::<usize>()));
    sim.fs.inject(Fault {
        times: u64::MAX,
        ..Fault::once(OpKind::Write, "klog.session.", libc::ENOSPC)
    });
    assert_eq!(
        client.store().named("h").send("k", "v").unwrap(),
        position(0, 101)
    );
}
