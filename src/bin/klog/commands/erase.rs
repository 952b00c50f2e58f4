//! `klog erase`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klog::unstable::admin;
use klog::unstable::format::builder::BatchBuilder;
use klog::unstable::format::names::MAX_NAME_BYTES;
use klog::unstable::{home_topic, is_dead_letter_queue, may_hold_key};
use klog::{
    AppendOptions, Erased, Error, FileSystem, Log, Manager, Pass, RealFs, Result, TopicPartition,
};

use crate::options::args::TopicArgs;
use crate::options::values;
use crate::output::{Exit, Failure};
use crate::plan::upkeep::Invocation;
use crate::plan::{carry_out, check_not_internal, note_deleted, other_replicas, remove_deleted};
use crate::read::disk::deleted_logs;
use crate::records::unescaped_key;
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};
use crate::{memory, store};

const MANUAL: &str = "\
Output:
  erase TOPIC-PARTITION records=N segments=N [tombstone=OFFSET]

Examples:
  klog erase /var/lib/kafka/data users orders --key user-7
  klog erase /var/lib/kafka/data users --key user-7 --tombstone --apply";

/// Print a plan to erase the records with one key from the disk; --apply carries it out.
///
/// Rewrites the segments that hold the key, whatever the cleanup.policy is. Other records keep their offsets. In a store
/// it includes the topic's dead letters and scheduled sends. Replicas and backups are not reached. It fails while a quarantine may hold the key.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct EraseArgs {
    #[command(flatten)]
    log: TopicArgs,
    /// Further partitions or topics.
    #[arg(value_name = "MORE", value_parser = Name::parse)]
    more: Vec<Name>,
    /// Erase the records with this key, verbatim or with the escapes that `cat` prints.
    #[arg(
        long,
        value_name = "TEXT",
        required_unless_present = "key_base64",
        allow_hyphen_values = true
    )]
    key: Option<String>,
    /// Erase the records with this binary key, as `cat --format json` prints it.
    #[arg(long, value_name = "BASE64", conflicts_with = "key")]
    key_base64: Option<String>,
    /// Append a tombstone to each partition that held the key, so that consumers delete it too. It contains the key.
    /// If no partition of a topic has the key any more, the one that Kafka's Java producer chooses gets it.
    #[arg(long)]
    tombstone: bool,
    /// Leave a log unchanged if it has a batch larger than this, stored or decompressed.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = memory::BATCH_BYTES)]
    max_batch_bytes: usize,
    /// Carry out the plan. The directory's broker must be stopped.
    #[arg(long)]
    apply: bool,
}

impl Verb for EraseArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.log.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        erase(self)
    }
}

/// Removes the records with one key from the files of the named logs.
fn erase(args: &EraseArgs) -> Exit {
    let key = match &args.key_base64 {
        Some(text) => STANDARD.decode(text).map_err(|e| {
            Failure::Usage(Error::invalid_argument(format!("--key-base64 {text}: {e}")))
        })?,
        None => args.key.clone().unwrap_or_default().into_bytes(),
    };
    let (named, has_deleted) = named_logs(args)?;
    let scope = with_copies(&args.log.dir.dirs(), &named)?;
    let run = Invocation::without_repairs(&args.log.dir, scope, !args.apply)?;
    memory::allow_batches(args.max_batch_bytes);
    carry_out(&run, |manager, notes| {
        let logs: Vec<_> = run.scope.iter().flat_map(|log| manager.log(log)).collect();
        let key = meant_key(manager, &logs, key, args, notes)?;
        let mut lines = Vec::new();
        for topic in named.chunk_by(|a, b| a.topic == b.topic) {
            let replicas = other_replicas(&run, topic);
            let home = home_of(&key, topic, args, replicas.is_some());
            lines.extend(erase_from(manager, topic, &key, home, args, notes));
            notes.extend(replicas.map(|replicas| format!("warning: {replicas}; run this on each")));
        }
        for copy in run.scope.iter().filter(|log| !named.contains(log)) {
            let erased = erase_copies(manager, copy, &named, &key, args);
            lines.extend(erased.map_err(|e| e.context(copy)).transpose());
        }
        if has_deleted {
            note_deleted(&run, notes);
            if args.apply {
                lines.extend(remove_deleted(manager).err().map(Err));
            }
        }
        notes.push(
            "erasing does not reach replicas, backups, consumers, or blocks that the file system has freed"
                .to_owned(),
        );
        if logs.iter().any(|log| log.config().tiered) {
            notes.push("warning: the segments in remote storage are not erased".to_owned());
        }
        for path in copies(&run, &logs) {
            if may_hold_key(&RealFs, &path, &key)? {
                let text = format!(
                    "{} may hold the key, and cannot be erased; remove it",
                    path.display()
                );
                lines.push(Err(Error::new(klog::ErrorKind::CorruptState, text)));
            }
        }
        Ok(lines)
    })
}

impl EraseArgs {
    fn names(&self) -> impl Iterator<Item = &Name> {
        std::iter::once(&self.log.name).chain(&self.more)
    }

    fn pass(&self) -> Pass {
        if self.apply {
            Pass::Apply
        } else {
            Pass::DryRun
        }
    }
}

/// Returns the named logs, and whether a name also stands for a deleted log. A name that stands for neither is an error.
fn named_logs(args: &EraseArgs) -> Result<(Vec<TopicPartition>, bool)> {
    let dirs = args.log.dir.dirs();
    let (all, deleted) = (select::partitions(&dirs)?, deleted_logs(&dirs));
    let (mut logs, mut has_deleted) = (BTreeSet::new(), false);
    for name in args.names() {
        name.check_changeable()?;
        let is_deleted = deleted.iter().any(|(log, path)| {
            let is_shortened = path
                .file_name()
                .is_some_and(|file| file.len() == MAX_NAME_BYTES);
            name.as_partition().contains(log)
                || *name.text == *log.topic
                || is_shortened && name.text.starts_with(&*log.topic)
        });
        has_deleted |= is_deleted;
        match select::logs(dirs.clone(), std::slice::from_ref(name)) {
            Ok(found) if found.only.iter().all(|log| all.contains(log)) => logs.extend(found.only),
            _ if is_deleted => {}
            Err(e) => return Err(e),
            Ok(_) => {
                let text = format!("there is no log {}; `klog ls` lists the logs", name.text);
                return Err(Error::new(klog::ErrorKind::UnknownTopicOrPartition, text));
            }
        }
    }
    logs.iter()
        .try_for_each(|log| check_not_internal(&log.topic))?;
    Ok((logs.into_iter().collect(), has_deleted))
}

/// Adds the logs in which a store keeps the dead jobs and the scheduled sends of the `named` ones.
fn with_copies(dirs: &[PathBuf], named: &[TopicPartition]) -> Result<Vec<TopicPartition>> {
    let mut logs = named.to_vec();
    if store::dir_of(dirs).is_some() {
        let is_copy = |log: &TopicPartition| {
            *log.topic == *admin::TIMERS_TOPIC
                || is_dead_letter_queue(&log.topic)
                    && named
                        .iter()
                        .any(|named| *named.topic == *home_topic(&log.topic))
        };
        logs.extend(select::partitions(dirs)?.into_iter().filter(is_copy));
        logs.sort();
        logs.dedup();
    }
    Ok(logs)
}

/// Decides whether a key with backslashes is meant verbatim or as `cat` prints it, by which of the two the logs have.
fn meant_key(
    manager: &Manager,
    logs: &[Arc<Log>],
    typed: Vec<u8>,
    args: &EraseArgs,
    notes: &mut Vec<String>,
) -> Result<Vec<u8>> {
    let Some(unescaped) = unescaped_key(&typed).filter(|_| args.key.is_some()) else {
        return Ok(typed);
    };
    // The erasure reports a log that cannot be read.
    let is_held = |key: &[u8]| {
        let count = |log| manager.erase_key(log, key, Pass::DryRun, Some(args.max_batch_bytes));
        logs.iter().flat_map(count).any(|found| found.records > 0)
    };
    let [verbatim, decoded] = [&typed, &unescaped].map(|key| STANDARD.encode(key));
    if !is_held(&typed) {
        notes.push(format!(
            "the escapes in the key are decoded, as with --key-base64 {decoded}"
        ));
        return Ok(unescaped);
    }
    if is_held(&unescaped) {
        return Err(Error::invalid_argument(format!(
            "--key matches two keys; pass --key-base64 {decoded} for the one that `cat` prints this way, or --key-base64 {verbatim} \
             for the one with these backslashes"
        )));
    }
    Ok(typed)
}

/// The index of the partition that gets a tombstone if none of them has the key, or `None` if that cannot be known.
fn home_of(
    key: &[u8],
    topic: &[TopicPartition],
    args: &EraseArgs,
    is_shared: bool,
) -> Option<usize> {
    if args.names().any(|name| name.as_partition() == topic) {
        return Some(0);
    }
    let count = i32::try_from(topic.len()).ok()?;
    let is_whole = !is_shared
        && args.names().any(|name| *name.text == *topic[0].topic)
        && topic.iter().map(|log| log.partition).eq(0..count);
    usize::try_from(klog::partition_for_key(key, count).ok()?)
        .ok()
        .filter(|_| is_whole)
}

/// Returns the number of erased records, and the log's line.
fn erase_log(
    manager: &Manager,
    log: &Arc<Log>,
    key: &[u8],
    args: &EraseArgs,
) -> Result<(u64, String)> {
    let erased = manager.erase_key(log, key, args.pass(), Some(args.max_batch_bytes))?;
    Ok((erased.records, line_of(log, erased)))
}

fn line_of(log: &Log, erased: Erased) -> String {
    format!(
        "erase {} records={} segments={}",
        log.partition(),
        erased.records,
        erased.segments
    )
}

/// Returns a line only if the key was there. A dead-letter queue gets no tombstone, which would count as a dead job.
fn erase_copies(
    manager: &Manager,
    copy: &TopicPartition,
    named: &[TopicPartition],
    key: &[u8],
    args: &EraseArgs,
) -> Result<Option<String>> {
    let log = manager.log(copy)?;
    if *copy.topic == *admin::TIMERS_TOPIC {
        let topics: Vec<_> = named.iter().map(|log| &*log.topic).collect();
        let erased = admin::erase_timers(manager, &log, &topics, key, args.pass())?;
        return Ok((erased.records > 0).then(|| line_of(&log, erased)));
    }
    // A topic without a kind only has such a name.
    if log.config().kind().is_none() {
        return Ok(None);
    }
    let (count, line) = erase_log(manager, &log, key, args)?;
    Ok((count > 0).then_some(line))
}

/// Erases the key from partitions of one topic, and returns their lines.
fn erase_from(
    manager: &Manager,
    topic: &[TopicPartition],
    key: &[u8],
    home: Option<usize>,
    args: &EraseArgs,
    notes: &mut Vec<String>,
) -> Vec<Result<String>> {
    let with_tombstone = |partition: &TopicPartition, line: String| {
        let (log, mut builder) = (manager.log(partition)?, BatchBuilder::new());
        builder.push(log.now(), Some(key), None, [].into_iter())?;
        let appended = log.append(&mut builder, &AppendOptions::default())?;
        Ok(format!("{line} tombstone={}", appended.last_offset))
    };
    let mut records = 0;
    let mut erase = |partition: &TopicPartition| {
        let (count, line) = erase_log(manager, &manager.log(partition)?, key, args)?;
        records += count;
        if args.tombstone && count > 0 {
            return with_tombstone(partition, line);
        }
        Ok(line)
    };
    let mut lines: Vec<_> = topic
        .iter()
        .map(|log| erase(log).map_err(|e: Error| e.context(log)))
        .collect();
    if records == 0 && lines.iter().all(Result::is_ok) {
        let name = &topic[0].topic;
        notes.push(format!(
            "warning: no record in the selected logs of {name} has this key"
        ));
        match home {
            _ if !args.tombstone => {}
            Some(at) => lines[at] = lines[at].clone().and_then(|line| with_tombstone(&topic[at], line)),
            None => notes.push(format!("warning: {name} gets no tombstone, because the key's partition is unknown; name that partition alone")),
        }
    }
    lines
}

/// The paths in and beside the log directories that hold other copies of these logs' records: the quarantines of repairs,
/// rejected journals, and stray and future logs.
fn copies(run: &Invocation<'_>, logs: &[Arc<Log>]) -> Vec<PathBuf> {
    let list = |dir: PathBuf| {
        let entries = RealFs.list(&dir).unwrap_or_default().into_iter();
        entries.map(move |entry| {
            (
                entry.name.to_string_lossy().into_owned(),
                dir.join(entry.name),
            )
        })
    };
    let names: BTreeSet<_> = logs.iter().map(|log| log.partition().to_string()).collect();
    let mut found = Vec::new();
    for dir in run
        .selection
        .dirs
        .iter()
        .filter_map(|dir| RealFs.canonicalize(dir).ok())
    {
        found.push(dir.join("klog.journal.rejected"));
        let is_marked = |name: &str| {
            name.rsplit_once('.')
                .is_some_and(|(log, mark)| names.contains(log) && !mark.ends_with("-delete"))
        };
        found.extend(
            list(dir.clone())
                .filter(|(name, _)| is_marked(name))
                .map(|(_, path)| path),
        );
        let prefix = format!(
            "{}.quarantine-",
            dir.file_name().unwrap_or_default().display()
        );
        let beside = dir
            .parent()
            .into_iter()
            .flat_map(|parent| list(parent.to_owned()));
        let quarantines = beside.filter(|(name, _)| name.starts_with(&prefix));
        let saved = quarantines.flat_map(|(_, path)| list(path));
        found.extend(
            saved
                .filter(|(name, _)| names.contains(name))
                .map(|(_, path)| path),
        );
    }
    found.retain(|path| select::exists(path));
    found.sort();
    found
}
