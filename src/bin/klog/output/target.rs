//! What `--output` names. It is never a file in a log directory.

use std::path::{Path, PathBuf};

use klog::unstable::io::EntryKind;
use klog::{Error, FileSystem};

use super::Failure;

/// What a Kafka log directory has, and others have not.
const OF_LOG_DIRS: [&str; 3] = [
    "meta.properties",
    "recovery-point-offset-checkpoint",
    ".kafka_cleanshutdown",
];

/// Where the output goes.
pub(crate) enum Target {
    Stdout,
    /// Replaced once the output is complete.
    File(PathBuf),
    /// A device or a pipe, which is written to.
    Special(PathBuf),
}

impl Target {
    /// Checks what was typed, before long work begins.
    pub(crate) fn of(
        fs: &dyn FileSystem,
        dirs: &[PathBuf],
        file: &Path,
    ) -> std::result::Result<Self, Failure> {
        if file == "-" {
            return Ok(Self::Stdout);
        }
        let shown = file.display();
        let usage = |text: String| Failure::Usage(Error::invalid_argument(text));
        let path = match fs.stat(file) {
            Ok(stat) if stat.kind == EntryKind::Dir => {
                return Err(usage(format!("--output {shown}: is a directory")));
            }
            Ok(stat) if stat.kind == EntryKind::Other => {
                return Ok(Self::Special(file.to_path_buf()));
            }
            // What a link leads to is replaced, not the link.
            Ok(_) => fs.canonicalize(file)?,
            Err(e) if e.is_not_found() => new_file(fs, file)
                .ok_or_else(|| usage(format!("--output {shown}: its directory does not exist")))?,
            Err(e) => return Err(e.into()),
        };
        let logs: Vec<_> = dirs
            .iter()
            .filter_map(|dir| fs.canonicalize(dir).ok())
            .collect();
        for above in path.ancestors().skip(1) {
            let is_of_logs = logs.iter().any(|dir| dir == above)
                || OF_LOG_DIRS
                    .iter()
                    .any(|name| fs.stat(&above.join(name)).is_ok());
            if is_of_logs {
                return Err(usage(format!(
                    "--output {shown}: is inside the log directory {}, where it could stop a broker; choose another path",
                    above.display()
                )));
            }
        }
        Ok(Self::File(path))
    }
}

/// The full path of a file that is not there; none if its directory is not there either.
fn new_file(fs: &dyn FileSystem, file: &Path) -> Option<PathBuf> {
    let name = file.file_name()?;
    let parent = match file.parent()? {
        parent if parent.as_os_str().is_empty() => Path::new("."),
        parent => parent,
    };
    let parent = fs.canonicalize(parent).ok()?;
    let is_dir = fs
        .stat(&parent)
        .is_ok_and(|stat| stat.kind == EntryKind::Dir);
    is_dir.then(|| parent.join(name))
}
