//! Watermarks, leader epochs, producers and transactions of a log.

use std::ffi::c_char;

use super::args::{check_output, copy_growable, give_array, give_text};
use super::guard::guard;
use super::handles::{self, Access};
use super::maintain::manager_of;
use super::types::{
    klog_aborted_txn, klog_epoch_offset, klog_error, klog_log, klog_producer_state, klog_status,
};
use crate::error::{Error, ErrorKind};
use crate::inspect::producer_lines;
use crate::types::{LeaderEpoch, Offset, ProducerId};

/// Writes an offset where the caller wants one.
fn give_offset(out: *mut i64, offset: Offset) {
    if !out.is_null() {
        // SAFETY: not null, and the header requires an int64_t there.
        unsafe { out.write_unaligned(offset.0) };
    }
}

/// Returns the end of a leader epoch, like OffsetsForLeaderEpoch: the log's highest epoch at or below the given one,
/// and the offset after its last record. Both are -1 if the epoch is unknown.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. out is required; err is
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_offset_for_epoch(
    log: klog_log,
    epoch: i32,
    out: *mut klog_epoch_offset,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_offset_for_epoch", err, |call| {
        check_output(out, "out")?;
        handles::with_log(call, log, Access::Look, |open| {
            open.log.check_open()?;
            let found = open.log.end_offset_for_epoch(LeaderEpoch(epoch));
            copy_growable(
                out,
                klog_epoch_offset {
                    struct_size: 0,
                    leader_epoch: found.map_or(-1, |(epoch, _)| epoch.0),
                    end_offset: found.map_or(-1, |(_, offset)| offset.0),
                },
            );
            Ok(())
        })
    })
}

/// Records that a leader epoch starts at an offset, and removes the entries that conflict with it. As in Kafka, a restart
/// forgets an epoch without records, so store an election elsewhere, or append a record in the new epoch and flush it.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_epoch_assign(
    log: klog_log,
    epoch: i32,
    start_offset: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_epoch_assign", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            open.log
                .assign_epoch(LeaderEpoch(epoch), Offset(start_offset))
        })
    })
}

/// Sets the high watermark, which may move backwards. hw is clamped to the valid range, and the result is written to
/// *out. Returns KLOG_ERR_INVALID_ARGUMENT unless KLOG_LOG_MANUAL_HW or KLOG_OPEN_HW_FROM_CHECKPOINT is in effect,
/// or the log has stored that choice.
///
/// The value is stored by a close, by klog_checkpoint, and by background work every
/// replica.high.watermark.checkpoint.interval.ms. After a crash the log has the last stored value.
///
/// If hw is inside a batch, cursors return the records below it, and raw reads stop before that batch.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. out and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_high_watermark_set(
    log: klog_log,
    hw: i64,
    out: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_high_watermark_set", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            let now = open.log.set_high_watermark(Offset(hw))?;
            give_offset(out, now);
            Ok(())
        })
    })
}

/// Like klog_high_watermark_set, but never lowers the high watermark, even if several threads call it at once. A leader
/// uses it when its followers report their progress. The resulting high watermark is written to *out. As in Kafka, an hw
/// beyond the log end offset returns KLOG_ERR_INVALID_ARGUMENT.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. out and err are
/// nullable.
///
/// # Safety
///
/// Each pointer that is not null must be valid for writing.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_high_watermark_raise(
    log: klog_log,
    hw: i64,
    out: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_high_watermark_raise", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            let now = open.log.raise_high_watermark(Offset(hw))?;
            give_offset(out, now);
            Ok(())
        })
    })
}

/// Ends a log's time as a replica: durably clears the mark that KLOG_LOG_MANUAL_HW or KLOG_OPEN_HW_FROM_CHECKPOINT has
/// stored, and makes the high watermark follow the log end offset. All its records are committed from then on.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
///
/// # Safety
///
/// Each pointer that is not null must be valid for writing.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_high_watermark_release(
    log: klog_log,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_high_watermark_release", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            manager_of(open)?.release_high_watermark(&open.log)
        })
    })
}

/// Durably advances the log start offset to before_offset, like DeleteRecords, and writes the result to
/// *log_start_offset. Retention frees the space later. To delete all records, pass the result of klog_log_end_offset.
/// Returns KLOG_ERR_OFFSET_OUT_OF_RANGE if before_offset is negative or above the high watermark.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). log_start_offset and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_delete_records(
    log: klog_log,
    before_offset: i64,
    log_start_offset: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_delete_records", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            let start = manager_of(open)?.delete_records(&open.log, Offset(before_offset))?;
            give_offset(log_start_offset, start);
            Ok(())
        })
    })
}

/// Returns the state of one producer, with its open transaction. Returns KLOG_ERR_END if the log does not know the
/// producer, or its id has expired.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. out is required; err is
/// nullable.
///
/// # Safety
///
/// Each pointer that is not null must be valid for writing.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_producer_get(
    log: klog_log,
    producer_id: i64,
    out: *mut klog_producer_state,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_producer_get", err, |call| {
        check_output(out, "out")?;
        let id = ProducerId(producer_id);
        handles::with_log(call, log, Access::Look, |open| {
            open.log.check_open()?;
            let Some(producer) = open.log.producer(id) else {
                let text = format!("{} has no producer {id}", open.log.partition());
                return Err(Error::new(ErrorKind::End, text));
            };
            let last = producer.snapshot_entry(id);
            copy_growable(
                out,
                klog_producer_state {
                    struct_size: 0,
                    producer_epoch: last.epoch.into(),
                    last_sequence: last.last_sequence,
                    coordinator_epoch: last.coordinator_epoch,
                    last_offset: last.last_offset.0,
                    last_timestamp_ms: last.timestamp.0,
                    txn_first_offset: last.txn_first_offset.map_or(-1, |offset| offset.0),
                    reserved: [0; 3],
                },
            );
            Ok(())
        })
    })
}

/// Lists the log's producers by ascending id, each with its most recent batches:
///
/// producer ID epoch=E last_seq=S last_offset=O offset_delta=D ts=T coordinator_epoch=C txn_first=F
///
/// pbatch ID seq=A..B offset=A..B ts=T
///
/// txn_first is the first offset of an open transaction, or "-". *needed is the length with its NUL.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O), but waits for the log's append lock. buf may be null with cap
/// 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_producers(
    log: klog_log,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_producers", err, |call| {
        let text = handles::with_log(call, log, Access::Look, |open| {
            open.log.check_open()?;
            Ok(producer_lines(&open.log))
        })?;
        give_text(&text, buf, cap, needed)
    })
}

/// Returns the aborted transactions that a read_committed reader of raw batches must skip: those that start below upto
/// and whose marker is at or above from, in index order. For the list that Kafka would send, pass the fetch offset and
/// the read result's aborted_upto. *needed is the number of transactions.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O). buf is required unless cap is 0; needed and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_aborted_txns(
    log: klog_log,
    from: i64,
    upto: i64,
    buf: *mut klog_aborted_txn,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_aborted_txns", err, |call| {
        let found = handles::with_log(call, log, Access::Look, |open| {
            open.log.aborted_txns(Offset(from), Offset(upto))
        })?;
        let items: Vec<_> = found
            .iter()
            .map(|txn| klog_aborted_txn {
                producer_id: txn.producer_id.0,
                first_offset: txn.first_offset.0,
                last_offset: txn.last_offset.0,
                last_stable_offset: txn.last_stable_offset.0,
            })
            .collect();
        give_array(&items, buf, cap, needed)
    })
}
