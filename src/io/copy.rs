//! Copies ranges of files.

use std::ops::Range;
use std::path::Path;

use super::{File, FileSystem, OpenMode, modes};
use crate::error::{Error, ErrorKind, Result};
use crate::types::to_usize;

const PIECE_BYTES: usize = 1 << 20;

/// Appends a range of `source` to `target` and syncs it. Holes stay holes.
pub(crate) fn append_range(source: &dyn File, range: Range<u64>, target: &dyn File) -> Result<()> {
    let shrank = || {
        Error::new(
            ErrorKind::KafkaStorage,
            "a file became shorter while it was copied: another process writes to it",
        )
        .as_cut_meanwhile()
    };
    let start = target.len()?;
    let mut piece = vec![0; PIECE_BYTES.min(to_usize(range.end - range.start))];
    let zeros = piece.clone();
    let mut at = range.start;
    while let Some(written) = source.written_from(at)?.filter(|at| *at < range.end) {
        let n = to_usize(range.end - written).min(PIECE_BYTES);
        if source.read_at(&mut piece[..n], written)? < n {
            return Err(shrank());
        }
        if piece[..n] != zeros[..n] {
            target.write_at(&piece[..n], start + written - range.start)?;
        }
        at = written + n as u64;
    }
    if source.len()? < range.end {
        return Err(shrank());
    }
    target.set_len(start + range.end - range.start)?;
    target.sync()
}

/// Writes a range of `source` as the file `path`, and syncs the content. The file gets the permissions of the `original`, if one is
/// given. A failure leaves no file.
pub(crate) fn copy_to_file(
    fs: &dyn FileSystem,
    source: &dyn File,
    range: Range<u64>,
    path: &Path,
    original: Option<&Path>,
) -> Result<()> {
    let target = fs.open(path, OpenMode::Truncate)?;
    let restricted = original.map_or(Ok(()), |original| modes::inherit(fs, original, path));
    let copied = restricted.and_then(|()| append_range(source, range, &*target));
    drop(target);
    copied.inspect_err(|_| drop(fs.remove_file(path)))
}

/// Whether all of `saved` equals the bytes of `source` from `position` on.
pub(crate) fn has_same_bytes(saved: &dyn File, source: &dyn File, position: u64) -> Result<bool> {
    const PIECE_BYTES: usize = 1 << 16;
    let (mut ours, mut theirs) = (vec![0; PIECE_BYTES], vec![0; PIECE_BYTES]);
    for at in (0..saved.len()?).step_by(PIECE_BYTES) {
        let len = saved.read_at(&mut ours, at)?;
        if source.read_at(&mut theirs[..len], position + at)? < len || ours[..len] != theirs[..len]
        {
            return Ok(false);
        }
    }
    Ok(true)
}
