//! Writes the redo journal of a log directory, which makes an atomic write to several logs durable with one sync. `format/journal.rs`
//! describes the file, and `redo.rs` replays it after a crash.
//!
//! Each entry holds the batches of one write, and has a sequence number. The entry is needed until its *targets*, the segments that receive
//! these batches, are synced. The file's header names the first sequence number to replay. Advancing that number past an entry makes the
//! entry *obsolete*, and its space can be reused. A *checkpoint* of the journal syncs all targets and makes all entries obsolete.
//!
//! The file has two halves. New entries fill the *current* half. Meanwhile the targets of the other, *older* half are synced a few at a
//! time, and then its entries are made obsolete. A write therefore seldom waits for more than one sync besides its own.
//!
//! An *oversized* entry is larger than a half. It is written alone, at the start of the file, and may grow the file beyond its normal
//! capacity.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Weak};

use super::DirHealth;
use crate::error::{Error, ErrorKind, Result};
use crate::format::journal::{self, ALIGNMENT, ENTRIES_AT, FILE};
use crate::format::uuid::Uuid;
use crate::io::sync::MutexGuard;
use crate::io::{
    File, FileLock, FileSystem, OpenMode, Pages, Request, exists, remove_file_if_exists,
    write_zeros,
};
use crate::segment::Segment;
use crate::types::{Offset, TopicPartition, to_usize};

/// The file doubles in size when it grows, but gains at most this many spare bytes at a time.
const GROWTH_BYTES_MAX: u64 = 512 << 10;
/// How many segments start their write-back together, so that their syncs overlap.
const OVERLAPPED_SYNCS: usize = 16;

/// A segment that a journal entry writes to.
#[derive(Debug)]
struct Target {
    partition: TopicPartition,
    base: Offset,
    /// The reference is weak, because a segment that has been dropped needs no sync.
    segment: Weak<Segment>,
}

/// The open journal file of a directory.
#[derive(Debug)]
pub(super) struct JournalFile {
    file: Arc<dyn File>,
    len: u64,
    /// The random, nonzero value with which each entry of this file starts. A replay finds the entries by it.
    salt: u64,
    /// The size of each half.
    half_bytes: u64,
    /// The file position of the next entry.
    position: u64,
    next_sequence: u64,
    /// The file position at which the current half starts.
    half_start: u64,
    /// The sequence number of the first entry in the current half.
    half_first_sequence: u64,
    /// The targets of the current half, keyed by the memory address of the segment.
    current: BTreeMap<usize, Target>,
    /// The targets of the other half. They are kept until a durable header has made its entries obsolete.
    older: Vec<Target>,
    /// How many of `older`, from its start, are synced.
    older_synced: usize,
    /// The lock on `journal::LOCK_FILE`, held for as long as the journal is open.
    _lock: Box<dyn FileLock>,
}

/// Holds the lock of a directory's journal. This lock is taken after the append locks.
pub(crate) struct Journal<'a> {
    health: &'a DirHealth,
    /// `None` while there is no file.
    open: MutexGuard<'a, Option<JournalFile>>,
}

impl DirHealth {
    pub(crate) fn journal(&self) -> Journal<'_> {
        Journal {
            health: self,
            open: self.journal.lock(),
        }
    }
}

impl Journal<'_> {
    /// Returns the disk space that an entry of `bytes` needs. The fields of the request are:
    ///
    /// - `bytes`: the least by which the file must grow.
    /// - `transient`: the part of that growth beyond the normal capacity, which [`Self::trim`] frees again.
    /// - `reused`: the part of the present file that it needs.
    pub(crate) fn request_for(&self, bytes: u64) -> Request {
        let len = self.len();
        let growth = (ENTRIES_AT + bytes).saturating_sub(len);
        let beyond_capacity = bytes.saturating_sub(self.health.space().journal_bytes());
        Request {
            bytes: growth,
            transient: growth.min(beyond_capacity),
            reused: len.min(ENTRIES_AT + bytes),
            ..Request::default()
        }
    }

    /// Writes and syncs an entry. The caller must write the entry's batches to the `targets` before it releases the lock. After a
    /// failure the entry is not in the journal, unless the directory has gone offline.
    pub(crate) fn commit<'t>(
        &mut self,
        fs: &dyn FileSystem,
        entry: &mut [u8],
        targets: impl Iterator<Item = (&'t TopicPartition, &'t Arc<Segment>)>,
    ) -> Result<()> {
        let health = self.health;
        let record_error = |e| health.record_error(e);
        health.check()?;
        let open = match &mut *self.open {
            Some(open) => open,
            none => none.insert(JournalFile::create(fs, health).map_err(record_error)?),
        };
        // The segments have allocated disk space for this write, but power loss frees that space, and another program may take it before
        // the replay. The replay then depends on the directory's reserve, which must therefore be durable first.
        health.space().sync_reserve().map_err(record_error)?;
        // The pool of file descriptors must not close the file between the write and the sync.
        let _stays_open = open.file.keep_open().map_err(record_error)?;
        let bytes = entry.len().next_multiple_of(ALIGNMENT) as u64;
        open.make_space(bytes, health).map_err(record_error)?;
        debug_assert!(
            open.position >= ENTRIES_AT && open.position + bytes <= open.len,
            "an entry must be after the header and within the file"
        );
        debug_assert!(
            open.position.is_multiple_of(ALIGNMENT as u64),
            "a replay finds only aligned entries"
        );
        // If this returns true, the header is written but not synced. So the older targets are forgotten only after the sync below.
        let is_older_obsolete = open.sync_share_of_older(bytes).map_err(record_error)?;
        // A restart would not replay the entry if the file was removed, or if another process has taken over the directory.
        health
            .check_still_owns(&health.path().join(journal::FILE))
            .map_err(|e| health.fail(e))?;
        journal::seal(entry, open.salt, open.next_sequence);
        let written = open.file.write_at(entry, open.position);
        if let Err(error) = written.and_then(|()| open.file.sync()) {
            // The entry may have reached the disk. Zeroing its salt hides it from a replay. The write has certainly failed only if the
            // error was not a disk failure (after which no sync can be trusted), and the zeros are written and synced. Otherwise its
            // outcome is unknown, and the directory goes offline.
            let erased = open.file.write_at(&[0; ALIGNMENT], open.position);
            if !error.is_disk_failure() && erased.and_then(|()| open.file.sync()).is_ok() {
                return Err(record_error(error));
            }
            let text = format!(
                "{error}; the write is either complete or absent once the manager is reopened"
            );
            return Err(health.fail(Error::new(ErrorKind::KafkaStorage, text)));
        }
        if is_older_obsolete {
            open.forget_older();
        }
        open.position += bytes;
        open.next_sequence += 1;
        for (partition, segment) in targets {
            open.current
                .entry(Arc::as_ptr(segment).addr())
                .or_insert_with(|| Target {
                    partition: partition.clone(),
                    base: segment.base_offset(),
                    segment: Arc::downgrade(segment),
                });
        }
        Ok(())
    }

    /// Returns the size of the file, or 0 if there is none.
    pub(crate) fn len(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.len)
    }

    /// Shrinks the file to its normal capacity, after an oversized entry has grown it. After a failure, the next call tries again.
    pub(crate) fn trim(&mut self) {
        if let Some(capacity) = self.open.as_ref().map(JournalFile::capacity) {
            let _ = self.shrink(capacity);
        }
    }

    /// Shrinks the file to `len` bytes, which must cover the header. A shorter file needs checkpoints more often.
    pub(crate) fn shrink(&mut self, len: u64) -> Result<()> {
        if let Some(open) = &mut *self.open
            && open.len > len
        {
            // In an offline directory, an entry may not have reached its logs, so it must stay in the journal.
            self.health.check()?;
            let shrunk = open.checkpoint().and_then(|()| open.file.set_len(len));
            shrunk.map_err(|e| self.health.record_error(e))?;
            open.len = len;
        }
        Ok(())
    }

    /// Ensures that no replay writes to the partition's segments below `base`, by a checkpoint if any of them is a target. Call this before
    /// they are truncated, replaced or moved.
    pub(crate) fn release(&mut self, partition: &TopicPartition, base: Offset) -> Result<()> {
        self.checkpoint_if(|target| target.partition == *partition && target.base < base)
    }

    /// Syncs all targets, and removes the file with the copies of records in it. The next atomic write creates it again.
    pub(crate) fn erase(&mut self, fs: &dyn FileSystem) -> Result<()> {
        self.checkpoint_if(|_| true)?;
        self.remove(fs)
    }

    /// Removes the file durably. All its entries must be durable in the logs.
    pub(crate) fn remove(&mut self, fs: &dyn FileSystem) -> Result<()> {
        if self.open.is_none() {
            return Ok(());
        }
        let dir = self.health.path();
        let record_error = |e| self.health.record_error(e);
        remove_file_if_exists(fs, &dir.join(FILE)).map_err(record_error)?;
        *self.open = None;
        fs.sync_dir(dir).map_err(record_error)
    }

    /// Closes the file without removing it, so that the next owner replays it.
    pub(crate) fn abandon(&mut self) {
        *self.open = None;
    }

    /// Makes all entries obsolete if `is_affected` returns true for any target.
    fn checkpoint_if(&mut self, is_affected: impl Fn(&Target) -> bool) -> Result<()> {
        let Some(open) = &mut *self.open else {
            return Ok(());
        };
        let mut targets = open.older.iter().chain(open.current.values());
        if !targets.any(is_affected) {
            return Ok(());
        }
        // In an offline directory, an entry may not have reached its logs, so it must stay in the journal.
        self.health.check()?;
        open.checkpoint().map_err(|e| self.health.record_error(e))
    }
}

/// Durably records that the logs of a directory may hold atomic writes, so that a backup updates these logs together.
pub(crate) fn note_atomic_writes(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    let path = dir.join(journal::USED_FILE);
    if exists(fs, &path)? {
        return Ok(());
    }
    fs.open(&path, OpenMode::Create)?;
    fs.sync_dir(dir)
}

impl JournalFile {
    /// Locks the journal, and durably creates its file with only a header. The error is BUSY if another process holds the lock.
    fn create(fs: &dyn FileSystem, health: &DirHealth) -> Result<Self> {
        let path = health.path().join(FILE);
        let Some(lock) = fs.lock(&health.path().join(journal::LOCK_FILE))? else {
            let text = format!("another process has locked {}", journal::LOCK_FILE);
            return Err(Error::new(ErrorKind::Busy, text).in_file(&path));
        };
        note_atomic_writes(fs, health.path())?;
        // The lowest bit is set, so that zeros never look like an entry.
        let random = Uuid::random()?.0;
        let salt = random.last_chunk().map_or(0, |b| u64::from_be_bytes(*b)) | 1;
        let file = fs.open(&path, OpenMode::Truncate)?;
        let header = journal::write_header(salt, 1);
        let stored = file.write_at(&header, 0).and_then(|()| file.sync());
        if let Err(error) = stored.and_then(|()| fs.sync_dir(health.path())) {
            drop(file);
            let _ = fs.remove_file(&path);
            return Err(error);
        }
        Ok(Self {
            file,
            len: header.len() as u64,
            salt,
            half_bytes: (health.space().journal_bytes() / 2).next_multiple_of(ALIGNMENT as u64),
            position: ENTRIES_AT,
            next_sequence: 1,
            half_start: ENTRIES_AT,
            half_first_sequence: 1,
            current: BTreeMap::new(),
            older: Vec::new(),
            older_synced: 0,
            _lock: lock,
        })
    }

    /// Returns the normal size limit of the file: the header and both halves.
    fn capacity(&self) -> u64 {
        ENTRIES_AT + 2 * self.half_bytes
    }

    /// Moves `position` to a range of `bytes` that is within the file and holds only obsolete entries. Grows the file if necessary.
    fn make_space(&mut self, bytes: u64, health: &DirHealth) -> Result<()> {
        let half_end = self.half_start + self.half_bytes;
        // An oversized entry overwrites both halves, so all earlier entries must be obsolete first. `position` is beyond the end of the
        // half only after such an entry, which must in turn be obsolete before the next one is written.
        if bytes > self.half_bytes || self.position > half_end {
            self.checkpoint()?;
        } else if self.position + bytes > half_end {
            // The current half is full. The other half becomes the current one, once its entries are obsolete.
            self.make_obsolete_before(self.half_first_sequence)?;
            self.older
                .extend(std::mem::take(&mut self.current).into_values());
            self.start_half(if self.half_start == ENTRIES_AT {
                half_end
            } else {
                ENTRIES_AT
            });
        }
        let needed = self.position + bytes;
        if needed <= self.len {
            return Ok(());
        }
        // The file grows in advance for later entries, but beyond its capacity only as far as an oversized entry needs.
        let wanted = (needed + needed.min(GROWTH_BYTES_MAX))
            .min(self.capacity())
            .max(needed);
        let space = health.space();
        // Growing to `wanted` is optional. It may be skipped, or fail harmlessly, as on a full disk.
        match space.if_spare(wanted - self.len, || self.grow(wanted)) {
            Some(Ok(())) => return Ok(()),
            Some(Err(e)) if e.is_disk_failure() => return Err(e),
            Some(Err(_)) | None => {}
        }
        // There is no space to spare, so the file is reused from its start. It stays shorter, and needs checkpoints more often.
        self.checkpoint()?;
        self.grow(ENTRIES_AT + bytes)
    }

    /// Extends the file to `len` with zeros, or on failure restores its length. Later entries then overwrite existing blocks, and their
    /// syncs need no metadata update.
    fn grow(&mut self, len: u64) -> Result<()> {
        write_zeros(&*self.file, self.len..len, Pages::Small)
            .inspect_err(|_| drop(self.file.set_len(self.len)))?;
        self.len = self.len.max(len);
        Ok(())
    }

    /// Makes the half at the file position `at` the current one.
    fn start_half(&mut self, at: u64) {
        debug_assert!(
            self.current.is_empty(),
            "the targets of the previous half must not be left in the new one"
        );
        self.half_start = at;
        self.position = at;
        self.half_first_sequence = self.next_sequence;
    }

    /// Syncs this entry's share of the older targets. The share is chosen so that all are synced when the current half is full, assuming
    /// that further entries also have the size `bytes`.
    ///
    /// Once all are synced, this writes a header that makes the other half obsolete, and returns true. The caller's sync makes that
    /// header durable.
    fn sync_share_of_older(&mut self, bytes: u64) -> Result<bool> {
        if self.older.is_empty() {
            return Ok(false);
        }
        let entries_left = (self.half_start + self.half_bytes - self.position) / bytes;
        let targets_left = self.older.len() - self.older_synced;
        self.sync_older(targets_left.div_ceil(to_usize(entries_left.max(1))))?;
        if self.older_synced < self.older.len() {
            return Ok(false);
        }
        self.write_header(self.half_first_sequence).map(|()| true)
    }

    /// Syncs up to `count` more of the older targets.
    fn sync_older(&mut self, count: usize) -> Result<()> {
        for target in self.older.iter().skip(self.older_synced).take(count) {
            // At the start of each group of targets, start the write-back of the whole group. Its syncs then have less to wait for.
            if self.older_synced.is_multiple_of(OVERLAPPED_SYNCS) {
                let unsynced = self.older.iter().skip(self.older_synced);
                for next in unsynced.take(OVERLAPPED_SYNCS) {
                    if let Some(segment) = next.segment.upgrade() {
                        segment.file().start_sync()?;
                    }
                }
            }
            target.sync()?;
            self.older_synced += 1;
        }
        Ok(())
    }

    /// Syncs the older targets, and durably makes the entries before the sequence number `first` obsolete.
    fn make_obsolete_before(&mut self, first: u64) -> Result<()> {
        // There is nothing to do if the older half is already obsolete, and `first` keeps every entry of the current half.
        if self.older.is_empty() && first == self.half_first_sequence {
            return Ok(());
        }
        self.sync_older(usize::MAX)?;
        let _stays_open = self.file.keep_open()?;
        self.write_header(first)?;
        self.file.sync()?;
        self.forget_older();
        Ok(())
    }

    /// Drops the older targets, once a durable header has made their entries obsolete.
    fn forget_older(&mut self) {
        debug_assert_eq!(
            self.older_synced,
            self.older.len(),
            "an entry is obsolete only once its targets are synced"
        );
        self.older.clear();
        self.older_synced = 0;
    }

    /// Writes a header that makes `first` the first sequence number to replay. It does not sync.
    fn write_header(&self, first: u64) -> Result<()> {
        self.file
            .write_at(&journal::write_header(self.salt, first), 0)
    }

    /// Syncs all targets, makes all entries obsolete, and continues at the start of the file.
    fn checkpoint(&mut self) -> Result<()> {
        self.current.values().try_for_each(Target::sync)?;
        self.make_obsolete_before(self.next_sequence)?;
        self.current.clear();
        self.start_half(ENTRIES_AT);
        Ok(())
    }
}

impl Target {
    fn sync(&self) -> Result<()> {
        self.segment
            .upgrade()
            .map_or(Ok(()), |segment| segment.file().sync())
    }
}
