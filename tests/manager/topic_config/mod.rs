//! A topic keeps its configuration, and only a stated limit deletes.

mod bounds;
mod defaults;
mod dir_limit;
mod exceeded;
mod first_turn;
mod flush_ms;
mod leaks;
mod lookups;
mod model;
mod producers;
mod removed_files;
mod rules;
mod same_name;
mod size_limit;
mod stored;
mod tombstones;
mod unknown_keys;
mod warnings;
mod yielding;

use std::path::Path;
use std::sync::Arc;

use klog::unstable::io::{read_file, replace_file};
use klog::{
    Clock, ConfigSet, EventKind, EventOptions, EventStream, FileSystem, Log, Manager,
    ManagerOptions, ManualClock, MissingDir, SimFs, TimestampMs, TopicOverrides,
};

use crate::support::engine::{NOW, append, log, rec};

const DAY: i64 = 86_400_000;

/// A simulated disk with the log directories `/a` and `/b`, and a clock.
struct Machine {
    disk: SimFs,
    clock: Arc<ManualClock>,
}

impl Machine {
    fn new() -> Self {
        Self::on(SimFs::new())
    }

    fn on(disk: SimFs) -> Self {
        Self {
            disk,
            clock: Arc::new(ManualClock::new(TimestampMs(NOW))),
        }
    }

    /// Opens a manager with properties that are separated by blanks.
    fn open(&self, properties: &str) -> Manager {
        let mut set = ConfigSet::broker();
        assert_eq!(
            set.load_properties(properties.replace(' ', "\n").as_bytes())
                .unwrap(),
            []
        );
        self.open_with(&set)
    }

    fn open_with(&self, set: &ConfigSet) -> Manager {
        Manager::open(ManagerOptions {
            fs: Arc::new(self.disk.clone()),
            clock: self.clock.clone(),
            missing_dir: MissingDir::Create,
            recovery_threads: Some(1),
            ..ManagerOptions::new(
                vec!["/a".into(), "/b".into()],
                Arc::new(set.resolve().unwrap()),
            )
        })
        .unwrap()
    }

    /// A machine whose closed log `/a/t-0` has 1,000 keys.
    fn with_topic(properties: &str) -> Self {
        let machine = Self::new();
        let manager = machine.open(properties);
        machine.add_segment(&log(&manager, "t-0"), 1000);
        manager.close().unwrap();
        machine
    }

    fn add_segment(&self, log: &Log, records: i64) {
        let (from, now) = (log.end_offset().0, self.clock.now().0);
        let batch: Vec<_> = (from..from + records)
            .map(|i| rec(now, &format!("{i:06}"), "v"))
            .collect();
        append(log, &batch);
        log.roll().unwrap();
    }

    fn advance(&self, days: i64) {
        self.clock.set(TimestampMs(self.clock.now().0 + days * DAY));
    }

    /// Runs the background work 8 days later. Returns how many records `t-0` has left.
    fn left_after_8_days(&self, manager: &Manager) -> i64 {
        self.advance(8);
        manager.tick().unwrap();
        left(&log(manager, "t-0"))
    }

    fn read(&self, path: &str) -> Vec<u8> {
        read_file(&self.disk, Path::new(path)).unwrap().unwrap()
    }

    fn write(&self, path: &str, content: &[u8]) {
        replace_file(&self.disk, Path::new(path), content).unwrap();
    }

    fn remove(&self, path: &str) {
        self.disk.remove_file(Path::new(path)).unwrap();
    }
}

/// Waits for a background thread. The bound only ends a test that would hang.
fn eventually(condition: impl Fn() -> bool) {
    let began = std::time::Instant::now();
    while !condition() {
        assert!(
            began.elapsed().as_secs() < 60,
            "the background thread did not act"
        );
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
}

/// Copies `source` while its manager may be open.
fn back_up(source: &Path, copy: &Path) {
    let job = klog::Job::backup(Arc::new(klog::RealFs), source, copy).unwrap();
    job.wait(klog::Deadline::NEVER).unwrap();
}

fn left(log: &Log) -> i64 {
    log.end_offset() - log.start_offset()
}

fn overrides(pairs: &str) -> TopicOverrides {
    let mut set = ConfigSet::topic();
    assert_eq!(
        set.load_properties(pairs.replace(' ', "\n").as_bytes())
            .unwrap(),
        []
    );
    set.topic_overrides().unwrap()
}

/// How many configuration warnings contain `text`, those of the load report included.
fn warnings(manager: &Manager, text: &str) -> usize {
    let options = EventOptions {
        kinds: EventKind::Config.bit(),
        ..EventOptions::default()
    };
    let events = EventStream::open(manager, options).unwrap();
    let events = events
        .poll(1000, Some(std::time::Duration::ZERO))
        .unwrap_or_default();
    events
        .iter()
        .filter(|event| event.text.contains(text))
        .count()
}

const MINUTE: i64 = 60_000;
const MIB: u64 = 1 << 20;
const KAFKA: &str = "klog.defaults=kafka";

impl Machine {
    /// Appends one record with the present time and a value of `bytes`.
    fn add(&self, log: &Log, key: impl std::fmt::Display, bytes: usize) {
        let now = self.clock.now().0;
        append(log, &[rec(now, &key.to_string(), &"v".repeat(bytes))]);
    }

    /// Gives background work a minute.
    fn rest(&self, manager: &Manager) {
        for _ in 0..6 {
            self.clock.advance(MINUTE / 6);
            manager.tick().unwrap();
        }
    }
}

/// The warnings of a manager, as a logger would see them.
struct Logger {
    stream: EventStream,
    texts: Vec<String>,
}

impl Logger {
    fn of(manager: &Manager) -> Self {
        let warnings = EventKind::ALL.iter().filter(|kind| kind.is_warning());
        let options = EventOptions {
            kinds: warnings.map(|kind| kind.bit()).sum(),
            ..EventOptions::default()
        };
        Self {
            stream: EventStream::open(manager, options).unwrap(),
            texts: Vec::new(),
        }
    }

    fn all(&mut self) -> &[String] {
        let events = self.stream.poll(1000, Some(std::time::Duration::ZERO));
        let events = events.unwrap_or_default();
        self.texts
            .extend(events.iter().map(|event| event.text.clone()));
        &self.texts
    }

    /// Checks that exactly one warning has all of `words`.
    #[track_caller]
    fn assert_once(&mut self, words: &[&str]) {
        let all = self.all();
        let has_words = |text: &&String| words.iter().all(|word| text.contains(word));
        assert_eq!(all.iter().filter(has_words).count(), 1, "{all:#?}");
    }
}
