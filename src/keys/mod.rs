//! The ordered key index of a topic, which serves a store's gets, scans and reads of one key.
//!
//! It is a cache of the logs. A lookup first indexes what was appended since the last one, so a write does no work for it.
//!
//! The index of a partition is a chain of *runs* and a *tail*. A run is an immutable, sorted file for a range of offsets. It has an
//! entry for each record of a history, or for the latest of each key in a table. The tail is a map in memory for the later records.
//! Runs hold only durable records and ended transactions, so a get can skip an unsynced record and find the one before it.
//!
//! 1. A lookup reads the new records into the tail, and takes a snapshot under the partition's lock.
//! 2. A get searches the runs from the latest on, and a Bloom filter skips those without the key. A scan merges all runs of all
//!    partitions.
//! 3. An entry has the position and a checksum of its record, so one small read returns that, however large its batch is. A
//!    compressed or moved record is read by its offset.
//!
//! The thread `klog-keys` builds a run for each 2 MiB of a topic. It merges a run with all later ones once those have three times its
//! size, so ten million records have about ten runs. A lookup builds runs itself only if more than 8 MiB lack one.
//!
//! After a compaction in the same process, a run is *stale* but stays in use until it is rebuilt, because the latest records keep
//! their offsets. A run that fails a checksum, or has an entry without a record, is rejected and rebuilt.
//!
//! The tables inside a run are those of the crate tantivy-sstable. On a million random keys it builds in 0.4 us per key, and a lookup
//! needs only one block. An `fst` takes 13 us per key to build, and its one checksum would make each start read all of it.

mod build;
mod content;
mod decoded;
mod direction;
mod fetch;
mod follow;
mod gaps;
mod lookup;
mod merge;
mod partition;
mod proof;
mod range;
mod reader;
mod reverse;
mod run;
mod state;
mod upkeep;
mod walk;
mod write;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::format::key_index::{RunId, key_of};
use crate::log::Log;
use crate::log_table::{KeyLookup, KeyState, LatestRecord, SpareCursors};
use crate::types::Offset;

pub(crate) use direction::Direction;
pub(crate) use fetch::Found;
use follow::Lane;
pub(crate) use follow::lane_of;
pub(crate) use lookup::{Hit, Visible};
use lookup::{Selection, Snapshot};
use partition::Partition;
pub use range::KeyRange;
use range::{Span, stem};
pub use reader::KeyReader;
pub(crate) use upkeep::{Scope, Upkeep};

/// The backlog of a topic at which runs are built. It bounds what the first lookup after a kill reads.
pub(crate) const TAIL_BYTES: u64 = 2 << 20;
/// The partitions share that, but each has at least this part.
const TAIL_SHARES_MAX: u64 = 16;
/// How often a call starts again without progress, because a log has changed or a new run was unusable.
const ATTEMPTS_MAX: usize = 20;
/// A round of a scan copies up to so many keys of a tail, under the lock of its partition.
const TAIL_KEYS_MAX: usize = 4096;
/// What a record counts for in a page, beside its own bytes.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// Why a step has no result.
enum Fault {
    Failed(Error),
    /// A log has changed by more than appends. The step can be repeated.
    Changed,
    /// The run cannot be read or written, or has an entry whose record is missing.
    Unusable(RunId),
}

type Outcome<T> = std::result::Result<T, Fault>;

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// Whether the index of a log has all its records, and not only the latest of each key.
fn has_all_records(log: &Log) -> bool {
    log.config().kind() != Some(TopicKind::Table)
}

/// What one call may return. It returns at least one record, if there is one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageSize {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Page<T> {
    pub(crate) records: Vec<T>,
    /// False if more records follow.
    pub(crate) is_last: bool,
}

/// A page that is being filled.
struct Filling<T> {
    records: Vec<T>,
    left: PageSize,
}

impl<T: Found> Filling<T> {
    fn new(size: PageSize) -> Self {
        Self {
            records: Vec::new(),
            left: size,
        }
    }

    /// Adds the record of `hit`, unless the page is full. Returns whether it has.
    fn add(&mut self, index: &KeyIndex, key: &[u8], hit: &Hit) -> Outcome<bool> {
        if !self.records.is_empty() && (self.left.records == 0 || self.left.bytes == 0) {
            return Ok(false);
        }
        let record: T = index.fetch(key, hit)?;
        let bytes = record.bytes() + RECORD_OVERHEAD_BYTES;
        self.left.records = self.left.records.saturating_sub(1);
        self.left.bytes = self.left.bytes.saturating_sub(bytes);
        self.records.push(record);
        Ok(true)
    }

    fn finish(self, is_last: bool) -> Page<T> {
        Page {
            records: self.records,
            is_last,
        }
    }
}

/// The index of all partitions of a topic. A *lane* is the index of a partition among them.
pub(crate) struct KeyIndex {
    partitions: Box<[Partition]>,
    cursors: Arc<SpareCursors>,
}

impl KeyIndex {
    /// Does no I/O. There is at least one log.
    pub(crate) fn new(logs: &[Arc<Log>], tail_bytes: u64, batch_bytes_max: usize) -> Self {
        let cursors = Arc::new(SpareCursors::new(batch_bytes_max));
        let count = u32::try_from(logs.len()).unwrap_or(u32::MAX);
        let share = tail_bytes / TAIL_SHARES_MAX.min(count.into());
        let partitions = logs.iter().enumerate().map(|(index, log)| {
            let log = Arc::clone(log);
            Partition::new(Lane { log, count, index }, &cursors, share)
        });
        Self {
            partitions: partitions.collect(),
            cursors,
        }
    }

    fn log(&self, lane: usize) -> &Arc<Log> {
        &self.partitions[lane].lane.log
    }

    /// Repeats `attempt` until it has a result, and has the unusable runs rebuilt in between.
    fn retrying<T>(&self, mut attempt: impl FnMut() -> Outcome<T>) -> Result<T> {
        let mut attempts = 0;
        let mut failed_partitions = BTreeSet::new();
        while attempts < ATTEMPTS_MAX {
            match attempt() {
                Ok(result) => return Ok(result),
                Err(Fault::Failed(error)) => return Err(error),
                Err(Fault::Changed) => attempts += 1,
                Err(Fault::Unusable(id)) => {
                    let mut partitions = self.partitions.iter();
                    let rejected = partitions.find_map(|partition| partition.reject(id));
                    // The files of all partitions mostly vanish together, and each would otherwise cost an attempt.
                    self.partitions.iter().for_each(Partition::reject_vanished);
                    // Any number of files may be corrupt. Only a partition whose new ones fail too can fail for ever.
                    let is_repeated = rejected
                        .is_none_or(|run| !failed_partitions.insert(run.partition()) && run.is_new);
                    attempts += usize::from(is_repeated);
                }
            }
        }
        let text = format!(
            "the files of topic {} have changed during each of {ATTEMPTS_MAX} attempts to look up keys; repeat the call, and run \
             `klog verify` if this persists",
            self.log(0).partition().topic
        );
        Err(Error::new(ErrorKind::Busy, text))
    }

    /// Passes the lane and the state of each partition that may have `key` to `take`, and then the result to `search`. A store
    /// writes a key to one lane, but other producers may not.
    fn search_lanes<S>(
        &self,
        key: &[u8],
        take: impl Fn(usize, &state::State) -> S,
        mut search: impl FnMut(S) -> Outcome<()>,
    ) -> Outcome<()> {
        let home = lane_of(key, self.partitions.len());
        for (lane, partition) in self.partitions.iter().enumerate() {
            let state = partition.current()?;
            if lane == home || state.has_foreign_keys() {
                let taken = take(lane, &state);
                drop(state);
                search(taken)?;
            }
        }
        Ok(())
    }

    fn find_latest(&self, key: &[u8], visible: Visible<'_>) -> Outcome<Option<Hit>> {
        let stem = stem(key);
        let mut latest = None;
        self.search_lanes(
            key,
            |lane, state| Snapshot::for_latest(lane, state, &stem, (visible.end)(lane)),
            |snapshot| {
                let hits = latest.into_iter().chain(snapshot.latest(&stem)?);
                latest = hits.max_by_key(Hit::rank);
                Ok(())
            },
        )?;
        Ok(latest)
    }

    /// The entry of a key's latest record, even if that is a tombstone or has expired.
    pub(crate) fn latest(&self, key: &[u8]) -> Result<Option<Hit>> {
        self.retrying(|| self.find_latest(key, Visible::ALL))
    }

    /// Returns the latest record of a key if that is present, and its entry in any case.
    pub(crate) fn get<T: Found>(
        &self,
        key: &[u8],
        visible: Visible<'_>,
    ) -> Result<(Option<T>, Option<Hit>)> {
        self.retrying(|| {
            let latest = self.find_latest(key, visible)?;
            let present = latest.filter(|hit| hit.is_present(visible));
            let record = present.map(|hit| self.fetch(key, &hit)).transpose()?;
            Ok((record, latest))
        })
    }

    /// Returns what [`Self::get`] would for the first keys in `range`.
    pub(crate) fn scan<T: Found>(
        &self,
        range: &KeyRange,
        direction: Direction,
        size: PageSize,
        visible: Visible<'_>,
    ) -> Result<Page<T>> {
        let mut rest = Span::of(range, direction);
        let mut page = Filling::new(size);
        let mut is_full = false;
        // It doubles with each round, so that a tail full of tombstones takes few.
        let mut keys_max = size.records.clamp(64, TAIL_KEYS_MAX) + 1;
        while !is_full {
            let resume = self.retrying(|| {
                let count = page.records.len();
                let span = rest.clone();
                let visited =
                    self.visit_latest(&span, direction, keys_max, visible, |stem, hit| {
                        is_full = !page.add(self, &key_of(stem), hit)?;
                        if !is_full {
                            rest.resume_at(direction.after_key(stem), direction);
                        }
                        Ok(!is_full)
                    });
                match visited {
                    // An attempt with progress does not count as failed.
                    Err(Fault::Changed) if page.records.len() > count => Ok(Some(rest.clone())),
                    visited => visited,
                }
            })?;
            match resume {
                Some(span) => rest = span,
                None => break,
            }
            keys_max = (2 * keys_max).min(TAIL_KEYS_MAX + 1);
        }
        Ok(page.finish(!is_full))
    }

    /// Counts the keys that [`Self::scan`] would return. It reads no record, so it first rebuilds the stale runs, which may have
    /// keys that an erasure has removed.
    pub(crate) fn count(&self, range: &KeyRange, visible: Visible<'_>) -> Result<u64> {
        for partition in &self.partitions {
            self.retrying(|| partition.make_exact())?;
        }
        self.retrying(|| {
            let mut count = 0;
            let span = Span::of(range, Direction::Forward);
            self.visit_latest(&span, Direction::Forward, usize::MAX, visible, |_, _| {
                count += 1;
                Ok(true)
            })?;
            Ok(count)
        })
    }

    /// Returns the first records of a key from the offset `start` on, or in reverse the last ones before it. For a condition it
    /// also returns the offset of its latest one at the same moment, which takes another search.
    pub(crate) fn read_key<T: Found>(
        &self,
        key: &[u8],
        start: Offset,
        direction: Direction,
        size: PageSize,
        visible: Visible<'_>,
        is_condition: bool,
    ) -> Result<(Page<T>, Option<Offset>)> {
        if !has_all_records(self.log(0)) {
            return Err(Error::invalid_argument(format!(
                "topic {} is a table, which keeps only the latest record of a key; get that, or use a history",
                self.log(0).partition().topic
            )));
        }
        let stem = stem(key);
        let limit = size.records.min(size.bytes / RECORD_OVERHEAD_BYTES).max(1) + 1;
        let selection = Selection {
            stem: &stem,
            offsets: match direction {
                Direction::Forward => start..Offset::MAX,
                Direction::Reverse => Offset::ZERO..start,
            },
            direction,
            limit,
        };
        self.retrying(|| {
            let mut snapshots = Vec::new();
            self.search_lanes(
                key,
                |lane, state| Snapshot::for_records(lane, state, &selection, visible),
                |snapshot| {
                    snapshots.push(snapshot);
                    Ok(())
                },
            )?;
            let Some(snapshot) = self.only_holder(snapshots, &stem)? else {
                return Ok((Filling::new(size).finish(true), None));
            };
            let hits = snapshot.records(&selection, visible)?;
            let mut page = Filling::new(size);
            for hit in hits.iter().take(limit - 1) {
                if !page.add(self, key, hit)? {
                    break;
                }
            }
            let is_last = page.records.len() == hits.len();
            let latest = if is_condition {
                snapshot.latest(&stem)?
            } else {
                None
            };
            Ok((page.finish(is_last), latest.map(|hit| hit.offset)))
        })
    }

    /// The snapshot of the one lane that may have a key. Offsets do not order the records of several.
    fn only_holder(&self, mut snapshots: Vec<Snapshot>, stem: &[u8]) -> Outcome<Option<Snapshot>> {
        if snapshots.len() == 1 {
            return Ok(snapshots.pop());
        }
        let mut holders = Vec::new();
        for snapshot in snapshots {
            if let Some(hit) = snapshot.latest(stem)? {
                holders.push((self.log(hit.lane()).partition(), snapshot));
            }
        }
        if let [(one, _), (other, _), ..] = &holders[..] {
            return Err(Error::invalid_argument(format!(
                "the key has records in {one} and in {other}, which have no common order; subscribe to the topic instead"
            ))
            .into());
        }
        Ok(holders.pop().map(|(_, snapshot)| snapshot))
    }
}

impl KeyLookup for KeyIndex {
    fn state_of(&self, log: &Arc<Log>, key: &[u8]) -> Result<KeyState> {
        let home = &self.partitions[lane_of(key, self.partitions.len())];
        debug_assert!(Arc::ptr_eq(&home.lane.log, log));
        self.retrying(|| {
            // In this order, so that the lookup sees at least the records below the position.
            let state = home.current()?;
            let version = state.version;
            let end = state.follower.position;
            let open_write = state.follower.last_open_write(&stem(key));
            drop(state);
            let latest = self.find_latest(key, Visible::ALL)?;
            let open_write =
                open_write.filter(|(offset, _)| Some(*offset) > latest.map(|hit| hit.offset));
            Ok(KeyState {
                latest: latest.map(|hit| LatestRecord {
                    partition: self.log(hit.lane()).partition().partition,
                    offset: hit.offset,
                    is_tombstone: hit.is_tombstone(),
                }),
                version,
                end,
                open_writer: open_write.map(|(_, producer)| producer),
            })
        })
    }

    fn cursors(&self) -> &SpareCursors {
        &self.cursors
    }
}

impl fmt::Debug for KeyIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyIndex({})", self.log(0).partition().topic)
    }
}
