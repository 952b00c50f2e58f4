//! The handle of a topic.

use super::{Store, Subscription};
use crate::error::Result;
use crate::service::Patience;
use crate::store::owner::dead_letters_of;
use crate::store::protocol::{Call, RecordIndex, Reply, Request, Write, unexpected_reply};
use crate::store::{Delivery, Message, Position, SubscribeOptions};

/// A topic of a store, by name. It is thread-safe.
#[derive(Clone, Debug)]
pub struct Topic {
    pub(super) store: Store,
    pub(super) name: String,
}

impl Store {
    /// The topic of this name, which need not exist.
    #[doc(hidden)]
    pub fn named(&self, name: &str) -> Topic {
        Topic {
            store: self.clone(),
            name: name.to_owned(),
        }
    }
}

impl Topic {
    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sends one record.
    pub fn send(&self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Result<Position> {
        self.send_all(vec![Message::new(key, value)], &Patience::ENDLESS)?
            .pop()
            .ok_or_else(unexpected_reply)
    }

    /// Stores all records or none, durably, and returns their positions.
    ///
    /// Waits while the store is full. Fails with LOG_FULL, or NO_SPACE for a full disk, at the timeout, and at once if no consumer
    /// or expiry can free space. After OUTCOME_UNKNOWN the records may be stored; after any other error they are not.
    pub fn send_all(
        &self,
        records: Vec<Message>,
        patience: &Patience<'_>,
    ) -> Result<Vec<Position>> {
        let request = Request::Write(Write {
            sends: vec![(self.name.clone(), records)],
            ..Write::default()
        });
        self.store
            .write(Call::of(&request), patience)
            .inspect(|positions| self.store.own_sends().add(&self.name, positions))
    }

    /// Stores a job in a queue, unless one of its key is still to start: waiting or delayed in every group. Returns whether it has
    /// stored it. Either way, a job of that key will start after the call.
    ///
    /// A running or dead job does not count, and in doubt the record is stored. The call waits and fails as [`Self::send_all`] does.
    pub fn send_unique(&self, record: Message, patience: &Patience<'_>) -> Result<bool> {
        let request = Request::Write(Write {
            sends: vec![(self.name.clone(), vec![record])],
            uniques: vec![RecordIndex { send: 0, record: 0 }],
            ..Write::default()
        });
        let positions = self.store.write(Call::of(&request), patience)?;
        Ok(positions != [Position::NONE])
    }

    /// Returns the latest record of a key in a table or a history.
    pub fn get(
        &self,
        key: impl Into<Vec<u8>>,
        patience: &Patience<'_>,
    ) -> Result<Option<Delivery>> {
        match self.store.call(
            &Request::Get {
                topic: self.name.clone(),
                key: key.into(),
            },
            patience,
        )? {
            Reply::Found(found) => Ok(found),
            _ => Err(unexpected_reply()),
        }
    }

    /// Subscribes in order, with the default options.
    pub fn subscribe(&self, group: &str) -> Result<Subscription> {
        self.subscribe_with(
            Some(group),
            &SubscribeOptions::default(),
            &Patience::ENDLESS,
        )
    }

    /// Subscribes from the position of a group, which is created if necessary, or as a plain reader. A group has one active member,
    /// or any number of workers, and fails with BUSY if it is in use the other way.
    pub fn subscribe_with(
        &self,
        group: Option<&str>,
        options: &SubscribeOptions,
        patience: &Patience<'_>,
    ) -> Result<Subscription> {
        Subscription::open(self, group, options, patience)
    }

    /// Deletes a group, so that a queue no longer keeps records for it. Its dead letters stay, and its subscriptions fail with CLOSED.
    pub fn delete_group(&self, group: &str, patience: &Patience<'_>) -> Result<()> {
        self.store
            .call(
                &Request::DeleteGroup {
                    topic: self.name.clone(),
                    group: group.to_owned(),
                },
                patience,
            )
            .map(drop)
    }

    /// The dead-letter queue of a group, which its first worker creates. A dead letter has the headers `klog.topic`, `klog.partition`,
    /// `klog.offset`, `klog.attempts` and `klog.error`.
    #[must_use]
    pub fn dead_letters(&self, group: &str) -> Self {
        self.store.named(&dead_letters_of(&self.name, group))
    }

    /// Puts the dead letters of a group back for its workers, and returns their number.
    pub fn requeue(&self, group: &str, patience: &Patience<'_>) -> Result<u64> {
        match self.store.call(
            &Request::Requeue {
                topic: self.name.clone(),
                group: group.to_owned(),
            },
            patience,
        )? {
            Reply::Count(count) => Ok(count),
            _ => Err(unexpected_reply()),
        }
    }
}
