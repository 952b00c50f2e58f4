//! Limits that are added to a directory with data.

use klog::unstable::format::codec::Codec::Gzip;

use super::super::script::Mode::{Defaults, FewFiles, FullSize, Keys, Logs, OneDir};
use super::super::script::Op::{Consumer, Limit, Stream, Write};
use super::super::script::{Load, Via};
use super::*;

#[test]
fn a_directory_without_headroom_exceeds_its_new_limit_by_one_segment_in_each_compaction() {
    let stream = |logs, appends, records, via, lag| {
        Run(Stream(
            0,
            Load {
                logs,
                appends,
                records,
                via,
                lag,
            },
        ))
    };
    let records = |count, key, size| Records {
        count,
        key,
        size,
        age_ms: 0,
    };
    check(
        &[FullSize, Defaults, Logs(2), Keys(100_000)],
        &[
            Run(Configure(0, "klog.retention.groups", "g")),
            Run(Configure(0, "cleanup.policy", "compact")),
            stream(1, 188, records(4, 0, 10_000), Builder, Some(5)),
            Run(Limit(8)),
            stream(2, 10, records(90, 500, 10_000), Encoded, Some(1)),
            Run(Kill),
            stream(2, 80, records(1, 100_000, 100_000), Builder, None),
        ],
    );
}

#[test]
fn a_write_for_which_records_were_deleted_is_not_refused_when_a_split_fills_the_disk() {
    let records = |count, key, size, age_ms| Records {
        count,
        key,
        size,
        age_ms,
    };
    check(
        &[FewFiles, OneDir, Keys(300), DirLimit],
        &[
            Run(Configure(2, "klog.retention.groups", "g")),
            Run(Flood(0)),
            Run(Append(0, records(1, 172, 10, 5000), Many, false)),
            Run(Consume(0, 1, 8, true)),
            Run(Append(1, records(5, 63, 40, 0), Replica, false)),
            Run(Append(1, records(1, 61, 10, 0), Builder, false)),
            Run(DeleteRecords(1, 60)),
            Run(Write(2, records(1, 9, 10, 5000), Some(0), false)),
            Run(Consumer(2, 0, Act::PollAndCommit(8, false))),
            Run(Append(1, records(1, 205, 40, 0), Builder, true)),
            Run(Append(1, records(5, 244, 0, 0), Many, false)),
            Run(Fill(0)),
            Run(Write(1, records(2, 179, 0, 0), Some(2), false)),
        ],
    );
}

#[test]
fn a_move_that_cannot_fit_deletes_no_record() {
    let records = Records {
        count: 2,
        key: 0,
        size: 10,
        age_ms: 0,
    };
    check(
        &[OneDir, DirLimit],
        &[
            Run(Configure(0, "compression.type", "lz4")),
            Run(Append(1, records, Encoded, true)),
            Run(Move(1, None)),
            Run(Flood(1)),
            Run(Truncate(1, 20)),
            Run(Flood(2)),
            Run(Move(2, None)),
        ],
    );
}

#[test]
fn a_write_that_has_deleted_records_is_not_refused_after_its_roll() {
    check(
        &[DirLimit],
        &[
            Run(Configure(0, "compression.type", "gzip")),
            Run(Configure(2, "klog.on.full", "refuse")),
            Run(Append(0, keyed(2, 0, 200), Builder, false)),
            Run(Roll(0)),
            Run(Append(0, keyed(2, 0, 0), Builder, false)),
            Run(Roll(0)),
            Run(Append(0, keyed(1, 0, 10), Transaction(1), false)),
            Run(EndTransaction(0, 1, false)),
            Run(Append(2, keyed(3, 2, 40), Conditional, false)),
            Run(Flood(2)),
        ],
    );
}

#[test]
fn a_move_may_be_refused_for_records_that_are_consumed_before_it_returns() {
    let stream = |first, logs, appends, records, via, lag| {
        let load = Load {
            logs,
            appends,
            records,
            via,
            lag,
        };
        Stream(first, load)
    };
    check(
        &[FullSize, Defaults, Logs(2), OneDir],
        &[
            Run(Configure(0, "klog.retention.groups", "g")),
            Run(stream(0, 1, 8, keyed(90, 500, 10_000), Builder, Some(1))),
            Run(Limit(8)),
            Run(stream(0, 1, 5, keyed(90, 9_999_999, 10_000), Builder, None)),
            Run(stream(
                1,
                2,
                8,
                keyed(30, 500, 10_000),
                Via::Encoded,
                Some(1),
            )),
            At(3, PowerCut(440)),
            Run(Append(0, keyed(1, 9_999_999, 1_048_480), Builder, true)),
            Run(stream(1, 2, 80, keyed(1, 100_000, 100_000), Builder, None)),
            Run(Move(0, None)),
            Run(Wait(61_000)),
            Run(Move(1, None)),
            At(
                29,
                stream(1, 2, 62, keyed(1, 9_999_999, 40_000), Builder, Some(1)),
            ),
        ],
    );
}

#[test]
fn the_files_of_a_recovery_do_not_use_up_the_relief_reserve() {
    let load = Load {
        logs: 16,
        appends: 230,
        records: keyed(10, 500, 4000),
        via: Idempotent,
        lag: Some(1),
    };
    check(
        &[FullSize, Defaults, Logs(16), Keys(100_000), OneDir],
        &[
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Configure(3, "klog.on.full", "delete")),
            Run(Limit(8)),
            Run(Stream(0, load)),
            Run(PowerCut(964)),
            Run(Append(4, keyed(40, 0, 0), Builder, false)),
        ],
    );
}

#[test]
fn splits_that_free_nothing_do_not_use_up_the_relief_reserve() {
    let stream = |first, logs, appends, records, via, lag| {
        Run(Stream(
            first,
            Load {
                logs,
                appends,
                records,
                via,
                lag,
            },
        ))
    };
    check(
        &[FullSize, Defaults, Logs(64), Keys(20)],
        &[
            Run(Configure(0, "klog.retention.groups", "g")),
            Run(Configure(0, "cleanup.policy", "compact")),
            Run(Configure(3, "klog.retention.groups", "g")),
            Run(Configure(3, "cleanup.policy", "compact")),
            Run(Limit(10)),
            stream(0, 32, 576, keyed(1, 0, 20_000), Idempotent, None),
            stream(56, 32, 39, keyed(4, 0, 10_000), Builder, Some(5)),
            Run(Append(35, keyed(40, 500, 5000), Via::Codec(Gzip), true)),
            Run(Write(53, keyed(1, 1000, 1000), Some(53), false)),
            stream(29, 2, 100, keyed(1, 100_000, 100_000), Builder, None),
            Run(Write(29, keyed(1, 0, 1000), Some(29), false)),
        ],
    );
}

#[test]
fn a_segment_that_the_last_close_has_merged_is_older_than_the_limit() {
    let stream = |appends, key, via, lag| {
        let records = keyed(1, key, 100_000);
        let lag = Some(lag);
        Run(Stream(
            0,
            Load {
                logs: 1,
                appends,
                records,
                via,
                lag,
            },
        ))
    };
    check(
        &[FullSize, Defaults, Logs(16), Keys(100_000)],
        &[
            Run(Configure(0, "cleanup.policy", "compact")),
            stream(94, 1000, Via::Encoded, 5),
            Run(Limit(10)),
            stream(115, 500, Builder, 1),
        ],
    );
}
