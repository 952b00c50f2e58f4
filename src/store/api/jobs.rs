//! The calls of a topic that send later, look at single jobs, and change them or their group.

use super::crew::sparing_own_job;
use super::transaction::marked;
use super::{Topic, Transaction};
use crate::error::{ErrorKind, Result};
use crate::service::Patience;
use crate::store::protocol::{JobsRequest, Reply, Request, unexpected_reply};
use crate::store::{JobFilter, JobPage, Message, When};

impl Topic {
    /// Durably stores a send that the store makes later, exactly once and never early, or a schedule that repeats it.
    ///
    /// With an `id` it replaces the pending send of that id in this topic, and returns whether there was one. A schedule needs an
    /// id; declare it at each start, which keeps its next time unless its rule has changed. The record must have no timestamp.
    /// The call waits and fails as [`Self::send_all`] does, and waits for its sync even with `defer_sync`.
    pub fn send_later(
        &self,
        record: Message,
        when: When,
        id: Option<&str>,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        self.set_timer(marked(record, false), when, id, patience)
    }

    /// As [`Self::send_later`], but each firing is a [unique send](Self::send_unique). So a schedule whose job is slow does not pile up.
    pub fn send_later_unique(
        &self,
        record: Message,
        when: When,
        id: Option<&str>,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        self.set_timer(marked(record, true), when, id, patience)
    }

    fn set_timer(
        &self,
        record: Message,
        when: When,
        id: Option<&str>,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        let mut transaction = self.store.begin();
        if id.is_none() {
            transaction.set_timer(self, record, when, None, patience)?;
            return transaction.commit(patience).map(|()| false);
        }
        commit_alone(transaction, patience, |transaction| {
            transaction.set_timer(self, record.clone(), when.clone(), id, patience)
        })
    }

    /// Durably cancels a send for later, or a schedule. Returns false if none of this id is pending: it is too late.
    pub fn cancel_send(&self, id: &str, patience: &Patience<'_>) -> Result<bool> {
        commit_alone(self.store.begin(), patience, |transaction| {
            transaction.cancel_send(self, id, patience)
        })
    }

    /// Lists up to `limit` jobs. Pass a page's `next` as `after` to get the following one. A job that changes between two pages
    /// can be missed, or appear twice.
    pub fn list_jobs(
        &self,
        filter: &JobFilter,
        after: Option<&str>,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<JobPage> {
        if limit == 0 {
            let text = "the limit of a page is 0; ask for at least 1 job";
            return Err(crate::error::Error::invalid_argument(text));
        }
        let mut page = JobPage {
            jobs: Vec::new(),
            next: after.map(str::to_owned),
        };
        // The owner looks at a bounded number of records for each request.
        loop {
            let left = (limit - page.jobs.len()).try_into().unwrap_or(u32::MAX);
            let request = JobsRequest::List {
                filter: filter.clone(),
                after: page.next.take(),
                max: left,
            };
            let Reply::Jobs(part) = self.request(request, patience)? else {
                return Err(unexpected_reply());
            };
            page.jobs.extend(part.jobs);
            page.next = part.next;
            if page.next.is_none() || page.jobs.len() >= limit {
                return Ok(page);
            }
        }
    }

    /// Durably makes the selected jobs due now, and returns their number. A scheduled send is made, a delayed job stops waiting,
    /// and a dead one gets new attempts. The filter needs a state, a key or an id; see [`JobFilter::retries`].
    pub fn retry_jobs(&self, filter: &JobFilter, patience: &Patience<'_>) -> Result<u64> {
        sparing_own_job(|| self.count(JobsRequest::Retry(filter.clone()), patience))
    }

    /// Durably finishes the selected jobs without running them, and returns their number. The filter needs a state, a key or an id;
    /// see [`JobFilter::discards`].
    pub fn discard_jobs(&self, filter: &JobFilter, patience: &Patience<'_>) -> Result<u64> {
        sparing_own_job(|| self.count(JobsRequest::Discard(filter.clone()), patience))
    }

    /// Durably stops the deliveries to a group. Its members can still answer the records that they have.
    pub fn pause_group(&self, group: &str, patience: &Patience<'_>) -> Result<()> {
        self.request(
            JobsRequest::Pause {
                group: group.to_owned(),
                is_paused: true,
            },
            patience,
        )
        .map(drop)
    }

    /// Durably undoes [`Self::pause_group`].
    pub fn resume_group(&self, group: &str, patience: &Patience<'_>) -> Result<()> {
        self.request(
            JobsRequest::Pause {
                group: group.to_owned(),
                is_paused: false,
            },
            patience,
        )
        .map(drop)
    }

    /// Gives a group another name, with its offsets, jobs and dead letters. Fails with BUSY while it has members. After a crash,
    /// repeat the call.
    pub fn rename_group(&self, group: &str, name: &str, patience: &Patience<'_>) -> Result<()> {
        self.request(
            JobsRequest::Rename {
                group: group.to_owned(),
                new_name: name.to_owned(),
            },
            patience,
        )
        .map(drop)
    }

    fn request(&self, request: JobsRequest, patience: &Patience<'_>) -> Result<Reply> {
        self.store.call(
            &Request::Jobs {
                topic: self.name.clone(),
                request,
            },
            patience,
        )
    }

    pub(super) fn count(&self, request: JobsRequest, patience: &Patience<'_>) -> Result<u64> {
        match self.request(request, patience)? {
            Reply::Count(count) => Ok(count),
            _ => Err(unexpected_reply()),
        }
    }
}

/// Repeats a change of one id until its result holds at the commit. A conflict means that another write of that id was stored.
fn commit_alone(
    mut transaction: Transaction,
    patience: &Patience<'_>,
    change: impl Fn(&mut Transaction) -> Result<bool>,
) -> Result<bool> {
    loop {
        let was_pending = change(&mut transaction)?;
        match transaction.commit(patience) {
            Err(e) if e.kind() == ErrorKind::KeyMismatch => {}
            outcome => return outcome.map(|()| was_pending),
        }
    }
}
