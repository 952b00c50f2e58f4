//! Where a log ended at an earlier instant, so that a later view can end there too.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::View;
use super::lineage::Lineage;
use crate::error::Result;
use crate::format::names::{SegmentFile, SegmentFileKind};
use crate::io::{FileIdentity, FileSystem, OpenMode, written_end};
use crate::segment::{BatchReader, Consumer, path_of};
use crate::types::Offset;

pub(crate) struct Bound {
    dir: PathBuf,
    lineage: Lineage,
    segments: BTreeMap<Offset, FileIdentity>,
    /// The log had the batches that start before this position in the segment with this base offset.
    pub(crate) end: (Offset, u64),
}

/// The segments that a log had at one instant.
#[derive(Default)]
pub(crate) struct Listing(BTreeMap<Offset, FileIdentity>);

impl Listing {
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Self> {
        segments(fs, dir).map(Self)
    }
}

fn segments(fs: &dyn FileSystem, dir: &Path) -> Result<BTreeMap<Offset, FileIdentity>> {
    let mut found = BTreeMap::new();
    for entry in fs.list(dir)? {
        let file = SegmentFile::parse(&entry.name);
        if let Some(file) =
            file.filter(|file| *file == SegmentFile::live(file.offset, SegmentFileKind::Log))
        {
            found.insert(file.offset, fs.stat(&dir.join(entry.name))?.identity);
        }
    }
    Ok(found)
}

impl Bound {
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Self> {
        let (lineage, segments) = (Lineage::read(fs, dir)?, segments(fs, dir)?);
        let end = match segments.keys().next_back() {
            Some(base) => (
                *base,
                written_end(
                    &*fs.open(&path_of(dir, *base, SegmentFileKind::Log), OpenMode::Read)?,
                )?,
            ),
            None => (Offset::ZERO, 0),
        };
        Ok(Self {
            dir: dir.to_path_buf(),
            lineage,
            segments,
            end,
        })
    }

    pub(crate) fn is_in(&self, log_dir: &Path) -> bool {
        self.dir.parent() == Some(log_dir)
    }
}

impl View<'_> {
    /// Whether the cleaner may have rewritten a segment after the `earlier` listing.
    pub(crate) fn is_compacted_since(&self, earlier: &Listing) -> Result<bool> {
        let now = segments(&*self.files, &self.dir)?;
        let mut cleaned = now.range(..self.facts.first_dirty.unwrap_or(Offset::NONE));
        Ok(cleaned.any(|(base, file)| earlier.0.get(base) != Some(file)))
    }

    /// Hides what was appended after `bound`. Returns false, and hides nothing, if the rest would not be a state that the log has
    /// had: it was moved or truncated, or retention or compaction have acted on later records.
    pub(crate) fn end_at(&mut self, bound: &Bound) -> Result<bool> {
        let ((base, bytes), now) = (bound.end, segments(&*self.files, &self.dir)?);
        if self.dir != bound.dir || now.get(&base) != bound.segments.get(&base) {
            return Ok(false);
        }
        if !now.contains_key(&base) {
            return Ok(now.is_empty());
        }
        let path = path_of(&self.dir, base, SegmentFileKind::Log);
        let file = self.files.open(&path, OpenMode::Read)?;
        let mut reader =
            BatchReader::of_file(&file, file.len()?, base..Offset::MAX, Consumer::Lookup);
        let has_rolled = now.keys().next_back() > Some(&base);
        let (mut end, mut len, mut hides_marker) = (base, None, false);
        while let Some(batch) = reader.next_intact()? {
            if batch.position < bytes {
                end = batch.header.last_offset.saturating_next();
            } else {
                len = len.or(Some(batch.position));
                hides_marker |= batch.header.attributes.is_control();
            }
        }
        if bound
            .lineage
            .first_change(&self.lineage)
            .is_some_and(|offset| offset < end)
        {
            return Ok(false);
        }
        if len.is_none() && !has_rolled {
            return Ok(true);
        }
        let is_compacted = now
            .range(..base)
            .any(|(base, file)| bound.segments.get(base) != Some(file));
        if is_compacted && (has_rolled || hides_marker)
            || self.facts.log_start > Some(end)
            || self.files.has_swap()
        {
            return Ok(false);
        }
        self.files.end_at(base, len.unwrap_or(file.len()?), end);
        self.facts.is_clean = false;
        self.facts.recovery_point = self.facts.recovery_point.min(Some(end));
        Ok(true)
    }
}
