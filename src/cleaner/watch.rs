//! The progress of a running pass, and the means to abort it.
//!
//! Other threads use a [`Watch`] to read the progress and to request a stop. The pass uses `Reporter` to publish its progress, obey the
//! throttle and check for such a request. Implements tests/spec/cleaner.md 3.7, 3.12.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use super::pass::Surroundings;
use super::throttle::Throttle;
use crate::error::{Error, ErrorKind, Result};
use crate::io::Stopwatch;
use crate::types::{Offset, TimestampMs};

/// The phase that a pass is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The pass has not started, or has ended.
    Idle,
    /// The pass is reading the dirty part to find the latest offset of each key.
    Mapping,
    /// The pass is rewriting segments.
    Copying,
    /// The pass is replacing a group of old segments with the new ones.
    Swapping,
}

/// The progress of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The current phase.
    pub phase: Phase,
    /// The number of bytes that this phase has read.
    pub bytes_done: u64,
    /// The number of bytes that this phase has to read in total.
    pub bytes_total: u64,
    /// The first dirty offset at the start of the pass.
    pub first_dirty: Offset,
    /// The first uncleanable offset, up to which the pass intends to clean.
    pub end: Offset,
    /// The time at which the pass started.
    pub started: TimestampMs,
}

/// A cancellation check that a pass polls. It returns an error to stop the pass.
pub type CancelCheck<'a> = &'a (dyn Fn() -> Result<()> + Sync);

/// The state that a pass shares with other threads.
#[derive(Debug)]
pub struct Watch {
    is_aborted: AtomicBool,
    /// Whether the throttle was lifted; see [`Self::hurry`].
    is_hurried: AtomicBool,
    /// The discriminant of the [`Phase`]. The remaining fields are those of [`Progress`].
    phase: AtomicU8,
    bytes_done: AtomicU64,
    bytes_total: AtomicU64,
    first_dirty: AtomicI64,
    end: AtomicI64,
    started: AtomicI64,
}

impl Default for Watch {
    fn default() -> Self {
        Self {
            is_aborted: AtomicBool::new(false),
            is_hurried: AtomicBool::new(false),
            phase: AtomicU8::new(0),
            bytes_done: AtomicU64::new(0),
            bytes_total: AtomicU64::new(0),
            first_dirty: AtomicI64::new(-1),
            end: AtomicI64::new(-1),
            started: AtomicI64::new(-1),
        }
    }
}

impl Watch {
    /// Lifts the throttle for the rest of the pass, because a writer is waiting for the space that the pass will free.
    pub(crate) fn hurry(&self) {
        self.is_hurried.store(true, Ordering::SeqCst);
    }

    /// Asks the pass to stop at its next check.
    pub fn abort(&self) {
        self.is_aborted.store(true, Ordering::SeqCst);
    }

    /// Returns whether the pass was asked to stop.
    #[must_use]
    pub fn is_aborted(&self) -> bool {
        self.is_aborted.load(Ordering::SeqCst)
    }

    /// Returns the current progress. The fields are read one by one, so they may be from slightly different moments.
    #[must_use]
    pub fn progress(&self) -> Progress {
        Progress {
            phase: match self.phase.load(Ordering::SeqCst) {
                1 => Phase::Mapping,
                2 => Phase::Copying,
                3 => Phase::Swapping,
                _ => Phase::Idle,
            },
            bytes_done: self.bytes_done.load(Ordering::SeqCst),
            bytes_total: self.bytes_total.load(Ordering::SeqCst),
            first_dirty: Offset(self.first_dirty.load(Ordering::SeqCst)),
            end: Offset(self.end.load(Ordering::SeqCst)),
            started: TimestampMs(self.started.load(Ordering::SeqCst)),
        }
    }

    /// Publishes the offset range and the start time of the pass.
    pub(super) fn begin(&self, first_dirty: Offset, end: Offset, now: TimestampMs) {
        self.first_dirty.store(first_dirty.0, Ordering::SeqCst);
        self.end.store(end.0, Ordering::SeqCst);
        self.started.store(now.0, Ordering::SeqCst);
    }

    /// Enters a phase that will read `bytes_total` bytes, and resets the byte count.
    pub(super) fn enter(&self, phase: Phase, bytes_total: u64) {
        self.bytes_done.store(0, Ordering::SeqCst);
        self.bytes_total.store(bytes_total, Ordering::SeqCst);
        self.set_phase(phase);
    }

    /// Changes the phase without resetting the byte counts.
    pub(super) fn set_phase(&self, phase: Phase) {
        self.phase.store(phase as u8, Ordering::SeqCst);
    }
}

/// The object through which the pass itself uses its [`Watch`]. It publishes progress, applies the throttle and checks for cancellation.
pub(super) struct Reporter<'a> {
    pub(super) watch: &'a Watch,
    pub(super) throttle: Option<&'a Throttle>,
    pub(super) cancel: Option<CancelCheck<'a>>,
    /// The bytes that were read since the last report.
    pending_bytes: u64,
    /// Measures how long the pass has been running.
    age: Stopwatch,
    /// How long the throttle has delayed this pass.
    pub(super) waited: Duration,
}

/// A pass publishes its progress and checks for cancellation each time it has read this many bytes.
const STEP_BYTES: u64 = 256 * 1024;

impl<'a> Reporter<'a> {
    pub(super) fn new(surroundings: Surroundings<'a>) -> Self {
        Self {
            watch: surroundings.watch,
            throttle: surroundings.throttle,
            cancel: surroundings.cancel,
            pending_bytes: 0,
            age: Stopwatch::start(),
            waited: Duration::ZERO,
        }
    }

    /// Counts bytes that were read, and calls [`Self::report`] once they reach [`STEP_BYTES`].
    pub(super) fn count_read(&mut self, bytes: u64) -> Result<()> {
        debug_assert!(
            self.pending_bytes < STEP_BYTES,
            "a full step must have been reported"
        );
        self.pending_bytes += bytes;
        if self.pending_bytes < STEP_BYTES {
            return Ok(());
        }
        self.report()
    }

    /// Publishes the bytes that were counted, waits for the throttle, and fails if the pass must stop.
    pub(super) fn report(&mut self) -> Result<()> {
        let bytes = std::mem::take(&mut self.pending_bytes);
        self.watch.bytes_done.fetch_add(bytes, Ordering::SeqCst);
        self.wait_for_throttle(bytes)?;
        self.check()
    }

    /// Waits until the rate allows these bytes, or the throttle is lifted. Fails if the pass is stopped while it waits.
    pub(super) fn wait_for_throttle(&mut self, bytes: u64) -> Result<()> {
        let is_hurried = || self.watch.is_hurried.load(Ordering::SeqCst);
        if let Some(throttle) = self.throttle
            && !is_hurried()
        {
            let keeps_waiting = || self.check().map(|()| !is_hurried());
            let waited = throttle.pause(bytes, self.age.elapsed(), &keeps_waiting)?;
            self.waited += waited;
        }
        Ok(())
    }

    /// Fails if the pass was aborted or cancelled.
    pub(super) fn check(&self) -> Result<()> {
        if self.watch.is_aborted() {
            return Err(Error::new(
                ErrorKind::CleanAborted,
                "compaction was aborted by another change to the log",
            ));
        }
        self.cancel.map_or(Ok(()), |cancel| cancel())
    }
}
