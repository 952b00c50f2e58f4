//! The application's calls, and when each may fail.

use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;

use klog::{
    AppendOptions, BatchBuilder, CreateOptions, Error, ErrorKind, Log, Offset, TimestampMs,
    WriteDurability,
};

use super::Reached;
use super::model::Records;
use super::world::{Checked, DIRS, GROUP, World, home_of, name, offsets_log};
use crate::support::engine::NOW;

impl World {
    /// Makes a random call on a partition.
    pub(super) fn call(&mut self, index: usize) -> Checked {
        let Ok(log) = self.manager.log(&name(index)) else {
            return self.create(index);
        };
        let offset = self.random.between(0, log.end_offset().0 + 1);
        match self.random.below(16) {
            0..5 => self.append(index, &log),
            5..9 => self.commit(index, &log, offset),
            9 => self.truncate(index, &log, offset),
            10 | 11 => self.delete(index, &log),
            _ => self.move_log(index, &log),
        }?;
        if self.is_dying {
            Ok(())
        } else {
            self.observe_if_served(index)
        }
    }

    /// Makes each kind of call, for the end of a run.
    pub(super) fn use_everything(&mut self, index: usize) -> Checked {
        if self.manager.log(&name(index)).is_err() {
            self.create(index)?;
        }
        let log = self.manager.log(&name(index)).map_err(|e| e.to_string())?;
        self.append(index, &log)?;
        self.commit(index, &log, log.end_offset().0)
    }

    fn observe_if_served(&mut self, index: usize) -> Checked {
        match self.manager.log(&name(index)) {
            Ok(_) => self.observe(index),
            Err(_) => Ok(()),
        }
    }

    /// Whether a call on this log must succeed. A failed move may have left the log on a bad disk too.
    fn must_work(&self, index: usize, log: &Log) -> bool {
        self.is_settled() && !self.bad.contains(&home_of(log)) && !self.is_moving(index)
    }

    /// Records a call, and returns whether it has succeeded.
    fn record<T>(
        &mut self,
        call: &str,
        must_work: bool,
        outcome: &klog::Result<T>,
    ) -> Result<bool, String> {
        let error = outcome.as_ref().err();
        self.history.push(format!(
            "{call}: {}",
            error.map_or("ok".to_owned(), Error::to_string)
        ));
        if must_work && error.is_some() {
            return Err("that call needs no bad disk".to_owned());
        }
        Ok(error.is_none())
    }

    fn note_in_outage(&mut self, reached: Reached) {
        if !self.bad.is_empty() && self.is_settled() {
            self.reached.insert(reached);
        }
    }

    /// Whether a directory takes new logs.
    fn accepts(&self, dir: usize) -> bool {
        !self.bad.contains(&dir) && self.rejecting != Some(dir)
    }

    fn create(&mut self, index: usize) -> Checked {
        let (partition, model) = (name(index), &self.partitions[index]);
        let is_new = model.is_new() && !self.random.once_in(4);
        let dir = self
            .random
            .once_in(3)
            .then(|| self.random.below(DIRS.len()));
        let has_place = dir.map_or((0..DIRS.len()).any(|dir| self.accepts(dir)), |dir| {
            self.accepts(dir)
        });
        // A copy or a note that a move has left suggests that the log is on a bad disk.
        let has_traces = self.is_moving(index) || model.has_move_traces || self.has_future(index);
        let is_allowed = self.bad.is_empty() || is_new && model.is_absent() && !has_traces;
        let must_work = self.is_settled() && has_place && is_allowed;
        let must_fail = !is_new && (0..DIRS.len()).any(|dir| !self.is_online(dir));
        let options = CreateOptions {
            dir: dir.map(|dir| DIRS[dir].into()),
            ..CreateOptions::default()
        };
        let created = if is_new {
            self.manager.get_or_create_new_log(&partition, &options)
        } else {
            self.manager.get_or_create_log(&partition, &options)
        };
        let is_created = self.record(
            &format!("create {partition} in {dir:?}, new: {is_new}"),
            must_work,
            &created,
        )?;
        if must_fail {
            self.note_in_outage(Reached::RefusedInOutage);
            return if is_created {
                Err("it may be offline".to_owned())
            } else {
                Ok(())
            };
        }
        let model = &mut self.partitions[index];
        model.has_failed_in_this_run = model.is_new();
        let Ok(log) = created else {
            model.contents.insert(Some(Records::new()));
            return Ok(());
        };
        if !model.contents.contains(&None) {
            return Err("the partition has another log".to_owned());
        }
        model.has_failed_in_this_run = false;
        // A new log survives a power cut once it is flushed.
        model.contents = [None, Some(Records::new())].into();
        (model.positions, model.home) = ([0].into(), Some(home_of(&log)));
        if self.record("flush", self.must_work(index, &log), &log.flush())? {
            self.partitions[index].contents.remove(&None);
        }
        self.note_in_outage(Reached::CreatedInOutage);
        if dir.is_none() && self.rejecting.is_some_and(|dir| dir < home_of(&log)) {
            self.reached.insert(Reached::FellBack);
        }
        if self.must_work(index, &log) {
            self.record("resume", true, &self.manager.committed_offset(&log, GROUP))?;
        }
        Ok(())
    }

    fn has_future(&self, index: usize) -> bool {
        let (futures, failed) = (self.manager.futures(), self.manager.failed_logs());
        let loaded = futures.iter().map(|(partition, _)| partition);
        loaded
            .chain(failed.iter().map(|log| &log.partition))
            .any(|partition| *partition == name(index))
    }

    fn append(&mut self, index: usize, log: &Log) -> Checked {
        self.last_value += 1;
        let (value, must_work) = (self.last_value, self.must_work(index, log));
        let mut batch = BatchBuilder::new();
        batch
            .push(
                TimestampMs(NOW),
                None,
                Some(&value.to_be_bytes()),
                std::iter::empty(),
            )
            .unwrap();
        let options = AppendOptions {
            durability: WriteDurability::Synced,
            ..AppendOptions::default()
        };
        let appended = log.append(&mut batch, &options);
        let is_done = self.record(
            &format!("append {value} to {}", name(index)),
            must_work,
            &appended,
        )?;
        self.partitions[index].change(is_done, |records| Some([&records[..], &[value]].concat()));
        Ok(())
    }

    fn commit(&mut self, index: usize, log: &Log, offset: i64) -> Checked {
        let offsets_home = self
            .manager
            .log(&offsets_log())
            .ok()
            .map(|offsets| home_of(&offsets));
        let has_place = offsets_home.is_some() || (0..DIRS.len()).any(|dir| self.accepts(dir));
        let must_work = self.must_work(index, log) && has_place;
        let committed =
            self.manager
                .commit_offset(log, GROUP, Offset(offset), WriteDurability::Synced);
        let is_done = self.record(
            &format!("commit {offset} in {}", name(index)),
            must_work,
            &committed,
        )?;
        self.partitions[index].reposition(is_done, |_| offset);
        if must_work {
            match offsets_home {
                None => self.note_in_outage(Reached::FirstCommitInOutage),
                Some(home) if self.bad.contains(&home) => {
                    self.note_in_outage(Reached::CommitBesideOfflineOffsets);
                }
                Some(_) => {}
            }
            self.record("resume", true, &self.manager.committed_offset(log, GROUP))?;
        }
        Ok(())
    }

    fn truncate(&mut self, index: usize, log: &Arc<Log>, offset: i64) -> Checked {
        let must_work = self.must_work(index, log);
        let truncated = self.manager.truncate_as_replica(log, Offset(offset));
        let is_done = self.record(
            &format!("truncate {} to {offset}", name(index)),
            must_work,
            &truncated,
        )?;
        // A truncation to the log end does nothing, and so decides nothing about an append that has failed.
        let is_done = is_done && matches!(truncated, Ok(true));
        let model = &mut self.partitions[index];
        model.change(is_done, |records| {
            Some(
                records
                    .iter()
                    .copied()
                    .take(offset.try_into().unwrap())
                    .collect(),
            )
        });
        model.reposition(is_done, |position| position.min(offset));
        Ok(())
    }

    fn delete(&mut self, index: usize, log: &Log) -> Checked {
        let must_work = self.must_work(index, log);
        let deleted = self.manager.delete_log(&name(index));
        let is_done = self.record(&format!("delete {}", name(index)), must_work, &deleted)?;
        self.partitions[index].change(is_done, |_| None);
        self.partitions[index].reposition(is_done, |_| 0);
        if is_done {
            self.note_in_outage(Reached::DeletedInOutage);
            return self.check_gone(index);
        }
        Ok(())
    }

    fn move_log(&mut self, index: usize, log: &Arc<Log>) -> Checked {
        let (from, to) = (home_of(log), self.random.below(DIRS.len()));
        if self.random.once_in(4) {
            let dir = *self.random.pick(&[from, to]);
            self.fail_in_swap(dir);
        }
        let steps = Cell::new(if self.random.once_in(4) {
            self.random.below(4)
        } else {
            usize::MAX
        });
        let is_interrupted = steps.get() != usize::MAX;
        let proceed = || match steps.replace(steps.get().saturating_sub(1)) {
            0 => Err(Error::new(ErrorKind::Cancelled, "interrupted")),
            _ => Ok(()),
        };
        let must_work =
            self.must_work(index, log) && self.accepts(to) && self.accepts(from) && !is_interrupted;
        let moved = self.manager.move_log(log, Path::new(DIRS[to]), proceed);
        let is_done = self.record(
            &format!("move {} from {from} to {to}", name(index)),
            must_work,
            &moved,
        )?;
        if is_done && from != to {
            self.note_in_outage(Reached::MovedInOutage);
        }
        let is_unfinished = !is_done && self.is_moving(index);
        let model = &mut self.partitions[index];
        // A crash may still complete or undo a move that has failed.
        model.home = is_done.then_some(to);
        if is_unfinished {
            model.has_move_traces = true;
            let has_moved = home_of(log) != from;
            self.reached.insert(if has_moved {
                Reached::SourceLostInSwap
            } else {
                Reached::TargetLostInSwap
            });
        }
        Ok(())
    }
}
