//! Draws scripts of real size: queues, tables and rings with default settings, under a limit of 8 MiB or more.

use klog::Codec;

use super::script::{Act, Load, Mode, NULL_KEY, Op, Records, Script, Step, Via};
use super::world::topic_of;
use crate::crash::Random;

const EPISODES: usize = 9;
/// With its key and its headers, such a value almost fills the largest batch.
const VALUE_BYTES_MAX: usize = 1_048_480;

type Role = &'static [(&'static str, &'static str)];

const QUEUE: Role = &[("klog.retention.groups", "g")];
const TABLE: Role = &[("cleanup.policy", "compact")];
const RING: Role = &[("klog.on.full", "delete")];
const ROLES: [Role; 10] = [
    QUEUE,
    QUEUE,
    QUEUE,
    TABLE,
    TABLE,
    TABLE,
    RING,
    RING,
    &[QUEUE[0], RING[0]],
    &[QUEUE[0], TABLE[0]],
];

struct Workload {
    random: Random,
    logs: usize,
    roles: [Role; 3],
    limit_mib: usize,
    steps: Vec<Step>,
}

pub(super) fn generate(seed: u64) -> Script {
    let mut random = Random::new(seed ^ 0x6c69_6d69_7473);
    let logs = *random.pick(&[1, 1, 2, 3, 4, 4, 8, 16, 16, 32, 64]);
    let mut modes = vec![Mode::OnRoll, Mode::MappedAppends, Mode::DeferRolls];
    modes.retain(|_| random.one_in(5));
    modes.extend([
        Mode::FullSize,
        Mode::Defaults,
        Mode::Ticks,
        Mode::Logs(logs),
        Mode::Keys(*random.pick(&[3, 20, 20, 300, 100_000])),
    ]);
    modes.extend((!random.one_in(5)).then_some(Mode::OneDir));
    let mut roles = [(); 3].map(|()| *random.pick(&ROLES));
    if random.one_in(2) {
        roles = [roles[0]; 3];
    }
    let limit_mib = *random.pick(&[8, 8, 8, 10, 12]);
    let mut workload = Workload {
        random,
        logs,
        roles,
        limit_mib,
        steps: Vec::new(),
    };
    workload.begin();
    (0..EPISODES).for_each(|_| workload.episode());
    Script {
        modes,
        steps: workload.steps,
    }
}

impl Workload {
    fn run(&mut self, op: Op) {
        self.steps.push(Step::Run(op));
    }

    fn inside(&mut self, calls: usize, op: Op) {
        let calls = self.random.below(calls).try_into().unwrap();
        self.steps.push(Step::At(calls, op));
    }

    /// Configures the topics. The limit is there from the start, or is added or lowered later.
    fn begin(&mut self) {
        for log in [0, 2, 3] {
            for (key, value) in self.roles[topic_of(log)] {
                self.run(Op::Configure(log, key, value));
            }
        }
        if self.random.one_in(3) {
            if self.random.one_in(2) {
                self.run(Op::Limit(3 * self.limit_mib as u64));
            }
            let percent = *self.random.pick(&[40, 90, 130]);
            let stream = self.stream(0, percent);
            self.run(stream);
        }
        self.run(Op::Limit(self.limit_mib as u64));
        let stream = self.stream(0, 110);
        self.run(stream);
    }

    fn records(&mut self, count: usize, size: usize) -> Records {
        let is_keyed =
            self.roles.iter().any(|role| role.contains(&TABLE[0])) || self.random.one_in(2);
        Records {
            count,
            size,
            key: if is_keyed {
                self.random.below(3) * 500
            } else {
                NULL_KEY
            },
            age_ms: 0,
        }
    }

    /// Appends this percentage of the limit.
    fn stream(&mut self, log: usize, percent: usize) -> Op {
        let (count, size) = *self.random.pick(&[
            (1, 20_000),
            (1, 40_000),
            (4, 10_000),
            (10, 4000),
            (1, 100_000),
            (30, 10_000),
            (90, 10_000),
        ]);
        let load = Load {
            logs: *self
                .random
                .pick(&[1, self.logs.div_ceil(2), self.logs, self.logs]),
            appends: (self.limit_mib << 20) * percent / 100 / (count * size),
            records: self.records(count, size),
            via: *self.random.pick(&[
                Via::Builder,
                Via::Builder,
                Via::Encoded,
                Via::Idempotent,
                Via::Replica,
            ]),
            lag: *self
                .random
                .pick(&[None, Some(0), Some(1), Some(1), Some(5)]),
        };
        Op::Stream(log, load)
    }

    /// Producers take all the space that they get, and then the program tries to free some.
    fn fill_and_free(&mut self, log: usize) {
        for (appends, size) in [
            (self.limit_mib * 10, 100_000),
            (20, 6000),
            (30, 200),
            (5, 1),
        ] {
            let records = Records {
                key: size,
                ..self.records(1, size)
            };
            self.run(Op::Stream(
                log,
                Load {
                    logs: self.logs.min(2),
                    appends,
                    records,
                    via: Via::Builder,
                    lag: None,
                },
            ));
        }
        let op = if self.roles[topic_of(log)] == TABLE {
            Op::Append(
                log,
                Records {
                    key: 0,
                    ..self.records(40, 0)
                },
                Via::Builder,
                false,
            )
        } else if self.random.one_in(2) {
            Op::CommitAll
        } else {
            Op::Write(log, self.records(1, 1000), Some(log), false)
        };
        self.run(op);
    }

    fn fault(&mut self) -> Op {
        if self.random.one_in(3) {
            Op::Kill
        } else {
            Op::PowerCut(self.random.next() % 1000)
        }
    }

    fn episode(&mut self) {
        let (log, flag) = (self.random.below(self.logs), self.random.one_in(2));
        let percent = *self.random.pick(&[15, 30, 60]);
        let (stream, fault) = (self.stream(log, percent), self.fault());
        let op = match self.random.below(20) {
            0 | 1 => return self.fill_and_free(log),
            2..5 => {
                let upkeep =
                    *self
                        .random
                        .pick(&[Op::Compact(log, true), Op::Tick, Op::Move(log, None)]);
                self.run(Op::Wait(61_000));
                self.run(upkeep);
                return self.inside(60, if flag { stream } else { Op::Wait(10) });
            }
            5 | 6 => {
                // Only an append that rolls or frees space makes many calls.
                self.run(stream);
                return self.inside(90, fault);
            }
            7 => {
                let size =
                    *self
                        .random
                        .pick(&[VALUE_BYTES_MAX, VALUE_BYTES_MAX, VALUE_BYTES_MAX + 200]);
                Op::Append(log, self.records(1, size), Via::Builder, flag)
            }
            8 => Op::Append(
                log,
                self.records(40, 5000),
                Via::Codec(*self.random.pick(&Codec::ALL)),
                flag,
            ),
            9 | 10 => {
                let size = *self.random.pick(&[1000, 100_000, 300_000, 1_000_000]);
                Op::Write(log, self.records(1, size), flag.then_some(log), false)
            }
            11 => Op::CommitAll,
            12 if flag => Op::Consume(log, 0, 50, false),
            12 => Op::Consumer(log, 0, Act::PollAndCommit(1000, false)),
            13 if flag => Op::Restart,
            13 => fault,
            14 if self.random.one_in(5) => Op::Stream(
                log,
                Load {
                    logs: 1,
                    appends: 16,
                    records: self.records(1000, 200),
                    via: Via::Producers,
                    lag: Some(0),
                },
            ),
            15 => Op::DeleteRecords(log, 90),
            _ => stream,
        };
        self.run(op);
        if matches!(op, Op::Consumer(..)) {
            self.run(Op::Consumer(log, 0, Act::Exit));
        }
    }
}
