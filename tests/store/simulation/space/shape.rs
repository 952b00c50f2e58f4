//! What a seed decides before the first call.

use crate::support::random::Random;

const MIB: u64 = 1 << 20;
/// A store is usable if its bound has this much for each partition, of which the partition itself takes about 48 KB.
const BYTES_PER_PARTITION: u64 = 160 << 10;
/// The partitions of the dead letters, the timers and the committed offsets.
const OWN_PARTITIONS: u32 = 4;
/// The length of the name with which each value starts. A tiny record has nothing else.
pub(super) const NAME_BYTES: usize = 8;

/// What makes the store full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bound {
    /// The store's `max_bytes`.
    Limit,
    /// The `max_bytes` of the queue and of the table.
    TopicLimits,
    /// A disk that the store has to itself.
    Disk,
    /// A disk that another program fills.
    SharedDisk,
}

impl Bound {
    pub(super) const ALL: [Self; 4] =
        [Self::Limit, Self::TopicLimits, Self::Disk, Self::SharedDisk];

    pub(super) fn of(seed: u64) -> Self {
        Self::ALL[(seed % 4) as usize]
    }
}

/// What a write adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Data {
    Job,
    Row,
    Timer,
}

/// One step of the fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    AddOne(Data),
    AddMany(Data),
    /// A handler adds this and acknowledges its job, in one transaction.
    OutputInTransaction(Data),
    /// A handler adds this with a plain send, and then acknowledges its job.
    PlainOutput(Data),
    ReplaceKey,
    DeleteKeys,
    Ack,
    Retry,
    Postpone,
    Reject,
    Requeue,
    Discard,
    PauseOrResume,
    Rewind,
    CancelTimer,
    FireTimers,
    Restart,
}

const ALL_DATA: [Data; 3] = [Data::Job, Data::Row, Data::Timer];
const COMMON_CALLS: [Call; 11] = [
    Call::ReplaceKey,
    Call::DeleteKeys,
    Call::Ack,
    Call::Retry,
    Call::Postpone,
    Call::Reject,
    Call::Requeue,
    Call::Discard,
    Call::PauseOrResume,
    Call::CancelTimer,
    Call::FireTimers,
];

/// How a group reads the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    Workers,
    InOrder,
}

/// The other program on a shared disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Neighbour {
    /// It takes all free space once the store has accepted this many bytes.
    pub(super) arrives_after_bytes: u64,
    /// Whether it also takes what the store frees later.
    pub(super) keeps_filling: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Shape {
    pub(super) bound: Bound,
    /// The size of the disk, the store's limit, or the limits of the two topics together.
    pub(super) bytes: u64,
    pub(super) neighbour: Option<Neighbour>,
    pub(super) queue_partitions: u32,
    pub(super) table_partitions: u32,
    pub(super) groups: Vec<Reading>,
    /// Whether the queue gets its only group when the store is full.
    pub(super) has_late_group: bool,
    /// Whether another process has opened the store first.
    pub(super) has_second_process: bool,
    /// A value has between half of this length and all of it.
    pub(super) value_bytes: usize,
    /// The calls of the fill, with their weights. The first adds much data.
    pub(super) calls: Vec<(Call, usize)>,
    /// What the emptied store is filled with.
    pub(super) refill: Data,
}

impl Shape {
    pub(super) fn draw(bound: Bound, random: &mut Random) -> Self {
        // A store of tiny records has so many jobs that it takes the time of several others.
        let is_tiny = random.once_in(10);
        let (value_bytes, queue_partitions, table_partitions, least_bytes) = if is_tiny {
            (NAME_BYTES, *random.pick(&[1, 2]), 1, 3 * MIB / 2)
        } else {
            (
                *random.pick(&[300, 1000, 4000, 4000, 30_000, 30_000]),
                *random.pick(&[1, 1, 1, 2, 4, 4, 16]),
                *random.pick(&[1, 1, 1, 1, 1, 2, 4, 4, 16, 16, 16, 64]),
                *random.pick(&[2, 2, 3, 4]) * MIB,
            )
        };
        let partitions = queue_partitions + table_partitions + OWN_PARTITIONS;
        let bytes = least_bytes.max(u64::from(partitions) * BYTES_PER_PARTITION);
        let readings = [
            Reading::Workers,
            Reading::Workers,
            Reading::Workers,
            Reading::InOrder,
        ];
        let groups: Vec<_> = (0..=random.below(2))
            .map(|_| *random.pick(&readings))
            .collect();
        Self {
            bound,
            bytes,
            neighbour: (bound == Bound::SharedDisk).then(|| Neighbour {
                arrives_after_bytes: random.u64() % (bytes / 3),
                keeps_filling: random.once_in(3),
            }),
            queue_partitions,
            table_partitions,
            has_late_group: groups.len() == 1 && random.once_in(3),
            groups,
            has_second_process: random.once_in(3),
            value_bytes,
            calls: draw_calls(random, is_tiny),
            // Timers are in a topic of their own, so no topic's limit bounds them.
            refill: *random.pick(&ALL_DATA[..if bound == Bound::TopicLimits { 2 } else { 3 }]),
        }
    }

    pub(super) fn draw_call(&self, random: &mut Random) -> Call {
        let mut left = random.below(self.calls.iter().map(|(_, weight)| weight).sum());
        for (call, weight) in &self.calls {
            if left < *weight {
                return *call;
            }
            left -= weight;
        }
        unreachable!("the number is below the sum of the weights")
    }

    pub(super) fn has_outputs(&self) -> bool {
        let is_output = |call| matches!(call, Call::OutputInTransaction(_) | Call::PlainOutput(_));
        self.calls.iter().any(|(call, _)| is_output(*call))
    }
}

fn draw_calls(random: &mut Random, is_tiny: bool) -> Vec<(Call, usize)> {
    let bulk = if !is_tiny && random.once_in(5) {
        Data::Row
    } else {
        Data::Job
    };
    let mut calls = vec![Call::AddMany(bulk)];
    for _ in 0..2 {
        let add = *random.pick::<fn(Data) -> Call>(&[Call::AddOne, Call::AddMany]);
        calls.push(add(*random.pick(&ALL_DATA)));
    }
    calls.extend(COMMON_CALLS.into_iter().filter(|_| random.below(5) < 2));
    if random.below(5) < 2 {
        for _ in 0..2 {
            let output =
                *random.pick::<fn(Data) -> Call>(&[Call::OutputInTransaction, Call::PlainOutput]);
            calls.push(output(*random.pick(&ALL_DATA)));
        }
    }
    let mut weighted: Vec<_> = (calls.into_iter())
        .map(|call| (call, 3 * (1 + random.below(5))))
        .collect();
    let rare = [Call::Rewind, Call::Restart].into_iter();
    weighted.extend(rare.filter(|_| random.once_in(3)).map(|call| (call, 1)));
    weighted
}
