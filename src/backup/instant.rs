//! Ends for all logs of a backup that split no atomic write, although the logs are copied one after the other.
//!
//! The ends are read first, and then moved by the journal entries that were written meanwhile: up to one entry all are included,
//! and the later ones are excluded. The ends of the offsets logs are read before that entry is chosen, so that no plain commit
//! is ahead of an excluded write.
//!
//! The log start offsets are read before the ends, and the files are opened right after them. A processor may thus delete the
//! records that an excluded write has consumed: the copy still has them.
//!
//! A store's queue loses finished records in the middle too. So its segments are listed before anything else, and the copy counts
//! only if the cleaner has rewritten none of them since.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::sources::Sources;
use super::{has_positions, warning};
use crate::error::{Error, ErrorKind, Result};
use crate::format::journal::{self, Content, FILE_BYTES_MAX, Part};
use crate::format::names::SegmentFileKind;
use crate::format::{marker, store_file};
use crate::inspect::view::{Bound, Listing, holders, partitions};
use crate::io::{FileIdentity, FileSystem, OpenMode, exists, read_parsed};
use crate::log::Finding;
use crate::segment::path_of;
use crate::types::{Offset, TopicPartition};

/// The journals are read again after this many logs, before their entries are overwritten.
const LOGS_PER_READ: usize = 64;
const ATTEMPTS_MAX: usize = 20;
/// How often the instant is chosen again because a segment was removed before it was opened.
const INSTANTS_MAX: usize = 5;
/// The same in a store. A busy queue deletes and compacts segments far more often, and a restore would lack their jobs.
const STORE_INSTANTS_MAX: usize = 50;

pub(super) type Bounds = BTreeMap<TopicPartition, Bound>;

/// Who has a log directory.
pub(super) struct Owner {
    dir: PathBuf,
    /// Its journal, lock file and clean-shutdown marker. No journal can come or go without a change of one.
    files: [Option<FileIdentity>; 3],
    /// Whether it is running and has a journal.
    pub(super) writes_atomically: bool,
}

impl Owner {
    pub(super) fn of(fs: &dyn FileSystem, dir: &Path) -> Result<Self> {
        let identity = |name| match fs.stat(&dir.join(name)) {
            Err(e) if e.is_not_found() => Ok(None),
            stat => stat.map(|stat| Some(stat.identity)),
        };
        let files = [
            identity(journal::FILE)?,
            identity(".lock")?,
            identity(marker::FILE)?,
        ];
        Ok(Self {
            dir: dir.to_path_buf(),
            files,
            writes_atomically: files[0].is_some() && fs.is_locked(&dir.join(journal::LOCK_FILE))?,
        })
    }

    pub(super) fn is_unchanged(&self, fs: &dyn FileSystem) -> bool {
        Self::of(fs, &self.dir).is_ok_and(|now| now.files == self.files)
    }
}

/// The entries of a running owner's journal since the ends began to be read.
struct Tail<'a> {
    dir: &'a Path,
    salt: Option<u64>,
    /// The entries before this one were in the logs at the start, and those from `excluded` on are not copied.
    from: u64,
    excluded: u64,
    /// The last sequence number that was seen, and the first that was not obsolete.
    last: u64,
    first: u64,
    /// The log, the segment and the first and last position of each part.
    entries: BTreeMap<u64, Vec<(TopicPartition, Offset, [u64; 2])>>,
}

pub(super) fn overtaken() -> Error {
    Error::new(ErrorKind::Busy, "the journal was recycled meanwhile").as_cut_meanwhile()
}

impl Tail<'_> {
    /// Reads the new entries. If `chooses`, excludes those that are not yet in all their logs.
    fn read(&mut self, fs: &dyn FileSystem, chooses: bool) -> Result<()> {
        let path = self.dir.join(journal::FILE);
        let read = |file: &[u8]| {
            let content = Content::parse(file).map_err(|_| overtaken())?;
            let last = content.entries.range(content.first..).next_back();
            (self.first, self.last) = (
                content.first,
                last.map_or(content.first.saturating_sub(1), |(at, _)| *at),
            );
            match self.salt.replace(content.salt) {
                None => self.from = self.last.max(content.first).max(1),
                Some(salt) if salt != content.salt => return Err(overtaken()),
                Some(_) => {}
            }
            for (at, parts) in content.entries.range(self.from..) {
                let place = |part: &Part<'_>| {
                    Some((
                        part.partition()?,
                        part.segment,
                        [part.own_position(), part.end()],
                    ))
                };
                self.entries
                    .entry(*at)
                    .or_insert_with(|| parts.iter().filter_map(place).collect());
            }
            if chooses {
                let mut parts = last.iter().flat_map(|(_, parts)| *parts);
                let is_stored = parts.try_fold(true, |all, part| {
                    is_stored(fs, self.dir, part).map(|is| all && is)
                })?;
                self.excluded = self.last.saturating_add(is_stored.into());
            }
            Ok(())
        };
        read_parsed(fs, &path, FILE_BYTES_MAX, read)?.ok_or_else(overtaken)?
    }

    fn adjust(&self, bounds: &mut Bounds) -> Result<()> {
        // Once an entry is obsolete, compaction may be why its bytes were not found.
        if self.first > self.excluded {
            return Err(overtaken());
        }
        for at in self.from..=self.last {
            for (partition, segment, [start, end]) in self.entries.get(&at).ok_or_else(overtaken)? {
                match bounds.get_mut(partition) {
                    Some(bound) if !bound.is_in(self.dir) => return Err(overtaken()),
                    // Its end was read after the entry was stored, and a truncation may have lowered it since.
                    Some(_) if at < self.excluded && !has_positions(partition) => {}
                    // A truncation first makes the entries of its log obsolete.
                    Some(_) if at < self.first => return Err(overtaken()),
                    Some(bound) if at < self.excluded => {
                        bound.end = bound.end.max((*segment, *end));
                    }
                    Some(bound) => bound.end = bound.end.min((*segment, *start)),
                    None => {}
                }
            }
        }
        Ok(())
    }
}

fn is_stored(fs: &dyn FileSystem, dir: &Path, part: &Part<'_>) -> Result<bool> {
    let mut held = vec![0; part.bytes.len()];
    match fs.open(
        &path_of(&dir.join(part.dir), part.segment, SegmentFileKind::Log),
        OpenMode::Read,
    ) {
        // Retention has deleted it.
        Err(e) if e.is_not_found() => Ok(true),
        file => Ok(file?.read_at(&mut held, part.position)? == held.len() && held == part.bytes),
    }
}

impl Sources<'_> {
    /// Chooses ends for the logs, if they could otherwise split an atomic write. `insists` says that an earlier round has failed.
    pub(super) fn choose_instant(
        &mut self,
        insists: bool,
        findings: &mut Vec<Finding>,
    ) -> Result<()> {
        if self.selection.only.len() == 1 {
            return Ok(());
        }
        self.list_stores()?;
        let may_split = self.owners.iter().any(|owner| owner.writes_atomically);
        if may_split || insists || self.may_compact_queues()? {
            self.fix_instant(findings)?;
        }
        Ok(())
    }

    /// Whether the logs that were read so far split no atomic write.
    pub(super) fn is_one_instant(&self) -> bool {
        let is_quiet = |owner: &Owner| !owner.writes_atomically && owner.is_unchanged(&*self.fs);
        let has_ends = self.selection.only.len() == 1
            || self.bounds.is_some()
            || self.owners.iter().all(is_quiet);
        has_ends && !self.is_overtaken
    }

    /// Must precede reading the committed offsets. A log that changes meanwhile gets an empty listing, which proves nothing.
    fn list_stores(&mut self) -> Result<()> {
        for dir in &self.selection.dirs {
            if exists(&*self.fs, &dir.join(store_file::FILE))? {
                for log in partitions(&*self.fs, std::slice::from_ref(dir))? {
                    let listing = Listing::read(&*self.fs, &dir.join(log.to_string()));
                    self.listings.insert(log, listing.unwrap_or_default());
                }
            }
        }
        self.listings.retain(|log, _| !has_positions(log));
        Ok(())
    }

    /// Whether a running store may have compacted a queue, which leaves the same mark as an atomic write.
    fn may_compact_queues(&self) -> Result<bool> {
        for (source, dir) in self.dirs.iter().zip(&self.selection.dirs) {
            if !self.listings.is_empty()
                && source.live.is_live()?
                && exists(&*self.fs, &dir.join(journal::USED_FILE))?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_held_compacted(&self) -> Result<bool> {
        for (log, listing) in &self.listings {
            for source in &self.dirs {
                if source.live.is_held_compacted_since(log, listing)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Chooses the instant that the copies show, and holds the files of the logs.
    fn fix_instant(&mut self, findings: &mut Vec<Finding>) -> Result<()> {
        let mut shortened = Vec::new();
        for attempt in 1..=STORE_INSTANTS_MAX {
            shortened = self.try_instant()?;
            self.is_overtaken = shortened
                .iter()
                .any(|(_, log)| self.listings.contains_key(log));
            let is_final = shortened.is_empty() || attempt >= INSTANTS_MAX && !self.is_overtaken;
            if is_final && !self.is_held_compacted()? {
                break;
            }
            if attempt < STORE_INSTANTS_MAX {
                self.list_stores()?;
            }
        }
        for (from, partition) in shortened {
            let text = "its oldest segments were deleted as the backup started, so a restored group may not get their records";
            findings.push(warning(&self.selection.dirs[from], Some(&partition), text));
        }
        Ok(())
    }

    /// Returns the logs that have lost segments meanwhile, each with its source. Staging reports the logs that cannot be read.
    fn try_instant(&mut self) -> Result<Vec<(usize, TopicPartition)>> {
        let (fs, dirs) = (&*self.fs, &self.selection.dirs);
        let list = || {
            if self.selection.only.is_empty() {
                partitions(fs, dirs)
            } else {
                Ok(self.planned.clone())
            }
        };
        let (logs, mut starts) = (list()?, BTreeMap::new());
        for source in &mut self.dirs {
            source.live.release_held();
            for log in &logs {
                match source.live.start_of(log) {
                    Ok(start) => _ = starts.insert(log, Some(start)),
                    Err(e) if e.is_not_found() => {}
                    Err(_) => _ = starts.entry(log).or_insert(None),
                }
            }
        }
        self.bounds = read(fs, &self.owners, list)?;
        let mut shortened = Vec::new();
        self.starts.clear();
        for (log, bound) in self.bounds.iter().flatten() {
            // A new log started at 0. One whose start was unreadable keeps its present start, and may have lost segments.
            let start = starts.get(log).copied().unwrap_or(Some(Offset::ZERO));
            self.starts.extend(start.map(|start| (log.clone(), start)));
            if let Some(from) = dirs.iter().position(|dir| bound.is_in(dir))
                && let Ok(is_whole) = self.dirs[from].live.hold(log, start.unwrap_or(Offset::MAX))
                && (!is_whole || start.is_none())
            {
                shortened.push((from, log.clone()));
            }
        }
        Ok(shortened)
    }
}

/// Returns the ends of the logs that `list` names, or `None` if an owner has changed or is too fast.
fn read(
    fs: &dyn FileSystem,
    owners: &[Owner],
    list: impl Fn() -> Result<BTreeSet<TopicPartition>>,
) -> Result<Option<Bounds>> {
    for _ in 0..ATTEMPTS_MAX {
        match attempt(fs, owners, &list) {
            _ if !owners.iter().all(|owner| owner.is_unchanged(fs)) => break,
            Err(e) if e.is_changed_meanwhile() => {}
            outcome => return outcome.map(Some),
        }
    }
    Ok(None)
}

fn attempt(
    fs: &dyn FileSystem,
    owners: &[Owner],
    list: impl Fn() -> Result<BTreeSet<TopicPartition>>,
) -> Result<Bounds> {
    let dirs: Vec<_> = owners.iter().map(|owner| owner.dir.clone()).collect();
    let writing = owners.iter().filter(|owner| owner.writes_atomically);
    let mut tails: Vec<_> = writing
        .map(|owner| Tail {
            dir: &owner.dir,
            salt: None,
            from: 0,
            excluded: 0,
            last: 0,
            first: 0,
            entries: BTreeMap::new(),
        })
        .collect();
    let mut bounds = Bounds::new();
    for has_chosen in [false, true] {
        tails
            .iter_mut()
            .try_for_each(|tail| tail.read(fs, has_chosen))?;
        for partition in list()?
            .into_iter()
            .filter(|log| has_chosen || has_positions(log))
        {
            let holder = holders(fs, &dirs, &partition)?.first().copied();
            let Some(holder) = holder.filter(|_| !bounds.contains_key(&partition)) else {
                continue;
            };
            if has_chosen && has_positions(&partition) {
                return Err(overtaken());
            }
            let bound = Bound::read(fs, &dirs[holder].join(partition.to_string()))?;
            bounds.insert(partition, bound);
            if bounds.len().is_multiple_of(LOGS_PER_READ) {
                tails.iter_mut().try_for_each(|tail| tail.read(fs, false))?;
            }
        }
        // An included commit may rely on writes in other directories, so theirs are chosen later.
        tails.sort_by_key(|tail| {
            !bounds
                .iter()
                .any(|(log, bound)| has_positions(log) && bound.is_in(tail.dir))
        });
    }
    for tail in &mut tails {
        tail.read(fs, false)?;
        tail.adjust(&mut bounds)?;
    }
    Ok(bounds)
}
