//! Tells the user what a restored store has, and what it lacks.

use std::collections::BTreeSet;

use klog::unstable::home_topic;
use klog::unstable::log::escape;
use klog::{Error, ErrorKind, Log, Result};

use super::later::LaterKeys;
use super::plan::LogPlan;
use crate::cluster::ledger::Ledger;
use crate::cluster::state::State;
use crate::commands::pull::args::PullArgs;
use crate::output::units;

/// Fails if the restored groups would lack jobs that they had begun.
pub(super) fn check_lost_jobs(plan: &LogPlan<'_>) -> Result<()> {
    describe_lost_jobs(plan).map_or(Ok(()), |text| {
        let text = format!("{text}; --skip-gaps restores the store without them");
        Err(Error::new(ErrorKind::OffsetOutOfRange, text))
    })
}

/// Fails if the restored store would lack its timers or a topic. `named` has the topics to restore, or none for all.
pub(super) fn check_refused(state: &State, named: &[String]) -> Result<()> {
    let refused = describe_refused(state, named);
    if refused.is_empty() {
        return Ok(());
    }
    let text = format!(
        "{}; --skip-gaps restores the rest of the store",
        refused.join("; ")
    );
    Err(Error::new(ErrorKind::OffsetOutOfRange, text))
}

fn describe_refused(state: &State, named: &[String]) -> Vec<String> {
    let mut texts = Vec::new();
    if state.lacks_timers {
        texts.push("the store had timers, but the cluster has refused them".to_owned());
    }
    for topic in &state.lacks_topics {
        let mut restored = state.logs.keys();
        if named.is_empty() || restored.any(|log| *log.topic == *home_topic(topic)) {
            texts.push(format!(
                "the store had a topic {topic}, but the cluster has refused its name"
            ));
        }
    }
    texts
}

fn describe_lost_jobs(plan: &LogPlan<'_>) -> Option<String> {
    let jobs = units::counted(plan.lost_jobs, "unfinished job", "unfinished jobs");
    (plan.lost_jobs > 0).then(|| format!("{}: the cluster lacks the records of {jobs}", plan.name))
}

/// Fails if the cluster may have compacted values of the state away, unless that is `accepted`.
pub(super) fn check_doubtful_keys(
    plan: &LogPlan<'_>,
    later: &LaterKeys,
    accepted: bool,
) -> Result<()> {
    let mut doubts = Vec::new();
    if let Some(first) = later.doubtful().next() {
        doubts.push(format!(
            "it has only later values of {}, such as {}, and may have compacted the earlier ones away",
            units::counted(later.doubtful().count() as u64, "key", "keys"),
            escape(&String::from_utf8_lossy(first))
        ));
    }
    if plan.rivals.is_incomplete {
        doubts.push(
            "it has compacted later records, so keys that were deleted later may be missing"
                .to_owned(),
        );
    }
    if doubts.is_empty() {
        return Ok(());
    }
    let text = format!(
        "the cluster may have no consistent state of {}: {}",
        plan.name,
        doubts.join("; ")
    );
    if !accepted {
        let text = format!("{text}; --skip-gaps restores the store without these keys");
        return Err(Error::new(ErrorKind::OffsetOutOfRange, text));
    }
    eprintln!("klog: warning: {text}");
    Ok(())
}

pub(super) fn print(
    args: &PullArgs,
    (ledger, source): (&Ledger, &str),
    state: &State,
    plans: &[LogPlan<'_>],
) {
    eprintln!(
        "klog: restored the store of the source {source} as it was at {}. It omits the attempts, retry delays and last errors of jobs, and what its queues had finished. Offsets and job ids are the cluster's. `klog copy` makes an exact backup",
        state.describe_time()
    );
    for plan in plans {
        warn_of_log(plan);
    }
    for text in describe_refused(state, &args.topics) {
        eprintln!("klog: warning: {text}");
    }
    if args.topics.is_empty() {
        let restored: BTreeSet<_> = state.logs.keys().map(ToString::to_string).collect();
        let entries = ledger.entries().filter(|entry| entry.source == source);
        let others =
            entries.filter(|entry| entry.progress.last.is_some() && !restored.contains(entry.log));
        let others: Vec<_> = others.map(|entry| entry.log).collect();
        if !others.is_empty() {
            eprintln!(
                "klog: warning: these logs were pushed too, but are not part of that state: {}",
                others.join(", ")
            );
        }
    }
    if args.take_over {
        eprintln!(
            "klog: `klog push` from {} now continues as that source",
            args.dir.display()
        );
    }
}

/// The records may take more space in other batches. `logs` has the partitions of a topic together.
pub(super) fn warn_of_limits(logs: &[&Log], max_bytes: Option<u64>) {
    let warn = |name: &str, logs: &[&Log], limit: Option<u64>| {
        let bytes: u64 = logs.iter().map(|log| log.info().bytes).sum();
        if let Some(limit) = limit.filter(|limit| bytes > *limit) {
            eprintln!(
                "klog: warning: {name} has {}, but its limit is {}; raise that with `klog config --max-bytes` and in the application, or restore into a new directory with --codec zstd",
                units::bytes(bytes),
                units::bytes(limit)
            );
        }
    };
    for topic in logs.chunk_by(|a, b| a.partition().topic == b.partition().topic) {
        let config = topic[0].config();
        warn(
            &topic[0].partition().topic,
            topic,
            config.kind().and(config.retention_bytes),
        );
    }
    warn("the store", logs, max_bytes);
}

fn warn_of_log(plan: &LogPlan<'_>) {
    let name = plan.name;
    if !plan.later.is_empty() && !plan.is_timers() {
        eprintln!(
            "klog: warning: {name}: offsets {}..{} of {} were pushed after that state, and are left out. Kafka's consumers may have read them",
            plan.later.start,
            plan.later.end - 1,
            plan.target
        );
    }
    if let Some(text) = describe_lost_jobs(plan) {
        eprintln!("klog: warning: {text}");
    }
    if !plan.state.lost.is_empty() {
        eprintln!(
            "klog: warning: {name} had lost segments when it was pushed, and may lack their records"
        );
    }
    if plan.lineage.has_diverged {
        eprintln!(
            "klog: warning: {name} may differ from the lost log: its push has skipped records, missed tombstones or resumed at another offset"
        );
    }
    if plan.omits_others {
        eprintln!(
            "klog: {name} lacks what other sources have pushed to {}",
            plan.target
        );
    }
    if plan.has_moved_on {
        eprintln!("klog: {name} includes what other clients have produced or consumed since");
    }
}
