//! Remembers which logs are *replicas*: their program moves their high watermark.
//!
//! A replica has a *mark*, which is stored in its `klog.properties` and in its log directory's list of replicas. Every manager honours the
//! mark until a call clears it. Otherwise a program that once opened the log as an ordinary one would move the high watermark to the log
//! end, and so commit records that are not replicated. The checkpoints cannot replace the mark: after a crash, any log may have a high
//! watermark below its log end.
//!
//! A broker's partition has no mark. It keeps its high watermark if the broker's metadata shows another replica, because the cluster may
//! still truncate the records above it. A sole replica commits each record at once, so its checkpoint would only lag.

use super::Topics;
use crate::config::Purpose;
use crate::error::{Error, ErrorKind, Result};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::log::Log;
use crate::manager::{Access, HighWatermarks};
use crate::types::TopicPartition;

impl Topics {
    /// Whether opening the log makes it a replica. That is so in two cases:
    ///
    /// - `is_manual` is set: the caller has asked to move this log's high watermark (`CreateOptions::is_watermark_manual`).
    /// - The caller moves the high watermarks of all logs of this manager. The offsets topic is exempt, because klog itself raises its high
    ///   watermark after each commit.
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

    /// If a log that was just loaded is a replica, sets its high watermark to the checkpointed one, from where only the program moves it.
    pub(in crate::manager) fn hold_replica(&self, log: &Log) {
        let partition = log.partition();
        if self.is_replica(partition) || self.stored.lock().is_replicated_by_broker(partition) {
            log.make_watermark_manual();
        }
    }

    /// Decides who moves the high watermark of a log that the caller opens. With `is_manual` the caller does from now on. If that makes the
    /// log a replica, a program that owns the log also stores the mark. Opening never clears the mark: only `Self::release_replica` does.
    pub(in crate::manager) fn choose_watermark(&self, log: &Log, is_manual: bool) -> Result<()> {
        if is_manual {
            // This is `make_watermark_manual`, except that it fails if the log may not be changed.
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
            // The log has kept its checkpointed high watermark in case it is opened as a replica. That value is dropped now: readers may
            // see all records as committed from here on, so the high watermark must never fall back to it.
            log.published().forget_loaded_watermark();
        }
        Ok(())
    }

    /// Turns a replica into an ordinary log. Durably clears its mark in `klog.properties`, makes its high watermark follow the log end, and
    /// then removes it from the directory's list of replicas.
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
        // The list must be updated in any case, because it holds the only mark of a log without a `klog.properties`.
        match self.dirs.of(log) {
            Some(dir) => dir.list_replica(log.partition(), false),
            None => Ok(()),
        }
    }
}
