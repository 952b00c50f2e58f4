//! The file locks of the simulated disk.

use std::path::{Path, PathBuf};

use super::SimFs;
use crate::error::Result;
use crate::io::{FileLock, FileSystem, OpenMode};

#[derive(Debug)]
struct SimLock {
    fs: SimFs,
    key: PathBuf,
    removes_file: bool,
}

impl FileLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        if self.removes_file {
            let _ = self.fs.remove_file(&self.key);
        }
        self.fs.shared.lock().disk.release_lock(&self.key);
    }
}

fn take(fs: &SimFs, key: PathBuf, removes_file: bool) -> Option<Box<dyn FileLock>> {
    let is_taken = fs.shared.lock().disk.take_lock(&key);
    is_taken.then(|| {
        Box::new(SimLock {
            fs: fs.clone(),
            key,
            removes_file,
        }) as _
    })
}

pub(super) fn by_name(fs: &SimFs, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
    drop(fs.open(path, OpenMode::Create)?);
    Ok(take(fs, path.to_owned(), true))
}

/// The lock stays with its file when another file takes the name.
pub(super) fn by_inode(fs: &SimFs, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
    let identity = fs.open(path, OpenMode::ReadWrite)?.identity()?;
    Ok(take(fs, format!("inode {}", identity.inode).into(), false))
}
