//! The size limit of a topic, over all its partitions.
//!
//! A write *claims* its bytes before it starts. If they do not fit, the manager frees space as it does under the store's limit. The
//! *kind* of the write decides how far it may fill the topic, and one that *settles* frees at least what it adds there.
//!
//! A topic may exceed a limit that was lowered. The writes that let it shrink again then keep to its *grace*, a line just above its
//! size. Those are the writes that settle, and the output of a queue's own jobs.

use std::sync::Arc;

use crate::config::{LogConfig, TopicKind};
use crate::error::{Error, ErrorKind, Result, SpaceBound};
use crate::io::Request;
use crate::io::sync::Mutex;
use crate::log::Log;
use crate::log::lock_order::{Held, Level};
use crate::manager::{Manager, SEGMENT_OVERHEAD, TopicNeed};
use crate::store::owner::space::{Backlog, WriteKind};

pub(super) struct Quota(Mutex<State>);

#[derive(Default)]
struct State {
    /// At least the bytes of the topic and of the running writes. They are counted again only if a write seems not to fit.
    estimate: Option<u64>,
    /// The bytes of the claims that exist.
    running: u64,
    /// The limit at the last write.
    limit: Option<u64>,
    /// It only falls, until the limit is lowered again.
    grace: u64,
}

fn bytes_of(logs: &[Arc<Log>]) -> u64 {
    logs.iter().map(|log| log.size_bytes()).sum()
}

/// Half of the handlers' share above the topic's size.
fn grace_for(logs: &[Arc<Log>], limit: u64) -> u64 {
    bytes_of(logs) + limit / 32
}

impl State {
    /// Must precede each write.
    fn follow_limit(&mut self, logs: &[Arc<Log>], config: &LogConfig) {
        let before = std::mem::replace(&mut self.limit, config.retention_bytes);
        if let Some(limit) = self.limit
            && limit < before.unwrap_or(u64::MAX)
        {
            self.grace = grace_for(logs, limit);
        }
    }

    fn fits(&mut self, logs: &[Arc<Log>], bytes: u64, ceiling: u64) -> bool {
        let fits = |used: Option<u64>| used.is_some_and(|used| used + bytes <= ceiling);
        if !fits(self.estimate) {
            self.estimate = Some(bytes_of(logs) + self.running);
        }
        fits(self.estimate)
    }
}

/// What a write adds to one topic.
#[derive(Clone, Copy)]
pub(crate) struct TopicWrite {
    pub(crate) bytes: u64,
    pub(crate) kind: WriteKind,
    pub(crate) backlog: Backlog,
    /// Whether it only deletes keys from a table.
    pub(crate) only_deletes: bool,
}

/// The space of a running write.
pub(crate) struct Claim<'t> {
    quota: &'t Quota,
    bytes: u64,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.quota.0.lock().running -= self.bytes;
    }
}

/// How far a write may fill a topic, if that is limited. In a queue the handlers' share is a sixteenth.
fn ceiling_for(config: &LogConfig, write: TopicWrite) -> Option<u64> {
    // Deletes are how the user of a table frees space, and compacting it for each would rewrite it as often.
    let is_exempt = write.only_deletes && write.kind.settles();
    let (limit, topic) = config
        .retention_bytes
        .zip(config.kind())
        .filter(|_| !is_exempt)?;
    let share = if topic == TopicKind::Queue {
        limit / 16
    } else {
        0
    };
    Some(limit - write.kind.margin(write.backlog, share))
}

/// The size up to which a topic takes settling writes. What they free becomes garbage only once they are stored. A partition can also
/// hold as much garbage as a new segment takes, before its compaction gains anything.
fn tolerated(logs: &[Arc<Log>], limit: u64) -> u64 {
    limit + logs.len() as u64 * SEGMENT_OVERHEAD
}

/// Fails if a write can never fit in the topic `name`.
pub(super) fn check_fits(name: &str, config: &LogConfig, write: TopicWrite) -> Result<()> {
    if ceiling_for(config, write).is_none_or(|ceiling| write.bytes <= ceiling) {
        return Ok(());
    }
    let text = format!(
        "a send of {} bytes can never fit in topic {name}, whose limit is {}; send less at once, or raise the limit",
        write.bytes,
        config.retention_bytes.unwrap_or(0)
    );
    Err(Error::new(ErrorKind::RecordListTooLarge, text))
}

impl Quota {
    /// A topic that is far beyond its limit has had that lowered under an earlier owner, and so gets a grace at its first write.
    pub(super) fn new(logs: &[Arc<Log>]) -> Self {
        let is_kept = |limit: &u64| bytes_of(logs) <= tolerated(logs, limit + limit / 16);
        Self(Mutex::new(State {
            limit: logs[0].config().retention_bytes.filter(is_kept),
            ..State::default()
        }))
    }

    /// Sets space aside in the topic that has these `logs`, if nothing must be freed for that.
    pub(super) fn try_claim(&self, logs: &[Arc<Log>], write: TopicWrite) -> Option<Claim<'_>> {
        let _order = Held::enter(Level::TopicState);
        let mut state = self.0.lock();
        let config = logs[0].config();
        state.follow_limit(logs, &config);
        ceiling_for(&config, write)
            .is_none_or(|ceiling| state.fits(logs, write.bytes, ceiling))
            .then(|| self.take(&mut state, write.bytes))
    }

    /// As [`Self::try_claim`], but frees space. Fails with LOG_FULL.
    pub(super) fn claim(
        &self,
        manager: &Manager,
        logs: &[Arc<Log>],
        write: TopicWrite,
    ) -> Result<Claim<'_>> {
        let _order = Held::enter(Level::TopicState);
        let mut state = self.0.lock();
        let (name, config) = (&logs[0].partition().topic, logs[0].config());
        check_fits(name, &config, write)?;
        state.follow_limit(logs, &config);
        let Some((ceiling, limit)) = ceiling_for(&config, write).zip(config.retention_bytes) else {
            return Ok(self.take(&mut state, write.bytes));
        };
        state.grace = state.grace.min(grace_for(logs, limit));
        let excess = if write.backlog.is_own || write.kind == WriteKind::Settles {
            state.grace.saturating_sub(limit)
        } else {
            0
        };
        if !state.fits(logs, write.bytes, ceiling + excess) {
            let request = Request {
                bytes: state.running + write.bytes,
                rank: write.kind.rank(false),
                can_wait: ceiling < limit && write.kind.can_wait_for(write.backlog),
                ..Request::default()
            };
            let text = format!("topic {name} has reached its limit of {limit} bytes");
            let full =
                Error::new(ErrorKind::LogFull, text).at_bound(SpaceBound::Topic(Arc::clone(name)));
            let need = TopicNeed {
                logs,
                limit: limit + excess,
                ceiling: ceiling + excess,
                request,
            };
            if let Err(refusal) = manager.free_topic_space(full, need) {
                let is_tolerated = write.kind == WriteKind::Settles
                    && refusal.lacks_space()
                    && state.fits(logs, 0, tolerated(logs, limit + excess));
                if !is_tolerated {
                    return Err(refusal);
                }
            }
        }
        Ok(self.take(&mut state, write.bytes))
    }

    /// Panics if a claim is left, or if the estimate of a queue is too low. Compaction can enlarge the tombstones of a table.
    #[cfg(feature = "sim")]
    pub(super) fn recount(&self, logs: &[Arc<Log>]) {
        let (state, name) = (self.0.lock(), &logs[0].partition().topic);
        assert_eq!(state.running, 0, "a claim on {name} was not released");
        let bytes = bytes_of(logs);
        let estimate = state
            .estimate
            .filter(|_| logs[0].config().kind() == Some(TopicKind::Queue));
        assert!(
            estimate.is_none_or(|estimate| estimate >= bytes),
            "{name} has {bytes} bytes, not {estimate:?}"
        );
    }

    fn take(&self, state: &mut State, bytes: u64) -> Claim<'_> {
        state.estimate = state.estimate.map(|used| used + bytes);
        state.running += bytes;
        Claim { quota: self, bytes }
    }
}
