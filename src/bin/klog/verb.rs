//! What every verb provides, and what happens before it runs.

use std::path::Path;

use klog::TopicPartition;

use crate::output::Exit;
use crate::{memory, select};

/// Implemented by the parsed arguments of a verb.
pub(crate) trait Verb {
    fn loads(&self) -> Loads<'_>;

    fn run(&self) -> Exit;
}

/// The data that a verb loads, which determines its memory limit.
pub(crate) struct Loads<'a> {
    /// Each may be a comma-separated list.
    pub(crate) dirs: Vec<&'a Path>,
    only: &'a [TopicPartition],
    groups: bool,
}

impl<'a> Loads<'a> {
    /// All logs of these directories.
    pub(crate) fn dirs(dirs: &[&'a Path]) -> Self {
        Self {
            dirs: dirs.to_vec(),
            only: &[],
            groups: false,
        }
    }

    /// Only these logs, if any is named. A verb that writes loads all logs.
    pub(crate) fn only(self, only: &'a [TopicPartition]) -> Self {
        Self { only, ..self }
    }

    /// Sets whether the verb may replay the committed offsets.
    pub(crate) fn groups(self, groups: bool) -> Self {
        Self { groups, ..self }
    }
}

/// Raises the memory limit for the verb's data, checks its directories and runs it.
pub(crate) fn run(verb: &dyn Verb) -> Exit {
    let loads = verb.loads();
    let dirs: Vec<_> = loads.dirs.into_iter().flat_map(select::split).collect();
    memory::allow_logs(&dirs, loads.only);
    if loads.groups {
        memory::allow_groups(&dirs);
    }
    dirs.iter()
        .try_for_each(|dir| klog::unstable::inspect::check_level(&klog::RealFs, dir))?;
    let exit = verb.run();
    crate::store::unlock();
    exit
}
