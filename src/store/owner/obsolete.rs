//! Estimates the space that a send can free without a wait: the replaced values of tables, and the finished jobs of queues.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use crate::config::TopicKind;
use crate::keys::Found;
use crate::log::{CursorOptions, Log, with_limits};
use crate::manager::Manager;
use crate::store::owner::read::distance;
use crate::store::owner::space::Freed;
use crate::store::owner::topics::Topic;

/// About so many records are read to estimate the replaced values. The standard error is under 5% of the topics' size.
const SAMPLES: u64 = 128;

pub(crate) fn obsolete_bytes(manager: &Manager, topics: &[Arc<Topic>]) -> u64 {
    let sample_bytes = topics.iter().map(|topic| topic.bytes()).sum::<u64>() / SAMPLES + 1;
    let mut obsolete = 0;
    for topic in topics {
        for log in topic.logs() {
            obsolete += if topic.kind() == Some(TopicKind::Table) && !topic.is_for_timers() {
                replaced_bytes(topic, log, sample_bytes)
            } else {
                (log.size_bytes()).saturating_sub(manager.unfinished_bytes(log))
            };
        }
    }
    obsolete
}

/// Estimates the replaced values in a log of a table, from one random record for each `sample_bytes`. An unreadable one counts as live.
fn replaced_bytes(topic: &Topic, log: &Arc<Log>, sample_bytes: u64) -> u64 {
    let mut replaced = 0;
    for (segment, end) in with_limits(log.segments().as_slice(), log.end_offset()) {
        let (base, size) = (segment.base_offset(), segment.size_bytes());
        let (offsets, samples) = (distance(base, end), size.div_ceil(sample_bytes));
        let (mut by_count, mut by_size) = (0, 0);
        for number in (0..samples).filter(|_| offsets > 0) {
            // A hash keeps the estimate steady while the table is unchanged.
            let seed = (log.partition(), base.0, number);
            let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(seed) % offsets;
            let offset = base + ((number * offsets + random) / samples).cast_signed();
            if let Ok(records) = log
                .unwatched_cursor(offset, CursorOptions::stored())
                .next_records(1)
                && let Some(record) = records.get(0).filter(|record| record.offset < end)
                && let Ok(Some(latest)) = topic.key_index().latest(record.key.unwrap_or_default())
                && latest.offset > record.offset
                && let Some(Freed(bytes)) = Freed::copy_of(0, &record, records.batch_of(0))
            {
                by_count += size / samples;
                by_size += bytes * offsets / samples;
            }
        }
        // Many small replaced values must not stand for large live ones, nor a large one for many small ones.
        replaced += by_count.min(by_size);
    }
    replaced
}
