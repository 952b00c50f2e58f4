//! `klog dump`.

use std::io::Write;
use std::process::ExitCode;

use klog::unstable::inspect::{DumpOptions, dump};
use klog::{TimestampMs, TopicPartition};

use crate::options::args::{DirArgs, parse_partition};
use crate::options::config_args;
use crate::output::{Exit, output_error, tell, terminal, until_pipe_closes};
use crate::verb::{Loads, Verb};
use crate::{memory, select};

const MANUAL: &str = "\
Examples:
  klog dump /var/lib/kafka/data
  klog dump /var/lib/kafka/data orders-0";

/// Print the state and records of each log after recovery, as text to compare (read-only).
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct DumpArgs {
    /// Where and how.
    #[command(flatten)]
    dir: DirArgs,
    /// Limit the command to this partition.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = parse_partition)]
    partition: Option<TopicPartition>,
}

impl Verb for DumpArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).only(self.partition.as_slice())
    }

    fn run(&self) -> Exit {
        until_pipe_closes(dump_dir(&self.dir, self.partition.as_ref()))
    }
}

fn dump_dir(args: &DirArgs, partition: Option<&TopicPartition>) -> Exit {
    let config = config_args::resolve(&args.config, partition)?;
    let fs = memory::files();
    let options = DumpOptions {
        only: partition.cloned(),
        config,
        now: TimestampMs(0),
    };
    let mut out = std::io::BufWriter::new(terminal::Escaping(std::io::stdout().lock()));
    let mut dirs = args.dirs();
    if let Some(dir) = partition.and_then(|partition| select::holder(&dirs, partition)) {
        dirs = vec![dir.clone()];
    }
    let mut findings = Vec::new();
    for dir in dirs {
        findings.extend(dump(&fs, &dir, &options, &mut out)?);
    }
    out.flush().map_err(|e| output_error(&e))?;
    // A log that cannot be loaded is a line of the text.
    tell(&findings);
    Ok(ExitCode::SUCCESS)
}
