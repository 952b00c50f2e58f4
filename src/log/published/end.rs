//! The log end and its watermarks, which readers load together without a lock.
//!
//! This is a sequence lock. The version is odd while the holder of the append lock changes the values. A reader tries again if it
//! finds the version odd or changed. The stores have release ordering and the loads at least acquire ordering, so a reader that sees a
//! log end also sees the segment list and the segment sizes that were stored before it.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Release, SeqCst};
use std::sync::atomic::{AtomicI64, AtomicU64, fence};

use crate::segment::{Extent, Segment};
use crate::types::Offset;

/// Where a log ends (tests/spec/log.md 1.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The next offset to be assigned.
    pub offset: Offset,
    /// The base offset of the active segment.
    pub segment_base: Offset,
    /// The size of the complete batches in the active segment, in bytes.
    pub position: u64,
}

impl LogEnd {
    /// Returns how many bytes of `segment` are below this end.
    #[inline]
    pub(crate) fn bytes_of(self, segment: &Segment) -> u64 {
        match segment.base_offset().cmp(&self.segment_base) {
            std::cmp::Ordering::Less => segment.size_bytes(),
            std::cmp::Ordering::Equal => self.position,
            std::cmp::Ordering::Greater => 0,
        }
    }

    /// Returns the part of `segment` that is below this end, in bytes and in offsets. `next` is the segment after it.
    #[inline]
    pub(crate) fn extent_of(self, segment: &Segment, next: Option<&Arc<Segment>>) -> Extent {
        Extent {
            bytes: self.bytes_of(segment),
            limit: next.map_or(self.offset, |next| next.base_offset()),
        }
    }
}

/// The offsets that limit how far a reader may read, depending on its isolation level (tests/spec/log.md 1.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Watermarks {
    /// Records below this offset are on all replicas.
    pub high_watermark: Offset,
    /// The first offset of the oldest transaction that is still open, or whose marker is at or above the high watermark.
    pub first_unstable: Option<Offset>,
    /// The first offset of the oldest transaction that is still open, where readers with the default isolation stop. Always `None` with
    /// `klog.defaults=kafka`, because they then read up to the log end offset.
    pub first_undecided: Option<Offset>,
}

impl Watermarks {
    /// Returns the offset below which every transaction has its marker, in a log that ends at `end`.
    pub(crate) fn decided_offset(&self, end: Offset) -> Offset {
        self.first_undecided.map_or(end, |first| first.min(end))
    }

    /// Returns the last stable offset, at which read-committed readers stop (tests/spec/state.md 5.3).
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        self.first_unstable
            .map_or(self.high_watermark, |first| first.min(self.high_watermark))
    }
}

/// A [`LogEnd`] with its [`Watermarks`]. One thread publishes them, and any number of threads read them.
#[derive(Debug, Default)]
pub(super) struct PublishedEnd {
    version: AtomicU64,
    offset: AtomicI64,
    segment_base: AtomicI64,
    position: AtomicU64,
    high_watermark: AtomicI64,
    /// The first unstable offset, or -1 if there is none.
    first_unstable: AtomicI64,
    /// The first undecided offset, or -1 if there is none.
    first_undecided: AtomicI64,
}

impl PublishedEnd {
    /// Publishes a log end and its watermarks. The caller holds the append lock, so there is only one writer at a time.
    pub(super) fn publish(&self, end: LogEnd, watermarks: Watermarks) {
        let version = self.version.load(SeqCst);
        debug_assert!(
            version.is_multiple_of(2),
            "two threads are publishing a log end"
        );
        self.version.store(version + 1, Release);
        self.offset.store(end.offset.0, Release);
        self.segment_base.store(end.segment_base.0, Release);
        self.position.store(end.position, Release);
        self.high_watermark
            .store(watermarks.high_watermark.0, Release);
        self.first_unstable
            .store(watermarks.first_unstable.unwrap_or(Offset::NONE).0, Release);
        self.first_undecided.store(
            watermarks.first_undecided.unwrap_or(Offset::NONE).0,
            Release,
        );
        self.version.store(version + 2, Release);
        // The stores must be visible before the caller checks for waiting readers, or a wake-up could be lost (`waits.rs`).
        fence(SeqCst);
    }

    /// Returns the values that were published last.
    pub(super) fn load_all(&self) -> (LogEnd, Watermarks) {
        loop {
            let before = self.version.load(SeqCst);
            let end = LogEnd {
                offset: Offset(self.offset.load(SeqCst)),
                segment_base: Offset(self.segment_base.load(SeqCst)),
                position: self.position.load(SeqCst),
            };
            let first_unstable = Offset(self.first_unstable.load(SeqCst));
            let first_undecided = Offset(self.first_undecided.load(SeqCst));
            let watermarks = Watermarks {
                high_watermark: Offset(self.high_watermark.load(SeqCst)),
                first_unstable: Some(first_unstable).filter(|first| first.0 >= 0),
                first_undecided: Some(first_undecided).filter(|first| first.0 >= 0),
            };
            if before.is_multiple_of(2) && self.version.load(SeqCst) == before {
                return (end, watermarks);
            }
            std::hint::spin_loop();
        }
    }

    /// Returns only the log end offset, which needs no version check.
    pub(super) fn offset(&self) -> Offset {
        Offset(self.offset.load(SeqCst))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicBool;

    #[test]
    fn readers_never_see_a_mix_of_two_published_log_ends() {
        // Every field is a different function of `n`, so a mix of two publications fails the comparison.
        let end = |n: i64| LogEnd {
            offset: Offset(n),
            segment_base: Offset(3 * n),
            position: 7 * n.unsigned_abs(),
        };
        let marks = |n: i64| Watermarks {
            high_watermark: Offset(n - 1),
            first_unstable: (n % 2 == 0).then_some(Offset(n / 2)),
            first_undecided: (n % 3 == 0).then_some(Offset(n / 3)),
        };
        let published = PublishedEnd::default();
        published.publish(end(0), marks(0));
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    let mut last = 0;
                    while !done.load(SeqCst) {
                        let (seen, watermarks) = published.load_all();
                        assert_eq!(seen, end(seen.offset.0));
                        assert_eq!(watermarks, marks(seen.offset.0));
                        assert!(seen.offset.0 >= last);
                        last = seen.offset.0;
                    }
                });
            }
            for n in 0..200_000 {
                published.publish(end(n), marks(n));
            }
            done.store(true, SeqCst);
        });
    }
}
