//! Lets the polling thread execute a quick request itself, which saves two handoffs between threads.
//!
//! It parks the connections meanwhile. If the request takes long after all, a second thread takes them over, and the two swap roles.

use std::os::fd::RawFd;
use std::time::Duration;

use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline};

/// How often the second thread looks while requests are executed in this way. The connections wait at most twice as long.
const TICK: Duration = Duration::from_millis(1);
/// After a takeover, all requests go to the pool for a time. A single takeover may only mean that the thread was preempted, so the
/// first pause is short. It doubles while takeovers come within [`CALM`] of the end of a pause or of a slow request.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(200);
const CALM: Duration = Duration::from_millis(50);

/// The latest requests that came one at a time from one connection. A write waits for its sync, so it counts as quick only while no
/// other caller is likely to wait for it, or to share that sync.
#[derive(Default)]
pub(super) struct Streak {
    connection: RawFd,
    length: u64,
}

impl Streak {
    const LENGTH_MIN: u64 = 8;

    /// Adds a request. Returns whether its connection seems to be the only caller.
    pub(super) fn extend(&mut self, connection: RawFd) -> bool {
        if connection != self.connection {
            *self = Self {
                connection,
                length: 0,
            };
        }
        self.length += 1;
        self.sole_caller().is_some()
    }

    pub(super) fn sole_caller(&self) -> Option<RawFd> {
        (self.length >= Self::LENGTH_MIN).then_some(self.connection)
    }
}

pub(super) struct Relay<T> {
    state: Mutex<State<T>>,
    bell: Bell,
}

struct State<T> {
    parked: Option<T>,
    /// How often something was parked.
    count: u64,
    standby: Standby,
    pause: Duration,
    paused_until: Deadline,
    /// Until when a takeover doubles the pause.
    uneasy_until: Deadline,
    has_ended: bool,
}

/// What the second thread does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standby {
    /// It is still executing a request, or has not started.
    Absent,
    Sleeping,
    Ticking,
}

impl<T> State<T> {
    /// The thread whose request caused the takeover is free again.
    fn note_return(&mut self) {
        if self.count > 0 {
            self.uneasy_until = self.uneasy_until.max(Deadline::within(CALM));
        }
    }

    fn begin_pause(&mut self) {
        self.pause = if self.uneasy_until.has_passed() {
            PAUSE_MIN
        } else {
            PAUSE_MAX.min(2 * self.pause)
        };
        self.paused_until = Deadline::within(self.pause);
        self.uneasy_until = Deadline::within(self.pause + CALM);
    }
}

impl<T> Relay<T> {
    pub(super) fn new() -> Self {
        let state = State {
            parked: None,
            count: 0,
            standby: Standby::Absent,
            pause: PAUSE_MIN,
            paused_until: Deadline::AT_ONCE,
            uneasy_until: Deadline::AT_ONCE,
            has_ended: false,
        };
        Self {
            state: Mutex::new(state),
            bell: Bell::default(),
        }
    }

    /// Whether the polling thread may call [`Self::park_during`]. Only that call changes this to false.
    pub(super) fn is_ready(&self) -> bool {
        let state = self.state.lock();
        state.standby != Standby::Absent && state.paused_until.has_passed()
    }

    /// Runs `work`. Returns the `connections`, unless the other thread has taken them over.
    pub(super) fn park_during(&self, connections: T, work: impl FnOnce()) -> Option<T> {
        let mut state = self.state.lock();
        state.parked = Some(connections);
        state.count += 1;
        let was_sleeping =
            std::mem::replace(&mut state.standby, Standby::Ticking) == Standby::Sleeping;
        drop(state);
        if was_sleeping {
            self.bell.ring();
        }
        work();
        self.state.lock().parked.take()
    }

    /// Waits for connections that stay parked for too long. Returns `None` after [`Self::end`].
    pub(super) fn stand_by(&self) -> Option<T> {
        let mut seen = None;
        self.state.lock().note_return();
        loop {
            let heard = self.bell.listen();
            let mut state = self.state.lock();
            if state.has_ended {
                return None;
            }
            let is_unchanged = seen.replace(state.count) == Some(state.count);
            if is_unchanged && let Some(connections) = state.parked.take() {
                state.standby = Standby::Absent;
                state.begin_pause();
                return Some(connections);
            }
            if is_unchanged || state.standby == Standby::Absent {
                state.standby = Standby::Sleeping;
            }
            let is_ticking = state.standby == Standby::Ticking;
            drop(state);
            self.bell
                .sleep(heard, Deadline::within_or_never(is_ticking.then_some(TICK)));
        }
    }

    pub(super) fn end(&self) {
        self.state.lock().has_ended = true;
        self.bell.ring();
    }
}
