//! Dead letters: their headers, which give the origin and the last failure, and the listing of those that are not stored yet.

use std::str::FromStr;

use super::Parts;
use super::catalog::source_of;
use super::group::{Mode, Scope};
use super::work::Work;
use crate::error::Result;
use crate::format::group_notes::{HEAD, Head, Phase, read_jobs};
use crate::log::Log;
use crate::manager::Manager;
use crate::store::protocol::{Progress, Reader};
use crate::store::state::JobId;
use crate::store::{Delivery, Message, Start};
use crate::types::{Offset, to_usize};

const PARTITION: &str = "klog.partition";
const OFFSET: &str = "klog.offset";
const ATTEMPTS: &str = "klog.attempts";
const ERROR: &str = "klog.error";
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
    added.extend([(ATTEMPTS, attempts.to_string()), (ERROR, reason.to_owned())]);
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

/// The attempts of a letter's job, and the error of the last one.
pub(super) fn last_failure(letter: &Message) -> (u32, Option<String>) {
    let error = letter.header(ERROR).map(String::from_utf8_lossy);
    (
        number(letter, ATTEMPTS).unwrap_or(0),
        error.map(String::from),
    )
}

/// Which records of a dead-letter queue were put back or discarded. They stay in the log until their segment is deleted.
#[derive(Debug, Default)]
pub struct Requeued {
    below: Offset,
    /// The offsets below that whose jobs are still dead, in ascending order.
    except: Vec<Offset>,
}

impl Requeued {
    /// Any other log has none. The manager must have loaded the committed offsets.
    pub fn of(manager: &Manager, log: &Log) -> Result<Self> {
        let source = source_of(&log.partition().topic);
        let Some((_, group)) = source.filter(|_| log.config().kind().is_some()) else {
            return Ok(Self::default());
        };
        let noted = manager.noted(log, group)?;
        let committed = noted.position.unwrap_or_default();
        let mut except = Vec::new();
        read_jobs(committed, &noted.notes, |_, job| {
            except.extend((job.phase == Phase::Letter).then_some(job.offset));
        });
        except.sort_unstable();
        let head = noted.notes.get(&HEAD).and_then(|head| Head::parse(head));
        let below = head.map_or(committed, |head| {
            head.requeued.max(head.next).max(committed)
        });
        Ok(Self { below, except })
    }

    /// The offset of the first record that may still be dead.
    #[must_use]
    pub fn first_dead(&self) -> Offset {
        self.except.first().copied().unwrap_or(self.below)
    }

    /// Whether a record was put back or discarded, although an earlier one was not.
    #[must_use]
    pub fn is_amid_dead(&self, offset: Offset) -> bool {
        (self.first_dead()..self.below).contains(&offset)
            && self.except.binary_search(&offset).is_err()
    }
}

fn number<T: FromStr>(letter: &Message, header: &str) -> Option<T> {
    str::from_utf8(letter.header(header)?).ok()?.parse().ok()
}

/// Runs `then` on the group whose dead letters a plain reader lists from the first to the last. Returns `None` for any other reader.
fn with_listed_group<T>(
    parts: &Parts,
    reader: &Reader,
    then: impl FnOnce(Scope<'_>, &Work) -> Result<T>,
) -> Result<Option<T>> {
    let options = &reader.options;
    let lists_all =
        reader.group.is_none() && options.start == Start::Earliest && options.stop_at_end;
    let Some((source, group)) = source_of(&reader.topic).filter(|_| lists_all) else {
        return Ok(None);
    };
    let Some(topic) = parts.catalog.find(source)? else {
        return Ok(None);
    };
    let scope = Scope {
        parts,
        topic: &topic,
        group,
    };
    scope.inspect(|group| match &group.mode {
        Mode::Parallel(work) => then(scope, work).map(Some),
        Mode::Ordered(_) => Ok(None),
    })
}

/// The cursor of a new reader over the dead jobs that a full store has not moved yet. Must precede the choice of its end.
///
/// The cursor is the epoch of the reader's progress, which only a group uses otherwise. It is 0 if nothing is left to list.
pub(super) fn first_cursor(parts: &Parts, reader: &Reader) -> Result<u64> {
    let has_unmoved =
        with_listed_group(parts, reader, |_, work| Ok(!work.jobs.failed().is_empty()))?;
    Ok((has_unmoved == Some(true)).into())
}

/// The next letters of those jobs, for a reader at its end. Raises that end, so that it also gets the jobs that were moved meanwhile.
pub(super) fn list_unmoved(
    parts: &Parts,
    reader: &Reader,
    progress: &mut Progress,
) -> Result<Vec<Delivery>> {
    let first = job_at(std::mem::take(&mut progress.epoch));
    let listed = with_listed_group(parts, reader, |scope, work| {
        progress.places[0].end = work.dead_letters().end;
        let mut letters = Vec::new();
        let mut bytes = 0;
        for (&id, _) in work.jobs.failed().range(first..) {
            if bytes >= LISTING_BYTES {
                progress.epoch = cursor_at(id);
                break;
            }
            if let Some(letter) = work.letter_of(scope, id, reader.options.skip_corrupt)? {
                let letter = Delivery {
                    partition: 0,
                    ..Delivery::unstored(letter)
                };
                bytes += letter.bytes();
                letters.push(letter);
            }
        }
        Ok(letters)
    });
    Ok(listed?.unwrap_or_default())
}

fn cursor_at((lane, offset): JobId) -> u64 {
    ((lane as u64) << CURSOR_OFFSET_BITS) + offset.0.cast_unsigned() + 1
}

fn job_at(cursor: u64) -> JobId {
    let cursor = cursor.saturating_sub(1);
    let offset = cursor % (1 << CURSOR_OFFSET_BITS);
    (
        to_usize(cursor >> CURSOR_OFFSET_BITS),
        Offset(offset.cast_signed()),
    )
}
