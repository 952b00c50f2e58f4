//! Descriptors and mappings that a forked child loses, because they would keep the disk space of a deleted file in use.
//!
//! The child does not close or unmap them, but puts placeholders in their place. Their numbers and addresses thus stay taken, so
//! an inherited object cannot reach a file that the child opens later. An inherited object releases nothing when it is dropped.

use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use memmap2::{Mmap, MmapRaw};

use super::Deadline;
use super::fork::{forks, lock, watch_forks};
use super::platform::O_PATH;

/// A fork waits this long for other threads to finish opening or closing files. The child may keep the file of a slower call.
const FORK_WAIT: Duration = Duration::from_secs(1);

/// Locked by a thread that forks, so that no [`Change`] begins. It is locked before [`TABLE`].
static GATE: Mutex<()> = Mutex::new(());
/// The number of running [`Change`]s.
static CHANGES: AtomicUsize = AtomicUsize::new(0);
/// Never locked during I/O.
static TABLE: Mutex<Table> = Mutex::new(Table {
    slots: Vec::new(),
    free: Vec::new(),
});

/// What the kernel copies into a child.
#[derive(Clone, Copy)]
pub(super) enum Resource {
    Descriptor(RawFd),
    Mapping { address: usize, len: usize },
}

/// Owns one [`Resource`] until it is dropped.
pub(super) trait Revocable {
    fn resource(&self) -> Resource;
}

impl Revocable for File {
    fn resource(&self) -> Resource {
        Resource::Descriptor(self.as_raw_fd())
    }
}

impl Revocable for Mmap {
    fn resource(&self) -> Resource {
        Resource::Mapping {
            address: self.as_ptr().addr(),
            len: self.len(),
        }
    }
}

impl Revocable for MmapRaw {
    fn resource(&self) -> Resource {
        Resource::Mapping {
            address: self.as_ptr().addr(),
            len: self.len(),
        }
    }
}

/// Every entry is open or mapped: it is added after the resource is acquired, and removed before it is released.
struct Table {
    slots: Vec<Option<Resource>>,
    /// The indexes of the empty slots.
    free: Vec<usize>,
}

impl Table {
    fn insert(&mut self, resource: Resource) -> usize {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(resource);
        slot
    }

    fn remove(&mut self, slot: usize) {
        self.slots[slot] = None;
        self.free.push(slot);
    }
}

/// The time in which a resource may exist without an entry in the table. Any number run at once, and a fork waits for them.
struct Change(());

impl Change {
    fn begin() -> Self {
        let _no_fork = lock(&GATE);
        CHANGES.fetch_add(1, SeqCst);
        Self(())
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        CHANGES.fetch_sub(1, SeqCst);
    }
}

/// A file or a mapping that a forked child does not keep. There, reads and writes of the file fail, and the mapping shows zeros.
#[derive(Debug)]
pub(super) struct RevokedInChild<T> {
    value: ManuallyDrop<T>,
    slot: usize,
    forks: u64,
}

impl<T: Revocable> RevokedInChild<T> {
    /// Takes a resource that a child has been allowed to keep until now.
    pub(super) fn of(value: T) -> Self {
        let slot = lock(&TABLE).insert(value.resource());
        Self {
            value: ManuallyDrop::new(value),
            slot,
            forks: forks(),
        }
    }

    /// Runs `acquire`, which must not create or drop another value of this type.
    pub(super) fn new(acquire: impl FnOnce() -> io::Result<T>) -> io::Result<Self> {
        watch_forks();
        let _change = Change::begin();
        acquire().map(Self::of)
    }
}

impl<T> RevokedInChild<T> {
    /// Lets a forked child keep it again. It must not be revoked already.
    pub(super) fn into_inner(self) -> T {
        let mut this = ManuallyDrop::new(self);
        lock(&TABLE).remove(this.slot);
        // SAFETY: `this` is neither used nor dropped after this.
        unsafe { ManuallyDrop::take(&mut this.value) }
    }

    /// Whether this process is a forked child of the one that acquired it.
    #[inline]
    pub(super) fn is_revoked(&self) -> bool {
        self.forks != forks()
    }
}

impl<T> Deref for RevokedInChild<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> Drop for RevokedInChild<T> {
    fn drop(&mut self) {
        // The child may have closed all its descriptors, as a daemon does, and reused this number.
        if self.is_revoked() {
            return;
        }
        let _change = Change::begin();
        lock(&TABLE).remove(self.slot);
        // SAFETY: the value is not used after this.
        unsafe { ManuallyDrop::drop(&mut self.value) };
    }
}

/// Keeps the table complete and unchanged during a fork.
pub(super) struct Frozen {
    table: MutexGuard<'static, Table>,
    _gate: MutexGuard<'static, ()>,
}

impl Frozen {
    pub(super) fn new() -> Self {
        let gate = lock(&GATE);
        let deadline = Deadline::within(FORK_WAIT);
        while CHANGES.load(SeqCst) > 0 && !deadline.has_passed() {
            std::thread::sleep(Duration::from_micros(50));
        }
        Self {
            table: lock(&TABLE),
            _gate: gate,
        }
    }

    /// Replaces every resource with a placeholder. It runs in the child's fork handler, so it neither allocates nor frees memory.
    pub(super) fn revoke_all(mut self) {
        CHANGES.store(0, SeqCst);
        self.table.free.clear();
        let mut placeholder = None;
        for resource in self.table.slots.drain(..).flatten() {
            match resource {
                Resource::Descriptor(fd) => revoke_descriptor(fd, &mut placeholder),
                Resource::Mapping { address, len } => revoke_mapping(address, len),
            }
        }
    }
}

/// Makes `fd` a placeholder, on which reads and writes fail. `placeholder` is a descriptor that already is one.
fn revoke_descriptor(fd: RawFd, placeholder: &mut Option<RawFd>) {
    // SAFETY: the table's entry proves that `fd` is open, and the child has no other thread that could take the number.
    unsafe {
        if let Some(source) = *placeholder {
            libc::dup2(source, fd);
        } else {
            // Closing first leaves a free number even at the descriptor limit.
            libc::close(fd);
            let mut source = libc::open(c"/".as_ptr(), O_PATH);
            if source < 0 {
                // A sandbox may deny the root directory, but a socket needs no path.
                source = libc::socket(libc::AF_UNIX, libc::SOCK_DGRAM, 0);
            }
            if source != fd {
                libc::dup2(source, fd);
                libc::close(source);
            }
            *placeholder = Some(fd);
        }
        libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC);
    }
}

fn revoke_mapping(address: usize, len: usize) {
    let flags = libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANON;
    let address = std::ptr::without_provenance_mut(address);
    // SAFETY: the range is exactly one of klog's mappings, which start at a page boundary. It stays readable.
    unsafe { libc::mmap(address, len, libc::PROT_READ, flags, -1, 0) };
}
