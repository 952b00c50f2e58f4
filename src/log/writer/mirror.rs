//! The writer's steps in the refresh of a read-only log. These steps mirror the owner's changes in memory, and write nothing.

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
    /// Applies a batch to the producers and leader epochs. `marker` is the whole batch if it is a transaction marker.
    pub(crate) fn replay(&mut self, header: &BatchHeader, marker: Option<&Batch<'_>>) {
        let state = &mut *self.state;
        let epochs = state.epochs.cache_mut();
        if !header.is_v2() {
            // As in an append, a batch in a format before v2 clears the leader epochs.
            let _ = epochs.clear();
        }
        // Warnings about an invalid batch are discarded here. They are reported when the log is next loaded.
        let notes = &mut LoadNotes::default();
        if let Some(aborted) = state.producers.apply(epochs, header, marker, notes) {
            state.active.segment().note_aborted(aborted);
        }
    }

    /// Indexes and publishes the batches that have passed through [`Self::replay`].
    pub(crate) fn mirror_append(&mut self, headers: &[BatchHeader]) {
        debug_assert!(
            self.local.is_read_only(),
            "only a read-only log mirrors appends"
        );
        self.state.active.commit(headers);
        let last = headers.last();
        self.publish_end(last.map_or(self.state.end, |last| last.last_offset.next()));
    }

    /// Skips corrupt bytes: the log continues at the file position `position`, with the offset `offset`.
    pub(crate) fn skip_to(&mut self, position: u64, offset: Offset) {
        self.state.active.skip_to(position);
        self.publish_end(offset);
    }

    /// Makes `next` the active segment. `closed`, if present, is the previous active segment, reopened with its index files.
    pub(crate) fn mirror_roll(&mut self, closed: Option<Arc<Segment>>, next: SegmentWriter) {
        let end = next.segment().base_offset().max(self.state.end);
        let new: Vec<_> = closed
            .into_iter()
            .chain([Arc::clone(next.segment())])
            .collect();
        // The segments are published before the log end, so that a reader that sees the new end also finds its segment. The closure
        // selects no segment for removal, because `closed` replaces the segment with the same base offset anyway.
        self.published.replace_segments(|_| false, &new);
        self.state.active = next;
        self.publish_end(end);
    }

    /// Adopts the leader epochs that the owner has stored. Unlike the replayed ones, they include the epochs of deleted records.
    pub(crate) fn mirror_epochs(&mut self, mut stored: EpochCache, log_start: Offset) {
        // The owner may be ahead of this process, so drop the epochs that start at or after the log end offset known here.
        let _ = stored.truncate_from_end(self.state.end);
        // Keep the replayed epochs too: the owner writes a new epoch to the log before it updates the file. `assign_recovered` adds only
        // an epoch that is newer than all in `stored`.
        for known in self.epochs().entries() {
            let _ = stored.assign_recovered(known.epoch, known.start_offset);
        }
        let _ = stored.truncate_from_start(log_start);
        *self.state.epochs.cache_mut() = stored;
    }

    /// Replaces the state of the log with `loaded`, the result of loading it again. If records that this process knew are missing from
    /// `loaded`, `first_removed` is the offset of the first one. `place` is the log's new directory if it has moved.
    pub(crate) fn reload(
        &mut self,
        loaded: Loaded,
        options: &LoadOptions,
        first_removed: Option<Offset>,
        place: Option<&LogPlace>,
    ) {
        // To readers a reload counts as a truncation, so that a read which overlaps it starts again.
        let truncation = self.published.begin_truncation();
        if let Some(first) = first_removed {
            // Cursors and waiters see this as a truncation that removes the offsets from `first` on, and ends the log at `first`.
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
        if first_removed.is_some() {
            self.local.emit(EventKind::Truncated, |event| Event {
                offset: first_removed,
                ..event
            });
        }
    }
}
