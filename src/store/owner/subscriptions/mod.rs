//! The requests of a subscription: it joins, then fetches records in order or takes jobs, answers them, and leaves.
//!
//! The *owner* is the process that executes the requests, and a *session* is the caller's store handle. Each request carries a `Reader`,
//! which describes the whole subscription. So a new owner can serve it without a handover.

mod dead_letters;
mod fetch;
mod member;
mod suspects;
mod tombstones;

use std::sync::Arc;

use once_cell::sync::OnceCell;

use crate::error::{Error, Result};
use crate::log::Isolation;
use crate::store::Start;
use crate::store::owner::context::Context;
use crate::store::owner::groups::Groups;
use crate::store::owner::queue::Requeued;
use crate::store::owner::read::{Cursors, first_to_read, start_of};
use crate::store::owner::sessions::{Session, Sessions};
use crate::store::owner::timers::Timers;
use crate::store::owner::topics::{
    Catalog, Topic, check_group, check_work_group, dead_letter_origin,
};
use crate::store::owner::upkeep::Upkeep;
use crate::store::protocol::{Place, Progress, Reader, Reply};
use crate::types::{Offset, TimestampMs};

/// The most retry delays that a worker may have. They are bounded because each of its requests carries them.
const DELAYS_MAX: usize = 64;

pub(crate) struct Subscriptions {
    context: Arc<Context>,
    sessions: Arc<Sessions>,
    upkeep: Arc<Upkeep>,
    cursors: Arc<Cursors>,
    catalog: Arc<Catalog>,
    groups: Arc<Groups>,
    timers: Arc<Timers>,
    has_resumed_isolations: OnceCell<()>,
}

impl Subscriptions {
    pub(crate) fn new(
        context: &Arc<Context>,
        sessions: &Arc<Sessions>,
        upkeep: &Arc<Upkeep>,
        cursors: &Arc<Cursors>,
        catalog: &Arc<Catalog>,
        groups: &Arc<Groups>,
        timers: &Arc<Timers>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            sessions: Arc::clone(sessions),
            upkeep: Arc::clone(upkeep),
            cursors: Arc::clone(cursors),
            catalog: Arc::clone(catalog),
            groups: Arc::clone(groups),
            timers: Arc::clone(timers),
            has_resumed_isolations: OnceCell::new(),
        }
    }

    /// Opens a subscription, and creates its group if necessary. The reply has the offsets at which it starts and ends.
    pub(crate) fn join(&self, session: &Session, reader: &Reader) -> Result<Reply> {
        check(reader)?;
        self.catalog.refresh()?;
        let origin = dead_letter_origin(&reader.topic).filter(|_| reader.group.is_none());
        if let Some((origin, _)) = origin
            && reader.options.stop_at_end
            && self.catalog.find(&reader.topic)?.is_none()
        {
            // A group without workers has no dead letters to list.
            return self.catalog.topic(origin).map(|_| Reply::Joined {
                instance: 0,
                progress: Progress::default(),
            });
        }
        let topic = self.catalog.topic(&reader.topic)?;
        let options = &reader.options;
        if options.stop_at_end {
            // A short program would otherwise end before the owner's thread has made the sends that were due at its start.
            // That thread also reports a failure.
            let _ = self.timers.fire_all_due(Some(topic.name()));
        }
        let mut progress = Progress {
            // This is 0, unless the reader lists a dead-letter queue and some dead jobs have not been moved there yet.
            epoch: self.first_cursor(reader)?,
            ..Progress::default()
        };
        for (log_index, log) in (0..).zip(topic.logs()) {
            let mut end = Offset::MAX;
            if options.stop_at_end {
                end = start_of(log, Start::Latest)?;
                if log.check_decided(end).is_err() {
                    // An open transaction is not the end. A fetch fails there until it is decided.
                    end = log.readable_end(Isolation::HighWatermark);
                }
            }
            progress.places.push(Place {
                log_index,
                offset: first_to_read(log, options.start)?,
                end,
                missed: 0,
            });
        }
        if origin.is_some() && options.start == Start::Earliest {
            // A reader of a dead-letter queue starts at the first record that is still dead. Earlier ones were requeued or discarded.
            progress.places[0].offset = Requeued::of(self.context.manager(), topic.first_log())?
                .first_dead()
                .max(topic.first_log().start_offset());
        }
        if reader.group.is_some() {
            session.add_member(reader.id.number)?;
            let handle = self.groups.of_member(session, &topic, reader)?;
            let stored = handle.stored();
            let mut locked = handle.lock();
            self.catalog
                .groups()
                .ensure(session, &topic, stored.name(), options.start)?;
            if let Some(assignment) = locked.enter(session, reader)?.assignment() {
                assignment.claim(stored, reader.id, &mut progress)?;
            }
        }
        Ok(Reply::Joined {
            instance: topic.instance(),
            progress,
        })
    }

    /// Replies that there is no record, and has the session woken by the first change of the topic after its signal's `version`.
    /// A worker names the group in which it is idle, if any other worker of that could take its next job as well.
    fn wait(
        &self,
        topic: &Topic,
        session: &Arc<Session>,
        version: u64,
        idle_in: Option<&str>,
    ) -> Result<Reply> {
        topic.first_log().dir_health().check()?;
        topic.signal().enlist(session, version, idle_in);
        if self.context.is_read_only() {
            // Another process makes the writes, so the background thread is woken to watch the files for them.
            self.upkeep.ring();
        }
        Ok(Reply::Empty)
    }
}

fn check(reader: &Reader) -> Result<()> {
    if let Start::Offset(Offset(at @ ..0)) | Start::Time(TimestampMs(at @ ..0)) =
        reader.options.start
    {
        return Err(Error::invalid_argument(format!(
            "a subscription cannot start at {at}; use an offset or a time of at least 0"
        )));
    }
    match (&reader.group, &reader.options.work) {
        (None, None) => Ok(()),
        (None, Some(_)) => Err(Error::invalid_argument("workers need the name of a group")),
        (Some(group), None) => check_group(&reader.topic, group),
        (_, Some(policy)) if policy.attempts == 0 || policy.delays.len() > DELAYS_MAX => {
            Err(Error::invalid_argument(format!(
                "workers need at least 1 attempt, and at most {DELAYS_MAX} delays; the options have {} attempts and {} delays",
                policy.attempts,
                policy.delays.len()
            )))
        }
        (Some(group), Some(_)) => {
            check_group(&reader.topic, group).and_then(|()| check_work_group(&reader.topic, group))
        }
    }
}
