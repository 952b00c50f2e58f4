//! Keeps the groups that consume a copy.
//!
//! An update removes the group files that the source no longer has. A file in which a consumer of the copy has committed is the copy's
//! *own*, and stays. [`Content::is_copied`] tells the two apart, so the rule needs no state that a crash could lose.
//!
//! A group that the source has too gets the source's offset all the same. Otherwise one read of a backup, under the name of a real
//! group, would make that group skip records after a restore.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::stage::Staged;
use super::{Run, failure};
use crate::config::Resolved;
use crate::error::Result;
use crate::format::group_file::{Content, MOVE_LOCK};
use crate::inspect::Selection;
use crate::io::{FileSystem, read_file, replace_file};
use crate::log::group_files;
use crate::types::{Offset, TopicPartition};

/// The offsets in `__consumer_offsets`, by partition and group.
pub(super) type LoggedGroups = BTreeMap<(TopicPartition, String), Offset>;

impl Run<'_> {
    /// Makes the update of a log replace the copy's own commits for the groups that the source has too, and warns if an offset changes.
    pub(super) fn resolve_shared_groups(&mut self, to: usize, staged: &mut Staged) {
        let target = &self.targets[to];
        if staged.is_new || !target.takes_groups || self.options.overwrite {
            return;
        }
        let path = target.path.clone();
        // The records are still worth copying.
        if let Err(error) = self.try_resolve_shared_groups(to, staged) {
            let error = error.context("cannot compare the groups of the copy with the source's");
            let found = failure(&path, Some(&staged.copied.partition), &error);
            self.done.findings.push(found);
        }
    }

    fn try_resolve_shared_groups(&mut self, to: usize, staged: &mut Staged) -> Result<()> {
        let (target, partition) = (&self.targets[to], &staged.copied.partition);
        let (path, own) = (
            target.path.clone(),
            group_files::read_own(&*target.fs, &staged.dir)?,
        );
        for (group, Content { latest, .. }) in own {
            let Some(commit) = latest else { continue };
            let in_file = staged.state.commits.get(&group).and_then(Option::as_ref);
            let in_source = match in_file {
                Some(slot) => Some(slot.offset).filter(|offset| *offset != Offset::NONE),
                None => self.logged_offset(partition, &group)?,
            };
            let Some(in_source) = in_source else {
                // The source may still have a file, which is empty or records the deletion of the offset.
                staged.state.commits.remove(&group);
                continue;
            };
            // A file without a commit lets `__consumer_offsets` decide.
            staged.state.commits.entry(group.clone()).or_default();
            if in_source != commit.offset {
                let text = format!(
                    "group {group} had committed {} in the copy, and gets the offset that it has in the source; to consume the \
                     copy, use a group that the source does not have",
                    commit.offset
                );
                self.warn(&path, Some(partition), &text);
            }
        }
        Ok(())
    }

    /// The group's offset in the source's `__consumer_offsets`. That is loaded once, and only if a copy has own groups.
    fn logged_offset(&mut self, partition: &TopicPartition, group: &str) -> Result<Option<Offset>> {
        let sources = &self.sources;
        let load = || logged_groups(&sources.fs, sources.selection, sources.config);
        match self.logged_groups.get_or_insert_with(load) {
            Ok(logged) => Ok(logged.get(&(partition.clone(), group.to_owned())).copied()),
            Err(error) => Err(error.clone()),
        }
    }
}

fn logged_groups(
    fs: &Arc<dyn FileSystem>,
    source: &Selection,
    config: &Resolved,
) -> Result<LoggedGroups> {
    let offsets_logs = Selection::new(source.dirs.clone(), Vec::new()).with_offsets(&**fs)?;
    if offsets_logs.only.is_empty() {
        return Ok(LoggedGroups::new());
    }
    let manager = offsets_logs.open(fs, config)?;
    let offsets = manager.group_offsets(None)?.into_iter();
    manager.close()?;
    Ok(offsets
        .map(|one| ((one.partition, one.group), one.offset))
        .collect())
}

/// Takes the own groups of a copy along from the partition directory `old` to `new`. Returns a lock, which makes their commits wait
/// until `old` is removed, as in the move of a log.
pub(super) fn move_files(
    fs: &dyn FileSystem,
    old: &Path,
    new: &Path,
) -> Result<impl Sized + use<>> {
    let lock = fs.lock(&old.join(MOVE_LOCK))?;
    for group in group_files::read_own(fs, old)?.keys() {
        if let Some(from) = group_files::path(old, group)
            && let Some(to) = group_files::path(new, group)
            && let Some(bytes) = read_file(fs, &from)?
        {
            // With the same bytes, the file is still not taken for a copied one.
            replace_file(fs, &to, &bytes)?;
        }
    }
    Ok(lock)
}
