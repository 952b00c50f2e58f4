//! What is damaged in a log directory, found without writing: every file is read as it lies, not as a load would leave it.
//!
//! Memory is bounded whatever a file claims: batches are summed in pieces, indexes are read beside the log, entry by entry.
//! Reports what recovery would lose or make anew ([`Severity::Damage`]) apart from what is only odd ([`Severity::Note`]).

mod index;
pub(super) mod kraft;
mod partition;
mod segment;
mod small_files;
mod txns;
mod words;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use super::{Selection, ensure_is_dir};
use crate::config::BrokerConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::Offsets;
use crate::format::meta_properties;
use crate::format::names::{DirKind, classify_dir, parse_topic_partition};
use crate::io::{DirEntry, EntryKind, FileSystem, exists};
use crate::manager::BrokerView;
use crate::types::TopicPartition;
use words::{DUPLICATE, EPOCHS, FOREIGN, LEFTOVER, UNREADABLE, Words};

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing is lost or wrong by it.
    Note,
    /// Records are lost or cannot be found, or a file says what is not so.
    Damage,
}

impl Severity {
    /// The word for it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Damage => "damage",
        }
    }
}

/// Something that is not as a writer leaves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    /// How bad it is.
    pub severity: Severity,
    /// The log, if it is of one.
    pub partition: Option<TopicPartition>,
    /// The file or directory.
    pub path: PathBuf,
    /// Where in the file, in bytes.
    pub position: Option<u64>,
    /// What was found, and what was expected.
    pub what: String,
    /// What it costs.
    pub cost: &'static str,
    /// What would mend it.
    pub mend: &'static str,
}

impl Flaw {
    /// Whether it is about leader epochs, which the batches tell as well.
    pub(super) fn is_of_epochs(&self) -> bool {
        self.cost == EPOCHS.cost || self.path.ends_with(crate::format::epoch_checkpoint::FILE)
    }
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.severity.name(), self.path.display())?;
        if let Some(position) = self.position {
            write!(f, " at {position}")?;
        }
        write!(
            f,
            ": {}; costs: {}; mends it: {}",
            self.what, self.cost, self.mend
        )
    }
}

/// How much was looked at.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Looked {
    /// Logs.
    pub logs: u64,
    /// Segments.
    pub segments: u64,
    /// Batches.
    pub batches: u64,
    /// Records.
    pub records: u64,
    /// Bytes of `.log` files.
    pub bytes: u64,
}

/// What verifying gave.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// All flaws, by directory in the order of the names.
    pub flaws: Vec<Flaw>,
    /// How much was looked at.
    pub looked: Looked,
    /// How many flaws were found beyond those listed: a hostile file has one at every byte.
    pub unlisted: u64,
}

impl Verdict {
    /// Whether anything is damaged.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.unlisted > 0
            || self
                .flaws
                .iter()
                .any(|flaw| flaw.severity == Severity::Damage)
    }
}

/// So many flaws are listed of one file, and so many in all.
const FLAWS_OF_FILE: u64 = 20;
const FLAWS_MAX: usize = 20_000;

/// What a log is checked against besides its own files.
struct Known<'a> {
    is_clean: bool,
    /// Whether the log in a partition directory, of this topic, starts in remote storage.
    is_tiered: &'a dyn Fn(&Path, &str) -> bool,
    recovery_points: &'a Offsets,
    log_starts: &'a Offsets,
    cleaned_upto: &'a Offsets,
}

/// Where flaws go.
struct Report {
    verdict: Verdict,
    partition: Option<TopicPartition>,
    last_path: PathBuf,
    of_last: u64,
    /// Whether the directory is formatted for a broker.
    is_brokers: bool,
    /// Whether the current log has had its note about index entries in an older style.
    has_old_index: bool,
}

impl Report {
    fn add(
        &mut self,
        severity: Severity,
        path: &Path,
        position: Option<u64>,
        what: String,
        words: Words,
    ) {
        if self.last_path == path {
            self.of_last += 1;
        } else {
            self.last_path = path.to_path_buf();
            self.of_last = 1;
        }
        if self.of_last > FLAWS_OF_FILE || self.verdict.flaws.len() >= FLAWS_MAX {
            self.verdict.unlisted += u64::from(severity == Severity::Damage);
            return;
        }
        self.verdict.flaws.push(Flaw {
            severity,
            partition: self.partition.clone(),
            path: path.to_path_buf(),
            position,
            what,
            cost: words.cost,
            mend: words.mend,
        });
    }

    fn damage(
        &mut self,
        path: &Path,
        position: Option<u64>,
        what: impl Into<String>,
        words: Words,
    ) {
        self.add(Severity::Damage, path, position, what.into(), words);
    }

    /// Reports an entry that stops a broker: damage in a broker's directory, a note elsewhere.
    fn foreign(&mut self, path: &Path, what: &str) {
        let severity = if self.is_brokers {
            Severity::Damage
        } else {
            Severity::Note
        };
        self.add(severity, path, None, what.to_owned(), FOREIGN);
    }

    fn note(&mut self, path: &Path, position: Option<u64>, what: impl Into<String>, words: Words) {
        self.add(Severity::Note, path, position, what.into(), words);
    }
}

/// Looks at every file of `dir`, or of one log in it.
pub fn verify(fs: &dyn FileSystem, dir: &Path, only: Option<&TopicPartition>) -> Result<Verdict> {
    Selection::in_dir(dir, only).verify(fs)
}

impl Selection {
    /// As [`verify`], for the selected logs. A partition that two directories hold is damage.
    pub fn verify(&self, fs: &dyn FileSystem) -> Result<Verdict> {
        let mut report = Report {
            verdict: Verdict::default(),
            partition: None,
            last_path: PathBuf::new(),
            of_last: 0,
            is_brokers: false,
            has_old_index: false,
        };
        let mut homes = BTreeMap::new();
        for dir in &self.dirs {
            ensure_is_dir(fs, dir)?;
            for partition in fs
                .list(dir)?
                .iter()
                .filter_map(partition_of)
                .filter(self.filter())
            {
                if let Some(other) = homes
                    .insert(partition.clone(), dir)
                    .filter(|other| *other != dir)
                {
                    let path = dir.join(partition.to_string());
                    report.partition = Some(partition);
                    report.damage(
                        &path,
                        None,
                        format!("{} holds this partition too", other.display()),
                        DUPLICATE,
                    );
                }
            }
        }
        if let Some(missing) = self
            .only
            .iter()
            .find(|partition| !homes.contains_key(partition))
        {
            let dirs: Vec<_> = self.dirs.iter().map(|dir| dir.to_string_lossy()).collect();
            let text = format!(
                "{} has no partition {missing}; `klog ls` lists its partitions",
                dirs.join(",")
            );
            return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
        }
        for dir in &self.dirs {
            check_dir(fs, dir, self, &mut report)?;
        }
        Ok(report.verdict)
    }
}

fn partition_of(entry: &DirEntry) -> Option<TopicPartition> {
    parse_topic_partition(entry.name.to_str()?)
}

fn check_dir(
    fs: &dyn FileSystem,
    dir: &Path,
    selection: &Selection,
    report: &mut Report,
) -> Result<()> {
    let mut entries = fs.list(dir)?;
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    let has_metadata = entries
        .iter()
        .any(|entry| classify_dir(&entry.name) == DirKind::ClusterMetadata);
    let includes = selection.filter();
    let is_wanted = |entry: &DirEntry| {
        selection.only.is_empty()
            || partition_of(entry).is_some_and(|partition| includes(&partition))
    };
    report.partition = None;
    report.is_brokers = has_metadata || exists(fs, &dir.join(meta_properties::FILE))?;
    let checkpoints = small_files::checkpoints(fs, dir, report)?;
    small_files::meta(fs, dir, has_metadata, report)?;
    let broker = OnceCell::new();
    let read_broker = || BrokerView::read(fs, &selection.dirs, &BrokerConfig::default());
    let known = Known {
        is_clean: exists(fs, &dir.join(crate::format::marker::FILE))?,
        is_tiered: &|log, topic| broker.get_or_init(read_broker).is_tiered(fs, log, topic),
        recovery_points: &checkpoints.recovery_points,
        log_starts: &checkpoints.log_starts,
        cleaned_upto: &checkpoints.cleaned_upto,
    };
    for entry in entries
        .iter()
        .filter(|entry| entry.kind == EntryKind::File || is_wanted(entry))
    {
        let path = dir.join(&entry.name);
        match check_entry(fs, dir, entry, &known, report) {
            Ok(()) => {}
            // A running owner has deleted the partition.
            Err(e) if e.is_not_found() && !exists(fs, &path)? => {}
            Err(e) => report.damage(e.path().unwrap_or(&path), None, e.to_string(), UNREADABLE),
        }
    }
    Ok(())
}

fn check_entry(
    fs: &dyn FileSystem,
    dir: &Path,
    entry: &DirEntry,
    known: &Known<'_>,
    report: &mut Report,
) -> Result<()> {
    let path = dir.join(&entry.name);
    let kind = classify_dir(&entry.name);
    report.has_old_index = false;
    report.partition = match &kind {
        DirKind::Log(partition) if entry.kind != EntryKind::File => Some(partition.clone()),
        _ => None,
    };
    if small_files::is_dangling(fs, dir, entry, report) {
        return Ok(());
    }
    match kind {
        _ if entry.name == kraft::BOOTSTRAP => kraft::snapshot(fs, &path, report),
        _ if entry.kind != EntryKind::Dir => small_files::name_in_dir(&path, entry, report),
        DirKind::Log(partition) => {
            if !crate::format::checkpoint::can_name(&partition.topic) {
                let what = "the name of this directory has white space";
                report.note(&path, None, what, words::UNNAMEABLE);
            }
            partition::check(fs, &path, fs.list(&path)?, &partition, known, report)?;
        }
        DirKind::ClusterMetadata => kraft::check(fs, &path, known, report)?,
        DirKind::Unknown => {
            report.foreign(&path, "the name of this directory is not TOPIC-PARTITION");
        }
        DirKind::Future(_) => report.note(
            &path,
            None,
            "a copy of a log that is being moved here",
            LEFTOVER,
        ),
        _ => {}
    }
    Ok(())
}
