//! Moves a copy to another target after its log has moved to another directory, so that each target restores its own disk.
//!
//! A first run updates the copy where it is, which proves that it has no record that the source has lost. A second run copies the log to
//! its own target, and only then removes the old copy. If that is interrupted, the next backup does both again.

use std::path::PathBuf;

use super::own_groups::has_own_commits;
use super::{Copied, Run};
use crate::error::Result;
use crate::format::checkpoint::Offsets;
use crate::format::meta_properties;
use crate::inspect::Selection;
use crate::inspect::view::holders;
use crate::io::{FileSystem, read_file};

impl Selection {
    /// The ends of the `copied` logs that are in another target than that of their directory, if each directory has one.
    pub(super) fn misplaced_copies(
        &self,
        fs: &dyn FileSystem,
        targets: &[PathBuf],
        copied: &[Copied],
    ) -> Result<Offsets> {
        let mut misplaced = Offsets::new();
        if self.dirs.len() < 2 || self.dirs.len() != targets.len() {
            return Ok(misplaced);
        }
        // A broker's directories have ids, which show that the targets were named in another order.
        for (source, target) in self.dirs.iter().zip(targets) {
            let copied = read_file(fs, &target.join(meta_properties::FILE))?;
            if copied.is_some() && copied != read_file(fs, &source.join(meta_properties::FILE))? {
                return Ok(misplaced);
            }
        }
        for Copied { partition, end, .. } in copied {
            let held_by = holders(fs, targets, partition)?;
            if let Some(own) = holders(fs, &self.dirs, partition)?.first()
                && let Some(other) = held_by.iter().find(|to| *to != own)
                // A move would discard them.
                && !has_own_commits(fs, &targets[*other].join(partition.to_string()))?
            {
                misplaced.insert(partition.clone(), *end);
            }
        }
        Ok(misplaced)
    }
}

impl Run<'_> {
    /// Removes the copy that the `new` one in the target `home` replaces. It stays if its log was truncated since the first run.
    pub(super) fn remove_old_copy(&mut self, home: usize, new: &Copied) -> Result<()> {
        let partition = &new.partition;
        if self
            .misplaced
            .get(partition)
            .is_none_or(|end| *end > new.end)
        {
            return Ok(());
        }
        // The new copy must be complete on the disk first.
        self.targets[home].checkpoints.flush()?;
        for (index, target) in self.targets.iter_mut().enumerate() {
            if index != home && target.holds(partition) {
                target.begin_removal(std::slice::from_ref(partition))?;
                target.remove(partition)?;
            }
        }
        Ok(())
    }
}
