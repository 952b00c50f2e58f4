//! Short forms of the most common calls, with default options.

use std::path::PathBuf;
use std::sync::Arc;

use crate::config::ConfigSet;
use crate::error::Result;
use crate::format::builder::BatchBuilder;
use crate::log::{AppendOptions, Log};
use crate::manager::{Manager, ManagerOptions, MissingDir};
use crate::types::Offset;

impl Manager {
    /// Opens one log directory with the default configuration, creating it if necessary. As after [`Self::open`], the caller must tick.
    pub fn open_dir(dir: impl Into<PathBuf>) -> Result<Self> {
        let config = Arc::new(ConfigSet::broker().resolve()?);
        let mut options = ManagerOptions::new(vec![dir.into()], config);
        options.missing_dir = MissingDir::Create;
        Self::open(options)
    }
}

impl Log {
    /// Appends one record with the current time and returns its offset. A `None` value is a tombstone.
    ///
    /// The record gets its own batch and is not synced. For throughput or other options, use [`Self::append`].
    pub fn append_one(&self, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Offset> {
        let mut batch = BatchBuilder::new();
        batch.push(self.now(), key, value, [].into_iter())?;
        Ok(self
            .append(&mut batch, &AppendOptions::default())?
            .first_offset)
    }
}
