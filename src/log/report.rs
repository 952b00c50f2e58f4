//! The load report, which a manager collects while it opens its logs. Each *finding* says what loading has found, and what it has done
//! about it.
//!
//! A finding is printed as one line of tab-separated fields. klog.h documents this format.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::error::ErrorKind;
use crate::types::TopicPartition;

/// The kind of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    /// Data that was not known to be valid was scanned again, and may have been truncated.
    Recovered,
    /// A missing or invalid derived file, such as an index, was rebuilt, or a checkpoint or metadata file was replaced.
    Repaired,
    /// Something unexpected was found and left unchanged, such as a file that is not Kafka's.
    Ignored,
    /// A configuration key was not used.
    Config,
    /// A log or directory could not be opened.
    Failed,
}

impl FindingKind {
    /// Returns the name of the kind, as the report prints it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Recovered => "recovered",
            Self::Repaired => "repaired",
            Self::Ignored => "ignored",
            Self::Config => "config",
            Self::Failed => "failed",
        }
    }
}

/// One line of the report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The kind of the finding.
    pub kind: FindingKind,
    /// The log directory.
    pub dir: PathBuf,
    /// The partition, if the finding concerns a single log.
    pub partition: Option<TopicPartition>,
    /// The error kind, if the finding reports a failure.
    pub status: Option<ErrorKind>,
    /// What was found and done.
    pub text: String,
}

impl Finding {
    /// Whether it only says that recovery has scanned a segment, and found all of it intact.
    #[doc(hidden)]
    #[must_use]
    pub fn is_clean_scan(&self) -> bool {
        let rest = self.text.split_once("(not known to be flushed)");
        let is_intact =
            |rest: &str| rest.is_empty() || rest.ends_with("unused bytes after the last batch");
        self.kind == FindingKind::Recovered && rest.is_some_and(|(_, rest)| is_intact(rest))
    }
}

impl fmt::Display for Finding {
    /// Writes five tab-separated fields: kind, directory, topic-partition, status name and text. A missing field is `-`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partition = self
            .partition
            .as_ref()
            .map_or_else(|| "-".to_owned(), ToString::to_string);
        let status = self.status.map_or("-", ErrorKind::name);
        write!(
            f,
            "{}\t{}\t{}\t{status}\t{}",
            self.kind.name(),
            escape(&self.dir.to_string_lossy()),
            escape(&partition),
            escape(&self.text)
        )
    }
}

/// Escapes tabs, line feeds and backslashes, so that `text` can be one field of a report line.
#[must_use]
pub fn escape(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('\t', "\\t")
        .replace('\n', "\\n")
}

/// A path as one argument of a printed command, which users paste into a shell.
#[must_use]
pub fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    let not_an_option = if text.starts_with('-') { "./" } else { "" };
    let text = format!("{not_an_option}{text}");
    // Quoting fails only for a NUL, which no path can have.
    shlex::try_quote(&text).unwrap_or_default().into_owned()
}

/// Collects the findings and counters of one log while it is loaded.
#[derive(Debug, Default)]
pub struct LoadNotes {
    /// The kind and text of each finding, in order.
    pub notes: Vec<(FindingKind, String)>,
    /// The number of recovered segments.
    pub segments_recovered: u64,
    /// The number of truncated bytes.
    pub bytes_truncated: u64,
    /// The number of segments whose indexes were rebuilt, excluding recovered segments.
    pub indexes_rebuilt: u64,
    /// The number of [`FindingKind::Ignored`] findings, including those that are not listed.
    ignored: u64,
}

/// The most [`FindingKind::Ignored`] findings that are listed for one log. The limit is needed because every batch of a log could cause
/// one.
const IGNORED_LISTED_MAX: u64 = 1000;

impl LoadNotes {
    /// Adds a finding. Only the first 1,000 findings of the kind [`FindingKind::Ignored`] are listed, followed by a note that there were
    /// more.
    pub fn note(&mut self, kind: FindingKind, text: impl Into<String>) {
        self.ignored += u64::from(kind == FindingKind::Ignored);
        if kind != FindingKind::Ignored || self.ignored <= IGNORED_LISTED_MAX {
            self.notes.push((kind, text.into()));
        } else if self.ignored == IGNORED_LISTED_MAX + 1 {
            let more = format!(
                "more than {IGNORED_LISTED_MAX} entries were ignored; the rest are not listed"
            );
            self.notes.push((kind, more));
        }
    }
}
