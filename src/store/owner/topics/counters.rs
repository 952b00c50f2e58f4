//! What has become of each group's jobs since this owner started. The topic keeps the counters, because a group leaves memory with its
//! last member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::io::sync::Mutex;
use crate::store::GroupStatus;

#[derive(Debug, Default)]
pub(crate) struct Counters {
    finished_jobs: AtomicU64,
    failed_attempts: AtomicU64,
    dead_letters: AtomicU64,
}

impl Counters {
    pub(crate) fn add_finished(&self, count: u64) {
        self.finished_jobs.fetch_add(count, Relaxed);
    }

    pub(crate) fn add_failure(&self, is_final: bool) {
        self.failed_attempts.fetch_add(1, Relaxed);
        self.dead_letters.fetch_add(is_final.into(), Relaxed);
    }

    pub(crate) fn copy_to(&self, status: &mut GroupStatus) {
        status.finished_jobs = self.finished_jobs.load(Relaxed);
        status.failed_attempts = self.failed_attempts.load(Relaxed);
        status.dead_letters = self.dead_letters.load(Relaxed);
    }
}

/// By group. A leaf lock.
#[derive(Default)]
pub(crate) struct GroupCounters(Mutex<BTreeMap<String, Arc<Counters>>>);

impl GroupCounters {
    pub(crate) fn of(&self, group: &str) -> Arc<Counters> {
        let mut all = self.0.lock();
        let known = all.get(group).cloned();
        known.unwrap_or_else(|| Arc::clone(all.entry(group.to_owned()).or_default()))
    }

    pub(super) fn remove(&self, group: &str) {
        self.0.lock().remove(group);
    }
}
