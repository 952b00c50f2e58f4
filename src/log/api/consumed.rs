//! The methods of a log that support offset commits by a consumer in another process. Such a consumer opens the log read-only, and writes
//! its commits to a file of its consumer group in the partition directory.

use std::path::Path;

use crate::format::commit_identity::CommitIdentity;
use crate::log::Log;
use crate::types::Offset;

impl Log {
    /// Returns the offset to commit, and the identity of the records below it. Returns `None` unless the log is read-only.
    ///
    /// The *identity* is stored with a commit, and shows later whether the offset still refers to the same records. It describes them as
    /// of the last refresh, even if the process that owns the log has replaced them since. The offset is `offset`, lowered to the first
    /// offset that a truncation has removed since the log's truncation counter was `truncations`.
    pub(crate) fn identify_seen(
        &self,
        offset: Offset,
        truncations: u64,
    ) -> Option<(Offset, CommitIdentity)> {
        // The identity is read first, so that the history of truncations has every truncation that the identity reflects.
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

    /// Whether the log directory is online.
    pub(crate) fn is_online(&self) -> bool {
        self.local.health().check().is_ok()
    }
}
