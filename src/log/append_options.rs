//! The options and the result of an append.

use super::validation::Origin;
use crate::format::codec::Codec;
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

/// When an append counts as stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum WriteDurability {
    /// When the operating system has it, as in Kafka: it survives a crash of the process.
    #[default]
    PageCache,
    /// When the disk has it: it survives a power cut.
    Synced,
}

/// Whether an append may wait for a sync, its own or another thread's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) enum Blocking {
    #[default]
    Allowed,
    /// It only writes to the page cache. If it needs more, it fails with WOULD_BLOCK and changes nothing.
    Refused,
}

/// What a leader epoch below the log's latest means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum LeaderEpochRule {
    /// FENCED_LEADER_EPOCH: an old leader writes.
    #[default]
    RefuseOlder,
    /// As Kafka's log: later epochs are forgotten (state.md 7.3).
    TakeAny,
}

/// Whose batch it is that records are appended as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerStamp {
    /// The producer, at least 0.
    pub id: ProducerId,
    /// Its epoch, at least 0.
    pub epoch: i16,
    /// Sequence of the first record, at least 0.
    pub base_sequence: i32,
    /// Whether the records belong to its transaction.
    pub is_transactional: bool,
}

/// The end of a producer's transaction, as its coordinator writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnMarker {
    /// The producer.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: i16,
    /// Whether the transaction is committed, not aborted.
    pub commit: bool,
    /// Epoch of the coordinator: one that is older than the last is fenced.
    pub coordinator_epoch: i32,
}

/// How to append.
#[derive(Clone, Copy, Debug, Default)]
pub struct AppendOptions {
    /// Who appends. Records that are not in batches yet are always a client's.
    pub origin: Origin,
    /// Whose batch the records are; ready batches say it themselves.
    pub producer: Option<ProducerStamp>,
    /// Appends only if this is the log end: LOG_END_MISMATCH, with the log end as its offset, if it is not. So several
    /// writers that each build on what they read are safe.
    pub expected_log_end: Option<Offset>,
    /// By which version of the transaction protocol markers among ready batches are written: 0, 1 or 2. A follower needs to
    /// say none.
    pub txn_version: Option<i16>,
    /// The leader epoch to stamp; `None` is the log's latest, 0 if it has none. For a follower, the epoch of its leader:
    /// batches of a later one are left out.
    pub leader_epoch: Option<LeaderEpoch>,
    /// What an epoch below the latest means.
    pub epoch_rule: LeaderEpochRule,
    /// How records are compressed; `None` is the topic's `compression.type`. Ready batches keep their own.
    pub codec: Option<Codec>,
    /// The codec's level; `None` is the topic's, where its `compression.type` is this codec, else the codec's default.
    pub level: Option<i32>,
    /// When the append counts as stored.
    pub durability: WriteDurability,
}

/// What an append did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendResult {
    /// First offset assigned; -1 if nothing was appended, and for a follower's batches of an old format, which do not say.
    pub first_offset: Offset,
    /// Last offset assigned; -1 if nothing was appended.
    pub last_offset: Offset,
    /// The first offset that can be read.
    pub log_start_offset: Offset,
    /// The time of the append if the topic's timestamps are that; else -1.
    pub log_append_time: TimestampMs,
    /// The largest timestamp; -1 for none.
    pub max_timestamp: TimestampMs,
    /// Bytes written.
    pub bytes_appended: u64,
    /// How many records.
    pub records: u32,
}
