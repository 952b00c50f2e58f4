//! Cursors, the read-only manager and consumer groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use klog::{
    Access, Cursor, CursorOptions, Error, ErrorKind, Isolation, Log, Manager, Offset, OffsetReset,
    TopicPartition,
};

use super::appends::durability;
use super::coverage::Milestone;
use super::defaults::check_no_loss_is_reported;
use super::guarantees::Request;
use super::machine::{Process, VOLUMES};
use super::model::{Entry, Ids, LogModel, Seen, State};
use super::observe::has_config;
use super::rules::{Checked, Rule};
use super::script::{GROUPS, Mode, Op};
use super::tables::OpenTable;
use super::world::{Outcome, World, dir_of, partition, topic_of};

/// The options of the cursor or group with this number.
pub(super) fn options_of(number: usize) -> CursorOptions {
    CursorOptions {
        isolation: [Isolation::LogEnd, Isolation::TxnCommitted][number],
        ..CursorOptions::stored()
    }
}

pub(super) fn is_missed_tombstone(error: &Error) -> bool {
    error.kind() == ErrorKind::OffsetOutOfRange && error.message().contains("removed tombstones")
}

/// Resumes a group, a second time if it is told of removed tombstones. Also returns the offset of that error.
pub(super) fn resume(
    manager: &Manager,
    log: &Arc<Log>,
    group: usize,
    reset: OffsetReset,
) -> klog::Result<(Cursor, Option<i64>)> {
    let resume = || manager.resume(log, GROUPS[group], reset, options_of(group));
    match resume() {
        Err(e) if is_missed_tombstone(&e) => Ok((resume()?, e.offset())),
        resumed => Ok((resumed?, None)),
    }
}

/// What a new cursor has returned.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) isolation: Isolation,
    pub(super) records: Vec<Seen>,
    pub(super) from: i64,
    pub(super) position: i64,
    pub(super) is_at_end: bool,
    pub(super) has_met_corruption: bool,
}

impl Scan {
    /// Reads about `most` records, and continues after corrupt ranges.
    pub(super) fn take(cursor: &mut Cursor, most: usize) -> klog::Result<Self> {
        let mut scan = Self {
            isolation: cursor.isolation(),
            records: Vec::new(),
            from: cursor.position().0,
            position: 0,
            is_at_end: false,
            has_met_corruption: false,
        };
        let mut errors = 0;
        while !scan.is_at_end && scan.records.len() < most {
            match cursor.next_records(most) {
                Ok(records) => {
                    scan.is_at_end = records.is_empty();
                    scan.records.extend(records.iter().map(Seen::of));
                }
                Err(e) if e.is_corrupt_data() && errors < 10 => errors += 1,
                Err(e) => return Err(e),
            }
        }
        scan.has_met_corruption = errors > 0;
        scan.position = cursor.position().0;
        Ok(scan)
    }

    pub(super) fn check(&self, model: &LogModel) -> Checked {
        if self.has_met_corruption && !model.has_corruption() {
            return Rule::NoFalseAlarm.broken("a read reports corruption");
        }
        for seen in &self.records {
            model.check_record(seen, self.isolation)?;
            // An older cursor may have read it ahead.
            if model.entries[&seen.offset].is_erased {
                return Rule::NoRemovedRecord
                    .broken(format!("got the erased offset {}", seen.offset));
            }
        }
        if !self.records.is_sorted_by(|a, b| a.offset < b.offset) {
            return Rule::StoredOnce.broken("a read returns a record twice");
        }
        let ids: Ids = self.records.iter().map(|seen| seen.id).collect();
        let is_excused = |e: &Entry| ids.contains(&e.id) || e.is_corrupt && self.has_met_corruption;
        let offsets = self.from..reach(model, self.isolation, self.position, self.is_at_end);
        if let Some(missed) = model.first_missed(offsets, self.isolation, is_excused) {
            let (isolation, position) = (self.isolation, self.position);
            let text = format!("a read with {isolation:?} up to {position} lacks offset {missed}");
            return Rule::NoSkippedRecord.broken(text);
        }
        if self.is_at_end && !model.has_corruption() {
            model.check_tombstones(&self.records, self.position)?;
        }
        Ok(())
    }
}

/// The offset below which a cursor must have returned everything.
fn reach(model: &LogModel, isolation: Isolation, position: i64, is_at_end: bool) -> i64 {
    position.max(if is_at_end {
        model.readable_end(isolation)
    } else {
        0
    })
}

/// Reads a whole log.
pub(super) fn scan(log: &Arc<Log>, isolation: Isolation) -> Checked<Scan> {
    let options = CursorOptions {
        isolation,
        ..CursorOptions::stored()
    };
    Scan::take(&mut log.cursor(log.start_offset(), options), usize::MAX)
        .or_else(|e| Rule::NoFalseAlarm.broken(format!("{e:?}")))
}

/// Checks that a group that resumes at `position` has passed all records before it.
pub(super) fn check_position(
    model: &LogModel,
    group: usize,
    position: i64,
    consumed: &Ids,
) -> Checked {
    let isolation = options_of(group).isolation;
    let is_excused = |e: &Entry| consumed.contains(&e.id) || model.has_lost_writers;
    match model.first_missed(model.start..position, isolation, is_excused) {
        Some(missed) => Rule::NoSkippedRecord.broken(format!(
            "group {} resumes at {position} and never gets offset {missed}",
            GROUPS[group]
        )),
        None => Ok(()),
    }
}

/// A cursor that lives across steps.
struct Reader {
    cursor: Cursor,
    /// The lowest position that it has had.
    from: i64,
    passed: Ids,
    /// How many of its log's removals it had to notice so far.
    removals_seen: usize,
    /// Whether its last call has met a fault, which it reports after the records that it returned.
    may_owe_error: bool,
    /// Whether it has read ahead in a corrupt log. It reports what it found, even if the owner has removed that since.
    may_owe_corruption: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Owner,
    Follower,
}

#[derive(Default)]
pub(super) struct Readers {
    pub(super) follower: Option<(Arc<Process>, Arc<Manager>)>,
    /// By side, log and number.
    cursors: BTreeMap<(Side, usize, usize), Reader>,
    /// By side, first log, and whether it covers the topic.
    pub(super) tables: BTreeMap<(Side, usize, bool), OpenTable>,
    /// For each log, the first offset of each truncation, or -1 where the whole log was replaced.
    removals: Vec<Vec<i64>>,
    /// How many of them the follower had to notice so far.
    pub(super) refreshed: Vec<usize>,
    /// How many of them were truncations that a future log must have followed.
    pub(super) copied: Vec<usize>,
    /// How many were truncations that a future log may have missed. It must follow them at the next undisturbed startup.
    pub(super) missed: Vec<usize>,
    excused: Ids,
    /// The compacted records in the gap of a truncation. Cursors pass their offsets, and a restore may bring them back.
    pub(super) compacted: Ids,
}

impl Readers {
    pub(super) fn new(logs: usize) -> Self {
        Self {
            removals: vec![Vec::new(); logs],
            refreshed: vec![0; logs],
            copied: vec![0; logs],
            missed: vec![0; logs],
            ..Self::default()
        }
    }

    pub(super) fn note_removal(&mut self, log: usize, offset: i64) {
        self.removals[log].push(offset);
    }

    pub(super) fn removal_count(&self, log: usize) -> usize {
        self.removals[log].len()
    }

    pub(super) fn drop_owner_cursors(&mut self) {
        self.cursors.retain(|(side, ..), _| *side != Side::Owner);
        self.tables.retain(|(side, ..), _| *side != Side::Owner);
    }

    /// Counts records as passed by all open cursors, and by those that the follower opens before its next refresh.
    pub(super) fn excuse(&mut self, ids: &Ids) {
        self.excused.extend(ids);
        for reader in self.cursors.values_mut() {
            reader.passed.extend(ids);
        }
    }

    pub(super) fn stop_follower(&mut self) {
        self.cursors.retain(|(side, ..), _| *side != Side::Follower);
        self.tables.retain(|(side, ..), _| *side != Side::Follower);
        self.follower = None;
    }
}

impl World {
    pub(super) fn read(&mut self, log: usize, number: usize, most: usize) -> Checked {
        let (process, handle) = (Arc::clone(&self.owner.process), self.log(log)?);
        let key = (Side::Owner, log, number);
        self.read_cursor(key, &process, Some(handle), most, true)
    }

    pub(super) fn follow(
        &mut self,
        log: usize,
        number: usize,
        most: usize,
        refresh: bool,
    ) -> Checked {
        let is_current = (refresh || self.readers.follower.is_none()) && self.refresh_follower()?;
        let Some((process, manager)) = self.readers.follower.clone() else {
            return Ok(());
        };
        let handle = manager.log(&partition(log)).ok();
        self.read_cursor(
            (Side::Follower, log, number),
            &process,
            handle,
            most,
            is_current,
        )
    }

    /// The follower's handle of a log, after a refresh.
    pub(super) fn followed(&mut self, log: usize) -> Checked<Option<Arc<Log>>> {
        let is_current = self.refresh_follower()? || self.refresh_follower()?;
        let follower = self.readers.follower.as_ref().filter(|_| is_current);
        Ok(follower.and_then(|(_, manager)| manager.log(&partition(log)).ok()))
    }

    /// Opens or refreshes the read-only manager. Returns whether it must now agree with the models.
    pub(super) fn refresh_follower(&mut self) -> Checked<bool> {
        let inner_count = self.running.inner_count;
        let (process, result) = if let Some((process, manager)) = self.readers.follower.clone() {
            let refreshed = self.call(&process, || manager.refresh())?;
            (process, refreshed)
        } else {
            let (process, fs) = self.machine.spawn();
            let options = self.options(fs, &VOLUMES[..2], Access::ReadOnly);
            let opened = self.call(&process, || Manager::open(options))?;
            let opened = opened.map(|manager| {
                let follower = (Arc::clone(&process), Arc::new(manager));
                self.readers.follower = (!process.is_dead()).then_some(follower);
            });
            (process, opened)
        };
        let outcome = self.judge(&process, result, |world, e| {
            world.explains_corruption(None, e)
        })?;
        let was_disturbed = self.running.inner_count > inner_count || self.running.faults.io_error;
        if !matches!(outcome, Outcome::Done(())) || was_disturbed || !self.is_model_exact() {
            return Ok(false);
        }
        let (_, manager) = self.readers.follower.clone().unwrap();
        check_no_loss_is_reported(manager.report()).map_err(|v| v.context("the follower"))?;
        if manager.dirs().iter().any(|dir| dir.failure.is_some()) {
            // A directory that failed at the open stays offline until the next one.
            self.readers.stop_follower();
            return Ok(false);
        }
        self.readers.excused.clear();
        for log in 0..self.logs.len() {
            self.readers.refreshed[log] = self.readers.removal_count(log);
            let config = self.configs[topic_of(log)].last().unwrap();
            let text = match (manager.log(&partition(log)), &self.logs[log]) {
                _ if self.has_corruption(log) => continue,
                (Ok(found), Some(_)) if has_config(&found, config) => continue,
                (Ok(found), Some(_)) if self.awaits_config(&found) => continue,
                (Ok(_), Some(_)) => "has another configuration".to_owned(),
                (Ok(_), None) if self.doubts[log].is_created => continue,
                (Ok(_), None) => "has the deleted log".to_owned(),
                // A log that it has not seen yet is in both directories for a moment of a move.
                (Err(e), _)
                    if e.kind() == ErrorKind::DuplicateLog && self.running.ops.len() > 1 =>
                {
                    continue;
                }
                (Err(e), Some(_)) => format!("lacks the log: {e:?}"),
                (Err(_), None) => continue,
            };
            let text = format!("{}: the refreshed follower {text}", partition(log));
            self.tolerate(Rule::Agreement.broken(text))?;
        }
        Ok(true)
    }

    /// Whether a read-only manager may fail so because it has seen only the first `removals` of a log.
    pub(super) fn explains_stale_read(&self, log: usize, removals: usize, error: &Error) -> bool {
        // The model learns of a loss only at the end of the step.
        let is_replaced = self.readers.removal_count(log) > removals || !self.is_model_exact();
        match error.kind() {
            ErrorKind::UnknownTopicOrPartition => {
                is_replaced
                    || self.logs[log].is_none()
                    || self
                        .readers
                        .follower
                        .as_ref()
                        .is_some_and(|(_, manager)| manager.log(&partition(log)).is_err())
            }
            // A log that failed to load stays failed until the next refresh, and a directory until the next open.
            ErrorKind::DirOffline | ErrorKind::KafkaStorage | ErrorKind::NoFiles => {
                self.readers.follower.as_ref().is_some_and(|(_, manager)| {
                    let logs = manager.failed_logs().into_iter().map(|failed| failed.error);
                    let mut failures =
                        logs.chain(manager.dirs().into_iter().filter_map(|dir| dir.failure));
                    failures.any(|e| {
                        matches!(e.os_errno(), Some(libc::EIO | libc::EMFILE))
                            && error.message().contains(e.message())
                    })
                })
            }
            ErrorKind::OffsetOutOfRange => {
                is_replaced || self.logs[log].as_ref().is_some_and(|model| model.start > 0)
            }
            _ => false,
        }
    }

    fn open_reader(&self, (side, log, number): (Side, usize, usize), handle: &Arc<Log>) -> Reader {
        Reader {
            cursor: handle.cursor(handle.start_offset(), options_of(number)),
            from: handle.start_offset().0,
            passed: match side {
                Side::Owner => Ids::new(),
                Side::Follower => self.readers.excused.clone(),
            },
            may_owe_error: false,
            may_owe_corruption: false,
            removals_seen: match side {
                Side::Owner => self.readers.removal_count(log),
                Side::Follower => self.readers.refreshed[log],
            },
        }
    }

    /// Makes one call of a cursor, which is opened on `handle` if necessary. `is_current` says whether its manager has seen all
    /// changes.
    fn read_cursor(
        &mut self,
        key: (Side, usize, usize),
        process: &Arc<Process>,
        handle: Option<Arc<Log>>,
        most: usize,
        is_current: bool,
    ) -> Checked {
        let (side, log, _) = key;
        let kept = self.readers.cursors.remove(&key);
        let Some(mut reader) = kept.or_else(|| handle.map(|handle| self.open_reader(key, &handle)))
        else {
            return Ok(());
        };
        let (before, inner_count) = (reader.cursor.position().0, self.running.inner_count);
        let result = self.call(process, || {
            let records = reader.cursor.next_records(most);
            records.map(|records| records.iter().map(Seen::of).collect::<Vec<_>>())
        })?;
        let is_current =
            is_current && self.running.inner_count == inner_count && self.is_model_exact();
        let removed_from = self.readers.removals[log][reader.removals_seen..]
            .iter()
            .min()
            .copied();
        let start = reader.cursor.log().start_offset();
        let has_fault = self.running.faults.io_error || self.running.faults.no_descriptors;
        let owes = std::mem::replace(
            &mut reader.may_owe_error,
            has_fault && result.as_ref().is_ok_and(|records| !records.is_empty()),
        );
        let owes_corruption = reader.may_owe_corruption && !is_current;
        reader.may_owe_corruption =
            reader.cursor.has_read_ahead() && (owes_corruption || self.has_corruption(log));
        let is_expected = |world: &Self, e: &Error| match e.kind() {
            ErrorKind::KafkaStorage | ErrorKind::NoFiles if owes => true,
            ErrorKind::CorruptMessage if owes_corruption => true,
            _ if side == Side::Follower
                && !is_current
                && world.explains_stale_read(log, reader.removals_seen, e) =>
            {
                true
            }
            ErrorKind::OffsetOutOfRange | ErrorKind::UnknownTopicOrPartition
                if removed_from.is_some_and(|from| from < before) =>
            {
                true
            }
            // Before a truncation inside this call, the cursor may have passed markers and aborted records.
            _ if e.is_log_truncation()
                && removed_from.is_some()
                && world.running.inner_count > inner_count =>
            {
                true
            }
            // `check_missed_tombstone` judges this one below.
            _ if is_missed_tombstone(e) => true,
            ErrorKind::OffsetOutOfRange => before < start.0 || world.has_corruption(log),
            _ => world.explains_corruption(Some(log), e),
        };
        match self.judge(process, result, is_expected)? {
            Outcome::Done(records) => {
                if records.first().is_some_and(|first| first.offset < before) {
                    return Rule::StoredOnce.broken("the cursor goes back without an error");
                }
                reader.passed.extend(records.iter().map(|seen| seen.id));
                self.check_sent(log, &records)?;
                if is_current {
                    self.check_cursor(&mut reader, key, &records)?;
                }
            }
            Outcome::Refused(e) if e.kind() == ErrorKind::UnknownTopicOrPartition => return Ok(()),
            Outcome::Refused(e) if e.is_corrupt_data() => {
                let entries = self.logs[log]
                    .iter()
                    .flat_map(|model| model.entries.values());
                // A salvaging follower aborts the transactions whose marker the power cut may have torn.
                let aborts =
                    self.has(Mode::Salvage) && matches!(self.running.ops[0], Op::PowerCut(_));
                let is_reported = |e: &&Entry| e.is_corrupt || aborts && e.state == State::Open;
                reader
                    .passed
                    .extend(entries.filter(is_reported).map(|e| e.id));
            }
            Outcome::Refused(e) if is_missed_tombstone(&e) => {
                self.check_missed_tombstone(log, before, e.offset())?;
            }
            Outcome::Refused(e) if e.kind() == ErrorKind::OffsetOutOfRange => {
                let position = reader.cursor.position();
                if position < start || position > reader.cursor.log().end_offset() {
                    reader.cursor.seek(start);
                }
                reader.passed.extend(self.ids_below(log, start));
            }
            Outcome::Refused(_) | Outcome::Unknown => {}
        }
        reader.from = reader.from.min(reader.cursor.position().0);
        if !process.is_dead() {
            self.readers.cursors.insert(key, reader);
        }
        Ok(())
    }

    /// The records that were sent to offsets below `offset`. A restore may bring back those that the model has dropped.
    pub(super) fn ids_below(&self, log: usize, offset: Offset) -> Ids {
        let below = self
            .sent
            .values()
            .filter(|(to, at, _)| *to == log && *at < offset.0);
        below.map(|(.., entry)| entry.id).collect()
    }

    /// Checks that records were once sent to these offsets.
    pub(super) fn check_sent(&self, log: usize, records: &[Seen]) -> Checked {
        let was_sent = |seen: &&Seen| {
            let sent = self.sent.get(&seen.id);
            sent.is_some_and(|(to, at, entry)| (*to, *at) == (log, seen.offset) && entry.is(seen))
        };
        match records.iter().find(|seen| !was_sent(seen)) {
            Some(seen) => Rule::StoredOnce.broken(format!("nobody has sent {seen:?}")),
            None => Ok(()),
        }
    }

    fn check_cursor(
        &self,
        reader: &mut Reader,
        key: (Side, usize, usize),
        records: &[Seen],
    ) -> Checked {
        let (side, log, _) = key;
        let Some(model) = &self.logs[log] else {
            return match records {
                [] => Ok(()),
                _ => Rule::NoRemovedRecord.broken("the cursor reads a deleted log"),
            };
        };
        let (isolation, position) = (reader.cursor.isolation(), reader.cursor.position().0);
        // A read-only manager may end a log at its corruption.
        let may_stop = side == Side::Follower && model.has_corruption();
        // It also stops at an open transaction that a failed deletion has hidden only in the owner's memory.
        let start = reader.cursor.log().start_offset().0;
        let may_stop = may_stop
            || isolation == Isolation::TxnCommitted && model.has_open_between_starts(start);
        // Without the writer history, batches that are gone or smaller look like the work of retention or compaction.
        let may_miss_truncation = side == Side::Follower
            && model.has_lost_writers
            && (model.start > 0 || model.entries.values().any(|e| e.removable_by.is_some()));
        for seen in records {
            model.check_record(seen, isolation)?;
        }
        let offsets =
            reader.from..reach(model, isolation, position, records.is_empty() && !may_stop);
        let is_excused = |e: &Entry| {
            reader.passed.contains(&e.id)
                || may_miss_truncation
                || e.was_aborted && isolation == Isolation::TxnCommitted
        };
        if let Some(missed) = model.first_missed(offsets, isolation, is_excused) {
            let text = format!("the cursor is at {position} and has not returned offset {missed}");
            return Rule::NoSkippedRecord.broken(text);
        }
        reader.passed.extend(model.ids_below(position));
        reader.removals_seen = self.readers.removal_count(log);
        Ok(())
    }

    /// Checks that a reader at `position` was told of `removed` tombstones only if one was sent to an offset that it has not passed.
    pub(super) fn check_missed_tombstone(
        &mut self,
        log: usize,
        position: i64,
        removed: Option<i64>,
    ) -> Checked {
        let Some(last) = removed else {
            return Ok(());
        };
        self.reach(Milestone::MissedTombstone);
        let is_tombstone = |(to, at, entry): &(usize, i64, Entry)| {
            *to == log
                && (position..=last).contains(at)
                && entry.marker.is_none()
                && entry.size == 0
        };
        if self.running.ops.len() == 1 && !self.sent.values().any(is_tombstone) {
            return Rule::NoFalseAlarm.broken(format!("no tombstone is in {position}..={last}"));
        }
        Ok(())
    }

    /// A group fails a second time, or in its first read, only if the cleaner runs beside it.
    pub(super) fn explains_missed_tombstone(&self, error: &Error) -> bool {
        let may_compact =
            |op: &Op| self.limit.is_some() || matches!(op, Op::Compact(..) | Op::Tick);
        is_missed_tombstone(error)
            && self.running.ops.len() > 1
            && self.running.ops.iter().any(may_compact)
    }

    pub(super) fn consume(&mut self, log: usize, group: usize, most: usize, sync: bool) -> Checked {
        let (handle, name) = (self.log(log)?, GROUPS[group]);
        // A resume commits that it has reported a missed tombstone, and the group's consumer refuses every other commit.
        let is_claimed = self.consumers.has_claimed(log, group);
        let is_expected = |world: &Self, e: &Error| {
            world.explains_corruption(Some(log), e)
                || world.explains_missed_tombstone(e)
                || is_claimed && e.kind() == ErrorKind::Busy
        };
        let read = |manager: &Manager| {
            let resume = |reset| resume(manager, &handle, group, reset);
            let (mut cursor, removed) = resume(OffsetReset::Error).or_else(|e| match e.kind() {
                ErrorKind::OffsetOutOfRange if !is_missed_tombstone(&e) => {
                    resume(OffsetReset::Earliest)
                }
                _ => Err(e),
            })?;
            Ok((Scan::take(&mut cursor, most)?, removed))
        };
        let Outcome::Done((scan, removed)) = self.owner_call(read, is_expected)? else {
            return Ok(());
        };
        self.check_missed_tombstone(log, scan.from, removed)?;
        // Retention may have continued while the call waited for it.
        self.observe_start(log, handle.start_offset().0)?;
        let model = self.logs[log].as_ref().unwrap();
        check_position(model, group, scan.from, &self.consumed[group])?;
        scan.check(model)?;
        let committed = model.commits[group].acknowledged;
        if scan.from < committed && !self.has_corrupt_offsets {
            let text = format!("group {name} resumes at {}, not {committed}", scan.from);
            return Rule::StateIsKept.broken(text);
        }
        self.commit(log, group, scan.position, sync)
    }

    pub(super) fn commit(
        &mut self,
        log: usize,
        group: usize,
        position: i64,
        sync: bool,
    ) -> Checked {
        let (handle, name) = (self.log(log)?, GROUPS[group]);
        let model = self.logs[log].as_ref().unwrap();
        self.consumed[group].extend(model.ids_below(position));
        let commit = |manager: &Manager| {
            manager.commit_offset(&handle, name, Offset(position), durability(sync))
        };
        // A consumer that exits inside the call has refused it all the same.
        let is_claimed = self.consumers.has_claimed(log, group);
        let is_expected = |world: &Self, e: &Error| {
            world.explains_corruption(Some(log), e) || is_claimed && e.kind() == ErrorKind::Busy
        };
        let offsets = self
            .manager()
            .log(&TopicPartition::new("__consumer_offsets", 0));
        let has_reserve = offsets.is_ok_and(|offsets| self.machine.has_reserve(dir_of(&offsets)))
            && self.machine.has_reserve(dir_of(&handle));
        let outcome = self.owner_write(Request::commit(), commit, is_expected)?;
        if let Outcome::Refused(e) = &outcome
            && e.kind() == ErrorKind::NoSpace
            && has_reserve
            && self.running.inner_count == 0
        {
            return Rule::Progress.broken(format!("a commit does not use the reserve: {e}"));
        }
        if let Outcome::Done(()) = outcome {
            let model = self.model(log);
            model.commits[group].acknowledged = position;
            if sync && position > 0 {
                model.commits[group].synced = position;
                model.set_durable_below(position);
            }
        }
        Ok(())
    }
}
