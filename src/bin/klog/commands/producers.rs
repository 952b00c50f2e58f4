//! `klog producers`.

use klog::TopicPartition;
use klog::unstable::inspect::{Selection, print_producers};

use crate::options::args::{DirArgs, parse_partition};
use crate::output::Exit;
use crate::read::ask::ask;
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog producers /var/lib/kafka/data orders-0";

/// Print the state of each producer (read-only).
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct ProducersArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    dir: DirArgs,
    /// The partition, e.g. orders-0.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = parse_partition)]
    partition: TopicPartition,
}

impl Verb for ProducersArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).only(std::slice::from_ref(&self.partition))
    }

    fn run(&self) -> Exit {
        let selection = Selection::new(self.dir.dirs(), vec![self.partition.clone()]);
        ask(&selection, &self.dir.config, print_producers)
    }
}
