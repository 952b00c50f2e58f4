//! A removed file takes its space until it is closed. So the operation that removes an open file keeps it counted until then, or other
//! writes and a store's reserve would grow into space that is not free yet.

use std::path::PathBuf;
use std::sync::Arc;

use super::ledger::{Entry, Ledger};
use super::{Space, Spaces};

/// While this exists, its files count against their directory's limit, even if they are renamed or removed.
#[derive(Debug)]
pub(crate) struct KeptCounted {
    spaces: Arc<Spaces>,
    entries: Vec<(Arc<Ledger>, Arc<Entry>)>,
}

impl KeptCounted {
    /// Ignores a file that does not exist, or whose directory is not counted.
    pub(crate) fn new(spaces: &Arc<Spaces>, files: impl Iterator<Item = PathBuf>) -> Self {
        let mut entries = Vec::new();
        for path in files {
            if let Some(space) = spaces.holding(&path)
                && let Some(ledger) = space.ledger.get()
                && let Some(entry) = ledger.keep(&path)
            {
                entries.push((Arc::clone(ledger), entry));
            }
        }
        let spaces = Arc::clone(spaces);
        Self { spaces, entries }
    }
}

impl Drop for KeptCounted {
    fn drop(&mut self) {
        let mut has_freed = false;
        for (ledger, entry) in &self.entries {
            has_freed |= ledger.stop_keeping(entry);
        }
        if has_freed {
            self.spaces.waiters().wake();
        }
    }
}

impl Space {
    /// Whether a running operation has removed files, and is about to free their space.
    pub(crate) fn counts_removed_files(&self) -> bool {
        let ledger = self.ledger.get();
        ledger.is_some_and(|ledger| ledger.counts_removed_files())
    }
}
