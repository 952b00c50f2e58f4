//! Faults of backups and `verify`.

use super::*;

#[test]
fn a_failed_update_shows_no_deleted_records() {
    check_around(
        &[OnRoll],
        &[
            Run(Configure(0, "internal.segment.bytes", "500")),
            Run(Append(0, keyed(5, 2, 40), Conditional, false)),
            Run(Append(0, keyed(1, 4, 40), Transaction(1), false)),
            Run(DeleteRecords(0, 50)),
            Run(Append(0, keyed(2, 1, 40), Builder, false)),
            Run(Backup(0, false)),
            Run(Append(0, old(1, 3, 200), Many, false)),
            Run(DeleteRecords(0, 60)),
            Run(Append(0, keyed(3, 0, 40), Replica, false)),
            Run(Backup(0, true)),
            At(113, Descriptors(false)),
        ],
    );
}

#[test]
fn a_failed_update_keeps_no_value_without_its_tombstone() {
    check_around(
        &[OnRoll],
        &[
            Run(Configure(2, "cleanup.policy", "compact")),
            Run(Append(1, old(5, 0, 0), Conditional, false)),
            Run(Append(2, keyed(3, 3, 120), Many, true)),
            Run(Move(2, None)),
            Run(Compact(2, true)),
            Run(Backup(1, false)),
            Run(Append(2, keyed(2, 2, 0), Encoded, true)),
            Run(DeleteRecords(2, 100)),
            Run(Append(2, keyed(5, 0, 40), Encoded, false)),
            Run(Compact(2, true)),
            Run(Truncate(2, 90)),
            Run(EndTransaction(2, 1, true)),
            Run(Backup(1, false)),
            At(22, IoError),
            At(89, Append(0, keyed(3, 3, 0), Encoded, false)),
            At(3, IoError),
            Run(PowerCut(583)),
        ],
    );
}

#[test]
fn an_overwrite_first_completes_an_interrupted_swap() {
    check_around(
        &[RollByTime, OnRoll],
        &[
            Run(Append(1, keyed(5, 0, 10), Appender, false)),
            Run(Append(1, old(1, 2, 40), Idempotent, false)),
            Run(Backup(1, false)),
            Run(Roll(1)),
            Run(Append(1, old(3, 0, 10), Conditional, false)),
            Run(Append(1, keyed(3, 3, 40), Builder, false)),
            Run(Wait(61000)),
            Run(DeleteRecords(1, 60)),
            Run(Kill),
            Run(Append(1, keyed(5, 4, 10), Many, false)),
            Run(Backup(1, true)),
            At(129, IoError),
            Run(Truncate(1, 50)),
            Run(Backup(1, true)),
        ],
    );
}

#[test]
fn verify_accepts_a_compaction_that_has_not_written_its_checkpoint() {
    check_around(
        &[Ticks],
        &[
            Run(Configure(2, "cleanup.policy", "compact")),
            Run(Append(2, keyed(1, 5, 40), Transaction(2), false)),
            Run(Append(2, old(1, 1, 40), Compressed, false)),
            Run(Append(2, keyed(3, 1, 10), Many, false)),
            Run(Append(2, keyed(5, 5, 40), Builder, false)),
            Run(Append(2, keyed(3, 0, 10), Transaction(2), false)),
            Run(Append(2, keyed(1, 3, 0), Appender, false)),
            Run(EndTransaction(2, 2, false)),
            Run(Append(2, keyed(1, 5, 0), Appender, true)),
            Run(Append(2, old(1, 3, 40), Many, true)),
            Run(Roll(2)),
            Run(IoError),
            Run(Tick),
            At(34, IoError),
            Run(Verify(0)),
        ],
    );
}

#[test]
fn a_group_skips_nothing_in_a_copy_of_an_append_that_was_rolled_back() {
    check_around(
        &[],
        &[
            Run(Append(2, keyed(1, 4, 40), Builder, false)),
            Run(TruncateFully(2, 160)),
            Run(Descriptors(false)),
            Run(Append(2, keyed(2, 1, 10), Builder, false)),
            At(1, Backup(0, true)),
            Run(Descriptors(true)),
            Run(Append(2, keyed(1, 2, 0), Encoded, false)),
            Run(Consume(2, 1, 8, false)),
            Run(Backup(1, true)),
        ],
    );
}

#[test]
fn a_compaction_on_a_full_disk_stores_its_checkpoint() {
    check(
        &[SmallDisks],
        &[
            Run(Configure(0, "cleanup.policy", "compact,delete")),
            Run(Flood(0)),
            Run(Compact(0, false)),
            Run(Configure(0, "cleanup.policy", "delete")),
            Run(Verify(0)),
        ],
    );
}

#[test]
fn a_backup_during_a_failed_full_truncation_keeps_groups_valid() {
    check_around(
        &[],
        &[
            Run(Append(
                2,
                Records {
                    count: 5,
                    key: 2,
                    size: 40,
                    age_ms: 0,
                },
                Replica,
                false,
            )),
            Run(TruncateFully(2, 200)),
            At(13, Backup(0, true)),
            At(18, IoError),
            Run(Consume(2, 1, 8, false)),
            Run(Backup(1, false)),
        ],
    );
}

#[test]
fn verify_passes_the_zeros_after_a_truncation_gap() {
    check_around(
        &[],
        &[
            Run(Op::Write(
                1,
                Records {
                    count: 5,
                    key: 5,
                    size: 0,
                    age_ms: 0,
                },
                Some(1),
                false,
            )),
            Run(Append(
                2,
                Records {
                    count: 1,
                    key: 2,
                    size: 40,
                    age_ms: 5000,
                },
                Encoded,
                false,
            )),
            Run(Consume(1, 0, 1, true)),
            Run(Truncate(1, 50)),
            Run(Consume(1, 1, 3, false)),
            Run(Op::Write(
                1,
                Records {
                    count: 1,
                    key: 5,
                    size: 0,
                    age_ms: 5000,
                },
                Some(2),
                false,
            )),
            At(7, Verify(1)),
        ],
    );
}

#[test]
fn an_update_reports_a_log_that_was_created_again_too_late() {
    for at in 0..60 {
        let before = [
            APPEND,
            Append(1, RECORDS, Builder, false),
            Backup(0, false),
            Delete(0),
            Backup(0, true),
        ];
        check(&[], &[&before.map(Run)[..], &[At(at, APPEND)]].concat());
    }
}

#[test]
fn compaction_does_not_hide_a_truncation_from_a_backup() {
    let others = Append(0, keyed(3, 3, 10), Builder, false);
    let ops = [
        Configure(0, "cleanup.policy", "compact"),
        APPEND,
        Backup(0, false),
        Truncate(0, 0),
        others,
        others,
        Compact(0, true),
        Backup(0, false),
    ];
    check(&[Mode::ShortEnd], &ops.map(Run));
}

/// Retention at a roll removes the files of a segment one by one. A backup in between must not take the rest for a lost segment.
#[test]
fn a_backup_reports_no_loss_while_retention_removes_a_segment() {
    let append = Run(Append(0, keyed(1, 0, 350), Builder, false));
    for key in [Defaults::Unstated, Defaults::Kafka] {
        for calls in 0..40 {
            check(
                &[Mode::Starts(key), OnRoll, Mode::ShortEnd],
                &[
                    Run(Configure(0, "retention.bytes", "800")),
                    append,
                    append,
                    Run(Roll(0)),
                    append,
                    append,
                    Run(Roll(0)),
                    At(calls, Backup(0, false)),
                ],
            );
        }
    }
}
