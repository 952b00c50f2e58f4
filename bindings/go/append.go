package klog

// #include "shim.h"
import "C"

import (
	"math"
	"runtime"
	"sync"
	"time"
)

// Compression is a batch compression codec.
type Compression int32

// The codecs. CompressionConfig, the zero value, uses the topic's compression.type.
const (
	CompressionConfig Compression = C.KLOG_COMPRESSION_CONFIG
	CompressionNone   Compression = C.KLOG_COMPRESSION_NONE
	CompressionGzip   Compression = C.KLOG_COMPRESSION_GZIP
	CompressionSnappy Compression = C.KLOG_COMPRESSION_SNAPPY
	CompressionLZ4    Compression = C.KLOG_COMPRESSION_LZ4
	CompressionZstd   Compression = C.KLOG_COMPRESSION_ZSTD
)

// String is Kafka's name of the codec.
func (c Compression) String() string {
	names := [...]string{"config", "none", "gzip", "snappy", "lz4", "zstd"}
	if c < 0 || int(c) >= len(names) {
		return "?"
	}
	return names[c]
}

// Durability is the guarantee that an append provides when it returns.
type Durability uint32

const (
	// PageCache writes to the page cache, as Kafka does. The records survive a process crash.
	PageCache Durability = C.KLOG_DURABILITY_PAGE_CACHE
	// Fsync syncs to disk. The records survive power loss.
	Fsync Durability = C.KLOG_DURABILITY_FSYNC
)

// Origin is the source of appended batches, which determines how they are validated.
type Origin uint32

const (
	// Client: offsets are assigned.
	Client Origin = C.KLOG_ORIGIN_CLIENT
	// Replication: a follower; offsets are kept. As in Kafka, it is not fenced: a batch with an older epoch removes the
	// later epochs.
	Replication Origin = C.KLOG_ORIGIN_REPLICATION
	// Coordinator: a transaction or group coordinator.
	Coordinator Origin = C.KLOG_ORIGIN_COORDINATOR
	// RaftLeader: the leader of a Raft log. It is fenced like a client, and every batch must carry the append's leader
	// epoch.
	RaftLeader Origin = C.KLOG_ORIGIN_RAFT_LEADER
)

// Producer identifies an idempotent producer. A duplicate batch returns the original offsets.
type Producer struct {
	ID           int64
	Epoch        int16
	BaseSequence int32
	// Transactional: the records belong to the producer's transaction.
	Transactional bool
}

// AppendOptions configure an append. nil and the zero value select the defaults.
type AppendOptions struct {
	Durability  Durability
	Compression Compression
	// CompressionLevel is the codec's level, as in Kafka; 0 selects the default.
	CompressionLevel int32
	// Producer, if not nil, makes the batch idempotent.
	Producer *Producer
	// LeaderEpoch is the batch's epoch; nil selects the log's latest, or 0 if it has none. An older epoch returns
	// ErrFencedLeaderEpoch unless AnyLeaderEpoch is set. With Origin Replication it is the epoch of the follower's fetch,
	// has no default, and is not fenced.
	LeaderEpoch *int32
	// AnyLeaderEpoch accepts an epoch below the log's latest and drops the later epochs, as Kafka does.
	AnyLeaderEpoch bool
	// ExpectedLogEnd, if not nil, makes the append fail with ErrLogEndMismatch unless it equals the log end offset.
	ExpectedLogEnd *int64
	// Origin is the source of encoded batches.
	Origin Origin
	// TxnV2 means that markers in encoded batches, and that of EndTransactionWith, use transaction version 2.
	TxnV2 bool
}

// AppendResult is the result of an append.
type AppendResult struct {
	FirstOffset    int64 // -1 if nothing was appended
	LastOffset     int64
	LogStartOffset int64
	LogAppendTime  time.Time // NoTimestamp unless the topic's timestamps are that
	MaxTimestamp   time.Time // NoTimestamp for none
	Bytes          uint64
	Records        uint32
}

func (o *AppendOptions) c() C.klog_append_options {
	c := C.klog_append_options{struct_size: C.sizeof_klog_append_options}
	if o == nil {
		return c
	}
	c.durability = C.uint32_t(o.Durability)
	c.compression = C.int32_t(o.Compression)
	c.compression_level = C.int32_t(o.CompressionLevel)
	c.origin = C.uint32_t(o.Origin)
	if o.Producer != nil {
		c.flags |= C.KLOG_APPEND_HAS_PRODUCER
		c.producer_id = C.int64_t(o.Producer.ID)
		c.producer_epoch = C.int32_t(o.Producer.Epoch)
		c.base_sequence = C.int32_t(o.Producer.BaseSequence)
		if o.Producer.Transactional {
			c.flags |= C.KLOG_APPEND_TRANSACTIONAL
		}
	}
	if o.LeaderEpoch != nil {
		c.flags |= C.KLOG_APPEND_HAS_EPOCH
		c.leader_epoch = C.int32_t(*o.LeaderEpoch)
	}
	if o.AnyLeaderEpoch {
		c.flags |= C.KLOG_APPEND_ANY_EPOCH
	}
	if o.ExpectedLogEnd != nil {
		c.flags |= C.KLOG_APPEND_IF_LOG_END
		c.expected_log_end = C.int64_t(*o.ExpectedLogEnd)
	}
	if o.TxnV2 {
		c.flags |= C.KLOG_APPEND_TXN_V2
	}
	return c
}

func (o *AppendOptions) durability() Durability {
	if o == nil {
		return PageCache
	}
	return o.Durability
}

func appendResult(c *C.klog_append_result) AppendResult {
	return AppendResult{
		FirstOffset: int64(c.first_offset), LastOffset: int64(c.last_offset), LogStartOffset: int64(c.log_start_offset),
		LogAppendTime: time.UnixMilli(int64(c.log_append_time_ms)), MaxTimestamp: time.UnixMilli(int64(c.max_timestamp)),
		Bytes: uint64(c.bytes_appended), Records: uint32(c.records),
	}
}

var batches = sync.Pool{New: func() any { return new(Batch) }}

// A batch above this size is not kept for the next append.
const batchKept = 1 << 20

// Append appends records atomically as one batch; a failed call changes nothing. Error.Refused lists invalid records.
// Appending no records succeeds with offsets of -1.
func (l *Log) Append(records []Record, opts *AppendOptions) (result AppendResult, err error) {
	if l.groupCommit.shouldQueue(opts) && isSmall(records) {
		b := pooledBatch(records)
		place := l.groupCommit.enqueue(b)
		releaseBatch(b)
		if isDone, err := l.awaitWrite(place, &result); isDone {
			return result, err
		}
	}
	err = l.append(opts, &result, func(durability Durability) error {
		// A caller that waits for a shared flush holds no batch.
		b := pooledBatch(records)
		defer releaseBatch(b)
		return l.appendPacked(b.packed(), opts, durability, &result)
	})
	return result, err
}

// pooledBatch packs records into a batch, which the caller passes to releaseBatch.
func pooledBatch(records []Record) *Batch {
	b := batches.Get().(*Batch)
	b.Reset()
	for i := range records {
		b.Add(&records[i])
	}
	return b
}

func releaseBatch(b *Batch) {
	if cap(b.buf) <= batchKept {
		batches.Put(b)
	}
}

// refusedKept is of how many records an error tells.
const refusedKept = 32

// AppendBatch is like Append, but takes a reusable Batch, which it does not modify.
func (l *Log) AppendBatch(b *Batch, opts *AppendOptions) (result AppendResult, err error) {
	if l.groupCommit.shouldQueue(opts) {
		if isDone, err := l.awaitWrite(l.groupCommit.enqueue(b), &result); isDone {
			return result, err
		}
	}
	err = l.append(opts, &result, func(durability Durability) error { return l.appendPacked(b.packed(), opts, durability, &result) })
	return result, err
}

func (l *Log) appendPacked(packed []byte, opts *AppendOptions, durability Durability, out *AppendResult) error {
	defer runtime.KeepAlive(l)
	a := newAppendArgs(opts, durability)
	return a.finish(l, out, C.klog_go_append_packed(l.c, first(packed), C.size_t(len(packed)), &a.with,
		&a.refused[0], refusedKept, &a.result, &a.err))
}

// AppendRaw appends encoded batches: one from a client, or any number with Origin Replication, which keep their
// offsets. It does not modify the input. An incomplete batch at the end returns ErrCorruptMessage, except that a
// follower ignores it. If there is nothing to append, the call succeeds with offsets of -1.
func (l *Log) AppendRaw(batches []byte, opts *AppendOptions) (result AppendResult, err error) {
	err = l.append(opts, &result, func(durability Durability) error { return l.appendRaw(batches, opts, durability, &result) })
	return result, err
}

func (l *Log) appendRaw(batches []byte, opts *AppendOptions, durability Durability, out *AppendResult) error {
	defer runtime.KeepAlive(l)
	a := newAppendArgs(opts, durability)
	return a.finish(l, out, C.klog_go_append_batches(l.c, first(batches), C.size_t(len(batches)), &a.with,
		&a.refused[0], refusedKept, &a.result, &a.err))
}

// appendArgs is the memory of one append in the library. It is pooled, because on the stack it would make each new goroutine
// grow that stack.
type appendArgs struct {
	with    C.klog_append_options
	refused [refusedKept]C.klog_record_error
	result  C.klog_append_result
	err     C.klog_error
}

var spareAppendArgs = sync.Pool{New: func() any {
	a := &appendArgs{result: C.klog_append_result{struct_size: C.sizeof_klog_append_result}, err: cError()}
	a.refused[0].record_index = -1
	return a
}}

func newAppendArgs(opts *AppendOptions, durability Durability) *appendArgs {
	collect()
	a := spareAppendArgs.Get().(*appendArgs)
	a.with = opts.c()
	a.with.durability = C.uint32_t(durability)
	return a
}

// finish stores the result of the append in out, or returns its error. The caller must not use a afterwards.
func (a *appendArgs) finish(l *Log, out *AppendResult, status C.klog_status) error {
	defer spareAppendArgs.Put(a)
	if status != C.KLOG_OK {
		failed := l.refused(status, a.refused[:], &a.result, &a.err)
		a.refused = [refusedKept]C.klog_record_error{{record_index: -1}}
		return failed
	}
	*out = appendResult(&a.result)
	return nil
}

// refused is the error of an append, with the records that were refused. The library fills them from the front; what it
// left is as it was.
func (l *Log) refused(status C.klog_status, refused []C.klog_record_error, result *C.klog_append_result, err *C.klog_error) error {
	failed := l.failed(status, err).(*Error)
	for i := range refused {
		if refused[i].record_index < 0 || i > 0 && refused[i].record_index <= refused[i-1].record_index {
			break
		}
		failed.Refused = append(failed.Refused, RefusedRecord{int32(refused[i].record_index), KafkaCode(refused[i].kafka_code)})
	}
	return failed
}

// AppendOne appends a record without headers and returns its offset. The zero Time and time.UnixMilli(0) mean the
// current time.
func (l *Log) AppendOne(key, value []byte, timestamp time.Time) (int64, error) {
	defer runtime.KeepAlive(l)
	ms := C.int64_t(math.MinInt64)
	if !timestamp.IsZero() {
		ms = C.int64_t(timestamp.UnixMilli())
	}
	var offset C.int64_t
	err := cError()
	status := C.klog_go_append_one(l.c, first(key), C.size_t(len(key)), first(value), C.size_t(len(value)), ms, &offset, &err)
	if status != C.KLOG_OK {
		return -1, l.failed(status, &err)
	}
	return int64(offset), nil
}

// EndTransaction appends the marker that commits or aborts a producer's transaction.
func (l *Log) EndTransaction(producerID int64, producerEpoch int16, commit bool, coordinatorEpoch int32) (AppendResult, error) {
	defer runtime.KeepAlive(l)
	result := C.klog_append_result{struct_size: C.sizeof_klog_append_result}
	err := cError()
	var how C.uint32_t
	if commit {
		how = 1
	}
	status := C.klog_append_marker(l.c, C.int64_t(producerID), C.int32_t(producerEpoch), how, C.int32_t(coordinatorEpoch), &result, &err)
	if status != C.KLOG_OK {
		return AppendResult{FirstOffset: -1, LastOffset: -1}, l.failed(status, &err)
	}
	return appendResult(&result), nil
}

// EndTransactionWith is like EndTransaction, with the options that apply to a marker: LeaderEpoch, AnyLeaderEpoch,
// TxnV2, Durability and ExpectedLogEnd. Others, such as Producer or Compression, return ErrInvalidArgument.
func (l *Log) EndTransactionWith(
	producerID int64, producerEpoch int16, commit bool, coordinatorEpoch int32, opts *AppendOptions,
) (result AppendResult, err error) {
	defer runtime.KeepAlive(l)
	var how C.uint32_t
	if commit {
		how = 1
	}
	err = l.append(opts, &result, func(durability Durability) error {
		a := newAppendArgs(opts, durability)
		return a.finish(l, &result, C.klog_append_marker_with(l.c, C.int64_t(producerID), C.int32_t(producerEpoch), how,
			C.int32_t(coordinatorEpoch), &a.with, &a.result, &a.err))
	})
	return result, err
}
