//! Reads single records for callers that keep no cursor.
//!
//! A get takes a spare cursor of its log and returns it afterwards. A cursor holds the batch that it has read last, so a get of another
//! offset in that batch needs no I/O. The logs of a manager share the limits, so that thousands of idle logs keep no memory.

use std::sync::Arc;

use crate::io::sync::Mutex;
use crate::log::{Cursor, CursorOptions, Isolation, Log};
use crate::types::Offset;

/// The most spare cursors, and thus the most readers that each find their batch again.
const CURSORS_MAX: usize = 16;
/// The most bytes in their buffers. This allows for several batches of Kafka's default maximum size.
const BYTES_MAX: usize = 8 * 1024 * 1024;

/// The spare cursors of a manager's gets.
#[derive(Default)]
pub(crate) struct Gets {
    /// The most recently used cursor is last. The lock is never held during I/O.
    #[allow(clippy::vec_box)] // A cursor is large, and moves at each get.
    spare: Mutex<Vec<Box<Cursor>>>,
}

impl Gets {
    /// Runs `get` with a cursor of `log`, preferably one that holds the batch of `offset`. The cursor's position is arbitrary.
    pub(crate) fn with_cursor<T>(
        &self,
        log: &Arc<Log>,
        isolation: Isolation,
        offset: Offset,
        get: impl FnOnce(&mut Cursor) -> T,
    ) -> T {
        let mut cursor = self.take(log, isolation, offset).unwrap_or_else(|| {
            let options = CursorOptions {
                isolation,
                ..CursorOptions::default()
            };
            Box::new(log.unwatched_cursor(offset, options))
        });
        cursor.update_limits();
        let result = get(&mut cursor);
        self.put(cursor);
        result
    }

    fn take(&self, log: &Arc<Log>, isolation: Isolation, offset: Offset) -> Option<Box<Cursor>> {
        let mut spare = self.spare.lock();
        let mut finished = None;
        let mut oldest = None;
        for (index, cursor) in spare.iter().enumerate().rev() {
            if !Arc::ptr_eq(cursor.log(), log) || cursor.isolation() != isolation {
                continue;
            }
            if cursor.holds(offset) || cursor.continues_at(offset) {
                return Some(spare.remove(index));
            }
            if finished.is_none() && !cursor.has_buffered_records() {
                finished = Some(index);
            }
            oldest = Some(index);
        }
        // A cursor that has read ahead may belong to another reader that continues there. It is taken only if no more can be kept.
        let is_full = spare.len() >= CURSORS_MAX || bytes_of(&spare) > BYTES_MAX / 2;
        let index = if is_full {
            finished.or(oldest)
        } else {
            finished
        };
        index.map(|index| spare.remove(index))
    }

    fn put(&self, cursor: Box<Cursor>) {
        if cursor.capacity_bytes() > BYTES_MAX {
            return;
        }
        let mut spare = self.spare.lock();
        spare.push(cursor);
        while spare.len() > CURSORS_MAX || bytes_of(&spare) > BYTES_MAX {
            spare.remove(0);
        }
    }

    /// Drops the spare cursors of `log`, which would otherwise keep its files open after a deletion.
    pub(crate) fn release(&self, log: &Arc<Log>) {
        let mut spare = self.spare.lock();
        spare.retain(|cursor| !Arc::ptr_eq(cursor.log(), log));
    }
}

fn bytes_of(cursors: &[Box<Cursor>]) -> usize {
    cursors.iter().map(|cursor| cursor.capacity_bytes()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ConfigSet;
    use crate::format::builder::BatchBuilder;
    use crate::log::AppendOptions;
    use crate::manager::{CreateOptions, Manager, ManagerOptions};
    use crate::types::TopicPartition;

    /// Runs `test` with a log of 40 batches, each with ten values of `value_bytes`.
    fn with_log(value_bytes: usize, test: impl FnOnce(&Arc<Log>)) {
        let dir = tempfile::tempdir().unwrap();
        let config = Arc::new(ConfigSet::broker().resolve().unwrap());
        let manager = Manager::open(ManagerOptions::new(vec![dir.path().into()], config)).unwrap();
        let name = TopicPartition::new("t", 0);
        let log = manager
            .get_or_create_log(&name, &CreateOptions::default())
            .unwrap();
        let value = vec![7; value_bytes];
        for _ in 0..40 {
            let mut batch = BatchBuilder::new();
            for _ in 0..10 {
                batch
                    .push(log.now(), None, Some(&value), [].into_iter())
                    .unwrap();
            }
            log.append(&mut batch, &AppendOptions::default()).unwrap();
        }
        test(&log);
    }

    /// Gets a record, and returns whether a spare cursor had its batch.
    fn was_held(gets: &Gets, log: &Arc<Log>, offset: i64) -> bool {
        gets.with_cursor(log, Isolation::LogEnd, Offset(offset), |cursor| {
            let was_held = cursor.holds(Offset(offset));
            assert!(cursor.get(Offset(offset)).unwrap().is_some());
            was_held
        })
    }

    #[test]
    fn readers_that_take_turns_each_keep_their_batch() {
        with_log(10, |log| {
            let gets = Gets::default();
            for step in 0..40 {
                for reader in 0..8 {
                    assert_eq!(was_held(&gets, log, reader * 50 + step), step % 10 != 0);
                }
            }
        });
    }

    #[test]
    fn spare_cursors_stay_within_their_limits_and_release_their_log() {
        for value_bytes in [10, 90_000] {
            with_log(value_bytes, |log| {
                let gets = Gets::default();
                let references = Arc::strong_count(log);
                for batch in 0..40 {
                    was_held(&gets, log, batch * 10);
                    let spare = gets.spare.lock();
                    assert!(spare.len() <= CURSORS_MAX && bytes_of(&spare) <= BYTES_MAX);
                }
                gets.release(log);
                assert_eq!(Arc::strong_count(log), references);
            });
        }
    }
}
