//! `klog offsets`.

use klog::Result;
use klog::unstable::inspect::time_line;

use crate::options::args::TopicArgs;
use crate::options::values;
use crate::output::Exit;
use crate::read::ask::ask;
use crate::select;
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog offsets /var/lib/kafka/data orders-0 --timestamp=1700000000000
  klog offsets /var/lib/kafka/data orders-0 --timestamp 2026-01-31 --timestamp latest";

/// Look up offsets by timestamp (read-only).
///
/// Prints one `time` line per timestamp, in the order given. For a topic, each line starts with its partition.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct OffsetsArgs {
    /// Which log.
    #[command(flatten)]
    log: TopicArgs,
    /// A time such as 2026-01-31, -1h or ms since 1970; or latest (-1), earliest (-2, -4), max-timestamp (-3).
    #[arg(
            long = "timestamp",
            value_name = "T",
            required = true,
            value_parser = values::lookup_time,
            allow_hyphen_values = true
        )]
    timestamps: Vec<i64>,
}

impl Verb for OffsetsArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.log.dir.dir]).only(self.log.name.as_partition())
    }

    fn run(&self) -> Exit {
        offsets(&self.log, &self.timestamps)
    }
}

fn offsets(args: &TopicArgs, timestamps: &[i64]) -> Exit {
    let selection = select::logs(args.dir.dirs(), std::slice::from_ref(&args.name))?;
    ask(&selection, &args.dir.config, |log, print| {
        let prefix = if args.name.is_topic(&selection) {
            format!("{} ", log.partition())
        } else {
            String::new()
        };
        let lines = timestamps
            .iter()
            .map(|&ts| Ok(format!("{prefix}{}", time_line(log, ts)?)));
        print(&mut lines.collect::<Result<String>>()?)
    })
}
