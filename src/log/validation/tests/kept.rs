//! Tests in-place validation (tests/spec/state.md 3.2, 3.3, 3.6-3.8 and 3.12). A batch of magic 2 that has the topic's codec is *kept*:
//! it is stored as it was sent. Other batches are *rebuilt*: their records are encoded again.
//!
//! `sample(n)` and `numbered(options, n)` build a valid batch of `n` records with the timestamps T0, T0+1 and so on. `patched`
//! overwrites bytes of a batch, and `with_payload` replaces its records. Both recompute the CRC.

use super::*;
use crate::format::control::write_end_marker;
use crate::types::ProducerId;

/// The options of a valid batch of a transactional producer.
const PRODUCER: BatchOptions = BatchOptions {
    base_offset: Offset(0),
    leader_epoch: LeaderEpoch(-1),
    codec: Codec::None,
    level: None,
    log_append_time: None,
    producer_id: ProducerId(7),
    producer_epoch: 1,
    base_sequence: 0,
    transactional: true,
    control: false,
    last_offset_delta: None,
    max_timestamp: None,
};

/// Builds a COMMIT marker at the offset `base`, with the coordinator epoch 3.
pub(super) fn commit_marker(base: i64) -> Vec<u8> {
    let options = BatchOptions {
        base_offset: Offset(base),
        ..PRODUCER
    };
    let mut builder = BatchBuilder::new();
    write_end_marker(&mut builder, true, 3, NOW, &options)
        .unwrap()
        .to_vec()
}

/// Builds a batch whose records have these offset deltas.
fn with_deltas(codec: Codec, deltas: &[i32]) -> Vec<u8> {
    let keys: Vec<_> = (0..deltas.len()).map(|i| format!("k{i}")).collect();
    let records: Vec<Rec<'_>> = keys
        .iter()
        .map(|k| (T0, Some(k.as_str()), Some("v")))
        .collect();
    let mut payload = plain(&records)[RECORDS_AT..].to_vec();
    // All records have the same size. Each starts with one byte each for length, attributes, timestamp delta and offset delta.
    let size = payload.len() / deltas.len();
    for (record, delta) in payload.chunks_mut(size).zip(deltas) {
        // A zigzag varint stores n as 2n.
        record[3] = u8::try_from(delta * 2).unwrap();
    }
    with_payload(&encode(codec, &records), &payload)
}

#[test]
fn rule_3_2_a_batch_with_the_codec_of_the_topic_is_stored_unchanged() {
    for (codec, compression) in [
        (Codec::None, Compression::Producer),
        (Codec::None, Compression::Uncompressed),
        (Codec::Gzip, Compression::Producer),
        (Codec::Gzip, Compression::Gzip),
        (Codec::Snappy, Compression::Snappy),
        (Codec::Lz4, Compression::Lz4),
        (Codec::Zstd, Compression::Zstd),
    ] {
        let options = BatchOptions { codec, ..PRODUCER };
        let sent = numbered(&options, 3);
        let stored = append(&sent, &topic(compression)).unwrap();
        assert_eq!(stored.bytes, sent, "{codec} {compression:?}");
    }
    // A different compression level does not cause a rebuild.
    let options = BatchOptions {
        codec: Codec::Gzip,
        level: Some(9),
        ..BatchOptions::default()
    };
    let sent = numbered(&options, 30);
    let config = LogConfig {
        compression_gzip_level: 1,
        ..topic(Compression::Gzip)
    };
    assert_eq!(append(&sent, &config).unwrap().bytes, sent);
}

#[test]
fn rule_3_2_a_marker_stays_uncompressed_on_every_topic() {
    let sent = commit_marker(0);
    assert_eq!(sent.len(), 78);
    for compression in [Compression::Producer, Compression::Gzip, Compression::Zstd] {
        let stored = append_as(Origin::Coordinator, &sent, &topic(compression), NOW).unwrap();
        assert_eq!(stored.bytes, sent);
    }
}

#[test]
fn rule_3_3_a_client_batch_has_as_many_records_as_offsets() {
    let sent = sample(3);
    for (at, value) in [
        (COUNT_AT, 0i32),
        (COUNT_AT, -1),
        (COUNT_AT, 2),
        (COUNT_AT, 4),
        (LAST_OFFSET_DELTA_AT, -1),
        (LAST_OFFSET_DELTA_AT, 1),
        (LAST_OFFSET_DELTA_AT, i32::MAX),
        (LAST_OFFSET_DELTA_AT, i32::MIN),
    ] {
        let bytes = patched(sent.clone(), at, value.to_be_bytes());
        assert_eq!(
            kind(append(&bytes, &config())),
            ErrorKind::InvalidRecord,
            "{at}: {value}"
        );
    }
    // The count and the last offset delta in the header agree with each other, but not with the records.
    for n in [1i32, 2, 4] {
        let bytes = patched(sent.clone(), COUNT_AT, n.to_be_bytes());
        let bytes = patched(bytes, LAST_OFFSET_DELTA_AT, (n - 1).to_be_bytes());
        assert_eq!(kind(append(&bytes, &config())), ErrorKind::InvalidRecord);
    }
}

#[test]
fn rule_3_3_e_a_control_batch_from_a_client_is_rejected() {
    let error = append(&commit_marker(0), &config()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidRecord);
    assert!(error.record_errors().is_empty());
}

#[test]
fn rule_3_3_f_a_client_batch_with_a_producer_id_needs_a_base_sequence() {
    let sent = numbered(&PRODUCER, 2);
    append(&sent, &config()).unwrap();
    for sequence in [-1i32, i32::MIN] {
        let bytes = patched(sent.clone(), BASE_SEQUENCE_AT, sequence.to_be_bytes());
        assert_eq!(kind(append(&bytes, &config())), ErrorKind::InvalidRecord);
        append_as(Origin::Coordinator, &bytes, &config(), NOW).unwrap();
    }
}

#[test]
fn rule_3_3_inconsistent_producer_fields_are_stored_as_sent() {
    let no_epoch = BatchOptions {
        producer_epoch: -1,
        ..PRODUCER
    };
    let no_producer = BatchOptions {
        producer_id: ProducerId(-1),
        base_sequence: -1,
        ..PRODUCER
    };
    let negative_id = BatchOptions {
        producer_id: ProducerId(-5),
        base_sequence: -1,
        ..PRODUCER
    };
    for options in [no_epoch, no_producer, negative_id] {
        let sent = numbered(&options, 2);
        assert_eq!(append(&sent, &config()).unwrap().bytes, sent);
    }
}

#[test]
fn rule_3_6_a_malformed_record_fails_the_append_without_per_record_errors() {
    // The first record has no key, which a compacted topic rejects. The second record is malformed.
    let records = [(T0, None, Some("v")), (T0, Some("k"), Some("v"))];
    for codec in Codec::ALL {
        let mut payload = plain(&records)[RECORDS_AT..].to_vec();
        *payload.last_mut().unwrap() = 9; // A header count of -5, as a zigzag varint.
        let bytes = with_payload(&encode(codec, &records), &payload);
        let error = append(&bytes, &compacted()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidRecord, "{codec}");
        assert!(error.record_errors().is_empty(), "{codec}: {error}");
    }
}

#[test]
fn rule_3_6_each_kind_of_malformed_record_is_rejected_with_every_codec() {
    // The fields of one valid record: length, attributes, timestamp delta, offset delta, key, value and header count.
    // Lengths and counts are zigzag varints: the byte 2n means n, and 1 means -1. So this record has 7 bytes, a key of 1 and a null value.
    let good = [14u8, 0, 0, 0, 2, b'k', 1, 0];
    let bad: [(&str, &[u8]); 9] = [
        ("negative length", &[1, 0, 0, 0, 2, b'k', 1, 0]),
        ("length beyond the batch", &[16, 0, 0, 0, 2, b'k', 1, 0]),
        ("length too small", &[12, 0, 0, 0, 2, b'k', 1, 0]),
        ("length too large", &[16, 0, 0, 0, 2, b'k', 1, 0, 0]),
        ("negative header count", &[14, 0, 0, 0, 2, b'k', 1, 1]),
        ("more headers than bytes", &[14, 0, 0, 0, 2, b'k', 1, 4]),
        ("null header key", &[18, 0, 0, 0, 2, b'k', 1, 2, 1, 1]),
        (
            "overlong length varint",
            &[0x8e, 0x80, 0x80, 0x80, 0x80, 0x80, 0, 0],
        ),
        ("no record", &[]),
    ];
    for codec in Codec::ALL {
        let head = encode(codec, &[(T0, Some("k"), None)]);
        append(&with_payload(&head, &good), &config()).unwrap();
        for (what, payload) in bad {
            let result = append(&with_payload(&head, payload), &config());
            assert_eq!(kind(result), ErrorKind::InvalidRecord, "{codec}: {what}");
        }
        // The batch has two records, but its header counts one.
        let two = [good, good].concat();
        let result = append(&with_payload(&head, &two), &config());
        assert_eq!(kind(result), ErrorKind::InvalidRecord, "{codec}: one more");
    }
}

#[test]
fn rule_3_7_a_client_batch_needs_consecutive_offset_deltas_from_zero() {
    for codec in Codec::ALL {
        append(&with_deltas(codec, &[0, 1, 2]), &config()).unwrap();
        for deltas in [[0, 0, 0], [0, 1, 5], [1, 2, 3], [0, 2, 1]] {
            let bytes = with_deltas(codec, &deltas);
            assert_eq!(
                kind(append(&bytes, &config())),
                ErrorKind::InvalidRecord,
                "{codec} {deltas:?}"
            );
        }
    }
    // A rebuild renumbers the records, whatever offsets they had.
    let odd = with_deltas(Codec::Gzip, &[0, 1, 5]);
    let stored = append(&odd, &topic(Compression::Uncompressed)).unwrap();
    let offsets: Vec<_> = records(&stored.bytes).iter().map(|r| r.0).collect();
    assert_eq!(offsets, [0, 1, 2]);
}

#[test]
fn rule_3_7_a_coordinator_needs_base_offset_0_only_in_place_with_compression() {
    let as_coordinator = |bytes: &[u8], config: &LogConfig| {
        append_as(Origin::Coordinator, bytes, config, NOW).map(|v| v.bytes)
    };
    let at = |base, codec| {
        let options = BatchOptions {
            base_offset: Offset(base),
            codec,
            ..BatchOptions::default()
        };
        numbered(&options, 2)
    };
    // An uncompressed batch that is kept may have any base offset and any deltas.
    assert_eq!(
        as_coordinator(&at(5, Codec::None), &config()).unwrap(),
        sample(2)
    );
    as_coordinator(&with_deltas(Codec::None, &[0, 0]), &config()).unwrap();
    // A compressed batch that is kept must start at offset 0, and so must a marker on a topic that compresses.
    as_coordinator(&at(0, Codec::Gzip), &config()).unwrap();
    let result = as_coordinator(&at(5, Codec::Gzip), &config());
    assert_eq!(kind(result), ErrorKind::InvalidRecord);
    let result = as_coordinator(&commit_marker(5), &topic(Compression::Gzip));
    assert_eq!(kind(result), ErrorKind::InvalidRecord);
    let stored = as_coordinator(&commit_marker(5), &config()).unwrap();
    assert_eq!(stored, commit_marker(0));
    // A batch that is rebuilt may have any base offset.
    let rebuilt = as_coordinator(&at(5, Codec::Gzip), &topic(Compression::Uncompressed));
    assert_eq!(rebuilt.unwrap(), sample(2));
}

#[test]
fn rule_3_7_a_coordinator_batch_covers_as_many_offsets_as_it_has_records() {
    for delta in [0i32, 5, -1] {
        let bytes = patched(sample(2), LAST_OFFSET_DELTA_AT, delta.to_be_bytes());
        let result = append_as(Origin::Coordinator, &bytes, &config(), NOW);
        assert_eq!(kind(result), ErrorKind::InvalidRecord);
    }
}

#[test]
fn rule_3_8_correcting_the_max_timestamp_clears_unknown_attribute_bits() {
    // 0x7fc0 sets attribute bit 6 (delete horizon) and the unknown bits 7 to 14. If the header needs no change, all are preserved.
    let odd = patched(sample(2), ATTRIBUTES_AT, [0x7f, 0xc0]);
    assert_eq!(append(&odd, &config()).unwrap().bytes, odd);
    // A wrong max timestamp is corrected (tests/spec/state.md, example E19). That clears the unknown bits, but not bit 6 (0x40).
    let options = BatchOptions {
        max_timestamp: Some(TimestampMs(T0 + 5)),
        ..BatchOptions::default()
    };
    let wrong = numbered(&options, 2);
    assert_eq!(append(&wrong, &config()).unwrap().bytes, sample(2));
    let wrong = patched(wrong, ATTRIBUTES_AT, [0x7f, 0xc0]);
    let stored = append(&wrong, &config()).unwrap();
    assert_eq!(stored.header.attributes.0, 0x40);
    assert_eq!(stored.header.max_timestamp, TimestampMs(T0 + 1));
    // If all timestamps are negative, the max timestamp is -1.
    let negative = patched(sample(1), BASE_TIMESTAMP_AT, (-9i64).to_be_bytes());
    let stored = append(&negative, &config()).unwrap();
    assert_eq!(stored.header.max_timestamp, TimestampMs::NONE);
    assert_eq!(records(&stored.bytes)[0].1, -9, "the record's timestamp");
}

#[test]
fn rule_3_8_the_callers_bytes_are_not_modified() {
    let sent = sample(2);
    let before = sent.clone();
    let stored = append_as(Origin::Client, &sent, &append_time(), TimestampMs(T0 + 9)).unwrap();
    assert_ne!(stored.bytes, sent);
    assert_eq!(sent, before);
}

#[test]
fn rule_3_12_a_coordinator_batch_without_records_is_rejected() {
    for count in [0i32, -1] {
        let header = sample(1)[..RECORDS_AT].to_vec();
        let mut bytes = patched(header, COUNT_AT, count.to_be_bytes());
        // The length field counts the 49 bytes of the header that follow it. The CRC does not cover that field.
        bytes[LENGTH_FIELD].copy_from_slice(&49i32.to_be_bytes());
        for compression in [Compression::Producer, Compression::Gzip] {
            let result = append_as(Origin::Coordinator, &bytes, &topic(compression), NOW);
            assert_eq!(kind(result), ErrorKind::InvalidRecord);
        }
    }
}
