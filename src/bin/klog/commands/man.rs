//! `klog man`: pages of the manual, made from the same definitions as the commands.
//!
//! What the definitions of options cannot say (examples, exit statuses, what else to read) is the text behind the long help. A
//! line that ends with a colon begins a section of the page, and what is indented stays as it is.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Command, CommandFactory};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use klog::unstable::io::{OpenMode, create_dir_all};
use klog::{Error, FileSystem, RealFs};

use super::Args;
use crate::output::{Exit, Failure, output_error};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog man report | man -l -
  klog man --out /usr/local/share/man/man1";

/// Print one man page, or write all of them to a directory.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct ManArgs {
    /// The command whose page to print [default: the page of klog itself].
    #[arg(value_name = "COMMAND", conflicts_with = "out")]
    command: Option<String>,
    /// Write all pages into this directory: klog.1, and klog-COMMAND.1 for each command.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl Verb for ManArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[])
    }

    fn run(&self) -> Exit {
        man(self.command.as_deref(), self.out.as_deref())
    }
}

/// Prints a page, or writes all of them.
fn man(command: Option<&str>, out: Option<&Path>) -> Exit {
    if let Some(dir) = out {
        write_all(dir)?;
        return Ok(ExitCode::SUCCESS);
    }
    let wanted = command.map_or_else(|| "klog.1".to_owned(), |name| format!("klog-{name}.1"));
    let page = pages().find(|(name, _)| *name == wanted).ok_or_else(|| {
        let name = command.unwrap_or_default();
        Failure::Usage(Error::invalid_argument(format!("{name}: no such command")))
    })?;
    let mut out = crate::output::terminal::raw_stdout();
    out.write_all(&page.1)
        .and_then(|()| out.flush())
        .map_err(|e| output_error(&e))?;
    Ok(ExitCode::SUCCESS)
}

fn write_all(dir: &Path) -> klog::Result<()> {
    create_dir_all(&RealFs, dir)?;
    for (name, page) in pages() {
        let path: PathBuf = dir.join(name);
        RealFs.open(&path, OpenMode::Truncate)?.write_at(&page, 0)?;
    }
    Ok(())
}

/// Every page with the name of its file: that of the whole first.
fn pages() -> impl Iterator<Item = (String, Vec<u8>)> {
    // It has no page: what it prints is in the pages.
    let mut all = Args::command()
        .disable_help_subcommand(true)
        .subcommand_help_heading("COMMANDS");
    all.build();
    let mut commands = vec![all.clone()];
    commands.extend(all.get_subcommands().cloned());
    commands.into_iter().map(|command| {
        let man = Man::new(command.clone());
        (man.get_filename(), render(&man, &command))
    })
}

fn render(man: &Man, command: &Command) -> Vec<u8> {
    let mut page = Vec::new();
    // Without a date: it is that of the version. Options are not to be broken at their hyphens.
    let _ = writeln!(
        page,
        ".TH \"{}\" 1 \"\" \"klog {}\" \"User Commands\"\n.nh",
        man.get_filename().trim_end_matches(".1").to_uppercase(),
        env!("CARGO_PKG_VERSION")
    );
    // What writes into memory does not fail.
    let _ = man.render_name_section(&mut page);
    let _ = man.render_synopsis_section(&mut page);
    let _ = man.render_description_section(&mut page);
    if command.has_subcommands() {
        let _ = man.render_subcommands_section(&mut page);
    }
    let _ = man.render_options_section(&mut page);
    if let Some(text) = command.get_after_long_help() {
        let _ = sections(&text.to_string()).to_writer(&mut page);
    }
    page
}

/// The sections of a text behind a long help.
fn sections(text: &str) -> Roff {
    let mut roff = Roff::default();
    let mut is_example = false;
    for line in text.lines() {
        let indented = line.strip_prefix("  ");
        if is_example && indented.is_none() {
            roff.control("EE", []);
            is_example = false;
        }
        match (indented, line.strip_suffix(':')) {
            (Some(line), _) => {
                if !is_example {
                    roff.control("EX", []);
                    is_example = true;
                }
                roff.text([roman(line)]);
            }
            (None, Some(title)) => {
                roff.control("SH", [title.to_uppercase().as_str()]);
            }
            (None, None) if line.is_empty() => {}
            (None, None) => {
                roff.text([roman(line)]);
            }
        }
    }
    if is_example {
        roff.control("EE", []);
    }
    roff
}
