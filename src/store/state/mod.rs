//! Membership and acknowledgements as state machines, without I/O or locks.

mod jobs;
mod lane;
mod turn;

pub(super) use jobs::{JobId, Jobs, Now, Summary, TIME_LIMIT_PASSED};
pub(super) use lane::{Lane, PAGE_JOBS};
pub(super) use turn::Turn;

/// What a token stands for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Held,
    Finished,
    /// The record is unfinished, and is or will be delivered again.
    Lost,
}
