//! Recovers a partition that startup could not serve: loads it again, drops a duplicate, or promotes its future log.
//! Implements klog.h, manager.md 2.8, 2.9, 9.5, 9.6, compatibility.md D57, D58, D72.

use std::path::Path;
use std::sync::{Arc, Weak};

use super::Lifecycle;
use crate::error::{Error, ErrorKind, Result};
use crate::io::exists;
use crate::log::{Event, EventKind, Log, Urgency};
use crate::manager::dirs::delete_path;
use crate::manager::{Access, FailedLog, Role};
use crate::types::TopicPartition;

impl Lifecycle {
    /// Loads a failed log again. Returns the log at once if it is already served.
    pub(crate) fn retry_log(&self, partition: &TopicPartition) -> Result<Arc<Log>> {
        // The current logs stay unlocked, so that other calls proceed during the recovery. A close waits.
        let _loading = self.registry.lock_loading();
        match self.registry.log(partition) {
            Ok(log) => return Ok(log),
            Err(e) if self.registry.failed(partition, Role::Current).is_empty() => return Err(e),
            Err(_) => {}
        }
        let failed = self.only_remaining(partition)?;
        let log = self
            .load_again(&failed)
            .map_err(|e| e.in_partition(partition.partition))
            .inspect_err(|e| self.registry.fail_again(&failed, e))?;
        let log = self.register_loaded(Arc::new(log))?;
        // While the log was not served, its future log may have missed a truncation that the log's file `klog.outdated` records. Apply that
        // truncation to the future log now.
        if let Some(text) = self.dirs.trim_as_marked(&log) {
            self.context.emit(EventKind::Repaired, |event| Event {
                partition: Some(partition.clone()),
                text,
                ..event
            });
        }
        Ok(log)
    }

    /// The one directory of a failed partition that still exists. Fails if none or several do.
    fn only_remaining(&self, partition: &TopicPartition) -> Result<FailedLog> {
        let mut left = Vec::new();
        for failed in self.registry.failed(partition, Role::Current) {
            if exists(self.context.fs(), &failed.dir)? {
                left.push(failed);
            }
        }
        let error = match left.len() {
            0 => Error::new(
                ErrorKind::UnknownTopicOrPartition,
                format!("{partition} failed to load, and its directory is gone now"),
            ),
            1 => return Ok(left.remove(0)),
            _ => {
                let paths = left.iter().map(|failed| failed.dir.display().to_string());
                let paths = paths.collect::<Vec<_>>().join(" and ");
                let text = format!("{partition} is still in {paths}; remove all but one of them");
                Error::new(ErrorKind::DuplicateLog, text)
            }
        };
        Err(error.in_partition(partition.partition))
    }

    /// Loads the log in the directory of `failed`, with the checkpoints of its log directory.
    fn load_again(&self, failed: &FailedLog) -> Result<Log> {
        let (partition, path) = (&failed.partition, &failed.dir);
        let dir = self.dirs.parent_of(path).ok_or_else(|| {
            let text = format!("{} is in no directory of this manager", path.display());
            Error::new(ErrorKind::LogDirNotFound, text)
        })?;
        dir.health().check()?;
        if failed.error.kind() == ErrorKind::DirOffline {
            // It was moving to a directory that stays offline until the next startup.
            return Err(failed.error.clone());
        }
        let stored = dir.checkpoints().stored(partition);
        self.load(dir.place(partition, path), stored)
    }

    /// Registers a log that has loaded. Its old checkpoint entries may claim more than was found, so they are rewritten
    /// before any append.
    fn register_loaded(&self, log: Arc<Log>) -> Result<Arc<Log>> {
        let mut update = self.registry.update();
        self.context.check_open()?;
        // `clear_failure` removes the log from the failed ones, and then runs the closure at once. If the checkpoint fails, it lists the
        // log as failed again.
        update.clear_failure(&log, || match self.dirs.of(&log) {
            Some(dir) if self.context.access() == Access::Own => {
                let logs: Vec<_> = update.logs().values().chain([&log]).cloned().collect();
                self.dirs.checkpoint_logs(dir, &logs, Urgency::BeforeAppend)
            }
            _ => Ok(()),
        })?;
        // `admit` connects and configures the log, and `update.add` then makes it visible to other threads. The broker configuration is
        // read again, because it may have changed during the load.
        let config = self.topics.config();
        self.admit(&log);
        log.set_producer_expiration_ms(config.broker.producer_id_expiration_ms);
        update.add(&log);
        Ok(log)
    }

    /// Deletes the copy in `dir` of a partition that was found in several directories.
    pub(crate) fn resolve(&self, partition: &TopicPartition, dir: &Path) -> Result<()> {
        let _no_load = self.registry.lock_loading();
        self.context.check_writable()?;
        let home = self.dirs.named(dir)?;
        home.health().check()?;
        let mut copies = self.registry.failed(partition, Role::Current);
        copies.retain(|failed| failed.error.kind() == ErrorKind::DuplicateLog);
        let paths = copies.iter().map(|failed| &failed.dir);
        let here: Vec<_> = paths.filter(|path| home.is_parent_of(path)).collect();
        let [dropped] = here[..] else {
            let found = copies.len();
            return Err(Error::invalid_argument(format!(
                "{partition} was found {} times in {}, and is duplicated across {found} directories; name a directory that has exactly one copy",
                here.len(),
                home.path().display()
            ))
            .in_partition(partition.partition));
        };
        if copies.len() < 2 {
            return Err(Error::invalid_argument(format!(
                "{} is the only copy of {partition} that is left; load it again",
                dropped.display()
            ))
            .in_partition(partition.partition));
        }
        let removed = delete_path(home.path(), partition)?;
        home.rename(dropped, &removed)
            .map_err(|e| home.record_error(e))?;
        self.registry.remove_failed_if(|log| log.dir == *dropped);
        self.dirs.deletions().schedule(home, removed, Weak::new());
        Ok(())
    }

    /// Makes the future log the current log of a partition that has none.
    pub(crate) fn promote_future(&self, partition: &TopicPartition) -> Result<Arc<Log>> {
        let _no_load = self.registry.lock_loading();
        let _swapping = self.registry.begin_swap();
        self.context.check_writable()?;
        let refuse = |why: &str| {
            let text = format!("no copy of {partition} can take its place: {why}");
            Err(Error::invalid_argument(text).in_partition(partition.partition))
        };
        let Some(future) = self.registry.future(partition) else {
            return refuse("there is none");
        };
        match self.registry.log(partition) {
            Ok(_) => return refuse("the log still exists"),
            Err(e) if e.kind() == ErrorKind::UnknownTopicOrPartition => {}
            Err(e) => return Err(e),
        }
        let Some(home) = self.dirs.of(&future) else {
            return refuse("its directory does not belong to this manager");
        };
        home.health().check()?;
        future.close()?;
        self.dirs.checkpoint(home, Urgency::Now)?;
        let place = home.partition_path(partition);
        let record_error = |e| home.record_error(e);
        let fs = self.context.fs();
        let mut update = self.registry.update();
        fs.rename(&future.dir(), &place).map_err(record_error)?;
        let loaded = home
            .sync()
            .and_then(|()| self.load_moved(&future, home, &place))
            .and_then(|log| {
                // This registers the partition's stored configuration, which `admit` applies below.
                self.topics
                    .read_config(partition, &place)
                    .map(|_| Arc::new(log))
            });
        let log = loaded.map_err(record_error).inspect_err(|e| {
            // It becomes a future log again, so that the call can be repeated.
            if let Err(stuck) = fs.rename(&place, &future.dir()) {
                self.registry
                    .add_failed(partition, Role::Current, &place, e.clone());
                drop(home.health().fail(stuck));
            }
            // The rename back is not synced. Record that the log directory needs a sync.
            home.health().entry_removed();
        })?;
        // Until `update.add`, the log is neither a future nor a current one. A checkpoint in between must still include it.
        home.keep_checkpointing(&log);
        self.registry.remove_future(partition);
        self.admit(&log);
        update.add(&log);
        Ok(log)
    }
}
