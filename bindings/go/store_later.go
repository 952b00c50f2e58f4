package klog

// #include "shim.h"
import "C"

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// When says when the store makes a send. Times follow the wall clock. The zero value is now.
type When struct {
	kind       C.uint32_t
	ms         C.int64_t
	cron, zone string
	// refusal says why the zone cannot be used.
	refusal string
}

// After sends once, after a delay. A negative delay is now.
func After(delay time.Duration) When { return When{kind: C.KLOG_WHEN_AFTER, ms: millis(max(delay, 0))} }

// At sends once, at a time.
func At(t time.Time) When {
	return When{kind: C.KLOG_WHEN_AT, ms: C.int64_t(t.Add(time.Millisecond - 1).UnixMilli())}
}

// Every is a schedule that sends first after the interval, and then each time that it has passed again.
func Every(interval time.Duration) When { return When{kind: C.KLOG_WHEN_EVERY, ms: millis(interval)} }

// Cron is a schedule by an expression such as "30 7 * * MON-FRI", in an IANA time zone. The zone "" is UTC.
// Sunday is 0 or 7.
func Cron(expression, zone string) When {
	return When{kind: C.KLOG_WHEN_CRON, cron: expression, zone: zone}
}

// CronIn is like Cron for a location, and nil is UTC. The store keeps only its IANA name. SendLater returns
// ErrInvalidArgument if there is none: for a fixed offset that is not in whole hours, and for time.Local if
// /etc/localtime is a copy and TZ is not set.
func CronIn(expression string, zone *time.Location) When {
	name, err := zoneName(zone)
	if err != nil {
		return When{refusal: err.Error()}
	}
	return Cron(expression, name)
}

// SendLater durably stores a send that the store makes later, exactly once and never early, or a schedule that repeats
// it. The record must have no timestamp. It waits and fails as Send does.
//
// Unless id is "", it replaces the pending send of that id in this topic, and reports whether there was one. A schedule
// needs an id. Declare it at each start: it keeps its next time unless its rule has changed.
func (t *Topic) SendLater(ctx context.Context, record Record, when When, id string) (replaced bool, err error) {
	return t.sendLater(C.klog_txn{}, record, when, id, func(call storeCall) error {
		return t.store.events.write(ctx, call)
	})
}

// CancelSend durably cancels a send for later, or a schedule. It returns false if none of this id is pending: it is too
// late.
func (t *Topic) CancelSend(ctx context.Context, id string) (cancelled bool, err error) {
	return t.cancelSend(C.klog_txn{}, id, func(call storeCall) error { return t.store.events.write(ctx, call) })
}

// SendLater is like Topic.SendLater. If its result no longer holds at the commit, the function runs again.
func (tx *Tx) SendLater(topic *Topic, record Record, when When, id string) (replaced bool, err error) {
	err = tx.step(topic.store.c, func() error {
		replaced, err = topic.sendLater(tx.c, record, when, id, tx.call)
		return err
	})
	return replaced, err
}

// CancelSend is like Topic.CancelSend. If the send is made before the commit, the function runs again.
func (tx *Tx) CancelSend(topic *Topic, id string) (cancelled bool, err error) {
	err = tx.step(topic.store.c, func() error {
		cancelled, err = topic.cancelSend(tx.c, id, tx.call)
		return err
	})
	return cancelled, err
}

func (tx *Tx) call(call storeCall) error { return tx.store.read(tx.ctx, call) }

func (t *Topic) sendLater(txn C.klog_txn, record Record, when When, id string, run func(storeCall) error) (bool, error) {
	if when.refusal != "" {
		return false, invalidArgument(when.refusal)
	}
	if err := checkTerminable(id, when.cron, when.zone); err != nil {
		return false, err
	}
	batch := pooledBatch([]Record{record})
	defer releaseBatch(batch)
	packed := batch.packed()
	at, size := chars(t.name)
	rule := C.klog_when{struct_size: C.sizeof_klog_when, kind: when.kind, ms: when.ms}
	var replaced C.uint32_t
	err := run(func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_go_send_later(t.store.c, txn, at, size, first(packed), C.size_t(len(packed)), rule,
			terminated(id), terminated(when.cron), terminated(when.zone), call, &replaced, err)
	})
	return replaced != 0, err
}

func (t *Topic) cancelSend(txn C.klog_txn, id string, run func(storeCall) error) (bool, error) {
	at, size := chars(t.name)
	idAt, idSize := requiredChars(id)
	var cancelled C.uint32_t
	err := run(func(call *C.klog_call, err *C.klog_error) C.klog_status {
		if txn.id != 0 {
			return C.klog_txn_cancel_send(txn, at, size, idAt, idSize, call, &cancelled, err)
		}
		return C.klog_store_cancel_send(t.store.c, at, size, idAt, idSize, call, &cancelled, err)
	})
	return cancelled != 0, err
}

// terminated is a NUL-terminated copy of s, or nil for "".
func terminated(s string) *C.char {
	if s == "" {
		return nil
	}
	return first(append([]byte(s), 0))
}

// checkTerminable refuses a text that terminated would cut short.
func checkTerminable(texts ...string) error {
	for _, text := range texts {
		if strings.Contains(text, "\x00") {
			return invalidArgument(fmt.Sprintf("%q must not contain NUL", text))
		}
	}
	return nil
}
