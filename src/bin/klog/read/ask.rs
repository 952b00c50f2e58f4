//! Prints the answers of each selected log.

use std::io::Write;
use std::process::ExitCode;

use klog::unstable::inspect::{Print, Selection};
use klog::{Log, Result};

use crate::memory;
use crate::options::args::ConfigArgs;
use crate::options::config_args;
use crate::output::{Exit, output_error, tell, terminal};

/// Prints `lines` of each selected log.
pub(crate) fn ask(
    selection: &Selection,
    config: &ConfigArgs,
    lines: impl Fn(&Log, &mut Print<'_>) -> Result<()>,
) -> Exit {
    let config = config_args::resolve_for_lookup(config, selection.only.first())?;
    let fs = memory::files();
    let mut out = terminal::stdout();
    let mut print = |text: &mut String| {
        let written = out.write_all(text.as_bytes());
        text.clear();
        written.map_err(|e| output_error(&e))
    };
    let ask = |log: &Log| lines(log, &mut print);
    let findings = selection.for_each(&fs, &config, ask)?;
    out.flush().map_err(|e| output_error(&e))?;
    tell(&findings);
    Ok(ExitCode::SUCCESS)
}
