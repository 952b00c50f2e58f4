//! What revision 3 adds to a status, whose own encoding cannot grow.

use crate::store::Status;

#[derive(Debug)]
pub(in crate::store) struct Figures {
    pub(super) full_thousandths: Option<u32>,
    /// In the order of the status.
    pub(super) groups: Vec<GroupFigures>,
}

#[derive(Debug)]
pub(in crate::store) struct GroupFigures {
    pub(super) oldest_due_ms: u64,
    pub(super) finished_jobs: u64,
    pub(super) failed_attempts: u64,
    pub(super) dead_letters: u64,
}

impl Figures {
    pub(in crate::store) fn of(status: &Status) -> Self {
        let groups = status
            .topics
            .iter()
            .flat_map(|topic| &topic.groups)
            .map(|group| GroupFigures {
                oldest_due_ms: group.oldest_due_ms,
                finished_jobs: group.finished_jobs,
                failed_attempts: group.failed_attempts,
                dead_letters: group.dead_letters,
            });
        Self {
            full_thousandths: status.full_thousandths,
            groups: groups.collect(),
        }
    }

    pub(in crate::store) fn added_to(self, mut status: Status) -> Status {
        status.full_thousandths = self.full_thousandths;
        let groups = status.topics.iter_mut().flat_map(|topic| &mut topic.groups);
        for (group, figures) in groups.zip(self.groups) {
            group.oldest_due_ms = figures.oldest_due_ms;
            group.finished_jobs = figures.finished_jobs;
            group.failed_attempts = figures.failed_attempts;
            group.dead_letters = figures.dead_letters;
        }
        status
    }
}
