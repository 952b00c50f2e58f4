//! `klog.inventory`: the list of a backup's contents. It is written last, so a backup that has one is complete.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::checksum_line;
use crate::error::{Error, ErrorKind, Result};

/// The name of the file.
pub(crate) const FILE: &str = "klog.inventory";
/// Exists in a backup while a copy changes it, or a log has no marker. Its content is never read. It is also the inventory's temporary file.
pub(crate) const VOID_FILE: &str = "klog.inventory.tmp";
/// An empty file in each log that the inventory of a copy lists. It is named like a deleted index, so every owner deletes it when it
/// loads the log, including Kafka and earlier releases.
pub(crate) const MARKER: &str = "09223372036854775807.txnindex.deleted";

const TITLE: &str = "# Written by klog: the contents of this backup.\n";
const VERSION: &str = "version=1";

/// What a backup has under one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Folder,
    File { len: u64, crc32c: u32 },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Inventory {
    /// By relative path, with `/` as the separator.
    pub(crate) items: BTreeMap<String, Item>,
    pub(crate) damage: Vec<Damage>,
}

/// Corruption or a loss that the source already had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    /// The folder of the log, or of its log directory.
    pub(crate) folder: String,
    pub(crate) text: String,
}

/// What stands for a separator inside a path. No path has two slashes in a row.
const LINE_FEED: &str = "//n";
const SPACE: &str = "//s";

fn unescaped(path: &str) -> String {
    path.replace(LINE_FEED, "\n").replace(SPACE, " ")
}

impl Inventory {
    /// The total size of the files.
    pub(crate) fn bytes(&self) -> u64 {
        let len = |item: &Item| match item {
            Item::Folder => 0,
            Item::File { len, .. } => *len,
        };
        self.items.values().map(len).sum()
    }

    pub(crate) fn folders(&self) -> impl Iterator<Item = &str> {
        let folders = self.items.iter().filter(|(_, item)| **item == Item::Folder);
        folders.map(|(path, _)| path.as_str())
    }

    /// The files directly in `folder`, by name.
    pub(crate) fn files_in(&self, folder: &str) -> impl Iterator<Item = (&str, Item)> {
        let prefix = format!("{folder}/");
        let below = (self.items.range(prefix.clone()..))
            .map_while(move |(path, item)| Some((path.strip_prefix(&prefix)?, *item)));
        below.filter(|(name, item)| *item != Item::Folder && !name.contains('/'))
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        let mut text = format!("{TITLE}{VERSION}\n");
        for (path, item) in &self.items {
            let path = path.replace('\n', LINE_FEED);
            let _ = match item {
                Item::Folder => writeln!(text, "folder {path}"),
                Item::File { len, crc32c } => writeln!(text, "file {len} {crc32c:08x} {path}"),
            };
        }
        for damage in &self.damage {
            let line = damage.text.replace(char::is_control, " ");
            let folder = damage.folder.replace('\n', LINE_FEED).replace(' ', SPACE);
            let _ = writeln!(text, "damage {folder} {line}");
        }
        checksum_line::append(&text)
    }

    /// Fails with CORRUPT_STATE if the file is corrupt, and with UNSUPPORTED if it has another version.
    pub(crate) fn parse(content: &[u8]) -> Result<Self> {
        let invalid = |text: String| Error::new(ErrorKind::CorruptState, text);
        let body = str::from_utf8(checksum_line::verify(content)?).ok();
        let Some(body) = body.and_then(|body| body.strip_prefix(TITLE)) else {
            return Err(invalid("it is not an inventory".to_owned()));
        };
        let mut lines = body.lines();
        let version = lines.next().unwrap_or_default();
        if version != VERSION {
            let text = format!("it has {version:.40}, not {VERSION}; use a newer release of klog");
            return Err(Error::new(ErrorKind::Unsupported, text));
        }
        let mut inventory = Self::default();
        for line in lines {
            if inventory.add_line(line).is_none() {
                return Err(invalid(format!("invalid line \"{line:.200}\"")));
            }
        }
        Ok(inventory)
    }

    /// Returns `None` if the line is invalid or repeats a path.
    fn add_line(&mut self, line: &str) -> Option<()> {
        let (path, item) = match line.split_once(' ')? {
            ("folder", path) => (path, Item::Folder),
            ("file", rest) => {
                let (len, rest) = rest.split_once(' ')?;
                let (crc32c, path) = rest.split_once(' ')?;
                let len = len.parse().ok()?;
                let crc32c = u32::from_str_radix(crc32c, 16).ok()?;
                (path, Item::File { len, crc32c })
            }
            ("damage", rest) => {
                let (folder, text) = rest.split_once(' ')?;
                let (folder, text) = (unescaped(folder), text.to_owned());
                self.damage.push(Damage { folder, text });
                return Some(());
            }
            _ => return None,
        };
        let earlier = self.items.insert(unescaped(path), item);
        earlier.is_none().then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.inventory");

    #[test]
    fn version_1_is_read_and_written() {
        let read = Inventory::parse(STORED).unwrap();
        assert_eq!(read.write(), STORED);
        assert!(read.folders().eq(["orders-0"]));
        let (len, crc32c) = (69, 0x1234_abcd);
        let segment = ("00000000000000000000.log", Item::File { len, crc32c });
        assert!(read.files_in("orders-0").eq([segment]));
        assert_eq!(read.damage[0].folder, "orders-0");
    }

    #[test]
    fn a_shortened_file_is_corrupt() {
        for len in 0..STORED.len() {
            let error = Inventory::parse(&STORED[..len]).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::CorruptState);
        }
    }
}
