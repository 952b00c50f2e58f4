//! Scans and counts skip the entries of deleted keys, and never a key that is present.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use klog::SimFs;
use klog::TopicKind::{self, History, Table};
use klog::store::{KeyRange, Message, Position, SimProcess, Topic};
use klog::unstable::admin;

use crate::key_index::{index_files, machine};
use crate::keys::{all, count};
use crate::setup::*;
use crate::support::random::Random;

/// What a lookup of a few keys may read in each partition: a few blocks of each run. The entries of 10,000 deleted keys take 500 KB.
const CHEAP_BYTES: u64 = 120_000;

fn key(number: usize) -> Vec<u8> {
    format!("{number:08}").into_bytes()
}

fn from(number: usize) -> KeyRange {
    with(|range: &mut KeyRange| range.start = Some(key(number)))
}

/// The topic `t`, and the keys that it should have.
struct Checked {
    sim: Sim,
    process: SimProcess,
    topic: Topic,
    partitions: u32,
    model: BTreeMap<usize, String>,
    sends: usize,
}

impl Checked {
    fn new(kind: TopicKind, partitions: u32) -> Self {
        let sim = machine(SimFs::new());
        let process = sim.start();
        let topic = declare(process.store(), "t", kind, |options| {
            options.partitions = Some(partitions);
        })
        .unwrap();
        // A history gets its index at the first lookup.
        assert_eq!(count(&topic), 0);
        Self {
            sim,
            process,
            topic,
            partitions,
            model: BTreeMap::new(),
            sends: 0,
        }
    }

    fn send(&mut self, numbers: impl IntoIterator<Item = usize>, is_present: bool) {
        for numbers in Vec::from_iter(numbers).chunks(200) {
            self.sends += 1;
            let value = self.sends.to_string();
            let records = numbers.iter().map(|number| {
                if is_present {
                    self.model.insert(*number, value.clone());
                    Message::new(key(*number), value.clone())
                } else {
                    self.model.remove(number);
                    Message::tombstone(key(*number))
                }
            });
            self.topic.send_all(records.collect(), NOW).unwrap();
            self.process.tick();
        }
    }

    fn put(&mut self, numbers: impl IntoIterator<Item = usize>) {
        self.send(numbers, true);
    }

    fn delete(&mut self, numbers: impl IntoIterator<Item = usize>) {
        self.send(numbers, false);
    }

    fn restart(&mut self, is_killed: bool) {
        if !is_killed {
            self.process.store().close().unwrap();
        }
        self.sim = machine(self.sim.fs.after_kill());
        self.process = self.sim.start();
        self.topic = self.process.store().named("t");
    }

    /// The bytes that `lookup` reads for each partition.
    fn cost(&self, lookup: impl FnOnce()) -> u64 {
        let before = self.sim.fs.counts().bytes_read;
        lookup();
        (self.sim.fs.counts().bytes_read - before) / u64::from(self.partitions)
    }

    /// Compares a scan with the model, and returns its cost.
    #[track_caller]
    fn scan(&self, start: usize, limit: usize) -> u64 {
        let expected = self.model.range(start..).take(limit);
        let expected: Vec<_> = expected
            .map(|(number, value)| (key(*number), &**value))
            .collect();
        self.cost(|| {
            let found = self.topic.scan(&from(start), limit, NOW).unwrap();
            let found = found
                .iter()
                .map(|one| (one.key.clone().unwrap(), text(one)));
            assert_eq!(found.collect::<Vec<_>>(), expected, "from {start}");
        })
    }

    /// As [`Self::scan`], for the keys below `after` in reverse.
    #[track_caller]
    fn scan_reverse(&self, after: usize, limit: usize) -> u64 {
        let expected = self.model.range(..after).rev().take(limit);
        let expected: Vec<_> = expected.map(|(number, _)| key(*number)).collect();
        let range = with(|range: &mut KeyRange| range.after = Some(key(after)));
        self.cost(|| {
            let found = self.topic.scan_reverse(&range, limit, NOW).unwrap();
            assert_eq!(crate::keys::keys_of(&found), expected, "below {after}");
        })
    }

    /// Compares a count with the model, and returns its cost.
    #[track_caller]
    fn count(&self, numbers: Range<usize>) -> u64 {
        let mut range = from(numbers.start);
        range.end = Some(key(numbers.end));
        let expected = self.model.range(numbers).count() as u64;
        self.cost(|| assert_eq!(self.topic.count_keys(&range, NOW).unwrap(), expected))
    }

    /// Loads the index by a get, which skips nothing, so that the next cost is only that of a scan.
    fn load(&self) {
        self.topic.get("", NOW).unwrap();
    }
}

#[track_caller]
fn assert_cheap(bytes: u64) {
    assert!(bytes < CHEAP_BYTES, "{bytes} bytes");
}

#[test]
fn a_table_that_is_used_as_a_queue_stays_cheap() {
    for partitions in [1, 3] {
        let mut table = Checked::new(Table, partitions);
        table.put(0..2000);
        for first in (0..20_000).step_by(100) {
            table.put(first + 2000..first + 2100);
            table.delete(first..first + 100);
            table.load();
            assert_cheap(table.scan(0, 1));
        }
        table.delete(20_000..22_000);
        for is_killed in [true, false] {
            table.restart(is_killed);
            table.load();
            assert_cheap(table.scan(0, 1));
            assert_cheap(table.count(0..30_000));
        }
    }
}

#[test]
fn the_first_scan_after_a_restart_skips_a_range_that_was_deleted_in_any_order() {
    let mut random = Random::from_env("deleted range");
    for (kind, order) in [
        (Table, "up"),
        (Table, "down"),
        (Table, "random"),
        (History, "up"),
    ] {
        let mut topic = Checked::new(kind, 1);
        topic.put(0..14_000);
        let mut deleted: Vec<_> = (2000..12_000).collect();
        match order {
            "down" => deleted.reverse(),
            "random" => deleted.sort_by_cached_key(|_| random.u64()),
            _ => {}
        }
        topic.delete(deleted);
        // These push the last tombstones out of the tail.
        topic.put(14_000..14_400);
        for is_killed in [true, false] {
            topic.restart(is_killed);
            topic.load();
            assert_cheap(topic.scan(1999, 2));
            assert_cheap(topic.scan_reverse(12_001, 2));
            assert_cheap(topic.count(1990..12_010));
        }
    }
}

#[test]
fn lookups_match_a_model_and_cost_little_when_they_are_repeated() {
    const KEYS: usize = 12_000;
    let mut random = Random::from_env("deleted keys");
    for (kind, partitions) in [(Table, 1), (Table, 3), (History, 2)] {
        let mut topic = Checked::new(kind, partitions);
        topic.put(0..KEYS);
        for _ in 0..80 {
            let first = random.below(KEYS);
            let longest = *random.pick(&[3, 100, 6000]);
            let numbers = first..KEYS.min(first + 1 + random.below(longest));
            match random.below(10) {
                0 => topic.put(numbers.take(500)),
                1 | 2 => topic.put(numbers.step_by(1 + random.below(300)).take(100)),
                3 => topic.delete(numbers.step_by(2)),
                4 => topic.restart(random.once_in(2)),
                _ => topic.delete(numbers),
            }
            // Some runs must be built without a scan before them.
            for _ in 0..random.below(3) {
                let start = random.below(KEYS) * random.below(2);
                topic.scan(start, 1 + random.below(300));
                topic.count(start..start + random.below(KEYS));
                // The first may find a gap in pieces, which the second joins.
                topic.scan(start, 1);
                topic.scan(start, 1);
                assert_cheap(topic.scan(start, 1));
            }
            for _ in 0..random.below(2) {
                let after = KEYS - random.below(KEYS) * random.below(2);
                topic.scan_reverse(after, 1 + random.below(300));
                topic.scan_reverse(after, 1);
                topic.scan_reverse(after, 1);
                assert_cheap(topic.scan_reverse(after, 1));
            }
        }
        topic.scan(0, usize::MAX);
    }
}

#[test]
fn a_tombstone_that_waits_for_its_sync_hides_no_key_from_other_sessions() {
    let mut table = Checked::new(Table, 1);
    table.put(0..100);
    table.delete((0..50).chain(51..100));
    let deferring = table
        .sim
        .start_with(with(|options: &mut klog::store::StoreOptions| {
            options.defer_sync = true;
        }));
    let tombstone = vec![Message::tombstone(key(50))];
    let delete = || table.topic.send_all(tombstone, NOW).unwrap();
    table.sim.gate.hold([delete], || {
        assert_eq!(count(&deferring.store().named("t")), 0);
        assert_eq!(all(&table.topic).len(), 1);
        assert!(table.sim.gate.is_holding());
    });
    assert_eq!(count(&table.topic), 0);
}

#[test]
fn a_tombstone_in_a_gap_still_hides_a_value_in_another_partition() {
    let mut table = Checked::new(Table, 2);
    table.put(0..1000);
    table.delete(0..1000);
    table.scan(0, 1);
    table.process.store().close().unwrap();
    let manager = table.sim.manager(klog::Access::Own, &[]);
    let log = manager.log(&klog::TopicPartition::new("t", 0)).unwrap();
    let earlier = klog::TimestampMs(log.now().0 - 1);
    let mut batch = klog::BatchBuilder::new();
    let foreign = (400..600).map(key);
    for key in foreign.filter(|key| klog::partition_for_key(key, 2).unwrap() == 1) {
        batch
            .push(earlier, Some(&key), Some(b"old"), [].into_iter())
            .unwrap();
    }
    log.append(&mut batch, &klog::AppendOptions::default())
        .unwrap();
    manager.close().unwrap();
    table.restart(true);
    table.scan(0, 1);
}

/// The records of a gap's last key are deleted, and those of its other keys stay.
#[test]
fn no_gap_keeps_the_name_of_a_key_whose_entries_have_left_the_index() {
    let is_named = |sim: &Sim, number: usize| {
        let stem = [key(number), vec![0, 0]].concat();
        let has_stem = |content: &[u8]| content.windows(stem.len()).any(|bytes| bytes == stem);
        index_files(sim)
            .iter()
            .any(|(_, content)| has_stem(content))
    };
    for is_killed in [false, true] {
        let mut topic = Checked::new(History, 1);
        for numbers in [6000..7000, 0..6000] {
            topic.put(numbers.clone());
            topic.delete(numbers);
        }
        topic.put(20_000..20_400);
        assert!(is_named(&topic.sim, 6999));
        let below = vec![Position {
            partition: 0,
            offset: klog::Offset(2000),
        }];
        admin::delete_records(&topic.topic, below).unwrap();
        if is_killed {
            topic.restart(true);
            topic.load();
        }
        // These make the files that still have entries of those keys due for a merge.
        topic.put(30_000..80_000);
        assert!(!is_named(&topic.sim, 6999));
        topic.restart(false);
        topic.load();
        assert_cheap(topic.scan(0, 2));
    }
}

/// With `KLOG_WRITE_FIXTURE=DIR` it first writes such a store into DIR, from which the archive is made.
#[test]
fn the_index_files_of_version_2_are_used() {
    if let Some(target) = std::env::var_os("KLOG_WRITE_FIXTURE") {
        let mut table = Checked::new(Table, 1);
        table.put(0..3000);
        table.delete(1..2999);
        table.restart(false);
        table.process.store().close().unwrap();
        for (path, content) in table.sim.fs.files_below(Path::new("/data")) {
            let path = Path::new(&target).join(path.strip_prefix("/data").unwrap());
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
    }
    let sim = crate::formats::unpack("keys-v2", Sim::at("/keys-v2"));
    let files = index_files(&sim);
    let process = sim.start();
    let table = process.store().named("t");
    assert!(table.get(key(0), NOW).unwrap().is_some());
    let before = sim.fs.counts().bytes_read;
    assert_eq!(crate::keys::keys_of(&all(&table)), [key(0), key(2999)]);
    let bytes = sim.fs.counts().bytes_read - before;
    assert!(bytes < 40_000, "{bytes} bytes");
    assert_eq!(index_files(&sim), files);
}
