//! Moves a log to another directory while it is appended to and read. Implements manager.md 9, klog.h.
//!
//! A future log copies the records into a directory marked `-future`. When it has caught up, the log is frozen while the copy
//! is synced and renamed. The log then continues in the copy's files, and its old directory is deleted. One of the two is
//! complete at every moment, and startup after a crash finds exactly one: see [`MoveIntent`]. An interrupted move resumes
//! after the records that it has copied.

use std::cell::Cell;
use std::path::Path;
use std::sync::{Arc, Weak};

use super::Lifecycle;
use super::catch_up::Move;
use super::modes::LogModes;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_file::MOVE_LOCK;
use crate::format::names::{MAX_NAME_BYTES, QUARANTINE_DIR, marked_dir_name};
use crate::format::uuid::Uuid;
use crate::log::{
    EventKind, LoadOptions, Log, LogListener, LogPlace, Need, PropertiesFile, Shutdown, Stored,
    Urgency, copy_quarantine, copy_writer_history, group_files,
};
use crate::manager::dirs::{LogDir, MoveIntent, load_options};
use crate::manager::{HighWatermarks, Role};
use crate::types::TopicPartition;

/// How often a move starts again because its swap has found the disk full. Each time it copies the whole log.
const RESTARTS_MAX: u32 = 3;

enum Attempt {
    Moved,
    /// The disk was full after the swap had closed the copy, which can then not be resumed. The copy has been deleted.
    SwapFoundDiskFull(Error),
}

/// Renames the copy in `path` back to its name as a future log. If that fails, `dir` may hold a second log of the partition.
fn undo_rename(dir: &LogDir, partition: &TopicPartition, path: &Path, future: &Path) -> Result<()> {
    match dir.rename(path, future) {
        Err(e) if !e.is_not_found() => {
            dir.unserved().add(partition);
            // Record that the log directory needs a sync.
            dir.health().entry_removed();
            Err(dir.record_error(e))
        }
        _ => Ok(()),
    }
}

impl Lifecycle {
    /// Moves a log to the log directory `to`. `proceed` is called between steps, and its error interrupts the move.
    pub(crate) fn move_log(
        &self,
        log: &Arc<Log>,
        to: &Path,
        proceed: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        let moved = self.copy_and_swap(log, to, proceed);
        // A truncation of the log leaves the future log to a running move. If the move was interrupted before it saw that truncation, apply
        // it now.
        moved.and(self.dirs.trim_outdated_future(log.partition()))
    }

    /// Checks that the move can start, and repeats it if its swap finds the disk full.
    fn copy_and_swap(
        &self,
        log: &Arc<Log>,
        to: &Path,
        mut proceed: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        self.context.check_open()?;
        log.check_open()?;
        self.context.check_owned()?;
        let to = self.dirs.named(to)?;
        to.health().check()?;
        // A move that must fail would delete its future log, which may be the last copy of the records.
        log.dir_health().check()?;
        let _moving = self.registry.begin_move(log.partition())?;
        // Fails if an earlier move has left the log in a second directory.
        self.dirs.check_single(log)?;
        // Quarantined files that an operator has removed no longer count against the limit.
        to.health()
            .space()
            .forget_missing(self.context.fs(), QUARANTINE_DIR);
        let mut restarts = 0;
        while let Attempt::SwapFoundDiskFull(error) = self.try_move(log, to, &mut proceed)? {
            if restarts == RESTARTS_MAX {
                return Err(error);
            }
            restarts += 1;
            log.check_open()?;
            proceed()?;
            self.on_roll.free_space(error, Need::default())?;
        }
        Ok(())
    }

    /// One attempt: creates or resumes the copy, lets it catch up, and swaps. A failure deletes the copy, unless `proceed` has interrupted
    /// the move or the next startup needs the copy.
    fn try_move(
        &self,
        log: &Arc<Log>,
        to: &LogDir,
        mut proceed: impl FnMut() -> Result<()>,
    ) -> Result<Attempt> {
        let partition = log.partition();
        self.free_space_to_move(log, to)?;
        let find_future = || self.future_in(log, to);
        let Some(future) = self.on_roll.retrying_if_full(None, find_future)? else {
            return Ok(Attempt::Moved);
        };
        let was_interrupted = Cell::new(false);
        let mut proceed = || proceed().inspect_err(|_| was_interrupted.set(true));
        let mut moving = Move::new(log, &future);
        // Cleaning only one of the two logs would make them differ.
        let moved = self.cleaning.hold_for_move(partition, || {
            let fs = self.context.fs();
            let modes = LogModes::of(fs, log)?;
            modes.protect(fs, &future.dir())?;
            copy_quarantine(fs, &log.dir(), &future.dir())?;
            loop {
                let caught_up = self.catch_up(&mut moving, &mut proceed);
                match caught_up.and_then(|()| self.swap(&mut moving, to)) {
                    // The log has grown, or other writers have taken the space.
                    Err(e)
                        if e.lacks_space()
                            && !was_interrupted.get()
                            && future.check_open().is_ok() =>
                    {
                        self.on_roll
                            .free_space(e, Need::of(&future, future.last_refusal().request))?;
                    }
                    Err(e) => return Err(e),
                    Ok(()) => break,
                }
            }
            // The move is complete, and a failure leaves the log more private than it was.
            let _ = modes.restore(fs, &log.dir());
            Ok(())
        });
        let Err(e) = moved else {
            return Ok(Attempt::Moved);
        };
        // The swap had already closed the copy, but the log is still in its old directory, and no intent is left.
        let is_swap_undone =
            future.check_open().is_err() && !to.holds(log) && !moving.has_left_intent;
        let mut is_copy_deleted = false;
        // Keep the copy of an interrupted move, so that it can resume. Also keep it if the intent is still on disk: the copy then proves to
        // the next startup that the move has not taken place.
        if !was_interrupted.get() && !moving.has_left_intent {
            // A change of the configuration writes to the future log too.
            let _no_change = self.topics.block_changes();
            let _no_swap = self.registry.block_swaps();
            if self.registry.future(partition).is_some() {
                // The future log may be what fills the disk. If this fails, the next startup finds it.
                is_copy_deleted = self.dirs.delete_future(&future).is_ok();
            }
        }
        let e = match log.check_open() {
            // Files are missing because the log was deleted meanwhile.
            Err(deleted) if e.is_not_found() => deleted,
            _ => e,
        };
        let e = e
            .context(format_args!("move {partition} to {}", to.path().display()))
            .in_partition(partition.partition);
        if is_swap_undone && is_copy_deleted && e.is_no_space() && e.is_io() {
            return Ok(Attempt::SwapFoundDiskFull(e));
        }
        Err(e)
    }

    /// Frees the space for the whole copy at once, so that no record is deleted for a move that cannot fit.
    fn free_space_to_move(&self, log: &Log, to: &LogDir) -> Result<()> {
        let space = to.health().space();
        let usage = match space.usage() {
            Some(usage) if !to.holds(log) => usage,
            _ => return Ok(()),
        };
        let future = self.registry.future(log.partition());
        let future = future.filter(|future| to.holds(future));
        let mut request = log.request_to_copy(space);
        // A file that cannot be read counts as empty here. Copying it reports the error later.
        let quarantined_bytes = |log: &Log| -> u64 {
            let (fs, dir) = (self.context.fs(), log.dir().join(QUARANTINE_DIR));
            let entries = fs.list(&dir).into_iter().flatten();
            let files = entries.flat_map(|entry| fs.stat(&dir.join(entry.name)));
            files.map(|file| file.len + usage.budget.block).sum()
        };
        // Each roll adds indexes and a snapshot, and leaves a part of a block unused.
        let roll_overhead = |rolls: u64| rolls * (usage.budget.roll_bytes() + usage.budget.block);
        request.bytes += quarantined_bytes(log) + roll_overhead(request.rolls.saturating_sub(1));
        request.bytes = match future {
            Some(future) => {
                let rolls = future.segments().len().saturating_sub(1) as u64;
                let copied =
                    future.size_bytes() + quarantined_bytes(&future) + roll_overhead(rolls);
                request.bytes.saturating_sub(copied)
            }
            None => request.bytes + space.new_log().bytes,
        };
        request.rolls = 1;
        if request.bytes > 0 && usage.shortfall(&request) > 0 {
            let (partition, target) = (log.partition(), to.path().display());
            self.on_roll
                .free_space(space.full(), Need::of(log, request))
                .map_err(|e| e.context(format_args!("move {partition} to {target}")))?;
        }
        Ok(())
    }

    /// Returns the future log in `to`, creating it if necessary, or `None` if the log is already there. Deletes a future
    /// log in any other directory.
    fn future_in(&self, log: &Log, to: &LogDir) -> Result<Option<Arc<Log>>> {
        let _no_change = self.topics.block_changes();
        let _no_swap = self.registry.block_swaps();
        self.context.check_open()?;
        log.check_open()?;
        let partition = log.partition();
        for failed in self.registry.failed(partition, Role::Future) {
            if let Some(dir) = self.dirs.parent_of(&failed.dir)
                && dir.is_online()
            {
                self.dirs.remove_copy(dir, partition, &failed.dir)?;
            }
            self.registry.remove_failed_if(|log| log.dir == failed.dir);
        }
        match self.registry.future(partition) {
            Some(future) if to.holds(&future) && !to.holds(log) && future.check_open().is_ok() => {
                return Ok(Some(future));
            }
            Some(future) => self.dirs.give_up_future(&future)?,
            None => {}
        }
        if to.holds(log) {
            return Ok(None);
        }
        self.create_future(log, to).map(Some)
    }

    /// Creates and registers an empty future log for `log` in `to`.
    fn create_future(&self, log: &Log, to: &LogDir) -> Result<Arc<Log>> {
        let partition = log.partition();
        let name = marked_dir_name(partition, Uuid::random()?, "future");
        // A shortened name would belong to another partition.
        if !name.starts_with(&format!("{partition}.")) {
            return Err(Error::new(
                ErrorKind::InvalidTopic,
                format!(
                    "{partition} cannot be moved: the name of its copy would have more than {MAX_NAME_BYTES} bytes"
                ),
            )
            .in_partition(partition.partition));
        }
        let open = |place: LogPlace, mut load: LoadOptions| {
            load.config = log.config();
            PropertiesFile::copy(self.context.fs(), &log.dir(), &place.dir)?;
            // If the copy is promoted, its readers need the history to notice an earlier truncation.
            copy_writer_history(self.context.fs(), &log.dir(), &place.dir)?;
            let (future, _) = self.context.open_log(place, &load)?;
            // The checkpoints name the copy before it is complete, so its directory entries must be durable.
            future.flush().map(|()| future)
        };
        let path = to.path().join(name);
        let future = Arc::new(self.create_at(to, &path, partition, log.topic_id(), open)?);
        self.registry.add_future(&future);
        // The entries of an older log of this name must not apply to the copy.
        if let Err(e) = self.dirs.checkpoint(to, Urgency::Now) {
            let _ = self.dirs.delete_future(&future);
            return Err(e);
        }
        Ok(future)
    }

    /// Replaces the log's files with those of the future log. Freezes the log, completes and closes the copy, writes the intent, renames
    /// the copy, and retires the old directory.
    fn swap(&self, moving: &mut Move<'_>, to: &LogDir) -> Result<()> {
        let _swapping = self.registry.begin_swap();
        self.context.check_open()?;
        let (fs, log, future) = (self.context.fs(), moving.log, moving.future);
        let (from, partition) = (self.dirs.of_registered(log)?, log.partition());
        from.health().check()?;
        to.health().check()?;
        // Complete a change of the log's segments that has failed halfway.
        log.resume()?;
        let frozen = self.context.essential(|| log.freeze())?;
        self.catch_up_with_frozen(moving, &frozen)?;
        if future.start_offset() < log.start_offset() {
            future.delete_records(log.start_offset().min(future.end_offset()))?;
        }
        // A *deleted producer* is one whose batches are all deleted, so that only a producer snapshot knows it.
        if frozen.may_have_deleted_producers() {
            // `write_state` below writes a snapshot at the log end. Recovery starts from the snapshot at the base of a segment, so a
            // segment must start there.
            future.roll_for_upkeep()?;
        }
        future.delete_below_start()?;
        // The high watermark that is checkpointed in the new directory must not exceed the log's.
        future.leave_high_watermark_to_caller()?;
        future.set_high_watermark(log.high_watermark())?;
        let first_base = future.segments().first().map(|first| first.base_offset());
        future.close()?;
        if let Some(first_base) = first_base
            && frozen.may_have_deleted_producers()
        {
            let written = frozen.write_deleted_producers(fs, &future.dir(), first_base);
            written.map_err(|e| to.record_error(e))?;
        }
        frozen
            .write_state(fs, &future.dir(), future.end_offset())
            .and_then(|()| PropertiesFile::copy(fs, &log.dir(), &future.dir()))
            .and_then(|()| copy_writer_history(fs, &log.dir(), &future.dir()))
            .map_err(|e| to.record_error(e))?;
        self.dirs.checkpoint(to, Urgency::Now)?;
        let is_replica = log.is_watermark_manual() && !log.config().rules.follows_kafka;
        to.list_replica(partition, is_replica)?;
        // The first dirty offset of an older log of this name must not apply to the copy.
        self.dirs.take_cleaner_offset(to, partition)?;
        let no_commits = self.copy_group_files(log, future, from, to)?;
        let intent = MoveIntent::new(partition, &log.dir(), &future.dir())?;
        // Switch to the copy: write the intent, give the copy the partition's name, load it, and let the log continue in its files. If a
        // step after the intent fails, rename the copy back.
        let failed = |e| from.record_error(e);
        let intent_written = self.context.essential(|| intent.write(fs));
        let mut undone = Ok(());
        let moved = intent_written.map_err(failed).and_then(|()| {
            let before = future.dir();
            to.rename(&before, &intent.to)
                .and_then(|()| self.load_moved(future, to, &intent.to))
                .and_then(|copy| frozen.restore_epochs(&copy).map(|()| copy))
                .map(|copy| frozen.switch_to_copy(copy))
                .map_err(|e| {
                    undone = undo_rename(to, partition, &intent.to, &before);
                    to.record_error(e)
                })
        });
        if let Err(e) = moved {
            // While both directories may have the partition, the next startup needs the intent.
            if let Err(uncleared) = undone.and_then(|()| intent.clear(fs).map_err(failed)) {
                // The intent stays on disk, so startup may use the copy. That would lose anything that is appended to the old directory
                // from now on.
                frozen.refuse_appends(uncleared);
                moving.has_left_intent = true;
                intent.leave_in(from);
            }
            return Err(e);
        }
        self.registry.remove_future(partition);
        from.unserved().add(partition);
        // Mark the old directory `-delete` before appends resume. While it has its name, a reader in another process would stay there, and
        // miss them.
        let removed = self
            .context
            .essential(|| intent.retire_source(fs, partition));
        drop((no_commits, frozen));
        to.emit(EventKind::Moved, partition);
        let removed = removed.map_err(failed)?;
        self.context
            .essential(|| self.clean_up_source(from, log, &intent, &removed))
    }

    /// Copies the group files, which hold the commits of consumers in other processes. Returns a lock. Until that is dropped, their commits
    /// wait to see which directory has the log.
    fn copy_group_files(
        &self,
        log: &Log,
        future: &Log,
        from: &LogDir,
        to: &LogDir,
    ) -> Result<impl Sized> {
        let (fs, old, new) = (self.context.fs(), log.dir(), future.dir());
        let lock = self
            .context
            .essential(|| fs.lock(&old.join(MOVE_LOCK)))
            .map_err(|e| from.record_error(e))?;
        let commits = group_files::read_all(fs, &old)?;
        group_files::store_all(fs, &new, &commits, |_, _| false).map_err(|e| to.record_error(e))?;
        Ok(lock)
    }

    /// Removes a log from the directory that it has moved out of, where it was renamed to `removed`.
    fn clean_up_source(
        &self,
        from: &LogDir,
        log: &Log,
        intent: &MoveIntent,
        removed: &Path,
    ) -> Result<()> {
        let (fs, partition) = (self.context.fs(), log.partition());
        let failed = |e| from.record_error(e);
        // The log has moved, so each step runs even if an earlier one fails.
        let deletions = self.dirs.deletions();
        from.health().entry_removed();
        deletions.schedule(from, removed.to_owned(), Weak::new());
        // The intent may be removed only once the rename of the old directory is durable.
        let cleared = (from.health().sync_removed_names(fs))
            .inspect(|()| from.unserved().remove(partition))
            .and_then(|()| intent.clear(fs))
            .map_err(failed)
            .inspect_err(|_| intent.clear_later(from, deletions));
        if !from.is_online() {
            return cleared;
        }
        if from.health().is_full() || from.health().space().uses_reserve() {
            self.dirs.remove_waiting_files(from);
        }
        let stored = self.dirs.checkpoint(from, Urgency::BeforeAppend);
        // Move the log's entry to the cleaner checkpoint of its new directory. A crash in between loses the entry, and the log is then
        // cleaned from its start.
        let moved = match self.dirs.take_cleaner_offset(from, partition) {
            Ok(Some(offset)) => self.dirs.store_cleaner_offset(log, offset),
            taken => taken.map(drop),
        };
        cleared.and(stored).and(moved)
    }

    /// Loads a closed future log that was renamed to `path`.
    pub(super) fn load_moved(&self, future: &Log, to: &LogDir, path: &Path) -> Result<Log> {
        let (config, partition) = (self.topics.config(), future.partition());
        let stored = Stored {
            recovery_point: future.recovery_point(),
            log_start: future.start_offset(),
            high_watermark: None,
        };
        let options = LoadOptions {
            shutdown: Shutdown::Clean,
            config: future.config(),
            ..load_options(&config, stored, partition, HighWatermarks::FollowEnd)
        };
        let (copy, _) = self.context.open_log(to.place(partition, path), &options)?;
        let (found, end) = (copy.end_offset(), future.end_offset());
        if found == end {
            return Ok(copy);
        }
        let text = format!("the copy ends at {found} once it is loaded, and ended at {end} before");
        Err(Error::new(ErrorKind::CorruptState, text).in_file(&copy.dir()))
    }
}
