//! The operating system's files, thin over std and libc.

use std::ffi::CString;
use std::fs;
use std::io::{Seek, SeekFrom};
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use once_cell::race::OnceBox;

use super::mapping::MAPPINGS;
use super::pin::{self, Pin, PinMemory, PinnedBytes};
use super::revoked::RevokedInChild;
use super::view_access::{Spare, ViewAccess};
use super::window::Window;
use super::{
    DirEntry, EntryKind, File, FileIdentity, FileLock, FileSystem, Mapping, OpenMode, Permissions,
    Stat, Volume, allocate_by_writing, descriptor, listing, lock, owner, platform, restart,
};
use crate::error::{Error, Result};
use crate::io::sync::Mutex;
use crate::types::{TimestampMs, to_usize};

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFs;

/// Linux's default read-ahead window. A smaller view gains nothing from a larger one.
const READ_AHEAD_BYTES: u64 = 128 * 1024;

#[derive(Debug)]
struct RealFile {
    file: RevokedInChild<fs::File>,
    /// The name at opening, for messages.
    path: Box<Path>,
    window: Mutex<Option<Box<Window>>>,
    /// The identity, which does not change while the file is open, and the spare. Allocated by the first pin.
    views: OnceBox<(FileIdentity, Arc<Spare>)>,
    _counted: descriptor::Counted,
}

pub(super) fn kind_of(metadata: &fs::Metadata) -> EntryKind {
    if metadata.is_file() {
        EntryKind::File
    } else if metadata.is_dir() {
        EntryKind::Dir
    } else {
        EntryKind::Other
    }
}

/// Milliseconds of a file time, cut as Java's `File.lastModified` cuts them.
fn modified_ms(metadata: &fs::Metadata) -> TimestampMs {
    TimestampMs(
        metadata
            .mtime()
            .saturating_mul(1000)
            .saturating_add(metadata.mtime_nsec() / 1_000_000),
    )
}

pub(super) fn identity_of(metadata: &fs::Metadata) -> FileIdentity {
    let born = platform::birth_time(metadata);
    let since = born.and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    FileIdentity {
        device: metadata.dev(),
        inode: metadata.ino(),
        born_ns: since.map_or(0, |since| since.as_nanos()),
    }
}

impl RealFile {
    /// Returns a descriptor for a view of `bytes` bytes.
    ///
    /// The descriptor has a file position of its own. If the file cannot be opened any more, for example because the process has dropped
    /// its privileges, it is a duplicate, which shares the position.
    fn open_again(&self, identity: FileIdentity, bytes: u64) -> Result<fs::File> {
        let open = |path: &Path| {
            let file = descriptor::open(None, path, libc::O_RDONLY).ok()?;
            let metadata = restart::fstat(&file).ok()?;
            (identity_of(&metadata) == identity).then_some(file)
        };
        // The file may have been renamed, replaced or removed since it was opened.
        let opened = open(&self.path).or_else(|| open(&platform::current_path(&self.file)?));
        let Some(file) = opened else {
            let duplicate = self.file.try_clone();
            return duplicate
                .map_err(|e| Error::from_io("duplicate the descriptor of", &self.path, &e));
        };
        // Read-ahead starts small for each new descriptor, so a consumer that catches up would wait for the disk twice as often.
        if bytes > READ_AHEAD_BYTES {
            platform::advise_sequential(&file);
        }
        Ok(file)
    }
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        let mut done = 0;
        while let Some(rest) = buf.get_mut(done..).filter(|rest| !rest.is_empty()) {
            match restart::call(|| self.file.read_at(rest, position + done as u64)) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(e) => return Err(Error::from_io("read", &self.path, &e).at_position(position)),
            }
        }
        Ok(done)
    }

    fn write_at(&self, buf: &[u8], position: u64) -> Result<()> {
        self.file
            .write_all_at(buf, position)
            .map_err(|e| Error::from_io("write", &self.path, &e).at_position(position))
    }

    fn write_mapped(&self, buf: &[u8], position: u64, last: Range<usize>) -> Result<()> {
        let mut window = self.window.lock();
        if window
            .get_or_insert_default()
            .write(&self.file, buf, position, last)
        {
            return Ok(());
        }
        self.write_at(buf, position)
    }

    fn len(&self) -> Result<u64> {
        let metadata =
            restart::fstat(&self.file).map_err(|e| Error::from_io("stat", &self.path, &e))?;
        if kind_of(&metadata) == EntryKind::Other {
            // A pipe has no length, and neither a position to read at.
            let error = std::io::Error::from_raw_os_error(libc::ESPIPE);
            return Err(Error::from_io("measure", &self.path, &error)
                .context("expected a regular file, found a pipe, a socket or a device"));
        }
        Ok(metadata.len())
    }

    /// Avoids `stat`, after which Linux records the exact time of the owner's next write, at the cost of a journal entry.
    fn refresh_len(&self) -> Result<u64> {
        // No read or write uses the descriptor's position.
        (&*self.file).seek(SeekFrom::End(0)).or_else(|_| self.len())
    }

    fn written_from(&self, position: u64) -> Result<Option<u64>> {
        restart::call(|| platform::next_data(&self.file, position))
            .map_err(|e| Error::from_io("seek in", &self.path, &e).at_position(position))
    }

    fn identity(&self) -> Result<FileIdentity> {
        let metadata = restart::fstat(&self.file);
        let metadata = metadata.map_err(|e| Error::from_io("stat", &self.path, &e))?;
        Ok(identity_of(&metadata))
    }

    fn set_len(&self, len: u64) -> Result<()> {
        *self.window.lock() = None;
        self.file
            .set_len(len)
            .map_err(|e| Error::from_io("resize", &self.path, &e).at_position(len))
    }

    fn sync(&self) -> Result<()> {
        // fdatasync: it covers the length, and nothing here depends on other metadata.
        platform::sync_data(&self.file).map_err(|e| Error::from_sync(&self.path, &e))
    }

    fn start_sync(&self) -> Result<()> {
        platform::start_write_back(&self.file).map_err(|e| Error::from_sync(&self.path, &e))
    }

    fn drop_cache(&self) -> Result<()> {
        if self.is_pinned_beyond(0)? {
            // The kernel keeps pages that a view has mapped. Writing them again makes the disk match them instead.
            let mut chunk = vec![0; 1 << 16];
            for position in (0..self.len()?).step_by(chunk.len()) {
                let read = self.read_at(&mut chunk, position)?;
                self.write_at(&chunk[..read], position)?;
            }
        }
        self.sync()?;
        restart::call(|| platform::drop_pages(&self.file))
            .map_err(|e| Error::from_io("drop the cached pages of", &self.path, &e))
    }

    fn map(&self, len: u64) -> Result<Option<Mapping>> {
        if len == 0 {
            return Ok(Some(Mapping::from_bytes(Vec::new())));
        }
        let Some(permit) = MAPPINGS.take() else {
            return Ok(None);
        };
        // SAFETY: the mapping is read-only and not longer than the file, which `map` requires of its caller. klog
        // itself never cuts a file that is mapped; readers check the length before they touch a mapping of a file that
        // another process may cut (HC42). The bytes are only ever read as plain bytes, so a concurrent change can give
        // wrong bytes, which checksums find, but no invalid value.
        let map = RevokedInChild::new(|| unsafe {
            memmap2::MmapOptions::new()
                .len(to_usize(len))
                .map(&*self.file)
        });
        map.map(|map| Some(Mapping::from_mmap(map, permit)))
            .map_err(|e| Error::from_io("map", &self.path, &e))
    }

    fn pin(&self, range: Range<u64>, memory: PinMemory) -> Result<PinnedBytes> {
        if range.is_empty() {
            return Ok(PinnedBytes::copied(Vec::new()));
        }
        // A forked child keeps this descriptor and the mapping, because a view is valid until it is closed.
        let (identity, spare) = self.views.get_or_try_init(|| {
            self.identity()
                .map(|identity| Box::new((identity, Arc::default())))
        })?;
        // Before the length is looked at: from now on nobody here cuts the file below the end.
        let pin = Pin::new(*identity, range.end);
        if self.refresh_len()? < range.end {
            return Err(pin::cut_by_another(range.end).in_file(&self.path));
        }
        let open = || self.open_again(*identity, range.end - range.start);
        let mut access = ViewAccess::take(spare, open)?;
        if memory == PinMemory::Mapped {
            // SAFETY: the file has the range, and the pin keeps klog from cutting it below its end.
            match unsafe { access.map(&self.file, &range) } {
                Ok(()) => return Ok(PinnedBytes::in_file(access, Vec::new(), range.start, pin)),
                Err(e) if e.raw_os_error() == Some(libc::ENOMEM) => {
                    return Err(Error::from_io("map", &self.path, &e));
                }
                // Not every file system has mappings.
                Err(_) => {}
            }
        }
        let copy = pin::read_range(self, range.clone())?;
        Ok(PinnedBytes::in_file(access, copy, range.start, pin))
    }

    fn is_pinned_beyond(&self, len: u64) -> Result<bool> {
        Ok(pin::is_pinned_beyond(self.identity()?, len))
    }

    fn is_unlinked(&self) -> bool {
        restart::fstat(&self.file).is_ok_and(|found| found.nlink() == 0)
    }

    fn raw_fd(&self) -> Option<RawFd> {
        Some(self.file.as_raw_fd())
    }
}

impl FileSystem for RealFs {
    fn uses_descriptors(&self) -> bool {
        true
    }

    fn volume(&self, dir: &Path) -> Option<Volume> {
        let found = super::host::statvfs(dir)?;
        #[allow(
            clippy::useless_conversion,
            reason = "the types differ between systems"
        )]
        let (blocks, unit) = (u64::from(found.f_blocks), u64::from(found.f_frsize));
        Some(Volume {
            // A file system without a size reports no blocks.
            bytes: Some(blocks.saturating_mul(unit))
                .filter(|bytes| *bytes > 0)
                .unwrap_or(u64::MAX),
            // ZFS and network file systems report a transfer size, but store small files in less.
            block_bytes: if (4096..=65_536).contains(&unit) {
                unit
            } else {
                4096
            },
        })
    }

    fn allocate(&self, path: &Path, len: u64) -> Result<()> {
        let fail = |e| Error::from_io("allocate", path, &e);
        if len > file_size_limit() {
            // The system call would also raise SIGXFSZ.
            return Err(fail(std::io::Error::from_raw_os_error(libc::EFBIG)));
        }
        let file = RealFile {
            file: RevokedInChild::new(|| owner::open_writable(path, libc::O_CREAT))
                .map_err(fail)?,
            path: path.into(),
            window: Mutex::default(),
            views: OnceBox::new(),
            _counted: descriptor::Counted::new(),
        };
        let held = file.len()?;
        if len < held || len == 0 {
            return file.set_len(len);
        }
        // XFS wants free space for the whole range, even for the part that has its blocks.
        let is_dense = restart::fstat(&file.file).map_err(fail)?.blocks() * 512 >= held;
        let start = if is_dense && held < len { held } else { 0 };
        match platform::allocate(&file.file, start..len) {
            Err(e) if e.raw_os_error() == Some(libc::EOPNOTSUPP) => allocate_by_writing(&file, len),
            allocated => allocated
                .map_err(fail)
                .inspect_err(|_| drop(file.set_len(held))),
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let file = RevokedInChild::new(|| match mode {
            OpenMode::Read => descriptor::open(None, path, libc::O_RDONLY),
            OpenMode::ReadWrite => owner::open_writable(path, 0),
            OpenMode::Create => owner::open_writable(path, libc::O_CREAT),
            OpenMode::Truncate | OpenMode::Repair => {
                // A temporary file that a crash has left may be shared with another generation of a backup, which must keep its content.
                if restart::lstat(path).is_ok_and(|found| found.is_file() && found.nlink() > 1) {
                    restart::remove_file(path)?;
                }
                owner::open_writable(path, libc::O_CREAT | libc::O_TRUNC)
            }
        })
        .map_err(|e| Error::from_io("open", path, &e))?;
        Ok(Arc::new(RealFile {
            file,
            path: path.into(),
            window: Mutex::default(),
            views: OnceBox::new(),
            _counted: descriptor::Counted::new(),
        }))
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        self.create_dir_with_mode(path, super::modes::FOR_ALL)
    }

    fn create_dir_with_mode(&self, path: &Path, mode: u32) -> Result<()> {
        match owner::create_dir(path, mode) {
            Err(e)
                if e.kind() == std::io::ErrorKind::AlreadyExists
                    && self
                        .stat(path)
                        .is_ok_and(|found| found.kind == EntryKind::Dir) =>
            {
                Ok(())
            }
            other => other.map_err(|e| Error::from_io("create directory", path, &e)),
        }
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        listing::entries(dir).map_err(|e| Error::from_io("list", dir, &e))
    }

    fn stat(&self, path: &Path) -> Result<Stat> {
        let metadata = restart::stat(path).map_err(|e| Error::from_io("stat", path, &e))?;
        Ok(Stat {
            kind: kind_of(&metadata),
            len: metadata.len(),
            // In units of 512 bytes, whatever the file system's own are.
            allocated: metadata.blocks() * 512,
            modified: modified_ms(&metadata),
            identity: identity_of(&metadata),
        })
    }

    fn canonicalize(&self, path: &Path) -> Result<PathBuf> {
        restart::call(|| fs::canonicalize(path)).map_err(|e| Error::from_io("resolve", path, &e))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        restart::rename(from, to).map_err(|e| {
            Error::from_io("rename", from, &e).context(format_args!("renaming to {}", to.display()))
        })
    }

    fn exchange(&self, one: &Path, other: &Path) -> Result<bool> {
        let name = |path: &Path| CString::new(path.as_os_str().as_bytes());
        let (Ok(first), Ok(second)) = (name(one), name(other)) else {
            return Ok(false);
        };
        let Err(error) = restart::exchange_by(|| platform::exchange(&first, &second), one) else {
            return Ok(true);
        };
        match error.raw_os_error() {
            // The file system, or the kernel, does not know how.
            Some(libc::EINVAL | libc::ENOSYS | libc::ENOTSUP | libc::EXDEV) => Ok(false),
            _ => Err(Error::from_io("exchange", one, &error)
                .context(format_args!("exchanging with {}", other.display()))),
        }
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        restart::remove_file(path).map_err(|e| Error::from_io("remove", path, &e))
    }

    fn remove_dir(&self, path: &Path) -> Result<()> {
        restart::remove_dir(path).map_err(|e| Error::from_io("remove directory", path, &e))
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        let file = fs::File::open(dir).map_err(|e| Error::from_io("open directory", dir, &e))?;
        platform::sync_all(&file).map_err(|e| Error::from_sync(dir, &e))
    }

    fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()> {
        let fail = |e: std::io::Error| Error::from_io("set the time of", path, &e);
        let file =
            RevokedInChild::new(|| descriptor::open(None, path, libc::O_RDONLY)).map_err(fail)?;
        let time = UNIX_EPOCH + Duration::from_millis(u64::try_from(time.0).unwrap_or(0));
        match restart::call(|| file.set_modified(time)).map_err(fail) {
            // The file then seems newer than it is, which can only delay its retention.
            Err(e) if e.is_refused_by_volume() => Ok(()),
            outcome => outcome,
        }
    }

    fn lock_existing(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        lock::existing(path).map_err(|e| Error::from_io("lock", path, &e))
    }

    fn is_locked(&self, path: &Path) -> Result<bool> {
        match lock::is_held(path) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(false),
            // An owner removes the file when it stops.
            Err(e) if e.kind() == std::io::ErrorKind::PermissionDenied => Ok(true),
            tested => tested.map_err(|e| Error::from_io("test the lock on", path, &e)),
        }
    }

    fn permissions(&self, path: &Path) -> Result<Option<Permissions>> {
        let metadata = restart::stat(path).map_err(|e| Error::from_io("stat", path, &e))?;
        Ok(Some(Permissions {
            mode: metadata.mode() & 0o7777,
            group: metadata.gid(),
        }))
    }

    fn link_count(&self, path: &Path) -> Result<u64> {
        let metadata = restart::stat(path).map_err(|e| Error::from_io("stat", path, &e))?;
        Ok(metadata.nlink())
    }

    fn set_mode(&self, path: &Path, mode: u32) -> Result<()> {
        // Never through a symbolic link, which another user may control.
        match descriptor::open(None, path, libc::O_RDONLY | libc::O_NOFOLLOW) {
            Err(e) if e.raw_os_error() == Some(libc::ELOOP) => Ok(()),
            opened => {
                opened.and_then(|file| file.set_permissions(fs::Permissions::from_mode(mode)))
            }
        }
        .map_err(|e| Error::from_io("set the permissions of", path, &e))
    }

    fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        lock::named(path)
    }
}

/// How many descriptors this process may have.
pub(super) fn descriptor_limit() -> u64 {
    // SAFETY: integers, for which zero is a value.
    let mut limit: libc::rlimit = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel writes into a struct of its own type.
    match unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } {
        0 => limit.rlim_cur,
        // What every system has by default.
        _ => 1024,
    }
}

/// Raises the soft limit on descriptors towards `wanted`, as far as the hard limit allows. It is never lowered.
pub(super) fn raise_descriptor_limit(wanted: u64) {
    // SAFETY: integers, for which zero is a value.
    let mut limit: libc::rlimit = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel writes into a struct of its own type.
    let is_known = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } == 0;
    if is_known && limit.rlim_cur < wanted {
        limit.rlim_cur = wanted.min(limit.rlim_max);
        // SAFETY: the kernel reads a struct of its own type. The caller checks the outcome by reading the limit.
        unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) };
    }
}

/// RLIMIT_FSIZE. A write beyond it raises SIGXFSZ.
pub(crate) fn file_size_limit() -> u64 {
    // SAFETY: integers, for which zero is a value.
    let mut limit: libc::rlimit = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel writes into a struct of its own type.
    match unsafe { libc::getrlimit(libc::RLIMIT_FSIZE, &raw mut limit) } {
        0 => limit.rlim_cur,
        _ => u64::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_excludes_another_owner_also_by_another_path_and_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("d");
        RealFs.create_dir(&path).unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let held = RealFs.lock(&path.join(".lock")).unwrap();
        assert!(held.is_some());
        assert!(RealFs.is_locked(&link.join(".lock")).unwrap());
        assert!(RealFs.lock(&path.join(".lock")).unwrap().is_none());
        assert!(RealFs.lock(&link.join(".lock")).unwrap().is_none());
        let holder = crate::io::Holder::of(&link.join(".lock"));
        assert_eq!(holder.unwrap().pid, std::process::id());
        drop(held);
        assert!(!path.join(".lock").exists());
        fs::write(path.join(".lock"), "").unwrap();
        assert!(!RealFs.is_locked(&path.join(".lock")).unwrap());
        assert!(RealFs.lock(&path.join(".lock")).unwrap().is_some());
    }

    #[test]
    fn the_real_and_the_simulated_disk_answer_alike() {
        let dir = tempfile::tempdir().unwrap();
        let sim = super::super::SimFs::new();
        let answers = |fs: &dyn FileSystem, root: &Path| -> Vec<String> {
            let mut said = Vec::new();
            let mut say = |what: &str, answer: Result<String>| {
                said.push(match answer {
                    Ok(text) => format!("{what}: {text}"),
                    Err(e) => format!("{what}: errno {:?}", e.os_errno()),
                });
            };
            let p = |name: &str| root.join(name);
            say(
                "no file",
                fs.open(&p("a"), OpenMode::Read).map(|_| String::new()),
            );
            say(
                "no dir",
                fs.open(&p("x/a"), OpenMode::Create).map(|_| String::new()),
            );
            say("mkdir", fs.create_dir(&p("d")).map(|()| String::new()));
            say(
                "mkdir again",
                fs.create_dir(&p("d")).map(|()| String::new()),
            );
            say(
                "open a directory",
                fs.open(&p("d"), OpenMode::ReadWrite).map(|_| String::new()),
            );
            let file = fs.open(&p("d/a"), OpenMode::Create).unwrap();
            say(
                "write with a gap",
                file.write_at(b"abc", 5).map(|()| String::new()),
            );
            say(
                "read",
                crate::io::read_file(fs, &p("d/a")).map(|c| format!("{c:?}")),
            );
            say(
                "remove a full directory",
                fs.remove_dir(&p("d")).map(|()| String::new()),
            );
            say(
                "rename",
                fs.rename(&p("d/a"), &p("d/b")).map(|()| String::new()),
            );
            say(
                "write under the new name",
                file.write_at(b"z", 0).map(|()| String::new()),
            );
            say(
                "read renamed",
                crate::io::read_file(fs, &p("d/b")).map(|c| format!("{c:?}")),
            );
            say(
                "rename nothing",
                fs.rename(&p("d/a"), &p("d/c")).map(|()| String::new()),
            );
            say("remove", fs.remove_file(&p("d/b")).map(|()| String::new()));
            say(
                "remove again",
                fs.remove_file(&p("d/b")).map(|()| String::new()),
            );
            say(
                "remove a directory as a file",
                // Linux refuses with EISDIR, and macOS with EPERM.
                match fs.remove_file(&p("d")) {
                    Err(e) if matches!(e.os_errno(), Some(libc::EISDIR | libc::EPERM)) => {
                        Ok("refused".to_owned())
                    }
                    other => other.map(|()| String::new()),
                },
            );
            say("list", fs.list(&p("d")).map(|l| format!("{l:?}")));
            say("rmdir", fs.remove_dir(&p("d")).map(|()| String::new()));
            said
        };
        assert_eq!(answers(&RealFs, dir.path()), answers(&sim, Path::new("/")));
    }

    #[test]
    fn a_mapping_shows_the_bytes_of_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealFs
            .open(&dir.path().join("a"), OpenMode::Create)
            .unwrap();
        assert!(file.map(0).unwrap().unwrap().is_empty());
        file.write_at(b"hello", 0).unwrap();
        assert_eq!(&*file.map(4).unwrap().unwrap(), b"hell");
    }
}
