//! The offset commits in `__consumer_offsets`. The topic's other records describe group membership and are ignored.

use std::io::Write as _;
use std::sync::Arc;

use super::commit_identity::CommitIdentity;
use super::schema::{self, Bytes, Thrown, group};
use super::uuid::Uuid;
use crate::error::{Error, Result};
use crate::types::{Offset, TimestampMs, TopicPartition};

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The type of a commit's key. Type 0 is an older name for the same fields.
const KEY_TYPE: i16 = 1;
/// The type of a note's key: "kl", far from the types that Kafka assigns.
const NOTE_KEY_TYPE: i16 = 0x6b6c;
/// The type of a note whose number needs more than 16 bits.
const WIDE_NOTE_KEY_TYPE: i16 = 0x6b6d;
/// The last version without a topic id, which a broker would compare with its own.
const VALUE_VERSION: i16 = 3;
const TOPIC_ID_TAG: i32 = 0;

/// The value of a commit.
#[derive(Clone, Debug)]
pub(crate) struct Commit {
    pub(crate) offset: Offset,
    pub(crate) metadata: Metadata,
    pub(crate) time: TimestampMs,
    pub(crate) topic_id: Option<Uuid>,
}

/// The metadata field of a commit.
#[derive(Clone, Debug)]
pub(crate) enum Metadata {
    /// What a Kafka client stored.
    Text(Box<str>),
    /// What klog stored. Commits with the same identity share it.
    Identity(Arc<CommitIdentity>),
}

impl Metadata {
    /// The text of a Kafka client, which is empty for klog's commits.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Text(text) => text,
            Self::Identity(_) => "",
        }
    }
}

/// Fails unless `group` is a name that a key can hold.
pub(crate) fn check_group(group: &str) -> Result<()> {
    if group.is_empty() || i16::try_from(group.len()).is_err() {
        return Err(Error::invalid_argument(format!(
            "invalid group name of {} bytes: it must have 1 to 32767",
            group.len()
        )));
    }
    Ok(())
}

pub(crate) fn write_key(out: &mut Vec<u8>, group: &str, partition: &TopicPartition) {
    write_typed_key(out, KEY_TYPE, group, partition);
}

/// Replaces `out` with the key of a note.
pub(crate) fn write_note_key(
    out: &mut Vec<u8>,
    group: &str,
    partition: &TopicPartition,
    number: u32,
) {
    out.clear();
    if let Ok(narrow) = u16::try_from(number) {
        write_typed_key(out, NOTE_KEY_TYPE, group, partition);
        out.extend(narrow.to_be_bytes());
    } else {
        write_typed_key(out, WIDE_NOTE_KEY_TYPE, group, partition);
        out.extend(number.to_be_bytes());
    }
}

/// Returns the group, the partition and the number of a note, or `None` for any other key.
pub(crate) fn parse_note_key(key: &[u8]) -> Option<(String, TopicPartition, u32)> {
    let bytes = &mut Bytes::new(key);
    let key_type = bytes.int16().ok()?;
    if key_type != NOTE_KEY_TYPE && key_type != WIDE_NOTE_KEY_TYPE {
        return None;
    }
    let group = text(bytes, false).ok()?;
    let topic = text(bytes, false).ok()?;
    let partition = TopicPartition::new(topic, bytes.int32().ok()?);
    let number = if key_type == NOTE_KEY_TYPE {
        bytes.int16().ok()?.cast_unsigned().into()
    } else {
        bytes.int32().ok()?.cast_unsigned()
    };
    Some((group, partition, number))
}

fn write_typed_key(out: &mut Vec<u8>, key_type: i16, group: &str, partition: &TopicPartition) {
    out.extend(key_type.to_be_bytes());
    for text in [group, &partition.topic] {
        out.extend(i16::try_from(text.len()).unwrap_or(i16::MAX).to_be_bytes());
        out.extend(text.as_bytes());
    }
    out.extend(partition.partition.to_be_bytes());
}

/// Writes a value without a leader epoch or a topic id.
pub(crate) fn write_value(out: &mut Vec<u8>, commit: &Commit) {
    out.extend(VALUE_VERSION.to_be_bytes());
    out.extend(commit.offset.0.to_be_bytes());
    out.extend((-1_i32).to_be_bytes());
    let length_at = out.len();
    out.extend(0_i16.to_be_bytes());
    match &commit.metadata {
        Metadata::Text(text) => out.extend(text.as_bytes()),
        // Writing to a vector cannot fail.
        Metadata::Identity(identity) => _ = write!(out, "{identity}"),
    }
    if let Some((length, text)) = out
        .get_mut(length_at..)
        .and_then(<[u8]>::split_first_chunk_mut)
    {
        *length = i16::try_from(text.len()).unwrap_or(i16::MAX).to_be_bytes();
    }
    out.extend(commit.time.0.to_be_bytes());
}

/// Returns the group and the partition, or `None` for another type of record.
pub(crate) fn parse_key(key: &[u8]) -> Result<Option<(String, TopicPartition)>> {
    parse(key, |bytes| {
        if !(0..=KEY_TYPE).contains(&bytes.int16()?) {
            return Ok(None);
        }
        let (group, topic) = (text(bytes, false)?, text(bytes, false)?);
        Ok(Some((group, TopicPartition::new(topic, bytes.int32()?))))
    })
}

pub(crate) fn parse_value(value: &[u8]) -> Result<Commit> {
    parse(value, |bytes| {
        let (message, version) = (&group::OFFSET_COMMIT_VALUE, bytes.int16()?);
        if !(message.lowest..=message.highest).contains(&version) {
            return Err(Thrown::runtime(format!("unknown version {version}")));
        }
        schema::check(
            message,
            value.get(2..).unwrap_or_default(),
            version,
            version,
        )?;
        let (offset, is_flexible) = (Offset(bytes.int64()?), version >= message.flexible);
        if version >= 3 {
            let _leader_epoch = bytes.int32()?;
        }
        let (metadata, time) = (text(bytes, is_flexible)?, TimestampMs(bytes.int64()?));
        let mut topic_id = None;
        // Kafka reads tags in any order.
        for _ in 0..if is_flexible { bytes.tag_count()? } else { 0 } {
            let (tag, size) = (bytes.varint()?, bytes.varint()?);
            if tag == TOPIC_ID_TAG {
                topic_id = Some(Uuid(bytes.uuid()?)).filter(|id| *id != Uuid::ZERO);
            } else {
                bytes.slice(size)?;
            }
        }
        Ok(Commit {
            offset,
            metadata: Metadata::Text(metadata.into()),
            time,
            topic_id,
        })
    })
}

type Parsed<T> = std::result::Result<T, Thrown>;

fn parse<T>(bytes: &[u8], read: impl FnOnce(&mut Bytes<'_>) -> Parsed<T>) -> Result<T> {
    read(&mut Bytes::new(bytes)).map_err(|thrown| {
        let what = thrown.message.as_deref().unwrap_or("it is truncated");
        Error::invalid_record(format!("invalid offset commit: {what}"))
    })
}

fn text(bytes: &mut Bytes<'_>, is_compact: bool) -> Parsed<String> {
    let len = if is_compact {
        bytes.varint()?.wrapping_sub(1)
    } else {
        bytes.int16()?.into()
    };
    Ok(String::from_utf8_lossy(bytes.slice(len)?).into_owned())
}
