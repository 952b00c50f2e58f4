//! The files of a key index, in the subdirectory `klog-keys` of a partition.
//!
//! A file holds one *run*: the sorted entries for the records in a range of offsets. It consists of *sections*, each a sorted
//! string table and a [`filter`], and ends with a [`Footer`]. All of it is stored in checksummed [`pages`].
//!
//! Integers are big-endian, and sizes in parentheses are bytes. A file's name is `ID.keys`. ID is a random 64-bit number, as 16
//! hexadecimal digits. The content is stored in pages of up to 1,020 bytes, each followed by a checksum. For page N, from 0, that is
//! its CRC-32C XOR the low 32 bits of `(ID >> 32 ^ ID) + N`. The content is:
//!
//! | Part | Fields |
//! |---|---|
//! | Each section | A table of version 3 of tantivy-sstable, with up to 16,384 entries. Then its Bloom filter |
//! | Footer | The varlongs listed below. Bytes and lists follow their length |
//! | Trailer | The footer's length (4), the version (4), `klogkeys` |
//!
//! The footer has:
//!
//! 1. The first and the next offset, and 1 if the run has all records.
//! 2. The partition count with which all keys belong to this partition, or 0.
//! 3. The commit identity of the next offset.
//! 4. The segments, each a base offset and the bytes covered.
//! 5. The position and the first 21 bytes of the last batch.
//! 6. The sections, each an upper bound of its sort keys, its number of entries, and the lengths of its table and its filter.
//! 7. In version 2, the gaps, each its lowest sort key, its exclusive end, and an estimate of its entries.
//!
//! | In a section | Encoding |
//! |---|---|
//! | Sort key | The key with a 1 after each zero byte; two zero bytes; 2^63 - 1 minus the offset (8) |
//! | The values of a block | Their count (1). For each: the timestamp (8); the position of the key in the segment (4); the length from there to the record's end, or 0, with bit 31 set for a null value (4); the CRC-32C of those bytes (4) |
//! | Filter | A block of 64 bytes for each 48 keys. A key's hash is the 128-bit SipHash-1-3 of its sort key without the offset, with a zero secret. Its first half modulo the number of blocks chooses the block. The lowest six groups of 9 bits in the second half each choose a bit |
//!
//! A run with gaps has version 2, and any other version 1. A file of an unknown version, or one that does not match the log, is
//! deleted and rebuilt.

pub(crate) mod filter;
mod footer;
pub(crate) mod pages;

use std::ffi::OsStr;

use super::bytes::{i64_at, u32_at};
use crate::types::{Offset, TimestampMs};

pub(crate) use footer::{
    BATCH_HEAD_BYTES, Footer, Gap, Proof, Section, SegmentSize, TRAILER_BYTES,
};

/// The subdirectory of a partition.
pub(crate) const DIR: &str = "klog-keys";
const EXTENSION: &str = ".keys";
const OFFSET_BYTES: usize = 8;
const TOMBSTONE: u32 = 1 << 31;

/// Names a file, and is part of its checksums. It is random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunId(pub(crate) u64);

impl RunId {
    pub(crate) fn file_name(self) -> String {
        format!("{:016x}{EXTENSION}", self.0)
    }

    pub(crate) fn of_file(name: &OsStr) -> Option<Self> {
        let digits = name.to_str()?.strip_suffix(EXTENSION)?;
        let id = Self(u64::from_str_radix(digits, 16).ok()?);
        (*name == *id.file_name()).then_some(id)
    }
}

/// Appends `key` with each zero byte escaped. The result sorts before the entries of that key, and starts those of all keys with
/// that prefix.
pub(crate) fn put_prefix(out: &mut Vec<u8>, key: &[u8]) {
    for piece in key.split_inclusive(|byte| *byte == 0) {
        out.extend_from_slice(piece);
        if piece.ends_with(&[0]) {
            out.push(1);
        }
    }
}

/// Appends the *stem* of `key`, which starts exactly the entries of that key.
pub(crate) fn put_stem(out: &mut Vec<u8>, key: &[u8]) {
    put_prefix(out, key);
    out.extend([0, 0]);
}

/// Appends what follows the stem in a *sort key*. Sort keys ascend with the key, and for one key from the latest record to the
/// earliest. The first byte is below 0x80.
pub(crate) fn put_offset(out: &mut Vec<u8>, offset: Offset) {
    out.extend((i64::MAX - offset.0.max(0)).to_be_bytes());
}

pub(crate) fn stem_of(sort_key: &[u8]) -> &[u8] {
    sort_key
        .split_at(sort_key.len().saturating_sub(OFFSET_BYTES))
        .0
}

pub(crate) fn offset_of(sort_key: &[u8]) -> Offset {
    let inverted = i64_at(sort_key, stem_of(sort_key).len());
    Offset(i64::MAX.wrapping_sub(inverted.unwrap_or_default()))
}

/// Reverses [`put_stem`].
pub(crate) fn key_of(stem: &[u8]) -> Vec<u8> {
    let escaped = stem.strip_suffix(&[0, 0]).unwrap_or(stem);
    let mut pieces = escaped.split_inclusive(|byte| *byte == 0);
    let mut key = pieces.next().unwrap_or_default().to_vec();
    for piece in pieces {
        key.extend_from_slice(piece.get(1..).unwrap_or_default());
    }
    key
}

/// The value of an entry: what a lookup needs to know about a record, and how it reads that without its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Locator {
    pub(crate) timestamp: TimestampMs,
    pub(crate) is_tombstone: bool,
    pub(crate) stored: Stored,
}

/// The bytes of a record in its segment, from its key to its end. The length is 0 if they are compressed or in an old format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) position: u32,
    /// Below 2^31, as the size of every batch is.
    pub(crate) len: u32,
    pub(crate) checksum: u32,
}

impl Locator {
    pub(crate) const BYTES: usize = 20;

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let flags = if self.is_tombstone { TOMBSTONE } else { 0 };
        out.extend(self.timestamp.0.to_be_bytes());
        out.extend(self.stored.position.to_be_bytes());
        out.extend((self.stored.len | flags).to_be_bytes());
        out.extend(self.stored.checksum.to_be_bytes());
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let len = u32_at(bytes, 12)?;
        Some(Self {
            timestamp: TimestampMs(i64_at(bytes, 0)?),
            is_tombstone: len & TOMBSTONE != 0,
            stored: Stored {
                position: u32_at(bytes, 8)?,
                len: len & !TOMBSTONE,
                checksum: u32_at(bytes, 16)?,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use proptest::prelude::*;

    use super::*;

    fn sort_key(key: &[u8], offset: i64) -> Vec<u8> {
        let mut out = Vec::new();
        put_stem(&mut out, key);
        put_offset(&mut out, Offset(offset));
        out
    }

    fn keys() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop::sample::select(vec![0, 1, 2, 0xff]), 0..4)
    }

    proptest! {
        #[test]
        fn sort_keys_keep_order_and_prefixes(a in keys(), b in keys(), x in 0..3_i64, y in 0..=i64::MAX) {
            let first = sort_key(&a, x);
            let second = sort_key(&b, y);
            prop_assert_eq!(first.cmp(&second), (&a, Reverse(x)).cmp(&(&b, Reverse(y))));
            prop_assert_eq!(&key_of(stem_of(&second)), &b);
            prop_assert_eq!(offset_of(&second), Offset(y));
            let mut prefix = Vec::new();
            put_prefix(&mut prefix, &a);
            prop_assert_eq!(second.starts_with(&prefix), b.starts_with(&a));
            prop_assert_eq!(second >= prefix, b >= a);
        }
    }
}
