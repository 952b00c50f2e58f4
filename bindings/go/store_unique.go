package klog

// #include "shim.h"
import "C"

import (
	"context"
	"unsafe"
)

// SendUnique stores a job in a queue, unless one of its key is still to start: waiting or delayed in every group. It
// reports whether it has stored the record, which needs a key. Either way, a job of that key will start after the call.
// A dropped value is lost, so let the handler read the current data. It waits and fails as Send does.
func (t *Topic) SendUnique(ctx context.Context, record Record) (stored bool, err error) {
	batch := pooledBatch([]Record{record})
	defer releaseBatch(batch)
	packed := batch.packed()
	at, size := chars(t.name)
	var isStored C.uint32_t
	err = t.store.events.write(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_send_unique_packed(t.store.c, at, size, unsafe.Pointer(&packed[0]), C.size_t(len(packed)), call, &isStored, err)
	})
	return isStored != 0, err
}

// SendUnique adds a record, as for Topic.SendUnique. The commit decides whether it is stored.
func (tx *Tx) SendUnique(topic *Topic, record Record) error {
	return tx.step(topic.store.c, func() error {
		records := []Record{record}
		tx.turns.noteWrites(topic.name, records)
		batch := pooledBatch(records)
		defer releaseBatch(batch)
		packed, err := batch.packed(), cError()
		at, size := chars(topic.name)
		return newError(C.klog_txn_send_unique_packed(tx.c, at, size, unsafe.Pointer(&packed[0]), C.size_t(len(packed)), &err), &err)
	})
}

// Unique returns a copy of w that makes each firing as Topic.SendUnique does. It needs a queue and a key.
func (w When) Unique() When {
	w.kind |= C.KLOG_WHEN_UNIQUE
	return w
}
