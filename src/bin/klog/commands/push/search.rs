//! Finds pushed records in the cluster by their content, where no [`OffsetMap`](crate::cluster::offset_map::OffsetMap) has them.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::ops::Range;

use klog::{ErrorKind, Offset, Result, TimeTarget, TimestampMs, TopicKind};
use rdkafka::Offset as Remote;
use rdkafka::consumer::Consumer;

use super::stream::Stream;
use crate::cluster::client::{Client, POLL, offset_list};
use crate::cluster::fault::{Fault, Outcome, Stopwatch, fatal};
use crate::cluster::fingerprint::{Fingerprint, in_range};
use crate::cluster::lineage::LostTail;
use crate::cluster::offset_map::{OffsetMap, Run, add_record};
use crate::cluster::ranges::RangeSet;
use crate::cluster::topics::TopicConfig;

/// One search maps up to this many records, so that a lagging group does not need another soon.
const WINDOW: usize = 10_000;
/// It leaves the rest to the next search after passing this many other records in a row.
const PASSED_MAX: usize = 100_000;

/// The cluster's offset of the first pushed record from `position` on, or `None` if there is no such record.
pub(super) fn translate(
    client: &Client,
    stream: &Stream,
    config: &TopicConfig,
    position: Offset,
) -> Outcome<Option<i64>> {
    let (log, target, progress) = (&stream.log, &stream.target, &stream.progress);
    let Some(wanted) = in_range(log, position..progress.next)
        .next()
        .transpose()?
        .or(progress.last.filter(|last| position <= last.offset))
    else {
        return Ok(None);
    };
    let start = await_markers(client, stream)?;
    // If the group's next record was deleted locally, nothing is known to search for.
    let found = if position < log.start_offset() {
        None
    } else {
        find(client, stream, config, wanted)?
    };
    Ok(found.or_else(|| {
        eprintln!("klog: warning: offset {position} of {} was deleted or compacted away; its group reads {target} from the start", log.partition());
        Some(start)
    }))
}

/// Waits until all pushed records are readable, and returns the cluster's log start offset. The broker writes the markers after it
/// has answered the commit.
fn await_markers(client: &Client, stream: &Stream) -> Outcome<i64> {
    let Stream {
        target, progress, ..
    } = stream;
    let (start, mut end) = client.range(target)?;
    let waiting = Stopwatch::start();
    while end < progress.target_next {
        if waiting.elapsed() >= client.timeout {
            return fatal(
                ErrorKind::TimedOut,
                format!(
                    "an open transaction in {target} prevents the translation of group positions"
                ),
            );
        }
        std::thread::park_timeout(POLL);
        end = client.range(target)?.1;
    }
    Ok(start)
}

fn keeps_times(config: &TopicConfig) -> bool {
    let kind = config.get("message.timestamp.type");
    kind.is_none_or(|kind| kind == "CreateTime")
}

/// The cluster's offset of a pushed record.
fn find(
    client: &Client,
    stream: &Stream,
    config: &TopicConfig,
    wanted: Fingerprint,
) -> Outcome<Option<i64>> {
    let alike = find_alike(client, stream, config, wanted, None)?;
    // The log may have deleted some of the earlier ones. Counting from the end then finds it, if the log has all later ones.
    let lineage = stream.progress.lineage.as_ref();
    let is_exact = lineage
        .zip(alike.remote.iter().next())
        .is_some_and(|(lineage, first)| lineage.gaps.known_from <= first.start)
        && stream.log.config().kind() != Some(TopicKind::Table)
        && wanted.offset >= klog::unstable::inspect::compacted_below(&klog::RealFs, &stream.log)?;
    let from_end = alike.remote_count().saturating_sub(alike.later + 1);
    let index = if is_exact {
        alike.earlier.max(from_end)
    } else {
        alike.earlier
    };
    Ok(alike.nth(index).or(alike.nth(0)))
}

/// The cluster's offset of the `last` record that a log has kept before a lost tail. Returns `None` if that is uncertain.
pub(super) fn search_kept(
    client: &Client,
    stream: &Stream,
    config: &TopicConfig,
    last: Fingerprint,
    tail: LostTail,
) -> Outcome<Option<i64>> {
    let (log, floor) = (&stream.log, stream.progress.target_range().start);
    let start = await_markers(client, stream)?;
    let alike = find_alike(client, stream, config, last, Some(tail))?;
    // Further identical records may be lost ones, or earlier ones that the log has deleted.
    let has_all = log.start_offset() == Offset::ZERO
        && start <= floor
        && klog::unstable::inspect::compacted_below(&klog::RealFs, log)? <= Offset::ZERO;
    let is_certain = has_all || alike.remote_count() == alike.earlier + 1;
    Ok(alike.nth(alike.earlier).filter(|_| is_certain))
}

/// The records that have the content and the timestamp of a wanted one.
struct Alike {
    /// How many the log has before the wanted one, and after it.
    earlier: i64,
    later: i64,
    /// The cluster's offsets of the log's.
    remote: RangeSet,
}

impl Alike {
    fn remote_count(&self) -> i64 {
        self.remote
            .iter()
            .map(|range| range.end - range.start)
            .sum()
    }

    fn nth(&self, index: i64) -> Option<i64> {
        self.remote.iter().flatten().nth(index.try_into().ok()?)
    }
}

/// Searches up to the end of a lost `tail`. Without one, it stops after the wanted record at the first one with a later timestamp.
fn find_alike(
    client: &Client,
    stream: &Stream,
    config: &TopicConfig,
    wanted: Fingerprint,
    tail: Option<LostTail>,
) -> Outcome<Alike> {
    let (log, target) = (&stream.log, &stream.target);
    let local_end = tail.map_or(stream.progress.next, |tail| tail.from);
    let target_end = tail.map_or(stream.progress.target_next, |tail| tail.target_end);
    let has_time = wanted.timestamp > 0 && keeps_times(config);
    let is_alike = |other: Fingerprint| {
        other.hash == wanted.hash && (!has_time || other.timestamp == wanted.timestamp)
    };
    let (mut local_from, mut from) = (Offset::ZERO, Remote::Beginning);
    if has_time {
        local_from = log
            .offset_for_timestamp(TimeTarget::At(TimestampMs(wanted.timestamp)))?
            .map_or(local_from, |found| found.offset);
        let found = client.consumer.offsets_for_times(
            offset_list(&[(target, Remote::Offset(wanted.timestamp))])?,
            client.timeout,
        );
        let found = found.map_err(|e| Fault::of(format_args!("search {target}"), &e))?;
        from = found
            .elements()
            .first()
            .filter(|entry| entry.error().is_ok())
            .map_or(
                from,
                rdkafka::topic_partition_list::TopicPartitionListElem::offset,
            );
    }
    let is_past =
        |other: Fingerprint| tail.is_none() && (!has_time || other.timestamp > wanted.timestamp);
    let mut alike = Alike {
        earlier: 0,
        later: 0,
        remote: RangeSet::default(),
    };
    for record in in_range(log, local_from.min(wanted.offset)..local_end) {
        let record = record?;
        match record.offset.cmp(&wanted.offset) {
            Ordering::Less => alike.earlier += i64::from(is_alike(record)),
            Ordering::Equal => {}
            Ordering::Greater if is_past(record) => break,
            Ordering::Greater => alike.later += i64::from(is_alike(record)),
        }
    }
    let mut seen = 0;
    client.scan(target, from, |record| {
        let record = Fingerprint::remote(record);
        let at = record.offset.0;
        if at < target_end && stream.may_have_sent(at) {
            if seen > alike.earlier && is_past(record) {
                return Ok(false);
            }
            if is_alike(record) {
                alike.remote.insert(at..at + 1);
                seen += 1;
            }
        }
        Ok(at + 1 < target_end)
    })?;
    Ok(alike)
}

/// Where some local offsets are in the cluster.
pub(super) struct Located {
    pub(super) local: Range<Offset>,
    /// No record of theirs is before this offset.
    pub(super) target: i64,
    pub(super) runs: Vec<Run>,
    /// Whether the log lacks the record of any of them.
    pub(super) has_gap: bool,
}

/// Maps pushed offsets from `from` on, which `map` lacks. The result has at least that one.
pub(super) fn locate(
    client: &Client,
    stream: &Stream,
    config: &TopicConfig,
    map: &OffsetMap,
    from: Offset,
) -> Outcome<Located> {
    let pushed = stream.progress.target_range();
    let (before, after) = (map.before(from), map.after(from));
    let end = after.map_or(stream.progress.next, |run| run.local.start);
    let known_after = after.filter(|run| run.records > 0);
    let mut within = before.map_or(pushed.start, Run::target_end)
        ..known_after.map_or(pushed.end, |run| run.target);
    let records = in_range(&stream.log, from..end).take(WINDOW);
    let records = records.collect::<Result<Vec<_>>>()?;
    let mut located = Located {
        local: from..end,
        target: within.start,
        runs: Vec::new(),
        has_gap: records.first().is_none_or(|first| first.offset > from),
    };
    let (Some(first), Some(last)) = (records.first(), records.last()) else {
        return Ok(located);
    };
    located.local.end = last.offset.next();
    await_markers(client, stream)?;
    let scan = Scan {
        client,
        stream,
        has_times: keeps_times(config),
    };
    // The run before it is exact, also among identical records.
    if before.is_none_or(|run| run.local.end < from)
        && let Some(found) = find(client, stream, config, *first)?
        && within.contains(&found)
    {
        within.start = found;
    }
    located.runs = scan.in_step(&records, within.clone())?;
    if let (Some(first), Some(last)) = (located.runs.first(), located.runs.last()) {
        located.target = first.target;
        located.local.end = last.local.end;
    } else {
        // The cluster has deleted or refused the first record.
        let present = scan.first_present(&records[1..], within)?;
        located.local.end = present.unwrap_or(located.local.end);
    }
    let count = records.partition_point(|record| record.offset < located.local.end);
    located.has_gap = Offset(from.0.saturating_add_unsigned(count as u64)) < located.local.end;
    Ok(located)
}

/// Compares local records with those of the cluster.
struct Scan<'a> {
    client: &'a Client,
    stream: &'a Stream,
    has_times: bool,
}

impl Scan<'_> {
    /// The timestamp 0 is pushed as 1.
    fn content(&self, record: &Fingerprint) -> (u64, Option<i64>) {
        (
            record.hash,
            self.has_times.then_some(record.timestamp.max(1)),
        )
    }

    /// Passes the records that the log may have to `visit`, until that returns false.
    fn run(&self, within: Range<i64>, mut visit: impl FnMut(Fingerprint) -> bool) -> Outcome<()> {
        let target = &self.stream.target;
        let start = within.start.max(self.client.range(target)?.0);
        if start >= within.end {
            return Ok(());
        }
        self.client.scan(target, Remote::Offset(start), |record| {
            let record = Fingerprint::remote(record);
            let at = record.offset.0;
            Ok(at < within.end
                && (!self.stream.may_have_sent(at) || visit(record))
                && at + 1 < within.end)
        })
    }

    /// Finds the first of `records`, each after the one before it.
    fn in_step(&self, records: &[Fingerprint], within: Range<i64>) -> Outcome<Vec<Run>> {
        let mut runs = Vec::new();
        let mut wanted = records.iter().peekable();
        let mut passed = 0;
        self.run(within, |record| {
            match wanted.next_if(|local| self.content(local) == self.content(&record)) {
                Some(local) => {
                    add_record(&mut runs, local.offset, record.offset.0);
                    passed = 0;
                }
                None => passed += 1,
            }
            wanted.peek().is_some() && (passed < PASSED_MAX || runs.is_empty())
        })?;
        Ok(runs)
    }

    /// The local offset of the first of `records` that the cluster has.
    fn first_present(
        &self,
        records: &[Fingerprint],
        within: Range<i64>,
    ) -> Outcome<Option<Offset>> {
        let by_content = records
            .iter()
            .rev()
            .map(|local| (self.content(local), local.offset));
        let by_content: HashMap<_, _> = by_content.collect();
        let mut found = None;
        self.run(within, |record| {
            found = by_content.get(&self.content(&record)).copied();
            found.is_none()
        })?;
        Ok(found)
    }
}
