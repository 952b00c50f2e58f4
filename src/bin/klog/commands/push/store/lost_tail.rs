//! Takes the records that a log has lost after they were pushed out of its next state.
//!
//! In a table that is not enough, because the cluster compacts earlier values away in favour of the lost ones. So their keys are sent again.

use std::collections::BTreeMap;
use std::ops::Range;

use klog::TopicKind;
use klog::types::Offset;
use rdkafka::message::Message;

use crate::cluster::client::Client;
use crate::cluster::fault::Outcome;
use crate::cluster::fingerprint::committed_cursor;
use crate::cluster::lineage::LostTail;
use crate::cluster::native::Operation;
use crate::cluster::topics::TopicConfig;
use crate::commands::push::search::end_of_kept;
use crate::commands::push::stream::{Corrections, Stream};

/// The most bytes of corrections. They must fit into one transaction.
const CORRECTED_BYTES_MAX: usize = 4 << 20;
/// What a correction counts for besides its key and value.
const RECORD_BYTES: usize = 32;

pub(in crate::commands::push) fn undo(
    client: &Client,
    stream: &mut Stream,
    config: &TopicConfig,
) -> Outcome<()> {
    let first_lost = |stream: &Stream| stream.progress.lineage.as_ref()?.lost.first().copied();
    while let Some(tail) = first_lost(stream) {
        let name = stream.log.partition().clone();
        // The pusher may not read the timers in the cluster, and sending them again harms no consumer.
        if stream.state.timers.is_some() {
            return Ok(stream.restart(stream.progress.target_range().end)?);
        }
        client.check_allowed(&stream.target.topic, &[Operation::Read])?;
        let lost = end_of_kept(client, stream, config, tail)?.map(|first| first..tail.target_end);
        if stream.log.config().kind() == Some(TopicKind::Table) {
            let found = lost
                .clone()
                .map(|lost| corrections(client, stream, tail, lost));
            let Some(corrections) = found.transpose()?.flatten() else {
                eprintln!(
                    "klog: warning: {name} is sent again from its start, because the keys of its lost records are too many or unknown"
                );
                return Ok(stream.restart(stream.progress.target_range().end)?);
            };
            stream.state.corrections.extend(corrections);
        }
        if let Some(lineage) = &mut stream.progress.lineage {
            lineage.lost.remove(0);
            lineage.counts.kept = lineage
                .counts
                .kept
                .and_then(|kept| kept.checked_sub(tail.offsets));
            if !lost.is_some_and(|lost| lineage.gaps.undo(Some(lost))) {
                lineage.has_diverged = true;
                eprintln!(
                    "klog: warning: cannot tell where the lost records of {name} begin in the cluster, so a restore may have them"
                );
            }
        }
        stream.is_dirty = true;
    }
    Ok(())
}

/// The keys of the `lost` records that the table has not written since. Returns `None` if the cluster may lack one, or they are too large.
fn corrections(
    client: &Client,
    stream: &Stream,
    tail: LostTail,
    lost: Range<i64>,
) -> Outcome<Option<Corrections>> {
    // By key, the offset and the size of its latest record.
    let mut latest = BTreeMap::<_, Option<(Offset, usize)>>::new();
    let (mut count, mut bytes) = (0, 0);
    if client.range(&stream.target)?.0 > lost.start {
        return Ok(None);
    }
    client.scan(
        &stream.target,
        rdkafka::Offset::Offset(lost.start),
        |record| {
            let at = record.offset();
            if let Some(key) = record
                .key()
                .filter(|_| at < lost.end && stream.may_have_sent(at))
            {
                count += 1;
                if latest.insert(key.to_vec(), None).is_none() {
                    bytes += RECORD_BYTES + key.len();
                }
            }
            Ok(at + 1 < lost.end && bytes <= CORRECTED_BYTES_MAX)
        },
    )?;
    let mut cursor = committed_cursor(&stream.log, stream.log.start_offset());
    loop {
        let records = cursor.next_records(1000)?;
        if records.is_empty() {
            break;
        }
        for record in records.iter() {
            if let Some(found) = record.key.and_then(|key| latest.get_mut(key)) {
                *found = Some((record.offset, record.value.map_or(0, <[u8]>::len)));
            }
        }
    }
    latest.retain(|_, found| found.is_none_or(|(offset, _)| offset < tail.from));
    bytes += latest
        .values()
        .flatten()
        .map(|(_, size)| size)
        .sum::<usize>();
    let offsets = latest
        .into_iter()
        .map(|(key, found)| (key, found.map(|(offset, _)| offset)));
    Ok((count == tail.offsets && bytes <= CORRECTED_BYTES_MAX).then(|| offsets.collect()))
}
