//! The requests that only a member of a group makes: take jobs, answer a record, and leave.
//!
//! A delivery carries a *token*, which names its record and the request or assignment under which the member got it. An answer counts
//! only while that token is still held, so a worker whose time limit has passed cannot finish a job that another one runs.
//!
//! A *member* is a subscription with a group, and its *session* is its store handle. A member either reads in order or is a *worker*.

use std::sync::Arc;

use super::Subscriptions;
use crate::error::{Error, ErrorKind, Result};
use crate::store::owner::groups::{Group, not_held};
use crate::store::owner::queue::{Finishing, TokenState, WorkQueue, Worker};
use crate::store::owner::read::OnCorruption;
use crate::store::owner::read::check_no_open_transaction;
use crate::store::owner::sessions::Session;
use crate::store::protocol::{Progress, Reader, Reply, Take, View};
use crate::store::{Nack, Token};
use crate::types::Offset;

impl Subscriptions {
    /// Returns `None` if the subscription reads in order.
    fn worker_of<'a>(&'a self, session: &'a Session, reader: &'a Reader) -> Option<Worker<'a>> {
        Some(Worker {
            session,
            isolations: self.sessions.isolations(),
            member: reader.id,
            policy: reader.options.work.as_ref()?,
            on_corruption: OnCorruption::of(&reader.options),
        })
    }

    /// Gives a worker up to `take.max` jobs. `take.serial` numbers its requests, and `take.confirmed` is the last whose reply it has seen.
    pub(crate) fn take(
        &self,
        session: &Arc<Session>,
        reader: &Reader,
        take: Take,
    ) -> Result<Reply> {
        self.resume_isolations()?;
        let mut reply = self.try_take(session, reader, take)?;
        // The first step can end the isolation of another group's job, and the second begin one for this group.
        for _ in 0..2 {
            if !matches!(reply, Reply::Empty) || !self.advance_isolation(reader)? {
                break;
            }
            reply = self.try_take(session, reader, take)?;
        }
        Ok(reply)
    }

    /// Must precede the start of any job for a request.
    fn begin_take<'g, 'w>(
        &'w self,
        session: &'w Session,
        reader: &'w Reader,
        group: &'g mut Group,
        take: Take,
    ) -> Result<(&'g mut WorkQueue, Worker<'w>)> {
        let latest = group.note_request(reader.id, take.serial);
        // A request that the worker has given up may arrive after its next one, and must start nothing.
        let is_outdated = latest > Some(take.serial);
        let (Some(queue), Some(worker), false) =
            (group.queue(), self.worker_of(session, reader), is_outdated)
        else {
            return Err(Error::invalid_argument(
                "the request for work is outdated, or not a worker's",
            ));
        };
        // The worker may not have seen the replies to its last requests, and then does not run their jobs.
        if latest != Some(take.confirmed) {
            queue.take_back(reader.id, take.confirmed);
        }
        Ok((queue, worker))
    }

    fn try_take(&self, session: &Arc<Session>, reader: &Reader, take: Take) -> Result<Reply> {
        let topic = self.catalog.topic_of(reader)?;
        let version = topic.signal().version();
        let handle = self.groups.of_member(session, &topic, reader)?;
        let stored = handle.stored();
        let mut locked = handle.lock();
        let group = locked.enter(session, reader)?;
        group.check_tombstones(self.context.manager(), stored, reader.id)?;
        let is_paused = group.is_paused();
        let (queue, worker) = self.begin_take(session, reader, group, take)?;
        // A paused group starts nothing, but its jobs still expire and become dead letters.
        let max = if is_paused { 0 } else { take.max };
        let mut taken = queue.take(stored, worker, Take { max, ..take }, &Finishing::default());
        if reader.options.stop_at_end && taken.as_ref().is_ok_and(Vec::is_empty) {
            if queue.is_done() {
                // The other workers that wait for the end have reached it too.
                stored.wake();
                for log in topic.logs() {
                    check_no_open_transaction(log, log.last_stable_offset())?;
                }
                taken = Err(Error::new(ErrorKind::End, "no record is unfinished"));
            } else {
                queue.wake_at_next_finish();
            }
        }
        queue.report_failures(stored, session);
        let is_idle = taken.as_ref().is_ok_and(Vec::is_empty);
        let blocked = if is_idle {
            queue.blocker(is_paused)
        } else {
            None
        };
        queue.report_blockage(stored, session, blocked);
        let has_more = queue.may_have_ready_job();
        self.upkeep
            .note_take(topic.signal(), stored.name(), version, has_more);
        let idle_in = (!has_more && !reader.options.stop_at_end).then(|| stored.name());
        match taken? {
            records if records.is_empty() => self.wait(&topic, session, version, idle_in),
            records => Ok(Reply::Records {
                records,
                progress: Progress::default(),
            }),
        }
    }

    /// Acknowledges jobs, and then gives the worker up to `take.max` others, with one write.
    ///
    /// Only the acknowledgements can fail it. A worker without a job follows with [`Self::take`], which then waits, finds the end, or
    /// returns the error that has kept the job from starting.
    pub(crate) fn exchange(
        &self,
        session: &Session,
        reader: &Reader,
        acks: &[Token],
        take: Take,
    ) -> Result<Reply> {
        let knows_isolations = self.resume_isolations().is_ok();
        let topic = self.catalog.topic_of(reader)?;
        let handle = self.groups.of_member(session, &topic, reader)?;
        let stored = handle.stored();
        let mut locked = handle.lock();
        let group = locked.enter(session, reader)?;
        let checked = group.check_tombstones(self.context.manager(), stored, reader.id);
        let may_start = knows_isolations && !group.is_paused() && checked.is_ok();
        let (queue, worker) = self.begin_take(session, reader, group, take)?;
        let mut finishing = Finishing::default();
        for &token in acks {
            match queue.jobs().token_state(token) {
                TokenState::Held => finishing.add(token),
                TokenState::Finished => {}
                TokenState::Lost => return Err(not_held(stored, token, TokenState::Lost)),
            }
        }
        let taken = may_start.then(|| queue.take(stored, worker, take, &finishing));
        let records = if let Some(Ok(records)) = taken {
            records
        } else {
            if let Err(error) = queue.acknowledge_all(stored, &finishing) {
                return Err(locked.after_failed_commit(error));
            }
            Vec::new()
        };
        queue.report_failures(stored, session);
        if !records.is_empty() {
            queue.report_blockage(stored, session, None);
        }
        Ok(Reply::Records {
            records,
            progress: Progress::default(),
        })
    }

    /// Acknowledges a record, or with a `nack` ends its attempt. The `view` identifies the records that the member has seen in that log,
    /// because an I/O error can lose unsynced records, whose offsets are then reused.
    pub(crate) fn answer(
        &self,
        session: &Session,
        reader: &Reader,
        token: Token,
        nack: Option<&Nack>,
        view: Option<&View>,
    ) -> Result<Reply> {
        let topic = self.catalog.topic_of(reader)?;
        let handle = self.groups.of_member(session, &topic, reader)?;
        let stored = handle.stored();
        let mut locked = handle.lock();
        let group = locked.enter(session, reader)?;
        if let Some(queue) = group.queue() {
            queue.report_failures(stored, session);
        }
        let state = group.token_state_in(stored, token, view)?;
        // A repeated acknowledgement finds its record finished, and succeeds.
        if let Some((queue, worker)) = group.queue().zip(self.worker_of(session, reader)) {
            let id = queue.jobs().id_of(token);
            match (state, nack) {
                (TokenState::Held, None) => queue.acknowledge(stored, id)?,
                (TokenState::Held, Some(nack)) => queue.nack(stored, worker, id, nack)?,
                // An exchange whose write has failed may have finished it.
                (TokenState::Finished, None) => queue.store(stored)?,
                _ => return Err(not_held(stored, token, state)),
            }
            return Ok(Reply::Done);
        }
        let (Some(assignment), None) = (group.assignment(), nack) else {
            return Err(Error::invalid_argument(
                "only a worker can retry, reject or postpone a record; a subscription in order repeats it after subscribing again",
            ));
        };
        match state {
            TokenState::Held => assignment.acknowledge(stored, token).map(|()| Reply::Done),
            // An operator has moved the group past the record, so the member must drop what it has read ahead.
            TokenState::Finished if assignment.has_skipped(token) => Ok(Reply::Reset),
            TokenState::Finished => Ok(Reply::Done),
            TokenState::Lost => Err(not_held(stored, token, state)),
        }
    }

    /// Whether a worker still holds a record. It first ends the time limits that have passed, because all workers may hang.
    pub(crate) fn is_held(&self, session: &Session, reader: &Reader, token: Token) -> Result<bool> {
        let topic = self.catalog.topic_of(reader)?;
        let handle = self.groups.of_member(session, &topic, reader)?;
        let mut locked = handle.lock();
        let group = locked.enter(session, reader)?;
        if let Some(queue) = group.queue() {
            queue.report_failures(handle.stored(), session);
        }
        Ok(group.token_state(token) == TokenState::Held)
    }

    /// Makes sure that the attempt of a held record is not its last. The worker's program has begun to stop.
    pub(crate) fn spare_attempt(
        &self,
        session: &Session,
        reader: &Reader,
        token: Token,
    ) -> Result<()> {
        let topic = self.catalog.topic_of(reader)?;
        let handle = self.groups.of_member(session, &topic, reader)?;
        let mut locked = handle.lock();
        let group = locked.load()?;
        let is_held = group.token_state(token) == TokenState::Held;
        match group.queue().zip(reader.options.work.as_ref()) {
            Some((queue, policy)) if is_held => {
                let id = queue.jobs().id_of(token);
                queue.spare_attempt(handle.stored(), id, policy)
            }
            _ => Ok(()),
        }
    }

    /// Takes back what a worker holds beyond `held`, the log indexes and offsets of its tokens. A disk failure has lost its answers
    /// to those records.
    pub(crate) fn keep_only(
        &self,
        session: &Session,
        reader: &Reader,
        held: &[(u32, Offset)],
    ) -> Result<()> {
        let topic = self.catalog.topic_of(reader)?;
        let handle = self.groups.of_member(session, &topic, reader)?;
        let mut locked = handle.lock();
        let Some(queue) = locked.enter(session, reader)?.queue() else {
            return Ok(());
        };
        let ids = held
            .iter()
            .map(|&(index, offset)| queue.jobs().source(index as usize).job(offset));
        let kept = ids.collect();
        queue.keep_only(handle.stored(), reader.id, &kept)
    }

    pub(crate) fn leave(&self, session: &Session, reader: &Reader) -> Result<()> {
        self.sessions.remove_member(session, reader.id.number);
        let topic = self.catalog.topic_of(reader)?;
        let handle = self
            .groups
            .named(&topic, reader.group.as_deref().unwrap_or_default());
        let mut locked = handle.lock();
        let group = locked.leave(reader)?;
        let mut is_needed = group.has_members();
        if let Some(queue) = group.queue() {
            queue.report_failures(handle.stored(), session);
            if let Err(error) = queue.store(handle.stored()) {
                return Err(locked.after_failed_commit(error));
            }
            // Dead jobs that await their move stay in memory, because the stored state may have no space for their errors.
            is_needed |= queue.dead().awaits_move();
        }
        if !is_needed {
            locked.unload();
        }
        Ok(())
    }
}
