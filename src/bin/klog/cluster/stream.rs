//! One local log on its way to one partition of the cluster.

use std::sync::Arc;

use klog::error::{Error, ErrorKind, Result};
use klog::io::RealFs;
use klog::log::{ControlRecords, CursorOptions, Log, RecordSlice};
use klog::types::{Offset, TopicPartition};

use super::args::PushArgs;
use super::continuity::{Continuity, Writers};
use super::fault::{Fault, Outcome};
use super::fingerprint::{Fingerprint, committed_cursor};
use super::ledger::Progress;
use super::sender::Sender;

const RECORDS_AT_ONCE: usize = 1000;
/// What a record counts for besides its key, value and headers.
const RECORD_BYTES: usize = 32;
const LOST: &str = "the log was truncated, restored from a backup or lost an unflushed tail";

/// The values of `--resume-at`: an offset for one log, or for all.
pub(super) type ResumeAt = [(Option<TopicPartition>, Offset)];

/// Why a log does not continue from its progress.
struct Mismatch {
    why: String,
    remedy: Remedy,
}

/// Where a push can continue without repeating or skipping a record.
enum Remedy {
    /// The log start offset: the log or the target is new, or unsent records are gone.
    Start,
    /// The first offset whose record was replaced.
    At(Offset),
    /// Only the user knows where the log lost records.
    Unknown,
}

impl Remedy {
    fn of(self, why: String) -> Mismatch {
        Mismatch { why, remedy: self }
    }
}

pub(super) struct Stream {
    pub(super) log: Arc<Log>,
    pub(super) target: TopicPartition,
    pub(super) progress: Progress,
    /// Whether `progress` differs from what the cluster has stored.
    pub(super) is_dirty: bool,
    /// The records sent in the current transaction.
    pub(super) records: u64,
    writers: Writers,
}

impl Stream {
    pub(super) fn new(log: Arc<Log>, args: &PushArgs) -> Result<Self> {
        let TopicPartition { topic, partition } = log.partition();
        let renamed = args.rename.iter().find(|(from, _)| **from == **topic);
        let target = TopicPartition::new(renamed.map_or(&**topic, |(_, to)| to), *partition);
        let own_id = klog::manager::stored_log_id(&RealFs, &log.dir())?;
        let id = own_id.or(log.topic_id());
        let progress = Progress {
            log_id: id.map(|id| format!("{id}.{partition}")),
            next: log.start_offset(),
            last: None,
            epoch: None,
            writer: None,
            target_next: 0,
            target_id: None,
        };
        Ok(Self {
            writers: Writers::new(&log, own_id),
            log,
            target,
            progress,
            is_dirty: true,
            records: 0,
        })
    }

    /// Its key in the progress topic.
    pub(super) fn key(&self, source: &str) -> String {
        format!("{source} {} {}", self.log.partition(), self.target.topic)
    }

    /// The offsets that can be sent now, including markers and aborted records.
    pub(super) fn unsent(&self) -> i64 {
        (self.log.last_stable_offset() - self.progress.next).max(0)
    }

    /// Reads the writer history, and refreshes the log until both describe the same moment.
    pub(super) fn read_writers(&mut self) -> Outcome<()> {
        while self.writers.reload(&self.log)? {
            self.log.refresh(None).map_err(Fault::of_refresh)?;
        }
        Ok(())
    }

    /// Whether only the last record can show that the log still continues from what was sent.
    pub(super) fn is_unproven(&self) -> bool {
        self.continuity(&self.progress) == Continuity::Unproven
    }

    fn continuity(&self, progress: &Progress) -> Continuity {
        self.writers.compare(progress.next, progress.writer)
    }

    fn move_to(&mut self, next: Offset) {
        (self.progress.next, self.progress.writer) = (next, self.writers.before(next));
    }

    /// Continues from stored progress, provided that the log and the target still match it. `target_end` is `None` if the
    /// topic that the log was pushed to no longer exists.
    pub(super) fn resume(
        &mut self,
        stored: &Progress,
        target_end: Option<i64>,
        resume_at: &ResumeAt,
    ) -> Result<()> {
        let mismatch = if stored.log_id.is_some() && stored.log_id != self.progress.log_id {
            Some(Remedy::Start.of(format!(
                "the log was re-created after it was pushed up to offset {} (if this is another directory or machine, give it its own --source NAME)",
                stored.next
            )))
        } else if target_end.unwrap_or(0) < stored.target_next {
            let now = target_end.map_or("the original topic no longer exists".to_owned(), |end| {
                format!("it ends at offset {end}")
            });
            Some(Remedy::Start.of(format!(
                "{} was re-created or truncated in the cluster: {now}, but had reached offset {}",
                self.target, stored.target_next
            )))
        } else {
            self.mismatch(stored)?
        };
        let Some(mismatch) = mismatch else {
            if self.named_in(resume_at).is_some_and(|at| at != stored.next) {
                eprintln!(
                    "klog: warning: {}: --resume-at is ignored, because the log matches its progress and continues at offset {}. To send it again, pass a new --source NAME",
                    self.log.partition(),
                    stored.next
                );
            }
            self.progress = Progress {
                log_id: self.progress.log_id.take(),
                target_id: self.progress.target_id,
                ..stored.clone()
            };
            self.is_dirty = self.progress != *stored;
            return self.rewind_to_unsent();
        };
        let for_all = resume_at.iter().rfind(|(only, _)| only.is_none());
        match self
            .named_in(resume_at)
            .or(for_all.map(|(_, offset)| *offset))
        {
            Some(offset) => self.continue_at(offset, &mismatch),
            None => Err(self.refusal(&mismatch)),
        }
    }

    /// Starts a log for which the cluster has no progress.
    pub(super) fn begin(&mut self, resume_at: &ResumeAt) -> Result<()> {
        self.move_to(self.progress.next);
        let (name, start) = (self.log.partition(), self.progress.next);
        if let Some(offset) = self.named_in(resume_at) {
            let why = "the cluster has no progress for it".to_owned();
            return self.continue_at(offset, &Remedy::Start.of(why));
        }
        if self.log.topic_id().is_some() && self.log.topic_id() == self.progress.target_id {
            return Err(Error::invalid_argument(format!(
                "{name} is a copy of {} in this cluster (the topic ids are equal), so a push would repeat its records. Name only the other topics, use --rename, or pass --resume-at {name}=OFFSET with the first offset to send",
                self.target
            )));
        }
        if start > Offset::ZERO {
            eprintln!(
                "klog: warning: {name}: the offsets before {start} were deleted locally before the first push"
            );
        }
        Ok(())
    }

    fn named_in(&self, resume_at: &ResumeAt) -> Option<Offset> {
        let name = Some(self.log.partition());
        let found = resume_at.iter().rfind(|(only, _)| only.as_ref() == name);
        found.map(|(_, offset)| *offset)
    }

    fn continue_at(&mut self, offset: Offset, mismatch: &Mismatch) -> Result<()> {
        let (why, start, end) = (&mismatch.why, self.progress.next, self.log.end_offset());
        let name = self.log.partition().clone();
        if offset > end {
            let text = format!("{name}: {why}; --resume-at {offset} is beyond the log end {end}");
            return Err(Error::new(ErrorKind::LogEndMismatch, text));
        }
        self.move_to(start.max(offset));
        let first_unsent = match mismatch.remedy {
            Remedy::Start => start,
            Remedy::At(first) => first.max(start),
            Remedy::Unknown => offset,
        };
        let skipped = if first_unsent < offset {
            format!(", without sending offsets {first_unsent}..{}", offset + -1)
        } else {
            String::new()
        };
        eprintln!(
            "klog: warning: {name}: {why}; continuing at offset {}{skipped}",
            self.progress.next
        );
        Ok(())
    }

    /// Only markers and aborted records were passed after the last sent record. If they were lost and their offsets
    /// reused, the records now stored there are unsent.
    fn rewind_to_unsent(&mut self) -> Result<()> {
        if let Some(reused) = self.reused_after_last(&self.progress) {
            self.move_to(reused);
        }
        let from = self
            .progress
            .last
            .map(|last| last.offset.next().max(self.log.start_offset()));
        if let Some(from) = from.filter(|from| *from < self.progress.next)
            && let Some(found) =
                super::fingerprint::in_range(&self.log, from..self.progress.next).next()
        {
            self.move_to(found?.offset);
        }
        Ok(())
    }

    /// The first reused offset, if every sent record is before it.
    fn reused_after_last(&self, progress: &Progress) -> Option<Offset> {
        match (self.continuity(progress), progress.last) {
            (Continuity::Broken(Some(reused)), Some(last)) if last.offset < reused => Some(reused),
            _ => None,
        }
    }

    /// As [`Self::check`]. It also reads on, which fails if corruption hides later records.
    pub(super) fn check_idle(&mut self) -> Outcome<()> {
        self.read_writers()?;
        self.check()?;
        let read = committed_cursor(&self.log, self.progress.next)
            .next_records(1)
            .map(drop);
        match read {
            Err(e) if e.is_log_truncation() => self.check_idle(),
            read => Ok(read.map_err(|e| self.unreadable(e))?),
        }
    }

    /// Fails if the log no longer continues from what was sent.
    fn check(&mut self) -> Result<()> {
        match self.mismatch(&self.progress)? {
            Some(mismatch) => Err(self.refusal(&mismatch)),
            None => self.rewind_to_unsent(),
        }
    }

    fn mismatch(&self, progress: &Progress) -> Result<Option<Mismatch>> {
        let (start, next, end) = (
            self.log.start_offset(),
            self.reused_after_last(progress).unwrap_or(progress.next),
            self.log.end_offset(),
        );
        if next < start {
            return Ok(Some(Remedy::Start.of(format!(
                "offsets {next}..{} were deleted locally before they were pushed",
                start.0 - 1
            ))));
        }
        let why = if next > end {
            Some(format!(
                "{LOST}: it ends at offset {end}, but was pushed up to {next}"
            ))
        } else {
            let replaced = |last| self.replaced(last, progress.epoch);
            progress.last.map_or(Ok(None), replaced)?
        };
        Ok(self.rewritten(progress, why))
    }

    /// Adds to `why` what the writer history shows.
    fn rewritten(&self, progress: &Progress, why: Option<String>) -> Option<Mismatch> {
        let (Continuity::Broken(from), None) =
            (self.continuity(progress), self.reused_after_last(progress))
        else {
            return why.map(|why| Remedy::Unknown.of(why));
        };
        let why = why.unwrap_or_else(|| {
            format!(
                "{LOST}: offset {} was written again after it was pushed",
                progress.next + -1
            )
        });
        Some(match from {
            Some(from) => {
                Remedy::At(from).of(format!("{why}; the new records start at offset {from}"))
            }
            None => Remedy::Unknown.of(why),
        })
    }

    /// Reports another record at the offset of `sent`. No record there means retention or compaction.
    fn replaced(&self, sent: Fingerprint, epoch: Option<i32>) -> Result<Option<String>> {
        let options = CursorOptions {
            control_records: ControlRecords::Show,
            ..CursorOptions::default()
        };
        let found = match self.log.cursor(sent.offset, options).next_records(1) {
            Err(e) if e.is_log_truncation() => return self.replaced(sent, epoch),
            Err(_) if sent.offset < self.log.start_offset() => None,
            records => identify(&records?, 0),
        };
        let other = found.filter(|&(found, found_epoch)| {
            found.offset == sent.offset
                && (found != sent || epoch.is_some_and(|epoch| epoch != found_epoch))
        });
        Ok(other.map(|_| {
            format!(
                "{LOST}: offset {} is no longer the record that was pushed",
                sent.offset
            )
        }))
    }

    fn refusal(&self, Mismatch { why, remedy }: &Mismatch) -> Error {
        let (name, start, end) = (
            self.log.partition(),
            self.log.start_offset(),
            self.log.end_offset(),
        );
        let remedy = match remedy {
            Remedy::Start => {
                format!("To send all that the log holds, pass --resume-at {name}=start")
            }
            Remedy::At(first) => {
                format!("To send them, pass --resume-at {name}={}", end.min(*first))
            }
            Remedy::Unknown => format!(
                "Pass --resume-at {name}=OFFSET with the first lost offset, from {start} to {end}; after a restore, that is the end offset of the backup. A lower offset repeats records, and a higher one skips records. If this directory is a clone, give it its own --source NAME"
            ),
        };
        Error::new(
            ErrorKind::LogEndMismatch,
            format!("{name}: {why}. {remedy}"),
        )
    }

    /// The offset that a reader's error names is no value for `--resume-at`: the records before it may be unsent.
    fn unreadable(&self, error: Error) -> Error {
        let name = self.log.partition();
        if error.kind() == ErrorKind::CorruptMessage {
            error.context(format_args!(
                "{name} (run `klog repair --salvage`, then push again without --resume-at)"
            ))
        } else {
            error.context(name)
        }
    }

    /// Sends records until they exceed `quota` bytes. Returns their bytes.
    pub(super) fn send(&mut self, sender: &Sender, quota: usize) -> Outcome<usize> {
        self.read_writers()?;
        self.check()?;
        let (end, mut bytes) = (self.log.last_stable_offset(), 0);
        let mut cursor = committed_cursor(&self.log, self.progress.next);
        // The last record of each read from the file. The owner may truncate and rewrite the log between two reads.
        let mut seams = Vec::from_iter(self.progress.last.map(|last| (last, self.progress.epoch)));
        self.is_dirty = true;
        while bytes <= quota {
            let records = match cursor.next_records(RECORDS_AT_ONCE) {
                Ok(records) => records,
                Err(e) if e.is_log_truncation() => {
                    self.read_writers()?;
                    self.check()?;
                    break;
                }
                Err(e) => {
                    return Err(self
                        .check()
                        .err()
                        .unwrap_or_else(|| self.unreadable(e))
                        .into());
                }
            };
            let mut sent = 0;
            for record in records.iter() {
                sender.send(&self.target, &record)?;
                let len = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
                bytes += RECORD_BYTES + len(record.key) + len(record.value);
                let of_headers: usize = record
                    .headers
                    .map(|header| RECORD_BYTES + header.key.len() + len(header.value))
                    .sum();
                bytes += of_headers;
                sender.account(len(record.key) + of_headers)?;
                self.records += 1;
                sent += 1;
                if bytes > quota {
                    break;
                }
            }
            let Some((last, epoch)) = identify(&records, sent.max(1) - 1) else {
                self.move_to(self.progress.next.max(end));
                break;
            };
            (self.progress.last, self.progress.epoch) = (Some(last), Some(epoch));
            self.move_to(last.offset.next());
            seams.extend((!cursor.has_read_ahead()).then_some((last, Some(epoch))));
            sender.poll();
        }
        self.read_writers()?;
        let replaced = seams
            .into_iter()
            .find_map(|(seam, epoch)| self.replaced(seam, epoch).transpose());
        match self.rewritten(&self.progress, replaced.transpose()?) {
            Some(mismatch) => Err(self.refusal(&mismatch).into()),
            None => Ok(bytes),
        }
    }
}

/// The fingerprint and the leader epoch of a record.
fn identify(records: &RecordSlice<'_>, index: usize) -> Option<(Fingerprint, i32)> {
    let epoch = records.batch_of(index)?.leader_epoch;
    Some((Fingerprint::local(&records.get(index)?), epoch.0))
}
