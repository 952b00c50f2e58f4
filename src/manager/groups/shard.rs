//! One partition of `__consumer_offsets`, and the positions that replaying it yields.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Weak};

use super::position::ConsumedLog;
use crate::config::LogConfig;
use crate::error::{Error, Result};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::commit_identity::CommitIdentity;
use crate::format::control;
use crate::format::group_notes::{ACTIVE, MARKS, MEMBERSHIP, Note};
use crate::format::offset_commit::{self, Commit, Metadata};
use crate::format::record::{Header, Record};
use crate::log::{AppendContext, AppendOptions, ControlRecords, CursorOptions, Log};
use crate::manager::for_store::notes::{self, Notes};
use crate::manager::topics::BrokerOffsets;
use crate::types::{Offset, ProducerId, TopicPartition};

/// Marks the records that klog wrote. Brokers ignore headers in this topic.
pub(super) const LOCAL: Header<'static> = Header {
    key: b"klog",
    value: None,
};

/// The bytes of a stored commit, apart from its key and value.
const COMMIT_BYTES: usize = 76;
/// As [`COMMIT_BYTES`], for a note, which usually shares its batch.
const NOTE_BYTES: usize = 32;

/// The commit of each atomic write reaches the table by a replay. With its notes it usually has at most this many records and bytes, so
/// such a short replay uses a small read buffer.
const WRITE_RECORDS: i64 = 8;
const WRITE_BYTES: usize = 1000;

/// A larger batch may exceed `max.message.bytes`.
const LARGE_BATCH_BYTES: usize = 512 << 10;

/// A log with more than this many segments, which have at most `SMALL_SEGMENT_BYTES` on average, was rolled by time. It is compacted to
/// merge them.
const SMALL_SEGMENTS_MAX: usize = 8;
const SMALL_SEGMENT_BYTES: u64 = 1 << 20;

/// The latest commit of a group in one partition.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) commit: Commit,
    /// The offset of its record in the offsets log.
    pub(super) at: Offset,
    /// Whether an event has reported that the offset no longer fits its log.
    pub(super) is_reported: Cell<bool>,
}

impl Entry {
    pub(super) fn new(commit: Commit, at: Offset) -> Self {
        Self {
            commit,
            at,
            is_reported: Cell::new(false),
        }
    }
}

/// What a batch does to a committed offset.
pub(super) enum Change {
    Keep,
    Set(Commit),
    Delete,
}

/// Entries by partition and group.
pub(super) type Table = BTreeMap<TopicPartition, BTreeMap<String, Entry>>;

#[derive(Default)]
pub(super) struct Shard {
    /// The log and its truncation count, to notice when the table must be rebuilt.
    source: (Weak<Log>, u64),
    /// The offset in the offsets log at which the replay continues.
    next: i64,
    table: Table,
    notes: Notes,
    /// The identities in the table. Most groups of a partition have the same one.
    identities: HashSet<Arc<CommitIdentity>>,
    /// The commits of open transactions.
    pending: HashMap<ProducerId, Table>,
    /// The offset after the last corruption that the replay has met, and its error. The corrupt records may hide a commit that replaced any
    /// earlier entry.
    corruption: Option<(Offset, Error)>,
    /// Whether klog has written to this log, which proves that it is not a replica.
    is_local: bool,
    /// The offset after the last record that lowered or deleted a position.
    rewound_upto: i64,
    /// Roughly how many bytes klog's commits have made obsolete since the last compaction.
    obsolete_bytes: u64,
    /// Whether this manager has written to the log.
    is_written: bool,
    /// Whether a commit has checked the log for small segments.
    has_counted_segments: bool,
    builder: BatchBuilder,
    scratch: Vec<u8>,
}

impl Shard {
    pub(super) fn get(&self, partition: &TopicPartition, group: &str) -> Option<&Entry> {
        self.table.get(partition)?.get(group)
    }

    pub(super) fn notes(&self) -> &Notes {
        &self.notes
    }

    pub(super) fn table(&self) -> &Table {
        &self.table
    }

    /// Whether this offsets log has no replicas on other brokers. Only then does klog correct its positions: in a cluster they may be valid
    /// beyond the local log end. `broker` is what a broker's metadata says about the offsets topic, if there is any.
    pub(super) fn is_only_copy(&self, broker: Option<BrokerOffsets>) -> bool {
        broker.map_or(self.is_local, |broker| !broker.is_shared)
    }

    /// Fails if corruption may hide a commit that is newer than `entry`.
    pub(super) fn check_intact(&self, entry: Option<&Entry>) -> Result<()> {
        match &self.corruption {
            Some((upto, error)) if entry.is_none_or(|entry| entry.at < *upto) => Err(error
                .clone()
                .context("a committed offset may be lost; run `klog repair --salvage`")),
            _ => Ok(()),
        }
    }

    /// Returns the offsets log if the caller should compact it now, and then resets its obsolete bytes. This manager must have written to
    /// it, and one of these must hold:
    ///
    /// - At least `least` bytes, and a third of the log, are obsolete.
    /// - It has many small segments. That is checked only once.
    pub(super) fn take_due(&mut self, least: u64, log: &Arc<Log>) -> Option<Arc<Log>> {
        if !self.is_written {
            return None;
        }
        let is_first_check = !std::mem::replace(&mut self.has_counted_segments, true);
        let is_scattered = is_first_check && {
            let count = log.segments().len();
            count > SMALL_SEGMENTS_MAX && log.size_bytes() <= count as u64 * SMALL_SEGMENT_BYTES
        };
        let bytes = &mut self.obsolete_bytes;
        let is_due = is_scattered || *bytes >= least && *bytes >= log.size_bytes() / 3;
        if is_due {
            *bytes = 0;
        }
        is_due.then(|| Arc::clone(log))
    }

    /// Durably lowers or deletes the positions of all groups in `partition`. `log` is the offsets log.
    ///
    /// `limit` holds the consumed log and the highest position that may remain. Positions whose records were replaced are lowered too. If
    /// `limit` is `None`, the positions are deleted.
    pub(super) fn rewind(
        &mut self,
        log: &Arc<Log>,
        partition: &TopicPartition,
        limit: Option<(&Log, Offset)>,
    ) -> Result<()> {
        let mut limit = limit.map(|(consumed, limit)| (ConsumedLog::new(consumed), limit));
        let mut changes = Vec::new();
        for (group, entry) in self.table.get(partition).into_iter().flatten() {
            let Some((consumed, limit)) = &mut limit else {
                changes.push((group.clone(), None));
                continue;
            };
            let lowered = consumed
                .position(group, entry, true)?
                .map(|at| at.min(*limit));
            if let Some(offset) = lowered.filter(|offset| *offset < entry.commit.offset) {
                changes.push((group.clone(), Some(offset)));
            }
        }
        for (group, offset) in changes {
            let mut change = Change::Delete;
            let mut notes = self.notes.tombstones(partition, &group);
            if let (Some((consumed, _)), Some(offset)) = (&mut limit, offset) {
                // `notes` lists the notes to delete. A lowered position keeps three: `MARKS` (what an operator has done), `MEMBERSHIP` (who
                // consumes), and `ACTIVE`, because the active member has already started from the corrected position.
                notes.retain(|(number, _)| ![ACTIVE, MARKS, MEMBERSHIP].contains(number));
                change = self.change_to(consumed, &group, offset)?;
            }
            self.append(log, partition, &group, change, &notes)?;
        }
        // Records are about to be truncated. The active member of a store's group may have read them, so delete its `ACTIVE` note. It then
        // starts again from its commits.
        if limit.is_some_and(|(consumed, limit)| limit < consumed.end_offset()) {
            let note = (ACTIVE, None);
            let groups = self
                .table
                .get(partition)
                .into_iter()
                .flat_map(BTreeMap::keys);
            let active: Vec<_> = groups
                .filter(|group| self.notes.tombstones(partition, group).contains(&note))
                .cloned()
                .collect();
            let notes = [note];
            for group in active {
                self.append(log, partition, &group, Change::Keep, &notes)?;
            }
        }
        self.catch_up(log)?;
        // This covers earlier rewinds too: if a power cut undid one, the higher position would return.
        if self.rewound_upto > log.recovery_point().0 {
            log.flush()?;
        }
        Ok(())
    }

    /// Replays the records that the table does not reflect yet.
    pub(super) fn catch_up(&mut self, log: &Arc<Log>) -> Result<()> {
        // A read-only log ends at corruption, which may hide any later commit.
        log.published().check_not_blocked()?;
        let is_same_source =
            self.source.0.as_ptr() == Arc::as_ptr(log) && self.source.1 == log.truncation_count();
        if is_same_source && self.next >= log.end_offset().0 {
            return Ok(());
        }
        // Rebuild the table if the log was replaced or truncated. Also do so if the replay has not reached the active segment, because
        // compaction may have removed a tombstone that it has not seen.
        if !is_same_source || self.next < log.ends().0.segment_base.max(log.start_offset()).0 {
            *self = Self {
                source: (Arc::downgrade(log), log.truncation_count()),
                next: log.start_offset().0,
                ..Self::default()
            };
        }
        let is_one_write = log.end_offset().0 - self.next <= WRITE_RECORDS;
        let options = CursorOptions {
            read_bytes: if is_one_write { WRITE_BYTES } else { 0 },
            control_records: ControlRecords::Show,
            ..CursorOptions::stored()
        };
        let mut cursor = log
            .unwatched_cursor(Offset(self.next), options)
            .without_refresh();
        loop {
            match cursor.next_records(1024) {
                Ok(records) if records.is_empty() => break,
                Ok(records) => {
                    for (index, record) in records.iter().enumerate() {
                        let producer = records
                            .batch_of(index)
                            .map_or(ProducerId::NONE, |b| b.producer_id);
                        if let Err(e) = self.replay(&record, producer) {
                            let place = format!("{} at offset {}", log.partition(), record.offset);
                            self.corruption = Some((record.offset, e.context(place)));
                        }
                    }
                }
                Err(e) => match e.resume_offset().filter(|&resume| resume > self.next) {
                    Some(resume) => self.corruption = Some((Offset(resume), e)),
                    None => return Err(e),
                },
            }
            self.next = cursor.position().0;
        }
        self.next = cursor.position().0;
        Ok(())
    }

    /// Applies one record: a transaction marker, a note, a commit or its tombstone.
    fn replay(&mut self, record: &Record<'_>, producer: ProducerId) -> Result<()> {
        if record.is_control {
            let commits = self.pending.remove(&producer).unwrap_or_default();
            if control::parse_key(record.key)?.control_type == control::COMMIT {
                self.apply_transaction(commits);
            }
            return Ok(());
        }
        let key = record.key.unwrap_or_default();
        let Some((group, partition)) = offset_commit::parse_key(key)? else {
            if let Some((group, partition, number)) = offset_commit::parse_note_key(key) {
                let note = (number, record.value.map(<[u8]>::to_vec));
                self.set_note(&partition, &group, note, record.offset);
            }
            return Ok(());
        };
        let at = record.offset;
        match record.value.map(offset_commit::parse_value).transpose()? {
            Some(commit) if record.is_transactional => {
                let groups = self.pending.entry(producer).or_default().entry(partition);
                groups.or_default().insert(group, Entry::new(commit, at));
            }
            mut commit => {
                // Whether klog wrote this record.
                let is_local = record.headers.eq([LOCAL]);
                // Trust the identity in the metadata only in klog's own records. A Kafka client may commit another offset with the metadata
                // that it has fetched.
                if is_local
                    && let Some(commit) = &mut commit
                    && let Some(identity) = CommitIdentity::parse(commit.metadata.text())
                {
                    commit.metadata = self.share(identity);
                }
                let has_replaced = self.set(&partition, &group, commit, at);
                if is_local {
                    let bytes = key.len() + record.value.map_or(0, <[u8]>::len);
                    self.count_local(bytes, has_replaced);
                }
            }
        }
        Ok(())
    }

    /// Applies a committed transaction. The order of the records decides, not that of the markers, as in compaction.
    fn apply_transaction(&mut self, commits: Table) {
        for (partition, groups) in commits {
            for (group, Entry { commit, at, .. }) in groups {
                let known = self.get(&partition, &group);
                if known.is_none_or(|known| known.at < at) {
                    self.set(&partition, &group, Some(commit), at);
                }
            }
        }
    }

    /// Returns the metadata for `identity`, which equal identities share to save memory.
    fn share(&mut self, identity: CommitIdentity) -> Metadata {
        if let Some(known) = self.identities.get(&identity) {
            return Metadata::Identity(Arc::clone(known));
        }
        let identity = Arc::new(identity);
        self.identities.insert(Arc::clone(&identity));
        Metadata::Identity(identity)
    }

    /// Sets or deletes an entry. Returns whether there was one.
    fn set(
        &mut self,
        partition: &TopicPartition,
        group: &str,
        commit: Option<Commit>,
        at: Offset,
    ) -> bool {
        let groups = self.table.get_mut(partition);
        let known = groups.and_then(|groups| groups.get_mut(group));
        let before = known.as_ref().map(|entry| entry.commit.offset);
        if let Some(Metadata::Identity(replaced)) = known.as_ref().map(|e| &e.commit.metadata)
            // Only this entry and the set refer to it.
            && Arc::strong_count(replaced) == 2
        {
            self.identities.remove(&**replaced);
        }
        // The position is lowered or deleted (`None` is less than any offset).
        if commit.as_ref().map(|commit| commit.offset) < before {
            self.rewound_upto = self.rewound_upto.max(at.saturating_next().0);
        }
        match (commit, known) {
            (Some(commit), Some(known)) => *known = Entry::new(commit, at),
            (Some(commit), None) => {
                let groups = self.table.entry(partition.clone()).or_default();
                groups.insert(group.to_owned(), Entry::new(commit, at));
            }
            (None, _) => {
                for table in self.pending.values_mut().chain([&mut self.table]) {
                    if let Some(groups) = table.get_mut(partition)
                        && groups.remove(group).is_some()
                        && groups.is_empty()
                    {
                        table.remove(partition);
                    }
                }
            }
        }
        before.is_some()
    }

    /// Accounts for a commit of `bytes` that klog wrote. If it replaced another, about as many bytes are obsolete.
    fn count_local(&mut self, bytes: usize, has_replaced: bool) {
        self.is_local = true;
        if has_replaced {
            self.obsolete_bytes += (bytes + COMMIT_BYTES) as u64;
        }
    }

    /// Appends a commit, or a tombstone for `None`, without syncing it. Deletes the group's notes, but a commit keeps
    /// `MARKS` and `MEMBERSHIP`, which outlast a reset of a store's group.
    pub(super) fn write(
        &mut self,
        log: &Log,
        partition: &TopicPartition,
        group: &str,
        position: Option<(&mut ConsumedLog<'_>, Offset)>,
    ) -> Result<()> {
        let mut notes = self.notes.tombstones(partition, group);
        notes.retain(|(number, _)| ![MARKS, MEMBERSHIP].contains(number) || position.is_none());
        let change = position.map_or(Ok(Change::Delete), |(consumed, offset)| {
            self.change_to(consumed, group, offset)
        })?;
        self.append(log, partition, group, change, &notes)
    }

    /// The change that commits `offset`, with the identity of the consumed records.
    pub(super) fn change_to(
        &mut self,
        consumed: &mut ConsumedLog<'_>,
        group: &str,
        offset: Offset,
    ) -> Result<Change> {
        let metadata = consumed
            .identify(offset)?
            .map_or_else(|| Metadata::Text("".into()), |id| self.share(id));
        Ok(Change::Set(Commit {
            offset,
            metadata,
            time: consumed.commit_time(group, offset),
            topic_id: None,
        }))
    }

    /// Appends a change and notes as one batch, without syncing it.
    pub(super) fn append(
        &mut self,
        log: &Log,
        partition: &TopicPartition,
        group: &str,
        change: Change,
        notes: &[Note],
    ) -> Result<()> {
        let (has_commit_record, time, commit) = match change {
            Change::Set(commit) => (true, commit.time, Some(commit)),
            Change::Delete => (true, log.now(), None),
            Change::Keep => (false, log.now(), None),
        };
        self.builder.clear();
        self.scratch.clear();
        if has_commit_record {
            offset_commit::write_key(&mut self.scratch, group, partition);
            let key_bytes = self.scratch.len();
            if let Some(commit) = &commit {
                offset_commit::write_value(&mut self.scratch, commit);
            }
            let (key, value) = self.scratch.split_at(key_bytes);
            let value = commit.is_some().then_some(value);
            self.builder
                .push(time, Some(key), value, [LOCAL].into_iter())?;
        }
        let commit_bytes = self.scratch.len();
        let owner = (group, partition);
        notes::encode(&mut self.builder, owner, notes, time, &mut self.scratch)?;
        let options = AppendOptions::default();
        let done = if self.builder.uncompressed_bytes() > LARGE_BATCH_BYTES {
            // The notes of a million jobs may change together, and only one batch is atomic.
            let mut config = LogConfig::clone(&log.config());
            config.max_message_bytes = u32::MAX;
            let batch = self.builder.finish(&BatchOptions::default())?;
            log.append_encoded(batch, &config, AppendContext::new(&options))?
        } else {
            log.append_records(&mut self.builder, time, AppendContext::new(&options))?
        };
        // Apply the batch to the table directly, if it follows the replayed records. Otherwise the program has appended to the log itself,
        // and the next replay finds both.
        if done.first_offset.0 == self.next {
            if has_commit_record {
                let has_replaced = self.set(partition, group, commit, done.first_offset);
                self.count_local(commit_bytes, has_replaced);
                self.next += 1;
            }
            for note in notes {
                self.set_note(partition, group, note.clone(), Offset(self.next));
                self.next += 1;
            }
        }
        self.note_written(log, done.last_offset)
    }

    /// Applies a note. Nearly every note replaces another, so all count as obsolete.
    fn set_note(&mut self, partition: &TopicPartition, group: &str, note: Note, at: Offset) {
        let key_bytes = 12 + group.len() + partition.topic.len();
        self.obsolete_bytes +=
            (NOTE_BYTES + key_bytes + note.1.as_ref().map_or(0, Vec::len)) as u64;
        self.notes.set(partition, group, note, at);
    }

    /// Records that this manager has written to the log, and raises the high watermark above the commit. Must follow the append of a commit
    /// at the offset `at`.
    pub(super) fn note_written(&mut self, log: &Log, at: Offset) -> Result<()> {
        self.is_written = true;
        if log.high_watermark() <= at {
            log.raise_high_watermark(at.next())?;
        }
        Ok(())
    }
}
