//go:build cgo

package klog

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// checkInterval is how often the jobs that have run for this long are checked.
const checkInterval = 500 * time.Millisecond

// hungAfter is how long after the end of its context a handler counts as hung.
const hungAfter = time.Second

var errRevoked = errors.New("klog: the job was retried or discarded while it ran")

// runningContext is the key under which a handler's context holds its runningJob.
type runningContext struct{}

// runningJob is a job while its handler runs. It is revoked if an operator retries or discards it meanwhile.
type runningJob struct {
	// A copy, because the handler may change its own.
	job Message
	// The handler's context.
	ctx     context.Context
	revoke  context.CancelCauseFunc
	release context.CancelFunc
	// watcher starts the goroutine that watches it, which a quick handler never needs.
	watcher *time.Timer
	ended   chan struct{}
	// isSettled is set by the worker when the handler has returned, or by the watcher when it replaces the worker.
	isSettled atomic.Bool
	// ownChanges counts the handler's running changes of jobs, and those that have revoked this one.
	ownChanges atomic.Int32
}

// watch must precede the handler, and runningJob.end must follow it.
func (c *crew) watch(base context.Context, job *Message) *runningJob {
	r := &runningJob{job: *job, ended: make(chan struct{}), release: func() {}}
	r.ctx, r.revoke = context.WithCancelCause(context.WithValue(base, runningContext{}, r))
	first := checkInterval
	if c.timeLimit > 0 {
		var cancel context.CancelFunc
		r.ctx, cancel = context.WithTimeout(r.ctx, c.timeLimit)
		// After the stop, the time limit must make no dead letter. The job's answer reports a lasting error.
		unwatch := context.AfterFunc(c.ctx, func() { _ = r.job.spareAttempt() })
		r.release = func() {
			unwatch()
			cancel()
		}
		first = min(first, c.timeLimit)
	}
	r.watcher = time.AfterFunc(first, func() {
		if r.awaitHang() && !r.isSettled.Swap(true) {
			c.replace(r, errors.Is(context.Cause(r.ctx), errRevoked))
		}
	})
	return r
}

// end returns false if the worker was replaced.
func (r *runningJob) end() bool {
	r.watcher.Stop()
	close(r.ended)
	r.release()
	return !r.isSettled.Swap(true)
}

// awaitHang ends the handler's context if the job is revoked. It returns whether the handler hangs after that context has ended.
func (r *runningJob) awaitHang() bool {
	for r.ctx.Err() == nil {
		// After an error the next check asks again.
		if is, _ := r.job.isRevoked(checkInterval); is && r.ownChanges.Load() == 0 {
			r.revoke(errRevoked)
		}
		select {
		case <-r.ended:
			return false
		case <-r.ctx.Done():
		case <-time.After(checkInterval):
		}
	}
	select {
	case <-r.ended:
		return false
	case <-time.After(hungAfter):
		return true
	}
}

// spareOwnJob must precede a retry or a discard, and its result must follow that. A handler that revokes its own job with
// its own context continues.
func spareOwnJob(ctx context.Context) (done func()) {
	r, isInHandler := ctx.Value(runningContext{}).(*runningJob)
	if !isInHandler {
		return func() {}
	}
	r.ownChanges.Add(1)
	return func() {
		if is, err := r.job.isRevoked(checkInterval); !is && err == nil {
			r.ownChanges.Add(-1)
		}
	}
}
