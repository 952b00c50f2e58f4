//! Lets the readers of a copy notice removed tombstones. `log/api/tombstones.rs` has the rule.
//!
//! The source's `klog.properties` says when the deleted values were gone from the source. The copy has them until its next update, so
//! it stores the time of that update instead.

use crate::format::log_properties::{self, RemovedTombstones};
use crate::types::TimestampMs;

/// Returns the source's `klog.properties` as an existing copy stores it. `held` is the copy's removal from before the update.
/// `changed_at` is the time at which the update had changed the segments, or `None` before that.
pub(super) fn properties_for_copy(
    source: &[u8],
    held: Option<RemovedTombstones>,
    changed_at: Option<TimestampMs>,
) -> Vec<u8> {
    let mut properties = log_properties::parse(source).unwrap_or_default();
    let Some(removed) = &mut properties.removed_tombstones else {
        return source.to_vec();
    };
    // If the source still has the values, the copy gets them too.
    if let Some(gone_from_source) = removed.values_gone_at {
        let same = held.filter(|held| held.time == removed.time);
        // The source's clock may be ahead.
        let changed_at = changed_at.map(|time| time.max(gone_from_source));
        removed.values_gone_at = same.and_then(|held| held.values_gone_at).or(changed_at);
    }
    log_properties::write(&properties)
}
