//! All logs of one or several log directories: opening, listing, creating, closing.
//!
//! The manager owns the directories: their locks, clean-shutdown markers, checkpoints and `meta.properties`. A directory or a log
//! that cannot be opened is reported and left unchanged; everything else is served. Files that are not Kafka's are left alone.
//!
//! Invariants: a directory has one owning manager at a time, in this process and across processes. A directory gets its
//! clean-shutdown marker only if all its logs were shut down cleanly. A read-only manager owns nothing and writes nothing.
//! Implements tests/spec/manager.md 1-3 and 10.
//!
//! Directories that are marked `-stray` are left as they are.
//!
//! [`Manager`] only holds its parts. Each part keeps its state private and calls only the parts whose fields precede its own.
//!
//! docs/internals/locks.md has the lock order.
//!
//! | Part | Owns |
//! |---|---|
//! | `context.rs` | The file system, clock and broker configuration; whether the manager is closed |
//! | `schedule.rs`, `report.rs` | When each periodic task is due. The load report |
//! | `registry.rs` | The set of logs: current, future (the copy during a move) and failed |
//! | `dirs` | The log directories: their locks, checkpoints and deleted partitions |
//! | `cleaning.rs` | Which logs are being compacted, or have compaction paused. The cleaner's throttle |
//! | `sweep.rs` | No state of the logs. It removes the deleted segments and logs that are due, for a tick or after another call |
//! | `limit_warnings.rs` | Which warnings about limits the program has had |
//! | `retention.rs`, `on_roll.rs` | No state; it runs retention on a log. Which logs await retention |
//! | `topics` | Stored and effective topic configuration |
//! | `groups` | Committed offsets, and their correction when a log's records were replaced. A consumer's locked group files |
//! | `truncation.rs` | No state. It runs delete-records and truncation, in order with the checkpoints |
//! | `compaction` | The cleaner's metrics. It chooses the next log |
//! | `for_store/queues.rs` | What it has measured in the segments of a store's queues. It compacts them |
//! | `reclaim` | What earlier plans have learned about each log. It frees space for a write that has hit a limit or a full disk |
//! | `lifecycle` | No state of the logs. It creates, deletes, moves, reloads and closes them |
//!
//! `startup` loads the directories and builds the registry, and `tasks.rs` runs a *tick*: one run of the periodic tasks that are due.
//! `obstacles.rs` explains why a limit does not hold. `for_store` has all code that only a store's logs need.
//!
//! Terms that the parts share:
//!
//! - A *program* is an application that owns its topics and stores their configuration. A *command* is one run of a tool. A *store* is
//!   klog's layer of queues, tables and histories on top of a manager.
//! - A *rule*, such as `has_prompt_upkeep`, is a flag that the configuration derives. `src/config/rules.rs` describes each.
//! - The *headroom* and the *reserve* are space that appends must leave free. An *essential* change, such as a commit, may use them. The
//!   *rank* of a write says how much of them it may use.
//! - *Upkeep* is the work that klog starts by itself: rolls, checkpoints, retention and compaction.
//! - A file is *spilled* if it is kept in memory because the disk is full. Only files that can be rebuilt, such as indexes, are.
//! - A log is *managed* if the passes of retention and compaction over all logs include it. A log that klog has only found on disk is
//!   *unmanaged* until its topic gets a configuration.
//! - A *replica* is a log whose high watermark the program moves. In any other log the high watermark follows the log end offset.
//! - A *move* copies a log into a future log in another directory, and then swaps the two. The *swap lock* is held exclusively for that
//!   swap and for the close. A thread that shares the lock *blocks swaps*, so that every log stays open and in its directory.

mod api;
mod atomic;
mod cleaning;
mod compaction;
mod context;
mod dirs;
mod for_store;
mod groups;
mod lifecycle;
mod limit_warnings;
mod obstacles;
mod on_roll;
mod opening;
mod reclaim;
mod registry;
mod report;
mod retention;
mod schedule;
mod startup;
mod stats;
mod sweep;
mod tasks;
mod topics;
mod truncation;
mod write_batch;
mod write_queue;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::config::Resolved;
use crate::error::{Error, Result};
use crate::format::meta_properties::MetaProperties;
use crate::io::{Clock, FileSystem, RealFs, SystemClock};
use crate::log::Custody;
use crate::types::TopicPartition;

pub use crate::cleaner::erase::Erased;
use cleaning::Cleaning;
use compaction::Compaction;
pub use compaction::{CleanOptions, CleanedLog, CleanerGauges, Roll, Uncleanable, total};
pub use context::Access;
use context::Context;
use dirs::Dirs;
pub use dirs::MissingDir;
pub(crate) use dirs::{
    ForeignCheckpoint, History, PresentLogs, ReplicaList, accept_missing_logs, check_restored,
    check_topic_case, count_files, empty_mount_points, has_moved, link_siblings, missing_logs,
    read_incomplete, read_stored_limit, recreate_lost_log, remove_tree, take_into_use,
};
#[doc(hidden)]
pub use dirs::{check_all_named, check_mounted, lost_logs};
pub(crate) use for_store::needed::Standing;
pub(crate) use for_store::notes::Noted;
use for_store::queues::Queues;
pub(crate) use for_store::queues::SEGMENT_OVERHEAD;
pub(crate) use for_store::store_file::read_store_file;
use groups::Groups;
pub use groups::{GroupOffset, OffsetReset};
use lifecycle::Lifecycle;
pub use lifecycle::{Adopted, CreateOptions};
use limit_warnings::LimitWarnings;
use on_roll::OnRoll;
pub use opening::{DirOpening, LogOpening, OpenProgress};
use reclaim::Reclaim;
pub(crate) use reclaim::{TopicNeed, why_records_stay};
use registry::Registry;
use report::Report;
use retention::Retention;
pub use retention::{Pass, Retained};
use schedule::Schedule;
pub use schedule::Task;
pub use stats::{DirStats, Snapshot};
use sweep::Sweep;
pub use tasks::TickResult;
use topics::Topics;
pub use topics::{BrokerTopic, stored_log_id};
pub(crate) use topics::{BrokerView, StoredTopics};
use truncation::Truncations;
pub use write_batch::WriteBatch;
pub(crate) use write_queue::{Queued, WriteQueue};

/// How a manager is opened.
#[derive(Clone, Debug)]
pub struct ManagerOptions {
    /// The log directories. Relative paths are resolved against the working directory at startup.
    pub dirs: Vec<PathBuf>,
    /// What to do about a directory that does not exist.
    pub missing_dir: MissingDir,
    /// Whether the manager owns the directories or only reads them.
    pub access: Access,
    /// The configuration.
    pub config: Arc<Resolved>,
    /// The file system of the directories.
    pub fs: Arc<dyn FileSystem>,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// Threads that load and close logs, for each directory; `None` is `num.recovery.threads.per.data.dir`. With 0
    /// the calling thread does all of it.
    pub recovery_threads: Option<usize>,
    /// The broker epoch for the clean-shutdown marker; -1 for none.
    pub broker_epoch: i64,
    /// Where the high watermarks of the logs come from.
    pub high_watermarks: HighWatermarks,
    /// Lets another thread watch the progress of startup.
    pub progress: Option<Arc<OpenProgress>>,
}

/// Where the high watermarks of the logs come from (manager.md 7.7).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum HighWatermarks {
    /// Each follows its log end offset, because there is only one replica.
    #[default]
    FollowEnd,
    /// From `replication-offset-checkpoint` at startup. From then on the caller moves them, as a broker does.
    FromCheckpoint,
}

impl ManagerOptions {
    /// Options for existing directories on the real file system, with the system clock.
    #[must_use]
    pub fn new(dirs: Vec<PathBuf>, config: Arc<Resolved>) -> Self {
        Self {
            dirs,
            missing_dir: MissingDir::Refuse,
            access: Access::Own,
            config,
            fs: Arc::new(RealFs),
            clock: Arc::new(SystemClock),
            recovery_threads: None,
            broker_epoch: -1,
            high_watermarks: HighWatermarks::FollowEnd,
            progress: None,
        }
    }
}

/// The logs of one or several log directories.
pub struct Manager {
    schedule: Schedule,
    context: Arc<Context>,
    report: Report,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    retention: Arc<Retention>,
    topics: Arc<Topics>,
    groups: Arc<Groups>,
    truncations: Truncations,
    compaction: Arc<Compaction>,
    reclaim: Arc<Reclaim>,
    lifecycle: Lifecycle,
}

/// The lower parts during startup. The constructor of each higher part takes the ones that it calls.
struct LowerParts {
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    limit_warnings: Arc<LimitWarnings>,
    retention: Arc<Retention>,
    on_roll: Arc<OnRoll>,
}

/// A log that could not be opened. Its directory is unchanged.
#[derive(Clone, Debug)]
pub struct FailedLog {
    /// Its topic and partition.
    pub partition: TopicPartition,
    /// Whether it is the current log or a future log.
    pub role: Role,
    /// Its directory.
    pub dir: PathBuf,
    /// Why it could not be opened.
    pub error: Error,
}

/// The role of a log in its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The log that is served.
    Current,
    /// The copy that a move creates in another directory, marked `-future`.
    Future,
}

/// What startup has repaired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenCounts {
    /// Segments that were recovered.
    pub segments_recovered: u64,
    /// Bytes that were truncated.
    pub bytes_truncated: u64,
    /// Segments whose indexes were rebuilt.
    pub indexes_rebuilt: u64,
}

/// A log directory as it is now.
#[derive(Clone, Debug)]
pub struct DirInfo {
    /// Its path.
    pub path: PathBuf,
    /// The error that took it offline.
    pub failure: Option<Error>,
    /// The content of its `meta.properties`.
    pub meta: MetaProperties,
    /// Whether its previous owner shut down cleanly.
    pub was_clean: bool,
}

impl Manager {
    /// Opens the directories and every log in them, repairs the files that a crash left and recovers unflushed records. A
    /// log or directory that cannot be opened is reported and left unchanged; the rest is served. With
    /// [`Access::ReadOnly`] only this manager sees the repairs.
    ///
    /// This starts no thread. **The caller must call [`Self::tick`], or start a [`Background`](crate::Background):** otherwise appends
    /// are not synced in the background, and a quiet log is neither retained nor compacted. [`Application`](crate::Application) does so.
    pub fn open(options: ManagerOptions) -> Result<Self> {
        Self::open_with(options, Custody::Quarantine)
    }

    /// Opens directories that another process may own, as with [`Access::ReadOnly`] whatever `options.access` is, but can commit
    /// offsets. It writes one small file in the partition directory for each group that it resumes or commits, and locks that
    /// until the close. Any other consumer of that group and partition gets BUSY. A cursor at the log end refreshes its log.
    pub fn open_consumer(options: ManagerOptions) -> Result<Self> {
        let (fs, access) = (Arc::clone(&options.fs), Access::ReadOnly);
        let manager = Self::open(ManagerOptions { access, ..options })?;
        manager.lifecycle.refresh_for_cursors();
        Ok(manager.into_consumer(fs))
    }

    /// As [`Self::open`], for a command that works on some `logs`. Recovery removes no record from another log: if that is
    /// corrupt, it fails to load with CANCELLED. Closing does no maintenance on the committed offsets.
    #[doc(hidden)]
    pub fn open_for(options: ManagerOptions, logs: &[TopicPartition]) -> Result<Self> {
        let logs = Arc::new(logs.iter().cloned().collect());
        Self::open_with(options, Custody::Only(logs))
    }

    /// Lets a read-only manager commit, through `fs`.
    pub(crate) fn into_consumer(self, fs: Arc<dyn FileSystem>) -> Self {
        self.groups.enable_consumer(fs);
        self
    }

    /// As [`Self::open`], with another destination for the bytes that recovery removes. `Custody` names that destination, and the logs from
    /// which recovery may remove bytes.
    pub(crate) fn open_with(mut options: ManagerOptions, custody: Custody) -> Result<Self> {
        let mut report = Report::default();
        if options.access == Access::ReadOnly {
            // A read-only manager cannot replay the journal of a crashed owner. It reads through a file system that shows the result
            // instead.
            let (fs, findings) = crate::log::with_writes_completed(&options.fs, &options.dirs)?;
            options.fs = fs;
            report.extend(findings);
        }
        let context = Arc::new(Context::new(&options, custody));
        let (registry, dirs, stored) = startup::load(&mut options, &context, &mut report)?;
        let broker = &options.config.broker;
        let schedule = Schedule::new(broker, context.clock().monotonic());
        let cleaning = Arc::new(Cleaning::new(&context, broker));
        let limit_warnings = LimitWarnings::new(&options.config, &context);
        let dirs = Arc::new(dirs);
        let sweep = Sweep::new(&options.config, &context, &registry, &dirs);
        let runs_upkeep = options.config.runs_upkeep();
        let retention = Retention::new(&context, &cleaning, &limit_warnings);
        let lower = LowerParts {
            on_roll: OnRoll::new(
                runs_upkeep,
                &limit_warnings,
                &retention,
                &sweep,
                &cleaning,
                &context,
            ),
            retention,
            context,
            registry,
            dirs,
            cleaning,
            limit_warnings,
        };
        let topics = Arc::new(Topics::new(&lower, &options, stored));
        let groups = Arc::new(Groups::new(&lower, &topics));
        let truncations = Truncations::new(&lower, &groups);
        let lifecycle = Lifecycle::new(&lower, &topics, &groups, &options);
        // The loaded logs can be prepared for serving only now that the parts which they call exist.
        lifecycle.admit_loaded(&mut report)?;
        let compaction = Arc::new(Compaction::new(&lower, &topics, &groups));
        Ok(Self {
            reclaim: Reclaim::new(&lower, &topics, &compaction, Queues::new(&lower, &groups)),
            compaction,
            context: lower.context,
            report,
            schedule,
            registry: lower.registry,
            dirs: lower.dirs,
            cleaning: lower.cleaning,
            topics,
            groups,
            truncations,
            retention: lower.retention,
            lifecycle,
        })
    }
}

impl fmt::Debug for Manager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Manager");
        fields.field("dirs", &self.dirs).finish_non_exhaustive()
    }
}
