//! What the commits of a consumer in another process need from a log.

use std::path::Path;

use crate::format::commit_identity::CommitIdentity;
use crate::log::Log;
use crate::types::Offset;

impl Log {
    /// Names the records that a read-only log has shown below `offset`, whatever its owner has replaced since the last refresh.
    /// Lowers the offset to the truncations since the counter was `truncations`.
    pub(crate) fn identify_seen(
        &self,
        offset: Offset,
        truncations: u64,
    ) -> Option<(Offset, CommitIdentity)> {
        // First, so that the history has every truncation that the identity reflects.
        let identity = self.refresher.as_ref()?.identity();
        let removed = self.published.first_removed_below(offset, truncations);
        let offset = removed.unwrap_or(offset);
        Some((offset, CommitIdentity::new(&identity, offset)))
    }

    /// Waits for a running append. Another process can read and commit its batch before the log end offset includes it.
    pub(crate) fn await_append(&self) {
        drop(self.writer.lock());
    }

    /// Accounts for a file that another process has created in its directory.
    pub(crate) fn count_foreign_file(&self, path: &Path, len: u64) {
        self.local.health().space().count_foreign(path, len);
    }

    pub(crate) fn is_online(&self) -> bool {
        self.local.health().check().is_ok()
    }
}
