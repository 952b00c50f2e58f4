//! `klog stat`.

use std::io::Write;

use klog::unstable::inspect::stat::{KEYS_ERROR, LogStat, Share};
use klog::{Clock, SystemClock, TimestampMs};
use serde_json::{Value, json};

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::{config_args, values};
use crate::output::{Exit, output_error, progress, tell, units};
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog stat /var/lib/kafka/data
  klog stat /var/lib/kafka/data orders-0 --config cleanup.policy=compact
  klog stat /var/lib/kafka/data --properties server.properties --json";

/// Print log statistics, and what holds back retention or compaction (read-only).
///
/// Counts batches, records and bytes by codec and by day, and estimates the number of distinct keys. Shows how much
/// compaction and retention would free, or the configuration key and offset that prevent it.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct StatArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    dir: DirArgs,
    /// Limit the command to this partition or topic.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    name: Option<Name>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970 [default: the system clock].
    #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    now_ms: Option<i64>,
}

impl Verb for StatArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir])
            .only(self.name.as_ref().map_or(&[], Name::as_partition))
            .groups(true)
    }

    fn run(&self) -> Exit {
        stat(self)
    }
}

/// Prints what logs are made of and what holds them back from being smaller.
fn stat(args: &StatArgs) -> Exit {
    let selection = select::logs(args.dir.dirs(), args.name.as_slice())?;
    let config = config_args::resolve_for_stat(&args.dir, selection.only.first())?;
    let fs = memory::files();
    let now = args.now_ms.map_or_else(|| SystemClock.now(), TimestampMs);
    let mut stats = Vec::new();
    let findings = progress::show("reading", || {
        selection.stat(&fs, &config, now, &mut |_, stat| stats.push(stat))
    })?;
    let mut out = std::io::BufWriter::new(crate::output::terminal::stdout());
    let written = if args.json {
        let logs: Vec<Value> = stats.iter().map(to_json).collect();
        writeln!(out, "{}", json!({ "logs": logs }))
    } else {
        stats.iter().try_for_each(|stat| write_log(&mut out, stat))
    };
    written
        .and_then(|()| out.flush())
        .map_err(|e| output_error(&e))?;
    if args.name.is_none() {
        crate::read::disk::mention_strays(&selection.dirs);
    }
    config_args::warn(&findings);
    Ok(tell(&findings))
}

fn write_log(out: &mut dyn Write, stat: &LogStat) -> std::io::Result<()> {
    writeln!(
        out,
        "log {} start={} end={} segments={} {} tombstones={} null_keys={} keys={} keys_error={KEYS_ERROR} unread_batches={}",
        stat.partition,
        stat.start,
        stat.end,
        stat.segments,
        share(&stat.total),
        stat.tombstones,
        stat.null_keys,
        stat.keys,
        stat.unread_batches,
    )?;
    for (codec, of_codec) in &stat.codecs {
        writeln!(
            out,
            "codec {codec} {} ratio={:.2}",
            share(of_codec),
            units::ratio(of_codec.payload_bytes, of_codec.stored_bytes)
        )?;
    }
    for (day, of_day) in &stat.days {
        writeln!(out, "day {} {}", units::date(*day), share(of_day))?;
    }
    if !stat.has_config {
        writeln!(
            out,
            "config none was given for the topic: what follows is for Kafka's defaults"
        )?;
    }
    let saves = stat
        .clean_saves
        .map_or_else(|| "-".to_owned(), |n| n.to_string());
    writeln!(out, "clean saves={saves} {}", stat.clean)?;
    let (segments, bytes) = stat.retention_takes;
    writeln!(
        out,
        "retain segments={segments} bytes={bytes} {}",
        stat.retention
    )
}

fn share(share: &Share) -> String {
    format!(
        "batches={} records={} bytes={} payload_bytes={}",
        share.batches, share.records, share.stored_bytes, share.payload_bytes
    )
}

fn to_json(stat: &LogStat) -> Value {
    let share = |share: &Share| {
        json!({
            "batches": share.batches,
            "records": share.records,
            "bytes": share.stored_bytes,
            "payload_bytes": share.payload_bytes,
        })
    };
    json!({
        "log": stat.partition.to_string(),
        "start": stat.start.0,
        "end": stat.end.0,
        "segments": stat.segments,
        "total": share(&stat.total),
        "codecs": stat.codecs.iter().map(|(codec, s)| ((*codec).to_owned(), share(s))).collect::<serde_json::Map<_, _>>(),
        "days": stat.days.iter().map(|(day, s)| (units::date(*day), share(s))).collect::<serde_json::Map<_, _>>(),
        "tombstones": stat.tombstones,
        "null_keys": stat.null_keys,
        "keys": stat.keys,
        "keys_error": KEYS_ERROR,
        "unread_batches": stat.unread_batches,
        "has_config": stat.has_config,
        "clean": {"saves_bytes": stat.clean_saves, "partial": stat.is_clean_partial, "why": stat.clean},
        "retain": {"segments": stat.retention_takes.0, "bytes": stat.retention_takes.1, "why": stat.retention},
    })
}
