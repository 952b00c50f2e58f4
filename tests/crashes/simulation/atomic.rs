//! Atomic writes.

use std::sync::Arc;

use klog::{Error, ErrorKind, Isolation, Log, Offset, TopicPartition, WriteBatch};

use super::machine::VOLUMES;
use super::model::{Entry, KEYS, LogModel};
use super::reads::scan;
use super::rules::{Checked, Rule};
use super::script::{GROUPS, LOGS, Op, Records};
use super::world::{Outcome, World};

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
    fn new_entries(&mut self, log: usize, records: Records) -> Vec<Entry> {
        let Records { count, size, .. } = records;
        let (batch, timestamp) = (self.model(log).end, self.now() - records.age_ms);
        let entry = |(offset, key): (i64, usize)| {
            let bytes = size as u64 + super::appends::OVERHEAD_BYTES;
            self.register(
                log,
                offset,
                Entry {
                    key: key % KEYS,
                    size,
                    timestamp,
                    batch,
                    bytes,
                    ..Entry::default()
                },
            )
        };
        (batch..)
            .zip(records.key..)
            .take(count)
            .map(entry)
            .collect()
    }

    /// Appends to all logs in the directory of `log`, and commits the end of `consumed`. `is_stale` adds a false condition.
    pub(super) fn write(
        &mut self,
        log: usize,
        records: Records,
        consumed: Option<usize>,
        is_stale: bool,
    ) -> Checked {
        self.has_written_atomically = true;
        for log in [log, LOGS - 1 - log] {
            if self.is_stopping() || !self.create(log)? {
                return Ok(());
            }
        }
        let dir_of = |log: &Log| usize::from(log.dir().starts_with(VOLUMES[1]));
        let (dir, mut batch, mut appends) =
            (dir_of(&*self.log(log)?), WriteBatch::new(), Vec::new());
        for log in 0..LOGS {
            if self.logs[log].is_some() && dir_of(&*self.log(log)?) == dir {
                let (entries, builder) = (
                    self.new_entries(log, records),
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
            ErrorKind::KeyMismatch => is_key_deleted(),
            ErrorKind::LogEndMismatch => is_stale,
            ErrorKind::Busy => is_claimed,
            ErrorKind::RecordListTooLarge => true,
            ErrorKind::InvalidArgument => {
                e.message().contains("one log directory")
                    && (is_split && commit.is_some()
                        || matches!(world.running.ops[0], Op::Move(..)))
            }
            _ => appends.iter().any(|(log, _)| {
                world.explains_corruption(Some(*log), e) || world.explains_refusal(Some(*log), e)
            }),
        };
        let is_acknowledged =
            match self.owner_call(|manager| manager.write(&mut batch), is_expected)? {
                Outcome::Done(()) if is_stale => {
                    return Rule::Atomicity.broken("a false condition is accepted");
                }
                Outcome::Done(()) => true,
                Outcome::Unknown if !is_stale => false,
                // The next observation finds any record of it.
                _ => return Ok(()),
            };
        let mut parts = Vec::new();
        for (item, (log, entries)) in appends.into_iter().enumerate() {
            let id = entries.last().unwrap().id;
            parts.push((log, self.sent[&id].1, id));
            if !is_acknowledged {
                self.doubts[log].appended = entries;
                continue;
            }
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
        for write in self
            .running
            .writes
            .iter()
            .filter(|_| !self.has_corruption(None))
        {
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
