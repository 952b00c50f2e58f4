//! The index of a table, and how it catches up with its logs.
//!
//! It reads to the log end offset and resolves transactions itself, so that an open one hides no other record. A truncation,
//! a move or a reload starts a partition again. Compaction does not: it can only leave entries whose records no longer exist,
//! which a lookup notices when it reads the record.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cursors::SpareCursors;
use super::index::{Entry, Hash, Hasher, Index};
use super::large::LargeBatches;
use super::source::Source;
use crate::error::{Error, ErrorKind, Result};
use crate::format::control;
use crate::io::sync::Mutex;
use crate::log::{Cursor, Log, RecordSlice, Version};
use crate::types::{Offset, ProducerId};

const RECORDS_AT_ONCE: usize = 256;
/// Obsolete entries are purged when the index has doubled, and has grown by this many entries.
const PURGE_ENTRIES: usize = 4096;
/// How often one call repeats a read that failed while its log changed.
pub(super) const ATTEMPTS_MAX: usize = 20;

/// What may have happened to the records of a partition's entries since it was read from the start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Drift {
    None,
    /// Compaction has removed only records that the table knew to be obsolete, and tombstones.
    Compacted,
    /// Keys may have been erased, or deleted by a tombstone that expired unread.
    KeysRemoved,
    /// The entries must be dropped.
    Replaced,
}

/// The records of an open transaction.
struct Transaction {
    first_offset: Offset,
    entries: Index,
}

/// How far one log is indexed.
pub(super) struct Partition {
    pub(super) log: Arc<Log>,
    pub(super) version: Version,
    /// The next offset to read.
    pub(super) position: Offset,
    open: BTreeMap<ProducerId, Transaction>,
    drift: Drift,
    /// The index has no entry below this offset.
    purged_below: Offset,
}

impl Partition {
    fn new(log: Arc<Log>) -> Self {
        let version = log.version();
        let start = version.start;
        Self {
            log,
            version,
            position: start,
            open: BTreeMap::new(),
            drift: Drift::None,
            purged_below: start,
        }
    }

    fn number(&self) -> i32 {
        self.log.partition().partition
    }

    fn is_current(&self) -> bool {
        self.drift != Drift::Replaced
            && self.position >= self.log.end_offset()
            && self.version == self.log.version()
            && self.check_readable().is_ok()
    }

    fn check_readable(&self) -> Result<()> {
        self.log.check_open()?;
        self.log.published().check_not_blocked()
    }

    /// Applies the changes of the log other than appends.
    fn update_version(&mut self) -> Result<()> {
        let (old, new) = (self.version, self.log.version());
        if new.truncations != old.truncations || new.start < old.start {
            self.drift = Drift::Replaced;
        } else if new.rewrites != old.rewrites {
            self.log.complete_refresh()?;
            let rewrites = self.log.published().rewrites();
            let settled = self
                .open
                .values()
                .map(|txn| txn.first_offset)
                .fold(self.position, Offset::min);
            if rewrites.below > settled {
                // Aborted records and their marker may be gone, and the producer's next marker must not commit them.
                self.open.clear();
                self.position = settled;
            }
            let may_lack_keys = rewrites.below > settled || rewrites.last_erasure > old.rewrites;
            self.drift = self.drift.max(if may_lack_keys {
                Drift::KeysRemoved
            } else {
                Drift::Compacted
            });
        }
        if self.position < new.start {
            self.open.clear();
            self.position = new.start;
        }
        self.version = new;
        Ok(())
    }

    /// A producer whose open transaction has a record of the key above `latest`.
    pub(super) fn open_writer(&self, hash: Hash, latest: Offset) -> Option<ProducerId> {
        let is_later = |entry: &Entry| entry.offset > latest && entry.offset >= self.version.start;
        let found = self
            .open
            .iter()
            .find(|(_, txn)| txn.entries.get(hash).iter().any(is_later));
        found.map(|(producer, _)| *producer)
    }
}

/// What a record does to a table.
#[derive(Clone, Copy)]
enum Change {
    Put(Entry),
    PutUncommitted(ProducerId, Entry),
    EndTransaction {
        producer: ProducerId,
        commit: bool,
        offset: Offset,
    },
}

/// What is fixed when a table is opened.
pub(super) struct Settings {
    pub(super) source: Source,
    pub(super) hasher: Hasher,
    pub(super) bytes_max: usize,
    /// The only key to index, for a single lookup.
    pub(super) only_key: Option<Box<[u8]>>,
    pub(super) cursors: SpareCursors,
    pub(super) large: LargeBatches,
}

#[derive(Default)]
pub(super) struct State {
    index: Index,
    /// Sorted by number.
    partitions: Vec<Partition>,
    /// The [`Source::changes`] when the partitions were listed.
    listed_at: Option<u64>,
    /// The memory of all open transactions.
    open_bytes: usize,
    /// The number of entries at which obsolete ones are purged; 0 until the table has caught up after a purge.
    purge_at: usize,
    /// In a mutex only because a cursor is not `Sync`.
    cursor: Mutex<Option<Box<Cursor>>>,
}

impl State {
    pub(super) fn index(&self) -> &Index {
        &self.index
    }

    pub(super) fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    pub(super) fn partition(&self, number: i32) -> Option<&Partition> {
        position_of(&self.partitions, number).map(|at| &self.partitions[at])
    }

    /// Whether the index covers everything in the logs.
    pub(super) fn is_current(&self, settings: &Settings) -> bool {
        self.listed_at == Some(settings.source.changes())
            && self.partitions.iter().all(Partition::is_current)
    }

    /// Whether every entry that is not a tombstone stands for a record that existed when the table last caught up.
    pub(super) fn is_exact(&self) -> bool {
        self.partitions
            .iter()
            .all(|p| p.drift < Drift::KeysRemoved && p.purged_below == p.version.start)
    }

    /// Drops the entries that [`Self::is_exact`] objects to. The table must catch up afterwards.
    pub(super) fn make_exact(&mut self) {
        self.purge(Drift::KeysRemoved);
    }

    /// Handles an entry whose record is missing. Returns false if no change of the log explains that.
    pub(super) fn invalidate(&mut self, entry: &Entry) -> bool {
        let is_indexed = self.index.get(entry.hash()).contains(entry);
        let Some(at) = position_of(&self.partitions, entry.partition()) else {
            return true;
        };
        let partition = &mut self.partitions[at];
        if !is_indexed {
            return true;
        }
        let drift = &mut partition.drift;
        if *drift == Drift::None {
            return false;
        }
        *drift = Drift::Replaced;
        true
    }

    /// Indexes everything that was appended before the call. After a failure the next call resumes at the same record.
    pub(super) fn catch_up(
        &mut self,
        settings: &Settings,
        check_cancel: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        self.list(&settings.source)?;
        // All partitions first, so that they share one pass over the index.
        self.partitions
            .iter_mut()
            .try_for_each(Partition::update_version)?;
        if (1..self.index.len()).contains(&self.purge_at) {
            let has_many_tombstones = self.index.tombstones() > self.index.len() / 4;
            self.purge(if has_many_tombstones {
                Drift::Compacted
            } else {
                Drift::KeysRemoved
            });
            self.purge_at = 0;
        }
        loop {
            match self.read_all(settings, check_cancel) {
                Ok(()) => break,
                Err(e) if e.kind() != ErrorKind::Limit => return Err(e),
                Err(_) if self.purge(Drift::Compacted) => {}
                Err(_) => return Err(self.limit_error(settings)),
            }
        }
        if self.purge_at == 0 {
            self.purge_at = 2 * self.index.len() + PURGE_ENTRIES;
        }
        Ok(())
    }

    fn limit_error(&self, settings: &Settings) -> Error {
        let open = self.partitions.iter().flat_map(|p| p.open.values());
        let keys = self.index.len() + open.map(|txn| txn.entries.len()).sum::<usize>();
        let text = format!(
            "the table of {} has reached its memory limit of {} bytes at {keys} keys; open it with a higher max_bytes, and allow 40 \
             bytes per key",
            settings.source, settings.bytes_max
        );
        Error::new(ErrorKind::Limit, text)
    }

    /// Adds the partitions that were created, and drops those that were deleted.
    fn list(&mut self, source: &Source) -> Result<()> {
        let changes = source.changes();
        if self.listed_at == Some(changes) {
            return Ok(());
        }
        let logs: BTreeMap<_, _> = source
            .logs()?
            .into_iter()
            .map(|log| (log.partition().partition, log))
            .collect();
        let before = self.partitions.len();
        self.partitions.retain(|p| {
            logs.get(&p.number())
                .is_some_and(|log| Arc::ptr_eq(log, &p.log))
        });
        if self.partitions.len() < before {
            self.index
                .retain(|entry| position_of(&self.partitions, entry.partition()).is_some());
        }
        let new = logs
            .into_iter()
            .filter(|(number, _)| self.partition(*number).is_none());
        let new: Vec<_> = new.map(|(_, log)| Partition::new(log)).collect();
        self.partitions.extend(new);
        self.partitions.sort_by_key(Partition::number);
        self.listed_at = Some(changes);
        Ok(())
    }

    /// Drops the entries below the log start offsets, and starts the partitions with at least this drift again. Returns whether
    /// there was anything to do.
    fn purge(&mut self, drift: Drift) -> bool {
        let partitions = &mut self.partitions;
        if partitions
            .iter()
            .all(|p| p.drift < drift && p.purged_below == p.version.start)
        {
            return false;
        }
        self.index.retain(|entry| {
            let partition = position_of(partitions, entry.partition()).map(|at| &partitions[at]);
            partition.is_some_and(|p| p.drift < drift && entry.offset >= p.version.start)
        });
        for partition in partitions {
            partition.purged_below = partition.version.start;
            if partition.drift >= drift {
                *partition = Partition::new(Arc::clone(&partition.log));
            }
        }
        true
    }

    fn read_all(
        &mut self,
        settings: &Settings,
        check_cancel: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        check_cancel()?;
        for at in 0..self.partitions.len() {
            let mut failures = 0;
            while !self.partitions[at].is_current() {
                self.partitions[at].update_version()?;
                if self.partitions[at].drift == Drift::Replaced {
                    self.purge(Drift::Replaced);
                }
                let read = self.read(at, settings, check_cancel);
                let partition = &self.partitions[at];
                failures += usize::from(read.is_err());
                if partition.version == partition.log.version() || failures == ATTEMPTS_MAX {
                    read?;
                    break;
                }
            }
        }
        Ok(())
    }

    /// Indexes a partition up to its present end, or until its version changes.
    fn read(
        &mut self,
        at: usize,
        settings: &Settings,
        check_cancel: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        if self.open_bytes > 0 {
            // Partitions may have dropped their transactions.
            let open = self.partitions.iter().flat_map(|p| p.open.values());
            self.open_bytes = open.map(|txn| txn.entries.bytes()).sum();
        }
        let partition = &self.partitions[at];
        partition.log.complete_refresh()?;
        partition.check_readable()?;
        let (number, version, end) = (
            partition.number(),
            partition.version,
            partition.log.end_offset(),
        );
        let mut cursor = settings.cursors.at(
            self.cursor.get_mut().take(),
            &partition.log,
            partition.position,
        );
        let log = Arc::clone(&partition.log);
        let mut changes = Vec::new();
        while self.partitions[at].position < end {
            check_cancel()?;
            let records = cursor.next_records(RECORDS_AT_ONCE)?;
            let is_at_end = records.is_empty();
            for index in [0, records.len().saturating_sub(1)] {
                records
                    .batch_of(index)
                    .inspect(|batch| settings.large.note(&log, version, batch));
            }
            decode(records, number, settings, &mut changes)?;
            if cursor.log().version() != version {
                break;
            }
            self.index
                .prefetch(changes.iter().filter_map(|change| match change {
                    Change::Put(entry) => Some(*entry),
                    _ => None,
                }));
            for change in changes.drain(..) {
                self.partitions[at].position = self.apply(at, change, settings)?.saturating_next();
            }
            self.partitions[at].position = cursor.position();
            if is_at_end {
                break;
            }
        }
        *self.cursor.get_mut() = Some(cursor);
        self.partitions[at].check_readable()
    }

    /// Returns the offset of the change. A change that has failed can be applied again.
    #[inline]
    fn apply(&mut self, at: usize, change: Change, settings: &Settings) -> Result<Offset> {
        let (index, Partition { open, version, .. }) = (&mut self.index, &mut self.partitions[at]);
        let bytes_max = settings.bytes_max.saturating_sub(self.open_bytes);
        // A tombstone is kept if it may supersede a record of another partition, or one that is committed later.
        let put = |index: &mut Index, entry: Entry, others_open: usize| {
            if entry.is_tombstone() && others_open == 0 && settings.source.is_one_log() {
                index.remove(entry);
                return Ok(());
            }
            index.put(entry, bytes_max)
        };
        match change {
            Change::Put(entry) => put(index, entry, open.len()).map(|()| entry.offset),
            Change::PutUncommitted(producer, entry) => {
                let new = || Transaction {
                    first_offset: entry.offset,
                    entries: Index::default(),
                };
                let entries = &mut open.entry(producer).or_insert_with(new).entries;
                let before = entries.bytes();
                entries.put(entry, bytes_max.saturating_sub(index.bytes()) + before)?;
                self.open_bytes += entries.bytes() - before;
                Ok(entry.offset)
            }
            Change::EndTransaction {
                producer,
                commit,
                offset,
            } => {
                if let Some(txn) = open.get(&producer).filter(|_| commit) {
                    index.reserve_for(&txn.entries, bytes_max)?;
                    let entries = txn.entries.keys().flatten();
                    for entry in entries.filter(|entry| entry.offset >= version.start) {
                        put(index, *entry, open.len() - 1)?;
                    }
                }
                let ended = open.remove(&producer);
                self.open_bytes -= ended.map_or(0, |txn| txn.entries.bytes());
                Ok(offset)
            }
        }
    }
}

fn position_of(partitions: &[Partition], number: i32) -> Option<usize> {
    partitions
        .binary_search_by_key(&number, Partition::number)
        .ok()
}

/// Adds the changes that `records` make.
fn decode(
    records: RecordSlice<'_>,
    partition: i32,
    settings: &Settings,
    changes: &mut Vec<Change>,
) -> Result<()> {
    for (at, record) in records.iter().enumerate() {
        let producer = || {
            records
                .batch_of(at)
                .filter(|batch| batch.has_producer_id())
                .map(|batch| batch.producer_id)
        };
        let offset = record.offset;
        if record.is_control {
            if let Some(producer) = producer() {
                let kind = control::parse_key(record.key)
                    .map_err(|e| e.in_partition(partition).at_offset(offset))?
                    .control_type;
                if matches!(kind, control::COMMIT | control::ABORT) {
                    changes.push(Change::EndTransaction {
                        producer,
                        commit: kind == control::COMMIT,
                        offset,
                    });
                }
            }
        } else if let Some(key) = record
            .key
            .filter(|&key| settings.only_key.as_deref().is_none_or(|only| only == key))
        {
            let entry = Entry::new(
                settings.hasher.hash(key),
                partition,
                offset,
                record.value.is_none(),
            );
            changes.push(match record.is_transactional.then(producer).flatten() {
                Some(producer) => Change::PutUncommitted(producer, entry),
                None => Change::Put(entry),
            });
        }
    }
    Ok(())
}
