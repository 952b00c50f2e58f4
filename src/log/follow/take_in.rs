//! Taking in what the owner of a log appended: batch after batch, each checked as recovery checks it. A batch that is not
//! whole yet is not there yet.

use std::sync::Arc;

use super::{View, overlay};
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES};
use crate::format::names::SegmentFileKind;
use crate::log::load::segment_options;
use crate::log::{LoadNotes, Log, SegmentList, Writer};
use crate::segment::{
    BatchReader, BatchScan, Consumer, Scanned, Segment, Step, path_of, proven_end,
};
use crate::types::Offset;

/// How many batches are taken in at a time: others wait for the append lock meanwhile.
const BATCHES_MAX: usize = 512;

/// How far taking in has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// At the end of what there is.
    AtEnd,
    /// At the end of what was known of; since the owner rolled there may be more.
    Rolled,
    /// What lies behind the end is nothing that can follow it.
    Odd,
}

/// How a segment goes on behind what is known of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behind {
    /// Not at all.
    Nothing,
    /// With bytes that are no batch, or not yet.
    Unfinished,
    /// With offsets that are too far from its base.
    Overflow,
}

/// A batch, and its bytes if producers learn from them.
struct Found {
    scanned: Scanned,
    control: Option<Vec<u8>>,
}

impl Log {
    /// Takes in what the active segment has behind the known end, then the segments above it that
    /// the listing has.
    pub(super) fn take_in(&self, view: &mut View) -> Result<Progress> {
        let mut has_rolled = false;
        loop {
            let active = Arc::clone(self.lock_writer().active.segment());
            let behind = self.take_in_segment(&active, view)?;
            if let Some(follower) = self
                .follower
                .as_ref()
                .filter(|_| behind != Behind::Unfinished)
            {
                *follower.blocked.lock() = None;
            }
            if behind == Behind::Overflow {
                return Ok(Progress::Odd);
            }
            match view.listing.base_above(active.base_offset()) {
                Some(_) if behind == Behind::Unfinished => break,
                Some(base)
                    if base > self.end_offset() && self.may_lack_tail(active.base_offset())? =>
                {
                    break;
                }
                Some(base) if base >= self.end_offset() => {
                    self.go_on_in(base)?;
                    view.last = None;
                    has_rolled = true;
                }
                Some(base) => {
                    // What a roll left that failed: a load drops it.
                    let path = path_of(&self.dir(), base, SegmentFileKind::Log);
                    return Ok(if self.fs.stat(&path)?.len == 0 {
                        Progress::AtEnd
                    } else {
                        Progress::Odd
                    });
                }
                None => break,
            }
        }
        Ok(if has_rolled {
            Progress::Rolled
        } else {
            Progress::AtEnd
        })
    }

    fn take_in_segment(&self, segment: &Arc<Segment>, view: &mut View) -> Result<Behind> {
        let position = segment.size_bytes();
        let len = segment.file().take_in_growth()?;
        if len <= position {
            return Ok(Behind::Nothing);
        }
        let base = segment.base_offset();
        let next_base = view.listing.base_above(base);
        let written = next_base.unwrap_or(view.stored.recovery_point);
        let expected = self.end_offset();
        // A preallocated file is not searched to its end at every refresh.
        if !view.is_new && written <= expected && is_unwritten(segment, position)? {
            return Ok(Behind::Unfinished);
        }
        let scan = BatchScan::new(Arc::clone(segment.file()), position..len);
        let room = expected..next_base.unwrap_or(Offset::MAX);
        // On the real files: loading has rebuilt the indexes in its overlay.
        let end = if written > expected {
            proven_end(&*self.fs, &self.dir(), &(base..room.end), written)?
        } else {
            Offset::NONE
        };
        let mut reader = BatchReader::new(scan, room, Consumer::Recovery).with_recovery_point(end);
        let mut found = Vec::new();
        loop {
            let step = reader.step()?;
            let fits = matches!(&step, Step::Batch(batch) if batch.header.last_offset.relative_to(base).is_some());
            if let Some(Found { scanned, .. }) =
                found.last().filter(|_| !fits || found.len() == BATCHES_MAX)
            {
                view.last = Some(*scanned);
                self.let_count(&found)?;
                found.clear();
            }
            match step {
                Step::Batch(scanned) if fits => {
                    let control = reader
                        .marker_of(&scanned)?
                        .map(|marker| marker.bytes().to_vec());
                    found.push(Found { scanned, control });
                }
                Step::Batch(_) => return Ok(Behind::Overflow),
                Step::Corrupt(lost) => {
                    let is_unsynced =
                        lost.is_tail && next_base.is_some() && self.may_lack_tail(base)?;
                    let written = if is_unsynced {
                        view.stored.recovery_point
                    } else {
                        written
                    };
                    if !self.pass_corruption(segment, *lost, written)? {
                        return Ok(Behind::Unfinished);
                    }
                }
                Step::End => return Ok(Behind::Nothing),
            }
        }
    }

    /// Lets batches count that lie behind the end: for producers, epochs, indexes, and then for readers.
    fn let_count(&self, found: &[Found]) -> Result<()> {
        // What recovery would find odd in them it finds at the next load.
        let mut notes = LoadNotes::default();
        let mut writer = self.lock_writer();
        for Found { scanned, control } in found {
            let control = control.as_deref().map(Batch::new).transpose()?;
            writer.replay(&scanned.header, control.as_ref(), &mut notes);
        }
        if let Some(follower) = &self.follower {
            *follower.blocked.lock() = None;
        }
        let headers: Vec<BatchHeader> = found.iter().map(|found| found.scanned.header).collect();
        writer.active.commit(&headers);
        if let Some(last) = headers.last() {
            writer.end = last.last_offset.next();
        }
        writer.follow_end();
        self.publish(&writer);
        Ok(())
    }

    /// Goes on in the segment that the owner rolled to. The one before is closed: its indexes are in files by now.
    fn go_on_in(&self, base: Offset) -> Result<()> {
        let options = segment_options(&self.config());
        let now = self.clock.now();
        let next = Segment::follow(&overlay(&self.fs), &self.dir(), base, options, now)?;
        let before = Arc::clone(self.lock_writer().active.segment());
        let closed = self
            .open_closed(before.base_offset())
            .unwrap_or_default()
            .filter(|closed| closed.size_bytes() == before.size_bytes());
        let mut writer = self.lock_writer();
        let list = self.segments();
        let segments = list
            .iter()
            .cloned()
            .chain(closed)
            .chain([Arc::clone(next.segment())]);
        // Before the end: a reader that sees the new one finds its segment.
        self.segments.store(Arc::new(SegmentList::new(segments)));
        writer.active = next;
        writer.end = base.max(writer.end);
        writer.follow_end();
        self.publish(&writer);
        Ok(())
    }
}

impl Writer {
    /// Replays a batch that the owner appended.
    pub(super) fn replay(
        &mut self,
        header: &BatchHeader,
        marker: Option<&Batch<'_>>,
        notes: &mut LoadNotes,
    ) {
        let epochs = self.epochs.cache_mut();
        if !header.is_v2() {
            let _ = epochs.clear();
        }
        if let Some(txn) = self.producers.apply(epochs, header, marker, notes) {
            self.active.segment().note_aborted(txn);
        }
    }
}

/// Returns whether there are only zeros where the next header would be.
fn is_unwritten(segment: &Segment, position: u64) -> Result<bool> {
    let mut head = [0; HEADER_BYTES];
    segment.file().read_at(&mut head, position)?;
    Ok(head == [0; HEADER_BYTES])
}

/// The header of the batch that lies where one is known.
pub(super) fn header_at(segment: &Segment, known: &Scanned) -> Result<Option<BatchHeader>> {
    let mut head = [0; HEADER_BYTES];
    let size = HEADER_BYTES.min(known.header.size_bytes as usize);
    let head = head.get_mut(..size).unwrap_or_default();
    let read = segment.file().read_at(head, known.position)?;
    Ok(head.get(..read).and_then(BatchHeader::parse))
}
