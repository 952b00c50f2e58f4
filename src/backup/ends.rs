//! The [instant](super::instant) of a backup, for a read-only manager that stays open. Its logs already know their offsets, so
//! one reading of the journal is enough, and that also serves after the owner has died in the middle of a write.
//!
//! The offsets logs are refreshed before the others. The first journal entry that some log lacks is then excluded, with all later
//! ones. An included commit cannot rely on an excluded record: that record's entry was not complete when the commit was read.
//!
//! Two passes that find the same ends have seen the logs at one moment. If the owner never pauses for that long, the ends may include
//! a plain append that followed an excluded write, as those of a backup may.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::has_positions;
use super::instant::{Owner, overtaken};
use crate::error::Result;
use crate::format::journal::{self, Content, ENTRIES_AT, FILE_BYTES_MAX, Part};
use crate::io::{FileSystem, OpenMode, read_parsed};
use crate::log::Log;
use crate::manager::Manager;
use crate::types::{Offset, TopicPartition, to_usize};

const PASSES_MAX: usize = 8;

pub(crate) type Ends = BTreeMap<TopicPartition, Offset>;

/// Refreshes the logs of `manager`, and returns ends for them that split no atomic write. Fails with an error that
/// `is_changed_meanwhile` if the owner was too fast.
pub(crate) fn refresh_to_one_instant(
    manager: &Manager,
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<Ends> {
    let path = dir.join(journal::FILE);
    let owner = Owner::of(fs, dir)?;
    let mut logs = manager.logs();
    logs.sort_by_key(|log| !has_positions(log.partition()));
    let refresh_all = || {
        let refresh = |log: &Arc<Log>| {
            manager.refresh_log(log)?;
            Ok((log.partition().clone(), log.end_offset()))
        };
        logs.iter().map(refresh).collect::<Result<Ends>>()
    };
    let mut header = None;
    let mut ends = Ends::new();
    for _ in 0..PASSES_MAX {
        header = read_header(fs, &path)?;
        if std::mem::replace(&mut ends, refresh_all()?) == ends {
            break;
        }
    }
    let exclude = |file: &[u8]| {
        // The owner is creating a journal that does not parse yet. A corrupt one is never replayed.
        if let Ok(content) = Content::parse(file) {
            exclude_incomplete(&content, &mut ends);
        }
        Ok(())
    };
    read_parsed(fs, &path, FILE_BYTES_MAX, exclude)?.transpose()?;
    // No entry is overwritten or removed before the header has changed.
    if read_header(fs, &path)? != header || !owner.is_unchanged(fs) {
        return Err(overtaken());
    }
    Ok(ends)
}

fn read_header(fs: &dyn FileSystem, path: &Path) -> Result<Option<Vec<u8>>> {
    let mut header = vec![0; to_usize(ENTRIES_AT)];
    match fs.open(path, OpenMode::Read) {
        Err(e) if e.is_not_found() => Ok(None),
        file => file?.read_at(&mut header, 0).map(|_| Some(header)),
    }
}

fn exclude_incomplete(content: &Content<'_>, ends: &mut Ends) {
    let is_included = |part: &Part<'_>| {
        let end = part.partition().and_then(|log| ends.get(&log));
        end.is_none_or(|end| part.offsets.end <= *end)
    };
    let entries = content.entries.range(content.first..);
    let excluded = entries.skip_while(|(_, parts)| parts.iter().all(is_included));
    let excluded: Vec<_> = excluded.flat_map(|(_, parts)| parts).collect();
    for part in excluded {
        if let Some(end) = part.partition().and_then(|log| ends.get_mut(&log)) {
            *end = part.offsets.start.min(*end);
        }
    }
}
