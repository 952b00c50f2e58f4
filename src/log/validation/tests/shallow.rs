//! Tests the checks of batch headers: tests/spec/state.md 2, and the append side of tests/spec/hard-cases.md HC29, HC33 and HC34.
//!
//! `sample(n)` is a valid batch of `n` records, with 61 + 11n bytes. The header is the first 61 bytes, and has the magic at byte 16.
//! Flipping a bit after the header, as in `bytes[70] ^= 1`, makes the CRC wrong. `patched` overwrites bytes and recomputes the CRC.
//! The last argument of `analyze` is `max.message.bytes`.

use super::*;

/// Checks the batch headers in `bytes` as an append in leader epoch 5.
fn check(bytes: &[u8], origin: Origin) -> Result<crate::log::validation::shallow::Analysis> {
    analyze(
        bytes,
        origin,
        Some(LeaderEpoch(5)),
        config().max_message_bytes,
    )
}

/// Builds a batch of `n` records as a leader has stored it, with a base offset and a leader epoch.
fn stored(base: i64, epoch: i32, n: usize) -> Vec<u8> {
    let options = BatchOptions {
        base_offset: Offset(base),
        leader_epoch: LeaderEpoch(epoch),
        ..BatchOptions::default()
    };
    numbered(&options, n)
}

/// Builds a batch of 70 bytes with this length field. The correct value is 58, because the field excludes the first 12 bytes.
fn with_length(length: i32) -> Vec<u8> {
    let mut bytes = plain(&[(T0, Some("a"), Some("1"))]);
    assert_eq!(bytes.len(), 70);
    bytes[LENGTH_FIELD].copy_from_slice(&length.to_be_bytes());
    bytes
}

#[test]
fn rule_2_1_an_incomplete_batch_is_ignored_unless_its_length_or_magic_is_invalid() {
    // Fewer than 12 bytes end the input, whatever they contain. A length field below 14 is an error even without further bytes.
    for bytes in [&[0xff; 11][..], &[0; 10], &[]] {
        assert_eq!(check(bytes, Origin::Client).unwrap().valid_bytes, 0);
    }
    assert_eq!(
        kind(check(&[0; 12], Origin::Client)),
        ErrorKind::CorruptMessage
    );
    // With 12 to 16 bytes the magic is missing, so the input just ends.
    let good = sample(1);
    assert_eq!(check(&good[..16], Origin::Client).unwrap().valid_bytes, 0);
    // The magic is checked even if the batch is incomplete.
    let mut magic = sample(1);
    for (value, is_known) in [(0u8, true), (1, true), (2, true), (3, false), (0xff, false)] {
        magic[16] = value;
        assert_eq!(
            check(&magic[..17], Origin::Client).is_ok(),
            is_known,
            "magic {value}"
        );
    }
}

#[test]
fn rule_2_1_a_corrupt_batch_after_valid_ones_fails_the_whole_append() {
    let mut bytes = stored(0, 5, 1);
    let mut bad = stored(1, 5, 1);
    bad[70] ^= 1;
    bytes.extend_from_slice(&bad);
    for origin in [Origin::Replication, Origin::RaftLeader] {
        assert_eq!(
            kind(check(&bytes, origin)),
            ErrorKind::CorruptMessage,
            "{origin:?}"
        );
    }
}

#[test]
fn rule_2_2_an_incomplete_batch_at_the_end_is_dropped() {
    let good = sample(2);
    // 10 zeros are too few for a length field. 20 zeros have the invalid length 0. The third tail is the start of a valid batch.
    for (tail, is_valid) in [
        (&[0u8; 10][..], true),
        (&[0; 20], false),
        (&sample(1)[..40], true),
    ] {
        let bytes = [&good[..], tail].concat();
        match check(&bytes, Origin::Client) {
            Ok(found) => assert!(is_valid && found.valid_bytes == good.len()),
            Err(error) => assert!(!is_valid && error.kind() == ErrorKind::CorruptMessage),
        }
    }
}

#[test]
fn rule_2_3_1_a_raft_leader_has_its_own_epoch_in_every_batch() {
    check(&stored(0, 5, 1), Origin::RaftLeader).unwrap();
    for epoch in [4, 6, -1] {
        assert_eq!(
            kind(check(&stored(0, epoch, 1), Origin::RaftLeader)),
            ErrorKind::InvalidRecord
        );
    }
}

#[test]
fn rule_2_3_2_a_client_batch_needs_base_offset_zero() {
    let mut bytes = stored(5, 0, 1);
    assert_eq!(
        kind(check(&bytes, Origin::Client)),
        ErrorKind::InvalidRecord
    );
    check(&bytes, Origin::Coordinator).unwrap();
    // The base offset is checked before the size and the checksum.
    bytes[70] ^= 1;
    let error = analyze(&bytes, Origin::Client, Some(LeaderEpoch(5)), 20);
    assert_eq!(kind(error), ErrorKind::InvalidRecord);
}

#[test]
fn rule_2_3_3_followers_skip_from_the_first_batch_of_a_later_epoch_on() {
    let mut bytes = stored(8, 5, 1);
    let first = bytes.len();
    bytes.extend(stored(9, 6, 1));
    bytes.extend(stored(10, 5, 1));
    let found = check(&bytes, Origin::Replication).unwrap();
    assert_eq!((found.batches.len(), found.valid_bytes), (1, first));
    assert_eq!(
        (found.batches[0].1.base_offset, found.last_offset),
        (Offset(8), Offset(8))
    );
    // In a skipped batch the length is checked, but the checksum is not.
    *bytes.last_mut().unwrap() ^= 1;
    check(&bytes, Origin::Replication).unwrap();
    let third = first + 72;
    bytes[third + 8..third + 12].copy_from_slice(&3i32.to_be_bytes());
    assert_eq!(
        kind(check(&bytes, Origin::Replication)),
        ErrorKind::CorruptMessage
    );
    // If the first batch is skipped, nothing remains, which is not an error.
    assert_eq!(
        check(&stored(9, 9, 1), Origin::Replication)
            .unwrap()
            .valid_bytes,
        0
    );
    // A batch without a leader epoch is not skipped.
    let found = check(&stored(9, -1, 1), Origin::Replication).unwrap();
    assert_eq!(found.batches[0].1.leader_epoch, LeaderEpoch::NONE);
}

#[test]
fn rule_2_3_5_last_offsets_must_increase_for_followers_and_raft_leaders() {
    // Builds one batch for each (base offset, record count).
    let of = |bases: &[(i64, usize)]| -> Vec<u8> {
        bases
            .iter()
            .flat_map(|&(base, n)| stored(base, 5, n))
            .collect()
    };
    for origin in [Origin::Replication, Origin::RaftLeader] {
        // Only last offsets are compared, and gaps are allowed.
        check(&of(&[(0, 5), (3, 4)]), origin).unwrap();
        check(&of(&[(0, 1), (9, 1)]), origin).unwrap();
        for bad in [of(&[(15, 2), (14, 1)]), of(&[(3, 2), (3, 2)])] {
            assert_eq!(kind(check(&bad, origin)), ErrorKind::OffsetsOutOfOrder);
        }
    }
    check(&of(&[(3, 2), (3, 2)]), Origin::Coordinator).unwrap();
}

#[test]
fn rule_2_3_7_max_message_bytes_is_inclusive_and_does_not_apply_to_followers() {
    let batch = sample(3);
    assert_eq!(batch.len(), 94);
    for origin in [Origin::Client, Origin::Coordinator, Origin::RaftLeader] {
        let batch = stored(0, 5, 3);
        let of = |max| analyze(&batch, origin, Some(LeaderEpoch(5)), max);
        assert_eq!(kind(of(93)), ErrorKind::MessageTooLarge, "{origin:?}");
        of(94).unwrap();
    }
    analyze(&batch, Origin::Replication, Some(LeaderEpoch(5)), 93).unwrap();
    // The size is checked before the checksum.
    let mut broken = batch;
    broken[80] ^= 1;
    let of = |max| kind(analyze(&broken, Origin::Client, Some(LeaderEpoch(5)), max));
    assert_eq!(of(93), ErrorKind::MessageTooLarge);
    assert_eq!(of(94), ErrorKind::CorruptMessage);
}

#[test]
fn rule_2_3_8_a_short_header_is_corrupt_but_base_offset_and_size_are_checked_first() {
    // A batch of 50 bytes with a matching length field.
    let mut short = sample(1)[..50].to_vec();
    short[LENGTH_FIELD].copy_from_slice(&38i32.to_be_bytes());
    let of = |bytes: &[u8], origin, max| kind(analyze(bytes, origin, Some(LeaderEpoch(-1)), max));
    assert_eq!(of(&short, Origin::Client, 100), ErrorKind::CorruptMessage);
    assert_eq!(of(&short, Origin::Client, 49), ErrorKind::MessageTooLarge);
    assert_eq!(
        of(&short, Origin::Replication, 49),
        ErrorKind::CorruptMessage
    );
    // Set the base offset to 1.
    short[7] = 1;
    assert_eq!(of(&short, Origin::Client, 49), ErrorKind::InvalidRecord);
}

#[test]
fn rule_2_3_10_the_codec_is_checked_after_the_crc_and_the_last_one_is_the_source_codec() {
    // No codec has the id 5.
    let mut unknown = patched(sample(1), ATTRIBUTES_AT, [0, 5]);
    for origin in [Origin::Client, Origin::Replication] {
        assert_eq!(
            kind(check(&unknown, origin)),
            ErrorKind::UnsupportedCompressionType
        );
    }
    unknown[70] ^= 1;
    assert_eq!(
        kind(check(&unknown, Origin::Client)),
        ErrorKind::CorruptMessage
    );
    let mut two = encode(Codec::Gzip, &[(T0, None, None)]);
    two.extend(encode(Codec::Zstd, &[(T0, None, None)]));
    two.extend(sample(1));
    assert_eq!(
        check(&two, Origin::Client).unwrap().source_codec,
        Codec::Zstd
    );
}

#[test]
fn rule_2_5_the_analysis_has_the_byte_range_and_header_of_each_batch() {
    let mut bytes = stored(3, 4, 2);
    bytes.extend(stored(7, 5, 3));
    let valid = bytes.len();
    bytes.extend([0; 5]);
    let found = check(&bytes, Origin::Replication).unwrap();
    assert_eq!(found.valid_bytes, valid);
    let [first, last] = [0, 1].map(|index| found.batches[index].1);
    assert_eq!(first.base_offset, Offset(3));
    assert_eq!(first.last_offset, Offset(4));
    assert_eq!(found.last_offset, Offset(9));
    assert_eq!(last.leader_epoch, LeaderEpoch(5));
    assert_eq!(last.max_timestamp, TimestampMs(T0 + 2));
    assert_eq!(found.source_codec, Codec::None);
    let ranges: Vec<_> = found
        .batches
        .iter()
        .map(|(range, _)| range.clone())
        .collect();
    assert_eq!(ranges, [0..83, 83..177]);
    // Each uncompressed message of magic 1 counts as a batch. The offset in its header is its last offset.
    let old = super::legacy::messages(1, 2);
    let found = check(&old, Origin::Replication).unwrap();
    assert!(!found.batches[0].1.is_v2());
    assert_eq!(found.batches[0].1.last_offset, Offset(0));
    assert_eq!(found.last_offset, Offset(1));
}

#[test]
fn hc29_a_wrong_length_field_makes_a_batch_corrupt_or_incomplete() {
    // Lengths that are too small for any message, for a header of magic 2, or for the record, and lengths that overflow when 12 is added.
    for length in [-1, 0, 13, 14, 48, 49, i32::MAX - 11, i32::MAX] {
        assert_eq!(
            kind(check(&with_length(length), Origin::Client)),
            ErrorKind::CorruptMessage,
            "length {length}"
        );
    }
    // The largest length that does not overflow only makes the batch incomplete.
    let found = check(&with_length(i32::MAX - 12), Origin::Client).unwrap();
    assert_eq!(found.valid_bytes, 0);
    // If an incomplete batch follows a valid one, only the valid one is accepted.
    let good = with_length(58);
    let bytes = [&good[..], &good[..30]].concat();
    let found = check(&bytes, Origin::Client).unwrap();
    assert_eq!((found.valid_bytes, found.batches.len()), (70, 1));
}

#[test]
fn hc33_c_a_follower_batch_with_its_last_offset_below_its_base_offset_is_corrupt() {
    let mut bytes = stored(0, 0, 1);
    let back = stored(5, 0, 1);
    bytes.extend(patched(back, LAST_OFFSET_DELTA_AT, (-3i32).to_be_bytes()));
    for origin in [Origin::Replication, Origin::RaftLeader] {
        let found = analyze(&bytes, origin, Some(LeaderEpoch(0)), u32::MAX);
        assert_eq!(kind(found), ErrorKind::CorruptMessage, "{origin:?}");
    }
    // A last offset that overflows is below the base offset too.
    let far = patched(stored(i64::MAX, 0, 1), LAST_OFFSET_DELTA_AT, [0, 0, 0, 1]);
    assert_eq!(
        kind(check(&far, Origin::Replication)),
        ErrorKind::CorruptMessage
    );
}

#[test]
fn hc33_d_a_follower_batch_may_cover_two_to_the_31_offsets() {
    let mut bytes = patched(
        stored(0, 0, 1),
        LAST_OFFSET_DELTA_AT,
        i32::MAX.to_be_bytes(),
    );
    bytes.extend(stored(1 << 31, 0, 1));
    let found = check(&bytes, Origin::Replication).unwrap();
    assert_eq!(found.last_offset, Offset(1 << 31));
}

#[test]
fn hc34_an_unknown_magic_is_corrupt_and_an_unknown_codec_has_its_own_error() {
    let magic_3 = patched(sample(1), 16, [3]);
    assert_eq!(
        kind(check(&magic_3, Origin::Client)),
        ErrorKind::CorruptMessage
    );
    for codec in [5, 6, 7] {
        let bytes = patched(sample(1), ATTRIBUTES_AT, [0, codec]);
        assert_eq!(
            kind(check(&bytes, Origin::Client)),
            ErrorKind::UnsupportedCompressionType
        );
    }
}
