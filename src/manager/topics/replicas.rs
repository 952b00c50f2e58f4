//! Remembers which logs are *replicas*: their program moves their high watermark.
//!
//! Retention and compaction start before the program opens its logs, and the command runs without it. They must not treat a replica's
//! last records as committed. A checkpoint below the log end does not reveal one, because any log has that after a crash.

use super::Topics;
use crate::config::Purpose;
use crate::error::Result;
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

    /// Keeps a replica that was just loaded at its checkpointed high watermark, until the program opens it.
    pub(in crate::manager) fn hold_replica(&self, log: &Log) {
        let is_replica = self.stored.lock().is_replica(log.partition());
        if is_replica
            && self.context.access() == Access::Own
            && !self.config().broker.rules.ignores_replica_marks
        {
            log.hold_watermark();
        }
    }

    /// Applies and stores what an open says about the high watermark. One that this program has made manual stays so.
    pub(in crate::manager) fn choose_watermark(&self, log: &Log, is_manual: bool) -> Result<()> {
        if is_manual {
            log.leave_high_watermark_to_caller()?;
        }
        if self.context.access() != Access::Own || self.config().purpose() != Purpose::Program {
            return Ok(());
        }
        let is_replica = self.opens_as_replica(log.partition(), is_manual);
        if is_replica || log.release_watermark() {
            let mut topics = self.stored.lock();
            topics.set_replica(log.partition(), is_replica);
            // A full disk must not fail an open. The log's next flush tries again, and returns the error.
            let _ = self.store_settings(&mut topics, log);
        }
        Ok(())
    }
}
