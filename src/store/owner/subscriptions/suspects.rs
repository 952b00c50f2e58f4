//! The steps of an [isolation](crate::store::owner::sessions::Isolations) that need the locks of other groups. The caller holds none.
//!
//! A *suspect* is a job that may have killed its worker's process, and so should run alone in it.

use super::Subscriptions;
use crate::error::Result;
use crate::format::group_notes::ProcessId;
use crate::store::owner::sessions::{GroupName, Task};
use crate::store::protocol::Reader;

impl Subscriptions {
    /// Must precede the start of any job. The first call finds the suspects that an earlier owner has started alone.
    pub(super) fn resume_isolations(&self) -> Result<()> {
        let resume = || {
            self.groups.each_with_workers(|stored, queue| {
                for process in queue.jobs().selection().processes_with_suspect() {
                    let of = GroupName {
                        topic: stored.topic().name().to_owned(),
                        group: stored.name().to_owned(),
                    };
                    self.sessions
                        .isolations()
                        .resume(process, of, self.context.monotonic().0);
                }
            })
        };
        self.has_resumed_isolations.get_or_try_init(resume).copied()
    }

    /// Follows a request for work that has found no job. Returns whether another attempt may find one.
    pub(super) fn advance_isolation(&self, reader: &Reader) -> Result<bool> {
        let (process, isolations) = (reader.id.process(), self.sessions.isolations());
        let group = reader.group.as_deref().unwrap_or_default();
        match isolations.task_for(process, &reader.topic, group, || self.context.monotonic().0) {
            None => Ok(false),
            Some(Task::CheckDrained { version }) => {
                let mut is_drained = true;
                self.groups.each_with_workers(|_, queue| {
                    is_drained &= !queue.jobs().selection().runs_in(process);
                })?;
                if is_drained {
                    isolations.note_drained(process, version);
                }
                Ok(is_drained)
            }
            Some(Task::CheckSuspect {
                of,
                version,
                is_overdue,
            }) => {
                let has_ended = self.has_no_suspect(&of, process, version, is_overdue);
                if has_ended {
                    isolations.end(process, version, self.context.monotonic().0);
                }
                Ok(has_ended)
            }
        }
    }

    /// Whether a group has no suspect that runs alone in a process, or waits to. One that `is_overdue` gives up being alone first.
    fn has_no_suspect(
        &self,
        of: &GroupName,
        process: ProcessId,
        version: u64,
        is_overdue: bool,
    ) -> bool {
        // A topic that is deleted or broken must not hold back the others.
        let Ok(topic) = self.catalog.topic(&of.topic) else {
            return true;
        };
        let handle = self.groups.named(&topic, &of.group);
        let mut locked = handle.lock();
        let Some(group) = locked.load_if_used() else {
            return true;
        };
        let is_paused = group.is_paused();
        let Some(queue) = group.queue() else {
            return true;
        };
        if is_overdue && self.sessions.isolations().is_unchanged(process, version) {
            // The failure concerns that group, whose own requests report it.
            return queue.share_process(handle.stored(), process).is_ok();
        }
        let selection = queue.jobs().selection();
        if is_paused {
            selection.suspect_running_in(process).is_none()
        } else {
            selection.suspect_holding_up(process).is_none()
        }
    }
}
