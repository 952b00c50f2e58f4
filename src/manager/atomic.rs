//! Atomic writes. Each thread validates and encodes its own, and the leader of the directory's queue stores all that wait.

use std::sync::Arc;

use super::dirs::LogDir;
use super::write_batch::{Item, WriteBatch};
use super::write_queue::Queued;
use super::{CreateOptions, Manager};
use crate::error::{Error, ErrorKind, Result};
use crate::log::{Log, Outcome, Refusal, WriteDurability, write_atomically};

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
            item.part.result = None;
        }
        self.context.check_writable()?;
        while let Err(Refusal { error, at, bytes }) = self.try_write(items) {
            let at = at.map(|(_, item)| item);
            let item = &items[at.unwrap_or(0)];
            let outcome = match &item.commit {
                // Unlike the journal, a plain commit may use the reserve, so that a consumer can free space.
                Some(only)
                    if items.len() == 1
                        && matches!(error.kind(), ErrorKind::NoSpace | ErrorKind::LogFull) =>
                {
                    return self.commit_offset(
                        &only.log,
                        &only.group,
                        only.offset,
                        WriteDurability::Synced,
                    );
                }
                // The offsets log does not free space by itself.
                Some(_) => {
                    let append = Some((&*item.part.log, bytes));
                    let has_freed = self.reclaim.on_roll().frees_space(&error, append, None);
                    has_freed.then_some(()).ok_or(error)
                }
                // The next attempt evaluates the condition again.
                None if item.key.is_some() && error.kind() == ErrorKind::WouldBlock => Ok(()),
                None => item.part.log.retry_if_space_is_freed(error, bytes),
            };
            outcome.map_err(|error| {
                batch.failed_item = at;
                match at {
                    Some(at) => error.context(format_args!("item {at} ({item:?})")),
                    None => error,
                }
            })?;
        }
        for item in items {
            item.part.finish();
            if let Some(offsets) = item.commit.as_mut().and_then(|commit| commit.due.take()) {
                self.context
                    .essential(|| self.compaction.compact_now(&offsets));
            }
        }
        Ok(())
    }

    fn try_write(&self, items: &mut Vec<Item>) -> Outcome<()> {
        let mut home = None;
        // Commits come last, so that an invalid write creates no offsets log.
        for commits in [false, true] {
            for (at, item) in items
                .iter_mut()
                .enumerate()
                .filter(|(_, item)| item.commit.is_some() == commits)
            {
                self.prepare_item(item, &mut home)
                    .map_err(|e| Refusal::of((0, at), e))?;
            }
        }
        let Some(dir) = home else { return Ok(()) };
        match dir.writes().submit(items, |all| self.lead(dir, all)) {
            // A log has moved meanwhile.
            Err(refusal) if refusal.error.kind() == ErrorKind::LogDirNotFound => {
                self.try_write(items)
            }
            outcome => outcome,
        }
    }

    /// Does all that needs no lock. `home` is the directory of the earlier items.
    fn prepare_item<'m>(&'m self, item: &mut Item, home: &mut Option<&'m LogDir>) -> Result<()> {
        if let Some(commit) = &item.commit {
            let consumed = self.dir_of(&commit.log)?;
            let create = |partition: &_, overrides: &_| {
                let dir = Some(home.unwrap_or(consumed).path().to_owned());
                self.get_or_create_with(
                    partition,
                    &CreateOptions {
                        dir,
                        ..CreateOptions::default()
                    },
                    Some(overrides),
                )
            };
            item.part.log = self.groups.offsets_log_for(commit, create)?;
            if !(consumed.holds(&item.part.log) && commit.log.is_journaled_below(commit.offset)) {
                commit.log.flush_appended(commit.offset)?;
            }
        }
        let dir = self.dir_of(&item.part.log)?;
        let first = *home.get_or_insert(dir);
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
        let found = self
            .dirs
            .all()
            .iter()
            .find(|dir| Arc::ptr_eq(dir.health(), &health));
        found.ok_or_else(|| {
            Error::invalid_argument(format!(
                "the log {} belongs to another manager",
                log.partition()
            ))
        })
    }

    /// Stores writes together. One that is refused may owe that to the others, so it is then tried alone.
    fn lead(&self, dir: &LogDir, mut all: Vec<Queued>) {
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

    fn store_writes(&self, dir: &LogDir, all: &mut [Queued]) -> Outcome<()> {
        let _no_swap = self.registry.block_swaps();
        self.context.check_open()?;
        let mut items = all.iter().flat_map(|write| &write.items);
        if self.dirs.all().len() > 1 && !items.all(|item| dir.holds(&item.part.log)) {
            return Err(Error::new(ErrorKind::LogDirNotFound, "a log has moved").into());
        }
        self.groups.committing(all, |all| {
            let parts = all
                .iter_mut()
                .map(|write| write.items.iter_mut().map(|item| &mut item.part).collect());
            write_atomically(&mut parts.collect::<Vec<_>>())
        })
    }
}
