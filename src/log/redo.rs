//! Replays the journal that a crashed owner has left in a log directory. This runs before the logs are loaded.
//!
//! A journal *entry* is one atomic write. It consists of *parts*, each with the batches for one log and their position in a
//! segment. The replay writes each part to its position, and ordinary recovery does the rest.
//!
//! Before the owner truncates, compacts, moves or deletes a log, it marks the entries as obsolete, so that they are not replayed. Other
//! programs, such as a Kafka broker, do not know the journal. If one has used a log since the crash, writing a part could destroy newer
//! records. So the replay looks for signs of such use, and skips whole entries.
//!
//! These signs make it skip all entries:
//! - The directory has a clean-shutdown marker, which the crashed owner cannot have written.
//! - A log has a producer snapshot between two of its parts in one segment. Recovery or a truncation leaves one there; the owner does not.
//!
//! An entry is also skipped if a log lacks its part, and one of these holds:
//! - The log's identity has changed: it was re-created, or records were appended after a later startup.
//! - A different intact batch is at the part's position.
//! - The part no longer fits: its offsets belong to another segment, or writing it would leave a hole in the file.
//! - The log also lacks a part of an earlier entry that was skipped.
//!
//! A corrupt journal may hide the writes of any log, so the corruption policy (`verdict.rs`) applies to the whole directory.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::load::list_segment_files;
use super::verdict::{Damage, Policy, REMEDIES, Verdict};
use super::{Finding, FindingKind, identity};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{BatchHeader, SIZE_AT};
use crate::format::checkpoint::{self, Offsets, RECOVERY_POINT_FILE};
use crate::format::commit_identity::{CommitIdentity, LogIdentity};
use crate::format::journal::{Content, FILE, FILE_BYTES_MAX, LOCK_FILE, Part, REJECTED_FILE};
use crate::format::names::{FileState, SegmentFileKind};
use crate::format::{marker, partition_metadata};
use crate::io::{
    File, FileSystem, OpenMode, Patch, Patches, ReadOnlyFs, SMALL_FILE_BYTES_MAX, exists,
    read_parsed, replace_file,
};
use crate::segment::{BatchReader, Consumer, path_of};
use crate::types::Offset;

/// The plan for replaying the journal of one log directory. Creating it changes no file.
#[derive(Default)]
pub(crate) struct Redo {
    /// The accepted parts, by the path of their segment file.
    files: BTreeMap<PathBuf, SegmentWrites>,
    /// The findings about completed and ignored entries.
    findings: Vec<Finding>,
    /// What is wrong with the journal, if that proves a loss.
    corruption: Option<String>,
    /// For each log that lacks records of the intact but ignored entries of a corrupt journal, the offset after those records. Salvage
    /// raises the log's recovery point to it, so that loading notices the loss and reuses no offset.
    lost_ends: Offsets,
}

/// The accepted parts of one segment file.
#[derive(Default)]
struct SegmentWrites {
    patches: Vec<Patch>,
    /// Whether the file lacks any of them.
    lacks_any: bool,
}

/// Whether a log contains a part of an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    /// The segment has exactly these bytes at the part's position.
    Present,
    /// The segment lacks the part, and the replay may write it.
    Missing,
    /// The log or the segment was deleted after the entry was written.
    Deleted,
    /// The log lacks the part, but has changed in such a way that the replay must not write it.
    Conflict,
}

/// The state of one partition directory that the journal refers to.
struct LogState {
    identity: LogIdentity,
    segments: BTreeSet<Offset>,
    /// The segments whose `.log` is renamed to `.deleted`.
    retired: BTreeSet<Offset>,
    snapshots: BTreeSet<Offset>,
    /// The first offset that the journal has for this log.
    first: Offset,
    /// The base offset of the segment, and the end position in it, of the last accepted part.
    accepted: (Offset, u64),
    /// The byte ranges of intact batches, by base offset, for the segments that had to be scanned.
    intact: BTreeMap<Offset, Vec<Range<u64>>>,
    /// Whether the log lacks a part of a skipped entry. No later missing part may then be written to it.
    lacks_skipped_part: bool,
}

impl Redo {
    /// Reads the journal of a directory that has no running owner, and plans its replay. Returns `None` if there is no journal.
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Self>> {
        let path = dir.join(FILE);
        let mut redo = Self::default();
        // `read_parsed` takes the closure's error for a fault of the content. Planning reads the logs and can fail for other reasons, so
        // its result is passed inside `Ok`.
        let parse_and_plan = |file: &[u8]| match Content::parse(file) {
            Ok(content) => Ok(redo.plan(fs, dir, &content)),
            // The header is corrupt.
            Err(e) if e.kind() == ErrorKind::CorruptState => {
                Ok(redo.plan_without_header(fs, dir, file, format!("{FILE} is ignored: {e}")))
            }
            Err(e) => Err(e),
        };
        match read_parsed(fs, &path, FILE_BYTES_MAX, parse_and_plan)? {
            None => return Ok(None),
            Some(Ok(planned)) => planned?,
            // The file exceeds `FILE_BYTES_MAX` and was not parsed, so nothing shows that the logs have its entries.
            Some(Err(e)) if e.kind() == ErrorKind::CorruptState => {
                let what = format!("{FILE} is ignored: {e}");
                redo.reject(dir, None, &what);
                redo.corruption = Some(what);
            }
            Some(Err(e)) => return Err(e.in_file(&path)),
        }
        Ok(Some(redo))
    }

    /// Decides for each entry whether it is replayed or skipped, and records the findings.
    fn plan(&mut self, fs: &dyn FileSystem, dir: &Path, content: &Content<'_>) -> Result<()> {
        // The entries before `content.first` are obsolete. The others can be replayed up to the first gap: an unreadable entry.
        let replayable_entries = || content.run(content.first);
        let entries_after_gap = || content.after_gap(content.first);
        // An owner removes its journal before it writes the clean-shutdown marker, so a marker comes from another program.
        let mut had_other_owner = exists(fs, &dir.join(marker::FILE))?;
        // The state of each log, by the name of its directory. `None` means that the log was deleted.
        let mut logs = BTreeMap::<&str, Option<LogState>>::new();
        // First pass: read the state of each log, and look for signs of another owner.
        for part in replayable_entries().flatten() {
            let found = LogState::cached(&mut logs, fs, dir, part)?;
            had_other_owner |= matches!(found, Some(log) if log.was_loaded_without(part));
        }
        // For the report: for each log that the replay adds to, its first missing part and the number of missing records.
        let mut completed = BTreeMap::<&str, (&Part<'_>, i64)>::new();
        // Second pass: accept or skip each entry as a whole. A part of a deleted log is ignored, and does not prevent the other parts.
        for parts in replayable_entries() {
            let mut states = Vec::new();
            for part in parts {
                states.push(match logs.get_mut(part.dir) {
                    Some(Some(log)) => log.presence(fs, &dir.join(part.dir), part)?,
                    _ => Presence::Deleted,
                });
            }
            let is_skipped = had_other_owner || states.contains(&Presence::Conflict);
            for (part, state) in parts.iter().zip(states) {
                let Some(Some(log)) = logs.get_mut(part.dir) else {
                    continue;
                };
                if !is_skipped && state != Presence::Deleted {
                    debug_assert!(
                        state == Presence::Present || !log.lacks_skipped_part,
                        "no part is added to a log that lacks an earlier one"
                    );
                    log.accepted = (part.segment, part.end());
                    self.accept(dir, part, state == Presence::Missing);
                    if state == Presence::Missing {
                        let records = &mut completed.entry(part.dir).or_insert((part, 0)).1;
                        *records = records.saturating_add(part.offsets.end - part.offsets.start);
                    }
                } else if matches!(state, Presence::Missing | Presence::Conflict)
                    && !log.lacks_skipped_part
                {
                    // The entry is skipped, and this log lacks its part. Later parts would follow a hole, so block the log. Only this first
                    // skipped entry is reported.
                    log.lacks_skipped_part = true;
                    let text = format!(
                        "the atomic writes from offset {} on are not completed, because another program has opened or changed their logs since the crash",
                        part.offsets.start
                    );
                    self.reject(dir, Some(part), &text);
                }
            }
        }
        for (part, records) in completed.into_values() {
            let text = format!(
                "{FILE} supplies {records} records of atomic writes, from offset {} on",
                part.offsets.start
            );
            self.note(FindingKind::Recovered, dir, Some(part), text);
        }
        // A crash can tear only the last entry, so a valid entry after an unreadable one proves that the journal is corrupt.
        match entries_after_gap().count() {
            0 if content.has_invalid => {
                let text = format!("the last entry of {FILE} is torn or corrupt, and is ignored");
                self.note(FindingKind::Recovered, dir, None, text);
            }
            0 => {}
            later => {
                let text = format!(
                    "an entry of {FILE} is corrupt, so it and the {later} after it are ignored"
                );
                self.reject(dir, None, &text);
                self.corruption = Some(text);
                self.find_lost_ends(fs, dir, entries_after_gap().flatten())?;
            }
        }
        Ok(())
    }

    /// Plans for a journal whose header is corrupt, as `what` describes: no entry is replayed. A failed write can tear the header, so this
    /// proves a loss only if a log lacks one of the entries.
    fn plan_without_header(
        &mut self,
        fs: &dyn FileSystem,
        dir: &Path,
        file: &[u8],
        what: String,
    ) -> Result<()> {
        let content = Content::without_header(file);
        self.find_lost_ends(fs, dir, content.entries.values().flatten())?;
        self.reject(dir, None, &what);
        if !self.lost_ends.is_empty() {
            self.corruption = Some(what);
        }
        Ok(())
    }

    /// Fills `lost_ends` with the logs that lack any of `parts`, which are intact but not replayed. Does nothing if another program has
    /// shut the directory down cleanly since, because a missing part then proves no loss.
    fn find_lost_ends<'p>(
        &mut self,
        fs: &dyn FileSystem,
        dir: &Path,
        parts: impl Iterator<Item = &'p Part<'p>>,
    ) -> Result<()> {
        if exists(fs, &dir.join(marker::FILE))? {
            return Ok(());
        }
        let mut logs = BTreeMap::<&str, Option<LogState>>::new();
        for part in parts {
            let log_dir = dir.join(part.dir);
            if let Some(log) = LogState::cached(&mut logs, fs, dir, part)?
                && let Some(partition) = part.partition()
                && log.is_same_log(part)
                && matches!(
                    log.presence(fs, &log_dir, part)?,
                    Presence::Missing | Presence::Conflict
                )
            {
                self.lost_ends.insert(partition, part.offsets.end);
            }
        }
        Ok(())
    }

    /// Adds a part to the bytes to write, and merges it with the previous part if they are adjacent.
    fn accept(&mut self, dir: &Path, part: &Part<'_>, is_missing: bool) {
        let path = path_of(&dir.join(part.dir), part.segment, SegmentFileKind::Log);
        let SegmentWrites { patches, lacks_any } = self.files.entry(path).or_default();
        *lacks_any |= is_missing;
        match patches.last_mut() {
            Some(last) if last.end() == part.position => last.bytes.extend_from_slice(part.bytes),
            _ => patches.push(Patch {
                position: part.position,
                bytes: part.bytes.to_vec(),
            }),
        }
    }

    fn note(&mut self, kind: FindingKind, dir: &Path, part: Option<&Part<'_>>, text: String) {
        self.findings.push(Finding {
            kind,
            dir: dir.to_path_buf(),
            partition: part.and_then(Part::partition),
            status: (kind == FindingKind::Ignored).then_some(ErrorKind::CorruptState),
            text,
        });
    }

    /// Adds a finding about entries that are not replayed.
    fn reject(&mut self, dir: &Path, part: Option<&Part<'_>>, what: &str) {
        let text = format!(
            "{what}; the logs may lack these writes or parts of them, and recovery keeps the journal as {REJECTED_FILE}"
        );
        self.note(FindingKind::Ignored, dir, part, text);
    }

    /// Fails if the journal is corrupt, unless the `policy` accepts that.
    fn check_intact(&self, dir: &Path, policy: Policy) -> Result<()> {
        match &self.corruption {
            Some(what) if policy.verdict(Damage::Corrupt) == Verdict::Fail => {
                let text = format!("{what}, and any log may lack synced writes; {REMEDIES}");
                Err(Error::new(ErrorKind::CorruptState, text).in_file(&dir.join(FILE)))
            }
            _ => Ok(()),
        }
    }

    /// Raises the recovery points to the ends that the logs have lost. Loading then finds these losses, and reuses no offset.
    fn store_lost_ends(&mut self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        if self.lost_ends.is_empty() {
            return Ok(());
        }
        let path = dir.join(RECOVERY_POINT_FILE);
        let stored = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?;
        let mut points = stored.and_then(Result::ok).unwrap_or_default();
        for (partition, end) in std::mem::take(&mut self.lost_ends) {
            let point = points.entry(partition.clone()).or_default();
            *point = end.max(*point);
            self.findings.push(Finding {
                kind: FindingKind::Ignored,
                dir: dir.to_path_buf(),
                partition: Some(partition),
                status: Some(ErrorKind::CorruptState),
                text: format!("the ignored entries of {FILE} had records below offset {end}"),
            });
        }
        replace_file(fs, &path, &checkpoint::write(&points))
    }

    /// Adds a remedy to `error` if the replay has failed because the disk is full.
    fn with_space_advice(&self, error: Error) -> Error {
        if !error.is_no_space() {
            return error;
        }
        let patches = self.files.values().flat_map(|file| &file.patches);
        let bytes: usize = patches.map(|patch| patch.bytes.len()).sum();
        error.context(format_args!(
            "completing the atomic writes in {FILE} needs up to {bytes} bytes; keep that file, free the space elsewhere and open again"
        ))
    }

    /// Whether the replay would add records to any log.
    pub(crate) fn adds_records(&self) -> bool {
        self.files.values().any(|file| file.lacks_any)
    }

    /// Returns the findings about entries that are not replayed, which mean that acknowledged writes may be lost. Only these have a status.
    pub(crate) fn rejections(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|found| found.status.is_some())
    }
}

impl LogState {
    /// Returns the state of the log of `part` in the log directory `dir`, and reads it on first use.
    fn cached<'l, 'p>(
        logs: &'l mut BTreeMap<&'p str, Option<Self>>,
        fs: &dyn FileSystem,
        dir: &Path,
        part: &Part<'p>,
    ) -> Result<&'l mut Option<Self>> {
        Ok(match logs.entry(part.dir) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(Self::read(fs, &dir.join(part.dir), part.offsets.start)?)
            }
        })
    }

    /// Reads the state of the partition directory `dir`. Returns `None` if the log was deleted.
    fn read(fs: &dyn FileSystem, dir: &Path, first: Offset) -> Result<Option<Self>> {
        let files = match list_segment_files(fs, dir) {
            Err(e) if e.is_not_found() => return check_not_dangling(fs, dir).map(|()| None),
            files => files?,
        };
        let offsets = |kind, state| {
            let found = files.iter().filter(|f| f.state == state && f.kind == kind);
            found.map(|file| file.offset).collect()
        };
        let metadata = dir.join(partition_metadata::FILE);
        let topic_id = read_parsed(
            fs,
            &metadata,
            SMALL_FILE_BYTES_MAX,
            partition_metadata::parse,
        )?;
        Ok(Some(Self {
            identity: identity::read_in(fs, dir, topic_id.and_then(Result::ok))?,
            segments: offsets(SegmentFileKind::Log, FileState::Live),
            retired: offsets(SegmentFileKind::Log, FileState::Deleted),
            snapshots: offsets(SegmentFileKind::Snapshot, FileState::Live),
            first,
            accepted: (Offset::NONE, 0),
            intact: BTreeMap::new(),
            lacks_skipped_part: false,
        }))
    }

    /// Whether a producer snapshot shows that another program has recovered or truncated the log without `part` in it.
    ///
    /// Every recovery and truncation, Kafka's too, leaves a snapshot at the log end offset of that time. The owner leaves none between two
    /// parts in one segment. So a snapshot is evidence if it is below the end of `part`, and above both the log's first offset in the
    /// journal and the base offset of the segment.
    fn was_loaded_without(&self, part: &Part<'_>) -> bool {
        let snapshot = self.snapshots.range(..part.offsets.end).next_back();
        snapshot.is_some_and(|at| *at > self.first.max(part.segment))
    }

    /// Compares `part` with the bytes at its position in the log.
    fn presence(&mut self, fs: &dyn FileSystem, dir: &Path, part: &Part<'_>) -> Result<Presence> {
        let end = part.offsets.end;
        // The part belongs in the last segment that starts below its end offset.
        match self.segments.range(..end).next_back() {
            // All remaining segments start after the part, so its segment was deleted.
            None => return Ok(Presence::Deleted),
            // Retention renames several segments before one sync, so power loss can bring back an earlier one without this one. A
            // truncation by another program leaves the same files, but no later segment.
            Some(base)
                if *base < part.segment
                    && self.retired.contains(&part.segment)
                    && self.segments.last() >= Some(&end) =>
            {
                return Ok(Presence::Deleted);
            }
            Some(base) if *base != part.segment => return Ok(Presence::Conflict),
            Some(_) => {}
        }
        let file = fs.open(
            &path_of(dir, part.segment, SegmentFileKind::Log),
            OpenMode::Read,
        )?;
        let mut on_disk = vec![0; part.bytes.len()];
        if file.read_at(&mut on_disk, part.position)? == on_disk.len() && on_disk == part.bytes {
            return Ok(Presence::Present);
        }
        // The part must continue the previous accepted part, or start within the file or at its end.
        let leaves_no_hole =
            self.accepted == (part.segment, part.position) || file.len()? >= part.position;
        // A torn write leaves zeros, or on some file systems stale data, but never another intact batch. So if the first differing byte is
        // inside an intact batch, another program has written there. A range that holds only zeros is not searched for one.
        let has_data = on_disk.iter().any(|byte| *byte != 0);
        let is_overwritten = match first_difference(&on_disk, part.bytes) {
            Some(at) if has_data => {
                self.is_intact_at(&file, part.segment, part.position + at as u64)?
            }
            _ => false,
        };
        if self.is_same_log(part) && leaves_no_hole && !self.lacks_skipped_part && !is_overwritten {
            Ok(Presence::Missing)
        } else {
            Ok(Presence::Conflict)
        }
    }

    /// Whether this is still the log to which `part` was written, and no offset below its end was reused since.
    fn is_same_log(&self, part: &Part<'_>) -> bool {
        let end = part.offsets.end;
        CommitIdentity::parse(part.identity)
            .is_some_and(|then| then.valid_below(&self.identity, end) == Some(end))
    }

    /// Whether `position` is inside an intact batch of the segment at `base`. Each segment is scanned at most once.
    fn is_intact_at(&mut self, file: &Arc<dyn File>, base: Offset, position: u64) -> Result<bool> {
        if !self.intact.contains_key(&base) {
            let ranges = self.intact.entry(base).or_default();
            let mut reader =
                BatchReader::of_file(file, file.len()?, base..Offset::MAX, Consumer::Recovery);
            while let Some(batch) = reader.next_intact()? {
                match ranges.last_mut() {
                    Some(last) if last.end == batch.position => last.end = batch.end(),
                    _ => ranges.push(batch.position..batch.end()),
                }
            }
        }
        Ok(self.intact[&base]
            .iter()
            .any(|range| range.contains(&position)))
    }
}

/// Returns the first position at which `on_disk` differs from `batches`, ignoring the base offsets of the batches. The checksum does
/// not cover those, so a batch that has lost only its base offset to a torn write still looks intact.
fn first_difference(on_disk: &[u8], batches: &[u8]) -> Option<usize> {
    debug_assert_eq!(
        on_disk.len(),
        batches.len(),
        "both slices cover the same range of the file"
    );
    let mut start = 0;
    while start < batches.len() {
        let size = BatchHeader::parse(&batches[start..]).map(|header| header.size_bytes as usize);
        let end = size.map_or(batches.len(), |size| batches.len().min(start + size));
        if let Some(at) = (start + SIZE_AT..end).find(|at| on_disk[*at] != batches[*at]) {
            return Some(at);
        }
        start = end;
    }
    None
}

/// Fails if `path` is a dangling symbolic link. A link to a volume that is not mounted must not be mistaken for a deleted log.
fn check_not_dangling(fs: &dyn FileSystem, path: &Path) -> Result<()> {
    let dir = path.parent().unwrap_or(path);
    let entries = fs.list(dir)?;
    let mut named = entries.iter().filter(|entry| path.ends_with(&entry.name));
    named.try_for_each(|entry| super::check_link(fs, dir, entry))
}

/// Completes the atomic writes in a directory that the caller has locked, and removes the journal. An interrupted call can be repeated.
///
/// If entries are skipped, acknowledged writes may be lost. The journal is then renamed instead of removed. If the `policy` does not
/// accept that, the call fails and changes nothing.
pub(crate) fn complete_writes(
    fs: &dyn FileSystem,
    dir: &Path,
    policy: Policy,
) -> Result<Vec<Finding>> {
    let path = dir.join(FILE);
    if !exists(fs, &path)? {
        return Ok(Vec::new());
    }
    // A killed process may not have synced its last entry. The entry must be durable before any of its parts is, or another crash could
    // leave only some of the parts. `drop_cache` syncs the file before it drops the cached pages.
    fs.open(&path, OpenMode::ReadWrite)?.drop_cache()?;
    let mut redo = Redo::read(fs, dir)?.unwrap_or_default();
    redo.check_intact(dir, policy)?;
    if policy == Policy::Fail
        && let Some(Finding { text, .. }) = redo.rejections().next()
    {
        let text = format!("{text}; {REMEDIES}");
        return Err(Error::new(ErrorKind::CorruptState, text).in_file(&path));
    }
    // Parts that seem present are written too: after a failed sync, only the page cache may have them.
    for (segment, SegmentWrites { patches, .. }) in &redo.files {
        let file = fs.open(segment, OpenMode::ReadWrite)?;
        for patch in patches {
            file.write_at(&patch.bytes, patch.position)
                .map_err(|e| redo.with_space_advice(e))?;
        }
        file.sync().map_err(|e| redo.with_space_advice(e))?;
    }
    if policy == Policy::Salvage {
        redo.store_lost_ends(fs, dir)?;
    }
    crate::io::remove_file_if_exists(fs, &dir.join(LOCK_FILE))?;
    if redo.rejections().next().is_some() {
        fs.rename(&path, &dir.join(REJECTED_FILE))?;
    } else {
        fs.remove_file(&path)?;
    }
    fs.sync_dir(dir)?;
    Ok(redo.findings)
}

/// Returns a file system for reading in which the atomic writes of crashed owners appear complete, although nothing is written.
/// Also returns the findings that a replay would report.
pub(crate) fn with_writes_completed(
    fs: &Arc<dyn FileSystem>,
    dirs: &[PathBuf],
) -> Result<(Arc<dyn FileSystem>, Vec<Finding>)> {
    let mut all = Vec::new();
    let mut findings = Vec::new();
    for dir in dirs {
        // The caller reports an invalid path.
        let Ok(dir) = &crate::io::absolute(dir) else {
            continue;
        };
        let Some((redo, stat)) = read_if_idle(&**fs, dir)? else {
            continue;
        };
        findings.extend(redo.findings);
        for (path, writes) in redo.files.into_iter().filter(|(_, file)| file.lacks_any) {
            all.push(Arc::new(Patches {
                file: fs.stat(&path)?.identity,
                list: writes.patches,
                source: (dir.join(FILE), stat),
            }));
        }
    }
    if all.is_empty() {
        return Ok((Arc::clone(fs), findings));
    }
    let patched = ReadOnlyFs::patching(Arc::clone(fs), all);
    Ok((Arc::new(patched), findings))
}

/// For a reader: fails if a crashed owner's journal in `dir` is corrupt, unless the `policy` accepts that.
pub(crate) fn check_journal(fs: &dyn FileSystem, dir: &Path, policy: Policy) -> Result<()> {
    match read_if_idle(fs, dir)? {
        Some((redo, _)) => redo.check_intact(dir, policy),
        None => Ok(()),
    }
}

/// Reads the journal in `dir`, and returns its plan and the file's metadata. Returns `None` if there is no journal, if its owner is
/// running, or if another process replays it meanwhile.
pub(crate) fn read_if_idle(
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<Option<(Redo, crate::io::Stat)>> {
    let stat_if_idle = || match fs.stat(&dir.join(FILE)) {
        Ok(_) if fs.is_locked(&dir.join(LOCK_FILE))? => Ok(None),
        Ok(stat) => Ok(Some(stat)),
        // The caller reports a directory that cannot be used.
        Err(e) if e.is_not_found() || fs.list(dir).is_err() => Ok(None),
        Err(e) => Err(e),
    };
    let Some(stat) = stat_if_idle()? else {
        return Ok(None);
    };
    let redo = Redo::read(fs, dir);
    // If an owner has started or the journal has changed during the read, the result is stale, even if it is an error.
    if stat_if_idle()? != Some(stat) {
        return Ok(None);
    }
    Ok(redo?.map(|redo| (redo, stat)))
}
