//! Consumers in other processes: one process for each group. The owner's own consumers use the same groups.

use std::sync::Arc;

use klog::{Access, Cursor, Error, ErrorKind, Manager, Offset, OffsetReset};

use super::appends::durability;
use super::machine::{Process, VOLUMES};
use super::model::Commit;
use super::reads::{Scan, check_position, resume};
use super::rules::{Checked, Rule};
use super::script::{Act, GROUPS, Op};
use super::world::{Outcome, World, partition};

#[derive(Default)]
pub(super) struct Consumers {
    running: [Option<Consumer>; GROUPS.len()],
    /// Whether any has run.
    pub(super) are_used: bool,
}

struct Consumer {
    process: Arc<Process>,
    manager: Arc<Manager>,
    /// The logs in which it has tried to claim its group.
    claimed: Vec<bool>,
    uncommitted: Vec<Option<Read>>,
}

/// A read whose position is still to be committed.
struct Read {
    cursor: Cursor,
    /// The log's count of removals, if the model described what was read.
    removals: Option<usize>,
}

impl Consumers {
    pub(super) fn kill(&mut self, group: usize) {
        if let Some(consumer) = self.running[group].take() {
            // A paused call keeps the manager, and its locks, until it has failed.
            consumer.process.kill();
        }
    }

    pub(super) fn kill_all(&mut self) {
        (0..GROUPS.len()).for_each(|group| self.kill(group));
    }

    /// Whether the owner may be refused a commit for this group.
    pub(super) fn has_claimed(&self, log: usize, group: usize) -> bool {
        self.running[group]
            .as_ref()
            .is_some_and(|consumer| consumer.claimed[log])
    }
}

impl World {
    pub(super) fn run_consumer(&mut self, log: usize, group: usize, act: Act) -> Checked {
        self.consumers.are_used = true;
        match act {
            Act::Poll(most) => self.poll(log, group, most)?,
            Act::Refresh => _ = self.refresh_consumer(group)?,
            Act::Commit(sync) => self.commit_outside(log, group, sync)?,
            Act::PollAndCommit(most, sync) => {
                self.poll(log, group, most)?;
                self.commit_outside(log, group, sync)?;
            }
            Act::Exit => self.consumers.kill(group),
        }
        // A directory that failed at the open stays offline until the next one.
        self.consumers.running[group].take_if(|consumer| {
            consumer.process.is_dead()
                || consumer
                    .manager
                    .dirs()
                    .iter()
                    .any(|dir| dir.failure.is_some())
        });
        Ok(())
    }

    /// Makes a call of a running consumer. Returns `None` if it fails for a reason.
    fn consumer_call<T: Send>(
        &mut self,
        group: usize,
        work: impl FnOnce(&Manager) -> klog::Result<T> + Send,
        is_expected: impl Fn(&Self, &Error) -> bool,
    ) -> Checked<Option<T>> {
        let Some(consumer) = &self.consumers.running[group] else {
            return Ok(None);
        };
        let (process, manager) = (Arc::clone(&consumer.process), Arc::clone(&consumer.manager));
        let result = self.call(&process, || work(&manager))?;
        let outcome = self.judge(&process, result, |world, e| {
            // The owner is paused in a move, or while it holds the lock of the group file.
            e.kind() == ErrorKind::Busy && world.running.ops.len() > 1
                || world.explains_corruption(None, e)
                || is_expected(world, e)
        })?;
        Ok(match outcome {
            Outcome::Done(value) => Some(value),
            Outcome::Refused(_) | Outcome::Unknown => None,
        })
    }

    /// Starts or refreshes a consumer, and returns whether that succeeded.
    fn refresh_consumer(&mut self, group: usize) -> Checked<bool> {
        if self.consumers.running[group].is_some() {
            return Ok(self
                .consumer_call(group, Manager::refresh, |_, _| false)?
                .is_some());
        }
        let (process, fs) = self.machine.spawn();
        let options = self.options(fs, &VOLUMES[..2], Access::ReadOnly);
        let opened = self.call(&process, || Manager::open_consumer(options))?;
        let Outcome::Done(manager) = self.judge(&process, opened, |world, e| {
            world.explains_corruption(None, e)
        })?
        else {
            return Ok(false);
        };
        self.consumers.running[group] = Some(Consumer {
            process,
            manager: Arc::new(manager),
            claimed: vec![false; self.logs.len()],
            uncommitted: self.logs.iter().map(|_| None).collect(),
        });
        Ok(true)
    }

    fn poll(&mut self, log: usize, group: usize, most: usize) -> Checked {
        let inner_count = self.running.inner_count;
        let is_exact = |world: &Self| {
            world.running.inner_count == inner_count
                && world.is_model_exact()
                && !world.running.faults.io_error
        };
        // A truncation around this call is counted already.
        let removals = self.readers.removal_count(log).saturating_sub(1);
        let is_refreshed = self.refresh_consumer(group)?;
        let Some(consumer) = self.consumers.running[group]
            .as_mut()
            .filter(|_| is_refreshed)
        else {
            return Ok(());
        };
        let Ok(handle) = consumer.manager.log(&partition(log)) else {
            return Ok(());
        };
        (consumer.claimed[log], consumer.uncommitted[log]) = (true, None);
        let read = |manager: &Manager| {
            let (mut cursor, removed) = resume(manager, &handle, group, OffsetReset::Earliest)?;
            Ok((Scan::take(&mut cursor, most)?, cursor, removed))
        };

        let Some((mut scan, cursor, removed)) = self.consumer_call(group, read, |world, e| {
            world.explains_missed_tombstone(e)
                || !is_exact(world) && world.explains_stale_read(log, removals, e)
        })?
        else {
            return Ok(());
        };
        self.check_missed_tombstone(log, scan.from, removed)?;
        self.check_sent(log, &scan.records)?;
        let model = self.logs[log]
            .as_ref()
            .filter(|_| is_exact(self) && !self.has_corruption(log));
        if let Some(model) = model {
            // A deletion that has failed in the owner may have reached the checkpoint, and retention on a roll removes the file first.
            let allowed = model.deletable_below.max(model.expired_below);
            let deleted = model.ids_below(handle.start_offset().0.min(allowed));
            self.consumed[group].extend(deleted);
            check_position(model, group, scan.from, &self.consumed[group])?;
            // It stops at an open transaction that a failed deletion has hidden only in the owner's memory.
            scan.is_at_end &= !model.has_open_between_starts(handle.start_offset().0);
            scan.check(model)?;
            // No file records a gap at the end of a log.
            let committed = model.commits[group].acknowledged.min(model.stored_end());
            if scan.from < committed && !self.has_corrupt_offsets {
                return Rule::StateIsKept.broken(format!(
                    "the consumer resumes at {}, not {committed}",
                    scan.from
                ));
            }
        } else {
            let passed = self.ids_below(log, Offset(scan.position));
            self.consumed[group].extend(passed);
        }
        let removals = model.map(|_| self.readers.removal_count(log));
        let passed = self.logs[log]
            .iter()
            .flat_map(|model| model.ids_below(scan.position));
        self.consumed[group].extend(passed);
        if let Some(consumer) = &mut self.consumers.running[group] {
            consumer.uncommitted[log] = Some(Read { cursor, removals });
        }
        Ok(())
    }

    fn commit_outside(&mut self, log: usize, group: usize, sync: bool) -> Checked {
        let consumer = self.consumers.running[group].as_mut();
        let Some(read) = consumer.and_then(|consumer| consumer.uncommitted[log].take()) else {
            return Ok(());
        };
        let (handle, position) = (read.cursor.log(), read.cursor.position());
        let is_stale = |world: &Self| {
            read.removals != Some(world.readers.removal_count(log)) || world.has_corruption(log)
        };
        let commit = |manager: &Manager| {
            manager.commit_offset(handle, GROUPS[group], position, durability(sync))
        };
        let is_deleted = |world: &Self, e: &Error| {
            e.kind() == ErrorKind::UnknownTopicOrPartition
                && (is_stale(world) || world.running.ops[0] == Op::Delete(log))
        };
        let is_done = self.consumer_call(group, commit, is_deleted)?.is_some();
        // The position of a stale read may be lowered. The next resume checks that it skips nothing.
        let floor = if is_stale(self) { 0 } else { position.0 };
        if let Some(model) = &mut self.logs[log] {
            let Commit {
                acknowledged,
                synced,
            } = &mut model.commits[group];
            *acknowledged = if is_done {
                floor
            } else {
                floor.min(*acknowledged)
            };
            // Only the owner syncs records.
            let durable = if is_done && sync {
                model.durable_below.unwrap_or(0)
            } else {
                *synced
            };
            *synced = floor.min(durable);
        }
        Ok(())
    }
}
