//! Builds runs, from the records of a log or from other runs. It does not lock or change the state of an index.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::follow::{Follower, Lane};
use super::gaps::{self, GAP_ENTRIES_MIN, Gaps, STORED_GAPS_MAX};
use super::merge::Merged;
use super::range::Span;
use super::run::Run;
use super::walk::Walk;
use super::write::RunWriter;
use super::{Direction, Fault, Outcome, has_all_records, proof};
use crate::error::{Error, ErrorKind, Result};
use crate::format::key_index::{Footer, Gap, Locator, Proof, offset_of, stem_of};
use crate::io::sync::Mutex;
use crate::log_table::SpareCursors;
use crate::types::{Offset, to_usize};

/// The memory in which entries are sorted.
const SORT_BYTES: usize = 6 << 20;
/// A run is merged with all later ones once those have so many times its size.
const MERGE_RATIO: u64 = 3;
/// With more runs, whoever adds one merges at once.
pub(super) const RUNS_MAX: usize = 32;
const KEY_BYTES_PER_STEP: usize = 512 << 10;

pub(super) struct Builder<'a> {
    pub(super) lane: &'a Lane,
    pub(super) cursors: &'a SpareCursors,
    /// Whether a run may be kept in memory if its file cannot be written.
    pub(super) may_use_memory: bool,
    /// Where scans have found gaps. The next run takes these.
    pub(super) found_gaps: &'a Mutex<BTreeSet<Vec<u8>>>,
    /// Runs between the steps of the work, and can end it.
    pub(super) between: &'a dyn Fn() -> Result<()>,
}

/// An entry whose sort key is a range of a shared buffer.
struct Unsorted {
    sort_key: Range<usize>,
    locator: Locator,
}

/// The offset after the last of the `runs`, or the log start offset.
pub(super) fn end_of(runs: &[Arc<Run>], start: Offset) -> Offset {
    runs.last().map_or(start, |last| last.offsets().end)
}

/// The index from which the `runs` should be merged into one of at most `bytes_max`.
pub(super) fn due_for_merge(runs: &[Arc<Run>], bytes_max: u64) -> Option<usize> {
    let mut later = 0;
    let mut first = None;
    for (index, run) in runs.iter().enumerate().rev() {
        let own = run.bytes();
        if own + later > bytes_max {
            break;
        }
        if own * MERGE_RATIO <= later {
            first = Some(index);
        }
        later += own;
    }
    first
}

impl Builder<'_> {
    /// The offset below which a run may have records. A get can then ignore the unsynced ones, and find the record before them.
    pub(super) fn limit(&self) -> Offset {
        let log = &self.lane.log;
        if log.has_read_only_manager() {
            log.end_offset()
        } else {
            log.published().durable_offset().min(log.end_offset())
        }
    }

    /// Adds runs until they reach `until`, or no more can end.
    pub(super) fn extend(&self, runs: &mut Vec<Arc<Run>>, until: Offset) -> Outcome<()> {
        loop {
            let start = self.lane.log.version().start;
            runs.retain(|run| run.offsets().end > start);
            let base = end_of(runs, start);
            if base >= until {
                return Ok(());
            }
            let Some(run) = self.read_log(runs, base)? else {
                return Ok(());
            };
            runs.push(Arc::new(run));
            if let Some(first) = due_for_merge(runs, u64::MAX).filter(|_| runs.len() > RUNS_MAX) {
                let merged = self.merge(&runs[first..])?;
                runs.splice(first.., [Arc::new(merged)]);
            }
        }
    }

    /// Builds one run of the records from `base` on, which follows the `earlier` ones.
    fn read_log(&self, earlier: &[Arc<Run>], base: Offset) -> Outcome<Option<Run>> {
        let log = &self.lane.log;
        let limit = self.limit();
        if base >= limit {
            return Ok(None);
        }
        let segments = log.segments();
        let mut follower = Follower::new(base);
        let mut sort_keys = Vec::new();
        let mut entries = Vec::new();
        self.cursors.with(log, base, |cursor| {
            while follower.step(self.lane, cursor, limit, |sort_key, locator| {
                let start = sort_keys.len();
                sort_keys.extend_from_slice(sort_key);
                let sort_key = start..sort_keys.len();
                entries.push(Unsorted { sort_key, locator });
            })? {
                (self.between)()?;
                let bytes = sort_keys.len() + size_of_val(&entries[..]);
                if bytes >= SORT_BYTES && follower.boundary.is_some() {
                    break;
                }
            }
            Ok::<_, Error>(())
        })?;
        let Some(boundary) = follower.boundary else {
            return Ok(None);
        };
        entries.truncate(boundary.entries);
        let sort_key = |entry: &Unsorted| &sort_keys[entry.sort_key.clone()];
        entries.sort_unstable_by(|a, b| sort_key(a).cmp(sort_key(b)));
        let offsets = base..boundary.offset;
        let proof = proof::of(log, &segments, &offsets)?;
        // The list keeps segments open that are removed meanwhile.
        drop(segments);
        let entries: Vec<_> = entries
            .iter()
            .map(|entry| (sort_key(entry), entry.locator))
            .collect();
        let gaps = self.find_gaps(earlier, &entries)?;
        let footer = self.footer(offsets, proof, follower.has_foreign_keys, gaps);
        let estimate = sort_keys.len() + entries.len() * Locator::BYTES;
        let run = self.write(&footer, estimate as u64, |writer| {
            let mut all = entries.iter();
            all.try_for_each(|(sort_key, locator)| writer.add(sort_key, *locator))
        })?;
        Ok(Some(run))
    }

    /// The gaps for a run of these sorted `entries`.
    ///
    /// A search of all keys would make each run cost as much as the whole index. So it only follows the deleted keys from a few
    /// starts: the earlier gaps, those that scans have found, and a sample of the new tombstones.
    fn find_gaps(&self, earlier: &[Arc<Run>], entries: &[(&[u8], Locator)]) -> Outcome<Vec<Gap>> {
        let mut known = Gaps::of(earlier.last().iter().flat_map(|run| &run.footer.gaps));
        let mut tombstones = Vec::new();
        for of_key in entries.chunk_by(|a, b| stem_of(a.0) == stem_of(b.0)) {
            let (sort_key, latest) = of_key[0];
            if latest.is_tombstone {
                tombstones.push(stem_of(sort_key));
            } else {
                known.exclude(stem_of(sort_key));
            }
        }
        let mut starts = std::mem::take(&mut *self.found_gaps.lock());
        starts.extend(known.within(&Span::default()).map(|gap| gap.from.clone()));
        let stride = (tombstones.len() / STORED_GAPS_MAX).max(to_usize(GAP_ENTRIES_MIN));
        starts.extend(tombstones.iter().step_by(stride).map(|stem| stem.to_vec()));
        if starts.is_empty() {
            return Ok(Vec::new());
        }
        let mut merged = Merged::new(Direction::Forward);
        merged.add((), Box::new(entries.iter()))?;
        for run in earlier {
            merged.add((), Box::new(run.read(Span::default())))?;
        }
        // Only tombstones count, because a power cut can undo a rise of the log start offset.
        let mut walk = Walk::new(merged, &known, Offset::ZERO, None);
        let mut step_bytes = 0;
        for start in starts {
            if !walk.skip_to(&start)? {
                continue;
            }
            while walk
                .next()?
                .is_some_and(|latest| latest.locator.is_tombstone)
            {
                self.count_step(&mut step_bytes, walk.stem.len())?;
            }
        }
        let stretches = walk.finish().into_iter();
        Ok(gaps::largest(
            stretches.map(|stretch| stretch.gap).collect(),
        ))
    }

    /// Adds the bytes of a key to those of the present step, and ends that when it is full.
    fn count_step(&self, step_bytes: &mut usize, key_bytes: usize) -> Result<()> {
        *step_bytes += key_bytes;
        if *step_bytes < KEY_BYTES_PER_STEP {
            return Ok(());
        }
        *step_bytes = 0;
        (self.between)()
    }

    /// Builds one run from consecutive ones.
    pub(super) fn merge(&self, runs: &[Arc<Run>]) -> Outcome<Run> {
        let log = &self.lane.log;
        let offsets = runs[0].offsets().start..end_of(runs, Offset::ZERO);
        let segments = log.segments();
        let mut is_stale = false;
        for run in runs {
            is_stale |= run.is_stale() || !proof::matches_segments(&run.footer, &segments)?;
        }
        let proof = if is_stale {
            Proof::default()
        } else {
            proof::of(log, &segments, &offsets)?
        };
        // The list keeps segments open that are removed meanwhile.
        drop(segments);
        let has_foreign_keys = runs
            .iter()
            .any(|run| run.footer.partitioned_by != self.lane.count);
        let gaps = runs.last().map(|last| last.footer.gaps.clone());
        let footer = self.footer(offsets, proof, has_foreign_keys, gaps.unwrap_or_default());
        let start = log.version().start;
        let estimate = runs.iter().map(|run| run.bytes()).sum();
        let merged = self.write(&footer, estimate, |writer| {
            let mut merged = Merged::new(Direction::Forward);
            for run in runs {
                merged.add((), Box::new(run.read(Span::default())))?;
            }
            let mut step_bytes = 0;
            while let Some(head) = merged.peek() {
                if offset_of(&head.sort_key) >= start {
                    writer.add(&head.sort_key, head.locator)?;
                }
                self.count_step(&mut step_bytes, head.sort_key.len())?;
                merged.advance()?;
            }
            Ok(())
        })?;
        if is_stale {
            merged.set_stale();
        }
        Ok(merged)
    }

    fn footer(
        &self,
        offsets: Range<Offset>,
        proof: Proof,
        has_foreign_keys: bool,
        gaps: Vec<Gap>,
    ) -> Footer {
        Footer {
            offsets,
            has_all_records: has_all_records(&self.lane.log),
            partitioned_by: if has_foreign_keys { 0 } else { self.lane.count },
            proof,
            sections: Vec::new(),
            gaps,
        }
    }

    /// Writes the entries that `fill` adds into a file, or else into memory.
    fn write(
        &self,
        footer: &Footer,
        estimated_bytes: u64,
        fill: impl Fn(&mut RunWriter<'_>) -> Outcome<()>,
    ) -> Outcome<Run> {
        let log = &self.lane.log;
        if log.key_files().has_space(estimated_bytes) {
            let mut writer = RunWriter::new(log, footer.clone(), false)?;
            let own = writer.id();
            match fill(&mut writer).and_then(|()| writer.finish()) {
                Err(Fault::Unusable(id)) if id == own => log.key_files().pause(),
                written => return written,
            }
        }
        if !self.may_use_memory {
            let text = "no space is spare for the key index";
            return Err(Error::new(ErrorKind::NoSpace, text).into());
        }
        let mut writer = RunWriter::new(log, footer.clone(), true)?;
        fill(&mut writer)?;
        writer.finish()
    }
}
