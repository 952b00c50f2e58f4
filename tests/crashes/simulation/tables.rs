//! Tables that live across steps, compared with a plain map of what a new cursor reads. The model checks that cursor.

use std::collections::BTreeMap;
use std::sync::Arc;

use klog::{
    AppendOptions, Error, ErrorKind, Isolation, Log, Manager, Offset, Table, TableOptions,
    TableRecord, WriteBatch,
};

use super::appends::builder_of;
use super::machine::Process;
use super::model::{Entry, Seen, State, key_name};
use super::reads::{Side, scan};
use super::rules::{Checked, Rule};
use super::script::{Lookup, NULL_KEY, Op, Query};
use super::world::{Outcome, TOPICS, World, partition, topic_of};

/// The log and the latest record of each key.
type Map = BTreeMap<usize, (usize, Seen)>;

/// A table, and its log unless it covers a topic.
pub(super) type OpenTable = (Table, Option<Arc<Log>>);

/// Returns the records, or for [`Query::Count`] only their number.
fn ask(table: &Table, query: Query, keys: usize) -> klog::Result<(Vec<TableRecord>, usize)> {
    let mut records = Vec::new();
    match query {
        Query::Count => return Ok((records, table.count()?.try_into().unwrap())),
        Query::Get => {
            for key in 0..keys {
                records.extend(table.get(&key_name(key))?);
            }
        }
        Query::Iterate => {
            let mut cursor = table.cursor()?;
            while let Some(record) = cursor.next_record()? {
                records.push(record);
            }
        }
    }
    let count = records.len();
    Ok((records, count))
}

fn logs_of(log: usize, is_topic: bool, count: usize) -> Vec<usize> {
    (0..count)
        .filter(|&other| other == log || is_topic && topic_of(other) == topic_of(log))
        .collect()
}

/// Opens a table, unless `kept` is still the right one.
fn open<'t>(
    kept: &'t mut Option<OpenTable>,
    manager: &Manager,
    log: usize,
    is_topic: bool,
) -> klog::Result<&'t Table> {
    let options = TableOptions::default();
    let table = match kept
        .take()
        .filter(|(_, log)| log.as_ref().is_none_or(|log| log.check_open().is_ok()))
    {
        Some(table) => table,
        None if is_topic => (manager.table(TOPICS[topic_of(log)], &options)?, None),
        None => {
            let handle = manager.log(&partition(log))?;
            (handle.table(&options)?, Some(handle))
        }
    };
    Ok(&kept.insert(table).0)
}

impl World {
    /// What a table of these logs must hold now. `None` if a fault or corruption leaves that open.
    fn plain_map(&mut self, side: Side, manager: &Manager, logs: &[usize]) -> Checked<Option<Map>> {
        if !self.is_model_exact()
            || self.running.faults.io_error
            || logs.iter().any(|&log| self.has_corruption(log))
        {
            return Ok(None);
        }
        let mut newest: BTreeMap<usize, (Entry, usize, Seen)> = BTreeMap::new();
        for &log in logs {
            let handle = match (manager.log(&partition(log)), &self.logs[log]) {
                (Ok(handle), Some(_)) => handle,
                (Err(_), None) => continue,
                _ => return Ok(None),
            };
            let read = self.with_descriptors(|_| scan(&handle, Isolation::LogEnd))?;
            let model = self.model(log);
            if side == Side::Owner {
                read.check(model)?;
            }
            let mut latest = BTreeMap::new();
            for seen in read.records {
                model.check_record(&seen, Isolation::LogEnd)?;
                let entry = &model.entries[&seen.offset];
                if entry.state == State::Committed && entry.key != NULL_KEY {
                    latest.insert(entry.key, (entry.clone(), log, seen));
                }
            }
            latest.retain(|key, (entry, ..)| {
                newest
                    .get(key)
                    .is_none_or(|(other, ..)| other.timestamp <= entry.timestamp)
            });
            newest.extend(latest);
        }
        newest.retain(|_, (entry, ..)| entry.size > 0);
        Ok(Some(
            newest
                .into_iter()
                .map(|(key, (_, log, seen))| (key, (log, seen)))
                .collect(),
        ))
    }

    /// Once the owner has a table of `log`, an atomic write expects its first key there to be unchanged. The result tells whether
    /// retention has deleted that key since.
    pub(super) fn expect_key(
        &mut self,
        log: usize,
        appends: &[(usize, Vec<Entry>)],
        batch: &mut WriteBatch,
    ) -> Checked<impl Fn() -> bool + use<>> {
        let (handle, mut offset) = (self.log(log)?, None);
        if self.readers.tables.contains_key(&(Side::Owner, log, false))
            && let Some((_, entries)) = appends.iter().find(|(to, _)| *to == log)
            && let Some((table, expected)) = self.key_condition(log, &entries[0])?
        {
            batch.expect_key(&table, &handle, &key_name(entries[0].key), expected);
            offset = expected;
        }
        Ok(move || offset.is_some_and(|at| at < handle.start_offset()))
    }

    /// A query of each open table of a log, except where corruption would fail it.
    pub(super) fn table_queries(&self, log: usize) -> Vec<Op> {
        let is_usable = self.logs[log].is_some()
            && !logs_of(log, true, self.logs.len())
                .into_iter()
                .any(|log| self.has_corruption(log));
        let open = self
            .readers
            .tables
            .keys()
            .filter(|(_, first, _)| is_usable && *first == log);
        let op = |&(side, _, is_topic): &(Side, usize, bool)| {
            let lookup = Lookup {
                is_topic,
                query: Query::Get,
            };
            match side {
                Side::Owner => Op::LookUp(log, lookup),
                Side::Follower => Op::FollowTable(log, lookup, true),
            }
        };
        open.map(op).collect()
    }

    pub(super) fn look_up(&mut self, log: usize, lookup: Lookup) -> Checked {
        let program = (Arc::clone(&self.owner.process), self.manager());
        self.check_table(Side::Owner, &program, log, lookup, true)
    }

    pub(super) fn look_up_in_follower(
        &mut self,
        log: usize,
        lookup: Lookup,
        refresh: bool,
    ) -> Checked {
        let is_current = (refresh || self.readers.follower.is_none()) && self.refresh_follower()?;
        match self.readers.follower.clone() {
            Some(program) => self.check_table(Side::Follower, &program, log, lookup, is_current),
            None => Ok(()),
        }
    }

    /// Makes one query. `is_current` says whether the manager has seen all changes.
    fn check_table(
        &mut self,
        side: Side,
        (process, manager): &(Arc<Process>, Arc<Manager>),
        log: usize,
        Lookup { is_topic, query }: Lookup,
        is_current: bool,
    ) -> Checked {
        let (logs, keys) = (logs_of(log, is_topic, self.logs.len()), self.keys);
        let removals = |world: &Self| {
            logs.iter()
                .map(|&log| world.readers.removal_count(log))
                .sum::<usize>()
        };
        let before = if is_current {
            self.plain_map(side, manager, &logs)?
        } else {
            None
        };
        let (inner_count, removed) = (self.running.inner_count, removals(self));
        let mut kept = self.readers.tables.remove(&(side, logs[0], is_topic));
        let result = self.call(process, || {
            ask(open(&mut kept, manager, log, is_topic)?, query, keys)
        })?;
        self.readers.tables.extend(
            kept.filter(|_| !process.is_dead())
                .map(|table| ((side, logs[0], is_topic), table)),
        );
        let (is_quiet, has_removals) = (
            self.running.inner_count == inner_count,
            removals(self) > removed,
        );
        let is_current = side == Side::Owner || is_current && is_quiet;
        let is_expected = |world: &Self, e: &Error| match e.kind() {
            _ if !is_current
                && logs.iter().any(|&log| {
                    world.explains_stale_read(log, world.readers.refreshed[log], e)
                }) =>
            {
                true
            }
            ErrorKind::UnknownTopicOrPartition => {
                has_removals || logs.iter().all(|&log| world.logs[log].is_none())
            }
            // A log that a follower has not seen yet is in both directories for a moment of a move.
            ErrorKind::DuplicateLog => side == Side::Follower && world.running.ops.len() > 1,
            _ => logs
                .iter()
                .any(|&log| world.explains_corruption(Some(log), e)),
        };
        let Outcome::Done((records, count)) = self.judge(process, result, is_expected)? else {
            return Ok(());
        };
        let found = self.map_of(&logs, &records)?;
        if side == Side::Owner && self.running.ops.len() == 1 {
            self.check_not_corrupt(&logs)?;
        }
        let after = if is_current {
            self.plain_map(side, manager, &logs)?
        } else {
            None
        };
        let Some((before, after)) = before.zip(after) else {
            return Ok(());
        };
        // Other operations may have added a key and removed it again. A record returns only if a later one is removed.
        let is_stable = |key: &usize| {
            before.get(key) == after.get(key)
                && (is_quiet || before.contains_key(key) && !has_removals && logs.len() == 1)
        };
        let stable: Vec<_> = (0..keys).filter(is_stable).collect();
        let at_least = stable.iter().filter(|key| after.contains_key(key)).count();
        if !(at_least..=at_least + keys - stable.len()).contains(&count)
            || query != Query::Count && stable.iter().any(|key| found.get(key) != after.get(key))
        {
            let offsets = |map: &Map| {
                map.iter()
                    .map(|(key, (log, seen))| format!("k{key}={log}@{}", seen.offset))
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            return Rule::LatestRecord.broken(format!(
                "the table has {count} keys [{}], not [{}]",
                offsets(&found),
                offsets(&after)
            ));
        }
        Ok(())
    }

    /// Checks that the records were sent, have values and have different keys.
    fn map_of(&self, logs: &[usize], records: &[TableRecord]) -> Checked<Map> {
        let mut map = Map::new();
        for record in records {
            let log = *logs
                .iter()
                .find(|&&log| partition(log).partition == record.partition())
                .unwrap();
            let seen = Seen::of(record.record());
            self.check_sent(log, std::slice::from_ref(&seen))?;
            let (.., entry) = &self.sent[&seen.id];
            if entry.size == 0 || map.insert(entry.key, (log, seen)).is_some() {
                return Rule::LatestRecord.broken(format!(
                    "the table returns {entry:?} twice, or as a tombstone"
                ));
            }
        }
        Ok(map)
    }

    /// Bits flip only while the owner is stopped, so a table of the owner cannot have indexed a corrupt batch.
    fn check_not_corrupt(&mut self, logs: &[usize]) -> Checked {
        for &log in logs {
            if self.logs[log].is_some() && self.has_corruption(log) {
                let handle = self.log(log)?;
                if self
                    .with_descriptors(|_| scan(&handle, Isolation::LogEnd))?
                    .has_met_corruption
                {
                    return Rule::LatestRecord.broken("the table hides corruption");
                }
            }
        }
        Ok(())
    }

    /// Returns the owner's table of a log and the offset of a key, unless that is unknown or an open transaction may change it.
    /// Checks that the table refuses an append that expects another offset.
    pub(super) fn key_condition(
        &mut self,
        log: usize,
        entry: &Entry,
    ) -> Checked<Option<(Table, Option<Offset>)>> {
        if entry.key == NULL_KEY {
            return Ok(None);
        }
        let (manager, handle) = (self.manager(), self.log(log)?);
        let Some(map) = self.plain_map(Side::Owner, &manager, &[log])? else {
            return Ok(None);
        };
        let mut kept = self.readers.tables.remove(&(Side::Owner, log, false));
        let expected = map.get(&entry.key).map(|(_, seen)| Offset(seen.offset));
        let refused = self.with_descriptors(|_| {
            let wrong = Some(expected.map_or(Offset::ZERO, Offset::next));
            let mut builder = builder_of(std::slice::from_ref(entry))?;
            open(&mut kept, &manager, log, false)?.append_if(
                &handle,
                &key_name(entry.key),
                wrong,
                &mut builder,
                &AppendOptions::default(),
            )
        });
        if !refused.as_ref().is_err_and(|e| {
            e.kind() == ErrorKind::KeyMismatch && e.offset().map(Offset) == expected
        }) {
            return Rule::LatestRecord.broken(format!(
                "a false condition on a key at {expected:?} returns {refused:?}"
            ));
        }
        let table = self
            .readers
            .tables
            .entry((Side::Owner, log, false))
            .or_insert(kept.unwrap())
            .0
            .clone();
        let is_open = self
            .model(log)
            .entries
            .values()
            .any(|other| other.key == entry.key && other.state == State::Open);
        Ok((!is_open).then_some((table, expected)))
    }
}

/// Runs a conditional write. Retention or the reclaiming of space may delete the key first, and it is then repeated.
pub(super) fn unless_deleted<T>(
    log: &Log,
    expected: Option<Offset>,
    mut write: impl FnMut(Option<Offset>) -> klog::Result<T>,
) -> klog::Result<T> {
    match write(expected) {
        Err(e)
            if e.kind() == ErrorKind::KeyMismatch
                && expected.is_some_and(|at| at < log.start_offset()) =>
        {
            write(None)
        }
        other => other,
    }
}
