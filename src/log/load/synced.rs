//! Lets a reader beside a running owner skip the synced part of the active segment, as every load does after a clean shutdown.

use super::Loader;
use crate::error::{ErrorKind, Result};
use crate::format::txn_index::AbortedTxn;
use crate::log::Custody;
use crate::log::producer_log::ProducerLog;
use crate::segment::{Prefix, Segment};
use crate::types::Offset;

/// A smaller segment is scanned whole.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// What the owner has stored about the records below `end`, where it has taken a producer snapshot.
pub(super) struct Synced {
    pub(super) end: Offset,
    pub(super) prefix: Prefix,
    pub(super) aborted: Vec<AbortedTxn>,
}

impl Loader<'_> {
    /// Returns `None` if the whole segment must be scanned. Without an owner, the load shows what recovery would leave.
    pub(super) fn synced_part(
        &self,
        segment: &Segment,
        limit: Offset,
        producers: &ProducerLog,
    ) -> Result<Option<Synced>> {
        let snapshot = producers.snapshot_until(self.options.recovery_point);
        let Some(end) = snapshot.filter(|end| *end > segment.base_offset() && *end < limit) else {
            return Ok(None);
        };
        if !matches!(self.rules.custody, Custody::ReadOnly | Custody::DryRun(_))
            || segment.size_bytes() < SEGMENT_BYTES_MIN
            || !self.fs.is_locked(&self.dir.with_file_name(".lock"))?
        {
            return Ok(None);
        }
        let synced = segment.indexed_prefix(end).and_then(|prefix| {
            let mut aborted = segment.aborted_txns()?.to_vec();
            aborted.retain(|txn| txn.last_offset < end);
            Ok(prefix.map(|prefix| Synced {
                end,
                prefix,
                aborted,
            }))
        });
        match synced {
            Err(e) if e.is_changed_meanwhile() || e.kind() == ErrorKind::CorruptIndex => Ok(None),
            synced => synced,
        }
    }
}
