//! Writes the checkpoint files of a log directory, skipping unchanged ones and postponing those that do not fit on the disk.
//!
//! A stale checkpoint is harmless until records are appended or a log is created, which it would then describe wrongly. So
//! both write the postponed files first.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::DirHealth;
use crate::error::{ErrorKind, Result};
use crate::format::checkpoint::{self, Offsets};
use crate::io::{FileSystem, read_file, replace_file, replace_file_unnamed};
use crate::sorted::SortedMap;

/// When a checkpoint file is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Now.
    Now,
    /// Now, unless the file already has this content.
    IfChanged,
    /// As `IfChanged`, but the caller syncs the directory, and writes no further checkpoint if that fails.
    AtClose,
    /// Now or, without space or descriptors, before the next change of a log in the directory. A lack of descriptors is also
    /// an error.
    BeforeAppend,
}

#[derive(Debug, Default)]
pub(super) struct CheckpointFiles {
    state: Mutex<State>,
    has_postponed: AtomicBool,
    has_lost_log_starts: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    stored: SortedMap<&'static str, Durable>,
    postponed: SortedMap<&'static str, Vec<u8>>,
}

/// What a checkpoint file holds after power loss.
#[derive(Debug)]
enum Durable {
    Content(Vec<u8>),
    Missing,
    /// Its last write has failed.
    Unknown,
}

impl State {
    /// Reads a file that this process has not written. Startup has synced the directory, so what is found is durable.
    fn durable(&mut self, fs: &dyn FileSystem, dir: &Path, name: &'static str) -> Result<&Durable> {
        if !self.stored.contains_key(name) {
            let content = read_file(fs, &dir.join(name))?;
            self.stored
                .insert(name, content.map_or(Durable::Missing, Durable::Content));
        }
        Ok(&self.stored[name])
    }
}

impl DirHealth {
    /// The durable entries of the checkpoint file `name`, if they are known.
    pub(crate) fn stored_offsets(
        &self,
        fs: &dyn FileSystem,
        name: &'static str,
    ) -> Result<Option<Offsets>> {
        let mut state = self.checkpoints.state.lock();
        Ok(match state.durable(fs, self.path(), name) {
            Ok(Durable::Content(content)) => checkpoint::parse(content).ok(),
            Ok(Durable::Missing) => Some(Offsets::default()),
            Err(e) if e.is_io() => return Err(e),
            Ok(Durable::Unknown) | Err(_) => None,
        })
    }

    /// Replaces the checkpoint file `name` durably.
    pub(crate) fn write_checkpoint(
        &self,
        fs: &dyn FileSystem,
        name: &'static str,
        content: Vec<u8>,
        urgency: Urgency,
    ) -> Result<()> {
        let mut state = self.checkpoints.state.lock();
        if matches!(urgency, Urgency::IfChanged | Urgency::AtClose) {
            // An empty file also means no entries. By default it is replaced, so that the bytes are those of Kafka.
            let may_stay_empty = || {
                self.rules().accepts_empty_checkpoints
                    && content == checkpoint::write(&Offsets::default())
            };
            let is_equal =
                |stored: &Vec<u8>| *stored == content || (stored.is_empty() && may_stay_empty());
            match state.durable(fs, self.path(), name) {
                Ok(Durable::Content(stored)) if is_equal(stored) => return Ok(()),
                Err(e) if urgency == Urgency::AtClose => return Err(e),
                // An unreadable file is replaced too.
                _ => {}
            }
        }
        match self.replace(fs, &mut state, name, &content, urgency) {
            Err(e)
                if (e.is_no_space() || e.kind() == ErrorKind::NoFiles)
                    && urgency == Urgency::BeforeAppend =>
            {
                state.postponed.insert(name, content);
                self.checkpoints.has_postponed.store(true, Ordering::SeqCst);
                if e.is_no_space() { Ok(()) } else { Err(e) }
            }
            outcome => outcome,
        }
    }

    /// Whether the log start offset checkpoint was malformed when it was last read.
    pub(crate) fn has_lost_log_starts(&self) -> bool {
        self.checkpoints.has_lost_log_starts.load(Ordering::SeqCst)
    }

    pub(crate) fn set_lost_log_starts(&self, are_lost: bool) {
        let flag = &self.checkpoints.has_lost_log_starts;
        flag.store(are_lost, Ordering::SeqCst);
    }

    /// Whether a checkpoint file is waiting for free space.
    pub(crate) fn has_postponed(&self) -> bool {
        self.checkpoints.has_postponed.load(Ordering::SeqCst)
    }

    /// Writes the checkpoint files that are waiting for free space.
    pub(crate) fn write_postponed(&self, fs: &dyn FileSystem) -> Result<()> {
        let mut state = self.checkpoints.state.lock();
        for (name, content) in state.postponed.clone() {
            self.replace(fs, &mut state, name, &content, Urgency::Now)?;
        }
        Ok(())
    }

    fn replace(
        &self,
        fs: &dyn FileSystem,
        state: &mut State,
        name: &'static str,
        content: &[u8],
        urgency: Urgency,
    ) -> Result<()> {
        state.stored.insert(name, Durable::Unknown);
        let replace = if urgency == Urgency::AtClose {
            replace_file_unnamed
        } else {
            replace_file
        };
        replace(fs, &self.path().join(name), content).map_err(|e| self.judge(e))?;
        state
            .stored
            .insert(name, Durable::Content(content.to_vec()));
        state.postponed.remove(name);
        self.checkpoints
            .has_postponed
            .store(!state.postponed.is_empty(), Ordering::SeqCst);
        Ok(())
    }
}
