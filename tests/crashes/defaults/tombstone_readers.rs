//! A cursor without a group ends with the keys of its table, or gets an error. That holds in the owner, in a read-only manager that is
//! rarely refreshed, and in a copy that is rarely updated.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use klog::unstable::inspect::Selection;
use klog::{
    BackupOptions, Cursor, CursorOptions, ErrorKind, FileSystem, Log, Manager, ManagerOptions,
    OffsetReset, Pass, SystemClock, TopicPartition,
};

use super::tombstones::{KEYS, compact};
use super::{Machine, below, for_seeds, log, offsets, put};
use crate::crash::{DIR, Random};

const COPY: &str = "/copy";

/// A cursor with the keys that it believes to exist.
struct Reader {
    cursor: Cursor,
    keys: BTreeSet<Vec<u8>>,
    is_told: bool,
}

impl Reader {
    fn new(log: &Arc<Log>) -> Self {
        Self {
            cursor: log.cursor(log.start_offset(), CursorOptions::default()),
            keys: BTreeSet::new(),
            is_told: false,
        }
    }

    /// Reads one record. Returns false at the end.
    fn step(&mut self) -> bool {
        let records = match self.cursor.next_records(1) {
            Ok(records) => records,
            Err(e) => {
                assert_eq!(e.kind(), ErrorKind::OffsetOutOfRange, "{e}");
                self.is_told = true;
                return true;
            }
        };
        let Some(record) = records.get(0) else {
            return false;
        };
        let key = record.key.unwrap().to_vec();
        if record.value.is_some() {
            self.keys.insert(key);
        } else {
            self.keys.remove(&key);
        }
        true
    }
}

fn update_copy(machine: &Machine) {
    // A copy dates its removals by the real clock, in milliseconds.
    std::thread::sleep(Duration::from_millis(2));
    let fs: Arc<dyn FileSystem> = Arc::new(machine.disk.clone());
    let (config, targets) = (machine.options("").config, [PathBuf::from(COPY)]);
    let source = Selection::new(vec![DIR.into()], Vec::new());
    let options = BackupOptions::default();
    source.copy(&fs, &targets, &config, options).unwrap();
}

fn open_copy(machine: &Machine) -> Manager {
    let options = ManagerOptions {
        dirs: vec![COPY.into()],
        clock: Arc::new(SystemClock),
        ..machine.read_only()
    };
    Manager::open(options).unwrap()
}

/// Returns how many readers were exact without an error, and how many were told.
fn run(random: &mut Random) -> (u32, u32) {
    let machine = Machine::new();
    let owner = machine.open(KEYS);
    let source = log(&owner, 0);
    put(&source, "kept", Some(b"value")).unwrap();
    update_copy(&machine);
    let beside = Manager::open(machine.read_only()).unwrap();
    let of_copy = open_copy(&machine);
    let logs = [&owner, &beside, &of_copy]
        .map(|manager| manager.log(&TopicPartition::new("t", 0)).unwrap());

    let mut table = BTreeSet::from([b"kept".to_vec()]);
    let mut readers: Vec<Reader> = Vec::new();
    for step in 0..150 {
        machine.clock.advance(1);
        // Each key is soon left alone, so that a later record does not repair a reader.
        let key = format!("k{}", step / 15 + below(random, 2));
        match below(random, 20) {
            0..=4 => {
                put(&source, &key, Some(b"value")).unwrap();
                table.insert(key.into_bytes());
            }
            5..=7 => {
                put(&source, &key, None).unwrap();
                table.remove(key.as_bytes());
            }
            8 if !table.contains(key.as_bytes()) => {
                owner
                    .erase_key(&source, key.as_bytes(), Pass::Apply, None)
                    .unwrap();
            }
            9 | 10 => {
                compact(&owner);
                machine.clock.advance(*random.pick(&[0, 600, 1001]));
            }
            11 if random.one_in(2) => update_copy(&machine),
            12 => random.pick(&[&beside, &of_copy]).refresh().unwrap(),
            13..=16 => {
                let mut reader = Reader::new(random.pick(&logs));
                (0..below(random, 20)).for_each(|_| _ = reader.step());
                readers.push(reader);
            }
            _ => {
                for reader in &mut readers {
                    while random.one_in(3) && reader.step() {}
                }
            }
        }
    }

    update_copy(&machine);
    beside.refresh().unwrap();
    of_copy.refresh().unwrap();
    let (mut exact, mut told) = (0, 0);
    for (number, mut reader) in readers.into_iter().enumerate() {
        while reader.step() {}
        if reader.is_told {
            told += 1;
        } else {
            assert_eq!(reader.keys, table, "reader {number}");
            exact += 1;
        }
    }
    // A reader that begins now has nothing to miss, also if the copy is updated again.
    for log in &logs {
        let mut reader = Reader::new(log);
        reader.step();
        update_copy(&machine);
        of_copy.refresh().unwrap();
        while reader.step() {}
        assert_eq!((reader.is_told, &reader.keys), (false, &table));
    }
    (exact, told)
}

#[test]
fn a_cursor_without_a_group_has_the_keys_of_its_table_or_is_told() {
    let (exact, told) = (AtomicU32::new(0), AtomicU32::new(0));
    for_seeds("has_the_keys_of_its_table", 60, |random| {
        let counts = run(random);
        exact.fetch_add(counts.0, Ordering::Relaxed);
        told.fetch_add(counts.1, Ordering::Relaxed);
    });
    let (exact, told) = (exact.into_inner(), told.into_inner());
    assert!(exact > 0 && told > 0, "{exact} exact, {told} told");
}

/// A closed table with a deleted key, and its copy.
fn table_with_copy() -> Machine {
    let machine = Machine::new();
    let owner = machine.open(KEYS);
    let source = log(&owner, 0);
    for (key, value) in [
        ("erased", Some(&b"v"[..])),
        ("a", Some(b"v")),
        ("erased", None),
        ("b", Some(b"v")),
    ] {
        put(&source, key, value).unwrap();
    }
    source.roll().unwrap();
    owner.close().unwrap();
    update_copy(&machine);
    machine
}

fn erase(machine: &Machine) {
    machine.clock.advance(1);
    let owner = machine.open("");
    owner
        .erase_key(&log(&owner, 0), b"erased", Pass::Apply, None)
        .unwrap();
    owner.close().unwrap();
}

/// Reads one record, runs `change`, and reads the rest. Returns whether the reader was told.
fn read_around(manager: &Manager, change: impl FnOnce()) -> bool {
    let mut reader = Reader::new(&manager.log(&TopicPartition::new("t", 0)).unwrap());
    reader.step();
    change();
    manager.refresh().unwrap();
    while reader.step() {}
    assert!(reader.is_told || !reader.keys.contains(&b"erased"[..]));
    reader.is_told
}

/// The machine after a kill at each moment of `work`, a little later.
fn kills_during(machine: &Machine, work: impl FnOnce()) -> Vec<Machine> {
    let moments = machine.moments(work).into_iter();
    moments
        .map(|moment| Machine::at(moment.disk.after_kill(), moment.now() + 10))
        .collect()
}

#[test]
fn a_cursor_that_begins_during_an_erasure_does_not_keep_the_key() {
    let machine = table_with_copy();
    let mut told = 0;
    for killed in kills_during(&machine, || erase(&machine)) {
        // The copy gets the unfinished erasure.
        update_copy(&killed);
        let beside = Manager::open(killed.read_only()).unwrap();
        told += usize::from(read_around(&open_copy(&killed), || {
            read_around(&beside, || erase(&killed));
            update_copy(&killed);
        }));
    }
    assert!(told > 0);
}

#[test]
fn a_cursor_that_begins_during_the_update_of_a_copy_does_not_keep_the_key() {
    let machine = table_with_copy();
    erase(&machine);
    let mut told = 0;
    for killed in kills_during(&machine, || update_copy(&machine)) {
        told += usize::from(read_around(&open_copy(&killed), || update_copy(&killed)));
    }
    assert!(told > 0);
}

#[test]
fn a_group_that_begins_during_an_erasure_does_not_keep_the_key() {
    let machine = table_with_copy();
    let mut told = 0;
    for killed in kills_during(&machine, || erase(&machine)) {
        let owner = killed.open("");
        let log = log(&owner, 0);
        let options = CursorOptions::default();
        let mut reader = Reader::new(&log);
        reader.cursor = owner
            .resume(&log, "g", OffsetReset::Earliest, options)
            .unwrap();
        reader.step();
        owner.erase_key(&log, b"erased", Pass::Apply, None).unwrap();
        while reader.step() {}
        assert!(reader.is_told || !reader.keys.contains(&b"erased"[..]));
        told += usize::from(reader.is_told);
        // The repeated erasure has completed the removal, so a later reader is not told of it.
        killed.clock.advance(1);
        let is_told = read_around(&owner, || {
            put(&log, "a", Some(b"later")).unwrap();
            compact(&owner);
        });
        assert!(!is_told);
    }
    assert!(told > 0);
}

#[test]
fn a_group_that_begins_in_an_outdated_read_only_log_gets_no_erased_value() {
    let machine = table_with_copy();
    let beside = Manager::open(machine.read_only()).unwrap();
    let log = beside.log(&TopicPartition::new("t", 0)).unwrap();
    // This read keeps the files open.
    assert_eq!(offsets(&log), [0, 1, 2, 3]);
    erase(&machine);
    let mut cursor = beside
        .resume(&log, "g", OffsetReset::Earliest, CursorOptions::default())
        .unwrap();
    assert_eq!(cursor.next_records(1).unwrap().get(0).unwrap().offset.0, 1);
}
