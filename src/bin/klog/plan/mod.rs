//! What the commands that remove chosen records share. Each prints its plan, and changes the directory only with `--apply`.

pub(crate) mod upkeep;

use std::io::Write;
use std::process::ExitCode;

use klog::error::{Error, ErrorKind, Result};
use klog::log::Log;
use klog::manager::{BrokerTopic, Manager};

use crate::memory;
use crate::options::args::TopicArgs;
use crate::output::warnings::Topics;
use crate::output::{Exit, Failure, output_error};
use crate::select::OFFSETS_TOPIC;
use upkeep::Invocation;

/// The topics in which a broker keeps its own state.
const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, "__transaction_state", "__share_group_state"];

/// Prepares a change to the records of a partition or topic. Refuses internal topics.
pub(crate) fn invocation(
    args: &TopicArgs,
    apply: bool,
) -> std::result::Result<Invocation<'_>, Failure> {
    let run = Invocation::new(&args.dir, Some(&args.name), None, !apply)?;
    let topic = topic_of(&run);
    if INTERNAL_TOPICS.contains(&topic) {
        let text = format!(
            "{topic} holds the state of groups or transactions, which removing records would corrupt; \
             change a group's offsets with `klog groups`"
        );
        return Err(Error::new(ErrorKind::InvalidTopic, text).into());
    }
    Ok(run)
}

pub(crate) fn topic_of<'a>(run: &'a Invocation<'_>) -> &'a str {
    run.selection.only.first().map_or("", |first| &first.topic)
}

pub(crate) fn broker_topic(run: &Invocation<'_>) -> BrokerTopic {
    run.selection
        .broker_topic(&*memory::files(), &run.config, topic_of(run))
}

/// Says which other brokers hold replicas of the named logs, or may hold some. `None` if there are none.
pub(crate) fn other_replicas(run: &Invocation<'_>) -> Option<String> {
    match (broker_topic(run), &*run.selection.only) {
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
    let (lines, loaded) = run.on_manager("changing", Topics::None, work)?;
    let mut out = crate::output::terminal::stdout();
    for line in &lines {
        match line {
            Ok(line) => writeln!(out, "{line}").map_err(|e| output_error(&e))?,
            Err(e) => eprintln!("klog: {}: {e}", e.kind()),
        }
    }
    if run.dry_run {
        eprintln!("klog: nothing was changed; --apply carries out this plan");
    }
    Ok(if lines.iter().all(Result::is_ok) {
        loaded
    } else {
        ExitCode::FAILURE
    })
}
