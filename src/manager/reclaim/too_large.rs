//! Recognises a write that no deletion of records can make fit, so that nobody waits for it.

use std::collections::BTreeMap;
use std::path::Path;

use super::state::{LogState, State};
use crate::error::Result;
use crate::format::names::QUARANTINE_DIR;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::{journal, manifest};
use crate::io::Budget;
use crate::log::Need;
use crate::manager::dirs::LogDir;

/// Fails with RECORD_LIST_TOO_LARGE if a large write would not fit in `dir` even if its logs had no records.
pub(super) fn check(dir: &LogDir, state: &State, need: &Need<'_>) -> Result<()> {
    let space = dir.health().space();
    // Only a write to a log of this directory is checked, and only if it does not ask for a margin of free space besides its bytes.
    let is_write = need.request.margin == 0 && need.log.is_some_and(|log| dir.holds(log));
    // For a small write the other files are at fault, and the refusal names them.
    let budget = match space.budget() {
        Some(budget) if is_write && need.request.bytes > budget.segment_bytes() => budget,
        _ => return Ok(()),
    };
    let path_of = |log: &LogState| dir.partition_path(&log.partition);
    let logs: BTreeMap<_, _> = state.logs.iter().map(|log| (path_of(log), log)).collect();
    // Returns how many bytes of a file would remain at most if all records were deleted. `u64::MAX` stands for the whole file, and `None`
    // for a file that would be deleted.
    let lasting = |path: &Path| {
        let parent = path.parent()?;
        if parent == dir.path() {
            // The journal is left out here, because `with_journal` below adds what the write needs of it to the request.
            (!path.ends_with(journal::FILE)).then_some(u64::MAX)
        } else {
            lasting_bytes(logs.get(parent)?, path, budget)
        }
    };
    let request = need.request.with_journal(0);
    let emptied = space.usage_within(lasting);
    match emptied.map_or(0, |usage| usage.shortfall(&request)) {
        0 => Ok(()),
        lacking => Err(space.too_large(&request, lacking)),
    }
}

/// The most that remains of a log's file once its records are deleted, or `None` if the file may be deleted too. Another thread may have
/// written since the survey, so the present size of a segment proves nothing.
fn lasting_bytes(log: &LogState, path: &Path, budget: Budget) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    if name == manifest::FILE {
        return Some(budget.block);
    }
    // The names of segment files start with their base offset. Other files stay, except the quarantine.
    if !name.starts_with(|first: char| first.is_ascii_digit()) {
        return (name != QUARANTINE_DIR).then_some(u64::MAX);
    }
    if &*log.partition.topic == OFFSETS_TOPIC {
        return Some(budget.obsolete_commit_bytes());
    }
    log.segments.is_empty().then_some(0)
}
