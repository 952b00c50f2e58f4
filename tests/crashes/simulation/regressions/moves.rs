//! Faults of moves.

use klog::Codec;

use super::super::script::Via;
use super::*;

#[test]
fn a_new_log_inherits_no_checkpoint_of_one_that_moved_away_without_descriptors() {
    for calls in 110..170 {
        check(
            &[],
            &[
                Run(APPEND),
                Run(DeleteRecords(0, 80)),
                Run(Move(0, None)),
                At(calls, Descriptors(false)),
                Run(Descriptors(true)),
                Run(Delete(0)),
                Run(APPEND),
                Run(Kill),
            ],
        );
    }
}

#[test]
fn two_failures_do_not_leave_the_log_in_both_directories() {
    check_around(
        &[],
        &[
            Run(Append(0, keyed(3, 0, 0), Appender, false)),
            Run(Truncate(0, 60)),
            Run(Append(0, keyed(2, 5, 200), Compressed, true)),
            Run(Move(0, None)),
            At(129, IoError),
            At(0, IoError),
        ],
    );
    check_around(
        &[],
        &[
            Run(Append(0, keyed(1, 3, 10), Idempotent, false)),
            Run(Move(0, None)),
            At(115, PowerCut(959)),
            At(5, IoError),
        ],
    );
}

#[test]
fn a_log_moves_after_the_salvage_of_deleted_records() {
    check(
        &[Salvage],
        &[
            Run(Append(1, keyed(3, 4, 10), Builder, false)),
            Run(Append(1, old(2, 2, 10), Encoded, false)),
            Run(Corrupt(1, 15, false)),
            Run(DeleteRecords(1, 40)),
            Run(PowerCut(106)),
            Run(Move(1, Some(6))),
        ],
    );
}

#[test]
fn the_copy_of_an_interrupted_move_gives_way_to_appends() {
    check_around(
        &[DirLimit],
        &[
            Run(Configure(0, "compression.type", "lz4")),
            Run(Flood(1)),
            Run(Consume(1, 1, 8, false)),
            Run(Move(1, None)),
            At(150, Append(1, keyed(1, 1, 10), Builder, false)),
            At(89, Append(2, keyed(1, 3, 10), Builder, false)),
            At(4, IoError),
        ],
    );
}

#[test]
fn a_first_flush_succeeds_while_a_move_looks_for_its_properties() {
    check_around(
        &[],
        &[
            Run(Fill(1)),
            Run(Append(0, keyed(1, 1, 200), Appender, false)),
            Run(Append(1, keyed(3, 5, 0), Many, false)),
            At(1, PowerCut(836)),
            Run(Free),
            Run(Move(1, None)),
            At(2, Append(1, keyed(1, 5, 40), Conditional, true)),
        ],
    );
}

#[test]
fn a_move_that_ends_without_descriptors_leaves_nothing() {
    check_around(
        &[],
        &[
            Run(Configure(2, "cleanup.policy", "compact")),
            Run(Append(2, keyed(5, 1, 200), Appender, false)),
            Run(Compact(2, true)),
            Run(Move(2, None)),
            At(92, Compact(2, true)),
            At(6, Descriptors(false)),
        ],
    );
}

#[test]
fn a_removed_quarantine_makes_room_for_a_move() {
    check_around(
        &[DirLimit],
        &[
            Run(Configure(2, "cleanup.policy", "compact")),
            Run(Configure(2, "internal.segment.bytes", "4000")),
            Run(Append(0, keyed(1, 2, 0), Appender, false)),
            Run(Append(1, keyed(1, 5, 40), Encoded, false)),
            Run(Consume(0, 0, 1000, true)),
            Run(Append(2, keyed(1, 0, 10), Replica, false)),
            Run(Flood(2)),
            At(22, IoError),
            Run(Descriptors(false)),
            Run(Corrupt(2, 8, false)),
        ],
    );
}

#[test]
fn a_power_cut_after_an_undone_move_leaves_one_whole_log() {
    check_around(
        &[Ticks],
        &[
            Run(Configure(0, "retention.ms", "1000")),
            Run(Append(0, keyed(2, 5, 120), Builder, true)),
            Run(Wait(61000)),
            Run(Tick),
            Run(Move(0, None)),
            At(139, Descriptors(false)),
            Run(PowerCut(293)),
            Run(Wait(700_000)),
        ],
    );
}

#[test]
fn a_move_reports_the_deletion_of_its_log_and_not_a_missing_file() {
    check_around(
        &[],
        &[
            Run(Append(1, keyed(1, 0, 40), Encoded, false)),
            Run(Corrupt(1, 43, false)),
            Run(Move(1, None)),
            At(38, Delete(1)),
        ],
    );
}

#[test]
fn a_new_log_inherits_nothing_from_the_copy_of_a_deleted_one() {
    for calls in 0..45 {
        check(
            &[],
            &[
                Run(APPEND),
                Run(DeleteRecords(0, 50)),
                Run(Move(0, None)),
                Run(Move(0, None)),
                At(95, Kill),
                Run(Delete(0)),
                At(calls, Kill),
                Run(APPEND),
                Run(Kill),
            ],
        );
    }
}

#[test]
fn a_move_keeps_the_empty_segment_after_a_gap() {
    check(
        &[],
        &[
            Run(Append(0, old(5, 5, 10), Compressed, false)),
            Run(Truncate(0, 40)),
            Run(Roll(0)),
            Run(Follow(0, 1, 1, true)),
            Run(Move(0, None)),
        ],
    );
}

#[test]
fn copying_a_quarantine_does_not_revive_a_deleted_future_log() {
    check_around(
        &[],
        &[
            Run(Append(0, keyed(1, 5, 40), Builder, false)),
            Run(Move(0, None)),
            Run(Backup(0, true)),
            Run(Append(0, old(1, 4, 0), IfKey, false)),
            Run(Append(0, keyed(1, 3, 40), Builder, false)),
            Run(PowerCut(605)),
            Run(Move(0, None)),
            At(23, Delete(0)),
            Run(Append(0, old(2, 3, 0), Replica, true)),
            Run(Move(0, None)),
            At(78, IoError),
        ],
    );
}

#[test]
fn a_failed_swap_and_a_deletion_remove_the_copy_once() {
    check_around(
        &[],
        &[
            Run(Append(0, keyed(5, 0, 10), Compressed, true)),
            Run(Append(0, keyed(5, 2, 120), Replica, true)),
            Run(Move(0, None)),
            At(10, Op::Write(0, keyed(3, 4, 40), Some(1), false)),
            Run(Truncate(0, 20)),
            Run(Append(1, keyed(2, 2, 40), Replica, false)),
            At(6, Fill(1)),
            Run(Move(2, Some(6))),
            At(80, Delete(2)),
        ],
    );
}

#[test]
fn a_promotion_without_descriptors_can_be_repeated() {
    for calls in 0..70 {
        check(
            &[Mode::ShortEnd],
            &[
                Run(APPEND),
                Run(Move(0, Some(3))),
                Run(Op::Promote(0)),
                At(calls, Descriptors(false)),
            ],
        );
    }
}

#[test]
fn a_future_log_that_cannot_be_removed_is_not_created_again() {
    for calls in 0..16 {
        check(
            &[Mode::MappedAppends],
            &[
                Run(Fill(1)),
                Run(Append(0, keyed(1, 5, 10), Replica, true)),
                Run(Move(0, None)),
                At(calls, Op::IoError),
            ],
        );
    }
}

#[test]
fn a_future_log_follows_a_truncation_that_meets_a_fault() {
    for fault in [Op::Kill, Op::Fill(1), Descriptors(false), Op::IoError] {
        for calls in (0..60).step_by(2) {
            let copy = [APPEND, APPEND, APPEND, Move(0, Some(3))].map(Run);
            let rest = [
                Run(Op::Truncate(0, 50)),
                At(calls, fault),
                Run(APPEND),
                Run(Op::Promote(0)),
            ];
            check(&[Mode::ShortEnd], &[copy, rest].concat());
        }
    }
}

#[test]
fn a_moved_log_with_a_corrupt_writer_history_keeps_the_gap_of_a_truncation() {
    check(
        &[],
        &[
            Run(Append(0, keyed(3, 1, 10), Builder, false)),
            Run(Roll(0)),
            Run(Append(0, keyed(3, 0, 0), Builder, false)),
            Run(Append(0, keyed(2, 1, 200), Builder, true)),
            Run(Truncate(0, 50)),
            Run(Append(0, keyed(3, 2, 40), Replica, true)),
            Run(Append(0, keyed(3, 0, 200), Builder, false)),
            Run(Op::Flip(0, Target::LogFile("klog.writers"), 4, true)),
            Run(Move(0, None)),
            Run(Verify(1)),
        ],
    );
}

#[test]
fn a_restart_gives_a_future_log_the_truncation_that_it_missed() {
    let appends = [APPEND; 3].map(Run);
    let end = [APPEND, Restart, Op::Promote(0)].map(Run);
    // To the end of the first batch. A kill would lose the gap of a truncation inside a batch, and the model then checks less.
    let truncate = Truncate(0, 34);
    for calls in 0..80 {
        // The error may take the copy's directory offline.
        let offline = [Run(Move(0, Some(3))), Run(truncate), At(calls, IoError)];
        check(&[Mode::ShortEnd], &[appends, offline, end].concat());
        let killed = [Run(Move(0, None)), At(calls, truncate), At(0, Kill)];
        check(&[Mode::ShortEnd], &[appends, killed, end].concat());
    }
}

#[test]
fn a_move_frees_space_if_its_swap_finds_the_disk_full() {
    let records = Records {
        count: 2,
        key: 1,
        size: 40,
        age_ms: 0,
    };
    // The zeros ahead in the offsets log leave space for the records of the last move, but not for its producer snapshot.
    check(
        &[Mode::MappedAppends, Mode::Logs(2), SmallDisks],
        &[
            Run(Op::Write(0, records, None, false)),
            Run(Flood(0)),
            Run(Consume(0, 0, 3, false)),
            Run(Op::Flip(0, Target::Batch(36), 78, false)),
        ],
    );
}

#[test]
fn a_move_repeats_the_truncation_of_its_copy_after_a_lack_of_space() {
    let records = |count, key, size| Records {
        count,
        key,
        size,
        age_ms: 5000,
    };
    // The copy has a record at offset 1, which the log loses in the last power cut. One or two others then take its place.
    for count in [1, 2] {
        check(
            &[Mode::NoDeleteDelay],
            &[
                Run(Append(2, records(1, 114, 0), Via::Codec(Codec::Lz4), false)),
                Run(PowerCut(206)),
                Run(Roll(2)),
                Run(Move(2, None)),
                At(15, Consume(2, 1, 8, false)),
                Run(PowerCut(450)),
                Run(Roll(2)),
                Run(Move(2, None)),
                At(
                    7,
                    Append(2, records(1, 128, 40), Via::Codec(Codec::Gzip), false),
                ),
                At(81, PowerCut(917)),
                Run(Fill(0)),
                Run(Append(2, records(count, 23, 0), Builder, false)),
                Run(Move(2, Some(6))),
            ],
        );
    }
}

#[test]
fn a_follower_of_a_promoted_copy_notices_an_earlier_truncation() {
    for at in (60..110).step_by(3) {
        check(
            &[],
            &[
                Run(APPEND),
                Run(APPEND),
                Run(Follow(0, 1, 3, false)),
                Run(Truncate(0, 0)),
                Run(APPEND),
                Run(Move(0, None)),
                At(at, Kill),
                Run(Op::Promote(0)),
            ],
        );
    }
}

#[test]
fn a_move_of_batches_above_the_roll_size_frees_no_space_for_rolls_that_cannot_happen() {
    let records = |count, key, size| Records {
        count,
        key,
        size,
        age_ms: 5000,
    };
    check(
        &[DirLimit],
        &[
            Run(Configure(0, "cleanup.policy", "compact,delete")),
            Run(Configure(0, "retention.bytes", "800")),
            Run(Configure(0, "klog.on.full", "refuse")),
            Run(Append(0, records(3, 178, 120), Builder, false)),
            Run(Flood(1)),
            Run(Append(0, records(5, 0, 10), Builder, false)),
            Run(Move(0, None)),
        ],
    );
}
