//! `klog status`.

mod summary;

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use klog::store::{GroupStatus, Status, TopicStatus};
use klog::unstable::has_dead_letters_of;
use klog::unstable::inspect::stat::explain_cleaning;
use klog::unstable::inspect::{self, Selection};
use klog::unstable::io::{Holder, free_bytes};
use klog::unstable::log::escape;
use klog::{Clock, FileSystem, FindingKind, Log, Manager, RealFs, Result, SystemClock};
use serde_json::{Value, json};

use crate::attention::Attention;
use crate::options::args::DirArgs;
use crate::options::config_args;
use crate::output::{Exit, output_error, progress, tell, terminal, units};
use crate::read::disk::{DEPTH_MAX, allocated};
use crate::read::positions::{Position, positions};
use crate::verb::{Loads, Verb};
use crate::{memory, store};

const MANUAL: &str = "\
Examples:
  klog status /var/lib/kafka/data
  klog status data --details
  klog status data --json";

/// Show who holds a directory, its space, what keeps its records, and each group's lag (read-only).
///
/// For a store, a terminal shows a summary: what needs attention, how full it is, and a table of topics and groups.
///
/// Pass the owner's manager keys that the directory does not store with --config or --properties.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    dir: DirArgs,
    /// Print one JSON object, with sizes in bytes.
    #[arg(long)]
    json: bool,
    /// Print a store's sizes, and the jobs of each group, as OpenMetrics text for Prometheus.
    #[arg(long, conflicts_with = "json")]
    metrics: bool,
    /// Print the long text on a terminal too. A pipe always gets it.
    #[arg(long, conflicts_with_all = ["json", "metrics"])]
    details: bool,
}

const INVISIBLE_OWNER: &str = "running, but its process is not visible to this user or container";

/// A directory or a topic in both output formats.
struct Section {
    lines: Vec<String>,
    json: Value,
}

impl Section {
    fn add_jobs(&mut self, group: &GroupStatus) {
        self.lines.push(format!(
            "  {} waiting, {} running, {} delayed, {} dead",
            group.waiting, group.running, group.delayed, group.dead
        ));
        self.lines
            .extend(group.blocked.iter().map(|why| format!("  blocked: {why}")));
        self.json["jobs"] = store::jobs_json(group);
        self.json["members"] = group.members.into();
        if group.members > 0 {
            self.json["consumer_process_running"] = true.into();
        }
    }
}

impl Verb for StatusArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        if self.metrics {
            let (text, code) = store::metrics(store::required(&self.dir.dirs(), "--metrics")?)?;
            write!(terminal::stdout(), "{text}").map_err(|e| output_error(&e))?;
            return Ok(code);
        }
        let config = config_args::resolve_for_report(&self.dir, None)?;
        let selection = Selection::new(self.dir.dirs(), Vec::new());
        let limit = if config.broker.uses_stored_limit {
            store::limit(&selection.dirs)
        } else {
            config.broker.dir_max_bytes
        };
        let of_store = store::dir_of(&selection.dirs).map(read_store);
        // A store that cannot be read gets the long text, which reports what it can.
        if let Some(Ok((status, attention))) = &of_store
            && !(self.json || self.details)
            && std::io::stdout().is_terminal()
        {
            return summarize(&selection.dirs[0], status, attention);
        }
        let manager = progress::show("reading", || selection.open(&memory::files(), &config))?;
        let mut findings = manager.report().to_vec();
        config_args::warn(&findings);
        findings.retain(|finding| finding.kind == FindingKind::Failed);
        let mut code = tell(&findings);
        // A part that cannot be read must not hide the others.
        let mut report = |e: klog::Error| {
            eprintln!("klog: {}: {e}", e.kind());
            code = ExitCode::FAILURE;
        };
        let is_store = of_store.is_some();
        let (of_store, attention) = of_store
            .and_then(|status| status.map_err(&mut report).ok())
            .unwrap_or_default();
        let logs = manager.logs();
        let positions = positions(&manager, &logs)
            .map_err(&mut report)
            .unwrap_or_default();
        let by_topic: BTreeMap<_, _> = positions
            .chunk_by(|a, b| a.partition.topic == b.partition.topic)
            .map(|of_topic| (&of_topic[0].partition.topic, of_topic))
            .collect();
        let mut dirs: Vec<_> = (selection.dirs.iter())
            .flat_map(|dir| directory(dir, limit).map_err(&mut report))
            .collect();
        if let Some(section) = dirs.first_mut() {
            if is_store {
                section.json["full_ratio"] = attention.full_ratio.into();
            }
            let lines = attention
                .findings
                .iter()
                .map(|finding| format!("attention: {finding}"));
            section.lines.extend(lines);
        }
        let mut topics: Vec<_> = logs
            .chunk_by(|a, b| a.partition().topic == b.partition().topic)
            .collect();
        topics.sort_by_cached_key(|logs| std::cmp::Reverse(bytes_of(logs)));
        let describe = |logs: &[Arc<Log>]| {
            let positions = by_topic
                .get(&logs[0].partition().topic)
                .copied()
                .unwrap_or_default();
            let declared = of_store
                .topics
                .iter()
                .find(|topic| *topic.name == *logs[0].partition().topic);
            topic(&manager, logs, positions, declared, limit.is_some()).map_err(&mut report)
        };
        let topics: Vec<_> = topics.into_iter().flat_map(describe).collect();
        let text = if self.json {
            let [dirs, topics] = [dirs, topics].map(|all| {
                all.into_iter()
                    .map(|section| section.json)
                    .collect::<Value>()
            });
            let mut object = json!({"dirs": dirs, "topics": topics});
            if is_store {
                object["attention"] = attention.findings.into();
            }
            object.to_string()
        } else {
            let sections = dirs
                .iter()
                .chain(&topics)
                .map(|section| section.lines.join("\n  "));
            sections.collect::<Vec<_>>().join("\n")
        };
        writeln!(terminal::stdout(), "{text}").map_err(|e| output_error(&e))?;
        Ok(code)
    }
}

fn summarize(dir: &Path, status: &Status, attention: &Attention) -> Exit {
    summary::write(&mut terminal::stdout(), dir, status, attention)
        .map_err(|e| output_error(&e))?;
    let has_failure = status.topics.iter().any(|topic| topic.error.is_some());
    Ok(if has_failure {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// The status of a store, and what needs attention in it.
fn read_store(dir: &Path) -> Result<(Status, Attention)> {
    Attention::read(dir, &store::open_read_only(dir)?, SystemClock.now().0)
}

fn bytes_of(logs: &[Arc<Log>]) -> u64 {
    logs.iter().map(|log| log.size_bytes()).sum()
}

fn directory(dir: &Path, limit: Option<u64>) -> Result<Section> {
    let lock = dir.join(".lock");
    let is_locked = RealFs.is_locked(&lock)?;
    let holder = is_locked.then(|| Holder::of(&lock)).flatten();
    let owner = match &holder {
        Some(holder) => holder.to_string(),
        None if is_locked => INVISIBLE_OWNER.to_owned(),
        None => "none".to_owned(),
    };
    let (counted, free) = (
        inspect::limit_use(&memory::files(), dir, limit)?,
        free_bytes(dir),
    );
    let used = match counted {
        Some(counted) => counted.used_bytes,
        // An entry such as lost+found may be unreadable.
        None => RealFs
            .list(dir)?
            .iter()
            .flat_map(|entry| allocated(&dir.join(&entry.name), DEPTH_MAX))
            .sum(),
    };
    let against = match counted.zip(limit) {
        Some((counted, limit)) => format!(
            " of klog.dir.max.bytes={limit}; at most {} is left for appends",
            units::bytes(counted.append_bytes)
        ),
        None if klog::unstable::admin::is_store(dir) => "; the store has no size limit".to_owned(),
        None => "; the directory has no size limit".to_owned(),
    };
    let mut lines = vec![
        format!("directory {}", dir.display()),
        format!("owner: {owner}"),
        format!("space: {} used{against}", units::bytes(used)),
    ];
    lines.extend(free.map(|free| format!("disk: {} free", units::bytes(free))));
    let json = json!({
        "path": dir.to_string_lossy(),
        "locked": is_locked,
        "owner": holder.map(|holder| json!({"pid": holder.pid, "name": holder.name})),
        "used_bytes": used,
        "limit_bytes": limit,
        "append_bytes": counted.map(|counted| counted.append_bytes),
        "disk_free_bytes": free,
    });
    Ok(Section { lines, json })
}

/// The rules are explained for the largest partition, as in the error of a refused append.
fn topic(
    manager: &Manager,
    logs: &[Arc<Log>],
    positions: &[Position],
    declared: Option<&TopicStatus>,
    has_limit: bool,
) -> Result<Section> {
    let largest = logs
        .iter()
        .rev()
        .max_by_key(|log| log.size_bytes())
        .unwrap_or(&logs[0]);
    let (partition, policy, bytes) = (
        largest.partition(),
        largest.config().cleanup_policy,
        bytes_of(logs),
    );
    let count = units::counted(logs.len() as u64, "partition", "partitions");
    let mut lines = vec![format!(
        "topic {}: {} in {count}",
        partition.topic,
        units::bytes(bytes)
    )];
    let mut json = json!({"topic": &*partition.topic, "partitions": logs.len(), "bytes": bytes, "largest_partition": partition.partition});
    if let Some(kind) = largest.config().kind() {
        lines.push(format!("kind: {kind}"));
        json["kind"] = kind.name().into();
    }
    if let Some(finished @ 1..) = declared.map(store::finished_records) {
        lines.push(format!(
            "finished: {finished} of its records; they stay until their segment is deleted"
        ));
        json["finished_records"] = finished.into();
    }
    for (key, reason) in [
        (
            "retention",
            (policy.delete || !policy.compact).then(|| inspect::explain_retention(largest)),
        ),
        (
            "compaction",
            policy.compact.then(|| explain_cleaning(manager, largest)),
        ),
        (
            "at_limit",
            has_limit.then(|| inspect::explain_limit(manager, largest)),
        ),
    ] {
        let reason = reason.map(|reason| reason.unwrap_or_else(|e| format!("unknown: {e}")));
        lines.extend(
            reason
                .iter()
                .map(|reason| format!("{} ({partition}): {reason}", key.replace('_', " the "))),
        );
        json[key] = reason.into();
    }
    let mut open = Vec::new();
    for log in logs
        .iter()
        .filter(|log| log.last_stable_offset() < log.high_watermark())
    {
        let (partition, first) = (log.partition(), log.last_stable_offset());
        lines.push(format!("transaction ({partition}): open since offset {first}; it blocks committed reads and compaction"));
        open.push(json!({"partition": partition.partition, "first_offset": first.0}));
    }
    let (mut by_group, mut groups) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for position in positions {
        by_group.entry(&position.group).or_default().push(position);
    }
    for (name, positions) in by_group {
        let mut section = group(manager, name, &positions)?;
        // There the group's offset only keeps track of its letters.
        if has_dead_letters_of(largest, name) && section.json["lag"] == 0 {
            continue;
        }
        if let Some(jobs) =
            declared.and_then(|topic| topic.groups.iter().find(|group| group.name == *name))
        {
            section.add_jobs(jobs);
        }
        lines.extend(section.lines);
        groups.push(section.json);
    }
    (json["open_transactions"], json["groups"]) = (open.into(), groups.into());
    Ok(Section { lines, json })
}

/// One group in one topic.
fn group(manager: &Manager, name: &String, positions: &[&Position]) -> Result<Section> {
    let (mut lag, mut uncommitted, mut holds, mut is_running) = (0_i64, 0, false, false);
    for position in positions {
        let log = manager.log(&position.partition)?;
        lag = lag.saturating_add(position.unread.end - position.unread.start);
        uncommitted += u64::from(position.committed.is_none());
        holds |= inspect::holding_groups(&log).contains(name);
        is_running |= inspect::has_consumer(&RealFs, &log, name)?;
    }
    let mut facts = vec![format!("group {}: lag {lag}", escape(name))];
    facts.extend(holds.then(|| "in klog.retention.groups".to_owned()));
    if uncommitted > 0 {
        let count = units::counted(uncommitted, "partition", "partitions");
        facts.push(format!(
            "has no offset in {count}, where it keeps every record"
        ));
    }
    facts.extend(is_running.then(|| "its consumer process is running".to_owned()));
    let json = json!({
        "group": name,
        "lag": lag,
        "holds_records": holds,
        "partitions_without_offset": uncommitted,
        "consumer_process_running": is_running,
    });
    Ok(Section {
        lines: vec![facts.join("; ")],
        json,
    })
}
