//! The jobs of a group in memory, as a state machine without I/O or locks.
//!
//! A *job* is a record that a group of workers has read and not finished. The module `jobs` applies each event, and uses the others:
//!
//! - `source` has the jobs of one log, and turns their changes into the values that store them. `errors` has their error texts.
//! - `key_order` lets the jobs of one key run one after another.
//! - `deadlines` ends the delays before retries, and the time limits of attempts.
//! - `selection` chooses the job that starts next.
//! - `retry` decides whether a failed job gets another attempt, or is dead.

mod deadlines;
mod errors;
mod jobs;
mod key_order;
mod retry;
mod selection;
mod source;

pub(crate) use deadlines::SeenDelays;
pub(crate) use jobs::Jobs;
pub(super) use jobs::{Failure, TIME_LIMIT_PASSED};
pub(super) use key_order::{KeyHash, SOURCES_MAX};
pub(super) use selection::Candidate;
pub(super) use source::is_dead;
pub(crate) use source::{SourceChanges, SourceState};
