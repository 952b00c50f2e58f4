//! Membership and acknowledgements as state machines, without I/O or locks.

mod agenda;
mod errors;
mod jobs;
mod keys;
mod lane;
mod timers;
mod turn;

pub(super) use agenda::{Agenda, Appointment, TimerHash};
pub(super) use jobs::{JobId, Jobs, TIME_LIMIT_PASSED};
pub(super) use keys::{KeyHash, LANES_MAX};
pub(super) use lane::Lane;
pub(super) use timers::Now;
pub(super) use turn::Turn;

/// What a token stands for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Held,
    Finished,
    /// The record is unfinished, and is or will be delivered again.
    Lost,
}
