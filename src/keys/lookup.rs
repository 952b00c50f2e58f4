//! Finds the entries that answer a get, a scan or a read of one key. Nothing here reads a record.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use super::gaps::Gaps;
use super::merge::Merged;
use super::range::Span;
use super::run::Run;
use super::state::{Runs, State};
use super::walk::{Stretch, Walk};
use super::{Direction, KeyIndex, Outcome};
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

/// Selects the first records of a key in a direction.
pub(super) struct Selection<'a> {
    pub(super) stem: &'a [u8],
    pub(super) offsets: Range<Offset>,
    /// That of the offsets. The entries of a key are sorted from the latest on, so they are read in the opposite one.
    pub(super) direction: Direction,
    pub(super) limit: usize,
}

/// What a lookup takes from the state of a lane, so that it can continue without the lock.
pub(super) struct Snapshot {
    /// That of its tail.
    origin: Origin,
    runs: Runs,
    /// The entries of the tail that the lookup needs, in their order. A reverse scan has them in its own.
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
        let from_key = state
            .tail
            .range::<[u8], _>((Bound::Included(stem), Bound::Unbounded));
        let mut of_key = from_key.take_while(|(sort_key, _)| stem_of(sort_key) == stem);
        Self::new(
            lane,
            state,
            of_key.find(|(sort_key, _)| offset_of(sort_key) < end),
        )
    }

    /// For [`Self::records`] and [`Self::latest`].
    pub(super) fn for_records(
        lane: usize,
        state: &State,
        selection: &Selection<'_>,
        visible: Visible<'_>,
    ) -> Self {
        let end = (visible.end)(lane);
        let latest = in_tail(state, &Span::of_key(selection.stem, Offset::ZERO), end).next();
        let span = Span::of_records(selection.stem, &selection.offsets);
        let first = (selection.direction.opposite())
            .order(in_tail(state, &span, end))
            .filter(|(_, locator)| !(visible.is_expired)(locator.timestamp));
        let mut entries: Vec<_> = first.take(selection.limit).collect();
        if selection.direction == Direction::Forward {
            entries.reverse();
        }
        let latest = latest.filter(|latest| entries.first() != Some(latest));
        Self::new(lane, state, latest.into_iter().chain(entries))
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
        for (index, run) in self.runs.iter().enumerate().rev() {
            if !self.may_have(index, stem, hash)? {
                continue;
            }
            if let Some((offset, locator)) = run.latest(stem, self.origin.version.start)? {
                return Ok(Some(Hit {
                    offset,
                    locator,
                    origin: self.origin_of(run),
                }));
            }
        }
        Ok(None)
    }

    /// The entries of the selected records.
    pub(super) fn records(
        &self,
        selection: &Selection<'_>,
        visible: Visible<'_>,
    ) -> Outcome<Vec<Hit>> {
        let Selection {
            stem,
            direction,
            limit,
            ..
        } = *selection;
        let offsets = selection.offsets.start.max(self.origin.version.start)..selection.offsets.end;
        let is_wanted =
            |hit: &Hit| offsets.contains(&hit.offset) && !(visible.is_expired)(hit.timestamp());
        let tail = direction.opposite().order(self.tail.iter());
        let mut tail = tail.map(|entry| self.hit_in_tail(entry)).filter(is_wanted);
        let mut hits = Vec::new();
        if direction == Direction::Reverse {
            hits.extend(tail.by_ref());
        }
        let hash = KeyHash::of(stem);
        let mut sort_key = Vec::new();
        for (index, run) in direction.order(self.runs.iter().enumerate()) {
            let overlaps = run.offsets().end > offsets.start && run.offsets().start < offsets.end;
            if hits.len() >= limit || !overlaps || !self.may_have(index, stem, hash)? {
                continue;
            }
            let mut entries = run.read_in(Span::of_records(stem, &offsets), direction.opposite());
            while hits.len() < limit
                && let Some(locator) = entries.next(&mut sort_key)?
            {
                let hit = Hit {
                    offset: offset_of(&sort_key),
                    locator,
                    origin: self.origin_of(run),
                };
                hits.extend(Some(hit).filter(is_wanted));
            }
        }
        hits.extend(tail);
        hits.truncate(limit);
        Ok(hits)
    }
}

/// Keeps the latest of each key's `entries`, which may be sorted in either direction.
fn latest_of_each_key<'s>(
    entries: impl Iterator<Item = (&'s Vec<u8>, &'s Locator)>,
) -> impl Iterator<Item = (&'s Vec<u8>, &'s Locator)> {
    let mut entries = entries.peekable();
    std::iter::from_fn(move || {
        let mut latest = entries.next()?;
        while let Some(entry) = entries.next_if(|entry| stem_of(entry.0) == stem_of(latest.0)) {
            latest = std::cmp::min_by_key(latest, entry, |entry| entry.0);
        }
        Some(latest)
    })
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
        direction: Direction,
        end: Offset,
        keys_max: usize,
        skips_gaps: bool,
    ) -> Self {
        let whole = span.clone();
        let gaps = direction.order(state.gaps.within(&whole));
        let mut gaps = gaps.take_while(|_| skips_gaps);
        let copied = Gaps::of(gaps.by_ref().take(keys_max));
        if let Some(gap) = gaps.next() {
            span.stop_at(direction.before_gap(gap).to_vec(), direction);
        }
        let tail: &mut dyn Iterator<Item = _> = if skips_gaps {
            &mut state.tail_outside_gaps(span.clone(), direction)
        } else {
            &mut direction.order(in_tail(state, span, Offset::MAX))
        };
        let mut latest = latest_of_each_key(tail.filter(|(sort_key, _)| offset_of(sort_key) < end));
        let entries = Snapshot::new(lane, state, latest.by_ref().take(keys_max));
        if let Some((sort_key, _)) = latest.next() {
            span.stop_at(direction.before_key(stem_of(sort_key)), direction);
        }
        Self {
            entries,
            gaps: copied,
            tail_id: Arc::clone(&state.tail_id),
        }
    }

    fn walk<'a>(&'a self, span: &'a Span, direction: Direction) -> Outcome<Walk<'a, Origin>> {
        let Snapshot { origin, runs, tail } = &self.entries;
        let mut merged = Merged::new(direction);
        merged.add(*origin, Box::new(tail.iter()))?;
        for run in runs.iter() {
            merged.add(
                self.entries.origin_of(run),
                run.read_in(span.clone(), direction),
            )?;
        }
        Ok(Walk::new(
            merged,
            &self.gaps,
            origin.version.start,
            span.end(direction),
        ))
    }
}

/// The stem of the next key of a lane. The one that a scan reaches first is the greatest.
#[derive(PartialEq, Eq)]
struct NextKey {
    stem: Vec<u8>,
    direction: Direction,
}

impl Ord for NextKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.direction.priority(&self.stem, &other.stem)
    }
}

impl PartialOrd for NextKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Passes the stem and the latest entry of each key that is present in the `walks`, one for each lane, until `visit` returns false.
fn visit_walks(
    walks: &mut [Walk<'_, Origin>],
    direction: Direction,
    visible: Visible<'_>,
    mut visit: impl FnMut(&[u8], &Hit) -> Outcome<bool>,
) -> Outcome<()> {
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
                stems.push((NextKey { stem, direction }, lane));
            }
        }
        while let Some((next, _)) = stems.peek()
            && holders.first().is_none_or(|(first, _)| *first == next.stem)
        {
            holders.extend(stems.pop().map(|(next, lane)| (next.stem, lane)));
        }
        let Some((stem, _)) = holders.first() else {
            return Ok(());
        };
        let latest = holders.iter().filter_map(|(_, lane)| hits[*lane]);
        if let Some(hit) = latest
            .max_by_key(Hit::rank)
            .filter(|hit| hit.is_present(visible))
            && !visit(stem, &hit)?
        {
            return Ok(());
        }
    }
}

impl KeyIndex {
    /// Returns a snapshot of each lane, and shortens `span` to what they all cover.
    fn snapshots_for_scan(
        &self,
        span: &mut Span,
        direction: Direction,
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
                return self.snapshots_for_scan(span, direction, keys_max, visible, false);
            }
            let end = (visible.end)(lane);
            snapshots.push(ScanSnapshot::new(
                lane, &state, span, direction, end, keys_max, skips_gaps,
            ));
        }
        Ok(snapshots)
    }

    /// Passes the stem and the latest entry of each key in `span` that is present, in order, until `visit` returns false. Copies at
    /// most `keys_max` keys of each tail. Returns the part of the span that it has left out because of that.
    pub(super) fn visit_latest(
        &self,
        span: &Span,
        direction: Direction,
        keys_max: usize,
        visible: Visible<'_>,
        visit: impl FnMut(&[u8], &Hit) -> Outcome<bool>,
    ) -> Outcome<Option<Span>> {
        let mut covered = span.clone();
        let snapshots =
            self.snapshots_for_scan(&mut covered, direction, keys_max, visible, true)?;
        let walks = snapshots
            .iter()
            .map(|snapshot| snapshot.walk(&covered, direction));
        let mut walks = walks.collect::<Outcome<Vec<_>>>()?;
        visit_walks(&mut walks, direction, visible, visit)?;
        for (lane, walk) in walks.into_iter().enumerate() {
            let new = walk.finish().into_iter().filter(Stretch::saves_reads);
            let gaps: Vec<_> = new.map(|stretch| stretch.gap).collect();
            if !gaps.is_empty() {
                let seen_by_all = (visible.seen_by_all)(lane);
                self.partitions[lane].add_gaps(gaps, &snapshots[lane].tail_id, seen_by_all);
            }
        }
        let end = covered.end(direction);
        Ok(end.filter(|_| end != span.end(direction)).map(|end| {
            let mut rest = span.clone();
            rest.resume_at(end.to_vec(), direction);
            rest
        }))
    }
}
