//! Compares the owner's logs with their models, and takes over what the rules leave open.

use std::sync::Arc;

use klog::{ErrorKind, Isolation, Log, Offset};

use super::machine::VOLUMES;
use super::model::{Config, Entry, Limit, LogModel};
use super::reads::scan;
use super::rules::{Checked, Rule};
use super::script::{Class, Mode, Op};
use super::trace;
use super::world::{World, partition, topic_of};

/// What may have been lost since the last observation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    Nothing,
    /// The owner has restarted.
    Memory,
    /// The power was cut, or a sync has failed.
    Unsynced,
}

/// What a call with an unknown outcome may have done to a log.
#[derive(Debug, Default)]
pub(super) struct Doubt {
    pub(super) appended: Vec<Entry>,
    /// The first offset that a truncation removes.
    pub(super) truncated_from: Option<i64>,
    pub(super) restarted_at: Option<i64>,
    pub(super) is_deleted: bool,
    /// This lasts until the log exists.
    pub(super) is_created: bool,
    /// The log was corrupt when this step began.
    pub(super) was_corrupt: bool,
}

pub(super) fn has_config(log: &Log, config: &Config) -> bool {
    let overrides = &log.config().overrides;
    let mut keys = config.0.iter();
    keys.all(|(key, value)| overrides.get(key).as_deref() == Some(value))
        // Settings that were lost or replaced may leave a stored -1.
        && (config.0.contains_key("retention.ms") || overrides.get("retention.ms").is_none_or(|ms| ms == "-1"))
}

impl World {
    /// Marks what retention and compaction may delete from now until the step ends.
    pub(super) fn allow_deletions(&mut self) {
        let compacts = |op: &Op| matches!(op, Op::Compact(..) | Op::Tick);
        let (now, compacts) = (self.now(), self.running.ops.iter().any(compacts));
        let limits = self.limits();
        for (log, model) in self.logs.iter_mut().enumerate() {
            let Some(model) = model else { continue };
            // A move that this step interrupts may have changed the directory.
            let limit =
                if self.running.ops.len() > 1 || matches!(self.running.ops[..], [Op::Move(..)]) {
                    limits[0].max(limits[1])
                } else {
                    limits[model.dir]
                };
            self.doubts[log].was_corrupt |= model.has_corruption();
            for config in &self.configs[topic_of(log)] {
                if compacts || limit == Limit::Near {
                    model.allow_compaction(config, &self.consumed, now);
                }
                let follows_kafka = self.choices.follows_kafka();
                model.allow_retention(config, &self.consumed, now, limit, follows_kafka);
            }
        }
        self.backups.note_versions(&self.running.ops, &self.logs);
    }

    pub(super) fn observe(&mut self, loss: Loss) -> Checked {
        let mut stored_ends = vec![0; self.logs.len()];
        for (log, end) in stored_ends.iter_mut().enumerate() {
            let Some(model) = &mut self.logs[log] else {
                continue;
            };
            *end = model.end;
            model.append(&std::mem::take(&mut self.doubts[log].appended));
            if self.add_later_appends(log) {
                *end = self.model(log).end;
            }
        }
        if let Some(((log, offset), _)) = self.running.later_appends.pop_first() {
            return Rule::StoredOnce.broken(format!(
                "the second writer got offset {offset} of {}",
                partition(log)
            ));
        }
        self.allow_deletions();
        for (log, end) in stored_ends.into_iter().enumerate() {
            self.observe_log(log, end, loss)
                .map_err(|v| v.context(partition(log)))?;
        }
        self.check_limits_are_stated()?;
        self.backups.note_versions(&self.running.ops, &self.logs);
        Ok(())
    }

    /// Notes a state that a log has only during this step, and that a backup may therefore hold.
    pub(super) fn note_passing_state(
        &mut self,
        log: usize,
        change: impl FnOnce(&mut Option<LogModel>),
    ) {
        let mut logs = self.logs.clone();
        change(&mut logs[log]);
        self.backups.note_versions(&self.running.ops, &logs);
    }

    /// Whether the owner has reported that it could not store the configuration of a new log, and still has not.
    pub(super) fn awaits_config(&self, log: &Log) -> bool {
        let mut report = self.owner.report.iter();
        report.any(|f| {
            f.partition.as_ref() == Some(log.partition()) && f.text.contains("not stored yet")
        }) && klog::FileSystem::stat(&self.machine.disk, &log.dir().join("klog.properties"))
            .is_err()
    }

    /// Whether a log may have lost its configuration, which was never durable.
    fn may_lack_config(&self, log: usize, loss: Loss) -> bool {
        self.logs[log].as_ref().is_none_or(|model| {
            loss == Loss::Unsynced && model.durable_below.is_none()
                || model.awaits_config && loss > Loss::Nothing
        })
    }

    /// Forgets a log that no longer exists.
    pub(super) fn forget(&mut self, log: usize) {
        self.note_removal(log, -1);
        self.logs[log] = None;
        self.doubts[log].is_created = false;
    }

    /// Records that the offsets from `offset` on may be reused.
    pub(super) fn note_removal(&mut self, log: usize, offset: i64) {
        // A restore may bring back records that were compacted away when a cursor passed them.
        let entries = self.logs[log]
            .iter()
            .flat_map(|model| model.entries.range(offset..));
        let compacted = entries.filter(|(_, entry)| entry.removable_by.is_some());
        self.readers
            .excuse(&compacted.map(|(_, entry)| entry.id).collect());
        self.readers.note_removal(log, offset);
        self.backups.note_removal();
        if let Some(model) = &self.logs[log] {
            self.backups.note_aborts(log, model);
        }
    }

    /// Observes one log, whose acknowledged records end at `acknowledged`.
    fn observe_log(&mut self, log: usize, acknowledged: i64, loss: Loss) -> Checked {
        let may_be_deleted = std::mem::take(&mut self.doubts[log].is_deleted);
        let is_new = |model: &LogModel| loss == Loss::Unsynced && model.durable_below.is_none();
        let may_lack_config = self.may_lack_config(log, loss);
        let found = match (self.manager().log(&partition(log)), &self.logs[log]) {
            (Ok(found), Some(_)) => found,
            (Ok(found), None) if self.doubts[log].is_created => {
                self.logs[log] = Some(LogModel::default());
                found
            }
            (Ok(_), None) => return Rule::NoRemovedRecord.broken("the deleted log is back"),
            (Err(e), _) if e.kind() != ErrorKind::UnknownTopicOrPartition => {
                return Rule::NoFalseAlarm.broken(format!("it does not load: {e:?}"));
            }
            (Err(_), None) => return Ok(()),
            (Err(_), Some(model)) if may_be_deleted || is_new(model) => {
                self.forget(log);
                return Ok(());
            }
            (Err(_), Some(_)) => return Rule::StoredOnce.broken("the log is gone"),
        };
        if loss > Loss::Nothing {
            self.truncate_at_gap(log, &found, loss)?;
        }
        let (start, end) = (found.start_offset().0, found.end_offset().0);
        trace::line(format_args!("  {} is {start}..{end}", partition(log)));
        self.observe_end(log, start..end, acknowledged, loss)?;
        self.observe_start(log, start)?;
        let awaits_config = self.awaits_config(&found);
        let model = self.model(log);
        model.awaits_config = awaits_config;
        model.dir = usize::from(found.dir().starts_with(VOLUMES[1]));
        if found.recovery_point().0 > 0 {
            model.set_durable_below(found.recovery_point().0);
        }
        let configs = &mut self.configs[topic_of(log)];
        match configs
            .iter()
            .rposition(|config| has_config(&found, config))
        {
            Some(at) => configs[at..].rotate_left(1),
            None if may_lack_config => self.restate_config(topic_of(log))?,
            None => {
                let text = format!("its configuration is {:?}", found.config().overrides);
                self.tolerate(Rule::StateIsKept.broken(text))?;
                self.restate_config(topic_of(log))?;
            }
        }
        Ok(())
    }

    /// Salvage keeps the batches after a torn one, and a segment that is recovered for its index loses only its own tail. Both
    /// are reported, and may drop markers. The program needs a prefix, so it truncates the log there.
    fn truncate_at_gap(&mut self, log: usize, found: &Arc<Log>, loss: Loss) -> Checked {
        let (manager, salvages) = (self.manager(), self.has(Mode::Salvage));
        let report = self.owner.report.clone();
        let is_reported = |word| {
            let mut findings = report.iter();
            findings.any(|f| f.partition == Some(partition(log)) && f.text.contains(word))
        };
        // A start that a fault interrupts takes its report with it, but leaves the quarantine.
        let quarantine =
            klog::FileSystem::stat(&self.machine.disk, &found.dir().join("klog-quarantine"));
        let may_be_unreported = salvages && self.running.inner_count > 0 && quarantine.is_ok();
        let is_salvaged = is_reported("salvaged") || is_reported("the ignored entries");
        let model = self.model(log);
        // Salvage removes a transaction that may have lost its marker if no offset is free for a new one.
        for finding in report
            .iter()
            .filter(|f| f.partition == Some(partition(log)))
        {
            let text = finding.text.strip_suffix("so its records are quarantined");
            let text = text.and_then(|text| text.strip_prefix("the transaction of producer "));
            let words: Vec<_> = text.iter().flat_map(|text| text.split(' ')).collect();
            let [producer, "from", "offset", first, ..] = words[..] else {
                continue;
            };
            let later = model.entries.range_mut(first.parse::<i64>().unwrap()..);
            let own = later
                .map(|(_, e)| e)
                .filter(|e| e.producer == producer.parse().ok());
            for entry in own.take_while(|entry| entry.marker.is_none()) {
                entry.removable_by = Some(-1);
            }
        }
        let corrupt = model.entries.iter().find(|(_, entry)| entry.is_corrupt);
        let gap = match corrupt {
            _ if loss == Loss::Unsynced && (is_salvaged || may_be_unreported) => {
                // Salvage may put a marker into a gap that a truncation has left below the durable offset.
                let mut durable = model.entries.range(..model.durable_below.unwrap_or(0));
                Some(durable.next_back().map_or(0, |(offset, _)| offset + 1))
            }
            Some((&offset, _)) if !salvages && is_reported("klog-quarantine") => Some(offset),
            _ => None,
        };
        if let Some(gap) = gap {
            self.with_descriptors(|world| world.settle_writes(log, found))?;
            if salvages && self.running.inner_count > 0 {
                // A reader may have seen the markers that this truncation removes.
                self.model(log).allow_aborts_at(gap);
            }
            // A backup may have copied the log with its gaps.
            self.note_passing_state(log, |model| {
                model.as_mut().unwrap().allow_loss_from(gap);
            });
            // Compaction may have relied on what this truncation removes. It excuses the loss of no further offset.
            let truncated = &mut self.doubts[log].truncated_from;
            *truncated = truncated.or(Some(i64::MAX));
            let truncate =
                || manager.truncate_as_replica(found, found.start_offset().max(Offset(gap)));
            let truncated = self.machine.with_space(truncate);
            truncated.or_else(|e| Rule::Progress.broken(format!("{e:?}")))?;
        }
        Ok(())
    }

    fn observe_end(
        &mut self,
        log: usize,
        found: std::ops::Range<i64>,
        acknowledged: i64,
        loss: Loss,
    ) -> Checked {
        let mut findings = self.owner.report.iter();
        let was_reported = findings.any(|finding| finding.partition == Some(partition(log)));
        // Kafka forgets a producer whose last batch was deleted. Only a snapshot has it, so corruption can take it too.
        let may_forget_producers = self.choices.has_followed_kafka
            || self.has_corruption(log)
            || !self.corrupt_files.is_empty();
        let doubt = &mut self.doubts[log];
        let (mut truncated, restarted) = (doubt.truncated_from.take(), doubt.restarted_at.take());
        let model = self.model(log);
        if restarted == Some(found.start) && found.is_empty() {
            model.restart_at(found.start);
        }
        if loss > Loss::Nothing && was_reported {
            let corrupt = model.entries.iter_mut().filter(|(_, e)| e.is_corrupt);
            for (&offset, entry) in corrupt {
                entry.removable_by = Some(-1);
                if found.end <= offset.max(found.start) {
                    truncated = Some(truncated.map_or(offset, |from| from.min(offset)));
                }
            }
        }
        let mut kept_below = truncated.map_or(acknowledged, |from| from.min(acknowledged));
        if loss == Loss::Unsynced {
            kept_below = kept_below.min(model.durable_below.unwrap_or(0));
            model
                .producers
                .retain(|_, last| last.last_batch.end <= kept_below);
            for commit in &mut model.commits {
                commit.acknowledged = commit.synced;
            }
        }
        if loss > Loss::Nothing && may_forget_producers {
            model
                .producers
                .retain(|_, last| last.last_batch.start >= found.start);
        }
        let (end, expected) = (found.end, model.end);
        if end > expected {
            return Rule::FailedIsAbsent.broken(format!("it ends at {end}, not {expected}"));
        }
        if let Some(lost) = model.first_missed(end..kept_below, Isolation::LogEnd, |_| false) {
            return Rule::StoredOnce.broken(format!("it ends at {end} and has lost {lost}"));
        }
        if truncated.is_some() {
            model.truncate(end);
        } else if end < expected {
            model.drop_gap(end..kept_below);
            model.lose_tail(end);
        }
        if end < expected || kept_below < found.start && loss > Loss::Nothing {
            self.note_removal(
                log,
                if end > found.start {
                    end
                } else {
                    kept_below.min(end)
                },
            );
        } else if loss == Loss::Unsynced {
            // The offsets log may be shorter than its backup.
            self.backups.note_removal();
        }
        Ok(())
    }

    pub(super) fn observe_start(&mut self, log: usize, start: i64) -> Checked {
        let model = self.model(log);
        let allowed = model
            .start
            .max(model.deletable_below)
            .max(model.expired_below);
        if let Some(lost) = model.first_missed(allowed..start, Isolation::LogEnd, |_| false) {
            return Rule::DeletionIsAllowed.broken(format!("it starts at {start}, after {lost}"));
        }
        let deleted = start..model.lowest_start;
        if let Some(back) = model.first_missed(deleted, Isolation::LogEnd, |_| false) {
            return Rule::NoRemovedRecord.broken(format!("the deleted offset {back} is back"));
        }
        model.start = start;
        model.lowest_start = model.lowest_start.min(start);
        Ok(())
    }

    /// Runs the checks that need an idle owner, and ends the allowances of the step.
    pub(super) fn end_step(&mut self) -> Checked {
        let may_rewrite = |op: &Op| match op {
            Op::Compact(..)
            | Op::Tick
            | Op::Move(..)
            | Op::Truncate(..)
            | Op::TruncateFully(..)
            | Op::Kill
            | Op::PowerCut(_)
            | Op::Stream(..)
            | Op::Erase(..)
            | Op::IoError => true,
            _ => op.class() == Class::Alone,
        };
        if self.running.ops.iter().any(may_rewrite)
            || !self.has(Mode::FullSize) && self.limits().contains(&Limit::Near)
        {
            self.with_descriptors(Self::check_contents)?;
        }
        self.check_manifests()?;
        let copied = self.backups.copied_dirs();
        self.check_backup()?;
        self.check_writes(&copied)?;
        for configs in &mut self.configs {
            configs.drain(..configs.len() - 1);
        }
        for (model, doubt) in self.logs.iter_mut().zip(&mut self.doubts) {
            doubt.was_corrupt = false;
            if let Some(model) = model {
                model.expired_below = 0;
            }
        }
        Ok(())
    }

    /// Runs a check in the owner's process, which has descriptors meanwhile.
    pub(super) fn with_descriptors<T>(&mut self, check: impl FnOnce(&mut Self) -> T) -> T {
        let lacks = self.owner.process.lacks_descriptors();
        self.owner.process.set_lacks_descriptors(false);
        let result = check(self);
        self.owner.process.set_lacks_descriptors(lacks);
        result
    }

    fn check_contents(&mut self) -> Checked {
        for log in 0..self.logs.len() {
            let Some(model) = &self.logs[log] else {
                continue;
            };
            for isolation in [Isolation::LogEnd, Isolation::TxnCommitted] {
                let checked = scan(&self.log(log)?, isolation).and_then(|read| read.check(model));
                checked.map_err(|v| v.context(format_args!("reading {}", partition(log))))?;
            }
        }
        Ok(())
    }
}
