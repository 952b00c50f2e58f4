//! Startup: opens the directories, then loads every log in them, in parallel. Implements manager.md 2.
//!
//! A `Job` is one log to load. `Plan` lists the jobs, and removes those of the logs that must not be served.
//!
//! A read-only manager runs the same steps on an *overlay*: a file system that keeps its changes in memory.

mod lost_logs;
mod moves;
mod planning;
mod progress;
mod second_offsets;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::context::Context;
use super::dirs::{
    Deletions, Dirs, MissingDir, ensure_any_online, link_error, open_dirs, was_deleted,
};
use super::registry::Registry;
use super::report::{Report, log_in};
use super::topics::StoredTopics;
use super::{Access, ManagerOptions, Role};
use crate::error::Result;
use crate::io::sync::Mutex;
use crate::io::{OverlayFs, thread};
use crate::log::{FindingKind, LoadNotes, Log, SpareThreads};

use planning::{Job, Plan, read_topics, without_duplicates};

/// A job, and its loaded log with the findings about it.
type Outcome = (Job, Result<(Log, LoadNotes)>);

/// Loads the logs. Returns them, their directories and the stored configuration of their topics.
pub(super) fn load(
    options: &mut ManagerOptions,
    context: &Arc<Context>,
    report: &mut Report,
) -> Result<(Arc<Registry>, Dirs, StoredTopics)> {
    let is_owner = options.access == Access::Own;
    options.fs = context.shared_fs();
    if !is_owner {
        // The changes to the log directories stay in memory, and are discarded before the logs are loaded.
        options.fs = Arc::new(OverlayFs::new(context.shared_fs()));
        options.missing_dir = MissingDir::Refuse;
    }
    for warning in &options.config.warnings {
        let subject = (Path::new(""), None);
        report.add(FindingKind::Config, subject, warning.to_string());
    }
    // `opening` holds the progress counters that other threads can read.
    let opening = options.progress.take().unwrap_or_default();
    let mut dirs = open_dirs(options, context, report)?;
    opening.begin(dirs.iter().map(|dir| dir.path().to_path_buf()));
    let mut jobs = Vec::new();
    let registry = Arc::new(Registry::new(context));
    let plan = Plan {
        options,
        opening: &opening,
        spare_threads: Arc::default(),
        deletions: Deletions::default(),
    };
    // For each listed directory, its index and the recovery progress that is stored once all logs are loaded.
    let mut recoveries = Vec::new();
    let lost = plan.read_checkpoints(&mut dirs, context.shared().corruption(), report);
    for (index, dir) in dirs.iter_mut().enumerate() {
        if dir.is_online() {
            match plan.list_logs(index, dir, report) {
                Ok((planned, progress)) => {
                    jobs.extend(planned);
                    recoveries.push((index, progress));
                }
                Err(e) => dir.fail(e, report),
            }
        }
    }
    ensure_any_online(&dirs)?;
    plan.complete_moves(&dirs, &mut jobs, &registry, report);
    ensure_any_online(&dirs)?;
    if !is_owner {
        // Only the owner uses future logs.
        jobs.retain(|job| job.role == Role::Current);
    }
    plan.drop_second_offsets_logs(&dirs, &mut jobs, report)?;
    let (spare_threads, deletions) = (plan.spare_threads, plan.deletions);
    // A read-only manager discards its overlay here, and reads the real files from now on.
    options.fs = context.shared_fs();
    let topics = read_topics(options, &dirs, &mut jobs, report)?;
    jobs = without_duplicates(jobs, &registry, report);
    let threads = options
        .recovery_threads
        .unwrap_or(options.config.broker.num_recovery_threads_per_data_dir as usize);
    let load = |job: Job| {
        let place = dirs[job.dir].place(&job.partition, &job.path);
        let outcome = context.open_log(place, &job.options).map_err(|e| {
            // If the partition directory is a dangling link, that explains the failure better than "not found".
            let link = e
                .is_not_found()
                .then(|| link_error(context.fs(), &job.path));
            link.flatten().unwrap_or(e)
        });
        (job, outcome)
    };
    let outcomes = load_all(load, &spare_threads, jobs, (threads * dirs.len()).max(1));
    for (index, progress) in recoveries {
        if dirs[index].is_online() {
            progress.finish();
        }
    }
    opening.end();
    for (job, outcome) in outcomes {
        let subject = (dirs[job.dir].path(), Some(&job.partition));
        match outcome {
            Ok((log, notes)) => {
                report.add_loaded(subject, notes);
                let stored = dirs[job.dir].checkpoints().stored(&job.partition);
                // The program may still open the log as a replica, which then resumes at this high watermark.
                log.published().keep_loaded_watermark(stored.high_watermark);
                match job.role {
                    Role::Current => registry.update().add(&Arc::new(log)),
                    Role::Future => registry.add_future(&Arc::new(log)),
                }
            }
            Err(error) => job.fail(error, subject.0, &registry, report),
        }
    }
    if !is_owner {
        // A log that its owner has deleted meanwhile is not a failure.
        registry.remove_failed_if(|log| was_deleted(context.fs(), &log.dir, &log.error));
    }
    for log in lost {
        report.add_failure(log_in(&log.dir, &log.partition), &log.error);
        registry.add_failed(&log.partition, log.role, &log.dir, log.error);
    }
    report.end_loading(&opening);
    let dirs = Dirs::new(dirs, deletions, &registry);
    Ok((registry, dirs, topics))
}

/// Calls `run` for each job, in up to `threads` threads. Returns the outcomes in no particular order. `spare` counts the threads that a log
/// may start in addition, to recover its segments in parallel.
fn load_all(
    run: impl Fn(Job) -> Outcome + Sync,
    spare: &SpareThreads,
    jobs: Vec<Job>,
    threads: usize,
) -> Vec<Outcome> {
    let all_threads = threads;
    let threads = threads.min(jobs.len());
    // The threads that get no log of their own are spare from the start. Each worker becomes spare when it has finished.
    spare.add(all_threads - threads);
    if threads <= 1 {
        return jobs.into_iter().map(run).collect();
    }
    let queue: Vec<Mutex<Option<Job>>> =
        jobs.into_iter().map(|job| Mutex::new(Some(job))).collect();
    let next = AtomicUsize::new(0);
    let outcomes = Mutex::new(Vec::with_capacity(queue.len()));
    std::thread::scope(|scope| {
        let spawn = |n| {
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
            thread::with_signals_blocked(|| worker.spawn_scoped(scope, work)).ok()
        };
        // The threads that did start do the work. If none did, this thread does it below.
        let started: Vec<_> = (0..threads).map_while(spawn).collect();
        thread::join_all(started);
    });
    let mut outcomes = outcomes.into_inner();
    outcomes.extend(queue.into_iter().filter_map(Mutex::into_inner).map(run));
    outcomes
}

#[cfg(test)]
mod tests {
    use crate::io::thread;
    use crate::{Store, TopicKind};

    #[test]
    fn loading_several_logs_does_not_park_the_calling_thread() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        for name in ["a", "b", "c"] {
            store.topic(name, TopicKind::Queue).unwrap();
        }
        store.close().unwrap();
        assert!(!thread::parks(|| drop(Store::open(dir.path()).unwrap())));
    }
}
