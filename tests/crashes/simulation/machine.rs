//! The simulated disk with its volumes, and the processes that use it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use klog::unstable::io::{EntryKind, FileOperation, FileWatch, Volume, WatchedFs};
use klog::{Error, FileSystem, SimFs};
use parking_lot::Mutex;

use super::gate::Gate;
use super::trace;

/// The two log directories and the backup.
pub(super) const VOLUMES: [&str; 3] = ["/a", "/b", "/backup"];
pub(super) const BACKUP: usize = 2;
pub(super) const SMALL_DISK_BYTES: u64 = 24_000;
/// Small blocks scale the reserve and the headroom down to these disks.
const BLOCK_BYTES: u64 = 128;
/// The reserve under a limit and on a small disk. It holds the offsets log twice, as its compaction needs.
const RESERVE_BYTES: u64 = 32 * BLOCK_BYTES;
/// The lowest limit that such blocks allow.
pub(super) const DIR_LIMIT_BYTES: u64 = 256 * BLOCK_BYTES;
/// A process that makes more file system calls in one operation is stuck.
const CALLS_MAX: u64 = 100_000;

/// A process, as the file system sees it.
#[derive(Debug, Default)]
pub(super) struct Process {
    /// Names it in the trace.
    id: u64,
    is_dead: AtomicBool,
    lacks_descriptors: AtomicBool,
    calls: AtomicU64,
    gate: Mutex<Option<Arc<Gate>>>,
    meter: Mutex<Option<Meter>>,
}

/// Measures the log directories whenever they may be about to shrink.
#[derive(Debug)]
struct Meter {
    disk: SimFs,
    block_bytes: u64,
    has_grown: [bool; 2],
    peaks: [u64; 2],
}

impl Meter {
    fn before(&mut self, operation: FileOperation, path: &Path) {
        use FileOperation::{Remove, Rename, SetLen, Write};
        let dir = usize::from(path.starts_with(VOLUMES[1]));
        if matches!(operation, Remove | Rename | SetLen) && std::mem::take(&mut self.has_grown[dir])
        {
            let bytes = self
                .disk
                .disk_usage(Path::new(VOLUMES[dir]), self.block_bytes);
            self.peaks[dir] = self.peaks[dir].max(bytes);
        }
        self.has_grown[dir] |= matches!(operation, Write | SetLen);
    }
}

impl Process {
    /// Makes all its further calls fail without an effect.
    pub(super) fn kill(&self) {
        self.is_dead.store(true, SeqCst);
    }

    pub(super) fn is_dead(&self) -> bool {
        self.is_dead.load(SeqCst)
    }

    pub(super) fn lacks_descriptors(&self) -> bool {
        self.lacks_descriptors.load(SeqCst)
    }

    pub(super) fn set_lacks_descriptors(&self, lacks: bool) {
        self.lacks_descriptors.store(lacks, SeqCst);
    }

    pub(super) fn set_gate(&self, gate: Option<Arc<Gate>>) {
        *self.gate.lock() = gate;
    }

    /// The most bytes that each log directory has had since this was last asked. See [`Machine::measure`].
    pub(super) fn take_peaks(&self) -> [u64; 2] {
        self.meter
            .lock()
            .as_mut()
            .map_or([0; 2], |meter| std::mem::take(&mut meter.peaks))
    }

    /// Whether it has made too many calls since this was last asked.
    pub(super) fn take_is_stuck(&self) -> bool {
        self.calls.swap(0, SeqCst) > CALLS_MAX
    }
}

impl FileWatch for Process {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        use FileOperation::{List, Lock, Open, SyncDir};
        let gate = self.gate.lock().clone();
        if let Some(gate) = gate {
            gate.pass(operation);
        }
        let errno = if self.is_dead() || self.calls.fetch_add(1, SeqCst) > CALLS_MAX {
            libc::EIO
        } else if self.lacks_descriptors() && matches!(operation, Open | List | Lock | SyncDir) {
            libc::EMFILE
        } else {
            0
        };
        let (id, name) = (self.id, path.display());
        trace::line(format_args!("    {id}: {operation:?} {name} {errno}"));
        if errno == 0 {
            if let Some(meter) = &mut *self.meter.lock() {
                meter.before(operation, path);
            }
            return Ok(());
        }
        let error = std::io::Error::from_raw_os_error(errno);
        Err(Error::from_io(operation.name(), path, &error))
    }
}

pub(super) struct Machine {
    pub(super) disk: SimFs,
    block_bytes: u64,
    size: u64,
    capacities: [u64; 3],
    /// The size that each volume must have, given what it has held. A missing part of its reserve counts as free.
    floors: [u64; 3],
    failed_syncs: usize,
    /// The writes that the disk had refused when this step began.
    refused_writes: u64,
    spawned: AtomicU64,
}

impl Machine {
    /// A machine whose volumes have `size` bytes each.
    pub(super) fn new(size: u64, is_full_size: bool) -> Self {
        let disk = SimFs::new();
        for volume in VOLUMES {
            disk.create_dir(Path::new(volume)).unwrap();
        }
        disk.sync_all();
        let mut machine = Self {
            disk,
            block_bytes: if is_full_size { 4096 } else { BLOCK_BYTES },
            size,
            capacities: [size; 3],
            floors: [0; 3],
            failed_syncs: 0,
            refused_writes: 0,
            spawned: AtomicU64::new(0),
        };
        machine.apply_capacities();
        machine
    }

    /// Starts a process, and returns the file system that it uses.
    pub(super) fn spawn(&self) -> (Arc<Process>, Arc<dyn FileSystem>) {
        let process = Arc::new(Process {
            id: self.spawned.fetch_add(1, SeqCst),
            ..Process::default()
        });
        let fs = WatchedFs::new(Arc::new(self.disk.clone()), process.clone());
        (process, Arc::new(fs))
    }

    /// Continues on what a power cut has left.
    pub(super) fn boot(&mut self, disk: SimFs) {
        let reserve = |disk: &SimFs, volume: &str| {
            let found = disk.files_below(&Path::new(volume).join("klog.reserve"));
            found.first().map_or(0, |(_, bytes)| bytes.len() as u64)
        };
        for (floor, volume) in self.floors.iter_mut().zip(VOLUMES) {
            let lost = reserve(&self.disk, volume).saturating_sub(reserve(&disk, volume));
            *floor = (disk.bytes_used_below(Path::new(volume)) + lost).max(*floor);
        }
        self.disk = disk;
        self.failed_syncs = 0;
        self.refused_writes = 0;
        self.apply_capacities();
    }

    pub(super) fn begin_step(&mut self) {
        self.refused_writes = self.disk.refused_writes();
        self.apply_capacities();
    }

    /// Whether a write of this step has met a full volume.
    pub(super) fn was_full(&self) -> bool {
        self.disk.refused_writes() > self.refused_writes
    }

    /// Whether a volume has its whole reserve.
    pub(super) fn has_reserve(&self, volume: usize) -> bool {
        self.disk
            .bytes_used_below(&Path::new(VOLUMES[volume]).join("klog.reserve"))
            >= RESERVE_BYTES
    }

    /// Whether a sync has failed since this was last asked.
    pub(super) fn take_has_failed_sync(&mut self) -> bool {
        let count = self.disk.failed_syncs().len();
        std::mem::replace(&mut self.failed_syncs, count) < count
    }

    /// Whether `error` reports a sync that has failed in an earlier step, when a file was closed to free its descriptor.
    pub(super) fn is_earlier_sync(&self, error: &Error) -> bool {
        let failed = self.disk.failed_syncs().split_off(self.failed_syncs);
        let is_named = |path: &PathBuf| {
            error
                .message()
                .contains(&format!("cannot sync {}", path.display()))
        };
        failed.iter().any(is_named)
    }

    pub(super) fn bytes_used(&self, volume: usize) -> u64 {
        self.disk.bytes_used_below(Path::new(VOLUMES[volume]))
    }

    /// The bytes of the files that have a name in a volume, in whole blocks.
    pub(super) fn du(&self, volume: usize) -> u64 {
        self.disk
            .disk_usage(Path::new(VOLUMES[volume]), self.block_bytes)
    }

    /// Records the peaks of [`Self::du`] inside the calls of a process.
    pub(super) fn measure(&self, process: &Process) {
        *process.meter.lock() = Some(Meter {
            disk: self.disk.clone(),
            block_bytes: self.block_bytes,
            has_grown: [false; 2],
            peaks: [0; 2],
        });
    }

    /// As [`Self::du`], as the limit counts: an empty file takes a block, a directory three, and the reserve is always there.
    pub(super) fn counted(&self, volume: usize) -> u64 {
        let dir = Path::new(VOLUMES[volume]);
        let files = self.disk.files_below(dir);
        let own = files
            .iter()
            .filter(|(path, _)| !path.ends_with("klog.reserve"));
        let blocks = own.map(|(_, bytes)| (bytes.len() as u64).max(1).div_ceil(BLOCK_BYTES));
        let parents = files.iter().filter_map(|(path, _)| path.parent());
        let dirs: BTreeSet<_> = parents.filter(|parent| *parent != dir).collect();
        (blocks.sum::<u64>() + 3 * dirs.len() as u64) * BLOCK_BYTES + RESERVE_BYTES
    }

    /// An operator restores to a volume that also has space for the reserve.
    pub(super) fn fit_reserve(&mut self, volume: usize) {
        let needed = self.bytes_used(volume) + RESERVE_BYTES;
        self.floors[volume] = self.floors[volume].max(needed);
        self.apply_capacities();
    }

    pub(super) fn trace_files(&self) {
        if trace::is_on() {
            for (path, bytes) in self.disk.files_below(Path::new("/")) {
                trace::line(format_args!("  {} {}", path.display(), bytes.len()));
            }
        }
    }

    /// Lets another program take the free space of a volume.
    pub(super) fn fill(&mut self, volume: usize) {
        self.capacities[volume] = self.capacities[volume].min(self.bytes_used(volume));
        self.apply_capacities();
    }

    pub(super) fn free(&mut self) {
        self.capacities = [self.size; 3];
        self.apply_capacities();
    }

    /// Replaces the volumes with ones that never fill.
    pub(super) fn enlarge(&mut self) {
        self.size = u64::MAX;
        self.free();
    }

    /// Whether a write may fail for lack of space.
    pub(super) fn is_limited(&self) -> bool {
        self.capacities != [u64::MAX; 3]
    }

    /// Runs an operator's work on volumes without a limit.
    pub(super) fn with_space<T>(&mut self, work: impl FnOnce() -> T) -> T {
        for volume in VOLUMES {
            self.disk.set_capacity_below(Path::new(volume), u64::MAX);
        }
        let result = work();
        self.apply_capacities();
        result
    }

    /// The disk counts the holes of a preallocated segment as used, without checking for space. A volume therefore holds at
    /// least what is in use, or such a segment would take the space of the reserve.
    pub(super) fn apply_capacities(&mut self) {
        self.disk.set_volume(Volume {
            // klog reserves at most an eighth of a volume, and commits do not shrink with the blocks.
            bytes: self.size.max(8 * RESERVE_BYTES),
            block_bytes: self.block_bytes,
        });
        for (at, (volume, capacity)) in VOLUMES.iter().zip(self.capacities).enumerate() {
            let capacity = match capacity {
                u64::MAX => capacity,
                _ if capacity < self.size => capacity.max(self.bytes_used(at)),
                _ => {
                    self.floors[at] = self.floors[at].max(self.bytes_used(at));
                    capacity.max(self.floors[at])
                }
            };
            self.disk.set_capacity_below(Path::new(volume), capacity);
        }
    }
}

/// Durably removes everything in a directory.
pub(super) fn clear(disk: &SimFs, dir: &Path) {
    for entry in disk.list(dir).unwrap() {
        let path = dir.join(entry.name);
        if entry.kind == EntryKind::Dir {
            clear(disk, &path);
            disk.remove_dir(&path).unwrap();
        } else {
            disk.remove_file(&path).unwrap();
        }
    }
    disk.sync_dir(dir).unwrap();
}
