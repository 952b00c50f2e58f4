//! The files of the key index are a cache: they make lookups cheap, never change an answer, and give way to records.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog::TopicKind::{History, Ring, Table};
use klog::store::{KeyRange, Message, Setting, SimProcess, StoreOptions, Topic};
use klog::unstable::io::sim::{Fault, OpKind};
use klog::unstable::io::{OpenMode, create_dir_all};
use klog::{
    Access, AppendOptions, BackupOptions, BatchBuilder, CleanOptions, ErrorKind, FileSystem, Log,
    Manager, Offset, Pass, ProducerId, ProducerStamp, Roll, SimFs, TopicPartition, TxnMarker,
};

use crate::keys::{all, count, events};
use crate::setup::*;

type Files = Vec<(PathBuf, Vec<u8>)>;

/// A machine on which an index gets a file for every 20 KB.
pub(crate) fn machine(disk: SimFs) -> Sim {
    let mut sim = Sim::new().with_disk(disk);
    sim.machine.set_index_tail_bytes(20_000);
    sim
}

pub(crate) fn index_files(sim: &Sim) -> Files {
    let mut files = sim.fs.files_below(Path::new(&sim.dir));
    files.retain(|(path, _)| path.iter().any(|part| part == "klog-keys"));
    files
}

fn put_files(sim: &Sim, files: &Files) {
    for (path, content) in files {
        create_dir_all(&sim.fs, path.parent().unwrap()).unwrap();
        let file = sim.fs.open(path, OpenMode::Truncate).unwrap();
        file.write_at(content, 0).unwrap();
    }
}

fn key(number: usize) -> String {
    format!("key-{number:06}")
}

/// Sends `value` to each key of a range, 100 at a time, with the upkeep in between.
fn fill(process: &SimProcess, topic: &Topic, keys: std::ops::Range<usize>, value: &str) {
    let records: Vec<_> = keys
        .map(|number| Message::new(key(number), format!("{value:100}")))
        .collect();
    for batch in records.chunks(100) {
        topic.send_all(batch.to_vec(), NOW).unwrap();
        process.tick();
    }
}

/// A closed store whose table `t` and history `h` have 1,000 keys and their index files.
fn indexed() -> Sim {
    let sim = machine(SimFs::new());
    let process = sim.start();
    for (name, kind) in [("t", Table), ("h", History)] {
        let topic = process.store().topic(name, kind).unwrap();
        topic.get("", NOW).unwrap();
        fill(&process, &topic, 0..1000, "old");
        fill(&process, &topic, 0..300, "new");
    }
    drop(process);
    assert!(index_files(&sim).len() >= 4);
    sim
}

/// Compares the lookups of a new owner, and of a read-only store before it, with a read of all records.
#[track_caller]
fn assert_right(sim: &Sim) {
    for read_only in [true, false] {
        let before = index_files(sim);
        let process = sim.start_with(with(|options: &mut StoreOptions| {
            options.read_only = read_only;
        }));
        for topic in ["t", "h"].map(|name| process.store().named(name)) {
            let mut by_key = BTreeMap::<_, Vec<_>>::new();
            for mut record in read(&topic) {
                record.missed = 0;
                record.token = klog::store::Token::default();
                by_key
                    .entry(record.key.clone().unwrap())
                    .or_default()
                    .push(record);
            }
            let latest = by_key.values().filter_map(|records| records.last());
            let latest: Vec<_> = latest.filter(|one| one.value.is_some()).cloned().collect();
            assert_eq!(count(&topic), latest.len() as u64);
            for key in (0..1400).step_by(50).map(|number| key(number).into_bytes()) {
                let records = by_key.remove(&key).unwrap_or_default();
                let present = records.last().filter(|one| one.value.is_some());
                assert_eq!(topic.get(key.clone(), NOW).unwrap().as_ref(), present);
                assert!(topic.name() == "t" || events(&topic, key) == records);
            }
            assert!(all(&topic) == latest);
        }
        drop(process);
        assert!(!read_only || index_files(sim) == before);
    }
}

/// Changes both logs without a store. Then puts the old index files back, as a program that does not know them leaves them.
fn change_behind_its_back(change: impl Fn(&Sim, &Manager, &std::sync::Arc<Log>)) {
    let sim = indexed();
    let files = index_files(&sim);
    let manager = sim.manager(Access::Own, &[]);
    for name in ["t", "h"] {
        change(
            &sim,
            &manager,
            &manager.log(&TopicPartition::new(name, 0)).unwrap(),
        );
    }
    manager.close().unwrap();
    put_files(&sim, &files);
    assert_right(&sim);
}

fn append(log: &Log, keys: std::ops::Range<usize>, value: Option<&str>, options: &AppendOptions) {
    let mut builder = BatchBuilder::new();
    let value = value.map(|value| format!("{value:100}").into_bytes());
    for key in keys.map(key) {
        builder
            .push(
                log.now(),
                Some(key.as_bytes()),
                value.as_deref(),
                [].into_iter(),
            )
            .unwrap();
    }
    log.append(&mut builder, options).unwrap();
}

#[test]
fn a_truncation_and_other_records_of_the_same_size_are_noticed() {
    for keeps_writer_history in [true, false] {
        change_behind_its_back(|sim, manager, log| {
            manager.truncate_to(log, Offset(1100)).unwrap();
            for first in [1100, 1200] {
                append(
                    log,
                    first..first + 100,
                    Some("other"),
                    &AppendOptions::default(),
                );
            }
            // A broker does not maintain that file.
            if !keeps_writer_history {
                sim.fs.remove_file(&log.dir().join("klog.writers")).unwrap();
            }
        });
    }
}

#[test]
fn an_erasure_by_an_older_release_is_noticed() {
    change_behind_its_back(|_, manager, log| {
        let erased = manager.erase_key(log, key(50).as_bytes(), Pass::Apply, None);
        assert_eq!(erased.unwrap().records, 2);
    });
}

#[test]
fn tombstones_that_expired_before_they_were_indexed_are_noticed() {
    change_behind_its_back(|sim, manager, log| {
        append(log, 400..600, None, &AppendOptions::default());
        for _ in 0..3 * usize::from(&*log.partition().topic == "t") {
            append(log, 0..1, Some("last"), &AppendOptions::default());
            let options = with(|options: &mut CleanOptions<'_>| {
                options.roll = Roll::First;
                options.min_dirty_ratio = Some(0.0);
            });
            manager.clean(log, &options).unwrap();
            sim.clock.advance(YEAR_MS);
        }
    });
}

#[test]
fn the_transactions_of_a_broker_count_once_they_are_committed() {
    let sim = indexed();
    let manager = sim.manager(Access::Own, &[]);
    let log = manager.log(&TopicPartition::new("h", 0)).unwrap();
    let begin = |producer: i64, keys, value| {
        let options = with(|options: &mut AppendOptions| {
            options.producer = Some(ProducerStamp {
                id: ProducerId(producer),
                epoch: 0,
                base_sequence: 0,
                is_transactional: true,
            });
        });
        append(&log, keys, Some(value), &options);
    };
    let end = |producer: i64, commit: bool| {
        let marker = TxnMarker {
            producer_id: ProducerId(producer),
            producer_epoch: 0,
            commit,
            coordinator_epoch: 0,
        };
        log.append_marker(&marker, &AppendOptions::default())
            .unwrap();
    };
    begin(1, 0..500, "committed");
    begin(2, 0..500, "aborted");
    append(&log, 1..2, Some("plain"), &AppendOptions::default());
    end(2, false);
    end(1, true);
    begin(3, 0..500, "open");
    append(&log, 2..3, Some("later"), &AppendOptions::default());
    manager.close().unwrap();
    for _ in 0..2 {
        let process = sim.start();
        let history = process.store().named("h");
        let found = [0, 1, 2].map(|number| texts(&events(&history, key(number))));
        let expected = [
            "old new committed",
            "old new committed plain",
            "old new committed later",
        ];
        assert_eq!(found, expected);
        assert_eq!(texts(&all(&history)[..3]), "committed plain later");
    }
}

#[test]
fn a_restore_over_newer_index_files_is_noticed() {
    let sim = indexed();
    let older = machine(sim.fs.after_kill());
    for (sim, keys) in [(&sim, 1000..1400), (&older, 100..500)] {
        let process = sim.start();
        for name in ["t", "h"] {
            fill(
                &process,
                &process.store().named(name),
                keys.clone(),
                "since",
            );
        }
    }
    put_files(&older, &index_files(&sim));
    assert_right(&older);
}

#[test]
fn a_missing_truncated_or_corrupt_file_is_rebuilt() {
    let sim = indexed();
    for (path, content) in index_files(&sim) {
        let zeroed = |at: usize| {
            let mut changed = content.clone();
            changed[at..content.len().min(at + 1024)].fill(0);
            Some(changed)
        };
        let half = content.len() / 2;
        let cut = Some(content[..half].to_vec());
        for damaged in [
            None,
            Some(Vec::new()),
            cut,
            zeroed(0),
            zeroed(half),
            zeroed(content.len() - 30),
        ] {
            let sim = machine(sim.fs.after_kill());
            sim.fs.remove_file(&path).unwrap();
            put_files(
                &sim,
                &Vec::from_iter(damaged.map(|bytes| (path.clone(), bytes))),
            );
            assert_right(&sim);
            assert!(index_files(&sim).iter().all(|(other, _)| *other != path));
            assert!(first_get_bytes(&sim, "t") < 40_000);
        }
    }
}

/// The bytes that a new owner reads for its first get.
fn first_get_bytes(sim: &Sim, topic: &str) -> u64 {
    let process = sim.start();
    let before = sim.fs.counts().bytes_read;
    assert!(
        process
            .store()
            .named(topic)
            .get(key(7), NOW)
            .unwrap()
            .is_some()
    );
    sim.fs.counts().bytes_read - before
}

#[test]
fn the_first_get_after_a_restart_or_a_kill_reads_little() {
    for keys in [3000, 30_000] {
        let sim = machine(SimFs::new());
        let process = sim.start();
        fill(
            &process,
            &process.store().topic("t", Table).unwrap(),
            0..keys,
            "v",
        );
        let killed = machine(sim.fs.after_kill());
        drop(process);
        for sim in [sim, killed] {
            let bytes = first_get_bytes(&sim, "t");
            assert!(bytes < 60_000, "{bytes} bytes for {keys} keys");
            assert!(index_files(&sim).len() < 16);
        }
    }
}

#[test]
fn after_a_compaction_the_index_is_rebuilt_without_a_lookup() {
    let sim = machine(SimFs::new());
    let process = sim.start();
    let table = process.store().topic("t", Table).unwrap();
    for value in ["first", "second", "third"] {
        fill(&process, &table, 0..15_000, value);
    }
    drop(table);
    // The close compacts it.
    drop(process);
    assert!(first_get_bytes(&sim, "t") < 60_000);
    let process = sim.start();
    assert!(topic_status(process.store(), "t").bytes < 2_500_000);
    assert!(
        all(&process.store().named("t"))
            .iter()
            .all(|one| text(one) == "third")
    );
}

#[test]
fn it_is_never_synced_and_a_history_gets_it_at_its_first_lookup() {
    let sim = machine(SimFs::new());
    let process = sim.start();
    let history = process.store().topic("h", History).unwrap();
    fill(&process, &history, 0..1000, "v");
    drop((history, process));
    assert_eq!(index_files(&sim), []);
    let process = sim.start();
    let history = process.store().named("h");
    sim.fs.start_trace();
    assert_eq!(events(&history, key(1)).len(), 1);
    drop((history, process));
    // From now on it is maintained, with or without lookups.
    let process = sim.start();
    fill(&process, &process.store().named("h"), 1000..5000, "v");
    drop(process);
    let mut trace = sim.fs.trace();
    trace.retain(|op| op.path.iter().any(|part| part == "klog-keys"));
    assert!(trace.iter().any(|op| op.kind == OpKind::Write));
    assert!(
        trace
            .iter()
            .all(|op| !matches!(op.kind, OpKind::Sync | OpKind::SyncDir))
    );
    assert!(first_get_bytes(&sim, "h") < 40_000);
}

#[test]
fn it_gives_way_to_records_at_a_limit_and_on_a_full_disk() {
    for is_limit in [true, false] {
        let stored = [false, true].map(|is_looked_up| {
            let sim = machine(SimFs::new());
            let process = if is_limit {
                sim.start_with(limited(2 << 20))
            } else {
                sim.fs.set_capacity(2 << 20);
                sim.start()
            };
            let history = process.store().topic("h", History).unwrap();
            let mut most_files = 0;
            let mut stored = 0;
            let refusal = loop {
                if is_looked_up {
                    assert_eq!(
                        history
                            .count_keys(&KeyRange::prefix("key-0000"), NOW)
                            .unwrap(),
                        stored.min(100) as u64
                    );
                }
                let records =
                    (stored..stored + 100).map(|number| Message::new(key(number), [0; 100]));
                match history.send_all(records.collect(), NOW) {
                    Ok(_) => stored += 100,
                    Err(refusal) => break refusal,
                }
                process.tick();
                most_files = most_files.max(index_files(&sim).len());
            };
            assert!(matches!(
                refusal.kind(),
                ErrorKind::LogFull | ErrorKind::NoSpace
            ));
            assert_eq!(most_files > 0, is_looked_up);
            assert_eq!(all(&history).len(), stored);
            assert_eq!(index_files(&sim), []);
            stored
        });
        assert_eq!(stored[0], stored[1]);
    }
}

#[test]
fn it_goes_before_a_ring_loses_a_record_and_returns_when_there_is_space() {
    let sim = indexed();
    let process = sim.start_with(limited(2 << 20));
    let store = process.store();
    let ring = store.topic("r", Ring).unwrap();
    while read(&ring)
        .first()
        .is_none_or(|first| first.offset == Offset::ZERO)
    {
        ring.send("", vec![0; 50_000]).unwrap();
    }
    assert_eq!(index_files(&sim), []);
    assert_eq!(count(&store.named("t")), 1000);
    store.delete_topic("r", NOW).unwrap();
    sim.clock.advance(YEAR_MS);
    process.tick();
    assert_ne!(index_files(&sim), []);
}

#[test]
fn an_erasure_reaches_it_and_a_backup_has_none() {
    let sim = indexed();
    let backup = || {
        let process = sim.start();
        process
            .store()
            .backup("/copy", BackupOptions::default(), &soon())
            .unwrap();
    };
    backup();
    let mut copy = Sim::on(sim.fs.clone(), "/copy", sim.now());
    copy.machine.set_index_tail_bytes(20_000);
    assert_eq!(index_files(&copy), []);
    assert_right(&copy);
    assert_ne!(index_files(&copy), []);
    let manager = sim.manager(Access::Own, &[]);
    for name in ["t", "h"] {
        let log = manager.log(&TopicPartition::new(name, 0)).unwrap();
        manager
            .erase_key(&log, key(0).as_bytes(), Pass::Apply, None)
            .unwrap();
    }
    manager.close().unwrap();
    assert_eq!(index_files(&machine(sim.fs.after_power_cut(1))), []);
    backup();
    assert_eq!(index_files(&copy), []);
}

/// With `KLOG_WRITE_FIXTURE=DIR` it first writes such a store into DIR, from which the archive is made.
#[test]
fn the_index_files_of_version_1_are_used() {
    if let Some(target) = std::env::var_os("KLOG_WRITE_FIXTURE") {
        for (path, content) in indexed().fs.files_below(Path::new("/data")) {
            let path = Path::new(&target).join(path.strip_prefix("/data").unwrap());
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
    }
    let mut sim = Sim::at("/keys-v1");
    sim.machine.set_index_tail_bytes(20_000);
    let sim = crate::formats::unpack("keys-v1", sim);
    let files = index_files(&sim);
    assert!(files.len() >= 4);
    assert_right(&sim);
    let process = sim.start();
    // Each key passes the filter of its run.
    for number in 0..1000 {
        let expected = if number < 300 { "old new" } else { "old" };
        assert_eq!(
            texts(&events(&process.store().named("h"), key(number))),
            expected
        );
    }
    assert_eq!(index_files(&sim), files);
}

#[test]
fn a_topic_of_many_partitions_is_scanned_after_all_their_files_gave_way() {
    let sim = machine(SimFs::new());
    let process = sim.start_with(limited(16 << 20));
    let table = declare(process.store(), "t", Table, |options| {
        options.partitions = Some(48);
    })
    .unwrap();
    fill(&process, &table, 0..2000, "v");
    assert_eq!(count(&table), 2000);
    assert!(index_files(&sim).len() >= 48);
    let ring = process.store().topic("r", Ring).unwrap();
    for _ in 0..200 {
        ring.send("", vec![0; 100_000]).unwrap();
    }
    assert_eq!(index_files(&sim), []);
    assert_eq!(all(&table).len(), 2000);
}

#[test]
fn the_files_of_a_topic_that_cannot_be_loaded_give_way_beside_foreign_entries() {
    let sim = indexed();
    let killed = sim.start();
    killed.store().named("h").send("k", "v").unwrap();
    killed.kill();
    let foreign = [
        ("/data/h-0/klog-keys/notes/mine".into(), b"kept".to_vec()),
        ("/data/t-0/klog-keys/mine".into(), b"kept".to_vec()),
    ];
    put_files(&sim, &foreign.to_vec());
    sim.fs.inject(Fault {
        times: u64::MAX,
        ..Fault::once(OpKind::Open, "h-0/00000000000000000000.log", libc::EACCES)
    });
    let process = sim.start_with(limited(2 << 20));
    assert!(topic_status(process.store(), "h").error.is_some());
    let other = process.store().topic("other", History).unwrap();
    while other.send("", vec![0; 20_000]).is_ok() {}
    assert_eq!(index_files(&sim), foreign);
}

#[test]
fn it_goes_with_the_records_even_if_nobody_looks_up_a_key() {
    let stopped = indexed();
    let manager = stopped.manager(Access::Own, &[]);
    let log = manager.log(&TopicPartition::new("h", 0)).unwrap();
    manager.delete_records(&log, log.end_offset()).unwrap();
    manager.close().unwrap();
    let running = indexed();
    let process = running.start();
    declare(process.store(), "h", History, |options| {
        options.max_age_ms = Setting::Limit(1000);
    })
    .unwrap();
    running.clock.advance(YEAR_MS);
    process.tick();
    for sim in [&stopped, &running] {
        let files = index_files(sim);
        assert!(!files.is_empty() && files.iter().all(|(path, _)| path.starts_with("/data/t-0")));
    }
}

#[test]
fn long_keys_are_stored_once_and_found() {
    let sim = machine(SimFs::new());
    let process = sim.start();
    let history = process.store().topic("h", History).unwrap();
    let mut random = crate::support::random::Random::new(3);
    let mut keys: Vec<_> = [3, 300, 3000, 20_000, 300_000]
        .repeat(3)
        .into_iter()
        .map(|len| random.bytes(len))
        .collect();
    keys.extend([vec![0xff; 20_000], vec![0xff; 20_001], vec![0; 20_000]]);
    let copies = |key: &[u8]| if key.len() < 100_000 { 40 } else { 1 };
    for key in &keys {
        history
            .send_all(vec![Message::new(key.clone(), "v"); copies(key)], NOW)
            .unwrap();
    }
    keys.sort();
    assert!(crate::keys::keys_of(&all(&history)) == keys);
    for key in &keys {
        assert_eq!(events(&history, key.clone()).len(), copies(key));
    }
    let bytes: usize = index_files(&sim)
        .iter()
        .map(|(_, content)| content.len())
        .sum();
    assert!(bytes < 2_000_000, "{bytes}");
}
