//! Unix stream sockets in a directory. They never block or raise a signal, and a forked child does not inherit them.

use std::collections::VecDeque;
use std::ffi::{CString, OsStr};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::descriptor::{self, Counted};
use super::fork::ParentOnlyFile;
use super::owner::change_owner;
use super::platform::{POLL_REPORTS_HANG_UP, SHUTDOWN_DISCARDS, checked};
use super::{Deadline, parent_of, restart};
use crate::error::{Error, Result};
use crate::io::sync::Mutex;

/// The longest path that the address of a socket holds on every platform.
const PATH_BYTES_MAX: usize = 103;
/// The least size of a socket's buffers. Linux starts with more. With the 8 KiB of macOS, a megabyte would take 128 turns.
const BUFFER_BYTES: libc::c_int = 192 << 10;
/// More than a socket's buffer holds.
const UNREAD_BYTES_MAX: u64 = 1 << 20;

type AddressCall =
    unsafe extern "C" fn(libc::c_int, *const libc::sockaddr, libc::socklen_t) -> libc::c_int;

#[derive(Debug)]
pub(crate) struct Socket {
    file: ParentOnlyFile,
    /// With [`SHUTDOWN_DISCARDS`], the bytes that were unread at the shutdown. Reads lock it, so that they stay in order.
    unread: Mutex<VecDeque<u8>>,
    _counted: Counted,
}

impl Socket {
    /// Creates a socket, or accepts one from `listener`.
    fn open(listener: Option<RawFd>) -> io::Result<Self> {
        let file = ParentOnlyFile::open(|| {
            // SAFETY: the descriptor is new and has no other owner.
            let fd = unsafe { OwnedFd::from_raw_fd(restart::raw(|| new_descriptor(listener))?) };
            for (command, flag) in [
                (libc::F_SETFD, libc::FD_CLOEXEC),
                (libc::F_SETFL, libc::O_NONBLOCK),
            ] {
                // SAFETY: the descriptor is open, and the commands take an integer.
                checked(unsafe { libc::fcntl(fd.as_raw_fd(), command, flag) })?;
            }
            descriptor::above_standard(fd).map(File::from)
        })?;
        for option in [libc::SO_SNDBUF, libc::SO_RCVBUF] {
            // A small buffer is only slower.
            let _ = enlarge_buffer(file.as_raw_fd(), option);
        }
        Ok(Self {
            file,
            unread: Mutex::default(),
            _counted: Counted::new(),
        })
    }

    /// Listens at `path`. Only users who may write both its directory and the file `like` can connect.
    pub(crate) fn listen(path: &Path, like: &Path) -> Result<Self> {
        let listen = || {
            let (socket, like, dir) = (
                Self::open(None)?,
                restart::stat(like)?,
                restart::stat(parent_of(path).unwrap_or(path))?,
            );
            let in_dir = if like.gid() == dir.gid() || dir.mode() & 0o002 != 0 {
                dir.mode()
            } else {
                0
            };
            let mut mode = 0o600 | like.mode() & in_dir & 0o022;
            // Linux creates the file with this mode.
            let _ = socket
                .file
                .set_permissions(fs::Permissions::from_mode(mode));
            socket.call_at(path, libc::bind)?;
            let bound = restart::lstat(path)?;
            let give_to = |uid| change_owner(&bound, uid, like.gid(), |u, g| lchown(path, u, g));
            let _ = give_to(like.uid()).or_else(|_| give_to(bound.uid()));
            let created = restart::lstat(path)?;
            if created.gid() != like.gid() {
                mode &= !0o020;
            }
            if created.mode() & 0o022 != mode & 0o022 {
                set_mode(path, mode).or_else(|e| {
                    if created.mode() & 0o022 & !mode == 0 {
                        Ok(())
                    } else {
                        Err(e)
                    }
                })?;
            }
            // SAFETY: the descriptor is open.
            checked(unsafe { libc::listen(socket.raw_fd(), libc::SOMAXCONN) }).map(|_| socket)
        };
        listen().map_err(|e| Error::from_io("listen at", path, &e))
    }

    /// Fails with EROFS through a read-only mount, which the kernel does not check for a socket.
    pub(crate) fn connect(path: &Path) -> Result<Self> {
        let connected = check_mount(path)
            .and_then(|()| Self::open(None))
            .and_then(|socket| socket.call_at(path, libc::connect).map(|()| socket));
        connected.map_err(|e| Error::from_io("connect to", path, &e))
    }

    pub(crate) fn accept(&self) -> io::Result<Self> {
        Self::open(Some(self.raw_fd()))
    }

    /// Binds or connects. A long path is reached through `/proc`, or else through a temporary link.
    fn call_at(&self, path: &Path, call: AddressCall) -> io::Result<()> {
        let (true, Some(dir), Some(name)) = (
            path.as_os_str().len() > PATH_BYTES_MAX,
            path.parent(),
            path.file_name(),
        ) else {
            return self.call_at_short(path, call);
        };
        let opened = descriptor::open(None, dir, libc::O_RDONLY)?;
        let alias = Path::new("/proc/self/fd").join(opened.as_raw_fd().to_string());
        if restart::stat(&alias).is_ok() {
            return self.call_at_short(&alias.join(name), call);
        }
        let alias = link_to(dir, name, &[&std::env::temp_dir(), Path::new("/tmp")])?;
        let outcome = self.call_at_short(&alias.join(name), call);
        restart::remove_file(&alias).and(outcome)
    }

    #[allow(clippy::cast_possible_truncation, reason = "the constants are small")]
    fn call_at_short(&self, path: &Path, call: AddressCall) -> io::Result<()> {
        if path.as_os_str().len() > PATH_BYTES_MAX {
            return Err(io::Error::from_raw_os_error(libc::ENAMETOOLONG));
        }
        // SAFETY: all fields are integers, for which zero is valid.
        let mut address: libc::sockaddr_un = unsafe { std::mem::zeroed() };
        address.sun_family = libc::AF_UNIX as libc::sa_family_t;
        for (place, byte) in address.sun_path.iter_mut().zip(path.as_os_str().as_bytes()) {
            *place = libc::c_char::from_ne_bytes([*byte]);
        }
        let len = size_of_val(&address) as libc::socklen_t;
        // SAFETY: the descriptor is open, and the address has the given size and a final NUL.
        let attempt = || unsafe { call(self.raw_fd(), (&raw const address).cast(), len) };
        let is_connected = |e: &io::Error| e.raw_os_error() == Some(libc::EISCONN);
        restart::once(|| checked(attempt()).map(drop), is_connected)
    }

    /// Returns how many bytes were read, which may be 0, or `None` once the connection has ended.
    pub(crate) fn read(&self, buffer: &mut [u8]) -> Option<usize> {
        let mut unread = SHUTDOWN_DISCARDS.then(|| self.unread.lock());
        let outcome = match &mut unread {
            Some(unread) if !unread.is_empty() => unread.read(buffer),
            _ => (&*self.file).read(buffer),
        };
        match outcome {
            Ok(0) => None,
            outcome => transferred(outcome),
        }
    }

    /// As [`Self::read`], for writing.
    pub(crate) fn write(&self, bytes: &[u8]) -> Option<usize> {
        // SAFETY: the descriptor is open, and the bytes outlive the call.
        let sent = unsafe {
            libc::send(
                self.raw_fd(),
                bytes.as_ptr().cast(),
                bytes.len(),
                libc::MSG_NOSIGNAL,
            )
        };
        transferred(checked(sent).map(isize::unsigned_abs))
    }

    /// Ends the connection, also for threads that poll it. What has arrived can still be read.
    pub(crate) fn shut_down(&self) {
        let mut unread = SHUTDOWN_DISCARDS.then(|| self.unread.lock());
        if let Some(unread) = &mut unread {
            // It ends with an error at the first read that would block. The limit is for a peer that keeps writing.
            let mut arrived = Vec::new();
            let _ = (&*self.file)
                .take(UNREAD_BYTES_MAX)
                .read_to_end(&mut arrived);
            unread.extend(arrived);
        }
        // SAFETY: the descriptor is open.
        unsafe { libc::shutdown(self.raw_fd(), libc::SHUT_RDWR) };
    }

    /// Whether the other side has ended the connection, even if some of its bytes are still unread.
    pub(crate) fn is_hung_up(&self) -> bool {
        let mut interests = [Interest::new(self.raw_fd(), true, false)];
        poll(&mut interests, Deadline::AT_ONCE);
        interests[0].0.revents & libc::POLLHUP != 0
    }

    pub(crate) fn raw_fd(&self) -> RawFd {
        self.file.as_raw_fd()
    }
}

#[allow(clippy::cast_possible_truncation, reason = "the size of an integer")]
const OPTION_BYTES: libc::socklen_t = size_of::<libc::c_int>() as libc::socklen_t;

/// `option` is `SO_SNDBUF` or `SO_RCVBUF`.
fn buffer_bytes(fd: RawFd, option: libc::c_int) -> io::Result<libc::c_int> {
    let (mut bytes, mut len): (libc::c_int, _) = (0, OPTION_BYTES);
    // SAFETY: the descriptor is open, and the value has the given size.
    checked(unsafe {
        libc::getsockopt(
            fd,
            libc::SOL_SOCKET,
            option,
            (&raw mut bytes).cast(),
            &raw mut len,
        )
    })?;
    Ok(bytes)
}

fn set_buffer_bytes(fd: RawFd, option: libc::c_int, bytes: libc::c_int) -> io::Result<()> {
    // SAFETY: the descriptor is open, and the value has the given size.
    checked(unsafe {
        libc::setsockopt(
            fd,
            libc::SOL_SOCKET,
            option,
            (&raw const bytes).cast(),
            OPTION_BYTES,
        )
    })
    .map(drop)
}

fn enlarge_buffer(fd: RawFd, option: libc::c_int) -> io::Result<()> {
    if buffer_bytes(fd, option)? >= BUFFER_BYTES {
        return Ok(());
    }
    set_buffer_bytes(fd, option, BUFFER_BYTES)
}

fn check_mount(path: &Path) -> io::Result<()> {
    let volume = parent_of(path).and_then(super::host::statvfs);
    if volume.is_some_and(|volume| volume.f_flag & libc::ST_RDONLY != 0) {
        return Err(io::Error::from_raw_os_error(libc::EROFS));
    }
    Ok(())
}

fn new_descriptor(listener: Option<RawFd>) -> RawFd {
    let (address, len) = (std::ptr::null_mut(), std::ptr::null_mut());
    // SAFETY: the listener is open, and no address is requested.
    unsafe {
        match listener {
            #[cfg(target_os = "macos")]
            Some(listener) => libc::accept(listener, address, len),
            #[cfg(target_os = "macos")]
            None => libc::socket(libc::AF_UNIX, libc::SOCK_STREAM, 0),
            #[cfg(not(target_os = "macos"))]
            Some(listener) => libc::accept4(listener, address, len, libc::SOCK_CLOEXEC),
            #[cfg(not(target_os = "macos"))]
            None => libc::socket(libc::AF_UNIX, libc::SOCK_STREAM | libc::SOCK_CLOEXEC, 0),
        }
    }
}

/// Does not follow a link, with which the directory's user may have replaced the name.
#[allow(clippy::cast_possible_truncation, reason = "a mode has 12 bits")]
fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    let name = CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: the name is NUL-terminated.
    restart::raw(|| unsafe {
        libc::fchmodat(
            libc::AT_FDCWD,
            name.as_ptr(),
            mode as libc::mode_t,
            libc::AT_SYMLINK_NOFOLLOW,
        )
    })
    .map(drop)
}

fn transferred(outcome: io::Result<usize>) -> Option<usize> {
    match outcome {
        Err(e)
            if matches!(
                e.kind(),
                io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
            ) =>
        {
            Some(0)
        }
        outcome => outcome.ok(),
    }
}

/// One descriptor of a [`poll`].
#[repr(transparent)]
pub(crate) struct Interest(libc::pollfd);

impl Interest {
    pub(crate) const REPORTS_HANG_UP: bool = POLL_REPORTS_HANG_UP;

    pub(crate) fn new(fd: RawFd, reads: bool, writes: bool) -> Self {
        let events = if reads { libc::POLLIN } else { 0 } | if writes { libc::POLLOUT } else { 0 };
        Self(libc::pollfd {
            fd: if events == 0 { -1 } else { fd },
            events,
            revents: 0,
        })
    }

    /// Waits only for the end of a connection. That requires [`Self::REPORTS_HANG_UP`].
    pub(crate) fn in_hang_up(fd: RawFd) -> Self {
        Self(libc::pollfd {
            fd,
            events: 0,
            revents: 0,
        })
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.0.revents != 0
    }
}

/// Waits until a descriptor is ready or has failed. It may return early.
#[allow(clippy::cast_possible_truncation, reason = "connections are limited")]
pub(crate) fn poll(all: &mut [Interest], deadline: Deadline) {
    let ms = deadline.left().map_or(-1, |left| {
        left.as_micros()
            .div_ceil(1000)
            .try_into()
            .unwrap_or(libc::c_int::MAX)
    });
    // SAFETY: the entries have the layout of `pollfd`, and outlive the call.
    unsafe { libc::poll(all.as_mut_ptr().cast(), all.len() as libc::nfds_t, ms) };
}

/// Links to `dir` from the first of the `places` that takes the link, and leaves room for a socket `name` behind it.
///
/// Any failure is ENAMETOOLONG, because a caller would take ENOENT for a socket that nobody listens on yet.
fn link_to(dir: &Path, name: &OsStr, places: &[&Path]) -> io::Result<PathBuf> {
    let random = getrandom::u64().map_err(|e| io::Error::other(e.to_string()))?;
    let links = places
        .iter()
        .map(|place| place.join(format!("klog-{random:x}")));
    let mut short = links.filter(|link| link.join(name).as_os_str().len() <= PATH_BYTES_MAX);
    short
        .find(|link| {
            restart::once(
                || symlink(dir, link),
                |e| e.kind() == io::ErrorKind::AlreadyExists,
            )
            .is_ok()
        })
        .ok_or_else(|| io::Error::from_raw_os_error(libc::ENAMETOOLONG))
}

/// Polls without sleeping for a moment first. Waking a thread takes longer than a quick request does.
#[derive(Debug, Default)]
pub(crate) struct EagerPoll {
    /// How many polls sleep at once, because spinning was in vain. It doubles each time.
    rest: u32,
    last_rest: u32,
}

impl EagerPoll {
    const SPIN: Duration = Duration::from_micros(60);
    const REST_MAX: u32 = 128;

    /// As [`poll`].
    pub(crate) fn poll(&mut self, all: &mut [Interest], deadline: Deadline) {
        if self.rest == 0 {
            let until = deadline.or_earlier(Deadline::within(Self::SPIN));
            while !until.has_passed() {
                poll(all, Deadline::AT_ONCE);
                if all.iter().any(Interest::is_ready) {
                    self.last_rest /= 2;
                    return;
                }
            }
            self.last_rest = (2 * self.last_rest).clamp(1, Self::REST_MAX);
            self.rest = self.last_rest;
        } else {
            self.rest -= 1;
        }
        poll(all, deadline);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_avoids_places_that_are_missing_or_too_long() {
        let root = tempfile::tempdir_in("/tmp").unwrap();
        let (missing, long) = (
            root.path().join("missing"),
            root.path().join("x".repeat(80)),
        );
        fs::create_dir(&long).unwrap();
        let link = |places: &[&Path]| link_to(&long, OsStr::new("socket"), places);
        assert_eq!(
            link(&[&missing, &long]).unwrap_err().raw_os_error(),
            Some(libc::ENAMETOOLONG)
        );
        let made = link(&[&missing, &long, root.path()]).unwrap();
        assert_eq!(
            (made.parent(), fs::read_link(&made).unwrap()),
            (Some(root.path()), long)
        );
    }

    #[test]
    fn a_small_buffer_is_enlarged() {
        let fd = Socket::open(None).unwrap();
        for option in [libc::SO_SNDBUF, libc::SO_RCVBUF] {
            set_buffer_bytes(fd.raw_fd(), option, 4096).unwrap();
            enlarge_buffer(fd.raw_fd(), option).unwrap();
            assert!(buffer_bytes(fd.raw_fd(), option).unwrap() >= BUFFER_BYTES);
        }
    }

    #[test]
    fn what_has_arrived_can_be_read_after_a_shutdown() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let listener = Socket::listen(&path, dir.path()).unwrap();
        let (client, server) = (Socket::connect(&path).unwrap(), listener.accept().unwrap());
        assert_eq!(server.write(b"reply"), Some(5));
        client.shut_down();
        client.shut_down();
        assert_eq!(client.unread.lock().is_empty(), !SHUTDOWN_DISCARDS);
        let mut buffer = [0; 5];
        assert_eq!(client.read(&mut buffer[..2]), Some(2));
        assert_eq!(client.read(&mut buffer[2..]), Some(3));
        assert_eq!((&buffer, client.read(&mut [0])), (b"reply", None));
    }
}
