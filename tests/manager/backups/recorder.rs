//! A recorder with a size limit, a follower in another manager and a history, through crashes, restores and a full disk.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::{
    BackupOptions, Clock, ConfigSet, ErrorKind, FindingKind, Manager, ManagerOptions, MissingDir,
    Patience, SimFs, SystemClock, TopicCursor, TopicCursorOptions, WriteDurability,
};

use super::{copy, damage, is_complete, paths};
use crate::support::engine::{append, log, rec, scan};
use crate::support::random::Random;

const PARTITIONS: i32 = 2;

/// The value at each partition and offset. `None` is in a gap that was reported.
type Values = BTreeMap<(i32, i64), Option<String>>;

fn options(disk: &SimFs, dir: &str) -> ManagerOptions {
    let mut config = ConfigSet::broker();
    if dir == "/data" {
        config.set_topic("t", "retention.bytes", "1500").unwrap();
        config
            .set_topic("t", "internal.segment.bytes", "300")
            .unwrap();
    }
    let mut options = ManagerOptions::new(paths(&[dir]), Arc::new(config.resolve().unwrap()));
    (options.fs, options.missing_dir) = (Arc::new(disk.clone()), MissingDir::Create);
    options
}

fn add_gap(values: &mut Values, partition: i32, offsets: Range<i64>) {
    values.extend(offsets.map(|offset| ((partition, offset), None)));
}

struct Site {
    disk: SimFs,
    recorder: Manager,
    follower: Option<TopicCursor>,
    /// Every record that the recorder has appended, and no crash or restore has taken back.
    recorded: Values,
    serial: usize,
    followed: Values,
    /// Histories are numbered, because a restore may need a new one.
    history: usize,
    history_gaps: Values,
    /// What was recorded when the backup was made.
    backed_up: Values,
    was_restored: bool,
}

impl Site {
    fn new() -> Self {
        let disk = SimFs::new();
        let mut site = Self {
            recorder: Manager::open(options(&disk, "/data")).unwrap(),
            disk,
            follower: None,
            recorded: Values::new(),
            serial: 0,
            followed: Values::new(),
            history: 0,
            history_gaps: Values::new(),
            backed_up: Values::new(),
            was_restored: false,
        };
        (0..PARTITIONS).for_each(|partition| site.record(partition, 1));
        site.follow(usize::MAX, false);
        site.update_history();
        site.back_up();
        site.disk.sync_all();
        site
    }

    fn record(&mut self, partition: i32, count: usize) {
        let log = log(&self.recorder, &format!("t-{partition}"));
        for _ in 0..count {
            self.serial += 1;
            let (offset, value) = (log.end_offset().0, self.serial.to_string());
            append(&log, &[rec(SystemClock.now().0, "k", &value)]);
            self.recorded.insert((partition, offset), Some(value));
        }
    }

    /// Reads up to `calls` times, and commits after each.
    fn follow(&mut self, calls: usize, merges: bool) {
        let cursor = self.follower.get_or_insert_with(|| {
            let manager = Manager::open_consumer(options(&self.disk, "/data")).unwrap();
            let mut options = TopicCursorOptions::default();
            (options.group, options.merges) = (Some("g".into()), merges);
            TopicCursor::open(&Arc::new(manager), "t", options).unwrap()
        });
        for _ in 0..calls {
            match cursor.next_records(5, &Patience::NONE) {
                Ok(records) if records.is_empty() => break,
                Ok(records) => {
                    for (partition, record) in records.iter() {
                        let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
                        self.followed
                            .insert((partition, record.offset.0), Some(value));
                    }
                }
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::OffsetOutOfRange, "{error}");
                    let (partition, first) = (error.partition().unwrap(), error.offset().unwrap());
                    let end = first.saturating_add_unsigned(error.position().unwrap());
                    let start = log(&self.recorder, &format!("t-{partition}")).start_offset();
                    assert!(end <= start.0, "{error}, but the log starts at {start}");
                    add_gap(&mut self.followed, partition, first..end);
                }
            }
            cursor.commit(WriteDurability::PageCache).unwrap();
        }
    }

    fn history_dir(&self) -> String {
        format!("/history{}", self.history)
    }

    /// Returns the failures other than gaps.
    fn try_update(&mut self) -> Vec<String> {
        let mut options = BackupOptions::default();
        options.keep = Some(Duration::MAX);
        let findings = match copy(self.disk.clone(), &["/data"], &self.history_dir(), options) {
            Ok(done) => done.findings,
            Err(error) => return vec![error.to_string()],
        };
        let mut failures = Vec::new();
        for found in findings
            .into_iter()
            .filter(|found| found.kind == FindingKind::Failed)
        {
            if found.status == Some(ErrorKind::OffsetOutOfRange) {
                let (_, range) = found.text.split_once("offsets ").unwrap();
                let (first, last) = range.split_once(',').unwrap().0.split_once("..").unwrap();
                let offsets = first.parse().unwrap()..last.parse::<i64>().unwrap() + 1;
                add_gap(
                    &mut self.history_gaps,
                    found.partition.unwrap().partition,
                    offsets,
                );
            } else {
                failures.push(found.text);
            }
        }
        failures
    }

    /// Updates the history, or starts a new one if that is asked for. It must then have every record, or have reported the gap.
    fn update_history(&mut self) {
        let failures = self.try_update();
        if !failures.is_empty() {
            assert!(
                self.was_restored && failures[0].contains("start a new history"),
                "{failures:?}"
            );
            self.history += 1;
            self.history_gaps.clear();
            for partition in 0..PARTITIONS {
                let start = log(&self.recorder, &format!("t-{partition}")).start_offset();
                add_gap(&mut self.history_gaps, partition, 0..start.0);
            }
            assert_eq!(self.try_update(), [""; 0]);
        }
        self.was_restored = false;
        assert_eq!(damage(&self.disk, &self.history_dir()), [""; 0]);
        let reader = Manager::open(options(&self.disk.after_kill(), &self.history_dir())).unwrap();
        let mut kept = self.history_gaps.clone();
        for partition in 0..PARTITIONS {
            let log = log(&reader, &format!("t-{partition}"));
            for record in scan(&log, log.start_offset().0) {
                let (offset, _, value) = record.unwrap();
                assert!(
                    self.recorded.contains_key(&(partition, offset)),
                    "{offset} is invented"
                );
                kept.insert((partition, offset), Some(value));
            }
        }
        self.check(&kept, "the history");
    }

    fn check(&self, values: &Values, whose: &str) {
        for (place, recorded) in &self.recorded {
            let found = values.get(place);
            let is_right = found == Some(recorded) || found == Some(&None);
            assert!(
                is_right,
                "at {place:?} {whose} has {found:?} for {recorded:?}"
            );
        }
    }

    fn back_up(&mut self) {
        let done = copy(
            self.disk.clone(),
            &["/data"],
            "/backup",
            BackupOptions::default(),
        );
        assert!(is_complete(&done), "{done:?}");
        // A plain copy may be ahead of a source that loses power.
        self.disk.sync_all();
        self.backed_up = self.recorded.clone();
    }

    /// Starts all programs again on `disk`.
    fn restart(&mut self, disk: SimFs) {
        (self.follower, self.recorder) = (None, Manager::open(options(&disk, "/data")).unwrap());
        self.disk = disk;
        assert!(
            self.recorder.failed_logs().is_empty(),
            "{:?}",
            self.recorder.report()
        );
        let end = |partition| {
            log(&self.recorder, &format!("t-{partition}"))
                .end_offset()
                .0
        };
        self.recorded
            .retain(|(partition, offset), _| *offset < end(*partition));
    }

    fn restore(&mut self) {
        let (disk, mut options) = (self.disk.after_kill(), BackupOptions::default());
        options.overwrite = true;
        let done = copy(disk.clone(), &["/backup"], "/data", options);
        assert!(is_complete(&done), "{done:?}");
        (self.recorded, self.was_restored) = (self.backed_up.clone(), true);
        self.restart(disk);
    }

    /// Crashes at some moment of an update, for which the history's disk may have little space.
    fn crash_in_update(&mut self, random: &mut Random) {
        let dir = self.history_dir();
        let space = *random.pick(&[0, 100, 1000, 1 << 30]);
        self.disk.set_capacity_below(
            Path::new(&dir),
            self.disk.bytes_used_below(Path::new(&dir)) + space,
        );
        self.disk.record_moments();
        self.try_update();
        let mut moments = self.disk.take_moments();
        moments.push(self.disk.after_kill());
        let at = random.below(moments.len()).max(random.below(moments.len()));
        let disk = match random.below(3) {
            0 => moments[at].after_power_cut(random.u64()),
            1 => moments[at].after_kill(),
            _ => self.disk.after_kill(),
        };
        disk.set_capacity_below(Path::new(&dir), u64::MAX);
        self.restart(disk);
    }
}

#[test]
fn a_follower_and_a_history_have_every_record_or_a_reported_gap() {
    let mut random = Random::from_env("a_follower_and_a_history");
    for _ in 0..12 {
        let mut site = Site::new();
        for _ in 0..60 {
            match random.below(16) {
                0..=5 => {
                    let partition = i32::from(random.once_in(2));
                    site.record(partition, *random.pick(&[1, 3, 10, 40]));
                }
                6..=8 => site.follow(1 + random.below(10), random.once_in(2)),
                9 | 10 => site.update_history(),
                11 => site.restart(site.disk.after_power_cut(random.u64())),
                12 | 13 => site.crash_in_update(&mut random),
                14 => site.back_up(),
                _ if random.once_in(3) => site.restore(),
                _ => site.restart(site.disk.after_kill()),
            }
        }
        site.update_history();
        site.follow(usize::MAX, false);
        site.check(&site.followed, "the follower");
    }
}
