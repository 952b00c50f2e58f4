//! `klog pull`.

pub(super) mod args;
mod audit;
mod local_copy;
mod local_retention;
mod pulled_groups;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use klog::unstable::config::Purpose;
use klog::unstable::format::meta_properties;
use klog::unstable::format::uuid::Uuid;
use klog::{
    ConfigSet, CreateOptions, Error, ErrorKind, Log, Manager, MissingDir, Offset, Result,
    TopicPartition,
};
use rdkafka::admin::ConfigSource;
use rdkafka::consumer::Consumer;
use rdkafka::message::Message;

use crate::cluster::client::{Client, Event, POLL};
use crate::cluster::fault::{
    Activity, Fault, Outcome, SLOW_LINK, Stopwatch, exit_code, fatal, with_retries,
};
use crate::cluster::native::Operation;
use crate::cluster::settings::Settings;
use crate::cluster::tombstones::Misses;
use crate::cluster::topics::{TopicConfig, Topics, is_portable};
use crate::options::config_args;
use crate::output::warnings::{self, Warnings};
use crate::output::{Exit, Failure, output_error, tell_done};
use crate::verb::{Loads, Verb};
use crate::{memory, select};
use args::PullArgs;
use audit::Audits;
use local_copy::{LocalCopy, diverged};

impl Verb for PullArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        pull(self)
    }
}

/// How often `--follow` syncs, and looks for new partitions, changed configurations and re-created topics.
const PASS: Duration = Duration::from_secs(15);
/// These keys decide which records a topic keeps, so they are copied even where a broker key sets them.
const INHERITED: [&str; 5] = [
    "cleanup.policy",
    "delete.retention.ms",
    "retention.ms",
    "retention.bytes",
    "max.message.bytes",
];

/// The partitions of each topic, in order.
type Copies<'a> = BTreeMap<&'a str, Vec<LocalCopy>>;

fn pull(args: &PullArgs) -> Exit {
    let settings = Settings::read(&args.connect).map_err(Failure::Usage)?;
    args.topics
        .iter()
        .try_for_each(|topic| select::check_changeable(topic))?;
    if args.demands_store() && !args.may_restore() {
        let text = "--follow, --retention-time and --retention-size need the names of the topics";
        return Err(Failure::Usage(Error::invalid_argument(text)));
    }
    if select::split(&args.dir)
        .iter()
        .any(|dir| select::exists(&dir.join(meta_properties::FILE)))
    {
        return Err(Error::invalid_argument(format!(
            "{} belongs to a broker; pull into another directory, then use `klog adopt`",
            args.dir.display()
        ))
        .into());
    }
    let mut options = memory::manager_options(
        &args.dir,
        Arc::new(ConfigSet::broker_for(Purpose::Command).resolve()?),
    );
    options.missing_dir = MissingDir::Create;
    let held = options
        .dirs
        .chunks(1)
        .flat_map(select::partitions)
        .flatten();
    let mut pulled: Vec<_> = held.collect();
    let destination = store::Destination::of(&options.dirs, &pulled)?;
    if args.may_restore() && destination.may_become_store() {
        klog::unstable::admin::Restore::lift_limit(&mut options);
    } else {
        pulled.retain(|log| args.topics.iter().any(|topic| **topic == *log.topic));
    }
    crate::store::lock(&options.dirs)?;
    let manager = Manager::open_for(options, &pulled)?;
    let mut puller = Puller {
        args,
        settings: &settings,
        warnings: Warnings::of(&manager, warnings::Topics::None)?,
        manager,
        pulled: BTreeMap::new(),
        audits: Audits::default(),
        misses: Misses::new("--skip-gaps", args.skip_gaps),
        claims: store::Claims::default(),
        rounds: store::Rounds::default(),
    };
    tell_done(puller.manager.report());
    config_args::warn(puller.manager.report());
    // From here on, librdkafka's queue bounds the memory.
    memory::lift();
    let outcome = with_retries(&args.connect, &settings, |activity| {
        if args.may_restore() && puller.restore(&destination, activity)? {
            return Ok(());
        }
        destination.check_finished()?;
        if let Some(dir) = crate::store::dir_of(&select::split(&args.dir)) {
            store::unseal(&puller.manager, dir)?;
        }
        puller.session(activity)
    });
    let line = |(partition, records)| {
        let log = puller.manager.log(partition).ok()?;
        Some(format!(
            "pulled {partition} records={records} start={} end={}\n",
            log.start_offset(),
            log.end_offset()
        ))
    };
    let lines: String = puller.pulled.iter().filter_map(line).collect();
    let closed = puller.manager.close().and_then(|()| {
        write!(crate::output::terminal::stdout(), "{lines}").map_err(|e| output_error(&e))
    });
    let outcome = outcome.and(closed).map(|()| ExitCode::SUCCESS);
    Ok(puller.misses.exit_code(exit_code(&args.connect, outcome)?))
}

struct Puller<'a> {
    args: &'a PullArgs,
    settings: &'a Settings,
    manager: Manager,
    warnings: Warnings,
    pulled: BTreeMap<TopicPartition, u64>,
    audits: Audits,
    misses: Misses,
    claims: store::Claims,
    rounds: store::Rounds,
}

impl Puller<'_> {
    fn session(&mut self, activity: &Activity) -> Outcome<()> {
        let names = Vec::from_iter(
            self.args
                .topics
                .iter()
                .map(String::as_str)
                .collect::<BTreeSet<_>>(),
        );
        let client = Client::connect(self.settings, names[0], &[])?;
        let topics = Topics::new(self.settings)?;
        for name in &names {
            client.check_allowed(name, &[Operation::Read])?;
        }
        // One topic at a time, because rdkafka reports the end of a partition without its topic.
        let (at_once, blocked) = if self.args.connect.follow {
            (names.len(), Vec::new())
        } else {
            (1, self.await_transactions(&client, &names)?)
        };
        loop {
            for names in names.chunks(at_once) {
                self.pass(&client, &topics, names, activity)?;
            }
            if self.args.groups {
                pulled_groups::copy(&client, &self.manager, &names)?;
            }
            if !self.args.connect.follow {
                return self.check_reached(&blocked);
            }
        }
    }

    fn pass(
        &mut self,
        client: &Client,
        topics: &Topics,
        names: &[&str],
        activity: &Activity,
    ) -> Outcome<()> {
        let (mut copies, mut starts, mut configs) = (Copies::new(), Vec::new(), Vec::new());
        let began = self.manager.clock().now();
        let ids = client.topic_ids(names.iter().copied())?;
        for &name in names {
            let ranges = self.ranges_of(client, name)?;
            let Some(&id) = ids.get(name) else {
                return Err(Fault::Transient(format!("topic {name} is not available")));
            };
            let config = topics.config(name)?;
            let logs = self.logs_of(name, id, &ranges, &config)?;
            for (log, range) in logs.into_iter().zip(ranges) {
                self.audits.add(&log)?;
                let (copy, from) = self.open(log, range, &config, id)?;
                starts.push((
                    copy.log.partition().clone(),
                    rdkafka::Offset::Offset(from.0),
                ));
                copies.entry(name).or_default().push(copy);
            }
            configs.push((name, config));
        }
        client.assign(
            &starts
                .iter()
                .map(|(partition, from)| (partition, *from))
                .collect::<Vec<_>>(),
        )?;
        let outcome = self.fetch(client, &mut copies, activity);
        for copy in copies.values().flatten() {
            *self.pulled.entry(copy.log.partition().clone()).or_default() += copy.records;
            if copy.log.end_offset() >= copy.goal {
                self.audits.set_complete(&copy.log, began);
            }
        }
        let flushed = self
            .manager
            .flush_all()
            .and_then(|()| self.manager.checkpoint());
        self.warnings.print();
        outcome?;
        flushed?;
        if client.topic_ids(names.iter().copied())? != ids {
            return Err(Fault::Transient(
                "a topic was deleted or re-created".to_owned(),
            ));
        }
        // Only now is it known that this is still the same topic.
        for (name, config) in configs
            .iter()
            .filter(|(name, _)| copies[name].iter().all(LocalCopy::is_verified))
        {
            self.configure(&copies[name][0].log, config)?;
            if let Some(id) = ids[*name] {
                copies[name]
                    .iter()
                    .try_for_each(|copy| copy.log.assign_topic_id(id))?;
            }
        }
        client.assign(&[])
    }

    /// Waits for the transactions that are open now. Returns the partitions in which one has outlasted the timeout, each with the end
    /// that it had before the wait.
    fn await_transactions(
        &self,
        client: &Client,
        names: &[&str],
    ) -> Outcome<Vec<(TopicPartition, i64)>> {
        let uncommitted = Client::new(self.settings, &[("isolation.level", "read_uncommitted")])?;
        let (mut ends, mut blocked) = (Vec::new(), Vec::new());
        for &name in names {
            for index in 0..client.partitions(name)?.unwrap_or(0) {
                let partition = TopicPartition::new(name, index);
                let end = uncommitted.range(&partition)?.1;
                ends.push((partition, end));
            }
        }
        let waiting = Stopwatch::start();
        for (partition, end) in ends {
            while client.range(&partition)?.1 < end {
                if waiting.elapsed() >= client.timeout {
                    blocked.push((partition, end));
                    break;
                }
                std::thread::park_timeout(POLL);
            }
        }
        Ok(blocked)
    }

    /// Fails unless the copies have reached the ends that [`Self::await_transactions`] has returned.
    fn check_reached(&self, ends: &[(TopicPartition, i64)]) -> Outcome<()> {
        let mut held = Vec::new();
        for (partition, end) in ends {
            let next = self.manager.log(partition)?.end_offset();
            if next.0 < *end {
                held.push(format!("{partition} from offset {next} on"));
            }
        }
        if held.is_empty() {
            return Ok(());
        }
        let text = format!(
            "an open transaction holds back the records of {}. Pull again when it has ended, or raise --timeout. `kafka-transactions.sh describe-producers` names its producer",
            held.join(", ")
        );
        fatal(ErrorKind::WouldBlock, text)
    }

    /// The offsets that each partition of a topic holds in the cluster.
    fn ranges_of(&self, client: &Client, name: &str) -> Outcome<Vec<Range<Offset>>> {
        let Some(count) = client.partitions(name)?.filter(|count| *count > 0) else {
            return fatal(
                ErrorKind::UnknownTopicOrPartition,
                format!("the cluster has no topic {name}"),
            );
        };
        if let Ok(extra) = self.manager.log(&TopicPartition::new(name, count)) {
            return Err(diverged(&extra, "the partition does not exist").into());
        }
        let range = |index| {
            let (start, end) = client.range(&TopicPartition::new(name, index))?;
            Ok(Offset(start)..Offset(end))
        };
        (0..count).map(range).collect()
    }

    /// Opens or creates the logs of a topic. In its first pull they start where the cluster's do; later that is a gap.
    fn logs_of(
        &self,
        name: &str,
        id: Option<Uuid>,
        ranges: &[Range<Offset>],
        config: &TopicConfig,
    ) -> Result<Vec<Arc<Log>>> {
        let partitions = (0..)
            .zip(ranges)
            .map(|(index, _)| TopicPartition::new(name, index));
        let is_unused = |log: &Log| {
            id.is_some() && log.topic_id().is_none() && log.end_offset() == Offset::ZERO
        };
        let mut existing = partitions.clone().flat_map(|name| self.manager.log(&name));
        let is_first_pull = existing.all(|log| is_unused(&log));
        let create = |name| {
            self.manager
                .get_or_create_log(&name, &CreateOptions::default())
        };
        let logs: Vec<_> = partitions.map(create).collect::<Result<_>>()?;
        logs.iter().try_for_each(|log| check_topic_id(log, id))?;
        // With the same id, the configuration is that of the copied topic.
        if logs
            .iter()
            .all(|log| log.end_offset() == Offset::ZERO || (id.is_some() && log.topic_id() == id))
        {
            self.configure(&logs[0], config)?;
        }
        for (log, Range { start, .. }) in logs.iter().zip(ranges) {
            if is_first_pull && *start > Offset::ZERO {
                eprintln!(
                    "klog: warning: {}: the cluster has already deleted the offsets before {start}",
                    log.partition()
                );
                self.manager.truncate_fully(log, *start, None)?;
            }
        }
        Ok(logs)
    }

    fn open(
        &self,
        log: Arc<Log>,
        Range { start, end }: Range<Offset>,
        config: &TopicConfig,
        id: Option<Uuid>,
    ) -> Outcome<(LocalCopy, Offset)> {
        let (name, local_end) = (log.partition(), log.end_offset());
        if end < local_end {
            return Err(diverged(
                &log,
                &format!("it ends at offset {end}, before the local end {local_end}"),
            )
            .into());
        }
        if start > local_end {
            let gap = format!(
                "{name} has a gap: the cluster deleted offsets {local_end}..{} before they were pulled",
                start.0 - 1
            );
            if !self.args.skip_gaps {
                return fatal(
                    ErrorKind::OffsetOutOfRange,
                    format!("{gap}; --skip-gaps continues after them"),
                );
            }
            eprintln!("klog: warning: {gap}");
        }
        let may_compact = config
            .get("cleanup.policy")
            .is_none_or(|policy| policy.contains("compact"));
        let (mut copy, from) = LocalCopy::new(log, start..end, may_compact, self.args)?;
        if id.is_some() && copy.log.topic_id().is_none() && copy.is_verified() {
            let why = "the local log has no topic id, and no record in common with it";
            return Err(diverged(&copy.log, why).into());
        }
        copy.write_to(start)?;
        Ok((copy, from))
    }

    /// Makes the overrides of the log's topic equal to the cluster's.
    fn configure(&self, log: &Log, config: &TopicConfig) -> Result<()> {
        // The kind of a store's topic decides what it keeps.
        if log.config().kind().is_some() {
            return Ok(());
        }
        let (topic, mut set) = (&log.partition().topic, ConfigSet::topic());
        for entry in config.0.iter().filter(|entry| is_portable(&entry.name)) {
            let is_set = entry.source == ConfigSource::DynamicTopic
                || (entry.source != ConfigSource::Default && INHERITED.contains(&&*entry.name));
            if let Some(value) = entry.value.as_ref().filter(|_| is_set)
                && let Err(e) = set.set(&entry.name, value)
            {
                crate::output::terminal::warn_once(
                    &entry.name,
                    format_args!("a key of topic {topic} is not copied: {e}"),
                );
            }
        }
        let (wanted, current) = (set.topic_overrides()?, &log.config().overrides);
        let removed: Vec<_> = current
            .keys()
            .filter(|key| {
                is_portable(key) && config.get(key).is_some() && wanted.get(key).is_none()
            })
            .collect();
        if removed.is_empty() && wanted.keys().all(|key| wanted.get(key) == current.get(key)) {
            return Ok(());
        }
        self.manager.alter_topic_config(topic, &wanted, &removed)
    }

    /// Copies until each partition has reached its goal or, with `--follow`, for one [`PASS`].
    fn fetch(
        &mut self,
        client: &Client,
        copies: &mut Copies<'_>,
        activity: &Activity,
    ) -> Outcome<()> {
        let (follows, began) = (self.args.connect.follow, Stopwatch::start());
        let (mut idle, mut ends) = (began, 0);
        loop {
            let (tick, mut records) = (Stopwatch::start(), 0);
            while tick.elapsed() < POLL {
                let index = |partition: i32| usize::try_from(partition).unwrap_or(usize::MAX);
                match client.poll(POLL)? {
                    Event::Record(record) => {
                        if let Some(copy) = copies
                            .get_mut(record.topic())
                            .and_then(|all| all.get_mut(index(record.partition())))
                        {
                            self.audits.before(
                                self.settings,
                                &self.misses,
                                copy,
                                Offset(record.offset()),
                            )?;
                            copy.add(&record)?;
                            records += 1;
                        }
                    }
                    Event::End(partition) if !follows => {
                        if let Some(copy) = copies.values_mut().flatten().nth(index(partition)) {
                            copy.verify(None)?;
                            copy.is_at_end = true;
                        }
                    }
                    Event::End(_) => ends += 1,
                    Event::Nothing => {}
                }
            }
            // A position also passes markers and aborted records.
            let positions = client
                .consumer
                .position()
                .map_err(|e| Fault::of("get the positions", &e))?
                .to_topic_map();
            let (mut left, mut is_done) = (0, true);
            for copy in copies.values_mut().flatten() {
                let (before, name) = (copy.log.end_offset(), copy.log.partition());
                match positions.get(&(name.topic.to_string(), name.partition)) {
                    Some(rdkafka::Offset::Offset(position)) if copy.is_verified() => {
                        self.audits
                            .before(self.settings, &self.misses, copy, Offset(*position))?;
                        copy.write_to(Offset(*position))?;
                    }
                    _ => copy.write_to(before)?,
                }
                if copy.is_verified() {
                    local_retention::apply(self.args, &self.manager, &copy.log)?;
                }
                if records > 0 || copy.next > before {
                    idle = Stopwatch::start();
                }
                left += (copy.goal - copy.next).max(0);
                is_done &= copy.is_at_end || (copy.is_verified() && copy.next >= copy.goal);
            }
            if records > 0 || is_done {
                activity.advance(records, left);
            }
            // On a slow link, a pass lasts until it has fetched something new.
            let has_copied = || copies.values().flatten().any(|copy| copy.records > 0);
            let has_ended = || ends >= copies.values().flatten().count();
            let is_due = began.elapsed() >= PASS;
            if (is_done && !follows)
                || (follows && is_due && (is_done || has_copied() || has_ended()))
            {
                return Ok(());
            }
            if !is_done && idle.elapsed() >= client.timeout && (is_due || !follows) {
                return Err(Fault::Transient(format!(
                    "the cluster has delivered no record for {:?}. {SLOW_LINK}",
                    client.timeout
                )));
            }
        }
    }
}

/// Fails if `log` is a copy of another topic than the one with `id`. An empty log takes the id.
fn check_topic_id(log: &Log, id: Option<Uuid>) -> Result<()> {
    match (log.topic_id(), id) {
        (Some(own), Some(id)) if own != id => {
            Err(diverged(log, &format!("its topic id is {id}, not {own}")))
        }
        (None, Some(id)) if log.end_offset() == Offset::ZERO => log.assign_topic_id(id),
        _ => Ok(()),
    }
}
