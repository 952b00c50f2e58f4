//! How much memory a command may take: 64 MiB whatever files hold, and more only for what is there in bulk (logs, segments,
//! gigabytes on the disk) or what an option asks for.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::unstable::format::names::{DirKind, SegmentFile, SegmentFileKind, classify_dir};
use klog::unstable::io::{Ceiling, UnmappedFs};
use klog::{Error, FileSystem, ManagerOptions, RealFs, Resolved, Result, TopicPartition};
use parking_lot::Mutex;

const MIB: u64 = 1 << 20;
/// What every command may take.
const BASE_BYTES: u64 = 64 * MIB + CLIENT_BYTES;
/// The code of OpenSSL and librdkafka, which is resident in every command and must not displace data.
const CLIENT_BYTES: u64 = if cfg!(feature = "cluster") {
    4 * MIB
} else {
    0
};
/// Of the base, what a map of the cleaner may have.
pub(crate) const MAP_BYTES: u64 = 24 * MIB;
/// And the largest batch, of which a few copies are held.
pub(crate) const BATCH_BYTES: usize = 16 << 20;
/// No segment is larger, so no file counts for more.
const SEGMENT_BYTES_MAX: u64 = 2048 * MIB;
/// A position takes up to 1.5 KB in memory, and about 50 bytes in a batch of commits.
const BYTES_PER_OFFSETS_BYTE: u64 = 32;
/// Takes the place of all that is reckoned here. It is no option, as those of `dump-log` are Kafka's.
const VARIABLE: &str = "KLOG_MAX_MEMORY_MB";

#[global_allocator]
static CEILING: Ceiling = Ceiling::new(|f, max_bytes| {
    let mib = max_bytes >> 20;
    write!(
        f,
        "klog: KLOG_ERR_NO_MEMORY: stopped, because these files need more than {mib} MiB: they have very many \
         producers, transactions, groups or epochs, very large batches, or a segment that must be split. Nothing is lost. Check \
         them with `klog verify`, or run the command again with {VARIABLE}={} or higher",
        mib.saturating_mul(8)
    )
});

/// The ceiling so far, in bytes; none if the variable has set it.
static RECKONED: Mutex<Option<u64>> = Mutex::new(None);

/// Puts the ceiling in place.
pub(crate) fn bound() -> Result<()> {
    let given = std::env::var_os(VARIABLE).map(|text| {
        let mib = text.to_str().and_then(|text| text.parse::<u64>().ok());
        mib.filter(|&mib| mib >= 16).ok_or_else(|| {
            let text = text.display();
            Error::invalid_argument(format!(
                "{VARIABLE}={text}: expected a number of MiB, 16 or more"
            ))
        })
    });
    let given = given.transpose()?.map(|mib| mib.saturating_mul(MIB));
    *RECKONED.lock() = given.is_none().then_some(BASE_BYTES);
    CEILING.set(given.unwrap_or(BASE_BYTES));
    Ok(())
}

/// Takes the ceiling away, once the files are loaded and a stream begins: that has no size to reckon with, and what was taken
/// of it cannot be taken again.
pub(crate) fn lift() {
    CEILING.set(u64::MAX);
}

/// Makes room for these logs of directories, or for all if none is named.
pub(crate) fn allow_logs(dirs: &[PathBuf], only: &[TopicPartition]) {
    let mut bulk = Bulk::default();
    for dir in dirs {
        // What cannot be listed is told by the command.
        for entry in RealFs.list(dir).unwrap_or_default() {
            if let DirKind::Log(of) | DirKind::Future(of) = classify_dir(&entry.name)
                && (only.is_empty()
                    || only
                        .iter()
                        .any(|name| *name == of || name.to_string() == *of.topic))
            {
                bulk.add_log(&dir.join(entry.name));
            }
        }
    }
    allow(bulk.memory_bytes());
}

/// Makes room for the committed offsets in the directories, which are replayed into memory.
pub(crate) fn allow_groups(dirs: &[PathBuf]) {
    let mut bulk = Bulk::default();
    for dir in dirs {
        let logs = crate::select::offsets_logs(std::slice::from_ref(dir));
        for log in logs.unwrap_or_default() {
            bulk.add_log(&dir.join(log.to_string()));
        }
    }
    allow(bulk.stored_bytes.saturating_mul(BYTES_PER_OFFSETS_BYTE));
}

/// Raises the limit for the index of all keys in a log.
pub(crate) fn allow_keys(log: &klog::Log) {
    let mut bulk = Bulk::default();
    bulk.add_log(&log.dir());
    allow(bulk.stored_bytes.saturating_mul(8));
}

/// Makes room for one more entry of an archive, which is listed until its inventory has been compared.
pub(crate) fn allow_archive_entry() {
    allow(4 << 10);
}

/// Makes room for batches of this size.
pub(crate) fn allow_batches(bytes: usize) {
    allow((bytes.saturating_sub(BATCH_BYTES) as u64).saturating_mul(8));
}

/// Makes room for a map of the cleaner: of this size, or of the one that is configured.
pub(crate) fn allow_map(bytes: Option<u64>, config: &Resolved) {
    let configured = u64::from(config.broker.cleaner.map_bytes_per_thread());
    let bytes = bytes.unwrap_or(configured);
    if bytes > MAP_BYTES {
        allow(bytes);
    }
}

fn allow(bytes: u64) {
    if let Some(reckoned) = &mut *RECKONED.lock() {
        *reckoned = reckoned.saturating_add(bytes);
        CEILING.set(*reckoned);
    }
}

/// The machine's files, none of them mapped: pages of a mapping become resident without anybody asking for them.
pub(crate) fn files() -> Arc<dyn FileSystem> {
    Arc::new(UnmappedFs::new(Arc::new(RealFs)))
}

/// How the comma-separated directories in `dir` are opened.
pub(crate) fn manager_options(dir: &Path, config: Arc<Resolved>) -> ManagerOptions {
    ManagerOptions {
        fs: files(),
        ..ManagerOptions::new(crate::select::split(dir), config)
    }
}

/// What is there, by names and by room on the disk: nothing that the content of a file could claim.
#[derive(Default)]
struct Bulk {
    logs: u64,
    segments: u64,
    stored_bytes: u64,
}

impl Bulk {
    fn add_log(&mut self, dir: &Path) {
        self.logs += 1;
        for entry in RealFs.list(dir).unwrap_or_default() {
            if SegmentFile::parse(&entry.name).is_some_and(|f| f.kind == SegmentFileKind::Log)
                && let Ok(stat) = RealFs.stat(&dir.join(entry.name))
            {
                self.segments += 1;
                self.stored_bytes += stat.allocated.min(stat.len).min(SEGMENT_BYTES_MAX);
            }
        }
    }

    /// Beyond what one log needs: for the producers of each other one, the files of each segment, and the indexes that a
    /// recovery makes, which are up to a 64th of what it reads.
    fn memory_bytes(&self) -> u64 {
        self.logs.saturating_sub(1) * MIB
            + self.segments.saturating_sub(5000) * (8 << 10)
            + self.stored_bytes.saturating_sub(SEGMENT_BYTES_MAX) / 50
    }
}
