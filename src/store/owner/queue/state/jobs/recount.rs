//! Checks in debug builds that the indexes and counts of [`Jobs`] follow from the jobs themselves.

use super::Jobs;
use crate::format::group_notes::Phase;

impl Jobs {
    pub(crate) fn recount(&self) {
        let (mut ready, mut held, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        let (mut letters, mut limits) = (0, 0);
        let slots = self.slots();
        assert_eq!(slots.len(), self.unfinished, "unfinished jobs");
        for slot in slots {
            let job = self.at(slot).expect("a listed slot has a job");
            let id = self.candidate(slot, &job).id;
            assert!(
                id.offset < self.state_of(id.source).next(),
                "{id:?} was never read"
            );
            match job.phase {
                Phase::Waiting if self.key_order.is_first(slot) => ready.push(id),
                Phase::Waiting | Phase::Delayed(_) => {}
                Phase::Held { limit, .. } => {
                    held.push(id);
                    limits += usize::from(limit.is_some());
                }
                Phase::Failed => failed.push(id),
                Phase::Letter => letters += 1,
            }
        }
        assert_eq!(
            (ready, held),
            self.selection.ready_and_held(),
            "ready and held jobs"
        );
        assert!(self.failed.keys().eq(&failed), "dead jobs: {failed:?}");
        assert_eq!(letters, self.letters, "letters");
        assert_eq!(limits, self.deadlines.limit_count(), "time limits");
        let is_delayed =
            |id: &_| matches!(self.get(*id).map(|job| job.phase), Some(Phase::Delayed(_)));
        assert!(
            self.deferred.keys().all(is_delayed),
            "a deferred job is not delayed"
        );
        assert!(
            self.died.iter().all(|id| self.get(*id).is_some()),
            "a finished job is a suspect"
        );
    }
}
