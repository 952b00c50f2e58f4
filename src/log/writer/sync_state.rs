//! Tracks what a log has not synced yet, and the progress of a roll. This state machine does no I/O.
//!
//! A *synchronous* roll creates the new segment only once everything before it is durable. Its steps are:
//! 1. `begin_roll` returns false, and the roll is now pending.
//! 2. The flusher syncs the old segment, and calls `roll_flushed`.
//! 3. `begin_roll` returns true. The writer calls `segment_created`, and creates the segment.
//! 4. The flusher syncs the directory.
//!
//! A *deferred* roll leaves the sync of the old segment to a *tick* (the manager's periodic background work), a flush or the close. After
//! power loss, such a segment may lack its tail although later segments survive. The *roll marker*, a file with the base offset of the
//! first segment that may be unsynced, lets recovery detect this and end the log there. That relies on three rules:
//! 1. A roll is deferred only while a durable roll marker exists, and only if the roll leaves no offset gap.
//! 2. The marker advances past a segment only once that segment is durable. It must do so before a checkpoint's recovery point moves
//!    past the segment, and before compaction changes it.
//! 3. A synchronous roll, a truncation and a close first sync all segments and remove the marker.
//!
//! Once its records are synced, a deferred roll is *incomplete* until what recovery can rebuild is synced too: the indexes, an empty
//! producer snapshot and the marker. The checkpointed recovery point waits for that, so that recovery does rebuild them. A log that deletes
//! at its rolls completes them only before a checkpoint, and by then may have deleted the segment.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::io::File;
use crate::log::dir::NewDirEntry;
use crate::log::load::LoadedFiles;
use crate::segment::Segment;
use crate::types::Offset;

/// The file of a producer snapshot that is not synced yet.
pub(super) type Snapshot = Option<Arc<dyn File>>;

/// The roll and sync state of a log. The append lock protects it.
#[derive(Debug)]
pub(crate) struct SyncState {
    entries: DirEntrySync,
    roll: PendingRoll,
    marker: Marker,
    /// The unsynced segments of deferred rolls, oldest first.
    unsynced: VecDeque<RolledSegment>,
    /// The rolls before those, whose records are synced, oldest first.
    incomplete: VecDeque<Roll>,
    /// The base offset of the first segment that a deferred roll has created since the last sync of the directory.
    first_unsynced_name: Option<Offset>,
    /// Whether a failed append was rolled back by truncating the file, and that truncation is not synced yet.
    has_unsynced_rollback: bool,
    /// The records below this offset are synced or in the journal. There are two special values:
    ///
    /// - `Some(Offset::NONE)`: no record is known to be, as after loading or a truncation.
    /// - `None`: a failed append was rolled back, so the next atomic write must sync the segment first.
    journaled_below: Option<Offset>,
    /// Whether there may be a *stray* producer snapshot: one at an offset inside the active segment. A failed roll or `summary.rs` leaves
    /// one. It matters to an atomic write and to a clean shutdown.
    has_stray_snapshot: bool,
}

/// Which directory entries of the log need a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirEntrySync {
    /// The entries are durable, or will be synced together with the segment of a deferred roll.
    NoSyncDue,
    /// A synchronous roll has created a segment. Its entries are synced before the next append.
    NewSegment,
    /// The log is *inherited*: the process that last owned it was killed, so its entries and the length of the active segment may be
    /// unsynced. They are synced before the first change.
    Inherited,
    /// The log is new. Its first flush syncs the partition directory and all entries in it. Until then, power loss may remove the log.
    /// [`NewDirEntry`] is the token with which that flush syncs the partition directory's own entry.
    NewLog(NewDirEntry),
    /// The first flush of a new log is running. A file that is replaced from now on may be too late for that flush.
    SyncingNewLog(NewDirEntry),
}

/// The progress of a synchronous roll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PendingRoll {
    None,
    /// The roll waits for the flush of the old segment, and appends wait for the roll.
    AwaitsFlush,
    /// The old segment is finished, and durable up to this log end offset.
    Ready(Offset),
}

/// The state of the roll marker file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Marker {
    Absent,
    /// The file does not exist, and the next tick creates it.
    Requested,
    /// The file may or may not exist: its creation or removal is running, or has failed.
    Unknown,
    Durable,
}

/// A deferred roll.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Roll {
    /// The base offset of the old segment.
    pub(crate) base: Offset,
    /// That of the new one.
    pub(crate) end: Offset,
    /// A recovery point inside the old segment that is no lower than any that was checkpointed.
    pub(super) checkpoint_limit: Offset,
    /// Whether the producer snapshot at `end` is synced with the records.
    pub(crate) has_synced_snapshot: bool,
    /// Whether that snapshot and the indexes are synced, so that only the marker is left.
    pub(crate) has_synced_files: bool,
}

/// A segment whose roll was deferred, and whose records are not synced yet.
#[derive(Clone, Debug)]
pub(crate) struct RolledSegment {
    pub(crate) roll: Roll,
    pub(crate) segment: Arc<Segment>,
    /// The producer snapshot at the end of the segment, if it has producers.
    pub(crate) snapshot: Snapshot,
}

/// A running sync of directory entries, with the state to restore if it fails.
#[derive(Clone, Copy)]
pub(crate) struct EntrySync(DirEntrySync);

impl EntrySync {
    /// If the log is new, returns the token with which to sync the partition directory's own entry in the log directory.
    pub(crate) fn new_name(self) -> Option<NewDirEntry> {
        match self.0 {
            DirEntrySync::NewLog(name) | DirEntrySync::SyncingNewLog(name) => Some(name),
            DirEntrySync::NoSyncDue | DirEntrySync::NewSegment | DirEntrySync::Inherited => None,
        }
    }

    /// Whether the log is inherited from a killed owner, so that the active segment needs a sync too.
    pub(crate) fn is_inherited(self) -> bool {
        self.0 == DirEntrySync::Inherited
    }
}

impl SyncState {
    /// `new_name` is present if the log was just created.
    pub(super) fn new(new_name: Option<NewDirEntry>, files: LoadedFiles) -> Self {
        Self {
            entries: match (new_name, files) {
                (Some(name), _) => DirEntrySync::NewLog(name),
                (None, LoadedFiles::Inherited) => DirEntrySync::Inherited,
                (None, LoadedFiles::Durable) => DirEntrySync::NoSyncDue,
            },
            roll: PendingRoll::None,
            marker: Marker::Absent,
            unsynced: VecDeque::new(),
            incomplete: VecDeque::new(),
            first_unsynced_name: None,
            has_unsynced_rollback: false,
            journaled_below: Some(Offset::NONE),
            has_stray_snapshot: false,
        }
    }

    /// Whether directory entries must be synced before the next append: after a synchronous roll, and in an inherited log.
    pub(super) fn needs_flush_before_any_append(&self) -> bool {
        matches!(
            self.entries,
            DirEntrySync::NewSegment | DirEntrySync::Inherited
        )
    }

    /// Whether a flush must precede an append that is itself flushed. The flush after it would otherwise also sync a new log's directory,
    /// or the segments of deferred rolls. If one of those syncs failed, the append would fail although its records are already in the log.
    /// So they come first.
    pub(super) fn needs_flush_before_synced_append(&self) -> bool {
        self.needs_flush_before_any_append()
            || self.is_new_log()
            || !self.unsynced.is_empty()
            || self.first_unsynced_name.is_some()
    }

    /// Records that a failed append was truncated away, without a sync.
    pub(super) fn append_rolled_back(&mut self) {
        self.has_unsynced_rollback = true;
        self.journaled_below = None;
    }

    /// Returns the offset below which the records are synced or in the journal. Returns `None` if a replay of the journal could find
    /// the batch of a failed append in the segment.
    pub(super) fn journaled_below(&self) -> Option<Offset> {
        self.journaled_below
    }

    pub(super) fn has_stray_snapshot(&self) -> bool {
        self.has_stray_snapshot
    }

    pub(super) fn set_stray_snapshot(&mut self, may_exist: bool) {
        self.has_stray_snapshot = may_exist;
    }

    pub(super) fn set_journaled_below(&mut self, end: Offset) {
        self.journaled_below = Some(end);
    }

    pub(crate) fn has_unsynced_rollback(&self) -> bool {
        self.has_unsynced_rollback
    }

    /// Returns whether the rollback of a failed append is unsynced, and clears that flag. The caller must then sync the segment.
    pub(crate) fn take_rollback(&mut self) -> bool {
        std::mem::take(&mut self.has_unsynced_rollback)
    }

    /// Whether the log has never been flushed.
    pub(crate) fn is_new_log(&self) -> bool {
        EntrySync(self.entries).new_name().is_some()
    }

    /// Whether the log's previous owner was killed, and the log has not been synced since.
    pub(crate) fn is_inherited(&self) -> bool {
        self.entries == DirEntrySync::Inherited
    }

    /// Whether the log's first flush has not started yet, and will therefore sync a file that is replaced now.
    pub(super) fn awaits_first_flush(&self) -> bool {
        matches!(self.entries, DirEntrySync::NewLog(_))
    }

    /// Starts a sync of the directory entries, or returns `None` if none is due.
    pub(super) fn begin_entry_sync(&mut self) -> Option<EntrySync> {
        let before = self.entries;
        if let DirEntrySync::NewLog(name) = before {
            self.entries = DirEntrySync::SyncingNewLog(name);
        }
        (before != DirEntrySync::NoSyncDue).then_some(EntrySync(before))
    }

    /// Records that the directory entries are durable. No roll can have created a segment during the sync, because it would have
    /// needed a flush first.
    pub(super) fn entries_synced(&mut self) {
        self.entries = DirEntrySync::NoSyncDue;
    }

    pub(super) fn entry_sync_failed(&mut self, sync: EntrySync) {
        self.entries = sync.0;
    }

    pub(super) fn is_roll_pending(&self) -> bool {
        self.roll != PendingRoll::None
    }

    /// Returns whether a synchronous roll at the log end offset `end` may create its segment now. If not, the roll becomes pending and
    /// awaits a flush. A roll `in_place`, which recreates an empty segment, needs no flush unless earlier segments are unsynced or the
    /// log is inherited.
    pub(super) fn begin_roll(&mut self, end: Offset, in_place: bool) -> bool {
        let is_ready = self.roll == PendingRoll::Ready(end)
            || (in_place && self.unsynced.is_empty() && !self.is_inherited());
        debug_assert!(
            !is_ready || self.unsynced.is_empty(),
            "a synchronous roll needs all earlier segments to be durable"
        );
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

    /// Ends the flush of a synchronous roll. `end` is the offset up to which the log is now durable, or `None` if the flush failed.
    pub(crate) fn roll_flushed(&mut self, end: Option<Offset>) {
        self.roll = end.map_or(PendingRoll::None, PendingRoll::Ready);
    }

    /// Records a truncation. It cancels a pending roll, whose flush is now obsolete, and the journal no longer covers any record.
    pub(super) fn truncated(&mut self) {
        debug_assert!(
            self.unsynced.is_empty() && self.incomplete.is_empty(),
            "a truncation must first sync all rolled segments"
        );
        self.journaled_below = Some(Offset::NONE);
        self.roll = PendingRoll::None;
    }

    pub(super) fn segment_created(&mut self) {
        self.entries = DirEntrySync::NewSegment;
    }

    /// Whether a roll may be deferred. `worth_a_marker` says whether deferring is worth creating a marker, if there is no durable one yet.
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

    /// Queues the old segment of a deferred roll. The new segment's directory entries are synced together with it.
    pub(super) fn roll_deferred(&mut self, rolled: RolledSegment) {
        debug_assert_eq!(
            self.marker,
            Marker::Durable,
            "a deferred roll needs a durable marker"
        );
        debug_assert!(
            !self.is_roll_pending() && !self.has_unsynced_rollback,
            "a pending roll or an unsynced rollback forbids a deferred roll"
        );
        self.entries = DirEntrySync::NoSyncDue;
        self.first_unsynced_name.get_or_insert(rolled.roll.end);
        self.unsynced.push_back(rolled);
    }

    /// Returns the unsynced segments of deferred rolls, oldest first.
    pub(crate) fn unsynced(&self) -> &VecDeque<RolledSegment> {
        &self.unsynced
    }

    /// Records that the records of the `count` oldest segments of [`Self::unsynced`] are now durable.
    pub(crate) fn oldest_synced(&mut self, count: usize) {
        let synced = self.unsynced.drain(..count);
        self.incomplete.extend(synced.map(|rolled| rolled.roll));
    }

    /// Returns the rolls that have only their records synced, oldest first.
    pub(crate) fn incomplete(&self) -> &VecDeque<Roll> {
        &self.incomplete
    }

    /// Returns the oldest of those rolls whose files are not synced yet.
    pub(crate) fn first_with_unsynced_files(&mut self) -> Option<&mut Roll> {
        let mut incomplete = self.incomplete.iter_mut();
        incomplete.find(|roll| !roll.has_synced_files)
    }

    pub(super) fn oldest_completed(&mut self, count: usize) {
        self.incomplete.drain(..count);
    }

    /// The highest recovery point that a checkpoint may store.
    pub(super) fn checkpoint_limit(&self) -> Offset {
        let first_unsynced = self.unsynced.front().map(|rolled| &rolled.roll);
        let first = self.incomplete.front().or(first_unsynced);
        first.map_or(Offset::MAX, |roll| roll.checkpoint_limit)
    }

    /// Whether power loss may remove a segment that a deferred roll has started below `offset`.
    pub(crate) fn has_unsynced_name_below(&self, offset: Offset) -> bool {
        self.first_unsynced_name.is_some_and(|base| base < offset)
    }

    /// Records a sync of the directory that began while the segment at `base` was active. The later ones are still queued, because the
    /// caller holds the flush lock.
    pub(crate) fn names_synced(&mut self, base: Offset) {
        let mut created = self.unsynced.iter().map(|rolled| rolled.roll.end);
        self.first_unsynced_name = created.find(|created| *created > base);
    }

    pub(super) fn lacks_marker(&self) -> bool {
        self.marker == Marker::Absent
    }

    pub(super) fn request_marker(&mut self) {
        debug_assert!(
            self.lacks_marker(),
            "a request must not hide a marker file that may exist"
        );
        self.marker = Marker::Requested;
    }

    pub(crate) fn is_marker_requested(&self) -> bool {
        self.marker == Marker::Requested
    }

    /// Starts the creation of the marker, and returns whether the caller should write the file. It should not in three cases:
    ///
    /// - The marker is durable already.
    /// - A synchronous roll is pending. The caller's flush lock does not hold that roll back, and it may leave an offset gap. With a
    ///   marker, recovery would mistake that gap for a lost tail.
    /// - Directory entries are due for a sync. The caller has just synced them, so such a roll has created its segment meanwhile.
    pub(crate) fn begin_marker(&mut self) -> bool {
        let creates = self.marker != Marker::Durable
            && !self.is_roll_pending()
            && self.entries == DirEntrySync::NoSyncDue;
        if creates {
            self.marker = Marker::Unknown;
        }
        creates
    }

    pub(crate) fn marker_created(&mut self) {
        debug_assert_eq!(self.marker, Marker::Unknown, "begin_marker must come first");
        self.marker = Marker::Durable;
    }

    /// Records that the marker file was found missing. The next deferred roll creates it again.
    pub(crate) fn marker_lost(&mut self) {
        self.marker = Marker::Unknown;
    }

    /// Stops deferring rolls. Returns whether a marker file may exist, which the caller must then remove.
    pub(crate) fn begin_marker_removal(&mut self) -> bool {
        let may_exist = !matches!(self.marker, Marker::Absent | Marker::Requested);
        if may_exist {
            self.marker = Marker::Unknown;
        }
        may_exist
    }

    pub(crate) fn marker_removed(&mut self) {
        debug_assert!(
            self.unsynced.is_empty() && self.incomplete.is_empty(),
            "the marker must outlast all unsynced segments"
        );
        self.marker = Marker::Absent;
    }
}
