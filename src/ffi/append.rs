//! Appending: an array of records, a packed buffer, or ready batches.

use std::ffi::c_void;

use super::args::{
    array, array_mut, bytes, check_flags, check_int_len, check_output, check_required,
    check_reserved, copy_growable, growable_size, read_input, size,
};
use super::constants::*;
use super::guard::{Call, guard, panic_if_told};
use super::handles::{self, Access};
use super::types::{
    klog_append_options, klog_append_result, klog_error, klog_header, klog_log, klog_record,
    klog_record_error, klog_status,
};
use crate::error::{Error, Result};
use crate::format::builder::BatchBuilder;
use crate::format::codec::Codec;
use crate::format::packed::PackedReader;
use crate::format::record::Header;
use crate::io::fork::PerProcess;
use crate::io::sync::Mutex;
use crate::log::{
    AppendContext, AppendOptions, AppendResult, Blocking, LeaderEpochRule, Log, Origin,
    ProducerStamp, TxnMarker, WriteDurability,
};
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

/// `KLOG_TIMESTAMP_NOW`: the header defines it, cbindgen cannot print it.
pub(super) const TIMESTAMP_NOW: i64 = i64::MIN;

/// Builders that wait for the next append, with their memory.
static BUILDERS: PerProcess<[Mutex<Option<Box<BatchBuilder>>>; BUILDERS_MAX]> = PerProcess::new();
const BUILDERS_MAX: usize = 16;
/// A builder with more memory than this is given up.
const KEPT_BYTES: usize = 4 * 1024 * 1024;

pub(crate) fn with_builder<T>(work: impl FnOnce(&mut BatchBuilder) -> Result<T>) -> Result<T> {
    let (mut free, mut own) = (BUILDERS.iter().find_map(Mutex::try_lock), None);
    let slot = free.as_deref_mut().unwrap_or(&mut own);
    let mut builder = slot.take().unwrap_or_default();
    builder.clear();
    let answer = work(&mut builder);
    if builder.capacity_bytes() <= KEPT_BYTES {
        *slot = Some(builder);
    }
    answer
}

/// Appends records atomically as one batch. The records are copied. If count is 0, the call succeeds with offsets of
/// -1. A rejected or failed append changes nothing.
///
/// KLOG_APPEND_HAS_PRODUCER makes the batch idempotent, and KLOG_APPEND_TRANSACTIONAL adds it to the producer's
/// transaction. A duplicate of one of the producer's last five batches returns KLOG_OK with the original offsets.
/// Errors of individual records are written to opts->record_errors, up to its capacity.
///
/// Errors: KLOG_ERR_MESSAGE_TOO_LARGE, KLOG_ERR_RECORD_LIST_TOO_LARGE, KLOG_ERR_INVALID_RECORD,
/// KLOG_ERR_INVALID_TIMESTAMP, KLOG_ERR_LOG_END_MISMATCH, KLOG_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER,
/// KLOG_ERR_INVALID_PRODUCER_EPOCH, KLOG_ERR_INVALID_TXN_STATE, KLOG_ERR_TOO_LARGE, KLOG_ERR_FENCED_LEADER_EPOCH,
/// KLOG_ERR_NO_SPACE, KLOG_ERR_KAFKA_STORAGE_ERROR, KLOG_ERR_DIR_OFFLINE, KLOG_ERR_CLOSED.
///
/// An append syncs with KLOG_DURABILITY_FSYNC, when flush.messages is reached, when it starts a leader epoch, and at
/// some rolls (docs/reference/c-abi.md). So does the first append after the log was loaded or truncated, after klog_roll, and
/// after a full disk. With KLOG_APPEND_NONBLOCK those return KLOG_ERR_WOULD_BLOCK instead.
///
/// A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs, C3 (may block on disk I/O). records
/// is required unless count is 0; opts, out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_append(
    log: klog_log,
    records: *const klog_record,
    count: usize,
    opts: *const klog_append_options,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_append", err, |call| {
        let records = array(records, count, "records")?;
        let prepared = prepare(opts, out)?;
        handles::with_log(call, log, Access::Change, |open| {
            open.log.check_open()?;
            panic_if_told("klog_append: inside");
            let now = open.log.now();
            let appended = with_builder(|builder| {
                push_records(builder, records, now)?;
                open.log.append_records(builder, now, prepared.context())
            });
            prepared.give(out, appended)
        })
    })
}

/// Like klog_append, but takes a packed buffer of len bytes (see docs/reference/format.md). A malformed buffer returns
/// KLOG_ERR_INVALID_ARGUMENT with err->record_index and err->position, and nothing is appended.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
/// disk I/O). packed is required; opts, out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_append_packed(
    log: klog_log,
    packed: *const c_void,
    len: usize,
    opts: *const klog_append_options,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_append_packed", err, |call| {
        check_required(packed, "packed")?;
        let mut reader = PackedReader::new(bytes(packed, len, "packed")?)?;
        let prepared = prepare(opts, out)?;
        handles::with_log(call, log, Access::Change, |open| {
            open.log.check_open()?;
            let now = open.log.now();
            let appended = with_builder(|builder| {
                push_packed(builder, &mut reader, &open.log, now)?;
                open.log.append_records(builder, now, prepared.context())
            });
            prepared.give(out, appended)
        })
    })
}

/// Like klog_append_packed, but takes count packed buffers that follow each other, and appends each as a batch of its own.
/// They share one write and one sync, so a binding can combine the appends of many callers. A failed call appends none,
/// and the metrics count none as rejected; append them one at a time to find the cause. results receives one result for each.
/// More than a 64th of the directory's limit returns KLOG_ERR_RECORD_LIST_TOO_LARGE.
///
/// A count of 0, a buffer without records, a producer, another origin than the client, KLOG_APPEND_NONBLOCK,
/// KLOG_APPEND_IF_LOG_END and record_errors return KLOG_ERR_INVALID_ARGUMENT.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
/// disk I/O). packed and results are required; opts and err are nullable. Each element of results must have been
/// initialised with KLOG_INIT.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_append_each_packed(
    log: klog_log,
    packed: *const c_void,
    len: usize,
    opts: *const klog_append_options,
    results: *mut klog_append_result,
    count: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_append_each_packed", err, |call| {
        check_required(packed, "packed")?;
        let mut rest = bytes(packed, len, "packed")?;
        check_output(results, "results")?;
        // A later header may have larger results.
        let stride = growable_size(results) as usize;
        let result_at = |index| results.wrapping_byte_add(index * stride);
        let options = super::many::shared_options(&read_input(opts)?)?;
        if count == 0
            || count > len
            || options.producer.is_some()
            || options.origin != Origin::Client
        {
            return Err(Error::invalid_argument(
                "expected at least one packed buffer, from a client without a producer; append others one at a time",
            ));
        }
        for index in 1..count {
            check_output(result_at(index), "results")?;
        }
        handles::with_log(call, log, Access::Change, |open| {
            let now = open.log.now();
            let mut left = count;
            let mut add_records = |builder: &mut BatchBuilder| {
                let mut reader = PackedReader::new(rest)?;
                rest = rest.get(reader.total_bytes()..).unwrap_or_default();
                left -= 1;
                if reader.entries_left() == 0 {
                    return Err(Error::invalid_argument("a packed buffer has no records"));
                }
                if left == 0 && !rest.is_empty() {
                    return Err(Error::invalid_argument(format!(
                        "count is {count}, but more bytes follow that many packed buffers"
                    )));
                }
                push_packed(builder, &mut reader, &open.log, now)
            };
            let appended = with_builder(|builder| {
                open.log
                    .append_each(count, builder, &mut add_records, now, &options)
            })?;
            for (index, result) in appended.enumerate() {
                give_result(result_at(index), &result, 0);
            }
            Ok(())
        })
    })
}

/// Appends encoded record batches. The input is not modified. If it ends inside a batch, the call appends nothing and
/// returns KLOG_ERR_CORRUPT_MESSAGE. KLOG_ORIGIN_REPLICATION ignores such a batch instead. If there is nothing to
/// append, the call returns KLOG_OK with the offsets -1.
///
/// With KLOG_ORIGIN_CLIENT, pass one batch as a producer sends it, or messages of magic 0 or 1, which are converted to
/// one batch. Every record is validated, and offsets and the leader epoch are assigned. The topic's timestamp type and
/// codec apply. A duplicate of one of the producer's last five batches returns KLOG_OK with the original offsets.
///
/// With KLOG_ORIGIN_REPLICATION, pass any number of batches; they keep their offsets and epochs. With
/// KLOG_APPEND_HAS_EPOCH, batches with an epoch above opts->leader_epoch are skipped. A follower is not fenced: a
/// batch of an older epoch removes the log's later epochs.
///
/// With KLOG_ORIGIN_RAFT_LEADER, the batches keep their offsets too, and each must have the epoch of the append
/// (default: the log's latest, or 0). An older epoch returns KLOG_ERR_FENCED_LEADER_EPOCH, as for a client.
///
/// Errors: those of klog_append, KLOG_ERR_CORRUPT_MESSAGE, KLOG_ERR_UNSUPPORTED_COMPRESSION_TYPE and
/// KLOG_ERR_TRANSACTION_COORDINATOR_FENCED; for a follower also KLOG_ERR_UNEXPECTED_APPEND_OFFSET and
/// KLOG_ERR_OFFSETS_OUT_OF_ORDER.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
/// disk I/O). batches is required unless len is 0; opts, out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_append_batches(
    log: klog_log,
    batches: *const c_void,
    len: usize,
    opts: *const klog_append_options,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_append_batches", err, |call| {
        let batches = bytes(batches, len, "batches")?;
        let prepared = prepare(opts, out)?;
        handles::with_log(call, log, Access::Change, |open| {
            let config = open.log.config();
            let appended = open
                .log
                .append_encoded(batches, &config, prepared.context());
            prepared.give(out, appended)
        })
    })
}

/// Appends one record without headers and writes its offset to *offset. A null pointer stores a null key or value.
///
/// timestamp_ms is in milliseconds since 1970, or KLOG_TIMESTAMP_NONE. Both 0 and KLOG_TIMESTAMP_NOW mean now.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
/// disk I/O). key and value are required unless their length is 0; offset and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_append_one(
    log: klog_log,
    key: *const c_void,
    key_len: usize,
    value: *const c_void,
    value_len: usize,
    timestamp_ms: i64,
    offset: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_append_one", err, |call| {
        let key = nullable(key, key_len as u64, "key", 0)?;
        let value = nullable(value, value_len as u64, "value", 0)?;
        handles::with_log(call, log, Access::Change, |open| {
            let now = open.log.now();
            let timestamp = timestamp_or_now(TimestampMs(timestamp_ms), &open.log, now);
            let result = with_builder(|builder| {
                builder.push(timestamp, key, value, std::iter::empty())?;
                let options = AppendOptions::default();
                open.log
                    .append_records(builder, now, AppendContext::new(&options))
            })?;
            if !offset.is_null() {
                // SAFETY: not null, and the header requires an int64_t there.
                unsafe { offset.write_unaligned(result.first_offset.0) };
            }
            Ok(())
        })
    })
}

/// Appends the marker that ends a producer's transaction: commit is 1 to commit, 0 to abort. Returns
/// KLOG_ERR_INVALID_PRODUCER_EPOCH for an outdated producer epoch, and KLOG_ERR_TRANSACTION_COORDINATOR_FENCED for a
/// coordinator epoch below that of the producer's last marker.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
/// disk I/O). out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_append_marker(
    log: klog_log,
    producer_id: i64,
    producer_epoch: i32,
    commit: u32,
    coordinator_epoch: i32,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_append_marker", err, |call| {
        let marker = txn_marker(producer_id, producer_epoch, commit, coordinator_epoch)?;
        append_marker(call, log, &marker, &AppendOptions::default(), out)
    })
}

/// Like klog_append_marker, with options: the leader epoch, KLOG_APPEND_TXN_V2 for transaction version 2, the durability
/// and the expected log end. Options that do not apply to a marker, such as a producer or a codec, return
/// KLOG_ERR_INVALID_ARGUMENT.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3 (may block on
/// disk I/O). opts, out and err are nullable.
///
/// # Safety
///
/// opts must be null or valid for reading, and out and err null or valid for writing.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_append_marker_with(
    log: klog_log,
    producer_id: i64,
    producer_epoch: i32,
    commit: u32,
    coordinator_epoch: i32,
    opts: *const klog_append_options,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_append_marker_with", err, |call| {
        let marker = txn_marker(producer_id, producer_epoch, commit, coordinator_epoch)?;
        let given = read_input(opts)?;
        let known = KLOG_APPEND_HAS_EPOCH
            | KLOG_APPEND_ANY_EPOCH
            | KLOG_APPEND_IF_LOG_END
            | KLOG_APPEND_TXN_V2;
        check_flags(given.flags, known, "opts.flags")?;
        let options = append_options(&given)?;
        let has_other_origin = !matches!(options.origin, Origin::Client | Origin::Coordinator);
        if has_other_origin || options.codec.is_some() || options.level.is_some() {
            return Err(Error::invalid_argument(
                "a transaction marker comes from a coordinator and is never compressed; leave opts.origin, opts.compression and \
                 opts.compression_level at 0",
            ));
        }
        append_marker(call, log, &marker, &options, out)
    })
}

fn txn_marker(id: i64, epoch: i32, commit: u32, coordinator_epoch: i32) -> Result<TxnMarker> {
    if commit > 1 {
        return Err(Error::invalid_argument(format!(
            "commit is {commit}; 1 commits, 0 aborts"
        )));
    }
    Ok(TxnMarker {
        producer_id: ProducerId(id),
        producer_epoch: producer_epoch_of(epoch, "producer_epoch")?,
        commit: commit == 1,
        coordinator_epoch,
    })
}

fn append_marker(
    call: &Call,
    log: klog_log,
    marker: &TxnMarker,
    options: &AppendOptions,
    out: *mut klog_append_result,
) -> Result<()> {
    if !out.is_null() {
        check_output(out, "out")?;
    }
    handles::with_log(call, log, Access::Change, |open| {
        let result = open.log.append_marker(marker, options)?;
        give_result(out, &result, 0);
        Ok(())
    })
}

pub(super) fn producer_epoch_of(epoch: i32, name: &str) -> Result<i16> {
    i16::try_from(epoch).map_err(|_| {
        Error::invalid_argument(format!(
            "invalid {name} {epoch}: a producer epoch must not exceed 32767"
        ))
    })
}

/// What a caller wants of an append.
pub(super) struct Prepared<'c> {
    pub(super) options: AppendOptions,
    pub(super) blocking: Blocking,
    /// Its room for what is wrong with single records.
    record_errors: &'c mut [klog_record_error],
}

/// Checks options and the place of the result, before the handle is looked at.
pub(super) fn prepare<'c>(
    opts: *const klog_append_options,
    out: *mut klog_append_result,
) -> Result<Prepared<'c>> {
    if !out.is_null() {
        check_output(out, "out")?;
    }
    if opts.is_null() {
        let options = AppendOptions {
            txn_version: Some(1),
            ..AppendOptions::default()
        };
        return Ok(Prepared {
            options,
            blocking: Blocking::Allowed,
            record_errors: &mut [],
        });
    }
    let mut given = read_input(opts)?;
    let blocking = match given.flags & KLOG_APPEND_NONBLOCK {
        0 => Blocking::Allowed,
        _ => Blocking::Refused,
    };
    given.flags &= !KLOG_APPEND_NONBLOCK;
    Ok(Prepared {
        options: append_options(&given)?,
        blocking,
        record_errors: array_mut(
            given.record_errors,
            size(given.record_errors_cap, "opts.record_errors_cap")?,
            "opts.record_errors",
        )?,
    })
}

impl Prepared<'_> {
    fn context(&self) -> AppendContext<'_> {
        let mut context = AppendContext::new(&self.options);
        context.blocking = self.blocking;
        context
    }

    /// Gives the answer to the caller; of an append that was refused for its records, what is wrong with each.
    pub(super) fn give(
        self,
        out: *mut klog_append_result,
        appended: Result<AppendResult>,
    ) -> Result<()> {
        let error = match appended {
            Ok(result) => {
                give_result(out, &result, 0);
                return Ok(());
            }
            Err(error) => error,
        };
        let found = error.record_errors();
        for (place, record) in self.record_errors.iter_mut().zip(found) {
            *place = klog_record_error {
                record_index: i32::try_from(record.index).unwrap_or(i32::MAX),
                kafka_code: record.kafka_code,
            };
        }
        let written = self.record_errors.len().min(found.len());
        if written > 0 {
            give_result(out, &NOTHING, u32::try_from(written).unwrap_or(u32::MAX));
        }
        Err(error)
    }
}

/// The result of an append that was refused.
const NOTHING: AppendResult = AppendResult {
    first_offset: Offset::NONE,
    last_offset: Offset::NONE,
    log_start_offset: Offset::NONE,
    log_append_time: TimestampMs::NONE,
    max_timestamp: TimestampMs::NONE,
    bytes_appended: 0,
    records: 0,
};

/// A KLOG_COMPRESSION_ constant; `None` is what the topic says.
pub(super) fn codec_of(compression: i32) -> Result<Option<Codec>> {
    match compression {
        KLOG_COMPRESSION_CONFIG => Ok(None),
        KLOG_COMPRESSION_NONE => Ok(Some(Codec::None)),
        KLOG_COMPRESSION_GZIP => Ok(Some(Codec::Gzip)),
        KLOG_COMPRESSION_SNAPPY => Ok(Some(Codec::Snappy)),
        KLOG_COMPRESSION_LZ4 => Ok(Some(Codec::Lz4)),
        KLOG_COMPRESSION_ZSTD => Ok(Some(Codec::Zstd)),
        other => Err(Error::invalid_argument(format!(
            "compression {other} is not a KLOG_COMPRESSION_ constant"
        ))),
    }
}

pub(crate) fn append_options(options: &klog_append_options) -> Result<AppendOptions> {
    let known = KLOG_APPEND_HAS_PRODUCER
        | KLOG_APPEND_HAS_EPOCH
        | KLOG_APPEND_ANY_EPOCH
        | KLOG_APPEND_IF_LOG_END
        | KLOG_APPEND_TRANSACTIONAL
        | KLOG_APPEND_TXN_V2;
    check_flags(options.flags, known, "opts.flags")?;
    check_reserved(&options.reserved, "opts")?;
    let origin = match options.origin {
        KLOG_ORIGIN_CLIENT => Origin::Client,
        KLOG_ORIGIN_REPLICATION => Origin::Replication,
        KLOG_ORIGIN_COORDINATOR => Origin::Coordinator,
        KLOG_ORIGIN_RAFT_LEADER => Origin::RaftLeader,
        other => {
            return Err(Error::invalid_argument(format!(
                "origin {other} is not a KLOG_ORIGIN_ constant"
            )));
        }
    };
    let codec = codec_of(options.compression)?;
    let durability = write_durability(options.durability)?;
    let has_epoch = options.flags & KLOG_APPEND_HAS_EPOCH != 0;
    let any_epoch = options.flags & KLOG_APPEND_ANY_EPOCH != 0;
    let has = |flag| options.flags & flag != 0;
    Ok(AppendOptions {
        origin,
        producer: if has(KLOG_APPEND_HAS_PRODUCER) {
            Some(ProducerStamp {
                id: ProducerId(options.producer_id),
                epoch: producer_epoch_of(options.producer_epoch, "opts.producer_epoch")?,
                base_sequence: options.base_sequence,
                is_transactional: has(KLOG_APPEND_TRANSACTIONAL),
            })
        } else {
            None
        },
        expected_log_end: has(KLOG_APPEND_IF_LOG_END).then_some(Offset(options.expected_log_end)),
        txn_version: has(KLOG_APPEND_TXN_V2).then_some(2).or(Some(1)),
        leader_epoch: has_epoch.then_some(LeaderEpoch(options.leader_epoch)),
        epoch_rule: if any_epoch {
            LeaderEpochRule::TakeAny
        } else {
            LeaderEpochRule::RefuseOlder
        },
        codec,
        level: Some(options.compression_level).filter(|&level| level != 0),
        durability,
    })
}

fn push_record(
    builder: &mut BatchBuilder,
    record: &klog_record,
    index: usize,
    now: TimestampMs,
) -> Result<()> {
    let (timestamp, [key, value], headers) = checked_record(record, index, now)?;
    if headers.len() == 0 {
        return builder.push(timestamp, key, value, std::iter::empty());
    }
    builder.push(timestamp, key, value, headers)
}

type KeyAndValue<'a> = [Option<&'a [u8]>; 2];

/// The timestamp, key, value and headers of a caller's record.
#[inline(always)]
#[expect(clippy::inline_always, reason = "it is on the path of every append")]
pub(super) fn checked_record(
    record: &klog_record,
    index: usize,
    now: TimestampMs,
) -> Result<(
    TimestampMs,
    KeyAndValue<'_>,
    impl ExactSizeIterator<Item = Header<'_>> + Clone,
)> {
    let Some(timestamp) = timestamp_of(record, now) else {
        return Err(not_to_be_appended(record, index));
    };
    let key = nullable(record.key, record.key_len, "key", index)?;
    let value = nullable(record.value, record.value_len, "value", index)?;
    let count = check_int_len(record.header_count, "header_count", index)?;
    let headers = array(record.headers, count, "headers").map_err(|e| e.at_record(index))?;
    for header in headers {
        nullable(header.key.cast(), header.key_len, "header key", index)?;
        nullable(header.value, header.value_len, "header value", index)?;
    }
    Ok((timestamp, [key, value], headers.iter().map(header)))
}

/// Adds a caller's records.
#[inline]
pub(crate) fn push_records(
    builder: &mut BatchBuilder,
    records: &[klog_record],
    now: TimestampMs,
) -> Result<()> {
    let mut index = 0;
    while let Some(record) = records.get(index) {
        push_record(builder, record, index, now)?;
        index += 1;
        if records
            .get(index)
            .is_some_and(|next| next.header_count == 0)
        {
            index += push_plain(builder, records.get(index..).unwrap_or_default(), now);
        }
    }
    Ok(())
}

/// Adds the leading records that are valid, small and without headers. Returns how many.
#[inline(never)]
fn push_plain(builder: &mut BatchBuilder, records: &[klog_record], now: TimestampMs) -> usize {
    let part = |pointer: *const c_void, len: u64| {
        let len = usize::from(u16::try_from(len).ok()?);
        if pointer.is_null() {
            return (len == 0).then_some(None);
        }
        // SAFETY: not null, and the header requires `len` readable bytes there for the duration of the call.
        Some(Some(unsafe {
            std::slice::from_raw_parts(pointer.cast::<u8>(), len)
        }))
    };
    builder.push_usual(records.iter().map_while(|record| {
        let timestamp = timestamp_of(record, now).filter(|_| record.header_count == 0)?;
        Some((
            timestamp,
            part(record.key, record.key_len)?,
            part(record.value, record.value_len)?,
        ))
    }))
}

/// Returns the timestamp to store, or `None` if the flags or the reserved field are invalid.
#[inline]
fn timestamp_of(record: &klog_record, now: TimestampMs) -> Option<TimestampMs> {
    let read_bits = KLOG_RECORD_TRANSACTIONAL | KLOG_RECORD_LOG_APPEND_TIME;
    let unknown_bits = record.flags & !(KLOG_RECORD_HAS_TIMESTAMP | read_bits);
    let has_timestamp = record.flags & KLOG_RECORD_HAS_TIMESTAMP != 0;
    let timestamp = match (has_timestamp, record.timestamp_ms) {
        (true, TIMESTAMP_NOW) | (false, 0 | TIMESTAMP_NOW) => Some(now),
        (true, timestamp) => Some(TimestampMs(timestamp)),
        (false, _) => None,
    };
    timestamp.filter(|_| unknown_bits == 0 && record.reserved == 0)
}

#[cold]
fn not_to_be_appended(record: &klog_record, index: usize) -> Error {
    let what = if record.flags & KLOG_RECORD_CONTROL != 0 {
        "a control record cannot be appended".to_owned()
    } else if record.flags & KLOG_RECORD_HAS_TIMESTAMP == 0
        && ![0, TIMESTAMP_NOW].contains(&record.timestamp_ms)
    {
        format!(
            "timestamp_ms is {} without KLOG_RECORD_HAS_TIMESTAMP; set the flag, or 0",
            record.timestamp_ms
        )
    } else {
        format!(
            "unknown flags {:#x} or a reserved field that is not 0",
            record.flags
        )
    };
    Error::invalid_argument(format!("record {index}: {what}")).at_record(index)
}

/// Returns the timestamp to store in `log`. An unset field has 0, and retention would delete such a record at once.
#[inline]
fn timestamp_or_now(given: TimestampMs, log: &Log, now: TimestampMs) -> TimestampMs {
    match given.0 {
        TIMESTAMP_NOW => now,
        0 if !log.config().rules.has_kafka_semantics => now,
        _ => given,
    }
}

/// Adds the records of a packed buffer, which are meant for `log`.
pub(crate) fn push_packed(
    builder: &mut BatchBuilder,
    reader: &mut PackedReader<'_>,
    log: &Log,
    now: TimestampMs,
) -> Result<()> {
    while let Some(record) = reader.next_record()? {
        let timestamp = timestamp_or_now(record.timestamp, log, now);
        if record.headers.len() == 0 {
            builder.push(timestamp, record.key, record.value, std::iter::empty())?;
        } else {
            builder.push(timestamp, record.key, record.value, record.headers)?;
        }
    }
    Ok(())
}

/// A header whose pointers and lengths have passed [`nullable`].
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "the lengths were checked")]
fn header<'a>(header: &klog_header) -> Header<'a> {
    let part = |pointer: *const u8, len: u64| {
        // SAFETY: not null, and the header requires `len` readable bytes there for the duration of the call.
        (!pointer.is_null()).then(|| unsafe { std::slice::from_raw_parts(pointer, len as usize) })
    };
    Header {
        key: part(header.key.cast(), header.key_len).unwrap_or_default(),
        value: part(header.value.cast(), header.value_len),
    }
}

/// Bytes that may be null: then their length is 0.
#[inline]
fn nullable<'a>(
    pointer: *const c_void,
    len: u64,
    name: &str,
    index: usize,
) -> Result<Option<&'a [u8]>> {
    let len = check_int_len(len, name, index)?;
    if pointer.is_null() && len == 0 {
        return Ok(None);
    }
    bytes(pointer, len, name)
        .map(Some)
        .map_err(|e| e.at_record(index))
}

pub(crate) fn give_result(out: *mut klog_append_result, result: &AppendResult, record_errors: u32) {
    if out.is_null() {
        return;
    }
    copy_growable(
        out,
        klog_append_result {
            struct_size: 0,
            flags: 0,
            first_offset: result.first_offset.0,
            last_offset: result.last_offset.0,
            log_start_offset: result.log_start_offset.0,
            log_append_time_ms: result.log_append_time.0,
            max_timestamp: result.max_timestamp.0,
            bytes_appended: result.bytes_appended,
            records: result.records,
            record_error_count: record_errors,
            hw_change: i32::from(result.first_offset != Offset::NONE),
            reserved0: 0,
            reserved: [0; 4],
        },
    );
}

/// A KLOG_DURABILITY_ constant.
pub(super) fn write_durability(durability: u32) -> Result<WriteDurability> {
    Ok(match durability {
        KLOG_DURABILITY_PAGE_CACHE => WriteDurability::PageCache,
        KLOG_DURABILITY_FSYNC => WriteDurability::Synced,
        other => {
            return Err(Error::invalid_argument(format!(
                "durability {other} is not a KLOG_DURABILITY_ constant"
            )));
        }
    })
}
