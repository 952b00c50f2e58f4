//! What the commands that remove chosen records share. Each prints its plan, and changes the directory only with `--apply`.

pub(crate) mod losses;
pub(crate) mod upkeep;

use std::io::Write;
use std::process::ExitCode;

use klog::unstable::manager::BrokerTopic;
use klog::{ConfigSet, Error, ErrorKind, Log, Manager, Result};

use crate::memory;
use crate::options::args::TopicArgs;
use crate::output::warnings::Topics;
use crate::output::{Exit, Failure, output_error};
use crate::read::disk::deleted_logs;
use crate::select::OFFSETS_TOPIC;
use upkeep::Invocation;

pub(crate) const ONLY_A_PLAN: &str = "nothing was changed; --apply carries out this plan";

/// The topics in which a broker keeps its own state.
const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, "__transaction_state", "__share_group_state"];

/// Prepares a change to the records of a partition or topic. Refuses internal topics.
pub(crate) fn invocation(
    args: &TopicArgs,
    apply: bool,
) -> std::result::Result<Invocation<'_>, Failure> {
    let run = Invocation::new(&args.dir, Some(&args.name), None, !apply)?;
    run.scope
        .iter()
        .try_for_each(|log| check_not_internal(&log.topic))?;
    Ok(run)
}

pub(crate) fn check_not_internal(topic: &str) -> Result<()> {
    if topic == klog::unstable::admin::TIMERS_TOPIC {
        let text = format!(
            "{topic} holds a store's scheduled sends; discard them with `klog jobs`, or erase a key from their topic"
        );
        return Err(Error::new(ErrorKind::InvalidTopic, text));
    }
    if INTERNAL_TOPICS.contains(&topic) {
        let text = format!(
            "{topic} holds the state of groups or transactions, which removing records would corrupt; \
             change a group's offsets with `klog groups`"
        );
        return Err(Error::new(ErrorKind::InvalidTopic, text));
    }
    Ok(())
}

pub(crate) fn broker_topic(run: &Invocation<'_>, topic: &str) -> BrokerTopic {
    run.selection
        .broker_topic(&*memory::files(), &run.config, topic)
}

/// Says which other brokers hold replicas of these logs of one topic, or may hold some. `None` if there are none.
pub(crate) fn other_replicas(
    run: &Invocation<'_>,
    logs: &[klog::TopicPartition],
) -> Option<String> {
    match (broker_topic(run, &logs.first()?.topic), logs) {
        (BrokerTopic::Unknown(why), _) => Some(format!("other brokers may hold replicas ({why})")),
        (
            BrokerTopic::Known {
                is_shared: true, ..
            },
            [partition],
        ) => {
            let nodes = run
                .selection
                .other_replicas(&*memory::files(), &run.config, partition)?;
            let nodes: Vec<_> = nodes.iter().map(i32::to_string).collect();
            (!nodes.is_empty()).then(|| {
                format!(
                    "{partition} also has replicas on broker {}",
                    nodes.join(", ")
                )
            })
        }
        (
            BrokerTopic::Known {
                is_shared: true, ..
            },
            _,
        ) => Some("other brokers may hold replicas or further partitions".to_owned()),
        _ => None,
    }
}

/// Fails for a log whose older segments are in remote storage.
pub(crate) fn check_local(log: &Log) -> Result<()> {
    if !log.config().tiered {
        return Ok(());
    }
    let text = format!(
        "{} uses tiered storage, whose remote segments klog cannot change; use Kafka's tools on the running cluster",
        log.partition()
    );
    Err(Error::new(ErrorKind::Unsupported, text))
}

/// Runs `work` on the directory, or on a preview of it, and prints the lines that it returns and its failures.
pub(crate) fn carry_out(
    run: &Invocation<'_>,
    work: impl FnOnce(&Manager, &mut Vec<String>) -> Result<Vec<Result<String>>>,
) -> Exit {
    let (lines, loaded) = run.on_manager("changing", Topics::None, |manager, notes| {
        losses::noting_unread(manager, &run.scope, notes, |notes| work(manager, notes))
    })?;
    let mut out = crate::output::terminal::stdout();
    for line in &lines {
        match line {
            Ok(line) => writeln!(out, "{line}").map_err(|e| output_error(&e))?,
            Err(e) => eprintln!("klog: {}: {e}", e.kind()),
        }
    }
    if run.dry_run {
        eprintln!("klog: {ONLY_A_PLAN}");
    }
    Ok(if lines.iter().all(Result::is_ok) {
        loaded
    } else {
        ExitCode::FAILURE
    })
}

/// Notes the logs that were deleted earlier, which [`remove_deleted`] removes too.
pub(crate) fn note_deleted(run: &Invocation<'_>, notes: &mut Vec<String>) {
    let note = |(_, path): (_, std::path::PathBuf)| {
        format!(
            "{} is a deleted log; its files are removed too",
            path.display()
        )
    };
    notes.extend(deleted_logs(&run.selection.dirs).into_iter().map(note));
}

/// Removes the files of all deleted logs. No reader holds them, so they need not wait. It must be the last step of a run.
pub(crate) fn remove_deleted(manager: &Manager) -> Result<()> {
    let mut no_delay = ConfigSet::broker();
    no_delay.set("log.segment.delete.delay.ms", "0")?;
    manager.set_config(&no_delay)?;
    manager.remove_deleted().map(drop)
}
