//! Backups are local files. Other tools move them.

use std::path::Path;

use crate::error::{Error, Result};

/// Fails if the path of a backup is a URL, which would otherwise become a relative path. Call it before the path is made absolute.
pub fn check_is_local(path: &Path) -> Result<()> {
    let text = path.to_string_lossy();
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && (scheme.chars()).all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    };
    // The path types of Python and Java reduce "://" to ":/".
    match text.split_once(":/") {
        Some((scheme, _)) if is_scheme(scheme) => Err(Error::invalid_argument(format!(
            "{text} looks like a URL, but klog uses only local paths; upload or download the backup with another tool, or use an \
             absolute path if this is a local name"
        ))),
        _ => Ok(()),
    }
}
