//! Standard output and standard error. File names and record text cannot send control sequences to a terminal.
//!
//! Control characters other than tab and line feed are printed as `\u00NN`, which keeps JSON output valid and unchanged in
//! meaning.

use std::io::{ErrorKind, Result, StdoutLock, Write};

pub(crate) use klog::unstable::shell_word;

/// Replaces the standard macro throughout the command.
macro_rules! eprintln {
    ($($argument:tt)*) => {
        $crate::output::terminal::print_error(format_args!($($argument)*))
    };
}

/// Prints a line to standard error, escaped.
pub(crate) fn print_error(text: std::fmt::Arguments<'_>) {
    let _ = writeln!(Escaping(std::io::stderr().lock()), "{text}");
}

/// Standard output, escaped. A closed pipe is not an error.
pub(crate) fn stdout() -> Escaping<Discarding<StdoutLock<'static>>> {
    Escaping(raw_stdout())
}

/// Standard output, not escaped. A closed pipe is not an error.
pub(crate) fn raw_stdout() -> Discarding<StdoutLock<'static>> {
    Discarding::new(std::io::stdout().lock())
}

/// A writer that discards its input once the reader has closed the pipe, so that the command finishes its work and
/// returns the status of that work.
pub(crate) struct Discarding<W>(Option<W>);

impl<W> Discarding<W> {
    pub(crate) fn new(out: W) -> Self {
        Self(Some(out))
    }

    fn attempt(&mut self, write: impl FnOnce(&mut W) -> Result<()>) -> Result<()> {
        match self.0.as_mut().map_or(Ok(()), write) {
            Err(e) if e.kind() == ErrorKind::BrokenPipe => {
                self.0 = None;
                Ok(())
            }
            written => written,
        }
    }
}

impl<W: Write> Write for Discarding<W> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.attempt(|out| out.write_all(bytes))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<()> {
        self.attempt(W::flush)
    }
}

/// A writer that escapes control characters. Each write must consist of whole UTF-8 characters.
pub(crate) struct Escaping<W>(pub(crate) W);

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, text: &[u8]) -> Result<usize> {
        let mut rest = text;
        while let Some(at) = rest
            .iter()
            .position(|byte| matches!(byte, 0..=8 | 0x0b..=0x1f | 0x7f | 0xc2))
        {
            self.0.write_all(&rest[..at])?;
            rest = match &rest[at..] {
                [0xc2, code @ 0x80..=0x9f, after @ ..] | [code @ 0..=0x7f, after @ ..] => {
                    write!(self.0, "\\u{code:04x}")?;
                    after
                }
                other => {
                    self.0.write_all(&other[..1])?;
                    &other[1..]
                }
            };
        }
        self.0.write_all(rest)?;
        Ok(text.len())
    }

    fn flush(&mut self) -> Result<()> {
        self.0.flush()
    }
}

/// Prints a warning, unless one on this subject was printed before.
pub(crate) fn warn_once(subject: &str, text: std::fmt::Arguments<'_>) {
    const WARNINGS_MAX: usize = 100;
    static WARNED: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::new(Vec::new());
    let mut warned = WARNED.lock();
    if warned.len() < WARNINGS_MAX && !warned.iter().any(|known| known == subject) {
        warned.push(subject.to_owned());
        eprintln!("klog: warning: {text}");
    }
}

/// The end of a printed command: a topic and its `options`. A topic that looks like an option must follow `--`.
pub(crate) fn topic_with(topic: &str, options: &str) -> String {
    let words = if topic.starts_with('-') {
        format!("{options} -- {topic}")
    } else {
        format!("{topic} {options}")
    };
    words.trim().to_owned()
}
