//! Makes staged files part of a copy. A crash at any point leaves a state that the source has had.
//!
//! - A new log is completed in a scratch directory, which is then renamed.
//! - Appended records are added in order, as the source's owner added them.
//! - Replaced segments change in one swap, which any load completes or undoes.
//!
//! Only an overwrite mixes two histories, so the log is marked as incomplete meanwhile.
//!
//! A swap replaces only the offsets that its files cover. If the copy has segment 0 and the source now starts at 6, the swap
//! therefore includes an empty segment 0, and an empty `00000000000000000000.snapshot.swap`. That name makes whoever completes the
//! swap drop the empty segment, so that the log starts at 6 and a reader at offset 3 gets an error instead of a gap. A broker that
//! completes it keeps the gap.

use std::path::Path;
use std::sync::Arc;

use super::contents::create_marker;
use super::indexes::build_indexes;
use super::stage::{Snapshot, Staged, staged_path};
use super::target::{STAGED, TAIL, Target};
use super::{Copied, links, tombstones};
use crate::error::Result;
use crate::format::log_properties::RemovedTombstones;
use crate::format::manifest::LostSegment;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::format::writer_history::{self, WriterHistory};
use crate::format::{epoch_checkpoint, log_properties, manifest, partition_metadata, roll_marker};
use crate::io::{
    Clock, FileSystem, OpenMode, SystemClock, append_range, exists, has_same_bytes, read_parsed,
    remove_file_if_exists, replace_file,
};
use crate::log::{
    LogInfo, PropertiesFile, Shutdown, manifest_file, remove_snapshots, settle_swaps, start_marker,
};
use crate::segment::{path_of, remove_files};
use crate::types::{Offset, TimestampMs};

impl Target {
    pub(super) fn install(&mut self, staged: &Staged) -> Result<Copied> {
        let installed = self.try_install(staged);
        self.discard(&staged.copied.partition);
        installed
    }

    fn try_install(&mut self, staged: &Staged) -> Result<Copied> {
        let (partition, layout, dir) = (&staged.copied.partition, &staged.layout, &*staged.dir);
        let (pooled, name, home) = (
            Arc::clone(&self.fs),
            partition.to_string(),
            self.dir_of(partition),
        );
        let fs = &*pooled;
        if let Some(old) = &staged.replaces {
            self.set_aside(&partition.topic, old, staged.source)?;
        }
        // If this run ends before it has reported a gap, the mark makes the next one report it.
        if !staged.missed.is_empty() {
            self.inherit_losses(vec![(name.clone(), staged.source)])?;
        }
        let earlier_files = self.contents.unlist(&name)?;
        let was_clean = self.begin_change(&home)?;
        let recovery_point = self
            .checkpoints
            .recover_from(partition, layout.intact_below)?;
        if !staged.is_new {
            settle_swaps(fs, dir)?;
        }
        links::separate_changed(fs, staged)?;
        if staged.overwrites {
            self.mark_incomplete([(name.clone(), staged.source)])?;
            remove_foreign(fs, staged)?;
        }
        if self.checkpoints.starts.get(partition) > Some(staged.copied.start) {
            remove_snapshots(fs, dir)?;
        }
        let held_removal = PropertiesFile::read_removal(fs, dir)?;
        store_identity(fs, staged, held_removal)?;
        // Records that the source has deleted must not show, but the copy must not be empty until the new ones do.
        // An entry is removed only after the segments whose records it hides.
        let start = staged.copied.start;
        let is_start_early = staged.is_new
            || staged.overwrites
            || staged.state.entries.log_start.is_some() && start < layout.shared_below;
        let store_start = |target: &mut Self| {
            let starts = &mut target.checkpoints.starts;
            starts.set(
                partition,
                staged.state.entries.log_start,
                staged.state.entries.log_start.or(Some(start)),
            )
        };
        if is_start_early {
            store_start(self)?;
        }
        let first_dirty = staged.state.entries.first_dirty;
        if self.checkpoints.first_dirty.get(partition) > first_dirty {
            self.checkpoints
                .first_dirty
                .set(partition, first_dirty, first_dirty)?;
        }
        store_manifest(fs, staged)?;
        change_segments(fs, staged)?;
        if !staged.is_new {
            store_properties(fs, staged, held_removal, Some(SystemClock.now()))?;
        }
        if !is_start_early {
            store_start(self)?;
        }
        self.checkpoints
            .first_dirty
            .set(partition, first_dirty, first_dirty)?;
        links::separate_recovered(fs, staged, recovery_point)?;
        let info = self.recover(staged, recovery_point, was_clean)?;
        if self.takes_groups {
            self.store_groups(partition, dir, &staged.state.commits)?;
        }
        if staged.is_new {
            fs.rename(dir, &home)?;
            fs.sync_dir(&self.path)?;
        }
        if staged.state.kraft.is_none() {
            let replica = staged.state.entries.replica;
            self.checkpoints.replicas.set(partition, replica, replica)?;
            self.checkpoints.store_end(
                partition,
                info.log_end_offset,
                staged.state.entries.high_watermark,
            )?;
        }
        self.end_change(&home);
        if staged.corruption.is_none() {
            self.mark_complete(&name);
        }
        if staged.overwrites {
            self.store_incomplete()?;
        }
        self.contents.list(&name, &earlier_files, layout)?;
        Ok(Copied {
            start: info.log_start_offset,
            end: info.log_end_offset,
            segments: info.segments,
            ..staged.copied.clone()
        })
    }

    /// Builds the indexes of the new segments, and adds the state that the records do not determine.
    fn recover(&self, staged: &Staged, recovery_point: Offset, was_clean: bool) -> Result<LogInfo> {
        let (fs, dir, layout) = (&*self.fs, &*staged.dir, &staged.layout);
        let Copied {
            ref partition,
            start,
            end,
            ..
        } = staged.copied;
        store(fs, &dir.join(epoch_checkpoint::FILE), &staged.state.epochs)?;
        // A copy that was opened as a store may have indexed keys that were erased in the source since.
        crate::log::key_files::remove_all(fs, dir)?;

        let shutdown = if was_clean && layout.is_unchanged() && staged.state.kraft.is_none() {
            Shutdown::Clean
        } else {
            Shutdown::Unclean
        };
        let from = (recovery_point, shutdown);
        let info = build_indexes(
            &self.fs,
            dir,
            partition,
            &staged.config,
            start..end,
            from,
            layout.is_history,
        )?;
        for (offset, snapshot) in &staged.snapshots {
            let path = path_of(dir, *offset, SegmentFileKind::Snapshot);
            match snapshot {
                Snapshot::Memory(content) => store(fs, &path, content)?,
                Snapshot::File(staged) => replace_if_different(fs, staged, &path)?,
            }
        }
        if let Some(extras) = &staged.state.kraft {
            extras.install(fs, dir)?;
        }
        create_marker(fs, dir)?;
        fs.sync_dir(dir)?;
        Ok(info)
    }
}

/// Renames a staged file to `path`, or removes it if that has the same content.
fn replace_if_different(fs: &dyn FileSystem, staged: &Path, path: &Path) -> Result<()> {
    let is_same = match fs.open(path, OpenMode::Read) {
        Err(e) if e.is_not_found() => false,
        held => {
            let (held, new) = (held?, fs.open(staged, OpenMode::Read)?);
            held.len()? == new.len()? && has_same_bytes(&*held, &*new, 0)?
        }
    };
    if is_same {
        fs.remove_file(staged)
    } else {
        fs.rename(staged, path)
    }
}

/// Replaces a small file durably, unless it has this content.
pub(super) fn store(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> Result<()> {
    match read_parsed(fs, path, content.len() as u64, |held| Ok(held == content))? {
        Some(Ok(true)) => Ok(()),
        _ => replace_file(fs, path, content),
    }
}

/// Removes the files that describe the records which are overwritten.
fn remove_foreign(fs: &dyn FileSystem, staged: &Staged) -> Result<()> {
    for entry in fs.list(&staged.dir)? {
        let is_snapshot = SegmentFile::parse(&entry.name).is_some_and(|file| {
            file.kind == SegmentFileKind::Snapshot && file.offset > staged.layout.shared_below
        });
        if is_snapshot {
            fs.remove_file(&staged.dir.join(entry.name))?;
        }
    }
    fs.sync_dir(&staged.dir)
}

/// Stores the ids, the configuration and the writer history. As in the source, they precede the records.
fn store_identity(
    fs: &dyn FileSystem,
    staged: &Staged,
    held_removal: Option<RemovedTombstones>,
) -> Result<()> {
    let dir = &staged.dir;
    if let Some(id) = staged.state.topic_id {
        store(
            fs,
            &dir.join(partition_metadata::FILE),
            &partition_metadata::write(id),
        )?;
    }
    store_properties(fs, staged, held_removal, None)?;
    let path = dir.join(writer_history::FILE);
    if staged.state.writers != WriterHistory::default() {
        store(fs, &path, &staged.state.writers.write())?;
    } else if remove_file_if_exists(fs, &path)? {
        fs.sync_dir(dir)?;
    }
    Ok(())
}

/// Stores `klog.properties`. [`tombstones::properties_for_copy`] explains the last two parameters.
fn store_properties(
    fs: &dyn FileSystem,
    staged: &Staged,
    held_removal: Option<RemovedTombstones>,
    changed_at: Option<TimestampMs>,
) -> Result<()> {
    let dir = &staged.dir;
    let Some(file) = &staged.state.properties else {
        return PropertiesFile::remove_id(fs, dir);
    };
    let provisional = dir.join(log_properties::NEW_FILE);
    // It is being written, or a power cut came before the first flush. Under this name a load knows that.
    if file.is_new && log_properties::parse(&file.content).is_err() {
        PropertiesFile::remove_id(fs, dir)?;
        return store(fs, &provisional, &file.content);
    }
    let content = if staged.is_new {
        file.content.clone()
    } else {
        tombstones::properties_for_copy(&file.content, held_removal, changed_at)
    };
    store(fs, &dir.join(log_properties::FILE), &content)?;
    remove_file_if_exists(fs, &provisional).map(drop)
}

/// Unlists the segments that will be removed, and stores the source's losses. Closing the copy lists its new segments.
fn store_manifest(fs: &dyn FileSystem, staged: &Staged) -> Result<()> {
    let (dir, layout) = (&*staged.dir, &staged.layout);
    let held = manifest_file::read(fs, dir)?;
    let mut wanted = held.clone();
    // The copy may have lost a segment itself, which the source has deleted since.
    wanted
        .segments
        .retain(|base, _| layout.kept.binary_search(base).is_ok());
    if !layout.is_unchanged() {
        wanted.forget_sizes();
    }
    wanted.log_start = wanted.log_start.min(staged.copied.start);
    wanted.lost.clone_from(&staged.state.lost);
    if let Some(offsets) = staged.lost_tail.clone() {
        wanted.lost.push(LostSegment {
            offsets,
            is_accepted: false,
        });
    }
    // A killed copy may have unlisted them without a sync.
    let removes_segments = !layout.obsolete.is_empty() || !layout.beyond.is_empty();
    if wanted != held || removes_segments && exists(fs, &dir.join(manifest::FILE))? {
        manifest_file::store(fs, dir, &wanted)?;
    }
    Ok(())
}

fn change_segments(fs: &dyn FileSystem, staged: &Staged) -> Result<()> {
    let (dir, layout) = (&*staged.dir, &staged.layout);
    let rename = |base, state| {
        let name = SegmentFile::live(base, SegmentFileKind::Log)
            .in_state(state)
            .name();
        fs.rename(&staged_path(dir, base, STAGED), &dir.join(name))
    };
    let remove = |base: &Offset| remove_segment(fs, dir, *base);
    if staged.is_new {
        return layout
            .swapped
            .iter()
            .try_for_each(|base| rename(*base, FileState::Live));
    }
    // The marker of a crashed owner would make recovery take the source's legal gaps for lost tails.
    if remove_file_if_exists(fs, &dir.join(roll_marker::FILE))? {
        fs.sync_dir(dir)?;
    }
    layout.beyond.iter().rev().try_for_each(remove)?;
    if let Some(base) = layout.extended {
        // The recovery of a store's log or of a history continues its indexes, as after a kill.
        let continues = layout.is_history || staged.config.kind().is_some();
        if !continues || !layout.can_extend_indexes {
            remove_indexes(fs, dir, base)?;
        }
        extend(fs, dir, base, layout.extended_from)?;
    }
    for base in &layout.appended {
        rename(*base, FileState::Live)?;
        fs.sync_dir(dir)?;
    }
    for base in &layout.bounds {
        fs.open(&staged_path(dir, *base, STAGED), OpenMode::Truncate)?
            .sync()?;
    }
    let mut swapped = [&layout.swapped[..], &layout.bounds].concat();
    swapped.sort();
    if let Some((lowest, others)) = swapped.split_first() {
        // The new segments may lack the tombstones of these deleted records.
        let mut deleted = layout.obsolete.iter().take_while(|base| *base < lowest);
        deleted.try_for_each(remove)?;
        // A load drops the set while its lowest file is `.cleaned`.
        rename(*lowest, FileState::Cleaned)?;
        fs.sync_dir(dir)?;
        others
            .iter()
            .try_for_each(|base| rename(*base, FileState::Swap))?;
        if layout.drops_lowest {
            fs.open(&dir.join(start_marker(*lowest).name()), OpenMode::Truncate)?
                .sync()?;
        }
        fs.sync_dir(dir)?;
        let path = |state| {
            dir.join(
                SegmentFile::live(*lowest, SegmentFileKind::Log)
                    .in_state(state)
                    .name(),
            )
        };
        fs.rename(&path(FileState::Cleaned), &path(FileState::Swap))?;
        fs.sync_dir(dir)?;
        settle_swaps(fs, dir)?;
    }
    layout.obsolete.iter().try_for_each(remove)
}

/// Removes a segment durably, so that a power cut leaves no gap before the next one. Its file is `.deleted` until the indexes are
/// gone, because an index without any segment file shows a loss.
fn remove_segment(fs: &dyn FileSystem, dir: &Path, base: Offset) -> Result<()> {
    let log = SegmentFile::live(base, SegmentFileKind::Log);
    let deleted = dir.join(log.in_state(FileState::Deleted).name());
    match fs.rename(&dir.join(log.name()), &deleted) {
        Err(e) if e.is_not_found() => {}
        renamed => renamed?,
    }
    remove_files(fs, dir, base, FileState::Live)?;
    fs.sync_dir(dir)?;
    remove_file_if_exists(fs, &deleted).map(drop)
}

fn remove_indexes(fs: &dyn FileSystem, dir: &Path, base: Offset) -> Result<()> {
    let [_log, indexes @ ..] = SegmentFileKind::OF_SEGMENT;
    for kind in indexes {
        remove_file_if_exists(fs, &path_of(dir, base, kind))?;
    }
    fs.sync_dir(dir)
}

/// Appends its staged tail to the first `len` bytes of a segment.
fn extend(fs: &dyn FileSystem, dir: &Path, base: Offset, len: u64) -> Result<()> {
    let log = path_of(dir, base, SegmentFileKind::Log);
    let path = staged_path(dir, base, TAIL);
    let (tail, segment) = (
        fs.open(&path, OpenMode::Read)?,
        fs.open(&log, OpenMode::ReadWrite)?,
    );
    let undo = || segment.set_len(len).and_then(|()| segment.sync());
    if segment.len()? > len {
        undo()?;
    }
    append_range(&*tail, 0..tail.len()?, &*segment).inspect_err(|_| drop(undo()))?;
    drop(tail);
    // The indexes may need its space.
    fs.remove_file(&path)
}
