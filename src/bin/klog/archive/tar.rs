//! Encodes the entries of an archive as a tar stream, and decodes them.
//!
//! The fuzz target includes this file, so it uses nothing else of the command.

use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use klog::unstable::io::EntryKind;
use klog::unstable::{EntryHeader, EntrySink};
use klog::{Error, ErrorKind, Result, TimestampMs};
use tar::{Archive, Builder, EntryType, Header};

const BLOCK_BYTES: usize = 512;
/// No path in an archive is longer: it has a number and two names.
const PATH_BYTES_MAX: u64 = 1024;
/// Small entries are buffered. The pieces of a segment are larger, so they are not copied.
const BUFFER_BYTES: usize = 64 << 10;

/// Writes a tar stream. Only [`Self::finish`] ends it, so `tar` also sees that an interrupted one is incomplete.
pub(crate) struct TarWriter<W: Write> {
    out: BufWriter<W>,
    /// The name of the output, for errors.
    name: PathBuf,
    /// The zeros that fill the last block of the current entry.
    padding: usize,
}

impl<W: Write> TarWriter<W> {
    pub(crate) fn new(out: W, name: &Path) -> Self {
        Self {
            out: BufWriter::with_capacity(BUFFER_BYTES, out),
            name: name.to_owned(),
            padding: 0,
        }
    }

    pub(crate) fn finish(mut self) -> Result<()> {
        self.write(&vec![0; self.padding + 2 * BLOCK_BYTES])?;
        self.out.flush().map_err(|e| self.failed(&e))
    }

    fn failed(&self, error: &std::io::Error) -> Error {
        Error::from_io("write to", &self.name, error)
    }
}

impl<W: Write> EntrySink for TarWriter<W> {
    fn begin(&mut self, header: &EntryHeader) -> Result<()> {
        self.write(&[0; BLOCK_BYTES][..self.padding])?;
        let rest = header.len.next_multiple_of(BLOCK_BYTES as u64) - header.len;
        self.padding = usize::try_from(rest).unwrap_or_default();
        let blocks = header_blocks(header).map_err(|e| self.failed(&e))?;
        self.write(&blocks)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.out.write_all(bytes).map_err(|e| self.failed(&e))
    }
}

/// The header of an entry. A long path takes more than one block.
fn header_blocks(entry: &EntryHeader) -> std::io::Result<Vec<u8>> {
    let mut header = Header::new_gnu();
    header.set_entry_type(match entry.kind {
        EntryKind::Dir => EntryType::Directory,
        _ => EntryType::Regular,
    });
    header.set_size(entry.len);
    header.set_mode(match entry.kind {
        EntryKind::Dir => 0o700,
        _ => 0o600,
    });
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(u64::try_from(entry.modified.0 / 1000).unwrap_or(0));
    let mut builder = Builder::new(Vec::new());
    builder.append_data(&mut header, &entry.path, std::io::empty())?;
    Ok(std::mem::take(builder.get_mut()))
}

/// Passes each entry of a tar stream to `add`, with its content, and reads the stream to its end.
pub(crate) fn read_entries(
    input: impl Read,
    add: &mut dyn FnMut(&EntryHeader, &mut dyn Read) -> Result<()>,
) -> Result<()> {
    let mut archive = Archive::new(BufReader::with_capacity(BUFFER_BYTES, input));
    let mut long_path = None;
    // Raw entries, because the crate would read a long path of any size into memory.
    for entry in archive.entries().map_err(invalid)?.raw(true) {
        let mut entry = entry.map_err(invalid)?;
        if entry.header().entry_type().is_gnu_longname() && entry.size() <= PATH_BYTES_MAX {
            let mut path = Vec::new();
            entry.read_to_end(&mut path).map_err(invalid)?;
            path.pop_if(|last| *last == 0);
            long_path = Some(path);
        } else {
            let header = decode(entry.header(), long_path.take()).map_err(invalid)?;
            add(&header, &mut entry)?;
        }
    }
    check_only_zeros(archive.into_inner())
}

fn decode(header: &Header, long_path: Option<Vec<u8>>) -> std::io::Result<EntryHeader> {
    let path = long_path.unwrap_or_else(|| header.path_bytes().into_owned());
    let path = String::from_utf8_lossy(&path);
    let seconds = i64::try_from(header.mtime()?).unwrap_or(0);
    Ok(EntryHeader {
        path: path.strip_suffix('/').unwrap_or(&path).to_owned(),
        kind: match header.entry_type() {
            EntryType::Regular => EntryKind::File,
            EntryType::Directory => EntryKind::Dir,
            _ => EntryKind::Other,
        },
        len: header.entry_size()?,
        modified: TimestampMs(seconds.saturating_mul(1000)),
    })
}

/// Anything else may be a second archive, which would be ignored.
fn check_only_zeros(mut rest: impl BufRead) -> Result<()> {
    loop {
        let bytes = rest.fill_buf().map_err(invalid)?;
        let len = bytes.len();
        if len == 0 {
            return Ok(());
        }
        if bytes.iter().any(|byte| *byte != 0) {
            return Err(invalid(std::io::Error::other("data follows its end")));
        }
        rest.consume(len);
    }
}

#[allow(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn invalid(error: std::io::Error) -> Error {
    if error.raw_os_error().is_some() {
        return Error::from_io("read", Path::new("the archive"), &error);
    }
    let text = format!(
        "the file is corrupt, incomplete or not a tar archive ({:.100}); if it is compressed, pipe it in, as in `gzip -dc FILE | klog restore - DIR`; otherwise use another copy of it, or another backup",
        error.to_string().escape_debug().to_string()
    );
    Error::new(ErrorKind::CorruptState, text)
}
