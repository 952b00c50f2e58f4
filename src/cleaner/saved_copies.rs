//! Searches for a key in the copies of corrupt data that a recovery or a repair has saved. Erasing a key (`erase.rs`) cannot remove it
//! from those files.

use std::path::Path;

use crate::error::Result;
use crate::format::batch::{BatchHeader, HEADER_BYTES};
use crate::format::codec::Codec;
use crate::io::{EntryKind, File, FileSystem, OpenMode};

/// How many bytes are searched at a time.
const PIECE_BYTES: usize = 1 << 20;

/// Whether the file or the folder at `path` may hold a record with `key`. Compressed or unreadable batches may hold any.
pub fn may_hold_key(fs: &dyn FileSystem, path: &Path, key: &[u8]) -> Result<bool> {
    let kind = match fs.stat(path) {
        Err(e) if e.is_not_found() => return Ok(false),
        stat => stat?.kind,
    };
    if kind == EntryKind::Dir {
        for entry in fs.list(path)? {
            if entry.kind != EntryKind::Other && may_hold_key(fs, &path.join(entry.name), key)? {
                return Ok(true);
            }
        }
        return Ok(false);
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // Indexes, snapshots and metadata files have no records.
    if !name.contains(".log") && !name.contains(".journal") {
        return Ok(false);
    }
    let file = fs.open(path, OpenMode::Read)?;
    Ok(!is_uncompressed(&*file)? || contains(&*file, key)?)
}

/// Whether the file is a series of uncompressed batches, of which the last may be incomplete.
fn is_uncompressed(file: &dyn File) -> Result<bool> {
    let (mut position, mut bytes) = (0, [0; HEADER_BYTES]);
    while file.read_at(&mut bytes, position)? == HEADER_BYTES {
        match BatchHeader::parse(&bytes) {
            Some(header)
                if header.is_v2()
                    && header.size_bytes as usize >= HEADER_BYTES
                    && matches!(header.attributes.codec(), Ok(Codec::None)) =>
            {
                position += u64::from(header.size_bytes);
            }
            _ => return Ok(false),
        }
    }
    Ok(true)
}

/// Whether the bytes of `key` occur anywhere in the file.
fn contains(file: &dyn File, key: &[u8]) -> Result<bool> {
    // The pieces overlap, so that each occurrence of the key is whole in one of them.
    let mut piece = vec![0; PIECE_BYTES + key.len()];
    for position in (0..file.len()?).step_by(PIECE_BYTES) {
        let read = file.read_at(&mut piece, position)?;
        if memchr::memmem::find(&piece[..read], key).is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
