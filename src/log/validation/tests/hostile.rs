//! Tests appends of malformed and malicious batches: wrong counts and offsets, decompression bombs, broken streams and bad markers.
//!
//! Covers the append side of tests/spec/hard-cases.md HC30-HC32, HC33 (a, b), HC34 and HC35, and tests/spec/state.md 3.6.
//!
//! `sample(n)` is a valid batch of `n` records. `patched` overwrites bytes of a batch and recomputes its CRC; `seal` only recomputes it.

use super::kept::commit_marker;
use super::*;

/// The configuration of a topic that limits the decompressed size of one record.
fn limited(bytes: u32) -> LogConfig {
    LogConfig {
        max_decompressed_message_bytes: bytes,
        ..config()
    }
}

const RECORDS: [Rec<'_>; 2] = [(T0, Some("a"), Some("1")), (T0, Some("b"), Some("2"))];

#[test]
fn hc30_a_wrong_record_count_is_rejected() {
    // Sets the record count, and a last offset delta that agrees with it.
    let with_count = |bytes: Vec<u8>, count: i32| {
        let bytes = patched(bytes, COUNT_AT, count.to_be_bytes());
        patched(bytes, LAST_OFFSET_DELTA_AT, (count - 1).to_be_bytes())
    };
    // A header without records. Its length field counts the 49 bytes of the header that follow that field.
    let mut empty = sample(1)[..RECORDS_AT].to_vec();
    empty[LENGTH_FIELD].copy_from_slice(&49i32.to_be_bytes());
    for bytes in [
        patched(sample(1), COUNT_AT, (-1i32).to_be_bytes()),
        with_count(empty, 0),
        with_count(encode(Codec::Gzip, &RECORDS), 1),
        with_count(encode(Codec::Gzip, &RECORDS), 3),
        with_count(encode(Codec::Zstd, &RECORDS), i32::MAX),
        with_count(plain(&RECORDS), i32::MAX),
    ] {
        for compression in [Compression::Producer, Compression::Uncompressed] {
            let result = append(&bytes, &topic(compression));
            assert_eq!(kind(result), ErrorKind::InvalidRecord);
        }
    }
}

#[test]
fn hc31_a_record_that_decompresses_beyond_the_limit_is_rejected() {
    let zeros = "\0".repeat(1_000_000);
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let sent = encode(codec, &[(T0, Some("k"), Some(&zeros))]);
        let error = append(&sent, &limited(1000)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidRecord, "{codec}");
        assert!(error.record_errors().is_empty());
        append(&sent, &config()).unwrap();
    }
    // The limit never applies to a batch that was sent uncompressed.
    let sent = plain(&[(T0, Some("k"), Some(&zeros[..5000]))]);
    append(&sent, &limited(1000)).unwrap();
}

#[test]
fn rule_3_6_the_decompression_limit_applies_to_the_record_body_and_is_inclusive() {
    // The record body has 100 bytes: the attributes, two deltas, the key, the value and the header count.
    let sent = encode(Codec::Gzip, &[(T0, Some("k"), Some(&"v".repeat(92)))]);
    append(&sent, &limited(100)).unwrap();
    assert_eq!(kind(append(&sent, &limited(99))), ErrorKind::InvalidRecord);
}

#[test]
fn hc31_a_large_batch_is_validated_without_keeping_its_decompressed_records() {
    // 1,024 records of 64 KiB each, 64 MiB in total.
    let value = "\0".repeat(64 * 1024);
    let records = vec![(T0, Some("k"), Some(value.as_str())); 1024];
    let sent = encode(Codec::Zstd, &records);
    let stored = append(&sent, &config()).unwrap();
    assert_eq!(stored.bytes, sent);
    // The buffers that this thread reuses for validation have stayed small.
    let retained = super::super::scratch::with_scratch(&config(), |scratch| {
        scratch.decoder.capacity_bytes() + scratch.builder.capacity_bytes()
    });
    assert!(retained < 1024 * 1024, "{retained} bytes");
    // If the topic stores it uncompressed, the batch is too large. The rebuild stops at `max.message.bytes`.
    let result = append(&sent, &topic(Compression::Uncompressed));
    assert_eq!(kind(result), ErrorKind::MessageTooLarge);
}

#[test]
fn hc32_truncated_compressed_data_is_corrupt() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let sent = encode(codec, &RECORDS);
        // Truncate the compressed data near its start and near its end, and make the length field and the CRC match.
        for cut in [RECORDS_AT + 3, sent.len() - 5] {
            let mut bytes = sent[..cut].to_vec();
            let size = u32::try_from(cut - 12).unwrap();
            bytes[LENGTH_FIELD].copy_from_slice(&size.to_be_bytes());
            seal(&mut bytes);
            for compression in [Compression::Producer, Compression::Uncompressed] {
                let result = append(&bytes, &topic(compression));
                assert_eq!(
                    kind(result),
                    ErrorKind::CorruptMessage,
                    "{codec} truncated at {cut}"
                );
            }
        }
    }
}

#[test]
fn hc33_wrong_offset_deltas_are_rejected() {
    // Byte 3 of these records is the offset delta, a zigzag varint that stores n as 2n. In case (a) the first record has the delta 10.
    let mut bytes = plain(&RECORDS);
    bytes[RECORDS_AT + 3] = 20;
    seal(&mut bytes);
    let error = append(&bytes, &config()).unwrap_err();
    assert_eq!(
        (error.kind(), error.record_index()),
        (ErrorKind::InvalidRecord, Some(0))
    );
    // In case (b) both records, which have the same size, have the delta 0.
    let mut payload = plain(&RECORDS)[RECORDS_AT..].to_vec();
    let second = payload.len() / 2;
    payload[second + 3] = 0;
    let bytes = with_payload(&encode(Codec::Gzip, &RECORDS), &payload);
    let error = append(&bytes, &config()).unwrap_err();
    assert_eq!(
        (error.kind(), error.record_index()),
        (ErrorKind::InvalidRecord, Some(1))
    );
}

#[test]
fn hc34_unknown_attribute_bits_are_stored_as_sent() {
    // Sets the attribute bits 7 to 14, which Kafka does not define.
    let sent = patched(sample(1), ATTRIBUTES_AT, [0x7f, 0x80]);
    assert_eq!(append(&sent, &config()).unwrap().bytes, sent);
}

#[test]
fn hc35_a_malformed_transaction_marker_is_rejected() {
    // A marker's key is a version (2 bytes) and a type (2 bytes; 1 is COMMIT). Its value is a version and a coordinator epoch (4 bytes).
    const COMMIT: Option<&[u8]> = Some(&[0, 0, 0, 1]);
    const VALUE: Option<&[u8]> = Some(&[0, 0, 0, 0, 0, 3]);
    let as_coordinator = |key: Option<&[u8]>, value: Option<&[u8]>, has_producer: bool| {
        let mut builder = BatchBuilder::new();
        builder.push(NOW, key, value, [].into_iter()).unwrap();
        let id = if has_producer { 7 } else { -1 };
        let options = BatchOptions {
            producer_id: crate::types::ProducerId(id),
            producer_epoch: 0,
            control: true,
            transactional: has_producer,
            ..BatchOptions::default()
        };
        let bytes = builder.finish(&options).unwrap().to_vec();
        append_as(Origin::Coordinator, &bytes, &config(), NOW)
    };
    as_coordinator(COMMIT, VALUE, true).unwrap();
    // A later version of the value may have more bytes.
    as_coordinator(COMMIT, Some(&[0, 1, 0, 0, 0, 3, 9]), true).unwrap();
    for (key, value) in [
        // Invalid keys: two types other than ABORT and COMMIT, too short, null, and a negative version.
        (Some(&[0u8, 0, 0, 2][..]), VALUE),
        (Some(&[0, 0, 0, 9]), VALUE),
        (Some(&[0, 0]), VALUE),
        (None, VALUE),
        (Some(&[0xff, 0xff, 0, 1]), VALUE),
        // Invalid values: null, too short, and a negative version.
        (COMMIT, None),
        (COMMIT, Some(&[0])),
        (COMMIT, Some(&[0xff, 0xff, 0, 0, 0, 3])),
    ] {
        let result = as_coordinator(key, value, true);
        assert_eq!(kind(result), ErrorKind::InvalidRecord, "{key:?} {value:?}");
        // Without a producer id, the batch is never parsed as a marker, so it is accepted.
        as_coordinator(key, value, false).unwrap();
    }
    // A compacted topic accepts a marker, because its record has a key.
    append_as(Origin::Coordinator, &commit_marker(0), &compacted(), NOW).unwrap();
}
