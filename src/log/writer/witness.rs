//! Lets the caller of a write learn its offsets before any record is stored.

use std::ops::Range;

use crate::error::Result;
use crate::types::Offset;

/// The last check of a write. Both methods run under the append locks of all its logs.
pub(crate) trait Witness: std::fmt::Debug + Send + Sync {
    /// Receives the offsets of each batch. The last writer in each log's history is the one that appends them. An error ends the
    /// write, and nothing is stored.
    fn announce(&self, batches: &[Range<Offset>]) -> Result<()>;

    /// The announced write has failed, and the same writer will give its offsets to other records.
    fn retract(&self);
}
