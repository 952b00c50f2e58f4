//! The size limit of a topic, over all its partitions.
//!
//! A write *claims* its bytes before it starts. If they do not fit, the manager frees space as it does under the store's limit. The
//! *kind* of the write decides how far it may fill the topic, and one that *settles* frees at least what it adds there.

use std::sync::Arc;

use crate::config::{LogConfig, TopicKind};
use crate::error::{Error, ErrorKind, Result, SpaceBound};
use crate::io::Request;
use crate::io::sync::Mutex;
use crate::log::Log;
use crate::log::lock_order::{Held, Level};
use crate::manager::{Manager, SEGMENT_OVERHEAD, TopicNeed};
use crate::store::owner::space::{Backlog, WriteKind};

#[derive(Default)]
pub(super) struct Quota(Mutex<State>);

#[derive(Default)]
struct State {
    /// At least the bytes of the topic and of the running writes. They are counted again only if a write seems not to fit.
    estimate: Option<u64>,
    /// The bytes of the claims that exist.
    running: u64,
}

impl State {
    fn fits(&mut self, logs: &[Arc<Log>], bytes: u64, ceiling: u64) -> bool {
        let fits = |used: Option<u64>| used.is_some_and(|used| used + bytes <= ceiling);
        if !fits(self.estimate) {
            self.estimate =
                Some(logs.iter().map(|log| log.size_bytes()).sum::<u64>() + self.running);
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
    /// Sets space aside in the topic that has these `logs`, if nothing must be freed for that.
    pub(super) fn try_claim(&self, logs: &[Arc<Log>], write: TopicWrite) -> Option<Claim<'_>> {
        let _order = Held::enter(Level::TopicState);
        let mut state = self.0.lock();
        let ceiling = ceiling_for(&logs[0].config(), write);
        ceiling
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
        if let Some((ceiling, limit)) = ceiling_for(&config, write).zip(config.retention_bytes)
            && !state.fits(logs, write.bytes, ceiling)
        {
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
                limit,
                ceiling,
                request,
            };
            if let Err(refusal) = manager.free_topic_space(full, need) {
                // What a settling write frees becomes garbage only once it is stored. A partition can also hold as much
                // garbage as a new segment takes, before its compaction gains anything.
                let tolerated = limit + logs.len() as u64 * SEGMENT_OVERHEAD;
                if write.kind != WriteKind::Settles
                    || !refusal.lacks_space()
                    || !state.fits(logs, 0, tolerated)
                {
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
        let bytes: u64 = logs.iter().map(|log| log.size_bytes()).sum();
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
