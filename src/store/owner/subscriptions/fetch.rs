//! Fetches records for a subscription that reads in order, with or without a group.
//!
//! The *owner*, the process that executes the requests, keeps no position for it. Each request carries the subscription's *progress*,
//! and the reply returns that. It has a *place* in each partition: the next offset, and the end at which the subscription stops, which
//! is the highest offset for an endless one. In a group, the progress also has an *epoch*, which names the member's assignment.
//! Each record gets a *token* with that epoch, by which the member acknowledges it.
//!
//! An I/O error can lose the unsynced end of a log, and other records then reuse those offsets. So a request also carries a *view*,
//! which identifies the records that it has seen. The *session* is the caller's store handle.
//!
//! A reader of a dead-letter queue without a group lists the jobs that are still dead. It skips the *letters* that an operator has
//! requeued or discarded. At its end it also gets the dead jobs that a full store has not moved to that queue yet.

use std::sync::Arc;

use super::{Subscriptions, tombstones};
use crate::error::{Error, ErrorKind, Result};
use crate::log::Log;
use crate::manager::Manager;
use crate::store::owner::groups::{Group, GroupHandle};
use crate::store::owner::queue::Requeued;
use crate::store::owner::read::{
    Bounds, MaxAge, OnCorruption, check_no_open_transaction, visible_end,
};
use crate::store::owner::sessions::Session;
use crate::store::owner::topics::Topic;
use crate::store::owner::views;
use crate::store::protocol::{Call, Place, Progress, Reader, Reply, View};
use crate::store::{Delivery, Start, Token};
use crate::types::Offset;

/// A fetch ends with the partition that takes it beyond this size.
const FETCH_BYTES: usize = 128 << 10;
/// A partition's turn, which is short enough for a slow consumer to reach the others.
const TURN_RECORDS: usize = 256;

impl Subscriptions {
    /// Never blocks. Replies with the new progress if that has changed, even without records. Otherwise it fails with END at the
    /// subscription's end, or replies `Empty` and has the session woken.
    pub(crate) fn fetch(
        &self,
        session: &Arc<Session>,
        reader: &Reader,
        mut progress: Progress,
        call: Call<'_>,
    ) -> Result<Reply> {
        let at_end = || Error::fixed(ErrorKind::End, "the subscription has reached its end");
        // The reader of a dead-letter queue that does not exist has no places.
        if progress.places.is_empty() {
            return Err(at_end());
        }
        let topic = self.catalog.topic_of(reader)?;
        // The version precedes the read, so that a send in between still wakes the session.
        let version = topic.signal().version();
        // A fetch has a single view, which covers all partitions.
        let view = call.view(0);
        let mut has_moved = rewind_replaced(&topic, view, &mut progress)?;
        let handle = (reader.group.as_ref())
            .map(|_| self.groups.of_member(session, &topic, reader))
            .transpose()?;
        if let Some(handle) = &handle
            && !may_receive(handle, session, reader, &mut progress, has_moved)?
        {
            return self.wait(&topic, session, version, None);
        }
        let start_time = tombstones::start_time(&topic, reader, &mut progress)?;
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut visited = 0;
        // An error is returned only if nothing was read before it. The next fetch meets it again.
        let mut failure = None;
        for place in progress.places.iter_mut().take(topic.logs().len()) {
            let log = log_at(&topic, place)?;
            if place.offset >= log.last_stable_offset() {
                // A read-only store must look for what the owner has appended.
                topic.refresh(log)?;
            }
            let before = *place;
            let count = records.len();
            // An operator may have truncated the log between two owners.
            place.offset = place.offset.min(log.end_offset());
            let mut end = visible_end(log, session);
            if handle.is_some() {
                end = unpinned_end(&topic, place, end);
            }
            let bounds = Bounds {
                end,
                records: TURN_RECORDS,
                on_corruption: OnCorruption::of(&reader.options),
                max_age: MaxAge::of(log),
            };
            failure = self.cursors.read(log, place, bounds, &mut records).err();
            let (offsets, found) = (before.offset..place.offset, records.len() - count);
            if let Some(since) = start_time
                && let Err(error) = tombstones::check(log, since, offsets, found)
            {
                records.truncate(count);
                *place = before;
                failure = Some(error);
            }
            if reader.group.is_none()
                && reader.options.start == Start::Earliest
                && records.len() > count
            {
                // This drops the letters that were requeued or discarded between dead ones. Only a dead-letter queue has any, and
                // it has one partition. A reader with another start has asked for the records themselves.
                let requeued = Requeued::of(self.context.manager(), log)?;
                records.retain(|record| !requeued.is_amid_dead(record.offset));
            }
            bytes += records[count..]
                .iter()
                .map(|one| one.bytes())
                .sum::<usize>();
            if reader.group.is_some() {
                add_tokens(&mut records[count..], reader, place, progress.epoch);
            }
            has_moved |= *place != before;
            visited += usize::from(failure.is_none());
            if failure.is_some() || bytes >= FETCH_BYTES {
                break;
            }
        }
        if let Some(handle) = &handle
            && !hand_over(self.context.manager(), handle, reader, &records, &progress)?
        {
            return self.wait(&topic, session, version, None);
        }
        // The next fetch starts with the partitions that this one has not reached.
        progress.places.rotate_left(visited);
        let is_at_end = progress.places.iter().all(|at| at.offset >= at.end);
        // In a dead-letter queue, the epoch is the cursor over the dead jobs that were not moved yet, and 0 if there are none left.
        let lists_unmoved = reader.group.is_none() && start_time.is_none() && progress.epoch != 0;
        if is_at_end && !has_moved && failure.is_none() && lists_unmoved {
            records = self.list_unmoved(reader, &mut progress)?;
            has_moved = true;
        }
        // A reader that starts at the log end offset needs a view before its first record.
        if call.wants_view && (has_moved || view.is_none()) {
            let view = views::after_read(&self.context, &topic, 0..topic.logs().len())?;
            return Ok(Reply::RecordsIn {
                records,
                progress,
                view,
                max_age_ms: MaxAge::length_ms(topic.first_log()),
            });
        }
        match failure {
            _ if has_moved => Ok(Reply::Records { records, progress }),
            Some(error) => Err(error),
            None if is_at_end => Err(at_end()),
            None => {
                check_not_held_back(&topic, &progress)?;
                self.wait(&topic, session, version, None)
            }
        }
    }
}

/// Gives the `records` that a member has read at `place` the tokens by which it acknowledges them.
fn add_tokens(records: &mut [Delivery], reader: &Reader, place: &Place, epoch: u64) {
    for record in records {
        record.token = Token {
            member: reader.id,
            log_index: place.log_index,
            offset: record.offset.0,
            serial: epoch,
        };
    }
}

fn log_at<'a>(topic: &'a Topic, place: &Place) -> Result<&'a Arc<Log>> {
    topic.logs().get(place.log_index as usize).ok_or_else(|| {
        Error::invalid_argument(format!(
            "topic {} has no partition {}",
            topic.name(),
            place.log_index
        ))
    })
}

/// Fails if an open transaction keeps a subscription from its end. An endless one waits for the transaction.
fn check_not_held_back(topic: &Topic, progress: &Progress) -> Result<()> {
    for place in &progress.places {
        if place.offset < place.end && place.end != Offset::MAX {
            check_no_open_transaction(log_at(topic, place)?, place.offset)?;
        }
    }
    Ok(())
}

/// Whether a member gets records now. One member of a group at a time does, and the others wait until that one has gone.
fn may_receive(
    handle: &GroupHandle<'_>,
    session: &Session,
    reader: &Reader,
    progress: &mut Progress,
    has_rewound: bool,
) -> Result<bool> {
    let mut locked = handle.lock();
    let group = locked.enter(session, reader)?;
    let Some(assignment) = group.assignment() else {
        return Ok(false);
    };
    if has_rewound {
        // Acknowledging a replaced record would skip the new one, so the member restarts at the committed offsets.
        assignment.restart(handle.stored(), reader.id, progress.epoch)?;
    }
    let is_active = assignment.claim(handle.stored(), reader.id, progress)?;
    Ok(is_active && !group.is_paused())
}

/// How far below `end` a member may read a partition. It stops before a job that must not start yet.
fn unpinned_end(topic: &Topic, place: &Place, end: Offset) -> Offset {
    // A job beyond this turn holds nobody back yet. If gaps bring it within reach, `hand_over` finds it.
    let reach = place.offset.0.saturating_add_unsigned(TURN_RECORDS as u64);
    let turn = place.offset..end.min(Offset(reach));
    let pinned = topic.pins().first_held_back(place.log_index as usize, turn);
    pinned.unwrap_or(end)
}

/// Tells the group that its member gets these records. Returns false if one was pinned during the read, so that it must get none. The
/// check of the tombstones also follows the read, which a removal may have overlapped.
fn hand_over(
    manager: &Manager,
    handle: &GroupHandle<'_>,
    reader: &Reader,
    records: &[Delivery],
    progress: &Progress,
) -> Result<bool> {
    let mut locked = handle.lock();
    if let Some(group) = locked.in_memory() {
        group.check_tombstones(manager, handle.stored(), reader.id)?;
    }
    if records.is_empty() {
        return Ok(true);
    }
    let pins = handle.stored().topic().pins();
    let is_pinned =
        |record: &Delivery| pins.holds_back(record.token.log_index as usize, record.offset);
    if records.iter().any(is_pinned) {
        return Ok(false);
    }
    if let Some(assignment) = locked.in_memory().and_then(Group::assignment) {
        assignment.note_delivered(progress);
    }
    Ok(true)
}

/// Moves the places back that are beyond records which were replaced since they were read. Returns whether there were any.
fn rewind_replaced(topic: &Topic, view: Option<&View>, progress: &mut Progress) -> Result<bool> {
    let mut has_rewound = false;
    for place in &mut progress.places {
        let replaced = views::replaced_from(view, topic, place.log_index)?;
        has_rewound |= place.offset > replaced;
        place.offset = place.offset.min(replaced);
    }
    Ok(has_rewound)
}
