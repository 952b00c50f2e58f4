//! One local log on its way to one partition of the cluster.

mod lineage;
mod position;
mod send;

use std::sync::Arc;
use std::time::Duration;

use klog::unstable::inspect::open_transactions;
use klog::{
    Clock, CursorOptions, Error, ErrorKind, Log, Offset, RecordSlice, Result, SystemClock,
    TimestampMs, TopicPartition,
};

use super::args::PushArgs;
use super::refusal::Suspect;
use crate::cluster::continuity::{Continuity, Writers};
use crate::cluster::fault::{Fault, Outcome, Stopwatch};
use crate::cluster::fingerprint::Fingerprint;
use crate::cluster::ledger::{Progress, progress_key};
use crate::cluster::offset_map::OffsetMap;

pub(super) use lineage::{Corrections, Needs};
pub(super) use position::ResumeAt;
pub(super) use send::Sending;

/// A local transaction that is open for longer is reported. It is the default `transaction.timeout.ms`.
const OPEN_MAX: Duration = Duration::from_mins(1);

/// The open transaction that a follower has seen in a log.
#[derive(Default)]
pub(super) struct Held {
    /// Its first offset, and the time since it was first seen.
    seen: Option<(Offset, Stopwatch)>,
    is_reported: bool,
}

#[derive(Clone, Default)]
pub(super) struct Timers {
    /// The topics whose timers are sent, or none for all.
    pub(super) topics: Vec<String>,
    /// Whether all must be sent again, because a tombstone may be missing. None is sent until then.
    pub(super) must_restart: bool,
}

/// What has gone wrong with a stream, or must be reported.
#[derive(Clone, Default)]
pub(super) struct Problems {
    /// Why it cannot continue in this session.
    pub(super) stuck: Option<Error>,
    /// The records among which the cluster has refused one.
    pub(super) suspect: Option<Suspect>,
    /// About the offset that it resumes at.
    pub(super) warnings: Vec<String>,
    /// Why the target keeps keys that the store has deleted.
    pub(super) stale_keys: Option<String>,
}

/// What a stream needs if it is part of a store's state, which must describe one instant of all logs.
#[derive(Clone)]
pub(super) struct StatePush {
    /// The stream sends nothing from this offset on.
    pub(super) bound: Offset,
    /// Present if it is sent with the states of its store. It has no offset from `progress.next` on.
    pub(super) map: Option<OffsetMap>,
    /// What the snapshot that is being sent needs of the log.
    pub(super) needs: Option<Needs>,
    /// Whether the log may have lost a record of that snapshot before it was read.
    pub(super) is_outdated: bool,
    /// Present for a store's timers.
    pub(super) timers: Option<Timers>,
    /// Whether its source has a state, or is about to.
    pub(super) is_restorable: bool,
    pub(super) corrections: Corrections,
    /// How many foreign ranges its lineage had at the start of the session.
    pub(super) ranges_at_start: usize,
}

impl Default for StatePush {
    /// That of a log which is sent by itself.
    fn default() -> Self {
        Self {
            bound: Offset::MAX,
            map: None,
            needs: None,
            is_outdated: false,
            timers: None,
            is_restorable: false,
            corrections: Corrections::new(),
            ranges_at_start: 0,
        }
    }
}

#[derive(Clone)]
pub(super) struct Stream {
    pub(super) log: Arc<Log>,
    pub(super) target: TopicPartition,
    pub(super) progress: Progress,
    /// Whether `progress` differs from what the cluster has stored.
    pub(super) is_dirty: bool,
    /// The records sent in the current transaction.
    pub(super) records: u64,
    pub(super) problems: Problems,
    /// The last commit for `--local-group` since the log was truncated.
    pub(super) committed_locally: Option<Offset>,
    pub(super) state: StatePush,
    /// The log's truncation counter when it was last compared with the progress.
    checked_at: Option<u64>,
    has_reported_gap: bool,
    /// What the compaction of a queue or of the timers has removed below this offset was gone when the push began or was resumed.
    gaps_known_below: Offset,
    writers: Writers,
}

/// The partition of the cluster that a log is sent to.
pub(super) fn target_of(name: &TopicPartition, args: &PushArgs) -> TopicPartition {
    let renamed = args.rename.iter().find(|(from, _)| **from == *name.topic);
    TopicPartition::new(renamed.map_or(&*name.topic, |(_, to)| to), name.partition)
}

impl Stream {
    pub(super) fn new(log: Arc<Log>, args: &PushArgs) -> Result<Self> {
        let target = target_of(log.partition(), args);
        Self::to(log, target)
    }

    pub(super) fn to(log: Arc<Log>, target: TopicPartition) -> Result<Self> {
        let writers = Writers::new(&log)?;
        let progress = Progress::new(writers.log_id(&log), log.start_offset());
        Ok(Self {
            writers,
            target,
            log,
            progress,
            is_dirty: true,
            records: 0,
            problems: Problems::default(),
            committed_locally: None,
            state: StatePush::default(),
            checked_at: None,
            has_reported_gap: false,
            gaps_known_below: Offset::NONE,
        })
    }

    /// Its key in the progress topic.
    pub(super) fn key(&self, source: &str) -> String {
        progress_key(source, self.log.partition(), &self.target.topic)
    }

    /// The end of what can be sent now.
    fn end(&self) -> Offset {
        self.log.last_stable_offset().min(self.state.bound)
    }

    /// The offsets that can be sent now, including markers and aborted records.
    pub(super) fn unsent(&self) -> i64 {
        match self.problems.stuck {
            Some(_) => 0,
            None => (self.end() - self.progress.next).max(0),
        }
    }

    /// Whether its next records need a transaction of their own.
    pub(super) fn is_searching(&self) -> bool {
        let next = self.progress.next;
        self.unsent() > 0
            && self
                .problems
                .suspect
                .as_ref()
                .is_some_and(|suspect| suspect.is_searching(next))
    }

    /// Records that the log was refreshed at `time`.
    pub(super) fn note_seen(&mut self, time: TimestampMs) {
        if self.progress.next >= self.end() || self.progress.complete_at.is_none() {
            self.progress.complete_at = Some(time);
        }
    }

    /// Reads the writer history, and refreshes the log until both describe the same moment.
    pub(super) fn read_writers(&mut self) -> Outcome<()> {
        while self.writers.reload(&self.log)? {
            self.log.refresh(None).map_err(Fault::of_refresh)?;
        }
        let truncations = self.log.truncation_count();
        if self.checked_at.replace(truncations) != Some(truncations) {
            self.committed_locally = None;
        }
        // The snapshot may describe records that a truncation has removed since.
        let needs = self.state.needs.as_ref();
        self.state.is_outdated |= needs.is_some_and(|needs| needs.truncations != truncations);
        Ok(())
    }

    /// The next offset to send, unless a truncation may have put unsent records before it.
    pub(super) fn checked_next(&self) -> Option<Offset> {
        let Progress { next, writer, .. } = self.progress;
        let is_broken = matches!(self.writers.compare(next, writer), Continuity::Broken(_));
        (self.checked_at == Some(self.log.truncation_count()) && !is_broken).then_some(next)
    }

    fn move_to(&mut self, next: Offset) {
        if let Some(map) = self
            .state
            .map
            .as_mut()
            .filter(|_| next < self.progress.next)
        {
            map.truncate(next);
        }
        (self.progress.next, self.progress.writer) = (next, self.writers.before(next));
    }

    /// The first offset of an open transaction, or the high watermark of a replica.
    pub(super) fn held_from(&self) -> Option<Offset> {
        Some(self.log.last_stable_offset()).filter(|stable| *stable < self.log.end_offset())
    }

    /// The error for an open transaction that holds back records before `end`. Those beyond a replica's high watermark do not count.
    pub(super) fn blocked_before(&self, end: Offset) -> Option<Error> {
        let end = end.min(self.log.high_watermark());
        let from = self.held_from().filter(|from| *from < end)?;
        let open = open_transactions(&self.log).into_iter().next();
        let open = open.filter(|open| open.first_offset < end && self.problems.stuck.is_none())?;
        let text = format!(
            "{}: the open transaction of producer {} holds back the records from offset {from} on. Push again when it has ended, or raise --timeout. If its producer is gone, see `klog transactions --hanging`",
            self.log.partition(),
            open.producer_id
        );
        Some(Error::new(ErrorKind::WouldBlock, text))
    }

    pub(super) fn warn_of_open_transaction(&self) {
        let Some(next) = self.held_from() else { return };
        let (cause, remedy) = if next == self.log.high_watermark() {
            (
                "the replica's high watermark",
                "If it is no longer a replica, or its cluster is lost, see `klog config --release-high-watermark`",
            )
        } else {
            (
                "an open transaction",
                "If its producer is gone, see `klog transactions`",
            )
        };
        eprintln!(
            "klog: warning: {}: {cause} holds back the records from offset {next} on. {remedy}",
            self.log.partition()
        );
    }

    /// Warns once of a transaction that was open at the previous call too, and is older than [`OPEN_MAX`].
    pub(super) fn warn_of_abandoned_transaction(&self, held: &mut Held) {
        let from = self.held_from();
        let Some((from, seen)) = held.seen.filter(|(seen, _)| Some(*seen) == from) else {
            *held = Held {
                seen: from.map(|from| (from, Stopwatch::start())),
                is_reported: false,
            };
            return;
        };
        let age = || {
            let mut cursor = self.log.unwatched_cursor(from, CursorOptions::stored());
            let began = cursor.next_records(1).ok()?.get(0)?.timestamp;
            u64::try_from(SystemClock.now().0.saturating_sub(began.0))
                .ok()
                .map(Duration::from_millis)
        };
        if !held.is_reported && seen.elapsed().max(age().unwrap_or_default()) >= OPEN_MAX {
            held.is_reported = true;
            self.warn_of_open_transaction();
        }
    }
}

/// The fingerprint and the leader epoch of a record.
fn identify(records: &RecordSlice<'_>, index: usize) -> Option<(Fingerprint, i32)> {
    let epoch = records.batch_of(index)?.leader_epoch;
    Some((Fingerprint::local(&records.get(index)?), epoch.0))
}
