//! Draws a script from a seed. Each seed enables a random subset of the features.

use klog::Codec;

use super::coverage::Feature;
use super::script::{
    Act, CURSORS, Class, Defaults, Fetch, GROUPS, KEYS, LOGS, Load, Lookup, Mode, NULL_KEY, Op,
    Query, Records, Script, Step, Target, Via,
};
use crate::crash::Random;

const STEPS: usize = 70;
const LOG_FILES: [&str; 8] = [
    ".index",
    ".timeindex",
    ".txnindex",
    ".snapshot",
    ".group",
    "leader-epoch-checkpoint",
    "klog.writers",
    "klog.properties",
];
const CHECKPOINTS: [&str; 3] = [
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
];

/// The values of each topic key, the first being its initial one.
pub(super) const TOPIC_KEYS: [(&str, &[&str]); 10] = [
    ("cleanup.policy", &["delete", "compact", "compact,delete"]),
    ("retention.ms", &["-1", "1000", "600000"]),
    ("retention.bytes", &["-1", "800", "3000"]),
    ("klog.retention.groups", &["", "g", "g,h"]),
    ("klog.on.full", &["delete", "refuse"]),
    ("internal.segment.bytes", &["1200", "500", "4000"]),
    ("index.interval.bytes", &["150", "0", "4096"]),
    (
        "compression.type",
        &["producer", "lz4", "gzip", "snappy", "zstd", "uncompressed"],
    ),
    ("flush.messages", &["1000000", "4"]),
    ("preallocate", &["false", "true"]),
];

/// The first keys, which [`Mode::Defaults`] also states.
pub(super) const POLICY_KEYS: usize = 4;

pub(super) struct Generator {
    pub(super) logs: usize,
    keys: usize,
    producers: usize,
    pub(super) has_defaults: bool,
    has_null_keys: bool,
    pub(super) random: Random,
    pub(super) features: Vec<Feature>,
    /// Most operations go to the log of the previous one, so that features meet on one log.
    pub(super) log: usize,
}

pub(super) fn generate(seed: u64) -> Script {
    let mut generator = Generator::new(seed);
    Script {
        modes: generator.modes(),
        steps: generator.steps(),
    }
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x7369_6d75_6c61_7465);
        let share = *random.pick(&[3, 5, 7, 9]);
        let mut features = Feature::ALL.to_vec();
        // Only the scripts of `switches` add it.
        features.retain(|&feature| feature != Feature::Switch);
        features.retain(|&feature| feature == Feature::Append || random.below(10) < share);
        Self {
            logs: match random.below(40) {
                0 => 9 + random.below(56),
                1..5 => 4 + random.below(5),
                5..16 => 1 + random.below(2),
                _ => LOGS,
            },
            keys: *random.pick(&[2, KEYS, KEYS, KEYS, 40, 300]),
            producers: *random.pick(&[2, 2, 2, 6]),
            has_defaults: random.one_in(5),
            has_null_keys: random.one_in(4),
            random,
            features,
            log: 0,
        }
    }

    fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub(super) fn modes(&mut self) -> Vec<Mode> {
        let mut modes = vec![
            Mode::Salvage,
            Mode::Mmap,
            Mode::MappedAppends,
            Mode::FewFiles,
            Mode::DeferRolls,
            Mode::RollByTime,
            Mode::NoDeleteDelay,
            Mode::Pinned,
            Mode::OneDir,
        ];
        modes.retain(|_| self.random.one_in(3));
        modes.extend(self.has(Feature::Tick).then_some(Mode::Ticks));
        modes.extend(self.has(Feature::OnRoll).then_some(Mode::OnRoll));
        modes.extend([Mode::Logs(self.logs), Mode::Keys(self.keys)]);
        modes.extend(self.flag().then_some(Mode::Repeats));
        modes.extend(self.has_defaults.then_some(Mode::Defaults));
        if self.logs > LOGS {
            // They do not fit on the small disks. `workloads` puts them under a limit.
            return modes;
        }
        modes.extend((self.has(Feature::FullDisk) && self.flag()).then_some(Mode::SmallDisks));
        modes.extend((self.has(Feature::SizeLimit) && self.flag()).then_some(Mode::DirLimit));
        modes
    }

    pub(super) fn configuration(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for log in [0, 2, 3] {
            for &(key, values) in self.topic_keys() {
                let value = *self.random.pick(values);
                let is_wanted = match key {
                    "cleanup.policy" => self.has(Feature::Compaction),
                    "retention.ms" | "retention.bytes" => self.has(Feature::Retention),
                    "klog.on.full" => self.has(Feature::SizeLimit),
                    _ => self.flag(),
                };
                if is_wanted && value != values[0] {
                    steps.push(Step::Run(Op::Configure(log, key, value)));
                }
            }
        }
        steps
    }

    pub(super) fn steps(&mut self) -> Vec<Step> {
        let mut steps = self.configuration();
        if self.logs > LOGS {
            let load = Load {
                logs: self.logs,
                appends: self.logs,
                records: self.records(),
                via: Via::Builder,
                lag: None,
            };
            steps.push(Step::Run(Op::Stream(0, load)));
        }
        for _ in 0..STEPS {
            let outer = self.op();
            steps.push(Step::Run(outer));
            if self.has(Feature::Overlap) {
                self.overlap(outer, &mut steps);
            }
        }
        steps
    }

    /// Adds operations inside `outer`, spread over about as many calls as it makes.
    fn overlap(&mut self, outer: Op, steps: &mut Vec<Step>) {
        let (calls, odds) = match outer {
            Op::Move(..) | Op::Prune | Op::Backup(..) => (160, 1),
            Op::Compact(..) | Op::Verify(_) | Op::Restart | Op::Kill | Op::PowerCut(_) => (90, 2),
            Op::Switch(..) => (140, 1),
            Op::Follow(..) | Op::FollowTable(..) | Op::Retain(_) | Op::Tick | Op::Truncate(..) => {
                (40, 2)
            }
            Op::TruncateFully(..) | Op::DeleteRecords(..) | Op::Delete(_) | Op::Roll(_) => (25, 3),
            _ if outer.class() == Class::Fault => return,
            Op::LookUp(..) => (6, 2),
            Op::Erase(..) | Op::Write(..) => (30, 2),
            Op::Consumer(_, _, Act::Commit(_)) => (8, 2),
            Op::Consumer(..) => (120, 3),
            Op::Fetch(..) => (4, 3),
            _ => (10, 6),
        };
        if !self.random.one_in(odds) {
            return;
        }
        let count = 1 + self.random.below(4);
        for _ in 0..count {
            let inner = if self.has(Feature::IoError) && self.random.one_in(10) {
                Op::IoError
            } else if self.has(Feature::Writers) && outer.class() == Class::Change && self.flag() {
                self.op_of(Feature::Writers)
            } else {
                self.op()
            };
            let gap = if self.flag() {
                calls
            } else {
                calls / count / 2
            };
            if outer.admits(inner) {
                let gap = u32::try_from(self.random.below(gap + 1)).unwrap();
                steps.push(Step::At(gap, inner));
            }
        }
    }

    fn topic_keys(&self) -> &'static [(&'static str, &'static [&'static str])] {
        if self.has_defaults {
            &TOPIC_KEYS[..=POLICY_KEYS]
        } else {
            &TOPIC_KEYS
        }
    }

    pub(super) fn flag(&mut self) -> bool {
        self.random.one_in(2)
    }

    pub(super) fn defaults(&mut self) -> Defaults {
        *self.random.pick(&[Defaults::Kafka, Defaults::Unstated])
    }

    fn percent(&mut self) -> i64 {
        *self.random.pick(&[0, 20, 40, 50, 60, 80, 90, 100])
    }

    fn feature(&mut self) -> Feature {
        let weight = |feature: &Feature| match feature {
            Feature::Append => 12 + self.features.len(),
            Feature::Transaction | Feature::Cursor | Feature::Follower | Feature::Group => 8,
            Feature::Atomic | Feature::Table => 12,
            Feature::Consumer => 10,
            Feature::Retention | Feature::Compaction | Feature::Tick | Feature::Backup => 5,
            Feature::Truncation | Feature::DeleteRecords | Feature::FullDisk | Feature::Fetch => 4,
            Feature::Move | Feature::Idempotence | Feature::Descriptors => 3,
            Feature::Switch => 6,
            Feature::Deletion | Feature::Restore | Feature::Corruption | Feature::SizeLimit => 1,
            Feature::OnRoll | Feature::Overlap | Feature::IoError => 0,
            _ => 2,
        };
        let mut left = self.random.below(self.features.iter().map(weight).sum());
        for feature in &self.features {
            match left.checked_sub(weight(feature)) {
                Some(rest) => left = rest,
                None => return *feature,
            }
        }
        Feature::Append
    }

    pub(super) fn records(&mut self) -> Records {
        Records {
            count: *self.random.pick(&[1, 1, 2, 3, 5]),
            key: if self.has_null_keys && self.random.one_in(4) {
                NULL_KEY
            } else {
                self.random.below(self.keys)
            },
            size: *self.random.pick(&[0, 10, 10, 40, 40, 120, 200]),
            age_ms: *self.random.pick(&[0, 0, 0, 0, 5000]),
        }
    }

    fn append(&mut self, via: Via) -> Op {
        Op::Append(self.log, self.records(), via, self.random.one_in(4))
    }

    fn plain_op(&mut self) -> Op {
        match self.random.below(20) {
            0 | 1 => Op::Roll(self.log),
            2 => Op::Flush(self.log),
            3 | 4 => Op::Wait(*self.random.pick(&[10, 1500, 61_000, 700_000])),
            5 if self.flag() => Op::Checkpoint,
            5 => Op::Compare,
            _ => {
                let codec = *self.random.pick(&Codec::ALL);
                let via = *self.random.pick(&[
                    Via::Builder,
                    Via::Builder,
                    Via::Codec(codec),
                    Via::Encoded,
                    Via::Replica,
                    Via::Appender,
                    Via::Many,
                    Via::Conditional,
                ]);
                self.append(via)
            }
        }
    }

    fn table_op(&mut self) -> Op {
        let lookup = Lookup {
            is_topic: self.random.one_in(3),
            query: *self
                .random
                .pick(&[Query::Get, Query::Count, Query::Iterate]),
        };
        match self.random.below(5) {
            0 => self.append(Via::IfKey),
            1 | 2 if self.has(Feature::Follower) => {
                Op::FollowTable(self.log, lookup, !self.random.one_in(5))
            }
            _ => Op::LookUp(self.log, lookup),
        }
    }

    pub(super) fn target(&mut self) -> Target {
        match self.random.below(10) {
            // No checksum covers the base offset and the leader epoch: see docs/operating/corruption.md.
            0 => Target::Batch(8 + self.random.below(4)),
            1..4 => Target::Batch(16 + self.random.below(60)),
            4 => Target::Checkpoint(CHECKPOINTS[self.random.below(CHECKPOINTS.len())]),
            5 => Target::Journal(self.random.next() % 1000),
            _ => Target::LogFile(LOG_FILES[self.random.below(LOG_FILES.len())]),
        }
    }

    pub(super) fn op(&mut self) -> Op {
        if self.random.one_in(5) {
            self.log = self.random.below(self.logs);
        }
        let feature = self.feature();
        self.op_of(feature)
    }

    pub(super) fn op_of(&mut self, feature: Feature) -> Op {
        let (log, flag, rare) = (self.log, self.flag(), self.random.one_in(5));
        let (cursor, dir) = (self.random.below(CURSORS), self.random.below(2));
        let most = *self.random.pick(&[1, 3, 8, 1000]);
        let producer = 1 + i64::try_from(self.random.below(self.producers)).unwrap();
        match feature {
            Feature::Writers => Op::SecondWriter(log, self.records(), flag),
            Feature::Erase => Op::Erase(log, self.random.below(self.keys)),
            Feature::Prune => Op::Prune,
            Feature::Switch => Op::Switch(self.defaults(), flag),
            Feature::Promote => Op::Promote(log),
            Feature::Corruption if !self.random.one_in(3) => {
                Op::Flip(log, self.target(), self.random.below(101), flag)
            }
            Feature::Idempotence if self.random.one_in(3) => Op::Retry(log),
            Feature::Idempotence if rare => self.append(Via::Producers),
            Feature::Idempotence => self.append(Via::Idempotent),
            Feature::Transaction if self.flag() => Op::EndTransaction(log, producer, flag),
            Feature::Transaction => self.append(Via::Transaction(producer)),
            Feature::Cursor => Op::Read(log, cursor, most),
            Feature::Fetch => {
                let fetch = Fetch {
                    percent: self.percent(),
                    max_bytes: *self.random.pick(&[1, 300, usize::MAX]),
                    is_committed: cursor == 1,
                    is_view: flag,
                };
                Op::Fetch(log, fetch)
            }
            Feature::Table => self.table_op(),
            Feature::Follower => Op::Follow(log, cursor, most, !rare),
            Feature::Group => Op::Consume(log, self.random.below(GROUPS.len()), most, flag),
            Feature::Consumer => {
                let act = match self.random.below(10) {
                    0 => Act::Exit,
                    1 => Act::Refresh,
                    2..5 => Act::Poll(most),
                    5..8 => Act::Commit(flag),
                    _ => Act::PollAndCommit(most, flag),
                };
                Op::Consumer(log, usize::from(rare), act)
            }
            Feature::Retention => Op::Retain(log),
            Feature::Compaction => Op::Compact(log, flag),
            Feature::DeleteRecords => Op::DeleteRecords(log, self.percent()),
            Feature::Configuration => {
                let (key, values) = *self.random.pick(self.topic_keys());
                Op::Configure(log, key, values[self.random.below(values.len())])
            }
            Feature::Truncation if rare => Op::TruncateFully(log, self.percent() * 2),
            Feature::Truncation => Op::Truncate(log, self.percent()),
            Feature::Move => Op::Move(log, rare.then(|| *self.random.pick(&[1, 3, 6]))),
            Feature::Deletion => Op::Delete(log),
            Feature::Backup => Op::Backup(dir, flag),
            Feature::Restore => Op::Restore(flag.then_some(log)),
            Feature::Verify => Op::Verify(dir),
            Feature::Restart => Op::Restart,
            Feature::Kill => Op::Kill,
            Feature::PowerCut => Op::PowerCut(self.random.next() % 1000),
            Feature::FullDisk if flag => Op::Free,
            Feature::FullDisk if rare => Op::Flood(log),
            Feature::FullDisk => Op::Fill(self.random.below(3)),
            Feature::SizeLimit => Op::Flood(log),
            Feature::Descriptors => Op::Descriptors(!self.random.one_in(3)),
            Feature::Corruption => Op::Corrupt(
                if rare { self.logs } else { log },
                self.random.below(101),
                flag,
            ),
            Feature::Atomic if self.random.one_in(8) => Op::CommitAll,
            Feature::Atomic => {
                let records = self.records();
                Op::Write(
                    log,
                    records,
                    flag.then_some(self.random.below(self.logs)),
                    rare && dir == 0,
                )
            }
            Feature::Tick => Op::Tick,
            Feature::Append | Feature::OnRoll | Feature::Overlap | Feature::IoError => {
                self.plain_op()
            }
        }
    }
}
