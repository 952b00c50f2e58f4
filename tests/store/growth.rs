//! Costs that must not grow with a store's size or age. Each is counted at two sizes.

use std::collections::VecDeque;
use std::path::Path;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{Message, Setting};
use klog::{BackupOptions, FileSystem, SimFs, Store};

use crate::setup::*;

fn bytes_read(disk: &SimFs, work: impl FnOnce()) -> usize {
    let before = disk.counts().bytes_read;
    work();
    usize::try_from(disk.counts().bytes_read - before).unwrap()
}

fn files(sim: &Sim, log: &str, suffix: &str) -> Vec<String> {
    let entries = sim.fs.list(&Path::new(&sim.dir).join(log)).unwrap();
    let names = entries
        .into_iter()
        .map(|entry| entry.name.into_string().unwrap());
    names.filter(|name| name.ends_with(suffix)).collect()
}

#[test]
fn a_backlog_of_busy_keys_is_read_three_times_at_most() {
    for keys in [8, 40] {
        let sim = Sim::new();
        let process = sim.start();
        let queue = process.store().topic("q", Queue).unwrap();
        for key in 0..keys {
            queue
                .send_all(vec![Message::new(key.to_string(), [0; 4000]); 100], NOW)
                .unwrap();
        }
        let member = worker(&queue, &retries(3, 0));
        let read = bytes_read(&sim.fs, || {
            let mut running = VecDeque::from(drain(&member));
            for _ in 0..100 * keys {
                process
                    .store()
                    .ack(running.pop_front().unwrap().token, NOW)
                    .unwrap();
                running.extend(member.receive(NOW));
            }
        });
        assert!(read <= 3 * keys * 400_000, "{read} with {keys} keys");
    }
}

/// Each key's jobs are so few that the next key's ready job is near, and all keys advance in step.
#[test]
fn short_backlogs_of_many_busy_keys_are_read_a_few_times() {
    let small = [Queue, History, Ring, Table].map(|kind| (kind, 50, 60));
    for (kind, keys, jobs) in small
        .into_iter()
        .chain([(Queue, 500, 60), (Queue, 50, 600)])
    {
        let sim = Sim::new();
        let process = sim.start();
        let topic = declare(process.store(), "q", kind, |options| {
            options.max_bytes = Setting::Limit(1 << 30);
        })
        .unwrap();
        for key in 0..keys {
            let records = vec![Message::new(key.to_string(), [0; 5000]); jobs];
            topic.send_all(records, NOW).unwrap();
        }
        let member = worker(&topic, &retries(3, 0));
        let read = bytes_read(&sim.fs, || {
            for _ in 0..jobs {
                let running: Vec<_> = (0..keys).map(|_| member.receive(NOW).unwrap()).collect();
                for job in running {
                    process.store().ack(job.token, NOW).unwrap();
                }
            }
        });
        let percent = 100 * read / (keys * jobs * 5000);
        println!("{kind} with {keys} keys of {jobs} jobs: {percent}%");
        assert!(percent < 600);
    }
}

#[test]
fn the_backlogs_of_busy_queues_are_read_twice_at_most() {
    for queues in [8, 80] {
        let sim = Sim::new();
        let process = sim.start();
        let mut members = Vec::new();
        for number in 0..queues {
            let queue = process.store().topic(&format!("q{number}"), Queue).unwrap();
            queue
                .send_all(vec![Message::unkeyed([0; 1000]); 100], NOW)
                .unwrap();
            members.push(worker(&queue, &retries(3, 0)));
        }
        let read = bytes_read(&sim.fs, || {
            for member in members.iter().cycle().take(100 * queues) {
                process
                    .store()
                    .ack(member.receive(NOW).unwrap().token, NOW)
                    .unwrap();
            }
        });
        assert!(read <= 2 * queues * 100_000, "{read} with {queues} queues");
    }
}

#[test]
fn short_runs_fill_the_offset_index_even_if_earlier_ones_have_not() {
    let sim = Sim::new();
    let run = || {
        sim.clock.advance(1000);
        let process = sim.start();
        process
            .store()
            .topic("q", Queue)
            .unwrap()
            .send("k", [0; 3000])
            .unwrap();
    };
    for runs in [20, 200] {
        (0..runs).for_each(|_| run());
        let read = bytes_read(&sim.fs, run);
        assert!(read < 64_000, "{read} after {runs} runs");
    }
    let index = Path::new(&sim.dir).join(format!("q-0/{:020}.index", 0));
    sim.fs
        .open(&index, klog::unstable::io::OpenMode::Truncate)
        .unwrap();
    // A load checks the index from its last entry but one.
    (0..3).for_each(|_| run());
    let read = bytes_read(&sim.fs, run);
    assert!(read < 64_000, "{read} after an empty index");
    sim.start().store().verify(&soon()).unwrap();
}

#[test]
fn deleted_segments_leave_no_snapshots() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = process.store().topic("q", Queue).unwrap();
    let member = worker(&queue, &retries(3, 0));
    let pass_time = || {
        sim.clock.advance(11_000);
        process.tick();
    };
    for round in 0..10 {
        for _ in 0..7 {
            queue
                .send_all(vec![Message::unkeyed(vec![0; 900_000])], NOW)
                .unwrap();
        }
        pass_time();
        for job in drain(&member) {
            process.store().ack(job.token, NOW).unwrap();
        }
        pass_time();
        let left = files(&sim, "q-0", ".snapshot");
        assert!(left.len() <= 2, "{left:?} in round {round}");
    }
}

#[test]
fn retention_of_many_topics_runs_less_often_until_much_is_written() {
    for (topics, written_mb, seconds) in [(30, 0, 1), (300, 0, 3), (300, 13, 1)] {
        let sim = Sim::new();
        let process = sim.start();
        for number in 0..topics {
            process
                .store()
                .topic(&format!("t{number}"), History)
                .unwrap();
        }
        let brief = declare(process.store(), "brief", History, |options| {
            options.max_age_ms = Setting::Limit(1000);
        });
        let pass_second = || {
            sim.clock.advance(1001);
            process.tick();
        };
        pass_second();
        send(&brief.unwrap(), "a");
        for _ in 0..written_mb {
            process
                .store()
                .named("t0")
                .send("k", vec![0; 1_000_000])
                .unwrap();
        }
        let is_kept = || files(&sim, "brief-0", ".log") == [format!("{:020}.log", 0)];
        for _ in 0..seconds {
            assert!(is_kept());
            pass_second();
        }
        assert!(!is_kept(), "{topics} topics");
    }
}

#[test]
fn a_busy_client_keeps_none_of_many_others_waiting() {
    let dir = tempfile::tempdir().unwrap();
    drop(Store::open(dir.path()).unwrap());
    let owner = owner_of(dir.path());
    let open = |_| Store::open(dir.path()).unwrap().topic("t", Table).unwrap();
    let clients: Vec<_> = (0..24).map(open).collect();
    std::thread::scope(|threads| {
        let others = threads.spawn(|| {
            for client in &clients[1..] {
                std::thread::sleep(std::time::Duration::from_millis(10));
                client
                    .send_all(vec![Message::new("k", "v")], &soon())
                    .unwrap();
            }
        });
        while !others.is_finished() {
            clients[0].get("k", &soon()).unwrap();
        }
    });
    assert_eq!(clients[0].get("k", &soon()).unwrap().unwrap().offset.0, 22);
    drop(clients);
    owner.end();
}

#[test]
fn a_get_in_a_busy_small_table_reads_only_its_record() {
    for (kind, keys) in [(Table, 300), (History, 3000)] {
        let mut sim = Sim::new();
        sim.machine.set_index_tail_bytes(1000);
        let process = sim.start();
        let topic = process.store().topic("t", kind).unwrap();
        for value in [Some("old"), Some("new"), None] {
            let records = (0..keys)
                .filter(|key| value.is_some() || key % 7 == 0)
                .map(|key| {
                    let mut record = Message::new(key.to_string(), "");
                    record.value = value.map(Into::into);
                    record
                });
            topic.send_all(records.collect(), NOW).unwrap();
        }
        let get_all = || {
            for key in 0..=keys {
                let found = topic.get(key.to_string(), NOW).unwrap();
                assert_eq!(
                    found.as_ref().map(text),
                    (key % 7 != 0 && key < keys).then_some("new")
                );
            }
        };
        topic.get("0", NOW).unwrap();
        process.tick();
        let first = bytes_read(&sim.fs, || drop(topic.get("1", NOW)));
        assert!(first > 100, "there is no run");
        get_all();
        let read = bytes_read(&sim.fs, get_all);
        assert!(read < 20 * keys, "{read} with {keys} keys");
    }
}

#[test]
fn an_incremental_backup_reads_each_side_once() {
    for records in [60, 240] {
        let sim = Sim::new();
        let process = sim.start();
        let history = process.store().topic("h", History).unwrap();
        for _ in 0..records {
            sim.clock.advance(200);
            history.send("k", vec![0; 100_000]).unwrap();
        }
        process.tick();
        let back_up = || {
            history.send("k", "more").unwrap();
            process
                .store()
                .backup("/copy", BackupOptions::default(), &soon())
                .unwrap();
        };
        back_up();
        back_up();
        let read = bytes_read(&sim.fs, back_up);
        assert!(
            read < 2 * records * 100_000 + 2_000_000,
            "{read} with {records} records"
        );
        let index = format!("/copy/h-0/{:020}.index", 0);
        let index = sim
            .fs
            .open(Path::new(&index), klog::unstable::io::OpenMode::ReadWrite)
            .unwrap();
        index.write_at(&[1, 1], 86).unwrap();
        index.sync().unwrap();
        back_up();
        let copy = Sim::on(sim.fs.after_power_cut(1), "/copy", sim.now()).start();
        copy.store().verify(&soon()).unwrap();
        assert_eq!(topic_status(copy.store(), "h").records, records as u64 + 4);
    }
}
