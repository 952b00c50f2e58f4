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
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The shortest one, so that the records of a busy log are printed in groups.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// The time between two searches for new partitions, which list the log directories.
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Followed<'a> {
    /// Names every partition that was opened, in order.
    selection: Selection,
    /// The topic whose new partitions are read too.
    topic: Option<&'a str>,
    config: &'a Resolved,
    commits: bool,
    groups: Vec<Group>,
    since_refresh: Stopwatch,
    since_search: Stopwatch,
    pause_min: Duration,
}

/// Logs that were found together. Each group has its own manager, which loads no other log.
struct Group {
    warnings: Warnings,
    logs: Vec<Arc<Log>>,
    manager: Arc<Manager>,
}

impl Group {
    fn open(selection: &Selection, config: &Resolved, commits: bool) -> Result<Self> {
        let open = if commits {
            Selection::open_consumer
        } else {
            Selection::open
        };
        let manager = Arc::new(open(selection, &memory::files(), config)?);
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
            warnings: Warnings::of(&manager, Topics::None)?,
            logs,
            manager,
        })
    }
}

impl<'a> Followed<'a> {
    pub(crate) fn open(
        selection: Selection,
        topic: Option<&'a str>,
        config: &'a Resolved,
        commits: bool,
    ) -> Result<Self> {
        Ok(Self {
            groups: vec![Group::open(&selection, config, commits)?],
            commits,
            selection,
            topic,
            config,
            since_refresh: Stopwatch::start(),
            since_search: Stopwatch::start(),
            pause_min: PAUSE_MIN,
        })
    }

    pub(crate) fn logs(&self) -> impl Iterator<Item = &Arc<Log>> {
        self.groups.iter().flat_map(|group| &group.logs)
    }

    /// The manager of the logs that were opened last.
    pub(crate) fn latest_manager(&self) -> &Arc<Manager> {
        &self.groups[self.groups.len() - 1].manager
    }

    /// Waits until the next refresh.
    pub(crate) fn pause(&self) {
        std::thread::park_timeout(self.pause_min.saturating_sub(self.since_refresh.elapsed()));
        klog::unstable::service::wait_for_owner(self.logs(), PAUSE_MAX);
    }

    pub(crate) fn refresh(&mut self) -> Result<()> {
        memory::lift();
        self.since_refresh = Stopwatch::start();
        self.groups.iter().try_for_each(|group| {
            group.warnings.print();
            let mut logs = group.logs.iter();
            logs.try_for_each(|log| group.manager.refresh_log(log))
        })?;
        self.pause_min = (self.since_refresh.elapsed() * 4).clamp(PAUSE_MIN, PAUSE_MAX);
        Ok(())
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
        let selection = Selection::new(dirs.clone(), new.into_iter().collect());
        let group = match Group::open(&selection, self.config, self.commits) {
            // The owner is moving or deleting one of them. The next search tries again.
            Err(e)
                if e.is_changed_meanwhile()
                    || e.kind() == ErrorKind::UnknownTopicOrPartition
                    || e.kind() == ErrorKind::DuplicateLog =>
            {
                return Ok(Vec::new());
            }
            group => group?,
        };
        known.extend(selection.only);
        known.sort();
        let logs = group.logs.clone();
        self.groups.push(group);
        Ok(logs)
    }
}
