//! What an operator should look at in a store, for `status` and `report`.

use std::path::Path;

use klog::store::{JobFilter, Status, TopicStatus};
use klog::{Patience, Store};

use crate::output::units;

/// A scheduled send that is this late is reported.
const OVERDUE_MS: u64 = 10_000;

/// Whether senders may soon wait. A ring frees its own space.
pub(crate) fn is_nearly_full(status: &Status) -> bool {
    let rings = status
        .topics
        .iter()
        .filter(|topic| topic.kind == Some(klog::TopicKind::Ring));
    let kept = status
        .bytes
        .saturating_sub(rings.map(|ring| ring.bytes).sum());
    status.max_bytes.is_some_and(|limit| kept > limit / 2)
}

/// One sentence for each finding, with what to do. A healthy store has none.
pub(crate) fn findings(dir: &Path, store: &Store, status: &Status, now_ms: i64) -> Vec<String> {
    let dir = dir.display();
    let mut found = Vec::new();
    if let Some(limit) = status.max_bytes.filter(|_| is_nearly_full(status)) {
        found.push(format!(
            "the store uses {} of its {}, so senders may soon wait; `klog config {dir} --max-bytes` raises the limit",
            units::bytes(status.bytes),
            units::bytes(limit)
        ));
    }
    for topic in &status.topics {
        let name = &topic.name;
        found.extend(
            topic
                .error
                .iter()
                .map(|error| format!("topic {name} fails: {error}")),
        );
        for group in &topic.groups {
            let subject = format!("group {} of topic {name}", group.name);
            found.extend(
                group
                    .blocked
                    .iter()
                    .map(|why| format!("{subject} is blocked: {why}")),
            );
            for (count, state) in [(group.dead, "dead"), (group.delayed, "delayed")] {
                if count > 0 {
                    let jobs =
                        units::counted(count, &format!("{state} job"), &format!("{state} jobs"));
                    found.push(format!(
                        "{subject} has {jobs}; see `klog jobs {dir} {name} --state {state}`"
                    ));
                }
            }
        }
        found.extend(overdue(store, topic, now_ms));
    }
    found
}

fn overdue(store: &Store, topic: &TopicStatus, now_ms: i64) -> Option<String> {
    let named = store.named(&topic.name);
    // An error is already that of a topic.
    let page = named
        .list_jobs(&JobFilter::default(), None, 1, &Patience::ENDLESS)
        .ok()?;
    let late_ms = u64::try_from(now_ms - page.jobs.first()?.due_ms?).ok()?;
    (late_ms > OVERDUE_MS).then(|| {
        format!(
            "a scheduled send to topic {} is {} late; it needs space, and an application that has the store open",
            topic.name,
            units::duration(late_ms)
        )
    })
}
