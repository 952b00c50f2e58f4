//! `klog cat --group`: the committed offset of one partition that is printed.

use std::sync::Arc;

use klog::error::{Error, Result};
use klog::{Cursor, CursorOptions, Log, Manager, Offset, OffsetReset, WriteDurability};

use super::args::CatArgs;
use crate::options::args::Place;
use crate::records::Format;

/// Rejects the options with which no single offset separates the printed records from the others.
pub(crate) fn check(args: &CatArgs, format: &Format) -> Result<()> {
    let text = match (&args.group, format, args.to) {
        (Some(_), Format::Raw, _) => {
            "--group may resume inside a batch, so it needs another format than raw"
        }
        (Some(_), _, Some(Place::Time(_))) if !args.no_commit => {
            "--group would commit the records that --to TIME leaves out; pass an offset, or use --count"
        }
        _ => return Ok(()),
    };
    Err(Error::invalid_argument(text))
}

/// The offset at which a group would resume. It does not claim the group.
pub(super) fn next_offset(manager: &Manager, log: &Log, group: &str) -> Result<Offset> {
    let (start, committed) = (log.start_offset(), manager.committed_offset(log, group)?);
    let valid = committed.filter(|offset| (start..=log.end_offset()).contains(offset));
    if valid.is_none() {
        eprintln!(
            "klog: {}: group {group} has no committed offset in the log, so it starts at offset {start}",
            log.partition()
        );
    }
    Ok(valid.unwrap_or(start))
}

pub(crate) struct Position {
    manager: Arc<Manager>,
    log: Arc<Log>,
    group: String,
    /// The last commit of this command.
    committed: Option<(Offset, WriteDurability)>,
}

impl Position {
    /// Claims the group in a log, and opens a cursor at its offset.
    pub(crate) fn resume(
        manager: &Arc<Manager>,
        log: &Arc<Log>,
        group: &str,
        options: CursorOptions,
    ) -> Result<(Self, Cursor)> {
        let cursor = manager.resume(log, group, OffsetReset::Earliest, options)?;
        if cursor.skipped() > 0 {
            let (partition, start) = (log.partition(), cursor.position().0);
            let first = start.saturating_sub_unsigned(cursor.skipped());
            eprintln!(
                "klog: warning: {partition}: offsets {first}..{start} were deleted before group {group} read them"
            );
        }
        let position = Self {
            manager: Arc::clone(manager),
            log: Arc::clone(log),
            group: group.to_owned(),
            committed: None,
        };
        Ok((position, cursor))
    }

    /// Commits `next`, unless that is done. The caller has flushed the records before it.
    pub(crate) fn commit(&mut self, next: Offset, durability: WriteDurability) -> Result<()> {
        if self.committed != Some((next, durability)) {
            self.manager
                .commit_offset(&self.log, &self.group, next, durability)?;
            self.committed = Some((next, durability));
        }
        Ok(())
    }
}
