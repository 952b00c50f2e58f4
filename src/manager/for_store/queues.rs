//! Compacts a store's queues, where an unfinished job keeps whole segments from being deleted.
//!
//! The cleaner checkpoint of a queue is at or above the end of every segment that has lost records in this way.
//!
//! 1. A record is *needed* until every group has finished it. Each group stores a commit, and *notes* that list its unfinished jobs
//!    beyond that. A group whose notes are incomplete needs all records from its commit on.
//! 2. Each segment with finished records after a needed one, or in its batch, is measured. The retention task, or a write that lacks
//!    space, chooses one.
//! 3. The commits are synced, and `klog.journal.used` and the cleaner checkpoint are written. Both announce the gaps to readers and
//!    backups.
//! 4. The segment is copied without the other records, together with small segments before it. Its last batch stays, even if empty.
//! 5. Under the lock of the committed offsets, the needed offsets are computed again. If they have not grown, the segments are
//!    swapped.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Weak};

use super::needed;
use crate::cleaner::queue::{Head, Needed, QueueCleaner};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::log::{Log, note_atomic_writes, with_limits};
use crate::manager::LowerParts;
use crate::manager::cleaning::{Cleaning, Work};
use crate::manager::compaction::Compaction;
use crate::manager::context::Context;
use crate::manager::dirs::Dirs;
use crate::manager::groups::Groups;
use crate::segment::Segment;
use crate::types::{MAX_RELATIVE_OFFSET, Offset, TimestampMs, TopicPartition};

/// What the files of a segment take besides its records, roughly.
pub(crate) const SEGMENT_OVERHEAD: u64 = 16 << 10;
/// The background task checks a queue again after this time, or once it has this many more segments.
const CHECK_INTERVAL_MS: i64 = 10_000;
const CHECK_SEGMENTS: usize = 2;

/// A segment with both finished and unfinished records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::manager) struct Sparse {
    pub(in crate::manager) base: Offset,
    pub(in crate::manager) bytes: u64,
    /// The bytes of the finished records in and after the batch that holds the queue's first unfinished record. Only compaction frees them.
    pub(in crate::manager) finished: u64,
    /// The bytes before that batch, which are all finished. Splitting the segment frees them too, so `gain` leaves them out.
    pub(in crate::manager) spent: u64,
    pub(in crate::manager) is_active: bool,
}

impl Sparse {
    /// What its compaction writes.
    pub(in crate::manager) fn kept(&self) -> u64 {
        self.bytes.saturating_sub(self.finished + self.spent)
    }

    /// The same segment, for a caller that wants `gain` to include the spent bytes.
    pub(in crate::manager) fn with_spent_as_finished(self) -> Self {
        Self {
            finished: self.finished + self.spent,
            spent: 0,
            ..self
        }
    }

    /// What its compaction frees. The active segment must be rolled first, so the files of a new segment are subtracted.
    pub(in crate::manager) fn gain(&self) -> u64 {
        self.finished
            .saturating_sub(u64::from(self.is_active) * SEGMENT_OVERHEAD)
    }

    /// Whether its compaction writes no more than it frees.
    pub(in crate::manager) fn is_cheap(&self) -> bool {
        2 * self.gain() >= self.bytes
    }
}

/// Chooses the next segment to compact. Each segment comes with a `T` that identifies its log.
///
/// Cheap segments are preferred. Of those that free at least half as much as the best cheap one, the first is chosen, so that old records
/// are removed first. If none is cheap, the one that frees the largest share of its size is chosen, but only if all together free
/// `worthwhile` bytes.
pub(in crate::manager) fn choose<T>(
    all: impl Iterator<Item = (T, Sparse)> + Clone,
    worthwhile: u64,
) -> Option<(T, Sparse)> {
    let all = all.filter(|(_, sparse)| sparse.gain() > 0);
    let total: u64 = all.clone().map(|(_, sparse)| sparse.gain()).sum();
    let mut cheap = all.clone().filter(|(_, sparse)| sparse.is_cheap());
    let most = cheap.clone().map(|(_, sparse)| sparse.gain()).max();
    let first = cheap.find(|(_, sparse)| Some(2 * sparse.gain()) >= most);
    if first.is_some() || total < worthwhile {
        return first;
    }
    all.max_by_key(|(_, sparse)| sparse.gain() * 1000 / sparse.bytes)
}

/// The result of reading a segment. It is valid while the same `offsets` have the same number of `needed` records.
#[derive(Clone)]
struct Measured {
    offsets: Range<Offset>,
    needed: i64,
    finished: u64,
    spent: u64,
    /// The batch that holds the queue's first unfinished record, kept so that it is not decoded again.
    head: Option<Arc<Head>>,
}

/// What is known about a segment, by base offset.
type Known<T> = BTreeMap<Offset, (Weak<Segment>, T)>;

/// What is known about this very segment, and not about an earlier one with its base offset.
fn recall<T: Clone>(known: &Known<T>, segment: &Arc<Segment>) -> Option<T> {
    let (then, value) = known.get(&segment.base_offset())?;
    (then.as_ptr() == Arc::as_ptr(segment)).then(|| value.clone())
}

/// What is cached about one queue.
#[derive(Default)]
struct Memory {
    measured: Known<Measured>,
    /// The number of records in each segment, for `count_records`.
    records: Known<u64>,
    /// When the background task last checked the queue, and how many segments remained.
    last_check: Option<(TimestampMs, usize)>,
}

pub(in crate::manager) struct Queues {
    /// No other lock is taken while this one is held.
    memory: Mutex<BTreeMap<TopicPartition, Memory>>,
    context: Arc<Context>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    groups: Arc<Groups>,
}

fn is_compactable_queue(log: &Log) -> bool {
    let config = log.config();
    config.rules.deletes_when_consumed
        && config.deletion.is_managed
        && config.forbids_deletion().is_none()
}

impl Queues {
    pub(in crate::manager) fn new(lower: &LowerParts, groups: &Arc<Groups>) -> Self {
        Self {
            memory: Mutex::default(),
            context: Arc::clone(&lower.context),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            groups: Arc::clone(groups),
        }
    }

    pub(in crate::manager) fn forget(&self, partition: &TopicPartition) {
        self.memory.lock().remove(partition);
    }

    fn with_memory<T>(&self, log: &Log, work: impl FnOnce(&mut Memory) -> T) -> T {
        let mut all = self.memory.lock();
        work(all.entry(log.partition().clone()).or_default())
    }

    /// The segments of a log that compaction would shrink. A corrupt one is left alone.
    pub(in crate::manager) fn survey(&self, log: &Log) -> Result<Vec<Sparse>> {
        if !is_compactable_queue(log) {
            return Ok(Vec::new());
        }
        let needed = needed::by_all(&self.groups, log)?;
        // No offset before this range is needed, and all after it are.
        let mixed = needed.mixed_range();
        let mut cleaner = QueueCleaner::new(log, &needed);
        let last_survey = self.with_memory(log, |memory| std::mem::take(&mut memory.measured));
        let mut known = Known::new();
        let mut found = Vec::new();
        for (segment, next) in with_limits(log.segments().as_slice(), Offset::MAX) {
            let base = segment.base_offset();
            let offsets = base.max(mixed.start)..next.min(mixed.end);
            let needed_count = needed.count(&offsets);
            let has_finished = needed_count < offsets.end - offsets.start;
            // The segment holds the queue's first unfinished record, and earlier offsets too.
            let has_spent = base < mixed.start && mixed.start < next;
            if !has_finished && !has_spent {
                continue;
            }
            let bytes = segment.size_bytes();
            let earlier = recall(&last_survey, segment);
            let mut head = earlier.as_ref().and_then(|then| then.head.clone());
            head.take_if(|head| !head.offsets.contains(&offsets.start));
            let earlier =
                earlier.filter(|then| then.offsets == offsets && then.needed == needed_count);
            // Returns the segment's `spent` and `finished` bytes.
            let mut measure = || -> Result<_> {
                if let Some(then) = &earlier {
                    return Ok((then.spent, then.finished));
                }
                // If no record after the first unfinished one is finished, only that record's batch (the head) has to be read.
                if !has_finished && head.is_none() {
                    head = cleaner
                        .head_at(segment, bytes, offsets.start)?
                        .map(Arc::new);
                }
                if !has_finished && let Some(head) = &head {
                    return Ok((head.position, head.bytes_before(offsets.start)));
                }
                let spent = segment.position_of(offsets.start, bytes)?.unwrap_or(0);
                let finished = has_finished.then(|| cleaner.measure(segment, bytes, &offsets));
                Ok((spent, finished.transpose()?.unwrap_or(0)))
            };
            let (spent, finished) = match measure() {
                Err(e) if e.is_corrupt_data() => (0, 0),
                measured => measured?,
            };
            let measured = Measured {
                offsets,
                needed: needed_count,
                finished,
                spent,
                head,
            };
            known.insert(base, (Arc::downgrade(segment), measured));
            found.push(Sparse {
                base,
                bytes,
                finished,
                spent,
                is_active: next == Offset::MAX,
            });
        }
        self.with_memory(log, |memory| memory.measured = known);
        Ok(found)
    }

    /// The size of a log without the records that every group of a queue has finished.
    pub(in crate::manager) fn unfinished_bytes(&self, log: &Log) -> Result<u64> {
        if !is_compactable_queue(log) {
            return Ok(log.size_bytes());
        }
        let first = log
            .holding_group()
            .map_or(log.start_offset(), |(position, _)| position);
        let mut bytes = 0_u64;
        for (segment, next) in with_limits(log.segments().as_slice(), log.end_offset()) {
            bytes += u64::from(next > first) * segment.size_bytes();
        }
        if bytes > 0 {
            for sparse in self.survey(log)? {
                bytes = bytes.saturating_sub(sparse.finished + sparse.spent);
            }
        }
        Ok(bytes)
    }

    /// Compacts one segment, together with small ones before it. Returns whether the log has shrunk.
    pub(in crate::manager) fn compact(
        &self,
        log: &Log,
        work: &Work<'_>,
        chosen: Sparse,
    ) -> Result<bool> {
        Compaction::take_headroom(log, work, None)?;
        if work.watch().is_aborted() {
            return Err(self.cleaning.not_free(log.partition()));
        }
        let rewritten = self.rewrite(log, chosen);
        // A corrupt segment counts as having nothing to free, so that it is not chosen again.
        if rewritten.as_ref().is_err_and(Error::is_corrupt_data) {
            self.with_memory(log, |memory| {
                memory.measured.entry(chosen.base).and_modify(|(_, known)| {
                    known.finished = 0;
                    known.spent = 0;
                    known.head = None;
                });
            });
        }
        rewritten.map_err(|e| log.dir_health().record_error(e))
    }

    /// Steps 3 to 5 of this file's header. Returns whether the log has shrunk, and false if the segment is gone.
    fn rewrite(&self, log: &Log, chosen: Sparse) -> Result<bool> {
        if chosen.base == log.ends().0.segment_base {
            log.roll_for_upkeep()?;
        }
        log.flush()?;
        let (segments, truncations) = log.segments_and_truncations();
        let all = segments.as_slice();
        let at = all.binary_search_by_key(&chosen.base, |segment| segment.base_offset());
        let Some((at, next)) = at.ok().and_then(|at| Some((at, all.get(at + 1)?))) else {
            return Ok(false);
        };
        let end = next.base_offset();
        // The chosen segment, and the small ones before it that are merged with it.
        let run = all[at - count_merged(&all[..at], chosen, end)..=at].to_vec();
        drop(segments);
        let offsets = run[0].base_offset()..end;
        let needed = needed::durably_by_all(&self.groups, log)?;
        // Write `klog.journal.used`. It tells a backup to take the queue and the committed offsets from one instant.
        let dir = log.dir_health();
        log.essential(|| note_atomic_writes(self.context.fs(), dir.path()))?;
        if self.dirs.cleaner_offset(log)? < Some(end) {
            log.essential(|| self.dirs.store_cleaner_offset(log, end))?;
        }
        // Step 5: runs `swap` only if no group has come to need a record that the copy lacks.
        let confirm = |swap: &mut dyn FnMut() -> Result<()>| {
            needed::while_locked(&self.groups, log, |now: Needed| {
                if needed.includes(&now, &offsets) {
                    return swap();
                }
                let text = format!(
                    "a group of {} was created or reset during the compaction",
                    log.partition()
                );
                Err(Error::new(ErrorKind::CleanAborted, text))
            })
        };
        let bytes = run.iter().map(|segment| segment.size_bytes()).sum();
        let written = log.rewriting(run, |run| {
            QueueCleaner::new(log, &needed).rewrite(run, end, truncations, confirm)
        })?;
        log.remove_due(TimestampMs(i64::MAX))?;
        Ok(written < bytes)
    }

    /// The periodic task: runs `compact_cheap` on each queue that is due, so that finished records do not pile up. `logs` are all logs,
    /// sorted by partition. Returns the first failure that is not transient.
    pub(in crate::manager) fn compact_in_background(&self, logs: &[Arc<Log>]) -> Result<()> {
        let is_listed = |partition: &TopicPartition| {
            logs.binary_search_by(|log| log.partition().cmp(partition))
                .is_ok()
        };
        self.memory
            .lock()
            .retain(|partition, _| is_listed(partition));
        let mut outcome = Ok(());
        for log in logs.iter().filter(|log| self.is_due(log)) {
            let compacted = self.compact_cheap(log);
            let now = self.context.clock().monotonic();
            self.with_memory(log, |memory| {
                memory.last_check = Some((now, log.segments().len()));
            });
            match compacted {
                Err(e)
                    if log.is_deleted()
                        || e.lacks_space()
                        || e.kind() == ErrorKind::CleanAborted => {}
                Err(e) if matches!(e.kind(), ErrorKind::Busy | ErrorKind::CleanPaused) => {}
                compacted => outcome = outcome.and(compacted),
            }
        }
        outcome
    }

    /// Whether the background task should check a queue now.
    fn is_due(&self, log: &Log) -> bool {
        let count = log.segments().len();
        if count <= CHECK_SEGMENTS || !is_compactable_queue(log) {
            return false;
        }
        let now = self.context.clock().monotonic();
        let last_check = self.with_memory(log, |memory| memory.last_check);
        last_check.is_none_or(|(then, before)| {
            now.0 - then.0 >= CHECK_INTERVAL_MS || count >= before + CHECK_SEGMENTS
        })
    }

    /// Compacts the closed segments that are at least half finished, if together they free twice the segment size.
    fn compact_cheap(&self, log: &Log) -> Result<()> {
        let mut cheap = self.survey(log)?;
        cheap.retain(|sparse| sparse.is_cheap() && !sparse.is_active);
        if cheap.iter().map(Sparse::gain).sum::<u64>() < 2 * u64::from(log.config().roll_bytes()) {
            return Ok(());
        }
        for sparse in cheap {
            self.context.check_writable()?;
            let Some(work) = self.cleaning.begin(log.partition())? else {
                break;
            };
            // Complete a swap or a truncation that has failed halfway.
            log.resume()?;
            self.compact(log, &work, sparse)?;
        }
        Ok(())
    }

    /// How many records a queue has at `offsets`, without those that compaction has removed. Any other log has no such gaps.
    pub(in crate::manager) fn count_records(
        &self,
        log: &Log,
        offsets: Range<Offset>,
    ) -> Result<u64> {
        let distance = |range: Range<Offset>| u64::try_from(range.end - range.start).unwrap_or(0);
        if !log.config().may_have_gaps() {
            return Ok(distance(offsets));
        }
        // Only the segments below the cleaner checkpoint can have gaps.
        let compacted = self.dirs.cleaner_offset(log)?;
        let Some(compacted) = compacted.filter(|end| *end > offsets.start) else {
            return Ok(distance(offsets));
        };
        let mut known = self.with_memory(log, |memory| std::mem::take(&mut memory.records));
        known.retain(|_, (segment, _)| segment.strong_count() > 0);
        let mut count = 0;
        for (segment, next) in with_limits(log.segments().as_slice(), Offset::MAX) {
            let whole = segment.base_offset()..next;
            let part = whole.start.max(offsets.start)..whole.end.min(offsets.end);
            count += if part.is_empty() || whole.start >= compacted {
                distance(part)
            } else if part == whole {
                let records =
                    recall(&known, segment).map_or_else(|| count_in(segment, &part), Ok)?;
                known.insert(whole.start, (Arc::downgrade(segment), records));
                records
            } else {
                count_in(segment, &part)?
            };
        }
        self.with_memory(log, |memory| memory.records = known);
        Ok(count)
    }
}

/// How many of the segments `before` the chosen one are merged with it. `end` is the offset at which the chosen one ends.
///
/// Two rules limit the copying. A segment may be at most about twice as large as the data that follows it in the merged segment, so each
/// record is copied only a few times. And all of them together may have about a quarter of the bytes that the compaction frees.
fn count_merged(before: &[Arc<Segment>], chosen: Sparse, end: Offset) -> usize {
    let mut kept = chosen.kept();
    let mut allowance = chosen.finished / 4 + SEGMENT_OVERHEAD;
    let merged = before.iter().rev().take_while(|segment| {
        let bytes = segment.size_bytes();
        let is_near = end - segment.base_offset() <= i64::from(MAX_RELATIVE_OFFSET);
        let fits = is_near && bytes <= allowance && bytes <= 2 * kept + SEGMENT_OVERHEAD;
        kept += bytes;
        allowance = allowance.saturating_sub(bytes);
        fits
    });
    merged.count()
}

/// The records of a segment at `offsets`. Counts by the headers, so a batch that reaches beyond the `offsets` may count for a few records
/// too many.
fn count_in(segment: &Arc<Segment>, offsets: &Range<Offset>) -> Result<u64> {
    let bytes = segment.size_bytes();
    let start = segment.position_of(offsets.start, bytes)?.unwrap_or(bytes);
    let mut batches = segment.batches_in(start..bytes);
    let mut count = 0;
    while let Some(header) = batches.next().transpose()?.map(|batch| batch.header)
        && header.base_offset < offsets.end
    {
        let inside = header.last_offset.saturating_next().min(offsets.end)
            - header.base_offset.max(offsets.start);
        count += u64::try_from(inside.min(header.record_count.into())).unwrap_or(0);
    }
    Ok(count)
}
