//! The state that the printers of all file types share.

use std::io::Write;

use super::options::Options;
use super::out::Out;
use super::stop::{Result, Stop};
use super::summary::Summary;

/// Batches and records up to this size are held as a whole.
pub(super) const HELD_BYTES: usize = 8 * 1024 * 1024;

/// A run over files.
pub(crate) struct Dump<'w> {
    pub(super) options: &'w Options,
    pub(super) console: Console<'w>,
    pub(super) summary: Summary,
}

/// Where text goes.
pub(super) struct Console<'w> {
    pub(super) out: Out<'w>,
    pub(super) err: Out<'w>,
}

impl<'w> Dump<'w> {
    pub(super) fn new(
        options: &'w Options,
        stdout: &'w mut dyn Write,
        stderr: &'w mut dyn Write,
    ) -> Self {
        Self {
            options,
            console: Console {
                out: Out::new(stdout),
                err: Out::new(stderr),
            },
            summary: Summary::default(),
        }
    }
}

impl Console<'_> {
    /// Tells of something that is wrong, behind what was printed before.
    pub(super) fn complain(&mut self, text: &str) {
        self.out.flush();
        self.err.text(text).line_end();
        self.err.flush();
    }

    pub(super) fn end(mut self, ended: Result<()>) -> bool {
        self.out.flush();
        let ended = ended.and_then(|()| self.out.check());
        let has_succeeded = match ended {
            Ok(()) => true,
            // Whoever reads our output has seen enough.
            Err(Stop::Output(e)) if e.kind() == std::io::ErrorKind::BrokenPipe => true,
            Err(Stop::Output(e)) => {
                self.complain(&format!("klog: cannot write to standard output: {e}"));
                false
            }
            Err(Stop::Thrown(thrown)) => {
                self.complain(&thrown.to_string());
                false
            }
            Err(Stop::Failed(e)) => {
                self.complain(&format!("klog: {}: {e}", e.kind()));
                false
            }
        };
        self.err.flush();
        has_succeeded
    }
}
