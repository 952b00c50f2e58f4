//! `klog delete-topic`.

use klog::unstable::admin::TIMERS_TOPIC;
use klog::unstable::manager::{BrokerTopic, stored_log_id};
use klog::unstable::{home_topic, is_dead_letter_queue};
use klog::{Error, ErrorKind, Result};

use crate::options::args::DirArgs;
use crate::output::Exit;
use crate::output::terminal::{shell_word, topic_with};
use crate::plan::upkeep::Invocation;
use crate::plan::{broker_topic, carry_out, note_deleted, remove_deleted};
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};
use crate::{memory, store};

const MANUAL: &str = "\
Output:
  delete-topic TOPIC-PARTITION start=S end=E segments=N bytes=B

Examples:
  klog delete-topic data orders
  klog delete-topic data orders --apply";

/// Print a plan to delete a topic; --apply carries it out.
///
/// Deletes its logs, configuration and committed offsets. A broker's topic is refused, because the cluster's metadata
/// would bring it back.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct DeleteTopicArgs {
    #[command(flatten)]
    dir: DirArgs,
    /// The topic, e.g. orders.
    #[arg(value_name = "TOPIC", value_parser = Name::topic)]
    topic: Name,
    /// Carry out the plan. No program may be using the directory, except as a store.
    #[arg(long)]
    apply: bool,
}

impl Verb for DeleteTopicArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        delete_topic(self)
    }
}

/// Deletes all logs of a topic, with its configuration and committed offsets.
fn delete_topic(args: &DeleteTopicArgs) -> Exit {
    let mut run = Invocation::new(&args.dir, Some(&args.topic), None, !args.apply)?;
    check_no_broker(&run, &args.topic.text)?;
    let (topic, store_dir) = (&*args.topic.text, run.through_store()?);
    let is_store = store::dir_of(&run.selection.dirs).is_some();
    let mut has_timers = false;
    if is_store {
        let mut dead = select::partitions(&run.selection.dirs)?;
        has_timers = dead.iter().any(|log| *log.topic == *TIMERS_TOPIC);
        dead.retain(|log| *log.topic != *topic && home_topic(&log.topic) == topic);
        run.selection.only.extend(dead);
    }
    carry_out(&run, |manager, notes| {
        let mut logs = run.logs(manager)?;
        logs.retain(|log| *log.partition().topic == *topic || log.config().kind().is_some());
        if is_store && is_dead_letter_queue(topic) {
            notes.push("while its group exists, a dead-letter queue is only emptied".to_owned());
        }
        if has_timers {
            notes.push(format!(
                "a topic is deleted with its scheduled sends; `klog jobs {} {}` lists them",
                shell_word(&args.dir.dir),
                topic_with(topic, "--state scheduled")
            ));
        }
        let line = |info: klog::LogInfo, partition| {
            Ok(format!(
                "delete-topic {partition} start={} end={} segments={} bytes={}",
                info.log_start_offset, info.log_end_offset, info.segments, info.bytes
            ))
        };
        let lines = logs
            .iter()
            .map(|log| line(log.info(), log.partition()))
            .collect();
        note_deleted(&run, notes);
        manager.delete_logs(&run.selection.only)?;
        if let Some(dir) = &store_dir {
            store::change(dir, |store| {
                store.delete_topic(topic, &klog::Patience::ENDLESS)
            })?;
        } else if args.apply {
            remove_deleted(manager)?;
        }
        Ok(lines)
    })
}

/// Fails if a broker has the topic, or may have it.
fn check_no_broker(run: &Invocation<'_>, topic: &str) -> Result<()> {
    let is_klogs = |partition| {
        let dir = select::holder(&run.selection.dirs, partition);
        let id = dir.map(|dir| stored_log_id(&*memory::files(), &dir.join(partition.to_string())));
        matches!(id, Some(Ok(Some(_))))
    };
    let why = match broker_topic(run, topic) {
        BrokerTopic::None => return Ok(()),
        BrokerTopic::Unknown(_) if run.selection.only.iter().all(is_klogs) => return Ok(()),
        BrokerTopic::Unknown(why) => format!("may belong to a broker ({why})"),
        _ => "belongs to a broker".to_owned(),
    };
    let text = format!(
        "topic {topic} {why}, whose metadata would bring it back empty. Start the broker and run \
         `kafka-topics.sh --bootstrap-server HOST:PORT --delete --topic {topic}`. To free its space now, run \
         `klog delete-records {} {}`",
        shell_word(&run.args.dir),
        topic_with(topic, "--before end")
    );
    Err(Error::new(ErrorKind::Unsupported, text))
}
