//! Atomic writes beside other threads and backups.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use klog::unstable::io::{FileOperation, FileWatch, WatchedFs};
use klog::{FindingKind, RealFs};

use super::*;

/// Counts the syncs of the journal, and makes them slow enough for other threads to arrive.
#[derive(Debug, Default)]
struct Syncs(AtomicUsize);

impl FileWatch for Syncs {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        if operation == FileOperation::Sync && path.ends_with("klog.journal") {
            self.0.fetch_add(1, SeqCst);
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }
}

#[test]
fn threads_share_syncs_and_one_refusal_fails_no_other_write() {
    let (home, syncs) = (
        Home::new().set("internal.segment.bytes", 4000),
        Arc::new(Syncs::default()),
    );
    let fs = Arc::new(WatchedFs::new(Arc::new(RealFs), syncs.clone()));
    let manager = Manager::open(ManagerOptions {
        fs,
        ..home.options()
    })
    .unwrap();
    let (shared, contended) = (log(&manager, "t-0"), log(&manager, "t-1"));
    let work = |thread: i32| {
        let (own, mut batch) = (log(&manager, &format!("u-{thread}")), WriteBatch::new());
        while own.end_offset().0 < 30 {
            batch.clear();
            add(&mut batch, &shared, "v");
            add(&mut batch, &own, "v");
            batch.commit_offset(&own, "g", own.end_offset());
            if thread < 3 {
                let end = contended.end_offset();
                batch.expect_end(&contended, end);
                add(&mut batch, &contended, &end.to_string());
            }
            match manager.write(&mut batch) {
                Ok(()) => _ = append(&shared, &[rec(NOW, "k", "plain")]),
                Err(e) => assert_eq!(
                    (e.kind(), batch.failed_item()),
                    (ErrorKind::LogEndMismatch, Some(3))
                ),
            }
        }
    };
    std::thread::scope(|scope| (0..12).for_each(|thread| _ = scope.spawn(move || work(thread))));
    assert!(syncs.0.load(SeqCst) < 360);
    manager.abandon();
    let manager = home.open();
    assert_eq!(scan(&log(&manager, "t-0"), 0).len(), 720);
    let counted = scan(&log(&manager, "t-1"), 0)
        .into_iter()
        .map(|record| record.unwrap().2);
    assert!(counted.eq((0..90).map(|n| n.to_string())));
    assert!(
        manager
            .group_offsets(None)
            .unwrap()
            .iter()
            .map(|row| row.offset.0)
            .eq([29; 12])
    );
}

#[test]
fn a_backup_beside_a_processor_holds_all_or_none_of_each_write() {
    let rounds = std::env::var("KLOG_BACKUPS").map_or(10, |count| count.parse().unwrap());
    let (home, target) = (
        Home::new().set_for("a", "internal.segment.bytes", 40_000),
        Home::new(),
    );
    let (manager, fs): (_, Arc<dyn FileSystem>) = (home.open(), Arc::new(RealFs));
    let (from, to) = (&home.options().dirs[0], &target.options().dirs[0]);
    process(&manager, 10).unwrap();
    for _ in 0..rounds {
        let before = log(&manager, "a-0").end_offset().0;
        std::thread::scope(|scope| {
            let backup = scope.spawn(|| {
                crate::support::copying::copy(&fs, from, to, &[], &home.config())
                    .unwrap()
                    .1
            });
            (0..100)
                .take_while(|_| !backup.is_finished())
                .for_each(|_| process(&manager, 100).unwrap());
            let findings = backup.join().unwrap();
            assert!(
                findings
                    .iter()
                    .all(|found| found.kind != FindingKind::Failed),
                "{findings:?}"
            );
        });
        assert!(processed(&target.follow()) >= usize::try_from(before).unwrap());
    }
    println!("{rounds} backups beside {} writes", processed(&manager));
}
