//! Standard input with a deadline, so that `klog append` can write a batch while a pipe is idle.
//!
//! After a signal nothing more is read. What was read is still returned, and then an error, because the last line may be incomplete.

use std::io::{BufRead, Cursor, ErrorKind, Read, Result};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use klog::{Clock, SystemClock};

use crate::signals;

const CHUNK_BYTES: usize = 64 << 10;
/// Input is short if it ends within this time and this size.
const SHORT_MS: i64 = 500;
const SHORT_BYTES: usize = 8 << 20;
/// How often an idle input is checked for a signal.
const SIGNAL_POLL_MS: i32 = 100;

pub(crate) struct Input {
    /// On the monotonic clock, in ms. A read that would wait beyond it fails with `TimedOut`, and may be repeated.
    pub(crate) deadline: Option<i64>,
    chunks: Receiver<Result<Vec<u8>>>,
    chunk: Cursor<Vec<u8>>,
}

impl Input {
    /// Starts the thread that reads standard input.
    pub(crate) fn open() -> Result<Self> {
        let (sender, chunks) = sync_channel(2);
        std::thread::Builder::new().spawn(move || {
            let mut buffer = vec![0; CHUNK_BYTES];
            while wait_for_input() {
                let chunk = match std::io::stdin().read(&mut buffer) {
                    Ok(0) => return,
                    Err(e) if e.kind() == ErrorKind::Interrupted => continue,
                    Err(e) => return drop(sender.send(Err(std::io::Error::other(e)))),
                    Ok(len) => buffer[..len].to_vec(),
                };
                if sender.send(Ok(chunk)).is_err() {
                    return;
                }
            }
        })?;
        Ok(Self {
            deadline: None,
            chunks,
            chunk: Cursor::default(),
        })
    }

    /// Reads ahead to find out whether the input is short. Call it before the first read.
    pub(crate) fn is_short(&mut self) -> Result<bool> {
        let deadline = SystemClock.monotonic().0 + SHORT_MS;
        while self.chunk.get_ref().len() <= SHORT_BYTES && SystemClock.monotonic().0 < deadline {
            match self.chunks.recv_timeout(time_until(deadline)) {
                Ok(chunk) => self.chunk.get_mut().append(&mut chunk?),
                Err(end) => return Ok(end == RecvTimeoutError::Disconnected),
            }
        }
        Ok(false)
    }
}

/// Waits until a read of standard input would not block. Returns false after a signal.
fn wait_for_input() -> bool {
    let mut is_ready = false;
    while !is_ready && !signals::is_pending() {
        is_ready = klog::unstable::wait_for_input(SIGNAL_POLL_MS);
    }
    !signals::is_pending()
}

fn time_until(deadline: i64) -> Duration {
    let left = deadline - SystemClock.monotonic().0;
    Duration::from_millis(left.try_into().unwrap_or(0))
}

impl BufRead for Input {
    fn fill_buf(&mut self) -> Result<&[u8]> {
        if self.chunk.fill_buf()?.is_empty() {
            let timeout = self.deadline.map_or(Duration::MAX, time_until);
            match self.chunks.recv_timeout(timeout) {
                Ok(chunk) => self.chunk = Cursor::new(chunk?),
                Err(RecvTimeoutError::Timeout) => return Err(ErrorKind::TimedOut.into()),
                Err(RecvTimeoutError::Disconnected) if signals::is_pending() => {
                    return Err(ErrorKind::Other.into());
                }
                Err(RecvTimeoutError::Disconnected) => {}
            }
        }
        self.chunk.fill_buf()
    }

    fn consume(&mut self, amount: usize) {
        self.chunk.consume(amount);
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        self.fill_buf()?;
        self.chunk.read(buffer)
    }
}
