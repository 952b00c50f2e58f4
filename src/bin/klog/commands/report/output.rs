//! Writes the page, whole or not at all.

use std::io::Write;
use std::path::Path;

use klog::Error;

use crate::output::Failure;
use crate::output::target::Target;

impl Target {
    /// Writes the page.
    pub(crate) fn write(&self, page: &str) -> std::result::Result<(), Failure> {
        let written = match self {
            Self::Stdout => {
                let mut out = crate::output::terminal::raw_stdout();
                let written = out.write_all(page.as_bytes()).and_then(|()| out.flush());
                return written.map_err(|e| crate::output::output_error(&e).into());
            }
            Self::File(path) => replace(path, page).map_err(|e| (path, e)),
            Self::Special(path) => write_special(path, page).map_err(|e| (path, e)),
        };
        written.map_err(|(path, e)| Error::from_io("write to", path, &e).into())
    }
}

/// A file beside it takes its name, so that nobody meets half a page. A new page is for its user alone, because it can show keys.
fn replace(path: &Path, page: &str) -> std::io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("/"));
    let mut file = tempfile::Builder::new()
        .prefix(".klog-report-")
        .tempfile_in(dir)?;
    file.write_all(page.as_bytes())?;
    klog::unstable::inherit_mode(&klog::RealFs, path, file.path())
        .map_err(std::io::Error::other)?;
    file.as_file().sync_all()?;
    file.persist(path).map_err(|e| e.error)?;
    Ok(())
}

#[allow(
    clippy::disallowed_methods,
    reason = "a device or a pipe, which has no positions to write at"
)]
fn write_special(path: &Path, page: &str) -> std::io::Result<()> {
    let file = std::fs::OpenOptions::new().write(true).open(path)?;
    crate::output::terminal::Discarding::new(file).write_all(page.as_bytes())
}
