//! The commits of a manager that does not own its directories.
//!
//! Its first resume or commit *claims* a group in a partition: it locks the group's file until the manager closes. The owner may
//! truncate, move or delete the log at any time. So a commit names the records that this process has seen, and is repeated in
//! the new directory if a move may have missed it.
//!
//! So that no commit is missed, a move locks `klog.moving` before it copies the group files, and the consumer waits for that lock
//! after each write. The owner never waits for a consumer. Retention syncs a group file before it deletes records.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::locked::{LockedFile, in_use};
use super::{Groups, is_offsets, out_of_range};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_file::{FILE_BYTES, MOVE_LOCK};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::changes::AsOf;
use crate::io::sync::Mutex;
use crate::io::{FileSystem, OpenMode, borrowing_reserve, exists};
use crate::log::{Cursor, Log, SharedTruncations, WriteDurability, group_files};
use crate::manager::dirs::has_moved;
use crate::types::{Offset, TimestampMs, TopicPartition};

/// How long a claim waits for the lock. The owner holds it while it corrects the offset, and a killed consumer until it has exited.
const LOCK_WAIT_MS: i64 = 500;
/// How long a commit waits for the last step of a move.
const MOVE_WAIT_MS: i64 = 10_000;
const POLL: Duration = Duration::from_millis(5);
/// How often a call starts again because the owner has moved or truncated the log meanwhile.
const ATTEMPTS_MAX: usize = 20;

type Claims = BTreeMap<(TopicPartition, String), Arc<Mutex<Claim>>>;

pub(super) struct Consumer {
    /// Unlike the manager's file system, this one can write.
    fs: Arc<dyn FileSystem>,
    claims: Mutex<Claims>,
}

/// A consumer's hold on one group in one partition. Its mutex is locked before `Groups::store`.
#[derive(Default)]
struct Claim {
    file: Option<LockedFile>,
    /// Whether there was a commit before. The file is kept open only from the second commit on.
    has_committed: bool,
    /// The truncation counter of the cursor that was resumed last. Its position does not reflect later truncations.
    cursor: Option<SharedTruncations>,
}

impl Consumer {
    fn claim(&self, log: &Log, group: &str) -> Arc<Mutex<Claim>> {
        let key = (log.partition().clone(), group.to_owned());
        Arc::clone(self.claims.lock().entry(key).or_default())
    }
}

impl Groups {
    /// Lets a read-only manager commit, through `fs`.
    pub(crate) fn enable_consumer(&self, fs: Arc<dyn FileSystem>) {
        self.consumer.get_or_init(|| Consumer {
            fs,
            claims: Mutex::default(),
        });
    }

    pub(crate) fn release_claims(&self) {
        if let Some(consumer) = self.consumer.get() {
            consumer.claims.lock().clear();
        }
    }

    /// Forgets a read-only log that its owner has deleted.
    pub(crate) fn forget_followed(&self, deleted: &TopicPartition) {
        if let Some(consumer) = self.consumer.get() {
            let mut claims = consumer.claims.lock();
            claims.retain(|(partition, _), _| partition != deleted);
        }
        let mut state = self.store.lock();
        state.files().forget(deleted);
        if is_offsets(deleted) {
            state.prune();
        }
    }

    /// Whether this is a consumer that must be refreshed to find the offsets log, which the owner has created meanwhile.
    pub(crate) fn lacks_offsets_log(&self) -> bool {
        let first = || TopicPartition::new(OFFSETS_TOPIC, 0);
        let is_live = |log: Arc<Log>| !log.is_deleted();
        if self.consumer.get().is_none() || self.registry.log(&first()).is_ok_and(is_live) {
            return false;
        }
        let mut paths = self.dirs.online().map(|dir| dir.partition_path(&first()));
        paths.any(|path| exists(self.context.fs(), &path).unwrap_or(true))
    }

    /// Claims the group, and calls `open` with the log and the committed offsets up to date.
    pub(super) fn resume_as_consumer(
        &self,
        consumer: &Consumer,
        log: &Log,
        group: &str,
        open: impl Fn() -> Result<Cursor>,
    ) -> Result<Cursor> {
        self.check_consumer(log, group)?;
        let claim = consumer.claim(log, group);
        let claim = &mut *claim.lock();
        // Start watching the partition directory now, which otherwise happens only after a few refreshes.
        log.watch_files(AsOf::LastCheck);
        for _ in 0..ATTEMPTS_MAX {
            log.catch_up_with_owner()?;
            let opened = self.with_file(consumer, claim, log, group, |file| {
                let (truncations, cursor) = (log.truncation_count(), open());
                // The position is valid only if the file is still at its path, so the log has not moved. And no other thread may have
                // refreshed the log with a truncation meanwhile. `None` repeats the attempt.
                file.check_still_at_path()?;
                Ok(Some(cursor?).filter(|cursor| cursor.truncations() == truncations))
            })?;
            if let Some(mut cursor) = opened {
                claim.cursor = Some(cursor.share_truncations());
                return Ok(cursor);
            }
        }
        Err(keeps_changing(log))
    }

    /// Commits a position, or deletes it for `None`.
    pub(super) fn commit_as_consumer(
        &self,
        consumer: &Consumer,
        log: &Log,
        group: &str,
        offset: Option<Offset>,
        durability: WriteDurability,
    ) -> Result<()> {
        let claim = consumer.claim(log, group);
        let claim = &mut *claim.lock();
        let has_committed_before = std::mem::replace(&mut claim.has_committed, true);
        let (truncations_now, end) = (log.truncation_count(), log.end_offset());
        let truncations = claim
            .cursor
            .as_ref()
            .map_or(truncations_now, SharedTruncations::get);
        // `stored` is `offset`, unless a truncation since the cursor was resumed has removed records below it.
        let Some((stored, identity)) =
            log.identify_seen(offset.unwrap_or(Offset::NONE), truncations)
        else {
            // `identify_seen` returns `None` only for a log that is not read-only.
            return self.context.check_owned();
        };
        if let Some(offset) = offset
            && (stored < Offset::ZERO || stored > end)
        {
            return Err(out_of_range(log, group, offset));
        }
        // A log that seems to end at a corrupt batch also lowers a later position to that end. Storing it would repeat records.
        if offset == Some(end)
            && log.published().check_not_blocked().is_err()
            && self.committed_offset(log, group)? == offset
        {
            return Ok(());
        }
        self.with_file(consumer, claim, log, group, |file| {
            // The commit's time depends on the owner's latest removal of tombstones. The owner records a removal by replacing a file, so it
            // is read again only if the directory has changed.
            if log.reports_removed_tombstones() && !file.revalidate(log.watch_files(AsOf::Now)) {
                log.read_removed_tombstones()?;
            }
            // This commit must take precedence over a Kafka client's, even if the broker's clock was ahead.
            let earliest = self.store.lock().foreign_commit_time(log, group);
            let time = log
                .commit_time(group, stored)
                .max(earliest.unwrap_or(TimestampMs::NONE));
            file.commit(stored, identity.clone(), time, durability)?;
            // If no directory entry has changed since the last commit, no move can have missed this one.
            let versions = log.watch_files(AsOf::Now);
            // True means that the file was kept open, and the directory has not changed since.
            if file.revalidate(versions) {
                return Ok(());
            }
            self.await_move(consumer, log, file)?;
            if let Some(versions) = versions
                && has_committed_before
                && *file.dir() == *log.dir()
            {
                file.keep_open(versions);
            }
            // If a move has taken the file away, this fails, and `with_file` repeats the commit in the new directory.
            file.check_still_at_path()
        })?;
        // Forget a cursor that is closed, because later commits cannot come from it.
        claim.cursor.take_if(|cursor| cursor.is_cursor_closed());
        Ok(())
    }

    /// Runs `work` on the group's locked file. If that file was renamed or removed, repeats it in the log's new directory.
    fn with_file<T>(
        &self,
        consumer: &Consumer,
        claim: &mut Claim,
        log: &Log,
        group: &str,
        work: impl Fn(&LockedFile) -> Result<T>,
    ) -> Result<T> {
        for _ in 0..ATTEMPTS_MAX {
            self.check_consumer(log, group)?;
            let done = match &mut claim.file {
                Some(file) => work(file),
                none => self
                    .lock_file(consumer, log, group)
                    .and_then(|file| work(none.insert(file))),
            };
            match done {
                Err(e) if e.is_not_found() => claim.file = None,
                done => return done,
            }
            log.catch_up_with_owner()?;
        }
        Err(keeps_changing(log))
    }

    /// Creates and locks the group's file, and then refreshes the log and the offsets logs. BUSY if another consumer has the file.
    fn lock_file(&self, consumer: &Consumer, log: &Log, group: &str) -> Result<LockedFile> {
        self.store.lock().check_not_shared()?;
        let (fs, dir) = (&consumer.fs, log.dir());
        let path = group_files::required_path(
            &dir,
            group,
            "for a consumer that does not own the directory",
        )?;
        // Runs a write that may take space from the log directory's reserve if the disk is full.
        let with_space = |write: &dyn Fn() -> Result<()>| {
            let root = dir.parent().unwrap_or(&dir);
            borrowing_reserve(fs, root, Some(&path), FILE_BYTES as u64, write).map_err(|e| match e.os_errno() {
                Some(libc::EACCES | libc::EPERM | libc::EROFS) => {
                    e.context("a consumer needs write access to the partition directory and to its group file")
                }
                _ => e,
            })
        };
        self.context.free_descriptor();
        self.await_arrival(consumer, log, &dir)?;
        with_space(&|| fs.open(&path, OpenMode::Create).map(drop))?;
        let file = self.poll(LOCK_WAIT_MS, || LockedFile::lock(fs, &path))?;
        let file = file.ok_or_else(|| in_use(log, group, &path))?;
        with_space(&|| file.allocate())?;
        // The owner briefly remembers that it has found no group file. Wait until it has to search again.
        self.absent_files.outlast_searches();
        // Until now, others could commit for the group. The directory may also hold another log of this name by now.
        let offsets: Vec<_> = self.store.lock().shards().map(|(log, _)| log).collect();
        for offsets in offsets {
            offsets.catch_up_with_owner()?;
            if offsets.is_deleted() {
                self.store.lock().prune();
            }
        }
        log.catch_up_with_owner()?;
        log.check_open().map(|()| file)
    }

    /// Waits while a move has copied the group files, but the old directory still has its name.
    fn await_move(&self, consumer: &Consumer, log: &Log, file: &LockedFile) -> Result<()> {
        let (fs, dir) = (&*consumer.fs, file.dir());
        let is_moving = || {
            if fs.is_locked(&dir.join(MOVE_LOCK))? {
                return Ok(true);
            }
            // The owner may have stopped between its two renames.
            for other in self.dirs.online().filter(|other| !other.is_parent_of(dir)) {
                if exists(fs, &other.partition_path(log.partition()))? {
                    return has_moved(fs, dir);
                }
            }
            Ok(false)
        };
        self.wait_while(log, dir, is_moving)
    }

    /// Waits while `dir` has the log's name, but the owner still uses the old directory and may undo the move.
    fn await_arrival(&self, consumer: &Consumer, log: &Log, dir: &Path) -> Result<()> {
        let mut others = self.dirs.online().filter(|other| !other.is_parent_of(dir));
        others.try_for_each(|other| {
            let fs = &*consumer.fs;
            let lock = other.partition_path(log.partition()).join(MOVE_LOCK);
            self.wait_while(log, dir, || Ok(exists(fs, &lock)? && fs.is_locked(&lock)?))
        })
    }

    /// Waits until `is_moving` returns false. BUSY after [`MOVE_WAIT_MS`].
    fn wait_while(
        &self,
        log: &Log,
        dir: &Path,
        is_moving: impl Fn() -> Result<bool>,
    ) -> Result<()> {
        let waited = self.poll(MOVE_WAIT_MS, || Ok((!is_moving()?).then_some(())))?;
        waited.ok_or_else(|| {
            let text = format!(
                "{} is being moved to another log directory; try again when its owner has finished or restarted",
                log.partition()
            );
            Error::new(ErrorKind::Busy, text).in_file(dir)
        })
    }

    /// Repeats `attempt` until it returns a value, for at most `wait_ms`. A manual clock does not wait.
    fn poll<T>(&self, wait_ms: i64, attempt: impl Fn() -> Result<Option<T>>) -> Result<Option<T>> {
        let now = || self.context.clock().monotonic().0;
        let deadline = now().saturating_add(wait_ms);
        loop {
            let (found, before) = (attempt()?, now());
            if found.is_some() || before >= deadline {
                return Ok(found);
            }
            crate::io::thread::sleep(POLL);
            if now() == before {
                return Ok(None);
            }
            self.context.check_open()?;
        }
    }
}

fn keeps_changing(log: &Log) -> Error {
    let text = format!(
        "the owner keeps moving or truncating {}; try again",
        log.partition()
    );
    Error::new(ErrorKind::Busy, text)
}
