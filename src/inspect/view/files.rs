//! A file system in which one partition directory stands still.
//!
//! Each file keeps the length that it had at the start, and stays open so that its owner may rename or delete it. Renames and
//! removals in the directory change only this listing, and all other changes are refused.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::changed;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::format::roll_marker;
use crate::io::sync::Mutex;
use crate::io::{
    DirEntry, EntryKind, File, FileIdentity, FileLock, FileSystem, OpenMode, Permissions, Stat,
    default_max_open,
};
use crate::segment::{BatchReader, BatchScan, Consumer, Step};
use crate::types::{Offset, TimestampMs, to_usize};

/// The file system below a view.
#[derive(Clone, Debug)]
pub(crate) enum Base<'a> {
    /// Each open file takes a descriptor, so the files of a long log are partly opened on demand.
    Plain(&'a dyn FileSystem),
    /// It limits its descriptors itself.
    Pooled(Arc<dyn FileSystem>),
    /// Each segment takes a descriptor for as long as it is used. The other files are pooled.
    OpenSegments {
        segments: Arc<dyn FileSystem>,
        others: Arc<dyn FileSystem>,
    },
}

impl Base<'_> {
    pub(super) fn fs(&self) -> &dyn FileSystem {
        match self {
            Self::Plain(fs) => *fs,
            Self::Pooled(fs) | Self::OpenSegments { others: fs, .. } => &**fs,
        }
    }

    /// The file system through which a file is opened.
    fn fs_of(&self, path: &Path) -> &dyn FileSystem {
        let file = path.file_name().and_then(segment_file);
        match self {
            Self::OpenSegments { segments, .. }
                if file.is_some_and(|file| file.kind == SegmentFileKind::Log) =>
            {
                &**segments
            }
            _ => self.fs(),
        }
    }

    fn open_max(&self) -> usize {
        match self {
            Self::Plain(_) => (default_max_open() / 4).min(1024),
            Self::Pooled(_) | Self::OpenSegments { .. } => usize::MAX,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Files<'a> {
    base: Base<'a>,
    dir: PathBuf,
    entries: Mutex<BTreeMap<OsString, Entry>>,
}

#[derive(Clone, Debug)]
struct Entry {
    kind: EntryKind,
    /// Its path in the base.
    origin: PathBuf,
    /// `None` if it is no part of the log's state, and is read as it is.
    stat: Option<Stat>,
    file: Option<Arc<dyn File>>,
}

/// Whether a file is part of the log's state, and not a temporary or deleted one.
fn is_state(entry: &DirEntry) -> bool {
    let is_passing = |suffix: &OsStr| {
        ["tmp", "part", "cleaned", "deleted"]
            .map(OsStr::new)
            .contains(&suffix)
    };
    entry.kind == EntryKind::File
        && (entry.name == roll_marker::FILE
            || !Path::new(&entry.name).extension().is_some_and(is_passing))
}

fn segment_file(name: &OsStr) -> Option<SegmentFile> {
    SegmentFile::parse(name).filter(|_| !crate::format::names::is_disguised(name))
}

/// The base offset of the last segment.
fn last_base<'n>(names: impl Iterator<Item = &'n OsString>) -> Option<Offset> {
    let files = names.filter_map(|name| segment_file(name));
    files
        .filter(|file| *file == SegmentFile::live(file.offset, SegmentFileKind::Log))
        .map(|file| file.offset)
        .max()
}

/// Lists a directory. Also returns the identity that each segment had before that listing.
///
/// A segment that is compacted later may lack records for the sake of newer ones, which are beyond the listing.
fn list_with_identities(
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<(Vec<DirEntry>, BTreeMap<OsString, FileIdentity>)> {
    let mut identities = BTreeMap::new();
    for _ in 0..4 {
        let (listed, known) = (fs.list(dir)?, identities.len());
        for entry in listed.iter().filter(|entry| is_state(entry)) {
            if segment_file(&entry.name).is_some_and(|file| file.kind == SegmentFileKind::Log)
                && !identities.contains_key(&entry.name)
            {
                let identity = fs.stat(&dir.join(&entry.name))?.identity;
                identities.insert(entry.name.clone(), identity);
            }
        }
        if identities.len() == known {
            return Ok((listed, identities));
        }
    }
    Err(changed(dir, "segments were added"))
}

impl<'a> Files<'a> {
    /// Lists a directory and opens its files. [`Self::confirm`] must follow.
    pub(super) fn open(base: Base<'a>, dir: &Path) -> Result<Self> {
        let fs = base.fs();
        let (mut listed, identities) = list_with_identities(fs, dir)?;
        let last = last_base(listed.iter().map(|entry| &entry.name));
        // Those that change most come first, and those that retention deletes next. The leader epochs must be at least as
        // new as the length of the last segment.
        listed.sort_by_cached_key(|entry| match segment_file(&entry.name) {
            Some(file) if Some(file.offset) >= last => (0, Some(file)),
            None => (1, None),
            Some(file) => (2, Some(file)),
        });
        let (mut entries, mut open_left) = (BTreeMap::<_, Entry>::new(), base.open_max());
        for entry in listed {
            let origin = dir.join(&entry.name);
            let (mut stat, mut file) = (None, None);
            if is_state(&entry) {
                let found = *stat.insert(fs.stat(&origin)?);
                if identities
                    .get(&entry.name)
                    .is_some_and(|before| *before != found.identity)
                {
                    return Err(changed(&origin, "it was replaced"));
                }
                if let Some(left) = open_left.checked_sub(1) {
                    open_left = left;
                    match open_same(base.fs_of(&origin), &origin, &found) {
                        Ok(opened) => file = Some(opened),
                        Err(e) if e.is_changed_meanwhile() => return Err(e),
                        Err(e) if e.kind() == ErrorKind::NoFiles => {
                            open_left = 0;
                            for entry in entries.values_mut() {
                                entry.file = None;
                            }
                        }
                        // A reader that needs the file gets the error.
                        Err(_) => {}
                    }
                }
            }
            let kind = entry.kind;
            let pinned = Entry {
                kind,
                origin,
                stat,
                file,
            };
            entries.insert(entry.name, pinned);
        }
        Ok(Self {
            base,
            dir: dir.to_path_buf(),
            entries: Mutex::new(entries),
        })
    }

    /// Fails unless the files have all existed together. A listing is not atomic, and a swap takes many renames.
    pub(super) fn confirm(&self) -> Result<()> {
        let (fs, has_swap) = (self.base(), self.has_swap());
        let entries = self.entries.lock();
        let last = last_base(entries.keys()).unwrap_or(Offset::MAX);
        let matters = |entry: &DirEntry| match segment_file(&entry.name) {
            // It decides whether a swap is complete.
            Some(file) if file.state == FileState::Cleaned => has_swap,
            // The owner may have rolled.
            Some(file) if file.offset >= last && !entries.contains_key(&entry.name) => false,
            _ => is_state(entry),
        };
        let names = |listed: Vec<DirEntry>| -> BTreeSet<OsString> {
            let listed = listed.into_iter().filter(matters);
            listed.map(|entry| entry.name).collect()
        };
        if names(fs.list(&self.dir)?) != names(listing(&entries)) {
            return Err(changed(&self.dir, "files were added or removed"));
        }
        for (name, entry) in &*entries {
            if let Some(stat) = entry.stat
                && segment_file(name).is_some_and(|file| file.kind == SegmentFileKind::Log)
                && fs.stat(&entry.origin)?.identity != stat.identity
            {
                return Err(changed(&entry.origin, "it was replaced"));
            }
        }
        Ok(())
    }

    pub(crate) fn base(&self) -> &dyn FileSystem {
        self.base.fs()
    }

    pub(super) fn has_swap(&self) -> bool {
        let entries = self.entries.lock();
        let mut files = entries.keys().filter_map(|name| segment_file(name));
        files.any(|file| file.state == FileState::Swap)
    }

    /// Opens the last segment.
    fn last_segment(&self) -> Result<Option<(SegmentFile, Arc<dyn File>)>> {
        let Some(base) = last_base(self.entries.lock().keys()) else {
            return Ok(None);
        };
        let name = SegmentFile::live(base, SegmentFileKind::Log);
        let path = self.dir.join(name.name());
        if self.entry(&path)?.is_none_or(|entry| entry.stat.is_none()) {
            return Ok(None);
        }
        Ok(Some((name, self.open(&path, OpenMode::Read)?)))
    }

    /// Ends the last segment before a batch that is being written, or before its preallocated space.
    pub(super) fn hide_unfinished_append(&self, is_flushed: impl Fn(Offset) -> bool) -> Result<()> {
        let Some((name, file)) = self.last_segment()? else {
            return Ok(());
        };
        let len = file.len()?;
        let mut reader =
            BatchReader::of_file(&file, len, name.offset..Offset::MAX, Consumer::Lookup);
        while let Some(lost) = reader.next_corruption()? {
            let is_written_by_now = || {
                let scan = BatchScan::new(Arc::clone(&file), lost.bytes.start..len);
                let offsets = lost.offsets.start..Offset::MAX;
                let step = BatchReader::new(scan, offsets, Consumer::Recovery).step();
                step.map(|step| matches!(step, Step::Batch(_)))
            };
            // A whole batch with a wrong checksum is corrupt, and so is anything that was flushed.
            if !is_flushed(lost.offsets.start)
                && (lost.is_tail && lost.header.is_none() || is_written_by_now()?)
            {
                let mut entries = self.entries.lock();
                let entry = entries.get_mut(OsStr::new(&name.name()));
                if let Some(stat) = entry.and_then(|entry| entry.stat.as_mut()) {
                    stat.len = lost.bytes.start;
                }
                break;
            }
        }
        Ok(())
    }

    /// Ends the log at the offset `end`, after `len` bytes of the segment at `base`, which a load must index again.
    pub(super) fn end_at(&self, base: Offset, len: u64, end: Offset) {
        self.entries
            .lock()
            .retain(|name, entry| match segment_file(name) {
                Some(file) if file == SegmentFile::live(base, SegmentFileKind::Log) => {
                    entry.stat = entry.stat.map(|stat| Stat { len, ..stat });
                    true
                }
                Some(file) if file.kind == SegmentFileKind::Snapshot => file.offset <= end,
                Some(file) => file.offset < base,
                None => true,
            });
    }

    /// Whether the last segment is intact and has no record at or after `offset`.
    pub(super) fn ends_by(&self, offset: Offset) -> Result<bool> {
        let Some((name, file)) = self.last_segment()? else {
            return Ok(false);
        };
        let offsets = name.offset..Offset::MAX;
        let mut reader = BatchReader::of_file(&file, file.len()?, offsets, Consumer::Lookup);
        Ok(reader.next_corruption()?.is_none() && reader.next_offset() <= offset)
    }

    fn name_of<'p>(&self, path: &'p Path) -> Option<&'p OsStr> {
        path.file_name()
            .filter(|_| path.parent() == Some(&self.dir))
    }

    /// Returns `None` for a path outside the directory.
    fn entry(&self, path: &Path) -> Result<Option<Entry>> {
        let Some(name) = self.name_of(path) else {
            return Ok(None);
        };
        let found = self.entries.lock().get(name).cloned();
        found.map(Some).ok_or_else(|| not_found(path))
    }

    fn take(&self, path: &Path) -> Result<Entry> {
        let Some(name) = self.name_of(path) else {
            return refused(path);
        };
        let found = self.entries.lock().remove(name);
        found.ok_or_else(|| not_found(path))
    }
}

fn listing(entries: &BTreeMap<OsString, Entry>) -> Vec<DirEntry> {
    let of = |(name, entry): (&OsString, &Entry)| DirEntry {
        name: name.clone(),
        kind: entry.kind,
    };
    entries.iter().map(of).collect()
}

/// Opens a file if it is still the one that `stat` describes.
fn open_same(fs: &dyn FileSystem, path: &Path, stat: &Stat) -> Result<Arc<dyn File>> {
    let file = fs.open(path, OpenMode::Read)?;
    if file.identity()? == stat.identity || fs.stat(path)?.identity == stat.identity {
        return Ok(file);
    }
    Err(changed(path, "it was replaced"))
}

fn not_found(path: &Path) -> Error {
    let error = std::io::Error::from_raw_os_error(libc::ENOENT);
    Error::from_io("open", path, &error)
}

fn refused<T>(path: &Path) -> Result<T> {
    let text = format!("cannot change {}: it is only being read", path.display());
    Err(Error::new(ErrorKind::ReadOnly, text).in_file(path))
}

impl FileSystem for Files<'_> {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        if mode != OpenMode::Read {
            return refused(path);
        }
        let (fs, entry) = (self.base.fs_of(path), self.entry(path)?);
        let Some((entry, stat)) = entry.as_ref().and_then(|entry| Some((entry, entry.stat?)))
        else {
            return fs.open(entry.as_ref().map_or(path, |entry| &entry.origin), mode);
        };
        let file = match &entry.file {
            Some(file) => Arc::clone(file),
            None => match open_same(fs, &entry.origin, &stat) {
                Err(e) if e.is_changed_meanwhile() => {
                    let mut deleted = entry.origin.clone().into_os_string();
                    deleted.push(FileState::Deleted.suffix());
                    // Not ENOENT, which a reader would take for a file that the log lacks.
                    open_same(fs, deleted.as_ref(), &stat)
                        .map_err(|_| changed(&entry.origin, "it was deleted"))?
                }
                opened => opened?,
            },
        };
        let path = path.to_path_buf();
        Ok(Arc::new(Fixed { file, path, stat }))
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        refused(path)
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        if dir == self.dir {
            return Ok(listing(&self.entries.lock()));
        }
        self.base().list(dir)
    }

    fn stat(&self, path: &Path) -> Result<Stat> {
        match self.entry(path)? {
            Some(Entry {
                stat: Some(stat), ..
            }) => Ok(stat),
            // Its owner may have removed a temporary file that the listing has.
            Some(entry) if entry.kind == EntryKind::File => {
                let stat = self.base().stat(&entry.origin);
                stat.or_else(|_| {
                    Ok(Stat {
                        kind: EntryKind::File,
                        len: 0,
                        ..self.base().stat(&self.dir)?
                    })
                })
            }
            _ => self.base().stat(path),
        }
    }

    fn canonicalize(&self, path: &Path) -> Result<PathBuf> {
        self.base().canonicalize(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let Some(name) = self.name_of(to) else {
            return refused(to);
        };
        let entry = self.take(from)?;
        self.entries.lock().insert(name.to_owned(), entry);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.take(path).map(drop)
    }

    fn remove_dir(&self, path: &Path) -> Result<()> {
        refused(path)
    }

    fn sync_dir(&self, _dir: &Path) -> Result<()> {
        Ok(())
    }

    fn set_modified(&self, path: &Path, _time: TimestampMs) -> Result<()> {
        refused(path)
    }

    fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        refused(path)
    }

    fn permissions(&self, path: &Path) -> Result<Option<Permissions>> {
        self.base().permissions(path)
    }
}

/// A file of a fixed length.
#[derive(Debug)]
struct Fixed {
    file: Arc<dyn File>,
    path: PathBuf,
    stat: Stat,
}

impl File for Fixed {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        let wanted = to_usize(self.stat.len.saturating_sub(position)).min(buf.len());
        if self.file.read_at(&mut buf[..wanted], position)? < wanted {
            return Err(changed(&self.path, "it became shorter"));
        }
        Ok(wanted)
    }

    fn write_at(&self, _buf: &[u8], _position: u64) -> Result<()> {
        refused(&self.path)
    }

    fn len(&self) -> Result<u64> {
        Ok(self.stat.len)
    }

    fn written_from(&self, position: u64) -> Result<Option<u64>> {
        let found = self.file.written_from(position)?;
        // The end of a truncated file must not pass for a hole.
        if found.is_none() && self.file.len()? < self.stat.len {
            return Err(changed(&self.path, "it became shorter"));
        }
        Ok(found.filter(|at| *at < self.stat.len))
    }

    fn identity(&self) -> Result<FileIdentity> {
        Ok(self.stat.identity)
    }

    fn set_len(&self, _len: u64) -> Result<()> {
        refused(&self.path)
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}
