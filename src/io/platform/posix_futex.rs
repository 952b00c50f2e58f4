//! A futex made of socket pairs. Unlike a condition variable, it can be woken in a signal handler.
//!
//! The process has a fixed number of channels, so sleeping threads cannot use up its descriptors. A futex has a channel to
//! itself while one is free. Otherwise it shares one, and the sleepers of the other futexes wake briefly with its own.

use std::io;
use std::os::fd::{AsRawFd, IntoRawFd};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicI32, AtomicPtr, AtomicU32, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::os::errno_location;
use super::posix::socket_pair;
use crate::io::Deadline;
use crate::io::descriptor::Counted;
use crate::io::fork::PerProcess;
use crate::io::real::descriptor_limit;
use crate::io::sync::Mutex;

/// The resolution of poll's timeout.
const TICK: Duration = Duration::from_millis(1);

static CHANNELS: PerProcess<Channels> = PerProcess::new();

struct Channels(Box<[Channel]>);

impl Default for Channels {
    /// With two descriptors each, the channels take a quarter of the process's limit. A woken pair closes a moment later.
    fn default() -> Self {
        let count = (descriptor_limit() / 8).clamp(1, 1024);
        Self((0..count).map(|_| Channel::default()).collect())
    }
}

impl Channels {
    fn least_used(&self) -> &Channel {
        let users = |channel: &&Channel| channel.users.load(SeqCst);
        let free = self.0.iter().find(|channel| users(channel) == 0);
        free.or_else(|| self.0.iter().min_by_key(users))
            .unwrap_or(&self.0[0])
    }
}

/// Sleepers poll one end of a socket pair, and waking shuts the other end down. The pair exists only while a thread sleeps.
#[derive(Debug, Default)]
struct Channel {
    /// How many futexes have sleepers here.
    users: AtomicUsize,
    reader: Mutex<Weak<Reader>>,
    /// The other end, or 0 for none. The thread that swaps it out owns it.
    writer: AtomicI32,
}

#[derive(Debug)]
struct Reader {
    socket: UnixStream,
    /// Both ends count against the budget of the descriptor pools.
    _counted: [Counted; 2],
}

impl Channel {
    /// Sleeps if `is_unchanged` holds. Returns whether it was woken, as opposed to a timeout or a signal.
    fn sleep(&self, is_unchanged: impl Fn() -> bool, timeout: Duration) -> bool {
        let reader = (timeout >= TICK).then(|| self.join().ok()).flatten();
        // The writer is published before this check, and a waker changes the value before it takes the writer.
        let is_woken = match &reader {
            _ if !is_unchanged() => true,
            Some(reader) => poll(&reader.socket, timeout),
            // Without descriptors the caller rechecks its condition every tick.
            None => {
                std::thread::sleep(timeout.min(TICK));
                false
            }
        };
        let current = self.reader.lock();
        drop(reader);
        if current.strong_count() == 0 {
            self.wake_all();
        }
        is_woken
    }

    /// Returns the end that sleepers poll, creating the pair if necessary.
    fn join(&self) -> io::Result<Arc<Reader>> {
        let mut current = self.reader.lock();
        if self.writer.load(SeqCst) != 0
            && let Some(reader) = current.upgrade()
        {
            return Ok(reader);
        }
        let (socket, writer) = socket_pair()?;
        let reader = Arc::new(Reader {
            socket,
            _counted: [Counted::new(), Counted::new()],
        });
        *current = Arc::downgrade(&reader);
        self.writer.store(writer.into_raw_fd(), SeqCst);
        Ok(reader)
    }

    fn wake_all(&self) {
        let writer = self.writer.swap(0, SeqCst);
        if writer != 0 {
            // Closing alone would wake nobody while a forked child holds a copy. A signal handler must preserve errno.
            // SAFETY: the swap made this thread the descriptor's only owner, and errno is thread-local.
            unsafe {
                let errno = *errno_location();
                libc::shutdown(writer, libc::SHUT_WR);
                libc::close(writer);
                *errno_location() = errno;
            }
        }
    }
}

/// Returns whether the socket became readable.
fn poll(reader: &UnixStream, timeout: Duration) -> bool {
    let mut entry = libc::pollfd {
        fd: reader.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    let ticks = timeout.as_nanos().div_ceil(TICK.as_nanos());
    // SAFETY: the one entry outlives the call.
    let ready = unsafe { libc::poll(&raw mut entry, 1, ticks.try_into().unwrap_or(i32::MAX)) };
    ready > 0 && entry.revents & libc::POLLNVAL == 0
}

/// Has the contract of its namesake in `linux_fast.rs`.
#[derive(Debug, Default)]
pub(crate) struct Futex {
    pub(crate) value: AtomicU32,
    sleepers: Mutex<usize>,
    /// The channel of all its sleepers, or null while there are none. It changes only under the lock of `sleepers`.
    channel: AtomicPtr<Channel>,
}

impl Futex {
    pub(crate) fn wait(&self, expected: u32, timeout: Option<Duration>) {
        self.wait_among(&CHANNELS, expected, Deadline::within_or_never(timeout));
    }

    fn wait_among(&self, channels: &'static Channels, expected: u32, deadline: Deadline) {
        let mut sleepers = self.sleepers.lock();
        let channel = self.channel().unwrap_or_else(|| {
            let chosen = channels.least_used();
            chosen.users.fetch_add(1, SeqCst);
            self.channel
                .store(std::ptr::from_ref(chosen).cast_mut(), SeqCst);
            chosen
        });
        *sleepers += 1;
        drop(sleepers);

        // The wake-up of another futex stays in here. A caller might react to it by waking others in turn.
        let is_unchanged = || self.value.load(SeqCst) == expected;
        while channel.sleep(is_unchanged, deadline.left().unwrap_or(Duration::MAX))
            && is_unchanged()
        {}

        let mut sleepers = self.sleepers.lock();
        *sleepers -= 1;
        if *sleepers == 0 {
            self.channel.store(std::ptr::null_mut(), SeqCst);
            channel.users.fetch_sub(1, SeqCst);
        }
    }

    fn channel(&self) -> Option<&'static Channel> {
        // SAFETY: the pointer is null or comes from a static reference.
        unsafe { self.channel.load(SeqCst).as_ref() }
    }

    /// The caller has changed the value.
    pub(crate) fn wake_all(&self) {
        if let Some(channel) = self.channel() {
            channel.wake_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn channels(count: usize) -> &'static Channels {
        let all = (0..count).map(|_| Channel::default()).collect();
        Box::leak(Box::new(Channels(all)))
    }

    fn wait_for_sleepers(channels: &Channels, count: usize) {
        let sleepers = |channel: &Channel| channel.reader.lock().strong_count();
        while channels.0.iter().map(sleepers).sum::<usize>() < count {
            std::thread::yield_now();
        }
    }

    fn wake(futex: &Futex) {
        futex.value.fetch_add(1, SeqCst);
        futex.wake_all();
    }

    #[test]
    fn one_wake_up_reaches_all_sleepers_while_a_copy_of_the_writer_is_open() {
        let (futex, channels) = (Futex::default(), channels(2));
        let channel = &channels.0[0];
        let _copy = std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| futex.wait_among(channels, 0, Deadline::NEVER));
            }
            wait_for_sleepers(channels, 8);
            // SAFETY: the descriptor stays open until the wake-up.
            let writer =
                unsafe { std::os::fd::BorrowedFd::borrow_raw(channel.writer.load(SeqCst)) };
            let copy = writer.try_clone_to_owned().unwrap();
            wake(&futex);
            copy
        });
        assert_eq!(channel.reader.lock().strong_count(), 0);
    }

    #[test]
    fn more_futexes_than_channels_each_wake_only_their_own_sleeper() {
        let (futexes, channels) = (<[Futex; 12]>::default(), channels(2));
        std::thread::scope(|scope| {
            let sleepers = futexes.each_ref().map(|futex| {
                scope.spawn(move || {
                    futex.wait_among(channels, 0, Deadline::NEVER);
                    futex.value.load(SeqCst)
                })
            });
            wait_for_sleepers(channels, futexes.len());
            for (futex, sleeper) in futexes.iter().zip(sleepers) {
                wake(futex);
                assert_eq!(sleeper.join().unwrap(), 1);
            }
        });
        assert!(channels.0.iter().all(|one| one.users.load(SeqCst) == 0));
    }

    #[test]
    fn a_timeout_leaves_no_descriptor_open() {
        let channels = channels(1);
        Futex::default().wait_among(channels, 0, Deadline::within(3 * TICK));
        assert_eq!(channels.0[0].writer.load(SeqCst), 0);
        assert_eq!(channels.0[0].reader.lock().strong_count(), 0);
    }
}
