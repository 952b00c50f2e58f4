//! Tests the validation of batches that are *rebuilt*: their records are encoded again, because the topic has another codec. Covers
//! tests/spec/state.md 3.1, 3.2 and 3.9, and its examples E8 and E17.
//!
//! `sample(n)` and `numbered(options, n)` build a valid batch of `n` records with the timestamps T0, T0+1 and so on. `patched`
//! overwrites bytes of a batch and recomputes its CRC.

use super::*;
use crate::format::record::Header;
use crate::types::ProducerId;

#[test]
fn e17_every_codec_is_converted_to_the_codec_of_the_topic() {
    for (compression, target) in [
        (Compression::Gzip, Codec::Gzip),
        (Compression::Snappy, Codec::Snappy),
        (Compression::Lz4, Codec::Lz4),
        (Compression::Zstd, Codec::Zstd),
        (Compression::Uncompressed, Codec::None),
    ] {
        for source in Codec::ALL {
            let options = BatchOptions {
                codec: source,
                ..BatchOptions::default()
            };
            let stored = append(&numbered(&options, 3), &topic(compression)).unwrap();
            assert_eq!(codec_of(&stored), target, "{source} to {target}");
            assert_eq!(records(&stored.bytes), records(&sample(3)));
            if target == Codec::None {
                assert_eq!(stored.bytes, sample(3));
            }
        }
    }
}

#[test]
fn rule_3_9_a_rebuild_keeps_the_producer_fields_and_the_transactional_flag_only() {
    let options = BatchOptions {
        codec: Codec::Zstd,
        producer_id: ProducerId(7),
        producer_epoch: 1,
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    };
    let sent = numbered(&options, 2);
    let stored = append(&sent, &topic(Compression::Gzip)).unwrap();
    let header = stored.header;
    assert!(header.attributes.is_transactional());
    assert_eq!(
        (
            header.producer_id,
            header.producer_epoch,
            header.base_sequence
        ),
        (ProducerId(7), 1, 0)
    );
    // A rebuild clears the unknown bits, the control flag and the delete horizon flag. Only a coordinator may send a control batch.
    // 0x7ff4 has all of these, the transactional flag (0x10) and zstd (4). 0x11 is the transactional flag and gzip (1).
    let sent = patched(sent, ATTRIBUTES_AT, [0x7f, 0xf4]);
    let stored = append_as(Origin::Coordinator, &sent, &topic(Compression::Gzip), NOW);
    assert_eq!(stored.unwrap().header.attributes.0, 0x11);
}

#[test]
fn rule_3_9_a_rebuild_preserves_keys_values_headers_and_timestamps() {
    let mut builder = BatchBuilder::new();
    let header = |key, value| Header { key, value };
    let headers = [
        header(b"a".as_slice(), None),
        header(b"", Some(b"x".as_slice())),
    ];
    for (timestamp, key, value) in [
        (T0, Some(b"k".as_slice()), None),
        (-1, None, Some(b"v".as_slice())),
        (T0 - 50, Some(b""), Some(b"")),
    ] {
        builder
            .push(TimestampMs(timestamp), key, value, headers.iter().copied())
            .unwrap();
    }
    let plain = builder.finish(&BatchOptions::default()).unwrap().to_vec();
    let packed = builder
        .finish(&BatchOptions {
            codec: Codec::Lz4,
            ..BatchOptions::default()
        })
        .unwrap()
        .to_vec();
    let stored = append(&packed, &topic(Compression::Uncompressed)).unwrap();
    assert_eq!(stored.bytes, plain, "base timestamp is the first record's");
    let gzip = append(&plain, &topic(Compression::Gzip)).unwrap();
    let back = append(&gzip.bytes, &topic(Compression::Uncompressed)).unwrap();
    assert_eq!(back.bytes, plain);
}

#[test]
fn a_header_name_that_is_not_utf_8_is_preserved() {
    let mut builder = BatchBuilder::new();
    let header = Header {
        key: b"\xff\xfe",
        value: None,
    };
    builder
        .push(NOW, Some(b"k"), None, [header].into_iter())
        .unwrap();
    let sent = builder.finish(&BatchOptions::default()).unwrap().to_vec();
    let gzip = append(&sent, &topic(Compression::Gzip)).unwrap();
    let back = append(&gzip.bytes, &topic(Compression::Uncompressed)).unwrap();
    assert_eq!(back.bytes, sent);
}

#[test]
fn rule_3_9_a_rebuild_with_log_append_time_keeps_the_base_timestamp() {
    let config = LogConfig {
        compression: Compression::Gzip,
        ..append_time()
    };
    let now = TimestampMs(T0 + 99);
    let stored = append_as(Origin::Client, &sample(3), &config, now).unwrap();
    assert_eq!(
        (stored.header.max_timestamp, stored.log_append_time),
        (now, now)
    );
    assert_eq!(stored.header.base_timestamp, TimestampMs(T0));
    assert!(records(&stored.bytes).iter().all(|r| r.1 == now.0));
}

#[test]
fn rule_3_9_a_producer_with_missing_fields_is_rejected_only_by_a_rebuild() {
    let of = |producer_id, producer_epoch, base_sequence, transactional| {
        let options = BatchOptions {
            producer_id: ProducerId(producer_id),
            producer_epoch,
            base_sequence,
            transactional,
            ..BatchOptions::default()
        };
        numbered(&options, 1)
    };
    // Transactional without a producer id, then a producer id without an epoch, twice. Only -1 means "no producer id".
    for sent in [
        of(-1, -1, -1, true),
        of(7, -1, 0, false),
        of(-5, -1, -1, false),
    ] {
        append(&sent, &config()).unwrap();
        let result = append(&sent, &topic(Compression::Gzip));
        assert_eq!(kind(result), ErrorKind::InvalidRecord);
    }
    // A rebuild accepts any other negative id, and an epoch and a sequence without an id.
    append(&of(-5, 0, 0, true), &topic(Compression::Gzip)).unwrap();
    append(&of(-1, 3, 5, false), &topic(Compression::Gzip)).unwrap();
}

#[test]
fn d11_a_timestamp_below_minus_one_is_rejected_only_by_a_rebuild() {
    let sent = patched(sample(1), BASE_TIMESTAMP_AT, (-2i64).to_be_bytes());
    append(&sent, &config()).unwrap();
    let error = append(&sent, &topic(Compression::Gzip)).unwrap_err();
    assert_eq!(
        (error.kind(), error.record_index()),
        (ErrorKind::InvalidTimestamp, Some(0))
    );
}

#[test]
fn rule_3_1_a_rebuild_uses_the_compression_level_of_the_topic() {
    // A value that gzip compresses better at level 9 than at level 1.
    let value = (0..4000u32)
        .map(|i| char::from(b'a' + (i.wrapping_mul(i) % 7) as u8))
        .collect::<String>();
    let sent = plain(&[(T0, Some("k"), Some(&value))]);
    let of = |level| {
        let config = LogConfig {
            compression_gzip_level: level,
            ..topic(Compression::Gzip)
        };
        append(&sent, &config).unwrap().bytes.len()
    };
    assert!(of(9) < of(1), "{} {}", of(9), of(1));
}

#[test]
fn e8_max_message_bytes_also_applies_to_the_rebuilt_batch() {
    let value = "x".repeat(500);
    let sent = encode(Codec::Gzip, &[(T0, Some("k"), Some(&value))]);
    assert!(sent.len() < 200);
    let config = |compression, max| LogConfig {
        max_message_bytes: max,
        ..topic(compression)
    };
    append(&sent, &config(Compression::Producer, 200)).unwrap();
    // Uncompressed, the batch has 571 bytes.
    let result = append(&sent, &config(Compression::Uncompressed, 200));
    assert_eq!(kind(result), ErrorKind::MessageTooLarge);
    let result = append(&sent, &config(Compression::Uncompressed, 570));
    assert_eq!(kind(result), ErrorKind::MessageTooLarge);
    let stored = append(&sent, &config(Compression::Uncompressed, 571)).unwrap();
    assert_eq!(stored.bytes.len(), 571);
    // An invalid record is reported instead of the size, even if it comes after the batch has become too large.
    let records = [(T0, Some("k"), Some(value.as_str())), (T0, None, None)];
    let compacted = LogConfig {
        max_message_bytes: 200,
        ..LogConfig {
            compression: Compression::Uncompressed,
            ..compacted()
        }
    };
    let error = append(&encode(Codec::Gzip, &records), &compacted).unwrap_err();
    // Record 1 has no key: error code 87, INVALID_RECORD.
    assert_eq!(listed(&error), [(1, 87)]);
}

#[test]
fn e8_max_message_bytes_is_inclusive() {
    let with = |max| LogConfig {
        max_message_bytes: max,
        ..config()
    };
    append(&sample(2), &with(90)).unwrap();
    assert_eq!(
        kind(append(&sample(3), &with(90))),
        ErrorKind::MessageTooLarge
    );
    append(&sample(3), &with(94)).unwrap();
    assert_eq!([1, 2, 3, 20].map(|n| sample(n).len()), [72, 83, 94, 301]);
}
