//! Readers whose logs the file system watches: what they cost, and that they miss nothing.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use klog::unstable::io::{
    DirEntry, File, FileLock, FileOperation, FileWatch, OpenMode, Stat, WatchedFs,
};
use klog::unstable::service::wait;
use klog::{
    CancelToken, Condition, Cursor, CursorOptions, Deadline, ErrorKind, FileSystem, Manager,
    ManagerOptions, Offset, OffsetReset, Patience, RealFs, Result, TimestampMs, WaitKind, Waiter,
    WriteDurability,
};

use crate::support::child::{Worker, say, work_dir};
use crate::support::engine::{Home, fill, log, t0};

/// Counts the calls that name a path.
#[derive(Debug, Default)]
struct Counting(AtomicU64);

macro_rules! counted {
    ($($name:ident($($arg:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&self, path: &Path, $($arg: $type),*) -> Result<$result> {
            self.0.fetch_add(1, SeqCst);
            RealFs.$name(path, $($arg),*)
        }
    )*};
}

impl FileSystem for Counting {
    counted! {
        open(mode: OpenMode) -> Arc<dyn File>;
        create_dir() -> ();
        list() -> Vec<DirEntry>;
        stat() -> Stat;
        canonicalize() -> PathBuf;
        rename(to: &Path) -> ();
        remove_file() -> ();
        remove_dir() -> ();
        sync_dir() -> ();
        set_modified(time: TimestampMs) -> ();
        lock() -> Option<Box<dyn FileLock>>;
        lock_existing() -> Option<Box<dyn FileLock>>;
        is_locked() -> bool;
    }
}

impl FileWatch for Counting {
    fn before(&self, _: FileOperation, _: &Path) -> Result<()> {
        self.0.fetch_add(1, SeqCst);
        Ok(())
    }
}

/// A counter of this thread.
fn kernel_count(name: &str) -> u64 {
    let text = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    text.lines()
        .find_map(|line| line.strip_prefix(name))
        .unwrap()
        .trim()
        .parse()
        .unwrap()
}

impl Counting {
    fn consumer(home: &Home) -> (Manager, Arc<Self>) {
        let fs = Arc::new(Self::default());
        (
            Manager::open_consumer(ManagerOptions {
                fs: fs.clone(),
                ..home.options()
            })
            .unwrap(),
            fs,
        )
    }

    /// Checks the calls with a path, the reads and their bytes. The cheapest round counts: a few also run the periodic checks.
    #[track_caller]
    fn expect(&self, most: [u64; 3], change: impl Fn(), mut work: impl FnMut()) {
        let counts = || {
            [
                self.0.load(SeqCst),
                kernel_count("syscr:"),
                kernel_count("rchar:"),
            ]
        };
        let measure = |work: &mut dyn FnMut()| {
            let before = counts();
            work();
            let after = counts();
            [0, 1, 2].map(|i| after[i] - before[i])
        };
        let own = measure(&mut || ());
        let least = (0..10)
            .map(|_| {
                change();
                measure(&mut work)
            })
            .min()
            .unwrap();
        let cost = [0, 1, 2].map(|i| least[i].saturating_sub(own[i]));
        assert!((0..3).all(|i| cost[i] <= most[i]), "{cost:?}");
    }
}

fn resume(consumer: &Manager) -> Cursor {
    consumer
        .resume(
            &t0(consumer),
            "g",
            OffsetReset::Latest,
            CursorOptions::default(),
        )
        .unwrap()
}

fn consume(consumer: &Manager, cursor: &mut Cursor) {
    assert_eq!(cursor.next_records(9).unwrap().len(), 1);
    consumer
        .commit_offset(
            cursor.log(),
            "g",
            cursor.position(),
            WriteDurability::PageCache,
        )
        .unwrap();
}

const fn beyond(offset: Offset) -> Condition {
    Condition {
        kind: WaitKind::LogEnd,
        offset,
        min_bytes: 0,
    }
}

/// Runs the body of the test `name` in a process of its own. A process has one queue of notices, so a reader also pays for reading
/// those of other tests.
fn alone(name: &str, body: impl FnOnce()) {
    if work_dir().is_some() {
        body();
        return say("passed");
    }
    let test = format!("read_only::notified::{name}");
    let mut child = Worker::start(&test, Path::new("."), &[]);
    assert_eq!(child.next_line(), "passed");
    child.end();
}

#[test]
fn a_record_and_a_roll_cost_the_same_with_ten_times_the_segments() {
    alone(
        "a_record_and_a_roll_cost_the_same_with_ten_times_the_segments",
        count_with_more_segments,
    );
}

fn count_with_more_segments() {
    for segments in [10, 100] {
        let home = Home::new();
        let owner = home.open();
        let owned = t0(&owner);
        let roll = || {
            owned.roll().unwrap();
            fill(&owned, 1);
        };
        (0..segments).for_each(|_| roll());
        let (consumer, fs) = Counting::consumer(&home);
        let mut cursor = resume(&consumer);
        let mut work = || consume(&consumer, &mut cursor);
        fs.expect([0, 10, 2000], || fill(&owned, 1), &mut work);
        // These appends overwrite zeros.
        for _ in 0..2 {
            fs.expect(
                [0, 12, 4000],
                || {
                    fill(&owned, 1);
                    owned.flush().unwrap();
                },
                &mut work,
            );
        }
        fs.expect([60, 40, 5000], roll, &mut work);
    }
}

#[test]
fn a_refresh_costs_the_same_with_ten_times_the_logs() {
    alone(
        "a_refresh_costs_the_same_with_ten_times_the_logs",
        count_with_more_logs,
    );
}

fn count_with_more_logs() {
    for logs in [5, 50] {
        let home = Home::new();
        let owner = home.open();
        (0..logs).for_each(|n| fill(&log(&owner, &format!("t-{n}")), 1));
        let (consumer, fs) = Counting::consumer(&home);
        fs.expect(
            [3, 6, 500],
            || fill(&t0(&owner), 1),
            || consumer.refresh().unwrap(),
        );
        log(&owner, "new-0");
        owner
            .delete_records(&log(&owner, "t-1"), Offset(1))
            .unwrap();
        consumer.refresh().unwrap();
        let offsets = |manager: &Manager| {
            manager
                .logs()
                .iter()
                .map(|log| log.start_offset()..log.end_offset())
                .collect::<Vec<_>>()
        };
        assert_eq!(offsets(&consumer), offsets(&owner));
    }
}

#[test]
fn idle_readers_sleep_until_the_file_system_wakes_them() {
    let home = Home::new();
    let owner = home.open();
    let owned = [0, 1, 2].map(|n| log(&owner, &format!("t-{n}")));
    let (reader, token) = (home.follow(), CancelToken::default());
    let (logs, patience) = (reader.logs(), Patience::of(Duration::from_mins(1)));
    let waiter = Waiter::open(&reader).unwrap();
    // Without notices, these rounds would take minutes.
    for end in (0..40).map(Offset) {
        std::thread::scope(|scope| {
            let waits = [&logs[0], &logs[1]]
                .map(|log| scope.spawn(move || wait(log, beyond(end), &patience)));
            waiter
                .arm(&logs[2], beyond(end), Deadline::NEVER, (), None)
                .unwrap();
            std::thread::sleep(Duration::from_millis(2));
            for (log, wait) in owned.iter().zip(waits) {
                if end.0 % 8 == 7 {
                    log.roll().unwrap();
                }
                fill(log, 1);
                assert_eq!(wait.join().unwrap().unwrap(), end.next());
            }
            fill(&owned[2], 1);
            assert!(waiter.poll(1, &patience).unwrap()[0].outcome.is_ok());
        });
    }
    std::thread::scope(|scope| {
        let waiting =
            scope.spawn(|| wait(&logs[0], beyond(Offset(99)), &patience.cancelled_by(&token)));
        std::thread::sleep(Duration::from_millis(5));
        token.fire();
        assert_eq!(
            waiting.join().unwrap().unwrap_err().kind(),
            ErrorKind::Cancelled
        );
    });
}

#[test]
fn a_waiting_reader_does_not_poll() {
    let home = Home::new();
    let owner = home.open();
    fill(&t0(&owner), 1);
    let reads = Arc::new(Counting::default());
    let fs = Arc::new(WatchedFs::new(Arc::new(RealFs), reads.clone()));
    let consumer = Manager::open_consumer(ManagerOptions {
        fs,
        ..home.options()
    })
    .unwrap();
    let is_quiet = |_| {
        reads.0.store(0, SeqCst);
        wait(
            &t0(&consumer),
            beyond(Offset(1)),
            &Patience::of(Duration::from_millis(200)),
        )
        .unwrap_err();
        reads.0.load(SeqCst) <= 1
    };
    assert!((0..10).any(is_quiet));
}

#[test]
fn mapped_appends_are_found_by_polling() {
    let home = Home::new().set_broker("klog.append.mmap", true);
    let owner = home.open();
    let owned = t0(&owner);
    let (reader, patience) = (home.follow(), Patience::of(Duration::from_mins(1)));
    for end in (0..20).map(Offset) {
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(Duration::from_millis(5));
                fill(&owned, 1);
            });
            wait(&t0(&reader), beyond(end), &patience).unwrap();
        });
    }
}

#[test]
fn a_watching_consumer_notices_truncations_moves_and_deletions() {
    let (home, other) = (Home::new(), Home::new());
    let options = ManagerOptions {
        dirs: vec![home.dir.clone(), other.dir.clone()],
        ..home.options()
    };
    let owner = Manager::open(options.clone()).unwrap();
    let owned = t0(&owner);
    let consumer = Manager::open_consumer(options).unwrap();
    let mut cursor = resume(&consumer);
    for target in [&other.dir, &home.dir] {
        for _ in 0..5 {
            fill(&owned, 1);
            consume(&consumer, &mut cursor);
        }
        // The same bytes return, so only the writer history shows the truncation.
        let last = owned.end_offset() + -1;
        owner.truncate_to(&owned, last).unwrap();
        fill(&owned, 1);
        assert!(cursor.next_records(1).is_err_and(|e| e.is_log_truncation()));
        consume(&consumer, &mut cursor);
        owner.move_log(&owned, target, || Ok(())).unwrap();
        consumer
            .commit_offset(cursor.log(), "g", last, WriteDurability::PageCache)
            .unwrap();
        assert_eq!(owner.committed_offset(&owned, "g").unwrap(), Some(last));
    }
    owner.delete_log(owned.partition()).unwrap();
    assert!(
        cursor
            .next_records(1)
            .is_err_and(|e| e.kind() == ErrorKind::UnknownTopicOrPartition)
    );
}

#[test]
fn a_roll_is_found_after_the_kernel_has_dropped_notices() {
    let home = Home::new();
    let owner = home.open();
    let owned = t0(&owner);
    let (consumer, _) = Counting::consumer(&home);
    let mut cursor = resume(&consumer);
    fill(&owned, 1);
    consume(&consumer, &mut cursor);
    // The default queue holds 16,384.
    for _ in 0..6000 {
        home.write("noise", "");
        home.remove("noise");
    }
    owned.roll().unwrap();
    fill(&owned, 1);
    consume(&consumer, &mut cursor);
}
