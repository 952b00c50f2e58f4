//! The methods of a log that support offset commits by a consumer in another process. Such a consumer opens the log read-only, and writes
//! its commits to a file of its consumer group in the partition directory.

use std::path::Path;

use crate::error::Result;
use crate::format::commit_identity::CommitIdentity;
use crate::log::Log;
use crate::types::Offset;

impl Log {
    /// Returns the offset to commit, and the identity of the records below it. Returns `None` unless the log is read-only.
    ///
    /// The identity describes the records as of the last refresh. The owner may have replaced them since.
    ///
    /// The returned offset is normally `offset`. `truncations` is an earlier value of the log's truncation counter. If a truncation since
    /// then has removed records below `offset`, the first removed offset is returned instead.
    pub(crate) fn identify_seen(
        &self,
        offset: Offset,
        truncations: u64,
    ) -> Option<(Offset, CommitIdentity)> {
        // Read the identity before looking for truncations. In the other order, a refresh in between could give the identity of the
        // records after a truncation, with an offset that was not lowered for it.
        let identity = self.refresher.as_ref()?.identity();
        let removed = self.published.first_removed_below(offset, truncations);
        let offset = removed.unwrap_or(offset);
        Some((offset, CommitIdentity::new(&identity, offset)))
    }

    /// Waits for a running append to finish. Another process can read the append's batch, and commit its offset, before the log end
    /// offset in this process includes it.
    pub(crate) fn await_append(&self) {
        drop(self.writer.lock());
    }

    /// Adds a file that another process has created to the used space of the log directory.
    pub(crate) fn count_foreign_file(&self, path: &Path, len: u64) {
        self.local.health().space().count_foreign(path, len);
    }

    /// Fails if the log rejects changes until it is loaded again.
    pub(crate) fn check_not_broken(&self) -> Result<()> {
        self.writer.lock().check_not_broken()
    }

    /// Whether the log directory is online.
    pub(crate) fn is_online(&self) -> bool {
        self.local.health().check().is_ok()
    }
}
