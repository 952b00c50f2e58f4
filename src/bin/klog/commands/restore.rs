//! `klog restore`.

use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use klog::unstable::{EntryHeader, Receiver, Restore, Summary};
use klog::{Error, Result};

use crate::archive::tar::read_entries;
use crate::archive::{print_summary, split_all};
use crate::memory;
use crate::options::args::ConfigArgs;
use crate::options::config_args;
use crate::output::{Exit, Failure, progress, tell};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog restore --check kafka.tar
  klog restore kafka.tar /mnt/restored";

/// Restore an archive of `klog backup` into new or empty directories.
///
/// Everything is verified before it is moved into place. klog does not open the directories of an unfinished restore; repeat
/// the command to complete it.
///
/// The exit status is 1 if the archive is incomplete or corrupt. It is also 1 if the source of the backup was damaged: the logs
/// are then restored as they were, for `klog repair`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct RestoreArgs {
    /// The archive, or `-` for standard input.
    #[arg(value_name = "FILE")]
    archive: PathBuf,
    /// One directory for each that was archived, in the same order. It may be a mount point.
    #[arg(value_name = "DIR", required_unless_present = "check")]
    dirs: Vec<PathBuf>,
    /// Verify the archive, and write nothing.
    #[arg(long)]
    check: bool,
    /// The configuration.
    #[command(flatten)]
    config: ConfigArgs,
}

impl Verb for RestoreArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[])
    }

    fn run(&self) -> Exit {
        let dirs = split_all(&self.dirs);
        let summary = if self.check {
            let mut receiver = Receiver::default();
            self.read(&mut |header, content| receiver.add(header, content))?;
            receiver.finish(&dirs)?
        } else {
            self.restore(&dirs)?
        };
        let code = tell(&summary.findings);
        print_summary(if self.check { "checked" } else { "restored" }, &summary)?;
        if !summary.is_damaged() {
            return Ok(code);
        }
        eprintln!(
            "klog: this is the archive of a damaged source; use an older backup, or accept the loss in the restored directory with \
             `klog repair DIR --salvage --apply`"
        );
        Ok(ExitCode::FAILURE)
    }
}

impl RestoreArgs {
    fn restore(&self, dirs: &[PathBuf]) -> std::result::Result<Summary, Failure> {
        let config = config_args::resolve(&self.config, None)?;
        let mut restore = Restore::new(&memory::files(), dirs)?;
        self.read(&mut |header, content| restore.add(header, content))?;
        memory::allow_logs(&restore.staged_dirs(), &[]);
        Ok(progress::show("building the indexes", || {
            restore.finish(&config)
        })?)
    }

    /// Passes each entry of the archive to `add`.
    fn read(
        &self,
        add: &mut dyn FnMut(&EntryHeader, &mut dyn Read) -> Result<()>,
    ) -> std::result::Result<(), Failure> {
        let (input, len) = open(&self.archive)?;
        let bar = progress::bytes("reading", len);
        read_entries(bar.wrap_read(input), &mut |header, content| {
            memory::allow_archive_entry();
            add(header, content)
        })?;
        Ok(())
    }
}

/// Opens the archive. Also returns its size, unless it is a stream.
#[allow(
    clippy::disallowed_methods,
    reason = "it may be a pipe or a device, which has no positions to read at"
)]
fn open(path: &Path) -> std::result::Result<(Box<dyn Read>, Option<u64>), Failure> {
    let usage = |text: String| Failure::Usage(Error::invalid_argument(text));
    if path == "-" {
        if std::io::stdin().is_terminal() {
            let text = "standard input is a terminal; name the archive, or pipe it in";
            return Err(usage(text.to_owned()));
        }
        return Ok((Box::new(std::io::stdin()), None));
    }
    klog::unstable::check_is_local(path)?;
    let failed = |e| Error::from_io("open", path, &e);
    let file = std::fs::File::open(path).map_err(failed)?;
    let metadata = file.metadata().map_err(failed)?;
    if metadata.is_dir() {
        return Err(usage(format!(
            "{} is a directory, not an archive; to restore a backup of `klog copy`, run `klog copy {} NEW_DIR`",
            path.display(),
            klog::unstable::shell_word(path)
        )));
    }
    let len = metadata.is_file().then_some(metadata.len());
    Ok((Box::new(file), len))
}
