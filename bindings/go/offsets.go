package klog

// #include "shim.h"
import "C"

import (
	"runtime"
	"slices"
	"time"
)

// TimeOffset is the result of a lookup by timestamp.
type TimeOffset struct {
	// Offset of the record, -1 if none qualifies.
	Offset int64
	// Timestamp of the record, NoTimestamp for the ends of the log.
	Timestamp time.Time
	// LeaderEpoch of its batch, -1 for none.
	LeaderEpoch int32
}

// Special timestamps for OffsetForTime.
var (
	// Latest is the log end.
	Latest = time.UnixMilli(-1)
	// Earliest is the log start.
	Earliest = time.UnixMilli(-2)
	// MaxTimestamp is the first record with the largest timestamp.
	MaxTimestamp = time.UnixMilli(-3)
)

// OffsetForTime finds the first record at or after t, as a consumer's offsetsForTimes does, or one of Latest, Earliest and
// MaxTimestamp.
func (l *Log) OffsetForTime(t time.Time) (TimeOffset, error) {
	defer runtime.KeepAlive(l)
	c := C.klog_timestamp_offset{struct_size: C.sizeof_klog_timestamp_offset}
	err := cError()
	if status := C.klog_offset_for_timestamp(l.c, C.int64_t(t.UnixMilli()), &c, &err); status != C.KLOG_OK {
		return TimeOffset{Offset: -1}, l.failed(status, &err)
	}
	return TimeOffset{int64(c.offset), time.UnixMilli(int64(c.timestamp_ms)), int32(c.leader_epoch)}, nil
}

// OffsetForEpoch returns the log's highest epoch at or below the given one, and the offset after its last record. Both
// are -1 if the epoch is unknown.
func (l *Log) OffsetForEpoch(epoch int32) (found int32, end int64, failed error) {
	defer runtime.KeepAlive(l)
	c := C.klog_epoch_offset{struct_size: C.sizeof_klog_epoch_offset}
	err := cError()
	if status := C.klog_offset_for_epoch(l.c, C.int32_t(epoch), &c, &err); status != C.KLOG_OK {
		return -1, -1, l.failed(status, &err)
	}
	return int32(c.leader_epoch), int64(c.end_offset), nil
}

// AssignEpoch records that a leader epoch starts at an offset. As in Kafka, a restart forgets an epoch that has no
// records, so store the current epoch elsewhere too.
func (l *Log) AssignEpoch(epoch int32, start int64) error {
	defer runtime.KeepAlive(l)
	err := cError()
	return l.failed(C.klog_epoch_assign(l.c, C.int32_t(epoch), C.int64_t(start), &err), &err)
}

// SetHighWatermark sets the high watermark, clamped to the valid range, and returns it. It requires
// LogOptions.ManualHighWatermark or Options.HighWatermarkFromCheckpoint. The value is checkpointed at a close, by
// Manager.Checkpoint and every 5 seconds by background work, so a crash may restore an earlier one.
func (l *Log) SetHighWatermark(offset int64) (int64, error) {
	defer runtime.KeepAlive(l)
	var now C.int64_t
	err := cError()
	status := C.klog_high_watermark_set(l.c, C.int64_t(offset), &now, &err)
	return int64(now), l.failed(status, &err)
}

// RaiseHighWatermark is like SetHighWatermark, but never lowers the high watermark, even if several goroutines call it
// at once. As in Kafka, an offset beyond the log end offset returns ErrInvalidArgument.
func (l *Log) RaiseHighWatermark(offset int64) (int64, error) {
	defer runtime.KeepAlive(l)
	var now C.int64_t
	err := cError()
	status := C.klog_high_watermark_raise(l.c, C.int64_t(offset), &now, &err)
	return int64(now), l.failed(status, &err)
}

// ReleaseHighWatermark durably clears the choice that LogOptions.ManualHighWatermark or
// Options.HighWatermarkFromCheckpoint has stored. The high watermark then follows the log end offset, so all records are
// committed.
func (l *Log) ReleaseHighWatermark() error {
	defer runtime.KeepAlive(l)
	err := cError()
	return l.failed(C.klog_high_watermark_release(l.c, &err), &err)
}

// AbortedTransaction is a transaction that was aborted.
type AbortedTransaction struct {
	ProducerID       int64
	FirstOffset      int64
	LastOffset       int64
	LastStableOffset int64
}

// AbortedTransactions returns the transactions that a read_committed reader of raw batches must skip: those that start
// below upto and whose marker is at or above from, which may be FromEarliest.
func (l *Log) AbortedTransactions(from, upto int64) ([]AbortedTransaction, error) {
	defer runtime.KeepAlive(l)
	buf := make([]C.klog_aborted_txn, 16)
	for {
		var needed C.size_t
		err := cError()
		status := C.klog_aborted_txns(l.c, C.int64_t(from), C.int64_t(upto), &buf[0], C.size_t(len(buf)), &needed, &err)
		if status == C.KLOG_ERR_BUFFER_TOO_SMALL {
			buf = make([]C.klog_aborted_txn, needed)
			continue
		}
		if status != C.KLOG_OK {
			return nil, l.failed(status, &err)
		}
		all := slices.Grow([]AbortedTransaction(nil), int(needed))
		for _, c := range buf[:needed] {
			all = append(all, AbortedTransaction{
				int64(c.producer_id), int64(c.first_offset), int64(c.last_offset), int64(c.last_stable_offset),
			})
		}
		return all, nil
	}
}

// ProducerState is the state of a producer in one log, as in Kafka's DescribeProducers.
type ProducerState struct {
	// Epoch is the producer's current epoch.
	Epoch int16
	// LastSequence and LastOffset are those of its last batch, or -1 if it has none in this epoch.
	LastSequence int32
	LastOffset   int64
	// LastTimestamp is the time of its last append, by which it expires. It is the timestamp of its last batch or marker
	// during a transaction, in a broker's partition, and with klog.defaults=kafka.
	LastTimestamp time.Time
	// CoordinatorEpoch is that of its last transaction marker, or -1 if it has none.
	CoordinatorEpoch int32
	// TxnFirstOffset is the first offset of its open transaction, or -1 if it has none.
	TxnFirstOffset int64
}

// Producer returns the state of one producer. It returns nil if the log does not know the producer, or its id has
// expired.
func (l *Log) Producer(id int64) (*ProducerState, error) {
	defer runtime.KeepAlive(l)
	c := C.klog_producer_state{struct_size: C.sizeof_klog_producer_state}
	err := cError()
	status := C.klog_producer_get(l.c, C.int64_t(id), &c, &err)
	if status == C.KLOG_ERR_END {
		return nil, nil
	}
	if status != C.KLOG_OK {
		return nil, l.failed(status, &err)
	}
	return &ProducerState{
		Epoch: int16(c.producer_epoch), LastSequence: int32(c.last_sequence), LastOffset: int64(c.last_offset),
		LastTimestamp: time.UnixMilli(int64(c.last_timestamp_ms)), CoordinatorEpoch: int32(c.coordinator_epoch),
		TxnFirstOffset: int64(c.txn_first_offset),
	}, nil
}

// Producers lists the log's producers and their most recent batches, as text:
//
//	producer ID epoch=E last_seq=S last_offset=O offset_delta=D ts=T coordinator_epoch=C txn_first=F
//	pbatch ID seq=A..B offset=A..B ts=T
func (l *Log) Producers() (string, error) {
	defer runtime.KeepAlive(l)
	told, err := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_producers(l.c, buf, size, needed, err)
	})
	return told, l.named(err)
}
