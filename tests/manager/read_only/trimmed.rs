//! Every reader of a live directory, beside an owner whose rolls trim the zeros after the last batch.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use klog::unstable::inspect::{DumpOptions, Selection, dump};
use klog::unstable::io::{FileOperation, FileWatch, OpenMode, WatchedFs};
use klog::{BackupOptions, Error, ErrorKind, FileSystem, Log, RealFs, TimestampMs};

use crate::support::engine::{Home, fill, scan, t0};

/// Rolls just before a chosen read of each active segment.
#[derive(Debug)]
struct Rolling {
    log: Arc<Log>,
    at: usize,
    reads: AtomicUsize,
    rolls_left: AtomicUsize,
}

impl Rolling {
    fn active(&self) -> std::path::PathBuf {
        let base = self.log.segments().last().unwrap().base_offset().0;
        self.log.dir().join(format!("{base:020}.log"))
    }

    fn resize(&self, bytes: u64) -> klog::Result<()> {
        RealFs
            .open(&self.active(), OpenMode::ReadWrite)?
            .set_len(bytes)
    }

    fn roll(&self) -> klog::Result<()> {
        self.resize(self.log.segments().last().unwrap().size_bytes())?;
        self.log.roll()?;
        fill(&self.log, 2);
        self.reads.store(0, SeqCst);
        self.resize(16384)
    }
}

impl FileWatch for Rolling {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        if operation == FileOperation::Read
            && path == self.active()
            && self.reads.fetch_add(1, SeqCst) == self.at
            && self.rolls_left.load(SeqCst) > 0
        {
            self.rolls_left.fetch_sub(1, SeqCst);
            // In its own thread, which holds none of the reader's locks.
            std::thread::scope(|scope| scope.spawn(|| self.roll()).join().unwrap())?;
        }
        Ok(())
    }
}

fn dumped(fs: &Arc<dyn FileSystem>, home: &Home) -> klog::Result<usize> {
    let options = DumpOptions {
        only: None,
        config: home.config(),
        now: TimestampMs(0),
    };
    let mut out = Vec::new();
    dump(fs, &home.dir, &options, &mut out)?;
    Ok(String::from_utf8_lossy(&out).matches("\nbatch ").count())
}

#[test]
fn no_reader_fails_or_omits_records_when_each_segment_is_trimmed_under_it() {
    for at in 0..4 {
        for reader in ["dump", "read", "verify", "copy"] {
            let home = Home::new();
            let manager = home.open();
            let log = t0(&manager);
            fill(&log, 2);
            let owner = Arc::new(Rolling {
                log,
                at,
                reads: 0.into(),
                rolls_left: 25.into(),
            });
            owner.roll().unwrap();
            let fs: Arc<dyn FileSystem> = Arc::new(WatchedFs::new(Arc::new(RealFs), owner.clone()));
            let all = Selection::new(vec![home.dir.clone()], Vec::new());
            let records = match reader {
                "dump" => dumped(&fs, &home).unwrap(),
                "read" => {
                    let follower = all.open(&fs, &home.config()).unwrap();
                    follower.refresh().unwrap();
                    assert!(
                        follower.failed_logs().is_empty(),
                        "{:?}",
                        follower.failed_logs()
                    );
                    let records = scan(&follower.logs()[0], 0);
                    assert!(records.iter().all(Result::is_ok));
                    records.len()
                }
                "verify" => {
                    let verdict = all.verify(&*fs).unwrap();
                    assert!(!verdict.is_damaged(), "{:?}", verdict.flaws);
                    verdict.looked.records.try_into().unwrap()
                }
                _ => {
                    let target = Home::new();
                    let targets = std::slice::from_ref(&target.dir);
                    let done = all.copy(&fs, targets, &home.config(), BackupOptions::default());
                    done.unwrap().copied[0].end.0.try_into().unwrap()
                }
            };
            assert!(
                records >= 4,
                "{reader} has {records} records after a roll at read {at}"
            );
            assert!(at > 0 || owner.rolls_left.load(SeqCst) < 25);
        }
    }
}

/// Each segment is removed just before it is opened.
#[derive(Debug)]
struct Removing;

impl FileWatch for Removing {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        if operation == FileOperation::Open && path.extension().is_some_and(|end| end == "log") {
            return Err(Error::from_io(
                "open",
                path,
                &std::io::Error::from_raw_os_error(libc::ENOENT),
            ));
        }
        Ok(())
    }
}

#[test]
fn a_dump_that_cannot_keep_up_with_a_log_fails() {
    let home = Home::new();
    let manager = home.open();
    fill(&t0(&manager), 2);
    let fs: Arc<dyn FileSystem> = Arc::new(WatchedFs::new(Arc::new(RealFs), Arc::new(Removing)));
    assert_eq!(dumped(&fs, &home).unwrap_err().kind(), ErrorKind::Busy);
}
