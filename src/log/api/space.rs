//! What a writer does at a size limit or on a full disk: it lets the manager free space, and tries again.
//!
//! A directory with a size limit does not let ordinary appends fill it, because freeing space needs some space too (`io/space/mod.rs` has
//! the rules). It keeps two amounts free:
//!
//! - The *headroom* is for offset commits, rolls and *rewrites* (the compaction or split of a segment). A log that needs more than the
//!   ordinary headroom, for example for an oversized segment, registers that as its *demand*.
//! - The *relief reserve* is for the writes that free at least what they add, such as tombstones.
//!
//! A *budget* holds the sizes of these amounts under one limit. A write makes a *request*: the bytes that it needs, and its *rank*. The
//! rank says which of the reserved space the write may use. The ranks in this file are:
//!
//! - `Plain`, for ordinary appends, uses none of it.
//! - `Relief`, for tombstones, and `Advance`, here for a roll that the application requests, may use the relief reserve. They may also get
//!   a *loan*: idle headroom that the manager grants for one attempt.
//! - An *essential* change, such as an offset commit, may use everything.
//!
//! A store treats the size of its disk as such a limit. Any other directory without a limit keeps only a small *disk reserve*, from which
//! tombstones may *borrow* when the disk is full.
//!
//! A log can also have its *own limit*: `retention.bytes`, if the log refuses appends at that size.

use std::cell::Cell;
use std::sync::{Arc, Weak};

use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::Batch;
use crate::format::decoder::RecordDecoder;
use crate::io::{Budget, Rank, Request, Space, Waiters, is_borrowing};
use crate::log::Log;
use crate::log::remove::OldSegments;
use crate::log::writer::{Incoming, Slack, merges_when_compacted, request_for, roll_bytes_in};
use crate::segment::Segment;
use crate::types::Offset;

/// A change for which the manager is asked to free space.
#[derive(Clone, Copy, Default)]
pub(crate) struct Need<'a> {
    /// The log that is changed, if the change is charged to one.
    pub(crate) log: Option<&'a Log>,
    /// The space that the change needs. The default value, together with no `log`, stands for the space of a new log.
    pub(crate) request: Request,
    /// A topic whose records must not be deleted, because its configuration is about to change.
    pub(crate) spared: Option<&'a str>,
    /// Whether to fail instead of waiting for a running compaction or move.
    pub(crate) is_impatient: bool,
    /// Where the manager records that it has deleted unread records for this change.
    pub(crate) losses: Option<&'a Losses>,
    /// The encoded batches of a write that has only tombstones, with their logs. In a directory that is already beyond its limit, the
    /// manager checks whether they really delete a value.
    pub(crate) tombstones: &'a [(&'a Log, &'a [u8])],
}

/// Whether the manager has deleted unread records to free space for a write, in any of its attempts. It is then too late to refuse the
/// write, because the records would have been lost for nothing.
#[derive(Default)]
pub(crate) struct Losses(Cell<bool>);

/// What the caller has decided and done about the space of a write, before its first attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Admitted {
    /// The rank for a second attempt, if a plain one finds no space.
    pub(crate) rank: Rank,
    /// Whether unread records were already deleted to free space for the write.
    pub(crate) has_losses: bool,
}

impl Losses {
    /// Starts with the losses that the caller has already caused.
    pub(crate) fn after(admitted: Option<Admitted>) -> Self {
        Self(Cell::new(admitted.is_some_and(|write| write.has_losses)))
    }

    /// Records that unread records were deleted for the write.
    pub(crate) fn note(&self) {
        self.0.set(true);
    }

    pub(crate) fn has_any(&self) -> bool {
        self.0.get()
    }
}

impl<'a> Need<'a> {
    pub(crate) fn of(log: &'a Log, request: Request) -> Self {
        Self {
            log: Some(log),
            request,
            ..Self::default()
        }
    }
}

/// A write that found no space. The log remembers the last one for [`Log::free_space`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Refused {
    pub(crate) request: Request,
    /// The bytes that count against the log's own limit.
    pub(crate) own_bytes: u64,
    /// For a write to several logs, the log at which it failed. Otherwise this is empty.
    pub(crate) log: Weak<Log>,
}

impl Log {
    /// Handles an append of `incoming` that has failed with `error` at `rank`. If space was lacking, raises the rank or frees space, and
    /// returns the rank for the next attempt. Any other `error` is returned. `chosen` is the rank for a second attempt, if the caller has
    /// decided on it.
    #[cold]
    pub(super) fn find_space(
        &self,
        error: Error,
        incoming: &Incoming<'_>,
        rank: Rank,
        chosen: Option<Rank>,
        losses: &Losses,
    ) -> Result<Rank> {
        let (bytes, batches) = incoming.batches();
        // If a plain attempt has failed where there is a relief reserve, try a higher rank before anything is deleted.
        if rank == Rank::Plain && self.has_relief_for(&error) {
            match chosen {
                // The caller has left the choice open, and the append is one batch of tombstones.
                None if batches == 1 && self.only_deletes(bytes) => {
                    return Ok(Rank::Relief { loan: 0 });
                }
                // No higher rank applies, so space is freed below.
                None | Some(Rank::Plain) => {}
                Some(higher) => return Ok(higher),
            }
        }
        let request = request_for(bytes.len() as u64, batches, &self.config(), rank);
        let need = Need {
            losses: Some(losses),
            tombstones: match rank {
                Rank::Relief { .. } => &[(self, bytes)],
                _ => &[],
            },
            ..Need::of(self, request)
        };
        self.retry_if_space_is_freed(error, need)
    }

    /// Whether an append that has failed with `error` only deletes keys, and should borrow from the disk reserve.
    #[cold]
    pub(super) fn should_borrow(&self, error: &Error, incoming: &Incoming<'_>) -> bool {
        let (bytes, batches) = incoming.batches();
        // The operating system must have reported the full disk, not one of klog's own checks.
        let is_disk_full = error.is_no_space() && error.is_io();
        // Where there is a relief reserve, tombstones use that instead. A thread that is already borrowing gains nothing by trying again.
        let may_borrow = is_disk_full && !self.has_relief_for(error) && !is_borrowing();
        may_borrow && batches == 1 && self.only_deletes(bytes)
    }

    /// Whether `error` comes from a size limit or from the disk of a store. Only those have a relief reserve.
    pub(crate) fn has_relief_for(&self, error: &Error) -> bool {
        error.kind() == ErrorKind::LogFull
            || (error.is_no_space() && self.local.health().rules().treats_disk_as_limit)
    }

    /// If `error` is a lack of space, asks the manager to free some, and returns the rank for the next attempt. Fails with any other
    /// `error`, and if no space was freed.
    #[cold]
    pub(super) fn retry_if_space_is_freed(&self, error: Error, need: Need<'_>) -> Result<Rank> {
        if !error.lacks_space() {
            return Err(error);
        }
        let request = need.request;
        self.ask_for_space(error, need).inspect_err(|_| {
            // Remember the write, so that `free_space(0)` can free space for it later.
            self.note_refusal(Refused {
                request,
                own_bytes: request.bytes,
                log: Weak::new(),
            });
        })
    }

    /// Asks the manager to free space, and returns the rank for the next attempt. A log without a manager fails with `error`.
    fn ask_for_space(&self, error: Error, need: Need<'_>) -> Result<Rank> {
        let freed = self.notify_listener(|listener| listener.free_space(error.clone(), need));
        freed.unwrap_or(Err(error))
    }

    /// Whether this log is compacted, and the batch has only tombstones. A batch that cannot be decoded does not qualify.
    pub(super) fn only_deletes(&self, batch: &[u8]) -> bool {
        let has_value = || -> Result<bool> {
            let batch = Batch::new(batch)?;
            let mut decoder = RecordDecoder::new();
            decoder.begin(&batch)?;
            while let Some(record) = decoder.next(&batch)? {
                if record.value.is_some() {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        self.config().cleanup_policy.compact && matches!(has_value(), Ok(false))
    }

    /// Runs an essential change, which may use all reserves and headroom.
    pub(crate) fn essential<T>(&self, change: impl FnOnce() -> T) -> T {
        self.local.shared().spaces().essential(change)
    }

    /// The budget under the directory's size limit, if it has one.
    pub(crate) fn budget(&self) -> Option<Budget> {
        self.local.health().space().budget()
    }

    /// The waiters for free space, which all logs of the manager share.
    pub(crate) fn space_waiters(&self) -> &Waiters {
        self.local.shared().spaces().waiters()
    }

    /// Must precede the replacement of `segments`.
    pub(crate) fn old_segments(&self, segments: Vec<Arc<Segment>>) -> OldSegments {
        self.remover.old_segments(segments)
    }

    /// Runs `rewrite`, the compaction or split of `segments`, under the directory's space accounting. The caller holds no other reference
    /// to them, so their space is free when the rewrite ends.
    pub(crate) fn rewriting<T>(
        &self,
        segments: Vec<Arc<Segment>>,
        rewrite: impl FnOnce(&[Arc<Segment>]) -> T,
    ) -> T {
        let bytes = segments.iter().map(|segment| segment.size_bytes()).sum();
        let run = || rewrite(&self.old_segments(segments));
        self.local.health().space().rewriting(bytes, run)
    }

    /// The bytes that count against the directory's size limit, for a simulation to compare with its disk.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    #[must_use]
    pub fn counted_dir_bytes(&self) -> Option<u64> {
        self.local.health().space().used()
    }

    /// How many bytes of superseded commits a log of `__consumer_offsets` may hold without using up the headroom for commits.
    pub(crate) fn obsolete_bytes_max(&self) -> u64 {
        self.local.health().space().obsolete_bytes_max()
    }

    /// Fails if an append of `bytes` would exceed the log's own limit.
    pub(crate) fn check_own_limit(&self, bytes: u64) -> Result<()> {
        self.writer.lock().check_own_limit(bytes, &self.config())
    }

    /// Waits for a running append, and updates the log's demand. Returns the bytes that the log can free without losing a record.
    pub(crate) fn slack(&self) -> Slack {
        let mut writer = self.writer.lock();
        writer.update_demand();
        writer.slack()
    }

    /// The size of a producer snapshot, if that is known without waiting.
    pub(crate) fn snapshot_bytes(&self) -> Option<u64> {
        let producers = self.writer.try_lock()?.producers().len();
        Some(crate::format::snapshot::size_bytes(producers))
    }

    /// Whether compaction will merge the last two segments, so that the directory need not keep space for another one. See
    /// [`Demand::merging`](crate::io::Demand::merging).
    pub(crate) fn merges_when_compacted(&self, budget: Budget) -> bool {
        merges_when_compacted(&self.segments(), &self.config(), budget)
    }

    /// An upper bound for the headroom that one batch of `bytes` adds in the directory.
    pub(crate) fn headroom_added_by(&self, bytes: u64) -> u64 {
        let rewrite = request_for(bytes, 1, &self.config(), Rank::Plain).rewrite;
        let added = |budget: Budget| budget.rewrite_headroom(rewrite) - budget.rewrite_headroom(0);
        self.budget().map_or(0, added)
    }

    /// Frees the zeros that were preallocated after the end of the active segment.
    pub(crate) fn trim_zeros(&self) -> Result<()> {
        self.writer.lock().trim_zeros()
    }

    /// Makes the closed segments and their producer snapshots durable. Returns the offset after them.
    pub(crate) fn sync_closed_segments(&self) -> Result<Offset> {
        let base = self.ends().0.segment_base;
        self.flusher.flush_before_append().map(|()| base)
    }

    /// Removes the producer snapshots that a recovery from `base` does not need.
    pub(crate) fn remove_snapshots_before(&self, base: Offset) -> Result<()> {
        self.writer.lock().remove_snapshots_before(base)
    }

    /// Stores the producers of deleted batches where a recovery from any offset finds them.
    pub(crate) fn restore_first_snapshot(&self) -> Result<()> {
        self.essential(|| self.writer.lock().restore_first_snapshot())
    }

    /// The space request for a copy of this log in another directory, whose space is `to`.
    pub(crate) fn request_to_copy(&self, to: &Space) -> Request {
        let all = self.segments();
        let start = self.start_offset();
        let config = self.config();
        let segments = all.from_floor(start);
        // The bytes of the first segment that are below the log start offset, and are not copied. If no batch is found at or after that
        // offset, the whole segment counts.
        let deleted_bytes = segments.first().map_or(0, |first| {
            let position = first.position_of(start, first.size_bytes());
            position.ok().flatten().unwrap_or(first.size_bytes())
        });
        let sizes = segments.iter().map(|segment| segment.size_bytes());
        let bytes = sizes.sum::<u64>().saturating_sub(deleted_bytes);
        // The headroom for rewrites must fit the copy's largest segment. The copy divides an oversized segment between its batches, so only
        // a segment with a single batch keeps its size. The first segment is not copied whole if `deleted_bytes > 0`, so it is skipped.
        let unsplittable = segments
            .iter()
            .skip(usize::from(deleted_bytes > 0))
            .filter(|segment| !segment.has_several_batches());
        let largest = unsplittable
            .map(|segment| segment.size_bytes())
            .max()
            .unwrap_or(0);
        // Estimate how many segments the copy will have. It rolls only when the next batch does not fit, so any two adjacent segments
        // together exceed `roll_bytes`. That allows at most two segments per `roll_bytes`, and one more. Data that fits in one segment is
        // never divided.
        let roll_bytes = roll_bytes_in(to, &config);
        let segments_for = |bytes| {
            if bytes <= roll_bytes {
                1
            } else {
                1 + 2 * bytes / roll_bytes
            }
        };
        let mut by_segment = 0;
        for segment in segments {
            // A batch is never divided either, however large it is.
            by_segment += if segment.has_several_batches() {
                segments_for(segment.size_bytes())
            } else {
                1
            };
        }
        Request {
            bytes,
            // The estimate for all bytes together and the sum of the estimates per segment are both upper bounds, so the lower is used.
            rolls: segments_for(bytes).min(by_segment),
            // This supplies the rank, and the size that a rewrite may have to copy.
            ..request_for(largest, 1, &config, Rank::Plain)
        }
    }

    /// Frees space for a roll that the application has requested. Unlike a roll that an append causes, it must not use the headroom.
    pub(super) fn free_space_to_roll(&self) -> Result<()> {
        let Some(budget) = self.budget() else {
            return Ok(());
        };
        // An empty active segment is not rolled, and needs no space.
        if self.ends().0.position == 0 {
            return Ok(());
        }
        self.local.check_changeable()?;
        let mut request = Request {
            bytes: budget.roll_bytes(),
            rank: Rank::Advance { loan: 0 },
            ..Request::default()
        };
        let space = Arc::clone(self.local.health().space());
        // Ask the manager as if a write had failed at the limit. The rank that it returns may include a loan.
        while space
            .usage()
            .is_some_and(|usage| usage.shortfall(&request) > 0)
        {
            let need = Need {
                request,
                ..Need::default()
            };
            request.rank = self.ask_for_space(space.full(), need)?;
        }
        Ok(())
    }

    /// Frees space as an append of `bytes` would, without waiting for other threads' work. Returns whether it fits now.
    /// If `bytes` is 0, the space is freed for the write that last found no space.
    pub(crate) fn free_space(&self, bytes: u64) -> Result<bool> {
        self.local.check_changeable()?;
        let Refused {
            mut request,
            own_bytes,
            log,
        } = if bytes == 0 {
            self.last_refusal()
        } else {
            // No batch is larger than `u32::MAX`. The cap keeps sums of sizes from overflowing.
            let own_bytes = bytes.min(u64::from(u32::MAX));
            Refused {
                request: request_for(own_bytes, 1, &self.config(), Rank::Plain),
                own_bytes,
                log: Weak::new(),
            }
        };
        // The request may be that of an earlier write. Its rank is capped at `Relief`, so an essential write is treated like tombstones.
        // Its loan is dropped, because a loan is valid for one attempt only.
        request.rank = request.rank.min(Rank::Relief { loan: 0 }).with_loan(0);
        // The journal may have been shortened since an atomic write was refused.
        if request.reused > 0 {
            request = request.with_journal(self.local.health().journal().len());
        }
        // A write to several logs may have failed at the limit of another log. If that log is still open, the space is freed there.
        let other = log.upgrade().filter(|log| log.check_open().is_ok());
        let log = other.as_deref().unwrap_or(self);
        while let Err(error) = log.check_space(&request, own_bytes) {
            let mut need = Need::of(log, request);
            need.is_impatient = true;
            match self.ask_for_space(error, need) {
                // Not enough could be freed. That is the result false, unless this log was closed meanwhile.
                Err(e) if e.lacks_space() => return self.check_open().map(|()| false),
                freed => request.rank = freed?,
            }
        }
        Ok(true)
    }

    /// Frees space in the directory for a plain write, and fails as that write would. The request's *margin*, the bytes that the write
    /// must leave free for others, is freed too.
    pub(crate) fn free_dir_space(&self, request: Request, losses: &Losses) -> Result<()> {
        let health = self.local.health();
        let need = Need {
            losses: Some(losses),
            ..Need::of(self, request)
        };
        while let Err(error) = health.space().check(&request) {
            self.ask_for_space(error, need)?;
        }
        Ok(())
    }

    /// Fails as a write would, if the log's own limit, the directory's limit or the disk has no space for it.
    fn check_space(&self, request: &Request, own_bytes: u64) -> Result<()> {
        let health = self.local.health();
        health.check()?;
        self.check_own_limit(own_bytes)?;
        health.space().check(request)?;
        // The disk itself is tested only if an operation has recently failed for lack of space.
        if health.is_full() {
            health.space().probe_disk(request.bytes)?;
        }
        Ok(())
    }
}
