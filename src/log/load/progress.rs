//! The callbacks through which the load of one log reports its progress.
//!
//! The manager uses them to checkpoint a running recovery (docs/reference/compatibility.md D90), and for metrics such as Kafka's
//! `remainingSegmentsToRecover` (tests/spec/manager.md 14).

use crate::error::Result;
use crate::types::Offset;

/// Receives the progress of a log's recovery, so that an interrupted recovery can resume instead of starting again.
pub trait RecoveryProgress: std::fmt::Debug + Send + Sync {
    /// Reports that the records below `offset` are recovered and durable, together with their indexes, producer state and leader
    /// epochs. Returning an error fails the load.
    fn recovered_below(&self, offset: Offset) -> Result<()>;
    /// Reports that the load starts. It is called again if the load restarts, for example after splitting a segment.
    fn begins(&self) {}
    /// Reports that this many more segments, with this total size in bytes, will be scanned.
    fn expects(&self, _segments: u64, _bytes: u64) {}
    /// Reports that this many more bytes of those segments were scanned. Several threads may scan one log, and call this concurrently.
    fn has_read(&self, _bytes: u64) {}
    /// Reports that one of those segments is finished, or was removed because the log was truncated in an earlier segment.
    fn segment_done(&self) {}
    /// Reports that the load has ended, successfully or not.
    fn ends(&self) {}
}
