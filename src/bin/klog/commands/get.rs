//! `klog get`.

use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klog::store::KeyRange;
use klog::unstable::inspect::Selection;
use klog::unstable::{KeyReader, expired_times, key_reader};
use klog::{Deadline, Error, ErrorKind, Offset, Resolved, Table, TableRecord, TopicPartition};

use crate::options::args::{FormatArgs, TopicArgs};
use crate::options::{config_args, values};
use crate::output::{Exit, Failure, output_error, terminal};
use crate::read::follow::Followed;
use crate::records::{Format, unescaped_key};
use crate::verb::{Loads, Verb};
use crate::{memory, select};

const MANUAL: &str = "\
Partitions:
Every partition of the topic in DIR is read, so the producer's partitioner does not matter. If several have the key, the record \
with the highest timestamp is used. Records of open and aborted transactions are ignored, and so are those that \
have passed the max_age of a store's topic.

Exit status:
  0  The result was printed. A listing may be empty.
  1  An error occurred or corruption was found.
  2  Invalid usage.
  3  The key is absent: it has no record, or its latest one is a tombstone. With --history: no record was found. \
With --wait: the timeout has passed.

Examples:
  klog get /var/lib/kafka/data orders order-7
  klog get /var/lib/kafka/data orders order-7 --template %V
  klog get /var/lib/kafka/data users --all
  klog get /var/lib/kafka/data orders --prefix order- --limit 20
  klog get /var/lib/kafka/data users --count
  klog get /var/lib/kafka/data orders order-7 --history
  klog get /var/lib/kafka/data orders order-7 --history --reverse --limit 10
  klog get /var/lib/kafka/data orders order-7 --wait --timeout 30s";

/// Print the latest record of a key or of a range of keys, or all records of one key (read-only).
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct GetArgs {
    #[command(flatten)]
    log: TopicArgs,
    /// The key, verbatim or with the escapes that `cat` prints. Put -- before a key that starts with a hyphen.
    #[arg(value_name = "KEY", required_unless_present_any = ["all", "listing"])]
    key: Option<OsString>,
    /// Print the current record of every key, as a table has them. Deleted keys are left out.
    #[arg(long, conflicts_with_all = ["key", "base64"])]
    all: bool,
    #[command(flatten)]
    listing: Listing,
    /// Print every record of KEY, in order.
    #[arg(long, requires = "key")]
    history: bool,
    /// With --history, start at this offset [default: 0].
    #[arg(long, value_name = "OFFSET", requires = "history", value_parser = clap::value_parser!(i64).range(0..))]
    from: Option<i64>,
    /// List from the highest key to the lowest, or with --history from the latest record to the earliest. --after resumes below its key.
    #[arg(long, conflicts_with_all = ["count", "from"])]
    reverse: bool,
    /// With --history and --reverse, start below this offset [default: at the latest record].
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    before: Option<i64>,
    /// Print at most this many records: the first keys in key order, or the first records with --history.
    #[arg(long, value_name = "N", conflicts_with = "count")]
    limit: Option<usize>,
    #[command(flatten)]
    waiting: Waiting,
    /// Decode KEY and the keys of a range from base64, in which `cat --format json` prints binary keys.
    #[arg(long)]
    base64: bool,
    #[command(flatten)]
    format: FormatArgs,
    /// Start the line with the partition.
    #[arg(long)]
    print_partition: bool,
    /// Fail at a batch larger than this, stored or decompressed.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = memory::BATCH_BYTES)]
    max_batch_bytes: usize,
}

/// Any of these lists keys in the order of their bytes. Their keys may have the escapes that `cat` prints.
#[derive(Debug, clap::Args)]
#[group(id = "listing", multiple = true, conflicts_with = "key")]
struct Listing {
    /// List the keys that start with this, in key order. Pass '' for all keys.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    prefix: Option<OsString>,
    /// List the keys from this one on.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    start: Option<OsString>,
    /// List the keys before this one.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    end: Option<OsString>,
    /// List the keys after this one. To resume, pass the last key that was printed.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    after: Option<OsString>,
    /// Print only the number of keys.
    #[arg(long)]
    count: bool,
}

#[derive(Debug, clap::Args)]
struct Waiting {
    /// Wait until KEY has a record. A deletion does not end the wait.
    #[arg(long, requires = "key", conflicts_with_all = ["history", "all", "listing"])]
    wait: bool,
    /// With --wait, wait for a record beyond this offset [default: any record].
    #[arg(long, value_name = "OFFSET", requires = "wait", value_parser = clap::value_parser!(i64).range(0..))]
    after_offset: Option<i64>,
    /// With --wait, give up after this time, e.g. 30s [default: never].
    #[arg(long, value_name = "D", requires = "wait", value_parser = values::duration)]
    timeout: Option<Duration>,
}

impl Waiting {
    /// Looks up a key, in each of its `spellings`, after each change of the logs until it has a record.
    /// Returns `None` at the timeout.
    fn until_found(
        &self,
        opened: &mut Followed<'_>,
        spellings: &[Vec<u8>],
        batch_bytes_max: usize,
    ) -> klog::Result<Option<TableRecord>> {
        let deadline = self.timeout.map_or(Deadline::NEVER, Deadline::within);
        let after = self.after_offset.map_or(Offset::NONE, Offset);
        let logs: Vec<_> = opened.logs().cloned().collect();
        // One index serves all lookups, so that each reads only the new records.
        let index = KeyReader::new(&logs, batch_bytes_max);
        opened.logs().for_each(|log| memory::allow_keys(log));
        loop {
            let expired = expired_times(&logs[0]);
            for key in spellings {
                let found = index.get(key)?.filter(|found| {
                    found.offset() > after && !expired.contains(&found.record().timestamp.0)
                });
                if found.is_some() {
                    return Ok(found);
                }
            }
            if deadline.has_passed() {
                return Ok(None);
            }
            opened.pause();
            opened.refresh()?;
        }
    }
}

fn usage(text: String) -> Failure {
    Failure::Usage(Error::invalid_argument(text))
}

impl GetArgs {
    fn decode(&self, typed: &OsStr) -> Result<Vec<u8>, Failure> {
        if !self.base64 {
            return Ok(typed.as_bytes().to_vec());
        }
        let invalid = |e| {
            usage(format!(
                "the key {} is not valid base64: {e}",
                typed.display()
            ))
        };
        STANDARD.decode(typed.as_bytes()).map_err(invalid)
    }

    /// The keys to list in order, if that is the task.
    fn range(&self) -> Result<Option<KeyRange>, Failure> {
        let bound = |typed: &Option<OsString>| {
            let key = typed
                .as_deref()
                .map(|typed| self.decode(typed))
                .transpose()?;
            let unescaped = key.as_deref().and_then(unescaped_key);
            Ok::<_, Failure>(unescaped.filter(|_| !self.base64).or(key))
        };
        let listing = &self.listing;
        let mut range = KeyRange::prefix(bound(&listing.prefix)?.unwrap_or_default());
        range.start = bound(&listing.start)?;
        range.end = bound(&listing.end)?;
        range.after = bound(&listing.after)?;
        let is_listing = range != KeyRange::default()
            || listing.prefix.is_some()
            || listing.count
            || self.all && (self.limit.is_some() || self.reverse);
        Ok(is_listing.then_some(range))
    }

    fn check_order_and_limit(&self, is_listing: bool) -> Result<(), Failure> {
        for (option, is_given) in [
            ("--limit", self.limit.is_some()),
            ("--reverse", self.reverse),
        ] {
            if is_given && !is_listing && !self.history {
                return Err(usage(format!(
                    "{option} needs --history, or a listing such as --prefix or --all"
                )));
            }
        }
        if self.before.is_some() && !(self.history && self.reverse) {
            return Err(usage("--before needs --history and --reverse".into()));
        }
        Ok(())
    }

    /// The offset at which a history continues after the `last` record so far.
    fn start_after(&self, last: Option<&TableRecord>) -> Offset {
        match last {
            Some(last) if self.reverse => last.offset(),
            Some(last) => last.offset().next(),
            None if self.reverse => self.before.map_or(Offset::MAX, Offset),
            None => Offset(self.from.unwrap_or(0)),
        }
    }
}

/// Joins pages of up to `limit` records in all. `next` gets the last record so far and the number that is left.
fn paged(
    limit: Option<usize>,
    mut next: impl FnMut(Option<&TableRecord>, usize) -> klog::Result<Vec<TableRecord>>,
) -> impl Iterator<Item = klog::Result<TableRecord>> {
    let mut left = limit.unwrap_or(usize::MAX);
    let mut page = Vec::new().into_iter();
    let mut last = None;
    std::iter::from_fn(move || {
        if page.len() == 0 && left > 0 {
            let records = match next(last.as_ref(), left) {
                Ok(records) => records,
                Err(error) => return Some(Err(error)),
            };
            left -= records.len();
            last = records.last().cloned();
            page = records.into_iter();
        }
        page.next().map(Ok)
    })
}

impl Verb for GetArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.log.dir.dir]).only(self.log.name.as_partition())
    }

    fn run(&self) -> Exit {
        get(self)
    }
}

const ABSENT: u8 = 3;

fn print_records(
    records: impl Iterator<Item = klog::Result<TableRecord>>,
    format: &Format,
    topic: &str,
    is_named: bool,
) -> Exit {
    let mut out = std::io::BufWriter::new(terminal::stdout());
    for found in records {
        let found = found?;
        let partition = TopicPartition::new(topic, found.partition());
        out.write_all(format.prefix(&partition, is_named).as_bytes())
            .and_then(|()| format.write(&mut out, &partition, &found.record(), found.batch()))
            .map_err(|e| output_error(&e))?;
    }
    out.flush().map_err(|e| output_error(&e))?;
    Ok(ExitCode::SUCCESS)
}

fn report_absent(args: &GetArgs, typed: &str, partitions: &[TopicPartition]) {
    let searched = match partitions {
        [only] => only.to_string(),
        all => format!(
            "the {} local partitions of {}",
            all.len(),
            args.log.name.text
        ),
    };
    if args.from.is_some() || args.before.is_some() {
        eprintln!("klog: the key {typed} has no record at those offsets of {searched}");
    } else {
        eprintln!("klog: the key {typed} is absent from {searched}");
    }
}

/// Fails if `name` is a topic of which other brokers have partitions.
fn check_is_whole(
    selection: &Selection,
    config: &Resolved,
    name: &select::Name,
) -> klog::Result<()> {
    if !name.is_topic(selection) {
        return Ok(());
    }
    let topic = selection.broker_topic(&*memory::files(), config, &name.text);
    topic.check_is_local(&name.text, selection.only.len())
}

fn get(args: &GetArgs) -> Exit {
    let format = args.format.resolve().map_err(Failure::Usage)?;
    if matches!(format, Format::Raw) {
        return Err(usage(
            "get prints a record, not a raw batch; for the bare value use --template %V".into(),
        ));
    }
    let text = args.key.as_deref().unwrap_or_default();
    let typed = klog::unstable::log::escape(&text.to_string_lossy());
    let name = &args.log.name;
    let key = args.decode(text)?;
    let unescaped = unescaped_key(&key).filter(|_| !args.base64);
    let range = args.range()?;
    args.check_order_and_limit(range.is_some())?;
    let selection = select::logs(args.log.dir.dirs(), std::slice::from_ref(name))?;
    let config = config_args::resolve(&args.log.dir.config, selection.only.first())?;
    memory::allow_batches(args.max_batch_bytes);
    let (is_topic, partitions) = (name.is_topic(&selection), selection.only.clone());
    // On a broker that has only some partitions, only a record that is found is a result.
    let is_whole = check_is_whole(&selection, &config, name);
    if args.waiting.wait || args.all || range.is_some() {
        is_whole.clone()?;
    }
    let mut opened = Followed::open(selection, None, &config, false)?;
    let all_logs: Vec<_> = opened.logs().cloned().collect();
    let logs = || all_logs.clone();
    let index = key_reader(&logs(), args.max_batch_bytes, args.reverse);
    let expired = expired_times(&logs()[0]);
    let is_live = |found: &TableRecord| !expired.contains(&found.record().timestamp.0);
    let advise = |e: Error| match e.kind() {
        ErrorKind::TooLarge => e.context(format_args!(
            "{}: raise --max-batch-bytes to read it",
            name.text
        )),
        _ => e,
    };
    let is_named = args.print_partition || (is_topic && matches!(format, Format::Json));
    let print = |records: &mut dyn Iterator<Item = klog::Result<TableRecord>>| {
        let records = records.map(|found| found.map_err(advise));
        print_records(records, &format, &partitions[0].topic, is_named)
    };
    if args.waiting.wait {
        let keys: Vec<_> = std::iter::once(key).chain(unescaped).collect();
        let found = args
            .waiting
            .until_found(&mut opened, &keys, args.max_batch_bytes);
        let Some(found) = found.map_err(advise)? else {
            eprintln!(
                "klog: the key {typed} had no new record in {} in time",
                name.text
            );
            return Ok(ExitCode::from(ABSENT));
        };
        return print(&mut std::iter::once(Ok(found)));
    }
    if args.all || args.history || range.is_some() || index.has_files() {
        opened.logs().for_each(|log| memory::allow_keys(log));
    }
    if let Some(mut range) = range {
        if args.listing.count {
            let count = index.count(&range).map_err(advise)?;
            writeln!(terminal::stdout(), "{count}").map_err(|e| output_error(&e))?;
            return Ok(ExitCode::SUCCESS);
        }
        return print(&mut paged(args.limit, |last, left| {
            if let Some(last) = last {
                range.after = Some(last.key().to_vec());
            }
            index.scan(&range, left)
        }));
    }
    if args.all {
        let mut cursor = Table::scan_all(logs(), args.max_batch_bytes).map_err(advise)?;
        let all = std::iter::from_fn(|| cursor.next_record().transpose());
        return print(&mut all.filter(|found| found.as_ref().map_or(true, is_live)));
    }
    let find = |key: &[u8]| {
        if args.history {
            let first = index.read_key(key, args.start_after(None), 1);
            first.map(|mut first| first.pop())
        } else if index.has_files() {
            index.get(key)
        } else {
            Table::scan_for(logs(), key, args.max_batch_bytes).map(|found| found.filter(is_live))
        }
        .map_err(advise)
    };
    let found = match (find(&key)?, unescaped) {
        (None, Some(key)) => find(&key)?,
        (found, _) => found,
    };
    let Some(found) = found else {
        is_whole?;
        report_absent(args, &typed, &partitions);
        return Ok(ExitCode::from(ABSENT));
    };
    if !args.history {
        return print(&mut std::iter::once(Ok(found)));
    }
    print(&mut paged(args.limit, |last, left| {
        index.read_key(found.key(), args.start_after(last), left)
    }))
}
