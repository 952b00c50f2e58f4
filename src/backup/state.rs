//! What a backup takes from a loaded log besides its segments. All of it must fit the records that the backup has.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use crate::error::Result;
use crate::format::commit_identity::CommitIdentity;
use crate::format::epoch_checkpoint::EpochEntry;
use crate::format::names::SegmentFileKind;
use crate::format::snapshot;
use crate::inspect::view::View;
use crate::io::{File, open_bounded};
use crate::log::{Log, group_files, incomplete_snapshots};
use crate::segment::{Consumer, Scanned, path_of};
use crate::state::epochs::EpochCache;
use crate::types::Offset;

/// A log's entries in the checkpoints of its directory.
pub(super) struct Entries {
    pub(super) log_start: Option<Offset>,
    pub(super) first_dirty: Option<Offset>,
    pub(super) high_watermark: Offset,
    /// Present for a replica.
    pub(super) replica: Option<Offset>,
}

impl Entries {
    /// The entries for a backup that has these `offsets` of `log`.
    pub(super) fn of(view: &View<'_>, log: &Log, offsets: Range<Offset>) -> Self {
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
pub(super) fn snapshots(view: &View<'_>, log: &Log) -> Result<Vec<SnapshotSource>> {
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
pub(super) fn commits(view: &View<'_>, log: &Log) -> Result<group_files::Commits> {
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
pub(super) fn epochs(view: &View<'_>, log: &Log, start: Offset) -> Result<Vec<EpochEntry>> {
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
