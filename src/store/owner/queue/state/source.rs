//! The jobs of a group of workers in one log, its *source*, and the *notes*: small numbered values that store the jobs beside the committed
//! offset.
//!
//! A *job* is a record that the group has read and not finished. It waits, is held by a worker, is delayed until a retry, or is dead. A
//! dead job is `Failed` until it is moved to the dead-letter queue. A `Letter` is a dead record in that queue, which the group has read
//! only to reach a later one.
//!
//! Workers finish records out of order, which one offset cannot express. So the committed offset is that of the first unfinished
//! record, the *head* note says how far the group has read, and *page* notes list the unfinished records in between. For example,
//! with the offset 3, a head at 9 and pages that list 3 and 7, the records 4 to 6 and 8 are finished.
//!
//! Each job takes the lowest free *slot*, and a page holds consecutive slots. A change thus rewrites one small page, and the number
//! of notes stays bounded however many records pass.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::sync::Arc;

use super::errors::Errors;
use crate::format::commit_identity::{CommitIdentity, LogIdentity};
use crate::format::group_notes::{
    self as notes, Countdown, ErrorId, FIRST_ERROR_PAGE, FIRST_PAGE, HEAD, Head, Job, Note,
    PAGE_JOBS, Phase, REQUEUED,
};
use crate::store::owner::clock::FirstSeen;
use crate::types::Offset;

/// The index of a job in its source. It is below 2^20, because a page's note has a 16-bit number and holds 16 jobs.
pub(super) type Slot = u32;

/// A job in few bytes, as a source may have a million.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C, packed(2))]
struct Entry {
    offset: i64,
    /// The end of a delayed job's delay. For a waiting job, when its last delay ended, or 0.
    due_ms: i64,
    length: ShortLength,
    /// When this owner first saw the delay.
    seen: FirstSeen,
    attempts: u32,
    /// Why its last attempt has failed.
    error: Option<ErrorId>,
    state: State,
    /// Whether the job must run alone, because it may have killed its worker's process.
    is_suspect: bool,
}

/// The length of a delay: milliseconds, or from `SECONDS` on that many more seconds, rounded up. The highest value stands for any length.
#[derive(Clone, Copy, Debug, Default)]
struct ShortLength(u32);

impl ShortLength {
    const SECONDS: u32 = 1 << 31;

    fn new(length_ms: i64) -> Self {
        let exact = u32::try_from(length_ms)
            .ok()
            .filter(|ms| *ms < Self::SECONDS);
        let seconds = u32::try_from(length_ms.unsigned_abs().div_ceil(1000)).unwrap_or(u32::MAX);
        Self(exact.unwrap_or(seconds.saturating_add(Self::SECONDS)))
    }

    fn ms(self) -> i64 {
        match self.0 {
            u32::MAX => i64::MAX,
            long @ Self::SECONDS.. => i64::from(long - Self::SECONDS) * 1000,
            ms => ms.into(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Free,
    Waiting,
    Delayed,
    Held,
    Failed,
    Letter,
}

#[derive(Debug, Default)]
pub(crate) struct SourceState {
    next: Offset,
    requeued: Offset,
    /// A checksum of the jobs' offsets. The head stores it, and so reveals a lost page.
    digest: u64,
    /// By slot.
    entries: Vec<Entry>,
    /// The phases of the held jobs, which are too large for an entry.
    held: BTreeMap<Slot, Phase>,
    /// The slots in use, in the order of their offsets.
    order: VecDeque<Slot>,
    free: BinaryHeap<Reverse<Slot>>,
    changed_pages: BTreeSet<usize>,
    is_head_changed: bool,
    errors: Errors,
    /// Each page has a second note, its *error page*, with the ids of its jobs' last errors. These are the ones to be rewritten.
    changed_error_pages: BTreeSet<usize>,
    /// The jobs of a partition that were requeued while they were dead in place. The error pages store this.
    requeued_in_place: BTreeSet<Offset>,
}

/// What must be written to store a source.
pub(crate) struct SourceChanges {
    /// The offset to commit, if the head has changed.
    pub(crate) commit: Option<Offset>,
    pub(crate) notes: Vec<Note>,
}

pub(crate) fn is_dead(job: Job) -> bool {
    matches!(job.phase, Phase::Failed | Phase::Letter)
}

fn page_of(slot: Slot) -> usize {
    slot as usize / PAGE_JOBS
}

/// The `changed` pages and those of the `slots`, in order.
fn with_pages_of(changed: &BTreeSet<usize>, slots: impl Iterator<Item = Slot>) -> Vec<usize> {
    let mut pages: Vec<_> = changed.iter().copied().chain(slots.map(page_of)).collect();
    pages.sort_unstable();
    pages.dedup();
    pages
}

fn slots_of(page: usize) -> impl Iterator<Item = Slot> {
    (page * PAGE_JOBS..(page + 1) * PAGE_JOBS).map(slot_at)
}

fn slot_at(index: usize) -> Slot {
    index.try_into().unwrap_or(Slot::MAX)
}

impl SourceState {
    /// Creates a source in which nothing from the `committed` offset on is finished. `stored` has the notes that exist for the log, and the
    /// next write deletes the pages among them.
    pub(crate) fn new(committed: Offset, stored: &BTreeMap<u32, Vec<u8>>) -> Self {
        Self {
            next: committed,
            changed_pages: notes::pages(stored).map(|(page, _)| page).collect(),
            errors: Errors::load(stored),
            changed_error_pages: notes::error_pages(stored).map(|(page, _)| page).collect(),
            is_head_changed: stored.contains_key(&HEAD),
            ..Self::default()
        }
    }

    /// Reads a source from its `stored` notes, and forgets the records that its log has lost or replaced since. `log` has the log's ids and
    /// its history of writers, which reveal that, and `end` is the log end offset. Returns `None` if the notes are missing, incomplete or
    /// inconsistent.
    pub(crate) fn load(
        committed: Offset,
        stored: &BTreeMap<u32, Vec<u8>>,
        log: &LogIdentity,
        end: Offset,
    ) -> Option<Self> {
        let mut source = Self::default();
        let mut order = Vec::new();
        let head = notes::read_jobs(committed, stored, |index, job| {
            source
                .free
                .extend((source.entries.len()..index).map(|unused| Reverse(slot_at(unused))));
            source.entries.resize(index + 1, Entry::default());
            source.set(slot_at(index), job);
            order.push(slot_at(index));
        })?;
        order.sort_unstable_by_key(|slot| source.offset_at(*slot));
        if !order.is_sorted_by(|a, b| source.offset_at(*a) < source.offset_at(*b)) {
            return None;
        }
        source.order = order.into();
        source.load_errors(stored);
        source.digest = head.digest;
        // A truncation may have given the later offsets to other records, which the group must read anew.
        source.next = head.valid_below(committed, log, end);
        source.requeued = head.requeued.min(end);
        while let Some(last) = source.order.back().map(|slot| source.offset_at(*slot))
            && last >= source.next
        {
            source.remove(last);
        }
        source.is_head_changed |= (source.next, source.requeued) != (head.next, head.requeued);
        Some(source)
    }

    /// Gives the jobs their stored errors. An error page that names a job which no longer exists is marked to be rewritten. That happens
    /// because klog 0.4.0 finishes jobs without updating the error pages.
    fn load_errors(&mut self, stored: &BTreeMap<u32, Vec<u8>>) {
        self.errors = Errors::load(stored);
        for (page, value) in notes::error_pages(stored) {
            let listed = notes::parse_error_page(value);
            let mut is_stale = listed.is_none();
            for (offset, id) in listed.unwrap_or_default() {
                match self.slot_of(offset) {
                    Some(slot) if page_of(slot) == page && id == REQUEUED => {
                        self.requeued_in_place.insert(offset);
                    }
                    Some(slot) if page_of(slot) == page && self.errors.text(id).is_some() => {
                        self.replace_error(slot, Some(id));
                    }
                    _ => is_stale = true,
                }
            }
            if is_stale {
                self.changed_error_pages.insert(page);
            } else {
                self.changed_error_pages.remove(&page);
            }
        }
    }

    /// The next offset that the group will read.
    pub(crate) fn next(&self) -> Offset {
        self.next
    }

    /// In a dead-letter queue, the end of the records that an operator has requeued to run again. The later ones are still dead.
    pub(crate) fn requeued(&self) -> Offset {
        self.requeued.max(self.next)
    }

    pub(crate) fn first_unfinished(&self) -> Offset {
        self.offsets().next().unwrap_or(self.next)
    }

    /// Whether a job is dead, or was requeued while it was dead in place. Such a job is no part of the source's backlog.
    pub(crate) fn is_set_aside(&self, job: &Job) -> bool {
        is_dead(*job) || self.requeued_in_place.contains(&job.offset)
    }

    /// As [`Self::first_unfinished`], without the jobs that are set aside.
    pub(crate) fn backlog_start(&self) -> Offset {
        let first = self.jobs().find(|job| !self.is_set_aside(job));
        first.map_or(self.next, |job| job.offset)
    }

    pub(super) fn mark_requeued(&mut self, slot: Slot) {
        self.requeued_in_place.insert(self.offset_at(slot));
        self.changed_error_pages.insert(page_of(slot));
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// In the order of their offsets, like [`Self::offsets`] and [`Self::jobs`].
    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> {
        self.order.iter().copied()
    }

    pub(crate) fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.slots().map(|slot| self.offset_at(slot))
    }

    pub(crate) fn jobs(&self) -> impl Iterator<Item = Job> {
        self.slots().filter_map(|slot| self.at(slot))
    }

    pub(crate) fn jobs_from(&self, first: Offset) -> impl Iterator<Item = Job> {
        let skipped = self
            .order
            .partition_point(|slot| self.offset_at(*slot) < first);
        self.order
            .range(skipped..)
            .filter_map(|slot| self.at(*slot))
    }

    fn offset_at(&self, slot: Slot) -> Offset {
        Offset(self.entries[slot as usize].offset)
    }

    /// The index of an offset in `order`.
    fn find(&self, offset: Offset) -> Option<usize> {
        let found = self
            .order
            .binary_search_by_key(&offset, |slot| self.offset_at(*slot));
        found.ok()
    }

    pub(super) fn slot_of(&self, offset: Offset) -> Option<Slot> {
        self.find(offset).map(|index| self.order[index])
    }

    #[inline]
    pub(super) fn at(&self, slot: Slot) -> Option<Job> {
        let entry = *self.entries.get(slot as usize)?;
        let phase = match entry.state {
            State::Free => return None,
            State::Waiting => Phase::Waiting,
            State::Delayed => Phase::Delayed(Countdown {
                due_ms: entry.due_ms,
                length_ms: entry.length.ms(),
            }),
            State::Held => *self.held.get(&slot)?,
            State::Failed => Phase::Failed,
            State::Letter => Phase::Letter,
        };
        Some(Job {
            offset: Offset(entry.offset),
            attempts: entry.attempts,
            is_suspect: entry.is_suspect,
            phase,
        })
    }

    /// Raises [`Self::next`].
    pub(crate) fn read_up_to(&mut self, next: Offset) {
        self.is_head_changed |= next > self.next;
        self.next = next.max(self.next);
    }

    /// Sets [`Self::next`], also to a lower offset.
    pub(super) fn restart_at(&mut self, next: Offset) {
        self.is_head_changed = true;
        self.next = next;
    }

    /// Raises [`Self::requeued`].
    pub(crate) fn requeue_below(&mut self, end: Offset) {
        self.is_head_changed |= end > self.requeued;
        self.requeued = end.max(self.requeued);
    }

    /// Adds a job that has never run. Its offset must be above those of the others.
    pub(super) fn push(&mut self, offset: Offset) -> Slot {
        let slot = if let Some(Reverse(slot)) = self.free.pop() {
            slot
        } else {
            self.entries.push(Entry::default());
            slot_at(self.entries.len() - 1)
        };
        self.order.push_back(slot);
        self.digest = self.digest.wrapping_add(notes::digest(offset));
        self.read_up_to(offset.saturating_next());
        let job = Job {
            offset,
            attempts: 0,
            is_suspect: false,
            phase: Phase::Waiting,
        };
        self.set(slot, job);
        self.note_change(slot);
        slot
    }

    /// As [`Self::push`], for a job in any phase. A `Failed` job gets one attempt, because in the notes only the attempts distinguish it
    /// from a `Letter`.
    pub(crate) fn push_in(&mut self, offset: Offset, phase: Phase) {
        let slot = self.push(offset);
        let job = Job {
            offset,
            attempts: (phase == Phase::Failed).into(),
            is_suspect: false,
            phase,
        };
        self.set(slot, job);
    }

    /// Adds at `offset` the job that `original` has at `from`, with its last error. Returns false if it has none there.
    pub(crate) fn push_copy(&mut self, offset: Offset, original: &Self, from: Offset) -> bool {
        let Some(job) = original.slot_of(from).and_then(|slot| original.at(slot)) else {
            return false;
        };
        let slot = self.push(offset);
        self.set(slot, Job { offset, ..job });
        if let Some(error) = original.error_of(from) {
            self.set_error(offset, error, usize::MAX);
        }
        true
    }

    /// Replaces a job in memory. The change is stored only if the caller also calls [`Self::note_change`].
    pub(super) fn set(&mut self, slot: Slot, job: Job) {
        let mut entry = Entry {
            offset: job.offset.0,
            attempts: job.attempts,
            is_suspect: job.is_suspect,
            error: self.error_at(slot),
            seen: self.first_seen(slot),
            ..Entry::default()
        };
        self.held.remove(&slot);
        entry.state = match job.phase {
            Phase::Waiting => State::Waiting,
            Phase::Delayed(countdown) => {
                entry.due_ms = countdown.due_ms;
                entry.length = ShortLength::new(countdown.length_ms);
                State::Delayed
            }
            Phase::Held { .. } => {
                self.held.insert(slot, job.phase);
                State::Held
            }
            Phase::Failed => State::Failed,
            Phase::Letter => State::Letter,
        };
        self.entries[slot as usize] = entry;
    }

    pub(super) fn first_seen(&self, slot: Slot) -> FirstSeen {
        self.entries[slot as usize].seen
    }

    pub(super) fn set_first_seen(&mut self, slot: Slot, seen: FirstSeen) {
        self.entries[slot as usize].seen = seen;
    }

    /// Records when the delay of a job that now waits has ended.
    pub(super) fn set_due_since(&mut self, slot: Slot, due_ms: i64) {
        self.entries[slot as usize].due_ms = due_ms;
    }

    /// As [`Self::jobs`], but a job that waits after a delay has a delay without a length, which says since when it is due. The notes
    /// store this form.
    pub(crate) fn jobs_as_stored(&self) -> impl Iterator<Item = Job> {
        self.slots().filter_map(|slot| self.as_stored(slot))
    }

    fn as_stored(&self, slot: Slot) -> Option<Job> {
        let mut job = self.at(slot)?;
        let due_ms = self.entries[slot as usize].due_ms;
        if job.phase == Phase::Waiting && due_ms != 0 {
            job.phase = Phase::Delayed(Countdown {
                due_ms,
                length_ms: 0,
            });
        }
        Some(job)
    }

    pub(super) fn note_change(&mut self, slot: Slot) {
        self.changed_pages.insert(page_of(slot));
    }

    fn error_at(&self, slot: Slot) -> Option<ErrorId> {
        self.entries.get(slot as usize)?.error
    }

    /// Why the last attempt of a job has failed, if that is known.
    pub(crate) fn error_of(&self, offset: Offset) -> Option<&Arc<str>> {
        self.errors.text(self.error_at(self.slot_of(offset)?)?)
    }

    /// Sets a job's last error. The job is left without one if a new text would take the source's texts beyond `bytes_max`.
    pub(super) fn set_error(&mut self, offset: Offset, text: &Arc<str>, bytes_max: usize) {
        if let Some(slot) = self.slot_of(offset) {
            let id = self.errors.id_of(text, bytes_max);
            self.replace_error(slot, id);
        }
    }

    fn replace_error(&mut self, slot: Slot, new: Option<ErrorId>) {
        let old = self.error_at(slot);
        if old != new {
            old.inspect(|id| self.errors.remove_use(*id));
            new.inspect(|id| self.errors.add_use(*id));
            self.entries[slot as usize].error = new;
            self.changed_error_pages.insert(page_of(slot));
        }
    }

    pub(super) fn remove(&mut self, offset: Offset) {
        let Some(slot) = self.find(offset).and_then(|index| self.order.remove(index)) else {
            return;
        };
        self.digest = self.digest.wrapping_sub(notes::digest(offset));
        self.is_head_changed = true;
        self.replace_error(slot, None);
        if self.requeued_in_place.remove(&offset) {
            self.changed_error_pages.insert(page_of(slot));
        }
        self.entries[slot as usize] = Entry::default();
        self.held.remove(&slot);
        self.free.push(Reverse(slot));
        self.note_change(slot);
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.is_head_changed || !self.changed_pages.is_empty()
    }

    pub(crate) fn needs_commit(&self, finishing: &[Offset]) -> bool {
        self.is_head_changed || !finishing.is_empty()
    }

    /// Returns the commit and the notes that store the source without the jobs at the sorted offsets in `finishing`. The caller removes
    /// those jobs only after the write, so that a failed write leaves them unfinished.
    pub(crate) fn changes(&self, finishing: &[Offset], log: &LogIdentity) -> SourceChanges {
        let stays = |offset: &Offset| finishing.binary_search(offset).is_err();
        let mut commit = None;
        let mut changed = Vec::new();
        if self.needs_commit(finishing) {
            commit = self.offsets().find(stays).or(Some(self.next));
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
        let finished = finishing.iter().filter_map(|offset| self.slot_of(*offset));
        let mut finished: Vec<_> = finished.collect();
        finished.sort_unstable();
        for page in with_pages_of(&self.changed_pages, finished.iter().copied()) {
            let staying = slots_of(page).filter(|slot| finished.binary_search(slot).is_err());
            let value = notes::write_page(staying.filter_map(|slot| self.as_stored(slot)));
            changed.push((FIRST_PAGE + slot_at(page), value));
        }
        if !self.errors.is_empty()
            || !self.changed_error_pages.is_empty()
            || !self.requeued_in_place.is_empty()
        {
            self.add_error_changes(&finished, &mut changed);
        }
        SourceChanges {
            commit,
            notes: changed,
        }
    }

    fn add_error_changes(&self, finished: &[Slot], changed: &mut Vec<Note>) {
        let entries_of = |slot: Slot| {
            let offset = self.at(slot).map(|job| job.offset);
            let mark = offset.filter(|offset| self.requeued_in_place.contains(offset));
            let error = offset.zip(self.error_at(slot));
            error
                .into_iter()
                .chain(mark.map(|offset| (offset, REQUEUED)))
        };
        let ending = finished.iter().copied();
        let listed = ending
            .clone()
            .filter(|slot| entries_of(*slot).next().is_some());
        for page in with_pages_of(&self.changed_error_pages, listed) {
            let staying = slots_of(page).filter(|slot| finished.binary_search(slot).is_err());
            let errors = staying.flat_map(entries_of);
            changed.push((
                FIRST_ERROR_PAGE + slot_at(page),
                notes::write_error_page(errors),
            ));
        }
        changed.extend(
            self.errors
                .changes(ending.filter_map(|slot| self.error_at(slot))),
        );
    }

    /// Must follow the write of [`Self::changes`].
    pub(super) fn mark_stored(&mut self) {
        self.changed_pages.clear();
        self.changed_error_pages.clear();
        self.errors.mark_stored();
        self.is_head_changed = false;
    }
}
