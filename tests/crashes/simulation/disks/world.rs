//! The disks, their failures, and the restarts of the manager.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::unstable::io::{FileOperation, FileWatch, WatchedFs};
use klog::{
    ConfigSet, CursorOptions, ErrorKind, FileSystem, Log, Manager, ManagerOptions, ManualClock,
    Offset, SimFs, TimestampMs, TopicPartition,
};
use parking_lot::Mutex;

use super::Reached;
use super::model::{Partition, Records};
use crate::support::engine::NOW;
use crate::support::random::Random;

pub(super) const DIRS: [&str; 3] = ["/d0", "/d1", "/d2"];
pub(super) const GROUP: &str = "g";
const PARTITIONS: usize = 4;
/// The calls that change a disk.
const CHANGES: [OpKind; 8] = [
    OpKind::Create,
    OpKind::Write,
    OpKind::SetLen,
    OpKind::Sync,
    OpKind::CreateDir,
    OpKind::Rename,
    OpKind::Remove,
    OpKind::SyncDir,
];

/// The disk that fails in the last step of the next move, and the number of its calls that still succeed.
type Armed = Arc<Mutex<Option<(usize, usize)>>>;

pub(super) type Checked = Result<(), String>;

#[derive(Clone, Copy, Debug)]
enum Failure {
    /// Every call fails.
    Dead,
    /// It can still be read.
    Unwritable,
    /// One call fails.
    Once,
}

#[derive(Clone, Copy, Debug)]
enum Stop {
    Close,
    Kill,
    PowerCut,
}

/// Injects failures when a move renames its copy. That last step is too short for a failure at a random call.
#[derive(Debug)]
struct SwapWatch {
    fs: SimFs,
    armed: Armed,
}

impl FileWatch for SwapWatch {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        if operation == FileOperation::Rename
            && path.to_string_lossy().ends_with("-future")
            && let Some((dir, skip)) = self.armed.lock().take()
        {
            self.fs.inject(lasting(None, DIRS[dir], libc::EIO, skip));
        }
        Ok(())
    }
}

pub(super) struct World {
    pub(super) random: Random,
    pub(super) fs: SimFs,
    pub(super) manager: Manager,
    armed: Armed,
    /// The directories that were online after the start.
    loaded: Vec<usize>,
    pub(super) partitions: Vec<Partition>,
    /// The disks that have failed, or are about to. They return at a restart.
    pub(super) bad: BTreeSet<usize>,
    /// The directory that stays online, but rejects new logs until the next restart.
    pub(super) rejecting: Option<usize>,
    /// Whether the process is about to be killed, so that any call may fail.
    pub(super) is_dying: bool,
    pub(super) last_value: u32,
    pub(super) history: Vec<String>,
    pub(super) reached: BTreeSet<Reached>,
}

pub(super) fn name(index: usize) -> TopicPartition {
    TopicPartition::new(["s", "t"][index % 2], (index / 2).try_into().unwrap())
}

pub(super) fn offsets_log() -> TopicPartition {
    TopicPartition::new("__consumer_offsets", 0)
}

pub(super) fn home_of(log: &Log) -> usize {
    DIRS.iter()
        .position(|dir| log.dir().starts_with(dir))
        .unwrap()
}

fn open(fs: &SimFs, armed: &Armed) -> klog::Result<Manager> {
    *armed.lock() = None;
    let watch = SwapWatch {
        fs: fs.clone(),
        armed: Arc::clone(armed),
    };
    let config = Arc::new(ConfigSet::broker().resolve()?);
    Manager::open(ManagerOptions {
        fs: Arc::new(WatchedFs::new(Arc::new(fs.clone()), Arc::new(watch))),
        clock: Arc::new(ManualClock::new(TimestampMs(NOW))),
        recovery_threads: Some(0),
        ..ManagerOptions::new(DIRS.map(PathBuf::from).into(), config)
    })
}

/// Makes the calls of `kind` below `path` fail for ever, after `skip` of them.
fn lasting(kind: Option<OpKind>, path: &str, errno: i32, skip: usize) -> Fault {
    Fault {
        kind,
        skip: skip as u64,
        times: u64::MAX,
        ..Fault::once(OpKind::Look, path, errno)
    }
}

fn read_all(log: &Arc<Log>) -> klog::Result<Records> {
    let mut cursor = log.cursor(Offset::ZERO, CursorOptions::stored());
    let mut values = Vec::new();
    while let Some(record) = cursor.next_records(1)?.get(0) {
        values.push(u32::from_be_bytes(
            record.value.unwrap().try_into().unwrap(),
        ));
    }
    Ok(values)
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let fs = SimFs::new();
        for dir in DIRS {
            fs.create_dir(Path::new(dir)).unwrap();
        }
        fs.sync_all();
        let armed = Armed::default();
        Self {
            random: Random::new(seed),
            manager: open(&fs, &armed).unwrap(),
            armed,
            loaded: (0..DIRS.len()).collect(),
            fs,
            partitions: (0..PARTITIONS).map(|_| Partition::new()).collect(),
            bad: BTreeSet::new(),
            rejecting: None,
            is_dying: false,
            last_value: 0,
            history: Vec::new(),
            reached: BTreeSet::new(),
        }
    }

    pub(super) fn step(&mut self) -> Checked {
        let index = self.random.below(PARTITIONS);
        match self.random.below(20) {
            0 | 1 => self.fail_a_disk(),
            2 | 3 => self.restart()?,
            4 => self.discover_failures(),
            5 => self.reject_new_logs(),
            6 => {
                let skip = self.random.below(150);
                self.history
                    .push(format!("the process dies after {skip} calls"));
                self.fs.inject(lasting(None, "/", libc::EIO, skip));
                self.is_dying = true;
                self.call(index)?;
                self.restart()?;
            }
            _ => self.call(index)?,
        }
        self.check_no_log_is_twice()
    }

    /// All disks return, and everything must work.
    pub(super) fn finish(&mut self) -> Checked {
        self.bad.clear();
        self.stop_and_open(Stop::PowerCut)?;
        (0..PARTITIONS).try_for_each(|index| self.use_everything(index))?;
        self.stop_and_open(Stop::Close)
    }

    pub(super) fn is_online(&self, dir: usize) -> bool {
        self.manager.dirs()[dir].failure.is_none()
    }

    /// Whether the manager knows of every failure, so that nothing excuses one on a healthy disk.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_dying && self.bad.iter().all(|&dir| !self.is_online(dir))
    }

    fn fail_a_disk(&mut self) {
        let (dir, skip) = (self.random.below(DIRS.len()), self.random.below(40));
        self.fail(dir, skip);
    }

    /// Makes a disk fail after `skip` calls. One always stays healthy.
    fn fail(&mut self, dir: usize, skip: usize) {
        if self.bad.len() == DIRS.len() - 1 || !self.bad.insert(dir) {
            return;
        }
        let failure = *self
            .random
            .pick(&[Failure::Dead, Failure::Unwritable, Failure::Once]);
        self.history.push(format!(
            "{} fails after {skip} calls: {failure:?}",
            DIRS[dir]
        ));
        let fault = |kind, skip| lasting(kind, DIRS[dir], libc::EIO, skip);
        match failure {
            Failure::Dead => self.fs.inject(fault(None, skip)),
            Failure::Once => self.fs.inject(Fault {
                times: 1,
                ..fault(None, skip)
            }),
            Failure::Unwritable => {
                for kind in CHANGES {
                    self.fs.inject(fault(Some(kind), skip / CHANGES.len()));
                }
            }
        }
    }

    /// Makes a disk die in the last step of the next move.
    pub(super) fn fail_in_swap(&mut self, dir: usize) {
        if self.bad.len() < DIRS.len() - 1 && self.bad.insert(dir) {
            let skip = *self.random.pick(&[0, 1, 2, 3, 5, 10]);
            self.history.push(format!(
                "{} dies {skip} calls into the next swap",
                DIRS[dir]
            ));
            *self.armed.lock() = Some((dir, skip));
        }
    }

    /// The bad disks fail now, and the next checkpoint finds that.
    fn discover_failures(&mut self) {
        for &dir in &self.bad {
            self.fs.inject(lasting(None, DIRS[dir], libc::EIO, 0));
        }
        let outcome = self.manager.checkpoint();
        self.history.push(format!("checkpoint: {outcome:?}"));
    }

    fn reject_new_logs(&mut self) {
        if self.rejecting.is_none() {
            let dir = self.random.below(DIRS.len());
            self.history.push(format!("{} rejects new logs", DIRS[dir]));
            self.fs
                .inject(lasting(Some(OpKind::CreateDir), DIRS[dir], libc::EACCES, 0));
            self.rejecting = Some(dir);
        }
    }

    /// Each bad disk may return, and another one may fail meanwhile.
    fn restart(&mut self) -> Checked {
        let before = self.bad.clone();
        let random = &mut self.random;
        self.bad.retain(|_| random.once_in(2));
        if self.bad.len() < DIRS.len() - 1 && random.once_in(3) {
            self.bad.insert(random.below(DIRS.len()));
        }
        if !self.bad.is_empty() && !before.is_subset(&self.bad) {
            self.reached.insert(Reached::ReturnedBesideAnother);
        }
        let stop = *random.pick(&[Stop::Close, Stop::Kill, Stop::PowerCut]);
        self.stop_and_open(stop)
    }

    fn stop_and_open(&mut self, stop: Stop) -> Checked {
        self.history
            .push(format!("{stop:?}, and open without {:?}", self.bad));
        if matches!(stop, Stop::Close) {
            // It reports the offline directories.
            let _ = self.manager.close();
        }
        self.fs = match stop {
            Stop::Close | Stop::Kill => self.fs.after_kill(),
            Stop::PowerCut => self.fs.after_power_cut(self.random.u64()),
        };
        self.manager.abandon();
        (self.rejecting, self.is_dying) = (None, false);
        self.check_no_log_is_twice()?;
        for dir in std::mem::take(&mut self.bad) {
            // Most have failed before the start, and the others fail during it.
            let skip = if self.random.once_in(3) {
                self.random.below(60)
            } else {
                0
            };
            self.fail(dir, skip);
        }
        self.manager = open(&self.fs, &self.armed)
            .map_err(|e| format!("a bad disk has stopped the start: {e}"))?;
        self.loaded = (0..DIRS.len()).filter(|&dir| self.is_online(dir)).collect();
        if self.loaded.len() == 1 {
            self.reached.insert(Reached::TwoOffline);
        }
        let failed = self.manager.failed_logs();
        if let Some(failed) = failed.iter().find(|log| {
            log.role == klog::unstable::manager::Role::Current
                && log.error.kind() == ErrorKind::DuplicateLog
        }) {
            return Err(failed.error.to_string());
        }
        for index in 0..PARTITIONS {
            self.partitions[index].has_failed_in_this_run = false;
            self.observe(index)
                .map_err(|violation| format!("{}: {violation}", name(index)))?;
        }
        Ok(())
    }

    /// Compares a partition with its model, as far as the bad disks allow.
    pub(super) fn observe(&mut self, index: usize) -> Checked {
        let (is_settled, is_moving) = (self.is_settled(), self.is_moving(index));
        let model = &mut self.partitions[index];
        let log = match self.manager.log(&name(index)) {
            Ok(log) => log,
            Err(e) if e.kind() == ErrorKind::UnknownTopicOrPartition && self.bad.is_empty() => {
                return model.observe(None);
            }
            Err(e) => {
                let must_exist = !model.contents.contains(&None);
                let is_reachable =
                    model.home.is_some_and(|home| !self.bad.contains(&home)) && !is_moving;
                if self.bad.is_empty() || must_exist && is_reachable {
                    return Err(format!("it is not served: {e}"));
                }
                return Ok(());
            }
        };
        let home = home_of(&log);
        // The next start may complete an unfinished move.
        model.home = (!is_moving).then_some(home);
        if self.bad.contains(&home) && !is_settled {
            // The disk may fail at any read, and may still lose a record whose append has failed.
            return match read_all(&log) {
                Ok(records) if model.contents.len() == 1 => model.observe(Some(records)),
                _ => Ok(()),
            };
        }
        if self.bad.contains(&home) {
            return Ok(());
        }
        model.observe(Some(read_all(&log).map_err(|e| e.to_string())?))?;
        match self.manager.committed_offset(&log, GROUP) {
            Ok(position) if model.positions.contains(&position.unwrap_or_default().0) => Ok(()),
            Ok(position) => Err(format!(
                "the group is at {position:?}, but expected {model:?}"
            )),
            // The position may be on a bad disk.
            Err(_) if !self.bad.is_empty() => Ok(()),
            Err(e) => Err(e.to_string()),
        }
    }

    /// A deleted log may be left only on a disk that this run has never seen.
    pub(super) fn check_gone(&self, index: usize) -> Checked {
        let fs = self.fs.after_kill();
        let holds = |&dir: &usize| {
            fs.stat(&Path::new(DIRS[dir]).join(name(index).to_string()))
                .is_ok()
        };
        match self.loaded.iter().copied().find(holds) {
            Some(dir) => Err(format!("the deleted log is still in {}", DIRS[dir])),
            None => Ok(()),
        }
    }

    /// Whether a directory has the note of an unfinished move of the partition.
    pub(super) fn is_moving(&self, index: usize) -> bool {
        DIRS.iter().any(|dir| has_note(&self.fs, dir, &name(index)))
    }

    fn check_no_log_is_twice(&self) -> Checked {
        // A copy of the disks, on which no call fails.
        let fs = self.fs.after_kill();
        for partition in (0..PARTITIONS).map(name).chain([offsets_log()]) {
            let holds = |dir: &&str| {
                fs.stat(&Path::new(dir).join(partition.to_string())).is_ok()
                    && !has_note(&fs, dir, &partition)
            };
            let dirs: Vec<&str> = DIRS.into_iter().filter(holds).collect();
            if dirs.len() > 1 {
                return Err(format!("{partition} is in {dirs:?}"));
            }
        }
        Ok(())
    }
}

fn has_note(fs: &SimFs, dir: &str, partition: &TopicPartition) -> bool {
    let first_line = format!("{partition}\n");
    let files = fs.files_below(Path::new(dir));
    files.iter().any(|(path, content)| {
        path.ends_with("moved-to") && content.starts_with(first_line.as_bytes())
    })
}
