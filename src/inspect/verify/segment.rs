//! One segment: its batches one by one, and its indexes beside them.

use std::path::{Path, PathBuf};

use super::Recovery;
use super::index::{OffsetCheck, TimeCheck, Zeros};
use super::partition::unless_live;
use super::txns::{Transactions, TxnCheck};
use super::words::{
    EPOCHS, GAP, LOST_TAIL, MAGIC, MISSING, NEEDS_RECOVERY, ODD_OFFSETS, PREALLOCATED, REBUILT,
    UNDECODABLE, UNSEEN, ZERO_TAIL,
};
use super::{Known, Report, index, txns};
use crate::error::{ErrorKind, Result};
use crate::format::check::Defect;
use crate::format::codec::Decompressor;
use crate::format::control::{self, ABORT, COMMIT};
use crate::format::decoder::RecordDecoder;
use crate::format::names::{CLUSTER_METADATA_TOPIC, FileState, SegmentFile, SegmentFileKind};
use crate::format::roll_marker;
use crate::format::writer_history::WriterHistory;
use crate::format::{legacy, log_properties, writer_history};
use crate::io::{FileSystem, OpenMode, exists};
use crate::log::verdict::{Damage, Policy, Verdict};
use crate::segment::{BatchReader, Consumer, Corruption, Scanned, Step, path_of, proven_end};
use crate::state::epochs::EpochCache;
use crate::types::{MAX_RELATIVE_OFFSET, Offset};

/// Records of larger batches are not looked at.
const BATCH_BYTES_MAX: u32 = 16 << 20;
const BODY_BYTES_MAX: usize = 16 << 20;

/// What is known of a log while its segments are walked.
#[allow(
    clippy::struct_excessive_bools,
    reason = "what was met, each by itself"
)]
pub(super) struct Walk<'a> {
    known: Known<'a>,
    writers: WriterHistory,
    /// The next offset.
    pub(super) expected: Offset,
    pub(super) recovery_point: Offset,
    pub(super) txns: Transactions,
    pub(super) epochs: Option<EpochCache>,
    /// Below this offset compaction has been.
    pub(super) cleaned_upto: Offset,
    /// Where the log starts for readers: epochs below are forgotten.
    pub(super) log_start: Offset,
    /// Whether a batch that readers get has a leader epoch.
    pub(super) has_epochs: bool,
    /// Whether a batch is of an old format: then epochs before it were forgotten.
    pub(super) has_old: bool,
    /// Whether a batch is a producer's.
    pub(super) has_producers: bool,
    /// Batches whose epoch the checkpoint does not know: where, and what of them.
    pub(super) unknown_epochs: Vec<(PathBuf, u64, String)>,
    /// Whether the segment before has no batch.
    is_last_empty: bool,
    /// Whether a segment has gaps inside, as compaction leaves them.
    has_gaps: bool,
    decoder: RecordDecoder,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        first: Offset,
        epochs: Option<EpochCache>,
        known: Known<'a>,
        writers: WriterHistory,
    ) -> Self {
        let mut decoder = RecordDecoder::new();
        decoder.bound_memory(BODY_BYTES_MAX);
        Self {
            expected: first,
            known,
            writers,
            recovery_point: known.facts.recovery_point.unwrap_or_default(),
            txns: Transactions::new(first.max(known.facts.log_start.unwrap_or_default())),
            epochs,
            cleaned_upto: known.facts.first_dirty.unwrap_or(Offset::NONE),
            log_start: known
                .facts
                .log_start
                .map_or(first, |start| start.max(first)),
            has_epochs: false,
            has_old: false,
            has_producers: false,
            unknown_epochs: Vec::new(),
            is_last_empty: false,
            has_gaps: false,
            decoder,
        }
    }

    /// Whether the batches so far reach `offset`, or a truncation has left the log end offset there.
    pub(super) fn reaches(&self, offset: Offset) -> bool {
        offset <= self.expected || self.writers.may_have_gap_until(offset)
    }
}

/// Whether a segment is the last one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rank {
    Sealed,
    Active { is_clean: bool },
}

/// Looks at the segment at `base`. `next_base` is that of the one behind it.
pub(super) fn check(
    fs: &dyn FileSystem,
    dir: &Path,
    base: Offset,
    next_base: Option<Offset>,
    rank: Rank,
    walk: &mut Walk<'_>,
    report: &mut Report,
) -> Result<()> {
    let path = path_of(dir, base, SegmentFileKind::Log);
    let file = fs.open(&path, OpenMode::Read)?;
    let len = file.len()?;
    report.verdict.looked.segments += 1;
    report.verdict.looked.bytes += len;
    // klog does not recover a broker's KRaft log, which has no recovery point.
    let is_kraft = dir.ends_with(format!("{CLUSTER_METADATA_TOPIC}-0"));
    let is_crashed = !walk.known.facts.is_clean && !walk.known.facts.is_live && !is_kraft;
    // Without a roll marker klog has synced every closed segment. A broker syncs them later, and then checkpoints that.
    let may_be_unsynced = is_crashed
        && (next_base.is_none()
            || report.is_brokers && walk.known.facts.recovery_point.is_some()
            || exists(fs, &dir.join(roll_marker::FILE))?);
    if is_crashed
        && report.recovery == Recovery::Trusts
        && next_base.is_none_or(|next| next > walk.recovery_point)
    {
        report.recovery = Recovery::Rebuilds;
    }
    if len > u64::from(MAX_RELATIVE_OFFSET) {
        let what = format!("{len} bytes, more than the {MAX_RELATIVE_OFFSET} of a segment");
        report.damage(&path, None, what, LOST_TAIL);
    }
    if base > walk.expected {
        // Power loss has taken the end of a segment that was rolled before its sync.
        if is_crashed
            && walk.reaches(walk.recovery_point)
            && exists(fs, &dir.join(roll_marker::FILE))?
        {
            report.recovery = Recovery::Truncates;
        }
        let what = format!("offsets {}..{base} are missing before it", walk.expected);
        // Compaction takes the batches at a segment's end too.
        // An append too far from an empty segment's base begins another one.
        let is_far = walk.is_last_empty && base.relative_to(walk.expected).is_none();
        // One that replaced segments may have been interrupted before it wrote its checkpoint.
        let is_compacted = walk.cleaned_upto >= Offset::ZERO;
        let is_known = walk.known.lost.iter().any(|lost| lost.offsets.end == base);
        // Recovery completes an interrupted split, whose later part has the missing records.
        let swap = SegmentFile::live(walk.expected, SegmentFileKind::Log).in_state(FileState::Swap);
        let is_swapped = exists(fs, &dir.join(swap.name()))?;
        if base > walk.cleaned_upto.max(walk.log_start) && !is_known && !is_swapped {
            let is_legal = walk.has_gaps
                || is_far
                || is_compacted
                || walk.reaches(base)
                || (walk.known.is_compact)();
            report.damage_unless(is_legal, &path, what, if is_legal { GAP } else { MISSING });
        }
        walk.txns.known_from = walk.txns.known_from.max(base);
    } else if base < walk.expected {
        let what = format!(
            "the segment begins at {base}, the one before ends at {}",
            walk.expected
        );
        report.damage(&path, None, what, ODD_OFFSETS);
    }
    walk.expected = base;
    walk.is_last_empty = len == 0;
    let mut checks = Checks::open(fs, dir, base, len, rank, walk, report)?;
    let room = base..next_base.unwrap_or(Offset::MAX);
    let end = proven_end(fs, dir, &room, walk.recovery_point)?;
    let mut reader =
        BatchReader::of_file(&file, len, room, Consumer::Inspection).with_recovery_point(end);
    let mut is_whole = true;
    loop {
        match reader.step()? {
            Step::Batch(scanned) => {
                report.verdict.looked.batches += 1;
                checks.batch(&path, base, &mut reader, &scanned, walk, report)?;
            }
            Step::Corrupt(lost)
                if rank == (Rank::Active { is_clean: false })
                    && !walk.writers.has_flushed_from(
                        lost.offsets.start,
                        walk.log_start,
                        walk.recovery_point,
                    )
                    && lost.is_zero_tail(&*file)? =>
            {
                let what = format!(
                    "{} bytes of zeros after the last batch",
                    len - lost.bytes.start
                );
                report.note(&path, Some(lost.bytes.start), what, ZERO_TAIL);
            }
            Step::Corrupt(lost) => {
                let is_synced = !may_be_unsynced
                    || walk.writers.has_flushed_from(
                        lost.offsets.start,
                        walk.log_start,
                        walk.recovery_point,
                    );
                let damage = Damage::of_range(is_synced, !lost.is_tail, lost.may_be_torn(&*file)?);
                if Policy::FailIfProven.verdict(damage) == Verdict::Truncate {
                    report.recovery = Recovery::Truncates;
                }
                is_whole = !lost.is_tail;
                checks.corruption(&path, &lost, walk, report)?;
            }
            Step::End => break,
        }
    }
    checks.end(&path, is_whole, walk, report)
}

/// Whether klog created the log in `dir` or appended to it.
pub fn is_written_by_klog(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    for name in [
        writer_history::FILE,
        log_properties::FILE,
        log_properties::NEW_FILE,
    ] {
        if exists(fs, &dir.join(name))? {
            return Ok(true);
        }
    }
    Ok(false)
}

struct Checks {
    offsets: OffsetCheck,
    times: TimeCheck,
    txns: TxnCheck,
    skips_indexes: bool,
    gaps: u64,
    first_gap: Option<(u64, Offset, Offset)>,
}

impl Checks {
    fn open(
        fs: &dyn FileSystem,
        dir: &Path,
        base: Offset,
        log_bytes: u64,
        rank: Rank,
        walk: &Walk<'_>,
        report: &mut Report,
    ) -> Result<Self> {
        // An open segment has preallocated index files in Kafka. klog writes them when it closes the segment.
        let is_open = rank == Rank::Active { is_clean: false };
        let zeros = if is_open {
            Zeros::Allowed
        } else {
            Zeros::Refused
        };
        let offsets_path = path_of(dir, base, SegmentFileKind::OffsetIndex);
        let times_path = path_of(dir, base, SegmentFileKind::TimeIndex);
        let txns_path = path_of(dir, base, SegmentFileKind::TxnIndex);
        let is_live = walk.known.facts.is_live;
        let (mut offsets, mut times, mut txns) = (None, None, None);
        // A running owner is writing the indexes of the active segment, and recovery would rebuild them.
        let mut is_skipped = is_live && is_open;
        if !is_skipped {
            offsets = index::offsets(fs, &offsets_path, report)?;
            times = index::times(fs, &times_path, report)?;
            txns = txns::open(fs, &txns_path, report)?;
            for (entries, path) in [(&offsets, &offsets_path), (&times, &times_path)] {
                if entries.is_some() || log_bytes == 0 || exists(fs, path)? {
                    continue;
                }
                if !is_open && !is_live && !walk.known.facts.is_clean {
                    // A crash may have interrupted the segment's deletion.
                    report.note(path, None, "the file is missing", NEEDS_RECOVERY);
                } else if !is_open {
                    // It keeps them in memory while the disk is full.
                    is_skipped = is_live;
                    unless_live(is_live, path, "the file is missing", REBUILT, report);
                } else if !is_written_by_klog(fs, dir)? {
                    report.note(path, None, "the file is missing", PREALLOCATED);
                }
            }
        }
        if is_skipped {
            (offsets, times, txns) = (None, None, None);
        }
        for entries in [&offsets, &times, &txns].into_iter().flatten() {
            let rest = entries.rest_bytes();
            if rest > 0 {
                let what = format!("{rest} bytes after the last whole entry");
                report.damage(&entries.path, None, what, REBUILT);
            }
        }
        let mut checks = Self {
            offsets: OffsetCheck::new(offsets, base, zeros),
            times: TimeCheck::new(times, base, zeros),
            txns: TxnCheck::new(txns, txns_path, base, walk.cleaned_upto),
            skips_indexes: is_skipped,
            gaps: 0,
            first_gap: None,
        };
        checks.offsets.step(report)?;
        checks.times.step(report)?;
        checks.txns.step(report)?;
        Ok(checks)
    }

    /// Reports a corrupt range once. Index entries that point into it are not findings of their own.
    fn corruption(
        &mut self,
        path: &Path,
        lost: &Corruption,
        walk: &mut Walk<'_>,
        report: &mut Report,
    ) -> Result<()> {
        let words = match lost.defect {
            Defect::Torn(_) | Defect::Length(_) | Defect::Crc(_) => LOST_TAIL,
            Defect::Magic(_) => MAGIC,
            Defect::OffsetOrder(..) | Defect::Displaced(_) | Defect::OutsideSegment(_) => {
                ODD_OFFSETS
            }
        };
        report.damage(
            path,
            Some(lost.bytes.start),
            format!("corrupt batch: {}; {}", lost.defect, lost.loss()),
            words,
        );
        report.verdict.looked.batches += u64::from(lost.header.is_some());
        walk.expected = match lost.offsets.end {
            Offset::MAX => walk.expected.max(walk.recovery_point),
            end => end,
        };
        walk.txns = Transactions::new(walk.expected.max(walk.txns.known_from));
        self.offsets.skip_to(lost.bytes.end, report)?;
        self.times.skip_to(walk.expected, report)?;
        self.txns.skip_to(walk.expected, report)
    }

    fn batch(
        &mut self,
        path: &Path,
        base: Offset,
        scan: &mut BatchReader<'_>,
        scanned: &Scanned,
        walk: &mut Walk<'_>,
        report: &mut Report,
    ) -> Result<()> {
        let (at, header) = (scanned.position, &scanned.header);
        let is_small = header.size_bytes <= BATCH_BYTES_MAX;
        // What cannot be decoded is told below.
        let first = if header.is_v2() {
            Some(header.base_offset)
        } else if is_small {
            let mut decompressor = Decompressor::new();
            decompressor.bound_memory(BODY_BYTES_MAX);
            legacy::base_offset(&scan.bytes_of(scanned)?, &mut decompressor).ok()
        } else {
            None
        };
        self.offsets
            .batch(at, first.unwrap_or(header.base_offset), header, report)?;
        self.times
            .batch(first.unwrap_or(header.base_offset), header, report)?;
        let behind = header.last_offset.saturating_next();
        if let Some(first) = first {
            if first < walk.expected || header.last_offset < first {
                let what = format!(
                    "offsets {first}..{}, expected was {} or more",
                    header.last_offset, walk.expected
                );
                report.damage(path, Some(at), what, ODD_OFFSETS);
            } else if first > walk.expected && first > walk.cleaned_upto {
                self.gaps += 1;
                self.first_gap.get_or_insert((at, walk.expected, first));
                // A compaction may have stopped before it wrote its checkpoint.
                walk.txns.known_from = walk.txns.known_from.max(first);
            }
        }
        let is_far = header.last_offset.relative_to(base).is_none();
        if is_far {
            let what = format!(
                "offset {} does not belong to this segment",
                header.last_offset
            );
            report.damage(path, Some(at), what, ODD_OFFSETS);
        } else {
            walk.expected = walk.expected.max(behind);
        }
        walk.has_old |= !header.is_v2();
        walk.has_producers |= header.is_v2() && header.has_producer_id();
        walk.has_epochs |=
            header.is_v2() && header.leader_epoch.0 >= 0 && header.last_offset >= walk.log_start;
        if let Some(epochs) = walk.epochs.as_ref().filter(|_| header.is_v2()) {
            let epoch = header.leader_epoch;
            let from = header.base_offset.max(walk.log_start);
            if epoch.0 >= 0
                && header.last_offset >= walk.log_start
                && epochs.epoch_for_offset(from) != Some(epoch)
            {
                let known = epochs.epoch_for_offset(from);
                let says = known.map_or_else(|| "none".to_owned(), |e| e.to_string());
                let what = format!(
                    "the batch at offset {} has the leader epoch {epoch}, the checkpoint says {says}",
                    header.base_offset
                );
                // The epochs of unsynced batches need not have been stored.
                if report.recovery != Recovery::Trusts && from >= walk.recovery_point {
                    report.note(path, Some(at), what, NEEDS_RECOVERY);
                } else if known.is_some() {
                    report.damage(path, Some(at), what, EPOCHS);
                } else if report.recovery == Recovery::Trusts && walk.unknown_epochs.len() < 20 {
                    walk.unknown_epochs.push((path.to_path_buf(), at, what));
                }
            }
        }
        self.records(path, scan, scanned, walk, report)
    }

    fn records(
        &mut self,
        path: &Path,
        scan: &mut BatchReader<'_>,
        scanned: &Scanned,
        walk: &mut Walk<'_>,
        report: &mut Report,
    ) -> Result<()> {
        let (at, header) = (scanned.position, &scanned.header);
        if header.size_bytes > BATCH_BYTES_MAX {
            let what = format!("a batch of {} bytes", header.size_bytes);
            report.note(path, Some(at), what, UNSEEN);
            return Ok(());
        }
        if header.is_v2() && header.attributes.is_transactional() && !header.attributes.is_control()
        {
            walk.txns.data(header);
            self.txns.data(header, report);
        }
        let batch = scan.bytes_of(scanned)?;
        let mut marker = None;
        let mut count = 0;
        let decoded = (|| -> Result<()> {
            walk.decoder.begin(&batch)?;
            while let Some(record) = walk.decoder.next(&batch)? {
                count += 1;
                if header.is_v2() && record.is_control {
                    let key = control::parse_key(record.key)?;
                    if matches!(key.control_type, ABORT | COMMIT) {
                        marker = Some(control::parse_end_marker(key, record.value)?.commit);
                    }
                }
            }
            Ok(())
        })();
        report.verdict.looked.records += count;
        match decoded {
            Err(e) if e.kind() == ErrorKind::TooLarge => {
                report.note(path, Some(at), e.to_string(), UNSEEN);
            }
            Err(e) => report.damage(path, Some(at), e.to_string(), UNDECODABLE),
            Ok(()) => {}
        }
        match marker {
            Some(_) if self.skips_indexes => {
                walk.txns.pass_marker(&batch);
                Ok(())
            }
            Some(commit) => self.txns.marker(&batch, !commit, &mut walk.txns, report),
            None => Ok(()),
        }
    }

    fn end(
        &mut self,
        path: &Path,
        is_whole: bool,
        walk: &mut Walk<'_>,
        report: &mut Report,
    ) -> Result<()> {
        if let Some((at, from, to)) = self.first_gap {
            walk.has_gaps = true;
            let what = match self.gaps {
                1 => format!("a gap: offsets {from}..{to} are not there"),
                gaps => format!("{gaps} gaps, the first of them offsets {from}..{to}"),
            };
            report.note(path, Some(at), what, GAP);
        }
        self.offsets.end(is_whole, report)?;
        self.times.end(is_whole, report)?;
        self.txns.end(is_whole, walk.expected, report)
    }
}
