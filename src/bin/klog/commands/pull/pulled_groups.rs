//! `klog pull --groups`: commits the offsets of the cluster's consumer groups locally. A copy has the cluster's offsets, so
//! they need no translation.

use klog::{Manager, WriteDurability};
use rdkafka::consumer::Consumer;
use rdkafka::error::KafkaError;

use crate::cluster::client::Client;
use crate::cluster::fault::{Fault, Outcome};
use crate::cluster::native::{group_names, group_offsets};
use crate::output::terminal::warn_once;

/// Copies the offsets in `topics`. One beyond the local log end is stored as that end, until the log has caught up.
pub(super) fn copy(client: &Client, manager: &Manager, topics: &[&str]) -> Outcome<()> {
    let (native, timeout) = (client.consumer.client(), client.timeout);
    let mut groups = group_names(native, timeout)
        .map_err(|code| Fault::of("list the groups", &KafkaError::AdminOp(code)))?;
    // That list omits the groups of other protocols, such as Streams. This one has them, but may hide a broker's error.
    let all = (client.consumer.fetch_group_list(None, timeout))
        .map_err(|e| Fault::of("list the groups", &e))?;
    groups.extend(
        all.groups()
            .iter()
            .flat_map(|group| std::ffi::CString::new(group.name())),
    );
    groups.sort();
    groups.dedup();
    if groups.is_empty() {
        warn_once(
            "no groups",
            format_args!(
                "the cluster lists no consumer group; with ACLs, the user needs Describe on each group"
            ),
        );
    }
    for name in groups {
        let group = name.to_string_lossy();
        let offsets = group_offsets(native, &name, timeout).map_err(|code| {
            Fault::needing(
                format_args!("get the offsets of group {group}"),
                &KafkaError::AdminOp(code),
                format_args!("Describe on group {group}"),
            )
        })?;
        for (partition, offset) in offsets {
            // A new partition has no log until the next pass.
            if topics.contains(&&*partition.topic)
                && let Ok(log) = manager.log(&partition)
            {
                let offset = offset.min(log.end_offset());
                if manager.committed_offset(&log, &group)? != Some(offset) {
                    manager.commit_offset(&log, &group, offset, WriteDurability::default())?;
                }
            }
        }
    }
    Ok(manager.flush_all()?)
}
