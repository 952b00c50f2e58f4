//! Lists the dead jobs that a full store has not moved to their dead-letter queue yet.
//!
//! A program lists the *letters*, the records of that queue, by reading it from its start to its end without a group. It must see the
//! unmoved jobs too, so it gets them after the last stored letter.
//!
//! Its *cursor* over those jobs travels with each request in `Progress::epoch`, a field that only a reader with a group needs otherwise.
//! The cursor is 0 if nothing is left to list, and otherwise 1 more than the encoded id of the next job.

use super::Subscriptions;
use crate::error::Result;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::groups::Mode;
use crate::store::owner::queue::{JobId, Jobs, WorkQueue};
use crate::store::owner::read::OnCorruption;
use crate::store::owner::topics::dead_letter_origin;
use crate::store::protocol::{Progress, Reader};
use crate::store::{Delivery, Start};
use crate::types::{Offset, to_usize};

/// A cursor has a job's offset in this many low bits, and the index of its log, its `source`, above. No partition gets near that offset.
const CURSOR_OFFSET_BITS: u32 = 51;
/// A reply ends with the letter that takes it beyond this size.
const LISTING_BYTES: usize = 1 << 20;

impl Subscriptions {
    /// The cursor of a new reader. Must precede the choice of its end, or a job that is moved in between would be missing.
    pub(super) fn first_cursor(&self, reader: &Reader) -> Result<u64> {
        let has_unmoved =
            self.with_listed_group(reader, |_, queue| Ok(queue.dead().awaits_move()))?;
        Ok((has_unmoved == Some(true)).into())
    }

    /// Returns the next unmoved jobs as letters, for a reader that has reached the end of the stored ones.
    pub(super) fn list_unmoved(
        &self,
        reader: &Reader,
        progress: &mut Progress,
    ) -> Result<Vec<Delivery>> {
        let cursor = std::mem::take(&mut progress.epoch);
        let listed = self.with_listed_group(reader, |stored, queue| {
            // The reader must also get the jobs that were moved since it has chosen its end.
            progress.places[0].end = queue.dead().unread_letters().end;
            let mut letters = Vec::new();
            let mut bytes = 0;
            for id in queue.dead().in_place_from(job_at(queue.jobs(), cursor)) {
                if bytes >= LISTING_BYTES {
                    progress.epoch = cursor_at(id);
                    break;
                }
                if let Some(letter) =
                    queue.letter_of(stored, id, OnCorruption::of(&reader.options))?
                {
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

    /// Runs `then` on the group whose dead letters the reader lists. Returns `None` for any other reader.
    fn with_listed_group<T>(
        &self,
        reader: &Reader,
        then: impl FnOnce(StoredGroup<'_>, &WorkQueue) -> Result<T>,
    ) -> Result<Option<T>> {
        let options = &reader.options;
        let lists_all =
            reader.group.is_none() && options.start == Start::Earliest && options.stop_at_end;
        let Some((origin, group)) = dead_letter_origin(&reader.topic).filter(|_| lists_all) else {
            return Ok(None);
        };
        let Some(topic) = self.catalog.find(origin)? else {
            return Ok(None);
        };
        let handle = self.groups.named(&topic, group);
        handle.inspect(|group| match group.mode() {
            Mode::Parallel(queue) => then(handle.stored(), queue).map(Some),
            Mode::Ordered(_) => Ok(None),
        })
    }
}

fn cursor_at(id: JobId) -> u64 {
    ((id.source.index() as u64) << CURSOR_OFFSET_BITS) + id.offset.0.cast_unsigned() + 1
}

fn job_at(jobs: &Jobs, cursor: u64) -> JobId {
    let cursor = cursor.saturating_sub(1);
    let offset = cursor % (1 << CURSOR_OFFSET_BITS);
    jobs.source(to_usize(cursor >> CURSOR_OFFSET_BITS))
        .job(Offset(offset.cast_signed()))
}
