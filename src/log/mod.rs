//! One partition's log. Implements tests/spec/log.md 1 and 3-10.
//!
//! An append that has returned is visible to readers and survives a crash of the process. A failed append changes nothing. Flushed
//! records survive power loss.
//!
//! A [`Log`] consists of parts, each of which calls only those above it in the table. `api` has the methods of `Log`.
//! docs/internals/locks.md has the lock order.
//!
//! | Part | Type | Owns |
//! |---|---|---|
//! | `dir` | `DirHealth`, `Shared` | What logs share: whether a directory is offline or full, its checkpoint files and journal, events, requests for syncs, and spilled files |
//! | `local.rs` | `LocalLog` | The partition directory, configuration, topic id and cached identity; whether the log is open, closed or deleted |
//! | `published` | `Published` | What readers see: the segment list, log start offset, log end, watermarks, recovery point, truncation counter and recent truncations. The readers that wait for a change |
//! | `read` | `Reader` | The check that the transaction indexes agree with the segments |
//! | `writer` | `Writer` | The append lock, and under it the active segment, producers, leader epochs, what is still unsynced (`SyncState`) and the check of the size limits |
//! | `flush` | `Flusher` | The flush lock, group commit, the time of the last flush, an unsynced `klog.properties` |
//! | `read_only` | `Refresher` | What the last refresh of a read-only log saw |
//! | `key_files.rs` | `KeyFiles` | Whether the log has files of a key index, and may write them |
//! | `remove` | `Remover` | The `.deleted` files that await removal, and the rest of a change that failed halfway. It runs retention, truncation and the cleaner's swap |
//!
//! `load`, `redo`, `salvage` and `validation` keep no state between calls. A log calls up to its manager only through the traits in
//! `api/link.rs`, with no lock held.
//!
//! # Terms
//!
//! These terms are klog's own, and are used throughout `src/log`.
//! - The *manager* opens the logs of a set of log directories, like Kafka's `LogManager`. A *store* is klog's API for applications.
//! - The process that writes a log is its *owner*. Another process can open the log *read-only*, and *refreshes* it to see the owner's
//!   changes.
//! - An *atomic write* appends to several logs, all or nothing. It is first written to the *journal*, the write-ahead log of the log
//!   directory, which `redo` replays after a crash.
//! - A log's *identity* shows whether an offset still refers to the same record. It consists of the topic id, a random *log id* in
//!   `klog.properties`, and the *writer history* (`klog.writers`), which records where appends resumed after startup or a truncation.
//! - The *manifest* is a file that lists the segments which must exist, so that loading notices a lost one.
//! - A *deferred roll* starts a new segment before the old one is synced. The *roll marker* file tells recovery about such segments.
//! - A deleted segment is first *retired*: its files are renamed to `.deleted`. A *swap* replaces segments with the cleaner's new ones.
//! - *Derived* files, such as indexes, can be rebuilt from the records. On a full disk the owner may *spill* them: keep them in memory.
//! - A log directory keeps a *reserve* of space for the writes that free space. A write's *rank* says how much of it the write may use,
//!   and an *essential* write may use all. A log's *demand* is the space that is kept free for its maintenance (`api/space.rs`).
//! - The *key index* finds the latest record of a key.
//! - To *salvage* a segment is to rewrite it without its corrupt batches.
//! - A *finding* is a line of the report that loading produces.

mod api;
mod append_options;
mod corruption_rules;
mod counters;
mod cursor;
mod dir;
mod epoch_file;
mod flush;
pub(crate) mod group_files;
mod identity;
pub(crate) mod key_files;
mod load;
mod local;
pub(crate) mod lock_order;
pub(crate) mod manifest_file;
mod marker_file;
mod producer_log;
mod properties;
mod published;
mod read;
mod read_only;
mod redo;
mod remove;
mod replay;
mod report;
mod salvage;
mod segments;
mod validation;
pub(crate) mod verdict;
mod writer;
mod writer_history;

use std::path::Path;
use std::sync::Arc;

use crate::config::LogConfig;
use crate::error::Result;
use crate::format::uuid::Uuid;
use crate::types::{TimestampMs, TopicPartition};

pub(crate) use api::{
    Admitted, AppendContext, Consumers, LogListener, Losses, Need, Outcome, OwnerDirs,
    Precondition, Refusal, Refused, WriteItem, write_atomically,
};
pub use api::{CopyStep, Frozen, LastOfProducer, LastOfProducers, LogInfo, SegmentInfo};
pub(crate) use append_options::Blocking;
pub use append_options::{
    AppendOptions, AppendResult, LeaderEpochRule, ProducerStamp, TxnMarker, WriteDurability,
};
pub(crate) use corruption_rules::{CorruptionRules, Custody};
pub use counters::LogCounts;
pub use cursor::{ControlRecords, Cursor, CursorOptions, RecordSlice};
pub(crate) use cursor::{CursorBuffers, RecordSink, SharedTruncations};
pub(crate) use dir::spill::has_spilled;
pub use dir::{DirHealth, Event, EventKind, FlushStats, NewDirEntry};
pub(crate) use dir::{
    EventListener, Monitor, Shared, SyncRequests, Urgency, Wake, note_atomic_writes,
};
pub(crate) use flush::FlushGroup;
pub use load::{HighWatermark, LoadOptions, RecoveryProgress, SpareThreads};
pub(crate) use load::{
    check_link, copy_quarantine, incomplete_snapshots, missing_tail, open_all, remove_snapshots,
    settle_swaps, start_marker, truncate_at_loss,
};
pub use local::LogPlace;
pub use producer_log::Shutdown;
pub(crate) use properties::PropertiesFile;
pub use published::{Condition, LogEnd, WaitKind, Watermarks};
pub(crate) use published::{Enlisted, Version, Watch};
pub use read::{FirstBatch, Isolation, ReadCut, ReadOptions, ReadResult, TimeTarget, View};
pub(crate) use read_only::FileVersion;
pub use read_only::{Refreshed, Stored};
pub(crate) use redo::{check_journal, complete_writes, read_if_idle, with_writes_completed};
pub use remove::{Deleted, RetentionVerdict, TruncationCount};
pub(crate) use remove::{Holder, Removal};
pub(crate) use replay::TxnReplay;
pub use report::{Finding, FindingKind, LoadNotes, escape, shell_word};
pub(crate) use salvage::{Salvage, is_filler, proven_end};
pub use segments::SegmentList;
pub(crate) use segments::with_limits;
pub use validation::Origin;
pub(crate) use writer::Slack;
pub(crate) use writer::Witness;
pub use writer::{RollInput, RollReason, should_roll};
pub(crate) use writer_history::{copy_writer_history, read as read_writer_history};

use api::Link;
use counters::LogCounters;
use dir::spill::{self, SpillFs};
use flush::Flusher;
use key_files::KeyFiles;
use load::{Loaded, Source};
use local::LocalLog;
use published::Published;
use read::Reader;
use read_only::Refresher;
use remove::Remover;
use writer::Writer;

/// An open log. It is thread-safe: appends are serialized, and reads take no lock.
#[derive(Debug)]
pub struct Log {
    local: Arc<LocalLog>,
    published: Arc<Published>,
    reader: Reader,
    writer: Arc<Writer>,
    flusher: Arc<Flusher>,
    remover: Remover,
    /// Present if the log is read-only.
    refresher: Option<Box<Refresher>>,
    key_files: KeyFiles,
    link: Link,
    counters: LogCounters,
}

impl LogPlace {
    fn source<'a>(&'a self, dir: &'a Arc<Path>, options: &'a LoadOptions) -> Source<'a> {
        Source {
            fs: &self.fs,
            clock: &*self.clock,
            dir,
            options,
            rules: self.health.shared().corruption(),
            has_lost_log_starts: self.health.has_lost_log_starts(),
        }
    }
}

impl Log {
    /// Loads the log in an existing directory, recovering it if necessary.
    #[doc(hidden)]
    pub fn open(mut place: LogPlace, options: &LoadOptions) -> Result<(Self, LoadNotes)> {
        let dir: Arc<Path> = place.dir.as_path().into();
        let fs = Arc::new(SpillFs::new(place.fs, &place.health, &dir));
        place.fs = fs.clone();
        let load = || load::load(place.source(&dir, options));
        // An existing log must open even on a full disk, so loading it may spill files to memory. A new log may not.
        let mut loaded = match options.new_name {
            Some(_) => load(),
            None => spill::allow(load).inspect_err(|_| fs.discard(&dir)),
        }?;
        let retired = std::mem::take(&mut loaded.retired);
        let (log, notes) = Self::assemble(place, dir, Some(fs), options, loaded);
        // Computing the last stable offset may read the log. `assemble` cannot report a failure of that read, so it is repeated here.
        log.writer.lock().check_stable_offset()?;
        for base in retired {
            log.remover.remove_later(base);
        }
        Ok((log, notes))
    }

    /// Opens a log read-only, in a directory that another process may own. `place.fs` is only read from.
    #[doc(hidden)]
    pub fn follow(place: LogPlace, options: &LoadOptions) -> Result<(Self, LoadNotes)> {
        let options = &LoadOptions {
            progress: None,
            ..options.clone()
        };
        let dir: Arc<Path> = place.dir.as_path().into();
        let (loaded, seen) = read_only::load(place.source(&dir, options))?;
        let (mut log, notes) = Self::assemble(place, dir, None, options, loaded);
        let refresher = Refresher::new(&log.local, &log.published, &log.writer, options, seen);
        log.refresher = Some(Box::new(refresher));
        // The owner may have changed the log while it was being loaded.
        match log.refresh(None)? {
            Refreshed::UpToDate => Ok((log, notes)),
            Refreshed::Gone => Err(read_only::gone(&log.dir())),
        }
    }

    fn assemble(
        place: LogPlace,
        dir: Arc<Path>,
        spill_fs: Option<Arc<SpillFs>>,
        options: &LoadOptions,
        mut loaded: Loaded,
    ) -> (Self, LoadNotes) {
        let notes = std::mem::take(&mut loaded.notes);
        let local = Arc::new(LocalLog::new(
            place,
            dir,
            spill_fs,
            &options.config,
            loaded.topic_id,
        ));
        let published = Arc::new(Published::new(&local, &loaded, options));
        let key_files = KeyFiles::new(&local, loaded.has_key_files, published.version());
        let has_manifest = loaded.has_manifest;
        let loss = loaded.loss.take();
        let writer = Arc::new(Writer::new(&local, &published, loaded, options));
        let flusher = Arc::new(Flusher::new(&local, &published, &writer));
        let log = Self {
            reader: Reader::new(&local, &published),
            remover: Remover::new(&local, &published, &writer, &flusher, has_manifest, loss),
            local,
            published,
            writer,
            flusher,
            refresher: None,
            key_files,
            link: Link::default(),
            counters: LogCounters::default(),
        };
        (log, notes)
    }

    /// Returns the state that readers see, on which they can also wait for changes. Only the log can change it.
    pub(crate) fn published(&self) -> &Published {
        &self.published
    }

    /// Adds to the `bytes_out` metric, for a caller that has read from a segment directly.
    pub(crate) fn count_read(&self, bytes: usize) {
        self.counters.count_read(bytes);
    }

    pub(crate) fn key_files(&self) -> &KeyFiles {
        &self.key_files
    }

    /// Returns the log's version, which changes whenever records are removed.
    pub(crate) fn version(&self) -> Version {
        self.published.version()
    }

    /// Its topic and partition.
    #[must_use]
    pub fn partition(&self) -> &TopicPartition {
        self.local.partition()
    }

    /// Its current directory, which changes when the log is moved.
    #[must_use]
    pub fn dir(&self) -> Arc<Path> {
        self.local.dir()
    }

    /// The wall time on the manager's clock.
    #[must_use]
    pub fn now(&self) -> TimestampMs {
        self.local.clock().now()
    }

    /// Its current configuration.
    #[must_use]
    pub fn config(&self) -> Arc<LogConfig> {
        arc_swap::Guard::into_inner(self.local.config())
    }

    /// Replaces its configuration. Each value applies from its next use (tests/spec/config.md 5.11).
    #[doc(hidden)]
    pub fn set_config(&self, config: Arc<LogConfig>) {
        let after = Arc::clone(&config);
        let before = self.local.replace_config(config);
        if before.flush_ms != after.flush_ms || before.has_default_flush != after.has_default_flush
        {
            self.flusher.change_interval(&after);
        }
        if before.cleanup_policy != after.cleanup_policy || before.rules != after.rules {
            // The demand depends on these settings. It is updated even while the log is frozen, for example by a move.
            self.writer.lock_even_if_frozen().update_demand();
        }
        // An append that waits for space may be possible with the new limits.
        self.space_waiters().wake();
    }

    /// Its topic id.
    #[must_use]
    pub fn topic_id(&self) -> Option<Uuid> {
        self.local.topic_id()
    }

    /// Stores the topic id. Fails with INCONSISTENT_TOPIC_ID if the log has a different one.
    #[doc(hidden)]
    pub fn assign_topic_id(&self, id: Uuid) -> Result<()> {
        self.local.assign_topic_id(id)?;
        // The id may have been stored by a previous owner that was killed before it synced the directory.
        self.sync_inherited_dir()
    }

    /// Fails with CLOSED once the log or its manager is closed, and with UNKNOWN_TOPIC_OR_PARTITION once the log is deleted.
    #[doc(hidden)]
    pub fn check_open(&self) -> Result<()> {
        self.local.check_open()
    }

    /// Fails with READ_ONLY if the log is read-only.
    #[doc(hidden)]
    pub fn check_owned(&self) -> Result<()> {
        self.local.check_owned()
    }

    /// Whether its partition was deleted.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.local.is_deleted()
    }
}
