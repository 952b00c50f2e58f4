//! Reads and writes a log's `klog.writers`.
//!
//! A writer's entry is durable before its first record is written, so no crash leaves a record with another writer's id.

use std::path::Path;

use super::{Log, Writer};
use crate::error::Result;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::uuid::Uuid;
use crate::format::writer_history::{FILE, WriterHistory};
use crate::io::{
    FileSystem, SMALL_FILE_BYTES_MAX, read_parsed, remove_file_if_exists, replace_file,
};

fn read(fs: &dyn FileSystem, dir: &Path) -> Result<WriterHistory> {
    let path = dir.join(FILE);
    let found = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, WriterHistory::parse)?;
    Ok(found.map_or_else(WriterHistory::default, |parsed| {
        parsed.unwrap_or_else(|_| WriterHistory::forgotten())
    }))
}

/// Gives the partition directory `to` the history of `from`, durably.
pub(crate) fn copy_writer_history(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<()> {
    let history = read(fs, from)?;
    if history == read(fs, to)? {
        Ok(())
    } else if history == WriterHistory::default() {
        remove_file_if_exists(fs, &to.join(FILE))?;
        fs.sync_dir(to)
    } else {
        replace_file(fs, &to.join(FILE), &history.write())
    }
}

impl Log {
    /// Reads the history from the disk. For a read-only log it can be newer than the last refresh.
    #[doc(hidden)]
    pub fn writer_history(&self) -> Result<WriterHistory> {
        if self.keeps_writer_history() {
            read(&*self.fs, &self.dir())
        } else {
            Ok(WriterHistory::forgotten())
        }
    }

    /// A commit of consumer offsets must not need a new file: retention on a full disk may be waiting for it.
    fn keeps_writer_history(&self) -> bool {
        *self.partition.topic != *OFFSETS_TOPIC
    }

    /// Stores a new writer that starts at the log end offset.
    #[cold]
    pub(super) fn record_writer(&self, writer: &mut Writer) -> Result<()> {
        if self.keeps_writer_history() {
            let mut history = self.writer_history()?;
            history.add(writer.end, Uuid::random()?);
            replace_file(&*self.fs, &self.dir().join(FILE), &history.write())
                .map_err(|e| self.health().judge(e))?;
        }
        writer.is_recorded = true;
        Ok(())
    }
}
