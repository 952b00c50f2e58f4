//! Executes a call once, by passing its request to the part that owns it.
//!
//! The caller is a *session*: one open store handle. A remote one, a *client*, sends its call again if it gets no reply. So a change
//! that must not be made twice is first recorded in a *receipt*, in the client's own file, at the place that the call's *ticket* names.
//! If the receipt and the logs show that an earlier attempt has taken effect, the reply of that attempt is returned instead.

use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::manager::read_stored_limit;
use crate::store::owner::admin::{Administration, store_limit};
use crate::store::owner::context::Context;
use crate::store::owner::gate::Gate;
use crate::store::owner::jobs::JobRequests;
use crate::store::owner::lookup::{KeyWaits, Lookups};
use crate::store::owner::receipts::{Receipt, ReceiptPlace, ReceiptWriter};
use crate::store::owner::recovery::Recovery;
use crate::store::owner::repeats::Repeats;
use crate::store::owner::report::Reports;
use crate::store::owner::sessions::Session;
use crate::store::owner::subscriptions::Subscriptions;
use crate::store::owner::timers::Timers;
use crate::store::owner::topics::{Catalog, declare};
use crate::store::owner::upkeep::Upkeep;
use crate::store::owner::views;
use crate::store::owner::write::Writes;
use crate::store::protocol::{Call, JobsRequest, REVISION, Reply, Request, outcome_unknown};

/// The parts of the *engine*, which executes a store's requests. This struct has no state of its own.
pub(super) struct Requests {
    pub(super) context: Arc<Context>,
    pub(super) upkeep: Arc<Upkeep>,
    pub(super) gate: Arc<Gate>,
    pub(super) catalog: Arc<Catalog>,
    pub(super) recovery: Arc<Recovery>,
    pub(super) timers: Arc<Timers>,
    pub(super) lookups: Lookups,
    pub(super) key_waits: KeyWaits,
    pub(super) writes: Writes,
    pub(super) subscriptions: Subscriptions,
    pub(super) jobs: JobRequests,
    pub(super) admin: Administration,
    pub(super) reports: Reports,
    pub(super) repeats: Repeats,
}

impl Requests {
    pub(super) fn execute(&self, session: &Arc<Session>, call: Call<'_>) -> Result<Reply> {
        let _watched = self.context.handler_clock().watch(call.request);
        let place = call
            .ticket
            .map(|ticket| ReceiptPlace::open(&self.context, session, ticket));
        if let Some(place) = &place
            && call.ticket.is_some_and(|ticket| ticket.is_repeated)
            && let Some(reply) = self.earlier_reply(session, call.request, place)?
        {
            return Ok(reply);
        }
        // A local call needs no receipt, because its caller dies together with this process.
        if call.request.is_repeatable() || !session.peer().is_remote() {
            let reply = self.dispatch(session, call, None);
            // The reply may show a part of a transaction. The caller's next call must see the rest.
            self.context.await_publishing();
            return reply;
        }
        // On a full disk the receipt may not fit. The client may then repeat the call without a ticket.
        let Ok(place) = place.transpose() else {
            return Ok(Reply::NoReceipt);
        };
        let writer = ReceiptWriter::new(&self.context, session, place);
        match self.dispatch(session, call, Some(&writer)) {
            Err(_) if writer.has_failed() => Ok(Reply::NoReceipt),
            reply => reply,
        }
    }

    /// Returns `None` if the earlier attempt has had no effect. After any error, its outcome is unknown.
    fn earlier_reply(
        &self,
        session: &Arc<Session>,
        request: &Request,
        place: &Result<ReceiptPlace>,
    ) -> Result<Option<Reply>> {
        let place = place.as_ref().map_err(outcome_unknown)?;
        let Some(intent) = place.read().map_err(outcome_unknown)? else {
            return Ok(None);
        };
        let reply = self.repeats.earlier_reply(session, request, &intent);
        // A log that is still loading can tell later, so the client waits for that.
        reply.map_err(|e| {
            self.recovery
                .while_loading(&e)
                .unwrap_or_else(|| outcome_unknown(e))
        })
    }

    fn dispatch(
        &self,
        session: &Arc<Session>,
        call: Call<'_>,
        receipt: Receipt<'_>,
    ) -> Result<Reply> {
        if self.context.is_read_only() && !call.request.only_reads() {
            let text = format!(
                "{} is open read-only, by request or because it is a broker's directory; read it without a group",
                self.context.dir().display()
            );
            return Err(Error::new(ErrorKind::ReadOnly, text));
        }
        let subscriptions = &self.subscriptions;
        let done = |()| Reply::Done;
        let reply = match call.request {
            Request::Declare {
                topic,
                kind,
                options,
            } => declare(&self.catalog, &self.upkeep, session, topic, *kind, options).map(done),
            Request::Write(write) => self.writes.write(session, write, call, receipt),
            Request::Get { topic, key } => {
                self.look_up(|| self.lookups.get(session, call, topic, key))
            }
            Request::Keys { topic, request } => {
                self.look_up(|| self.lookups.execute(session, call, topic, request))
            }
            Request::EndOffsets { topic } => {
                self.look_up(|| self.lookups.end_offsets(session, topic))
            }
            Request::WaitForKey(wait) => self.key_waits.attempt(session, wait),
            Request::EndKeyWaits(numbers) => {
                self.key_waits.end(session, numbers);
                Ok(Reply::Done)
            }
            Request::Join(reader) => subscriptions.join(session, reader),
            Request::Fetch { reader, progress } => {
                subscriptions.fetch(session, reader, progress.clone(), call)
            }
            Request::Take { reader, take } => subscriptions.take(session, reader, *take),
            Request::Answer {
                reader,
                token,
                nack,
            } => subscriptions.answer(session, reader, *token, nack.as_ref(), call.view(0)),
            Request::Exchange { reader, acks, take } => {
                subscriptions.exchange(session, reader, acks, *take)
            }
            Request::Holds { reader, held } => {
                subscriptions.keep_only(session, reader, held).map(done)
            }
            Request::IsHeld { reader, token } => Ok(Reply::Count(
                subscriptions.is_held(session, reader, *token)?.into(),
            )),
            Request::SpareAttempt { reader, token } => subscriptions
                .spare_attempt(session, reader, *token)
                .map(done),
            Request::Leave(reader) => subscriptions.leave(session, reader).map(done),
            Request::Status => {
                self.recovery.check_recovered()?;
                self.reports.status().map(Reply::Status)
            }
            Request::Metrics => {
                self.recovery.check_recovered()?;
                self.reports.metrics().map(Reply::Text)
            }
            Request::DeleteTopic { topic } => self.admin.delete_topic(topic, receipt).map(done),
            Request::DeleteGroup { topic, group } => {
                self.admin.delete_group(topic, group, receipt).map(done)
            }
            Request::Admin { topic, change } => {
                self.admin.change(topic, change, receipt).map(Reply::Stored)
            }
            Request::Requeue { topic, group } => {
                self.jobs.requeue(topic, group, receipt).map(Reply::Count)
            }
            Request::Jobs { topic, request } => self.dispatch_jobs(topic, request, receipt),
            Request::Negotiate { .. } => Ok(Reply::Count(REVISION.into())),
            Request::Sync(sends) => {
                self.context.sync_all()?;
                views::count_lost(&self.catalog, sends).map(Reply::Count)
            }
            Request::Salvage => self.recovery.salvage().map(done),
            Request::SetLimit { max_bytes } => self.set_limit(*max_bytes).map(done),
        };
        if let Request::Declare { topic, .. }
        | Request::DeleteTopic { topic }
        | Request::Admin { topic, .. } = call.request
        {
            self.key_waits.note_change(topic);
        }
        reply
    }

    /// Runs a lookup. A read-only store repeats it with a fresh catalog, because the owner may have created or re-created its topic.
    fn look_up(&self, lookup: impl Fn() -> Result<Reply>) -> Result<Reply> {
        match lookup() {
            Err(e)
                if e.kind() == ErrorKind::UnknownTopicOrPartition
                    && self.context.is_read_only() =>
            {
                self.catalog.refresh()?;
                lookup()
            }
            reply => reply,
        }
    }

    fn dispatch_jobs(
        &self,
        name: &str,
        request: &JobsRequest,
        receipt: Receipt<'_>,
    ) -> Result<Reply> {
        self.catalog.refresh()?;
        let topic = self.catalog.topic(name)?;
        let done = |()| Reply::Done;
        match request {
            JobsRequest::IsPending { id } => {
                Ok(Reply::Count(self.timers.is_pending(name, id)?.into()))
            }
            JobsRequest::List { filter, after, max } => {
                let max = (*max as usize).max(1);
                self.jobs
                    .list(&topic, filter, after.as_deref(), max)
                    .map(Reply::Jobs)
            }
            JobsRequest::Retry(filter) => {
                self.jobs.retry(&topic, filter, receipt).map(Reply::Count)
            }
            JobsRequest::Discard(filter) => self.jobs.discard(&topic, filter).map(Reply::Count),
            JobsRequest::Pause { group, is_paused } => {
                self.admin.set_paused(&topic, group, *is_paused).map(done)
            }
            JobsRequest::Rename { group, new_name } => self
                .admin
                .rename(&topic, group, new_name, receipt)
                .map(done),
        }
    }

    fn set_limit(&self, limit: Option<u64>) -> Result<()> {
        let context = &self.context;
        // The same limit is stored again only to replace a corrupt file.
        if limit != context.limit() || read_stored_limit(context.fs(), context.dir()).is_err() {
            store_limit(context, limit)?;
            // A log manager keeps the limit with which it was opened. So this engine stops taking work, and the next one applies it.
            self.gate.retire();
        }
        Ok(())
    }
}
