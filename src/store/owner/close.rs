//! Closes the *engine*, which executes a store's requests in the process that owns it.
//!
//! Retention, compaction and indexing normally run in the background. A short program ends before they start, so if it ran again and
//! again, its store would only grow. A clean close therefore does that work, unless the caller is the `klog` command, which changes
//! only what it was asked to.

use std::time::Duration;

use super::Engine;
use crate::config::TopicKind;
use crate::error::{ErrorKind, Result};
use crate::keys::Scope;
use crate::log::Log;
use crate::manager::Pass;

/// A table with fewer uncompacted bytes is left as it is. Each partition needs its share of this, and at least the next constant.
const DIRTY_BYTES_MIN: u64 = 4 << 20;
const PARTITION_DIRTY_BYTES_MIN: u64 = 256 << 10;
/// If the engine has been open for longer, a partition above `QUICK_BYTES_MAX` is left to the background cleaner of the next process.
const SHORT_RUN: Duration = Duration::from_mins(1);
const QUICK_BYTES_MAX: u64 = 64 << 20;

impl Engine {
    /// Compacts the tables that this engine has written to, and that have at least doubled since their last compaction. Requests
    /// continue meanwhile.
    pub(in crate::store) fn compact_tables(&self) {
        let _running = self.gate.enter();
        if self.is_retired() || self.context.is_for_command() || self.context.is_read_only() {
            return;
        }
        let manager = self.context.manager();
        for topic in self.catalog.loaded() {
            let least =
                (DIRTY_BYTES_MIN / topic.logs().len() as u64).max(PARTITION_DIRTY_BYTES_MIN);
            let is_table = topic.kind() == Some(TopicKind::Table);
            for log in topic
                .logs()
                .iter()
                .filter(|log| is_table && self.is_due(log, least))
            {
                // The background cleaner may be compacting it already.
                manager.await_upkeep(log);
                if self.is_due(log, least)
                    && let Err(error) = manager.compact_fully(log)
                    && !error.lacks_space()
                    && !matches!(
                        error.kind(),
                        ErrorKind::Busy | ErrorKind::CleanPaused | ErrorKind::CleanAborted
                    )
                {
                    let error = error.context(format_args!("cannot compact {}", log.partition()));
                    self.context.warn(error);
                }
            }
        }
    }

    fn is_due(&self, log: &Log, dirty_bytes_min: u64) -> bool {
        let bytes = log.size_bytes();
        let has_time = bytes <= QUICK_BYTES_MAX || self.opened.elapsed() < SHORT_RUN;
        if log.counts().bytes_in == 0 || bytes < dirty_bytes_min || !has_time {
            return false;
        }
        let clean_bytes = self.context.manager().clean_bytes(log);
        bytes.saturating_sub(clean_bytes) >= clean_bytes.max(dirty_bytes_min)
    }

    /// *Retires* the engine, so that it takes no more requests, waits for the running ones, and closes the logs. If `is_clean` is
    /// false or the engine has failed, it leaves the files as a crash would.
    pub(in crate::store) fn close(&self, is_clean: bool) -> Result<()> {
        self.retire();
        self.gate.await_running();
        self.timer_thread.join();
        self.indexer.join();
        drop(self.background.lock().take());
        let manager = self.context.manager();
        let failure = self.gate.failure().cloned();
        if !is_clean || failure.is_some() || self.gate.has_panicked() {
            manager.abandon();
            return failure.map_or(Ok(()), Err);
        }
        if !self.context.is_read_only() && !self.context.is_for_command() {
            // A short program ends before the first background pass. The next pass reports a lasting failure.
            let _ = manager.retain_all(Pass::Apply);
        }
        let is_durable = manager.flush_all().is_ok();
        if is_durable && !self.context.is_for_command() {
            self.indexer.index_keys(Scope::Closing);
        }
        // A full disk may refuse the checkpoints. That loses nothing, so it must not fail the program's close.
        manager.close().or_else(|error| {
            if !(is_durable && error.lacks_space()) {
                return Err(error);
            }
            self.context
                .warn(error.because("all records are stored, and the next open recovers the rest"));
            Ok(())
        })
    }
}
