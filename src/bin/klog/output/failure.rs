//! How a command fails.

use std::process::ExitCode;

use klog::{Error, ErrorKind};

/// The exit status of a verb, or the failure that ended it.
pub(crate) type Exit = Result<ExitCode, Failure>;

pub(crate) enum Failure {
    Usage(Error),
    Error(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

/// Prints the failure of a command, and returns its exit status.
pub(crate) fn report(outcome: Exit) -> ExitCode {
    match outcome {
        Ok(code) => code,
        Err(Failure::Usage(e)) => {
            eprintln!("klog: {e}");
            ExitCode::from(2)
        }
        Err(Failure::Error(e)) => {
            eprintln!("klog: {}: {e}", e.kind());
            ExitCode::FAILURE
        }
    }
}

/// Ends a command successfully when its reader has closed the pipe. Only for commands that do nothing but print, and whose
/// output has no bound; the others write to `terminal::stdout`.
pub(crate) fn until_pipe_closes(outcome: Exit) -> Exit {
    match outcome {
        Err(Failure::Error(e)) if e.os_errno() == Some(libc::EPIPE) => Ok(ExitCode::SUCCESS),
        outcome => outcome,
    }
}

pub(crate) fn output_error(error: &std::io::Error) -> Error {
    match error.raw_os_error() {
        Some(_) => Error::from_io("write to", std::path::Path::new("standard output"), error),
        None => Error::new(
            ErrorKind::KafkaStorage,
            format!("cannot write to standard output: {error}"),
        ),
    }
}
