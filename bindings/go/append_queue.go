package klog

/*
#include "shim.h"

#cgo noescape klog_append_each_packed
#cgo nocallback klog_append_each_packed
*/
import "C"

import (
	"runtime"
	"sync"
	"unsafe"
)

const (
	// A larger append gains little from sharing a write, and would be copied once more.
	maxQueuedBytes = 4 << 10
	// One write cannot be divided between segments, so it stays well below their size.
	maxSharedWriteBytes = 256 << 10
)

// sharedWrite is the small synced appends that have arrived during the previous sync. Its first member, the leader,
// appends them all in one call of the library, each as a batch of its own.
type sharedWrite struct {
	// packed has the buffer of each member. It and members change only under groupCommit.mu, until the write starts.
	packed  []byte
	members int
	// pending is locked until results or err is set.
	pending sync.RWMutex
	results []C.klog_append_result
	err     *Error
}

// queuedAppend is the place of an append in a shared write. The zero value has none.
type queuedAppend struct {
	write *sharedWrite
	index int
}

// shouldQueue reports whether an append would have to wait for another caller's sync, and has no option that the other
// members might lack.
func (g *groupCommit) shouldQueue(opts *AppendOptions) bool {
	return opts != nil && *opts == AppendOptions{Durability: Fsync} && g.callers.Load() >= maxDirectSyncs
}

// isSmall saves packing records that enqueue would refuse.
func isSmall(records []Record) bool {
	size := packedHead
	for i := 0; i < len(records) && size <= maxQueuedBytes; i++ {
		size += entryHead + len(records[i].Key) + len(records[i].Value)
	}
	return size <= maxQueuedBytes
}

// enqueue copies a batch into the next shared write, unless it is empty or does not fit. The caller must pass a place to
// awaitWrite.
func (g *groupCommit) enqueue(b *Batch) queuedAppend {
	if b.Len() == 0 || b.Size() > maxQueuedBytes {
		return queuedAppend{}
	}
	packed := b.packed()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.nextWrite == nil {
		g.nextWrite = &sharedWrite{packed: (*writeBuffers.Get().(*[]byte))[:0]}
		g.nextWrite.pending.Lock()
	}
	write := g.nextWrite
	if len(write.packed)+len(packed) > maxSharedWriteBytes {
		return queuedAppend{}
	}
	g.callers.Add(1)
	write.packed = append(write.packed, packed...)
	write.members++
	return queuedAppend{write, write.members - 1}
}

var writeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// awaitWrite returns the outcome of a queued append. isDone is false if nothing was appended, and the caller must append
// by itself.
func (l *Log) awaitWrite(place queuedAppend, result *AppendResult) (isDone bool, err error) {
	write := place.write
	if write == nil {
		return false, nil
	}
	defer l.groupCommit.callers.Add(-1)
	if place.index == 0 {
		l.leadWrite(write)
	}
	write.pending.RLock()
	defer write.pending.RUnlock()
	if write.err == nil {
		*result = appendResult(&write.results[place.index])
		return true, nil
	}
	if mayBlameOthers(write.err) {
		return false, nil
	}
	*result = AppendResult{FirstOffset: -1, LastOffset: -1}
	own := *write.err
	return true, &own
}

// mayBlameOthers reports whether a shared write was refused for the records of some members, or for their total size.
func mayBlameOthers(err *Error) bool {
	switch err.Status {
	case ErrInvalidArgument, ErrInvalidRecord, ErrInvalidTimestamp, ErrMessageTooLarge, ErrRecordListTooLarge,
		ErrLogFull, ErrNoSpace:
		return true
	}
	return false
}

// leadWrite runs a shared write after the previous sync. Members join until it starts.
func (l *Log) leadWrite(write *sharedWrite) {
	defer runtime.KeepAlive(l)
	defer write.pending.Unlock()
	// A close waits for the appends that have begun.
	l.manager.closing.RLock()
	defer l.manager.closing.RUnlock()
	l.closing.RLock()
	defer l.closing.RUnlock()

	g := &l.groupCommit
	g.flushing.Lock()
	defer g.flushing.Unlock()
	g.mu.Lock()
	g.nextWrite = nil
	g.mu.Unlock()

	write.results = make([]C.klog_append_result, write.members)
	for i := range write.results {
		write.results[i].struct_size = C.sizeof_klog_append_result
	}
	with := (&AppendOptions{Durability: Fsync}).c()
	packed := write.packed
	defer writeBuffers.Put(&packed)
	err := cError()
	status := C.klog_append_each_packed(l.c, unsafe.Pointer(&packed[0]), C.size_t(len(packed)), &with,
		&write.results[0], C.size_t(write.members), &err)
	if status != C.KLOG_OK {
		write.err = l.failed(status, &err).(*Error)
	}
}
