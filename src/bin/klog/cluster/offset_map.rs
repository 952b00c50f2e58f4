//! Where the records of a local log are in the cluster, as far as that is known.

use std::collections::BTreeMap;
use std::ops::Range;

use klog::Offset;

/// Local offsets, of which the first `records` are consecutive in the cluster too. The others have no record there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) local: Range<Offset>,
    pub(crate) records: i64,
    /// The cluster's offset of the first record. Without records, no record of a later local offset is before this one.
    pub(crate) target: i64,
}

impl Run {
    pub(crate) fn target_end(&self) -> i64 {
        self.target.saturating_add(self.records)
    }
}

/// Adds a record to the `runs` that precede it.
pub(crate) fn add_record(runs: &mut Vec<Run>, local: Offset, target: i64) {
    match runs.last_mut() {
        Some(last) if last.local.end == local && last.target_end() == target => {
            last.local.end = local.next();
            last.records += 1;
        }
        _ => runs.push(Run {
            local: local..local.next(),
            records: 1,
            target,
        }),
    }
}

/// A local offset in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// A consumer that starts here misses no record from the local offset on.
    pub(crate) offset: i64,
    /// Whether the local offset's own record is there.
    pub(crate) has_record: bool,
}

/// Runs that do not overlap, by their first local offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetMap(BTreeMap<Offset, Run>);

impl OffsetMap {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.0.values()
    }

    /// The last run that starts at or before `local`.
    pub(crate) fn before(&self, local: Offset) -> Option<&Run> {
        self.0.range(..=local).next_back().map(|(_, run)| run)
    }

    /// The first run that starts after `local`.
    pub(crate) fn after(&self, local: Offset) -> Option<&Run> {
        self.0.range(local.next()..).next().map(|(_, run)| run)
    }

    fn holding(&self, local: Offset) -> Option<&Run> {
        self.before(local).filter(|run| local < run.local.end)
    }

    pub(crate) fn get(&self, local: Offset) -> Option<Place> {
        let run = self.holding(local)?;
        let distance = local - run.local.start;
        Some(Place {
            offset: run.target.saturating_add(distance.min(run.records)),
            has_record: distance < run.records,
        })
    }

    pub(crate) fn insert(&mut self, run: Run) {
        if !run.local.is_empty() {
            self.0.insert(run.local.start, run);
        }
    }

    /// Adds the unknown offsets `local`, all of whose records in the cluster are in `runs`, at or after `target`.
    pub(crate) fn cover(&mut self, local: Range<Offset>, target: i64, runs: Vec<Run>) {
        let mut open = Run {
            local: local.clone(),
            records: 0,
            target,
        };
        for run in runs {
            open.local.end = run.local.start;
            self.insert(std::mem::replace(&mut open, run));
        }
        open.local.end = local.end;
        self.insert(open);
    }

    /// Forgets the offsets from `end` on.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.0.split_off(&end);
        if let Some(last) = self.0.values_mut().next_back() {
            last.local.end = last.local.end.min(end);
            last.records = last.records.min(last.local.end - last.local.start);
        }
    }

    /// The runs that hold the `needed` offsets, and the `latest` ones.
    pub(crate) fn reduced(&self, needed: impl Iterator<Item = Offset>, latest: usize) -> Self {
        let mut kept = Self::default();
        let mut last: Option<&Run> = None;
        for offset in needed {
            if last.is_none_or(|run| !run.local.contains(&offset)) {
                last = self.holding(offset);
                last.inspect(|run| kept.insert((*run).clone()));
            }
        }
        for run in self.runs().rev().take(latest) {
            kept.insert(run.clone());
        }
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_without_a_record_leads_to_the_next_one() {
        let mut runs = Vec::new();
        for (local, target) in [(12, 50), (13, 51), (14, 53), (17, 54)] {
            add_record(&mut runs, Offset(local), target);
        }
        let mut map = OffsetMap::default();
        map.cover(Offset(10)..Offset(19), 48, runs);
        let places = |map: &OffsetMap| {
            let place = |local| match map.get(Offset(local)) {
                Some(place) if place.has_record => place.offset.to_string(),
                Some(place) => format!("({})", place.offset),
                None => "-".to_owned(),
            };
            (9..20).map(place).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(places(&map), "- (48) (48) 50 51 53 (54) (54) 54 (55) -");
        let reduced = map.reduced([Offset(13)].into_iter(), 1);
        assert_eq!(places(&reduced), "- - - 50 51 - - - 54 (55) -");
        map.truncate(Offset(13));
        assert_eq!(places(&map), "- (48) (48) 50 - - - - - - -");
    }
}
