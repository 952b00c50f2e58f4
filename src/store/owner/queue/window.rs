//! The *window*: how many records a group of workers may have read and not finished.
//!
//! Each such job takes memory, and its stored state grows when it fails. So a group reads a record only if there is space for that
//! state, and holds the space until the job is finished. An answer then always fits. A group whose window is used up starts no new job.

use std::sync::Arc;

use super::stored::StoredJobs;
use crate::format::group_notes::PAGE_JOBS;
use crate::io::{Hold, Request, Space};
use crate::log::Losses;
use crate::store::owner::space::{Backlog, WriteKind, share};

/// The largest window. It lets a million jobs wait while others run. The stored state of one log can list slightly more jobs than this.
pub(super) const UNFINISHED_MAX: usize = 1_040_000;
/// The headroom for commits covers so many jobs, so that the workers can free space even in a full store.
const UNFINISHED_MIN: usize = 256;
/// About what the state of a delayed job with an error takes.
const JOB_BYTES: u64 = 32;
/// A group may have one job for so many bytes of the store's bound at the expense of the *handlers' share*, the space that is kept for
/// the output of jobs. Further ones need ordinary space.
const BOUND_PER_JOB: u64 = 1000;

/// The space that is held for the state of a group's jobs.
pub(super) struct HeldState(Hold);

impl HeldState {
    pub(super) fn new(space: &Arc<Space>, unfinished: usize) -> Self {
        let mut held = Self(Hold::new(space));
        held.update(unfinished);
        held
    }

    /// Follows the number of jobs in steps, so that few changes reach the directory.
    pub(super) fn update(&mut self, unfinished: usize) {
        self.0
            .set_relief((unfinished - unfinished % UNFINISHED_MIN) as u64 * JOB_BYTES);
    }
}

/// The space for the state of `added` more jobs, or `None` if they need none.
fn request_for(stored: &StoredJobs, added: usize) -> Option<Request> {
    let unfinished = stored.jobs().unfinished();
    if unfinished + added <= UNFINISHED_MIN {
        return None;
    }
    let budget = stored.context().manager().space().any_budget()?;
    let is_small = (unfinished + added) as u64 <= budget.limit / BOUND_PER_JOB;
    // The state needs its space twice: it is written, and as much stays held.
    let unheld = ((unfinished + added) as u64 * JOB_BYTES)
        .saturating_sub(stored.held_state().0.demand().relief);
    let manager = stored.context().manager();
    let margin = if is_small && !manager.space().is_ample(2 * unheld) {
        WriteKind::Handles.margin(Backlog::LARGEST, share(manager))
    } else {
        u64::MAX
    };
    Some(Request::of(2 * unheld).leaving(margin))
}

fn fits_now(stored: &StoredJobs, added: usize) -> bool {
    let space = stored.context().manager().space();
    stored.jobs().unfinished() + added <= UNFINISHED_MAX
        && request_for(stored, added).is_none_or(|request| space.refusing(&request, 0).is_none())
}

/// Whether the group may have `added` more jobs. It frees space for them if it must.
pub(super) fn admits(stored: &StoredJobs, added: usize) -> bool {
    stored.jobs().unfinished() + added <= UNFINISHED_MAX
        && request_for(stored, added).is_none_or(|request| {
            stored.logs()[0]
                .free_dir_space(request, &Losses::default())
                .is_ok()
        })
}

/// The fewest records that a read needs space for.
fn least_read(stored: &StoredJobs) -> usize {
    let unfinished = stored.jobs().unfinished();
    let bound = if unfinished < UNFINISHED_MIN {
        UNFINISHED_MIN
    } else {
        UNFINISHED_MAX
    };
    bound.saturating_sub(unfinished).clamp(1, PAGE_JOBS)
}

/// How many of `wanted` more records the group may read.
pub(super) fn open_for(stored: &StoredJobs, wanted: usize) -> usize {
    let least = least_read(stored);
    if fits_now(stored, wanted) {
        wanted
    } else if admits(stored, least) {
        least
    } else {
        0
    }
}

/// Whether the group can read nothing more without freeing space.
pub(super) fn is_used_up(stored: &StoredJobs) -> bool {
    !fits_now(stored, least_read(stored))
}
