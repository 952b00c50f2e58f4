//! Moves a copy to another target after its log has moved to another directory, so that each target restores its own disk.
//!
//! A first run updates the copy where it is, which proves that it has no record that the source has lost. A second run copies the log to
//! its own target, and only then removes the old copy. If that is interrupted, the next backup does both again.

use std::path::PathBuf;

use super::{Copied, Run};
use crate::error::Result;
use crate::format::meta_properties;
use crate::inspect::Selection;
use crate::inspect::view::{holders, partitions};
use crate::io::{FileSystem, read_file};
use crate::sorted::SortedMap;
use crate::types::{Offset, TopicPartition};

impl Selection {
    /// Whether each directory has a target of its own, and a copy is in another one.
    pub(super) fn has_misplaced_copy(
        &self,
        fs: &dyn FileSystem,
        targets: &[PathBuf],
    ) -> Result<bool> {
        if self.dirs.len() < 2 || self.dirs.len() != targets.len() {
            return Ok(false);
        }
        // A broker's directories have ids, which show that the targets were named in another order.
        for (source, target) in self.dirs.iter().zip(targets) {
            let copied = read_file(fs, &target.join(meta_properties::FILE))?;
            if copied.is_some() && copied != read_file(fs, &source.join(meta_properties::FILE))? {
                return Ok(false);
            }
        }
        for partition in partitions(fs, &self.dirs)?
            .into_iter()
            .filter(self.filter())
        {
            if let Some(own) = holders(fs, &self.dirs, &partition)?.first()
                && holders(fs, targets, &partition)?.iter().any(|to| to != own)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn ends(copied: &[Copied]) -> SortedMap<&TopicPartition, Offset> {
    copied.iter().map(|log| (&log.partition, log.end)).collect()
}

impl Run<'_> {
    /// Removes the old copies that this run has replaced. One stays if its log was truncated since the comparison.
    pub(super) fn remove_moved_copies(&mut self) -> Result<()> {
        let Some(compared) = self.compared.filter(|_| !self.has_failed) else {
            return Ok(());
        };
        let (old_ends, new_ends) = (ends(compared), ends(&self.done.copied));
        // The new copies must be complete on the disk first.
        for target in &mut self.targets {
            target.checkpoints.flush()?;
        }
        for (index, target) in self.targets.iter_mut().enumerate() {
            for (partition, home) in &self.homes {
                let is_replaced = old_ends
                    .get(&partition)
                    .is_some_and(|old| Some(old) <= new_ends.get(&partition));
                if *home != index && target.holds(partition) && is_replaced {
                    target.begin_removal(std::slice::from_ref(partition))?;
                    target.remove(partition)?;
                }
            }
        }
        Ok(())
    }
}
