//! Scans segments in helper threads before recovery reaches them, so that several threads share the recovery of one large log.
//!
//! A helper thread changes nothing. It sends its results through a channel, and recovery applies them in segment order. If recovery
//! truncates the log in an earlier segment, it discards them. A helper blocks when it is too far ahead, which bounds the memory.
//! See docs/reference/durability.md and tests/spec/manager.md 2.3.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread::{Scope, ScopedJoinHandle};

use super::progress::RecoveryProgress;
use super::threads::SpareThreads;
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES};
use crate::io::{Bell, Deadline, thread};
use crate::log::segments::with_limits;
use crate::segment::{Segment, Verified};
use crate::types::{LeaderEpoch, Offset, to_usize};

/// The most batches of one segment that may wait for recovery. Each takes about 150 bytes, and a control batch also its own bytes.
const QUEUED_BATCHES_MAX: usize = 8192;
/// The most segments that may wait for recovery. Small segments are scanned faster than they are recovered.
const QUEUED_SEGMENTS_MAX: usize = 32;

/// A message from a helper thread about its segment. Batches arrive in log order.
enum Message {
    /// A batch that affects producers, transactions or leader epochs. A transaction marker comes with its bytes.
    Batch(BatchHeader, Option<Box<[u8]>>),
    /// The result of the scan. This is the last message.
    Done(Result<Verified>),
}

/// Receives the results for one segment from the helper thread that scans it.
pub(super) struct SegmentScan {
    receiver: Receiver<Message>,
    /// A wake-up signal, rung after each message and after the sender is dropped. Recovery waits on this, because a blocking receive
    /// would call `std::thread::park` in the application's thread. [`thread::join_all`] explains why klog avoids that.
    bell: Arc<Bell>,
}

/// The sending side of a [`SegmentScan`]. The order of the fields matters: the channel is closed before the last signal.
struct ScanSender {
    sender: SyncSender<Message>,
    bell: RingOnDrop,
}

/// Wakes the receiver when the helper thread ends, even if it ends early.
struct RingOnDrop(Arc<Bell>);

impl Drop for RingOnDrop {
    fn drop(&mut self) {
        self.0.ring();
    }
}

impl ScanSender {
    /// Sends a message and wakes the receiver. Returns false if recovery has dropped the receiver.
    fn send(&self, message: Message) -> bool {
        let is_sent = self.sender.send(message).is_ok();
        self.bell.0.ring();
        is_sent
    }
}

impl SegmentScan {
    fn new(capacity: usize) -> (ScanSender, Self) {
        let (sender, receiver) = sync_channel(capacity);
        let bell = Arc::default();
        let sender = ScanSender {
            sender,
            bell: RingOnDrop(Arc::clone(&bell)),
        };
        (sender, Self { receiver, bell })
    }

    /// Replaces [`Segment::verify`]: calls `on_batch` for each batch that the helper thread sends, and returns the result of its scan.
    /// Blocks until that scan has ended.
    pub(super) fn verify(
        self,
        segment: &Segment,
        mut on_batch: impl FnMut(&BatchHeader, Option<&Batch<'_>>) -> Result<()>,
    ) -> Result<Verified> {
        loop {
            // Taken before the channel is checked, so that `sleep` returns at once if a message arrives in between.
            let ticket = self.bell.listen();
            match self.receiver.try_recv() {
                Ok(Message::Batch(header, control)) => {
                    let control = control.as_deref().map(Batch::new).transpose()?;
                    on_batch(&header, control.as_ref())?;
                }
                Ok(Message::Done(verified)) => return verified,
                Err(TryRecvError::Empty) => self.bell.sleep(ticket, Deadline::NEVER),
                Err(TryRecvError::Disconnected) => {
                    let text = format!(
                        "the thread that looked at segment {} ended early",
                        segment.base_offset()
                    );
                    return Err(Error::new(ErrorKind::Bug, text));
                }
            }
        }
    }
}

/// The helper threads of one recovery. Dropping this stops and joins them.
pub(super) struct ReadAhead<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    spare: &'env SpareThreads,
    progress: Option<&'env dyn RecoveryProgress>,
    /// The scans that recovery has not taken yet, by the base offset of their segment.
    scans: BTreeMap<Offset, SegmentScan>,
    threads: Vec<ScopedJoinHandle<'scope, ()>>,
    /// Set when recovery has ended, which cancels the remaining scans.
    is_cancelled: Arc<AtomicBool>,
}

impl Drop for ReadAhead<'_, '_> {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::SeqCst);
        // Dropping the receivers unblocks the threads that wait on a full channel.
        self.scans.clear();
        thread::join_all(self.threads.drain(..));
    }
}

impl<'scope, 'env> ReadAhead<'scope, 'env> {
    pub(super) fn new(
        scope: &'scope Scope<'scope, 'env>,
        spare: &'env SpareThreads,
        progress: Option<&'env dyn RecoveryProgress>,
    ) -> Self {
        Self {
            scope,
            spare,
            progress,
            scans: BTreeMap::new(),
            threads: Vec::new(),
            is_cancelled: Arc::default(),
        }
    }

    /// Takes the scan of the segment at `base`. Returns `None` if no helper thread was started for it.
    pub(super) fn take(&mut self, base: Offset) -> Option<SegmentScan> {
        self.scans.remove(&base)
    }

    /// Starts a helper thread for each of the `next` segments, in order, as long as spare threads are available.
    pub(super) fn start_scans(&mut self, next: &[Arc<Segment>]) {
        // Join the finished threads, because a thread keeps its stack until it is joined.
        thread::join_all(self.threads.extract_if(.., |thread| thread.is_finished()));
        for (segment, limit) in with_limits(next, Offset::MAX) {
            if self.scans.contains_key(&segment.base_offset()) {
                continue;
            }
            if self.scans.len() >= QUEUED_SEGMENTS_MAX {
                return;
            }
            let Some(spare) = self.spare.take() else {
                return;
            };
            // The channel allocates its capacity at once, so limit it to the most batches that fit in the segment, plus the last message.
            let batches = to_usize(segment.size_bytes()) / HEADER_BYTES + 1;
            let (sender, scan) = SegmentScan::new(batches.min(QUEUED_BATCHES_MAX));
            let progress = self.progress;
            let scanned = Arc::clone(segment);
            let is_cancelled = Arc::clone(&self.is_cancelled);
            let work = move || {
                scan_segment(&scanned, limit, &sender, &is_cancelled, progress);
                drop(spare);
            };
            let worker = thread::builder("klog-recovery-ahead");
            let spawned = thread::with_signals_blocked(|| worker.spawn_scoped(self.scope, work));
            // If no thread can be started, recovery scans the segment itself.
            let Ok(spawned) = spawned else { return };
            self.threads.push(spawned);
            self.scans.insert(segment.base_offset(), scan);
        }
    }
}

/// The body of a helper thread: scans a segment, whose offsets are below `limit`, and sends the batches that recovery needs. Stops early
/// if recovery has ended or has dropped the receiver.
fn scan_segment(
    segment: &Segment,
    limit: Offset,
    sender: &ScanSender,
    is_cancelled: &AtomicBool,
    progress: Option<&dyn RecoveryProgress>,
) {
    let cancelled = || Error::new(ErrorKind::Cancelled, "the recovery went another way");
    // The leader epoch of the last batch that was sent.
    let mut epoch: Option<LeaderEpoch> = None;
    let mut unsent = None;
    let verified = segment.verify_within(limit, Offset::NONE, |header, control| {
        if is_cancelled.load(Ordering::SeqCst) {
            return Err(cancelled());
        }
        if let Some(progress) = progress {
            progress.has_read(u64::from(header.size_bytes));
        }
        if !header.is_v2() {
            // Batches of magic 0 and 1 have no producer and no leader epoch.
            return Ok(());
        }
        // A batch that continues the leader epoch and has no producer changes no state. It is held back, and sent only if it is the last.
        if epoch == Some(header.leader_epoch) && !header.has_producer_id() {
            unsent = Some(*header);
            return Ok(());
        }
        epoch = Some(header.leader_epoch);
        unsent = None;
        let control = control.map(|batch| Box::from(batch.bytes()));
        if !sender.send(Message::Batch(*header, control)) {
            return Err(cancelled());
        }
        Ok(())
    });
    // Recovery needs the last batch of magic 2, because it sets the offset up to which the producer state is complete.
    if let Some(header) = unsent
        && !sender.send(Message::Batch(header, None))
    {
        return;
    }
    sender.send(Message::Done(verified));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::builder::{BatchBuilder, BatchOptions};
    use crate::io::{FileSystem, SimFs};
    use crate::segment::{RecoverySink, SegmentOptions};
    use crate::types::TimestampMs;
    use std::path::Path;

    /// Collects the base offsets of the batches that it receives.
    struct BaseOffsets(Vec<Offset>);

    impl RecoverySink for BaseOffsets {
        fn batch(
            &mut self,
            header: &BatchHeader,
            _: Option<&Batch<'_>>,
        ) -> Result<Option<crate::format::txn_index::AbortedTxn>> {
            self.0.push(header.base_offset);
            Ok(None)
        }
    }

    /// Returns a segment with five batches of one record each, from the offset `base` on.
    fn segment(base: i64) -> Arc<Segment> {
        let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
        let dir: Arc<Path> = Path::new("/").into();
        let options = SegmentOptions {
            index_interval_bytes: 0,
            index_bytes_max: 1000,
        };
        let now = TimestampMs(1);
        let mut writer = Segment::create(&fs, &dir, Offset(base), options, None, now).unwrap();
        let mut builder = BatchBuilder::new();
        for offset in base..base + 5 {
            builder.clear();
            builder.push(now, None, Some(b"v"), [].into_iter()).unwrap();
            let batch = BatchOptions {
                base_offset: Offset(offset),
                ..BatchOptions::default()
            };
            let bytes = builder.finish(&batch).unwrap();
            writer.store(bytes).unwrap();
            writer.commit(&[*Batch::new(bytes).unwrap().header()]);
        }
        writer.close()
    }

    #[test]
    fn waiting_for_a_thread_that_ends_early_does_not_park() {
        let (sender, scan) = SegmentScan::new(1);
        let helper = std::thread::spawn(move || {
            thread::sleep(std::time::Duration::from_millis(50));
            drop(sender);
        });
        assert!(!thread::parks(|| {
            let outcome = scan.verify(&segment(0), |_, _| Ok(()));
            assert_eq!(outcome.err().map(|e| e.kind()), Some(ErrorKind::Bug));
        }));
        helper.join().unwrap();
    }

    #[test]
    fn spare_threads_scan_later_segments_and_send_only_the_needed_batches() {
        let spare = SpareThreads::default();
        spare.add(2);
        let segments: Vec<_> = [0, 5, 10, 15].map(segment).into();
        std::thread::scope(|scope| {
            let mut ahead = ReadAhead::new(scope, &spare, None);
            ahead.start_scans(&segments[1..]);
            let taken: Vec<bool> = segments
                .iter()
                .map(|s| ahead.scans.contains_key(&s.base_offset()))
                .collect();
            assert!(taken[1] && !taken[0]);
            for segment in &segments[1..] {
                let Some(scan) = ahead.take(segment.base_offset()) else {
                    continue;
                };
                let base = segment.base_offset();
                let mut sink = BaseOffsets(Vec::new());
                let verified = scan
                    .verify(segment, |header, marker| {
                        sink.batch(header, marker).map(drop)
                    })
                    .unwrap();
                let (writer, recovery) = Arc::clone(segment).accept(verified, &[]).unwrap();
                assert_eq!(recovery.truncated_bytes, 0);
                assert_eq!(writer.segment().size_bytes(), segment.size_bytes());
                // Only two batches are sent: the first, for its leader epoch, and the last.
                assert_eq!(sink.0, [base, Offset(base.0 + 4)]);
            }
        });
        // Both threads are available again, and a failed request adds none.
        let taken = [(); 4].map(|()| spare.take());
        assert_eq!(taken.iter().flatten().count(), 2);
    }
}
