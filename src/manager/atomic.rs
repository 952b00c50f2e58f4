//! Atomic writes. Each thread validates and encodes its own, and the leader of the directory's queue stores all that wait.
//!
//! A `Refusal` is the error of an attempt, with the space that it needed. Its `at` holds two indexes: of the write, and of the item in it.
//!
//! Every write starts at `Rank::Plain`. If it finds no space, it may get a higher rank. A directory with a size limit keeps a *relief
//! reserve* for writes that lead to free space, such as tombstones.

use std::sync::Arc;

use super::Manager;
use super::dirs::LogDir;
use super::write_batch::{Item, QueuedItems, WriteBatch};
use crate::error::SpaceBound;
use crate::error::{Error, ErrorKind, Result};
use crate::io::{Rank, Request};
use crate::log::{Log, LogListener, Losses, Need, Outcome, Refusal, Refused, write_atomically};

impl Manager {
    /// Applies all items of `batch` or none, across errors, kills and power loss. They are durable when this returns, and
    /// concurrent writes share one sync. The batch keeps its items.
    ///
    /// The logs of all appends and conditions must be in one log directory, and so must `__consumer_offsets` if there is a commit;
    /// otherwise the error is INVALID_ARGUMENT. An error names its item, as does [`WriteBatch::failed_item`], and nothing is
    /// stored. Only after KAFKA_STORAGE_ERROR with an offline directory may reopening the manager complete the whole write.
    pub fn write(&self, batch: &mut WriteBatch) -> Result<()> {
        batch.failed_item = None;
        let items = &mut batch.items;
        for item in &mut *items {
            (item.part.result, item.part.rank) = (None, Rank::Plain);
        }
        self.context.check_writable()?;
        // This tracks, across all attempts, whether unread records were deleted to free space for this write.
        let losses = Losses::after(batch.admitted);
        let admitted_rank = batch.admitted.map(|write| write.rank);
        while let Err(Refusal { error, at, request }) = self.try_write(items) {
            let at = at.map(|(_, item)| item);
            let item = &items[at.unwrap_or(0)];
            // Another write or a change of the log may have made the result of the key condition stale. The next attempt evaluates it
            // again.
            if item.key.is_some() && error.kind() == ErrorKind::WouldBlock {
                continue;
            }
            let rank = self
                .free_space_for(items, item, admitted_rank, error, request, &losses)
                .map_err(|error| {
                    batch.failed_item = at;
                    match at {
                        Some(at) => error.context(format_args!("item {at} ({item:?})")),
                        None => error,
                    }
                })?;
            for item in &mut *items {
                item.part.rank = rank;
            }
        }
        self.finish_write(items);
        Ok(())
    }

    /// Makes one attempt to store all `batches`, or none. No batch may be empty. The conditions of each batch see the records of the
    /// earlier ones. This frees no space. The `at` of a refusal holds the index of the batch, and that of the item in it.
    pub(crate) fn write_together(&self, batches: &mut [&mut WriteBatch]) -> Outcome<()> {
        self.context.check_writable()?;
        let counts: Vec<_> = batches.iter().map(|batch| batch.len()).collect();
        let mut items = Vec::with_capacity(counts.iter().sum());
        for batch in &mut *batches {
            for (at, item) in batch.items.iter_mut().enumerate() {
                item.starts_batch = at == 0;
            }
            items.append(&mut batch.items);
        }
        let outcome = self.try_write(&mut items);
        if outcome.is_ok() {
            self.finish_write(&mut items);
        }
        let mut batch_and_item = Vec::with_capacity(items.len());
        let mut items = items.into_iter();
        for (index, (batch, count)) in batches.iter_mut().zip(counts).enumerate() {
            batch.items.extend(items.by_ref().take(count));
            batch_and_item.extend((0..count).map(|at| (index, at)));
        }
        outcome.map_err(|refusal| Refusal {
            at: refusal.at.map(|(_, item)| batch_and_item[item]),
            ..refusal
        })
    }

    /// Waits until no atomic write is halfway through making its records visible. So if the caller has seen one record of a write, it sees
    /// all of them afterwards. This waits for no I/O.
    pub(crate) fn await_publishing(&self) {
        for dir in self.dirs.all() {
            dir.health().await_publishing();
        }
    }

    /// Runs the work that a stored write has made due. The caller holds no lock of the manager.
    fn finish_write(&self, items: &mut [Item]) {
        if items.iter().any(|item| item.commit.is_some()) {
            // A commit may release records for deletion, so the writers that wait for space check again.
            self.context.shared().spaces().waiters().wake();
        }
        for item in items {
            // This runs what follows any append: the upkeep after a roll, and the warning about expired records.
            item.part.finish();
            if let Some(offsets) = item.commit.as_mut().and_then(|commit| commit.due.take()) {
                self.context
                    .essential(|| self.compaction.compact_now(&offsets));
            }
        }
    }

    /// Handles a refused write. Returns the rank for the next attempt, or the error if it is not a lack of space that can be resolved. A
    /// plain write first gets a higher rank if it qualifies for one, and only then is space freed. `admitted_rank` is the rank that the
    /// caller has set in the batch, if any.
    fn free_space_for(
        &self,
        items: &[Item],
        failed: &Item,
        admitted_rank: Option<Rank>,
        error: Error,
        mut request: Request,
        losses: &Losses,
    ) -> Result<Rank> {
        if !error.lacks_space() {
            return Err(error);
        }
        let log = &failed.part.log;
        request.rank = failed.part.rank;
        // A write without records, such as a commit, may use all reserves.
        if request.rank == Rank::Plain && appends(items).next().is_none() {
            return Ok(Rank::Essential);
        }
        // A write that leads to free space may use the relief reserve, which a size limit keeps for that.
        if request.rank == Rank::Plain && log.has_relief_for(&error) {
            let next_rank = admitted_rank.or_else(|| relief_rank(items));
            if matches!(next_rank, Some(Rank::Relief { .. }))
                && (admitted_rank.is_some() || advances_holding_group(items))
            {
                // This write is known to free records, even if the keys that it deletes are absent. The space accounting must learn that.
                log.dir_health().space().note_freed_record();
            }
            if let Some(next_rank) = next_rank.filter(|rank| *rank != Rank::Plain) {
                return Ok(next_rank);
            }
        }
        // `own_bytes` is the part of the request that counts against the log's own limit.
        let is_topic_limit = matches!(error.bound(), Some(SpaceBound::Topic(_)));
        let own_bytes = if is_topic_limit { request.bytes } else { 0 };
        let mut tombstones = Vec::new();
        if matches!(request.rank, Rank::Relief { .. }) {
            tombstones.extend(appends(items).map(|item| (&*item.part.log, item.part.encoded())));
        }
        let need = Need {
            losses: Some(losses),
            tombstones: &tombstones,
            ..Need::of(log, request)
        };
        let freed = self.reclaim.on_roll().free_space(error, need);
        if freed.is_err() {
            // The program may wait for space on any log of the write. So each log remembers the request, for which space must then be
            // freed.
            for item in items {
                let commit = item.commit.as_ref();
                let awaited_log = commit.map_or(&item.part.log, |commit| &commit.log);
                awaited_log.note_refusal(Refused {
                    request,
                    own_bytes,
                    log: Arc::downgrade(log),
                });
            }
        }
        freed
    }

    /// Makes one attempt: prepares the items, queues them in their log directory, and waits until they are stored or refused.
    fn try_write(&self, items: &mut Vec<Item>) -> Outcome<()> {
        let mut write_dir = None;
        // Commits come last, so that an invalid write creates no offsets log.
        for is_commit_round in [false, true] {
            for (at, item) in items.iter_mut().enumerate() {
                if item.commit.is_some() == is_commit_round {
                    self.with_rank(item.part.rank, || self.prepare_item(item, &mut write_dir))
                        .map_err(|e| Refusal::of((0, at), e))?;
                }
            }
        }
        let Some(dir) = write_dir else { return Ok(()) };
        match dir.writes().submit(items, |all| self.lead(dir, all))? {
            // A log has moved meanwhile.
            Err(refusal) if refusal.error.kind() == ErrorKind::LogDirNotFound => {
                self.try_write(items)
            }
            outcome => outcome,
        }
    }

    /// Runs `work`, as an essential change if that is its `rank`.
    fn with_rank<T>(&self, rank: Rank, work: impl FnOnce() -> T) -> T {
        if rank == Rank::Essential {
            self.context.essential(work)
        } else {
            work()
        }
    }

    /// Does the work for one item that needs no lock: finds the offsets log of a commit, encodes an append, or evaluates a key condition.
    /// `write_dir` is the log directory of the whole write. The first item sets it, and an item in another directory fails.
    fn prepare_item<'m>(
        &'m self,
        item: &mut Item,
        write_dir: &mut Option<&'m LogDir>,
    ) -> Result<()> {
        if let Some(commit) = &item.commit {
            let consumed_dir = self.dir_of(&commit.log)?;
            let create = |partition: &_, overrides: &_| {
                self.get_or_create_internal(
                    partition,
                    Some(write_dir.unwrap_or(consumed_dir)),
                    overrides,
                )
            };
            item.part.log = self.groups.offsets_log_for(commit, create)?;
            // The consumed records must be durable before their commit. They need no flush if they are in the journal of the same directory
            // as the commit.
            let is_journaled = consumed_dir.holds(&item.part.log)
                && commit.log.published().is_journaled_below(commit.offset);
            if !is_journaled {
                commit.log.flush_appended(commit.offset)?;
            }
        }
        let dir = self.dir_of(&item.part.log)?;
        let first = *write_dir.get_or_insert(dir);
        if !std::ptr::eq(first, dir) {
            return Err(Error::invalid_argument(format!(
                "{} is in {} and other logs of this write are in {}, but an atomic write covers one log directory; move the log",
                item.part.log.partition(),
                dir.path().display(),
                first.path().display()
            )));
        }
        if item.commit.is_none() {
            item.part.encode(&mut item.builder)?;
        }
        if let Some(condition) = &item.key {
            item.part.precondition = Some(Box::new(condition.evaluate(&item.part.log)?));
        }
        item.part.log.prepare_atomic()
    }

    fn dir_of(&self, log: &Arc<Log>) -> Result<&LogDir> {
        log.check_open()?;
        let health = log.dir_health();
        let dirs = self.dirs.all();
        let found = dirs.iter().find(|dir| Arc::ptr_eq(dir.health(), &health));
        found.ok_or_else(|| {
            Error::invalid_argument(format!(
                "the log {} belongs to another manager",
                log.partition()
            ))
        })
    }

    /// Does the leader's work: stores the waiting writes, in as few groups as the size limits of their logs allow.
    fn lead(&self, dir: &LogDir, mut all: Vec<QueuedItems>) {
        while !all.is_empty() {
            let later = all.split_off(group_len(&all));
            for item in all.iter().flat_map(|queued| &queued.write) {
                // The previous group may have rolled the log after this write was prepared. Retention may then have to run first, to keep
                // the size limit.
                item.part.log.retain_if_urgent();
            }
            self.store_group(dir, std::mem::replace(&mut all, later));
        }
    }

    /// Stores writes together, and hands each its outcome. A write may be refused only because of the others. So a refused write is taken
    /// out and later tried alone. If the refusal names no write, all are tried alone.
    fn store_group(&self, dir: &LogDir, mut all: Vec<QueuedItems>) {
        let mut alone = Vec::new();
        while all.len() > 1 {
            match self.store_writes(dir, &mut all) {
                Err(Refusal {
                    at: Some((write, _)),
                    ..
                }) => alone.push(all.remove(write)),
                Err(_) if dir.is_online() => break,
                outcome => all.drain(..).for_each(|write| write.end(outcome.clone())),
            }
        }
        for mut write in all.into_iter().chain(alone) {
            let outcome = self.store_writes(dir, std::slice::from_mut(&mut write));
            write.end(outcome);
        }
    }

    /// Stores all of these writes with one sync, or none. LOG_DIR_NOT_FOUND if one of their logs has left `dir`.
    fn store_writes(&self, dir: &LogDir, all: &mut [QueuedItems]) -> Outcome<()> {
        let _no_swap = self.registry.block_swaps();
        self.context.check_open()?;
        let mut items = all.iter().flat_map(|queued| &queued.write);
        if self.dirs.all().len() > 1 && !items.all(|item| dir.holds(&item.part.log)) {
            return Err(Error::new(ErrorKind::LogDirNotFound, "a log has moved").into());
        }
        let ranks = all
            .iter()
            .flat_map(|queued| &queued.write)
            .map(|item| item.part.rank);
        let rank = ranks.min().unwrap_or_default();
        // `committing` encodes the commits, and runs the closure while no consumed log can be truncated.
        self.groups.committing(all, |all| {
            // A queued write may consist of several `WriteBatch`es, which the log layer treats as separate writes. For each, `origins`
            // holds the index of its queued write and of its first item there, to translate the position of a refusal.
            let mut origins = Vec::new();
            let mut batches = Vec::new();
            for (index, queued) in all.iter_mut().enumerate() {
                let mut first = 0;
                for batch in queued.write.chunk_by_mut(|_, next| !next.starts_batch) {
                    origins.push((index, first));
                    first += batch.len();
                    batches.push(batch.iter_mut().map(|item| &mut item.part).collect());
                }
            }
            let stored = self.with_rank(rank, || write_atomically(&mut batches, rank));
            stored.map_err(|refusal| Refusal {
                at: refusal
                    .at
                    .map(|(batch, item)| (origins[batch].0, origins[batch].1 + item)),
                ..refusal
            })
        })
    }
}

/// How many of `all` can be stored together; at least one. No retention runs within a group, so it must be small relative to a size limit.
fn group_len(all: &[QueuedItems]) -> usize {
    let (mut bytes, mut bytes_max) = (0, u64::MAX);
    for (index, queued) in all.iter().enumerate() {
        for item in appends(&queued.write) {
            if let Some(allowed) = item.part.log.config().group_bytes_max() {
                bytes += item.part.encoded().len() as u64;
                bytes_max = bytes_max.min(allowed);
            }
        }
        if bytes > bytes_max {
            return index.max(1);
        }
    }
    all.len()
}

/// The items that append records, as opposed to commits and conditions.
fn appends(items: &[Item]) -> impl Iterator<Item = &Item> {
    items
        .iter()
        .filter(|item| item.commit.is_none() && item.builder.record_count() > 0)
}

/// The higher rank that a write gets because it leads to free space: it appends only tombstones, or it advances a group that keeps records
/// from being deleted. `None` for any other write.
fn relief_rank(items: &[Item]) -> Option<Rank> {
    if appends(items).all(|item| item.part.only_deletes()) {
        return Some(Rank::Relief { loan: 0 });
    }
    advances_holding_group(items).then_some(Rank::Advance { loan: 0 })
}

/// Whether a commit moves a group in `klog.retention.groups` forward, which releases records for deletion.
fn advances_holding_group(items: &[Item]) -> bool {
    let mut commits = items.iter().filter_map(|item| item.commit.as_ref());
    commits.any(|commit| commit.log.advances_hold(&commit.group, commit.offset))
}
