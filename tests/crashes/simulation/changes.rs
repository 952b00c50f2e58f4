//! The owner's operations that delete, truncate, move or configure a log, and its upkeep.

use std::path::Path;

use klog::{
    CleanOptions, ConfigSet, Error, ErrorKind, FileSystem, Isolation, Offset, Pass, Roll,
    TopicOverrides,
};

use super::coverage::Milestone;
use super::guarantees::Request;
use super::machine::{VOLUMES, clear};
use super::model::{Entry, key_name};
use super::reads::scan;
use super::rules::{Checked, Rule};
use super::script::{Mode, Op};
use super::world::{Outcome, TOPICS, World, partition, topic_of};

/// A move that takes more steps never ends.
const MOVE_STEPS_MAX: u32 = 5000;

fn overrides_of<'k>(keys: impl IntoIterator<Item = (&'k str, &'k str)>) -> TopicOverrides {
    let mut config = ConfigSet::topic();
    for (key, value) in keys {
        config.set(key, value).unwrap();
    }
    config.topic_overrides().unwrap()
}

impl World {
    /// Whether upkeep may fail so, because of corruption or an operation that overlaps it.
    fn explains_upkeep(&self, log: Option<usize>, error: &Error) -> bool {
        let has = |is_it: fn(&Op) -> bool| self.running.ops.iter().any(is_it);
        match error.kind() {
            ErrorKind::Busy | ErrorKind::CleanAborted | ErrorKind::CleanPaused => {
                self.running.ops.len() > 1
            }
            ErrorKind::UnknownTopicOrPartition => has(|op| matches!(op, Op::Delete(_))),
            _ => self.explains_corruption(log, error),
        }
    }

    pub(super) fn maintain_all(&mut self, op: Op) -> Checked {
        let size = |world: &Self| world.log(0).map_or(0, |log| log.size_bytes());
        let earlier_bytes = size(self);
        self.owner_call(
            |manager| match op {
                Op::Tick => manager.tick().map(drop),
                _ => manager.checkpoint(),
            },
            |world, e| world.explains_upkeep(None, e),
        )?;
        if op == Op::Tick {
            self.note_background_sync();
        }
        if earlier_bytes > 8 << 20 && size(self) < earlier_bytes / 2 {
            self.reach(Milestone::LargeTable);
        }
        Ok(())
    }

    pub(super) fn maintain(&mut self, log: usize, op: Op) -> Checked {
        let (handle, end) = (self.log(log)?, self.model(log).end);
        let removals = self.readers.removal_count(log);
        let outcome = self.owner_call(
            |manager| match op {
                Op::Roll(_) => handle.roll().map(drop),
                Op::Flush(_) => handle.flush(),
                Op::Compact(_, roll) => {
                    let options = CleanOptions {
                        roll: if roll { Roll::First } else { Roll::Leave },
                        ..CleanOptions::default()
                    };
                    manager.clean(&handle, &options).map(drop)
                }
                _ => manager.retain(&handle, Pass::Apply).map(drop),
            },
            |world, e| {
                let mut configs = world.configs[topic_of(log)].iter();
                e.kind() == ErrorKind::InvalidConfig && configs.any(|c| !c.has_policy("compact"))
                    || world.explains_upkeep(Some(log), e)
            },
        )?;
        if matches!((op, &outcome), (Op::Retain(_), Outcome::Done(()))) && self.logs[log].is_some()
        {
            self.note_retention(log);
        }
        if matches!((op, outcome), (Op::Flush(_), Outcome::Done(())))
            && self.readers.removal_count(log) == removals
        {
            self.model(log).set_durable_below(end);
        }
        Ok(())
    }

    pub(super) fn move_log(&mut self, log: usize, cancel_after: Option<u32>) -> Checked {
        let (handle, to) = (self.log(log)?, 1 - self.model(log).dir);
        // The appends inside the move may already find that its failure has stopped the log.
        self.owner.may_be_halfway |= self.running.ops.contains(&Op::Descriptors(false));
        let mut steps = 0;
        let count_step = || {
            steps += 1;
            if steps > cancel_after.unwrap_or(MOVE_STEPS_MAX) {
                return Err(Error::new(ErrorKind::Cancelled, "the move is cancelled"));
            }
            Ok(())
        };
        let outcome = self.owner_write(
            Request::new_log(
                to,
                handle.size_bytes()
                    + self
                        .machine
                        .disk
                        .bytes_used_below(&handle.dir().join("klog-quarantine")),
            ),
            |manager| manager.move_log(&handle, Path::new(VOLUMES[to]), count_step),
            |world, e| e.kind() == ErrorKind::Cancelled || world.explains_upkeep(Some(log), e),
        )?;
        match outcome {
            _ if steps > MOVE_STEPS_MAX => return Rule::Progress.broken("the move does not end"),
            Outcome::Refused(e) => self.owner.may_be_halfway |= e.is_io(),
            Outcome::Done(())
                if self.running.ops.len() == 1 && !handle.dir().starts_with(VOLUMES[to]) =>
            {
                return Rule::StateIsKept.broken("the log has not moved");
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn has_future(&self, log: usize) -> bool {
        self.manager()
            .futures()
            .iter()
            .any(|(of, _)| *of == partition(log))
    }

    pub(super) fn promote(&mut self, log: usize) -> Checked {
        // The faults are for the promotion itself.
        let (faults, dir) = (
            std::mem::take(&mut self.running.waiting),
            self.log(log)?.dir(),
        );
        self.close()?;
        self.stop();
        self.machine.free();
        let disk = &self.machine.disk;
        clear(disk, &dir);
        disk.remove_dir(&dir).unwrap();
        disk.sync_dir(dir.parent().unwrap()).unwrap();
        let is_prefix = self.readers.removal_count(log) == self.readers.copied[log];
        // The copy is an earlier state, without the group files and the last deletion.
        self.note_removal(log, -1);
        self.doubts[log].truncated_from = Some(0);
        let model = self.model(log);
        model.lower_commits(0);
        model.producers.clear();
        (model.lowest_start, model.awaits_config) = (0, true);
        let mut loss = self.start()?;
        self.running.waiting = faults;
        while self.has_future(log) {
            let outcome = self.owner_call(
                |manager| manager.promote_future(&partition(log)),
                |_, _| false,
            )?;
            self.owner.process.set_lacks_descriptors(false);
            if matches!(outcome, Outcome::Refused(_)) {
                self.machine.enlarge();
            }
            // A topic whose configuration could not be read is frozen until the next open.
            if self.is_stopping() || self.running.faults.io_error {
                loss = loss.max(self.start()?);
            }
        }
        if self
            .manager()
            .failed_logs()
            .iter()
            .any(|failed| failed.partition == partition(log))
        {
            self.owner_call(|manager| manager.retry_log(&partition(log)), |_, _| false)?;
        }
        if !is_prefix {
            // As a backup does, it may hold records that the log has lost in a crash. The model no longer has them.
            self.check_sent(log, &scan(&self.log(log)?, Isolation::LogEnd)?.records)?;
            self.running.waiting.clear();
            self.delete(log)?;
        }
        self.observe(loss)
    }

    pub(super) fn erase(&mut self, log: usize, key: usize) -> Checked {
        let has_key = |entry: &&mut Entry| entry.key == key && entry.marker.is_none();
        for entry in self.model(log).entries.values_mut().filter(has_key) {
            entry.removable_by = Some(-1);
        }
        self.backups.note_removal();
        let handle = self.log(log)?;
        let erase =
            |manager: &klog::Manager| manager.erase_key(&handle, &key_name(key), Pass::Apply, None);
        let quarantine = handle.dir().join("klog-quarantine");
        let is_expected = |world: &Self, e: &klog::Error| {
            let has_quarantine = !world.machine.disk.files_below(&quarantine).is_empty();
            has_quarantine && e.message().contains("may hold the key")
                || world.explains_upkeep(Some(log), e)
        };
        match self.owner_call(erase, is_expected)? {
            Outcome::Done(_) => {}
            Outcome::Refused(_) | Outcome::Unknown => return Ok(()),
        }
        let mut files = self.machine.disk.files_below(&handle.dir());
        files.retain(|(path, _)| !path.parent().unwrap().ends_with("klog-quarantine"));
        files.extend(
            self.machine
                .disk
                .files_below(&handle.dir().with_file_name("klog.journal")),
        );
        for entry in self.model(log).entries.values_mut().filter(has_key) {
            entry.is_erased = true;
            let header = [&b"\x04id\x10"[..], &entry.id.to_be_bytes()].concat();
            if let Some((path, _)) = files
                .iter()
                .find(|(_, bytes)| bytes.windows(header.len()).any(|w| w == header))
            {
                return Rule::NoRemovedRecord
                    .broken(format!("{} keeps an erased record", path.display()));
            }
        }
        Ok(())
    }

    pub(super) fn delete_records(&mut self, log: usize, percent: i64) -> Checked {
        let (handle, model) = (self.log(log)?, self.model(log));
        let before = model.start + (model.end - model.start) * percent / 100;
        let is_new = before > model.start;
        model.deletable_below = model.deletable_below.max(before);
        let outcome = self.owner_call(
            |manager| manager.delete_records(&handle, Offset(before)),
            |world, e| world.explains_corruption(Some(log), e),
        )?;
        if matches!(outcome, Outcome::Done(_)) && is_new {
            let model = self.model(log);
            model.lowest_start = before;
            model.set_durable_below(0);
        }
        Ok(())
    }

    pub(super) fn truncate(&mut self, log: usize, percent: i64) -> Checked {
        let (handle, model) = (self.log(log)?, self.model(log));
        let target = model.end * percent / 100;
        if target == model.end {
            return Ok(());
        }
        let from = model.entries.get(&target).map_or(target, |e| e.batch);
        // The disk can only pin all files, so no other writer may be running.
        let is_backup = |op: &Op| op.is_backup();
        let ops = &self.running.ops;
        let is_alone = matches!(ops[0], Op::Truncate(..)) && !ops.iter().any(is_backup);
        let (pins, disk) = (
            self.has(Mode::Pinned) && is_alone,
            self.machine.disk.clone(),
        );
        let call = |manager: &klog::Manager| {
            if pins {
                disk.pin_everything();
            }
            let truncated = manager.truncate_as_replica(&handle, Offset(target));
            disk.unpin_everything();
            truncated
        };
        if self.remove_tail(log, from, call)? {
            let model = self.logs[log].as_mut().unwrap();
            // If compaction has removed the batch, the offsets below the target stay valid. An older backup may still have them.
            let gap = model.entries.range(from..target).map(|(_, entry)| entry);
            let compacted = gap.filter(|entry| entry.removable_by.is_some());
            for consumed in self
                .consumed
                .iter_mut()
                .chain([&mut self.readers.compacted])
            {
                consumed.extend(compacted.clone().map(|entry| entry.id));
            }
            model.truncate(from);
            model.end = target;
            model.lowest_start = model.lowest_start.min(target);
            model.set_durable_below(0);
            // To a follower the log ends with its last stored batch.
            let stored_end = model.stored_end().max(model.start.min(from));
            self.note_truncation(log, stored_end);
        }
        Ok(())
    }

    pub(super) fn truncate_fully(&mut self, log: usize, percent: i64) -> Checked {
        let (handle, target) = (self.log(log)?, self.model(log).end * percent / 100);
        let call = |manager: &klog::Manager| manager.truncate_fully(&handle, Offset(target), None);
        if self.remove_tail(log, 0, call)? {
            self.model(log).restart_at(target);
        } else {
            self.doubts[log].restarted_at = Some(target);
        }
        Ok(())
    }

    fn note_truncation(&mut self, log: usize, from: i64) {
        self.note_removal(log, from);
        // A move that is killed may not have seen the truncation, and an I/O error takes the future log offline.
        let may_miss = |op: &Op| matches!(op, Op::Move(..) | Op::IoError);
        if self.running.ops.iter().any(may_miss) {
            self.readers.missed[log] += 1;
        } else {
            self.readers.copied[log] += 1;
        }
    }

    /// A startup has given each future log the truncations that it missed, unless its log was corrupt.
    pub(super) fn note_trimmed_futures(&mut self) {
        for log in 0..self.logs.len() {
            if !self.has_corruption(log) {
                self.readers.copied[log] += std::mem::take(&mut self.readers.missed[log]);
            }
        }
    }

    /// Makes a call that removes the offsets from `from` on, and returns whether it succeeded. If not, it may have stopped
    /// halfway.
    fn remove_tail<T: Send>(
        &mut self,
        log: usize,
        from: i64,
        call: impl Fn(&klog::Manager) -> klog::Result<T> + Sync,
    ) -> Checked<bool> {
        self.note_truncation(log, from);
        // The segments are removed one by one.
        self.note_passing_state(log, |model| model.as_mut().unwrap().allow_loss_from(from));
        // A group passes deleted records, which the model is about to forget but an older backup may hold.
        let start = self.model(log).start;
        let removed = self.model(log).entries.range(from.min(start)..start);
        let deleted: Vec<_> = removed.map(|(_, entry)| entry.id).collect();
        self.consumed
            .iter_mut()
            .for_each(|ids| ids.extend(&deleted));
        let model = self.model(log);
        model.lower_commits(from);
        model.producers.clear();
        let outcome = self.owner_call(&call, |world, e| world.explains_corruption(Some(log), e))?;
        // A reader inside the call has not seen the end of it.
        self.note_truncation(log, from);
        let mut is_done = matches!(outcome, Outcome::Done(_));
        let lacks_resources = matches!(&outcome, Outcome::Refused(e) if !e.is_corrupt_data());
        if lacks_resources
            && self.has(Mode::Repeats)
            && !self.is_stopping()
            && !self.running.faults.io_error
        {
            let manager = self.manager();
            let repeated =
                self.with_descriptors(|world| world.machine.with_space(|| call(&manager)));
            is_done = repeated.is_ok();
            if let Err(e) = repeated
                && !self.explains_corruption(Some(log), &e)
                && !self.has_failed_rollback(&e)
            {
                return Rule::Progress.broken(format!("it fails again: {e:?}"));
            }
        }
        if !is_done {
            self.doubts[log].truncated_from = Some(from);
            self.owner.must_reopen = true;
        }
        Ok(is_done)
    }

    pub(super) fn delete(&mut self, log: usize) -> Checked {
        let outcome = self.owner_call(
            |manager| manager.delete_log(&partition(log)),
            |world, e| world.explains_corruption(Some(log), e),
        )?;
        match outcome {
            Outcome::Done(()) => self.forget(log),
            Outcome::Refused(e) if !e.message().contains("is deleted, but") => {}
            Outcome::Refused(_) | Outcome::Unknown => {
                self.owner.must_reopen = true;
                self.doubts[log].is_deleted = true;
                self.note_passing_state(log, |model| *model = None);
                self.note_removal(log, -1);
            }
        }
        Ok(())
    }

    pub(super) fn overrides(&self, topic: usize) -> TopicOverrides {
        overrides_of(self.configs[topic].last().unwrap().0.clone())
    }

    /// States a topic's configuration again, as a program does that cannot rely on the stored one.
    pub(super) fn restate_config(&mut self, topic: usize) -> Checked {
        let (manager, overrides) = (self.manager(), self.overrides(topic));
        let key = "klog.retention.groups";
        let groups = overrides_of([(key, self.configs[topic].last().unwrap().0[key])]);
        let state = || {
            manager.set_topic_config(TOPICS[topic], &overrides)?;
            // A passed list removes no group.
            match manager.alter_topic_config(TOPICS[topic], &groups, &[]) {
                Err(e) if e.kind() == klog::ErrorKind::UnknownTopicOrPartition => Ok(()),
                altered => altered,
            }
        };
        let stated = self.with_descriptors(|world| world.machine.with_space(state));
        stated.or_else(|e| Rule::Progress.broken(format!("stating the configuration: {e:?}")))
    }

    pub(super) fn configure(
        &mut self,
        topic: usize,
        key: &'static str,
        value: &'static str,
    ) -> Checked {
        let configs = &mut self.configs[topic];
        let mut config = configs.last().unwrap().clone();
        config.0.insert(key, value);
        configs.push(config.clone());
        if (0..self.logs.len()).all(|log| topic_of(log) != topic || self.logs[log].is_none()) {
            return Ok(());
        }
        let change = overrides_of([(key, value)]);
        let outcome = self.owner_call(
            |manager| manager.alter_topic_config(TOPICS[topic], &change, &[]),
            |_, _| false,
        )?;
        match outcome {
            Outcome::Done(()) => self.check_config(topic),
            Outcome::Refused(e) if e.message().contains("may apply after a restart") => {
                self.owner.must_reopen = true;
                Ok(())
            }
            Outcome::Refused(_) => {
                self.configs[topic].pop();
                self.check_config(topic)
            }
            Outcome::Unknown => Ok(()),
        }
    }

    fn check_config(&self, topic: usize) -> Checked {
        let config = self.configs[topic].last().unwrap();
        for log in
            (0..self.logs.len()).filter(|&log| topic_of(log) == topic && self.logs[log].is_some())
        {
            if !super::observe::has_config(&*self.log(log)?, config) {
                return Rule::StateIsKept.broken(format!("{} lacks {config:?}", partition(log)));
            }
        }
        Ok(())
    }
}
