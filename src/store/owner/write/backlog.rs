//! The *backlog* that a handler's output joins: the unfinished jobs of its queue, and the timers that will soon add to them.
//!
//! A transaction that frees what it adds never waits. It can thus move a whole backlog to the next queue, which would hide that from
//! the stage before. So a group notes where such transactions have moved its jobs, and those queues count too. The note is stored,
//! because each new owner would otherwise give away space until it has learned the same.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Writes;
use super::plan::Acks;
use crate::config::TopicKind;
use crate::format::group_notes::{MOVES, Moves};
use crate::format::timer::When;
use crate::manager::Standing;
use crate::store::Token;
use crate::store::owner::admission::Proposal;
use crate::store::owner::space::Backlog;
use crate::store::protocol::{Reader, Write};
use crate::types::Offset;

/// A timer that is due so soon counts as a job already.
pub(super) const SOON_MS: i64 = 60_000;

impl Writes {
    /// Gives each addition of a handler's `write` its backlog. It is made for these `jobs`.
    pub(super) fn find_backlogs(
        &self,
        write: &Write,
        jobs: &[&(Arc<Reader>, Token)],
        proposal: &mut Proposal<'_>,
    ) {
        let own: Vec<_> = jobs.iter().map(|(reader, _)| &*reader.topic).collect();
        let standing = jobs
            .first()
            .and_then(|(reader, token)| self.standing(reader, *token));
        let is_favoured = jobs.iter().any(|(_, token)| self.favoured.contains(*token));
        let now_ms = self.context.now().0;
        // Timers that are due after the handler's own need not fire to let those pass.
        let mut within_ms = SOON_MS;
        for (when, _) in write.timers.iter().filter_map(|timer| timer.action.send()) {
            within_ms = within_ms.max(match when {
                When::After(delay) => delay.as_millis().try_into().unwrap_or(i64::MAX),
                When::At(time) => time.0.saturating_sub(now_ms),
                _ => 0,
            });
        }
        for addition in &mut proposal.additions {
            let queues = if addition.topic.is_for_timers() {
                write
                    .timers
                    .iter()
                    .map(|timer| timer.topic.clone())
                    .collect()
            } else {
                vec![addition.topic.name().to_owned()]
            };
            addition.backlog = Some(Backlog {
                is_favoured,
                ..self.backlog_of(queues, &own, standing.unwrap_or(Standing::Last), within_ms)
            });
        }
    }

    fn standing(&self, reader: &Reader, job: Token) -> Option<Standing> {
        let topic = self.catalog.topic_of(reader).ok()?;
        // A requeued letter has no partition, and only its own group needs it.
        let log = topic.logs().get(job.log_index as usize)?;
        let standings = self
            .context
            .manager()
            .standings(log, reader.group.as_ref()?);
        Some(standings.ok()?.of(Offset(job.offset)))
    }

    fn backlog_of(
        &self,
        mut queues: Vec<String>,
        own: &[&str],
        standing: Standing,
        within_ms: i64,
    ) -> Backlog {
        let manager = self.context.manager();
        let mut backlog = Backlog::of(0);
        let mut counted = BTreeSet::new();
        while let Some(name) = queues.pop() {
            let Ok(queue) = self.catalog.topic(&name) else {
                continue;
            };
            if queue.kind() != Some(TopicKind::Queue) || !counted.insert(name) {
                continue;
            }
            backlog.standing = standing;
            backlog.is_own |= own.contains(&queue.name());
            backlog.bytes += self.timers.bytes_due_within(queue.name(), within_ms);
            for log in queue.logs() {
                backlog.bytes += manager.unfinished_bytes(log);
            }
            for group in &queue.config().retention_groups {
                let noted = manager.noted(queue.first_log(), group).unwrap_or_default();
                queues.extend(Moves::read(&noted.notes).queues);
            }
        }
        backlog
    }

    /// Must follow a `write` that has settled. After a failure, the group's next one stores the note.
    pub(super) fn note_moves(&self, write: &Write, acks: &Acks<'_>) {
        let sent = write.sends.iter().map(|(name, _)| name);
        let mut queues: Vec<_> = sent
            .chain(write.timers.iter().map(|timer| &timer.topic))
            .collect();
        queues.retain(|name| {
            self.catalog
                .topic(name)
                .is_ok_and(|topic| topic.kind() == Some(TopicKind::Queue))
        });
        let log = acks.stored.topic().first_log();
        if !queues.is_empty()
            && let Ok(noted) = acks.stored.read_in(log)
        {
            let mut moves = Moves::read(&noted.notes);
            if moves.add(queues) {
                let _ = acks
                    .stored
                    .store(log, None, &[(MOVES, Some(moves.write()))]);
            }
        }
    }
}
