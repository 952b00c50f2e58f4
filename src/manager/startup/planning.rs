//! Decides which logs startup loads, and with which configuration. Sets aside partitions that exist twice. Implements
//! manager.md 2.3, 2.6, 2.8, 10.7.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::progress::{DirProgress, LogProgress};
use crate::config::Purpose;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::can_name;
use crate::format::names::{DirKind, classify_dir};
use crate::format::{incomplete, journal};
use crate::io::{DirEntry, EntryKind, FileSystem};
use crate::log::verdict::Policy;
use crate::log::{FindingKind, LoadOptions, SpareThreads, check_link};
use crate::manager::dirs::{Deletions, LogDir, load_options, read_incomplete};
use crate::manager::registry::Registry;
use crate::manager::report::{Report, log_in};
use crate::manager::topics::{BrokerView, StoredTopics, WARNINGS_MAX, unmanaged_warning};
use crate::manager::{Access, HighWatermarks, ManagerOptions, OpenProgress, Role};
use crate::types::TopicPartition;

/// A log to be loaded.
pub(super) struct Job {
    /// The index of its log directory.
    pub(super) dir: usize,
    pub(super) path: PathBuf,
    pub(super) partition: TopicPartition,
    pub(super) role: Role,
    pub(super) options: LoadOptions,
}

impl Job {
    /// Reports and registers a log in the log directory `dir` that cannot be loaded.
    pub(super) fn fail(&self, error: Error, dir: &Path, registry: &Registry, report: &mut Report) {
        let error = error.in_partition(self.partition.partition);
        report.add_failure((dir, Some(&self.partition)), &error);
        registry.add_failed(&self.partition, self.role, &self.path, error);
    }
}

/// What the steps before loading share across all directories.
pub(super) struct Plan<'a> {
    pub(super) options: &'a ManagerOptions,
    /// The progress counters that other threads read.
    pub(super) opening: &'a OpenProgress,
    /// How many threads are idle, so that a log may use them to recover its segments.
    pub(super) spare_threads: Arc<SpareThreads>,
    /// The `-delete` directories that were found or created so far.
    pub(super) deletions: Deletions,
}

impl Plan<'_> {
    /// Prepares a log directory for loading, and returns a job for each of its logs. It replays the journal, removes the clean-shutdown
    /// marker and schedules the removal of deleted logs. Also returns the recovery progress that the jobs share. `index` is the position of
    /// `dir` among the log directories.
    pub(super) fn list_logs(
        &self,
        index: usize,
        dir: &mut LogDir,
        report: &mut Report,
    ) -> Result<(Vec<Job>, Arc<DirProgress>)> {
        let (options, fs) = (self.options, &*self.options.fs);
        let mut found = Vec::new();
        let entries = fs.list(dir.path())?;
        if entries.iter().any(|entry| entry.name == incomplete::FILE) {
            let text = read_incomplete(fs, dir.path())?.to_string();
            report.add(FindingKind::Ignored, (dir.path(), None), text);
        }
        for entry in entries.iter().filter(|e| is_dir(fs, dir.path(), e)) {
            let path = dir.path().join(&entry.name);
            match classify_dir(&entry.name) {
                DirKind::Log(partition) => found.push((path, partition, Role::Current)),
                DirKind::Future(partition) => found.push((path, partition, Role::Future)),
                DirKind::Unknown => {
                    let name = entry.name.display();
                    let text = format!("left {name} alone: no directory of Kafka's");
                    report.add(FindingKind::Ignored, (dir.path(), None), text);
                }
                DirKind::Delete => self.deletions.schedule(dir, path, Weak::new()),
                DirKind::Stray | DirKind::ClusterMetadata | DirKind::Other => {}
            }
        }
        found.sort();
        for (_, partition, _) in found.iter().filter(|(_, log, _)| !can_name(&log.topic)) {
            let text = "its name has white space, so no checkpoint covers it; rename it, or move it out of the log directory";
            let subject = (dir.path(), Some(partition));
            report.add(FindingKind::Ignored, subject, text.to_owned());
        }
        if entries.iter().any(|entry| entry.name == journal::FILE) {
            let policy = Policy::of_journal(&options.config.broker);
            if options.access == Access::Own {
                dir.complete_writes(policy, report)?;
            } else {
                dir.check_journal(policy)?;
            }
        }
        let shutdown = dir.take_marker(fs)?;
        let progress = Arc::new(DirProgress::new(&options.fs, dir.path(), dir.checkpoints()));
        let counters = self.opening.plan(index, found.len());
        let jobs = found.into_iter().map(|(path, partition, role)| Job {
            path,
            role,
            dir: index,
            options: LoadOptions {
                shutdown,
                progress: Some(Arc::new(LogProgress {
                    dir: Arc::clone(&progress),
                    partition: partition.clone(),
                    counters: counters.log(&partition),
                })),
                spare_threads: Arc::clone(&self.spare_threads),
                ..load_options(
                    &options.config,
                    dir.checkpoints().stored(&partition),
                    &partition,
                    match role {
                        Role::Current => options.high_watermarks,
                        // A future log takes its high watermark from the current log, and has no readers.
                        Role::Future => HighWatermarks::FollowEnd,
                    },
                )
            },
            partition,
        });
        Ok((jobs.collect(), progress))
    }
}

/// Whether an entry is a directory. A dangling link with the name of a partition counts too, so that the partition fails to load.
fn is_dir(fs: &dyn FileSystem, dir: &Path, entry: &DirEntry) -> bool {
    entry.kind == EntryKind::Dir
        || (matches!(classify_dir(&entry.name), DirKind::Log(_))
            && check_link(fs, dir, entry).is_err())
}

/// Reads the stored configuration of the topics, and sets the configuration that each job loads its log with. Reports the configurations
/// that cannot be read. A program is also warned of its unmanaged logs, which retention and compaction skip.
pub(super) fn read_topics(
    options: &ManagerOptions,
    dirs: &[LogDir],
    jobs: &mut [Job],
    report: &mut Report,
) -> Result<StoredTopics> {
    let (fs, config) = (&*options.fs, &*options.config);
    let online = dirs.iter().filter(|dir| dir.is_online());
    let paths: Vec<_> = online.map(|dir| dir.path().to_path_buf()).collect();
    // If the directories belong to a Kafka broker, its metadata log holds the configuration of its topics.
    let broker = BrokerView::read(fs, &paths, &config.broker);
    if let Some(e) = broker.failure() {
        // One of a broker's files could not be examined. It is assumed to exist, so the logs may be treated as a broker's.
        let dir = e.path().and_then(Path::parent).unwrap_or(Path::new(""));
        let text = format!("{e}; assuming that it exists, which may suspend retention");
        report.add_with_status(FindingKind::Config, (dir, None), Some(e.kind()), text);
    }
    let mut topics = StoredTopics::new(broker);
    let current = || jobs.iter().filter(|job| job.role == Role::Current);
    for job in current() {
        topics.read(fs, &job.partition, &job.path);
        if dirs[job.dir].lists_replica(&job.partition) {
            // The directory's list makes the log a replica only if its own `klog.properties` is missing or unreadable.
            topics.take_listed_replica(&job.partition);
        }
    }
    let mut seen = HashSet::new();
    let problems = current().filter_map(|job| Some((job, topics.problem(&job.partition)?)));
    let distinct = problems.filter(|(_, text)| seen.insert(text.clone()));
    report_capped(distinct, report);
    for topic in config.topics() {
        // The overrides that the program has passed for this run replace the stored ones.
        topics.accept_passed(topic, config)?;
    }
    for job in &mut *jobs {
        job.options.config = topics.config(&job.partition, config);
        job.options.is_replica |=
            topics.is_replica(&job.partition) && !config.broker.rules.ignores_replica_marks;
    }
    if options.access == Access::Own
        && config.purpose() == Purpose::Program
        && !config.broker.rules.manages_only_declared_topics
    {
        // A broker has many partitions, which are all unmanaged for the same reason. So one warning stands for all of them.
        let mut has_warned_of_broker = false;
        let mut unmanaged = Vec::new();
        for job in jobs.iter().filter(|job| job.role == Role::Current) {
            let config = &job.options.config;
            let Some(text) = unmanaged_warning(config) else {
                continue;
            };
            let belongs_to_broker =
                config.deletion.is_brokers && config.forbids_deletion().is_none();
            if !belongs_to_broker {
                unmanaged.push((job, text));
            } else if !has_warned_of_broker {
                has_warned_of_broker = true;
                let text = format!("{text}; the same holds for the broker's other partitions");
                unmanaged.push((job, text));
            }
        }
        report_capped(unmanaged.into_iter(), report);
    }
    Ok(topics)
}

/// Reports the first `WARNINGS_MAX` of the `found` texts about logs, and one more that counts the rest.
fn report_capped<'j>(mut found: impl Iterator<Item = (&'j Job, String)>, report: &mut Report) {
    let mut add = |(job, text): (&Job, String)| {
        report.add(FindingKind::Config, log_in(&job.path, &job.partition), text);
    };
    found.by_ref().take(WARNINGS_MAX).for_each(&mut add);
    if let Some((job, text)) = found.next() {
        let more = found.count();
        let text = format!("{text} ({more} more logs are not listed; see `klog config`)");
        add((job, text));
    }
}

/// Removes the jobs of partitions that were found twice: neither copy is served or changed (compatibility.md D58).
pub(super) fn without_duplicates(
    jobs: Vec<Job>,
    registry: &Registry,
    report: &mut Report,
) -> Vec<Job> {
    let mut by_partition: BTreeMap<(TopicPartition, Role), Vec<Job>> = BTreeMap::new();
    for job in jobs {
        let key = (job.partition.clone(), job.role);
        by_partition.entry(key).or_default().push(job);
    }
    let mut unique = Vec::new();
    for ((partition, _), mut found) in by_partition {
        if found.len() == 1 {
            unique.append(&mut found);
            continue;
        }
        let paths = found.iter().map(|job| job.path.display().to_string());
        let paths = paths.collect::<Vec<_>>().join(" and ");
        let text = format!("{partition} was found in {paths}; neither is used, remove one of them");
        let error = Error::new(ErrorKind::DuplicateLog, text);
        for job in found {
            let dir = job.path.parent().unwrap_or(&job.path);
            job.fail(error.clone(), dir, registry, report);
        }
    }
    unique
}
