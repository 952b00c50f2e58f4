//! What a restore leaves in `klog.store`: the store's identity, and a *seal* that reveals any later append.

use std::hash::Hasher;
use std::path::Path;

use klog::unstable::format::names::parse_topic_partition;
use klog::unstable::{Identity, StoreFile, identify, store_file_of};
use klog::{Error, ErrorKind, Manager, Offset, RealFs, Result};
use siphasher::sip::SipHasher13;

use crate::cluster::continuity::Writers;
use crate::cluster::ledger::Ledger;
use crate::cluster::state::{State, identity_of};
use crate::select::OFFSETS_TOPIC;

/// That of a restore which a plain copy has continued.
const NO_SEAL: u64 = 0;

/// A hash of each log's end offset and last writer. It is stored, so it must not change.
fn seal_of(manager: &Manager) -> Result<u64> {
    let mut logs = manager.logs();
    logs.retain(|log| &*log.partition().topic != OFFSETS_TOPIC);
    logs.sort_by(|a, b| a.partition().cmp(b.partition()));
    let mut hasher = SipHasher13::new();
    for log in logs {
        let (mut writers, end) = (Writers::new(&log)?, log.end_offset());
        writers.reload(&log)?;
        let writer = writers
            .before(end)
            .map(|id| id.to_string())
            .unwrap_or_default();
        hasher.write(format!("{} {end} {writer}\n", log.partition()).as_bytes());
    }
    Ok(hasher.finish())
}

fn is_unwritten(manager: &Manager, file: &StoreFile) -> Result<bool> {
    let seal = file.restored.filter(|seal| *seal != NO_SEAL);
    Ok(seal.is_none() || seal == Some(seal_of(manager)?))
}

/// Removes an intact seal before a plain copy continues the logs.
pub(in crate::commands::pull) fn unseal(manager: &Manager, dir: &Path) -> Result<()> {
    let file = store_file_of(&RealFs, dir)?;
    if file.restored.is_some_and(|seal| seal != NO_SEAL) && is_unwritten(manager, &file)? {
        return identify(
            manager,
            dir,
            &StoreFile {
                restored: Some(NO_SEAL),
                ..file
            },
        );
    }
    Ok(())
}

/// Fails if anybody has appended to an earlier restore. An update would take those records for the cluster's.
pub(super) fn check_unwritten(manager: &Manager, dir: &Path) -> Result<()> {
    if is_unwritten(manager, &store_file_of(&RealFs, dir)?)? {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::LogEndMismatch,
        format!(
            "{} has changed since it was restored: an application has sent records or fired timers there; pull into a new directory",
            dir.display()
        ),
    ))
}

/// Whether `dir` has the generation that pushes as `source`. Its state is a copy of that store, and would only undo its work. Fails if
/// its logs do not end where they were pushed to, as in a backup of that store.
pub(super) fn has_taken_over(
    manager: &Manager,
    dir: &Path,
    ledger: &Ledger,
    source: &str,
) -> Result<bool> {
    let present = ledger.head_of(source).and_then(identity_of);
    if present.is_none() || store_file_of(&RealFs, dir)?.identity != present {
        return Ok(false);
    }
    let text = format!(
        "{} has taken over as the source {source} already, and is left unchanged",
        dir.display()
    );
    for entry in ledger.entries().filter(|entry| entry.source == source) {
        let log = parse_topic_partition(entry.log).and_then(|name| manager.log(&name).ok());
        if log.map_or(Offset::ZERO, |log| log.end_offset()) != entry.progress.next {
            let text = format!(
                "{text}, but {} differs from what was pushed; to get the cluster's state, pull into a new directory",
                entry.log
            );
            return Err(Error::new(ErrorKind::LogEndMismatch, text));
        }
    }
    eprintln!("klog: warning: {text}; to get the cluster's state, pull into a new directory");
    Ok(true)
}

/// A restore keeps the store's id. Its generation counts only once a take-over has recorded it in the cluster.
pub(super) fn new_generation(of_state: Option<Identity>) -> Result<Identity> {
    let new = Identity::random()?;
    Ok(Identity {
        store: of_state.map_or(new.store, |identity| identity.store),
        ..new
    })
}

/// The directory before a restore.
#[derive(Clone)]
pub(super) struct Earlier {
    file: StoreFile,
    /// Whether its seal was intact, or it had none.
    is_unwritten: bool,
}

impl Earlier {
    /// `is_resumed` tells that an interrupted restore has changed the logs.
    pub(super) fn of(manager: &Manager, dir: &Path, is_resumed: bool) -> Result<Self> {
        let file = store_file_of(&RealFs, dir)?;
        let is_unwritten = is_resumed || is_unwritten(manager, &file)?;
        Ok(Self { file, is_unwritten })
    }

    /// Stores the `identity` and the seal, once the logs are complete.
    pub(super) fn replace(
        self,
        manager: &Manager,
        dir: &Path,
        state: &State,
        identity: Identity,
        takes_over: bool,
    ) -> Result<()> {
        let seal = Some(seal_of(manager)?);
        // An update keeps the generation of a trial.
        let is_kept = |own: &Identity| {
            !takes_over
                && state
                    .identity
                    .is_none_or(|present| present.store == own.store)
        };
        let file = StoreFile {
            max_bytes: state.max_bytes,
            identity: self.file.identity.filter(is_kept).or(Some(identity)),
            restored: if self.is_unwritten {
                seal
            } else {
                self.file.restored
            },
            ..StoreFile::default()
        };
        identify(manager, dir, &file)
    }
}
