//! Finds the records of a program's write that a waiting job *absorbs*, so that they are not stored.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Writes;
use crate::error::Result;
use crate::log::WriteDurability;
use crate::store::Position;
use crate::store::owner::topics::Topic;
use crate::store::owner::unique::{Decision, Outgoing, check_unique};
use crate::store::owner::views;
use crate::store::protocol::{Call, RecordIndex, Reply, Write};

/// Whether a write consists of one record, and so stores nothing if that is absorbed.
pub(super) fn is_one_record(write: &Write) -> bool {
    matches!(&write.sends[..], [(_, records)] if records.len() == 1)
        && write.conditions.is_empty()
        && write.acks.is_empty()
        && write.timers.is_empty()
}

impl Writes {
    /// `topics` has the topic of each send.
    pub(super) fn decide_uniques<'a>(
        &'a self,
        write: &'a Write,
        topics: &'a [Arc<Topic>],
        durability: WriteDurability,
    ) -> Result<Decision<'a>> {
        let uniques: BTreeSet<_> = write.uniques.iter().collect();
        let mut outgoing = Vec::new();
        for (send, (topic, (_, records))) in topics.iter().zip(&write.sends).enumerate() {
            for (index, record) in records.iter().enumerate() {
                let is_unique = uniques.contains(&RecordIndex {
                    send,
                    record: index,
                });
                if is_unique {
                    check_unique(topic, record)?;
                }
                outgoing.push(Outgoing {
                    topic,
                    record,
                    is_unique,
                });
            }
        }
        let stores_data = !is_one_record(write);
        Ok(self.uniques.decide(&outgoing, durability, stores_data))
    }
}

/// The reply to a write whose only record is absorbed. If the job is not synced yet, the caller must learn of its loss as if it had sent it.
pub(super) fn absorbed_reply(
    topic: &Topic,
    decision: &Decision<'_>,
    call: Call<'_>,
) -> Result<Reply> {
    if let [job] = decision.absorbers[..]
        && call.wants_view
        && job.offset >= topic.logs()[job.log_index].published().durable_offset()
    {
        return Ok(Reply::Absorbed {
            offset: job.offset,
            stretch: views::after_append(topic, job.log_index)?,
        });
    }
    Ok(Reply::Stored(vec![Position::NONE]))
}
