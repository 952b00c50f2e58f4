//! Waits for the reader of standard output, so that `klog cat --group` commits nothing that is still in a pipe or a socket.

use std::io::{Error, Result};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::sync::LazyLock;
use std::time::Duration;

use klog::unstable::{has_unread_output, is_output_broken, was_closed};

/// The pauses between two checks double from the first to the longest, because no system call waits for an empty pipe.
const FIRST_PAUSE: Duration = Duration::from_micros(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Pipe,
    /// Node's child processes get one in place of a pipe. Only Linux says what it holds.
    Socket,
    Closed,
    /// What is written to it counts as taken.
    Other,
}

static OUTPUT: LazyLock<Output> = LazyLock::new(|| {
    let Ok(stream) = std::io::stdout()
        .as_fd()
        .try_clone_to_owned()
        .map(std::fs::File::from)
    else {
        return Output::Closed;
    };
    match stream.metadata().map(|found| found.file_type()) {
        Ok(kind) if kind.is_fifo() => Output::Pipe,
        Ok(kind) if kind.is_socket() && cfg!(target_os = "linux") => Output::Socket,
        _ if was_closed(&stream) => Output::Closed,
        _ => Output::Other,
    }
});

/// Returns once the reader has taken all that was written. Fails with EPIPE if it has gone before that.
pub(super) fn wait_until_taken() -> Result<()> {
    let is_socket = match *OUTPUT {
        Output::Other => return Ok(()),
        Output::Closed => return Err(Error::from_raw_os_error(libc::EBADF)),
        output => output == Output::Socket,
    };
    let mut pause = FIRST_PAUSE;
    loop {
        // Before the count, because a reader may take the rest and then close its pipe.
        let was_broken = is_output_broken();
        let has_unread = has_unread_output(is_socket)?;
        // The close of a socket discards its unread bytes.
        if has_unread && was_broken || is_socket && is_output_broken() {
            return Err(Error::from_raw_os_error(libc::EPIPE));
        }
        if !has_unread {
            return Ok(());
        }
        std::thread::park_timeout(pause);
        pause = LONGEST_PAUSE.min(pause * 2);
    }
}
