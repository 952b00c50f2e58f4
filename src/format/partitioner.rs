//! The hash functions by which Kafka assigns keys and groups to partitions.

use crate::error::{Error, ErrorKind, Result};

/// Returns the partition that Kafka's Java producer chooses for `key` in a topic with that many `partitions`.
///
/// Fails with INVALID_PARTITIONS unless `partitions` is positive.
pub fn partition_for_key(key: &[u8], partitions: i32) -> Result<i32> {
    if partitions < 1 {
        let text = format!("invalid partition count {partitions}: it must be at least 1");
        return Err(Error::new(ErrorKind::InvalidPartitions, text));
    }
    Ok((murmur2(key).cast_signed() & i32::MAX) % partitions)
}

/// The partition of `__consumer_offsets` that stores a group. It follows Java's `String.hashCode`.
pub(crate) fn partition_for_group(group: &str, partitions: i32) -> i32 {
    let step = |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit));
    let hash = group.encode_utf16().fold(0, step);
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(key: &[u8]) -> u32 {
    let multiply = |value: u32| value.wrapping_mul(0x5bd1_e995);
    let (words, rest) = key.as_chunks();
    let mut hash = 0x9747_b28c ^ u32::try_from(key.len()).unwrap_or(0);
    for &word in words {
        let word = multiply(u32::from_le_bytes(word));
        hash = multiply(hash) ^ multiply(word ^ (word >> 24));
    }
    if !rest.is_empty() {
        hash = multiply(
            hash ^ rest
                .iter()
                .rfold(0, |word, &byte| word << 8 | u32::from(byte)),
        );
    }
    hash = multiply(hash ^ (hash >> 13));
    hash ^ (hash >> 15)
}
