//! Decides whether a directory has the store that a source's state belongs to. Only that one may push as the source.
//!
//! The identity in `klog.store` decides. klog 0.5.0 has none, and may drop it from either side, so the log ids stand in for it.

use std::collections::BTreeSet;
use std::path::Path;

use klog::unstable::StoreFile;
use klog::{Error, ErrorKind};

use crate::cluster::ledger::Ledger;
use crate::cluster::state::identity_of;

/// What a directory is to a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::commands::push) enum Relation {
    /// Its present generation, or a backup of that.
    Present,
    /// A generation before a take-over.
    Replaced,
    /// A restore without a take-over.
    Trial,
    OtherStore,
}

/// What identifies a directory.
pub(in crate::commands::push) struct Directory {
    pub(in crate::commands::push) file: StoreFile,
    pub(in crate::commands::push) log_ids: BTreeSet<String>,
}

impl Directory {
    /// Returns `None` if the source has no state.
    pub(in crate::commands::push) fn relation_to(
        &self,
        ledger: &Ledger,
        source: &str,
    ) -> Option<Relation> {
        let both = identity_of(ledger.head_of(source)?).zip(self.file.identity);
        let same_store = both.filter(|(state, own)| state.store == own.store);
        let all = || {
            ledger
                .entries()
                .filter(|entry| entry.source == source)
                .map(|entry| entry.progress)
        };
        let is_own = |id: &String| self.log_ids.contains(id);
        let replaced = || {
            all()
                .flat_map(|progress| &progress.lineage)
                .flat_map(|lineage| &lineage.replaced)
        };
        let is_replaced = replaced().any(is_own);
        Some(match same_store {
            // A take-over by klog 0.5.0 leaves the identity as it is.
            _ if is_replaced => Relation::Replaced,
            Some((state, own)) if state == own => Relation::Present,
            Some(_) if self.file.restored.is_some() => Relation::Trial,
            Some(_) if replaced().next().is_some() => Relation::Replaced,
            _ if all().flat_map(|progress| &progress.log_id).any(is_own) => Relation::Present,
            // Also if a restore of this store has been pushed here before the store itself.
            _ => Relation::OtherStore,
        })
    }
}

impl Relation {
    /// Why `dir` may not push as `source`. No remedy here touches the state.
    pub(in crate::commands::push) fn refusal(self, dir: &Path, source: &str) -> Option<Error> {
        let (dir, apart) = (
            dir.display(),
            "give it a new --source NAME, and other targets with --rename",
        );
        let (kind, text) = match self {
            Self::Present => return None,
            Self::Replaced => (
                ErrorKind::ProducerFenced,
                format!(
                    "{dir}: `klog pull --take-over` has replaced this store with a restored one. To send its records all the same, {apart}"
                ),
            ),
            Self::Trial => (
                ErrorKind::InvalidArgument,
                format!(
                    "{dir} is a trial restore of the source {source}. To continue as that source, restore it with `klog pull --take-over` before the application writes. Otherwise {apart}"
                ),
            ),
            Self::OtherStore => (
                ErrorKind::LogEndMismatch,
                format!(
                    "{dir} is not the store whose state the source {source} has. {}. To send it as another store, {apart}",
                    restore_advice(source)
                ),
            ),
        };
        Some(Error::new(kind, text))
    }
}

pub(in crate::commands::push) fn restore_advice(source: &str) -> String {
    format!(
        "If it has been started in place of that lost store, stop the application, move the directory away, and run `klog pull DIR --take-over --source {source}`"
    )
}
