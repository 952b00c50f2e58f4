//! The logs that `klog cat` reads. With `--follow` they are refreshed, and a topic's new partitions join them.

use std::sync::Arc;
use std::time::Duration;

use klog::unstable::inspect::Selection;
use klog::unstable::io::Stopwatch;
use klog::{ErrorKind, Log, Manager, Resolved, Result};

use crate::output::tell;
use crate::output::warnings::{Topics, Warnings};
use crate::{memory, select};

/// The longest time between two refreshes.
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The shortest one, so that the records of a busy log are printed in groups.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// The time between two searches for new partitions, which list the log directories.
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Followed<'a> {
    /// Names every partition that was opened, in order.
    selection: Selection,
    /// The topic whose new partitions are read too.
    topic: Option<&'a str>,
    warnings: Warnings,
    logs: Vec<Arc<Log>>,
    manager: Arc<Manager>,
    since_refresh: Stopwatch,
    since_search: Stopwatch,
}

impl<'a> Followed<'a> {
    pub(crate) fn open(
        selection: Selection,
        topic: Option<&'a str>,
        config: &Resolved,
        commits: bool,
    ) -> Result<Self> {
        let open = if commits {
            Selection::open_consumer
        } else {
            Selection::open
        };
        let manager = Arc::new(open(&selection, &memory::files(), config)?);
        let logs = selection.only.iter().map(|name| manager.log(name));
        let logs = logs.collect::<Result<Vec<_>>>()?;
        let mut findings = manager.report().to_vec();
        findings.retain(|f| {
            f.partition
                .as_ref()
                .is_some_and(|partition| selection.only.binary_search(partition).is_ok())
        });
        tell(&findings);
        Ok(Self {
            selection,
            topic,
            warnings: Warnings::of(&manager, Topics::None)?,
            logs,
            manager,
            since_refresh: Stopwatch::start(),
            since_search: Stopwatch::start(),
        })
    }

    /// The logs that existed at the start.
    pub(crate) fn logs(&self) -> impl Iterator<Item = &Arc<Log>> {
        self.logs.iter()
    }

    pub(crate) fn manager(&self) -> &Arc<Manager> {
        &self.manager
    }

    pub(crate) fn print_warnings(&self) {
        self.warnings.print();
    }

    /// Waits until the next refresh.
    pub(crate) fn pause(&self) {
        std::thread::park_timeout(PAUSE_MIN.saturating_sub(self.since_refresh.elapsed()));
        klog::unstable::service::wait_for_owner(self.logs(), PAUSE_MAX);
    }

    pub(crate) fn refresh(&mut self) -> Result<()> {
        memory::lift();
        self.since_refresh = Stopwatch::start();
        self.print_warnings();
        self.logs()
            .try_for_each(|log| self.manager.refresh_log(log))
    }

    /// Opens the topic's new partitions, if a search is due or this `is_last` chance.
    pub(crate) fn open_new(&mut self, is_last: bool) -> Result<Vec<Arc<Log>>> {
        let is_due = is_last || self.since_search.elapsed() >= SEARCH_INTERVAL;
        let Some(topic) = self.topic.filter(|_| is_due) else {
            return Ok(Vec::new());
        };
        self.since_search = Stopwatch::start();
        let (dirs, known) = (&self.selection.dirs, &mut self.selection.only);
        let mut new = select::partitions(dirs)?;
        new.retain(|name| &*name.topic == topic && known.binary_search(name).is_err());
        if new.is_empty() {
            return Ok(Vec::new());
        }
        // A failure to load one of the new partitions is returned below, and those of other logs do not matter.
        let _ = self.manager.refresh();
        let mut logs = Vec::new();
        for name in new {
            match self.manager.log(&name) {
                // The owner is moving or deleting it. The next search tries again.
                Err(e)
                    if e.is_changed_meanwhile()
                        || e.kind() == ErrorKind::UnknownTopicOrPartition
                        || e.kind() == ErrorKind::DuplicateLog => {}
                log => {
                    logs.push(log?);
                    known.push(name);
                }
            }
        }
        known.sort();
        Ok(logs)
    }
}
