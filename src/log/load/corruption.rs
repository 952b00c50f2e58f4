//! Applies `klog.on.corruption` and `klog.verify.on.open` while a log is loaded.
//!
//! It gathers the evidence about invalid bytes, and applies the verdict of `src/log/verdict.rs` before anything is truncated.
//!
//! `Custody` says who is loading the log. Normal loading (`Custody::Quarantine`) saves the bytes in the *quarantine*, a subdirectory of
//! the partition, before it truncates them. `klog repair` has saved them itself, and a dry run or a read-only open changes no file.

use std::path::Path;
use std::sync::Arc;

use super::quarantine::Quarantine;
use super::{Interrupt, LoadOptions, LoadResult, Loader, Restart, SPARED_ADVICE};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::io::FileSystem;
use crate::log::salvage::Salvage;
use crate::log::segments::with_limits;
use crate::log::verdict::{Damage, Policy, REMEDIES, Verdict};
use crate::log::{Custody, FindingKind, LoadNotes, Shutdown, read_writer_history};
use crate::segment::{Consumer, Corruption, Segment};
use crate::types::Offset;

/// A truncation that the corruption policy has allowed.
pub(super) struct AllowedTruncation {
    /// Whether the truncated bytes had been flushed.
    pub(super) is_flushed: bool,
    /// Whether the truncated bytes are only unused space: zeros, where no batch is known to have been written.
    pub(super) is_unused_space: bool,
    /// The text for the load report.
    pub(super) text: String,
}

impl Loader<'_> {
    /// Decides whether recovery may truncate `segment` at the invalid range `lost`, and saves the bytes in the quarantine if
    /// needed. `limit` is the base offset of the next segment, or `Offset::MAX`. An error leaves the log unchanged.
    pub(super) fn allow_truncation(
        &mut self,
        segment: &Segment,
        limit: Offset,
        lost: &Corruption,
    ) -> LoadResult<AllowedTruncation> {
        let path = segment.path(SegmentFileKind::Log);
        let mut later = self
            .segments
            .iter()
            .rev()
            .take_while(|s| s.base_offset() > segment.base_offset());
        // Intact data follows if the invalid range ends before the file does, or if a later segment has records. But a later segment counts
        // only if this one was synced before the roll. The segments from `unsynced_from` on may not have been, so power loss can tear one
        // of them and keep its successor.
        let was_roll_synced = segment.base_offset() < self.unsynced_from;
        let has_intact_after =
            !lost.is_tail || was_roll_synced && later.any(|s| s.size_bytes() > 0);
        // The truncation would remove flushed data in two cases:
        // - It removes a record between the log start offset and the recovery point. Offsets that never had records do not count. The
        //   writer history lists such offset gaps.
        // - Intact data follows, and the shutdown was clean. That data was flushed, whatever the recovery point is.
        let history = read_writer_history(&**self.fs, self.dir)?;
        let is_flushed = history.has_flushed_from(
            lost.offsets.start,
            self.options.log_start,
            self.options.recovery_point,
        ) || (has_intact_after && self.options.shutdown == Shutdown::Clean);
        // A later segment also proves that the end of this one was synced, but only if klog has rolled it: Kafka syncs a segment after the
        // roll. Kafka also removes the manifest, so a manifest that lists segments shows that klog was the last owner.
        let is_synced =
            is_flushed || (lost.is_tail && has_intact_after && self.has_listed_segments);
        let damage = Damage::of_range(
            is_synced,
            has_intact_after,
            lost.may_be_torn(&**segment.file())?,
        );
        let is_corruption = damage != Damage::TornWrite;
        let policy = self.source.policy();
        let has_later_segment = lost.offsets.start < limit && limit < Offset::MAX;
        match policy.verdict(damage) {
            // This log is *spared*: the running command works on other logs, and must not change this one.
            _ if is_corruption && self.rules.is_spared => {
                let text = format!("{}: {lost}; {SPARED_ADVICE}", path.display());
                return Err(Error::new(ErrorKind::Cancelled, text).in_file(&path).into());
            }
            // A read-only log removes nothing, and its reads report the range.
            _ if self.rules.custody.is_read_only()
                && (policy != Policy::Fail || self.rules.reads_past_corruption) => {}
            Verdict::Fail => return Err(lost.error(&path).advising(REMEDIES).into()),
            Verdict::Salvage => {
                let restart = Restart::Salvage { is_flushed };
                return Err(Interrupt::Restart(restart, lost.error(&path)));
            }
            // A replica must fetch the lost records again, so its later segments are removed. That applies even if this segment is
            // recovered only for its missing index, which would otherwise keep them.
            Verdict::Truncate
                if policy == Policy::Refetch && is_corruption && has_later_segment =>
            {
                let restart = Restart::Refetch(lost.offsets.start);
                return Err(Interrupt::Restart(restart, lost.error(&path)));
            }
            Verdict::Truncate | Verdict::Warn => {}
        }
        self.has_truncated_corruption |= is_flushed;
        // A read-only log ends before the corruption, and reports it to its readers.
        self.stopped_at_corruption |=
            is_corruption && matches!(self.rules.custody, Custody::ReadOnly);
        let removed = lost.bytes.start..segment.size_bytes();
        let bytes = removed.end - removed.start;
        // A crash leaves the preallocated zeros at the end of a segment. They are unused space, not lost data. A clean shutdown trims
        // them, so after one, zeros are reported like other invalid bytes.
        let may_be_unused = !is_corruption && self.options.shutdown != Shutdown::Clean;
        let is_unused_space = may_be_unused
            && match lost.is_zero_tail(&**segment.file()) {
                // The log is read-only, and its owner has just trimmed the zeros.
                Err(e) if e.is_changed_meanwhile() => true,
                is_zero => is_zero?,
            };
        let mut text = if is_unused_space {
            format!("{bytes} unused bytes after the last batch")
        } else {
            format!("truncated {bytes} bytes: {lost}")
        };
        // The bytes are worth saving if they were flushed, if intact batches follow them in the file, or if they include a batch with a
        // valid CRC.
        if matches!(self.rules.custody, Custody::Quarantine)
            && (is_flushed || !lost.is_tail || lost.has_intact_bytes)
        {
            let quarantine = Quarantine::of(&**self.fs, self.dir);
            text = match quarantine.save_range(segment, removed) {
                Ok(()) => format!(
                    "{text}; the bytes are saved in {}",
                    quarantine.dir.display()
                ),
                // Flushed bytes are never dropped without a copy. Unflushed ones are, but only if the disk is full (the next arm).
                Err(e) if is_flushed || e.kind() != ErrorKind::NoSpace => {
                    let path = path.display();
                    return Err(e.context(format_args!(
                        "{path}: {lost}; the log is unchanged because the bytes to truncate cannot be saved; \
                         free some space, or run `klog repair` with --quarantine on another disk"
                    )).into());
                }
                Err(e) => format!("{text}; the unflushed bytes could not be saved: {e}"),
            };
        }
        // The manifest may have the size of a synced segment, and the truncated one would then look like a loss. It has no size for the
        // last segment, or for one with unflushed bytes.
        if is_synced {
            self.unlist(segment.base_offset())?;
        }
        Ok(AllowedTruncation {
            is_flushed,
            is_unused_space,
            text,
        })
    }

    /// Deletes a segment that follows a truncation. Normal loading saves it in the quarantine first, unless that fails for lack of space.
    pub(super) fn retire_after_truncation(&mut self, segment: &Arc<Segment>) -> Result<()> {
        // If an earlier segment was rolled without a sync, the report blames lost records instead of corruption.
        let cause = if segment.base_offset() > self.unsynced_from {
            "lost records"
        } else {
            "corrupt batch"
        };
        let mut text = format!(
            "retired segment {}: it follows the {cause}",
            segment.base_offset()
        );
        if matches!(self.rules.custody, Custody::Quarantine) && segment.size_bytes() > 0 {
            let quarantine = Quarantine::of(&**self.fs, self.dir);
            text = match quarantine.save_segment(segment, self.notes.bytes_truncated) {
                Ok(()) => format!("{text}; it is saved in {}", quarantine.dir.display()),
                Err(e) if e.kind() == ErrorKind::NoSpace => {
                    format!("{text}; the unflushed bytes could not be saved: {e}")
                }
                Err(e) => return Err(e),
            };
        }
        self.notes.note(FindingKind::Recovered, text);
        self.notes.bytes_truncated += segment.size_bytes();
        self.retire(segment)
    }

    /// Adds a finding for every corrupt range of the loaded log, whose log end offset is `end`.
    pub(super) fn verify_all(&mut self, end: Offset) -> Result<()> {
        for (segment, limit) in with_limits(&self.segments, end) {
            let mut reader = segment.reader(limit, Consumer::Inspection);
            while let Some(lost) = reader.next_corruption()? {
                let path = segment.path(SegmentFileKind::Log);
                let text = format!(
                    "{}: {lost}; run `klog repair` to see the choices",
                    path.display()
                );
                self.notes.note(FindingKind::Ignored, text);
            }
        }
        Ok(())
    }
}

/// Rewrites the corrupt segments of the log in `dir` without their corrupt batches, and accepts what is missing. Except in a dry run, the
/// dropped bytes are saved in the quarantine first.
pub(super) fn salvage(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    options: &LoadOptions,
    custody: &Custody,
    notes: &mut LoadNotes,
) -> Result<()> {
    let mut plan = Salvage::plan(fs, dir, options.recovery_point, options.shutdown)?;
    let quarantine = Quarantine::of(&**fs, dir);
    // A dry run makes its changes in an in-memory overlay of the file system.
    let overlay = match custody {
        Custody::DryRun(overlay) => Some(&**overlay),
        _ => None,
    };
    plan.record_losses(&**fs, dir)?;
    for (base, rewrite) in std::mem::take(&mut plan.rewrites) {
        let mut dropped_bytes = 0;
        for range in rewrite.dropped().filter(|range| !range.is_empty()) {
            dropped_bytes += range.end - range.start;
            if overlay.is_none() {
                quarantine.save_range(&rewrite.segment, range)?;
            }
        }
        rewrite.install(&**fs, overlay)?;
        notes.bytes_truncated += dropped_bytes;
        for text in plan.notes.drain(..) {
            notes.note(FindingKind::Recovered, text);
        }
        let place = quarantine.dir.display();
        let text = format!("salvaged segment {base}, keeping the dropped bytes in {place}");
        notes.note(FindingKind::Recovered, text);
    }
    for lost in plan.missing() {
        let text = format!("accepted the loss of {lost}");
        notes.note(FindingKind::Recovered, text);
    }
    plan.accept_losses(&**fs, dir)
}
