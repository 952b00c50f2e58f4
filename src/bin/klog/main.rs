//! The `klog` command: looks at Kafka data directories, recovers them, hands logs over.
//!
//! Parsing and printing only; the work is the library's. Standard output carries the stated lines and nothing else,
//! everything for a person goes to standard error. Exit status: 0 done, 1 an error, 2 wrong usage.

// First, so that its `eprintln!` applies to the other modules.
#[macro_use]
mod terminal;

mod adopt;
mod append;
mod args;
mod cat;
mod cat_group;
mod clean;
#[cfg(feature = "cluster")]
mod cluster;
mod command_line;
mod config;
mod config_args;
mod copy;
mod du;
mod dump_log;
mod expiry;
mod findings;
mod follow;
mod get;
mod groups;
mod help;
mod input;
mod ls;
mod manual;
mod memory;
mod node;
mod progress;
mod range;
mod records;
mod remove;
mod report;
mod retain;
mod select;
mod stat;
mod transactions;
mod units;
mod upkeep;
mod values;
mod verify;
mod warnings;

use std::io::Write;
use std::process::ExitCode;

use clap::CommandFactory;
use klog::error::{Error, ErrorKind, Result};
use klog::inspect::{DumpOptions, Print, Selection, dump, print_producers, time_line};
use klog::log::{Finding, FindingKind, Log};
use klog::manager::Manager;
use klog::types::TimestampMs;

use args::{Args, Command, ConfigArgs, DirArgs};
use warnings::{Topics, Warnings};

fn main() -> ExitCode {
    if let Err(e) = memory::bound() {
        eprintln!("klog: {e}");
        return ExitCode::from(2);
    }
    // Command lines for Kafka's tool are not read as clap would.
    let mut typed = std::env::args_os().skip(1);
    let name = typed.next().unwrap_or_default();
    if !cfg!(feature = "cluster") && (name == "push" || name == "pull") {
        eprintln!(
            "klog: this build has no push and pull; build it with `--features cluster`, or use `make install`"
        );
        return ExitCode::from(2);
    }
    if name == "dump-log" {
        return dump_log::run(typed, || args::print_help_of("dump-log"));
    }
    // clap answers --help and --version with 0, and wrong usage with 2.
    let args = command_line::parse().unwrap_or_else(|error| {
        // A usage error quotes the argument, which may be a file name from a shell pattern.
        if error.use_stderr() {
            eprintln!("{}", error.to_string().trim_end());
            std::process::exit(error.exit_code());
        }
        error.exit()
    });
    match run(&args.command) {
        Ok(code) => code,
        Err(Failure::Usage(e)) => {
            eprintln!("klog: {e}");
            ExitCode::from(2)
        }
        Err(Failure::Error(e)) => {
            eprintln!("klog: {}: {e}", e.kind());
            ExitCode::FAILURE
        }
    }
}

enum Failure {
    Usage(Error),
    Error(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

fn run(command: &Command) -> std::result::Result<ExitCode, Failure> {
    let (lists, only) = command.loads();
    let dirs: Vec<_> = lists.into_iter().flat_map(select::split).collect();
    memory::allow_logs(&dirs, only);
    if command.reads_groups() {
        memory::allow_groups(&dirs);
    }
    dirs.iter()
        .try_for_each(|dir| klog::inspect::check_level(&klog::RealFs, dir))?;
    match command {
        Command::Ls(args) => ls::ls(args),
        Command::DeleteRecords(args) => remove::records::delete_records(args),
        Command::Truncate(args) => remove::truncate::truncate(args),
        Command::Erase(args) => remove::erase::erase(args),
        Command::DeleteTopic(args) => remove::topic::delete_topic(args),
        Command::Dump { dir, partition } => until_pipe_closes(dump_dir(dir, partition.as_ref())),
        // Where it comes first, it was run before clap read the command line.
        Command::DumpLog(_) => Err(Failure::Usage(Error::invalid_argument(
            "dump-log must be the first argument",
        ))),
        Command::Recover(dir) => Ok(recover(dir)?),
        Command::Retain {
            dir,
            name,
            now_ms,
            dry_run,
        } => retain::retain(dir, name.as_ref(), *now_ms, *dry_run),
        Command::Clean { dir, name, clean } => clean::clean(dir, name.as_ref(), clean),
        Command::Adopt {
            source,
            broker,
            partition,
        } => adopt::adopt(source, broker, partition),
        Command::Offsets {
            log: args,
            timestamps,
        } => {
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
        Command::Transactions(args) => transactions::transactions(args),
        Command::Groups(args) => groups::groups(args),
        #[cfg(feature = "cluster")]
        Command::Push(args) => cluster::push(args),
        #[cfg(feature = "cluster")]
        Command::Pull(args) => cluster::pull(args),
        Command::Copy(args) => copy::copy(args),
        Command::Config(args) => config::config(args),
        Command::Stat(args) => stat::stat(args),
        Command::Report(args) => report::report(args),
        Command::Completions { shell } => completions(*shell),
        Command::Man { command, out } => manual::man(command.as_deref(), out.as_deref()),
        Command::Cat(args) => until_pipe_closes(cat::cat(args)),
        Command::Get(args) => get::get(args),
        Command::Append(args) => append::append(args),
        Command::Verify(args) => verify::verify(args),
        Command::Repair(args) => verify::repair(args),
        Command::Du(args) => du::du(args),
        Command::Producers(log) => {
            let selection = Selection::new(log.dir.dirs(), vec![log.partition.clone()]);
            ask(&selection, &log.dir.config, print_producers)
        }
    }
}

/// Ends a command successfully when its reader has closed the pipe. Only for commands that do nothing but print, and whose
/// output has no bound; the others write to [`terminal::stdout`].
fn until_pipe_closes(
    outcome: std::result::Result<ExitCode, Failure>,
) -> std::result::Result<ExitCode, Failure> {
    match outcome {
        Err(Failure::Error(e)) if e.os_errno() == Some(libc::EPIPE) => Ok(ExitCode::SUCCESS),
        outcome => outcome,
    }
}

/// Prints completions. They are made in memory: what makes them takes no failure to write.
fn completions(shell: clap_complete::Shell) -> std::result::Result<ExitCode, Failure> {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut Args::command(), "klog", &mut text);
    terminal::stdout()
        .write_all(&text)
        .map_err(|e| output_error(&e))?;
    Ok(ExitCode::SUCCESS)
}

fn dump_dir(
    args: &DirArgs,
    partition: Option<&klog::types::TopicPartition>,
) -> std::result::Result<ExitCode, Failure> {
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

/// Prints `lines` of each selected log.
fn ask(
    selection: &Selection,
    config: &ConfigArgs,
    lines: impl Fn(&Log, &mut Print<'_>) -> Result<()>,
) -> std::result::Result<ExitCode, Failure> {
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

fn recover(args: &DirArgs) -> std::result::Result<ExitCode, Failure> {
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

/// Prints what loading found for a person; a failure among it is the command's. What is odd about the configuration was
/// said when it was read.
fn tell(findings: &[Finding]) -> ExitCode {
    print_findings(findings, findings::hypothetical)
}

/// As [`tell`], for a command that opened the directory for writing.
fn tell_done(findings: &[Finding]) -> ExitCode {
    print_findings(findings, |finding| {
        (finding.kind.name(), finding.text.clone())
    })
}

fn print_findings(findings: &[Finding], words: fn(&Finding) -> (&'static str, String)) -> ExitCode {
    for finding in findings
        .iter()
        .filter(|finding| finding.kind != FindingKind::Config)
    {
        let place = match &finding.partition {
            Some(partition) => partition.to_string(),
            None => finding.dir.display().to_string(),
        };
        let (label, text) = words(finding);
        eprintln!("klog: {label}: {place}: {text}");
    }
    if findings
        .iter()
        .any(|finding| finding.kind == FindingKind::Failed)
    {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

fn output_error(error: &std::io::Error) -> Error {
    match error.raw_os_error() {
        Some(_) => Error::from_io("write to", std::path::Path::new("standard output"), error),
        None => Error::new(
            ErrorKind::KafkaStorage,
            format!("cannot write to standard output: {error}"),
        ),
    }
}
