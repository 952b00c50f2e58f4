//! Tests appends of messages with magic 0 and 1, which are converted to magic 2.
//!
//! Covers tests/spec/state.md 3.4 (checks 1 and 2), 3.10 and E17, and the append side of tests/spec/hard-cases.md HC36.
//!
//! A *wrapper* is a message whose value is a compressed set of *inner* messages. `sample(n)` is a batch of magic 2 with `n` records.
//! `listed` returns the per-record errors of an append as (record index, error code): 87 is INVALID_RECORD, 32 INVALID_TIMESTAMP.
//!
//! The byte positions in a message of magic 1 are: offset 0, length 8, CRC 12, magic 16, attributes 17, timestamp 18, key length 26
//! and key 30. Each message of `messages(1, n)` has 38 bytes. The third argument of `write_message` and `wrapper_of` is the attributes.

use super::*;
use crate::format::legacy::{OldMessage, write_message, write_wrapper};

fn old<'a>(offset: i64, timestamp: i64, key: Option<&'a [u8]>, value: &'a [u8]) -> OldMessage<'a> {
    OldMessage {
        offset: Offset(offset),
        timestamp: TimestampMs(timestamp),
        key,
        value: Some(value),
    }
}

/// Builds `n` uncompressed messages with the offsets 0 to n-1.
pub(super) fn messages(magic: i8, n: u8) -> Vec<u8> {
    let mut bytes = Vec::new();
    for i in 0..n {
        let (key, value) = ([b'k', b'0' + i], [b'v', b'0' + i]);
        let message = old(i64::from(i), T0 + i64::from(i), Some(&key), &value);
        write_message(&mut bytes, magic, 0, &message);
    }
    bytes
}

/// Builds a wrapper at `offset`, with the timestamp T0, around the encoded messages `inner`.
pub(super) fn wrapper_of(
    magic: i8,
    codec: Codec,
    attributes: u8,
    offset: i64,
    inner: &[u8],
) -> Vec<u8> {
    let mut bytes = Vec::new();
    let wrapper = old(offset, T0, None, &[]);
    write_wrapper(
        &mut bytes,
        magic,
        attributes,
        codec,
        &wrapper,
        inner,
        &mut Compressor::new(),
    )
    .unwrap();
    bytes
}

/// Builds a compressed wrapper message that contains `n` messages.
pub(super) fn wrapper(magic: i8, codec: Codec, n: u8) -> Vec<u8> {
    wrapper_of(magic, codec, 0, i64::from(n) - 1, &messages(magic, n))
}

/// Returns the records that `messages(_, n)` should become, as (offset, timestamp, key, value).
fn rows(n: i64, timestamp: impl Fn(i64) -> i64) -> Vec<(i64, i64, String, String)> {
    (0..n)
        .map(|i| (i, timestamp(i), format!("k{i}"), format!("v{i}")))
        .collect()
}

#[test]
fn e17_old_messages_become_one_batch_of_83_bytes() {
    let zero = messages(0, 2);
    assert_eq!(zero.len(), 60);
    let stored = append(&zero, &config()).unwrap();
    assert_eq!((stored.bytes.len(), stored.header.magic), (83, 2));
    assert_eq!(records(&stored.bytes), rows(2, |_| -1));
    assert_eq!(stored.header.max_timestamp, TimestampMs::NONE);
    assert_eq!(stored.log_append_time, TimestampMs::NONE);

    let one = messages(1, 2);
    assert_eq!(one.len(), 76);
    let stored = append(&one, &config()).unwrap();
    assert_eq!(records(&stored.bytes), rows(2, |i| T0 + i));
    assert_eq!(stored.bytes, sample(2), "equals the magic 2 batch");
}

#[test]
fn e17_a_wrapper_becomes_a_batch_of_its_codec() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4] {
        for magic in [0, 1] {
            let stored = append(&wrapper(magic, codec, 3), &config()).unwrap();
            assert_eq!((codec_of(&stored), stored.header.magic), (codec, 2));
            let expected = rows(3, |i| if magic == 0 { -1 } else { T0 + i });
            assert_eq!(records(&stored.bytes), expected);
        }
    }
    let plain = append(
        &wrapper(1, Codec::Gzip, 3),
        &topic(Compression::Uncompressed),
    );
    assert_eq!(plain.unwrap().bytes, sample(3));
    let gzip = append(&messages(1, 3), &topic(Compression::Gzip)).unwrap();
    assert_eq!(codec_of(&gzip), Codec::Gzip);
    assert_eq!(records(&gzip.bytes), rows(3, |i| T0 + i));
}

#[test]
fn e17_several_batches_are_rejected_unless_all_are_uncompressed_and_of_one_old_magic() {
    let one = wrapper(1, Codec::Gzip, 2);
    for bytes in [
        [&one[..], &one].concat(),
        [&messages(1, 1)[..], &one].concat(),
        [&messages(1, 1)[..], &sample(1)].concat(),
        [&messages(0, 1)[..], &messages(1, 1)].concat(),
        [&sample(1)[..], &messages(1, 1)].concat(),
        [&sample(1)[..], &sample(1)].concat(),
    ] {
        for compression in [Compression::Producer, Compression::Gzip] {
            let config = topic(compression);
            assert_eq!(kind(append(&bytes, &config)), ErrorKind::InvalidRecord);
        }
    }
}

#[test]
fn rule_3_3_several_batches_from_a_coordinator_are_rejected() {
    let bytes = [sample(1), sample(1)].concat();
    let result = append_as(Origin::Coordinator, &bytes, &config(), NOW);
    assert_eq!(kind(result), ErrorKind::InvalidRecord);
}

#[test]
fn rule_3_4_2_the_checksum_of_an_inner_message_is_verified() {
    let mut inner = messages(1, 3);
    *inner.last_mut().unwrap() ^= 1;
    let bytes = wrapper_of(1, Codec::Gzip, 0, 2, &inner);
    assert_eq!(kind(append(&bytes, &config())), ErrorKind::CorruptMessage);
    // The checksum error is returned at once, instead of the missing key of an earlier message.
    let mut no_key = Vec::new();
    write_message(&mut no_key, 1, 0, &old(0, T0, None, b"v"));
    // Append the second and third message. The third has the wrong checksum.
    no_key.extend(&inner[38..]);
    let bytes = wrapper_of(1, Codec::Gzip, 0, 2, &no_key);
    assert_eq!(
        kind(append(&bytes, &compacted())),
        ErrorKind::CorruptMessage
    );
}

#[test]
fn rule_3_4_1_an_inner_message_of_another_magic_is_a_record_error() {
    // By default, a timestamp may be at most one hour in the future.
    let late = T0 + 3_600_001;
    let mixed = |timestamp| {
        let mut inner = messages(0, 1);
        write_message(&mut inner, 1, 0, &old(1, timestamp, Some(b"k"), b"v"));
        wrapper_of(1, Codec::Gzip, 0, 1, &inner)
    };
    let error = append(&mixed(T0), &config()).unwrap_err();
    assert_eq!(
        (error.kind(), listed(&error)),
        (ErrorKind::InvalidRecord, vec![(0, 87)])
    );
    let error = append(&mixed(late), &config()).unwrap_err();
    assert_eq!(
        (error.kind(), listed(&error)),
        (ErrorKind::InvalidTimestamp, vec![(0, 87), (1, 32)])
    );
    // The checksum and the key of a message with the wrong magic are not checked.
    let mut inner = messages(0, 1);
    inner[12] ^= 1;
    let error = append(&wrapper_of(1, Codec::Gzip, 0, 0, &inner), &compacted()).unwrap_err();
    assert_eq!(listed(&error), [(0, 87)]);
}

#[test]
fn rule_3_10_the_structure_of_a_wrapper_is_checked_before_its_messages() {
    let error_of = |inner: &[u8], offset| {
        let bytes = wrapper_of(1, Codec::Gzip, 0, offset, inner);
        kind(append(&bytes, &config()))
    };
    assert_eq!(error_of(&[], 0), ErrorKind::InvalidRecord, "no message");
    assert_eq!(
        error_of(&messages(1, 3), 1),
        ErrorKind::InvalidRecord,
        "the wrapper's offset is below the last inner offset"
    );
    // The length field of a message must be at least 14.
    let mut short = messages(1, 1);
    short[LENGTH_FIELD].copy_from_slice(&13i32.to_be_bytes());
    assert_eq!(error_of(&short, 0), ErrorKind::CorruptMessage, "size 13");
    // The error is the same if an earlier message has a wrong checksum too.
    let mut late = messages(1, 2);
    late[30] ^= 1;
    late.extend(&short);
    assert_eq!(error_of(&late, 2), ErrorKind::CorruptMessage);
    // A wrapper offset of 0 is accepted, because some producers send it.
    let zero = wrapper_of(1, Codec::Gzip, 0, 0, &messages(1, 3));
    assert_eq!(
        records(&append(&zero, &config()).unwrap().bytes),
        rows(3, |i| T0 + i)
    );
}

#[test]
fn rule_3_10_a_wrapper_with_zstd_or_a_null_value_is_rejected() {
    let zstd = wrapper(1, Codec::Zstd, 1);
    assert_eq!(kind(append(&zstd, &config())), ErrorKind::InvalidRecord);
    let mut null = Vec::new();
    let message = OldMessage {
        value: None,
        ..old(0, T0, None, b"")
    };
    write_message(&mut null, 1, Codec::Gzip.id(), &message);
    assert_eq!(kind(append(&null, &config())), ErrorKind::InvalidRecord);
}

#[test]
fn d17_a_key_that_extends_beyond_its_message_is_invalid() {
    let mut bytes = messages(1, 1);
    // Set the key length to 100, and recompute the CRC.
    bytes[26..30].copy_from_slice(&100i32.to_be_bytes());
    let crc = crate::format::crc::crc32(&bytes[16..]);
    bytes[12..16].copy_from_slice(&crc.to_be_bytes());
    assert_eq!(kind(append(&bytes, &config())), ErrorKind::InvalidRecord);
}

#[test]
fn rule_3_4_4_old_messages_have_a_timestamp_type_too() {
    // The attribute bit of the timestamp type LogAppendTime.
    const APPEND_TIME: u8 = 8;
    let mut flagged = Vec::new();
    write_message(&mut flagged, 1, APPEND_TIME, &old(0, T0, None, b"v"));
    // A CreateTime topic accepts the message if its timestamp is in range. A LogAppendTime topic rejects it.
    let stored = append(&flagged, &config()).unwrap();
    assert!(!stored.header.attributes.is_log_append_time());
    assert_eq!(
        kind(append(&flagged, &append_time())),
        ErrorKind::InvalidTimestamp
    );
    // Inside a wrapper of the type LogAppendTime, every message has the wrapper's timestamp.
    let inner = messages(1, 2);
    let bytes = wrapper_of(1, Codec::Gzip, APPEND_TIME, 1, &inner);
    let stored = append(&bytes, &config()).unwrap();
    assert_eq!(records(&stored.bytes), rows(2, |_| T0));
    let error = append(&bytes, &append_time()).unwrap_err();
    assert_eq!(listed(&error), [(0, 32), (1, 32)]);
    // Magic 0 has no timestamps and no timestamp type, so the records get the log's append time.
    let now = TimestampMs(T0 + 7);
    let stored = append_as(Origin::Client, &messages(0, 2), &append_time(), now).unwrap();
    assert_eq!(records(&stored.bytes), rows(2, |_| T0 + 7));
    assert_eq!(
        (stored.header.max_timestamp, stored.log_append_time),
        (now, now)
    );
}

#[test]
fn e18_the_index_of_a_bad_record_restarts_with_each_message() {
    let mut bytes = messages(1, 1);
    write_message(&mut bytes, 1, 0, &old(1, T0, None, b"v"));
    let error = append(&bytes, &compacted()).unwrap_err();
    assert_eq!(
        (error.kind(), listed(&error)),
        (ErrorKind::InvalidRecord, vec![(0, 87)])
    );
    // The messages after the first invalid one are not checked.
    write_message(&mut bytes, 1, 0, &old(2, T0 + 9_000_000, None, b"v"));
    let error = append(&bytes, &compacted()).unwrap_err();
    assert_eq!(listed(&error), [(0, 87)]);
}

#[test]
fn rule_3_10_an_uncompressed_conversion_reports_malformed_records_first() {
    let mut late = Vec::new();
    write_message(&mut late, 1, 0, &old(0, T0 + 9_000_000, Some(b"k"), b"v"));
    // The first message is too far in the future. That is the error, unless a later batch is malformed.
    let good = [&late[..], &sample(1)].concat();
    assert_eq!(kind(append(&good, &config())), ErrorKind::InvalidTimestamp);
    let broken = patched(sample(1), COUNT_AT, 2i32.to_be_bytes());
    let bad = [&late[..], &broken].concat();
    assert_eq!(kind(append(&bad, &config())), ErrorKind::InvalidRecord);
    // A rebuild that compresses does not read ahead, so it reports the timestamp first.
    assert_eq!(
        kind(append(&bad, &topic(Compression::Gzip))),
        ErrorKind::InvalidTimestamp
    );
}

#[test]
fn hc36_inner_offsets_with_gaps_are_renumbered_and_a_nested_wrapper_is_rejected() {
    for magic in [0, 1] {
        let mut inner = Vec::new();
        for offset in [0, 2, 5] {
            write_message(&mut inner, magic, 0, &old(offset, T0, Some(b"k"), b"v"));
        }
        let stored = append(&wrapper_of(magic, Codec::Gzip, 0, 9, &inner), &config()).unwrap();
        let offsets: Vec<_> = records(&stored.bytes).iter().map(|r| r.0).collect();
        assert_eq!(offsets, [0, 1, 2]);
        let nested = wrapper(magic, Codec::Gzip, 2);
        let bytes = wrapper_of(magic, Codec::Gzip, 0, 1, &nested);
        assert_eq!(kind(append(&bytes, &config())), ErrorKind::InvalidRecord);
    }
}
