//! The rules of `klog.defaults`: what each topic stores, which limits may delete, the manifest, and the size bound.

use std::collections::BTreeSet;
use std::path::Path;

use klog::config::Suspension;
use klog::unstable::{Evidence, lost_segments};
use klog::{FileSystem, Finding, Log};

use super::corruption::describe;
use super::coverage::Milestone;
use super::machine::VOLUMES;
use super::model::LogModel;
use super::observe::Loss;
use super::rules::{Checked, Rule};
use super::script::{Defaults, Mode, Op, Records, Via};
use super::world::{TOPICS, World, partition, topic_of};

/// Kafka's built-in `retention.ms`.
pub(super) const BUILT_IN_AGE_MS: &str = "604800000";
/// A stock broker removes a file of this name.
const MANIFEST: &str = "09223372036854775807.timeindex.deleted";
/// The `retention.bytes` with which the size bound is checked.
const LIMIT_BYTES: &str = "1000000";
const LARGE_RECORD: Records = Records {
    count: 1,
    key: 0,
    size: 100_000,
    age_ms: 0,
};
/// Together these exceed the bound by half.
const LARGE_APPENDS: usize = 36;

/// The rules that a topic follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Choice {
    Kafka,
    Application,
    /// Kafka's, without the 7 days.
    Undone,
}

impl Choice {
    const ALL: [Self; 3] = [Self::Kafka, Self::Application, Self::Undone];

    /// The choice in a run that states `key`.
    fn under(self, key: Defaults) -> Self {
        match (key, self) {
            (Defaults::Application, _) => Self::Application,
            (Defaults::Kafka, Self::Application) => Self::Undone,
            _ => self,
        }
    }
}

#[derive(Debug, Default)]
struct TopicChoices {
    /// What its files may hold after a crash.
    stored: BTreeSet<Choice>,
    /// What they may ever have held, and a copy may therefore hold.
    ever: BTreeSet<Choice>,
    /// Whether its files were lost or replaced, so that only the next start shows what they hold.
    is_unknown: bool,
}

/// What the program states, and what its topics may have stored.
#[derive(Debug)]
pub(super) struct Choices {
    /// The key of the running owner.
    pub(super) key: Defaults,
    /// The key of the next start, and whether that start is the last one to state it.
    next: (Defaults, bool),
    topics: [TopicChoices; TOPICS.len()],
}

impl Choices {
    pub(super) fn new(key: Defaults) -> Self {
        Self {
            key,
            next: (key, false),
            topics: Default::default(),
        }
    }

    /// The rules that the running owner may apply to a topic.
    fn applied(&self, topic: usize) -> BTreeSet<Choice> {
        let stored = self.topics[topic].stored.iter();
        stored.map(|choice| choice.under(self.key)).collect()
    }

    pub(super) fn may_apply_built_in_age(&self, topic: usize) -> bool {
        self.applied(topic).contains(&Choice::Kafka)
    }

    pub(super) fn is_application(&self, topic: usize) -> bool {
        self.applied(topic) == BTreeSet::from([Choice::Application])
    }

    fn allow(&mut self, topic: usize, choices: impl IntoIterator<Item = Choice>) {
        let topic = &mut self.topics[topic];
        topic.stored.extend(choices);
        topic.ever.extend(&topic.stored);
    }

    /// Call this before each attempt to start, which may store its key in any of the files.
    pub(super) fn begin_start(&mut self) {
        self.key = self.next.0;
        if self.next.1 {
            self.next = (Defaults::Unstated, false);
        }
        for topic in 0..TOPICS.len() {
            self.allow(topic, self.applied(topic));
        }
    }

    /// Notes that the first log of a topic is being created.
    pub(super) fn begin_topic(&mut self, topic: usize) {
        self.topics[topic].stored.clear();
        self.allow(topic, [Choice::Kafka.under(self.key)]);
    }

    /// Notes that a topic may have lost its files.
    pub(super) fn forget(&mut self, topic: usize) {
        self.allow(topic, Choice::ALL);
        self.topics[topic].is_unknown = true;
    }

    /// Notes that an older copy replaces a log of the topic.
    pub(super) fn go_back(&mut self, topic: usize) {
        let topic = &mut self.topics[topic];
        topic.stored.extend(&topic.ever);
        topic.is_unknown = true;
    }
}

/// The simulation removes no segment behind klog's back, so every report of a lost one is false.
pub(super) fn check_no_loss_is_reported(findings: &[Finding]) -> Checked {
    let mut findings = findings.iter();
    match findings.find(|finding| finding.text.contains("which klog did not delete")) {
        Some(finding) => Rule::NoFalseLoss.broken(describe(finding)),
        None => Ok(()),
    }
}

impl World {
    pub(super) fn switch(&mut self, key: Defaults, is_once: bool) -> Checked {
        // The faults are for the start, which stores the key.
        let faults = std::mem::take(&mut self.running.waiting);
        self.close()?;
        self.running.waiting = faults;
        self.choices.next = (key, is_once);
        Ok(())
    }

    pub(super) fn reach(&mut self, milestone: Milestone) {
        self.summary.used.milestones.insert(milestone);
    }

    fn logs_of(&self, topic: usize) -> Vec<usize> {
        let is_in = |&log: &usize| topic_of(log) == topic && self.logs[log].is_some();
        (0..self.logs.len()).filter(is_in).collect()
    }

    /// The choice in the `klog.properties` of a log, if that exists.
    fn choice_in(&self, dir: &Path) -> Option<Choice> {
        let files = self.machine.disk.files_below(&dir.join("klog.properties"));
        let text = String::from_utf8_lossy(&files.first()?.1);
        let has = |wanted| text.lines().any(|line| line == wanted);
        Some(if has("defaults=application") {
            Choice::Application
        } else if has("default.age=suspended") {
            Choice::Undone
        } else {
            Choice::Kafka
        })
    }

    /// Counts a start that has stopped when it had rewritten some of the files.
    pub(super) fn note_failed_start(&mut self) {
        let logs = self.logs.iter().enumerate();
        let dirs = logs.filter_map(|(log, model)| {
            let volume = Path::new(VOLUMES[model.as_ref()?.dir]);
            Some(volume.join(partition(log).to_string()))
        });
        let (mut choices, mut has_temporary) = (BTreeSet::new(), false);
        for dir in dirs {
            choices.extend(self.choice_in(&dir));
            let temporary = self.machine.disk.stat(&dir.join("klog.properties.tmp"));
            has_temporary |= temporary.is_ok();
        }
        if matches!(self.running.ops[..], [Op::Switch(..), ..])
            && (has_temporary || choices.len() > 1)
        {
            self.reach(Milestone::HalfSwitched);
        }
    }

    /// A topic's choice is lost with its configuration, if none of its logs was durable.
    pub(super) fn doubt_choices(&mut self, loss: Loss) {
        for topic in (0..TOPICS.len()).filter(|_| loss > Loss::Nothing) {
            let mut logs = (0..self.logs.len()).filter(|&log| topic_of(log) == topic);
            let may_exist = |log: usize| self.logs[log].is_some() || self.doubts[log].is_created;
            if logs.clone().any(may_exist)
                && logs.all(|log| self.may_lack_config(log, loss) || self.doubts[log].is_deleted)
            {
                self.choices.forget(topic);
            }
        }
    }

    /// Checks the rules that the logs follow, and after a start also those that they have stored.
    pub(super) fn observe_choices(&mut self, loss: Loss) -> Checked {
        for topic in 0..TOPICS.len() {
            let logs = self.logs_of(topic);
            for &log in &logs {
                let found = self.log(log)?;
                let config = found.config();
                if config.retention_ms.is_some()
                    && config.overrides.get("retention.ms").is_none()
                    && config.cleanup_policy.delete
                    && !self.choices.may_apply_built_in_age(topic)
                {
                    let text = format!("{} has the 7 days", partition(log));
                    return Rule::DeletionIsAllowed.broken(text);
                }
            }
            if loss > Loss::Nothing && !logs.is_empty() {
                self.observe_stored_choice(topic, &logs)?;
            }
        }
        Ok(())
    }

    /// A start has stored its choice in every log of the topic, unless it reports otherwise.
    fn observe_stored_choice(&mut self, topic: usize, logs: &[usize]) -> Checked {
        let is_pending = self.owner.report.iter().any(|finding| {
            let partition = finding.partition.as_ref();
            finding.text.contains("not stored yet")
                && partition.is_some_and(|partition| *partition.topic == *TOPICS[topic])
        });
        if is_pending {
            if matches!(self.running.ops[..], [Op::Switch(..), ..]) {
                self.reach(Milestone::NotStoredYet);
            }
            return Ok(());
        }
        let (applied, mut choices) = (self.choices.applied(topic), BTreeSet::new());
        for &log in logs {
            let found = self.log(log)?;
            // A new log gets the file with its first flush.
            let Some(choice) = self.choice_in(&found.dir()) else {
                return Ok(());
            };
            // A stated `retention.ms` ends the suspension.
            let has_ended = choice == Choice::Kafka
                && applied.contains(&Choice::Undone)
                && found.config().overrides.get("retention.ms").is_some();
            if !applied.contains(&choice) && !has_ended || !follows(&found, choice) {
                return Rule::StateIsKept.broken(format!(
                    "{} stores the defaults {choice:?} and has {:?}, but must have one of {applied:?}",
                    partition(log),
                    found.config().entry("retention.ms")
                ));
            }
            choices.insert(choice);
        }
        let (key, known) = (self.choices.key, &mut self.choices.topics[topic]);
        let had_other = !known.is_unknown && known.stored.len() > 1;
        // Without the key, a start need not make durable what an interrupted one has left.
        if std::mem::take(&mut known.is_unknown) || key != Defaults::Unstated {
            known.stored.clone_from(&choices);
        }
        match (key, choices.first()) {
            (Defaults::Application, _) if had_other => self.reach(Milestone::Switched),
            (Defaults::Kafka, Some(Choice::Undone)) if had_other => self.reach(Milestone::Undone),
            (Defaults::Unstated, Some(Choice::Application)) => self.reach(Milestone::Followed),
            _ => {}
        }
        Ok(())
    }

    /// Checks the manifests as the next start would.
    pub(super) fn check_manifests(&mut self) -> Checked {
        for log in 0..self.logs.len() {
            if self.logs[log].is_none() {
                continue;
            }
            let (disk, dir) = (&self.machine.disk, self.log(log)?.dir());
            if disk.stat(&dir.join(MANIFEST)).is_err() {
                continue;
            }
            let lost = lost_segments(disk, &dir, Evidence::Manifest).unwrap();
            if !lost.is_empty() {
                return Rule::NoFalseLoss.broken(format!("{} has lost {lost:?}", partition(log)));
            }
            self.reach(Milestone::Manifest);
        }
        Ok(())
    }

    /// Counts a log that keeps a record which the 7 days would have deleted.
    pub(super) fn note_retention(&mut self, log: usize) {
        let expired_below = self.now() - BUILT_IN_AGE_MS.parse::<i64>().unwrap();
        let config = self.configs[topic_of(log)].last().unwrap();
        let is_old = |model: &LogModel| {
            let mut kept = model.entries.range(model.start..).map(|(_, entry)| entry);
            kept.any(|entry| entry.marker.is_none() && entry.timestamp < expired_below)
        };
        if config.has_policy("delete")
            && !config.0.contains_key("retention.ms")
            && !self.choices.may_apply_built_in_age(topic_of(log))
            && self.logs[log].as_ref().is_some_and(is_old)
        {
            self.reach(Milestone::Outlived);
        }
    }

    /// Whether only the derived size and age can make an append roll this log.
    pub(super) fn has_derived_rolls(&self, log: usize) -> bool {
        self.has(Mode::Defaults)
            && !self.has(Mode::RollByTime)
            && self.limit.is_none()
            && self.choices.is_application(topic_of(log))
    }

    /// Without a tick, an emptied log stays within a quarter of `retention.bytes`, 1 MiB and one append.
    pub(super) fn check_size_bound(&mut self, log: usize) -> Checked {
        if !self.choices.is_application(topic_of(log))
            || !self.has(Mode::Defaults)
            || self.machine.is_limited()
            || self.limit.is_some()
        {
            return Ok(());
        }
        for op in [
            Op::Configure(log, "klog.retention.groups", ""),
            Op::Configure(log, "klog.on.full", "delete"),
            Op::Configure(log, "retention.bytes", LIMIT_BYTES),
        ] {
            self.insist(op)?;
        }
        let limit: u64 = LIMIT_BYTES.parse().unwrap();
        let bound = limit + limit / 4 + (1 << 20) + LARGE_RECORD.size as u64;
        for _ in 0..LARGE_APPENDS {
            self.insist(Op::Append(log, LARGE_RECORD, Via::Builder, false))?;
            let bytes = self.machine.disk.disk_usage(&self.log(log)?.dir(), 1);
            if bytes > bound {
                let name = partition(log);
                return Rule::Bounds.broken(format!("{name} has {bytes} bytes, not {bound}"));
            }
        }
        self.reach(Milestone::SizeBound);
        self.insist(Op::DeleteRecords(log, 100))
    }
}

/// Whether a log follows a choice, as far as its configuration shows.
fn follows(log: &Log, choice: Choice) -> bool {
    let config = log.config();
    let suspended = config.entry("retention.ms").and_then(|age| age.suspended);
    let is_shown = config.cleanup_policy.delete && config.overrides.get("retention.ms").is_none();
    !is_shown
        || suspended == Some(Suspension::Unreadable)
        || (suspended == Some(Suspension::Application)) == (choice == Choice::Application)
}
