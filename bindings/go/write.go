package klog

// #include "shim.h"
import "C"

import (
	"runtime"
	"unsafe"
)

// WriteBatch holds appends, commits and conditions that Write applies together. Each is an item, numbered from 0 in the
// order of the calls. A call that fails adds no item. It is not safe for concurrent use.
type WriteBatch struct {
	manager *Manager
	c       C.klog_write_batch
	cleanup runtime.Cleanup
	records Batch
	failed  int
}

// WriteBatch returns an empty batch, which the caller closes.
func (m *Manager) WriteBatch() (*WriteBatch, error) {
	var c C.klog_write_batch
	err := cError()
	if status := C.klog_write_batch_open(m.c, &c, &err); status != C.KLOG_OK {
		return nil, newError(status, &err)
	}
	w := &WriteBatch{manager: m, c: c, failed: -1}
	m.handles.add(handle{uint64(c.id), func(id uint64) { C.klog_write_batch_close(C.klog_write_batch{id: C.uint64_t(id)}) }})
	w.cleanup = guard(w, &m.handles, uint64(c.id))
	return w, nil
}

// call runs a function of the library, while neither the batch nor the log can be collected.
func (w *WriteBatch) call(log *Log, function func(*C.klog_error) C.klog_status) error {
	defer runtime.KeepAlive(w)
	defer runtime.KeepAlive(log)
	err := cError()
	return newError(function(&err), &err)
}

// Append adds an append of one record batch, with the topic's compression.type. It copies the records.
func (w *WriteBatch) Append(log *Log, records ...Record) error {
	w.records.Reset()
	for i := range records {
		w.records.Add(&records[i])
	}
	packed := w.records.packed()
	return w.call(log, func(err *C.klog_error) C.klog_status {
		return C.klog_write_batch_append_packed(w.c, log.c, unsafe.Pointer(&packed[0]), C.size_t(len(packed)), err)
	})
}

// CommitOffset adds a commit of the next offset that a group will read from log, which may be in any log directory.
func (w *WriteBatch) CommitOffset(log *Log, group string, next int64) error {
	at, size := chars(group)
	return w.call(log, func(err *C.klog_error) C.klog_status {
		return C.klog_write_batch_commit_offset(w.c, log.c, at, size, C.int64_t(next), err)
	})
}

// ExpectEnd adds the condition that log ends at offset before the write. Otherwise Write returns ErrLogEndMismatch.
func (w *WriteBatch) ExpectEnd(log *Log, offset int64) error {
	return w.call(log, func(err *C.klog_error) C.klog_status {
		return C.klog_write_batch_expect_end(w.c, log.c, C.int64_t(offset), err)
	})
}

// ExpectKey adds the condition of Table.AppendIf: before the write, the latest record of key is at the expected offset in
// log, or the key is absent for KeyAbsent. Otherwise Write returns ErrKeyMismatch.
func (w *WriteBatch) ExpectKey(table *Table, log *Log, key []byte, expected int64) error {
	defer runtime.KeepAlive(table)
	return w.call(log, func(err *C.klog_error) C.klog_status {
		return C.klog_go_expect_key(w.c, table.c, log.c, first(key), C.size_t(len(key)), C.int64_t(expected), err)
	})
}

// Write applies all items or none, across errors, kills and power loss. They are durable when it returns, and concurrent
// writes share one sync. The batch keeps its items until Clear.
//
// The logs of all appends and conditions must be in one log directory, and so must __consumer_offsets if there is a
// commit. A failed call stores nothing, except that after a storage error reopening the manager may complete the whole write.
func (w *WriteBatch) Write() error {
	var item C.int64_t
	failed := w.call(nil, func(err *C.klog_error) C.klog_status { return C.klog_write(w.c, &item, err) })
	w.failed = int(item)
	return failed
}

// FailedItem returns the item that made the last Write fail, or -1.
func (w *WriteBatch) FailedItem() int { return w.failed }

// Result returns the offsets that the last Write has assigned to an append.
func (w *WriteBatch) Result(item int) (AppendResult, error) {
	result := C.klog_append_result{struct_size: C.sizeof_klog_append_result, first_offset: -1, last_offset: -1}
	failed := w.call(nil, func(err *C.klog_error) C.klog_status {
		return C.klog_write_batch_result(w.c, C.size_t(item), &result, err)
	})
	return appendResult(&result), failed
}

// Clear removes all items.
func (w *WriteBatch) Clear() error {
	return w.call(nil, func(err *C.klog_error) C.klog_status { return C.klog_write_batch_clear(w.c, err) })
}

// Close frees the batch without writing it. Manager.Close also closes it. Closing twice does nothing.
func (w *WriteBatch) Close() error {
	if w.manager.handles.remove(uint64(w.c.id)) {
		w.cleanup.Stop()
	}
	return nil
}
