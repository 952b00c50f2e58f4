//! Input that is not a regular file.

use std::io::Read;
use std::path::Path;

use super::restart;
use crate::error::{Error, ErrorKind, Result};

/// Reads a pipe or a device to its end. Returns `None` for any other path. TOO_LARGE beyond `bytes_max`.
#[doc(hidden)]
#[allow(
    clippy::disallowed_methods,
    reason = "a stream has no positions, which `FileSystem` needs"
)]
pub fn read_stream(path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>> {
    if !restart::stat(path).is_ok_and(|found| !found.is_file() && !found.is_dir()) {
        return Ok(None);
    }
    let mut content = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| {
            file.take(bytes_max.saturating_add(1))
                .read_to_end(&mut content)
        })
        .map_err(|e| Error::from_io("read", path, &e))?;
    if content.len() as u64 > bytes_max {
        let text = format!("{} has more than {bytes_max} bytes", path.display());
        return Err(Error::new(ErrorKind::TooLarge, text).in_file(path));
    }
    Ok(Some(content))
}
