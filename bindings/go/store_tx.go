package klog

// #include "shim.h"
import "C"

import (
	"cmp"
	"context"
	"errors"
	"unsafe"
)

// Tx collects the gets, sends and acknowledgements of Store.Update. If one of its calls fails, nothing is stored. It is
// not safe for concurrent use.
type Tx struct {
	ctx    context.Context
	store  *Store
	c      C.klog_txn
	failed error
	turns  *turns
	hasAck bool
}

// Update runs fn, and stores what it sends and acknowledges as one atomic write. If a key that fn got has changed
// meanwhile, fn runs again, so it should have no other effects. If fn fails, nothing is stored and Update returns its
// error. Otherwise Update waits and fails as Topic.Send does.
//
// After a conflict, the transactions that write that key take turns with it, at any number of goroutines.
func (s *Store) Update(ctx context.Context, fn func(*Tx) error) error {
	return s.update(ctx, fn, func(C.klog_txn) error { return nil })
}

// update calls onCommit after the write is stored, while the transaction is still open.
func (s *Store) update(ctx context.Context, fn func(*Tx) error, onCommit func(C.klog_txn) error) error {
	tx, err := &Tx{ctx: ctx, store: s, turns: &turns{lines: s.lines}}, cError()
	s.txnHandles.Lock()
	begun := C.klog_txn_begin(s.c, &tx.c, &err)
	s.txnHandles.Unlock()
	if begun != C.KLOG_OK {
		return newError(begun, &err)
	}
	defer func() {
		s.txnHandles.Lock()
		defer s.txnHandles.Unlock()
		C.klog_txn_close(tx.c)
	}()
	defer tx.turns.leave()
	for {
		tx.failed, tx.hasAck = nil, false
		failed := fn(tx)
		failed = cmp.Or(failed, tx.failed)
		// A failure may rest on outdated values, so its gets are checked too.
		committed := s.events.write(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
			if tx.hasAck {
				// Only without a timeout does it outlast a hung owner. ctx still ends it.
				call.timeout_ms = answerTimeoutMS
			}
			status := C.klog_txn_commit(tx.c, flagIf(failed != nil, C.KLOG_TXN_DISCARD), call, err)
			if status == C.KLOG_ERR_WOULD_BLOCK {
				// The transaction that will free the space may be waiting for a place.
				tx.turns.givePlaceBack()
			}
			return status
		})
		if failed == nil && committed == nil {
			return onCommit(tx.c)
		}
		if !errors.Is(committed, ErrKeyMismatch) {
			return cmp.Or(failed, committed)
		}
		tx.turns.noteConflict()
	}
}

// Get is like Topic.Get, and sees the transaction's own sends.
func (tx *Tx) Get(topic *Topic, key []byte) (message *Message, err error) {
	err = tx.read(topic, key, func(run storeCaller) error {
		message, err = topic.get(tx.ctx, run, tx.c, key)
		return err
	})
	return message, err
}

// Send adds a record. In a table, a nil value deletes the key.
func (tx *Tx) Send(topic *Topic, key, value []byte) error {
	return tx.SendRecords(topic, Record{Key: key, Value: value})
}

// SendRecords adds records with headers and timestamps.
func (tx *Tx) SendRecords(topic *Topic, records ...Record) error {
	return tx.step(topic.store.c, func() error {
		tx.turns.noteWrites(topic.name, records)
		batch := pooledBatch(records)
		defer releaseBatch(batch)
		packed, err := batch.packed(), cError()
		at, size := chars(topic.name)
		return newError(C.klog_txn_send_packed(tx.c, at, size, unsafe.Pointer(&packed[0]), C.size_t(len(packed)), &err), &err)
	})
}

// Ack adds an acknowledgement. Update fails with ErrNotHeld if the record is finished or no longer held.
func (tx *Tx) Ack(message *Message) error {
	tx.hasAck = true
	return tx.step(message.store, func() error {
		err := cError()
		return newError(C.klog_txn_ack(tx.c, &message.delivery, &err), &err)
	})
}

// read is the step that reads a key, in turn with other transactions.
func (tx *Tx) read(topic *Topic, key []byte, get func(storeCaller) error) error {
	return tx.step(topic.store.c, func() error {
		return tx.turns.read(tx.ctx, topicKey{topic.name, string(key)}, func(mayWait bool) error {
			if mayWait {
				return get(callStore)
			}
			return get(tx.store.read)
		})
	})
}

// step runs an operation on a topic or message of store, unless an earlier one has failed.
func (tx *Tx) step(store C.klog_store, operation func() error) error {
	if store != tx.store.c {
		tx.failed = invalidArgument("the topic or message belongs to another Store than the transaction")
	}
	if tx.failed == nil {
		tx.failed = operation()
	}
	return tx.failed
}
