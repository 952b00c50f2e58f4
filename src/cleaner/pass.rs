//! One cleaning pass over a log. It has two phases:
//! 1. Mapping: read the dirty part, and map each key to its latest offset. The mapped range ends before the high watermark, an open
//!    transaction or the active segment, or earlier if the offset map is full.
//! 2. Copying: rewrite the segments without the records that a later record with the same key supersedes. Consecutive segments are
//!    merged, and each such *group* is rewritten on its own. A segment that needs no change may stay in place (`unchanged.rs`).
//!
//! The log does not change until a group's new segments are complete on disk. A swap then replaces the old segments atomically: it
//! renames the synced `.cleaned` files to `.swap`, renames the old files to `.deleted`, and drops the `.swap` suffix. `erase.rs`, which
//! removes all records of a key, copies and swaps segments in the same way. If a pass stops early, the groups that it has swapped stay
//! cleaned. That is harmless, because cleaning them again gives the same result.
//!
//! A *dry run* goes through both phases, but writes nothing. It can also predict the effect of a roll or of splitting a segment in two.
//! Unlike a real pass, it may then read the active segment, or stop copying in the middle of a segment.
//!
//! Both phases check the CRC of every batch (docs/reference/compatibility.md D81). A key with a flipped bit must not cause a valid
//! record to be dropped, and a corrupt batch must not be rewritten with a new, valid CRC.
//!
//! Implements tests/spec/cleaner.md 4 and 5.

use std::sync::Arc;

use super::choose::Cleanable;
use super::examine::Examined;
use super::filter::{self, BatchRule, LastOfProducer, LegacyTombstones};
use super::grouping::{GroupLimits, SegmentSize, group_segments};
use super::mapping::{MapSpace, Mapping};
use super::offset_map::OffsetMap;
use super::output::{Files, Output, SEGMENT_BYTES_MAX};
use super::rewrite::{BatchDecision, Rewriter, cleaner_decoder};
use super::source::Source;
use super::stats::{Cleaned, Stats};
use super::superseded::Superseded;
use super::throttle::Throttle;
use super::transactions::{CleanedTransactions, Marker};
use super::unchanged::{Unchanged, is_worth_keeping_apart};
use super::watch::{CancelCheck, Phase, Reporter, Watch};
use crate::config::{LogConfig, segment_ms_within};
use crate::error::Result;
use crate::format::txn_index::AbortedTxn;
use crate::format::{offset_index, time_index};
use crate::log::{LastOfProducers, Log, LogEnd, SegmentList, TruncationCount, with_limits};
use crate::segment::Segment;
use crate::types::{Offset, TimestampMs};

/// Whether a pass changes the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The pass cleans the log.
    Clean,
    /// The pass only counts what cleaning would do.
    DryRun,
}

/// The settings of a pass.
#[derive(Clone, Copy, Debug)]
pub struct PassOptions {
    /// The time of the pass. Delete horizons are compared with it, and new ones are counted from it.
    pub now: TimestampMs,
    /// The memory limit of the offset map.
    pub map_bytes: u64,
    /// The fraction of the offset map's slots that may be used.
    pub load_factor: f64,
    /// The maximum size of a new segment. A segment file has at most 2147483647 bytes; tests set a lower limit.
    pub segment_bytes_max: u64,
    /// The number of bytes that are read at a time, unless a batch is larger.
    pub read_bytes: usize,
    /// The memory limit for one batch, or `None` for no limit. A larger batch fails with TOO_LARGE. So does a batch that needs more
    /// than a few times this much memory to decompress.
    pub held_bytes_max: Option<usize>,
    /// Whether the pass changes the log.
    pub purpose: Purpose,
}

/// The number of records whose keys are prefetched and looked up in the offset map together.
pub(super) const CHUNK_RECORDS: usize = 8192;

/// The default of [`PassOptions::read_bytes`]. Smaller reads make a pass slow.
pub const READ_BYTES_MIN: usize = 1 << 20;

impl PassOptions {
    /// Returns the default options for a real pass, with an offset map of `map_bytes` and a load factor of 0.9.
    #[must_use]
    pub fn new(now: TimestampMs, map_bytes: u64) -> Self {
        Self {
            now,
            map_bytes,
            load_factor: 0.9,
            segment_bytes_max: SEGMENT_BYTES_MAX,
            read_bytes: READ_BYTES_MIN,
            held_bytes_max: None,
            purpose: Purpose::Clean,
        }
    }
}

/// The objects through which other threads observe and control a pass.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    /// Publishes the progress of the pass, and lets other threads abort it.
    pub watch: &'a Watch,
    /// Limits the rate of reads and writes.
    pub throttle: Option<&'a Throttle>,
    /// Lets the caller cancel the pass.
    pub cancel: Option<CancelCheck<'a>>,
}

impl<'a> Surroundings<'a> {
    /// Returns surroundings without a throttle or a cancellation check.
    #[must_use]
    pub fn new(watch: &'a Watch) -> Self {
        Self {
            watch,
            throttle: None,
            cancel: None,
        }
    }
}

/// Cleans the range that `examined` found to be cleanable.
///
/// Fails with CLEAN_ABORTED if the pass was aborted or the log was truncated meanwhile. Fails with CORRUPT_MESSAGE, and the file and
/// position, if a batch is corrupt.
pub fn clean(
    log: &Log,
    examined: &Examined,
    options: &PassOptions,
    surroundings: Surroundings<'_>,
) -> Result<Cleaned> {
    clean_and_release(log, examined.clone(), options, surroundings, &|_| Ok(()))
}

/// As [`clean`], but releases each old segment as soon as it is replaced. A deleted file keeps its disk space while it is open, and klog
/// reserves free space for the copy of only one group of segments.
///
/// `before_removal` receives the offset of the last expired tombstone of a group, before the swap that removes it.
pub(crate) fn clean_and_release(
    log: &Log,
    examined: Examined,
    options: &PassOptions,
    surroundings: Surroundings<'_>,
    before_removal: &dyn Fn(Offset) -> Result<()>,
) -> Result<Cleaned> {
    let dirty = examined.cleanable;
    // A pass with nothing to clean must not move the checkpoint (docs/reference/compatibility.md D87).
    if dirty.first_dirty >= dirty.first_uncleanable {
        return Ok(Cleaned {
            end: dirty.first_dirty,
            stats: Stats::default(),
        });
    }
    let config = log.config();
    let mut pass = Pass {
        log,
        bases: examined
            .segments
            .iter()
            .map(|segment| segment.base_offset())
            .collect(),
        segments: examined.segments,
        truncations: examined.truncations,
        end: examined.end,
        aborted: Vec::new(),
        dirty,
        options,
        map: OffsetMap::new(options.map_bytes, options.load_factor)?,
        stats: Stats::default(),
        reporter: Reporter::new(surroundings),
        config,
        before_removal,
    };
    surroundings
        .watch
        .begin(dirty.first_dirty, dirty.first_uncleanable, options.now);
    let done = pass.run();
    pass.stats.throttled_ms = u64::try_from(pass.reporter.waited.as_millis()).unwrap_or(u64::MAX);
    surroundings.watch.enter(Phase::Idle, 0);
    done.map(|end| Cleaned {
        end,
        stats: pass.stats,
    })
}

/// The state of one pass.
struct Pass<'a> {
    log: &'a Log,
    /// The segments of the log. The list is emptied when copying starts, so that replaced segments can be closed.
    segments: Arc<SegmentList>,
    /// The base offsets of all segments, which copying still needs.
    bases: Vec<Offset>,
    /// The log's truncation counter when it was examined. A swap fails if it has changed.
    truncations: TruncationCount,
    /// The end of the log when it was examined.
    end: LogEnd,
    /// The base offset and the aborted transactions of each segment that has any. A transaction is listed under the segment that holds
    /// its abort marker. Its `last_offset` is the offset of that marker.
    aborted: Vec<(Offset, Arc<Vec<AbortedTxn>>)>,
    /// The range to clean.
    dirty: Cleanable,
    options: &'a PassOptions,
    map: OffsetMap,
    stats: Stats,
    /// Publishes the progress and waits for the throttle. Its methods fail once the pass is aborted or cancelled.
    reporter: Reporter<'a>,
    config: Arc<LogConfig>,
    /// See [`clean_and_release`].
    before_removal: &'a dyn Fn(Offset) -> Result<()>,
}

impl<'a> Pass<'a> {
    /// Runs both phases, and returns the new first dirty offset.
    fn run(&mut self) -> Result<Offset> {
        // An earlier pass may have been stopped while it was waiting for the throttle. The throttle still counts that pass's bytes, so
        // wait for the rest of its delay before reading anything. Otherwise each new attempt would read more bytes and lengthen the delay.
        self.reporter.wait_for_throttle(0)?;
        self.load_aborted()?;
        let legacy_horizon = self.legacy_horizon()?;
        let superseded = self.map_dirty()?;
        // The pass cleans only as far as it has mapped.
        let end = self.map.latest_offset().next();
        self.stats.map_slots = self.map.slots();
        self.stats.map_keys = self.map.len();

        // Copying starts at the first segment, because dirty records also supersede those in the clean part.
        let sources = segments_between(&self.segments, Offset::ZERO, end).to_vec();
        let bytes = sources.iter().map(|segment| self.bytes_of(segment)).sum();
        self.reporter.watch.enter(Phase::Copying, bytes);
        let mut copy = Copying {
            transactions: CleanedTransactions::bounded(self.options.held_bytes_max),
            rewriter: Rewriter::new(&self.config, self.options.held_bytes_max, superseded),
            legacy_horizon,
        };
        let mut groups = Vec::new();
        for range in self.groups(&sources)? {
            groups.push(sources.get(range).unwrap_or_default().to_vec());
        }
        // Only `groups` may hold the segments from here on, so that each group is released after its swap.
        drop(sources);
        self.segments = Arc::default();
        for group in groups {
            let log = self.log;
            log.rewriting(group, |group| self.clean_group(group, &mut copy))?;
        }
        Ok(end)
    }

    /// Fills `self.aborted` from the transaction indexes, corrected by what the log shows. An aborted record that was mistaken for a
    /// committed one would replace the last committed value of its key, and the opposite mistake would remove a record.
    fn load_aborted(&mut self) -> Result<()> {
        let corrections = self
            .log
            .index_corrections(&self.segments, Offset::ZERO..self.dirty.first_uncleanable)?;
        for (segment, limit) in with_limits(self.segments.as_slice(), Offset::MAX) {
            let mut aborted = segment.aborted_txns()?;
            if !corrections.disproved.is_empty() {
                Arc::make_mut(&mut aborted).retain(|entry| !corrections.disproved.contains(entry));
            }
            // Add the unindexed transactions whose marker is in this segment, and keep the list sorted by the marker's offset. If the
            // index has another entry for the same marker, replace it.
            for txn in corrections
                .missing
                .iter()
                .filter(|txn| (segment.base_offset()..limit).contains(&txn.last_offset))
            {
                let all = Arc::make_mut(&mut aborted);
                match all.binary_search_by_key(&txn.last_offset, |entry| entry.last_offset) {
                    Ok(at) => all[at] = *txn,
                    Err(at) => all.insert(at, *txn),
                }
            }
            if !aborted.is_empty() {
                self.aborted.push((segment.base_offset(), aborted));
            }
        }
        Ok(())
    }

    /// Returns the delete horizon for tombstones of magic 0 and 1. They are dropped from segments that were last modified at or before
    /// this time. As in Kafka, it is `delete.retention.ms` before the modification time of the last clean segment
    /// (tests/spec/cleaner.md 4.1).
    fn legacy_horizon(&self) -> Result<TimestampMs> {
        let clean = segments_between(&self.segments, Offset::ZERO, self.dirty.first_dirty);
        let Some(last) = clean.last() else {
            // No segment is clean yet, so all these tombstones are kept.
            return Ok(TimestampMs(0));
        };
        let modified = last.modified()?;
        Ok(TimestampMs(
            modified.0.wrapping_sub(self.config.delete_retention_ms),
        ))
    }

    /// Returns the aborted transactions that may have data in `from..upper` (tests/spec/cleaner.md 9.2).
    ///
    /// A transaction is listed under the segment of its marker, which follows its data. So the search starts at the segment that holds
    /// `from`, and may have to continue beyond `upper`.
    fn collect_aborted(&self, from: Offset, upper: Offset) -> Vec<AbortedTxn> {
        let above = self.bases.partition_point(|base| *base <= from);
        let Some(&floor) = self.bases[..above].last() else {
            return Vec::new();
        };
        let log_start = self.log.start_offset();
        let first = self.aborted.partition_point(|(base, _)| *base < floor);
        let mut found = Vec::new();
        let entries = self.aborted.get(first..).unwrap_or_default();
        for txn in entries.iter().flat_map(|(_, txns)| txns.iter()) {
            if txn.last_offset >= log_start && txn.first_offset < upper {
                found.push(*txn);
            }
            // All transactions that start before `upper` had ended by this marker, so no later entry is needed.
            if txn.completes(upper) {
                break;
            }
        }
        found
    }

    /// Returns the exclusive upper bound of a segment's offsets: the next base offset, or the log end offset.
    fn upper_bound(&self, segment: &Segment) -> Offset {
        let next = self
            .bases
            .partition_point(|base| *base <= segment.base_offset());
        self.bases.get(next).copied().unwrap_or(self.end.offset)
    }

    /// Returns how many bytes of a segment the pass reads: all, except in the segment that holds `self.end`. A dry run reads that one
    /// only up to `self.end`, and so ignores what is appended meanwhile.
    fn bytes_of(&self, segment: &Segment) -> u64 {
        let bytes = segment.size_bytes();
        if segment.base_offset() == self.end.segment_base {
            bytes.min(self.end.position)
        } else {
            bytes
        }
    }

    /// Divides `sources` into the groups that are each merged into one segment.
    fn groups(&self, sources: &[Arc<Segment>]) -> Result<Vec<std::ops::Range<usize>>> {
        let mut sizes = Vec::with_capacity(sources.len());
        for segment in sources {
            let (offsets, times) = segment.with_indexes(|indexes| Ok(indexes.entry_counts()))?;
            sizes.push(SegmentSize {
                base: segment.base_offset(),
                log_bytes: segment.size_bytes(),
                offset_index_bytes: (offsets * offset_index::ENTRY_BYTES) as u64,
                time_index_bytes: (times * time_index::ENTRY_BYTES) as u64,
            });
        }
        let limits = GroupLimits {
            log_bytes: u64::from(self.config.roll_bytes()),
            index_bytes: u64::from(self.config.segment_index_bytes),
        };
        let mut groups = Vec::new();
        for run in self.runs_by_age_period(sources)? {
            let next = sources.get(run.end).map(|next| next.base_offset());
            let upto = next.unwrap_or(self.dirty.first_uncleanable);
            for group in group_segments(&sizes[run.clone()], limits, upto) {
                groups.push(run.start + group.start..run.start + group.end);
            }
        }
        Ok(groups)
    }

    /// Divides `sources` into the runs within which segments may be merged. Normally there is one run.
    ///
    /// Retention deletes whole segments, so merging old records with young ones would keep them too long. With a stated `retention.ms`, and
    /// unlike in Kafka, time is therefore divided into periods, and the largest timestamps of a run are in one period. The periods are
    /// fixed, so repeated merges cannot widen a segment.
    fn runs_by_age_period(&self, sources: &[Arc<Segment>]) -> Result<Vec<std::ops::Range<usize>>> {
        let mut runs = Vec::new();
        let mut start = 0;
        if let Some(age_ms) = self.config.stated_retention_ms()
            && !self.config.rules.follows_kafka
        {
            let mut run_period = None;
            for (at, segment) in sources.iter().enumerate() {
                if segment.size_bytes() == 0 {
                    continue;
                }
                let period = segment.largest_timestamp()?.0 / segment_ms_within(age_ms);
                if run_period.is_some_and(|last| last != period) {
                    runs.push(start..at);
                    start = at;
                }
                run_period = Some(period);
            }
        }
        runs.push(start..sources.len());
        Ok(runs)
    }

    /// The mapping phase: maps each key of the dirty part to its latest offset, until the map is full (tests/spec/cleaner.md 5).
    /// Returns a bitmap of the superseded offsets, which saves the copying phase from hashing most keys again.
    fn map_dirty(&mut self) -> Result<Superseded> {
        let first_dirty = self.dirty.first_dirty;
        let first_uncleanable = self.dirty.first_uncleanable;
        let dirty = segments_between(&self.segments, first_dirty, first_uncleanable).to_vec();
        let bytes = dirty.iter().map(|segment| self.bytes_of(segment)).sum();
        self.reporter.watch.enter(Phase::Mapping, bytes);
        let mut mapping = Mapping {
            transactions: CleanedTransactions::bounded(self.options.held_bytes_max),
            decoder: cleaner_decoder(&self.config, self.options.held_bytes_max),
            keys: Vec::new(),
            superseded: Superseded::new(first_dirty, first_uncleanable, self.options.map_bytes),
            has_txns: false,
        };
        let aborted = self.collect_aborted(first_dirty, first_uncleanable);
        mapping.transactions.add(&aborted);
        for (segment, next) in with_limits(&dirty, first_uncleanable) {
            self.reporter.check()?;
            if self.map_segment(segment, &mut mapping)? == MapSpace::Full {
                break;
            }
            // The whole segment is mapped. Extend the mapped range to the offset before `next`, so that it also covers an offset gap at
            // the end of the segment (KAFKA-8764).
            self.map.set_latest_offset(next + -1);
        }
        // Make the commit markers durable before older records are dropped. Suppose that a transactional record supersedes an older,
        // flushed one, and its commit marker is not synced. If the older record were dropped, a power loss could then remove the marker,
        // and the key would have no committed value left.
        if mapping.has_txns && self.options.purpose == Purpose::Clean {
            self.log.sync_markers()?;
        }
        self.reporter.report()?;
        Ok(mapping.superseded)
    }

    /// Adds the keys of one segment, from the first dirty offset on, to the offset map.
    fn map_segment(&mut self, segment: &Arc<Segment>, mapping: &mut Mapping) -> Result<MapSpace> {
        let start = self.dirty.first_dirty;
        let upper = self.upper_bound(segment);
        let bytes = self.bytes_of(segment);
        let positions = segment.position_near(start, bytes)?..bytes;
        let mut source = Source::new(segment, positions, upper, self.options);
        while let Some(scanned) = source.next()? {
            let header = scanned.header;
            let locate = |e| source.name.locate(e, &scanned);
            let batch = source.reader.bytes_of(&scanned).map_err(locate)?;
            self.stats.mapped_bytes += u64::from(header.size_bytes);
            let mapped = mapping
                .add_batch(&batch, start, &mut self.map, &mut self.stats)
                .map_err(locate)?;
            if mapped == MapSpace::Full {
                return Ok(MapSpace::Full);
            }
            mapping.superseded.note_batch_end(&header);
            // The whole batch is mapped, even if its last records added no key. A batch below `start` is not in the dirty part, and does
            // not count.
            if header.last_offset >= start {
                self.map.set_latest_offset(header.last_offset);
            }
            self.reporter.count_read(u64::from(header.size_bytes))?;
        }
        Ok(MapSpace::Available)
    }

    /// Rewrites a group of segments, and swaps the result in. A dry run only counts.
    fn clean_group(&mut self, group: &[Arc<Segment>], copy: &mut Copying) -> Result<()> {
        debug_assert!(
            self.segments.is_empty(),
            "the segment list would keep replaced files open"
        );
        let Some(last) = group.last() else {
            return Ok(());
        };
        let modified = last.modified()?;
        // The last batch of each known producer is kept, even if it becomes empty.
        let producers = self.log.last_of_producers();
        let mut output = Output::Nowhere;
        // The number of segments at the start of the group that stay in place.
        let mut kept = 0;
        for (i, segment) in group.iter().enumerate() {
            let later = &group[i + 1..];
            // While all earlier segments of the group stay in place, this one may stay too. The first that cannot starts the new files,
            // which then take the rest of the group.
            if i == kept && self.options.purpose == Purpose::Clean {
                output = if self.may_stay(segment, later) {
                    Output::Unchanged(Box::new(Unchanged::new(segment)))
                } else {
                    Output::Files(self.begin_files(segment, modified)?)
                };
            }
            // The offset at which this segment ends. For the last one of the group, it is the offset after its last batch.
            let upper = match later.first() {
                Some(next) => next.base_offset(),
                None => segment.read_next_offset()?,
            };
            let aborted = self.collect_aborted(segment.base_offset(), upper);
            copy.transactions.add(&aborted);
            self.copy_segment(segment, copy, &producers, modified, &mut output)?;
            if let Output::Unchanged(unchanged) = &mut output {
                if unchanged.equals_copy()? {
                    kept += 1;
                } else {
                    output = Output::Files(self.copy_unchanged(segment, unchanged, modified)?);
                }
            }
        }
        let (kept, replaced) = group.split_at(kept);
        if !kept.is_empty() {
            self.log.keep_segments(kept, self.truncations)?;
        }
        if let Output::Files(files) = &mut output {
            let written = files.finish()?;
            self.reporter.wait_for_throttle(written)?;
            if let Some(offset) = copy.rewriter.last_dropped_tombstone.take() {
                (self.before_removal)(offset)?;
            }
            let new = files.hand_over();
            self.reporter.watch.set_phase(Phase::Swapping);
            self.log.replace_segments(new, replaced, self.truncations)?;
            self.reporter.watch.set_phase(Phase::Copying);
        }
        Ok(())
    }

    /// Whether a segment may stay in place if it needs no change. `later` is the rest of its group.
    fn may_stay(&self, segment: &Segment, later: &[Arc<Segment>]) -> bool {
        // A directory with a space budget counts on the space that merges free (`merges_when_compacted`), so none is skipped there.
        let needs_no_merge = later.is_empty()
            || (is_worth_keeping_apart(segment, later) && !self.log.accounts_for_space());
        needs_no_merge && segment.size_bytes() <= self.options.segment_bytes_max
    }

    /// Starts the new segment that takes the place of `first` and the rest of its group.
    fn begin_files(&self, first: &Segment, modified: TimestampMs) -> Result<Box<Files<'a>>> {
        let bytes_max = self.options.segment_bytes_max;
        Files::begin(self.log, first.base_offset(), modified, bytes_max).map(Box::new)
    }

    /// Starts the new segment once `segment` turns out to need a change, and copies the batches that were `unchanged` up to that point.
    fn copy_unchanged(
        &mut self,
        segment: &Segment,
        unchanged: &Unchanged,
        modified: TimestampMs,
    ) -> Result<Box<Files<'a>>> {
        let mut files = self.begin_files(segment, modified)?;
        let upper = self.upper_bound(segment);
        unchanged.copy_to(&mut files, upper, self.options, &mut self.reporter)?;
        Ok(files)
    }

    /// Filters each batch of one segment, and adds what remains to `output`. `modified` is the modification time for new files.
    fn copy_segment(
        &mut self,
        segment: &Arc<Segment>,
        copy: &mut Copying,
        producers: &LastOfProducers,
        modified: TimestampMs,
        output: &mut Output<'a>,
    ) -> Result<()> {
        self.reporter.check()?;
        let legacy_tombstones = if segment.modified()? > copy.legacy_horizon {
            LegacyTombstones::Keep
        } else {
            LegacyTombstones::Drop
        };
        let high_watermark = self.log.high_watermark();
        let now = self.options.now;
        let new_horizon = filter::new_horizon(now, self.config.delete_retention_ms);
        let upper = self.upper_bound(segment);
        let positions = 0..self.bytes_of(segment);
        let mut source = Source::new(segment, positions, upper, self.options);
        while let Some(scanned) = source.next()? {
            let header = scanned.header;
            let locate = |e| source.name.locate(e, &scanned);
            let batch = source.reader.bytes_of(&scanned).map_err(locate)?;
            let is_control = header.attributes.is_control();
            // A data batch gets a `Marker` too, so that the code below handles both alike. It can be discarded if it was aborted.
            let marker = if is_control {
                copy.transactions.on_control(&batch).map_err(locate)?
            } else {
                Marker {
                    can_discard: copy.transactions.on_data(&header),
                    aborted: None,
                }
            };
            let discards_records = filter::discards_records(&header, marker.can_discard, now);
            let last_of_producer = if header.has_producer_id() {
                producers.get(header.producer_id)
            } else {
                None
            };
            let known = last_of_producer.map(|last| match last.data {
                Some(offset) => LastOfProducer::Data(offset),
                None => LastOfProducer::MarkersOf(last.epoch),
            });
            let decision = BatchDecision {
                rule: BatchRule {
                    discards_records,
                    is_control,
                    is_v2: header.is_v2(),
                    horizon: header.delete_horizon(),
                    mapped_upto: self.map.latest_offset(),
                    legacy_tombstones,
                    now,
                },
                retention: filter::batch_retention(
                    &header,
                    known,
                    high_watermark,
                    discards_records,
                ),
                // A marker whose data is gone first gets a delete horizon. A later pass drops it once that horizon is reached.
                starts_horizon: is_control && marker.can_discard,
                new_horizon,
            };
            let remaining = copy
                .rewriter
                .filter(&batch, &decision, &self.map, &mut self.stats)
                .map_err(locate)?;
            if let Output::Unchanged(unchanged) = output {
                // An offset that does not fit in the indexes is left to `Files::add`, which reports it.
                let fits_index = header
                    .last_offset
                    .relative_to(segment.base_offset())
                    .is_some();
                let is_same =
                    |bytes: &[u8]| std::ptr::eq(bytes, batch.bytes()) || bytes == batch.bytes();
                if fits_index && remaining.is_some_and(is_same) {
                    unchanged.add(&scanned, marker.aborted);
                } else {
                    *output = Output::Files(self.copy_unchanged(segment, unchanged, modified)?);
                }
            }
            if let (Output::Files(files), Some(bytes)) = (&mut *output, remaining) {
                let written = files.add(bytes, marker.aborted)?;
                self.reporter.wait_for_throttle(written)?;
            }
            self.reporter.count_read(u64::from(header.size_bytes))?;
        }
        self.reporter.report()
    }
}

/// The state of the copying phase, which is kept from one group to the next.
struct Copying {
    transactions: CleanedTransactions,
    rewriter: Rewriter,
    /// The result of [`Pass::legacy_horizon`].
    legacy_horizon: TimestampMs,
}

/// Returns the segments that may hold offsets in `from..to`. An empty range has none.
fn segments_between(segments: &SegmentList, from: Offset, to: Offset) -> &[Arc<Segment>] {
    if from < to {
        segments.range(from, to)
    } else {
        &[]
    }
}
