//! Spares a busy work queue the search for a group file before each of its commits.
//!
//! A search that finds no file stays valid for [`VALIDITY`], and a consumer waits as long after it has created one. So a commit that
//! begins after the consumer has claimed the group always finds the file.
//!
//! A *group file* holds the commits of a consumer in another process, and takes precedence over `__consumer_offsets`.

use std::time::Duration;

use crate::error::Result;
use crate::io::sync::Mutex;
use crate::io::{Deadline, FileSystem, thread};
use crate::types::TopicPartition;

/// How long a search stays valid. A busy queue commits many jobs in this time.
const VALIDITY: Duration = Duration::from_micros(200);

/// The searches that have recently found no file.
pub(in crate::manager) struct AbsentFiles {
    /// `None` on a simulated disk, where no result may depend on real time.
    searches: Option<Mutex<Vec<Search>>>,
}

struct Search {
    partition: TopicPartition,
    group: String,
    valid_until: Deadline,
}

impl AbsentFiles {
    pub(in crate::manager) fn new(fs: &dyn FileSystem) -> Self {
        Self {
            searches: fs.uses_descriptors().then(Mutex::default),
        }
    }

    /// Ensures that the group has no file in the partition. Calls `remove`, which searches for the file and removes it, unless a recent
    /// search is still valid.
    pub(in crate::manager) fn ensure(
        &self,
        partition: &TopicPartition,
        group: &str,
        remove: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let Some(searches) = &self.searches else {
            return remove();
        };
        let is_still_valid = |search: &Search| {
            search.partition == *partition
                && search.group == group
                && !search.valid_until.has_passed()
        };
        if searches.lock().iter().any(is_still_valid) {
            return Ok(());
        }
        let search = Search {
            partition: partition.clone(),
            group: group.to_owned(),
            valid_until: Deadline::within(VALIDITY),
        };
        remove()?;
        let mut searches = searches.lock();
        searches.retain(|search| !search.valid_until.has_passed());
        searches.push(search);
        Ok(())
    }

    /// Sleeps until every earlier search has expired. Must follow a consumer's creation of a group file.
    pub(in crate::manager) fn outlast_searches(&self) {
        if self.searches.is_some() {
            thread::sleep(VALIDITY);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::error::Error;
    use crate::io::RealFs;

    #[test]
    fn a_search_holds_only_for_its_group_and_until_a_consumer_could_start() {
        let (absent, searches) = (AbsentFiles::new(&RealFs), Cell::new(0));
        let searches_in = |partition, group| {
            let before = searches.get();
            let remove = || {
                searches.set(before + 1);
                Ok(())
            };
            absent
                .ensure(&TopicPartition::new("t", partition), group, remove)
                .unwrap();
            searches.get() > before
        };
        for _ in 0..100 {
            assert!(searches_in(0, "a") && searches_in(1, "a") && searches_in(0, "b"));
            let busy = || Err(Error::invalid_argument("a consumer has the file"));
            assert!(
                absent
                    .ensure(&TopicPartition::new("t", 0), "c", busy)
                    .is_err()
            );
            assert!(searches_in(0, "c"));
            absent.outlast_searches();
        }
        assert!((0..1000).any(|_| !searches_in(0, "a")));
    }
}
