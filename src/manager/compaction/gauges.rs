//! The cleaner's gauges. Implements cleaner.md 11.4, manager.md 14.

use std::path::PathBuf;

use super::Compaction;
use crate::cleaner::examine::Active;
use crate::cleaner::stats::Stats;
use crate::io::thread::ThreadId;
use crate::manager::dirs::LogDir;
use crate::types::TimestampMs;

/// The most threads whose last pass is kept. A program that cleans in its own threads may have ended many of them.
const THREADS_MAX: usize = 64;

/// The values that the gauges are computed from.
#[derive(Default)]
pub(super) struct LastRuns {
    /// The last pass of each thread, the latest at the end.
    runs: Vec<(ThreadId, Run)>,
    /// The largest dirty ratio when a log was last chosen.
    max_dirty_ratio: f64,
    last_choice: Option<TimestampMs>,
    dead_threads: u64,
}

/// One finished pass.
#[derive(Clone, Copy, Debug, Default)]
struct Run {
    elapsed_ns: u64,
    /// How long a record had waited for the pass beyond what the configuration allows.
    delay_ms: i64,
    stats: Stats,
}

/// The gauges of Kafka's `LogCleaner` and `LogCleanerManager`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CleanerGauges {
    /// The fullest offset map among the last passes of all threads.
    pub max_buffer_utilization_percent: u64,
    /// The duration of the longest of those passes.
    pub max_clean_time_secs: u64,
    /// The longest that a record had waited beyond what the configuration allows.
    pub max_compaction_delay_secs: u64,
    /// The bytes that those passes wrote, as a share of the bytes that they read.
    pub recopy_percent: u64,
    /// Threads of the cleaner that died of a bug.
    pub dead_threads: u64,
    /// The largest dirty ratio when a log was last chosen.
    pub max_dirty_percent: u64,
    /// The time since a log was last chosen; 0 if none was chosen yet.
    pub time_since_last_run_ms: u64,
    /// The uncleanable logs of each directory, in the order given.
    pub dirs: Vec<Uncleanable>,
}

/// The logs of a directory that the cleaner has marked as uncleanable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Uncleanable {
    /// The directory.
    pub path: PathBuf,
    /// The number of uncleanable logs.
    pub partitions: u64,
    /// Their cleanable bytes.
    pub bytes: u64,
}

impl LastRuns {
    /// Records a pass that this thread has finished.
    pub(super) fn record_pass(&mut self, elapsed_ns: u64, delay_ms: i64, stats: &Stats) {
        let own = ThreadId::current();
        self.runs.retain(|(thread, _)| *thread != own);
        if self.runs.len() == THREADS_MAX {
            self.runs.remove(0);
        }
        let run = Run {
            elapsed_ns,
            delay_ms,
            stats: *stats,
        };
        self.runs.push((own, run));
    }

    /// Records that the cleaner looked for the filthiest log, and the largest dirty ratio that it saw.
    pub(super) fn record_choice(&mut self, max_dirty_ratio: f64, now: TimestampMs) {
        self.max_dirty_ratio = max_dirty_ratio;
        self.last_choice = Some(now);
    }
}

fn percent(part: u64, whole: u64) -> u64 {
    part.saturating_mul(100) / whole.max(1)
}

impl Compaction {
    pub(crate) fn record_dead_thread(&self) {
        self.last_runs.lock().dead_threads += 1;
    }

    pub(crate) fn gauges(&self) -> CleanerGauges {
        let (dirs, clock) = (self.uncleanable_by_dir(), self.context.clock());
        let remembered = self.last_runs.lock();
        let runs = || remembered.runs.iter().map(|(_, run)| run);
        let max = |of: fn(&Run) -> u64| runs().map(of).max().unwrap_or(0);
        let sum = |of: fn(&Stats) -> u64| runs().map(|run| of(&run.stats)).sum();
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a share of 0 to 1"
        )]
        let max_dirty_percent = (remembered.max_dirty_ratio * 100.0) as u64;
        CleanerGauges {
            max_buffer_utilization_percent: max(|run| {
                percent(run.stats.map_keys, run.stats.map_slots)
            }),
            max_clean_time_secs: max(|run| run.elapsed_ns / 1_000_000_000),
            max_compaction_delay_secs: max(|run| u64::try_from(run.delay_ms / 1000).unwrap_or(0)),
            recopy_percent: percent(sum(|s| s.written_bytes), sum(|s| s.read_bytes)),
            dead_threads: remembered.dead_threads,
            max_dirty_percent,
            time_since_last_run_ms: remembered.last_choice.map_or(0, |last| {
                u64::try_from(clock.monotonic().0.saturating_sub(last.0)).unwrap_or(0)
            }),
            dirs,
        }
    }

    fn uncleanable_by_dir(&self) -> Vec<Uncleanable> {
        let marked = self.cleaning.uncleanable().into_iter();
        let logs: Vec<_> = marked
            .filter_map(|(partition, _)| self.registry.log(&partition).ok())
            .collect();
        let of = |dir: &LogDir| {
            let mut sum = Uncleanable {
                path: dir.path().to_path_buf(),
                ..Uncleanable::default()
            };
            for log in logs.iter().filter(|log| dir.holds(log)) {
                sum.partitions += 1;
                let checkpoint = self.dirs.cleaner_offset(log).unwrap_or_default();
                let examined = self.examine(log, checkpoint, Active::AsItIs);
                sum.bytes += examined.map_or(0, |found| found.cleanable.cleanable_bytes);
            }
            sum
        };
        self.dirs.all().iter().map(of).collect()
    }
}
