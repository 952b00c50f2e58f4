//! Keeps an update from discarding what a consumer has committed in the copy.
//!
//! Such a commit is a change of the copy, like a record that was appended to it, so only an overwrite removes it. The update copies the
//! records and the other groups, and then fails. It must not succeed, because a restore would give that offset to the source's group of
//! this name, which could then skip records.

use std::path::Path;

use super::target::Target;
use super::{OVERWRITE, failure};
use crate::error::{Error, Result};
use crate::format::group_file::{Content, Slot};
use crate::io::FileSystem;
use crate::log::group_files::{self, Commits};
use crate::types::{Offset, TopicPartition};

/// The commit in a group file, if a consumer has made it in this directory. A corrupt file has none, so an update repairs it.
fn own_commit(file: &Content) -> Option<&Slot> {
    let commit = file.latest.as_ref()?;
    (file.is_from_consumer && commit.offset != Offset::NONE).then_some(commit)
}

/// Whether a consumer has committed in the partition directory `dir` itself.
pub(super) fn has_own_commits(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    for group in group_files::groups(&fs.list(dir)?) {
        if let Some(path) = group_files::path(dir, &group)
            && let Some(file) = group_files::read(fs, &path)?
            && own_commit(&file).is_some()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Target {
    /// Gives the copy in `dir` the group files of its source. Each own commit stays, and adds a failure to `kept_groups`.
    pub(super) fn store_groups(
        &mut self,
        partition: &TopicPartition,
        dir: &Path,
        from_source: &Commits,
    ) -> Result<()> {
        // Nothing may overwrite the plain copy of a history.
        let remedy = if self.is_history {
            "delete its group file, and let it consume the history that this is a copy of"
                .to_owned()
        } else {
            format!(
                "discard that with {OVERWRITE}. Only a history, from `klog copy --keep`, can have groups of its own"
            )
        };
        let keeps = |group: &str, held: &Content| {
            let Some(own) = own_commit(held).filter(|_| !self.may_overwrite) else {
                return false;
            };
            // Nothing is lost if the group has that offset in the source, or has continued there after the directories swapped roles.
            if let Some(Some(new)) = from_source.get(group)
                && (new.offset == own.offset || new.time >= own.time)
            {
                return false;
            }
            let error = Error::invalid_argument(format!(
                "the records are copied, but group {group} has committed offset {} here, which a restore would use; {remedy}",
                own.offset
            ));
            self.kept_groups
                .push(failure(&self.path, Some(partition), &error));
            true
        };
        group_files::store_all(&*self.fs, dir, from_source, keeps)
    }
}
