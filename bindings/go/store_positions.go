package klog

// #include "shim.h"
import "C"

import "context"

// EndOffsets returns for each partition the offset after its last record. That covers every send that has returned
// before the call.
func (t *Topic) EndOffsets(ctx context.Context) (ends []Position, failed error) {
	at, size := chars(t.name)
	failed = t.store.read(ctx, func(call *C.klog_call, err *C.klog_error) (status C.klog_status) {
		ends, status = readPositions(func(buf *C.klog_position, capacity C.size_t, count *C.size_t) C.klog_status {
			return C.klog_store_end_offsets(t.store.c, at, size, call, buf, capacity, count, err)
		})
		return status
	})
	return ends, failed
}

// UpdateWithPositions is like Update, and returns where the records are stored, in the order in which the last run of fn
// sent them. Sends for later have no position, and a dropped unique send has the offset -1.
func (s *Store) UpdateWithPositions(ctx context.Context, fn func(*Tx) error) (stored []Position, failed error) {
	failed = s.update(ctx, fn, func(txn C.klog_txn) error {
		err := cError()
		var status C.klog_status
		stored, status = readPositions(func(buf *C.klog_position, capacity C.size_t, count *C.size_t) C.klog_status {
			return C.klog_txn_positions(txn, buf, capacity, count, &err)
		})
		return newError(status, &err)
	})
	return stored, failed
}

// readPositions repeats a call until its positions fit.
func readPositions(read func(buf *C.klog_position, capacity C.size_t, count *C.size_t) C.klog_status) ([]Position, C.klog_status) {
	count := C.size_t(64)
	for {
		buf := make([]C.klog_position, count)
		switch status := read(&buf[0], count, &count); status {
		case C.KLOG_ERR_BUFFER_TOO_SMALL:
		case C.KLOG_OK:
			return positionsOf(buf[:count]), status
		default:
			return nil, status
		}
	}
}

func positionsOf(stored []C.klog_position) []Position {
	positions := make([]Position, len(stored))
	for i, at := range stored {
		positions[i] = Position{int32(at.partition), int64(at.offset)}
	}
	return positions
}
