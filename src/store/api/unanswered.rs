//! The memory of the records that a C program's worker has received and not answered.
//!
//! A runtime that makes its calls on a pool of threads handles a job while the thread that received it receives the next. So the
//! subscription keeps the record too.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use crate::io::Stopwatch;
use crate::io::sync::Mutex;
use crate::store::Token;

/// What the pointers of one record refer to.
pub(crate) type Memory = Arc<dyn Debug + Send + Sync>;

#[derive(Debug)]
pub(super) struct Unanswered {
    state: Mutex<State>,
    time_limit: Option<Duration>,
}

#[derive(Debug, Default)]
struct State {
    records: BTreeMap<Attempt, Kept>,
    bytes: usize,
}

/// Identifies a token of one subscription. The serial number counts its requests, so the oldest attempt sorts first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Attempt {
    serial: u64,
    log_index: u32,
    offset: i64,
}

impl Attempt {
    fn of(token: Token) -> Self {
        Self {
            serial: token.serial,
            log_index: token.log_index,
            offset: token.offset,
        }
    }
}

#[derive(Clone, Debug)]
struct Kept {
    since: Stopwatch,
    bytes: usize,
    memory: Memory,
}

impl Unanswered {
    /// A worker may leave its records to their time limit, and never answer them. Beyond this size, those are dropped.
    const BYTES_MAX: usize = 256 << 20;

    pub(super) fn new(time_limit: Option<Duration>) -> Self {
        Self {
            state: Mutex::default(),
            time_limit,
        }
    }

    pub(super) fn keep(&self, token: Token, bytes: usize, memory: Memory) {
        let state = &mut *self.state.lock();
        let has_timed_out = |kept: &Kept| {
            self.time_limit
                .is_some_and(|limit| kept.since.elapsed() >= limit)
        };
        while state.bytes + bytes > Self::BYTES_MAX
            && let Some(oldest) = state.records.first_entry()
            && has_timed_out(oldest.get())
        {
            state.bytes -= oldest.remove().bytes;
        }
        let kept = Kept {
            since: Stopwatch::start(),
            bytes,
            memory,
        };
        let replaced = state.records.insert(Attempt::of(token), kept);
        state.bytes = state.bytes + bytes - replaced.map_or(0, |kept| kept.bytes);
    }

    /// Keeps a record although `answer` releases it.
    pub(super) fn sparing<T>(&self, token: Token, answer: impl FnOnce() -> T) -> T {
        let kept = self.state.lock().records.get(&Attempt::of(token)).cloned();
        let outcome = answer();
        if let Some(kept) = kept {
            self.keep(token, kept.bytes, kept.memory);
        }
        outcome
    }

    pub(super) fn release(&self, token: Token) {
        let state = &mut *self.state.lock();
        let released = state.records.remove(&Attempt::of(token));
        state.bytes -= released.map_or(0, |kept| kept.bytes);
    }
}
