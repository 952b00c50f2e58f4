//! A log on a simulated disk, beside what the documents say about it.

use std::ops::Range;
use std::sync::Arc;

use klog::{ErrorKind, HighWatermarks, Log, Manager, Offset, SimFs};

use super::{manual_log, open, open_with};
use crate::support::engine::{epochs, scan, t0};
use crate::support::random::Random;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Batch {
    pub(super) offsets: Range<i64>,
    pub(super) epoch: i32,
    /// The value of its records, which no other batch has.
    pub(super) value: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Stop {
    Close,
    Kill,
    PowerCut,
}

pub(super) struct Replica {
    fs: SimFs,
    pub(super) manager: Manager,
    pub(super) log: Arc<Log>,
    pub(super) batches: Vec<Batch>,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) flushed: i64,
    /// The high watermarks since the last certain checkpoint. The last is the present one.
    watermarks: Vec<i64>,
}

impl Replica {
    pub(super) fn new() -> Self {
        let fs = SimFs::new();
        let manager = open(&fs);
        let log = manual_log(&manager);
        log.flush().unwrap();
        Self {
            fs,
            manager,
            log,
            batches: Vec::new(),
            start: 0,
            end: 0,
            flushed: 0,
            watermarks: vec![0],
        }
    }

    pub(super) fn watermark(&self) -> i64 {
        *self.watermarks.last().unwrap()
    }

    /// The offset, epoch and value of each record from `first` on.
    pub(super) fn records(&self, first: i64) -> Vec<(i64, i32, String)> {
        let mut records = Vec::new();
        for batch in &self.batches {
            for offset in batch.offsets.start.max(first)..batch.offsets.end {
                records.push((offset, batch.epoch, batch.value.clone()));
            }
        }
        records
    }

    pub(super) fn check(&self) {
        let log = &self.log;
        let found = [log.start_offset(), log.end_offset(), log.high_watermark()];
        assert_eq!(
            found.map(|offset| offset.0),
            [self.start, self.end, self.watermark()],
            "start, end and high watermark"
        );
        assert_eq!(records_of(log), self.records(self.start));
    }

    pub(super) fn appended(&mut self, batch: Batch) {
        self.end = batch.offsets.end;
        self.batches.push(batch);
    }

    pub(super) fn set_watermark(&mut self, offset: i64) {
        self.log.set_high_watermark(Offset(offset)).unwrap();
        self.watermarks.push(offset.clamp(self.start, self.end));
    }

    pub(super) fn checkpoint(&mut self) {
        self.manager.checkpoint().unwrap();
        self.watermarks = vec![self.watermark()];
    }

    pub(super) fn delete_records(&mut self, before: i64, random: &mut Random) {
        self.interrupt(before..self.flushed, random, || {
            self.manager
                .delete_records(&self.log, Offset(before))
                .unwrap();
        });
        self.start = self.start.max(before);
    }

    /// Returns whether `target` was inside a batch.
    pub(super) fn truncate(&mut self, target: i64, random: &mut Random) -> bool {
        let holder = self
            .batches
            .iter()
            .find(|batch| batch.offsets.contains(&target));
        let first_removed = holder.map_or(target, |batch| batch.offsets.start.max(self.start));
        let is_inside = first_removed < target;
        self.interrupt(self.start..self.flushed.min(first_removed), random, || {
            let exact = self.manager.truncate_exactly(&self.log, Offset(target));
            if is_inside {
                assert_eq!(exact.unwrap_err().kind(), ErrorKind::OffsetOutOfRange);
                self.check();
                self.manager.truncate_to(&self.log, Offset(target)).unwrap();
            } else {
                assert_eq!(exact.unwrap(), target < self.end);
            }
        });
        self.batches.retain(|batch| batch.offsets.end <= target);
        if target < self.end {
            self.flushed = first_removed.min(target);
        }
        for offset in self
            .watermarks
            .iter_mut()
            .chain([&mut self.start, &mut self.end])
        {
            *offset = target.min(*offset);
        }
        is_inside
    }

    pub(super) fn truncate_fully(&mut self, end: i64, start: i64, random: &mut Random) {
        self.interrupt(0..0, random, || {
            self.manager
                .truncate_fully(&self.log, Offset(end), Some(Offset(start)))
                .unwrap();
        });
        self.batches.clear();
        (self.start, self.end, self.flushed) = (start, end, end);
        self.watermarks = vec![start];
    }

    /// Runs a removal, and checks a copy of the disk that lost power in the middle of it: the `kept` records are there, no record
    /// has returned or changed, and none has become committed.
    fn interrupt(&self, kept: Range<i64>, random: &mut Random, remove: impl FnOnce()) {
        self.fs.record_moments();
        remove();
        let moments = self.fs.take_moments();
        let manager = open(&random.pick(&moments).after_power_cut(random.u64()));
        let log = manual_log(&manager);
        let (found, before) = (records_of(&log), self.records(self.start));
        assert!(
            found.iter().all(|record| before.contains(record)),
            "{found:?}"
        );
        for record in before.iter().filter(|record| kept.contains(&record.0)) {
            assert!(found.contains(record), "{record:?} is lost");
        }
        let highest = *self.watermarks.iter().max().unwrap();
        assert!(log.high_watermark() <= log.start_offset().max(Offset(highest)));
        manager.abandon();
    }

    fn stop(&mut self, stop: Stop, random: &mut Random) {
        match stop {
            Stop::Close => self.manager.close().unwrap(),
            Stop::Kill => self.fs = self.fs.after_kill(),
            Stop::PowerCut => self.fs = self.fs.after_power_cut(random.u64()),
        }
        self.manager.abandon();
    }

    pub(super) fn restart(&mut self, random: &mut Random) -> Stop {
        let stops = [Stop::Close, Stop::Kill, Stop::PowerCut];
        let stop = *random.pick(&stops);
        self.stop(stop, random);
        if stop == Stop::Close {
            self.watermarks = vec![self.watermark()];
        }
        if random.once_in(4) {
            // A run changes nothing, whether it never opens the log or does so without a flag.
            self.manager = open(&self.fs);
            if random.once_in(3) {
                t0(&self.manager);
            }
            self.manager.checkpoint().unwrap();
            self.stop(*random.pick(&stops), random);
        }
        if random.once_in(2) {
            self.manager = open_with(&self.fs, HighWatermarks::FromCheckpoint);
            self.log = t0(&self.manager);
        } else {
            self.manager = open(&self.fs);
            self.log = manual_log(&self.manager);
        }

        if stop == Stop::PowerCut {
            let kept = self.log.end_offset().0.max(self.flushed);
            self.batches.retain(|batch| batch.offsets.end <= kept);
        }
        self.end = self
            .start
            .max(self.batches.last().map_or(0, |batch| batch.offsets.end));
        self.flushed = self.end;
        for offset in &mut self.watermarks {
            *offset = (*offset).clamp(self.start, self.end);
        }
        let watermark = self.log.high_watermark().0;
        assert!(
            self.watermarks.contains(&watermark),
            "{stop:?}: {watermark} is not in {:?}",
            self.watermarks
        );
        self.watermarks = vec![watermark];
        // An empty log may still know the epoch of its last deleted record.
        for (epoch, first) in epochs(&self.log) {
            let had_records = first < self.end || self.start == self.end;
            assert!(
                had_records && first >= self.start,
                "{stop:?}: epoch {epoch} at {first} in {}..{}",
                self.start,
                self.end
            );
        }
        stop
    }
}

/// Each record's epoch is that of the log's epoch cache, on which a follower's truncation relies.
fn records_of(log: &Arc<Log>) -> Vec<(i64, i32, String)> {
    let epochs = epochs(log);
    let mut records = Vec::new();
    for record in scan(log, log.start_offset().0) {
        let (offset, _, value) = record.unwrap();
        let entry = epochs.iter().rfind(|(_, first)| *first <= offset);
        records.push((offset, entry.map_or(-1, |(epoch, _)| *epoch), value));
    }
    records
}
