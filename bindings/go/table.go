package klog

/*
#include "shim.h"

#cgo noescape klog_go_table_get
#cgo nocallback klog_go_table_get
#cgo noescape klog_go_table_append_if
#cgo nocallback klog_go_table_append_if
#cgo noescape klog_go_table_cursor_next
#cgo nocallback klog_go_table_cursor_next
*/
import "C"

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"runtime"
)

const (
	// AllPartitions makes Manager.Table cover a whole topic, including the partitions that are created later.
	AllPartitions int32 = C.KLOG_ALL_PARTITIONS
	// KeyAbsent is the expected offset of a key that has no record, or whose latest record is a tombstone.
	KeyAbsent int64 = C.KLOG_KEY_ABSENT
)

// Table returns the latest record of each key in a log or a topic. Every call sees all appends that the manager has
// acknowledged or, if it is read-only, refreshed. Records without a key, and those of open and aborted transactions, are
// ignored. It is safe for concurrent use, including Close.
type Table struct {
	manager *Manager
	c       C.klog_table
	cleanup runtime.Cleanup
}

// TableOptions configure Manager.Table.
type TableOptions struct {
	// MaxBytes limits the index, which takes at most 40 bytes per key. A call that would exceed it returns ErrLimit. The
	// default is no limit.
	MaxBytes uint64
}

// TableRecord is a copy of a key's latest record, which the caller may keep.
type TableRecord struct {
	Record
	Partition int32
}

// Table reads a partition, or a whole topic for AllPartitions, and indexes its keys in memory. ctx cancels only this call.
func (m *Manager) Table(ctx context.Context, topic string, partition int32, opts *TableOptions) (*Table, error) {
	with := C.klog_table_options{struct_size: C.sizeof_klog_table_options}
	if opts != nil {
		with.max_bytes = C.uint64_t(opts.MaxBytes)
	}
	var c C.klog_table
	at, size := chars(topic)
	failed := cancellable(ctx, func(token C.klog_cancel, err *C.klog_error) C.klog_status {
		with.cancel = token
		return C.klog_table_open(m.c, at, size, C.int32_t(partition), &with, &c, err)
	})
	if failed != nil {
		return nil, failed
	}
	t := &Table{manager: m, c: c}
	m.handles.add(handle{uint64(c.id), func(id uint64) { C.klog_table_close(C.klog_table{id: C.uint64_t(id)}) }})
	t.cleanup = guard(t, &m.handles, uint64(c.id))
	return t, nil
}

// Get returns the latest record of a key, or nil if the key has none or a tombstone.
func (t *Table) Get(key []byte) (*TableRecord, error) {
	defer runtime.KeepAlive(t)
	return readTableRecord(new(TableRecord), func(r *recordReader) C.klog_status {
		return C.klog_go_table_get(t.c, first(key), C.size_t(len(key)), first(r.buf), C.size_t(len(r.buf)), &r.result, &r.err)
	})
}

// Count returns the number of keys.
func (t *Table) Count() (uint64, error) {
	defer runtime.KeepAlive(t)
	var count C.uint64_t
	err := cError()
	status := C.klog_table_count(t.c, &count, &err)
	return uint64(count), newError(status, &err)
}

// All yields one record for each key that the table has when the iteration starts. For a key that changes meanwhile it
// yields the old record or a newer one, or none if the key was deleted. It stops at any error other than corruption.
func (t *Table) All(ctx context.Context) iter.Seq2[TableRecord, error] {
	return func(yield func(TableRecord, error) bool) {
		defer runtime.KeepAlive(t)
		var cursor C.klog_table_cursor
		err := cError()
		if status := C.klog_table_cursor_open(t.c, &cursor, &err); status != C.KLOG_OK {
			yield(TableRecord{}, newError(status, &err))
			return
		}
		defer C.klog_table_cursor_close(cursor)
		var into TableRecord
		for ctx.Err() == nil {
			record, failed := readTableRecord(&into, func(r *recordReader) C.klog_status {
				return C.klog_go_table_cursor_next(cursor, first(r.buf), C.size_t(len(r.buf)), &r.result, &r.err)
			})
			if failed != nil {
				if !yield(TableRecord{}, failed) || !errors.Is(failed, ErrCorruptMessage) && !errors.Is(failed, ErrInvalidRecord) {
					return
				}
			} else if record == nil || !yield(*record, nil) {
				return
			}
		}
		yield(TableRecord{}, cancelled(ctx))
	}
}

// AppendIf is like Log.Append, but only if the latest record of key is at the expected offset, or the key is absent for
// KeyAbsent. Otherwise it returns ErrKeyMismatch with the key's offset in Error.Offset, or ErrInvalidTxnState while an
// open transaction has a later record of the key. log is one of the table's logs, and all writers of the key must use the
// same one.
func (t *Table) AppendIf(log *Log, key []byte, expected int64, records []Record, opts *AppendOptions) (result AppendResult, err error) {
	err = log.append(opts, &result, func(durability Durability) error {
		return t.appendIf(log, key, expected, records, opts, durability, &result)
	})
	return result, err
}

func (t *Table) appendIf(log *Log, key []byte, expected int64, records []Record, opts *AppendOptions, durability Durability, out *AppendResult) error {
	defer runtime.KeepAlive(t)
	defer runtime.KeepAlive(log)
	b := pooledBatch(records)
	defer releaseBatch(b)
	packed, a := b.packed(), newAppendArgs(opts, durability)
	return a.finish(log, out, C.klog_go_table_append_if(t.c, log.c, first(key), C.size_t(len(key)), C.int64_t(expected),
		first(packed), C.size_t(len(packed)), &a.with, &a.refused[0], refusedKept, &a.result, &a.err))
}

// Close frees the index. Manager.Close also closes the table. Closing twice does nothing.
func (t *Table) Close() error {
	if t.manager.handles.remove(uint64(t.c.id)) {
		t.cleanup.Stop()
	}
	return nil
}

// readTableRecord copies the record of a call into record, and returns that, or nil if there is none.
func readTableRecord(record *TableRecord, call func(*recordReader) C.klog_status) (*TableRecord, error) {
	r := recordReaders.Get().(*recordReader)
	defer recordReaders.Put(r)
	packed, err := r.read(call)
	if packed == nil {
		return nil, err
	}
	*record = TableRecord{Partition: int32(r.result.partition)}
	if err := r.decode(bytes.Clone(packed), &record.Record); err != nil {
		return nil, err
	}
	return record, nil
}
