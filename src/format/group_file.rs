//! `klog.GROUP.group` in a partition directory: the offset that a consumer in another process has committed. Kafka ignores it.
//!
//! The file has two slots of one disk sector each. Commits alternate between them and overwrite them in place, so a commit needs
//! no free space, and a torn one leaves the previous one intact.

use std::ffi::OsStr;
use std::fmt::Write as _;

use super::checksum_line;
use super::commit_identity::CommitIdentity;
use super::names::MAX_NAME_BYTES;
use crate::error::{Error, ErrorKind, Result};
use crate::types::{Offset, TimestampMs};

/// Locked in a partition directory while a move takes its group files along.
pub(crate) const MOVE_LOCK: &str = "klog.moving";
pub(crate) const FILE_BYTES: usize = 2 * SLOT_BYTES;
/// The longest escaped group name. It leaves space for the suffix of a temporary copy.
pub(crate) const NAME_BYTES_MAX: usize =
    MAX_NAME_BYTES - PREFIX.len() - SUFFIX.len() - ".tmp".len();
/// The sequence number of a consumer's first commit. It is even, so that commit is in the first slot.
pub(crate) const FIRST_SEQUENCE: u64 = 2;

const SLOT_BYTES: usize = 512;
const PREFIX: &str = "klog.";
const SUFFIX: &str = ".group";
const HEAD: &str = "# Written by klog: the offset of a consumer group.\nversion=1\n";

/// The name of a group's file, or `None` if it would be too long. Upper case is escaped, because a file system may fold it.
pub(crate) fn name(group: &str) -> Option<String> {
    let mut name = String::with_capacity(MAX_NAME_BYTES);
    name.push_str(PREFIX);
    for byte in group.bytes().take(MAX_NAME_BYTES) {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-' => name.push(byte.into()),
            _ => _ = write!(name, "%{byte:02x}"),
        }
    }
    (name.len() - PREFIX.len() <= NAME_BYTES_MAX).then(|| name + SUFFIX)
}

/// The group whose file has this name.
pub(crate) fn group_of(file: &OsStr) -> Option<String> {
    let escaped = file.to_str()?.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
    let mut parts = escaped.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    let group = String::from_utf8(bytes).ok()?;
    (!group.is_empty() && *name(&group)? == *file).then_some(group)
}

/// Whether a name is that of a group file or of [`MOVE_LOCK`].
pub(crate) fn is_own(file: &OsStr) -> bool {
    file == MOVE_LOCK || group_of(file).is_some()
}

/// One commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    /// Counts the commits in the file.
    pub(crate) sequence: u64,
    /// [`Offset::NONE`] if the consumer has deleted its offset.
    pub(crate) offset: Offset,
    pub(crate) time: TimestampMs,
    pub(crate) identity: CommitIdentity,
}

impl Slot {
    /// Its position in the file.
    pub(crate) fn position(&self) -> u64 {
        self.sequence % 2 * SLOT_BYTES as u64
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        let mut bytes = checksum_line::append(&format!(
            "{HEAD}sequence={}\noffset={}\ntime={}\nrecords={}\n",
            self.sequence, self.offset, self.time.0, self.identity
        ));
        bytes.resize(SLOT_BYTES, 0);
        bytes
    }

    /// A whole file with a copy of this commit.
    pub(crate) fn write_file(&self) -> Vec<u8> {
        self.write().repeat(2)
    }

    /// A whole file with a consumer's first commit. Its slots have different sequence numbers, so it is not taken for a copy.
    pub(crate) fn write_first(&self) -> Vec<u8> {
        let numbered = |sequence| Self {
            sequence,
            ..self.clone()
        };
        [FIRST_SEQUENCE, FIRST_SEQUENCE - 1]
            .map(|sequence| numbered(sequence).write())
            .concat()
    }

    fn parse(bytes: &[u8]) -> Result<Option<Self>> {
        let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else {
            return Ok(None);
        };
        let body = String::from_utf8_lossy(checksum_line::verify(bytes.split_at(last + 1).0)?);
        let fields = || {
            let mut lines = body.strip_prefix(HEAD)?.lines();
            let mut field = |key: &str| lines.next()?.strip_prefix(key);
            Some(Self {
                sequence: field("sequence=")?.parse().ok()?,
                offset: Offset(field("offset=")?.parse().ok().filter(|at| *at >= -1)?),
                time: TimestampMs(field("time=")?.parse().ok()?),
                identity: CommitIdentity::parse(field("records=")?)?,
            })
        };
        let text = "the file is not of version 1; use the release of klog that wrote it";
        let unsupported = || Error::new(ErrorKind::Unsupported, text);
        fields().map(Some).ok_or_else(unsupported)
    }
}

/// What a file holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Content {
    /// The latest intact commit.
    pub(crate) latest: Option<Slot>,
    /// Whether a slot is torn or corrupt. It may have held a later commit.
    pub(crate) has_corruption: bool,
    /// Whether the file has two intact commits that differ. A backup, a restore and a move write the same one twice.
    pub(crate) is_from_consumer: bool,
}

/// Decodes a file. Fails with UNSUPPORTED if a later release wrote it.
pub(crate) fn parse(bytes: &[u8]) -> Result<Content> {
    let mut content = Content::default();
    let sequence = |slot: &Option<Slot>| slot.as_ref().map(|slot| slot.sequence);
    for slot in bytes.chunks(SLOT_BYTES).take(2).map(Slot::parse) {
        match slot {
            Ok(slot) => {
                let both = sequence(&slot).zip(sequence(&content.latest));
                content.is_from_consumer = both.is_some_and(|(one, other)| one != other);
                if sequence(&slot) > sequence(&content.latest) {
                    content.latest = slot;
                }
            }
            Err(e) if e.kind() == ErrorKind::Unsupported => return Err(e),
            Err(_) => content.has_corruption = true,
        }
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.group");

    #[test]
    fn version_1_is_read_and_written() {
        let slot = parse(STORED).unwrap().latest.unwrap();
        assert_eq!((slot.sequence, slot.offset.0, slot.position()), (7, 3, 512));
        assert_eq!(slot.write(), STORED[SLOT_BYTES..]);
        let later = checksum_line::append(&HEAD.replace('1', "2"));
        assert_eq!(parse(&later).unwrap_err().kind(), ErrorKind::Unsupported);
        assert_eq!(parse(&[0; FILE_BYTES]).unwrap(), Content::default());
    }

    #[test]
    fn only_a_copy_has_two_equal_slots() {
        let stored = parse(STORED).unwrap();
        let slot = stored.latest.clone().unwrap();
        assert!(!parse(&slot.write_file()).unwrap().is_from_consumer);
        let first = parse(&slot.write_first()).unwrap();
        assert!(stored.is_from_consumer && first.is_from_consumer);
        assert_eq!(first.latest.unwrap().sequence, FIRST_SEQUENCE);
    }

    #[test]
    fn a_corrupt_slot_leaves_the_other() {
        for at in 0..FILE_BYTES {
            let mut bytes = STORED.to_vec();
            bytes[at] ^= 1;
            let content = parse(&bytes).unwrap();
            assert!(content.has_corruption);
            let expected = if at < SLOT_BYTES { 3 } else { 2 };
            assert_eq!(content.latest.unwrap().offset.0, expected);
        }
    }

    #[test]
    fn the_longest_commit_fits_its_slot() {
        let (id, most) = ("AAAAAAAAAAAAAAAAAAAACQ", i64::MAX);
        let identity = format!("klog1 {id} {id} {id} {most} {id} {most} {id}");
        let slot = Slot {
            sequence: u64::MAX,
            offset: Offset(most),
            time: TimestampMs(i64::MIN),
            identity: CommitIdentity::parse(&identity).unwrap(),
        };
        assert_eq!(parse(&slot.write_file()).unwrap().latest, Some(slot));
    }

    #[test]
    fn each_group_has_one_name() {
        assert_eq!(name("../M\u{e4}%").unwrap(), "klog...%2f%4d%c3%a4%25.group");
        for group in ["mail", "../M\u{e4}%", "a.log", "\0", &"X".repeat(80)] {
            assert_eq!(group_of(name(group).unwrap().as_ref()).unwrap(), group);
        }
        assert_eq!(name(&"x".repeat(241)), None);
        for other in ["", "M", "%61", "%4D", "%ff", "%4"] {
            assert_eq!(group_of(format!("klog.{other}.group").as_ref()), None);
        }
    }
}
