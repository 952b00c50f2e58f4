//! Calls that wait for the same thing. Only the first watches for it, so an event costs the same however many wait.
//!
//! A token wakes all calls that sleep on its bell. So of the calls that share a token, only the earliest does that, and each wakes
//! the next when it leaves.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::Patience;
use crate::error::Result;
use crate::io::Bell;
use crate::io::sync::Mutex;
use crate::log::Wake;

#[derive(Debug, Default)]
pub(crate) struct WaitLine(Mutex<Vec<Arc<Waiter>>>);

#[derive(Debug)]
struct Waiter {
    own: Bell,
    token: Option<Arc<Bell>>,
    sleeps_on_token: AtomicBool,
}

/// A call's place in a line. Dropping it leaves the line.
pub(crate) struct Place<'l> {
    line: &'l WaitLine,
    waiter: Arc<Waiter>,
}

impl Waiter {
    fn shares_token_with(&self, other: &Self) -> bool {
        let tokens = self.token.as_ref().zip(other.token.as_ref());
        tokens.is_some_and(|(own, other)| Arc::ptr_eq(own, other))
    }
}

impl Wake for Waiter {
    fn wake(&self) {
        self.own.ring();
        if let Some(token) = self
            .token
            .as_ref()
            .filter(|_| self.sleeps_on_token.load(SeqCst))
        {
            token.ring();
        }
    }
}

impl WaitLine {
    pub(crate) fn join(&self, patience: &Patience<'_>) -> Place<'_> {
        let waiter = Arc::new(Waiter {
            own: Bell::default(),
            token: patience.token_bell().cloned(),
            sleeps_on_token: AtomicBool::new(false),
        });
        self.0.lock().push(Arc::clone(&waiter));
        Place { line: self, waiter }
    }
}

impl Place<'_> {
    pub(crate) fn is_first(&self) -> bool {
        let all = self.line.0.lock();
        all.first()
            .is_some_and(|first| Arc::ptr_eq(first, &self.waiter))
    }

    /// Waits until the earlier calls have left. Returns false at the timeout.
    pub(crate) fn wait_until_first(&self, patience: &Patience<'_>) -> Result<bool> {
        let waiter = &self.waiter;
        let ending = patience.ending().map(super::Ending::sleepers);
        let _closing = ending.map(|sleepers| sleepers.enlist(Arc::clone(waiter) as _));
        loop {
            let all = self.line.0.lock();
            let mut earlier = all
                .iter()
                .take_while(|other| !Arc::ptr_eq(other, waiter))
                .peekable();
            if earlier.peek().is_none() {
                return Ok(true);
            }
            let is_watched = earlier.any(|other| other.shares_token_with(waiter));
            let token = waiter.token.as_deref().filter(|_| !is_watched);
            waiter.sleeps_on_token.store(token.is_some(), SeqCst);
            let bell = token.unwrap_or(&waiter.own);
            let heard = bell.listen();
            drop(all);
            patience.check()?;
            if patience.deadline().has_passed() {
                return Ok(false);
            }
            bell.sleep(heard, patience.deadline());
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut all = self.line.0.lock();
        let Some(at) = all
            .iter()
            .position(|other| Arc::ptr_eq(other, &self.waiter))
        else {
            return;
        };
        all.remove(at);
        let new_first = all.first().filter(|_| at == 0);
        let same_token = all[at..]
            .iter()
            .find(|other| other.shares_token_with(&self.waiter));
        new_first
            .into_iter()
            .chain(same_token)
            .for_each(|next| next.wake());
    }
}
