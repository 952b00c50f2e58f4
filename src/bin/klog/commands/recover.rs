//! `klog recover`.

use klog::error::Result;
use klog::log::Finding;
use klog::manager::Manager;

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::config_args;
use crate::output::warnings::{Topics, Warnings};
use crate::output::{Exit, progress, tell_done};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog recover /var/lib/kafka/data";

/// Recover every log as a broker does at startup, then shut down cleanly.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    dir: DirArgs,
}

impl Verb for RecoverArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir])
    }

    fn run(&self) -> Exit {
        recover(&self.dir)
    }
}

fn recover(args: &DirArgs) -> Exit {
    let config = config_args::resolve(&args.config, None)?;
    let options = memory::manager_options(&args.dir, config);
    let findings = progress::show("recovering", || -> Result<Vec<Finding>> {
        let manager = Manager::open(options)?;
        let _warnings = Warnings::of(&manager, Topics::None)?;
        let findings = manager.report().to_vec();
        manager.close()?;
        Ok(findings)
    })?;
    Ok(tell_done(&findings))
}
