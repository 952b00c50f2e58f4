//! Recovers the segments of a log that is being loaded: validates their batches, rebuilds their indexes and producer state, and
//! truncates the log at the first invalid batch if the corruption policy allows it.
//!
//! Segments are recovered in offset order. The segments after a truncation are durably removed before the invalid bytes are. Progress is
//! reported only for records that are durable. The parent module says when recovery skips its syncs.
//!
//! *Helper threads* may scan later segments in advance (`ahead.rs`). The scan of the active segment may skip its *synced part*, which
//! ends at a producer snapshot at or below the recovery point (`synced.rs`).
//!
//! A log's files are *inherited* if recovery finds all records durable, and so syncs nothing: the files stay as a killed owner left them.

use std::sync::Arc;

use super::ahead::{ReadAhead, SegmentScan};
use super::corruption::AllowedTruncation;
use super::sink::ReplaySink;
use super::synced::SyncedPart;
use super::{Interrupt, LoadResult, LoadedFiles, Loader, Restart, finish_recovered};
use crate::error::{ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader};
use crate::format::names::SegmentFileKind;
use crate::format::partition_metadata;
use crate::format::txn_index::AbortedTxn;
use crate::io::exists;
use crate::log::corruption_rules::ActiveScan;
use crate::log::producer_log::{Durability, ProducerLog, RebuildRange};
use crate::log::{FindingKind, SegmentList, Shutdown};
use crate::segment::{Consumer, Prefix, RecoverySink, Segment, SegmentWriter};
use crate::types::Offset;

/// What is known about a segment before recovery scans it.
struct ScanStart {
    /// The stored producer state and `aborted` cover the records below this offset, so the scan does not replay them.
    known_below: Offset,
    /// The log start offset to use for rebuilding the producer state.
    log_start: Offset,
    /// The leading bytes of the segment, which the scan skips, with their index entries. There may be none.
    prefix: Prefix,
    /// The entries of the transaction index below `known_below`.
    aborted: Vec<AbortedTxn>,
}

/// A segment whose recovery has yet to be written to its files.
pub(super) struct Recovered {
    pub(super) writer: SegmentWriter,
    /// The number of bytes after the last valid batch. They are still in the file.
    truncated_bytes: u64,
    /// Whether the `.log` file needs a sync: the scan has not synced it, or bytes other than zeros are truncated.
    needs_sync: bool,
}

/// Writes the result of recovery to the files of the active segment. Its offset and time indexes normally stay unsynced until the roll or
/// the shutdown, as they do between appends.
fn finish_active(writer: &mut SegmentWriter) -> Result<()> {
    let segment = Arc::clone(writer.segment());
    let has_stale_entries = segment.may_index_from(segment.read_next_offset()?)?;
    writer.finish()?;
    writer.mark_indexes_unsynced();
    // The old index files had entries for lost records, whose offsets new records will take. If power loss restored the old entries, a
    // later recovery could trust them.
    if has_stale_entries {
        segment.sync_index_files()?;
    }
    Ok(())
}

impl Loader<'_> {
    /// Recovers one segment, starting from the producer state after the earlier segments (tests/spec/log.md 8.5). `limit` is the
    /// base offset of the next segment, or `Offset::MAX` for the last one. `why` is the reason for the load report, and `ahead` is a helper
    /// thread's scan, if any.
    pub(super) fn recover_segment(
        &mut self,
        segment: Arc<Segment>,
        limit: Offset,
        why: &str,
        ahead: Option<SegmentScan>,
    ) -> LoadResult<Recovered> {
        let base = segment.base_offset();
        debug_assert!(
            base <= limit,
            "the next segment does not start before this one"
        );
        let proven_end = self.proven_end(&segment, limit)?;
        let mut producers = self.producers()?;
        // The synced part is not skipped if a helper thread has scanned the whole segment anyway. Nor is it skipped after a clean shutdown,
        // because a segment is then recovered only if a check has found a problem in it.
        let synced = match (&ahead, self.options.shutdown) {
            (None, Shutdown::Unclean) => self.synced_part(&segment, limit, &producers)?,
            _ => None,
        };
        // The end of loading keeps the snapshot at `resumed_at`, so that another recovery can skip the same part.
        self.resumed_at = synced.as_ref().map(|synced| synced.end);
        let synced_below = self.synced_below(&segment, limit);
        let ScanStart {
            known_below,
            log_start,
            prefix,
            mut aborted,
        } = self.scan_start(&segment, synced, &producers);
        // The snapshots above `known_below` may describe records that recovery truncates. The rebuild below must not use them. Their files
        // are deleted only after the scan, once the corruption policy has allowed any truncation.
        self.outdated_snapshots
            .extend(producers.set_aside_above(known_below));
        let offsets = log_start..known_below;
        let range = RebuildRange::new(&self.options.config, &self.segments, offsets, self.now);
        // The rebuild need not sync a snapshot that is known to be durable: the one that recovery has synced last, or that of a flushed
        // roll.
        let flushed_roll = self.is_roll_flushed(&segment).then_some(base);
        producers.assume_durable(self.synced_snapshot.or(flushed_roll));
        producers.rebuild(&self.segments, range, Shutdown::Unclean, &mut self.notes)?;
        let progress = self.options.progress.as_deref();
        let mut sink = ReplaySink {
            producers: &mut producers,
            epochs: self.epochs.cache_mut(),
            notes: &mut self.notes,
            // A helper thread has already reported the bytes that it read.
            progress: if ahead.is_none() { progress } else { None },
        };
        let on_batch = |header: &BatchHeader, marker: Option<&Batch<'_>>| {
            if header.last_offset >= known_below {
                aborted.extend(sink.batch(header, marker)?);
            }
            Ok(())
        };
        let verified = match ahead {
            Some(ahead) => ahead.verify(&segment, on_batch),
            None => segment.verify_after(prefix, limit, proven_end, synced_below, on_batch),
        };
        let verified = match verified {
            Err(e) if e.kind() == ErrorKind::SegmentOverflow => {
                return Err(Interrupt::Restart(Restart::Split(base), e));
            }
            verified => verified?,
        };
        // The expiry of the replayed producers may count from the modification time of the segment.
        producers.date_replayed(&segment, known_below, range)?;
        let truncation = match &verified.corruption {
            Some(lost) => Some(self.allow_truncation(&segment, limit, lost)?),
            None => None,
        };
        let last_base = self.segments.last().map(|last| last.base_offset());
        let continues = truncation.is_none() && last_base > Some(base);
        // A flushed segment that is recovered only for its indexes is not in the list yet. If it is intact, the later snapshots stay valid.
        // They may be the only ones that know the producers of deleted segments.
        let only_rebuilds_indexes = last_base < Some(base) && limit < Offset::MAX;
        let keeps_snapshots = only_rebuilds_indexes
            && truncation.is_none()
            && !self.options.config.rules.follows_kafka;
        let has_next_snapshot = keeps_snapshots && self.outdated_snapshots.contains(&limit);
        if keeps_snapshots {
            self.outdated_snapshots.clear();
        }
        // Delete the outdated snapshots. If the log continues after this segment, delete only those up to `limit`. The later segments keep
        // theirs for now: loading may still fail, or may need them to salvage a segment.
        let delete_upto = if continues { limit } else { Offset::MAX };
        while let Some(&offset) = self.outdated_snapshots.first()
            && offset <= delete_upto
        {
            producers.remove(offset)?;
            self.outdated_snapshots.pop_first();
        }
        // The files are inherited if the records are on disk already, and recovery has nothing else to make durable. Producer state would
        // need a synced snapshot or transaction index, and an earlier recovered segment a directory sync.
        let has_no_state = producers.producers().is_empty() && aborted.is_empty();
        let keeps_all_data = truncation.as_ref().is_none_or(|t| t.is_unused_space);
        let is_first_recovered = self.notes.segments_recovered == 0;
        if verified.skipped_sync && has_no_state && keeps_all_data && is_first_recovered {
            debug_assert!(
                limit == Offset::MAX,
                "only the last segment is recovered without syncs"
            );
            self.files = LoadedFiles::Inherited;
            // The killed owner may have just assigned the topic id, which must stay once it is seen.
            if exists(&**self.fs, &self.dir.join(partition_metadata::FILE))? {
                self.fs.sync_dir(self.dir)?;
            }
        }
        let needs_sync = verified.skipped_sync || !keeps_all_data;
        let (writer, recovery) = segment.accept(verified, &aborted)?;
        if !has_next_snapshot {
            self.snapshot_recovered(&mut producers, limit)?;
        }
        // This list lacks the snapshots that were set aside. If those stay, the next segment must list the directory again.
        self.snapshots = (!keeps_snapshots).then(|| producers.into_snapshots());
        if let Some(progress) = progress {
            progress.segment_done();
        }
        self.note_recovered(base, why, truncation, recovery.truncated_bytes);
        Ok(Recovered {
            writer,
            truncated_bytes: recovery.truncated_bytes,
            needs_sync,
        })
    }

    /// Stores the producer state after a recovered segment, whose successor starts at `limit`.
    fn snapshot_recovered(&mut self, producers: &mut ProducerLog, limit: Offset) -> Result<()> {
        if self.files == LoadedFiles::Inherited {
            return producers.take_snapshot(Durability::Later);
        }
        // The rebuild may have read an empty snapshot without syncing it, and `sync_inherited` syncs that one.
        producers.sync_inherited()?;
        // Losing an empty snapshot inside the active segment loses nothing. The next roll or shutdown syncs it, if it needs it.
        let is_after_crash = self.options.shutdown == Shutdown::Unclean;
        if limit == Offset::MAX && is_after_crash && producers.producers().is_empty() {
            return producers.take_snapshot(Durability::Later);
        }
        producers.take_snapshot(Durability::Synced)?;
        self.synced_snapshot = producers.current_offset();
        Ok(())
    }

    /// Chooses where the scan starts: after the `synced` part if there is one, otherwise at the start of the segment. The `log_start` of
    /// the result matters only to a log that follows Kafka, because any other rebuilds its producers from its first segment.
    fn scan_start(
        &self,
        segment: &Segment,
        synced: Option<SyncedPart>,
        producers: &ProducerLog,
    ) -> ScanStart {
        let log_start = self.options.log_start;
        if let Some(synced) = synced {
            return ScanStart {
                known_below: synced.end,
                // `ProducerLog::rebuild` deletes the snapshots at or below `log_start`. The scan needs the one at `synced.end`, even if the
                // real log start offset has passed it. So `log_start` is kept below that snapshot.
                log_start: log_start.min(synced.end + -1),
                prefix: synced.prefix,
                aborted: synced.aborted,
            };
        }
        let base = segment.base_offset();
        let is_first = self.segments.first().map(|first| first.base_offset()) == Some(base);
        // `ProducerLog::rebuild` writes a snapshot at `base` if that is above `log_start`. For the first segment that snapshot would be
        // empty, so `log_start` is raised to `base` to avoid it. But if a snapshot exists at or below `base`, `log_start` is not raised:
        // the rebuild would delete that snapshot, which may hold the producers of deleted segments.
        let needs_no_snapshot = is_first && producers.snapshot_until(base).is_none();
        ScanStart {
            known_below: base,
            log_start: if needs_no_snapshot {
                log_start.max(base)
            } else {
                log_start
            },
            prefix: segment.empty_prefix(),
            aborted: Vec::new(),
        }
    }

    /// Adds a recovered segment to the counts and the findings of the load report.
    fn note_recovered(
        &mut self,
        base: Offset,
        why: &str,
        truncation: Option<AllowedTruncation>,
        truncated_bytes: u64,
    ) {
        self.notes.segments_recovered += 1;
        let is_unused_space = truncation.as_ref().is_some_and(|t| t.is_unused_space);
        if !is_unused_space {
            self.notes.bytes_truncated += truncated_bytes;
        }
        let text = match truncation {
            Some(t) if t.is_flushed => {
                format!("segment {base} (flushed data is corrupt): {}", t.text)
            }
            Some(t) => format!("segment {base} ({why}): {}", t.text),
            None => format!("segment {base} ({why})"),
        };
        self.notes.note(FindingKind::Recovered, text);
    }

    /// After an unclean shutdown, recovers the segment that holds the recovery point and all later ones. Returns the writer of the
    /// last segment, if that segment was recovered. Sets `dir_changed` if a segment was removed.
    pub(super) fn recover_unflushed(
        &mut self,
        dir_changed: &mut bool,
    ) -> LoadResult<Option<SegmentWriter>> {
        let unflushed: Vec<Arc<Segment>> = {
            let list = SegmentList::new(self.segments.iter().cloned());
            let from_floor = list.from_floor(self.options.recovery_point);
            // It is empty if the recovery point is below the first segment.
            if from_floor.is_empty() {
                list.iter().cloned().collect()
            } else {
                from_floor.to_vec()
            }
        };
        self.announce_scan(&unflushed);
        std::thread::scope(|scope| {
            let options = self.options;
            let progress = options.progress.as_deref();
            let ahead = ReadAhead::new(scope, &options.spare_threads, progress);
            self.recover_in_order(unflushed, ahead, dir_changed)
        })
    }

    /// Recovers the `unflushed` segments in order, while helper threads scan the later ones.
    fn recover_in_order(
        &mut self,
        unflushed: Vec<Arc<Segment>>,
        mut ahead: ReadAhead<'_, '_>,
        dir_changed: &mut bool,
    ) -> LoadResult<Option<SegmentWriter>> {
        let mut active = None;
        let mut queue = unflushed.into_iter();
        while let Some(segment) = queue.next() {
            let base = segment.base_offset();
            let scan = ahead.take(base);
            ahead.start_scans(queue.as_slice());
            let next = queue.as_slice().first();
            let limit = next.map_or(Offset::MAX, |next| next.base_offset());
            let Recovered {
                mut writer,
                truncated_bytes,
                needs_sync,
            } = self.recover_segment(segment, limit, "not known to be flushed", scan)?;
            // Only the last segment can be inherited. It has lost no data, so it is finished without the sync of `finish_recovered`.
            if self.files == LoadedFiles::Inherited {
                finish_active(&mut writer)?;
                return Ok(Some(writer));
            }
            // Without `needs_sync`, at most zeros follow the last batch. In the last segment they are unused space, not lost records.
            let is_truncated = truncated_bytes > 0 && (needs_sync || limit < Offset::MAX);
            if is_truncated || self.has_lost_tail(writer.segment(), limit)? {
                // Records are lost here, so the later segments are removed, or the log would have a gap. They are removed before the
                // invalid bytes are truncated. In the other order, a crash between the two steps would leave a gap that looks valid.
                for later in queue.by_ref() {
                    self.retire_after_truncation(&later)?;
                    if let Some(progress) = &self.options.progress {
                        progress.segment_done();
                    }
                    *dir_changed = true;
                }
                self.segments.retain(|s| s.base_offset() <= base);
                self.fs.sync_dir(self.dir)?;
            }
            // The last remaining segment becomes the active one. An earlier one is synced and closed.
            if self.segments.last().map(|last| last.base_offset()) == Some(base) {
                finish_active(&mut writer)?;
                if needs_sync {
                    writer.segment().file().sync()?;
                }
                writer
                    .segment()
                    .sync_index_file(SegmentFileKind::TxnIndex)?;
                active = Some(writer);
            } else {
                finish_recovered(&mut writer)?;
                self.report_progress(queue.as_slice().first())?;
                writer.close();
            }
        }
        Ok(active)
    }

    /// Whether power loss has removed whole batches from the end of a segment that was rolled before it was synced. Such a segment is
    /// valid, but ends before `limit`, the base offset of the next one. If so, adds a finding.
    fn has_lost_tail(&mut self, segment: &Arc<Segment>, limit: Offset) -> Result<bool> {
        let base = segment.base_offset();
        // A segment below `unsynced_from` was synced before its roll, so a gap after it is not a loss. The last segment has no next one
        // to compare with.
        if base < self.unsynced_from || limit == Offset::MAX {
            return Ok(false);
        }
        let end = segment.read_next_offset()?;
        if end < limit {
            let text = format!(
                "segment {base}: offsets {end}..{limit} were lost before they were synced; the log ends at {end}"
            );
            self.notes.note(FindingKind::Recovered, text);
        }
        Ok(end < limit)
    }

    /// Reports that all records before the segment `next` are durable. Their leader epochs are stored first, because a resumed
    /// recovery relies on them and does not scan these records again.
    fn report_progress(&mut self, next: Option<&Arc<Segment>>) -> Result<()> {
        let (Some(progress), Some(next)) = (&self.options.progress, next) else {
            return Ok(());
        };
        debug_assert!(
            next.base_offset() >= self.recovered_below,
            "the progress of a recovery never moves back"
        );
        self.epochs.store()?;
        progress.recovered_below(next.base_offset())?;
        self.recovered_below = next.base_offset();
        Ok(())
    }

    /// After a clean shutdown, recovers the last segment if a check finds it invalid. Returns its writer if it was recovered.
    pub(super) fn recover_bad_tail(&mut self) -> LoadResult<Option<SegmentWriter>> {
        let Some(last) = self.segments.last().cloned() else {
            return Ok(None);
        };
        // The quick check scans from the last index entry on. With `ActiveScan::Always`, the whole segment is scanned if that passes.
        let tail = last.check_tail(self.options.recovery_point)?;
        let why = if tail.is_err() {
            "shutdown was clean, but the end of the log is invalid"
        } else if self.rules.active_scan == ActiveScan::Always
            && self.is_corrupt(&last, Offset::MAX, Consumer::Recovery)?
        {
            "shutdown was clean, but the segment is corrupt"
        } else {
            return Ok(None);
        };
        let mut writer = self.recover_segment(last, Offset::MAX, why, None)?.writer;
        finish_recovered(&mut writer)?;
        Ok(Some(writer))
    }
}
