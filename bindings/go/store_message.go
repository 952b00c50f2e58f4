package klog

/*
#include "shim.h"

#cgo noescape klog_store_ack
#cgo nocallback klog_store_ack
*/
import "C"

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

// An answer takes no context, so that a shutdown does not lose finished work. It waits for the store's owner until its
// subscription or the store is closed.
const answerTimeoutMS = -1

// Message is a record that a Store returns. The caller may keep it.
type Message struct {
	Record
	Partition int32
	// Missed counts the records before this one that were deleted unread, or skipped as corrupt.
	Missed uint64
	// Attempt is the number of this attempt in a work queue, from 1.
	Attempt int

	store    C.klog_store
	delivery C.klog_delivery
	// answers is set if a subscription has received it.
	answers *gate
	// crew is set if Work has received it.
	crew *crew
}

// Handling returns a child of ctx that marks writes as the output of this record, as a handler's context does. Use it in a
// receive loop, or in a goroutine that lacks the handler's context. The writes may use the handlers' share of a full store. If
// the job's time limit passes while one waits for space, it returns ErrNotHeld, and no attempt is lost.
func (m *Message) Handling(ctx context.Context) context.Context {
	if m.crew != nil {
		ctx = context.WithValue(ctx, workContext{}, m.crew.ctx)
	}
	delivery := m.delivery
	return context.WithValue(ctx, deliveryContext{}, &delivery)
}

// Ack acknowledges the record and, in a subscription in order, the earlier ones of its partition. It survives a crash,
// is synced within 100 ms, and can be repeated. It returns ErrNotHeld if the record will be delivered again, and
// ErrClosed if its subscription is closed.
func (m *Message) Ack() error {
	return m.answering(func() error {
		err := cError()
		return newError(C.klog_store_ack(m.store, &m.delivery, &C.klog_call{timeout_ms: answerTimeoutMS}, &err), &err)
	})
}

// answering runs an answer in a slot. Without a subscription, the library refuses it at once.
func (m *Message) answering(answer func() error) error {
	if m.answers == nil {
		return answer()
	}
	return m.answers.pass(context.Background(), answer)
}

// Retry ends a worker's attempt as failed. The record is delivered again after its delay, or becomes a dead letter with
// this reason after the last attempt.
func (m *Message) Retry(reason string) error {
	if m.crew != nil && m.crew.isStopping() {
		return m.nack(C.KLOG_NACK_IN_SHUTDOWN, 0, reason)
	}
	return m.nack(C.KLOG_NACK_RETRY, 0, reason)
}

// Reject makes a worker's record a dead letter now.
func (m *Message) Reject(reason string) error { return m.nack(C.KLOG_NACK_REJECT, 0, reason) }

// Postpone has a worker's record delivered again after a delay. The attempt does not count.
func (m *Message) Postpone(delay time.Duration) error {
	return m.nack(C.KLOG_NACK_POSTPONE, max(delay, 0), "")
}

// awaitSpace postpones a job whose handler has failed for lack of space. The store chooses the delay.
func (m *Message) awaitSpace(reason string) error {
	return m.nack(C.KLOG_NACK_POSTPONE, -1, cmp.Or(reason, "the store is full"))
}

func (m *Message) nack(how C.uint32_t, delay time.Duration, reason string) error {
	return m.answering(func() error { return m.nackWithin(answerTimeoutMS, how, delay, reason) })
}

func (m *Message) nackWithin(timeoutMS C.int64_t, how C.uint32_t, delay time.Duration, reason string) error {
	call, err := C.klog_call{timeout_ms: timeoutMS}, cError()
	at, size := requiredChars(reason)
	return newError(C.klog_store_nack(m.store, &m.delivery, how, millis(delay), at, size, &call, &err), &err)
}

// spareAttempt makes sure that the running attempt is not the last.
func (m *Message) spareAttempt() error { return m.nack(C.KLOG_NACK_SPARE, 0, "") }

// hasEnded returns whether the attempt of a job that has run for its time limit is over. It is not while the owner hangs.
func (m *Message) hasEnded(timeout time.Duration) bool {
	ended, err := m.askRevoked(timeout, C.KLOG_CALL_IN_HANDLER)
	return ended || err != nil && !errors.Is(err, ErrTimedOut)
}

func (m *Message) isRevoked(timeout time.Duration) (bool, error) { return m.askRevoked(timeout, 0) }

func (m *Message) askRevoked(timeout time.Duration, flags C.uint32_t) (bool, error) {
	call, err := C.klog_call{timeout_ms: millis(timeout), flags: flags}, cError()
	var revoked C.uint32_t
	status := C.klog_store_is_revoked(m.store, &m.delivery, &call, &revoked, &err)
	return revoked != 0, newError(status, &err)
}

// messageReader is the memory of a call that returns one packed record.
type messageReader struct {
	buf      []byte
	delivery C.klog_delivery
	decoder  decoder
}

var messageReaders = sync.Pool{New: func() any { return &messageReader{buf: make([]byte, 4096)} }}

// fitting makes a call repeat until its record fits.
func (r *messageReader) fitting(read storeCall) storeCall {
	return func(call *C.klog_call, err *C.klog_error) C.klog_status {
		status := read(call, err)
		for ; status == C.KLOG_ERR_BUFFER_TOO_SMALL; status = read(call, err) {
			r.buf = make([]byte, err.position)
		}
		return status
	}
}

// message copies the record that was read.
func (r *messageReader) message(store *Store) (*Message, error) {
	if err := r.decoder.begin(r.buf); err != nil {
		return nil, err
	}
	r.decoder.buf = bytes.Clone(r.decoder.buf)
	m := newMessage(store, r.delivery)
	return m, r.decoder.next(&m.Record)
}

// newMessage returns a message without its Record.
func newMessage(store *Store, d C.klog_delivery) *Message {
	return &Message{Partition: int32(d.partition), Missed: uint64(d.missed), Attempt: int(d.attempt), store: store.c, delivery: d}
}
