//! Lets a reader that keeps offsets, such as a table, detect every change of a log other than an append.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::Published;
use crate::segment::Segment;
use crate::types::Offset;

/// While this is unchanged, a log keeps all its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// The truncation counter, which also counts moves and reloads.
    pub(crate) truncations: u64,
    /// Rises whenever segments are replaced by ones with fewer records.
    pub(crate) rewrites: u64,
    /// The first offset that can be read.
    pub(crate) start: Offset,
}

/// What the rewrites since the log was opened may have removed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rewrites {
    /// No record from this offset on.
    pub(crate) below: Offset,
    /// The [`Version::rewrites`] after the last one that may have removed the latest record of a key, and not only compacted.
    pub(crate) last_erasure: u64,
}

impl Published {
    /// Waits for a running truncation or rewrite to be published.
    pub(in crate::log) fn version(&self) -> Version {
        loop {
            let (truncations, rewrites) = (self.truncations(), self.rewrite_count.load(SeqCst));
            let first_base = self
                .borrow_segments()
                .first()
                .map(|first| first.base_offset());
            let start = self.start_offset().max(first_base.unwrap_or_default());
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

    pub(crate) fn rewrites(&self) -> Rewrites {
        *self.rewrites.lock()
    }

    /// As [`Self::replace_segments`], for closed segments that may lose records.
    pub(in crate::log) fn rewrite_segments(
        &self,
        is_old: impl Fn(&Segment) -> bool,
        new: &[Arc<Segment>],
    ) {
        let mut rewrites = self.rewrites.lock();
        let list = self.segments();
        let first_kept = list
            .iter()
            .rev()
            .take_while(|segment| !is_old(segment))
            .last();
        rewrites.below = rewrites
            .below
            .max(first_kept.map_or(self.end_offset(), |kept| kept.base_offset()));
        self.rewrite_count.fetch_add(1, SeqCst);
        self.replace_segments(is_old, new);
        self.rewrite_count.fetch_add(1, SeqCst);
    }

    /// Records that the last rewrite may have erased keys.
    pub(crate) fn note_erasure(&self) {
        let mut rewrites = self.rewrites.lock();
        rewrites.last_erasure = self.rewrite_count.fetch_add(2, SeqCst) + 2;
    }
}
