//! The records that a store takes and returns.

use std::ops::Deref;
use std::time::Duration;

use crate::format::group_notes::MemberId;
use crate::format::record::{Header, Record};
use crate::types::Offset;

/// The content of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// Records with the same key stay in order.
    pub key: Option<Vec<u8>>,
    /// In a table, `None` deletes the key.
    pub value: Option<Vec<u8>>,
    /// Names and values.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Milliseconds since 1970. `None` is the time of the send.
    pub timestamp: Option<i64>,
}

impl Message {
    /// A record with a key and a value.
    pub fn new(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        Self {
            key: Some(key.into()),
            ..Self::unkeyed(value)
        }
    }

    /// A record without a key.
    pub fn unkeyed(value: impl Into<Vec<u8>>) -> Self {
        Self {
            value: Some(value.into()),
            ..Self::default()
        }
    }

    /// The record that deletes a key from a table.
    pub fn tombstone(key: impl Into<Vec<u8>>) -> Self {
        Self {
            key: Some(key.into()),
            ..Self::default()
        }
    }

    /// The value of the last header with this name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        self.headers
            .iter()
            .rfind(|(key, _)| key == name.as_bytes())?
            .1
            .as_deref()
    }

    pub(crate) fn copy_of<'h>(
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = Header<'h>>,
        timestamp: Option<i64>,
    ) -> Self {
        let headers = headers
            .map(|header| (header.key.to_vec(), header.value.map(Vec::from)))
            .collect();
        Self {
            key: key.map(Vec::from),
            value: value.map(Vec::from),
            headers,
            timestamp,
        }
    }

    pub(crate) fn header_refs(&self) -> impl ExactSizeIterator<Item = Header<'_>> + Clone {
        self.headers.iter().map(|(key, value)| Header {
            key,
            value: value.as_deref(),
        })
    }

    /// At least its size in a batch.
    pub(super) fn bytes(&self) -> usize {
        let len = |part: &Option<Vec<u8>>| part.as_ref().map_or(0, Vec::len);
        let headers = self
            .headers
            .iter()
            .map(|(key, value)| 8 + key.len() + len(value));
        28 + len(&self.key) + len(&self.value) + headers.sum::<usize>()
    }
}

/// A record that a store returns. It dereferences to its [`Message`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// Its content.
    pub message: Message,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: Offset,
    /// The number of this attempt in a work queue, from 1. Otherwise 1.
    pub attempt: u32,
    /// How many records before this one were deleted unread, or skipped as corrupt.
    pub missed: u64,
    /// What acknowledges it, if a group has received it.
    pub token: Token,
}

impl Delivery {
    pub(crate) fn unstored(message: Message) -> Self {
        Self {
            message,
            partition: -1,
            offset: Offset::NONE,
            attempt: 1,
            missed: 0,
            token: Token::default(),
        }
    }

    pub(super) fn of(partition: i32, record: &Record<'_>) -> Self {
        let message = Message::copy_of(
            record.key,
            record.value,
            record.headers,
            Some(record.timestamp.0),
        );
        Self {
            partition,
            offset: record.offset,
            ..Self::unstored(message)
        }
    }
}

impl Deref for Delivery {
    type Target = Message;

    fn deref(&self) -> &Message {
        &self.message
    }
}

/// Identifies one delivery to the store that made it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Token {
    pub(super) member: MemberId,
    /// The index of the partition among the topic's logs. For a worker, the one after the last is the dead-letter queue.
    pub(super) log_index: u32,
    pub(super) offset: i64,
    /// The epoch of an ordered group, or the number of a worker's request.
    pub(super) serial: u64,
}

impl Token {
    pub(crate) fn member(self) -> MemberId {
        self.member
    }

    pub(crate) fn to_words(self) -> [u64; 4] {
        [
            self.member.session,
            u64::from(self.member.number) << 32 | u64::from(self.log_index),
            self.offset.cast_unsigned(),
            self.serial,
        ]
    }

    pub(crate) fn from_words([session, pair, offset, serial]: [u64; 4]) -> Self {
        Self {
            member: MemberId {
                session,
                number: (pair >> 32) as u32,
            },
            log_index: (pair & 0xffff_ffff) as u32,
            offset: offset.cast_signed(),
            serial,
        }
    }
}

/// Where a record is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: Offset,
}

impl Position {
    /// That of a record which a write has dropped.
    pub(crate) const NONE: Self = Self {
        partition: 0,
        offset: Offset::NONE,
    };
}

/// How a worker ends an attempt without acknowledging the record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Nack {
    /// The attempt has failed for this reason. After the last attempt the record becomes a dead letter.
    Retry(String),
    /// The record becomes a dead letter now.
    Reject(String),
    /// The record is delivered again after this time, and the attempt does not count.
    Postpone(Duration),
    /// For `work` in each language: the handler has failed for lack of space, with this error.
    #[doc(hidden)]
    AwaitSpace(String),
}
