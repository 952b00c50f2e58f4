package klog

/*
#include "shim.h"

#cgo noescape klog_go_log_get
#cgo nocallback klog_go_log_get
*/
import "C"

import (
	"context"
	"runtime"
	"sync"
)

// Get returns a copy of the record at an offset. It returns nil at the log end, and if the record was compacted away
// or is hidden by the isolation. Outside the log it returns ErrOffsetOutOfRange. With FromEarliest it returns the first
// readable record.
//
// The manager keeps the batches of its latest gets, so another get from one of them needs no I/O.
func (l *Log) Get(offset int64, isolation Isolation) (*Record, error) {
	if offset == FromEarliest {
		return l.first(isolation)
	}
	defer runtime.KeepAlive(l)
	collect()
	r := recordReaders.Get().(*recordReader)
	defer recordReaders.Put(r)
	packed, err := r.read(func(r *recordReader) C.klog_status {
		return C.klog_go_log_get(l.c, C.int64_t(offset), C.uint32_t(isolation), first(r.buf), C.size_t(len(r.buf)), &r.result.bytes_needed, &r.err)
	})
	if packed == nil {
		return nil, l.named(err)
	}
	var record Record
	if err := r.decode(packed, &record); err != nil {
		return nil, l.named(err)
	}
	// The key gets its own copy, so that a caller who keeps it does not keep the value too.
	clone := record.Clone()
	return &clone, nil
}

// first returns the first readable record, which need not be at the log start offset.
func (l *Log) first(isolation Isolation) (*Record, error) {
	for record, err := range l.OwnedRecords(context.Background(), FromEarliest, &ReadOptions{Isolation: isolation, MaxRecords: 1}) {
		if err != nil {
			return nil, err
		}
		return &record, nil
	}
	return nil, nil
}

// Last returns a copy of the last record that the isolation can read, or nil if there is none.
func (l *Log) Last(isolation Isolation) (*Record, error) {
	return l.Get(FromLast, isolation)
}

// recordReader is the memory of a call that returns one packed record of a log or a table.
type recordReader struct {
	buf []byte
	// A log's get sets only bytes_needed.
	result  C.klog_table_result
	err     C.klog_error
	decoder decoder
}

var recordReaders = sync.Pool{New: func() any {
	return &recordReader{buf: make([]byte, 4096), result: C.klog_table_result{struct_size: C.sizeof_klog_table_result}, err: cError()}
}}

// read repeats a call until the record fits. It returns a part of r.buf, or nil if there is no record.
func (r *recordReader) read(call func(*recordReader) C.klog_status) (packed []byte, err error) {
	status := call(r)
	for ; status == C.KLOG_ERR_BUFFER_TOO_SMALL; status = call(r) {
		r.buf = make([]byte, r.result.bytes_needed)
	}
	if status == C.KLOG_ERR_END {
		return nil, nil
	}
	if status != C.KLOG_OK {
		return nil, newError(status, &r.err)
	}
	return r.buf[:r.result.bytes_needed], nil
}

// decode makes record point into packed.
func (r *recordReader) decode(packed []byte, record *Record) error {
	if err := r.decoder.begin(packed); err != nil {
		return err
	}
	return r.decoder.next(record)
}
