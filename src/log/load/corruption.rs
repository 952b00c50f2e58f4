//! Applies `klog.on.corruption` and `klog.verify.on.open` while a log is loaded.
//!
//! Invalid bytes count as corruption if they had been flushed, or if intact data follows them. Otherwise they are the torn write of a
//! crash. The policy is applied before anything is truncated.
//!
//! `Custody` says who is loading the log. Normal loading (`Custody::Quarantine`) saves the bytes in the *quarantine*, a subdirectory of
//! the partition, before it truncates them. `klog repair` has saved them itself, and a dry run or a read-only open changes no file.
//!
//! To *salvage* a segment is to rewrite it without its corrupt batches, instead of truncating the log there. *Strict* recovery replaces
//! the policy for logs that have no replica to restore records from: it truncates only what may be a torn write, and fails otherwise.

use std::path::Path;
use std::sync::Arc;

use super::quarantine::Quarantine;
use super::{LoadOptions, Loader, Restart};
use crate::config::OnCorruption;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::io::FileSystem;
use crate::log::salvage::Salvage;
use crate::log::segments::with_limits;
use crate::log::{Custody, FindingKind, LoadNotes, Shutdown, read_writer_history};
use crate::segment::{Consumer, Corruption, Segment};
use crate::types::Offset;

/// A truncation that the corruption policy has allowed.
pub(super) struct Truncation {
    /// Whether the truncated bytes had been flushed.
    pub(super) is_flushed: bool,
    /// Whether the truncated bytes are only unused space: zeros, where no batch is known to have been written.
    pub(super) is_unused: bool,
    /// The text for the load report.
    pub(super) text: String,
}

impl Loader<'_> {
    /// Decides whether recovery may truncate `segment` at the invalid range `lost`, and saves the bytes in the quarantine if
    /// needed. An error leaves the log unchanged.
    pub(super) fn allow_truncation(
        &mut self,
        segment: &Segment,
        lost: &Corruption,
    ) -> Result<Truncation> {
        let path = segment.path(SegmentFileKind::Log);
        let mut later = self
            .segments
            .iter()
            .rev()
            .take_while(|s| s.base_offset() > segment.base_offset());
        // Intact data follows if the invalid range ends before the file does (`!is_tail`), or if a later segment has records. But a later
        // segment counts only if this one was synced before the roll. The segments from `unsynced_from` on may not have been, so power
        // loss can tear one of them and keep its successor.
        let was_synced = segment.base_offset() < self.unsynced_from;
        let has_intact = !lost.is_tail || was_synced && later.any(|s| s.size_bytes() > 0);
        // The truncation would remove flushed data in two cases:
        // - It removes a record between the log start offset and the recovery point. Offsets that never had records do not count. The
        //   writer history (the file `klog.writers`) lists such offset gaps.
        // - Intact data follows, and the shutdown was clean. That data was flushed, whatever the recovery point is.
        let history = read_writer_history(&**self.fs, self.dir)?;
        let is_flushed = history.has_flushed_from(
            lost.offsets.start,
            self.options.log_start,
            self.options.recovery_point,
        ) || (has_intact && self.options.shutdown == Shutdown::Clean);
        // Invalid bytes that are unflushed, with nothing intact after them, are the torn write of a crash.
        let is_corruption = is_flushed || has_intact;
        let is_strict = self.rules.is_strict(&**self.fs, self.dir)?;
        // An empty arm allows the truncation.
        match (self.rules.policy, &self.rules.custody) {
            // `klog repair` truncates on purpose, whatever the policy is.
            (_, Custody::Repair) => {}
            // This log is *spared*: the running command works on other logs, and must not change this one.
            _ if is_corruption && self.rules.is_spared => {
                let text = format!(
                    "{}: {lost}; this command does not recover the log, so it is unchanged; run `klog repair` to see the choices",
                    path.display()
                );
                return Err(Error::new(ErrorKind::Cancelled, text).in_file(&path));
            }
            // Strict recovery allows only unflushed bytes that look like a torn write. The next arm rejects everything else.
            _ if is_strict && !is_flushed && lost.may_be_torn(&**segment.file())? => {}
            _ if is_strict => {
                let advice = "the topic is unchanged; to keep its intact records, run `klog repair --salvage` or open the store with \
                              the option salvage; or restore a backup";
                return Err(lost.error(&path).context(advice));
            }
            (OnCorruption::Fail, _) if is_corruption => {
                let advice = "the log is unchanged because klog.on.corruption=fail; run `klog repair` to see the choices";
                return Err(lost.error(&path).context(advice));
            }
            // This error ends only the current attempt. Loading then salvages the log and starts again.
            (OnCorruption::Salvage, Custody::Quarantine | Custody::DryRun(_)) if is_corruption => {
                *self.restart = Some(Restart::Salvage { is_flushed });
                return Err(lost.error(&path));
            }
            // This is a torn write, or the policy is to truncate, or it is to salvage and the log is read-only.
            _ => {}
        }
        // A read-only log ends before the corruption, and reports it to its readers.
        self.is_blocked |= is_corruption && matches!(self.rules.custody, Custody::ReadOnly);
        let removed = lost.bytes.start..segment.size_bytes();
        let bytes = removed.end - removed.start;
        // A crash leaves the preallocated zeros at the end of a segment. They are unused space, not lost data. A clean shutdown trims
        // them, so after one, zeros are reported like other invalid bytes.
        let is_unused = !is_corruption
            && self.options.shutdown != Shutdown::Clean
            && match lost.is_zero_tail(&**segment.file()) {
                // This process only reads the log, and the process that owns the log has just trimmed the zeros.
                Err(e) if e.is_changed_meanwhile() => true,
                is_zero => is_zero?,
            };
        let mut text = if is_unused {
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
                    )));
                }
                Err(e) => format!("{text}; the unflushed bytes could not be saved: {e}"),
            };
        }
        Ok(Truncation {
            is_flushed,
            is_unused,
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

/// Rewrites the corrupt segments of the log in `dir` without their corrupt batches. Except in a dry run, the dropped bytes are
/// saved in the quarantine first.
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
    for (base, rewrite) in plan.rewrites {
        let mut dropped_bytes = 0;
        for range in rewrite.dropped() {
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
        notes.note(
            FindingKind::Recovered,
            format!("salvaged segment {base}, keeping the dropped bytes in {place}"),
        );
    }
    Ok(())
}
