//! Executes the attempts of `wait_for_key`. An attempt is a get that leaves its caller enlisted with the topic if it finds nothing.
//!
//! Writers wake the waits for their keys. This file wakes all waits of a topic when the topic itself changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::latest;
use super::visibility::Caller;
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::store::owner::read::MaxAge;
use crate::store::owner::sessions::Session;
use crate::store::owner::topics::{Catalog, Topic};
use crate::store::owner::views;
use crate::store::protocol::{KeyWait, Reply, View};
use crate::types::Offset;

pub(crate) struct KeyWaits {
    catalog: Arc<Catalog>,
    /// The topics that have had waits, by name. The catalog drops a deleted topic, whose waits must still be woken.
    /// This lock precedes the catalog's.
    watched: Mutex<BTreeMap<String, Watched>>,
}

/// A topic, with the settings on which the result of a get depends.
struct Watched {
    topic: Arc<Topic>,
    max_age_ms: Option<i64>,
}

impl Watched {
    fn is_like(&self, present: &Arc<Topic>) -> bool {
        Arc::ptr_eq(&self.topic, present)
            && present.keys_if_any().is_some()
            && self.max_age_ms == MaxAge::length_ms(present.first_log())
    }
}

impl KeyWaits {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            catalog: Arc::clone(catalog),
            watched: Mutex::default(),
        }
    }

    /// Replies with the record, or else with a view. Only then does the wait stay enlisted.
    pub(crate) fn attempt(&self, session: &Arc<Session>, wait: &KeyWait) -> Result<Reply> {
        // A topic that must be loaded is loaded here, so that this holds up no other wait.
        let mut topic = self.catalog.topic(&wait.topic)?;
        if let Some(number) = wait.number {
            topic = self.enlist(session, wait, number)?;
        }
        let reply = Self::look(session, &topic, wait);
        if !matches!(reply, Ok(Reply::NoRecordIn(_))) {
            let waiters = topic.signal().key_waiters();
            waiters.remove(session, wait.number.as_slice());
        }
        reply
    }

    /// Under the lock, a wait either gets the topic after a change, or is enlisted before [`Self::note_change`] examines that.
    fn enlist(&self, session: &Arc<Session>, wait: &KeyWait, number: u64) -> Result<Arc<Topic>> {
        let mut watched = self.watched.lock();
        let topic = self.catalog.topic(&wait.topic)?;
        topic.keys()?;
        let known = watched.get(&wait.topic);
        if !known.is_some_and(|known| known.is_like(&topic)) {
            let present = Watched {
                topic: Arc::clone(&topic),
                max_age_ms: MaxAge::length_ms(topic.first_log()),
            };
            if let Some(earlier) = watched.insert(wait.topic.clone(), present) {
                earlier.topic.signal().key_waiters().wake_all();
            }
        }
        let waiters = topic.signal().key_waiters();
        waiters.enlist(session, number, &wait.key);
        Ok(topic)
    }

    fn look(session: &Session, topic: &Topic, wait: &KeyWait) -> Result<Reply> {
        let (instance, view) = (topic.instance(), wait.view.as_ref());
        // The offsets of a later topic of this name mean other records.
        if view.is_some_and(|known| known.instance != instance) {
            let text = format!(
                "topic {} was deleted or got other partitions during the wait; wait again",
                wait.topic
            );
            return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
        }
        let found = latest(topic, session, &wait.key, Caller::Plain)?;
        // An I/O error can lose the record at `after`. The records that then reuse its offset, or lower ones, are new too.
        let log_index = topic.log_index_of(&wait.key);
        let numbered = log_index.try_into().unwrap_or(u32::MAX);
        let first_new =
            views::replaced_from(view, topic, numbered)?.min(wait.after.saturating_next());
        if let Some(record) = found.filter(|record| record.offset >= first_new) {
            return Ok(Reply::Found(Some(record)));
        }
        // An offset that no record has yet cannot be replaced.
        let log = &topic.logs()[log_index];
        let mut writers = Vec::new();
        if (Offset::ZERO..log.end_offset()).contains(&wait.after) {
            writers.push((numbered, views::last_writer(log)?));
        }
        Ok(Reply::NoRecordIn(View { instance, writers }))
    }

    /// Must follow each request that may delete or configure a topic, even a failed one. Most declarations change nothing, and
    /// wake nobody.
    pub(crate) fn note_change(&self, name: &str) {
        let mut watched = self.watched.lock();
        let is_outdated = watched.get(name).is_some_and(|known| {
            let present = self.catalog.find(name).ok().flatten();
            !present.is_some_and(|present| known.is_like(&present))
        });
        if is_outdated && let Some(earlier) = watched.remove(name) {
            earlier.topic.signal().key_waiters().wake_all();
        }
    }

    /// Forgets the waits of a session that have ended without their records.
    pub(crate) fn end(&self, session: &Session, numbers: &[u64]) {
        for topic in self.catalog.loaded() {
            topic.signal().key_waiters().remove(session, numbers);
        }
    }

    /// A session's connection has ended. If its process lives, it enlists its waits again with the next one.
    pub(crate) fn end_all(&self, session: &Session) {
        for topic in self.catalog.loaded() {
            topic.signal().key_waiters().remove_session(session);
        }
    }
}
