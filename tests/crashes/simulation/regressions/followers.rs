//! Faults of read-only managers.

use super::super::script::Mode::{Defaults, Logs, RollByTime, Ticks};
use super::super::script::Op::{Consumer, FollowTable, Write};
use super::super::script::{Act::PollAndCommit, Lookup, Query};
use super::*;

#[test]
fn a_new_partition_corrects_the_configuration_of_its_topic() {
    check_around(
        &[],
        &[
            Run(Append(2, old(1, 3, 10), Idempotent, false)),
            Run(Follow(2, 0, 1000, true)),
            At(28, Delete(2)),
        ],
    );
    check_around(
        &[],
        &[
            Run(Append(2, keyed(1, 1, 40), Replica, false)),
            Run(Follow(0, 1, 8, true)),
            At(20, IoError),
            Run(Delete(2)),
        ],
    );
    check_around(
        &[],
        &[
            Run(Fill(0)),
            Run(Follow(1, 1, 1, true)),
            Run(Append(1, keyed(5, 5, 40), Compressed, false)),
            Run(Append(0, keyed(1, 5, 120), Builder, true)),
            At(4, IoError),
        ],
    );
}

#[test]
fn an_outdated_recovery_point_skips_no_preallocated_space() {
    check_around(
        &[Salvage],
        &[
            Run(Configure(2, "preallocate", "true")),
            Run(Append(2, keyed(2, 3, 120), Transaction(1), false)),
            Run(Compare),
            Run(Corrupt(2, 35, false)),
            Run(Follow(0, 0, 8, true)),
            At(3, TruncateFully(2, 80)),
            Run(Append(2, keyed(1, 1, 120), Transaction(2), true)),
        ],
    );
}

#[test]
fn a_read_ends_although_each_refresh_loads_the_log_again() {
    check(
        &[],
        &[
            Run(Append(2, keyed(2, 1, 120), Appender, false)),
            Run(Append(2, keyed(5, 3, 40), Conditional, true)),
            Run(Append(2, keyed(5, 5, 10), Encoded, true)),
            Run(Corrupt(2, 73, false)),
            Run(Follow(1, 0, 1000, true)),
            Run(DeleteRecords(2, 100)),
            Run(Backup(0, true)),
            Run(Restore(None)),
            Run(Truncate(2, 80)),
            Run(Follow(2, 0, 1, true)),
        ],
    );
    check_around(
        &[],
        &[
            Run(Configure(0, "compression.type", "lz4")),
            Run(Configure(0, "preallocate", "true")),
            Run(Append(0, keyed(5, 0, 200), Many, false)),
            Run(Append(0, keyed(1, 3, 200), Compressed, true)),
            Run(Corrupt(0, 1, false)),
            Run(Follow(0, 0, 8, true)),
            At(1, DeleteRecords(0, 80)),
        ],
    );
}

#[test]
fn a_cursor_does_not_resume_at_an_outdated_log_start_offset() {
    check_around(
        &[],
        &[
            Run(Append(0, keyed(3, 4, 40), Conditional, true)),
            Run(Follow(0, 0, 8, true)),
            Run(Append(0, keyed(5, 4, 120), Builder, false)),
            Run(DeleteRecords(0, 40)),
            Run(Follow(0, 0, 8, true)),
            At(6, Truncate(0, 0)),
            At(7, Append(0, old(2, 2, 200), Replica, false)),
            Run(Append(0, keyed(1, 5, 200), Builder, false)),
        ],
    );
    check_around(
        &[],
        &[
            Run(Append(1, keyed(1, 3, 10), Idempotent, true)),
            Run(Append(1, keyed(1, 3, 10), Many, false)),
            Run(Move(1, None)),
            Run(Append(1, keyed(1, 2, 40), Builder, false)),
            Run(Append(0, old(1, 3, 0), Encoded, true)),
            Run(Append(1, keyed(3, 1, 10), Idempotent, false)),
            Run(Follow(1, 1, 3, true)),
            Run(DeleteRecords(1, 100)),
            Run(Truncate(0, 80)),
            Run(Follow(1, 1, 3, true)),
            At(24, Truncate(1, 60)),
            At(0, Append(1, keyed(2, 1, 200), Conditional, false)),
            Run(Append(1, old(3, 2, 200), Many, false)),
        ],
    );
}

#[test]
fn an_open_transaction_returns_with_the_records_of_a_failed_deletion() {
    check_around(
        &[],
        &[
            Run(Append(0, keyed(2, 4, 120), Builder, false)),
            Run(Append(1, keyed(5, 2, 10), Encoded, false)),
            Run(Append(2, keyed(1, 4, 10), Conditional, false)),
            Run(Append(1, keyed(5, 1, 120), Transaction(2), true)),
            Run(Append(1, keyed(1, 4, 0), Builder, false)),
            Run(Append(1, keyed(5, 3, 10), Compressed, false)),
            Run(DeleteRecords(1, 80)),
            At(6, Descriptors(false)),
        ],
    );
}

#[test]
fn a_log_that_was_restored_without_its_id_is_followed_through_a_move() {
    check_around(
        &[],
        &[
            Run(Append(0, keyed(1, 5, 120), Compressed, true)),
            At(1, Backup(0, true)),
            Run(Follow(0, 0, 8, true)),
            Run(Restore(Some(0))),
        ],
    );
}

#[test]
fn the_owner_drops_a_removed_segment_even_if_the_sync_fails() {
    check_around(
        &[],
        &[
            Run(Configure(2, "retention.bytes", "800")),
            Run(Configure(2, "klog.on.full", "refuse")),
            Run(Append(2, keyed(2, 5, 200), Transaction(2), true)),
            Run(Append(2, keyed(2, 0, 40), Appender, true)),
            Run(Configure(2, "retention.ms", "1000")),
            Run(Wait(1500)),
            Run(Truncate(0, 40)),
            Run(Append(2, keyed(2, 2, 10), Compressed, false)),
            At(2, Descriptors(false)),
        ],
    );
}

#[test]
fn compaction_under_a_new_policy_is_not_taken_for_a_truncation() {
    check(
        &[Ticks],
        &[
            Run(Append(0, keyed(1, 3, 40), Builder, false)),
            Run(Append(0, keyed(2, 5, 40), Conditional, false)),
            Run(Follow(0, 0, 8, true)),
            Run(Append(0, keyed(3, 5, 40), Transaction(2), false)),
            Run(Follow(2, 1, 1, true)),
            Run(Truncate(0, 50)),
            Run(Append(0, keyed(3, 2, 120), Builder, false)),
            Run(Append(0, keyed(5, 5, 0), Many, false)),
            Run(Append(0, keyed(5, 0, 0), Idempotent, true)),
            Run(Append(0, keyed(1, 1, 40), Replica, true)),
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Tick),
        ],
    );
}

#[test]
fn a_restore_of_deleted_segments_lowers_the_log_start_offset() {
    check(
        &[OnRoll],
        &[
            Run(Configure(0, "retention.bytes", "3000")),
            Run(Configure(0, "klog.on.full", "refuse")),
            Run(Append(1, keyed(3, 2, 10), Replica, false)),
            Run(Append(1, keyed(3, 4, 40), Replica, false)),
            Run(Append(1, keyed(3, 4, 10), Conditional, false)),
            Run(Backup(1, false)),
            Run(DeleteRecords(1, 40)),
            Run(Kill),
            Run(Restart),
            Run(Follow(2, 0, 8, false)),
            Run(Restore(Some(1))),
        ],
    );
}

#[test]
fn the_owner_reads_a_swap_whose_last_sync_has_failed() {
    check_around(
        &[],
        &[
            Run(Configure(2, "cleanup.policy", "compact,delete")),
            Run(Configure(2, "internal.segment.bytes", "500")),
            Run(Append(2, old(3, 4, 40), Replica, false)),
            Run(Append(2, keyed(5, 4, 40), Builder, true)),
            Run(Compact(2, true)),
            At(71, Descriptors(false)),
        ],
    );
}

#[test]
fn a_follower_learns_the_configuration_of_a_log_that_was_being_created() {
    check_around(
        &[],
        &[
            Run(Op::Write(
                0,
                Records {
                    count: 3,
                    key: 3,
                    size: 10,
                    age_ms: 0,
                },
                None,
                false,
            )),
            Run(Move(0, None)),
            Run(Delete(2)),
            Run(Op::Write(
                0,
                Records {
                    count: 3,
                    key: 3,
                    size: 40,
                    age_ms: 5000,
                },
                None,
                false,
            )),
            At(1, Follow(0, 1, 1, true)),
        ],
    );
}

#[test]
fn a_topic_keeps_its_configuration_without_the_only_partition_that_stored_it() {
    check(
        &[SmallDisks],
        &[
            Run(Configure(0, "compression.type", "lz4")),
            Run(Configure(2, "retention.bytes", "800")),
            Run(Configure(2, "klog.on.full", "refuse")),
            Run(Append(1, keyed(1, 3, 120), Builder, true)),
            Run(Flood(2)),
            Run(Move(2, None)),
            Run(Op::Write(2, keyed(2, 1, 0), Some(1), false)),
            Run(Backup(1, false)),
            Run(Corrupt(2, 98, true)),
            Run(Op::Write(0, keyed(5, 2, 0), None, false)),
            Run(Op::Consumer(1, 0, Act::Poll(3))),
            Run(Wait(700_000)),
            Run(Compact(1, true)),
            Run(Backup(1, true)),
            Run(Corrupt(0, 97, true)),
            Run(Configure(0, "compression.type", "producer")),
            Run(Fill(0)),
            Run(Backup(0, false)),
            Run(Restore(None)),
        ],
    );
}

#[test]
fn a_cursor_gets_no_record_that_came_and_went_between_two_refreshes() {
    let before = [APPEND, Backup(0, true), Follow(0, 0, 1000, true)];
    for restore in [Restore(None), Restore(Some(0))] {
        for close in [Flush(0), Roll(0)] {
            for relocate in [Flush(0), Move(0, None)] {
                let known = [close, relocate, Follow(0, 0, 1000, true)];
                let unseen = [Truncate(0, 0), APPEND, restore, Follow(0, 1, 2, false)];
                let script = [&before[..], &known, &unseen].concat();
                check(&[], &script.into_iter().map(Run).collect::<Vec<_>>());
            }
        }
    }
}

#[test]
fn a_cursor_that_has_read_a_deleted_log_does_not_continue_in_its_restored_copy() {
    for restore in [Restore(None), Restore(Some(0))] {
        let script = [
            APPEND,
            Roll(0),
            Backup(0, true),
            Follow(0, 0, 1000, true),
            Truncate(0, 0),
            APPEND,
            Delete(0),
            Follow(0, 1, 2, false),
            restore,
        ];
        check(&[], &script.map(Run));
    }
}

#[test]
fn a_reader_checks_the_transaction_indexes_that_it_reads_again() {
    for change in [Roll(0), Move(0, None), Op::Erase(0, 0)] {
        for percent in (0..=100).step_by(8) {
            check(
                &[Mode::Defaults, Mode::ShortEnd],
                &[
                    Run(APPEND),
                    Run(Compare),
                    Run(Append(0, RECORDS, Transaction(1), false)),
                    Run(EndTransaction(0, 1, false)),
                    Run(Compare),
                    Run(change),
                    Run(Roll(0)),
                    Run(Op::Flip(0, Target::LogFile(".txnindex"), percent, false)),
                ],
            );
        }
    }
}

#[test]
fn a_reader_without_the_writer_history_tells_a_new_batch_from_a_compacted_one() {
    let one = Append(0, keyed(1, 0, 10), Builder, false);
    let flip = Op::Flip(0, Target::LogFile("klog.writers"), 50, false);
    check(
        &[Mode::ShortEnd],
        &[
            APPEND,
            Follow(0, 0, 1, true),
            Truncate(0, 0),
            one,
            one,
            one,
            flip,
        ]
        .map(Run),
    );
}

#[test]
fn a_follower_finds_a_moved_log_that_has_lost_its_id() {
    let lost = [
        Append(0, keyed(1, 1, 40), Builder, true),
        Append(1, keyed(2, 1, 10), Builder, false),
        PowerCut(212),
    ];
    let unchanged = [
        Follow(1, 0, 1000, true),
        Move(1, None),
        Follow(1, 0, 1000, true),
    ];
    let modes = [Mode::OneDir, Mode::Logs(2), Mode::Defaults];
    check(&modes, &lost.map(Run));
    check(&modes, &[lost.map(Run), unchanged.map(Run)].concat());
}

#[test]
fn a_cursor_starts_again_if_the_history_of_a_truncation_is_corrupt() {
    for count in [1, 2, 5] {
        let ops = [
            Append(0, keyed(2, 0, 0), Builder, true),
            Roll(0),
            Follow(0, 1, 1000, true),
            Truncate(0, 0),
            Append(0, keyed(count, 0, 120), Builder, false),
            Op::Flip(0, Target::LogFile("klog.writers"), 45, true),
        ];
        check(&[Mode::Defaults], &ops.map(Run));
    }
}

#[test]
fn a_cursor_starts_again_if_a_shorter_segment_has_a_corrupt_history() {
    let ops = [
        APPEND,
        APPEND,
        APPEND,
        Follow(0, 0, 1, true),
        Truncate(0, 0),
        Append(0, keyed(2, 1, 40), Builder, false),
        Op::Flip(0, Target::LogFile("klog.writers"), 76, false),
    ];
    check(&[Mode::Defaults], &ops.map(Run));
}

#[test]
fn a_follower_opens_a_log_that_is_truncated_at_the_end_of_its_load() {
    let records = |count, key, size, age_ms| Records {
        count,
        key,
        size,
        age_ms,
    };
    let lookup = Lookup {
        is_topic: true,
        query: Query::Get,
    };
    check(
        &[Logs(1), Defaults],
        &[
            Run(Append(0, records(1, 1, 0, 0), Many, true)),
            Run(FollowTable(0, lookup, true)),
            At(21, Backup(1, true)),
            At(3, Append(0, records(2, 4, 10, 5000), Builder, true)),
            At(12, Truncate(0, 60)),
        ],
    );
}

#[test]
fn a_batch_that_becomes_corrupt_is_no_truncation() {
    check(
        &[],
        &[
            Run(Append(0, keyed(1, 0, 40), Builder, false)),
            Run(Roll(0)),
            Run(Append(0, keyed(3, 1, 0), Builder, false)),
            Run(Follow(0, 0, 1000, false)),
            Run(Append(0, keyed(2, 0, 10), Builder, false)),
            Run(Roll(0)),
            Run(Op::Flip(0, Target::Batch(24), 69, false)),
            Run(Follow(0, 1, 1000, true)),
            Run(Truncate(0, 20)),
        ],
    );
}

#[test]
fn a_log_that_is_deleted_while_a_follower_opens_is_not_lost() {
    let lookup = Lookup {
        is_topic: false,
        query: Query::Count,
    };
    for at in 0..20 {
        check(
            &[Mode::NoDeleteDelay],
            &[
                Run(APPEND),
                Run(Flush(0)),
                Run(Checkpoint),
                Run(Kill),
                Run(FollowTable(0, lookup, true)),
                At(at, Delete(0)),
            ],
        );
    }
}

#[test]
fn a_segment_that_is_compacted_after_a_reader_has_read_the_manifest_is_not_lost() {
    check_around(
        &[RollByTime, Ticks],
        &[
            Run(Configure(0, "cleanup.policy", "compact,delete")),
            Run(Append(0, keyed(3, 16, 40), Builder, true)),
            Run(Move(0, None)),
            At(22, IoError),
            Run(Consume(0, 1, 3, false)),
            Run(Follow(1, 0, 1000, true)),
            Run(Write(0, keyed(2, 29, 120), Some(1), false)),
            Run(Consumer(0, 0, PollAndCommit(1, true))),
            Run(Wait(61000)),
            Run(Tick),
            Run(Append(0, old(5, 16, 40), Builder, true)),
            Run(Write(1, keyed(1, 37, 40), Some(1), false)),
            At(6, IoError),
            Run(Roll(0)),
            Run(Follow(1, 1, 8, true)),
            At(29, Wait(10)),
            At(1, Compact(0, false)),
        ],
    );
}

#[test]
fn a_log_that_is_deleted_and_created_again_while_a_reader_loads_it_has_not_failed() {
    let get = Lookup {
        is_topic: false,
        query: Query::Get,
    };
    for calls in 30..46 {
        check(
            &[],
            &[
                Run(Append(1, keyed(1, 2, 200), Many, false)),
                Run(Consume(1, 1, 1000, true)),
                Run(FollowTable(0, get, true)),
                At(0, Append(0, keyed(1, 9_999_999, 10), Builder, false)),
                At(40, Append(0, keyed(1, 4, 200), Idempotent, false)),
                At(calls, Delete(0)),
                At(14, Write(0, keyed(1, 9_999_999, 40), None, false)),
            ],
        );
    }
}
