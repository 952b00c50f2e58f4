//! The *window*: how many records a group of workers may have read and not finished.
//!
//! Each such job takes memory, and space for its stored state. A group whose window is used up starts no new job, so one that
//! fails for hours cannot make that state grow without a bound.

use crate::io::{Rank, Request};
use crate::manager::Manager;
use crate::types::to_usize;

/// A million jobs may wait while others run. The stored state of one log can hold a little more than this.
pub(super) const UNFINISHED_MAX: usize = 1_040_000;
/// The stored state uses the headroom that a size limit keeps for commits. A job counts for this many bytes of the limit.
const LIMIT_PER_JOB: u64 = 1000;
/// This many may be unfinished even when that headroom is in use, so that the workers can always free space.
const UNFINISHED_MIN: usize = 256;

/// Whether a group may keep so many dead letters as jobs. They stay for long, so they leave half of the window to the others.
pub(super) fn fits_letters(manager: &Manager, letters: usize) -> bool {
    left(manager, 2 * letters) > 0
}

/// How many more records may become unfinished in a group that has so many.
pub(super) fn left(manager: &Manager, unfinished: usize) -> usize {
    let usage = if unfinished >= UNFINISHED_MIN {
        manager.usage()
    } else {
        None
    };
    let Some(usage) = usage else {
        return UNFINISHED_MAX.saturating_sub(unfinished);
    };
    // The store is so full that even the writes which free space are refused.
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
