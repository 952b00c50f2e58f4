//! `klog recover`.

use klog::{Finding, Manager, Result, TopicPartition};

use crate::options::args::DirArgs;
use crate::options::config_args;
use crate::output::warnings::{Topics, Warnings};
use crate::output::{Exit, progress, tell_done};
use crate::verb::{Loads, Verb};
use crate::{memory, select};

const MANUAL: &str = "\
Examples:
  klog recover /var/lib/kafka/data";

/// Recover every log as a broker does at startup, then shut down cleanly.
///
/// Also copies the offsets of consumer processes into __consumer_offsets, where a broker finds them. Name all of the
/// owner's log directories, because that log is created if they lack it. Except in a broker's partition, a corrupt log stays unchanged
/// and is reported; `klog repair` salvages it.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    dir: DirArgs,
}

impl Verb for RecoverArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        recover(&self.dir)
    }
}

fn recover(args: &DirArgs) -> Exit {
    let config = config_args::resolve(&args.config, None)?;
    let options = memory::manager_options(&args.dir, config);
    crate::store::lock(&options.dirs)?;
    let findings = progress::show("recovering", || -> Result<Vec<Finding>> {
        let manager = Manager::open(options)?;
        let _warnings = Warnings::of(&manager, Topics::None)?;
        let findings = manager.report().to_vec();
        let copied = create_offsets_log(&manager, args);
        manager.close().and(copied)?;
        Ok(findings)
    })?;
    config_args::warn(&findings);
    Ok(tell_done(&findings))
}

/// Creates the offsets log if only group files have offsets. Closing updates one that exists.
fn create_offsets_log(manager: &Manager, args: &DirArgs) -> Result<()> {
    let (dirs, offsets) = (args.dirs(), TopicPartition::new(select::OFFSETS_TOPIC, 0));
    // The load report explains why either cannot be read.
    if !select::offsets_logs(&dirs).is_ok_and(|logs| logs.is_empty())
        || manager.group_offsets(None).unwrap_or_default().is_empty()
    {
        return Ok(());
    }
    if let Err(e) =
        select::check_not_elsewhere(&dirs, std::slice::from_ref(&offsets), &manager.config())
    {
        eprintln!("klog: warning: the offsets in group files are not copied: {e}");
        return Ok(());
    }
    manager.checkpoint()?;
    match manager.log(&offsets) {
        Ok(log) => eprintln!("klog: created {} from the group files", log.dir().display()),
        Err(_) => eprintln!(
            "klog: warning: the offsets in group files are not copied, because there is no {}; a broker creates it when a \
             consumer group first runs",
            offsets.topic
        ),
    }
    Ok(())
}
