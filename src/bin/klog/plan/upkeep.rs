//! What the commands that remove records share: opening the directory or a preview of it, and explaining which logs they skip.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::Arc;

use klog::config::{Resolved, Suspension};
use klog::error::Result;
use klog::inspect::Selection;
use klog::io::{Clock, ManualClock, SystemClock};
use klog::log::Log;
use klog::manager::{Manager, ManagerOptions};
use klog::types::TimestampMs;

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
    pub(crate) config: Arc<Resolved>,
    now_ms: Option<i64>,
    pub(crate) dry_run: bool,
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
        Ok(Self {
            args,
            name,
            config: config_args::resolve_for_deletion(args, selection.only.first())?,
            selection,
            now_ms,
            dry_run,
        })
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
        let now = self.now_ms.map_or_else(|| SystemClock.now(), TimestampMs);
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
            progress::show("reading", || {
                self.selection
                    .preview(&memory::files(), &self.config, now, work)
            })?
        } else {
            progress::show(activity, || -> Result<_> {
                let manager = Manager::open(ManagerOptions {
                    clock: Arc::new(ManualClock::new(now)),
                    ..memory::manager_options(dir, Arc::clone(&self.config))
                })?;
                let done = work(&manager).and_then(|done| {
                    // No reader holds the deleted segments, so their files need not wait.
                    for log in manager.logs() {
                        log.remove_retired_by(TimestampMs(i64::MAX))?;
                    }
                    Ok(done)
                });
                let closed = match manager.close() {
                    // The deletions are durable without a clean shutdown.
                    Err(e) if e.kind() == klog::ErrorKind::NoSpace => {
                        eprintln!(
                            "klog: the disk is still full; the next startup will recover: {e}"
                        );
                        Ok(())
                    }
                    closed => closed,
                };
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
            Some(named) if *named.topic != *topic => Some(format!(
                "the keys for topic {topic} do not apply to {}",
                self.name.map_or("", |name| &name.text)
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
