//! The guarantees of docs/reference/size-limits.md, checked after each call of the owner. The model computes the live data by itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use klog::{Error, ErrorKind, Isolation, Log};

use super::model::{Config, Entry, LogModel, State};
use super::rules::{Checked, Rule};
use super::script::{Mode, NULL_KEY, Op};
use super::world::{World, dir_of, partition, topic_of};

/// The fixed cost of a partition.
const PARTITION_BYTES: u64 = 48 << 10;
/// At least what a record takes beside its value, and a batch beside its records.
const RECORD_BYTES: u64 = 32;
const BATCH_BYTES: u64 = 100;
/// The files that a roll and a split add.
const SPLIT_BYTES: u64 = 32 << 10;
/// A producer's entries in two snapshots.
const PRODUCER_BYTES: u64 = 2 * 46;
/// The least that writes which free space may add after the last plain append.
const FREEING_BYTES: u64 = 48 << 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Rank {
    #[default]
    Plain,
    /// Tombstones, or a write that advances a group which holds records.
    Freeing,
    Commit,
}

/// What a call appends to one log.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) log: usize,
    pub(super) bytes: u64,
    pub(super) has_null_key: bool,
}

/// What a call writes. All sizes are upper bounds.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) parts: Vec<Part>,
    /// `None` for either directory.
    pub(super) dir: Option<usize>,
    pub(super) bytes: u64,
    pub(super) rank: Rank,
    pub(super) is_retry: bool,
}

impl Request {
    pub(super) fn new_log(dir: usize, bytes: u64) -> Self {
        Self {
            dir: Some(dir),
            bytes: bytes + PARTITION_BYTES,
            ..Self::default()
        }
    }

    pub(super) fn commit() -> Self {
        Self {
            rank: Rank::Commit,
            ..Self::default()
        }
    }
}

/// What the guarantees remember of a log directory.
#[derive(Default)]
pub(super) struct DirState {
    /// The bytes written since the last plain append. `None` if the present limit has not taken one yet.
    since_append: Option<u64>,
    /// The log, the base offset and the size of each segment that is older than the limit, and too large for the headroom.
    older: Vec<(usize, i64, u64)>,
    /// Whether the directory has been too full for the headroom ever since the limit was set.
    lacks_headroom: bool,
}

/// A directory with no more than this has the headroom to rewrite an ordinary segment.
fn full_bytes(limit: u64) -> u64 {
    limit / 10 * 9
}

/// A log of a deleting topic, and its start offset before a call.
pub(super) struct RingStart {
    log: usize,
    handle: Arc<Log>,
    start: i64,
}

pub(super) fn is_at_limit(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::LogFull | ErrorKind::NoSpace | ErrorKind::RecordListTooLarge
    ) && error.message().contains("klog.dir.max.bytes")
}

fn bytes_of<'e>(entries: impl IntoIterator<Item = &'e Entry>) -> u64 {
    let mut batch = None;
    let bytes = |entry: &Entry| {
        let is_first = batch.replace(entry.batch) != Some(entry.batch);
        // A codec adds a little to random bytes.
        (entry.size + entry.size / 1000) as u64 + RECORD_BYTES + u64::from(is_first) * BATCH_BYTES
    };
    entries.into_iter().map(bytes).sum()
}

/// The bytes of the records from `start` on that klog may not remove.
fn live_records(model: &LogModel, config: &Config, start: i64) -> u64 {
    if config.is_ring() {
        return 0;
    }
    let batch_of = |offset| {
        model
            .entries
            .get(&offset)
            .map_or(offset, |entry| entry.batch)
    };
    let slowest = config
        .groups()
        .map(|group| batch_of(model.commits[group].acknowledged))
        .min();
    let first = batch_of(start).max(slowest.filter(|_| config.has_policy("delete")).unwrap_or(0));
    let cleanable_below = if config.has_policy("compact") && !model.has_corruption() {
        model
            .readable_end(Isolation::TxnCommitted)
            .min(slowest.unwrap_or(i64::MAX))
    } else {
        0
    };
    let mut keys = BTreeSet::new();
    let live = model
        .entries
        .range(first..)
        .rev()
        .filter(|(offset, entry)| {
            **offset >= cleanable_below
                || entry.marker.is_some()
                || entry.state != State::Committed
                || keys.insert(entry.key)
        });
    bytes_of(live.map(|(_, entry)| entry))
}

impl World {
    fn config_of(&self, log: usize) -> &Config {
        self.configs[topic_of(log)].last().unwrap()
    }

    /// The logs that both the model and the owner have.
    fn present(&self) -> impl Iterator<Item = (usize, &LogModel, Arc<Log>)> {
        self.logs
            .iter()
            .enumerate()
            .filter_map(|(log, model)| Some((log, model.as_ref()?, self.log(log).ok()?)))
    }

    pub(super) fn request(&self, appends: &[(usize, &[Entry])]) -> Request {
        let part = |&(log, entries): &(usize, &[Entry])| Part {
            log,
            bytes: bytes_of(entries),
            has_null_key: entries.iter().any(|e| e.key == NULL_KEY),
        };
        let deletes_keys = |&(log, entries): &(usize, &[Entry])| {
            self.config_of(log).has_policy("compact")
                && entries.iter().all(|e| e.size == 0 && e.key != NULL_KEY)
        };
        let is_marker = appends[0].1.iter().any(|entry| entry.marker.is_some());
        let parts: Vec<_> = appends.iter().map(part).collect();
        Request {
            dir: self.log(appends[0].0).ok().map(|log| dir_of(&log)),
            bytes: parts.iter().map(|part| part.bytes).sum(),
            rank: if is_marker || appends.iter().all(deletes_keys) {
                Rank::Freeing
            } else {
                Rank::Plain
            },
            is_retry: false,
            parts,
        }
    }

    /// Whether a log is in `dir`, and keeps records there for the first group alone.
    pub(super) fn is_held_by_first_group(&self, log: usize, dir: usize) -> bool {
        self.config_of(log).groups().eq([0])
            && self.logs[log]
                .as_ref()
                .is_some_and(|model| model.dir == dir)
    }

    pub(super) fn set_limit(&mut self, limit: u64) -> Checked {
        // The close may compact, and so merge segments.
        let logs: Vec<_> = self
            .present()
            .map(|(log, model, handle)| (log, model.dir, handle))
            .collect();
        self.close()?;
        // Such a directory may lack the headroom even for a small segment.
        let is_crowded = [0, 1].map(|dir| self.machine.du(dir) > limit * 3 / 4);
        let mut dirs = [0, 1].map(|dir| DirState {
            lacks_headroom: self.machine.du(dir) > full_bytes(limit),
            ..DirState::default()
        });
        for (log, dir, handle) in logs {
            let segments = handle.segments();
            let sizes = segments
                .iter()
                .map(|s| (log, s.base_offset().0, s.size_bytes()));
            dirs[dir]
                .older
                .extend(sizes.filter(|(.., bytes)| *bytes > limit / 16 || is_crowded[dir]));
        }
        (self.limit, self.dirs) = (Some(limit), dirs);
        Ok(())
    }

    /// By how much a directory may have exceeded its limit in this step, to split a segment that is older than the limit.
    pub(super) fn split_allowance(&mut self, dir: usize) -> u64 {
        let mut older = std::mem::take(&mut self.dirs[dir].older);
        let count = older.len() as u64;
        let largest = older.iter().map(|(.., bytes)| *bytes).max();
        older.retain(|&(log, base, bytes)| {
            self.log(log).is_ok_and(|log| {
                log.segments()
                    .iter()
                    .any(|s| s.base_offset().0 == base && s.size_bytes() >= bytes)
            })
        });
        self.dirs[dir].older = older;
        // The new segments have indexes of their own.
        largest.map_or(0, |bytes| bytes + bytes / 8 + count * SPLIT_BYTES)
    }

    /// By how much a rewrite may briefly have exceeded the limit in this step. Until the older data has shrunk, no segment can be
    /// rewritten within the limit, however often it was rewritten before.
    pub(super) fn rewrite_allowance(&mut self, dir: usize) -> u64 {
        let Some(limit) = self.limit.filter(|_| self.dirs[dir].lacks_headroom) else {
            return 0;
        };
        self.dirs[dir].lacks_headroom = self.machine.du(dir) > full_bytes(limit);
        limit / 16 + SPLIT_BYTES
    }

    fn live_bytes(&self, dir: usize) -> u64 {
        let bytes = |(log, model, handle): (usize, &LogModel, Arc<Log>)| {
            let quarantine = self
                .machine
                .disk
                .bytes_used_below(&handle.dir().join("klog-quarantine"));
            PARTITION_BYTES
                + quarantine
                + model.single_producers * PRODUCER_BYTES
                + live_records(model, self.config_of(log), handle.start_offset().0)
        };
        // The first partition is the offsets log.
        PARTITION_BYTES
            + self
                .present()
                .filter(|(.., handle)| dir_of(handle) == dir)
                .map(bytes)
                .sum::<u64>()
    }

    pub(super) fn note_live_bytes(&mut self) {
        if self.limit.is_some() && self.has(Mode::FullSize) && self.running.request.bytes > 0 {
            self.running.earlier_live_bytes = [0, 1].map(|dir| self.most_live_bytes(dir));
        }
    }

    /// The most that a directory has had during the running operation, as far as that is known.
    fn most_live_bytes(&self, dir: usize) -> u64 {
        self.live_bytes(dir)
            .max(self.running.earlier_live_bytes[dir])
    }

    /// The logs that lose unread records only to the limit.
    pub(super) fn ring_starts(&self) -> Vec<RingStart> {
        let is_ring = |&log: &usize| {
            self.limit.is_some()
                && self.logs[log].is_some()
                && self.configs[topic_of(log)].iter().all(|config| {
                    config.is_ring()
                        && config
                            .limit("retention.bytes")
                            .or(config.limit("retention.ms"))
                            .is_none()
                })
        };
        let start = |log| {
            self.log(log).ok().map(|handle| RingStart {
                log,
                start: handle.start_offset().0,
                handle,
            })
        };
        (0..self.logs.len())
            .filter(is_ring)
            .filter_map(start)
            .collect()
    }

    /// The records in `offsets` that only the limit may delete.
    fn unread(&self, log: usize, offsets: std::ops::Range<i64>) -> impl Iterator<Item = &Entry> {
        let (model, config) = (self.logs[log].as_ref().unwrap(), self.config_of(log));
        let first = offsets.start.max(model.deletable_below).min(offsets.end);
        model
            .entries
            .range(first..offsets.end)
            .map(|(_, entry)| entry)
            .filter(move |entry| {
                entry.is_due(Isolation::LogEnd)
                    && (config.groups().next().is_none() || config.holds(entry, &self.consumed))
            })
    }

    pub(super) fn check_guarantees(
        &mut self,
        rings: &[RingStart],
        error: Option<&Error>,
    ) -> Checked {
        let Some(limit) = self.limit else {
            return Ok(());
        };
        let refusal = error.filter(|e| is_at_limit(e));
        if self.running.inner_count == 0 && self.running.request.dir.is_some() {
            (0..2).try_for_each(|dir| self.check_losses(limit, dir, rings, refusal))?;
        }
        let request = &self.running.request;
        match (refusal, request.dir) {
            (Some(e), _) => self.check_refusal(limit, e)?,
            (None, Some(dir)) if error.is_none() && !request.is_retry => {
                let since = &mut self.dirs[dir].since_append;
                *since = match request.rank {
                    Rank::Plain
                        if matches!(self.running.ops[0], Op::Stream(..))
                            && !request.parts.is_empty() =>
                    {
                        Some(0)
                    }
                    _ => since.map(|bytes| bytes + 2 * request.bytes),
                };
            }
            _ => {}
        }
        Ok(())
    }

    fn check_refusal(&self, limit: u64, error: &Error) -> Checked {
        let Request {
            dir, bytes, rank, ..
        } = self.running.request;
        if rank == Rank::Commit {
            return Rule::SizeLimit.broken(format!("a commit is refused: {error}"));
        }
        if !self.has(Mode::FullSize) {
            return Ok(());
        }
        let names_holder = || {
            self.present().any(|(log, ..)| {
                error
                    .message()
                    .contains(&format!("topic {} holds", partition(log).topic))
            })
        };
        if error.kind() == ErrorKind::LogFull
            && !names_holder()
            && !error.message().contains("partitions")
        {
            return Rule::SizeLimit.broken(format!(
                "a refusal does not say what holds the space: {error}"
            ));
        }
        let since = dir.and_then(|dir| self.dirs[dir].since_append);
        if rank == Rank::Freeing && since.is_some_and(|since| since + 2 * bytes <= FREEING_BYTES) {
            return Rule::SizeLimit.broken(format!(
                "a write of {bytes} bytes that frees space is refused: {error}"
            ));
        }
        // A move also writes what is appended to its log meanwhile.
        let bytes = match self.running.ops[..] {
            [Op::Move(log, _), _, ..] => bytes.max(self.log(log).map_or(0, |log| log.size_bytes())),
            _ => bytes,
        };
        let live = match dir {
            // A log that is being moved takes space in both directories.
            _ if self.running.inner_count > 0
                && self.running.ops.iter().any(|op| matches!(op, Op::Move(..))) =>
            {
                self.most_live_bytes(0) + self.most_live_bytes(1)
            }
            Some(dir) => self.most_live_bytes(dir),
            None => self.most_live_bytes(0).max(self.most_live_bytes(1)),
        };
        if live + 2 * bytes <= limit / 2 {
            return Rule::SizeLimit.broken(format!(
                "{bytes} bytes are refused with {live} live: {error}"
            ));
        }
        Ok(())
    }

    /// Checks the unread records that a directory has lost during a call.
    fn check_losses(
        &self,
        limit: u64,
        dir: usize,
        rings: &[RingStart],
        refusal: Option<&Error>,
    ) -> Checked {
        let rings = rings.iter().filter(|ring| dir_of(&ring.handle) == dir);
        // Compaction in the same call may have removed the records of other logs first.
        let lost = rings
            .clone()
            .filter(|ring| !self.config_of(ring.log).has_policy("compact"))
            .filter_map(|ring| {
                let newest = self
                    .unread(ring.log, ring.start..ring.handle.start_offset().0)
                    .last()?;
                Some((newest.timestamp, ring.log))
            });
        let Some((newest, log)) = lost.max() else {
            return Ok(());
        };
        let broken =
            |why| Rule::SizeLimit.broken(format!("{} loses unread records {why}", partition(log)));
        if let Some(e) = refusal {
            return broken(format!("to a refused write: {e}"));
        }
        if !self.has(Mode::FullSize) {
            return Ok(());
        }
        let (left, bytes) = (self.machine.du(dir), self.running.request.bytes);
        if left + self.logs.len() as u64 * PARTITION_BYTES + 2 * bytes < limit / 2 {
            return broken(format!(
                "until {left} of {limit} bytes are left, for a write of {bytes}"
            ));
        }
        let older = |ring: &RingStart| {
            let kept = self.unread(ring.log, ring.handle.start_offset().0..i64::MAX);
            kept.filter(|entry| entry.timestamp < newest)
                .map(|entry| entry.bytes)
                .sum::<u64>()
        };
        match rings
            .filter(|ring| !self.config_of(ring.log).has_policy("compact"))
            .map(older)
            .sum::<u64>()
        {
            // A partition with one segment loses its older half at once.
            older if older > limit / 2 => broken(format!("while {older} bytes of older ones stay")),
            _ => Ok(()),
        }
    }
}
