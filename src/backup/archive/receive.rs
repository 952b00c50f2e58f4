//! Checks the entries of an archive as they arrive, and all of them against the inventory at its end.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::Read;
use std::path::PathBuf;

use super::{EntryHeader, PIECE_BYTES, Summary};
use crate::backup::failure;
use crate::backup::state::DirFile;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{
    CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE, REPLICA_FILE,
};
use crate::format::crc::crc32c_append;
use crate::format::incomplete;
use crate::format::inventory::{self, Inventory, Item};
use crate::format::names::{MAX_NAME_BYTES, REMOTE_INDEX_CACHE, parse_topic_partition};
use crate::io::{EntryKind, File};
use crate::types::{TopicPartition, to_usize};

/// Whether an archive may have this file directly in a log directory.
fn is_dir_file(name: &str) -> bool {
    let checkpoints = [
        RECOVERY_POINT_FILE,
        REPLICA_FILE,
        LOG_START_FILE,
        CLEANER_FILE,
        HIGH_WATERMARK_FILE,
    ];
    checkpoints.contains(&name)
        || name == incomplete::FILE
        || DirFile::ALL.map(DirFile::name).contains(&name)
}

/// An inventory is read into memory, so its size is limited by the entries that it lists.
const INVENTORY_BYTES_BASE: u64 = 8 << 20;
const INVENTORY_BYTES_PER_ENTRY: u64 = 1 << 10;

/// Where an accepted entry belongs.
pub(super) enum Place {
    /// It stands for a log directory.
    Root,
    /// Below the log directory with this index.
    Below {
        dir: usize,
        path: PathBuf,
    },
    Inventory,
}

/// Verifies an archive, and writes nothing.
#[derive(Default)]
pub struct Receiver {
    /// The number of log directories so far.
    pub(super) dirs: usize,
    items: BTreeMap<String, Item>,
    pub(super) inventory: Option<Inventory>,
    piece: Vec<u8>,
}

impl Receiver {
    /// Checks the next entry, and reads its content.
    pub fn add(&mut self, header: &EntryHeader, content: &mut dyn Read) -> Result<()> {
        let place = self.place_of(header)?;
        self.read(header, &place, content, None)
    }

    /// Fails unless the archive was complete and intact. Its findings name the directories as `dirs` does, or by their numbers.
    pub fn finish(&self, dirs: &[PathBuf]) -> Result<Summary> {
        let inventory = self.verified()?;
        if !dirs.is_empty() {
            self.check_count(dirs)?;
        }
        let mut findings = Vec::new();
        for damage in &inventory.damage {
            let (number, log) = damage
                .folder
                .split_once('/')
                .unwrap_or((&damage.folder, ""));
            let dir = number.parse().ok().and_then(|index: usize| dirs.get(index));
            let dir = dir.map_or_else(|| format!("directory {number}").into(), PathBuf::clone);
            let text = format!("the source had this damage: {}", damage.text);
            let error = Error::new(ErrorKind::CorruptState, text);
            findings.push(failure(&dir, parse_topic_partition(log).as_ref(), &error));
        }
        Ok(Summary {
            dirs: self.dirs,
            logs: (0..self.dirs).map(|dir| self.logs_of(dir).len()).sum(),
            bytes: inventory.bytes(),
            findings,
        })
    }

    /// Fails unless there is one of `dirs` for each archived directory.
    pub(super) fn check_count(&self, dirs: &[PathBuf]) -> Result<()> {
        if self.dirs == dirs.len() {
            return Ok(());
        }
        let noun = if self.dirs == 1 { "y" } else { "ies" };
        Err(Error::invalid_argument(format!(
            "the archive has {} log director{noun}, not {}; name one DIR for each",
            self.dirs,
            dirs.len()
        )))
    }

    /// The names directly in the archived directory `dir`.
    pub(super) fn names_in(&self, dir: usize) -> Vec<&str> {
        let prefix = format!("{dir}/");
        let paths = self.items.keys();
        let below = paths.filter_map(|path| path.strip_prefix(&prefix));
        below.filter(|path| !path.contains('/')).collect()
    }

    pub(super) fn logs_of(&self, dir: usize) -> Vec<TopicPartition> {
        let names = self.names_in(dir).into_iter();
        names.filter_map(parse_topic_partition).collect()
    }

    /// Accepts only what a backup writes, so that no entry can reach outside its directory or replace another.
    pub(super) fn place_of(&self, header: &EntryHeader) -> Result<Place> {
        let path = header.path.as_str();
        if self.inventory.is_some() {
            return Err(corrupt(format!("{path:.200} follows its inventory")));
        }
        let is_folder = |path: &str| self.items.get(path) == Some(&Item::Folder);
        let names: Vec<_> = path.split('/').collect();
        let is_expected = match (names.as_slice(), header.kind) {
            _ if self.items.contains_key(path) => false,
            (_, EntryKind::Dir) if header.len > 0 => false,
            ([inventory::FILE], EntryKind::File) if self.dirs > 0 => return Ok(Place::Inventory),
            ([number], EntryKind::Dir)
                if *number == self.dirs.to_string() && self.items.len() == self.dirs =>
            {
                return Ok(Place::Root);
            }
            ([_, name], EntryKind::Dir) => is_log_folder(name) || *name == REMOTE_INDEX_CACHE,
            ([_, name], EntryKind::File) => is_dir_file(name),
            ([_, folder, name], EntryKind::File) => is_log_folder(folder) && is_plain_name(name),
            _ => false,
        };
        let has_parent = path.rsplit_once('/').is_some_and(|(of, _)| is_folder(of));
        if is_expected
            && has_parent
            && let Some((number, below)) = path.split_once('/')
            && let Ok(dir) = number.parse()
        {
            let path = below.into();
            return Ok(Place::Below { dir, path });
        }
        Err(Error::new(
            ErrorKind::CorruptState,
            format!(
                "unexpected entry \"{path:.200}\": the file is corrupt, or was not written by `klog backup` of this release or an \
                 earlier one"
            ),
        ))
    }

    /// Reads the content of an entry, and writes it to `target` if there is one.
    pub(super) fn read(
        &mut self,
        header: &EntryHeader,
        place: &Place,
        content: &mut dyn Read,
        target: Option<&dyn File>,
    ) -> Result<()> {
        if matches!(place, Place::Inventory) {
            return self.read_inventory(header, content);
        }
        self.dirs += usize::from(matches!(place, Place::Root));
        self.piece.resize(PIECE_BYTES, 0);
        let (mut crc32c, mut position) = (0, 0);
        while position < header.len {
            let piece = &mut self.piece[..to_usize(header.len - position).min(PIECE_BYTES)];
            fill(content, piece, header)?;
            crc32c = crc32c_append(crc32c, piece);
            if let Some(file) = target {
                file.write_at(piece, position)?;
            }
            position += piece.len() as u64;
        }
        let len = header.len;
        let item = match header.kind {
            EntryKind::Dir => Item::Folder,
            _ => Item::File { len, crc32c },
        };
        self.items.insert(header.path.clone(), item);
        Ok(())
    }

    fn read_inventory(&mut self, header: &EntryHeader, content: &mut dyn Read) -> Result<()> {
        if header.len > INVENTORY_BYTES_BASE + INVENTORY_BYTES_PER_ENTRY * self.items.len() as u64 {
            return Err(corrupt(format!("its inventory has {} bytes", header.len)));
        }
        let mut bytes = vec![0; to_usize(header.len)];
        fill(content, &mut bytes, header)?;
        let parsed = Inventory::parse(&bytes).map_err(|e| match e.kind() {
            ErrorKind::Unsupported => e.context("cannot read the archive's inventory"),
            _ => corrupt(format!("its inventory is invalid: {e}")),
        });
        self.inventory = Some(parsed?);
        Ok(())
    }

    /// Returns the inventory if it lists exactly what has arrived.
    pub(super) fn verified(&self) -> Result<&Inventory> {
        let Some(inventory) = &self.inventory else {
            return Err(incomplete("before its inventory"));
        };
        for (path, listed) in &inventory.items {
            match self.items.get(path) {
                None => return Err(corrupt(format!("{path} is missing"))),
                Some(found) if found != listed => {
                    return Err(corrupt(format!("{path} has the wrong size or checksum")));
                }
                Some(_) => {}
            }
        }
        let mut paths = self.items.keys();
        match paths.find(|path| !inventory.items.contains_key(*path)) {
            Some(path) => Err(corrupt(format!("{path} is not in its inventory"))),
            None => Ok(inventory),
        }
    }
}

fn is_log_folder(name: &str) -> bool {
    use crate::format::names::{DirKind, classify_dir};
    let is_log = matches!(
        classify_dir(OsStr::new(name)),
        DirKind::Log(_) | DirKind::ClusterMetadata
    );
    is_log && parse_topic_partition(name).is_some_and(|log| log.to_string() == name)
}

/// Whether a name stands for a file in its own folder, and fits on a line of the inventory.
pub(super) fn is_plain_name(name: &str) -> bool {
    !["", ".", ".."].contains(&name)
        && name.len() <= MAX_NAME_BYTES
        && !name.contains(char::is_control)
}

fn fill(content: &mut dyn Read, buffer: &mut [u8], header: &EntryHeader) -> Result<()> {
    content.read_exact(buffer).map_err(|e| match e.kind() {
        std::io::ErrorKind::UnexpectedEof => incomplete(&format!("within {}", header.path)),
        _ => Error::from_io("read", "the archive".as_ref(), &e),
    })
}

fn corrupt(what: String) -> Error {
    let mut text = what;
    text.insert_str(0, "the archive is corrupt: ");
    text.push_str("; use another copy of it, or another backup");
    Error::new(ErrorKind::CorruptState, text)
}

fn incomplete(place: &str) -> Error {
    let text = format!(
        "the archive ends {place}, so its backup or its transfer was interrupted; use another copy of it, or another backup"
    );
    Error::new(ErrorKind::CorruptState, text)
}
