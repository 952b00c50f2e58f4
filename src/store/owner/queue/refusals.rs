//! When a job runs again whose handler has failed for lack of space. That costs no attempt, so something else must bound its runs.
//!
//! The job returns after a *pause*, which doubles with each such failure. If its write is known and still does not fit, the job is
//! *deferred* for longer, by the group's retry delays. The group checks for space meanwhile, and ends the deferral once there is some.
//!
//! Only the pause is stored. So after a restart or a new size limit, the job is tried again at once.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use super::JobId;
use super::stall::{POSTPONEMENT_MS_MAX, POSTPONEMENT_MS_MIN};
use super::state::delay_after;
use super::stored::Change;
use crate::io::Request;
use crate::log::Losses;
use crate::store::owner::topics::{Topic, TopicWrite};
use crate::store::{Nack, Retries};

/// The shortest time between two checks for space.
const CHECK_INTERVAL_MS: i64 = 500;
/// A check can cost a compaction, so the group also works for this multiple of its duration before the next.
const WORK_PER_CHECK: i64 = 4;
/// Space for one write must not run all jobs again. So the first check that finds some releases one, and each further one this many times more.
const RELEASE_GROWTH: usize = 8;

/// What a refused write needs under the bound that has refused it.
#[derive(Clone)]
pub(crate) enum Shortage {
    Topic(Weak<Topic>, TopicWrite),
    /// The store's limit, or the disk.
    Store(Request),
}

impl Shortage {
    /// Distinguishes the bounds.
    fn bound(&self) -> usize {
        match self {
            Self::Topic(topic, _) => topic.as_ptr().addr(),
            Self::Store(_) => 0,
        }
    }

    fn bytes(&self) -> u64 {
        match self {
            Self::Topic(_, write) => write.bytes,
            Self::Store(request) => request.bytes,
        }
    }

    /// Frees space as the write would. The job must meet any other error itself.
    fn lasts(&self, change: &Change<'_>) -> bool {
        let freed = match self {
            Self::Topic(topic, write) => topic.upgrade().map_or(Ok(()), |topic| {
                let claim = topic.claim_space(change.context().manager(), *write);
                claim.map(drop)
            }),
            Self::Store(request) => change.logs()[0].free_dir_space(*request, &Losses::default()),
        };
        freed.is_err_and(|error| error.lacks_space())
    }
}

#[derive(Default)]
struct Refused {
    /// How often the job has failed for lack of space.
    failures: u32,
    /// That of its latest refused write, until there is space.
    shortage: Option<Shortage>,
    /// Whether a check for space has ended its latest deferral.
    is_released: bool,
}

#[derive(Default)]
pub(super) struct Refusals {
    /// A finished job stays until the next check.
    by_job: BTreeMap<JobId, Refused>,
    /// On the monotonic clock.
    next_check_ms: i64,
    /// How many checks in a row have found space.
    good_checks: u32,
    latest_reason: String,
}

impl Refusals {
    /// Must follow each refusal of a held job's write. Without a `shortage`, only running the job can tell whether it fits.
    pub(super) fn note(&mut self, id: JobId, shortage: Option<Shortage>) {
        self.by_job.entry(id).or_default().shortage = shortage;
    }

    pub(super) fn latest_reason(&self) -> &str {
        &self.latest_reason
    }

    /// Ends the attempt of a held job without counting it.
    pub(super) fn postpone(
        &mut self,
        change: &mut Change<'_>,
        id: JobId,
        reason: &str,
        policy: &Retries,
    ) {
        reason.clone_into(&mut self.latest_reason);
        let refused = self.by_job.entry(id).or_default();
        // The check has misled, for example because the handler writes twice. It would do so for the other jobs too.
        if std::mem::take(&mut refused.is_released) {
            self.good_checks = 0;
            self.next_check_ms = change.context().monotonic().0 + POSTPONEMENT_MS_MAX;
        }
        let pause_ms = (POSTPONEMENT_MS_MIN << refused.failures.min(16)).min(POSTPONEMENT_MS_MAX);
        let pause = Duration::from_millis(pause_ms.unsigned_abs());
        refused.failures = refused.failures.saturating_add(1);
        let deferral = match refused.shortage {
            Some(_) => delay_after(id, refused.failures, policy),
            None => Duration::ZERO,
        };
        change.jobs_mut().nack(id, &Nack::Postpone(pause), policy);
        change.jobs_mut().defer(id, deferral);
    }

    /// Ends some deferrals under each bound that has space for the smallest write that it has refused. Returns whether there were any.
    pub(super) fn check_for_space(&mut self, change: &mut Change<'_>) -> bool {
        if self.by_job.is_empty() || change.context().monotonic().0 < self.next_check_ms {
            return false;
        }
        let start_ms = change.context().monotonic().0;
        self.by_job.retain(|id, _| change.jobs().get(*id).is_some());
        let mut deferred = Vec::new();
        for (id, refused) in &self.by_job {
            if let Some(shortage) = &refused.shortage
                && change.jobs().is_deferred(*id)
            {
                deferred.push((*id, shortage));
            }
        }
        deferred.sort_by_key(|(_, shortage)| (shortage.bound(), shortage.bytes()));
        let count = RELEASE_GROWTH.saturating_pow(self.good_checks);
        let mut released = Vec::new();
        for jobs in deferred.chunk_by(|(_, a), (_, b)| a.bound() == b.bound()) {
            let (_, smallest) = jobs[0];
            if !smallest.lasts(change) {
                released.extend(jobs.iter().take(count).map(|(id, _)| *id));
            }
        }
        for id in &released {
            let refused = self.by_job.entry(*id).or_default();
            (refused.shortage, refused.is_released) = (None, true);
            change.jobs_mut().defer(*id, Duration::ZERO);
        }
        self.good_checks = if released.is_empty() {
            0
        } else {
            self.good_checks + 1
        };
        let end_ms = change.context().monotonic().0;
        self.next_check_ms = end_ms + CHECK_INTERVAL_MS.max((end_ms - start_ms) * WORK_PER_CHECK);
        !released.is_empty()
    }
}
