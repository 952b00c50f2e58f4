//! *Notes*: what a store keeps about a group in one partition, beside its committed offset. They are records of klog's own type in
//! `__consumer_offsets`, which a broker ignores.
//!
//! A note's key is that of the commit with the type `0x6b6c`, followed by a big-endian 16-bit number. Its value is a version byte and
//! varlongs:
//!
//! | Number | Version | Fields |
//! |---|---|---|
//! | 0, the head | 1 | The next offset to read; the end of the requeued dead letters; a digest of the unfinished offsets; then, as text, the commit identity of the next offset |
//! | 1 | 1 | The active member of an ordered group: session, number and epoch |
//! | 1 | 2 | For workers, in the first partition: the next delivery's `missed`; then, for each job whose process has died once, its partition's index and its offset |
//! | 1 | 3 | Two times, then the fields of version 2. While the clock shows less than the first time, delays that began at or after it start at the second |
//! | From 2, pages | 1 | For up to 16 unfinished records: the offset minus the previous one; 16 times the attempts, plus 8 if it must run alone, plus the phase; the phase's fields |
//!
//! | Phase | Fields |
//! |---|---|
//! | 0, waiting | None |
//! | 1, delayed | The due time and the delay's length, in milliseconds. Length 0 only records when the job became due |
//! | 2, held | The holder's session, number and request. The handles of one process share the upper 32 bits of their session |
//! | 3, held with a time limit | Those of phase 2, then the limit's due time and length |
//! | 4, failed | None. In a dead-letter queue, with 0 attempts: a letter that is still dead, although a later one was retried or discarded |
//!
//! For example, 33 is a delayed job with two attempts.
//!
//! Further notes have the key type `0x6b6d`, a 32-bit number and the version byte 1:
//!
//! | Number | Fields |
//! |---|---|
//! | 65,536 plus a page's index, from 0 | For each job of that page that has an error: the offset minus the previous one, and the id of its last error. An entry for a finished job is ignored |
//! | 131,072 plus an error's id, from 1 | The text, in UTF-8 |
//! | 196,608, in the first partition | 1 if the group is paused. During a rename also 1 if its progress is copied, and then the new name as text |
//! | 196,609, in the first partition | 1 if the group has had workers, but its latest member read in order. Then the session and number of up to 64 members, which may have left |
//! | 196,610, in the first partition | As text, separated by commas: up to 16 queues to which the group's transactions have moved jobs in a full store |
//! | 196,611, in the first partition | What starts first after the group's next load: 1 for a new job or 0 for a returned one, and then the index of the log that is read first |
//!
//! A reset keeps the notes 196,608 and 196,609. The error id 65,535 has no text. An extra entry with this id marks a job that was
//! requeued before it had a dead letter, and so outlasts `max_age`.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::ops::Range;

use super::commit_identity::{CommitIdentity, LogIdentity};
use super::varint::{read_varlong, write_varlong};
use crate::types::Offset;

const VERSION: u8 = 1;
/// The version of a note with [`Extras`].
const EXTRAS_VERSION: u8 = 2;
/// [`Extras`] with a [`ProvisionalStart`].
const PROVISIONAL_VERSION: u8 = 3;

/// The number of the [`Head`]. It is valid only directly after the group's latest commit.
pub(crate) const HEAD: u32 = 0;
/// The number of the [`Active`] member of an ordered group, or of the [`Extras`] of a parallel one.
pub(crate) const ACTIVE: u32 = 1;
/// The number of the first page of [`Job`]s.
pub(crate) const FIRST_PAGE: u32 = 2;
/// The number of the note that has the [`ErrorId`]s of the first page's jobs.
pub(crate) const FIRST_ERROR_PAGE: u32 = 1 << 16;
/// This plus an [`ErrorId`] is the number of the error's text.
pub(crate) const FIRST_ERROR: u32 = 2 << 16;
/// The number of a group's [`Marks`], in its first partition. A reset keeps this note.
pub(crate) const MARKS: u32 = 3 << 16;
/// The number of a group's [`Membership`], in its first partition. A reset keeps this note too.
pub(crate) const MEMBERSHIP: u32 = MARKS + 1;
/// The number of a group's [`Moves`], in its first partition.
pub(crate) const MOVES: u32 = MARKS + 2;
/// The number of a group's [`FirstTurn`], in its first partition.
pub(crate) const FIRST_TURN: u32 = MARKS + 3;
/// The most jobs in one page.
pub(crate) const PAGE_JOBS: usize = 16;

/// The number of a note and its new value. `None` deletes it.
pub(crate) type Note = (u32, Option<Vec<u8>>);

/// Names the text of an error among a group's notes in one partition.
pub(crate) type ErrorId = NonZeroU16;
/// An id without a text. In an error page it marks a job that was requeued before it had a dead letter.
pub(crate) const REQUEUED: ErrorId = ErrorId::MAX;

/// A subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct MemberId {
    /// The random id of its store handle. The handles of one process share the upper half.
    pub(crate) session: u64,
    pub(crate) number: u32,
}

/// A process that has the store open. Unlike a pid, it means the same in every container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProcessId(u64);

/// Who consumes in a group, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Membership {
    /// Whether its latest member read in order, although it has had workers.
    pub(crate) has_left_work: bool,
    /// They may have left or died since.
    pub(crate) members: Vec<MemberId>,
}

/// The member that receives the records of an ordered group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Active {
    pub(crate) member: MemberId,
    /// Random. It changes with each activation, and so voids earlier deliveries.
    pub(crate) epoch: u64,
}

/// What a parallel group can lose without repeating or skipping a record. It is in the first partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extras {
    /// What the next delivery reports.
    pub(crate) missed: u64,
    /// The log indexes and offsets of the jobs whose process has died once.
    pub(crate) died: Vec<(usize, Offset)>,
    pub(crate) provisional: Option<ProvisionalStart>,
}

/// A second start for the delays that began at `original_ms` or later. It counts while the clock shows less than that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProvisionalStart {
    pub(crate) original_ms: i64,
    pub(crate) start_ms: i64,
}

/// What an operator has done to a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Marks {
    pub(crate) is_paused: bool,
    pub(crate) renaming: Option<Renaming>,
}

/// A change of a group's name that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Renaming {
    pub(crate) to: String,
    /// Whether the new name has all progress, so that the old one must not run.
    pub(crate) is_copied: bool,
}

/// How far a parallel group has read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    /// The records below this offset are finished, unless a page lists them.
    pub(crate) next: Offset,
    /// In a dead-letter queue, the end of the records that were put back.
    pub(crate) requeued: Offset,
    /// The sum of [`digest`] over the listed offsets. It reveals a lost page.
    pub(crate) digest: u64,
    /// Names the records below `next`.
    pub(crate) identity: Option<CommitIdentity>,
}

/// An unfinished record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Job {
    pub(crate) offset: Offset,
    pub(crate) attempts: u32,
    /// Whether its last holder died.
    pub(crate) is_suspect: bool,
    pub(crate) phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Waiting,
    Delayed(Countdown),
    /// `serial` is the member's request that received it.
    Held {
        member: MemberId,
        serial: u64,
        limit: Option<Countdown>,
    },
    /// It becomes a dead letter as soon as that can be stored.
    Failed,
    /// A dead letter before one that was retried or discarded. It is stored as a failed job without attempts.
    Letter,
}

/// A wall time, and how far ahead it was set. The length bounds the wait if the clock is set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Countdown {
    pub(crate) due_ms: i64,
    pub(crate) length_ms: i64,
}

impl MemberId {
    pub(crate) fn process(self) -> ProcessId {
        ProcessId::of_session(self.session)
    }
}

impl ProcessId {
    const MASK: u64 = u64::MAX << 32;

    pub(crate) fn of_session(session: u64) -> Self {
        Self(session & Self::MASK)
    }

    /// The id of one of its sessions. With 0 it is the lowest.
    pub(crate) fn session(self, random: u64) -> u64 {
        self.0 | random & !Self::MASK
    }
}

impl Countdown {
    pub(crate) fn start_ms(self) -> i64 {
        self.due_ms.saturating_sub(self.length_ms)
    }
}

pub(crate) fn digest(offset: Offset) -> u64 {
    let mixed = offset
        .0
        .cast_unsigned()
        .wrapping_add(1)
        .wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

fn begin(fields: &[i64]) -> Vec<u8> {
    let mut out = Vec::with_capacity(192);
    out.push(VERSION);
    put(&mut out, fields);
    out
}

#[inline]
fn put(out: &mut Vec<u8>, fields: &[i64]) {
    for field in fields {
        // Most fields of a page take one byte.
        match u8::try_from(*field) {
            Ok(small @ ..64) => out.push(small << 1),
            _ => write_varlong(out, *field),
        }
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn new(value: &'a [u8]) -> Option<Self> {
        value.strip_prefix(&[VERSION]).map(Self)
    }

    fn long(&mut self) -> Option<i64> {
        let (value, len) = read_varlong(self.0).ok()?;
        self.0.split_off(..len).map(|_| value)
    }

    fn member(&mut self) -> Option<MemberId> {
        Some(MemberId {
            session: self.long()?.cast_unsigned(),
            number: self.long()?.try_into().ok()?,
        })
    }

    fn countdown(&mut self) -> Option<Countdown> {
        Some(Countdown {
            due_ms: self.long()?,
            length_ms: self.long()?,
        })
    }
}

impl Active {
    pub(crate) fn write(self) -> Vec<u8> {
        begin(&[
            self.member.session.cast_signed(),
            self.member.number.into(),
            self.epoch.cast_signed(),
        ])
    }

    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = Reader::new(value)?;
        Some(Self {
            member: fields.member()?,
            epoch: fields.long()?.cast_unsigned(),
        })
        .filter(|_| fields.0.is_empty())
    }
}

impl Membership {
    /// Returns `None` if there is nothing to store.
    pub(crate) fn write(&self) -> Option<Vec<u8>> {
        let mut out = begin(&[self.has_left_work.into()]);
        for member in &self.members {
            put(
                &mut out,
                &[member.session.cast_signed(), member.number.into()],
            );
        }
        (*self != Self::default()).then_some(out)
    }

    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = Reader::new(value)?;
        let has_left_work = fields.long()? != 0;
        let mut members = Vec::new();
        while !fields.0.is_empty() {
            members.push(fields.member()?);
        }
        Some(Self {
            has_left_work,
            members,
        })
    }
}

impl Extras {
    /// Returns `None` if there is nothing to store.
    pub(crate) fn write(&self) -> Option<Vec<u8>> {
        let mut out = vec![EXTRAS_VERSION];
        if let Some(provisional) = self.provisional {
            out = vec![PROVISIONAL_VERSION];
            put(&mut out, &[provisional.original_ms, provisional.start_ms]);
        }
        put(&mut out, &[self.missed.cast_signed()]);
        for (log_index, offset) in &self.died {
            put(
                &mut out,
                &[i64::try_from(*log_index).unwrap_or(0), offset.0],
            );
        }
        (*self != Self::default()).then_some(out)
    }

    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let (version, rest) = value.split_first()?;
        let mut fields = Reader(rest);
        let provisional = match *version {
            EXTRAS_VERSION => None,
            PROVISIONAL_VERSION => Some(ProvisionalStart {
                original_ms: fields.long()?,
                start_ms: fields.long()?,
            }),
            _ => return None,
        };
        let missed = fields.long()?.try_into().ok()?;
        let mut died = Vec::new();
        while !fields.0.is_empty() {
            died.push((fields.long()?.try_into().ok()?, Offset(fields.long()?)));
        }
        Some(Self {
            missed,
            died,
            provisional,
        })
    }
}

/// What starts first after a group's next load. Each load passes these turns on, or workers that take one job and leave would
/// always get the same kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FirstTurn {
    /// Whether a new job precedes those that have returned from a delay.
    pub(crate) is_of_new: bool,
    /// The log that is read first.
    pub(crate) log_index: usize,
}

impl FirstTurn {
    /// Returns `None` if there is nothing to store.
    pub(crate) fn write(self) -> Option<Vec<u8>> {
        let fields = [self.is_of_new.into(), self.log_index.try_into().ok()?];
        (self != Self::default()).then(|| begin(&fields))
    }

    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = Reader::new(value)?;
        Some(Self {
            is_of_new: fields.long()? != 0,
            log_index: fields.long()?.try_into().ok()?,
        })
    }
}

/// The queues to which a group's transactions have moved jobs in a full store, the latest first.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    pub(crate) queues: Vec<String>,
}

impl Moves {
    /// It must fit in the headroom for commits.
    const QUEUES_MAX: usize = 16;

    /// A missing or invalid note is empty.
    pub(crate) fn read(notes: &BTreeMap<u32, Vec<u8>>) -> Self {
        let fields = notes.get(&MOVES).and_then(|value| Reader::new(value));
        let text = fields.and_then(|fields| str::from_utf8(fields.0).ok());
        let queues = text
            .unwrap_or_default()
            .split_terminator(',')
            .map(str::to_owned)
            .collect();
        Self { queues }
    }

    /// Returns whether any is new.
    pub(crate) fn add(&mut self, queues: Vec<&String>) -> bool {
        let known = self.queues.len();
        for queue in queues {
            if !self.queues.contains(queue) {
                self.queues.insert(0, queue.clone());
            }
        }
        let has_grown = self.queues.len() > known;
        self.queues.truncate(Self::QUEUES_MAX);
        has_grown
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        [&[VERSION], self.queues.join(",").as_bytes()].concat()
    }
}

impl Marks {
    /// Returns `None` if there is nothing to store.
    pub(crate) fn write(&self) -> Option<Vec<u8>> {
        let mut out = begin(&[self.is_paused.into()]);
        if let Some(renaming) = &self.renaming {
            put(&mut out, &[renaming.is_copied.into()]);
            out.extend(renaming.to.bytes());
        }
        (*self != Self::default()).then_some(out)
    }

    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = Reader::new(value)?;
        let is_paused = fields.long()? != 0;
        let renaming = match fields.0 {
            [] => None,
            _ => Some(Renaming {
                is_copied: fields.long()? != 0,
                to: str::from_utf8(fields.0).ok()?.to_owned(),
            }),
        };
        Some(Self {
            is_paused,
            renaming,
        })
    }
}

impl Head {
    /// The offset up to which the notes still describe the log, which may have lost or replaced records since.
    pub(crate) fn valid_below(&self, committed: Offset, log: &LogIdentity, end: Offset) -> Offset {
        let identity = self.identity.as_ref();
        let unchanged = identity.and_then(|then| then.valid_below(log, self.next));
        unchanged.unwrap_or(committed).min(end).max(committed)
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        let mut out = begin(&[self.next.0, self.requeued.0, self.digest.cast_signed()]);
        if let Some(identity) = &self.identity {
            // Writing to a vector cannot fail.
            let _ = std::io::Write::write_fmt(&mut out, format_args!("{identity}"));
        }
        out
    }

    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = Reader::new(value)?;
        let (next, requeued, digest) = (
            Offset(fields.long()?),
            Offset(fields.long()?),
            fields.long()?.cast_unsigned(),
        );
        let identity = match fields.0 {
            [] => None,
            text => Some(CommitIdentity::parse(str::from_utf8(text).ok()?)?),
        };
        (next.min(requeued) >= Offset::ZERO).then_some(Self {
            next,
            requeued,
            digest,
            identity,
        })
    }
}

/// Returns `None` for an empty page.
pub(crate) fn write_page(jobs: impl Iterator<Item = Job>) -> Option<Vec<u8>> {
    let (mut out, mut previous) = (begin(&[]), Offset::ZERO);
    for job in jobs {
        let (tag, countdown) = match job.phase {
            Phase::Waiting => (0, None),
            Phase::Delayed(countdown) => (1, Some(countdown)),
            Phase::Held { limit, .. } => (2 + i64::from(limit.is_some()), limit),
            Phase::Failed | Phase::Letter => (4, None),
        };
        put(
            &mut out,
            &[
                job.offset - previous,
                i64::from(job.attempts) << 4 | i64::from(job.is_suspect) << 3 | tag,
            ],
        );
        if let Phase::Held { member, serial, .. } = job.phase {
            put(
                &mut out,
                &[
                    member.session.cast_signed(),
                    member.number.into(),
                    serial.cast_signed(),
                ],
            );
        }
        if let Some(countdown) = countdown {
            put(&mut out, &[countdown.due_ms, countdown.length_ms]);
        }
        previous = job.offset;
    }
    (out.len() > 1).then_some(out)
}

pub(crate) fn parse_page(value: &[u8]) -> Option<Vec<Job>> {
    let (mut fields, mut jobs, mut offset) = (Reader::new(value)?, Vec::new(), 0_i64);
    while !fields.0.is_empty() {
        offset = offset
            .checked_add(fields.long()?)
            .filter(|offset| *offset >= 0)?;
        let bits = fields.long()?;
        let phase = match bits & 7 {
            0 => Phase::Waiting,
            1 => Phase::Delayed(fields.countdown()?),
            tag @ (2 | 3) => Phase::Held {
                member: fields.member()?,
                serial: fields.long()?.cast_unsigned(),
                limit: if tag == 3 {
                    Some(fields.countdown()?)
                } else {
                    None
                },
            },
            4 if bits >> 4 == 0 => Phase::Letter,
            4 => Phase::Failed,
            _ => return None,
        };
        jobs.push(Job {
            offset: Offset(offset),
            attempts: (bits >> 4).try_into().ok()?,
            is_suspect: bits & 8 != 0,
            phase,
        });
    }
    Some(jobs)
}

fn indexed(
    notes: &BTreeMap<u32, Vec<u8>>,
    numbers: Range<u32>,
) -> impl Iterator<Item = (usize, &[u8])> {
    let first = numbers.start;
    let found = notes.range(numbers);
    found.map(move |(number, value)| ((number - first) as usize, &value[..]))
}

/// The pages of jobs, each with its index.
pub(crate) fn pages(notes: &BTreeMap<u32, Vec<u8>>) -> impl Iterator<Item = (usize, &[u8])> {
    indexed(notes, FIRST_PAGE..FIRST_ERROR_PAGE)
}

/// The pages of errors, each with the index of its page of jobs.
pub(crate) fn error_pages(notes: &BTreeMap<u32, Vec<u8>>) -> impl Iterator<Item = (usize, &[u8])> {
    indexed(notes, FIRST_ERROR_PAGE..FIRST_ERROR)
}

/// Returns `None` for an empty page.
pub(crate) fn write_error_page(errors: impl Iterator<Item = (Offset, ErrorId)>) -> Option<Vec<u8>> {
    let mut out = begin(&[]);
    let mut previous = Offset::ZERO;
    for (offset, id) in errors {
        put(&mut out, &[offset - previous, id.get().into()]);
        previous = offset;
    }
    (out.len() > 1).then_some(out)
}

pub(crate) fn parse_error_page(value: &[u8]) -> Option<Vec<(Offset, ErrorId)>> {
    let mut fields = Reader::new(value)?;
    let mut errors = Vec::new();
    let mut offset = 0_i64;
    while !fields.0.is_empty() {
        offset = offset.checked_add(fields.long()?)?;
        let id = ErrorId::new(fields.long()?.try_into().ok()?)?;
        errors.push((Offset(offset), id));
    }
    Some(errors)
}

pub(crate) fn write_error(text: &str) -> Vec<u8> {
    [&[VERSION], text.as_bytes()].concat()
}

/// The texts of the errors. An unreadable one is empty.
pub(crate) fn read_errors(notes: &BTreeMap<u32, Vec<u8>>) -> impl Iterator<Item = (ErrorId, &str)> {
    indexed(notes, FIRST_ERROR..MARKS).filter_map(|(index, value)| {
        let id = ErrorId::new(index.try_into().ok()?)?;
        let text = Reader::new(value).and_then(|rest| str::from_utf8(rest.0).ok());
        Some((id, text.unwrap_or_default()))
    })
}

/// Passes each job to `each` with its *slot*, its place in the sequence of all pages. Returns `None` unless the notes are whole
/// and belong to the `committed` offset; the jobs are void then.
pub(crate) fn read_jobs(
    committed: Offset,
    notes: &BTreeMap<u32, Vec<u8>>,
    mut each: impl FnMut(usize, Job),
) -> Option<Head> {
    let head = Head::parse(notes.get(&HEAD)?)?;
    let mut sum = 0_u64;
    let mut first = head.next;
    for (page, value) in pages(notes) {
        let jobs = parse_page(value).filter(|jobs| jobs.len() <= PAGE_JOBS)?;
        for (slot, job) in (page * PAGE_JOBS..).zip(jobs) {
            if job.offset >= head.next {
                return None;
            }
            sum = sum.wrapping_add(digest(job.offset));
            first = first.min(job.offset);
            each(slot, job);
        }
    }
    (sum == head.digest && first == committed).then_some(head)
}

/// The first job from `start` on that lacks its dead letter, or was requeued in that state.
pub(crate) fn first_set_aside(
    committed: Offset,
    notes: &BTreeMap<u32, Vec<u8>>,
    start: Offset,
) -> Option<Offset> {
    let entries = error_pages(notes).filter_map(|(_, value)| parse_error_page(value));
    let marks = entries.flatten().filter(|(_, id)| *id == REQUEUED);
    let requeued: BTreeSet<_> = marks.map(|(offset, _)| offset).collect();
    let mut first = Offset::MAX;
    read_jobs(committed, notes, |_, job| {
        if job.offset >= start && (job.phase == Phase::Failed || requeued.contains(&job.offset)) {
            first = first.min(job.offset);
        }
    })?;
    (first < Offset::MAX).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extras_keep_their_bytes_and_are_no_active_member() {
        let extras = Extras {
            missed: 5,
            died: vec![(1, Offset(64))],
            provisional: None,
        };
        let bytes = [2, 10, 2, 0x80, 1];
        assert_eq!(extras.write().as_deref(), Some(&bytes[..]));
        assert_eq!(
            (Extras::parse(&bytes), Active::parse(&bytes)),
            (Some(extras), None)
        );
        assert_eq!(Extras::parse(&bytes[..4]), None);
    }

    #[test]
    fn a_provisional_start_and_a_membership_keep_their_bytes() {
        let extras = Extras {
            provisional: Some(ProvisionalStart {
                original_ms: 5,
                start_ms: 1,
            }),
            ..Extras::default()
        };
        assert_eq!(extras.write().unwrap(), [3, 10, 2, 0]);
        assert_eq!(Extras::parse(&[3, 10, 2, 0]), Some(extras));
        let membership = Membership {
            has_left_work: true,
            members: vec![MemberId {
                session: 4,
                number: 3,
            }],
        };
        assert_eq!(membership.write().unwrap(), [1, 2, 8, 6]);
        assert_eq!(Membership::parse(&[1, 2, 8, 6]), Some(membership));
        assert_eq!(Membership::parse(&[1, 2, 8]), None);
    }

    #[test]
    fn the_first_turn_is_read_and_written() {
        let turn = FirstTurn {
            is_of_new: true,
            log_index: 3,
        };
        assert_eq!(turn.write(), Some(vec![1, 2, 6]));
        assert_eq!(FirstTurn::parse(&[1, 2, 6]), Some(turn));
        assert_eq!(FirstTurn::parse(&[1, 2, 1]), None);
    }

    #[test]
    fn moves_keep_their_bytes() {
        let (mut moves, names) = (Moves::default(), ["a".to_owned(), "b.c".to_owned()]);
        assert!(moves.add(names.iter().collect()) && !moves.add(vec![&names[0]]));
        assert_eq!(moves.write(), b"\x01b.c,a");
        let read =
            |value: &[u8]| Moves::read(&[(196_610, value.to_vec())].into_iter().collect()).queues;
        assert_eq!(read(b"\x01b.c,a"), moves.queues);
        assert!(read(b"\x02a").is_empty() && read(b"\x01\xff").is_empty());
    }

    #[test]
    fn marks_and_letters_keep_their_bytes() {
        let marks = Marks {
            is_paused: true,
            renaming: Some(Renaming {
                to: "b".into(),
                is_copied: false,
            }),
        };
        assert_eq!(marks.write().unwrap(), b"\x01\x02\x00b");
        assert_eq!(Marks::parse(b"\x01\x02\x00b"), Some(marks));
        let phases = parse_page(&[1, 0, 8, 2, 40]).unwrap();
        let phases: Vec<_> = phases.iter().map(|job| job.phase).collect();
        assert_eq!(phases, [Phase::Letter, Phase::Failed]);
    }

    #[test]
    fn errors_keep_their_bytes() {
        let id = ErrorId::new(3).unwrap();
        let errors = vec![(Offset(64), id), (Offset(63), id)];
        let bytes = [1, 0x80, 1, 6, 1, 6];
        assert_eq!(write_error_page(errors.iter().copied()).unwrap(), bytes);
        assert_eq!(parse_error_page(&bytes), Some(errors));
        assert_eq!(parse_error_page(&bytes[..5]), None);

        assert_eq!(write_error("down"), b"\x01down");
        let notes = [(0x2_0003, write_error("down"))].into();
        assert_eq!(read_errors(&notes).collect::<Vec<_>>(), [(id, "down")]);
    }
}
