//! Tells a group which of its jobs wait for space, so that such a wait costs no attempt.
//!
//! The caller remembers that a job has waited, because the owner may change meanwhile. Other writes lock no group for this.

use super::Writes;
use crate::error::Result;
use crate::store::Token;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::groups::{Group, not_held};
use crate::store::owner::queue::{JobId, TokenState, WorkQueue};
use crate::store::owner::sessions::Session;
use crate::store::protocol::{Call, Reader, Sender, Write};

/// A waiting write is repeated sooner than this, also on a slow disk. Nobody reports that one was cancelled.
const REPEAT_MS_MAX: i64 = 5000;

/// Whether a call stands for a write that waits through another handle.
pub(super) fn only_reports_wait(write: &Write, call: Call<'_>) -> bool {
    call.sender.is_some_and(|sender| sender.has_waited)
        && call.contender.is_none()
        && write.sends.is_empty()
        && write.timers.is_empty()
        && write.acks.is_empty()
        && write.conditions.is_empty()
}

impl Writes {
    /// Fails with NOT_HELD if the attempt for which a write has waited is over. Its job runs again, and makes that write itself.
    pub(super) fn check_waiting_job(
        &self,
        session: &Session,
        sender: Option<&Sender>,
    ) -> Result<()> {
        let Some((reader, token)) = sender.and_then(Sender::waiting_job) else {
            return Ok(());
        };
        let topic = self.catalog.topic_of(reader)?;
        let handle = self.groups.of_member(session, &topic, reader)?;
        let mut locked = handle.lock();
        match locked.enter(session, reader)?.token_state(*token) {
            TokenState::Held => Ok(()),
            state => Err(not_held(handle.stored(), *token, state)),
        }
    }

    pub(super) fn note_waiting_jobs(
        &self,
        session: &Session,
        write: &Write,
        sender: Option<&Sender>,
        is_refused: bool,
    ) {
        if !is_refused || sender.is_some_and(|sender| !sender.waits()) {
            if let Some((reader, token)) = sender.and_then(Sender::waiting_job) {
                self.with_held_job(session, reader, *token, |_, queue, id| {
                    queue.end_wait_for_space(id);
                });
            }
        } else {
            let timeout_ms = sender.and_then(|sender| sender.timeout_ms);
            let within_ms = timeout_ms.map_or(REPEAT_MS_MAX, |ms| ms.min(REPEAT_MS_MAX));
            let marked = sender.and_then(|sender| sender.job.as_ref());
            for (reader, token) in write.acks.iter().chain(marked) {
                self.with_held_job(session, reader, *token, |_, queue, id| {
                    queue.note_wait_for_space(id, within_ms);
                });
            }
        }
    }

    pub(super) fn with_held_job(
        &self,
        session: &Session,
        reader: &Reader,
        token: Token,
        then: impl FnOnce(StoredGroup<'_>, &mut WorkQueue, JobId),
    ) {
        if let Ok(topic) = self.catalog.topic_of(reader)
            && let Ok(handle) = self.groups.of_member(session, &topic, reader)
            && let Some(queue) = handle.lock().load().ok().and_then(Group::queue)
            && queue.jobs().token_state(token) == TokenState::Held
        {
            then(handle.stored(), queue, queue.jobs().id_of(token));
        }
    }
}
