//! Decides whether a log continues from its progress, and where it resumes if not.

use klog::{ControlRecords, CursorOptions, Error, ErrorKind, Offset, Result, TopicPartition};

use super::{Stream, identify};
use crate::cluster::continuity::Continuity;
use crate::cluster::fault::{Fault, Outcome};
use crate::cluster::fingerprint::{Fingerprint, in_range};
use crate::cluster::ledger::Progress;
use crate::cluster::lineage::{Lineage, LostTail};
use crate::commands::push::args::Loss;

const LOST: &str = "the log was truncated, restored from a backup or lost an unflushed tail";

/// The values of `--resume-at`: an offset for one log, or for all.
pub(crate) type ResumeAt = [(Option<TopicPartition>, Offset)];

/// Why a log does not continue from its progress.
struct Mismatch {
    why: String,
    remedy: Remedy,
}

/// Where a push can continue without repeating or skipping a record.
enum Remedy {
    /// The log start offset: the log or the target is new, or unsent records are gone.
    Start(Loss),
    /// The first offset whose record was lost or replaced.
    At(Offset),
    /// Only the user knows where the log lost records.
    Unknown,
}

impl Remedy {
    fn of(self, why: String) -> Mismatch {
        Mismatch { why, remedy: self }
    }
}

impl Stream {
    /// Whether only the last record can show that the log still continues from what was sent.
    pub(crate) fn is_unproven(&self) -> bool {
        self.continuity(&self.progress) == Continuity::Unproven
    }

    /// Whether the log has what was pushed as `progress`, or is another log.
    pub(crate) fn continues(&self, progress: &Progress) -> bool {
        progress.log_id != self.progress.log_id
            || self.mismatch(progress).is_ok_and(|found| {
                found.is_none_or(|found| matches!(found.remedy, Remedy::Start(_)))
            })
    }

    fn continuity(&self, progress: &Progress) -> Continuity {
        self.writers.compare(progress.next, progress.writer)
    }

    /// Continues from stored progress, provided that the log and the target still match it. `target_end` is `None` if the
    /// topic that the log was pushed to no longer exists. After a mismatch it continues only as `resume_at` or `accepted` say.
    pub(crate) fn resume(
        &mut self,
        stored: &Progress,
        target_end: Option<i64>,
        resume_at: &ResumeAt,
        accepted: &[Loss],
    ) -> Result<()> {
        // After a return to a backup, a worker may have created its dead-letter queue again. If the old one sent nothing, nothing is lost.
        let was_unused = stored.next == Offset::ZERO
            && klog::unstable::is_dead_letter_queue(&self.log.partition().topic);
        let is_other_log =
            !was_unused && stored.log_id.is_some() && stored.log_id != self.progress.log_id;
        if is_other_log && self.is_copy_of_target() && resume_at.is_empty() {
            return Err(self.copy_refusal());
        }
        let mismatch = if is_other_log {
            Some(Remedy::Start(Loss::Recreated).of(format!(
                "the log was re-created after it was pushed up to offset {} (if this is another directory or machine, give it its own --source NAME)",
                stored.next
            )))
        } else if target_end.unwrap_or(0) < stored.target_next {
            let now = target_end.map_or("the original topic no longer exists".to_owned(), |end| {
                format!("it ends at offset {end}")
            });
            Some(Remedy::Start(Loss::Recreated).of(format!(
                "{} was re-created or truncated in the cluster: {now}, but had reached offset {}",
                self.target, stored.target_next
            )))
        } else {
            (self.progress.target_next, self.progress.complete_at) =
                (stored.target_next, stored.complete_at);
            self.progress.lineage.clone_from(&stored.lineage);
            self.mismatch(stored)?
        };
        let Some(mismatch) = mismatch else {
            if self.named_in(resume_at).is_some_and(|at| at != stored.next) {
                self.problems.warnings.push(format!(
                    "{}: --resume-at is ignored, because the log matches its progress and continues at offset {}. To send it again, pass a new --source NAME",
                    self.log.partition(),
                    stored.next
                ));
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
            .or_else(|| self.recovery(&mismatch.remedy, accepted))
        {
            Some(offset) => self.continue_at(offset, &mismatch)?,
            None => return Err(self.refusal(&mismatch)),
        }
        if let Some(lineage) = stored.lineage.clone() {
            let is_from_start = self.progress.next <= self.log.start_offset();
            let lost_from = |from: Offset| LostTail {
                from,
                offsets: (stored.next - from).try_into().unwrap_or(0),
                target_end: stored.target_range().end,
            };
            self.progress.lineage = Some(match mismatch.remedy {
                Remedy::Start(Loss::Deleted) if is_from_start => lineage,
                Remedy::Start(Loss::Recreated) if is_from_start => {
                    Lineage::starting_at(target_end.unwrap_or(0))?.after(lineage)
                }
                Remedy::Start(Loss::Recreated) => {
                    Lineage::unknown_below(target_end.unwrap_or(0))?.after(lineage)
                }
                Remedy::Start(_) => Lineage {
                    has_diverged: true,
                    ..lineage
                },
                Remedy::At(first) => Lineage {
                    has_diverged: lineage.has_diverged
                        || first.max(self.log.start_offset()) < self.progress.next,
                    ..lineage.without(lost_from(first.min(self.progress.next)))?
                },
                Remedy::Unknown => Lineage {
                    has_diverged: true,
                    ..lineage.without(lost_from(self.progress.next))?
                },
            });
        }
        Ok(())
    }

    fn is_copy_of_target(&self) -> bool {
        self.log.topic_id().is_some() && self.log.topic_id() == self.progress.target_id
    }

    fn copy_refusal(&self) -> Error {
        let name = self.log.partition();
        let remedy = match self.log.config().kind() {
            Some(_) => {
                "To continue as the store that was lost, restore it with `klog pull --take-over` before the application writes. Otherwise name"
            }
            None => "Name",
        };
        Error::invalid_argument(format!(
            "{name} is a copy of {} in this cluster (the topic ids are equal), so a push would repeat its records. {remedy} only the other topics, use --rename, or pass --resume-at {name}=OFFSET with the first offset to send",
            self.target
        ))
    }

    /// Where to continue without an operator, if all that was lost is `accepted`.
    fn recovery(&self, remedy: &Remedy, accepted: &[Loss]) -> Option<Offset> {
        let start = self.log.start_offset();
        match *remedy {
            Remedy::Start(loss) => accepted.contains(&loss).then_some(start),
            Remedy::At(first) => (accepted.contains(&Loss::LostTail)
                && (first >= start || accepted.contains(&Loss::Deleted)))
            .then_some(first.min(self.log.end_offset())),
            Remedy::Unknown => None,
        }
    }

    /// Starts a log for which the cluster has no progress.
    pub(crate) fn begin(&mut self, resume_at: &ResumeAt) -> Result<()> {
        self.move_to(self.progress.next);
        self.gaps_known_below = klog::unstable::inspect::compacted_below(&klog::RealFs, &self.log)?;
        let (name, start) = (self.log.partition(), self.progress.next);
        if let Some(offset) = self.named_in(resume_at) {
            let why = "the cluster has no progress for it".to_owned();
            return self.continue_at(offset, &Remedy::Start(Loss::Recreated).of(why));
        }
        if self.is_copy_of_target() {
            return Err(self.copy_refusal());
        }
        if start > Offset::ZERO {
            self.problems.warnings.push(format!(
                "{name}: the offsets before {start} were deleted locally before the first push"
            ));
        }
        Ok(())
    }

    pub(crate) fn named_in(&self, resume_at: &ResumeAt) -> Option<Offset> {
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
        self.gaps_known_below = klog::unstable::inspect::compacted_below(&klog::RealFs, &self.log)?;
        let first_unsent = match mismatch.remedy {
            Remedy::Start(_) => start,
            Remedy::At(first) => first,
            Remedy::Unknown => self.progress.next,
        };
        let skipped = if first_unsent < self.progress.next {
            format!(
                ", without sending offsets {first_unsent}..{}",
                self.progress.next + -1
            )
        } else {
            String::new()
        };
        self.problems.warnings.push(format!(
            "{name}: {why}; continuing at offset {}{skipped}",
            self.progress.next
        ));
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
            && let Some(found) = in_range(&self.log, from..self.progress.next).next()
        {
            match found {
                // Retention has just deleted these offsets.
                Err(e) if e.kind() == ErrorKind::OffsetOutOfRange => {}
                found => self.move_to(found?.offset),
            }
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

    /// Ends the session if the log no longer continues from what was sent. The next one decides what to do.
    pub(super) fn check(&mut self) -> Outcome<()> {
        self.read_writers()?;
        if self.pass_deleted() && self.progress.next < self.log.start_offset() {
            return Ok(());
        }
        let checked = match self.mismatch(&self.progress) {
            Ok(Some(mismatch)) => return Err(self.interruption(&mismatch)),
            Ok(None) => self.rewind_to_unsent(),
            Err(e) => Err(e),
        };
        if let Err(e) = checked {
            self.stop_reading(e);
        }
        Ok(())
    }

    /// Passes the offsets below the bound that retention has deleted, and returns whether it may. A busy queue deletes its finished
    /// jobs sooner than a new session could start.
    fn pass_deleted(&mut self) -> bool {
        let is_intact = !matches!(self.continuity(&self.progress), Continuity::Broken(_));
        let Some(needs) = self
            .state
            .needs
            .as_ref()
            .filter(|needs| needs.skips_deleted && is_intact)
        else {
            return false;
        };
        let deleted = self.progress.next..self.log.start_offset().min(self.state.bound);
        if !deleted.is_empty() {
            eprintln!(
                "klog: warning: {}: offsets {}..{} were deleted locally before they were pushed; continuing at offset {}",
                self.log.partition(),
                deleted.start,
                deleted.end + -1,
                deleted.end
            );
            self.state.is_outdated |= needs.records.has_any_in(&deleted);
            self.is_dirty = true;
            self.move_to(deleted.end);
        }
        true
    }

    /// As [`Self::check`], for records that were just sent.
    pub(super) fn check_seams(&mut self, seams: Vec<(Fingerprint, Option<i32>)>) -> Outcome<()> {
        self.read_writers()?;
        let replaced = seams
            .into_iter()
            .find_map(|(seam, epoch)| self.replaced(seam, epoch).transpose());
        let replaced = replaced.transpose().unwrap_or_else(|e| {
            self.stop_reading(e);
            None
        });
        match self.rewritten(&self.progress, replaced) {
            Some(mismatch) => Err(self.interruption(&mismatch)),
            None => Ok(()),
        }
    }

    fn interruption(&self, mismatch: &Mismatch) -> Fault {
        Fault::Transient(format!("{}: {}", self.log.partition(), mismatch.why))
    }

    fn mismatch(&self, progress: &Progress) -> Result<Option<Mismatch>> {
        let (start, next, end) = (
            self.log.start_offset(),
            self.reused_after_last(progress).unwrap_or(progress.next),
            self.log.end_offset(),
        );
        // A state has records that are replaced here, and `deleted` covers only unsent ones.
        if next < start && !(self.state.is_restorable && self.rewritten(progress, None).is_some()) {
            let first = match self.continuity(progress) {
                Continuity::Broken(Some(reused)) => reused.min(next),
                _ => next,
            };
            return Ok(Some(Remedy::Start(Loss::Deleted).of(format!(
                "offsets {first}..{} were deleted locally before they were pushed",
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
        Ok(match why {
            // Nothing was appended since, so the log is a prefix of what was pushed.
            Some(why) if next > end && self.continuity(progress) == Continuity::Proven => {
                Some(Remedy::At(end).of(format!("{why}; {}", only_in_cluster(end, next))))
            }
            why => self.rewritten(progress, why),
        })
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
            Some(from) => Remedy::At(from).of(format!(
                "{why}; the new records start at offset {from}; {}",
                only_in_cluster(from, progress.next)
            )),
            None => Remedy::Unknown.of(why),
        })
    }

    /// Reports another record at the offset of `sent`. No record there means retention or compaction.
    fn replaced(&self, sent: Fingerprint, epoch: Option<i32>) -> Result<Option<String>> {
        let options = CursorOptions {
            control_records: ControlRecords::Show,
            ..CursorOptions::stored()
        };
        let found = match self
            .log
            .unwatched_cursor(sent.offset, options)
            .next_records(1)
        {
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
        let restore = if self.state.is_restorable {
            "To get the store's latest state back instead, run `klog pull --take-over` into a new directory. "
        } else {
            ""
        };
        let remedy = match remedy {
            Remedy::Start(_) => {
                format!("To send all that the log holds, pass --resume-at {name}=start")
            }
            Remedy::At(first) => {
                format!(
                    "{restore}To send the new records, pass --resume-at {name}={}",
                    end.min(*first)
                )
            }
            Remedy::Unknown => format!(
                "{restore}Pass --resume-at {name}=OFFSET with the first lost offset, from {start} to {end}; after a restore, that is the end offset of the backup. A lower offset repeats records, and a higher one skips records. If this directory is a clone, give it its own --source NAME"
            ),
        };
        Error::new(
            ErrorKind::LogEndMismatch,
            format!("{name}: {why}. {remedy}"),
        )
    }
}

fn only_in_cluster(first: Offset, end: Offset) -> String {
    format!(
        "the records that were pushed from offsets {first}..{} are now only in the cluster",
        end + -1
    )
}
