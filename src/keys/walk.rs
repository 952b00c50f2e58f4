//! Reads the latest entry of each key in one partition. It skips the known [gaps](super::gaps), and finds new ones.

use super::gaps::{GAP_ENTRIES_MIN, Gaps};
use super::merge::{Head, Merged};
use super::range::{after_stem, set_after_stem};
use super::{Direction, Outcome};
use crate::format::key_index::{Gap, Locator, offset_of, stem_of};
use crate::types::Offset;

/// The latest entry of a key, and the tag of its source.
pub(super) struct Latest<T> {
    pub(super) offset: Offset,
    pub(super) locator: Locator,
    pub(super) tag: T,
}

impl<T: Copy> Latest<T> {
    fn of(head: &Head<'_, T>) -> Self {
        Self {
            offset: offset_of(&head.sort_key),
            locator: head.locator,
            tag: head.tag,
        }
    }
}

/// A range in which a walk has found only deleted keys.
pub(super) struct Stretch {
    pub(super) gap: Gap,
    /// The entries that the walk has read outside the known gaps, and the number of those gaps.
    entries_read: u64,
    gaps_skipped: u64,
}

impl Stretch {
    /// Whether one gap for all of it would make the next walk cheaper.
    pub(super) fn saves_reads(&self) -> bool {
        self.entries_read >= GAP_ENTRIES_MIN || self.gaps_skipped > 1
    }
}

pub(super) struct Walk<'a, T> {
    entries: Merged<'a, T>,
    gaps: &'a Gaps,
    /// Entries below this offset count as deleted.
    start: Offset,
    /// It does not pass this cut, because a source may lack the later entries.
    end: Option<&'a [u8]>,
    /// That of the key that it has returned last.
    pub(super) stem: Vec<u8>,
    /// The stretch that ends at the present position.
    open: Option<Stretch>,
    ended: Vec<Stretch>,
}

impl<'a, T: Copy> Walk<'a, T> {
    pub(super) fn new(
        entries: Merged<'a, T>,
        gaps: &'a Gaps,
        start: Offset,
        end: Option<&'a [u8]>,
    ) -> Self {
        Self {
            entries,
            gaps,
            start,
            end,
            stem: Vec::new(),
            open: None,
            ended: Vec::new(),
        }
    }

    /// Moves to the next key outside the gaps. Its latest entry may be a tombstone.
    pub(super) fn next(&mut self) -> Outcome<Option<Latest<T>>> {
        let direction = self.entries.direction;
        while let Some(head) = self.entries.peek() {
            if self
                .end
                .is_some_and(|end| !direction.is_before(&head.sort_key, end))
            {
                break;
            }
            self.stem.clear();
            self.stem.extend_from_slice(stem_of(&head.sort_key));
            if let Some(gap) = self.gaps.holding(&self.stem) {
                let passed = self.entries.skip_to(direction.after_gap(gap))?;
                let stretch = self.lengthen(passed.unwrap_or(gap.entries));
                match direction {
                    Direction::Forward => stretch.gap.below.clone_from(&gap.below),
                    Direction::Reverse => stretch.gap.from.clone_from(&gap.from),
                }
                stretch.gaps_skipped += 1;
                continue;
            }
            let mut latest = Latest::of(head);
            let entries = self.pass_key(&mut latest)?;
            let is_retained = latest.offset >= self.start;
            if is_retained && !latest.locator.is_tombstone {
                self.end_stretch();
            } else {
                self.lengthen(entries).entries_read += entries;
            }
            if is_retained {
                return Ok(Some(latest));
            }
        }
        Ok(None)
    }

    /// Moves past the entries of the present key, and counts them. A reverse walk reaches the `latest` one last.
    fn pass_key(&mut self, latest: &mut Latest<T>) -> Outcome<u64> {
        let mut count = 0;
        while let Some(head) = self.entries.peek()
            && stem_of(&head.sort_key) == self.stem
        {
            if self.entries.direction == Direction::Reverse {
                *latest = Latest::of(head);
            }
            self.entries.advance()?;
            count += 1;
        }
        Ok(count)
    }

    /// Adds the present key, which is deleted, to the open stretch.
    fn lengthen(&mut self, entries: u64) -> &mut Stretch {
        let stretch = self.open.get_or_insert_with(|| Stretch {
            gap: Gap {
                from: self.stem.clone(),
                below: after_stem(&self.stem),
                entries: 0,
            },
            entries_read: 0,
            gaps_skipped: 0,
        });
        match self.entries.direction {
            Direction::Forward => set_after_stem(&mut stretch.gap.below, &self.stem),
            Direction::Reverse => stretch.gap.from.clone_from(&self.stem),
        }
        stretch.gap.entries = stretch.gap.entries.saturating_add(entries);
        stretch
    }

    fn end_stretch(&mut self) {
        let stretch = self.open.take();
        self.ended
            .extend(stretch.filter(|one| one.gap.entries >= GAP_ENTRIES_MIN));
    }

    /// Continues a forward walk at the key with this `stem`, unless it has passed that. Returns whether it does.
    pub(super) fn skip_to(&mut self, stem: &[u8]) -> Outcome<bool> {
        if *stem <= *self.stem {
            return Ok(false);
        }
        self.end_stretch();
        self.entries.skip_to(stem)?;
        Ok(true)
    }

    /// The stretches that are large enough for a gap, in order.
    pub(super) fn finish(mut self) -> Vec<Stretch> {
        self.end_stretch();
        self.ended
    }
}
