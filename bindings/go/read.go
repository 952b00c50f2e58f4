package klog

// #include "shim.h"
import "C"

import (
	"context"
	"encoding/binary"
	"iter"
	"runtime"
	"time"
)

// Isolation limits how far a reader can read.
type Isolation uint32

const (
	// Decided is the default. A Cursor or Get skips aborted records, and reads up to the first open transaction. If that
	// stops it before the log end, it returns ErrWouldBlock, unless it follows. For encoded batches this is LogEnd.
	Decided Isolation = C.KLOG_ISOLATION_DECIDED
	// LogEnd reads up to the log end offset, with the records of open and aborted transactions.
	LogEnd Isolation = C.KLOG_ISOLATION_LOG_END
	// HighWatermark reads up to the high watermark.
	HighWatermark Isolation = C.KLOG_ISOLATION_HIGH_WATERMARK
	// Committed reads up to the last stable offset. A Cursor also skips aborted transactions.
	Committed Isolation = C.KLOG_ISOLATION_TXN_COMMITTED
)

// ReadOptions configure a read. nil and the zero value select the defaults.
type ReadOptions struct {
	Isolation Isolation
	// MaxBytes limits the size of each read. The default is the buffer size.
	MaxBytes uint64
	// MaxRecords limits the records that a Cursor fetches at a time. The default is no limit.
	MaxRecords uint32
	// NoMinOne makes ReadRaw return the first batch only if it fits in MaxBytes. Without Slice, a MaxBytes of 0 still
	// selects the default and does not mean "no bytes", so a broker that has spent its budget must skip the read.
	NoMinOne bool
	// Slice makes ReadRaw and Fetch return exactly the bytes that Kafka's log would. MaxBytes is taken literally, even
	// 0, so the last batch may be partial.
	Slice bool
	// Control makes a Cursor return control records too.
	Control bool
	// BatchInfo enables Cursor.Batch.
	BatchInfo bool
	// LeaderEpoch, if not nil, is checked against the log's latest epoch. An older one returns ErrFencedLeaderEpoch, a
	// newer one ErrUnknownLeaderEpoch.
	LeaderEpoch *int32
	// Follow waits for new records at the end of the readable data.
	Follow bool
	// MinBytes is the number of stored bytes that Follow waits for, even if some are there. The default is any data. A
	// raw read waits for no more than it can return, and may return less at the end of a segment.
	MinBytes uint64
	// MaxWait limits the wait for MinBytes. With no data by then, the read returns ErrTimedOut. By default only the
	// context limits it.
	MaxWait time.Duration
}

// waitKind selects the offset at which the isolation ends the read of a cursor, or of encoded batches if that is nil.
func (o *ReadOptions) waitKind(cursor *Cursor) WaitKind {
	switch o.Isolation {
	case Decided:
		if cursor != nil {
			return WaitDecided
		}
	case HighWatermark:
		return WaitHighWatermark
	case Committed:
		return WaitLastStable
	}
	return WaitLogEnd
}

// rawMinBytes returns MinBytes, limited to what a raw read may return.
func (o *ReadOptions) rawMinBytes() uint64 {
	if o.MaxBytes > 0 || o.Slice {
		return min(o.MinBytes, o.MaxBytes)
	}
	return o.MinBytes
}

// await waits until there is more to be read from an offset on, in the way that the options say. It returns the end of
// the readable data, or 0 after a truncation.
func (o *ReadOptions) await(ctx context.Context, l *Log, offset int64, minBytes uint64, cursor *Cursor) (int64, error) {
	kind := o.waitKind(cursor)
	within, cancel := ctx, func() {}
	if o.MaxWait > 0 {
		within, cancel = context.WithTimeout(ctx, o.MaxWait)
	}
	defer cancel()
	end, err := l.wait(within, wanted{kind, offset, minBytes}, cursor)
	switch e, _ := err.(*Error); {
	case err == nil:
		return end, nil
	case e.Status == ErrOffsetOutOfRange && e.ResumeOffset < 0:
		// The next read reports the truncation.
		return 0, nil
	case e.Status == ErrCancelled && ctx.Err() == nil:
		// The time is up: what there is will do.
		end, _, err = l.look(wanted{kind, offset, 0})
	}
	return end, err
}

func (o *ReadOptions) c() C.klog_read_options {
	c := C.klog_read_options{struct_size: C.sizeof_klog_read_options}
	if o == nil {
		return c
	}
	c.isolation = C.uint32_t(o.Isolation)
	c.max_bytes = C.uint64_t(o.MaxBytes)
	c.max_records = C.uint32_t(o.MaxRecords)
	if o.NoMinOne {
		c.flags |= C.KLOG_READ_NO_MIN_ONE
	}
	if o.Slice {
		c.flags |= C.KLOG_READ_SLICE
	}
	if o.LeaderEpoch != nil {
		c.flags |= C.KLOG_READ_HAS_EPOCH
		c.leader_epoch = C.int32_t(*o.LeaderEpoch)
	}
	if o.BatchInfo {
		c.flags |= C.KLOG_READ_BATCH_INFO
	}
	if o.Control {
		c.flags |= C.KLOG_READ_CONTROL
	}
	return c
}

// ReadResult is the result of a read.
type ReadResult struct {
	Bytes            int
	BytesNeeded      int // with ErrBufferTooSmall
	Batches          int
	FirstOffset      int64 // may be below the one asked for
	NextOffset       int64 // where the next read goes on
	LogStartOffset   int64
	HighWatermark    int64
	LastStableOffset int64
	LogEndOffset     int64
	AbortedUpto      int64 // for AbortedTransactions, -1 without

	firstIncomplete bool
}

func (r *ReadResult) readableEnd(isolation Isolation) int64 {
	return [...]int64{Decided: r.LogEndOffset, LogEnd: r.LogEndOffset, HighWatermark: r.HighWatermark, Committed: r.LastStableOffset}[isolation]
}

// ReadRaw reads as many complete batches as fit into dst, starting with the one that contains the offset. At the log
// end it returns no bytes and no error. If the first batch does not fit, it returns ErrBufferTooSmall and sets
// BytesNeeded. from may be FromEarliest; the first batch can still hold records below the log start offset.
//
// With ReadOptions.Follow it waits for records until ctx is done.
func (l *Log) ReadRaw(ctx context.Context, from int64, dst []byte, opts *ReadOptions) (ReadResult, error) {
	if ctx.Err() != nil {
		return ReadResult{}, l.named(cancelled(ctx))
	}
	for waited := false; ; waited = true {
		result, err := l.readRaw(from, dst, opts)
		if err != nil || opts == nil || !opts.Follow {
			return result, err
		}
		at, minBytes := max(from, result.LogStartOffset), min(opts.rawMinBytes(), uint64(len(dst)))
		switch {
		case result.Bytes > 0:
			if waited || uint64(result.Bytes) >= minBytes {
				return result, nil
			}
		case result.firstIncomplete, waited && opts.Slice && opts.MaxBytes == 0:
			return result, nil
		default:
			// The isolation's limit may be inside the first batch, and then has to move.
			at = max(at, result.NextOffset, result.readableEnd(opts.Isolation))
		}
		if _, err := opts.await(ctx, l, at, minBytes, nil); err != nil {
			return result, err
		}
	}
}

func (l *Log) readRaw(from int64, dst []byte, opts *ReadOptions) (ReadResult, error) {
	defer runtime.KeepAlive(l)
	with := opts.c()
	c := C.klog_read_result{struct_size: C.sizeof_klog_read_result, next_offset: -1}
	err := cError()
	status := C.klog_go_read(l.c, C.int64_t(from), &with, first(dst), C.size_t(len(dst)), &c, &err)
	if status != C.KLOG_OK && status != C.KLOG_ERR_BUFFER_TOO_SMALL {
		failed := l.failed(status, &err).(*Error)
		failed.ResumeOffset = int64(c.next_offset)
		return ReadResult{}, failed
	}
	return ReadResult{
		Bytes: int(c.bytes), BytesNeeded: int(c.bytes_needed), Batches: int(c.batches),
		FirstOffset: int64(c.first_offset), NextOffset: int64(c.next_offset), LogStartOffset: int64(c.log_start_offset),
		HighWatermark: int64(c.high_watermark), LastStableOffset: int64(c.last_stable_offset),
		LogEndOffset: int64(c.log_end_offset), AbortedUpto: int64(c.aborted_upto),
		firstIncomplete: c.flags&C.KLOG_READF_FIRST_INCOMPLETE != 0,
	}, l.failed(status, &err)
}

// RawBatch is a record batch as it is stored.
type RawBatch []byte

// BaseOffset is the batch's first offset.
func (b RawBatch) BaseOffset() int64 { return int64(binary.BigEndian.Uint64(b)) }

// Magic is the batch's message format. Batches of formats 0 and 1 are single messages, and have none of what follows.
func (b RawBatch) Magic() int8 { return int8(b[16]) }

// LastOffset is the batch's last offset.
func (b RawBatch) LastOffset() int64 {
	if b.Magic() < 2 {
		return b.BaseOffset()
	}
	return b.BaseOffset() + int64(int32(binary.BigEndian.Uint32(b[23:])))
}

// Records returns the record count in the batch header.
func (b RawBatch) Records() int {
	if b.Magic() < 2 {
		return 1
	}
	return int(int32(binary.BigEndian.Uint32(b[57:])))
}

// NextBatch splits the first batch off the result of ReadRaw. It returns nil if no complete batch is left.
func NextBatch(raw []byte) (batch RawBatch, rest []byte) {
	const head, leastBatch = 12, 17
	if len(raw) < leastBatch {
		return nil, nil
	}
	size := int64(int32(binary.BigEndian.Uint32(raw[8:]))) + head
	if size < leastBatch || size > int64(len(raw)) || (raw[16] >= 2 && size < 61) {
		return nil, nil
	}
	return RawBatch(raw[:size:size]), raw[size:]
}

// Batches yields batches from the one that contains the offset to the log end or, with ReadOptions.Follow, until ctx
// is done. A batch is valid until the next iteration. An error ends the iteration. from may be FromEarliest, as in
// ReadRaw.
func (l *Log) Batches(ctx context.Context, from int64, opts *ReadOptions) iter.Seq2[RawBatch, error] {
	return func(yield func(RawBatch, error) bool) {
		buf := make([]byte, bufferAtFirst)
		for {
			result, err := l.ReadRaw(ctx, from, buf, opts)
			if result.BytesNeeded > len(buf) {
				buf = make([]byte, result.BytesNeeded)
				continue
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if result.Bytes == 0 {
				return
			}
			for rest := buf[:result.Bytes]; len(rest) > 0 && ctx.Err() == nil; {
				var batch RawBatch
				if batch, rest = NextBatch(rest); batch != nil && !yield(batch, nil) {
					return
				}
			}
			from = result.NextOffset
		}
	}
}
