//! Why the records of a store's topic stay when space is short, and the remedy that a refused write names.

use std::fmt;

use crate::config::{LogConfig, TopicKind};
use crate::format::store_file::DEAD_LETTERS;
use crate::format::timer;
use crate::log::Log;
use crate::types::Offset;

/// A *keeper* is the reason why a log's records cannot be removed. These are the ones that only a store has.
#[derive(Clone, Debug)]
pub(in crate::manager) enum StoreKeeper {
    /// With the position and the name of its slowest group.
    Queue(Option<(Offset, String)>),
    History,
    DeadLetters,
    /// The offset of a dead job that is not in a dead-letter queue yet, in a topic with a maximum age.
    DeadJob(Offset),
    /// The topic holds messages that are to be sent later.
    Timers,
}

/// Whether the log is a dead-letter queue. Only its name says so.
pub(in crate::manager) fn has_dead_letters(log: &Log) -> bool {
    log.partition().topic.contains(DEAD_LETTERS)
}

impl StoreKeeper {
    /// What keeps the records below `end` because of the topic's kind. `slowest` is the slowest group in `klog.retention.groups`.
    pub(in crate::manager) fn of(
        log: &Log,
        config: &LogConfig,
        slowest: Option<&(Offset, String)>,
        end: Offset,
    ) -> Option<Self> {
        let kind = config.kind()?;
        let dead_job = match config.retention_ms {
            Some(_) => log.first_dead_job(),
            None => Offset::MAX,
        };
        let has_unconsumed = slowest.is_none_or(|(position, _)| *position < end);
        match kind {
            _ if has_dead_letters(log) => Some(Self::DeadLetters),
            _ if dead_job < end => Some(Self::DeadJob(dead_job)),
            TopicKind::History => Some(Self::History),
            TopicKind::Queue if has_unconsumed => Some(Self::Queue(slowest.cloned())),
            _ => None,
        }
    }

    /// What keeps the records that compaction leaves in a log. `None` for an ordinary table, where they are just the latest values.
    pub(in crate::manager) fn of_latest(log: &Log) -> Option<Self> {
        (&*log.partition().topic == timer::TOPIC).then_some(Self::Timers)
    }

    /// Writes the reason and its remedies, of which `more` is the one that adds space.
    pub(in crate::manager) fn write(&self, f: &mut fmt::Formatter<'_>, more: &str) -> fmt::Result {
        match self {
            Self::Queue(Some((position, group))) => write!(f, "group {group} has not acknowledged the records from offset {position}; consume them, discard or requeue any dead jobs among them, or delete the group"),
            Self::Queue(None) => f.write_str("a queue without a group keeps all records; subscribe with a group and consume them"),
            Self::DeadLetters => f.write_str("dead letters stay; requeue them, or delete that topic"),
            Self::DeadJob(offset) => write!(f, "the dead job at offset {offset} has no letter yet, and keeps the later records from expiring; run a worker of its \
                 group, or discard the job"),
            Self::Timers => write!(f, "sends for later stay until they are due; cancel some, or {more}"),
            Self::History => write!(f, "a history keeps all records; {more}, or declare a maximum age"),
        }
    }
}
