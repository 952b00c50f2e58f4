//! Holds a sync of a simulated disk, so that other calls meet it, or lets time pass in a write.

use std::path::Path;
use std::sync::mpsc;
use std::sync::{Arc, Condvar, Mutex};

use klog::unstable::io::{FileOperation, FileWatch};

use crate::setup::SimClock;
use crate::support::asleep::{sleeps, thread_id};

#[derive(Debug, Default)]
pub(crate) struct SyncGate {
    state: Mutex<State>,
    opened: Condvar,
    stall: Mutex<Option<(Arc<SimClock>, i64)>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum State {
    #[default]
    Open,
    /// The next sync waits.
    Closed,
    Holding,
}

impl FileWatch for SyncGate {
    fn before(&self, operation: FileOperation, _: &Path) -> klog::Result<()> {
        if matches!(operation, FileOperation::Write | FileOperation::Sync)
            && let Some((clock, ms)) = self.stall.lock().unwrap().take()
        {
            clock.advance(ms);
        }
        let mut state = self.state.lock().unwrap();
        if operation == FileOperation::Sync && *state == State::Closed {
            *state = State::Holding;
            drop(
                self.opened
                    .wait_while(state, |state| *state == State::Holding),
            );
        }
        Ok(())
    }
}

/// Opens the gate also when a test fails.
struct Opening<'a>(&'a SyncGate);

impl Drop for Opening<'_> {
    fn drop(&mut self) {
        *self.0.state.lock().unwrap() = State::Open;
        self.0.opened.notify_all();
    }
}

impl SyncGate {
    /// Starts each call on a thread once the previous one sleeps or has ended. The first sync waits until all have started and
    /// `meanwhile` has run.
    pub(crate) fn hold<T: Send>(
        &self,
        calls: impl IntoIterator<Item = impl FnOnce() -> T + Send>,
        meanwhile: impl FnOnce(),
    ) -> Vec<T> {
        *self.state.lock().unwrap() = State::Closed;
        std::thread::scope(|scope| {
            let opening = Opening(self);
            let mut threads = Vec::new();
            for call in calls {
                let (tell, told) = mpsc::channel();
                let thread = scope.spawn(move || {
                    tell.send(thread_id()).unwrap();
                    call()
                });
                let id = told.recv().unwrap();
                while !(thread.is_finished() || self.is_holding() && sleeps(id)) {
                    std::thread::yield_now();
                }
                threads.push(thread);
            }
            meanwhile();
            drop(opening);
            let outcomes = threads.into_iter().map(|thread| thread.join().unwrap());
            outcomes.collect()
        })
    }

    /// Lets the next write or sync take so long.
    pub(crate) fn stall_next_change(&self, clock: &Arc<SimClock>, ms: i64) {
        *self.stall.lock().unwrap() = Some((Arc::clone(clock), ms));
    }

    pub(crate) fn is_holding(&self) -> bool {
        *self.state.lock().unwrap() == State::Holding
    }
}
