//! `klog config`: prints and changes the configuration of topics.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use klog::store::{Setting, TopicOptions};
use klog::unstable::admin;
use klog::unstable::config::{Purpose, Suspension};
use klog::unstable::inspect::Selection;
use klog::{
    Clock, ConfigEntry, ConfigSet, Error, ErrorKind, FileSystem, Finding, Manager, Patience,
    RealFs, Resolved, Result, Store, SystemClock, TopicKind, TopicOverrides, TopicPartition,
};
use serde_json::{Value, json};

use crate::options::args::DirArgs;
use crate::options::{config_args, values};
use crate::output::warnings::{Topics, Warnings};
use crate::output::{Exit, Failure, output_error, tell};
use crate::verb::{Loads, Verb};
use crate::{memory, select, store};

const MANUAL: &str = "\
Output:
  [TOPIC] KEY=VALUE SOURCE [(not applied: REASON)]
  The topics of a store also have store.kind, store.partitions and store.max.bytes.
  A topic with a replica also has high.watermark=manual.

Examples:
  klog config /var/lib/kafka/data orders --properties server.properties
  klog config data orders --set retention.ms=1d --delete retention.bytes
  klog config data --max-bytes 200M";

/// Print the effective configuration of topics (read-only), or change it with --set and --delete.
///
/// Values come from a broker's metadata or from the overrides that klog stored. Only topic keys are printed. In a store,
/// --kind creates a topic.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct TopicConfigArgs {
    #[command(flatten)]
    dir: DirArgs,
    /// Print or change only this topic.
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,
    /// Store an override for a topic that does not belong to a broker. May be repeated.
    #[arg(long, value_name = "KEY=VALUE", requires = "topic")]
    set: Vec<String>,
    /// Delete a stored override, so that the key takes its inherited value. May be repeated.
    #[arg(long, value_name = "KEY", requires = "topic")]
    delete: Vec<String>,
    /// Declare the topic in a store, as an application does. If DIR is missing or empty, it becomes a new store.
    #[arg(long, value_name = "KIND", requires = "topic", value_parser = kind_parser())]
    kind: Option<TopicKind>,
    /// With --kind, give a new topic N partitions [default: 1].
    #[arg(long, value_name = "N", requires = "kind")]
    partitions: Option<u32>,
    /// Set the size limit of the directory, or of all partitions of a store's TOPIC, e.g. 100M. `none` removes it. Rings
    /// then delete what does not fit.
    #[arg(long, value_name = "SIZE", value_parser = parse_limit, allow_negative_numbers = true)]
    max_bytes: Option<Setting>,
    /// Clear the replica mark of the topic's logs. Their high watermark then follows the log end, so all records are committed.
    #[arg(long, requires = "topic")]
    release_high_watermark: bool,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

impl Verb for TopicConfigArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir])
    }

    fn run(&self) -> Exit {
        match self.max_bytes.filter(|_| self.topic.is_none()) {
            Some(Setting::Limit(bytes)) => set_limit(self, Some(bytes)),
            Some(_) => set_limit(self, None),
            None => config(self),
        }
    }
}

type Described = BTreeMap<String, TopicConfig>;

struct TopicConfig {
    entries: Vec<ConfigEntry>,
    /// The kind and the partition count, in a store.
    declared: Option<(TopicKind, u32)>,
    /// Whether a program moves the high watermark of one of its logs.
    has_replica: bool,
}

fn parse_limit(text: &str) -> std::result::Result<Setting, String> {
    match text {
        "none" | "-1" => Ok(Setting::Unlimited),
        _ => values::size(text).map(Setting::Limit),
    }
}

fn kind_parser() -> impl TypedValueParser<Value = TopicKind> {
    const KINDS: [TopicKind; 4] = [
        TopicKind::Queue,
        TopicKind::Ring,
        TopicKind::History,
        TopicKind::Table,
    ];
    PossibleValuesParser::new(KINDS.map(TopicKind::name)).try_map(|name| {
        let mut kinds = KINDS.into_iter();
        kinds.find(|kind| kind.name() == name).ok_or("unknown kind")
    })
}

/// Applies `--kind`, `--partitions` and a topic's `--max-bytes`.
fn declare(args: &TopicConfigArgs, topic: &str) -> Result<()> {
    let mut options = TopicOptions::default();
    options.partitions = args.partitions;
    options.max_bytes = args.max_bytes.unwrap_or_default();
    let work = |store: &Store| {
        store
            .declare(topic, args.kind, &options, &Patience::ENDLESS)
            .map(drop)
    };
    match (&args.dir.dirs()[..], args.kind) {
        ([dir], Some(_)) if is_unused(dir) => store::share(dir, work),
        (dirs, Some(_)) => store::change(store::required(dirs, "--kind")?, work),
        (dirs, None) => store::change(store::required(dirs, "--max-bytes")?, work),
    }
}

fn is_unused(dir: &Path) -> bool {
    match RealFs.list(dir) {
        Ok(entries) => entries.iter().all(|entry| entry.name == "lost+found"),
        Err(e) => e.is_not_found(),
    }
}

fn limit_line(limit: Option<u64>) -> String {
    format!("store.max.bytes={} STORE", limit.map_or(-1, i128::from))
}

fn set_limit(args: &TopicConfigArgs, limit: Option<u64>) -> Exit {
    let dirs = args.dir.dirs();
    let text = if let Some(dir) = store::dir_of(&dirs) {
        store::change(dir, |store| admin::set_limit(store, limit))?;
        limit_line(limit)
    } else {
        let bytes = limit.map_or(-1, i128::from).to_string();
        set_dir_limit(&args.dir.dir, &bytes)?;
        format!("klog.dir.max.bytes={bytes} DIRECTORY")
    };
    let line = if args.json {
        json!({ "max_bytes": limit }).to_string()
    } else {
        text
    };
    writeln!(crate::output::terminal::stdout(), "{line}").map_err(|e| output_error(&e))?;
    Ok(std::process::ExitCode::SUCCESS)
}

/// Stores the limit of directories that are not a store, as any manager does that states it.
fn set_dir_limit(dir: &Path, bytes: &str) -> Result<()> {
    let mut set = ConfigSet::broker_for(Purpose::Command);
    set.set("klog.dir.max.bytes", bytes)?;
    let options = memory::manager_options(dir, Arc::new(set.resolve()?));
    let dirs = options.dirs.clone();
    store::lock(&dirs)?;
    let manager = Manager::open_for(options, &[])?;
    config_args::warn(manager.report());
    store::allow_full_disk(manager.close())?;
    let wanted = manager.config().broker.dir_max_bytes;
    for dir in &dirs {
        if admin::stored_limit(&RealFs, dir)? != wanted {
            let text = format!("{} has not stored the limit", dir.display());
            return Err(Error::new(ErrorKind::KafkaStorage, text));
        }
    }
    Ok(())
}

/// Applies `--set` and `--delete`, then prints the effective configuration.
fn config(args: &TopicConfigArgs) -> Exit {
    let set = parse_changes(args).map_err(Failure::Usage)?;
    if let Some(topic) = &args.topic
        && (args.kind.is_some() || args.max_bytes.is_some())
    {
        declare(args, topic)?;
    }
    let partitions = partitions_of_topic(args)?;
    let config = config_args::resolve_for_report(&args.dir, partitions.first())?;
    let alters = !(args.set.is_empty() && args.delete.is_empty()) || args.release_high_watermark;
    let (described, findings) = match &args.topic {
        Some(topic) if alters => alter(args, config, topic, &partitions, &set)?,
        _ => look(args, &config, &partitions, |manager| {
            Ok(describe(args, manager))
        })?,
    };
    print(args, &described, store::limit(&args.dir.dirs())).map_err(|e| output_error(&e))?;
    config_args::warn(&findings);
    let tell = if alters {
        crate::output::tell_done
    } else {
        tell
    };
    Ok(tell(&findings))
}

fn parse_changes(args: &TopicConfigArgs) -> Result<TopicOverrides> {
    let mut set = ConfigSet::topic();
    for pair in args.set.iter().flat_map(|text| values::pairs(text)) {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| Error::invalid_argument(format!("--set {pair}: expected KEY=VALUE")))?;
        set.set(key, &values::config_value(key, value))?;
    }
    for key in &args.delete {
        set.get(key)?;
    }
    for warning in set.warnings() {
        eprintln!("klog: {warning}");
    }
    set.topic_overrides()
}

/// The partitions of the named topic, or none if no topic is named.
fn partitions_of_topic(args: &TopicConfigArgs) -> Result<Vec<TopicPartition>> {
    let (Some(topic), dir) = (&args.topic, &args.dir.dir) else {
        return Ok(Vec::new());
    };
    klog::unstable::check_mounted(&klog::RealFs, &args.dir.dirs())?;
    let (mut found, mut hint) = (Vec::new(), "`klog ls` lists the logs".to_owned());
    for partition in select::partitions(&args.dir.dirs())? {
        if *partition.topic == **topic {
            found.push(partition);
        } else if partition.to_string() == *topic {
            hint = format!("it is a partition of topic {}", partition.topic);
        }
    }
    if found.is_empty() {
        let text = format!("topic {topic} does not exist in {}; {hint}", dir.display());
        return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
    }
    Ok(found)
}

fn look<T>(
    args: &TopicConfigArgs,
    config: &Arc<Resolved>,
    partitions: &[TopicPartition],
    work: impl FnOnce(&Manager) -> Result<T>,
) -> Result<(T, Vec<Finding>)> {
    Selection::new(args.dir.dirs(), partitions.to_vec()).preview(
        &memory::files(),
        config,
        SystemClock.now(),
        work,
    )
}

fn alter(
    args: &TopicConfigArgs,
    config: Arc<Resolved>,
    topic: &str,
    partitions: &[TopicPartition],
    set: &TopicOverrides,
) -> Result<(Described, Vec<Finding>)> {
    let delete: Vec<&str> = args.delete.iter().map(String::as_str).collect();
    let change = |manager: &Manager| {
        // A broker's topic refuses even an empty change, but its high watermark can be released.
        if !(args.set.is_empty() && delete.is_empty()) {
            manager.alter_topic_config(topic, set, &delete)?;
        }
        if args.release_high_watermark {
            for partition in partitions {
                manager.release_high_watermark(&manager.log(partition)?)?;
            }
        }
        Ok(())
    };
    // Tried in memory first, so that a refusal leaves a broker's directory untouched.
    look(args, &config, partitions, change)?;
    let dirs = args.dir.dirs();
    if let Some(dir) = store::dir_of(&dirs)
        && !args.release_high_watermark
    {
        let keys = set.keys().map(|key| (key.to_owned(), set.get(key)));
        let keys = keys.chain(args.delete.iter().map(|key| (key.clone(), None)));
        store::change(dir, |store| {
            admin::configure(&store.named(topic), keys.collect())
        })?;
        let (described, _) = look(args, &config, partitions, |manager| {
            Ok(describe(args, manager))
        })?;
        return Ok((described, Vec::new()));
    }
    store::lock(&dirs)?;
    let manager = Manager::open_for(memory::manager_options(&args.dir.dir, config), partitions)?;
    let _warnings = Warnings::of(&manager, Topics::None)?;
    let described = change(&manager).map(|()| describe(args, &manager));
    let closed = manager.close();
    Ok((described?, closed.map(|()| manager.report().to_vec())?))
}

/// The configuration of each topic's first partition. Differences in the other partitions go to standard error.
fn describe(args: &TopicConfigArgs, manager: &Manager) -> Described {
    let mut described = Described::new();
    for log in manager.logs() {
        let (partition, config) = (log.partition(), log.config());
        if args
            .topic
            .as_ref()
            .is_some_and(|topic| **topic != *partition.topic)
        {
            continue;
        }
        if let Some(first) = described.get_mut(&*partition.topic) {
            first.has_replica |= log.is_watermark_manual();
            for entry in config
                .entries()
                .iter()
                .filter(|entry| !first.entries.contains(entry))
            {
                eprintln!("klog: warning: {partition} differs from its topic: {entry}");
            }
            continue;
        }
        for warning in config.limit_warnings() {
            eprintln!("klog: warning: {}: {warning}", partition.topic);
        }
        described.insert(
            partition.topic.to_string(),
            TopicConfig {
                entries: config.entries(),
                declared: config.kind().zip(config.declared_partitions()),
                has_replica: log.is_watermark_manual(),
            },
        );
    }
    described
}

fn print(args: &TopicConfigArgs, described: &Described, limit: Option<u64>) -> std::io::Result<()> {
    let mut out = std::io::BufWriter::new(crate::output::terminal::stdout());
    if args.json {
        // One topic at a time, so that thousands of them need little memory.
        write!(out, "{{\"topics\":[")?;
        for (
            index,
            (
                topic,
                TopicConfig {
                    entries,
                    declared,
                    has_replica,
                },
            ),
        ) in described.iter().enumerate()
        {
            let configs: Vec<Value> = entries.iter().map(to_json).collect();
            let comma = if index == 0 { "" } else { "," };
            let mut object = json!({ "topic": topic, "configs": configs });
            if let Some((kind, partitions)) = declared {
                object["store"] =
                    json!({ "kind": kind.name(), "partitions": partitions, "max_bytes": limit });
            }
            if *has_replica {
                object["high_watermark"] = json!("manual");
            }
            write!(out, "{comma}{object}")?;
        }
        writeln!(out, "]}}")?;
        return out.flush();
    }
    for (
        topic,
        TopicConfig {
            entries,
            declared,
            has_replica,
        },
    ) in described
    {
        let of_store = declared.iter().flat_map(|(kind, partitions)| {
            [
                format!("store.kind={kind} STORE"),
                format!("store.partitions={partitions} STORE"),
                limit_line(limit),
            ]
        });
        let of_replica = has_replica.then(|| "high.watermark=manual LOG".to_owned());
        let lines = entries.iter().map(ToString::to_string);
        for entry in lines.chain(of_store).chain(of_replica) {
            match args.topic {
                Some(_) => writeln!(out, "{entry}")?,
                None => writeln!(out, "{topic} {entry}")?,
            }
        }
    }
    out.flush()
}

fn to_json(entry: &ConfigEntry) -> Value {
    json!({
        "key": entry.key,
        "value": entry.value,
        "source": entry.source.name(),
        "suspended": entry.suspended.map(Suspension::name),
    })
}
