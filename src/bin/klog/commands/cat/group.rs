//! `klog cat --group`: the committed offset of one partition that is printed.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::store::TopicOptions;
use klog::unstable::inspect::{Selection, holding_groups};
use klog::unstable::io::Stopwatch;
use klog::unstable::log::escape;
use klog::unstable::{check_not_paused, is_dead_letter_queue};
use klog::{
    Cursor, CursorOptions, Error, Log, Manager, Offset, OffsetReset, Resolved, Result, TopicKind,
    TopicPartition,
};

use super::args::CatArgs;
use crate::options::args::Place;
use crate::records::Format;
use crate::{memory, store};

const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Rejects the options with which no single offset separates the printed records from the others.
pub(crate) fn check(args: &CatArgs, format: &Format) -> Result<()> {
    let text = match (&args.group, format, args.to) {
        (Some(_), Format::Raw, _) => {
            "--group may resume inside a batch, so it needs another format than raw"
        }
        (Some(_), _, Some(Place::Time(_))) if !args.no_commit => {
            "--group would commit the records that --to TIME leaves out; pass an offset, or use --count"
        }
        _ => return Ok(()),
    };
    Err(Error::invalid_argument(text))
}

/// Has a store's queue keep records for `group` too. A queue without groups keeps everything for its first workers, and stays so:
/// with this group alone, it would delete what is printed.
pub(super) fn add_to_queue(dir: &Path, log: &Log, group: &str) {
    let topic = &*log.partition().topic;
    let holders = holding_groups(log);
    if log.config().kind() != Some(TopicKind::Queue)
        || is_dead_letter_queue(topic)
        || holders.is_empty()
        || holders.iter().any(|holder| holder == group)
    {
        return;
    }
    let mut options = TopicOptions::default();
    options.groups.push(group.to_owned());
    match store::try_change(dir, |store, patience| {
        store.declare(topic, None, &options, patience).map(drop)
    }) {
        Ok(()) => eprintln!("klog: {}", store::new_group_warning(log, group, &holders)),
        Err(e) => eprintln!(
            "klog: warning: queue {topic} keeps no records for group {}: {e}",
            escape(group)
        ),
    }
}

/// Tells whether a store's group is paused.
pub(super) struct PauseCheck {
    /// It has the topic's first partition, which stores that, whichever partitions are printed.
    manager: Manager,
    topic: String,
    group: String,
    checked: Stopwatch,
}

impl PauseCheck {
    /// Returns `None` for a topic that the store has not declared.
    pub(super) fn open(
        dir: &Path,
        config: &Resolved,
        log: &Log,
        group: &str,
    ) -> Result<Option<Self>> {
        if log.config().kind().is_none() {
            return Ok(None);
        }
        let topic = &*log.partition().topic;
        let first = Selection::new(vec![dir.to_owned()], vec![TopicPartition::new(topic, 0)]);
        Ok(Some(Self {
            manager: first.open_consumer(&memory::files(), config)?,
            topic: topic.to_owned(),
            group: group.to_owned(),
            checked: Stopwatch::start(),
        }))
    }

    pub(super) fn check(&mut self) -> Result<()> {
        self.manager.refresh()?;
        self.checked = Stopwatch::start();
        check_not_paused(&self.manager, &self.topic, &self.group)
    }

    /// For a backlog, in which a check for each batch would cost too much.
    pub(super) fn check_if_due(&mut self) -> Result<()> {
        if self.checked.elapsed() < PAUSE_CHECK_INTERVAL {
            return Ok(());
        }
        self.check()
    }
}

/// The offset at which a group would resume. It does not claim the group.
pub(super) fn next_offset(manager: &Manager, log: &Log, group: &str) -> Result<Offset> {
    let (start, committed) = (log.start_offset(), manager.committed_offset(log, group)?);
    let valid = committed.filter(|offset| (start..=log.end_offset()).contains(offset));
    if valid.is_none() {
        eprintln!(
            "klog: {}: group {group} has no committed offset in the log, so it starts at offset {start}",
            log.partition()
        );
    }
    Ok(valid.unwrap_or(start))
}

/// Claims the group in a log, and opens a cursor at its offset.
pub(super) fn resume(
    manager: &Manager,
    log: &Arc<Log>,
    group: &str,
    options: CursorOptions,
) -> Result<Cursor> {
    let cursor = manager.resume(log, group, OffsetReset::Earliest, options)?;
    if cursor.skipped() > 0 {
        let (partition, start) = (log.partition(), cursor.position().0);
        let first = start.saturating_sub_unsigned(cursor.skipped());
        eprintln!(
            "klog: warning: {partition}: offsets {first}..{start} were deleted before group {group} read them"
        );
    }
    Ok(cursor)
}
