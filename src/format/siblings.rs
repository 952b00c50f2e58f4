//! `klog.dirs` in a log directory: its id, and the directories that were opened together with it. Kafka ignores the file.

use std::fmt::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::checksum_line;
use super::crc::crc32c;
use super::uuid::Uuid;

/// The name of the file.
pub(crate) const FILE: &str = "klog.dirs";

const HEAD: &str = "# Written by klog: the id of this directory, and its siblings.\nversion=1\nid=";

/// One directory of a manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: Uuid,
    /// The result of [`hash_of`] for the path at which it was last opened.
    pub(crate) path_hash: u32,
}

impl Member {
    pub(crate) fn at(id: Uuid, path: &Path) -> Self {
        Self {
            id,
            path_hash: hash_of(path),
        }
    }
}

/// Paths are only compared, so the file needs no way to spell every one.
pub(crate) fn hash_of(path: &Path) -> u32 {
    let normal: std::path::PathBuf = path.components().collect();
    crc32c(normal.as_os_str().as_bytes())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Siblings {
    pub(crate) id: Uuid,
    /// The directories, including this one. Each has stored its id before another one lists it.
    pub(crate) members: Vec<Member>,
}

impl Siblings {
    pub(crate) fn write(&self) -> Vec<u8> {
        let mut text = format!("{HEAD}{}\n", self.id);
        for Member { id, path_hash } in &self.members {
            let _ = writeln!(text, "{id} {path_hash:08x}");
        }
        checksum_line::append(&text)
    }

    /// Returns `None` if the file is corrupt or of another version. It then counts as absent.
    pub(crate) fn parse(content: &[u8]) -> Option<Self> {
        let body = str::from_utf8(checksum_line::verify(content).ok()?).ok()?;
        let mut lines = body.strip_prefix(HEAD)?.lines();
        let id = Uuid::parse(lines.next()?).ok()?;
        let mut members = Vec::new();
        for line in lines {
            let (id, path_hash) = line.split_once(' ')?;
            members.push(Member {
                id: Uuid::parse(id).ok()?,
                path_hash: u32::from_str_radix(path_hash, 16).ok()?,
            });
        }
        Some(Self { id, members })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.dirs");

    #[test]
    fn version_1_is_read_and_written() {
        let member = |byte, path: &str| Member {
            id: Uuid([byte; 16]),
            path_hash: hash_of(path.as_ref()),
        };
        let expected = Siblings {
            id: Uuid([1; 16]),
            members: vec![member(1, "/a"), member(2, "/b/")],
        };
        assert_eq!(expected.write(), STORED);
        assert_eq!(Siblings::parse(STORED), Some(expected));
    }
}
