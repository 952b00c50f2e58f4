//! `klog.journal` in a log directory: the redo journal of atomic writes.
//!
//! The file is overwritten in place. Each entry starts with the file's random salt, so entries are found wherever they are, and
//! no record can imitate one. The header names the first sequence number that still counts.
//!
//! Integers are big-endian, and checksums are CRC-32C.
//!
//! | Piece | Position | Fields, with their bytes |
//! |---|---|---|
//! | Header | 0 | `klogjrnl`; version 1 (4); a random salt (8); the first sequence number to replay (8); checksum of these (4) |
//! | Entry | Any multiple of 8 from 512 on | The salt (8); checksum of the rest (4); length of the entry (4); sequence number (8); one part per log |
//! | Part | | Base offset of the segment (8); position in it (8); first offset (8); next offset (8); then, each after its length (4): the name of the partition directory, the identity of the records, the batches |
//!
//! A part's offsets are those of the write, but its batches may start with earlier ones that were not synced. The position is that of
//! its first batch.
//!
//! A replay writes the parts of consecutive entries, from the header's sequence number on, to their positions.

use std::collections::BTreeMap;
use std::ops::Range;

use super::batch::BatchHeader;
use super::bytes::put;
use super::crc::{crc32c, crc32c_append};
use super::names::{DirKind, classify_dir};
use crate::error::{Error, ErrorKind, Result};
use crate::types::{Offset, TopicPartition};

/// The name of the file.
pub(crate) const FILE: &str = "klog.journal";
/// The name under which a journal is kept if it could not be replayed in full.
pub(crate) const REJECTED_FILE: &str = "klog.journal.rejected";
/// An empty file that the writer of the journal has locked. Without that lock, the journal awaits its replay.
pub(crate) const LOCK_FILE: &str = "klog.journal.lock";
/// An empty file that outlasts the journal. It tells a backup that the logs of this directory must be updated together.
pub(crate) const USED_FILE: &str = "klog.journal.used";
/// The position of the first entry. The header has a sector to itself.
pub(crate) const ENTRIES_AT: u64 = 512;
pub(crate) const ENTRY_BYTES_MAX: u64 = 64 << 20;
pub(crate) const FILE_BYTES_MAX: u64 = ENTRIES_AT + ENTRY_BYTES_MAX;
pub(crate) const ALIGNMENT: usize = 8;

const MAGIC: [u8; 8] = *b"klogjrnl";
const VERSION: u32 = 1;
/// The salt, the checksum, the length and the sequence number.
const ENTRY_HEAD_BYTES: usize = 24;
/// Each invalid entry may cost a checksum of the whole file.
const INVALID_MAX: usize = 64;

/// Batches, and their place in a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part<'a> {
    /// The name of the partition directory.
    pub(crate) dir: &'a str,
    /// The `CommitIdentity` of the records up to the last batch.
    pub(crate) identity: &'a str,
    pub(crate) segment: Offset,
    pub(crate) position: u64,
    /// Those of the write. The `bytes` may start with earlier batches, which were not synced yet.
    pub(crate) offsets: Range<Offset>,
    pub(crate) bytes: &'a [u8],
}

/// What a journal holds.
#[derive(Debug, Default)]
pub(crate) struct Content<'a> {
    pub(crate) salt: u64,
    /// The entries below this sequence number are durable in the logs.
    pub(crate) first: u64,
    /// All intact entries, including obsolete ones.
    pub(crate) entries: BTreeMap<u64, Vec<Part<'a>>>,
    /// Whether an entry that is not obsolete is invalid.
    pub(crate) has_invalid: bool,
}

pub(crate) fn write_header(salt: u64, first: u64) -> Vec<u8> {
    let mut out = [
        &MAGIC[..],
        &VERSION.to_be_bytes(),
        &salt.to_be_bytes(),
        &first.to_be_bytes(),
    ]
    .concat();
    out.extend(crc32c(&out).to_be_bytes());
    out
}

/// Starts an entry in `out`. Its parts follow, and then [`seal`].
pub(crate) fn begin_entry(out: &mut Vec<u8>) {
    out.clear();
    out.resize(ENTRY_HEAD_BYTES, 0);
}

pub(crate) fn seal(entry: &mut [u8], salt: u64, sequence: u64) {
    let len = u32::try_from(entry.len()).unwrap_or(u32::MAX);
    put(entry, 0, salt.to_be_bytes());
    put(entry, 12, len.to_be_bytes());
    put(entry, 16, sequence.to_be_bytes());
    let checksum = crc32c(entry.get(12..).unwrap_or_default());
    put(entry, 8, checksum.to_be_bytes());
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = u32::from_be_bytes(take(rest)?);
    rest.split_off(..len as usize)
}

impl<'a> Part<'a> {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        for number in [
            self.segment.0,
            self.position.cast_signed(),
            self.offsets.start.0,
            self.offsets.end.0,
        ] {
            out.extend(number.to_be_bytes());
        }
        for field in [self.dir.as_bytes(), self.identity.as_bytes(), self.bytes] {
            out.extend(u32::try_from(field.len()).unwrap_or(u32::MAX).to_be_bytes());
            out.extend_from_slice(field);
        }
    }

    fn parse(rest: &mut &'a [u8]) -> Option<Self> {
        let mut number = || take(rest).map(i64::from_be_bytes).filter(|n| *n >= 0);
        let part = Self {
            segment: Offset(number()?),
            position: u32::try_from(number()?).ok()?.into(),
            offsets: Offset(number()?)..Offset(number()?),
            dir: str::from_utf8(take_bytes(rest)?).ok()?,
            identity: str::from_utf8(take_bytes(rest)?).ok()?,
            bytes: take_bytes(rest)?,
        };
        let is_valid = !part.dir.contains(['/', '\0']) && part.partition().is_some();
        (is_valid && !part.offsets.is_empty()).then_some(part)
    }

    pub(crate) fn partition(&self) -> Option<TopicPartition> {
        match classify_dir(self.dir.as_ref()) {
            DirKind::Log(partition) => Some(partition),
            _ => None,
        }
    }

    /// The position of the first batch of the write itself.
    pub(crate) fn own_position(&self) -> u64 {
        let mut rest = self.bytes;
        while let Some(header) = BatchHeader::parse(rest)
            && header.last_offset < self.offsets.start
            && let Some(after) = rest.get((header.size_bytes as usize).max(1)..)
        {
            rest = after;
        }
        self.end() - rest.len() as u64
    }

    /// The position after its bytes.
    pub(crate) fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}

/// Returns the version, the salt and the first sequence number.
fn parse_header(file: &[u8]) -> Option<(u32, u64, u64)> {
    let rest = &mut file.strip_prefix(&MAGIC)?;
    let fields = (
        u32::from_be_bytes(take(rest)?),
        u64::from_be_bytes(take(rest)?),
        u64::from_be_bytes(take(rest)?),
    );
    let checksum = crc32c(file.get(..file.len() - rest.len())?);
    (take(rest)? == checksum.to_be_bytes()).then_some(fields)
}

/// Returns the length and the parts of the entry at the start of `bytes`.
fn parse_entry(bytes: &[u8]) -> Option<(usize, Vec<Part<'_>>)> {
    let head = &mut bytes.get(8..)?;
    let (checksum, len) = (take(head)?, u32::from_be_bytes(take(head)?) as usize);
    if crc32c(bytes.get(12..len)?).to_be_bytes() != checksum {
        return None;
    }
    let (mut rest, mut parts) = (bytes.get(ENTRY_HEAD_BYTES..len)?, Vec::new());
    while !rest.is_empty() {
        parts.push(Part::parse(&mut rest)?);
    }
    Some((len, parts))
}

/// Whether the checksum of the entry at the start of `bytes` holds for `sequence`, whatever its salt and sequence number are.
fn has_checksum_of(bytes: &[u8], sequence: [u8; 8]) -> Option<bool> {
    let head = &mut bytes.get(8..)?;
    let (checksum, len) = (take(head)?, take(head)?);
    let parts = bytes.get(ENTRY_HEAD_BYTES..u32::from_be_bytes(len) as usize)?;
    let computed = crc32c_append(crc32c_append(crc32c(&len), &sequence), parts);
    Some(computed.to_be_bytes() == checksum)
}

/// Whether `bytes` look like an entry, without the cost of a checksum.
fn starts_with_part(bytes: &[u8]) -> bool {
    let mut rest = bytes.get(ENTRY_HEAD_BYTES..).unwrap_or_default();
    let has_salt = !bytes.starts_with(&[0; 8]);
    has_salt && Part::parse(&mut rest).is_some_and(|part| part.partition().is_some())
}

fn entry_bytes(file: &[u8]) -> &[u8] {
    file.get(crate::types::to_usize(ENTRIES_AT)..)
        .unwrap_or_default()
}

impl<'a> Content<'a> {
    /// Fails with CORRUPT_STATE if the header is corrupt, and with UNSUPPORTED if a later release wrote it.
    pub(crate) fn parse(file: &'a [u8]) -> Result<Self> {
        match parse_header(file) {
            Some((VERSION, salt, first)) => Ok(Self::with_header(file, salt, first)),
            Some((version, ..)) => {
                let text = format!(
                    "{FILE} has version {version}, not {VERSION}; recover the directory with the release that wrote it"
                );
                Err(Error::new(ErrorKind::Unsupported, text))
            }
            // A crash has interrupted its creation.
            None if entry_bytes(file).is_empty() => Ok(Self::default()),
            None => Err(Error::new(ErrorKind::CorruptState, "its header is corrupt")),
        }
    }

    /// The entries of a file whose header is corrupt. Which are obsolete is unknown, so none may be replayed.
    pub(crate) fn without_header(file: &'a [u8]) -> Self {
        // Each entry starts with the salt, and the first ones may be corrupt too.
        let entries = entry_bytes(file);
        let starts = (0..entries.len())
            .step_by(ALIGNMENT)
            .filter_map(|at| entries.get(at..));
        let candidates = starts.filter(|bytes| starts_with_part(bytes));
        let first = candidates
            .take(INVALID_MAX)
            .find(|bytes| parse_entry(bytes).is_some());
        let salt = take(&mut first.unwrap_or(entries)).map_or(0, u64::from_be_bytes);
        Self::with_header(file, salt, 0)
    }

    fn with_header(file: &'a [u8], salt: u64, first: u64) -> Self {
        let mut rest = entry_bytes(file);
        let mut content = Self {
            salt,
            first,
            ..Self::default()
        };
        let (salt, mut invalid) = (content.salt.to_be_bytes(), Vec::new());
        while let Some(at) = rest.as_chunks().0.iter().position(|word| *word == salt)
            && invalid.len() < INVALID_MAX
        {
            rest = rest.get(at * ALIGNMENT..).unwrap_or_default();
            let sequence = super::bytes::array(rest, 16).map_or(0, u64::from_be_bytes);
            let len = if let Some((len, parts)) = parse_entry(rest) {
                content.entries.insert(sequence, parts);
                len.next_multiple_of(ALIGNMENT)
            } else {
                content.has_invalid |= sequence >= content.first;
                invalid.push(rest);
                ALIGNMENT
            };
            rest = rest.get(len..).unwrap_or_default();
        }
        // With a corrupt sequence number the last entry looks obsolete, and with a corrupt salt like unused space.
        let next = content
            .first
            .wrapping_add(content.run(content.first).count() as u64)
            .to_be_bytes();
        let words = file.as_chunks().0.iter().skip(2).enumerate();
        let unsalted = words
            .filter(|(_, word)| **word == next)
            .filter_map(|(at, _)| file.get(at * ALIGNMENT..));
        let checks = invalid
            .into_iter()
            .chain(unsalted)
            .filter_map(|bytes| has_checksum_of(bytes, next));
        content.has_invalid |= checks.take(2 * INVALID_MAX).any(|matches| matches);
        content
    }

    /// The consecutive entries from the sequence number `from` on.
    pub(crate) fn run(&self, from: u64) -> impl Iterator<Item = &[Part<'a>]> {
        let entries = self.entries.range(from..).zip(from..=u64::MAX);
        entries.map_while(|((found, parts), expected)| (*found == expected).then_some(&parts[..]))
    }

    /// The entries that follow a missing one, from `from` on. Each entry is synced before the next, so no crash leaves any.
    pub(crate) fn after_gap(&self, from: u64) -> impl Iterator<Item = &[Part<'a>]> {
        let entries = self.entries.range(from..).map(|(_, parts)| &parts[..]);
        entries.skip(self.run(from).count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(dir: &str) -> Part<'_> {
        Part {
            dir,
            identity: "klog1 - - -",
            segment: Offset(3),
            position: 70,
            offsets: Offset(4)..Offset(6),
            bytes: b"batches",
        }
    }

    fn file(first: u64, sequences: &[u64], dir: &str) -> Vec<u8> {
        let (mut file, mut entry) = (write_header(77, first), Vec::new());
        file.resize(ENTRIES_AT as usize, 0);
        for sequence in sequences {
            begin_entry(&mut entry);
            part(dir).write(&mut entry);
            seal(&mut entry, 77, *sequence);
            file.resize(file.len().next_multiple_of(ALIGNMENT), 0);
            file.extend(&entry);
        }
        file
    }

    #[test]
    fn entries_are_found_in_a_recycled_file() {
        let file = file(5, &[7, 8, 3, 5, 6], "t-0");
        let content = Content::parse(&file).unwrap();
        assert_eq!(
            content.run(content.first).collect::<Vec<_>>(),
            [&[part("t-0")]; 4]
        );
        assert_eq!(
            (content.after_gap(5).count(), content.after_gap(3).count()),
            (0, 4)
        );
    }

    #[test]
    fn every_flipped_bit_in_the_last_entry_is_noticed() {
        let intact = file(0x41, &[0x40, 0x41], "t-0");
        assert!(!Content::parse(&intact).unwrap().has_invalid);
        let start = file(0x41, &[0x40], "t-0").len().next_multiple_of(ALIGNMENT);
        for bit in start * 8..intact.len() * 8 {
            let mut file = intact.clone();
            file[bit / 8] ^= 1 << (bit % 8);
            assert!(Content::parse(&file).unwrap().has_invalid, "{bit}");
        }
    }

    #[test]
    fn no_flipped_bit_yields_another_entry() {
        let intact = file(1, &[1], "t-0");
        for at in (0..32).chain(ENTRIES_AT as usize..intact.len()) {
            let mut file = intact.clone();
            file[at] ^= 0x40;
            assert!(
                Content::parse(&file).map_or(at < 32, |c| c.entries.is_empty()),
                "{at}"
            );
        }
    }

    #[test]
    fn a_part_cannot_leave_the_log_directory() {
        for dir in ["../t-0", "/t-0", "..", ""] {
            let file = file(1, &[1], dir);
            let content = Content::parse(&file).unwrap();
            assert!(content.has_invalid && content.entries.is_empty(), "{dir}");
        }
    }
}
