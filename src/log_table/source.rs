//! The logs that a table covers.

use std::fmt;
use std::sync::Arc;

use crate::error::Result;
use crate::log::Log;

/// The logs of a manager.
pub(crate) trait Catalog: Send + Sync {
    /// A counter that rises whenever [`Self::partitions`] may change.
    fn changes(&self) -> u64;

    /// The logs of a topic. Fails if it has none, or one that could not be loaded.
    fn partitions(&self, topic: &str) -> Result<Vec<Arc<Log>>>;
}

pub(crate) enum Source {
    /// Different partitions of one topic.
    Logs(Vec<Arc<Log>>),
    /// All partitions of a topic, including those that are created later.
    Topic(Arc<dyn Catalog>, String),
}

impl Source {
    pub(super) fn changes(&self) -> u64 {
        match self {
            Self::Logs(_) => 0,
            Self::Topic(catalog, _) => catalog.changes(),
        }
    }

    pub(super) fn logs(&self) -> Result<Vec<Arc<Log>>> {
        match self {
            Self::Logs(logs) => Ok(logs.clone()),
            Self::Topic(catalog, topic) => catalog.partitions(topic),
        }
    }

    pub(super) fn is_one_log(&self) -> bool {
        matches!(self, Self::Logs(logs) if logs.len() == 1)
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Logs(logs) => {
                let names: Vec<_> = logs.iter().map(|log| log.partition().to_string()).collect();
                f.write_str(&names.join(", "))
            }
            Self::Topic(_, topic) => write!(f, "the topic {topic}"),
        }
    }
}
