package klog

// #include "shim.h"
import "C"

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unsafe"
)

// TopicKind says how long a topic keeps a record.
type TopicKind uint32

const (
	// KindExisting accepts a topic of any kind, and does not create one.
	KindExisting TopicKind = C.KLOG_TOPIC_EXISTING
	// KindQueue keeps a record until every group has acknowledged it.
	KindQueue TopicKind = C.KLOG_TOPIC_QUEUE
	// KindRing deletes its oldest records when space is needed. The topic or the store needs a size limit.
	KindRing TopicKind = C.KLOG_TOPIC_RING
	// KindHistory keeps every record.
	KindHistory TopicKind = C.KLOG_TOPIC_HISTORY
	// KindTable keeps the latest record of each key.
	KindTable TopicKind = C.KLOG_TOPIC_TABLE
)

var topicKindNames = []string{KindExisting: "existing", KindQueue: "queue", KindRing: "ring", KindHistory: "history", KindTable: "table"}

// String returns the kind's name, such as "queue".
func (k TopicKind) String() string {
	if int(k) < len(topicKindNames) {
		return topicKindNames[k]
	}
	return fmt.Sprintf("TopicKind(%d)", uint32(k))
}

func topicKindNamed(name string) TopicKind {
	return TopicKind(max(slices.Index(topicKindNames, name), 0))
}

// TopicOptions configure Store.Topic. A zero field keeps what is stored.
type TopicOptions struct {
	// Partitions cannot change later. A new topic has one by default.
	Partitions int
	// MaxBytes limits all partitions together. -1 removes the limit.
	MaxBytes int64
	// MaxAge deletes older records, read or not. A negative value removes the limit.
	MaxAge time.Duration
	// Groups names groups that will subscribe later, so that a queue keeps its records for them.
	Groups []string
	// Config may set compression.type, compression.*.level, max.message.bytes and delete.retention.ms.
	Config map[string]string
}

// Topic is a topic of a Store. It needs no closing.
type Topic struct {
	store *Store
	name  string
}

// Position says where a record is stored.
type Position struct {
	Partition int32
	Offset    int64
}

// Topic creates a topic, or changes what opts states. Call it at each start. Another kind or partition count than the
// stored one is ErrInvalidConfig. opts may be nil.
func (s *Store) Topic(ctx context.Context, name string, kind TopicKind, opts *TopicOptions) (*Topic, error) {
	o := orZero(opts)
	if o.Partitions < 0 || o.Partitions > math.MaxInt32 {
		return nil, invalidArgument(fmt.Sprintf("invalid number of partitions: %d", o.Partitions))
	}
	for _, group := range o.Groups {
		if group == "" || strings.ContainsAny(group, ",\x00") {
			return nil, invalidArgument(fmt.Sprintf("invalid group name %q", group))
		}
	}
	var config []byte
	for key, value := range o.Config {
		if strings.ContainsAny(key+value, "\n\x00") {
			return nil, invalidArgument(fmt.Sprintf("invalid character in the config %q=%q", key, value))
		}
		config = fmt.Appendf(config, "%s=%s\n", key, value)
	}
	with := C.klog_topic_options{
		struct_size: C.sizeof_klog_topic_options,
		partitions:  C.uint32_t(o.Partitions), max_bytes: C.int64_t(o.MaxBytes), max_age_ms: millis(o.MaxAge),
	}
	at, size := requiredChars(name)
	groups, _ := chars(strings.Join(o.Groups, ",") + "\x00")
	if err := s.changes.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_go_declare(s.c, at, size, C.uint32_t(kind), with, groups, first(append(config, 0)), call, err)
	}); err != nil {
		return nil, err
	}
	return &Topic{s, name}, nil
}

// Name returns the topic's name.
func (t *Topic) Name() string { return t.name }

// Send stores a record durably. The key chooses the partition, and may be nil except in a table, where a nil value
// deletes it.
//
// Send waits while the store is full. It returns ErrLogFull if ctx is done first, and at once if nothing can free space.
// After ErrOutcomeUnknown the record may be stored; after any other error it is not.
func (t *Topic) Send(ctx context.Context, key, value []byte) (Position, error) {
	positions, err := t.SendRecords(ctx, Record{Key: key, Value: value})
	if err != nil {
		return Position{-1, -1}, err
	}
	return positions[0], nil
}

// SendRecords is like Send for any number of records, with headers and timestamps. It stores all of them or none.
func (t *Topic) SendRecords(ctx context.Context, records ...Record) ([]Position, error) {
	batch := pooledBatch(records)
	defer releaseBatch(batch)
	packed, stored := batch.packed(), make([]C.klog_position, len(records)+1)
	at, size := chars(t.name)
	if err := t.store.events.write(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_send_packed(t.store.c, at, size, unsafe.Pointer(&packed[0]), C.size_t(len(packed)), call, &stored[0], err)
	}); err != nil {
		return nil, err
	}
	return positionsOf(stored[:len(records)]), nil
}

// Get returns the latest record of a key in a table or a history, or nil if the key is absent.
func (t *Topic) Get(ctx context.Context, key []byte) (*Message, error) {
	return t.get(ctx, t.store.read, C.klog_txn{}, key)
}

func (t *Topic) get(ctx context.Context, run storeCaller, txn C.klog_txn, key []byte) (*Message, error) {
	r := messageReaders.Get().(*messageReader)
	defer messageReaders.Put(r)
	at, size := chars(t.name)
	if err := run(ctx, r.fitting(func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_go_get(t.store.c, txn, at, size, first(key), C.size_t(len(key)), call, &r.delivery, first(r.buf), C.size_t(len(r.buf)), err)
	})); err != nil {
		return nil, err
	}
	message, err := r.message(t.store)
	if err != nil || message.Value == nil {
		return nil, err
	}
	return message, nil
}

// DeadLetters returns the queue of the records that a group's workers gave up on. Headers give each record's origin and
// last error. Subscribe without a group to read them.
func (t *Topic) DeadLetters(group string) *Topic { return &Topic{t.store, t.name + ".dead." + group} }

// Requeue puts a group's dead letters back for its workers, with new attempts, and returns their number.
func (t *Topic) Requeue(ctx context.Context, group string) (int64, error) {
	var count C.uint64_t
	at, size := chars(t.name)
	groupAt, groupSize := requiredChars(group)
	err := t.store.changes.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_requeue(t.store.c, at, size, groupAt, groupSize, call, &count, err)
	})
	return int64(count), err
}

// DeleteGroup deletes a group, so that a queue no longer keeps records for it. Its dead letters stay, and its
// subscriptions fail with ErrClosed.
func (t *Topic) DeleteGroup(ctx context.Context, group string) error {
	at, size := chars(t.name)
	groupAt, groupSize := requiredChars(group)
	return t.store.changes.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_delete_group(t.store.c, at, size, groupAt, groupSize, call, err)
	})
}
