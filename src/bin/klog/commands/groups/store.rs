//! Stores all changed offsets of a plan, or none.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use klog::unstable::format::meta_properties;
use klog::unstable::inspect::group_file;
use klog::unstable::io::Holder;
use klog::{
    CursorOptions, Error, ErrorKind, FileSystem, Log, Manager, Offset, OffsetReset, RealFs, Result,
    TopicPartition, WriteDurability,
};

use crate::select;

/// One committed offset before and after the change.
pub(super) struct Step {
    pub(super) group: String,
    pub(super) log: Arc<Log>,
    pub(super) old: Option<Offset>,
    pub(super) new: Option<Offset>,
}

pub(super) fn place(group: &str, partition: &TopicPartition) -> String {
    format!("group {group} in {partition}")
}

impl Step {
    fn has_file(&self) -> bool {
        group_file(&self.log, &self.group).is_some_and(|path| select::exists(&path))
    }

    fn place(&self) -> String {
        place(&self.group, self.log.partition())
    }

    fn set(&self, manager: &Manager, offset: Option<Offset>, route: Route) -> Result<()> {
        // Closing the owner syncs its commits.
        let durability = match route {
            Route::Owner => WriteDurability::PageCache,
            _ => WriteDurability::Synced,
        };
        match offset {
            Some(offset) => manager.commit_offset(&self.log, &self.group, offset, durability),
            None => manager.delete_offset(&self.log, &self.group),
        }
        .map_err(|e| e.context(self.place()))
    }
}

/// How the offsets are stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// In `__consumer_offsets`, as the owner of the directories.
    Owner,
    /// In group files, because the offsets log may be in a directory that was not named.
    WithoutOffsetsLog,
    /// In group files, because the owner is running.
    BesideOwner,
    /// By the store that the directory holds.
    Store,
}

impl Route {
    pub(super) fn of(dirs: &[PathBuf], applies: bool) -> Result<Self> {
        // A manager or an exclusive store takes no requests.
        if let Some(dir) = crate::store::dir_of(dirs)
            && !(applies && crate::store::try_lock(dir)? && RealFs.is_locked(&dir.join(".lock"))?)
        {
            return Ok(Self::Store);
        }
        // A broker does not read group files.
        Ok(
            if dirs
                .iter()
                .any(|dir| select::exists(&dir.join(meta_properties::FILE)))
            {
                Self::Owner
            } else if dirs
                .iter()
                .any(|dir| RealFs.is_locked(&dir.join(".lock")).unwrap_or(false))
            {
                Self::BesideOwner
            } else if select::offsets_logs(dirs)?.is_empty() {
                Self::WithoutOffsetsLog
            } else {
                Self::Owner
            },
        )
    }

    /// Fails if a running process would overwrite one of the changes.
    pub(super) fn check(self, steps: &[Step]) -> Result<()> {
        let outside: BTreeSet<_> = steps
            .iter()
            .filter(|step| step.has_file())
            .map(|step| &step.group)
            .collect();
        for step in steps {
            if klog::unstable::inspect::has_consumer(&RealFs, &step.log, &step.group)? {
                let holder = group_file(&step.log, &step.group).map(|path| Holder::clause(&path));
                let text = format!(
                    "{} has a running consumer; stop it first{}",
                    step.place(),
                    holder.unwrap_or_default()
                );
                return Err(Error::new(ErrorKind::Busy, text));
            }
            if self == Self::BesideOwner
                && !step.has_file()
                && (step.old.is_some() || !outside.contains(&step.group))
            {
                let text = format!(
                    "the directory's owner is running and may commit for {}; stop it first. Only the group of a consumer \
                     process can be changed beside it{}",
                    step.place(),
                    Holder::clause(&step.log.dir().with_file_name(".lock"))
                );
                return Err(Error::new(ErrorKind::DirLocked, text));
            }
        }
        Ok(())
    }
}

/// Commits the new offsets. After a failure it commits the old ones again.
pub(super) fn store(manager: &Manager, steps: &[Step], route: Route) -> Result<()> {
    // A claim locks a group's file and allocates its space.
    for step in steps.iter().filter(|_| route != Route::Owner) {
        manager.claim_group(
            &step.log,
            &step.group,
            OffsetReset::Earliest,
            CursorOptions::stored(),
        )?;
    }
    for (index, step) in steps.iter().enumerate() {
        if let Err(error) = step.set(manager, step.new, route) {
            let mut outcome = "no offset was changed";
            for (earlier, step) in steps[..=index].iter().enumerate() {
                if manager
                    .committed_offset(&step.log, &step.group)
                    .map_or(earlier < index, |now| now != step.old)
                    && let Err(e) = step.set(manager, step.old, route)
                {
                    eprintln!("klog: cannot restore the old offset: {e}");
                    outcome = "some offsets may have changed";
                }
            }
            return Err(error.context(outcome));
        }
    }
    Ok(())
}
