//! Creates a log. Implements manager.md 3.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::Lifecycle;
use super::placement::{Candidate, by_preference};
use crate::config::TopicOverrides;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_file;
use crate::format::names::{CLUSTER_METADATA_TOPIC, check_partition, check_topic};
use crate::format::partition_metadata;
use crate::format::uuid::Uuid;
use crate::io::{EntryKind, FileSystem, exists, replace_file};
use crate::log::{
    Event, EventKind, HighWatermark, LoadOptions, Log, LogPlace, PropertiesFile, Shutdown,
};
use crate::manager::dirs::{
    Checkpoints, LogDir, MoveIntent, check_topic_case, delete_path, load_options, remove_tree,
};
use crate::manager::registry::Logs;
use crate::manager::{HighWatermarks, History};
use crate::types::TopicPartition;

/// How a log is created.
#[derive(Clone, Debug, Default)]
pub struct CreateOptions {
    /// The topic's id. A broker treats a log without one as stray.
    pub topic_id: Option<Uuid>,
    /// The log directory to create it in; `None` is the online one with the fewest logs, or the next if that fails.
    pub dir: Option<PathBuf>,
    /// The `directory.id` of the log directory to create it in, if `dir` is `None`. An id that no directory has is ignored.
    pub directory_id: Option<Uuid>,
    /// Whether the caller moves its high watermark, even if the log already exists: see [`Log::leave_high_watermark_to_caller`].
    pub is_watermark_manual: bool,
}

impl Lifecycle {
    /// Returns the log of a partition, and creates it if there is none. Frees space for that if necessary. `history` is what the caller
    /// knows about an earlier log of this name, which an offline directory may hold.
    pub(crate) fn get_or_create(
        &self,
        partition: &TopicPartition,
        options: &CreateOptions,
        overrides: Option<&TopicOverrides>,
        history: History,
    ) -> Result<Arc<Log>> {
        self.context.check_open()?;
        check_topic(&partition.topic)?;
        check_partition(partition.partition)?;
        match self.registry.log(partition) {
            Ok(log) => return self.existing(log, options),
            Err(e) if e.kind() == ErrorKind::UnknownTopicOrPartition => {}
            Err(e) => return Err(e),
        }
        self.context.check_owned()?;
        if &*partition.topic == CLUSTER_METADATA_TOPIC {
            return Err(Error::new(
                ErrorKind::InvalidTopic,
                format!(
                    "cannot create or write {partition}: {CLUSTER_METADATA_TOPIC} is a broker's KRaft metadata log; use another topic name"
                ),
            ));
        }
        let create = || self.create_log(partition, options, overrides, history);
        // Freeing space must not delete records of this topic under its old configuration. The overrides have not reached its other
        // partitions yet.
        let spared = overrides.map(|_| &*partition.topic);
        self.on_roll.retrying_if_full(spared, create)
    }

    /// One attempt to create and register a log. Returns the existing one if another thread was first.
    fn create_log(
        &self,
        partition: &TopicPartition,
        options: &CreateOptions,
        overrides: Option<&TopicOverrides>,
        history: History,
    ) -> Result<Arc<Log>> {
        // A future log that has lost its log is marked `-stray`. It would share the checkpoint entries of the new log.
        self.dirs
            .set_orphans_aside(partition, options.dir.as_deref())?;
        let _no_swap = self.registry.block_swaps();
        // Held while the log is created, so that it is created neither twice nor after a close.
        let mut update = self.registry.update();
        self.context.check_open()?;
        if let Some(log) = update.logs().get(partition) {
            return self.existing(Arc::clone(log), options);
        }
        self.dirs.check_absent(partition, history)?;
        self.groups.forget_positions(partition)?;
        let create = |dir: &LogDir| self.create_in(dir, partition, options, overrides);
        let log = Arc::new(self.create_somewhere(partition, options, update.logs(), create)?);
        update.add(&log);
        self.groups.note_created(partition);
        if let Some(dir) = self.dirs.of(&log) {
            dir.set_rejects_logs(false);
            dir.emit(EventKind::LogCreated, partition);
        }
        self.admit(&log);
        Ok(log)
    }

    /// Creates a log in the requested directory, or else in the most preferred one that works.
    fn create_somewhere(
        &self,
        partition: &TopicPartition,
        options: &CreateOptions,
        logs: &Logs,
        create: impl Fn(&LogDir) -> Result<Log>,
    ) -> Result<Log> {
        if let Some(wanted) = &options.dir {
            return create(self.dirs.named(wanted)?);
        }
        let dirs = self.dirs.all();
        if options.directory_id.is_some()
            && let Some(dir) = dirs.iter().find(|dir| dir.id() == options.directory_id)
        {
            return create(dir);
        }
        // The paths of all logs, to count those in each directory. With one directory there is nothing to choose, so they are not
        // collected. Creating a log then takes the same time however many exist.
        let mut log_paths = Vec::new();
        if dirs.len() > 1 {
            log_paths.extend(logs.values().map(|log| log.dir()));
            log_paths.extend(self.registry.read_futures().values().map(|log| log.dir()));
        }
        let config = self.topics.config();
        let candidate = |dir: &LogDir| Candidate {
            logs: log_paths
                .iter()
                .filter(|path| dir.is_parent_of(path))
                .count(),
            is_online: dir.is_online(),
            is_cordoned: config.broker.is_cordoned(dir.path()),
        };
        let order = by_preference(&dirs.iter().map(candidate).collect::<Vec<_>>());
        let mut rejections: Vec<(&LogDir, Error)> = Vec::new();
        for dir in order.into_iter().filter_map(|at| dirs.get(at)) {
            match create(dir) {
                Ok(log) => {
                    for (rejecting, error) in &rejections {
                        self.warn_of_rejection(rejecting, partition, error);
                    }
                    return Ok(log);
                }
                // What remains in this directory would be a second copy at the next startup.
                Err(e) if dir.unserved().contains(partition) => return Err(e),
                Err(e) if is_fault_of_dir(&e) => rejections.push((dir, e)),
                Err(e) => return Err(e),
            }
        }
        // The caller can free space in a full directory and try again, so that error comes first.
        let full = rejections.iter().find(|(_, error)| error.lacks_space());
        Err(match full.or(rejections.last()) {
            Some((_, error)) => error.clone(),
            None => Error::new(ErrorKind::KafkaStorage, "no log directory is left"),
        })
    }

    /// Reports that new logs bypass a directory, once until it accepts one again. An offline directory has its own event.
    fn warn_of_rejection(&self, dir: &LogDir, partition: &TopicPartition, error: &Error) {
        // `set_rejects_logs` returns the previous value.
        if dir.is_online() && !dir.set_rejects_logs(true) {
            self.context.emit(EventKind::TaskFailed, |event| Event {
                dir: Some(dir.path().to_owned()),
                partition: Some(partition.clone()),
                text: format!(
                    "new logs go to other log directories while {} rejects them: {error}",
                    dir.path().display()
                ),
                ..event.with_error(error)
            });
        }
    }

    /// Creates a log and its `klog.properties` in `dir`.
    fn create_in(
        &self,
        dir: &LogDir,
        partition: &TopicPartition,
        options: &CreateOptions,
        overrides: Option<&TopicOverrides>,
    ) -> Result<Log> {
        let (path, topic_id) = (dir.partition_path(partition), options.topic_id);
        let open = |place, mut load: LoadOptions| {
            let source = self.context.high_watermarks();
            if options.is_watermark_manual || source == HighWatermarks::FromCheckpoint {
                load.high_watermark = HighWatermark::SetByCaller(None);
            }
            // `create_at` sets `new_name` only for a directory without files of a log. Any other is loaded as an existing log.
            if load.new_name.is_none() {
                load.config = self.topics.read_config(partition, &path)?;
                return Ok(self.context.open_log(place, &load)?.0);
            }
            let is_replica = self
                .topics
                .opens_as_replica(partition, options.is_watermark_manual);
            let create = |config, content| {
                load.config = config;
                let file = PropertiesFile::create(self.context.fs(), &path, content)?;
                let (log, _) = self.context.open_log(place, &load)?;
                // The first flush makes the file durable, before any record.
                log.defer_properties(file);
                Ok(log)
            };
            let log = self
                .topics
                .create_partition(partition, topic_id, is_replica, overrides, create)?;
            // Power loss could keep unflushed records without the replica's mark, and the next open would treat them as committed.
            if is_replica && !log.config().rules.follows_kafka {
                log.flush()?;
            }
            Ok(log)
        };
        self.create_at(dir, &path, partition, topic_id, open)
            .inspect_err(|_| self.topics.forget_partition(partition))
    }

    /// Creates the partition directory `path` in `dir`, and calls `open` to open the log in it.
    ///
    /// After a failure the new directory is removed, so that the partition can be created in another log directory. If something may
    /// remain, the partition is added to the unserved ones of `dir` instead.
    pub(super) fn create_at(
        &self,
        dir: &LogDir,
        path: &Path,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        open: impl FnOnce(LogPlace, LoadOptions) -> Result<Log>,
    ) -> Result<Log> {
        let (fs, config) = (self.context.fs(), self.topics.config());
        let stored = Checkpoints::default().stored(partition);
        let mut load = load_options(&config, stored, partition, HighWatermarks::FollowEnd);
        // An earlier attempt that lacked space may have left files, and taken the directory offline for that.
        dir.health().check()?;
        // Make earlier removals of partition directories durable. Otherwise power loss could bring back an earlier attempt in another
        // directory.
        let mut others = self.dirs.online();
        others.try_for_each(|other| other.health().sync_removed_names(fs))?;
        // A move intent that an earlier log of this name has left would make startup mistake the new log for that one.
        MoveIntent::clear_left(fs, dir, partition).map_err(|e| dir.record_error(e))?;
        let existed = has_entry(fs, path);
        let is_current_log = path == dir.partition_path(partition);
        let mut was_created = false;
        let create = |_| {
            check_topic_case(fs, dir.path(), &partition.topic)?;
            dir.health().space().check_new_log()?;
            // Checkpoint files that were postponed, for example on a full disk, must be written before a log is created.
            dir.health().write_postponed(fs)?;
            let made = fs.create_dir(path);
            // A call that fails may still have created it.
            was_created = made.is_ok() || exists(fs, path).unwrap_or(true);
            made?;
            // The log is new if its directory has no files other than those of consumer groups. Nothing is known about any other files, so
            // they are recovered as after a crash (tests/spec/manager.md 3.4).
            let entries = fs.list(path)?;
            if entries.iter().all(|entry| group_file::is_own(&entry.name)) {
                load.new_name = Some(dir.health().entry_created());
                load.shutdown = Shutdown::Clean;
            } else {
                dir.sync()?;
            }
            if let Some(id) = topic_id {
                let content = partition_metadata::write(id);
                replace_file(fs, &path.join(partition_metadata::FILE), &content)?;
            }
            open(dir.place(partition, path), load)
        };
        let error = match existed.clone().and_then(create) {
            Ok(log) => {
                if is_current_log {
                    dir.unserved().remove(partition);
                }
                return Ok(log);
            }
            Err(e) => dir.record_error(e),
        };
        let may_remain = match existed {
            Ok(true) => true,
            _ => was_created && !self.remove_new_dir(dir, path, partition),
        };
        if may_remain && is_current_log {
            dir.unserved().add(partition);
        }
        Err(error.context(format_args!("create {partition}")))
    }

    /// Removes the directory of a log that could not be created. Returns whether it is durably gone.
    fn remove_new_dir(&self, dir: &LogDir, path: &Path, partition: &TopicPartition) -> bool {
        if !dir.is_online() {
            return false;
        }
        let removed = match remove_tree(self.context.fs(), path).and_then(|()| dir.sync()) {
            Ok(()) => return true,
            Err(e) if e.kind() == ErrorKind::NoFiles => self.remove_later(dir, path, partition),
            failed => failed,
        };
        if let Err(e) = removed {
            // The remaining files would be a second log of the partition.
            let _ = dir
                .health()
                .fail(e.context("the remains of a log that could not be created"));
        }
        false
    }

    /// Removes a partition directory when the process has no file descriptor left. If that fails, for example because it is not empty,
    /// marks it `-delete` for later removal.
    fn remove_later(&self, dir: &LogDir, path: &Path, partition: &TopicPartition) -> Result<()> {
        let fs = self.context.fs();
        if fs.remove_dir(path).is_err_and(|e| !e.is_not_found()) {
            let marked = delete_path(dir.path(), partition)?;
            fs.rename(path, &marked)?;
            self.dirs.deletions().schedule(dir, marked, Weak::new());
        }
        // The log directory is not synced here. This records that it has to be.
        dir.health().entry_removed();
        Ok(())
    }

    /// Applies the `options` of an open to a log that exists.
    pub(in crate::manager) fn existing(
        &self,
        log: Arc<Log>,
        options: &CreateOptions,
    ) -> Result<Arc<Log>> {
        if let Some(id) = options.topic_id {
            log.assign_topic_id(id)?;
        }
        self.topics
            .choose_watermark(&log, options.is_watermark_manual)?;
        Ok(log)
    }
}

/// Whether something has the name of a new log's directory. Fails if it is a plain file, which is neither a log nor a sign of a bad disk.
fn has_entry(fs: &dyn FileSystem, path: &Path) -> Result<bool> {
    match fs.stat(path) {
        Ok(stat) if stat.kind == EntryKind::File => {
            let text = format!(
                "the file {} has the name of the log's directory; remove it",
                path.display()
            );
            Err(Error::new(ErrorKind::KafkaStorage, text)
                .in_file(path)
                .with_os_errno(Some(libc::EEXIST)))
        }
        Ok(_) => Ok(true),
        Err(e) if e.is_not_found() => Ok(false),
        Err(e) => Err(e),
    }
}

/// Whether another log directory may accept a log that one has rejected with `error`.
fn is_fault_of_dir(error: &Error) -> bool {
    let is_io = error.is_io() && error.kind() != ErrorKind::NoFiles;
    is_io || error.lacks_space() || error.took_dir_offline()
}
