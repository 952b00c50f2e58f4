//! Topic names are case-sensitive, but some file systems, such as the default APFS, are not. Two topics that differ only in
//! case would write to the same segments there.

use std::path::Path;

use super::LOCK_FILE;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{DirKind, classify_dir};
use crate::io::{FileSystem, exists};

/// Returns INVALID_TOPIC if `log_dir` ignores case and holds `topic` in another case. The caller holds the directory's lock.
pub(crate) fn check_topic_case(fs: &dyn FileSystem, log_dir: &Path, topic: &str) -> Result<()> {
    // The lock file exists, so its upper-case name is found exactly if the file system ignores case.
    if !exists(fs, &log_dir.join(LOCK_FILE.to_ascii_uppercase()))? {
        return Ok(());
    }
    for entry in fs.list(log_dir)? {
        if let DirKind::Log(other) | DirKind::Future(other) = classify_dir(&entry.name)
            && *other.topic != *topic
            && other.topic.eq_ignore_ascii_case(topic)
        {
            return Err(Error::new(
                ErrorKind::InvalidTopic,
                format!(
                    "topic {topic} collides with topic {}, because the file system of {} ignores case; \
                     choose another name or a case-sensitive file system",
                    other.topic,
                    log_dir.display()
                ),
            ));
        }
    }
    Ok(())
}
