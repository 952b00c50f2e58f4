//! The verdict of retention: up to which offset a log may be deleted, by which limit, and what holds the rest. No I/O.
//!
//! Implements tests/spec/log.md 10.3, 10.4 and tests/spec/manager.md 5.3 to 5.7.

use crate::types::{Offset, TimestampMs};

/// An active segment that all consumer groups have read is deleted only from this size on. A smaller one is not worth the roll.
const CONSUMED_ACTIVE_BYTES_MIN: u64 = 1 << 20;

/// What retention knows about a segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentFacts {
    /// The base offset of the next segment; for the last one, the log end offset.
    pub(super) end: Offset,
    pub(super) bytes: u64,
    /// The time from which its age counts. Without one it does not expire by age.
    pub(super) time: Option<TimestampMs>,
}

/// What retention knows about a log, other than its segments.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogFacts {
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
    /// The first offset of an open transaction. Stopping there means that it is never committed without its first records.
    pub(super) first_unstable: Offset,
    /// The position of the slowest group in `klog.retention.groups`, or [`Offset::MAX`] if that names none.
    pub(super) first_unconsumed: Offset,
    /// A *dead job* is a record of a work queue that has failed for good. It stays until it has been copied to the dead-letter queue.
    pub(super) first_dead_job: Offset,
    pub(super) now: TimestampMs,
    /// Whether an active segment that has only deleted records is deleted too.
    pub(super) deletes_emptied_active: bool,
    /// Whether the segments that all groups have consumed are deleted, whatever their age.
    pub(super) deletes_consumed: bool,
    pub(super) bytes_max: Option<u64>,
    /// What `bytes_max` yields to, besides the high watermark and transactions.
    pub(super) size_yields_to: Option<Holder>,
    pub(super) age_max_ms: Option<i64>,
    pub(super) age_yields_to: Option<Holder>,
}

/// What keeps a limit from deleting a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    HighWatermark,
    Transaction,
    /// A group in `klog.retention.groups` has not consumed it.
    Group,
    DeadJob,
    /// `klog.on.full=refuse` without a group keeps all records.
    Refusal,
}

/// What one limit achieves, after the limits before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) segments: usize,
    /// Present if the limit would delete the next segment too.
    pub(crate) held_by: Option<Holder>,
}

/// What retention may delete of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionVerdict {
    /// How many of the oldest segments.
    pub segments: usize,
    /// Their bytes.
    pub bytes: u64,
    /// The log start offset afterwards.
    pub log_start: Offset,
    /// Where those segments end, or 0 without any.
    pub(crate) end: Offset,
    pub(crate) below_start: Share,
    pub(crate) by_size: Share,
    pub(crate) consumed: Share,
    pub(crate) by_age: Share,
}

impl RetentionVerdict {
    pub(super) fn is_held_by(&self, holder: Holder) -> bool {
        let shares = [self.by_size, self.consumed, self.by_age];
        shares.iter().any(|share| share.held_by == Some(holder))
    }
}

impl LogFacts {
    /// The offset from which `holder` keeps the records.
    fn first_held(&self, holder: Holder) -> Offset {
        match holder {
            Holder::HighWatermark => self.high_watermark,
            Holder::Transaction => self.first_unstable,
            Holder::Group => self.first_unconsumed,
            Holder::DeadJob => self.first_dead_job,
            Holder::Refusal => self.log_start,
        }
    }
}

/// Judges the `segments` of a log, oldest first. The limits apply in Kafka's order, and a segment that stays protects all later ones.
pub(super) fn retention_verdict(segments: &[SegmentFacts], log: &LogFacts) -> RetentionVerdict {
    let mut walk = Walk {
        segments,
        log,
        deleted: 0,
    };
    let mut verdict = RetentionVerdict {
        below_start: walk.delete_while(None, |segment, is_active| {
            segment.end <= log.log_start && (!is_active || log.deletes_emptied_active)
        }),
        ..RetentionVerdict::default()
    };
    if let Some(bytes_max) = log.bytes_max {
        let mut kept_bytes = bytes_of(&segments[walk.deleted..]);
        // As in Kafka, a segment expires by size only if the log still has at least `bytes_max` without it.
        verdict.by_size = walk.delete_while(log.size_yields_to, |segment, _| {
            kept_bytes -= segment.bytes;
            kept_bytes >= bytes_max
        });
    }
    if log.deletes_consumed {
        verdict.consumed = walk.delete_while(Some(Holder::Group), |segment, is_active| {
            !is_active || segment.bytes >= CONSUMED_ACTIVE_BYTES_MIN
        });
    }
    if let Some(age_max_ms) = log.age_max_ms {
        let has_expired = |time: TimestampMs| log.now.0.wrapping_sub(time.0) > age_max_ms;
        verdict.by_age = walk.delete_while(log.age_yields_to, |segment, _| {
            segment.time.is_some_and(has_expired)
        });
    }
    let deleted = &segments[..walk.deleted];
    verdict.segments = deleted.len();
    verdict.bytes = bytes_of(deleted);
    verdict.end = deleted.last().map_or(Offset::ZERO, |last| last.end);
    verdict.log_start = verdict.end.max(log.log_start);
    verdict
}

fn bytes_of(segments: &[SegmentFacts]) -> u64 {
    segments.iter().map(|segment| segment.bytes).sum()
}

/// The way through the segments, on which each limit continues where the one before it has stopped.
struct Walk<'a> {
    segments: &'a [SegmentFacts],
    log: &'a LogFacts,
    deleted: usize,
}

impl Walk<'_> {
    /// Advances while a limit `wants` the next segment and nothing holds that. `wants` also learns whether it is the active one.
    fn delete_while(
        &mut self,
        yields_to: Option<Holder>,
        mut wants: impl FnMut(&SegmentFacts, bool) -> bool,
    ) -> Share {
        let mut share = Share::default();
        while let Some(segment) = self.segments.get(self.deleted) {
            let is_active = self.deleted + 1 == self.segments.len();
            // An empty active segment would only be replaced by another.
            if (is_active && segment.bytes == 0) || !wants(segment, is_active) {
                break;
            }
            share.held_by = [Holder::HighWatermark, Holder::Transaction]
                .into_iter()
                .chain(yields_to)
                .find(|holder| self.log.first_held(*holder) < segment.end);
            if share.held_by.is_some() {
                break;
            }
            share.segments += 1;
            self.deleted += 1;
        }
        share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Segments of 10 offsets, each with its size in bytes and its largest timestamp.
    fn segments(all: &[(u64, i64)]) -> Vec<SegmentFacts> {
        let facts = |(&(bytes, time), end)| SegmentFacts {
            end: Offset(end),
            bytes,
            time: Some(TimestampMs(time)),
        };
        all.iter().zip((10..).step_by(10)).map(facts).collect()
    }

    /// A log without limits or holders, at the time 10,000 ms.
    fn unlimited() -> LogFacts {
        LogFacts {
            log_start: Offset(0),
            high_watermark: Offset::MAX,
            first_unstable: Offset::MAX,
            first_unconsumed: Offset::MAX,
            first_dead_job: Offset::MAX,
            now: TimestampMs(10_000),
            deletes_emptied_active: false,
            deletes_consumed: false,
            bytes_max: None,
            size_yields_to: None,
            age_max_ms: None,
            age_yields_to: None,
        }
    }

    fn judge(all: &[(u64, i64)], change: impl FnOnce(&mut LogFacts)) -> RetentionVerdict {
        let mut log = unlimited();
        change(&mut log);
        retention_verdict(&segments(all), &log)
    }

    #[test]
    fn hc26_and_manager_md_5_5_retention_never_shrinks_a_log_below_retention_bytes() {
        // The log has 486 bytes. It keeps 324 without the first segment, and 162 without the first two.
        let all = [(162, 1); 3];
        let expired = |bytes| judge(&all, |log| log.bytes_max = Some(bytes)).segments;
        assert_eq!(
            [486, 485, 325, 324, 163, 162, 0].map(expired),
            [0, 0, 0, 1, 1, 2, 3]
        );
        assert_eq!(judge(&all, |_| ()).segments, 0);
    }

    #[test]
    fn manager_md_5_5_a_segment_expires_only_above_retention_ms_and_after_all_earlier_ones() {
        // The segments are 5000, 4999 and 9999 ms old.
        let all = [(100, 5000), (100, 5001), (100, 1)];
        let expired = |ms| judge(&all, |log| log.age_max_ms = Some(ms)).segments;
        assert_eq!([5000, 4999, 4998, 0].map(expired), [0, 1, 3, 3]);
        let future = [(100, 99_999), (100, 1)];
        assert_eq!(judge(&future, |log| log.age_max_ms = Some(0)).segments, 0);
    }

    #[test]
    fn hc25_retention_never_deletes_beyond_the_high_watermark() {
        for (hw, expected) in [(0, 0), (9, 0), (10, 1), (29, 2), (30, 3)] {
            for (bytes_max, age_max_ms) in [(Some(0), None), (None, Some(0))] {
                let verdict = judge(&[(100, 1); 3], |log| {
                    (log.bytes_max, log.age_max_ms) = (bytes_max, age_max_ms);
                    log.high_watermark = Offset(hw);
                });
                assert_eq!(verdict.segments, expected, "{hw}");
                assert_eq!(verdict.is_held_by(Holder::HighWatermark), expected < 3);
            }
        }
    }

    #[test]
    fn log_md_10_4_the_log_start_offset_expires_the_active_segment_only_if_that_is_asked_for() {
        for (start, expected) in [(9, 0), (10, 1), (15, 1), (20, 2), (30, 2)] {
            let verdict = judge(&[(100, 1); 3], |log| log.log_start = Offset(start));
            assert_eq!(verdict.segments, expected, "{start}");
            assert_eq!(verdict.log_start, Offset(start));
        }
        for (start, expected) in [(29, 2), (30, 3)] {
            let verdict = judge(&[(100, 1); 3], |log| {
                (log.log_start, log.deletes_emptied_active) = (Offset(start), true);
            });
            assert_eq!(verdict.segments, expected, "{start}");
        }
    }

    #[test]
    fn manager_md_5_7_an_empty_active_segment_is_never_deleted() {
        let no_room = |log: &mut LogFacts| (log.bytes_max, log.age_max_ms) = (Some(0), Some(0));
        assert_eq!(judge(&[(100, 1), (0, 1)], no_room).segments, 1);
        assert_eq!(judge(&[(0, 1)], no_room).segments, 0);
    }

    #[test]
    fn manager_md_5_3_retention_by_age_continues_after_retention_by_size() {
        let all = [(100, 9999), (100, 1), (100, 1), (100, 9999)];
        let both = judge(&all, |log| {
            (log.bytes_max, log.age_max_ms) = (Some(300), Some(100));
        });
        assert_eq!((both.by_size.segments, both.by_age.segments), (1, 2));
        assert_eq!((both.bytes, both.log_start), (300, Offset(30)));
        assert_eq!(judge(&all, |log| log.age_max_ms = Some(100)).segments, 0);
    }

    #[test]
    fn each_limit_stops_at_its_own_holder_and_names_it() {
        let verdict = judge(&[(100, 1); 5], |log| {
            (log.bytes_max, log.size_yields_to) = (Some(0), Some(Holder::Group));
            (log.age_max_ms, log.age_yields_to) = (Some(0), Some(Holder::DeadJob));
            (log.first_unconsumed, log.first_dead_job) = (Offset(15), Offset(39));
        });
        let held = |segments, holder| Share {
            segments,
            held_by: Some(holder),
        };
        assert_eq!(verdict.by_size, held(1, Holder::Group));
        assert_eq!(verdict.by_age, held(2, Holder::DeadJob));
    }
}
