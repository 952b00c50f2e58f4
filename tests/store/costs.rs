//! The counts of syncs, bytes and wake-ups. Each holds at ten times the topics or the data too.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Barrier, Mutex};
use std::time::Duration;

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Message, Setting, SimProcess, StoreOptions, Topic, TopicOptions};
use klog::unstable::format::writer_history::WrittenBy;
use klog::unstable::io::sim::{Counts, Fault, OpKind};
use klog::{Offset, SimFs, Store};

use crate::setup::*;
use crate::support::asleep::{in_proc, sleeps, thread_id};
use crate::support::random::Random;

const MB: u64 = 1_000_000;

struct Cost {
    syncs: u64,
    bytes_read: u64,
}

fn cost_of(disk: &SimFs, work: impl FnOnce()) -> Cost {
    let syncs = |counts: &Counts| counts.syncs + counts.dir_syncs;
    let before = disk.counts();
    work();
    let after = disk.counts();
    Cost {
        syncs: syncs(&after) - syncs(&before),
        bytes_read: after.bytes_read - before.bytes_read,
    }
}

fn deferring() -> StoreOptions {
    with(|options: &mut StoreOptions| options.defer_sync = true)
}

fn fill_topics(store: &Store, count: usize) {
    for number in 0..count {
        send(&store.topic(&format!("t{number}"), Queue).unwrap(), "a");
    }
}

fn send_and_close(process: &SimProcess) {
    send(&process.store().topic("t0", Queue).unwrap(), "b");
    process.store().close().unwrap();
}

/// Records of 1000 bytes, whose keys are their numbers.
fn numbered(numbers: std::ops::Range<usize>, fill: u8) -> Vec<Message> {
    let record = |number: usize| Message::new(number.to_string(), vec![fill; 1000]);
    numbers.map(record).collect()
}

fn value(topic: &Topic, key: &str) -> Option<Vec<u8>> {
    topic.get(key, NOW).unwrap()?.message.value
}

#[test]
fn a_short_run_syncs_only_the_topic_that_it_uses() {
    for topics in [10, 100] {
        let sim = Sim::new();
        fill_topics(sim.start().store(), topics);
        let clean = cost_of(&sim.fs, || send_and_close(&sim.start()));
        assert!(clean.syncs <= 10, "{} with {topics} topics", clean.syncs);
        sim.start().kill();
        let killed = cost_of(&sim.fs, || {
            let process = sim.start();
            send(&process.store().topic("t0", Queue).unwrap(), "b");
            process.kill();
        });
        assert!(killed.syncs <= 15, "{} with {topics} topics", killed.syncs);
        let restarted = sim.with_disk(sim.fs.after_power_cut(1)).start();
        assert_eq!(texts(&read(&restarted.store().named("t0"))), "a b b");
        // The first clean shutdown vouches for the files that recovery has rebuilt, and so syncs them.
        send_and_close(&sim.start());
        let again = cost_of(&sim.fs, || send_and_close(&sim.start()));
        assert_eq!(again.syncs, clean.syncs);
    }
}

#[test]
fn a_new_store_takes_few_syncs_for_its_first_send() {
    let sim = Sim::at("/home/data");
    klog::unstable::io::create_dir_all(&sim.fs, Path::new("/home")).unwrap();
    let first_run = cost_of(&sim.fs, || send_and_close(&sim.start()));
    assert_eq!(first_run.syncs, 14);
    // None was left to the next run.
    let idle_run = cost_of(&sim.fs, || sim.start().store().close().unwrap());
    assert_eq!(idle_run.syncs, 4);
}

/// Also after a kill at any step of the first run, which the next owner must not take for durable.
#[test]
fn a_power_cut_during_the_first_run_loses_nothing_that_has_returned() {
    let sim = Sim::at("/new/store");
    sim.fs.record_moments();
    let process = sim.start();
    let queue = process.store().topic("t0", Queue).unwrap();
    let before_declared = sim.fs.take_moments();
    sim.fs.record_moments();
    send(&queue, "a");
    let before_sent = sim.fs.take_moments();
    sim.fs.record_moments();
    process.store().close().unwrap();
    let identity = |disk: &SimFs| {
        klog::unstable::io::read_file(disk, Path::new("/new/store/klog.store")).unwrap()
    };
    let stored = identity(&sim.fs);
    assert!(stored.is_some());
    let mut later = sim.fs.take_moments();
    later.push(sim.fs.clone());
    let check = |disk: &SimFs, is_declared: bool, allowed: &[&str]| {
        for seed in 0..6 {
            let restarted = sim.with_disk(disk.after_power_cut(seed)).start();
            let store = restarted.store();
            assert!(!is_declared || topic_status(store, "t0").kind == Some(Queue));
            let found = texts(&read(&store.topic("t0", Queue).unwrap()));
            assert!(allowed.contains(&&*found), "{found:?}");
            store.verify(&soon()).unwrap();
        }
    };
    for (moments, is_declared, allowed, after_next) in [
        (before_declared, false, &[""][..], &["b"][..]),
        (before_sent, true, &["", "a"], &["b", "a b"]),
        (later, true, &["a"], &["a b"]),
    ] {
        for moment in moments {
            check(&moment, is_declared, allowed);
            assert!(
                !is_declared
                    || (0..6).all(|seed| identity(&moment.after_power_cut(seed)) == stored)
            );
            let killed = sim.with_disk(moment.after_kill());
            let next = killed.start();
            send(&next.store().topic("t0", Queue).unwrap(), "b");
            check(&killed.fs, true, after_next);
        }
    }
}

/// Such a log ends at its checkpointed recovery point, but that end is not synced.
#[test]
fn recovery_syncs_a_truncation_that_a_kill_has_interrupted() {
    let partition = klog::TopicPartition::new("t0", 0);
    let end_of = |sim: &Sim| {
        let manager = sim.manager(klog::Access::Own, &[]);
        let end = manager.log(&partition).unwrap().end_offset();
        manager.abandon();
        end
    };
    let sim = Sim::new();
    send(&sim.start().store().topic("t0", Queue).unwrap(), "a b c");
    let manager = sim.manager(klog::Access::Own, &[]);
    let log = manager.log(&partition).unwrap();
    sim.fs.record_moments();
    manager.truncate_to(&log, klog::Offset(1)).unwrap();
    for moment in sim.fs.take_moments() {
        let killed = sim.with_disk(moment.after_kill());
        let end = end_of(&killed);
        for seed in 0..8 {
            assert_eq!(end_of(&sim.with_disk(killed.fs.after_power_cut(seed))), end);
        }
    }
}

#[test]
fn a_takeover_reads_little_of_a_long_history() {
    for megabytes in [8, 80] {
        let sim = Sim::new();
        let owner = sim.start();
        let history = owner.store().topic("h", History).unwrap();
        for _ in 0..megabytes / 2 {
            history.send_all(numbered(0..2000, 1), NOW).unwrap();
            sim.clock.advance(1);
            owner.tick();
        }
        owner.kill();
        let takeover = cost_of(&sim.fs, || {
            let next = sim.start();
            let position = next.store().named("h").send("k", "v").unwrap();
            assert_eq!(position.offset.0, megabytes * 1000);
            next.kill();
        });
        assert!(takeover.bytes_read <= 45 * MB, "{}", takeover.bytes_read);
    }
}

/// The snapshot that shortens a takeover lies between entries of the journal, which are still replayed.
#[test]
fn transactions_on_both_sides_of_a_checkpoint_survive_a_power_cut() {
    let sim = Sim::new();
    let owner = sim.start();
    let store = owner.store();
    let history = store.topic("h", History).unwrap();
    let table = store.topic("t", Table).unwrap();
    let commit = |text: &str| {
        let outcome = store.update(NOW, |tx| {
            tx.send(&history, "k", text)?;
            tx.send(&table, "k", text)
        });
        outcome.unwrap();
    };
    for _ in 0..10 {
        history.send_all(numbered(0..500, 1), NOW).unwrap();
    }
    commit("before");
    sim.clock.advance(61_000);
    owner.tick();
    let files = sim.fs.files_below(Path::new("/data/h-0"));
    let mut names = files.iter().map(|(path, _)| path.to_str().unwrap());
    assert!(names.any(|name| name.ends_with("5001.snapshot")));
    commit("after");
    for seed in 0..8 {
        let restarted = sim.with_disk(sim.fs.after_power_cut(seed)).start();
        for name in ["h", "t"] {
            assert_eq!(
                value(&restarted.store().named(name), "k").unwrap(),
                b"after"
            );
        }
    }
}

#[test]
fn workers_share_the_sync_of_their_transactions() {
    for workers in [8, 80] {
        let sim = Sim::new();
        let process = sim.start();
        let store = process.store();
        let queue = store.topic("q", Queue).unwrap();
        let table = store.topic("t", Table).unwrap();
        queue.send_all(numbered(0..workers + 1, 1), NOW).unwrap();
        queue.send("0", "next").unwrap();
        let jobs = worker(&queue, &retries(3, 0));
        let mut held = jobs.receive_many(100, NOW).unwrap();
        let finish = |job: &klog::store::Delivery| {
            let outcome = store.update(NOW, |tx| {
                tx.send(&table, job.key.clone().unwrap(), "done")?;
                tx.ack(job.token)
            });
            outcome.unwrap();
        };
        // The first transaction creates the journal.
        finish(&held.pop().unwrap());
        let shared = cost_of(&sim.fs, || {
            sim.gate.hold(held.iter().map(|job| || finish(job)), || ());
        });
        let syncs = shared.syncs as usize;
        assert!(syncs * 10 <= workers * 3, "{syncs} for {workers} jobs");
        assert_eq!(texts(&drain(&jobs)), "next");
        let restarted = sim.with_disk(sim.fs.after_power_cut(1)).start();
        assert_eq!(group_status(restarted.store()).lag, 1);
        assert_eq!(read(&restarted.store().named("t")).len(), workers + 1);
    }
}

#[test]
fn the_next_job_of_a_key_waits_for_the_sync_of_its_transaction() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let queue = store.topic("q", Queue).unwrap();
    let table = store.topic("t", Table).unwrap();
    send(&queue, "a1 a2 a3");
    let jobs = worker(&queue, &retries(3, 0));
    let finish = |job: klog::store::Delivery| {
        let outcome = store.update(NOW, |tx| {
            tx.send(&table, "k", text(&job))?;
            tx.ack(job.token)
        });
        outcome.unwrap();
    };
    // The first transaction creates the journal.
    finish(jobs.receive(NOW).unwrap());
    let second = jobs.receive(NOW).unwrap();
    let calls: [Box<dyn FnOnce() + Send>; 2] = [
        Box::new(|| finish(second)),
        Box::new(|| {
            let third = jobs.receive(&soon()).unwrap();
            assert!(!sim.gate.is_holding());
            assert_eq!(text(&third), "a3");
            let restarted = sim.with_disk(sim.fs.after_power_cut(1)).start();
            assert_eq!(value(&restarted.store().named("t"), "k").unwrap(), b"a2");
        }),
    ];
    sim.gate.hold(calls, || assert!(sim.gate.is_holding()));
}

#[test]
fn calls_that_write_other_logs_or_none_pass_the_sync_of_a_transaction() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let queue = store.topic("q", Queue).unwrap();
    let table = store.topic("t", Table).unwrap();
    let other = store.topic("other", Queue).unwrap();
    send(&queue, "a b");
    send(&other, "x y");
    let jobs = worker(&queue, &retries(3, 0));
    let ordered = other.subscribe("g").unwrap();
    assert_eq!(text(&ordered.receive(NOW).unwrap()), "x");
    let finish = |job: klog::store::Delivery| {
        let outcome = store.update(NOW, |tx| {
            tx.send(&table, "k", text(&job))?;
            tx.ack(job.token)
        });
        outcome.unwrap();
    };
    finish(jobs.receive(NOW).unwrap());
    let job = jobs.receive(NOW).unwrap();
    sim.gate.hold([|| finish(job)], || {
        assert_eq!(value(&table, "k").unwrap(), b"a");
        assert_eq!(texts(&read(&table)), "a");
        send(&other, "z");
        assert_eq!(texts(&drain(&ordered)), "y z");
        assert!(sim.gate.is_holding());
    });
}

#[test]
fn a_condition_sees_a_send_that_waits_for_its_sync() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let table = store.topic("t", Table).unwrap();
    table.send("k", "old").unwrap();
    let turn = Barrier::new(2);
    let runs = AtomicUsize::new(0);
    let append_plus = || {
        store.update(&soon(), |tx| {
            let is_first = runs.fetch_add(1, SeqCst) == 0;
            let found = tx.get(&table, "k", &soon())?.unwrap();
            if is_first {
                turn.wait();
                turn.wait();
            }
            tx.send(&table, "k", format!("{}+", text(&found)))
        })
    };
    std::thread::scope(|threads| {
        let transaction = threads.spawn(append_plus);
        turn.wait();
        sim.gate.hold([|| table.send("k", "new").unwrap()], || {
            turn.wait();
            eventually(|| runs.load(SeqCst) == 2);
            assert!(sim.gate.is_holding());
        });
        transaction.join().unwrap().unwrap();
    });
    assert_eq!(value(&table, "k").unwrap(), b"new+");
}

#[test]
fn a_get_returns_the_durable_value_while_a_send_waits_for_its_sync() {
    let sim = Sim::new();
    let process = sim.start();
    let table = process.store().topic("t", Table).unwrap();
    table.send("k", "old").unwrap();
    assert_eq!(value(&table, "k").unwrap(), b"old");
    let records = [Message::new("k", "new"), Message::new("added", "new")];
    let sends = records.map(|record| || table.send_all(vec![record], NOW).unwrap());
    sim.gate.hold(sends, || {
        assert!(sim.gate.is_holding());
        assert_eq!(value(&table, "k").unwrap(), b"old");
        assert_eq!(value(&table, "added"), None);
    });
    assert_eq!(value(&table, "k").unwrap(), b"new");
    assert_eq!(value(&table, "added").unwrap(), b"new");
}

fn declare_partitions(process: &SimProcess, name: &str, partitions: u32) -> Topic {
    declare(process.store(), name, Queue, |options| {
        options.partitions = Some(partitions);
    })
    .unwrap()
}

/// A simulated process has no threads, so each sync that is counted is one that the send has waited for.
/// Each run follows a clean shutdown or a kill, and sends to none, some or all of the partitions. Some runs then empty the topic.
#[test]
fn the_first_deferred_send_waits_for_no_sync() {
    for seed in 0..6 {
        let mut random = Random::new(seed);
        let partitions = *random.pick(&[1, 3, 8]);
        let (mut sim, mut sent) = (Sim::new(), 0);
        for run in 0..8 {
            let process = sim.start_with(deferring());
            let topic = if run == 0 || random.once_in(2) {
                declare_partitions(&process, "t", partitions)
            } else {
                let options = TopicOptions::default();
                process.store().declare("t", None, &options, NOW).unwrap()
            };
            for _ in 0..2 {
                let count = *random.pick(&[0, 1, 20]);
                for record in numbered(sent..sent + count, b'a') {
                    let send = || drop(topic.send_all(vec![record], NOW).unwrap());
                    assert_eq!(cost_of(&sim.fs, send).syncs, 0, "seed {seed}, run {run}");
                }
                sent += count;
                if random.once_in(3) {
                    let age = |max_age_ms| {
                        let options =
                            with(|options: &mut TopicOptions| options.max_age_ms = max_age_ms);
                        process.store().declare("t", None, &options, NOW).unwrap();
                    };
                    age(Setting::Limit(1000));
                    sim.clock.advance(YEAR_MS);
                    process.tick();
                    assert_eq!(topic_status(process.store(), "t").bytes, 0);
                    age(Setting::Unlimited);
                    sent = 0;
                }
            }
            if random.once_in(2) {
                process.store().close().unwrap();
            }
            sim = sim.with_disk(sim.fs.after_kill());
        }
        let process = sim.start();
        assert_eq!(read(&process.store().named("t")).len(), sent);
        process.store().verify(&soon()).unwrap();
    }
}

#[test]
fn only_the_first_declaration_of_a_deferring_handle_starts_writers() {
    const PARTITIONS: u32 = 20;
    let sim = Sim::new();
    let declarations = |options: StoreOptions| {
        let process = sim.start_with(options);
        let declare = || drop(declare_partitions(&process, "t", PARTITIONS));
        let syncs = [(); 2].map(|()| cost_of(&sim.fs, declare).syncs);
        let topic = process.store().named("t");
        topic.send_all(numbered(0..500, b'a'), NOW).unwrap();
        process.store().close().unwrap();
        syncs
    };
    declarations(StoreOptions::default());
    let [first, second] = declarations(StoreOptions::default());
    assert!(first < PARTITIONS.into(), "{first}");
    assert_eq!(
        declarations(deferring()),
        [first + 2 * u64::from(PARTITIONS), second]
    );
}

#[test]
fn a_consumer_is_not_held_up_if_no_writer_can_start() {
    for kind in [OpKind::Create, OpKind::Write, OpKind::Sync, OpKind::Rename] {
        for errno in [libc::ENOSPC, libc::EDQUOT, libc::EIO] {
            let sim = Sim::new();
            let process = sim.start();
            send(&declare_partitions(&process, "t", 1), "a");
            process.store().close().unwrap();
            let process = sim.start_with(deferring());
            sim.fs.inject(Fault::once(kind, "klog.writers.tmp", errno));
            let topic = declare_partitions(&process, "t", 1);
            let group = topic.subscribe("g").unwrap();
            process
                .store()
                .ack(group.receive(NOW).unwrap().token, NOW)
                .unwrap();
            // The send starts the writer.
            assert!(
                cost_of(&sim.fs, || send(&topic, "b")).syncs >= 2,
                "{kind:?} {errno}"
            );
        }
    }
}

/// The kernel may write a deferred record back at any time.
#[test]
fn a_deferred_record_that_survives_a_power_cut_has_a_new_writer() {
    let sim = Sim::new();
    send_and_close(&sim.start());
    sim.fs.record_moments();
    let process = sim.start_with(deferring());
    send_and_close(&process);
    let mut survivors = 0;
    for moment in sim.fs.take_moments() {
        for seed in 0..6 {
            let restarted = sim.with_disk(moment.after_power_cut(seed));
            let manager = restarted.manager(klog::Access::Own, &[]);
            let log = manager.log(&klog::TopicPartition::new("t0", 0)).unwrap();
            let history = log.writer_history().unwrap();
            assert_eq!(history.writer_of(Offset(0)), WrittenBy::Creator);
            if log.end_offset() > Offset(1) {
                assert!(matches!(history.writer_of(Offset(1)), WrittenBy::Writer(_)));
                survivors += 1;
            }
        }
    }
    assert!(survivors > 0);
}

#[test]
fn a_deferred_send_to_a_table_needs_no_sync_and_stays_atomic() {
    for count in [20, 200] {
        let sim = Sim::new();
        let process = sim.start_with(deferring());
        let table = process.store().topic("t", Table).unwrap();
        table.send_all(numbered(0..1, 0), NOW).unwrap();
        process.tick();
        let sent = cost_of(&sim.fs, || {
            table.send_all(numbered(0..count, 1), NOW).unwrap();
        });
        assert_eq!(sent.syncs, 0);
        for seed in 0..20 {
            let restarted = sim.with_disk(sim.fs.after_power_cut(seed)).start();
            let found = read(&restarted.store().named("t")).len();
            assert!([1, 1 + count].contains(&found), "{found} of {count}");
        }
    }
}

#[test]
fn a_get_reads_little_of_a_history_that_was_loaded_in_bulk() {
    for count in [900, 9000] {
        let sim = Sim::new();
        let process = sim.start();
        let history = process.store().topic("h", History).unwrap();
        history.send_all(numbered(0..count, 7), NOW).unwrap();
        let get_all = || {
            for number in (0..count).map(|number| number * 7919 % count) {
                let found = history.get(number.to_string(), NOW).unwrap().unwrap();
                assert_eq!(found.offset.0, number as i64);
                assert_eq!(found.message.value, Some(vec![7; 1000]));
            }
        };
        let per_get = cost_of(&sim.fs, get_all).bytes_read / count as u64;
        assert!(per_get <= 32_000, "{per_get} bytes");
    }
}

#[test]
fn a_get_finds_corruption_in_its_piece_of_a_large_batch() {
    use std::os::unix::fs::FileExt;
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    let history = store.topic("h", History).unwrap();
    history.send_all(numbered(0..500, 7), NOW).unwrap();
    for key in ["1", "2", "3"] {
        assert_eq!(value(&history, key), Some(vec![7; 1000]));
    }
    let segment = dir.path().join("h-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    let key_at = bytes.windows(3).position(|key| key == b"250").unwrap();
    bytes[key_at + 100] = 8;
    let file = std::fs::File::options().write(true).open(segment).unwrap();
    file.write_all_at(&bytes, 0).unwrap();
    let error = history.get("250", NOW).unwrap_err();
    assert!(error.message().contains("corrupt"), "{error:?}");
}

#[test]
fn short_runs_keep_a_table_small() {
    let sim = Sim::new();
    for run in 1..=100 {
        let process = sim.start();
        let table = process.store().topic("t", Table).unwrap();
        table.send_all(numbered(0..1000, run), NOW).unwrap();
        process.store().close().unwrap();
        let bytes = sim.fs.bytes_used_below(Path::new("/data/t-0"));
        assert!(bytes <= 8 * MB, "{bytes} bytes after {run} runs");
    }
    let process = sim.start();
    assert_eq!(
        value(&process.store().named("t"), "9"),
        Some(vec![100; 1000])
    );
}

#[test]
fn transactions_on_one_key_seldom_run_again() {
    const THREADS: usize = 40;
    const EACH: usize = 10;
    both(|store, _| {
        let table = store.topic("t", Table).unwrap();
        table.send("k", "0").unwrap();
        let runs = AtomicUsize::new(0);
        let start = Barrier::new(THREADS);
        let increment = || {
            store.update(&soon(), |tx| {
                runs.fetch_add(1, SeqCst);
                let count: usize = text(&tx.get(&table, "k", &soon())?.unwrap())
                    .parse()
                    .unwrap();
                tx.send(&table, "k", (count + 1).to_string())
            })
        };
        std::thread::scope(|threads| {
            for _ in 0..THREADS {
                threads.spawn(|| {
                    start.wait();
                    (0..EACH).for_each(|_| increment().unwrap());
                });
            }
        });
        assert_eq!(value(&table, "k").unwrap(), b"400");
        let runs = runs.into_inner();
        assert!(runs <= 2 * THREADS * EACH, "{runs} runs");
    });
}

/// How often a thread has gone to sleep. `task` is its directory in `/proc`.
fn sleeps_of(task: impl AsRef<Path>) -> u64 {
    let status = std::fs::read_to_string(task.as_ref().join("status")).unwrap_or_default();
    let mut lines = status.lines();
    let count = lines.find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    count.map_or(0, |count| count.trim().parse().unwrap())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn an_idle_owner_seldom_wakes_up() {
    for topics in [10, 100] {
        let dir = tempfile::tempdir().unwrap();
        fill_topics(&Store::open(dir.path()).unwrap(), topics);
        let owner = owner_of(dir.path());
        let client = Store::open(dir.path()).unwrap();
        let tasks = in_proc(&format!("{}/task", owner_id(&client)));
        let wake_ups = || -> u64 {
            let tasks = std::fs::read_dir(&tasks).unwrap();
            tasks.map(|task| sleeps_of(task.unwrap().path())).sum()
        };
        // The first passes of the background tasks end in one of these periods.
        eventually(|| {
            let before = wake_ups();
            std::thread::sleep(Duration::from_secs(2));
            wake_ups().abs_diff(before) <= 10
        });
        drop(client);
        owner.end();
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn the_cleaner_starts_with_the_first_compacted_topic() {
    let dir = tempfile::tempdir().unwrap();
    fill_topics(&Store::open(dir.path()).unwrap(), 1);
    let owner = owner_of(dir.path());
    let client = Store::open(dir.path()).unwrap();
    let tasks = in_proc(&format!("{}/task", owner_id(&client)));
    let has_thread = |name: &str| {
        let mut tasks = std::fs::read_dir(&tasks).unwrap();
        tasks.any(|task| {
            std::fs::read_to_string(task.unwrap().path().join("comm"))
                .is_ok_and(|comm| comm.starts_with(name))
        })
    };
    eventually(|| has_thread("klog-background"));
    assert!(!has_thread("klog-cleaner"));
    client.topic("table", Table).unwrap();
    eventually(|| has_thread("klog-cleaner"));
    drop(client);
    owner.end();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn an_owner_has_three_threads_until_a_client_connects() {
    let dir = tempfile::tempdir().unwrap();
    fill_topics(&Store::open(dir.path()).unwrap(), 1);
    let owner = owner_of(dir.path());
    let tasks = in_proc(&format!("{}/task", owner.id()));
    let threads = || {
        let tasks = std::fs::read_dir(&tasks).unwrap();
        let mut names: Vec<_> = tasks
            .filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok())
            .filter_map(|comm| Some(comm.strip_prefix("klog-")?.trim().to_owned()))
            .collect();
        names.sort();
        names.join(" ")
    };
    eventually(|| threads() == "background server store");
    let client = Store::open(dir.path()).unwrap();
    assert_eq!(texts(&read(&client.named("t0"))), "a");
    eventually(|| threads().ends_with("server server store"));
    drop(client);
    owner.end();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn a_job_wakes_few_of_many_idle_workers() {
    const JOBS: u64 = 11;
    for workers in [8, 80] {
        both(|store, _| {
            let queue = store.topic("q", Queue).unwrap();
            let jobs = worker(&queue, &retries(3, 0));
            let ids = Mutex::new(Vec::new());
            let wake_ups = || -> u64 {
                let ids = ids.lock().unwrap().clone();
                let tasks = ids.iter().map(|id| in_proc(&format!("self/task/{id}")));
                tasks.map(sleeps_of).sum()
            };
            let all_sleep = || {
                let ids = ids.lock().unwrap().clone();
                ids.len() == workers && ids.into_iter().all(sleeps)
            };
            let work = || {
                ids.lock().unwrap().push(thread_id());
                while let Ok(job) = jobs.receive(&soon()) {
                    store.ack(job.token, &soon()).unwrap();
                }
            };
            let run_job = |_| {
                let before = wake_ups();
                send(&queue, "a");
                eventually(|| group_status(store).lag == 0 && all_sleep());
                wake_ups() - before
            };
            let mut counts: Vec<_> = std::thread::scope(|threads| {
                (0..workers).for_each(|_| _ = threads.spawn(work));
                eventually(all_sleep);
                let counts = (0..JOBS).map(run_job).collect();
                jobs.close();
                counts
            });
            // On a busy machine, the workers may all sleep before their first requests are answered. One job then counts those too.
            counts.sort_unstable();
            counts.pop();
            let per_job = counts.iter().sum::<u64>() / (JOBS - 1);
            assert!(per_job <= 20, "{counts:?} with {workers} workers");
        });
    }
}

#[test]
fn every_request_is_answered_beside_a_slow_get() {
    let dir = tempfile::tempdir().unwrap();
    let owner = owner_of(dir.path());
    let store = Store::open(dir.path()).unwrap();
    let large = store.topic("large", Table).unwrap();
    let small = store.topic("small", Table).unwrap();
    small.send("k", "v").unwrap();
    // The first get of each round reads all new records, which takes longer than the owner expects.
    for round in 0..5 {
        large.send_all(numbered(0..10_000, round), &soon()).unwrap();
        std::thread::scope(|threads| {
            let slow = threads.spawn(|| large.get("9999", &soon()).unwrap().unwrap());
            while !slow.is_finished() {
                assert_eq!(text(&small.get("k", &soon()).unwrap().unwrap()), "v");
            }
            assert_eq!(slow.join().unwrap().message.value, Some(vec![round; 1000]));
        });
    }
    drop(store);
    owner.end();
}

#[test]
fn workers_in_a_store_beyond_its_limit_sync_no_more_than_in_another() {
    let syncs_under = |limit: u64| {
        let sim = Sim::new();
        let first = sim.start();
        let (table, queue) = (
            first.store().topic("t", Table),
            first.store().topic("q", Queue),
        );
        table.unwrap().send_all(numbered(0..9000, 1), NOW).unwrap();
        let queue = queue.unwrap();
        queue.send_all(numbered(0..600, 1), NOW).unwrap();
        worker(&queue, &retries(3, 0)).close();
        first.store().close().unwrap();
        sim.start_with(limited(limit)).store().close().unwrap();
        let process = sim.start_with(limited(limit));
        let jobs = worker(&process.store().named("q"), &retries(3, 0));
        let work = || {
            for _ in 0..500 {
                let job = jobs.receive(NOW).unwrap();
                process.store().ack(job.token, NOW).unwrap();
            }
        };
        cost_of(&sim.fs, work).syncs
    };
    let (within, beyond) = (syncs_under(100 * MB), syncs_under(9 * MB));
    assert!(beyond <= within + 100, "{beyond} against {within}");
}
