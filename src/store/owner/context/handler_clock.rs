//! The clock of the jobs' time limits. It follows the monotonic clock, but stands still while the owner cannot answer.
//!
//! A handler is not to blame if its job arrives late, or if its sends and its answer wait for the owner. There are two such *stalls*:
//!
//! - The oldest running change does not end, usually because a sync hangs. Only the time since it became the oldest
//!   is measured. So the clock still runs in a busy store, and a handler that hangs there is still found.
//! - Nobody reads the clock, although the owner's thread does so every second. The process was suspended.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::io::Clock;
use crate::io::sync::Mutex;
use crate::store::protocol::Request;

/// How long the oldest request may take on a healthy disk. Only the time beyond that is a stall.
const USUAL_REQUEST_MS: i64 = 100;
/// The longest time between two readings in a process that runs.
const READING_INTERVAL_MS_MAX: i64 = 1500;

pub(crate) struct HandlerClock {
    clock: Arc<dyn Clock>,
    /// False in a simulation, where no thread reads the clock regularly.
    has_threads: bool,
    /// False until a worker has a time limit, so that other stores take no lock.
    is_used: AtomicBool,
    /// A leaf lock.
    state: Mutex<State>,
}

/// Times are on the monotonic clock.
#[derive(Default)]
struct State {
    /// The numbers of the running requests, oldest first.
    running: Vec<u64>,
    last_number: u64,
    /// Since when the first of them is the oldest.
    oldest_since_ms: i64,
    last_reading_ms: Option<i64>,
    stalled_ms: i64,
}

/// A request, until this is dropped.
pub(crate) struct Watched<'a> {
    clock: &'a HandlerClock,
    number: u64,
}

impl HandlerClock {
    pub(super) fn new(clock: &Arc<dyn Clock>, has_threads: bool) -> Self {
        Self {
            clock: Arc::clone(clock),
            has_threads,
            is_used: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// The reading at the monotonic time `now_ms`.
    pub(crate) fn at(&self, now_ms: i64) -> i64 {
        if !self.is_used.load(SeqCst) {
            return now_ms;
        }
        let mut state = self.state.lock();
        self.advance(&mut state) - state.stalled_ms
    }

    /// Must precede each request. Returns `None` unless a handler's time may depend on it.
    pub(crate) fn watch(&self, request: &Request) -> Option<Watched<'_>> {
        let policy = match request {
            Request::Take { reader, .. }
            | Request::Answer { reader, .. }
            | Request::Exchange { reader, .. } => reader.options.work.as_ref(),
            // A declaration may create its topic.
            Request::Declare { .. } => None,
            // A long scan holds up no other request.
            _ if request.only_reads() => return None,
            _ => None,
        };
        if policy.is_some_and(|policy| policy.time_limit.is_some()) {
            self.is_used.store(true, SeqCst);
        } else if !self.is_used.load(SeqCst) {
            return None;
        }
        let mut state = self.state.lock();
        let now_ms = self.advance(&mut state);
        if state.running.is_empty() {
            state.oldest_since_ms = now_ms;
        }
        state.last_number += 1;
        let number = state.last_number;
        state.running.push(number);
        Some(Watched {
            clock: self,
            number,
        })
    }

    /// Adds the stall since the last reading, and returns the monotonic time. It is read under the lock, so that readings are in order.
    fn advance(&self, state: &mut State) -> i64 {
        let now_ms = self.clock.monotonic().0;
        let last_ms = state.last_reading_ms.replace(now_ms).unwrap_or(now_ms);
        if self.has_threads && now_ms - last_ms > READING_INTERVAL_MS_MAX {
            state.stalled_ms += now_ms - last_ms;
        } else if !state.running.is_empty() {
            let since_ms = last_ms.max(state.oldest_since_ms + USUAL_REQUEST_MS);
            state.stalled_ms += (now_ms - since_ms).max(0);
        }
        now_ms
    }
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        let mut state = self.clock.state.lock();
        let now_ms = self.clock.advance(&mut state);
        if state.running.first() == Some(&self.number) {
            state.oldest_since_ms = now_ms;
        }
        state.running.retain(|number| *number != self.number);
    }
}
