//! Reads a log and hands its records to the sender.

use std::ops::Range;

use klog::unstable::format::record::Record;
use klog::{Error, ErrorKind, Offset, TimestampMs};

use super::{Stream, identify};
use crate::cluster::fault::Outcome;
use crate::cluster::fingerprint::committed_cursor;
use crate::cluster::sender::Sender;
use crate::cluster::tombstones::{self, Misses};
use crate::commands::push::refusal::{Skipped, Suspect, foresee};
use crate::signals;

const RECORDS_AT_ONCE: usize = 1000;
/// What a record counts for besides its key, value and headers.
const RECORD_BYTES: usize = 32;

/// How a stream sends in one transaction.
pub(crate) struct Sending<'a> {
    pub(crate) sender: &'a Sender,
    /// It stops after the record that exceeds this many bytes.
    pub(crate) quota: usize,
    /// Whether the target is known to be compacted.
    pub(crate) needs_key: bool,
    /// Whether a refused record is skipped. Otherwise the stream is stuck at it.
    pub(crate) skips: bool,
    /// The same for the records that a queue's compaction has removed.
    pub(crate) skips_deleted: bool,
    pub(crate) misses: &'a Misses,
}

impl Stream {
    /// Checks that the log still continues from what was sent. It also reads on, to find corruption that hides later records.
    pub(crate) fn check_idle(&mut self) -> Outcome<()> {
        self.check()?;
        match committed_cursor(&self.log, self.progress.next).next_records(1) {
            Err(e) if e.is_log_truncation() => return self.check_idle(),
            Err(_) if self.progress.next < self.log.start_offset() => return self.check(),
            Err(e) => self.stop_reading(e),
            Ok(_) => {}
        }
        Ok(())
    }

    /// The offset that a reader's error names is no value for `--resume-at`: the records before it may be unsent.
    pub(super) fn stop_reading(&mut self, error: Error) {
        let name = self.log.partition();
        self.problems.stuck = Some(if error.kind() == ErrorKind::CorruptMessage {
            error.context(format_args!(
                "{name} (run `klog repair --salvage`, then push again without --resume-at)"
            ))
        } else {
            error.context(name)
        });
    }

    /// Sends the next records, and returns their bytes. If it gets stuck, the records before that can still be committed.
    pub(crate) fn send(&mut self, sending: &Sending<'_>) -> Outcome<usize> {
        self.check()?;
        let (log, from) = (self.log.clone(), self.progress.next);
        let (end, mut bytes) = (self.end(), 0);
        let suspect = self.problems.suspect.as_ref();
        let mut limit = suspect
            .map_or(Offset::MAX, |suspect| suspect.limit(from))
            .min(self.state.bound);
        let (mut cursor, mut skipped) =
            (committed_cursor(&log, from), Skipped::new(log.partition()));
        // The last record of each read from the file. The owner may truncate and rewrite the log between two reads.
        let mut seams = Vec::from_iter(self.progress.last.map(|last| (last, self.progress.epoch)));
        let complete_at = self.progress.last.map(|last| {
            self.progress
                .complete_at
                .unwrap_or(TimestampMs(last.timestamp))
        });
        let is_at_risk = self.state.timers.is_none()
            && complete_at.is_some_and(|time| tombstones::is_at_risk(&log, time));
        if self.state.map.is_some() {
            sending.sender.track(&self.target);
        }
        self.is_dirty = true;
        while bytes <= sending.quota
            && self.progress.next < limit
            && self.problems.stuck.is_none()
            && !self.must_restart_timers()
            && !signals::is_pending()
        {
            let records = match cursor.next_records(RECORDS_AT_ONCE) {
                Ok(records) => records,
                Err(e) => {
                    let position = self.progress.next;
                    self.check()?;
                    if !e.is_log_truncation() && self.progress.next <= position {
                        self.stop_reading(e);
                    }
                    break;
                }
            };
            if records.is_empty() {
                self.check_gap(is_at_risk, self.progress.next..end, sending);
                if self.may_pass(self.progress.next..end, sending) {
                    self.move_to(self.progress.next.max(end));
                }
                break;
            }
            // The number of records that were sent or skipped, and the offset to continue at.
            let (mut passed, mut next) = (0, self.progress.next);
            for record in records.iter() {
                let gap = next..record.offset.min(self.state.bound);
                self.check_gap(is_at_risk, gap.clone(), sending);
                if !self.may_pass(gap.clone(), sending) {
                    break;
                }
                next = gap.end;
                if next >= limit || bytes > sending.quota {
                    break;
                }
                let suspect = self.problems.suspect.as_ref();
                let verdict = suspect
                    .and_then(|suspect| suspect.verdict_on(&record))
                    .cloned();
                if verdict.is_some() && sending.skips {
                    // Refused records often come in runs, so the next one is tried on its own.
                    limit = next.next();
                    self.problems.suspect = Some(Suspect::new(limit..limit.next()));
                }
                let (all, uncounted) = sizes(&record);
                match verdict.or_else(|| foresee(&record, &self.target, sending.needs_key)) {
                    _ if self.is_foreign_timer(record.key) => {}
                    Some(error) if sending.skips => {
                        self.note_divergence();
                        skipped.add(next, error);
                    }
                    Some(error) => {
                        let text = format!(
                            "{error}. --continue-after refused skips this record of {}",
                            log.partition()
                        );
                        self.problems.stuck = Some(Error::new(error.kind(), text));
                        break;
                    }
                    None => {
                        self.records += 1;
                        sending.sender.send(&self.target, &record)?;
                        sending.sender.account(uncounted)?;
                    }
                }
                (bytes, passed, next) = (bytes + all, passed + 1, next.next());
            }
            let last = usize::checked_sub(passed, 1).and_then(|index| identify(&records, index));
            if let Some((last, epoch)) = last {
                (self.progress.last, self.progress.epoch) = (Some(last), Some(epoch));
                seams.extend((!cursor.has_read_ahead()).then_some((last, Some(epoch))));
            }
            self.move_to(next);
            sending.sender.poll();
        }
        self.check_seams(seams)?;
        Ok(bytes)
    }

    /// `gap` holds no committed record. If a queue's compaction has removed unsent ones there, that counts as `deleted`.
    fn may_pass(&mut self, gap: Range<Offset>, sending: &Sending<'_>) -> bool {
        if gap.is_empty() {
            return true;
        }
        self.note_gap(&gap);
        if self.must_restart_timers() {
            return false;
        }
        if gap.start < self.gaps_known_below {
            return true;
        }
        let compacted = match klog::unstable::inspect::compacted_below(&klog::RealFs, &self.log) {
            Ok(compacted) if gap.start >= compacted => return true,
            Ok(compacted) => compacted,
            Err(e) => {
                self.stop_reading(e);
                return false;
            }
        };
        let why = format!(
            "{}: finished jobs between the offsets {} and {compacted} were deleted locally before they were pushed",
            self.log.partition(),
            gap.start
        );
        if sending.skips_deleted {
            eprintln!("klog: warning: {why}; continuing with the others");
            self.gaps_known_below = compacted;
        } else {
            let text = format!(
                "{why}; --continue-after deleted sends the others, and --local-group keeps later ones"
            );
            self.problems.stuck = Some(Error::new(klog::ErrorKind::OffsetOutOfRange, text));
        }
        sending.skips_deleted
    }

    /// `gap` holds no committed record.
    fn check_gap(&mut self, is_at_risk: bool, gap: Range<Offset>, sending: &Sending<'_>) {
        if is_at_risk && !gap.is_empty() && !self.has_reported_gap {
            self.has_reported_gap = tombstones::report_local_gap(&self.log, gap, sending.misses);
            if self.has_reported_gap {
                self.note_divergence();
            }
        }
    }
}

/// The bytes that a record counts for, and those of its key and headers.
fn sizes(record: &Record<'_>) -> (usize, usize) {
    let len = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
    let of_headers = record
        .headers
        .map(|header| RECORD_BYTES + header.key.len() + len(header.value));
    let uncounted = len(record.key) + of_headers.sum::<usize>();
    (RECORD_BYTES + len(record.value) + uncounted, uncounted)
}
