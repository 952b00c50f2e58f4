//! Waits for the reader of standard output, so that `klog cat --group` commits nothing that is still in a pipe.

use std::io::{Error, Result};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::sync::LazyLock;
use std::time::Duration;

/// The pauses between two checks double from the first to the longest, because no system call waits for an empty pipe.
const FIRST_PAUSE: Duration = Duration::from_micros(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(20);

static IS_PIPE: LazyLock<bool> = LazyLock::new(|| {
    let output = std::io::stdout().as_fd().try_clone_to_owned();
    let found = output.and_then(|output| std::fs::File::from(output).metadata());
    found.is_ok_and(|found| found.file_type().is_fifo())
});

/// Returns once the reader has taken all that was written. Fails with EPIPE if it has closed the pipe before that.
pub(super) fn wait_until_taken() -> Result<()> {
    let mut pause = FIRST_PAUSE;
    while *IS_PIPE {
        // In this order, because a reader may take the rest and close the pipe between the two.
        let is_closed = is_closed();
        if unread_bytes()? == 0 {
            break;
        }
        if is_closed {
            return Err(Error::from_raw_os_error(libc::EPIPE));
        }
        std::thread::park_timeout(pause);
        pause = LONGEST_PAUSE.min(pause * 2);
    }
    Ok(())
}

fn is_closed() -> bool {
    let mut output = libc::pollfd {
        fd: libc::STDOUT_FILENO,
        events: 0,
        revents: 0,
    };
    // SAFETY: `output` is one valid entry.
    unsafe { libc::poll(&raw mut output, 1, 0) };
    output.revents != 0
}

fn unread_bytes() -> Result<libc::c_int> {
    let mut bytes = 0;
    // SAFETY: this request writes one int.
    match unsafe { libc::ioctl(libc::STDOUT_FILENO, libc::FIONREAD, &raw mut bytes) } {
        0 => Ok(bytes),
        _ => Err(Error::last_os_error()),
    }
}
