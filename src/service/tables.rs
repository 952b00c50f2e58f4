//! Opens tables.

use std::sync::Arc;

use super::CancelToken;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::check_topic;
use crate::log::Log;
use crate::log_table::{Source, Table};
use crate::manager::Manager;

/// How a [`Table`] is built.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct TableOptions<'t> {
    /// The memory limit of the index; 0 for none. A call that would exceed it fails with LIMIT.
    pub max_bytes: usize,
    /// Ends the call that opens the table with CANCELLED.
    pub cancel: Option<&'t CancelToken>,
}

impl TableOptions<'_> {
    fn open(&self, source: Source) -> Result<Table> {
        let bytes_max = if self.max_bytes == 0 {
            usize::MAX
        } else {
            self.max_bytes
        };
        Table::open(source, bytes_max, &|| {
            self.cancel.map_or(Ok(()), CancelToken::check)
        })
    }
}

impl Log {
    /// Reads the whole log, and returns a table of its keys.
    pub fn table(self: &Arc<Self>, options: &TableOptions<'_>) -> Result<Table> {
        options.open(Source::Logs(vec![Arc::clone(self)]))
    }
}

impl Manager {
    /// Reads all partitions of a topic, and returns a table of their keys. The table includes partitions that are created later.
    /// Fails if the topic has no partition, if one could not be loaded or is on another broker, or if a log directory is offline.
    pub fn table(&self, topic: &str, options: &TableOptions<'_>) -> Result<Table> {
        check_topic(topic)?;
        if let Some((failure, path)) = self
            .dirs()
            .into_iter()
            .find_map(|dir| Some((dir.failure?, dir.path)))
        {
            let text = format!(
                "the log directory {} is offline ({failure}) and may hold partitions of {topic}; repair it, or open tables of single logs",
                path.display()
            );
            return Err(Error::new(ErrorKind::DirOffline, text).in_file(&path));
        }
        self.check_has_whole_topic(topic)?;
        options.open(Source::Topic(self.catalog(), topic.to_owned()))
    }
}
