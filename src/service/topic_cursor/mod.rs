//! A cursor over all partitions of a topic. It is made of one [`Cursor`] for each, and a [`Waiter`] for those that are at their end.
//!
//! A call first *plans* which records to return (`plan.rs`), as *runs*: ranges of the records that a partition's cursor has decoded. They
//! point into that cursor's buffers, so no partition is read again until the caller has had all runs.

mod partition;
mod plan;
mod records;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::Duration;

use partition::{Partition, State};
use plan::Head;
use records::Run;
pub use records::TopicRecords;

use super::{Patience, Waiter};
use crate::error::{Error, ErrorKind, Result};
use crate::io::Deadline;
use crate::log::{Cursor, CursorBuffers, Isolation, WriteDurability};
use crate::manager::Manager;
use crate::types::{Offset, TimestampMs};

const DEFAULT_MEMORY_BYTES: usize = 64 << 20;
/// How often the cursor looks for new partitions.
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

/// Where a [`TopicCursor`] starts in each partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopicStart {
    /// At the log start offset.
    #[default]
    Earliest,
    /// At the end, so that it returns only new records.
    Latest,
    /// At the first record whose timestamp is at least this, which may be one that is yet to come.
    Time(TimestampMs),
}

/// The options of a [`TopicCursor`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TopicCursorOptions {
    /// Where it starts, unless `group` has a commit. A partition that is created after the cursor or that commit is read from its start.
    pub start: TopicStart,
    /// Each partition ends before its first record whose timestamp is at least this.
    pub until: Option<TimestampMs>,
    /// The consumer group at whose commits it starts, and for which [`TopicCursor::commit`] commits.
    pub group: Option<String>,
    /// Whether it waits for new records at the end, until the clock reaches `until`.
    pub follows: bool,
    /// Whether it merges the partitions by timestamp. Otherwise they take turns.
    pub merges: bool,
    /// Where each partition's readable records end.
    pub isolation: Isolation,
    /// The memory for the records of all partitions, beside one batch that is larger. The default, 0, is 64 MiB.
    pub memory_bytes: usize,
}

/// Returns the records of all partitions of a topic, each partition's in offset order. It finds new partitions by itself, also in a
/// read-only manager.
///
/// A merge returns the record with the lowest timestamp among those that are next in their partitions. It never waits for an idle
/// partition, so a record that arrives late is returned late.
///
/// ```
/// use klog::{AppendOptions, BatchBuilder, ConfigSet, CreateOptions, Manager, ManagerOptions, Patience};
/// use klog::{TimestampMs, TopicCursor, TopicCursorOptions, TopicPartition};
///
/// # fn main() -> klog::Result<()> {
/// # let temporary = tempfile::tempdir().expect("a temporary directory");
/// # let data_dir = temporary.path().to_path_buf();
/// let config = std::sync::Arc::new(ConfigSet::broker().resolve()?);
/// let manager = std::sync::Arc::new(Manager::open(ManagerOptions::new(vec![data_dir], config))?);
/// for (partition, time) in [(0, 20), (1, 10)] {
///     let log = manager.get_or_create_log(&TopicPartition::new("orders", partition), &CreateOptions::default())?;
///     let mut builder = BatchBuilder::new();
///     builder.push(TimestampMs(time), None, Some(b"an order"), [].into_iter())?;
///     log.append(&mut builder, &AppendOptions::default())?;
/// }
/// let mut options = TopicCursorOptions::default();
/// options.merges = true;
/// let mut cursor = TopicCursor::open(&manager, "orders", options)?;
/// let records = cursor.next_records(100, &Patience::NONE)?;
/// assert!(records.iter().map(|(partition, _)| partition).eq([1, 0]));
/// # manager.close()
/// # }
/// ```
pub struct TopicCursor {
    manager: Arc<Manager>,
    /// `None` if the caller adds the partitions itself.
    topic: Option<String>,
    options: TopicCursorOptions,
    /// The other fields name a partition by its index here. One that is deleted and created again gets a new index.
    partitions: Vec<Partition>,
    by_number: BTreeMap<i32, usize>,
    /// The partitions that are to be read, in turn.
    queue: VecDeque<usize>,
    /// In a merge, the partitions that have been read. The top has the earliest next record.
    heads: BinaryHeap<Reverse<Head>>,
    /// The partitions whose decoded records are all in `runs`.
    spent: Vec<usize>,
    runs: VecDeque<Run>,
    /// How many of the first records of `runs` the last call has returned.
    returned: usize,
    /// The errors that follow `runs`, each with its partition.
    errors: VecDeque<(usize, Error)>,
    /// The bytes in the buffers of all partitions.
    memory_bytes: usize,
    /// In a merge, the partition that keeps its buffers although they exceed the memory.
    over_budget: Option<usize>,
    spare_buffers: Vec<CursorBuffers>,
    /// Present if the cursor follows. It has the idle partitions.
    waiter: Option<Waiter<usize>>,
    next_search: Deadline,
    /// The manager's count of created and deleted logs, as of the last complete search.
    known_changes: Option<u64>,
}

impl TopicCursor {
    /// Opens a cursor. Fails with UNKNOWN_TOPIC_OR_PARTITION if the topic has no partition, and as [`Manager::resume`] with a group.
    pub fn open(manager: &Arc<Manager>, topic: &str, options: TopicCursorOptions) -> Result<Self> {
        let mut cursor = Self::without_partitions(manager, options)?;
        cursor.topic = Some(topic.to_owned());
        cursor.search()?;
        Ok(cursor)
    }

    /// Returns a cursor that reads what [`Self::add`] gives it, one partition after the other unless it merges.
    #[doc(hidden)]
    pub fn without_partitions(
        manager: &Arc<Manager>,
        mut options: TopicCursorOptions,
    ) -> Result<Self> {
        if options.memory_bytes == 0 {
            options.memory_bytes = DEFAULT_MEMORY_BYTES;
        }
        let waiter = options.follows.then(|| Waiter::open(manager));
        Ok(Self {
            manager: Arc::clone(manager),
            topic: None,
            options,
            partitions: Vec::new(),
            by_number: BTreeMap::new(),
            queue: VecDeque::new(),
            heads: BinaryHeap::new(),
            spent: Vec::new(),
            runs: VecDeque::new(),
            returned: 0,
            errors: VecDeque::new(),
            memory_bytes: 0,
            over_budget: None,
            spare_buffers: Vec::new(),
            waiter: waiter.transpose()?,
            next_search: Deadline::AT_ONCE,
            known_changes: None,
        })
    }

    /// Adds a partition, which is read with `cursor` up to the offset `upto`.
    #[doc(hidden)]
    pub fn add(&mut self, cursor: Cursor, upto: Offset) {
        self.add_partition(Partition::new(cursor, upto));
    }

    fn add_partition(&mut self, partition: Partition) -> usize {
        let at = self.partitions.len();
        self.by_number.insert(partition.number(), at);
        self.partitions.push(partition);
        self.queue.push_back(at);
        at
    }

    /// Makes a cursor that follows end after the records that exist by its next call.
    #[doc(hidden)]
    pub fn stop_following(&mut self) {
        self.options.follows = false;
    }

    /// The WOULD_BLOCK error of each partition that an open transaction has stopped.
    #[doc(hidden)]
    pub fn open_transactions(&self) -> impl Iterator<Item = Error> {
        self.partitions
            .iter()
            .filter_map(|partition| partition.check_decided().err())
    }

    /// Returns up to `max` records, which are valid until the next call. Returns none at the end of all partitions. While the cursor
    /// follows, it waits there instead, and fails with TIMED_OUT when `patience` ends.
    ///
    /// An error of one partition follows the records before it, and the next call continues. Records that retention has deleted before
    /// they were read fail one call with OFFSET_OUT_OF_RANGE: [`Error::offset`] is the first of them, and [`Error::position`] their count.
    /// Corruption, truncations and open transactions are reported as by [`Cursor::next_records`].
    pub fn next_records(
        &mut self,
        max: usize,
        patience: &Patience<'_>,
    ) -> Result<TopicRecords<'_>> {
        patience.check()?;
        self.pass_returned();
        let mut has_searched = false;
        while self.runs.is_empty() && max > 0 {
            if let Some((at, error)) = self.errors.pop_front() {
                return Err(self.partitions[at].report(error));
            }
            if self.next_search.has_passed() {
                self.search()?;
                has_searched = !self.is_following();
            }
            if !self.is_idle() {
                self.wake_partitions(&Patience::NONE)?;
                self.plan(max)?;
            } else if self.is_following() {
                self.wait(patience)?;
            } else if has_searched {
                self.open_transactions().next().map_or(Ok(()), Err)?;
                break;
            } else {
                // The end must include what was appended before this call.
                self.next_search = Deadline::AT_ONCE;
            }
        }
        let planned: usize = self.runs.iter().map(|run| run.records.len()).sum();
        self.returned = planned.min(max);
        Ok(TopicRecords::new(
            &self.partitions,
            &self.runs,
            self.returned,
        ))
    }

    /// Keeps only the first `used` records of the last call. The next call returns the others again.
    #[doc(hidden)]
    pub fn give_back(&mut self, used: usize) {
        self.returned = self.returned.min(used);
    }

    /// Commits for the cursor's group the positions after the records that it has returned, in all partitions. The records stay valid.
    /// Fails as [`Manager::commit_offset`], after trying all partitions.
    pub fn commit(&mut self, durability: WriteDurability) -> Result<()> {
        self.pass_returned();
        let Some(group) = &self.options.group else {
            return Err(Error::invalid_argument(
                "a topic's cursor can commit only if it was opened with a group",
            ));
        };
        let mut outcome = Ok(());
        for partition in &mut self.partitions {
            outcome = outcome.and(partition.commit(&self.manager, group, durability));
        }
        outcome
    }

    /// For a cursor that follows, a descriptor for `poll`. After a call has failed with TIMED_OUT, it becomes readable when it is time
    /// for the next one.
    #[must_use]
    pub fn raw_fd(&self) -> Option<RawFd> {
        self.waiter.as_ref().map(Waiter::raw_fd)
    }

    /// Moves the positions past the records that the last call has returned.
    fn pass_returned(&mut self) {
        while self.returned > 0
            && let Some(run) = self.runs.front_mut()
        {
            let count = run.records.len().min(self.returned);
            self.returned -= count;
            run.records.start += count;
            self.partitions[run.partition].pass(run.records.start - 1);
            if run.records.is_empty() {
                self.runs.pop_front();
            }
        }
    }

    fn is_idle(&self) -> bool {
        self.queue.is_empty()
            && self.heads.is_empty()
            && self.spent.is_empty()
            && self.errors.is_empty()
    }

    fn is_following(&self) -> bool {
        let is_over = |until| self.manager.clock().now() >= until;
        let has_ended = |partition: &Partition| partition.state == State::Ended;
        self.options.follows
            && !self.options.until.is_some_and(is_over)
            && (self.topic.is_some() || !self.partitions.iter().all(has_ended))
    }

    /// Waits until an idle partition has records, or the next search is due.
    fn wait(&mut self, patience: &Patience<'_>) -> Result<()> {
        let deadline = patience.deadline().or_earlier(self.next_search);
        self.wake_partitions(&patience.with_deadline(deadline))?;
        if self.is_idle() && patience.deadline().has_passed() && !self.next_search.has_passed() {
            return Err(Error::fixed(
                ErrorKind::TimedOut,
                "no record arrived within the timeout",
            ));
        }
        Ok(())
    }

    /// Queues the idle partitions for which the waiter has news. It waits for the first with this `patience`.
    fn wake_partitions(&mut self, patience: &Patience<'_>) -> Result<()> {
        let Some(waiter) = &self.waiter else {
            return Ok(());
        };
        let woken = match waiter.poll(usize::MAX, patience) {
            Err(e) if e.kind() == ErrorKind::TimedOut => return Ok(()),
            woken => woken?,
        };
        for ready in woken {
            self.enqueue_if_idle(ready.tag);
            // The read reports a truncation or a deletion itself, but may not notice that a log cannot be refreshed.
            if let Err(error) = ready.outcome
                && !matches!(
                    error.kind(),
                    ErrorKind::OffsetOutOfRange | ErrorKind::UnknownTopicOrPartition
                )
            {
                self.errors.push_back((ready.tag, error));
            }
        }
        Ok(())
    }

    fn enqueue_if_idle(&mut self, at: usize) {
        if self.partitions[at].state == State::Idle {
            self.partitions[at].state = State::Active;
            self.queue.push_back(at);
        }
    }

    /// Runs a search, and schedules the next. The interval starts afterwards, because a search may wait for a group's lock.
    fn search(&mut self) -> Result<()> {
        let outcome = self.find_partitions();
        self.next_search = Deadline::within(SEARCH_INTERVAL);
        if let Some(waiter) = &self.waiter {
            waiter.set_alarm(self.next_search);
        }
        outcome
    }

    /// Adds the new partitions. Unless the cursor follows, it also tries the idle ones again.
    fn find_partitions(&mut self) -> Result<()> {
        // While the cursor follows, the waiter refreshes the idle partitions.
        let is_current =
            !self.partitions.is_empty() && self.is_following() && self.manager.has_all_logs();
        // Any other failure is that of one log. If it belongs to the topic, a read or the listing below reports it.
        if (self.topic.is_some() || self.waiter.is_some())
            && !is_current
            && let Err(error) = self.manager.refresh()
            && error.is_io()
            && !error.is_changed_meanwhile()
        {
            return Err(error);
        }
        if !self.is_following() {
            (0..self.partitions.len()).for_each(|at| self.enqueue_if_idle(at));
        }
        let (catalog, is_opening) = (self.manager.catalog(), self.known_changes.is_none());
        let changes = Some(catalog.changes());
        let Some(topic) = self
            .topic
            .as_ref()
            .filter(|_| changes != self.known_changes)
        else {
            return Ok(());
        };
        let logs = match catalog.partitions(topic) {
            // The owner has deleted all of them, or is moving one.
            Err(e)
                if !is_opening
                    && matches!(
                        e.kind(),
                        ErrorKind::UnknownTopicOrPartition | ErrorKind::DuplicateLog
                    ) =>
            {
                return Ok(());
            }
            logs => logs?,
        };
        // A commit covers all partitions, so one without a commit is newer than the group.
        let mut is_new = !is_opening;
        if let Some(group) = &self.options.group {
            for log in &logs {
                is_new = is_new || self.manager.committed_offset(log, group)?.is_some();
            }
        }
        for log in logs {
            if let Some(&known) = self.by_number.get(&log.partition().partition) {
                if Arc::ptr_eq(self.partitions[known].cursor.log(), &log) {
                    continue;
                }
                // The deletion of the old log is reported before the records of the new one.
                self.enqueue_if_idle(known);
            }
            let (partition, errors) = Partition::open(&self.manager, &log, &self.options, is_new)?;
            let at = self.add_partition(partition);
            self.errors
                .extend(errors.into_iter().map(|error| (at, error)));
        }
        self.known_changes = changes;
        Ok(())
    }
}
