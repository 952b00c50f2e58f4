//! What is damaged in a log directory, found without writing: every file is read as it lies, not as a load would leave it.
//! Each log is read through a stable view. While its owner runs, a change that may be half done is not damage.
//!
//! Memory is bounded whatever a file claims: batches are summed in pieces, indexes are read beside the log, entry by entry.
//! Reports what recovery would lose or make anew ([`Severity::Damage`]) apart from what is only odd ([`Severity::Note`]).

mod index;
pub(crate) mod kraft;
mod partition;
mod segment;
mod small_files;
mod txns;
mod vanished;
mod words;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

pub use self::segment::is_written_by_klog;
use super::view::{Base, Facts, LiveDir, holders, partitions};
use super::{Selection, ensure_is_dir, inventory};
use crate::config::{BrokerConfig, ConfigSet};
use crate::error::{Error, ErrorKind, Result};
use crate::format::manifest::LostSegment;
use crate::format::names::{CLUSTER_METADATA_TOPIC, DirKind, classify_dir, parse_topic_partition};
use crate::format::{incomplete, meta_properties};
use crate::io::{DirEntry, EntryKind, FileSystem, exists};
use crate::log::manifest_file::{Evidence, lost_segments};
use crate::manager::{BrokerView, StoredTopics, empty_mount_points, lost_logs, read_incomplete};
use crate::types::TopicPartition;
use words::{DUPLICATE, EPOCHS, FOREIGN, INCOMPLETE, LEFTOVER, UNREADABLE, Words};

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
    /// Whether a crash explains it. So could damage, which only a repair can rule out.
    pub(crate) fn needs_recovery(&self) -> bool {
        self.cost == words::NEEDS_RECOVERY.cost
    }

    /// Whether it is about leader epochs, which the batches tell as well.
    pub(crate) fn is_of_epochs(&self) -> bool {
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
#[derive(Clone, Copy)]
struct Known<'a> {
    facts: Facts,
    lost: &'a [LostSegment],
    /// Whether the log starts in remote storage.
    is_tiered: &'a dyn Fn() -> bool,
    /// Whether its stored configuration asks for compaction.
    is_compact: &'a dyn Fn() -> bool,
}

/// Where flaws go.
struct Report {
    verdict: Verdict,
    partition: Option<TopicPartition>,
    last_path: PathBuf,
    of_last: u64,
    /// Whether the directory is formatted for a broker.
    is_brokers: bool,
    /// Whether it is a store's, and has no replica.
    is_store: bool,
    /// Whether the current log has had its note about index entries in an older style.
    has_old_index: bool,
    /// What the recovery after a crash does with the part of the current log that is being checked.
    recovery: Recovery,
}

/// A finding is only a note if a crash explains it and recovery removes it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recovery {
    /// The shutdown was clean, or this part was synced.
    Trusts,
    /// Recovery derives the indexes, leader epochs and producer state of this part from its batches.
    Rebuilds,
    /// This part follows a torn write, so recovery removes it.
    Truncates,
}

impl Recovery {
    fn rebuilds_if(is_rebuilt: bool) -> Self {
        if is_rebuilt {
            Self::Rebuilds
        } else {
            Self::Trusts
        }
    }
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
        let is_recovered = match self.recovery {
            Recovery::Trusts => false,
            Recovery::Rebuilds => {
                words.is_of_derived_file() || path.ends_with(crate::format::epoch_checkpoint::FILE)
            }
            Recovery::Truncates => true,
        };
        let (severity, words) = if is_recovered && severity == Severity::Damage {
            (Severity::Note, words::NEEDS_RECOVERY)
        } else {
            (severity, words)
        };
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
        let words = if self.is_store {
            words.in_store()
        } else {
            words
        };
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

    /// Reports damage, or a note if `is_explained`.
    fn damage_unless(
        &mut self,
        is_explained: bool,
        path: &Path,
        what: impl Into<String>,
        words: Words,
    ) {
        let severity = if is_explained {
            Severity::Note
        } else {
            Severity::Damage
        };
        self.add(severity, path, None, what.into(), words);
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

impl Selection {
    /// Checks every file of the selected logs. A partition that two directories hold is damage.
    pub fn verify(&self, fs: &dyn FileSystem) -> Result<Verdict> {
        Run::new(fs, self, false).run()
    }

    /// As [`Self::verify`], whether or not the directories are locked.
    pub(crate) fn verify_idle(&self, fs: &dyn FileSystem) -> Result<Verdict> {
        Run::new(fs, self, true).run()
    }
}

fn partition_of(entry: &DirEntry) -> Option<TopicPartition> {
    parse_topic_partition(entry.name.to_str()?)
}

/// One verification.
struct Run<'a> {
    fs: &'a dyn FileSystem,
    selection: &'a Selection,
    dirs: Vec<LiveDir<'a>>,
    broker: OnceCell<BrokerView>,
    topics: OnceCell<RefCell<StoredTopics>>,
    /// The logs that were checked.
    seen: BTreeSet<TopicPartition>,
    /// The files and logs that the inventory of a backup does not list. They are not checked.
    unlisted: BTreeSet<PathBuf>,
    report: Report,
}

impl<'a> Run<'a> {
    fn new(fs: &'a dyn FileSystem, selection: &'a Selection, is_idle: bool) -> Self {
        let live = |dir: &PathBuf| LiveDir::new(Base::Plain(fs), dir, is_idle);
        Self {
            fs,
            selection,
            dirs: selection.dirs.iter().map(live).collect(),
            broker: OnceCell::new(),
            topics: OnceCell::new(),
            seen: BTreeSet::new(),
            unlisted: BTreeSet::new(),
            report: Report {
                verdict: Verdict::default(),
                partition: None,
                last_path: PathBuf::new(),
                of_last: 0,
                is_brokers: false,
                is_store: false,
                has_old_index: false,
                recovery: Recovery::Trusts,
            },
        }
    }

    fn run(mut self) -> Result<Verdict> {
        let (fs, Selection { dirs, only }) = (self.fs, self.selection);
        dirs.iter().try_for_each(|dir| ensure_is_dir(fs, dir))?;
        let mut all = partitions(fs, dirs)?;
        all.retain(self.selection.filter());
        let is_there = |partition: &TopicPartition| {
            let name = partition.to_string();
            let is_lost =
                |dir: &PathBuf| lost_logs(fs, dirs, dir).is_ok_and(|lost| lost.contains(partition));
            all.contains(partition)
                || dirs
                    .iter()
                    .any(|dir| fs.stat(&dir.join(&name)).is_ok() || is_lost(dir))
        };
        if let Some(missing) = only.iter().find(|partition| !is_there(partition)) {
            let dirs: Vec<_> = dirs.iter().map(|dir| dir.to_string_lossy()).collect();
            let text = format!(
                "{} has no partition {missing}; `klog ls` lists its partitions",
                dirs.join(",")
            );
            return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
        }
        if dirs.len() > 1 {
            let paths = dirs
                .iter()
                .map(|dir| crate::io::absolute(dir))
                .collect::<Result<Vec<_>>>()?;
            for error in empty_mount_points(fs, &paths) {
                let what = "the directory is empty, but its siblings know one in its place";
                self.report.damage(
                    error.path().unwrap_or(&dirs[0]),
                    None,
                    what,
                    words::UNMOUNTED,
                );
            }
            let metadata = TopicPartition::new(CLUSTER_METADATA_TOPIC, 0);
            let metadata = Some(&metadata).filter(|_| only.is_empty());
            all.iter()
                .chain(metadata)
                .try_for_each(|partition| self.check_unique(partition))?;
        }
        (0..dirs.len()).try_for_each(|index| self.check_dir(index))?;
        // These were deleted, or have moved to a directory that was checked before.
        let unseen: Vec<_> = all.difference(&self.seen).cloned().collect();
        for partition in unseen {
            for index in holders(fs, dirs, &partition)? {
                let (name, kind) = (partition.to_string().into(), EntryKind::Dir);
                self.check_entry(index, &DirEntry { name, kind })?;
            }
        }
        Ok(self.report.verdict)
    }

    fn check_unique(&mut self, partition: &TopicPartition) -> Result<()> {
        let dirs = &self.selection.dirs;
        for pair in holders(self.fs, dirs, partition)?.windows(2) {
            let what = format!("{} holds this partition too", dirs[pair[0]].display());
            let path = dirs[pair[1]].join(partition.to_string());
            self.report.partition = Some(partition.clone());
            self.report.damage(&path, None, what, DUPLICATE);
        }
        Ok(())
    }

    fn check_dir(&mut self, index: usize) -> Result<()> {
        let (fs, selection, report) = (self.fs, self.selection, &mut self.report);
        let dir = &selection.dirs[index];
        let mut entries = fs.list(dir)?;
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        let has_metadata = entries
            .iter()
            .any(|entry| classify_dir(&entry.name) == DirKind::ClusterMetadata);
        report.partition = None;
        report.is_brokers = has_metadata || exists(fs, &dir.join(meta_properties::FILE))?;
        report.is_store = !has_metadata
            && entries
                .iter()
                .any(|entry| entry.name == crate::format::store_file::FILE);
        let mut listed = small_files::checkpoints(fs, dir, report)?;
        small_files::meta(fs, dir, has_metadata, report)?;
        small_files::limits(fs, dir, report)?;
        if !self.dirs[index].is_live()? {
            small_files::journal(fs, dir, report);
        }
        let includes = selection.filter();
        let is_wanted = |name: &str| {
            selection.only.is_empty() || parse_topic_partition(name).is_some_and(|of| includes(&of))
        };
        let mut unfinished = read_incomplete(fs, dir)?;
        unfinished.retain(is_wanted);
        let lost = unfinished.take_lost();
        for (entries, words) in [(unfinished, INCOMPLETE), (lost, words::LOST_LOG)] {
            if !entries.is_empty() {
                report.damage(
                    &dir.join(incomplete::FILE),
                    None,
                    entries.to_string(),
                    words,
                );
            }
        }
        let found = inventory::compare(fs, dir, &selection.only, &|| self.dirs[index].is_live())?;
        if let Some(what) = found.unsupported {
            let path = dir.join(crate::format::inventory::FILE);
            report.note(&path, None, what, words::IGNORED);
        }
        for loss in found.losses {
            // A missing log is reported once.
            if let Some(partition) = &loss.partition {
                listed.remove(partition);
            }
            report.partition = loss.partition;
            report.damage(&loss.path, None, loss.text, words::NOT_AS_LISTED);
        }
        for extra in found.unlisted {
            report.partition = extra.partition;
            report.note(&extra.path, None, extra.text, words::UNLISTED);
            self.unlisted.insert(extra.path);
        }
        report.partition = None;
        listed.retain(|partition, _| includes(partition));
        let is_live = self.dirs[index].is_live()?;
        vanished::check(fs, &selection.dirs, dir, &listed, is_live, report)?;
        if selection.only.is_empty() {
            vanished::check_assigned(fs, &selection.dirs, dir, &listed, report)?;
        }
        entries.retain(|entry| {
            entry.kind == EntryKind::File
                || selection.only.is_empty()
                || partition_of(entry).is_some_and(|partition| includes(&partition))
        });
        entries
            .iter()
            .try_for_each(|entry| self.check_entry(index, entry))
    }

    fn check_entry(&mut self, index: usize, entry: &DirEntry) -> Result<()> {
        let (fs, dir, report) = (self.fs, &self.selection.dirs[index], &mut self.report);
        let path = dir.join(&entry.name);
        let kind = classify_dir(&entry.name);
        report.partition = match &kind {
            DirKind::Log(partition) if entry.kind != EntryKind::File => Some(partition.clone()),
            _ => None,
        };
        if self.unlisted.contains(&path) || small_files::is_dangling(fs, dir, entry, report) {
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
                self.check_log(index, &path, &partition)?;
            }
            DirKind::ClusterMetadata => {
                self.check_log(
                    index,
                    &path,
                    &TopicPartition::new(CLUSTER_METADATA_TOPIC, 0),
                )?;
            }
            DirKind::Unknown => {
                report.foreign(&path, "the name of this directory is not TOPIC-PARTITION");
            }
            DirKind::Future(_) => {
                let what = "a copy of a log that is being moved here";
                report.note(&path, None, what, LEFTOVER);
            }
            _ => {}
        }
        Ok(())
    }

    fn check_log(&mut self, index: usize, dir: &Path, partition: &TopicPartition) -> Result<()> {
        let (fs, dirs, report) = (self.fs, &self.selection.dirs, &mut self.report);
        let read_broker = || BrokerView::read(fs, dirs, &BrokerConfig::default());
        let before = &report.verdict;
        let (listed, looked, unlisted) = (before.flaws.len(), before.looked, before.unlisted);
        let start_over = |report: &mut Report| {
            report.verdict.flaws.truncate(listed);
            (report.verdict.looked, report.verdict.unlisted) = (looked, unlisted);
            (report.of_last, report.has_old_index) = (0, false);
            report.recovery = Recovery::Trusts;
        };
        let checked = self.dirs[index].read(dir, partition, |view| {
            start_over(report);
            let files = &*view.files;
            let below = self.unlisted.range(dir.to_path_buf()..);
            for path in below.take_while(|path| path.starts_with(dir)) {
                // This changes only the view.
                crate::io::remove_file_if_exists(files, path)?;
            }
            let is_tiered = || {
                let broker = self.broker.get_or_init(read_broker);
                broker.is_tiered(files, dir, &partition.topic)
            };
            let mut lost = lost_segments(fs, dir, Evidence::Manifest)?;
            // A broker removes the segments that it has in remote storage, and knows no manifest.
            lost.retain(|_| !is_tiered());
            let known = Known {
                facts: view.facts,
                lost: &lost,
                is_tiered: &is_tiered,
                is_compact: &|| {
                    let read = || RefCell::new(StoredTopics::new(read_broker()));
                    let mut topics = self.topics.get_or_init(read).borrow_mut();
                    topics.read(files, partition, dir);
                    let config = ConfigSet::broker().resolve();
                    config.is_ok_and(|all| topics.config(partition, &all).cleanup_policy.compact)
                },
            };
            if *partition.topic == *CLUSTER_METADATA_TOPIC {
                return kraft::check(files, dir, &known, report);
            }
            partition::check(files, dir, files.list(dir)?, partition, &known, report)
        });
        report.recovery = Recovery::Trusts;
        match checked {
            Ok(Some(())) => _ = self.seen.insert(partition.clone()),
            // Its owner has deleted or moved it.
            Ok(None) => start_over(report),
            Err(e) if e.kind() == ErrorKind::Busy => return Err(e),
            Err(e) => {
                self.seen.insert(partition.clone());
                report.damage(e.path().unwrap_or(dir), None, e.to_string(), UNREADABLE);
            }
        }
        Ok(())
    }
}
