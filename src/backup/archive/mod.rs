//! Archives: backups that are one stream, depend on no earlier backup and never change.
//!
//! A stream cannot take back what it has written. So `capture` chooses the ends and opens every segment first, and `send` only
//! reads those files. `receive` checks a stream against its inventory, and `restore` makes log directories of it.
//!
//! An archive has these entries, in this order. The command encodes them as a tar file.
//!
//! 1. A folder for each log directory: `0`, `1`, and so on.
//! 2. For each log, a folder such as `0/orders-0`, and then its files. Indexes are left out.
//! 3. The files of each log directory, such as `0/meta.properties`.
//! 4. The inventory, which lists all of the above.

mod capture;
mod capture_log;
mod receive;
mod restore;
mod segment_check;
mod send;

use crate::error::Result;
use crate::io::EntryKind;
use crate::log::{Finding, FindingKind};
use crate::types::TimestampMs;

pub use capture::Capture;
pub use receive::Receiver;
pub use restore::Restore;

/// The most bytes that are read or written at once.
const PIECE_BYTES: usize = 256 << 10;

/// What precedes the content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryHeader {
    /// Relative, with `/` as the separator and none at the end.
    pub path: String,
    /// A file or a folder.
    pub kind: EntryKind,
    /// The size of the content.
    pub len: u64,
    /// It comes from the source and not from a clock, so that an unchanged log gives the same bytes.
    pub modified: TimestampMs,
}

/// Where an archive is written.
pub trait EntrySink {
    /// Starts an entry.
    fn begin(&mut self, header: &EntryHeader) -> Result<()>;

    /// Adds to its content. The calls for an entry add up to its length.
    fn write(&mut self, bytes: &[u8]) -> Result<()>;
}

/// What an archive holds.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The number of log directories.
    pub dirs: usize,
    /// The number of logs.
    pub logs: usize,
    /// The total size of the files.
    pub bytes: u64,
    /// Warnings, and a [`FindingKind::Failed`] for each corruption or loss that the source had.
    pub findings: Vec<Finding>,
}

impl Summary {
    /// Whether the source had corruption or a known loss.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        let mut findings = self.findings.iter();
        findings.any(|found| found.kind == FindingKind::Failed)
    }
}
