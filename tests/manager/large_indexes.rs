//! Indexes that are too large to be held in memory: what they cost, and that no damage to them changes an answer.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::unstable::io::{OpenMode, read_file};
use klog::{
    Access, FileSystem, Log, Manager, ManagerOptions, Offset, Pass, ReadOptions, SimFs, TimeTarget,
    TimestampMs,
};

use crate::support::engine::{Home, NOW, append, rec, t0};
use crate::support::random::Random;

/// A log on a simulated disk. Each batch has one record, and an offset index entry.
struct World {
    disk: SimFs,
    home: Home,
    /// The timestamp of each record, by offset.
    times: Vec<i64>,
}

impl World {
    fn new(cache_bytes: i64) -> Self {
        let disk = SimFs::new();
        disk.create_dir(Path::new("/d")).unwrap();
        let home = Home::at(Path::new("/d"))
            .set("index.interval.bytes", 0)
            .set_broker("klog.index.cache.bytes", cache_bytes);
        let times = Vec::new();
        Self { disk, home, times }
    }

    /// Returns a log that was shut down cleanly, with this many segments of 10,000 records.
    fn with_segments(segments: i64, cache_bytes: i64) -> Self {
        let mut world = Self::new(cache_bytes);
        let manager = world.open(Access::Own);
        let log = t0(&manager);
        for n in 0..segments * 10_000 {
            if n > 0 && n % 10_000 == 0 {
                log.roll().unwrap();
            }
            world.append(&log, NOW - 1_000_000 + n);
        }
        manager.close().unwrap();
        world
    }

    fn open(&self, access: Access) -> Manager {
        let options = ManagerOptions {
            fs: Arc::new(self.disk.clone()),
            access,
            ..self.home.options()
        };
        Manager::open(options).unwrap()
    }

    fn append(&mut self, log: &Log, time: i64) {
        append(log, &[rec(time, "k", "v")]);
        self.times.push(time);
    }

    /// Reads the record at `offset`, and looks up the times around its own.
    fn check(&self, log: &Log, offset: usize) {
        assert_eq!(first_offset(log, offset), offset);
        for time in self.times[offset] - 1..=self.times[offset] + 1 {
            let expected = self.times.iter().position(|other| *other >= time);
            assert_eq!(offset_at(log, time), expected, "at {time}");
        }
    }

    /// Returns the number of reads of index files during `work`.
    fn index_reads(&self, work: impl FnOnce()) -> usize {
        self.disk.start_trace();
        let before = self.disk.trace().len();
        work();
        let trace = self.disk.trace();
        let reads = trace[before..].iter().filter(|op| op.kind == OpKind::Read);
        reads.filter(|op| is_index(&op.path)).count()
    }

    fn index_files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let entries = self.disk.list(Path::new("/d/t-0")).unwrap();
        let paths = entries.iter().map(|e| Path::new("/d/t-0").join(&e.name));
        let mut files = Vec::new();
        for path in paths.filter(|path| is_index(path)) {
            let content = read_file(&self.disk, &path).unwrap().unwrap();
            files.push((path, content));
        }
        files.sort();
        files
    }

    fn overwrite(&self, path: &Path, content: &[u8]) {
        let file = self.disk.open(path, OpenMode::ReadWrite).unwrap();
        file.write_at(content, 0).unwrap();
        file.set_len(content.len() as u64).unwrap();
    }

    fn make_unreadable(&self, path: &Path, good_reads: u64) {
        self.disk.inject(Fault {
            skip: good_reads,
            times: u64::MAX,
            ..Fault::once(OpKind::Read, path.to_str().unwrap(), libc::EIO)
        });
    }

    fn damage_an_index(&self, random: &mut Random) {
        self.disk.clear_faults();
        let mut files = self.index_files();
        files.retain(|(_, content)| content.len() >= 2400);
        if files.is_empty() {
            return;
        }
        let (path, mut content) = random.pick(&files).clone();
        // Multiples of 24 keep the entries of both indexes aligned.
        let [at, other] = [(); 2].map(|()| random.below(content.len() / 24 - 20) * 24);
        match random.below(9) {
            0 => content[at..at + 480].fill(0),
            1 => content[at..at + 480].copy_from_slice(&random.bytes(480)),
            2 => content.copy_within(other..other + 480, at),
            3 => content.truncate(at + random.below(2)),
            4 => self.make_unreadable(&path, random.below(6) as u64),
            5 => {
                let entry_bytes = if path.extension().unwrap() == "index" {
                    8
                } else {
                    12
                };
                let end = content.len() / entry_bytes * entry_bytes;
                content.copy_within(other..other + 480, end - 480);
            }
            // A low bit of a field, which often leaves the entries in order.
            _ => content[at + 3 + 4 * random.below(6)] ^= 1 << random.below(3),
        }
        self.overwrite(&path, &content);
    }
}

fn is_index(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    extension == "index" || extension == "timeindex"
}

fn first_offset(log: &Log, start: usize) -> usize {
    let start = Offset(start.try_into().unwrap());
    let found = log.read(start, &mut [0; 100], &ReadOptions::default());
    found.unwrap().first_offset.0.try_into().unwrap()
}

fn offset_at(log: &Log, time: i64) -> Option<usize> {
    let found = log.offset_for_timestamp(TimeTarget::At(TimestampMs(time)));
    found.unwrap().map(|at| at.offset.0.try_into().unwrap())
}

#[test]
fn no_damage_to_an_index_changes_an_answer() {
    let seeds = std::env::var("KLOG_SEEDS").map_or(40, |text| text.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let mut world = World::new(*random.pick(&[0, 5000, 1 << 20]));
        let mut time = NOW - 1_000_000;
        for _run in 0..4 {
            let manager = world.open(Access::Own);
            let log = t0(&manager);
            for _ in 0..random.between(0, 1200) {
                time += *random.pick(&[0, 0, 9, 20]);
                world.append(&log, time);
            }
            // A late record keeps the end of the segment from showing its largest timestamp.
            if random.once_in(2) {
                world.append(&log, NOW - 2_000_000);
            }
            match random.below(5) {
                0 => drop(log.roll().unwrap()),
                1 => world.damage_an_index(&mut random),
                2 => {
                    world.times.truncate(world.times.len() * 3 / 4);
                    let end = Offset(world.times.len().try_into().unwrap());
                    log.truncate_to(end).unwrap();
                }
                _ => {}
            }
            // Some runs search nothing, so that damage stays unnoticed while the index grows.
            if !random.once_in(3) {
                (0..world.times.len()).for_each(|offset| world.check(&log, offset));
            }
            log.flush().unwrap();
            if !random.once_in(4) {
                manager.close().unwrap();
            }
            world.disk = world.disk.after_power_cut(random.u64());
            world.damage_an_index(&mut random);
        }
        let reader = world.open(Access::ReadOnly);
        let log = &reader.logs()[0];
        (0..world.times.len()).for_each(|offset| world.check(log, offset));
    }
}

#[test]
fn a_damaged_index_is_rewritten_once_a_search_has_met_it() {
    let world = World::with_segments(2, 1 << 20);
    let intact = world.index_files();
    // The first two files are those of a closed segment, and the others those of the active one.
    for (path, content) in &intact {
        let mut damaged = content.clone();
        damaged[20_000..24_096].fill(0);
        world.overwrite(path, &damaged);
        let manager = world.open(Access::Own);
        world.check(&t0(&manager), 100);
        world.check(&t0(&manager), 10_100);
        manager.close().unwrap();
        assert!(world.index_files() == intact, "{}", path.display());
    }
}

#[test]
fn a_rewrite_that_finds_the_disk_full_leaves_no_index_that_looks_complete() {
    let world = World::with_segments(2, 1 << 20);
    let intact = world.index_files();
    let manager = world.open(Access::Own);
    world.disk.remove_file(&intact[0].0).unwrap();
    world.disk.inject(Fault {
        stored_bytes: 12_288,
        ..Fault::once(OpKind::Write, "0000.timeindex", libc::ENOSPC)
    });
    world.check(&t0(&manager), 5000);
    manager.close().unwrap();
    assert!(world.index_files() != intact);
    world.open(Access::Own).close().unwrap();
    assert!(world.index_files() == intact);
}

#[test]
fn the_active_segment_is_read_even_if_its_indexes_cannot_be_opened() {
    for errno in [libc::EMFILE, libc::EACCES] {
        let world = World::with_segments(1, 1 << 20);
        let manager = world.open(Access::Own);
        world.disk.inject(Fault {
            times: u64::MAX,
            ..Fault::once(OpKind::Open, "index", errno)
        });
        world.check(&t0(&manager), 5000);
    }
}

#[test]
fn a_wrong_position_in_the_index_does_not_fail_a_truncation() {
    let world = World::with_segments(1, 1 << 20);
    let (path, mut content) = world.index_files().remove(0);
    // The last byte of the entry for offset 4999.
    content[4999 * 8 - 1] ^= 1;
    world.overwrite(&path, &content);
    let manager = world.open(Access::Own);
    t0(&manager).truncate_to(Offset(5000)).unwrap();
    assert_eq!(offset_at(&t0(&manager), world.times[4999]), Some(4999));
    assert_eq!(offset_at(&t0(&manager), world.times[5000]), None);
}

#[test]
fn an_unreadable_index_does_not_stop_the_deletion_of_its_segment() {
    let world = World::with_segments(2, 1 << 20);
    let manager = world.open(Access::Own);
    world.make_unreadable(&world.index_files()[1].0, 0);
    t0(&manager).delete_records(Offset(10_000)).unwrap();
    manager.retain(&t0(&manager), Pass::Apply).unwrap();
    assert_eq!(t0(&manager).segments().len(), 1);
}

#[test]
fn a_run_that_uses_only_the_end_of_a_log_reads_only_the_ends_of_its_indexes() {
    let mut world = World::with_segments(4, 1 << 20);
    let before = world.disk.counts();
    let manager = world.open(Access::Own);
    let log = t0(&manager);
    // This needs the largest timestamp of every segment.
    assert_eq!(offset_at(&log, NOW), None);
    assert!(!world.disk.open_files().iter().any(|path| is_index(path)));
    world.append(&log, NOW);
    world.append(&log, NOW + 1);
    world.check(&log, 40_000);
    manager.close().unwrap();
    // The indexes have 800,000 bytes.
    let after = world.disk.counts();
    assert!(after.bytes_read - before.bytes_read < 8000, "{after:?}");
    assert!(after.bytes_written - before.bytes_written < 2000);
}

#[test]
fn recovery_leaves_the_indexes_in_their_files() {
    let world = World::with_segments(1, 0);
    let marker = Path::new("/d/.kafka_cleanshutdown");
    world.disk.remove_file(marker).unwrap();
    let manager = world.open(Access::Own);
    assert!(world.index_reads(|| world.check(&t0(&manager), 100)) > 0);
}

#[test]
fn the_segments_of_a_manager_share_one_cache() {
    // Each of the three offset indexes has 40 pages, and so would fit in 100,000 bytes.
    for (cache_bytes, expected_reads) in [(300_000, 0), (100_000, 120), (0, 300)] {
        let world = World::with_segments(3, cache_bytes);
        for access in [Access::ReadOnly, Access::Own] {
            let manager = world.open(access);
            let read_all = || {
                for offset in (50..30_000).step_by(100) {
                    assert_eq!(first_offset(&manager.logs()[0], offset), offset);
                }
            };
            read_all();
            assert_eq!(world.index_reads(read_all), expected_reads, "{access:?}");
        }
    }
}
