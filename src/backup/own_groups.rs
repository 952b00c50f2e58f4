//! Keeps an update from discarding what a consumer has committed in the copy.
//!
//! Such a commit is a change of the copy, like a record that was appended to it, so only an overwrite removes it. The update copies the
//! records and the other groups, and then fails. It must not succeed, because a restore would give that offset to the source's group of
//! this name, which could then skip records.

use std::collections::BTreeMap;
use std::path::Path;

use super::target::Target;
use super::{OVERWRITE, failure};
use crate::error::{Error, Result};
use crate::format::group_file::Slot;
use crate::io::FileSystem;
use crate::log::group_files::{self, Commits};
use crate::types::{Offset, TopicPartition};

/// The offsets that consumers have committed in the partition directory `dir` itself, by group.
pub(super) fn own_commits(fs: &dyn FileSystem, dir: &Path) -> Result<BTreeMap<String, Slot>> {
    let mut own = BTreeMap::new();
    for (group, content) in group_files::read_contents(fs, dir)? {
        if let Some(commit) = content.latest
            && content.is_from_consumer
            && commit.offset != Offset::NONE
        {
            own.insert(group, commit);
        }
    }
    Ok(own)
}

impl Target {
    /// Gives the copy in `dir` the group files of its source. Each own commit stays, and adds a failure to `kept_groups`.
    pub(super) fn store_groups(
        &mut self,
        partition: &TopicPartition,
        dir: &Path,
        from_source: &Commits,
    ) -> Result<()> {
        let mut kept = Vec::new();
        let own = if self.may_overwrite {
            BTreeMap::new()
        } else {
            own_commits(&*self.fs, dir)?
        };
        for (group, commit) in own {
            // The group has continued in the source, as it does after the two directories have swapped roles.
            if let Some(Some(later)) = from_source.get(&group)
                && later.time >= commit.time
            {
                continue;
            }
            let error = Error::invalid_argument(format!(
                "the records are copied, but group {group} has committed offset {} here, which the source lacks and a restore would \
                 use; discard that with {OVERWRITE}. For groups of its own, make a history with `klog copy --keep`",
                commit.offset
            ));
            self.kept_groups
                .push(failure(&self.path, Some(partition), &error));
            kept.push(group);
        }
        group_files::store_all(&*self.fs, dir, from_source, &kept)
    }
}
