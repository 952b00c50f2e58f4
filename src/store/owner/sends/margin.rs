//! The *margin*: space under the store's size limit that a send to a queue must leave free, so that the queue can still be emptied.
//!
//! For example, a queue of 10 MB in a store with a limit of 16 MB refuses sends once less than 2 MB are free. Its workers can then still
//! store their results. A `Share::Handler` is a send that the handler of a running job makes.

use super::Target;
use crate::config::TopicKind;
use crate::error::{ErrorKind, Result};
use crate::io::Request;
use crate::log::Log;
use crate::store::owner::read::MaxAge;
use crate::store::owner::topics::{Share, dead_letter_origin};

/// Frees space for a send and its margin, and fails with LOG_FULL if the send should wait instead.
///
/// The consumers of a queue must store their results before they free anything. So the margin is as large as the queue, up to an
/// eighth of the limit. An empty queue has none, so the workers of a full queue can still send to an empty one. A handler's send
/// leaves half as much, because its job frees space too. The topic of the sends for later leaves as much as a queue, for those sends.
pub(crate) fn leave_space_for_consumers(
    target @ Target { topic, .. }: &Target<'_>,
    share: Share,
) -> Result<()> {
    let log = topic.first_log();
    let Some(budget) = log
        .budget()
        .filter(|_| topic.kind() == Some(TopicKind::Queue) || topic.is_for_timers())
    else {
        return Ok(());
    };
    let divisor = if share == Share::Handler { 2 } else { 1 };
    let mut margin = budget.limit / 8 / divisor;
    let bytes = target.bytes();
    if log
        .dir_health()
        .space()
        .check(&Request::of(bytes + margin))
        .is_ok()
    {
        return Ok(());
    }
    loop {
        margin = margin.min(topic.bytes() / divisor);
        match log.free_dir_space(bytes + margin) {
            // The attempt has compacted the queue, so a smaller margin is enough.
            Err(_) if topic.bytes() / divisor < margin => {}
            // The margin is for consumers, so a send waits for it only if they have records left to finish.
            Err(e)
                if e.kind() == ErrorKind::LogFull
                    && (topic.is_for_timers()
                        || topic.logs().iter().any(|log| is_temporary(log))) =>
            {
                return Err(e);
            }
            // The append itself finds out whether it fits, and reports any other error.
            _ => return Ok(()),
        }
    }
}

/// Whether a log has records that cannot be removed yet, but that consumers or expiry will remove later.
pub(crate) fn is_temporary(log: &Log) -> bool {
    let config = log.config();
    // Nothing consumes a dead-letter queue unless an operator says so.
    let is_queue = config.kind() == Some(TopicKind::Queue)
        && dead_letter_origin(&log.partition().topic).is_none();
    // A queue needs its records from the position of its slowest group on.
    let first_needed = if is_queue {
        log.holding_group().map(|(position, _)| position)
    } else {
        None
    };
    let expires = MaxAge::length_ms(log).is_some();
    (is_queue || expires) && first_needed.unwrap_or(log.start_offset()) < log.end_offset()
}
