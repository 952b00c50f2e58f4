//! Shrunk scripts of faults that the simulation has found.

mod atomic;
mod backups;
mod consumers;
mod followers;
mod limits;
mod loads;
mod moves;

use super::script::Mode::{DirLimit, OnRoll, RollByTime, Salvage, SmallDisks, Ticks};
use super::script::Op::{
    Append, Backup, Checkpoint, Compact, Compare, Configure, Consume, Corrupt, Delete,
    DeleteRecords, Descriptors, EndTransaction, Fill, Flood, Flush, Follow, Free, IoError, Kill,
    Move, PowerCut, Read, Restart, Restore, Retain, Retry, Roll, Tick, Truncate, TruncateFully,
    Verify, Wait,
};
use super::script::Step::{At, Run};
use super::script::Via::{
    Appender, Builder, Compressed, Conditional, Encoded, Idempotent, IfKey, Many, Replica,
    Transaction,
};
use super::script::{Act, Defaults, Mode, Op, Records, Script, Step, Target};
use super::shrink::{print, run};

const RECORDS: Records = Records {
    count: 3,
    key: 0,
    size: 10,
    age_ms: 0,
};
const APPEND: Op = Append(0, RECORDS, Builder, false);
/// Leaves the recovery point beyond the last batch.
const GAP_AFTER_COMPACTION: [Op; 8] = [
    Configure(0, "cleanup.policy", "compact"),
    APPEND,
    APPEND,
    Roll(0),
    Compact(0, true),
    Truncate(0, 50),
    Flush(0),
    Checkpoint,
];

fn check(modes: &[Mode], steps: &[Step]) {
    let script = Script {
        modes: modes.to_vec(),
        steps: steps.to_vec(),
    };
    if let Err(violation) = run(&script) {
        super::trace::replay(&script);
        panic!("{violation}\n{}", print(&script));
    }
}

/// Also moves the first inner operation by a few calls, so that a small change of the engine does not hide the fault.
fn check_around(modes: &[Mode], steps: &[Step]) {
    for shift in -3..=6 {
        let mut steps = steps.to_vec();
        if let Some(At(calls, _)) = steps.iter_mut().find(|step| matches!(step, At(..))) {
            *calls = calls.saturating_add_signed(shift);
        }
        check(modes, &steps);
    }
}

const fn keyed(count: usize, key: usize, size: usize) -> Records {
    Records {
        count,
        key,
        size,
        age_ms: 0,
    }
}

const fn old(count: usize, key: usize, size: usize) -> Records {
    Records {
        age_ms: 5000,
        ..keyed(count, key, size)
    }
}

#[test]
fn a_cursor_returns_no_read_ahead_of_a_deleted_log() {
    check(&[], &[Run(APPEND), Run(Read(0, 0, 1)), Run(Delete(0))]);
}

#[test]
fn creating_a_log_without_descriptors_leaves_its_directory_online() {
    for calls in 0..8 {
        check(
            &[],
            &[
                Run(APPEND),
                At(calls, Descriptors(false)),
                Run(PowerCut(calls.into())),
            ],
        );
    }
}

#[test]
fn deleting_a_log_without_descriptors_says_whether_it_is_deleted() {
    for calls in 0..8 {
        check(
            &[],
            &[Run(APPEND), Run(Delete(0)), At(calls, Descriptors(false))],
        );
    }
}

#[test]
fn an_abort_without_descriptors_can_be_repeated() {
    let begin = Append(0, RECORDS, Transaction(1), false);
    check(
        &[],
        &[
            Run(begin),
            Run(Descriptors(false)),
            Run(EndTransaction(0, 1, false)),
        ],
    );
}

#[test]
fn a_move_without_descriptors_forgets_the_copy_that_it_has_renamed() {
    check(
        &[],
        &[
            Run(APPEND),
            Run(Move(0, Some(3))),
            Run(Descriptors(false)),
            Run(Move(0, None)),
        ],
    );
}

#[test]
fn a_directory_that_fails_while_the_offsets_log_is_created_leaves_no_second_copy() {
    for calls in 0..14 {
        let append = Append(1, RECORDS, Builder, true);
        check(
            &[],
            &[
                Run(append),
                Run(Consume(1, 0, 3, false)),
                At(calls, IoError),
            ],
        );
    }
}

#[test]
fn a_follower_loads_a_log_again_after_a_read_error() {
    for calls in 0..12 {
        let append = Append(0, RECORDS, Builder, true);
        check(
            &[],
            &[Run(append), Run(Follow(0, 0, 3, true)), At(calls, IoError)],
        );
    }
}

#[test]
fn a_follower_follows_the_move_of_a_log_without_an_id() {
    let follow = Follow(0, 0, 3, true);
    check(
        &[],
        &[
            Run(APPEND),
            At(1, Kill),
            Run(APPEND),
            Run(follow),
            Run(Move(0, None)),
        ],
    );
    check(&[], &[Run(APPEND), At(1, follow), Run(Move(0, None))]);
}

#[test]
fn a_follower_sees_appends_after_a_truncation_inside_a_deleted_batch() {
    let truncate = [
        Run(APPEND),
        Run(DeleteRecords(0, 100)),
        Run(Truncate(0, 70)),
    ];
    check(
        &[],
        &[&truncate[..], &[Run(Compare), Run(APPEND), Run(Kill)]].concat(),
    );
}

#[test]
fn a_follower_lowers_its_start_after_a_truncation_during_a_refresh() {
    for calls in (0..60).step_by(4) {
        let delete = [
            Run(APPEND),
            Run(DeleteRecords(0, 80)),
            Run(Follow(0, 0, 1, true)),
        ];
        check(
            &[],
            &[&delete[..], &[At(calls, Truncate(0, 0)), At(4, APPEND)]].concat(),
        );
    }
}

#[test]
fn retention_spares_the_records_that_replace_expired_ones() {
    let expire = [
        Run(Configure(0, "retention.ms", "1000")),
        Run(APPEND),
        Run(Wait(5000)),
        Run(Retain(0)),
    ];
    for calls in 0..8 {
        let truncate = At(calls, Truncate(0, 0));
        check(&[], &[&expire[..], &[truncate]].concat());
        check(
            &[],
            &[&expire[..], &[truncate, At(0, APPEND), At(0, APPEND)]].concat(),
        );
    }
}

#[test]
fn all_managers_stop_at_the_first_remaining_record_of_an_open_transaction() {
    let open = Run(Append(0, RECORDS, Transaction(1), false));
    let begin = [open, Run(Compare), Run(APPEND)];
    for rest in [&[][..], &[open], &[open, Run(APPEND), open]] {
        let delete = [Run(DeleteRecords(0, 34)), Run(Compare)];
        for then in [APPEND, Kill, Move(0, None), Truncate(0, 90), open.op()] {
            check(&[], &[&begin[..], rest, &delete, &[Run(then)]].concat());
        }
    }
}

#[test]
fn all_managers_pass_the_compacted_records_of_a_transaction_that_has_lost_its_marker() {
    let append = |count, key, size, via| {
        let records = Records {
            count,
            key,
            size,
            age_ms: 0,
        };
        Run(Append(0, records, via, false))
    };
    check(
        &[],
        &[
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Configure(0, "internal.segment.bytes", "500")),
            append(5, 0, 10, Builder),
            append(5, 3, 40, Transaction(2)),
            append(1, 5, 40, Builder),
            append(1, 0, 40, Transaction(2)),
            Run(EndTransaction(0, 2, false)),
            append(3, 1, 10, Builder),
            Run(Compact(0, true)),
            Run(Truncate(0, 80)),
        ],
    );
}

#[test]
fn a_crash_during_a_truncation_below_the_start_brings_no_deleted_record_back() {
    let delete = [Run(APPEND), Run(APPEND), Run(DeleteRecords(0, 90))];
    for calls in (0..70).step_by(3) {
        let (percent, fault) = [(0, Kill), (50, PowerCut(calls.into()))][calls as usize % 2];
        check(
            &[],
            &[&delete[..], &[Run(Truncate(0, percent)), At(calls, fault)]].concat(),
        );
    }
}

#[test]
fn a_follower_sees_an_append_that_waited_for_a_move() {
    let follow = Follow(0, 0, 1000, true);
    for calls in (40..160).step_by(20) {
        let moving = [Run(Move(0, None)), At(calls, APPEND), At(0, follow)];
        check(&[], &[&[Run(APPEND), Run(follow)], &moving[..]].concat());
    }
}

#[test]
fn a_log_opens_after_a_power_cut_if_salvage_has_no_space() {
    for seed in 0..16 {
        let tear = [Run(Fill(0)), Run(PowerCut(seed))];
        check(&[Mode::Salvage], &[&[Run(APPEND); 4][..], &tear].concat());
    }
}

#[test]
fn a_configuration_change_that_cannot_be_undone_says_so() {
    let logs = [0, 1].map(|log| Run(Append(log, RECORDS, Builder, true)));
    for calls in 0..16 {
        let change = Run(Configure(0, "retention.bytes", "3000"));
        let fail = [change, At(calls, Descriptors(false)), Run(Kill)];
        check(&[], &[&logs[..], &fail].concat());
    }
}

#[test]
fn a_backup_is_not_skipped_after_a_full_truncation_of_its_source() {
    let append = Append(2, RECORDS, Builder, false);
    let (restart, consume) = (Op::TruncateFully(2, 80), Consume(2, 0, 3, false));
    let ops = [
        append,
        Op::Backup(0, true),
        restart,
        consume,
        Op::Backup(1, true),
    ];
    check(&[], &ops.map(Run));
}

#[test]
fn a_preallocated_segment_leaves_the_reserve_on_a_full_disk() {
    check(
        &[Mode::SmallDisks],
        &[
            Run(Configure(0, "internal.segment.bytes", "4000")),
            Run(Configure(0, "preallocate", "true")),
            Run(Op::Flood(1)),
        ],
    );
}

#[test]
fn the_files_of_an_unfinished_replacement_stay_until_the_log_is_reopened() {
    for calls in 45..65 {
        check(
            &[Mode::NoDeleteDelay, Mode::Ticks],
            &[
                Run(Configure(0, "cleanup.policy", "compact,delete")),
                Run(APPEND),
                Run(Op::Compact(0, true)),
                At(calls, Descriptors(false)),
                Run(Descriptors(true)),
                Run(Op::Tick),
            ],
        );
    }
}

#[test]
fn a_log_is_deleted_while_its_failed_move_removes_the_copy() {
    for calls in 8..16 {
        check(
            &[Mode::SmallDisks],
            &[
                Run(APPEND),
                Run(Move(0, Some(1))),
                Run(Op::Fill(1)),
                Run(Move(0, None)),
                At(calls, Delete(0)),
            ],
        );
    }
}

#[test]
fn the_configuration_changes_while_a_failed_move_removes_the_copy() {
    for calls in 8..20 {
        check(
            &[Mode::SmallDisks],
            &[
                Run(APPEND),
                Run(Move(0, Some(1))),
                Run(Op::Fill(1)),
                Run(Move(0, None)),
                At(calls, Configure(0, "retention.ms", "1000")),
            ],
        );
    }
}

const fn records(count: usize, size: usize) -> Records {
    Records {
        count,
        size,
        ..RECORDS
    }
}

#[test]
fn a_committed_read_reports_a_corrupt_batch_after_a_gap() {
    let open = Append(0, RECORDS, Transaction(1), false);
    check(
        &[],
        &[
            Run(APPEND),
            Run(Truncate(0, 50)),
            Run(APPEND),
            Run(Roll(0)),
            Run(Corrupt(0, 0, false)),
            Run(open),
        ],
    );
}

#[test]
fn salvage_keeps_the_last_batch_after_a_corrupt_one_that_ends_at_the_recovery_point() {
    let one = Append(0, records(1, 10), Builder, false);
    check(
        &[Mode::Salvage],
        &[Run(one), Run(Restart), Run(one), Run(Corrupt(0, 0, true))],
    );
}

#[test]
fn a_failed_creation_of_the_offsets_log_leaves_no_second_copy() {
    for calls in 0..10 {
        check(
            &[],
            &[
                Run(Append(0, RECORDS, Builder, true)),
                Run(Consume(0, 0, 8, true)),
                At(calls, IoError),
                At(0, IoError),
            ],
        );
    }
}

#[test]
fn a_move_that_fails_early_leaves_no_future_log() {
    for calls in 15..40 {
        check(
            &[],
            &[
                Run(Append(2, RECORDS, Builder, true)),
                Run(Move(2, None)),
                At(calls, Descriptors(false)),
            ],
        );
    }
}

#[test]
fn an_append_whose_rollback_fails_says_that_it_may_be_stored() {
    for calls in 0..4 {
        check(
            &[],
            &[
                Run(APPEND),
                Run(TruncateFully(0, 80)),
                Run(Descriptors(false)),
                Run(APPEND),
                At(calls, IoError),
                Run(APPEND),
            ],
        );
    }
}

#[test]
fn verify_needs_no_index_entry_for_a_transaction_below_the_log_start_offset() {
    check(
        &[],
        &[
            Run(Append(0, records(5, 40), Transaction(1), false)),
            Run(Move(0, None)),
            Run(Append(0, records(2, 40), Builder, true)),
            Run(DeleteRecords(0, 100)),
            Run(PowerCut(111)),
            Run(EndTransaction(0, 1, false)),
            Run(APPEND),
            Run(Verify(1)),
        ],
    );
}

#[test]
fn a_follower_takes_back_corruption_that_a_truncation_explains() {
    for calls in 5..15 {
        check(
            &[],
            &[
                Run(Configure(0, "preallocate", "true")),
                Run(Append(0, records(5, 120), Replica, false)),
                Run(TruncateFully(0, 40)),
                Run(Restart),
                Run(Follow(0, 0, 1000, false)),
                At(calls, Truncate(0, 20)),
            ],
        );
    }
}

#[test]
fn an_interrupted_update_does_not_hide_deleted_records_behind_a_gap() {
    let deletes = [
        Configure(0, "retention.ms", "600000"),
        APPEND,
        Backup(0, false),
        Wait(700_000),
        APPEND,
        Roll(0),
        Wait(700_000),
        Retain(0),
        APPEND,
        Backup(0, false),
    ];
    for calls in (90..160).step_by(3) {
        check(&[], &[&deletes.map(Run)[..], &[At(calls, Kill)]].concat());
    }
}

/// Their scripts depend on what the power cut keeps, or on many steps.
#[test]
fn long_scripts_that_have_failed() {
    include!("long/torn_write_after_gap.in");
    include!("long/replaced_index.in");
    include!("long/deleted_during_backup.in");
    include!("long/marker_in_later_segment.in");
    include!("long/future_of_deleted_log.in");
}
