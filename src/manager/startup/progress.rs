//! Checkpoints the progress of recovery, so that an interrupted one resumes (compatibility.md D90).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::Result;
use crate::format::checkpoint::{Buffered, RECOVERY_POINT_FILE};
use crate::io::sync::Mutex;
use crate::io::{FileSystem, replace_file};
use crate::log::{RecoveryProgress, has_spilled};
use crate::manager::dirs::Checkpoints;
use crate::manager::opening::LogCounters;
use crate::types::{Offset, TopicPartition};

/// Rewriting the checkpoint costs more the more entries it has. It is worthwhile once recovery has read this many bytes per entry.
const BYTES_PER_ENTRY: u64 = 4096;

/// The recovery points of a directory while its logs are loaded.
#[derive(Debug)]
pub(super) struct DirProgress {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    recovery_points: Mutex<Buffered>,
    /// The bytes that were recovered since the file was written.
    recovered_bytes: AtomicU64,
}

impl DirProgress {
    /// Starts from the recovery points that startup has read.
    pub(super) fn new(fs: &Arc<dyn FileSystem>, dir: &Path, checkpoints: &Checkpoints) -> Self {
        Self {
            fs: Arc::clone(fs),
            path: dir.join(RECOVERY_POINT_FILE),
            recovery_points: Mutex::new(Buffered::new(checkpoints.recovery_points().clone())),
            recovered_bytes: AtomicU64::new(0),
        }
    }

    /// Stores the progress that is still in memory once all logs are loaded. A failure only makes the next recovery repeat
    /// some work, and the next checkpoint reports it if it persists.
    pub(super) fn finish(&self) {
        let _ = self.store(&mut self.recovery_points.lock());
    }

    fn store(&self, points: &mut Buffered) -> Result<()> {
        self.recovered_bytes.store(0, Ordering::SeqCst);
        points.flush(|content| replace_file(&*self.fs, &self.path, &content))
    }
}

/// The recovery progress of one log.
#[derive(Debug)]
pub(super) struct LogProgress {
    pub(super) dir: Arc<DirProgress>,
    pub(super) partition: TopicPartition,
    /// The counters that other threads read.
    pub(super) counters: LogCounters,
}

impl RecoveryProgress for LogProgress {
    fn recovered_below(&self, offset: Offset) -> Result<()> {
        // A file of this log is only in memory, so its checkpointed recovery point must not advance.
        if has_spilled() {
            return Ok(());
        }
        // The new recovery point may wait in memory, because losing it only repeats work. The file is written if the point was lowered, if
        // enough entries have changed (`is_due`), or if enough bytes were recovered.
        let mut points = self.dir.recovery_points.lock();
        let previous = points.set(&self.partition, Some(offset));
        let is_lowered = previous > Some(offset);
        let worthwhile_bytes = points.entries().len() as u64 * BYTES_PER_ENTRY;
        if !is_lowered
            && !points.is_due()
            && self.dir.recovered_bytes.load(Ordering::SeqCst) < worthwhile_bytes
        {
            return Ok(());
        }
        match self.dir.store(&mut points) {
            // An interrupted recovery then repeats some work.
            Err(e) if e.is_no_space() => Ok(()),
            outcome => outcome,
        }
    }

    fn begins(&self) {
        self.counters.begin();
    }

    fn expects(&self, segments: u64, bytes: u64) {
        self.counters.expect(segments, bytes);
    }

    fn has_read(&self, bytes: u64) {
        self.dir.recovered_bytes.fetch_add(bytes, Ordering::SeqCst);
        self.counters.add_read(bytes);
    }

    fn segment_done(&self) {
        self.counters.end_segment();
    }

    fn ends(&self) {
        self.counters.end();
    }
}
