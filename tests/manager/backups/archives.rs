//! Archives on the simulated disk: crashes of a restore, and faults of the source. tests/cli/archives has the command.

use klog::ErrorKind;
use klog::unstable::io::OpenMode;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::unstable::{Capture, EntryHeader, EntrySink, Restore, Summary};

use super::*;

/// The entries of an archive, in memory.
#[derive(Default)]
pub(crate) struct Archive(Vec<(EntryHeader, Vec<u8>)>);

impl EntrySink for Archive {
    fn begin(&mut self, header: &EntryHeader) -> klog::Result<()> {
        self.0.push((header.clone(), Vec::new()));
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> klog::Result<()> {
        self.0.last_mut().unwrap().1.extend(bytes);
        Ok(())
    }
}

fn capture(fs: impl FileSystem + 'static, dirs: &[&str]) -> klog::Result<Capture> {
    let config = ConfigSet::broker().resolve().unwrap();
    Capture::take(&(Arc::new(fs) as _), &paths(dirs), &config)
}

impl Archive {
    pub(crate) fn of(fs: impl FileSystem + 'static, dirs: &[&str]) -> klog::Result<Self> {
        let mut archive = Self::default();
        let summary = capture(fs, dirs)?.send(&mut archive)?;
        assert!(!summary.is_damaged(), "{summary:?}");
        Ok(archive)
    }

    pub(crate) fn restore(&self, disk: &SimFs, dirs: &[&str]) -> klog::Result<Summary> {
        let mut restore = Restore::new(&(Arc::new(disk.clone()) as _), &paths(dirs))?;
        for (header, content) in &self.0 {
            restore.add(header, &mut content.as_slice())?;
        }
        restore.finish(&ConfigSet::broker().resolve().unwrap())
    }
}

const DIRS: [&str; 2] = ["/a", "/b"];

/// An archive of two directories. Each has a log with this many batches, and the first has a commit.
fn archive_of(batches: i64) -> Archive {
    let disk = SimFs::new();
    let manager = open(&disk, &DIRS);
    for name in ["t-0", "t-1"] {
        fill(&log(&manager, name), batches);
    }
    commit(&manager, &t0(&manager));
    Archive::of(disk, &DIRS).unwrap()
}

fn files(disk: &SimFs) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = DIRS.map(|dir| disk.files_below(dir.as_ref())).concat();
    files.retain(|(path, _)| {
        !path.ends_with(".lock") && !path.to_string_lossy().contains("-delete/")
    });
    // Each restore draws new ids for its directories.
    for (path, content) in &mut files {
        if path.ends_with("klog.dirs") {
            content.fill(0);
        }
    }
    files
}

fn is_refused(disk: &SimFs) -> bool {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    let mut options = ManagerOptions::new(paths(&DIRS), config);
    options.fs = Arc::new(disk.after_kill());
    let error = Manager::open(options).err();
    error.is_some_and(|e| e.message().contains("has not finished"))
}

/// Checks that an interrupted restore is complete, or has not begun, or is refused, and that a repetition completes it.
fn assert_completes(archive: &Archive, disk: &SimFs, expected: &[(PathBuf, Vec<u8>)]) {
    if is_refused(disk) || files(disk).is_empty() {
        archive.restore(disk, &DIRS).unwrap();
    }
    assert!(!is_refused(disk) && files(disk) == expected);
}

#[test]
fn a_restore_that_crashes_at_any_point_is_refused_until_it_is_repeated() {
    let (archive, disk) = (archive_of(4), SimFs::new());
    disk.record_moments();
    archive.restore(&disk, &DIRS).unwrap();
    let expected = files(&disk);
    assert!(files(&disk.after_power_cut(1)) == expected);
    let moments = disk.take_moments();
    assert!(moments.len() > 100);
    for (seed, moment) in (0..).zip(moments) {
        assert_completes(&archive, &moment.after_kill(), &expected);
        let crashed = moment.after_power_cut(seed);
        crashed.record_moments();
        assert_completes(&archive, &crashed, &expected);
        // The repetition crashes too.
        let again = crashed.take_moments();
        for moment in again
            .iter()
            .skip(usize::try_from(seed % 40).unwrap())
            .step_by(40)
        {
            assert_completes(&archive, &moment.after_power_cut(seed), &expected);
        }
    }
}

#[test]
fn a_restore_that_fails_at_any_operation_can_be_repeated() {
    let (archive, whole) = (archive_of(4), SimFs::new());
    whole.start_trace();
    archive.restore(&whole, &DIRS).unwrap();
    let (operations, expected) = (whole.trace().len() as u64, files(&whole));
    for skip in 0..operations {
        let disk = SimFs::new();
        disk.inject(Fault {
            kind: None,
            skip,
            ..Fault::once(OpKind::Write, "", libc::EIO)
        });
        if archive.restore(&disk, &DIRS).is_err() {
            disk.clear_faults();
            assert_completes(&archive, &disk, &expected);
        }
        disk.clear_faults();
        let restored = open(&disk, &DIRS);
        assert_eq!(
            scan(&t0(&restored), 0).len(),
            scan(&t0(&open(&whole.after_kill(), &DIRS)), 0).len()
        );
    }
}

#[test]
fn an_unfinished_restore_is_never_mixed_with_another_archive_or_order() {
    let (first, second, disk) = (archive_of(4), archive_of(5), SimFs::new());
    second.restore(&disk, &DIRS).unwrap();
    let expected = files(&disk);
    let disk = SimFs::new();
    disk.record_moments();
    first.restore(&disk, &DIRS).unwrap();
    let mut refusals = 0;
    for moment in disk
        .take_moments()
        .iter()
        .filter(|moment| is_refused(moment))
    {
        let (disk, swapped) = (moment.after_kill(), moment.after_kill());
        let before = files(&disk);
        let Err(e) = second.restore(&disk, &DIRS) else {
            assert!(files(&disk) == expected);
            continue;
        };
        assert_eq!(e.kind(), ErrorKind::InvalidArgument, "{e}");
        first.restore(&swapped, &["/b", "/a"]).unwrap_err();
        assert!(files(&disk) == before && files(&swapped) == before);
        // The directory that was finished is replaced by a later state of it.
        for (path, content) in expected.iter().filter(|(path, _)| path.starts_with("/a")) {
            let file = disk.open(path, OpenMode::Truncate).unwrap();
            file.write_at(content, 0).unwrap();
        }
        first.restore(&disk, &DIRS).unwrap_err();
        refusals += 1;
    }
    assert!(refusals > 0);
}

#[test]
fn a_missing_changed_or_added_entry_is_refused() {
    for at in 0..archive_of(4).0.len() {
        for change in 0..3 {
            let mut archive = archive_of(4);
            let (header, content) = &mut archive.0[at];
            match (change, content.last_mut()) {
                (0, Some(byte)) => *byte ^= 1,
                (1, _) => header.path.push('0'),
                _ => drop(archive.0.remove(at)),
            }
            let disk = SimFs::new();
            archive.restore(&disk, &DIRS).unwrap_err();
            assert!(files(&disk).is_empty());
        }
    }
}

#[test]
fn a_bad_sector_costs_only_its_block_and_marks_the_archive() {
    let disk = SimFs::new();
    let manager = open(&disk, &["/a"]);
    for name in ["u-0", "v-0"] {
        for _ in 0..10 {
            append(&log(&manager, name), &[rec(NOW, "k", &"v".repeat(3000))]);
        }
    }
    manager.close().unwrap();
    let (captured, mut archive) = (capture(disk.clone(), &["/a"]).unwrap(), Archive::default());
    // The verification, the piece and its first block.
    disk.inject(Fault {
        times: 3,
        ..Fault::once(OpKind::Read, "u-0", libc::EIO)
    });
    assert!(captured.send(&mut archive).unwrap().is_damaged());
    let findings = archive.restore(&disk, &["/new"]).unwrap().findings;
    assert!(
        findings.len() == 1 && findings[0].text.contains("zeros"),
        "{findings:?}"
    );
    let segment = |dir: &str| {
        let path = Path::new(dir).join("00000000000000000000.log");
        let file = disk.open(&path, OpenMode::Read).unwrap();
        let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
        file.read_at(&mut bytes, 0).unwrap();
        bytes
    };
    let mut expected = segment("/a/u-0");
    expected[..4096].fill(0);
    assert!(segment("/new/u-0") == expected && segment("/new/v-0") == segment("/a/v-0"));
}

#[test]
fn each_segment_is_closed_once_it_is_written() {
    struct Counting(SimFs, Vec<usize>);
    impl EntrySink for Counting {
        fn begin(&mut self, header: &EntryHeader) -> klog::Result<()> {
            if Path::new(&header.path).extension() == Some("log".as_ref()) {
                self.1.push(self.0.open_files().len());
            }
            Ok(())
        }

        fn write(&mut self, _: &[u8]) -> klog::Result<()> {
            Ok(())
        }
    }
    let disk = SimFs::new();
    let manager = open(&disk, &["/a"]);
    for name in ["t-0", "t-1"] {
        fill(&log(&manager, name), 20);
    }
    manager.close().unwrap();
    drop(manager);
    let mut sink = Counting(disk.clone(), Vec::new());
    capture(disk, &["/a"]).unwrap().send(&mut sink).unwrap();
    assert!(
        sink.1.len() > 6 && sink.1.iter().copied().eq((1..=sink.1.len()).rev()),
        "{:?}",
        sink.1
    );
}

#[test]
fn no_commit_is_ahead_of_its_records_whenever_the_owner_writes() {
    for period in [1, 2, 3, 7, 20] {
        let disk = SimFs::new();
        let manager = open(&disk, &["/a"]);
        pay(&manager);
        let mut calls = 0;
        let fs = watched(&disk, move |_| {
            calls += 1;
            if calls % period == 0 {
                // In its own thread, which holds none of the backup's locks.
                std::thread::scope(|scope| scope.spawn(|| pay(&manager)).join().unwrap());
            }
        });
        Archive::of(fs, &["/a"])
            .unwrap()
            .restore(&disk, &["/backup"])
            .unwrap();
        assert_paid(&disk, 1);
    }
}
