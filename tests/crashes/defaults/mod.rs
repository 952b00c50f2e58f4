//! The guarantees of the default options, after a kill and after power loss at every change of the disk.

mod background_sync;
mod dir_limit;
mod producers;
mod replicas;
mod retention;
mod rings;
mod tombstone_readers;
mod tombstones;

use std::sync::Arc;

use klog::{
    Access, AppendOptions, AppendResult, BatchBuilder, ConfigSet, CreateOptions, CursorOptions,
    Log, Manager, ManagerOptions, ManualClock, MissingDir, SimFs, TimestampMs, TopicPartition,
};

use crate::crash::run::Seeds;
use crate::crash::{DIR, Random, T};

/// How many outcomes of a power cut are tried at each moment.
const CUTS: usize = 3;
const DAY_MS: i64 = 86_400_000;

/// A simulated disk with its clock.
struct Machine {
    disk: SimFs,
    clock: Arc<ManualClock>,
}

impl Machine {
    fn new() -> Self {
        Self::at(SimFs::new(), T)
    }

    fn at(disk: SimFs, now: i64) -> Self {
        let clock = Arc::new(ManualClock::new(TimestampMs(now)));
        Self { disk, clock }
    }

    fn now(&self) -> i64 {
        klog::Clock::now(&*self.clock).0
    }

    /// `keys` has the form `key=value key=value`. Those of the topic `t` start with `t:`.
    fn options(&self, keys: &str) -> ManagerOptions {
        let mut set = ConfigSet::broker();
        for pair in keys.split_whitespace() {
            let (key, value) = pair.split_once('=').unwrap();
            match key.strip_prefix("t:") {
                Some(key) => set.set_topic("t", key, value).unwrap(),
                None => set.set(key, value).unwrap(),
            }
        }
        ManagerOptions {
            fs: Arc::new(self.disk.clone()),
            clock: self.clock.clone(),
            missing_dir: MissingDir::Create,
            recovery_threads: Some(0),
            ..ManagerOptions::new(vec![DIR.into()], Arc::new(set.resolve().unwrap()))
        }
    }

    fn open(&self, keys: &str) -> Manager {
        let manager = Manager::open(self.options(keys)).unwrap();
        assert!(manager.failed_logs().is_empty(), "{:?}", manager.report());
        manager
    }

    fn read_only(&self) -> ManagerOptions {
        ManagerOptions {
            access: Access::ReadOnly,
            missing_dir: MissingDir::Refuse,
            ..self.options("")
        }
    }

    /// The machine after a kill, and after each of several power cuts.
    fn crashes(&self, random: &mut Random) -> Vec<Self> {
        let cuts = (0..CUTS).map(|_| self.disk.after_power_cut(random.next()));
        let disks = std::iter::once(self.disk.after_kill()).chain(cuts);
        disks.map(|disk| Self::at(disk, self.now())).collect()
    }

    /// The machine before each change that `work` makes, and after the last one.
    fn moments(&self, work: impl FnOnce()) -> Vec<Self> {
        self.disk.record_moments();
        work();
        let disks = self.disk.take_moments().into_iter();
        disks.map(|disk| Self::at(disk, self.now())).collect()
    }

    /// The crashes at every moment of `work`.
    fn crashes_during(&self, random: &mut Random, work: impl FnOnce()) -> Vec<Self> {
        let moments = self.moments(work);
        let crashes = moments.iter().flat_map(|moment| moment.crashes(random));
        crashes.collect()
    }
}

fn for_seeds(test: &str, count: u64, check: impl Fn(&mut Random) + Sync) {
    Seeds::from_env(count).run(&format!("crashes {test}"), |seed| {
        check(&mut Random::new(seed));
        Ok(())
    });
}

fn below(random: &mut Random, bound: i64) -> i64 {
    random.next().cast_signed().rem_euclid(bound)
}

/// Opens or creates a partition of the topic `t`.
fn log(manager: &Manager, number: i64) -> Arc<Log> {
    let partition = TopicPartition::new("t", number.try_into().unwrap());
    let log = manager.get_or_create_log(&partition, &CreateOptions::default());
    log.unwrap()
}

fn record(time: i64, key: &str, value: Option<&[u8]>) -> BatchBuilder {
    let (mut builder, key) = (BatchBuilder::new(), Some(key.as_bytes()));
    let pushed = builder.push(TimestampMs(time), key, value, [].into_iter());
    pushed.map(|()| builder).unwrap()
}

fn put(log: &Log, key: &str, value: Option<&[u8]>) -> klog::Result<AppendResult> {
    let mut builder = record(log.now().0, key, value);
    log.append(&mut builder, &AppendOptions::default())
}

fn fill(log: &Log, count: i64) {
    (0..count).for_each(|_| _ = put(log, "k", Some(&[7; 40])).unwrap());
}

/// The offsets of all records.
fn offsets(log: &Arc<Log>) -> Vec<i64> {
    let mut cursor = log.cursor(log.start_offset(), CursorOptions::stored());
    let mut found = Vec::new();
    loop {
        let records = cursor.next_records(1000).unwrap();
        if records.is_empty() {
            return found;
        }
        found.extend(records.iter().map(|record| record.offset.0));
    }
}
