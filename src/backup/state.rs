//! The one list of what a backup takes besides segments. All of it must fit the records that the backup has.
//!
//! A copy (`stage.rs`) and an archive (`archive/`) each write it in their own way, because they treat a damaged source differently.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::format::commit_identity::CommitIdentity;
use crate::format::epoch_checkpoint::{self, EpochEntry};
use crate::format::manifest::LostSegment;
use crate::format::names::{CLUSTER_METADATA_TOPIC, SegmentFileKind};
use crate::format::uuid::Uuid;
use crate::format::writer_history::WriterHistory;
use crate::format::{dir_limit, history, journal, meta_properties, snapshot, store_file};
use crate::inspect::verify::kraft::{BOOTSTRAP, QUORUM_STATE, snapshot_end};
use crate::inspect::view::View;
use crate::io::{File, FileSystem, open_bounded, read_file};
use crate::log::manifest_file::{Evidence, lost_segments};
use crate::log::{Log, PropertiesFile, group_files, incomplete_snapshots, read_writer_history};
use crate::segment::{Consumer, Scanned, path_of};
use crate::state::epochs::EpochCache;
use crate::types::Offset;

/// The files of a log directory, apart from the checkpoints.
#[derive(Clone, Copy)]
pub(super) enum DirFile {
    MetaProperties,
    Bootstrap,
    AtomicWrites,
    Store,
    Limit,
    History,
}

impl DirFile {
    pub(super) const ALL: [Self; 6] = [
        Self::MetaProperties,
        Self::Bootstrap,
        Self::AtomicWrites,
        Self::Store,
        Self::Limit,
        Self::History,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::MetaProperties => meta_properties::FILE,
            Self::Bootstrap => BOOTSTRAP,
            Self::AtomicWrites => journal::USED_FILE,
            Self::Store => store_file::FILE,
            Self::Limit => dir_limit::FILE,
            Self::History => history::FILE,
        }
    }
}

/// The small files of a log, and its checkpoint entries.
pub(super) struct LogState {
    pub(super) commits: group_files::Commits,
    /// The source's losses, so that the backup is not taken for complete.
    pub(super) lost: Vec<LostSegment>,
    pub(super) entries: Entries,
    pub(super) topic_id: Option<Uuid>,
    pub(super) properties: Option<PropertiesFile>,
    pub(super) writers: WriterHistory,
    /// The content of the leader epoch checkpoint.
    pub(super) epochs: Vec<u8>,
    /// Replaying the backup would forget the producers whose batches were deleted.
    pub(super) snapshots: Vec<SnapshotSource>,
    /// Present for KRaft's metadata log.
    pub(super) kraft: Option<KraftFiles>,
}

impl LogState {
    /// Must directly follow the loading of `log`. Later commits could be ahead of the records that the backup has of other logs.
    pub(super) fn read(view: &View<'_>, log: &Log) -> Result<Self> {
        let (fs, dir) = (&*view.files, &view.dir);
        let mut kraft = None;
        if *log.partition().topic == *CLUSTER_METADATA_TOPIC {
            kraft = Some(KraftFiles {
                snapshots: kraft_snapshots(fs, dir)?,
                quorum_state: read_file(fs, &dir.join(QUORUM_STATE))?,
            });
        }
        Ok(Self {
            commits: commits(view, log)?,
            // After the view was taken, so that it includes whatever that lacks.
            lost: lost_segments(view.files.base(), dir, Evidence::LeftoverIndexes)?,
            entries: Entries::of(view, log, log.start_offset()..log.end_offset()),
            topic_id: log.topic_id(),
            properties: PropertiesFile::read(fs, dir)?,
            writers: read_writer_history(fs, dir)?,
            epochs: epoch_checkpoint::write(&epochs(view, log, log.start_offset())?),
            snapshots: snapshots(view, log)?,
            kraft,
        })
    }

    /// Fits the state to a backup that has only these `offsets`, because it ends at corruption or at a high watermark.
    pub(super) fn limit_to(
        &mut self,
        view: &View<'_>,
        log: &Log,
        offsets: Range<Offset>,
    ) -> Result<()> {
        self.epochs = epoch_checkpoint::write(&epochs(view, log, offsets.start)?);
        self.entries = Entries::of(view, log, offsets);
        self.snapshots.clear();
        Ok(())
    }
}

/// What the metadata log has besides the files of any log.
pub(super) struct KraftFiles {
    pub(super) snapshots: Vec<OsString>,
    pub(super) quorum_state: Option<Vec<u8>>,
}

pub(super) fn kraft_snapshots(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<OsString>> {
    let names = fs.list(dir)?.into_iter().map(|entry| entry.name);
    Ok(names.filter(|name| snapshot_end(name).is_some()).collect())
}

/// A log's entries in the checkpoints of its directory.
pub(super) struct Entries {
    pub(super) log_start: Option<Offset>,
    pub(super) first_dirty: Option<Offset>,
    pub(super) high_watermark: Offset,
    /// Present for a replica.
    pub(super) replica: Option<Offset>,
}

impl Entries {
    /// The offset below which `log` is committed. Only a replica's checkpointed high watermark counts.
    pub(super) fn committed_end(&self, log: &Log) -> Offset {
        match self.replica {
            Some(_) => self.high_watermark.min(log.end_offset()),
            None => log.end_offset(),
        }
    }

    /// The entries for a backup that has these `offsets` of `log`.
    fn of(view: &View<'_>, log: &Log, offsets: Range<Offset>) -> Self {
        let facts = &view.facts;
        let first = log
            .segments()
            .as_slice()
            .first()
            .map(|first| first.base_offset());
        Self {
            log_start: if log.config().tiered {
                // The log starts in remote storage.
                facts.log_start
            } else {
                Some(offsets.start).filter(|start| Some(*start) > first)
            },
            first_dirty: facts.first_dirty.map(|offset| offset.min(offsets.end)),
            high_watermark: facts.high_watermark.unwrap_or_default().max(offsets.start),
            replica: facts.replica,
        }
    }
}

/// A producer snapshot's offset, and the source's file. Without a file, the snapshot must be written from the loaded log.
pub(super) type SnapshotSource = (Offset, Option<Arc<dyn File>>);

/// The producer snapshots for the first and last segments and the log end offset. The source's own are used if they are intact. After the
/// loss of the log start offset, they may lack transactions.
fn snapshots(view: &View<'_>, log: &Log) -> Result<Vec<SnapshotSource>> {
    let (end, mut found) = (log.end_offset(), Vec::new());
    let incomplete = if view.facts.has_lost_log_starts {
        incomplete_snapshots(&*view.files, &view.dir, log.segments().as_slice())?
    } else {
        Vec::new()
    };
    let mut offsets = BTreeSet::from([log.ends().0.segment_base, end]);
    if !log.config().rules.follows_kafka {
        offsets.extend(log.segments().first().map(|first| first.base_offset()));
    }
    for offset in offsets {
        let own = path_of(&view.dir, offset, SegmentFileKind::Snapshot);
        if !incomplete.contains(&offset)
            && let Some(Ok((file, len))) = open_bounded(&*view.files, &own, snapshot::BYTES_MAX)?
            && snapshot::read_entries(len, &mut |to, at| file.read_at(to, at), &mut |_| {})?.is_ok()
        {
            found.push((offset, Some(file)));
        } else if offset == end
            && (end > log.start_offset() || !log.producers_after(None, 1).is_empty())
        {
            found.push((offset, None));
        }
    }
    Ok(found)
}

/// The commits in the group files. A consumer may already have passed the end of the view.
fn commits(view: &View<'_>, log: &Log) -> Result<group_files::Commits> {
    let (mut commits, end) = (
        group_files::read_all(&*view.files, &view.dir)?,
        log.end_offset(),
    );
    for slot in commits
        .values_mut()
        .flatten()
        .filter(|slot| slot.offset > end)
    {
        if let Some(now) = log.identity()?
            && slot.identity.valid_below(&now, slot.offset) >= Some(end)
            && !slot.identity.has_lost_writer(&now, slot.offset)
        {
            (slot.offset, slot.identity) = (end, CommitIdentity::new(&now, end));
        }
    }
    Ok(commits)
}

/// The leader epochs from the offset `start` on. An owner that deletes records may already have trimmed its own further.
fn epochs(view: &View<'_>, log: &Log, start: Offset) -> Result<Vec<EpochEntry>> {
    let own = log.epochs();
    let known_from = own.first().map(|first| first.start_offset);
    let Some(known_from) = known_from.filter(|from| *from > start && !view.facts.is_clean) else {
        return Ok(own);
    };
    let mut earlier = EpochCache::default();
    for segment in log.segments().range(start, known_from) {
        let mut reader = segment.reader(Offset::MAX, Consumer::Lookup);
        while let Some(Scanned { header, .. }) = reader.next_intact()?
            && header.base_offset < known_from
        {
            if !header.is_v2() {
                earlier = EpochCache::default();
            } else if header.last_offset >= start {
                let _ =
                    earlier.assign_recovered(header.leader_epoch, header.base_offset.max(start));
            }
        }
    }
    let later = own
        .into_iter()
        .filter(|entry| Some(entry.epoch) > earlier.latest());
    Ok(earlier.entries().iter().copied().chain(later).collect())
}
