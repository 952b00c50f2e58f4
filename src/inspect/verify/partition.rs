//! One log: which files are there, its segments in order, and the small files beside them.

use std::collections::BTreeMap;
use std::path::Path;

use super::segment::{self, Rank, Walk};
use super::words::{
    EPOCHS, GAP, IGNORED, LEFTOVER, MISSING, MISSING_END, NEEDS_RECOVERY, NO_ID, QUARANTINE,
    REBUILT, REMOVED, STATE, UNDER_WAY, Words,
};
use super::{Known, Recovery, Report, small_files};
use crate::error::Result;
use crate::format::epoch_checkpoint;
use crate::format::names::{FileState, QUARANTINE_DIR, SegmentFile, SegmentFileKind};
use crate::format::{group_file, partition_metadata};
use crate::inspect::view::Facts;
use crate::io::{DirEntry, EntryKind, FileSystem};
use crate::log::{manifest_file, read_writer_history};
use crate::segment::path_of;
use crate::state::epochs::EpochCache;
use crate::types::{Offset, TopicPartition};

/// Names of a partition's directory besides those of segments.
const NAMES: [&str; 7] = [
    crate::format::outdated::FILE,
    crate::format::writer_history::FILE,
    crate::format::log_properties::FILE,
    crate::format::log_properties::NEW_FILE,
    epoch_checkpoint::FILE,
    partition_metadata::FILE,
    partition_metadata::CORRUPT_FILE,
];

/// Looks at a log.
pub(super) fn check(
    fs: &dyn FileSystem,
    dir: &Path,
    mut entries: Vec<DirEntry>,
    partition: &TopicPartition,
    known: &Known<'_>,
    report: &mut Report,
) -> Result<()> {
    report.verdict.looked.logs += 1;
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    entries.retain(|entry| !small_files::is_dangling(fs, dir, entry, report));
    small_files::properties(fs, dir, report)?;
    small_files::writers(fs, dir, report)?;
    small_files::groups(fs, dir, &entries, report)?;
    for lost in known.lost.iter().filter(|lost| !lost.is_accepted) {
        let path = path_of(dir, lost.offsets.start, SegmentFileKind::Log);
        report.damage(
            &path,
            None,
            format!("the log has lost {lost}, which klog did not delete"),
            REMOVED,
        );
    }
    let Facts {
        is_live, is_clean, ..
    } = known.facts;
    let is_crashed = !is_clean && !is_live;
    if is_live {
        entries.retain(|entry| {
            Path::new(&entry.name)
                .extension()
                .is_none_or(|suffix| suffix != "tmp")
        });
    }
    let files = sort(dir, &entries, report);
    let bases: Vec<Offset> = files
        .iter()
        .filter(|(_, kinds)| kinds.contains(&SegmentFileKind::Log))
        .map(|(base, _)| *base)
        .collect();
    let active = bases.last().copied().unwrap_or(Offset::ZERO);
    for (base, kinds) in &files {
        for kind in kinds {
            let path = path_of(dir, *base, *kind);
            if *kind == SegmentFileKind::Snapshot {
                // A snapshot is written in place: before a roll, at a close and after a truncation.
                if !is_live || *base < bases.iter().nth_back(1).copied().unwrap_or_default() {
                    // A crash can tear one beyond the recovery point.
                    let is_synced = Some(*base) < known.facts.recovery_point;
                    report.recovery = Recovery::rebuilds_if(is_crashed && !is_synced);
                    small_files::producers(fs, &path, report)?;
                    report.recovery = Recovery::Trusts;
                }
            } else if !kinds.contains(&SegmentFileKind::Log)
                && known.lost.iter().all(|lost| lost.offsets.start != *base)
            {
                // The manifest shows the real losses.
                let what = "an index without its log";
                unless_interrupted(known.facts, &path, what, MISSING, report);
            }
        }
    }
    let lines = small_files::epochs(fs, dir, is_crashed, report)?;
    let has_id = small_files::topic_id(fs, dir, report)?;
    let start = known.facts.log_start;
    let first = bases.first().copied().unwrap_or(Offset::ZERO);
    // Only a clean shutdown brings the checkpoint up to date with retention.
    if let Some(start) = start.filter(|start| *start < first && !is_live && !(known.is_tiered)()) {
        let what = format!("offsets {start}..{first} are missing: the log starts at {start}");
        let path = path_of(dir, first, SegmentFileKind::Log);
        report.damage_unless(!is_clean, &path, what, if is_clean { MISSING } else { GAP });
    }
    if bases.is_empty() {
        unless_interrupted(known.facts, dir, "there is no segment", MISSING, report);
    }
    let cache = lines.as_ref().map(|lines| EpochCache::from_lines(lines));
    // Logs of old formats have none.
    let epochs = cache.clone().filter(|cache| !cache.is_empty());
    let mut walk = Walk::new(first, epochs, *known, read_writer_history(fs, dir)?);
    // The deletion of many segments stores its log start offset only in the manifest.
    walk.log_start = walk.log_start.max(manifest_file::read(fs, dir)?.log_start);
    for (i, base) in bases.iter().enumerate() {
        let next = bases.get(i + 1).copied();
        let rank = match next {
            Some(_) => Rank::Sealed,
            None => Rank::Active { is_clean },
        };
        segment::check(fs, dir, *base, next, rank, &mut walk, report)?;
    }
    let end = walk.expected;
    // A running owner trims the epochs before its checkpoint shows the new log start offset, and stores them after a full disk.
    if !walk.has_old && !is_live {
        // These batches precede the part that recovery reads.
        report.recovery = Recovery::Trusts;
        for (path, at, what) in walk.unknown_epochs.drain(..) {
            report.damage(&path, Some(at), what, EPOCHS);
        }
    }
    report.recovery = Recovery::rebuilds_if(is_crashed);
    if !is_live {
        snapshots(dir, &files, active, end, walk.has_producers, report);
        epochs_and_id(dir, cache.as_ref(), has_id, &walk, report);
    }
    points(dir, partition, &walk, known, report);
    Ok(())
}

/// Reports damage, or a note if a running owner may be in the middle of a change.
pub(super) fn unless_live(
    is_live: bool,
    path: &Path,
    what: impl Into<String>,
    words: Words,
    report: &mut Report,
) {
    report.damage_unless(is_live, path, what, if is_live { UNDER_WAY } else { words });
}

/// Checks that the log has the epoch checkpoint and the topic id that its batches call for.
fn epochs_and_id(
    dir: &Path,
    cache: Option<&EpochCache>,
    has_id: bool,
    walk: &Walk<'_>,
    report: &mut Report,
) {
    let end = walk.expected;
    let path = dir.join(epoch_checkpoint::FILE);
    match cache {
        None if has_id && walk.has_epochs => {
            report.damage(&path, None, "the file is missing", EPOCHS);
        }
        // A load creates an empty file for a log that an old broker wrote without one.
        Some(cache) if cache.is_empty() && walk.has_epochs && (has_id || !walk.has_old) => {
            report.damage(
                &path,
                None,
                "the file is empty, but the batches have leader epochs",
                EPOCHS,
            );
        }
        Some(cache) => {
            if let Some(entry) = cache
                .entries()
                .iter()
                .find(|entry| !walk.reaches(entry.start_offset))
            {
                let what = format!(
                    "leader epoch {} starts at offset {}, beyond the log end offset {end}",
                    entry.epoch, entry.start_offset
                );
                report.damage(&path, None, what, EPOCHS);
            }
        }
        None => {}
    }
    if !has_id && walk.has_epochs {
        let path = dir.join(partition_metadata::FILE);
        report.note(
            &path,
            None,
            "the file is missing: the log has no topic id",
            NO_ID,
        );
    }
}

/// Snapshots of producers that are not where the log has them.
fn snapshots(
    dir: &Path,
    files: &BTreeMap<Offset, Vec<SegmentFileKind>>,
    active: Offset,
    end: Offset,
    has_producers: bool,
    report: &mut Report,
) {
    let has = |offset: &Offset, kind| files.get(offset).is_some_and(|kinds| kinds.contains(&kind));
    let mut newest = None;
    for offset in files
        .keys()
        .filter(|offset| has(offset, SegmentFileKind::Snapshot))
    {
        let path = path_of(dir, *offset, SegmentFileKind::Snapshot);
        if *offset > end {
            let what =
                format!("the snapshot is at offset {offset}, beyond the log end offset {end}");
            report.note(&path, None, what, STATE);
        } else if *offset < active && !has(offset, SegmentFileKind::Log) {
            report.note(
                &path,
                None,
                "the snapshot is at an offset inside a segment",
                STATE,
            );
        } else {
            newest = Some(*offset);
        }
    }
    // A roll and a close write one each.
    if has_producers && active > Offset::ZERO && newest.is_none_or(|newest| newest < active) {
        let what = format!("no producer snapshot at or after offset {active}");
        report.note(dir, None, what, STATE);
    }
}

/// Checkpoints of the log directory that do not fit the log.
fn points(
    dir: &Path,
    partition: &TopicPartition,
    walk: &Walk<'_>,
    known: &Known<'_>,
    report: &mut Report,
) {
    let end = walk.expected;
    let files = [
        (
            known.facts.recovery_point,
            crate::format::checkpoint::RECOVERY_POINT_FILE,
        ),
        (
            known.facts.log_start,
            crate::format::checkpoint::LOG_START_FILE,
        ),
    ];
    for (offset, name) in files {
        let Some(offset) = offset.filter(|offset| !walk.reaches(*offset)) else {
            continue;
        };
        let path = dir.parent().unwrap_or(dir).join(name);
        let what = format!("{partition} {offset} is beyond the log end offset {end}");
        // Records below the log start offset need not have been synced.
        if Some(offset) <= known.facts.log_start {
            unless_interrupted(known.facts, &path, what, MISSING, report);
        } else {
            unless_live(known.facts.is_live, &path, what, MISSING_END, report);
        }
    }
}

/// The live files of each offset. Others are told.
fn sort(
    dir: &Path,
    entries: &[DirEntry],
    report: &mut Report,
) -> BTreeMap<Offset, Vec<SegmentFileKind>> {
    let mut files: BTreeMap<Offset, Vec<SegmentFileKind>> = BTreeMap::new();
    for entry in entries {
        let path = dir.join(&entry.name);
        match SegmentFile::parse(&entry.name) {
            _ if crate::format::names::is_disguised(&entry.name) => {}
            _ if entry.name == crate::format::inventory::MARKER => {}
            Some(file) if entry.kind == EntryKind::File => match file.state {
                FileState::Live => files.entry(file.offset).or_default().push(file.kind),
                FileState::Cleaned | FileState::Swap => {
                    report.note(
                        &path,
                        None,
                        "a replacement of segments was interrupted",
                        LEFTOVER,
                    );
                }
                FileState::Deleted => {
                    report.note(&path, None, "the file is scheduled for deletion", LEFTOVER);
                }
            },
            Some(_) => report.damage(&path, None, "not a file", REBUILT),
            None => {
                let is_known = entry
                    .name
                    .to_str()
                    .is_some_and(|name| NAMES.contains(&name) || group_file::is_own(&entry.name));
                if entry.name == QUARANTINE_DIR {
                    report.note(
                        &path,
                        None,
                        "bytes that recovery took out of the log",
                        QUARANTINE,
                    );
                } else if stops_broker(entry) {
                    report.foreign(
                        &path,
                        "the name has the suffix of a segment file but is not an offset",
                    );
                } else if !is_known && entry.name != crate::format::key_index::DIR {
                    report.note(&path, None, "not a Kafka file", IGNORED);
                }
            }
        }
    }
    files
}

/// Kafka parses the text before the first dot as an offset in every file name with one of its suffixes.
fn stops_broker(entry: &DirEntry) -> bool {
    let name = entry.name.to_string_lossy();
    let suffixes = [
        ".log",
        ".index",
        ".timeindex",
        ".txnindex",
        ".snapshot",
        ".swap",
        ".cleaned",
    ];
    entry.kind == EntryKind::File
        && suffixes.iter().any(|suffix| name.ends_with(suffix))
        && name
            .split('.')
            .next()
            .is_some_and(|offset| offset.parse::<i64>().is_err())
}

/// Reports damage, unless the owner is running or has crashed, and so may not have finished a change.
fn unless_interrupted(
    facts: Facts,
    path: &Path,
    what: impl Into<String>,
    words: Words,
    report: &mut Report,
) {
    if facts.is_clean || facts.is_live {
        unless_live(facts.is_live, path, what, words, report);
    } else {
        report.note(path, None, what, NEEDS_RECOVERY);
    }
}
