//! `klog append`: records of standard input, appended to one log.

use std::io::{BufRead, Read, Write};
use std::process::ExitCode;
use std::sync::Arc;

use klog::error::{Error, ErrorKind, Result};
use klog::format::batch::{Next, PREFIX_AND_MAGIC_BYTES, next_in_file};
use klog::format::builder::{BatchBuilder, BatchOptions};
use klog::format::codec::Codec;
use klog::io::{Clock, SystemClock};
use klog::log::{AppendOptions, Log, Origin};
use klog::manager::{CreateOptions, Manager, Pass};
use klog::types::{LeaderEpoch, Offset, TimestampMs};

use super::args::AppendArgs;
use super::input::Input;
use super::records::{Format, Incoming};
use super::warnings::{Topics, Warnings};
use super::{Failure, config_args, memory, output_error, select, tell_done, units, values};

/// The longest line that is read.
const LINE_BYTES_MAX: u64 = 16 << 20;
/// How long a batch waits for more input, as in Kafka's console producer.
const LINGER_MS: i64 = 1000;

/// Appends what standard input has, and closes the directory in order.
pub(crate) fn append(args: &AppendArgs) -> std::result::Result<ExitCode, Failure> {
    let format = args.format.resolve().map_err(Failure::Usage)?;
    if let Format::Template(template) = &format {
        template.ensure_readable().map_err(Failure::Usage)?;
    }
    select::check_changeable(&args.log.partition.topic)?;
    let config = config_args::resolve_for_append(&args.log)?;
    let retains = config.broker.retention_on_roll;
    let dirs = args.log.dir.dirs();
    select::check_not_elsewhere(&dirs, std::slice::from_ref(&args.log.partition), &config)?;
    if args.create {
        select::warn_if_known(dirs, &args.log.partition, &config);
    }
    let mut options = memory::manager_options(&args.log.dir.dir, config);
    if args.create {
        options.missing_dir = klog::manager::MissingDir::Create;
    }
    let manager = Manager::open(options)?;
    let mut findings = manager.report().to_vec();
    findings.retain(|f| f.partition.as_ref() == Some(&args.log.partition));
    tell_done(&findings);
    config_args::warn(&findings);
    let mut warnings = Warnings::of(&manager, Topics::Of(args.log.partition.clone()))?;
    let done = log_of(&manager, args).and_then(|log| {
        if let Some(warning) = log.config().size_limit_warning() {
            eprintln!("klog: warning: {warning}");
            warnings.omit([warning]);
        }
        let mut upkeep = Upkeep {
            manager: &manager,
            log: &log,
            warnings: &warnings,
            retains: retains && manager.is_managed(&log),
            active: None,
        };
        if let Some(warning) = log.config().policy_warning().filter(|_| upkeep.retains) {
            eprintln!("klog: warning: {warning}");
        }
        upkeep.run();
        memory::lift();
        let mut writer = Writer::new(upkeep, args);
        let fed = match format {
            Format::Raw => writer.take_raw(&mut std::io::stdin().lock()),
            format => writer.take_lines(&format),
        };
        match fed {
            Ok(()) => Ok(writer.done),
            // Whole batches before it are in the log.
            Err(e) => Err(e.context(writer.done.sentence())),
        }
    });
    let closed = manager.close();
    let done = done?;
    closed.map_err(|e| {
        e.context(format_args!(
            "{} records were written but may not be durable",
            done.records
        ))
    })?;
    writeln!(crate::terminal::stdout(), "{}", done.line()).map_err(|e| output_error(&e))?;
    Ok(ExitCode::SUCCESS)
}

fn log_of(manager: &Manager, args: &AppendArgs) -> Result<Arc<Log>> {
    if args.create {
        return manager.get_or_create_log(&args.log.partition, &CreateOptions::default());
    }
    manager.log(&args.log.partition).map_err(|e| {
        if e.kind() == ErrorKind::UnknownTopicOrPartition {
            e.context("--create makes it")
        } else {
            e
        }
    })
}

/// The work before the first append and after each one.
struct Upkeep<'a> {
    manager: &'a Manager,
    log: &'a Arc<Log>,
    warnings: &'a Warnings,
    /// Whether `klog.retention.on.roll` applies to the log.
    retains: bool,
    /// The base offset of the active segment when retention last ran.
    active: Option<Offset>,
}

impl Upkeep<'_> {
    /// Applies retention to this log alone, at first and after each roll, and prints warnings. A failure of retention does
    /// not fail the append.
    fn run(&mut self) {
        if self.retains && self.active != self.active_base() {
            let retained = self
                .manager
                .retain(self.log, Pass::Apply)
                // No reader holds the deleted segments, so their files need not wait.
                .and_then(|_| self.log.remove_retired_by(TimestampMs(i64::MAX)));
            if let Err(e) = retained {
                eprintln!(
                    "klog: warning: {}: retention failed: {e}",
                    self.log.partition()
                );
            }
            self.active = self.active_base();
        }
        self.warnings.print();
    }

    fn active_base(&self) -> Option<Offset> {
        self.log
            .segments()
            .last()
            .map(|active| active.base_offset())
    }
}

/// What was appended so far.
#[derive(Clone, Copy, Default)]
struct Done {
    records: u64,
    batches: u64,
    lines: u64,
    range: Option<(Offset, Offset)>,
}

impl Done {
    fn line(self) -> String {
        let (records, batches) = (self.records, self.batches);
        match self.range {
            Some((first, last)) => {
                format!("appended records={records} batches={batches} first={first} last={last}")
            }
            None => format!("appended records={records} batches={batches} first=- last=-"),
        }
    }

    fn sentence(self) -> String {
        match self.range {
            Some((first, last)) => {
                let stored = format!(
                    "{} stored at offsets {first}..{last}",
                    units::counted(self.records, "record was", "records were")
                );
                match self.lines {
                    0 => stored,
                    lines => format!("{stored}; resume at line {}", lines + 1),
                }
            }
            None => "nothing was appended (0 records were stored)".to_owned(),
        }
    }
}

/// Collects records into batches and appends them.
struct Writer<'a> {
    log: &'a Log,
    upkeep: Upkeep<'a>,
    args: &'a AppendArgs,
    builder: BatchBuilder,
    /// Of the batch that is collected.
    batch: Option<Batch>,
    /// When that batch is written if no input is ready; monotonic ms.
    due: i64,
    last_offset: i64,
    /// The lines that are stored or in `builder`.
    lines: u64,
    done: Done,
}

/// What the records of a batch have to share.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Batch {
    base_offset: i64,
    codec: Option<Codec>,
    leader_epoch: LeaderEpoch,
    append_time: Option<TimestampMs>,
}

impl<'a> Writer<'a> {
    fn new(upkeep: Upkeep<'a>, args: &'a AppendArgs) -> Self {
        Self {
            log: upkeep.log,
            upkeep,
            args,
            builder: BatchBuilder::new(),
            batch: None,
            due: 0,
            last_offset: -1,
            lines: 0,
            done: Done::default(),
        }
    }

    /// Reads one line, or more than `LINE_BYTES_MAX` bytes of it. Writes the batch if it becomes due meanwhile.
    fn read_line(&mut self, input: &mut Input, line: &mut Vec<u8>) -> Result<()> {
        line.clear();
        loop {
            input.deadline = self.batch.map(|_| self.due);
            let room = (LINE_BYTES_MAX + 1).saturating_sub(line.len() as u64);
            match input.take(room).read_until(b'\n', line) {
                Err(e) if e.kind() == std::io::ErrorKind::TimedOut => self.flush()?,
                read => return read.map(drop).map_err(|e| input_error(&e)),
            }
        }
    }

    fn take_lines(&mut self, format: &Format) -> Result<()> {
        let mut input = Input::open().map_err(|e| input_error(&e))?;
        let mut line = Vec::new();
        let mut number = 0_u64;
        loop {
            number += 1;
            self.read_line(&mut input, &mut line)?;
            if line.is_empty() {
                return self.flush();
            }
            if line.len() as u64 > LINE_BYTES_MAX {
                return Err(Error::new(
                    ErrorKind::TooLarge,
                    format!(
                        "line {number} is longer than {LINE_BYTES_MAX} bytes; use --format raw for such records"
                    ),
                ));
            }
            format
                .read(&line, number)
                .and_then(|record| record.map_or(Ok(()), |record| self.add(&record)))
                .map_err(|e| e.context(format_args!("line {number} of standard input")))?;
            self.lines = number;
        }
    }

    fn add(&mut self, record: &Incoming) -> Result<()> {
        let keep = self.args.keep_offsets;
        let offset = match (record.offset, keep) {
            (Some(offset), true) => offset,
            (None, true) => {
                return Err(Error::invalid_argument(
                    "--keep-offsets needs an offset in each record",
                ));
            }
            (_, false) => 0,
        };
        let timestamp = TimestampMs(record.timestamp.unwrap_or_else(|| self.log.now().0));
        values::warn_if_seconds(timestamp.0);
        let wanted = Batch {
            base_offset: offset,
            codec: self.args.codec.map(Into::into).or(record.codec),
            // Records of old formats have none: they are the first leader's.
            leader_epoch: if keep {
                record.leader_epoch.max(LeaderEpoch(0))
            } else {
                LeaderEpoch::NONE
            },
            append_time: (keep && record.is_append_time).then_some(timestamp),
        };
        let fits = self.batch.is_some_and(|batch| {
            let delta = offset.checked_sub(batch.base_offset);
            let is_near = !keep || delta.is_some_and(|delta| i32::try_from(delta).is_ok());
            let room = self
                .args
                .batch_bytes
                .saturating_sub(self.builder.uncompressed_bytes());
            is_near
                && record.bytes() <= room
                && Batch {
                    base_offset: 0,
                    ..batch
                } == Batch {
                    base_offset: 0,
                    ..wanted
                }
        });
        if !fits {
            self.flush()?;
            self.batch = Some(wanted);
            self.due = SystemClock.monotonic().0 + LINGER_MS;
        }
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        if keep {
            if offset <= self.last_offset {
                return Err(Error::invalid_argument(format!(
                    "the offset {offset} is not above {}, the offset of the previous record",
                    self.last_offset
                )));
            }
            self.last_offset = offset;
            let base = self.batch.map_or(offset, |batch| batch.base_offset);
            let delta = i32::try_from(offset - base).unwrap_or(i32::MAX);
            self.builder
                .push_at(delta, timestamp, key, value, record.headers())
        } else {
            self.builder.push(timestamp, key, value, record.headers())
        }
    }

    fn flush(&mut self) -> Result<()> {
        let Some(batch) = self.batch.take() else {
            return Ok(());
        };
        let records = u64::try_from(self.builder.record_count()).unwrap_or(0);
        let appended = if self.args.keep_offsets {
            let bytes = self.builder.finish(&BatchOptions {
                base_offset: Offset(batch.base_offset),
                leader_epoch: batch.leader_epoch,
                codec: batch.codec.unwrap_or(Codec::None),
                log_append_time: batch.append_time,
                ..BatchOptions::default()
            })?;
            self.log.append_batches(bytes, &follower())?
        } else {
            let options = AppendOptions {
                codec: batch.codec,
                ..AppendOptions::default()
            };
            self.log.append(&mut self.builder, &options)?
        };
        self.builder.clear();
        self.stored(records, appended.first_offset, appended.last_offset);
        Ok(())
    }

    fn take_raw(&mut self, input: &mut impl Read) -> Result<()> {
        let mut bytes = Vec::new();
        let mut position = 0_u64;
        loop {
            bytes.clear();
            let read = input
                .take(PREFIX_AND_MAGIC_BYTES as u64)
                .read_to_end(&mut bytes)
                .map_err(|e| input_error(&e))?;
            if read == 0 {
                return Ok(());
            }
            let at = |e: Error| e.context(format_args!("byte {position} of standard input"));
            let cut_off = || at(Error::corrupt("the input ends inside a batch"));
            let prefix = bytes
                .first_chunk::<PREFIX_AND_MAGIC_BYTES>()
                .ok_or_else(cut_off)?;
            let Next::Batch(size) = next_in_file(prefix, u64::MAX).map_err(at)? else {
                return Err(cut_off());
            };
            if size as usize > self.args.max_batch_bytes {
                return Err(at(Error::new(
                    ErrorKind::TooLarge,
                    format!("a batch of {size} bytes exceeds the limit; raise --max-batch-bytes"),
                )));
            }
            input
                .take(u64::from(size) - read as u64)
                .read_to_end(&mut bytes)
                .map_err(|e| input_error(&e))?;
            if bytes.len() < size as usize {
                return Err(cut_off());
            }
            let appended = self.log.append_batches(&bytes, &follower()).map_err(at)?;
            self.stored(
                u64::from(appended.records),
                appended.first_offset,
                appended.last_offset,
            );
            position += u64::from(size);
        }
    }

    /// Records a stored batch.
    fn stored(&mut self, records: u64, first: Offset, last: Offset) {
        self.done.records += records;
        self.done.batches += 1;
        self.done.lines = self.lines;
        let first = self.done.range.map_or(first, |(first, _)| first);
        self.done.range = Some((first, last));
        self.upkeep.run();
    }
}

/// Batches that bring their offsets are taken as those of a leader.
fn follower() -> AppendOptions {
    AppendOptions {
        origin: Origin::Replication,
        ..AppendOptions::default()
    }
}

fn input_error(error: &std::io::Error) -> Error {
    Error::new(
        ErrorKind::KafkaStorage,
        format!("cannot read standard input: {error}"),
    )
}
