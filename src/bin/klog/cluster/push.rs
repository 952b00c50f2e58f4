//! `klog push`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use klog::config::{ConfigSet, Purpose};
use klog::error::{Error, ErrorKind, Result};
use klog::format::uuid::Uuid;
use klog::inspect::Selection;
use klog::io::{FileSystem, RealFs};
use klog::log::Log;
use klog::manager::Manager;
use klog::types::TopicPartition;

use super::args::PushArgs;
use super::client::{Client, Event, POLL};
use super::fault::{Activity, Fault, Outcome, Stopwatch, with_retries};
use super::groups::Groups;
use super::ledger::{Ledger, Progress, encode_claim};
use super::sender::Sender;
use super::settings::Settings;
use super::stream::{ResumeAt, Stream};
use super::targets;
use super::topic_ids::TopicIds;
use super::topics::Topics;
use crate::warnings::{self, Warnings};
use crate::{Failure, memory, output_error, select};

/// The size of a transaction adapts within these bounds, so that it commits in time on a slow link too.
const TRANSACTION_BYTES_MIN: usize = 128 << 10;
const TRANSACTION_BYTES_MAX: usize = 128 << 20;
/// How often `--follow` checks idle logs and carries group positions over.
const UPKEEP: Duration = Duration::from_secs(5);

pub(crate) fn push(args: &PushArgs) -> std::result::Result<ExitCode, Failure> {
    let settings = Settings::read(&args.connect).map_err(Failure::Usage)?;
    let config = ConfigSet::broker_for(Purpose::Report).resolve()?;
    let dirs = select::split(&args.dir);
    let manager = Selection::new(dirs.clone(), Vec::new()).open(&memory::files(), &config)?;
    // From here on, librdkafka's queue bounds the memory.
    memory::lift();
    let place = format!(
        "{}:{}",
        hostname::get().unwrap_or_default().display(),
        RealFs.canonicalize(&dirs[0])?.display()
    );
    let mut pusher = Pusher {
        args,
        settings,
        warnings: Warnings::of(&manager, warnings::Topics::None)?,
        manager,
        progress_log: TopicPartition::new(args.progress_topic.as_str(), 0),
        id: format!("{place} {}", Uuid::random()?),
        place,
        claimed: None,
        resume_at: &args.resume_at,
        pushed: BTreeMap::new(),
        groups: Groups::default(),
    };
    pusher.check_names()?;
    if args.status {
        return Ok(with_retries(&args.connect, |_| pusher.status())?);
    }
    let outcome = with_retries(&args.connect, |activity| {
        loop {
            pusher.session(activity)?;
            if !args.connect.follow {
                return Ok(ExitCode::SUCCESS);
            }
        }
    });
    let printed = pusher
        .pushed
        .iter()
        .try_for_each(|(partition, (records, progress))| {
            writeln!(
                crate::terminal::stdout(),
                "pushed {partition} records={records} next={}",
                progress.next
            )
        });
    Ok(outcome.and_then(|code| printed.map(|()| code).map_err(|e| output_error(&e)))?)
}

/// What outlives a session.
struct Pusher<'a> {
    args: &'a PushArgs,
    settings: Settings,
    manager: Manager,
    warnings: Warnings,
    progress_log: TopicPartition,
    /// The host and path of the directory.
    place: String,
    /// Identifies this process in its claim.
    id: String,
    /// The source, once this process has claimed it.
    claimed: Option<String>,
    /// Empty after the first commit: it does not cover later losses.
    resume_at: &'a ResumeAt,
    /// The committed records and progress of each log.
    pushed: BTreeMap<TopicPartition, (u64, Progress)>,
    groups: Groups,
}

impl Pusher<'_> {
    fn logs(&self) -> Result<Vec<Arc<Log>>> {
        let is_wanted = |topic: &str| match &self.args.topics[..] {
            [] => !topic.starts_with("__") && topic != self.args.progress_topic,
            named => named.iter().any(|name| name == topic),
        };
        if let Some(failed) = self
            .manager
            .failed_logs()
            .into_iter()
            .find(|failed| is_wanted(&failed.partition.topic))
        {
            return Err(failed.error.context(failed.partition));
        }
        Ok(self
            .manager
            .logs()
            .into_iter()
            .filter(|log| is_wanted(&log.partition().topic))
            .collect())
    }

    fn refreshed_logs(&self) -> Outcome<Vec<Arc<Log>>> {
        self.warnings.print();
        self.manager
            .refresh()
            .and_then(|()| self.logs())
            .map_err(Fault::of_refresh)
    }

    fn check_names(&self) -> Result<()> {
        let (args, logs) = (self.args, self.logs()?);
        for (index, (topic, _)) in args.rename.iter().enumerate() {
            if args.rename[..index].iter().any(|(other, _)| other == topic) {
                return Err(Error::invalid_argument(format!(
                    "--rename names {topic} twice; run one push for each target"
                )));
            }
        }
        let mut resumed = args.resume_at.iter().filter_map(|(only, _)| only.as_ref());
        if let Some(name) = resumed.find(|name| !logs.iter().any(|log| log.partition() == *name)) {
            return Err(Error::new(
                ErrorKind::UnknownTopicOrPartition,
                format!(
                    "--resume-at names {name}, which is not among the logs to push; `klog ls` lists them"
                ),
            ));
        }
        let mut resumed = args.resume_at.iter();
        if let Some((_, offset)) = resumed.find(|(only, at)| only.is_none() && at.0 > 0)
            && logs.len() > 1
        {
            return Err(Error::invalid_argument(format!(
                "--resume-at {offset} would apply to each of {} logs; name one, as in --resume-at {}={offset}",
                logs.len(),
                logs[0].partition()
            )));
        }
        let mut named = args
            .topics
            .iter()
            .chain(args.rename.iter().map(|(topic, _)| topic));
        let text =
            match named.find(|topic| !logs.iter().any(|log| *log.partition().topic == ***topic)) {
                Some(topic) => format!("{} has no topic {topic} to push", args.dir.display()),
                None if logs.is_empty() => format!("{} has no topic to push", args.dir.display()),
                None => return Ok(()),
            };
        if !args.connect.follow {
            return Err(Error::new(
                ErrorKind::UnknownTopicOrPartition,
                format!("{text}; `klog ls` lists the logs, as TOPIC-PARTITION"),
            ));
        }
        eprintln!("klog: warning: {text} yet");
        Ok(())
    }

    fn streams(&self) -> Outcome<Vec<Stream>> {
        self.refreshed_logs()?
            .into_iter()
            .map(|log| Ok(Stream::new(log, self.args)?))
            .collect()
    }

    /// The cluster's topics that a push of these streams writes to.
    fn topics_of<'a>(
        &'a self,
        streams: impl Iterator<Item = &'a Stream> + Clone,
    ) -> impl Iterator<Item = &'a str> + Clone {
        streams
            .map(|stream| &*stream.target.topic)
            .chain([&*self.args.progress_topic])
    }

    /// This client sees past open transactions, such as the one that a killed pusher left.
    fn connect(&self) -> Outcome<Client> {
        Client::connect(
            &self.settings,
            &self.args.progress_topic,
            &[("isolation.level", "read_uncommitted")],
        )
    }

    /// Names the source. Two pushers that start together on new logs derive the same name.
    fn source(&self, ledger: &Ledger) -> Result<String> {
        if let Some(source) = self.claimed.as_ref().or(self.args.source.as_ref()) {
            return Ok(source.clone());
        }
        let id_of = |log| Stream::new(log, self.args).ok()?.progress.log_id;
        let ids: Vec<_> = self.manager.logs().into_iter().filter_map(id_of).collect();
        let ids: BTreeSet<_> = ids.iter().collect();
        let known = ledger
            .source_of(&ids, &self.place)?
            .or_else(|| ids.first().map(ToString::to_string));
        Ok(known.unwrap_or_else(|| {
            format!(
                "{:016x}",
                siphasher::sip::SipHasher13::new().hash(self.place.as_bytes())
            )
        }))
    }

    /// Reads the progress topic with `reader`, if `client` finds it.
    fn ledger(&self, client: &Client, reader: &Client) -> Outcome<Ledger> {
        match client.partitions(&self.args.progress_topic)? {
            Some(_) => Ledger::read(reader, &self.progress_log),
            None => Ok(Ledger::default()),
        }
    }

    fn status(&self) -> Outcome<ExitCode> {
        let client = self.connect()?;
        let ledger = self.ledger(&client, &Client::new(&self.settings, &[])?)?;
        let (mut streams, mut code, mut lines) = (self.streams()?, ExitCode::SUCCESS, Vec::new());
        let ids = client.topic_ids(self.topics_of(streams.iter()))?;
        let outcomes = self.resume(&client, &ledger, &self.source(&ledger)?, &ids, &mut streams)?;
        for (stream, outcome) in streams.iter().zip(outcomes) {
            if let Err(e) = outcome {
                eprintln!("klog: {e}");
                code = ExitCode::FAILURE;
                continue;
            }
            let (next, end) = (stream.progress.next, stream.log.end_offset());
            lines.push(format!(
                "status {} next={next} end={end} unsent={}\n",
                stream.log.partition(),
                end - next
            ));
        }
        write!(crate::terminal::stdout(), "{}", lines.concat()).map_err(|e| output_error(&e))?;
        Ok(code)
    }

    /// Pushes until all is sent or, with `--follow`, until the set of logs changes.
    fn session(&mut self, activity: &Activity) -> Outcome<()> {
        let client = self.connect()?;
        while self.args.connect.follow && self.refreshed_logs()?.is_empty() {
            std::thread::park_timeout(POLL);
        }
        let mut streams = self.streams()?;
        let topics = Topics::new(&self.settings)?;
        targets::check_progress_topic(&topics, &client, &self.args.progress_topic)?;
        let ledger = self.ledger(&client, &client)?;
        let source = self.source(&ledger)?;
        if self.claimed.is_some() {
            ledger.check_claim(&source, &self.id)?;
        }
        let fed = ledger.targets_of(&source);
        let configs = targets::prepare(self.args, &topics, &client, &streams, &fed)?;
        drop(topics);
        let ids = targets::ids_of(&client, self.topics_of(streams.iter()))?;
        // librdkafka does not split a batch that is too large. A sixteenth is left for incompressible data.
        let limits = configs
            .values()
            .filter_map(|config| config.get("max.message.bytes")?.parse().ok());
        let batch_bytes = (limits.fold(1 << 20, u32::min) / 16 * 15).max(1);
        let transactional_id = (!self.args.at_least_once).then(|| format!("klog-push-{source}"));
        let sender = Sender::new(
            &self.settings,
            transactional_id.as_deref(),
            batch_bytes,
            ids,
        )?;
        sender.transaction(|| {
            sender.send_text(&self.progress_log, &source, &encode_claim(&self.id))
        })?;
        self.claimed = Some(source.clone());
        let claim_offset = sender.end_of(&self.progress_log) - 1;
        if claim_offset < 0 {
            return Err(Fault::Transient(
                "the broker acknowledged a record without its offset".to_owned(),
            ));
        }
        let reader = Client::new(&self.settings, &[])?;
        let mut ledger = Ledger::read_to(&reader, &self.progress_log, claim_offset)?;
        // The previous pusher may have sent records that were appended since the last refresh.
        self.refreshed_logs()?;
        let outcomes = self.resume(&client, &ledger, &source, &sender.ids, &mut streams)?;
        let mut errors: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
        if let Some(last) = errors.pop() {
            for error in errors {
                eprintln!("klog: {error}");
            }
            return Err(last.into());
        }
        for stream in &streams {
            targets::warn_of_retention(stream, &configs[&*stream.target.topic]);
        }
        drop(client);
        // Without transactions the broker fences nobody, so the pusher watches for a later claim.
        let watcher = self.args.at_least_once.then_some(reader);
        let (mut budget, mut upkeep) = (TRANSACTION_BYTES_MIN, Stopwatch::start());
        loop {
            while let Some(Event::Record(record)) = watcher
                .as_ref()
                .map(|watcher| watcher.poll(Duration::ZERO))
                .transpose()?
            {
                ledger.replay(&record)?;
            }
            ledger.check_claim(&source, &self.id)?;
            let records = self.round(&sender, &source, &mut streams, &mut budget)?;
            let unsent = streams.iter().map(Stream::unsent).sum();
            if records > 0 || self.args.connect.follow {
                activity.advance(records, unsent);
            }
            let is_done = unsent == 0 && !self.args.connect.follow;
            if is_done || (self.args.connect.follow && upkeep.elapsed() >= UPKEEP) {
                streams.iter_mut().try_for_each(Stream::check_idle)?;
                sender.check_unchanged(self.topics_of(streams.iter()))?;
                if self.args.groups {
                    self.groups.carry(
                        &self.settings,
                        &self.manager,
                        &streams,
                        &configs,
                        &ledger.targets_of_others(&source),
                        self.args.connect.follow,
                    )?;
                }
                upkeep = Stopwatch::start();
            }
            if is_done {
                streams.iter().for_each(warn_of_open_transaction);
                return Ok(());
            }
            if unsent == 0 {
                sender.poll();
                std::thread::park_timeout(POLL);
            }
            if self.args.connect.follow && self.have_logs_changed(&streams)? {
                return Ok(());
            }
        }
    }

    fn have_logs_changed(&self, streams: &[Stream]) -> Outcome<bool> {
        let logs = self.refreshed_logs()?;
        if logs
            .iter()
            .map(Arc::as_ptr)
            .eq(streams.iter().map(|stream| Arc::as_ptr(&stream.log)))
        {
            return Ok(false);
        }
        for stream in streams
            .iter()
            .filter(|stream| self.manager.log(stream.log.partition()).is_err())
        {
            eprintln!(
                "klog: warning: {} was deleted; it was pushed up to offset {}",
                stream.log.partition(),
                stream.progress.next
            );
        }
        Ok(true)
    }

    /// Commits about `budget` bytes of records together with their progress. Returns the number of records.
    fn round(
        &mut self,
        sender: &Sender,
        source: &str,
        streams: &mut [Stream],
        budget: &mut usize,
    ) -> Outcome<u64> {
        let busy = streams.iter().filter(|stream| stream.unsent() > 0).count();
        if busy > 0 || streams.iter().any(|stream| stream.is_dirty) {
            let (took, mut bytes) = (Stopwatch::start(), 0);
            sender.transaction(|| {
                for stream in streams.iter_mut().filter(|stream| stream.unsent() > 0) {
                    bytes = bytes.max(stream.send(sender, *budget / busy.max(1))? * busy);
                }
                // Progress holds the acknowledged offsets. Without a transaction it also must not overtake the records.
                sender.flush()?;
                sender.check_unchanged(
                    self.topics_of(streams.iter().filter(|stream| stream.is_dirty)),
                )?;
                for stream in streams.iter_mut().filter(|stream| stream.is_dirty) {
                    stream.progress.target_next = stream
                        .progress
                        .target_next
                        .max(sender.end_of(&stream.target));
                    sender.send_text(
                        &self.progress_log,
                        &stream.key(source),
                        &stream.progress.encode(&self.place),
                    )?;
                }
                Ok(())
            })?;
            *budget = match took.elapsed().as_secs() {
                0..2 if bytes >= *budget => TRANSACTION_BYTES_MAX.min(*budget * 4),
                0..8 => *budget,
                _ => TRANSACTION_BYTES_MIN.max(*budget / 2),
            };
        }
        self.resume_at = &[];
        let records = streams.iter().map(|stream| stream.records).sum();
        for stream in streams {
            let name = stream.log.partition();
            let earlier = self.pushed.get(name).map_or(0, |(records, _)| *records);
            let total = earlier + std::mem::take(&mut stream.records);
            self.pushed
                .insert(name.clone(), (total, stream.progress.clone()));
            stream.is_dirty = false;
        }
        Ok(records)
    }

    /// Sets the position of each stream. Returns the streams' errors, in order.
    fn resume(
        &self,
        client: &Client,
        ledger: &Ledger,
        source: &str,
        ids: &TopicIds,
        streams: &mut [Stream],
    ) -> Outcome<Vec<Result<()>>> {
        let resume = |stream: &mut Stream| {
            stream.read_writers()?;
            let id = ids.get(&*stream.target.topic).copied();
            stream.progress.target_id = id.flatten();
            let stored = ledger.progress(&stream.key(source));
            let remembered = self
                .pushed
                .get(stream.log.partition())
                .map(|(_, progress)| progress);
            let Some(progress) = stored.or(remembered) else {
                return Ok(self
                    .check_other_sources(ledger, source, stream)
                    .and_then(|()| stream.begin(self.resume_at)));
            };
            let is_same_topic = id.is_some_and(|id| {
                id.zip(progress.target_id)
                    .is_none_or(|(now, then)| now == then)
            });
            let end = is_same_topic
                .then(|| client.range(&stream.target))
                .transpose()?;
            let resumed = stream.resume(progress, end.map(|(_, end)| end), self.resume_at);
            if stored.is_none() && resumed.is_ok() {
                eprintln!(
                    "klog: warning: {} has lost the progress of {}; continuing at offset {}",
                    self.args.progress_topic,
                    stream.log.partition(),
                    stream.progress.next
                );
                stream.is_dirty = true;
            }
            Ok(resumed)
        };
        let outcomes: Vec<_> = streams.iter_mut().map(resume).collect::<Outcome<_>>()?;
        let resumed = streams.iter().zip(&outcomes);
        warn_of_unproven(
            resumed.filter_map(|(stream, outcome)| outcome.is_ok().then_some(stream)),
            self.args.connect.follow,
        );
        Ok(outcomes)
    }

    /// Fails if a log that is new to this source would be sent a second time, unless the user chose the source.
    fn check_other_sources(&self, ledger: &Ledger, source: &str, stream: &Stream) -> Result<()> {
        let (name, target) = (stream.log.partition(), &stream.target.topic);
        let log_id = stream
            .progress
            .log_id
            .as_ref()
            .filter(|_| self.args.source.is_none());
        match log_id.and_then(|id| ledger.sender_of(id, target)) {
            Some(other) => Err(Error::invalid_argument(format!(
                "{name} was already pushed to {target} by the source {other}, but the other logs belong to the source {source}. To continue it, push it separately with --source {other}; to send it again, pass --source {source}"
            ))),
            None => Ok(()),
        }
    }
}

/// Warns of logs that were pushed before, or will be followed, and whose writer history does not cover their records.
fn warn_of_unproven<'a>(streams: impl Iterator<Item = &'a Stream>, follows: bool) {
    let mut unproven = streams
        .filter(|stream| (follows || stream.progress.last.is_some()) && stream.is_unproven())
        .map(|stream| stream.log.partition());
    let Some(first) = unproven.next() else { return };
    let others = match unproven.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    crate::terminal::warn_once(
        "unproven",
        format_args!(
            "{first}{others}: the writer history is incomplete, as in a broker's log. Records that replace pushed ones are detected only if the last pushed offset holds a different record"
        ),
    );
}

fn warn_of_open_transaction(stream: &Stream) {
    let (name, next) = (stream.log.partition(), stream.log.last_stable_offset());
    if next < stream.log.end_offset() {
        eprintln!(
            "klog: warning: {name}: an open transaction holds back the records from offset {next} on"
        );
    }
}
