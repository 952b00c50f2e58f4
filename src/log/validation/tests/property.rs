//! Property tests with arbitrary input: validation never panics, and an accepted append is one batch with the offsets 0 to n-1.

use super::*;
use proptest::prelude::*;

fn some_config() -> impl Strategy<Value = LogConfig> {
    let compression = prop::sample::select(vec![
        Compression::Producer,
        Compression::Uncompressed,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ]);
    (compression, any::<bool>(), any::<bool>(), 80..400u32).prop_map(
        |(compression, compact, append_time, max)| LogConfig {
            compression,
            cleanup_policy: CleanupPolicy {
                compact,
                delete: true,
            },
            timestamp_type: if append_time {
                TimestampType::LogAppendTime
            } else {
                TimestampType::CreateTime
            },
            max_message_bytes: max,
            max_decompressed_message_bytes: max,
            ..config()
        },
    )
}

fn origin() -> impl Strategy<Value = Origin> {
    prop::sample::select(vec![
        Origin::Client,
        Origin::Coordinator,
        Origin::Replication,
        Origin::RaftLeader,
    ])
}

/// Generates the bytes of an append: a batch of magic 2, messages of magic 0 or 1, a compressed wrapper of those, a transaction marker,
/// or random bytes.
fn sent() -> impl Strategy<Value = Vec<u8>> {
    let codec = prop::sample::select(Codec::ALL.to_vec());
    let old = prop::sample::select(vec![Codec::Gzip, Codec::Snappy, Codec::Lz4]);
    prop_oneof![
        (codec, 1..4usize).prop_map(|(codec, n)| {
            let options = BatchOptions {
                codec,
                ..BatchOptions::default()
            };
            numbered(&options, n)
        }),
        (0..2i8, 1..4u8).prop_map(|(magic, n)| super::legacy::messages(magic, n)),
        (0..2i8, old, 1..4u8).prop_map(|(magic, codec, n)| super::legacy::wrapper(magic, codec, n)),
        Just(super::kept::commit_marker(0)),
        proptest::collection::vec(any::<u8>(), 0..150),
    ]
}

/// Validates `bytes`, and checks the invariants of each step that accepts them. Any error is allowed.
fn check(bytes: &[u8], origin: Origin, config: &LogConfig) {
    let before = bytes.to_vec();
    let Ok(found) = analyze(
        bytes,
        origin,
        Some(LeaderEpoch(0)),
        config.max_message_bytes,
    ) else {
        return;
    };
    assert!(found.valid_bytes <= bytes.len());
    let mut at = 0;
    for (range, header) in &found.batches {
        assert_eq!((range.start, range.len()), (at, header.size_bytes as usize));
        at = range.end;
    }
    assert_eq!(at, found.valid_bytes);
    // The records of a follower or a Raft leader are not validated.
    if origin.has_assigned_offsets() {
        return;
    }
    let Ok(stored) = append_as(origin, bytes, config, NOW) else {
        return;
    };
    assert_eq!(bytes, before);
    let header = stored.header;
    assert_eq!(header.magic, 2);
    assert!(header.size_bytes <= config.max_message_bytes);
    assert_eq!(header.last_offset_delta() + 1, header.record_count);
    let is_append_time = config.timestamp_type == TimestampType::LogAppendTime;
    assert_eq!(header.attributes.is_log_append_time(), is_append_time);
    // Each record is (offset, timestamp, key, value).
    let records = records(&stored.bytes);
    assert_eq!(records.len(), usize::try_from(header.record_count).unwrap());
    if origin == Origin::Client {
        assert!((0..).zip(&records).all(|(i, record)| record.0 == i));
    }
    // The remaining checks do not hold if a batch of the type LogAppendTime is sent to a CreateTime topic. Its records are validated
    // with the max timestamp in its header. The topic then clears the type, so the stored records have their own timestamps again, which
    // may differ from that max timestamp (tests/spec/state.md 3.4, check 4).
    let declares_append_time = |header: &BatchHeader| header.attributes.is_log_append_time();
    if !is_append_time && found.batches.iter().any(|(_, h)| declares_append_time(h)) {
        return;
    }
    let largest = records.iter().map(|r| r.1).max().unwrap().max(-1);
    assert_eq!(header.max_timestamp.0, largest);
    // Appending a stored batch again stores the same bytes.
    if !is_append_time && origin == Origin::Client {
        let again = append_as(origin, &stored.bytes, config, NOW).unwrap();
        assert_eq!(again.bytes, stored.bytes);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1500, ..ProptestConfig::default() })]
    #[test]
    fn an_accepted_append_is_one_valid_batch(
        mut bytes in sent(), more in sent(), has_more in any::<bool>(),
        flips in proptest::collection::vec((0usize..400, any::<u8>()), 0..4),
        has_valid_crc in any::<bool>(), origin in origin(), config in some_config(),
    ) {
        for (at, value) in flips {
            if !bytes.is_empty() {
                let at = at % bytes.len();
                bytes[at] = value;
            }
        }
        // Byte 16 is the magic. Recomputing the CRC lets the changed bytes reach the checks of the records.
        if has_valid_crc && bytes.get(16) == Some(&2) {
            seal(&mut bytes);
        }
        if has_more {
            bytes.extend(more);
        }
        check(&bytes, origin, &config);
    }
}
