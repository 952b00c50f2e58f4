//! Gives a future log the truncations and erasures that it missed while it was offline, or while its move was killed.

use std::sync::Arc;

use super::Lifecycle;
use super::catch_up::outdated_from;
use crate::error::Result;
use crate::log::{ControlRecords, CursorOptions, Isolation, Log, has_quarantine_beyond};
use crate::types::Offset;

impl Lifecycle {
    /// Compares a log that has just loaded with its future log, and truncates that at the first difference. Returns what to
    /// report. A failure does not affect the log, and the next startup or move compares the two again.
    pub(super) fn trim_outdated(&self, log: &Arc<Log>) -> Option<String> {
        let future = self.registry.future(log.partition())?;
        let outcome = match self.compare_and_trim(log, &future).transpose()? {
            Ok(offset) => {
                format!("differed from the log, and lost its records from offset {offset} on")
            }
            Err(e) => format!(
                "may have records that the log no longer has; move the log again to update it: {e}"
            ),
        };
        let dir = future.dir();
        Some(format!(
            "the unfinished copy in {} {outcome}",
            dir.display()
        ))
    }

    fn compare_and_trim(&self, log: &Arc<Log>, future: &Arc<Log>) -> Result<Option<Offset>> {
        if self.may_be_last_copy(log, future)? {
            return Ok(None);
        }
        let outdated = outdated_from(log, future)?;
        if let Some(offset) = outdated {
            check_intact(log, offset)?;
            self.dirs.trim_future(log.partition(), offset)?;
        }
        Ok(outdated)
    }

    /// Whether the log may lack records by accident: it has replaced a lost log of its name, or was corrupt since the copy began.
    fn may_be_last_copy(&self, log: &Log, future: &Log) -> Result<bool> {
        let Some((own, copied)) = log.identity()?.zip(future.identity()?) else {
            return Ok(true);
        };
        let is_other_log = own.topic_id != copied.topic_id
            || copied.log_id.is_some() && own.log_id != copied.log_id;
        Ok(is_other_log || has_quarantine_beyond(self.context.fs(), &log.dir(), &future.dir())?)
    }
}

/// Fails if the log's batch at `offset` is corrupt. Then that is why the copy differs, and the copy has the intact batch.
fn check_intact(log: &Arc<Log>, offset: Offset) -> Result<()> {
    let options = CursorOptions {
        control_records: ControlRecords::Show,
        isolation: Isolation::LogEnd,
        ..CursorOptions::default()
    };
    let offset = offset.max(log.start_offset());
    if offset < log.end_offset() {
        log.cursor(offset, options).next_records(1)?;
    }
    Ok(())
}
