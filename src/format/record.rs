//! One record: as a caller sees it, and its body in a batch of magic 2. Implements records.md 2.8, 2.9.

#![allow(clippy::inline_always)] // as in the decoder

use super::batch::{BatchHeader, TimestampType};
use super::usual;
use super::varint::{read_varint, read_varlong};
use crate::error::{Error, Result};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

/// A record as it is read. Bytes are borrowed from the buffer it was decoded from.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// Its place in the log.
    pub offset: Offset,
    /// Its time; -1 for none. With log-append time that of the batch.
    pub timestamp: TimestampMs,
    /// Whose time that is.
    pub timestamp_type: TimestampType,
    /// The key; `None` is null, which differs from empty.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is null: a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers, in order.
    pub headers: Headers<'a>,
    /// Leader epoch of its batch, -1 for none.
    pub leader_epoch: LeaderEpoch,
    /// Its sequence number, -1 for none.
    pub sequence: i32,
    /// Whether it is a control record, which is not data of any producer.
    pub is_control: bool,
    /// Whether it belongs to a transaction.
    pub is_transactional: bool,
}

impl<'a> Record<'a> {
    /// A record that belongs to no batch. Its headers are encoded in `scratch`.
    pub(crate) fn compose<'h>(
        offset: Offset,
        timestamp: TimestampMs,
        [key, value]: [Option<&'a [u8]>; 2],
        headers: impl Iterator<Item = Header<'h>>,
        scratch: &'a mut Vec<u8>,
    ) -> Self {
        scratch.clear();
        let mut count = 0;
        for header in headers {
            for part in [Some(header.key), header.value] {
                super::varint::write_varint(
                    scratch,
                    part.map_or(-1, |part| part.len().try_into().unwrap_or(i32::MAX)),
                );
                scratch.extend_from_slice(part.unwrap_or_default());
            }
            count += 1;
        }
        Self {
            offset,
            timestamp,
            timestamp_type: TimestampType::CreateTime,
            key,
            value,
            headers: Headers {
                bytes: scratch,
                count,
            },
            leader_epoch: LeaderEpoch(-1),
            sequence: -1,
            is_control: false,
            is_transactional: false,
        }
    }
}

impl<'a> Record<'a> {
    /// Decodes the end of a record of magic 2, from the first byte of its key on. It has no facts of its batch.
    pub(crate) fn from_key_on(
        mut bytes: &'a [u8],
        key_len: usize,
        offset: Offset,
        timestamp: TimestampMs,
    ) -> Option<Self> {
        let key = bytes.split_off(..key_len)?;
        let (value_len, varint_len) = read_varint(bytes).ok()?;
        bytes.split_off(..varint_len)?;
        let value = match usize::try_from(value_len) {
            Ok(len) => Some(bytes.split_off(..len)?),
            Err(_) => None,
        };
        let (count, varint_len) = read_varint(bytes).ok()?;
        Some(Self {
            offset,
            timestamp,
            timestamp_type: TimestampType::CreateTime,
            key: Some(key),
            value,
            headers: Headers {
                bytes: bytes.get(varint_len..)?,
                count: count.try_into().ok()?,
            },
            leader_epoch: LeaderEpoch(-1),
            sequence: -1,
            is_control: false,
            is_transactional: false,
        })
    }

    /// Returns the start of `stored` that [`Self::from_key_on`] decodes as this record. `stored` starts at its key, in a batch of
    /// magic 2.
    pub(crate) fn bytes_from_key_on<'s>(&self, stored: &'s [u8]) -> Option<&'s [u8]> {
        let longer = Record::from_key_on(stored, self.key?.len(), self.offset, self.timestamp)?;
        let headers_start = stored.len() - longer.headers.bytes.len();
        stored.get(..headers_start + self.headers.bytes.len())
    }
}

impl Record<'_> {
    /// The size of the key, the value and the encoded headers.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.payload().iter().map(|part| part.len()).sum()
    }

    fn payload(&self) -> [&[u8]; 3] {
        [
            self.key.unwrap_or_default(),
            self.value.unwrap_or_default(),
            self.headers.bytes,
        ]
    }

    /// Returns a copy whose bytes are stored in `buffer`, which has [`Self::payload_bytes`].
    pub(crate) fn copy_into<'b>(&self, mut buffer: &'b mut [u8]) -> Record<'b> {
        self.with_payload(self.payload().map(|part| {
            let copy = buffer.split_off_mut(..part.len()).unwrap_or_default();
            copy.copy_from_slice(part);
            &*copy
        }))
    }

    fn with_payload<'b>(&self, [key, value, bytes]: [&'b [u8]; 3]) -> Record<'b> {
        Record {
            key: self.key.and(Some(key)),
            value: self.value.and(Some(value)),
            headers: Headers {
                bytes,
                count: self.headers.count,
            },
            ..*self
        }
    }
}

/// A record that owns its bytes.
#[derive(Clone, Debug)]
pub(crate) struct OwnedRecord {
    /// The record with an empty payload.
    fields: Record<'static>,
    payload: Vec<u8>,
    key_bytes: usize,
    value_bytes: usize,
}

impl OwnedRecord {
    pub(crate) fn new(record: &Record<'_>) -> Self {
        let parts @ [key, value, _] = record.payload();
        Self {
            fields: record.with_payload([&[]; 3]),
            payload: parts.concat(),
            key_bytes: key.len(),
            value_bytes: value.len(),
        }
    }

    #[inline]
    pub(crate) fn get(&self) -> Record<'_> {
        let (key, rest) = self.payload.split_at(self.key_bytes);
        let (value, headers) = rest.split_at(self.value_bytes);
        self.fields.with_payload([key, value, headers])
    }
}

/// One header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    /// Its name; Kafka stores UTF-8 but does not check it.
    pub key: &'a [u8],
    /// Its value; `None` is null.
    pub value: Option<&'a [u8]>,
}

/// The headers of a record: an iterator over bytes that were checked when the record was decoded. It is `Copy` as the
/// record is: a copy iterates for itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Headers<'a> {
    bytes: &'a [u8],
    count: u32,
}

impl Headers<'_> {
    /// How many are left.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Whether none are left.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

#[allow(clippy::copy_iterator)] // as a slice: a copy is another look at the same bytes
impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Header<'a>> {
        self.count = self.count.checked_sub(1)?;
        let (header, rest) = match usual::header(self.bytes) {
            Some(short) => short,
            None => read_header(self.bytes).ok()?,
        };
        self.bytes = rest;
        Some(header)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len(), Some(self.len()))
    }
}

impl ExactSizeIterator for Headers<'_> {}

/// Bytes of a record as their place in the buffer that it was decoded from: places stay good when the buffer moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Span {
    pub(super) start: u32,
    pub(super) len: u32,
}

impl Span {
    /// Null, as a key or value.
    pub(super) const NULL: Self = Self {
        start: u32::MAX,
        len: 0,
    };

    pub(super) fn new(start: usize, len: usize) -> Option<Self> {
        Some(Self {
            start: u32::try_from(start).ok().filter(|&s| s != u32::MAX)?,
            len: u32::try_from(len).ok()?,
        })
    }

    /// The bytes in `buffer`; `None` is null.
    #[must_use]
    #[inline]
    pub fn of(self, buffer: &[u8]) -> Option<&[u8]> {
        // No place is beyond it.
        if self.start == u32::MAX {
            return None;
        }
        let start = self.start as usize;
        buffer.get(start..start + self.len as usize)
    }
}

/// A decoded record with its bytes as places.
#[derive(Clone, Copy, Debug)]
pub struct RecordParts {
    /// Its place in the log.
    pub offset: Offset,
    /// Its time, as a reader sees it.
    pub timestamp: TimestampMs,
    /// The key.
    pub key: Span,
    /// The value.
    pub value: Span,
    headers: Span,
    header_count: u32,
    /// Its sequence number, -1 for none.
    pub sequence: i32,
}

/// What all records of a batch share.
#[derive(Clone, Copy, Debug)]
pub struct BatchFacts {
    /// Whose time the timestamps are.
    pub timestamp_type: TimestampType,
    /// Leader epoch, -1 for none.
    pub leader_epoch: LeaderEpoch,
    /// Whether the records are control records.
    pub is_control: bool,
    /// Whether the records belong to a transaction.
    pub is_transactional: bool,
}

impl BatchFacts {
    #[inline]
    pub(crate) fn of(header: &BatchHeader) -> Self {
        Self {
            timestamp_type: header.timestamp_type(),
            leader_epoch: header.leader_epoch,
            is_control: header.attributes.is_control(),
            is_transactional: header.attributes.is_transactional(),
        }
    }
}

impl RecordParts {
    /// How many headers it has.
    #[must_use]
    #[inline]
    pub fn header_count(&self) -> u32 {
        self.header_count
    }

    /// The record with its bytes in `buffer`, the one it was decoded from.
    #[must_use]
    #[inline]
    pub fn of<'a>(&self, buffer: &'a [u8], facts: &BatchFacts) -> Record<'a> {
        Record {
            offset: self.offset,
            timestamp: self.timestamp,
            timestamp_type: facts.timestamp_type,
            key: self.key.of(buffer),
            value: self.value.of(buffer),
            headers: Headers {
                bytes: self.headers.of(buffer).unwrap_or_default(),
                count: self.header_count,
            },
            leader_epoch: facts.leader_epoch,
            sequence: self.sequence,
            is_control: facts.is_control,
            is_transactional: facts.is_transactional,
        }
    }

    /// A message of magic 0 or 1: no headers, no sequence.
    pub(super) fn legacy(
        offset: Offset,
        timestamp: TimestampMs,
        key: Option<Span>,
        value: Option<Span>,
    ) -> Self {
        Self {
            offset,
            timestamp,
            key: key.unwrap_or(Span::NULL),
            value: value.unwrap_or(Span::NULL),
            headers: Span::default(),
            header_count: 0,
            sequence: -1,
        }
    }
}

/// The fields of a record's body, relative to its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Body {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) key: Span,
    pub(super) value: Span,
    pub(super) headers: Span,
    pub(super) header_count: u32,
}

impl Body {
    pub(super) fn at(self, offset: Offset, timestamp: TimestampMs, sequence: i32) -> RecordParts {
        RecordParts {
            offset,
            timestamp,
            key: self.key,
            value: self.value,
            headers: self.headers,
            header_count: self.header_count,
            sequence,
        }
    }
}

/// Reads the body of a record, which is `body` and nothing more; `start` is the place of `body` in its buffer.
#[inline(never)]
pub(super) fn parse_body(body: &[u8], start: usize) -> Result<Body> {
    let end = start + body.len();
    // The attributes of a record are unused.
    let mut rest = body.get(1..).unwrap_or_default();
    let (timestamp_delta, n) = read_varlong(rest)?;
    rest = rest.get(n..).unwrap_or_default();
    let (offset_delta, n) = read_varint(rest)?;
    rest = rest.get(n..).unwrap_or_default();
    let key = take_nullable(&mut rest, end, "key")?;
    let value = take_nullable(&mut rest, end, "value")?;
    let (header_count, n) = read_varint(rest)?;
    rest = rest.get(n..).unwrap_or_default();
    let (headers, header_count) = if header_count == 0 && rest.is_empty() {
        (Span::default(), 0)
    } else {
        (
            Span::new(end - rest.len(), rest.len()).ok_or_else(too_far)?,
            check_headers(rest, header_count)?,
        )
    };
    Ok(Body {
        timestamp_delta,
        offset_delta,
        key,
        value,
        headers,
        header_count,
    })
}

/// Reads all headers once; they must be all that is left.
#[inline(never)]
fn check_headers(rest: &[u8], header_count: i32) -> Result<u32> {
    // The claimed count is checked before anything is done that often (records.md 2.9 (e)).
    let header_count = u32::try_from(header_count)
        .ok()
        .filter(|&count| count as usize <= rest.len())
        .ok_or_else(|| {
            Error::invalid_record(format!(
                "a record claims {header_count} headers, {} bytes are left",
                rest.len()
            ))
        })?;
    let mut left = rest;
    for _ in 0..header_count {
        left = read_header(left)?.1;
    }
    if left.is_empty() {
        return Ok(header_count);
    }
    Err(Error::invalid_record(format!(
        "a record has {} bytes after its last field: its size is wrong",
        left.len()
    )))
}

/// A key or value at the front of `rest`, which ends at `end` of the buffer: any negative length is null.
#[inline(always)]
fn take_nullable(rest: &mut &[u8], end: usize, what: &str) -> Result<Span> {
    let (len, n) = read_varint(rest)?;
    let after = rest.get(n..).unwrap_or_default();
    let Ok(len) = usize::try_from(len) else {
        *rest = after;
        return Ok(Span::NULL);
    };
    let Some(behind) = after.get(len..) else {
        return Err(overrun(what, len, after.len()));
    };
    *rest = behind;
    Span::new(end - after.len(), len).ok_or_else(too_far)
}

#[inline(never)]
fn read_header(bytes: &[u8]) -> Result<(Header<'_>, &[u8])> {
    let (key_len, n) = read_varint(bytes)?;
    let rest = bytes.get(n..).unwrap_or_default();
    let key_len = usize::try_from(key_len).map_err(|_| {
        Error::invalid_record(format!(
            "the length {key_len} of a header's key is negative"
        ))
    })?;
    let (key, rest) = rest
        .split_at_checked(key_len)
        .ok_or_else(|| overrun("header key", key_len, rest.len()))?;
    let (value_len, n) = read_varint(rest)?;
    let rest = rest.get(n..).unwrap_or_default();
    let Ok(value_len) = usize::try_from(value_len) else {
        return Ok((Header { key, value: None }, rest));
    };
    let (value, rest) = rest
        .split_at_checked(value_len)
        .ok_or_else(|| overrun("header value", value_len, rest.len()))?;
    Ok((
        Header {
            key,
            value: Some(value),
        },
        rest,
    ))
}

#[cold]
fn overrun(what: &str, len: usize, left: usize) -> Error {
    Error::invalid_record(format!(
        "the {what} of a record has {len} bytes, {left} are left"
    ))
}

#[cold]
fn too_far() -> Error {
    Error::invalid_record("a record lies more than 4 GiB into its batch")
}
