//! A cursor over all partitions of a topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klog::{
    CancelToken, ErrorKind, Manager, Offset, Patience, TimestampMs, TopicCursor,
    TopicCursorOptions, TopicStart, WriteDurability,
};

use crate::support::engine::{Home, NOW, append, log, rec};
use crate::support::random::Random;

/// The partition, offset and timestamp of a record.
type Seen = (i32, i64, i64);

const LONG: Duration = Duration::from_mins(1);

fn put(manager: &Manager, partition: i32, times: &[i64]) {
    let records: Vec<_> = times.iter().map(|ms| rec(NOW + ms, "k", "value")).collect();
    append(&log(manager, &format!("t-{partition}")), &records);
}

fn open(manager: &Arc<Manager>, change: impl FnOnce(&mut TopicCursorOptions)) -> TopicCursor {
    let mut options = TopicCursorOptions::default();
    change(&mut options);
    TopicCursor::open(manager, "t", options).unwrap()
}

fn next(cursor: &mut TopicCursor, max: usize, patience: &Patience<'_>) -> klog::Result<Vec<Seen>> {
    let records = cursor.next_records(max, patience)?;
    assert!(records.len() <= max);
    let all = records.iter();
    Ok(all
        .map(|(partition, r)| (partition, r.offset.0, r.timestamp.0 - NOW))
        .collect())
}

fn rest(cursor: &mut TopicCursor, max: usize) -> Vec<Seen> {
    let mut all = Vec::new();
    loop {
        let records = next(cursor, max, &Patience::NONE).unwrap();
        if records.is_empty() {
            return all;
        }
        all.extend(records);
    }
}

/// Appends batches whose times mostly rise, and returns the records of each partition.
fn random_topic(manager: &Manager, random: &mut Random) -> BTreeMap<i32, Vec<Seen>> {
    let (mut all, partitions) = (BTreeMap::<_, Vec<_>>::new(), random.between(1, 12));
    for step in 0..300 {
        let partition = i32::try_from(random.between(0, partitions)).unwrap();
        let count = *random.pick(&[1, 1, 3, 200]);
        let times: Vec<_> = (0..count)
            .map(|_| 10 * step + random.between(0, 30))
            .collect();
        put(manager, partition, &times);
        let own = all.entry(partition).or_default();
        for time in times {
            own.push((partition, i64::try_from(own.len()).unwrap(), time));
        }
    }
    all
}

fn merged(partitions: &BTreeMap<i32, Vec<Seen>>) -> Vec<Seen> {
    let mut heads: Vec<&[Seen]> = partitions.values().map(Vec::as_slice).collect();
    let mut all = Vec::new();
    while let Some(head) = (heads.iter_mut().filter(|h| !h.is_empty())).min_by_key(|h| h[0].2) {
        all.push(*head.split_off_first().unwrap());
    }
    all
}

fn by_partition(records: &[Seen]) -> BTreeMap<i32, Vec<Seen>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for record in records {
        all.entry(record.0).or_default().push(*record);
    }
    all
}

#[test]
fn each_record_is_returned_once_whatever_the_order_and_the_memory() {
    let mut random = Random::from_env("each_record_is_returned_once");
    for _ in 0..6 {
        let home = Home::new()
            .with_klog_defaults()
            .set("internal.segment.bytes", 20_000);
        let manager = Arc::new(home.open());
        let expected = random_topic(&manager, &mut random);
        for merges in [false, true] {
            let (memory_bytes, max) = (*random.pick(&[0, 1, 40_000]), *random.pick(&[1, 7, 5000]));
            let change =
                |o: &mut TopicCursorOptions| (o.merges, o.memory_bytes) = (merges, memory_bytes);
            let all = rest(&mut open(&manager, change), max);
            assert_eq!(by_partition(&all), expected);
            assert!(!merges || all == merged(&expected));
        }
    }
}

#[test]
fn adjacent_periods_have_each_record_once() {
    let mut random = Random::from_env("adjacent_periods_have_each_record_once");
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    let expected = random_topic(&manager, &mut random);
    for merges in [false, true] {
        let mut all = Vec::new();
        for from in (0..3200).step_by(400) {
            let mut cursor = open(&manager, |options| {
                options.start = TopicStart::Time(TimestampMs(NOW + from));
                (options.until, options.merges) = (Some(TimestampMs(NOW + from + 400)), merges);
            });
            all.extend(rest(&mut cursor, 50));
        }
        assert_eq!(by_partition(&all), expected);
    }
}

#[test]
fn a_group_continues_exactly_after_its_last_commit() {
    let mut random = Random::from_env("a_group_continues_exactly");
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    let (expected, mut all) = (random_topic(&manager, &mut random), Vec::new());
    loop {
        let mut cursor = open(&manager, |options| {
            (options.group, options.merges) = (Some("g".into()), random.once_in(2));
        });
        let records = next(&mut cursor, 1 + random.below(400), &Patience::NONE).unwrap();
        if records.is_empty() {
            break;
        }
        all.extend(records);
        cursor.commit(WriteDurability::PageCache).unwrap();
        // These are not committed, so the next cursor returns them again.
        next(&mut cursor, 30, &Patience::NONE).unwrap();
    }
    assert_eq!(by_partition(&all), expected);
}

#[test]
fn a_long_partition_does_not_keep_the_others_waiting() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    (0..100).for_each(|_| put(&manager, 0, &[0; 1000]));
    put(&manager, 1, &[0]);
    for max in [1, 1000] {
        let all = rest(&mut open(&manager, |_| ()), max);
        assert!(all.iter().position(|record| record.0 == 1).unwrap() < 20_000);
    }
}

#[test]
fn deleted_records_are_reported_once_and_committed_only_then() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    put(&manager, 3, &[0, 1]);
    let resume = || open(&manager, |options| options.group = Some("g".into()));
    let mut cursor = resume();
    assert_eq!(rest(&mut cursor, 10).len(), 2);
    put(&manager, 3, &[2, 3, 4]);
    manager
        .delete_records(&log(&manager, "t-3"), Offset(4))
        .unwrap();
    cursor.commit(WriteDurability::PageCache).unwrap();
    let mut unaware = resume();
    unaware.commit(WriteDurability::PageCache).unwrap();
    for mut cursor in [resume(), cursor] {
        let error = next(&mut cursor, 10, &Patience::NONE).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::OffsetOutOfRange);
        assert_eq!(
            (error.partition(), error.offset(), error.position()),
            (Some(3), Some(2), Some(2))
        );
        cursor.commit(WriteDurability::PageCache).unwrap();
        assert_eq!(rest(&mut cursor, 10), [(3, 4, 4)]);
    }
    assert_eq!(rest(&mut resume(), 10), [(3, 4, 4)]);
}

#[test]
fn a_follower_gets_new_records_and_partitions_in_the_owner_and_beside_it() {
    for is_owner in [true, false] {
        let home = Home::new().with_klog_defaults();
        let owner = Arc::new(home.open());
        put(&owner, 0, &[0]);
        let reader = if is_owner {
            Arc::clone(&owner)
        } else {
            Arc::new(home.follow())
        };
        let mut cursor = open(&reader, |options| {
            (options.start, options.follows) = (TopicStart::Latest, true);
        });
        let idle = next(&mut cursor, 10, &Patience::NONE).unwrap_err();
        assert_eq!(idle.kind(), ErrorKind::TimedOut);
        for (partition, offset) in [(0, 1), (7, 0), (0, 2), (7, 1)] {
            std::thread::scope(|threads| {
                threads.spawn(|| put(&owner, partition, &[5]));
                let records = next(&mut cursor, 10, &Patience::of(LONG)).unwrap();
                assert_eq!(records, [(partition, offset, 5)]);
            });
        }
        let token = CancelToken::default();
        std::thread::scope(|threads| {
            threads.spawn(|| token.fire());
            let cancelled = next(&mut cursor, 10, &Patience::of(LONG).cancelled_by(&token));
            assert_eq!(cancelled.unwrap_err().kind(), ErrorKind::Cancelled);
        });
    }
}

#[test]
fn a_truncation_and_a_deletion_are_each_reported_once() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    for time in 0..3 {
        put(&manager, 0, &[time]);
    }
    put(&manager, 1, &[0]);
    let mut cursor = open(&manager, |options| options.follows = true);
    let mut read = || next(&mut cursor, 10, &Patience::of(LONG));
    assert_eq!(read().unwrap().len(), 4);
    manager
        .truncate_to(&log(&manager, "t-0"), Offset(1))
        .unwrap();
    assert_eq!(read().unwrap_err().resume_offset(), Some(1));
    manager
        .delete_log(log(&manager, "t-1").partition())
        .unwrap();
    assert_eq!(
        read().unwrap_err().kind(),
        ErrorKind::UnknownTopicOrPartition
    );
    put(&manager, 1, &[9]);
    assert_eq!(read().unwrap(), [(1, 0, 9)]);
}

#[test]
fn a_missing_topic_and_a_commit_without_a_group_are_errors() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    let missing = TopicCursor::open(&manager, "t", TopicCursorOptions::default());
    assert_eq!(
        missing.err().unwrap().kind(),
        ErrorKind::UnknownTopicOrPartition
    );
    put(&manager, 0, &[0]);
    let refused = open(&manager, |_| ()).commit(WriteDurability::PageCache);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidArgument);
}

#[test]
fn a_commit_after_a_truncation_skips_no_new_record() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    (0..3).for_each(|time| put(&manager, 0, &[time]));
    let resume = || open(&manager, |options| options.group = Some("g".into()));
    let mut cursor = resume();
    assert_eq!(next(&mut cursor, 10, &Patience::NONE).unwrap().len(), 3);
    manager
        .truncate_to(&log(&manager, "t-0"), Offset(1))
        .unwrap();
    put(&manager, 0, &[7, 8, 9]);
    cursor.commit(WriteDurability::PageCache).unwrap();
    assert_eq!(rest(&mut resume(), 10), [(0, 1, 7), (0, 2, 8), (0, 3, 9)]);
}

#[test]
fn records_deleted_before_a_partitions_first_turn_are_reported() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    put(&manager, 0, &[0, 1, 2]);
    let mut cursor = open(&manager, |_| ());
    manager
        .delete_records(&log(&manager, "t-0"), Offset(2))
        .unwrap();
    let error = next(&mut cursor, 10, &Patience::NONE).unwrap_err();
    assert_eq!((error.offset(), error.position()), (Some(0), Some(2)));
    assert_eq!(rest(&mut cursor, 10), [(0, 2, 2)]);
}

#[test]
fn a_group_misses_nothing_of_a_partition_that_was_created_in_its_absence() {
    for start in [TopicStart::Earliest, TopicStart::Latest] {
        let home = Home::new().with_klog_defaults();
        let manager = Arc::new(home.open());
        log(&manager, "t-1");
        let resume = || open(&manager, |o| (o.group, o.start) = (Some("g".into()), start));
        resume().commit(WriteDurability::PageCache).unwrap();
        put(&manager, 0, &[0, 1, 2]);
        manager
            .delete_records(&log(&manager, "t-0"), Offset(1))
            .unwrap();
        let mut cursor = resume();
        let error = next(&mut cursor, 10, &Patience::NONE).unwrap_err();
        assert_eq!((error.offset(), error.position()), (Some(0), Some(1)));
        assert_eq!(rest(&mut cursor, 10), [(0, 1, 1), (0, 2, 2)]);
    }
}

#[test]
fn following_lasts_until_its_time_although_all_partitions_have_ended() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    put(&manager, 0, &[2000]);
    let mut cursor = open(&manager, |o| {
        (o.follows, o.until) = (true, Some(TimestampMs(NOW + 1000)));
    });
    let idle = next(&mut cursor, 10, &Patience::NONE).unwrap_err();
    assert_eq!(idle.kind(), ErrorKind::TimedOut);
    put(&manager, 1, &[5]);
    assert_eq!(
        next(&mut cursor, 10, &Patience::of(LONG)).unwrap(),
        [(1, 0, 5)]
    );
}

#[test]
fn a_second_follower_of_a_reader_starts_at_the_present_end() {
    let home = Home::new().with_klog_defaults();
    let owner = home.open();
    put(&owner, 0, &[0]);
    let reader = Arc::new(home.follow());
    let follow = || {
        open(&reader, |o| {
            (o.start, o.follows) = (TopicStart::Latest, true);
        })
    };
    // Refreshes make the reader watch its logs.
    (0..20).for_each(|_| reader.refresh().unwrap());
    next(&mut follow(), 10, &Patience::of(Duration::from_millis(600))).unwrap_err();
    put(&owner, 0, &[1]);
    let mut cursor = follow();
    put(&owner, 0, &[2]);
    assert_eq!(
        next(&mut cursor, 10, &Patience::of(LONG)).unwrap(),
        [(0, 2, 2)]
    );
}

#[test]
fn a_follower_waits_for_the_time_at_which_it_starts() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    put(&manager, 0, &[0]);
    let start = TopicStart::Time(TimestampMs(NOW + 100));
    let mut cursor = open(&manager, |o| (o.start, o.follows) = (start, true));
    put(&manager, 0, &[50]);
    let idle = next(&mut cursor, 10, &Patience::NONE).unwrap_err();
    assert_eq!(idle.kind(), ErrorKind::TimedOut);
    put(&manager, 0, &[60, 100, 70]);
    assert_eq!(
        next(&mut cursor, 10, &Patience::of(LONG)).unwrap(),
        [(0, 3, 100), (0, 4, 70)]
    );
}

#[test]
fn a_follower_that_waits_for_a_time_reports_deleted_records() {
    for (partition, first) in [(0, 1), (1, 0)] {
        let home = Home::new().with_klog_defaults();
        let manager = Arc::new(home.open());
        put(&manager, 0, &[0]);
        let start = TopicStart::Time(TimestampMs(NOW + 100));
        let mut cursor = open(&manager, |o| (o.start, o.follows) = (start, true));
        put(&manager, partition, &[100, 101, 102]);
        let written = log(&manager, &format!("t-{partition}"));
        manager.delete_records(&written, Offset(first + 2)).unwrap();
        let error = next(&mut cursor, 10, &Patience::of(LONG)).unwrap_err();
        assert_eq!((error.offset(), error.position()), (Some(first), Some(2)));
        assert_eq!(
            next(&mut cursor, 10, &Patience::of(LONG)).unwrap(),
            [(partition, first + 2, 102)]
        );
    }
}

#[test]
fn an_offset_is_committed_again_after_a_truncation_below_it() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    (0..3).for_each(|time| put(&manager, 0, &[time]));
    let resume = || open(&manager, |options| options.group = Some("g".into()));
    let mut cursor = resume();
    assert_eq!(next(&mut cursor, 10, &Patience::NONE).unwrap().len(), 3);
    cursor.commit(WriteDurability::PageCache).unwrap();
    manager
        .truncate_to(&log(&manager, "t-0"), Offset(1))
        .unwrap();
    put(&manager, 0, &[7, 8]);
    next(&mut cursor, 10, &Patience::NONE).unwrap_err();
    assert_eq!(rest(&mut cursor, 10), [(0, 1, 7), (0, 2, 8)]);
    cursor.commit(WriteDurability::PageCache).unwrap();
    assert_eq!(rest(&mut resume(), 10), []);
}

#[test]
fn a_deletion_is_reported_before_the_records_of_the_next_log_of_that_name() {
    let home = Home::new().with_klog_defaults();
    let manager = Arc::new(home.open());
    put(&manager, 0, &[0]);
    let mut cursor = open(&manager, |options| options.follows = true);
    assert_eq!(next(&mut cursor, 10, &Patience::NONE).unwrap().len(), 1);
    next(&mut cursor, 10, &Patience::NONE).unwrap_err();
    manager
        .delete_log(log(&manager, "t-0").partition())
        .unwrap();
    put(&manager, 0, &[9]);
    // The next call begins with a search.
    std::thread::sleep(Duration::from_millis(550));
    let deleted = next(&mut cursor, 10, &Patience::NONE).unwrap_err();
    assert_eq!(deleted.kind(), ErrorKind::UnknownTopicOrPartition);
    assert_eq!(
        next(&mut cursor, 10, &Patience::of(LONG)).unwrap(),
        [(0, 0, 9)]
    );
}
