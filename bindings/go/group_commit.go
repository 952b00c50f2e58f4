package klog

// #include "shim.h"
import "C"

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
)

// maxDirectSyncs is how many concurrent callers of a Log sync in the library. Each keeps one of Go's processors for a while. So
// with more, the other goroutines would often not run in time to join a sync.
const maxDirectSyncs = 1

// groupCommit lets further callers share a flush while they wait in Go. Small appends also share a write (append_queue.go).
//
// It belongs to a Log, not to a partition: after a deletion, two Logs of one name may be different logs. It waits only on
// mutexes, which goroutines in and outside of a synctest bubble may share.
type groupCommit struct {
	// callers counts the running flushes and synced appends.
	callers atomic.Int32

	// A synced append first syncs a new log's directory and a changed configuration, so that a failure leaves the log unchanged.
	// Appends therefore share a flush only after a direct one has succeeded. preparedAt is Manager.configVersion before that
	// append, or 0. preparing is held by the caller that attempts it for the others.
	preparedAt atomic.Uint64
	preparing  sync.Mutex

	// flushing is held by the leader of the running flush.
	flushing sync.Mutex
	mu       sync.Mutex
	// next is the flush that callers may join, or nil. It has not started, so it covers all that they have appended.
	next *sharedFlush
	// nextWrite is the write that small appends may join, or nil. It shares the lock flushing with the flushes.
	nextWrite *sharedWrite
}

type sharedFlush struct {
	// upto is the highest offset of any member. As an unsigned number, the -1 for the whole log is above all others.
	upto uint64
	// pending is locked until succeeded is set.
	pending   sync.RWMutex
	succeeded bool
}

// appendCall makes one append in the library, and stores its result.
type appendCall func(Durability) error

// append runs call with the durability of opts. result is where call stores its result.
func (l *Log) append(opts *AppendOptions, result *AppendResult, call appendCall) (err error) {
	if durability := opts.durability(); durability == Fsync {
		err = l.appendSynced(result, call)
	} else {
		err = call(durability)
	}
	if err != nil {
		*result = AppendResult{FirstOffset: -1, LastOffset: -1}
	}
	return err
}

// appendSynced shares a flush unless the caller is the log's only one.
func (l *Log) appendSynced(result *AppendResult, call appendCall) error {
	g := &l.groupCommit
	defer g.callers.Add(-1)
	if g.callers.Add(1) <= maxDirectSyncs {
		return l.appendDirectly(result, call)
	}
	if version := l.manager.configVersion.Load(); g.preparedAt.Load() < version {
		g.preparing.Lock()
		if g.preparedAt.Load() < version {
			defer g.preparing.Unlock()
			return l.appendDirectly(result, call)
		}
		g.preparing.Unlock()
	}
	return l.appendAndFlush(result, call)
}

// appendDirectly leaves the sync to the library.
func (l *Log) appendDirectly(result *AppendResult, call appendCall) error {
	version := l.manager.configVersion.Load()
	err := call(Fsync)
	if err == nil && result.LastOffset >= 0 {
		l.groupCommit.preparedAt.Store(version)
	}
	return err
}

// appendAndFlush appends to the page cache, and then waits for a shared flush.
func (l *Log) appendAndFlush(result *AppendResult, call appendCall) error {
	// A close between the two steps would fail the flush of records that are in the log.
	l.manager.closing.RLock()
	defer l.manager.closing.RUnlock()
	l.closing.RLock()
	defer l.closing.RUnlock()

	if err := call(PageCache); err != nil {
		return err
	}
	// Only an empty append skips the flush. A duplicate has the offsets of its original, which may still be unsynced.
	if result.LastOffset < 0 {
		return nil
	}
	if err := l.flushTogether(-1); err != nil {
		l.groupCommit.preparedAt.Store(0)
		return afterAppend(err.(*Error))
	}
	return nil
}

// afterAppend replaces a retriable error of a flush, as the library does. A caller that retried would append its records twice.
func afterAppend(flush *Error) error {
	if !flush.Retriable {
		return flush
	}
	failed := statusError(C.KLOG_ERR_KAFKA_STORAGE_ERROR).(*Error)
	failed.Topic, failed.Partition = flush.Topic, flush.Partition
	failed.Msg = fmt.Sprintf("the records were appended, but may not survive power loss (%s); flush instead of appending them again", flush.Msg)
	return failed
}

// Flush syncs the records below upto to disk; -1 syncs the whole log.
func (l *Log) Flush(upto int64) error {
	if upto < -1 {
		// The library reports the invalid offset.
		return l.flush(upto)
	}
	defer l.groupCommit.callers.Add(-1)
	if l.groupCommit.callers.Add(1) <= maxDirectSyncs {
		return l.flush(upto)
	}
	return l.flushTogether(upto)
}

// flushTogether joins the next shared flush. If that fails, each other member flushes for itself, as in the library.
// That cannot hide lost data, because a failed sync takes the log directory offline.
func (l *Log) flushTogether(upto int64) error {
	shared, isLeader := l.groupCommit.join(upto)
	if isLeader {
		return l.lead(shared)
	}
	if shared.wait() {
		return nil
	}
	return l.flush(upto)
}

// join adds a member to the next flush. The first member is its leader.
func (g *groupCommit) join(upto int64) (shared *sharedFlush, isLeader bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if isLeader = g.next == nil; isLeader {
		g.next = new(sharedFlush)
		g.next.pending.Lock()
	}
	g.next.upto = max(g.next.upto, uint64(upto))
	return g.next, isLeader
}

// lead runs a flush after the previous one. Members join until it starts.
func (l *Log) lead(shared *sharedFlush) error {
	g := &l.groupCommit
	defer shared.pending.Unlock()
	g.flushing.Lock()
	defer g.flushing.Unlock()
	g.mu.Lock()
	g.next = nil
	g.mu.Unlock()
	err := l.flush(int64(shared.upto))
	shared.succeeded = err == nil
	return err
}

func (f *sharedFlush) wait() (succeeded bool) {
	f.pending.RLock()
	defer f.pending.RUnlock()
	return f.succeeded
}

func (l *Log) flush(upto int64) error {
	defer runtime.KeepAlive(l)
	err := cError()
	return l.failed(C.klog_flush(l.c, C.int64_t(upto), 0, &err), &err)
}
