//! Resolves the name on the command line of `klog append` to partitions.

use klog::unstable::inspect::Selection;
use klog::unstable::manager::BrokerTopic;
use klog::{Error, ErrorKind, Resolved, Result, TopicPartition};

use super::args::AppendArgs;
use crate::output::Failure;
use crate::records::Format;
use crate::{memory, select};

/// One partition, or all partitions of a topic.
pub(super) struct Targets {
    /// Never empty. Those of a topic are numbered from 0 without a gap.
    pub(super) partitions: Vec<TopicPartition>,
    pub(super) is_topic: bool,
}

impl Targets {
    pub(super) fn of(args: &AppendArgs, format: &Format) -> std::result::Result<Self, Failure> {
        let (name, topic) = (&args.log.name, &*args.log.name.text);
        name.check_changeable()?;
        let mut dirs = args.log.dir.dirs();
        dirs.retain(|dir| select::exists(dir));
        let all = select::partitions(&dirs)?;
        let of_topic = all.iter().filter(|known| *known.topic == *topic);
        let held: Vec<_> = of_topic.map(|known| known.partition).collect();
        if let [partition] = name.as_partition()
            && args.partitions.is_none()
            && (args.create || held.is_empty() || all.contains(partition))
        {
            return Ok(Self {
                partitions: vec![partition.clone()],
                is_topic: false,
            });
        }
        let usage = |text| Err(Failure::Usage(Error::invalid_argument(text)));
        if args.keep_offsets || matches!(format, Format::Raw) {
            return usage(format!(
                "offsets belong to one partition: with --keep-offsets or --format raw, name one, such as {topic}-0"
            ));
        }
        klog::unstable::check_all_named(&klog::RealFs, &dirs)?;
        let highest = held.last().map(|last| last.saturating_add(1));
        let Some(count) = args.partitions.or(highest) else {
            return usage(format!(
                "there is no topic {topic}; create it with --create --partitions N, or name a partition, such as {topic}-0"
            ));
        };
        if let Some(held) = highest.filter(|held| *held != count) {
            if held > count {
                return usage(format!(
                    "topic {topic} already has {held} partitions, not {count}; omit --partitions"
                ));
            }
            eprintln!(
                "klog: warning: topic {topic} grows from {held} to {count} partitions, which changes the partitions of its keys"
            );
        }
        let is_missing = |number: &i32| held.binary_search(number).is_err();
        if let Some(missing) = (0..count)
            .find(is_missing)
            .filter(|_| args.partitions.is_none())
        {
            let text = format!(
                "cannot partition by key without {topic}-{missing}; name all log directories, or one partition"
            );
            return Err(Error::new(ErrorKind::InvalidPartitions, text).into());
        }
        let partitions = (0..count).map(|number| TopicPartition::new(topic, number));
        Ok(Self {
            partitions: partitions.collect(),
            is_topic: true,
        })
    }

    /// Fails if a cluster gives the topic another number of partitions, so that its producers place keys differently.
    pub(super) fn check_complete(&self, args: &AppendArgs, config: &Resolved) -> Result<()> {
        if !self.is_topic {
            return Ok(());
        }
        let (topic, count) = (&args.log.name.text, self.partitions.len());
        let selection = Selection::new(args.log.dir.dirs(), Vec::new());
        match selection.broker_topic(&*memory::files(), config, topic) {
            BrokerTopic::Known { partitions, .. } if usize::try_from(partitions) != Ok(count) => {
                let text = format!(
                    "topic {topic} has {partitions} partitions in the cluster, not {count}; name all log directories, or one partition"
                );
                return Err(Error::new(ErrorKind::InvalidPartitions, text));
            }
            BrokerTopic::Unknown(why) => {
                eprintln!(
                    "klog: warning: assuming that topic {topic} has {count} partitions: {why}"
                );
            }
            _ => {}
        }
        Ok(())
    }
}
