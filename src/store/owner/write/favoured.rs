//! Lets one job of a waiting group finish, where each handler writes more than once.
//!
//! The first writes of many handlers can take all the space above their line. No second write then fits, so no job finishes. One
//! *favoured* job therefore gets a slightly lower line, and keeps it until it has ended.

use std::collections::BTreeMap;

use crate::error::Result;
use crate::io::sync::Mutex;
use crate::manager::{Manager, Standing};
use crate::store::Token;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::queue::{TokenState, WorkQueue};

/// For how long a group's writes must have been refused without a finished job. A group that makes progress needs no favour.
pub(super) const AFTER_MS: i64 = 500;

/// By topic and group. A leaf lock; an entry changes only under its group's lock.
#[derive(Default)]
pub(super) struct FavouredJobs(Mutex<BTreeMap<(String, String), Token>>);

impl FavouredJobs {
    pub(super) fn contains(&self, job: Token) -> bool {
        self.0.lock().values().any(|favoured| *favoured == job)
    }

    /// Favours a `waiting` job, unless the present one still runs and is as near to freeing its record.
    pub(super) fn propose(
        &self,
        manager: &Manager,
        group: StoredGroup<'_>,
        queue: &WorkQueue,
        waiting: Token,
    ) -> Result<()> {
        let standing = |job: Token| -> Result<Standing> {
            let id = queue.jobs().id_of(job);
            Ok(manager
                .standings(queue.log(id.source), group.name())?
                .of(id.offset))
        };
        let key = (group.topic().name().to_owned(), group.name().to_owned());
        let present = self.0.lock().get(&key).copied();
        if let Some(present) = present
            && queue
                .jobs()
                .selection()
                .holders()
                .any(|member| member == present.member)
            && queue.jobs().token_state(present) == TokenState::Held
            && standing(present)? <= standing(waiting)?
        {
            return Ok(());
        }
        self.0.lock().insert(key, waiting);
        Ok(())
    }
}
