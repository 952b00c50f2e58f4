//! Finds the entries that answer a get, a scan or a read of one key. Nothing here reads a record.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use super::gaps::Gaps;
use super::merge::{Merged, Sorted};
use super::range::{Span, after_stem};
use super::run::Run;
use super::state::{Runs, State};
use super::walk::{Stretch, Walk};
use super::{KeyIndex, Outcome};
use crate::format::key_index::filter::KeyHash;
use crate::format::key_index::{Locator, RunId, offset_of, stem_of};
use crate::log::Version;
use crate::types::{Offset, TimestampMs};

/// Which records a caller sees.
#[derive(Clone, Copy)]
pub(crate) struct Visible<'a> {
    /// For a lane, the offset from which it does not see records. That is at least the durable offset, which only rises.
    pub(crate) end: &'a dyn Fn(usize) -> Offset,
    /// For a lane, the lowest `end` of any caller from now on.
    pub(crate) seen_by_all: &'a dyn Fn(usize) -> Offset,
    pub(crate) is_expired: &'a dyn Fn(TimestampMs) -> bool,
}

impl Visible<'_> {
    pub(crate) const ALL: Self = Self {
        end: &|_| Offset::MAX,
        seen_by_all: &|_| Offset::MAX,
        is_expired: &|_| false,
    };
}

/// Where an entry comes from.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub(super) lane: usize,
    /// `None` for the tail.
    pub(super) run: Option<RunId>,
    /// That of the log when the index had the entry.
    pub(super) version: Version,
}

/// The entry of a record.
#[derive(Clone, Copy)]
pub(crate) struct Hit {
    pub(crate) offset: Offset,
    pub(super) locator: Locator,
    pub(super) origin: Origin,
}

impl Hit {
    pub(crate) fn lane(&self) -> usize {
        self.origin.lane
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        self.locator.is_tombstone
    }

    pub(crate) fn timestamp(&self) -> TimestampMs {
        self.locator.timestamp
    }

    /// Whether a get returns it, if it is the latest of its key.
    pub(super) fn is_present(&self, visible: Visible<'_>) -> bool {
        !self.is_tombstone() && !(visible.is_expired)(self.timestamp())
    }

    /// Of the latest records of a key in several lanes, the one with the highest rank counts.
    pub(super) fn rank(&self) -> (TimestampMs, usize) {
        (self.timestamp(), self.lane())
    }
}

/// What a lookup takes from the state of a lane, so that it can continue without the lock.
pub(super) struct Snapshot {
    /// That of its tail.
    origin: Origin,
    runs: Runs,
    /// The entries of the tail that the lookup needs, in their order.
    tail: Vec<(Vec<u8>, Locator)>,
}

/// The entries of the tail in `span` that are below `end`.
fn in_tail<'s>(
    state: &'s State,
    span: &Span,
    end: Offset,
) -> impl DoubleEndedIterator<Item = (&'s Vec<u8>, &'s Locator)> + use<'s> {
    let entries = (!span.is_empty()).then(|| state.tail.range::<[u8], _>(span.bounds()));
    let entries = entries.into_iter().flatten();
    entries.filter(move |(sort_key, _)| offset_of(sort_key) < end)
}

impl Snapshot {
    fn new<'s>(
        lane: usize,
        state: &State,
        tail: impl IntoIterator<Item = (&'s Vec<u8>, &'s Locator)>,
    ) -> Self {
        let tail = tail.into_iter();
        Self {
            origin: Origin {
                lane,
                run: None,
                version: state.version,
            },
            runs: Arc::clone(state.runs()),
            tail: tail.map(|(key, locator)| (key.clone(), *locator)).collect(),
        }
    }

    /// For [`Self::latest`].
    pub(super) fn for_latest(lane: usize, state: &State, stem: &[u8], end: Offset) -> Self {
        let span = Span::of_key(stem, Offset::ZERO);
        Self::new(lane, state, in_tail(state, &span, end).next())
    }

    /// For [`Self::records`], which returns up to `limit` of them, and for [`Self::latest`].
    pub(super) fn for_records(
        lane: usize,
        state: &State,
        stem: &[u8],
        lowest: Offset,
        limit: usize,
        visible: Visible<'_>,
    ) -> Self {
        let end = (visible.end)(lane);
        let latest = in_tail(state, &Span::of_key(stem, Offset::ZERO), end).next();
        let earliest = in_tail(state, &Span::of_key(stem, lowest), end)
            .rev()
            .filter(|(_, locator)| !(visible.is_expired)(locator.timestamp));
        let mut entries: Vec<_> = earliest.take(limit).collect();
        entries.extend(latest.filter(|latest| entries.last() != Some(latest)));
        Self::new(lane, state, entries.into_iter().rev())
    }

    fn origin_of(&self, run: &Run) -> Origin {
        Origin {
            run: Some(run.id()),
            ..self.origin
        }
    }

    fn hit_in_tail(&self, (sort_key, locator): &(Vec<u8>, Locator)) -> Hit {
        Hit {
            offset: offset_of(sort_key),
            locator: *locator,
            origin: self.origin,
        }
    }

    /// The filter of the first run is not used. That is the largest, and has most keys that are looked up.
    fn may_have(&self, index: usize, stem: &[u8], hash: KeyHash) -> Outcome<bool> {
        Ok(index == 0 || self.runs[index].may_have(stem, hash)?)
    }

    /// The entry of the key's latest record, which may be a tombstone.
    pub(super) fn latest(&self, stem: &[u8]) -> Outcome<Option<Hit>> {
        if let Some(entry) = self.tail.first() {
            return Ok(Some(self.hit_in_tail(entry)));
        }
        let hash = KeyHash::of(stem);
        let mut sort_key = Vec::new();
        for (index, run) in self.runs.iter().enumerate().rev() {
            if !self.may_have(index, stem, hash)? {
                continue;
            }
            let span = Span::of_key(stem, self.origin.version.start);
            if let Some(locator) = run.read(span).next(&mut sort_key)? {
                return Ok(Some(Hit {
                    offset: offset_of(&sort_key),
                    locator,
                    origin: self.origin_of(run),
                }));
            }
        }
        Ok(None)
    }

    /// The entries of the key's first `limit` records from the offset `lowest` on.
    pub(super) fn records(
        &self,
        stem: &[u8],
        lowest: Offset,
        limit: usize,
        visible: Visible<'_>,
    ) -> Outcome<Vec<Hit>> {
        let lowest = lowest.max(self.origin.version.start);
        let is_wanted = |hit: &Hit| hit.offset >= lowest && !(visible.is_expired)(hit.timestamp());
        let hash = KeyHash::of(stem);
        let mut hits = Vec::new();
        for (index, run) in self.runs.iter().enumerate() {
            if hits.len() < limit
                && run.offsets().end > lowest
                && self.may_have(index, stem, hash)?
            {
                run.visit_ascending(stem, lowest, |offset, locator| {
                    let hit = Hit {
                        offset,
                        locator,
                        origin: self.origin_of(run),
                    };
                    hits.extend(Some(hit).filter(is_wanted));
                    hits.len() < limit
                })?;
            }
        }
        let tail = self.tail.iter().rev().map(|entry| self.hit_in_tail(entry));
        hits.extend(tail.filter(is_wanted));
        hits.truncate(limit);
        Ok(hits)
    }
}

/// What a scan takes from the state of a lane.
struct ScanSnapshot {
    entries: Snapshot,
    gaps: Gaps,
    tail_id: Arc<()>,
}

impl ScanSnapshot {
    /// If the lane has more than `keys_max` gaps in `span`, or keys in its tail, that is shortened.
    fn new(
        lane: usize,
        state: &State,
        span: &mut Span,
        end: Offset,
        keys_max: usize,
        skips_gaps: bool,
    ) -> Self {
        let whole = span.clone();
        let mut gaps = state.gaps.within(&whole).take_while(|_| skips_gaps);
        let copied = Gaps::of(gaps.by_ref().take(keys_max));
        if let Some(gap) = gaps.next() {
            span.end_by(gap.from.clone());
        }
        let whole = span.clone();
        let tail: &mut dyn Iterator<Item = _> = if skips_gaps {
            &mut state.tail_outside_gaps(&whole)
        } else {
            &mut in_tail(state, &whole, Offset::MAX)
        };
        let mut previous = &[][..];
        let mut latest = tail.filter(|(sort_key, _)| {
            offset_of(sort_key) < end
                && std::mem::replace(&mut previous, stem_of(sort_key)) != previous
        });
        let entries = Snapshot::new(lane, state, latest.by_ref().take(keys_max));
        if let Some((sort_key, _)) = latest.next() {
            span.end_by(stem_of(sort_key).to_vec());
        }
        Self {
            entries,
            gaps: copied,
            tail_id: Arc::clone(&state.tail_id),
        }
    }

    fn walk<'a>(&'a self, span: &'a Span) -> Outcome<Walk<'a, Origin>> {
        let Snapshot { origin, runs, tail } = &self.entries;
        let mut merged = Merged::new();
        merged.add(*origin, tail.iter())?;
        for run in runs.iter() {
            merged.add(self.entries.origin_of(run), run.read(span.clone()))?;
        }
        Ok(Walk::new(
            merged,
            &self.gaps,
            origin.version.start,
            span.below.as_deref(),
        ))
    }
}

/// Passes the stem and the latest entry of each key that is present in the `walks`, one for each lane, until `visit` returns false.
/// Returns the sort key after that key.
fn visit_walks(
    walks: &mut [Walk<'_, Origin>],
    visible: Visible<'_>,
    mut visit: impl FnMut(&[u8], &Hit) -> Outcome<bool>,
) -> Outcome<Option<Vec<u8>>> {
    // For each lane that has another key, its stem is in the heap and its entry in the list.
    let mut stems = BinaryHeap::new();
    let mut hits = vec![None; walks.len()];
    // The lanes that have the present key, each with a copy of its stem.
    let mut holders: Vec<_> = (0..walks.len()).map(|lane| (Vec::new(), lane)).collect();
    loop {
        for (mut stem, lane) in holders.drain(..) {
            if let Some(latest) = walks[lane].next()? {
                hits[lane] = Some(Hit {
                    offset: latest.offset,
                    locator: latest.locator,
                    origin: latest.tag,
                });
                stem.clone_from(&walks[lane].stem);
                stems.push(Reverse((stem, lane)));
            }
        }
        while let Some(Reverse((stem, _))) = stems.peek()
            && holders.first().is_none_or(|(first, _)| first == stem)
        {
            holders.extend(stems.pop().map(|holder| holder.0));
        }
        let Some((stem, _)) = holders.first() else {
            return Ok(None);
        };
        let latest = holders.iter().filter_map(|(_, lane)| hits[*lane]);
        if let Some(hit) = latest
            .max_by_key(Hit::rank)
            .filter(|hit| hit.is_present(visible))
            && !visit(stem, &hit)?
        {
            return Ok(Some(after_stem(stem)));
        }
    }
}

impl KeyIndex {
    /// Returns a snapshot of each lane, and shortens `span` to what they all cover.
    fn snapshots_for_scan(
        &self,
        span: &mut Span,
        keys_max: usize,
        visible: Visible<'_>,
        skips_gaps: bool,
    ) -> Outcome<Vec<ScanSnapshot>> {
        let mut snapshots = Vec::with_capacity(self.partitions.len());
        for (lane, partition) in self.partitions.iter().enumerate() {
            let state = partition.current()?;
            if skips_gaps && state.has_foreign_keys() {
                // A tombstone may then hide a value in another lane, so no tombstone can be skipped.
                drop(state);
                return self.snapshots_for_scan(span, keys_max, visible, false);
            }
            let end = (visible.end)(lane);
            snapshots.push(ScanSnapshot::new(
                lane, &state, span, end, keys_max, skips_gaps,
            ));
        }
        Ok(snapshots)
    }

    /// Passes the stem and the latest entry of each key in `span` that is present, in order, until `visit` returns false. Copies at
    /// most `keys_max` keys of each tail. Returns the sort key from which the span remains to be visited because of that.
    pub(super) fn visit_latest(
        &self,
        span: &Span,
        keys_max: usize,
        visible: Visible<'_>,
        visit: impl FnMut(&[u8], &Hit) -> Outcome<bool>,
    ) -> Outcome<Option<Vec<u8>>> {
        let mut covered = span.clone();
        let snapshots = self.snapshots_for_scan(&mut covered, keys_max, visible, true)?;
        let walks = snapshots.iter().map(|snapshot| snapshot.walk(&covered));
        let mut walks = walks.collect::<Outcome<Vec<_>>>()?;
        let stopped = visit_walks(&mut walks, visible, visit)?;
        for (lane, walk) in walks.into_iter().enumerate() {
            let new = walk.finish().into_iter().filter(Stretch::saves_reads);
            let gaps: Vec<_> = new.map(|stretch| stretch.gap).collect();
            if !gaps.is_empty() {
                let seen_by_all = (visible.seen_by_all)(lane);
                self.partitions[lane].add_gaps(gaps, &snapshots[lane].tail_id, seen_by_all);
            }
        }
        Ok(stopped.or(covered
            .below
            .filter(|below| span.below.as_ref() != Some(below))))
    }
}
