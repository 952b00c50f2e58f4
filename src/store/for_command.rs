//! The store's rules, for the verbs of the command that read its logs without a store handle. [`crate::unstable`] exports them.
//!
//! A function that takes a manager needs one that has loaded the committed offsets.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::Status;
use super::api::admin::host_without_threads;
use super::node::ask_owner;
use super::owner::{
    MaxAge, dead_letter_origin, dead_letters_of, finished_ahead, is_own_dead_letters, marks_in,
};
use super::protocol::{Reply, Request};
use crate::error::{Error, ErrorKind, Result};
use crate::io::RealFs;
use crate::keys::{Direction, KeyReader};
use crate::log::{Log, PropertiesFile, escape};
use crate::manager::Manager;
use crate::types::TopicPartition;

/// The timestamps of the records that a store no longer returns from a log, because of its topic's `max_age`.
pub fn expired_times(log: &Log) -> Range<i64> {
    MaxAge::of(log).expired()
}

/// Whether a queue of the store in `dir` lists groups, whose finished records it deletes.
pub fn lists_groups(dir: &Path, queue: &str) -> Result<bool> {
    let Some(file) = PropertiesFile::read(&RealFs, &dir.join(format!("{queue}-0")))? else {
        return Ok(false);
    };
    let stored = crate::format::log_properties::parse(&file.content)?.topic;
    let groups = stored.and_then(|topic| topic.settings.overrides.get("klog.retention.groups"));
    Ok(groups.is_some_and(|groups| !groups.is_empty()))
}

/// As [`KeyReader::new`], without the records that have expired by now. With `is_reverse`, its scans and its reads of one key are
/// like [`Topic::scan_reverse`](super::Topic::scan_reverse) and [`Topic::read_key_reverse`](super::Topic::read_key_reverse).
pub fn key_reader(logs: &[Arc<Log>], batch_bytes_max: usize, is_reverse: bool) -> KeyReader {
    KeyReader::new(logs, batch_bytes_max)
        .hiding(expired_times(&logs[0]))
        .reading(Direction::reverse_if(is_reverse))
}

/// The status as the running owner of the store in `dir` sees it. Only that process knows what blocks its workers. Returns `None` if
/// there is no such owner to ask, and fails if it does not answer soon.
pub fn status_of_owner(dir: &Path) -> Result<Option<Status>> {
    match ask(dir, &Request::Status)? {
        Some(Reply::Status(status)) => Ok(Some(status)),
        _ => Ok(None),
    }
}

/// As [`status_of_owner`], for the metrics.
pub fn metrics_of_owner(dir: &Path) -> Result<Option<String>> {
    match ask(dir, &Request::Metrics)? {
        Some(Reply::Text(text)) => Ok(Some(text)),
        _ => Ok(None),
    }
}

/// Fails only if there is an owner that does not answer.
fn ask(dir: &Path, request: &Request) -> Result<Option<Reply>> {
    let host = host_without_threads(Arc::new(RealFs), dir);
    match host.and_then(|host| ask_owner(&host, request)) {
        Err(e) if e.kind() != ErrorKind::TimedOut => Ok(None),
        answer => answer,
    }
}

/// The topic to which the records of a topic with this name belong: for a dead-letter queue that of its jobs, and otherwise itself.
#[must_use]
pub fn home_topic(name: &str) -> &str {
    dead_letter_origin(name).map_or(name, |(origin, _)| origin)
}

/// Whether a topic of this name holds the dead jobs of another.
#[must_use]
pub fn is_dead_letter_queue(name: &str) -> bool {
    dead_letter_origin(name).is_some()
}

/// Whether `log` is the dead-letter queue of `group`. The group's offset there only keeps track of its letters.
pub fn has_dead_letters_of(log: &Log, group: &str) -> bool {
    log.config().kind().is_some() && is_own_dead_letters(&log.partition().topic, group)
}

/// The dead-letter queue of a group in the topic of `log`. The group has one once it has had a worker.
pub fn dead_letters(manager: &Manager, log: &Log, group: &str) -> Option<Arc<Log>> {
    let name = dead_letters_of(&log.partition().topic, group);
    let found = manager.log(&TopicPartition::new(&*name, 0)).ok();
    found.filter(|dead| has_dead_letters_of(dead, group))
}

/// Fails if `group` must not get the records of `topic`, because it is paused. The manager must have the topic's first partition.
pub fn check_not_paused(manager: &Manager, topic: &str, group: &str) -> Result<()> {
    let first = manager.log(&TopicPartition::new(topic, 0))?;
    if !marks_in(&manager.noted(&first, group)?).is_paused {
        return Ok(());
    }
    let text = format!(
        "group {} of topic {topic} is paused; look with --no-commit, or resume it with `klog jobs --resume`",
        escape(group)
    );
    Err(Error::new(ErrorKind::Busy, text))
}

/// Fails if a commit in order would undo what the workers of `group` have done in `log`.
pub fn check_can_commit(manager: &Manager, log: &Log, group: &str) -> Result<()> {
    if has_dead_letters_of(log, group) {
        return Err(Error::invalid_argument(format!(
            "a commit of `cat` in {} would drop the dead and requeued jobs of group {}; omit --group, or use `klog jobs`",
            log.partition(),
            escape(group)
        )));
    }
    match finished_ahead(manager, log, group)? {
        0 => Ok(()),
        finished => Err(Error::invalid_argument(format!(
            "the workers of group {} have finished {finished} of the records after its offset in {}, and a commit of `cat` would \
             run those again; look with --no-commit, or skip jobs with `klog jobs --discard`",
            escape(group),
            log.partition()
        ))),
    }
}

/// Whether the id of a scheduled send could also be that of a group's job.
#[must_use]
pub fn is_job_id(id: &str) -> bool {
    super::job_list::parse_job_id(id)
        .is_some_and(|(partition, offset)| partition >= 0 && offset.0 >= 0)
}

/// Says what `dir` may lack, if it is an unfinished copy or has lost whole logs.
pub fn describe_incomplete(fs: &dyn crate::io::FileSystem, dir: &Path) -> Option<String> {
    let mut unfinished = crate::manager::read_incomplete(fs, dir).ok()?;
    // The next owner records these.
    for (partition, _) in
        crate::manager::missing_logs(fs, &[dir.to_owned()], dir).unwrap_or_default()
    {
        unfinished.add_lost(&partition.to_string());
    }
    (!unfinished.is_empty()).then(|| unfinished.to_string())
}
