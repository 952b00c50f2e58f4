//! Builds runs, from the records of a log or from other runs. It takes no lock, and changes no index.

use std::ops::Range;
use std::sync::Arc;

use super::follow::{Follower, Lane};
use super::merge::Merged;
use super::range::Span;
use super::run::Run;
use super::write::RunWriter;
use super::{Fault, Outcome, has_all_records, proof};
use crate::error::{Error, ErrorKind, Result};
use crate::format::key_index::{Footer, Locator, Proof, offset_of};
use crate::log_table::SpareCursors;
use crate::types::Offset;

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
        if log.is_followed() {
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
            let Some(run) = self.read_log(base)? else {
                return Ok(());
            };
            runs.push(Arc::new(run));
            if let Some(first) = due_for_merge(runs, u64::MAX).filter(|_| runs.len() > RUNS_MAX) {
                let merged = self.merge(&runs[first..])?;
                runs.splice(first.., [Arc::new(merged)]);
            }
        }
    }

    /// Builds one run of the records from `base` on.
    fn read_log(&self, base: Offset) -> Outcome<Option<Run>> {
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
        let footer = self.footer(offsets, proof, follower.has_foreign_keys);
        let estimate = sort_keys.len() + entries.len() * Locator::BYTES;
        let run = self.write(&footer, estimate as u64, |writer| {
            let mut all = entries.iter();
            all.try_for_each(|entry| writer.add(sort_key(entry), entry.locator))
        })?;
        Ok(Some(run))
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
        let has_foreign_keys = runs
            .iter()
            .any(|run| run.footer.partitioned_by != self.lane.count);
        let footer = self.footer(offsets, proof, has_foreign_keys);
        let start = log.version().start;
        let estimate = runs.iter().map(|run| run.bytes()).sum();
        let merged = self.write(&footer, estimate, |writer| {
            let mut merged = Merged::new();
            for run in runs {
                merged.add((), run.read(Span::default()))?;
            }
            let mut step_bytes = 0;
            while let Some(head) = merged.peek() {
                if offset_of(&head.sort_key) >= start {
                    writer.add(&head.sort_key, head.locator)?;
                }
                step_bytes += head.sort_key.len();
                merged.advance()?;
                if step_bytes >= KEY_BYTES_PER_STEP {
                    step_bytes = 0;
                    (self.between)()?;
                }
            }
            Ok(())
        })?;
        if is_stale {
            merged.set_stale();
        }
        Ok(merged)
    }

    fn footer(&self, offsets: Range<Offset>, proof: Proof, has_foreign_keys: bool) -> Footer {
        Footer {
            offsets,
            has_all_records: has_all_records(&self.lane.log),
            partitioned_by: if has_foreign_keys { 0 } else { self.lane.count },
            proof,
            sections: Vec::new(),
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
