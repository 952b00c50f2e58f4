//! Reads and copies the group files of a partition directory.
//!
//! A *group file* holds the offset that a consumer group has committed for this partition. A consumer in another process commits there,
//! because only the process that owns the log directory can write `__consumer_offsets`. The file has two *slots*, which commits overwrite
//! in turn, so that a torn write leaves the previous commit (`src/format/group_file.rs`). The consumer may be writing a slot while the
//! file is read here.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::format::group_file::{self, Content, FILE_BYTES, NAME_BYTES_MAX, Slot};
use crate::io::{
    DirEntry, EntryKind, File, FileSystem, OpenMode, remove_file_if_exists, replace_file,
};

/// The maximum number of times that a file is read again because a slot may have been half written.
const REREADS_MAX: usize = 100;

/// The latest commit of each group that has a file, by group name. `None` if the file holds no commit.
pub(crate) type Commits = BTreeMap<String, Option<Slot>>;

/// Returns the path of a group's file, or `None` if the group's name is too long for a file name.
pub(crate) fn path(dir: &Path, group: &str) -> Option<PathBuf> {
    group_file::name(group).map(|name| dir.join(name))
}

/// As [`path`], but fails if the name is too long. `when` completes "is too long", and says why the commit needs a file.
pub(crate) fn required_path(dir: &Path, group: &str, when: &str) -> Result<PathBuf> {
    path(dir, group).ok_or_else(|| {
        Error::invalid_argument(format!(
            "the group name of {} bytes is too long {when}: use at most {NAME_BYTES_MAX}, where each byte other than a-z, 0-9, '.', \
             '_' and '-' counts as 3",
            group.len()
        ))
    })
}

/// Returns the groups that have a file among these directory entries.
pub(crate) fn groups(entries: &[DirEntry]) -> Vec<String> {
    let files = entries.iter().filter(|entry| entry.kind == EntryKind::File);
    files
        .filter_map(|file| group_file::group_of(&file.name))
        .collect()
}

/// Reads an open file. A slot that is being written looks corrupt, so corruption is reported only if two reads return the same bytes,
/// or after [`REREADS_MAX`] attempts.
fn read_open(file: &dyn File, path: &Path) -> Result<Content> {
    let mut before = [0; FILE_BYTES];
    let mut rereads = 0;
    loop {
        let mut bytes = [0; FILE_BYTES];
        file.read_at(&mut bytes, 0)?;
        let content =
            group_file::parse(&bytes).map_err(|e| e.context(path.display()).in_file(path))?;
        if !content.has_corruption || bytes == before || rereads == REREADS_MAX {
            return Ok(content);
        }
        before = bytes;
        rereads += 1;
    }
}

/// Reads a group file. Returns `None` if it does not exist. The `stat` precedes the `open` because it detects a missing file even if the
/// process has no file descriptor left.
pub(crate) fn read(fs: &dyn FileSystem, path: &Path) -> Result<Option<Content>> {
    match fs.stat(path).and_then(|_| fs.open(path, OpenMode::Read)) {
        Err(e) if e.is_not_found() => Ok(None),
        // The consumer sets the permissions before its first write, so an unreadable empty file was just created and has no commit.
        Err(e) if e.os_errno() == Some(libc::EACCES) && fs.stat(path)?.len == 0 => {
            Ok(Some(Content::default()))
        }
        file => read_open(&*file?, path).map(Some),
    }
}

/// Reads the latest commit of every group that has a file in `dir`.
pub(crate) fn read_all(fs: &dyn FileSystem, dir: &Path) -> Result<Commits> {
    let mut commits = Commits::new();
    for group in groups(&fs.list(dir)?) {
        if let Some(path) = path(dir, &group)
            && let Some(content) = read(fs, &path)?
        {
            commits.insert(group, content.latest);
        }
    }
    Ok(commits)
}

/// Durably makes the group files in `dir` match `commits`, and removes those of other groups. A file stays as it is if `keeps` returns
/// true for its group and content. That is asked just before the change, because a consumer may be committing.
pub(crate) fn store_all(
    fs: &dyn FileSystem,
    dir: &Path,
    commits: &Commits,
    mut keeps: impl FnMut(&str, &Content) -> bool,
) -> Result<()> {
    let mut all = BTreeSet::from_iter(groups(&fs.list(dir)?));
    all.extend(commits.keys().cloned());
    for group in &all {
        let Some(path) = path(dir, group) else {
            continue;
        };
        let held = read(fs, &path)?;
        if held.as_ref().is_some_and(|held| keeps(group, held)) {
            continue;
        }
        let Some(slot) = commits.get(group) else {
            remove_file_if_exists(fs, &path)?;
            fs.sync_dir(dir)?;
            continue;
        };
        if held
            .is_none_or(|held| held.has_corruption || held.is_from_consumer || held.latest != *slot)
        {
            // A file of zeros holds no commit.
            let content = slot
                .as_ref()
                .map_or_else(|| vec![0; FILE_BYTES], Slot::write_file);
            replace_file(fs, &path, &content)?;
        }
    }
    Ok(())
}
