//! Validates an append whose offsets the leader assigns: checks each batch header, and decides whether the batch is stored as it
//! was sent (`in_place.rs`) or is rebuilt (`rebuild.rs`).
//!
//! Either way the result is exactly one batch of magic 2. Implements tests/spec/state.md 3.1-3.3 and 3.12.

use std::ops::Range;

use super::in_place::{OffsetRule, validate_in_place};
use super::rebuild::{check_structure, rebuild};
use super::records::Rules;
use super::scratch::with_scratch;
use super::shallow::Analysis;
use super::{Origin, ensure_batch_size};
use crate::config::{Compression, LogConfig};
use crate::error::{Error, RecordFlaws, Result};
use crate::format::batch::{Batch, BatchHeader};
use crate::format::codec::Codec;
use crate::types::{Offset, TimestampMs};

/// The one batch that a leader append stores. Only its base offset and leader epoch remain to be set, by [`crate::format::batch::stamp`].
#[derive(Debug)]
pub(in crate::log) struct Validated {
    /// The encoded batch, with base offset 0.
    pub(in crate::log) bytes: Vec<u8>,
    /// The parsed header of `bytes`.
    pub(in crate::log) header: BatchHeader,
    /// The time of the append if the topic uses LogAppendTime, otherwise -1.
    pub(in crate::log) log_append_time: TimestampMs,
}

/// How the stored batch is produced.
enum Strategy {
    /// The batch is stored as it was sent. The rule says which offsets its records must have.
    Keep(OffsetRule),
    /// A new batch is built from the records.
    Rebuild(Target),
}

/// The compression of a rebuilt batch.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub(super) codec: Codec,
    pub(super) level: Option<i32>,
}

/// Returns the codec with which a topic stores batches that were sent with the codec `source` (tests/spec/state.md 3.1).
pub(in crate::log) fn target_codec(compression: Compression, source: Codec) -> Codec {
    match compression {
        Compression::Producer => source,
        Compression::Uncompressed => Codec::None,
        Compression::Gzip => Codec::Gzip,
        Compression::Snappy => Codec::Snappy,
        Compression::Lz4 => Codec::Lz4,
        Compression::Zstd => Codec::Zstd,
    }
}

/// Validates every record of an append by a client or a coordinator, and returns the batch to store.
pub(in crate::log) fn validate_leader(
    bytes: &[u8],
    analysis: &Analysis,
    origin: Origin,
    config: &LogConfig,
    now: TimestampMs,
) -> Result<Validated> {
    let Some((first_range, first)) = analysis.batches.first() else {
        return Err(Error::invalid_record("an append has no batch"));
    };
    // An append has exactly one batch. The exception is uncompressed messages of magic 0 or 1, where each message counts as a batch.
    let must_be_single = first.is_v2() || analysis.source_codec != Codec::None;
    if must_be_single && analysis.batches.len() > 1 {
        return Err(Error::invalid_record(format!(
            "an append must have one batch if it is compressed or of magic 2, but has {}",
            analysis.batches.len()
        )));
    }
    let rules = Rules::new(config, now);
    let batch_at = |range: &Range<usize>| Batch::new(bytes.get(range.clone()).unwrap_or_default());
    let stored = with_scratch(config, |scratch| match strategy(analysis, origin, config) {
        Strategy::Keep(offsets) => {
            check_batch(first, first, origin)?;
            let batch = batch_at(first_range)?;
            validate_in_place(&batch, offsets, &rules, &mut scratch.decoder)
        }
        Strategy::Rebuild(target) => {
            if analysis.source_codec == Codec::None && target.codec == Codec::None {
                // Without compression, a rebuild only converts magic 0 or 1 to magic 2. In that case Kafka reports a malformed
                // record in any batch before all other errors, so the structure is checked first.
                let all = analysis.batches.iter().map(|(range, _)| batch_at(range));
                check_structure(all, &mut scratch.decoder)?;
            }
            // Each header is checked only when its batch is reached, so errors in the records of earlier batches come first.
            let batches = analysis.batches.iter().map(|(range, header)| {
                check_batch(first, header, origin)?;
                batch_at(range)
            });
            let limit = config.max_message_bytes;
            let rebuilt = rebuild(batches, first, target, &rules, limit, scratch)?;
            let size_bytes = Batch::new(&rebuilt)?.header().size_bytes;
            ensure_batch_size(size_bytes, limit)?;
            Ok(rebuilt)
        }
    })?;
    let header = *Batch::new(&stored)?.header();
    debug_assert!(
        header.is_v2() && header.base_offset == Offset::ZERO,
        "a leader stores a batch of magic 2 whose offsets are not assigned yet"
    );
    Ok(Validated {
        bytes: stored,
        header,
        log_append_time: rules.append_time().unwrap_or(TimestampMs::NONE),
    })
}

/// Decides between keeping and rebuilding (tests/spec/state.md 3.2). A batch is kept if it has magic 2 and the topic's codec.
fn strategy(analysis: &Analysis, origin: Origin, config: &LogConfig) -> Strategy {
    let source = analysis.source_codec;
    let codec = target_codec(config.compression, source);
    let mut headers = analysis.batches.iter().map(|(_, header)| header);
    let keeps = if source == Codec::None && codec == Codec::None {
        headers.all(BatchHeader::is_v2)
    } else {
        // With compression on either side, the first batch decides. It is kept if it has the topic's codec and magic 2. An uncompressed
        // control batch is kept too, because it stays uncompressed on every topic.
        headers.next().is_some_and(|first| {
            (source == codec && first.is_v2())
                || (source == Codec::None && first.attributes.is_control())
        })
    };
    if !keeps {
        // The configured level applies only if the topic names a codec.
        let level = config.compression_level();
        return Strategy::Rebuild(Target { codec, level });
    }
    // Kafka checks the offsets of the records only if the batch is compressed or the topic has a codec. klog is stricter, and always
    // checks them for a client.
    let allows_any_offsets =
        origin != Origin::Client && source == Codec::None && codec == Codec::None;
    Strategy::Keep(if allows_any_offsets {
        OffsetRule::Any
    } else {
        OffsetRule::FromZero
    })
}

/// Checks the header of one batch of an append whose first batch is `first` (tests/spec/state.md 3.3, (a) to (f)). A batch without
/// records is rejected for every origin, because no offset could be assigned to it.
fn check_batch(first: &BatchHeader, header: &BatchHeader, origin: Origin) -> Result<()> {
    if header.magic != first.magic {
        return Err(Error::invalid_record(format!(
            "a batch of magic {} is part of an append of magic {}",
            header.magic, first.magic
        ))
        .with_flaws(RecordFlaws {
            magic: 1,
            ..RecordFlaws::default()
        }));
    }
    if !header.is_v2() {
        return Ok(());
    }
    let offset_count = i64::from(header.last_offset_delta()) + 1;
    let is_client = origin == Origin::Client;
    // Kafka makes these checks only for clients, so only their failures count in the metrics of invalid records.
    let flaws = RecordFlaws {
        offset_or_sequence: u64::from(is_client),
        ..RecordFlaws::default()
    };
    if header.record_count <= 0 || (is_client && offset_count != i64::from(header.record_count)) {
        return Err(Error::invalid_record(format!(
            "a batch claims {} records over {offset_count} offsets",
            header.record_count
        ))
        .with_flaws(flaws));
    }
    if !is_client {
        return Ok(());
    }
    if header.attributes.is_control() {
        return Err(
            Error::invalid_record("a producer may not append a control batch").with_flaws(flaws),
        );
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(Error::invalid_record(format!(
            "a batch of the producer {} has the base sequence {}",
            header.producer_id, header.base_sequence
        ))
        .with_flaws(flaws));
    }
    Ok(())
}
