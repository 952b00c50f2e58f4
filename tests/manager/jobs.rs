//! Verification and backup of a directory that is open.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klog::unstable::io::{FileOperation, FileWatch, WatchedFs};
use klog::{BackupOptions, Deadline, ErrorKind, FindingKind, Job, Offset, RealFs, WriteDurability};

use crate::support::asleep::woken;
use crate::support::engine::{Home, fill, log, scan, t0};

fn outcome(job: &Job) -> Result<(), ErrorKind> {
    job.wait(Deadline::NEVER).map_err(|e| e.kind())
}

#[test]
fn a_backup_has_the_records_and_positions_and_corruption_fails_both_jobs() {
    let (home, target) = (Home::new(), Home::new());
    let manager = home.open();
    let t = t0(&manager);
    fill(&t, 50);
    manager
        .commit_offset(&t, "g", Offset(20), WriteDurability::PageCache)
        .unwrap();
    let size: u64 = manager.logs().iter().map(|log| log.size_bytes()).sum();
    let backup = || Job::backup(Arc::new(RealFs), &home.dir, &target.dir).unwrap();
    let verify = |dir: &Path| Job::verify(Arc::new(RealFs), dir);
    for (start, written) in [
        (&backup as &dyn Fn() -> Job, size),
        (&backup, 0),
        (&|| verify(&home.dir).unwrap(), 0),
    ] {
        let job = start();
        job.wait(Deadline::NEVER).unwrap();
        let progress = job.progress();
        assert_eq!(
            (progress.total_bytes, progress.written_bytes),
            (size, written)
        );
        assert!(progress.read_bytes >= size);
    }
    assert_eq!(
        target.follow().group_offsets(None).unwrap()[0].lag(),
        Some(30)
    );
    assert_eq!(
        verify(&t.dir()).unwrap_err().kind(),
        ErrorKind::InvalidArgument
    );
    assert_eq!(
        verify(&home.dir.join("missing")).unwrap_err().kind(),
        ErrorKind::LogDirNotFound
    );

    home.flip("00000000000000000000.log", 200);
    let job = verify(&home.dir).unwrap();
    assert_eq!(outcome(&job), Err(ErrorKind::CorruptMessage));
    assert!(
        job.findings()
            .iter()
            .any(|found| found.status.is_some() && found.partition.as_ref() == Some(t.partition()))
    );
    assert!(outcome(&backup()).is_err());
    assert_eq!(outcome(&verify(&target.dir).unwrap()), Ok(()));
}

/// Holds up the first write to a segment until it is opened.
#[derive(Debug, Default)]
struct Gate {
    is_reached: AtomicBool,
    is_open: AtomicBool,
}

fn await_flag(flag: &AtomicBool) {
    let deadline = Deadline::within(Duration::from_mins(2));
    while !flag.load(Ordering::SeqCst) {
        assert!(!deadline.has_passed());
        std::thread::sleep(Duration::from_millis(1));
    }
}

impl FileWatch for Gate {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        if operation == FileOperation::Write
            && path.extension().is_some_and(|suffix| suffix == "staged")
        {
            self.is_reached.store(true, Ordering::SeqCst);
            await_flag(&self.is_open);
        }
        Ok(())
    }
}

#[test]
fn the_next_backup_completes_a_cancelled_one() {
    let (home, target, gate) = (Home::new(), Home::new(), Arc::new(Gate::default()));
    let manager = home.open();
    let t = t0(&manager);
    for _ in 0..3 {
        fill(&t, 5);
        t.roll().unwrap();
    }
    let fs = Arc::new(WatchedFs::new(Arc::new(RealFs), gate.clone()));
    let job = Job::backup(fs, &home.dir, &target.dir).unwrap();
    await_flag(&gate.is_reached);
    assert_eq!(
        job.wait(Deadline::AT_ONCE).unwrap_err().kind(),
        ErrorKind::TimedOut
    );
    fill(&t, 5);
    woken(
        || job.cancel(),
        || gate.is_open.store(true, Ordering::SeqCst),
    );
    assert_eq!(outcome(&job), Err(ErrorKind::Cancelled));
    assert!(job.progress().written_bytes < job.progress().total_bytes);
    assert_eq!(
        outcome(&Job::backup(Arc::new(RealFs), &home.dir, &target.dir).unwrap()),
        Ok(())
    );
    assert_eq!(
        scan(&t0(&target.open()), 0).into_iter().flatten().count(),
        20
    );
}

#[test]
fn a_job_overwrites_and_prunes_only_on_request() {
    let (home, target) = (Home::new(), Home::new());
    for (home, records) in [(&home, 3), (&target, 5)] {
        fill(&t0(&home.open()), records);
    }
    fill(&log(&target.open(), "u-0"), 1);
    let backup = |overwrite, prune| {
        let mut options = BackupOptions::default();
        (options.overwrite, options.prune) = (overwrite, prune);
        let job = Job::backup_with(Arc::new(RealFs), &home.dir, &target.dir, options).unwrap();
        let outcome = outcome(&job);
        let mut findings = job.findings().iter();
        let of_u =
            findings.find(|found| found.partition.as_ref().is_some_and(|of| &*of.topic == "u"));
        (outcome, of_u.unwrap().kind, target.dir.join("u-0").exists())
    };
    let refused = Err(ErrorKind::InvalidArgument);
    assert_eq!(backup(false, true), (refused, FindingKind::Ignored, true));
    assert_eq!(backup(true, false), (Ok(()), FindingKind::Ignored, true));
    assert_eq!(backup(false, true), (Ok(()), FindingKind::Repaired, false));
    assert_eq!(t0(&target.open()).end_offset(), Offset(3));
}
