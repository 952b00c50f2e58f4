//! Lists the segment files of a log that its owner is changing, and compares two listings.
//!
//! Listing a directory is not atomic: it may miss a file that is being renamed, or mix files from before and after a swap. A listing is
//! therefore used only once a second one agrees on all closed segments, which the owner rarely changes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::error::Result;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::changes::DirWatch;
use crate::io::{FileIdentity, FileSystem, exists};
use crate::log::load::list_segment_files;
use crate::log::manifest_file;
use crate::log::segments::SegmentList;
use crate::types::Offset;

/// The most times that a directory is listed in search of two listings that agree.
const LISTINGS_MAX: usize = 10;

/// The segment files of a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Listing {
    /// The identity of each `.log` file.
    logs: BTreeMap<Offset, FileIdentity>,
    /// The identity of each `.log.swap` file, which distinguishes one swap from the next.
    swaps: BTreeMap<Offset, FileIdentity>,
    /// The `.log` and index files that are in use, and the `.swap` files that are about to be.
    files: BTreeSet<SegmentFile>,
}

/// How the segments up to and including the active one differ between two listings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Difference {
    /// They are the same.
    Unchanged,
    /// Closed segments were deleted or replaced.
    Changed,
    /// The log must be loaded again: the active segment was replaced, or a swap is in progress.
    Unknown,
}

impl Listing {
    /// Lists a directory once. Returns `None` if a file was deleted meanwhile. For `watch` and `known`, see [`Self::read_stable`].
    fn read_once(
        fs: &dyn FileSystem,
        dir: &Path,
        watch: Option<&DirWatch>,
        known: &mut BTreeMap<Offset, FileIdentity>,
    ) -> Result<Option<Self>> {
        let mut listing = Self::default();
        let files = list_segment_files(fs, dir)?;
        // Forget the cached identities of the files that inotify has reported, or all of them if any file may have changed.
        match watch.and_then(DirWatch::take_names) {
            Some(names) => {
                for file in names.iter().filter_map(|name| SegmentFile::parse(name)) {
                    known.remove(&file.offset);
                }
            }
            None => known.clear(),
        }
        for file in files {
            let is_in_use = matches!(file.state, FileState::Live | FileState::Swap);
            if !is_in_use || file.kind == SegmentFileKind::Snapshot {
                continue;
            }
            if file.kind == SegmentFileKind::Log {
                let is_live = file.state == FileState::Live;
                let identity = match known.get(&file.offset) {
                    Some(identity) if is_live => *identity,
                    _ => match fs.stat(&dir.join(file.name())) {
                        Err(e) if e.is_not_found() => return Ok(None),
                        stat => stat?.identity,
                    },
                };
                if is_live {
                    listing.logs.insert(file.offset, identity);
                } else {
                    listing.swaps.insert(file.offset, identity);
                }
            }
            listing.files.insert(file);
        }
        // Without a watch, nothing would report that a cached identity is stale, so none is cached.
        if watch.is_some() {
            known.clone_from(&listing.logs);
        }
        Ok(Some(listing))
    }

    /// Lists a directory until two listings in a row agree on the closed segments. Returns `None` if those keep changing.
    ///
    /// `known` caches the identities of `.log` files. A cached file needs no `stat` unless `watch` has reported its name.
    pub(super) fn read_stable(
        fs: &dyn FileSystem,
        dir: &Path,
        watch: Option<&DirWatch>,
        known: &mut BTreeMap<Offset, FileIdentity>,
    ) -> Result<Option<Self>> {
        let mut before: Option<Self> = None;
        for _ in 0..LISTINGS_MAX {
            let now = Self::read_once(fs, dir, watch, known)?;
            if let (Some(before), Some(now)) = (&before, &now) {
                let active = before.logs.keys().next_back().copied();
                if before.agrees_below(now, active.unwrap_or(Offset::MAX)) {
                    return Ok(Some(now.clone()));
                }
            }
            before = now;
        }
        Ok(None)
    }

    /// The base offsets of the closed segments that the later listing `now` lacks.
    fn missing_from(&self, now: &Self, active: Offset) -> Vec<Offset> {
        let closed = self.bases_below(active);
        closed.filter(|&base| now.log(base).is_none()).collect()
    }

    /// Whether the closed segments that are missing from the later listing `now` were really deleted, and are not just being renamed.
    pub(super) fn confirms_deletions(
        &self,
        now: &Self,
        active: Offset,
        fs: &dyn FileSystem,
        dir: &Path,
    ) -> Result<bool> {
        for base in self.missing_from(now, active) {
            let live = SegmentFile::live(base, SegmentFileKind::Log);
            let swap = live.in_state(FileState::Swap);
            // During a swap the file has either its `.log` or its `.swap` name. If it is renamed between two checks, both can miss it, so
            // the names are checked alternately several times. Only a file that `now` has missed shows that this listing is out of date, so
            // a name that it has is skipped.
            for file in [live, swap, live, swap, live] {
                let is_known = now.files.contains(&file);
                if !is_known && exists(fs, &dir.join(file.name()))? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Whether a closed segment that is missing from the later listing `now` may be lost, and not deleted. That is so if the manifest still
    /// has it, because the owner removes a segment from the manifest before it deletes it. That includes a segment which was both rolled
    /// and removed between the two listings.
    pub(super) fn may_have_lost(
        &self,
        now: &Self,
        active: Offset,
        fs: &dyn FileSystem,
        dir: &Path,
    ) -> Result<bool> {
        let gone = self.missing_from(now, active);
        let last = now
            .logs
            .keys()
            .next_back()
            .map_or(active, |last| active.max(*last));
        if gone.is_empty() && last == active {
            return Ok(false);
        }
        let mut manifest = manifest_file::read(fs, dir)?;
        if let Some(&first) = now.logs.keys().next() {
            manifest.unlist_deleted(first);
        }
        let is_known = |base: &Offset| {
            manifest.segments.contains_key(base)
                || manifest.lost.iter().any(|lost| lost.offsets.contains(base))
        };
        let mut rolled = manifest.segments.range(active..last);
        Ok(gone.iter().any(is_known) || rolled.any(|(&base, _)| now.log(base).is_none()))
    }

    /// Whether another file now has the name of one of these segments.
    pub(super) fn has_replaced(&self, fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
        for (&base, known) in &self.logs {
            match fs.stat(&dir.join(SegmentFile::live(base, SegmentFileKind::Log).name())) {
                Ok(stat) if stat.identity != *known => return Ok(true),
                Err(e) if !e.is_not_found() => return Err(e),
                _ => {}
            }
        }
        Ok(false)
    }

    /// Whether `segments` has exactly the closed segments of this listing.
    pub(super) fn has_bases(&self, segments: &SegmentList, active: Offset) -> bool {
        let own = segments.iter().map(|segment| segment.base_offset());
        self.bases_below(active)
            .eq(own.filter(|&base| base < active))
    }

    /// Returns the identity of the `.log` file with this base offset.
    pub(super) fn log(&self, base: Offset) -> Option<FileIdentity> {
        self.logs.get(&base).copied()
    }

    /// Returns the base offsets below `active`, in ascending order.
    pub(super) fn bases_below(&self, active: Offset) -> impl Iterator<Item = Offset> {
        self.logs.range(..active).map(|(&base, _)| base)
    }

    /// Returns the base offset of the first segment after the one at `active`.
    pub(super) fn base_above(&self, active: Offset) -> Option<Offset> {
        let mut above = self.logs.range(active.next()..);
        above.next().map(|(&base, _)| base)
    }

    /// Whether a swap is in progress.
    pub(super) fn has_swap_files(&self) -> bool {
        self.files.iter().any(|file| file.state == FileState::Swap)
    }

    /// Whether both listings have the same files below the base offset `active`.
    fn agrees_below(&self, other: &Self, active: Offset) -> bool {
        let files = |listing: &Self| -> Vec<SegmentFile> {
            let below = |file: &&SegmentFile| file.offset < active;
            listing.files.iter().filter(below).copied().collect()
        };
        self.logs.range(..active).eq(other.logs.range(..active))
            && self.swaps.range(..active).eq(other.swaps.range(..active))
            && files(self) == files(other)
    }

    /// Compares the segments up to the active one with those of the later listing `now`.
    pub(super) fn difference(&self, now: &Self, active: Offset) -> Difference {
        if self.log(active) != now.log(active) {
            Difference::Unknown
        } else if self.agrees_below(now, active) {
            Difference::Unchanged
        } else if self.has_swap_files() || now.has_swap_files() {
            Difference::Unknown
        } else {
            Difference::Changed
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(inode: u64) -> FileIdentity {
        FileIdentity {
            device: 1,
            inode,
            born_ns: 0,
        }
    }

    /// Builds a listing from the (base offset, inode) of each `.log` file, and the base offset of each `.swap` file.
    fn listing(logs: &[(i64, u64)], swaps: &[i64]) -> Listing {
        let mut listing = Listing::default();
        for &(base, inode) in logs {
            listing.logs.insert(Offset(base), identity(inode));
            listing
                .files
                .insert(SegmentFile::live(Offset(base), SegmentFileKind::Log));
        }
        for &base in swaps {
            let file = SegmentFile::live(Offset(base), SegmentFileKind::Log);
            listing.files.insert(file.in_state(FileState::Swap));
        }
        listing
    }

    #[test]
    fn only_changes_up_to_the_active_segment_count_as_a_difference() {
        let before = listing(&[(0, 1), (10, 2), (20, 3)], &[]);
        let compare_with = |logs: &[(i64, u64)], swaps: &[i64]| {
            before.difference(&listing(logs, swaps), Offset(20))
        };
        // The owner has appended, then rolled.
        assert_eq!(
            compare_with(&[(0, 1), (10, 2), (20, 3)], &[]),
            Difference::Unchanged
        );
        assert_eq!(
            compare_with(&[(0, 1), (10, 2), (20, 3), (30, 4)], &[]),
            Difference::Unchanged
        );
        // Retention has deleted a segment, the cleaner has replaced two, and a swap is in progress.
        assert_eq!(compare_with(&[(10, 2), (20, 3)], &[]), Difference::Changed);
        assert_eq!(compare_with(&[(0, 9), (20, 3)], &[]), Difference::Changed);
        assert_eq!(compare_with(&[(10, 2), (20, 3)], &[0]), Difference::Unknown);
        // A truncation has removed the active segment, then a new file has its base offset.
        assert_eq!(compare_with(&[(0, 1), (10, 2)], &[]), Difference::Unknown);
        assert_eq!(
            compare_with(&[(0, 1), (10, 2), (20, 7)], &[]),
            Difference::Unknown
        );
    }

    #[test]
    fn an_interrupted_swap_is_no_difference_until_its_files_change() {
        let half_done = listing(&[(10, 2), (20, 3)], &[0]);
        assert_eq!(
            half_done.difference(&half_done, Offset(20)),
            Difference::Unchanged
        );
        let mut next_swap = half_done.clone();
        next_swap.swaps.insert(Offset(0), identity(9));
        assert_eq!(
            half_done.difference(&next_swap, Offset(20)),
            Difference::Unknown
        );
        let undone = listing(&[(0, 1), (10, 2), (20, 3)], &[]);
        assert_eq!(
            half_done.difference(&undone, Offset(20)),
            Difference::Unknown
        );
    }
}
