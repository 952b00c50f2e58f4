//! Decides from a log's writer history whether the offsets that were pushed still belong to the same records.

use klog::unstable::format::meta_properties;
use klog::unstable::format::uuid::Uuid;
use klog::unstable::format::writer_history::{WriterHistory, WrittenBy};
use klog::{Log, Offset, Result};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuity {
    Proven,
    /// The history cannot tell.
    Unproven,
    /// Offsets that were pushed have been reused, from this one on if that is known.
    Broken(Option<Offset>),
}

#[derive(Clone)]
pub(crate) struct Writers {
    /// The log id, which also names the writer that created the log.
    creator: Option<Uuid>,
    /// A broker appends without an entry in the history.
    may_be_incomplete: bool,
    history: WriterHistory,
}

impl Writers {
    /// Starts with an empty history; [`Self::reload`] reads it.
    pub(crate) fn new(log: &Log) -> Result<Self> {
        Ok(Self {
            creator: klog::unstable::manager::stored_log_id(&klog::RealFs, &log.dir())?,
            may_be_incomplete: log.dir().with_file_name(meta_properties::FILE).exists(),
            history: WriterHistory::default(),
        })
    }

    /// What identifies the log in its progress.
    pub(crate) fn log_id(&self, log: &Log) -> Option<String> {
        let id = self.creator.or(log.topic_id())?;
        Some(format!("{id}.{}", log.partition().partition))
    }

    /// Returns whether the history has changed.
    pub(crate) fn reload(&mut self, log: &Log) -> Result<bool> {
        let history = log.writer_history()?;
        Ok(std::mem::replace(&mut self.history, history) != self.history)
    }

    /// The writer of the offset before `next`.
    pub(crate) fn before(&self, next: Offset) -> Option<Uuid> {
        match self.history.writer_of(next + -1) {
            WrittenBy::Creator => self.creator,
            WrittenBy::Writer(id) => Some(id),
            WrittenBy::Unknown => None,
        }
    }

    /// `then` is what [`Self::before`] returned when the log was pushed up to `next`.
    pub(crate) fn compare(&self, next: Offset, then: Option<Uuid>) -> Continuity {
        match self.history.writer_of(next + -1) {
            WrittenBy::Writer(now) if Some(now) != then => {
                let then = if then == self.creator {
                    WrittenBy::Creator
                } else {
                    then.map_or(WrittenBy::Unknown, WrittenBy::Writer)
                };
                Continuity::Broken(self.history.first_offset_after(then))
            }
            _ if then.is_some() && then == self.before(next) && !self.may_be_incomplete => {
                Continuity::Proven
            }
            _ => Continuity::Unproven,
        }
    }
}
