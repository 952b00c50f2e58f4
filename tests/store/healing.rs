//! A store continues after I/O errors, a full disk, a deleted socket and a paused owner.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Message, SimMishap, StoreOptions, SubscribeOptions};
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{CancelToken, ErrorKind, Patience, Store};

use crate::setup::*;

fn fail_syncs(sim: &Sim, path_part: &str, times: u64) {
    sim.fs.inject(Fault {
        times,
        ..Fault::once(OpKind::Sync, path_part, libc::EIO)
    });
}

/// Also fails the syncs of directories, without which the store cannot even open.
fn fail_all_syncs(sim: &Sim) {
    fail_syncs(sim, "", u64::MAX);
    sim.fs.inject(Fault {
        times: u64::MAX,
        ..Fault::once(OpKind::SyncDir, "", libc::EIO)
    });
}

fn deferring() -> StoreOptions {
    let mut options = recording();
    options.defer_sync = true;
    options
}

#[test]
fn one_failed_sync_fails_one_send() {
    let sim = Sim::new();
    let processes = [sim.start(), sim.start()];
    processes[0].store().topic("q", Queue).unwrap();
    for (round, process) in processes.iter().enumerate() {
        sim.clock.advance(YEAR_MS);
        let queue = process.store().named("q");
        send(&queue, "a");
        fail_syncs(&sim, ".log", 1);
        fails(
            queue.send("k", "lost"),
            ErrorKind::OutcomeUnknown,
            "cannot sync",
        );
        for other in &processes {
            send(&other.store().named("q"), "b");
        }
        assert_eq!(read(&queue).len(), 3 * (round + 1));
    }
}

#[test]
fn while_the_disk_fails_status_does_and_recovery_is_tried_ever_less_often() {
    let sim = Sim::at("/failing");
    let process = sim.start_with(recording());
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a");
    fail_all_syncs(&sim);
    fails(queue.send("k", "lost"), ErrorKind::OutcomeUnknown, "");
    let mut attempts_at = Vec::new();
    for ms in (0..20_000).step_by(50) {
        sim.fs.start_trace();
        fails(
            process.store().status(&Patience::ENDLESS),
            ErrorKind::KafkaStorage,
            "cannot sync",
        );
        let has_tried = sim
            .fs
            .trace()
            .iter()
            .any(|op| op.path.ends_with("klog.owner.lock"));
        attempts_at.extend(has_tried.then_some(ms));
        sim.clock.advance(50);
    }
    assert_eq!(
        attempts_at,
        [0, 50, 150, 350, 750, 1550, 3150, 6350, 11_350, 16_350]
    );
    fails(
        queue.send_all(vec![Message::unkeyed("b")], NOW),
        ErrorKind::KafkaStorage,
        "is recovering",
    );
    sim.fs.clear_faults();
    sim.clock.advance(5000);
    send(&queue, "c");
    assert_eq!(texts(&read(&queue)), "a c");
    let warnings = warnings_about("/failing");
    assert!(
        warnings.len() < 8 && warnings[0].contains("cannot sync"),
        "{warnings:?}"
    );
    assert!(warnings.last().unwrap().contains("has recovered"));
}

#[test]
fn work_outlasts_a_failing_disk() {
    let sim = Sim::at("/working");
    let process = sim.start_with(recording());
    let queue = process.store().topic("q", Queue).unwrap();
    let history = process.store().topic("h", History).unwrap();
    send(&queue, "a b c");
    let runs = AtomicUsize::new(0);
    let mut options = retries(5, 0);
    options.stop_at_end = true;
    std::thread::scope(|threads| {
        let work = threads.spawn(|| {
            queue.work("w", 1, &options, &CancelToken::default(), |job| {
                if runs.fetch_add(1, SeqCst) == 1 {
                    fail_all_syncs(&sim);
                }
                Ok(history.send("k", text(job)).map(drop)?)
            })
        });
        eventually(|| warnings_about("/working").len() >= 2);
        sim.fs.clear_faults();
        sim.clock.advance(5000);
        work.join().unwrap().unwrap();
    });
    assert_eq!(texts(&read(&history)), "a b c");
}

#[test]
fn a_job_whose_acknowledgement_a_failed_sync_has_lost_runs_again() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    send(&queue, "a1 a2 b");
    let jobs = worker(&queue, &retries(5, 0));
    let held = drain(&jobs);
    process.tick();
    process.store().ack(held[0].token, NOW).unwrap();
    fail_syncs(&sim, "__consumer_offsets", 1);
    process.tick();
    assert_eq!((&*texts(&held), &*texts(&drain(&jobs))), ("a1 b", "a1"));
    process.store().ack(held[1].token, NOW).unwrap();
}

#[test]
fn a_reader_of_lost_deferred_sends_skips_none_of_their_successors() {
    let sim = Sim::new();
    let owner = sim.start();
    let client = sim.start_with(deferring());
    let table = client.store().topic("t", Table).unwrap();
    send(&table, "a");
    let readers = [table.subscribe("g").unwrap(), reader(&table, |_| ())];
    owner.tick();
    send(&table, "b1 c1");
    let received = readers.each_ref().map(drain);
    let mut values = Vec::new();
    client
        .store()
        .update(NOW, |tx| {
            values.extend(tx.get(&table, "b", NOW)?);
            if values.len() == 1 {
                fail_syncs(&sim, "t-0", 1);
                owner.tick();
                send(&owner.store().named("t"), "b2 c2 d2");
            }
            Ok::<_, klog::Error>(())
        })
        .unwrap();
    assert_eq!(texts(&values), "b1 b2");
    fails(
        client.store().ack(received[0][2].token, NOW),
        ErrorKind::NotHeld,
        "",
    );
    assert_eq!(
        readers.each_ref().map(|one| texts(&drain(one))),
        ["a b2 c2 d2", "b2 c2 d2"]
    );
    fails(
        client.store().close(),
        ErrorKind::KafkaStorage,
        "has lost sends",
    );
}

#[test]
fn lost_deferred_sends_are_reported_however_the_connection_ends() {
    // The warning names no store, so the list that all tests share cannot show which handle gave it.
    static WARNINGS: AtomicUsize = AtomicUsize::new(0);
    let mut options = deferring();
    options.on_warning = Some(|text| {
        if text.contains("has lost sends") {
            WARNINGS.fetch_add(1, SeqCst);
        }
    });
    for ending in ["close", "kill", "reconnect"] {
        WARNINGS.store(0, SeqCst);
        let sim = Sim::new();
        let owner = sim.start();
        let [client, other] = [0; 2].map(|_| sim.start_with(options.clone()));
        let queue = client.store().topic("q", Queue).unwrap();
        send(&other.store().named("q"), "a");
        owner.tick();
        send(&queue, "lost");
        fail_syncs(&sim, "q-0/00000000000000000000.log", 1);
        match ending {
            "close" => assert!(owner.store().close().is_err()),
            "kill" => {
                owner.tick();
                owner.kill();
            }
            _ => {
                client.set_mishap(Some(SimMishap::BreakBeforeReply));
                client.store().status(NOW).unwrap();
                owner.tick();
            }
        }
        send(&queue, "b c");
        assert_eq!(texts(&read(&queue)), "a b c", "{ending}");
        if ending == "kill" {
            client.tick();
            assert_eq!(WARNINGS.load(SeqCst), 1);
        }
        fails(
            client.store().close(),
            ErrorKind::KafkaStorage,
            "has lost sends",
        );
        other.store().close().unwrap();
    }
}

#[test]
fn a_log_that_cannot_be_synced_fails_the_status_and_holds_up_no_other_topic() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    let history = process.store().topic("h", History).unwrap();
    send(&queue, "a");
    fail_syncs(&sim, "q-0", u64::MAX);
    fails(queue.send("k", "lost"), ErrorKind::OutcomeUnknown, "");
    send(&history, "a");
    fails(process.store().status(NOW), ErrorKind::DirOffline, "q-0");
    fails(
        queue.send_all(vec![Message::unkeyed("b")], NOW),
        ErrorKind::DirOffline,
        "is recovering",
    );
    sim.fs.clear_faults();
    std::thread::scope(|threads| {
        threads.spawn(|| send(&queue, "c"));
        process.tick();
    });
    assert_eq!(texts(&read(&queue)), "a c");
    assert_eq!(topic_status(process.store(), "q").error, None);
}

#[test]
fn a_log_that_failed_to_load_in_a_takeover_loads_later() {
    let sim = Sim::new();
    let owner = sim.start();
    let client = sim.start();
    let queue = client.store().topic("q", Queue).unwrap();
    send(&queue, "a");
    let jobs = worker(&queue, &retries(5, 0));
    owner.kill();
    sim.fs.inject(Fault::once(
        OpKind::Read,
        "q-0/00000000000000000000.log",
        libc::EIO,
    ));
    fails(client.store().status(NOW), ErrorKind::DirOffline, "q-0");
    std::thread::scope(|threads| {
        let receive = threads.spawn(|| jobs.receive(&Patience::ENDLESS));
        client.tick();
        assert_eq!(text(&receive.join().unwrap().unwrap()), "a");
    });
}

#[test]
fn an_owner_that_started_on_a_full_disk_serves_others_later() {
    let sim = Sim::new();
    send(&sim.start().store().topic("q", Queue).unwrap(), "a");
    sim.fs.inject(Fault {
        times: u64::MAX,
        ..Fault::once(OpKind::Create, "klog.owner.lock", libc::ENOSPC)
    });
    let owner = sim.start();
    sim.fs.clear_faults();
    fails(
        sim.machine.start(&recording()).map(drop),
        ErrorKind::DirLocked,
        "",
    );
    owner.tick();
    assert_eq!(texts(&read(&sim.start().store().named("q"))), "a");
}

#[test]
fn deleted_sockets_and_locks_are_created_again() {
    let files = |dir: &Path, prefix: &str| {
        let mut entries: Vec<_> = fs::read_dir(dir).unwrap().map(Result::unwrap).collect();
        entries.retain(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
        entries
    };
    for prefixes in [
        &["klog.socket"][..],
        &["klog.session."],
        &["klog.session.", "klog.owner.lock", "klog.socket"],
    ] {
        let dir = tempfile::tempdir().unwrap();
        let [owner, client] = [0; 2].map(|_| Store::open(&dir).unwrap());
        let queue = client.topic("q", Queue).unwrap();
        for entry in prefixes.iter().flat_map(|prefix| files(dir.path(), prefix)) {
            fs::remove_file(entry.path()).unwrap();
        }
        eventually(|| files(dir.path(), "klog.session.").len() == 2);
        eventually(|| dir.path().join("klog.socket").exists());
        send(&Store::open(&dir).unwrap().named("q"), "a");
        send(&queue, "b");
        assert_eq!(texts(&read(&owner.named("q"))), "a b");
    }
}

#[test]
fn only_a_subscription_without_a_timeout_outlasts_a_paused_owner() {
    let sim = Sim::new();
    let _owner = sim.start();
    let client = sim.start_with(recording());
    let store = client.store();
    let queue = store.topic("q", Queue).unwrap();
    send(&queue, "a b");
    let paused = || {
        assert_eq!(client.set_mishap(Some(SimMishap::PauseBeforeRead)), None);
        &Patience::ENDLESS
    };
    let member = queue
        .subscribe_with(Some("g"), &SubscribeOptions::default(), paused())
        .unwrap();
    let records = member.receive_many(2, paused()).unwrap();
    store.ack(records[0].token, paused()).unwrap();
    store
        .update(paused(), |tx| tx.ack(records[1].token))
        .unwrap();
    assert_eq!(
        warnings_about("keeps waiting: the call timed out: the owner is paused").len(),
        1
    );
    fails(store.status(paused()), ErrorKind::TimedOut, "");
    fails(
        queue.send_all(vec![Message::unkeyed("c")], paused()),
        ErrorKind::OutcomeUnknown,
        "",
    );
    paused();
    fails(member.receive(&soon()), ErrorKind::TimedOut, "paused");
}

#[test]
fn the_answers_of_a_stopped_worker_do_not_outlast_a_paused_owner() {
    let sim = Sim::new();
    let _owner = sim.start();
    let client = sim.start_with(recording());
    let store = client.store();
    let queue = store.topic("q", Queue).unwrap();
    send(&queue, "a b c");
    let stop = CancelToken::default();
    let jobs = worker(&queue, &retries(5, 0));
    let held = jobs.receive_many(3, &NOW.cancelled_by(&stop)).unwrap();
    let paused = || {
        assert_eq!(client.set_mishap(Some(SimMishap::PauseBeforeRead)), None);
        &Patience::ENDLESS
    };
    store.ack(held[0].token, paused()).unwrap();
    stop.fire();
    fails(
        store.ack(held[1].token, paused()),
        ErrorKind::TimedOut,
        "paused",
    );
    fails(
        store.update(paused(), |tx| tx.ack(held[2].token)),
        ErrorKind::OutcomeUnknown,
        "paused",
    );
    store.ack(held[1].token, &Patience::ENDLESS).unwrap();
}

#[test]
fn power_loss_does_not_undo_the_first_configuration_of_a_log_once_it_was_loaded() {
    use klog::{Access, FileSystem};

    let sim = Sim::new();
    let process = sim.start();
    send(&process.store().topic("t", History).unwrap(), "a");
    process.store().close().unwrap();
    sim.fs
        .remove_file("/data/t-0/klog.properties".as_ref())
        .unwrap();
    sim.fs.sync_dir("/data/t-0".as_ref()).unwrap();
    let (manager, mut set) = (sim.manager(Access::Own, &[]), klog::ConfigSet::topic());
    set.set("retention.ms", "12345").unwrap();
    sim.fs.record_moments();
    manager
        .alter_topic_config("t", &set.topic_overrides().unwrap(), &[])
        .unwrap();

    let has_change =
        |manager: &klog::Manager| manager.logs()[0].config().retention_ms == Some(12345);
    let mut changed_loads = 0;
    for moment in sim.fs.take_moments() {
        let restarted = sim.with_disk(moment.after_kill());
        let loaded = restarted.manager(Access::Own, &[]);
        if has_change(&loaded) {
            changed_loads += 1;
            for seed in 0..20 {
                let cut = sim.with_disk(restarted.fs.after_power_cut(seed));
                assert!(has_change(&cut.manager(Access::Own, &[])));
            }
        }
    }
    assert!(changed_loads > 1);
}

#[test]
fn a_transaction_waits_only_once_for_a_paused_owner() {
    let sim = Sim::new();
    let _owner = sim.start();
    let client = sim.start();
    let table = client.store().topic("t", klog::TopicKind::Table).unwrap();
    let pause = Some(SimMishap::PauseBeforeRead);
    let outcome = client.store().update(NOW, |tx| {
        tx.get(&table, "first", NOW)?;
        client.set_mishap(pause);
        let second = tx.get(&table, "second", NOW);
        assert_eq!(client.set_mishap(pause), None);
        second
    });
    fails(outcome, ErrorKind::TimedOut, "paused");
    assert_eq!(client.set_mishap(None), pause);
}
