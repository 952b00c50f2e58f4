//! klog: Apache Kafka's log as an embeddable library.
//!
//! It opens Kafka log directories in process, without a JVM or a broker. A stock Kafka 4.4.0 broker can load what it writes.
//!
//! # Which API is for you
//!
//! - **The log API** is Kafka's log: an [`Application`] or a [`Manager`], and its [`Log`]s. It has Kafka's partitions, offsets and
//!   configuration keys, and syncs appends in the background. docs/using/guide.md introduces it.
//! - **The [`Store`]** builds durable queues, event histories and tables on that log. A send is durable when it returns, and several
//!   processes may share the directory. docs/using/store.md introduces it.
//!
//! ```
//! use klog::{Application, ConfigSet, TopicPartition};
//!
//! # let temporary = tempfile::tempdir().unwrap();
//! # let dir = temporary.path().join("data");
//! let mut config = ConfigSet::broker();
//! config.set_topic("orders", "retention.bytes", "10000000")?;
//! let manager = Application::open(dir, &config)?;
//! let log = manager.get_or_create_log(&TopicPartition::new("orders", 0), &Default::default())?;
//! let offset = log.append_one(Some(b"order-7"), Some(b"paid"))?;
//!
//! let mut cursor = log.cursor(offset, Default::default());
//! let records = cursor.next_records(100)?;
//! assert_eq!(records.get(0).unwrap().value, Some(&b"paid"[..]));
//! manager.close()?;
//! # Ok::<(), klog::Error>(())
//! ```
//!
//! A queue in a store:
//!
//! ```
//! use klog::{Patience, Store, TopicKind};
//!
//! # let temporary = tempfile::tempdir().unwrap();
//! # let dir = temporary.path().join("data");
//! let store = Store::open(dir)?;
//! let jobs = store.topic("jobs", TopicKind::Queue)?;
//! jobs.send("order-7", "paid")?;
//!
//! let mailer = jobs.subscribe("mailer")?;
//! let job = mailer.receive(&Patience::ENDLESS)?;
//! assert_eq!(job.value.as_deref(), Some(&b"paid"[..]));
//! store.ack(job.token, &Patience::ENDLESS)?;
//! store.close()?;
//! # Ok::<(), klog::Error>(())
//! ```
//!
//! # Where to start with the log API
//!
//! | Task | API |
//! |---|---|
//! | Configure | [`ConfigSet`], [`ManagerOptions`], [`Manager::open`] |
//! | Append with high throughput | [`BatchBuilder`] and [`Log::append`]; [`Appender`] for many threads |
//! | Read | [`Cursor`] for records, [`Log::read`] for batches, [`Log::view`] for zero-copy access |
//! | Look up a key | [`Log::table`], [`Manager::table`], [`Table::append_if`] |
//! | Resume a consumer | [`Manager::resume`], [`Manager::commit_offset`] |
//! | Verify and back up | [`Job`] |
//! | Survive power loss | [`Log::flush`], [`WriteDurability`] |
//! | Remove records | [`Manager::retain`], [`Manager::clean`], [`Manager::delete_records`], [`Manager::truncate_to`] |
//! | Run the background tasks of a plain [`Manager`] | [`Background`], or [`Manager::tick`] |
//! | Monitor | [`Manager::report`], [`EventStream`], [`metrics`] |
//!
//! [`Manager`] and [`Log`] are thread-safe.
//!
//! The items documented here are the supported API. Hidden methods and the hidden module `unstable` may change between
//! releases. Some of them skip steps that crash safety depends on.
//!
//! # Retention
//!
//! A log keeps to the limits that you state, such as `retention.bytes`, and deletes nothing else. Unlike in Kafka, no age limit is built in:
//!
//! ```
//! let mut config = klog::ConfigSet::broker();
//! config.set_topic("orders", "compression.type", "zstd")?;
//! assert_eq!(config.resolve()?.log_config("orders").retention_ms, None);
//! # Ok::<(), klog::Error>(())
//! ```
//!
//! # Features
//!
//! - `cli` (default): the `klog` command. Disable it to build only the library.
//! - `cluster`: `klog push` and `klog pull`, which link librdkafka. `cluster-static` also builds OpenSSL and zlib into them.
//! - `sim`: a simulated file system with power loss, I/O errors and a size limit, for crash tests.
//! - `portable`: use on Linux the POSIX calls that klog uses on macOS, to test them.
//! - `header`, `test-hooks`: generate `klog.h` and export fault injection, for klog's own development.
#![warn(rustdoc::all)]
#![cfg_attr(
    test,
    allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_possible_wrap,
        clippy::format_push_string
    )
)]

mod backup;
mod cleaner;
mod config;
mod error;
mod ffi;
mod format;
mod inspect;
mod io;
mod keys;
mod log;
mod log_table;
mod long_call;
mod manager;
mod repair;
mod segment;
mod service;
mod state;
pub mod store;
mod types;
#[doc(hidden)]
pub mod unstable;

#[doc(inline)]
pub use {
    backup::BackupOptions,
    cleaner::stats::{Cleaned, Stats as CleanStats},
    config::{
        ConfigEntry, ConfigSet, ConfigSource, ConfigWarning, LogConfig, Resolved, TopicKind,
        TopicOverrides,
    },
    error::{Error, ErrorKind, RecordError, Result},
    format::{
        builder::BatchBuilder,
        codec::Codec,
        partitioner::partition_for_key,
        record::{Header, Record},
        uuid::Uuid,
    },
    io::{Clock, Deadline, FileSystem, ManualClock, RealFs, SystemClock},
    log::{
        AppendOptions, AppendResult, Condition, ControlRecords, Cursor, CursorOptions, Event,
        EventKind, Finding, FindingKind, FirstBatch, HighWatermark, Isolation, LeaderEpochRule,
        Log, LogInfo, Origin, ProducerStamp, ReadCut, ReadOptions, ReadResult, RecordSlice,
        SegmentInfo, TimeTarget, TxnMarker, View, WaitKind, WriteDurability,
    },
    log_table::{Table, TableCursor, TableRecord},
    long_call::{Job, JobProgress},
    manager::{
        Access, CleanOptions, CleanedLog, CreateOptions, Erased, GroupOffset, HighWatermarks,
        Manager, ManagerOptions, MissingDir, OffsetReset, OpenProgress, Pass, Retained, Roll, Task,
        TickResult, WriteBatch,
    },
    service::{
        Appender, AppenderOptions, AppenderThread, Application, Background, CancelToken,
        Descriptor, EventOptions, EventStream, Leftover, Patience, Ready, TableOptions, Tag, Take,
        Ticket, TopicCursor, TopicCursorOptions, TopicRecords, TopicStart, Waiter, metrics,
        next_records_waiting, read_waiting, view_waiting, wait,
    },
    store::Store,
    types::{LeaderEpoch, Offset, ProducerId, TimestampMs, TopicPartition},
};

#[cfg(feature = "sim")]
#[doc(inline)]
pub use io::SimFs;
