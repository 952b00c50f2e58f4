//! The writer's steps in the refresh of a read-only log. They mirror the owner's changes in memory, and write nothing.

use std::sync::Arc;

use super::{State, WriterGuard};
use crate::format::batch::{Batch, BatchHeader};
use crate::log::dir::{Event, EventKind};
use crate::log::load::{LoadOptions, Loaded};
use crate::log::local::LogPlace;
use crate::log::report::LoadNotes;
use crate::segment::{Segment, SegmentWriter};
use crate::state::epochs::EpochCache;
use crate::types::Offset;

impl WriterGuard<'_> {
    /// Applies a batch to the producers and leader epochs. `marker` is its content if it is a transaction marker.
    pub(crate) fn replay(&mut self, header: &BatchHeader, marker: Option<&Batch<'_>>) {
        let state = &mut *self.state;
        let epochs = state.epochs.cache_mut();
        if !header.is_v2() {
            let _ = epochs.clear();
        }
        // The next load reports anything odd in the batch.
        if let Some(txn) = state
            .producers
            .apply(epochs, header, marker, &mut LoadNotes::default())
        {
            state.active.segment().note_aborted(txn);
        }
    }

    /// Indexes and publishes batches that were replayed.
    pub(crate) fn mirror_append(&mut self, headers: &[BatchHeader]) {
        self.state.active.commit(headers);
        self.publish_end(
            headers
                .last()
                .map_or(self.state.end, |last| last.last_offset.next()),
        );
    }

    /// Continues at `position` and `offset`, after corrupt bytes.
    pub(crate) fn skip_to(&mut self, position: u64, offset: Offset) {
        self.state.active.skip_to(position);
        self.publish_end(offset);
    }

    /// Continues in the segment `next`. `closed` is the previous one, reopened with its index files.
    pub(crate) fn mirror_roll(&mut self, closed: Option<Arc<Segment>>, next: SegmentWriter) {
        let end = next.segment().base_offset().max(self.state.end);
        let new: Vec<_> = closed
            .into_iter()
            .chain([Arc::clone(next.segment())])
            .collect();
        // Before the end, so that a reader of the new end finds its segment.
        self.published.replace_segments(|_| false, &new);
        self.state.active = next;
        self.publish_end(end);
    }

    /// Takes the leader epochs that the owner has stored, which include those of deleted records.
    pub(crate) fn mirror_epochs(&mut self, mut stored: EpochCache, log_start: Offset) {
        let _ = stored.truncate_from_end(self.state.end);
        // A new epoch is in the log before it is in the file.
        for known in self.epochs().entries() {
            let _ = stored.assign_recovered(known.epoch, known.start_offset);
        }
        let _ = stored.truncate_from_start(log_start);
        *self.state.epochs.cache_mut() = stored;
    }

    /// Switches to a new load of the log, which lacks the known records from `first_removed` on. `place` is its new
    /// directory if it has moved.
    pub(crate) fn reload(
        &mut self,
        loaded: Loaded,
        options: &LoadOptions,
        first_removed: Option<Offset>,
        place: Option<&LogPlace>,
    ) {
        let truncation = self.published.begin_truncation();
        if let Some(first) = first_removed {
            truncation.record(first, first);
        }
        if let Some(place) = place {
            self.local.mirror_move(place);
            self.published.move_waiters();
        }
        truncation.reload(&loaded);
        *self.state = State::new(self.local, loaded, options);
        self.publish();
        drop(truncation);
        self.published.notify();
        if let offset @ Some(_) = first_removed {
            self.local
                .emit(EventKind::Truncated, |event| Event { offset, ..event });
        }
    }
}
