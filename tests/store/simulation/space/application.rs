//! Draws an application of several stages, within the bounds of the guarantees in docs/reference/full-store.md.

use super::shape::Bound;
use crate::support::random::Random;

/// The largest output of one job is a 256th of a share of 2 MiB.
const JOB_BYTES: [usize; 4] = [1800, 3900, 3900, 7900];
pub(super) const RESULT_BYTES: usize = 20;

/// How a handler stores its output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Send,
    Transaction { acks: bool },
    Timer { acks: bool },
}

/// What a group does with each job.
#[derive(Clone, Debug)]
pub(super) struct Handler {
    pub(super) stage: usize,
    pub(super) group: &'static str,
    /// The stage that gets the job next. Without one, a result replaces an earlier one in a table.
    pub(super) target: Option<usize>,
    /// The size of the next job. `None` shrinks the job a little.
    pub(super) bytes: Option<usize>,
    /// Whether each job first passes its own queue a second time.
    pub(super) repeats: bool,
    pub(super) style: Style,
    pub(super) workers: usize,
    /// How many jobs it rejects at first. They are requeued in the end.
    pub(super) outage: usize,
    /// How many first attempts it fails, choosing half of the jobs by itself.
    pub(super) failures: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Application {
    pub(super) bound: Bound,
    pub(super) bytes: u64,
    pub(super) has_second_process: bool,
    pub(super) has_kills: bool,
    pub(super) partitions: u32,
    pub(super) stages: usize,
    /// In the order in which they start.
    pub(super) handlers: Vec<Handler>,
    /// The stages that senders fill, in this order, and the size of their jobs.
    pub(super) senders: Vec<(usize, usize)>,
    pub(super) sends_by_timers: bool,
    /// How many more jobs the senders add whenever they can.
    pub(super) later_jobs: usize,
}

impl Application {
    pub(super) fn draw(seed: u64, random: &mut Random) -> Self {
        let stages = 2 + random.below(4);
        let enlarges = !random.once_in(3);
        let mut handlers = Vec::new();
        for stage in 0..stages {
            let next = *random.pick(&[stage + 1, stage + 1, stages - 1]);
            let target = (stage + 1 < stages).then_some(next);
            let mut groups = vec![("a", target)];
            if random.once_in(4) {
                groups.push(("b", None));
            }
            let is_alone = groups.len() == 1;
            for (group, target) in groups {
                let acks = random.once_in(2);
                let handler = Handler {
                    stage,
                    group,
                    target,
                    bytes: enlarges.then(|| *random.pick(&JOB_BYTES)),
                    repeats: !enlarges && is_alone && random.once_in(3),
                    style: match random.below(6) {
                        0 if target.is_some() => Style::Timer { acks },
                        0..3 => Style::Transaction { acks },
                        _ => Style::Send,
                    },
                    workers: *random.pick(&[1, 4]),
                    outage: *random.pick(&[0, 0, 0, 300]),
                    failures: 0,
                };
                handlers.insert(random.below(handlers.len() + 1), handler);
            }
        }
        let mut senders = vec![(0, *random.pick(&[3900, 7900]))];
        for stage in 1..stages {
            if random.once_in(3) {
                senders.insert(
                    random.below(senders.len() + 1),
                    (stage, *random.pick(&[3900, 7900])),
                );
            }
        }
        let bounds = [
            (Bound::Limit, 16),
            (Bound::Disk, 24),
            (Bound::Limit, 16),
            (Bound::TopicLimits, 4),
        ];
        let (bound, mebibytes) = bounds[(seed % 4) as usize];
        Self {
            bound,
            bytes: mebibytes << 20,
            has_second_process: random.once_in(2),
            has_kills: random.once_in(2),
            partitions: *random.pick(&[1, 1, 3]),
            stages,
            handlers,
            senders,
            // A topic's limit does not bound its timers.
            sends_by_timers: bound != Bound::TopicLimits && random.once_in(4),
            later_jobs: *random.pick(&[0, 500]),
        }
    }

    /// Several groups of one queue retry different jobs, and each sends its part of a job back to that queue.
    pub(super) fn draw_cycle(seed: u64, random: &mut Random) -> Self {
        let groups = &["a", "b", "c"][..2 + random.below(2)];
        let mut handlers = Vec::new();
        for group in groups {
            handlers.push(Handler {
                stage: 0,
                group,
                target: None,
                bytes: Some(7500 / groups.len()),
                repeats: true,
                style: *random.pick(&[Style::Send, Style::Send, Style::Transaction { acks: true }]),
                workers: *random.pick(&[1, 4]),
                outage: 0,
                failures: *random.pick(&[300, 1000]),
            });
        }
        let drawn = Self::draw(seed, random);
        Self {
            // The least that the guarantees allow for a queue's own limit.
            bytes: if drawn.bound == Bound::TopicLimits {
                32 << 20
            } else {
                drawn.bytes
            },
            stages: 1,
            handlers,
            senders: vec![(0, 7900)],
            sends_by_timers: false,
            ..drawn
        }
    }
}
