//! Chooses the next records of a topic's cursor, and keeps its buffers within their memory.
//!
//! Without a merge, a partition's turn lasts for one buffer, which then passes to the next partition. A merge needs the next record of
//! every partition, so each has a small buffer. If those exceed the memory, a partition drops its buffer, and reads it again when its
//! record is next.

use std::cmp::Reverse;

use super::TopicCursor;
use super::partition::State;
use super::records::Run;
use crate::error::Result;
use crate::io::Deadline;
use crate::log::Condition;
use crate::service::kind_of;
use crate::types::TimestampMs;

/// The size of a partition's turn.
const TURN_BYTES: usize = 256 << 10;
/// Without a merge, a call returns records of at most this many partitions.
const TURNS_MAX: usize = 32;
/// The bounds of a read in a merge.
const MERGE_READ_BYTES: (usize, usize) = (4 << 10, 128 << 10);
/// A merge decodes this many records of a partition at a time.
const MERGE_RECORDS: usize = 128;

/// The timestamp of a partition's next record, and then the partition's index. As one number, they compare without a branch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Head(i128);

impl Head {
    fn new(time: TimestampMs, at: usize) -> Self {
        Self(i128::from(time.0) << 64 | at as i128)
    }

    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is the low half"
    )]
    fn index(self) -> usize {
        self.0 as usize
    }
}

impl TopicCursor {
    /// Plans about `max` records. There are no runs yet. It may plan none, for example because it has met an error.
    pub(super) fn plan(&mut self, max: usize) -> Result<()> {
        if self.options.merges {
            self.plan_merge(max)
        } else {
            self.plan_turns(max)
        }
    }

    fn plan_turns(&mut self, max: usize) -> Result<()> {
        // The turn of a partition that the caller has added lasts to its end.
        let turns_max = if self.topic.is_some() { TURNS_MAX } else { 1 };
        for at in std::mem::take(&mut self.spent) {
            if turns_max == 1 || self.partitions[at].cursor.has_buffered_records() {
                self.queue.push_front(at);
            } else {
                self.release(at);
                self.queue.push_back(at);
            }
        }
        let mut count = 0;
        while count < max
            && self.errors.is_empty()
            && self.runs.len() < turns_max
            && (count == 0 || self.memory_bytes < self.options.memory_bytes / 2)
            && let Some(at) = self.queue.pop_front()
        {
            if self.read(at, max - count)? {
                let records = std::mem::take(&mut self.partitions[at].unplanned);
                count += records.len();
                self.runs.push_back(Run {
                    partition: at,
                    records,
                });
                self.spent.push(at);
            }
        }
        Ok(())
    }

    fn plan_merge(&mut self, max: usize) -> Result<()> {
        self.queue.extend(self.spent.drain(..));
        while self.errors.is_empty()
            && let Some(at) = self.queue.pop_front()
        {
            self.read_head(at)?;
        }
        let mut count = 0;
        while count < max
            && self.errors.is_empty()
            && let Some(Reverse(head)) = self.heads.peek()
        {
            let at = head.index();
            let partition = &mut self.partitions[at];
            let Some(index) = partition.unplanned.next() else {
                // It has dropped its buffer. Reading it again may drop one that the runs need.
                if count > 0 {
                    break;
                }
                self.heads.pop();
                self.read_head(at)?;
                continue;
            };
            count += 1;
            match self.runs.back_mut() {
                Some(run) if run.partition == at => run.records.end += 1,
                _ => self.runs.push_back(Run {
                    partition: at,
                    records: index..index + 1,
                }),
            }
            if let Some(time) = partition.next_time()
                && let Some(mut head) = self.heads.peek_mut()
            {
                *head = Reverse(Head::new(time, at));
                continue;
            }
            self.heads.pop();
            self.spent.push(at);
            // Its next record may precede those of the others.
            if partition.has_more() {
                break;
            }
        }
        Ok(())
    }

    /// Reads a partition, and adds it to the merge if it has records.
    fn read_head(&mut self, at: usize) -> Result<()> {
        if self.read(at, MERGE_RECORDS)?
            && let Some(time) = self.partitions[at].note_times()
        {
            self.heads.push(Reverse(Head::new(time, at)));
            if self.memory_bytes > self.options.memory_bytes
                && let Some(other) = self.over_budget.replace(at)
                && other != at
            {
                self.release(other);
            }
        }
        Ok(())
    }

    /// Makes a partition decode up to `max` records, and returns whether it has any. Otherwise it has ended, is idle, or has an error.
    fn read(&mut self, at: usize, max: usize) -> Result<bool> {
        let read_bytes = self.read_bytes();
        let partition = &mut self.partitions[at];
        if partition.memory_bytes == 0 {
            partition
                .cursor
                .use_buffers(self.spare_buffers.pop().unwrap_or_default(), read_bytes);
        }
        let outcome = partition.read(max, self.options.until);
        self.memory_bytes -= partition.memory_bytes;
        partition.memory_bytes = partition.cursor.buffer_bytes();
        self.memory_bytes += partition.memory_bytes;
        if outcome.is_ok() && !partition.unplanned.is_empty() {
            return Ok(true);
        }
        self.release(at);
        match (outcome, self.partitions[at].state) {
            (Err(error), state) => {
                self.errors.push_back((at, error));
                if state == State::Active {
                    self.queue.push_back(at);
                }
            }
            (Ok(()), State::Idle) => self.watch(at)?,
            (Ok(()), _) => {}
        }
        Ok(false)
    }

    fn read_bytes(&self) -> usize {
        let (least, most) = MERGE_READ_BYTES;
        if self.options.merges {
            // The decoded records take up to three times the bytes that were read.
            (self.options.memory_bytes / self.by_number.len().max(1) / 4).clamp(least, most)
        } else {
            (self.options.memory_bytes / 16).clamp(least, TURN_BYTES)
        }
    }

    /// Takes the buffers of a partition, which will read its unplanned records again. None of its records may be in a run.
    fn release(&mut self, at: usize) {
        let (buffers, bytes) = self.partitions[at].release();
        self.memory_bytes -= bytes;
        let spare_bytes = (self.spare_buffers.len() + 1) * bytes;
        if self.spare_buffers.len() < TURNS_MAX
            && spare_bytes <= self.options.memory_bytes / 4
            && bytes > 0
        {
            self.spare_buffers.push(buffers);
        }
    }

    /// Has the waiter wake an idle partition, if the cursor follows.
    fn watch(&mut self, at: usize) -> Result<()> {
        let Some(waiter) = self.waiter.as_ref().filter(|_| self.is_following()) else {
            return Ok(());
        };
        let cursor = &self.partitions[at].cursor;
        let condition = Condition {
            kind: kind_of(cursor.isolation()),
            offset: cursor.position(),
            min_bytes: 0,
        };
        let armed = waiter.arm(cursor.log(), condition, Deadline::NEVER, at, None);
        // The waiter knows only of the truncations from now on.
        if armed.is_err() || cursor.truncations() != cursor.log().truncation_count() {
            self.enqueue_if_idle(at);
        }
        armed
    }
}
