//! The `klog` command: looks at Kafka data directories, recovers them, hands logs over.
//!
//! Parsing and printing only; the work is the library's. Standard output carries the stated lines and nothing else,
//! everything for a person goes to standard error. Exit status: 0 done, 1 an error, 2 wrong usage.

// First, so that its `eprintln!` applies to the other modules.
#[macro_use]
mod output;

mod archive;
mod attention;
#[cfg(feature = "cluster")]
mod cluster;
mod command_line;
mod commands;
mod help;
mod memory;
mod options;
mod plan;
mod read;
mod records;
mod select;
mod signals;
mod store;
mod verb;

use std::process::ExitCode;

fn main() -> ExitCode {
    klog::unstable::ignore_file_size_signal();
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
        return commands::dump_log(typed);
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
    output::report(verb::run(args.command.verb()))
}
