//! `klog report`: what `klog stat` tells, as one page of HTML that needs nothing else to be read.
//!
//! Numbers are gathered log by log ([`gather`]), plots are functions from data to text ([`charts`], [`plot`], [`scale`]), the
//! page puts them together ([`page`]).

mod charts;
mod clients;
mod details;
mod gather;
mod html;
mod output;
mod page;
mod plot;
mod scale;
mod sections;
mod store;

use std::path::PathBuf;

use klog::{Clock, SystemClock, TimestampMs};

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::{config_args, values};
use crate::output::target::Target;
use crate::output::{Exit, progress, tell};
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};
use clients::Clients;
use gather::Gathered;
use page::Content;
use store::StoreFacts;

const MANUAL: &str = "\
Examples:
  klog report /var/lib/kafka/data -o kafka.html
  klog report /var/lib/kafka/data --properties server.properties --verify -o kafka.html
  klog report /var/lib/kafka/data orders-0 --config retention.ms=86400000 -o orders-0.html";

/// Write the output of `stat` as an HTML page with charts (read-only).
///
/// The page is self-contained and has no scripts. It shows the largest logs and totals for the rest. Name a
/// partition for a page about that log alone. The page of a whole store starts with its space, its jobs, their commonest
/// errors and its schedules.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct ReportArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    dir: DirArgs,
    /// Limit the command to this partition or topic.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    name: Option<Name>,
    /// Write the page to this file, or to standard output with `-`. An existing file is replaced atomically. It must be
    /// outside the log directory.
    #[arg(long, short = 'o', value_name = "FILE")]
    output: PathBuf,
    /// Include the findings of `klog verify`; this reads all data a second time.
    #[arg(long)]
    verify: bool,
    /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970, for a reproducible page [default: the system clock].
    #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    now_ms: Option<i64>,
}

impl Verb for ReportArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir])
            .only(self.name.as_ref().map_or(&[], Name::as_partition))
            .groups(true)
    }

    fn run(&self) -> Exit {
        report(self)
    }
}

/// Writes the page.
fn report(args: &ReportArgs) -> Exit {
    let dir = &args.dir.dir;
    let fs = memory::files();
    let target = Target::of(&*fs, &args.dir.dirs(), &args.output)?;
    let selection = select::logs(args.dir.dirs(), args.name.as_slice())?;
    let config = config_args::resolve_for_stat(&args.dir, selection.only.first())?;
    let now = args.now_ms.map_or_else(|| SystemClock.now(), TimestampMs);
    let (content, findings) = progress::show("reading", || -> klog::Result<_> {
        let (mut gathered, mut clients) = (Gathered::default(), Clients::default());
        let findings = selection.stat(&fs, &config, now, &mut |log, stat| {
            clients.add(log);
            gathered.add(stat);
        })?;
        clients.read_internal_topics(&selection, &config)?;
        let disk = args
            .name
            .is_none()
            .then(|| selection.disk_use(&*fs))
            .transpose()?;
        let verdict = args.verify.then(|| selection.verify(&*fs)).transpose()?;
        let store_dir = crate::store::dir_of(&selection.dirs).filter(|_| args.name.is_none());
        let content = Content {
            store: store_dir
                .map(|dir| StoreFacts::read(dir, now.0))
                .transpose()?,
            dir: dir.display().to_string(),
            only: args.name.as_ref().map(|name| name.text.clone()),
            clients,
            now,
            gathered,
            disk,
            verdict,
        };
        Ok((content, findings))
    })?;
    target.write(&page::render(&content, &findings))?;
    config_args::warn(&findings);
    Ok(tell(&findings))
}
