//! Finds the synced records that are missing from a log that is being loaded, and applies the verdict on them (`src/log/verdict.rs`).
//!
//! A loss is *accepted* once a salvage or `klog repair` has marked it so in the manifest. It then no longer keeps the log from loading.
//!
//! There are two proofs of a loss. The *manifest* lists the segments that must exist, with their sizes (`src/log/manifest_file.rs`). The
//! checkpointed recovery point shows how far the log must reach.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::quarantine::Quarantine;
use super::{Interrupt, LoadResult, Loader, Restart, Source, open_all};
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{self, RECOVERY_POINT_FILE};
use crate::format::manifest::{LostSegment, Manifest};
use crate::format::meta_properties;
use crate::format::names::{DirKind, FileState, SegmentFile, classify_dir};
use crate::io::{FileSystem, SMALL_FILE_BYTES_MAX, exists, read_parsed, with_essential};
use crate::log::manifest_file::{self, Evidence};
use crate::log::verdict::{Damage, Policy, REMEDIES, Verdict};
use crate::log::{FindingKind, Shutdown, read_writer_history};
use crate::segment::remove_files;
use crate::types::Offset;

/// Returns the evidence to use for the lost segments of a log. With `None`, loading neither looks for them nor maintains the manifest.
pub(super) fn evidence_of_losses(source: Source<'_>, has_manifest: bool) -> Option<Evidence> {
    if has_manifest {
        return Some(Evidence::Manifest);
    }
    // There is no manifest, for example because an earlier klog release wrote the log. If the log should have one, an index without its
    // segment is the only evidence. It is used only after a clean shutdown, because a crash can leave the indexes of a deleted segment.
    let is_clean = source.options.shutdown == Shutdown::Clean;
    (!source.options.config.rules.follows_kafka && is_clean).then_some(Evidence::LeftoverIndexes)
}

/// Returns the log start offset: the higher of the checkpointed one and the manifest's, so that a damaged checkpoint makes no deleted
/// record readable again.
pub(super) fn log_start(source: Source<'_>, manifest: &Manifest) -> Result<Offset> {
    let options = source.options;
    // A clean shutdown leaves a recovery point at or above the log start offset. A start beyond both that and the records is therefore
    // corrupt, and would delete the whole log.
    if options.shutdown == Shutdown::Clean
        && options.log_start > options.recovery_point
        && !manifest.segments.is_empty()
        && let Some(last) = open_all(source.fs, source.dir)?.last()
        && last.estimate_next_offset()? < options.log_start
    {
        return Ok(manifest.log_start);
    }
    Ok(options.log_start.max(manifest.log_start))
}

/// Compares the log's `files` with its `stored` manifest, before loading changes any of them. Returns the warning for a log that is served
/// although it has lost segments.
pub(super) fn check_segments(
    source: Source<'_>,
    stored: &Manifest,
    files: &[SegmentFile],
    evidence: Evidence,
) -> LoadResult<Option<String>> {
    let (fs, dir) = (&**source.fs, &**source.dir);
    let is_owner = source.rules.custody.is_owner();
    if !is_owner && source.policy() == Policy::Kafka {
        return Ok(None);
    }
    let mut manifest = manifest_file::reconciled(fs, dir, stored.clone(), files, evidence)?;
    if !is_owner && !manifest.lost.is_empty() {
        // The owner may be running, and may have changed the files since they were listed.
        manifest.lost = manifest_file::lost_segments(fs, dir, evidence)?;
    }
    manifest.lost = without_restored(source, manifest.lost)?;
    let worst = worst_loss(source, &manifest.lost)?;
    // `worst_loss` has listed the segments again, and the owner may have replaced the whole log meanwhile. So the loss is checked once
    // more. If it has disappeared, "not found" makes the caller start again.
    if !is_owner
        && let Some((lost, Damage::Missing)) = worst
        && !manifest_file::lost_segments(fs, dir, evidence)?.contains(lost)
    {
        let not_found = std::io::Error::from_raw_os_error(libc::ENOENT);
        return Err(Error::from_io("list", dir, &not_found).into());
    }
    if let Some((lost, damage)) = worst {
        let text = format!("it has lost {lost}, which klog did not delete");
        if let Err(interrupt) = apply_verdict(source, damage, lost.offsets.start, &text) {
            if is_owner && evidence == Evidence::LeftoverIndexes {
                // Store the losses in a manifest. The next startup follows no clean shutdown, so it would not trust the leftover indexes.
                // On a full disk, the file takes its space from the reserve.
                with_essential(true, || {
                    manifest_file::list_missing(fs, dir, &manifest.lost)
                })?;
            }
            return Err(interrupt);
        }
    }
    if is_owner && manifest != *stored {
        // Loading must not fail on a full disk, because only an open log can free space. The next startup finds the listed segments
        // missing again.
        match manifest_file::store(fs, dir, &manifest) {
            Err(e) if e.lacks_space() => {}
            stored => stored?,
        }
    }
    Ok(manifest_file::describe_losses(&manifest.lost))
}

/// Returns the loss that decides the verdict, or `None` if all are accepted. That is the first one that is [`Damage::Missing`]. If the
/// losses only raise the log start offset, it is the first of them, as [`Damage::MissingOldest`].
fn worst_loss<'a>(
    source: Source<'_>,
    lost: &'a [LostSegment],
) -> Result<Option<(&'a LostSegment, Damage)>> {
    let mut unaccepted = lost.iter().filter(|lost| !lost.is_accepted).peekable();
    let Some(&first_loss) = unaccepted.peek() else {
        return Ok(None);
    };
    let config = &source.options.config;
    // A tiered log has its oldest segments in remote storage.
    let may_lose_oldest = !config.cleanup_policy.compact || config.tiered;
    let segments = open_all(source.fs, source.dir)?;
    let first_with_records = segments.iter().find(|segment| segment.size_bytes() > 0);
    let mut harmless_below = source.options.log_start;
    if may_lose_oldest && let Some(first) = first_with_records.or(segments.last()) {
        harmless_below = harmless_below.max(first.base_offset());
    }
    match unaccepted.find(|lost| lost.offsets.end > harmless_below) {
        Some(lost) => Ok(Some((lost, Damage::Missing))),
        None => Ok(Some((first_loss, Damage::MissingOldest))),
    }
}

/// Returns the losses without those whose segment has been restored. In a compacted log they stay, because compaction may have removed the
/// tombstones of the restored records.
fn without_restored(source: Source<'_>, losses: Vec<LostSegment>) -> Result<Vec<LostSegment>> {
    if source.options.config.cleanup_policy.compact || losses.iter().all(|lost| lost.is_accepted) {
        return Ok(losses);
    }
    let segments = open_all(source.fs, source.dir)?;
    let mut remaining = Vec::new();
    for lost in losses {
        let found = segments
            .iter()
            .find(|s| s.base_offset() == lost.offsets.start);
        let is_restored = match found {
            Some(segment) if !lost.is_accepted => {
                segment.estimate_next_offset()? >= lost.offsets.end
            }
            _ => false,
        };
        if !is_restored {
            remaining.push(lost);
        }
    }
    Ok(remaining)
}

/// Applies the verdict on the records that are missing from the offset `from` on. `text` describes them. Succeeds if loading may continue.
fn apply_verdict(source: Source<'_>, damage: Damage, from: Offset, text: &str) -> LoadResult<()> {
    let text = format!("{}: {text}", source.dir.display());
    let error = |kind, advice| {
        let error = Error::new(kind, format!("{text}; {advice}"));
        error.in_file(source.dir).at_offset(from)
    };
    let restart = match source.policy().verdict(damage) {
        Verdict::Warn => return Ok(()),
        _ if source.rules.is_spared => {
            return Err(error(ErrorKind::Cancelled, super::SPARED_ADVICE).into());
        }
        Verdict::Fail => return Err(error(ErrorKind::CorruptState, REMEDIES).into()),
        // A reader has accepted the loss for itself, and changes no file.
        _ if source.rules.custody.is_read_only() => return Ok(()),
        Verdict::Salvage => Restart::Salvage { is_flushed: true },
        Verdict::Truncate => Restart::Refetch(from),
    };
    let error = error(ErrorKind::CorruptState, REMEDIES);
    Err(Interrupt::Restart(restart, error))
}

/// Returns the synced offsets that are missing after `end`, where the batches of the log in `dir` end.
pub(crate) fn missing_tail(
    fs: &dyn FileSystem,
    dir: &Path,
    end: Offset,
    log_start: Offset,
    recovery_point: Offset,
) -> Result<Option<Range<Offset>>> {
    if end.max(log_start) >= recovery_point {
        return Ok(None);
    }
    // A truncation inside a batch leaves the recovery point after the last batch. The writer history records that gap.
    let history = read_writer_history(fs, dir)?;
    let is_missing = history.has_flushed_from(end, log_start, recovery_point)
        && !history.may_have_gap_until(recovery_point);
    Ok(is_missing.then_some(end.max(log_start)..recovery_point))
}

impl Loader<'_> {
    /// Checks that the recovered log, whose batches end at `end`, reaches its checkpointed recovery point.
    pub(super) fn check_end(&mut self, end: Offset) -> LoadResult<()> {
        let source = self.source;
        let (fs, dir, options) = (&**self.fs, &**self.dir, self.options);
        // Corruption has ended the log early, and has had its own verdict.
        if self.stopped_at_corruption
            || self.has_truncated_corruption
            || source.policy() == Policy::Kafka
        {
            return Ok(());
        }
        let Some(lost) = missing_tail(fs, dir, end, options.log_start, options.recovery_point)?
        else {
            return Ok(());
        };
        // Two cases are not a loss. First, a Kafka broker may have truncated the log: it lowers the recovery point only afterwards, and
        // records no gap. A broker has a `meta.properties`, and removes the manifest when it loads a log.
        let may_be_from_broker = exists(fs, &dir.with_file_name(meta_properties::FILE))?
            && manifest_file::read(fs, dir)? == Manifest::default();
        // Second, another process owns the log and has changed its recovery point meanwhile. That owner has loaded the log, because it does
        // not change the checkpoint entry of a log that it could not load.
        let is_loaded_by_owner = !self.rules.custody.is_owner()
            && checkpointed_recovery_point(fs, dir)? != Some(options.recovery_point);
        if may_be_from_broker || is_loaded_by_owner {
            return Ok(());
        }
        let text = format!(
            "offsets {}..{} were synced, but are missing at the end of the log",
            lost.start,
            lost.end + -1
        );
        // A replica already ends where it must fetch from.
        if source.policy() != Policy::Refetch || self.rules.is_spared {
            apply_verdict(source, Damage::Missing, lost.start, &text)?;
        }
        self.notes.note(FindingKind::Recovered, text);
        Ok(())
    }
}

/// Reads the recovery point that the checkpoint file now has for the log in `dir`. A missing or malformed file has none.
fn checkpointed_recovery_point(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Offset>> {
    let Some(DirKind::Log(partition)) = dir.file_name().map(classify_dir) else {
        return Ok(None);
    };
    let path = dir.with_file_name(RECOVERY_POINT_FILE);
    let points = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?;
    let points = points.and_then(Result::ok).unwrap_or_default();
    Ok(points.get(&partition).copied())
}

/// Accepts a loss in a replica: removes the segments after the offset `from`, and forgets the losses from there on. With `saves_segments`
/// they are saved in the quarantine first. An interrupted call can be repeated.
pub(crate) fn truncate_at_loss(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    from: Offset,
    saves_segments: bool,
) -> Result<()> {
    // The loss is stored first and forgotten last, so that a crash in between hides nothing.
    let mut manifest = manifest_file::read_reconciled(&**fs, dir, Evidence::Manifest)?;
    manifest.segments.retain(|base, _| *base < from);
    manifest_file::store(&**fs, dir, &manifest)?;
    let mut saved_bytes = 0;
    for segment in open_all(fs, &dir.into())?.iter().rev() {
        if segment.base_offset() <= from {
            break;
        }
        if saves_segments && segment.size_bytes() > 0 {
            Quarantine::of(&**fs, dir).save_segment(segment, saved_bytes)?;
            saved_bytes += segment.size_bytes();
        }
        remove_files(&**fs, dir, segment.base_offset(), FileState::Live)?;
        fs.sync_dir(dir)?;
    }
    manifest.lost.retain(|lost| lost.offsets.start < from);
    manifest_file::store(&**fs, dir, &manifest)
}
