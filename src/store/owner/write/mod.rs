//! A program's sends and transactions: checks them, and stores all or nothing.
//!
//! A write may have records for several topics, changes of *timers* (sends for later), conditions on keys, and acknowledgements. It
//! never waits for space here: it replies `Full`, and its *session*, the caller's store handle, repeats it when it is woken.
//!
//! A *receipt* records the offsets of a remote caller's write, so that a call that is repeated after a lost reply is not stored twice.

mod backlog;
mod effect;
mod favoured;
mod full;
mod plan;
mod turns;
mod unique;
mod waiting_jobs;

use std::cell::Cell;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::log::WriteDurability;
use crate::store::owner::context::Context;
use crate::store::owner::groups::Groups;
use crate::store::owner::lookup::Contention;
use crate::store::owner::receipts::{self, Receipt};
use crate::store::owner::sends::{Sends, Target, check_not_own, durability_of};
use crate::store::owner::sessions::Session;
use crate::store::owner::timers::Timers;
use crate::store::owner::topics::Catalog;
use crate::store::owner::unique::Uniques;
use crate::store::owner::upkeep::Upkeep;
use crate::store::protocol::{Call, Reply, Write};

pub(crate) use effect::effect_of_batch;
use favoured::FavouredJobs;
use plan::Plan;
use turns::Turns;

pub(crate) struct Writes {
    context: Arc<Context>,
    upkeep: Arc<Upkeep>,
    catalog: Arc<Catalog>,
    groups: Arc<Groups>,
    contention: Arc<Contention>,
    sends: Arc<Sends>,
    uniques: Arc<Uniques>,
    timers: Arc<Timers>,
    turns: Turns,
    favoured: FavouredJobs,
}

impl Writes {
    #[expect(
        clippy::too_many_arguments,
        reason = "it is given each part that it calls"
    )]
    pub(crate) fn new(
        context: &Arc<Context>,
        upkeep: &Arc<Upkeep>,
        catalog: &Arc<Catalog>,
        groups: &Arc<Groups>,
        contention: &Arc<Contention>,
        sends: &Arc<Sends>,
        uniques: &Arc<Uniques>,
        timers: &Arc<Timers>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            upkeep: Arc::clone(upkeep),
            catalog: Arc::clone(catalog),
            groups: Arc::clone(groups),
            contention: Arc::clone(contention),
            sends: Arc::clone(sends),
            uniques: Arc::clone(uniques),
            timers: Arc::clone(timers),
            turns: Turns::default(),
            favoured: FavouredJobs::default(),
        }
    }

    pub(crate) fn write(
        &self,
        session: &Arc<Session>,
        write: &Write,
        call: Call<'_>,
        receipt: Receipt<'_>,
    ) -> Result<Reply> {
        let is_held = self.check_waiting_job(session, call.sender);
        if waiting_jobs::only_reports_wait(write, call) {
            self.note_waiting_jobs(session, write, call.sender, true);
            return is_held.map(|()| Reply::Stored(Vec::new()));
        }
        let reply = is_held.and_then(|()| self.store(session, write, call, receipt));
        self.note_waiting_jobs(
            session,
            write,
            call.sender,
            matches!(reply, Ok(Reply::Full(_))),
        );
        // Whatever the outcome, the next transaction that wants the same keys may read them now.
        if let Some(contender) = call.contender {
            let has_conflict = reply
                .as_ref()
                .is_err_and(|e| e.kind() == ErrorKind::KeyMismatch);
            self.contention
                .release(session, contender.number, write, has_conflict);
        }
        reply
    }

    fn store(
        &self,
        session: &Arc<Session>,
        write: &Write,
        call: Call<'_>,
        receipt: Receipt<'_>,
    ) -> Result<Reply> {
        // This locks the ids of the timers until the write has ended. The lock order puts those before the locks of groups.
        let timers = self.timers.prepare(&write.timers)?;
        // Only a plain send may defer its sync. A transaction with one send looks the same, but its call names a contender.
        let is_plain_send = call.contender.is_none()
            && write.sends.len() == 1
            && write.conditions.is_empty()
            && write.acks.is_empty()
            && write.timers.is_empty();
        let durability = if is_plain_send {
            durability_of(session)
        } else {
            WriteDurability::Synced
        };
        let mut targets = Vec::new();
        let mut count = 0;
        for (name, records) in &write.sends {
            let topic = self.catalog.topic(name)?;
            check_not_own(&topic)?;
            targets.push(Target::new(topic, (count..).zip(records), durability)?);
            count += records.len();
        }
        let (topics, decision): (Vec<_>, _);
        let mut absorbed = Vec::new();
        if !write.uniques.is_empty() {
            topics = targets.iter().map(|one| Arc::clone(&one.topic)).collect();
            // It holds until the write has ended.
            decision = self.decide_uniques(write, &topics, durability)?;
            if unique::is_one_record(write) && !decision.absorbed.is_empty() {
                return unique::absorbed_reply(&topics[0], &decision, call);
            }
            for target in &mut targets {
                target.omit(&decision.absorbed);
            }
            absorbed.extend(&decision.absorbed);
        }
        if let Some(timers) = timers.as_ref().filter(|timers| !timers.records.is_empty()) {
            let records = (count..).zip(&timers.records);
            targets.push(Target::new(
                Arc::clone(&timers.topic),
                records,
                WriteDurability::Synced,
            )?);
        }
        let plan = Plan {
            writes: self,
            session,
            write,
            call,
            durability,
            witness: receipt.map(|writer| {
                receipts::witness(writer, targets.iter().map(Target::plan).collect(), absorbed)
            }),
            targets,
            timers: timers
                .as_ref()
                .map(|timers| timers.effect)
                .unwrap_or_default(),
            shortage: Cell::default(),
        };
        let reply = plan.execute();
        if matches!(reply, Ok(Reply::Full(_))) || reply.as_ref().is_err_and(Error::lacks_space) {
            let shortage = plan.shortage.take();
            let marked = call.sender.and_then(|sender| sender.job.as_ref());
            for (reader, token) in write.acks.iter().chain(marked) {
                self.with_held_job(session, reader, *token, |_, queue, id| {
                    queue.note_refusal(id, shortage.clone());
                });
            }
        }
        if let Some(timers) = timers {
            timers.finish();
        }
        reply
    }
}
