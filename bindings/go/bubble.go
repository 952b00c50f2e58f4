//go:build cgo

package klog

import (
	"runtime"
	"sync/atomic"
	"time"
)

// A bubble of testing/synctest owns the goroutines and channels that are created in it. Its clock stands still while one of
// those goroutines waits in the library, and using one of those channels from outside ends the program. So the goroutines
// that serve a store or a manager, and the channels that its callers share, are created outside any bubble.

// isInBubble relies on the fake clock having no monotonic reading, which Round(0) strips.
func isInBubble() bool {
	now := time.Now()
	return now == now.Round(0) //nolint:staticcheck // Equal ignores the monotonic reading.
}

// outsideBubble runs create, which must not block, outside the caller's bubble.
//
// Only cleanups are guaranteed to run there, so in a bubble this costs a garbage collection. The alternative is a goroutine
// that lives from init on, which every program's check for leaked goroutines would report.
func outsideBubble(create func()) {
	if !isInBubble() {
		create()
		return
	}
	var request atomic.Pointer[func()]
	request.Store(&create)
	runtime.AddCleanup(new(*byte), func(request *atomic.Pointer[func()]) {
		(*request.Load())()
		request.Store(nil)
	}, &request)
	for request.Load() != nil {
		runtime.GC()
	}
}

// sharedChan returns a channel that goroutines in and outside of any bubble may use.
func sharedChan(capacity int) (shared chan struct{}) {
	outsideBubble(func() { shared = make(chan struct{}, capacity) })
	return shared
}
