//! Where a log starts: deleting records from its front. Implements log.md 10.1, 10.2, state.md 6.10, 7.6, 8.5.

use std::sync::atomic::Ordering;

use super::{Log, Writer};
use crate::error::{Error, ErrorKind, Result};
use crate::types::Offset;

impl Log {
    /// Deletes the records below `before` for readers, as DeleteRecords does; -1 is the high watermark. Their bytes stay
    /// until retention takes their segments. Where the log starts now: it never moves back. OFFSET_OUT_OF_RANGE above the
    /// high watermark and below -1; POLICY_VIOLATION is not asked for here, a compacted log may be cut too.
    #[doc(hidden)]
    pub fn delete_records(&self, before: Offset) -> Result<Offset> {
        let before = if before == Offset::NONE {
            self.high_watermark()
        } else {
            before
        };
        if before.0 < 0 {
            return Err(Error::new(
                ErrorKind::OffsetOutOfRange,
                format!("records cannot be deleted below the offset {before}"),
            )
            .in_partition(self.partition.partition)
            .at_offset(before));
        }
        self.raise_start(before, |writer| self.trim_epochs(writer, before))?;
        Ok(self.start_offset())
    }

    /// Lets the log start at `start`, if it starts below. `prepare` runs first; if it fails, nothing changes.
    pub(super) fn raise_start(
        &self,
        start: Offset,
        prepare: impl FnOnce(&mut Writer) -> Result<()>,
    ) -> Result<()> {
        let (_flush, mut writer) = self.lock_for_deletion(start)?;
        if start > writer.high_watermark {
            return Err(Error::new(
                ErrorKind::OffsetOutOfRange,
                format!(
                    "the log {} cannot start at {start}, above its high watermark {}",
                    self.partition, writer.high_watermark
                ),
            )
            .in_partition(self.partition.partition)
            .at_offset(start));
        }
        if start > self.start_offset() {
            prepare(&mut writer)?;
            self.publish_start(&mut writer, start);
        }
        Ok(())
    }

    /// Removes the leader epochs below `start`, durably. The log start offset must be stored first, or a crash would leave
    /// records without an epoch.
    pub(super) fn trim_epochs(&self, writer: &mut Writer, start: Offset) -> Result<()> {
        let mut epochs = writer.epochs.cache().clone();
        if epochs.truncate_from_start(start).is_change()
            && let Err(error) = writer.epochs.store_as(epochs)
        {
            let error = self.health().judge(error);
            if self.health().check().is_ok() {
                // The new file may have its name although that is not known to be durable: what failed is not found later.
                let _ = writer.epochs.store().map_err(|e| self.health().judge(e));
            }
            return Err(error);
        }
        Ok(())
    }

    /// Hides the records below `start` from readers.
    pub(super) fn publish_start(&self, writer: &mut Writer, start: Offset) {
        if self.start.fetch_max(start.0, Ordering::SeqCst) < start.0 {
            self.recovery_point.fetch_max(start.0, Ordering::SeqCst);
            writer.producers.raise_start(start);
            self.publish(writer);
        }
    }
}
