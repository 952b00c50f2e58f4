//! Archives of a busy store, with kills, shortened files, flipped bits and a stalled pipe. A restore is refused, or is exact.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use klog::store::{Delivery, Retries, Setting, SubscribeOptions, Subscription, TopicOptions};
use klog::{Error, ErrorKind, Patience, Store, TopicKind};

use super::{names_in, stalled_backup};
use crate::support::command::{binary, klog};
use crate::support::random::Random;
use crate::support::tree;

const ENDLESS: &Patience<'_> = &Patience::ENDLESS;
const ROUNDS: usize = 30;
/// The sender stays at most this far ahead of the worker.
const BACKLOG: usize = 10;

/// A sender counts its jobs in a table. A worker turns each into a result, and counts that. Both use transactions. A reader
/// copies the results with plain sends and commits.
struct Load {
    store: Store,
    /// The acknowledged jobs, results and copies.
    counts: [AtomicUsize; 3],
    is_over: AtomicBool,
}

fn number(record: &Delivery) -> usize {
    let text = str::from_utf8(record.value.as_ref().unwrap()).unwrap();
    text.trim().parse().unwrap()
}

/// Large values make the queue and the table reach their limits.
fn padded(number: usize) -> String {
    format!("{number:<2000}")
}

fn worker(store: &Store) -> Subscription {
    let mut retries = Retries::default();
    retries.delays = vec![Duration::ZERO];
    let mut options = SubscribeOptions::default();
    options.work = Some(retries);
    let jobs = store.named("jobs");
    jobs.subscribe_with(Some("w"), &options, ENDLESS).unwrap()
}

/// The next record, if there is one soon.
fn receive(subscription: &Subscription, patience: &Patience<'_>) -> Option<Delivery> {
    match subscription.receive(patience) {
        Err(e) if e.kind() == ErrorKind::TimedOut => None,
        record => Some(record.unwrap()),
    }
}

impl Load {
    fn new(dir: &Path) -> Self {
        let store = Store::open(dir).unwrap();
        for (name, kind, limit) in [
            ("ballast", TopicKind::History, None),
            ("copies", TopicKind::History, None),
            ("results", TopicKind::History, None),
            ("jobs", TopicKind::Queue, Some(128 << 10)),
            ("sums", TopicKind::Table, Some(128 << 10)),
        ] {
            let mut options = TopicOptions::default();
            if let Some(limit) = limit {
                options.max_bytes = Setting::Limit(limit);
            }
            store.declare(name, Some(kind), &options, ENDLESS).unwrap();
        }
        // It is archived before the other topics, so a stalled pipe stops the backup there.
        store.named("ballast").send("k", vec![1; 500_000]).unwrap();
        drop(worker(&store));
        Self {
            store,
            counts: Default::default(),
            is_over: AtomicBool::new(false),
        }
    }

    fn counts(&self) -> [usize; 3] {
        self.counts.each_ref().map(|count| count.load(SeqCst))
    }

    fn run(&self) {
        let [jobs, results, copies, sums] =
            ["jobs", "results", "copies", "sums"].map(|name| self.store.named(name));
        let (worker, reader) = (worker(&self.store), results.subscribe("r").unwrap());
        let mut random = Random::new(1);
        while !self.is_over.load(SeqCst) {
            let [sent, done, copied] = self.counts();
            let step = random.below(3);
            if step == 0 && sent < done + BACKLOG {
                let send = |tx: &mut klog::store::Transaction| {
                    tx.send(&jobs, "", padded(sent))?;
                    tx.send(&sums, "sent", padded(sent + 1))
                };
                self.store.update::<_, Error>(ENDLESS, send).unwrap();
            } else if step == 1 && done < sent {
                let job = worker.receive(ENDLESS).unwrap();
                let finish = |tx: &mut klog::store::Transaction| {
                    tx.ack(job.token)?;
                    tx.send(&results, "", number(&job).to_string())?;
                    tx.send(&sums, "done", padded(done + 1))
                };
                self.store.update::<_, Error>(ENDLESS, finish).unwrap();
            } else if step == 2 && copied < done {
                let result = reader.receive(ENDLESS).unwrap();
                copies.send("", number(&result).to_string()).unwrap();
                self.store.ack(result.token, ENDLESS).unwrap();
            } else {
                continue;
            }
            self.counts[step].fetch_add(1, SeqCst);
        }
    }

    fn wait_for_results(&self, more: usize) {
        let wanted = self.counts()[1] + more;
        while self.counts()[1] < wanted {
            assert!(!self.is_over.load(SeqCst), "the load has failed");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// Ends the load when either thread ends, also by a panic.
struct Ending<'a>(&'a Load);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, SeqCst);
    }
}

/// Checks that a restored store has at least these counts, no half transaction, and no commit ahead of its records.
fn check(dir: &Path, least: [usize; 3]) {
    let verified = klog(["verify".as_ref(), dir.as_os_str()]);
    assert_eq!(verified.code, 0, "{}", verified.stdout);
    let store = Store::open(dir).unwrap();
    let rest_of = |topic: &str, group: &str| {
        let reader = store.named(topic).subscribe(group).unwrap();
        let records = std::iter::from_fn(|| receive(&reader, &Patience::NONE));
        records.map(|record| number(&record)).collect::<Vec<_>>()
    };
    let [sent, done] = ["sent", "done"].map(|key| {
        let sum = store.named("sums").get(key, ENDLESS).unwrap();
        sum.as_ref().map_or(0, number)
    });
    let (mut results, copies) = (rest_of("results", "new"), rest_of("copies", "new"));
    assert!(sent >= least[0] && done >= least[1] && copies.len() >= least[2]);
    assert_eq!(results.len(), done);
    let committed = done - rest_of("results", "r").len();
    assert!(copies.len() >= committed, "{committed} were committed");
    let worker = worker(&store);
    for _ in done..sent {
        let job = worker
            .receive(&Patience::of(Duration::from_mins(1)))
            .unwrap();
        assert_eq!(job.missed, 0);
        results.push(number(&job));
        store.ack(job.token, ENDLESS).unwrap();
    }
    assert!(receive(&worker, &Patience::NONE).is_none());
    results.sort_unstable();
    assert!(results.into_iter().eq(0..sent));
}

/// The paths of one round.
struct Round {
    data: PathBuf,
    archive: PathBuf,
    restored: PathBuf,
}

impl Round {
    fn backup(&self) -> Command {
        let mut command = Command::new(binary());
        command
            .arg("backup")
            .arg(&self.data)
            .arg("-o")
            .arg(&self.archive);
        command
    }

    fn restore(&self) -> Command {
        let mut command = Command::new(binary());
        command
            .arg("restore")
            .arg(&self.archive)
            .arg(&self.restored);
        command
    }

    /// Whether the restore has not begun, or klog refuses its directory.
    fn is_refused(&self) -> bool {
        let entries = fs::read_dir(&self.restored).into_iter().flatten();
        if entries.flatten().all(|entry| entry.file_name() == ".lock") {
            return true;
        }
        let refused = Store::open(&self.restored).err();
        refused.is_some_and(|e| e.message().contains("has not finished"))
    }

    /// Archives through a pipe that is not read until retention and compaction have removed archived segments.
    fn stall(&self, load: &Load) {
        let (child, mut archive) = stalled_backup(&self.data);
        load.wait_for_results(200);
        let output = child.wait_with_output().unwrap();
        assert!(
            output.status.success(),
            "{:?}",
            String::from_utf8(output.stderr)
        );
        archive.extend(output.stdout);
        for log in ["0/jobs-0", "0/sums-0"] {
            let mut names = names_in(&archive);
            names.retain(|name| name.starts_with(log) && name.extension() == Some("log".as_ref()));
            let is_gone =
                |name: &PathBuf| !self.data.join(name.strip_prefix("0").unwrap()).exists();
            assert!(names.iter().any(is_gone), "{names:?}");
        }
        fs::write(&self.archive, archive).unwrap();
    }
}

/// Runs a command that must succeed, and returns its time.
fn timed(mut command: Command) -> Duration {
    let (start, output) = (Instant::now(), command.output().unwrap());
    assert!(output.status.success(), "{output:?}");
    start.elapsed()
}

fn kill_within(mut command: Command, time: Duration, random: &mut Random) {
    let quiet = command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = quiet.spawn().unwrap();
    std::thread::sleep(time * u32::try_from(random.below(100)).unwrap() / 100);
    child.kill().unwrap();
    child.wait().unwrap();
}

/// Shortens the archive or flips a bit. Half of the positions are in its end, where the headers and small files are.
fn spoil(archive: &Path, random: &mut Random) {
    let mut bytes = fs::read(archive).unwrap();
    let range = *random.pick(&[bytes.len(), 10_000]);
    let at = bytes.len() - 1 - random.below(range);
    if random.once_in(2) {
        bytes.truncate(at);
    } else {
        bytes[at] ^= 1 << random.below(8);
    }
    fs::write(archive, bytes).unwrap();
}

#[test]
fn a_restore_of_a_busy_store_is_refused_or_exact() {
    let mut random = Random::from_env("a_restore_of_a_busy_store_is_refused_or_exact");
    let scratch = tree::scratch();
    let [data, archive, restored] = ["data", "a.tar", "new"].map(|name| scratch.path().join(name));
    let load = Load::new(&data);
    let round = Round {
        data,
        archive,
        restored,
    };
    std::thread::scope(|threads| {
        threads.spawn(|| Ending(&load).0.run());
        let _ending = Ending(&load);
        load.wait_for_results(100);
        let times = [timed(round.backup()), timed(round.restore())];
        let mut refused = 0;
        for number in 0..ROUNDS {
            fs::remove_file(&round.archive).unwrap();
            fs::remove_dir_all(&round.restored).unwrap();
            let before = load.counts();
            match number % 10 {
                0 => round.stall(&load),
                1..=3 => kill_within(round.backup(), times[0], &mut random),
                _ => {}
            }
            if !round.archive.exists() {
                timed(round.backup());
            }
            let good = fs::read(&round.archive).unwrap();
            let is_restored = match number % 10 {
                4..=6 => {
                    kill_within(round.restore(), times[1], &mut random);
                    !round.is_refused()
                }
                7..=9 => {
                    spoil(&round.archive, &mut random);
                    let is_restored = round.restore().output().unwrap().status.success();
                    assert_eq!(is_restored, !round.is_refused());
                    refused += usize::from(!is_restored);
                    fs::write(&round.archive, good).unwrap();
                    is_restored
                }
                _ => false,
            };
            if !is_restored {
                timed(round.restore());
            }
            check(&round.restored, before);
        }
        assert!(refused > 0);
    });
}
