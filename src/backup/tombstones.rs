//! Lets the readers of a copy notice removed tombstones. `log/api/tombstones.rs` has the rule.
//!
//! The source's `klog.properties` says when the deleted values were gone from the source. The copy has them until its next update, so
//! it stores the time of that update instead.

use crate::format::log_properties::{self, RemovedTombstones};
use crate::io::{Clock, SystemClock};

/// Returns the source's `klog.properties` as an existing copy stores it. `applied` is the latest removal whose tombstones and values are
/// known to be gone from the copy.
pub(super) fn properties_for_copy(source: &[u8], applied: Option<RemovedTombstones>) -> Vec<u8> {
    let mut properties = log_properties::parse(source).unwrap_or_default();
    let Some(removed) = &mut properties.removed_tombstones else {
        return source.to_vec();
    };
    removed.values_gone_at = match applied {
        Some(applied) if applied.time == removed.time => applied.values_gone_at,
        _ => SystemClock.now(),
    };
    log_properties::write(&properties)
}
