//! Atomic writes.

use super::*;

#[test]
fn a_replay_has_space_if_the_disk_fills_after_the_power_cut() {
    check_around(
        &[],
        &[
            Run(Op::Write(2, old(1, 5, 40), None, false)),
            Run(Op::Write(1, keyed(5, 5, 10), Some(1), false)),
            Run(PowerCut(443)),
            At(4, Fill(1)),
        ],
    );
}

#[test]
fn a_write_frees_space_if_its_commit_meets_the_limit() {
    check(
        &[DirLimit],
        &[
            Run(Configure(0, "klog.on.full", "refuse")),
            Run(Op::Write(0, keyed(1, 0, 10), None, true)),
            Run(Flood(0)),
            Run(Corrupt(0, 18, true)),
            Run(Append(1, keyed(3, 5, 120), Transaction(2), true)),
            Run(DeleteRecords(1, 100)),
            Run(Move(1, None)),
            Run(Append(1, keyed(1, 5, 200), Conditional, false)),
            Run(Op::Write(2, keyed(1, 3, 0), Some(0), false)),
        ],
    );
}

#[test]
fn a_backup_does_not_extend_a_log_by_a_write_that_was_truncated() {
    check_around(
        &[],
        &[
            Run(Op::Write(0, keyed(5, 2, 0), None, false)),
            Run(Backup(0, true)),
            At(24, Truncate(0, 80)),
            At(24, Op::Write(2, old(1, 0, 200), Some(2), false)),
        ],
    );
}

#[test]
fn zeros_after_a_compaction_and_a_truncation_are_not_corruption() {
    for (modes, write, calls) in [
        (&[][..], Op::Write(0, RECORDS, None, false), 70),
        (&[Mode::MappedAppends], APPEND, 8),
    ] {
        for at in 0..calls {
            let during = [Run(write), At(at, Backup(0, false))];
            check(
                modes,
                &[&GAP_AFTER_COMPACTION.map(Run)[..], &during].concat(),
            );
        }
    }
}

#[test]
fn a_last_entry_with_a_corrupt_salt_is_reported() {
    let ops = [
        Op::Write(0, keyed(1, 31, 120), Some(2), false),
        Op::Write(0, keyed(5, 0, 40), None, false),
        Op::Flip(0, Target::Journal(583), 63, true),
    ];
    check(&[Mode::Defaults, Mode::SmallDisks], &ops.map(Run));
}

#[test]
fn a_backup_that_fails_to_read_a_start_offset_revives_no_record() {
    let ops = [
        Op::Write(0, keyed(5, 8, 10), None, false),
        APPEND,
        DeleteRecords(0, 40),
        Backup(0, false),
    ]
    .map(Run);
    for calls in 0..40 {
        check(
            &[Mode::OneDir, Mode::ShortEnd],
            &[&ops[..], &[At(calls, Op::IoError)]].concat(),
        );
    }
}

/// Retention renames several segments without a sync in between. A power cut may bring back the first, but not the one that holds a part
/// of an atomic write. That part was deleted, and must not keep the other logs from getting theirs.
#[test]
fn a_half_undone_retention_keeps_atomic_writes_in_other_logs() {
    for key in [Defaults::Unstated, Defaults::Kafka] {
        for seed in 0..120 {
            check(
                &[Mode::Starts(key), Mode::OneDir, Mode::ShortEnd],
                &[
                    Run(APPEND),
                    Run(Roll(0)),
                    Run(Op::Write(0, RECORDS, None, false)),
                    Run(Roll(0)),
                    Run(Configure(0, "retention.ms", "1000")),
                    Run(Wait(1500)),
                    Run(Retain(0)),
                    At(20 + seed / 4, PowerCut(seed.into())),
                ],
            );
        }
    }
}
