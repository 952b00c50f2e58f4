//! Reads and copies the group files of a partition directory, while their consumers may be writing them.

use std::path::{Path, PathBuf};

use crate::error::Result;
use crate::format::group_file::{self, Content, FILE_BYTES, Slot};
use crate::io::{
    DirEntry, EntryKind, File, FileSystem, OpenMode, remove_file_if_exists, replace_file,
};
use crate::sorted::SortedMap;

/// How often a file is read again because a slot was being written.
const REREADS_MAX: usize = 100;

/// The latest commit of each group that has a file.
pub(crate) type Commits = SortedMap<String, Option<Slot>>;

/// The path of a group's file, or `None` if its name is too long to have one.
pub(crate) fn path(dir: &Path, group: &str) -> Option<PathBuf> {
    group_file::name(group).map(|name| dir.join(name))
}

/// The groups that have a file among these entries.
pub(crate) fn groups(entries: &[DirEntry]) -> Vec<String> {
    let files = entries.iter().filter(|entry| entry.kind == EntryKind::File);
    files
        .filter_map(|file| group_file::group_of(&file.name))
        .collect()
}

/// Reads an open file. A slot counts as corrupt only if two reads agree.
fn read_open(file: &dyn File, path: &Path) -> Result<Content> {
    let (mut before, mut rereads) = ([0; FILE_BYTES], 0);
    loop {
        let mut bytes = [0; FILE_BYTES];
        file.read_at(&mut bytes, 0)?;
        let content =
            group_file::parse(&bytes).map_err(|e| e.context(path.display()).in_file(path))?;
        if !content.has_corruption || bytes == before || rereads == REREADS_MAX {
            return Ok(content);
        }
        (before, rereads) = (bytes, rereads + 1);
    }
}

/// Returns `None` if the file does not exist, and needs no descriptor for that.
pub(crate) fn read(fs: &dyn FileSystem, path: &Path) -> Result<Option<Content>> {
    match fs.stat(path).and_then(|_| fs.open(path, OpenMode::Read)) {
        Err(e) if e.is_not_found() => Ok(None),
        // Its consumer sets the permissions before the first write.
        Err(e) if e.os_errno() == Some(libc::EACCES) && fs.stat(path)?.len == 0 => {
            Ok(Some(Content::default()))
        }
        file => read_open(&*file?, path).map(Some),
    }
}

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

/// Durably replaces the group files of a directory that has these `entries`. Returns the files that it has written.
pub(crate) fn store_all(
    fs: &dyn FileSystem,
    dir: &Path,
    entries: &[DirEntry],
    commits: &Commits,
) -> Result<Vec<PathBuf>> {
    let others = groups(entries)
        .into_iter()
        .filter(|group| !commits.contains_key(group));
    for path in others.filter_map(|group| path(dir, &group)) {
        remove_file_if_exists(fs, &path)?;
        fs.sync_dir(dir)?;
    }
    let mut written = Vec::new();
    for (group, slot) in commits {
        if let Some(path) = path(dir, group)
            && read(fs, &path)?.is_none_or(|held| held.has_corruption || held.latest != *slot)
        {
            let content = slot
                .as_ref()
                .map_or_else(|| vec![0; FILE_BYTES], Slot::write_file);
            replace_file(fs, &path, &content)?;
            written.push(path);
        }
    }
    Ok(written)
}
