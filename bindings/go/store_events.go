package klog

// #include "shim.h"
import "C"

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
)

// spaceSignal is the key of the signal for space. The other keys are topic names, and those of keyWaitSignal.
const spaceSignal = ""

// maxWarnings is how many warnings may wait for the logger. Further ones are dropped.
const maxWarnings = 1000

// storeEvents is the goroutine that wakes a store's waiting calls. Another logs its warnings, because a log handler may
// itself wait for the store.
type storeEvents struct {
	c           C.klog_store
	logWarnings bool
	warnings    chan string
	logged      chan struct{} // closed after the last warning
	receives    chan struct{}
	writes      chan struct{}
	keyWaits    chan struct{}
	lastKeyWait atomic.Uint64
	done        chan struct{}
	ended       error // set before done is closed

	mu      sync.Mutex
	signals map[string]chan struct{}
}

// startStoreEvents must run outside any bubble.
func startStoreEvents(c C.klog_store, dir string) (*storeEvents, error) {
	var fd C.int32_t
	failure := cError()
	if status := C.klog_store_fd(c, &fd, &failure); status != C.KLOG_OK {
		return nil, newError(status, &failure)
	}
	ready, err := pollable(fd, "klog store events")
	if err != nil {
		return nil, err
	}
	e := &storeEvents{
		c: c, logWarnings: !warningsOff.Load(), done: make(chan struct{}), signals: map[string]chan struct{}{},
		receives: make(chan struct{}, maxReceives), writes: make(chan struct{}, maxWrites), keyWaits: make(chan struct{}, maxKeyWaits),
		warnings: make(chan string, maxWarnings), logged: make(chan struct{}),
	}
	go func() {
		defer close(e.logged)
		for warning := range e.warnings {
			logStoreWarning(dir, warning)
		}
	}()
	go func() {
		defer close(e.done)
		defer ready.Close()
		e.ended = e.run(ready)
	}()
	return e, nil
}

// run dispatches events until the store is closed. It must wait in Go's poller, and not in the library. In Go 1.26 a garbage
// collection can miss a goroutine that is just entering C. All others then stay stopped until its call returns, or a timer is due.
func (e *storeEvents) run(ready *os.File) error {
	raw, err := ready.SyscallConn()
	if err != nil {
		return err
	}
	var ended error
	err = raw.Read(func(uintptr) bool {
		ended = e.dispatchAll()
		return !errors.Is(ended, ErrTimedOut)
	})
	return cmp.Or(err, ended)
}

// dispatchAll returns ErrTimedOut once no event is left.
func (e *storeEvents) dispatchAll() error {
	for {
		if err := e.dispatch(); err != nil {
			return err
		}
	}
}

// join waits, after the store is closed, until the remaining warnings are logged.
func (e *storeEvents) join() {
	<-e.done
	close(e.warnings)
	<-e.logged
}

func (e *storeEvents) dispatch() error {
	events, err := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_store_events(e.c, &C.klog_call{timeout_ms: 0}, buf, size, needed, err)
	})
	for _, line := range lines(events) {
		switch event := storeLine(fields(line)); event[0] {
		case "records":
			e.wake(event.name(1))
		case "key":
			e.wake(keyWaitSignal(event[1]))
		case "space":
			e.wake(spaceSignal)
		case "warning":
			if e.logWarnings {
				select {
				case e.warnings <- event[1]:
				default:
				}
			}
		}
	}
	return err
}

// signal returns a channel that the next event for key closes.
func (e *storeEvents) signal(key string) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.signals[key] == nil {
		e.signals[key] = sharedChan(0)
	}
	return e.signals[key]
}

func (e *storeEvents) wake(key string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if signal := e.signals[key]; signal != nil {
		close(signal)
		// The next caller may be in a bubble, where creating the channel is slow.
		e.signals[key] = sharedChan(0)
	}
}

// forget removes a signal for which nobody will wait again.
func (e *storeEvents) forget(key string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.signals, key)
}

// await repeats a call after each event for key, until it does not block. It also returns why the call last blocked.
func (e *storeEvents) await(ctx context.Context, key string, slots chan struct{}, call storeCall) (blocked *Error, failed error) {
	work, isInHandler := ctx.Value(workContext{}).(context.Context)
	if !isInHandler || key != spaceSignal {
		work = ctx
	}
	for {
		if err := acquire(ctx, slots); err != nil {
			return blocked, err
		}
		// The event may come before the call returns.
		signal := e.signal(key)
		failed := callStore(ctx, func(with *C.klog_call, err *C.klog_error) C.klog_status {
			with.flags = C.KLOG_CALL_NOTIFY
			return call(with, err)
		})
		<-slots
		if !errors.Is(failed, ErrWouldBlock) {
			return blocked, failed
		}
		blocked = failed.(*Error)
		select {
		case <-signal:
		case <-e.done:
			return blocked, e.ended
		case <-ctx.Done():
			return blocked, cancelled(ctx)
		case <-work.Done():
			return blocked, cancelled(work)
		}
	}
}

// write makes a call that waits for space. If it gives up, the error matches both ErrLogFull and the context's error.
func (e *storeEvents) write(ctx context.Context, call storeCall) error {
	full, err := e.await(ctx, spaceSignal, e.writes, asWrite(ctx, call))
	if full == nil || !errors.Is(err, ErrCancelled) {
		return err
	}
	full.Status, full.cause = ErrLogFull, err
	if full.Errno == syscall.ENOSPC || full.Errno == syscall.EDQUOT {
		full.Status = ErrNoSpace
	}
	full.Kafka = full.Status.kafkaCode()
	return full
}
