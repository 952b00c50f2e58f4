//! The jobs of a group in memory, as a state machine without I/O or locks.
//!
//! A *job* is a record that a group of workers has read and not finished. The module `jobs` applies each event, and uses the others:
//!
//! - `source` has the jobs of one log, and turns their changes into the values that store them. `errors` has their error texts.
//! - `key_order` lets the jobs of one key run one after another.
//! - `deadlines` ends the delays before retries, and the time limits of attempts.
//! - `selection` chooses the job that starts next.
//! - `retry` decides whether a failed job gets another attempt, or is dead.
//!
//! | From | Event | To |
//! |---|---|---|
//! | Unread | The group reads the record | Waiting. It is *ready* once the earlier jobs of its key are finished |
//! | Waiting and ready | A worker receives it, which counts an attempt | Held, shown as `running` |
//! | Held | Ack | Finished |
//! | Held | Retry, or the time limit passes | Delayed; Failed after the last attempt |
//! | Held | Postpone, or a failure for lack of space | Delayed, and the attempt is not counted |
//! | Held | Reject | Failed |
//! | Held | The subscription closes, or the worker never saw the reply | Waiting, and the attempt is not counted |
//! | Held | The worker's process dies | Waiting; as a *suspect* after its second death, or one in its last attempt. If it was one already, as for a retry |
//! | Delayed | Its time comes | Waiting |
//! | Failed, shown as `dead` | Its dead letter is stored | Finished |
//! | Failed | Requeue | Waiting, with new attempts, and marked as requeued |
//! | Any | An operator discards it | Finished |
//! | Any but Held | Its record is deleted | Finished |
//! | Waiting or Delayed, unless marked as requeued | Its record expires | Finished |
//!
//! A job takes under 100 bytes, and holds no record. Loading a group finds the keys in one forward scan. A suspect must run alone in
//! its process, and only one process at a time is held up for that. Retention by time reads the notes, and stops at the first job
//! that is Failed or marked as requeued.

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
pub(super) use retry::delay_after;
pub(super) use selection::Candidate;
pub(super) use source::is_dead;
pub(crate) use source::{SourceChanges, SourceState};
