//! Stores for tests: on the real file system, as the owner and as a client, and on a simulated machine.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use klog::store::{
    Delivery, GroupStatus, Retries, Setting, SimMachine, SimProcess, StoreOptions,
    SubscribeOptions, Subscription, Topic, TopicOptions, TopicStatus,
};
use klog::unstable::io::WatchedFs;
use klog::{
    Clock, ConfigSet, ErrorKind, Manager, ManagerOptions, ManualClock, MissingDir, Patience, SimFs,
    Store, TimestampMs, TopicKind,
};

use crate::gate::SyncGate;
use crate::support::child::{Worker, wait_for_the_end, work_dir};

pub(crate) const NOW: &Patience<'static> = &Patience::NONE;
pub(crate) const YEAR_MS: i64 = 366 * 86_400_000;

/// Only a failing test waits this long.
pub(crate) fn soon() -> Patience<'static> {
    Patience::of(Duration::from_mins(1))
}

pub(crate) fn with<T: Default>(change: impl FnOnce(&mut T)) -> T {
    let mut value = T::default();
    change(&mut value);
    value
}

pub(crate) fn limited(bytes: u64) -> StoreOptions {
    with(|options: &mut StoreOptions| options.max_bytes = Setting::Limit(bytes))
}

/// Another process that has the store open.
pub(crate) fn owner_of(dir: &Path) -> Worker {
    let mut owner = Worker::start("setup::the_first_process_is_the_owner", dir, &[]);
    owner.next_line();
    owner
}

pub(crate) fn owner_id(store: &Store) -> u32 {
    store.status(&soon()).unwrap().owner.unwrap()
}

/// Sends a signal such as `STOP` to a child process. Its threads run on for a moment after that one, so it waits for them.
pub(crate) fn signal(process: u32, name: &str) {
    let line = format!("kill -{name} {process}");
    assert!(
        Command::new("sh")
            .args(["-c", &line])
            .status()
            .unwrap()
            .success()
    );
    if name == "STOP" {
        let (process, mut status) = (i32::try_from(process).unwrap(), 0);
        // SAFETY: the status is valid for the call.
        let reported = unsafe { libc::waitpid(process, &raw mut status, libc::WUNTRACED) };
        assert!(reported == process && libc::WIFSTOPPED(status));
    }
}

/// A patience that ends almost at once. A call still waits 2 seconds for its reply.
pub(crate) fn brief() -> Patience<'static> {
    Patience::of(Duration::from_millis(1))
}

static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Options with which [`warnings_about`] finds the warnings.
pub(crate) fn recording() -> StoreOptions {
    with(|options: &mut StoreOptions| {
        options.on_warning = Some(|text| WARNINGS.lock().unwrap().push(text.to_owned()));
    })
}

/// All tests share the list, so `part` must be a test's own.
pub(crate) fn warnings_about(part: &str) -> Vec<String> {
    let all = WARNINGS.lock().unwrap();
    all.iter()
        .filter(|text| text.contains(part))
        .cloned()
        .collect()
}

#[test]
fn the_first_process_is_the_owner() {
    if let Some(dir) = work_dir() {
        let _store = Store::open(dir).unwrap();
        crate::support::child::say("open");
        return wait_for_the_end();
    }
    let mut is_own = Vec::new();
    both_with(&limited(4 << 20), |store, _| {
        is_own.push(owner_id(store) == std::process::id());
    });
    assert_eq!(is_own, [true, false]);
}

/// Runs a test in the owner, and then from a second process.
pub(crate) fn both(test: impl FnMut(&Store, &Path)) {
    both_with(&StoreOptions::default(), test);
}

pub(crate) fn both_with(options: &StoreOptions, mut test: impl FnMut(&Store, &Path)) {
    for is_client in [false, true] {
        println!("as a client: {is_client}");
        let dir = tempfile::tempdir().unwrap();
        let open = || Store::open_with(dir.path(), options, &soon()).unwrap();
        let owner = is_client.then(|| {
            drop(open());
            owner_of(dir.path())
        });
        let store = open();
        test(&store, dir.path());
        store.verify(&soon()).unwrap();
        store.close().unwrap();
        owner.into_iter().for_each(Worker::end);
    }
}

pub(crate) fn declare(
    store: &Store,
    name: &str,
    kind: TopicKind,
    change: impl FnOnce(&mut TopicOptions),
) -> klog::Result<Topic> {
    store.declare(name, Some(kind), &with(change), NOW)
}

pub(crate) fn retries(attempts: u32, delay_ms: u64) -> SubscribeOptions {
    let policy = with(|policy: &mut Retries| {
        (policy.attempts, policy.delays) = (attempts, vec![Duration::from_millis(delay_ms)]);
    });
    with(|options: &mut SubscribeOptions| options.work = Some(policy))
}

pub(crate) fn worker(topic: &Topic, options: &SubscribeOptions) -> Subscription {
    topic.subscribe_with(Some("w"), options, NOW).unwrap()
}

pub(crate) fn reader(topic: &Topic, change: impl FnOnce(&mut SubscribeOptions)) -> Subscription {
    topic.subscribe_with(None, &with(change), NOW).unwrap()
}

/// All that a subscription can receive now.
pub(crate) fn drain(subscription: &Subscription) -> Vec<Delivery> {
    std::iter::from_fn(|| {
        subscription
            .receive_many(100, NOW)
            .inspect_err(|e| assert_eq!(e.kind(), ErrorKind::TimedOut, "{e}"))
            .ok()
    })
    .flatten()
    .collect()
}

pub(crate) fn read(topic: &Topic) -> Vec<Delivery> {
    drain(&reader(topic, |_| ()))
}

pub(crate) fn text(record: &Delivery) -> &str {
    str::from_utf8(record.value.as_ref().unwrap())
        .unwrap()
        .trim_end()
}

pub(crate) fn texts(records: &[Delivery]) -> String {
    records.iter().map(text).collect::<Vec<_>>().join(" ")
}

/// Sends each word, with its first letter as the key.
pub(crate) fn send(topic: &Topic, words: &str) {
    for word in words.split(' ') {
        topic.send(&word[..1], word).unwrap();
    }
}

#[track_caller]
pub(crate) fn fails<T: Debug>(outcome: klog::Result<T>, kind: ErrorKind, part: &str) {
    let error = outcome.unwrap_err();
    assert!(
        error.kind() == kind && error.message().contains(part),
        "{error:?}"
    );
}

pub(crate) fn topic_status(store: &Store, name: &str) -> TopicStatus {
    store
        .status(NOW)
        .unwrap()
        .topics
        .into_iter()
        .find(|topic| topic.name == name)
        .unwrap()
}

/// How many waits for keys the owner has.
pub(crate) fn key_waits(store: &Store) -> usize {
    let metrics = store.metrics(NOW).unwrap();
    let mut lines = metrics.lines();
    let count = lines.find_map(|line| line.strip_prefix("klog_store_key_waits "));
    count.unwrap().parse().unwrap()
}

/// The first group of the topic `q`.
pub(crate) fn group_status(store: &Store) -> GroupStatus {
    topic_status(store, "q").groups.remove(0)
}

#[track_caller]
pub(crate) fn eventually(mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < Duration::from_mins(1));
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// The clocks of a simulated machine. The wall clock shows the true time, unless it has been given an error.
#[derive(Debug)]
pub(crate) struct SimClock {
    true_time: ManualClock,
    error_ms: AtomicI64,
}

impl SimClock {
    pub(crate) fn advance(&self, ms: i64) {
        self.true_time.advance(ms);
    }

    /// Steps the wall clock, so that it is this far ahead of the true time.
    pub(crate) fn set_error(&self, error_ms: i64) {
        self.error_ms.store(error_ms, SeqCst);
    }

    pub(crate) fn error_ms(&self) -> i64 {
        self.error_ms.load(SeqCst)
    }
}

impl Clock for SimClock {
    fn now(&self) -> TimestampMs {
        TimestampMs(self.true_time.now().0 + self.error_ms())
    }

    fn monotonic(&self) -> TimestampMs {
        self.true_time.now()
    }
}

/// A simulated machine.
pub(crate) struct Sim {
    pub(crate) fs: SimFs,
    pub(crate) clock: Arc<SimClock>,
    pub(crate) dir: String,
    pub(crate) machine: SimMachine,
    pub(crate) gate: Arc<SyncGate>,
}

impl Sim {
    pub(crate) fn new() -> Self {
        Self::at("/data")
    }

    /// With a directory that tells its warnings from those of other tests.
    pub(crate) fn at(dir: &str) -> Self {
        Self::on(SimFs::new(), dir, TimestampMs(1_800_000_000_000))
    }

    pub(crate) fn on(fs: SimFs, dir: &str, now: TimestampMs) -> Self {
        let clock = Arc::new(SimClock {
            true_time: ManualClock::new(now),
            error_ms: AtomicI64::new(0),
        });
        let gate = Arc::new(SyncGate::default());
        let gated = WatchedFs::new(Arc::new(fs.clone()), gate.clone());
        Self {
            machine: SimMachine::new(Arc::new(gated), clock.clone(), dir),
            gate,
            fs,
            clock,
            dir: dir.to_owned(),
        }
    }

    /// The true time.
    pub(crate) fn now(&self) -> TimestampMs {
        self.clock.monotonic()
    }

    pub(crate) fn with_disk(&self, fs: SimFs) -> Self {
        let other = Self::on(fs, &self.dir, self.now());
        other.clock.set_error(self.clock.error_ms());
        other
    }

    /// No crash, full disk or deletion by klog may look like a lost segment.
    pub(crate) fn assert_no_lost_segment(&self) {
        use klog::FileSystem;
        use klog::unstable::{Evidence, lost_segments};

        // A copy, in which no injected fault is pending.
        let (fs, dir) = (self.fs.after_kill(), Path::new(&self.dir));
        for entry in fs.list(dir).unwrap() {
            if entry.kind == klog::unstable::io::EntryKind::Dir {
                let lost = lost_segments(&fs, &dir.join(&entry.name), Evidence::Manifest);
                assert_eq!(lost.unwrap(), [], "{entry:?}");
            }
        }
    }

    /// The bytes of each directory or file of the store that has more than a few blocks.
    pub(crate) fn describe_files(&self) -> String {
        let mut sizes = BTreeMap::<_, usize>::new();
        let dir = Path::new(&self.dir);
        for (path, content) in self.fs.files_below(dir) {
            let name = path.strip_prefix(dir).unwrap().iter().next().unwrap();
            *sizes.entry(name.to_owned()).or_default() += content.len();
        }
        sizes.retain(|_, bytes| *bytes > 16_384);
        format!(
            "{} bytes in files, mostly {sizes:?}",
            self.fs.bytes_used_below(Path::new("/"))
        )
    }

    pub(crate) fn start(&self) -> SimProcess {
        self.start_with(StoreOptions::default())
    }

    pub(crate) fn start_with(&self, mut options: StoreOptions) -> SimProcess {
        options
            .on_warning
            .get_or_insert(|text| println!("warning: {text}"));
        self.machine.start(&options).unwrap()
    }

    pub(crate) fn manager(&self, access: klog::Access, keys: &[(&str, &str)]) -> Manager {
        let mut config = ConfigSet::broker();
        for (key, value) in keys {
            config
                .load_properties(format!("{key}={value}").as_bytes())
                .unwrap();
        }
        let defaults = ManagerOptions::new(
            vec![self.dir.clone().into()],
            Arc::new(config.resolve().unwrap()),
        );
        Manager::open(ManagerOptions {
            fs: Arc::new(self.fs.clone()),
            clock: self.clock.clone(),
            recovery_threads: Some(0),
            missing_dir: MissingDir::Create,
            access,
            ..defaults
        })
        .unwrap()
    }
}
