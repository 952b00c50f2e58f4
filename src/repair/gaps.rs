//! Accepts the offsets that are missing between two segments. No repair brings them back, and each backup would report them.

use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::format::manifest::LostSegment;
use crate::format::names::SegmentFileKind;
use crate::inspect::verify::{Flaw, Severity, Verdict};
use crate::io::FileSystem;
use crate::log::{manifest_file, open_all};
use crate::segment::Consumer;
use crate::types::TopicPartition;

/// Records the gaps that `verdict` has for the log in `dir` as accepted losses. They go on protecting the log's copies.
pub(super) fn accept_gaps(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    partition: &TopicPartition,
    verdict: &Verdict,
) -> Result<()> {
    let stored = manifest_file::read(&**fs, dir)?;
    let mut manifest = stored.clone();
    for pair in open_all(fs, &dir.into())?.windows(2) {
        let (base, path) = (pair[1].base_offset(), pair[1].path(SegmentFileKind::Log));
        // A gap is reported for the later segment as a whole.
        let is_reported = |flaw: &Flaw| {
            flaw.severity == Severity::Damage
                && flaw.partition.as_ref() == Some(partition)
                && flaw.path.file_name() == path.file_name()
                && flaw.position.is_none()
        };
        let is_known = stored.lost.iter().any(|lost| lost.offsets.end == base);
        if is_known || !verdict.flaws.iter().any(is_reported) {
            continue;
        }
        let mut reader = pair[0].reader(base, Consumer::Lookup);
        while reader.next_intact()?.is_some() {}
        if reader.next_offset() < base {
            manifest.lost.push(LostSegment {
                offsets: reader.next_offset()..base,
                is_accepted: true,
            });
        }
    }
    if manifest == stored {
        return Ok(());
    }
    manifest_file::store(&**fs, dir, &manifest)
}
