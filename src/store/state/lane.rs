//! The unfinished records of a parallel group in one log, and the notes that store them.
//!
//! Each record takes the lowest free slot, and a page holds consecutive slots. A change thus rewrites one small page, and the number
//! of notes stays bounded however many records pass.

use std::collections::{BTreeMap, BTreeSet};

use crate::format::commit_identity::{CommitIdentity, LogIdentity};
use crate::format::group_notes::{self as notes, FIRST_PAGE, HEAD, Head, Job, Note};
use crate::types::Offset;

pub(in crate::store) const PAGE_JOBS: usize = 16;

#[derive(Debug)]
pub(in crate::store) struct Lane {
    next: Offset,
    requeued: Offset,
    digest: u64,
    slots: Vec<Option<Job>>,
    by_offset: BTreeMap<Offset, usize>,
    free: BTreeSet<usize>,
    changed_pages: Vec<usize>,
    is_head_changed: bool,
}

impl Lane {
    /// A lane in which nothing from the `committed` offset on is finished. Its first change deletes the `stored` pages.
    pub(in crate::store) fn new(committed: Offset, stored: &BTreeMap<u16, Vec<u8>>) -> Self {
        Self {
            next: committed,
            requeued: Offset::ZERO,
            digest: 0,
            slots: Vec::new(),
            by_offset: BTreeMap::new(),
            free: BTreeSet::new(),
            changed_pages: stored
                .range(FIRST_PAGE..)
                .map(|(number, _)| usize::from(number - FIRST_PAGE))
                .collect(),
            is_head_changed: stored.contains_key(&HEAD),
        }
    }

    /// Reads a lane, and forgets the records that its log has lost or replaced. Returns `None` unless the notes are whole.
    pub(in crate::store) fn load(
        committed: Offset,
        stored: &BTreeMap<u16, Vec<u8>>,
        log: &LogIdentity,
        end: Offset,
    ) -> Option<Self> {
        let head = Head::parse(stored.get(&HEAD)?)?;
        let mut lane = Self {
            next: head.next,
            ..Self::new(committed, &BTreeMap::new())
        };
        for (number, value) in stored.range(FIRST_PAGE..) {
            lane.slots
                .resize(usize::from(number - FIRST_PAGE) * PAGE_JOBS, None);
            for job in notes::parse_page(value).filter(|jobs| jobs.len() <= PAGE_JOBS)? {
                if job.offset >= head.next
                    || lane
                        .by_offset
                        .insert(job.offset, lane.slots.len())
                        .is_some()
                {
                    return None;
                }
                lane.digest = lane.digest.wrapping_add(notes::digest(job.offset));
                lane.slots.push(Some(job));
            }
        }
        if lane.digest != head.digest || lane.first_unfinished() != committed {
            return None;
        }
        lane.free = (0..lane.slots.len())
            .filter(|slot| lane.slots[*slot].is_none())
            .collect();
        let valid = head
            .identity
            .and_then(|then| then.valid_below(log, head.next))
            .unwrap_or(committed)
            .min(end)
            .max(committed);
        while let Some((&offset, _)) = lane.by_offset.range(valid..).next() {
            lane.remove(offset);
        }
        (lane.next, lane.requeued) = (valid, head.requeued.min(end));
        lane.is_head_changed |= (lane.next, lane.requeued) != (head.next, head.requeued);
        Some(lane)
    }

    /// The offset from which no record was read.
    pub(in crate::store) fn next(&self) -> Offset {
        self.next
    }

    pub(in crate::store) fn requeued(&self) -> Offset {
        self.requeued.max(self.next)
    }

    pub(in crate::store) fn first_unfinished(&self) -> Offset {
        self.by_offset.keys().next().copied().unwrap_or(self.next)
    }

    pub(in crate::store) fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.by_offset
            .values()
            .filter_map(|slot| self.slots[*slot].as_ref())
    }

    pub(super) fn get(&self, offset: Offset) -> Option<Job> {
        self.slots[*self.by_offset.get(&offset)?]
    }

    pub(super) fn advance(&mut self, next: Offset, requeued: Offset) {
        self.is_head_changed |= next > self.next || requeued > self.requeued;
        (self.next, self.requeued) = (next.max(self.next), requeued.max(self.requeued));
    }

    /// Adds or replaces a job.
    pub(super) fn put(&mut self, job: Job) {
        let slot = *self.by_offset.entry(job.offset).or_insert_with(|| {
            self.digest = self.digest.wrapping_add(notes::digest(job.offset));
            self.free.pop_first().unwrap_or_else(|| {
                self.slots.push(None);
                self.slots.len() - 1
            })
        });
        self.advance(job.offset.saturating_next(), Offset::ZERO);
        self.set(slot, Some(job));
    }

    pub(super) fn remove(&mut self, offset: Offset) {
        if let Some(slot) = self.by_offset.remove(&offset) {
            self.digest = self.digest.wrapping_sub(notes::digest(offset));
            self.is_head_changed = true;
            self.free.insert(slot);
            self.set(slot, None);
        }
    }

    fn set(&mut self, slot: usize, job: Option<Job>) {
        self.slots[slot] = job;
        if let Err(at) = self.changed_pages.binary_search(&(slot / PAGE_JOBS)) {
            self.changed_pages.insert(at, slot / PAGE_JOBS);
        }
    }

    pub(in crate::store) fn is_changed(&self) -> bool {
        self.is_head_changed || !self.changed_pages.is_empty()
    }

    /// The commit and the notes that store the lane as it will be once the sorted offsets in `finishing` are removed.
    pub(in crate::store) fn changes(
        &self,
        finishing: &[Offset],
        log: &LogIdentity,
    ) -> (Option<Offset>, Vec<Note>) {
        let stays = |offset: &Offset| finishing.binary_search(offset).is_err();
        let (mut commit, mut changed) = (None, Vec::new());
        if self.is_head_changed || !finishing.is_empty() {
            commit = self
                .by_offset
                .keys()
                .copied()
                .find(stays)
                .or(Some(self.next));
            let digest = finishing.iter().fold(self.digest, |sum, offset| {
                sum.wrapping_sub(notes::digest(*offset))
            });
            let head = Head {
                next: self.next,
                requeued: self.requeued,
                digest,
                identity: Some(CommitIdentity::new(log, self.next)),
            };
            changed.push((HEAD, Some(head.write())));
        }
        let mut pages = self.changed_pages.clone();
        pages.extend(
            finishing
                .iter()
                .map(|offset| self.by_offset[offset] / PAGE_JOBS),
        );
        pages.sort_unstable();
        pages.dedup();
        for page in pages {
            let jobs = self
                .slots
                .iter()
                .skip(page * PAGE_JOBS)
                .take(PAGE_JOBS)
                .flatten();
            let number = FIRST_PAGE.saturating_add(page.try_into().unwrap_or(u16::MAX));
            changed.push((
                number,
                notes::write_page(jobs.filter(|job| stays(&job.offset))),
            ));
        }
        (commit, changed)
    }

    pub(super) fn mark_stored(&mut self) {
        self.changed_pages.clear();
        self.is_head_changed = false;
    }
}
