//! What the owner does with group files: it copies their positions into `__consumer_offsets`, stores corrections in them, and
//! removes a file before it commits for that group itself.
//!
//! No position depends on the first two, because every use reads the file and checks it against the log.

use std::sync::Arc;

use super::files::groups_of;
use super::locked::{LockedFile, in_use};
use super::position::ConsumedLog;
use super::store::State;
use super::{CreateOffsets, Groups};
use crate::error::Result;
use crate::io::{exists, remove_file_if_exists};
use crate::log::{Log, WriteDurability, group_files};
use crate::types::Offset;

impl Groups {
    pub(crate) fn has_offsets_log(&self) -> bool {
        !self.store.lock().is_empty()
    }

    /// Copies the positions in a log's group files. Returns the offsets logs that the caller should compact.
    pub(crate) fn fold(&self, log: &Log, create: &impl CreateOffsets) -> Result<Vec<Arc<Log>>> {
        let mut groups = groups_of(&**self.context.disk(), log)?;
        groups.retain(|group| !self.lacks_online_shard(group));
        // A broker would discard an offsets log that klog has created.
        if groups.is_empty()
            || self.store.lock().is_shared()
            || !self.has_offsets_log() && self.topics.is_brokers(log.partition())
        {
            return Ok(Vec::new());
        }
        self.context.essential(|| {
            // A running consumer reads the log's writer history again only once the file is replaced. Until then its commits would refer to
            // the corrupt history, and would be ignored.
            log.replace_corrupt_history()?;
            self.ensure_offsets_log(log, create)?;
            let _no_move = self.registry.block_swaps();
            let (mut state, mut due) = (self.store.lock(), Vec::new());
            for group in &groups {
                self.check_consumer(log, group)?;
                if self.copy_position(&mut state, log, group)? {
                    due.extend(Self::take_due(&mut state, group));
                }
                self.store_correction(&mut state, log, group)?;
            }
            Ok(due)
        })
    }

    /// Copies the position in a group's file into `__consumer_offsets`. Returns whether it had to be written.
    fn copy_position(&self, state: &mut State, log: &Log, group: &str) -> Result<bool> {
        match state.file_position(log, group)? {
            Some((position, _)) if !state.has_logged(log, group, position)? => {
                self.write(state, log, group, position).map(|_| true)
            }
            _ => Ok(false),
        }
    }

    /// If the position in a group's file had to be lowered to fit the log, writes the lower one to the file. Does nothing while a consumer
    /// has the file locked: that one stores it with its next commit.
    fn store_correction(&self, state: &mut State, log: &Log, group: &str) -> Result<()> {
        if let Some((Some(position), slot)) = state.file_position(log, group)?
            && position < slot.offset
            && let Some(path) = group_files::path(&log.dir(), group)
            && let Some(file) = LockedFile::lock(self.context.disk(), &path)?
            && state.files().read(log, group)?.as_ref() == Some(&slot)
            && let Some(identity) = ConsumedLog::new(log).identify(position)?
        {
            file.commit(position, identity, slot.time, WriteDurability::Synced)?;
        }
        Ok(())
    }

    /// Lowers the positions in the files of a log that was just truncated. The caller keeps the log from being moved.
    pub(super) fn rewind_files(&self, state: &mut State, log: &Log, target: Offset) -> Result<()> {
        for group in groups_of(&**self.context.disk(), log)? {
            if (state.files().read(log, &group)?).is_some_and(|slot| slot.offset > target) {
                state.files().expect_correction(log, &group);
                self.store_correction(state, log, &group)?;
            }
        }
        Ok(())
    }

    /// Moves a group's position from its file, if it has one, to `__consumer_offsets`. Must precede each commit of the owner,
    /// which the file would hide. Fails with BUSY if the group has a consumer in another process. The caller holds no lock.
    pub(super) fn take_over(
        &self,
        log: &Log,
        group: &str,
        create: &impl CreateOffsets,
    ) -> Result<()> {
        let fs = self.context.disk();
        // The loop repeats the search if the log has moved meanwhile.
        let find_file = || loop {
            // An offline log may have a file too.
            log.dir_health().check()?;
            let dir = log.dir();
            match group_files::path(&dir, group) {
                Some(path) if exists(&**fs, &path)? => return Result::Ok(Some(path)),
                _ if log.dir() == dir => return Ok(None),
                _ => {}
            }
        };
        if find_file()?.is_none() {
            return Ok(());
        }
        self.ensure_offsets_log(log, create)?;
        let _no_move = self.registry.block_swaps();
        let mut state = self.store.lock();
        self.check_consumer(log, group)?;
        state.check_not_shared()?;
        let Some(path) = find_file()? else {
            return Ok(());
        };
        // Fails if a broken move makes the next startup use another copy of the log, which would undo this change.
        self.dirs.check_not_superseded(log)?;
        let file = LockedFile::lock(fs, &path)?.ok_or_else(|| in_use(log, group, &path))?;
        self.copy_position(&mut state, log, group)?;
        // The position must be durable in the offsets log before the file loses it.
        state.shard_of(group)?.0.flush()?;
        file.clear()?;
        state.files().forget(log.partition());
        remove_file_if_exists(self.context.fs(), &path).map(drop)
    }
}
