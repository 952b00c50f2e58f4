//! Uses file system notifications to skip work during a refresh, and decides when a waiting reader must poll instead.
//!
//! A *watch* (`src/io/changes.rs`) turns inotify events into three version numbers: of the entries of the partition directory (`entries`),
//! of those of the log directory (`parent`), and of the content of the active segment (`file`). A *check* reads the pending events and
//! updates the versions. This module compares them with the versions at the last refresh, so that a refresh can skip steps as in the table.
//!
//! Without a watch, every refresh is a full one. The versions also *expire* every 5 seconds, which forces a full refresh, because some
//! changes cause no event, such as the renaming of a higher directory. `Versions::has_entries_of` is true if two sets of versions have the
//! same `entries`, and no expiry lies between them.
//!
//! | What has changed | What a refresh does |
//! |---|---|
//! | Nothing | A refresh of the whole manager skips the log, unless the log ends in zeros |
//! | The active segment | Compares its length and the last known batch, reads the new batches, and checks for events again |
//! | The log directory | Also reads the checkpoints |
//! | The partition directory | Also lists it, and calls `stat` for the segments whose names were reported |
//!
//! An append through a memory mapping causes no event. It is possible only in a segment that ends in preallocated zeros, so such a log is
//! polled. Polling is fast once an append without an event was seen. Otherwise it slows down while the log is idle.

use std::sync::Arc;
use std::time::Duration;

use super::{Refresher, Seen, Stored};
use crate::format::names::SegmentFileKind;
use crate::io::changes::{AsOf, DirWatch, PERIOD, Versions};
use crate::io::{Bell, Deadline, FileIdentity, Stopwatch};
use crate::segment::path_of;

/// The interval at which a waiting reader refreshes a log whose appends cause no events.
const POLL: Duration = Duration::from_millis(20);
/// The longest such interval, for an idle log that ends in zeros, where a mapped append without an event is possible.
const IDLE_POLL: Duration = Duration::from_secs(1);
/// A log is watched only after its versions were requested this many times, so that a short inspection creates no watches.
const CHECKS_MIN: u32 = 4;
/// After an append without an event, a log is polled at the fast interval [`POLL`] until this many appends have caused an event.
const EVENTS_MIN: u32 = 16;

/// The watch on a log's files, and its state at the last refresh. No other lock of the log is taken while its mutex is held.
#[derive(Debug)]
pub(super) struct Watching {
    /// The identity of the partition directory.
    dir: FileIdentity,
    watch: Option<Arc<DirWatch>>,
    /// How often the versions were requested. See [`CHECKS_MIN`].
    checks: u32,
    /// The segment whose content is watched.
    watched_file: Option<FileIdentity>,
    /// The earliest time at which to try to create the watch.
    next_attempt: Deadline,
    /// The versions at the start of the last refresh, and the checkpoints that it applied. `None` if that refresh was incomplete.
    last_refresh: Option<(Versions, Stored)>,
    /// When the log must be refreshed even without an event.
    next_poll: Deadline,
    /// Whether the active segment has bytes after its last batch, such as zeros.
    has_tail: bool,
    /// The time since a refresh last found new batches. The polling interval grows with it.
    since_growth: Stopwatch,
    /// How many more appends must cause an event before fast polling stops. See [`EVENTS_MIN`].
    events_awaited: u32,
}

impl Watching {
    pub(super) fn new(dir: FileIdentity) -> Self {
        Self {
            dir,
            watch: None,
            checks: 0,
            watched_file: None,
            next_attempt: Deadline::AT_ONCE,
            last_refresh: None,
            next_poll: Deadline::AT_ONCE,
            has_tail: false,
            since_growth: Stopwatch::start(),
            events_awaited: 0,
        }
    }

    /// If no change of the partition directory or the active segment was reported since the last refresh, returns the versions at that
    /// refresh, the checkpoints that it applied, and the present versions. The log directory may have changed.
    fn if_unchanged(&self) -> Option<(Versions, Stored, Versions)> {
        let (then, stored) = self.last_refresh?;
        let now = self.watch.as_ref()?.versions(AsOf::LastCheck)?;
        (now.has_entries_of(&then) && now.file == then.file).then_some((then, stored, now))
    }
}

impl Refresher {
    /// Returns the versions of the log's files, or `None` if they are not watched. `as_of` says whether to read the pending events first.
    /// Creates the watch once this was called `CHECKS_MIN` times, and tries again later if that fails.
    pub(crate) fn versions(&self, as_of: AsOf) -> Option<Versions> {
        let mut watching = self.watching.lock();
        let found = watching
            .watch
            .as_ref()
            .and_then(|watch| watch.versions(as_of));
        watching.checks = watching.checks.saturating_add(1);
        if found.is_some() || watching.checks < CHECKS_MIN || !watching.next_attempt.has_passed() {
            return found;
        }
        watching.watch = DirWatch::open(&self.local.dir(), watching.dir).map(Arc::new);
        if watching.watch.is_none() {
            // Try again later. Until then no event reports a change, so the next poll is due at once.
            watching.next_attempt = Deadline::within(PERIOD);
            watching.next_poll = Deadline::AT_ONCE;
        }
        watching.watch.as_ref()?.versions(AsOf::LastCheck)
    }

    pub(crate) fn watch(&self) -> Option<Arc<DirWatch>> {
        self.watching.lock().watch.clone()
    }

    /// Makes the next call of `versions` create the watch, without waiting for `CHECKS_MIN` calls.
    pub(crate) fn watch_from_next_call(&self) {
        self.watching.lock().checks = CHECKS_MIN;
    }

    pub(crate) fn stop_watching(&self) {
        let mut watching = self.watching.lock();
        watching.watch = None;
        watching.next_attempt = Deadline::NEVER;
    }

    /// Signals `bell`, on which a reader waits, at the next reported change. Returns false if the log is not watched.
    pub(crate) fn wake_on_change(&self, bell: &Arc<Bell>) -> bool {
        self.watch_from_next_call();
        let watch = self.versions(AsOf::LastCheck).and_then(|_| self.watch());
        let Some(watch) = watch else { return false };
        watch.wake_on_change(bell);
        true
    }

    /// Returns the versions at the start of the last refresh, if it was complete.
    pub(crate) fn last_versions(&self) -> Option<Versions> {
        let (versions, _) = self.watching.lock().last_refresh?;
        Some(versions)
    }

    /// Whether the watch proves that no entry of the partition directory has changed since `then`.
    pub(super) fn has_same_entries(&self, then: Option<Versions>) -> bool {
        self.versions(AsOf::Now)
            .zip(then)
            .is_some_and(|(now, then)| now.has_entries_of(&then))
    }

    /// Whether the last check has found a change that no refresh has applied.
    pub(crate) fn has_pending_change(&self) -> bool {
        let watching = self.watching.lock();
        watching.last_refresh.is_some() && watching.if_unchanged().is_none()
    }

    /// Whether a refresh with the checkpoints `stored` would change nothing, as of the last check. All of these must hold:
    /// - The log does not end in zeros, where an append may cause no event.
    /// - No change was reported since the last refresh.
    /// - That refresh has applied the same checkpoints.
    /// - The active segment is watched, so an append would have been reported.
    pub(crate) fn is_current(&self, stored: &Stored) -> bool {
        let watching = self.watching.lock();
        !watching.has_tail
            && watching
                .if_unchanged()
                .is_some_and(|(_, applied, now)| applied == *stored && now.file.is_some())
    }

    /// Returns when a waiting reader must next refresh the log, as of the last check.
    pub(crate) fn next_poll(&self) -> Deadline {
        let watching = self.watching.lock();
        // After an incomplete refresh there are no versions to compare.
        if watching.last_refresh.is_none() {
            return watching.next_poll;
        }
        match watching.if_unchanged() {
            Some((then, _, now)) if then.parent == now.parent => watching.next_poll,
            _ => Deadline::AT_ONCE,
        }
    }

    /// Records the end of a refresh, and schedules the next poll. `before` has the versions at its start, or is `None` if it was
    /// incomplete.
    pub(super) fn record_refresh(&self, seen: &Seen, before: Option<Versions>, has_grown: bool) {
        let watching = &mut *self.watching.lock();
        let earlier = watching.last_refresh.take().map(|(versions, _)| versions);
        // The watch is useless once the log is in another directory. Create a new one, unless watching was stopped for good.
        if watching.dir != seen.dir && watching.next_attempt < Deadline::NEVER {
            watching.watch = None;
            watching.next_attempt = Deadline::AT_ONCE;
        }
        watching.dir = seen.dir;
        let active = self.published.ends().0.segment_base;
        let (Some(watch), Some(before), Some(file)) =
            (&watching.watch, before, seen.listing.log(active))
        else {
            // There is no watch, the refresh was incomplete, or the active segment exists only in memory. In each case the absence of
            // events does not prove that the log is up to date, so poll.
            watching.next_poll = Deadline::within(POLL);
            return;
        };
        let is_other_file = watching.watched_file != Some(file);
        watching.watched_file = Some(file);
        // If the directory's entries have changed since the previous refresh, another file may have the segment's name.
        let may_be_replaced = earlier.is_none_or(|earlier| earlier.entries != before.entries);
        if is_other_file || before.file.is_none() || may_be_replaced {
            watch.follow(&path_of(&self.local.dir(), active, SegmentFileKind::Log));
        }
        if has_grown {
            // If the log has grown although the version of its file has not changed, the owner appends through a mapping.
            let is_unreported =
                watching.has_tail && earlier.is_some_and(|earlier| earlier.file == before.file);
            watching.events_awaited = if is_unreported {
                EVENTS_MIN
            } else {
                watching.events_awaited.saturating_sub(1)
            };
            watching.since_growth = Stopwatch::start();
        }
        let is_unwatched = before.file.is_none();
        let has_mapped_appends = seen.has_tail && watching.events_awaited > 0;
        watching.next_poll = if is_unwatched || has_mapped_appends {
            Deadline::within(POLL)
        } else if seen.has_tail {
            // An append without an event is possible. The longer the log is idle, the slower the polling.
            Deadline::within((watching.since_growth.elapsed() / 4).clamp(POLL, IDLE_POLL))
        } else {
            before.expires
        };
        watching.last_refresh = Some((before, seen.stored));
        watching.has_tail = seen.has_tail;
    }
}
