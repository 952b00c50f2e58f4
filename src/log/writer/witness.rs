//! A callback that reports the offsets of a write to its caller, before any record is stored.

use std::ops::Range;

use crate::error::Result;
use crate::types::Offset;

/// Observes the offsets of a write, and can still reject it. Both methods run under the append locks of all logs of the write.
pub(crate) trait Witness: std::fmt::Debug + Send + Sync {
    /// Receives the offsets that each batch will have. An error cancels the write, and nothing is stored.
    ///
    /// At this point each log's writer history ends with the *writer* of these batches: the random id that distinguishes them from records
    /// that reuse their offsets after a crash or a truncation.
    fn announce(&self, batches: &[Range<Offset>]) -> Result<()>;

    /// Reports that the announced write has failed. The log will assign its offsets to other records, possibly under the same writer.
    fn retract(&self);
}
