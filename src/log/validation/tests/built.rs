//! Tests `check_built`, which validates the records in a `BatchBuilder` from its summary: the lowest and highest timestamp, and whether
//! a key is null. It must return the same errors as the validation of the encoded batch (tests/spec/state.md, examples E18 and E19).
//!
//! A record is written as (timestamp, key, value). `T0` and `NOW` are the current time.
//! `listed` returns the per-record errors of an append as (record index, error code): 87 is INVALID_RECORD, 32 INVALID_TIMESTAMP.

use super::super::check_built;
use super::*;
use proptest::prelude::*;

#[test]
fn e18_e19_a_builder_gets_the_same_record_errors_as_its_encoded_batch() {
    // By default, a timestamp may be at most one hour in the future.
    let late = T0 + 3_600_001;
    let records = [
        (T0, None, Some("v")),
        (late, Some("k"), None),
        (-1, Some("k"), None),
        (late, None, None),
    ];
    let error = check_built(&builder_of(&records), &compacted(), NOW).unwrap_err();
    let same = append(&plain(&records), &compacted()).unwrap_err();
    assert_eq!(error.record_errors(), same.record_errors());
    assert_eq!(
        (error.kind(), error.message()),
        (same.kind(), same.message())
    );
    assert_eq!(listed(&error), [(0, 87), (1, 32), (3, 87)]);
}

#[test]
fn clearing_a_builder_resets_its_summary() {
    // This record breaks both rules of `config` below: it is too old, and has no key.
    let mut builder = builder_of(&[(5, None, None)]);
    builder.clear();
    assert_eq!(builder.min_timestamp(), None);
    builder
        .push(TimestampMs(-1), Some(b"k"), None, [].into_iter())
        .unwrap();
    let config = LogConfig {
        timestamp_before_max_ms: 1000,
        ..compacted()
    };
    check_built(&builder, &config, NOW).unwrap();
    assert_eq!(builder.min_timestamp(), None);
}

#[test]
fn a_log_append_time_topic_accepts_any_timestamp() {
    check_built(&builder_of(&[(5, None, None)]), &append_time(), NOW).unwrap();
}

proptest! {
    #[test]
    fn a_builder_and_its_encoded_batch_get_the_same_result(
        records in proptest::collection::vec((prop_oneof![Just(-1i64), 0..5i64, T0 - 3..T0 + 3, Just(i64::MAX)], any::<bool>()), 1..6),
        compact in any::<bool>(), is_append_time in any::<bool>(), before in 0..4i64, after in 0..4i64,
        now in prop_oneof![Just(T0), Just(0), Just(-7), Just(i64::MAX)],
    ) {
        let records: Vec<Rec<'_>> = records.iter().map(|&(t, k)| (t, k.then_some("k"), None)).collect();
        let base = if is_append_time { append_time() } else { config() };
        let config = LogConfig {
            cleanup_policy: CleanupPolicy { compact, delete: !compact },
            timestamp_before_max_ms: before,
            timestamp_after_max_ms: after,
            ..base
        };
        let of_builder = check_built(&builder_of(&records), &config, TimestampMs(now));
        let of_batch = append_as(Origin::Client, &plain(&records), &config, TimestampMs(now));
        let parts = |e: Error| (e.kind(), e.record_errors().to_vec());
        prop_assert_eq!(of_builder.map_err(parts), of_batch.map(|_| ()).map_err(parts));
    }
}
