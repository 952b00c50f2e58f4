//! Runs an atomic write on the logs of one directory. It usually syncs only the journal. `manager/atomic.rs` has the queue of writes.
//!
//! 1. The calling thread validates and encodes its records. If the write also commits offsets, the thread syncs the consumed records. It
//!    then joins the directory's queue.
//! 2. One thread, the leader, takes all waiting writes as a group. It holds the manager's swap lock (so that no log moves), the lock of
//!    the committed offsets and the append locks of all their logs, and checks the writes' conditions. A *condition* is an expected log
//!    end offset or a [`Precondition`]. A write that is refused leaves the group and is tried alone afterwards.
//! 3. Each log rolls if necessary, keeps its file descriptor open and writes zeros where its batches go, so that step 5 cannot lack
//!    space.
//! 4. One journal entry is written and synced. From here on the writes are committed, and a failure takes the directory offline.
//! 5. The batches are written to all segments, unsynced, and then made visible to readers.
//!
//! Terms:
//!
//! - A write consists of *items*. Each has a batch for one log, conditions on that log, or both.
//! - A log's *share* is the batches that all writes of the group add to that log.
//! - A log's *tail* is its last records that are neither synced nor in the journal. A replay writes the share directly after them, so
//!   losing them would leave a hole. The entry *carries* (includes) a short tail; for a long one, step 3 syncs the segment instead.
//! - A *witness* is a callback of the caller that receives the assigned offsets before step 4, and may still reject the write.
//!
//! The append locks are held across the sync of step 4, because the entry names the position of each batch. The batches cannot be
//! written to the segments before the sync, because a power cut could then keep only some of them. A later append must follow them in
//! the segment, so appends to these logs wait for that one sync. If the write commits offsets, every use of the committed offsets waits
//! too. Reads and other logs do not wait.

use std::fmt::Write;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{self, BatchHeader};
use crate::format::builder::BatchBuilder;
use crate::format::commit_identity::CommitIdentity;
use crate::format::journal::{self, ENTRY_BYTES_MAX, Part};
use crate::io::{Rank, Request};
use crate::log::writer::{
    Attempt, Tail, Witness, Writer, WriterGuard, check_expected_end, request_for,
};
use crate::log::{AppendOptions, AppendResult, DirHealth, Log, Precondition};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

/// An upper bound for the bytes that a journal entry stores about one log, apart from its topic name and its batches.
const PART_BYTES_MAX: usize = 256;
/// An entry carries a tail only if its new batches and all its carried tails together stay within this size.
const CARRIED_BYTES_MAX: u64 = 256 << 10;
/// A second limit for the same sum, for small journals: the journal's size divided by this number.
const JOURNAL_PER_CARRIED_BYTE: u64 = 8;

/// One item of a write: a batch for a log, conditions on that log, or both.
#[derive(Debug)]
pub(crate) struct WriteItem {
    pub(crate) log: Arc<Log>,
    /// The log end offset that the log must have before the write.
    pub(crate) expected_end: Option<Offset>,
    pub(crate) precondition: Option<Box<dyn Precondition>>,
    /// The witness of the whole write. Only its first item has one.
    pub(crate) witness: Option<Arc<dyn Witness>>,
    pub(crate) rank: Rank,
    /// Set once its batch is stored.
    pub(crate) result: Option<AppendResult>,
    /// The encoded batch.
    bytes: Vec<u8>,
    /// The header of the encoded batch, and its log append time. `None` if the item has no records.
    batch: Option<(BatchHeader, TimestampMs)>,
    /// Whether this item has rolled its log, which [`Self::finish`] reports to the manager.
    has_rolled: bool,
}

/// Why an atomic write has failed. Nothing was written, unless the error has taken the directory offline.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) error: Error,
    /// The index of the failed write in its group, and that of the item in the write. `None` if no single item caused the failure.
    pub(crate) at: Option<(usize, usize)>,
    /// The space that the write needed. If the failed item's log has reached its own size limit, this is the space needed in that log.
    /// Otherwise it is the space needed in the whole directory.
    pub(crate) request: Request,
}

pub(crate) type Outcome<T> = std::result::Result<T, Refusal>;

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self {
            error,
            at: None,
            request: Request::default(),
        }
    }
}

impl Refusal {
    /// A failure that the item `at` has caused.
    pub(crate) fn of(at: (usize, usize), error: Error) -> Self {
        Self {
            at: Some(at),
            ..error.into()
        }
    }
}

impl WriteItem {
    pub(crate) fn new(log: &Arc<Log>) -> Self {
        Self {
            log: Arc::clone(log),
            expected_end: None,
            precondition: None,
            witness: None,
            rank: Rank::Plain,
            result: None,
            bytes: Vec::new(),
            batch: None,
            has_rolled: false,
        }
    }

    /// Validates and encodes its records, which may be none.
    pub(crate) fn encode(&mut self, builder: &mut BatchBuilder) -> Result<()> {
        let log = &self.log;
        self.batch = None;
        self.result = None;
        log.local.check_changeable()?;
        if builder.record_count() > 0 {
            let options = AppendOptions::default();
            let config = log.local.config();
            let (bytes, header, time) = log.encode(builder, &options, &config, log.now())?;
            self.bytes.clear();
            self.bytes.extend_from_slice(bytes);
            self.batch = Some((header, time));
        }
        Ok(())
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether its encoded records are all tombstones.
    pub(crate) fn only_deletes(&self) -> bool {
        self.log.only_deletes(&self.bytes)
    }

    /// Runs the manager's hooks for expired records and for a roll. The caller holds no lock.
    pub(crate) fn finish(&mut self) {
        if let Some(result) = &self.result {
            self.log
                .report_if_expired(result.max_timestamp, &self.log.local.config());
        }
        if std::mem::take(&mut self.has_rolled) {
            self.log
                .notify_listener(|listener| listener.rolled(&self.log));
        }
    }
}

impl Log {
    pub(crate) fn dir_health(&self) -> Arc<DirHealth> {
        self.local.health()
    }

    /// Runs the work that may sync and must precede an atomic write to this log. The caller holds no lock.
    pub(crate) fn prepare_atomic(&self) -> Result<()> {
        self.resume()?;
        self.prepare_append()?;
        self.flusher.sync_properties()
    }
}

/// What a group of writes adds to one log.
struct Share<'l> {
    log: &'l Log,
    writer: WriterGuard<'l>,
    /// The new batches, one after another, with their offsets assigned.
    bytes: Vec<u8>,
    /// The header of each batch in `bytes`.
    headers: Vec<BatchHeader>,
    tail: Tail,
    /// The indexes of the last write and item that added a batch. A failure in this log is attributed to them.
    last_item: (usize, usize),
}

impl Share<'_> {
    /// The log end offset after the batches that the share has so far.
    fn end(&self) -> Offset {
        self.headers
            .last()
            .map_or(self.writer.end(), |last| last.last_offset.saturating_next())
    }

    /// The space that the share's batches need.
    fn request(&self) -> Request {
        request_for(
            self.bytes.len() as u64,
            self.headers.len(),
            &self.log.local.config(),
            Rank::Plain,
        )
    }

    fn refusal(&self, error: Error) -> Refusal {
        Refusal {
            request: self.request(),
            ..Refusal::of(self.last_item, error)
        }
    }

    /// Adds the share to a journal entry, with the log's identity, by which a replay recognizes the log. `identity` is a scratch buffer.
    fn add_to_entry(&self, entry: &mut Vec<u8>, identity: &mut String) -> Result<()> {
        let dir = self.log.dir();
        let segment = self.writer.active();
        let Some(found) = self.log.identity()? else {
            let text = format!("the directory {} is gone or offline", dir.display());
            return Err(self.log.local.error(ErrorKind::KafkaStorage, text));
        };
        identity.clear();
        let _ = write!(identity, "{}", CommitIdentity::new(&found, self.end()));
        let carried = self.tail.carried();
        let bytes = if carried.is_empty() {
            &self.bytes
        } else {
            &[carried, &self.bytes].concat()
        };
        // A carried tail is already at the end of the segment, so `position` is where the tail starts. `offsets` covers only the new
        // batches.
        let part = Part {
            dir: &dir.file_name().unwrap_or_default().to_string_lossy(),
            identity,
            segment: segment.base_offset(),
            position: segment.size_bytes() - carried.len() as u64,
            offsets: self.writer.end()..self.end(),
            bytes,
        };
        part.write(entry);
        Ok(())
    }
}

/// Stores all `writes` in their order, or none. Their logs are in one directory and cannot move, and no other thread calls this
/// for that directory.
pub(crate) fn write_atomically(writes: &mut [Vec<&mut WriteItem>], rank: Rank) -> Outcome<()> {
    let mut logs: Vec<_> = writes
        .iter()
        .flatten()
        .map(|item| Arc::clone(&item.log))
        .collect();
    logs.sort_by(|a, b| lock_key(a).cmp(&lock_key(b)));
    logs.dedup_by_key(|log| Arc::as_ptr(log));
    debug_assert!(
        logs.iter()
            .all(|log| Arc::ptr_eq(&log.dir_health(), &logs[0].dir_health())),
        "an atomic write stays in one directory, whose journal covers it"
    );
    // If a log needs a sync before it can take its share, all locks are released, the sync runs, and the attempt starts again.
    loop {
        let mut shares = lock_and_assign(&logs, writes)?;
        let mut written: Vec<_> = shares
            .iter_mut()
            .filter(|share| !share.headers.is_empty())
            .collect();
        find_tails(&mut written, rank)?;
        let Some(claim) = Claim::new(&mut written, rank)? else {
            // No write has a batch, and all conditions hold.
            break;
        };
        // A log may first need a step, such as a sync, that must run without the locks.
        let mut steps = Vec::new();
        for share in &mut written {
            let step = share.writer.prepare_atomic(
                &share.bytes,
                &share.headers,
                &share.log.local.config(),
            );
            if let Some(Attempt::Again { step, is_roll }) = step.map_err(|e| share.refusal(e))? {
                writes[share.last_item.0][share.last_item.1].has_rolled |= is_roll;
                if is_roll {
                    share.log.check_size(&share.log.local.config());
                }
                steps.push((share.log, share.last_item, step));
            }
        }
        if steps.is_empty() {
            let health = Arc::clone(&claim.health);
            announce(writes)?;
            // If the directory has gone offline, the announcement stands: the write may be in the journal, and no other write can reuse
            // its offsets.
            commit(&mut written, claim).inspect_err(|_| {
                if health.check().is_ok() {
                    retract(writes);
                }
            })?;
            break;
        }
        drop((claim, shares));
        for (log, at, step) in steps {
            log.take_step(step).map_err(|e| Refusal::of(at, e))?;
        }
    }
    // The writes are stored. Give each item that has a batch its result.
    for item in writes.iter_mut().flatten() {
        let Some((header, log_append_time)) = item.batch else {
            continue;
        };
        let done = item.result.insert(AppendResult {
            first_offset: header.base_offset,
            last_offset: header.last_offset,
            log_start_offset: item.log.start_offset(),
            log_append_time,
            max_timestamp: header.max_timestamp,
            bytes_appended: header.size_bytes.into(),
            records: header.record_count.unsigned_abs(),
        });
        item.log.counters.appended(done, done.bytes_appended);
    }
    Ok(())
}

fn witness_of<'w>(items: &'w [&mut WriteItem]) -> Option<&'w dyn Witness> {
    items.first()?.witness.as_deref()
}

/// Passes the assigned offsets to the witness of each write. If one rejects its write, the earlier announcements are retracted.
fn announce(writes: &[Vec<&mut WriteItem>]) -> Outcome<()> {
    for (write, items) in writes.iter().enumerate() {
        let Some(witness) = witness_of(items) else {
            continue;
        };
        let batches: Vec<_> = items
            .iter()
            .filter_map(|item| item.batch)
            .map(|(header, _)| header.base_offset..header.last_offset.saturating_next())
            .collect();
        if let Err(error) = witness.announce(&batches) {
            retract(&writes[..write]);
            return Err(Refusal::of((write, 0), error));
        }
    }
    Ok(())
}

/// Reports to the witnesses that the announced offsets were not used.
fn retract(writes: &[Vec<&mut WriteItem>]) {
    for witness in writes.iter().filter_map(|items| witness_of(items)) {
        witness.retract();
    }
}

/// The order in which logs are locked. It includes the address, because a deleted log and its successor have the same partition.
fn lock_key(log: &Log) -> impl Ord {
    (log.partition(), std::ptr::from_ref(log))
}

/// Locks the logs, checks the conditions and gives each batch its offsets.
fn lock_and_assign<'l>(
    logs: &'l [Arc<Log>],
    writes: &mut [Vec<&mut WriteItem>],
) -> Outcome<Vec<Share<'l>>> {
    let writers = Writer::lock_all(logs.iter().map(|log| &*log.writer));
    let empty_share = |(log, writer): (&'l Arc<Log>, _)| Share {
        log,
        writer,
        bytes: Vec::new(),
        headers: Vec::new(),
        tail: Tail::Empty,
        last_item: (0, 0),
    };
    let mut shares: Vec<_> = logs.iter().zip(writers).map(empty_share).collect();
    let share_index = |log: &Log| logs.partition_point(|other| lock_key(other) < lock_key(log));
    // The conditions of a write see the batches of the earlier writes, but none of its own. So all are checked before its first batch
    // gets offsets.
    for (write, items) in writes.iter_mut().enumerate() {
        for (at, item) in items.iter().enumerate() {
            if item.expected_end.is_none() {
                continue;
            }
            let options = AppendOptions {
                expected_log_end: item.expected_end,
                ..AppendOptions::default()
            };
            let refusal = |e| Refusal::of((write, at), e);
            item.log.check_open().map_err(refusal)?;
            let end = shares[share_index(&item.log)].end();
            check_expected_end(&item.log.local, end, &options).map_err(refusal)?;
        }
        for (at, item) in items.iter_mut().enumerate() {
            if let Some(condition) = &mut item.precondition {
                let share = &shares[share_index(&item.log)];
                condition
                    .check(share.writer.end(), &share.bytes)
                    .map_err(|e| Refusal::of((write, at), e))?;
            }
        }
        for (at, item) in items.iter_mut().enumerate() {
            let Some((header, _)) = &mut item.batch else {
                continue;
            };
            let share = &mut shares[share_index(&item.log)];
            let base = share.end();
            let epoch = share.writer.epochs().latest().unwrap_or(LeaderEpoch(0));
            batch::stamp(&mut item.bytes, base, epoch);
            *header = BatchHeader {
                base_offset: base,
                last_offset: base + i64::from(header.last_offset_delta()),
                leader_epoch: epoch,
                ..*header
            };
            share.bytes.extend_from_slice(&item.bytes);
            share.headers.push(*header);
            share.last_item = (write, at);
        }
    }
    Ok(shares)
}

/// Finds the tail of each log, and chooses whether the entry carries it. If space is short (the disk is full, or the rank is above
/// `Plain`), the entry carries none.
fn find_tails(shares: &mut [&mut Share<'_>], rank: Rank) -> Outcome<()> {
    let Some(first) = shares.first() else {
        return Ok(());
    };
    let health = first.log.dir_health();
    let own_bytes: u64 = shares.iter().map(|share| share.bytes.len() as u64).sum();
    let journal_limit = health.space().journal_bytes() / JOURNAL_PER_CARRIED_BYTE;
    let mut carry_bytes_left = CARRIED_BYTES_MAX
        .min(journal_limit)
        .saturating_sub(own_bytes);
    if rank != Rank::Plain || health.is_full() {
        carry_bytes_left = 0;
    }
    for share in shares {
        share.tail = share
            .writer
            .find_tail(carry_bytes_left)
            .map_err(|e| share.refusal(e))?;
        carry_bytes_left -= share.tail.carried().len() as u64;
    }
    Ok(())
}

/// The space of a whole write, which is set aside before any of its logs rolls.
struct Claim {
    health: Arc<DirHealth>,
    /// What all shares and the journal entry need together.
    request: Request,
    /// The bytes that are still set aside.
    held: u64,
}

impl Claim {
    /// Checks that each log accepts its share, and sets aside space for all shares and the journal entry. Returns `None` if there are no
    /// shares.
    fn new(shares: &mut [&mut Share<'_>], rank: Rank) -> Outcome<Option<Self>> {
        let Some(first) = shares.first() else {
            return Ok(None);
        };
        let health = first.log.dir_health();
        // A lack of space in the directory is attributed to an item of the first share.
        let at = first.last_item;
        let mut request = Request {
            rank,
            ..Request::default()
        };
        let mut entry_overhead = 0;
        for share in &mut *shares {
            share
                .writer
                .check_atomic(&share.bytes, &share.headers, &share.log.local.config())
                .map_err(|e| share.refusal(e))?;
            let own = share.request();
            request.bytes += own.bytes;
            request.rolls += own.rolls;
            // A rewrite copies one segment at a time, so this is a maximum and not a sum.
            request.rewrite = request.rewrite.max(own.rewrite);
            entry_overhead += PART_BYTES_MAX + share.log.partition().topic.len();
            entry_overhead += share.tail.carried().len();
        }
        let entry = health
            .journal()
            .request_for(request.bytes + entry_overhead as u64);
        request.bytes += entry.bytes;
        request.transient = entry.transient;
        request.reused = entry.reused;
        let held = health.space().claim(&request).map_err(|e| Refusal {
            request,
            ..Refusal::of(at, health.record_error(e))
        })?;
        // A later compaction or segment split may have to copy these batches.
        if request.rewrite > 0 {
            for share in shares {
                let rewrite = share.request().rewrite;
                share.writer.raise_demand(rewrite);
            }
        }
        Ok(Some(Self {
            health,
            request,
            held,
        }))
    }

    /// Releases the part of the claim that has now been written to files.
    fn release(&mut self, bytes: u64) {
        let bytes = bytes.min(self.held);
        self.held -= bytes;
        self.health.space().release(bytes);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.release(self.held);
    }
}

/// Runs steps 3 to 5 of the module comment. The logs have already rolled.
fn commit(shares: &mut [&mut Share<'_>], mut claim: Claim) -> Outcome<()> {
    let Some(local) = shares.first().map(|share| &share.log.local) else {
        return Ok(());
    };
    let batch_bytes: usize = shares.iter().map(|share| share.bytes.len()).sum();
    let mut entry = Vec::with_capacity(batch_bytes + PART_BYTES_MAX * shares.len());
    let mut identity = String::new();
    journal::begin_entry(&mut entry);
    for share in &*shares {
        share
            .add_to_entry(&mut entry, &mut identity)
            .map_err(|e| share.refusal(e))?;
    }
    if entry.len() as u64 > ENTRY_BYTES_MAX {
        let text = format!(
            "an atomic write has {} bytes, and at most {ENTRY_BYTES_MAX} are allowed; split it",
            entry.len()
        );
        return Err(Error::new(ErrorKind::RecordListTooLarge, text).into());
    }
    let health = local.health();
    let mut journal = health.journal();
    let request = claim.request;
    let refusal = |error| Refusal {
        error,
        at: None,
        request,
    };
    // Step 3: write the zeros, and sync any tail that is not carried. Each result is a guard that keeps the segment's file open.
    let prepared: Outcome<Vec<_>> = (shares.iter_mut())
        .map(|share| {
            share
                .writer
                .prepare_files(share.bytes.len() as u64, &share.headers, &share.tail)
                .map_err(|e| share.refusal(e))
        })
        .collect();
    claim.release(batch_bytes as u64);
    // Step 4, unless step 3 has failed: write and sync the entry.
    let committed = prepared.and_then(|open| {
        let targets = shares
            .iter()
            .map(|share| (share.log.partition(), share.writer.active()));
        journal
            .commit(local.fs(), &mut entry, targets)
            .map(|()| open)
            .map_err(refusal)
    });
    drop(claim);
    // Free the zeros of a failed write, unless the directory is offline and must not change.
    if committed.is_err() {
        for share in &mut *shares {
            if health.check().is_ok() {
                share.writer.release_zeros();
            }
        }
    }
    // The file descriptors stay open until the batches are written.
    let _open = committed?;
    // Step 5. The write is committed and cannot be undone, so a failure takes the directory offline.
    for share in &mut *shares {
        share.writer.store_journaled(&share.bytes).map_err(|e| {
            let text =
                format!("{e}; the write is in the journal, and reopening the manager completes it");
            health.fail(Error::new(ErrorKind::KafkaStorage, text))
        })?;
    }
    // The logs are published one by one, under a lock on which a reader can wait until all are visible.
    health.publishing(|| {
        for share in shares {
            let end = share.end();
            share.writer.publish_journaled(&share.headers, end);
        }
    });
    journal.trim();
    Ok(())
}
