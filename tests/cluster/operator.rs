//! Seeded sequences of an operator's actions, with mistakes and kills. After each, a restore gives a state that the store once had, and
//! no older one than the last that a push has reported. `KLOG_SEED` and `KLOG_SEEDS` select other sequences.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use klog::TopicKind::{History, Queue, Table};
use klog::store::{JobFilter, JobState, KeyRange, Message, Nack, StoreOptions, Transaction, When};
use klog::{Patience, Store};

use crate::site::{Site, noise};
use crate::stores::*;
use crate::support::random::Random;

const SEEDS: u64 = 3;
const STEPS: usize = 16;
const TOPICS: [&str; 3] = ["events", "table", "jobs"];

/// What the application can see of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Content {
    events: String,
    table: BTreeMap<String, String>,
    jobs: BTreeSet<String>,
    dead: BTreeSet<String>,
    timers: BTreeSet<String>,
    /// The topics that come and go.
    extras: BTreeSet<String>,
}

struct Operator {
    site: Site,
    /// The prefix of its topics.
    name: String,
    random: Random,
    /// The last value that any store has got.
    number: usize,
    /// What the store in `d` has held, in the order of time.
    had: Vec<Content>,
    /// The index of the last one that a push has reported as sent.
    reported: usize,
    /// Whether the backup is of the present generation.
    has_backup: bool,
    /// By log, the lowest end offset of the backups that this generation has returned to.
    backup_ends: BTreeMap<String, i64>,
    /// The topics that a state may lack: they were deleted, or the operator has given them up.
    given_up: BTreeSet<String>,
    trace: Vec<String>,
}

impl Drop for Operator {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}\n{} has failed", self.trace.join("\n"), self.name);
        }
    }
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn files_below(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let logs = std::fs::read_dir(dir).unwrap().flatten();
    let files = logs
        .flat_map(|log| std::fs::read_dir(log.path()))
        .flatten()
        .flatten();
    let segments = files
        .map(|file| file.path())
        .filter(|path| path.extension().is_some_and(|end| end == "log"));
    segments
        .map(|path| (path.display().to_string(), std::fs::read(path).unwrap()))
        .collect()
}

impl Operator {
    fn topic(&self, name: &str) -> String {
        format!("{}-{name}", self.name)
    }

    fn content(&self, dir: &str) -> Content {
        let mut options = StoreOptions::default();
        options.read_only = true;
        let store = Store::open_with(self.site.path(dir), &options, WAIT).unwrap();
        let [events, table, queue] = TOPICS.map(|name| store.named(&self.topic(name)));
        let rows = table.scan(&KeyRange::default(), 1000, WAIT).unwrap();
        let mut filter = JobFilter::default();
        filter.group = Some(self.name.clone());
        let listed = queue.list_jobs(&filter, None, 1000, WAIT).unwrap().jobs;
        let ids: BTreeSet<_> = listed.iter().map(|job| &job.id).collect();
        let all: BTreeSet<_> = listed
            .iter()
            .map(|job| text(job.value.as_deref()))
            .collect();
        assert!(
            ids.len() == listed.len() && all.len() == listed.len(),
            "{listed:?}"
        );
        Content {
            events: values(&records(&events)),
            table: rows
                .iter()
                .map(|row| (text(row.key.as_deref()), text(row.value.as_deref())))
                .collect(),
            jobs: all,
            dead: jobs(&queue, Some(&self.name), Some(JobState::Dead))
                .into_iter()
                .collect(),
            timers: jobs(&queue, None, None).into_iter().collect(),
            extras: (store.status(WAIT).unwrap().topics.into_iter())
                .map(|topic| topic.name)
                .filter(|name| name.starts_with(&self.topic("extra")))
                .collect(),
        }
    }

    /// The application creates a topic, or deletes one.
    fn change_topics(&mut self) {
        self.number += 1;
        let (extras, store) = (self.content("d").extras, open(&self.site, "d"));
        if let Some(name) = extras.first().filter(|_| self.random.once_in(3)) {
            self.trace.push(format!("delete {name}"));
            store.delete_topic(name, WAIT).unwrap();
            self.given_up.insert(name.clone());
        } else {
            let name = self.topic(&format!("extra{}", self.number));
            self.trace.push(format!("create {name}"));
            store.topic(&name, History).unwrap().send("k", "v").unwrap();
        }
        store.close().unwrap();
        self.had.push(self.content("d"));
    }

    /// A push has reported the present content as the state.
    fn note_reported(&mut self) {
        let (before, now) = (&self.had[self.reported], self.had.last().unwrap());
        for name in before.extras.difference(&now.extras) {
            assert!(self.given_up.contains(name), "{name} has left the state");
        }
        self.reported = self.had.len() - 1;
    }

    /// Runs the application in `dir` for one transaction, or to reject a job.
    fn work(&mut self, dir: &str) {
        self.number += 1;
        let (value, store) = (
            format!("{}-{}", self.number, noise(0, 200)),
            open(&self.site, dir),
        );
        let topic = |name, kind| store.topic(&self.topic(name), kind).unwrap();
        let (events, table, queue) = (
            topic("events", History),
            topic("table", Table),
            topic("jobs", Queue),
        );
        let worker = worker(&queue, &self.name);
        let job = self
            .random
            .once_in(2)
            .then(|| worker.receive(&Patience::NONE).ok())
            .flatten();
        let [written, deleted, timer] = [0; 3].map(|_| self.random.below(6).to_string());
        let rejects = job.as_ref().filter(|_| self.random.once_in(3));
        self.trace.push(format!(
            "work {} in {dir}, rejecting {}",
            self.number,
            rejects.is_some()
        ));
        let book = |tx: &mut Transaction| {
            tx.send(&events, "k", &*value)?;
            tx.send(&table, &*written, &*value)?;
            tx.send_all(&table, vec![Message::tombstone(&*deleted)])?;
            tx.send_all(&queue, vec![Message::unkeyed(&*value)])?;
            let later = When::After(Duration::from_hours(1));
            tx.send_later(&queue, Message::unkeyed(&*value), later, Some(&timer), WAIT)?;
            job.as_ref().map_or(Ok(()), |job| tx.ack(job.token))
        };
        match rejects {
            Some(job) => store
                .nack(job.token, Nack::Reject("bad".to_owned()), WAIT)
                .unwrap(),
            None => store.update(WAIT, book).unwrap(),
        }
        store.close().unwrap();
        if dir == "d" {
            self.had.push(self.content("d"));
        }
    }

    fn line(&self, command: &str) -> String {
        // The transaction of a killed pusher holds up the other sources for this long.
        let line = format!(
            "{command} {} -X transaction.timeout.ms=5000",
            cluster(&self.name)
        );
        // A source's name is its transactional id, which all sequences would share.
        line.replace("--source ", &format!("--source {}-", self.name))
    }

    fn run(&mut self, command: &str) -> Output {
        let output = self.site.output(&self.line(command));
        self.trace
            .push(format!("{command}: {}\n{}", output.status, errors(&output)));
        assert!(matches!(output.status.code(), Some(0 | 1)));
        output
    }

    fn kill_inside(&mut self, command: &str) {
        let after = Duration::from_millis(self.random.below(1500) as u64);
        self.trace
            .push(format!("{command}: killed after {after:?}"));
        let _process = self.site.spawn(&self.line(command));
        std::thread::sleep(after);
    }

    fn maybe_kill_inside(&mut self, command: &str) {
        if self.random.once_in(3) {
            self.kill_inside(command);
        }
    }

    /// Pushes `dir` in any form. Returns whether it has reported a whole state.
    fn push(&mut self, dir: &str) -> bool {
        let named = *self.random.pick(&TOPICS);
        let topic = self.topic(named);
        let forms = [
            "--groups",
            "--groups",
            "--groups",
            "--timeout 30s",
            "--at-least-once",
            "--at-least-once --groups",
            &topic,
            &format!("{topic} --groups"),
        ];
        let form = *self.random.pick(&forms);
        let is_killed = self.random.once_in(4);
        self.push_with_remedies(dir, form, is_killed) && form == "--groups"
    }

    /// Follows the remedies that a refusal prints. Returns whether the push has succeeded. With `is_killed`, an attempt is probably killed.
    fn push_with_remedies(&mut self, dir: &str, form: &str, is_killed: bool) -> bool {
        let accepted = *self.random.pick(&[
            "deleted",
            "deleted,lost-tail",
            "deleted,lost-tail,recreated",
        ]);
        let mut source = (*self.random.pick(&["", " --source main"])).to_owned();
        let mut resumed = String::new();
        for _ in 0..4 {
            let command =
                format!("push {dir} {form} --create --continue-after {accepted}{source}{resumed}");
            if is_killed && !self.random.once_in(3) {
                self.kill_inside(&format!("{command} --follow"));
                return false;
            }
            let output = self.run(&command);
            if output.status.success() {
                return true;
            }
            let said = errors(&output);
            let words: Vec<_> = said.split_whitespace().collect();
            for pair in words.windows(2).filter(|pair| pair[0] == "--resume-at") {
                let remedy = match pair[1].strip_suffix("=OFFSET") {
                    Some(log) => format!("{log}={}", self.backup_ends[log]),
                    None => pair[1].trim_end_matches('.').to_owned(),
                };
                resumed.extend([" --resume-at ", &remedy]);
            }
            for pair in words.windows(2).filter(|pair| pair[0] == "--rename") {
                let renamed = pair[1]
                    .strip_suffix("=TARGET")
                    .map(|topic| format!(" --rename {topic}={topic}{}", self.number));
                resumed += &renamed.unwrap_or_default();
            }
            if said.contains("--continue-after lost-tail") {
                resumed += " --continue-after lost-tail";
            }
            if said.contains("--continue-after omitted") {
                let names = words.iter().map(|word| word.trim_end_matches(','));
                self.given_up.extend(names.map(str::to_owned));
                resumed += " --continue-after omitted";
            } else if said.contains("a new --source NAME") {
                assert!(
                    dir != "d" || self.had.is_empty(),
                    "the present generation is refused"
                );
                source = format!(" --source other{}", self.number);
            } else if said.contains("name them too") {
                break;
            } else {
                assert!(!resumed.is_empty(), "a refusal has no remedy");
            }
        }
        false
    }

    /// Restores into `dir`, which must then have a state that is recent enough.
    fn restore(&mut self, dir: &str, mode: &str) {
        let command = format!("pull {dir} {mode} --source main");
        self.maybe_kill_inside(&command);
        let logs = |own: &Self| {
            let path = own.site.path(dir);
            path.exists().then(|| files_below(&path))
        };
        let before = logs(self);
        let mut output = self.run(&command);
        if errors(&output).contains("a store needs a new directory") {
            // An update deletes no topic.
            let path = self.site.path(dir);
            assert!(
                self.given_up
                    .iter()
                    .any(|name| path.join(format!("{name}-0")).exists())
            );
            assert!(
                logs(self) == before,
                "a refused restore has changed something"
            );
            self.remove(dir);
            output = self.run(&command);
        }
        if !output.status.success() {
            // The killed one may have ended, and a take-over appends to a table.
            assert!(errors(&output).contains("has taken over") && mode == "--take-over");
        }
        let (found, possible) = (self.content(dir), &self.had[self.reported..]);
        assert!(
            possible.contains(&found),
            "{found:?} is none of {possible:#?}"
        );
    }

    fn remove(&self, dir: &str) {
        if self.site.path(dir).exists() {
            std::fs::remove_dir_all(self.site.path(dir)).unwrap();
        }
    }

    fn rename(&self, from: &str, to: &str) {
        self.remove(to);
        std::fs::rename(self.site.path(from), self.site.path(to)).unwrap();
    }

    /// The application and its pusher start without a restore, in the lost store's place or in another.
    fn start_early(&mut self) {
        let (dir, had) = (
            *self.random.pick(&["d", "early"]),
            std::mem::take(&mut self.had),
        );
        self.work("early");
        if dir == "d" {
            self.rename("early", dir);
        }
        self.push(dir);
        self.remove(dir);
        self.had = had;
    }

    fn lose_and_take_over(&mut self) {
        self.trace.push("the machine is lost".to_owned());
        self.rename("d", "old");
        if self.random.once_in(2) {
            self.start_early();
        }
        if self.site.path("standby").exists() && self.random.once_in(2) {
            self.rename("standby", "d");
        }
        self.restore("d", "--take-over");
        self.had.push(self.content("d"));
        self.has_backup = false;
        self.backup_ends.clear();
        let output =
            self.run("push old --create --groups --continue-after deleted,lost-tail,recreated");
        assert!(errors(&output).contains("has replaced this store") && output.stdout.is_empty());
    }

    /// Somebody tries the standby out. Its next update is refused, and changes nothing.
    fn write_to_standby(&mut self) {
        self.restore("standby", "--groups");
        let before = self.content("standby");
        while self.content("standby").events == before.events {
            self.work("standby");
        }
        let progress = format!("{}.progress-0 read_uncommitted", self.name);
        let look = |own: &Self| {
            (
                files_below(&own.site.path("standby")),
                own.site.consume(&progress),
            )
        };
        let before = look(self);
        let mode = *self.random.pick(&["--groups", "--take-over"]);
        assert!(
            !self
                .run(&format!("pull standby {mode} --source main"))
                .status
                .success()
        );
        assert!(
            look(self) == before,
            "a refused restore has changed something"
        );
        self.remove("standby");
    }

    fn note_backup_ends(&mut self) {
        for line in self.site.run("ls backup --json").lines() {
            let log: serde_json::Value = serde_json::from_str(line).unwrap();
            let name = format!("{}-{}", log["topic"].as_str().unwrap(), log["partition"]);
            let end = self.backup_ends.entry(name).or_insert(i64::MAX);
            *end = log["end"].as_i64().unwrap().min(*end);
        }
    }

    /// Somebody removes segments or whole topics. Without an override, the state and an updated backup keep what they had.
    fn lose_files(&mut self) {
        assert!(self.push_with_remedies("d", "--groups", false));
        self.note_reported();
        for dir in ["intact", "nightly"] {
            self.remove(dir);
            self.site.run(&format!("copy d {dir}"));
        }
        let mut segments: Vec<_> = files_below(&self.site.path("d")).into_keys().collect();
        segments.retain(|path| !path.contains("__consumer_offsets"));
        for _ in 0..self.random.between(1, 3) {
            let segment = Path::new(self.random.pick(&segments));
            let path = if self.random.once_in(3) {
                segment.parent().unwrap()
            } else {
                segment
            };
            self.trace.push(format!("remove {}", path.display()));
            let _ = std::fs::remove_file(path).or_else(|_| std::fs::remove_dir_all(path));
        }
        if self.random.once_in(2) {
            self.trace.push("restart".to_owned());
            let store = open(&self.site, "d");
            for (name, kind) in TOPICS.into_iter().zip([History, Table, Queue]) {
                store.topic(&self.topic(name), kind).unwrap();
            }
        }
        self.run("push d --create --groups --continue-after deleted,recreated");
        self.check_state();
        self.site.output("copy d nightly");
        assert_eq!(Some(&self.content("nightly")), self.had.last());
        self.rename("intact", "d");
    }

    /// For a while, the cluster refuses a new topic, or the records of one.
    fn meet_refusal(&mut self) {
        let mut topics = TOPICS.map(|name| self.topic(name)).to_vec();
        topics.extend([
            format!("{0}.progress-timers-{0}-main", self.name),
            self.topic("banned"),
        ]);
        let topic = self.random.pick(&topics).clone();
        self.trace.push(format!("the cluster refuses {topic}"));
        let limit_to = |bytes: u32| format!("alter TOPIC {topic} max.message.bytes {bytes}");
        if topic.ends_with("banned") {
            open(&self.site, "d").topic(&topic, History).unwrap();
        } else {
            self.site.kafka(&limit_to(200));
        }
        self.work("d");
        if self
            .run("push d --create --groups --continue-after deleted")
            .status
            .success()
        {
            self.note_reported();
        }
        self.check_state();
        if topic.ends_with("banned") {
            open(&self.site, "d").delete_topic(&topic, WAIT).unwrap();
        } else {
            self.site.kafka(&limit_to(1 << 20));
        }
    }

    fn check_state(&mut self) {
        self.remove("checked");
        self.restore("checked", "--groups");
    }

    fn step(&mut self) {
        match self.random.below(8) {
            0 => self.lose_files(),
            1 => self.meet_refusal(),
            2 | 3 => roll_all(&self.site),
            _ => {}
        }
        for _ in 0..self.random.below(4) {
            self.work("d");
        }
        if self.random.once_in(3) {
            self.change_topics();
        }
        match self.random.below(14) {
            0..6 => {
                if self.push("d") {
                    self.note_reported();
                }
            }
            6..9 if self.has_backup => {
                self.trace.push("return to the backup".to_owned());
                self.remove("d");
                self.site.run("copy backup d");
                self.note_backup_ends();
                self.had.push(self.content("d"));
            }
            6..10 => {
                self.trace.push("take a backup".to_owned());
                self.remove("backup");
                self.site.run("copy d backup");
                self.has_backup = true;
            }
            10 => self.restore("standby", "--groups"),
            11 if self.random.once_in(2) => self.write_to_standby(),
            _ => self.lose_and_take_over(),
        }
    }
}

fn operate(seed: u64) {
    let mut operator = Operator {
        site: Site::new(),
        // With this name, a push cannot raise the limit of its timers.
        name: format!("unalterable{seed}"),
        random: Random::new(seed),
        number: 0,
        had: Vec::new(),
        reported: 0,
        has_backup: false,
        backup_ends: BTreeMap::new(),
        given_up: BTreeSet::new(),
        trace: Vec::new(),
    };
    operator.work("d");
    assert!(
        operator
            .run("push d --create --groups --source main")
            .status
            .success()
    );
    (0..STEPS).for_each(|_| operator.step());
    operator.restore("trial", "--groups");
    // Whatever has happened, the store gets a state again.
    assert!(operator.push_with_remedies("d", "--groups", false));
    operator.note_reported();
    operator.restore("trial", "--take-over");
}

#[test]
fn no_sequence_of_actions_destroys_the_copy() {
    let setting = |name| {
        std::env::var(name)
            .ok()
            .map(|text| text.parse::<u64>().unwrap())
    };
    let is_long = std::env::var("KLOG_CLUSTER").is_ok_and(|size| size == "long");
    let first = setting("KLOG_SEED").unwrap_or(0);
    let seeds = first..first + setting("KLOG_SEEDS").unwrap_or(if is_long { 60 } else { SEEDS });
    // The broker runs while a site exists.
    let (_site, next) = (Site::new(), parking_lot::Mutex::new(seeds));
    let failed = parking_lot::Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        // A sequence mostly waits for the broker.
        for _ in 0..6 {
            scope.spawn(|| {
                for seed in std::iter::from_fn(|| next.lock().next()) {
                    if std::panic::catch_unwind(|| operate(seed)).is_err() {
                        failed.lock().push(seed);
                    }
                }
            });
        }
    });
    assert_eq!(failed.into_inner(), [0; 0], "these seeds fail");
}
