//! A lookup by time finds the first record that the log still has. Kafka's finds nothing if an earlier match was deleted.

use klog::{Log, Offset, TimeTarget, TimestampMs, TopicPartition};

use crate::support::engine::{Home, NOW, append, rec, t0};
use crate::support::random::Random;

fn find(log: &Log, time: i64) -> Option<i64> {
    let found = log.offset_for_timestamp(TimeTarget::At(TimestampMs(time)));
    found.unwrap().map(|found| found.offset.0)
}

#[test]
fn the_owner_and_a_reader_find_the_first_remaining_record_of_a_time() {
    let mut random = Random::from_env("the_owner_and_a_reader_find_the_first_remaining_record");
    for defaults in ["application", "kafka"].repeat(5) {
        let home = Home::new().set_broker("klog.defaults", defaults);
        let owner = home.open();
        let owned = t0(&owner);
        let mut records = Vec::new();
        for _ in 0..6 {
            for _ in 0..8 {
                let offset = owned.end_offset().0;
                let time = NOW - 100 + offset + random.between(0, 10);
                append(&owned, &[rec(time, "key", "value")]);
                records.push((offset, time));
                if random.once_in(3) {
                    owned.roll().unwrap();
                }
            }
            let start = random.between(owned.start_offset().0, owned.end_offset().0);
            owner.delete_records(&owned, Offset(start)).unwrap();
            records.retain(|&(offset, _)| offset >= start);
            let follower = home.follow();
            let followed = follower.log(&TopicPartition::new("t", 0)).unwrap();
            for target in NOW - 101..NOW - 40 {
                let first = records.iter().find(|&&(_, time)| time >= target);
                let expected = first.map(|&(offset, _)| offset);
                assert_eq!(find(&owned, target), expected, "the owner, at {target}");
                assert_eq!(find(&followed, target), expected, "the reader, at {target}");
            }
        }
    }
}
