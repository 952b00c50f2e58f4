//! Lets a reader that remembers offsets, such as a table (a key-value view of a compacted log), detect every change of a log other than
//! an append.
//!
//! There are three such changes: a truncation, a rise of the log start offset, and a *rewrite*, which replaces closed segments with
//! ones that may have fewer records, as compaction does.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::Published;
use crate::segment::Segment;
use crate::types::Offset;

/// Identifies a state of the log. As long as the version is unchanged, no record has been removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// The truncation counter, which also counts moves and reloads.
    pub(crate) truncations: u64,
    /// Rises with each rewrite.
    pub(crate) rewrites: u64,
    /// The first offset that can be read.
    pub(crate) start: Offset,
}

/// Describes which records the rewrites since the log was opened may have removed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rewrites {
    /// No rewrite has removed a record at or above this offset.
    pub(crate) below: Offset,
    /// The value of [`Version::rewrites`] after the last *erasure*: a rewrite that, unlike compaction, may have removed the latest
    /// record of a key.
    pub(crate) last_erasure: u64,
}

impl Published {
    /// Returns the current version. If a truncation or a rewrite is being published, spins until that is complete.
    pub(in crate::log) fn version(&self) -> Version {
        loop {
            let truncations = self.truncations();
            let rewrites = self.rewrite_count.load(SeqCst);
            let first_base = self
                .borrow_segments()
                .first()
                .map(|first| first.base_offset());
            let start = self.start_offset().max(first_base.unwrap_or_default());
            // Each counter is odd while its change is being published.
            if self.is_unchanged_since(truncations) && rewrites.is_multiple_of(2) {
                return Version {
                    truncations,
                    rewrites,
                    start,
                };
            }
            std::thread::yield_now();
        }
    }

    /// Returns the counter to pass to [`Self::has_no_rewrite_since`].
    #[inline]
    pub(in crate::log) fn rewrite_count(&self) -> u64 {
        self.rewrite_count.load(SeqCst)
    }

    /// Whether no rewrite was being published when the counter was `count`, and none has been since.
    #[inline]
    pub(in crate::log) fn has_no_rewrite_since(&self, count: u64) -> bool {
        count.is_multiple_of(2) && self.rewrite_count() == count
    }

    pub(crate) fn rewrites(&self) -> Rewrites {
        *self.rewrites.lock()
    }

    /// As [`Self::replace_segments`], for closed segments that may lose records. Changes the [`Version`].
    pub(in crate::log) fn rewrite_segments(
        &self,
        is_old: impl Fn(&Segment) -> bool,
        new: &[Arc<Segment>],
    ) {
        let mut rewrites = self.rewrites.lock();
        let list = self.segments();
        // The segment after the last replaced one. The rewrite removes no record from its base offset on.
        let first_kept = list
            .iter()
            .rev()
            .take_while(|segment| !is_old(segment))
            .last();
        let old_end = first_kept.map_or(self.end_offset(), |kept| kept.base_offset());
        rewrites.below = rewrites.below.max(old_end);
        debug_assert!(
            self.rewrite_count.load(SeqCst).is_multiple_of(2),
            "another rewrite is still running"
        );
        self.rewrite_count.fetch_add(1, SeqCst);
        self.replace_segments(is_old, new);
        self.rewrite_count.fetch_add(1, SeqCst);
    }

    /// Records that the last rewrite may have erased keys.
    pub(crate) fn note_erasure(&self) {
        let mut rewrites = self.rewrites.lock();
        // Adding 2 changes the version, and keeps the counter even.
        rewrites.last_erasure = self.rewrite_count.fetch_add(2, SeqCst) + 2;
    }
}
