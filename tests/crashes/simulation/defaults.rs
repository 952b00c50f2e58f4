//! The rules that `klog.defaults=kafka` turns off: the background sync, the manifest and the size bound. No open has an unstated limit.

use klog::unstable::{Evidence, lost_segments};
use klog::{FileSystem, Finding};

use super::corruption::describe;
use super::coverage::Milestone;
use super::model::LogModel;
use super::rules::{Checked, Rule};
use super::script::{Defaults, Mode, Op, Records, Via};
use super::world::{World, partition, topic_of};
use crate::crash::MANIFEST;

/// Kafka's built-in `retention.ms`.
const BUILT_IN_AGE_MS: i64 = 604_800_000;
/// The background sync waits this long for each log that is waiting too, and at least a second.
const SYNC_DELAY_PER_LOG_MS: i64 = 25;
/// The `retention.bytes` with which the size bound is checked.
const LIMIT_BYTES: &str = "1000000";
const LARGE_RECORD: Records = Records {
    count: 1,
    key: 0,
    size: 100_000,
    age_ms: 0,
};
/// Together these exceed the bound by half.
const LARGE_APPENDS: usize = 36;

/// What the program states as `klog.defaults`.
#[derive(Debug)]
pub(super) struct Choices {
    /// The key of the running owner.
    pub(super) key: Defaults,
    /// The key of the next start, and whether that start is the last one to state it.
    next: (Defaults, bool),
    /// Whether any owner has followed Kafka.
    pub(super) has_followed_kafka: bool,
}

impl Choices {
    pub(super) fn new(key: Defaults) -> Self {
        Self {
            key,
            next: (key, false),
            has_followed_kafka: key == Defaults::Kafka,
        }
    }

    pub(super) fn follows_kafka(&self) -> bool {
        self.key == Defaults::Kafka
    }

    /// Call this before each attempt to start.
    pub(super) fn begin_start(&mut self) {
        self.key = self.next.0;
        self.has_followed_kafka |= self.follows_kafka();
        if self.next.1 {
            self.next = (Defaults::Unstated, false);
        }
    }
}

/// The simulation removes no segment behind klog's back, so every report of a lost one is false.
pub(super) fn check_no_loss_is_reported(findings: &[Finding]) -> Checked {
    let mut findings = findings.iter();
    match findings.find(|finding| finding.text.contains("which klog did not delete")) {
        Some(finding) => Rule::NoFalseLoss.broken(describe(finding)),
        None => Ok(()),
    }
}

impl World {
    pub(super) fn switch(&mut self, key: Defaults, is_once: bool) -> Checked {
        match (self.choices.key, key) {
            (Defaults::Unstated, Defaults::Kafka) => self.reach(Milestone::ToKafka),
            (Defaults::Kafka, Defaults::Unstated) => self.reach(Milestone::FromKafka),
            _ => {}
        }
        // The faults are for the start, which finds the files of the other defaults.
        let faults = std::mem::take(&mut self.running.waiting);
        self.close()?;
        self.running.waiting = faults;
        self.choices.next = (key, is_once);
        Ok(())
    }

    pub(super) fn reach(&mut self, milestone: Milestone) {
        self.summary.used.milestones.insert(milestone);
    }

    /// Checks that no log has a limit that its topic does not state.
    pub(super) fn check_limits_are_stated(&self) -> Checked {
        for log in (0..self.logs.len()).filter(|&log| self.logs[log].is_some()) {
            let config = self.log(log)?.config();
            if config.retention_ms.is_some() && config.overrides.get("retention.ms").is_none() {
                let text = format!("{} has an unstated retention.ms", partition(log));
                return Rule::DeletionIsAllowed.broken(text);
            }
        }
        Ok(())
    }

    /// Notes that a tick has ended. It has synced the appends whose delay had passed, unless a fault or another call disturbed it.
    pub(super) fn note_background_sync(&mut self) {
        let faults = &self.running.faults;
        let is_sure = self.running.ops == [Op::Tick]
            && !(faults.no_space || faults.no_descriptors || self.choices.follows_kafka());
        // The offsets log may be waiting too.
        let waiting = i64::try_from(self.logs.len()).unwrap() + 1;
        let due_at = self.now() - (SYNC_DELAY_PER_LOG_MS * waiting).max(1000);
        let mut has_synced = false;
        for model in self.logs.iter_mut().flatten() {
            if !is_sure {
                model.appended_at.clear();
            }
            let due = model.appended_at.iter().rfind(|(_, time)| **time <= due_at);
            if let Some((&end, _)) = due {
                has_synced |= model.durable_below < Some(end);
                model.set_durable_below(end);
            }
        }
        if has_synced {
            self.reach(Milestone::BackgroundSync);
        }
    }

    /// Checks the manifests as the next start would.
    pub(super) fn check_manifests(&mut self) -> Checked {
        for log in 0..self.logs.len() {
            if self.logs[log].is_none() {
                continue;
            }
            let (disk, dir) = (&self.machine.disk, self.log(log)?.dir());
            if disk.stat(&dir.join(MANIFEST)).is_err() {
                continue;
            }
            let mut lost = lost_segments(disk, &dir, Evidence::Manifest).unwrap();
            // The writes of a corrupt journal are really lost.
            lost.retain(|lost| !(lost.is_accepted && self.has_salvaged_journal));
            if !lost.is_empty() {
                return Rule::NoFalseLoss.broken(format!("{} has lost {lost:?}", partition(log)));
            }
            self.reach(Milestone::Manifest);
        }
        Ok(())
    }

    /// Counts a log that keeps a record which the 7 days would have deleted.
    pub(super) fn note_retention(&mut self, log: usize) {
        let expired_below = self.now() - BUILT_IN_AGE_MS;
        let config = self.configs[topic_of(log)].last().unwrap();
        let is_old = |model: &LogModel| {
            let mut kept = model.entries.range(model.start..).map(|(_, entry)| entry);
            kept.any(|entry| entry.marker.is_none() && entry.timestamp < expired_below)
        };
        if config.has_policy("delete")
            && !config.0.contains_key("retention.ms")
            && self.logs[log].as_ref().is_some_and(is_old)
        {
            self.reach(Milestone::Outlived);
        }
    }

    /// Whether only the derived size and age can make an append roll this log.
    pub(super) fn has_derived_rolls(&self) -> bool {
        self.has(Mode::Defaults)
            && !self.has(Mode::RollByTime)
            && self.limit.is_none()
            && !self.choices.follows_kafka()
    }

    /// Without a tick, an emptied log stays within a quarter of `retention.bytes`, 1 MiB and one append.
    pub(super) fn check_size_bound(&mut self, log: usize) -> Checked {
        if self.choices.follows_kafka()
            || !self.has(Mode::Defaults)
            || self.machine.is_limited()
            || self.limit.is_some()
        {
            return Ok(());
        }
        for op in [
            Op::Configure(log, "klog.retention.groups", ""),
            Op::Configure(log, "klog.on.full", "delete"),
            Op::Configure(log, "retention.bytes", LIMIT_BYTES),
        ] {
            self.insist(op)?;
        }
        let limit: u64 = LIMIT_BYTES.parse().unwrap();
        let bound = limit + limit / 4 + (1 << 20) + LARGE_RECORD.size as u64;
        for _ in 0..LARGE_APPENDS {
            self.insist(Op::Append(log, LARGE_RECORD, Via::Builder, false))?;
            let bytes = self.machine.disk.disk_usage(&self.log(log)?.dir(), 1);
            if bytes > bound {
                let name = partition(log);
                return Rule::Bounds.broken(format!("{name} has {bytes} bytes, not {bound}"));
            }
        }
        self.reach(Milestone::SizeBound);
        self.insist(Op::DeleteRecords(log, 100))
    }
}
