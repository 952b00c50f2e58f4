//! Each step has a situation that ends worse without it: in a refusal, a loss of unread records or a needless rewrite.

use super::*;
use crate::log::Slack;
use crate::manager::for_store::keeper::StoreKeeper;
use crate::manager::reclaim::state::Table;
use crate::types::TopicPartition;

const KIB: u64 = 1 << 10;
const SEGMENT_BYTES: u64 = 1 << 20;
const BUDGET: Budget = Budget {
    bound: Bound::Limit,
    limit: 16 * SEGMENT_BYTES,
    block: 4 * KIB,
};
const GAP: u64 = 10 * KIB;

struct Situation {
    state: State,
    usage: Usage,
    request: Request,
}

impl Situation {
    /// A write lacks [`GAP`] bytes.
    fn new(rank: Rank) -> Self {
        let mut usage = Usage::of(BUDGET, BUDGET.limit, 0);
        usage.taken = usage.ceiling(rank, 0);
        Self {
            state: State {
                logs: Vec::new(),
                has_future: false,
                is_rewriting: false,
                journal_bytes: 0,
                has_losses: false,
            },
            usage,
            request: Request {
                rank,
                ..Request::of(GAP)
            },
        }
    }

    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// Adds a log of three segments, each with 100 records.
    fn log(mut self, change: impl FnOnce(&mut LogState)) -> Self {
        let segment = |nth: i64| SegmentState {
            base: Offset(100 * nth),
            end: Offset(100 * (nth + 1)),
            bytes: SEGMENT_BYTES,
            is_active: nth == 2,
            can_split: true,
            times: (nth, nth),
        };
        let mut log = LogState {
            partition: TopicPartition::new("t", 0),
            availability: Availability::Free,
            truncations: 0,
            segments: (0..3).map(segment).collect(),
            slack: Slack::default(),
            has_expired: false,
            spent_below: Offset::ZERO,
            spent_bytes: 0,
            deletable_below: Offset::ZERO,
            is_compacted: false,
            table: None,
            sparse: Vec::new(),
            idle_ms: None,
            keeper: Keeper::Store(StoreKeeper::History),
        };
        change(&mut log);
        self.state.logs.push(log);
        self
    }

    fn queue(self, finished: u64) -> Self {
        let sparse = Sparse {
            base: Offset::ZERO,
            bytes: SEGMENT_BYTES,
            finished,
            spent: 0,
            is_active: false,
        };
        self.log(|log| log.sparse.push(sparse))
    }

    fn spent(self, bytes: u64) -> Self {
        self.log(|log| log.spent_bytes = bytes)
    }

    fn table(self, dirty_bytes: u64, held_bytes: u64) -> Self {
        let table = Table {
            has_changed: dirty_bytes > 0,
            clean_bytes: 300 * KIB,
            dirty_bytes,
            held: (held_bytes > 0).then_some((Offset::ZERO, held_bytes)),
        };
        self.log(|log| {
            log.table = Some(table);
            for segment in &mut log.segments {
                segment.bytes = (table.clean_bytes + dirty_bytes + held_bytes) / 3;
            }
        })
    }

    /// The name of what the planner does first.
    fn outcome(&self, without: Option<usize>) -> String {
        let planner = Planner::new(&self.state, self.usage, &self.request);
        let mut steps = Planner::STEPS.to_vec();
        if let Some(index) = without {
            steps.remove(index);
        }
        let text = match steps.iter().find_map(|step| step(&planner)) {
            Some(Plan::Run(steps)) => format!("{:?}", steps[0].1),
            Some(plan) => format!("{plan:?}"),
            None => "Refuse".to_owned(),
        };
        text.split('(').next().unwrap().to_owned()
    }
}

#[test]
fn each_step_prevents_a_worse_outcome() {
    let plain = || Situation::new(Rank::Plain);
    let urgent = || Situation::new(Rank::Urgent);
    let settling = || Situation::new(Rank::Settle { loan: 0 });
    let ring = || plain().log(|log| log.deletable_below = Offset(300));
    let crowded =
        settling().with(|all| (all.usage.is_crowded, all.usage.demand.partitions) = (true, 1));
    let (loses, refuses) = ("DeleteOldest", "Refuse");
    // In the order of the steps: a situation, its outcome, and that without the step.
    let cases: [_; Planner::STEPS.len()] = [
        (
            ring().log(|log| log.spent_below = Offset(100)),
            "DeleteSpent",
            loses,
        ),
        (
            ring().with(|all| all.state.is_rewriting = true),
            "Wait",
            loses,
        ),
        (
            ring().log(|log| log.slack.snapshots = 2 * SEGMENT_BYTES),
            "DropSnapshots",
            loses,
        ),
        (ring().queue(600 * KIB), "CompactQueue", loses),
        (ring().table(2000 * KIB, 0), "Compact", loses),
        (
            ring().spent(900 * KIB).spent(900 * KIB).spent(900 * KIB),
            "Split",
            loses,
        ),
        (
            ring().with(|all| all.state.journal_bytes = 100 * KIB),
            "ShrinkJournal",
            loses,
        ),
        (ring(), loses, refuses),
        (plain().queue(300 * KIB), "CompactQueue", refuses),
        (crowded.queue(KIB), "Lend", "CompactQueue"),
        (urgent().queue(20 * KIB), "CompactQueue", refuses),
        (urgent().spent(20 * KIB), "Split", refuses),
        (settling().table(KIB, 0), "Lend", "Compact"),
        (plain().table(20 * KIB, 0), "Compact", refuses),
        (urgent().table(0, 100 * KIB), "Split", refuses),
        (
            plain().log(|log| log.slack.snapshots = GAP),
            "DropSnapshots",
            refuses,
        ),
        (
            plain().log(|log| log.availability = Availability::Busy),
            "Wait",
            refuses,
        ),
        (settling().spent(0), "Lend", refuses),
    ];
    for (index, (situation, outcome, without)) in cases.into_iter().enumerate() {
        assert_eq!(situation.outcome(None), outcome, "step {index}");
        assert_eq!(
            situation.outcome(Some(index)),
            without,
            "without step {index}"
        );
    }
}

#[test]
fn ahead_of_the_writers_neither_a_small_ring_nor_the_copy_of_a_move_is_deleted() {
    let ahead = |all: &Situation| ahead_of_writers(&all.state, all.usage, &all.request);
    let mut ring = Situation::new(Rank::Plain).log(|log| log.deletable_below = Offset(300));
    assert!(matches!(ahead(&ring), Plan::Run(_)));
    ring.state.has_future = true;
    assert!(matches!(ahead(&ring), Plan::Refuse(_)));
    ring.state.has_future = false;
    ring.request = Request::of(SEGMENT_BYTES);
    assert!(matches!(ahead(&ring), Plan::Refuse(_)));
    assert_eq!(ring.outcome(None), "DeleteOldest");
}
