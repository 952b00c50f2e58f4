//! Tests the rules for the key and the timestamp of each record (tests/spec/state.md 3.4 and 3.5, and the examples E18 and E19).
//!
//! A record is written as (timestamp, key, value). `T0` and `NOW` are the current time.
//! `listed` returns the per-record errors of an append as (record index, error code): 87 is INVALID_RECORD, 32 INVALID_TIMESTAMP.

use super::*;

const NULL_KEY: Rec<'_> = (T0, None, Some("v"));
const GOOD: Rec<'_> = (T0, Some("k"), Some("v"));

/// The configuration of a topic that accepts timestamps from `before` ms in the past to `after` ms in the future.
fn bounded(before: i64, after: i64) -> LogConfig {
    LogConfig {
        timestamp_before_max_ms: before,
        timestamp_after_max_ms: after,
        ..config()
    }
}

/// One record with this timestamp.
fn at(timestamp: i64) -> [Rec<'static>; 1] {
    [(timestamp, Some("k"), Some("v"))]
}

/// Builds a batch that is flagged as LogAppendTime, with `max` as its max timestamp. Its two records store `timestamp`.
fn flagged(codec: Codec, timestamp: i64, max: i64) -> Vec<u8> {
    let options = BatchOptions {
        codec,
        log_append_time: Some(TimestampMs(max)),
        ..BatchOptions::default()
    };
    batch_with(&options, &[(timestamp, Some("k"), Some("v")); 2])
}

#[test]
fn e18_null_keys_of_a_compacted_topic_are_all_listed() {
    let keys = |keys: &[Option<&'static str>]| -> Vec<u8> {
        let records: Vec<Rec<'_>> = keys.iter().map(|k| (T0, *k, Some("v"))).collect();
        plain(&records)
    };
    let sent = keys(&[Some("a"), None, Some("b"), None]);
    append(&sent, &config()).unwrap();
    let error = append(&sent, &compacted()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidRecord);
    assert_eq!(listed(&error), [(1, 87), (3, 87)]);
    assert_eq!(
        error.message(),
        "One or more records have been rejected due to 2 record errors in total, and only showing the first three \
         errors at most: [RecordError(batchIndex=1, message='Compacted topic cannot accept message without key'), \
         RecordError(batchIndex=3, message='Compacted topic cannot accept message without key')]"
    );
    let error = append(&keys(&[None; 5]), &compacted()).unwrap_err();
    assert_eq!(listed(&error).len(), 5);
    assert!(error.message().contains("5 record errors"));
    assert_eq!(error.message().matches("batchIndex").count(), 3);
    // An empty key is not a null key.
    append(&keys(&[Some("")]), &compacted()).unwrap();
    let result = append_as(Origin::Coordinator, &keys(&[None]), &compacted(), NOW);
    assert_eq!(kind(result), ErrorKind::InvalidRecord);
}

#[test]
fn e18_a_timestamp_error_takes_precedence_in_the_append_and_a_null_key_in_a_record() {
    // By default, a timestamp may be at most one hour in the future.
    let late = T0 + 3_600_001;
    let records = [
        NULL_KEY,
        (late, Some("k"), Some("v")),
        (late, None, Some("v")),
    ];
    // The result is the same whether the batch is stored as it was sent or is recompressed.
    for codec in Codec::ALL {
        for compression in [Compression::Producer, Compression::Lz4] {
            let config = LogConfig {
                compression,
                ..compacted()
            };
            let error = append(&encode(codec, &records), &config).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidTimestamp);
            assert_eq!(listed(&error), [(0, 87), (1, 32), (2, 87)]);
            assert_eq!(
                error.message(),
                format!(
                    "One or more records have been rejected due to invalid timestamp: {late} is outside the allowed range \
                     [0, {}] of milliseconds since 1970 (message.timestamp.after.max.ms=3600000); correct the timestamp, \
                     or raise that limit",
                    late - 1
                )
            );
        }
    }
}

#[test]
fn rule_3_5_a_timestamp_error_states_the_allowed_range() {
    let error = append(&plain(&at(T0 - 11)), &bounded(10, 20)).unwrap_err();
    assert_eq!(
        error.record_errors()[0].message,
        format!(
            "Timestamp {} of message with offset 0 is out of range. The timestamp should be within [{}, {}]",
            T0 - 11,
            T0 - 10,
            T0 + 20
        )
    );
    for part in [
        format!(
            "{} is outside the allowed range [{}, {}]",
            T0 - 11,
            T0 - 10,
            T0 + 20
        ),
        "message.timestamp.before.max.ms=10".to_owned(),
    ] {
        assert!(error.message().contains(&part), "{error}");
    }
}

#[test]
fn e19_timestamp_bounds_are_inclusive_and_a_missing_timestamp_is_accepted() {
    let config = bounded(1000, 2000);
    for codec in Codec::ALL {
        for (timestamp, is_valid) in [
            (T0 - 1001, false),
            (T0 - 1000, true),
            (T0 + 2000, true),
            (T0 + 2001, false),
            (-1, true),
        ] {
            let result = append(&encode(codec, &at(timestamp)), &config);
            match result {
                Ok(stored) => {
                    assert!(is_valid);
                    assert_eq!(stored.header.max_timestamp, TimestampMs(timestamp));
                }
                Err(error) => {
                    assert!(!is_valid);
                    assert_eq!(listed(&error), [(0, 32)]);
                }
            }
        }
    }
    // The defaults allow any time in the past, and one hour in the future.
    for (timestamp, is_valid) in [(0, true), (T0 + 3_600_000, true), (T0 + 3_600_001, false)] {
        let result = append(&plain(&at(timestamp)), &LogConfig::default());
        assert_eq!(result.is_ok(), is_valid, "{timestamp}");
    }
}

#[test]
fn rule_3_4_timestamp_differences_wrap_on_overflow_as_in_kafka() {
    // For the timestamp i64::MIN, `now - timestamp` wraps to a negative number, so the record is not too old.
    let sent = patched(plain(&at(T0)), BASE_TIMESTAMP_AT, i64::MIN.to_be_bytes());
    append(&sent, &bounded(1000, i64::MAX)).unwrap();
    // But `timestamp - now` wraps to a large positive number, so the record is too far in the future.
    let result = append(&sent, &bounded(1000, 2000));
    assert_eq!(kind(result), ErrorKind::InvalidTimestamp);
}

#[test]
fn e19_a_log_append_time_topic_changes_only_the_batch_header() {
    let now = TimestampMs(T0 + 7777);
    let records_5_6 = [(5, Some("k"), Some("v")), (6, Some("k"), Some("v"))];
    for codec in [Codec::None, Codec::Gzip] {
        let sent = encode(codec, &records_5_6);
        let stored = append_as(Origin::Client, &sent, &append_time(), now).unwrap();
        assert_eq!(
            (stored.log_append_time, stored.header.max_timestamp),
            (now, now)
        );
        assert!(stored.header.attributes.is_log_append_time());
        assert_eq!(stored.bytes.len(), sent.len());
        assert_eq!(stored.bytes[RECORDS_AT..], sent[RECORDS_AT..]);
        assert_ne!(stored.header.crc, BatchHeader::parse(&sent).unwrap().crc);
        assert!(records(&stored.bytes).iter().all(|r| r.1 == now.0));
    }
    assert_eq!(plain(&records_5_6).len(), 79);
    // A producer must not set the type LogAppendTime itself.
    for codec in [Codec::None, Codec::Gzip] {
        let error = append(&flagged(codec, T0, T0), &append_time()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidTimestamp);
        assert_eq!(listed(&error), [(0, 32), (1, 32)]);
    }
}

#[test]
fn e19_a_create_time_topic_validates_a_log_append_time_batch_by_its_max_timestamp() {
    for codec in [Codec::None, Codec::Zstd] {
        let stored = append(&flagged(codec, 5, T0), &config()).unwrap();
        assert!(!stored.header.attributes.is_log_append_time());
        assert_eq!(stored.header.max_timestamp, TimestampMs(T0));
        assert_eq!(
            records(&stored.bytes)[0].1,
            5,
            "the record has its own timestamp again"
        );
        // The batch is rejected if it has no max timestamp, or one that is out of range.
        let error = append(&flagged(codec, 5, -1), &config()).unwrap_err();
        assert!(error.message().contains("type LogAppendTime"), "{error}");
        assert_eq!(listed(&error), [(0, 32), (1, 32)]);
        let error = append(&flagged(codec, 5, T0 - 1001), &bounded(1000, 2000)).unwrap_err();
        assert_eq!(listed(&error), [(0, 32), (1, 32)]);
    }
}

#[test]
fn rule_3_5_a_list_of_record_errors_is_limited_but_all_errors_are_counted() {
    let records = vec![(T0, None, None); 10_050];
    let error = append(&encode(Codec::Zstd, &records), &compacted()).unwrap_err();
    assert_eq!(error.record_errors().len(), 10_000);
    assert!(error.message().contains("10050 record errors"));
}

#[test]
fn rule_3_4_good_records_between_bad_ones_are_not_listed() {
    let error = append(&plain(&[GOOD, NULL_KEY, GOOD]), &compacted()).unwrap_err();
    assert_eq!(
        (listed(&error), error.record_index()),
        (vec![(1, 87)], Some(1))
    );
}
