//! Moves a copy to another target after its log has moved to another directory, so that each target restores its own disk.
//!
//! The copy is removed from its old target only when the new one has it. If that is interrupted, the next backup completes it.

use std::path::PathBuf;
use std::sync::Arc;

use super::target::Target;
use super::{Backup, BackupOptions};
use crate::config::Resolved;
use crate::error::Result;
use crate::format::meta_properties;
use crate::inspect::Selection;
use crate::inspect::view::{holders, partitions};
use crate::io::{FileSystem, read_file};
use crate::types::TopicPartition;

/// A copy, and the indexes of the target that has it and of the one that should.
pub(super) struct Misplaced {
    partition: TopicPartition,
    from: usize,
    to: usize,
}

impl Selection {
    /// Finds the copies that are not in the target of their log's directory, if each directory has a target of its own.
    pub(super) fn misplaced(
        &self,
        fs: &dyn FileSystem,
        targets: &[PathBuf],
    ) -> Result<Vec<Misplaced>> {
        let mut found = Vec::new();
        if self.dirs.len() < 2 || self.dirs.len() != targets.len() {
            return Ok(found);
        }
        // A broker's directories have ids, which show that the targets were named in another order.
        for (source, target) in self.dirs.iter().zip(targets) {
            let copied = read_file(fs, &target.join(meta_properties::FILE))?;
            if copied.is_some() && copied != read_file(fs, &source.join(meta_properties::FILE))? {
                return Ok(found);
            }
        }
        for partition in partitions(fs, &self.dirs)?
            .into_iter()
            .filter(self.filter())
        {
            let Some(&to) = holders(fs, &self.dirs, &partition)?.first() else {
                continue;
            };
            let copies = holders(fs, targets, &partition)?;
            if let Some(from) = copies.into_iter().find(|from| *from != to) {
                found.push(Misplaced {
                    partition,
                    from,
                    to,
                });
            }
        }
        Ok(found)
    }
}

impl Misplaced {
    /// Moves the copy, unless the result has a failure.
    pub(super) fn move_copy(
        &self,
        fs: &Arc<dyn FileSystem>,
        targets: &[PathBuf],
        config: &Resolved,
    ) -> Result<Backup> {
        let (from, only) = (&targets[self.from], std::slice::from_ref(&self.partition));
        let to = &targets[self.to..=self.to];
        let done = Selection::in_dir(from, only).copy(fs, to, config, BackupOptions::default())?;
        if done.is_complete() {
            let mut old = Target::open(fs, from)?;
            old.begin_removal(only)?;
            old.remove(&self.partition)?;
            old.finish(&[], false)?;
        }
        Ok(done)
    }
}
