//! `klog get`.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klog::{Error, ErrorKind, Table, TableRecord, TopicPartition};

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
with the highest timestamp is used. Records of open and aborted transactions are ignored.

Exit status:
  0  The record was printed.
  1  An error occurred or corruption was found.
  2  Invalid usage.
  3  The key is absent: it has no record, or its latest one is a tombstone.

Examples:
  klog get /var/lib/kafka/data orders order-7
  klog get /var/lib/kafka/data orders order-7 --template %V
  klog get /var/lib/kafka/data users --all";

/// Print the latest record of a key, or of every key, in a partition or topic (read-only).
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    log: TopicArgs,
    /// The key, verbatim or with the escapes that `cat` prints. Put -- before a key that starts with a hyphen.
    #[arg(value_name = "KEY", required_unless_present = "all")]
    key: Option<OsString>,
    /// Print the current record of every key, as a table has them. Deleted keys are left out.
    #[arg(long, conflicts_with_all = ["key", "base64"])]
    all: bool,
    /// Decode KEY from base64, in which `cat --format json` prints binary keys.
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

impl Verb for GetArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.log.dir.dir]).only(self.log.name.as_partition())
    }

    fn run(&self) -> Exit {
        get(self)
    }
}

const ABSENT: u8 = 3;

/// Prints the latest record of a key.
fn get(args: &GetArgs) -> Exit {
    let usage = |text: String| Failure::Usage(Error::invalid_argument(text));
    let format = args.format.resolve().map_err(Failure::Usage)?;
    if matches!(format, Format::Raw) {
        return Err(usage(
            "get prints a record, not a raw batch; for the bare value use --template %V".into(),
        ));
    }
    let text = args.key.as_deref().unwrap_or_default();
    let (typed, name) = (text.display(), &args.log.name);
    let mut key = text.as_bytes().to_vec();
    if args.base64 {
        key = STANDARD
            .decode(key)
            .map_err(|e| usage(format!("the key {typed} is not valid base64: {e}")))?;
    }
    let selection = select::logs(args.log.dir.dirs(), std::slice::from_ref(name))?;
    let config = config_args::resolve(&args.log.dir.config, selection.only.first())?;
    memory::allow_batches(args.max_batch_bytes);
    let (is_topic, partitions) = (name.is_topic(&selection), selection.only.clone());
    let opened = Followed::open(selection, None, &config, false)?;
    let logs = || opened.logs().cloned().collect();
    let advise = |e: Error| match e.kind() {
        ErrorKind::TooLarge => e.context(format_args!(
            "{}: raise --max-batch-bytes to read it",
            name.text
        )),
        _ => e,
    };
    let is_named = args.print_partition || (is_topic && matches!(format, Format::Json));
    let print = |records: &mut dyn Iterator<Item = klog::Result<TableRecord>>| {
        let mut out = std::io::BufWriter::new(terminal::stdout());
        for found in records {
            let found = found.map_err(advise)?;
            let partition = TopicPartition::new(&*partitions[0].topic, found.partition());
            out.write_all(format.prefix(&partition, is_named).as_bytes())
                .and_then(|()| format.write(&mut out, &partition, &found.record(), found.batch()))
                .map_err(|e| output_error(&e))?;
        }
        out.flush().map_err(|e| output_error(&e))?;
        Ok(ExitCode::SUCCESS)
    };
    if args.all {
        opened.logs().for_each(|log| memory::allow_keys(log));
        let mut cursor = Table::scan_all(logs(), args.max_batch_bytes).map_err(advise)?;
        return print(&mut std::iter::from_fn(|| cursor.next_record().transpose()));
    }
    let find = |key: &[u8]| Table::scan_for(logs(), key, args.max_batch_bytes).map_err(advise);
    let found = match (find(&key)?, unescaped_key(&key)) {
        (None, Some(key)) if !args.base64 => find(&key)?,
        (found, _) => found,
    };
    let Some(found) = found else {
        match &partitions[..] {
            [only] => eprintln!("klog: the key {typed} is absent from {only}"),
            all => eprintln!(
                "klog: the key {typed} is absent from the {} local partitions of {}",
                all.len(),
                name.text
            ),
        }
        return Ok(ExitCode::from(ABSENT));
    };
    print(&mut std::iter::once(Ok(found)))
}
