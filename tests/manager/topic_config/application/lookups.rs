//! A lookup by time finds the first record that the log still has. Kafka's finds nothing if an earlier match was deleted.

use klog::log::{Log, TimeTarget};
use klog::types::{Offset, TimestampMs, TopicPartition};

use crate::support::engine::{Home, NOW, append, rec, t0};
use crate::support::random::Random;

fn find(log: &Log, time: i64) -> Option<i64> {
    let found = log.offset_for_timestamp(TimeTarget::At(TimestampMs(time)));
    found.unwrap().map(|found| found.offset.0)
}

#[test]
fn the_owner_and_a_reader_find_the_first_remaining_record_of_a_time() {
    let mut random = Random::from_env("the_owner_and_a_reader_find_the_first_remaining_record");
    for _ in 0..10 {
        let home = Home::new().set_broker("klog.defaults", "application");
        let owner = home.open();
        let owned = t0(&owner);
        // A reader learns of the defaults from the log's files.
        let reader = Home::at(&home.dir);
        let mut times = Vec::new();
        for _ in 0..6 {
            for _ in 0..8 {
                times.push(NOW - 100 + times.len() as i64 + random.between(0, 10));
                append(&owned, &[rec(times[times.len() - 1], "key", "value")]);
                if random.once_in(3) {
                    owned.roll().unwrap();
                }
            }
            let start = random.between(owned.start_offset().0, times.len() as i64);
            owner.delete_records(&owned, Offset(start)).unwrap();
            let follower = reader.follow();
            let followed = follower.log(&TopicPartition::new("t", 0)).unwrap();
            for time in NOW - 101..NOW - 40 {
                let expected = (start..times.len() as i64).find(|&at| times[at as usize] >= time);
                assert_eq!(find(&owned, time), expected, "the owner, at {time}");
                assert_eq!(find(&followed, time), expected, "the reader, at {time}");
            }
        }
    }
}
