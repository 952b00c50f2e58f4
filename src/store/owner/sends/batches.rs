//! Checks the records that a write sends to one topic, assigns them to partitions, and divides them into batches.
//!
//! A batch is limited by the topic's `max.message.bytes`. In a *table*, which keeps the latest value of each key, batches are far
//! smaller, because a get must read and verify the whole batch of its record.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::format::builder::BatchBuilder;
use crate::log::{Log, WriteDurability};
use crate::store::Message;
use crate::store::owner::admission::Addition;
use crate::store::owner::receipts::PlannedSend;
use crate::store::owner::topics::{TABLE_BATCH_BYTES, Topic};
use crate::types::TimestampMs;

const BATCH_HEADER_BYTES: usize = 61;
/// The largest compressed batch of a table that saves a deferred send its sync.
const COMPRESSED_TABLE_BATCH_BYTES: usize = 32 << 10;

/// The records of one batch, each with its index in the write.
pub(crate) struct Chunk<'w> {
    /// The position of its partition among the topic's logs.
    pub(crate) log_index: usize,
    pub(crate) records: Vec<(usize, &'w Message)>,
    bytes: usize,
}

/// What a write sends to one topic.
pub(crate) struct Target<'w> {
    pub(crate) topic: Arc<Topic>,
    pub(crate) chunks: Vec<Chunk<'w>>,
    /// The log of the records without a key.
    unkeyed: usize,
    /// Whether it only deletes keys from a table.
    pub(crate) only_deletes: bool,
}

impl Chunk<'_> {
    /// The keys to which it gives a value.
    pub(super) fn keys_with_values(&self) -> impl Iterator<Item = &[u8]> {
        let with_values = self.records.iter().filter(|(_, one)| one.value.is_some());
        with_values.filter_map(|(_, one)| one.key.as_deref())
    }

    pub(crate) fn fill(&self, builder: &mut BatchBuilder, now: TimestampMs) -> Result<()> {
        self.records.iter().try_for_each(|(_, one)| {
            builder.push(
                one.timestamp.map_or(now, TimestampMs),
                one.key.as_deref(),
                one.value.as_deref(),
                one.header_refs(),
            )
        })
    }
}

impl<'w> Target<'w> {
    /// Divides the `records`, each of which comes with its index in the write.
    ///
    /// A send that is not synced is atomic only as one batch. So a table lets it exceed the usual batch size, if one batch results.
    pub(crate) fn new(
        topic: Arc<Topic>,
        records: impl Iterator<Item = (usize, &'w Message)> + Clone,
        durability: WriteDurability,
    ) -> Result<Self> {
        if durability != WriteDurability::Synced && topic.kind() == Some(TopicKind::Table) {
            let is_compressed = topic.first_log().compresses();
            let bytes_max = if is_compressed {
                COMPRESSED_TABLE_BATCH_BYTES
            } else {
                usize::MAX
            };
            let whole = Self::divide(Arc::clone(&topic), records.clone(), bytes_max)?;
            if whole.chunks.len() == 1 {
                return Ok(whole);
            }
        }
        Self::divide(topic, records, TABLE_BATCH_BYTES)
    }

    fn divide(
        topic: Arc<Topic>,
        records: impl Iterator<Item = (usize, &'w Message)>,
        table_batch_bytes: usize,
    ) -> Result<Self> {
        let config = topic.config();
        let name = topic.name();
        let Some(kind) = config.kind() else {
            return Err(Error::new(
                ErrorKind::InvalidConfig,
                format!("topic {name} has no kind; declare it with one before sending"),
            ));
        };
        let (is_table, limit) = (kind == TopicKind::Table, config.max_message_bytes as usize);
        // Compression can make a batch a little larger.
        let batch_bytes = (limit / 8 * 7).min(if is_table {
            table_batch_bytes
        } else {
            usize::MAX
        });
        let mut chunks = Vec::<Chunk<'_>>::new();
        let mut unkeyed = None;
        let mut only_deletes = is_table;
        // For each log, the index of the chunk that takes its next record.
        let mut open = vec![usize::MAX; topic.logs().len()];
        for (index, record) in records {
            let bytes = record.bytes();
            if bytes + BATCH_HEADER_BYTES > limit {
                let text = format!(
                    "record {index} takes {} bytes with its batch, and topic {name} allows {limit}; send less, or raise max.message.bytes",
                    bytes + BATCH_HEADER_BYTES
                );
                return Err(Error::new(ErrorKind::MessageTooLarge, text).at_record(index));
            }
            let log_index = match &record.key {
                Some(key) => topic.log_index_of(key),
                None if is_table => {
                    return Err(Error::invalid_record(format!(
                        "record {index} has no key, but topic {name} is a table; give it one"
                    ))
                    .at_record(index));
                }
                // These all go to one partition, so that they stay in order and share a batch.
                None => *unkeyed.get_or_insert_with(|| topic.next_unkeyed_log()),
            };
            only_deletes &= record.value.is_none();
            if chunks
                .get(open[log_index])
                .is_none_or(|chunk| chunk.bytes + bytes > batch_bytes)
            {
                open[log_index] = chunks.len();
                chunks.push(Chunk {
                    log_index,
                    records: Vec::new(),
                    bytes: BATCH_HEADER_BYTES,
                });
            }
            chunks[open[log_index]].records.push((index, record));
            chunks[open[log_index]].bytes += bytes;
        }
        Ok(Self {
            topic,
            chunks,
            unkeyed: unkeyed.unwrap_or(0),
            only_deletes,
        })
    }

    /// Drops the records with these indexes in the write.
    pub(crate) fn omit(&mut self, indexes: &BTreeSet<usize>) {
        for chunk in &mut self.chunks {
            let omitted = (chunk.records).extract_if(.., |(index, _)| indexes.contains(index));
            chunk.bytes -= omitted.map(|(_, record)| record.bytes()).sum::<usize>();
        }
        self.chunks.retain(|chunk| !chunk.records.is_empty());
    }

    /// Describes the batches for the write's *receipt*, the record by which a repeated call finds out whether it was stored already.
    pub(crate) fn plan(&self) -> PlannedSend {
        let logs = self.topic.logs();
        PlannedSend {
            topic: Arc::clone(&self.topic),
            unkeyed: logs[self.unkeyed].partition().partition,
            batches: self
                .chunks
                .iter()
                .map(|chunk| Arc::clone(&logs[chunk.log_index]))
                .collect(),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.bytes as u64).sum()
    }

    /// What it adds if it frees nothing.
    pub(crate) fn addition(&self) -> Addition<'_> {
        Addition {
            batches: self.chunks.len(),
            only_deletes: self.only_deletes,
            ..Addition::new(&self.topic, self.bytes())
        }
    }
}

/// The batches of a write in their order, each with its log.
pub(crate) fn chunks_of<'t, 'w>(
    targets: &'t [Target<'w>],
) -> impl Iterator<Item = (&'t Arc<Log>, &'t Chunk<'w>)> {
    targets.iter().flat_map(|target| {
        let chunks = target.chunks.iter();
        chunks.map(|chunk| (&target.topic.logs()[chunk.log_index], chunk))
    })
}
