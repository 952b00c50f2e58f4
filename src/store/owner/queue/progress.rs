//! Reads the progress of a group of workers in one log, for callers that have only a manager and do not load the group.
//!
//! Workers finish records in any order. So the committed offset is that of the first unfinished record, and klog stores *notes* beside it:
//! the *head* note says how far the group has read, and the others list its *jobs*, the records that it has read and not finished.
//!
//! A record that has failed for good is copied to the group's dead-letter queue, as a *letter*. It is *dead* until an operator discards it,
//! or puts it back to run again.

use crate::error::Result;
use crate::format::group_notes::{HEAD, Head, Phase, read_jobs};
use crate::log::Log;
use crate::manager::Manager;
use crate::store::owner::queue::SourceState;
use crate::store::owner::topics::{dead_letter_origin, is_own_dead_letters};
use crate::store::owner::views::identity;
use crate::types::Offset;

/// Which records of a dead-letter queue were put back or discarded. They stay in the log until their segment is deleted.
#[derive(Debug, Default)]
pub struct Requeued {
    /// The letters from this offset on are still dead.
    below: Offset,
    /// The offsets before `below` whose letters are still dead, in ascending order.
    except: Vec<Offset>,
}

impl Requeued {
    /// Reads the state of a dead-letter queue. For any other log the result is empty. The manager must have loaded the committed offsets.
    pub fn of(manager: &Manager, log: &Log) -> Result<Self> {
        let origin = dead_letter_origin(&log.partition().topic);
        // The store gives each dead-letter queue a topic kind (queue, history and so on). A topic without one merely has a matching name.
        let Some((_, group)) = origin.filter(|_| log.config().kind().is_some()) else {
            return Ok(Self::default());
        };
        let noted = manager.noted(log, group)?;
        let committed = noted.position.unwrap_or_default();
        let mut except = Vec::new();
        read_jobs(committed, &noted.notes, |_, job| {
            except.extend((job.phase == Phase::Letter).then_some(job.offset));
        });
        except.sort();
        // The head note has the end of the requeued letters, and how far the group has read.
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

    /// Whether the record at `offset` was put back or discarded, although an earlier record is still dead.
    #[must_use]
    pub fn is_amid_dead(&self, offset: Offset) -> bool {
        (self.first_dead()..self.below).contains(&offset)
            && self.except.binary_search(&offset).is_err()
    }
}

/// The offset from which a store's group has work left in `log`, or `None` if it has no offset there. The manager must have loaded the
/// committed offsets.
///
/// This is the committed offset, unless dead or requeued jobs hold that back because a full store had no space for their letters.
pub fn backlog_start(manager: &Manager, log: &Log, group: &str) -> Result<Option<Offset>> {
    let noted = manager.noted(log, group)?;
    let Some(committed) = noted.position else {
        return Ok(None);
    };
    let state = SourceState::load(committed, &noted.notes, &*identity(log)?, log.end_offset());
    Ok(Some(state.map_or(committed, |state| {
        state.backlog_start().max(committed)
    })))
}

/// How many requeued jobs a group has in its dead-letter queue `log`. The manager must have loaded the committed offsets.
pub fn requeued_count(manager: &Manager, log: &Log, group: &str) -> Result<u64> {
    let noted = manager.noted(log, group)?;
    let committed = noted.position.unwrap_or_default();
    let Some(state) =
        SourceState::load(committed, &noted.notes, &*identity(log)?, log.end_offset())
    else {
        return Ok(0);
    };
    let unread = manager.count_records(log, state.next()..state.requeued())?;
    Ok(unread + state.jobs().filter(|job| !state.is_set_aside(job)).count() as u64)
}

/// How many of a log's records after its committed offset a group of workers has finished.
pub(crate) fn finished_ahead(manager: &Manager, log: &Log, group: &str) -> Result<u64> {
    let noted = manager.noted(log, group)?;
    let Some(committed) = noted.position else {
        return Ok(0);
    };
    let Some(state) =
        SourceState::load(committed, &noted.notes, &*identity(log)?, log.end_offset())
    else {
        return Ok(0);
    };
    let start = committed.max(log.start_offset());
    let read = manager.count_records(log, start..state.next().max(start))?;
    let unfinished = state.offsets().filter(|offset| *offset >= start).count();
    Ok(read.saturating_sub(unfinished as u64))
}

/// Whether a group has records in a queue that will run without an operator: unlike dead jobs, and letters that are not requeued.
pub(crate) fn has_live_jobs(manager: &Manager, log: &Log, group: &str) -> Result<bool> {
    let noted = manager.noted(log, group)?;
    let committed = noted.position.unwrap_or_default();
    let head = noted.notes.get(&HEAD).and_then(|head| Head::parse(head));
    let (next, requeued) = head.map_or((committed, committed), |head| (head.next, head.requeued));
    let end = if is_own_dead_letters(&log.partition().topic, group) {
        requeued
    } else {
        log.end_offset()
    };
    let mut has_live = next < end;
    if !has_live {
        read_jobs(committed, &noted.notes, |_, job| {
            has_live |= !matches!(job.phase, Phase::Failed | Phase::Letter);
        });
    }
    Ok(has_live)
}
