//! Detects that a log's offsets were reused. An owner records a new writer or leader epoch before it overwrites a byte.

use std::path::Path;

use crate::error::Result;
use crate::format::epoch_checkpoint::{self, EpochEntry};
use crate::format::writer_history::WriterHistory;
use crate::io::{FileIdentity, FileSystem, SMALL_FILE_BYTES_MAX, read_parsed};
use crate::log::read_writer_history;
use crate::types::Offset;

#[derive(Clone)]
pub(crate) struct Lineage {
    dir: FileIdentity,
    pub(super) writers: WriterHistory,
    epochs: Vec<EpochEntry>,
}

impl Lineage {
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Self> {
        let path = dir.join(epoch_checkpoint::FILE);
        let epochs = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, epoch_checkpoint::parse)?;
        Ok(Self {
            writers: read_writer_history(fs, dir)?,
            epochs: epochs.and_then(Result::ok).unwrap_or_default(),
            // Last, because the files above seem empty once the directory is gone.
            dir: fs.stat(dir)?.identity,
        })
    }

    pub(crate) fn is_same_dir(&self, later: &Self) -> bool {
        self.dir == later.dir
    }

    /// The lowest offset at which a writer or a leader epoch has started between this and `later`.
    pub(crate) fn first_change(&self, later: &Self) -> Option<Offset> {
        if !self.is_same_dir(later) {
            return Some(Offset::NONE);
        }
        let latest = self.epochs.iter().map(|entry| entry.epoch).max();
        let epoch = later.epochs.iter().find(|entry| Some(entry.epoch) > latest);
        let writer = self.writers.first_difference(&later.writers);
        writer
            .into_iter()
            .chain(epoch.map(|entry| entry.start_offset))
            .min()
    }
}
