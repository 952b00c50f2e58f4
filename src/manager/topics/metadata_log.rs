//! Reads a broker's `__cluster_metadata-0`: the newest snapshot, then the log after it. Nothing is written.
//!
//! Any defect is an error. If a record were skipped, a topic could appear with an old, shorter retention, and klog would delete too much.

use std::path::Path;

use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::Batch;
use crate::format::cluster_metadata::ClusterMetadata;
use crate::format::control;
use crate::format::decoder::RecordDecoder;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::{FileSystem, OpenMode};
use crate::segment::{BatchReader, Consumer, Step};
use crate::types::Offset;

/// KRaft's limit for one batch.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// The type of the control record that ends a snapshot.
const SNAPSHOT_FOOTER: i16 = 4;

/// Reads the metadata in the partition directory `dir` into `metadata`. The caller passes that empty, except for the fields that select a
/// partition or a node to track. After a failure it has what precedes the defect.
pub(super) fn read(fs: &dyn FileSystem, dir: &Path, metadata: &mut ClusterMetadata) -> Result<()> {
    let names: Vec<_> = fs.list(dir)?.into_iter().map(|entry| entry.name).collect();
    let mut replay = Replay {
        metadata,
        decoder: RecordDecoder::default(),
    };
    replay.decoder.bound_memory(BATCH_BYTES_MAX);
    let snapshots = names
        .iter()
        .filter_map(|name| Some((snapshot_end(name.to_str()?)?, name)));
    let mut next = Offset::ZERO;
    if let Some((end, name)) = snapshots.max() {
        replay
            .snapshot(fs, &dir.join(name))
            .map_err(|e| e.context(name.display()))?;
        next = end;
    }
    let mut files: Vec<_> = names
        .iter()
        .filter_map(|name| SegmentFile::parse(name))
        .collect();
    files.retain(|file| file.state == FileState::Live);
    files.sort();
    let segments: Vec<_> = files
        .iter()
        .filter(|file| file.kind == SegmentFileKind::Log)
        .collect();
    let Some(first) = segments.iter().rposition(|file| file.offset <= next) else {
        return Err(incomplete(format!(
            "no snapshot or segment holds offset {next}"
        )));
    };
    // Records below `from` are already in the snapshot. `end` is the offset at which the next batch must start.
    let (from, mut end) = (next, segments[first].offset);
    for segment in &segments[first..] {
        let name = segment.name();
        for_each_batch(fs, &dir.join(&name), |batch| {
            let header = batch.header();
            if header.base_offset != end {
                return Err(incomplete(format!(
                    "found offset {}, expected {end}",
                    header.base_offset
                )));
            }
            end = header.last_offset.next();
            replay.batch(batch, from).map(drop)
        })
        .map_err(|e| e.context(name))?;
    }
    // An index or a producer snapshot proves that the log once reached its offset.
    match files.iter().find(|file| file.offset > end.max(from)) {
        Some(file) => Err(incomplete(format!(
            "the log ends at offset {end}, before {}",
            file.name()
        ))),
        None => Ok(()),
    }
}

/// The end offset in the name `OFFSET-EPOCH.checkpoint`.
fn snapshot_end(name: &str) -> Option<Offset> {
    let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    epoch.parse::<u32>().and(offset.parse()).ok().map(Offset)
}

fn incomplete(what: impl Into<String>) -> Error {
    Error::new(ErrorKind::CorruptState, what)
}

/// The metadata that the records so far have built up.
struct Replay<'a> {
    metadata: &'a mut ClusterMetadata,
    decoder: RecordDecoder,
}

impl Replay<'_> {
    /// Applies a snapshot file. Fails unless it ends with its footer.
    fn snapshot(&mut self, fs: &dyn FileSystem, path: &Path) -> Result<()> {
        let mut last_control = None;
        for_each_batch(fs, path, |batch| {
            last_control = self.batch(batch, Offset(i64::MIN))?;
            Ok(())
        })?;
        match last_control {
            Some(SNAPSHOT_FOOTER) => Ok(()),
            _ => Err(incomplete("the snapshot has no footer")),
        }
    }

    /// Applies the records at or after `from`. For a control batch, returns the control type of its last record, and otherwise `None`.
    fn batch(&mut self, batch: &Batch<'_>, from: Offset) -> Result<Option<i16>> {
        let mut control_type = None;
        if batch.header().last_offset < from {
            return Ok(None);
        }
        self.decoder.begin(batch)?;
        while let Some(record) = self.decoder.next(batch)? {
            if batch.header().attributes.is_control() {
                control_type = Some(control::parse_key(record.key)?.control_type);
            } else if record.offset >= from {
                self.metadata
                    .replay(record.value.unwrap_or_default())
                    .map_err(|e| e.context(format_args!("offset {}", record.offset)))?;
            }
        }
        Ok(control_type)
    }
}

/// Visits every batch of a file. Fails unless the file consists of valid batches only.
fn for_each_batch(
    fs: &dyn FileSystem,
    path: &Path,
    mut visit: impl FnMut(&Batch<'_>) -> Result<()>,
) -> Result<()> {
    let file = fs.open(path, OpenMode::Read)?;
    let offsets = Offset::ZERO..Offset::MAX;
    let mut reader = BatchReader::of_file(&file, file.len()?, offsets, Consumer::Inspection);
    let (position, what) = loop {
        match reader.step()? {
            Step::Batch(batch) if batch.header.size_bytes as usize > BATCH_BYTES_MAX => {
                break (batch.position, "the batch is too large".to_owned());
            }
            Step::Batch(batch) => visit(&reader.bytes_of(&batch)?)?,
            Step::Corrupt(lost) => break (lost.bytes.start, lost.defect.to_string()),
            Step::End => return Ok(()),
        }
    };
    Err(incomplete(format!("position {position}: {what}")))
}
