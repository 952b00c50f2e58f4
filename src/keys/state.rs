//! The index of one log at one moment: its runs, and a tail in memory for the records after them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::build::end_of;
use super::follow::{Follower, Lane};
use super::gaps::Gaps;
use super::range::Span;
use super::run::Run;
use super::{Direction, Fault, has_all_records, proof};
use crate::error::Result;
use crate::format::key_index::{Gap, Locator, RunId, offset_of, stem_of};
use crate::log::{Log, Version};
use crate::log_table::SpareCursors;
use crate::types::Offset;

/// In a backlog, an offset counts as so many bytes. That is about what its entry takes in the tail.
const BYTES_PER_OFFSET: u64 = 100;

/// Each starts at the end of the one before, and the first at or before the log start offset.
pub(super) type Runs = Arc<[Arc<Run>]>;

pub(super) struct State {
    runs: Runs,
    /// An entry for every record from the end of the runs to the position of the follower, by sort key.
    pub(super) tail: BTreeMap<Vec<u8>, Locator>,
    pub(super) follower: Follower,
    /// No lookup finds a key in these, whichever records it sees. They start as those of the last run. Each value that joins the
    /// tail is excluded, and scans add more.
    pub(super) gaps: Gaps,
    /// Whether the runs may have lost the entries of a key that one of their gaps names.
    pub(super) has_unchecked_gaps: bool,
    /// Replaced whenever the tail starts again.
    pub(super) tail_id: Arc<()>,
    /// That of the log when the runs were last checked against it.
    pub(super) version: Version,
    has_foreign_runs: bool,
    /// The backlog when it last proved impossible to end a run, because a transaction was open or no record followed.
    pub(super) stuck_backlog: u64,
}

impl State {
    /// Opens the files that match the log, as far as they follow each other, and removes the others.
    pub(super) fn load(lane: &Lane, version: Version, rejected: &BTreeSet<RunId>) -> Result<Self> {
        let log = &lane.log;
        let ids = log.key_files().list();
        let mut valid = Vec::new();
        for id in ids.iter().filter(|id| !rejected.contains(id)) {
            match Run::open(log, *id) {
                Ok(run) if matches_log(&run, log)? => valid.push(Arc::new(run)),
                Err(Fault::Failed(error)) => return Err(error),
                _ => {}
            }
        }
        let mut runs: Vec<Arc<Run>> = Vec::new();
        loop {
            let follows = |run: &&Arc<Run>| match runs.last() {
                Some(last) => run.offsets().start == last.offsets().end,
                None => run.offsets().contains(&version.start),
            };
            let following = valid.iter().filter(follows);
            match following.max_by_key(|run| run.offsets().end) {
                Some(longest) => runs.push(Arc::clone(longest)),
                None => break,
            }
        }
        for id in ids {
            if runs.iter().all(|run| run.id() != id) {
                log.key_files().remove(id);
            }
        }
        let mut state = Self {
            runs: Runs::default(),
            tail: BTreeMap::new(),
            follower: Follower::new(version.start),
            gaps: Gaps::default(),
            has_unchecked_gaps: false,
            tail_id: Arc::default(),
            version,
            has_foreign_runs: false,
            stuck_backlog: 0,
        };
        state.set_runs(lane, runs);
        Ok(state)
    }

    pub(super) fn runs(&self) -> &Runs {
        &self.runs
    }

    pub(super) fn runs_end(&self) -> Offset {
        end_of(&self.runs, self.version.start)
    }

    /// Whether it may have a key that the partitioner puts into another lane.
    pub(super) fn has_foreign_keys(&self) -> bool {
        self.has_foreign_runs || self.follower.has_foreign_keys
    }

    /// Replaces the runs. The files of the old ones are removed once no lookup reads them.
    pub(super) fn set_runs(&mut self, lane: &Lane, runs: Vec<Arc<Run>>) {
        let old_end = self.runs_end();
        let old = std::mem::replace(&mut self.runs, runs.into());
        old.iter().for_each(|run| run.set_in_use(false));
        self.runs.iter().for_each(|run| run.set_in_use(true));
        // Entries leave the index only with the first run or with a stale one. A load cannot know what has left.
        let first_id = |runs: &Runs| runs.first().map(|run| run.id());
        let may_have_lost_entries =
            first_id(&old) != first_id(&self.runs) || old.iter().any(|run| run.is_stale());
        self.has_unchecked_gaps = (self.has_unchecked_gaps || may_have_lost_entries)
            && self.runs.iter().any(|run| !run.footer.gaps.is_empty());
        let mut runs = self.runs.iter();
        self.has_foreign_runs = runs.any(|run| run.footer.partitioned_by != lane.count);
        if self.runs_end() != old_end {
            self.stuck_backlog = 0;
            self.restart_tail();
        }
    }

    pub(super) fn restart_tail(&mut self) {
        self.tail.clear();
        self.follower = Follower::new(self.runs_end());
        self.gaps = Gaps::of(self.runs.last().iter().flat_map(|run| &run.footer.gaps));
        self.tail_id = Arc::default();
    }

    /// The entries of the tail in `span`, except for those in gaps.
    pub(super) fn tail_outside_gaps(
        &self,
        mut span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = (&Vec<u8>, &Locator)> {
        let within =
            |span: &Span| (!span.is_empty()).then(|| self.tail.range::<[u8], _>(span.bounds()));
        let mut entries = within(&span);
        std::iter::from_fn(move || {
            loop {
                let entry = direction.next(entries.as_mut()?)?;
                match self.gaps.holding(entry.0) {
                    Some(gap) => {
                        span.resume_at(direction.after_gap(gap).to_vec(), direction);
                        entries = within(&span);
                    }
                    None => return Some(entry),
                }
            }
        })
    }

    /// Adds a gap that a scan has found since the tail has started. It excludes the keys that have got a value meanwhile, and
    /// those whose tombstone is not below `seen_by_all`.
    pub(super) fn add_gap(&mut self, gap: Gap, seen_by_all: Offset) {
        let mut previous = &[][..];
        let excluded: Vec<_> = self
            .tail_outside_gaps(Span::of_gap(&gap), Direction::Forward)
            .filter(|(sort_key, locator)| {
                let is_latest = std::mem::replace(&mut previous, stem_of(sort_key)) != previous;
                is_latest && (!locator.is_tombstone || offset_of(sort_key) >= seen_by_all)
            })
            .map(|(sort_key, _)| stem_of(sort_key).to_vec())
            .collect();
        self.gaps.insert(gap);
        for stem in excluded {
            self.gaps.exclude(&stem);
        }
    }

    /// Whether offsets may now stand for other records than those that it has indexed.
    pub(super) fn is_void_in(&self, version: Version) -> bool {
        version.truncations != self.version.truncations || version.start < self.version.start
    }

    /// Applies the deletions and compactions up to `version`.
    ///
    /// A stale run stays in use, because compaction keeps the latest record of each key at its offset. A lookup that misses a
    /// record nevertheless rejects the run.
    pub(super) fn update(&mut self, lane: &Lane, version: Version) -> Result<()> {
        let log = &lane.log;
        if version.rewrites != self.version.rewrites {
            let segments = log.segments();
            for run in self.runs.iter().filter(|run| !run.is_stale()) {
                if !proof::matches_segments(&run.footer, &segments)? {
                    run.set_stale();
                }
            }
            if log.published().rewrites().below > self.runs_end() {
                self.restart_tail();
            }
        }
        let tail_start = self.runs_end();
        self.version = version;
        let is_kept = |run: &Arc<Run>| run.offsets().end > version.start;
        if !self.runs.iter().all(is_kept) {
            let kept = self.runs.iter().filter(|run| is_kept(run));
            self.set_runs(lane, kept.cloned().collect());
        }
        if tail_start < version.start {
            self.restart_tail();
        }
        Ok(())
    }

    /// What it takes to read the records after the runs: their bytes, and a share for each offset.
    pub(super) fn backlog(&self, log: &Log) -> u64 {
        backlog_after(log, self.runs.last().map(|run| &**run))
    }

    /// Reads the tail up to the present log end offset.
    pub(super) fn read_tail(&mut self, lane: &Lane, cursors: &SpareCursors) -> Result<()> {
        let end = lane.log.end_offset();
        let Self {
            tail,
            follower,
            gaps,
            ..
        } = self;
        if follower.position >= end {
            return Ok(());
        }
        let mut put = |sort_key: &[u8], locator: Locator| {
            if !locator.is_tombstone {
                gaps.exclude(stem_of(sort_key));
            }
            tail.insert(sort_key.to_vec(), locator);
        };
        cursors.with(&lane.log, follower.position, |cursor| {
            while follower.step(lane, cursor, end, &mut put)? {}
            Ok(())
        })
    }
}

/// As [`State::backlog`], if this is the `last` run.
pub(super) fn backlog_after(log: &Log, last: Option<&Run>) -> u64 {
    let start = log.start_offset();
    let end = last.map_or(start, |run| run.offsets().end.max(start));
    let segments = log.segments();
    let later = proof::holding(&segments, &(end..Offset::MAX));
    let covered = last
        .and_then(|run| run.footer.proof.segments.last())
        .filter(|size| {
            later
                .first()
                .is_some_and(|first| first.base_offset() == size.base)
        });
    let bytes: u64 = later.iter().map(|segment| segment.size_bytes()).sum();
    let offsets = u64::try_from(log.end_offset() - end).unwrap_or(0);
    if offsets == 0 {
        return 0;
    }
    bytes
        .saturating_sub(covered.map_or(0, |size| size.bytes))
        .saturating_add(offsets.saturating_mul(BYTES_PER_OFFSET))
}

fn matches_log(run: &Run, log: &Log) -> Result<bool> {
    let footer = &run.footer;
    Ok((footer.has_all_records || !has_all_records(log))
        && footer.offsets.end <= log.end_offset()
        && proof::matches_segments(footer, &log.segments())?
        && log
            .identity()?
            .is_some_and(|identity| proof::matches_identity(footer, &identity)))
}
