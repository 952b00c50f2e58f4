//! The directories that a backup reads, and how it loads their logs. A copy and an archive share this.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use super::instant::{Bounds, Owner};
use super::stage::loading;
use super::{failure, warning};
use crate::config::{LogConfig, OnCorruption, Resolved, TopicKind};
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{Offsets, RECOVERY_POINT_FILE};
use crate::format::crc::crc32c;
use crate::format::incomplete::{self, Incomplete};
use crate::format::names::{
    CLUSTER_METADATA_TOPIC, DirKind, SegmentFileKind, classify_dir, parse_topic_partition,
};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::{marker, meta_properties};
use crate::inspect::view::{Base, Listing, LiveDir, View, holders, partitions};
use crate::inspect::{Selection, inventory};
use crate::io::{Clock, EntryKind, FileSystem, ManualClock, ReadOnlyFs, SystemClock, exists};
use crate::log::verdict::Policy;
use crate::log::{
    CorruptionRules, Custody, DirHealth, Finding, FindingKind, LoadNotes, Log, Shared, Shutdown,
    missing_tail,
};
use crate::manager::{BrokerView, StoredTopics, missing_logs, read_incomplete};
use crate::segment::path_of;
use crate::types::{Offset, TimestampMs, TopicPartition};

/// A directory to read.
pub(super) struct Source {
    pub(super) live: LiveDir<'static>,
    /// Identifies it in `klog.incomplete`.
    pub(super) hash: u32,
    /// What it lacks of the selected logs, because it is an unfinished copy itself.
    pub(super) unfinished: Incomplete,
    /// Its logs and files that are missing, or that differ from its inventory: their names, and what is wrong with each.
    pub(super) losses: BTreeMap<String, Vec<String>>,
    /// The recovery points of the selected logs that it has lost. A backup keeps them, so that it gives out none of their offsets again.
    pub(super) lost_ends: Offsets,
    /// What its inventory does not list, and the backup ignores.
    warnings: Vec<Finding>,
}

/// The sources of one round of a backup.
pub(super) struct Sources<'a> {
    /// The time before the first log was read.
    pub(super) started: TimestampMs,
    pub(super) fs: Arc<dyn FileSystem>,
    /// The same files, each of which keeps its descriptor until it is dropped.
    pub(super) unpooled: Arc<dyn FileSystem>,
    pub(super) selection: &'a Selection,
    config: &'a Resolved,
    /// One for each directory of the selection.
    pub(super) dirs: Vec<Source>,
    topics: StoredTopics,
    /// The selected logs that existed at the start.
    pub(super) planned: BTreeSet<TopicPartition>,
    pub(super) owners: Vec<Owner>,
    /// Where the logs end in the backup, for as long as all of them can.
    pub(super) bounds: Option<Bounds>,
    /// The segments of a store's logs from before the committed offsets were read.
    pub(super) listings: BTreeMap<TopicPartition, Listing>,
    /// The log start offsets from before the instant was chosen.
    pub(super) starts: Offsets,
    /// Whether a queue was compacted or shortened after that, and so may lack a record that those offsets show as unfinished.
    pub(super) is_overtaken: bool,
}

impl Source {
    fn open(
        fs: &Arc<dyn FileSystem>,
        selection: &Selection,
        dir: &Path,
        differences: inventory::Differences,
    ) -> Result<Self> {
        let Selection { dirs, only } = selection;
        let topics: BTreeSet<_> = only.iter().map(|partition| &partition.topic).collect();
        let is_selected = |name: &str| {
            only.is_empty()
                || parse_topic_partition(name).is_some_and(|of| topics.contains(&of.topic))
        };
        let mut unfinished = read_incomplete(&**fs, dir)?;
        unfinished.retain(is_selected);
        let mut losses = BTreeMap::<String, Vec<String>>::new();
        for loss in differences.losses {
            let entry = loss
                .path
                .strip_prefix(dir)
                .ok()
                .and_then(|path| path.iter().next());
            let name = entry.unwrap_or_default().to_string_lossy().into_owned();
            losses.entry(name).or_default().push(format!(
                "{}; fetch the backup again into an empty directory, or delete that inventory to accept it as it is",
                loss.text
            ));
        }
        for name in unfinished.take_lost().names() {
            let mut lost = Incomplete::default();
            lost.add_lost(name);
            losses.insert(name.to_owned(), vec![lost.to_string()]);
        }
        let mut lost_ends = missing_logs(&**fs, dirs, dir)?;
        lost_ends.retain(|partition, _| is_selected(&partition.to_string()));
        for partition in lost_ends.keys() {
            let text = format!(
                "{partition} is missing, but the checkpoints list it; restore it, or accept the loss with `klog repair`"
            );
            losses.entry(partition.to_string()).or_insert(vec![text]);
        }
        let ignored = (differences.unlisted.iter())
            .map(|extra| warning(dir, extra.partition.as_ref(), &extra.text));
        let unsupported = differences
            .unsupported
            .map(|text| warning(dir, None, &text));
        Ok(Self {
            live: LiveDir::new(Base::Pooled(Arc::clone(fs)), dir, false),
            hash: crc32c(fs.canonicalize(dir)?.as_os_str().as_bytes()),
            unfinished,
            losses,
            lost_ends,
            warnings: ignored.chain(unsupported).collect(),
        })
    }
}

impl<'a> Sources<'a> {
    /// Checks the selection. Also returns the findings in the journals of owners that have died.
    pub(super) fn open(
        base: &Arc<dyn FileSystem>,
        selection: &'a Selection,
        config: &'a Resolved,
    ) -> Result<(Self, Vec<Finding>)> {
        let Selection { dirs, only } = selection;
        let started = SystemClock.now();
        let owners = dirs
            .iter()
            .map(|dir| Owner::of(&**base, dir))
            .collect::<Result<_>>()?;
        let policy = Policy::of_journal(&config.broker);
        for dir in dirs {
            crate::log::check_journal(&**base, dir, policy)?;
        }
        let (completed, findings) = crate::log::with_writes_completed(base, dirs)?;
        let (mut differences, mut unlisted) = (Vec::new(), HashSet::new());
        for dir in dirs {
            let is_live = || completed.is_locked(&dir.join(".lock"));
            let found = inventory::compare(&*completed, dir, only, &is_live)?;
            unlisted.extend(found.unlisted.iter().map(|extra| extra.path.clone()));
            differences.push(found);
        }
        let listed: Arc<dyn FileSystem> = if unlisted.is_empty() {
            completed
        } else {
            Arc::new(ReadOnlyFs::without(completed, unlisted))
        };
        let fs = crate::inspect::pooled(&listed);
        let planned = selected_logs(&*fs, selection)?;
        let sources = (dirs.iter().zip(differences))
            .map(|(dir, differences)| Source::open(&fs, selection, dir, differences))
            .collect::<Result<_>>()?;
        let sources = Self {
            topics: StoredTopics::new(BrokerView::read(&*fs, dirs, &config.broker)),
            fs,
            unpooled: listed,
            selection,
            config,
            dirs: sources,
            planned,
            owners,
            bounds: None,
            listings: BTreeMap::new(),
            starts: Offsets::new(),
            is_overtaken: false,
            started,
        };
        Ok((sources, findings))
    }

    /// Makes all later views open their segments outside the pool, which could not open a deleted one again.
    pub(super) fn keep_segments_open(&mut self) {
        for (source, dir) in self.dirs.iter_mut().zip(&self.selection.dirs) {
            let base = Base::OpenSegments {
                segments: Arc::clone(&self.unpooled),
                others: Arc::clone(&self.fs),
            };
            source.live = LiveDir::new(base, dir, false);
        }
    }

    /// Runs `reader` on a view of a log in the directory `from`, and on the outcome of loading it. The view ends at the chosen
    /// instant if it can. `reader` runs again if the log was truncated meanwhile. Returns `None` if the log is no longer there.
    pub(super) fn read<T>(
        &mut self,
        from: usize,
        partition: &TopicPartition,
        mut reader: impl FnMut(&View<'static>, Result<(Log, LoadNotes)>) -> Result<T>,
    ) -> Result<Option<T>> {
        let dir = self.selection.dirs[from].join(partition.to_string());
        self.dirs[from].live.read(&dir, partition, |view| {
            if let Some(bounds) = &self.bounds {
                let bound = bounds.get(partition);
                if !bound.map_or(Ok(false), |bound| view.end_at(bound))? {
                    self.bounds = None;
                }
            }
            let loaded = load(view, partition, &mut self.topics, self.config);
            // The directory lists a replica only at its next checkpoint, and a broker's never. A backup may lack the other evidence.
            if self.topics.is_replica(partition) || self.topics.is_replicated_by_broker(partition) {
                view.facts.replica = Some(Offset::ZERO);
            }
            let log = loaded.as_ref().ok().map(|(log, _)| log);
            let (kind, start) = (
                log.and_then(|log| log.config().kind()),
                log.map(Log::start_offset),
            );
            let outcome = reader(view, loaded)?;
            if kind == Some(TopicKind::Queue) && !self.listings.is_empty() {
                let none = Listing::default();
                let earlier = self.listings.get(partition).unwrap_or(&none);
                // A view that could not be held, or that was taken again, may start later.
                let is_shortened = self
                    .starts
                    .get(partition)
                    .is_some_and(|then| start > Some(*then));
                self.is_overtaken |= is_shortened || view.is_compacted_since(earlier)?;
            }
            Ok(outcome)
        })
    }

    /// Describes what a source has lost of this log, if it is a file that an inventory lists or the whole log.
    pub(super) fn loss_of(&self, partition: &TopicPartition) -> Option<&String> {
        let name = partition.to_string();
        let mut sources = self.dirs.iter();
        sources.find_map(|source| source.losses.get(&name)?.first())
    }

    /// Reports what the sources lack, and what is left behind in them.
    pub(super) fn report(&self, findings: &mut Vec<Finding>) -> Result<()> {
        let Selection { dirs, only } = self.selection;
        for (from, dir) in dirs.iter().enumerate() {
            let source = &self.dirs[from];
            if !source.unfinished.is_empty() {
                let error = Error::new(ErrorKind::CorruptState, source.unfinished.to_string());
                findings.push(failure(dir, None, &error));
            }
            for (name, texts) in &source.losses {
                let partition = parse_topic_partition(name);
                findings.extend(texts.iter().map(|text| {
                    let error = Error::new(ErrorKind::CorruptState, text.clone());
                    failure(dir, partition.as_ref(), &error)
                }));
            }
            findings.extend(source.warnings.iter().cloned());
            let entries = self.fs.list(dir)?;
            let kinds = entries
                .iter()
                .map(|entry| (entry, classify_dir(&entry.name)));
            let is_offsets = |log: &TopicPartition| &*log.topic == OFFSETS_TOPIC;
            let mut has_other_offsets = false;
            for (entry, kind) in kinds.filter(|(entry, _)| entry.kind == EntryKind::Dir) {
                match kind {
                    DirKind::Unknown => {
                        let text = format!(
                            "left {} alone: no directory of Kafka's",
                            entry.name.display()
                        );
                        findings.push(warning(dir, None, &text));
                    }
                    DirKind::Log(log) => has_other_offsets |= is_offsets(&log),
                    _ => {}
                }
            }
            if has_other_offsets && !only.is_empty() && !only.iter().any(is_offsets) {
                let text = format!(
                    "the committed offsets of consumer groups are not copied; to copy those of all topics, name {OFFSETS_TOPIC} too"
                );
                findings.push(warning(dir, None, &text));
            }
        }
        if self.planned.is_empty() {
            findings.push(warning(&dirs[0], None, "the source holds no logs"));
        }
        Ok(())
    }
}

/// Returns the selected logs, or the mistake that the selection shows.
fn selected_logs(fs: &dyn FileSystem, selection: &Selection) -> Result<BTreeSet<TopicPartition>> {
    for source in &selection.dirs {
        if !is_log_dir(fs, source)? {
            let text = format!(
                "{} holds no logs and is not a log directory; check the path, and that its volume is mounted",
                source.display()
            );
            return Err(Error::new(ErrorKind::LogDirNotFound, text));
        }
    }
    let mut all = partitions(fs, &selection.dirs)?;
    if let Some(missing) = selection
        .only
        .iter()
        .find(|partition| !all.contains(partition))
    {
        let text = format!("there is no log {missing}");
        return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
    }
    all.retain(selection.filter());
    for partition in &all {
        if holders(fs, &selection.dirs, partition)?.len() > 1 {
            return Err(Error::invalid_argument(format!(
                "two source directories hold {partition}; `klog verify` names them; if a copy was interrupted while it moved this log, remove the shorter one"
            )));
        }
    }
    Ok(all)
}

/// Whether klog or a broker has ever used a directory.
fn is_log_dir(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    let own = [
        RECOVERY_POINT_FILE,
        meta_properties::FILE,
        incomplete::FILE,
        marker::FILE,
    ];
    let mut entries = fs.list(dir)?.into_iter();
    let is_used = entries.any(|entry| {
        own.iter().any(|name| entry.name == *name) || classify_dir(&entry.name) != DirKind::Unknown
    });
    Ok(is_used || fs.is_locked(&dir.join(".lock"))?)
}

/// The configuration of the log in `dir`: what is stored, and what the caller has passed.
pub(super) fn config_of(
    topics: &mut StoredTopics,
    fs: &dyn FileSystem,
    dir: &Path,
    partition: &TopicPartition,
    config: &Resolved,
) -> Result<Arc<LogConfig>> {
    topics.read(fs, partition, dir);
    topics.accept_passed(&partition.topic, config)?;
    Ok(topics.config(partition, config))
}

/// Loads the source read-only. The log continues after corrupt ranges, so that the copy finds them.
fn load(
    view: &View<'static>,
    partition: &TopicPartition,
    topics: &mut StoredTopics,
    config: &Resolved,
) -> Result<(Log, LoadNotes)> {
    let log_config = config_of(topics, &*view.files, &view.dir, partition, config)?;
    let mut broker = config.broker.clone();
    // The backup takes what is left of a log that has lost records, and reports the loss itself.
    broker.state_on_corruption(OnCorruption::Truncate);
    broker.reads_past_corruption = true;
    let corruption = CorruptionRules::new(&broker, config.purpose(), Custody::ReadOnly);
    let clock = Arc::new(ManualClock::new(TimestampMs(0)));
    let shared = Shared::new(clock, &broker, corruption, false);
    let health = DirHealth::watched(view.dir.with_file_name(""), shared);
    health.set_lost_log_starts(view.facts.has_lost_log_starts);
    let (mut place, mut options) = loading(
        view.files.clone(),
        health,
        &view.dir,
        partition,
        &log_config,
    );
    // Replayed producers get the time of their segment, but none that lies ahead of the clock.
    place.clock = Arc::new(ManualClock::new(TimestampMs(i64::MAX / 2)));
    // Kafka keeps no checkpoints for the metadata log, and recovers all of it at each start.
    if *partition.topic != *CLUSTER_METADATA_TOPIC {
        let stored = |offset: Option<Offset>| offset.unwrap_or_default().max(Offset::ZERO);
        options.recovery_point = stored(view.facts.recovery_point);
        options.log_start = stored(view.facts.log_start);
        if view.facts.is_clean {
            options.shutdown = Shutdown::Clean;
        }
    }
    let (log, mut notes) = Log::follow(place, &options)?;
    log.published().check_not_blocked()?;
    if let Some(lost) = lost_ends(view, &log)? {
        let text = format!(
            "the checkpoints show that offsets {}..{} are missing; restore a backup, or accept the loss with `klog repair`",
            lost.start,
            lost.end + -1
        );
        notes.notes.push((FindingKind::Failed, text));
    }
    Ok((log, notes))
}

/// The offsets at the end or the start of a log that its checkpoints count and its segments lack. Only a clean shutdown brings
/// the log start offset up to date with retention.
fn lost_ends(view: &View<'_>, log: &Log) -> Result<Option<Range<Offset>>> {
    if let Some(lost) = lost_tail(view, log)? {
        return Ok(Some(lost));
    }
    let facts = &view.facts;
    let first = log.segments().as_slice().first().map(|s| s.base_offset());
    let start = facts
        .log_start
        .filter(|_| facts.is_clean && !log.config().tiered);
    let lost = start.zip(first).map(|(start, first)| start..first);
    Ok(lost.filter(|lost| lost.start >= Offset::ZERO && !lost.is_empty()))
}

/// The synced offsets that are missing at the end of a log.
pub(super) fn lost_tail(view: &View<'_>, log: &Log) -> Result<Option<Range<Offset>>> {
    let flushed = view.facts.recovery_point.unwrap_or_default();
    let lost = missing_tail(
        &*view.files,
        &view.dir,
        log.end_offset(),
        log.start_offset(),
        flushed,
    )?;
    if lost.is_some() && view.facts.is_live && may_be_truncating(view, log)? {
        return Ok(None);
    }
    Ok(lost)
}

/// Whether a running owner may explain a recovery point beyond the end of a view. A broker lowers it only after a truncation.
/// klog lowers it before, so it would have had to append again since the view was taken.
fn may_be_truncating(view: &View<'_>, log: &Log) -> Result<bool> {
    let base = view.files.base();
    if exists(base, &view.dir.with_file_name(meta_properties::FILE))? {
        return Ok(true);
    }
    let last = path_of(&view.dir, log.ends().0.segment_base, SegmentFileKind::Log);
    match (base.stat(&last), view.files.stat(&last)) {
        (Ok(now), Ok(then)) => Ok((now.len, now.modified) != (then.len, then.modified)),
        _ => Ok(true),
    }
}
