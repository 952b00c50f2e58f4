//! Faults of read-only managers.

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
