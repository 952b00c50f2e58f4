//! The *window*: how many records a group of workers may have read and not finished.
//!
//! Each such job takes memory, and space for its stored state. A group whose window is used up starts no new job, so one that
//! fails for hours cannot make that state grow without a bound.

use crate::io::{Rank, Request};
use crate::manager::Manager;
use crate::types::to_usize;

/// The largest window. It lets a million jobs wait while others run. The stored state of one log can list slightly more jobs than this.
pub(super) const UNFINISHED_MAX: usize = 1_040_000;
/// A store with a size limit reserves part of it for commits, and the stored state of the jobs must fit there. So the window has one job
/// for this many bytes of the limit.
const LIMIT_PER_JOB: u64 = 1000;
/// The size limit does not apply to a group with fewer jobs than this, so that the workers can free space even in a full store.
const UNFINISHED_MIN: usize = 256;

/// Whether a group may track this number of dead letters as jobs, which it must when an operator retries or discards a later one. Such jobs
/// can stay for long, so they may take only half of the window.
pub(super) fn fits_letters(manager: &Manager, letters: usize) -> bool {
    left(manager, 2 * letters) > 0
}

/// How many more records a group may read, if it has `unfinished` jobs now.
pub(super) fn left(manager: &Manager, unfinished: usize) -> usize {
    let usage = if unfinished >= UNFINISHED_MIN {
        manager.usage()
    } else {
        None
    };
    let Some(usage) = usage else {
        return UNFINISHED_MAX.saturating_sub(unfinished);
    };
    // `Relief` is the priority of the writes that free space. If even those lack over half a segment, the group reads nothing more.
    let relief = Request {
        rank: Rank::Relief { loan: 0 },
        ..Request::default()
    };
    if usage.shortfall(&relief) > usage.budget.segment_bytes() / 2 {
        return 0;
    }
    to_usize(usage.budget.limit / LIMIT_PER_JOB)
        .min(UNFINISHED_MAX)
        .saturating_sub(unfinished)
}
