//! Distinguishes an empty mount point from a new disk. Each directory of a manager stores the ids of all, its *siblings*, in `klog.dirs`.
//!
//! Otherwise the logs of a disk that is not mounted would be created again, and their offsets would be given out twice.
//!
//! The file holds the directory's own id, and one `Member` for each sibling, including itself. A member is an id and a hash of its path.

use std::path::{Path, PathBuf};

use super::LogDir;
use crate::config::Purpose;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{DirKind, classify_dir};
use crate::format::siblings::{FILE, Member, Siblings, hash_of};
use crate::format::uuid::Uuid;
use crate::format::{marker, meta_properties};
use crate::io::{FileSystem, SMALL_FILE_BYTES_MAX, absolute, exists, read_parsed, replace_file};
use crate::manager::ManagerOptions;
use crate::manager::context::Context;
use crate::manager::report::Report;

/// The `klog.dirs` of a directory, or `None` if it is missing or malformed.
fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Siblings>> {
    let parse = |content: &[u8]| Ok(Siblings::parse(content));
    let found = read_parsed(fs, &dir.join(FILE), SMALL_FILE_BYTES_MAX, parse)?;
    Ok(found.and_then(Result::ok).flatten())
}

/// Returns an error for each of the absolute `paths` that looks like an unmounted disk: it is empty or missing, although the other
/// directories list a sibling that belongs there.
pub(crate) fn empty_mount_points(fs: &dyn FileSystem, paths: &[PathBuf]) -> Vec<Error> {
    if paths.len() < 2 {
        return Vec::new();
    }
    // A directory that cannot be read fails later, with its own error.
    let files: Vec<_> = paths
        .iter()
        .map(|path| read(fs, path).ok().flatten())
        .collect();
    let members: Vec<Member> = files
        .iter()
        .flatten()
        .flat_map(|file| file.members.clone())
        .collect();
    let is_present = |member: &Member| files.iter().flatten().any(|file| file.id == member.id);
    if members.iter().all(is_present) {
        return Vec::new();
    }
    // A sibling is missing. It belongs at its stored path, unless some directory is no longer at its own. The stored paths then mean
    // nothing, and the sibling may belong at any of `paths`.
    let mut has_moved = false;
    for (path, file) in paths.iter().zip(&files) {
        if let Some(file) = file {
            has_moved |= !file.members.contains(&Member::at(file.id, path));
        }
    }
    let mut errors = Vec::new();
    for (path, file) in paths.iter().zip(&files) {
        let is_here = |member: &Member| member.path_hash == hash_of(path);
        let is_known = has_moved || members.iter().any(is_here);
        if file.is_none() && is_known && has_no_data(fs, path) {
            let text = format!(
                "the log directory {} is empty, but its siblings know a directory in its place; mount its disk; if the disk is lost, \
                 restore a backup there, or let the program open its directories once without this one",
                path.display()
            );
            errors.push(Error::new(ErrorKind::DirOffline, text).in_file(path));
        }
    }
    errors
}

/// Fails if one of `dirs` is an empty mount point, so that it is unknown which logs they hold.
pub fn check_mounted(fs: &dyn FileSystem, dirs: &[PathBuf]) -> Result<()> {
    let paths = dirs.iter().map(|dir| absolute(dir));
    let paths = paths.collect::<Result<Vec<_>>>()?;
    empty_mount_points(fs, &paths).pop().map_or(Ok(()), Err)
}

/// Fails unless `dirs` are mounted and include all their siblings, any of which may hold a partition of a topic.
pub fn check_all_named(fs: &dyn FileSystem, dirs: &[PathBuf]) -> Result<()> {
    check_mounted(fs, dirs)?;
    let files: Vec<_> = dirs
        .iter()
        .filter_map(|dir| read(fs, dir).ok().flatten())
        .collect();
    for file in &files {
        let is_named = |member: &Member| files.iter().any(|named| named.id == member.id);
        // A member's id may be absent although enough directories are named. One of them was then restored in the place of that member, and
        // has no file yet.
        if dirs.len() < file.members.len() && !file.members.iter().all(is_named) {
            return Err(Error::invalid_argument(format!(
                "the program has {} log directories, and a topic may have partitions in each; name them all, separated by commas, or \
                 name a partition",
                file.members.len()
            )));
        }
    }
    Ok(())
}

/// Whether a directory is missing, or looks like an empty mount point. A directory with a log or a clean-shutdown marker has been restored,
/// and one with `meta.properties` has been formatted. Both replace a lost disk on purpose.
fn has_no_data(fs: &dyn FileSystem, path: &Path) -> bool {
    match fs.list(path) {
        Ok(entries) => entries.iter().all(|entry| {
            entry.name != meta_properties::FILE
                && entry.name != marker::FILE
                && !matches!(classify_dir(&entry.name), DirKind::Log(_))
        }),
        Err(e) => e.is_not_found(),
    }
}

/// Stores the list of siblings in each online directory. A failure takes that directory offline, unless it only lacks space.
pub(super) fn store_siblings(
    dirs: &[LogDir],
    options: &ManagerOptions,
    context: &Context,
    report: &mut Report,
) {
    let is_program = options.config.purpose() == Purpose::Program;
    // A directory has this id only from a `meta.properties`.
    let belongs_to_broker = dirs.iter().any(|dir| dir.id().is_some());
    if options.config.broker.follows_kafka || !is_program && belongs_to_broker {
        return;
    }
    let fs = context.fs();
    let mut files = Vec::new();
    for dir in dirs.iter().filter(|dir| dir.is_online()) {
        let file = match read(fs, &dir.path) {
            Ok(None) if dirs.len() > 1 => context.essential(|| create(fs, &dir.path)).map(Some),
            stored => stored,
        };
        match file {
            Ok(file) => files.extend(file.map(|file| (dir, file))),
            Err(e) if e.lacks_space() => {}
            Err(e) => dir.fail(e, report),
        }
    }
    let mut members: Vec<Member> = Vec::new();
    for (dir, file) in &files {
        // A command may reach a directory through another path than its program does.
        let stored = file.members.iter().find(|member| member.id == file.id);
        members.push(match stored {
            Some(stored) if !is_program => *stored,
            _ => Member::at(file.id, &dir.path),
        });
    }
    // Only a program drops the directories that it no longer names. A command may be given a subset, and an offline directory's id is unknown.
    if !is_program || !dirs.iter().all(LogDir::is_online) {
        for stored in files.iter().flat_map(|(_, file)| &file.members) {
            if members.iter().all(|member| member.id != stored.id) {
                members.push(*stored);
            }
        }
    }
    for (dir, file) in files {
        match context.essential(|| store_members(fs, &dir.path, &file, &members)) {
            Err(e) if !e.lacks_space() => dir.fail(e, report),
            _ => {}
        }
    }
}

/// Makes siblings of the directories that a copy or a restore has `filled`, unless they belong to a broker or have siblings already.
/// `paths` says, in the same order, where each directory will be when a manager opens it.
pub(crate) fn link_siblings(
    fs: &dyn FileSystem,
    filled: &[PathBuf],
    paths: &[PathBuf],
) -> Result<()> {
    if filled.len() < 2 {
        return Ok(());
    }
    for dir in filled {
        let has_siblings = read(fs, dir)?.is_some_and(|file| !file.members.is_empty());
        if has_siblings || exists(fs, &dir.join(meta_properties::FILE))? {
            return Ok(());
        }
    }
    let (mut files, mut members) = (Vec::new(), Vec::new());
    for (dir, path) in filled.iter().zip(paths) {
        let file = create(fs, dir)?;
        members.push(Member::at(file.id, path));
        files.push(file);
    }
    for (dir, file) in filled.iter().zip(&files) {
        store_members(fs, dir, file, &members)?;
    }
    Ok(())
}

/// Gives a directory its id, which must be durable before a sibling lists it.
fn create(fs: &dyn FileSystem, dir: &Path) -> Result<Siblings> {
    let file = Siblings {
        id: Uuid::random()?,
        members: Vec::new(),
    };
    replace_file(fs, &dir.join(FILE), &file.write())?;
    Ok(file)
}

/// Replaces the `stored` file of `dir`, unless it has these `members`.
fn store_members(
    fs: &dyn FileSystem,
    dir: &Path,
    stored: &Siblings,
    members: &[Member],
) -> Result<()> {
    if members.len() == stored.members.len()
        && members.iter().all(|member| stored.members.contains(member))
    {
        return Ok(());
    }
    let file = Siblings {
        id: stored.id,
        members: members.to_vec(),
    };
    replace_file(fs, &dir.join(FILE), &file.write())
}
