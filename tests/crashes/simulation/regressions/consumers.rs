//! Faults of commits, mostly of consumers in other processes.

use super::super::script::Act::{Commit, Exit, Poll, PollAndCommit};
use super::super::script::Op::Consumer;
use super::*;

#[test]
fn no_step_of_a_move_loses_an_acknowledged_commit() {
    for calls in (100..190).step_by(3) {
        for fault in [Wait(1), Kill] {
            check(
                &[],
                &[
                    Run(APPEND),
                    Run(Consumer(0, 0, PollAndCommit(1, true))),
                    Run(Consumer(0, 0, Poll(8))),
                    Run(Move(0, None)),
                    At(calls, fault),
                    At(0, Consumer(0, 0, Commit(true))),
                    Run(Consumer(0, 0, Exit)),
                ],
            );
        }
    }
}

#[test]
fn a_consumer_starts_during_any_step_of_a_move() {
    for calls in (100..160).step_by(2) {
        check(
            &[],
            &[
                Run(APPEND),
                Run(Move(0, None)),
                At(calls, Consumer(0, 0, PollAndCommit(8, true))),
            ],
        );
    }
}

#[test]
fn a_consumer_resumes_in_a_log_that_each_refresh_loads_again() {
    check(
        &[],
        &[
            Run(APPEND),
            Run(DeleteRecords(0, 90)),
            Run(Truncate(0, 90)),
            Run(Consumer(0, 0, PollAndCommit(1, true))),
        ],
    );
}

#[test]
fn a_consumer_continues_after_a_restore_without_the_offsets_log() {
    check(
        &[],
        &[
            Run(APPEND),
            Run(Backup(0, false)),
            Run(Consume(0, 1, 8, false)),
            Run(Consumer(0, 1, Poll(8))),
            Run(Restore(None)),
            Run(Consumer(0, 1, Poll(8))),
        ],
    );
}

#[test]
fn a_consumer_claims_a_log_while_its_creation_succeeds_or_fails() {
    for calls in 0..14 {
        for fault in [Wait(1), Fill(0)] {
            check(
                &[],
                &[
                    Run(fault),
                    Run(APPEND),
                    At(calls, Consumer(0, 0, PollAndCommit(1, false))),
                    Run(Kill),
                ],
            );
        }
    }
}

#[test]
fn an_atomic_write_creates_the_offsets_log_at_the_limit() {
    check(
        &[DirLimit],
        &[
            Run(Configure(0, "klog.on.full", "refuse")),
            Run(Op::Write(2, keyed(1, 1, 200), None, false)),
            Run(Flood(0)),
            Run(Op::Write(0, old(3, 2, 40), Some(2), true)),
        ],
    );
}

#[test]
fn taking_over_a_group_file_does_not_skip_a_compaction() {
    check(
        &[Ticks, DirLimit],
        &[
            Run(Op::Write(
                0,
                Records {
                    count: 1,
                    key: 2,
                    size: 0,
                    age_ms: 0,
                },
                Some(0),
                false,
            )),
            Run(Consume(0, 1, 3, true)),
            Run(Consume(0, 1, 3, true)),
            Run(Append(
                1,
                Records {
                    count: 3,
                    key: 3,
                    size: 10,
                    age_ms: 5000,
                },
                Transaction(1),
                false,
            )),
            Run(Delete(0)),
            Run(Op::Write(
                2,
                Records {
                    count: 1,
                    key: 5,
                    size: 10,
                    age_ms: 5000,
                },
                None,
                false,
            )),
            Run(Consume(1, 0, 1000, false)),
            Run(Consumer(1, 1, PollAndCommit(3, false))),
        ],
    );
}

#[test]
fn a_consumer_claims_no_group_in_a_directory_whose_move_is_not_final() {
    check_around(
        &[],
        &[
            Run(Op::Write(0, keyed(1, 3, 120), Some(2), false)),
            Run(Move(0, Some(6))),
            At(119, Consumer(0, 1, PollAndCommit(1000, true))),
            At(3, Consume(0, 1, 1, true)),
        ],
    );
}

#[test]
fn a_consumer_that_saw_a_log_without_segments_notices_the_swap_of_the_first() {
    check_around(
        &[],
        &[
            Run(Configure(2, "cleanup.policy", "compact")),
            Run(Append(2, keyed(5, 0, 120), Many, false)),
            At(4, Op::Consumer(2, 0, Act::Poll(8))),
            Run(Compact(2, true)),
            At(30, Compact(2, true)),
            At(29, Op::Consumer(2, 0, Act::Poll(8))),
        ],
    );
}

#[test]
fn a_synced_position_survives_when_the_owner_takes_its_group_over() {
    for seed in 0..12 {
        check(
            &[Mode::ShortEnd],
            &[
                Run(APPEND),
                Run(Flush(0)),
                Run(Consumer(0, 0, PollAndCommit(2, true))),
                Run(Consumer(0, 0, Exit)),
                Run(Consume(0, 0, 1, false)),
                Run(PowerCut(seed)),
            ],
        );
    }
}

#[test]
fn offsets_survive_the_replacement_of_a_corrupt_properties_file() {
    for percent in (0..=100).step_by(4) {
        let flip = Op::Flip(0, Target::LogFile("klog.properties"), percent, false);
        check(
            &[Mode::ShortEnd],
            &[Run(APPEND), Run(Consume(0, 0, 2, true)), Run(flip)],
        );
    }
}

#[test]
fn retention_keeps_replaced_records_although_the_history_of_the_truncation_is_corrupt() {
    let ops = [
        Configure(0, "retention.bytes", "800"),
        Configure(0, "klog.retention.groups", "g"),
        Configure(0, "klog.on.full", "refuse"),
        Append(0, old(1, 1, 10), Transaction(1), false),
        EndTransaction(0, 1, false),
        Consumer(0, 0, PollAndCommit(2, false)),
        Truncate(0, 0),
        Append(0, keyed(2, 0, 0), Builder, false),
        Append(0, keyed(3, 1, 0), Builder, false),
        Append(0, keyed(3, 0, 0), Builder, false),
        Op::Flip(0, Target::LogFile("klog.writers"), 51, false),
        Append(0, keyed(1, 1, 40), Builder, false),
        Op::Write(1, keyed(2, 0, 0), None, false),
        Op::Write(1, keyed(3, 0, 40), None, false),
    ];
    check(&[Mode::OneDir, Mode::Logs(2)], &ops.map(Run));
}
