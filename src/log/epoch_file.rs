//! A log's leader epoch cache, together with its `leader-epoch-checkpoint` file.
//!
//! The file is always replaced as a whole, by a rename. The `store` methods differ in how much they sync, and change the cache only
//! after the file has been replaced. A file is *loose* if its content may not be synced yet. Of the functions that replace it,
//! `replace_file` syncs the content and the directory, `replace_file_without_dir_sync` only the content, and `replace_file_unsynced` nothing.
//!
//! Implements tests/spec/state.md 7, tests/spec/records.md 10 and tests/spec/hard-cases.md HC17.

use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::format::epoch_checkpoint;
use crate::io::{
    FileSystem, OpenMode, read_file, remove_file_if_exists, replace_file, replace_file_unsynced,
    replace_file_without_dir_sync,
};
use crate::state::epochs::EpochCache;
use crate::types::{LeaderEpoch, Offset};

/// The leader epoch that an append gets if neither the append nor the log has one.
pub(super) const FIRST_EPOCH: LeaderEpoch = LeaderEpoch(0);

/// Returns the epochs of a new log after an append with [`FIRST_EPOCH`].
fn first_epochs() -> EpochCache {
    let mut epochs = EpochCache::default();
    let _ = epochs.assign(FIRST_EPOCH, Offset::ZERO);
    epochs
}

/// The leader epoch cache and its file.
#[derive(Debug)]
pub(super) struct EpochFile {
    fs: Arc<dyn FileSystem>,
    dir: Arc<Path>,
    cache: EpochCache,
    /// The epochs in the file. `None` if they are unknown or invalid, so that the file must be rewritten whatever the cache holds.
    stored: Option<EpochCache>,
    /// Whether the file's content may be unsynced, so that power loss could destroy it.
    is_loose: bool,
    /// Whether the first epoch starts earlier in the file than in `stored`, because records were deleted.
    lags: bool,
}

/// The state in which loading has found the file.
#[derive(Debug)]
pub(super) enum EpochFileState {
    /// The file is valid or missing.
    Readable,
    /// The file cannot be parsed, for the given reason. The epochs must be rebuilt from the log.
    Malformed(String),
}

impl EpochFile {
    /// Reads the file. If it is missing, creates an empty one, as Kafka does.
    pub(super) fn open(
        fs: &Arc<dyn FileSystem>,
        dir: &Arc<Path>,
    ) -> Result<(Self, EpochFileState)> {
        let path = dir.join(epoch_checkpoint::FILE);
        // A crash during a replacement may have left the temporary file, which is never used.
        remove_file_if_exists(&**fs, &path.with_extension("tmp"))?;
        let mut opened = Self {
            fs: Arc::clone(fs),
            dir: Arc::clone(dir),
            cache: EpochCache::default(),
            stored: Some(EpochCache::default()),
            is_loose: false,
            lags: false,
        };
        let Some(content) = read_file(&**fs, &path)? else {
            opened.fs.open(&path, OpenMode::Create)?;
            return Ok((opened, EpochFileState::Readable));
        };
        match epoch_checkpoint::parse(&content) {
            Ok(lines) => {
                opened.cache = EpochCache::from_lines(&lines);
                // A line that conflicts with earlier ones drops them from the cache. The file must then be rewritten.
                let matches_file = opened.cache.entries() == lines.as_slice();
                opened.stored = matches_file.then(|| opened.cache.clone());
                Ok((opened, EpochFileState::Readable))
            }
            Err(e) => {
                opened.stored = None;
                Ok((opened, EpochFileState::Malformed(e.to_string())))
            }
        }
    }

    #[must_use]
    pub(super) fn cache(&self) -> &EpochCache {
        &self.cache
    }

    /// Returns the cached epochs for a change. [`Self::store`] makes the change durable.
    pub(super) fn cache_mut(&mut self) -> &mut EpochCache {
        &mut self.cache
    }

    /// Trims the epochs to the log start offset `start` without writing the file, if that removes none of them. Returns whether it did.
    /// The file stays equivalent, because loading trims it in the same way.
    pub(super) fn raise_first(&mut self, start: Offset) -> bool {
        let second = self.cache.entries().get(1);
        if second.is_some_and(|second| second.start_offset <= start) {
            return false;
        }
        let _ = self.cache.truncate_from_start(start);
        if let Some(stored) = &mut self.stored {
            let _ = stored.truncate_from_start(start);
        }
        true
    }

    /// As [`Self::raise_first`], after a deletion of records. [`Self::store_raised_first`] writes the change.
    pub(super) fn raise_first_until_close(&mut self, start: Offset) -> bool {
        let is_change = self
            .cache
            .entries()
            .first()
            .is_some_and(|first| first.start_offset < start);
        let is_raised = self.raise_first(start);
        self.lags |= is_raised && is_change;
        is_raised
    }

    /// Writes what a deletion has put off, so that a broker finds the file as it would have left it. Both versions are valid, so
    /// this needs no sync of the directory.
    pub(super) fn store_raised_first(&mut self) -> Result<()> {
        if !self.lags {
            return Ok(());
        }
        self.store_without_dir_sync(self.cache.clone())
    }

    /// Marks a loaded file as loose, so that it is written again. This is for a log whose last owner may have been killed before the log's
    /// first flush. A file without epochs has nothing to lose, and is left as it is, as in Kafka.
    pub(super) fn mark_loose(&mut self) {
        self.is_loose = !self.cache.is_empty();
    }

    /// Writes the file durably, unless it already matches the cache and is synced.
    pub(super) fn store(&mut self) -> Result<()> {
        if self.stored.as_ref() == Some(&self.cache) && !self.is_loose {
            return Ok(());
        }
        self.store_as(self.cache.clone())
    }

    /// Whether the file's content is known. It is unknown after a failed write, or if the loaded file was invalid.
    #[must_use]
    pub(super) fn is_stored(&self) -> bool {
        self.stored.is_some()
    }

    /// Writes `next` durably, and then makes it the cache. After a failure the cache is unchanged, and the file may hold either
    /// version.
    pub(super) fn store_as(&mut self, next: EpochCache) -> Result<()> {
        self.store_with(next, replace_file)?;
        self.is_loose = false;
        Ok(())
    }

    /// As [`Self::store_as`], but does not sync the directory. Until the caller does, power loss may restore the old file.
    pub(super) fn store_without_dir_sync(&mut self, next: EpochCache) -> Result<()> {
        self.store_with(next, replace_file_without_dir_sync)
    }

    /// As [`Self::store_as`], but syncs nothing. [`Self::settle`] syncs the content later.
    pub(super) fn store_loosely(&mut self, next: EpochCache) -> Result<()> {
        // The flag is set first, because the unsynced file may be in place even if the call fails.
        self.is_loose = true;
        self.store_with(next, replace_file_unsynced)
    }

    /// Stores the epoch of a new log's first append in advance, so that this append need not write the file. The log's first flush syncs
    /// the file's directory entry.
    pub(super) fn store_first(&mut self) -> Result<()> {
        debug_assert!(
            self.cache.is_empty(),
            "the first epoch must not replace other epochs"
        );
        self.store_with(first_epochs(), replace_file_without_dir_sync)
    }

    /// Undoes [`Self::store_first`] in the cache, for a loaded log that is still empty. The file is not rewritten, which saves a write.
    /// That is safe because loading always drops an epoch without records, so the file is equivalent to an empty one.
    pub(super) fn forget_first(&mut self) {
        if self.stored == Some(first_epochs()) {
            self.cache = EpochCache::default();
            self.stored = Some(EpochCache::default());
            self.is_loose = false;
        }
    }

    /// Makes the content of a loose file durable. Power loss may still restore the previous file until the directory is synced. The
    /// file is rewritten, not only synced, because the operating system may forget a write-back error of a file that was closed.
    pub(super) fn settle(&mut self) -> Result<()> {
        if !self.is_loose {
            return Ok(());
        }
        self.store_with(self.cache.clone(), replace_file_without_dir_sync)?;
        self.is_loose = false;
        Ok(())
    }

    /// Replaces the file by calling `replace`, and makes `next` the cache if that succeeds.
    fn store_with(
        &mut self,
        next: EpochCache,
        replace: fn(&dyn FileSystem, &Path, &[u8]) -> Result<()>,
    ) -> Result<()> {
        self.stored = None;
        replace(
            &*self.fs,
            &self.dir.join(epoch_checkpoint::FILE),
            &epoch_checkpoint::write(next.entries()),
        )?;
        self.stored = Some(next.clone());
        self.lags = false;
        self.cache = next;
        Ok(())
    }
}
