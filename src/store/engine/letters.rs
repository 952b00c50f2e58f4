//! Dead letters: their headers, which give the origin and the last failure, and the listing of those that are not stored yet.

use std::str::FromStr;

use super::Parts;
use super::catalog::source_of;
use super::group::{Group, Mode, Scope};
use crate::error::Result;
use crate::store::protocol::Reader;
use crate::store::state::JobId;
use crate::store::{Delivery, Message, Start};
use crate::types::{Offset, to_usize};

const PARTITION: &str = "klog.partition";
const OFFSET: &str = "klog.offset";
/// A listing's cursor has the lane above the offset. No queue gets near this many records in one partition.
const CURSOR_OFFSET_BITS: u32 = 51;
const LISTING_BYTES: usize = 1 << 20;

/// Adds the headers. A dead letter that fails again has no `origin`, and keeps its first one.
pub(super) fn dead_letter(
    record: Delivery,
    origin: Option<&str>,
    attempts: u32,
    reason: &str,
) -> Message {
    let mut added = Vec::new();
    if let Some(topic) = origin {
        added.extend([
            ("klog.topic", topic.to_owned()),
            (PARTITION, record.partition.to_string()),
            (OFFSET, record.offset.to_string()),
        ]);
    }
    added.extend([
        ("klog.attempts", attempts.to_string()),
        ("klog.error", reason.to_owned()),
    ]);
    let mut letter = record.message;
    letter
        .headers
        .retain(|(key, _)| added.iter().all(|(name, _)| name.as_bytes() != key));
    letter.headers.extend(
        added
            .into_iter()
            .map(|(name, value)| (name.into(), Some(value.into()))),
    );
    letter
}

/// Gives a requeued letter the partition and offset of its job, so that a handler cannot mistake it for another.
pub(super) fn restore_identity(letter: &mut Delivery) {
    if let Some((partition, offset)) = number(letter, PARTITION).zip(number(letter, OFFSET)) {
        letter.partition = partition;
        letter.offset = Offset(offset);
    }
}

fn number<T: FromStr>(letter: &Message, header: &str) -> Option<T> {
    str::from_utf8(letter.header(header)?).ok()?.parse().ok()
}

/// The next letters of the dead jobs that a full store has not moved yet, for a plain reader that lists all dead letters.
///
/// `cursor` is 0 at first. It is the epoch of the reader's progress, which only a group uses otherwise.
pub(super) fn list_unmoved(
    parts: &Parts,
    reader: &Reader,
    cursor: &mut u64,
) -> Result<Vec<Delivery>> {
    let lists_all = reader.group.is_none() && reader.options.start == Start::Earliest;
    let Some((source, group)) = source_of(&reader.topic).filter(|_| lists_all) else {
        return Ok(Vec::new());
    };
    let Some(topic) = parts.catalog.find(source)? else {
        return Ok(Vec::new());
    };
    let scope = Scope {
        parts,
        topic: &topic,
        group,
    };
    let slot = topic.groups.slot(group);
    let slot = slot.lock();
    let loaded = slot
        .is_none()
        .then(|| Group::load(scope, false))
        .transpose()?;
    let Some(Mode::Parallel(work)) = slot.as_ref().or(loaded.as_ref()).map(|group| &group.mode)
    else {
        return Ok(Vec::new());
    };
    let mut letters = Vec::new();
    let mut bytes = 0;
    for (&id, _) in work.jobs.failed().range(job_at(*cursor)..) {
        if let Some(letter) = work.letter_of(scope, id, reader.options.skip_corrupt)? {
            let letter = Delivery {
                partition: 0,
                ..Delivery::unstored(letter)
            };
            bytes += letter.bytes();
            letters.push(letter);
        }
        *cursor = cursor_after(id);
        if bytes >= LISTING_BYTES {
            break;
        }
    }
    Ok(letters)
}

fn cursor_after((lane, offset): JobId) -> u64 {
    ((lane as u64) << CURSOR_OFFSET_BITS) + offset.0.cast_unsigned() + 1
}

fn job_at(cursor: u64) -> JobId {
    let offset = cursor % (1 << CURSOR_OFFSET_BITS);
    (
        to_usize(cursor >> CURSOR_OFFSET_BITS),
        Offset(offset.cast_signed()),
    )
}
