//! Opening: directories first, then every log in them, in parallel. Implements manager.md 2.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};

use super::cleaning::Cleaning;
use super::configure::read_topics;
use super::delete::Deletions;
use super::dirs::{LogDir, MissingDir, ensure_any_online, open_dirs};
use super::follow::{Access, Following};
use super::on_roll::OnRoll;
use super::planning::{Job, Plan, plan_dir, settle_moves, without_duplicates};
use super::stats::Stats;
use super::tasks::Schedule;
use super::unattended::Unattended;
use super::{FailedLog, Manager, ManagerOptions, OpenCounts, Role};
use crate::error::{Error, Result};
use crate::io::{FileSystem, OverlayFs, PooledFs, ReadOnlyFs, default_max_open, exists, thread};
use crate::log::{
    CorruptionRules, Custody, Event, EventKind, Finding, FindingKind, FlushSchedule, LoadNotes,
    Log, LogPlace, Monitor, Urgency, check_link,
};
use crate::types::TopicPartition;

type Outcome = (Job, Result<(Log, LoadNotes)>);

type Logs = BTreeMap<TopicPartition, Arc<Log>>;

impl Manager {
    /// Opens the directories and every log in them. Files that a crash left are put in order, what was not flushed is
    /// recovered. A log or directory that cannot be opened is reported and left alone; the rest is served. With
    /// [`Access::ReadOnly`] all that is seen by this manager alone.
    pub fn open(options: ManagerOptions) -> Result<Self> {
        Self::open_with(options, Custody::Quarantine)
    }

    /// As [`Self::open`], with another keeper for the bytes that recovery removes.
    pub(crate) fn open_with(mut options: ManagerOptions, custody: Custody) -> Result<Self> {
        let monitor = monitor_of(&options, custody);
        let pool = descriptor_pool(&options, &monitor);
        options.fs = pool.clone();
        let is_owner = options.access == Access::Own;
        if !is_owner {
            options.fs = Arc::new(ReadOnlyFs::new(options.fs));
            options.missing_dir = MissingDir::Refuse;
        }
        let files = Arc::clone(&options.fs);
        if !is_owner {
            // What opening changes in the directories is seen by opening alone.
            options.fs = Arc::new(OverlayFs::new(Arc::clone(&files)));
        }
        let mut report = config_findings(&options);
        let opening = options.progress.take().unwrap_or_default();
        let mut dirs = open_dirs(&options, &monitor, &mut report)?;
        opening.begin(dirs.iter().map(|dir| dir.path.clone()));
        let mut jobs = Vec::new();
        let mut deletions = Deletions::default();
        let mut failed = Vec::new();
        let plan = Plan {
            opening: &opening,
            spare_threads: Arc::default(),
        };
        for (index, dir) in dirs
            .iter_mut()
            .enumerate()
            .filter(|(_, dir)| dir.is_online())
        {
            match plan_dir(&options, &plan, index, dir, &mut deletions, &mut report) {
                Ok(planned) => jobs.extend(planned),
                Err(e) => dir.fail(e, &mut report),
            }
        }
        ensure_any_online(&dirs)?;
        jobs = settle_moves(&options, &mut dirs, jobs, &mut deletions, &mut report);
        ensure_any_online(&dirs)?;
        if !is_owner {
            // Copies on their way are for their owner.
            jobs.retain(|job| job.role == Role::Current);
        }
        options.fs = files;
        let topics = read_topics(&options, &dirs, &mut jobs, &mut report)?;
        jobs = without_duplicates(jobs, &mut failed, &mut report);
        let threads = options
            .recovery_threads
            .unwrap_or(options.config.broker.num_recovery_threads_per_data_dir as usize);
        let outcomes = load_all(&options, &plan, jobs, threads.max(1) * dirs.len());
        opening.end();
        let (logs, futures, counts) = sort_out(outcomes, &dirs, &mut failed, &mut report);
        if !is_owner {
            // One that its owner deleted meanwhile is none.
            failed.retain(|log| !is_gone(&*options.fs, &log.dir));
        }
        let says_too_much = prune_checkpoints(&options, &mut dirs, &logs, &futures, &failed);
        let schedule = Schedule::new(&options.config.broker, options.clock.monotonic());
        report.sort_by(|a, b| (&a.dir, &a.partition).cmp(&(&b.dir, &b.partition)));
        let cleaning = Arc::new(Cleaning::new(&options.config.broker, &options.clock));
        let unattended = Unattended::new(&options.config, &monitor);
        let retains = options.config.broker.retention_on_roll;
        let on_roll = OnRoll::new(retains, &unattended, &cleaning, &monitor);
        let mut opened = Self {
            following: (!is_owner).then(|| Following::new(&options.fs, &dirs, options.clock.now())),
            fs: options.fs,
            pool,
            clock: options.clock,
            config_at_open: Arc::clone(&options.config),
            config: ArcSwap::new(options.config),
            reconfiguring: Mutex::default(),
            recovery_threads: options.recovery_threads,
            broker_epoch: options.broker_epoch,
            high_watermarks: options.high_watermarks,
            dirs,
            given_dirs: options.dirs,
            logs: RwLock::new(logs),
            futures: RwLock::new(futures),
            failed: RwLock::new(failed),
            retrying: Mutex::default(),
            moving: Mutex::default(),
            swapping: RwLock::default(),
            report,
            counts,
            closed: AtomicBool::new(false),
            topics: Mutex::new(topics),
            groups: Arc::default(),
            warned: Mutex::default(),
            deletions: Mutex::new(deletions),
            schedule: Mutex::new(schedule),
            cleaning,
            on_roll,
            unattended,
            stats: Stats::new(monitor, opening.own()),
        };
        opened.link_loaded();
        if is_owner {
            opened.lower_checkpoints(&says_too_much)?;
            opened.admit_loaded();
            ensure_any_online(&opened.dirs)?;
        }
        Ok(opened)
    }

    /// Writes the checkpoints of the directories whose files vouch for more than was found, before anything is appended, or
    /// made, that they would vouch for then.
    fn lower_checkpoints(&self, says_too_much: &[bool]) -> Result<()> {
        let logs = self.logs();
        let dirs = self.dirs.iter().zip(says_too_much);
        for (dir, _) in dirs.filter(|(dir, says_too_much)| **says_too_much && dir.is_online()) {
            let here: Vec<_> = logs.iter().filter(|log| dir.holds(log)).collect();
            self.write_checkpoints(dir, &here, Urgency::BeforeAppend)?;
        }
        Ok(())
    }
}

/// Creates the descriptor pool, which warns once if its limit slows appends down.
fn descriptor_pool(options: &ManagerOptions, monitor: &Arc<Monitor>) -> Arc<PooledFs> {
    let (limit, remedy) = match options.config.broker.max_open_files {
        Some(limit) => (limit as usize, "raise klog.max.open.files"),
        None => (
            default_max_open(),
            "raise RLIMIT_NOFILE (ulimit -n), from which klog.max.open.files takes its default",
        ),
    };
    let mut pool = PooledFs::new(Arc::clone(&options.fs), limit);
    // The owner may truncate the files of a read-only manager at any time.
    pool.maps_reads = options.config.broker.read_mmap && options.access == Access::Own;
    let monitor = Arc::clone(monitor);
    pool.warn_of_limit(move || {
        monitor.events().publish_standing(Event {
            count: Some(limit as u64),
            text: format!("the limit of {limit} open files is reached, so appends may wait while another file is synced and closed; {remedy}"),
            ..Event::new(EventKind::Config, monitor.now())
        });
    });
    Arc::new(pool)
}

/// Keeps in memory only the checkpoint entries of logs that failed to load. Returns for each directory whether its files
/// claim more than was found.
fn prune_checkpoints(
    options: &ManagerOptions,
    dirs: &mut [LogDir],
    logs: &Logs,
    futures: &Logs,
    failed: &[FailedLog],
) -> Vec<bool> {
    let mut says_too_much = Vec::new();
    for dir in dirs {
        let unserved: Vec<_> = failed
            .iter()
            .filter(|f| f.dir.parent() == Some(dir.path.as_path()))
            .map(|f| f.partition.clone())
            .collect();
        says_too_much.push(
            logs.values().chain(futures.values()).any(|log| {
                dir.holds(log) && dir.checkpoints.says_too_much(log, options.high_watermarks)
            }) || speaks_of_others(dir, [logs, futures], &unserved),
        );
        dir.checkpoints.keep_only(&unserved);
    }
    says_too_much
}

/// Whether the checkpoints of a directory speak of a partition that is not in it: a power cut took a log that was new, or came
/// in the middle of a deletion. A log that gets the name must not be taken for that one.
fn speaks_of_others(dir: &LogDir, loaded: [&Logs; 2], unserved: &[TopicPartition]) -> bool {
    let is_loaded = |partition: &TopicPartition| {
        let logs = loaded.iter().filter_map(|logs| logs.get(partition));
        logs.into_iter().any(|log| dir.holds(log))
    };
    let mut all = dir.checkpoints.partitions();
    all.any(|partition| !is_loaded(partition) && !unserved.contains(partition))
}

/// The logs that were loaded; what became of the others, and what was found, is added to the lists.
fn sort_out(
    outcomes: Vec<Outcome>,
    dirs: &[LogDir],
    failed: &mut Vec<FailedLog>,
    report: &mut Vec<Finding>,
) -> (Logs, Logs, OpenCounts) {
    let (mut logs, mut futures) = (Logs::new(), Logs::new());
    let mut counts = OpenCounts::default();
    for (job, outcome) in outcomes {
        let dir = dirs
            .get(job.dir)
            .map(|d| d.path.clone())
            .unwrap_or_default();
        let finding = |kind, status, text| Finding {
            kind,
            dir: dir.clone(),
            partition: Some(job.partition.clone()),
            status,
            text,
        };
        match outcome {
            Ok((log, notes)) => {
                counts.segments_recovered += notes.segments_recovered;
                counts.bytes_truncated += notes.bytes_truncated;
                counts.indexes_rebuilt += notes.indexes_rebuilt;
                report.extend(
                    notes
                        .notes
                        .into_iter()
                        .map(|(kind, text)| finding(kind, None, text)),
                );
                let of_its_kind = match job.role {
                    Role::Current => &mut logs,
                    Role::Future => &mut futures,
                };
                of_its_kind.insert(job.partition.clone(), Arc::new(log));
            }
            Err(error) => {
                let error = error.in_partition(job.partition.partition);
                report.push(finding(
                    FindingKind::Failed,
                    Some(error.kind()),
                    error.message().to_owned(),
                ));
                failed.push(FailedLog {
                    partition: job.partition.clone(),
                    role: job.role,
                    dir: job.path.clone(),
                    error,
                });
            }
        }
    }
    (logs, futures, counts)
}

/// Loads all logs, by several threads if there are several logs. The outcomes, in no order.
fn load_all(
    options: &ManagerOptions,
    plan: &Plan<'_>,
    jobs: Vec<Job>,
    threads: usize,
) -> Vec<Outcome> {
    let spare = &plan.spare_threads;
    let run = |job: Job| {
        let place = LogPlace {
            partition: job.partition.clone(),
            dir: job.path.clone(),
            fs: Arc::clone(&options.fs),
            clock: Arc::clone(&options.clock),
            health: Arc::clone(&job.health),
        };
        let outcome = match options.access {
            Access::Own => Log::open(place, &job.options),
            Access::ReadOnly => Log::follow(place, &job.options),
        };
        let outcome = outcome.map_err(|e| {
            match e.is_not_found().then(|| dangling(&*options.fs, &job.path)) {
                Some(Some(link)) => link,
                _ => e,
            }
        });
        (job, outcome)
    };
    let all_threads = threads;
    let threads = threads.min(jobs.len());
    // Those that have no log of their own help with the segments of others, and so do those that are done.
    spare.add(all_threads - threads);
    if threads <= 1 {
        return jobs.into_iter().map(run).collect();
    }
    let queue: Vec<Mutex<Option<Job>>> =
        jobs.into_iter().map(|job| Mutex::new(Some(job))).collect();
    let next = AtomicUsize::new(0);
    let outcomes = Mutex::new(Vec::with_capacity(queue.len()));
    std::thread::scope(|scope| {
        for n in 0..threads {
            let worker = thread::builder(format!("klog-recovery-{n}"));
            let work = || {
                while let Some(slot) = queue.get(next.fetch_add(1, Ordering::SeqCst)) {
                    if let Some(job) = slot.lock().take() {
                        let outcome = run(job);
                        outcomes.lock().push(outcome);
                    }
                }
                spare.add(1);
            };
            let spawned = thread::with_signals_blocked(|| worker.spawn_scoped(scope, work));
            // Whatever threads there are do the work; this one helps if there are none.
            if spawned.is_err() {
                break;
            }
        }
    });
    let mut outcomes = outcomes.into_inner();
    outcomes.extend(queue.into_iter().filter_map(Mutex::into_inner).map(run));
    outcomes
}

/// What is worth telling of the configuration.
fn config_findings(options: &ManagerOptions) -> Vec<Finding> {
    let of = |warning: &crate::config::ConfigWarning| Finding {
        kind: FindingKind::Config,
        dir: PathBuf::new(),
        partition: None,
        status: None,
        text: warning.to_string(),
    };
    options.config.warnings.iter().map(of).collect()
}

fn monitor_of(options: &ManagerOptions, custody: Custody) -> Arc<Monitor> {
    let mut monitor = Monitor::new(Arc::clone(&options.clock));
    monitor.rolls = crate::log::RollSyncs::new(&options.config.broker);
    if !options.config.broker.has_flush_scheduler_interval && options.access == Access::Own {
        monitor.flush_schedule = FlushSchedule::new(Some(Arc::clone(&monitor.rolls.wake)));
    }
    monitor.corruption = CorruptionRules {
        policy: options.config.broker.on_corruption,
        verifies: options.config.broker.verify_on_open,
        custody,
    };
    Arc::new(monitor)
}

/// Returns the error for a partition directory that is a dangling symbolic link.
fn dangling(fs: &dyn FileSystem, path: &Path) -> Option<Error> {
    let dir = path.parent()?;
    let entry = fs
        .list(dir)
        .ok()?
        .into_iter()
        .find(|entry| path.ends_with(&entry.name))?;
    check_link(fs, dir, &entry).err()
}

fn is_gone(fs: &dyn FileSystem, path: &Path) -> bool {
    !exists(fs, path).unwrap_or(true) && dangling(fs, path).is_none()
}
