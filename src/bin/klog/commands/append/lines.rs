//! Reads the lines of standard input and passes each record to the writer of its partition.

use std::io::{BufRead, Read};

use klog::partition_for_key;
use klog::{Clock, Error, ErrorKind, Result, SystemClock};

use super::input::Input;
use super::input_error;
use super::writer::Writer;
use crate::output::units;
use crate::records::{Format, Incoming};

/// The longest line that is read.
const LINE_BYTES_MAX: u64 = 16 << 20;
/// How long a batch waits for more input, as in Kafka's console producer.
const LINGER_MS: i64 = 1000;

/// Appends all lines. `writers` has one entry for each partition. An error says what was stored, and where to resume.
pub(super) fn feed(
    input: Input,
    writers: &mut [Writer<'_>],
    format: &Format,
    batch_bytes: usize,
) -> Result<()> {
    let mut feeder = Feeder {
        sticky: usize::try_from(SystemClock.now().0).unwrap_or(0) % writers.len(),
        writers,
        batch_bytes,
        sticky_bytes: 0,
        due: None,
        line: 0,
    };
    feeder.run(input, format).map_err(|e| match e.kind() {
        klog::ErrorKind::OutcomeUnknown => e.context(format_args!(
            "apart from one batch, which `klog cat --last` may show, {}",
            feeder.wind_up()
        )),
        _ => e.context(feeder.wind_up()),
    })
}

struct Feeder<'a, 'w> {
    writers: &'a mut [Writer<'w>],
    batch_bytes: usize,
    /// The partition that receives the records without a key, and the bytes that it has received.
    sticky: usize,
    sticky_bytes: usize,
    /// When the pending batches are written; monotonic ms.
    due: Option<i64>,
    /// The number of the present line.
    line: u64,
}

impl Feeder<'_, '_> {
    fn run(&mut self, mut input: Input, format: &Format) -> Result<()> {
        let mut text = Vec::new();
        loop {
            self.line += 1;
            let line = self.line;
            // Busy partitions must not keep the batches of the others waiting.
            if self.writers.len() > 1
                && self.due.is_some_and(|due| SystemClock.monotonic().0 >= due)
            {
                self.flush()?;
            }
            self.read_line(&mut input, &mut text)?;
            if text.is_empty() {
                return self.flush();
            }
            if text.len() as u64 > LINE_BYTES_MAX {
                return Err(Error::new(
                    ErrorKind::TooLarge,
                    format!(
                        "line {line} is longer than {LINE_BYTES_MAX} bytes; use --format raw for such records"
                    ),
                ));
            }
            let record = format.read(&text, line);
            let Some(record) =
                record.map_err(|e| e.context(format_args!("line {line} of standard input")))?
            else {
                continue;
            };
            let index = self.partition_of(&record)?;
            let has_begun_batch = self.writers[index].add(&record, line)?;
            if has_begun_batch && (self.due.is_none() || self.writers.len() == 1) {
                self.due = Some(SystemClock.monotonic().0 + LINGER_MS);
            }
        }
    }

    /// Reads one line, or more than `LINE_BYTES_MAX` bytes of it. Writes the batches if they become due meanwhile.
    fn read_line(&mut self, input: &mut Input, line: &mut Vec<u8>) -> Result<()> {
        line.clear();
        loop {
            input.deadline = self.due;
            let room = (LINE_BYTES_MAX + 1).saturating_sub(line.len() as u64);
            match input.take(room).read_until(b'\n', line) {
                Err(e) if e.kind() == std::io::ErrorKind::TimedOut => self.flush()?,
                // The lines before the error are whole, and cannot be read again.
                Err(e) => return self.flush().and(Err(input_error(&e))),
                Ok(_) => return Ok(()),
            }
        }
    }

    /// Chooses as Kafka's producer does: by the hash of the key, and without a key one partition for each batch of records.
    fn partition_of(&mut self, record: &Incoming) -> Result<usize> {
        let count = self.writers.len();
        if count == 1 {
            return Ok(0);
        }
        if let Some(key) = &record.key {
            let number = partition_for_key(key, i32::try_from(count).unwrap_or(i32::MAX))?;
            return Ok(usize::try_from(number).unwrap_or(0));
        }
        if self.sticky_bytes >= self.batch_bytes {
            (self.sticky, self.sticky_bytes) = ((self.sticky + 1) % count, 0);
        }
        self.sticky_bytes += record.bytes();
        Ok(self.sticky)
    }

    fn flush(&mut self) -> Result<()> {
        self.due = None;
        self.writers.iter_mut().try_for_each(Writer::flush)
    }

    /// After an error, says what was stored and where to resume.
    fn wind_up(&mut self) -> String {
        if self.writers.len() > 1 && self.writers.iter().any(|writer| writer.done.records > 0) {
            // The stored lines then have as few gaps as possible. A batch that fails remains pending.
            for writer in &mut *self.writers {
                let _ = writer.flush();
            }
        }
        let pending = self.writers.iter().filter_map(Writer::first_pending_line);
        let resume = pending.min().unwrap_or(self.line);
        let records = self.writers.iter().map(|writer| writer.done.records).sum();
        let stored = match &*self.writers {
            [writer, ..] if records == 0 => return writer.done.sentence(),
            [writer] => writer.done.sentence(),
            _ => format!(
                "{} stored",
                units::counted(records, "record was", "records were")
            ),
        };
        if self
            .writers
            .iter()
            .any(|writer| writer.done.last_line > resume)
        {
            return format!(
                "{stored}, with every line before line {resume}; resuming there repeats the later records of other partitions"
            );
        }
        format!("{stored}; resume at line {resume}")
    }
}
