//! `klog backup`.

use std::path::PathBuf;
use std::process::ExitCode;

use klog::unstable::Capture;

use crate::archive::destination::Destination;
use crate::archive::tar::TarWriter;
use crate::archive::{print_summary, split_all};
use crate::memory;
use crate::options::args::ConfigArgs;
use crate::options::config_args;
use crate::output::terminal::shell_word;
use crate::output::{Exit, progress, tell};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog backup /var/lib/kafka/data -o kafka.tar
  klog backup /var/lib/kafka/data -o kafka.tar --force";

/// Write log directories or a store to one archive file. Their owner may be running.
///
/// The archive is a plain tar file, which `klog restore` reads. It has every record that was acknowledged before the command
/// started, and depends on no earlier backup. The file appears only when it is complete, and only its user can read it.
///
/// If the source is corrupt or has lost data, the archive is written as FILE.damaged and the exit status is 1. Segments that
/// the owner deletes meanwhile keep their disk space until they are written.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct BackupArgs {
    /// The store, or all log directories of one broker or program.
    #[arg(value_name = "DIR", required = true)]
    dirs: Vec<PathBuf>,
    /// Write the archive to this file, or to standard output with `-`.
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// Replace FILE if it exists.
    #[arg(long)]
    force: bool,
    /// Exit with 0 even if a running broker had a transaction in progress, of which the archive may have only a part.
    #[arg(long)]
    allow_transactions: bool,
    /// The configuration.
    #[command(flatten)]
    config: ConfigArgs,
}

impl Verb for BackupArgs {
    fn loads(&self) -> Loads<'_> {
        let dirs: Vec<_> = self.dirs.iter().map(PathBuf::as_path).collect();
        Loads::dirs(&dirs)
    }

    fn run(&self) -> Exit {
        let config = config_args::resolve(&self.config, None)?;
        let (fs, dirs) = (memory::files(), split_all(&self.dirs));
        let mut destination = Destination::open(&*fs, &dirs, &self.output, self.force)?;
        let capture = progress::show("opening the logs", || Capture::take(&fs, &dirs, &config))?;
        let transactions = capture.transactions();

        let bar = progress::bytes("archiving", Some(capture.bytes()));
        let mut writer = TarWriter::new(bar.wrap_write(destination.file()), destination.name());
        let summary = capture.send(&mut writer)?;
        writer.finish()?;
        let written = destination.finish(summary.is_damaged())?;
        bar.finish_and_clear();

        let mut code = tell(&summary.findings);
        if written.is_some() {
            print_summary("archived", &summary)?;
        }
        if !self.allow_transactions
            && let Some((partition, producer)) = transactions.first()
        {
            eprintln!(
                "klog: the archive is written, but may have half a transaction: that of producer {producer} was in progress in \
                 {partition}; stop the transactional producers or the broker and repeat the backup, or accept this with \
                 --allow-transactions"
            );
            code = ExitCode::FAILURE;
        }
        if !summary.is_damaged() {
            return Ok(code);
        }
        let archive = match &written {
            Some(path) => format!("the archive was written as {}", shell_word(path)),
            None => "the archive says so".to_owned(),
        };
        eprintln!(
            "klog: the source is damaged, and {archive}; keep your older backups, and run `klog verify` on the source"
        );
        Ok(ExitCode::FAILURE)
    }
}
