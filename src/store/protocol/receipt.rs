//! Receipts: what an owner writes into a client's session file before it executes a call that must not be repeated.
//!
//! The file is never synced. It must outlast the owner's process, but not the machine, because the client ends with that.

use super::wire::{HEADER_BYTES, Wire, decode, first_number, frame, frame_bytes};
use super::{Admin, Request};
use crate::error::{Error, ErrorKind, Result};
use crate::format::crc::crc32c;
use crate::format::writer_history::WrittenBy;
use crate::types::Offset;

const VERSION: u32 = 1;
const CHECKSUM_BYTES: usize = 4;
/// At least what a receipt takes without its sends, what a [`Sent`] takes without its partitions, and what an [`Appended`] takes.
const PART_BYTES_MAX: usize = 48;
/// So many indexes of records, and their number, take less than a part.
const INDEXES_PER_PART: usize = 8;
/// A topic has no more partitions.
const PARTITIONS_MAX: usize = 1024;
/// Overwrites the start of a receipt, and so makes it invalid.
pub(in crate::store) const ERASED: [u8; HEADER_BYTES + CHECKSUM_BYTES] = [0xff; _];

/// What the owner was about to do, with what a later owner needs to tell whether it happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::store) enum Intent {
    /// A write, with an entry for each of its sends.
    Write(Vec<Sent>),
    /// The deletion of a topic, or only of its records `below` an offset.
    DeleteTopic { log_id: u64, below: Option<Offset> },
    /// The requeue of the dead letters `below` an offset. The reply has the `count`.
    Requeue { below: Offset, count: u64 },
    /// Any other change.
    Change,
    /// As `Write`, without the unique sends that were dropped. Those are given by their indexes among all its records.
    WriteExcept {
        sends: Vec<Sent>,
        absorbed: Vec<usize>,
    },
}

/// Where the records of one send go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::store) struct Sent {
    pub(in crate::store) instance: u64,
    /// The topic's partition count.
    pub(in crate::store) partitions: u32,
    /// The partition of the records without a key.
    pub(in crate::store) unkeyed: i32,
    pub(in crate::store) appended: Vec<Appended>,
}

/// The offsets from `first` to before `end`. A writer never reuses an offset, so they hold the records of this write for as long as
/// the writer history gives them to `writer`, even after those records were deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) struct Appended {
    pub(in crate::store) partition: i32,
    pub(in crate::store) first: Offset,
    pub(in crate::store) end: Offset,
    pub(in crate::store) writer: WrittenBy,
}

/// At least the size of the receipt for a request.
pub(in crate::store) fn bytes_for(request: &Request) -> u64 {
    let parts = match request {
        Request::Write(write) => {
            let sends = write.sends.iter();
            let sends = sends.map(|(_, records)| 1 + records.len().min(PARTITIONS_MAX));
            sends.sum::<usize>()
                + 2 * usize::from(!write.timers.is_empty())
                + write.uniques.len().div_ceil(INDEXES_PER_PART)
        }
        Request::Admin {
            change: Admin::Append { .. },
            ..
        } => 2,
        _ => 0,
    };
    (PART_BYTES_MAX * (1 + parts)) as u64
}

/// Encodes the receipt of the call `id`.
pub(in crate::store) fn write(id: u64, intent: &Intent) -> Vec<u8> {
    seal(id, |out| {
        VERSION.put(out);
        intent.put(out);
    })
}

/// A frame with the id and what `put` writes, and its checksum. Later versions must keep this outer form.
pub(in crate::store) fn seal(id: u64, put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(3 * PART_BYTES_MAX);
    frame(&mut bytes, |out| {
        id.put(out);
        put(out);
    });
    let checksum = crc32c(&bytes);
    bytes.extend(checksum.to_le_bytes());
    bytes
}

/// Returns `None` unless `bytes` start with an intact receipt of the call `id`. Fails if a later release wrote that.
pub(in crate::store) fn parse(id: u64, bytes: &[u8]) -> Result<Option<Intent>> {
    let Some(frame) = intact_frame(bytes).filter(|frame| first_number(frame) == Some(id)) else {
        return Ok(None);
    };
    match decode::<((u64, u32), Intent)>(frame, usize::MAX) {
        Some((((_, VERSION), intent), _)) => Ok(Some(intent)),
        _ => Err(Error::new(
            ErrorKind::Unsupported,
            "its receipt is of a later release of klog",
        )),
    }
}

fn intact_frame(bytes: &[u8]) -> Option<&[u8]> {
    let (frame, rest) = bytes.split_at_checked(frame_bytes(bytes)?)?;
    let checksum = u32::from_le_bytes(*rest.first_chunk()?);
    (crc32c(frame) == checksum).then_some(frame)
}
