//! Writes the checkpoint files of a log directory. It skips unchanged files, and may *postpone* a write when the disk is full.
//!
//! A postponed write leaves a stale checkpoint on the disk. That is harmless until records are appended or a log is created. The stale
//! offsets would then be applied to the new records: an old recovery point, for example, would mark them as synced. So an append and the
//! creation of a log first write the postponed files.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use super::DirHealth;
use crate::error::{ErrorKind, Result};
use crate::format::checkpoint::{self, Offsets};
use crate::io::sync::Mutex;
use crate::io::{FileSystem, read_file, replace_file, replace_file_without_dir_sync};
use crate::types::{Offset, TopicPartition};

/// When a checkpoint file is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Now.
    Now,
    /// Now, unless the file already has this content.
    IfChanged,
    /// As `IfChanged`, for a shutdown. The directory is not synced here, because the caller does that once for all files. If that sync
    /// fails, the caller must write no further checkpoint.
    AtClose,
    /// Now if possible, and at the latest before the next append or creation of a log in the directory.
    ///
    /// - If the disk is full, the write is postponed and the call succeeds.
    /// - If no file descriptor is available, the write is postponed too, but the call returns the error.
    BeforeAppend,
}

/// What is known about one directory's checkpoint files.
#[derive(Debug, Default)]
pub(super) struct CheckpointFiles {
    state: Mutex<State>,
    /// Whether `State::postponed` has entries, so that an append can check without the lock.
    has_postponed: AtomicBool,
    /// Whether the log start offset checkpoint was malformed, so that deleted records may be readable again.
    has_lost_log_starts: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The files that have been read or written, by name.
    stored: BTreeMap<&'static str, OnDisk>,
    /// The content that is still to be written, by file name.
    postponed: BTreeMap<&'static str, Vec<u8>>,
}

/// What a checkpoint file holds after power loss.
#[derive(Debug)]
enum OnDisk {
    /// Content that was read, so any program may have written it.
    Read(Vec<u8>),
    /// Content that this process has written.
    Written(Vec<u8>),
    Missing,
    /// Its last write has failed, so it may hold the old or the new content.
    Unknown,
}

impl State {
    /// Returns the durable state of a file, and reads the file if this process has not read or written it yet. Startup has synced the
    /// directory, so what is read is durable.
    fn on_disk(&mut self, fs: &dyn FileSystem, dir: &Path, name: &'static str) -> Result<&OnDisk> {
        if !self.stored.contains_key(name) {
            let content = read_file(fs, &dir.join(name))?;
            self.stored
                .insert(name, content.map_or(OnDisk::Missing, OnDisk::Read));
        }
        Ok(&self.stored[name])
    }
}

impl DirHealth {
    /// Returns the durable entries of the checkpoint file `name`, or `None` if the file is malformed or its last write has failed.
    pub(crate) fn stored_offsets(
        &self,
        fs: &dyn FileSystem,
        name: &'static str,
    ) -> Result<Option<Offsets>> {
        let mut state = self.checkpoints.state.lock();
        match state.on_disk(fs, self.path(), name) {
            Ok(OnDisk::Read(content) | OnDisk::Written(content)) => {
                Ok(checkpoint::parse(content).ok())
            }
            Ok(OnDisk::Missing) => Ok(Some(Offsets::default())),
            Err(e) if e.is_io() => Err(e),
            Ok(OnDisk::Unknown) | Err(_) => Ok(None),
        }
    }

    /// Returns the content that the checkpoint file `name` would have with these entries set or removed. Returns `None` unless this process
    /// has written the file, and no later write has failed or is postponed. Only then are its other entries known to be right.
    pub(crate) fn updated_checkpoint(
        &self,
        name: &'static str,
        changes: &[(&TopicPartition, Option<Offset>)],
    ) -> Option<Vec<u8>> {
        let state = self.checkpoints.state.lock();
        match state.stored.get(name)? {
            OnDisk::Written(content) if !state.postponed.contains_key(name) => {
                Some(checkpoint::update(str::from_utf8(content).ok()?, changes))
            }
            _ => None,
        }
    }

    /// Replaces the checkpoint file `name`. `urgency` says whether the write may be skipped or postponed, and who syncs the directory.
    pub(crate) fn write_checkpoint(
        &self,
        fs: &dyn FileSystem,
        name: &'static str,
        content: Vec<u8>,
        urgency: Urgency,
    ) -> Result<()> {
        let mut state = self.checkpoints.state.lock();
        if matches!(urgency, Urgency::IfChanged | Urgency::AtClose) {
            match state.on_disk(fs, self.path(), name) {
                Ok(OnDisk::Read(stored) | OnDisk::Written(stored)) if *stored == content => {
                    return Ok(());
                }
                Err(e) if urgency == Urgency::AtClose && e.is_io() => return Err(e),
                // The file differs, is missing, is oversized, or has unknown content, so it is replaced. So is an unreadable one, except at
                // shutdown.
                _ => {}
            }
        }
        let Err(error) = self.replace(fs, &mut state, name, &content, urgency) else {
            return Ok(());
        };
        let is_temporary = error.is_no_space() || error.kind() == ErrorKind::NoFiles;
        if is_temporary && urgency == Urgency::BeforeAppend {
            state.postponed.insert(name, content);
            self.checkpoints.has_postponed.store(true, Ordering::SeqCst);
            if error.is_no_space() {
                return Ok(());
            }
        }
        Err(error)
    }

    /// Whether the log start offset checkpoint was malformed when it was last read.
    pub(crate) fn has_lost_log_starts(&self) -> bool {
        self.checkpoints.has_lost_log_starts.load(Ordering::SeqCst)
    }

    pub(crate) fn set_lost_log_starts(&self, are_lost: bool) {
        let flag = &self.checkpoints.has_lost_log_starts;
        flag.store(are_lost, Ordering::SeqCst);
    }

    /// Whether a checkpoint file has been postponed and is still unwritten.
    pub(crate) fn has_postponed(&self) -> bool {
        self.checkpoints.has_postponed.load(Ordering::SeqCst)
    }

    /// Writes the checkpoint files that were postponed.
    pub(crate) fn write_postponed(&self, fs: &dyn FileSystem) -> Result<()> {
        let mut state = self.checkpoints.state.lock();
        for (name, content) in state.postponed.clone() {
            self.replace(fs, &mut state, name, &content, Urgency::Now)?;
        }
        Ok(())
    }

    /// Replaces the file, and records its content.
    fn replace(
        &self,
        fs: &dyn FileSystem,
        state: &mut State,
        name: &'static str,
        content: &[u8],
        urgency: Urgency,
    ) -> Result<()> {
        state.stored.insert(name, OnDisk::Unknown);
        // A shutdown syncs the directory once for all files.
        let replace = if urgency == Urgency::AtClose {
            replace_file_without_dir_sync
        } else {
            replace_file
        };
        replace(fs, &self.path().join(name), content).map_err(|e| self.record_error(e))?;
        state.stored.insert(name, OnDisk::Written(content.to_vec()));
        state.postponed.remove(name);
        self.checkpoints
            .has_postponed
            .store(!state.postponed.is_empty(), Ordering::SeqCst);
        Ok(())
    }
}
