//! Recognises a write that no deletion of records can make fit, so that nobody waits for it.

use std::path::Path;

use super::state::{LogState, State};
use crate::error::Result;
use crate::format::journal;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::log::Need;
use crate::manager::dirs::LogDir;

/// Fails with RECORD_LIST_TOO_LARGE if a large write does not fit in `dir` although no log has records.
pub(super) fn check(dir: &LogDir, state: &State, need: &Need<'_>) -> Result<()> {
    let is_write = !need.is_margin && need.log.is_some_and(|log| dir.holds(log));
    let is_empty =
        |log: &LogState| log.segments.is_empty() || &*log.partition.topic == OFFSETS_TOPIC;
    if !is_write || !state.logs.iter().all(is_empty) {
        return Ok(());
    }
    let space = dir.health().space();
    // Another thread may have written since the survey.
    let Some(usage) = space.usage_without(takes_records) else {
        return Ok(());
    };
    let lacking = usage.shortfall(&need.request.with_reused());
    // For a small write the other files are at fault, and the refusal names them.
    if lacking == 0 || need.request.bytes <= usage.budget.segment_bytes() {
        return Ok(());
    }
    Err(space.too_large(&need.request, lacking))
}

/// Whether a file is the journal, or a segment of another log than the offsets log.
fn takes_records(path: &Path) -> bool {
    let log = path.parent().and_then(Path::file_name).unwrap_or_default();
    let has_offsets = log.as_encoded_bytes().starts_with(OFFSETS_TOPIC.as_bytes());
    let is_segment = path.extension().is_some_and(|extension| extension == "log");
    is_segment && !has_offsets || path.ends_with(journal::FILE)
}
