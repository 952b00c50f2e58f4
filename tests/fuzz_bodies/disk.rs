//! Helpers for the targets that reach a parser by opening a simulated log directory.

use std::path::Path;
use std::sync::Arc;

use klog::SimFs;
use klog::unstable::format::builder::BatchOptions;
use klog::unstable::format::crc::crc32c;
use klog::unstable::io::{OpenMode, create_dir_all, read_file};
use klog::{
    BatchBuilder, ConfigSet, FileSystem, Log, Manager, ManagerOptions, ManualClock, Offset,
    TimestampMs, TopicPartition,
};

pub(super) const DIR: &str = "/data";
/// The directory of the partition that [`log_of`] returns.
pub(super) const LOG_DIR: &str = "/data/a-0";
pub(super) const NOW: TimestampMs = TimestampMs(1_700_000_000_000);
/// The number of records in a segment that [`put_segment`] writes.
pub(super) const RECORDS: i64 = 3;

/// Writes a file, and creates its directories.
pub(super) fn put(disk: &SimFs, path: &str, content: &[u8]) {
    let path = Path::new(path);
    create_dir_all(disk, path.parent().unwrap()).unwrap();
    let file = disk.open(path, OpenMode::Truncate).unwrap();
    file.write_at(content, 0).unwrap();
}

pub(super) fn get(disk: &SimFs, path: &str) -> Option<Vec<u8>> {
    read_file(disk, path.as_ref()).unwrap()
}

/// Encodes a batch of one record.
pub(super) fn batch(offset: i64, key: Option<&[u8]>, value: &[u8], control: bool) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.push(NOW, key, Some(value), [].into_iter()).unwrap();
    let options = BatchOptions {
        base_offset: Offset(offset),
        control,
        ..BatchOptions::default()
    };
    builder.finish(&options).unwrap().to_vec()
}

pub(super) fn put_segment(disk: &SimFs, log_dir: &str, base: i64) {
    let batches = (base..base + RECORDS).flat_map(|offset| batch(offset, Some(b"k"), b"v", false));
    let content: Vec<u8> = batches.collect();
    put(disk, &format!("{log_dir}/{base:020}.log"), &content);
}

pub(super) fn open_dirs(disk: &SimFs, dirs: &[&str]) -> Manager {
    try_open(disk, dirs).unwrap()
}

pub(super) fn try_open(disk: &SimFs, dirs: &[&str]) -> Result<Manager, klog::Error> {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    Manager::open(ManagerOptions {
        fs: Arc::new(disk.clone()),
        clock: Arc::new(ManualClock::new(NOW)),
        recovery_threads: Some(1),
        ..ManagerOptions::new(dirs.iter().map(Into::into).collect(), config)
    })
}

pub(super) fn open(disk: &SimFs) -> Manager {
    open_dirs(disk, &[DIR])
}

pub(super) fn partition() -> TopicPartition {
    TopicPartition::new("a", 0)
}

pub(super) fn log_of(manager: &Manager) -> Arc<Log> {
    manager.log(&partition()).unwrap()
}

/// Returns `body` followed by its checksum line.
pub(super) fn sealed(body: &[u8]) -> Vec<u8> {
    [body, format!("crc32c={:08x}\n", crc32c(body)).as_bytes()].concat()
}

/// Returns the bytes before the checksum line, if it matches them.
pub(super) fn unsealed(content: &[u8]) -> Option<&[u8]> {
    let body = &content[..content.len().checked_sub(sealed(b"").len())?];
    (sealed(body) == content).then_some(body)
}

/// Encodes a field for `Choices::long_bytes`.
pub(super) fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&u16::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}
