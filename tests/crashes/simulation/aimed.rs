//! Draws short scripts that put one fault, or a second writer, inside one operation.
//!
//! A script first gives the operation work to do. A trial run then lists its file system calls, and the fault is put before one that
//! it can affect. The seeds take the pairs of operations and faults in turn.

use klog::unstable::io::FileOperation;

use super::coverage::Feature;
use super::generate::Generator;
use super::script::{Act, Defaults, LOGS, Mode, Op, Records, Script, Step, Target, Via};
use super::switches::{self, EIGHT_DAYS, FIRST_SEED};
use super::world::calls_of_last;

/// A crash stands for the recovery after it.
pub(super) const OPERATIONS: [Feature; 19] = [
    Feature::PowerCut,
    Feature::Kill,
    Feature::Append,
    Feature::Atomic,
    Feature::Transaction,
    Feature::Group,
    Feature::Consumer,
    Feature::Retention,
    Feature::Compaction,
    Feature::DeleteRecords,
    Feature::Configuration,
    Feature::Truncation,
    Feature::Move,
    Feature::Deletion,
    Feature::Backup,
    Feature::Restart,
    Feature::Erase,
    Feature::Prune,
    Feature::Promote,
];
/// A power cut has the most outcomes.
pub(super) const FAULTS: [Feature; 7] = [
    Feature::PowerCut,
    Feature::Kill,
    Feature::FullDisk,
    Feature::PowerCut,
    Feature::Descriptors,
    Feature::IoError,
    Feature::PowerCut,
];
/// The operations that a second writer can run in.
pub(super) const SHARED: [Feature; 6] = [
    Feature::Append,
    Feature::Atomic,
    Feature::Transaction,
    Feature::Retention,
    Feature::Compaction,
    Feature::Move,
];

/// What happens before and after the operation, if the seed enables it.
const HISTORY: [Feature; 11] = [
    Feature::Append,
    Feature::Atomic,
    Feature::Idempotence,
    Feature::Transaction,
    Feature::Group,
    Feature::Consumer,
    Feature::Follower,
    Feature::DeleteRecords,
    Feature::Truncation,
    Feature::Compaction,
    Feature::SizeLimit,
];

struct Aim {
    generator: Generator,
    script: Script,
}

pub(super) fn generate(seed: u64) -> Script {
    generate_from(Aim::new(seed), seed)
}

/// The same after a restart, whose close has listed the segments in the manifest. Most topics state no `retention.ms`.
pub(super) fn generate_with_manifest(seed: u64) -> Script {
    let mut aim = Aim::stating(seed, Defaults::Unstated);
    aim.fill();
    aim.run(&[Op::Restart]);
    generate_from(aim, seed)
}

/// The same with `klog.defaults=kafka`. Half of the scripts begin without it, and so have a manifest.
pub(super) fn generate_for_kafka(seed: u64) -> Script {
    let first = [Defaults::Kafka, Defaults::Unstated][usize::from(seed.is_multiple_of(2))];
    let mut aim = Aim::stating(FIRST_SEED + seed, first);
    aim.fill();
    aim.run(&[Op::Switch(Defaults::Kafka, false)]);
    generate_from(aim, seed)
}

/// A script with a fault inside a compaction that removes a tombstone which two groups have not read.
pub(super) fn generate_for_tombstones(seed: u64) -> Script {
    let mut aim = Aim::stating(2 * FIRST_SEED + seed, Defaults::Unstated);
    let record = |size| Records {
        count: 2,
        key: 0,
        size,
        age_ms: 0,
    };
    let (flag, most) = (aim.generator.flag(), 1 + aim.generator.random.below(2));
    aim.run(&[
        Op::Configure(0, "klog.retention.groups", ""),
        Op::Configure(0, "cleanup.policy", "compact"),
        Op::Append(0, record(10), Via::Builder, false),
        Op::Consume(0, 0, most, flag),
        Op::Consumer(0, 1, Act::PollAndCommit(most, !flag)),
        Op::Append(0, record(0), Via::Builder, false),
        Op::Compact(0, true),
        Op::Wait(1500),
        Op::Append(
            0,
            Records {
                count: 1,
                ..record(10)
            },
            Via::Builder,
            false,
        ),
        Op::Compact(0, true),
    ]);
    aim.inside(&[], FAULTS[usize::try_from(seed).unwrap() % FAULTS.len()]);
    aim.run(&[Op::Free, Op::Descriptors(true), Op::Compact(0, true)]);
    aim.run(&[Op::Consumer(0, 1, Act::Poll(most))]);
    aim.history(4);
    aim.script
}

/// A script with a fault inside a start that changes `klog.defaults`. Its records then become 8 days old.
pub(super) fn generate_switch(seed: u64) -> Script {
    let (from, to) = if seed.is_multiple_of(2) {
        (Defaults::Kafka, Defaults::Unstated)
    } else {
        (Defaults::Unstated, Defaults::Kafka)
    };
    let mut aim = Aim::stating(seed, from);
    for log in 0..aim.generator.logs {
        let append = Op::Append(log, aim.records(), Via::Builder, aim.generator.flag());
        aim.run(&[append]);
    }
    aim.fill();
    let is_once = aim.generator.flag();
    aim.run(&[Op::Switch(to, is_once)]);
    aim.inside(&[], FAULTS[usize::try_from(seed).unwrap() % FAULTS.len()]);
    let count = 2 * usize::from(aim.generator.flag());
    aim.history(count);
    let crash = aim.generator.op_of(Feature::PowerCut);
    aim.run(&[Op::Free, Op::Descriptors(true)]);
    if aim.generator.flag() {
        aim.run(&[Op::Switch(to, true)]);
    }
    let last = aim.generator.defaults();
    aim.run(&[crash, Op::Switch(last, false)]);
    aim.run(&[EIGHT_DAYS, Op::Tick, Op::Retain(0)]);
    aim.script
}

fn generate_from(mut aim: Aim, seed: u64) -> Script {
    let turn = usize::try_from(seed).unwrap();
    let (operation, fault) = (
        OPERATIONS[turn % OPERATIONS.len()],
        FAULTS[turn % FAULTS.len()],
    );
    aim.history(8);
    let op = aim.prepare(operation);
    aim.run(&[op]);
    if SHARED.contains(&operation) && fault != Feature::IoError && aim.generator.random.one_in(3) {
        let writer = aim.generator.op_of(Feature::Writers);
        aim.inside(&[writer], fault);
    } else {
        aim.inside(&[], fault);
    }
    aim.run(&[Op::Free, Op::Descriptors(true)]);
    if aim.generator.flag() {
        aim.run(&[op]);
    }
    // Later operations may sync what this one has not.
    let count = 2 * usize::from(aim.generator.flag());
    aim.history(count);
    let last = *aim.generator.random.pick(&[
        Feature::PowerCut,
        Feature::PowerCut,
        Feature::Corruption,
        Feature::Restore,
        Feature::Verify,
    ]);
    let last = aim.generator.op_of(last);
    aim.run(&[last]);
    aim.script
}

/// A script that creates every kind of file, flips one bit, and then uses the log.
pub(super) fn generate_corruption(seed: u64) -> Script {
    let mut aim = Aim::new(seed);
    aim.fill();
    let (records, flag) = (aim.records(), aim.generator.flag());
    aim.run(&[
        Op::Append(0, records, Via::Transaction(1), false),
        Op::EndTransaction(0, 1, false),
        Op::Consumer(0, 0, Act::PollAndCommit(2, flag)),
    ]);
    aim.history(6);
    aim.fill();
    let (target, percent) = (aim.generator.target(), aim.generator.random.below(101));
    if matches!(target, Target::Journal(_)) {
        aim.run(&[Op::Write(0, records, None, false); 3]);
    }
    aim.run(&[Op::Flip(0, target, percent, flag)]);
    aim.generator.features.extend([
        Feature::Fetch,
        Feature::Cursor,
        Feature::Backup,
        Feature::Move,
        Feature::Kill,
        Feature::Verify,
    ]);
    aim.history(10);
    aim.script
}

impl Aim {
    fn new(seed: u64) -> Self {
        let mut generator = Generator::new(!seed);
        generator.logs = generator.logs.min(LOGS);
        let mut script = Script {
            modes: generator.modes(),
            steps: generator.configuration(),
        };
        script
            .modes
            .extend((!generator.random.one_in(10)).then_some(Mode::ShortEnd));
        generator
            .features
            .retain(|feature| HISTORY.contains(feature));
        Self { generator, script }
    }

    fn stating(seed: u64, key: Defaults) -> Self {
        let mut aim = Self::new(FIRST_SEED + seed);
        switches::state(&mut aim.script, key, &mut aim.generator.random);
        aim
    }

    fn run(&mut self, ops: &[Op]) {
        self.script.steps.extend(ops.iter().copied().map(Step::Run));
    }

    fn history(&mut self, count: usize) {
        for _ in 0..count {
            let op = self.generator.op();
            self.run(&[op]);
        }
        self.generator.log = 0;
    }

    fn records(&mut self) -> Records {
        Records {
            key: self.generator.random.below(2),
            ..self.generator.records()
        }
    }

    /// Gives the first log a few segments with the same keys.
    fn fill(&mut self) {
        if self.script.modes.contains(&Mode::DeferRolls) && self.generator.flag() {
            // Only a roll inside an append defers its sync.
            let records = Records {
                count: 1,
                size: 350,
                ..self.records()
            };
            return self.run(&[Op::Append(0, records, Via::Builder, false); 5]);
        }
        for rolls in [true, self.generator.flag(), false] {
            let append = Op::Append(
                0,
                self.records(),
                Via::Builder,
                self.generator.random.one_in(3),
            );
            self.run(&[append, Op::Roll(0)][..=usize::from(rolls)]);
        }
    }

    /// Adds what an operation needs to have work, and returns it.
    fn prepare(&mut self, operation: Feature) -> Op {
        self.fill();
        let (flag, records) = (self.generator.flag(), self.records());
        let consume = [
            Op::Consumer(0, 0, Act::PollAndCommit(2, true)),
            Op::Consumer(0, 0, Act::Exit),
        ];
        let no_groups = Op::Configure(0, "klog.retention.groups", "");
        match operation {
            Feature::Append if flag => return Op::Roll(0),
            Feature::Append => return Op::Append(0, records, Via::Builder, true),
            Feature::Transaction => self.run(&[Op::Append(0, records, Via::Transaction(1), false)]),
            Feature::Atomic | Feature::Restart if flag => {
                self.run(&[Op::Write(0, records, Some(0), false)]);
            }
            Feature::PowerCut | Feature::Kill | Feature::Truncation if self.generator.flag() => {
                self.run(&[Op::Write(0, records, Some(0), false); 2]);
            }
            Feature::Group | Feature::Move | Feature::Truncation if flag => self.run(&consume),
            Feature::Consumer => {
                self.run(&[consume[0], Op::Consumer(0, 0, Act::Poll(2))][..2 * usize::from(flag)]);
                return if flag {
                    Op::Consumer(0, 0, Act::Commit(true))
                } else {
                    consume[0]
                };
            }
            Feature::Retention => self.run(&[
                no_groups,
                Op::Configure(0, "cleanup.policy", "delete"),
                Op::Configure(0, "retention.ms", "1000"),
                Op::Wait(1500),
            ]),
            Feature::Compaction => {
                self.run(&[no_groups, Op::Configure(0, "cleanup.policy", "compact")]);
                if flag {
                    let tombstone = Records {
                        count: 1,
                        key: 5,
                        size: 0,
                        age_ms: 0,
                    };
                    let wait = Op::Wait(*self.generator.random.pick(&[10, 1500]));
                    self.run(&[
                        Op::Append(0, tombstone, Via::Builder, false),
                        Op::Compact(0, true),
                        wait,
                    ]);
                    self.fill();
                }
            }
            Feature::Backup if !self.generator.random.one_in(4) => {
                self.run(&[Op::Backup(0, false)]);
                self.history(4);
                self.fill();
                return Op::Backup(0, flag);
            }
            Feature::Prune => {
                let last = self.generator.logs - 1;
                self.run(&[
                    Op::Append(last, records, Via::Builder, false),
                    Op::Prune,
                    Op::Delete(last),
                ]);
                self.fill();
            }
            Feature::Promote => {
                self.run(&[Op::Move(0, None)]);
                self.inside(&[], Feature::Kill);
                if flag {
                    let removals = [Op::Truncate(0, 30), Op::Truncate(0, 70), Op::Erase(0, 1)];
                    let removal = removals[self.generator.random.below(3)];
                    self.run(&[removal]);
                }
            }
            Feature::Erase if self.generator.random.one_in(3) => {
                self.run(&[Op::Move(0, Some(3)), Op::Erase(0, 0), Op::Move(0, None)]);
            }
            Feature::Erase => return Op::Erase(0, 1),
            _ => {}
        }
        self.generator.op_of(operation)
    }

    /// Puts `others` and then a fault inside the last operation.
    fn inside(&mut self, others: &[Op], fault: Feature) {
        use FileOperation::{CreateDir, List, Lock, Map, Open, Read, SetLen, SyncDir, Write};
        let is_backup = self.script.steps.last().unwrap().op().is_backup();
        let is_move = matches!(
            self.script.steps.last().unwrap().op(),
            Op::Move(..) | Op::Promote(_)
        );
        let fault = match fault {
            Feature::FullDisk => Op::Fill(if is_backup { 2 } else { usize::from(is_move) }),
            Feature::Descriptors => Op::Descriptors(false),
            Feature::IoError => Op::IoError,
            _ => self.generator.op_of(fault),
        };
        let mut calls = calls_of_last(&self.script);
        calls.retain(|(_, call)| match fault {
            Op::Fill(_) => matches!(call, Write | SetLen | CreateDir),
            Op::Descriptors(_) => matches!(call, Open | List | Lock | SyncDir),
            Op::IoError => true,
            _ => !matches!(call, Open | Read | List | Map),
        });
        let random = &mut self.generator.random;
        let mut left = calls
            .get(random.below(calls.len().max(1)))
            .map_or(0, |call| call.0);
        for &op in others {
            let gap = u32::try_from(random.below(left as usize + 1)).unwrap();
            self.script.steps.push(Step::At(gap, op));
            left -= gap;
        }
        self.script.steps.push(Step::At(left, fault));
    }
}
