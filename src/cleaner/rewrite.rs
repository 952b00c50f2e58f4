//! Applies the rules of [`super::filter`] to one batch, and produces the bytes that replace it.
//!
//! The records are first *judged*: each gets a *verdict*, kept or dropped. Most batches are then dropped or copied whole. A batch is
//! encoded again only if it loses some records, gets a delete horizon or is converted to magic 2.
//!
//! Judging must know whether a later record has the same key. The *offset map* has the latest offset of each key, but a lookup has to
//! hash the key. So the cleaner also fills a *bitmap* of superseded offsets while it builds that map. The bitmap is used for the batches
//! that it covers, and the map for all others.
//!
//! Two other features remove records by a predicate instead of by these rules: erasing a key, and dropping the acknowledged records of
//! a queue. They use [`Rewriter::without`] and the size estimates here.
//!
//! Implements tests/spec/cleaner.md 6.5-6.9, 6.13 and docs/reference/compatibility.md D82.

use std::borrow::Cow;

use super::filter::{self, BatchRule, Fate, Kept, Outcome, RecordFacts, Retention};
use super::offset_map::{KeyHash, OffsetMap};
use super::pass::CHUNK_RECORDS;
use super::stats::{BatchFate, Stats};
use super::superseded::Superseded;
use crate::config::LogConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::decoder::{InnerRule, RecordDecoder};
use crate::format::record::{Record, RecordParts};
use crate::log::Log;
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs, to_usize};

/// The minimum size of a record, apart from its key, value and headers.
const RECORD_BYTES_MIN: usize = 7;

/// Filters one batch after another, and reuses its buffers for each.
pub(super) struct Rewriter {
    decoder: RecordDecoder,
    builder: BatchBuilder,
    /// The last *chunk* of the current batch: records are judged [`CHUNK_RECORDS`] at a time, to bound the memory. A small batch is one
    /// chunk, so it can be rewritten from this list without being decoded again.
    judged: Vec<Judged>,
    /// The verdicts of all records of the current batch.
    verdicts: Verdicts,
    /// The bitmap of the offsets for which the cleaner has found a later record with the same key.
    superseded: Superseded,
    /// The memory limit for the records of one batch, if any.
    held_bytes_max: Option<usize>,
    /// The offset of the last expired tombstone that was dropped, until the caller takes it.
    pub(super) last_dropped_tombstone: Option<Offset>,
}

/// The base offset and the last offset delta of a batch.
type Span = (Offset, i32);

/// One bit for each record of a batch, which is set if the record is kept. It must be this compact, because a small compressed batch can
/// contain a billion records.
#[derive(Default)]
struct Verdicts {
    words: Vec<u64>,
    /// The number of verdicts.
    len: usize,
}

impl Verdicts {
    fn clear(&mut self) {
        self.words.clear();
        self.len = 0;
    }

    fn push(&mut self, is_kept: bool) {
        let bit = self.len % 64;
        if bit == 0 {
            self.words.push(0);
        }
        if let Some(word) = self.words.last_mut() {
            *word |= u64::from(is_kept) << bit;
        }
        self.len += 1;
    }

    fn iter(&self) -> impl Iterator<Item = bool> {
        (0..self.len).map(|i| {
            let word = self.words.get(i / 64).copied().unwrap_or_default();
            word >> (i % 64) & 1 == 1
        })
    }
}

/// A record of the batch that is being filtered.
struct Judged {
    /// The location of the record's fields in the batch. It is used only if the batch is uncompressed.
    parts: RecordParts,
    facts: RecordFacts,
    /// The hash of the key, if the record has a key and it must be looked up in the offset map.
    hash: Option<KeyHash>,
}

/// The decisions about a batch that do not depend on its records.
pub(super) struct BatchDecision {
    /// The inputs for judging each record.
    pub(super) rule: BatchRule,
    /// What happens to the batch if none of its records is kept.
    pub(super) retention: Retention,
    /// Whether the batch is a marker whose transaction has no data left. Such a marker needs a delete horizon.
    pub(super) starts_horizon: bool,
    /// The delete horizon that the batch gets if it needs one and has none.
    pub(super) new_horizon: Option<TimestampMs>,
}

impl Rewriter {
    /// Creates a rewriter. `held_bytes_max` is the memory limit for one batch.
    pub(super) fn new(
        config: &LogConfig,
        held_bytes_max: Option<usize>,
        superseded: Superseded,
    ) -> Self {
        Self {
            decoder: cleaner_decoder(config, held_bytes_max),
            builder: BatchBuilder::new(),
            judged: Vec::new(),
            verdicts: Verdicts::default(),
            superseded,
            held_bytes_max,
            last_dropped_tombstone: None,
        }
    }

    /// Creates a rewriter that removes records only by a predicate, and so needs no bitmap.
    pub(super) fn for_predicates(log: &Log, held_bytes_max: Option<usize>) -> Self {
        let empty = Superseded::new(Offset::ZERO, Offset::ZERO, 0);
        Self::new(&log.config(), held_bytes_max, empty)
    }

    /// Returns the bytes that replace a batch, or `None` if the batch is dropped. Counts the batch and its records in `stats`.
    pub(super) fn filter<'a>(
        &'a mut self,
        batch: &Batch<'a>,
        decision: &BatchDecision,
        map: &OffsetMap,
        stats: &mut Stats,
    ) -> Result<Option<&'a [u8]>> {
        let header = *batch.header();
        stats.read_bytes += u64::from(header.size_bytes);
        let kept = if decision.retention == Retention::Delete {
            // The batch is aborted data or an expired marker, and is dropped whole. Its records are not parsed, so their number comes
            // from the header.
            let records = u64::try_from(header.record_count).unwrap_or(0);
            let fate = if decision.rule.is_control {
                Fate::DropMarker
            } else {
                Fate::DropAborted
            };
            stats.count(fate, records);
            Kept::default()
        } else {
            self.judge(batch, decision, map, stats)?
        };
        let kept_records = kept.records;
        let outcome = filter::outcome(
            &header,
            decision.retention,
            kept,
            decision.starts_horizon,
            decision.new_horizon,
        );
        stats.count_batch(BatchFate::of(outcome, decision.retention));
        let bytes = match outcome {
            Outcome::Nothing => return Ok(None),
            Outcome::Verbatim => batch.bytes(),
            Outcome::Empty => self.build_empty(&header, None)?,
            Outcome::Rewritten(horizon) => self.rewrite(batch, horizon, None)?,
        };
        stats.count_written(bytes.len() as u64, kept_records);
        Ok(Some(bytes))
    }

    /// Decides for each record whether it is kept, and stores the decisions in `verdicts`.
    fn judge(
        &mut self,
        batch: &Batch<'_>,
        decision: &BatchDecision,
        map: &OffsetMap,
        stats: &mut Stats,
    ) -> Result<Kept> {
        self.verdicts.clear();
        self.decoder.begin(batch)?;
        let mut kept = Kept::default();
        // If the bitmap of superseded offsets covers the batch, no key has to be hashed.
        let uses_bitmap = self.superseded.covers(batch.header());
        // Each iteration decodes one chunk into `judged`, and then judges its records.
        loop {
            self.judged.clear();
            // The fast path hashes no keys and reads the stored bytes, so it needs the bitmap and an uncompressed batch. It may stop early.
            if uses_bitmap && !self.decoder.is_inflating() {
                self.decoder
                    .next_on_fast_path(batch, CHUNK_RECORDS, |parts| {
                        let facts = RecordFacts {
                            offset: parts.offset,
                            has_key: parts.key.of(batch.bytes()).is_some(),
                            has_value: parts.value.of(batch.bytes()).is_some(),
                        };
                        self.judged.push(Judged {
                            parts,
                            facts,
                            hash: None,
                        });
                    });
            }
            while self.judged.len() < CHUNK_RECORDS
                && let Some(parts) = self.decoder.advance(batch)?
            {
                let record = self.decoder.view(batch, &parts);
                self.judged.push(Judged {
                    facts: RecordFacts {
                        offset: record.offset,
                        has_key: record.key.is_some(),
                        has_value: record.value.is_some(),
                    },
                    hash: match record.key {
                        Some(key) if !uses_bitmap => Some(map.hash(key)),
                        _ => None,
                    },
                    parts,
                });
            }
            map.warm(self.judged.iter().filter_map(|judged| judged.hash));
            debug_assert!(
                self.judged.len() <= CHUNK_RECORDS,
                "the chunk size bounds the memory for a batch"
            );
            for judged in &self.judged {
                // The bitmap says only that a later record exists. `Offset::MAX` stands in for its offset, which is only compared.
                let latest = || match judged.hash {
                    Some(hash) => map.get(hash),
                    None => self
                        .superseded
                        .contains(judged.facts.offset)
                        .then_some(Offset::MAX),
                };
                let fate = filter::fate_of(&decision.rule, &judged.facts, latest);
                stats.count(fate, 1);
                kept.of += 1;
                if fate == Fate::DropTombstone {
                    self.last_dropped_tombstone = Some(judged.facts.offset);
                }
                if fate.keeps() {
                    kept.records += 1;
                    kept.has_tombstone |= !judged.facts.has_value;
                }
                self.verdicts.push(fate.keeps());
            }
            // A partial chunk means that the batch has no more records.
            if self.judged.len() < CHUNK_RECORDS {
                debug_assert_eq!(
                    self.verdicts.len as u64, kept.of,
                    "each record must have one verdict"
                );
                stats.read_records += kept.of;
                return Ok(kept);
            }
        }
    }

    /// Marks the data records that match as dropped in `verdicts`, and the others as kept. Returns the number of matches, which is 0 for
    /// a control batch. Leaves `judged` empty, so [`Self::rewrite`] has to decode the batch again.
    pub(super) fn mark_dropped(
        &mut self,
        batch: &Batch<'_>,
        mut matches: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<u64> {
        self.judged.clear();
        self.verdicts.clear();
        if batch.header().attributes.is_control() {
            return Ok(0);
        }
        let mut found = 0;
        self.decoder.begin(batch)?;
        while let Some(record) = self.decoder.next(batch)? {
            let is_found = matches(&record);
            found += u64::from(is_found);
            self.verdicts.push(!is_found);
        }
        Ok(found)
    }

    /// Estimates how many stored bytes of a batch belong to the records whose offsets match.
    pub(super) fn estimate_bytes_of(
        &mut self,
        batch: &Batch<'_>,
        matches: impl Fn(Offset) -> bool,
    ) -> Result<u64> {
        let mut all = 0;
        let mut matching = 0;
        // This call only visits the records, so the closure returns false for each.
        self.mark_dropped(batch, |record| {
            let bytes = uncompressed_bytes(record);
            all += bytes;
            matching += if matches(record.offset) { bytes } else { 0 };
            false
        })?;
        Ok(scale_to_stored(batch, matching, all))
    }

    /// Estimates how the stored bytes of a batch are distributed over its offsets. A pair `(offset, bytes)` means that the records before
    /// `offset` take `bytes`. The pairs are in ascending order, and there is at most one for each KiB of uncompressed records.
    pub(super) fn estimate_prefix_bytes(
        &mut self,
        batch: &Batch<'_>,
    ) -> Result<Vec<(Offset, u64)>> {
        const STEP_BYTES: u128 = 1024;
        // The uncompressed size of the records so far. `steps` samples it, and is scaled to stored bytes at the end.
        let mut all = 0;
        let mut steps: Vec<(Offset, u128)> = Vec::new();
        // This call only visits the records, so the closure returns false for each.
        self.mark_dropped(batch, |record| {
            all += uncompressed_bytes(record);
            if all >= steps.last().map_or(0, |(_, bytes)| *bytes) + STEP_BYTES {
                steps.push((record.offset.saturating_next(), all));
            }
            false
        })?;
        let shares = steps
            .into_iter()
            .map(|(offset, bytes)| (offset, scale_to_stored(batch, bytes, all)));
        Ok(shares.collect())
    }

    /// Returns the bytes of a batch without the data records that match.
    pub(super) fn without<'a>(
        &'a mut self,
        batch: &Batch<'a>,
        matches: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<&'a [u8]> {
        let header = batch.header();
        let found = self.mark_dropped(batch, matches)?;
        if found == 0 {
            return Ok(batch.bytes());
        }
        // The new batch covers all offsets of the old one, so that none appears to be lost. The header of magic 0 and 1 stores only the
        // last offset, so the first one comes from the first record.
        let mut base = header.base_offset;
        if !header.is_v2() {
            self.decoder.begin(batch)?;
            base = self.decoder.next(batch)?.map_or(base, |first| first.offset);
        }
        // `span` is `None` if the delta does not fit in 32 bits.
        let span = i32::try_from(header.last_offset - base)
            .ok()
            .map(|delta| (base, delta));
        if found == self.verdicts.len as u64 {
            return self.build_empty(header, span);
        }
        // The new batch keeps the delete horizon of the old one. A negative horizon counts as no horizon.
        let horizon = header.delete_horizon().filter(|horizon| horizon.0 >= 0);
        self.rewrite(batch, horizon, span)
    }

    /// Builds a batch with the same header fields and no records. `span` overrides its offsets.
    fn build_empty(&mut self, header: &BatchHeader, span: Option<Span>) -> Result<&[u8]> {
        let (base, delta) = span.unwrap_or((header.base_offset, header.last_offset_delta()));
        self.builder.clear();
        let options = BatchOptions {
            last_offset_delta: Some(delta),
            max_timestamp: Some(header.max_timestamp),
            ..options_of(header, base)
        };
        self.builder.finish(&options).map(|bytes| &*bytes)
    }

    /// Builds a batch of magic 2, with the delete horizon `horizon`, from the records that `verdicts` marks as kept.
    ///
    /// The new batch covers the offsets of `span`. Without one, a batch of magic 2 keeps its own offsets, and an older batch reaches from
    /// its first to its last kept record.
    fn rewrite(
        &mut self,
        batch: &Batch<'_>,
        horizon: Option<TimestampMs>,
        mut span: Option<Span>,
    ) -> Result<&[u8]> {
        let header = batch.header();
        check_producer(header)?;
        self.builder.clear();
        if let Some(horizon) = horizon {
            self.builder.set_delete_horizon(horizon);
        }
        // A batch of magic 2 keeps its offset range even if it loses its first or last records, so its producer's sequences stay valid.
        if span.is_none() && header.is_v2() {
            span = Some((header.base_offset, header.last_offset_delta()));
        }
        let mut base = span.map(|(base, _)| base);
        if self.decoder.is_inflating() || self.judged.len() < self.verdicts.len {
            // Decode the batch again. Either its records are compressed, or `judged` is incomplete: the batch had several chunks, or
            // `mark_dropped` set the verdicts.
            let mut is_kept = self.verdicts.iter();
            self.decoder.begin(batch)?;
            while let Some(record) = self.decoder.next(batch)? {
                if is_kept.next() == Some(true) {
                    push(&mut self.builder, &mut base, &record)?;
                }
                if let Some(max) = self.held_bytes_max
                    && self.builder.uncompressed_bytes() > max
                {
                    let what =
                        format!("the retained records of a batch exceed the limit of {max} bytes");
                    return Err(Error::new(ErrorKind::TooLarge, what));
                }
            }
        } else {
            debug_assert_eq!(
                self.judged.len(),
                self.verdicts.len,
                "all records of the batch must be in memory"
            );
            for (judged, is_kept) in self.judged.iter().zip(self.verdicts.iter()) {
                if is_kept {
                    let record = judged.parts.of(batch.bytes(), self.decoder.facts());
                    push(&mut self.builder, &mut base, &record)?;
                }
            }
        }
        let base = base.unwrap_or(header.base_offset);
        let options = BatchOptions {
            // Without a span, the batch ends at its last record.
            last_offset_delta: span.map(|(_, delta)| delta),
            codec: header.attributes.codec()?,
            ..options_of(header, base)
        };
        self.builder.finish(&options).map(|bytes| &*bytes)
    }
}

/// Creates a decoder with the log's limit on decompression. It checks the CRC of each message in a compressed wrapper of magic 0 or 1.
pub(super) fn cleaner_decoder(config: &LogConfig, held_bytes_max: Option<usize>) -> RecordDecoder {
    let mut decoder = RecordDecoder::new();
    decoder.set_max_body_bytes(to_usize(u64::from(config.max_decompressed_message_bytes)));
    if let Some(bytes) = held_bytes_max {
        decoder.bound_memory(bytes);
    }
    decoder.set_inner_rule(InnerRule::AsCleaner);
    decoder
}

/// Returns the bytes of `batch` without its records below `start`, which are deleted. As in compaction, it keeps its range of offsets.
pub fn without_records_below<'a>(batch: &Batch<'a>, start: Offset) -> Result<Cow<'a, [u8]>> {
    let header = batch.header();
    if !header.is_v2() || header.base_offset >= start || header.last_offset < start {
        return Ok(Cow::Borrowed(batch.bytes()));
    }
    let (mut builder, mut decoder) = (BatchBuilder::new(), RecordDecoder::new());
    if let Some(horizon) = header.delete_horizon() {
        builder.set_delete_horizon(horizon);
    }
    decoder.begin(batch)?;
    while let Some(record) = decoder.next(batch)? {
        if record.offset >= start {
            push(&mut builder, &mut Some(header.base_offset), &record)?;
        }
    }
    let options = BatchOptions {
        last_offset_delta: Some(header.last_offset_delta()),
        codec: header.attributes.codec()?,
        ..options_of(header, header.base_offset)
    };
    Ok(Cow::Owned(builder.finish(&options)?.to_vec()))
}

/// Adds a record to the new batch. If `base` is not set yet, the record's offset becomes the base offset.
fn push(builder: &mut BatchBuilder, base: &mut Option<Offset>, record: &Record<'_>) -> Result<()> {
    let base = *base.get_or_insert(record.offset);
    let delta = i32::try_from(record.offset - base).map_err(|_| {
        Error::new(
            ErrorKind::InvalidRecord,
            format!(
                "the record at offset {} is too far from its batch's base offset {base}",
                record.offset
            ),
        )
        .at_offset(record.offset)
    })?;
    builder.push_at(
        delta,
        record.timestamp,
        record.key,
        record.value,
        record.headers,
    )
}

/// Returns the header fields that a new batch inherits from the batch that it replaces.
fn options_of(header: &BatchHeader, base_offset: Offset) -> BatchOptions {
    // Magic 0 has no timestamps, and thus no timestamp type.
    let append_time = header.magic > 0 && header.attributes.is_log_append_time();
    let common = BatchOptions {
        base_offset,
        log_append_time: append_time.then_some(header.max_timestamp),
        ..BatchOptions::default()
    };
    if header.is_v2() {
        BatchOptions {
            leader_epoch: header.leader_epoch,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            transactional: header.attributes.is_transactional(),
            control: header.attributes.is_control(),
            ..common
        }
    } else {
        BatchOptions {
            leader_epoch: LeaderEpoch::NONE,
            producer_id: ProducerId::NONE,
            ..common
        }
    }
}

/// Fails if the producer fields of a batch are inconsistent, because such a batch cannot be rewritten (tests/spec/cleaner.md 6.9).
fn check_producer(header: &BatchHeader) -> Result<()> {
    let problem = if header.attributes.is_transactional() && !header.has_producer_id() {
        "is transactional and has no producer id"
    } else if header.has_producer_id() && header.producer_epoch == -1 {
        "has a producer id and no producer epoch"
    } else if header.has_producer_id()
        && header.base_sequence < 0
        && !header.attributes.is_control()
    {
        "has a producer id and no sequence number"
    } else {
        return Ok(());
    };
    Err(Error::invalid_record(format!(
        "the batch at offset {} {problem}: it cannot be rewritten",
        header.base_offset
    ))
    .at_offset(header.base_offset))
}

/// Estimates the uncompressed size of a record.
fn uncompressed_bytes(record: &Record<'_>) -> u128 {
    let headers = record
        .headers
        .map(|header| header.key.len() + header.value.map_or(0, <[u8]>::len));
    let content = [record.key, record.value].map(|part| part.map_or(0, <[u8]>::len));
    (RECORD_BYTES_MIN + headers.chain(content).sum::<usize>()) as u128
}

/// Returns the fraction `part / all` of a batch's stored size, without its header. `part` and `all` are uncompressed sizes.
fn scale_to_stored(batch: &Batch<'_>, part: u128, all: u128) -> u64 {
    debug_assert!(part <= all, "a share must not exceed the whole batch");
    let body = batch.bytes().len().saturating_sub(HEADER_BYTES) as u128;
    (body * part / all.max(1)).try_into().unwrap_or(0)
}
