//! Validates and locks the log directories at startup. Implements manager.md 1.2-1.6.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::limit::{read_stored_limit, store_limit};
use super::linked::take_into_use;
use super::meta::{check_meta_agrees, read_meta};
use super::siblings::{empty_mount_points, store_siblings};
use super::{LOCK_FILE, LogDir};
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{LOG_START_FILE, RECOVERY_POINT_FILE};
use crate::format::incomplete::{self, Incomplete};
use crate::format::names::{DirKind, RESTORING_DIR, SegmentFile, SegmentFileKind, classify_dir};
use crate::format::{dir_limit, journal, marker, meta_properties, siblings, store_file};
use crate::io::{
    DirEntry, EntryKind, FileLock, FileSystem, OpenMode, SMALL_FILE_BYTES_MAX, Space, SpaceOptions,
    Spaces, borrowing_reserve, modes, read_parsed, sync_name,
};
use crate::log::FindingKind;
use crate::manager::context::Context;
use crate::manager::for_store::rules::dir_rules;
use crate::manager::report::Report;
use crate::manager::{Access, ManagerOptions};

/// What to do about a log directory that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum MissingDir {
    /// LOG_DIR_NOT_FOUND: a misspelt path must not become an empty directory.
    #[default]
    Refuse,
    /// Create it and its parents, as Kafka does.
    Create,
}

/// Validates and locks the directories, and reads their `meta.properties`. A directory that fails is offline. The whole call
/// fails if a directory is named twice or locked by another owner, or if none is left online.
pub(in crate::manager) fn open_dirs(
    options: &mut ManagerOptions,
    context: &Arc<Context>,
    report: &mut Report,
) -> Result<Vec<LogDir>> {
    let fs = &*Arc::clone(&options.fs);
    if options.dirs.is_empty() {
        return Err(Error::invalid_argument("no log directory was given"));
    }
    options.config.broker.check_dirs(&options.dirs)?;
    let mut dirs: Vec<LogDir> = Vec::new();
    // The canonical paths so far, which reveal a directory that is named twice or is inside another.
    let mut seen: Vec<PathBuf> = Vec::new();
    let paths = options.dirs.iter().map(|given| absolute(given));
    let paths = paths.collect::<Result<Vec<_>>>()?;
    let unmounted = if options.config.broker.follows_kafka {
        Vec::new()
    } else {
        empty_mount_points(fs, &paths)
    };
    for path in paths {
        let dir = LogDir::new(path.clone(), context);
        // An empty mount point goes offline, and nothing is created below it. Only a path that is missing and would not be created is left
        // to `validate`, which reports it as not found.
        let validated = match unmounted.iter().find(|error| error.path() == Some(&path)) {
            Some(error) if options.missing_dir == MissingDir::Create || fs.stat(&path).is_ok() => {
                Err(error.clone())
            }
            _ => validate(fs, &path, options),
        };
        match validated {
            Ok(canonical) => {
                if seen.contains(&canonical) {
                    let all = options.dirs.iter().map(|dir| dir.display().to_string());
                    let all = all.collect::<Vec<_>>().join(", ");
                    let text = format!("Duplicate log directory found: {all}");
                    return Err(Error::invalid_argument(text).in_file(&path));
                }
                let is_nested = |other: &&PathBuf| {
                    canonical.starts_with(other) || other.starts_with(&canonical)
                };
                if let Some(other) = seen.iter().find(is_nested) {
                    return Err(Error::invalid_argument(format!(
                        "the log directories {} and {} are nested; use separate directories",
                        other.display(),
                        canonical.display()
                    ))
                    .in_file(&path));
                }
                seen.push(canonical);
            }
            // The other directories of an unfinished restore must not change either.
            Err(e) if e.kind() == ErrorKind::CorruptState => return Err(e),
            Err(e) => dir.fail(e, report),
        }
        dirs.push(dir);
    }
    ensure_any_online(&dirs)?;
    for dir in dirs.iter().filter(|dir| dir.is_online()) {
        match lock_dir(fs, context.disk(), &dir.path) {
            // The health remembers the lock, so that it can later check that this process still owns the directory.
            Ok(Some(lock)) => *dir.lock.lock() = Some(dir.health.record_lock(lock)),
            Ok(None) => {
                return Err(Error::new(
                    ErrorKind::DirLocked,
                    format!(
                        "cannot lock {} in {}: another process or manager is using this directory; close it first, or open it read-only{}",
                        LOCK_FILE,
                        dir.path.display(),
                        crate::io::Holder::clause(&dir.path.join(LOCK_FILE))
                    ),
                )
                .in_file(&dir.path));
            }
            Err(e) => dir.fail(e, report),
        }
    }
    if options.access == Access::Own && !options.config.broker.rules.leaves_upkeep_to_owner {
        for dir in dirs.iter().filter(|dir| dir.is_online()) {
            match check_finished(fs, &dir.path).and_then(|()| take_into_use(fs, &dir.path)) {
                Err(e) if e.is_io() => dir.fail(e, report),
                checked => checked?,
            }
        }
    }
    for dir in dirs.iter_mut().filter(|dir| dir.is_online()) {
        match read_meta(fs, &dir.path) {
            Ok(meta) => *dir.meta.get_mut() = meta,
            Err(e) => dir.fail(e, report),
        }
    }
    check_meta_agrees(&dirs, report);
    open_spaces(&dirs, options, context, report)?;
    for dir in dirs.iter().filter(|dir| dir.is_online()) {
        if let Err(e) = create_checkpoints(fs, &dir.path) {
            dir.fail(e, report);
        }
    }
    if options.access == Access::Own {
        store_siblings(&dirs, options, context, report);
    }
    ensure_any_online(&dirs)?;
    Ok(dirs)
}

/// Starts the space accounting of each directory that this manager owns. Its size limit is the stated one, which is then stored, or else
/// the stored one. Warns if that exceeds the volume. Also records in `options.config` the smallest stored limit and the smallest volume of
/// a store, because the segment sizes follow them.
fn open_spaces(
    dirs: &[LogDir],
    options: &mut ManagerOptions,
    context: &Context,
    report: &mut Report,
) -> Result<()> {
    if options.access != Access::Own {
        return Ok(());
    }
    let stated_limit = options.config.broker.dir_max_bytes;
    for dir in dirs.iter().filter(|dir| dir.is_online()) {
        let mut limit = stated_limit;
        if stated_limit.is_none() && options.config.broker.uses_stored_limit {
            match read_stored_limit(&*options.fs, &dir.path) {
                Ok(stored) => limit = stored,
                Err(e) if e.is_io() => {
                    dir.fail(e, report);
                    continue;
                }
                Err(e) => report.add(
                    FindingKind::Config,
                    (&dir.path, None),
                    format!("{e}; no size limit applies until it is set again"),
                ),
            }
            if let Some(stored) = limit {
                // The smallest limit decides the size of all segments.
                let broker = &mut Arc::make_mut(&mut options.config).broker;
                broker.dir_max_bytes = Some(stored.min(broker.dir_max_bytes.unwrap_or(stored)));
            }
        }
        let volume = context.disk().volume(&dir.path);
        let is_run_by_store = options.config.broker.is_run_by_store();
        let rules = match dir_rules(&*options.fs, &dir.path, is_run_by_store) {
            Ok(rules) => rules,
            Err(e) => {
                dir.fail(e, report);
                continue;
            }
        };
        // A store treats the size of its volume as a limit too, unless the volume is too small for one.
        if let Some(bytes) = volume.and_then(|volume| volume.as_limit_under(rules)) {
            let broker = &mut Arc::make_mut(&mut options.config).broker;
            broker.store_volume_bytes = Some(bytes.min(broker.store_volume_bytes.unwrap_or(bytes)));
        }
        if let Some(limit) = limit
            && let Some(volume) = volume.filter(|volume| volume.bytes < limit)
        {
            let compaction = if rules.treats_disk_as_limit {
                ""
            } else {
                "nothing is compacted and "
            };
            let text = format!(
                "klog.dir.max.bytes={limit} exceeds the volume, which has {} bytes; the disk fills first, and then {compaction}no \
                 unread record is deleted; lower the limit",
                volume.bytes
            );
            report.add(FindingKind::Config, (&dir.path, None), text);
        }
        let space = dir.health.space();
        let space_options = SpaceOptions { limit, rules };
        match space.open(context.disk(), space_options, is_stored_by_klog) {
            Err(e) if e.kind() == ErrorKind::InvalidConfig => return Err(e),
            Err(e) => dir.fail(e, report),
            Ok(()) => {
                space.trim_fixed_reserve();
                if options.config.broker.stores_limit && !is_run_by_store {
                    store_stated_limit(dir, stated_limit, context, report);
                }
            }
        }
    }
    Ok(())
}

/// Stores the size limit for later runs, or removes it for `None`. A full disk must not fail the open, because only an open manager can
/// free space.
fn store_stated_limit(dir: &LogDir, limit: Option<u64>, context: &Context, report: &mut Report) {
    match context.essential(|| store_limit(context.fs(), &dir.path, limit)) {
        Err(e) if e.lacks_space() => {
            let text = format!("klog.dir.max.bytes applies, but is not stored for later runs: {e}");
            report.add(FindingKind::Config, (&dir.path, None), text);
        }
        Err(e) => dir.fail(e, report),
        Ok(()) => {}
    }
}

/// Creates the recovery point and log start offset checkpoints as empty files, if they are missing.
fn create_checkpoints(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    for path in [RECOVERY_POINT_FILE, LOG_START_FILE].map(|name| dir.join(name)) {
        match fs.open(&path, OpenMode::Create) {
            // The files are optional, because a missing checkpoint is read as an empty one.
            Err(e) if e.is_no_space() => break,
            // The file exists and belongs to another user. That is no obstacle, because a checkpoint is replaced by a rename.
            Err(e) if e.os_errno() == Some(libc::EACCES) && fs.stat(&path).is_ok() => {}
            opened => drop(opened?),
        }
    }
    Ok(())
}

/// Reads the `klog.incomplete` of `dir`, which names what an unfinished copy or restore may have left out. The result is empty if there is
/// no such file.
pub(crate) fn read_incomplete(fs: &dyn FileSystem, dir: &Path) -> Result<Incomplete> {
    let path = dir.join(incomplete::FILE);
    let parse = |content: &[u8]| Ok(Incomplete::parse(content));
    let read = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, parse)?;
    // A file that is too large to read must still mark the directory as incomplete. Parsing no bytes yields one entry that stands for
    // unknown content, whereas `default` has no entry.
    Ok(read.map_or_else(Incomplete::default, |parsed| {
        parsed.unwrap_or_else(|_| Incomplete::parse(&[]))
    }))
}

/// Measures the space that the files of `dir` use against its size `limit`, in the same way as its owner does. The owner may be running,
/// and nothing is changed.
pub(crate) fn count_files(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    limit: Option<u64>,
) -> Result<Arc<Space>> {
    let space = Spaces::default().add(dir);
    let rules = dir_rules(&**fs, dir, false)?;
    space.open(fs, SpaceOptions { limit, rules }, |entry| {
        is_stored_by_klog(entry) || entry.name == journal::FILE
    })?;
    Ok(space)
}

/// Whether `klog.dir.max.bytes` counts an entry of a log directory. The files of other programs are not counted, because klog would not
/// notice their removal.
fn is_stored_by_klog(entry: &DirEntry) -> bool {
    if entry.kind == EntryKind::Dir {
        return classify_dir(&entry.name) != DirKind::Unknown;
    }
    let name = entry.name.to_string_lossy();
    let name = name.strip_suffix(".tmp").unwrap_or(&name);
    name.ends_with("-checkpoint")
        || [
            meta_properties::FILE,
            marker::FILE,
            store_file::FILE,
            dir_limit::FILE,
            siblings::FILE,
        ]
        .contains(&name)
}

/// Returns the failure of the first directory if all are offline.
pub(in crate::manager) fn ensure_any_online(dirs: &[LogDir]) -> Result<()> {
    if dirs.iter().any(LogDir::is_online) {
        return Ok(());
    }
    match dirs.first().and_then(|dir| dir.health.failure()) {
        Some(failure) => Err(failure),
        None => Err(Error::invalid_argument("no log directory was given")),
    }
}

fn absolute(path: &Path) -> Result<PathBuf> {
    if path.as_os_str().is_empty() {
        return Err(Error::invalid_argument(
            "the path of a log directory is empty",
        ));
    }
    std::path::absolute(path).map_err(|e| Error::from_io("resolve", path, &e))
}

/// Checks that `path` is a readable directory without an unfinished restore, and creates it if the options allow. Returns its canonical
/// path.
fn validate(fs: &dyn FileSystem, path: &Path, options: &ManagerOptions) -> Result<PathBuf> {
    let mode = if options.config.broker.follows_kafka {
        modes::FOR_ALL
    } else {
        modes::FOR_GROUP
    };
    match fs.stat(path) {
        Err(e) if e.is_not_found() && options.missing_dir == MissingDir::Create => {
            modes::create_private_dir(fs, path, mode).map_err(|e| {
                e.context(format_args!(
                    "Failed to create data directory {}",
                    path.display()
                ))
            })?;
        }
        Err(e) if e.is_not_found() => {
            return Err(Error::new(
                ErrorKind::LogDirNotFound,
                format!(
                    "the log directory {} does not exist; create it first, or set the option that creates directories",
                    path.display()
                ),
            )
            .in_file(path));
        }
        Err(e) => return Err(e),
        Ok(stat) if stat.kind != EntryKind::Dir => {
            return Err(Error::new(
                ErrorKind::LogDirNotFound,
                format!("{} is not a directory: it cannot hold logs", path.display()),
            )
            .in_file(path));
        }
        // Its creator may have been killed before syncing its directory entry, on which all its content depends.
        Ok(_) => sync_name(fs, path)?,
    }
    // Detects an unreadable directory before anything is written to it.
    let entries = fs.list(path)?;
    if entries.iter().any(|entry| entry.name == RESTORING_DIR) {
        return Err(unfinished_restore(path));
    }
    fs.canonicalize(path)
}

/// Fails if a restore into `dir` is running or was interrupted. The caller reports a directory that cannot be read.
pub(crate) fn check_restored(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    match fs.stat(&dir.join(RESTORING_DIR)) {
        Ok(_) => Err(unfinished_restore(dir)),
        Err(_) => Ok(()),
    }
}

/// Fails if `dir` is an unfinished copy, whose owner would reuse the offsets of the missing records.
fn check_finished(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    let mut unfinished = read_incomplete(fs, dir)?;
    // A lost log fails alone, and `klog pull` owns the store that it restores.
    unfinished.take_lost();
    unfinished.remove(incomplete::RESTORE);
    if !unfinished.is_empty() {
        let text = format!("cannot open {}: {unfinished}", dir.display());
        return Err(Error::new(ErrorKind::CorruptState, text).in_file(dir));
    }
    Ok(())
}

fn unfinished_restore(dir: &Path) -> Error {
    let text = format!(
        "the restore into {} has not finished; repeat `klog restore` to complete it, or empty the directory",
        dir.display()
    );
    Error::new(ErrorKind::CorruptState, text).in_file(dir)
}

/// Locks a log directory. Returns `None` if another owner has the lock. `disk` is the file system beneath the size limits.
///
/// On a full disk, the lock file takes its space from the reserve. If there is still no inode for it, an offset index is removed, which
/// loading rebuilds. That is safe without the lock, because it happens only if there is no lock file, so the directory is not in use.
fn lock_dir(
    fs: &dyn FileSystem,
    disk: &Arc<dyn FileSystem>,
    dir: &Path,
) -> Result<Option<Box<dyn FileLock>>> {
    let path = dir.join(LOCK_FILE);
    let lock = || borrowing_reserve(disk, dir, Some(&path), 1, || fs.lock(&path));
    match lock() {
        Err(e) if e.is_no_space() && remove_an_index(fs, dir)? => lock(),
        outcome => outcome,
    }
}

/// Frees an inode by removing one offset index, unless `dir` has a lock file. Returns whether it removed one.
fn remove_an_index(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    let entries = fs.list(dir)?;
    if entries.iter().any(|entry| entry.name == LOCK_FILE) {
        return Ok(false);
    }
    for entry in entries
        .iter()
        .filter(|entry| matches!(classify_dir(&entry.name), DirKind::Log(_)))
    {
        let partition = dir.join(&entry.name);
        let files = fs.list(&partition).unwrap_or_default();
        let newest = files
            .iter()
            .filter_map(|file| SegmentFile::parse(&file.name))
            .filter(|file| *file == SegmentFile::live(file.offset, SegmentFileKind::OffsetIndex))
            .max_by_key(|file| file.offset);
        if let Some(index) = newest {
            fs.remove_file(&partition.join(index.name()))?;
            return Ok(true);
        }
    }
    Ok(false)
}
