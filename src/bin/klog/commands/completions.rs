//! `klog completions`.

use std::io::Write;
use std::process::ExitCode;

use clap::CommandFactory;

use super::Args;
use crate::output::{Exit, output_error, terminal};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog completions bash > /etc/bash_completion.d/klog
  klog completions zsh > /usr/local/share/zsh/site-functions/_klog
  klog completions fish > ~/.config/fish/completions/klog.fish";

/// Print a shell completion script.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct CompletionsArgs {
    /// The shell.
    #[arg(value_name = "SHELL")]
    shell: clap_complete::Shell,
}

impl Verb for CompletionsArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[])
    }

    fn run(&self) -> Exit {
        completions(self.shell)
    }
}

/// Prints completions. They are made in memory: what makes them takes no failure to write.
fn completions(shell: clap_complete::Shell) -> Exit {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut Args::command(), "klog", &mut text);
    terminal::stdout()
        .write_all(&text)
        .map_err(|e| output_error(&e))?;
    Ok(ExitCode::SUCCESS)
}
