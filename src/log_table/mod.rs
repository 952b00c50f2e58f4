//! The log API's `Table`: the latest record of each key in a log or a topic. A store's topics
//! of the kind table do not use it; their index is in `keys`.
//!
//! A table only reads. Each call first indexes what was appended since the last one, so appends do no work for it.
//!
//! The index maps 96 bits of a key's SipHash, and a partition, to an offset. The hash has a random secret per table. A get reads the
//! record and compares its key, so a collision is an error; with a billion keys, the chance of any is below 10^-11.
//!
//! The table's lock is never taken under a lock of the manager or a log.

mod condition;
mod cursor;
mod cursors;
mod index;
mod large;
mod record;
mod source;
mod state;

use std::fmt;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use crate::log::{Cursor, Log, Version};

pub(crate) use condition::{Expected, KeyCondition, KeyLookup, KeyState, LatestRecord};
pub use cursor::TableCursor;
pub(crate) use cursors::SpareCursors;
use index::{Entry, Hash, Hasher};
use large::LargeBatches;
pub use record::TableRecord;
pub(crate) use source::{Catalog, Source};
use state::{ATTEMPTS_MAX, Settings, State};

/// The latest record of each key in a log ([`Log::table`]) or a topic ([`crate::Manager::table`]).
///
/// The index is in memory, at most 40 bytes per key, and the records stay on disk. Every call sees all appends that the manager
/// has acknowledged or, if it is read-only, refreshed. A key whose latest record is a tombstone is absent. Records without a key,
/// and those of open and aborted transactions, are ignored. If several partitions have a key, the record with the highest
/// timestamp is used, and among equal ones that of the highest partition.
///
/// A table is thread-safe, and its clones share the index.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # let manager = klog::Manager::open_dir(dir.path())?;
/// let log = manager.get_or_create_log(&klog::TopicPartition::new("customers", 0), &Default::default())?;
/// let table = log.table(&Default::default())?;
/// log.append_one(Some(b"ada"), Some(b"London"))?;
/// assert_eq!(table.get(b"ada")?.unwrap().value(), b"London");
/// # Ok::<(), klog::Error>(())
/// ```
#[derive(Clone)]
pub struct Table(Arc<Shared>);

struct Shared {
    settings: Settings,
    state: RwLock<State>,
}

/// An entry, and the state of its log when it was the latest one.
struct Candidate {
    entry: Entry,
    log: Arc<Log>,
    version: Version,
}

impl Table {
    /// Builds a table. `check_cancel` is called between reads.
    pub(crate) fn open(
        source: Source,
        bytes_max: usize,
        check_cancel: &dyn Fn() -> Result<()>,
    ) -> Result<Self> {
        let table = Self::empty(Settings {
            source,
            hasher: Hasher::new()?,
            bytes_max,
            only_key: None,
            cursors: SpareCursors::new(0),
            large: LargeBatches::within(bytes_max),
        });
        table
            .0
            .state
            .write()
            .catch_up(&table.0.settings, check_cancel)?;
        Ok(table)
    }

    fn empty(settings: Settings) -> Self {
        Self(Arc::new(Shared {
            settings,
            state: RwLock::default(),
        }))
    }

    /// Returns what [`Self::get`] would for these partitions of one topic, with one scan and no memory for other keys.
    /// `batch_bytes_max` is that of [`crate::CursorOptions`].
    #[doc(hidden)]
    pub fn scan_for(
        logs: Vec<Arc<Log>>,
        key: &[u8],
        batch_bytes_max: usize,
    ) -> Result<Option<TableRecord>> {
        Self::of_logs(logs, Some(key), batch_bytes_max)?.get(key)
    }

    /// As [`Self::scan_for`], for the current records of all keys.
    #[doc(hidden)]
    pub fn scan_all(logs: Vec<Arc<Log>>, batch_bytes_max: usize) -> Result<TableCursor> {
        Self::of_logs(logs, None, batch_bytes_max)?.cursor()
    }

    fn of_logs(
        logs: Vec<Arc<Log>>,
        only_key: Option<&[u8]>,
        batch_bytes_max: usize,
    ) -> Result<Self> {
        let (source, only_key) = (Source::Logs(logs), only_key.map(Into::into));
        Ok(Self::empty(Settings {
            source,
            hasher: Hasher::new()?,
            bytes_max: usize::MAX,
            only_key,
            cursors: SpareCursors::new(batch_bytes_max),
            large: LargeBatches::within(0),
        }))
    }

    /// Returns the latest record of a key, or `None` if the key is absent.
    ///
    /// Fails with CORRUPT_MESSAGE if the record is corrupt, or a batch that the table has not indexed yet, and with LIMIT if new
    /// keys exceed the memory limit. The first call after a truncation or a move reads the log again.
    pub fn get(&self, key: &[u8]) -> Result<Option<TableRecord>> {
        Ok(self.find(self.hash(key), Some(key), |_| Ok(()))?.0)
    }

    /// Returns the number of keys. It reads a log again if compaction may have removed keys that the table still has.
    pub fn count(&self) -> Result<u64> {
        let mut state = self.current()?;
        if !state.is_exact() {
            drop(state);
            let mut writable = self.0.state.write();
            // Once is enough: a key that is removed from now on was there when the call began.
            writable.make_exact();
            writable.catch_up(&self.0.settings, &|| Ok(()))?;
            state = RwLockWriteGuard::downgrade(writable);
        }
        let index = state.index();
        if !index.has_shared_keys() {
            return Ok((index.len() - index.tombstones()) as u64);
        }
        let (mut count, mut undecided) = (0, Vec::new());
        for entries in index
            .keys()
            .filter(|entries| !entries.iter().all(Entry::is_tombstone))
        {
            if entries.iter().any(Entry::is_tombstone) {
                undecided.push(entries[0].hash());
            } else {
                count += 1;
            }
        }
        drop(state);
        for hash in undecided {
            count += u64::from(self.find(hash, None, |_| Ok(()))?.0.is_some());
        }
        Ok(count)
    }

    fn hash(&self, key: &[u8]) -> Hash {
        self.0.settings.hasher.hash(key)
    }

    /// Returns the index, once it covers everything that was appended before the call.
    fn current(&self) -> Result<RwLockReadGuard<'_, State>> {
        let state = self.0.state.read();
        if state.is_current(&self.0.settings) {
            return Ok(state);
        }
        drop(state);
        let mut state = self.0.state.write();
        state.catch_up(&self.0.settings, &|| Ok(()))?;
        Ok(RwLockWriteGuard::downgrade(state))
    }

    /// Returns the latest record with this hash unless it is a tombstone, and what `inspect` saw in the same state of the index.
    /// The record is read without a lock, and must have `key` if that is given.
    fn find<T>(
        &self,
        hash: Hash,
        key: Option<&[u8]>,
        inspect: impl Fn(&State) -> Result<T>,
    ) -> Result<(Option<TableRecord>, T)> {
        let mut failures = 0;
        'again: loop {
            let state = self.current()?;
            let seen = inspect(&state)?;
            let candidates = candidates(&state, state.index().get(hash));
            drop(state);
            let mut latest = None;
            for candidate in candidates {
                let read = self.read(&candidate, key);
                let version = candidate.log.version();
                let has_changed = version != candidate.version;
                failures += usize::from(read.is_err());
                match read {
                    Ok(Some(record)) if version.truncations == candidate.version.truncations => {
                        let rank =
                            |found: &TableRecord| (found.record().timestamp, found.partition());
                        latest = latest.into_iter().chain([record]).max_by_key(rank);
                    }
                    Err(e) if !has_changed || failures == ATTEMPTS_MAX => return Err(e),
                    _ if has_changed || self.0.state.write().invalidate(&candidate.entry) => {
                        continue 'again;
                    }
                    _ => {
                        return Err(candidate.error(
                            ErrorKind::CorruptMessage,
                            "is no longer in its file; run `klog verify`",
                        ));
                    }
                }
            }
            return Ok((latest.filter(|found| found.record().value.is_some()), seen));
        }
    }

    /// Returns `None` if the log no longer has the record.
    fn read(&self, candidate: &Candidate, key: Option<&[u8]>) -> Result<Option<TableRecord>> {
        let Candidate { entry, log, .. } = candidate;
        let large = &self.0.settings.large;
        let read_batch = |cursor: &mut Cursor| {
            cursor.next_records(1)?;
            let found = TableRecord::last_of(cursor).filter(|found| found.offset() == entry.offset);
            Ok(found.inspect(|found| large.note(log, candidate.version, found.batch())))
        };
        let found = match large.read(log, candidate.version, entry.offset) {
            None => self
                .0
                .settings
                .cursors
                .with(log, entry.offset, read_batch)?,
            found => found,
        };
        match found {
            Some(found) if key == Some(found.key()) => Ok(Some(found)),
            Some(found) if self.hash(found.key()) != entry.hash() => Ok(None),
            Some(_) if key.is_some() => Err(candidate.error(
                ErrorKind::Limit,
                "has another key with the same hash; open the table again for new hashes",
            )),
            other => Ok(other),
        }
    }
}

/// The records that decide the value of a key.
fn candidates(state: &State, entries: &[Entry]) -> Vec<Candidate> {
    if entries.iter().all(Entry::is_tombstone) {
        return Vec::new();
    }
    let candidate = |&entry: &Entry| {
        let partition = state
            .partition(entry.partition())
            .filter(|p| entry.offset >= p.version.start)?;
        Some(Candidate {
            entry,
            log: Arc::clone(&partition.log),
            version: partition.version,
        })
    };
    entries.iter().filter_map(candidate).collect()
}

impl Candidate {
    fn error(&self, kind: ErrorKind, problem: &str) -> Error {
        let (offset, partition) = (self.entry.offset, self.log.partition());
        let text = format!(
            "the record that the table has indexed at offset {offset} of {partition} {problem}"
        );
        Error::new(kind, text)
            .in_file(&self.log.dir())
            .in_partition(partition.partition)
            .at_offset(offset)
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Table({})", self.0.settings.source)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_hash_collision_never_returns_the_other_record() {
        let dir = tempfile::tempdir().unwrap();
        let manager = crate::Manager::open_dir(dir.path()).unwrap();
        let log = manager
            .get_or_create_log(
                &crate::TopicPartition::new("t", 0),
                &crate::CreateOptions::default(),
            )
            .unwrap();
        log.append_one(Some(b"a"), Some(b"1")).unwrap();
        let open = || log.table(&crate::TableOptions::default()).unwrap();
        let table = open();
        let error = table
            .find(table.hash(b"a"), Some(b"b"), |_| Ok(()))
            .unwrap_err();
        assert!(
            error.message().contains("another key with the same hash"),
            "{error}"
        );
        assert_ne!(open().hash(b"a"), table.hash(b"a"));
    }
}
