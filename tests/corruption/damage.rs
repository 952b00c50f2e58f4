//! Removes, empties, shortens or flips each file of a log directory, a store and a copy, after a close and after a crash.
//!
//! Each call must then give the result of the undamaged directory, or an error. After `klog repair`, every intact record must be readable,
//! and no offset may be given out again.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::support::copying::copy;
use klog::store::{Message, Setting, StoreOptions};
use klog::unstable::repair::{Method, apply};
use klog::{
    CursorOptions, FileSystem, FindingKind, Log, Manager, Offset, Patience, RealFs, Store, Task,
    TimeTarget, TimestampMs, TopicKind, WriteDurability,
};

use crate::support::engine::{Home, NOW, append, log, rec};
use crate::support::random::Random;
use crate::support::tree;

const SEGMENT_RECORDS: i64 = 20;
const END: i64 = 4 * SEGMENT_RECORDS;
/// The log start offset of `events-0`.
const START: i64 = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Harm {
    Remove,
    Empty,
    Shorten,
    Flip,
}

impl Harm {
    fn apply(self, path: &Path, random: &mut Random) {
        let mut bytes = fs::read(path).unwrap();
        match self {
            Self::Remove => return fs::remove_file(path).unwrap(),
            _ if bytes.is_empty() => {}
            Self::Empty => bytes.clear(),
            Self::Shorten => {
                let mut len = random.below(bytes.len());
                // A cut between two batches or index entries leaves a file that is valid by itself.
                if random.once_in(2) {
                    len -= len % unit_of(path, &bytes);
                }
                bytes.truncate(len);
            }
            Self::Flip => {
                let at = random.below(bytes.len());
                bytes[at] ^= 1 << random.below(8);
            }
        }
        fs::write(path, bytes).unwrap();
    }
}

fn unit_of(path: &Path, bytes: &[u8]) -> usize {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("log") => 12 + u32::from_be_bytes(bytes[8..12].try_into().unwrap()) as usize,
        Some("timeindex") => 12,
        _ => 8,
    }
}

/// The result of each call, by its name. `None` is an error.
type Results = BTreeMap<String, Option<String>>;

fn value(offset: i64) -> String {
    format!("value {offset:03} {}", "v".repeat(60))
}

/// One record in each segment is newer than all after it, so that only the end of the time index knows it.
fn timestamp(offset: i64) -> i64 {
    let is_newest = offset % SEGMENT_RECORDS == 7;
    NOW + if is_newest { 1000 + offset } else { offset }
}

fn new_home() -> Home {
    Home::new()
        .with_klog_defaults()
        .set_for("events", "index.interval.bytes", 300)
        .set_for("prices", "cleanup.policy", "compact")
        .set_for("prices", "min.compaction.lag.ms", 1_000_000)
}

fn write_logs(is_crashed: bool) -> Home {
    let home = new_home();
    let manager = home.open();
    for name in ["events-0", "prices-0"] {
        let log = log(&manager, name);
        for offset in 0..END {
            if offset > 0 && offset % SEGMENT_RECORDS == 0 {
                log.roll().unwrap();
            }
            append(
                &log,
                &[rec(
                    timestamp(offset),
                    &format!("{offset:03}"),
                    &value(offset),
                )],
            );
        }
    }
    let events = log(&manager, "events-0");
    manager.delete_records(&events, Offset(START)).unwrap();
    manager
        .commit_offset(&events, "mail", Offset(33), WriteDurability::Synced)
        .unwrap();
    if is_crashed {
        manager.flush_all().unwrap();
        manager.run(Task::Retention).unwrap();
        manager.checkpoint().unwrap();
        manager.abandon();
    } else {
        manager.close().unwrap();
    }
    home
}

fn records(log: &Arc<Log>) -> klog::Result<Vec<(i64, String)>> {
    let mut cursor = log.cursor(log.start_offset(), CursorOptions::default());
    let mut found = Vec::new();
    loop {
        let read = cursor.next_records(100)?;
        if read.is_empty() {
            return Ok(found);
        }
        for record in read.iter() {
            let value = String::from_utf8_lossy(record.value.unwrap_or_default());
            found.push((record.offset.0, value.into_owned()));
        }
    }
}

fn call_logs(manager: &Manager) -> Results {
    let mut results = Results::new();
    for topic in ["events", "prices"] {
        let log = manager.log(&klog::TopicPartition::new(topic, 0));
        let mut call = |name: &str, run: &dyn Fn(&Arc<Log>) -> klog::Result<String>| {
            let result = log.clone().and_then(|log| run(&log));
            results.insert(format!("{topic}: {name}"), result.ok());
        };
        call("read", &|log| Ok(format!("{:?}", records(log)?)));
        call("end", &|log| {
            // A read-only log ends at corruption, and reports that to a reader.
            records(log).map(|_| log.end_offset().to_string())
        });
        call("commit", &|log| {
            Ok(format!("{:?}", manager.committed_offset(log, "mail")?))
        });
        for time in [6, 1007, 1020, 1047, 1060] {
            call(&format!("lookup {time}"), &|log| {
                records(log)?;
                let found = log.offset_for_timestamp(TimeTarget::At(TimestampMs(NOW + time)))?;
                Ok(format!("{:?}", found.map(|found| found.offset)))
            });
        }
    }
    results
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let content = tree::content(dir).into_iter();
    content
        .filter(|(_, bytes)| bytes.is_some())
        .map(|(path, _)| path)
        .collect()
}

/// Damages each file of `source` in each way, each time in a new copy of it.
fn for_each_harm(source: &Home, random: &mut Random, mut check: impl FnMut(&Home, &Path, Harm)) {
    for file in files_below(&source.dir) {
        for harm in [Harm::Remove, Harm::Empty, Harm::Shorten, Harm::Flip] {
            let damaged = source.copied();
            harm.apply(&damaged.dir.join(&file), random);
            println!("{harm:?} {}", file.display());
            check(&damaged, &file, harm);
        }
    }
}

fn assert_same_or_error(found: &Results, expected: &Results, is_excused: impl Fn(&str) -> bool) {
    for (call, result) in found {
        if result.is_some() && !is_excused(call) {
            assert_eq!(result, &expected[call], "{call}");
        }
    }
}

/// docs/operating/corruption.md lists these.
fn is_excused(file: &Path, harm: Harm, call: &str) -> bool {
    // Removing the oldest segment of a log that is not compacted is only a warning.
    let is_oldest = file == Path::new("events-0/00000000000000000000.log");
    let frees_disk = is_oldest && matches!(harm, Harm::Remove | Harm::Empty | Harm::Shorten);
    // A checkpoint has no checksum, so a digit that changes into another one can raise the log start offset.
    let raises_start = file == Path::new("log-start-offset-checkpoint") && harm == Harm::Flip;
    // Without its id, the log looks like another one, which a group reads from the start.
    let loses_id = file.ends_with("klog.properties") && harm != Harm::Flip;
    loses_id && call == "events: commit"
        || (frees_disk || raises_start) && call.starts_with("events")
}

fn real_fs() -> Arc<dyn FileSystem> {
    Arc::new(RealFs)
}

pub(crate) fn repair(home: &Home, method: Method) {
    let quarantine = home.dir.with_extension("quarantine");
    apply(
        &real_fs(),
        &home.dir,
        &[],
        &home.config(),
        &quarantine,
        method,
    )
    .unwrap();
}

/// The offsets whose batches are still in the segments of `dir` as they are in those of `healthy`.
fn intact_offsets(healthy: &Path, dir: &Path) -> Vec<i64> {
    let mut intact = Vec::new();
    for base in (0..END).step_by(SEGMENT_RECORDS as usize) {
        let name = format!("{base:020}.log");
        let before = fs::read(healthy.join(&name)).unwrap();
        let after = fs::read(dir.join(&name)).unwrap_or_default();
        let size = before.len() / SEGMENT_RECORDS as usize;
        for (offset, (old, new)) in (base..).zip(before.chunks(size).zip(after.chunks(size))) {
            if old == new {
                intact.push(offset);
            }
        }
    }
    intact
}

fn check_repair(healthy: &Home, damaged: &Home, file: &Path, harm: Harm) {
    let intact = |name| intact_offsets(&healthy.dir.join(name), &damaged.dir.join(name));
    let expected =
        [("events-0", START), ("prices-0", 0)].map(|(name, start)| (name, start, intact(name)));
    repair(damaged, Method::ByLog);
    let manager = damaged.open();
    assert_eq!(manager.failed_logs().len(), 0, "{:?}", manager.report());
    for (name, start, intact) in expected {
        let log = log(&manager, name);
        let may_raise_end =
            file == Path::new("recovery-point-offset-checkpoint") && harm == Harm::Flip;
        let end = log.end_offset().0;
        assert!(
            end == END || may_raise_end && end > END,
            "{name} ends at {end}"
        );
        let found = records(&log).unwrap();
        assert!(
            found
                .iter()
                .all(|(offset, read)| *offset >= start && *read == value(*offset))
        );
        let may_raise_start = is_excused(file, harm, name) && file.extension().is_none();
        for offset in intact
            .into_iter()
            .filter(|offset| *offset >= start && !may_raise_start)
        {
            assert!(
                found.iter().any(|(read, _)| *read == offset),
                "{name} lacks {offset}"
            );
        }
    }
}

fn check_logs(healthy: &Home, random: &mut Random) {
    let expected = call_logs(&healthy.copied().open());
    assert!(expected.values().all(Option::is_some));
    for_each_harm(healthy, random, |damaged, file, harm| {
        let check = |manager: &Manager| {
            assert_same_or_error(&call_logs(manager), &expected, |call| {
                is_excused(file, harm, call)
            });
        };
        check(&damaged.follow());
        let backup = new_home();
        let copied = copy(
            &real_fs(),
            &damaged.dir,
            &backup.dir,
            &[],
            &damaged.config(),
        );
        // A copy keeps the proof of a loss. One that ends at corruption is marked as incomplete instead.
        let is_complete = !backup.dir.join("klog.incomplete").exists();
        if copied.is_ok_and(|(_, found)| {
            is_complete || found.iter().all(|f| f.kind != FindingKind::Failed)
        }) {
            check(&backup.open());
        }
        // A restart must not forget the loss.
        let reopened = damaged.copied();
        for _ in 0..2 {
            let manager = reopened.open();
            check(&manager);
            manager.close().unwrap();
        }
        check_repair(healthy, damaged, file, harm);
    });
}

#[test]
fn a_damaged_file_of_a_closed_log_changes_no_result() {
    check_logs(&write_logs(false), &mut Random::from_env("damage"));
}

#[test]
fn a_damaged_file_of_a_crashed_log_changes_no_result() {
    check_logs(&write_logs(true), &mut Random::from_env("damage"));
}

#[test]
fn a_damaged_file_of_a_copy_changes_no_result() {
    let (source, backup) = (write_logs(false), new_home());
    copy(&real_fs(), &source.dir, &backup.dir, &[], &source.config()).unwrap();
    check_logs(&backup, &mut Random::from_env("damage"));
}

#[test]
fn a_file_that_is_damaged_beside_an_open_reader_changes_no_result() {
    let mut random = Random::from_env("damage");
    let healthy = write_logs(false);
    let expected = call_logs(&healthy.follow());
    for file in files_below(&healthy.dir) {
        for harm in [Harm::Remove, Harm::Empty, Harm::Shorten, Harm::Flip] {
            let damaged = healthy.copied();
            let reader = damaged.follow();
            harm.apply(&damaged.dir.join(&file), &mut random);
            println!("{harm:?} {}", file.display());
            for _ in 0..2 {
                // The calls must be right even if the program ignores a failed refresh.
                let _ = reader.refresh();
                assert_same_or_error(&call_logs(&reader), &expected, |call| {
                    is_excused(&file, harm, call)
                });
            }
        }
    }
}

const KEYS: usize = 24;

fn open_store(dir: &Path, read_only: bool) -> klog::Result<Store> {
    let mut options = StoreOptions::default();
    options.max_bytes = Setting::Limit(4 << 20);
    options.read_only = read_only;
    options.on_warning = Some(|_| ());
    Store::open_with(dir, &options, &Patience::ENDLESS)
}

/// A table of several segments, in which some keys are deleted.
fn write_store() -> Home {
    let home = new_home();
    let store = open_store(&home.dir, false).unwrap();
    let users = store.topic("users", TopicKind::Table).unwrap();
    for key in 0..KEYS {
        users
            .send(key.to_string(), vec![key as u8; 40_000])
            .unwrap();
        if key % 2 == 1 {
            let tombstone = Message::tombstone((key / 4 * 2).to_string());
            users.send_all(vec![tombstone], &Patience::ENDLESS).unwrap();
        }
    }
    store.close().unwrap();
    home
}

fn call_store(dir: &Path, read_only: bool) -> Results {
    let store = open_store(dir, read_only);
    let mut results = Results::new();
    for key in 0..KEYS {
        let users = store.as_ref().map(|store| store.named("users")).ok();
        let found = users.and_then(|users| users.get(key.to_string(), &Patience::ENDLESS).ok());
        let offset = found.map(|found| format!("{:?}", found.map(|record| record.offset)));
        results.insert(format!("get {key}"), offset);
    }
    results
}

#[test]
fn a_damaged_file_of_a_store_changes_no_result() {
    let mut random = Random::from_env("damage");
    let healthy = write_store();
    let segments = files_below(&healthy.dir.join("users-0"));
    assert!(
        segments
            .iter()
            .filter(|file| file.extension() == Some("log".as_ref()))
            .count()
            > 2
    );
    let expected = call_store(&healthy.copied().dir, false);
    assert!(expected.values().all(Option::is_some));
    for is_crashed in [false, true] {
        if is_crashed {
            healthy.forget_marker();
        }
        for_each_harm(&healthy, &mut random, |damaged, _, _| {
            for read_only in [true, false, false] {
                assert_same_or_error(&call_store(&damaged.dir, read_only), &expected, |_| false);
            }
            repair(damaged, Method::ByLog);
            assert_eq!(damaged.follow().failed_logs().len(), 0);
        });
    }
}
