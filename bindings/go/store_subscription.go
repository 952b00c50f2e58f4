package klog

// #include "shim.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"time"
	"unsafe"
)

// A close must not wait for the store's owner without a limit.
const abandonedTimeoutMS = 8000

// Start says where a plain reader or a new group starts. The zero value is the oldest record.
type Start struct {
	kind C.uint32_t
	at   int64
}

// StartAtEnd starts after the newest record.
func StartAtEnd() Start { return Start{C.KLOG_START_LATEST, 0} }

// StartAtOffset starts at an offset in each partition.
func StartAtOffset(offset int64) Start { return Start{C.KLOG_START_OFFSET, offset} }

// StartAtTime starts at the first record with at least this timestamp.
func StartAtTime(t time.Time) Start { return Start{C.KLOG_START_TIME, max(t.UnixMilli(), 0)} }

// SubscribeOptions configure Topic.Subscribe and Topic.Work.
type SubscribeOptions struct {
	Start Start
	// StopAtEnd ends after the records that the topic has now, instead of waiting. Work ends once no record is unfinished.
	StopAtEnd bool
	// SkipCorrupt counts corrupt records as missed, instead of failing at them.
	SkipCorrupt bool

	// Work shares the group with other workers, and each record needs its own answer. Topic.Work implies it, and the
	// fields below require it.
	Work bool
	// Attempts is the number of attempts before a record becomes a dead letter. The default is 5.
	Attempts int
	// Delays follow the failed attempts, and the last one repeats. The default is 1 s, 10 s, 2 min and 15 min.
	Delays []time.Duration
	// TimeLimit is how long a worker may hold a record before the attempt counts as failed. The default is no limit.
	TimeLimit time.Duration
}

// Subscription receives the records of a topic.
type Subscription struct {
	topic *Topic
	c     C.klog_subscription
	// One receiver waits at a time, so that a record does not wake every worker.
	turn chan struct{}
	// answers is not shared with other subscriptions, whose answers may outlast this one while the owner hangs.
	answers *gate
	// The token of all receives of a Work. Once it is fired, answers no longer wait for the owner without a limit.
	stop     C.klog_cancel
	isWorker bool
}

// Subscribe reads the topic from the position of a group, which is created if necessary. A group has one active member,
// which receives each partition in order; others wait until it closes. The group "" gives a plain reader, which
// acknowledges nothing. opts may be nil, and ctx cancels only this call.
func (t *Topic) Subscribe(ctx context.Context, group string, opts *SubscribeOptions) (*Subscription, error) {
	o := orZero(opts)
	if o.Attempts < 0 {
		return nil, invalidArgument(fmt.Sprintf("Attempts is %d; it must not be negative", o.Attempts))
	}
	with := C.klog_subscribe_options{
		struct_size: C.sizeof_klog_subscribe_options,
		flags: flagIf(o.Work, C.KLOG_SUBSCRIBE_WORK) | flagIf(o.StopAtEnd, C.KLOG_SUBSCRIBE_STOP_AT_END) |
			flagIf(o.SkipCorrupt, C.KLOG_SUBSCRIBE_SKIP_CORRUPT),
		start: o.Start.kind, start_at: C.int64_t(o.Start.at), attempts: C.uint32_t(min(o.Attempts, math.MaxInt32)),
		time_limit_ms: millis(o.TimeLimit), delay_count: C.uint64_t(len(o.Delays)),
	}
	var delays []C.int64_t
	for _, delay := range o.Delays {
		delays = append(delays, millis(delay))
	}
	s := &Subscription{topic: t, isWorker: o.Work}
	outsideBubble(func() { s.turn, s.answers = make(chan struct{}, 1), newGate() })
	at, size := chars(t.name)
	groupAt, groupSize := requiredChars(group)
	if err := t.store.subscribes.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_go_subscribe(t.store.c, at, size, groupAt, groupSize, with, unsafe.SliceData(delays), call, &s.c, err)
	}); err != nil {
		return nil, err
	}
	t.store.subscriptions.add(handle{uint64(s.c.id), func(uint64) { s.leave() }})
	select {
	case <-t.store.events.done: // A concurrent Store.Close may have missed it.
		s.Close()
		return nil, t.store.events.ended
	default:
		return s, nil
	}
}

func (s *Subscription) leave() {
	s.failAbandoned()
	C.klog_subscription_close(s.c)
}

// failAbandoned tells the store if a panic has left the loop.
func (s *Subscription) failAbandoned() {
	job, _ := s.topic.store.abandoned.LoadAndDelete(s)
	if job, is := job.(*Message); is {
		_ = job.nackWithin(abandonedTimeoutMS, C.KLOG_NACK_ABANDON, 0, "a panic has left the receive loop")
	}
}

// stopWith makes ctx end the receives, and limit the answers, until release is called.
func (s *Subscription) stopWith(ctx context.Context) (release func(), failed error) {
	var token C.klog_cancel
	err := cError()
	if status := C.klog_cancel_create(&token, &err); status != C.KLOG_OK {
		return nil, newError(status, &err)
	}
	s.stop = token
	forget := context.AfterFunc(ctx, func() { C.klog_cancel_fire(token) })
	return func() {
		forget()
		C.klog_cancel_close(token)
	}, nil
}

// Receive waits for the next record until ctx is done. With StopAtEnd it returns io.EOF after the last one.
func (s *Subscription) Receive(ctx context.Context) (*Message, error) {
	if err := acquire(ctx, s.turn); err != nil {
		return nil, err
	}
	defer func() { <-s.turn }()
	r := messageReaders.Get().(*messageReader)
	defer messageReaders.Put(r)
	if err := s.receive(ctx, r, &r.delivery, 1); err != nil {
		return nil, err
	}
	message, err := r.message(s.topic.store)
	if err == nil {
		message.answers = s.answers
	}
	return message, err
}

// receive waits for 1 to most records, and writes them to r and out. The caller has the turn.
func (s *Subscription) receive(ctx context.Context, r *messageReader, out *C.klog_delivery, most C.size_t) error {
	events := s.topic.store.events
	_, err := events.await(ctx, s.topic.name, events.receives, r.fitting(func(call *C.klog_call, err *C.klog_error) C.klog_status {
		if s.stop.id != 0 {
			call.cancel = s.stop
		}
		return C.klog_subscription_receive_packed(s.c, call, out, most, unsafe.Pointer(&r.buf[0]), C.size_t(len(r.buf)), err)
	}))
	if errors.Is(err, statusEnd) {
		return io.EOF
	}
	return err
}

// All yields what Receive returns. It ends at io.EOF, or after yielding any other error. If a panic leaves a worker's
// loop, closing the subscription or the store fails the attempt of its job, if it then holds exactly one.
func (s *Subscription) All(ctx context.Context) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		var running *Message
		defer func() {
			if running != nil && s.isWorker {
				s.topic.store.abandoned.Store(s, running)
			}
		}()
		for {
			message, err := s.Receive(ctx)
			if err == io.EOF {
				return
			}
			running = message
			continues := yield(message, err)
			running = nil
			if !continues || err != nil {
				return
			}
		}
	}
}

// Close leaves the group. Unacknowledged records are delivered again, at no cost of an attempt. Waiting calls return
// ErrClosed. Closing twice does nothing.
func (s *Subscription) Close() error {
	s.topic.store.subscriptions.remove(uint64(s.c.id))
	return nil
}
