//! Copies what a broker needs besides its partitions: `meta.properties` and the KRaft metadata log.

use std::path::Path;

use super::install::store;
use super::state::{KraftFiles, kraft_snapshots};
use super::{OVERWRITE, Run};
use crate::error::{Error, Result};
use crate::format::meta_properties;
use crate::format::names::{CLUSTER_METADATA_TOPIC, REMOTE_INDEX_CACHE};
use crate::inspect::verify::kraft::{BOOTSTRAP, QUORUM_STATE, check_snapshot};
use crate::inspect::view::View;
use crate::io::{
    FileSystem, OpenMode, copy_to_file, exists, modes, read_file, remove_file_if_exists,
};
use crate::types::TopicPartition;

impl Run<'_> {
    /// Runs after the partitions were copied, so that the metadata knows all of them.
    pub(super) fn copy_metadata(&mut self, from: usize) -> Result<()> {
        let source = &self.sources.selection.dirs[from];
        let meta = read_file(&*self.sources.fs, &source.join(meta_properties::FILE))?;
        if !self.is_mirrored[from] {
            if meta.is_some() {
                let text = "meta.properties and __cluster_metadata-0 are not copied, because the target has another \
                            layout; a full backup needs one target for each source directory";
                self.warn(source, None, text);
            }
            return Ok(());
        }
        let (pooled, target) = (
            self.targets[from].fs.clone(),
            self.targets[from].path.clone(),
        );
        let (fs, meta_path) = (&*pooled, target.join(meta_properties::FILE));
        if let (Some(new), Some(old)) = (&meta, read_file(fs, &meta_path)?)
            && !self.options.overwrite
            && meta_properties::parse(&old)
                .is_ok_and(|old| meta_properties::parse(new).ok() != Some(old))
        {
            return Err(Error::invalid_argument(format!(
                "{} describes another log directory, so the broker's metadata was not copied; \
                 name the partitions to copy only those, or overwrite it with {OVERWRITE}",
                meta_path.display()
            )));
        }
        let partition = TopicPartition::new(CLUSTER_METADATA_TOPIC, 0);
        for name in [meta_properties::FILE, BOOTSTRAP, &partition.to_string()] {
            if exists(fs, &source.join(name))? {
                self.targets[from].contents.void()?;
            }
        }
        if exists(fs, &source.join(partition.to_string()))?
            && let Some(staged) = self.stage(from, from, &partition)?
        {
            self.targets[from].install(&staged)?;
            staged.corruption.map_or(Ok(()), Err)?;
        }
        let bootstrap = source.join(BOOTSTRAP);
        if exists(fs, &bootstrap)? {
            copy_snapshot(
                fs,
                &bootstrap,
                fs,
                &target.join(BOOTSTRAP),
                self.options.overwrite,
            )?;
        }
        // It marks the logs as tiered where the metadata is stored elsewhere.
        if exists(fs, &source.join(REMOTE_INDEX_CACHE))? {
            fs.create_dir(&target.join(REMOTE_INDEX_CACHE))?;
        }
        meta.map_or(Ok(()), |meta| store(fs, &meta_path, &meta))?;
        fs.sync_dir(&target)?;
        self.targets[from].mark_complete(meta_properties::FILE);
        Ok(())
    }
}

impl KraftFiles {
    /// Copies the snapshots into `dir`. They come before the segments, because only they can replace the deleted ones.
    pub(super) fn stage(
        &self,
        view: &View<'_>,
        fs: &dyn FileSystem,
        dir: &Path,
        overwrites: bool,
    ) -> Result<()> {
        for name in &self.snapshots {
            let (from, to) = (view.dir.join(name), dir.join(name));
            copy_snapshot(&*view.files, &from, fs, &to, overwrites)?;
        }
        fs.sync_dir(dir)
    }

    pub(super) fn install(&self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        if let Some(content) = &self.quorum_state {
            store(fs, &dir.join(QUORUM_STATE), content)?;
        }
        for old in kraft_snapshots(fs, dir)? {
            if !self.snapshots.contains(&old) {
                remove_file_if_exists(fs, &dir.join(old))?;
            }
        }
        Ok(())
    }
}

fn copy_snapshot(
    source: &dyn FileSystem,
    from: &Path,
    fs: &dyn FileSystem,
    to: &Path,
    overwrites: bool,
) -> Result<()> {
    check_snapshot(source, from)?;
    // The content of a snapshot never changes.
    if !overwrites && check_snapshot(fs, to).is_ok() {
        return Ok(());
    }
    let file = source.open(from, OpenMode::Read)?;
    let staged = to.with_extension("checkpoint.part");
    // The bootstrap checkpoint can hold credentials, and is not in a log's private folder.
    drop(fs.open(&staged, OpenMode::Truncate)?);
    modes::restrict(
        fs,
        &staged,
        modes::of_copy_in(fs, to.parent().unwrap_or(to))?,
    )?;
    copy_to_file(fs, &*file, 0..file.len()?, &staged, None)?;
    fs.rename(&staged, to)
}
