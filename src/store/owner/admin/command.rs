//! The changes that the `klog` command makes to one topic of a store. It asks the process that owns the store, so that an application
//! can keep running. A *receipt* records a change that must not be made twice if the command has to send it again after a lost reply.

use std::sync::Arc;

use super::Administration;
use crate::config::{ConfigSet, TopicKind};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::Batch;
use crate::format::decoder::RecordDecoder;
use crate::log::{AppendOptions, Log, WriteDurability};
use crate::manager::CreateOptions;
use crate::store::Position;
use crate::store::owner::admission::{Addition, Permit, Proposal, admit, admit_at_once};
use crate::store::owner::receipts::{self, PlannedSend, Receipt, record_intent};
use crate::store::owner::space::Author;
use crate::store::owner::topics::{Topic, is_internal};
use crate::store::owner::write::effect_of_batch;
use crate::store::protocol::Admin;
use crate::store::protocol::receipt::Intent;
use crate::types::{Offset, TopicPartition};

impl Administration {
    /// Returns the position of an appended batch, or the new log start offsets after a deletion.
    pub(crate) fn change(
        &self,
        name: &str,
        change: &Admin,
        receipt: Receipt<'_>,
    ) -> Result<Vec<Position>> {
        if is_internal(name) {
            let text = format!(
                "{name} is internal to the store; change offsets with `klog groups`, and scheduled sends with `klog jobs`"
            );
            return Err(Error::new(ErrorKind::InvalidTopic, text));
        }
        // This comes first, because it may create the topic.
        if let &Admin::Create { partition } = change {
            self.create_partition(&TopicPartition::new(name, partition))?;
        }
        let topic = self.catalog.topic(name)?;
        let mut positions = Vec::new();
        match change {
            Admin::Create { .. } => {}
            &Admin::Append {
                partition,
                ref batch,
                only_deletes,
            } => {
                let (manager, log) = (self.context.manager(), self.log_of(name, partition)?);
                let mut addition = Addition::new(&topic, batch.len() as u64);
                let permit = if let Some(permit) =
                    admit_at_once(manager, Author::Sender, std::iter::once(addition))
                {
                    permit
                } else {
                    if topic.kind() == Some(TopicKind::Table) {
                        addition.effect = effect_of_batch(&topic, batch)?;
                        addition.only_deletes = only_deletes;
                    }
                    let proposal = Proposal {
                        author: Author::Sender,
                        additions: vec![addition],
                        effect: addition.effect,
                        is_atomic: false,
                    };
                    admit(manager, &proposal)?
                };
                let offset = append(&topic, &log, batch, receipt, &permit);
                // A failed append may have stored the records too.
                wake_key_waits(&topic, batch);
                let offset = offset?;
                positions.push(Position { partition, offset });
            }
            Admin::Configure { keys } => self.configure(name, keys)?,
            Admin::Reset { group, offsets } => {
                record_intent(receipt, Intent::Change)?;
                self.reset(&self.groups.named(&topic, group), offsets)?;
            }
            Admin::Skip { group, below } => self
                .groups
                .existing(&topic, group)?
                .lock()
                .skip_below(below)?,
            Admin::DeleteRecords { below } => {
                for &Position { partition, offset } in below {
                    let offset = self.delete_records(&self.log_of(name, partition)?, offset)?;
                    positions.push(Position { partition, offset });
                }
            }
        }
        // Any of these may give a waiting subscription its record, or a waiting send its space.
        topic.signal().wake();
        self.upkeep.space_changed();
        Ok(positions)
    }

    fn create_partition(&self, partition: &TopicPartition) -> Result<()> {
        let manager = self.context.manager();
        let _no_change = self.catalog.block_changes();
        if manager.log(partition).is_err() {
            manager
                .get_or_create_log(partition, &CreateOptions::default())?
                .flush()?;
            self.catalog.forget(&partition.topic);
        }
        Ok(())
    }

    /// Sets keys to their values, and deletes those without one.
    fn configure(&self, name: &str, keys: &[(String, Option<String>)]) -> Result<()> {
        let _no_change = self.catalog.block_changes();
        let mut set = ConfigSet::topic();
        let mut deleted = Vec::new();
        for (key, value) in keys {
            match value {
                Some(value) => set.set(key, value)?,
                None => deleted.push(key.as_str()),
            }
        }
        self.context
            .manager()
            .alter_topic_config(name, &set.topic_overrides()?, &deleted)
    }

    /// Returns the new log start offset.
    fn delete_records(&self, log: &Arc<Log>, below: Offset) -> Result<Offset> {
        let manager = self.context.manager();
        let start = manager.delete_records(log, below)?;
        // The operator expects the space at once, so the segments that lie wholly below the start are removed now.
        let bases: Vec<_> = log
            .segments()
            .iter()
            .map(|segment| segment.base_offset())
            .collect();
        let whole = bases
            .into_iter()
            .chain([log.end_offset()])
            .rfind(|base| *base <= start);
        // If retention or compaction is working on the log, the next pass frees the space.
        let _ = manager.remove_segments_below(log, whole.unwrap_or_default());
        Ok(start)
    }
}

/// Wakes the waits for the keys of an encoded batch, or all waits of the topic if the keys are unknown.
fn wake_key_waits(topic: &Topic, batch: &[u8]) {
    let waiters = topic.signal().key_waiters();
    if waiters.count() > 0 {
        match keys_with_values(batch) {
            Ok(keys) => waiters.wake_keys(keys.iter().map(Vec::as_slice)),
            Err(_) => waiters.wake_all(),
        }
    }
}

fn keys_with_values(batch: &[u8]) -> Result<Vec<Vec<u8>>> {
    let (batch, mut decoder) = (Batch::new(batch)?, RecordDecoder::new());
    let mut keys = Vec::new();
    decoder.begin(&batch)?;
    while let Some(record) = decoder.next(&batch)? {
        keys.extend(record.value.and(record.key).map(<[u8]>::to_vec));
    }
    Ok(keys)
}

/// Durably appends an encoded batch, and returns its first offset.
fn append(
    topic: &Arc<Topic>,
    log: &Arc<Log>,
    batch: &[u8],
    receipt: Receipt<'_>,
    permit: &Permit<'_>,
) -> Result<Offset> {
    let send = PlannedSend {
        topic: Arc::clone(topic),
        unkeyed: log.partition().partition,
        batches: vec![Arc::clone(log)],
    };
    let witness = receipt.map(|writer| receipts::witness(writer, vec![send], Vec::new()));
    let options = AppendOptions {
        durability: WriteDurability::Synced,
        ..AppendOptions::default()
    };
    let context = permit.append_context(&options, witness.as_deref());
    let appended = log.append_encoded(batch, &log.config(), context)?;
    Ok(appended.first_offset)
}
