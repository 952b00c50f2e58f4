//! `klog groups`.

mod change;
mod csv;
mod holding;
mod in_store;
mod jobs;
mod scenario;
mod store;

use std::io::Write;

use klog::unstable::inspect::Selection;
use klog::unstable::log::escape;
use klog::{FindingKind, GroupOffset};
use serde_json::json;

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::config_args;
use crate::output::warnings::{Topics, Warnings};
use crate::output::{Exit, output_error, progress, tell, write_columns};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Output:
  GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG
  The last two are - for a partition that is not in DIR.
  reset TOPIC-PARTITION group=G old=OFFSET new=OFFSET
  delete TOPIC-PARTITION group=G old=OFFSET
  requeue TOPIC group=G records=N
  With --jobs: GROUP TOPIC WAITING RUNNING DELAYED DEAD

Examples:
  klog groups /var/lib/kafka/data
  klog groups /var/lib/kafka/data --json
  klog groups data --group mail --reset-offsets --topic orders --to-earliest --apply";

/// Print the committed offsets and the lag of consumer groups (read-only), or reset or delete the offsets.
///
/// --reset-offsets and --delete-offsets take the options of kafka-consumer-groups.sh. They print a plan, which --apply
/// carries out for all offsets or for none. The group of a stopped consumer process can be changed while the directory's
/// owner runs, and any group of an open store. In a broker's directory they require a cluster of one broker.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct GroupsArgs {
    #[command(flatten)]
    dir: DirArgs,
    /// Show or change only this group.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Count the waiting, running, delayed and dead records of a store's groups.
    #[arg(long, conflicts_with = "action")]
    jobs: bool,
    /// Print one JSON object per row.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    change: change::ChangeArgs,
}

impl Verb for GroupsArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        groups(self)
    }
}

/// Prints the committed offsets and the lag of consumer groups.
fn groups(args: &GroupsArgs) -> Exit {
    if args.change.is_requested() {
        return change::change(args);
    }
    if args.jobs {
        return jobs::print(args);
    }
    let config = config_args::resolve(&args.dir.config, None)?;
    let (manager, rows, _warnings) = progress::show("reading", || -> klog::Result<_> {
        let manager =
            Selection::new(args.dir.dirs(), Vec::new()).open(&memory::files(), &config)?;
        let warnings = Warnings::of(&manager, Topics::None)?;
        let rows = manager.group_offsets(args.group.as_deref())?;
        Ok((manager, rows, warnings))
    })?;
    holding::warn_without_offset(&manager, &rows, args.group.as_deref());
    if let Some(group) = args.group.as_ref().filter(|_| rows.is_empty()) {
        let text = format!(
            "group {group} has no committed offset in {}",
            args.dir.dir.display()
        );
        return Err(klog::Error::invalid_argument(text).into());
    }
    let mut out = std::io::BufWriter::new(crate::output::terminal::stdout());
    let written = if args.json {
        rows.iter()
            .try_for_each(|row| writeln!(out, "{}", to_json(row)))
    } else {
        write_table(&mut out, &rows)
    };
    written
        .and_then(|()| out.flush())
        .map_err(|e| output_error(&e))?;
    let mut findings = manager.report().to_vec();
    findings.retain(|finding| finding.kind == FindingKind::Failed);
    Ok(tell(&findings))
}

fn to_json(row: &GroupOffset) -> serde_json::Value {
    json!({
        "group": row.group,
        "topic": &*row.partition.topic,
        "partition": row.partition.partition,
        "current_offset": row.offset.0,
        "log_end_offset": row.log_end.map(|end| end.0),
        "lag": row.lag(),
        "commit_timestamp": row.commit_time.0,
        "metadata": row.metadata,
    })
}

fn write_table(out: &mut dyn Write, rows: &[GroupOffset]) -> std::io::Result<()> {
    let number =
        |value: Option<i64>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
    let header = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
    ];
    let cells = |row: &GroupOffset| {
        [
            escape(&row.group),
            escape(&row.partition.topic),
            row.partition.partition.to_string(),
            row.offset.to_string(),
            number(row.log_end.map(|end| end.0)),
            number(row.lag()),
        ]
    };
    write_columns(out, header, &rows.iter().map(cells))
}
