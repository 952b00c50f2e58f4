//! Looks up transactional ids.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use klog::unstable::inspect::{Selection, transactional_ids};
use klog::{ProducerId, Resolved, Result, TopicPartition};

use crate::{memory, select};

/// The transactional ids that this broker's partitions of `__transaction_state` hold for the producers.
pub(crate) fn ids_of(
    dirs: &[PathBuf],
    config: &Resolved,
    producers: &BTreeSet<ProducerId>,
) -> Result<BTreeMap<ProducerId, String>> {
    let mut ids = BTreeMap::new();
    let is_state = |partition: &TopicPartition| &*partition.topic == "__transaction_state";
    let state: Vec<_> = select::partitions(dirs)?
        .into_iter()
        .filter(is_state)
        .collect();
    if producers.is_empty() || state.is_empty() {
        return Ok(ids);
    }
    memory::allow_logs(dirs, &state);
    for log in Selection::new(dirs.to_vec(), state)
        .open(&memory::files(), config)?
        .logs()
    {
        match transactional_ids(&log, producers) {
            Ok(found) => ids.extend(found),
            Err(e) => eprintln!(
                "klog: warning: cannot read transactional ids from {}: {e}",
                log.partition()
            ),
        }
    }
    Ok(ids)
}
