//! The scripts that the simulation runs. Their `Debug` form is Rust, so a printed script can be pasted into a test.

use klog::Codec;

/// The number of logs without [`Mode::Logs`]: `t-0`, `t-1` and `u-0`.
pub(super) const LOGS: usize = 3;
/// The number of keys without [`Mode::Keys`].
pub(super) const KEYS: usize = 6;
/// The key of records that have none.
pub(super) const NULL_KEY: usize = 9_999_999;
/// The groups are `g` and `h`. The second one reads committed records.
pub(super) const GROUPS: [&str; 2] = ["g", "h"];
/// Each log has this many cursors in the owner and in the read-only manager. The second one reads committed records.
pub(super) const CURSORS: usize = 2;

/// A choice that holds for a whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// The program calls `tick`.
    Ticks,
    /// `klog.retention.on.roll`.
    OnRoll,
    /// `klog.on.corruption=salvage`.
    Salvage,
    /// `klog.read.mmap`.
    Mmap,
    /// `klog.append.mmap`.
    MappedAppends,
    /// A low `klog.max.open.files`.
    FewFiles,
    /// Every roll defers its sync.
    DeferRolls,
    /// `log.roll.ms` is a minute.
    RollByTime,
    /// Deleted files are removed without a delay.
    NoDeleteDelay,
    /// Each log directory, and the backup, has a small volume of its own.
    SmallDisks,
    /// `klog.dir.max.bytes`.
    DirLimit,
    /// Views hold the bytes that a truncation removes, so it must replace its segment with a copy.
    Pinned,
    /// The number of logs. Of every four, two belong to the topic `t`, one to `u` and one to `v`.
    Logs(usize),
    /// The number of different keys.
    Keys(usize),
    /// All logs are created in the first directory.
    OneDir,
    /// Segments, indexes, flushes and the cleaner's buffers have their default settings.
    Defaults,
    /// Blocks have 4 KiB, so that the reserve and [`Op::Limit`] have their real sizes.
    FullSize,
    /// A refused truncation is repeated once its cause is gone. Otherwise the owner restarts.
    Repeats,
    /// The run ends once all readers have caught up, without the checks of progress and bounds.
    ShortEnd,
    /// `klog.defaults`, until an [`Op::Switch`].
    Starts(Defaults),
    /// The topics state neither `retention.ms` nor `klog.on.full`, until an [`Op::Configure`].
    Unstated,
}

/// The value of `klog.defaults`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defaults {
    Unstated,
    Kafka,
}

/// How records are appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Via {
    Builder,
    Compressed,
    Codec(Codec),
    Encoded,
    /// As a follower replica appends: one batch for each record.
    Replica,
    /// The same, with a new producer for each batch.
    Producers,
    Appender,
    /// As `klog_append_many` does: the sync is a call of its own.
    Many,
    /// With an expected log end offset.
    Conditional,
    /// On the condition that the key of the first record is unchanged.
    IfKey,
    Idempotent,
    /// In the transaction of the producer with this id.
    Transaction(i64),
}

/// The records of an append. Their keys count up from `key`, and a size of 0 is a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Records {
    pub(super) count: usize,
    pub(super) key: usize,
    pub(super) size: usize,
    pub(super) age_ms: i64,
}

/// Appends to `logs` neighbouring logs in turn, with new keys each time, until one is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) logs: usize,
    pub(super) appends: usize,
    pub(super) records: Records,
    pub(super) via: Via,
    /// After each append the first group commits all but this many records.
    pub(super) lag: Option<i64>,
}

/// One read of stored batches, from this percentage of the offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fetch {
    pub(super) percent: i64,
    pub(super) max_bytes: usize,
    pub(super) is_committed: bool,
    pub(super) is_view: bool,
}

/// What a table is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Query {
    /// Gets each key.
    Get,
    Count,
    Iterate,
}

/// A query of the table of a log, or of its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lookup {
    pub(super) is_topic: bool,
    pub(super) query: Query,
}

/// What a consumer in another process does. A flag asks for a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    /// Starts if necessary, resumes, and reads up to this many records.
    Poll(usize),
    Refresh,
    /// Commits the position of its last poll.
    Commit(bool),
    PollAndCommit(usize, bool),
    /// It is killed.
    Exit,
}

/// Where a bit flips.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// This byte of a batch, which may be a marker or lie below the log start offset.
    Batch(usize),
    /// A file of the log whose name ends so.
    LogFile(&'static str),
    /// A checkpoint of its directory.
    Checkpoint(&'static str),
    /// The journal of its directory, after a power cut with this seed.
    Journal(u64),
}

/// One operation. The first number names a log, unless stated otherwise. An operation that makes no sense is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Op {
    /// Appends, and creates the log if necessary. The flag asks for a sync.
    Append(usize, Records, Via, bool),
    /// Appends atomically to up to five logs of its directory, and commits the end of the second log. The flag adds a false condition.
    Write(usize, Records, Option<usize>, bool),
    /// Sends the idempotent producer's last batch again.
    Retry(usize),
    /// Commits or aborts the transaction of a producer.
    EndTransaction(usize, i64, bool),
    /// Appends until the small disk is full or the limit is reached.
    Flood(usize),
    Stream(usize, Load),
    /// The first group commits the ends of all logs in one atomic write.
    CommitAll,
    /// Restarts the owner with this `klog.dir.max.bytes`, in MiB.
    Limit(u64),
    /// Restarts the owner with this `klog.defaults`. With the flag, only the first attempt to start states it.
    Switch(Defaults, bool),
    Roll(usize),
    Flush(usize),
    Checkpoint,
    /// A cursor of the owner reads up to this many records.
    Read(usize, usize, usize),
    /// The same in the read-only manager. The flag refreshes it first.
    Follow(usize, usize, usize, bool),
    /// The owner queries a table.
    LookUp(usize, Lookup),
    /// The same in the read-only manager. The flag refreshes it first.
    FollowTable(usize, Lookup, bool),
    /// The owner reads stored batches.
    Fetch(usize, Fetch),
    /// A group resumes, reads up to this many records and commits. The flag asks for a sync.
    Consume(usize, usize, usize, bool),
    /// The consumer of a group acts in its own process.
    Consumer(usize, usize, Act),
    /// Compares what the owner, the read-only manager and a new backup return.
    Compare,
    /// Milliseconds pass.
    Wait(i64),
    Tick,
    Retain(usize),
    /// The flag rolls first.
    Compact(usize, bool),
    /// Deletes this percentage of the offsets.
    DeleteRecords(usize, i64),
    /// Sets one key of the log's topic.
    Configure(usize, &'static str, &'static str),
    /// Keeps this percentage of the offsets.
    Truncate(usize, i64),
    /// Restarts the log at this percentage of its end offset.
    TruncateFully(usize, i64),
    /// Moves the log to the other directory, or cancels the move after this many steps.
    Move(usize, Option<u32>),
    Delete(usize),
    /// Backs up a directory. The flag overwrites logs that conflict.
    Backup(usize, bool),
    /// Stops the owner, and copies one log, or both directories, back from the backup.
    Restore(Option<usize>),
    /// Verifies a directory.
    Verify(usize),
    Restart,
    Kill,
    /// Cuts the power, with this seed for what survives.
    PowerCut(u64),
    /// Another program takes the free space of a directory, or of the backup for 2.
    Fill(usize),
    /// It releases the space.
    Free,
    /// States whether the owner's process can open files.
    Descriptors(bool),
    /// The next file system call fails with EIO.
    IoError,
    /// Stops the owner and flips a bit in the batch at this percentage of a log, or of the offsets log if there is no such log.
    /// The flag kills the owner.
    Corrupt(usize, usize, bool),
    /// The same anywhere else.
    Flip(usize, Target, usize, bool),
    /// Another thread appends and syncs, also inside an append or an atomic write. The flag makes it an atomic write.
    SecondWriter(usize, Records, bool),
    /// Erases a key.
    Erase(usize, usize),
    /// Backs up both directories, and removes the logs that they lack from the backup.
    Prune,
    /// The log is lost, and the copy of its interrupted move takes its place.
    Promote(usize),
}

/// A line of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Run(Op),
    /// Runs inside the last `Run`, once that has made this many more file system calls. If it ends first, runs after it.
    At(u32, Op),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Script {
    pub(super) modes: Vec<Mode>,
    pub(super) steps: Vec<Step>,
}

/// What an operation may overlap with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    /// Changes what the model holds.
    Change,
    /// Work of the owner that keeps the records, or deletes them by a rule.
    Upkeep,
    /// Reads in another process.
    Outside,
    /// Changes the machine.
    Fault,
    /// Stops the owner, or needs it to be idle.
    Alone,
}

impl Script {
    pub(super) fn logs(&self) -> usize {
        let count = |mode: &Mode| {
            if let Mode::Logs(count) = mode {
                Some(*count)
            } else {
                None
            }
        };
        self.modes.iter().find_map(count).unwrap_or(LOGS)
    }

    pub(super) fn keys(&self) -> usize {
        let count = |mode: &Mode| {
            if let Mode::Keys(count) = mode {
                Some(*count)
            } else {
                None
            }
        };
        self.modes.iter().find_map(count).unwrap_or(KEYS)
    }

    pub(super) fn defaults(&self) -> Defaults {
        let key = |mode: &Mode| {
            if let Mode::Starts(key) = mode {
                Some(*key)
            } else {
                None
            }
        };
        let stated = self.modes.iter().find_map(key);
        stated.unwrap_or(Defaults::Unstated)
    }
}

impl Via {
    pub(super) fn is_replication(self) -> bool {
        matches!(self, Self::Replica | Self::Producers)
    }
}

impl Step {
    pub(super) fn op(self) -> Op {
        let (Self::Run(op) | Self::At(_, op)) = self;
        op
    }
}

impl Op {
    pub(super) fn class(self) -> Class {
        match self {
            Self::Append(..)
            | Self::Retry(_)
            | Self::EndTransaction(..)
            | Self::Flood(_)
            | Self::SecondWriter(..)
            | Self::Erase(..)
            | Self::Stream(..)
            | Self::CommitAll
            | Self::Write(..)
            | Self::Consume(..)
            | Self::DeleteRecords(..)
            | Self::Configure(..)
            | Self::Truncate(..)
            | Self::TruncateFully(..)
            | Self::Delete(_) => Class::Change,
            Self::Roll(_)
            | Self::Flush(_)
            | Self::Checkpoint
            | Self::Read(..)
            | Self::Fetch(..)
            | Self::LookUp(..)
            | Self::Tick
            | Self::Retain(_)
            | Self::Compact(..)
            | Self::Move(..) => Class::Upkeep,
            Self::Follow(..)
            | Self::FollowTable(..)
            | Self::Consumer(..)
            | Self::Backup(..)
            | Self::Verify(_)
            | Self::Prune => Class::Outside,
            Self::Kill
            | Self::PowerCut(_)
            | Self::Fill(_)
            | Self::Free
            | Self::Descriptors(_)
            | Self::IoError
            | Self::Wait(_) => Class::Fault,
            Self::Compare
            | Self::Restore(_)
            | Self::Restart
            | Self::Limit(_)
            | Self::Switch(..)
            | Self::Flip(..)
            | Self::Promote(_)
            | Self::Corrupt(..) => Class::Alone,
        }
    }

    pub(super) fn is_backup(self) -> bool {
        matches!(self, Self::Backup(..) | Self::Prune)
    }

    pub(super) fn is_in_follower(self) -> bool {
        matches!(self, Self::Follow(..) | Self::FollowTable(..))
    }

    /// The log and the group whose position it may change.
    fn group(self) -> Option<(usize, usize)> {
        match self {
            Self::Consume(log, group, ..) | Self::Consumer(log, group, _) => Some((log, group)),
            Self::Write(_, _, consumed, _) => consumed.map(|log| (log, 0)),
            _ => None,
        }
    }

    /// Whether `inner` can run inside this operation. Two changes overlap only if their offsets tell the model their order.
    pub(super) fn admits(self, inner: Self) -> bool {
        let is_same = std::mem::discriminant(&self) == std::mem::discriminant(&inner)
            || self.is_backup() && inner.is_backup()
            || self.is_in_follower() && inner.is_in_follower();
        let commits_anywhere = |one, other: Self| {
            matches!(one, Self::Stream(..) | Self::CommitAll) && other.group().is_some()
        };
        if self.group().is_some() && self.group() == inner.group()
            || commits_anywhere(self, inner)
            || commits_anywhere(inner, self)
        {
            return false;
        }
        match (self.class(), inner.class()) {
            _ if matches!(
                self,
                Self::Compare | Self::Restore(_) | Self::Corrupt(..) | Self::Flip(..)
            ) =>
            {
                false
            }
            (_, class) if matches!(self, Self::Promote(_)) => class == Class::Fault,
            (Class::Change, _) if matches!(inner, Self::SecondWriter(..)) => match self {
                Self::Append(_, _, via, _) => {
                    !via.is_replication() && !matches!(via, Via::Conditional | Via::IfKey)
                }
                _ => matches!(self, Self::Write(..) | Self::EndTransaction(..)),
            },
            (_, Class::Fault) => true,
            (_, Class::Alone) => false,
            (_, Class::Outside) => !is_same,
            (Class::Upkeep | Class::Outside, _) => !(is_same && matches!(self, Self::Read(..))),
            _ => false,
        }
    }
}
