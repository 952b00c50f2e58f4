//! Makes the tables of a restore exact although the pusher still runs.
//!
//! A value that is pushed during the copy lets the cluster compact away the state's value of its key, and nothing shows that. So if a
//! table has grown meanwhile, the restore continues to the store's next state in a further *round*. That state has the later values. The
//! round fetches only the records in between, and the states' counts show whether it got them all.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use klog::{Error, ErrorKind, Manager, Offset, Result, TopicPartition};

use super::destination::Destination;
use super::plan::LogPlan;
use super::standby;

/// The second round is usually the last.
const ROUNDS_MAX: u32 = 5;

#[derive(Default)]
pub(in crate::commands::pull) struct Rounds {
    finished: u32,
    /// What the first round has found, before it changed the directory.
    beginning: Option<Beginning>,
    tables: BTreeMap<TopicPartition, CopiedTable>,
    /// Whether a table of this round may lack values.
    has_doubt: bool,
}

#[derive(Clone)]
pub(super) struct Beginning {
    /// Whether an earlier restore into the directory was interrupted.
    pub(super) is_resumed: bool,
    pub(super) earlier: standby::Earlier,
}

struct CopiedTable {
    offsets: Range<Offset>,
    /// The number of records that its state has counted.
    count: Option<u64>,
}

/// What the copy of a log has read from the cluster.
#[derive(Clone, Copy)]
pub(super) struct Fetched {
    pub(super) from: Offset,
    /// Those of its records that the state has counted.
    pub(super) count: u64,
}

impl Rounds {
    pub(super) fn beginning(
        &mut self,
        manager: &Manager,
        dir: &Path,
        destination: &Destination,
    ) -> Result<Beginning> {
        if let Some(beginning) = &self.beginning {
            return Ok(beginning.clone());
        }
        let is_resumed = destination.is_unfinished()?;
        let earlier = standby::Earlier::of(manager, dir, is_resumed)?;
        let beginning = Beginning {
            is_resumed,
            earlier,
        };
        Ok(self.beginning.insert(beginning).clone())
    }

    /// Whether an earlier round has copied the first records of this table, so that only the later ones are needed.
    pub(super) fn has_start_of(&self, plan: &LogPlan<'_>) -> bool {
        let copied = self.tables.get(plan.name);
        plan.rivals.is_empty()
            && copied.is_some_and(|copied| copied.offsets.start == plan.offsets.start)
    }

    /// Records the copy of a table. Returns whether the counts prove that the cluster had compacted nothing of what was `fetched`.
    pub(super) fn add_table(&mut self, plan: &LogPlan<'_>, fetched: Fetched) -> bool {
        let count = plan.state.counts.kept;
        let copied = CopiedTable {
            offsets: plan.offsets.clone(),
            count,
        };
        let count_before = match self.tables.insert(plan.name.clone(), copied) {
            Some(before) if before.offsets.end == fetched.from => before.count,
            _ => Some(0),
        };
        count.is_some() && count_before.map(|before| before + fetched.count) == count
    }

    /// Asks for another round, because the table may lack values. After the last round that is an error, unless it is `accepted`.
    pub(super) fn doubt(&mut self, plan: &LogPlan<'_>, accepted: bool) -> Result<()> {
        if self.finished + 1 < ROUNDS_MAX {
            self.has_doubt = true;
            return Ok(());
        }
        let text = format!(
            "{} kept changing during the restore, and the cluster may have compacted values of the store's state away",
            plan.target
        );
        if accepted {
            eprintln!("klog: warning: {text}");
            return Ok(());
        }
        let text = format!(
            "{text}; run the command again once the pusher has caught up or stopped, or pass --skip-gaps"
        );
        Err(Error::new(ErrorKind::Busy, text))
    }

    /// A later round must not decline for what has changed since the first, because that has left the directory unfinished.
    pub(super) fn is_first(&self) -> bool {
        self.finished == 0
    }

    pub(super) fn needs_another(&self) -> bool {
        self.has_doubt
    }

    pub(super) fn begin_next(&mut self) {
        self.finished += 1;
        self.has_doubt = false;
    }
}
