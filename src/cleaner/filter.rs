//! The rules that decide whether the cleaner keeps a batch and each of its records.
//!
//! These are pure functions; `rewrite.rs` applies them. A batch's *delete horizon* is the time from which its tombstones, or its
//! transaction marker, may be removed. The *offset map* has the latest offset of each key in the dirty part of the log.
//!
//! Implements tests/spec/cleaner.md 6.2-6.6 and docs/reference/compatibility.md D82.

use crate::format::batch::BatchHeader;
use crate::types::{Offset, TimestampMs};

/// The last write of a producer, according to the producer state. Its batch is kept, so that the producer is recognised when it writes
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastOfProducer {
    /// The producer's last data batch ends at this offset.
    Data(Offset),
    /// Only transaction markers of the producer are known. They have this producer epoch.
    MarkersOf(i16),
}

/// What happens to a batch if none of its records is kept, like Kafka's `BatchRetention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Retention {
    /// The batch is deleted without reading its records.
    Delete,
    /// An empty batch is kept, because this is the last batch of its producer.
    RetainEmptyForProducer,
    /// An empty batch is kept, because this is the last batch below the high watermark. Without it, the log would lose the information
    /// that its offsets reach that far (KAFKA-17076).
    RetainEmptyAtHighWatermark,
    /// The batch is deleted if filtering leaves it empty.
    DeleteEmpty,
}

impl Retention {
    /// Returns whether an empty batch is written if no record is kept.
    #[must_use]
    pub const fn retains_empty(self) -> bool {
        matches!(
            self,
            Self::RetainEmptyForProducer | Self::RetainEmptyAtHighWatermark
        )
    }
}

/// Returns whether all records of a batch are dropped, regardless of their keys (tests/spec/cleaner.md 6.2).
///
/// For a data batch, `can_discard` means that it was aborted, and it is dropped at once. For a marker, it means that no data of its
/// transaction remains, and the marker is dropped once its delete horizon is reached.
#[must_use]
pub fn discards_records(header: &BatchHeader, can_discard: bool, now: TimestampMs) -> bool {
    if header.attributes.is_control() {
        can_discard
            && header
                .delete_horizon()
                .is_some_and(|horizon| horizon <= now)
    } else {
        can_discard
    }
}

/// Returns whether a batch is the last one of its producer (tests/spec/cleaner.md 6.3). `known` is that producer's last write, or `None`
/// if the producer is no longer in the producer state.
#[must_use]
pub fn is_last_of_producer(header: &BatchHeader, known: Option<LastOfProducer>) -> bool {
    match known {
        None => false,
        Some(LastOfProducer::Data(last)) => header.last_offset == last,
        Some(LastOfProducer::MarkersOf(epoch)) => {
            header.attributes.is_control() && header.producer_epoch == epoch
        }
    }
}

/// Decides what happens to a batch if none of its records is kept (tests/spec/cleaner.md 6.3).
#[must_use]
pub fn batch_retention(
    header: &BatchHeader,
    known: Option<LastOfProducer>,
    high_watermark: Offset,
    discards_records: bool,
) -> Retention {
    if header.has_producer_id() && is_last_of_producer(header, known) {
        Retention::RetainEmptyForProducer
    } else if header.last_offset.next() == high_watermark {
        Retention::RetainEmptyAtHighWatermark
    } else if discards_records {
        Retention::Delete
    } else {
        Retention::DeleteEmpty
    }
}

/// Whether tombstones of magic 0 and 1 are kept. They have no delete horizon, so the modification time of their segment decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LegacyTombstones {
    /// The tombstones are kept.
    Keep,
    /// The tombstones are dropped.
    Drop,
}

/// The properties of a record, apart from its key, that decide whether it is kept.
#[derive(Clone, Copy, Debug)]
pub struct RecordFacts {
    /// The offset of the record.
    pub offset: Offset,
    /// Whether the record has a key.
    pub has_key: bool,
    /// Whether the record has a value, even an empty one. A record without a value is a tombstone.
    pub has_value: bool,
}

/// The inputs of [`fate_of`] that are the same for all records of a batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchRule {
    /// Whether all records are dropped ([`discards_records`]).
    pub discards_records: bool,
    /// Whether this is a control batch. The keys of control records play no part in compaction.
    pub is_control: bool,
    /// Whether the batch has magic 2.
    pub is_v2: bool,
    /// The delete horizon of the batch, if it has one.
    pub horizon: Option<TimestampMs>,
    /// The last offset that the offset map covers.
    pub mapped_upto: Offset,
    /// The rule for tombstones of magic 0 and 1.
    pub legacy_tombstones: LegacyTombstones,
    /// The time of this cleaning, with which delete horizons are compared.
    pub now: TimestampMs,
}

/// Whether a record is kept or dropped, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Fate {
    /// The record's transaction was aborted.
    DropAborted,
    /// The record is a marker whose transaction has no data left, and its delete horizon is reached.
    DropMarker,
    /// The record is a control record.
    KeepControl,
    /// The record is beyond the range that the offset map covers, so it is left for a later cleaning.
    KeepUnmapped,
    /// The record has no key, so compaction cannot know which record it replaces.
    DropNoKey,
    /// A later record has the same key.
    DropSuperseded,
    /// The record is the latest one with its key.
    KeepLatest,
    /// The record is a tombstone that a reader may still need to see.
    KeepTombstone,
    /// The record is a tombstone whose delete horizon is reached.
    DropTombstone,
}

impl Fate {
    /// All variants, in the order of their discriminants.
    pub const ALL: [Self; 9] = [
        Self::DropAborted,
        Self::DropMarker,
        Self::KeepControl,
        Self::KeepUnmapped,
        Self::DropNoKey,
        Self::DropSuperseded,
        Self::KeepLatest,
        Self::KeepTombstone,
        Self::DropTombstone,
    ];

    /// Returns whether the record is kept.
    #[must_use]
    pub const fn keeps(self) -> bool {
        matches!(
            self,
            Self::KeepControl | Self::KeepUnmapped | Self::KeepLatest | Self::KeepTombstone
        )
    }
}

/// Decides whether a record is kept (tests/spec/cleaner.md 6.5). `latest` looks up the record's key in the offset map, and is called
/// only if the result depends on it.
#[must_use]
#[inline]
pub fn fate_of(
    batch: &BatchRule,
    record: &RecordFacts,
    latest: impl FnOnce() -> Option<Offset>,
) -> Fate {
    if batch.discards_records {
        return if batch.is_control {
            Fate::DropMarker
        } else {
            Fate::DropAborted
        };
    }
    if batch.is_control {
        return Fate::KeepControl;
    }
    if record.offset > batch.mapped_upto {
        return Fate::KeepUnmapped;
    }
    if !record.has_key {
        return Fate::DropNoKey;
    }
    if latest().is_some_and(|latest| record.offset < latest) {
        return Fate::DropSuperseded;
    }
    if record.has_value {
        return Fate::KeepLatest;
    }
    // The record is a tombstone, and the latest record of its key.
    let is_kept = if batch.is_v2 {
        // No horizon means that the tombstone is cleaned for the first time. It is kept, and `outcome` gives its batch a horizon.
        batch.horizon.is_none_or(|horizon| batch.now < horizon)
    } else {
        batch.legacy_tombstones == LegacyTombstones::Keep
    };
    if is_kept {
        Fate::KeepTombstone
    } else {
        Fate::DropTombstone
    }
}

/// A summary of the records that are kept from one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Kept {
    /// The number of records that are kept.
    pub records: u64,
    /// The number of records in the batch.
    pub of: u64,
    /// Whether a kept record is a tombstone.
    pub has_tombstone: bool,
}

/// What is written in place of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// Nothing is written.
    Nothing,
    /// A batch without records is written.
    Empty,
    /// The batch is copied unchanged.
    Verbatim,
    /// A new batch is written, with the kept records and this delete horizon.
    Rewritten(Option<TimestampMs>),
}

/// Decides what is written in place of a batch (tests/spec/cleaner.md 6.6).
///
/// A batch that has no delete horizon yet gets `new_horizon` in two cases: it keeps a tombstone, or it is a marker whose transaction has
/// no data left. `starts_horizon` indicates the second case. `new_horizon` is `None` if computing it has overflowed.
#[must_use]
pub fn outcome(
    header: &BatchHeader,
    retention: Retention,
    kept: Kept,
    starts_horizon: bool,
    new_horizon: Option<TimestampMs>,
) -> Outcome {
    if kept.records == 0 {
        return if retention.retains_empty() {
            Outcome::Empty
        } else {
            Outcome::Nothing
        };
    }
    let current_horizon = header.delete_horizon();
    let sets_horizon = (kept.has_tombstone || starts_horizon) && current_horizon.is_none();
    if sets_horizon {
        return Outcome::Rewritten(new_horizon);
    }
    // A batch of magic 0 or 1 is rewritten even if it keeps all its records, which converts it to magic 2.
    if kept.records == kept.of && header.is_v2() {
        return Outcome::Verbatim;
    }
    // The new batch keeps the horizon of the old one. A negative horizon counts as no horizon.
    Outcome::Rewritten(current_horizon.filter(|horizon| horizon.0 >= 0))
}

/// Returns the delete horizon for tombstones that are kept for the first time. As in Kafka, the sum wraps on overflow, and a negative
/// result means no horizon.
#[must_use]
pub fn new_horizon(now: TimestampMs, delete_retention_ms: i64) -> Option<TimestampMs> {
    Some(TimestampMs(now.0.wrapping_add(delete_retention_ms))).filter(|horizon| horizon.0 >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::batch::{Attributes, BatchHeader};
    use crate::types::{LeaderEpoch, ProducerId};

    /// Returns the header of a batch with the offsets 10 to 14, from producer 1 with epoch 3. `control` makes it a control batch.
    fn header(control: bool, horizon: Option<i64>) -> BatchHeader {
        BatchHeader {
            magic: 2,
            size_bytes: 100,
            base_offset: Offset(10),
            last_offset: Offset(14),
            attributes: Attributes(0)
                .with_control(control)
                .with_delete_horizon(horizon.is_some()),
            crc: 0,
            leader_epoch: LeaderEpoch(0),
            base_timestamp: TimestampMs(horizon.unwrap_or(5)),
            max_timestamp: TimestampMs(5),
            producer_id: ProducerId(1),
            producer_epoch: 3,
            base_sequence: 0,
            record_count: 5,
        }
    }

    #[test]
    fn cleaner_md_6_2_aborted_batches_and_expired_markers_lose_all_records() {
        let now = TimestampMs(100);
        for (control, can_discard, horizon, expected) in [
            (false, true, None, true),
            (false, false, Some(1), false),
            (true, true, Some(100), true),
            (true, true, Some(101), false),
            (true, true, None, false),
            (true, false, Some(1), false),
        ] {
            let found = discards_records(&header(control, horizon), can_discard, now);
            assert_eq!(found, expected, "{control} {can_discard} {horizon:?}");
        }
    }

    #[test]
    fn cleaner_md_6_3_the_last_batch_of_a_producer_or_below_the_high_watermark_is_kept_empty() {
        use LastOfProducer::{Data, MarkersOf};
        let data = header(false, None);
        let marker = header(true, None);
        let anonymous = BatchHeader {
            producer_id: ProducerId(-1),
            ..data
        };
        // Two high watermarks: one far beyond the batch, and one directly after it.
        let (far, here) = (Offset(99), Offset(15));
        for (batch, known, high_watermark, discards, expected) in [
            (
                &data,
                Some(Data(Offset(14))),
                here,
                true,
                Retention::RetainEmptyForProducer,
            ),
            (
                &data,
                Some(Data(Offset(13))),
                far,
                false,
                Retention::DeleteEmpty,
            ),
            (&data, Some(MarkersOf(3)), far, true, Retention::Delete),
            (
                &marker,
                Some(MarkersOf(3)),
                far,
                true,
                Retention::RetainEmptyForProducer,
            ),
            (
                &marker,
                Some(MarkersOf(2)),
                far,
                false,
                Retention::DeleteEmpty,
            ),
            (
                &anonymous,
                Some(Data(Offset(14))),
                far,
                false,
                Retention::DeleteEmpty,
            ),
            (
                &data,
                None,
                here,
                true,
                Retention::RetainEmptyAtHighWatermark,
            ),
            (&data, None, far, true, Retention::Delete),
        ] {
            assert_eq!(
                batch_retention(batch, known, high_watermark, discards),
                expected
            );
        }
    }

    /// Returns the rule for a data batch of magic 2 at the time 100, with an offset map that covers the offsets up to 20.
    fn rule() -> BatchRule {
        BatchRule {
            discards_records: false,
            is_control: false,
            is_v2: true,
            horizon: None,
            mapped_upto: Offset(20),
            legacy_tombstones: LegacyTombstones::Drop,
            now: TimestampMs(100),
        }
    }

    /// Returns the fate of a record. `latest` is the offset of its key in the offset map.
    fn fate(
        batch: &BatchRule,
        offset: i64,
        has_key: bool,
        has_value: bool,
        latest: Option<i64>,
    ) -> Fate {
        let record = RecordFacts {
            offset: Offset(offset),
            has_key,
            has_value,
        };
        fate_of(batch, &record, || latest.map(Offset))
    }

    #[test]
    fn cleaner_md_6_5_the_rules_for_keeping_a_record_apply_in_order() {
        let rule = rule();
        let aborted = BatchRule {
            discards_records: true,
            ..rule
        };
        assert_eq!(fate(&aborted, 21, true, true, None), Fate::DropAborted);
        let control = BatchRule {
            is_control: true,
            ..rule
        };
        assert_eq!(fate(&control, 5, true, true, Some(9)), Fate::KeepControl);
        assert_eq!(
            fate(
                &BatchRule {
                    is_control: true,
                    ..aborted
                },
                5,
                true,
                true,
                None
            ),
            Fate::DropMarker
        );
        assert_eq!(fate(&rule, 21, false, false, None), Fate::KeepUnmapped);
        assert_eq!(fate(&rule, 20, false, true, None), Fate::DropNoKey);
        assert_eq!(fate(&rule, 4, true, true, Some(5)), Fate::DropSuperseded);
        assert_eq!(fate(&rule, 5, true, true, Some(5)), Fate::KeepLatest);
        assert_eq!(fate(&rule, 5, true, true, Some(4)), Fate::KeepLatest);
        assert_eq!(fate(&rule, 5, true, true, None), Fate::KeepLatest);
        assert_eq!(fate(&rule, 5, true, false, None), Fate::KeepTombstone);
        for (horizon, expected) in [
            (101, Fate::KeepTombstone),
            (100, Fate::DropTombstone),
            (99, Fate::DropTombstone),
        ] {
            let rule = BatchRule {
                horizon: Some(TimestampMs(horizon)),
                ..rule
            };
            assert_eq!(fate(&rule, 5, true, false, None), expected, "{horizon}");
        }
        let old = BatchRule {
            is_v2: false,
            ..rule
        };
        assert_eq!(fate(&old, 5, true, false, None), Fate::DropTombstone);
        let kept = BatchRule {
            legacy_tombstones: LegacyTombstones::Keep,
            ..old
        };
        assert_eq!(fate(&kept, 5, true, false, None), Fate::KeepTombstone);
    }

    #[test]
    fn cleaner_md_6_6_a_batch_is_copied_rewritten_emptied_or_dropped() {
        let new = Some(TimestampMs(1100));
        // `records` of the five records are kept. The other flag below, an argument of `outcome`, is `starts_horizon`.
        let kept = |records, has_tombstone| Kept {
            records,
            of: 5,
            has_tombstone,
        };
        let plain = header(false, None);
        let dated = header(false, Some(50));
        let old = BatchHeader { magic: 1, ..plain };
        let any = Retention::DeleteEmpty;
        let empty = Retention::RetainEmptyForProducer;
        assert_eq!(
            outcome(&plain, any, kept(5, false), false, new),
            Outcome::Verbatim
        );
        assert_eq!(
            outcome(&plain, any, kept(5, true), false, new),
            Outcome::Rewritten(new)
        );
        assert_eq!(
            outcome(&dated, any, kept(5, true), false, new),
            Outcome::Verbatim
        );
        assert_eq!(
            outcome(&plain, any, kept(3, false), false, new),
            Outcome::Rewritten(None)
        );
        assert_eq!(
            outcome(&dated, any, kept(3, true), false, new),
            Outcome::Rewritten(Some(TimestampMs(50)))
        );
        assert_eq!(
            outcome(&old, any, kept(5, false), false, new),
            Outcome::Rewritten(None)
        );
        assert_eq!(
            outcome(&plain, any, kept(5, false), true, new),
            Outcome::Rewritten(new)
        );
        assert_eq!(
            outcome(&plain, any, kept(0, false), true, new),
            Outcome::Nothing
        );
        assert_eq!(
            outcome(&plain, empty, kept(0, false), false, new),
            Outcome::Empty
        );
        assert_eq!(
            outcome(&old, empty, kept(0, false), false, new),
            Outcome::Empty,
            "docs/reference/compatibility.md D82"
        );
        assert_eq!(
            outcome(&plain, any, kept(5, true), false, None),
            Outcome::Rewritten(None)
        );
    }

    #[test]
    fn cleaner_md_6_6_a_delete_horizon_that_overflows_is_not_set() {
        assert_eq!(new_horizon(TimestampMs(5), 10), Some(TimestampMs(15)));
        assert_eq!(new_horizon(TimestampMs(5), i64::MAX), None);
    }
}
