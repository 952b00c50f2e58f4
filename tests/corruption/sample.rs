//! A log of three segments on the simulated disk, with known records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use klog::unstable::io::{OpenMode, create_dir_all, read_file};
use klog::{Access, FileSystem, Manager, ManagerOptions, SimFs};

use crate::support::engine::{CLEAN_MARKER, Home, NOW, Rec, append, t0, v2};

pub(crate) const DIR: &str = "/d";
/// A power of two, so that a flipped bit in a length leads exactly to a later batch.
pub(crate) const BATCH_BYTES: usize = 1024;
pub(crate) const BATCHES: usize = 10;
pub(crate) const WIDTH: i64 = 3;
pub(crate) const SEGMENT_WIDTH: i64 = 30;
pub(crate) const END: i64 = 90;

/// Each value holds a valid batch whose offset would fit.
pub(crate) fn value(offset: i64) -> Vec<u8> {
    let mut value = b"wrapped:".to_vec();
    value.extend(v2(offset, &[("nested", "impostor")]));
    value.resize(309, b'.');
    value
}

pub(crate) fn segment(index: usize, extension: &str) -> PathBuf {
    format!("{DIR}/t-0/{:020}.{extension}", index as i64 * SEGMENT_WIDTH).into()
}

pub(crate) fn settings(policy: &str) -> Home {
    Home::at(Path::new(DIR))
        .set("internal.segment.bytes", BATCHES * BATCH_BYTES)
        .set("index.interval.bytes", 3500)
        .set("cleanup.policy", "compact")
        .set_broker("klog.on.corruption", policy)
}

pub(crate) struct Disk(pub(crate) Arc<SimFs>);

impl Disk {
    /// The log after a clean shutdown.
    pub(crate) fn healthy() -> Self {
        static HEALTHY: LazyLock<Disk> = LazyLock::new(|| {
            let disk = Disk(Arc::new(SimFs::new()));
            create_dir_all(&*disk.0, Path::new(DIR)).unwrap();
            let manager = disk.open("truncate", Access::Own);
            let record = |offset: i64| Rec {
                ts: NOW + offset,
                key: Some(format!("{offset:03}").into()),
                value: Some(value(offset)),
                headers: Vec::new(),
            };
            for records in (0..END)
                .map(record)
                .collect::<Vec<_>>()
                .chunks(WIDTH as usize)
            {
                assert_eq!(
                    append(&t0(&manager), records).bytes_appended,
                    BATCH_BYTES as u64
                );
            }
            manager.close().unwrap();
            disk
        });
        HEALTHY.copy()
    }

    pub(crate) fn copy(&self) -> Self {
        Self(Arc::new(self.0.after_kill()))
    }

    pub(crate) fn fs(&self) -> Arc<dyn FileSystem> {
        self.0.clone()
    }

    pub(crate) fn open(&self, policy: &str, access: Access) -> Manager {
        Manager::open(ManagerOptions {
            fs: self.fs(),
            access,
            ..settings(policy).options()
        })
        .unwrap()
    }

    pub(crate) fn read(&self, path: &Path) -> Vec<u8> {
        read_file(&*self.0, path).unwrap().unwrap()
    }

    pub(crate) fn edit(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.read(path);
        change(&mut bytes);
        self.0
            .open(path, OpenMode::Truncate)
            .unwrap()
            .write_at(&bytes, 0)
            .unwrap();
        self.0.sync_all();
    }

    pub(crate) fn crash(&self, recovery_point: i64) {
        self.0
            .remove_file(&Path::new(DIR).join(CLEAN_MARKER))
            .unwrap();
        let checkpoint = Path::new(DIR).join("recovery-point-offset-checkpoint");
        self.edit(&checkpoint, |text| {
            *text = format!("0\n1\nt 0 {recovery_point}\n").into();
        });
    }

    pub(crate) fn partition(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        self.0
            .files_below(&Path::new(DIR).join("t-0"))
            .into_iter()
            .collect()
    }

    /// Checks that each batch outside `hit` is in a segment or a quarantine.
    pub(crate) fn assert_keeps_all_but(&self, hit: &Range<i64>) {
        let mut files = self.0.files_below(Path::new("/"));
        files.retain(|(path, _)| {
            path.extension().is_some_and(|e| e == "log")
                || path.to_str().unwrap().contains(".log.from-")
        });
        let healthy = Self::healthy();
        let all: Vec<u8> = (0..3)
            .flat_map(|i| healthy.read(&segment(i, "log")))
            .collect();
        for (i, batch) in all.chunks(BATCH_BYTES).enumerate() {
            let holds = |file: &[u8]| {
                file.chunks(BATCH_BYTES)
                    .chain(file.rchunks(BATCH_BYTES))
                    .any(|held| held == batch)
            };
            assert!(
                hit.contains(&(i as i64 * WIDTH)) || files.iter().any(|(_, file)| holds(file)),
                "batch {i} vanished"
            );
        }
    }
}
