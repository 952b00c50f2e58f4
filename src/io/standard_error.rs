//! The one place where the library prints a warning. That must neither stall the host nor end it.

use std::fmt::Write;
use std::sync::atomic::{AtomicBool, Ordering};

use super::Stopwatch;

/// What a write to a pipe without a reader, to a file at its size limit, and from the background to a terminal raises.
const SIGNALS: [libc::c_int; 3] = [libc::SIGPIPE, libc::SIGXFSZ, libc::SIGTTOU];
/// How long a thread waits for another one that prints. A forked child may wait for a thread that it does not have.
const TURN_MS: u128 = 100;

/// Whether a thread is printing. Otherwise two could find the same free space, and the second would block.
static IS_PRINTING: AtomicBool = AtomicBool::new(false);

/// Replaces each control character by `\u00NN`, so that `text` can neither steer a terminal nor add a line to a log.
#[must_use]
pub fn without_controls(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            let _ = write!(plain, "\\u{:04x}", u32::from(character));
        } else {
            plain.push(character);
        }
    }
    plain
}

/// Writes a line to standard error with its control characters escaped, unless the stream is closed or full.
pub(crate) fn print_if_ready(line: &str) {
    let mut text = without_controls(line);
    // A pipe that is ready has space for this much.
    text.truncate(text.floor_char_boundary(libc::PIPE_BUF - 1));
    text.push('\n');
    let waiting = Stopwatch::start();
    while IS_PRINTING.swap(true, Ordering::Acquire) {
        if waiting.elapsed().as_millis() > TURN_MS {
            return;
        }
        std::thread::yield_now();
    }
    if super::process::poll(libc::STDERR_FILENO, libc::POLLOUT, 0) == libc::POLLOUT {
        write_without_signals(&text);
    }
    IS_PRINTING.store(false, Ordering::Release);
}

/// Blocks the signals in this thread during the write, and discards one that the write has raised.
fn write_without_signals(text: &str) {
    // SAFETY: zero is a valid signal set, every pointer is to a local value, and the length is that of `text`.
    unsafe {
        let [mut blocked, mut before, mut pending, mut raised]: [libc::sigset_t; 4] =
            std::mem::zeroed();
        for signal in SIGNALS {
            libc::sigaddset(&raw mut blocked, signal);
        }
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const blocked, &raw mut before);
        if libc::write(libc::STDERR_FILENO, text.as_ptr().cast(), text.len()) < 0 {
            libc::sigpending(&raw mut pending);
            for mut signal in SIGNALS {
                if libc::sigismember(&raw const pending, signal) == 1
                    && libc::sigismember(&raw const before, signal) == 0
                {
                    libc::sigaddset(&raw mut raised, signal);
                    libc::sigwait(&raw const raised, &raw mut signal);
                }
            }
        }
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const before, std::ptr::null_mut());
    }
}
