//! Writes a capture as an archive, and verifies its batches on the way.

use std::path::Path;

use super::capture::{Capture, CapturedDir};
use super::capture_log::{CapturedLog, Content, OpenFile, is_bad_sector};
use super::segment_check::SegmentCheck;
use super::{EntryHeader, EntrySink, PIECE_BYTES, Summary};
use crate::backup::failure;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{
    self, CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, Offsets, RECOVERY_POINT_FILE,
    REPLICA_FILE,
};
use crate::format::crc::{crc32c, crc32c_append};
use crate::format::inventory::{self, Damage, Inventory, Item};
use crate::format::names::REMOTE_INDEX_CACHE;
use crate::inspect::view::Lineage;
use crate::io::{EntryKind, File, FileSystem};
use crate::log::{Finding, FindingKind};
use crate::types::{Offset, TimestampMs, to_usize};

/// The unit in which a range with a bad sector is read again.
const BLOCK_BYTES: usize = 4096;

impl Capture {
    /// Writes the archive. Each segment is closed once it is written. After an error the archive lacks its inventory, so no
    /// restore accepts it.
    pub fn send(self, sink: &mut dyn EntrySink) -> Result<Summary> {
        let mut summary = Summary {
            dirs: self.dirs.len(),
            logs: self.logs.len(),
            bytes: 0,
            findings: self.findings,
        };
        let latest = self.logs.iter().map(|log| log.modified).max();
        let mut sender = Sender {
            sink,
            inventory: Inventory::default(),
            piece: vec![0; PIECE_BYTES],
            has_gaps: false,
            modified: latest.unwrap_or(TimestampMs(0)),
        };
        let modified = sender.modified;
        let mut checkpoints = Vec::new();
        for (index, dir) in self.dirs.iter().enumerate() {
            sender.folder(&index.to_string())?;
            checkpoints.push(checkpoint_files(&self.logs, index, &dir.lost_ends));
        }
        for log in self.logs {
            let (root, partition) = (&self.dirs[log.from].path, log.partition.clone());
            if let Some(damage) = sender.log(&*self.fs, log)? {
                let found = failure(root, Some(&partition), &damage);
                summary.findings.push(found);
            }
        }
        sender.modified = modified;
        for (index, dir) in self.dirs.iter().enumerate() {
            sender.dir_files(index, dir, &checkpoints[index])?;
        }
        summary.bytes = sender.inventory.bytes();
        sender.finish(&self.dirs, &summary.findings)?;
        Ok(summary)
    }
}

/// The names and contents of the checkpoints of the directory `from`.
fn checkpoint_files(
    logs: &[CapturedLog],
    from: usize,
    lost_ends: &Offsets,
) -> Vec<(String, Content)> {
    let names = [
        RECOVERY_POINT_FILE,
        LOG_START_FILE,
        CLEANER_FILE,
        HIGH_WATERMARK_FILE,
        REPLICA_FILE,
    ];
    let mut files = names.map(|name| (name, Offsets::default()));
    let [(_, recovery_points), ..] = &mut files;
    recovery_points.clone_from(lost_ends);
    for log in logs.iter().filter(|log| log.from == from) {
        let Some(entries) = &log.checkpoints else {
            continue;
        };
        let offsets = [
            entries.recovery_point,
            entries.others.log_start,
            entries.others.first_dirty,
            // The archive of a replica must not commit more than its source has.
            Some(entries.others.high_watermark.min(log.end)),
            entries.others.replica,
        ];
        for ((_, file), offset) in files.iter_mut().zip(offsets) {
            file.extend(offset.map(|offset| (log.partition.clone(), offset)));
        }
    }
    let mut written = Vec::new();
    for (name, file) in files {
        if name != REPLICA_FILE || !file.is_empty() {
            written.push((name.to_owned(), Content::Memory(checkpoint::write(&file))));
        }
    }
    written
}

/// Writes entries, and lists each in the inventory.
struct Sender<'a> {
    sink: &'a mut dyn EntrySink,
    inventory: Inventory,
    piece: Vec<u8>,
    /// The time of the next entries that have none of their own.
    modified: TimestampMs,
    /// Whether the current log has shown a gap between two batches.
    has_gaps: bool,
}

impl Sender<'_> {
    fn begin(
        &mut self,
        path: &str,
        kind: EntryKind,
        len: u64,
        modified: TimestampMs,
    ) -> Result<()> {
        self.sink.begin(&EntryHeader {
            path: path.to_owned(),
            kind,
            len,
            modified,
        })
    }

    fn folder(&mut self, path: &str) -> Result<()> {
        self.inventory.items.insert(path.to_owned(), Item::Folder);
        self.begin(path, EntryKind::Dir, 0, self.modified)
    }

    /// Writes a file whose source is at `origin`. Returns its first damage.
    fn file(&mut self, path: String, content: &Content, origin: &Path) -> Result<Option<Error>> {
        let len = content.len();
        let (crc32c, damage) = match content {
            Content::Memory(bytes) => {
                self.begin(&path, EntryKind::File, len, self.modified)?;
                self.sink.write(bytes)?;
                (crc32c(bytes), None)
            }
            Content::Open(open) => {
                self.begin(&path, EntryKind::File, len, open.modified)?;
                match self.stream(open, origin) {
                    Err(e) if e.is_changed_meanwhile() => return Err(truncated(origin)),
                    sent => sent?,
                }
            }
        };
        let item = Item::File { len, crc32c };
        self.inventory.items.insert(path, item);
        Ok(damage)
    }

    /// Writes the bytes of a file, whatever they are. Returns their checksum, and the first damage.
    ///
    /// Each piece is verified just before it is written, so that the disk is read once.
    fn stream(&mut self, open: &OpenFile, origin: &Path) -> Result<(u32, Option<Error>)> {
        let mut batches = SegmentCheck::of(open, origin, self.has_gaps);
        let (mut checksum, mut sent, mut damage) = (0, 0, None);
        while sent < open.len {
            let piece = &mut self.piece[..to_usize(open.len - sent).min(PIECE_BYTES)];
            let end = sent + piece.len() as u64;
            batches.verify_to(end)?;
            if let Some(unreadable) = read_around_bad_sectors(&*open.file, piece, sent, origin)? {
                damage = Some(unreadable.because("the archive has zeros in its place"));
            }
            checksum = crc32c_append(checksum, piece);
            self.sink.write(piece)?;
            sent = end;
        }
        if !open.has_same_tail()? {
            return Err(truncated(origin));
        }
        self.has_gaps = batches.has_gaps;
        Ok((checksum, damage.or_else(|| batches.into_damage())))
    }

    /// Writes a log. Returns the first damage in its files.
    fn log(&mut self, fs: &dyn FileSystem, log: CapturedLog) -> Result<Option<Error>> {
        self.modified = log.modified;
        self.has_gaps = false;
        let folder = format!("{}/{}", log.from, log.partition);
        self.folder(&folder)?;
        let mut damage = Vec::new();
        for (name, content) in log.files {
            let origin = log.dir.join(&name);
            damage.extend(self.file(format!("{folder}/{name}"), &content, &origin)?);
        }
        if is_truncated(fs, &log.dir, &log.lineage, log.end)? {
            return Err(truncated(&log.dir));
        }
        let more = damage.len().saturating_sub(1);
        let first = damage.into_iter().next();
        Ok(match more {
            0 => first,
            _ => first.map(|e| e.because(format_args!("{more} more of its files are damaged"))),
        })
    }

    fn dir_files(
        &mut self,
        index: usize,
        dir: &CapturedDir,
        checkpoints: &[(String, Content)],
    ) -> Result<()> {
        if dir.has_remote_index_cache {
            self.folder(&format!("{index}/{REMOTE_INDEX_CACHE}"))?;
        }
        for (name, content) in dir.files.iter().chain(checkpoints) {
            self.file(format!("{index}/{name}"), content, &dir.path.join(name))?;
        }
        Ok(())
    }

    /// Writes the inventory, with the failures among `findings` as its damage.
    fn finish(mut self, dirs: &[CapturedDir], findings: &[Finding]) -> Result<()> {
        for found in findings {
            if found.kind == FindingKind::Failed {
                let index = dirs.iter().position(|dir| dir.path == found.dir);
                let index = index.unwrap_or(0);
                let folder = match &found.partition {
                    Some(partition) => format!("{index}/{partition}"),
                    None => index.to_string(),
                };
                let text = found.text.clone();
                self.inventory.damage.push(Damage { folder, text });
            }
        }
        let content = self.inventory.write();
        let len = content.len() as u64;
        self.begin(inventory::FILE, EntryKind::File, len, self.modified)?;
        self.sink.write(&content)
    }
}

/// Fills `piece` from `position` on, with zeros for the blocks that cannot be read. Returns the error of the first such block.
fn read_around_bad_sectors(
    file: &dyn File,
    piece: &mut [u8],
    position: u64,
    origin: &Path,
) -> Result<Option<Error>> {
    let read = |buffer: &mut [u8], position| {
        if file.read_at(buffer, position)? < buffer.len() {
            return Err(truncated(origin));
        }
        Ok(())
    };
    match read(piece, position) {
        Err(e) if is_bad_sector(&e) => {}
        outcome => return outcome.map(|()| None),
    }
    let mut first = None;
    for (index, block) in piece.chunks_mut(BLOCK_BYTES).enumerate() {
        let at = position + (index * BLOCK_BYTES) as u64;
        match read(block, at) {
            Err(e) if is_bad_sector(&e) => {
                block.fill(0);
                first.get_or_insert(e.context(format_args!("position {at}")));
            }
            outcome => outcome?,
        }
    }
    Ok(first)
}

/// Whether a writer or a leader epoch has started below `end` since `then`. The open files of a log that was deleted or moved no
/// longer change.
fn is_truncated(fs: &dyn FileSystem, dir: &Path, then: &Lineage, end: Offset) -> Result<bool> {
    let now = match Lineage::read(fs, dir) {
        Err(e) if e.is_not_found() => return Ok(false),
        now => now?,
    };
    Ok(then.is_same_dir(&now) && then.first_change(&now).is_some_and(|offset| offset < end))
}

fn truncated(path: &Path) -> Error {
    let text = format!(
        "{} was truncated while it was archived, so the archive is incomplete; run the backup again",
        path.display()
    );
    Error::new(ErrorKind::Busy, text).in_file(path)
}
