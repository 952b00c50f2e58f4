//! Commits while the offsets log is, or may be, in an offline log directory.
//!
//! A second offsets log would make both unusable. So the owner commits to the group's file in the consumed log, as a consumer in
//! another process does. That file takes precedence over the offsets log, and is copied into it once its directory is back (`fold`).

use super::locked::{LockedFile, in_use};
use super::position::ConsumedLog;
use super::store::State;
use super::{Groups, check_range};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_file::FILE_BYTES;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::{OpenMode, borrowing_reserve};
use crate::log::{Log, WriteDurability, group_files};
use crate::manager::History;
use crate::manager::dirs::LogDir;
use crate::manager::topics::stored_log_id;
use crate::types::{Offset, TimestampMs, TopicPartition};

impl Groups {
    /// Returns the offline directory that may hold the offsets log, if the manager has none.
    pub(super) fn offline_dir_for_offsets(&self, state: &State) -> Option<&LogDir> {
        if !state.is_empty() {
            return None;
        }
        self.dirs
            .offline_dir_for(&TopicPartition::new(OFFSETS_TOPIC, 0), History::Internal)
    }

    /// Whether the group cannot commit to its offsets log, because that is, or may be, in an offline directory.
    pub(super) fn lacks_online_shard(&self, group: &str) -> bool {
        if self.dirs.are_all_online() {
            return false;
        }
        let mut state = self.store.lock();
        if state.is_empty() {
            return self.offline_dir_for_offsets(&state).is_some();
        }
        !state.is_online_for(group)
    }

    /// Fails if the offsets log may be in a directory that could not be opened.
    pub(super) fn check_offsets_found(&self, state: &State) -> Result<()> {
        let Some(dir) = self.offline_dir_for_offsets(state) else {
            return Ok(());
        };
        dir.health().check().map_err(|e| {
            e.context(format_args!(
                "cannot look for {OFFSETS_TOPIC}, so the committed offset is unknown until the group commits again"
            ))
        })
    }

    /// Fails if a list of all positions could be incomplete: an offline directory may hold a partition of the offsets topic, or group files
    /// that no offsets log has a copy of.
    pub(super) fn check_can_list(&self) -> Result<()> {
        let state = self.store.lock();
        state.check_partitions_known()?;
        if state.is_empty() {
            let dirs = self.dirs.all();
            let checked = dirs.iter().try_for_each(|dir| dir.health().check());
            checked.map_err(|e| e.context(format_args!("cannot look for {OFFSETS_TOPIC}")))?;
        }
        Ok(())
    }

    /// Records whether a directory that startup could not load may hold more partitions of the offsets topic. Without a broker's
    /// metadata their number is then unknown, and with it the partition of each group. klog's own topic has only partition 0.
    pub(super) fn note_hidden_partitions(&self, state: &mut State) {
        let unloaded = self.dirs.all().iter().find(|dir| !dir.was_loaded());
        let Some(Err(error)) = unloaded.map(|dir| dir.health().check()) else {
            return;
        };
        // Whether an offsets log was not created by klog, which creates only partition 0, and gives it a log id.
        let is_foreign = |log: &Log| {
            log.partition().partition > 0
                || matches!(stored_log_id(self.context.fs(), &log.dir()), Ok(None))
        };
        if state.shards().any(|(offsets, _)| is_foreign(&offsets)) {
            state.set_partitions_unknown(error.context(format_args!(
                "cannot find all partitions of {OFFSETS_TOPIC}"
            )));
        }
    }

    /// Commits a position to the group's file, or deletes it for `None`.
    pub(super) fn commit_to_file(
        &self,
        log: &Log,
        group: &str,
        offset: Option<Offset>,
        durability: WriteDurability,
    ) -> Result<()> {
        let _no_move = self.registry.block_swaps();
        let mut state = self.store.lock();
        state.check_not_shared()?;
        // The lock excludes truncation.
        check_range(log, group, offset)?;
        let health = log.dir_health();
        health.check()?;
        // Fails if a broken move makes the next startup use another copy of the log, which would lose this commit.
        self.dirs.check_not_superseded(log)?;
        let offset = offset.unwrap_or(Offset::NONE);
        let committed = self.write_file(&mut state, log, group, offset, durability);
        // The log may have been deleted meanwhile.
        committed.or_else(|e| log.check_open().and_then(|()| Err(health.record_error(e))))
    }

    /// Commits to the group's file, which is created if necessary and locked only for this call.
    fn write_file(
        &self,
        state: &mut State,
        log: &Log,
        group: &str,
        offset: Offset,
        durability: WriteDurability,
    ) -> Result<()> {
        let fs = self.context.disk();
        let path =
            group_files::required_path(&log.dir(), group, "while a log directory is offline")?;
        let is_first = state.files().read(log, group)?.is_none();
        // A commit must work on a full disk, because it lets retention delete records.
        let with_space = |write: &dyn Fn() -> Result<()>| {
            let health = log.dir_health();
            borrowing_reserve(fs, health.path(), Some(&path), FILE_BYTES as u64, write)
        };
        if is_first {
            with_space(&|| fs.open(&path, OpenMode::Create).map(drop))?;
        }
        let file = LockedFile::lock(fs, &path)?.ok_or_else(|| in_use(log, group, &path))?;
        if is_first {
            with_space(&|| file.allocate())?;
        }
        let identity = ConsumedLog::new(log).identify(offset)?.ok_or_else(|| {
            let text = format!("the directory of {} is offline or missing", log.partition());
            Error::new(ErrorKind::KafkaStorage, text)
        })?;
        // This commit must take precedence over a Kafka client's, even if the broker's clock was ahead.
        let earliest = state.foreign_commit_time(log, group);
        let time = log
            .commit_time(group, offset)
            .max(earliest.unwrap_or(TimestampMs::NONE));
        file.commit(offset, identity, time, durability)?;
        // Reading the file adds it to the space that the directory uses.
        state.files().read(log, group).map(drop)
    }
}
