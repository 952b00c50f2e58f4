//! Keeps the future log of a move equal to a log that is appended to, truncated and deleted from.
//!
//! The future log catches up in a bounded number of rounds while the log is in use, and once more when it is frozen.
//! A move therefore ends however fast the log changes.
//!
//! A round ends at the log end offset that it started with, or at a truncation. Limits for new appends, such as `segment.bytes`,
//! reject no stored batch.
//!
//! After a truncation the two logs are compared, and the future log is truncated at the first difference.

use std::sync::Arc;

use super::Lifecycle;
use crate::error::Result;
use crate::log::{CopyStep, Frozen, Log};
use crate::manager::dirs::Limit;
use crate::types::Offset;

/// The most rounds in which the future log catches up before appends have to wait for it.
const ROUNDS_MAX: usize = 16;

/// A log and the future log that is catching up with it.
pub(super) struct Move<'m> {
    pub(super) log: &'m Arc<Log>,
    pub(super) future: &'m Arc<Log>,
    buffer: Vec<u8>,
    /// The log's truncation count when the two were last found to agree.
    truncations_seen: Option<u64>,
    /// Whether a failed swap could not remove its move intent, the note on disk that tells startup which copy is the log. A later swap
    /// would not remove that note.
    pub(super) has_left_intent: bool,
}

/// The outcome of one step of catching up.
enum Step {
    /// Batches were copied, or the logs were found to agree.
    Advanced,
    CaughtUp,
    /// The future log must be truncated before it can continue.
    Truncate(Truncation),
}

#[derive(Clone, Copy)]
enum Truncation {
    To(Offset),
    /// Remove all records. The log continues at `first`, with the log start offset `start`.
    Fully {
        first: Offset,
        start: Offset,
    },
}

impl<'m> Move<'m> {
    pub(super) fn new(log: &'m Arc<Log>, future: &'m Arc<Log>) -> Self {
        Self {
            log,
            future,
            buffer: Vec::new(),
            truncations_seen: None,
            has_left_intent: false,
        }
    }

    /// Whether the log has not been truncated since the two were compared.
    fn is_compared(&self) -> bool {
        self.truncations_seen == Some(self.log.truncation_count())
    }

    /// Compares the logs if necessary, or else copies the next batches.
    fn step(&mut self) -> Result<Step> {
        if !self.is_compared() {
            let truncations = self.log.truncation_count();
            let truncation = self.compare()?;
            self.truncations_seen = Some(truncations);
            return Ok(truncation.map_or(Step::Advanced, Step::Truncate));
        }
        Ok(match self.future.copy_from(self.log, &mut self.buffer)? {
            CopyStep::Appended(_) => Step::Advanced,
            CopyStep::CaughtUp => Step::CaughtUp,
            CopyStep::BeginAt { first, start } => {
                Step::Truncate(Truncation::Fully { first, start })
            }
        })
    }

    /// Returns the truncation that removes from the future log all records that the log does not have. `None` if none is needed.
    fn compare(&self) -> Result<Option<Truncation>> {
        let difference = self.future.first_difference(self.log)?;
        let start = self.log.start_offset();
        let shares_none = difference.unwrap_or(self.future.end_offset()) <= start;
        if shares_none && self.future.size_bytes() > 0 {
            // The logs have no readable record in common, so empty the future log. Its records below the log start offset cannot be
            // compared, and may leave a transaction open.
            let first = start;
            return Ok(Some(Truncation::Fully { first, start }));
        }
        Ok(difference.map(Truncation::To))
    }
}

impl Lifecycle {
    /// Copies and syncs as much as possible while the log is in use. `proceed` is called between steps, and its error interrupts the move.
    pub(super) fn catch_up(
        &self,
        moving: &mut Move<'_>,
        proceed: &mut dyn FnMut() -> Result<()>,
    ) -> Result<()> {
        for _ in 0..ROUNDS_MAX {
            let was_idle = self.copy_round(moving, proceed)?;
            moving.future.flush()?;
            proceed()?;
            if was_idle && moving.is_compared() {
                break;
            }
        }
        Ok(())
    }

    /// Copies up to the present log end offset, or until the log is truncated. Returns whether there was nothing to do.
    fn copy_round(
        &self,
        moving: &mut Move<'_>,
        proceed: &mut dyn FnMut() -> Result<()>,
    ) -> Result<bool> {
        let (log, future) = (moving.log, moving.future);
        let (end, truncations) = (log.end_offset(), log.truncation_count());
        let mut is_first = true;
        loop {
            proceed()?;
            self.context.check_open()?;
            log.check_open()?;
            let start = log.start_offset();
            match moving.step() {
                Ok(Step::CaughtUp) => return Ok(is_first),
                Ok(Step::Advanced) => {}
                Ok(Step::Truncate(truncation)) => {
                    let _no_swap = self.registry.block_swaps();
                    self.truncate_future(moving, truncation)?;
                }
                // The records were removed during the step. An error with another cause recurs when the log is frozen.
                Err(_) if (log.start_offset(), log.truncation_count()) != (start, truncations) => {
                    return Ok(false);
                }
                Err(e) => return Err(e),
            }
            if future.end_offset().max(log.start_offset()) >= end
                || log.truncation_count() != truncations
            {
                return Ok(false);
            }
            is_first = false;
        }
    }

    /// Makes the future log equal to the frozen log. The caller holds the swap lock.
    pub(super) fn catch_up_with_frozen(&self, moving: &mut Move<'_>, _: &Frozen<'_>) -> Result<()> {
        loop {
            match moving.step()? {
                Step::Advanced => {}
                // If the log ends with an empty segment after an offset gap, the copy needs that segment too, to have the same end.
                Step::CaughtUp => return moving.future.copy_last_gap(moving.log),
                Step::Truncate(truncation) => self.truncate_future(moving, truncation)?,
            }
        }
    }

    /// Lowers the checkpoints of a future log, and truncates it. The caller holds the swap lock, shared or exclusive.
    fn truncate_future(&self, moving: &mut Move<'_>, truncation: Truncation) -> Result<()> {
        let future = moving.future;
        // Treat the logs as not compared until the truncation has succeeded. If it lacks space, the move continues, and must find the
        // differing records again.
        let compared = moving.truncations_seen.take();
        self.context.check_open()?;
        future.check_open()?;
        let dir = self.dirs.of_registered(future)?;
        dir.health().check()?;
        let (Truncation::To(end) | Truncation::Fully { first: end, .. }) = truncation;
        let truncate = || match truncation {
            Truncation::To(end) => future.truncate_to(end).map(drop),
            Truncation::Fully { first, start } => future.truncate_fully(first, Some(start)),
        };
        self.dirs
            .checkpoint_and_change(dir, future, Limit::RestartAt(end), truncate)?;
        moving.truncations_seen = compared;
        Ok(())
    }
}
