//! Remembers which logs are *replicas*: their program moves their high watermark.
//!
//! The mark is stored, and every manager honours it until a call clears it. Otherwise one open without the flag would commit a
//! replica's last records. A checkpoint below the log end does not reveal one, because any log has that after a crash.

use super::Topics;
use crate::config::Purpose;
use crate::error::{Error, ErrorKind, Result};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::log::Log;
use crate::manager::{Access, HighWatermarks};
use crate::types::TopicPartition;

impl Topics {
    /// Whether an open with or without the log's own flag makes it a replica.
    pub(in crate::manager) fn opens_as_replica(
        &self,
        partition: &TopicPartition,
        is_manual: bool,
    ) -> bool {
        is_manual
            || self.context.high_watermarks() == HighWatermarks::FromCheckpoint
                && &*partition.topic != OFFSETS_TOPIC
    }

    /// Whether the partition is marked as a replica, and this manager honours that.
    pub(in crate::manager) fn is_replica(&self, partition: &TopicPartition) -> bool {
        let is_marked = self.stored.lock().is_replica(partition);
        is_marked && !self.config().broker.rules.ignores_replica_marks
    }

    /// Keeps a replica that was just loaded at its checkpointed high watermark.
    pub(in crate::manager) fn hold_replica(&self, log: &Log) {
        if self.is_replica(log.partition()) {
            log.make_watermark_manual();
        }
    }

    /// Applies and stores what an open says about the high watermark. No open makes it follow the log end again.
    pub(in crate::manager) fn choose_watermark(&self, log: &Log, is_manual: bool) -> Result<()> {
        if is_manual {
            log.leave_high_watermark_to_caller()?;
        }
        if self.context.access() != Access::Own || self.config().purpose() != Purpose::Program {
            return Ok(());
        }
        if self.opens_as_replica(log.partition(), is_manual) {
            let mut topics = self.stored.lock();
            topics.set_replica(log.partition(), true);
            // A full disk must not fail an open. The log's next flush tries again, and returns the error.
            let _ = self.store_settings(&mut topics, log);
        } else {
            // Readers may see all records as committed from now on, so the high watermark must not fall back to its checkpoint.
            log.published().forget_loaded_watermark();
        }
        Ok(())
    }

    /// Durably clears a replica's mark, and then makes its high watermark follow the log end.
    pub(in crate::manager) fn release_replica(&self, log: &Log) -> Result<()> {
        let _no_swap = self.registry.block_swaps();
        self.context.check_writable()?;
        log.check_open()?;
        let mut topics = self.stored.lock();
        if topics.is_replica(log.partition()) {
            // A file that cannot be rewritten would restore the mark at the next startup.
            if topics.facts(log.partition()).is_unreadable
                && let Some(problem) = topics.problem(log.partition())
            {
                let text = format!("cannot release the high watermark: {problem}");
                return Err(Error::new(ErrorKind::CorruptState, text));
            }
            topics.set_replica(log.partition(), false);
            if let Err(error) = self.store_settings(&mut topics, log) {
                topics.set_replica(log.partition(), true);
                let _ = self.store_settings(&mut topics, log);
                return Err(error);
            }
        }
        log.make_watermark_follow();
        drop(topics);
        // A log without a file has its mark only in the directory's list.
        match self.dirs.of(log) {
            Some(dir) => dir.list_replica(log.partition(), false),
            None => Ok(()),
        }
    }
}
