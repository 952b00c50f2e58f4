//! The *margin*: space under the store's size limit that a send to a queue must leave free, so that the queue can still be emptied.
//!
//! For example, a queue of 10 MB in a store with a limit of 16 MB refuses sends once less than 2 MB are free. Its workers can then still
//! store their results. A `Share::Handler` is a send that the handler of a running job makes.

use super::Target;
use crate::config::TopicKind;
use crate::error::{ErrorKind, Result};
use crate::io::Request;
use crate::log::Log;
use crate::store::owner::topics::{Share, dead_letter_origin};

/// The consumers of a queue must store their results before they free anything. So a queue leaves as much space as it takes, up to
/// an eighth of the limit. A full queue thus cannot lock out other topics, nor an empty queue that it feeds. A handler's send
/// leaves half as much, because its job frees space too. Timers leave as much as a queue, for the sends that they make.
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
    // The margin shrinks with the queue, which freeing space may compact.
    loop {
        margin = margin.min(topic.bytes() / divisor);
        match log.free_dir_space(bytes + margin) {
            Err(_) if topic.bytes() / divisor < margin => {}
            Err(e)
                if e.kind() == ErrorKind::LogFull
                    && (topic.is_for_timers()
                        || topic.logs().iter().any(|log| is_temporary(log))) =>
            {
                return Err(e);
            }
            _ => return Ok(()),
        }
    }
}

/// Whether consumers or expiry will remove records of a log that must stay now.
pub(crate) fn is_temporary(log: &Log) -> bool {
    let config = log.config();
    let is_queue = config.kind() == Some(TopicKind::Queue)
        && dead_letter_origin(&log.partition().topic).is_none();
    let first = if is_queue {
        log.holding_group().map(|(position, _)| position)
    } else {
        None
    };
    (is_queue || config.kind().is_some() && config.retention_ms.is_some())
        && first.unwrap_or(log.start_offset()) < log.end_offset()
}
