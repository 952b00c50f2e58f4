//! `klog erase`.

use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klog::error::{Error, Result};
use klog::format::builder::BatchBuilder;
use klog::io::{FileSystem, RealFs};
use klog::log::{AppendOptions, Log};
use klog::manager::{Manager, Pass};

use crate::options::args::TopicArgs;
use crate::options::values;
use crate::output::{Exit, Failure};
use crate::plan::upkeep::Invocation;
use crate::plan::{carry_out, invocation, other_replicas};
use crate::verb::{Loads, Verb};
use crate::{memory, select};

const MANUAL: &str = "\
Output:
  erase TOPIC-PARTITION records=N segments=N [tombstone=OFFSET]

Examples:
  klog erase /var/lib/kafka/data users --key user-7
  klog erase /var/lib/kafka/data users --key user-7 --tombstone --apply";

/// Print a plan to erase the records with one key from the disk; --apply carries it out.
///
/// Rewrites the segments that hold the key, whatever the cleanup.policy is. Other records keep their offsets. Replicas,
/// backups and quarantine directories are not reached.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct EraseArgs {
    #[command(flatten)]
    log: TopicArgs,
    /// Erase the records with this key.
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
    let run = invocation(&args.log, args.apply)?;
    memory::allow_batches(args.max_batch_bytes);
    let replicas = other_replicas(&run);
    carry_out(&run, |manager, notes| {
        let logs = run.logs(manager)?;
        let line = |log: &Arc<Log>| {
            erase_from(manager, log, &key, args).map_err(|e| e.context(log.partition()))
        };
        let lines = logs.iter().map(line).collect();
        notes.push(
            "erasing does not reach replicas, backups, the quarantine of a repair, consumers, or blocks that the file \
             system has freed"
                .to_owned(),
        );
        notes.extend(replicas.map(|replicas| format!("warning: {replicas}; run this on each")));
        if logs.iter().any(|log| log.config().tiered) {
            notes.push("warning: the segments in remote storage are not erased".to_owned());
        }
        let copies = copies(&run, &logs).into_iter();
        notes.extend(copies.map(|path| {
            format!(
                "warning: {} may hold the key, and is not erased",
                path.display()
            )
        }));
        Ok(lines)
    })
}

fn erase_from(manager: &Manager, log: &Arc<Log>, key: &[u8], args: &EraseArgs) -> Result<String> {
    let pass = if args.apply {
        Pass::Apply
    } else {
        Pass::DryRun
    };
    let erased = manager.erase_key(log, key, pass, Some(args.max_batch_bytes))?;
    let line = format!(
        "erase {} records={} segments={}",
        log.partition(),
        erased.records,
        erased.segments
    );
    if !args.tombstone || erased.records == 0 {
        return Ok(line);
    }
    let mut builder = BatchBuilder::new();
    builder.push(log.now(), Some(key), None, [].into_iter())?;
    let appended = log.append(&mut builder, &AppendOptions::default())?;
    Ok(format!("{line} tombstone={}", appended.last_offset))
}

/// The paths in and beside the log directories that hold other copies of these logs' records: quarantines, rejected journals,
/// and stray, deleted and future logs.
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
    let names: std::collections::BTreeSet<_> =
        logs.iter().map(|log| log.partition().to_string()).collect();
    let mut found: Vec<_> = logs
        .iter()
        .map(|log| log.dir().join("klog-quarantine"))
        .collect();
    for dir in run
        .selection
        .dirs
        .iter()
        .filter_map(|dir| RealFs.canonicalize(dir).ok())
    {
        found.push(dir.join("klog.journal.rejected"));
        let is_marked = |name: &str| {
            name.rsplit_once('.')
                .is_some_and(|(log, _)| names.contains(log))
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
