//! Copies a log into a form that a Kafka broker can adopt. Implements tests/spec/records.md 11 and tests/spec/state.md 6.2, 7.3.
//!
//! Records, offsets, indexes and aborted transactions are unchanged. Leader epochs are capped at the broker's epoch, because the
//! broker would reject later ones. The producer state is dropped, because the broker assigns the same ids to other producers, whose
//! first batches would look like duplicates. The copy is durable, and loads as after a clean shutdown.

use std::path::Path;

use crate::error::{ErrorKind, Result};
use crate::format::batch::{Next, PREFIX_AND_MAGIC_BYTES, cap_epoch, next_in_file};
use crate::format::names::{SegmentFile, SegmentFileKind};
use crate::format::{epoch_checkpoint, snapshot};
use crate::io::{File, FileSystem, OpenMode, exists, replace_file};
use crate::log::Log;
use crate::log::producer_log::write_snapshot;
use crate::segment::path_of;
use crate::types::{LeaderEpoch, Offset};

/// How many bytes are copied at a time.
const CHUNK_BYTES: usize = 1 << 20;

impl Log {
    /// Closes the log and copies it into `dir`, an empty directory of `fs`. `latest` is the broker's leader epoch.
    ///
    /// Fails with INVALID_TXN_STATE, and leaves the log open, if a transaction is open, because it could never end in the copy. After
    /// any other error the log is closed.
    #[doc(hidden)]
    pub fn close_and_copy(
        &self,
        fs: &dyn FileSystem,
        dir: &Path,
        latest: LeaderEpoch,
    ) -> Result<()> {
        self.local.check_changeable()?;
        if let Some((id, first)) = self.open_transaction() {
            let text = format!(
                "the log {} has an open transaction of the producer {id} since offset {first}; end it first",
                self.partition()
            );
            let error = self.local.error(ErrorKind::InvalidTxnState, text);
            return Err(error.at_offset(first));
        }
        self.close()?;
        let epochs = self.writer.lock().epochs().clone();
        let has_later = epochs.latest().is_some_and(|own| own > latest);
        for segment in self.segments().iter() {
            let base = segment.base_offset();
            for kind in SegmentFileKind::OF_SEGMENT {
                let from = path_of(&self.dir(), base, kind);
                // An index file may be absent.
                if kind != SegmentFileKind::Log && !exists(self.local.fs(), &from)? {
                    continue;
                }
                let cap = (kind == SegmentFileKind::Log && has_later).then_some(latest);
                copy_file(self.local.fs(), &from, fs, &path_of(dir, base, kind), cap)?;
            }
        }
        // End the copy with an empty segment and a snapshot without producers. The broker then restores the producer state from that
        // snapshot, instead of rebuilding it from the batches. At offset 0 there are no batches, so no snapshot is needed.
        let end = self.end_offset();
        fs.open(&path_of(dir, end, SegmentFileKind::Log), OpenMode::Create)?
            .sync()?;
        if end > Offset::ZERO {
            let name = SegmentFile::live(end, SegmentFileKind::Snapshot).name();
            let file = fs.open(&dir.join(name), OpenMode::Truncate)?;
            file.write_at(&snapshot::write([]), 0)?;
            file.sync()?;
        }
        let content = epoch_checkpoint::write(epochs.capped(latest).entries());
        replace_file(fs, &dir.join(epoch_checkpoint::FILE), &content)
    }

    /// Writes the producer state at the log end offset to `path`, as a synced snapshot.
    pub(crate) fn write_producer_snapshot(&self, fs: &dyn FileSystem, path: &Path) -> Result<()> {
        let file = write_snapshot(fs, path, self.writer.lock().producers())?;
        file.sync()
    }

    /// Returns the producer id and the first offset of an open transaction, if there is one.
    fn open_transaction(&self) -> Option<(i64, Offset)> {
        let writer = self.writer.lock();
        let mut producers = writer.producers().iter();
        producers.find_map(|(id, producer)| producer.txn_first_offset.map(|first| (id.0, first)))
    }
}

/// Copies a file and its modification time durably. `cap` limits the leader epochs in a `.log` file.
fn copy_file(
    from_fs: &dyn FileSystem,
    from: &Path,
    to_fs: &dyn FileSystem,
    to: &Path,
    cap: Option<LeaderEpoch>,
) -> Result<()> {
    let source = from_fs.open(from, OpenMode::Read)?;
    let target = to_fs.open(to, OpenMode::Truncate)?;
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut position = 0;
    loop {
        let read = source.read_at(&mut buffer, position)?;
        if read == 0 {
            break;
        }
        target.write_at(&buffer[..read], position)?;
        position += read as u64;
    }
    if let Some(latest) = cap {
        cap_epochs(&*target, latest)?;
    }
    to_fs.set_modified(to, from_fs.stat(from)?.modified)?;
    target.sync()
}

/// Lowers every leader epoch in a `.log` file to at most `latest`. The CRC does not cover the epoch, so nothing else in a batch
/// changes.
fn cap_epochs(log: &dyn File, latest: LeaderEpoch) -> Result<()> {
    let len = log.len()?;
    let mut position = 0;
    let mut prefix = [0; PREFIX_AND_MAGIC_BYTES];
    while len - position > PREFIX_AND_MAGIC_BYTES as u64 {
        log.read_at(&mut prefix, position)?;
        let Next::Batch(size) = next_in_file(&prefix, len - position)? else {
            break;
        };
        if cap_epoch(&mut prefix, latest) {
            log.write_at(&prefix, position)?;
        }
        position += u64::from(size);
    }
    Ok(())
}
