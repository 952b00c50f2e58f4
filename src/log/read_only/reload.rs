//! Loads a read-only log: when it is opened, and again after its owner has truncated, moved or restored it.
//!
//! The owner may change files while the log is being loaded. To detect that, the listing of the segment files and the writer history are
//! read before loading starts, and the next refresh compares the files with them. A reload replaces the state in place, so handles to the
//! log stay valid.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::lineage::{Ids, Writers};
use super::listing::Listing;
use super::{ATTEMPTS_MAX, Attempt, Listed, Refresher, Seen, Stored, gone};
use crate::error::{ErrorKind, Result};
use crate::format::checkpoint::LOG_START_FILE;
use crate::io::{FileIdentity, FileSystem, OverlayFs, exists};
use crate::log::corruption_rules::{CorruptionRules, Custody};
use crate::log::load::{self, HighWatermark, LoadOptions, Loaded, Source};
use crate::log::local::LogPlace;
use crate::log::producer_log::Shutdown;
use crate::segment::Scanned;
use crate::types::Offset;

/// A loaded log, with the state that later refreshes compare its files against.
pub(super) struct Load {
    pub(super) loaded: Loaded,
    /// The segment files. This and `writers` were read before loading started.
    pub(super) listing: Listing,
    pub(super) writers: Writers,
    /// The file system that the log was loaded on, which holds the changes of recovery in memory.
    pub(super) overlay: Arc<OverlayFs>,
    /// The last batch of the active segment.
    pub(super) last: Option<Scanned>,
}

/// Loads a log without changing its files. Starts again if the owner deletes a file or reuses offsets meanwhile.
pub(super) fn load(source: Source<'_>) -> Result<Load> {
    let rules = &CorruptionRules {
        // Corrupt bytes stay on disk, and the log reports them to its readers.
        custody: Custody::ReadOnly,
        ..source.rules.clone()
    };
    let list = || Listing::read_stable(&**source.fs, source.dir, None, &mut BTreeMap::new());
    let mut attempts = 0;
    loop {
        attempts += 1;
        // List the files first, so that the next refresh detects those that are replaced during loading. If the files keep changing, an
        // empty listing is used, which makes that refresh load the log again.
        let listing = list().map(Option::unwrap_or_default);
        let loaded = listing
            .clone()
            .and_then(|listing| load_once(Source { rules, ..source }, listing));
        // An arm with an empty body starts the next attempt.
        match loaded {
            // The listing has changed during loading. Loading keeps the manifest that it read first, so a segment that the owner has
            // replaced since then only seems lost.
            Err(e)
                if e.kind() == ErrorKind::CorruptState
                    && attempts < ATTEMPTS_MAX
                    && list().ok().flatten() != listing.ok() => {}
            Err(e) if !e.is_changed_meanwhile() => return Err(e),
            Err(_) if !exists(&**source.fs, source.dir)? => return Err(gone(source.dir)),
            Err(_) if attempts < ATTEMPTS_MAX => {}
            // If the writer history has changed during loading, the result may mix old and new records.
            Ok(Load { writers, .. })
                if attempts < ATTEMPTS_MAX && !writers.is_current(&**source.fs, source.dir)? => {}
            outcome => return outcome,
        }
    }
}

fn load_once(source: Source<'_>, listing: Listing) -> Result<Load> {
    let writers = Writers::read(&**source.fs, source.dir)?;
    // `showing_locks` lets recovery see whether the owner is running.
    let overlay = Arc::new(OverlayFs::new(Arc::clone(source.fs)).showing_locks());
    let fs = &(overlay.clone() as Arc<dyn FileSystem>);
    let loaded = load::load(Source { fs, ..source })?;
    for segment in &loaded.segments {
        // Read the transaction index now, because the owner may later replace it together with its segment.
        segment.aborted_txns()?;
    }
    let last = loaded.writer.segment().last_batch()?;
    Ok(Load {
        loaded,
        listing,
        writers,
        overlay,
        last,
    })
}

impl Refresher {
    /// Reloads the log from the first of `places` that holds it, after its owner has moved or restored it. `places` returns the candidate
    /// directories, each with the log's entries in the checkpoint files there (`Stored`).
    pub(super) fn relocate(
        &self,
        seen: &mut Seen,
        places: impl Fn() -> Result<Vec<(LogPlace, Stored)>>,
    ) -> Result<Attempt> {
        let Some((place, stored, identity)) = self.find(seen, places)? else {
            return Ok(Attempt::Gone);
        };
        seen.stored = stored;
        // These may be other files than the ones that earlier refreshes have validated, so no offset is passed as known to be valid.
        self.reload(seen, Offset::ZERO, Some(&place))?;
        seen.dir = identity;
        // The refresh continues in the new directory, to apply what the owner has changed during loading.
        Ok(Attempt::Again)
    }

    /// Returns the first of `places` that holds this log, with its checkpoints and the identity of its directory.
    pub(super) fn find(
        &self,
        seen: &Seen,
        places: impl Fn() -> Result<Vec<(LogPlace, Stored)>>,
    ) -> Result<Option<(LogPlace, Stored, FileIdentity)>> {
        if seen.was_read_after_deletion {
            return Ok(None);
        }
        // Search twice, because the log may move to a directory that was just searched.
        for _ in 0..2 {
            for (place, stored) in places()? {
                let identity = match self.local.fs().stat(&place.dir) {
                    Err(e) if e.is_not_found() => continue,
                    stat => stat?.identity,
                };
                let found = Ids::read(self.local.fs(), &place.dir)?;
                let is_same = match self.ids(seen).matches(&found) {
                    Some(is_same) => is_same,
                    // A log that never had a record cannot be confused with another one, so any candidate matches. The exception is a log
                    // with a log id: the candidate has none, so it is a different log.
                    None if self.published.end_offset() == Offset::ZERO => seen.log_id.is_none(),
                    // This log has a log id that the candidate lacks, and no writer history that could prove a match instead.
                    None if seen.log_id.is_some() && seen.writers.is_empty() => false,
                    None => {
                        let end = self.published.end_offset();
                        seen.writers
                            .continues_in(self.local.fs(), &place.dir, end)?
                    }
                };
                if is_same {
                    return Ok(Some((place, stored, identity)));
                }
            }
        }
        Ok(None)
    }

    /// Loads the log again, from `place` if it has moved. Reads in progress start again, and handles stay valid.
    ///
    /// The caller knows the records below `valid_below` to be valid, so recovery skips them even if they are above the checkpointed
    /// recovery point. With `Offset::ZERO`, only the checkpoint is used.
    pub(super) fn reload(
        &self,
        seen: &mut Seen,
        valid_below: Offset,
        place: Option<&LogPlace>,
    ) -> Result<()> {
        seen.listed = Listed::NEVER;
        let dir = place.map_or_else(|| self.local.dir(), |place| place.dir.as_path().into());
        let options = LoadOptions {
            // The owner may be writing, so the end of the log must be checked as after a crash.
            shutdown: Shutdown::Unclean,
            recovery_point: seen.stored.recovery_point.max(valid_below),
            log_start: seen.stored.log_start,
            config: Arc::clone(&self.local.config()),
            producer_expiration_ms: self.producer_expiration_ms,
            high_watermark: if self.published.is_watermark_manual() {
                HighWatermark::SetByCaller(seen.stored.high_watermark)
            } else {
                HighWatermark::FollowsEnd
            },
            progress: None,
            spare_threads: Arc::default(),
            new_name: None,
            is_replica: false,
        };
        let new = load(Source {
            fs: self.local.shared_fs(),
            clock: self.local.clock(),
            dir: &dir,
            options: &options,
            rules: self.local.shared().corruption(),
            has_lost_log_starts: match place {
                Some(place) => place.health.has_lost_log_starts(),
                None => self.local.health().has_lost_log_starts(),
            },
        })?;
        // Read the checkpointed log start offset again, because a truncation may have lowered it since it was read. Cursors must not resume
        // at the old, higher offset, so in that case load the log once more.
        seen.stored.log_start = self.recheck_offset(&dir, LOG_START_FILE, options.log_start)?;
        if seen.stored.log_start < options.log_start {
            // If the retry fails, the next refresh must still apply the lower log start offset.
            seen.is_start_lowered = true;
            // The truncation may have replaced records below `valid_below`, so they are no longer known to be valid.
            return self.reload(seen, Offset::ZERO, place);
        }
        let ids = Ids::read(self.local.fs(), &dir)?;
        if self.ids(seen).matches(&ids) == Some(false) {
            // The directory holds a different log now. This "not found" error makes the refresh try again, and that attempt detects the
            // different log.
            return Err(gone(&dir));
        }
        // This compares with the old state in `seen`, so it must come before the updates below.
        let first_removed = self.first_removed(seen, &new.loaded, &new.writers)?;
        seen.last = new.last;
        seen.listing = new.listing;
        seen.overlay = new.overlay;
        seen.writers = new.writers;
        seen.is_new = true;
        seen.is_start_lowered = false;
        if new.loaded.end == Offset::ZERO {
            // A restored empty log may be a copy from before the log had an id. So adopt the id that the directory has now, even if none.
            seen.log_id = ids.log;
        }
        let topic_id = new.loaded.topic_id;
        self.writer
            .lock()
            .reload(new.loaded, &options, first_removed, place);
        if let Some(id) = topic_id {
            self.local.mirror_topic_id(id);
        }
        Ok(())
    }
}
