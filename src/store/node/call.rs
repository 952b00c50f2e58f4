//! One call of a handle: it goes to the present owner, and to the next one if that has not executed it.

use std::time::Duration;

use super::link::{Limit, Link, Outcome};
use super::presence::Reservation;
use super::{Node, PAUSE_MAX, Relinked, pause};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::{Mutex, MutexGuard};
use crate::io::{Stopwatch, thread};
use crate::service::Patience;
use crate::store::api::Member;
use crate::store::protocol::{Call, Reply, Request, Ticket, outcome_unknown, receipt};

/// How often a call repeats a request that lacks disk space, descriptors or a log.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(100);

/// What the attempts of a call have left.
struct Attempts<'a> {
    node: &'a Node,
    call: Call<'a>,
    patience: &'a Patience<'a>,
    /// Whether an attempt may have taken effect.
    is_repeated: bool,
    /// Its place in the session file, from the first attempt that had a ticket.
    reservation: Option<Reservation<'a>>,
    /// Whether the owner has failed to write its receipt.
    lacks_receipt: bool,
    /// What the store was last recovering from.
    failure: Option<Error>,
    waited: Option<Stopwatch>,
}

impl Node {
    /// Has the present or the next owner execute a request.
    pub(in crate::store) fn call(
        &self,
        request: &Request,
        patience: &Patience<'_>,
    ) -> Result<Reply> {
        self.call_for(Call::of(request), None, patience)
    }

    /// As [`Self::call`], with views. `member` is the subscription that waits for it.
    pub(in crate::store) fn call_for(
        &self,
        call: Call<'_>,
        member: Option<&Member>,
        patience: &Patience<'_>,
    ) -> Result<Reply> {
        let keeps_waiting = |why: &Error| self.keeps_waiting(call.request, member, why);
        let mut limit = Limit::new(patience);
        if call.request.waiter().is_some() && self.heals() {
            limit = limit.renewed_by(&keeps_waiting);
        }
        let mut attempts = Attempts {
            node: self,
            call,
            patience,
            is_repeated: false,
            reservation: None,
            lacks_receipt: false,
            failure: None,
            waited: None,
        };
        loop {
            match attempts.next(&mut limit) {
                Ok(Some(reply)) => return reply,
                Ok(None) => {}
                Err(e) if attempts.is_in_doubt() => return Err(outcome_unknown(e)),
                Err(e) => return Err(e),
            }
        }
    }

    /// Whether a call without a timeout should wait on, which is reported.
    fn keeps_waiting(&self, request: &Request, member: Option<&Member>, why: &Error) -> bool {
        let is_stopping = match request {
            Request::Write(write) => write.acks.iter().any(|(reader, _)| {
                let member = self.member(reader.id).ok();
                member.is_none_or(|member| member.is_stopping())
            }),
            _ => member.is_some_and(Member::is_stopping),
        };
        let is_wanted = self.check_open().is_ok() && !is_stopping;
        if let Some(waiter) = request.waiter().filter(|_| is_wanted) {
            self.inbox.note_wait(waiter, why);
        }
        is_wanted
    }

    /// Takes the lock of a subscription, which other threads hold during their calls, without waiting longer for a hanging owner
    /// than a call would.
    pub(in crate::store) fn lock_for_call<'m, T>(
        &self,
        mutex: &'m Mutex<T>,
        patience: &Patience<'_>,
    ) -> Result<MutexGuard<'m, T>> {
        // The holder's call ends once the subscription is closed.
        let mut limit = Limit::new(patience).renewed_by(&|_| true);
        loop {
            if let Some(guard) = mutex.try_lock_for(PAUSE_MAX) {
                return Ok(guard);
            }
            if self.link().is_none_or(|link| !link.is_owner()) {
                limit.check(|e| self.no_owner(e))?;
            }
        }
    }
}

impl Attempts<'_> {
    fn is_in_doubt(&self) -> bool {
        self.is_repeated && !self.call.request.is_repeatable()
    }

    /// Makes one attempt. Returns the owner's reply, or `None` if another attempt must follow.
    fn next(&mut self, limit: &mut Limit<'_>) -> Result<Option<Result<Reply>>> {
        let request = self.call.request;
        self.node.check_open()?;
        let outcome = match self.node.link() {
            Some(link) if link.is_up() => self.submit(&*link, limit),
            _ => Outcome::NotExecuted,
        };
        match outcome {
            Outcome::Replied(Ok(Reply::NoReceipt)) => {
                self.is_repeated = false;
                self.lacks_receipt = true;
                return Ok(None);
            }
            // The first request has ended the attempt.
            Outcome::Replied(Err(e))
                if self.is_repeated
                    && e.kind() == ErrorKind::NotHeld
                    && matches!(request, Request::Answer { nack: Some(_), .. }) =>
            {
                return Ok(Some(Ok(Reply::Done)));
            }
            // The owner has yet to load a log that the request needs.
            Outcome::Replied(Err(e)) if e.kind() == ErrorKind::DirOffline && e.is_io() => {
                self.await_recovery(e)?;
                self.check(limit)?;
                thread::sleep(SHORTAGE_PAUSE);
                return Ok(None);
            }
            Outcome::Replied(Err(e)) if is_shortage(request, &e) && limit.outlasts(&e) => {
                self.is_repeated = true;
                self.patience.check()?;
                thread::sleep(SHORTAGE_PAUSE);
                return Ok(None);
            }
            Outcome::Replied(reply) => return Ok(Some(reply)),
            Outcome::Unsent(cause) => return Err(cause),
            Outcome::Abandoned(cause) => {
                self.is_repeated = true;
                return Err(cause);
            }
            Outcome::Lost(_) => self.is_repeated = true,
            Outcome::NotExecuted => {}
        }
        self.find_owner(limit).map(|()| None)
    }

    fn submit(&mut self, link: &dyn Link, limit: &mut Limit<'_>) -> Outcome {
        let request = self.call.request;
        // A call of the owner's own handle ends with the owner.
        let needs_ticket = self.is_in_doubt()
            || !(request.is_repeatable() || link.is_owner() || self.lacks_receipt);
        let mut ticket = None;
        if needs_ticket {
            if self.reservation.is_none() {
                self.reservation = self.node.presence.reserve(receipt::bytes_for(request));
            }
            ticket = self.reservation.as_ref().map(|reservation| Ticket {
                is_repeated: self.is_repeated,
                ..reservation.ticket
            });
        }
        let call = Call {
            ticket,
            ..self.call
        };
        match link.call(call, limit) {
            Outcome::Lost(cause) if !request.is_repeatable() && call.ticket.is_none() => {
                Outcome::Abandoned(cause)
            }
            Outcome::Abandoned(cause) if !request.only_reads() => {
                link.give_up();
                Outcome::Abandoned(cause)
            }
            outcome => outcome,
        }
    }

    fn check(&self, limit: &mut Limit<'_>) -> Result<()> {
        let explain = |error: Error| match &self.failure {
            Some(failure) if error.kind() == ErrorKind::TimedOut => failure.clone(),
            _ => self.node.no_owner(error),
        };
        limit.check(explain).map(drop)
    }

    /// Fails unless the call may wait until the store has recovered from `failure`.
    fn await_recovery(&mut self, failure: Error) -> Result<()> {
        let waits = self.call.request.awaits_recovery() && self.node.heals();
        if !waits || self.patience.deadline().has_passed() {
            return Err(failure);
        }
        self.failure = Some(failure);
        Ok(())
    }

    fn find_owner(&mut self, limit: &mut Limit<'_>) -> Result<()> {
        self.check(limit)?;
        match self.node.relink(limit)? {
            Relinked::Up => return Ok(()),
            Relinked::NotYet => {}
            Relinked::Failed(failure) => self.await_recovery(failure)?,
        }
        thread::sleep(pause(self.waited.get_or_insert_with(Stopwatch::start)));
        Ok(())
    }
}

/// Whether an open subscription or a wait for a key lacks disk space or descriptors, which may pass.
fn is_shortage(request: &Request, error: &Error) -> bool {
    let is_lack = error.is_io() && matches!(error.kind(), ErrorKind::NoSpace | ErrorKind::NoFiles);
    is_lack
        && matches!(
            request,
            Request::Fetch { .. }
                | Request::Take { .. }
                | Request::Answer { .. }
                | Request::Exchange { .. }
                | Request::Holds { .. }
                | Request::WaitForKey(_)
        )
}
