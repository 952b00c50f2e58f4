//! The origin of an append, which decides who assigns the offsets and which checks apply. Implements the validation rules of
//! tests/spec/state.md 1.1.

/// The source of an append: Kafka's `AppendOrigin`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Origin {
    /// A producer that writes to the leader. The log assigns the offsets, and validates everything.
    #[default]
    Client,
    /// A follower that copies the batches of its leader. As in Kafka, a batch of an older leader epoch removes the later epochs
    /// from the leader epoch cache.
    Replication,
    /// A coordinator on the leader, which writes transaction markers and its own records. The log assigns the offsets.
    Coordinator,
    /// The leader of a Raft log, which has already assigned the offsets. Each batch must have the leader epoch of the append. If
    /// that epoch is older than the log's latest, the append is treated like a client's append with such an epoch.
    RaftLeader,
}

impl Origin {
    /// Whether the batches already have their offsets, which must then increase.
    pub(super) const fn has_assigned_offsets(self) -> bool {
        matches!(self, Self::Replication | Self::RaftLeader)
    }
}
