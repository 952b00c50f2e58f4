//! A checkpoint file that another process may replace at any time.

use std::path::PathBuf;

use crate::error::Result;
use crate::format::checkpoint::{self, Offsets};
use crate::io::{FileIdentity, FileSystem, SMALL_FILE_BYTES_MAX, read_parsed};
use crate::types::{Offset, TimestampMs, TopicPartition};

/// The entries of such a file. It is parsed again only after it has changed.
#[derive(Debug)]
pub(crate) struct ForeignCheckpoint {
    path: PathBuf,
    /// The identity, modification time and length of the file that was read; `None` if there was none.
    version: Option<(FileIdentity, TimestampMs, u64)>,
    entries: Offsets,
    is_malformed: bool,
}

impl ForeignCheckpoint {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self {
            path,
            version: None,
            entries: Offsets::new(),
            is_malformed: false,
        }
    }

    /// Whether the last [`Self::get`] found a malformed file.
    pub(crate) fn is_malformed(&self) -> bool {
        self.is_malformed
    }

    /// The present entry of a partition. A missing or malformed file is treated as empty.
    pub(crate) fn get(
        &mut self,
        fs: &dyn FileSystem,
        partition: &TopicPartition,
    ) -> Result<Option<Offset>> {
        let version = match fs.stat(&self.path) {
            Ok(stat) => Some((stat.identity, stat.modified, stat.len)),
            Err(e) if e.is_not_found() => None,
            Err(e) => return Err(e),
        };
        if version != self.version {
            let read = read_parsed(fs, &self.path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?;
            self.is_malformed = matches!(read, Some(Err(_)));
            self.entries = read.and_then(Result::ok).unwrap_or_default();
            self.version = version;
        }
        Ok(self.entries.get(partition).copied())
    }
}
