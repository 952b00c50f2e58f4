//! Faults of recovery, truncation and appends.

use super::super::script::NULL_KEY;
use super::*;

#[test]
fn a_torn_time_index_entry_is_no_evidence_against_a_synced_batch() {
    check(
        &[],
        &[
            Run(Configure(2, "compression.type", "lz4")),
            Run(Append(2, keyed(3, 3, 200), Encoded, false)),
            Run(Truncate(2, 90)),
            Run(Append(2, keyed(3, 1, 200), Conditional, true)),
            Run(Checkpoint),
            Run(Append(2, old(1, 5, 40), Conditional, false)),
            Run(Fill(0)),
            Run(Move(2, Some(1))),
            Run(Truncate(2, 20)),
            Run(Append(2, keyed(1, 5, 10), Encoded, false)),
            Run(Consume(2, 0, 8, true)),
            Run(Restart),
        ],
    );
}

#[test]
fn a_segment_that_a_load_creates_is_not_taken_for_corrupt() {
    check_around(
        &[Salvage],
        &[
            Run(Configure(0, "preallocate", "true")),
            Run(Append(0, keyed(1, 2, 120), Encoded, false)),
            Run(Kill),
            Run(Fill(0)),
            Run(Flush(0)),
            Run(TruncateFully(0, 180)),
            At(24, IoError),
            Run(Kill),
        ],
    );
    check_around(
        &[],
        &[
            Run(Configure(2, "flush.messages", "4")),
            Run(Configure(2, "preallocate", "true")),
            Run(Append(2, keyed(5, 3, 10), Appender, false)),
            Run(DeleteRecords(2, 20)),
            Run(Fill(0)),
            Run(TruncateFully(2, 40)),
            At(24, IoError),
            Run(Verify(0)),
        ],
    );
}

#[test]
fn torn_deleted_records_do_not_keep_a_log_on_a_full_disk_closed() {
    check(
        &[Salvage],
        &[
            Run(Append(1, keyed(2, 2, 10), Builder, false)),
            Run(DeleteRecords(1, 80)),
            Run(Append(0, old(1, 4, 10), Replica, false)),
            Run(Move(0, None)),
            Run(Fill(1)),
            Run(PowerCut(863)),
        ],
    );
}

#[test]
fn a_truncation_in_the_gap_after_a_corrupt_batch_keeps_that_batch() {
    check(
        &[],
        &[
            Run(Append(2, keyed(2, 4, 120), Builder, true)),
            Run(Append(2, keyed(3, 4, 10), Compressed, false)),
            Run(Append(2, old(1, 1, 40), Encoded, false)),
            Run(Append(2, keyed(1, 4, 40), Encoded, false)),
            Run(Append(2, keyed(3, 0, 10), Many, false)),
            Run(Corrupt(2, 6, false)),
            Run(Truncate(2, 40)),
            Run(EndTransaction(2, 2, true)),
            Run(Append(2, keyed(2, 2, 200), Many, false)),
            Run(Append(2, keyed(3, 3, 40), Many, true)),
            Run(Truncate(2, 20)),
        ],
    );
}

#[test]
fn an_append_keeps_the_descriptor_for_its_rollback() {
    check(
        &[DirLimit],
        &[
            Run(Configure(0, "klog.on.full", "refuse")),
            Run(Append(0, keyed(5, 0, 0), Builder, true)),
            Run(Flood(1)),
            Run(Kill),
            Run(DeleteRecords(0, 60)),
            Run(Truncate(0, 40)),
            Run(Descriptors(false)),
            Run(EndTransaction(0, 2, false)),
        ],
    );
}

#[test]
fn compaction_leaves_a_log_alone_that_was_deleted_after_its_roll() {
    check_around(
        &[OnRoll],
        &[
            Run(Configure(1, "cleanup.policy", "compact,delete")),
            Run(Append(0, old(5, 3, 0), Replica, false)),
            Run(Roll(0)),
            Run(Append(0, keyed(2, 1, 200), Many, false)),
            Run(Compact(0, true)),
            Run(Compact(0, true)),
            At(7, Delete(0)),
        ],
    );
}

#[test]
fn a_snapshot_whose_sync_has_failed_is_not_trusted() {
    check_around(
        &[Ticks],
        &[
            Run(Append(0, keyed(3, 4, 40), Transaction(1), true)),
            Run(DeleteRecords(0, 40)),
            Run(Roll(0)),
            Run(EndTransaction(0, 1, true)),
            At(0, IoError),
            Run(Append(0, keyed(3, 4, 120), Replica, true)),
            Run(Append(0, keyed(5, 2, 0), Builder, false)),
            Run(Append(0, keyed(5, 3, 40), Builder, true)),
            Run(Wait(61_000)),
            Run(Append(0, keyed(1, 2, 40), Encoded, true)),
            Run(Tick),
            Run(Roll(0)),
            Run(PowerCut(27)),
            Run(Verify(0)),
        ],
    );
}

#[test]
fn a_preallocated_segment_leaves_the_reserve_usable() {
    check(
        &[SmallDisks],
        &[
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Configure(0, "internal.segment.bytes", "4000")),
            Run(Configure(0, "preallocate", "true")),
            Run(Append(
                1,
                Records {
                    count: 1,
                    key: 3,
                    size: 120,
                    age_ms: 0,
                },
                Many,
                false,
            )),
            Run(Move(1, None)),
            Run(Flood(0)),
            Run(Compact(1, true)),
        ],
    );
}

#[test]
fn an_append_follows_a_swap_that_runs_out_of_descriptors() {
    check_around(
        &[Ticks, SmallDisks],
        &[
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Flood(1)),
            Run(Tick),
            Run(Kill),
            Run(Append(
                1,
                Records {
                    count: 3,
                    key: 1,
                    size: 0,
                    age_ms: 0,
                },
                Replica,
                false,
            )),
            Run(Compact(1, false)),
            At(75, Descriptors(false)),
            At(25, Flood(1)),
        ],
    );
}

#[test]
fn a_failed_read_in_a_load_does_not_hold_back_committed_reads() {
    check_around(
        &[],
        &[
            Run(Op::Write(1, keyed(5, 5, 200), None, false)),
            Run(Append(0, old(1, 1, 200), Many, false)),
            Run(Consume(0, 1, 1000, false)),
            Run(Append(0, keyed(1, 1, 120), Transaction(2), true)),
            Run(Append(0, keyed(3, 2, 120), Idempotent, true)),
            Run(Append(0, keyed(1, 2, 40), Transaction(2), false)),
            Run(Roll(0)),
            Run(DeleteRecords(0, 80)),
            Run(Kill),
            At(138, IoError),
        ],
    );
}

#[test]
fn a_torn_append_after_a_compaction_and_a_truncation_is_not_corruption() {
    for seed in 0..8 {
        let tear = [Run(APPEND), Run(PowerCut(seed))];
        check(&[], &[&GAP_AFTER_COMPACTION.map(Run)[..], &tear].concat());
    }
}

#[test]
fn the_reserve_is_created_after_one_failed_attempt() {
    check_around(
        &[SmallDisks],
        &[
            Run(Configure(0, "index.interval.bytes", "0")),
            Run(Op::Write(0, keyed(1, 1, 120), Some(1), true)),
            Run(Move(0, None)),
            Run(Flood(1)),
            Run(PowerCut(189)),
            Run(Append(1, keyed(1, 1, 40), Replica, true)),
            At(0, IoError),
            Run(Append(1, keyed(1, 5, 40), Builder, true)),
            Run(Append(1, keyed(5, 5, 200), Many, false)),
            Run(Append(0, keyed(1, 0, 0), IfKey, false)),
            Run(Append(0, keyed(3, 1, 200), Conditional, false)),
            Run(Append(0, keyed(3, 1, 10), Conditional, false)),
            Run(Append(0, keyed(1, 2, 10), Transaction(1), false)),
            Run(Append(0, keyed(5, 0, 10), Builder, false)),
            Run(Append(0, keyed(1, 5, 10), Appender, false)),
            Run(Append(0, keyed(5, 2, 10), Many, true)),
            Run(Restart),
            Run(EndTransaction(0, 1, true)),
        ],
    );
}

#[test]
fn salvage_aborts_no_transaction_for_the_zeros_after_a_corrupt_batch() {
    check(
        &[Salvage, Mode::MappedAppends],
        &[
            Run(Append(0, keyed(3, 3, 120), Builder, true)),
            Run(Append(0, keyed(2, 0, 10), Transaction(1), false)),
            Run(Append(0, keyed(1, 2, 200), Appender, true)),
            Run(DeleteRecords(0, 80)),
            Run(Corrupt(0, 78, true)),
        ],
    );
}

#[test]
fn a_replay_over_a_corrupt_marker_exposes_no_aborted_record() {
    let flip = Op::Flip(0, Target::Batch(34), 25, false);
    let ops = [
        Append(0, RECORDS, Transaction(1), false),
        EndTransaction(0, 1, false),
        APPEND,
        APPEND,
        Roll(0),
        APPEND,
        flip,
        Truncate(0, 60),
    ];
    check(&[Mode::Defaults, Mode::ShortEnd], &ops.map(Run));
}

#[test]
fn a_truncation_after_a_corrupt_header_opens_no_transaction_or_names_the_file() {
    // The size, the attributes and the producer id.
    for byte in [11, 22, 43, 48] {
        for percent in [0, 31] {
            let ops = [
                Append(0, keyed(1, 1, 40), Transaction(1), false),
                EndTransaction(0, 1, false),
                APPEND,
                APPEND,
                APPEND,
                Roll(0),
                APPEND,
                Op::Flip(0, Target::Batch(byte), percent, false),
                Truncate(0, 60),
            ];
            check(&[Mode::Defaults, Mode::ShortEnd], &ops.map(Run));
        }
    }
}

#[test]
fn a_truncation_closes_the_unsynced_snapshot_that_it_deletes() {
    // The log 5 is not used again before the open files are checked.
    check(
        &[Mode::NoDeleteDelay, Mode::Logs(7)],
        &[
            Run(Configure(0, "cleanup.policy", "compact,delete")),
            Run(Op::Write(5, keyed(1, 38, 10), None, false)),
            Run(Read(5, 1, 3)),
            Run(Compact(5, true)),
            Run(Truncate(5, 60)),
        ],
    );
}

#[test]
fn a_lost_log_start_offset_exposes_no_open_transaction() {
    let checkpoint = Target::Checkpoint("log-start-offset-checkpoint");
    check(
        &[],
        &[
            Run(Configure(0, "retention.bytes", "3000")),
            Run(Configure(0, "klog.on.full", "refuse")),
            Run(Append(0, keyed(2, NULL_KEY, 10), Transaction(5), false)),
            Run(Op::Write(0, keyed(2, 29, 10), None, false)),
            Run(DeleteRecords(0, 90)),
            Run(PowerCut(177)),
            Run(Op::Flip(0, checkpoint, 69, false)),
        ],
    );
}

#[test]
fn a_compaction_names_the_file_that_has_a_corrupt_size_field() {
    let large = || Run(Append(0, keyed(1, 0, 350), Builder, false));
    check(
        &[],
        &[
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Append(0, keyed(3, 1, 40), Builder, false)),
            Run(Append(0, keyed(2, 0, 40), Transaction(1), false)),
            Run(EndTransaction(0, 1, false)),
            Run(EndTransaction(0, 2, false)),
            Run(Compact(0, true)),
            large(),
            large(),
            large(),
            Run(Op::Flip(0, Target::Batch(11), 42, false)),
            Run(Compact(0, false)),
        ],
    );
}

#[test]
fn deleted_records_of_an_open_transaction_may_be_compacted() {
    let checkpoint = Target::Checkpoint("log-start-offset-checkpoint");
    check(
        &[],
        &[
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Append(0, keyed(3, 0, 10), Transaction(1), false)),
            Run(DeleteRecords(0, 100)),
            Run(Append(0, keyed(3, 0, 10), Builder, false)),
            Run(Roll(0)),
            Run(Compact(0, false)),
            Run(Op::Flip(0, checkpoint, 3, true)),
        ],
    );
}

#[test]
fn power_loss_does_not_undo_a_configuration_that_a_restart_has_loaded() {
    let [compact, delete] = ["compact", "delete"].map(|name| Configure(0, "cleanup.policy", name));
    let before = [compact, Flood(0), Roll(0), Kill, delete].map(Run);
    for calls in 0..8 {
        for fault in [Kill, Descriptors(false)] {
            let after = [At(calls, fault), Run(PowerCut(774))];
            check(&[DirLimit], &[&before[..], &after].concat());
        }
    }
}

#[test]
fn a_roll_syncs_the_snapshot_that_recovery_has_left_unsynced() {
    check(
        &[Mode::Logs(2), Mode::Keys(300)],
        &[
            Run(Append(
                0,
                Records {
                    count: 2,
                    key: 264,
                    size: 120,
                    age_ms: 0,
                },
                Builder,
                true,
            )),
            Run(Append(
                0,
                Records {
                    count: 2,
                    key: 27,
                    size: 10,
                    age_ms: 0,
                },
                Replica,
                false,
            )),
            Run(Move(0, None)),
            At(
                20,
                Append(
                    0,
                    Records {
                        count: 3,
                        key: 157,
                        size: 120,
                        age_ms: 0,
                    },
                    Builder,
                    true,
                ),
            ),
            Run(PowerCut(925)),
            Run(Backup(0, true)),
            Run(Append(
                0,
                Records {
                    count: 5,
                    key: 95,
                    size: 0,
                    age_ms: 0,
                },
                Many,
                false,
            )),
            Run(Roll(0)),
            Run(Checkpoint),
            Run(Op::Write(
                0,
                Records {
                    count: 1,
                    key: 272,
                    size: 40,
                    age_ms: 5000,
                },
                None,
                false,
            )),
            Run(PowerCut(844)),
            Run(Roll(0)),
            Run(Verify(1)),
        ],
    );
}

#[test]
fn compaction_does_not_trust_the_offset_index() {
    check(
        &[OnRoll, Mode::Logs(2), DirLimit],
        &[
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Append(
                0,
                Records {
                    count: 2,
                    key: 1,
                    size: 40,
                    age_ms: 0,
                },
                Builder,
                true,
            )),
            Run(Append(
                0,
                Records {
                    count: 2,
                    key: 0,
                    size: 40,
                    age_ms: 0,
                },
                Builder,
                false,
            )),
            Run(Roll(0)),
            Run(Append(
                0,
                Records {
                    count: 5,
                    key: 0,
                    size: 10,
                    age_ms: 0,
                },
                Builder,
                false,
            )),
            Run(Flood(0)),
            Run(Op::Write(
                0,
                Records {
                    count: 3,
                    key: 2,
                    size: 10,
                    age_ms: 0,
                },
                Some(1),
                false,
            )),
            Run(DeleteRecords(0, 90)),
            Run(Append(
                0,
                Records {
                    count: 1,
                    key: 1,
                    size: 40,
                    age_ms: 0,
                },
                Builder,
                false,
            )),
            Run(Roll(0)),
            Run(Op::Flip(0, Target::LogFile(".index"), 13, true)),
            Run(Compact(0, true)),
        ],
    );
}
