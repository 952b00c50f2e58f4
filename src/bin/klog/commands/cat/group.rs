//! `klog cat --group`: the committed offset of one partition that is printed.

use std::path::Path;
use std::sync::Arc;

use klog::error::{Error, Result};
use klog::log::escape;
use klog::store::{TopicOptions, admin};
use klog::{
    Cursor, CursorOptions, Log, Manager, Offset, OffsetReset, Patience, TopicKind, WriteDurability,
};

use super::args::CatArgs;
use crate::options::args::Place;
use crate::records::Format;
use crate::store;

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

/// Must precede the commits of `group` in a store's topic. Refuses to undo the work of its workers, and has a queue keep records
/// for a new group.
pub(super) fn join_in_store(dir: &Path, topic: &str, group: &str) -> Result<()> {
    let status = store::status(dir)?;
    let Some(topic) = status.topics.iter().find(|found| found.name == topic) else {
        return Ok(());
    };
    match topic.groups.iter().find(|found| found.name == group) {
        Some(found) if store::finished_ahead(found) > 0 => Err(Error::invalid_argument(format!(
            "the workers of group {} have finished {} of the records after its offsets in {}, and a commit of `cat` would run \
             those again; look with --no-commit, or skip jobs with `klog groups --reset-offsets --shift-by N`",
            escape(group),
            store::finished_ahead(found),
            topic.name
        ))),
        None if topic.kind == Some(TopicKind::Queue)
            && admin::dead_letter_source(&topic.name).is_none() =>
        {
            let warning = match declare_group(dir, &topic.name, group) {
                Ok(()) => store::new_group_warning(topic, group),
                Err(e) => format!(
                    "warning: queue {} keeps no records for group {}: {e}",
                    topic.name,
                    escape(group)
                ),
            };
            eprintln!("klog: {warning}");
            Ok(())
        }
        _ => Ok(()),
    }
}

fn declare_group(dir: &Path, topic: &str, group: &str) -> Result<()> {
    let mut options = TopicOptions::default();
    options.groups.push(group.to_owned());
    let declared = store::change(dir, |store| {
        store
            .declare(topic, None, &options, &Patience::ENDLESS)
            .map(drop)
    });
    // Applications need not wait while the records are printed.
    store::unlock();
    declared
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
