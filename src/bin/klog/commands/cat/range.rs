//! Resolves `--from`, `--to` and `--last` of `klog cat` for one log.
//!
//! Timestamps need not rise with offsets: producers have their own clocks, and a transaction marker has the broker's. A time
//! therefore bounds each record's timestamp. It yields a first offset, but no last one.

use std::ops::ControlFlow;
use std::sync::Arc;

use klog::unstable::admin;
use klog::unstable::format::record::Record;
use klog::unstable::start_of_tail;
use klog::{
    Clock, ControlRecords, CursorOptions, Isolation, Log, Manager, Offset, Result, SystemClock,
    TimestampMs,
};

use super::args::CatArgs;
use crate::options::args::Place;
use crate::read::scan::{Seen, offset_of, scan};

/// The offsets and timestamps of the selected records. Upper bounds are exclusive.
pub(crate) struct Range {
    pub(crate) from: Offset,
    pub(crate) upto: Offset,
    since: Option<TimestampMs>,
    until: Option<TimestampMs>,
    pub(crate) requeued: admin::Requeued,
}

impl Range {
    pub(crate) fn new(args: &CatArgs, log: &Log) -> Result<Self> {
        let time = |place| match place {
            Place::Time(ms) => Some(TimestampMs(ms)),
            _ => None,
        };
        let upto = match args.to {
            None | Some(Place::Time(_)) if is_following(args) => Offset::MAX,
            None | Some(Place::Time(_)) => log.end_offset(),
            Some(place) => offset_of(log, place)?,
        };
        let from = match offset_of(log, args.from) {
            // A corrupt batch may have the time. The read fails there or skips it.
            Err(e) if e.is_corrupt_data() => Offset(e.offset().ok_or(e)?).max(log.start_offset()),
            found => found?,
        };
        Ok(Self {
            from,
            upto,
            since: time(args.from),
            until: args.to.and_then(time),
            requeued: admin::Requeued::default(),
        })
    }

    /// The range of a partition that appears while following. All its records are new, so only times and `--to OFFSET` apply.
    pub(crate) fn of_new_partition(args: &CatArgs, log: &Log) -> Result<Self> {
        let upto = match args.to {
            Some(Place::Offset(offset)) => Offset(offset),
            _ => Offset::MAX,
        };
        Ok(Self {
            from: log.start_offset(),
            upto,
            ..Self::new(args, log)?
        })
    }

    /// Leaves out the dead letters that were put back, as a subscription does.
    pub(crate) fn skip_requeued(&mut self, manager: &Manager, log: &Log) -> Result<()> {
        self.requeued = admin::Requeued::of(manager, log)?;
        let first = self.requeued.first_dead().min(log.end_offset());
        if self.from < first {
            eprintln!(
                "klog: {}: offsets {from}..{first} were requeued or discarded; --from {from} prints them",
                log.partition(),
                from = self.from
            );
            self.from = first;
        }
        Ok(())
    }

    pub(crate) fn has_time(&self, time: TimestampMs) -> bool {
        self.since.is_none_or(|since| time >= since) && self.until.is_none_or(|until| time < until)
    }

    /// Raises the first offset so that the range holds only the last `count` records that are `wanted`.
    pub(crate) fn keep_last(
        &mut self,
        log: &Arc<Log>,
        options: CursorOptions,
        count: u64,
        wanted: impl Fn(&Record<'_>) -> bool,
    ) -> Result<()> {
        let readable = log.readable_end(options.isolation);
        let mut cursor = log.unwatched_cursor(self.from, options);
        let offsets = self.from..self.upto.min(readable);
        let is_wanted = |record: &Record<'_>| self.has_time(record.timestamp) && wanted(record);
        self.from = start_of_tail(&mut cursor, offsets, count, &is_wanted)?;
        Ok(())
    }

    /// Ends the range after the last record or marker before the time of `--to`. Raw batches need this: they are printed
    /// without gaps, so that no marker between them is lost.
    pub(crate) fn end_at_last_in_time(
        &mut self,
        log: &Arc<Log>,
        options: CursorOptions,
    ) -> Result<()> {
        if self.until.is_none() || self.upto == Offset::MAX || self.from > self.upto {
            return Ok(());
        }
        let options = CursorOptions {
            control_records: ControlRecords::Show,
            isolation: Isolation::LogEnd,
            ..options
        };
        let mut end = self.from;
        let window = self.from.max(log.start_offset())..self.upto;
        scan(log, options, window, |seen| {
            match seen {
                Seen::Record(record) if !self.has_time(record.timestamp) => {}
                Seen::Record(record) => end = record.offset.next(),
                // Its timestamps are unknown.
                Seen::CorruptUpTo(offset) => end = offset,
            }
            ControlFlow::Continue(())
        })?;
        self.upto = self.upto.min(end);
        Ok(())
    }
}

/// Whether to wait for more records: with `--follow`, until the clock reaches the time of `--to`.
pub(crate) fn is_following(args: &CatArgs) -> bool {
    args.follow && !matches!(args.to, Some(Place::Time(ms)) if SystemClock.now().0 >= ms)
}
