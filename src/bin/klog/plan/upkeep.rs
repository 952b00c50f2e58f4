//! What the commands that remove records share: opening the directory or a preview of it, and explaining which logs they skip.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::Arc;

use klog::unstable::config::{OnCorruption, Suspension};
use klog::unstable::inspect::Selection;
use klog::{
    Clock, Finding, FindingKind, Log, Manager, ManagerOptions, ManualClock, Resolved, Result,
    SystemClock, TimestampMs, TopicPartition,
};

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::config_args;
use crate::output::warnings::{Topics, Warnings};
use crate::output::{Failure, progress, tell};
use crate::select::{self, Name};

/// One run of such a command.
pub(crate) struct Invocation<'a> {
    pub(crate) args: &'a DirArgs,
    pub(crate) name: Option<&'a Name>,
    /// The partitions that the name stands for.
    pub(crate) selection: Selection,
    /// The logs that may lose records, sorted. Recovery leaves any other log unchanged if it is corrupt.
    pub(crate) scope: Vec<TopicPartition>,
    pub(crate) config: Arc<Resolved>,
    /// The time by which retention and compaction judge all logs. Without it the clock runs.
    fixed_time: Option<TimestampMs>,
    pub(crate) dry_run: bool,
    /// Whether a store makes the changes, so that the manager is only a preview.
    pub(crate) is_through_store: bool,
}

/// Why a run without options changes nothing.
pub(crate) const NO_OPTIONS: &str = "no configuration was given; pass --properties FILE or --config TOPIC:KEY=VALUE, \
    or apply the stored rules with --config klog.unmanaged.topics=manage";

impl<'a> Invocation<'a> {
    pub(crate) fn new(
        args: &'a DirArgs,
        name: Option<&'a Name>,
        now_ms: Option<i64>,
        dry_run: bool,
    ) -> std::result::Result<Self, Failure> {
        let selection = match name {
            Some(name) => {
                name.check_changeable()?;
                select::logs(args.dirs(), std::slice::from_ref(name))?
            }
            None => Selection::new(args.dirs(), Vec::new()),
        };
        let config = config_args::resolve_for_deletion(args, selection.only.first())?;
        let mut scope = selection.only.clone();
        if name.is_none() {
            // Opening reports a directory that cannot be listed.
            let listed = selection.dirs.chunks(1).flat_map(select::partitions);
            let is_for_topic = |pair: &String| {
                pair.split_once('=')
                    .is_some_and(|(key, _)| key.contains(':'))
            };
            let is_general =
                !args.config.properties.is_empty() || !args.config.pairs.iter().all(is_for_topic);
            scope.extend(
                listed
                    .flatten()
                    .filter(|log| is_general || config.topics().any(|topic| *topic == *log.topic)),
            );
            scope.sort();
        }
        Ok(Self {
            args,
            name,
            selection,
            scope,
            config,
            fixed_time: Some(now_ms.map_or_else(|| SystemClock.now(), TimestampMs)),
            dry_run,
            is_through_store: false,
        })
    }

    /// A run in which recovery truncates no corrupt log, not even one in `scope`.
    pub(crate) fn without_repairs(
        args: &'a DirArgs,
        scope: Vec<TopicPartition>,
        dry_run: bool,
    ) -> std::result::Result<Self, Failure> {
        let mut config = config_args::resolve_for_deletion(args, scope.first())?;
        let broker = &mut Arc::make_mut(&mut config).broker;
        broker.state_on_corruption(OnCorruption::Fail);
        // At the size limit, its writes would delete records that are in no plan.
        broker.ignore_dir_limit();
        Ok(Self {
            args,
            name: None,
            selection: Selection::new(args.dirs(), scope.clone()),
            scope,
            config,
            fixed_time: None,
            dry_run,
            is_through_store: false,
        })
    }

    /// Leaves the changes to the store, if the directory has one and they are to be applied. Returns that directory.
    pub(crate) fn through_store(&mut self) -> Result<Option<std::path::PathBuf>> {
        let dir = crate::store::dir_of(&self.selection.dirs).filter(|_| !self.dry_run);
        // A stopped store stays as it was planned.
        self.is_through_store = dir.map(crate::store::try_lock).transpose()?.is_some();
        Ok(dir.map(ToOwned::to_owned))
    }

    /// The named logs, or all logs without a name.
    pub(crate) fn logs(&self, manager: &Manager) -> Result<Vec<Arc<Log>>> {
        match &*self.selection.only {
            [] => Ok(manager.logs()),
            only => only
                .iter()
                .map(|partition| manager.log(partition))
                .collect(),
        }
    }

    pub(crate) fn has_options(&self) -> bool {
        !(self.args.config.pairs.is_empty() && self.args.config.properties.is_empty())
    }

    /// Runs `work` on the directory, then prints the load report, the notes that `work` added and the warnings
    /// about `topics`. Returns its result and the exit status of the load.
    pub(crate) fn on_manager<T>(
        &self,
        activity: &'static str,
        topics: Topics,
        work: impl FnOnce(&Manager, &mut Vec<String>) -> Result<T>,
    ) -> Result<(T, ExitCode)> {
        let clock: Arc<dyn Clock> = match self.fixed_time {
            Some(time) => Arc::new(ManualClock::new(time)),
            None => Arc::new(SystemClock),
        };
        let now = clock.now();
        let mut notes = Vec::new();
        // It outlives the manager, because closing can raise warnings too.
        let mut warnings = None;
        let work = |manager: &Manager| {
            let warnings = warnings.insert(Warnings::of(manager, topics)?);
            self.warn_of_policies(manager);
            notes = self.unused_topics(manager);
            let done = work(manager, &mut notes)?;
            warnings.omit(notes.iter().cloned());
            warnings.print();
            Ok(done)
        };
        let dir = &self.args.dir;
        let (done, findings) = if self.dry_run {
            progress::show("reading", || self.preview(now, work))?
        } else if self.is_through_store {
            let (done, mut findings) = self.preview(now, work)?;
            findings.retain(|found| found.kind != FindingKind::Recovered);
            (done, findings)
        } else {
            crate::store::lock(&self.selection.dirs)?;
            progress::show(activity, || -> Result<_> {
                let manager = Manager::open_for(
                    ManagerOptions {
                        clock,
                        ..memory::manager_options(dir, Arc::clone(&self.config))
                    },
                    &self.scope,
                )?;
                let done = work(&manager).and_then(|done| {
                    // No reader holds the deleted segments, so their files need not wait.
                    for log in manager.logs() {
                        log.remove_retired(TimestampMs(i64::MAX))?;
                    }
                    Ok(done)
                });
                let closed = crate::store::allow_full_disk(manager.close());
                Ok((done?, closed.map(|()| manager.report().to_vec())?))
            })?
        };
        config_args::warn(&findings);
        for note in notes {
            eprintln!("klog: {note}");
        }
        let tell = if self.dry_run {
            tell
        } else {
            crate::output::tell_done
        };
        Ok((done, tell(&findings)))
    }

    /// Runs the checks that may refuse the command in memory, so that recovery truncates nothing before a refusal.
    pub(crate) fn check_first(
        &self,
        check: impl Fn(&Manager, &Arc<Log>) -> Result<()>,
    ) -> Result<()> {
        if self.dry_run || self.name.is_none() {
            return Ok(());
        }
        let check_all = |manager: &Manager| {
            self.logs(manager)?
                .iter()
                .try_for_each(|log| check(manager, log))
        };
        self.preview(SystemClock.now(), check_all).map(drop)
    }

    /// Runs `work` in memory on the logs that applying it would recover, and returns their load report.
    pub(crate) fn preview<T>(
        &self,
        now: TimestampMs,
        work: impl FnOnce(&Manager) -> Result<T>,
    ) -> Result<(T, Vec<Finding>)> {
        let mut loaded = self.selection.clone();
        if !loaded.only.is_empty() {
            loaded.only.extend(select::offsets_logs(&loaded.dirs)?);
        }
        let is_spared = |log: &TopicPartition| {
            self.scope.binary_search(log).is_err() && &*log.topic != select::OFFSETS_TOPIC
        };
        let (done, mut findings) =
            loaded.preview(&memory::files(), &self.config, now, |manager| {
                super::losses::warn_of_recovery(manager, &self.config, |log| !is_spared(log));
                work(manager)
            })?;
        findings.retain(|found| {
            let is_recovery = found.kind == FindingKind::Recovered
                || found.status == Some(klog::ErrorKind::CorruptMessage);
            !(is_recovery && found.partition.as_ref().is_some_and(is_spared))
        });
        Ok((done, findings))
    }

    /// Warns once for each topic whose known cleanup policy the options contradict.
    fn warn_of_policies(&self, manager: &Manager) {
        let mut warned = BTreeSet::new();
        for log in manager.logs() {
            let partition = log.partition();
            let is_affected = match self.name {
                Some(_) => self.selection.only.binary_search(partition).is_ok(),
                None => manager.is_managed(&log),
            };
            if is_affected
                && let Some(warning) = log.config().policy_warning()
                && warned.insert(partition.topic.clone())
            {
                eprintln!("klog: warning: {}: {warning}", partition.topic);
            }
        }
    }

    /// A note for each topic in the options that the run has no log of.
    fn unused_topics(&self, manager: &Manager) -> Vec<String> {
        let (logs, failed) = (manager.logs(), manager.failed_logs());
        let exists = |topic: &str| {
            let all = logs.iter().map(|log| log.partition());
            all.chain(failed.iter().map(|log| &log.partition))
                .any(|partition| *partition.topic == *topic)
        };
        let note = |topic: &str| match self.selection.only.first() {
            Some(named) if self.scope.iter().all(|log| *log.topic != *topic) => Some(format!(
                "the keys for topic {topic} do not apply to {}",
                self.name.map_or(&*named.topic, |name| &name.text)
            )),
            None if !exists(topic) => Some(format!(
                "topic {topic} does not exist in {}",
                self.args.dir.display()
            )),
            _ => None,
        };
        self.config.topics().filter_map(note).collect()
    }

    /// A note that says why the log's cleanup policy is not applied, if it is not.
    pub(crate) fn left_alone(&self, log: &Log) -> Option<String> {
        let why = match log.config().entry("cleanup.policy")?.suspended? {
            Suspension::Unmanaged if self.has_options() => {
                "no configuration was given for its topic".to_owned()
            }
            Suspension::Unmanaged => NO_OPTIONS.to_owned(),
            why => why.to_string(),
        };
        Some(format!("{}: left alone: {why}", log.partition()))
    }
}
