//! Opens the manager of a store.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::{Mutex, RwLock};

use super::{
    Catalog, Contention, Cursors, Engine, Indexer, Parts, Sessions, Timers, Upkeep, admin,
};
use crate::config::{ConfigSet, Resolved};
use crate::error::Result;
use crate::format::names::CLUSTER_METADATA_TOPIC;
use crate::format::{meta_properties, store_file, timer};
use crate::io::{Bell, Clock, FileSystem, Stopwatch, exists};
use crate::log::{Event, EventKind, EventListener, FindingKind};
use crate::manager::{Access, Manager, ManagerOptions, read_stored_limit};
use crate::service::Background;
use crate::store::{Setting, StoreOptions};

const CONFIG: [(&str, &str); 4] = [
    ("log.segment.delete.delay.ms", "0"),
    ("log.initial.task.delay.ms", "1000"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.flush.offset.checkpoint.interval.ms", "10000"),
];

/// Where a handle runs.
pub(in crate::store) struct Host {
    pub(in crate::store) dir: PathBuf,
    pub(in crate::store) fs: Arc<dyn FileSystem>,
    pub(in crate::store) clock: Arc<dyn Clock>,
    /// False in a simulation.
    pub(in crate::store) has_threads: bool,
    /// Wakes the thread that calls [`Engine::maintain`].
    pub(in crate::store) bell: Arc<Bell>,
    /// The backlog of a topic at which its key index gets a file. A simulation lowers it.
    pub(in crate::store) index_tail_bytes: u64,
}

/// Passes the warnings of a store and its manager to the program.
pub(in crate::store) struct Warnings(pub(in crate::store) Box<dyn Fn(&str) + Send + Sync>);

impl Warnings {
    pub(in crate::store) fn warn(&self, text: impl fmt::Display) {
        self.0(&text.to_string());
    }
}

impl fmt::Debug for Warnings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Warnings")
    }
}

/// A recovery is routine, unless it has removed something. The handle reports an offline directory when it recovers that.
fn is_reported(kind: EventKind) -> bool {
    kind.is_warning() && !matches!(kind, EventKind::Recovered | EventKind::DirOffline)
}

impl EventListener for Warnings {
    fn wanted(&self) -> u64 {
        EventKind::ALL
            .iter()
            .filter(|kind| is_reported(**kind))
            .map(|kind| kind.bit())
            .sum()
    }

    fn receive(&self, event: &Arc<Event>) {
        match &event.partition {
            _ if !is_reported(event.kind) => {}
            Some(partition) => self.warn(format_args!("{partition}: {}", event.text)),
            None => self.warn(&event.text),
        }
    }

    fn end(&self) {}
}

pub(in crate::store) fn is_brokers(fs: &dyn FileSystem, dir: &Path) -> bool {
    let has = |name: &str| fs.stat(&dir.join(name)).is_ok();
    has(&format!("{CLUSTER_METADATA_TOPIC}-0"))
        || has(meta_properties::FILE) && !has(store_file::FILE)
}

fn config(options: &StoreOptions, limit: Setting) -> Result<Resolved> {
    let mut set = ConfigSet::broker();
    for (key, value) in CONFIG {
        set.set(key, value)?;
    }
    // A read-only log salvages nothing, but continues after a corrupt range, which its reads report.
    set.set(
        "klog.on.corruption",
        if options.salvage || options.read_only {
            "salvage"
        } else {
            "fail"
        },
    )?;
    if let Setting::Limit(bytes) = limit {
        set.set("klog.dir.max.bytes", &bytes.to_string())?;
    }
    let mut config = set.resolve()?;
    config.broker.is_for_store = true;
    Ok(config)
}

impl Engine {
    /// Opens the directory, and stores `limit` if that is a number.
    pub(in crate::store) fn open(
        host: &Host,
        options: &StoreOptions,
        limit: Setting,
        warnings: &Arc<Warnings>,
    ) -> Result<Arc<Self>> {
        if !options.read_only {
            super::restore::check_finished(&*host.fs, &host.dir)?;
        }
        let manager = Arc::new(Manager::open(ManagerOptions {
            access: if options.read_only {
                Access::ReadOnly
            } else {
                Access::Own
            },
            fs: Arc::clone(&host.fs),
            clock: Arc::clone(&host.clock),
            recovery_threads: (!host.has_threads).then_some(0),
            ..ManagerOptions::new(vec![host.dir.clone()], Arc::new(config(options, limit)?))
        })?);
        let catalog = Catalog::new(&manager, host.index_tail_bytes);
        let has_timers = !catalog
            .logs_of(timer::TOPIC)
            .is_ok_and(|logs| logs.is_empty());
        let parts = Parts {
            dir: host.dir.clone(),
            fs: Arc::clone(&host.fs),
            warnings: Arc::clone(warnings),
            catalog,
            contention: Contention::default(),
            cursors: Cursors::default(),
            sessions: Sessions::new(host),
            timers: Timers::new(has_timers)?,
            upkeep: Upkeep::new(&host.bell),
            manager,
        };
        let engine = Self {
            parts,
            gate: RwLock::default(),
            is_retired: AtomicBool::new(false),
            has_panicked: Arc::default(),
            is_for_command: options.is_for_command,
            has_threads: host.has_threads,
            opened: Stopwatch::start(),
            has_salvaged: options.salvage,
            has_met_corruption: false.into(),
            wants_salvage: AtomicBool::new(false),
            loading: Mutex::default(),
            background: Mutex::default(),
            timer_thread: Mutex::default(),
            indexer: Indexer::default(),
        };
        if !options.read_only {
            engine
                .start(host, limit)
                .inspect_err(|_| drop(engine.parts.manager.close()))?;
        }
        Ok(Arc::new(engine))
    }

    fn start(&self, host: &Host, limit: Setting) -> Result<()> {
        let (parts, fs) = (&self.parts, &*host.fs);
        parts.manager.listen(&(Arc::clone(&parts.warnings) as _))?;
        if parts.manager.open_counts().bytes_truncated > 0 {
            for finding in parts
                .manager
                .report()
                .iter()
                .filter(|finding| finding.kind == FindingKind::Recovered)
            {
                let place = finding
                    .partition
                    .as_ref()
                    .map_or_else(|| host.dir.display().to_string(), ToString::to_string);
                parts
                    .warnings
                    .warn(format_args!("recovered {place}: {}", finding.text));
            }
        }
        let stored = read_stored_limit(fs, &host.dir).ok();
        if limit != Setting::Keep && stored != Some(parts.limit()) {
            admin::store_limit(parts, parts.limit())?;
        } else if !exists(fs, &host.dir.join(store_file::FILE))? {
            // A full disk must not keep consumers out.
            parts
                .manager
                .store_limit(&host.dir, None)
                .or_else(|e| if e.lacks_space() { Ok(()) } else { Err(e) })?;
        }
        parts.sessions.remove_stale_locks();
        if let Err(error) = parts.catalog.complete_deletions() {
            parts
                .warnings
                .warn(error.context("cannot complete the deletion of a topic"));
        }
        if host.has_threads {
            *self.background.lock() = Some(Background::start(
                &parts.manager,
                Arc::clone(&self.has_panicked),
            )?);
        }
        Ok(())
    }
}
