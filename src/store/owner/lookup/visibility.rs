//! Which records of a topic one lookup by key sees.
//!
//! A *session* is one open store handle. It may *defer* its syncs, so that its sends return before they are durable.
//!
//! A result must survive a power cut, unless the session defers its own syncs. So a lookup ignores a send that is still waiting for its
//! sync, and has not returned to its caller. Another session's deferred send has returned, so a lookup sees it, and syncs it first.
//!
//! A transaction sees even the sends that have not returned, and syncs them, because its condition would fail on them otherwise.

use crate::error::Result;
use crate::keys::Visible;
use crate::store::owner::read::MaxAge;
use crate::store::owner::sessions::Session;
use crate::store::owner::topics::Topic;
use crate::types::{Offset, TimestampMs};

/// Whether a lookup is part of a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    Plain,
    /// It will commit on condition that the key is unchanged.
    Transaction,
}

pub(super) struct Visibility<'a> {
    topic: &'a Topic,
    /// False if the session defers its syncs, or if the log is *followed*: opened read-only, so that it cannot be synced.
    needs_durable: bool,
    caller: Caller,
    max_age: MaxAge,
}

impl<'a> Visibility<'a> {
    pub(super) fn new(topic: &'a Topic, session: &Session, caller: Caller) -> Result<Self> {
        topic.logs().iter().try_for_each(|log| topic.refresh(log))?;
        Ok(Self {
            topic,
            needs_durable: !session.defers_sync() && !topic.first_log().has_read_only_manager(),
            caller,
            max_age: MaxAge::of(topic.first_log()),
        })
    }

    /// Runs a search of the key index that sees only these records.
    pub(super) fn look<T>(&self, look: impl FnOnce(Visible<'_>) -> Result<T>) -> Result<T> {
        let end = |log_index| {
            if self.needs_durable && self.caller == Caller::Plain {
                self.topic.returned_below(log_index)
            } else {
                Offset::MAX
            }
        };
        look(Visible {
            end: &end,
            seen_by_all: &|log_index| {
                if self.topic.first_log().has_read_only_manager() {
                    Offset::MAX
                } else {
                    self.topic.returned_below(log_index)
                }
            },
            is_expired: &|time: TimestampMs| self.max_age.has_passed(Some(time.0)),
        })
    }

    /// Makes a result durable that depends on the records of a log below `end`.
    pub(super) fn sync_below(&self, log_index: usize, end: Offset) -> Result<()> {
        let log = &self.topic.logs()[log_index];
        if self.needs_durable && log.published().durable_offset() < end {
            log.flush_appended(end)?;
        }
        Ok(())
    }

    /// Syncs the deferred sends, any of which may have decided the result.
    pub(super) fn sync_all(&self) -> Result<()> {
        let mut log_indexes = 0..self.topic.logs().len();
        log_indexes.try_for_each(|log_index| {
            self.sync_below(log_index, self.topic.returned_below(log_index))
        })
    }
}
