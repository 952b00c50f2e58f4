package klog

// #include "shim.h"
import "C"

import (
	"context"
	"strconv"
)

// AnyOffset is the offset after which Topic.WaitForKey accepts any record.
const AnyOffset int64 = -1

// keyWaitSignal is the key of the signal for one wait. No topic has such a name.
func keyWaitSignal(id string) string { return "!key " + id }

// WaitForKey returns what Get would, as soon as the key has a record beyond the offset after. Pass AnyOffset for any
// record. A restore can change offsets, so do not store after.
//
// The wait holds no thread, and records of other keys do not wake it. It continues through a deletion of the key and
// through a takeover. It fails if the topic is deleted, and in a read-only store.
func (t *Topic) WaitForKey(ctx context.Context, key []byte, after int64) (*Message, error) {
	events := t.store.events
	id := events.lastKeyWait.Add(1)
	signal := keyWaitSignal(strconv.FormatUint(id, 10))
	defer func() {
		// It fails only if the store is closed, which has ended the wait.
		C.klog_store_end_wait(t.store.c, C.uint64_t(id), nil)
		events.forget(signal)
	}()
	at, size := chars(t.name)
	var r *messageReader
	_, err := events.await(ctx, signal, events.keyWaits, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		// Only an attempt holds a buffer, because thousands of calls may wait.
		r = messageReaders.Get().(*messageReader)
		status := r.fitting(func(call *C.klog_call, err *C.klog_error) C.klog_status {
			return C.klog_go_wait_for_key(t.store.c, at, size, first(key), C.size_t(len(key)), C.int64_t(after),
				C.uint64_t(id), call, &r.delivery, first(r.buf), C.size_t(len(r.buf)), err)
		})(call, err)
		if status != C.KLOG_OK {
			messageReaders.Put(r)
			r = nil
		}
		return status
	})
	if err != nil {
		return nil, err
	}
	defer messageReaders.Put(r)
	return r.message(t.store)
}
