//! One local log on its way to one partition of the cluster.

use std::sync::Arc;

use klog::error::{Error, ErrorKind, Result};
use klog::io::RealFs;
use klog::log::{ControlRecords, CursorOptions, Log};
use klog::types::{Offset, TopicPartition};

use super::args::PushArgs;
use super::fault::Outcome;
use super::fingerprint::{Fingerprint, committed_cursor};
use super::ledger::Progress;
use super::sender::Sender;

const RECORDS_AT_ONCE: usize = 1000;
/// What a record counts for besides its key, value and headers.
const RECORD_BYTES: usize = 32;

pub(super) struct Stream {
    pub(super) log: Arc<Log>,
    pub(super) target: TopicPartition,
    pub(super) progress: Progress,
    /// Whether `progress` differs from what the cluster has stored.
    pub(super) is_dirty: bool,
    /// The records sent in the current transaction.
    pub(super) records: u64,
}

impl Stream {
    pub(super) fn new(log: Arc<Log>, args: &PushArgs) -> Result<Self> {
        let TopicPartition { topic, partition } = log.partition();
        let renamed = args.rename.iter().find(|(from, _)| **from == **topic);
        let target = TopicPartition::new(renamed.map_or(&**topic, |(_, to)| to), *partition);
        let id = klog::manager::stored_log_id(&RealFs, &log.dir())?.or(log.topic_id());
        let progress = Progress {
            log_id: id.map(|id| format!("{id}.{partition}")),
            next: log.start_offset(),
            last: None,
            target_next: 0,
        };
        Ok(Self {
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

    /// Continues from stored progress, provided that the log and the target, which ends at `target_end`, still match it.
    pub(super) fn resume(
        &mut self,
        stored: &Progress,
        target_end: i64,
        resume_at: &[(Option<TopicPartition>, Offset)],
    ) -> Result<()> {
        let (own_id, name) = (self.progress.log_id.clone(), self.log.partition());
        let why = if stored.log_id.is_some() && stored.log_id != own_id {
            Some(format!(
                "the log was re-created after it was pushed up to offset {} (if this is another machine with the same host name and path, pass --source NAME)",
                stored.next
            ))
        } else if target_end < stored.target_next {
            Some(format!(
                "{} was re-created or truncated in the cluster: it ends at offset {target_end}, but had reached {}",
                self.target, stored.target_next
            ))
        } else {
            self.mismatch(stored)?
        };
        let Some(why) = why else {
            self.progress = Progress {
                log_id: own_id,
                ..stored.clone()
            };
            self.is_dirty = false;
            return self.rewind_to_unsent();
        };
        let chosen = resume_at
            .iter()
            .filter(|(only, _)| only.as_ref().is_none_or(|only| only == name));
        let Some((_, offset)) = chosen
            .max_by_key(|(only, _)| only.is_some())
            .filter(|(_, offset)| *offset <= self.log.end_offset())
        else {
            return Err(self.refusal(&why));
        };
        self.progress.next = self.progress.next.max(*offset);
        eprintln!(
            "klog: warning: {name}: {why}; continuing at offset {}",
            self.progress.next
        );
        Ok(())
    }

    /// Only markers and aborted records were passed after the last sent record. If they were lost and their offsets
    /// reused, the records now stored there are unsent.
    fn rewind_to_unsent(&mut self) -> Result<()> {
        let from = self
            .progress
            .last
            .map(|last| last.offset.next().max(self.log.start_offset()));
        if let Some(from) = from.filter(|from| *from < self.progress.next)
            && let Some(found) =
                super::fingerprint::in_range(&self.log, from..self.progress.next).next()
        {
            self.progress.next = found?.offset;
        }
        Ok(())
    }

    /// As [`Self::check`]. It also reads on, which fails if corruption hides later records.
    pub(super) fn check_idle(&mut self) -> Result<()> {
        self.check()?;
        let read = committed_cursor(&self.log, self.progress.next)
            .next_records(1)
            .map(drop);
        read.map_err(|e| e.context(self.log.partition()))
    }

    /// Fails if the log no longer continues from what was sent.
    fn check(&mut self) -> Result<()> {
        match self.mismatch(&self.progress)? {
            Some(why) => Err(self.refusal(&why)),
            None => self.rewind_to_unsent(),
        }
    }

    fn mismatch(&self, progress: &Progress) -> Result<Option<String>> {
        let (start, next, end) = (
            self.log.start_offset(),
            progress.next,
            self.log.end_offset(),
        );
        if next < start {
            return Ok(Some(format!(
                "offsets {next}..{} were deleted locally before they were pushed",
                start.0 - 1
            )));
        }
        if next > end {
            return Ok(Some(format!(
                "the log was truncated or lost an unflushed tail: it ends at offset {end}, but was pushed up to {next}"
            )));
        }
        progress.last.map_or(Ok(None), |last| self.replaced(last))
    }

    /// Reports another record at the offset of `sent`. No record there means retention or compaction.
    fn replaced(&self, sent: Fingerprint) -> Result<Option<String>> {
        let options = CursorOptions {
            control_records: ControlRecords::Show,
            ..CursorOptions::default()
        };
        let found = match self.log.cursor(sent.offset, options).next_records(1) {
            Err(_) if sent.offset < self.log.start_offset() => None,
            records => records?.get(0).as_ref().map(Fingerprint::local),
        };
        let other = found.filter(|found| found.offset == sent.offset && *found != sent);
        Ok(other.map(|_| format!("the log was truncated or lost an unflushed tail: offset {} is no longer the record that was pushed", sent.offset)))
    }

    fn refusal(&self, why: &str) -> Error {
        let (name, start, end) = (
            self.log.partition(),
            self.log.start_offset(),
            self.log.end_offset(),
        );
        let text = format!(
            "{name}: {why}. To send all that the log holds, pass --resume-at {name}=start; or name an offset from {start} to {end}"
        );
        Error::new(ErrorKind::LogEndMismatch, text)
    }

    /// Sends records until they exceed `quota` bytes. Returns their bytes.
    pub(super) fn send(&mut self, sender: &Sender, quota: usize) -> Outcome<usize> {
        self.check()?;
        let (end, mut bytes) = (self.log.last_stable_offset(), 0);
        let mut cursor = committed_cursor(&self.log, self.progress.next);
        // The last record of each read from the file. The owner may truncate and rewrite the log between two reads.
        let mut seams = Vec::from_iter(self.progress.last);
        self.is_dirty = true;
        while bytes <= quota {
            let records = match cursor.next_records(RECORDS_AT_ONCE) {
                Ok(records) => records,
                Err(e) => {
                    return Err(self
                        .check()
                        .err()
                        .unwrap_or_else(|| e.context(self.log.partition()))
                        .into());
                }
            };
            let mut last = None;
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
                last = Some(record);
                if bytes > quota {
                    break;
                }
            }
            let Some(last) = last.as_ref().map(Fingerprint::local) else {
                self.progress.next = self.progress.next.max(end);
                break;
            };
            (self.progress.last, self.progress.next) = (Some(last), last.offset.next());
            seams.extend((!cursor.has_read_ahead()).then_some(last));
            sender.poll();
        }
        for seam in seams {
            if let Some(why) = self.replaced(seam)? {
                return Err(self.refusal(&why).into());
            }
        }
        Ok(bytes)
    }
}
