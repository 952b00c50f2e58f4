//! Opens a store in the process that owns it: first its log manager, and then the parts of the *engine*, which executes requests.

use std::path::Path;
use std::sync::Arc;

use super::Engine;
use super::admin::{Administration, store_limit};
use super::commits::Commits;
use super::context::{Context, Host, Warnings};
use super::gate::Gate;
use super::grace::Grace;
use super::groups::Groups;
use super::jobs::JobRequests;
use super::lookup::{Contention, Indexer, KeyWaits, Lookups};
use super::read::Cursors;
use super::recovery::Recovery;
use super::repeats::Repeats;
use super::report::Reports;
use super::requests::Requests;
use super::sends::Sends;
use super::sessions::Sessions;
use super::subscriptions::Subscriptions;
use super::timers::{TimerThread, Timers};
use super::topics::Catalog;
use super::transfer::check_finished;
use super::unique::Uniques;
use super::upkeep::Upkeep;
use super::write::Writes;
use crate::config::{ConfigSet, ManagerRules, Resolved};
use crate::error::Result;
use crate::format::names::CLUSTER_METADATA_TOPIC;
use crate::format::{meta_properties, store_file};
use crate::io::sync::Mutex;
use crate::io::{FileSystem, Stopwatch};
use crate::log::FindingKind;
use crate::manager::{Access, Manager, ManagerOptions, read_store_file};
use crate::store::for_command::describe_incomplete;
use crate::store::{Setting, StoreOptions};

/// Kafka's defaults suit a broker that runs for months. A store must return space within seconds, and recover quickly after a kill.
const CONFIG: [(&str, &str); 5] = [
    ("log.segment.delete.delay.ms", "0"),
    ("log.initial.task.delay.ms", "1000"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.flush.offset.checkpoint.interval.ms", "10000"),
    // The checkpoint above includes the high watermarks.
    ("replica.high.watermark.checkpoint.interval.ms", "3600000"),
];

/// Whether a Kafka broker uses the directory. A store then only reads it.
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
    // *Salvage* accepts the loss of corrupt and missing records while a log loads.
    if options.salvage {
        set.set("klog.on.corruption", "salvage")?;
    }
    if let Setting::Limit(bytes) = limit {
        set.set("klog.dir.max.bytes", &bytes.to_string())?;
    }
    let mut config = set.resolve()?;
    config.broker.reads_past_corruption = options.read_only;
    config.broker.rules = ManagerRules::STORE;
    Ok(config)
}

impl Engine {
    /// Opens the directory. `limit` is the size limit of the whole store, and replaces the stored one if it is a number.
    pub(in crate::store) fn open(
        host: &Host,
        options: &StoreOptions,
        limit: Setting,
        warnings: &Arc<Warnings>,
    ) -> Result<Arc<Self>> {
        check_finished(&*host.fs, &host.dir)?;
        let manager = Manager::open(ManagerOptions {
            access: if options.read_only {
                Access::ReadOnly
            } else {
                Access::Own
            },
            fs: Arc::clone(&host.fs),
            clock: Arc::clone(&host.clock),
            recovery_threads: (!host.has_threads).then_some(0),
            ..ManagerOptions::new(vec![host.dir.clone()], Arc::new(config(options, limit)?))
        })?;
        if options.read_only {
            // A reader has no lock, so a restore may have begun during the load.
            check_finished(&*host.fs, &host.dir)?;
        }
        let engine = Self::assemble(
            host,
            options,
            Context::new(host, options, manager, warnings),
        )?;
        engine.warn_of_missing_data();
        if !options.read_only {
            let started = engine.start(limit, warnings);
            started.inspect_err(|_| drop(engine.context.manager().close()))?;
        }
        Ok(Arc::new(engine))
    }

    /// Creates the parts of the engine, and gives each the earlier parts that it calls.
    fn assemble(host: &Host, options: &StoreOptions, context: Context) -> Result<Self> {
        let context = Arc::new(context);
        let sessions = Arc::new(Sessions::new(host));
        let upkeep = Arc::new(Upkeep::new(&host.bell));
        let gate = Arc::new(Gate::new(&context, &upkeep));
        let cursors = Arc::new(Cursors::default());
        let catalog = Arc::new(Catalog::new(&context, host.index_tail_bytes));
        let recovery = Arc::new(Recovery::new(&context, &upkeep, &gate, &catalog, options));
        let commits = Arc::new(Commits::new(&context, &upkeep, &catalog));
        let groups = Arc::new(Groups::new(
            &context, &sessions, &cursors, &catalog, &commits,
        ));
        let contention = Arc::new(Contention::default());
        let sends = Arc::new(Sends::new(&context, &upkeep));
        let uniques = Arc::new(Uniques::new(&catalog, &groups));
        let timers = Arc::new(Timers::new(&context, &upkeep, &catalog, &sends, &uniques)?);
        let requests = Requests {
            context: Arc::clone(&context),
            upkeep: Arc::clone(&upkeep),
            gate: Arc::clone(&gate),
            catalog: Arc::clone(&catalog),
            recovery: Arc::clone(&recovery),
            timers: Arc::clone(&timers),
            lookups: Lookups::new(&context, &catalog, &contention),
            key_waits: KeyWaits::new(&catalog),
            writes: Writes::new(
                &context,
                &upkeep,
                &catalog,
                &groups,
                &contention,
                &sends,
                &uniques,
                &timers,
            ),
            subscriptions: Subscriptions::new(
                &context, &sessions, &upkeep, &cursors, &catalog, &groups, &timers,
            ),
            jobs: JobRequests::new(&sessions, &cursors, &catalog, &groups, &timers),
            admin: Administration::new(&context, &upkeep, &cursors, &catalog, &groups, &timers),
            reports: Reports::new(&context, &cursors, &catalog, &groups, &timers),
            repeats: Repeats::new(&context, &catalog, &groups),
        };
        Ok(Self {
            indexer: Arc::new(Indexer::new(&context, &gate, &catalog)),
            timer_thread: Arc::new(TimerThread::new(&gate, &recovery, &timers)),
            context,
            sessions,
            upkeep,
            gate,
            catalog,
            recovery,
            requests,
            grace: Grace::default(),
            background: Mutex::default(),
            opened: Stopwatch::start(),
        })
    }

    /// The store opens without a lost log, because an application may be able to do without it. A reader also opens an unfinished copy.
    fn warn_of_missing_data(&self) {
        let context = &self.context;
        if let Some(text) = describe_incomplete(context.fs(), context.dir()) {
            context.warn(format_args!("{}: {text}", context.dir().display()));
        }
        for log in context.manager().logs() {
            if let Some(text) = log.loss_at_load() {
                context.warn(format_args!("{}: {text}", log.dir().display()));
            }
        }
    }

    /// Clears up after the process that owned the store before, and starts the background work. A read-only engine skips this.
    fn start(&self, limit: Setting, warnings: &Arc<Warnings>) -> Result<()> {
        let context = &self.context;
        let (manager, dir) = (context.manager(), context.dir());
        manager.listen(&(Arc::clone(warnings) as _))?;
        // A recovery is routine, unless it has removed something.
        if manager.open_counts().bytes_truncated > 0 {
            for finding in manager
                .report()
                .iter()
                .filter(|finding| finding.kind == FindingKind::Recovered)
            {
                let place = finding
                    .partition
                    .as_ref()
                    .map_or_else(|| dir.display().to_string(), ToString::to_string);
                context.warn(format_args!("recovered {place}: {}", finding.text));
            }
        }
        let file = read_store_file(context.fs(), dir).ok();
        let stored = file.as_ref().map(|file| file.max_bytes);
        if limit != Setting::Keep && stored != Some(context.limit()) {
            store_limit(context, context.limit())?;
        } else if file.is_some_and(|file| file.identity.is_none()) {
            // The file marks the directory as a store's, and identifies it. A full disk must not keep consumers out for that.
            let marked = manager.store_limit(dir, context.limit());
            marked.or_else(|e| if e.lacks_space() { Ok(()) } else { Err(e) })?;
        }
        self.grace.start(context);
        self.sessions.remove_stale_locks();
        if let Err(error) = self.catalog.complete_deletions() {
            context.warn(error.context("cannot complete the deletion of a topic"));
        }
        if context.has_threads() {
            *self.background.lock() = Some(self.gate.start_background()?);
        }
        Ok(())
    }
}
