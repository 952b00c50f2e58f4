package klog

// #include "shim.h"
import "C"

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
)

// Each call in the library holds a thread, which Go never ends. So the calls that a program makes in bulk first wait in Go
// for a slot. A slot is held only during its call, which waits for no other goroutine. So a transaction or a handler that
// hangs or nests keeps no slot from others. The reads that wait for a key's turn are bounded by keyLines instead.
const (
	maxReceives = 16
	// maxKeyWaits bounds the attempts of WaitForKey. They have slots of their own, so that a burst holds up no other call.
	maxKeyWaits = 16
	// maxWrites is larger, because concurrent writes share a sync.
	maxWrites = 128
	// minGateSlots is enough to keep the owner process busy.
	minGateSlots = 16
)

// gate bounds calls that wait only for the disk or the owner.
type gate struct {
	slots chan struct{}
	// timeout is the latest failure of a call that the owner did not answer.
	timeout atomic.Pointer[error]
}

// newGate must run outside any bubble.
func newGate() *gate {
	return &gate{slots: make(chan struct{}, max(minGateSlots, runtime.GOMAXPROCS(0)))}
}

// pass runs call in a slot. If the owner hangs, the waiting calls fail with the first call that times out. Otherwise each
// group of them would start its own timeout after the previous one.
func (g *gate) pass(ctx context.Context, call func() error) error {
	before := g.timeout.Load()
	if err := acquire(ctx, g.slots); err != nil {
		return err
	}
	defer func() { <-g.slots }()
	if latest := g.timeout.Load(); latest != before {
		return *latest
	}
	err := call()
	if isOwnerHung(err) {
		timeout := err
		g.timeout.Store(&timeout)
	}
	return err
}

// passChange is pass for a call that reports a hung owner as ErrOutcomeUnknown. The waiting calls have changed nothing,
// so they fail with ErrTimedOut.
func (g *gate) passChange(ctx context.Context, change func() error) error {
	return g.pass(ctx, func() error {
		err := change()
		if errors.Is(err, ErrOutcomeUnknown) && ctx.Err() == nil {
			timeout := statusError(C.KLOG_ERR_TIMED_OUT)
			timeout.(*Error).Msg = "the call has not started, because the owner did not answer an earlier call"
			g.timeout.Store(&timeout)
		}
		return err
	})
}

// call makes an admin call in a slot.
func (g *gate) call(ctx context.Context, call storeCall) error {
	return g.passChange(ctx, func() error { return callStore(ctx, call) })
}

// isOwnerHung is false for a cancellation, which concerns only its caller, even if its cause is an error of klog.
func isOwnerHung(err error) bool { return errors.Is(err, ErrTimedOut) && !errors.Is(err, ErrCancelled) }

// read makes a call that changes nothing, and that does not wait for a key's turn.
func (s *Store) read(ctx context.Context, call storeCall) error {
	return s.reads.pass(ctx, func() error {
		return callStore(ctx, func(with *C.klog_call, err *C.klog_error) C.klog_status {
			with.flags = C.KLOG_CALL_NOTIFY
			return call(with, err)
		})
	})
}

// acquire takes a slot of a semaphore.
func acquire(ctx context.Context, slots chan struct{}) error {
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return cancelled(ctx)
	}
}

func tryAcquire(slots chan struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	default:
		return false
	}
}
