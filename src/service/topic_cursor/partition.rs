//! One partition of a topic's cursor: where it starts and ends, what it has missed, and what it commits.

use std::ops::Range;
use std::sync::Arc;

use super::{TopicCursorOptions, TopicStart};
use crate::error::{Error, ErrorKind, Result};
use crate::format::record::Record;
use crate::log::{
    Cursor, CursorBuffers, CursorOptions, Isolation, Log, TimeTarget, WriteDurability,
};
use crate::manager::{Manager, OffsetReset};
use crate::types::{Offset, TimestampMs};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It may have more records.
    Active,
    /// It has none for now.
    Idle,
    /// It has reached the time at which the cursor ends.
    Ended,
    Deleted,
}

/// Where the first record of a time is.
#[derive(Clone, Copy)]
enum Search {
    Found(Offset),
    /// The log has none yet, and ends here.
    NotBefore(Offset),
}

/// The cursor is boxed, so that what a merge uses for each record stays in the processor's cache.
pub(super) struct Partition {
    pub(super) cursor: Box<Cursor>,
    number: i32,
    pub(super) state: State,
    /// Which of the records that `cursor` has decoded last are in no run yet.
    pub(super) unplanned: Range<usize>,
    /// In a merge, the timestamps of the decoded records.
    times: Vec<TimestampMs>,
    /// The last of the decoded records that the caller has had, if `position` is not yet after it.
    passed: Option<usize>,
    /// The size of its buffers when it was last read. It is 0 while it has none.
    pub(super) memory_bytes: usize,
    /// The time at which it starts, while the log has no such record yet.
    awaited_time: Option<TimestampMs>,
    /// The offset at which it ends.
    upto: Offset,
    /// The offset after the last record or error that the caller has had. `cursor` may be further.
    position: Offset,
    committed: Option<(Offset, WriteDurability)>,
}

impl Partition {
    pub(super) fn new(cursor: Cursor, upto: Offset) -> Self {
        Self {
            position: cursor.position(),
            number: cursor.log().partition().partition,
            cursor: Box::new(cursor.without_refresh()),
            times: Vec::new(),
            passed: None,
            state: State::Active,
            unplanned: 0..0,
            memory_bytes: 0,
            awaited_time: None,
            upto,
            committed: None,
        }
    }

    /// Also returns the errors that precede its first record. A log that `is_new` was created after the cursor, or its group, began.
    pub(super) fn open(
        manager: &Manager,
        log: &Arc<Log>,
        options: &TopicCursorOptions,
        is_new: bool,
    ) -> Result<(Self, Vec<Error>)> {
        let cursor_options = CursorOptions {
            isolation: options.isolation,
            ..CursorOptions::default()
        };
        let (mut errors, mut has_commit) = (Vec::new(), false);
        let mut cursor = log.cursor(log.start_offset(), cursor_options);
        if let Some(group) = &options.group {
            let resume = || manager.resume(log, group, OffsetReset::Earliest, cursor_options);
            cursor = match resume() {
                // The group has missed a tombstone, which fails one resume.
                Err(error) if error.kind() == ErrorKind::OffsetOutOfRange => {
                    errors.push(error);
                    resume()?
                }
                resumed => resumed?,
            };
            has_commit = manager.committed_offset(log, group)?.is_some();
        }
        let mut position = cursor.position();
        let awaited_time = match options.start {
            TopicStart::Time(time) if !has_commit => Some(time),
            _ => None,
        };
        match options.start {
            _ if !has_commit && is_new => {
                position = Offset::ZERO;
                cursor.seek(position);
            }
            TopicStart::Time(_) if !has_commit => {}
            TopicStart::Latest if !has_commit => {
                cursor.seek_to_latest();
                position = cursor.position();
            }
            _ if cursor.skipped() > 0 => {
                let start = position;
                position = Offset(start.0.saturating_sub_unsigned(cursor.skipped()));
                errors.push(missed(log, position..start));
            }
            _ => {}
        }
        let mut partition = Self {
            awaited_time,
            position,
            ..Self::new(cursor, Offset::MAX)
        };
        // In a new log the first read searches, because it also reports the deleted records.
        if let Some(time) = awaited_time.filter(|_| !is_new) {
            partition.start_at(partition.search(time)?);
        }
        Ok((partition, errors))
    }

    fn search(&self, time: TimestampMs) -> Result<Search> {
        let log = self.cursor.log();
        let end = log.latest_offset(self.cursor.isolation());
        let found = log.offset_for_timestamp(TimeTarget::At(time))?;
        Ok(found.map_or(Search::NotBefore(end), |found| Search::Found(found.offset)))
    }

    fn start_at(&mut self, search: Search) {
        let (Search::Found(offset) | Search::NotBefore(offset)) = search;
        if matches!(search, Search::Found(_)) {
            self.awaited_time = None;
        }
        self.position = offset;
        self.cursor.seek(offset);
    }

    /// Fails if the records at `from` are deleted, and moves the cursor to the log start offset.
    fn skip_deleted(&mut self, from: Offset) -> Result<()> {
        let start = self.cursor.log().start_offset();
        if from >= start {
            return Ok(());
        }
        self.cursor.seek(start);
        Err(missed(self.cursor.log(), from..start))
    }

    pub(super) fn number(&self) -> i32 {
        self.number
    }

    /// Decodes up to `max` records, which become the unplanned ones. If there are none, the partition is no longer active. The caller has
    /// had all earlier records.
    pub(super) fn read(&mut self, max: usize, until: Option<TimestampMs>) -> Result<()> {
        self.update_position();
        self.unplanned = 0..0;
        if let Some(time) = self.awaited_time {
            let search = self.search(time);
            // Records that were deleted before this search may have had that time.
            self.skip_deleted(self.cursor.position())?;
            match search {
                Ok(search) => self.start_at(search),
                // The read reports why the search fails, and ends a partition that was deleted.
                Err(_) => self.awaited_time = None,
            }
        }
        if self.awaited_time.is_some() {
            self.state = State::Idle;
            return Ok(());
        }
        let from = self.cursor.position();
        // A read reports a start beyond the end of the log.
        if from >= self.upto && from <= self.cursor.log().end_offset() {
            self.state = State::Ended;
            return Ok(());
        }
        self.decode(max)?;
        let records = self.cursor.given_last();
        let is_beyond = |record: Record<'_>| {
            record.offset >= self.upto || until.is_some_and(|until| record.timestamp >= until)
        };
        let mut count = records.len();
        if until.is_some() || self.cursor.position() > self.upto {
            count = records.iter().position(is_beyond).unwrap_or(count);
        }
        let has_later = count < records.len();
        // The next read starts with the first later record, and ends the partition.
        self.cursor.give_back(count);
        self.unplanned = 0..count;
        if count == 0 {
            // The cursor may have passed markers and aborted records.
            self.position = self.cursor.position();
            let has_ended = has_later || self.position >= self.upto;
            self.state = if has_ended { State::Ended } else { State::Idle };
        }
        Ok(())
    }

    /// Makes the cursor decode up to `max` records. If retention has deleted them, it moves to the log start offset.
    fn decode(&mut self, max: usize) -> Result<()> {
        let from = self.cursor.position();
        let Err(error) = self.cursor.next_readable(max) else {
            return Ok(());
        };
        match error.kind() {
            // A commit must not keep a position whose records are gone, even before the caller has had the error.
            _ if error.is_log_truncation() => {
                self.position = self.position.min(self.cursor.position());
                // The truncation may have lowered the stored offset.
                self.committed = None;
            }
            ErrorKind::UnknownTopicOrPartition => self.state = State::Deleted,
            ErrorKind::OffsetOutOfRange => self.skip_deleted(from)?,
            _ => {}
        }
        Err(error)
    }

    /// Prepares the records that were just read for a merge, and returns the timestamp of the first.
    pub(super) fn note_times(&mut self) -> Option<TimestampMs> {
        let records = self.cursor.given_last();
        self.times.clear();
        self.times
            .extend(records.iter().map(|record| record.timestamp));
        self.next_time()
    }

    /// The timestamp of the first unplanned record.
    #[inline]
    pub(super) fn next_time(&self) -> Option<TimestampMs> {
        self.times.get(self.unplanned.start).copied()
    }

    /// Whether the log has readable offsets after the decoded records.
    pub(super) fn has_more(&self) -> bool {
        self.cursor.position() < self.cursor.log().readable_end(self.cursor.isolation())
    }

    /// Records that the caller has had the decoded record at `index`, and those before it.
    #[inline]
    pub(super) fn pass(&mut self, index: usize) {
        self.passed = Some(index);
    }

    /// Must precede any use of `position`, and any change of the decoded records.
    fn update_position(&mut self) {
        if let Some(index) = self.passed.take()
            && let Some(record) = self.cursor.given_last().get(index)
        {
            self.position = record.offset.next();
        }
    }

    /// Records that the caller gets `error`, so that a commit may pass the offsets that it reports.
    pub(super) fn report(&mut self, error: Error) -> Error {
        self.update_position();
        if let Some(resume) = error.resume_offset() {
            self.position = Offset(resume);
        } else if error.kind() == ErrorKind::OffsetOutOfRange
            && let Some((first, count)) = error.offset().zip(error.position())
        {
            self.position = Offset(first.saturating_add_unsigned(count));
        }
        error.in_partition(self.number())
    }

    /// Gives up the buffers, and returns them with their size. The unplanned records will be read again.
    pub(super) fn release(&mut self) -> (CursorBuffers, usize) {
        self.update_position();
        if !self.unplanned.is_empty() {
            self.cursor.give_back(self.unplanned.start);
        }
        self.unplanned = 0..0;
        (
            self.cursor.take_buffers(),
            std::mem::take(&mut self.memory_bytes),
        )
    }

    /// Fails with WOULD_BLOCK if it is idle only because a transaction is open, and the isolation is the default one.
    pub(super) fn check_decided(&self) -> Result<()> {
        if self.state == State::Idle && self.cursor.isolation() == Isolation::Decided {
            self.cursor.log().check_decided(self.position)?;
        }
        Ok(())
    }

    /// Commits its position, unless that is done.
    pub(super) fn commit(
        &mut self,
        manager: &Manager,
        group: &str,
        durability: WriteDurability,
    ) -> Result<()> {
        self.update_position();
        // The cursor may not have noticed a truncation yet.
        let removed = self.cursor.first_removed_below(self.position);
        let position = removed.unwrap_or(self.position);
        let is_done = self.committed.is_some_and(|(offset, earlier)| {
            offset == position && (earlier == durability || earlier == WriteDurability::Synced)
        });
        if !is_done && self.state != State::Deleted {
            manager.commit_offset(self.cursor.log(), group, position, durability)?;
            self.committed = Some((position, durability));
        }
        Ok(())
    }
}

fn missed(log: &Log, offsets: Range<Offset>) -> Error {
    let Range { start, end } = offsets;
    let text = format!(
        "{}: offsets {start}..{end} were deleted before they were read",
        log.partition()
    );
    let error = Error::new(ErrorKind::OffsetOutOfRange, text);
    error.at_offset(start).at_position(end.0.abs_diff(start.0))
}
