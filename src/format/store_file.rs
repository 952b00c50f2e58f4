//! `klog.store`, which marks the log directory of a store and holds its size limit, identity and deleted topics, and the
//! names of a store's other files.

use std::fmt::Write;

use super::checksum_line;
use super::uuid::Uuid;
use crate::config::parse_properties;
use crate::error::{Error, ErrorKind, Result};
use crate::types::TimestampMs;

pub(crate) const FILE: &str = "klog.store";
pub(crate) const SOCKET: &str = "klog.socket";
/// Locked by the process that owns the store or is about to, and by a command that has the directory.
pub(crate) const OWNER_LOCK: &str = "klog.owner.lock";
/// Separates the topic from the group in the name of a dead-letter queue.
pub(crate) const DEAD_LETTERS: &str = ".dead.";
const SESSION_PREFIX: &str = "klog.session.";
/// With so many deleted topics, the file still fits in one block.
const DELETED_MAX: usize = 100;

/// The file that a handle locks while it may hold records.
pub(crate) fn session_lock(session: u64) -> String {
    format!("{SESSION_PREFIX}{session:016x}")
}

/// The inverse of [`session_lock`]. `None` for any other file.
pub(crate) fn session_of_lock(name: &str) -> Option<u64> {
    let id = name.strip_prefix(SESSION_PREFIX)?;
    u64::from_str_radix(id, 16).ok().filter(|_| id.len() == 16)
}

/// Which store a directory has. A backup has the same identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Random. A restore from a cluster keeps it.
    pub store: Uuid,
    /// Random. Each restore from a cluster draws another.
    pub generation: Uuid,
}

impl Identity {
    /// That of a new store.
    pub fn random() -> Result<Self> {
        Ok(Self {
            store: Uuid::random()?,
            generation: Uuid::random()?,
        })
    }
}

/// The latest topics that a store has deleted. They tell a deletion from a return to a backup that never had the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedTopics(Vec<Deletion>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Deletion {
    /// That of the topic's first partition.
    log_id: Uuid,
    time: TimestampMs,
}

impl DeletedTopics {
    pub(crate) fn add(&mut self, log_id: Uuid, time: TimestampMs) {
        self.0.retain(|earlier| earlier.log_id != log_id);
        self.0.push(Deletion { log_id, time });
        self.0.drain(..self.0.len().saturating_sub(DELETED_MAX));
    }

    /// Whether the store may have deleted a topic that existed at `time`. It has if the topic is listed, and may have if the list no
    /// longer reaches back so far.
    pub fn may_include(&self, log_id: Uuid, time: TimestampMs) -> bool {
        self.0.iter().any(|deletion| deletion.log_id == log_id)
            || self.0.len() >= DELETED_MAX
                && self.0.first().is_some_and(|oldest| oldest.time >= time)
    }

    fn parse(text: &str) -> Self {
        let deletion = |entry: &str| {
            let (log_id, time) = entry.split_once('@')?;
            Some(Deletion {
                log_id: Uuid::parse(log_id).ok()?,
                time: TimestampMs(time.parse().ok()?),
            })
        };
        Self(text.split(',').filter_map(deletion).collect())
    }
}

/// The content of `klog.store`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreFile {
    /// The size limit.
    pub max_bytes: Option<u64>,
    /// The store's lowest known size since its limit was lowered, while handlers need more than that. It is `u64::MAX` until an owner has counted the files.
    pub grace_bytes: Option<u64>,
    /// Absent if an earlier release has written the file.
    pub identity: Option<Identity>,
    /// A hash of where the logs ended after a restore. It reveals whether anybody has appended since.
    pub restored: Option<u64>,
    /// For `klog push`.
    pub deleted: DeletedTopics,
}

impl StoreFile {
    pub(crate) fn write(&self) -> Vec<u8> {
        let limit = self.max_bytes.map_or(-1, i128::from);
        let mut text = format!("# Written by klog. Do not edit.\nversion=1\nmax.bytes={limit}\n");
        if let Some(bytes) = self.grace_bytes {
            let _ = writeln!(text, "grace.bytes={bytes}");
        }
        if let Some(Identity { store, generation }) = self.identity {
            let _ = writeln!(text, "id={store}\ngeneration={generation}");
        }
        if let Some(hash) = self.restored {
            let _ = writeln!(text, "restored={hash}");
        }
        if !self.deleted.0.is_empty() {
            let entry = |deletion: &Deletion| format!("{}@{}", deletion.log_id, deletion.time.0);
            let entries: Vec<_> = self.deleted.0.iter().map(entry).collect();
            let _ = writeln!(text, "deleted={}", entries.join(","));
        }
        checksum_line::append(&text)
    }

    /// Fails with CORRUPT_STATE, or with UNSUPPORTED if a later release wrote the file.
    pub(crate) fn parse(content: &[u8]) -> Result<Self> {
        let corrupt = |what: &str| Error::new(ErrorKind::CorruptState, what);
        let lines =
            parse_properties(checksum_line::verify(content)?).map_err(|e| corrupt(e.message()))?;
        let value = |key| Some(&lines.iter().find(|line| line.key == key)?.value);
        let number = |key| value(key)?.parse::<i64>().ok();
        let uuid = |key| Uuid::parse(value(key)?).ok();
        match (number("version"), number("max.bytes")) {
            (Some(1), Some(limit @ -1..)) => Ok(Self {
                max_bytes: u64::try_from(limit).ok(),
                grace_bytes: value("grace.bytes").and_then(|bytes| bytes.parse().ok()),
                identity: (uuid("id").zip(uuid("generation")))
                    .map(|(store, generation)| Identity { store, generation }),
                restored: value("restored").and_then(|hash| hash.parse().ok()),
                deleted: DeletedTopics::parse(value("deleted").map_or("", |text| text)),
            }),
            (Some(later @ 2..), _) => Err(Error::new(
                ErrorKind::Unsupported,
                format!(
                    "unknown version {later}, expected 1; use the release of klog that wrote it"
                ),
            )),
            _ => Err(corrupt("version or max.bytes is missing or invalid")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_deleted_topics_is_bounded() {
        let mut file = StoreFile {
            max_bytes: Some(1 << 62),
            grace_bytes: Some(u64::MAX),
            identity: Some(Identity::random().unwrap()),
            restored: Some(u64::MAX),
            deleted: DeletedTopics::default(),
        };
        let at = |number: u8| TimestampMs(1_800_000_000_000 + i64::from(number));
        for number in 1..=150 {
            file.deleted.add(Uuid([number; 16]), at(number));
            assert!(file.write().len() <= 4096);
            assert_eq!(StoreFile::parse(&file.write()).unwrap(), file);
            for deleted in 1..=number {
                assert!(file.deleted.may_include(Uuid([deleted; 16]), at(deleted)));
            }
            let recently = at(number.saturating_sub(98));
            assert!(!file.deleted.may_include(Uuid([200; 16]), recently));
        }
    }
}
