//! Holds a repair to its plan. Only planned changes have a copy in the quarantine, so any other change is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Change, Fate};
use crate::error::{Error, ErrorKind, Result};
use crate::io::{FileOperation, FileSystem, FileWatch, WatchedFs};

#[derive(Debug)]
struct Guard {
    base: Arc<dyn FileSystem>,
    listed: BTreeMap<PathBuf, Fate>,
    /// Files that the dry run wrote to no lasting effect: temporary files, and indexes rebuilt to the same content.
    scratch: BTreeSet<PathBuf>,
}

/// Returns a file system that allows only `changes` below `dir`, and writes to the `scratch` files.
pub(super) fn guarded(
    base: &Arc<dyn FileSystem>,
    dir: &Path,
    changes: &[Change],
    scratch: BTreeSet<PathBuf>,
) -> Arc<dyn FileSystem> {
    let guard = Guard {
        base: Arc::clone(base),
        listed: changes
            .iter()
            .map(|c| (dir.join(&c.path), c.fate))
            .collect(),
        scratch,
    };
    Arc::new(WatchedFs::new(Arc::clone(base), Arc::new(guard)))
}

impl Guard {
    /// Checks that the bytes of `path` from `position` on may change.
    fn allow(&self, action: &str, path: &Path, position: u64) -> Result<()> {
        let is_planned = match self.listed.get(path) {
            // An index that gets shorter is written again from its start.
            Some(Fate::Cut(from)) => position >= *from || path.extension() != Some("log".as_ref()),
            Some(_) => true,
            None => self.scratch.contains(path),
        };
        if is_planned {
            return Ok(());
        }
        match self.base.stat(path) {
            Ok(stat) if stat.len > position => Err(Error::new(
                ErrorKind::KafkaStorage,
                format!(
                    "refused to {action} {}: the repair plan does not list this change; \
                     make sure that no other process writes to the directory, then repair again",
                    path.display()
                ),
            )
            .in_file(path)),
            Err(e) if !e.is_not_found() => Err(e),
            _ => Ok(()),
        }
    }
}

impl FileWatch for Guard {
    fn before(&self, operation: FileOperation, path: &Path) -> Result<()> {
        match operation {
            FileOperation::Write | FileOperation::Rename | FileOperation::Remove => {
                self.allow(operation.name(), path, 0)
            }
            _ => Ok(()),
        }
    }

    fn before_truncation(&self, path: &Path, len: u64) -> Result<()> {
        self.allow("truncate", path, len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{OpenMode, SimFs, read_file, replace_file};

    #[test]
    fn changes_outside_the_plan_are_refused() {
        let base: Arc<dyn FileSystem> = Arc::new(SimFs::new());
        let [cut, other, tmp] = ["/0.log", "/9.log", "/tmp"].map(Path::new);
        for path in [cut, other, tmp] {
            replace_file(&*base, path, b"0123456789").unwrap();
        }
        let change = Change {
            path: "0.log".into(),
            fate: Fate::Cut(6),
            bytes_before: 10,
            bytes_after: 6,
        };
        let fs = guarded(&base, Path::new("/"), &[change], [tmp.into()].into());
        for path in [cut, other] {
            let file = fs.open(path, OpenMode::ReadWrite).unwrap();
            assert!(file.set_len(5).is_err() && file.write_at(b"x", 0).is_err());
            assert!(fs.open(path, OpenMode::Truncate).is_err());
            assert!(fs.remove_file(path).is_err());
            assert!(fs.rename(path, tmp).is_err() && fs.rename(tmp, path).is_err());
            assert_eq!(read_file(&*base, path).unwrap().unwrap(), b"0123456789");
            assert_eq!(file.set_len(6).is_ok(), path == cut);
        }
    }
}
