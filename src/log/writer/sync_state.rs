//! What a log has not synced yet, and the progress of a roll. This state machine does no I/O.
//!
//! A *synchronous* roll creates the new segment once everything before it is durable:
//! `begin_roll` (refused), a flush and `roll_flushed`, `begin_roll` (granted), `segment_created`, a sync of the directory.
//!
//! A *deferred* roll leaves the sync of the old segment to a tick, a flush or the close. After power loss such a segment may
//! lack its tail while later ones survive. Three rules let recovery end the log there:
//! 1. A roll is deferred only while a durable roll marker exists, and only if it leaves no offset gap.
//! 2. The marker advances when a segment is durable, and before the recovery point, compaction or retention pass the segment.
//! 3. A synchronous roll, a truncation and a close first sync all segments and remove the marker.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::io::File;
use crate::log::dir::NewName;
use crate::log::load::LoadedFiles;
use crate::segment::Segment;
use crate::types::Offset;

/// The file of a producer snapshot that is not synced yet.
pub(super) type Snapshot = Option<Arc<dyn File>>;

/// The roll and sync state of a log, under its append lock.
#[derive(Debug)]
pub(crate) struct SyncState {
    entries: DirEntrySync,
    roll: PendingRoll,
    marker: Marker,
    /// The segments of deferred rolls, oldest first.
    unsynced: VecDeque<RolledSegment>,
    /// Whether a failed append was truncated away and that is not durable yet.
    has_unsynced_rollback: bool,
    /// The records below this offset are synced or in the journal. `None` from a rollback until an atomic write has synced it.
    journaled: Option<Offset>,
    /// Whether a summary or a failed roll may have left a producer snapshot inside the active segment.
    has_stray_snapshot: bool,
}

/// Which directory entries of the log need a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirEntrySync {
    /// They are durable, or will be synced together with the segment of a deferred roll.
    NoSyncDue,
    /// Those of a segment from a synchronous roll. They are synced before the next append.
    NewSegment,
    /// Those that a killed owner has left, and the length of the active segment. They are synced before the first change.
    Inherited,
    /// The partition directory and all in it. They are synced by the first flush; until then power loss may take the log.
    NewLog(NewName),
    /// As `NewLog`, while that flush runs. It may miss a file that is replaced from now on.
    SyncingNewLog(NewName),
}

/// The progress of a synchronous roll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PendingRoll {
    None,
    /// It waits for the flush of the old segment, and appends wait for it.
    AwaitsFlush,
    /// The old segment is finished, and durable up to this log end offset.
    Ready(Offset),
}

/// The state of the roll marker file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Marker {
    Absent,
    /// Absent; the next tick creates it.
    Requested,
    /// It is being created or removed, or that has failed.
    Unsure,
    Durable,
}

/// A segment whose roll was deferred.
#[derive(Clone, Debug)]
pub(crate) struct RolledSegment {
    pub(crate) segment: Arc<Segment>,
    /// The base offset of the next segment.
    pub(crate) end: Offset,
    /// The producer snapshot at `end`.
    pub(crate) snapshot: Snapshot,
}

/// A running sync of directory entries, with the state to restore if it fails.
#[derive(Clone, Copy)]
pub(crate) struct EntrySync(DirEntrySync);

impl EntrySync {
    /// The partition directory's own entry, if that needs a sync too.
    pub(crate) fn new_name(self) -> Option<NewName> {
        match self.0 {
            DirEntrySync::NewLog(name) | DirEntrySync::SyncingNewLog(name) => Some(name),
            DirEntrySync::NoSyncDue | DirEntrySync::NewSegment | DirEntrySync::Inherited => None,
        }
    }

    /// Whether the active segment needs a sync too.
    pub(crate) fn is_inherited(self) -> bool {
        self.0 == DirEntrySync::Inherited
    }
}

impl SyncState {
    pub(super) fn new(new_name: Option<NewName>, files: LoadedFiles) -> Self {
        Self {
            entries: match (new_name, files) {
                (Some(name), _) => DirEntrySync::NewLog(name),
                (None, LoadedFiles::Inherited) => DirEntrySync::Inherited,
                (None, LoadedFiles::Durable) => DirEntrySync::NoSyncDue,
            },
            roll: PendingRoll::None,
            marker: Marker::Absent,
            unsynced: VecDeque::new(),
            has_unsynced_rollback: false,
            journaled: Some(Offset::NONE),
            has_stray_snapshot: false,
        }
    }

    /// Whether a flush must precede an append. For an append that `may_flush`, everything else is synced first, so
    /// that it cannot both fail and be in the log.
    pub(super) fn needs_flush_before_append(&self, may_flush: bool) -> bool {
        matches!(
            self.entries,
            DirEntrySync::NewSegment | DirEntrySync::Inherited
        ) || may_flush && (self.is_new_log() || !self.unsynced.is_empty())
    }

    pub(super) fn append_rolled_back(&mut self) {
        self.has_unsynced_rollback = true;
        self.journaled = None;
    }

    /// The offset below which the records are synced or in the journal. `None` if a replay could find the batch of a failed append.
    pub(super) fn journaled_below(&self) -> Option<Offset> {
        self.journaled
    }

    pub(super) fn has_stray_snapshot(&self) -> bool {
        self.has_stray_snapshot
    }

    pub(super) fn set_stray_snapshot(&mut self, may_exist: bool) {
        self.has_stray_snapshot = may_exist;
    }

    pub(super) fn journaled(&mut self, end: Offset) {
        self.journaled = Some(end);
    }

    pub(crate) fn has_unsynced_rollback(&self) -> bool {
        self.has_unsynced_rollback
    }

    /// Returns whether the caller must sync the rollback of a failed append.
    pub(crate) fn take_rollback(&mut self) -> bool {
        std::mem::take(&mut self.has_unsynced_rollback)
    }

    /// Whether the log has never been flushed.
    pub(crate) fn is_new_log(&self) -> bool {
        EntrySync(self.entries).new_name().is_some()
    }

    /// Whether nothing of the log was synced since a killed owner left it.
    pub(crate) fn is_inherited(&self) -> bool {
        self.entries == DirEntrySync::Inherited
    }

    /// Whether the first flush is still to start, and will therefore sync a file that is replaced now.
    pub(super) fn awaits_first_flush(&self) -> bool {
        matches!(self.entries, DirEntrySync::NewLog(_))
    }

    /// Starts a sync of the directory entries, unless none is due.
    pub(super) fn begin_entry_sync(&mut self) -> Option<EntrySync> {
        let before = self.entries;
        if let DirEntrySync::NewLog(name) = before {
            self.entries = DirEntrySync::SyncingNewLog(name);
        }
        (before != DirEntrySync::NoSyncDue).then_some(EntrySync(before))
    }

    /// No roll can have created a segment meanwhile, because it would have needed a flush.
    pub(super) fn entries_synced(&mut self) {
        self.entries = DirEntrySync::NoSyncDue;
    }

    pub(super) fn entry_sync_failed(&mut self, sync: EntrySync) {
        self.entries = sync.0;
    }

    pub(super) fn is_roll_pending(&self) -> bool {
        self.roll != PendingRoll::None
    }

    /// Returns whether a synchronous roll at `end` may create its segment now. Otherwise it awaits a flush. Recreating an empty
    /// segment `in_place` needs none.
    pub(super) fn begin_roll(&mut self, end: Offset, in_place: bool) -> bool {
        let is_ready = self.roll == PendingRoll::Ready(end)
            || in_place && self.unsynced.is_empty() && !self.is_inherited();
        self.roll = if is_ready {
            PendingRoll::None
        } else {
            PendingRoll::AwaitsFlush
        };
        is_ready
    }

    pub(crate) fn roll_awaits_flush(&self) -> bool {
        self.roll == PendingRoll::AwaitsFlush
    }

    /// Ends the flush of a synchronous roll, which made the log durable up to `end` or failed.
    pub(crate) fn roll_flushed(&mut self, end: Option<Offset>) {
        self.roll = end.map_or(PendingRoll::None, PendingRoll::Ready);
    }

    /// A truncation has made the flush of a pending roll obsolete, and what the journal has covered.
    pub(super) fn truncated(&mut self) {
        self.journaled = Some(Offset::NONE);
        self.roll = PendingRoll::None;
    }

    pub(super) fn segment_created(&mut self) {
        self.entries = DirEntrySync::NewSegment;
    }

    /// Whether a roll may be deferred. Without a marker, the roll must be `worth_a_marker`.
    pub(super) fn may_defer(&self, worth_a_marker: bool) -> bool {
        !self.is_roll_pending()
            && !self.has_unsynced_rollback
            && (self.marker == Marker::Durable || worth_a_marker)
    }

    /// Whether a roll can be deferred without any sync first.
    pub(super) fn is_ready_to_defer(&self, unsynced_max: usize) -> bool {
        self.marker == Marker::Durable
            && self.entries == DirEntrySync::NoSyncDue
            && self.unsynced.len() < unsynced_max
    }

    /// The new directory entries are synced together with the old segment.
    pub(super) fn roll_deferred(&mut self, rolled: RolledSegment) {
        self.entries = DirEntrySync::NoSyncDue;
        self.unsynced.push_back(rolled);
    }

    /// The segments of deferred rolls, oldest first.
    pub(crate) fn unsynced(&self) -> &VecDeque<RolledSegment> {
        &self.unsynced
    }

    pub(crate) fn oldest_synced(&mut self, count: usize) {
        self.unsynced.drain(..count);
    }

    pub(super) fn lacks_marker(&self) -> bool {
        self.marker == Marker::Absent
    }

    pub(super) fn request_marker(&mut self) {
        self.marker = Marker::Requested;
    }

    pub(crate) fn is_marker_requested(&self) -> bool {
        self.marker == Marker::Requested
    }

    /// Returns whether the caller should create the marker. A pending synchronous roll forbids that: it finishes without the
    /// flush lock, and may leave a gap.
    pub(crate) fn begin_marker(&mut self) -> bool {
        let creates = self.marker != Marker::Durable
            && !self.is_roll_pending()
            && self.entries == DirEntrySync::NoSyncDue;
        if creates {
            self.marker = Marker::Unsure;
        }
        creates
    }

    pub(crate) fn marker_created(&mut self) {
        self.marker = Marker::Durable;
    }

    /// The file was missing. The next roll creates it again.
    pub(crate) fn marker_lost(&mut self) {
        self.marker = Marker::Unsure;
    }

    /// Stops deferring rolls. Returns whether there may be a marker to remove.
    pub(crate) fn begin_marker_removal(&mut self) -> bool {
        let may_exist = !matches!(self.marker, Marker::Absent | Marker::Requested);
        if may_exist {
            self.marker = Marker::Unsure;
        }
        may_exist
    }

    pub(crate) fn marker_removed(&mut self) {
        self.marker = Marker::Absent;
    }
}
