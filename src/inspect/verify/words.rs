//! The consequence and the remedy of each kind of finding.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Words {
    pub(super) cost: &'static str,
    pub(super) mend: &'static str,
}

impl Words {
    /// Whether the finding is about a file that recovery derives from the batches.
    pub(super) fn is_of_derived_file(self) -> bool {
        matches!(self, REBUILT | ABORTED | STATE)
    }

    /// The same finding in a store, which has backups instead of replicas, and needs no broker.
    pub(super) fn in_store(self) -> Self {
        let mend = match self {
            UNDECODABLE => "a backup; `klog cat --skip-corrupt` reads the other records",
            ODD_OFFSETS => {
                "`klog repair`, which restores the offsets where the neighbouring batches prove them; otherwise a backup"
            }
            MISSING => "a backup of the segment or of the store",
            EPOCHS => "`klog repair`, which takes the epochs from the batches",
            NO_ID => "nothing to do; `klog adopt` adds the id if the store moves to a broker",
            GAP => "nothing to do, or a backup",
            _ => self.mend,
        };
        let cost = match self {
            ODD_OFFSETS => "reads fail here",
            NO_ID => "nothing: a store needs no topic id",
            _ => self.cost,
        };
        Self { cost, mend }
    }
}

pub(super) const REMOVED: Words = Words {
    cost: "these records are lost, the log may not open, and `klog copy` and `klog push --groups` do not replace a copy that has them",
    mend: "a backup of the segment or of the log; otherwise `klog repair`, which accepts the loss",
};
pub(super) const LOST_TAIL: Words = Words {
    cost: "reads fail here, and the log may not open; a broker truncates it at this batch, including later segments",
    mend: "a backup; otherwise `klog repair`, which drops only the corrupt batches, or truncates a replica",
};
pub(super) const MISSING_END: Words = Words {
    cost: "the synced records up to this offset are lost, and the log does not open; a broker gives their offsets out again",
    mend: "a backup of the log; otherwise `klog repair`, which accepts the loss",
};
pub(super) const NEEDS_RECOVERY: Words = Words {
    cost: "no synced record: a crash has left it, and the next start recovers the log",
    mend: "the next start, or `klog recover`",
};
pub(super) const UNMOUNTED: Words = Words {
    cost: "the logs of that disk are not served, and were not checked",
    mend: "mounting the disk; if it is lost, restoring a backup there",
};
pub(super) const PENDING: Words = Words {
    cost: "a broker or klog 0.2.0 would ignore the journal, and may lose these writes or parts of them",
    mend: "`klog recover`, or opening the directory with klog",
};
pub(super) const REJECTED: Words = Words {
    cost: "the last atomic writes before a crash may be lost or incomplete",
    mend: "`klog repair --apply`; then check the ends of the logs, and remove klog.journal.rejected",
};
pub(super) const UNDECODABLE: Words = Words {
    cost: "reads of this batch fail; its checksum matches, so it was written this way",
    mend: "a replica's copy of the log; `klog cat --skip-corrupt` reads the other records",
};
pub(super) const ODD_OFFSETS: Words = Words {
    cost: "reads fail here; a broker serves offsets twice or out of order",
    mend: "`klog repair`, which restores the offsets where the neighbouring batches prove them; otherwise a replica's copy of the log",
};
pub(super) const MAGIC: Words = Words {
    cost: "clients reject the batch and read no further",
    mend: "`klog repair`, which restores the magic",
};
pub(super) const MISSING: Words = Words {
    cost: "the records at these offsets are lost",
    mend: "a replica's copy of the log, or a backup of the segment",
};
pub(super) const REBUILT: Words = Words {
    cost: "lookups are wrong or slow until the index is rebuilt; no record is lost",
    mend: "`klog repair`, or deleting the index before the next start",
};
pub(super) const OLD_INDEX: Words = Words {
    cost: "nothing: lookups are correct",
    mend: "nothing to do",
};
pub(super) const ABORTED: Words = Words {
    cost: "a broker may show aborted records to read_committed consumers",
    mend: "`klog repair`, which rebuilds the transaction index",
};
pub(super) const STATE: Words = Words {
    cost: "a slower start: producer state is replayed from an older snapshot and the log",
    mend: "nothing to do, or `klog repair`",
};
pub(super) const EPOCHS: Words = Words {
    cost: "followers may get the wrong end offset for an epoch and truncate too much or too little",
    mend: "`klog repair`, which takes the epochs from the batches; otherwise a replica's copy of the log",
};
pub(super) const NO_ID: Words = Words {
    cost: "a Kafka 4 broker renames the log to -stray at startup; klog needs no topic id",
    mend: "a partition.metadata with the id from `kafka-topics.sh --describe`, or `klog adopt`",
};
pub(super) const STARTUP: Words = Words {
    cost: "a broker takes the directory offline or does not start",
    mend: "restoring or rewriting the file; `klog repair` rebuilds what the log determines",
};
pub(super) const FOREIGN: Words = Words {
    cost: "a broker does not start on this log directory; klog ignores the entry",
    mend: "moving it elsewhere; for lost+found, making a subdirectory of the mount point the log directory",
};
pub(super) const METADATA: Words = Words {
    cost: "the node does not start, or forgets topics and renames their partitions to -stray",
    mend: "restoring the metadata log from another node or a backup; `klog repair` does not change it",
};
pub(super) const STORE: Words = Words {
    cost: "the directory's size limit is unknown, so none applies",
    mend: "`klog config DIR --max-bytes SIZE`, or opening the directory with a limit",
};
pub(super) const PROPERTIES: Words = Words {
    cost: "the topic's stored configuration is unknown, so klog deletes none of its records",
    mend: "restoring the file from a backup, or setting the topic's configuration again",
};
pub(super) const WRITERS: Words = Words {
    cost: "no record is lost, but a group with a group file may get records again, `klog push` cannot prove that it pushed the same \
           records before, and verify cannot tell a lost segment from the gap of a truncation",
    mend: "nothing to do: the next writer replaces the file",
};
pub(super) const GROUP: Words = Words {
    cost: "no record is lost, but the group may resume at an earlier commit",
    mend: "nothing to do: the group's next commit repairs the file",
};
pub(super) const UNREADABLE: Words = Words {
    cost: "the data could not be checked, and the partition may not load",
    mend: "restoring the target of the link, the permissions or the disk",
};
pub(super) const SMALL: Words = Words {
    cost: "the file counts as empty, so whole logs are recovered at the next start",
    mend: "the next start, or `klog repair`",
};
pub(super) const IGNORED: Words = Words {
    cost: "only disk space: a broker ignores it",
    mend: "deleting it, if it is not needed",
};
pub(super) const QUARANTINE: Words = Words {
    cost: "only disk space; its records are no longer in the log",
    mend: "deleting it once its content is no longer needed",
};
pub(super) const LEFTOVER: Words = Words {
    cost: "nothing: the next start completes or undoes the operation",
    mend: "the next start, or `klog repair`",
};
pub(super) const GAP: Words = Words {
    cost: "nothing, if compaction or truncation caused it; otherwise these records are lost",
    mend: "nothing to do, or a replica's copy of the log",
};
pub(super) const SPARSE: Words = Words {
    cost: "lookups read the segment from its start; no record is lost",
    mend: "nothing to do if index.interval.bytes is large; otherwise deleting the index before the next start",
};
pub(super) const PREALLOCATED: Words = Words {
    cost: "nothing: the next start rebuilds the index",
    mend: "the next start, or `klog repair`",
};
pub(super) const ZERO_TAIL: Words = Words {
    cost: "nothing: the space was preallocated for appends",
    mend: "the next start, or `klog recover`",
};
pub(super) const UNSEEN: Words = Words {
    cost: "its checksum was verified, but its records were not decoded",
    mend: "nothing to do",
};
pub(super) const DUPLICATE: Words = Words {
    cost: "a broker does not start with two copies of a partition",
    mend: "comparing them with `klog ls`, and moving the outdated one out of the log directories",
};
pub(super) const UNNAMEABLE: Words = Words {
    cost: "no checkpoint can name this log, and a broker that loads it writes checkpoints that it cannot read",
    mend: "moving it out of the log directory",
};
pub(super) const INCOMPLETE: Words = Words {
    cost: "a restore lacks logs or records",
    mend: "the same `klog copy` again",
};
pub(super) const LOST_LOG: Words = Words {
    cost: "the partition's records are lost, and `klog copy` does not replace a copy that has them",
    mend: "restoring it from a backup; otherwise `klog repair`, which accepts the loss",
};
pub(super) const NOT_AS_LISTED: Words = Words {
    cost: "the backup is not as it was written, so a restore may lack records or mix two backups",
    mend: "fetching the backup again into an empty directory; otherwise deleting klog.inventory, which accepts it as it is",
};
pub(super) const UNLISTED: Words = Words {
    cost: "nothing for `klog copy`, which ignores it; opening this directory itself would use it",
    mend: "restoring with `klog copy`, or deleting it",
};
pub(super) const VANISHED: Words = Words {
    cost: "the partition's records are lost, unless it was deleted or moved on purpose",
    mend: "restoring it from a backup or a replica; otherwise `klog repair`, which accepts the loss",
};
pub(super) const ELSEWHERE: Words = Words {
    cost: "nothing if another log directory holds it; otherwise the broker starts it empty",
    mend: "verifying all of log.dirs, separated by commas; otherwise restoring it from a backup or a replica",
};
pub(super) const UNDER_WAY: Words = Words {
    cost: "nothing, if the running owner is changing the log; otherwise as much as after it stops",
    mend: "verifying again, or after the owner has stopped",
};
