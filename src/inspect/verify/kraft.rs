//! Checks the KRaft metadata log, its snapshots and `quorum-state`.

use std::ffi::OsStr;
use std::path::Path;

use super::words::{METADATA, STARTUP};
use super::{Known, Report, partition, small_files};
use crate::error::{Error, Result};
use crate::format::control;
use crate::format::names::{CLUSTER_METADATA_TOPIC, FileState, SegmentFile, SegmentFileKind};
use crate::io::{FileSystem, OpenMode};
use crate::segment::{BatchReader, Consumer, Step};
use crate::types::{Offset, TopicPartition};

pub(crate) const QUORUM_STATE: &str = "quorum-state";
pub(crate) const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// The type of the control record that ends a snapshot.
const SNAPSHOT_FOOTER: i16 = 4;

/// Returns the end offset in the name of a snapshot, `OFFSET-EPOCH.checkpoint`.
pub(crate) fn snapshot_end(name: &OsStr) -> Option<Offset> {
    let (offset, epoch) = name
        .to_str()?
        .strip_suffix(".checkpoint")?
        .split_once('-')?;
    epoch.parse::<i32>().and(offset.parse()).ok().map(Offset)
}

/// Fails with CORRUPT_MESSAGE unless the file consists of valid batches and ends with a snapshot footer.
pub(crate) fn check_snapshot(fs: &dyn FileSystem, path: &Path) -> Result<()> {
    let file = fs.open(path, OpenMode::Read)?;
    let len = file.len()?;
    let mut reader =
        BatchReader::of_file(&file, len, Offset::ZERO..Offset::MAX, Consumer::Inspection);
    let (position, what) = loop {
        match reader.step()? {
            Step::Batch(last)
                if last.end() == len
                    && last.header.attributes.is_control()
                    && last.header.size_bytes <= control::MARKER_BYTES_MAX =>
            {
                let (batch, mut decoder) = (reader.bytes_of(&last)?, control::marker_decoder());
                decoder.begin(&batch)?;
                let key = control::parse_key(decoder.next(&batch)?.and_then(|record| record.key))?;
                if key.control_type == SNAPSHOT_FOOTER {
                    return Ok(());
                }
            }
            Step::Batch(_) => {}
            Step::Corrupt(lost) => break (lost.bytes.start, lost.defect.to_string()),
            Step::End => break (len, "its footer is missing".to_owned()),
        }
    };
    let text = format!(
        "the snapshot {} is corrupt at position {position}: {what}",
        path.display()
    );
    Err(Error::corrupt(text).in_file(path).at_position(position))
}

pub(super) fn snapshot(fs: &dyn FileSystem, path: &Path, report: &mut Report) {
    match check_snapshot(fs, path) {
        Err(e) if !e.is_not_found() => report.damage(path, e.position(), e.to_string(), METADATA),
        _ => {}
    }
}

/// Checks the directory of the metadata log. The totals of a verdict count partitions only.
pub(super) fn check(
    fs: &dyn FileSystem,
    dir: &Path,
    known: &Known<'_>,
    report: &mut Report,
) -> Result<()> {
    let (own, entries): (Vec<_>, Vec<_>) = fs.list(dir)?.into_iter().partition(|entry| {
        let name = entry.name.to_string_lossy();
        name.starts_with(QUORUM_STATE) || name.contains(".checkpoint")
    });
    let mut covered = Offset::ZERO;
    for entry in own {
        if !small_files::is_dangling(fs, dir, &entry, report)
            && let Some(end) = snapshot_end(&entry.name)
        {
            covered = covered.max(end);
            snapshot(fs, &dir.join(&entry.name), report);
        }
    }
    let files = entries
        .iter()
        .filter_map(|entry| SegmentFile::parse(&entry.name));
    let first = files
        .filter(|f| f.kind == SegmentFileKind::Log && f.state == FileState::Live)
        .min();
    if let Some(first) = first.filter(|first| first.offset > covered) {
        let what = format!(
            "offsets {covered}..{} are missing: no snapshot covers them",
            first.offset
        );
        report.damage(dir, None, what, METADATA);
    }
    let path = dir.join(QUORUM_STATE);
    if let Some(problem) =
        small_files::read_small(fs, &path, report)?.and_then(|text| quorum_problem(&text))
    {
        report.damage(&path, None, problem, STARTUP);
    }
    // A directory that was only formatted has no segment yet.
    if first.is_none() && covered == Offset::ZERO {
        return Ok(());
    }
    let (looked, listed) = (report.verdict.looked, report.verdict.flaws.len());
    // Kafka recovers this log at every start, and leaves its last indexes preallocated.
    let partition = TopicPartition::new(CLUSTER_METADATA_TOPIC, 0);
    let mut known = *known;
    known.facts.is_clean = false;
    // It starts at one of its snapshots, and no checkpoint says at which.
    known.facts.log_start = first.map_or(Some(covered), |first| Some(covered.max(first.offset)));
    partition::check(fs, dir, entries, &partition, &known, report)?;
    report.verdict.looked = looked;
    for mut flaw in report.verdict.flaws.split_off(listed) {
        if flaw.severity == super::Severity::Damage {
            flaw.mend = METADATA.mend;
            report.verdict.flaws.push(flaw);
        }
    }
    Ok(())
}

fn quorum_problem(text: &[u8]) -> Option<String> {
    const BYTES_MAX: usize = 64 * 1024;
    match serde_json::from_slice::<serde_json::Value>(text.get(..BYTES_MAX).unwrap_or(text)) {
        Err(e) => Some(format!("invalid JSON: {e}")),
        Ok(state) => ["data_version", "leaderId", "leaderEpoch", "votedId"]
            .iter()
            .find(|key| !state[key].is_i64())
            .map(|key| format!("{key} is missing or is not an integer")),
    }
}
