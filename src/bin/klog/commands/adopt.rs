//! `klog adopt`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use klog::unstable::inspect::Selection;
use klog::unstable::manager::Adopted;
use klog::{
    Error, Finding, FindingKind, Log, Manager, ManagerOptions, Result, TimeTarget, TimestampMs,
    TopicPartition,
};

use crate::options::args::{BrokerArgs, parse_partition};
use crate::options::config_args;
use crate::output::warnings::{Topics, Warnings};
use crate::output::{Exit, output_error, progress, tell_done};
use crate::read::{expiry, kinds};
use crate::verb::{Loads, Verb};
use crate::{memory, select};

const MANUAL: &str = "\
Examples:
  klog adopt recorded /var/lib/kafka/data orders-0";

/// Copy a log written by klog into an existing topic of a stopped broker.
///
/// The broker's partition must be empty. The copy gets the broker's topic id and leader epoch 0. Producer state is
/// dropped, because the broker assigns the same producer ids to other clients. SRC keeps its log.
///
/// Stop the whole cluster and adopt on every replica. Records that the topic's retention would delete at once
/// are refused. So is a configuration that would lose what a store's topic keeps. A warning names the other replicas.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct AdoptArgs {
    /// The directory that contains the log.
    #[arg(value_name = "SRC")]
    source: PathBuf,
    /// Where it goes, and how both directories are read.
    #[command(flatten)]
    broker: BrokerArgs,
    /// The partition; it has the same name in both directories.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = parse_partition)]
    partition: TopicPartition,
}

impl Verb for AdoptArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.source, &self.broker.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        adopt(&self.source, &self.broker, &self.partition)
    }
}

/// Hands a log over and prints a line about it.
fn adopt(source: &Path, broker: &BrokerArgs, partition: &TopicPartition) -> Exit {
    select::check_changeable(&partition.topic)?;
    let config = config_args::resolve_for_adoption(broker, partition)?;
    let options = |dir: &Path| memory::manager_options(dir, config.clone());
    let (adopted, findings) = progress::show("adopting", || {
        apply(options(source), options(&broker.dir), partition)
    })?;
    // A log that does not load may be there in either; the one that was asked for was handed over.
    tell_done(&findings);
    if findings.iter().any(|f| f.kind == FindingKind::Failed) {
        eprintln!("klog: {partition}: the log was adopted despite this");
    }
    writeln!(
        crate::output::terminal::stdout(),
        "adopted {partition} start={} end={}",
        adopted.log_start,
        adopted.log_end
    )
    .map_err(|e| output_error(&e))?;
    Ok(ExitCode::SUCCESS)
}

fn apply(
    source: ManagerOptions,
    broker: ManagerOptions,
    partition: &TopicPartition,
) -> Result<(Adopted, Vec<Finding>)> {
    let replicas = Selection::new(broker.dirs.clone(), Vec::new()).other_replicas(
        &*broker.fs,
        &broker.config,
        partition,
    );
    crate::store::lock(&[&*broker.dirs, &*source.dirs].concat())?;
    // First, as it is the one that may be in use.
    let broker = Manager::open_for(broker, std::slice::from_ref(partition))?;
    let _warnings = Warnings::of(&broker, Topics::None)?;
    let done = Manager::open_for(source, std::slice::from_ref(partition)).and_then(|source| {
        let _warnings = Warnings::of(&source, Topics::None)?;
        if let (Ok(from), Ok(to)) = (source.log(partition), broker.log(partition))
            && to.end_offset().0 == 0
        {
            if let Err(refusal) = check_retention(&from, &to) {
                return source.close().and(Err(refusal));
            }
            warn(&from, &to, replicas.as_deref());
        }
        if let (Ok(from), Err(_)) = (source.log(partition), broker.log(partition))
            && let Some(command) = kinds::creation(&from)
        {
            eprintln!(
                "klog: to create a topic that fits its kind, start the cluster and run: {command}"
            );
        }
        let adopted = broker.adopt(&source, partition);
        let closed = source.close();
        let mut findings = source.report().to_vec();
        findings.extend_from_slice(broker.report());
        let adopted = adopted?;
        closed.map(|()| (adopted, findings))
    });
    let closed = broker.close();
    let done = done?;
    closed.map(|()| done)
}

/// Explains how the cluster would lose the adopted records after its start, and how to prevent that.
fn warn(source: &Log, target: &Log, other_replicas: Option<&[i32]>) {
    let partition = target.partition();
    let risk = match other_replicas {
        Some([]) => None,
        Some(nodes) => Some(format!(
            "brokers {nodes:?} also hold replicas of {partition}"
        )),
        None => Some(format!(
            "the replicas of {partition} are unknown, because the broker's metadata is missing or unreadable (name all of log.dirs, or pass --properties)"
        )),
    };
    if let Some(risk) = risk {
        eprintln!(
            "klog: warning: {risk}. If an empty replica leads, Kafka truncates the adopted log to offset 0. To keep the records:\n  \
             1. Stop the whole cluster.\n  \
             2. Run this command with the same source on every replica.\n  \
             3. Only then start the brokers."
        );
    }
    let config = |key: &str| Some(target.config().entry(key)?.value);
    if let Some(difference) = kinds::compare(source, &partition.topic, config) {
        eprintln!(
            "klog: warning: {}. To set a limit, start the cluster and run: {}",
            difference.text, difference.remedy
        );
    }
}

/// Fails if the broker would lose some of the records: as soon as it starts, or sooner than their store does.
fn check_retention(source: &Log, target: &Log) -> Result<()> {
    let partition = target.partition();
    let first = source.offset_for_timestamp(TimeTarget::At(TimestampMs(0)))?;
    let oldest = first.map(|record| record.timestamp);
    let config = |key: &str| Some(target.config().entry(key)?.value);
    let (why, remedy) = if let Some(why) = expiry::exceeded(config, oldest, source.info().bytes) {
        let why = format!("the broker would delete records within a minute of its start: {why}");
        (why, expiry::remedy(&partition.topic))
    } else if let Some(difference) = kinds::compare(source, &partition.topic, config)
        && difference.loses_records
    {
        (difference.text, difference.remedy)
    } else {
        return Ok(());
    };
    Err(Error::invalid_argument(format!(
        "cannot adopt {partition}, because {why}. If its server.properties allows more, pass that with --properties. Otherwise start \
         the cluster, run this, and stop it again: {remedy}"
    )))
}
