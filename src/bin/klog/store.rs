//! How a verb reaches the directory of a store: through the application that has it open, or while it keeps applications out.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use klog::store::{GroupStatus, JobFilter, JobInfo, Status, StoreOptions, Topic, TopicStatus};
use klog::unstable::admin::{self, Found};
use klog::unstable::io::{FileLock, Holder};
use klog::unstable::log::escape;
use klog::unstable::{is_dead_letter_queue, metrics_of_owner, status_of_owner};
use klog::{Error, ErrorKind, FileSystem, Log, Patience, RealFs, Result, Store, TopicKind};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::memory;

/// The owner locks that the verb holds until it ends, by directory.
static LOCKS: Mutex<BTreeMap<PathBuf, Box<dyn FileLock>>> = Mutex::new(BTreeMap::new());

/// The directory, if `dirs` is that of one store.
pub(crate) fn dir_of(dirs: &[PathBuf]) -> Option<&Path> {
    match dirs {
        [dir] if admin::is_store(dir) => Some(dir),
        _ => None,
    }
}

/// Makes applications wait until the verb ends. Returns false if one has the store open.
pub(crate) fn try_lock(dir: &Path) -> Result<bool> {
    let (path, mut locks) = (RealFs.canonicalize(dir)?, LOCKS.lock());
    if !locks.contains_key(&path) {
        match admin::find(&path, |text| eprintln!("klog: {text}"))? {
            Found::Running => return Ok(false),
            Found::Stopped(lock) => locks.extend(lock.map(|lock| (path, lock))),
        }
    }
    Ok(true)
}

/// Must precede the locking of any log directory.
pub(crate) fn lock(dirs: &[PathBuf]) -> Result<()> {
    // In one order, so that two commands cannot wait for each other.
    let stores = dirs.iter().filter(|dir| admin::is_store(dir));
    let mut stores = stores
        .map(|dir| RealFs.canonicalize(dir))
        .collect::<Result<Vec<_>>>()?;
    stores.sort();
    for dir in stores {
        if !try_lock(&dir)? {
            let text = format!(
                "an application has the store {} open, and this change needs it stopped{}",
                dir.display(),
                Holder::clause(&dir.join(".lock"))
            );
            return Err(Error::new(ErrorKind::DirLocked, text));
        }
    }
    Ok(())
}

pub(crate) fn unlock() {
    LOCKS.lock().clear();
}

fn options() -> StoreOptions {
    let mut options = StoreOptions::default();
    options.on_warning = Some(|text| eprintln!("klog: warning: {text}"));
    options
}

/// Runs `work` on a store, whether or not an application has it open. Applications wait while it has a stopped store.
pub(crate) fn change<T>(dir: &Path, work: impl FnOnce(&Store) -> Result<T>) -> Result<T> {
    run(dir, try_lock(dir)?, work)
}

/// As [`change`], for work that may never end. It opens a stopped store as an application does, so it lets others in and applies
/// retention.
pub(crate) fn share<T>(dir: &Path, work: impl FnOnce(&Store) -> Result<T>) -> Result<T> {
    unlock();
    run(dir, false, work)
}

/// As [`change`], for a change that the verb can do without. It gives up if another process holds the store and does not answer, and
/// keeps no lock.
pub(crate) fn try_change(
    dir: &Path,
    work: impl Fn(&Store, &Patience<'_>) -> Result<()>,
) -> Result<()> {
    if !admin::is_held(dir)? {
        let changed = change(dir, |store| work(store, &Patience::ENDLESS));
        unlock();
        return changed;
    }
    memory::lift();
    let patience = Patience::of(Duration::from_secs(2));
    let store = Store::open_with(dir, &options(), &patience)?;
    work(&store, &patience).and(store.close())
}

fn run<T>(dir: &Path, is_alone: bool, work: impl FnOnce(&Store) -> Result<T>) -> Result<T> {
    // This process may become the owner, and then serves the applications.
    memory::lift();
    let store = if is_alone {
        admin::open_alone(memory::files(), dir, options())?
    } else {
        Store::open_with(dir, &options(), &Patience::ENDLESS)?
    };
    let done = work(&store);
    let closed = allow_full_disk(store.close());
    done.and_then(|done| closed.map(|()| done))
}

/// Takes the result of a close after changes that are durable without a clean shutdown.
pub(crate) fn allow_full_disk(closed: Result<()>) -> Result<()> {
    match closed {
        Err(e) if e.kind() == ErrorKind::NoSpace => {
            eprintln!("klog: the disk is still full; the next startup will recover: {e}");
            Ok(())
        }
        closed => closed,
    }
}

/// Reads the files, so that it needs neither write access nor an owner that responds.
pub(crate) fn open_read_only(dir: &Path) -> Result<Store> {
    // The index of the scheduled sends is as large as in the application.
    if RealFs
        .stat(&dir.join(format!("{}-0", admin::TIMERS_TOPIC)))
        .is_ok()
    {
        memory::lift();
    }
    let mut options = options();
    options.read_only = true;
    admin::open_alone(memory::files(), dir, options)
}

/// What to report if the owner of the store in `dir` does not answer.
pub(crate) fn silent_owner(dir: &Path) -> String {
    let holder = Holder::clause(&dir.join(".lock"));
    format!(
        "the owner does not answer, so the calls of other processes wait; it may be stopped or overloaded, and another takes over if it ends{holder}"
    )
}

/// The files lack the members and the running jobs, so a verb must not use them in silence.
fn warn_of_silent_owner<T>(dir: &Path) -> Option<T> {
    eprintln!("klog: warning: {}", silent_owner(dir));
    None
}

/// The status that an application would get. The files stand in for an owner that is not running or does not answer.
pub(crate) fn status(dir: &Path) -> Result<Status> {
    status_of_owner(dir)
        .unwrap_or_else(|_| warn_of_silent_owner(dir))
        .map_or_else(|| open_read_only(dir)?.status(&Patience::ENDLESS), Ok)
}

/// As [`status`], for a caller that has opened the `files` already.
pub(crate) fn status_with(dir: &Path, files: &Store) -> Result<Status> {
    status_of_owner(dir)
        .unwrap_or_else(|_| warn_of_silent_owner(dir))
        .map_or_else(|| files.status(&Patience::ENDLESS), Ok)
}

/// Passes all jobs that match to `visit`, page by page.
pub(crate) fn each_job(
    topic: &Topic,
    filter: &JobFilter,
    mut visit: impl FnMut(JobInfo),
) -> Result<()> {
    let mut after = None;
    loop {
        let page = topic.list_jobs(filter, after.as_deref(), 4096, &Patience::ENDLESS)?;
        page.jobs.into_iter().for_each(&mut visit);
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// The store's own metrics as OpenMetrics text. Those of its logs count what the owner has done, which the files do not tell.
/// The exit status is a failure if the owner does not answer, so that monitoring notices that.
pub(crate) fn metrics(dir: &Path) -> Result<(String, ExitCode)> {
    let (of_owner, code) = match metrics_of_owner(dir) {
        Ok(of_owner) => (of_owner, ExitCode::SUCCESS),
        Err(_) => (warn_of_silent_owner(dir), ExitCode::FAILURE),
    };
    // While the owner is only slow, a counter of 0 would look like a restart.
    let has_counts = of_owner.is_some();
    let all = of_owner.map_or_else(|| open_read_only(dir)?.metrics(&Patience::ENDLESS), Ok)?;
    let is_own = |line: &&str| {
        if !has_counts
            && line
                .split_once('{')
                .is_some_and(|(name, _)| name.ends_with("_total"))
        {
            return false;
        }
        let name = ["# TYPE ", "# HELP ", "# UNIT "]
            .iter()
            .find_map(|lead| line.strip_prefix(lead));
        name.unwrap_or(line).starts_with("klog_store_") || line.starts_with("# EOF")
    };
    Ok((all.split_inclusive('\n').filter(is_own).collect(), code))
}

/// The stored size limit. One that cannot be read does not apply.
pub(crate) fn limit(dirs: &[PathBuf]) -> Option<u64> {
    let stored = admin::stored_limit(&RealFs, dirs.first()?);
    stored
        .inspect_err(|e| eprintln!("klog: warning: {e}"))
        .ok()?
}

/// As [`dir_of`], for an option that only a store has.
pub(crate) fn required<'a>(dirs: &'a [PathBuf], option: &str) -> Result<&'a Path> {
    dir_of(dirs).ok_or_else(|| {
        Error::invalid_argument(format!(
            "{option} needs the directory of one store, which has a file klog.store and no broker"
        ))
    })
}

/// For a verb that adds a group, whose name may be misspelt, to the `known` ones of a log's topic.
pub(crate) fn new_group_warning(log: &Log, group: &str, known: &[String]) -> String {
    let mut text = format!(
        "warning: {} has no group {}, so this creates it",
        log.partition().topic,
        escape(group)
    );
    if log.config().kind() == Some(TopicKind::Queue) {
        text.push_str(
            ", and the queue keeps its unread records until `klog groups --delete-offsets`",
        );
    }
    if !known.is_empty() {
        text.push_str("; the present groups are ");
        text.push_str(&escape(&known.join(", ")));
    }
    text
}

pub(crate) fn jobs_json(group: &GroupStatus) -> Value {
    json!({
        "waiting": group.waiting,
        "running": group.running,
        "delayed": group.delayed,
        "dead": group.dead,
        "oldest_age_ms": group.oldest_age_ms,
        "blocked": group.blocked,
        "members": group.members,
        "oldest_due_ms": group.oldest_due_ms,
        "finished_jobs": group.finished_jobs,
        "failed_attempts": group.failed_attempts,
        "dead_letters": group.dead_letters,
    })
}

/// Leaves out the dead-letter queues that no group reads. A dead letter is a job of its own group, not of the queue that holds it.
pub(crate) fn topics_with_jobs(status: &Status) -> impl Iterator<Item = &TopicStatus> {
    let all = status.topics.iter();
    all.filter(|topic| !is_dead_letter_queue(&topic.name) || !topic.groups.is_empty())
}

/// How many records a queue still stores although all its groups have finished them, at least.
pub(crate) fn finished_records(topic: &TopicStatus) -> u64 {
    let needed: u64 = topic
        .groups
        .iter()
        .map(|group| group.lag + group.dead)
        .sum();
    if topic.kind == Some(TopicKind::Queue)
        && !topic.groups.is_empty()
        && !is_dead_letter_queue(&topic.name)
    {
        topic.records.saturating_sub(needed)
    } else {
        0
    }
}
