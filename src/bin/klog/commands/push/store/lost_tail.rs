//! Takes the records that a log has lost after they were pushed out of its next state.
//!
//! In a table that is not enough, because the cluster compacts earlier values away in favour of the lost ones. So their keys are sent again.
//! A log whose lost records cannot be found with certainty is sent again from its start, so a state never has them.

use std::collections::BTreeMap;
use std::ops::Range;

use klog::{Offset, TopicKind};
use rdkafka::message::Message;

use crate::cluster::client::Client;
use crate::cluster::fault::{Fault, Outcome};
use crate::cluster::fingerprint::{committed_cursor, last_record_below};
use crate::cluster::lineage::LostTail;
use crate::cluster::native::Operation;
use crate::cluster::ranges::RANGES_MAX;
use crate::cluster::state::{LogState, State};
use crate::cluster::topics::TopicConfig;
use crate::commands::push::search::search_kept;
use crate::commands::push::stream::{Corrections, Stream};

/// The most bytes of corrections. They must fit into one transaction.
const CORRECTED_BYTES_MAX: usize = 4 << 20;
/// After this many sessions a table is sent whole instead. That copes with a refused record and with a slow link.
const ATTEMPTS_MAX: u32 = 2;
/// What a correction counts for besides its key and value.
const RECORD_BYTES: usize = 32;

/// Changes no stream unless all can continue; the one that cannot is then stuck. `attempts` counts the sessions that have corrections.
pub(in crate::commands::push) fn undo_all(
    client: &Client,
    streams: &mut [Stream],
    configs: &BTreeMap<String, TopicConfig>,
    latest: Option<&State>,
    attempts: &mut u32,
) -> Outcome<()> {
    let mut changed = streams.to_vec();
    for (stream, original) in changed.iter_mut().zip(&mut *streams) {
        let stored = latest.and_then(|state| state.logs.get(stream.log.partition()));
        match undo(
            client,
            stream,
            &configs[&*stream.target.topic],
            stored,
            *attempts < ATTEMPTS_MAX,
        ) {
            Err(Fault::Fatal(error)) => {
                original.problems.stuck = Some(error);
                return Ok(());
            }
            undone => undone?,
        }
    }
    *attempts += u32::from(
        changed
            .iter()
            .any(|stream| !stream.state.corrections.is_empty()),
    );
    streams.swap_with_slice(&mut changed);
    Ok(())
}

fn undo(
    client: &Client,
    stream: &mut Stream,
    config: &TopicConfig,
    stored: Option<&LogState>,
    may_correct: bool,
) -> Outcome<()> {
    // The pusher may not read the timers in the cluster, so it sends them all again.
    if stream.state.timers.is_some() {
        return Ok(());
    }
    let first_lost = |stream: &Stream| stream.progress.lineage.as_ref()?.lost.first().copied();
    let is_table = stream.log.config().kind() == Some(TopicKind::Table);
    while let Some(tail) = first_lost(stream) {
        client.check_allowed(&stream.target.topic, &[Operation::Read])?;
        let kept = last_record_below(&stream.log, tail.from)?;
        let first = match kept {
            None => Some(stream.progress.target_range().start),
            Some(last) => match recorded_place(stream, stored, last.offset) {
                Some(place) => Some(place + 1),
                None if !is_table && client.range(&stream.target)?.0 >= tail.target_end => {
                    // The cluster has deleted them all, but an earlier restore may have them. Those that the state maps are undone.
                    stream.note_divergence();
                    let runs = stored.iter().flat_map(|stored| stored.map.runs());
                    let recorded = runs
                        .filter(|run| run.local.start >= tail.from)
                        .find_map(|run| recorded_place(stream, stored, run.local.start));
                    Some(recorded.unwrap_or(tail.target_end))
                }
                None => search_kept(client, stream, config, last, tail)?.map(|place| place + 1),
            },
        };
        let Some(lost) = first.map(|first| first..tail.target_end) else {
            return Ok(stream.send_again("the cluster does not show where its lost records begin")?);
        };
        if is_table {
            let found = may_correct.then(|| corrections(client, stream, tail, lost.clone()));
            let Some(corrections) = found.transpose()?.flatten() else {
                return Ok(
                    stream.send_again("the keys of its lost records cannot be corrected alone")?
                );
            };
            stream.state.corrections.extend(corrections);
        }
        let Some(lineage) = &mut stream.progress.lineage else {
            break;
        };
        lineage.lost.remove(0);
        stream.is_dirty = true;
        let has_corrections = lineage.corrected.within(lost.clone()).next().is_some();
        let counted = lineage.counts.kept.filter(|_| is_table && !has_corrections);
        lineage.counts.kept = counted.and_then(|kept| kept.checked_sub(tail.offsets));
        if !is_table {
            lineage
                .dropped
                .insert(kept.map_or(0, |last| last.offset.next().0)..tail.from.0);
        }
        let own = lineage.gaps.foreign.missing_in(lost);
        let is_exact = lineage.gaps.undo(own) & lineage.dropped.keep_last(RANGES_MAX).is_none();
        lineage.has_diverged |= !is_exact;
    }
    Ok(())
}

/// The cluster's offset of a record that the log has kept, if a restore or the latest state has recorded it.
fn recorded_place(stream: &Stream, stored: Option<&LogState>, local: Offset) -> Option<i64> {
    let lineage = stream.progress.lineage.as_ref()?;
    if local < lineage.restored_below {
        return Some(local.0);
    }
    let stored = stored.filter(|stored| {
        stored.target == *stream.target.topic && stored.target_id == stream.progress.target_id
    })?;
    let place = stored.map.get(local).filter(|place| place.has_record)?;
    // The state may be of an earlier use of the local offset. That record is then undone, or precedes a take-over or a new start.
    let since = lineage.restored_below.0.max(lineage.gaps.known_from);
    (place.offset >= since && stream.may_have_sent(place.offset)).then_some(place.offset)
}

/// The keys of the `lost` records that the table has not sent since. Returns `None` if the cluster may lack one, or they are too large.
fn corrections(
    client: &Client,
    stream: &Stream,
    tail: LostTail,
    lost: Range<i64>,
) -> Outcome<Option<Corrections>> {
    // By key, the offset and the size of its latest record.
    let mut latest = BTreeMap::<_, Option<(Offset, usize)>>::new();
    let (mut count, mut bytes) = (0, 0);
    let lineage = stream.progress.lineage.as_ref();
    let is_correction = |at| lineage.is_some_and(|lineage| lineage.corrected.contains(at));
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
                .filter(|_| at < lost.end && (stream.may_have_sent(at) || is_correction(at)))
            {
                count += u64::from(!is_correction(at));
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
            // An unsent record may be lost too before it corrects its key. It counts only if compaction has left no earlier one.
            if let Some(found) = record.key.and_then(|key| latest.get_mut(key))
                && (record.offset < stream.progress.next || found.is_none())
            {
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
