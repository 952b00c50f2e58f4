//! The atomic write that makes the sends of some *timers*, a store's sends for later, and changes their records.

use std::sync::Arc;

use super::TimerLog;
use super::pending::PendingTimer;
use crate::error::Result;
use crate::log::WriteDurability;
use crate::store::Message;
use crate::store::owner::space::Author;
use crate::store::owner::topics::Topic;
use crate::store::owner::unique::Outgoing;

impl TimerLog<'_> {
    /// Makes the sends of the claimed timers in `due`, apart from the unique ones that a job absorbs. The same write appends the
    /// `changes` to the timers' topic.
    pub(super) fn store_sends(
        &self,
        due: &[(Arc<Topic>, Vec<&PendingTimer>)],
        changes: &[Message],
        author: Author,
    ) -> Result<()> {
        let mut outgoing = Vec::new();
        for (topic, timers) in due {
            outgoing.extend(timers.iter().map(|timer| Outgoing {
                topic,
                record: &timer.record,
                is_unique: timer.is_unique,
            }));
        }
        // A job may depend on a plain send that is due at the same time.
        let stores_data = outgoing.iter().any(|one| !one.is_unique);
        let decision = outgoing.iter().any(|one| one.is_unique).then(|| {
            let uniques = &self.timers.uniques;
            uniques.decide(&outgoing, WriteDurability::Synced, stores_data)
        });
        let is_absorbed = |index| {
            decision
                .as_ref()
                .is_some_and(|decision| decision.absorbed.contains(&index))
        };
        let mut sends = Vec::new();
        let mut first = 0;
        for (topic, timers) in due {
            let kept = (first..)
                .zip(timers)
                .filter(|(index, _)| !is_absorbed(*index));
            let records = kept.map(|(_, timer)| &timer.record).collect();
            sends.push((Arc::clone(topic), records));
            first += timers.len();
        }
        sends.push((Arc::clone(&self.topic), changes.iter().collect()));
        self.timers.sends.store_own(&sends, author)
    }
}
