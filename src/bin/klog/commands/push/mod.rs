//! `klog push`.

pub(super) mod args;
mod groups;
mod local_group;
mod refusal;
mod resume;
mod round;
mod search;
mod session;
mod source;
mod status;
mod store;
mod stream;
mod targets;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use klog::unstable::admin::{Restore, TIMERS_TOPIC};
use klog::unstable::config::Purpose;
use klog::unstable::inspect::Selection;
use klog::{
    Clock, ConfigSet, Error, ErrorKind, FileSystem, Log, Manager, Offset, RealFs, Result,
    SystemClock, TimestampMs, TopicPartition,
};

use crate::cluster::client::Client;
use crate::cluster::fault::{Fault, Outcome, exit_code, fatal, with_retries};
use crate::cluster::ledger::{Ledger, Progress, claim_id, place_of};
use crate::cluster::settings::Settings;
use crate::cluster::tombstones::Misses;
use crate::output::warnings::{self, Warnings};
use crate::output::{Exit, Failure, output_error};
use crate::signals;
use crate::verb::{Loads, Verb};
use crate::{memory, select};
use args::{Loss, PushArgs};
use groups::Groups;
use local_group::LocalGroup;
use refusal::Suspect;
use session::End;
use stream::{Held, ResumeAt, Stream, target_of};

impl Verb for PushArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        push(self)
    }
}

/// How often a follower looks at a directory that is not ready.
const DIRECTORY_POLL: Duration = Duration::from_millis(250);

/// The logs that cannot be pushed, and why.
type Stuck = BTreeMap<TopicPartition, Error>;

fn push(args: &PushArgs) -> Exit {
    let settings = Settings::read(&args.connect).map_err(Failure::Usage)?;
    let config = ConfigSet::broker_for(Purpose::Report).resolve()?;
    let dirs = select::split(&args.dir);
    for dir in dirs.iter().filter(|_| args.connect.follow) {
        wait_for(dir);
    }
    if await_restore(&dirs, args) {
        // The memory limit was set before all logs existed.
        memory::lift();
    }
    let selection = Selection::new(dirs.clone(), Vec::new());
    let manager = match args.local_group {
        Some(_) => selection.open_consumer(&memory::files(), &config)?,
        None => selection.open(&memory::files(), &config)?,
    };
    // From here on, librdkafka's queue bounds the memory.
    memory::lift();
    let place = place_of(&dirs[0])?;
    let end_of = |log: &Arc<Log>| (log.partition().clone(), log.end_offset());
    let mut pusher = Pusher {
        args,
        settings: &settings,
        warnings: Warnings::of(&manager, warnings::Topics::None)?,
        first_ends: manager.logs().iter().map(end_of).collect(),
        manager,
        progress_log: TopicPartition::new(args.progress_topic.as_str(), 0),
        id: claim_id(&place)?,
        dirs,
        sends_states: false,
        place,
        claimed: None,
        resume_at: &args.resume_at,
        pushed: BTreeMap::new(),
        groups: Groups::except(args.local_group.clone()),
        local_group: args.local_group.as_deref().map(LocalGroup::new),
        suspects: BTreeMap::new(),
        held: BTreeMap::new(),
        misses: Misses::new(
            "--continue-after deleted",
            args.continue_after.contains(&Loss::Deleted),
        ),
        reported: BTreeSet::new(),
        attempts_to_correct: 0,
        undeclared: BTreeSet::new(),
        batch_bytes_max: 1 << 20,
        retry_pause: settings.timeout,
        refreshed_at: Cell::new(SystemClock.now()),
    };
    pusher.check_names()?;
    if args.status {
        let outcome = with_retries(&args.connect, &settings, |_| pusher.status());
        return Ok(exit_code(&args.connect, outcome)?);
    }
    pusher.claim_local_group(true)?;
    pusher.warn_unless_restorable();
    signals::install()?;
    let outcome = with_retries(&args.connect, &settings, |activity| {
        while let End::Restart = pusher.session(activity)? {}
        Ok(ExitCode::SUCCESS)
    });
    let printed = pusher
        .pushed
        .iter()
        .try_for_each(|(partition, (records, progress))| {
            writeln!(
                crate::output::terminal::stdout(),
                "pushed {partition} records={records} next={}",
                progress.next
            )
        });
    let outcome = outcome.and_then(|code| printed.map(|()| code).map_err(|e| output_error(&e)));
    Ok(pusher.misses.exit_code(exit_code(&args.connect, outcome)?))
}

/// Waits for a directory. At the first boot, the application may create it after the pusher has started.
fn wait_for(dir: &Path) {
    let is_missing = || RealFs.stat(dir).is_err_and(|e| e.is_not_found());
    if is_missing() {
        eprintln!(
            "klog: warning: the log directory {} does not exist yet; waiting for it",
            dir.display()
        );
        while is_missing() {
            std::thread::park_timeout(DIRECTORY_POLL);
        }
        // The memory limit was set before its logs existed.
        memory::lift();
    }
}

/// A follower waits while `klog pull` is restoring a directory, whose logs are not yet known as the source's. Returns whether it has.
fn await_restore(dirs: &[PathBuf], args: &PushArgs) -> bool {
    let mut has_waited = false;
    for dir in dirs.iter().filter(|_| args.connect.follow) {
        // The opening of the directory reports an I/O error.
        while Restore::is_unfinished(&RealFs, dir).unwrap_or(false) {
            if !std::mem::replace(&mut has_waited, true) {
                eprintln!(
                    "klog: warning: `klog pull` has not finished restoring {}; waiting for it",
                    dir.display()
                );
            }
            std::thread::park_timeout(DIRECTORY_POLL);
        }
    }
    has_waited
}

/// Whether a log has neither a kind nor records.
fn is_blank(log: &Log) -> bool {
    log.config().kind().is_none() && log.end_offset() == Offset::ZERO
}

/// What outlives a session.
struct Pusher<'a> {
    args: &'a PushArgs,
    settings: &'a Settings,
    manager: Manager,
    warnings: Warnings,
    dirs: Vec<PathBuf>,
    /// The log end offsets at the start of the command.
    first_ends: BTreeMap<TopicPartition, Offset>,
    /// Whether this session sends the consistent states of a store. For `--status`, whether the source has one.
    sends_states: bool,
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
    local_group: Option<LocalGroup<'a>>,
    suspects: BTreeMap<TopicPartition, Suspect>,
    held: BTreeMap<TopicPartition, Held>,
    misses: Misses,
    /// The errors of stuck logs that a follower has printed.
    reported: BTreeSet<String>,
    /// The sessions since the last commit that have had corrections to send.
    attempts_to_correct: u32,
    /// The topics of a store whose targets are not created yet. Their kind decides the configuration, and is stored after their logs.
    undeclared: BTreeSet<String>,
    /// Lowered when a topic whose limit is unknown refuses a batch.
    batch_bytes_max: i64,
    /// How long a session lasts before it tries stuck logs again.
    retry_pause: Duration,
    refreshed_at: Cell<TimestampMs>,
}

impl Pusher<'_> {
    fn is_wanted(&self, partition: &TopicPartition) -> bool {
        let topic = &*partition.topic;
        match &self.args.topics[..] {
            [] => !topic.starts_with("__") && topic != self.args.progress_topic,
            named => named.iter().any(|name| name == topic),
        }
    }

    fn logs(&self) -> Vec<Arc<Log>> {
        let mut logs = self.manager.logs();
        let is_awaited =
            |log: &Log| self.undeclared.contains(&*log.partition().topic) && is_blank(log);
        logs.retain(|log| self.is_wanted(log.partition()) && !is_awaited(log));
        logs
    }

    /// The directory, if it is a store whose groups are pushed. A follower may have started before the application created it.
    fn store_with_groups(&self) -> Option<&Path> {
        crate::store::dir_of(&self.dirs).filter(|_| self.args.groups)
    }

    /// Why these arguments rule out consistent states.
    fn obstacle_to_states(&self) -> Option<&'static str> {
        let logs = self.logs();
        let targets = logs.iter().map(|log| target_of(log.partition(), self.args));
        if self.args.at_least_once {
            Some("--at-least-once uses no transactions")
        } else if targets.collect::<BTreeSet<_>>().len() < logs.len() {
            Some("--rename merges topics")
        } else if logs
            .iter()
            .any(|log| log.partition().topic.starts_with("__"))
        {
            Some("an internal topic is named")
        } else {
            None
        }
    }

    fn can_send_states(&self) -> bool {
        self.store_with_groups().is_some() && self.obstacle_to_states().is_none()
    }

    fn warn_unless_restorable(&self) {
        if let Some(why) = self.store_with_groups().and(self.obstacle_to_states()) {
            store::warn_of_no_state(format_args!("{why}"));
        }
    }

    /// The log of the store's timers, if they belong to the push.
    fn timers(&self) -> Option<Result<Arc<Log>>> {
        let found = self.manager.log(&TopicPartition::new(TIMERS_TOPIC, 0));
        let is_absent = found
            .as_ref()
            .is_err_and(|e| e.kind() == ErrorKind::UnknownTopicOrPartition);
        (self.sends_states && !is_absent).then_some(found)
    }

    /// The logs whose creation or deletion needs a new session.
    fn watched_logs(&self) -> Vec<Arc<Log>> {
        let mut logs = self.logs();
        logs.extend(self.timers().and_then(Result::ok));
        logs
    }

    fn failed_logs(&self) -> Stuck {
        let failed = self.manager.failed_logs().into_iter();
        failed
            .filter(|failed| self.is_wanted(&failed.partition))
            .map(|failed| {
                (
                    failed.partition.clone(),
                    failed.error.context(failed.partition),
                )
            })
            .collect()
    }

    fn refresh(&self) -> Outcome<()> {
        self.warnings.print();
        let now = SystemClock.now();
        self.manager.refresh().map_err(Fault::of_refresh)?;
        self.refreshed_at.set(now);
        match self
            .failed_logs()
            .into_values()
            .find(Error::is_changed_meanwhile)
        {
            Some(error) => Err(Fault::of_refresh(error)),
            None => Ok(()),
        }
    }

    /// As [`Self::refresh`], but first waits for the end of a restore. That marks the directory before it creates a log, so the check
    /// follows the refresh.
    fn refresh_outside_restore(&self) -> Outcome<()> {
        loop {
            let refreshed = self.refresh();
            if await_restore(&self.dirs, self.args) {
                continue;
            }
            for dir in self.dirs.iter().filter(|_| !self.args.connect.follow) {
                if Restore::is_unfinished(&RealFs, dir)? {
                    let text = format!(
                        "`klog pull` has not finished restoring {}; run it again",
                        dir.display()
                    );
                    return fatal(ErrorKind::CorruptState, text);
                }
            }
            return refreshed;
        }
    }

    /// Only a failure `at_start` that needs a person ends the push. A full disk, for example, needs the push to continue.
    fn claim_local_group(&mut self, at_start: bool) -> Result<()> {
        let logs = self.logs();
        let Some(group) = &mut self.local_group else {
            return Ok(());
        };
        match group.claim(&self.manager, &logs) {
            Err(e) if at_start && e.kind() != ErrorKind::NoSpace && !e.is_changed_meanwhile() => {
                return Err(e);
            }
            Err(e) => group.warn(&e),
            Ok(()) => {}
        }
        Ok(())
    }

    fn check_names(&self) -> Result<()> {
        let (args, logs, failed) = (self.args, self.logs(), self.failed_logs());
        if let Some(error) = failed.values().next().filter(|_| logs.is_empty()) {
            return Err(error.clone());
        }
        let opened = logs.iter().map(|log| log.partition());
        let logs: Vec<_> = opened.chain(failed.keys()).collect();
        for (index, (topic, _)) in args.rename.iter().enumerate() {
            if args.rename[..index].iter().any(|(other, _)| other == topic) {
                return Err(Error::invalid_argument(format!(
                    "--rename names {topic} twice; run one push for each target"
                )));
            }
        }
        let mut resumed = args.resume_at.iter().filter_map(|(only, _)| only.as_ref());
        if let Some(name) = resumed.find(|name| !logs.contains(name)) {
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
                logs[0]
            )));
        }
        let mut named = args
            .topics
            .iter()
            .chain(args.rename.iter().map(|(topic, _)| topic));
        let text = match named.find(|topic| !logs.iter().any(|log| *log.topic == ***topic)) {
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

    /// Refreshes the directory. Returns a stream for each log that can be read, and the errors of the others.
    fn streams(&self) -> Outcome<(Vec<Stream>, Stuck)> {
        self.refresh_outside_restore()?;
        let (mut streams, mut stuck) = (Vec::new(), self.failed_logs());
        for log in self.logs() {
            let name = log.partition().clone();
            match Stream::new(log, self.args) {
                _ if stuck.contains_key(&name) => {}
                Ok(stream) => streams.push(stream),
                Err(error) => drop(stuck.insert(name, error)),
            }
        }
        Ok((streams, stuck))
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
            self.settings,
            &self.args.progress_topic,
            &[("isolation.level", "read_uncommitted")],
        )
    }

    /// Reads the progress topic, if it exists. `client` is from [`Self::connect`], and `reader` reads committed records.
    fn ledger(&self, client: &Client, reader: &Client) -> Outcome<Ledger> {
        match client.partitions(&self.args.progress_topic)? {
            Some(_) => Ledger::read(client, reader, &self.progress_log),
            None => Ok(Ledger::default()),
        }
    }
}
