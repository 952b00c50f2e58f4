//! `klog append`: appends the records of standard input to a partition or a topic.

pub(super) mod args;
mod input;
mod lines;
mod targets;
mod writer;

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use klog::store::Store;
use klog::unstable::admin;
use klog::{CreateOptions, Error, ErrorKind, FindingKind, Log, Manager, Result, TopicPartition};

use crate::options::config_args;
use crate::output::warnings::{Topics, Warnings};
use crate::output::{Exit, Failure, output_error, report, tell_done};
use crate::records::Format;
use crate::verb::{Loads, Verb};
use crate::{memory, select, signals, store};
use args::AppendArgs;
use input::Input;
use targets::Targets;
use writer::{Done, Sink, StorePartition, Upkeep, Writer};

/// How often the command looks for a sync that is due.
const SYNC_POLL: Duration = Duration::from_millis(50);

impl Verb for AppendArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.log.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        // The signal ends the process, so what was stored is said first.
        signals::with_grace(|| match append(self) {
            outcome if signals::is_pending() => Ok(report(outcome)),
            outcome => outcome,
        })?
    }
}

/// Appends what standard input has, and shuts the directory down cleanly.
fn append(args: &AppendArgs) -> Exit {
    let format = args.format.resolve().map_err(Failure::Usage)?;
    if let Format::Template(template) = &format {
        template.ensure_readable().map_err(Failure::Usage)?;
    }
    let targets = Targets::of(args, &format)?;
    let (dirs, config) = (args.log.dir.dirs(), &args.log.dir.config);
    let needs_logs = args.keep_offsets
        || matches!(format, Format::Raw)
        || !(config.pairs.is_empty() && config.properties.is_empty());
    let done = match store::dir_of(&dirs) {
        Some(dir) if !needs_logs => through_store(dir, args, &targets.partitions, &format)?,
        _ if args.unique => {
            let text =
                "--unique needs the directory of one store, and no --format raw or configuration";
            return Err(Failure::Usage(Error::invalid_argument(text)));
        }
        _ => {
            store::lock(&dirs).map_err(|e| e.context("append with --keep-offsets, --format raw, a configuration or several directories"))?;
            to_logs(args, &targets, format)?
        }
    };
    let mut out = crate::output::terminal::stdout();
    for (partition, done) in targets.partitions.iter().zip(done) {
        let prefix = if targets.is_topic {
            format!("{partition} ")
        } else {
            String::new()
        };
        let suffix = if args.unique {
            format!(" dropped={}", done.dropped)
        } else {
            String::new()
        };
        writeln!(out, "{prefix}{}{suffix}", done.line()).map_err(|e| output_error(&e))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Keeps applications out of a stopped store only for a short input, which then causes no retention.
fn through_store(
    dir: &Path,
    args: &AppendArgs,
    partitions: &[TopicPartition],
    format: &Format,
) -> Result<Vec<Done>> {
    let mut input = open_input()?;
    let is_alone = store::try_lock(dir)? && input.is_short().map_err(|e| input_error(&e))?;
    let work = |store: &Store| to_store(store, input, args, partitions, format);
    if is_alone {
        store::change(dir, work)
    } else {
        store::share(dir, work)
    }
}

fn to_store(
    store: &Store,
    input: Input,
    args: &AppendArgs,
    partitions: &[TopicPartition],
    format: &Format,
) -> Result<Vec<Done>> {
    let topic = store.named(&partitions[0].topic);
    let mut known = store.status(&klog::Patience::ENDLESS)?.topics.into_iter();
    let declared = known
        .find(|known| known.name == topic.name() && known.kind.is_some())
        .map(|known| known.partitions);
    let mut writers = Vec::new();
    for partition in partitions {
        let number = partition.partition;
        if args.create {
            admin::create(&topic, number)?;
        } else if select::holder(&args.log.dir.dirs(), partition).is_none() {
            let text = format!(
                "there is no log {partition}; `klog ls` lists the logs, and --create creates one"
            );
            return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
        }
        writers.push(Writer::new(
            Sink::Store(StorePartition {
                store: store.clone(),
                topic: topic.clone(),
                number,
                declared,
            }),
            args,
        ));
    }
    lines::feed(input, &mut writers, format, args.batch_bytes)?;
    Ok(writers.iter().map(|writer| writer.done).collect())
}

fn to_logs(
    args: &AppendArgs,
    targets: &Targets,
    format: Format,
) -> std::result::Result<Vec<Done>, Failure> {
    let (partitions, first) = (&targets.partitions, &targets.partitions[0]);
    let config = config_args::resolve_for_append(&args.log.dir, first)?;
    let dirs = args.log.dir.dirs();
    select::check_not_elsewhere(&dirs, partitions, &config)?;
    targets.check_complete(args, &config)?;
    if args.create {
        select::warn_if_known(dirs, first, &config);
    }
    let mut options = memory::manager_options(&args.log.dir.dir, config);
    if args.create {
        options.missing_dir = klog::MissingDir::Create;
    }
    let manager = Manager::open_for(options, partitions)?;
    let mut findings = manager.report().to_vec();
    findings.retain(|finding| match &finding.partition {
        Some(partition) => partitions.binary_search(partition).is_ok(),
        None => finding.kind == FindingKind::Config,
    });
    tell_done(&findings);
    config_args::warn(&findings);
    let mut warnings = Warnings::of(&manager, Topics::Of(first.clone()))?;
    if args.partitions.is_some() {
        // The memory limit was set before these logs existed.
        memory::lift();
    }
    let logs = partitions
        .iter()
        .map(|partition| log_of(&manager, partition, args.create));
    let done = logs.collect::<Result<Vec<_>>>().and_then(|logs| {
        let config = logs[0].config();
        if config.kind().is_some() && config.retention_bytes.is_some() {
            return Err(Error::invalid_argument(format!(
                "cannot keep to the size limit of topic {} with --keep-offsets, --format raw, a configuration or several directories; \
                 omit them, or ignore the limit with --config retention.bytes=-1",
                first.topic
            )));
        }
        for warning in config.limit_warnings() {
            eprintln!("klog: warning: {warning}");
            warnings.omit([warning]);
        }
        if let Some(warning) = config.policy_warning().filter(|_| config.retains_on_roll()) {
            eprintln!("klog: warning: {warning}");
        }
        let writer = |log| Writer::new(Sink::Log(Upkeep::start(&manager, log, &warnings)), args);
        let mut writers: Vec<_> = logs.iter().map(|log: &Arc<Log>| writer(log)).collect();
        memory::lift();
        while_syncing(&manager, || match format {
            Format::Raw => writers[0]
                .take_raw(&mut open_input()?)
                .map_err(|e| e.context(writers[0].done.sentence())),
            format => lines::feed(open_input()?, &mut writers, &format, args.batch_bytes),
        })?;
        Ok(writers
            .iter()
            .map(|writer| writer.done)
            .collect::<Vec<Done>>())
    });
    let closed = manager.close();
    let done = done?;
    closed.map_err(|e| {
        let records: u64 = done.iter().map(|done| done.records).sum();
        e.context(format_args!(
            "{records} records were written but may not be durable"
        ))
    })?;
    Ok(done)
}

/// Runs `work` beside a thread that syncs the appends when they are due, because the input may stay open for days.
fn while_syncing(manager: &Manager, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let (running, ended) = mpsc::channel::<()>();
    let sync = move || {
        while ended.recv_timeout(SYNC_POLL) == Err(RecvTimeoutError::Timeout) {
            // A failure is an event, and also fails the next append or the close.
            let _ = manager.sync_due();
        }
    };
    std::thread::scope(|scope| {
        let _running = running;
        if let Err(e) = std::thread::Builder::new().spawn_scoped(scope, sync) {
            let text = format!("cannot start the thread that syncs the appends: {e}");
            return Err(Error::new(ErrorKind::NoMemory, text));
        }
        work()
    })
}

fn log_of(manager: &Manager, partition: &TopicPartition, create: bool) -> Result<Arc<Log>> {
    if create {
        return manager.get_or_create_log(partition, &CreateOptions::default());
    }
    manager.log(partition).map_err(|e| {
        if e.kind() == ErrorKind::UnknownTopicOrPartition {
            e.context("--create makes it")
        } else {
            e
        }
    })
}

fn open_input() -> Result<Input> {
    Input::open().map_err(|e| input_error(&e))
}

fn input_error(error: &std::io::Error) -> Error {
    if signals::is_pending() {
        return Error::new(ErrorKind::Cancelled, "a signal has stopped the input");
    }
    Error::new(
        ErrorKind::KafkaStorage,
        format!("cannot read standard input: {error}"),
    )
}
