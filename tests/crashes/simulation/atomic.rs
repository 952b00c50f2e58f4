//! Atomic writes.

use std::sync::Arc;

use klog::{Error, ErrorKind, Isolation, Log, Offset, TopicPartition, WriteBatch};

use super::guarantees::{Rank, Request};
use super::model::{Entry, LogModel};
use super::reads::scan;
use super::rules::{Checked, Rule};
use super::script::{GROUPS, Op, Records, Via};
use super::world::{Outcome, World, dir_of};

/// A write of the running step that has not been refused.
pub(super) struct Written {
    dir: usize,
    /// Each log, with the offset and the id of its last record.
    parts: Vec<(usize, i64, u64)>,
    /// The log and the offset of a commit that raises the position of the first group.
    commit: Option<(usize, i64)>,
    /// Whether the owner had each of the items that the program has truncated since.
    settled: Vec<bool>,
    is_acknowledged: bool,
}

impl Written {
    fn presence(&self, logs: &[Option<LogModel>]) -> Vec<bool> {
        let has = |&(log, offset, id): &(usize, i64, u64)| {
            logs[log]
                .as_ref()
                .and_then(|model| model.entries.get(&offset))
                .is_some_and(|entry| entry.id == id)
        };
        self.parts.iter().map(has).collect()
    }
}

fn all_or_none(what: &str, found: &[bool]) -> Checked {
    if found.contains(&true) && found.contains(&false) {
        return Rule::Atomicity.broken(format!("{what} has the items {found:?} of a write"));
    }
    Ok(())
}

impl World {
    pub(super) fn commit_all(&mut self) -> Checked {
        self.has_written_atomically = true;
        let (mut batch, mut logs) = (WriteBatch::new(), Vec::new());
        for (log, model) in self.logs.iter().enumerate() {
            if let Some(model) = model
                .as_ref()
                .filter(|model| model.end > 0 && !self.consumers.has_claimed(log, 0))
            {
                self.consumed[0].extend(model.ids_below(model.end));
                batch.commit_offset(&self.log(log)?, GROUPS[0], Offset(model.end));
                logs.push(log);
            }
        }
        let outcome = self.owner_write(
            Request::commit(),
            |manager| manager.write(&mut batch),
            |world, e| world.explains_corruption(None, e),
        )?;
        for log in logs
            .into_iter()
            .filter(|_| matches!(outcome, Outcome::Done(())))
        {
            let model = self.model(log);
            (model.commits[0].acknowledged, model.commits[0].synced) = (model.end, model.end);
            model.set_durable_below(model.end);
        }
        Ok(())
    }

    /// Appends to up to five logs in the directory of `log`, and commits the end of `consumed`. `is_stale` adds a false condition.
    pub(super) fn write(
        &mut self,
        log: usize,
        records: Records,
        consumed: Option<usize>,
        is_stale: bool,
    ) -> Checked {
        self.has_written_atomically = true;
        for log in [log, self.logs.len() - 1 - log] {
            if self.is_stopping() || !self.create(log)? {
                return Ok(());
            }
        }

        let (dir, mut batch, mut appends) =
            (dir_of(&*self.log(log)?), WriteBatch::new(), Vec::new());
        let count = self.logs.len();
        for log in (0..count).filter(|other| (other + count - log) % count < 5) {
            if self.logs[log].is_some() && dir_of(&*self.log(log)?) == dir {
                let (entries, builder) = (
                    self.new_entries(log, records, Via::Builder),
                    batch.append(&self.log(log)?),
                );
                entries
                    .iter()
                    .try_for_each(|entry| entry.push_into(builder))
                    .unwrap();
                appends.push((log, entries));
            }
        }
        batch.expect_end(
            &self.log(log)?,
            Offset(self.model(log).end - i64::from(is_stale)),
        );
        let end = self.model(log).end;
        let is_overtaken = |world: &Self| world.logs[log].as_ref().unwrap().end > end;
        let is_key_deleted = self.expect_key(log, &appends, &mut batch)?;
        let offsets = self
            .manager()
            .log(&TopicPartition::new("__consumer_offsets", 0));
        let is_split = offsets.is_ok_and(|offsets| dir_of(&offsets) != dir);
        let commit = consumed
            .filter(|_| is_stale || !is_split)
            .and_then(|log| Some((log, self.logs[log].as_ref()?.end)));
        let mut raises = false;
        if let Some((log, end)) = commit {
            let ids: Vec<_> = self.model(log).ids_below(end).collect();
            raises = ids.last().is_some_and(|id| !self.consumed[0].contains(id))
                && self.model(log).stored_end() == end;
            self.consumed[0].extend(ids);
            batch.commit_offset(&self.log(log)?, GROUPS[0], Offset(end));
        }
        let is_claimed = commit.is_some_and(|(log, _)| self.consumers.has_claimed(log, 0));
        let is_expected = |world: &Self, e: &Error| match e.kind() {
            ErrorKind::KeyMismatch => is_key_deleted() || is_overtaken(world),
            ErrorKind::LogEndMismatch => is_stale || is_overtaken(world),
            ErrorKind::Busy => is_claimed,

            ErrorKind::InvalidArgument => {
                e.message().contains("one log directory")
                    && (is_split && commit.is_some()
                        || matches!(world.running.ops[0], Op::Move(..)))
            }
            _ => appends
                .iter()
                .any(|(log, _)| world.explains_corruption(Some(*log), e)),
        };
        let parts: Vec<_> = appends
            .iter()
            .map(|(log, entries)| (*log, &entries[..]))
            .collect();
        let mut request = self.request(&parts);
        if commit.is_some_and(|(log, _)| raises && self.is_held_by_first_group(log, dir)) {
            request.rank = Rank::Freeing;
        }
        let is_acknowledged =
            match self.owner_write(request, |manager| manager.write(&mut batch), is_expected)? {
                Outcome::Done(()) if is_stale || is_overtaken(self) => {
                    return Rule::Atomicity.broken("a false condition is accepted");
                }
                Outcome::Done(()) => true,
                Outcome::Unknown if !is_stale => false,
                // The next observation finds any record of it.
                _ => return Ok(()),
            };
        let acknowledged = is_acknowledged.then_some(&batch);
        self.note_write(dir, appends, (commit, raises), acknowledged)
    }

    /// Updates the models after a write that was not refused. `acknowledged` is `None` if its outcome is unknown.
    fn note_write(
        &mut self,
        dir: usize,
        appends: Vec<(usize, Vec<Entry>)>,
        (commit, raises): (Option<(usize, i64)>, bool),
        acknowledged: Option<&WriteBatch>,
    ) -> Checked {
        let is_acknowledged = acknowledged.is_some();
        let mut parts = Vec::new();
        for (item, (log, entries)) in appends.into_iter().enumerate() {
            let end = self.model(log).end;
            let entries = self.place(entries, end);
            let id = entries.last().unwrap().id;
            parts.push((log, self.sent[&id].1, id));
            let Some(batch) = acknowledged else {
                self.doubts[log].appended = entries;
                continue;
            };
            let model = self.model(log);
            model.append(&entries);
            model.set_durable_below(model.end);
            if batch.result(item).map(|done| done.last_offset.0 + 1) != Some(model.end) {
                return Rule::StoredOnce
                    .broken(format!("item {item} returns {:?}", batch.result(item)));
            }
        }
        if let Some((log, end)) = commit.filter(|(_, end)| is_acknowledged && *end > 0) {
            let model = self.model(log);
            (model.commits[0].acknowledged, model.commits[0].synced) = (end, end);
            model.set_durable_below(end);
        }
        self.running.writes.push(Written {
            dir,
            parts,
            commit: commit.filter(|_| raises),
            settled: Vec::new(),
            is_acknowledged,
        });
        Ok(())
    }

    /// Notes which items of the unacknowledged writes a log has, before the program truncates it.
    pub(super) fn settle_writes(&mut self, log: usize, found: &Arc<Log>) -> Checked {
        let manager = self.manager();
        for write in self
            .running
            .writes
            .iter_mut()
            .filter(|write| !write.is_acknowledged)
        {
            let records = scan(found, Isolation::LogEnd)?.records;
            for (.., id) in write.parts.extract_if(.., |part| part.0 == log) {
                write.settled.push(records.iter().any(|seen| seen.id == id));
            }
            if let Some((_, end)) = write.commit.take_if(|commit| commit.0 == log)
                && let Ok(position) = manager.committed_offset(found, GROUPS[0])
            {
                write.settled.push(position == Some(Offset(end)));
            }
        }
        Ok(())
    }

    /// Checks the writes of this step in the owner, and in the backup if it was updated from the directories `copied`.
    pub(super) fn check_writes(&mut self, copied: &[usize]) -> Checked {
        let has_move = self.running.ops.iter().any(|op| matches!(op, Op::Move(..)));
        let is_intact = |write: &&Written| {
            let mut logs = write
                .parts
                .iter()
                .map(|part| part.0)
                .chain(write.commit.map(|commit| commit.0));
            !(logs.any(|log| self.has_corruption(log))
                || write.commit.is_some() && self.has_corrupt_offsets)
        };
        for write in self.running.writes.iter().filter(is_intact) {
            let mut found = write.presence(&self.logs);
            if copied.contains(&write.dir) && !has_move && !found.contains(&false) {
                all_or_none("the backup", &write.presence(self.backups.logs()))?;
            }
            if !write.is_acknowledged {
                if let Some((log, end)) = write.commit.filter(|(log, _)| self.logs[*log].is_some())
                    && let Ok(position) =
                        self.manager().committed_offset(&*self.log(log)?, GROUPS[0])
                {
                    found.push(position == Some(Offset(end)));
                }
                found.extend(&write.settled);
                all_or_none("the owner", &found)?;
            }
        }
        Ok(())
    }
}
