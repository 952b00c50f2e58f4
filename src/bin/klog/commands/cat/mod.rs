//! `klog cat`: prints the records of a partition or topic.

pub(super) mod args;
mod group;
mod pipe;
mod range;

use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

use klog::unstable::format::batches::Batches;
use klog::unstable::format::record::Record;
use klog::unstable::{
    check_can_commit, expired_times, is_dead_letter_queue, without_records_below,
};
use klog::{
    Error, ErrorKind, FirstBatch, Isolation, Log, Manager, Offset, Patience, ReadOptions, Result,
    TopicCursor, TopicCursorOptions, WriteDurability,
};

use crate::options::args::Place;
use crate::options::config_args;
use crate::output::{Exit, Failure, output_error, until_pipe_closes};
use crate::read::follow::{Followed, PAUSE_MAX};
use crate::read::scan::RECORDS_AT_ONCE;
use crate::records::{Format, unescaped_key};
use crate::verb::{Loads, Verb};
use crate::{memory, select, store};
use args::CatArgs;
use group::PauseCheck;
use range::{Range, is_following};

impl Verb for CatArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.log.dir.dir])
            .only(self.log.name.as_partition())
            .groups(self.needs_offsets())
    }

    fn run(&self) -> Exit {
        until_pipe_closes(cat(self))
    }
}

impl CatArgs {
    /// Whether it may list a store's dead letters from the first.
    fn lists_dead_letters(&self) -> bool {
        matches!(self.from, Place::Start)
            && self.group.is_none()
            && is_dead_letter_queue(&self.log.name.text)
            && store::dir_of(&self.log.dir.dirs()).is_some()
    }

    fn needs_offsets(&self) -> bool {
        self.group.is_some() || self.lists_dead_letters()
    }
}

/// Bytes that are read of raw batches at once, if none is larger.
const RAW_BYTES: usize = 1 << 20;

/// Prints records.
fn cat(args: &CatArgs) -> Exit {
    let format = args.format.resolve().map_err(Failure::Usage)?;
    group::check(args, &format).map_err(Failure::Usage)?;
    let selection = select::logs(args.log.dir.dirs(), std::slice::from_ref(&args.log.name))?;
    let mut config = config_args::resolve(&args.log.dir.config, selection.only.first())?;
    if args.skip_corrupt {
        // A reader accepts the loss only for itself.
        let broker = &mut Arc::make_mut(&mut config).broker;
        broker.state_on_corruption(klog::unstable::config::OnCorruption::Salvage);
    }
    memory::allow_batches(args.max_batch_bytes);
    let filter = Filter::new(args).map_err(Failure::Usage)?;
    if matches!(format, Format::Raw) {
        let usage = |text| Err(Failure::Usage(Error::invalid_argument(text)));
        if !filter.is_empty() {
            return usage(
                "raw batches cannot be filtered: --key, --key-prefix, --header, --count and --last need another format",
            );
        }
        if selection.only.len() > 1 || args.print_partition {
            return usage(
                "raw batches do not carry their partition: name one partition, without --print-partition",
            );
        }
    }
    let topic = Some(&*args.log.name.text).filter(|_| args.log.name.is_topic(&selection));
    let is_named = args.print_partition || (matches!(format, Format::Json) && topic.is_some());
    let mut followed = Followed::open(selection, topic, &config, args.needs_offsets())?;
    let mut pause = None;
    if let Some(group) = args.group.as_deref().filter(|_| !args.no_commit)
        && let Some(dir) = store::dir_of(&args.log.dir.dirs())
    {
        for log in followed.logs() {
            check_can_commit(followed.manager(), log, group)?;
        }
        if let Some(log) = followed.logs().next() {
            pause = PauseCheck::open(dir, &config, log, group)?;
            pause.iter_mut().try_for_each(PauseCheck::check)?;
            group::add_to_queue(dir, log, group);
        }
    }
    let mut printer = Printer {
        out: std::io::BufWriter::with_capacity(1 << 16, std::io::stdout().lock()),
        left: args.count.unwrap_or(u64::MAX),
        filter,
        pause,
        exit: ExitCode::SUCCESS,
    };
    let mut ranges = Vec::new();
    for log in followed.logs() {
        let mut range = Range::new(args, log)?;
        if args.lists_dead_letters() {
            range.skip_requeued(followed.manager(), log)?;
        }
        let (options, wants) = (args.cursor_options(), |record: &Record<'_>| {
            printer.filter.wants(record)
        });
        match (&format, args.last) {
            (Format::Raw, _) => range.end_at_last_in_time(log, options),
            (_, Some(count)) => range.keep_last(log, options, count, wants),
            (_, None) => Ok(()),
        }
        .map_err(|e| with_advice(e, log))?;
        ranges.push((Arc::clone(log), range));
    }
    if matches!(format, Format::Raw) {
        printer.print_raw(args, &ranges[0].0, &ranges[0].1, &mut followed)?;
    } else {
        let mut reader = Reader::new(args, &format, is_named, followed.manager())?;
        for (log, range) in ranges {
            reader.add(&log, range)?;
        }
        printer.print_records(&mut reader, &mut followed)?;
    }
    printer.flush()?;
    Ok(printer.exit)
}

/// A cursor over the partitions that are printed.
struct Reader<'a> {
    args: &'a CatArgs,
    format: &'a Format,
    /// Whether each line names its partition.
    is_named: bool,
    manager: Arc<Manager>,
    cursor: TopicCursor,
    partitions: BTreeMap<i32, Partition>,
}

struct Partition {
    log: Arc<Log>,
    range: Range,
    prefix: String,
}

impl<'a> Reader<'a> {
    fn new(
        args: &'a CatArgs,
        format: &'a Format,
        is_named: bool,
        manager: &Arc<Manager>,
    ) -> Result<Self> {
        let mut options = TopicCursorOptions::default();
        (options.follows, options.merges) = (args.follow, args.merge);
        options.group.clone_from(&args.group);
        Ok(Self {
            args,
            format,
            is_named,
            manager: Arc::clone(manager),
            cursor: TopicCursor::without_partitions(manager, options)?,
            partitions: BTreeMap::new(),
        })
    }

    /// Adds a partition. `--group` replaces the start of its `range`.
    fn add(&mut self, log: &Arc<Log>, range: Range) -> Result<()> {
        let (manager, options) = (&self.manager, self.args.cursor_options());
        let cursor = match &self.args.group {
            Some(group) if self.args.no_commit => {
                log.cursor(group::next_offset(manager, log, group)?, options)
            }
            Some(group) => group::resume(manager, log, group, options)?,
            None => log.cursor(range.from, options),
        };
        self.cursor.add(cursor, range.upto);
        let partition = Partition {
            log: Arc::clone(log),
            range,
            prefix: self.format.prefix(log.partition(), self.is_named),
        };
        self.partitions.insert(log.partition().partition, partition);
        Ok(())
    }
}

/// Which records are wanted.
struct Filter {
    key: Option<Vec<u8>>,
    unescaped_key: Option<Vec<u8>>,
    key_prefix: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    has_count: bool,
}

impl Filter {
    fn new(args: &CatArgs) -> Result<Self> {
        let headers = args.headers.iter().map(|text| {
            let (name, value) = match text.split_once('=') {
                Some((name, value)) => (name, Some(value.as_bytes().to_vec())),
                None => (text.as_str(), None),
            };
            if name.is_empty() {
                return Err(Error::invalid_argument(format!(
                    "--header {text}: expected NAME or NAME=VALUE"
                )));
            }
            Ok((name.as_bytes().to_vec(), value))
        });
        Ok(Self {
            key: args.key.as_ref().map(|key| key.as_bytes().to_vec()),
            unescaped_key: args
                .key
                .as_ref()
                .and_then(|key| unescaped_key(key.as_bytes())),
            key_prefix: args.key_prefix.as_ref().map(|key| key.as_bytes().to_vec()),
            headers: headers.collect::<Result<_>>()?,
            has_count: args.count.or(args.last).is_some(),
        })
    }

    fn is_empty(&self) -> bool {
        self.key.is_none()
            && self.key_prefix.is_none()
            && self.headers.is_empty()
            && !self.has_count
    }

    fn wants(&self, record: &Record<'_>) -> bool {
        let has_key = self
            .key
            .as_deref()
            .is_none_or(|key| record.key == Some(key))
            || record.key.is_some() && record.key == self.unescaped_key.as_deref();
        let has_prefix = self
            .key_prefix
            .as_deref()
            .is_none_or(|prefix| record.key.is_some_and(|key| key.starts_with(prefix)));
        has_key
            && has_prefix
            && self.headers.iter().all(|(name, value)| {
                record.headers.into_iter().any(|header| {
                    header.key == name
                        && value
                            .as_deref()
                            .is_none_or(|value| header.value == Some(value))
                })
            })
    }
}

struct Printer<W: Write> {
    out: W,
    left: u64,
    filter: Filter,
    pause: Option<PauseCheck>,
    exit: ExitCode,
}

impl<W: Write> Printer<W> {
    fn flush(&mut self) -> Result<()> {
        self.out.flush().map_err(|e| output_error(&e))
    }

    /// Commits for `--group`, once the records are written, and taken from a pipe.
    fn commit(&mut self, reader: &mut Reader<'_>, durability: WriteDurability) -> Result<()> {
        if reader.args.group.is_none() || reader.args.no_commit {
            return Ok(());
        }
        self.flush()?;
        pipe::wait_until_taken().map_err(|e| output_error(&e))?;
        reader.cursor.commit(durability)
    }

    fn print_records(
        &mut self,
        reader: &mut Reader<'_>,
        followed: &mut Followed<'_>,
    ) -> Result<()> {
        let (args, mut is_waiting, mut is_at_end) = (reader.args, reader.args.follow, false);
        while self.left > 0 {
            if is_waiting {
                // Decided before the search, so that the last one finds every partition that was created in time.
                is_waiting = is_following(args);
                for log in followed.open_new(!is_waiting)? {
                    reader.add(&log, Range::of_new_partition(args, &log)?)?;
                }
                if !is_waiting {
                    reader.cursor.stop_following();
                }
            }
            match self.print_next(reader, is_at_end) {
                Ok(true) => is_at_end = false,
                Ok(false) => break,
                Err(e) if e.kind() == ErrorKind::TimedOut => {
                    is_at_end = true;
                    memory::lift();
                    followed.print_warnings();
                    self.flush()?;
                }
                // The other partitions have been printed.
                Err(e) if e.kind() == ErrorKind::WouldBlock => {
                    self.flush()?;
                    for error in reader.cursor.open_transactions() {
                        eprintln!(
                            "klog: {} (--follow, --committed or --uncommitted)",
                            error.message()
                        );
                    }
                    self.exit = ExitCode::FAILURE;
                    break;
                }
                Err(e) => self.pass_over(reader, e)?,
            }
            self.commit(reader, WriteDurability::PageCache)?;
        }
        self.commit(reader, WriteDurability::Synced)
    }

    /// Prints the records of one call of the cursor, which `may_wait` for a moment. Returns false at its end.
    fn print_next(&mut self, reader: &mut Reader<'_>, may_wait: bool) -> Result<bool> {
        let patience = if may_wait {
            Patience::of(PAUSE_MAX)
        } else {
            Patience::NONE
        };
        let records = reader.cursor.next_records(RECORDS_AT_ONCE, &patience);
        let check = if may_wait {
            PauseCheck::check
        } else {
            PauseCheck::check_if_due
        };
        self.pause.iter_mut().try_for_each(check)?;
        let (records, mut used) = (records?, 0);
        for (number, run) in records.runs() {
            let Partition { log, range, prefix } = &reader.partitions[&number];
            // A group gets what a subscription would. Without one, `cat` shows what is stored.
            let expired = reader
                .args
                .group
                .as_ref()
                .map_or(0..0, |_| expired_times(log));
            for (i, record) in run.iter().enumerate() {
                if self.left == 0 {
                    break;
                }
                used += 1;
                let is_wanted = range.has_time(record.timestamp)
                    && !expired.contains(&record.timestamp.0)
                    && !range.requeued.is_amid_dead(record.offset)
                    && self.filter.wants(&record);
                let Some(batch) = run.batch_of(i).filter(|_| is_wanted) else {
                    continue;
                };
                self.left -= 1;
                self.out
                    .write_all(prefix.as_bytes())
                    .and_then(|()| {
                        reader
                            .format
                            .write(&mut self.out, log.partition(), &record, batch)
                    })
                    .map_err(|e| output_error(&e))?;
            }
        }
        reader.cursor.give_back(used);
        Ok(used > 0)
    }

    /// Continues after the error of a partition if the options allow that, and otherwise returns it.
    fn pass_over(&mut self, reader: &mut Reader<'_>, error: Error) -> Result<()> {
        let Some(Partition { log, .. }) = error
            .partition()
            .and_then(|number| reader.partitions.get(&number))
        else {
            return Err(error);
        };
        let (log, place) = (Arc::clone(log), Offset(error.offset().unwrap_or(i64::MAX)));
        if is_missed_tombstone(&error, &log, place) {
            // A commit after the removal keeps the next run from failing too.
            return self.commit(reader, WriteDurability::Synced).and(Err(error));
        }
        passed_over(&error, reader.args, &log, place).map(drop)
    }

    fn print_raw(
        &mut self,
        args: &CatArgs,
        log: &Arc<Log>,
        range: &Range,
        followed: &mut Followed<'_>,
    ) -> Result<()> {
        let mut cursor = log.unwatched_cursor(range.from, args.cursor_options());
        let mut buffer = vec![0; RAW_BYTES];
        let mut next = range.from;
        let mut is_waiting = args.follow;
        let options = ReadOptions {
            max_bytes: RAW_BYTES,
            first_batch: FirstBatch::Always,
            isolation: if args.committed {
                Isolation::TxnCommitted
            } else {
                Isolation::LogEnd
            },
            ..ReadOptions::default()
        };
        let mut is_at_end = false;
        while next < range.upto {
            // The cursor reads nothing. It only reports a truncation below this offset.
            cursor.seek(next);
            if std::mem::take(&mut is_at_end) {
                self.flush()?;
                followed.pause();
                is_waiting = is_following(args);
                followed.refresh()?;
            }
            let read = log.read(next, &mut buffer, &options);
            let read = match cursor.next_records(0).and(read) {
                Err(e) if e.kind() == ErrorKind::BufferTooSmall => {
                    let needed = usize::try_from(e.position().unwrap_or(0)).unwrap_or(usize::MAX);
                    if needed <= buffer.len() {
                        return Err(e);
                    }
                    if let Err(e) = log.check_batch_at(next) {
                        next = passed_over(&e, args, log, next)?;
                        continue;
                    }
                    if needed > args.max_batch_bytes {
                        let error = Error::new(
                            ErrorKind::TooLarge,
                            format!(
                                "the batch at offset {next} has {needed} bytes, more than the {} that may be read at once",
                                args.max_batch_bytes
                            ),
                        );
                        return Err(with_advice(error, log));
                    }
                    buffer.resize(needed, 0);
                    continue;
                }
                Err(e) => {
                    next = passed_over(&e, args, log, next)?;
                    continue;
                }
                Ok(read) => read,
            };
            let mut batches = Batches::new(buffer.get(..read.bytes).unwrap_or_default());
            while let Ok(Some(batch)) = batches.next_batch() {
                next = batch.header().last_offset.next();
                if batch.header().is_v2() && batch.header().base_offset >= range.upto {
                    return Ok(());
                }
                let bytes = without_records_below(&batch, log.start_offset())?;
                self.out.write_all(&bytes).map_err(|e| output_error(&e))?;
            }
            if let Err(e) = batches.next_batch() {
                if next < range.upto {
                    let located = log.check_batch_at(next).err().unwrap_or(e);
                    next = passed_over(&located, args, log, next)?;
                }
                continue;
            }
            next = next.max(read.next_offset);
            is_at_end = read.bytes == 0;
            if is_at_end && !is_waiting {
                return Ok(());
            }
        }
        Ok(())
    }
}

/// Whether a group's read has failed because compaction removed the tombstone at `place`.
fn is_missed_tombstone(error: &Error, log: &Log, place: Offset) -> bool {
    error.kind() == ErrorKind::OffsetOutOfRange
        && !error.is_log_truncation()
        && (log.start_offset()..=log.end_offset()).contains(&place)
}

/// Returns where to continue after a corrupt range that may be skipped, or after `--follow` met retention or a truncation.
fn passed_over(error: &Error, args: &CatArgs, log: &Log, place: Offset) -> Result<Offset> {
    if let Some(resume) = error.resume_offset() {
        if error.is_log_truncation() {
            if !args.follow {
                return Err(error
                    .clone()
                    .context("stopped at a truncation (--follow continues after one)"));
            }
            eprintln!("klog: warning: {error}");
            return Ok(Offset(resume));
        }
        if !args.skip_corrupt {
            return Err(error
                .clone()
                .context("stopped at corruption (--skip-corrupt prints the other records)"));
        }
        eprintln!("klog: skipped: {error}");
        return Ok(Offset(resume));
    }
    let start = log.start_offset();
    if args.follow && error.kind() == ErrorKind::OffsetOutOfRange && place < start {
        let partition = log.partition();
        eprintln!("klog: {partition}: offsets {place}..{start} were deleted before they were read");
        return Ok(start);
    }
    Err(with_advice(error.clone(), log))
}

fn with_advice(error: Error, log: &Log) -> Error {
    match error.kind() {
        ErrorKind::TooLarge => error.context(format!(
            "{}: raise --max-batch-bytes to read it",
            log.partition()
        )),
        ErrorKind::OffsetOutOfRange if !error.is_log_truncation() => {
            error.context("the offset is not in the log; `klog ls` prints the valid range")
        }
        _ => error,
    }
}
