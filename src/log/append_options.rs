//! The options and the result of an append.

use super::validation::Origin;
use crate::format::codec::Codec;
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

/// How durable the records are when an append returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum WriteDurability {
    /// They are in the page cache, as in Kafka, and survive a crash of the process.
    #[default]
    PageCache,
    /// They are synced to the disk, and survive power loss.
    Synced,
}

/// Whether an append may wait for a sync, its own or another thread's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) enum Blocking {
    #[default]
    Allowed,
    /// The append only writes to the page cache. If it needs more, it fails with WOULD_BLOCK and changes nothing.
    Refused,
}

/// How an append treats a leader epoch below the log's latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum LeaderEpochRule {
    /// The append fails with FENCED_LEADER_EPOCH, because it comes from a former leader.
    #[default]
    RefuseOlder,
    /// The append succeeds and removes the later epochs, as in Kafka's log (tests/spec/state.md 7.3).
    TakeAny,
}

/// The producer fields of the batch that an append builds from records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerStamp {
    /// The producer id, at least 0.
    pub id: ProducerId,
    /// Its epoch, at least 0.
    pub epoch: i16,
    /// The sequence number of the first record, at least 0.
    pub base_sequence: i32,
    /// Whether the records belong to its transaction.
    pub is_transactional: bool,
}

/// The end of a producer's transaction, as its coordinator writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnMarker {
    /// The producer id.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: i16,
    /// Whether the transaction is committed, not aborted.
    pub commit: bool,
    /// The coordinator's epoch. A marker with a lower coordinator epoch than the producer's last marker is fenced.
    pub coordinator_epoch: i32,
}

/// The options of an append.
#[derive(Clone, Copy, Debug, Default)]
pub struct AppendOptions {
    /// Where the batches come from, such as a client or the leader. If the caller passes records for klog to encode, it must be a client.
    pub origin: Origin,
    /// The producer of the records. Encoded batches have their own producer fields.
    pub producer: Option<ProducerStamp>,
    /// Appends only if this is the log end offset. Otherwise the error is LOG_END_MISMATCH, and carries the actual log end offset. With
    /// this, several writers can safely append records that depend on what they have read.
    pub expected_log_end: Option<Offset>,
    /// The version of the transaction protocol for the transaction markers in batches that the caller passes already encoded: 0, 1 or 2.
    /// A follower need not set it.
    pub txn_version: Option<i16>,
    /// The leader epoch that the batch gets. The default is the log's latest, or 0 if it has none. A follower passes the epoch of its
    /// leader, and batches of a later epoch are then not appended.
    pub leader_epoch: Option<LeaderEpoch>,
    /// How to treat a leader epoch below the log's latest.
    pub epoch_rule: LeaderEpochRule,
    /// The codec for records. The default is the topic's `compression.type`. It does not apply to encoded batches.
    pub codec: Option<Codec>,
    /// The compression level. The default is the topic's level if `compression.type` is this codec, and otherwise the codec's own.
    pub level: Option<i32>,
    /// How durable the records are when the append returns.
    pub durability: WriteDurability,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendResult {
    /// The first offset. It is -1 if nothing was appended, and for a follower's messages of magic 0 or 1, whose headers lack it.
    pub first_offset: Offset,
    /// The last offset, or -1 if nothing was appended.
    pub last_offset: Offset,
    /// The log start offset.
    pub log_start_offset: Offset,
    /// The time of the append if `message.timestamp.type` is `LogAppendTime`, and otherwise -1.
    pub log_append_time: TimestampMs,
    /// The largest timestamp, or -1 if there is none.
    pub max_timestamp: TimestampMs,
    /// The number of bytes written.
    pub bytes_appended: u64,
    /// The number of records.
    pub records: u32,
}
