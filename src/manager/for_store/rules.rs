//! Recognizes the directory of a store, and chooses the rules that follow from that.

use std::path::Path;

use crate::config::DirRules;
use crate::error::Result;
use crate::format::store_file::FILE;
use crate::io::{FileSystem, exists};

/// The rules of a log directory. `is_run_by_store` says that a store opens it, which needs its rules before it has written `klog.store`.
pub(in crate::manager) fn dir_rules(
    fs: &dyn FileSystem,
    dir: &Path,
    is_run_by_store: bool,
) -> Result<DirRules> {
    if exists(fs, &dir.join(FILE))? || is_run_by_store {
        return Ok(DirRules::STORE);
    }
    Ok(DirRules::default())
}
